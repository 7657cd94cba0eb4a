//! The console's API, below `/console/api/`. All else that the console does is Kafka's protocol
//! over `/kafka/{node}`.

use std::sync::Arc;

use axum::Router;
use axum::body::Body;
use axum::extract::{RawQuery, Request, State};
use axum::http::{HeaderValue, Response, StatusCode, header};
use axum::middleware::{self, Next};
use axum::response::IntoResponse;
use axum::routing::{any, get, post};
use ottla_http::{Refusal, hosts};
use ottla_lag::Report;
use serde::Serialize;
use serde_json::json;

use super::parts::{self, Parts};
use super::rights::Rights;
use super::{burrow, demo, page};
use crate::lag::Lag;

/// The header that distinguishes this server's errors from a part's own responses.
const ERROR_HEADER: &str = "ottla-error";

/// The state shared by the HTTP handlers of the web console and of the Burrow-compatible consumer
/// lag API. The handlers run either in a node or in a separate console process.
#[derive(Debug)]
pub(crate) struct ConsoleState {
    pub(crate) lag: Arc<Lag>,
    pub(crate) parts: Parts,
    /// The value of `--bootstrap-server` in the commands that the console shows.
    pub(crate) bootstrap: String,
    pub(crate) has_logins: bool,
}

/// An error response of the console's API: a status, a code for the page, and a message.
#[derive(Debug)]
pub(super) struct Error {
    pub(super) status: StatusCode,
    pub(super) code: &'static str,
    pub(super) message: String,
}

/// Returns the HTTP routes of the console's API and of the Burrow-compatible consumer lag API. The
/// caller must guard them with checks of the `Host` header and the login.
pub(crate) fn routes<S>(console: Arc<ConsoleState>) -> Router<S> {
    Router::new()
        .route("/console/api/server", get(server_info))
        .route("/console/api/groups", get(groups))
        .route("/console/api/group", get(group))
        .route(
            "/console/api/demo",
            post(demo::respond).delete(demo::respond),
        )
        .route("/console/api/{*path}", any(parts::forward))
        .merge(burrow::routes())
        .route_layer(middleware::from_fn(check_origin))
        .with_state(console)
}

/// Rejects a cross-origin request with 403. Any other request is passed on, and its response gets
/// `Cache-Control: no-store`.
async fn check_origin(request: Request, next: Next) -> Result<Response<Body>, Error> {
    if !hosts::is_same_origin(request.headers()) {
        return Err(Error::forbidden("a page of another origin"));
    }
    let mut response = next.run(request).await;
    response
        .headers_mut()
        .insert(header::CACHE_CONTROL, HeaderValue::from_static("no-store"));
    Ok(response)
}

/// Responds with what the web console needs to know about its server: the version, whether it runs
/// inside a node, the services such as Connect, and the current user.
async fn server_info(
    State(console): State<Arc<ConsoleState>>,
    rights: Rights,
) -> Result<Response<Body>, Error> {
    let own = console.lag.node();
    let node = match own {
        Some(node) => node,
        None => {
            let first = console.lag.brokers().await.keys().next().copied();
            first.ok_or_else(|| {
                Error::not_ready(
                    console
                        .lag
                        .last_report()
                        .err()
                        .unwrap_or_else(|| "no broker can be reached".to_owned()),
                )
            })?
        }
    };

    // The page asks for the groups next.
    console.lag.start();
    Ok(json(
        StatusCode::OK,
        &json!({
            "version": crate::version(),
            "mode": if own.is_some() { "node" } else { "console" },
            "node": node,
            "manual": page::has_manual(),
            "bootstrap": console.bootstrap,
            "logins": console.has_logins,
            "user": rights.principal(),
            "tunnels": rights.has_tunnels(),
            "parts": console.parts.describe(),
        }),
    ))
}

/// Responds with the lag overview of the consumer groups that the user may see. With `?fresh` the
/// cluster is looked at first.
async fn groups(
    State(console): State<Arc<ConsoleState>>,
    rights: Rights,
    RawQuery(query): RawQuery,
) -> Result<Response<Body>, Error> {
    if query.as_deref() == Some("fresh") {
        console.lag.refresh().await;
    }
    Ok(json(
        StatusCode::OK,
        &console.report(&rights, None).await?.overview(),
    ))
}

/// Responds with the lag report of the group given by `?name=`.
async fn group(
    State(console): State<Arc<ConsoleState>>,
    rights: Rights,
    RawQuery(query): RawQuery,
) -> Result<Response<Body>, Error> {
    let query = query.unwrap_or_default();
    let name = form_urlencoded::parse(query.as_bytes()).find(|(key, _)| key == "name");
    let (_, id) = name.ok_or_else(|| {
        Error::bad_request(StatusCode::BAD_REQUEST, "name the group: ?name=GROUP")
    })?;
    if i16::try_from(id.len()).is_ok() && !rights.may_describe_group(&id).await? {
        return Err(Refusal::Lacks(format!("Describe on the group {id:.249}")).into());
    }

    let report = console.report(&rights, Some(&id)).await?;
    let group = report
        .group(&id)
        .ok_or_else(|| Error::not_found(format!("there is no group {id:.249}")))?;
    Ok(json(StatusCode::OK, group))
}

impl ConsoleState {
    /// Returns the last lag report, reduced to what the user may see.
    pub(super) async fn report(
        &self,
        rights: &Rights,
        only_group: Option<&str>,
    ) -> Result<Arc<Report>, Error> {
        Ok(rights
            .filter(
                self.lag.report().await.map_err(Error::not_ready)?,
                only_group,
            )
            .await?)
    }
}

/// Builds an HTTP response with this status and `value` as its JSON body.
pub(super) fn json(status: StatusCode, value: &impl Serialize) -> Response<Body> {
    let body = serde_json::to_vec(value).expect("an answer has only texts as keys");
    (status, [(header::CONTENT_TYPE, "application/json")], body).into_response()
}

impl Error {
    /// Creates an error response of the web console's HTTP API. `code` is the error's
    /// machine-readable name.
    pub(super) fn new(status: StatusCode, code: &'static str, message: impl Into<String>) -> Self {
        Self {
            status,
            code,
            message: message.into(),
        }
    }

    /// Creates an error with the code `bad_request`, to be sent with the HTTP status `status`.
    pub(super) fn bad_request(status: StatusCode, message: impl Into<String>) -> Self {
        Self::new(status, "bad_request", message)
    }

    pub(super) fn forbidden(message: impl Into<String>) -> Self {
        Self::new(StatusCode::FORBIDDEN, "forbidden", message)
    }

    pub(super) fn not_found(message: impl Into<String>) -> Self {
        Self::new(StatusCode::NOT_FOUND, "not_found", message)
    }

    /// Creates a 503 error for a lag report that is not available.
    fn not_ready(message: String) -> Self {
        Self::new(StatusCode::SERVICE_UNAVAILABLE, "lag_not_ready", message)
    }
}

impl From<Refusal> for Error {
    fn from(refusal: Refusal) -> Self {
        match refusal {
            Refusal::Unreachable => Self::not_ready(refusal.to_string()),
            _ => Self::forbidden(refusal.to_string()),
        }
    }
}

impl IntoResponse for Error {
    fn into_response(self) -> Response<Body> {
        let body = json!({ "error": true, "code": self.code, "message": self.message });
        ([(ERROR_HEADER, self.code)], json(self.status, &body)).into_response()
    }
}
