//! [`Command`]: a validated statement, as stored in the command topic.
//!
//! [`Catalog::decide`](crate::catalog::Catalog::decide) returns a [`Decision`]. The caller creates
//! the topics, calls [`Decision::register`], writes the command, replays it, and then deletes any
//! topics and subjects.

mod create;
mod decide;
mod properties;
mod replacement;
mod view;

use std::collections::BTreeMap;

use ottla_client::ConsumerRecord;
use serde::{Deserialize, Serialize};

pub use self::create::named_retention_ms;
use crate::catalog::{PersistentQuery, Settings, Source};
use crate::format::registered::Registration;
use crate::format::{RawRecord, Registry};
use crate::{Error, Result, Type};

/// The version of the JSON of a command.
const VERSION: u32 = 1;
/// The version of a command with a view or a rebuild, which version 1 would misread.
const VERSION_OF_VIEWS: u32 = 2;
/// The topic setting by which Ottla's brokers keep a result's rows although their times are old.
pub const RETENTION_FROM_WRITE: &str = "ottla.retention.from.write";

/// A numbered change to the SQL catalogue, with the text of the statement that made it.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Command {
    version: u32,
    /// The statement as it was given.
    pub statement: String,
    /// The command's sequence number, from 0.
    pub(crate) number: u64,
    pub(crate) change: Change,
}

/// The change that a command makes to the catalogue.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) enum Change {
    /// Adds or replaces a source, a query, or both.
    Put {
        source: Option<Source>,
        query: Option<PersistentQuery>,
    },
    /// Removes a source, and terminates the query that fills it.
    Drop {
        name: String,
    },
    PutType {
        name: String,
        definition: Type,
    },
    DropType {
        name: String,
    },
    Terminate {
        ids: Vec<String>,
    },
    /// Lets a query that was building its table write it, and ends the one that it replaces.
    Switch {
        id: String,
    },
    SetPaused {
        ids: Vec<String>,
        is_paused: bool,
    },
}

/// The settings, user, topic metadata and schema registry against which a statement is validated.
#[derive(Clone, Copy)]
pub struct Request<'a> {
    /// The server's properties, with those of the session on top.
    pub settings: &'a Settings,
    /// The user who issued the statement.
    pub owner: Option<&'a str>,
    /// The topic metadata. It must cover
    /// [`Catalog::topics_of`](crate::catalog::Catalog::topics_of).
    pub cluster: &'a dyn Cluster,
    /// The schema registry, which is only read.
    pub registry: Option<&'a dyn Registry>,
    /// The wall clock, in ms since 1970.
    pub now_ms: i64,
}

/// A source of Kafka topic metadata, which looks up a topic by name.
pub trait Cluster {
    /// Returns a topic's metadata, or `None` if there is no such topic.
    fn topic(&self, name: &str) -> Option<TopicFacts>;
}

/// A topic's partition count, replication factor and limits. A query's sink topic inherits them
/// from the topics of its sources.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct TopicFacts {
    /// The number of partitions.
    pub partitions: i32,
    /// The number of replicas of the first partition.
    pub replicas: i16,
    /// `retention.ms`, if it is known.
    pub retention_ms: Option<i64>,
    /// `max.message.bytes`, if it is known.
    pub message_bytes_max: Option<i32>,
    /// What the topic holds. It is looked at only for a query that reads a table.
    pub contents: Contents,
    /// Whether its `cleanup.policy` is known to have `delete`.
    pub is_deleting: bool,
    /// Whether records have expired or were deleted from its start, other than by compaction.
    pub lacks_history: bool,
    /// The time of its oldest record, if it lacks history and has one.
    pub begins_ms: Option<i64>,
}

/// The kind of records that a topic holds.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Contents {
    #[default]
    Unknown,
    Empty,
    Records,
    /// The changes of captured tables.
    Changes,
}

impl Contents {
    /// Judges a topic by some of its oldest and newest records.
    pub fn of(samples: &[ConsumerRecord]) -> Self {
        let is_change = |record: &ConsumerRecord| RawRecord::from(record).table().is_some();
        match samples {
            [] => Self::Empty,
            _ if samples.iter().any(is_change) => Self::Changes,
            _ => Self::Records,
        }
    }
}

/// The result of validating a statement: the command to write, its effects on topics and subjects,
/// and the response to the user.
#[derive(Clone, Debug)]
pub struct Decision {
    /// The command to write, or `None` if nothing changes, as after `IF NOT EXISTS`.
    pub command: Option<Command>,
    /// The changes of the cluster and of the registry.
    pub effects: Vec<Effect>,
    /// The message to show the user on success.
    pub message: String,
    /// The id of the query that starts.
    pub query_id: Option<String>,
    /// The command's id in ksqlDB's format: ``stream/`ORDERS`/create``.
    pub command_id: String,
    /// The sentences that the user should read, although the statement has succeeded.
    pub warnings: Vec<String>,
    /// A topic that must have no records, and the error to give if it has some. Nothing may be
    /// applied before the caller has looked.
    pub must_be_empty: Option<(String, Error)>,
    registrations: Vec<Registration>,
}

/// A change that a SQL command makes outside the catalogue: creating or configuring a topic, or
/// deleting a topic or a subject.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Effect {
    /// Creates a topic, before the command is written.
    CreateTopic {
        /// The name of the topic, which did not exist when the statement was decided.
        name: String,
        /// The number of partitions, at least 1.
        partitions: i32,
        /// The replication factor, or `None` for the cluster's default.
        replicas: Option<i16>,
        /// Whether that factor is the source topic's, since the statement has named none.
        inherits_replicas: bool,
        /// Whether the statement has named no retention, so that the topic has to keep old rows
        /// for ever if its cluster lacks [`RETENTION_FROM_WRITE`].
        inherits_retention: bool,
        /// The topic's configuration, as keys and values.
        configs: Vec<(String, String)>,
    },
    /// Changes the settings of an existing topic, before the command is written.
    ConfigureTopic {
        /// The name of the topic.
        name: String,
        /// The settings, as keys and values.
        configs: Vec<(String, String)>,
    },
    /// Deletes a topic, after the command is written.
    DeleteTopic(String),
    /// Deletes a subject, after the command is written. The subject may not exist.
    DeleteSubject(String),
}

impl Command {
    pub(crate) fn new(statement: String, number: u64, change: Change) -> Self {
        let is_of_view = match &change {
            Change::Put {
                query: Some(query), ..
            } => query.view.is_some() || query.rebuild.is_some(),
            other => matches!(other, Change::Switch { .. }),
        };
        Self {
            version: if is_of_view {
                VERSION_OF_VIEWS
            } else {
                VERSION
            },
            statement,
            number,
            change,
        }
    }

    /// Restricts the command's query, if it has one, so that it decodes only records whose schemas
    /// are registered under its own topics' subjects. See [`PersistentQuery::is_restricted`].
    pub fn restrict(&mut self) {
        if let Change::Put {
            query: Some(query), ..
        } = &mut self.change
        {
            query.is_restricted = true;
        }
    }

    /// Serializes the command as the value of a record in the command topic.
    pub fn to_bytes(&self) -> Vec<u8> {
        serde_json::to_vec(self).expect("a command has only strings as the keys of its maps")
    }

    /// Deserializes a command. Fails if it is malformed or of a newer version.
    pub fn from_bytes(bytes: &[u8]) -> Result<Self> {
        #[derive(Deserialize)]
        struct Head {
            version: u32,
        }
        let malformed = |cause| Error::invalid(format!("The record is no command: {cause}."));
        match serde_json::from_slice(bytes).map_err(malformed)? {
            Head {
                version: VERSION | VERSION_OF_VIEWS,
            } => serde_json::from_slice(bytes).map_err(malformed),
            Head { version } => Err(Error::not_built(format_args!(
                "Version {version} of commands"
            ))),
        }
    }
}

impl Decision {
    /// Registers the statement's key and value schemas in the schema registry, and stores their ids
    /// in the command.
    pub fn register(&mut self, registry: Option<&dyn Registry>) -> Result<()> {
        let Some(Command {
            change: Change::Put { source, query },
            ..
        }) = &mut self.command
        else {
            return Ok(());
        };

        for registration in &self.registrations {
            let id = registration.register(registry)?;
            for target in source
                .iter_mut()
                .chain(query.iter_mut().map(|query| &mut query.sink))
            {
                target
                    .format_mut(registration.is_key)
                    .written
                    .iter_mut()
                    .for_each(|schema| schema.id = Some(id));
            }
        }
        Ok(())
    }
}

impl Cluster for BTreeMap<String, TopicFacts> {
    fn topic(&self, name: &str) -> Option<TopicFacts> {
        self.get(name).copied()
    }
}

impl std::fmt::Debug for Request<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Request")
            .field("settings", self.settings)
            .field("owner", &self.owner)
            .finish_non_exhaustive()
    }
}
