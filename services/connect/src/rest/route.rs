//! The routes of Connect's REST interface.

use ottla_formats::json::Json;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};

use super::{ConfigWriteKind, OffsetsChange, Operation, Patch, Request, RestError, body};
use crate::job::Job;
use crate::stores::config::{RestartOptions, TargetState};

const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC
    .remove(b'-')
    .remove(b'.')
    .remove(b'_')
    .remove(b'~');

/// The action that a REST request asks for, with its parsed arguments.
pub(crate) enum Route {
    Query(Query),
    ResetTopics(String),
    SetLevel { logger: String, level: String },
    Operation(Operation),
}

/// A read-only request that the worker answers from its local state.
pub(crate) enum Query {
    Server,
    Health,
    /// Lists the connectors. With `expand`, holds whether to include `status` and `info`.
    Connectors(Option<(bool, bool)>),
    Info(String),
    Config(String),
    /// Lists the keys in which a configuration differs from the stored one, secrets included.
    Differences(String, Patch),
    Status(Job),
    Tasks(String),
    Topics(String),
    Plugins {
        connectors_only: bool,
    },
    Definition {
        plugin: String,
        version: Option<String>,
    },
    Loggers,
    Logger(String),
}

impl Request {
    /// Returns the REST request's URL path, without the query string.
    pub(crate) fn path(&self) -> &str {
        self.target.split('?').next().unwrap_or_default()
    }

    /// Returns the query's `name=value` pairs, still percent-encoded.
    pub(crate) fn query(&self) -> impl Iterator<Item = &str> {
        self.target
            .split_once('?')
            .into_iter()
            .flat_map(|(_, query)| query.split('&'))
    }

    /// Returns the percent-decoded values of a query parameter.
    fn query_values<'a>(&'a self, name: &'a str) -> impl Iterator<Item = String> + 'a {
        let pairs = self
            .query()
            .map(|pair| pair.split_once('=').unwrap_or((pair, "")));
        pairs
            .filter(move |(key, _)| *key == name)
            .map(|(_, value)| percent_decode_str(value).decode_utf8_lossy().into_owned())
    }

    /// Returns whether a query parameter is `true`, or `None` if it is absent.
    pub(crate) fn flag(&self, name: &str) -> Option<bool> {
        self.query_values(name)
            .next()
            .map(|value| value.eq_ignore_ascii_case("true"))
    }

    /// Parses the body as JSON, and fails with 415 if it has another content type.
    fn json(&self) -> Result<Json, RestError> {
        let kind = self
            .content_type
            .as_deref()
            .and_then(|kind| kind.split(';').next())
            .map(str::trim);
        if kind.is_some_and(|kind| !kind.eq_ignore_ascii_case("application/json")) {
            return Err(RestError::new(415, "HTTP 415 Unsupported Media Type"));
        }
        body::parse(&self.body)
    }
}

/// Returns `/connectors/NAME`, with the name percent-encoded.
pub(crate) fn connector_path(name: &str) -> String {
    format!("/connectors/{}", utf8_percent_encode(name, ESCAPED))
}

/// Matches a request's method and path to a REST operation. Fails with 404 for an unknown path, and
/// with 405 for an unsupported method.
pub(crate) fn route(request: &Request) -> Result<Route, RestError> {
    let path = request.path().strip_suffix('/').unwrap_or(request.path());
    let segments: Result<Vec<_>, _> = path
        .split('/')
        .skip(1)
        .map(|segment| percent_decode_str(segment).decode_utf8())
        .collect();
    let segments = segments.map_err(|_| RestError::new(400, "The path is not UTF-8."))?;
    let segments: Vec<&str> = segments.iter().map(|segment| &**segment).collect();
    let method = if request.method == "HEAD" {
        "GET"
    } else {
        &request.method
    };
    if let Some(route) = match_route(request, method, &segments)? {
        return Ok(route);
    }

    let is_served = |method: &&str| {
        !matches!(
            match_route(&Request::default(), method, &segments),
            Ok(None)
        )
    };
    if ["GET", "POST", "PUT", "PATCH", "DELETE"]
        .iter()
        .any(is_served)
    {
        Err(RestError::new(405, "HTTP 405 Method Not Allowed"))
    } else {
        Err(RestError::no_route())
    }
}

/// Matches a method and path to a route, or returns `None` if there is none.
fn match_route(
    request: &Request,
    method: &str,
    segments: &[&str],
) -> Result<Option<Route>, RestError> {
    let value = |name| request.query_values(name).next();
    Ok(Some(match (method, segments) {
        ("GET", []) => Route::Query(Query::Server),
        ("GET", ["health"]) => Route::Query(Query::Health),
        ("GET", ["connectors"]) => {
            let has = |part: &str| request.query_values("expand").any(|given| given == part);
            Route::Query(Query::Connectors(
                value("expand").map(|_| (has("status"), has("info"))),
            ))
        }
        ("POST", ["connectors"]) => Route::Operation(body::parse_create_request(&request.json()?)?),
        (_, ["connectors", name, rest @ ..]) => {
            return match_connector_route(request, method, (*name).to_owned(), rest);
        }
        ("GET", ["connector-plugins"]) => Route::Query(Query::Plugins {
            connectors_only: request.flag("connectorsOnly").unwrap_or(true),
        }),
        ("GET", ["connector-plugins", plugin, "config"]) => Route::Query(Query::Definition {
            plugin: (*plugin).to_owned(),
            version: value("version"),
        }),
        ("PUT", ["connector-plugins", plugin, "config", "validate"]) => {
            Route::Operation(parse_validate_request(request, plugin)?)
        }
        ("GET", ["admin", "loggers"]) => Route::Query(Query::Loggers),
        ("GET", ["admin", "loggers", logger]) => Route::Query(Query::Logger((*logger).to_owned())),
        ("PUT", ["admin", "loggers", logger]) => {
            let logger = (*logger).to_owned();
            let level = body::parse_level(&request.json()?)?;
            if value("scope").is_some_and(|scope| scope.eq_ignore_ascii_case("cluster")) {
                Route::Operation(Operation::SetClusterLevel { logger, level })
            } else {
                Route::SetLevel { logger, level }
            }
        }
        _ => return Ok(None),
    }))
}

/// Matches a path below `/connectors/NAME` to a route, or returns `None` if there is none.
fn match_connector_route(
    request: &Request,
    method: &str,
    name: String,
    rest: &[&str],
) -> Result<Option<Route>, RestError> {
    let task = |number: &str| number.parse().ok().map(|task| Job::task(&name, task));
    let operation = match (method, rest) {
        ("GET", []) => return Ok(Some(Route::Query(Query::Info(name)))),
        ("GET", ["config"]) => return Ok(Some(Route::Query(Query::Config(name)))),
        ("POST", ["config", "differences"]) => {
            let given = body::parse_patch(&request.json()?)?;
            return Ok(Some(Route::Query(Query::Differences(name, given))));
        }
        ("GET", ["status"]) => return Ok(Some(Route::Query(Query::Status(Job::connector(&name))))),
        ("GET", ["tasks"]) => return Ok(Some(Route::Query(Query::Tasks(name)))),
        ("GET", ["tasks", number, "status"]) => {
            return Ok(task(number).map(Query::Status).map(Route::Query));
        }
        ("GET", ["topics"]) => return Ok(Some(Route::Query(Query::Topics(name)))),
        ("PUT", ["topics", "reset"]) => return Ok(Some(Route::ResetTopics(name))),
        ("POST", ["tasks", number, "restart"]) => {
            return Ok(task(number)
                .map(Operation::RestartJob)
                .map(Route::Operation));
        }
        ("DELETE", []) => Operation::Delete(name),
        ("PUT", ["config"]) => body::put_operation(
            name,
            body::parse_patch(&request.json()?)?,
            ConfigWriteKind::Replace,
        )?,
        ("PATCH", ["config"]) => body::put_operation(
            name,
            body::parse_patch(&request.json()?)?,
            ConfigWriteKind::Patch,
        )?,
        ("PUT", ["pause"]) => Operation::SetTargetState(name, TargetState::Paused),
        ("PUT", ["resume"]) => Operation::SetTargetState(name, TargetState::Started),
        ("PUT", ["stop"]) => Operation::SetTargetState(name, TargetState::Stopped),
        ("POST", ["restart"]) => {
            match ["includeTasks", "onlyFailed"].map(|name| request.flag(name) == Some(true)) {
                [false, false] => Operation::RestartJob(Job::connector(&name)),
                [include_tasks, only_failed] => Operation::Restart(
                    name,
                    RestartOptions {
                        include_tasks,
                        only_failed,
                    },
                ),
            }
        }
        ("GET", ["offsets"]) => Operation::Offsets(name, OffsetsChange::None),
        ("PATCH", ["offsets"]) => Operation::Offsets(
            name,
            OffsetsChange::Alter(body::parse_offsets(&request.json()?)?),
        ),
        ("DELETE", ["offsets"]) => Operation::Offsets(name, OffsetsChange::Reset),
        ("POST", ["tasks"]) => {
            Operation::PutTasks(name, body::parse_task_configs(&request.json()?)?)
        }
        ("PUT", ["fence"]) => Operation::Fence(name),
        _ => return Ok(None),
    };
    Ok(Some(Route::Operation(operation)))
}

/// Parses a request to validate a config, whose `connector.class`, if given, must match the plugin
/// in the path.
fn parse_validate_request(request: &Request, plugin: &str) -> Result<Operation, RestError> {
    let given = body::parse_patch(&request.json()?)?;
    let short = |class: &str| {
        class
            .strip_suffix("Connector")
            .filter(|stem| !stem.is_empty())
            .unwrap_or(class)
            .to_owned()
    };
    match given.get("connector.class").and_then(Option::as_deref) {
        Some(class) if !short(class).ends_with(&short(plugin)) => Err(RestError::new(
            400,
            format!("Included connector type {class} does not match request type {plugin}"),
        )),
        _ => Ok(Operation::Validate(given)),
    }
}
