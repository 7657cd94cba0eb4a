//! Fetched batches wait as they came, and become records when the caller polls. So the buffer is
//! bounded by the bytes of fetches, whatever their compression.

use std::collections::VecDeque;

use ottla_base::ids::TopicPartition;
use ottla_base::time::Instant;
use ottla_protocol::Bytes;
use ottla_record::{Batch, Compressors, Records};

use super::{Consumer, ConsumerEvent, ConsumerRecord, OpenBatch, Position};

/// The approximate number of records polled from one partition before the next has its turn.
const TURN_RECORDS: usize = 500;
/// The pause before a batch that could not be read is fetched again.
const UNREADABLE_PAUSE_MS: i64 = 1_000;
/// A poll ends once its records have this many bytes more than their compressed batches.
const POLL_EXPANSION_BYTES_MAX: isize = 32 << 20;

/// The record batches of one partition that have been fetched but not yet consumed.
#[derive(Clone, Debug, Default)]
pub(super) struct Buffer {
    batches: VecDeque<Batch>,
    /// The unread records of the first batch once it is opened, with their count.
    open: Option<(Records, i32)>,
    pub bytes: usize,
    pub records: usize,
    unreadable: Option<UndecodableBatch>,
    /// Whether the partition is in [`Consumer::ready`].
    is_queued: bool,
}

/// A fetched batch that the consumer cannot decode, and that blocks its partition until it is
/// retried or skipped.
#[derive(Clone, Copy, Debug)]
struct UndecodableBatch {
    /// The offset to go on at if the caller skips the batch.
    next_offset: i64,
    is_retry_scheduled: bool,
}

/// The limits of one poll, which ends when either is reached.
struct PollLimits {
    /// The count of records that are still wanted.
    room: usize,
    /// The bytes that decompression has added so far.
    expansion: isize,
}

impl PollLimits {
    fn is_reached(&self) -> bool {
        self.room == 0 || self.expansion >= POLL_EXPANSION_BYTES_MAX
    }
}

impl Buffer {
    pub(crate) fn is_empty(&self) -> bool {
        self.batches.is_empty()
    }

    /// Tells whether the buffer is stuck at a batch that cannot be decoded.
    pub(crate) fn is_unreadable(&self) -> bool {
        self.unreadable.is_some()
    }

    /// Appends a fetched batch, and adds it to the counts of buffered bytes and records.
    pub(crate) fn push(&mut self, batch: Batch) {
        self.bytes += memory_of(&batch);
        self.records += records_of(&batch);
        self.batches.push_back(batch);
    }

    /// Discards the oldest buffered batch, if any.
    fn pop(&mut self) {
        self.open = None;
        if let Some(batch) = self.batches.pop_front() {
            self.bytes -= memory_of(&batch);
            self.records -= records_of(&batch);
        }
    }

    /// Marks the buffer as stuck at a batch that cannot be decoded. Reading resumes at
    /// `next_offset` if the caller skips the batch.
    pub(crate) fn mark_unreadable(&mut self, next_offset: i64) {
        self.unreadable = Some(UndecodableBatch {
            next_offset,
            is_retry_scheduled: false,
        });
    }
}

/// Returns the bytes of memory that a buffered batch occupies.
fn memory_of(batch: &Batch) -> usize {
    size_of::<Batch>() + batch.bytes().len()
}

/// Returns the total length of the record's key, value and headers.
fn bytes_of(record: &ConsumerRecord) -> usize {
    let length = |bytes: &Option<Bytes>| bytes.as_ref().map_or(0, Bytes::len);
    let of_headers = record
        .headers
        .iter()
        .map(|(name, value)| name.len() + length(value));
    length(&record.key) + length(&record.value) + of_headers.sum::<usize>()
}

/// Returns the number of records in a batch, as its header states it.
fn records_of(batch: &Batch) -> usize {
    usize::try_from(batch.records_count).unwrap_or(0)
}

impl Position {
    /// Moves the consumed offset up to the fetch offset once the buffer is empty. This skips
    /// offsets without records for the caller (markers, aborted transactions).
    pub(super) fn advance_consumed(&mut self) {
        if self.buffer.is_empty() && self.fetch.is_some() {
            self.consumed = self.fetch;
            self.consumed_epoch = self.fetched_epoch;
        }
    }

    /// Arranges for a batch that cannot be decoded to be fetched again after a pause. By then
    /// another leader may have an intact copy.
    pub(super) fn retry_unreadable(&mut self, now: Instant) {
        let Some(unreadable) = &mut self.buffer.unreadable else {
            return;
        };
        if !std::mem::replace(&mut unreadable.is_retry_scheduled, true) {
            self.not_before = now.plus_ms(UNREADABLE_PAUSE_MS);
        } else if self.not_before <= now {
            self.rewind();
        }
    }

    /// Decodes this partition's buffered records for a poll, and passes each to `take`. Fails if
    /// the next batch is unreadable.
    fn read(
        &mut self,
        place: &TopicPartition,
        compressors: &Compressors,
        limits: &mut PollLimits,
        take: &mut impl FnMut(ConsumerRecord),
    ) -> Result<(), String> {
        let TopicPartition { topic, partition } = place;
        while !limits.is_reached()
            && let Some(batch) = self.buffer.batches.front()
        {
            let (records, left) = match &mut self.buffer.open {
                Some(open) => open,
                closed => {
                    batch.check_crc().map_err(|error| error.to_string())?;
                    let records = batch
                        .records(compressors)
                        .map_err(|error| error.to_string())?;
                    limits.expansion -= batch.bytes().len().cast_signed();
                    closed.insert((records, batch.records_count))
                }
            };

            // The end of a batch is read even without room, so that the position passes markers.
            while limits.room > 0 || *left <= 0 {
                let Some(record) = records.next() else { break };
                let record = record.map_err(|error| error.to_string())?;
                *left -= 1;
                if self
                    .consumed
                    .is_none_or(|consumed| record.offset >= consumed)
                {
                    self.consumed = Some(record.offset.saturating_add(1));
                    self.consumed_epoch = batch.partition_leader_epoch;
                    self.has_new_progress = true;
                    limits.room -= 1;
                    let record =
                        ConsumerRecord::from_record(topic, *partition, batch.header(), record);
                    limits.expansion += bytes_of(&record).cast_signed();
                    take(record);
                }
            }

            if *left > 0 {
                break;
            }
            self.buffer.pop();
            self.advance_consumed();
        }
        Ok(())
    }

    /// Does the same as [`Position::read`], but takes whole batches and leaves them encoded.
    fn read_batches(
        &mut self,
        partition: &TopicPartition,
        compressors: &Compressors,
        limits: &mut PollLimits,
        taken: &mut Vec<OpenBatch>,
    ) -> Result<(), String> {
        while !limits.is_reached()
            && let Some(batch) = self.buffer.batches.front()
        {
            batch.check_crc().map_err(|error| error.to_string())?;
            let body = batch
                .uncompressed_body(compressors)
                .map_err(|error| error.to_string())?;
            limits.room = limits.room.saturating_sub(records_of(batch));
            limits.expansion += body.len().cast_signed() - batch.bytes().len().cast_signed();

            let offsets = self.consumed.unwrap_or(0).max(batch.base_offset)..batch.next_offset();
            self.consumed = Some(offsets.end.max(offsets.start));
            self.consumed_epoch = batch.partition_leader_epoch;
            self.has_new_progress = true;
            taken.push(OpenBatch::new(
                partition.clone(),
                *batch.header(),
                body,
                offsets,
            ));
            self.buffer.pop();
            self.advance_consumed();
        }
        Ok(())
    }
}

impl Consumer {
    /// Returns up to `max` records, in order within each partition, and advances the positions.
    pub fn poll(&mut self, max: usize) -> Vec<ConsumerRecord> {
        let first = self
            .ready
            .front()
            .and_then(|partition| self.positions.get(partition));
        let mut records = Vec::with_capacity(
            first
                .map_or(0, |first| first.buffer.records)
                .min(max)
                .min(1024),
        );
        self.poll_each(max, |record| records.push(record));
        records
    }

    /// Passes up to `max` records to `take`, as [`Consumer::poll`] would return them.
    pub fn poll_each(&mut self, max: usize, mut take: impl FnMut(ConsumerRecord)) {
        self.poll_partitions(max, &mut |position, partition, compressors, limits| {
            position.read(partition, compressors, limits, &mut take)
        });
    }

    /// Returns whole batches until they have `max` records, and advances the positions.
    pub fn poll_batches(&mut self, max: usize) -> Vec<OpenBatch> {
        let mut batches = Vec::new();
        self.poll_partitions(max, &mut |position, partition, compressors, limits| {
            position.read_batches(partition, compressors, limits, &mut batches)
        });
        batches
    }

    /// Lets `read` take about `max` records from the partitions whose turn it is.
    fn poll_partitions(
        &mut self,
        max: usize,
        read: &mut dyn FnMut(
            &mut Position,
            &TopicPartition,
            &Compressors,
            &mut PollLimits,
        ) -> Result<(), String>,
    ) {
        let mut limits = PollLimits {
            room: if self.suspended { 0 } else { max },
            expansion: 0,
        };
        while limits.room > 0
            && let Some(partition) = self.ready.front()
        {
            if let Some(position) = self.positions.get_mut(partition) {
                let room_before = limits.room;
                let bytes_before = position.buffer.bytes;
                if !position.is_withheld()
                    && let Err(reason) = read(position, partition, &self.compressors, &mut limits)
                {
                    let next_offset = position
                        .buffer
                        .batches
                        .front()
                        .map_or(0, |batch| batch.next_offset());
                    position.buffer.mark_unreadable(next_offset);
                    self.events
                        .push(ConsumerEvent::Corrupt(partition.clone(), reason));
                    self.needs_tick = true;
                }

                self.needs_tick |= self.is_buffer_full && position.buffer.bytes < bytes_before;
                if !position.buffer.is_empty() && !position.is_withheld() {
                    self.turn_records += room_before - limits.room;
                    break;
                }
                position.buffer.is_queued = false;
            }
            self.ready.pop_front();
            self.turn_records = 0;
        }

        // A caller that takes all records at each tick has to come back for the rest.
        self.needs_tick |= limits.expansion >= POLL_EXPANSION_BYTES_MAX;
        if self.turn_records >= TURN_RECORDS {
            self.turn_records = 0;
            self.ready.rotate_left(self.ready.len().min(1));
        }
    }

    /// Adds a partition to the queue that polls read from, if it has buffered records and is not
    /// queued yet.
    pub(super) fn queue_for_poll(&mut self, partition: &TopicPartition) {
        let Some(Position { buffer, .. }) = self.positions.get_mut(partition) else {
            return;
        };
        if !buffer.is_empty() && !std::mem::replace(&mut buffer.is_queued, true) {
            self.ready.push_back(partition.clone());
        }
    }

    /// Suspends consuming a partition if `is_held`, and otherwise resumes it. Unlike
    /// [`Consumer::pause`], this also withholds the records that are already buffered. Returns
    /// false if the partition is not assigned.
    pub fn hold(&mut self, partition: &TopicPartition, is_held: bool) -> bool {
        let Some(position) = self.positions.get_mut(partition) else {
            return false;
        };
        position.is_held = is_held;
        self.queue_for_poll(partition);
        true
    }

    /// Returns the offset after the unreadable batch that [`ConsumerEvent::Corrupt`] reported for
    /// this partition, if any. Seeking there skips the batch.
    pub fn offset_after_unreadable(&self, partition: &TopicPartition) -> Option<i64> {
        Some(
            self.positions
                .get(partition)?
                .buffer
                .unreadable?
                .next_offset,
        )
    }

    /// Skips the rest of the batch that stopped a partition with [`ConsumerEvent::Corrupt`].
    pub fn skip_unreadable(&mut self, partition: &TopicPartition) {
        let Some(position) = self.positions.get_mut(partition) else {
            return;
        };
        let Some(UndecodableBatch { next_offset, .. }) = position.buffer.unreadable.take() else {
            return;
        };
        position.buffer.pop();
        position.consumed = position.consumed.max(Some(next_offset));
        position.fetch = position.fetch.max(position.consumed);
        position.not_before = Instant(0);
        position.advance_consumed();
        self.queue_for_poll(partition);
    }
}
