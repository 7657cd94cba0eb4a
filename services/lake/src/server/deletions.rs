//! `/tables/TABLE/deletions`: starts a deletion of rows, and tells how far it has come.

use std::collections::HashMap;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, MutexGuard, PoisonError};
use std::time::Duration;

use axum::body::{Body, Bytes};
use axum::extract::{Path, State};
use axum::http::{Response, StatusCode};
use axum::routing::{get, post};
use axum::{Extension, Router};
use ottla_http::{Caller, Operation};
use ottla_process::panics::contain_future;
use ottla_process::rng;
use serde::Deserialize;
use serde_json::json;
use tokio::sync::watch;

use super::tables::authorize_deletion;
use super::{ErrorResponse, Service, json_response};
use crate::catalog::TableName;
use crate::error::Error;
use crate::table::{Deletion, DeletionProgress};

/// A response waits so long for the end.
const WAIT: Duration = Duration::from_secs(1);

type HandlerResult = Result<Response<Body>, ErrorResponse>;

/// The last deletion that this instance has begun in a topic's tables.
#[derive(Clone, Debug)]
pub(super) struct Job {
    id: String,
    table: TableName,
    progress: Arc<DeletionProgress>,
    outcome: watch::Receiver<Option<Result<(), String>>>,
}

pub(super) fn routes() -> Router<Arc<Service>> {
    Router::new()
        .route("/tables/{topic}/deletions", post(begin))
        .route("/tables/{topic}/deletions/{id}", get(show))
}

/// Handles `POST /tables/{table}/deletions`. The deletion goes on if the caller disconnects.
async fn begin(
    State(service): State<Arc<Service>>,
    Extension(caller): Extension<Caller>,
    Path(name): Path<String>,
    body: Bytes,
) -> HandlerResult {
    #[derive(Deserialize)]
    #[serde(deny_unknown_fields)]
    struct Wanted {
        r#where: String,
    }

    let wanted: Wanted = serde_json::from_slice(&body).map_err(|error| {
        let sentence = format!(r#"the body is not {{"where":…}}: {error}"#);
        ErrorResponse::new(StatusCode::BAD_REQUEST, sentence)
    })?;
    let lake = Arc::clone(&service.lake);
    lake.state.catch_up().await.map_err(Error::from)?;
    let table = service.table_named(&name);
    authorize_deletion(&service, &caller, &table.topic).await?;
    // The condition names what is to be forgotten.
    caller.audit_change(&format!("POST /tables/{name}/deletions"));

    let progress = Arc::<DeletionProgress>::default();
    let deletion = Deletion::new(wanted.r#where, Arc::clone(&progress));
    lake.check_deletion(&table, &deletion).await?;
    let (ended, outcome) = watch::channel(None);
    let job = Job {
        id: format!("{:016x}", rng().next_u64()),
        table: table.clone(),
        progress,
        outcome,
    };
    service.register(&job)?;

    service.writing.spawn(async move {
        let outcome = contain_future(lake.delete_rows(&table, deletion)).await;
        let outcome = outcome.map_err(|panic| format!("it has panicked: {panic}"));
        ended.send_replace(Some(
            outcome.and_then(|it| it.map_err(|why| why.to_string())),
        ));
    });
    Ok(json_response(
        StatusCode::ACCEPTED,
        &service.describe_job(job).await,
    ))
}

/// Handles `GET /tables/{table}/deletions/{id}`.
async fn show(
    State(service): State<Arc<Service>>,
    Extension(caller): Extension<Caller>,
    Path((name, id)): Path<(String, String)>,
) -> HandlerResult {
    let topic = service.table_named(&name).topic;
    caller.need_on_topic(Operation::Read, &topic).await?;
    let job = service
        .jobs()
        .get(&topic)
        .filter(|job| job.id == id)
        .cloned();
    let job = job.ok_or_else(|| {
        let sentence =
            "this instance does not know the deletion, and may have restarted: run it again";
        ErrorResponse::new(StatusCode::NOT_FOUND, sentence)
    })?;
    Ok(json_response(
        StatusCode::OK,
        &service.describe_job(job).await,
    ))
}

impl Service {
    /// Finds the table of the topic `name`, or else the one that is called so.
    fn table_named(&self, name: &str) -> TableName {
        let tables = self.lake.state.read();
        let [of_topic, _] = tables.names(name);
        if tables.entries.contains_key(name) {
            return of_topic;
        }
        let mut all = tables.entries.keys().flat_map(|topic| tables.names(topic));
        all.find(|table| table.to_string() == name)
            .unwrap_or(of_topic)
    }

    fn jobs(&self) -> MutexGuard<'_, HashMap<String, Job>> {
        self.deletions
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
    }

    fn register(&self, job: &Job) -> Result<(), ErrorResponse> {
        let mut jobs = self.jobs();
        let last = jobs.get(&job.table.topic);
        if let Some(running) = last.filter(|last| last.outcome.borrow().is_none()) {
            let sentence = format!("rows of {} are being deleted already", running.table);
            return Err(ErrorResponse::new(StatusCode::CONFLICT, sentence));
        }
        jobs.insert(job.table.topic.clone(), job.clone());
        Ok(())
    }

    async fn describe_job(&self, mut job: Job) -> serde_json::Value {
        _ = tokio::time::timeout(WAIT, job.outcome.wait_for(Option::is_some)).await;
        let outcome = job.outcome.borrow().clone();
        let progress = &job.progress;
        let files = progress.files.load(Relaxed).max(1);
        json!({
            "id": job.id,
            "table": job.table.to_string(),
            "state": match outcome {
                None => "running",
                Some(Ok(())) => "done",
                Some(Err(_)) => "failed",
            },
            "error": outcome.and_then(Result::err),
            "progress": progress.finished_files.load(Relaxed) as f64 / files as f64,
            "rows": progress.deleted_rows.load(Relaxed),
            "writer": self.lake.state.read().status(&job.table.topic).state,
        })
    }
}
