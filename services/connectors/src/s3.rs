//! Confluent's `S3SinkConnector`, on `object_store`.
//!
//! An object is named by its first offset, and offsets are committed only where all objects of a
//! partition were closed. A replay therefore produces the same objects and overwrites them, unless
//! rotation depends on the wall clock.

mod format;
mod parquet;
mod partitioner;
mod parts;
mod store;
mod task;

use ottla_connect_api::host::Steps;
use ottla_connect_api::{
    Config, ConfigDef, ConfigKey, Connector, ConnectorKind, Context, Error, Result, Task,
};

use self::task::Settings;

const NOT_BUILT: &[&str] = &[
    "s3.acl.canned",
    "s3.credentials.provider.sts.role.arn",
    "s3.object.tagging.key.value.pairs",
    "s3.proxy.password",
    "s3.proxy.user",
    "s3.schema.partition.affix.name",
];
const ONLY: &[(&str, &str)] = &[
    ("allow.optional.map.keys", "false"),
    ("s3.object.tagging", "false"),
    ("s3.schema.partition.affix.type", "NONE"),
    ("s3.wan.mode", "false"),
    ("storage.class", "io.confluent.connect.s3.storage.S3Storage"),
];

/// The sink connector that writes topics' records to objects in an S3 bucket.
pub(crate) struct S3Sink;

impl Connector for S3Sink {
    fn class(&self) -> &str {
        "io.confluent.connect.s3.S3SinkConnector"
    }

    fn kind(&self) -> ConnectorKind {
        ConnectorKind::Sink
    }

    fn definition(&self) -> ConfigDef {
        let definition = ConfigDef::new()
            .group("S3", store::keys())
            .group("Objects", task::keys())
            .group("Format", format::keys())
            .group("Keys and headers", parts::keys())
            .group("Partitioner", partitioner::keys());
        ONLY.iter().fold(
            definition.not_built(NOT_BUILT),
            |definition, (key, value)| definition.only(key, value),
        )
    }

    fn validate(&self, config: &Config, _: &Context) -> Vec<Error> {
        [Settings::new(config).err(), store::open(config).err()]
            .into_iter()
            .flatten()
            .collect()
    }

    fn start_pipeline(
        &self,
        config: &Config,
        _: &Config,
        steps: &mut Steps,
        context: &Context,
    ) -> Result<Task> {
        if config.boolean("store.kafka.headers") {
            steps.keep_header_bytes();
        }
        steps.keep_nulls();
        steps.keep_digits();
        self.start_task(config, context)
    }

    fn start_task(&self, config: &Config, context: &Context) -> Result<Task> {
        Ok(Task::sink(task::Writer::new(
            Settings::new(config)?,
            store::Store::new(config, context)?,
            context,
        )))
    }
}

/// Defines a configuration key whose value must be the full name of one of the Java `classes` in
/// `package`.
fn class_key(name: &str, package: &str, classes: &[&str]) -> ConfigKey {
    let classes: Vec<String> = classes
        .iter()
        .map(|class| format!("{package}.{class}"))
        .collect();
    ConfigKey::class(name)
        .one_of(&classes.iter().map(String::as_str).collect::<Vec<_>>())
        .high()
}

/// Returns the class name at `key` without its package.
fn short_class<'a>(config: &'a Config, key: &str) -> &'a str {
    config.string(key).rsplit('.').next().unwrap_or_default()
}
