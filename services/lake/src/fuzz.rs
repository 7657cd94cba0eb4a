//! The readers of this crate, as functions of any bytes.

use bytes::Bytes;
use ottla_kafka::ConsumerRecord;

use crate::columns::{Columns, Object};
use crate::settings::{RawSettings, TableSettings};

/// The fuzz targets, by names that are unique in the workspace. A target panics on a fault.
pub const ENTRIES: &[(&str, fn(&[u8]))] = &[
    ("lake_json", json),
    ("lake_layout", layout),
    ("lake_signature", crate::server::fuzz),
    ("aws_profile", ottla_bucket::fuzz),
    ("lake_deleted_keys", crate::table::fuzz_deleted_keys),
];

/// Each line is a record, and an empty one ends a batch. Every batch has to be one that Iceberg
/// and Arrow take.
fn json(bytes: &[u8]) {
    let mut columns = Columns::empty().expect("a new table has a schema");
    for line in bytes.split(|byte| *byte == b'\n').chain([&[][..]]) {
        if let Ok(object) = Object::new(line) {
            columns.set_json(object);
            columns.end_row("id", &record(0, line));
        } else if line.is_empty() {
            let rows = columns.rows();
            assert_eq!(
                columns
                    .take_batch()
                    .expect("the rows fit their schema")
                    .1
                    .num_rows(),
                rows
            );
        }
    }
}

pub(crate) fn record(offset: i64, value: &[u8]) -> ConsumerRecord {
    ConsumerRecord {
        topic: "orders".into(),
        partition: 0,
        offset,
        timestamp: 0,
        log_append_time: false,
        key: None,
        value: Some(Bytes::copy_from_slice(value)),
        headers: Vec::new(),
        leader_epoch: 0,
    }
}

fn layout(bytes: &[u8]) {
    let text = String::from_utf8_lossy(bytes);
    let (columns, partitions) = text.split_once('\n').unwrap_or((&text, "none"));
    let given = [("columns", columns), ("partition.by", partitions)]
        .map(|(key, value)| (key.into(), value.into()));
    _ = TableSettings::new(&RawSettings::new(), &given.into())
        .and_then(|settings| settings.check_columns(&[]));
}
