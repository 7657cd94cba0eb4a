//! A part's port from its start to its shutdown, with `/health` and `/ready`.
//!
//! `/health` is 200 while the part serves requests. `/ready` also needs a broker that responds.

use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::body::Body;
use axum::extract::{Request, State};
use axum::http::{StatusCode, Uri, header};
use axum::response::{IntoResponse as _, Response};
use axum::routing::{MethodRouter, get};
use ottla_http::{Cluster, ErrorFormat, Server};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::timeout;
use tower_service::Service as _;

use crate::brokers::BrokerCheck;
use crate::process;

/// How long a request waits for the part's startup, if a broker is reachable. Scripts call a part
/// as soon as its port is open.
const START_WAIT_MAX: Duration = Duration::from_secs(30);
const READY_POLL: Duration = Duration::from_millis(20);

/// The running HTTP server of an Ottla service, such as the schema registry. Dropping it closes the
/// listeners and their connections.
#[derive(Debug)]
pub struct Http {
    server: Server,
    shared: Arc<Shared>,
    _listeners: JoinSet<()>,
}

/// The state common to a service's HTTP handlers: the service's lifecycle phase, a health check of
/// its connection to the brokers, and the format of its error responses.
#[derive(Debug)]
struct Shared {
    phase: watch::Sender<Phase>,
    brokers: Arc<BrokerCheck>,
    error_format: ErrorFormat,
}

/// The lifecycle state of an HTTP service: starting, serving its routes, or stopping.
#[derive(Clone, Debug)]
enum Phase {
    Starting,
    Serving(Router),
    Stopping,
}

/// The status and message with which a service explains an HTTP 503 Service Unavailable response.
struct Unavailable {
    status: &'static str,
    message: String,
}

impl Http {
    /// Starts listening for HTTP requests. Until [`Self::serve`] is called, they get status 503
    /// with the reason why the service is not ready.
    pub fn listen(
        server: Server,
        cluster: impl Into<Arc<Cluster>>,
        error_format: ErrorFormat,
    ) -> Self {
        let phase = watch::Sender::new(Phase::Starting);
        let brokers = BrokerCheck::new(cluster.into());
        let shared = Arc::new(Shared {
            phase,
            brokers,
            error_format,
        });
        let routes = Router::new()
            .route("/health", get(health))
            .route("/ready", get(ready))
            .fallback(forward);
        let mut server = server.with_error_format(error_format);
        Self {
            _listeners: server.listen(routes.with_state(Arc::clone(&shared))),
            server,
            shared,
        }
    }

    /// Serves the routes and `/metrics` for as long as `work` runs, and answers 503 after that.
    pub async fn serve<T>(
        &self,
        routes: Router,
        metrics: impl Fn() -> String + Clone + Send + Sync + 'static,
        work: impl Future<Output = T>,
    ) -> T {
        self.serve_with_health(routes, get(async || "ok\n"), metrics, work)
            .await
    }

    /// Serves as [`Self::serve`] does, but answers `/health` with the service's own route `health`.
    pub async fn serve_with_health<T>(
        &self,
        routes: Router,
        health: MethodRouter,
        metrics: impl Fn() -> String + Clone + Send + Sync + 'static,
        work: impl Future<Output = T>,
    ) -> T {
        let Shared { phase, brokers, .. } = &*self.shared;
        let routes = self
            .server
            .checked(Arc::clone(&brokers.cluster), routes, move || {
                metrics() + &process::metrics()
            });
        phase.send_replace(Phase::Serving(
            routes.route("/health", health).with_state(()),
        ));
        self.watch_readiness();

        let outcome = work.await;
        phase.send_replace(Phase::Stopping);
        outcome
    }

    /// Checks the brokers, and tells the supervisor, if there is one, once the part is ready.
    fn watch_readiness(&self) {
        // Learn the other brokers while the bootstrap broker is still running.
        drop(self.shared.brokers.check());
        if let Some(report) = process::ON_READY.get() {
            let shared = Arc::clone(&self.shared);
            tokio::spawn(async move {
                while !ready(State(Arc::clone(&shared)))
                    .await
                    .status()
                    .is_success()
                {
                    tokio::time::sleep(READY_POLL).await;
                }
                report(shared.brokers.cluster.has_logins());
            });
        }
    }
}

/// Passes a health check request to the service, and responds with an error if the service is
/// unavailable.
async fn health(State(shared): State<Arc<Shared>>, request: Request) -> Response {
    shared
        .call(request)
        .await
        .unwrap_or_else(Unavailable::response)
}

/// Handles the readiness probe, which succeeds only if the service is healthy and can reach the
/// brokers.
async fn ready(State(shared): State<Arc<Shared>>) -> Response {
    let mut request = Request::new(Body::empty());
    *request.uri_mut() = Uri::from_static("/health");
    let health = health(State(Arc::clone(&shared)), request).await;
    if !health.status().is_success() {
        return (StatusCode::SERVICE_UNAVAILABLE, health).into_response();
    }

    match shared.brokers.check().await {
        Ok(()) => "ok\n".into_response(),
        Err(message) => Unavailable {
            status: "disconnected",
            message,
        }
        .response(),
    }
}

/// Passes a request to the service's routes, or responds with 503 if they are not being served.
/// During startup it waits a limited time for them, provided that a broker is reachable.
async fn forward(State(shared): State<Arc<Shared>>, request: Request) -> Response {
    let has_started = |phase: &Phase| !matches!(phase, Phase::Starting);
    let is_starting = !has_started(&shared.phase.borrow());
    if is_starting && shared.brokers.check().await.is_ok() {
        _ = timeout(
            START_WAIT_MAX,
            shared.phase.subscribe().wait_for(has_started),
        )
        .await;
    }

    let refuse =
        |why: Unavailable| (shared.error_format)(StatusCode::SERVICE_UNAVAILABLE, &why.message);
    shared.call(request).await.unwrap_or_else(refuse)
}

impl Shared {
    /// Passes a request to the service's routes. Fails while the service is starting or stopping.
    async fn call(&self, request: Request) -> Result<Response, Unavailable> {
        let phase = self.phase.borrow().clone();
        match phase {
            Phase::Serving(mut routes) => Ok(routes.call(request).await.into_response()),
            Phase::Starting => {
                let why = self
                    .brokers
                    .check()
                    .await
                    .err()
                    .unwrap_or_else(|| "It loads its state.".to_owned());
                Err(Unavailable {
                    status: "starting",
                    message: format!("The server is starting. {why}"),
                })
            }
            Phase::Stopping => Err(Unavailable {
                status: "stopping",
                message: "The server is shutting down.".to_owned(),
            }),
        }
    }
}

impl Unavailable {
    /// Builds the 503 response, in the format of Kafka Connect's `/health`.
    fn response(self) -> Response {
        let body = serde_json::json!({"status": self.status, "message": self.message}).to_string();
        (
            StatusCode::SERVICE_UNAVAILABLE,
            [(header::CONTENT_TYPE, "application/json")],
            body,
        )
            .into_response()
    }
}
