//! Long fetches from brokers that have had no records for a while, so that an idle consumer costs
//! next to nothing. Such a fetch has a link of its own, where it holds up no other request.

use ottla_base::ids::TopicPartition;
use ottla_base::time::Instant;

use super::{Consumer, InFlightRequest};
use crate::network::{Lane, RequestId, Target};

/// The longest wait of a fetch. A hung broker is noticed this much later.
const WAIT_MS_MAX: i64 = 5_000;
/// The quiet time before the first long fetch, which opens a link.
const QUIET_MS: i64 = 2_000;

/// A leader whose last responses had no records.
#[derive(Clone, Debug)]
pub(super) struct IdleLeader {
    since: Instant,
    /// The long fetch in flight.
    pub fetch: Option<(RequestId, Target)>,
}

impl Consumer {
    /// Notes the end of a fetch from `leader`.
    pub(super) fn note_fetch(&mut self, now: Instant, leader: i32, is_empty: bool) {
        let idle = self.idle_leaders.remove(&leader);
        // With a minimum, the wait is how long the first records are held back.
        if is_empty && self.options.waits_longer_when_idle && self.config.fetch_min_bytes <= 1 {
            let since = idle.map_or(now, |idle| idle.since);
            self.idle_leaders
                .insert(leader, IdleLeader { since, fetch: None });
        }
    }

    /// Tells whether no leader has had records for longer than any fetch waits.
    pub(super) fn is_long_idle(&self, now: Instant) -> bool {
        let latest = self.idle_leaders.values().map(|idle| idle.since).max();
        self.fetching.is_empty() && latest.is_some_and(|since| now.ms_since(since) > WAIT_MS_MAX)
    }

    /// Returns the wait of the next fetch from `leader`, if it is longer than `fetch.max.wait.ms`.
    pub(super) fn idle_wait_ms(&self, now: Instant, leader: i32) -> Option<i32> {
        let quiet_ms = now.ms_since(self.idle_leaders.get(&leader)?.since);
        let wait_ms = i32::try_from(quiet_ms.min(WAIT_MS_MAX)).ok()?;
        (quiet_ms >= QUIET_MS && wait_ms > self.config.fetch_max_wait_ms).then_some(wait_ms)
    }

    /// Tells whether a long fetch from `leader` already waits for all that is `wanted`. One that
    /// does not is given up, so that a seek or a new partition need not wait for its end.
    pub(super) fn keep_idle_fetch<'a>(
        &mut self,
        leader: i32,
        mut wanted: impl Iterator<Item = (&'a TopicPartition, i64)>,
    ) -> bool {
        let idle = self.idle_leaders.get(&leader);
        let Some((id, target)) = idle.and_then(|idle| idle.fetch.as_ref()) else {
            return false;
        };
        if let Some(InFlightRequest::Fetch(_, asked)) = self.asked.get(id)
            && wanted.all(|(partition, offset)| asked.get(partition) == Some(&offset))
        {
            return true;
        }

        self.asked.remove(id);
        let network = self.session.network();
        network.disconnect(target, Lane::IdleFetch, "other records are wanted");
        self.idle_leaders.remove(&leader);
        false
    }
}
