//! Keeps `max.compaction.lag.ms` on a log that gets no more records.
//!
//! Apache Kafka rolls a segment only for an append, and looks at tombstones only when new segments
//! are due. So there a deleted value may stay in a quiet topic for ever.

use ottla_base::time::{Now, Timestamp};

use crate::error::LogError;
use crate::log::Log;
use crate::store::LogStore;

/// A log that is opened does not know when its tombstones expire, and finds out after this time.
pub(crate) const FIRST_CLEANING_MS: i64 = 3_600_000;

impl<S: LogStore> Log<S> {
    fn has_deadline(&self) -> bool {
        self.config.cleans_when_idle && self.config.max_compaction_lag_ms < i64::MAX
    }

    /// Rolls the active segment if it is too old, and may hold records that have to go. Its age is
    /// by the clock, so that the versions of a backlog stay for their readers.
    pub fn roll_for_deadline(&mut self, store: &mut S, now: Now) -> Result<(), LogError> {
        let age_ms_max = self
            .config
            .segment_ms
            .min(self.config.max_compaction_lag_ms);
        let is_due = self.active().is_some_and(|active| {
            active.size() > 0
                && (self.config.compact || self.log_start_offset > active.base_offset)
                && now.wall.saturating_sub(active.written_since_ms()) > age_ms_max
        });
        if self.has_deadline() && is_due {
            self.roll(store, now, self.log_end_offset)?;
        }
        Ok(())
    }

    /// Tells whether the compacted part may have tombstones that are due to go.
    pub fn has_expired_tombstones(&self, now_ms: Timestamp) -> bool {
        self.has_deadline()
            && self.cleaned_up_to > Some(self.log_start_offset)
            && self.first_horizon_ms <= now_ms
    }
}
