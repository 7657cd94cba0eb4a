//! Entries of a log in any format. A log that began before Kafka 0.11 has messages of formats v0
//! and v1 among its batches. They stay as they are on the disk, and are read as batches.

use bytes::Bytes;

use super::header::{LOG_OVERHEAD, MAGIC_V0, MAGIC_V1, NO_TIMESTAMP};
use super::varint::Cursor;
use super::{
    Attributes, Batch, BatchBuilder, BatchError, BatchHeader, BatchOptions, Compressors, MAGIC_V2,
    NO_PARTITION_LEADER_EPOCH, NO_PRODUCER_EPOCH, NO_PRODUCER_ID, NO_SEQUENCE, batches, entries,
    legacy,
};

/// Codec and timestamp type: a message has them in the same bits as a batch, and no others.
const MESSAGE_ATTRIBUTES: u8 = 0x0f;

impl BatchHeader {
    /// Reads a batch header from a log, also accepting the legacy message formats v0 and v1. A
    /// legacy message appears as a batch of one record. If it is compressed, only its last offset
    /// is known, so its other records look like an offset gap.
    pub fn read_stored(bytes: &[u8]) -> Result<Self, BatchError> {
        Self::read(bytes).or_else(|error| message_header(bytes).ok_or(error))
    }

    /// Tells whether this header is of a message of format v0 or v1.
    pub fn is_legacy(&self) -> bool {
        self.magic < MAGIC_V2
    }
}

/// Parses a legacy message (magic 0 or 1) into the equivalent header of a one-record batch. Returns
/// `None` if `bytes` does not start with such a message.
fn message_header(bytes: &[u8]) -> Option<BatchHeader> {
    let mut cursor = Cursor::new(bytes);
    let base_offset = i64::from_be_bytes(cursor.array()?);
    let batch_length = i32::from_be_bytes(cursor.array()?);
    let crc = u32::from_be_bytes(cursor.array()?);
    let [magic, attributes] = cursor.array()?;
    let magic = i8::from_be_bytes([magic]);
    let timestamp = match magic {
        MAGIC_V0 => NO_TIMESTAMP,
        MAGIC_V1 => i64::from_be_bytes(cursor.array()?),
        _ => return None,
    };

    // A damaged batch can begin like a message. Its lengths will not add up.
    let size = usize::try_from(batch_length)
        .ok()?
        .checked_add(LOG_OVERHEAD)?;
    let length = |bytes| match i32::from_be_bytes(bytes) {
        -1 => Some(0),
        length => usize::try_from(length).ok(),
    };
    let key = length(cursor.array()?)?;
    let head = bytes.len().checked_sub(cursor.rest().len())?;
    let value = size
        .checked_sub(head)?
        .checked_sub(key)?
        .checked_sub(size_of::<i32>())?;
    let adds_up = cursor
        .take(key)
        .and_then(|_| cursor.array())
        .is_none_or(|said| length(said) == Some(value));

    (adds_up && attributes & !MESSAGE_ATTRIBUTES == 0).then_some(BatchHeader {
        base_offset,
        batch_length,
        partition_leader_epoch: NO_PARTITION_LEADER_EPOCH,
        magic,
        crc,
        attributes: Attributes(attributes.into()),
        last_offset_delta: 0,
        base_timestamp: timestamp,
        max_timestamp: timestamp,
        producer_id: NO_PRODUCER_ID,
        producer_epoch: NO_PRODUCER_EPOCH,
        base_sequence: NO_SEQUENCE,
        records_count: 1,
    })
}

impl Batch {
    /// Reads a batch, or converts a legacy message to one. Also returns the entry's stored size in
    /// bytes.
    pub fn read_stored(bytes: &Bytes) -> Result<(Self, usize), BatchError> {
        let error = match Self::read(bytes) {
            Ok(batch) => {
                let size = batch.size_in_bytes();
                return Ok((batch, size));
            }
            Err(error @ BatchError::UnsupportedMagic { .. }) => error,
            Err(error) => return Err(error),
        };

        match entries(bytes).next() {
            None => Err(BatchError::Incomplete {
                needed: None,
                available: bytes.len(),
            }),
            Some(Ok(entry)) => Ok((
                convert(&bytes.slice(..entry.size)).ok_or(error)?,
                entry.size,
            )),
            Some(Err(_)) => Err(error),
        }
    }
}

/// Converts a legacy (v0 or v1) message, which may be a compressed wrapper, to a v2 batch with the
/// same offsets, timestamps and codec. Returns `None` if it is malformed.
fn convert(message: &Bytes) -> Option<Batch> {
    let compressors = Compressors::default();
    let set = legacy::read_stored_set(message, &compressors).ok()?;
    let first = set.records.first()?;
    let last = set.records.last()?;
    let rises = first.offset >= 0
        && set
            .records
            .is_sorted_by(|one, next| one.offset < next.offset);
    if !rises || last.offset.checked_sub(first.offset)? > i32::MAX.into() {
        return None;
    }

    let mut builder = BatchBuilder::new(BatchOptions {
        base_offset: first.offset,
        compression: set.compression.into(),
        timestamp_type: set.timestamp_type,
        log_append_time: last.timestamp,
        ..BatchOptions::default()
    });

    for record in &set.records {
        let key = record.key.as_deref();
        let value = record.value.as_deref();
        builder.append_at(
            record.offset,
            record.timestamp,
            key,
            value,
            std::iter::empty(),
        );
    }
    Batch::read(&builder.build(&compressors)).ok()
}

/// Converts the legacy messages in a piece of a log to batches; `None` if it has none.
pub fn up_convert(log: &[u8]) -> Result<Option<Vec<u8>>, BatchError> {
    if entries(log)
        .map_while(Result::ok)
        .all(|entry| entry.magic == MAGIC_V2)
    {
        return Ok(None);
    }

    let mut converted = Vec::with_capacity(log.len());
    for batch in batches(&Bytes::copy_from_slice(log)) {
        match batch {
            Ok(batch) => converted.extend_from_slice(batch.bytes()),
            Err(BatchError::Incomplete { .. }) => break,
            Err(error) => return Err(error),
        }
    }
    Ok(Some(converted))
}

#[cfg(test)]
#[allow(
    clippy::unwrap_used,
    clippy::indexing_slicing,
    clippy::arithmetic_side_effects
)]
mod tests {
    use super::super::CompressionType;
    use super::super::tests::fixture;
    use super::*;
    use crate::crc::{CrcAlgorithm, checksum};

    #[test]
    fn kafkas_messages_read_as_batches_of_the_same_records() {
        let compressors = Compressors::default();
        for name in ["none", "gzip", "snappy", "lz4"]
            .iter()
            .flat_map(|it| [0, 1].map(|v| format!("v{v}-{it}")))
        {
            let log = fixture(&name);
            let records =
                batches(&log).flat_map(|batch| batch.unwrap().records(&compressors).unwrap());
            let found = records
                .map(Result::unwrap)
                .map(|it| (it.offset, it.timestamp, it.key, it.value));
            let set = legacy::message_set(&log, &compressors).unwrap().records;
            assert!(
                found.eq(set
                    .into_iter()
                    .map(|it| (it.offset, it.timestamp, it.key, it.value))),
                "{name}"
            );

            let header = BatchHeader::read_stored(&log).unwrap();
            let (batch, size) = Batch::read_stored(&log).unwrap();
            assert_eq!(
                (header.last_offset(), header.size_in_bytes()),
                (batch.last_offset(), size),
                "{name}"
            );

            for cut in 1..size {
                assert!(matches!(
                    Batch::read_stored(&log.slice(..cut)),
                    Err(BatchError::Incomplete { .. })
                ));
            }
        }
    }

    #[test]
    fn a_batch_that_lost_a_page_is_no_message() {
        let mut batch = fixture("v2-none").to_vec();
        batch[14..].fill(0);
        assert_eq!(
            BatchHeader::read_stored(&batch),
            Err(BatchError::UnsupportedMagic { magic: 0 })
        );
        assert_eq!(
            up_convert(&batch),
            Err(BatchError::UnsupportedMagic { magic: 0 })
        );
    }

    #[test]
    fn a_stored_wrapper_may_hold_messages_of_the_other_format() {
        let compressors = Compressors::default();
        for (magic, inner) in [(0_u8, "v1-none"), (1, "v0-none")] {
            let mut packed = Vec::new();
            compressors.compress(CompressionType::Gzip.into(), &fixture(inner), &mut packed);
            let mut body = vec![magic, 1];
            if magic == 1 {
                body.extend(NO_TIMESTAMP.to_be_bytes());
            }

            body.extend((-1_i32).to_be_bytes());
            body.extend((packed.len() as i32).to_be_bytes());
            body.extend(packed);
            let mut wrapper = 23_i64.to_be_bytes().to_vec();
            wrapper.extend((body.len() as i32 + 4).to_be_bytes());
            wrapper.extend((checksum(CrcAlgorithm::Crc32IsoHdlc, &body) as u32).to_be_bytes());
            wrapper.extend(body);

            let wrapper = Bytes::from(wrapper);
            let (batch, _) = Batch::read_stored(&wrapper).unwrap();
            let offsets = batch
                .records(&compressors)
                .unwrap()
                .map(|record| record.unwrap().offset);
            assert!(offsets.eq(20_i64..24), "{inner}");
            assert_eq!(
                legacy::message_set(&wrapper, &compressors),
                Err(legacy::LegacyError::InvalidWrapper)
            );
        }
    }
}
