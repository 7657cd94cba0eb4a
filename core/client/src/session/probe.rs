//! Hung brokers: while one is late, another is asked whether it is still in the cluster.

use ottla_base::small_map::SmallSet;
use ottla_base::time::Instant;
use ottla_protocol::messages::{MetadataRequest, MetadataResponse};

use super::{METADATA_VERSIONS, Session};
use crate::network::{Lane, Reply, RequestId, Target};

/// How late a response is before the first probe, and the pause between two probes.
const PATIENCE_MS: i64 = 1_000;

/// The state of a session's probes.
#[derive(Clone, Debug, Default)]
pub(super) struct Probe {
    not_before: Instant,
    /// The probes in flight. There are several if their brokers hang too.
    asked: SmallSet<RequestId>,
}

impl Session {
    /// Returns the time of the next probe, unless the response that it is about comes first.
    pub(super) fn next_probe(&self) -> Option<Instant> {
        let probe = self.probe.as_ref()?;
        if self.cluster.brokers.len() < 2 || self.config.controllers {
            return None;
        }
        let expectations = self.network.expectations(self.config.request_timeout_ms);
        let earliest = expectations.map(|(_, expected_at)| expected_at).min()?;
        Some(earliest.plus_ms(PATIENCE_MS).max(probe.not_before))
    }

    /// Asks a broker that is not late for the list of brokers, if a probe is due.
    pub(super) fn probe_if_due(&mut self, now: Instant) {
        if self.next_probe().is_none_or(|at| now < at) {
            return;
        }

        let late = self.late_brokers(now);
        let mut brokers = self.cluster.brokers.values();
        let witness = brokers.find(|broker| !late.contains(broker));
        let Some(probe) = &mut self.probe else {
            return;
        };
        probe.not_before = now.plus_ms(PATIENCE_MS);
        if let Some(witness) = witness {
            let request = MetadataRequest {
                topics: Some(Vec::new()),
                ..MetadataRequest::default()
            };
            let timeout_ms = self.config.request_timeout_ms;
            let to = (witness, Lane::Probes);
            let network = &mut self.network;
            let id = network.send_on(now, to, METADATA_VERSIONS, request, timeout_ms, true);
            probe.asked.insert(id);
        }
    }

    /// Abandons the late brokers that a probe's response does not list. Returns false if `reply`
    /// is for another request.
    pub(super) fn take_probe_reply(&mut self, now: Instant, reply: &Reply) -> bool {
        if !self
            .probe
            .as_mut()
            .is_some_and(|it| it.asked.remove(&reply.id))
        {
            return false;
        }

        let listed = reply.decode::<MetadataResponse>().unwrap_or_default();
        for late in self.late_brokers(now) {
            let mut brokers = listed.brokers.iter();
            let is_listed =
                brokers.any(|it| it.host == late.host && it.port == i32::from(late.port));
            if !is_listed && !listed.brokers.is_empty() {
                self.network.abandon(now, &late);
                self.refresh_soon(now);
            }
        }
        true
    }

    fn late_brokers(&self, now: Instant) -> SmallSet<Target> {
        let expectations = self.network.expectations(self.config.request_timeout_ms);
        expectations
            .filter(|(_, expected_at)| expected_at.plus_ms(PATIENCE_MS) <= now)
            .map(|(target, _)| target.clone())
            .collect()
    }
}
