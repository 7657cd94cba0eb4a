//! Flush plans. The log never syncs: its owner asks the driver, and reports the completion.

use ottla_base::time::{Instant, Now};

use super::error::LogError;
use super::file_names::{
    COMPACTED_FILE, LEADER_EPOCH_CHECKPOINT, LOG_START_FILE, PARTITION_METADATA,
};
use super::log::Log;
use super::segment::Segment;
use super::store::{LogStore, StoreError};

/// Files and directories to sync, and the recovery point that the sync establishes.
#[derive(Clone, Debug)]
pub struct FlushPlan<F> {
    /// The new recovery point: all records below it are durable after the sync.
    pub up_to: i64,
    /// Files, in the order of the log.
    pub files: Vec<F>,
    /// Directories whose entries have changed.
    pub directories: Vec<String>,
    generation: u32,
}

/// The part of a log that a flush covers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FlushScope {
    /// The segments that are complete: due after each roll.
    Inactive,
    /// All segments, including the active one.
    All,
}

impl<S: LogStore> Log<S> {
    /// Returns the number of offsets past the recovery point. Their records may not be on disk yet,
    /// and could be lost in a power failure.
    pub fn unflushed_messages(&self) -> i64 {
        self.log_end_offset.saturating_sub(self.recovery_point)
    }

    /// Returns how much of the log must be synced to disk now, if any. All of it is due after a
    /// recovery, or once `flush.messages` or `flush.ms` is reached. Closed segments are due right
    /// after a roll.
    pub fn flush_due(&self, now: Instant) -> Option<FlushScope> {
        let unflushed = self
            .log_end_offset
            .saturating_sub(self.flushing_up_to.max(self.recovery_point));
        let overdue =
            self.unflushed_messages() > 0 && now.ms_since(self.last_flush) >= self.config.flush_ms;
        if self.unsettled || unflushed >= self.config.flush_messages || overdue {
            return Some(FlushScope::All);
        }
        (self.rolled || self.start_changed || self.compacted_changed)
            .then_some(FlushScope::Inactive)
    }

    /// Returns the time at which `flush.ms` makes a flush due; `None` if it never will.
    pub fn flush_deadline(&self) -> Option<Instant> {
        let bounded = self.unflushed_messages() > 0 && self.config.flush_ms < i64::MAX;
        bounded.then(|| self.last_flush.plus_ms(self.config.flush_ms))
    }

    /// Writes the buffered index entries, and returns the files and directories to sync. Call
    /// [`Log::flushed`] after the sync.
    pub fn plan_flush(
        &mut self,
        store: &mut S,
        now: Now,
        scope: FlushScope,
    ) -> Result<FlushPlan<S::File>, LogError> {
        self.prepare_flush(store, now, scope, false)
    }

    /// Writes out pending index and epoch entries, and lists the files and directories to sync.
    fn prepare_flush(
        &mut self,
        store: &mut S,
        now: Now,
        scope: FlushScope,
        closing: bool,
    ) -> Result<FlushPlan<S::File>, LogError> {
        let active_base_offset = self
            .active()
            .map_or(self.log_end_offset, |active| active.base_offset);
        let mut up_to = match scope {
            FlushScope::Inactive => active_base_offset,
            FlushScope::All => self.log_end_offset,
        };

        // A roll writes a segment's last index entries, even if all its records are synced.
        let synced = self
            .recovery_point
            .saturating_sub(i64::from(self.rolled || self.unsettled));
        let first = self.segment_index(synced).unwrap_or(0);
        let has_unsynced_records = self.recovery_point < self.log_end_offset;
        let mut files = Vec::new();

        for segment in self.segments.iter_mut().skip(first) {
            let is_inactive = segment.base_offset != active_base_offset;
            if !is_inactive && scope == FlushScope::Inactive {
                continue;
            }

            let was_truncated = std::mem::take(&mut segment.has_unsynced_truncation);
            if is_inactive
                || write_out_indexes(segment, store, closing)?
                || has_unsynced_records
                || was_truncated
                || self.unsettled
            {
                files.extend(segment.files());
            }
        }

        if self
            .epochs_unwritten
            .is_some_and(|start_offset| start_offset < self.log_end_offset)
        {
            self.write_epochs(store)?;
            if self.epochs_unwritten.is_some() {
                // The disk is full. Recovery rebuilds epochs only from the batches past the
                // recovery point, so that must not advance.
                if closing {
                    return Err(StoreError::NoSpace.into());
                }
                up_to = self.recovery_point;
            }
        }

        if std::mem::take(&mut self.epochs_changed) {
            files.push(store.open(&self.path(LEADER_EPOCH_CHECKPOINT))?);
        }
        if std::mem::take(&mut self.start_changed) {
            files.push(store.open(&self.path(LOG_START_FILE))?);
        }
        if std::mem::take(&mut self.compacted_changed) {
            files.push(store.open(&self.path(COMPACTED_FILE))?);
        }

        if self.is_tiered && self.directory_changed {
            // Once earlier segments are remote, only a snapshot knows the transactions open in
            // them.
            for offset in self.snapshots.iter().filter(|offset| **offset >= synced) {
                files.push(store.open(&self.snapshot_path(*offset))?);
            }
        }

        let directories = std::mem::take(&mut self.directory_changed).then(|| self.dir.clone());
        let is_new = std::mem::take(&mut self.is_new);
        if is_new && let Ok(metadata) = store.open(&self.path(PARTITION_METADATA)) {
            files.push(metadata);
        }

        let parent = is_new.then(|| self.dir.rsplit_once('/')).flatten();
        let parent = parent
            .map(|(parent, _)| parent.to_owned())
            .filter(|parent| !parent.is_empty());
        self.rolled = false;
        self.flushing_up_to = up_to;
        if scope == FlushScope::All {
            self.last_flush = now.monotonic;
            self.unsettled = false;
        }

        Ok(FlushPlan {
            up_to,
            files,
            directories: directories.into_iter().chain(parent).collect(),
            generation: self.generation,
        })
    }

    /// Advances the recovery point after `plan` was synced. Ignores a plan from before a
    /// truncation.
    pub fn flushed(&mut self, plan: &FlushPlan<S::File>) {
        self.flushed_up_to(plan.up_to, plan.generation);
    }

    /// Advances the recovery point to `up_to` after a flush. `generation` is the log's truncation
    /// count from when the flush was planned: a truncation since then voids the flush. Use this
    /// instead of [`Log::flushed`] if the flush plan was not kept.
    pub fn flushed_up_to(&mut self, up_to: i64, generation: u32) {
        if generation == self.generation {
            self.recovery_point = self.recovery_point.max(up_to.min(self.log_end_offset));
            self.has_unsynced_truncation = false;
        }
        debug_assert!(
            self.recovery_point <= self.log_end_offset,
            "every truncation lowers the recovery point with the log's end"
        );
    }

    /// Plans the flush of an idle log. It also saves the indexes and a producer snapshot, so that
    /// recovery after an unclean stop need not scan the records.
    pub fn rest(&mut self, store: &mut S, now: Now) -> Result<FlushPlan<S::File>, LogError> {
        let end = self.log_end_offset;
        self.producers.set_map_end_offset(end);
        match self.take_producer_snapshot(store) {
            // Without a snapshot, recovery rebuilds the producers from the batch headers.
            Ok(()) | Err(LogError::Store(StoreError::NoSpace)) => {}
            Err(error) => return Err(error),
        }

        // Recovery never starts from the snapshot of an earlier idle point. Snapshots at segment
        // bases stay, as in Kafka.
        let bases: Vec<_> = self
            .segments
            .iter()
            .map(|segment| segment.base_offset)
            .collect();
        self.remove_snapshots(store, |offset| {
            offset != end && bases.binary_search(&offset).is_err()
        })?;
        self.prepare_flush(store, now, FlushScope::All, false)
    }

    /// Writes the indexes and producer state for a clean shutdown. The returned plan must be synced
    /// before `.kafka_cleanshutdown` is written.
    pub fn close(&mut self, store: &mut S, now: Now) -> Result<FlushPlan<S::File>, LogError> {
        self.producers.set_map_end_offset(self.log_end_offset);
        self.take_producer_snapshot(store)?;
        self.prepare_flush(store, now, FlushScope::All, true)
    }
}

/// Writes a segment's buffered index entries, and returns whether it wrote any. A full disk is an
/// error only when `closing`. Otherwise the entries stay in memory, since records matter more and
/// recovery can rebuild indexes.
fn write_out_indexes<S: LogStore>(
    segment: &mut Segment<S::File>,
    store: &mut S,
    closing: bool,
) -> Result<bool, StoreError> {
    match segment.write_out_indexes(store, closing) {
        Err(StoreError::NoSpace) if !closing => Ok(false),
        written => written,
    }
}

impl<F> FlushPlan<F> {
    /// Returns the log's generation, a number that changes at each truncation, as of when the plan
    /// was made. Pass it to [`Log::flushed_up_to`].
    pub fn generation(&self) -> u32 {
        self.generation
    }

    /// Tells whether there is nothing to sync.
    pub fn is_empty(&self) -> bool {
        self.files.is_empty() && self.directories.is_empty()
    }
}
