//! Warns of the migrations that change existing rows, for which Debezium's events have no room.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Instant;

use ottla_base::tree::IntoTree as _;
use ottla_connect_api::Result;
use serde::{Deserialize, Serialize};

use super::catalogue;
use super::settings::Settings;
use super::structure::{self, Rewrites, Schedule, Structure, digest};
use crate::postgres::Connection;

/// The field of the offset that has the known tables as JSON.
pub(super) const OFFSET_FIELD: &str = "ottla_tables_v1";
/// Every offset repeats the field. Beyond this size, it has only a [`Summary`].
const OFFSET_BYTES_MAX: usize = 128 << 10;
/// The dropped tables that are remembered, in case they are made again.
const DROPPED_MAX: usize = 100;
/// The number of digits in the digest of a column's name.
const NAME_DIGITS: usize = 4;

/// A watcher for schema changes in the captured tables. It warns of DDL that changes existing rows
/// without producing change events, which leaves downstream copies out of date.
pub(super) struct DdlWatcher {
    tables: BTreeMap<String, Known>,
    /// The changes that the status has.
    shown: BTreeMap<String, Change>,
    /// The stored state of very many tables, until the first check.
    summary: Option<Summary>,
    /// The stored state as JSON for the offset.
    pub(super) text: Option<String>,
    pub(super) schedule: Schedule,
}

/// A fingerprint of a PostgreSQL table's structure at the last check, used to detect schema
/// migrations. It includes the highest column, enum label and partition numbers at that time, so
/// that later additions can be recognised.
#[derive(Clone, Serialize, Deserialize)]
struct Known {
    oid: u32,
    last: Numbers,
    digest: String,
    rewrites: Rewrites,
    /// The digests of the names that its columns had when it was first seen.
    first_columns: String,
    /// The table's last migration since its rows were read.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    change: Option<Change>,
}

/// A combined fingerprint of all captured tables, used to detect schema migrations. It shows that
/// some table has changed, but not which.
#[derive(Serialize, Deserialize)]
struct Summary {
    digest: String,
    rewrites: Rewrites,
    /// Some table had a warning.
    has_changes: bool,
}

/// A baseline for detecting later additions to a PostgreSQL table: its highest column number, enum
/// label OID and partition OID. Anything with a higher number was added afterwards.
#[derive(Clone, Copy, Serialize, Deserialize)]
struct Numbers(i16, u32, u32);

/// A kind of schema migration of a captured table, such as altering, renaming or dropping, for
/// which PostgreSQL sends no change events for the existing rows.
#[derive(Clone, Copy, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Change {
    Altered,
    Filled,
    Replaced,
    Renamed,
    Dropped,
    /// The [`Summary`] has changed.
    Possible,
}

impl DdlWatcher {
    /// Creates the tracker of the captured tables' schema changes, restoring its state from the
    /// saved JSON in `stored`, if any.
    pub(super) fn new(stored: Option<&str>) -> serde_json::Result<Self> {
        let summary = stored.and_then(|text| serde_json::from_str::<Summary>(text).ok());
        let tables = if summary.is_none() { stored } else { None };
        Ok(Self {
            tables: tables
                .map(serde_json::from_str)
                .transpose()?
                .unwrap_or_default(),
            summary,
            shown: BTreeMap::new(),
            text: stored.map(str::to_owned),
            schedule: Schedule::due_now(),
        })
    }

    /// Forgets the schema changes seen so far, and takes the tables' current structure as the
    /// baseline for detecting new ones. `connection` must be inside a snapshot's transaction.
    pub(super) fn reset_baseline(
        &mut self,
        connection: &mut Connection,
        settings: &Settings,
    ) -> Result<()> {
        self.tables.clear();
        self.summary = None;
        self.check(connection, settings)
    }

    /// Clears the warning that a schema migration has altered `table`. Call it when the table's
    /// rows are being read again.
    pub(super) fn clear_warning(&mut self, table: &str) {
        if let Some(known) = self.tables.get_mut(table) {
            known.change = None;
        }
        self.schedule.expedite();
    }

    /// Tells whether `column` was added to the source table after the connector first saw that
    /// table. A sink's copy of the table may then lack the column.
    pub(super) fn is_added_column(&self, table: &str, column: &str) -> bool {
        self.tables.get(table).is_some_and(|known| {
            let own = name_digest(column);
            known
                .first_columns
                .as_bytes()
                .chunks(NAME_DIGITS)
                .all(|first| first != own.as_bytes())
        })
    }

    /// Compares the captured tables with their last known structure, updates the warnings and
    /// schedules the next check.
    pub(super) fn check(&mut self, connection: &mut Connection, settings: &Settings) -> Result<()> {
        let started = Instant::now();
        let oids = Vec::from_iter(
            catalogue::captured_tables(connection, settings)?
                .iter()
                .map(|table| table.oid),
        );
        let mut current = if oids.is_empty() {
            Vec::new()
        } else {
            structure::read(connection, settings, &oids)?
        };
        current.retain(|table| settings.captures(&table.schema, &table.name) && table.kind != 'f');

        let mut before = std::mem::take(&mut self.tables);
        let known_oids: BTreeSet<u32> = before.values().map(|known| known.oid).into_set();
        for table in &current {
            let known = match before.remove(&table.full_name()) {
                Some(known) => known.updated(table, &known_oids),
                None => Known::new(
                    table,
                    known_oids.contains(&table.oid).then_some(Change::Renamed),
                ),
            };
            self.tables.insert(table.full_name(), known);
        }

        let is_captured = |name: &str| {
            name.split_once('.')
                .is_some_and(|(schema, table)| settings.captures(schema, table))
        };
        let dropped = before
            .into_iter()
            .filter(|(name, _)| is_captured(name))
            .take(DROPPED_MAX);
        self.tables.extend(dropped.map(|(name, known)| {
            (
                name,
                Known {
                    change: Some(Change::Dropped),
                    ..known
                },
            )
        }));

        self.check_changes_before_start(settings);
        let changes = self
            .tables
            .iter()
            .filter_map(|(name, known)| Some((name.clone(), known.change?)));
        let shown = std::mem::replace(&mut self.shown, changes.into_map());
        for name in shown
            .keys()
            .chain(self.shown.keys())
            .filter(|name| shown.get(*name) != self.shown.get(*name))
        {
            set_warning(name, self.shown.get(name).copied(), settings);
        }

        warn_of_shared_topics(&current, settings);
        self.text = serde_json::to_string(&self.tables)
            .ok()
            .filter(|text| text.len() <= OFFSET_BYTES_MAX)
            .or_else(|| serde_json::to_string(&self.summarize()).ok());
        self.schedule = Schedule::after(started);
        Ok(())
    }

    /// Warns if captured tables may have been altered before the task started. With many tables,
    /// only one digest of all their definitions is saved, so a mismatch marks every table as
    /// possibly altered. The warning stays while any table is so marked.
    fn check_changes_before_start(&mut self, settings: &Settings) {
        if let Some(before) = self.summary.take() {
            let now = self.summarize();
            if before.has_changes
                || now.digest != before.digest
                || now.rewrites.has_converted_since(&before.rewrites)
            {
                for known in self.tables.values_mut() {
                    known.change = Some(Change::Possible);
                }
            }
        }

        let is_doubted = self
            .tables
            .values()
            .any(|known| known.change == Some(Change::Possible));
        let text = "Tables were created, altered or dropped before the task started, and there are too many \
                    to tell which. Existing rows get no event for that, so copies may differ. An incremental \
                    snapshot of all tables writes the rows again, and deletes none.";
        settings
            .context
            .warn("ALTER", is_doubted.then(|| text.to_owned()));
    }

    /// Combines the structure digests of all captured tables into one summary, which shows that a
    /// table has changed but not which.
    fn summarize(&self) -> Summary {
        let structures = self
            .tables
            .iter()
            .map(|(name, known)| (name, known.oid, &known.digest));
        Summary {
            digest: digest(&Vec::from_iter(structures)),
            rewrites: Rewrites::combine(self.tables.values().map(|known| &known.rewrites)),
            has_changes: self.tables.values().any(|known| known.change.is_some()),
        }
    }
}

impl Known {
    /// Records digests of a table's current structure, so that later schema migrations can be
    /// detected. `change` is the migration already detected, if any.
    fn new(table: &Structure, change: Option<Change>) -> Self {
        let last = Numbers(
            table.columns.last().map_or(0, |column| column.number),
            table
                .type_parts
                .iter()
                .map(|part| part.label_oid)
                .max()
                .unwrap_or(0),
            table
                .leaves()
                .iter()
                .map(|leaf| leaf.oid)
                .max()
                .unwrap_or(0),
        );
        Self {
            oid: table.oid,
            last,
            digest: digest_up_to(table, last),
            rewrites: table.rewrite_digests(),
            first_columns: table
                .columns
                .iter()
                .map(|column| name_digest(&column.name))
                .collect(),
            change,
        }
    }

    /// Detects a schema migration by comparing `table` with its remembered structure. Returns the
    /// new state to remember, which says whether the table was replaced, was altered, or gained a
    /// column with values in existing rows.
    fn updated(self, table: &Structure, known_oids: &BTreeSet<u32>) -> Self {
        let Numbers(last_column, _, last_leaf) = self.last;
        let has_attached_rows = table
            .leaves()
            .iter()
            .any(|leaf| leaf.oid > last_leaf && known_oids.contains(&leaf.oid));
        let change = if table.oid != self.oid || self.change == Some(Change::Dropped) {
            Some(Change::Replaced)
        } else if digest_up_to(table, self.last) != self.digest
            || table.rewrite_digests().has_converted_since(&self.rewrites)
            || has_attached_rows
        {
            Some(Change::Altered)
        } else if table
            .leaves()
            .iter()
            .any(|leaf| has_filled_column(leaf, table, last_column))
        {
            Some(Change::Filled)
        } else {
            self.change
        };
        Self {
            first_columns: self.first_columns,
            ..Self::new(table, change)
        }
    }
}

/// Tells whether an `ADD COLUMN` has given the existing rows of `leaf` a default value. `leaf` is
/// `table` or one of its partitions, and `last_column` is the table's highest column number before
/// the change. Columns are matched by name, since partitions number theirs separately.
fn has_filled_column(leaf: &Structure, table: &Structure, last_column: i16) -> bool {
    let mut added = table
        .columns
        .iter()
        .filter(|column| column.number > last_column);
    added.any(|column| {
        leaf.columns
            .iter()
            .any(|own| own.name == column.name && own.is_filled)
    })
}

/// Hashes a table's structure, to detect schema changes that affect existing rows. Newly added
/// columns, enum labels and partitions affect none, so they are left out. `Numbers` gives the last
/// of each to include, by column number or OID.
fn digest_up_to(table: &Structure, Numbers(column, label, leaf): Numbers) -> String {
    let columns = table
        .columns
        .iter()
        .filter(|candidate| candidate.number <= column)
        .map(|candidate| candidate.declaration());
    let parts = table
        .type_parts
        .iter()
        .filter(|part| part.column <= column && part.label_oid <= label);
    let leaves = table
        .leaves()
        .iter()
        .filter(|partition| partition.oid <= leaf)
        .map(|partition| (partition.oid, partition.is_logged));

    let key = table.keys.first().map(|key| &key.columns);
    digest(&(
        Vec::from_iter(columns),
        Vec::from_iter(parts),
        Vec::from_iter(leaves),
        key,
    ))
}

/// Hashes a name to `NAME_DIGITS` hexadecimal digits.
fn name_digest(name: &str) -> String {
    digest(&name)[..NAME_DIGITS].to_owned()
}

/// Warns that copies of `table` now differ from it, because a schema change such as `ALTER` emits
/// no change events for existing rows. Clears the warning if there is no definite `change`.
fn set_warning(table: &str, change: Option<Change>, settings: &Settings) {
    let text = change.and_then(|change| {
        let cause = match change {
            Change::Altered => "has had an ALTER of its columns, their types, its key or its partitions",
            Change::Filled => "has had an ALTER that added a column with a default",
            Change::Replaced => "was dropped and made again",
            Change::Renamed => "has got its name by an ALTER",
            Change::Dropped => "was dropped or renamed",
            // All tables share one warning.
            Change::Possible => return None,
        };
        Some(format!(
            "{table} {cause}. Existing rows get no event for that, so copies differ from it. An incremental \
             snapshot writes the rows again, and deletes none. `ottla capture` follows migrations."
        ))
    });
    settings.context.warn(&format!("ALTER {table}"), text);
}

/// Warns if several tables map to the same topic name, and otherwise clears that warning.
fn warn_of_shared_topics(tables: &[Structure], settings: &Settings) {
    let mut by_topic = BTreeMap::<String, Vec<String>>::new();
    for table in tables {
        by_topic
            .entry(settings.topic(&[&table.schema, &table.name]))
            .or_default()
            .push(table.full_name());
    }

    let shared = by_topic.iter().filter(|(_, names)| names.len() > 1);
    let shared =
        Vec::from_iter(shared.map(|(topic, names)| format!("{} in {topic}", names.join(" and "))));
    let text = format!(
        "Tables share a topic, so in a copy the rows of one overwrite those of another: {}. \
         topic.naming.strategy={} keeps them apart.",
        shared.join("; "),
        super::definition::UNICODE_TOPICS
    );
    settings
        .context
        .warn("shared topics", (!shared.is_empty()).then_some(text));
}
