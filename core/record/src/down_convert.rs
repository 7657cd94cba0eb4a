//! Down-conversion: batches as message sets of the formats that [`super::legacy`] reads, for
//! consumers that know no other.

use bytes::Bytes;

use super::header::{MAGIC_V0, TimestampType};
use super::legacy::LOG_APPEND_TIME;
use super::records::RecordError;
use super::varint::length_i32;
use super::{BatchError, CompressionType, Compressors, Record, batches};
use crate::crc::{CrcAlgorithm, checksum};

/// Bytes of a message beside its key and value, at most.
const OVERHEAD_MAX: usize = 34;

/// Converts the records from `offset` on to uncompressed messages of the legacy format `magic`, up
/// to `bytes_max`. The first message is returned whole even if it is too large, and is recompressed
/// if that makes it fit. Control batches and record headers are dropped, since these formats have
/// neither.
pub fn down_convert(
    log: &Bytes,
    magic: i8,
    offset: i64,
    bytes_max: usize,
    compressors: &Compressors,
) -> Result<Bytes, RecordError> {
    let mut set = Vec::new();
    for batch in batches(log) {
        let batch = match batch {
            Ok(batch) if batch.is_control() => continue,
            Ok(batch) => batch,
            Err(BatchError::Incomplete { .. }) => break,
            // With an empty response the consumer would retry for ever, and show no error.
            Err(_) if set.is_empty() => return Err(RecordError::Malformed { index: 0 }),
            Err(_) => break,
        };

        for record in batch.records(compressors)? {
            let record = record?;
            if record.offset < offset {
                continue;
            }

            let end = set.len();
            put_message(
                &mut set,
                magic,
                CompressionType::None,
                batch.timestamp_type(),
                &record,
            );
            if set.len() <= bytes_max {
                continue;
            }

            if end > 0 {
                set.truncate(end);
            } else if batch.compression() != Some(CompressionType::None) {
                let wrapper =
                    encode_gzip_wrapper(magic, batch.timestamp_type(), record, compressors);
                set = if wrapper.len() <= bytes_max {
                    wrapper
                } else {
                    set
                };
            }

            // The message that did not fit may be huge, and its room is given back.
            return Ok(set.into_boxed_slice().into());
        }
    }
    Ok(set.into())
}

/// Encodes one record as a gzip-compressed v0 or v1 message set. Gzip is used because every old
/// client supports it.
fn encode_gzip_wrapper(
    magic: i8,
    timestamp_type: TimestampType,
    record: Record,
    compressors: &Compressors,
) -> Vec<u8> {
    let mut inner = Vec::new();
    let mut packed = Vec::new();
    let mut set = Vec::new();
    let offset = if magic == MAGIC_V0 { record.offset } else { 0 };
    put_message(
        &mut inner,
        magic,
        CompressionType::None,
        timestamp_type,
        &Record {
            offset,
            ..record.clone()
        },
    );

    compressors.compress(CompressionType::Gzip.into(), &inner, &mut packed);
    let wrapper = Record {
        key: None,
        value: Some(packed.into()),
        ..record
    };
    put_message(
        &mut set,
        magic,
        CompressionType::Gzip,
        timestamp_type,
        &wrapper,
    );
    set
}

/// Appends the record to a message set in format v0 or v1.
fn put_message(
    set: &mut Vec<u8>,
    magic: i8,
    codec: CompressionType,
    timestamp_type: TimestampType,
    record: &Record,
) {
    let mut body = Vec::with_capacity(OVERHEAD_MAX);
    let is_stamped = timestamp_type == TimestampType::LogAppendTime && magic > MAGIC_V0;
    body.extend([
        magic as u8,
        codec.id() as u8 | if is_stamped { LOG_APPEND_TIME } else { 0 },
    ]);
    if magic > MAGIC_V0 {
        body.extend(record.timestamp.to_be_bytes());
    }
    for bytes in [&record.key, &record.value] {
        body.extend(bytes.as_deref().map_or(-1, length_i32).to_be_bytes());
        body.extend(bytes.iter().flatten());
    }

    let crc = checksum(CrcAlgorithm::Crc32IsoHdlc, &body) as u32;
    set.extend(record.offset.to_be_bytes());
    set.extend((length_i32(&body).saturating_add(4)).to_be_bytes());
    set.extend(crc.to_be_bytes());
    set.extend(body);
}

#[cfg(test)]
#[allow(
    clippy::unwrap_used,
    clippy::indexing_slicing,
    clippy::arithmetic_side_effects
)]
mod tests {
    use super::super::tests::{append_rows, fixture};
    use super::super::{BatchBuilder, BatchOptions, LOG_OVERHEAD, legacy};
    use super::*;

    fn log(kind: CompressionType) -> Bytes {
        let options = BatchOptions {
            base_offset: 20,
            compression: kind.into(),
            ..BatchOptions::default()
        };
        let mut builder = BatchBuilder::new(options);
        append_rows(&mut builder);
        builder.build(&Compressors::default())
    }

    fn converted(log: &Bytes, magic: i8, offset: i64, bytes_max: usize) -> Bytes {
        down_convert(log, magic, offset, bytes_max, &Compressors::default()).unwrap()
    }

    #[test]
    fn the_messages_are_those_that_kafka_writes() {
        for kind in CompressionType::ALL {
            assert_eq!(converted(&log(kind), 0, 0, usize::MAX), fixture("v0-none"));
            assert_eq!(converted(&log(kind), 1, 0, usize::MAX), fixture("v1-none"));
        }
    }

    #[test]
    fn they_begin_where_they_are_wanted_and_end_where_there_is_no_room() {
        let log = log(CompressionType::Gzip);
        let all = fixture("v1-none");
        let first = LOG_OVERHEAD + 33;
        for (offset, bytes_max, range) in [
            (20, first, 0..first),
            (20, 0, 0..first),
            (20, all.len() - 1, 0..all.len() - 334),
            (21, usize::MAX, first..all.len()),
            (24, usize::MAX, 0..0),
        ] {
            assert_eq!(
                converted(&log, 1, offset, bytes_max),
                all.slice(range),
                "{offset} {bytes_max}"
            );
        }
    }

    #[test]
    fn a_record_that_fits_only_compressed_is_compressed() {
        let read = |set: &Bytes| {
            legacy::message_set(set, &Compressors::default())
                .unwrap()
                .records
        };
        for magic in [0, 1] {
            let [small, plain] =
                [200, 1_000].map(|room| converted(&log(CompressionType::Lz4), magic, 23, room));
            assert!(small.len() <= 200 && plain.len() > 200);
            assert_eq!(read(&small), read(&plain));
        }
    }

    #[test]
    fn a_marker_is_no_message_and_an_append_time_stays_one() {
        let log = [
            fixture("marker-commit"),
            fixture("v2-log-append-time"),
            fixture("v2-none").slice(..99),
        ];
        let log = Bytes::from(log.concat());
        let set = legacy::message_set(&converted(&log, 1, 0, usize::MAX), &Compressors::default())
            .unwrap();
        assert_eq!(
            (set.timestamp_type, set.records.len()),
            (TimestampType::LogAppendTime, 4)
        );

        assert!(
            set.records
                .iter()
                .all(|record| record.timestamp == set.records[0].timestamp)
        );
    }

    #[test]
    fn a_message_that_is_left_out_holds_no_memory() {
        let set = converted(
            &log(CompressionType::Gzip),
            1,
            20,
            fixture("v1-none").len() - 1,
        );
        let len = set.len();
        assert_eq!(Vec::<u8>::from(set).capacity(), len);
    }

    #[test]
    fn a_damaged_message_is_an_error_once_it_is_the_next() {
        let mut log = fixture("v1-none").to_vec();
        *log.last_mut().unwrap() ^= 1;
        let log = Bytes::from(log);
        let sound = log.len() - 334;
        assert_eq!(converted(&log, 1, 20, usize::MAX), log.slice(..sound));
        assert!(
            down_convert(
                &log.slice(sound..),
                1,
                23,
                usize::MAX,
                &Compressors::default()
            )
            .is_err()
        );
    }
}
