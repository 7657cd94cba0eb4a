//! The heads of frames. `java/Session.java` reads and writes the same.

use serde::{Deserialize, Serialize};

use crate::context::Request;
use crate::pipeline::Failure;
use crate::{ConfigKey, Error, Properties, Role, SourceOffset, TopicPartition};

/// From the worker to a child. Each line says what the body and the reply hold, if anything.
#[derive(Serialize, Deserialize)]
#[serde(tag = "call", rename_all = "snake_case")]
pub(super) enum Call {
    /// Replies with a [`Described`] for each class, the latest version first.
    Describe,
    /// For the JVM: the levels of loggers, in the order in which they were set. The root is `""`.
    SetLevels {
        levels: Vec<(String, String)>,
    },
    /// For the JVM: replies with the value that a config provider has, or null.
    Provide {
        worker: Properties,
        provider: String,
        path: String,
        key: String,
    },
    /// The first call on every other connection.
    Begin {
        class: Class,
        connector: String,
        task: usize,
        offsets: Vec<SourceOffset>,
        worker: Properties,
        /// As in `SetLevels`, for a JVM that was started again.
        #[serde(default)]
        levels: Vec<(String, String)>,
    },
    /// Replies with a `ConfigValue` for each key.
    Validate {
        config: Properties,
    },
    /// Replies with a boolean.
    SupportsExactlyOnce {
        config: Properties,
    },
    /// Replies with a boolean.
    DefinesTransactions {
        config: Properties,
    },
    /// Replies with a boolean.
    AlterOffsets {
        config: Properties,
        offsets: Vec<SourceOffset>,
    },
    StartConnector {
        config: Properties,
    },
    /// Replies with the last configurations, unless the connector wants to be asked again.
    TaskConfigs {
        tasks_max: usize,
        #[serde(default)]
        offsets: Vec<SourceOffset>,
    },
    /// `common` has Connect's common keys, with their defaults.
    StartTask {
        config: Properties,
        common: Properties,
        steps: HostedSteps,
    },
    /// Replies with the milliseconds to be idle, and with a body of source records.
    Poll,
    /// The body has the places of records.
    Acknowledged,
    Committed {
        offsets: Vec<SourceOffset>,
    },
    Open {
        partitions: Vec<TopicPartition>,
    },
    /// The body has sink records.
    Put,
    /// Replies with offsets in the same shape.
    PreCommit {
        offsets: Vec<(TopicPartition, i64)>,
    },
    Close {
        partitions: Vec<TopicPartition>,
    },
    /// Makes a single transform, predicate or converter.
    StartStep {
        kind: PluginKind,
        role: Option<Role>,
        settings: Properties,
    },
    /// The body has a record. Replies whether its own body has one.
    Apply {
        source: Option<SourceOffset>,
        original: Option<TopicPartition>,
    },
    /// The body has a record. Replies with a boolean.
    Test {
        source: Option<SourceOffset>,
        original: Option<TopicPartition>,
    },
    /// The body has a value and headers, and that of the reply its bytes and the headers.
    Encode {
        topic: String,
        header: String,
    },
    /// The body has bytes and headers, and that of the reply their value.
    Decode {
        topic: String,
        header: String,
    },
}

#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Reply {
    pub(super) result: serde_json::Value,
    pub(super) error: Option<Error>,
    /// What the plugin has asked of its context since the last reply.
    pub(super) requests: Vec<Request>,
    pub(super) reports: Vec<Report>,
    pub(super) field_orders: Vec<Vec<String>>,
    /// The records of a sink that the child's transforms have dropped.
    pub(super) filtered: u64,
}

/// A sink's bad record.
#[derive(Serialize, Deserialize)]
pub(super) struct Report {
    pub(super) partition: TopicPartition,
    pub(super) offset: i64,
    /// In base64, the bytes that came with the record for its dead letter.
    pub(super) consumed: Option<String>,
    /// In base64, the record itself if the task has made it.
    pub(super) copy: Option<String>,
    pub(super) failure: Failure,
}

#[derive(Clone, Serialize, Deserialize)]
pub(super) struct Class {
    pub(super) name: String,
    pub(super) version: String,
}

#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum PluginKind {
    Source,
    Sink,
    Transformation,
    Predicate,
    Converter,
    HeaderConverter,
}

#[derive(Serialize, Deserialize)]
pub(super) struct Described {
    pub(super) kind: PluginKind,
    pub(super) class: Class,
    pub(super) keys: Vec<ConfigKey>,
    /// The keys that name files.
    pub(super) paths: Vec<String>,
}

/// The steps that a child runs next to its task.
#[derive(Default, Serialize, Deserialize)]
pub(super) struct HostedSteps {
    pub(super) transforms: Vec<HostedTransform>,
    /// For keys, values and headers. A part that has one crosses the socket as bytes.
    pub(super) converters: [Option<HostedStep>; 3],
}

#[derive(Serialize, Deserialize)]
pub(super) struct HostedTransform {
    pub(super) transform: HostedStep,
    pub(super) predicate: Option<HostedStep>,
    pub(super) negate: bool,
}

#[derive(Serialize, Deserialize)]
pub(super) struct HostedStep {
    pub(super) class: Class,
    /// The key that names the class, for errors.
    pub(super) key: String,
    pub(super) settings: Properties,
}
