//! A record's way into a batch: its topic's metadata, its partition, and room in `buffer.memory`.

use std::collections::VecDeque;

use ottla_base::ids::TopicPartition;
use ottla_base::time::{Instant, Now};
use ottla_base::tree::{BTreeSet, IntoTree as _};
use ottla_protocol::{ErrorCode, Str};
use ottla_record::{BatchBuilder, BatchOptions, HeaderRef, estimate_size_upper_bound};

use super::queue::{Batch, PartitionQueue};
use super::{BorrowedRecord, DeliveryError, Producer, ProducerRecord, RecordId};
use crate::partitioner::{Partitioning, Sticky, partition_for_key};

/// A batch that a producer holds until a broker has acknowledged it.
#[derive(Clone, Copy, Debug)]
pub struct HeldBatch<'a> {
    pub topic: &'a Str,
    pub partition: i32,
    pub builder: &'a BatchBuilder,
    /// The time from which `linger.ms` counts.
    pub created: Instant,
    pub is_in_flight: bool,
    /// Whether it has reached `batch.size`, or had no room for a record.
    pub is_full: bool,
}

/// The memory of a record besides its key, value and headers.
const RECORD_OVERHEAD: usize = 32;
/// Headers that are appended without an allocation.
const INLINE_HEADERS: usize = 8;
const SPARE_BUILDERS_MAX: usize = 8;

/// The producer's queue of records that are not yet in a batch, because they wait for topic
/// metadata or buffer memory. It is ordered by record id.
#[derive(Clone, Debug, Default)]
pub(super) struct UnassignedRecords {
    /// The records, each with the deadline of its `max.block.ms`.
    records: VecDeque<(RecordId, ProducerRecord, Instant)>,
    bytes: usize,
    /// Whether a record may be able to proceed. Otherwise the records are not scanned again.
    needs_scan: bool,
    metadata_updates: u64,
    /// The bytes of buffer that the first record with known metadata waits for.
    needed_bytes: Option<usize>,
}

impl UnassignedRecords {
    pub(crate) fn is_empty(&self) -> bool {
        self.records.is_empty()
    }

    pub(crate) fn len(&self) -> usize {
        self.records.len()
    }

    /// Returns the id of the oldest record that has not been assigned a partition yet.
    pub(crate) fn first_id(&self) -> Option<RecordId> {
        self.records.front().map(|(id, ..)| *id)
    }

    /// Removes all records that are still waiting to be assigned to a partition's batch, and
    /// returns their ids and topics.
    pub(crate) fn take_all(&mut self) -> impl Iterator<Item = (RecordId, Str)> + use<> {
        self.bytes = 0;
        self.needed_bytes = None;
        std::mem::take(&mut self.records)
            .into_iter()
            .map(|(id, record, _)| (id, record.topic))
    }
}

/// A producer's state for one topic: its sticky or next round-robin partition, and when the topic
/// was last used.
#[derive(Clone, Debug)]
pub(super) struct TopicState {
    sticky: Option<Sticky>,
    /// The next partition of the round robin.
    next_partition: i32,
    used_at: Instant,
}

impl Producer {
    /// Returns the memory, in bytes, of the records that have been neither acknowledged nor failed
    /// yet.
    pub fn buffered_bytes(&self) -> usize {
        self.batched_bytes + self.unassigned.bytes
    }

    /// Lists the batches that no broker has acknowledged yet, each partition's oldest first.
    pub fn held_batches(&self) -> Vec<HeldBatch<'_>> {
        let mut held = Vec::new();
        for (TopicPartition { topic, partition }, queue) in &self.queues {
            held.extend(queue.batches.iter().map(|batch| HeldBatch {
                topic,
                partition: *partition,
                builder: &batch.builder,
                created: batch.created,
                is_in_flight: batch.request.is_some(),
                is_full: batch.is_full,
            }));
        }
        held
    }

    /// Tells whether the last batch that was sent to a partition with `acks=0` was full. Such a
    /// batch is no longer held when it arrives.
    pub fn was_last_unacknowledged_batch_full(&self, place: &TopicPartition) -> bool {
        self.config.acks == 0
            && self
                .queues
                .get(place)
                .is_some_and(|queue| queue.was_last_full)
    }

    /// Tells whether `buffer.memory` has room for a record. An empty buffer has room for any.
    pub fn has_room_for(&self, record: BorrowedRecord<'_>) -> bool {
        self.fits(self.buffered_bytes(), memory_of(record))
    }

    /// Returns whether `more` bytes fit in `buffer.memory` beside `used`. Anything fits in an empty
    /// buffer.
    fn fits(&self, used: usize, more: usize) -> bool {
        used == 0
            || self
                .options
                .buffer_memory
                .is_none_or(|limit| used.saturating_add(more) <= limit)
    }

    /// Copies a record straight into its partition's batch. Returns `None` if the record must wait
    /// for topic metadata, for buffer memory, or behind earlier waiting records.
    pub fn try_append(&mut self, now: Now, record: BorrowedRecord<'_>) -> Option<RecordId> {
        let is_next =
            self.unassigned.is_empty() && self.accepts_records() && self.has_room_for(record);
        if !is_next {
            return None;
        }
        let partitions = self.partitions_for(record)?;
        self.topics.get_mut(record.topic)?.used_at = now.monotonic;
        let id = self.next_id();
        self.append(now, id, record, partitions);
        Some(id)
    }

    /// Queues a record that cannot join a partition's batch yet, for lack of metadata or buffer
    /// memory. It waits for at most `max.block.ms`.
    pub(super) fn queue_unassigned(&mut self, now: Instant, id: RecordId, record: ProducerRecord) {
        if let Some(topic) = self.topics.get_mut(&record.topic) {
            topic.used_at = now;
        } else {
            self.topics.insert(
                record.topic.clone(),
                TopicState {
                    sticky: None,
                    next_partition: 0,
                    used_at: now,
                },
            );
            self.session.track_topic(now, &record.topic);
            if self.options.metadata_max_idle_ms.is_none() {
                self.session.allow_auto_create(true);
            }
            self.needs_tick = true;
        }

        let has_metadata = self.session.cluster().topics.contains_key(&record.topic);
        self.unassigned.needs_scan |= has_metadata;
        self.needs_tick |=
            self.unassigned.is_empty() || has_metadata && self.unassigned.needed_bytes.is_none();
        self.unassigned.bytes += memory_of(record.borrowed());
        self.unassigned
            .records
            .push_back((id, record, now.plus_ms(self.config.max_block_ms)));
    }

    /// Returns when to next process the records that are not yet in a batch because they wait for
    /// metadata or memory. That is now if enough memory has become free, and otherwise when the
    /// oldest record times out.
    pub(super) fn unassigned_deadline(&self) -> Option<Instant> {
        let (.., give_up) = self.unassigned.records.front()?;
        let has_room = self
            .unassigned
            .needed_bytes
            .is_some_and(|bytes| self.fits(self.batched_bytes, bytes));
        Some(if has_room { Instant(0) } else { *give_up })
    }

    /// Moves records that were waiting for metadata or buffer memory into batches, where possible.
    /// Fails records that have waited too long.
    pub(super) fn assign(&mut self, now: Now) {
        let updates = self.session.metadata_updates();
        let has_new_metadata =
            std::mem::replace(&mut self.unassigned.metadata_updates, updates) != updates;
        let is_due = self
            .unassigned_deadline()
            .is_some_and(|at| at <= now.monotonic);
        if std::mem::take(&mut self.unassigned.needs_scan) || has_new_metadata || is_due {
            self.batch_waiting_records(now);
        }
        if has_new_metadata && let Some(idle_ms) = self.options.metadata_max_idle_ms {
            self.forget_topics(now.monotonic, idle_ms);
        }
    }

    /// Moves the records that wait for topic metadata or buffer memory into batches, as far as both
    /// now allow. Fails a record if it has timed out or its topic has a non-retriable error.
    fn batch_waiting_records(&mut self, now: Now) {
        let mut kept = Vec::new();
        self.unassigned.needed_bytes = None;
        while let Some((id, record, give_up)) = self.unassigned.records.pop_front() {
            let memory = memory_of(record.borrowed());
            let is_late = give_up <= now.monotonic;
            let partitions = self.partitions_for(record.borrowed());
            let topic = self.session.cluster().topics.get(&record.topic);
            let refusal = topic
                .and_then(|topic| topic.error)
                .filter(|error| !error.is_retriable());
            let lacks_partition =
                partitions.is_none() && topic.is_some_and(|topic| !topic.partitions.is_empty());
            if lacks_partition || refusal.is_some() {
                // The topic may have grown, or an ACL been added, since the last refresh.
                self.session.refresh_after_backoff(now.monotonic);
            }

            match (partitions, refusal) {
                (Some(partitions), _) if self.fits(self.batched_bytes, memory) => {
                    self.append(now, id, record.borrowed(), partitions);
                }
                (None, Some(error)) => {
                    self.fail(vec![id], record.topic, DeliveryError::Refused(error));
                }
                _ if is_late => self.fail(vec![id], record.topic, DeliveryError::TimedOut),
                (None, None) => {
                    kept.push((id, record, give_up));
                    continue;
                }
                (Some(_), _) => {
                    // Lingering would only keep the memory from being freed.
                    self.flushed_until = self.flushed_until.max(id);
                    self.unassigned.needed_bytes = Some(memory);
                    kept.push((id, record, give_up));
                    break;
                }
            }
            self.unassigned.bytes -= memory;
        }

        kept.into_iter()
            .rev()
            .for_each(|waiting| self.unassigned.records.push_front(waiting));
    }

    /// Stops requesting metadata for topics that have no queued records and are deleted or unused
    /// for `idle_ms`. Only then enables auto-creation, if queued records need a missing topic.
    /// Auto-creation covers every requested topic, so the reverse order would recreate deleted
    /// topics.
    fn forget_topics(&mut self, now: Instant, idle_ms: i64) {
        let batched = self
            .queues
            .iter()
            .filter(|(_, queue)| !queue.batches.is_empty());
        let mut busy: BTreeSet<&Str> = batched
            .map(|(TopicPartition { topic, .. }, _)| topic)
            .into_set();
        busy.extend(
            self.unassigned
                .records
                .iter()
                .map(|(_, record, _)| &record.topic),
        );

        let error_of = |topic: &Str| {
            self.session
                .cluster()
                .topics
                .get(topic)
                .and_then(|topic| topic.error)
        };
        let needs_creation = busy
            .iter()
            .any(|topic| error_of(topic) == Some(ErrorCode::UnknownTopicOrPartition));
        let forgotten = self.topics.take_if(|topic, used| {
            !busy.contains(topic)
                && (error_of(topic).is_some() || now.ms_since(used.used_at) >= idle_ms)
        });

        for (topic, _) in forgotten {
            self.session.forget_topic(&topic);
            let queues = self.queues.extract_if(
                TopicPartition::new(topic.clone(), 0)..=TopicPartition {
                    topic,
                    partition: i32::MAX,
                },
                |_, _| true,
            );
            let used = queues.filter(|(_, queue)| queue.next_sequence != 0);
            self.dormant_sequences
                .extend(used.map(|(place, queue)| (place, queue.next_sequence)));
        }
        self.session.allow_auto_create(needs_creation);
    }

    /// Returns the partition count of a record's topic, or `None` while the metadata lacks the
    /// topic or the record's partition.
    fn partitions_for(&self, record: BorrowedRecord<'_>) -> Option<i32> {
        let count = i32::try_from(
            self.session
                .cluster()
                .topics
                .get(record.topic)?
                .partitions
                .len(),
        )
        .ok()?;
        (count > 0 && record.partition.is_none_or(|partition| partition < count)).then_some(count)
    }

    /// Chooses a record's partition. An explicit partition takes precedence, then a custom
    /// partitioner, then the key's hash if partitioning is by key. Other records get the
    /// round-robin or sticky partition.
    fn choose_partition(&mut self, record: BorrowedRecord<'_>, partitions: i32) -> i32 {
        let own = || {
            self.options
                .partitioner
                .as_ref()?
                .partition(record, partitions)
        };
        let key = if self.options.partitioning == Partitioning::ByKey {
            record.key
        } else {
            None
        };
        let by_key = || Some(partition_for_key(key?, partitions));
        if let Some(partition) = record.partition.or_else(own).or_else(by_key) {
            return partition;
        }

        let Some(topic) = self.topics.get_mut(record.topic) else {
            return 0;
        };
        if self.options.partitioning == Partitioning::RoundRobin {
            let next = topic.next_partition % partitions;
            let has_leader = |partition: &i32| {
                self.session
                    .cluster()
                    .leader(record.topic, *partition)
                    .is_some()
            };
            let partition = (next..partitions)
                .chain(0..next)
                .find(has_leader)
                .unwrap_or(next);
            topic.next_partition = partition + 1;
            return partition;
        }

        let sticky = topic
            .sticky
            .get_or_insert_with(|| Sticky::choose(partitions, &mut self.rng));
        let sticky_bytes = self.options.sticky_bytes.unwrap_or(self.config.batch_size);
        sticky.next(
            record.value.map_or(0, <[u8]>::len),
            sticky_bytes,
            partitions,
            &mut self.rng,
        )
    }

    /// Appends a record to a batch of its partition, chosen among the topic's `partitions`. Fails
    /// the record if it is too large or its partition does not exist.
    fn append(&mut self, now: Now, id: RecordId, record: BorrowedRecord<'_>, partitions: i32) {
        let headers = record
            .headers
            .iter()
            .map(|(key, value)| (key.as_ref(), value.as_deref()));
        match record.headers.len() {
            0 => self.append_with(now, id, record, &[], partitions),
            count @ ..=INLINE_HEADERS => {
                let mut inline: [HeaderRef<'_>; INLINE_HEADERS] = Default::default();
                inline
                    .iter_mut()
                    .zip(headers)
                    .for_each(|(place, header)| *place = header);
                self.append_with(now, id, record, &inline[..count], partitions);
            }
            _ => self.append_with(now, id, record, &headers.collect::<Vec<_>>(), partitions),
        }
    }

    /// Chooses the record's partition, out of the topic's `partitions`, and appends the record with
    /// `headers` to a batch. Fails its delivery if it is too large or names an unknown partition.
    fn append_with(
        &mut self,
        now: Now,
        id: RecordId,
        record: BorrowedRecord<'_>,
        headers: &[HeaderRef<'_>],
        partitions: i32,
    ) {
        let BorrowedRecord {
            topic, key, value, ..
        } = record;
        let bytes = estimate_size_upper_bound(key, value, headers);
        let max = self.config.max_request_size;
        if bytes > max {
            return self.fail(
                vec![id],
                topic.clone(),
                DeliveryError::TooLarge { bytes, max },
            );
        }

        let partition = self.choose_partition(record, partitions);
        if !(0..partitions).contains(&partition) {
            let error = DeliveryError::Refused(ErrorCode::UnknownTopicOrPartition);
            return self.fail(vec![id], topic.clone(), error);
        }

        let place = TopicPartition::new(topic.clone(), partition);
        let queue = match self.queues.get_mut(&place) {
            Some(queue) => queue,
            None => {
                let sequence = self
                    .dormant_sequences
                    .remove(&place)
                    .unwrap_or(self.config.first_sequence);
                let room = self.request_room().saturating_sub(batch_overhead(topic));
                self.queues.entry(place).or_insert(PartitionQueue::new(
                    sequence,
                    room.min(self.config.batch_size),
                ))
            }
        };

        let timestamp = record.timestamp.unwrap_or(now.wall);
        let open = queue
            .batches
            .back()
            .filter(|batch| batch.sequence.is_none());
        let has_room = |batch: &Batch| {
            batch
                .builder
                .has_room_for(queue.batch_bytes_max, timestamp, key, value, headers)
        };

        if !open.is_some_and(has_room) {
            let options = BatchOptions {
                compression: self.config.compression,
                ..BatchOptions::default()
            };
            // Only a partition that has just filled a batch is likely to fill a spare one's memory.
            let builder = match open.and_then(|_| self.spare_builders.pop_back()) {
                Some(spare) => spare.reuse(options),
                None => BatchBuilder::new(options),
            };
            if let Some(open) = queue.batches.back_mut() {
                open.is_full |= open.sequence.is_none();
            }
            queue
                .batches
                .push_back(Batch::new(builder, now.monotonic, self.config.retries));
            self.needs_tick = true;
        }

        let Some(batch) = queue.batches.back_mut() else {
            return;
        };
        let memory = memory_of(record);
        batch.builder.append(timestamp, key, value, headers);
        batch.ids.push(id);
        batch.memory += memory;
        self.batched_bytes += memory;
        batch.is_full = batch.builder.estimated_size_in_bytes() >= queue.batch_bytes_max;
        self.needs_tick |= batch.is_full;
    }

    /// Frees the part of `buffer.memory` that a dequeued batch was using, and returns the ids of
    /// the batch's records.
    pub(super) fn release(&mut self, batch: Batch) -> Vec<RecordId> {
        self.batched_bytes -= batch.memory;
        if self.batched_bytes == 0 {
            self.spare_builders.clear();
        } else if self.spare_builders.len() < SPARE_BUILDERS_MAX {
            self.spare_builders.push_back(batch.builder);
        }
        batch.ids
    }

    /// Returns the bytes of a Produce request that are available for partition data:
    /// `max.request.size` minus the request's own overhead.
    pub(super) fn request_room(&self) -> usize {
        const FIXED_FIELDS: usize = 32;
        let transactional_id = self
            .transactions
            .as_ref()
            .map(|transactions| &transactions.config.transactional_id);
        let names = self.config.session.client_id.len() + transactional_id.map_or(0, |id| id.len());
        self.config
            .max_request_size
            .saturating_sub(FIXED_FIELDS + names)
    }
}

/// Returns an upper bound on a request's overhead for one batch, in bytes.
pub(super) fn batch_overhead(topic: &Str) -> usize {
    const FIXED_FIELDS: usize = 20;
    FIXED_FIELDS + topic.len()
}

/// Returns the bytes that the record counts against `buffer.memory`.
fn memory_of(record: BorrowedRecord<'_>) -> usize {
    let len = |bytes: Option<&[u8]>| bytes.map_or(0, <[u8]>::len);
    let headers: usize = record
        .headers
        .iter()
        .map(|(key, value)| key.len() + len(value.as_deref()))
        .sum();
    RECORD_OVERHEAD + len(record.key) + len(record.value) + headers
}
