//! The JSON heads of call and reply frames. `java/Session.java` implements the same format.

use serde::{Deserialize, Serialize};

use crate::context::Request;
use crate::pipeline::Failure;
use crate::{ConfigKey, Error, Properties, Role, SourceOffset, TopicPartition};

/// A remote procedure call from the Connect worker to a plugin process, such as validating a
/// configuration or polling a task.
#[derive(Serialize, Deserialize)]
#[serde(tag = "call", rename_all = "snake_case")]
pub(super) enum Call {
    /// Replies with a [`Described`] for each class, the latest version first.
    Describe,
    /// Sets the JVM's log levels, in the given order. The root logger is `""`.
    SetLevels {
        levels: Vec<(String, String)>,
    },
    /// Asks a config provider in the JVM for a value. Replies with it, or with null.
    Provide {
        worker: Properties,
        provider: String,
        path: String,
        key: String,
    },
    /// Opens the session of a connector, task or step. It is the first call on their connections.
    Begin {
        class: Class,
        connector: String,
        task: usize,
        offsets: Vec<SourceOffset>,
        worker: Properties,
        /// The log levels as in `SetLevels`, in case the JVM has restarted.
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
    /// Replies with the task configurations, which are cached until a reconfiguration is due.
    TaskConfigs {
        tasks_max: usize,
        #[serde(default)]
        offsets: Vec<SourceOffset>,
    },
    /// Starts a task. `common` has the common keys that the plugin process needs, if they are set.
    StartTask {
        config: Properties,
        common: Properties,
        steps: HostedSteps,
    },
    /// Replies with the milliseconds to be idle, and with a body of source records.
    Poll,
    /// Acknowledges source records. The body has the partition and offset of each.
    Acknowledged,
    Committed {
        offsets: Vec<SourceOffset>,
    },
    Open {
        partitions: Vec<TopicPartition>,
    },
    /// The body has sink records.
    Put,
    /// Replies with the offsets that are safe to commit, in the shape of `offsets`.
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
    /// Transforms the record in the body. Replies with `true` and the result, or `false` to drop
    /// it.
    Apply {
        source: Option<SourceOffset>,
        original: Option<TopicPartition>,
    },
    /// Tests the record in the body with a predicate. Replies with a boolean.
    Test {
        source: Option<SourceOffset>,
        original: Option<TopicPartition>,
    },
    /// Serializes a value. The body has the value and headers; the reply's has bytes and headers.
    Encode {
        topic: String,
        header: String,
    },
    /// Deserializes a value. The body has bytes and headers; the reply's has the value.
    Decode {
        topic: String,
        header: String,
    },
}

/// The JSON part of an external plugin process's reply to a call from the worker, with the result
/// or error. The plugin's own requests and reports of bad records since its last reply are sent
/// along in it.
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Reply {
    pub(super) result: serde_json::Value,
    pub(super) error: Option<Error>,
    /// The requests that the plugin has made through its context since the last reply.
    pub(super) requests: Vec<Request>,
    pub(super) reports: Vec<Report>,
    pub(super) field_orders: Vec<Vec<String>>,
    /// The number of sink records that transforms in the plugin process have dropped.
    pub(super) filtered: u64,
}

/// A record that a sink's plugin process reports as failed, with its position, its error and the
/// data for a dead letter.
#[derive(Serialize, Deserialize)]
pub(super) struct Report {
    pub(super) partition: TopicPartition,
    pub(super) offset: i64,
    /// The raw record that was sent along for a dead letter, in base64.
    pub(super) consumed: Option<String>,
    /// The encoded record in base64, if the task created it itself.
    pub(super) copy: Option<String>,
    pub(super) failure: Failure,
}

/// A plugin's class name and version.
#[derive(Clone, Serialize, Deserialize)]
pub(super) struct Class {
    pub(super) name: String,
    pub(super) version: String,
}

/// The kind of a Connect plugin: a source or sink connector, a transform, a predicate, a converter
/// or a header converter.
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

/// An external Connect plugin's description of itself: its kind, class and configuration keys.
#[derive(Serialize, Deserialize)]
pub(super) struct Described {
    pub(super) kind: PluginKind,
    pub(super) class: Class,
    pub(super) keys: Vec<ConfigKey>,
    /// The keys that name files.
    pub(super) paths: Vec<String>,
}

/// The transforms and converters that run in the task's plugin process.
#[derive(Default, Serialize, Deserialize)]
pub(super) struct HostedSteps {
    pub(super) transforms: Vec<HostedTransform>,
    /// The key, value and header converters. A part with one crosses the socket as raw bytes.
    pub(super) converters: [Option<HostedStep>; 3],
}

/// A transform and its optional predicate, to be run inside the plugin process.
#[derive(Serialize, Deserialize)]
pub(super) struct HostedTransform {
    pub(super) transform: HostedStep,
    pub(super) predicate: Option<HostedStep>,
    pub(super) negate: bool,
}

/// The class and settings of a pipeline step that runs inside the plugin process.
#[derive(Serialize, Deserialize)]
pub(super) struct HostedStep {
    pub(super) class: Class,
    /// The key that names the class, for errors.
    pub(super) key: String,
    pub(super) settings: Properties,
}
