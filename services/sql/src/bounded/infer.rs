//! The columns of a topic that no statement has declared, from a sample of its records.

use std::sync::Arc;

use crate::Result;
use crate::catalog::Source;
use crate::format::{RawRecord, Registry, TopicInference};

/// The key and the value of a record.
pub(crate) type Sample<'a> = (Option<&'a [u8]>, Option<&'a [u8]>);

/// Infers a stream from samples of a topic, given oldest first. Its `statement` would declare it.
///
/// The value's columns come from its schemas, else from its JSON fields, else there is the single
/// column `ROWVAL`. The key is the single column `ROWKEY`, which is left out if the values have
/// fields and no sample has a key.
pub fn infer(
    topic: &str,
    samples: &[Sample<'_>],
    registry: Option<&Arc<dyn Registry>>,
) -> Result<Source> {
    let records = samples.iter().map(|&(key, value)| RawRecord {
        key,
        value,
        ..RawRecord::default()
    });
    infer_from(topic, records, registry, true)
}

/// Infers the columns and formats of a stream on `topic` from sample records, including their
/// headers. With `has_logical_types` (`ottla.sql.logical.types`), times and decimals get their own
/// SQL types instead of the underlying numbers and bytes.
pub(crate) fn infer_from<'a>(
    topic: &str,
    records: impl Iterator<Item = RawRecord<'a>>,
    registry: Option<&Arc<dyn Registry>>,
    has_logical_types: bool,
) -> Result<Source> {
    observe(
        TopicInference::new(topic, registry, has_logical_types),
        records,
    )
}

/// Adds sample records to the schema inference `observed`, and returns the topic's SQL definition
/// with the inferred columns.
pub(crate) fn observe<'a>(
    mut observed: TopicInference,
    mut records: impl Iterator<Item = RawRecord<'a>>,
) -> Result<Source> {
    records.try_for_each(|record| observed.add(&record, true))?;
    Ok(observed.into_source())
}
