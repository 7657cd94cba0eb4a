//! Building batches: the producer's accumulator, coordinators, control batches and recompression.

use bytes::Bytes;

use super::compression::{Compression, CompressionType, Compressors};
use super::header::{
    ATTRIBUTES_OFFSET, Attributes, BATCH_HEADER_SIZE, BatchHeader, LOG_OVERHEAD, MAGIC_V2,
    NO_PARTITION_LEADER_EPOCH, NO_PRODUCER_EPOCH, NO_PRODUCER_ID, NO_SEQUENCE, NO_TIMESTAMP,
    TimestampType, crc32c,
};
use super::varint::{
    length_i32, nullable_bytes_len, put_nullable_bytes, put_varint, put_varlong, varint_len,
    varlong_len,
};

/// The most bytes that a record takes beside its key, value and headers.
const RECORD_OVERHEAD_MAX: usize = 21;

/// A header of a record that is appended: key and value.
pub type HeaderRef<'a> = (&'a [u8], Option<&'a [u8]>);

/// The header fields and the compression of a batch that is being built.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BatchOptions {
    pub base_offset: i64,
    pub partition_leader_epoch: i32,
    pub compression: Compression,
    pub timestamp_type: TimestampType,
    /// The append time in ms, which is the batch's largest timestamp under LogAppendTime.
    pub log_append_time: i64,
    pub producer_id: i64,
    pub producer_epoch: i16,
    pub base_sequence: i32,
    pub is_transactional: bool,
    pub is_control: bool,
    /// The delete horizon in ms, which takes the place of the base timestamp (KIP-534).
    pub delete_horizon_ms: Option<i64>,
}

impl Default for BatchOptions {
    fn default() -> Self {
        Self {
            base_offset: 0,
            partition_leader_epoch: NO_PARTITION_LEADER_EPOCH,
            compression: Compression::default(),
            timestamp_type: TimestampType::CreateTime,
            log_append_time: NO_TIMESTAMP,
            producer_id: NO_PRODUCER_ID,
            producer_epoch: NO_PRODUCER_EPOCH,
            base_sequence: NO_SEQUENCE,
            is_transactional: false,
            is_control: false,
            delete_horizon_ms: None,
        }
    }
}

/// Builds one batch of format v2. The caller enforces its own size limit (`batch.size`,
/// `max.message.bytes`) with [`BatchBuilder::has_room_for`].
#[derive(Clone, Debug)]
pub struct BatchBuilder {
    options: BatchOptions,
    records: Vec<u8>,
    records_count: i32,
    base_timestamp: Option<i64>,
    max_timestamp: i64,
    last_offset: i64,
}

impl BatchBuilder {
    /// The safety factor on a compressed size estimate, since the real ratio may be worse.
    const COMPRESSION_RATIO_MARGIN: f32 = 1.05;

    pub fn new(options: BatchOptions) -> Self {
        Self {
            options,
            records: Vec::new(),
            records_count: 0,
            base_timestamp: options.delete_horizon_ms,
            max_timestamp: NO_TIMESTAMP,
            last_offset: options.base_offset.saturating_sub(1),
        }
    }

    /// Returns an empty builder with new options, which reuses this one's buffer.
    #[must_use]
    pub fn reuse(mut self, options: BatchOptions) -> Self {
        self.records.clear();
        Self {
            records: self.records,
            ..Self::new(options)
        }
    }

    /// Appends a record at the next offset and returns that offset. `timestamp` is in ms.
    pub fn append(
        &mut self,
        timestamp: i64,
        key: Option<&[u8]>,
        value: Option<&[u8]>,
        headers: &[HeaderRef<'_>],
    ) -> i64 {
        let offset = self.next_offset();
        self.append_at(offset, timestamp, key, value, headers.iter().copied());
        offset
    }

    /// Appends a record at an offset, which must be past all before it: compaction leaves gaps.
    ///
    /// # Panics
    /// If `offset` is not above the batch's last offset.
    pub fn append_at<'h>(
        &mut self,
        offset: i64,
        timestamp: i64,
        key: Option<&[u8]>,
        value: Option<&[u8]>,
        headers: impl Iterator<Item = HeaderRef<'h>> + Clone,
    ) {
        assert!(
            offset > self.last_offset,
            "offset {offset} after {}",
            self.last_offset
        );

        let base_timestamp = *self.base_timestamp.get_or_insert(timestamp);
        let timestamp_delta = timestamp.wrapping_sub(base_timestamp);
        let offset_delta = offset.wrapping_sub(self.options.base_offset) as i32;
        let size = body_size(timestamp_delta, offset_delta, key, value, headers.clone());
        let into = &mut self.records;
        put_varint(into, size as i32);
        into.push(0);
        put_varlong(into, timestamp_delta);
        put_varint(into, offset_delta);
        put_nullable_bytes(into, key);
        put_nullable_bytes(into, value);
        put_varint(into, headers.clone().count() as i32);
        for (key, value) in headers {
            put_nullable_bytes(into, Some(key));
            put_nullable_bytes(into, value);
        }

        self.last_offset = offset;
        self.records_count = self.records_count.saturating_add(1);
        self.max_timestamp = self.max_timestamp.max(timestamp);
    }

    pub fn is_empty(&self) -> bool {
        self.records_count == 0
    }

    pub fn records_count(&self) -> i32 {
        self.records_count
    }

    /// Returns the offset of the next record.
    pub fn next_offset(&self) -> i64 {
        self.last_offset.saturating_add(1)
    }

    /// Returns the largest timestamp in ms; [`NO_TIMESTAMP`] while there are no records.
    pub fn max_timestamp(&self) -> i64 {
        self.max_timestamp
    }

    /// Returns the codec and level that the records will be compressed with.
    pub fn compression(&self) -> Compression {
        self.options.compression
    }

    /// Returns the size of the records before compression.
    pub fn uncompressed_bytes(&self) -> usize {
        self.records.len()
    }

    /// Sets the batch's producer id, epoch, base sequence and transactional flag. An idempotent
    /// producer does this just before sending the batch.
    pub fn set_producer(
        &mut self,
        producer_id: i64,
        producer_epoch: i16,
        base_sequence: i32,
        is_transactional: bool,
    ) {
        self.options = BatchOptions {
            producer_id,
            producer_epoch,
            base_sequence,
            is_transactional,
            ..self.options
        };
    }

    /// Lets the batch end at this offset though its last records are gone.
    ///
    /// # Panics
    /// If a record of the batch is past it.
    pub(crate) fn set_last_offset(&mut self, last_offset: i64) {
        assert!(
            last_offset >= self.last_offset,
            "last offset {last_offset} after {}",
            self.last_offset
        );
        self.last_offset = last_offset;
    }

    /// Returns the size of the batch: exact without compression, and an estimate with it.
    pub fn estimated_size_in_bytes(&self) -> usize {
        let records = if self.options.compression.kind == CompressionType::None {
            self.records.len()
        } else {
            (self.records.len() as f32 * Self::COMPRESSION_RATIO_MARGIN) as usize
        };
        BATCH_HEADER_SIZE.saturating_add(records)
    }

    /// Tells whether the batch, with this record, is estimated at no more than `batch_bytes_max`.
    /// An empty batch takes any record.
    pub fn has_room_for(
        &self,
        batch_bytes_max: usize,
        timestamp: i64,
        key: Option<&[u8]>,
        value: Option<&[u8]>,
        headers: &[HeaderRef<'_>],
    ) -> bool {
        let base_timestamp = self.base_timestamp.unwrap_or(timestamp);
        let offset_delta = self.next_offset().wrapping_sub(self.options.base_offset) as i32;
        let body = body_size(
            timestamp.wrapping_sub(base_timestamp),
            offset_delta,
            key,
            value,
            headers.iter().copied(),
        );
        let record = body.saturating_add(varint_len(body as i32));
        self.is_empty() || self.estimated_size_in_bytes().saturating_add(record) <= batch_bytes_max
    }

    /// Returns the batch's header, without length and checksum.
    fn header(&self) -> BatchHeader {
        let options = &self.options;
        let attributes = Attributes::new(options.compression.kind, options.timestamp_type)
            .with_transactional(options.is_transactional)
            .with_control(options.is_control)
            .with_delete_horizon(options.delete_horizon_ms.is_some());
        BatchHeader {
            base_offset: options.base_offset,
            batch_length: 0,
            partition_leader_epoch: options.partition_leader_epoch,
            magic: MAGIC_V2,
            crc: 0,
            attributes,
            last_offset_delta: self.last_offset.wrapping_sub(options.base_offset) as i32,
            base_timestamp: self.base_timestamp.unwrap_or(NO_TIMESTAMP),
            max_timestamp: match options.timestamp_type {
                TimestampType::LogAppendTime => options.log_append_time,
                TimestampType::CreateTime => self.max_timestamp,
            },
            producer_id: options.producer_id,
            producer_epoch: options.producer_epoch,
            base_sequence: options.base_sequence,
            records_count: self.records_count,
        }
    }

    /// Compresses and encodes the batch. Returns no bytes if there are no records.
    ///
    /// # Panics
    /// If the batch has 2 GiB or more.
    pub fn build(&self, compressors: &Compressors) -> Bytes {
        if self.is_empty() {
            return Bytes::new();
        }
        let mut batch = Vec::with_capacity(BATCH_HEADER_SIZE.saturating_add(self.records.len()));
        batch.resize(BATCH_HEADER_SIZE, 0);
        compressors.compress(self.options.compression, &self.records, &mut batch);
        seal(self.header(), batch)
    }
}

/// Encodes a batch with this header and no records.
pub(super) fn empty_batch(header: &BatchHeader) -> Bytes {
    seal(*header, vec![0; BATCH_HEADER_SIZE])
}

/// Returns the most bytes that a batch of this one record can take, before compression.
pub fn estimate_size_upper_bound(
    key: Option<&[u8]>,
    value: Option<&[u8]>,
    headers: &[HeaderRef<'_>],
) -> usize {
    let payload = payload_size(key, value, headers.iter().copied());
    BATCH_HEADER_SIZE
        .saturating_add(RECORD_OVERHEAD_MAX)
        .saturating_add(payload)
}

/// Completes a batch: writes `header`, with the computed length and CRC, into the space reserved at
/// the start of `batch`.
fn seal(header: BatchHeader, mut batch: Vec<u8>) -> Bytes {
    let batch_length = batch.len().saturating_sub(LOG_OVERHEAD);
    assert!(
        i32::try_from(batch_length).is_ok(),
        "a batch of {batch_length} bytes"
    );

    let mut header = BatchHeader {
        batch_length: batch_length as i32,
        ..header
    };
    put_header(&mut batch, &header);
    header.crc = crc32c(batch.get(ATTRIBUTES_OFFSET..).unwrap_or_default());
    put_header(&mut batch, &header);
    batch.into()
}

/// Overwrites the start of `batch` with the encoded header. Does nothing if `batch` is shorter than
/// a header.
fn put_header(batch: &mut [u8], header: &BatchHeader) {
    if let Some(space) = batch.first_chunk_mut::<BATCH_HEADER_SIZE>() {
        *space = header.to_array();
    }
}

/// Returns the encoded size of a record without its length field.
fn body_size<'h>(
    timestamp_delta: i64,
    offset_delta: i32,
    key: Option<&[u8]>,
    value: Option<&[u8]>,
    headers: impl Iterator<Item = HeaderRef<'h>> + Clone,
) -> usize {
    let attributes = 1usize;
    attributes
        .saturating_add(varlong_len(timestamp_delta))
        .saturating_add(varint_len(offset_delta))
        .saturating_add(payload_size(key, value, headers))
}

/// Returns the encoded size of a record's key, value and headers.
fn payload_size<'h>(
    key: Option<&[u8]>,
    value: Option<&[u8]>,
    headers: impl Iterator<Item = HeaderRef<'h>> + Clone,
) -> usize {
    let mut size = nullable_bytes_len(key)
        .saturating_add(nullable_bytes_len(value))
        .saturating_add(varint_len(headers.clone().count() as i32));
    for (key, value) in headers {
        size = size
            .saturating_add(varint_len(length_i32(key)))
            .saturating_add(key.len())
            .saturating_add(nullable_bytes_len(value));
    }
    size
}
