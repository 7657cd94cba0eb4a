//! Appending to a partition as its leader.

use bytes::Bytes;
use ottla_log::{AppendOrigin as LogOrigin, LogError, LogStore};
use ottla_protocol::{ErrorCode, Str};
use ottla_record::{
    AppendOrigin, ValidatedBatch, ValidationError, Walk, validate, validate_walked,
};

use super::Partition;
use crate::effect::Cx;
use crate::metrics::increment;
use crate::partition::api::{ProduceError, ProducePart, Produced, TxnEnd};
use crate::partition::log_dir::PartitionMessage;

/// The most rejected records that a batch's error message lists.
const SHOWN_RECORDS_MAX: usize = 3;

impl<S: LogStore> Partition<S> {
    /// Appends a client's batch. A duplicate batch gets the result of its first append.
    pub fn produce(
        &mut self,
        cx: &mut Cx<'_, S, impl PartitionMessage>,
        produce_version: i16,
        acks: i16,
        records: &Bytes,
    ) -> Result<Produced, ProduceError> {
        self.produce_with_summary(cx, produce_version, acks, records, None)
    }

    /// Validates and appends a producer's batch, like [`Partition::produce`]. The optional `Walk`
    /// summarises an earlier scan of the records, which saves scanning them again.
    pub(crate) fn produce_with_summary(
        &mut self,
        cx: &mut Cx<'_, S, impl PartitionMessage>,
        produce_version: i16,
        acks: i16,
        records: &Bytes,
        walk: Option<Walk>,
    ) -> Result<Produced, ProduceError> {
        increment(&mut self.meters.produce_requests, 1);
        let produced = self.try_produce(cx, produce_version, acks, records, walk);
        if produced.is_err() {
            increment(&mut self.meters.failed_produce_requests, 1);
        }
        produced
    }

    /// Appends the batches of several Produce requests in one write, and returns a result for each.
    /// `parts` pairs each batch with its request's version. Returns `None`, appending nothing, if
    /// they need handling one by one, as when one is invalid or a duplicate.
    pub(crate) fn produce_together<'a>(
        &mut self,
        cx: &mut Cx<'_, S, impl PartitionMessage>,
        parts: impl Iterator<Item = (i16, &'a ProducePart)>,
    ) -> Option<Vec<Result<Produced, ProduceError>>> {
        self.check_leader().ok()?;
        self.check_writable().ok()?;
        if self.has_too_few_in_sync() {
            return None;
        }

        let batches: Vec<_> = parts
            .map(|(version, part)| {
                self.validate_batch(cx, version, &part.records, part.walk)
                    .ok()
            })
            .collect::<Option<_>>()?;
        let count = batches.len() as u64;

        let to_append = Vec::from_iter(batches.iter().map(Into::into));
        let appended = match self.append_validated(cx, LogOrigin::Client, &to_append) {
            Ok(info) if !info.is_duplicate => Ok(info),
            // Something may have been written, so the batches must not be tried one by one.
            Err(error @ (LogError::Store(_) | LogError::HalfDone(_))) => {
                let code = self.handle_log_error(cx, &error);
                increment(&mut self.meters.failed_produce_requests, count);
                Err(self.produce_error(code))
            }
            _ => return None,
        };
        increment(&mut self.meters.produce_requests, count);

        let mut records_before = 0_i64;
        let answer = |batch: &ValidatedBatch| {
            let info = appended.clone()?;
            let base_offset = info.first_offset.saturating_add(records_before);
            records_before = records_before.saturating_add(batch.header().records_count.into());
            Ok(Produced {
                base_offset,
                log_append_time: info.log_append_time,
                log_start_offset: info.log_start_offset,
            })
        };
        Some(batches.iter().map(answer).collect())
    }

    /// Validates a client's batch and appends it. Fails if the replica is not a writable leader, or
    /// if its ISR is too small for `acks=all`.
    fn try_produce(
        &mut self,
        cx: &mut Cx<'_, S, impl PartitionMessage>,
        produce_version: i16,
        acks: i16,
        records: &Bytes,
        walk: Option<Walk>,
    ) -> Result<Produced, ProduceError> {
        self.check_leader().map_err(ProduceError::of)?;
        self.check_writable().map_err(ProduceError::of)?;
        if acks == -1 && self.has_too_few_in_sync() {
            return Err(self.produce_error(ErrorCode::NotEnoughReplicas));
        }

        let batch = self
            .validate_batch(cx, produce_version, records, walk)
            .map_err(|error| self.invalid_batch_error(&error))?;
        let info = self
            .append_validated(cx, LogOrigin::Client, &[(&batch).into()])
            .map_err(|error| {
                let code = self.handle_log_error(cx, &error);
                self.produce_error(code)
            })?;
        Ok(Produced {
            base_offset: info.first_offset,
            log_append_time: info.log_append_time,
            log_start_offset: info.log_start_offset,
        })
    }

    /// Validates a client's batch by the topic's rules.
    fn validate_batch(
        &self,
        cx: &Cx<'_, S, impl PartitionMessage>,
        produce_version: i16,
        records: &Bytes,
        walk: Option<Walk>,
    ) -> Result<ValidatedBatch, ValidationError> {
        let origin = AppendOrigin::Client { produce_version };
        let rules = (&self.rules, self.config.max_decompressed_message_bytes);
        validate_walked((records, walk), origin, rules, cx.now.wall, cx.compressors)
    }

    /// Appends a batch of a coordinator's records, and returns its base offset. As with `acks=all`,
    /// it fails if the ISR is too small.
    pub fn append(
        &mut self,
        cx: &mut Cx<'_, S, impl PartitionMessage>,
        records: &Bytes,
    ) -> Result<i64, ErrorCode> {
        self.check_leader()?;
        self.check_writable()?;
        if self.has_too_few_in_sync() {
            return Err(ErrorCode::NotEnoughReplicas);
        }

        let origin = AppendOrigin::Coordinator;
        let batch = validate(records, origin, &self.rules, cx.now.wall, cx.compressors)
            .map_err(|error| error.error_code())?;
        let info = self
            .append_validated(cx, LogOrigin::Coordinator, &[(&batch).into()])
            .map_err(|error| self.handle_log_error(cx, &error))?;
        Ok(info.first_offset)
    }

    /// Appends the marker that ends a transaction. Returns its offset.
    pub(crate) fn write_txn_marker(
        &mut self,
        cx: &mut Cx<'_, S, impl PartitionMessage>,
        end: TxnEnd,
    ) -> Result<i64, ErrorCode> {
        let TxnEnd {
            producer_id,
            producer_epoch,
            marker,
            transaction_version,
        } = end;
        self.check_leader()?;
        if self.has_too_few_in_sync() {
            return Err(ErrorCode::NotEnoughReplicas);
        }
        if transaction_version >= 2 && !self.is_valid_marker_epoch(producer_id, producer_epoch) {
            return Err(ErrorCode::InvalidProducerEpoch);
        }

        let batch = marker.batch(producer_id, producer_epoch, cx.now.wall, self.leader_epoch);
        self.append(cx, &batch)
    }

    /// Tells whether a commit or abort marker may carry `producer_epoch`. Under KIP-890, ending a
    /// transaction bumps the epoch, so the marker's must exceed the producer's current one. An
    /// equal epoch is accepted for a retried marker, or at `i16::MAX`.
    fn is_valid_marker_epoch(&self, producer_id: i64, producer_epoch: i16) -> bool {
        let Some(producer) = self.log.producers().producer(producer_id) else {
            return true;
        };
        let is_repeated = producer.current_txn_first_offset.is_none() || producer_epoch == i16::MAX;
        producer_epoch > producer.producer_epoch
            || (producer_epoch == producer.producer_epoch && is_repeated)
    }

    /// Appends already validated batches as the leader. Unless they are duplicates, it updates the
    /// metrics and tries to advance the high watermark.
    fn append_validated(
        &mut self,
        cx: &mut Cx<'_, S, impl PartitionMessage>,
        origin: LogOrigin,
        batches: &[ottla_log::AppendBatch<'_>],
    ) -> Result<ottla_log::LogAppendInfo, LogError> {
        let info =
            self.log
                .append_as_leader(cx.store, cx.now, self.leader_epoch, origin, batches)?;
        if info.is_duplicate {
            return Ok(info);
        }

        let last_offset_delta = info.last_offset.saturating_sub(info.first_offset);
        let records = u64::try_from(last_offset_delta.saturating_add(1)).unwrap_or(0);
        increment(&mut self.meters.messages_in, records);
        increment(&mut self.meters.bytes_in, info.size);
        self.trace_append(cx, &info, info.size);
        self.commit(cx);
        Ok(info)
    }

    /// Builds a produce error. As in Kafka, it carries the log start offset unless the batch is too
    /// large or corrupt, or storage has failed.
    fn produce_error(&self, code: ErrorCode) -> ProduceError {
        let tells_start = !matches!(
            code,
            ErrorCode::MessageTooLarge
                | ErrorCode::RecordListTooLarge
                | ErrorCode::CorruptMessage
                | ErrorCode::KafkaStorageError
        );
        let log_start_offset = if tells_start {
            self.log.log_start_offset()
        } else {
            -1
        };
        ProduceError {
            log_start_offset,
            ..ProduceError::of(code)
        }
    }

    /// Converts a validation error to a Produce error, with a message for each rejected record.
    fn invalid_batch_error(&self, error: &ValidationError) -> ProduceError {
        let refused = self.produce_error(error.error_code());
        let records: Vec<(i32, Option<Str>)> = error
            .rejected_records()
            .iter()
            .map(|record| {
                let sentence = Str::from(record.sentence(&self.name));
                (record.batch_index, Some(sentence))
            })
            .collect();

        // Only rejected records are explained.
        let message = (!records.is_empty()).then(|| rejection_message(refused.code, &records));
        ProduceError {
            message,
            records,
            ..refused
        }
    }
}

/// Returns Kafka's error message for a batch with rejected records.
fn rejection_message(code: ErrorCode, records: &[(i32, Option<Str>)]) -> Str {
    if code == ErrorCode::InvalidTimestamp {
        return "One or more records have been rejected due to invalid timestamp".into();
    }

    let shown = records
        .iter()
        .take(SHOWN_RECORDS_MAX)
        .map(|(index, sentence)| {
            let sentence = sentence.as_deref().unwrap_or_default();
            format!("RecordError(batchIndex={index}, message='{sentence}')")
        });
    let shown: Vec<String> = shown.collect();
    format!(
        "One or more records have been rejected due to {} record errors in total, \
         and only showing the first three errors at most: [{}]",
        records.len(),
        shown.join(", ")
    )
    .into()
}
