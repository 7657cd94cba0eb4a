//! [`Command`]: a statement that was checked, as the command topic holds it.
//!
//! [`Catalog::decide`](crate::catalog::Catalog::decide) gives a [`Decision`]. Its owner creates
//! the topics, calls [`Decision::register`], writes the command, replays it, and then deletes.

mod create;
mod decide;
mod properties;

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::catalog::{PersistentQuery, Settings, Source};
use crate::format::Registry;
use crate::format::registered::Registration;
use crate::{Error, Result, Type};

/// The version of the JSON of a command.
const VERSION: u32 = 1;

/// One change of the catalogue.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Command {
    version: u32,
    /// The statement as it was given.
    pub statement: String,
    /// Counts the commands from 0.
    pub(crate) number: u64,
    pub(crate) change: Change,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) enum Change {
    /// Adds or replaces them.
    Put {
        source: Option<Source>,
        query: Option<PersistentQuery>,
    },
    /// The query that fills the source ends with it.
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
    SetPaused {
        ids: Vec<String>,
        is_paused: bool,
    },
}

/// The circumstances of a statement.
#[derive(Clone, Copy)]
pub struct Request<'a> {
    /// The server's properties, with those of the session on top.
    pub settings: &'a Settings,
    /// The user that gives the statement.
    pub owner: Option<&'a str>,
    /// Knows at least the topics of [`Catalog::topics_of`](crate::catalog::Catalog::topics_of).
    pub cluster: &'a dyn Cluster,
    /// Is read, and not changed.
    pub registry: Option<&'a dyn Registry>,
}

/// The topics that exist.
pub trait Cluster {
    /// `None` if there is no such topic.
    fn topic(&self, name: &str) -> Option<TopicFacts>;
}

/// The properties that a sink's topic takes from that of its first source.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TopicFacts {
    /// The number of partitions.
    pub partitions: i32,
    /// The number of replicas of the first one.
    pub replicas: i16,
    /// `retention.ms`, if it is known.
    pub retention_ms: Option<i64>,
}

/// The outcome of a statement that is not refused.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Decision {
    /// `None` if nothing is to change, as after `IF NOT EXISTS`.
    pub command: Option<Command>,
    /// The changes of the cluster and of the registry.
    pub effects: Vec<Effect>,
    /// For the user, once all is done.
    pub message: String,
    /// The id of the query that starts.
    pub query_id: Option<String>,
    /// As ksqlDB has it: ``stream/`ORDERS`/create``.
    pub command_id: String,
    registrations: Vec<Registration>,
}

/// A change outside of the catalogue.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Effect {
    /// Comes before the command.
    CreateTopic {
        /// No topic had this name.
        name: String,
        /// At least 1.
        partitions: i32,
        /// `None` leaves it to the cluster.
        replicas: Option<i16>,
        /// Keys and values.
        configs: Vec<(String, String)>,
    },
    /// Comes after the command.
    DeleteTopic(String),
    /// Comes after the command. The subject may not exist.
    DeleteSubject(String),
}

impl Command {
    /// See [`PersistentQuery::is_restricted`].
    #[doc(hidden)]
    pub fn restrict(&mut self) {
        if let Change::Put { query: Some(query), .. } = &mut self.change {
            query.is_restricted = true;
        }
    }

    /// The value of its record.
    pub fn to_bytes(&self) -> Vec<u8> {
        serde_json::to_vec(self).expect("a command has only strings as the keys of its maps")
    }

    /// Fails for a command of a newer version, and for other bytes.
    pub fn from_bytes(bytes: &[u8]) -> Result<Self> {
        #[derive(Deserialize)]
        struct Head {
            version: u32,
        }
        let malformed = |cause| Error::invalid(format!("The record is no command: {cause}."));
        match serde_json::from_slice(bytes).map_err(malformed)? {
            Head { version: VERSION } => serde_json::from_slice(bytes).map_err(malformed),
            Head { version } => Err(Error::not_built(format_args!("Version {version} of commands"))),
        }
    }
}

impl Decision {
    /// Registers the schemas that the statement brings, and puts their ids into the command.
    pub fn register(&mut self, registry: Option<&dyn Registry>) -> Result<()> {
        let Some(Command { change: Change::Put { source, query }, .. }) = &mut self.command else {
            return Ok(());
        };
        for registration in &self.registrations {
            let id = registration.register(registry)?;
            for target in source.iter_mut().chain(query.iter_mut().map(|query| &mut query.sink)) {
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
