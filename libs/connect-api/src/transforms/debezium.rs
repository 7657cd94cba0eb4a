//! Debezium's common transforms, which work on the envelopes of change events.

mod event_router;
mod json_payload;
mod new_record_state;
mod table_router;

use super::plugin;
use crate::{Schema, SchemaAndValue, TransformPlugin};

/// The release whose keys and records these follow.
const VERSION: &str = "3.7.1.Final";

pub(super) fn plugins() -> [TransformPlugin; 3] {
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
    ]
    .map(|plugin| plugin.with_version(VERSION))
}

/// Heartbeats, schema changes and all else pass these transforms unchanged.
fn is_envelope(value: &SchemaAndValue) -> bool {
    value.schema.as_ref().and_then(Schema::name).is_some_and(|name| name.ends_with(".Envelope"))
}
