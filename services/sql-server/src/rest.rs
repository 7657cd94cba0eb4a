//! ksqlDB's REST API: its routes, its requests and its errors.

mod inserts;
mod queries;
mod statements;
mod status;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::body::{Body, Bytes};
use axum::extract::FromRequestParts;
use axum::http::request::Parts;
use axum::http::{HeaderMap, HeaderName, HeaderValue, StatusCode, header};
use axum::response::{IntoResponse, Redirect, Response};
use axum::routing::{get, post};
use ottla_http::Caller;
use ottla_sql::executor::Session;
use serde::Deserialize;
use serde_json::{Value as Json, json};

use crate::context::Context;
use crate::error::{Code, Error, Result};
use crate::server::{Server, shares};
use ottla_sql::entity::text;

pub(crate) const INSERTS: &str = "/inserts-stream";
pub(crate) const DELIMITED: &str = "application/vnd.ksqlapi.delimited.v1";
const KSQL_JSON: &str = "application/vnd.ksql.v1+json";
const JSON: &str = "application/json";
/// The header that asks for hints, progress and tombstones between the rows. `ksql` sends it.
pub(crate) const NOTICES: HeaderName = HeaderName::from_static("ottla-notices");
/// The value of [`NOTICES`] by which a client takes new columns before the first row.
pub(crate) const WITH_COLUMNS: &str = "columns";
/// The header with the script line at which a request's text begins, for error locations.
pub(crate) const FIRST_LINE: HeaderName = HeaderName::from_static("ottla-first-line");
/// How long a request waits for the command that its `commandSequenceNumber` names.
const SEQUENCE_TIMEOUT: Duration = Duration::from_secs(5);

/// Builds the router for the SQL server's ksqlDB-compatible REST API.
pub(crate) fn routes(server: &Arc<Server>) -> Router {
    Router::new()
        .route("/", get(async || Redirect::temporary("/info")))
        .route("/ksql", post(statements::ksql))
        .route("/query", post(queries::query))
        .route("/query-stream", post(queries::query_stream))
        .route("/close-query", post(queries::close))
        .route(INSERTS, post(inserts::inserts))
        .route(shares::PATH, post(queries::stream_local_rows))
        .route("/info", get(status::info))
        .route("/healthcheck", get(status::health))
        .route("/clusterStatus", get(status::cluster_status))
        .route("/status", get(status::command_statuses))
        .route("/status/{*id}", get(status::command_status))
        .route("/v1/metadata", get(status::metadata))
        .route("/v1/metadata/id", get(status::cluster_id))
        .route("/is_valid_property/{key}", get(status::validate_property))
        .route(
            "/ksql/terminate",
            post(async || Error::from(ottla_sql::Error::not_built("/ksql/terminate"))),
        )
        .route(
            "/ws/query",
            get(async || Error::from(ottla_sql::Error::not_built("/ws/query"))),
        )
        .fallback(async || http_error_response(StatusCode::NOT_FOUND, "There is no such path."))
        .method_not_allowed_fallback(async || {
            http_error_response(
                StatusCode::METHOD_NOT_ALLOWED,
                "The path has no such method.",
            )
        })
        .with_state(Arc::clone(server))
}

/// The JSON body of a request to `/ksql`, `/query` or `/query-stream`. These endpoints use
/// different names for some fields, and all of those are accepted.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Request {
    #[serde(alias = "sql")]
    ksql: String,
    properties: Option<BTreeMap<String, Json>>,
    streams_properties: Option<BTreeMap<String, Json>>,
    session_variables: Option<BTreeMap<String, Json>>,
    command_sequence_number: Option<i64>,
}

impl Request {
    /// Parses the body of a ksqlDB REST request into its SQL text and session settings. If the
    /// request names an earlier statement by `commandSequenceNumber`, waits until this server has
    /// applied that statement.
    async fn read(body: &Bytes, context: &mut Context) -> Result<(String, Session)> {
        let request = parse::<Self>(body)?;
        let mut session = Session::default();
        let properties = request
            .properties
            .iter()
            .chain(&request.streams_properties)
            .flatten();
        for (key, value) in properties.filter(|(_, value)| !value.is_null()) {
            session
                .settings
                .set(key, &text(value))
                .map_err(|error| Code::BadRequest.because(error))?;
        }

        for (name, value) in request.session_variables.iter().flatten() {
            session.define(name, &text(value))?;
        }
        if let Some(number) = request.command_sequence_number {
            let commands = &Arc::clone(&context.require_server()?.server).commands;
            let mut versions = commands.versions();
            let replayed = versions.wait_for(|end| *end > number);
            let late = |_| {
                Code::CatchUpTimeout
                    .because(format!("The command {number} has not come to this server."))
            };
            tokio::time::timeout(SEQUENCE_TIMEOUT, replayed)
                .await
                .map(drop)
                .map_err(late)?;
            context.catalog = Arc::clone(&commands.read().catalog);
        }
        Ok((request.ksql, session))
    }
}

impl FromRequestParts<Arc<Server>> for Context {
    type Rejection = Error;

    async fn from_request_parts(head: &mut Parts, server: &Arc<Server>) -> Result<Self> {
        let caller = head
            .extensions
            .remove::<Caller>()
            .ok_or(ottla_http::Refusal::NoLogin)?;
        Ok(server.context(caller, head.headers.get(header::AUTHORIZATION)))
    }
}

/// Parses a JSON request body, ignoring a byte order mark.
fn parse<T: serde::de::DeserializeOwned>(body: &[u8]) -> Result<T> {
    let body = body.strip_prefix("\u{feff}".as_bytes()).unwrap_or(body);
    serde_json::from_slice(body)
        .map_err(|error| Code::BadRequest.because(format!("Invalid JSON in request: {error}")))
}

/// Returns how many lines of the client's script precede this request's SQL, so that errors give
/// the script's line numbers. It comes from a request header, and is 0 without one.
fn lines_before(headers: &HeaderMap) -> usize {
    let line = headers
        .get(FIRST_LINE)
        .and_then(|line| line.to_str().ok()?.parse::<u32>().ok());
    line.map_or(0, |line| line.saturating_sub(1) as usize)
}

/// Negotiates the media type: the first in `Accept` that is offered. A wildcard picks `offered[0]`.
fn negotiate_media_type(headers: &HeaderMap, offered: &[&'static str]) -> Result<&'static str> {
    let accept = headers
        .get(header::ACCEPT)
        .and_then(|accept| accept.to_str().ok())
        .unwrap_or("*/*");
    let found = accept
        .split(',')
        .find_map(|wish| match wish.split(';').next()?.trim() {
            "*/*" | "application/*" | "" => offered.first(),
            wish => offered
                .iter()
                .find(|offered| offered.eq_ignore_ascii_case(wish)),
        });
    found.copied().ok_or_else(|| {
        Code::NotAcceptable.because(format!("Accept one of {}.", offered.join(", ")))
    })
}

fn respond(status: StatusCode, media_type: &'static str, body: impl Into<Body>) -> Response {
    (
        status,
        [(header::CONTENT_TYPE, HeaderValue::from_static(media_type))],
        body.into(),
    )
        .into_response()
}

/// Builds a 200 response with a JSON body.
fn ok(body: &Json) -> Response {
    respond(StatusCode::OK, JSON, body.to_string())
}

/// Builds the response for an HTTP-level error, such as an unknown path.
pub(crate) fn http_error_response(status: StatusCode, sentence: &str) -> Response {
    let code = u32::from(status.as_u16()) * 100;
    respond(
        status,
        JSON,
        json!({"@type": "generic_error", "error_code": code, "message": sentence}).to_string(),
    )
}

impl Error {
    /// Returns the error as ksqlDB's `generic_error` JSON object.
    fn entity(&self) -> Json {
        json!({"@type": "generic_error", "error_code": self.code as u32, "message": self.message})
    }

    /// Builds a response with `entity` as its JSON body and the HTTP status of this error's code.
    fn response(&self, entity: String) -> Response {
        let status = StatusCode::from_u16((self.code as u32 / 100) as u16)
            .unwrap_or(StatusCode::BAD_REQUEST);
        respond(status, JSON, entity)
    }

    /// Builds the error response for the failed statement `text`. `entities` has the results of the
    /// earlier statements, as comma-separated JSON.
    fn statement_response(&self, text: &str, entities: &str) -> Response {
        let mut entity = self.entity();
        entity["@type"] = "statement_error".into();
        entity["statementText"] = text.into();
        let members = entity.to_string();
        self.response(format!(
            r#"{},"entities":[{entities}]}}"#,
            &members[..members.len() - 1]
        ))
    }
}

impl IntoResponse for Error {
    fn into_response(self) -> Response {
        self.response(self.entity().to_string())
    }
}
