//! A replica of a tiered partition: its reads below the local log, its copies and its retention.

use std::ops::Range;
use std::task::Poll;

use ottla_base::time::{Instant, Now};
use ottla_log::list_offsets::{
    EARLIEST_PENDING_UPLOAD_TIMESTAMP, LATEST_TIERED_TIMESTAMP, MAX_TIMESTAMP,
};
use ottla_log::{
    LogError, LogStore, ProducerState, Retention, Segment, SegmentFiles, TimestampAndOffset,
};
use ottla_planted::Mutation;
use ottla_protocol::{ErrorCode, Uuid};
use ottla_record::{EndTxnMarker, batch_views};

use super::api::{
    Fetched, Isolation, ListOffsetsPart, ListedOffset, Readable, Reader, Tiered, WatchPart,
};
use super::log_dir::PartitionMessage;
use super::{Partition, Role};
use crate::effect::{Cx, Effect};
use crate::metrics::{RemoteMeters, increment};
use crate::remote::cache::{Cache, Unready};
use crate::remote::content::index_checksum;
use crate::remote::log::RemoteLog;
use crate::remote::reader::{RemoteReadParams, RemoteReader, RemoteRecords};
use crate::remote::segment::State;
use crate::remote::{Content, Index, RemoteSegment};

/// The rounds that a follower leaves to the leader before it replaces a rejected copy itself.
const FOLLOWER_ROUNDS: i64 = 3;
/// The pause before another upload doubles with each rejected copy, up to this many times.
const DOUBLINGS_MAX: usize = 7;

/// The remote segment metadata and the cache of downloaded data that a partition needs to read from
/// tiered storage. If such a read returns `Poll::Pending`, the shard repeats it when the data
/// arrives.
pub(crate) struct RemoteReadContext<'a> {
    /// The partition's remote segments; `None` until the metadata is read.
    pub log: Option<&'a RemoteLog>,
    pub cache: &'a mut Cache,
}

/// The offsets in a partition's remote segments that a replica knows to be damaged or unreadable.
#[derive(Clone, Debug, Default)]
pub(super) struct RemoteDamage {
    /// The offsets that were uploaded as damaged, since no replica had a sound copy.
    uploaded: Vec<Range<i64>>,
    /// The last offset that a consumer could read from no copy.
    unreadable: Option<i64>,
}

impl RemoteDamage {
    /// Tracks which offset is unreadable in tiered storage, given the result of a read at `offset`.
    /// A failure records that offset as unreadable, until a later read returns it successfully.
    fn note_read(&mut self, offset: i64, read: &Poll<Result<Option<RemoteRecords>, ErrorCode>>) {
        match read {
            Poll::Ready(Err(_)) if !self.uploaded.iter().any(|known| known.contains(&offset)) => {
                self.unreadable = Some(offset);
            }
            Poll::Ready(Ok(Some(read))) => {
                let holds = |offset: &mut i64| {
                    batch_views(&read.bytes)
                        .flatten()
                        .any(|batch| (batch.base_offset..batch.next_offset()).contains(offset))
                };
                self.unreadable.take_if(holds);
            }
            _ => {}
        }
    }
}

impl<S: LogStore> Partition<S> {
    /// Lists the damaged offset ranges in the local log and in remote storage. A range's flag is
    /// true if no replica has an intact copy.
    pub(crate) fn damaged_offsets(&self) -> impl Iterator<Item = (Range<i64>, bool)> {
        let RemoteDamage {
            uploaded,
            unreadable,
        } = &self.remote_damage;
        let remote = uploaded
            .iter()
            .cloned()
            .chain(unreadable.map(|offset| offset..offset + 1));
        let remote = remote
            .filter(|offsets| self.is_remote(offsets.end.saturating_sub(1)))
            .map(|offsets| (offsets, true));
        remote.chain(
            self.damage()
                .map(|damage| (damage.offsets.clone(), damage.has_no_copy)),
        )
    }

    /// Returns whether the offset is retained only in the remote store.
    pub(crate) fn is_remote(&self, offset: i64) -> bool {
        (self.log.log_start_offset()..self.log.local_log_start_offset()).contains(&offset)
    }

    /// Runs `read` on the remote log. Returns `Pending`, and registers the partition as waiting,
    /// while data is loading.
    fn with_reader<T>(
        &self,
        cx: &mut Cx<'_, S, impl PartitionMessage>,
        remote: &mut RemoteReadContext<'_>,
        read: impl FnOnce(RemoteReader<'_, S>, &mut S) -> Result<T, Unready>,
    ) -> Poll<Result<T, ErrorCode>> {
        let log = &self.log;
        let now = cx.now.monotonic;
        let reader = remote.log.map(|remote_log| RemoteReader {
            log,
            remote: remote_log,
            cache: remote.cache,
            now,
        });

        match reader
            .ok_or(Unready::Loading)
            .and_then(|reader| read(reader, cx.store))
        {
            Ok(read) => Poll::Ready(Ok(read)),
            Err(Unready::Loading) => {
                remote.cache.wait(self.id);
                Poll::Pending
            }
            Err(Unready::Failed(reason)) => {
                cx.effects.push(Effect::Warn(format!(
                    "{} cannot be read: {reason}",
                    self.name
                )));
                Poll::Ready(Err(ErrorCode::UnknownServerError))
            }
        }
    }

    /// Reads records from the remote store. Yields `None` if the next records are local.
    pub(super) fn remote_records(
        &self,
        cx: &mut Cx<'_, S, impl PartitionMessage>,
        remote: &mut RemoteReadContext<'_>,
        extent: RemoteReadParams,
    ) -> Poll<Result<Option<RemoteRecords>, ErrorCode>> {
        self.with_reader(cx, remote, |mut reader, store| reader.read(store, extent))
    }

    /// Returns how many bytes a fetch would find in the remote store. If the store fails, reports 0
    /// bytes, so that the fetch waits before it returns the error. Otherwise Java's consumer would
    /// retry in a tight loop.
    pub(crate) fn readable_remotely(
        &mut self,
        cx: &mut Cx<'_, S, impl PartitionMessage>,
        mut remote: RemoteReadContext<'_>,
        part: &WatchPart,
        reader: &Reader,
    ) -> Result<Readable, ErrorCode> {
        let extent = RemoteReadParams {
            max_bytes: u64::MAX,
            is_peek: true,
            ..RemoteReadParams::batch_at(part.fetch_offset, reader.isolation.into())
        };
        let read = self.remote_records(cx, &mut remote, extent);
        let bytes = match &read {
            Poll::Ready(Ok(None)) => return self.readable(cx, &self.at_local_start(part), reader),
            Poll::Ready(Ok(Some(read))) => read.bytes.len() as u64,
            Poll::Ready(Err(_)) | Poll::Pending => 0,
        };
        Ok(Readable {
            bytes,
            at_once: bytes > 0,
            is_loading: read.is_pending(),
            is_idle: false,
            bounds: self.bounds(),
        })
    }

    /// Reads batches for a fetch from remote storage, or from the local log if the next records are
    /// there. Returns no records while the remote data is still loading.
    pub(crate) fn read_remotely(
        &mut self,
        cx: &mut Cx<'_, S, impl PartitionMessage>,
        mut remote: RemoteReadContext<'_>,
        part: &WatchPart,
        reader: &Reader,
        bytes_left: u64,
        first_batch_whole: bool,
    ) -> Result<Fetched<S>, ErrorCode> {
        let max_bytes = u64::try_from(part.max_bytes).unwrap_or(0).min(bytes_left);
        let extent = RemoteReadParams {
            max_bytes,
            first_batch_whole,
            ..RemoteReadParams::batch_at(part.fetch_offset, reader.isolation.into())
        };
        let read = self.remote_records(cx, &mut remote, extent);
        self.remote_damage.note_read(part.fetch_offset, &read);

        let read = match read? {
            Poll::Ready(None) => {
                return self.read(
                    cx,
                    &self.at_local_start(part),
                    reader,
                    bytes_left,
                    first_batch_whole,
                );
            }
            Poll::Ready(Some(read)) => read,
            Poll::Pending => RemoteRecords::default(),
        };
        increment(&mut self.meters.bytes_out, read.bytes.len() as u64);

        let aborted = read
            .aborted
            .iter()
            .map(|transaction| (transaction.producer_id, transaction.first_offset));
        Ok(Fetched {
            aborted: (reader.isolation == Isolation::ReadCommitted).then(|| aborted.collect()),
            tiered: Some(Tiered::Records(read.bytes)),
            ..Fetched::nothing(self.bounds())
        })
    }

    /// Redirects the partition fetch `part` to the start of the local log, for when remote storage
    /// has no records for it. The last fetched epoch is cleared, since it belongs to the original
    /// offset.
    fn at_local_start(&self, part: &WatchPart) -> WatchPart {
        WatchPart {
            fetch_offset: self.log.local_log_start_offset(),
            last_fetched_epoch: -1,
            ..*part
        }
    }

    /// Answers a ListOffsets lookup by timestamp from both remote storage and the local log. `from`
    /// saves where to resume the remote search after `Poll::Pending`.
    pub(crate) fn list_tiered_offset(
        &mut self,
        cx: &mut Cx<'_, S, impl PartitionMessage>,
        remote: RemoteReadContext<'_>,
        part: &ListOffsetsPart,
        isolation: Isolation,
        from: &mut i64,
    ) -> Poll<Result<ListedOffset, ErrorCode>> {
        let found = std::task::ready!(self.find_remotely(cx, remote, part.timestamp, from))?;
        Poll::Ready(self.list_offset(cx, part, isolation, found))
    }

    /// Looks up a ListOffsets timestamp in remote storage, and returns `None` if there is no result
    /// there. `from` keeps the search's progress between polls.
    pub(super) fn find_remotely(
        &self,
        cx: &mut Cx<'_, S, impl PartitionMessage>,
        mut remote: RemoteReadContext<'_>,
        timestamp: i64,
        from: &mut i64,
    ) -> Poll<Result<Option<TimestampAndOffset>, ErrorCode>> {
        let start = self.log.log_start_offset();
        let compressors = cx.compressors;
        match timestamp {
            _ if !self.log.is_tiered() || !self.is_leader() => Poll::Ready(Ok(None)),
            LATEST_TIERED_TIMESTAMP | EARLIEST_PENDING_UPLOAD_TIMESTAMP => {
                self.with_reader(cx, &mut remote, |reader, _| {
                    let offset = reader.remote.tiered_end(&self.log)
                        - i64::from(timestamp == LATEST_TIERED_TIMESTAMP);
                    let leader_epoch = self.log.leader_epochs().epoch_for_offset(offset);
                    Ok((offset >= start).then_some(TimestampAndOffset {
                        timestamp: -1,
                        offset,
                        leader_epoch,
                    }))
                })
            }
            0.. | MAX_TIMESTAMP if self.is_remote(start) => {
                self.with_reader(cx, &mut remote, |mut reader, _| {
                    let timestamp = if timestamp < 0 {
                        reader.max_timestamp()
                    } else {
                        Some(timestamp)
                    };
                    timestamp.map_or(Ok(None), |timestamp| {
                        reader.find(compressors, timestamp, from)
                    })
                })
            }
            _ => Poll::Ready(Ok(None)),
        }
    }

    /// Resets a follower's local log to continue after the remote `segment`. The leader epochs and
    /// producer state are loaded from that segment, and the result is pending until they arrive.
    pub(crate) fn restore_from_remote(
        &mut self,
        cx: &mut Cx<'_, S, impl PartitionMessage>,
        mut remote: RemoteReadContext<'_>,
        segment: &RemoteSegment,
    ) -> Poll<Result<(), ErrorCode>> {
        let loaded = self.with_reader(cx, &mut remote, |mut reader, _| {
            let [epochs, producers] = [Index::Epochs, Index::Producers]
                .map(|index| reader.index(segment, index).cloned());
            Ok((epochs?, producers?))
        });
        let Poll::Ready((Content::Epochs(epochs), Content::Producers(mut producers))) = loaded?
        else {
            return Poll::Pending;
        };
        if self.is_planted(Mutation::ProducersNotRestored) {
            producers = ProducerState::starting_at(segment.offsets.end);
        }

        let restored = self.log.restore(cx.store, cx.now, epochs, producers);
        Poll::Ready(
            self.finish_truncation(cx, restored)
                .then_some(())
                .ok_or(ErrorCode::KafkaStorageError),
        )
    }

    /// Restarts the log of a leader that has lost its local files at the end of its last segment in
    /// tiered storage. New records then do not reuse offsets. Returns whether the log has changed.
    pub(crate) fn continue_after_tier(
        &mut self,
        cx: &mut Cx<'_, S, impl PartitionMessage>,
        remote: RemoteReadContext<'_>,
    ) -> bool {
        if !self.awaits_tier || !self.is_leader() {
            return false;
        }
        let Some(log) = remote.log else {
            return false;
        };
        let epoch = |copy: &RemoteSegment| copy.epochs.latest().map_or(0, |entry| entry.epoch);
        let copies = log
            .segments
            .values()
            .filter(|copy| copy.state == State::CopyFinished);
        let last = copies
            .filter(|copy| epoch(copy) < self.leader_epoch)
            .max_by_key(|copy| epoch(copy));
        if self.log.log_end_offset() != 0 {
            self.awaits_tier = false;
            return false;
        }

        let Some(last) = last else {
            self.awaits_tier = false;
            return false;
        };
        if self.restore_from_remote(cx, remote, last) != Poll::Ready(Ok(())) {
            return false;
        }

        self.awaits_tier = false;
        let end = last.offsets.end;
        self.log.assign_epoch_start_offset(self.leader_epoch, end);
        if let Role::Leader(leadership) = &mut self.role {
            leadership.begin_epoch(cx.now.monotonic, end);
        }

        if let Err(error) = self
            .log
            .increment_log_start_offset(cx.store, log.first_copied(end))
        {
            self.handle_log_failure(cx, &error);
        }

        // The markers of open transactions were lost, and no coordinator will send them again.
        for open in self
            .producers()
            .into_iter()
            .filter(|producer| producer.current_txn_start_offset >= 0)
        {
            let is_commit = last.committed_later.contains(&open.producer_id);
            let marker = EndTxnMarker {
                is_commit,
                coordinator_epoch: open.coordinator_epoch,
            };
            _ = self.append(
                cx,
                &marker.batch(
                    open.producer_id,
                    open.producer_epoch,
                    cx.now.wall,
                    self.leader_epoch,
                ),
            );
        }

        let sentence = format!(
            "{} has no local records, and continues after its tiered end, at offset {end}",
            self.name
        );
        cx.effects.push(Effect::Warn(sentence));
        true
    }

    /// Applies a tiered partition's overall and local retention limits. Call it right after the
    /// remote log metadata has been read to its end. `round_ms`, the tiering task's interval, sets
    /// how soon remote segments that failed verification are checked again.
    pub(crate) fn apply_tiered_retention(
        &mut self,
        cx: &mut Cx<'_, S, impl PartitionMessage>,
        remote: &mut RemoteLog,
        round_ms: i64,
    ) {
        if self.failure.is_none()
            && let Err(error) = self.try_retain_tiered(cx, remote)
        {
            self.handle_log_failure(cx, &error);
        }

        let stretches = remote.stretches(&self.log, self.log.log_start_offset());
        self.remote_damage.uploaded = stretches
            .flat_map(|(_, copy)| copy.lost_offsets.clone())
            .collect();
        let now = cx.now.monotonic;
        if self.next_to_verify(remote, cx.now).is_none() {
            remote.findings.expire_verified(now);
        }

        if self.uncopied_segments(remote).next().is_none() {
            // This replica replaces no copy, so it verifies the rejected ones again after a while.
            remote
                .findings
                .rejected
                .retain(|_, at| now.ms_since(*at) < round_ms.saturating_mul(FOLLOWER_ROUNDS));
        }

        let due = self
            .next_copy(remote, cx.now.wall)
            .map(|(offsets, _)| offsets.start);
        let since = remote.due_since.filter(|(offset, _)| Some(*offset) == due);
        remote.due_since = since.or(due.zip(Some(cx.now.monotonic)));
        remote.meters.size = remote.size(&self.log);
        remote.is_loaded = true;
    }

    /// Enforces retention on a tiered partition. It advances the log start offset according to
    /// `retention.ms` and `retention.bytes`. It then deletes the local segments that exceed local
    /// retention and have a verified remote copy.
    fn try_retain_tiered(
        &mut self,
        cx: &mut Cx<'_, S, impl PartitionMessage>,
        remote: &RemoteLog,
    ) -> Result<(), LogError> {
        let before = self.log.log_start_offset();
        self.log
            .increment_log_start_offset(cx.store, remote.first_offset(&self.log))?;
        if let Some(epochs) = remote.lost_epochs(&self.log) {
            self.log.prepend_epochs(cx.store, epochs)?;
        }

        // Followers take the log start from their leader.
        if self.is_leader() && self.config.cleanup_policy.delete {
            let retention = Retention {
                ms: self.config.retention_ms,
                bytes: self.config.retention_bytes,
            };
            self.log.increment_log_start_offset(
                cx.store,
                remote.retained_from(&self.log, retention, cx.now.wall),
            )?;
        }

        if self.log.log_start_offset() > before {
            self.handle_log_start_change(cx);
        }
        self.log.delete_old_segments(cx.store, cx.now)?;
        let copied = if self.is_planted(Mutation::UnfinishedCopyCounted) {
            remote.segments.values().last()
        } else {
            remote
                .copies(&self.log)
                .take_while(|copy| remote.findings.verified.contains_key(&copy.id))
                .last()
        };
        let end = copied.map_or(0, |segment| segment.offsets.end);
        self.log
            .delete_tiered_segments(cx.store, cx.now, self.config.local_retention(), end)
    }

    /// Returns the next uploaded segment whose copy in the object store must be verified. Usually
    /// that is a copy of the oldest local segment, which may not be deleted until then. If every
    /// check so far has failed, the newest copy is tried, to tell lost objects from a wrong store.
    pub(crate) fn next_to_verify(&self, remote: &RemoteLog, now: Now) -> Option<RemoteSegment> {
        let findings = &remote.findings;
        let deletable_end = self
            .log
            .locally_expired_end(now, self.config.local_retention())
            .min(remote.tiered_end(&self.log));
        let (first, _) = self.log.closed_segments().next()?;
        let copy = if first.end <= deletable_end {
            remote
                .copies(&self.log)
                .find(|copy| !findings.verified.contains_key(&copy.id))
                .filter(|copy| copy.offsets.start < first.end)
        } else {
            // The newest copy tells a lost object from a store that this broker does not share.
            let is_in_doubt = !findings.has_found_objects && !findings.rejected.is_empty();
            let newest = remote
                .segments
                .values()
                .rfind(|copy| copy.state == State::CopyFinished);
            newest.filter(|copy| is_in_doubt && !findings.rejected.contains_key(&copy.id))
        };
        copy.map(|copy| RemoteSegment {
            lost_offsets: self.lost_offsets(&copy.offsets),
            ..copy.clone()
        })
    }

    /// Lists the offset ranges overlapping `segment` whose records can no longer be read. Such
    /// records lie below the log start offset, or are damaged with no intact copy on any replica.
    fn lost_offsets(&self, segment: &Range<i64>) -> Vec<Range<i64>> {
        let start = if self.is_planted(Mutation::UploadNotVerified) {
            i64::MAX
        } else {
            self.log.log_start_offset()
        };
        let lost = self
            .damage()
            .filter(|damage| damage.has_no_copy)
            .map(|damage| damage.offsets.clone());
        let widened = lost.map(|offsets| {
            if offsets.start <= start {
                0..offsets.end
            } else {
                offsets
            }
        });

        let overlaps =
            |offsets: &Range<i64>| offsets.start < segment.end && segment.start < offsets.end;
        widened
            .chain(std::iter::once(0..start))
            .filter(overlaps)
            .collect()
    }

    /// Tells whether the next segment may be uploaded to tiered storage now. After an upload that
    /// failed verification, a backoff must pass first. It is counted in periods of `round_ms`, and
    /// is longer on a follower, so that the leader retries first.
    pub(crate) fn may_copy_again(&self, remote: &RemoteLog, now: Instant, round_ms: i64) -> bool {
        let rejections = Vec::from_iter(remote.rejections(remote.tiered_end(&self.log)));
        let Some(last) = rejections.iter().max() else {
            return true;
        };
        let backoff_rounds = (1 << (rejections.len() - 1).min(DOUBLINGS_MAX)) - 1;
        let rounds = backoff_rounds + if self.is_leader() { 0 } else { FOLLOWER_ROUNDS };
        now.ms_since(*last) >= round_ms.saturating_mul(rounds)
    }

    /// Lists the closed segments that this replica has yet to upload to tiered storage. Normally
    /// only the leader uploads. A follower does so after an upload has failed verification, since
    /// the leader may no longer have that segment.
    fn uncopied_segments(
        &self,
        remote: &RemoteLog,
    ) -> impl Iterator<Item = (Range<i64>, &Segment<S::File>)> {
        let tiered_end = remote.tiered_end(&self.log);
        let replaces =
            remote.findings.has_found_objects && remote.rejections(tiered_end).next().is_some();
        let is_enabled = self.check_serving().is_ok()
            && self.log.is_tiered()
            && !self.config.remote_log_copy_disable;
        let tiered_end = if is_enabled && (self.is_leader() || replaces) {
            tiered_end
        } else {
            i64::MAX
        };
        self.log
            .closed_segments()
            .filter(move |(offsets, _)| offsets.end > tiered_end)
    }

    /// Returns the next segment to upload to remote storage, with its offsets. Returns `None` if
    /// there is none, or if the topic's configured upload delay, by age or by size, still holds it
    /// back.
    fn next_copy(
        &self,
        remote: &RemoteLog,
        now_ms: i64,
    ) -> Option<(Range<i64>, &Segment<S::File>)> {
        let (offsets, segment) = self.uncopied_segments(remote).next()?;
        let bytes = self
            .log
            .segments()
            .iter()
            .filter(|segment| segment.base_offset >= offsets.start)
            .map(Segment::size)
            .sum();
        self.config.copy_lag().expiry(bytes)(segment.size(), segment.local_age_ms(now_ms))
            .then_some((offsets, segment))
    }

    /// Returns the metadata and the files of the next segment to upload, or `None` if none is
    /// ready. The segment must end at or below the last stable offset, so that readers can tell
    /// which of its transactions were aborted.
    pub(crate) fn begin_copy(
        &mut self,
        cx: &mut Cx<'_, S, impl PartitionMessage>,
        remote: &RemoteLog,
        id: Uuid,
        metadata_offset: i64,
    ) -> Option<(RemoteSegment, SegmentFiles<S::Slice>)> {
        let (offsets, local) = self
            .next_copy(remote, cx.now.wall)
            .filter(|(offsets, _)| offsets.end <= self.log.last_stable_offset())?;
        if self
            .damage()
            .any(|damage| !damage.has_no_copy && damage.offsets.start < offsets.end)
        {
            return None;
        }

        let size = local.size();
        let max_timestamp = local.largest_timestamp();
        self.check_gap(cx, offsets.start).ok()?;
        let producers = self
            .log
            .producers_to_check_with(cx.store, offsets.start)
            .inspect_err(|error| self.handle_log_failure(cx, error))
            .ok()?;
        let files = self
            .log
            .segment_files(cx.store, offsets.clone())
            .inspect_err(|error| self.handle_log_failure(cx, error))
            .ok()?;

        let mut epochs = self.log.leader_epochs().clone();
        epochs.truncate_from_end(offsets.end);
        epochs.truncate_from_start(offsets.start);
        if epochs.latest().is_none() {
            // Records from before Kafka 0.11 have no leader epoch, but Apache Kafka needs one.
            epochs.assign(0, offsets.start);
        }

        let committed_later = self
            .log
            .committed_after(cx.store, offsets.end)
            .inspect_err(|error| self.handle_log_failure(cx, error))
            .ok()?;
        let lost_offsets = self.lost_offsets(&offsets);
        let segment = RemoteSegment {
            id,
            topic: self.name.topic.clone(),
            partition: self.id,
            offsets,
            size,
            max_timestamp,
            epochs,
            custom_metadata: None,
            committed_later,
            has_aborts: !files.indexes[Index::Aborts as usize].is_empty(),
            state: State::CopyStarted,
            producers_at_start: producers.map(Box::new),
            lost_offsets,
            tiered_at: Some(metadata_offset),
            checksums: Some(files.indexes.each_ref().map(|index| index_checksum(index))),
        };
        Some((segment, files))
    }

    /// Returns the partition's tiered storage metrics, including how far its uploads lag in bytes,
    /// segments and seconds.
    pub(crate) fn measure_remote(
        &self,
        cx: &Cx<'_, S, impl PartitionMessage>,
        remote: &RemoteLog,
    ) -> RemoteMeters {
        let waited_ms = remote
            .due_since
            .map_or(0, |(_, since)| cx.now.monotonic.ms_since(since));
        RemoteMeters {
            size: if self.is_leader() {
                remote.meters.size
            } else {
                0
            },
            lag_bytes: self
                .uncopied_segments(remote)
                .map(|(_, segment)| segment.size())
                .sum(),
            lag_segments: self.uncopied_segments(remote).count() as u64,
            lag_seconds: waited_ms.unsigned_abs() / 1_000,
            ..remote.meters
        }
    }
}
