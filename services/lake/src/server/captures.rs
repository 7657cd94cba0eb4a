//! The routes of `ottla capture`: its databases, and the rows that it compares with the source's.

use std::sync::Arc;

use axum::body::{Body, Bytes};
use axum::extract::{Path, State};
use axum::http::{Response, StatusCode, header};
use axum::response::IntoResponse as _;
use axum::routing::{get, put};
use axum::{Extension, Router};
use ottla_http::{Caller, Operation, Refusal};
use serde_json::json;

use super::{ErrorResponse, Service, json_response};
use crate::error::Error;
use crate::settings::RawSettings;

type HandlerResult = Result<Response<Body>, ErrorResponse>;

/// Returns the lake's HTTP routes for database change capture: `PUT` and `DELETE` on
/// `/captures/{name}`, and `GET /tables/{topic}/rows`.
pub(super) fn routes() -> Router<Arc<Service>> {
    Router::new()
        .route("/captures/{name}", put(add).delete(remove))
        .route("/tables/{topic}/rows", get(rows))
}

/// Handles `PUT /captures/{name}`, which registers a database's change data capture with the lake.
/// The body is a JSON object of settings.
async fn add(
    State(service): State<Arc<Service>>,
    Extension(caller): Extension<Caller>,
    Path(name): Path<String>,
    body: Bytes,
) -> HandlerResult {
    let settings: RawSettings = serde_json::from_slice(&body).map_err(|error| {
        ErrorResponse::new(
            StatusCode::BAD_REQUEST,
            format!("the body is no object of settings as strings: {error}"),
        )
    })?;
    authorize(&caller).await?;
    caller.audit_change(&format!("PUT /captures/{name} {settings:?}"));
    service.lake.add_capture(&name, &settings).await?;
    Ok(json_response(StatusCode::OK, &json!({"name": name})))
}

/// Handles `DELETE /captures/{name}`, which removes a change data capture from the lake. Responds
/// with 404 if there is none of that name.
async fn remove(
    State(service): State<Arc<Service>>,
    Extension(caller): Extension<Caller>,
    Path(name): Path<String>,
) -> HandlerResult {
    authorize(&caller).await?;
    caller.audit_change(&format!("DELETE /captures/{name}"));
    if service.lake.remove_capture(&name).await? {
        Ok(json_response(StatusCode::OK, &json!({"name": name})))
    } else {
        Err(ErrorResponse::new(
            StatusCode::NOT_FOUND,
            format!("there is no capture {name:.100}"),
        ))
    }
}

/// Requires Alter on the cluster for managing database captures. An ACL on a topic is not enough,
/// since a capture adds topics that do not exist yet.
async fn authorize(caller: &Caller) -> Result<(), Refusal> {
    caller.need_on_cluster(Operation::Alter).await
}

/// Handles `GET /tables/{topic}/rows`, which streams a captured table's current rows as JSON lines.
/// A failure cuts the response short, which an HTTP client notices.
async fn rows(
    State(service): State<Arc<Service>>,
    Extension(caller): Extension<Caller>,
    Path(topic): Path<String>,
) -> HandlerResult {
    caller.need_on_topic(Operation::Read, &topic).await?;
    let lake = &service.lake;
    lake.state.catch_up().await.map_err(Error::from)?;
    if lake
        .state
        .read()
        .entries
        .get(&topic)
        .is_none_or(|entry| entry.table.is_none())
    {
        return Err(ErrorResponse::new(
            StatusCode::NOT_FOUND,
            format!("the topic {topic:.249} has no table of a capture"),
        ));
    }

    let [name, _] = lake.state.read().names(&topic);
    let table = lake.open_table(&name).await?;
    let (lines, mut received) = tokio::sync::mpsc::channel(1);
    tokio::spawn(async move {
        if let Err(error) = table.send_rows(&lines).await {
            tracing::warn!("{topic}: its rows cannot be read: {error}");
            _ = lines.send(Err(error)).await;
        }
    });

    let body = Body::from_stream(futures_util::stream::poll_fn(move |context| {
        received.poll_recv(context)
    }));
    Ok(([(header::CONTENT_TYPE, "application/x-ndjson")], body).into_response())
}
