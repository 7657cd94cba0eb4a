//! [`QuorumLog`]: the replicated log with its snapshots, and what they say about voters.

use ottla_base::time::Now;
use ottla_log::producer_state::AppendOrigin;
use ottla_log::{
    AppendBatch, FetchIsolation, FlushPlan, FlushScope, Log, LogError, LogStore, OpenLog,
    StoreError, partition_metadata,
};
use ottla_protocol::Bytes;
use ottla_record::{BatchView, batches};

use super::voters::{VoterHistory, VoterSet};
use super::{QuorumConfig, QuorumError};
use crate::quorum::checkpoint::SnapshotId;
use crate::quorum::control::{self, Control};
use crate::quorum::join;

#[cfg(test)]
#[allow(clippy::expect_used)]
mod tests;

/// The number of snapshots to keep. The log starts at the older one, so that a follower that is
/// slightly behind the newest can still fetch records.
const SNAPSHOTS_KEPT: usize = 2;
/// Bytes read at a time while a log is opened.
const REPLAY_BYTES: u64 = 8 << 20;
/// The suffix of a snapshot file until it is complete and durable.
pub(super) const PART_SUFFIX: &str = ".part";

/// The result of comparing a follower's log with its leader's (KIP-595, KIP-630).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Validity {
    /// The follower's log is a prefix of the leader's.
    Valid,
    /// The logs diverge: the leader's records of `epoch` end at `end_offset`.
    Diverging { epoch: i32, end_offset: i64 },
    /// The leader has deleted the records that the follower needs; this snapshot replaces them.
    Snapshot(SnapshotId),
}

/// The Raft log with its snapshots, and the history of voter sets recorded in them.
#[derive(Clone, Debug)]
pub struct QuorumLog<S: LogStore> {
    log: Log<S>,
    /// The durable snapshots, oldest first.
    snapshots: Vec<SnapshotId>,
    voters: VoterHistory,
    /// The sync under way, and its token.
    flushing: Option<(u64, FlushPlan<S::File>)>,
    bytes_since_snapshot: u64,
}

impl<S: LogStore> QuorumLog<S> {
    /// Opens the log, or creates an empty one. A torn tail is truncated.
    pub fn open(store: &mut S, now: Now, config: &QuorumConfig) -> Result<Self, QuorumError> {
        let dir = &config.dir;
        store
            .create_dir(dir)
            .map_err(|error| QuorumError::Store(dir.clone(), error))?;
        let mut snapshots = list_snapshots(store, dir)?;
        let mut voters = VoterHistory::new(VoterSet::new(config.static_voters.clone()));

        // The newest sound snapshot gives the voters.
        let mut broken = None;
        while let Some(id) = snapshots.last() {
            let path = join(dir, &id.file_name());
            match load_snapshot_voters(store, &path, *id, &mut voters) {
                Ok(()) => break,
                Err(QuorumError::Broken(reason)) => {
                    broken.get_or_insert((path, reason));
                    snapshots.pop();
                }
                Err(error) => return Err(error),
            }
        }

        let options = OpenLog {
            dir: dir.clone(),
            config: config.log.clone(),
            log_start_offset: 0,
            recovery_point: 0,
            high_watermark: 0,
            clean_shutdown: false,
            has_others: false,
        };
        let (log, _) = Log::open(store, now, options)?;
        let loaded = snapshots.last().copied().unwrap_or_default();

        // A broken snapshot can go only if the log still has the records that it stood for.
        if let Some((path, reason)) = broken {
            if log.log_start_offset() > loaded.end_offset {
                return Err(QuorumError::Broken(reason));
            }
            store
                .remove(&path)
                .map_err(|error| QuorumError::Store(path, error))?;
        }

        if partition_metadata::read(store, dir)?.is_none() {
            partition_metadata::write(store, dir, config.topic_id)?;
        }

        let mut opened = Self {
            log,
            snapshots,
            voters,
            flushing: None,
            bytes_since_snapshot: 0,
        };
        opened.truncate_to_newest_snapshot(store, now)?;
        opened.replay_control(store, loaded.end_offset.max(opened.log.log_start_offset()))?;
        Ok(opened)
    }

    /// Returns the first offset that can be read.
    pub fn start_offset(&self) -> i64 {
        self.log.log_start_offset()
    }

    /// Returns the offset that the next record gets.
    pub fn end_offset(&self) -> i64 {
        self.log.log_end_offset()
    }

    /// Returns the offset below which all records are synced.
    pub fn synced_offset(&self) -> i64 {
        self.log.recovery_point()
    }

    /// Tells whether all records are synced.
    pub fn is_synced(&self) -> bool {
        self.log.recovery_point() >= self.log.log_end_offset()
    }

    /// Returns the epoch of the last record, in the log or in a snapshot; 0 if there is none.
    pub(crate) fn last_epoch(&self) -> i32 {
        let of_snapshot = self
            .snapshots
            .last()
            .filter(|id| id.end_offset >= self.end_offset());
        match self.log.latest_epoch() {
            -1 => of_snapshot.map_or(0, |id| id.epoch),
            epoch => epoch,
        }
    }

    /// Returns the history of the voter sets and of `kraft.version`.
    pub fn voters(&self) -> &VoterHistory {
        &self.voters
    }

    /// Returns the durable snapshots, oldest first.
    pub fn snapshots(&self) -> &[SnapshotId] {
        &self.snapshots
    }

    /// Returns the bytes appended since the newest snapshot.
    pub(crate) fn bytes_since_snapshot(&self) -> u64 {
        self.bytes_since_snapshot
    }

    /// Returns the id for a snapshot that ends at `end_offset`; `None` if that is outside the log.
    pub fn snapshot_id(&self, end_offset: i64) -> Option<SnapshotId> {
        if let Some(id) = self.snapshots.iter().find(|id| id.end_offset == end_offset) {
            return Some(*id);
        }
        let last = end_offset
            .checked_sub(1)
            .filter(|last| *last >= self.start_offset())?;
        let epoch = self.log.leader_epochs().epoch_for_offset(last)?;
        (end_offset <= self.end_offset()).then_some(SnapshotId { end_offset, epoch })
    }

    /// Returns the largest epoch up to `epoch` that has records, and its end offset.
    pub(crate) fn end_offset_for_epoch(&self, epoch: i32) -> (i32, i64) {
        let (found, end_offset) = self.log.end_offset_for_epoch(epoch);
        if found < 0 {
            return (self.last_epoch(), self.end_offset());
        }
        match self.oldest_snapshot() {
            Some(oldest) if oldest.end_offset == end_offset && found == epoch => {
                (oldest.epoch, end_offset)
            }
            _ => (found, end_offset),
        }
    }

    /// Returns the oldest snapshot that ends at or after the log's start offset, so that no records
    /// are missing between the two. Installing a fetched snapshot can leave older ones behind that
    /// end before the log starts.
    fn oldest_snapshot(&self) -> Option<&SnapshotId> {
        self.snapshots
            .iter()
            .find(|id| id.end_offset >= self.start_offset())
    }

    /// Tells whether a follower's log matches this one, diverges from it, or needs a snapshot. The
    /// follower's log ends at `offset`, with a record of `epoch`.
    pub fn validate(&self, offset: i64, epoch: i32) -> Validity {
        let start_offset = self.start_offset();
        if start_offset == 0 && offset == 0 && epoch == 0 {
            return Validity::Valid;
        }

        if let Some(oldest) = self.oldest_snapshot()
            && let Some(newest) = self.snapshots.last()
        {
            let ends_before_start = offset < start_offset || epoch < oldest.epoch;
            let differs_at_start =
                offset == start_offset && start_offset != 0 && epoch != oldest.epoch;
            if ends_before_start || differs_at_start {
                return Validity::Snapshot(*newest);
            }
        }

        let (found, end_offset) = self.end_offset_for_epoch(epoch);
        if found != epoch || end_offset < offset {
            return Validity::Diverging {
                epoch: found,
                end_offset,
            };
        }
        Validity::Valid
    }

    /// Appends one batch as the leader of `epoch`, and returns its base offset.
    pub fn append_as_leader(
        &mut self,
        store: &mut S,
        now: Now,
        epoch: i32,
        batch: AppendBatch<'_>,
    ) -> Result<i64, LogError> {
        let info =
            self.log
                .append_as_leader(store, now, epoch, AppendOrigin::RaftLeader, &[batch])?;
        self.bytes_since_snapshot = self.bytes_since_snapshot.saturating_add(info.size);
        Ok(info.first_offset)
    }

    /// Appends what the leader of `epoch` sent: batches that follow the log's end without a gap.
    pub(crate) fn append_as_follower(
        &mut self,
        store: &mut S,
        now: Now,
        epoch: i32,
        records: &Bytes,
    ) -> Result<(), QuorumError> {
        let from = self.end_offset();
        let mut next_offset = from;
        for batch in batches(records).map_while(Result::ok) {
            let header = batch.header();
            if header.base_offset != next_offset || header.partition_leader_epoch > epoch {
                let found = (header.base_offset, header.partition_leader_epoch);
                return Err(QuorumError::Broken(format!(
                    "records that do not follow: (offset, epoch) {found:?} after offset {next_offset} in epoch {epoch}"
                )));
            }
            next_offset = header.next_offset();
        }

        let info = self.log.append_as_follower(store, now, epoch, records)?;
        self.bytes_since_snapshot = self.bytes_since_snapshot.saturating_add(info.size);
        for batch in batches(records)
            .map_while(Result::ok)
            .filter(|batch| batch.next_offset() <= next_offset)
        {
            apply_control_batch(&mut self.voters, batch.view(), from)?;
        }
        Ok(())
    }

    /// Updates the history of the Raft voter set from the control records of a newly appended
    /// batch.
    pub(crate) fn note_control(
        &mut self,
        batch: BatchView<'_>,
        base_offset: i64,
    ) -> Result<(), QuorumError> {
        note_control_at(&mut self.voters, batch, base_offset, i64::MIN)
    }

    /// Reads whole batches from `offset` on. Returns at least one, if there is any.
    pub fn read(
        &mut self,
        store: &mut S,
        offset: i64,
        max_bytes: u64,
        isolation: FetchIsolation,
    ) -> Result<Bytes, LogError> {
        let fetched = self
            .log
            .read(store, offset, max_bytes, isolation, true, None)?;
        match fetched.records {
            Some(slice) => Ok(store.read_slice(&slice)?),
            None => Ok(Bytes::new()),
        }
    }

    /// Truncates the records that diverge from the leader, whose `epoch` ends at `end_offset`.
    /// Returns the new end offset.
    pub(crate) fn truncate_to_end_of(
        &mut self,
        store: &mut S,
        now: Now,
        epoch: i32,
        end_offset: i64,
    ) -> Result<i64, LogError> {
        let (own_epoch, own_end) = self.end_offset_for_epoch(epoch);
        let offset = if own_epoch == epoch {
            own_end.min(end_offset)
        } else {
            own_end
        };
        self.log.truncate_to(store, now, offset)?;
        self.voters.truncate_from_end(self.end_offset());
        Ok(self.end_offset())
    }

    /// Drops the whole log if the newest snapshot is ahead of it. Returns whether it did.
    pub(crate) fn truncate_to_newest_snapshot(
        &mut self,
        store: &mut S,
        now: Now,
    ) -> Result<bool, LogError> {
        let Some(newest) = self.snapshots.last().copied() else {
            return Ok(false);
        };
        let latest_epoch = self.log.latest_epoch();
        let is_ahead = newest.epoch > latest_epoch
            || (newest.epoch == latest_epoch && newest.end_offset > self.end_offset());
        // An empty log has no epoch, and may already start where the snapshot ends.
        let continues_snapshot = latest_epoch < 0 && newest.end_offset == self.end_offset();
        if !is_ahead || continues_snapshot || newest.end_offset <= 0 {
            return Ok(false);
        }

        self.log
            .truncate_fully_and_start_at(store, now, newest.end_offset)?;
        Ok(true)
    }

    /// Returns the files and directories to sync so that all appended records are durable; `None`
    /// if no sync is needed or one is under way.
    pub(crate) fn plan_sync(
        &mut self,
        store: &mut S,
        now: Now,
        token: u64,
    ) -> Result<Option<SyncTargets<S>>, LogError> {
        let is_needed = !self.is_synced() || self.log.flush_due(now.monotonic).is_some();
        if self.flushing.is_some() || !is_needed {
            return Ok(None);
        }
        let plan = self.log.plan_flush(store, now, FlushScope::All)?;
        let sync = (plan.files.clone(), plan.directories.clone());
        self.flushing = Some((token, plan));
        Ok(Some(sync))
    }

    /// Marks the log as flushed after the disk sync identified by `token` has succeeded. Returns
    /// false if the log was not waiting for that sync.
    pub fn synced(&mut self, store: &mut S, token: u64) -> Result<bool, LogError> {
        let Some((_, plan)) = self.flushing.take_if(|(waiting, _)| *waiting == token) else {
            return Ok(false);
        };
        self.log.flushed(&plan);
        self.log.settle(store)?;
        Ok(true)
    }

    pub fn set_high_watermark(&mut self, high_watermark: i64) {
        self.log.set_high_watermark(high_watermark);
    }

    /// Registers a finished Raft snapshot, and deletes the older snapshots and segments that are no
    /// longer needed. Its file must already be synced and renamed into place.
    pub(crate) fn add_snapshot(
        &mut self,
        store: &mut S,
        now: Now,
        id: SnapshotId,
    ) -> Result<(), LogError> {
        if self.snapshots.last() < Some(&id) {
            self.snapshots.push(id);
            self.bytes_since_snapshot = 0;
        }

        let superfluous = self.snapshots.len().saturating_sub(SNAPSHOTS_KEPT);
        for id in self.snapshots.drain(..superfluous) {
            match store.remove(&join(self.log.dir(), &id.file_name())) {
                Ok(()) | Err(StoreError::NotFound) => {}
                Err(error) => return Err(error.into()),
            }
        }

        if superfluous > 0
            && let Some(oldest) = self.snapshots.first()
            && oldest.end_offset <= self.log.high_watermark()
        {
            self.log
                .increment_log_start_offset(store, oldest.end_offset)?;
            self.log.delete_old_segments(store, now)?;
            self.voters.truncate_from_start(oldest.end_offset);
        }
        Ok(())
    }

    /// Replaces the log with a snapshot that was fetched from the leader.
    pub fn install(&mut self, store: &mut S, now: Now, id: SnapshotId) -> Result<(), QuorumError> {
        let dir = self.log.dir().to_owned();
        self.snapshots.push(id);
        self.log
            .truncate_fully_and_start_at(store, now, id.end_offset)?;
        self.voters.clear();
        load_snapshot_voters(store, &join(&dir, &id.file_name()), id, &mut self.voters)?;
        self.bytes_since_snapshot = 0;
        Ok(self.add_snapshot(store, now, id)?)
    }

    /// Removes the files whose deletion is due.
    pub fn tick(&mut self, store: &mut S, now: Now) -> Result<(), LogError> {
        self.log.tick(store, now)
    }

    /// Returns when the next delayed deletion of the log's files is due, if any.
    pub fn deadline(&self) -> Option<ottla_base::time::Instant> {
        self.log.deadline()
    }

    /// Reads the log from offset `from` to rebuild the history of voter sets and `kraft.version`.
    fn replay_control(&mut self, store: &mut S, from: i64) -> Result<(), QuorumError> {
        let mut next_offset = from;
        while next_offset < self.end_offset() {
            let bytes = self.read(store, next_offset, REPLAY_BYTES, FetchIsolation::LogEnd)?;
            self.bytes_since_snapshot =
                self.bytes_since_snapshot.saturating_add(bytes.len() as u64);
            let before = next_offset;
            for batch in batches(&bytes) {
                let batch = batch.map_err(|error| QuorumError::Broken(error.to_string()))?;
                apply_control_batch(&mut self.voters, batch.view(), from)?;
                next_offset = batch.next_offset();
            }

            if next_offset == before {
                break;
            }
        }
        Ok(())
    }
}

/// Files and directories to be made durable.
pub(super) type SyncTargets<S> = (Vec<<S as LogStore>::File>, Vec<String>);

/// Lists the complete snapshots in `dir`, oldest first, and deletes any partly written snapshot
/// files.
fn list_snapshots<S: LogStore>(store: &mut S, dir: &str) -> Result<Vec<SnapshotId>, QuorumError> {
    let failed = |error| QuorumError::Store(dir.to_owned(), error);
    let entries = store.list(dir).map_err(failed)?;
    for entry in entries
        .iter()
        .filter(|entry| entry.name.ends_with(PART_SUFFIX))
    {
        store.remove(&join(dir, &entry.name)).map_err(failed)?;
    }

    let mut ids: Vec<_> = entries
        .iter()
        .filter_map(|entry| SnapshotId::parse(&entry.name))
        .collect();
    ids.sort_unstable();
    Ok(ids)
}

/// Loads the voter set and `kraft.version` from the snapshot at `path`, replacing the contents of
/// `voters`. Fails with [`QuorumError::Broken`] if any part of the file is corrupt or missing, as
/// after a power loss.
fn load_snapshot_voters<S: LogStore>(
    store: &mut S,
    path: &str,
    id: SnapshotId,
    voters: &mut VoterHistory,
) -> Result<(), QuorumError> {
    let broken = |reason: String| QuorumError::Broken(format!("{path}: {reason}"));
    let bytes = store
        .read(path)
        .map_err(|error| QuorumError::Store(path.to_owned(), error))?;
    let bytes = Bytes::from(bytes);
    let mut found = VoterHistory::default();
    let mut has_ended = false;

    for batch in batches(&bytes) {
        let batch = batch.map_err(|error| broken(error.to_string()))?;
        batch
            .check_crc()
            .map_err(|error| broken(error.to_string()))?;
        for control in control::read(batch.view()).map_err(broken)? {
            let at = id.end_offset.saturating_sub(1);
            match control {
                Control::KRaftVersion(version) => found.kraft_version_at(at, version),
                Control::Voters(voters) => found.voters_at(at, VoterSet::new(voters)),
                Control::SnapshotFooter => has_ended = true,
                Control::SnapshotHeader(_) | Control::LeaderChange => {}
            }
        }
    }

    if !has_ended {
        return Err(broken("it has no footer".to_owned()));
    }
    voters.clear();
    if let Some(offset) = found.last_offset() {
        voters.voters_at(offset, found.last().clone());
    }
    voters.kraft_version_at(id.end_offset.saturating_sub(1), found.kraft_version());
    Ok(())
}

/// Adds a batch's voter set and `kraft.version` records, from offset `from` on, to the voter
/// history.
fn apply_control_batch(
    voters: &mut VoterHistory,
    batch: BatchView<'_>,
    from: i64,
) -> Result<(), QuorumError> {
    note_control_at(voters, batch, batch.base_offset, from)
}

/// Adds a control batch's voter set and `kraft.version` records to the voter history. The batch's
/// first record has the offset `base_offset`. Records below the offset `from` are skipped.
fn note_control_at(
    voters: &mut VoterHistory,
    batch: BatchView<'_>,
    base_offset: i64,
    from: i64,
) -> Result<(), QuorumError> {
    let controls = control::read(batch).map_err(QuorumError::Broken)?;
    for (offset, control) in (base_offset..).zip(controls) {
        if offset < from {
            continue;
        }
        match control {
            Control::KRaftVersion(version) => voters.kraft_version_at(offset, version),
            Control::Voters(set) => voters.voters_at(offset, VoterSet::new(set)),
            Control::LeaderChange | Control::SnapshotHeader(_) | Control::SnapshotFooter => {}
        }
    }
    Ok(())
}
