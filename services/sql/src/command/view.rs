//! Deciding a table whose query is planned as a view.

use super::create::{Planned, check_topology, fits_kafka_format};
use super::decide::StatementValidator;
use super::properties::Properties;
use crate::catalog::{Column, OFFSET_RESET, Purpose, Role, Source, View, plan_query};
use crate::format::Format;
use crate::syntax::{Create, Emit, Query, SourceKind, ViewQuery};
use crate::{Error, Result};

/// The internal topics of a view take records of at least this size, since it sends its changes in
/// batches.
const MESSAGE_BYTES_MIN: i32 = 1 << 20;

impl StatementValidator<'_> {
    /// Tells whether the statement has no clause that only ksqlDB's planner knows.
    pub(super) fn may_be_view(&self, create: &Create) -> bool {
        let is_of_ksql = |query: &Query| {
            query.window.is_some()
                || query.emit == Some(Emit::Final)
                || !query.partition_by.is_empty()
                || query.joins.iter().any(|join| join.within.is_some())
        };
        !create.query.as_ref().is_some_and(is_of_ksql)
    }

    /// Tells whether a statement that both planners may take is a view's: as it is spelled, unless
    /// it alters a running query.
    pub(super) fn prefers_view(&self, create: &Create) -> bool {
        match self.catalog.filler_of(&create.name.text) {
            Some(running) if create.keeps_state => running.view.is_some(),
            _ => create.is_view,
        }
    }

    pub(super) fn planned_view(&self, create: &Create, view: &ViewQuery) -> Result<Planned> {
        let sources = self.catalog.sources_of_view(&view.select)?;
        let old = self.catalog.source(&create.name.text);
        let Some(parent) = old.or(sources.first()) else {
            return Err(Error::invalid(
                "A view needs FROM with a stream, a table or a topic.",
            ));
        };

        let with = Properties(&create.properties);
        let value = with
            .format(false)?
            .unwrap_or(match parent.value_format.format {
                format if old.is_some() || keeps_nulls(format) => format,
                _ => Format::Json,
            });
        let plan = plan_query(view.clone(), &sources, value)?;
        let keys = plan
            .columns
            .iter()
            .filter(|column| column.role == Role::Key);
        let keys = Vec::from_iter(keys.cloned());
        let key = with
            .format(true)?
            .unwrap_or_else(|| key_format(parent, &keys, old.is_some()));

        let mut sink = self.source_without_columns(create, [key, value], Some(parent))?;
        sink.columns.clone_from(&plan.columns);
        sink.keeps_order = true;
        sink.unlisted = plan.has_generated_key.into();
        let are_single = [keys.len() == 1, sink.values().count() == 1];
        self.choose_wrapping(create, &mut sink, are_single)?;
        self.check_schema_ids(create, &mut sink)?;

        let inputs = Vec::from_iter(plan.inputs.iter().map(|input| input.source.clone()));
        self.planned(create, sink, &inputs, |sink, retention_ms| {
            let id = format!(
                "CTAS_{}_{}",
                sink.name.to_uppercase(),
                self.catalog.next_number()
            );
            let text = view.text.clone();
            let mut query = self.query(
                id,
                Purpose::Create,
                text,
                sources.clone(),
                sink.clone(),
                retention_ms,
            )?;
            let workers = query
                .partitions
                .iter()
                .max()
                .map_or(1, |count| count.unsigned_abs());
            query.view = Some(View::new(view, self.catalog.types(), &plan, workers));
            // A table's rows do not depend on when its reader has begun.
            if sources
                .iter()
                .all(|source| source.kind == SourceKind::Table)
            {
                query.settings.set(OFFSET_RESET, "earliest")?;
            }
            if let Some(creation) = &mut query.creation {
                creation.message_bytes_max = creation
                    .message_bytes_max
                    .map(|it| it.max(MESSAGE_BYTES_MIN));
            }
            check_topology(&query).map(|()| Some(query))
        })
    }
}

/// Tells whether a value of this format holds any columns, and tells NULL from zero.
fn keeps_nulls(format: Format) -> bool {
    matches!(format, Format::Json | Format::Avro | Format::JsonSr)
}

/// Returns the format of a view's `keys`: that of `parent` if it can hold them, and else JSON.
/// `parent` is the view's first source, or the table that it replaces if that `is_replaced`.
fn key_format(parent: &Source, keys: &[Column], is_replaced: bool) -> Format {
    match parent.key_format.format {
        Format::Kafka | Format::None if fits_kafka_format(keys) => Format::Kafka,
        Format::Kafka | Format::None => Format::Json,
        format if is_replaced || keeps_nulls(format) => format,
        _ => Format::Json,
    }
}
