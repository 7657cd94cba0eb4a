//! The bodies of responses, with their fields in Java's order.

use std::collections::BTreeMap;

use ottla_connect_api::{Properties, SourceOffset};
use serde::Serialize;

use crate::job::Job;
use crate::stores::status::{State, Status};

/// The response to `GET /`: the worker's version and commit, and the Kafka cluster id.
#[derive(Serialize)]
pub(crate) struct ServerInfo<'a> {
    pub(crate) version: &'a str,
    pub(crate) commit: &'a str,
    pub(crate) kafka_cluster_id: Option<&'a str>,
}

/// The response body of the worker's health check: a status and a message.
#[derive(Serialize)]
pub(crate) struct Health<'a> {
    pub(crate) status: &'a str,
    pub(crate) message: String,
}

/// The REST API's description of a connector: its name, configuration, tasks and type.
#[derive(Serialize)]
pub(crate) struct ConnectorInfo<'a> {
    pub(crate) name: &'a str,
    pub(crate) config: Properties,
    pub(crate) tasks: Vec<Job>,
    #[serde(rename = "type")]
    pub(crate) kind: &'static str,
}

/// A task's id and configuration, as the REST API returns them.
#[derive(Serialize)]
pub(crate) struct TaskInfo {
    pub(crate) id: Job,
    pub(crate) config: Properties,
}

/// The JSON form in which the REST API reports the states of a connector and its tasks.
#[derive(Serialize)]
pub(crate) struct ConnectorStatus<'a> {
    pub(crate) name: &'a str,
    pub(crate) connector: JobStatus<'a>,
    pub(crate) tasks: Vec<JobStatus<'a>>,
    #[serde(rename = "type")]
    pub(crate) kind: &'static str,
}

/// The status of a connector instance, or of a task if it has an `id`.
#[derive(Serialize)]
pub(crate) struct JobStatus<'a> {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) id: Option<i32>,
    pub(crate) state: State,
    worker_id: &'a str,
    version: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    trace: Option<&'a str>,
    #[serde(skip_serializing_if = "<[_]>::is_empty")]
    warnings: &'a [String],
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    counters: &'a BTreeMap<String, u64>,
}

/// One connector's entry in the response to `GET /connectors` with `expand`.
#[derive(Serialize)]
pub(crate) struct Expanded<'a> {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) status: Option<ConnectorStatus<'a>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) info: Option<ConnectorInfo<'a>>,
}

/// The response body of `GET /connectors/NAME/offsets`.
#[derive(Serialize)]
pub(crate) struct Offsets {
    pub(crate) offsets: Vec<SourceOffset>,
}

/// A logger's level and the time of its last change, as Connect's REST API reports them.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct LoggerLevel {
    pub(crate) level: String,
    pub(crate) last_modified: Option<i64>,
}

impl<'a> JobStatus<'a> {
    /// Builds the REST API's view of a connector's or task's status.
    pub(crate) fn new(job: &Job, status: &'a Status) -> Self {
        let version = status.version.as_deref();
        let trace = status.trace.as_deref();
        Self {
            id: job.task,
            state: status.state,
            worker_id: &status.worker_id,
            version,
            trace,
            warnings: &status.warnings,
            counters: &status.counters,
        }
    }
}
