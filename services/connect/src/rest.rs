//! Requests and responses of Connect's REST interface, without any HTTP server.

pub(crate) mod body;
mod route;
mod signature;
pub(crate) mod views;

use std::collections::BTreeMap;
use std::fmt;

use bytes::Bytes;
use ottla_connect_api::{Properties, SourceOffset};
use serde::Serialize;
use serde_json::json;

pub(crate) use self::route::{Query, Route, connector_path, route};
pub(crate) use self::signature::Algorithm;
use crate::job::Job;
use crate::stores::config::{RestartOptions, TargetState};

/// An HTTP request to a Connect worker's REST API.
#[derive(Clone, Default)]
pub struct Request {
    /// `GET`, `PUT` and so on.
    pub method: String,
    /// The path and the query, percent-encoded.
    pub target: String,
    /// The header `Content-Type`.
    pub content_type: Option<String>,
    /// The JSON body, which may be empty.
    pub body: Bytes,
    /// The algorithm and the signature of a request between workers.
    pub signature: Option<(String, String)>,
    /// The header `Authorization`, which is kept when the request is forwarded.
    pub authorization: Option<String>,
    /// The caller may name only files below `ottla.connect.file.roots`.
    pub is_restricted: bool,
    /// Otherwise it may also name those that all of these users of the machine can open.
    pub local_users: Vec<u32>,
    /// The caller has no permission to change connectors, so the request needs a valid signature.
    pub lacks_rights: bool,
}

/// A Connect worker's response to a REST request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Response {
    /// The HTTP status code.
    pub status: u16,
    /// The path of a connector that was created.
    pub location: Option<String>,
    /// The JSON body, which may be empty.
    pub body: Bytes,
}

/// The error of a request to another worker that got no response.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Unreachable {
    /// The cause, for the caller.
    pub reason: String,
    /// No connection was established, so the request is safe to retry.
    pub is_unsent: bool,
}

/// An error response: the HTTP status and the message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct RestError {
    pub(crate) status: u16,
    pub(crate) message: String,
}

/// The connector settings in a request. In a PATCH, `None` removes a key.
pub(crate) type Patch = BTreeMap<String, Option<String>>;

/// A REST request that the worker cannot answer at once from its local state, such as creating,
/// validating or restarting a connector.
#[derive(Clone)]
pub(crate) enum Operation {
    Put {
        name: String,
        given: Patch,
        kind: ConfigWriteKind,
    },
    Validate(Patch),
    Delete(String),
    SetTargetState(String, TargetState),
    /// Restarts a connector and its tasks, through the config topic.
    Restart(String, RestartOptions),
    /// Restarts one connector or task, on the worker that runs it.
    RestartJob(Job),
    Offsets(String, OffsetsChange),
    SetClusterLevel {
        logger: String,
        level: String,
    },
    PutTasks(String, Vec<Properties>),
    Fence(String),
}

/// The way that a REST request writes a connector's configuration: create, replace or patch.
/// `Create` may carry the connector's initial state, such as paused.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ConfigWriteKind {
    Create(Option<TargetState>),
    Replace,
    Patch,
}

/// The change that a REST request makes to a connector's offsets: altering them, resetting them, or
/// none if it only reads them.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum OffsetsChange {
    None,
    Alter(Vec<SourceOffset>),
    Reset,
}

impl Request {
    /// Creates a request from a local caller with all permissions.
    pub fn new(method: &str, target: &str, body: impl Into<Bytes>) -> Self {
        Self {
            method: method.to_owned(),
            target: target.to_owned(),
            body: body.into(),
            ..Self::default()
        }
    }

    /// Tells whether this is an internal request from one worker to another, which stores task
    /// configurations or fences zombie source tasks.
    #[cfg(feature = "native")]
    pub(crate) fn is_between_workers(&self) -> bool {
        matches!(
            route(self),
            Ok(Route::Operation(
                Operation::PutTasks(..) | Operation::Fence(_)
            ))
        )
    }
}

/// Omits the body and the headers, which hold secrets.
impl fmt::Debug for Request {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.method, self.target)
    }
}

impl Response {
    /// Creates a response from its parts, such as those received from another worker.
    pub fn new(status: u16, location: Option<String>, body: Bytes) -> Self {
        Self {
            status,
            location,
            body,
        }
    }

    /// Creates an error response with Connect's `error_code` and `message` fields.
    pub fn error(status: u16, message: &str) -> Self {
        Self::json(status, &json!({ "error_code": status, "message": message }))
    }

    pub(crate) fn json(status: u16, body: &impl Serialize) -> Self {
        Self::new(
            status,
            None,
            serde_json::to_vec(body).unwrap_or_default().into(),
        )
    }

    /// Creates a response with this HTTP status and no body.
    pub(crate) fn empty(status: u16) -> Self {
        Self::new(status, None, Bytes::new())
    }

    /// Returns the error message of a Connect REST response, or `None` if its HTTP status is
    /// below 300.
    pub(crate) fn refusal(&self) -> Option<String> {
        let body: serde_json::Value = serde_json::from_slice(&self.body).unwrap_or_default();
        let message = body["message"]
            .as_str()
            .map_or_else(|| format!("HTTP {}", self.status), str::to_owned);
        (self.status >= 300).then_some(message)
    }
}

impl Unreachable {
    /// Creates the error for a REST request that could not reach a Connect worker. `is_unsent`
    /// means that no connection was established, so the request cannot have taken effect.
    pub fn new(reason: impl ToString, is_unsent: bool) -> Self {
        Self {
            reason: reason.to_string(),
            is_unsent,
        }
    }
}

impl RestError {
    pub(crate) fn new(status: u16, message: impl Into<String>) -> Self {
        Self {
            status,
            message: message.into(),
        }
    }

    /// Creates the 404 error for a connector that does not exist.
    pub(crate) fn no_connector(name: &str) -> Self {
        Self::new(404, format!("Connector {name} not found"))
    }

    /// Creates the 404 error for a path that matches no endpoint.
    pub(crate) fn no_route() -> Self {
        Self::new(404, "HTTP 404 Not Found")
    }
}

impl From<ottla_connect_api::Error> for RestError {
    fn from(error: ottla_connect_api::Error) -> Self {
        Self::new(500, error.to_string())
    }
}

impl From<RestError> for Response {
    fn from(RestError { status, message }: RestError) -> Self {
        Self::error(status, &message)
    }
}
