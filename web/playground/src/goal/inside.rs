//! Goals about what happens inside a client or a node. They choose their lesson's picture too.

use std::str::FromStr;

use super::Sight;
use crate::observations::{CachedLog, Checkpoint, count_words};
use crate::streams::listing::Trace;
use crate::view::LineKind;
use crate::{Machines, nodes};

/// The goals as a lesson writes them.
const FORMS: [&str; 18] = [
    "topic TOPIC",
    "sources TOPIC N",
    "batched TOPIC N",
    "full-batch TOPIC",
    "cached TOPIC N",
    "cached-while-down TOPIC",
    "cache-lost TOPIC",
    "serving BROKER",
    "znode PATH",
    "no-znode PATH",
    "read-znode PATH",
    "printed TEXT",
    "traced EXAMPLE passed|dropped",
    "same-key EXAMPLE",
    "checkpoint TOPIC FILE",
    "counted TOPIC FILE",
    "behind TOPIC FILE",
    "resumed TOPIC FILE",
];

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum InsideGoal {
    /// The topic exists.
    Topic(String),
    /// At least so many producers write to the topic.
    Sources(String, usize),
    /// A batch of at least so many records was appended.
    Batched(String, i64),
    /// A batch was sent because `batch.size` had no room for another record.
    FullBatch(String),
    /// At least so many records are in the page cache, and not on the disk.
    Cached(String, usize),
    /// The page cache holds such a record while its broker is down.
    CachedWhileDown(String),
    /// A record that was in the page cache is gone.
    CacheLost(String),
    /// The broker runs, and the cluster has let it in.
    Serving(i32),
    /// The znode exists, or it does not.
    Znode { path: String, exists: bool },
    /// A program has printed the data that the znode has now.
    ReadZnode(String),
    /// A program has printed a line with this text.
    Printed(String),
    /// The last record of a Streams example has reached its last line, or was dropped before.
    Traced { example: String, has_passed: bool },
    /// A Streams example has processed two records of one key.
    SameKey(String),
    /// The checkpoint of a program that counts a topic's words is in this state.
    Checkpoint {
        topic: String,
        file: String,
        state: CheckpointState,
    },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum CheckpointState {
    /// It has an offset above 0.
    Written,
    /// It has the topic's end, and the count of each word.
    Counted,
    /// The program has ended, and the topic has later records.
    Behind,
    /// It is counted, by a program that began at its offset and left the earlier records unread.
    Resumed,
}

pub(crate) fn is_verb(word: &str) -> bool {
    form_of(word).is_some()
}

fn form_of(verb: &str) -> Option<&'static str> {
    FORMS
        .into_iter()
        .find(|form| form.split(' ').next() == Some(verb))
}

impl FromStr for InsideGoal {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let words: Vec<_> = text.split_whitespace().collect();
        let checkpoint = |topic: &str, file: &str, state| Self::Checkpoint {
            topic: topic.to_owned(),
            file: file.to_owned(),
            state,
        };
        let goal = match words[..] {
            ["topic", topic] => Self::Topic(topic.into()),
            ["read-znode", path] => Self::ReadZnode(path.into()),
            ["sources", topic, count] if let Ok(count) = count.parse() => {
                Self::Sources(topic.into(), count)
            }
            ["batched", topic, count] if let Ok(count) = count.parse() => {
                Self::Batched(topic.into(), count)
            }
            ["full-batch", topic] => Self::FullBatch(topic.into()),
            ["cached", topic, count] if let Ok(count) = count.parse() => {
                Self::Cached(topic.into(), count)
            }
            ["cached-while-down", topic] => Self::CachedWhileDown(topic.into()),
            ["cache-lost", topic] => Self::CacheLost(topic.into()),
            ["serving", broker] if let Ok(broker) = broker.parse() => Self::Serving(broker),
            [verb @ ("znode" | "no-znode"), path] => Self::Znode {
                path: path.into(),
                exists: verb == "znode",
            },
            ["printed", _, ..] => Self::Printed(words[1..].join(" ")),
            ["traced", example, end @ ("passed" | "dropped")] => Self::Traced {
                example: example.into(),
                has_passed: end == "passed",
            },
            ["same-key", example] => Self::SameKey(example.into()),
            ["checkpoint", topic, file] => checkpoint(topic, file, CheckpointState::Written),
            ["counted", topic, file] => checkpoint(topic, file, CheckpointState::Counted),
            ["behind", topic, file] => checkpoint(topic, file, CheckpointState::Behind),
            ["resumed", topic, file] => checkpoint(topic, file, CheckpointState::Resumed),
            _ => {
                let form = words
                    .first()
                    .and_then(|verb| form_of(verb))
                    .unwrap_or_default();
                return Err(format!("{text}: it is written as `{form}`"));
            }
        };
        Ok(goal)
    }
}

impl InsideGoal {
    pub(crate) fn holds(&self, sight: &Sight<'_>) -> bool {
        let Sight {
            world,
            observations,
            terminals,
            ..
        } = *sight;

        let is_printed = |text: &str| {
            let mut lines = terminals.iter().flat_map(|terminal| terminal.lines());
            lines.any(|line| line.kind == LineKind::Out && line.text.contains(text))
        };
        match self {
            Self::Topic(topic) => sight.topic(topic).is_some(),
            Self::Sources(topic, count) => crate::sketch::sources(terminals, topic).len() >= *count,
            Self::Batched(_, count) => observations
                .batches
                .iter()
                .any(|batch| batch.records >= *count),
            Self::FullBatch(_) => observations.batches.iter().any(|batch| batch.is_full),
            Self::Cached(topic, count) => CachedLog::of(world, topic).is_some_and(|log| {
                is_running(world, log.broker) && log.unsynced().count() >= *count
            }),
            Self::CachedWhileDown(topic) => CachedLog::of(world, topic).is_some_and(|log| {
                !is_running(world, log.broker) && log.unsynced().next().is_some()
            }),
            Self::CacheLost(_) => !observations.lost_offsets.is_empty(),
            Self::Serving(broker) => {
                nodes::brokers(world).any(|(id, host)| id == *broker && nodes::is_let_in(host))
            }
            Self::Znode { path, exists } => {
                observations.znodes.iter().any(|znode| znode.path == *path) == *exists
            }
            Self::ReadZnode(path) => {
                let mut znodes = observations.znodes.iter();
                znodes.any(|znode| znode.path == *path && is_printed(&znode.text))
            }
            Self::Printed(text) => is_printed(text),
            Self::Traced {
                example,
                has_passed,
            } => Trace::all(world)
                .any(|trace| trace.is_of(example) && trace.has_passed() == Some(*has_passed)),
            Self::SameKey(example) => Trace::all(world)
                .any(|trace| trace.is_of(example) && trace.has_repeated_key(sight.topics)),
            Self::Checkpoint { topic, state, .. } => {
                let Some(Checkpoint { offset, counts }) = &observations.checkpoint else {
                    return false;
                };
                let Some(log) = sight
                    .topic(topic)
                    .and_then(|topic| topic.partitions.first()?.led())
                else {
                    return false;
                };

                let is_counted = || {
                    *offset == log.log_end_offset
                        && Some(counts) == count_words(world, topic).as_ref()
                };
                match state {
                    CheckpointState::Written => *offset > 0,
                    CheckpointState::Counted => is_counted(),
                    CheckpointState::Resumed => {
                        observations.start.is_some_and(|(process, from)| {
                            let own = sight.readings.iter().filter(|one| one.process == process);
                            let mut read = own.flat_map(|reading| &reading.records);
                            (1..*offset).contains(&from)
                                && read.all(|(.., offset)| *offset >= from)
                                && is_counted()
                        })
                    }
                    CheckpointState::Behind => {
                        let has_python = world
                            .programs()
                            .any(|(_, program)| program.job.python().is_some());
                        !has_python && *offset < log.log_end_offset
                    }
                }
            }
        }
    }
}

fn is_running(world: &Machines, broker: i32) -> bool {
    nodes::brokers(world).any(|(id, host)| id == broker && host.node().is_some())
}
