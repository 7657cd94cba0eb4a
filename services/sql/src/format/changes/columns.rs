//! The columns of a table of change events, which are those of its newest event.

use std::sync::Arc;

use ottla_client::ConsumerRecord;
use ottla_formats::topic::{COLUMN_ID, IS_PADDED, IS_TIME, Meaning};
use ottla_formats::{Logical, Schema, Type as Kind};

use super::{Changes, Event, RecordKey, SourceColumn};
use crate::catalog::{Column, Role, Source, is_reserved};
use crate::format::observed::inferred_reader;
use crate::format::shape::uppercase_field_names;
use crate::format::{Format, Registry, TopicInference};
use crate::syntax::{SourceKind, quoted};
use crate::{Error, Result, Type, bounded};

/// A decimal has at least this precision, so that its column may grow in the database.
const PRECISION_MIN: u32 = 38;

/// Returns the table `name`, whose rows are the current ones of the change events in `topic`.
/// `samples` has its oldest and its newest records.
pub(crate) fn table_of_changes(
    name: &str,
    topic: &str,
    samples: &[ConsumerRecord],
    registry: Option<&Arc<dyn Registry>>,
) -> Result<Source> {
    let failure = |why: &dyn std::fmt::Display| {
        let name = quoted(name);
        Error::invalid(format!(
            "{name} stands for the rows in the topic {topic}, but {why}."
        ))
    };
    let values = inferred_reader(topic, false, registry);
    let mut events = Vec::new();
    for record in samples {
        let read = |bytes| Event::read(&values, bytes, &record.headers);
        match record.value.as_deref().map(read) {
            Some(Ok(event)) => events.push((record, event)),
            Some(Err(error)) if error.is_transient => return Err(failure(&error)),
            _ => {}
        }
    }
    events.sort_by_key(|(record, _)| (record.timestamp, record.offset));
    if samples.iter().all(|record| record.partition == 0) {
        events.sort_by_key(|(record, _)| record.offset);
    }

    let has_columns = |(_, event): &&(_, Event)| match event {
        Event::Typed(schema, _) => row_schema(schema).is_some(),
        Event::Json(event) => event["after"].as_object().is_some(),
    };
    let mut newest_first = events
        .iter()
        .rev()
        .filter(|(_, it)| it.operation().is_some());
    let newest = newest_first.clone().find(has_columns);
    let (_, newest) = newest.ok_or_else(|| failure(&"that has no change event with a row"))?;
    let columns = match newest {
        Event::Typed(schema, _) => row_schema(schema).map(columns_of_schema).transpose()?,
        Event::Json(_) => columns_of_json(topic, samples)?,
    };
    let (columns, types): (Vec<_>, Vec<_>) = columns.into_iter().flatten().unzip();

    let keys = inferred_reader(topic, true, registry);
    let is_change = |(_, event): &&(_, Event)| !matches!(event.operation(), Some("t" | "m"));
    let key_fields = match newest_first.find(is_change) {
        Some((record, _)) => {
            let keyless =
                "its events have no keys. `ottla capture` copies a table without a key too";
            let key = record.key.as_deref().ok_or_else(|| failure(&keyless))?;
            let key = RecordKey::read(&keys, key, &record.headers).map_err(|it| failure(&it))?;
            let is_column = |name: &String| columns.iter().any(|column| column.name == *name);
            Some(key.fields).filter(|fields| !key.is_digest && fields.iter().all(is_column))
        }
        None => None,
    };
    let key_fields = key_fields.unwrap_or_default();

    let written = columns.iter().map(|column| column.name.clone()).zip(types);
    let folded = uppercase_field_names(Type::Struct(written.collect()));
    let named = folded.fields().unwrap_or_default().iter().zip(&columns);
    let of_table = named.map(|((name, ty), column)| {
        let is_key = key_fields.contains(&column.name);
        let name = if is_reserved(name) {
            name.to_lowercase()
        } else {
            name.clone()
        };
        Column::new(
            name,
            ty.clone(),
            if is_key { Role::Key } else { Role::Value },
        )
    });

    let (kind, format) = (SourceKind::Table, Format::Json);
    let mut table = Source::new(name, kind, topic, of_table.collect(), format, format);
    table.keeps_order = true;
    table.is_read_only = true;
    table.changes = Some(Changes {
        columns,
        key_fields,
        known_ms: samples
            .iter()
            .map(|it| it.timestamp)
            .max()
            .unwrap_or_default(),
        has_placeholders: newest.detail("sequence").is_none(),
        has_one_partition: samples.iter().all(|record| record.partition == 0),
    });
    Ok(table)
}

/// Tells whether one of the `samples` empties the table, so that no record before it is missed.
pub(crate) fn begins_with_copy(topic: &str, samples: &[ConsumerRecord]) -> bool {
    let values = inferred_reader(topic, false, None);
    let empties = |record: &ConsumerRecord| {
        let event = Event::read(&values, record.value.as_deref()?, &record.headers).ok()?;
        Some(event.operation() == Some("t"))
    };
    samples.iter().all(|record| record.partition == 0)
        && samples.iter().any(|record| empties(record) == Some(true))
}

pub(super) fn row_schema(event: &Schema) -> Option<&Schema> {
    Some(event.field("after")?.schema()).filter(|row| !row.fields().is_empty())
}

fn columns_of_schema(row: &Schema) -> Result<Vec<(SourceColumn, Type)>> {
    let columns = row.fields().iter().map(|field| {
        let schema = field.schema();
        let column = SourceColumn {
            name: field.name().to_owned(),
            id: schema.parameter(COLUMN_ID).map(str::to_owned),
            // Connect's own timestamp stands for one without a zone.
            is_zoned: schema.logical().is_none()
                && matches!(
                    Meaning::of(schema),
                    Some(Meaning::Timestamp {
                        is_local: false,
                        ..
                    })
                ),
            is_padded: schema.parameter(IS_PADDED).is_some(),
        };
        Ok((column, column_type(schema)?))
    });
    columns.collect()
}

/// Returns the type that holds all values of `schema`, whichever of them have been seen.
fn column_type(schema: &Schema) -> Result<Type> {
    Ok(
        match (Meaning::of(schema), schema.kind(), schema.value_schema()) {
            _ if schema.parameter(IS_TIME).is_some() => Type::Time,
            (Some(Meaning::Date), ..) => Type::Date,
            (Some(Meaning::Time { .. }), ..) => Type::Time,
            (Some(Meaning::Timestamp { .. }), ..) => Type::Timestamp,
            (Some(Meaning::Decimal), ..) => Type::NUMERIC,
            (Some(Meaning::Uuid | Meaning::Json), ..) => Type::String,
            (_, Kind::Array, Some(element)) => Type::array(column_type(element)?),
            _ if schema.logical() == Some(Logical::Decimal) => {
                let precision = schema.precision().unwrap_or_default().max(PRECISION_MIN);
                let scale = schema.scale().unwrap_or_default().max(0);
                Type::decimal(precision.into(), scale.into())?
            }
            _ => Type::of_schema(schema)?,
        },
    )
}

/// Infers the columns of events without a schema from their values.
fn columns_of_json(
    topic: &str,
    samples: &[ConsumerRecord],
) -> Result<Option<Vec<(SourceColumn, Type)>>> {
    let observed = TopicInference::new(topic, None, true);
    let events = bounded::observe(observed, samples.iter().map(Into::into))?;
    let event = events
        .observed
        .as_ref()
        .and_then(|it| it.written(false)?.fields());
    let row = event.and_then(|fields| fields.iter().find(|(name, _)| name == "after")?.1.fields());
    let column = |(name, ty): &(String, Type)| {
        let column = SourceColumn {
            name: name.clone(),
            id: None,
            is_zoned: false,
            is_padded: false,
        };
        (column, ty.clone())
    };
    Ok(row.map(|fields| fields.iter().map(column).collect()))
}
