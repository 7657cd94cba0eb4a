//! Debezium's `PostgresConnector`: a snapshot of the tables, and then their changes from the log.

mod catalogue;
mod changes;
mod definition;
mod events;
pub(crate) mod exact;
mod geometry;
mod history;
mod incremental;
mod key_order;
mod migrations;
mod offset;
mod pgoutput;
mod publication;
mod settings;
mod signals;
mod slot;
mod snapshot;
mod stream;
mod structure;
mod table;
mod task;
mod truncates;
mod types;
mod values;

use ottla_connect_api::host::Steps;
use ottla_connect_api::{
    Config, ConfigDef, Connector, ConnectorKind, Context, Error, Result, SourceOffset, Task,
};

use self::offset::Position;
use self::settings::Settings;
pub(crate) use self::values::{Placeholder, parse_any as parse_any_value};

/// The release whose events these are.
const DEBEZIUM_VERSION: &str = "3.7.1.Final";
/// A struct of `scale` and `value`, for a `numeric` that declares no scale.
pub(crate) const VARIABLE_SCALE_DECIMAL: &str = "io.debezium.data.VariableScaleDecimal";

/// The parameter of a field whose default is not the value that older rows have in its column.
pub(crate) const NO_BACKFILL: &str = "ottla.no.backfill";

/// The built-in version of Debezium's `PostgresConnector`, which takes a snapshot of tables and
/// then streams their changes from the write-ahead log.
pub(crate) struct PostgresCapture;

impl Connector for PostgresCapture {
    fn class(&self) -> &str {
        "io.debezium.connector.postgresql.PostgresConnector"
    }

    fn kind(&self) -> ConnectorKind {
        ConnectorKind::Source
    }

    fn definition(&self) -> ConfigDef {
        definition::definition()
    }

    /// Like Debezium's, it logs in.
    fn validate(&self, config: &Config, context: &Context) -> Vec<Error> {
        let checked = Settings::new(config, context).and_then(|settings| {
            let mut connection = slot::connect(&settings)?;
            match config.string("snapshot.mode") {
                "initial_only" => Ok(()),
                _ if settings.is_exact() => slot::check_server(&mut connection, &settings),
                _ => {
                    slot::check_server(&mut connection, &settings)?;
                    publication::check_keys(&mut connection, &settings)
                }
            }
        });
        checked.err().into_iter().collect()
    }

    fn alter_offsets(&self, _: &Config, offsets: &[SourceOffset], _: &Context) -> Result<bool> {
        let is_sound = |given: &SourceOffset| {
            given.offset.as_ref().is_none_or(|offset| {
                given.partition.contains_key("server") && Position::from_offset(offset).is_some()
            })
        };
        if offsets.iter().all(is_sound) {
            Ok(true)
        } else {
            Err(Error::record(
                "A partition has the key server, and an offset the integer lsn.",
            ))
        }
    }

    fn supports_exactly_once(&self, _: &Config) -> bool {
        true
    }

    fn is_exactly_once_by_default(&self, _: &ottla_connect_api::Properties) -> bool {
        true
    }

    fn start_pipeline(
        &self,
        config: &Config,
        _: &Config,
        steps: &mut Steps,
        context: &Context,
    ) -> Result<Task> {
        steps.keep_nulls();
        steps.keep_truncates();
        self.start_task(config, context)
    }

    fn start_task(&self, config: &Config, context: &Context) -> Result<Task> {
        task::CaptureTask::start(Settings::new(config, context)?, context).map(Task::source)
    }
}

/// Parses arbitrary bytes as a `pgoutput` replication message and discards the result, for the
/// fuzzer.
pub(crate) fn parse_any_frame(bytes: &[u8]) {
    let _ = pgoutput::parse(bytes);
}
