//! Prints batches and records.

use std::fmt::Write as _;

use bytes::Bytes;
use ottla_log::LogStore;
use ottla_record::{Batch, BatchHeader, MAGIC_V0, Record, TimestampType, increment_sequence};

use super::decoder::control_record;
use super::entries::Entries;
use super::{Dump, Refusal, java_exception, optional, unreadable_records};

impl<S: LogStore> Dump<'_, S> {
    /// Prints the batches of a `.log` or `.checkpoint` file.
    pub(super) fn batches(&mut self, path: &str) -> Result<(), Refusal> {
        let file = self.open(path)?;
        let bytes_max = u64::try_from(self.tool.bytes_max).map_err(|_| {
            let message = format!("Invalid size: {} in read from {path}", self.tool.bytes_max);
            java_exception("java.lang.IllegalArgumentException", message)
        })?;
        let mut entries = Entries::new(self.store, path, &file, 0, bytes_max)?;
        let mut last_offset = -1;

        while let Some((position, stored)) = entries.next_header(self.store)? {
            let batch = entries.batch_at(self.store, position, stored.size_in_bytes())?;
            let mut text = String::new();
            let shown = self.batch(path, &stored, &batch, position, &mut last_offset, &mut text);
            // Print the lines that came before an error, too.
            self.print(text);
            shown?;
        }

        let name = path.rsplit('/').next().unwrap_or(path);
        if entries.remaining_bytes() > 0 && self.tool.bytes_max == i32::MAX {
            self.line(format_args!(
                "Found {} invalid bytes at the end of {name}",
                entries.remaining_bytes()
            ));
        }
        Ok(())
    }

    /// Appends a line that describes the batch to `text`. With `--deep-iteration`, also appends the
    /// batch's records and notes any non-consecutive offsets.
    fn batch(
        &mut self,
        path: &str,
        header: &BatchHeader,
        batch: &Batch,
        position: u64,
        last_offset: &mut i64,
        text: &mut String,
    ) -> Result<(), Refusal> {
        batch_line(header, batch, position, text)?;
        if !self.tool.deep {
            return Ok(());
        }

        let records = batch
            .records(self.lent.compressors)
            .map_err(|error| unreadable_records(&error))?;
        for record in records {
            let record = record.map_err(|error| unreadable_records(&error))?;
            if record.offset != last_offset.saturating_add(1) {
                let path = self.absolute(path);
                self.complaints
                    .offset_gap(&path, *last_offset, record.offset);
            }
            *last_offset = record.offset;
            self.record(header, &record, text)?;
        }
        Ok(())
    }

    /// Appends a record's line to `text`, with its metadata and data as the options select.
    fn record(
        &self,
        header: &BatchHeader,
        record: &Record,
        text: &mut String,
    ) -> Result<(), Refusal> {
        if !self.tool.skip_record_metadata {
            record_metadata(header, record, text);
        }

        if self.tool.data && !header.is_control() {
            let (key, payload) = self.tool.decoder.decode(record)?;
            let mut indent = if self.tool.skip_record_metadata {
                "| "
            } else {
                " "
            };
            if let Some(key) = key {
                let _ = write!(text, "{indent}key: {key}");
                indent = " ";
            }
            if let Some(payload) = payload {
                let _ = write!(text, "{indent}payload: {payload}");
            }
        }
        text.push('\n');
        Ok(())
    }
}

/// Appends a v2 batch's header fields, from `baseOffset` to `deleteHorizonMs`, to `text`.
fn batch_fields(header: &BatchHeader, text: &mut String) {
    let _ = write!(
        text,
        "baseOffset: {} lastOffset: {} count: {} baseSequence: {} lastSequence: {} producerId: {} producerEpoch: {} \
         partitionLeaderEpoch: {} isTransactional: {} isControl: {} deleteHorizonMs: {}",
        header.base_offset,
        header.last_offset(),
        header.records_count,
        header.base_sequence,
        header.last_sequence(),
        header.producer_id,
        header.producer_epoch,
        header.partition_leader_epoch,
        header.is_transactional(),
        header.is_control(),
        optional(header.delete_horizon_ms()),
    );
}

/// Appends the summary line of the batch at byte `position` to `text`. Fails on an unknown
/// compression type.
fn batch_line(
    header: &BatchHeader,
    batch: &Batch,
    position: u64,
    text: &mut String,
) -> Result<(), Refusal> {
    if header.is_legacy() {
        _ = write!(text, "offset: {}", header.last_offset());
    } else {
        batch_fields(header, text);
    }

    let Some(codec) = header.compression() else {
        let message = format!("Unknown compression type id: {}", header.attributes.0 & 7);
        return Err(java_exception(
            "java.lang.IllegalArgumentException",
            message,
        ));
    };

    let _ = writeln!(
        text,
        " position: {position} {}: {} size: {} magic: {} compresscodec: {} crc: {} isvalid: {}",
        timestamp_type(header),
        header.max_timestamp,
        header.size_in_bytes(),
        header.magic,
        codec.name(),
        header.crc,
        batch.check_crc().is_ok(),
    );
    Ok(())
}

/// Appends a record's offset, timestamp, key and value sizes, sequence and header keys to `text`.
fn record_metadata(header: &BatchHeader, record: &Record, text: &mut String) {
    let size = |bytes: &Option<Bytes>| bytes.as_ref().map_or(-1, |bytes| bytes.len() as i64);
    let relative = i32::try_from(record.offset.saturating_sub(header.base_offset)).unwrap_or(0);
    let sequence = if header.base_sequence < 0 {
        -1
    } else {
        increment_sequence(header.base_sequence, relative)
    };
    let keys: Vec<_> = record
        .headers
        .iter()
        .map(|header| header.key_text())
        .collect();

    let _ = write!(
        text,
        "| offset: {} {}: {} keySize: {} valueSize: {}",
        record.offset,
        timestamp_type(header),
        record.timestamp,
        size(&record.key),
        size(&record.value),
    );
    if !header.is_legacy() {
        let _ = write!(
            text,
            " sequence: {sequence} headerKeys: [{}]",
            keys.join(",")
        );
    }

    if header.is_control() {
        text.push_str(&control_record(record));
    }
}

/// Returns the name that `kafka-dump-log` prints for the batch's timestamp type, such as
/// `CreateTime`.
fn timestamp_type(header: &BatchHeader) -> &'static str {
    match header.timestamp_type() {
        _ if header.magic == MAGIC_V0 => "NoTimestampType",
        TimestampType::CreateTime => "CreateTime",
        TimestampType::LogAppendTime => "LogAppendTime",
    }
}
