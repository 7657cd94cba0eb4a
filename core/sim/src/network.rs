//! The network between clients and brokers: links with a delay each way, in order, until they are
//! cut.

use ottla_base::rng::Rng;
use ottla_base::time::Instant;

/// TCP's retransmission timeout, µs. It doubles after each further loss ...
const AGAIN_US: u64 = 200_000;
/// ... up to this.
const AGAIN_US_MAX: u64 = 120_000_000;

/// How long messages travel, in microseconds.
#[derive(Clone, Copy, Debug)]
pub struct Network {
    /// At least.
    pub delay_min_us: u64,
    /// At most.
    pub delay_max_us: u64,
    /// Of a hundred so many are lost on the way, and sent again later.
    pub loss_percent: u8,
}

impl Default for Network {
    fn default() -> Self {
        Self { delay_min_us: 200, delay_max_us: 1_200, loss_percent: 0 }
    }
}

impl Network {
    /// When a message sent now arrives, never before the one sent before it.
    pub fn arrival(&self, now: Instant, last: &mut Instant, rng: &mut Rng) -> Instant {
        let spread = self.delay_max_us.saturating_sub(self.delay_min_us).saturating_add(1);
        let mut arrival = Instant(now.0 + self.delay_min_us + rng.below(spread));
        let mut again_us = AGAIN_US;
        while self.loss_percent > 0 && again_us < AGAIN_US_MAX && rng.chance(self.loss_percent.into(), 100) {
            arrival.0 += again_us;
            again_us *= 2;
        }
        *last = arrival.max(*last);
        *last
    }
}
