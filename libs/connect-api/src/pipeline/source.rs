//! The pipeline of a source: polls within the credit, and turns each poll into a batch of bytes.

use std::collections::{HashSet, VecDeque};
use std::mem::take;

use bytes::Bytes;
use ottla_formats::java;

use super::failure::{Failure, Policy, RecordLocation, RetryState};
use super::steps::Chain;
use crate::context::Request;
use crate::host::{
    Command, Event, FILTERED, PipelineInputs, ProducedRecord, RunningJob, SOURCE_CREDIT_BATCHES,
    SOURCE_CREDIT_BYTES, SourceBatch,
};
use crate::record::EarlyOutcome;
use crate::{
    Boundary, Context, Converter, ErrorKind, Fields, Record, Result, SchemaAndValue, SourceOffset,
    SourceRecord, SourceTask, Value, Written,
};

/// The credit that a record uses on top of its size, so that empty records are bounded too.
const RECORD_OVERHEAD_BYTES: usize = 64;
/// The interval of `while_paused` calls. A stopping task is paused too, and saves its last offsets
/// within this time.
const PAUSED_CALL_INTERVAL_MS: i64 = 3_000;

/// A running source task with its transforms, converters and error policy. It turns each poll into
/// a batch to produce, and limits how much is unacknowledged.
pub(crate) struct SourcePipeline {
    task: Box<dyn SourceTask>,
    chain: Chain,
    policy: Policy,
    context: Context,
    /// Writes the keys and values of dead letters.
    json: Box<dyn Converter>,
    /// Whether `transaction.boundary=connector` is set.
    has_boundaries: bool,
    is_paused: bool,
    paused_call_ms: Option<i64>,
    /// The polled records that are not yet converted, kept while a step awaits its retry.
    polled: VecDeque<SourceRecord>,
    batch: SourceBatch,
    receipt: UnacknowledgedBatch,
    unacknowledged: VecDeque<UnacknowledgedBatch>,
    unacknowledged_bytes: usize,
    /// The number of oldest unacknowledged batches whose credit was returned early.
    released: usize,
    tries: RetryState,
    due_ms: i64,
}

/// The size of a source batch and the outcome of each polled record in it, kept until the worker
/// acknowledges the batch.
#[derive(Default)]
struct UnacknowledgedBatch {
    bytes: usize,
    /// The outcome of each record that the task returned.
    fates: Vec<RecordOutcome>,
    /// Some record has no offset of its own, and relies on that of a later one.
    lacks_offsets: bool,
}

/// The outcome of a polled source record: produced to its topic, sent to the dead letter queue, or
/// dropped.
#[derive(Clone, Copy)]
enum RecordOutcome {
    Produced,
    DeadLetter,
    Dropped,
}

impl SourcePipeline {
    /// Creates the pipeline for a source task. `json` is the converter that serialises failed
    /// records for the dead letter queue.
    pub(crate) fn new(
        task: Box<dyn SourceTask>,
        parts: PipelineInputs<'_>,
        json: Box<dyn Converter>,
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
            json,
            has_boundaries: common.string("transaction.boundary") == "connector",
            is_paused: false,
            paused_call_ms: None,
            polled: VecDeque::new(),
            batch: SourceBatch::default(),
            receipt: UnacknowledgedBatch::default(),
            unacknowledged: VecDeque::new(),
            unacknowledged_bytes: 0,
            released: 0,
            tries: RetryState::default(),
            due_ms: i64::MIN,
        })
    }

    /// Transforms and serialises the polled records. Returns `false` if a transform or converter
    /// awaits a retry.
    fn convert(&mut self, now_ms: i64, events: &mut Vec<Event>) -> Result<bool> {
        self.batch.records.reserve(self.polled.len());
        while let Some(SourceRecord {
            record,
            source_offset,
            boundary,
            verdict,
        }) = self.polled.pop_front()
        {
            let topic = record.topic.clone();
            let original = self.policy.needs_originals().then(|| record.clone());
            let may_retry = verdict.is_none();
            let encoded = match verdict {
                None => {
                    let of_poll = || self.polled.back()?.source_offset.as_ref();
                    self.chain
                        .encode(record, source_offset.as_ref().or_else(of_poll))
                }
                Some(EarlyOutcome::Dropped) => Ok(None),
                Some(EarlyOutcome::Failed(failure)) => Err(failure),
            };
            let (fate, produced) = match encoded {
                Ok(None) => {
                    self.context.count(FILTERED, 1);
                    (RecordOutcome::Dropped, None)
                }
                Ok(produced) => (RecordOutcome::Produced, produced),
                Err(failure) => {
                    let retry_ms = self.policy.step_retry_ms(&failure, &mut self.tries, now_ms);
                    if let (Some(due_ms), Some(record), true) = (retry_ms, &original, may_retry) {
                        let record = record.clone();
                        self.polled.push_front(SourceRecord {
                            record,
                            source_offset,
                            boundary,
                            verdict: None,
                        });
                        self.due_ms = due_ms;
                        events.push(Event::Retrying(failure.error));
                        return Ok(false);
                    }

                    let json =
                        |fields: &Fields| serde_json::Value::Object(fields.clone()).to_string();
                    let partition = source_offset.as_ref().map(|at| json(&at.partition));
                    let offset = source_offset
                        .as_ref()
                        .and_then(|at| at.offset.as_ref())
                        .map(json);
                    let place = RecordLocation {
                        topic,
                        partition,
                        offset,
                    };
                    (
                        RecordOutcome::DeadLetter,
                        self.skip(&failure, &place, original, events)?,
                    )
                }
            };

            self.tries = RetryState::default();
            self.add(produced, fate, source_offset);
            if boundary.is_some() && self.has_boundaries {
                self.flush_batch(boundary, events);
            }
        }
        Ok(true)
    }

    /// Skips a bad record and returns its dead letter, if any. Fails if the error is not tolerated.
    fn skip(
        &mut self,
        failure: &Failure,
        place: &RecordLocation,
        original: Option<Record>,
        events: &mut Vec<Event>,
    ) -> Result<Option<ProducedRecord>> {
        let original = original.map(|record| self.serialize_dead_letter(record));
        let value = original.as_ref().and_then(|record| record.value.as_ref());
        match self.policy.skip_or_fail(failure, place, value) {
            Ok(skipped) => events.push(skipped),
            Err(error) => {
                // A record without an offset would be written again by the next task.
                if !self.receipt.lacks_offsets && !self.has_boundaries {
                    self.flush_batch(None, events);
                }
                return Err(error);
            }
        }
        Ok(original.and_then(|original| self.policy.dead_letter(failure, place, original)))
    }

    /// Serialises a failed record for the dead letter queue. The connector's converters are
    /// bypassed, since they may refuse the record. Strings and bytes stay as they are; other values
    /// become JSON.
    fn serialize_dead_letter(
        &mut self,
        Record {
            topic,
            key,
            value,
            timestamp,
            headers,
            ..
        }: Record,
    ) -> ProducedRecord {
        let mut bytes = |data: &SchemaAndValue| match &data.value {
            Value::Null => None,
            Value::Bytes(bytes) => Some(bytes.clone()),
            Value::String(text) => Some(Bytes::copy_from_slice(text.as_bytes())),
            value => {
                let text = |_| Some(java::to_string(data.schema.as_ref(), value).into());
                self.json.encode(&topic, data).unwrap_or_else(text)
            }
        };
        let key = bytes(&key);
        let value = bytes(&value);
        let headers = headers
            .into_iter()
            .map(|header| (header.key, bytes(&header.data)))
            .collect();
        ProducedRecord {
            topic,
            partition: None,
            timestamp,
            key,
            value,
            headers,
        }
    }

    /// Adds a polled source record and its source offset to the batch being built. `produced` is
    /// what to write to Kafka, or `None` if the record was dropped.
    fn add(
        &mut self,
        produced: Option<ProducedRecord>,
        fate: RecordOutcome,
        offset: Option<SourceOffset>,
    ) {
        self.receipt.fates.push(if produced.is_some() {
            fate
        } else {
            RecordOutcome::Dropped
        });
        self.receipt.bytes +=
            RECORD_OVERHEAD_BYTES + produced.as_ref().map_or(0, ProducedRecord::size);
        self.receipt.lacks_offsets |= offset.is_none();
        self.batch.records.extend(produced);

        if let Some(offset) = offset {
            self.batch
                .offsets
                .pop_if(|last| last.partition == offset.partition);
            self.batch.offsets.push(offset);
        }
    }

    /// Hands the source task's accumulated records to the worker, as one batch appended to
    /// `events`. An empty batch is skipped, unless `boundary` commits or aborts a transaction.
    fn flush_batch(&mut self, boundary: Option<Boundary>, events: &mut Vec<Event>) {
        if self.receipt.fates.is_empty() && self.batch.offsets.is_empty() && boundary.is_none() {
            return;
        }

        let SourceBatch {
            records, offsets, ..
        } = take(&mut self.batch);
        self.unacknowledged_bytes += self.receipt.bytes;
        self.unacknowledged.push_back(take(&mut self.receipt));
        events.push(Event::Batch(SourceBatch {
            records,
            offsets: last_of_each_partition(offsets),
            boundary,
        }));
    }

    /// Completes the oldest unacknowledged batch, and tells the task where each of its records was
    /// written.
    fn acknowledge(&mut self, written: Vec<Option<Written>>) -> Result<()> {
        let Some(receipt) = self.unacknowledged.pop_front() else {
            return Ok(());
        };
        self.unacknowledged_bytes -= receipt.bytes;
        self.released = self.released.saturating_sub(1);

        let mut written = written.into_iter();
        let of_record = |fate: &RecordOutcome| match fate {
            RecordOutcome::Produced => written.next().flatten(),
            RecordOutcome::DeadLetter => written.next().and(None),
            RecordOutcome::Dropped => None,
        };
        let of_records: Vec<_> = receipt.fates.iter().map(of_record).collect();
        if of_records.is_empty() {
            Ok(())
        } else {
            self.task.acknowledged(&of_records)
        }
    }
}

impl RunningJob for SourcePipeline {
    fn handle(&mut self, command: Command, now_ms: i64, events: &mut Vec<Event>) -> Result<()> {
        let outcome = match command {
            Command::Pause | Command::Resume => {
                self.is_paused = command == Command::Pause;
                self.paused_call_ms = self.is_paused.then_some(now_ms + PAUSED_CALL_INTERVAL_MS);
                Ok(())
            }
            Command::Flush => {
                if let Some(receipt) = self.unacknowledged.get_mut(self.released) {
                    self.unacknowledged_bytes -= take(&mut receipt.bytes);
                    self.released += 1;
                }
                Ok(())
            }
            Command::Acknowledged(written) => self.acknowledge(written),
            Command::Committed(offsets) => {
                self.context.store(&offsets);
                self.task.committed(&offsets)
            }
            _ => Ok(()),
        };

        match outcome {
            // No retry is needed: the next call of the same kind supersedes this one.
            Err(error) if error.kind == ErrorKind::Retriable => events.push(Event::Retrying(error)),
            other => other?,
        }
        Ok(())
    }

    fn deadline_ms(&self) -> Option<i64> {
        let has_credit = self.unacknowledged.len() - self.released < SOURCE_CREDIT_BATCHES
            && self.unacknowledged_bytes < SOURCE_CREDIT_BYTES;
        if self.is_paused {
            self.paused_call_ms
        } else {
            has_credit.then_some(self.due_ms)
        }
    }

    fn work(&mut self, now_ms: i64, events: &mut Vec<Event>) -> Result<()> {
        if self.is_paused {
            self.paused_call_ms = self
                .task
                .while_paused()
                .then_some(now_ms + PAUSED_CALL_INTERVAL_MS);
            return Ok(());
        }

        if self.polled.is_empty() {
            match self.task.poll() {
                Ok(records) => self.polled = records.into(),
                Err(error) if error.kind == ErrorKind::Retriable => {
                    self.due_ms = self.policy.task_retry_ms(&mut self.tries, now_ms);
                    events.push(Event::Retrying(error));
                    return Ok(());
                }
                Err(error) => return Err(error),
            }

            self.tries = RetryState::default();
            if self.polled.is_empty() {
                let idle_ms = i64::try_from(self.task.idle().as_millis()).unwrap_or(i64::MAX);
                self.due_ms = now_ms.saturating_add(idle_ms.max(1));
            }
        }

        if self.convert(now_ms, events)? {
            let mut boundary = None;
            for request in self.context.take_requests() {
                match request {
                    Request::SaveOffset(offset) => self.batch.offsets.push(offset),
                    Request::EndTransaction(end) if self.has_boundaries => boundary = Some(end),
                    _ => {}
                }
            }
            self.flush_batch(boundary, events);
        }
        Ok(())
    }
}

/// Keeps only the last offset of each source partition, preserving their order.
fn last_of_each_partition(mut offsets: Vec<SourceOffset>) -> Vec<SourceOffset> {
    if offsets.len() > 1 {
        let mut seen = HashSet::new();
        let mut is_last: Vec<bool> = offsets
            .iter()
            .rev()
            .map(|offset| seen.insert(&offset.partition))
            .collect();
        offsets.retain(|_| is_last.pop().unwrap_or(true));
    }
    offsets
}
