//! A partition's replica on this node: its log, its role in replication and its error codes.

pub mod api;
mod cleaning;
pub(crate) mod comparison;
mod follower;
mod journaling;
mod leader;
pub mod log_dir;
mod moving;
mod opening;
mod peer_cleaning;
mod produce;
mod read;
mod repair;
mod replication;
pub mod share;
mod tiering;
mod trusted;

use std::sync::Arc;

use crate::trace::TraceEvent;
pub(crate) use cleaning::NotCleaned;
pub(crate) use follower::{Followed, LeaderData};
use journaling::Journaling;
pub use leader::Follower;
pub(crate) use leader::{FollowerFetch, Leadership, ProposalContext};
pub use moving::{Moved, Moving};
pub use opening::dir;
pub(crate) use opening::{Opening, rename_for_deletion};
use ottla_base::ids::{LogDirId, TopicIdPartition, TopicPartition};
use ottla_base::time::Instant;
use ottla_log::file_names::{LOG_SUFFIX, with_offset};
use ottla_log::producer_state::Marker;
use ottla_log::{
    FetchIsolation, FlushPlan, Log, LogConfig, LogError, LogStore, ReadHint, StoreError,
};
use ottla_planted::{Mutation, Planted};
use ottla_protocol::ErrorCode;
use ottla_record::{BatchRules, Compression, CompressionType, TimestampType};
use peer_cleaning::PeerCleaning;
pub(crate) use repair::RepairAction;
use repair::RepairState;
use tiering::RemoteDamage;
pub(crate) use tiering::RemoteReadContext;
use trusted::TrustedOffsets;

use crate::config::{BrokerConfig, TopicConfig};
use crate::coordinator::{Producer, ReplayAt};
use crate::effect::{Cx, SyncTarget};
use crate::metrics::{MeasuredReplica, Meters};
use crate::partition::api::{ActiveProducer, Bounds};
use crate::partition::log_dir::{LogDirState, PartitionMessage, PartitionOffsets};
use crate::remote::METADATA_TOPIC;

/// A data record or a transaction marker that is read while a partition's log is replayed.
#[derive(Clone, Copy, Debug)]
pub(crate) enum LogRecord<'a> {
    /// A record of a client or coordinator.
    Data {
        key: Option<&'a [u8]>,
        value: Option<&'a [u8]>,
    },
    /// The transaction of this producer ended.
    EndTxn { is_commit: bool },
}

/// A partition's replica on this node: its log, and its role as leader or follower.
///
/// In: metadata, produced batches, reads, the leader's fetch responses and finished syncs. Out:
/// results or Kafka's error codes, files to sync and ISR proposals. Files are reached only through
/// the store in `Cx`, and the owning shard talks to other machines.
///
/// [`Opening`] creates a partition without a role. Call [`Partition::become_leader`] or
/// [`Partition::become_follower`] whenever its metadata changes, and [`Partition::tick`] at
/// [`Partition::deadline`]. After a write, sync the files from [`Partition::to_sync`] and report
/// the result to [`Partition::synced`] or [`Partition::sync_failed`]. On a leader, send each
/// [`Partition::take_proposal`] to the controller and pass the response to
/// [`Partition::isr_answered`]. Call [`Partition::close`] before a clean shutdown.
#[derive(Clone, Debug)]
pub struct Partition<S: LogStore> {
    id: TopicIdPartition,
    name: TopicPartition,
    log_dir: LogDirId,
    log: Log<S>,
    config: Arc<TopicConfig>,
    rules: BatchRules,
    leader_epoch: i32,
    /// The version of the partition's metadata, which the controller bumps with each change.
    partition_epoch: i32,
    role: Role,
    /// The brokers of the other assigned replicas.
    peers: Vec<i32>,
    /// The number of replicas that a reassignment is adding.
    adding: usize,
    peer_cleaning: PeerCleaning,
    repairing: Option<Box<RepairState<S>>>,
    remote_damage: RemoteDamage,
    /// Whether the replica was elected with an empty log, and the store may have earlier records.
    awaits_tier: bool,
    /// The offset from which records may be missing or stale. The replica truncates to it once it
    /// follows a leader.
    doubtful_from: Option<i64>,
    /// Whether the doubt is that the records may be those of a deleted topic.
    is_unidentified: bool,
    /// The position at which the last sequential read ended.
    hint: Option<ReadHint>,
    trusted: TrustedOffsets,
    /// Whether records must be synced before they are committed (`ottla.log.sync`).
    syncs_first: bool,
    journaling: Option<Box<Journaling>>,
    /// The log start offset as of the last completed sync.
    durable_start: i64,
    /// The log directory's modification time when the replica's folder was last seen.
    directory_time: Option<i64>,
    /// Whether the log directory accepts writes.
    has_room: bool,
    /// The reason why the replica has failed; `None` while it serves.
    failure: Option<String>,
    meters: Meters,
}

/// A replica's role: leader with or without followers, follower, or none yet.
#[derive(Clone, Debug)]
enum Role {
    /// No role has been assigned.
    Idle,
    /// The replica leads and has no followers, so it commits records alone.
    Sole,
    /// The replica leads and has followers.
    Leader(Box<Leadership>),
    /// The replica follows, or waits for a leader.
    Follower,
}

impl<S: LogStore> Partition<S> {
    /// Returns the topic id and the partition index.
    pub fn id(&self) -> TopicIdPartition {
        self.id
    }

    /// Returns the topic name and the partition index.
    pub fn name(&self) -> &TopicPartition {
        &self.name
    }

    /// Returns the log directory that holds the replica.
    pub fn log_dir(&self) -> LogDirId {
        self.log_dir
    }

    /// Returns the log's size on disk, in bytes.
    pub fn size(&self) -> u64 {
        self.log.size()
    }

    /// Returns the partition's log for inspection, such as by the playground's display or the
    /// simulation's invariant checks.
    pub fn log(&self) -> &Log<S> {
        &self.log
    }

    /// Returns the current leader epoch; −1 before a role is assigned.
    pub fn leader_epoch(&self) -> i32 {
        self.leader_epoch
    }

    /// Returns the partition epoch of the metadata that the replica has applied.
    pub fn partition_epoch(&self) -> i32 {
        self.partition_epoch
    }

    /// Returns the first offset that is retained.
    pub fn log_start_offset(&self) -> i64 {
        self.log.log_start_offset()
    }

    /// Returns the first offset that consumers may not read.
    pub fn high_watermark(&self) -> i64 {
        self.log.high_watermark()
    }

    /// Returns how long the files of a deleted replica are kept, in ms.
    pub fn file_delete_delay_ms(&self) -> i64 {
        self.config.file_delete_delay_ms
    }

    /// Returns the offsets for the checkpoint files.
    pub fn offsets(&self) -> PartitionOffsets {
        PartitionOffsets {
            partition: self.name.clone(),
            topic_id: Some(self.id.topic_id),
            log_dir: self.log_dir,
            recovery_point: self.log.recovery_point(),
            high_watermark: self.log.high_watermark(),
            log_start_offset: self.log.log_start_offset(),
            cleaned_up_to: self.log.cleaned_up_to(),
        }
    }

    /// Returns the log start offset, the high watermark and the last stable offset.
    fn bounds(&self) -> Bounds {
        Bounds {
            log_start_offset: self.log.log_start_offset(),
            high_watermark: self.log.high_watermark(),
            last_stable_offset: self.log.last_stable_offset(),
        }
    }

    /// Emits a trace event with the partition's leader epoch, log start offset, last stable offset,
    /// high watermark and log end offset.
    pub fn trace(&self, cx: &mut Cx<'_, S, impl PartitionMessage>) {
        cx.traces.emit(|| TraceEvent::PartitionServed {
            partition: self.name.clone(),
            leader_epoch: self.leader_epoch,
            log_start_offset: self.log.log_start_offset(),
            last_stable_offset: self.log.last_stable_offset(),
            high_watermark: self.log.high_watermark(),
            log_end_offset: self.log.log_end_offset(),
        });
    }

    /// Returns the replica's current metrics.
    pub fn measure(&self) -> MeasuredReplica {
        let is_leader = self.is_leader();
        let leadership = self.leadership();
        let is_at_min_isr =
            |leadership: &Leadership| leadership.is_at_min_isr(self.config.min_insync_replicas);
        MeasuredReplica {
            partition: self.name.clone(),
            log_dir: self.log_dir,
            size: self.log.size(),
            segments: self.log.segments().len(),
            start_offset: self.log.log_start_offset(),
            end_offset: self.log.log_end_offset(),
            is_leader,
            is_under_replicated: leadership.is_some_and(|leadership| {
                leadership.isr().len() + self.adding <= leadership.followers().len()
            }),
            replicas: if is_leader { self.peers.len() + 1 } else { 0 },
            in_sync: leadership.map_or(is_leader.into(), |leadership| leadership.isr().len()),
            is_under_min_isr: self.has_too_few_in_sync(),
            is_at_min_isr: is_leader && leadership.is_none_or(is_at_min_isr),
            has_failed: self.failure.is_some(),
            is_damaged: self.damaged_offsets().next().is_some(),
            has_lost_records: self.damaged_offsets().any(|(_, has_no_copy)| has_no_copy),
            held_back_records: self.held_back_records(),
        }
    }

    /// Returns the replica's counters of requests, records and bytes since it was opened.
    pub fn meters(&self) -> &Meters {
        &self.meters
    }

    /// Applies a new topic configuration.
    pub fn reconfigure(&mut self, broker: &BrokerConfig, config: Arc<TopicConfig>) {
        let planted = self.log.config().planted;
        let log_config = log_config(broker, &config, &self.name, planted);
        self.log.set_config(log_config);
        self.log.set_tiered(config.remote_storage_enable);
        self.rules = rules(&config);
        self.config = config;
    }

    /// Marks the replica as failed, after a storage error or an unreadable log. Requests get
    /// `KAFKA_STORAGE_ERROR` from now on.
    pub fn fail(&mut self, reason: String) {
        self.failure.get_or_insert(reason);
    }

    /// Returns the reason why the replica has failed, or `None` while it serves.
    pub fn failure(&self) -> Option<&str> {
        self.failure.as_deref()
    }

    /// Notes the log directory's modification time. Returns true if it has changed for a replica
    /// that serves.
    pub(crate) fn note_directory_time(&mut self, time: Option<i64>) -> bool {
        std::mem::replace(&mut self.directory_time, time) != time && self.failure.is_none()
    }

    /// Tells whether the newest segment, or the folder of an empty log, is gone from its place.
    pub(crate) fn lacks_files(&self, store: &S) -> bool {
        let dir = self.log.dir();
        let path = match self.log.segments().last() {
            Some(newest) => format!("{dir}/{}", with_offset(newest.base_offset, LOG_SUFFIX)),
            None => dir.to_owned(),
        };
        store.modified_ms(&path).is_none()
    }

    /// Applies a new state of the log directory. An offline directory fails the replica.
    pub(crate) fn log_dir_changed(&mut self, state: LogDirState) {
        self.has_room = state == LogDirState::Online;
        if state == LogDirState::Offline {
            self.fail("its directory is offline".to_owned());
        }
    }

    /// Handles a failed log operation. A full disk is waited for, damaged batches are repaired, and
    /// a broken disk takes its directory offline.
    fn handle_log_failure(&mut self, cx: &mut Cx<'_, S, impl PartitionMessage>, error: &LogError) {
        if let LogError::Store(error) = error {
            log_dir::refused(cx, self.log_dir, error);
        }
        match error {
            LogError::Store(StoreError::NoSpace) => self.has_room = false,
            error if self.log.suspect(error) => self.maybe_begin_repair(cx.now.monotonic),
            error => self.fail(error.to_string()),
        }
    }

    /// Fails with `KAFKA_STORAGE_ERROR` if this replica is offline after a storage failure.
    fn check_serving(&self) -> Result<(), ErrorCode> {
        if self.failure.is_some() {
            Err(ErrorCode::KafkaStorageError)
        } else {
            Ok(())
        }
    }

    /// Checks that the replica can take writes. It cannot if it has failed or its disk is full.
    /// After a truncation, writes also wait for the log's sync and for the release of its stale
    /// entries in the journal.
    fn check_writable(&self) -> Result<(), ErrorCode> {
        let is_truncating = self.log.has_unsynced_truncation() || self.has_stale_journal_entries();
        if self.has_room && !is_truncating {
            self.check_serving()
        } else {
            Err(ErrorCode::KafkaStorageError)
        }
    }

    /// Checks a client's leader epoch against the current one (KIP-320); −1 skips the check.
    fn check_epoch(&self, current_leader_epoch: i32) -> Result<(), ErrorCode> {
        match current_leader_epoch {
            -1 => Ok(()),
            epoch if epoch < self.leader_epoch => Err(ErrorCode::FencedLeaderEpoch),
            epoch if epoch > self.leader_epoch => Err(ErrorCode::UnknownLeaderEpoch),
            _ => Ok(()),
        }
    }

    /// Converts a failed log operation to the error code for the client. For a storage failure or
    /// corruption, it also triggers the partition's failure handling.
    fn handle_log_error(
        &mut self,
        cx: &mut Cx<'_, S, impl PartitionMessage>,
        error: &LogError,
    ) -> ErrorCode {
        match error {
            LogError::Store(_) | LogError::HalfDone(_) | LogError::Corrupt { .. } => {
                self.handle_log_failure(cx, error);
                ErrorCode::KafkaStorageError
            }
            LogError::OffsetOutOfRange { .. } => ErrorCode::OffsetOutOfRange,
            LogError::InvalidRecords(_) => ErrorCode::CorruptMessage,
            LogError::LargerThanSegment { .. } => ErrorCode::RecordListTooLarge,
            LogError::UnexpectedOffset { .. } => ErrorCode::UnknownServerError,
            LogError::OutOfOrderSequence { .. } => ErrorCode::OutOfOrderSequenceNumber,
            LogError::InvalidProducerEpoch { .. } => ErrorCode::InvalidProducerEpoch,
            LogError::TransactionCoordinatorFenced { .. } => {
                ErrorCode::TransactionCoordinatorFenced
            }
            LogError::InvalidTxnState { .. } => ErrorCode::InvalidTxnState,
        }
    }

    /// Deletes the records below `offset` (−1: below the high watermark). Returns the new log start
    /// offset.
    pub fn delete_records(
        &mut self,
        cx: &mut Cx<'_, S, impl PartitionMessage>,
        offset: i64,
    ) -> Result<i64, ErrorCode> {
        self.check_leader()?;
        // An empty cleanup policy deletes nothing by itself, but allows deletion on request.
        if self.config.cleanup_policy.compact && !self.config.cleanup_policy.delete {
            return Err(ErrorCode::PolicyViolation);
        }

        let offset = if offset == -1 {
            self.log.high_watermark()
        } else {
            offset
        };
        if offset < 0 {
            return Err(ErrorCode::OffsetOutOfRange);
        }

        let moved = self.log.increment_log_start_offset(cx.store, offset);
        match moved {
            Ok(true) => self.handle_log_start_change(cx),
            Ok(false) => {}
            Err(error) => return Err(self.handle_log_error(cx, &error)),
        }

        if self.save_log_start(cx).is_err() {
            // On a full disk the response waits until the deletion has made room for the file.
            self.check_serving()?;
        }
        Ok(self.log.log_start_offset())
    }

    /// Returns the log start offset that this replica reports when DeleteRecords is acknowledged.
    /// With `ottla.log.sync=batch`, this is the last one synced to disk, so that a power loss
    /// cannot bring deleted records back.
    fn acknowledged_start(&self) -> i64 {
        let start = self.log.log_start_offset();
        if self.syncs_first {
            start.min(self.durable_start)
        } else {
            start
        }
    }

    /// Notes that a sync has made this log start offset durable.
    pub(crate) fn mark_start_synced(&mut self, log_start_offset: i64) {
        self.durable_start = log_start_offset;
    }

    /// Writes the log start offset to disk, and handles any storage error.
    fn save_log_start(
        &mut self,
        cx: &mut Cx<'_, S, impl PartitionMessage>,
    ) -> Result<(), ErrorCode> {
        self.log
            .save_start(cx.store)
            .map_err(|error| self.handle_log_error(cx, &error))
    }

    /// Saves the log's integrity files, which hold checksums and the list of segments, if the
    /// segments have changed. `is_idle` forces the write, so that a restart can trust the active
    /// segment too. A storage error is handled as a failure of the log.
    fn save_checksums(&mut self, cx: &mut Cx<'_, S, impl PartitionMessage>, is_idle: bool) {
        if let Err(error) = self.log.save_checksums(cx.store, is_idle) {
            self.handle_log_failure(cx, &error.into());
        }
    }

    /// Saves the new log start offset to disk, and emits a trace event for it. A failure to save is
    /// ignored, since the offset must still advance on a full disk to free space.
    fn handle_log_start_change(&mut self, cx: &mut Cx<'_, S, impl PartitionMessage>) {
        // On a full disk the start moves all the same, since that makes room.
        _ = self.save_log_start(cx);
        let partition = &self.name;
        let log_start_offset = self.log.log_start_offset();
        cx.traces.emit(|| TraceEvent::LogStartOffsetAdvanced {
            partition: partition.clone(),
            log_start_offset,
        });
    }

    /// Returns the log start offset and the active segment's base offset, which retention moves.
    pub(crate) fn segment_bounds(&self) -> (i64, Option<i64>) {
        let active = self.log.segments().last();
        (
            self.log_start_offset(),
            active.map(|active| active.base_offset),
        )
    }

    /// Deletes segments past retention, and expires idle producers. Leaves the segments of a
    /// compacted log to the cleaner, which may be working on them.
    pub fn retain(&mut self, cx: &mut Cx<'_, S, impl PartitionMessage>) {
        if self.failure.is_some() {
            return;
        }

        self.trusted.begin_period(self.log.log_end_offset());
        self.log.remove_expired_producers(cx.now.wall);
        if !self.is_compacted() {
            self.delete_old_segments(cx);
        }

        if self.has_room
            && let Err(error) = self.log.roll_for_deadline(cx.store, cx.now)
        {
            self.handle_log_failure(cx, &error);
        }

        if self.log.is_tiered()
            && self.has_room
            && let Err(error) =
                self.log
                    .roll_if_expired(cx.store, cx.now, self.config.local_retention())
        {
            self.handle_log_failure(cx, &error);
        }
    }

    /// Deletes the segments that are past the log's retention, and saves the new log start offset.
    fn delete_old_segments(&mut self, cx: &mut Cx<'_, S, impl PartitionMessage>) {
        match self.log.delete_old_segments(cx.store, cx.now) {
            Ok(0) => {}
            Ok(_) => self.handle_log_start_change(cx),
            Err(error) => self.handle_log_failure(cx, &error),
        }
    }

    /// Returns the idempotent producers whose sequences the log tracks.
    pub fn producers(&self) -> Vec<ActiveProducer> {
        let active = |(producer_id, entry): (i64, &ottla_log::producer_state::ProducerEntry)| {
            ActiveProducer {
                producer_id,
                producer_epoch: entry.producer_epoch,
                last_sequence: entry.last_sequence(),
                last_timestamp: entry.last_timestamp,
                coordinator_epoch: entry.coordinator_epoch,
                current_txn_start_offset: entry.current_txn_first_offset.unwrap_or(-1),
            }
        };
        self.log.producers().producers().map(active).collect()
    }

    /// Returns the time at which the next file deletion, sync, repair step or request to a peer is
    /// due.
    pub fn deadline(&self) -> Option<Instant> {
        if self.failure.is_some() {
            return None;
        }
        let deadlines = [
            self.log.deadline(),
            self.log.flush_deadline(),
            self.repair_deadline(),
            self.peer_cleaning_deadline(),
        ];
        deadlines.into_iter().flatten().min()
    }

    /// Removes the files whose deletion delay has passed.
    pub fn tick(&mut self, cx: &mut Cx<'_, S, impl PartitionMessage>) {
        if let Err(error) = self.log.tick(cx.store, cx.now) {
            self.handle_log_failure(cx, &error);
        }
    }

    /// Plans the partition's next fsync, or returns `None` if none is due. Returns the files and
    /// directories to sync, and a pair to pass to [`Partition::synced`] afterwards. The pair is the
    /// offset covered and the log's truncation counter, which reveals an outdated sync.
    pub(crate) fn plan_sync(
        &mut self,
        cx: &mut Cx<'_, S, impl PartitionMessage>,
    ) -> Option<(Vec<SyncTarget<S>>, (i64, u32))> {
        if self.has_room && self.failure.is_none() {
            // This covers a start that a truncation has moved, or that a full disk could not take.
            _ = self.save_log_start(cx);
            self.save_checksums(cx, false);
        }
        let scope = self.flush_due(cx.now.monotonic)?;
        if self.failure.is_some() {
            return None;
        }
        let plan = self.log.plan_flush(cx.store, cx.now, scope);
        self.begin_full_sync(cx, plan)
    }

    /// Begins a flush of the log, and returns the files and directories to fsync. The accompanying
    /// pair is the offset that will be durable and the log's generation, which reveals a truncation
    /// in the meantime. Returns `None` if there is nothing to sync, or if `plan` is an error, which
    /// is handled as a log failure.
    fn begin_full_sync(
        &mut self,
        cx: &mut Cx<'_, S, impl PartitionMessage>,
        plan: Result<FlushPlan<S::File>, LogError>,
    ) -> Option<(Vec<SyncTarget<S>>, (i64, u32))> {
        match plan {
            // The check for entries is a second line of defence, since a log that needs their
            // release also has records or a truncation to sync.
            Ok(plan) if plan.is_empty() && self.journaled_segment().is_none() => None,
            Ok(mut plan) => {
                if self.log.config().planted.is(Mutation::DirectoryNotSynced) {
                    plan.directories.clear();
                }
                if self.log.config().planted.is(Mutation::SegmentsNotSynced) {
                    plan.files.clear();
                }

                let reached = (plan.up_to, plan.generation());
                let (up_to, generation) = reached;
                self.full_sync_begun(up_to, generation);
                if self
                    .log
                    .config()
                    .planted
                    .is(Mutation::RecoveryPointTooEarly)
                {
                    self.log
                        .flushed_up_to(self.log.log_end_offset(), plan.generation());
                }

                let files = plan.files.into_iter().map(SyncTarget::File);
                Some((
                    files
                        .chain(plan.directories.into_iter().map(SyncTarget::Directory))
                        .collect(),
                    reached,
                ))
            }
            Err(error) => {
                self.handle_log_failure(cx, &error);
                None
            }
        }
    }

    /// Records that the log has been flushed to disk up to the offset `up_to`. Returns true if the
    /// high watermark advanced as a result.
    pub fn synced(
        &mut self,
        cx: &mut Cx<'_, S, impl PartitionMessage>,
        (up_to, generation): (i64, u32),
    ) -> bool {
        if self.failure.is_some() {
            // After a sync that failed, one that succeeds proves nothing: the pages may be gone
            // from the cache.
            return false;
        }
        self.full_sync_ended();
        self.log.flushed_up_to(up_to, generation);
        if let Err(error) = self.log.settle(cx.store) {
            self.handle_log_failure(cx, &error);
        }
        self.commit(cx)
    }

    /// Returns the offset up to which the log must be synced to disk before its appends are
    /// acknowledged. Returns `None` if everything is synced or acknowledgements do not wait for
    /// syncs.
    pub fn unsynced(&self) -> Option<i64> {
        let end = self.log.log_end_offset();
        (self.syncs_first && self.durable_end() < end).then_some(end)
    }

    /// Returns the offset that the high watermark must reach before all appends so far can be
    /// acknowledged with `acks=all`. Returns `None` if it is already there.
    pub fn uncommitted(&self) -> Option<i64> {
        let end = self.log.log_end_offset();
        if self.log.config().planted.is(Mutation::AcknowledgedTooEarly) {
            return None;
        }
        (self.log.high_watermark() < end).then_some(end)
    }

    /// Returns the offset below which all records are durable.
    pub fn recovery_point(&self) -> i64 {
        self.log.recovery_point()
    }

    /// Fails the replica after a failed sync. The sync is never retried, since the data may be gone
    /// from the page cache.
    pub(crate) fn sync_failed(&mut self, cx: &mut Cx<'_, S, impl PartitionMessage>, reason: &str) {
        self.handle_log_failure(cx, &LogError::Store(StoreError::Io(reason.to_owned())));
    }

    /// Plans the disk sync of an idle partition's unflushed records, or returns `None` if there is
    /// nothing to do. Returns the files to sync, the offset that becomes durable, and the log's
    /// generation (its count of truncations).
    pub fn rest(
        &mut self,
        cx: &mut Cx<'_, S, impl PartitionMessage>,
    ) -> Option<(Vec<SyncTarget<S>>, (i64, u32))> {
        if self.failure.is_some() || !self.has_room || !self.is_unflushed() {
            return None;
        }
        self.save_checksums(cx, true);
        let plan = self.log.rest(cx.store, cx.now);
        self.begin_full_sync(cx, plan)
    }

    /// Tells whether the log has unsynced records, which a power loss could take.
    pub(crate) fn is_unflushed(&self) -> bool {
        self.log.unflushed_messages() > 0
    }

    /// Writes the log's buffered state to its files before a clean shutdown. Returns the files to
    /// sync, with the offset and log generation to pass to `Partition::synced` afterwards.
    pub fn close(
        &mut self,
        cx: &mut Cx<'_, S, impl PartitionMessage>,
    ) -> Option<(Vec<SyncTarget<S>>, (i64, u32))> {
        if self.failure.is_some() {
            return None;
        }

        self.save_checksums(cx, true);
        let plan = self.log.close(cx.store, cx.now);
        if let Err(error) = &plan {
            self.fail(error.to_string());
        } else {
            // The next start works without the list, so a full disk does not spoil the stop.
            _ = ottla_log::file_list::write(cx.store, &self.log);
        }
        self.begin_full_sync(cx, plan)
    }

    /// Calls `each` on the log's records from offset `from` towards `end`. One call reads about
    /// `bytes_max` in whole batches, and at least one batch. Returns the offset at which to
    /// continue.
    pub(crate) fn for_each_record(
        &mut self,
        cx: &mut Cx<'_, S, impl PartitionMessage>,
        from: i64,
        end: i64,
        bytes_max: u64,
        mut each: impl FnMut(ReplayAt, LogRecord<'_>) -> Result<(), String>,
    ) -> Result<i64, String> {
        if from >= end {
            return Ok(end);
        }
        if let Some(lost) = self.damage_at(from).filter(|damage| damage.has_no_copy) {
            // A refusal would leave all other groups of the partition without a coordinator.
            return Ok(lost.offsets.end);
        }

        let bytes = self
            .read_checked(cx.store, from, bytes_max)
            .inspect_err(|error| self.handle_log_failure(cx, error))
            .map_err(|error| error.to_string())?;
        let Some(bytes) = bytes else { return Ok(end) };

        let mut next = from;
        for batch in ottla_record::batches(&bytes) {
            let batch = batch.map_err(|error| error.to_string())?;
            let header = *batch.header();
            next = header.next_offset();

            // A producer's records count when its transaction commits; without one they count at
            // once.
            let producer = if header.is_transactional() {
                Producer {
                    id: header.producer_id,
                    epoch: header.producer_epoch,
                }
            } else {
                Producer::NONE
            };
            let at = |offset, timestamp| ReplayAt {
                offset,
                timestamp,
                producer_id: producer.id,
                producer_epoch: producer.epoch,
            };

            if header.is_control() {
                let body = batch.view().body();
                if let Some(Marker { marker, timestamp }) = Marker::read(&header, body) {
                    let is_commit = marker.is_commit;
                    each(
                        at(header.base_offset, timestamp),
                        LogRecord::EndTxn { is_commit },
                    )?;
                }
                continue;
            }

            let records = batch.records(cx.compressors);
            for record in records.map_err(|error| error.to_string())? {
                let record = record.map_err(|error| error.to_string())?;
                if record.offset >= from {
                    let data = LogRecord::Data {
                        key: record.key.as_deref(),
                        value: record.value.as_deref(),
                    };
                    each(at(record.offset, record.timestamp), data)?;
                }
            }
        }
        Ok(next)
    }

    /// Reads whole batches from `offset` into memory, and verifies their checksums. Returns `None`
    /// at the log's end.
    fn read_checked(
        &mut self,
        store: &mut S,
        offset: i64,
        bytes_max: u64,
    ) -> Result<Option<bytes::Bytes>, LogError> {
        let read = self
            .log
            .read(store, offset, bytes_max, FetchIsolation::LogEnd, true, None)?;
        self.log.check_read(store, offset, &read, true)?;
        match read.records {
            Some(slice) => Ok(Some(store.read_slice(&slice)?)),
            None => Ok(None),
        }
    }
}

/// Tells whether a partition's appends must be synced before they are acknowledged. That is always
/// so for `__remote_log_metadata`: local segments are deleted based on its records, so they must
/// survive a power loss.
fn syncs_before_ack(broker: &BrokerConfig, name: &TopicPartition) -> bool {
    broker.syncs_batches() || name.topic == METADATA_TOPIC
}

/// Tells whether a partition's appends are made durable by the log directory's shared write-ahead
/// journal. `__remote_log_metadata` is excluded, because `ottla recover` reads and appends to that
/// topic without replaying the journal.
fn is_journaled(broker: &BrokerConfig, name: &TopicPartition) -> bool {
    broker.has_journal() && name.topic != METADATA_TOPIC
}

/// Builds a partition log's settings from the broker's and the topic's configuration. `planted`
/// selects a deliberate bug, if any, for testing the simulator.
fn log_config(
    broker: &BrokerConfig,
    config: &TopicConfig,
    name: &TopicPartition,
    planted: Planted,
) -> LogConfig {
    let (flush_messages, flush_ms) = match syncs_before_ack(broker, name) {
        true if is_journaled(broker, name) => (i64::MAX, i64::MAX),
        true => (1, config.flush_ms),
        false => (config.flush_messages, config.flush_ms),
    };
    let bytes = |value: i32| u64::try_from(value).unwrap_or(0);
    LogConfig {
        segment_bytes: bytes(config.segment_bytes),
        segment_ms: config.segment_ms_max(),
        segment_jitter_ms: config.segment_jitter_ms,
        segment_index_bytes: bytes(config.segment_index_bytes),
        index_interval_bytes: bytes(config.index_interval_bytes),
        retention_ms: config.retention_ms,
        retains_from_write: config.retains_from_write,
        retention_bytes: config.retention_bytes,
        delete: config.cleanup_policy.delete,
        compact: config.is_compacted(),
        has_change_events: config.has_change_events,
        cleans_when_idle: broker.ottla_log_cleaner_idle_enable,
        min_cleanable_dirty_ratio: config.min_cleanable_dirty_ratio,
        min_compaction_lag_ms: config.min_compaction_lag_ms,
        max_compaction_lag_ms: config.max_compaction_lag_ms,
        delete_retention_ms: config.delete_retention_ms,
        file_delete_delay_ms: config.file_delete_delay_ms,
        flush_messages,
        flush_ms,
        max_message_bytes: config.max_message_bytes,
        producer_id_expiration_ms: i64::from(broker.producer_id_expiration_ms),
        planted,
    }
}

/// Builds the rules for validating produced batches from the topic's configuration.
fn rules(config: &TopicConfig) -> BatchRules {
    use crate::config::{CompressionType as Configured, TimestampType as Stamp};
    let compression = |kind, level| Some(Compression { kind, level });
    BatchRules {
        batch_bytes_max: usize::try_from(config.max_message_bytes).unwrap_or(0),
        compression: match config.compression_type {
            Configured::Producer => None,
            Configured::Uncompressed => compression(CompressionType::None, None),
            Configured::Gzip => {
                compression(CompressionType::Gzip, Some(config.compression_gzip_level))
            }
            Configured::Snappy => compression(CompressionType::Snappy, None),
            Configured::Lz4 => {
                compression(CompressionType::Lz4, Some(config.compression_lz4_level))
            }
            Configured::Zstd => {
                compression(CompressionType::Zstd, Some(config.compression_zstd_level))
            }
        },
        timestamp_type: match config.message_timestamp_type {
            Stamp::CreateTime => TimestampType::CreateTime,
            Stamp::LogAppendTime => TimestampType::LogAppendTime,
        },
        timestamp_before_max_ms: config.message_timestamp_before_max_ms,
        timestamp_after_max_ms: config.message_timestamp_after_max_ms,
        is_compacted: config.cleanup_policy.compact,
    }
}
