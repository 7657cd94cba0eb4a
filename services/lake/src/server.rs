//! `ottla lake`: the writers, and the routes for people, for engines and for their files.

mod attach;
mod bucket;
mod captures;
mod catalog;
mod deletions;
mod keys;
mod metrics;
mod signature;
mod tables;

use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use axum::body::Body;
use axum::http::{HeaderMap, HeaderValue, Response, StatusCode, header};
use axum::response::IntoResponse;
use ottla_http::Cluster;
use ottla_http::hosts::CALLED_URL;
use ottla_service::Http;
use ottla_service::process::{self, until_shutdown};
use serde_json::json;
use tokio::runtime::{Builder, Handle};
use tokio::time::{sleep, timeout};

use self::keys::ReaderKeys;
pub(crate) use self::signature::fuzz;
use crate::endpoint::is_https;
use crate::error::Error;
use crate::keys::LISTENERS;
use crate::lake::{AdminError, Lake, TopicOffsets};
use crate::settings::Settings;
use crate::sharing::GroupMembership;

/// How often new topics are looked for, and the lag of `/metrics` is measured.
const TOPICS_INTERVAL: Duration = Duration::from_secs(5);
/// `ottla capture` waits for the tables of its new topics.
const CAPTURES_INTERVAL: Duration = Duration::from_secs(1);
/// After this time the list of tables is returned without lags.
const EXTENTS_TIMEOUT: Duration = Duration::from_secs(3);

/// The state that the lake's HTTP handlers share.
#[derive(Debug)]
struct Service {
    lake: Arc<Lake>,
    keys: ReaderKeys,
    has_logins: bool,
    /// The URL of the first listener.
    url: String,
    /// The offsets of each topic when they were last fetched.
    extents: Mutex<HashMap<String, TopicOffsets>>,
    /// By topic.
    deletions: Mutex<HashMap<String, deletions::Job>>,
    /// The runtime of the writers.
    writing: Handle,
}

/// Runs the lake server, which writes topics to Iceberg tables, until Ctrl-C or SIGTERM.
pub(crate) fn run(arguments: &[String]) -> Result<(), String> {
    let settings = Settings::read(arguments)?;
    // The writers compute for long stretches, and must keep no reader or heartbeat waiting.
    let writing = process::runtime(&mut Builder::new_multi_thread())?;
    let ended = process::run(
        &mut Builder::new_current_thread(),
        serve(settings, writing.handle().clone()),
    );
    writing.shutdown_background();
    ended
}

/// Runs the lake service and its HTTP server until shutdown. `writing` is the runtime for the table
/// writers.
async fn serve(settings: Settings, writing: Handle) -> Result<(), String> {
    let cluster = Cluster::new(&settings.keys)?;
    let mut server = LISTENERS
        .bind(&settings.keys)
        .await?
        .with_own_logins(&[catalog::PREFIX, bucket::PREFIX]);
    if let Some(url) = &settings.advertised_url
        && let Ok(url) = url.parse::<axum::http::Uri>()
    {
        server = server.with_name(url.host().unwrap_or_default());
    }

    let urls = server.urls();
    let has_logins = cluster.has_logins();
    let http = Http::listen(server, cluster, rejection_response);

    let Some(lake) = until_shutdown(Lake::open(settings)).await else {
        return Ok(());
    };
    let lake = Arc::new(lake?);
    let url = urls.first().cloned().unwrap_or_default();
    let mut membership =
        GroupMembership::new(Arc::clone(&lake), member_name(&url), writing.clone());

    let count = lake.state.read().entries.len();
    let warehouse = lake.home.warehouse.name();
    tracing::info!(
        "the lake is ready at {}, with {count} tables in {warehouse}",
        urls.join(", ")
    );

    let keys = ReaderKeys::new().map_err(|_| "the system has no random bytes")?;
    let service = Arc::new(Service {
        lake,
        keys,
        has_logins,
        url,
        extents: Mutex::default(),
        deletions: Mutex::default(),
        writing,
    });
    let routes = tables::routes()
        .merge(captures::routes())
        .merge(deletions::routes())
        .merge(catalog::routes())
        .merge(bucket::routes());
    let routes = routes.fallback(async || {
        ErrorResponse::new(StatusCode::NOT_FOUND, "the lake has /tables and /iceberg")
    });
    let routes = routes.with_state(Arc::clone(&service));

    let scraped = Arc::clone(&service);
    let work = async {
        tokio::select! {
            biased;
            () = process::shutdown() => Ok(()),
            () = service.watch_topics() => Ok(()),
            () = service.watch_topic_offsets() => Ok(()),
            reason = membership.run() => Err(format!("the lake cannot go on: {reason}")),
        }
    };

    let ended = http.serve(routes, move || scraped.metrics(), work).await;
    membership.leave().await;
    ended
}

/// Names this lake in its group by its host and by the port of `url`.
fn member_name(url: &str) -> String {
    let system = rustix::system::uname();
    let host = system.nodename().to_string_lossy();
    let port = url.rsplit(':').next().unwrap_or_default();
    format!("ottla-lake-{host}-{port}")
}

impl Service {
    /// Periodically adds lake tables for new topics that match a configured pattern, or that a
    /// change data capture writes.
    async fn watch_topics(&self) {
        loop {
            let has_captures = !self.lake.state.read().captures.is_empty();
            if (has_captures || !self.lake.settings.patterns.is_empty())
                && let Ok(topics) = self.lake.admin.list_topics().await
            {
                self.lake.add_matching_tables(&topics).await;
            }

            let first_capture = self
                .lake
                .until(|tables| !has_captures && !tables.captures.is_empty());
            let interval = if has_captures {
                CAPTURES_INTERVAL
            } else {
                TOPICS_INTERVAL
            };
            _ = timeout(interval, first_capture).await;
        }
    }

    /// Periodically refreshes the cached start and end offsets of the topics.
    async fn watch_topic_offsets(&self) {
        loop {
            let extents = self.measure().await;
            *self.cached_topic_offsets() = extents;
            sleep(TOPICS_INTERVAL).await;
        }
    }

    /// Fetches the start and end offsets of the topics that are written to lake tables, skipping
    /// any topic with a leaderless partition. Returns an empty map if a request fails or times out.
    async fn measure(&self) -> HashMap<String, TopicOffsets> {
        if self.lake.state.read().entries.is_empty() {
            return HashMap::new();
        }

        let ask = async {
            let mut topics = self.lake.admin.list_topics().await?;
            topics.retain(|topic| {
                let is_led = topic
                    .partitions
                    .iter()
                    .all(|partition| partition.leader.is_some());
                is_led && self.lake.state.read().entries.contains_key(&topic.name)
            });
            self.lake.fetch_topic_offsets(&topics).await
        };
        match timeout(EXTENTS_TIMEOUT, ask).await {
            Ok(Ok(offsets)) => offsets,
            _ => HashMap::new(),
        }
    }

    /// Locks the cached start and end offsets of the topics.
    fn cached_topic_offsets(&self) -> MutexGuard<'_, HashMap<String, TopicOffsets>> {
        self.extents.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the base URL at which the client that sent `headers` can reach this lake instance.
    /// It is the advertised URL if one is configured, or else the one that the client has called.
    fn url_for(&self, headers: &HeaderMap) -> String {
        if let Some(url) = &self.lake.settings.advertised_url {
            return url.clone();
        }

        let text = |name: &str| headers.get(name)?.to_str().ok();
        let scheme = self.url.split(':').next().unwrap_or_default();
        let called = match text(CALLED_URL) {
            Some(of_node) => Some(of_node.to_owned()),
            None => text("host").map(|host| format!("{scheme}://{host}")),
        };
        called
            .filter(|url| is_https(url).is_ok())
            .unwrap_or_else(|| self.url.clone())
    }
}

/// An HTTP error response in the format of Iceberg's REST catalog API. The lake's own routes use
/// that format too.
#[derive(Debug)]
struct ErrorResponse {
    status: StatusCode,
    kind: &'static str,
    message: String,
}

impl ErrorResponse {
    fn new(status: StatusCode, message: impl std::fmt::Display) -> Self {
        let kind = match status {
            StatusCode::UNAUTHORIZED => "NotAuthorizedException",
            StatusCode::FORBIDDEN => "ForbiddenException",
            StatusCode::NOT_FOUND => "NotFoundException",
            StatusCode::CONFLICT => "AlreadyExistsException",
            StatusCode::SERVICE_UNAVAILABLE => "ServiceUnavailableException",
            _ => "BadRequestException",
        };
        Self {
            status,
            kind,
            message: message.to_string(),
        }
    }
}

impl IntoResponse for ErrorResponse {
    fn into_response(self) -> Response<Body> {
        let Self {
            status,
            kind,
            message,
        } = self;
        let body = json!({"error": {"message": message, "type": kind, "code": status.as_u16()}});
        let mut response = json_response(status, &body);
        if status == StatusCode::UNAUTHORIZED {
            response
                .headers_mut()
                .insert(header::WWW_AUTHENTICATE, HeaderValue::from_static("Bearer"));
        }
        response
    }
}

impl From<ottla_http::Refusal> for ErrorResponse {
    fn from(refusal: ottla_http::Refusal) -> Self {
        Self::new(refusal.clone().into_response().status(), refusal)
    }
}

impl From<AdminError> for ErrorResponse {
    fn from(refusal: AdminError) -> Self {
        let status = match refusal {
            AdminError::Invalid(_) => StatusCode::BAD_REQUEST,
            AdminError::Unknown(_) => StatusCode::NOT_FOUND,
            AdminError::Taken(_) => StatusCode::CONFLICT,
            AdminError::Failed(_) => StatusCode::SERVICE_UNAVAILABLE,
        };
        Self::new(status, refusal)
    }
}

impl From<Error> for ErrorResponse {
    fn from(error: Error) -> Self {
        AdminError::Failed(error).into()
    }
}

/// Builds an error response in the lake API's format, with `sentence` as its message, for a request
/// that the HTTP server itself has rejected.
fn rejection_response(status: StatusCode, sentence: &str) -> Response<Body> {
    ErrorResponse::new(status, sentence).into_response()
}

/// Builds a response with this status and a JSON body.
fn json_response(status: StatusCode, body: &impl serde::Serialize) -> Response<Body> {
    let body = serde_json::to_vec(body).unwrap_or_default();
    (status, [(header::CONTENT_TYPE, "application/json")], body).into_response()
}

/// Returns the decoded value of `key` in a URL-encoded query string or form body.
fn parameter(encoded: &[u8], key: &str) -> Option<String> {
    form_urlencoded::parse(encoded)
        .find(|(name, _)| name == key)
        .map(|(_, value)| value.into_owned())
}
