//! The metrics of a replica of the metadata log.

use ottla_base::time::{Instant, Now};
use ottla_log::LogStore;

use super::MetadataReplica;
use super::balancer::voters;
use crate::metrics::node::MeasuredQuorum;
use crate::quorum::raft::Quorum;

/// The weight of the newest commit in the average.
const WEIGHT: f64 = 0.1;

/// A moving average of the time from an append to the metadata log until its commit. Only one
/// append is timed at once.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct CommitLatency {
    /// The end offset of the append that is being timed, and its time.
    pending: Option<(i64, Instant)>,
    average_ms: Option<f64>,
}

impl CommitLatency {
    /// Updates the moving average of how long appends to the metadata log take to commit. It
    /// samples only one append at a time.
    pub(super) fn observe<S: LogStore>(&mut self, now: Instant, quorum: &Quorum<S>) {
        let Some(committed) = quorum.high_watermark() else {
            *self = Self::default();
            return;
        };
        if !quorum.has_claimed() {
            *self = Self::default();
            return;
        }

        if let Some((_, appended_at)) = self.pending.take_if(|(end, _)| *end <= committed) {
            let ms = now.0.saturating_sub(appended_at.0) as f64 / 1e3;
            self.average_ms = Some(
                self.average_ms
                    .map_or(ms, |average| average + (ms - average) * WEIGHT),
            );
        }

        if quorum.log().end_offset() > committed {
            self.pending.get_or_insert((quorum.log().end_offset(), now));
        }
    }
}

impl<S: LogStore> MetadataReplica<S> {
    /// Returns this replica's current quorum metrics.
    pub fn measure(&self, now: Now) -> MeasuredQuorum {
        let quorum = self.quorum();
        MeasuredQuorum {
            end_offset: quorum.log().end_offset(),
            state: if quorum.is_voter() {
                format!("{:?}", quorum.role()).to_lowercase()
            } else {
                "observer".into()
            },
            leader: quorum.leader_id().unwrap_or(-1),
            vote: quorum.voted().map_or(-1, |key| key.id),
            epoch: quorum.epoch(),
            high_watermark: quorum.high_watermark().unwrap_or(-1),
            commit_latency_ms: self.commit_latency.average_ms.unwrap_or(0.0),
            is_fragile: voters::fault_tolerance_warning(quorum, now, &self.published).is_some(),
            has_unreachable_voter: self.unreachable_voters(now.monotonic).next().is_some(),
        }
    }
}
