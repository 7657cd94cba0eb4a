//! Appending: by a leader, which assigns offsets, and by a follower, which keeps them.

use std::io::IoSlice;

use ottla_base::time::{Now, Timestamp};
use ottla_base::tree::BTreeMap;
use ottla_planted::Mutation;

use super::error::LogError;
use super::log::{Log, LogOffsetMetadata};
use super::producer_state::{
    AppendOrigin, BatchMetadata, Checked, Marker, ProducerEntry, ProducerState,
};
use super::segment::{RollParams, Segment};
use super::store::LogStore;

use ottla_record::{
    BatchHeader, NO_SEQUENCE, TimestampType, ValidatedBatch, batch_views, up_convert,
};

/// A batch that a leader is about to append. Only its base offset and leader epoch are still to be
/// set, and its checksum does not cover them.
#[derive(Clone, Copy, Debug)]
pub struct AppendBatch<'a> {
    /// The 61 bytes before the records.
    pub header: BatchHeader,
    /// The records, compressed or not.
    pub body: &'a [u8],
}

impl<'a> From<&'a ValidatedBatch> for AppendBatch<'a> {
    fn from(batch: &'a ValidatedBatch) -> Self {
        Self {
            header: *batch.header(),
            body: batch.body(),
        }
    }
}

/// The result of an append: the offsets and timestamps of the batches.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LogAppendInfo {
    /// Offset of the first record; of the batch that is in the log already, for a duplicate.
    pub first_offset: i64,
    /// Offset of the last record.
    pub last_offset: i64,
    /// The largest timestamp; −1 without one.
    pub max_timestamp: Timestamp,
    /// The append time under LogAppendTime, else −1. A duplicate has the original's timestamp.
    pub log_append_time: Timestamp,
    /// The first offset of the log.
    pub log_start_offset: i64,
    /// The epoch of the last batch.
    pub(crate) last_leader_epoch: i32,
    /// Bytes written.
    pub size: u64,
    /// True if the batch was already in the log. Nothing was written, and the offsets are those of
    /// the original append.
    pub is_duplicate: bool,
    /// A new segment was begun, with the first of these records.
    pub has_rolled: bool,
    /// The log's end before the append.
    pub appended_at: LogOffsetMetadata,
}

impl LogAppendInfo {
    /// Combines the results of this append and of the one after it.
    fn followed_by(self, next: Self) -> Self {
        Self {
            first_offset: self.first_offset,
            max_timestamp: self.max_timestamp.max(next.max_timestamp),
            size: self.size.saturating_add(next.size),
            has_rolled: self.has_rolled || next.has_rolled,
            appended_at: self.appended_at,
            ..next
        }
    }
}

/// Batches with their final offsets, about to be written.
struct PendingAppend<'a> {
    headers: &'a [BatchHeader],
    markers: &'a [Option<Marker>],
    parts: &'a [IoSlice<'a>],
}

impl<S: LogStore> Log<S> {
    /// Appends batches, assigning `leader_epoch` and offsets from the log's end on. All or none are
    /// appended. If one is a duplicate, nothing is written and its original offsets are returned (a
    /// client sends one batch for each partition).
    ///
    /// Errors: see [`LogError`]. Nothing has changed unless it is [`LogError::Store`] or
    /// [`LogError::HalfDone`].
    pub fn append_as_leader(
        &mut self,
        store: &mut S,
        now: Now,
        leader_epoch: i32,
        origin: AppendOrigin,
        batches: &[AppendBatch<'_>],
    ) -> Result<LogAppendInfo, LogError> {
        match batches {
            // The usual case, which needs no allocation.
            [batch] => self.append_one_as_leader(store, now, leader_epoch, origin, batch),
            _ => self.append_many_as_leader(store, now, leader_epoch, origin, batches),
        }
    }

    /// Appends a single batch as the leader, unless it is a duplicate.
    fn append_one_as_leader(
        &mut self,
        store: &mut S,
        now: Now,
        leader_epoch: i32,
        origin: AppendOrigin,
        batch: &AppendBatch<'_>,
    ) -> Result<LogAppendInfo, LogError> {
        let header = self.assign_offset_and_epoch(&batch.header, self.log_end_offset, leader_epoch);
        let marker = marker(&header, batch.body);

        let mut checked = match self.producers.check(&header, marker.as_ref(), origin) {
            // It may be a retry of a batch that the producer state no longer remembers.
            Err(error @ LogError::OutOfOrderSequence { .. }) => {
                let original = self.find_original_batch(store, &header)?;
                Checked::Duplicate(original.ok_or(error)?)
            }
            checked => checked?,
        };
        if self.config.planted.is(Mutation::DuplicateSequenceAccepted) {
            checked = Checked::New;
        }
        self.inject_sequence_error(&header, checked)?;
        if let Checked::Duplicate(duplicate) = checked {
            return Ok(self.duplicate_append_info(duplicate));
        }

        let stamped = header.to_array();
        let pending = PendingAppend {
            headers: &[header],
            markers: &[marker],
            parts: &[IoSlice::new(&stamped), IoSlice::new(batch.body)],
        };
        self.append(store, now, &pending)
    }

    /// Appends batches in one write as the leader, unless one of them is a duplicate.
    fn append_many_as_leader(
        &mut self,
        store: &mut S,
        now: Now,
        leader_epoch: i32,
        origin: AppendOrigin,
        batches: &[AppendBatch<'_>],
    ) -> Result<LogAppendInfo, LogError> {
        let mut next_offset = self.log_end_offset;
        let mut headers = Vec::with_capacity(batches.len());
        let mut markers = Vec::with_capacity(batches.len());
        let mut validator = ProducerValidator::new(&self.producers);
        for batch in batches {
            let header = self.assign_offset_and_epoch(&batch.header, next_offset, leader_epoch);
            let marker = marker(&header, batch.body);
            let checked = validator.check(&header, marker.as_ref(), origin)?;
            if let Checked::Duplicate(duplicate) = checked {
                return Ok(self.duplicate_append_info(duplicate));
            }
            next_offset = header.next_offset();
            headers.push(header);
            markers.push(marker);
        }

        let stamped: Vec<_> = headers.iter().map(BatchHeader::to_array).collect();
        let parts: Vec<_> = stamped
            .iter()
            .zip(batches)
            .flat_map(|(stamped, batch)| [IoSlice::new(stamped), IoSlice::new(batch.body)])
            .collect();
        let pending = PendingAppend {
            headers: &headers,
            markers: &markers,
            parts: &parts,
        };
        self.append(store, now, &pending)
    }

    /// Appends whole batches as a leader sent them, with their offsets and epochs. Ignores a
    /// partial batch at the end, which a fetch may leave, and batches that are already in the log.
    /// Stops at the first batch with an epoch above `leader_epoch`, since a later leader wrote it.
    /// Legacy messages become batches.
    ///
    /// DeleteRecords may put a leader's log start inside a batch. An empty log that starts there
    /// takes the whole batch, and keeps its start.
    ///
    /// Errors: [`LogError::InvalidRecords`] for bytes that are no batches or whose checksum is
    /// wrong, [`LogError::UnexpectedOffset`] for offsets that go back.
    pub fn append_as_follower(
        &mut self,
        store: &mut S,
        now: Now,
        leader_epoch: i32,
        records: &[u8],
    ) -> Result<LogAppendInfo, LogError> {
        let converted =
            up_convert(records).map_err(|error| LogError::InvalidRecords(error.to_string()))?;
        let records = converted.as_deref().unwrap_or(records);
        let start = self.log_start_offset;
        match self.append_batches(store, now, leader_epoch, records) {
            Err(LogError::UnexpectedOffset {
                first_offset,
                log_end_offset,
            }) if log_end_offset == start
                && (0..start).contains(&first_offset)
                && !self.config.planted.is(Mutation::BatchAcrossStartRefused) =>
            {
                self.truncate_fully_and_start_at(store, now, first_offset)?;
                let info = self.append_batches(store, now, leader_epoch, records)?;
                self.set_high_watermark(start);
                self.increment_log_start_offset(store, start)?;
                Ok(info)
            }
            appended => appended,
        }
    }

    /// Appends batches fetched from the leader, keeping their offsets. Skips leading batches that
    /// are already in the log, and stops at the first whose epoch is above `leader_epoch`.
    fn append_batches(
        &mut self,
        store: &mut S,
        now: Now,
        leader_epoch: i32,
        records: &[u8],
    ) -> Result<LogAppendInfo, LogError> {
        let mut headers = Vec::new();
        let mut markers = Vec::new();
        let mut next_offset = self.log_end_offset;
        let mut last_gap_end = 0;
        // The new batches are the bytes `start..end` of `records`.
        let mut start = 0_usize;
        let mut end = 0_usize;

        for batch in batch_views(records) {
            let batch = match batch {
                Ok(batch) => batch,
                Err(ottla_record::BatchError::Incomplete { .. }) => break,
                Err(error) => return Err(LogError::InvalidRecords(error.to_string())),
            };
            if batch.partition_leader_epoch > leader_epoch {
                break;
            }

            batch
                .check_crc()
                .map_err(|error| LogError::InvalidRecords(error.to_string()))?;
            end = end.saturating_add(batch.bytes().len());
            if headers.is_empty() && batch.last_offset() < self.log_end_offset {
                start = end;
                continue;
            }

            if batch.base_offset < next_offset || batch.last_offset_delta < 0 {
                return Err(LogError::UnexpectedOffset {
                    first_offset: batch.base_offset,
                    log_end_offset: next_offset,
                });
            }

            if batch.base_offset > next_offset {
                last_gap_end = batch.base_offset;
            }
            next_offset = batch.next_offset();
            markers.push(marker(batch.header(), batch.body()));
            headers.push(*batch.header());
        }

        self.expect_gaps_below(store, last_gap_end)?;
        let new_records = records.get(start..end).unwrap_or_default();
        let info = self.append_in_pieces(store, now, &headers, &markers, new_records)?;

        if self.config.planted.is(Mutation::FollowerForgetsProducers) {
            self.producers = ProducerState::default();
            self.producers.set_map_end_offset(self.log_end_offset);
        }
        Ok(info)
    }

    /// Writes fetched batches in pieces that each fit a segment, since the leader's segments may be
    /// larger than this log's. `headers` and `markers` have an item for each batch in `records`.
    fn append_in_pieces(
        &mut self,
        store: &mut S,
        now: Now,
        mut headers: &[BatchHeader],
        mut markers: &[Option<Marker>],
        mut records: &[u8],
    ) -> Result<LogAppendInfo, LogError> {
        let segment_bytes = usize::try_from(self.config.segment_bytes).unwrap_or(usize::MAX);
        let mut total: Option<LogAppendInfo> = None;
        loop {
            let count = count_that_fits(headers, segment_bytes);
            let piece_headers = headers.split_off(..count).unwrap_or_default();
            let piece_markers = markers.split_off(..count).unwrap_or_default();
            let piece = records
                .split_off(..total_size(piece_headers))
                .unwrap_or_default();
            let pending = PendingAppend {
                headers: piece_headers,
                markers: piece_markers,
                parts: &[IoSlice::new(piece)],
            };
            let appended = self.append(store, now, &pending)?;

            let so_far = total.map_or(appended, |before| before.followed_by(appended));
            if headers.is_empty() {
                return Ok(so_far);
            }
            total = Some(so_far);
        }
    }

    /// Refuses a valid batch as out of sequence, if a simulation has deliberately enabled such a
    /// bug.
    fn inject_sequence_error(
        &self,
        header: &BatchHeader,
        checked: Checked,
    ) -> Result<(), LogError> {
        let planted = self.config.planted;
        let producer_id = header.producer_id;
        let first_sequence = header.base_sequence;
        let last_sequence = || {
            self.producers
                .producer(producer_id)
                .map_or(NO_SEQUENCE, ProducerEntry::last_sequence)
        };
        let refused = match checked {
            Checked::Duplicate(_) => planted.is(Mutation::DuplicateRefused),
            Checked::New => {
                planted.is(Mutation::SequenceNeverWraps) && last_sequence() > first_sequence
            }
        };

        if refused {
            let last_sequence = last_sequence();
            return Err(LogError::OutOfOrderSequence {
                producer_id,
                first_sequence,
                last_sequence,
            });
        }
        Ok(())
    }

    /// Returns the header with the given base offset and leader epoch.
    fn assign_offset_and_epoch(
        &self,
        header: &BatchHeader,
        base_offset: i64,
        leader_epoch: i32,
    ) -> BatchHeader {
        BatchHeader {
            base_offset,
            partition_leader_epoch: leader_epoch,
            ..*header
        }
    }

    /// Writes validated batches to the active segment, rolling it first if necessary.
    fn append(
        &mut self,
        store: &mut S,
        now: Now,
        pending: &PendingAppend<'_>,
    ) -> Result<LogAppendInfo, LogError> {
        let appended_at = self.log_end_offset_metadata();
        let (Some(first), Some(last)) = (pending.headers.first(), pending.headers.last()) else {
            return Ok(self.empty_append_info());
        };
        debug_assert!(
            first.base_offset >= self.log_end_offset,
            "a leader assigns offsets from the log's end, and a follower refuses lower ones"
        );

        let size = total_size(pending.headers) as u64;
        if size > self.config.segment_bytes {
            return Err(LogError::LargerThanSegment {
                size,
                segment_bytes: self.config.segment_bytes,
            });
        }

        let timestamps = pending.headers.iter().map(|header| header.max_timestamp);
        let max_timestamp = timestamps.max().unwrap_or(-1);
        let roll_params = RollParams {
            size,
            max_timestamp,
            last_offset: last.last_offset(),
            now_ms: now.wall,
            jitter_ms: self.roll_jitter_ms(),
        };
        let has_rolled = self
            .active()
            .is_none_or(|active| active.should_roll(&self.config, roll_params));
        if has_rolled {
            self.roll(store, now, first.base_offset)?;
        }

        let Some(active) = self.segments.last_mut() else {
            return Ok(self.empty_append_info());
        };
        let interval = self.config.index_interval_bytes;
        active.append(store, pending.parts, pending.headers, interval, now.wall)?;
        self.log_end_offset = last.next_offset();
        if self.config.planted.is(Mutation::OffsetSkipped) && last.last_offset() % 7 == 6 {
            self.log_end_offset = last.next_offset().saturating_add(1);
        }

        self.record_appended(store, pending)?;
        Ok(LogAppendInfo {
            first_offset: first.base_offset,
            last_offset: last.last_offset(),
            max_timestamp,
            log_append_time: match last.timestamp_type() {
                TimestampType::LogAppendTime => last.max_timestamp,
                TimestampType::CreateTime => -1,
            },
            log_start_offset: self.log_start_offset,
            last_leader_epoch: last.partition_leader_epoch,
            size,
            is_duplicate: false,
            has_rolled,
            appended_at,
        })
    }

    /// Updates the leader epochs, producer state and aborted transactions for the written batches.
    fn record_appended(
        &mut self,
        store: &mut S,
        pending: &PendingAppend<'_>,
    ) -> Result<(), LogError> {
        for (header, marker) in pending.headers.iter().zip(pending.markers) {
            let epoch = header.partition_leader_epoch;
            if self
                .epochs
                .latest_epoch()
                .is_none_or(|latest| epoch > latest)
            {
                self.assign_epoch_start_offset(epoch, header.base_offset);
            }

            let Some(completed) = self.producers.append(header, marker.as_ref()) else {
                continue;
            };
            if completed.is_aborted
                && let Some(active) = self.segments.last_mut()
            {
                let aborted = self.producers.index_entry(&completed);
                self.directory_changed |= active.txn_index.is_none();
                // The marker is in the log already.
                active
                    .append_aborted(store, &self.dir, "", aborted)
                    .map_err(LogError::HalfDone)?;
            }
            self.producers.complete(&completed);
        }

        if self.epochs_unwritten.is_some() {
            self.write_epochs(store)?;
        }
        Ok(())
    }

    /// Begins a new segment at the log's end or, where a follower's log has a hole, at the first
    /// offset after it.
    pub fn roll(&mut self, store: &mut S, now: Now, first_offset: i64) -> Result<(), LogError> {
        let base_offset = first_offset.max(self.log_end_offset);
        if let Some(active) = self.segments.last_mut() {
            if active.base_offset == base_offset {
                // Replacing the empty segment restarts its `segment.ms`.
                self.segments.pop();
            } else {
                active.write_out_indexes(store, true)?;
            }
        }

        if self.config.planted.is(Mutation::ProducersForgottenOnRoll) {
            self.producers = ProducerState::default();
        }
        self.producers.set_map_end_offset(base_offset);
        self.take_producer_snapshot(store)?;
        self.segments
            .push(Segment::create(store, &self.dir, base_offset, now.wall)?);
        self.directory_changed = true;
        self.rolled = true;
        if self.high_watermark == self.log_end_offset {
            self.high_watermark_position = None;
        }
        Ok(())
    }

    /// Builds the append result for a retried batch, with the offsets of its original.
    fn duplicate_append_info(&self, duplicate: BatchMetadata) -> LogAppendInfo {
        LogAppendInfo {
            first_offset: duplicate.first_offset(),
            last_offset: duplicate.last_offset,
            max_timestamp: duplicate.timestamp,
            // Kafka returns this timestamp even under CreateTime.
            log_append_time: duplicate.timestamp,
            is_duplicate: true,
            ..self.empty_append_info()
        }
    }

    /// Builds the result of an append that wrote no batches, with −1 as its first and last offset.
    fn empty_append_info(&self) -> LogAppendInfo {
        LogAppendInfo {
            first_offset: -1,
            last_offset: -1,
            max_timestamp: -1,
            log_append_time: -1,
            log_start_offset: self.log_start_offset,
            last_leader_epoch: -1,
            size: 0,
            is_duplicate: false,
            has_rolled: false,
            appended_at: self.log_end_offset_metadata(),
        }
    }
}

/// A validator of the producer epochs and sequences in one append. It checks each batch against the
/// producer state that the batches before it will leave.
struct ProducerValidator<'a> {
    before: &'a ProducerState,
    after: BTreeMap<i64, ProducerState>,
}

impl<'a> ProducerValidator<'a> {
    /// Creates a validator that checks the batches of one append against the producer state
    /// `before`, without changing that state.
    fn new(before: &'a ProducerState) -> Self {
        Self {
            before,
            after: BTreeMap::new(),
        }
    }

    /// Validates a batch against its producer's state, including the earlier batches of this
    /// append.
    fn check(
        &mut self,
        header: &BatchHeader,
        marker: Option<&Marker>,
        origin: AppendOrigin,
    ) -> Result<Checked, LogError> {
        if !header.has_producer_id() {
            return Ok(Checked::New);
        }

        let before = self.before;
        let state = self
            .after
            .entry(header.producer_id)
            .or_insert_with(|| before.single_producer(header.producer_id));
        let checked = state.check(header, marker, origin)?;
        if checked == Checked::New {
            state.append(header, marker);
        }
        Ok(checked)
    }
}

/// Returns the size of the batches with these headers, in bytes.
fn total_size(headers: &[BatchHeader]) -> usize {
    headers
        .iter()
        .map(BatchHeader::size_in_bytes)
        .fold(0, usize::saturating_add)
}

/// Halves the number of leading batches until they fit into `bytes_max`, or only one is left.
fn count_that_fits(headers: &[BatchHeader], bytes_max: usize) -> usize {
    let mut count = headers.len();
    while count > 1 && total_size(headers.get(..count).unwrap_or_default()) > bytes_max {
        count /= 2;
    }
    count
}

/// Reads the transaction marker in a control batch; `None` for other batches.
fn marker(header: &BatchHeader, body: &[u8]) -> Option<Marker> {
    if !header.is_control() || !header.has_producer_id() {
        return None;
    }
    Marker::read(header, body)
}
