//! MirrorMaker 2: three source connectors with Kafka's settings, topics, records and offsets.
//!
//! The source connector replicates records and writes *offset syncs*, which map source offsets to
//! target offsets. The checkpoint connector uses them to translate the offsets of consumer groups.
//! Heartbeats show that a flow is running.

mod acls;
mod checkpoint;
mod cluster;
mod heartbeat;
mod keys;
mod origins;
mod policy;
mod records;
mod source;
mod syncs;
mod topics;

use std::time::Duration;

use ottla_connect_api::{
    Config, Error, Properties, Record, Result, Schema, SchemaAndValue, SourceOffset, SourceRecord,
    Value,
};
use ottla_kafka::Bytes;

pub(crate) use self::checkpoint::MirrorCheckpointConnector;
pub(crate) use self::heartbeat::MirrorHeartbeatConnector;
pub(crate) use self::records::fuzz;
pub(crate) use self::source::MirrorSourceConnector;

/// The schedule of a periodic MirrorMaker job. The job runs every `NAME.interval.seconds` unless
/// `NAME.enabled` is false, where `NAME` is the prefix of its settings.
struct PeriodicJob {
    interval: Option<Duration>,
    due_ms: i64,
}

impl PeriodicJob {
    /// Creates the job's schedule from the settings `{name}.enabled` and `{name}.interval.seconds`.
    /// A negative interval disables the job.
    fn new(config: &Config, name: &str) -> Self {
        let interval = match u64::try_from(config.long(&format!("{name}.interval.seconds"))) {
            Ok(seconds) if config.boolean(&format!("{name}.enabled")) => {
                Some(Duration::from_secs(seconds.max(1)))
            }
            _ => None,
        };
        Self {
            interval,
            due_ms: 0,
        }
    }

    /// Runs `work` if the job's interval has elapsed, and otherwise returns `T::default()`. If
    /// `work` fails, the next call tries again.
    fn run_if_due<T: Default>(
        &mut self,
        now_ms: i64,
        work: impl FnOnce() -> Result<T>,
    ) -> Result<T> {
        if now_ms < self.due_ms {
            return Ok(T::default());
        }
        let Some(interval) = self.interval else {
            return Ok(T::default());
        };
        let outcome = work()?;
        // The caller's own timer may fire a little early.
        self.due_ms = now_ms.saturating_add((interval.as_secs_f64() * 950.0) as i64);
        Ok(outcome)
    }
}

/// Distributes `items` round-robin over at most `tasks_max` task configurations, as a list at
/// `key`.
fn distribute_over_tasks(
    config: &Config,
    key: &str,
    items: &[String],
    tasks_max: usize,
) -> Vec<Properties> {
    let tasks = tasks_max.min(items.len());
    let task = |index: usize| {
        let own =
            Vec::from_iter(items[index..].iter().step_by(tasks).map(String::as_str)).join(",");
        let mut properties = config.originals().clone();
        properties.extend([
            (key.to_owned(), own),
            ("task.index".to_owned(), index.to_string()),
        ]);
        properties
    };
    (0..tasks).map(task).collect()
}

/// Returns the work assigned to a MirrorMaker task, such as partitions or groups, from the
/// comma-separated list under `key` in its configuration.
fn assigned_items<'a>(config: &'a Config, key: &str) -> impl Iterator<Item = &'a str> {
    config
        .originals()
        .get(key)
        .into_iter()
        .flat_map(|list| list.split(','))
        .filter(|item| !item.is_empty())
}

/// The required and optional `BYTES` schemas, cached because every record uses them.
struct ByteSchemas {
    required: Schema,
    optional: Schema,
}

impl ByteSchemas {
    /// Creates the required and the optional Connect schema of type `BYTES`.
    fn new() -> Self {
        Self {
            required: Schema::bytes(),
            optional: Schema::bytes().optional(),
        }
    }

    /// Converts raw bytes to a Connect value with a required `BYTES` schema. `None` becomes a null
    /// with an optional schema.
    fn wrap(&self, bytes: Option<Bytes>) -> SchemaAndValue {
        let schema = if bytes.is_some() {
            &self.required
        } else {
            &self.optional
        };
        SchemaAndValue::new(schema.clone(), bytes.map_or(Value::Null, Value::Bytes))
    }

    /// Builds a record for MirrorMaker's checkpoint or heartbeat topic. `partition` is its Connect
    /// source partition. Its source offset is always 0, as in Java.
    fn internal(
        &self,
        topic: &str,
        [key, value]: [Bytes; 2],
        partition: serde_json::Value,
        now_ms: i64,
    ) -> SourceRecord {
        let mut record = Record::new(topic, self.wrap(Some(value))).with_key(self.wrap(Some(key)));
        record.partition = Some(0);
        record.timestamp = Some(now_ms);
        SourceRecord::new(
            record,
            SourceOffset::new(partition, serde_json::json!({"offset": 0})),
        )
    }
}

/// Validates the source offsets that a user sets through the REST API. Each source partition must
/// have all the fields named in `keys`. Success is always `Ok(true)`, which is how `alter_offsets`
/// tells Connect that the offsets were checked.
fn check_offsets(offsets: &[SourceOffset], keys: &[&str]) -> Result<bool> {
    for SourceOffset { partition, offset } in offsets {
        let Some(offset) = offset else { continue };
        let is_count = |value: &serde_json::Value| value.as_i64().is_some_and(|number| number >= 0);
        let fits = |key: &str| {
            partition.get(key).is_some_and(|value| {
                if key == "partition" {
                    is_count(value)
                } else {
                    value.is_string()
                }
            })
        };
        if !keys.iter().all(|key| fits(key)) || !offset.get("offset").is_some_and(is_count) {
            let keys = keys.join(", ");
            return Err(Error::failed(format!(
                "A partition needs the keys {keys}, and its offset a number 'offset'."
            )));
        }
    }
    Ok(true)
}
