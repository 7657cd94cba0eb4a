//! The dead letters of a share group's records, as a batch for their topic (KIP-1191).

use std::task::Poll;

use bytes::Bytes;
use ottla_log::{FetchIsolation, LogError, LogStore};
use ottla_protocol::ErrorCode;
use ottla_record::{BatchBuilder, BatchOptions, Record, estimate_size_upper_bound};

use super::in_flight::{DeadLetterCause, InFlight};
use crate::effect::Cx;
use crate::partition::log_dir::PartitionMessage;
use crate::partition::{Partition, RemoteReadContext};
use crate::remote::reader::RemoteReadParams;

/// The size limit of a batch with several dead letters, in bytes.
const BATCH_BYTES_MAX: usize = 256 << 10;
/// The most log batches read for one batch of dead letters, since the reads block the shard.
const READS_MAX: usize = 64;

/// The settings for building the records that are written to a share group's dead-letter topic.
pub(crate) struct DeadLetterFormat<'a> {
    pub group: &'a str,
    pub delivery_count_limit: i32,
    pub(crate) copies_records: bool,
    /// `max.message.bytes` of the dead-letter topic.
    pub bytes_max: usize,
}

impl<S: LogStore> Partition<S> {
    /// Builds the next batch for a share group's dead-letter topic from the undeliverable records
    /// in `window`. Returns it with their original offsets. If a record is gone, unreadable or too
    /// large for that topic, its dead letter has only headers.
    pub(crate) fn build_dead_letter_batch(
        &mut self,
        cx: &mut Cx<'_, S, impl PartitionMessage>,
        mut remote: RemoteReadContext<'_>,
        window: &InFlight,
        format: &DeadLetterFormat<'_>,
    ) -> Result<(Bytes, Vec<i64>), ErrorCode> {
        let mut batch = BatchBuilder::new(BatchOptions::default());
        let mut offsets = Vec::new();
        let mut records = None;
        let mut read_end = self.log_start_offset();
        let mut reads = 0;
        for (offset, deliveries, cause) in window.pending_dead_letters() {
            if format.copies_records && offset >= read_end {
                reads += 1;
                if reads > READS_MAX {
                    break;
                }

                let read = if self.is_remote(offset) {
                    match self.remote_records(
                        cx,
                        &mut remote,
                        RemoteReadParams::batch_at(offset, FetchIsolation::HighWatermark),
                    ) {
                        Poll::Ready(read) => read
                            .ok()
                            .flatten()
                            .and_then(|read| ottla_record::batches(&read.bytes).next()?.ok()),
                        Poll::Pending if offsets.is_empty() => {
                            return Err(ErrorCode::OffsetNotAvailable);
                        }
                        Poll::Pending => break,
                    }
                } else {
                    self.batch_of(cx, offset)
                        .map_err(|error| self.handle_log_error(cx, &error))?
                };

                read_end = read
                    .as_ref()
                    .map_or(offset, |batch| batch.header().next_offset());
                records = read.and_then(|batch| {
                    Some(batch.records(cx.compressors).ok()?.flatten().peekable())
                });
            }

            let mut passed =
                std::iter::from_fn(|| records.as_mut()?.next_if(|record| record.offset <= offset));
            let Record { key, value, .. } = passed
                .find(|record| record.offset == offset)
                .unwrap_or_default();
            let is_rejected = cause.map_or(
                i32::from(deliveries) < format.delivery_count_limit,
                |cause| cause == DeadLetterCause::Rejected,
            );
            let message = if is_rejected {
                "Offset rejected by client."
            } else {
                "Offset delivery count exceeded the threshold."
            };
            let headers: [(&str, &str); 6] = [
                ("__dlq.errors.topic", &self.name.topic),
                ("__dlq.errors.partition", &self.name.partition.to_string()),
                ("__dlq.errors.offset", &offset.to_string()),
                ("__dlq.errors.group", format.group),
                ("__dlq.errors.delivery.count", &deliveries.to_string()),
                ("__dlq.errors.message", message),
            ];

            let headers = headers.map(|(name, text)| (name.as_bytes(), Some(text.as_bytes())));
            let mut key = key.as_deref();
            let mut value = value.as_deref();
            if estimate_size_upper_bound(key, value, &headers) > format.bytes_max {
                key = None;
                value = None;
            }

            if !batch.has_room_for(
                format.bytes_max.min(BATCH_BYTES_MAX),
                cx.now.wall,
                key,
                value,
                &headers,
            ) {
                break;
            }
            batch.append(cx.now.wall, key, value, &headers);
            offsets.push(offset);
        }
        Ok((batch.build(cx.compressors), offsets))
    }

    /// Reads the batch that holds `offset`, or else the next one. Returns `None` if there is no
    /// such batch.
    fn batch_of(
        &mut self,
        cx: &mut Cx<'_, S, impl PartitionMessage>,
        offset: i64,
    ) -> Result<Option<ottla_record::Batch>, LogError> {
        let read = match self
            .log
            .read(cx.store, offset, 1, FetchIsolation::LogEnd, true, None)
        {
            Err(LogError::OffsetOutOfRange { .. }) => return Ok(None),
            read => read?,
        };
        let bytes = read
            .records
            .map(|slice| cx.store.read_slice(&slice))
            .transpose()?;
        Ok(bytes.and_then(|bytes| ottla_record::batches(&bytes).next()?.ok()))
    }
}
