//! State in one partition of a topic, which any number of instances write in turn.
//!
//! There is no leader. An instance reads the topic to its end, decides, and appends its records in
//! a transaction that commits only if nothing was appended in between. All instances share one
//! transactional id, so a dead or stalled writer is fenced and blocks no other.
//!
//! [`StateTopic`] does this without IO, and [`SharedState`] runs one on tokio.

#![forbid(unsafe_code)]
#![warn(unreachable_pub)]

mod barriers;
mod error;
#[cfg(feature = "native")]
mod native;
mod preparation;
mod topic;
mod writer;

use bytes::Bytes;
use ottla_auth::Keys;
pub use ottla_client::ConsumerRecord;
use ottla_client::properties::Properties;
use ottla_client::{SessionConfig, Target};
use ottla_protocol::Str;

pub use self::barriers::Barrier;
pub use self::error::Error;
#[cfg(feature = "native")]
pub use self::native::SharedState;
pub use self::topic::StateTopic;

/// The state that is built by replaying the topic's committed records.
pub trait State {
    /// Applies a record. It is called once for each record, in the order of the topic.
    fn apply(&mut self, record: ConsumerRecord);
}

/// A key and a value, or a tombstone, to append to a compacted state topic.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Record {
    /// A compacted topic keeps the last record of each key.
    pub key: Bytes,
    /// `None` is a tombstone.
    pub value: Option<Bytes>,
}

impl Record {
    /// Creates a record with a value.
    pub fn new(key: impl Into<Bytes>, value: impl Into<Bytes>) -> Self {
        Self {
            key: key.into(),
            value: Some(value.into()),
        }
    }

    /// Creates a record that lets compaction delete its key.
    pub fn tombstone(key: impl Into<Bytes>) -> Self {
        Self {
            key: key.into(),
            value: None,
        }
    }
}

/// The settings of a topic in which a service keeps its state, and of the connection to that
/// topic's cluster.
#[derive(Clone, Debug)]
pub struct Config {
    /// The bootstrap servers, and the timeouts of requests.
    pub session: SessionConfig,
    /// The topic's name.
    pub topic: Str,
    /// The `transactional.id` that all instances share. By default it is `ottla-` and the topic's
    /// name.
    pub transactional_id: Str,
    /// The settings of a new topic.
    pub settings: Vec<(Str, Str)>,
    /// Whether an existing topic is refused if its values differ from `settings`.
    pub is_checked: bool,
    /// The `max.message.bytes` of a new topic, if the cluster allows it. It is never checked.
    pub message_bytes_max: Option<usize>,
    /// The replicas of a new topic, or as many as there are brokers.
    pub replication_factor: i16,
    /// If set, the topic is neither created, checked nor written. A missing topic then causes
    /// [`Error::Missing`].
    pub is_read_only: bool,
    /// The longest wait for the brokers, for an append or for the end of the topic, in ms.
    pub timeout_ms: i64,
}

impl Config {
    /// Creates the default configuration for keeping a service's state in `topic`. `settings` are
    /// the topic configs that it requires, such as `cleanup.policy=compact`.
    pub fn new(session: SessionConfig, topic: &str, settings: &[(&str, &str)]) -> Self {
        Self {
            session,
            topic: topic.into(),
            transactional_id: format!("ottla-{topic}").as_str().into(),
            settings: settings
                .iter()
                .map(|(key, value)| ((*key).into(), (*value).into()))
                .collect(),
            is_checked: true,
            message_bytes_max: None,
            replication_factor: 3,
            is_read_only: false,
            timeout_ms: 30_000,
        }
    }

    /// Describes a topic, with the connection from a client's keys: `bootstrap.servers`,
    /// `client.id` and `request.timeout.ms`.
    ///
    /// # Errors
    /// The message names the file, line and key at fault.
    pub fn from_keys(keys: &Keys, topic: &str, settings: &[(&str, &str)]) -> Result<Self, String> {
        const KEY: &str = "bootstrap.servers";
        let mut session = Properties::from(keys).session("ottla-state")?;
        session.bootstrap = Target::parse_list(keys.get(KEY).unwrap_or_default())
            .map_err(|sentence| keys.blame(KEY, sentence))?;
        Ok(Self::new(session, topic, settings))
    }
}
