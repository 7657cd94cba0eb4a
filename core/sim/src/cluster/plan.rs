//! [`Plan`]: the features and faults that a seed draws for its run.
//!
//! Each run leaves most of them out (swarm testing), so that those it has meet often.

use ottla_base::rng::Rng;
use ottla_base::tree::{BTreeSet, IntoTree as _};

use super::fault::Fault;
use super::protocols::Protocols;

/// An optional workload or setting that a cluster simulation run may enable, such as transactions
/// or compaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Feature {
    /// Producers without idempotence, and one whose sequence numbers wrap.
    MixedProducers,
    /// Bursts of small batches, several in flight, while `max.message.bytes` falls and rises.
    Pipelining,
    /// Keys that are written again and deleted.
    Tombstones,
    /// Producers whose transactions overlap, commit and abort.
    Transactions,
    /// Workers that copy a topic exactly once.
    Copiers,
    /// Transactional ids that begin with nearly the last epoch.
    ExhaustedEpochs,
    ClassicGroups,
    /// Groups of the consumer protocol (KIP-848).
    ConsumerGroups,
    /// A share group that consumes a topic, with dead letters.
    Shares,
    Compaction,
    Retention,
    Tiering,
    /// Producer ids, transactional ids and committed offsets expire within a run.
    ShortExpiries,
    /// The cluster grows from one node to four, and shrinks to three.
    Growth,
    /// One node supports only the API versions of the previous release.
    OlderRelease,
    /// Faults of the network last four times as long, and so pile up.
    LastingCuts,
    /// The default of `ottla.log.sync`, with so small a journal that it is reused all the time.
    Journal,
    /// Nothing names a replication factor or `min.insync.replicas`, so topics follow the cluster.
    Following,
}

impl Feature {
    pub const ALL: &[Self] = &[
        Self::MixedProducers,
        Self::Pipelining,
        Self::Tombstones,
        Self::Transactions,
        Self::Copiers,
        Self::ExhaustedEpochs,
        Self::ClassicGroups,
        Self::ConsumerGroups,
        Self::Shares,
        Self::Compaction,
        Self::Retention,
        Self::Tiering,
        Self::ShortExpiries,
        Self::Growth,
        Self::OlderRelease,
        Self::LastingCuts,
        Self::Journal,
        Self::Following,
    ];

    /// Returns the probability, in per cent, that a simulation run enables this feature.
    fn percent_of_runs(self) -> u64 {
        match self {
            Self::Journal | Self::Following => 70,
            Self::Tombstones | Self::Compaction => 65,
            Self::Retention | Self::Tiering | Self::Transactions => 45,
            Self::Growth | Self::OlderRelease => 12,
            _ => 28,
        }
    }
}

/// A focus for simulation runs, which restricts the features that a seed may enable. The checkers
/// are the same for all presets.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Preset {
    /// Any features.
    World,
    /// Replication, under producers and groups of these protocols.
    Cluster(Protocols),
    Transactions,
    Shares,
    Appends,
    Growth,
    Tiering,
    /// A single broker, which also loses its power in disk operations, and then acknowledged
    /// records.
    Broker,
}

impl Preset {
    /// Returns two lists of this preset's simulation features: those that are always on, and those
    /// that each run's seed turns on or off at random.
    fn features(self) -> (&'static [Feature], &'static [Feature]) {
        use Feature::*;
        const OF_CLUSTERS: &[Feature] = &[
            MixedProducers,
            Tombstones,
            Compaction,
            Retention,
            OlderRelease,
            LastingCuts,
        ];

        match self {
            Self::World => (&[], Feature::ALL),
            Self::Cluster(Protocols::Classic) => (&[ClassicGroups], OF_CLUSTERS),
            Self::Cluster(Protocols::Consumer) => (&[ConsumerGroups], OF_CLUSTERS),
            Self::Cluster(Protocols::Mixed) => (&[ClassicGroups, ConsumerGroups], OF_CLUSTERS),
            Self::Transactions => (&[Transactions, Copiers], &[ExhaustedEpochs]),
            Self::Shares => (&[Shares], &[]),
            Self::Appends => (&[Pipelining], &[]),
            Self::Growth => (&[Growth], &[]),
            Self::Tiering => (&[Tiering, Transactions], &[Retention]),
            Self::Broker => (
                &[MixedProducers, ClassicGroups],
                &[Tombstones, Compaction, Retention],
            ),
        }
    }

    /// Lists the faults that are injected in most simulation runs with this preset.
    fn favoured_faults(self) -> &'static [Fault] {
        match self {
            Self::World | Self::Growth | Self::Broker => &[],
            Self::Cluster(_) | Self::Shares => &[Fault::ClientKilled, Fault::Zombie],
            Self::Transactions => &[Fault::LateRequest, Fault::Zombie],
            Self::Appends => &[Fault::LateResponse, Fault::ChangeSetting],
            Self::Tiering => &[Fault::StoreTrouble, Fault::Reassign],
        }
    }
}

/// The features and faults that are enabled for one simulation run.
#[derive(Clone, Debug)]
pub(super) struct Plan {
    pub features: BTreeSet<Feature>,
    pub faults: Vec<Fault>,
    /// `request.timeout.ms` of all clients.
    pub request_timeout_ms: i64,
    pub(crate) has_one_broker: bool,
    /// `ottla.log.cleaner.idle.enable`, which is on for every other pair of seeds.
    cleans_when_idle: bool,
}

impl Plan {
    /// Picks a run's features and faults at random, within the preset.
    pub(crate) fn draw(preset: Preset, seed: u64, rng: &mut Rng) -> Self {
        let (fixed, optional) = preset.features();
        let defaults = [Feature::Journal, Feature::Following];
        let drawn = (optional.iter())
            .filter(|feature| !defaults.contains(feature))
            .chain(&defaults)
            .filter(|feature| rng.chance(feature.percent_of_runs(), 100));
        let mut features: BTreeSet<Feature> = drawn.chain(fixed).copied().into_set();
        // The older release has neither share groups nor a balancer.
        if features.contains(&Feature::Shares) || features.contains(&Feature::Growth) {
            features.remove(&Feature::OlderRelease);
        }
        // With a minimum of 1, only syncs let a node lose its power.
        if !features.contains(&Feature::Journal) {
            features.remove(&Feature::Following);
        }
        if !features.contains(&Feature::Copiers) {
            features.remove(&Feature::ExhaustedEpochs);
        }

        let has_one_broker = preset == Preset::Broker;
        let faults = if has_one_broker {
            let mut faults = Fault::OF_ONE_BROKER.to_vec();
            faults.retain(|_| rng.chance(1, 2));
            faults
        } else {
            draw_cluster_faults(preset, &features, rng)
        };
        let request_timeout_ms = if faults.contains(&Fault::SlowHandOver) {
            5_000
        } else {
            1_000
        };
        Self {
            features,
            faults,
            request_timeout_ms,
            has_one_broker,
            cleans_when_idle: seed % 4 >= 2,
        }
    }

    /// Tells whether `feature` is switched on in this simulation run.
    pub(crate) fn has(&self, feature: Feature) -> bool {
        self.features.contains(&feature)
    }

    /// Tells whether this simulation run may inject `fault`.
    pub(crate) fn may_meet(&self, fault: Fault) -> bool {
        self.faults.contains(&fault)
    }

    /// Returns the settings that all nodes of the run share.
    pub(crate) fn node_settings(&self) -> Vec<(&'static str, &'static str)> {
        let mut settings = vec![
            ("auto.create.topics.enable", "false"),
            ("errors.deadletterqueue.auto.create.topics.enable", "true"),
            ("log.flush.start.offset.checkpoint.interval.ms", "1500"),
            ("ottla.log.stall.timeout.ms", "1000"),
            ("transaction.state.log.num.partitions", "2"),
            ("share.coordinator.state.topic.num.partitions", "2"),
            (
                "share.coordinator.snapshot.update.records.per.snapshot",
                "10",
            ),
            ("share.coordinator.state.topic.prune.interval.ms", "2000"),
            ("group.share.min.record.lock.duration.ms", "4000"),
            ("group.share.record.lock.duration.ms", "4000"),
            ("group.share.min.heartbeat.interval.ms", "1000"),
            ("group.share.heartbeat.interval.ms", "1000"),
            ("group.share.min.session.timeout.ms", "6000"),
            ("group.share.session.timeout.ms", "6000"),
        ];

        if !self.cleans_when_idle {
            settings.push(("ottla.log.cleaner.idle.enable", "false"));
        }

        if self.has(Feature::Tiering) {
            settings.extend([
                ("ottla.remote.storage", "simulated"),
                ("ottla.remote.cache.bytes", "1000000"),
                ("remote.log.manager.task.interval.ms", "400"),
                ("rlmm.config.remote.log.metadata.topic.num.partitions", "2"),
            ]);
        }

        if self.has(Feature::Journal) {
            settings.extend([
                ("ottla.log.sync", "journal"),
                ("ottla.log.journal.bytes", "8192"),
            ]);
        }

        if self.has(Feature::ShortExpiries) {
            settings.extend([
                ("producer.id.expiration.ms", "8000"),
                ("transactional.id.expiration.ms", "8000"),
                ("offsets.retention.minutes", "1"),
                ("offsets.retention.check.interval.ms", "1000"),
            ]);
        }
        settings
    }
}

fn draw_cluster_faults(preset: Preset, features: &BTreeSet<Feature>, rng: &mut Rng) -> Vec<Fault> {
    // Whether the balancer copies too much can be judged only without faults.
    let is_calm = features.contains(&Feature::Growth)
        && rng.chance(1, if preset == Preset::Growth { 3 } else { 10 });
    let density = one_of(rng, &[1, 2, 3]);
    if is_calm {
        return Vec::new();
    }

    let is_drawn = |rng: &mut Rng, fault: &Fault| {
        let tests_journal = features.contains(&Feature::Journal)
            && matches!(
                fault,
                Fault::PowerLossOfAll | Fault::AimedPowerLoss | Fault::Outage
            );
        if tests_journal {
            rng.chance(2, 5)
        } else if preset.favoured_faults().contains(fault) {
            rng.chance(2, 3)
        } else {
            rng.chance(density * fault.base_percentage(), 100)
        }
    };
    let mut faults: Vec<Fault> = Fault::of_main_draw()
        .filter(|fault| is_drawn(rng, fault))
        .collect();
    let mut second = rng.clone().fork();
    faults.extend(Fault::of_second_draw().filter(|fault| is_drawn(&mut second, fault)));
    faults
}

/// `producer.id.expiration.ms` with [`Feature::ShortExpiries`].
pub(super) const PRODUCER_EXPIRY_MS: i64 = 8_000;
/// `offsets.retention.minutes` with [`Feature::ShortExpiries`].
pub(super) const OFFSET_EXPIRY_MS: i64 = 60_000;

/// Returns a random element; `None` if the slice is empty.
pub(super) fn pick<'a, T>(rng: &mut Rng, all: &'a [T]) -> Option<&'a T> {
    all.get(rng.below(all.len() as u64) as usize)
}

/// Picks from a list that is not empty.
pub(super) fn one_of<T: Copy>(rng: &mut Rng, all: &[T]) -> T {
    *pick(rng, all).expect("a list that is not empty")
}
