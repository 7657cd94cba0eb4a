//! The column `_kafka`: a record's place in its topic, its time, key and headers.

use arrow_array::cast::AsArray as _;
use arrow_array::{Int32Array, RecordBatch, TimestampMicrosecondArray};
use iceberg::spec::{NestedField, PrimitiveType, StructType, Type};
use ottla_kafka::ConsumerRecord;

use super::column::{Column, Data};
use super::fields::list_of;
use super::type_text;
use crate::error::{Error, Result};

pub(crate) const KAFKA: &str = "_kafka";
pub(crate) const TIMESTAMP: &str = "_kafka.timestamp";
/// The end of the year 9999. Python has no later time, and would refuse the whole table.
const TIMESTAMP_MS_MAX: i64 = 253_402_300_799_999;

/// Defines a lake table's `_kafka` column, an Iceberg struct with each record's Kafka metadata,
/// such as its partition, offset, key and headers.
pub(super) fn field() -> NestedField {
    let members = |members: Vec<NestedField>| {
        Type::Struct(StructType::new(
            members.into_iter().map(Into::into).collect(),
        ))
    };
    let header = members(vec![
        NestedField::optional(0, "key", PrimitiveType::String.into()),
        NestedField::optional(0, "value", PrimitiveType::Binary.into()),
    ]);
    let kafka = members(vec![
        NestedField::required(0, "topic_id", PrimitiveType::String.into()),
        NestedField::required(0, "partition", PrimitiveType::Int.into()),
        NestedField::required(0, "offset", PrimitiveType::Long.into()),
        NestedField::optional(0, "timestamp", PrimitiveType::Timestamptz.into()),
        NestedField::optional(0, "key", PrimitiveType::Binary.into()),
        NestedField::required(0, "headers", list_of(header)),
        NestedField::required(0, "tombstone", PrimitiveType::Boolean.into()),
    ]);
    NestedField::required(0, KAFKA, kafka)
}

/// Returns whether a table's `_kafka` column has exactly the metadata fields that the lake writes.
pub(super) fn has_expected_fields(column: &Column) -> bool {
    type_text(&column.field.field_type) == type_text(&field().field_type)
}

/// Appends a record's Kafka metadata to the lake table's `_kafka` column: topic id `id`, partition,
/// offset, timestamp, key, headers and tombstone flag. Returns the record's size in bytes.
pub(super) fn push(column: &mut Column, id: &str, record: &ConsumerRecord) -> usize {
    let Data::Struct(members) = &mut column.data else {
        return 0;
    };
    let [
        topic_id,
        partition,
        offset,
        timestamp,
        key,
        headers,
        tombstone,
    ] = &mut *members.columns
    else {
        return 0;
    };

    column.nulls.append_non_null();
    topic_id.push_bytes(Some(id.as_bytes()));
    key.push_bytes(record.key.as_deref());
    if let (
        Data::Int(partitions),
        Data::Long(offsets),
        Data::Timestamp(times),
        Data::Boolean(tombstones),
    ) = (
        &mut partition.data,
        &mut offset.data,
        &mut timestamp.data,
        &mut tombstone.data,
    ) {
        let has_time = (0..=TIMESTAMP_MS_MAX).contains(&record.timestamp);
        partitions.push(record.partition);
        offsets.push(record.offset);
        times.push(if has_time {
            record.timestamp * 1_000
        } else {
            0
        });
        tombstones.push(record.value.is_none());
        timestamp.nulls.append(has_time);
        for column in [partition, offset, tombstone] {
            column.nulls.append_non_null();
        }
    }

    let size = |bytes: &Option<bytes::Bytes>| bytes.as_ref().map_or(0, bytes::Bytes::len);
    let mut bytes = size(&record.key) + size(&record.value);
    if let Data::List(ends, header) = &mut headers.data
        && let Data::Struct(members) = &mut header.data
    {
        for (key, value) in &record.headers {
            members.columns[0].push_bytes(Some(String::from_utf8_lossy(key).as_bytes()));
            members.columns[1].push_bytes(value.as_deref());
            header.nulls.append_non_null();
            bytes += size_of::<i64>() + key.len() + size(value);
        }
        ends.push(header.nulls.len() as i32);
        headers.nulls.append_non_null();
    }
    bytes
}

/// Returns the id of the topic that a row came from, and the last value of its header `name`.
pub(crate) fn topic_id_and_header<'a>(
    batch: &'a RecordBatch,
    row: usize,
    name: &str,
) -> Option<(&'a str, Option<&'a [u8]>)> {
    let kafka = batch.column_by_name(KAFKA)?.as_struct_opt()?;
    let topic_ids = kafka.column_by_name("topic_id")?.as_string_opt::<i32>()?;
    let lists = kafka.column_by_name("headers")?.as_list_opt::<i32>()?;
    let headers = lists.values().as_struct_opt()?;
    let keys = headers.column_by_name("key")?.as_string_opt::<i32>()?;
    let values = headers.column_by_name("value")?.as_binary_opt::<i64>()?;

    let ends = lists.value_offsets();
    let found = (ends[row] as usize..ends[row + 1] as usize).rfind(|at| keys.value(*at) == name);
    Some((topic_ids.value(row), found.map(|at| values.value(at))))
}

/// Returns the columns with each row's Kafka partition and record timestamp.
pub(crate) fn partitions_and_timestamps(
    batch: &RecordBatch,
) -> Result<(&Int32Array, &TimestampMicrosecondArray)> {
    let member = |name| {
        batch
            .column_by_name(KAFKA)?
            .as_struct_opt()?
            .column_by_name(name)
    };
    let both = || {
        Some((
            member("partition")?.as_primitive_opt()?,
            member("timestamp")?.as_primitive_opt()?,
        ))
    };
    both().ok_or_else(|| Error::Table(format!("the rows have no {KAFKA}")))
}
