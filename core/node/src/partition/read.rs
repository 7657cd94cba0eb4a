//! Reading from a partition: on its leader, or on a follower if the reader allows it.

use ottla_log::list_offsets::{
    EARLIEST_LOCAL_TIMESTAMP, EARLIEST_PENDING_UPLOAD_TIMESTAMP, EARLIEST_TIMESTAMP,
    LATEST_TIMESTAMP,
};
use ottla_log::{FetchDataInfo, FetchIsolation, LogError, LogStore, TimestampAndOffset};
use ottla_planted::Mutation;
use ottla_protocol::ErrorCode;

use super::{Leadership, Partition, Role};
use crate::effect::Cx;
use crate::metrics::increment;
use crate::partition::api::{
    Bounds, Fetched, Isolation, ListOffsetsPart, ListedOffset, Readable, Reader, Tiered, WatchPart,
};
use crate::partition::log_dir::PartitionMessage;

impl From<Isolation> for FetchIsolation {
    fn from(isolation: Isolation) -> Self {
        match isolation {
            Isolation::ReadUncommitted => Self::HighWatermark,
            Isolation::ReadCommitted => Self::TxnCommitted,
            Isolation::LogEnd => Self::LogEnd,
        }
    }
}

impl<S: LogStore> Partition<S> {
    /// Returns how many bytes a fetch would find, and whether it should respond at once.
    pub fn readable(
        &mut self,
        cx: &mut Cx<'_, S, impl PartitionMessage>,
        part: &WatchPart,
        reader: &Reader,
    ) -> Result<Readable, ErrorCode> {
        self.check_readable(part, reader.leader_only)?;
        let nothing = Readable {
            bytes: 0,
            at_once: false,
            is_loading: false,
            is_idle: false,
            bounds: self.bounds(),
        };
        if self.diverging_epoch(part)?.is_some() {
            return Ok(Readable {
                at_once: true,
                ..nothing
            });
        }

        self.check_range(part.fetch_offset)?;
        if self.is_remote(part.fetch_offset) {
            let is_follower = reader.replica.is_some();
            return Ok(Readable {
                at_once: is_follower,
                is_loading: !is_follower,
                ..nothing
            });
        }

        if part.fetch_offset >= self.visible_end(reader.isolation) {
            return Ok(Readable {
                is_idle: !self.needs_each_fetch(part, reader),
                ..nothing
            });
        }

        let bound = self.log.upper_bound(cx.store, reader.isolation.into());
        let bound = bound.map_err(|error| self.handle_log_error(cx, &error))?;
        if part.max_bytes < 0 {
            return Err(ErrorCode::UnknownServerError);
        }

        let is_loaded = self.log.prefetch_position(cx.store, part.fetch_offset);
        if !is_loaded.map_err(|error| self.handle_log_error(cx, &error.into()))? {
            self.trusted.forget_checks_from(part.fetch_offset);
            // An exact count would make the shard wait for the disk.
            return Ok(Readable {
                bytes: self.log.size().max(1),
                at_once: part.fetch_offset < bound.at.segment_base_offset,
                ..nothing
            });
        }

        let from = self.log.offset_metadata(cx.store, part.fetch_offset);
        let from = from.map_err(|error| self.handle_log_error(cx, &error))?.at;
        // An older segment is full: nothing more will come to it.
        let at_once = from.segment_base_offset < bound.at.segment_base_offset;
        Ok(Readable {
            bytes: self.log.bytes_between(from, bound.at),
            at_once,
            ..nothing
        })
    }

    /// Returns the offset up to which a reader with this isolation may read, exclusively: the high
    /// watermark, the last stable offset or the log end offset.
    pub(crate) fn visible_end(&self, isolation: Isolation) -> i64 {
        match isolation {
            Isolation::ReadUncommitted => self.log.high_watermark(),
            Isolation::ReadCommitted => self.log.last_stable_offset(),
            Isolation::LogEnd => self.log.log_end_offset(),
        }
    }

    /// Tells whether the partition must process a fetch even if there are no records to return. For
    /// example, a fetch from a follower outside the ISR may let it join.
    fn needs_each_fetch(&self, part: &WatchPart, reader: &Reader) -> bool {
        let Some(replica) = reader.replica else {
            return reader.is_peer || self.is_planted(Mutation::ServedBeyondHighWatermark);
        };
        let lacks_start = (0..self.log.log_start_offset()).contains(&part.log_start_offset);
        let is_in_sync = |leadership: &Leadership| leadership.isr().contains(&replica.broker);
        lacks_start || !self.leadership().is_some_and(is_in_sync)
    }

    /// Reads whole batches for a fetch, up to the lesser of `part.max_bytes` and `bytes_left`. With
    /// `first_batch_whole`, the first batch is returned even if it is larger.
    pub fn read(
        &mut self,
        cx: &mut Cx<'_, S, impl PartitionMessage>,
        part: &WatchPart,
        reader: &Reader,
        bytes_left: u64,
        first_batch_whole: bool,
    ) -> Result<Fetched<S>, ErrorCode> {
        // A peer that asks for no bytes wants to know how far this replica is compacted. The offset
        // travels in the field of the last stable offset.
        if reader.is_peer && part.max_bytes == 0 {
            self.check_readable(part, false)?;
            return Ok(Fetched::nothing(Bounds {
                last_stable_offset: self.cleaned_offset(),
                ..self.bounds()
            }));
        }

        // A peer that names an epoch compares the logs. It gets the log start in any case.
        if reader.is_peer && part.last_fetched_epoch >= 0 {
            self.check_readable(part, false)?;
            if self.has_doubtful_records() {
                return Err(ErrorCode::KafkaStorageError);
            }
            return Ok(Fetched {
                diverging: self.diverging_epoch(part).unwrap_or(None),
                ..Fetched::nothing(self.bounds())
            });
        }

        let fetched = self.try_read(cx, part, reader, bytes_left, first_batch_whole);
        let bytes = fetched.as_ref().map_or(0, Fetched::size);
        if reader.is_broker() {
            increment(&mut self.meters.replication_bytes_out, bytes);
        } else {
            increment(&mut self.meters.bytes_out, bytes);
            increment(&mut self.meters.fetch_requests, 1);
            if fetched.is_err() {
                increment(&mut self.meters.failed_fetch_requests, 1);
            }
        }
        fetched
    }

    /// Validates a fetch and reads its batches from the local log. The result has no records if the
    /// reader's log diverges, or if only remote storage holds the offset.
    fn try_read(
        &mut self,
        cx: &mut Cx<'_, S, impl PartitionMessage>,
        part: &WatchPart,
        reader: &Reader,
        bytes_left: u64,
        first_batch_whole: bool,
    ) -> Result<Fetched<S>, ErrorCode> {
        let mut isolation = reader.isolation;
        if self.is_planted(Mutation::ServedBeyondHighWatermark) {
            isolation = Isolation::LogEnd;
        }
        self.check_readable(part, reader.leader_only)?;

        if let Some(diverging) = self.diverging_epoch(part)? {
            return Ok(Fetched {
                diverging: Some(diverging),
                ..Fetched::nothing(self.bounds())
            });
        }

        self.check_range(part.fetch_offset)?;
        if self.is_remote(part.fetch_offset) {
            return Ok(Fetched {
                tiered: Some(Tiered::Moved),
                ..Fetched::nothing(self.bounds())
            });
        }

        if part.max_bytes < 0 {
            let bound = self.log.upper_bound(cx.store, isolation.into());
            let bound = bound.map_err(|error| self.handle_log_error(cx, &error))?;
            if part.fetch_offset < bound.offset {
                return Err(ErrorCode::UnknownServerError);
            }
        }

        if let Some(damage) = self.damage_at(part.fetch_offset) {
            // Clients retry a storage error, and so they wait for the repair.
            let is_final = damage.has_no_copy || reader.is_peer;
            return Err(if is_final {
                ErrorCode::CorruptMessage
            } else {
                ErrorCode::KafkaStorageError
            });
        }

        let limit = u64::try_from(part.max_bytes).unwrap_or(0).min(bytes_left);
        let read = self.log.read(
            cx.store,
            part.fetch_offset,
            limit,
            isolation.into(),
            first_batch_whole,
            self.hint.as_ref(),
        );
        let mut read = read.map_err(|error| self.handle_log_error(cx, &error))?;
        let has_passed_gap = read.fetch_offset.at.segment_base_offset > part.fetch_offset;
        if has_passed_gap && !reader.is_peer {
            self.check_gap(cx, part.fetch_offset)?;
        }

        let checked = self.check_batches(cx.store, reader, &read, part.fetch_offset);
        checked.map_err(|error| self.handle_log_error(cx, &error))?;

        if reader.is_peer {
            let aborted = self.log.aborted_among(cx.store, &read);
            read.aborted_transactions =
                aborted.map_err(|error| self.handle_log_error(cx, &error))?;
        }

        if read.next.is_some() {
            self.hint = read.next;
        }

        let aborted = (isolation == Isolation::ReadCommitted || reader.is_peer).then(|| {
            let entry =
                |aborted: &ottla_log::AbortedTxn| (aborted.producer_id, aborted.first_offset);
            read.aborted_transactions.iter().map(entry).collect()
        });
        let size = u32::try_from(read.size).unwrap_or(u32::MAX);
        Ok(Fetched {
            records: read.records.map(|slice| (slice, size)),
            aborted,
            ..Fetched::nothing(self.bounds())
        })
    }

    /// Starts loading the records that a fetch needs from disk, so that the read will not block.
    /// The newest records need no loading. Subtracts the prefetched size from `bytes_left`.
    /// Returns `false` while the read would still wait for the disk.
    pub(crate) fn prefetch(
        &mut self,
        cx: &mut Cx<'_, S, impl PartitionMessage>,
        part: &WatchPart,
        bytes_left: &mut u64,
    ) -> bool {
        let offset = part.fetch_offset;
        let is_newest = self.trusted.is_fresh(offset) && self.log.is_in_tail(offset);
        let limit = u64::try_from(part.max_bytes).unwrap_or(0).min(*bytes_left);
        if is_newest || limit == 0 || self.check_serving().is_err() {
            return true;
        }

        match self.log.prefetch(cx.store, offset, limit) {
            Ok((size, is_loaded)) => {
                *bytes_left = bytes_left.saturating_sub(size);
                if !is_loaded {
                    self.trusted.forget_checks_from(offset);
                }
                is_loaded
            }
            // A disk may fail only once, so this cannot be left to the read.
            Err(error @ LogError::Store(_)) => {
                self.handle_log_error(cx, &error);
                true
            }
            Err(_) => true,
        }
    }

    /// Checks the batches of a read at `offset` before they are sent. Their checksums are verified
    /// if a disk may have damaged them, and otherwise only their offsets.
    fn check_batches(
        &mut self,
        store: &mut S,
        reader: &Reader,
        read: &FetchDataInfo<S::Slice>,
        offset: i64,
    ) -> Result<(), LogError> {
        let offsets = read.next.map(|next| offset..next.offset);
        let is_fresh = self.trusted.is_fresh(offset);

        if let (Some(replica), Role::Leader(leadership)) = (reader.replica, &mut self.role) {
            // A follower fetches an offset again after it has received corrupt data.
            let needs_checksums = read.size > 0
                && (leadership.record_follower_read(replica.broker, offset)
                    || offset < self.log.high_watermark());
            if !needs_checksums {
                return self.log.check_headers(store, offset, read);
            }
        } else if !reader.is_peer {
            if is_fresh || read.size == 0 {
                return self.log.check_headers(store, offset, read);
            }
            if offsets.clone().is_some_and(|it| self.trusted.contains(it)) {
                return self.log.check_offsets(store, offset, read);
            }
        }

        self.log
            .check_read(store, offset, read, reader.is_broker())?;
        if let Some(offsets) = offsets
            && !is_fresh
            && read.size > 0
        {
            self.trusted.add_checked(offsets);
        }
        Ok(())
    }

    /// Builds a fetch result without records that names the broker `replica` as the consumer's
    /// preferred read replica.
    pub fn elsewhere(&self, part: &WatchPart, replica: i32) -> Result<Fetched<S>, ErrorCode> {
        self.check_readable(part, false)?;
        Ok(Fetched {
            preferred_read_replica: Some(replica),
            ..Fetched::nothing(self.bounds())
        })
    }

    /// Answers ListOffsets for this partition. `remote` is the match for the timestamp in remote
    /// storage, if one was found. Otherwise the local log is searched.
    pub(super) fn list_offset(
        &mut self,
        cx: &mut Cx<'_, S, impl PartitionMessage>,
        part: &ListOffsetsPart,
        isolation: Isolation,
        remote: Option<TimestampAndOffset>,
    ) -> Result<ListedOffset, ErrorCode> {
        self.check_serving()?;
        self.check_epoch(part.current_leader_epoch)?;
        self.check_leader()?;
        let visible = self.visible_end(isolation);

        // A new leader's high watermark may still be below its predecessor's.
        let is_behind = isolation != Isolation::LogEnd
            && self.leadership().map(Leadership::epoch_start_offset)
                > Some(self.log.high_watermark());
        if part.timestamp == LATEST_TIMESTAMP {
            if is_behind {
                return Err(ErrorCode::OffsetNotAvailable);
            }
            let leader_epoch = self.leader_epoch;
            return Ok(ListedOffset {
                offset: visible,
                timestamp: -1,
                leader_epoch,
            });
        }

        let is_earliest = [
            EARLIEST_TIMESTAMP,
            EARLIEST_LOCAL_TIMESTAMP,
            EARLIEST_PENDING_UPLOAD_TIMESTAMP,
        ]
        .contains(&part.timestamp);
        let found = match remote {
            None => self
                .log
                .fetch_offset_by_timestamp(cx.store, cx.compressors, part.timestamp),
            found => Ok(found),
        };

        match found.map_err(|error| self.handle_log_error(cx, &error))? {
            // An offset that is not visible yet counts as not found.
            Some(found) if is_earliest || found.offset < visible => Ok(ListedOffset {
                offset: found.offset,
                timestamp: found.timestamp,
                leader_epoch: found.leader_epoch.unwrap_or(-1),
            }),
            _ if is_behind => Err(ErrorCode::OffsetNotAvailable),
            _ => Ok(ListedOffset {
                offset: -1,
                timestamp: -1,
                leader_epoch: -1,
            }),
        }
    }

    /// Returns up to `count` offsets from before `timestamp`, for ListOffsets v0. They are capped
    /// at the high watermark, unless `isolation` allows reading to the log end.
    pub(crate) fn offsets_before(
        &self,
        timestamp: i64,
        count: i32,
        isolation: Isolation,
        now: i64,
    ) -> Result<Vec<i64>, ErrorCode> {
        self.check_serving()?;
        self.check_leader()?;
        let visible = if isolation == Isolation::LogEnd {
            i64::MAX
        } else {
            self.log.high_watermark()
        };
        let count = usize::try_from(count).map_err(|_| ErrorCode::UnknownServerError)?;
        let offsets = self
            .log
            .offsets_before(timestamp, now)
            .into_iter()
            .take(count);
        let mut offsets: Vec<_> = offsets.map(|offset| offset.min(visible)).collect();
        offsets.dedup();
        Ok(offsets)
    }

    /// Answers OffsetForLeaderEpoch with the log's largest epoch not above `leader_epoch`, and that
    /// epoch's end offset. `current_leader_epoch` is the requester's view of the current epoch,
    /// which is checked for fencing.
    pub(crate) fn epoch_end(
        &self,
        current_leader_epoch: i32,
        leader_epoch: i32,
    ) -> Result<(i32, i64), ErrorCode> {
        self.check_serving()?;
        self.check_epoch(current_leader_epoch)?;
        self.check_leader()?;
        Ok(self.log.end_offset_for_epoch(leader_epoch))
    }

    /// Checks that this replica can serve the fetch: its state, the leader epoch, and leadership if
    /// `leader_only`.
    pub(super) fn check_readable(
        &self,
        part: &WatchPart,
        leader_only: bool,
    ) -> Result<(), ErrorCode> {
        self.check_serving()?;
        // In a fetch any negative epoch means none; in other requests only −1 does.
        self.check_epoch(part.current_leader_epoch.max(-1))?;
        // A leader that has yet to continue after its tiered end would make consumers reset.
        if leader_only || self.is_leader() {
            self.check_leader()
        } else {
            self.check_has_role()
        }
    }

    /// Fails with OFFSET_OUT_OF_RANGE unless `offset` lies between the log start offset and the log
    /// end offset, inclusive.
    pub(super) fn check_range(&self, offset: i64) -> Result<(), ErrorCode> {
        if (self.log.log_start_offset()..=self.log.log_end_offset()).contains(&offset) {
            return Ok(());
        }
        Err(ErrorCode::OffsetOutOfRange)
    }

    /// Returns the diverging epoch and its end offset if the reader's log diverges from this one
    /// (KIP-595). Fails with OFFSET_OUT_OF_RANGE if this log has no end offset for the reader's
    /// epoch, or starts above the fetch offset.
    pub(super) fn diverging_epoch(
        &self,
        part: &WatchPart,
    ) -> Result<Option<(i32, i64)>, ErrorCode> {
        if part.last_fetched_epoch < 0 {
            return Ok(None);
        }
        let (epoch, end_offset) = self.log.end_offset_for_epoch(part.last_fetched_epoch);
        if epoch < 0 || end_offset < 0 || part.fetch_offset < self.log.log_start_offset() {
            return Err(ErrorCode::OffsetOutOfRange);
        }

        let diverges = epoch < part.last_fetched_epoch || end_offset < part.fetch_offset;
        Ok(diverges.then_some((epoch, end_offset)))
    }
}
