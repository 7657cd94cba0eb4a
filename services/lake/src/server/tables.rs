//! `/tables`: the list, `add` and `remove`, for the commands and the console.

use std::collections::HashMap;
use std::sync::Arc;

use axum::body::{Body, Bytes};
use axum::extract::{Path, State};
use axum::http::{HeaderMap, Response, StatusCode, Uri};
use axum::routing::get;
use axum::{Extension, Router};
use ottla_base::tree::IntoTree as _;
use ottla_http::{Caller, Operation, Refusal};
use serde::Deserialize;
use serde_json::{Value as Json, json};

use super::{ErrorResponse, Service, attach, json_response, parameter};
use crate::error::Error;
use crate::lake::{TopicOffsets, unknown_table_error};
use crate::settings::RawSettings;
use crate::state::{Entry, Phase};

type HandlerResult = Result<Response<Body>, ErrorResponse>;

/// Builds the `/tables` routes, which list, add, show and remove the lake's tables.
pub(super) fn routes() -> Router<Arc<Service>> {
    Router::new()
        .route("/tables", get(list).post(add))
        .route("/tables/{topic}", get(show).delete(remove))
}

/// Responds with the lake's tables whose topics the caller may describe, and with its catalog,
/// warehouse and default settings.
async fn list(
    State(service): State<Arc<Service>>,
    Extension(caller): Extension<Caller>,
    headers: HeaderMap,
) -> HandlerResult {
    let lake = &service.lake;
    lake.state.catch_up().await.map_err(Error::from)?;
    let topics: Vec<String> = lake.state.read().entries.keys().cloned().collect();
    let allowed = caller
        .topics_allowing(Operation::Describe, topics.iter().map(String::as_str))
        .await?;
    let readable = caller
        .topics_allowing(Operation::Read, topics.iter().map(String::as_str))
        .await?;
    let extents = service.measure().await;
    let url = service.url_for(&headers);
    let topics = topics
        .iter()
        .filter(|topic| allowed.contains(topic.as_str()));
    let tables = topics
        .filter_map(|topic| service.describe(topic, readable.contains(&**topic), &extents, &url));
    let mut captures = json!({});
    if caller.is_administrator().await? {
        for (name, capture) in &lake.state.read().captures {
            captures[name] = json!(capture.chosen_settings());
        }
    }
    let body = json!({
        "captures": captures,
        "tables": Json::from_iter(tables),
        "catalog": lake.catalog_url.as_deref().unwrap_or("builtin"),
        "warehouse": lake.home.warehouse.name(),
        "defaults": lake.settings.defaults,
    });
    Ok(json_response(StatusCode::OK, &body))
}

/// Handles `GET /tables/{topic}`, which describes one table.
async fn show(
    State(service): State<Arc<Service>>,
    Extension(caller): Extension<Caller>,
    Path(topic): Path<String>,
    headers: HeaderMap,
) -> HandlerResult {
    caller.need_on_topic(Operation::Describe, &topic).await?;
    service.lake.state.catch_up().await.map_err(Error::from)?;
    service
        .answer(StatusCode::OK, &topic, &caller, &headers)
        .await
}

/// Handles `POST /tables`, which adds a lake table for the topic and settings in the JSON body.
/// Responds with 201 for a new table, or 200 if it already exists.
async fn add(
    State(service): State<Arc<Service>>,
    Extension(caller): Extension<Caller>,
    headers: HeaderMap,
    body: Bytes,
) -> HandlerResult {
    #[derive(Deserialize)]
    #[serde(deny_unknown_fields)]
    struct Wanted {
        topic: String,
        #[serde(default)]
        settings: HashMap<String, Json>,
    }

    let Wanted { topic, settings } = serde_json::from_slice(&body).map_err(|error| {
        ErrorResponse::new(
            StatusCode::BAD_REQUEST,
            format!(r#"the body is not {{"topic":…,"settings":{{…}}}}: {error}"#),
        )
    })?;
    let text = |value: Json| {
        value
            .as_str()
            .map_or_else(|| value.to_string(), str::to_owned)
    };
    let settings: RawSettings = settings
        .into_iter()
        .map(|(key, value)| (key, text(value)))
        .into_map();

    authorize(&caller, &topic, &[]).await?;
    caller.audit_change(&format!("POST /tables {topic} {settings:?}"));
    service.lake.state.catch_up().await.map_err(Error::from)?;
    let is_administrator = caller.is_administrator().await?;
    let is_new = service
        .lake
        .add(&topic, &settings, is_administrator, caller.user())
        .await?;
    service
        .answer(
            if is_new {
                StatusCode::CREATED
            } else {
                StatusCode::OK
            },
            &topic,
            &caller,
            &headers,
        )
        .await
}

/// Handles `DELETE /tables/{topic}`, which stops writing the table and with `purge=true` also
/// deletes it.
async fn remove(
    State(service): State<Arc<Service>>,
    Extension(caller): Extension<Caller>,
    Path(topic): Path<String>,
    uri: Uri,
) -> HandlerResult {
    let purge = parameter(uri.query().unwrap_or_default().as_bytes(), "purge");
    service.lake.state.catch_up().await.map_err(Error::from)?;
    if purge.as_deref() == Some("true") {
        authorize_deletion(&service, &caller, &topic).await?;
    } else {
        authorize(&caller, &topic, &[]).await?;
    }

    caller.audit_change(&format!("DELETE {uri}"));
    let lake = Arc::clone(&service.lake);
    let [table, _] = service.lake.state.read().names(&topic);
    let message = match purge.as_deref() {
        None | Some("false") => {
            lake.remove(&topic).await?;
            format!(
                "{table} is no longer written. It stays readable, and goes on if the topic is added again. \
                 Until then its earlier snapshots stay too, with any rows that were deleted lately."
            )
        }
        Some("true") => {
            let again = if lake.settings.selects_topic(&topic, &[]) {
                " The key topics will make it anew."
            } else {
                ""
            };
            // A purge runs to completion even if the caller disconnects.
            let purged = tokio::spawn(async move { lake.purge(&topic).await }).await;
            let files = purged
                .map_err(|error| ErrorResponse::new(StatusCode::SERVICE_UNAVAILABLE, error))??;
            format!("{table} and its errors are deleted, with {files} files.{again}")
        }
        Some(_) => {
            return Err(ErrorResponse::new(
                StatusCode::BAD_REQUEST,
                "purge is true or false",
            ));
        }
    };
    Ok(json_response(StatusCode::OK, &json!({"message": message})))
}

/// Checks that the caller may delete rows of the topic's table. It may have rows that its topic has
/// lost, so only who added it does that without Delete.
pub(super) async fn authorize_deletion(
    service: &Service,
    caller: &Caller,
    topic: &str,
) -> Result<(), Refusal> {
    let added_by = |entry: &Entry| entry.added_by.clone();
    let owner = service
        .lake
        .state
        .read()
        .entries
        .get(topic)
        .and_then(added_by);
    let is_own = owner.is_some() && owner == caller.user();
    authorize(
        caller,
        topic,
        if is_own { &[] } else { &[Operation::Delete] },
    )
    .await
}

/// Checks that the caller may change the topic's table: that needs Read, Write and the `further`
/// operations on the topic, or else Alter on the cluster.
async fn authorize(caller: &Caller, topic: &str, further: &[Operation]) -> Result<(), Refusal> {
    if caller.is_administrator().await? {
        return Ok(());
    }
    let operations = [Operation::Read, Operation::Write].iter().chain(further);
    let needs = Vec::from_iter(operations.map(|operation| (*operation, topic)));
    caller.need_on_topics(&needs).await
}

impl Service {
    /// Builds a response that describes the topic's table.
    async fn answer(
        &self,
        status: StatusCode,
        topic: &str,
        caller: &Caller,
        headers: &HeaderMap,
    ) -> HandlerResult {
        let may_read = caller.need_on_topic(Operation::Read, topic).await.is_ok();
        let table = self.describe(
            topic,
            may_read,
            &self.measure().await,
            &self.url_for(headers),
        );
        Ok(json_response(
            status,
            &table.ok_or_else(|| unknown_table_error(topic))?,
        ))
    }

    /// Describes a topic's lake table in JSON, or returns `None` if it has no table. The last
    /// error's message may quote a record, so it is hidden unless the caller `may_read` the topic.
    fn describe(
        &self,
        topic: &str,
        may_read: bool,
        extents: &HashMap<String, TopicOffsets>,
        url: &str,
    ) -> Option<Json> {
        let tables = self.lake.state.read();
        let entry = tables.entries.get(topic)?;
        let mut status = tables.status(topic);
        let extent = extents.get(topic);
        if !may_read && let Some(error) = status.last_error.as_mut() {
            error.message =
                "the error may quote a record, so it needs Read on the topic".to_owned();
        }

        let mut settings = self.lake.settings.defaults.clone();
        settings.extend(entry.settings.clone());
        let read = self.lake.positions().get(topic).cloned();
        let progress = extent.map(|extent| {
            let unread =
                read.map_or_else(|| extent.lag(&status), |read| extent.distance_to_end(&read));
            1.0 - unread as f64 / extent.distance_to_end(&[]).max(1) as f64
        });
        let [name, of_errors] = tables.names(topic);
        let catalog = self.lake.catalog_url.clone();
        let has_logins = self.has_logins && catalog.is_none();
        Some(json!({
            "topic": topic,
            "table": name.to_string(),
            "errors_table": of_errors.to_string(),
            "state": if entry.is_removed { Phase::Removed } else { status.state },
            "mode": status.mode.as_ref().or(settings.get("mode")),
            "settings": settings,
            "own_settings": entry.settings,
            "is_captured": entry.table.is_some(),
            "rows": status.rows,
            "files": status.files,
            "bytes": status.bytes,
            "snapshots": status.snapshots,
            "error_rows": status.error_rows,
            "lost": status.lost,
            "rest_rows": status.rest_rows,
            "incomplete_rows": status.incomplete_rows,
            "may_differ": status.may_differ,
            "source_lsn": status.source_lsn,
            "lag": extent.map(|extent| extent.lag(&status)),
            "group": self.lake.settings.group_of(topic),
            "progress": progress,
            "committed_ms": status.committed_ms,
            "last_error": status.last_error,
            "columns": status.columns,
            "location": status.location,
            "attach": attach::attach_snippets(&catalog.unwrap_or_else(|| format!("{url}/iceberg")), has_logins, &name),
        }))
    }
}
