//! The properties by which the two tables of a topic tell which records they have.
//!
//! The table of errors commits first. Should the writer end before its second commit, the next one
//! reads those records again, and has to know which of them are among the errors already.

use std::collections::{BTreeMap, HashMap};

use ottla_base::tree::IntoTree as _;

use super::retention::DivergenceRisk;
use crate::error::{Error, Result};
use crate::settings::Mode;

const VERSION: (&str, &str) = ("ottla.version", "1");
/// The version of a table with logical types or current rows, which an earlier release must not
/// write.
const TYPED_VERSION: &str = "2";
/// The version of a table of `ottla capture`, whose events an earlier release does not know.
const CAPTURED_VERSION: &str = "3";
const TOPIC: &str = "ottla.topic";
const TOPIC_ID: &str = "ottla.topic.id";
const FORMER_TOPIC_ID: &str = "ottla.former.topic.id";
const IS_OF_FORMER_TOPIC: &str = "ottla.rows.of.former.topic";
const EDITION: &str = "ottla.sql.edition";
const OFFSETS: &str = "ottla.offsets";
const LOST: &str = "ottla.lost.offsets";
const MODE: &str = "ottla.mode";
const KEEP: &str = "ottla.keep";
const REST_ROWS: &str = "ottla.rest.rows";
const INCOMPLETE_ROWS: &str = "ottla.incomplete.rows";
const DOUBT: &str = "ottla.missed";
const SEQUENCE: &str = "ottla.source.sequence";
const LSN: &str = "ottla.source.lsn";
/// This key lacks the prefix `ottla.`, which would copy it into every snapshot.
const REJECTED: &str = "ottla-rejected";
/// With so many runs of bad records the writer commits early.
const RUNS_MAX: usize = 10_000;

type Properties = HashMap<String, String>;

/// The topic id, next offsets and counters that a topic's table stores in its properties, from
/// which its writer resumes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Progress {
    pub(crate) topic_id: String,
    /// The id of the deleted topic of the same name.
    pub(super) former_topic_id: String,
    /// Whether no record of the present topic has been read, after one of the deleted topic.
    pub(super) is_of_former_topic: bool,
    /// The highest edition of a SQL table's columns that has been read from the present topic.
    pub(super) edition: Option<u64>,
    /// The next offset to read, by partition.
    pub(crate) offsets: Vec<i64>,
    /// The number of records that retention deleted before they were read.
    pub(crate) lost: u64,
    pub(crate) mode: Option<Mode>,
    pub(super) keeps_latest: bool,
    pub(super) is_first_version: bool,
    pub(super) rest_rows: u64,
    pub(super) incomplete_rows: u64,
    pub(super) doubt: Option<DivergenceRisk>,
    /// The topic is written by `ottla capture`. The next two fields are its last change and signal.
    pub(super) is_captured: bool,
    pub(super) sequence: String,
    pub(super) lsn: u64,
}

/// The offset ranges of the bad records that are already in the errors table. The errors table
/// commits before the main table, so a restarted writer may read these records again and must skip
/// them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct RejectedOffsets {
    /// The offset after each run, by its partition and first offset.
    runs: BTreeMap<(i32, i64), i64>,
}

impl Progress {
    /// Reads from an Iceberg table's properties how far its topic has been consumed. Fails if they
    /// are malformed, were written by a later release, or belong to another topic.
    pub(crate) fn read(properties: &Properties, topic: &str) -> Result<Self> {
        let text = |key| properties.get(key).map_or("", String::as_str);
        if !["", VERSION.1, TYPED_VERSION, CAPTURED_VERSION].contains(&text(VERSION.0)) {
            return Err(Error::Table(
                "a later release of Ottla has written the table".into(),
            ));
        }

        if !["", topic].contains(&text(TOPIC)) {
            return Err(Error::Table(format!(
                "the table is that of the topic {}",
                text(TOPIC)
            )));
        }

        let offsets = text(OFFSETS)
            .split_terminator(',')
            .map(|digits| digits.parse().ok().filter(|offset| *offset >= 0));
        Ok(Self {
            topic_id: text(TOPIC_ID).to_owned(),
            former_topic_id: text(FORMER_TOPIC_ID).to_owned(),
            edition: text(EDITION).parse().ok(),
            is_of_former_topic: text(IS_OF_FORMER_TOPIC) == "true",
            offsets: offsets
                .collect::<Option<_>>()
                .ok_or_else(|| malformed_property_error(OFFSETS))?,
            lost: text(LOST).parse().unwrap_or(0),
            mode: Mode::from_name(text(MODE)),
            keeps_latest: text(KEEP) == "latest",
            is_first_version: text(VERSION.0) == VERSION.1,
            rest_rows: text(REST_ROWS).parse().unwrap_or(0),
            incomplete_rows: text(INCOMPLETE_ROWS).parse().unwrap_or(0),
            doubt: DivergenceRisk::ALL
                .into_iter()
                .find(|doubt| doubt.name() == text(DOUBT)),
            is_captured: text(VERSION.0) == CAPTURED_VERSION,
            sequence: text(SEQUENCE).to_owned(),
            lsn: text(LSN).parse().unwrap_or(0),
        })
    }

    /// Encodes how far `topic` has been written to the table, such as each partition's offset, as
    /// Iceberg table properties.
    pub(super) fn properties(&self, topic: &str) -> Properties {
        let offsets: Vec<_> = self.offsets.iter().map(i64::to_string).collect();
        let (version, lsn) = if self.is_captured {
            (CAPTURED_VERSION, self.lsn.to_string())
        } else {
            (
                if self.is_first_version {
                    VERSION.1
                } else {
                    TYPED_VERSION
                },
                String::new(),
            )
        };

        // An empty value would leave the earlier one in place.
        let all = [
            (VERSION.0, version),
            (
                DOUBT,
                self.doubt.map_or(
                    if self.keeps_latest { "none" } else { "" },
                    DivergenceRisk::name,
                ),
            ),
            (SEQUENCE, &self.sequence),
            (LSN, &lsn),
            (TOPIC, topic),
            (KEEP, if self.keeps_latest { "latest" } else { "" }),
            (REST_ROWS, &self.rest_rows.to_string()),
            (INCOMPLETE_ROWS, &self.incomplete_rows.to_string()),
            (TOPIC_ID, &self.topic_id),
            (FORMER_TOPIC_ID, &self.former_topic_id),
            (
                IS_OF_FORMER_TOPIC,
                match &*self.former_topic_id {
                    "" => "",
                    _ if self.is_of_former_topic => "true",
                    _ => "false",
                },
            ),
            (
                EDITION,
                &self.edition.map(|it| it.to_string()).unwrap_or_default(),
            ),
            (OFFSETS, &offsets.join(",")),
            (LOST, &self.lost.to_string()),
            (MODE, self.mode.map_or("", Mode::name)),
        ];
        all.into_iter()
            .filter(|(_, value)| !value.is_empty())
            .map(|(key, value)| (key.to_owned(), value.to_owned()))
            .collect()
    }

    /// Adjusts the lake writer's saved read positions before it resumes, and returns how many
    /// offsets were deleted unread. A position below its partition's log start offset, in `starts`,
    /// moves up to it. If `topic_id` shows that the topic was recreated, reading restarts at
    /// `starts`.
    pub(super) fn resume(&mut self, topic_id: &str, starts: &[i64]) -> u64 {
        if self.topic_id != topic_id {
            self.former_topic_id = std::mem::replace(&mut self.topic_id, topic_id.to_owned());
            self.is_of_former_topic = !self.former_topic_id.is_empty();
            self.offsets = starts.to_vec();
        }

        self.offsets.resize(self.offsets.len().max(starts.len()), 0);
        let gaps = self.offsets.iter_mut().zip(starts).map(|(next, start)| {
            let gap = (start - *next).max(0);
            *next += gap;
            gap.unsigned_abs()
        });
        let lost = gaps.sum();
        self.lost += lost;
        lost
    }
}

impl RejectedOffsets {
    /// Loads the offset ranges of the records that could not be written to an Iceberg table, from
    /// that table's properties. Ranges saved under a different `topic_id`, as before the topic was
    /// recreated, are ignored.
    pub(super) fn read(properties: &Properties, topic_id: &str) -> Result<Self> {
        let is_same_topic = properties.get(TOPIC_ID).is_some_and(|id| id == topic_id);
        let runs = match properties.get(REJECTED) {
            Some(runs) if is_same_topic => runs.as_str(),
            _ => "[]",
        };
        let runs: Vec<(i32, i64, i64)> =
            serde_json::from_str(runs).map_err(|_| malformed_property_error(REJECTED))?;
        Ok(Self {
            runs: runs
                .into_iter()
                .map(|(partition, first, end)| ((partition, first), end))
                .into_map(),
        })
    }

    /// Encodes the offset ranges of the rejected records as Iceberg table properties, together with
    /// the id of their topic.
    pub(super) fn properties(&self, topic_id: &str) -> Properties {
        let runs: Vec<_> = self
            .runs
            .iter()
            .map(|((partition, first), end)| (partition, first, end))
            .collect();
        let all = [
            VERSION,
            (TOPIC_ID, topic_id),
            (REJECTED, &serde_json::json!(runs).to_string()),
        ];
        all.map(|(key, value)| (key.to_owned(), value.to_owned()))
            .into()
    }

    /// Tells whether the record at `offset` was already rejected and written to the errors table.
    pub(super) fn contains(&self, partition: i32, offset: i64) -> bool {
        let before = self.runs.range(..=(partition, offset)).next_back();
        before.is_some_and(|((of, _), end)| *of == partition && offset < *end)
    }

    /// Records the offset of a rejected record, extending the preceding range of offsets if it is
    /// adjacent.
    pub(super) fn insert(&mut self, partition: i32, offset: i64) {
        match self.runs.range_mut(..=(partition, offset)).next_back() {
            Some(((of, _), end)) if *of == partition && *end == offset => *end += 1,
            _ => {
                self.runs.insert((partition, offset), offset + 1);
            }
        }
    }

    /// Forgets the ranges of rejected records that the lake's data table has already committed
    /// past. `offsets` holds that table's committed offsets, indexed by partition.
    pub(super) fn forget_before(&mut self, offsets: &[i64]) {
        self.runs.retain(|(partition, _), end| {
            offsets
                .get(*partition as usize)
                .is_none_or(|next| *end > *next)
        });
    }

    /// Tells whether the number of remembered offset ranges of rejected records has reached
    /// `RUNS_MAX`.
    pub(super) fn is_full(&self) -> bool {
        self.runs.len() >= RUNS_MAX
    }
}

/// Builds the error for a table property `key` whose value cannot be parsed.
fn malformed_property_error(key: &str) -> Error {
    Error::Table(format!(
        "the table's property {key} is not as the lake has written it"
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_records_that_vanish_after_the_first_start_are_lost() {
        let mut progress = Progress::default();
        assert_eq!(progress.resume("a", &[5, 0]), 0);
        assert_eq!(progress.resume("a", &[3, 4, 2]), 6);
        assert_eq!((&*progress.offsets, progress.lost), (&[5, 4, 2][..], 6));
        assert_eq!(progress.resume("b", &[0]), 0);
        assert_eq!(
            (&*progress.offsets, &*progress.former_topic_id),
            (&[0][..], "a")
        );
        assert_eq!(
            Progress::read(&progress.properties("a.b"), "a.b").unwrap(),
            progress
        );
        assert!(Progress::read(&progress.properties("a.b"), "a_b").is_err());
    }

    #[test]
    fn rejected_records_are_known_until_the_table_has_passed_them() {
        let mut rejected = RejectedOffsets::default();
        for (partition, at) in [(0, 3), (0, 4), (0, 9), (1, 5)] {
            rejected.insert(partition, at);
        }
        let mut read = RejectedOffsets::read(&rejected.properties("a"), "a").unwrap();
        assert_eq!(
            (0..10)
                .filter(|at| read.contains(0, *at))
                .collect::<Vec<_>>(),
            [3, 4, 9]
        );
        assert!(!read.contains(1, 4) && read.contains(1, 5));

        read.forget_before(&[5, 5]);
        assert_eq!(read.runs.len(), 2);
        assert_eq!(
            RejectedOffsets::read(&rejected.properties("a"), "b").unwrap(),
            RejectedOffsets::default()
        );
    }
}
