//! The lake's own topic: which topics have tables, how those stand, and the built-in catalog.
//!
//! | key | value |
//! |---|---|
//! | `topic/TOPIC` | an [`Entry`] |
//! | `capture/NAME` | a [`Capture`] |
//! | `status/TOPIC` | a [`Status`], as the writer last told it |
//! | `table/NAMESPACE.NAME` | the [`Location`] of the table's current metadata |

use std::collections::BTreeMap;

use ottla_state_topic::{ConsumerRecord, Record, State};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::catalog::TableName;
use crate::settings::{RawSettings, is_topic_name};

const VERSION: u32 = 1;
pub(crate) const TABLES_MAX: usize = 1_000;
const ERROR_CHARS_MAX: usize = 1_000;

/// The state that all instances of the lake service share: the registered tables and database
/// captures, and the tables' statuses and locations. It is rebuilt by replaying the lake's state
/// topic.
#[derive(Debug, Default)]
pub(crate) struct Tables {
    pub(crate) entries: BTreeMap<String, Entry>,
    pub(crate) captures: BTreeMap<String, Capture>,
    pub(crate) statuses: BTreeMap<String, Status>,
    pub(crate) locations: BTreeMap<String, Location>,
    /// A later release has written to the topic. Going on could undo its commits.
    pub(crate) is_newer: bool,
}

/// The stored record that registers a topic to be written to a lake table, with that table's
/// settings.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Entry {
    pub(crate) settings: RawSettings,
    pub(crate) is_removed: bool,
    /// A user without Alter on the cluster has added it, so only its topic's schemas are read.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_restricted: bool,
    /// The user who has added it, if the lake has logins.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) added_by: Option<String>,
    /// The namespace and the name of a capture's table.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) table: Option<[String; 2]>,
    /// The writer waits until this time, while rows are being deleted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) held_until_ms: Option<i64>,
    /// The offset of its record. A writer works for one revision.
    #[serde(skip)]
    pub(crate) revision: i64,
}

/// The stored settings for new lake tables of one database, whose changes `ottla capture` copies.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Capture {
    pub(crate) settings: RawSettings,
}

/// The URL of a table's current metadata file in the built-in catalog.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Location {
    pub(crate) metadata: String,
}

/// A table's state and statistics, as its writer last published them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Status {
    pub(crate) state: Phase,
    pub(crate) mode: Option<String>,
    pub(crate) rows: u64,
    pub(crate) files: u64,
    pub(crate) bytes: u64,
    pub(crate) snapshots: usize,
    pub(crate) error_rows: u64,
    pub(crate) lost: u64,
    pub(crate) rest_rows: u64,
    pub(crate) incomplete_rows: u64,
    pub(crate) keeps_latest: bool,
    /// The table may have missed records or tombstones.
    pub(crate) may_differ: bool,
    /// A captured table has all changes that its source has committed before this.
    pub(crate) source_lsn: Option<u64>,
    pub(crate) topic_id: String,
    pub(crate) offsets: Vec<i64>,
    pub(crate) committed_ms: Option<i64>,
    pub(crate) last_error: Option<LastError>,
    pub(crate) columns: Vec<ColumnText>,
    pub(crate) location: Option<String>,
}

/// The lifecycle state of a table's writer.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Phase {
    #[default]
    Starting,
    CatchingUp,
    Running,
    Waiting,
    Stopped,
    Removed,
}

/// The message and time of the most recent failure in writing a table.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct LastError {
    pub(crate) message: String,
    pub(crate) time_ms: i64,
}

/// A column's name and type, as a table's status shows them.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ColumnText {
    pub(crate) name: String,
    #[serde(rename = "type")]
    pub(crate) kind: String,
}

impl LastError {
    /// Creates an error entry with the current time, shortening a long message.
    pub(crate) fn now(message: &str) -> Self {
        Self {
            message: shortened(message, ERROR_CHARS_MAX),
            time_ms: ottla_process::now_ms(),
        }
    }
}

/// Cuts a text after `chars_max` characters and adds an ellipsis, so that a table's status fits one
/// record of the state topic.
pub(crate) fn shortened(text: &str, chars_max: usize) -> String {
    text.char_indices()
        .nth(chars_max)
        .map_or_else(|| text.to_owned(), |(end, _)| format!("{}…", &text[..end]))
}

/// A value that is kept as JSON in the lake's state topic, under the key `PREFIX/name`.
pub(crate) trait StateValue: Serialize + DeserializeOwned {
    const PREFIX: &str;

    /// Builds the state topic's record that stores this value under `name`.
    fn record(&self, name: &str) -> Record {
        let mut value = serde_json::json!(self);
        value["version"] = VERSION.into();
        Record::new(format!("{}/{name}", Self::PREFIX), value.to_string())
    }

    /// Builds the record that deletes this type's value called `name` from the lake's state topic.
    fn tombstone(name: &str) -> Record {
        Record::tombstone(format!("{}/{name}", Self::PREFIX))
    }
}

impl StateValue for Entry {
    const PREFIX: &str = "topic";
}

impl StateValue for Capture {
    const PREFIX: &str = "capture";
}

impl StateValue for Status {
    const PREFIX: &str = "status";
}

impl StateValue for Location {
    const PREFIX: &str = "table";
}

impl State for Tables {
    fn apply(&mut self, record: ConsumerRecord) {
        if self.replay(&record).is_none() {
            tracing::warn!(
                "offset {} of {} is not a record of the lake",
                record.offset,
                record.topic
            );
        }
    }
}

impl Tables {
    /// Applies one record of the state topic; `None` if it is malformed or of an unknown kind.
    fn replay(&mut self, record: &ConsumerRecord) -> Option<()> {
        #[derive(Deserialize)]
        struct Versioned {
            version: u32,
        }

        let (prefix, name) = str::from_utf8(record.key.as_deref()?)
            .ok()?
            .split_once('/')?;
        let value = record.value.as_deref();
        if let Some(value) = value {
            self.is_newer |= serde_json::from_slice::<Versioned>(value).ok()?.version > VERSION;
        }

        match prefix {
            Entry::PREFIX if is_topic_name(name) => {
                apply_entry(&mut self.entries, name, value)?;
                self.entries
                    .entry(name.to_owned())
                    .and_modify(|entry| entry.revision = record.offset);
                Some(())
            }
            Capture::PREFIX => apply_entry(&mut self.captures, name, value),
            Status::PREFIX => apply_entry(&mut self.statuses, name, value),
            Location::PREFIX => apply_entry(&mut self.locations, name, value),
            _ => None,
        }
    }

    /// Returns the names of the two lake tables for `topic`: the main table, and then the table for
    /// records that caused errors.
    pub(crate) fn names(&self, topic: &str) -> [TableName; 2] {
        TableName::records_and_errors(
            topic,
            self.entries
                .get(topic)
                .and_then(|entry| entry.table.as_ref()),
        )
    }

    /// Returns the status of a topic's lake table, or the default if none is recorded.
    pub(crate) fn status(&self, topic: &str) -> Status {
        self.statuses.get(topic).cloned().unwrap_or_default()
    }
}

/// Applies one state record to `map`: stores its JSON `value` under `name`, or removes the entry
/// for a tombstone. Returns `None` if the JSON is malformed.
fn apply_entry<T: StateValue>(
    map: &mut BTreeMap<String, T>,
    name: &str,
    value: Option<&[u8]>,
) -> Option<()> {
    match value {
        Some(value) => map.insert(name.to_owned(), serde_json::from_slice(value).ok()?),
        None => map.remove(name),
    };
    Some(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fuzz::record;

    fn apply(tables: &mut Tables, offset: i64, Record { key, value, .. }: Record) {
        tables.apply(ConsumerRecord {
            key: Some(key),
            value,
            ..record(offset, b"")
        });
    }

    #[test]
    fn records_are_replayed_and_foreign_ones_skipped() {
        let mut tables = Tables::default();
        let entry = Entry {
            is_removed: true,
            ..Entry::default()
        };
        apply(&mut tables, 7, entry.record("orders"));
        apply(&mut tables, 8, Record::new("topic/orders", "junk"));
        apply(&mut tables, 9, entry.record("a\"b"));
        assert_eq!(
            tables.entries,
            [(
                "orders".to_owned(),
                Entry {
                    revision: 7,
                    ..entry
                }
            )]
            .into()
        );
        apply(&mut tables, 10, Entry::tombstone("orders"));
        assert!(tables.entries.is_empty() && !tables.is_newer);
    }

    #[test]
    fn a_record_of_a_later_release_is_noticed() {
        let mut tables = Tables::default();
        apply(
            &mut tables,
            0,
            Record::new("table/kafka.orders", r#"{"version":2}"#),
        );
        assert!(tables.is_newer);
    }
}
