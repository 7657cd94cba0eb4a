//! The way of a captured `TRUNCATE` through transforms, which are written for rows.
//!
//! The event's meaning is in its headers, so it outlasts the loss of its value. The worker writes
//! it to every partition of its topic, where it removes the earlier records of its table.

use ottla_formats::topic::TRUNCATE_HEADER;

use super::steps::Step;
use crate::transforms::drops_deletes;
use crate::{Error, Record, Result, SchemaAndValue, TransformPlugin};

const UNWRAPPERS: [&str; 2] = [".ExtractNewRecordState", ".UnwrapFromEnvelope"];

/// Tells whether the record is a `TRUNCATE` that every partition of its topic gets.
pub fn is_broadcast_truncate(record: &Record) -> bool {
    let mut headers = record.headers.iter();
    headers.any(|header| header.key == TRUNCATE_HEADER)
}

/// Fails if the transform spreads a table's rows over topics that one event cannot name.
pub(super) fn check_routing(step: &Step<TransformPlugin>, record: &Record) -> Result<()> {
    let column = step.settings.get("route.by.field");
    let criterion = if step.plugin.class.ends_with(".TimestampRouter") {
        "their time"
    } else if unwraps(step) && column.is_some_and(|column| !column.trim().is_empty()) {
        "a column"
    } else {
        return Ok(());
    };

    let cure = if is_in_source(record) {
        "skipped.operations=t"
    } else {
        "truncate.enabled=false"
    };
    Err(Error::setting(
        "type",
        format!(
            "A TRUNCATE for {} cannot follow the rows, which this transform routes by {criterion}. \
             Set {cure} to go on, and delete them by hand.",
            record.topic
        ),
    ))
}

/// Tells whether the transform replaces a change event by its row, and so drops a `TRUNCATE`.
pub(super) fn unwraps(step: &Step<TransformPlugin>) -> bool {
    let class = &step.plugin.class;
    UNWRAPPERS.iter().any(|name| class.ends_with(name))
}

/// Returns a `TRUNCATE` as it leaves a transform that [`unwraps`]. In a source it goes the way of a
/// delete, since the readers of a topic of rows could not decode an envelope.
pub(super) fn unwrap(step: &Step<TransformPlugin>, mut record: Record) -> Option<Record> {
    if is_in_source(&record) {
        if drops_deletes(&step.settings) {
            return None;
        }
        record.value = SchemaAndValue::NULL;
    }
    Some(record)
}

fn is_in_source(record: &Record) -> bool {
    record.offset.is_none()
}
