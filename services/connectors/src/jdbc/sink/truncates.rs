//! Removes the rows that a captured `TRUNCATE` stands for.
//!
//! Ottla's connector writes the event to every partition. Each removes the rows that its table has
//! sent through that partition, as the [origins] list them. So no task waits for another, and a
//! repeated event removes only rows that are repeated after it.

use std::collections::BTreeSet;
use std::sync::Arc;

use ottla_connect_api::host::is_broadcast_truncate;
use ottla_connect_api::{Config, Context, Error, Result, SinkRecord};
use ottla_formats::{Schema, SchemaAndValue, Value};
use ottla_pattern::JavaPattern;

use super::layout::Layout;
use super::origins::{self, PARTITION, TABLE, TOPIC};
use crate::database::{self, Cause, DatabaseError};
use crate::jdbc::driver::{Cell, Driver};

pub(super) const ENABLED: &str = "truncate.enabled";
/// The name of the table of origins within a statement.
const ALIAS: &str = "_ottla_origin";

/// A `TRUNCATE` event, with the table that it is applied to.
pub(super) struct Truncate<'a> {
    record: &'a SinkRecord,
    layout: &'a Layout,
    /// The captured table, as `PREFIX.SCHEMA.TABLE`.
    source: String,
}

/// Returns whether the record is a change event for a `TRUNCATE`, from Ottla or from Debezium.
pub(super) fn is_truncate(record: &SinkRecord) -> bool {
    let name = record.value.schema.as_ref().and_then(Schema::name);
    is_broadcast_truncate(record)
        || name.is_some_and(|name| name.ends_with(".Envelope"))
            && record.value.get("op").and_then(Value::as_str) == Some("t")
}

/// Returns whether the JDBC sink applies `TRUNCATE` events. Unless configured explicitly, this
/// follows `delete.enabled`: a sink that applies deletes mirrors its source.
pub(super) fn are_wanted(config: &Config) -> bool {
    config.boolean(if config.has(ENABLED) {
        ENABLED
    } else {
        "delete.enabled"
    })
}

impl<'a> Truncate<'a> {
    pub(super) fn new(record: &'a SinkRecord, layout: &'a Layout) -> Self {
        let source = origins::source_table(record).map_or_else(|| in_envelope(record), Into::into);
        Self {
            record,
            layout,
            source,
        }
    }

    /// Fails if nothing tells the rows before the event from those after it.
    pub(super) fn check_order(&self, context: &Context) -> Result<()> {
        let partition = &self.record.original_partition;
        if self.layout.origins.is_some() || context.topic(partition).partitions <= 1 {
            return Ok(());
        }

        let cure = if is_broadcast_truncate(self.record) {
            let origins = origins::name_for(&self.layout.table);
            format!("That takes a key in pk.mode, and the permission to create the table {origins}")
        } else {
            "Its connector has written it to only one of them, so copy the table again".to_owned()
        };
        Err(Error::setting(
            ENABLED,
            format!(
                "A TRUNCATE of {} has to be ordered among the partitions of {}. {cure}; with \
                 false it is skipped.",
                self.source, partition.topic
            ),
        ))
    }

    /// Removes the rows, within the open transaction. `topics` holds those that the task has read.
    ///
    /// Rows without an origin are older than the event, such as those of a restored dump. They are
    /// removed if no other table can have written them, and otherwise this fails.
    pub(super) fn apply(
        &self,
        driver: &mut dyn Driver,
        topics: &BTreeSet<Arc<str>>,
        config: &Config,
    ) -> database::Result<()> {
        // The queries below have to follow the responses to all earlier writes.
        driver.run("SAVEPOINT truncation")?;
        let dialect = self.layout.dialect;
        let table = dialect.table(&self.layout.table);
        let mut is_only_source = self.is_only_source(topics, config);
        let mut unlisted = format!("FROM {table}");

        if let Some(origins) = &self.layout.origins {
            is_only_source &= !self.lists_other_tables(driver, origins)?;
            let keys = origins.columns.iter().filter(|column| column.is_key);
            let same_key = Vec::from_iter(keys.map(|key| key.joins(dialect, &table, ALIAS)));
            let origins = dialect.table(&origins.table);
            let entry = format!(
                "SELECT 1 FROM {origins} {ALIAS} WHERE {}",
                same_key.join(" AND ")
            );
            unlisted += &format!(" WHERE NOT EXISTS ({entry})");

            let equals = dialect.operator("=");
            let [first, second] = [1, 2].map(|number| dialect.placeholder(number));
            let is_own = format!("{TABLE} {equals} {first} AND {PARTITION} {equals} {second}");
            let own = [
                Cell::Text(self.source.as_str().into()),
                Cell::Integer(self.record.original_partition.partition.into()),
            ];
            for statement in [
                format!("DELETE FROM {table} WHERE EXISTS ({entry} AND {is_own})"),
                format!("DELETE FROM {origins} WHERE {is_own}"),
            ] {
                driver.write(&statement, &mut own.iter())?;
            }
        }

        driver.run("RELEASE SAVEPOINT truncation")?;
        if is_only_source {
            return driver.run(&format!("DELETE {unlisted}"));
        }
        if driver
            .texts::<1>(&format!("SELECT 1 {unlisted} LIMIT 1"), &[])?
            .is_empty()
        {
            return Ok(());
        }
        Err(refusal(format!(
            "A TRUNCATE of {} meets rows that may be those of other tables. Empty the table and \
             copy its sources again, or set {ENABLED}=false to skip it. If only this topic feeds \
             the table, name it alone in topics, and set {ENABLED}=true.",
            self.source
        )))
    }

    /// Tells whether the origins have rows of other tables. Fails if they have rows of this table
    /// from another topic, which may be older or newer than the event.
    fn lists_other_tables(
        &self,
        driver: &mut dyn Driver,
        origins: &Layout,
    ) -> database::Result<bool> {
        let topic = &*self.record.original_partition.topic;
        let name = origins.dialect.table(&origins.table);
        let listed = driver.texts(
            &format!("SELECT DISTINCT {TABLE}, {TOPIC} FROM {name}"),
            &[],
        )?;
        let stray = listed
            .iter()
            .find(|[table, other]| *table == self.source && other != topic);
        if let Some([source, other]) = stray {
            return Err(refusal(format!(
                "A TRUNCATE of {source} in {topic} has no order among its rows from {other}. If \
                 those are older, run UPDATE {name} SET {TOPIC} = '{topic}', {PARTITION} = {} \
                 WHERE {TOPIC} = '{other}'. With {ENABLED}=false it is skipped.",
                self.record.original_partition.partition
            )));
        }
        Ok(listed.iter().any(|[table, _]| *table != self.source))
    }

    /// Tells whether the settings and the names show the table to be a copy of the event's alone.
    /// Other connectors may feed it too, so without the user's word the names have to agree fully.
    fn is_only_source(&self, topics: &BTreeSet<Arc<str>>, config: &Config) -> bool {
        let topic = &self.record.original_partition.topic;
        let has_one_topic = config
            .originals()
            .get("topics")
            .is_some_and(|topics| topics.trim() == &**topic);
        let has_own_table = has_one_topic
            || (self.record.topic == *topic || is_only_source_topic(self.record, topics, config))
                && config.string("table.name.format").contains("${topic}");

        let name = self.source.rsplit('.').next().unwrap_or_default();
        let copy = self.layout.table.name.to_lowercase();
        let names_agree = if config.has(ENABLED) {
            topic.rsplit('.').next() == Some(name)
        } else {
            topic.ends_with(&self.source) && copy.contains(&name.to_lowercase())
        };
        has_own_table && names_agree
    }
}

/// Returns the table that the field `source` of Debezium's own event names.
fn in_envelope(record: &SinkRecord) -> String {
    let schema = record.value.schema.as_ref();
    let source = SchemaAndValue::new(
        schema.and_then(|schema| Some(schema.field("source")?.schema().clone())),
        record.value.get("source").cloned().unwrap_or_default(),
    );
    let text = |field| source.get(field).and_then(Value::as_str);
    // MySQL has databases in place of schemas.
    let parts = [text("name"), text("schema").or(text("db")), text("table")];
    parts.map(Option::unwrap_or_default).join(".")
}

/// Builds an error that no `errors.tolerance` skips.
fn refusal(message: String) -> DatabaseError {
    DatabaseError::new(Cause::Other, message)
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
