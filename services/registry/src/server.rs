//! `ottla schema-registry-start`: the REST API on the topic.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use axum::body::{Body, Bytes};
use axum::extract::State;
use axum::http::{HeaderMap, HeaderValue, Method, Response, StatusCode, Uri, header};
use axum::{Extension, Router};
use ottla_base::tree::IntoTree as _;
use ottla_http::{Caller, Cluster, Operation, Refusal};
use ottla_link::link::Dialer;
use ottla_service::process::{self, until_shutdown};
use ottla_service::{Http, Metrics};
use ottla_state_topic::SharedState;
use tokio::runtime::Builder;

use crate::api::{Answer, Need, Scene};
use crate::error::{Code, Error};
use crate::keys::LISTENERS;
use crate::records::encode;
use crate::request::Request;
use crate::settings::Settings;
use crate::store::Store;
use crate::subject::topic_of;

const CONTENT_TYPE: &str = "application/vnd.schemaregistry.v1+json";
/// Threads that parse and compare schemas, beside the one that serves known ids.
const DECIDING_THREADS_MAX: usize = 4;

/// The shared state of the schema registry's HTTP server: the schema store, the Kafka cluster and
/// the response counters.
#[derive(Debug)]
struct Registry {
    state: SharedState<Store>,
    cluster: Arc<Cluster>,
    /// The counts of 2xx, 4xx and 5xx responses.
    responses: [AtomicU64; 3],
}

/// Serves until Ctrl-C or SIGTERM.
pub(crate) fn run(arguments: &[String]) -> Result<(), String> {
    let settings = Settings::read(arguments)?;
    // Every change is in the topic before it is confirmed, so a shutdown has nothing to save.
    let work = async { until_shutdown(serve(settings)).await.unwrap_or(Ok(())) };
    process::run(
        Builder::new_current_thread().max_blocking_threads(DECIDING_THREADS_MAX),
        work,
    )
}

/// Loads the schemas topic and serves the registry's REST API, until it is shut down or fails.
async fn serve(settings: Settings) -> Result<(), String> {
    let Settings {
        listener,
        client,
        topic,
        defaults,
        host_name,
    } = settings;
    let cluster = Arc::new(Cluster::new(&client)?);
    let dialer = Dialer::of_program(&client)?;

    let mut server = LISTENERS
        .bind(&listener)
        .await?
        .with_reads_during_outages(&["/schemas/ids/", "/schemas/guids/"]);
    if let Some(name) = &host_name {
        server = server.with_name(name);
    }
    let urls = server.urls().join(", ");
    let http = Http::listen(server, Arc::clone(&cluster), rejection_response);

    let fatal = |error| format!("the schema registry cannot go on: {error}");
    let state = SharedState::open(topic, dialer, Store::new(defaults))
        .await
        .map_err(fatal)?;
    let registry = Arc::new(Registry {
        state,
        cluster,
        responses: Default::default(),
    });

    let (subjects, versions, _) = registry.state.read().counts();
    tracing::info!(
        "the schema registry is ready at {urls}, with {subjects} subjects and {versions} versions"
    );

    let routes = Router::new()
        .fallback(respond)
        .with_state(Arc::clone(&registry));
    let scraped = Arc::clone(&registry);
    let work = async {
        tokio::select! {
                    () = registry.log_skipped_records() => Ok(()),
        error = registry.state.failure() => Err(fatal(error)),
                }
    };
    http.serve(routes, move || scraped.metrics(), work).await
}

/// Handles one HTTP request to the schema registry's REST API, and counts the response by its
/// status class.
async fn respond(
    State(registry): State<Arc<Registry>>,
    Extension(caller): Extension<Caller>,
    method: Method,
    uri: Uri,
    headers: HeaderMap,
    body: Bytes,
) -> Response<Body> {
    let target = uri.path_and_query().map_or("/", |target| target.as_str());
    let audit = || caller.audit_change(&format!("{method} {target}"));
    let answered = async {
        let request = Request::parse(method.as_str(), target, body)?;
        registry.answer(&caller, request, audit).await
    };
    let mut response = match answered.await {
        Ok(body) if body.is_empty() => response(StatusCode::NO_CONTENT, body),
        Ok(body) => response(StatusCode::OK, body),
        Err(error) => error_response(&error),
    };

    let accepted = headers
        .get(header::ACCEPT)
        .and_then(|accepted| accepted.to_str().ok())
        .unwrap_or_default();
    if accepted.contains("application/json") && !accepted.contains(CONTENT_TYPE) {
        response.headers_mut().insert(
            header::CONTENT_TYPE,
            HeaderValue::from_static("application/json"),
        );
    }

    let class = match response.status() {
        status if status.is_server_error() => 2,
        status if status.is_client_error() => 1,
        _ => 0,
    };
    registry.responses[class].fetch_add(1, Ordering::Relaxed);
    response
}

impl Registry {
    /// Authorises and handles a Schema Registry request, and returns the response body. If the
    /// request changes anything, `audit` is called before the change is written to the schemas
    /// topic.
    async fn answer(
        self: &Arc<Self>,
        caller: &Caller,
        request: Request,
        audit: impl Fn(),
    ) -> Result<Vec<u8>, Error> {
        // A known schema needs no catch-up, so consumers keep working while the brokers are
        // unavailable.
        let is_known = self.state.read().knows_answer(&request);
        if !is_known {
            self.state.catch_up().await?;
        }

        let request = self.state.read().without_alias(request);
        let readable = if self.cluster.has_logins() {
            Some(self.authorize(caller, &request).await?)
        } else {
            None
        };
        let scene = Scene {
            cluster_id: self.state.cluster_id(),
            readable,
        };
        if is_known && request.parameter("format").is_none_or(str::is_empty) {
            return Ok(self.state.read().answer(&request, &scene)?.body);
        }

        // Most registrations repeat a known schema, and need not wait for their turn to write.
        let call = Arc::new((request, scene));
        let Answer { body, records } = self.compute_response(&call).await?;
        if records.is_empty() {
            return Ok(body);
        }

        audit();
        self.state
            .write(|| async {
                let answer = self.compute_response(&call).await?;
                Ok((answer.records, answer.body))
            })
            .await
    }

    /// Computes, on a blocking thread, a request's response and any records that it adds to the
    /// schemas topic. The records are not written yet.
    async fn compute_response(
        self: &Arc<Self>,
        call: &Arc<(Request, Scene)>,
    ) -> Result<Answer, Error> {
        let registry = Arc::clone(self);
        let call = Arc::clone(call);
        let decided = tokio::task::spawn_blocking(move || {
            let (request, scene) = &*call;
            registry.state.read().answer(request, scene)
        });
        decided
            .await
            .map_err(|error| Error::new(Code::Store, error.to_string()))?
    }

    /// Checks the permissions that the request needs, and returns the subjects that its response
    /// may reveal.
    async fn authorize(
        &self,
        caller: &Caller,
        request: &Request,
    ) -> Result<BTreeSet<String>, Refusal> {
        let subjects: BTreeSet<String> = self
            .state
            .read()
            .subjects_in_question(request)
            .into_iter()
            .map(str::to_owned)
            .into_set();
        if caller.is_administrator().await? {
            return Ok(subjects);
        }

        for need in request.needs() {
            let (operation, subject) = match &need {
                Need::Describe(subject) => (Operation::Describe, subject),
                Need::Write(subject) => (Operation::Write, subject),
                Need::Delete(subject) => (Operation::Delete, subject),
                Need::Alter(subject) => (Operation::Alter, subject),
                Need::AlterCluster => {
                    caller.need_on_cluster(Operation::Alter).await?;
                    return Ok(subjects);
                }
            };
            caller.need_on_topic(operation, topic_of(subject)).await?;
        }

        let topics = subjects.iter().map(|subject| topic_of(subject));
        let allowed = caller.topics_allowing(Operation::Describe, topics).await?;
        Ok(subjects
            .iter()
            .filter(|subject| allowed.contains(topic_of(subject)))
            .cloned()
            .into_set())
    }

    /// Watches the registry's state, and logs each new warning about a skipped `_schemas` record.
    async fn log_skipped_records(&self) {
        let mut versions = self.state.versions();
        let mut logged = 0;
        loop {
            for sentence in self.state.read().warnings().iter().skip(logged) {
                tracing::warn!("{sentence}");
                logged += 1;
            }
            if versions.changed().await.is_err() {
                return;
            }
        }
    }

    /// Returns the registry's metrics in Prometheus' text format.
    fn metrics(&self) -> String {
        let (subjects, versions, skipped) = self.state.read().counts();
        let mut metrics = Metrics::default();
        metrics.gauge(
            "ottla_registry_subjects",
            "Subjects in the registry.",
            subjects as f64,
        );
        metrics.gauge(
            "ottla_registry_versions",
            "Versions of all subjects.",
            versions as f64,
        );
        metrics.counter(
            "ottla_registry_skipped_records_total",
            "Unreadable records.",
            skipped as f64,
        );

        let classes = ["2xx", "4xx", "5xx"].into_iter().zip(&self.responses);
        let responses = classes.map(|(class, count)| {
            let labels = vec![("status", class.to_owned())];
            (labels, count.load(Ordering::Relaxed) as f64)
        });
        metrics.counters(
            "ottla_registry_responses_total",
            "Responses of the REST API.",
            responses,
        );
        metrics.into_text()
    }
}

impl From<Refusal> for Error {
    fn from(refusal: Refusal) -> Self {
        let error_code = match refusal {
            Refusal::Lacks(_) => Code::Forbidden as u16,
            Refusal::NoLogin => StatusCode::UNAUTHORIZED.as_u16(),
            _ => StatusCode::SERVICE_UNAVAILABLE.as_u16(),
        };
        Self {
            error_code,
            message: refusal.to_string(),
        }
    }
}

/// Builds a schema registry error response for a request that the HTTP layer rejected. An oversized
/// body gets the code 42209 (schema too large), since only a schema can make it so large.
fn rejection_response(status: StatusCode, sentence: &str) -> Response<Body> {
    let error_code = match status {
        StatusCode::PAYLOAD_TOO_LARGE => Code::SchemaTooLarge as u16,
        status => status.as_u16(),
    };
    error_response(&Error {
        error_code,
        message: sentence.to_owned(),
    })
}

/// Converts a schema registry error to an HTTP response, with the error's status and a JSON body.
fn error_response(error: &Error) -> Response<Body> {
    let status = StatusCode::from_u16(error.status()).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
    response(status, encode(error))
}

/// Builds an HTTP response with the schema registry's content type.
fn response(status: StatusCode, body: Vec<u8>) -> Response<Body> {
    let mut response = Response::new(body.into());
    *response.status_mut() = status;
    response
        .headers_mut()
        .insert(header::CONTENT_TYPE, HeaderValue::from_static(CONTENT_TYPE));
    response
}
