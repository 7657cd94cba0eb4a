//! Records as files. JSON lines keep every byte; CSV has what the page shows.

use ottla_formats::json::Writer;
use ottla_protocol::Bytes;
use ottla_record::Record;

use super::Row;
use super::content::{Content, DecodeOptions, Side, hex};
use crate::model::csv::{Cell, Csv};

const COLUMNS: [&str; 9] = [
    "topic",
    "partition",
    "offset",
    "timestamp",
    "key",
    "value",
    "headers",
    "key_format",
    "value_format",
];

/// The contents of a JSON Lines or CSV download of a topic's records, while it is being built.
pub(crate) enum Export {
    JsonLines(String),
    Csv(Csv),
}

impl Export {
    /// Starts an empty export of records, as CSV with a header row or else as JSON Lines.
    pub(crate) fn new(is_csv: bool) -> Self {
        if !is_csv {
            return Self::JsonLines(String::new());
        }
        let mut csv = Csv::new();
        csv.row(COLUMNS.map(Cell::Text));
        Self::Csv(csv)
    }

    /// Appends one record to the export, as a JSON line or a CSV row. `reading` says how to decode
    /// its key and value.
    pub(crate) fn add(&mut self, topic: &str, row: &Row, reading: &DecodeOptions) {
        match self {
            Self::JsonLines(lines) => lines.extend([&json_line(topic, row, reading), "\n"]),
            Self::Csv(csv) => csv_row(csv, topic, row, reading),
        }
    }

    /// Returns the file's extension, media type and text.
    pub(crate) fn finish(self) -> (&'static str, &'static str, String) {
        match self {
            Self::JsonLines(lines) => ("jsonl", "application/jsonl", lines),
            Self::Csv(csv) => ("csv", "text/csv", csv.finish()),
        }
    }
}

/// Formats a record as one line of a JSON Lines export. A key or value that could be decoded is
/// written both raw and decoded.
fn json_line(topic: &str, Row { partition, record }: &Row, reading: &DecodeOptions) -> String {
    let mut json = Writer::text();
    json.begin_object();
    json.key("topic");
    json.string(topic);
    for (name, number) in [
        ("partition", (*partition).into()),
        ("offset", record.offset),
        ("timestamp", record.timestamp),
    ] {
        json.key(name);
        json.integer(number);
    }

    for (name, side) in [("key", Side::Key), ("value", Side::Value)] {
        write_bytes(&mut json, name, side.of(record));
        if let Content::Decoded(_, decoded) = reading.content(record, side) {
            json.key(&format!("{name}_decoded"));
            json.raw(&decoded);
        }
    }

    json.key("headers");
    write_headers(&mut json, record);
    json.end_object();
    json.finish()
}

/// Writes bytes as the JSON member `name`, as text or null. Bytes that are not text go under
/// `NAME_base64` instead.
fn write_bytes(json: &mut Writer, name: &str, bytes: Option<&Bytes>) {
    let content = Content::guess(bytes);
    if let Content::Bytes(bytes, _) = content {
        json.key(&format!("{name}_base64"));
        return json.base64(bytes);
    }
    json.key(name);
    match content.text() {
        Some(text) => json.string(text),
        None => json.null(),
    }
}

/// Writes a record's headers as a JSON array of objects with `key` and `value`. It is an array
/// because a name may occur twice.
fn write_headers(json: &mut Writer, record: &Record) {
    json.begin_array();
    for header in &record.headers {
        json.begin_object();
        write_bytes(json, "key", Some(&header.key));
        write_bytes(json, "value", header.value.as_ref());
        json.end_object();
    }
    json.end_array();
}

/// Appends a record to a CSV export: its topic, partition, offset, timestamp, key, value and
/// headers, then the formats of the key and value.
fn csv_row(csv: &mut Csv, topic: &str, Row { partition, record }: &Row, reading: &DecodeOptions) {
    let [(key_format, key), (value_format, value)] =
        Side::BOTH.map(|side| match reading.content(record, side) {
            Content::Null => ("null", None),
            Content::Text(text) => ("text", Some(text.into_owned())),
            Content::Decoded(_, json) => ("registry", Some(json)),
            Content::Bytes(bytes, _) => ("hex", Some(hex(bytes))),
        });
    let mut headers = Writer::text();
    write_headers(&mut headers, record);

    let time = match jiff::Timestamp::from_millisecond(record.timestamp) {
        Ok(time) if record.timestamp >= 0 => Some(format!("{time:.3}")),
        _ => None,
    };
    let [time, key, value] =
        [&time, &key, &value].map(|text| text.as_deref().map_or(Cell::Null, Cell::Text));
    csv.row([
        Cell::Text(topic),
        Cell::Exact(&partition.to_string()),
        Cell::Exact(&record.offset.to_string()),
        time,
        key,
        value,
        Cell::Text(&headers.finish()),
        Cell::Text(key_format),
        Cell::Text(value_format),
    ]);
}
