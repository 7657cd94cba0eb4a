//! Decides whether Debezium's event of a TRUNCATE may empty a table.

use std::collections::BTreeSet;
use std::sync::Arc;

use ottla_connect_api::{Config, Context, Error, Result, SinkRecord};
use ottla_formats::{Schema, SchemaAndValue, Value};
use ottla_pattern::JavaPattern;

pub(super) const ENABLED: &str = "truncate.enabled";

/// Returns whether the record is a Debezium change event for a `TRUNCATE`.
pub(super) fn is_truncate(record: &SinkRecord) -> bool {
    record
        .value
        .schema
        .as_ref()
        .and_then(Schema::name)
        .is_some_and(|name| name.ends_with(".Envelope"))
        && record.value.get("op").and_then(Value::as_str) == Some("t")
}

/// Returns whether the JDBC sink should receive `TRUNCATE` events. Unless configured explicitly,
/// this follows `delete.enabled`: a sink that applies deletes mirrors its source, and so needs
/// truncations too.
pub(super) fn are_wanted(config: &Config) -> bool {
    config.boolean(if config.has(ENABLED) {
        ENABLED
    } else {
        "delete.enabled"
    })
}

/// Fails unless a `TRUNCATE` event may empty its target table: truncating must be enabled, the
/// table must hold only this source table's rows, and the topic must have one partition. `topics`
/// holds the topics that the task has read.
pub(super) fn check(
    record: &SinkRecord,
    topics: &BTreeSet<Arc<str>>,
    config: &Config,
    context: &Context,
) -> Result<()> {
    let topic = &record.original_partition.topic;
    let source = record
        .value
        .schema
        .as_ref()
        .and_then(|schema| Some(schema.field("source")?.schema().clone()));
    let source = SchemaAndValue::new(
        source,
        record.value.get("source").cloned().unwrap_or_default(),
    );
    let is_of_table =
        |topic: &str| topic.rsplit('.').next() == source.get("table").and_then(Value::as_str);
    let has_one_topic = config
        .originals()
        .get("topics")
        .is_some_and(|topics| topics.trim() == &**topic);

    let has_own_table = has_one_topic
        || (record.topic == *topic || is_only_source_topic(record, topics, config))
            && config.string("table.name.format").contains("${topic}");
    let problem = if !config.boolean(ENABLED) {
        "With true it empties the table here too"
    } else if !has_own_table || !is_of_table(topic) {
        "The table may also hold the rows of other tables, so empty it by hand"
    } else if context.topic(&record.original_partition).partitions > 1 {
        "It has no order among the records of other partitions, so copy the table again"
    } else {
        return Ok(());
    };
    Err(Error::setting(
        ENABLED,
        format!("The topic {topic} has a TRUNCATE. {problem}; with false it is skipped."),
    ))
}

/// Tells whether the record's original topic is the only one of `topics` that `RegexRouter`
/// transforms send to its destination. Otherwise a `TRUNCATE` would delete other topics' rows too.
/// Returns `false` if `tasks.max` is above 1, since a task may then not know all topics.
fn is_only_source_topic(record: &SinkRecord, topics: &BTreeSet<Arc<str>>, config: &Config) -> bool {
    let given = |key: &str| config.originals().get(key).map_or("", |value| value.trim());
    let route = |topic: &str| {
        given("transforms")
            .split(',')
            .try_fold(topic.to_owned(), |topic, step| {
                let setting = |name| given(&format!("transforms.{}.{name}", step.trim()));
                if !setting("type").ends_with("RegexRouter") {
                    return Some(topic);
                }
                let pattern = JavaPattern::new(&format!(r"\A(?:{})", setting("regex"))).ok()?;
                if pattern.matches(&topic).ok()? {
                    pattern.replace_all(&topic, setting("replacement")).ok()
                } else {
                    Some(topic)
                }
            })
    };
    let sharers = topics
        .iter()
        .filter(|topic| route(topic).is_none_or(|name| *name == *record.topic));
    ["", "1"].contains(&given("tasks.max")) && sharers.eq([&record.original_partition.topic])
}
