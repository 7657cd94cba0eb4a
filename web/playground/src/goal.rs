//! [`Goal`]: a lesson's condition, written in a few words: `log-end exam-topic 5`.

mod cause;
pub(crate) mod headline;
pub(crate) mod inside;
mod scaling;
mod shares;

use std::fmt;
use std::str::{FromStr, SplitWhitespace};

use ottla_base::small_map::SmallMap;
use ottla_base::tree::IntoTree as _;
use ottla_tools::FIRST_READ_MAX;
use serde::{Deserialize, Serialize};

use self::cause::Cause;
pub(crate) use self::cause::Causes;
use self::inside::InsideGoal;
use self::scaling::ScalingGoal;
use self::shares::ShareGoal;
use super::deliveries::Deliveries;
use super::observations::Observations;
use super::receipts::{Reading, Receipts};
use super::scaling::Scaling;
use super::shell::Terminal;
use super::streams::view::ApplicationView;
use super::verdicts::{self, Verdicts};
use super::view::{CellView, Fate, GroupView, LineKind, OffsetView, ReplicaView, TopicView};
use super::{Machines, clients};

/// A response counts as withheld after this time, in virtual µs.
const WITHHELD_US: u64 = 1_000_000;

/// A condition that the learner must bring about in the playground, such as a topic having three
/// partitions.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Goal {
    /// `log-end TOPIC RECORDS`: the topic's log end offsets add up to at least RECORDS.
    LogEnd { topic: String, records: i64 },
    /// `partitions TOPIC COUNT`: the topic has COUNT partitions.
    Partitions { topic: String, count: usize },
    /// `filled TOPIC COUNT`: at least COUNT partitions hold records.
    Filled { topic: String, count: usize },
    /// `first-read TOPIC OFFSET`: the first record that a console consumer printed has that offset.
    FirstRead { topic: String, offset: i64 },
    /// `read TOPIC RECORDS`: a console consumer has printed at least RECORDS records.
    Read { topic: String, records: usize },
    /// `reordered TOPIC`: a console consumer has printed a newer record before an older one, of
    /// another partition.
    Reordered { topic: String },
    /// `key-together TOPIC RECORDS`: a key has at least RECORDS records, all in one partition.
    KeyTogether { topic: String, records: usize },
    /// `key-split TOPIC`: a key has records in two partitions.
    KeySplit { topic: String },
    /// `members GROUP COUNT`: the group is stable with COUNT members.
    Members { group: String, count: usize },
    /// `idle GROUP COUNT`: the group is stable, and COUNT members have no partition.
    Idle { group: String, count: usize },
    /// `lag GROUP RECORDS`: the group's lag is at least RECORDS.
    Lag { group: String, records: i64 },
    /// `caught-up GROUP`: the group's lag is 0.
    CaughtUp { group: String },
    /// `isr TOPIC COUNT`: each partition has COUNT replicas in sync.
    Isr { topic: String, count: usize },
    /// `leader-epoch TOPIC EPOCH`: a partition has reached that leader epoch.
    LeaderEpoch { topic: String, epoch: i32 },
    /// `empty GROUP`: all members have left.
    Empty { group: String },
    /// `committed GROUP OFFSET`: it has committed that offset in all partitions that it reads.
    Committed { group: String, offset: i64 },
    /// `twice GROUP RECORDS`: at least RECORDS records were printed by more than one member.
    Twice { group: String, records: usize },
    /// `skipped GROUP`: its members have left out a record, and printed a later one.
    Skipped { group: String },
    /// `offline TOPIC`: a partition has no leader.
    Offline { topic: String },
    /// `lost TOPIC RECORDS`: a new leader lacks at least RECORDS acknowledged records.
    Lost { topic: String, records: usize },
    /// `kept TOPIC RECORDS`: at least RECORDS acknowledged records have survived an election.
    Kept { topic: String, records: usize },
    /// `accepted TOPIC ISR`: a record was acknowledged with ISR replicas in sync.
    Accepted { topic: String, isr: usize },
    /// `refused TOPIC ERROR`: a record was rejected with an error such as `NOT_ENOUGH_REPLICAS`.
    Refused { topic: String, error: String },
    /// `preferred TOPIC`: each partition is led by its first replica.
    Preferred { topic: String },
    /// `resent TOPIC COPIES`: a retried and acknowledged record is in the log COPIES times.
    Resent { topic: String, copies: usize },
    /// `key-count TOPIC KEY RECORDS`: exactly RECORDS records have that key.
    KeyCount {
        topic: String,
        key: String,
        records: usize,
    },
    /// `log-start TOPIC OFFSET`: each partition starts at OFFSET or later.
    LogStart { topic: String, offset: i64 },
    /// `warned WORD`: a terminal shows a warning or an error with that word.
    Warned { word: String },
    /// `host-read TOPIC`: a console consumer outside of the containers has printed a record.
    HostRead { topic: String },
    /// `open TOPIC RECORDS`: at least RECORDS records are in open transactions.
    Open { topic: String, records: usize },
    /// `transacted TOPIC RECORDS`: at least RECORDS records are in committed transactions.
    Transacted { topic: String, records: usize },
    /// `read-aborted TOPIC`: a console consumer has printed a record of an aborted transaction.
    ReadAborted { topic: String },
    /// `passed-aborted TOPIC`: a console consumer has skipped an aborted record after printing an
    /// earlier record.
    PassedAborted { topic: String },
    /// `copied TOPIC COPY`: committed transactions hold the same values in both, in the same order.
    Copied { topic: String, copy: String },
    /// `stored STORE VALUE…`: a running task has exactly these values in that store, in its order.
    Stored { store: String, values: Vec<String> },
    /// A goal about Connect or SQL, in its words. Only a playground with those parts can meet it.
    Part(String),
    /// `withheld TOPIC`: a leader has written a record with `acks=all`, and holds its ack back.
    Withheld { topic: String },
    /// `GOAL by CAUSE`, as it was written: the goal has come true in that way.
    By(String),
    /// A goal about brokers and reassignments, as it was written. Since this enum may gain no
    /// variant, it also holds the goals about the inside of a client or a node.
    Scaling(String),
    /// A goal about a share group, as it was written.
    Share(String),
    /// `status GROUP STATUS`: its lag on a partition has that status, such as `STOP`.
    Status { group: String, status: String },
}

/// A borrowed view of the cluster, clients and terminals, against which a lesson's goals are
/// checked.
#[derive(Debug)]
pub struct Sight<'a> {
    /// All topics but the internal ones. Their leaders have all records, if a goal needs them.
    pub topics: &'a [TopicView],
    pub groups: &'a [GroupView],
    pub applications: &'a [ApplicationView],
    /// The first records that each console consumer has printed.
    pub(crate) readings: Vec<&'a Reading>,
    /// The acknowledgements and errors that producers have received.
    pub(crate) receipts: &'a Receipts,
    /// Includes closed terminals.
    pub terminals: &'a [Terminal],
    pub world: &'a Machines,
    pub causes: &'a Causes,
    pub(crate) observations: &'a Observations,
    pub(crate) scaling: &'a Scaling,
    pub deliveries: &'a Deliveries,
    pub verdicts: &'a Verdicts,
}

impl Goal {
    /// Tells whether this lesson goal is met in the current state of the cluster and its clients.
    pub fn holds(&self, sight: &Sight<'_>) -> bool {
        let topic = |name: &String| sight.topic(name);
        let group = |name: &String| sight.groups.iter().find(|group| group.id == *name);
        let stable = |name: &String| group(name).filter(|group| group.state == "Stable");
        let mut read = sight.readings.iter().map(|reading| &reading.records);
        match self {
            Self::LogEnd {
                topic: name,
                records,
            } => topic(name).is_some_and(|topic| end_offset_sum(topic) >= *records),
            Self::Partitions { topic: name, count } => {
                topic(name).is_some_and(|topic| topic.partitions.len() == *count)
            }
            Self::Filled { topic: name, count } => topic(name).is_some_and(|topic| {
                let led = topic
                    .partitions
                    .iter()
                    .filter_map(|partition| partition.led());
                led.filter(|replica| replica.log_end_offset > replica.log_start_offset)
                    .count()
                    >= *count
            }),
            Self::FirstRead { topic, offset } => read.any(|read| {
                read.first()
                    .is_some_and(|(of, _, first)| of == topic && first == offset)
            }),
            Self::Read { topic, records } => {
                read.any(|read| read.iter().filter(|(of, ..)| of == topic).count() >= *records)
            }
            Self::Reordered { topic } => sight.find_reordered_records(topic).is_some(),
            Self::KeyTogether {
                topic: name,
                records,
            } => topic(name).is_some_and(|topic| {
                key_partition_counts(topic)
                    .into_values()
                    .any(|places| places.len() == 1 && places[0].1 >= *records)
            }),
            Self::KeySplit { topic: name } => topic(name).is_some_and(|topic| {
                key_partition_counts(topic)
                    .into_values()
                    .any(|places| places.len() > 1)
            }),
            Self::Members { group, count } => {
                stable(group).is_some_and(|group| group.members.len() == *count)
            }
            Self::Idle { group, count } => stable(group).is_some_and(|group| {
                group
                    .members
                    .iter()
                    .filter(|member| member.partitions.is_empty())
                    .count()
                    == *count
            }),
            Self::Lag {
                group: name,
                records,
            } => group(name).is_some_and(|group| lag(group, sight.topics) >= *records),
            Self::CaughtUp { group: name } => group(name)
                .is_some_and(|group| !group.offsets.is_empty() && lag(group, sight.topics) == 0),
            Self::Isr { topic: name, count } => topic(name)
                .is_some_and(|topic| topic.partitions.iter().all(|one| one.isr.len() == *count)),
            Self::LeaderEpoch { topic: name, epoch } => topic(name).is_some_and(|topic| {
                topic
                    .partitions
                    .iter()
                    .any(|one| one.leader_epoch >= *epoch)
            }),
            Self::Empty { group: name } => {
                group(name).is_some_and(|group| group.state == "Empty" && group.generation > 0)
            }
            Self::Committed {
                group: name,
                offset,
            } => group(name).is_some_and(|group| {
                !group.offsets.is_empty()
                    && group.offsets.iter().all(|one| one.committed == *offset)
            }),
            Self::Twice { group, records } => sight.printed_twice(group).len() >= *records,
            Self::Skipped { group } => sight.find_skipped_record(group).is_some(),
            Self::Offline { topic: name } => {
                topic(name).is_some_and(|topic| topic.partitions.iter().any(|one| one.leader < 0))
            }
            Self::Lost {
                topic: name,
                records,
            } => topic(name).is_some_and(|topic| sight.receipts.lost(topic) >= *records),
            Self::Kept {
                topic: name,
                records,
            } => topic(name).is_some_and(|topic| sight.receipts.kept(topic) >= *records),
            Self::Resent { topic, copies } => sight.find_retried_record(topic, *copies).is_some(),
            Self::KeyCount {
                topic: name,
                key,
                records,
            } => topic(name).is_some_and(|topic| {
                end_offset_sum(topic) > 0
                    && !has_unread_records(topic)
                    && cells(topic)
                        .filter(|(_, cell)| cell.key.as_ref() == Some(key))
                        .count()
                        == *records
            }),
            Self::LogStart {
                topic: name,
                offset,
            } => topic(name).is_some_and(|topic| {
                topic
                    .partitions
                    .iter()
                    .all(|one| one.led().is_some_and(|led| led.log_start_offset >= *offset))
            }),
            Self::Warned { word } => {
                let mut lines = sight.terminals.iter().flat_map(Terminal::lines);
                lines.any(|line| line.kind == LineKind::Err && line.text.contains(word))
            }
            Self::HostRead { topic } => {
                let on_host = sight.readings.iter().filter(|reading| reading.is_on_host);
                on_host
                    .flat_map(|reading| &reading.records)
                    .any(|(of, ..)| of == topic)
            }
            Self::Open {
                topic: name,
                records,
            } => cells_with_outcome(topic(name), Fate::Open).count() >= *records,
            Self::Transacted {
                topic: name,
                records,
            } => cells_with_outcome(topic(name), Fate::Committed).count() >= *records,
            Self::ReadAborted { topic: name } => read.flatten().any(|(of, index, offset)| {
                of == name
                    && cells_with_outcome(topic(name), Fate::Aborted)
                        .any(|record| (record.0, record.1.offset) == (*index, *offset))
            }),
            Self::PassedAborted { topic: name } => cells_with_outcome(topic(name), Fate::Aborted)
                .any(|(index, cell)| sight.has_skipped(name, index, cell.offset)),
            Self::Copied { topic: name, copy } => {
                let values = |name| {
                    cells_with_outcome(topic(name), Fate::Committed).map(|(_, cell)| &cell.value)
                };
                values(name).next().is_some() && values(name).eq(values(copy))
            }
            Self::Stored { store, values } => {
                let tasks = sight
                    .applications
                    .iter()
                    .flat_map(|application| &application.subtopologies)
                    .flat_map(|subtopology| &subtopology.tasks);
                let mut stores = tasks
                    .filter(|task| task.positions.is_some())
                    .flat_map(|task| &task.stores);
                stores.any(|candidate| {
                    candidate.name == *store
                        && candidate.rows.iter().map(|row| &row.value).eq(values)
                })
            }
            Self::Part(_) => false,
            Self::Scaling(text) => {
                text.parse()
                    .is_ok_and(|goal: ScalingGoal| goal.holds(sight))
                    || text.parse().is_ok_and(|goal: InsideGoal| goal.holds(sight))
            }
            Self::Share(text) => text
                .parse()
                .is_ok_and(|goal: ShareGoal| goal.witness(sight).is_some()),
            Self::Accepted { topic, isr } => sight
                .receipts
                .of_topic(topic)
                .any(|receipt| receipt.isr == *isr),
            Self::Withheld { topic } => sight.find_unacknowledged_record(topic).is_some(),
            Self::Status { group, status } => sight.verdicts.find(group, status).is_some(),
            Self::By(text) => Cause::split(text)
                .is_ok_and(|(goal, name, cause)| cause.has_led_to(&goal, name, sight)),
            Self::Refused { topic, error } => sight.receipts.is_refused(topic, error),
            Self::Preferred { topic: name } => topic(name).is_some_and(|topic| {
                let first =
                    |replicas: &[ReplicaView]| replicas.first().map(|replica| replica.broker);
                topic
                    .partitions
                    .iter()
                    .all(|one| first(&one.replicas) == Some(one.leader))
            }),
        }
    }

    /// Tells whether the cluster has gone past this goal, which does not hold, and cannot go back.
    pub(crate) fn is_out_of_reach(&self, sight: &Sight<'_>) -> bool {
        match self {
            Self::Partitions { topic, count } => sight
                .topic(topic)
                .is_some_and(|topic| topic.partitions.len() > *count),
            Self::FirstRead { topic, offset } => sight.topic(topic).is_some_and(|topic| {
                let is_past = |log: &ReplicaView| log.log_start_offset > *offset;
                let mut partitions = topic.partitions.iter();
                partitions.all(|partition| partition.led().is_some_and(is_past))
            }),
            Self::KeyCount { topic, .. } => sight.topic(topic).is_some_and(has_unread_records),
            Self::By(text) => Cause::split(text).is_ok_and(|(goal, _, cause)| {
                goal.is_out_of_reach(sight) || cause.has_passed(&goal, sight)
            }),
            _ => false,
        }
    }

    /// Tells whether this goal is about the records in a log, and not only about its offsets.
    pub(crate) fn needs_records(&self) -> bool {
        match self {
            Self::Reordered { .. }
            | Self::KeyTogether { .. }
            | Self::KeySplit { .. }
            | Self::KeyCount { .. }
            | Self::Lost { .. }
            | Self::Kept { .. }
            | Self::Resent { .. }
            | Self::Withheld { .. }
            | Self::Open { .. }
            | Self::Transacted { .. }
            | Self::ReadAborted { .. }
            | Self::PassedAborted { .. }
            | Self::Copied { .. } => true,
            Self::By(text) => Cause::split(text).is_ok_and(|(goal, ..)| goal.needs_records()),
            Self::Scaling(text) => matches!(text.parse(), Ok(InsideGoal::SameKey(_))),
            _ => false,
        }
    }

    /// Tells whether this lesson goal requires a consumer that spends simulated time processing
    /// each record.
    pub(crate) fn needs_slow_consumer(&self) -> bool {
        matches!(self, Self::By(text) if matches!(Cause::split(text), Ok((.., Cause::Work(1..)))))
    }
}

impl Sight<'_> {
    fn topic(&self, name: &str) -> Option<&TopicView> {
        self.topics.iter().find(|topic| topic.name == name)
    }

    /// Finds a console consumer that printed this topic's records out of timestamp order, and
    /// returns them in the order printed.
    fn find_reordered_records(&self, name: &str) -> Option<Vec<&CellView>> {
        let topic = self.topic(name)?;
        let mut reads = self.readings.iter().map(|reading| {
            let printed = reading.records.iter().filter(|(of, ..)| **of == *name);
            let found = printed.filter_map(|record| {
                cells(topic).find(|(of, cell)| (*of, cell.offset) == (record.1, record.2))
            });
            found.map(|(_, cell)| cell).collect::<Vec<_>>()
        });
        reads.find(|read| !read.is_sorted_by_key(|cell| cell.timestamp))
    }

    /// Returns the topic, partition and offset of each record that the group's console consumers
    /// have printed more than once.
    fn printed_twice(&self, group: &str) -> Vec<(&str, i32, i64)> {
        let mut printed: Vec<_> = self.printed_by(group).collect();
        printed.sort_unstable();
        printed
            .chunk_by(|a, b| a == b)
            .filter(|same| same.len() > 1)
            .map(|same| same[0])
            .collect()
    }

    /// Finds a record that group `name` skipped: no member printed it, though a later one was
    /// printed. Returns its topic, partition and offset.
    fn find_skipped_record(&self, name: &str) -> Option<(&str, i32, i64)> {
        let group = self
            .groups
            .iter()
            .find(|group| group.id == name && self.has_all_records_of(name))?;
        group.offsets.iter().find_map(|one| {
            let printed = self
                .printed_by(name)
                .filter(|record| record.0 == one.topic && record.1 == one.partition);
            let printed = printed.map(|(.., offset)| offset).into_set();
            // Records after the last printed one may still be on their way.
            let offset = (0..*printed.last()?).find(|offset| !printed.contains(offset))?;
            Some((one.topic.as_str(), one.partition, offset))
        })
    }

    /// Finds a record of topic `name` that a producer retried and that is stored exactly `copies`
    /// times. Returns each copy with its partition index.
    fn find_retried_record(&self, name: &str, copies: usize) -> Option<Vec<(i32, &CellView)>> {
        let topic = self.topic(name)?;
        let resent = cells(topic).filter(|(_, cell)| self.receipts.is_resent(name, cell));
        let mut stored = resent.map(|(_, resent)| {
            let is_copy = |cell: &CellView| {
                (cell.timestamp, &cell.value) == (resent.timestamp, &resent.value)
            };
            cells(topic)
                .filter(|(_, cell)| is_copy(cell))
                .collect::<Vec<_>>()
        });
        stored.find(|stored| stored.len() == copies)
    }

    /// Finds a record of topic `name` whose `acks=all` producer is still waiting for the followers.
    /// Returns the broker id, the partition and the record.
    fn find_unacknowledged_record(&self, name: &str) -> Option<(i32, i32, &CellView)> {
        let before_us = self.world.now().monotonic.0.saturating_sub(WITHHELD_US);
        let partitions = self.topic(name)?.partitions.iter();
        partitions
            .flat_map(|one| one.replicas.iter().map(move |log| (one.index, log)))
            .find_map(|(index, log)| {
                let mut open = log
                    .cells
                    .iter()
                    .filter(|cell| cell.offset >= log.high_watermark);
                let cell = open.find(|cell| {
                    self.receipts
                        .has_asked_all(name, log.broker, cell, before_us)
                })?;
                Some((log.broker, index, cell))
            })
    }

    /// Tells whether a console consumer skipped the record at `offset`: it printed an earlier
    /// record, and moved past this one without printing it.
    fn has_skipped(&self, topic: &str, index: i32, offset: i64) -> bool {
        let running = self
            .terminals
            .iter()
            .filter_map(|terminal| Some((terminal.process()?, clients::of(self.world, terminal)?)));
        let positions = running.flat_map(|(process, client)| {
            client.positions.into_iter().map(move |at| (process, at))
        });

        // Markers are not printed, so only a consumer's position shows that it has passed one.
        let behind = positions
            .filter(|(_, at)| at.topic == topic && at.partition == index && at.next > offset);
        let behind: Vec<_> = behind.map(|(process, _)| process).collect();
        self.readings.iter().any(|reading| {
            let printed = || {
                reading
                    .records
                    .iter()
                    .filter(|record| *record.0 == *topic && record.1 == index)
                    .map(|record| record.2)
            };
            let is_behind = behind.contains(&reading.process)
                || printed().any(|printed_offset| printed_offset > offset);
            is_behind
                && printed().any(|printed_offset| printed_offset < offset)
                && printed().all(|printed_offset| printed_offset != offset)
        })
    }

    /// Tells whether the playground has kept every record that the group's consumers printed. It
    /// keeps only each consumer's first `FIRST_READ_MAX`.
    fn has_all_records_of(&self, group: &str) -> bool {
        let mut readings = self
            .readings
            .iter()
            .filter(|reading| *reading.group == *group);
        readings.all(|reading| reading.records.len() < FIRST_READ_MAX)
    }

    /// Lists the topic, partition and offset of each record that a group's consumers have printed
    /// in the playground, in no particular order.
    fn printed_by(&self, group: &str) -> impl Iterator<Item = (&str, i32, i64)> {
        let readings = self
            .readings
            .iter()
            .filter(move |reading| *reading.group == *group);
        let records = readings.flat_map(|reading| &reading.records);
        records.map(|(topic, partition, offset)| (&**topic, *partition, *offset))
    }
}

/// Sums the log end offsets of the topic's partition leaders.
fn end_offset_sum(topic: &TopicView) -> i64 {
    let led = topic
        .partitions
        .iter()
        .filter_map(|partition| partition.led());
    led.map(|replica| replica.log_end_offset).sum()
}

/// Sums a group's lag over its topics. A partition without a commit counts in full.
fn lag(group: &GroupView, topics: &[TopicView]) -> i64 {
    let committed = |topic: &TopicView, index: i32| {
        let is_it = |offset: &&OffsetView| offset.topic == topic.name && offset.partition == index;
        group
            .offsets
            .iter()
            .find(is_it)
            .map(|offset| offset.committed)
    };
    let read = topics.iter().filter(|topic| {
        group
            .offsets
            .iter()
            .any(|offset| offset.topic == topic.name)
    });
    let partitions = read.flat_map(|topic| {
        topic
            .partitions
            .iter()
            .map(move |partition| (topic, partition))
    });

    let lags = partitions.filter_map(|(topic, partition)| {
        let replica = partition.led()?;
        let from = committed(topic, partition.index).unwrap_or(replica.log_start_offset);
        Some((replica.high_watermark - from).max(0))
    });
    lags.sum()
}

/// Tells whether a log of the topic is too long for the goals to see all of it.
fn has_unread_records(topic: &TopicView) -> bool {
    let mut logs = topic.partitions.iter().filter_map(|one| one.led());
    logs.any(|log| (log.log_start_offset + 1..=log.log_end_offset).contains(&log.cells_from))
}

/// Yields the records of the topic's leaders, each with its partition index.
fn cells(topic: &TopicView) -> impl Iterator<Item = (i32, &CellView)> {
    let led = topic
        .partitions
        .iter()
        .filter_map(|partition| Some((partition.index, partition.led()?)));
    led.flat_map(|(index, replica)| replica.cells.iter().map(move |cell| (index, cell)))
}

/// Returns the records whose transaction has the outcome `fate`, each with its partition
/// index. Transaction markers are left out.
fn cells_with_outcome(
    topic: Option<&TopicView>,
    fate: Fate,
) -> impl Iterator<Item = (i32, &CellView)> {
    let led = topic
        .into_iter()
        .flat_map(|topic| &topic.partitions)
        .filter_map(|partition| Some((partition.index, partition.led()?)));
    led.flat_map(move |(index, replica)| {
        let meant = replica
            .cells
            .iter()
            .filter(move |cell| !cell.is_marker() && replica.fate(cell) == Some(fate));
        meant.map(move |cell| (index, cell))
    })
}

/// Counts each key's records by partition.
fn key_partition_counts(topic: &TopicView) -> SmallMap<&str, Vec<(i32, usize)>> {
    let mut keys: SmallMap<&str, Vec<(i32, usize)>> = SmallMap::new();
    for (index, cell) in cells(topic) {
        let Some(key) = cell.key.as_deref() else {
            continue;
        };
        let places = keys.or_default(key);
        match places.iter_mut().find(|(of, _)| *of == index) {
            Some((_, records)) => *records += 1,
            None => places.push((index, 1)),
        }
    }
    keys
}

/// Prints the goal as a lesson's file writes it.
impl fmt::Display for Goal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (verb, name, rest) = match self {
            Self::Part(words) => return f.write_str(words),
            Self::LogEnd { topic, records } => ("log-end", topic, records.to_string()),
            Self::Partitions { topic, count } => ("partitions", topic, count.to_string()),
            Self::Filled { topic, count } => ("filled", topic, count.to_string()),
            Self::FirstRead { topic, offset } => ("first-read", topic, offset.to_string()),
            Self::Read { topic, records } => ("read", topic, records.to_string()),
            Self::Reordered { topic } => ("reordered", topic, String::new()),
            Self::KeyTogether { topic, records } => ("key-together", topic, records.to_string()),
            Self::KeySplit { topic } => ("key-split", topic, String::new()),
            Self::Members { group, count } => ("members", group, count.to_string()),
            Self::Idle { group, count } => ("idle", group, count.to_string()),
            Self::Lag { group, records } => ("lag", group, records.to_string()),
            Self::CaughtUp { group } => ("caught-up", group, String::new()),
            Self::Isr { topic, count } => ("isr", topic, count.to_string()),
            Self::LeaderEpoch { topic, epoch } => ("leader-epoch", topic, epoch.to_string()),
            Self::Empty { group } => ("empty", group, String::new()),
            Self::Committed { group, offset } => ("committed", group, offset.to_string()),
            Self::Twice { group, records } => ("twice", group, records.to_string()),
            Self::Open { topic, records } => ("open", topic, records.to_string()),
            Self::Transacted { topic, records } => ("transacted", topic, records.to_string()),
            Self::ReadAborted { topic } => ("read-aborted", topic, String::new()),
            Self::PassedAborted { topic } => ("passed-aborted", topic, String::new()),
            Self::Copied { topic, copy } => ("copied", topic, copy.clone()),
            Self::Stored { store, values } => ("stored", store, values.join(" ")),
            Self::Skipped { group } => ("skipped", group, String::new()),
            Self::Offline { topic } => ("offline", topic, String::new()),
            Self::Lost { topic, records } => ("lost", topic, records.to_string()),
            Self::Kept { topic, records } => ("kept", topic, records.to_string()),
            Self::Accepted { topic, isr } => ("accepted", topic, isr.to_string()),
            Self::Refused { topic, error } => ("refused", topic, error.clone()),
            Self::Preferred { topic } => ("preferred", topic, String::new()),
            Self::Resent { topic, copies } => ("resent", topic, copies.to_string()),
            Self::KeyCount {
                topic,
                key,
                records,
            } => ("key-count", topic, format!("{key} {records}")),
            Self::LogStart { topic, offset } => ("log-start", topic, offset.to_string()),
            Self::Warned { word } => ("warned", word, String::new()),
            Self::HostRead { topic } => ("host-read", topic, String::new()),
            Self::Withheld { topic } => ("withheld", topic, String::new()),
            Self::By(text) | Self::Scaling(text) | Self::Share(text) => {
                return f.write_str(text);
            }
            Self::Status { group, status } => ("status", group, status.clone()),
        };
        f.write_str(format!("{verb} {name} {rest}").trim_end())
    }
}

impl FromStr for Goal {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        if let Some(goal) = crate::parts::parse_goal(text) {
            return goal;
        }
        // `by` may be the name of a topic, or a stored value, as well.
        match Cause::split(text) {
            Ok(_) => Ok(Self::By(text.to_owned())),
            Err(error) if text.contains(" by ") => {
                Self::parse_without_cause(text).map_err(|_| error)
            }
            Err(_) => Self::parse_without_cause(text),
        }
    }
}

impl Goal {
    /// Parses a lesson goal that has no `by CAUSE` suffix, such as `log-end orders 5`.
    fn parse_without_cause(text: &str) -> Result<Self, String> {
        let mut words = text.split_whitespace();
        let verb = words.next().unwrap_or_default();
        let name = words
            .next()
            .map(str::to_owned)
            .ok_or_else(|| format!("{text}: of which topic or group?"))?;
        let goal = match verb {
            "log-end" => Self::LogEnd {
                topic: name,
                records: number(text, &mut words)?,
            },
            "partitions" => Self::Partitions {
                topic: name,
                count: number(text, &mut words)?,
            },
            "filled" => Self::Filled {
                topic: name,
                count: number(text, &mut words)?,
            },
            "first-read" => Self::FirstRead {
                topic: name,
                offset: number(text, &mut words)?,
            },
            "read" => Self::Read {
                topic: name,
                records: number(text, &mut words)?,
            },
            "reordered" => Self::Reordered { topic: name },
            "key-together" => Self::KeyTogether {
                topic: name,
                records: number(text, &mut words)?,
            },
            "key-split" => Self::KeySplit { topic: name },
            "members" => Self::Members {
                group: name,
                count: number(text, &mut words)?,
            },
            "idle" => Self::Idle {
                group: name,
                count: number(text, &mut words)?,
            },
            "lag" => Self::Lag {
                group: name,
                records: number(text, &mut words)?,
            },
            "caught-up" => Self::CaughtUp { group: name },
            "isr" => Self::Isr {
                topic: name,
                count: number(text, &mut words)?,
            },
            "leader-epoch" => Self::LeaderEpoch {
                topic: name,
                epoch: number(text, &mut words)?,
            },
            "empty" => Self::Empty { group: name },
            "committed" => Self::Committed {
                group: name,
                offset: number(text, &mut words)?,
            },
            "twice" => Self::Twice {
                group: name,
                records: number(text, &mut words)?,
            },
            "skipped" => Self::Skipped { group: name },
            "offline" => Self::Offline { topic: name },
            "lost" => Self::Lost {
                topic: name,
                records: number(text, &mut words)?,
            },
            "kept" => Self::Kept {
                topic: name,
                records: number(text, &mut words)?,
            },
            "accepted" => Self::Accepted {
                topic: name,
                isr: number(text, &mut words)?,
            },
            "refused" => {
                let error = words
                    .next()
                    .ok_or_else(|| format!("{text}: for what reason?"))?;
                Self::Refused {
                    topic: name,
                    error: error.to_owned(),
                }
            }
            "preferred" => Self::Preferred { topic: name },
            "resent" => Self::Resent {
                topic: name,
                copies: number(text, &mut words)?,
            },
            "key-count" => {
                let key = words
                    .next()
                    .ok_or_else(|| format!("{text}: of which key?"))?
                    .to_owned();
                Self::KeyCount {
                    topic: name,
                    key,
                    records: number(text, &mut words)?,
                }
            }
            "log-start" => Self::LogStart {
                topic: name,
                offset: number(text, &mut words)?,
            },
            "open" => Self::Open {
                topic: name,
                records: number(text, &mut words)?,
            },
            "transacted" => Self::Transacted {
                topic: name,
                records: number(text, &mut words)?,
            },
            "read-aborted" => Self::ReadAborted { topic: name },
            "passed-aborted" => Self::PassedAborted { topic: name },
            "copied" => {
                let copy = words
                    .next()
                    .ok_or_else(|| format!("{text}: to which topic?"))?
                    .to_owned();
                Self::Copied { topic: name, copy }
            }
            "stored" => Self::Stored {
                store: name,
                values: words.by_ref().map(str::to_owned).collect(),
            },
            "warned" => Self::Warned { word: name },
            "host-read" => Self::HostRead { topic: name },
            "status" => {
                let status = words
                    .next()
                    .filter(|word| verdicts::STATUSES.contains(word));
                let status = status.ok_or_else(|| {
                    format!(
                        "{text}: a status is one of {}",
                        verdicts::STATUSES.join(", ")
                    )
                })?;
                Self::Status {
                    group: name,
                    status: status.to_owned(),
                }
            }
            "withheld" => Self::Withheld { topic: name },
            _ if scaling::VERBS.contains(&verb) => {
                return text
                    .parse()
                    .map(|_: ScalingGoal| Self::Scaling(text.to_owned()));
            }
            _ if inside::is_verb(verb) => {
                return text
                    .parse()
                    .map(|_: InsideGoal| Self::Scaling(text.to_owned()));
            }
            _ if shares::VERBS.contains(&verb) => {
                return text
                    .parse()
                    .map(|_: ShareGoal| Self::Share(text.to_owned()));
            }
            _ => return Err(format!("{text}: there is no goal `{verb}`")),
        };
        words.next().map_or(Ok(goal), |surplus| {
            Err(format!("{text}: what is `{surplus}`?"))
        })
    }
}

/// Parses the next word as a number; `text` is only for the error message.
fn number<T: FromStr>(text: &str, words: &mut SplitWhitespace<'_>) -> Result<T, String> {
    words
        .next()
        .and_then(|word| word.parse().ok())
        .ok_or_else(|| format!("{text}: a number is missing"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn goals_are_a_few_words() {
        let goal: Goal = "log-end exam-topic 5".parse().unwrap();
        assert_eq!(
            goal,
            Goal::LogEnd {
                topic: "exam-topic".into(),
                records: 5
            }
        );
        assert_eq!(
            "key-split t".parse(),
            Ok(Goal::KeySplit { topic: "t".into() })
        );

        for words in [
            "log-end exam-topic 5",
            "key-split t",
            "refused t NOT_ENOUGH_REPLICAS",
            "empty g by crash",
            "idle by 1",
            "moved t 4",
            "shared g 2",
        ] {
            assert_eq!(words.parse::<Goal>().unwrap().to_string(), words);
        }

        for wrong in [
            "",
            "log-end",
            "log-end t",
            "log-end t x",
            "log-end t 5 6",
            "win t",
            "moved t",
            "shared g x",
            "empty g by luck",
            "empty g by crash by crash",
        ] {
            assert!(wrong.parse::<Goal>().is_err(), "{wrong}");
        }
    }
}
