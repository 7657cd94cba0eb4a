//! Debezium's common transforms, which work on the envelopes of change events.

mod event_router;
mod json_payload;
mod new_record_state;
mod table_router;

pub(crate) use self::new_record_state::drops_deletes;
use super::plugin;
use crate::{ConfigDef, Record, Result, Schema, SchemaAndValue, Transform, TransformPlugin};

/// The Debezium release whose keys and records these transforms follow.
const VERSION: &str = "3.7.1.Final";

/// Returns the plugins of the built-in Debezium transforms.
pub(super) fn plugins() -> [TransformPlugin; 5] {
    [
        plugin(
            "io.debezium.transforms.ByLogicalTableRouter",
            table_router::definition(),
            table_router::TableRouter::new,
        ),
        plugin(
            "io.debezium.transforms.ExtractNewRecordState",
            new_record_state::definition(),
            new_record_state::ExtractNewRecordState::new,
        ),
        plugin(
            "io.debezium.transforms.outbox.EventRouter",
            event_router::definition(),
            event_router::EventRouter::new,
        ),
        // The name of `ExtractNewRecordState` before Debezium 0.10.
        plugin(
            "io.debezium.transforms.UnwrapFromEnvelope",
            new_record_state::definition(),
            new_record_state::ExtractNewRecordState::new,
        ),
        TransformPlugin::new(
            "io.debezium.transforms.openlineage.OpenLineage",
            ConfigDef::new(),
            |_, context| {
                context.warn(
                    "OpenLineage",
                    "OpenLineage is not built, so no lineage is reported.".to_owned(),
                );
                Ok(Box::new(PassThrough))
            },
        ),
    ]
    .map(|plugin| plugin.with_version(VERSION))
}

/// Returns whether a value is a Debezium change event, whose schema name ends in `.Envelope`.
/// Debezium's transforms leave other values unchanged, such as heartbeats and schema changes.
fn is_envelope(value: &SchemaAndValue) -> bool {
    value
        .schema
        .as_ref()
        .and_then(Schema::name)
        .is_some_and(|name| name.ends_with(".Envelope"))
}

/// A transform that passes every record on unchanged. It stands in for Debezium's `OpenLineage`,
/// which only monitors.
struct PassThrough;

impl Transform for PassThrough {
    fn apply(&mut self, record: Record) -> Result<Option<Record>> {
        Ok(Some(record))
    }
}
