//! A sink's pipeline: converts consumed batches to records, and tracks the offsets to commit.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use bytes::Bytes;
use ottla_base::tree::IntoTree as _;

use super::failure::{Failure, Policy, RecordLocation, RetryState};
use super::steps::Chain;
use crate::context::Request;
use crate::host::{
    Command, ConsumedRecord, Event, FILTERED, PipelineInputs, ProducedRecord, RunningJob, TopicInfo,
};
use crate::{Context, Error, ErrorKind, Result, SinkOffsets, SinkRecord, SinkTask, TopicPartition};

/// The interval of empty puts, which let an idle task do time-based work.
const IDLE_PUT_INTERVAL_MS: i64 = 1_000;
/// The decoded size at which a batch is split into several puts.
const PUT_BYTES_MAX: usize = 32 << 20;

/// A running sink task with its converters, transforms and error policy. It turns consumed batches
/// into records for the task, and tracks the offsets to commit.
pub(crate) struct SinkPipeline {
    task: Box<dyn SinkTask>,
    chain: Chain,
    policy: Policy,
    context: Context,
    is_paused: bool,
    open: BTreeSet<TopicPartition>,
    /// The partitions that the task has paused.
    paused: BTreeSet<TopicPartition>,
    /// The offsets after the records that the task has accepted, or that were filtered or skipped.
    current: SinkOffsets,
    /// How many seeks of a partition the worker has yet to answer.
    seeks: BTreeMap<TopicPartition, usize>,
    /// The unconverted records of each unfinished `Put`.
    queue: VecDeque<VecDeque<ConsumedRecord>>,
    /// The records of the oldest `Put` that are converted and wait for the task.
    delivery: Delivery,
    tries: RetryState,
    /// When to retry the failed call, if there is one.
    retry_ms: Option<i64>,
    /// The retry backoff that the task has requested.
    backoff_ms: Option<i64>,
    last_put_ms: i64,
}

/// A batch of converted records waiting to be passed to the sink task's `put`.
#[derive(Default)]
struct Delivery {
    records: Vec<SinkRecord>,
    bytes: usize,
    offsets: SinkOffsets,
    /// The bad records already reported, since a retried put may report them again.
    reported: BTreeSet<(TopicPartition, i64, [Option<Bytes>; 2])>,
}

impl SinkPipeline {
    /// Wraps a sink task with its converters, transforms and error policy. No partition is open
    /// yet.
    pub(crate) fn new(
        task: Box<dyn SinkTask>,
        parts: PipelineInputs<'_>,
        now_ms: i64,
    ) -> Result<Self> {
        let PipelineInputs {
            steps,
            common,
            task_class,
            context,
        } = parts;
        Ok(Self {
            task,
            chain: Chain::new(steps, context)?,
            policy: Policy::new(common, task_class, context),
            context: context.clone(),
            is_paused: false,
            open: BTreeSet::new(),
            paused: BTreeSet::new(),
            current: SinkOffsets::new(),
            seeks: BTreeMap::new(),
            queue: VecDeque::new(),
            delivery: Delivery::default(),
            tries: RetryState::default(),
            retry_ms: None,
            backoff_ms: None,
            last_put_ms: now_ms,
        })
    }

    /// Converts the oldest queued batch and passes it to the sink task's `put`. After a retriable
    /// error in either step, schedules a retry.
    fn deliver(&mut self, now_ms: i64, events: &mut Vec<Event>) -> Result<()> {
        self.retry_ms = None;
        if let Err(error) = self.convert(now_ms, events) {
            // Flush the earlier records, so that the next task starts at the bad one. Its error
            // takes precedence over any from the flush.
            if self.put(now_ms).is_ok() {
                self.act_on_requests(events)
                    .and_then(|()| self.flush(None, events))
                    .ok();
            }
            return Err(error);
        }

        if self.retry_ms.is_some() {
            return Ok(());
        }

        let outcome = self.put(now_ms);
        self.act_on_requests(events)?;
        match outcome {
            Ok(()) => {
                (self.tries, self.delivery) = Default::default();
                events.extend(
                    self.queue
                        .pop_front_if(|batch| batch.is_empty())
                        .map(|_| Event::Taken),
                );
            }
            Err(error) if error.kind == ErrorKind::Retriable => {
                let due_ms = self.policy.task_retry_ms(&mut self.tries, now_ms);
                self.retry_ms = Some(
                    self.backoff_ms
                        .take()
                        .map_or(due_ms, |pause| now_ms.saturating_add(pause)),
                );
                events.push(Event::Retrying(error));
            }
            Err(error) => return Err(self.with_batch_context(error)),
        }
        Ok(())
    }

    /// Prepares the sink task's next `put` by running the converters and transforms on the oldest
    /// batch of consumed records. Stops at `PUT_BYTES_MAX`, or at a record that must be retried.
    fn convert(&mut self, now_ms: i64, events: &mut Vec<Event>) -> Result<()> {
        self.delivery
            .records
            .reserve(self.queue.front().map_or(0, VecDeque::len));
        while self.delivery.bytes < PUT_BYTES_MAX
            && let Some(consumed) = self.queue.front_mut().and_then(VecDeque::pop_front)
        {
            if self.paused.contains(&consumed.partition) {
                // It was fetched before the pause, and is fetched again after it.
                self.seek(consumed.partition, consumed.offset, events);
                continue;
            }

            let record = match self.chain.decode(&consumed) {
                Ok(None) => {
                    self.context.count(FILTERED, 1);
                    None
                }
                Ok(record) => record,
                Err(failure) => {
                    self.retry_ms = self.policy.step_retry_ms(&failure, &mut self.tries, now_ms);
                    if self.retry_ms.is_some() {
                        self.queue[0].push_front(consumed);
                        events.push(Event::Retrying(failure.error));
                        return Ok(());
                    }
                    self.handle_failure(&failure, &consumed, events)?;
                    None
                }
            };

            self.tries = RetryState::default();
            let offsets = &mut self.delivery.offsets;
            if let Some(next) = offsets.get_mut(&consumed.partition) {
                *next = consumed.offset + 1;
            } else {
                offsets.insert(consumed.partition.clone(), consumed.offset + 1);
            }

            if let Some(record) = record {
                let parts = record
                    .headers
                    .iter()
                    .map(|header| &header.data)
                    .chain([&record.key, &record.value]);
                self.delivery.bytes += parts.map(|part| part.value.weight()).sum::<usize>();

                let consumed_copy = self
                    .policy
                    .needs_originals()
                    .then(|| Arc::new(consumed.clone()));
                let original_partition = consumed.partition;
                let original_offset = consumed.offset;
                let record = SinkRecord {
                    record,
                    original_partition,
                    original_offset,
                    consumed: consumed_copy,
                };
                self.delivery.records.push(record);
            }
        }
        Ok(())
    }

    /// Passes the converted records to the task's `put`, and on success advances the current
    /// offsets past them.
    fn put(&mut self, now_ms: i64) -> Result<()> {
        self.last_put_ms = now_ms;
        self.task.put(&self.delivery.records)?;
        self.delivery.records.clear();
        self.current.append(&mut self.delivery.offsets);
        Ok(())
    }

    /// Applies the error policy to a bad record, which either skips it or fails the task. In both
    /// cases the record goes to the dead letter queue, if there is one.
    fn handle_failure(
        &self,
        failure: &Failure,
        consumed: &ConsumedRecord,
        events: &mut Vec<Event>,
    ) -> Result<()> {
        let ConsumedRecord {
            partition,
            offset,
            timestamp,
            key,
            value,
            headers,
        } = consumed.clone();
        let TopicPartition { topic, partition } = partition;
        let place = RecordLocation {
            topic: topic.clone(),
            partition: Some(partition.to_string()),
            offset: Some(offset.to_string()),
        };

        let timestamp = timestamp.filter(|timestamp| *timestamp >= 0);
        let original = ProducedRecord {
            topic,
            partition: None,
            timestamp,
            key,
            value,
            headers,
        };

        // As in Java, a record that fails the task also goes to the dead letter queue.
        if let Some(letter) = self.policy.dead_letter(failure, &place, original) {
            events.push(Event::DeadLetters(vec![letter]));
        }
        events.push(
            self.policy
                .skip_or_fail(failure, &place, consumed.value.as_ref())?,
        );
        Ok(())
    }

    /// Prefixes a record error from the task's `put` with the batch's size and its first record's
    /// topic, partition and offset. Such an error does not say which record was bad. Other errors
    /// are unchanged.
    fn with_batch_context(&self, error: Error) -> Error {
        let records = &self.delivery.records;
        let (Some(first), ErrorKind::Record) = (records.first(), error.kind) else {
            return error;
        };
        let TopicPartition { topic, partition } = &first.original_partition;
        let message = format!(
            "TASK_PUT failed in {} records that begin at topic {topic}, partition {partition}, offset {}: {}",
            records.len(),
            first.original_offset,
            error.message
        );
        Error { message, ..error }
    }

    /// Calls the sink task's `pre_commit` for `partitions`, or for all partitions if that is
    /// `None`. Appends an event with the offsets that may be committed to `events`.
    fn flush(
        &mut self,
        partitions: Option<&[TopicPartition]>,
        events: &mut Vec<Event>,
    ) -> Result<()> {
        let mut current = self.current.clone();
        current.retain(|partition, _| {
            partitions.is_none_or(|partitions| partitions.contains(partition))
        });
        let allowed = if current.is_empty() {
            Ok(SinkOffsets::new())
        } else {
            self.task.pre_commit(&current)
        };

        // Emit the dead letters reported during the flush before their offsets.
        self.apply_task_requests(events)?;
        let mut allowed = allowed?;
        allowed.retain(|partition, offset| {
            current.contains_key(partition)
                && self
                    .current
                    .get(partition)
                    .is_some_and(|next| *offset <= *next)
        });
        events.push(Event::Flushed(allowed));
        Ok(())
    }

    /// Closes the partitions in the task and drops their state, flushing first unless they were
    /// `lost`.
    fn close(
        &mut self,
        partitions: Vec<TopicPartition>,
        lost: bool,
        events: &mut Vec<Event>,
    ) -> Result<()> {
        if lost {
            events.push(Event::Flushed(SinkOffsets::new()));
        } else {
            self.flush(Some(&partitions), events)?;
        }

        self.task.close(&partitions)?;
        for partition in &partitions {
            self.discard(partition);
            self.open.remove(partition);
            self.paused.remove(partition);
            self.current.remove(partition);
            self.context.topics().remove(partition);
        }

        self.apply_task_requests(events)?;
        events.push(Event::Closed(partitions));
        Ok(())
    }

    /// Records the offset from which the sink task consumes `partition`, unless it has a position
    /// already. If the topic was recreated, the task first closes and reopens the partition, and
    /// the old position is discarded.
    fn set_start_offset(
        &mut self,
        partition: TopicPartition,
        offset: i64,
        topic: &TopicInfo,
    ) -> Result<()> {
        let before = self
            .context
            .topics()
            .insert(partition.clone(), topic.clone());
        if before.is_some_and(|before| before.id != topic.id) {
            self.task
                .pre_commit(&self.current.remove_entry(&partition).into_iter().into_map())?;
            self.task.close(std::slice::from_ref(&partition))?;
            self.task.open(std::slice::from_ref(&partition))?;
        }
        self.current.entry(partition).or_insert(offset);
        Ok(())
    }

    /// Handles a record that the sink task has reported as bad, by skipping it or failing, as the
    /// error policy says. Repeated reports of the same record are ignored.
    fn handle_errant_record(
        &mut self,
        consumed: &ConsumedRecord,
        failure: &Failure,
        events: &mut Vec<Event>,
    ) -> Result<()> {
        let ConsumedRecord {
            partition,
            offset,
            key,
            value,
            ..
        } = consumed.clone();
        if self
            .delivery
            .reported
            .insert((partition, offset, [key, value]))
        {
            self.handle_failure(failure, consumed, events)?;
        }
        Ok(())
    }

    /// Drops a partition's records that the task has not yet accepted.
    fn discard(&mut self, partition: &TopicPartition) {
        for batch in &mut self.queue {
            batch.retain(|record| record.partition != *partition);
        }
        self.delivery
            .records
            .retain(|record| record.original_partition != *partition);
        self.delivery.offsets.remove(partition);
    }

    /// Drops the partition's queued records and asks the worker to fetch from `offset`.
    fn seek(&mut self, partition: TopicPartition, offset: i64, events: &mut Vec<Event>) {
        for batch in &mut self.queue {
            batch.retain(|record| record.partition != partition);
        }
        *self.seeks.entry(partition.clone()).or_default() += 1;
        events.push(Event::Seek(partition, offset));
    }

    /// Handles the requests that the sink task has made through its context, then flushes the task
    /// if one of them requires it.
    fn act_on_requests(&mut self, events: &mut Vec<Event>) -> Result<()> {
        if self.apply_task_requests(events)? {
            self.flush(None, events)
        } else {
            Ok(())
        }
    }

    /// Carries out the sink task's requests, such as seeks and pauses. Returns whether the task
    /// asked for an offset commit, which the caller must perform.
    fn apply_task_requests(&mut self, events: &mut Vec<Event>) -> Result<bool> {
        let mut wants_commit = false;
        for request in self.context.take_requests() {
            match request {
                Request::Seek(partition, offset)
                    if self.open.contains(&partition) && offset >= 0 =>
                {
                    self.discard(&partition);
                    self.current.insert(partition.clone(), offset);
                    self.seek(partition, offset, events);
                }
                Request::Pause(partition) => {
                    self.paused.extend(self.open.get(&partition).cloned());
                    events.push(Event::PausePartition(partition));
                }
                Request::Resume(partition) => {
                    self.paused.remove(&partition);
                    events.push(Event::ResumePartition(partition));
                }
                Request::Commit => wants_commit = true,
                Request::Backoff(pause_ms) => self.backoff_ms = Some(pause_ms),
                Request::Report(consumed, failure) => {
                    self.handle_errant_record(&consumed, &failure, events)?;
                }
                Request::ReportCopy(copy, failure) => {
                    let SinkRecord {
                        record,
                        original_partition: partition,
                        original_offset: offset,
                        ..
                    } = *copy;
                    let ProducedRecord {
                        timestamp,
                        key,
                        value,
                        headers,
                        ..
                    } = self
                        .chain
                        .serialize(record)
                        .map_err(|failure| failure.error)?;

                    self.handle_errant_record(
                        &ConsumedRecord {
                            partition,
                            offset,
                            timestamp,
                            key,
                            value,
                            headers,
                        },
                        &failure,
                        events,
                    )?;
                }
                Request::Seek(..) | Request::EndTransaction(_) | Request::SaveOffset(_) => {}
            }
        }
        Ok(wants_commit)
    }
}

impl RunningJob for SinkPipeline {
    fn handle(&mut self, command: Command, now_ms: i64, events: &mut Vec<Event>) -> Result<()> {
        match command {
            Command::Pause | Command::Resume => self.is_paused = command == Command::Pause,
            Command::Open(partitions) => {
                self.open.extend(partitions.iter().cloned());
                self.task.open(&partitions)?;
                self.act_on_requests(events)?;
                events.push(Event::Opened);
            }
            Command::Position {
                partition,
                offset,
                topic,
            } => {
                self.set_start_offset(partition, offset, &topic)?;
                self.act_on_requests(events)?;
            }
            Command::Put(mut records) => {
                if !self.seeks.is_empty() {
                    records.retain(|record| !self.seeks.contains_key(&record.partition));
                }
                self.queue.push_back(records.into());
                if self.queue.len() == 1 && self.retry_ms.is_none() && !self.is_paused {
                    self.deliver(now_ms, events)?;
                }
            }
            Command::Flush => self.flush(None, events)?,
            Command::Close { partitions, lost } => self.close(partitions, lost, events)?,
            Command::Sought(partition) => {
                if let Some(count @ 2..) = self.seeks.remove(&partition) {
                    self.seeks.insert(partition, count - 1);
                }
            }
            _ => {}
        }
        Ok(())
    }

    fn deadline_ms(&self) -> Option<i64> {
        let idle_ms = if self.queue.is_empty() {
            IDLE_PUT_INTERVAL_MS
        } else {
            0
        };
        (!self.is_paused).then(|| self.retry_ms.unwrap_or(self.last_put_ms + idle_ms))
    }

    fn work(&mut self, now_ms: i64, events: &mut Vec<Event>) -> Result<()> {
        self.deliver(now_ms, events)
    }
}
