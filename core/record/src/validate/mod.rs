//! The leader's validation and conversion of a produced batch before the append.
//!
//! An uncompressed batch costs one pass for the checksum and one walk over its varints; nothing is
//! allocated. A compressed batch is decompressed for the walk and appended as it came, unless the
//! topic wants another codec.

mod error;
#[cfg(test)]
mod tests;

use bytes::Bytes;
pub use error::ValidationError;
pub(crate) use error::{REJECTED_RECORDS_MAX, RejectedRecord, RejectionReason};

use super::batch::Batch;
use super::builder::{BatchBuilder, BatchOptions};
use super::compression::{
    Compression, CompressionType, Compressors, DecompressError, DecompressionLimits,
    is_portable_lz4,
};
use super::entries::{Entry, entries};
use super::header::{BATCH_HEADER_SIZE, BatchHeader, MAGIC_V2, NO_TIMESTAMP, TimestampType};
use super::legacy;
use super::records::{RecordError, malformed_record, record_views, uncompressed_body};
use super::varint::varint_len;

/// The first Produce version that carries batches of format v2, and nothing else.
const PRODUCE_VERSION_BATCHES: i16 = 3;
/// The first Produce version that may carry zstd (KIP-110).
const PRODUCE_VERSION_ZSTD: i16 = 7;

/// A legacy message becomes smaller in a batch by no more than this factor.
const LEGACY_SHRINK_MAX: usize = 4;
/// The bytes of a message of format 1 besides its key and value.
const LEGACY_OVERHEAD: usize = 22;
/// The error for a record above the size limit. Kafka reports it as malformed, without its index.
const RECORD_TOO_LARGE: ValidationError =
    ValidationError::Records(RecordError::Malformed { index: 0 });

/// The topic settings that produced batches are validated against: size limit, compression,
/// timestamps and compaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BatchRules {
    /// `max.message.bytes`: the largest batch, header included.
    pub batch_bytes_max: usize,
    /// `compression.type` and its level; `None` keeps the producer's codec.
    pub compression: Option<Compression>,
    /// `message.timestamp.type`.
    pub timestamp_type: TimestampType,
    /// `message.timestamp.before.max.ms`.
    pub timestamp_before_max_ms: i64,
    /// `message.timestamp.after.max.ms`.
    pub timestamp_after_max_ms: i64,
    /// `cleanup.policy` contains `compact`: every record needs a key.
    pub is_compacted: bool,
}

impl Default for BatchRules {
    /// Kafka's defaults.
    fn default() -> Self {
        Self {
            batch_bytes_max: 1_048_588,
            compression: None,
            timestamp_type: TimestampType::CreateTime,
            timestamp_before_max_ms: i64::MAX,
            timestamp_after_max_ms: 3_600_000,
            is_compacted: false,
        }
    }
}

/// The source of an append, which decides the checks that apply.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AppendOrigin {
    /// A client, by a Produce request of this version. Control batches are not for clients.
    Client { produce_version: i16 },
    /// A coordinator or another part of the broker.
    Coordinator,
}

/// A produced batch that has passed validation, and may be appended once it is given its base
/// offset and leader epoch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ValidatedBatch {
    header: BatchHeader,
    body: Bytes,
    /// The first record with the largest timestamp, as an offset delta; under LogAppendTime the
    /// last record.
    pub(crate) max_timestamp_offset_delta: i32,
    /// True if the batch was re-encoded in another codec or format.
    pub(crate) is_rebuilt: bool,
}

impl ValidatedBatch {
    /// Returns the header, which is final except for leader epoch and base offset (still 0).
    pub fn header(&self) -> &BatchHeader {
        &self.header
    }

    /// Returns the bytes after the header: a slice of the request's frame unless the batch was
    /// rebuilt.
    pub fn body(&self) -> &Bytes {
        &self.body
    }

    /// Encodes the batch's header with the given base offset and leader epoch. The caller appends
    /// it to the log, followed by [`ValidatedBatch::body`].
    pub fn stamped(
        &self,
        base_offset: i64,
        partition_leader_epoch: i32,
    ) -> [u8; BATCH_HEADER_SIZE] {
        self.header.stamped(base_offset, partition_leader_epoch)
    }

    pub fn size_in_bytes(&self) -> usize {
        self.header.size_in_bytes()
    }
}

/// Validates the one batch that a Produce request may carry for a partition. A complete second
/// batch is an error, but an incomplete trailing batch is dropped. `now_ms` is the wall-clock time.
pub fn validate(
    records: &Bytes,
    origin: AppendOrigin,
    rules: &BatchRules,
    now_ms: i64,
    compressors: &Compressors,
) -> Result<ValidatedBatch, ValidationError> {
    validate_walked(
        (records, None),
        origin,
        (rules, i32::MAX),
        now_ms,
        compressors,
    )
}

/// Validates a producer's batch before it is appended. `walk` may hold the result of an earlier
/// scan of its records, which saves scanning them again. `record_bytes_max` is
/// `max.decompressed.message.bytes`, the size limit for each record of a compressed batch.
pub fn validate_walked(
    (records, walk): (&Bytes, Option<Walk>),
    origin: AppendOrigin,
    (rules, record_bytes_max): (&BatchRules, i32),
    now_ms: i64,
    compressors: &Compressors,
) -> Result<ValidatedBatch, ValidationError> {
    let mut entries = entries(records);
    let Some(first) = entries.next() else {
        return Err(ValidationError::NoBatch);
    };
    let Entry {
        size,
        magic,
        attributes,
    } = first?;

    if let AppendOrigin::Client { produce_version } = origin {
        if magic != MAGIC_V2 && produce_version >= PRODUCE_VERSION_BATCHES {
            return Err(ValidationError::UnexpectedMagic {
                magic,
                produce_version,
            });
        }
        if attributes.compression() == Some(CompressionType::Zstd)
            && produce_version < PRODUCE_VERSION_ZSTD
        {
            return Err(ValidationError::UnsupportedCompression);
        }
    }

    if magic != MAGIC_V2 {
        return Validation {
            rules,
            record_bytes_max,
            now_ms,
            compressors,
        }
        .convert(records);
    }

    if entries.next().transpose()?.is_some() {
        return Err(ValidationError::MoreThanOneBatch);
    }
    if size < BATCH_HEADER_SIZE {
        return Err(ValidationError::Corrupt);
    }

    let batch = Batch::read(records)?;
    check_envelope(&batch, origin, rules)?;
    check_header(batch.header(), origin)?;
    Validation {
        rules,
        record_bytes_max,
        now_ms,
        compressors,
    }
    .validate_batch(&batch, walk)
}

/// Checks a batch's base offset, size, checksum and codec, before its contents are trusted.
fn check_envelope(
    batch: &Batch,
    origin: AppendOrigin,
    rules: &BatchRules,
) -> Result<(), ValidationError> {
    let &BatchHeader {
        base_offset,
        attributes,
        ..
    } = batch.header();
    if base_offset != 0 && matches!(origin, AppendOrigin::Client { .. }) {
        return Err(ValidationError::BaseOffset { base_offset });
    }

    let size_in_bytes = batch.size_in_bytes();
    if size_in_bytes > rules.batch_bytes_max {
        return Err(ValidationError::TooLarge {
            size_in_bytes,
            batch_bytes_max: rules.batch_bytes_max,
        });
    }

    batch.check_crc()?;
    attributes
        .compression()
        .map(drop)
        .ok_or(ValidationError::UnknownCompression)
}

/// Checks that a batch's record count is positive and matches its last offset delta. Unless a
/// coordinator wrote the batch, also refuses a control batch, and a producer id with a negative
/// sequence number.
fn check_header(header: &BatchHeader, origin: AppendOrigin) -> Result<(), ValidationError> {
    let &BatchHeader {
        records_count,
        last_offset_delta,
        base_sequence,
        ..
    } = header;

    if records_count <= 0
        || i64::from(last_offset_delta).saturating_add(1) != i64::from(records_count)
    {
        return Err(ValidationError::Count {
            records_count,
            last_offset_delta,
        });
    }

    if origin == AppendOrigin::Coordinator {
        return Ok(());
    }
    if header.is_control() {
        return Err(ValidationError::ControlBatch);
    }
    if header.has_producer_id() && base_sequence < 0 {
        return Err(ValidationError::Sequence { base_sequence });
    }
    Ok(())
}

/// The rules, time and codecs with which a produced batch is validated.
struct Validation<'a> {
    rules: &'a BatchRules,
    record_bytes_max: i32,
    now_ms: i64,
    compressors: &'a Compressors,
}

/// A summary of a batch's records for validation: their timestamp range, the largest record's size,
/// and whether all have keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Walk {
    min_timestamp: i64,
    has_all_keys: bool,
    /// The size in bytes of the largest record, including its length field.
    record_bytes: usize,
    max_timestamp: i64,
    max_timestamp_offset_delta: i32,
}

impl Walk {
    const START: Self = Self {
        min_timestamp: i64::MAX,
        has_all_keys: true,
        record_bytes: 0,
        max_timestamp: NO_TIMESTAMP,
        max_timestamp_offset_delta: 0,
    };

    /// Decompresses a produced batch and scans its records, so that its later validation can reuse
    /// the result. This costly step needs no partition state, so it can run on any thread. Returns
    /// `None` on any problem, leaving the validation to report it.
    pub fn ahead(records: &Bytes, compressors: &Compressors) -> Option<Self> {
        let rules = &BatchRules {
            timestamp_after_max_ms: i64::MAX,
            ..BatchRules::default()
        };
        let batch = Batch::read(records)
            .ok()
            .filter(|batch| batch.size_in_bytes() <= rules.batch_bytes_max)?;

        // The limit is lower because these scans run in parallel, on unvalidated batches.
        let limits = DecompressionLimits {
            bytes_max: compressors.limits.bytes_max.min(8 << 20),
            ..compressors.limits
        };
        let compressors = &Compressors {
            limits,
            ..*compressors
        };
        Validation {
            rules,
            record_bytes_max: i32::MAX,
            now_ms: 0,
            compressors,
        }
        .validate_records(batch.header(), &batch.uncompressed_body(compressors).ok()?)
        .ok()
    }
}

impl Validation<'_> {
    /// Validates a batch's records, and keeps their bytes unless they must be recompressed. `ahead`
    /// is a summary of the records made in advance, which can save decompressing them here.
    fn validate_batch(
        &self,
        batch: &Batch,
        ahead: Option<Walk>,
    ) -> Result<ValidatedBatch, ValidationError> {
        let header = batch.header();
        let source = header
            .compression()
            .ok_or(ValidationError::UnknownCompression)?;
        let keeps_codec = self
            .rules
            .compression
            .is_none_or(|target| target.kind == source)
            || (header.is_control() && source == CompressionType::None);

        // A frame that Java cannot read would block the partition for its consumers.
        let keeps_bytes =
            keeps_codec && (source != CompressionType::Lz4 || is_portable_lz4(&batch.body()));
        let walk = if let Some(walk) =
            ahead.filter(|walk| keeps_bytes && self.accepts_all_records(header, walk))
        {
            walk
        } else {
            let uncompressed = uncompressed_body(header, &batch.body(), self.compressors)
                .map_err(|error| self.decompression_error(batch, source, error))?;
            let walk = self.validate_records(header, &uncompressed)?;
            if !keeps_bytes {
                return self.rebuild(header, &uncompressed, &walk);
            }
            walk
        };
        let timestamps = (self.rules.timestamp_type, self.max_timestamp(&walk));
        let header = BatchHeader {
            base_offset: 0,
            ..*header
        }
        .with_max_timestamp(timestamps.0, timestamps.1);

        Ok(ValidatedBatch {
            max_timestamp_offset_delta: self.max_timestamp_offset_delta(&header, &walk),
            header,
            body: batch.body(),
            is_rebuilt: false,
        })
    }

    /// Tells whether the largest record is within `max.decompressed.message.bytes`. The limit
    /// applies only to compressed batches, and excludes a record's length field.
    fn fits_record_limit(&self, header: &BatchHeader, walk: &Walk) -> bool {
        header.compression() == Some(CompressionType::None)
            || walk
                .record_bytes
                .saturating_sub(varint_len(self.record_bytes_max))
                <= self.record_bytes_max as usize
    }

    /// Tells whether `walk`, a precomputed summary of the batch's records, proves that they all
    /// meet the topic's rules on size, keys and timestamps.
    fn accepts_all_records(&self, header: &BatchHeader, walk: &Walk) -> bool {
        let key = walk.has_all_keys.then_some([].as_slice());
        self.fits_record_limit(header, walk)
            && [walk.min_timestamp, walk.max_timestamp]
                .into_iter()
                .all(|timestamp| {
                    timestamp >= 0
                        && self
                            .rejection_reason(key, None, timestamp, header.timestamp_type())
                            .is_none()
                })
    }

    /// Validates each record, and collects the batch's timestamp range and largest record size.
    fn validate_records(
        &self,
        header: &BatchHeader,
        uncompressed: &[u8],
    ) -> Result<Walk, ValidationError> {
        let mut walk = Walk::START;
        let mut rejected = Vec::new();
        for (index, record) in (0i32..).zip(record_views(uncompressed, header.records_count)) {
            let record = record.map_err(|error| self.validation_error(error))?;
            let timestamp = record.timestamp(header);
            if record.offset_delta != index {
                return Err(ValidationError::OffsetDelta {
                    batch_index: index,
                    offset_delta: record.offset_delta,
                });
            }

            walk.min_timestamp = walk.min_timestamp.min(timestamp);
            walk.record_bytes = walk.record_bytes.max(record.size_in_bytes);
            walk.has_all_keys &= record.key.is_some();
            if timestamp > walk.max_timestamp {
                walk.max_timestamp = timestamp;
                walk.max_timestamp_offset_delta = index;
            }

            if let Some(reason) =
                self.rejection_reason(record.key, record.value, timestamp, header.timestamp_type())
                && rejected.len() < REJECTED_RECORDS_MAX
            {
                rejected.push(RejectedRecord {
                    batch_index: index,
                    reason,
                });
            }
        }

        if !self.fits_record_limit(header, &walk) {
            return Err(RECORD_TOO_LARGE);
        }
        if rejected.is_empty() {
            Ok(walk)
        } else {
            Err(ValidationError::Rejected(rejected))
        }
    }

    /// Returns why a produced record must be rejected, or `None` if it is valid. It may lack a key
    /// in a compacted topic, or have an unacceptable timestamp. `sent` is the timestamp type that
    /// the producer gave.
    #[inline]
    fn rejection_reason(
        &self,
        key: Option<&[u8]>,
        value: Option<&[u8]>,
        timestamp: i64,
        sent: TimestampType,
    ) -> Option<RejectionReason> {
        if self.rules.is_compacted && key.is_none() {
            return Some(RejectionReason::NoKey);
        }

        if self.rules.timestamp_type == TimestampType::CreateTime && timestamp != NO_TIMESTAMP {
            let earliest = self
                .now_ms
                .saturating_sub(self.rules.timestamp_before_max_ms);
            let latest = self
                .now_ms
                .saturating_add(self.rules.timestamp_after_max_ms);
            let is_within = (earliest..=latest).contains(&timestamp);
            return (!is_within).then_some(RejectionReason::TimestampOutOfRange {
                timestamp,
                earliest,
                latest,
            });
        }

        let bytes = |field: Option<&[u8]>| field.map_or(0, <[u8]>::len);
        (sent == TimestampType::LogAppendTime).then(|| RejectionReason::TimestampType {
            timestamp,
            key_bytes: bytes(key),
            value_bytes: bytes(value),
        })
    }

    /// Re-encodes a produced batch with the topic's compression codec. `walk` is the summary
    /// gathered while validating the batch's records.
    fn rebuild(
        &self,
        header: &BatchHeader,
        uncompressed: &[u8],
        walk: &Walk,
    ) -> Result<ValidatedBatch, ValidationError> {
        let mut builder = BatchBuilder::new(BatchOptions {
            compression: self
                .rules
                .compression
                .or(header.compression().map(Into::into))
                .unwrap_or_default(),
            timestamp_type: self.rules.timestamp_type,
            log_append_time: self.now_ms,
            producer_id: header.producer_id,
            producer_epoch: header.producer_epoch,
            base_sequence: header.base_sequence,
            is_transactional: header.is_transactional(),
            is_control: header.is_control(),
            ..BatchOptions::default()
        });

        for record in record_views(uncompressed, header.records_count) {
            let record = record.map_err(|error| self.validation_error(error))?;
            let offset = builder.next_offset();
            builder.append_at(
                offset,
                record.timestamp(header),
                record.key,
                record.value,
                record.headers(),
            );
        }
        self.finish_rebuilt_batch(&builder, walk)
    }

    /// Validates a legacy message set (Produce 0 to 2), and converts it to a batch.
    fn convert(&self, records: &Bytes) -> Result<ValidatedBatch, ValidationError> {
        let rules = self.rules;
        let size_in_bytes = records.len();
        if size_in_bytes > rules.batch_bytes_max.saturating_mul(LEGACY_SHRINK_MAX) {
            return Err(ValidationError::TooLarge {
                size_in_bytes,
                batch_bytes_max: rules.batch_bytes_max,
            });
        }

        let set = legacy::message_set(records, self.compressors)
            .map_err(|error| error.into_validation_error(rules.batch_bytes_max))?;
        if set.records.is_empty() {
            return Err(ValidationError::NoBatch);
        }

        // Clients count up, or give all messages one offset.
        if !set.records.is_sorted_by_key(|record| record.offset) {
            return Err(ValidationError::Corrupt);
        }

        let mut builder = BatchBuilder::new(BatchOptions {
            compression: rules.compression.unwrap_or(set.compression.into()),
            timestamp_type: rules.timestamp_type,
            log_append_time: self.now_ms,
            ..BatchOptions::default()
        });
        let mut walk = Walk::START;
        let mut rejected = Vec::new();

        for (index, record) in (0i32..).zip(&set.records) {
            if record.timestamp > walk.max_timestamp {
                walk.max_timestamp = record.timestamp;
                walk.max_timestamp_offset_delta = index;
            }

            let key = record.key.as_deref();
            let value = record.value.as_deref();
            let size = key
                .iter()
                .chain(&value)
                .fold(LEGACY_OVERHEAD, |size, bytes| {
                    size.saturating_add(bytes.len())
                });
            if set.compression != CompressionType::None && size > self.record_bytes_max as usize {
                return Err(RECORD_TOO_LARGE);
            }

            if let Some(reason) =
                self.rejection_reason(key, value, record.timestamp, set.timestamp_type)
                && rejected.len() < REJECTED_RECORDS_MAX
            {
                rejected.push(RejectedRecord {
                    batch_index: index,
                    reason,
                });
            }
            builder.append(record.timestamp, key, value, &[]);
        }

        if rejected.is_empty() {
            self.finish_rebuilt_batch(&builder, &walk)
        } else {
            Err(ValidationError::Rejected(rejected))
        }
    }

    /// Encodes a produced batch that validation had to rebuild, and fails if it now exceeds the
    /// size limit.
    fn finish_rebuilt_batch(
        &self,
        builder: &BatchBuilder,
        walk: &Walk,
    ) -> Result<ValidatedBatch, ValidationError> {
        let batch = Batch::read(&builder.build(self.compressors))?;
        let size_in_bytes = batch.size_in_bytes();
        if size_in_bytes > self.rules.batch_bytes_max {
            return Err(ValidationError::TooLarge {
                size_in_bytes,
                batch_bytes_max: self.rules.batch_bytes_max,
            });
        }

        Ok(ValidatedBatch {
            header: *batch.header(),
            body: batch.body(),
            max_timestamp_offset_delta: self.max_timestamp_offset_delta(batch.header(), walk),
            is_rebuilt: true,
        })
    }

    /// Returns the maximum timestamp to store in the batch header: the records' largest under
    /// `CreateTime`, or the current time under `LogAppendTime`.
    fn max_timestamp(&self, walk: &Walk) -> i64 {
        match self.rules.timestamp_type {
            TimestampType::CreateTime => walk.max_timestamp,
            TimestampType::LogAppendTime => self.now_ms,
        }
    }

    /// Returns the offset delta of the record with the largest timestamp. Under `LogAppendTime`
    /// that is the batch's last record.
    fn max_timestamp_offset_delta(&self, header: &BatchHeader, walk: &Walk) -> i32 {
        match self.rules.timestamp_type {
            TimestampType::CreateTime => walk.max_timestamp_offset_delta,
            TimestampType::LogAppendTime => header.last_offset_delta,
        }
    }

    /// Chooses the error to report for a batch that fails to decompress. If the part that did
    /// decompress holds a malformed record, that error wins. This matches Kafka, which decompresses
    /// record by record.
    fn decompression_error(
        &self,
        batch: &Batch,
        source: CompressionType,
        error: RecordError,
    ) -> ValidationError {
        if error == RecordError::Decompress(DecompressError::Corrupt) {
            let part = self.compressors.readable_part(source, &batch.body());
            if let Some(index) = malformed_record(&part) {
                return ValidationError::Records(RecordError::Malformed { index });
            }
        }
        self.validation_error(error)
    }

    /// Converts an error in decoding a batch's records into a validation error.
    fn validation_error(&self, error: RecordError) -> ValidationError {
        ValidationError::of_records(error, self.rules.batch_bytes_max)
    }
}
