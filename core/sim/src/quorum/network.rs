//! The network between replicas. Each direction between two of them may be cut, slow or lossy, or
//! may duplicate messages.

use ottla_base::rng::Rng;
use ottla_base::tree::BTreeSet;

/// The simulated network between KRaft nodes, which delays, loses, duplicates and reorders
/// messages.
#[derive(Clone, Debug)]
pub struct Network {
    /// The shortest delay, in µs.
    pub delay_min_us: u64,
    /// The longest delay of most messages, in µs.
    pub delay_max_us: u64,
    /// One in a hundred messages takes up to this much longer, in µs.
    pub(crate) straggling_us: u64,
    /// The number of messages in a thousand that are lost.
    pub(crate) lost_permille: u64,
    /// The number of messages in a thousand that arrive twice.
    pub(crate) repeated_permille: u64,
    /// Directions that carry nothing.
    cut: BTreeSet<(i32, i32)>,
}

impl Default for Network {
    fn default() -> Self {
        Self {
            delay_min_us: 100,
            delay_max_us: 2_000,
            straggling_us: 0,
            lost_permille: 0,
            repeated_permille: 0,
            cut: BTreeSet::new(),
        }
    }
}

impl Network {
    /// Blocks messages from the replica `from` to the replica `to`. The opposite direction is
    /// unaffected.
    pub fn cut(&mut self, from: i32, to: i32) {
        self.cut.insert((from, to));
    }

    /// Heals all simulated network partitions.
    pub fn join(&mut self) {
        self.cut.clear();
    }

    /// Returns whether a simulated network partition blocks messages from node `from` to node `to`.
    pub fn is_cut(&self, from: i32, to: i32) -> bool {
        self.cut.contains(&(from, to))
    }

    /// Decides at random how a message crosses the simulated network, and returns the delay of each
    /// delivery in µs. A lost message has no deliveries, and a duplicated one has two.
    pub(crate) fn carry(&self, from: i32, to: i32, rng: &mut Rng) -> Vec<u64> {
        if self.is_cut(from, to) || rng.chance(self.lost_permille, 1_000) {
            return Vec::new();
        }
        let copies = 1 + u64::from(rng.chance(self.repeated_permille, 1_000));
        (0..copies).map(|_| self.delay(rng)).collect()
    }

    /// Picks a random network delay for one message, in µs.
    pub fn delay(&self, rng: &mut Rng) -> u64 {
        let delay =
            self.delay_min_us + rng.below(self.delay_max_us.saturating_sub(self.delay_min_us) + 1);
        let straggles = rng.chance(1, 100);
        delay
            + if straggles {
                rng.below(self.straggling_us + 1)
            } else {
                0
            }
    }
}
