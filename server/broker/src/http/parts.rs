//! The console's proxy to the parts: `/console/api/PART/…` is forwarded to the part's own REST API.
//!
//! A part is reached only at the URL that a key names or that `ottla up` has started it on. It
//! checks the client's login itself.

use std::io;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use axum::body::Body;
use axum::extract::{Request, State};
use axum::http::{self, HeaderMap, HeaderValue, Method, Response, StatusCode, header};
use bytes::Bytes;
use futures_util::StreamExt as _;
use ottla_http::Bodies;
use ottla_link::http_client::exchange;
use ottla_link::tasks::spawn;
use ottla_node::security::Keys;
use percent_encoding::percent_decode_str;
use serde_json::{Value, json};
use tokio::sync::{mpsc, oneshot, watch};
use tokio::time::timeout;

use super::console::{ConsoleState, Error};
use super::rights::Rights;
use crate::lag::Endpoint;

ottla_part::keys! {
    pub(crate) const URL_KEYS;
    /// The URL of the schema registry that the console shows.
    REGISTRY_URL = "ottla.console.registry.url", OptionalText("none");
    /// The URL of the Connect worker that the console shows.
    CONNECT_URL = "ottla.console.connect.url", OptionalText("none");
    /// The URL of the SQL server that the console shows.
    SQL_URL = "ottla.console.sql.url", OptionalText("none");
    /// The URL of the lake that the console shows.
    LAKE_URL = "ottla.console.lake.url", OptionalText("none");
}

/// Each part's name, its key, and the command that starts it.
const PARTS: [(&str, &str, &str); 4] = [
    ("registry", REGISTRY_URL.name, "ottla schema-registry-start"),
    ("connect", CONNECT_URL.name, "ottla connect-distributed"),
    ("sql", SQL_URL.name, "ottla ksql-server-start"),
    ("lake", LAKE_URL.name, "ottla lake"),
];
/// The timeout for the headers of a part's response. Connect takes up to 90 s; the body of a query
/// may never end.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(120);
/// The request headers that are forwarded to a part. Cookies and `Origin` are not.
const PASSED_ON: [&str; 4] = ["accept", "authorization", "content-type", "ottla-notices"];

/// The services to which the web console's requests are proxied, with their URLs: the schema
/// registry, Connect, the SQL server and the lake.
#[derive(Clone, Debug)]
pub struct Parts {
    /// Each part's endpoint, in the order of [`PARTS`].
    endpoints: Arc<[OnceLock<Endpoint>; PARTS.len()]>,
    /// The listeners that `ottla up` has started, in the same order.
    listeners: Arc<[OnceLock<String>; PARTS.len()]>,
    /// The settings with the trust store for the parts' certificates.
    keys: Keys,
    bodies: Arc<Bodies>,
    /// Has a receiver for each part whose start the node waits for.
    pub(crate) starting: watch::Sender<()>,
}

impl Parts {
    /// Returns the configuration keys that set the URLs of the proxied services.
    pub(crate) fn keys() -> impl Iterator<Item = &'static str> {
        PARTS.into_iter().map(|(_, key, _)| key)
    }

    /// Reads the URLs of the proxied services from the configuration. The error names the file,
    /// line and key.
    pub(crate) fn read(keys: Keys) -> Result<Self, String> {
        let endpoints: [OnceLock<Endpoint>; PARTS.len()] = Default::default();
        for (key, endpoint) in Self::keys().zip(&endpoints) {
            if let Some(url) = keys.get(key) {
                _ = endpoint.set(
                    Endpoint::parse(url, &keys).map_err(|sentence| keys.blame(key, sentence))?,
                );
            }
        }

        Ok(Self {
            endpoints: Arc::new(endpoints),
            listeners: Arc::default(),
            keys,
            bodies: Arc::default(),
            starting: watch::Sender::default(),
        })
    }

    /// Returns a guard that keeps the node from reporting that it is ready, until the guard is
    /// dropped.
    pub fn hold_ready(&self) -> watch::Receiver<()> {
        self.starting.subscribe()
    }

    /// Tells the console's proxy where to reach the service `name`, such as the registry, that
    /// `ottla up` has started. `listener` is the service's URL. A URL that the user has configured
    /// takes precedence.
    pub fn add_started(&self, name: &str, listener: &str) {
        let url = listener
            .replace("://:", "://127.0.0.1:")
            .replace("://0.0.0.0:", "://127.0.0.1:");
        let Some(index) = PARTS.iter().position(|(own, ..)| *own == name) else {
            return;
        };
        if let Ok(endpoint) = Endpoint::parse(&url, &self.keys) {
            _ = self.endpoints[index].set(endpoint);
        }
        _ = self.listeners[index].set(url);
    }

    /// Returns the name and the listener URL of each service that `ottla up` starts.
    pub(crate) fn started(&self) -> impl Iterator<Item = (&'static str, &String)> {
        PARTS
            .iter()
            .zip(&*self.listeners)
            .filter_map(|((name, ..), url)| Some((*name, url.get()?)))
    }

    /// Returns, as JSON for the console, each proxied service's URL if it has one, its start
    /// command and its configuration key.
    pub(super) fn describe(&self) -> Value {
        let described = PARTS.into_iter().zip(&*self.endpoints).map(|((name, key, command), endpoint)| {
            // A path may be a secret.
            let url = endpoint
                .get()
                .map(|endpoint| format!("{}://{endpoint:?}", endpoint.url.scheme_str().unwrap_or("http")));
            (name, json!({ "configured": url.is_some(), "url": url, "command": command, "key": key }))
        });
        described.collect()
    }

    /// Looks up a service to which the console proxies requests. Returns the configuration key that
    /// locates it, the command that starts it, and its endpoint.
    fn find(&self, name: &str) -> Option<(&'static str, &'static str, &OnceLock<Endpoint>)> {
        let mut all = PARTS.into_iter().zip(&*self.endpoints);
        all.find(|((own, ..), _)| *own == name)
            .map(|((_, key, command), endpoint)| (key, command, endpoint))
    }
}

/// Handles `/console/api/{*path}` by proxying the request to the service that the path names.
pub(super) async fn forward(
    State(console): State<Arc<ConsoleState>>,
    rights: Rights,
    request: Request,
) -> Result<Response<Body>, Error> {
    proxy_request(&console, &rights, request).await
}

/// Checks a request and the user's permission, and proxies it to the service that its path names.
pub(super) async fn proxy_request(
    console: &ConsoleState,
    rights: &Rights,
    request: Request,
) -> Result<Response<Body>, Error> {
    let (head, body) = request.into_parts();
    let below = head.uri.path().trim_start_matches("/console/api/");
    let (name, path) = below.split_once('/').unwrap_or((below, ""));
    let (key, command, endpoint) = console
        .parts
        .find(name)
        .ok_or_else(|| Error::not_found("no such route"))?;
    validate_request(&head.method, path, &head.headers)?;

    let endpoint = endpoint.get().ok_or_else(|| {
        let message = format!(
            "the part {name} is not set up: start it with `{command}`, and set {key} to its URL"
        );
        Error::new(
            StatusCode::SERVICE_UNAVAILABLE,
            "part_not_configured",
            message,
        )
    })?;
    let failed = |error: io::Error| match error.kind() {
        io::ErrorKind::ConnectionRefused => {
            let message =
                format!("the part {name} does not run at {endpoint:?}: start it with `{command}`");
            Error::new(StatusCode::SERVICE_UNAVAILABLE, "part_not_running", message)
        }
        _ => Error::new(
            StatusCode::BAD_GATEWAY,
            "part_failed",
            format!("the part {name} at {endpoint:?}: {error}"),
        ),
    };

    // A part without logins would do anything for anybody, as its own Kafka user.
    if !rights.may_alter_cluster().await && !asks_for_logins(endpoint).await.map_err(failed)? {
        return Err(Error::forbidden(format!(
            "the part {name} asks for no login, so {}Alter on the cluster",
            ottla_auth::NEEDS_PERMISSION
        )));
    }

    let query = head
        .uri
        .query()
        .map(|query| format!("?{query}"))
        .unwrap_or_default();
    let mut passed = http::Request::builder()
        .method(head.method)
        .uri(url(endpoint, &format!("{path}{query}")));
    for (name, value) in head
        .headers
        .iter()
        .filter(|(name, _)| PASSED_ON.contains(&name.as_str()))
    {
        passed = passed.header(name, value);
    }

    // The part sees this machine as its client, for ACLs and for the files that a connector names.
    if console.has_logins || !rights.is_on_this_machine() {
        passed = passed.header(header::FORWARDED, rights.forwarded());
    }

    let read = console.parts.bodies.read(body).await;
    let (body, _room) = read.map_err(|(status, sentence)| Error::bad_request(status, sentence))?;
    let passed = passed
        .body(body)
        .map_err(|error| failed(io::Error::other(error)))?;
    send(endpoint, passed).await.map_err(failed)
}

/// Rejects unsupported methods, modifying requests without a JSON content type, and paths with a
/// `..` segment.
pub(super) fn validate_request(
    method: &Method,
    path: &str,
    headers: &HeaderMap,
) -> Result<(), Error> {
    let media_type = headers
        .get(header::CONTENT_TYPE)
        .and_then(|value| value.to_str().ok()?.split(';').next());
    let is_json = media_type
        .is_some_and(|media_type| media_type.trim().to_ascii_lowercase().ends_with("json"));
    match *method {
        Method::GET | Method::HEAD => {}
        // A form of another site cannot send JSON.
        Method::POST | Method::PUT | Method::PATCH | Method::DELETE if is_json => {}
        Method::POST | Method::PUT | Method::PATCH | Method::DELETE => {
            let message = "a request that changes something needs Content-Type: application/json";
            return Err(Error::bad_request(
                StatusCode::UNSUPPORTED_MEDIA_TYPE,
                message,
            ));
        }
        _ => {
            return Err(Error::bad_request(
                StatusCode::METHOD_NOT_ALLOWED,
                format!("no part takes {method}"),
            ));
        }
    }

    // The URL of a part may have a path, beside which a proxy serves other things.
    if percent_decode_str(path)
        .decode_utf8_lossy()
        .split(['/', '\\'])
        .any(|segment| segment == "..")
    {
        Err(Error::bad_request(
            StatusCode::BAD_REQUEST,
            "a path may not have the segment ..",
        ))
    } else {
        Ok(())
    }
}

/// Appends the path `rest` to the endpoint's URL.
fn url(endpoint: &Endpoint, rest: &str) -> String {
    format!("{}/{rest}", endpoint.url.to_string().trim_end_matches('/'))
}

/// Returns whether the service responds with 401 to a request without credentials.
async fn asks_for_logins(endpoint: &Endpoint) -> io::Result<bool> {
    let request = http::Request::get(url(endpoint, ""))
        .body(Bytes::new())
        .map_err(io::Error::other)?;
    Ok(send(endpoint, request).await?.status() == StatusCode::UNAUTHORIZED)
}

/// Sends a request to a proxied service, and streams its response. Dropping the body closes the
/// connection.
async fn send(endpoint: &Endpoint, request: http::Request<Bytes>) -> io::Result<Response<Body>> {
    let (tell_head, head) = oneshot::channel();
    let (chunks, mut received) = mpsc::channel(1);
    let tls = endpoint.tls.clone();
    spawn(async move {
        let mut tell_head = Some(tell_head);
        let chunks = &chunks;
        let untold = &mut tell_head;
        let exchanged = exchange(request, tls.as_ref(), |response| async move {
            let (head, body) = response.into_parts();
            _ = untold.take().map(|tell| tell.send(Ok(head)));
            let mut body = Body::new(body).into_data_stream();
            while let Some(chunk) = body.next().await {
                chunks
                    .send(chunk)
                    .await
                    .map_err(|_| io::ErrorKind::BrokenPipe)?;
            }
            Ok(())
        });
        let ended = tokio::select! {
            ended = exchanged => ended,
            () = chunks.closed() => return,
        };
        if let (Some(tell), Err(error)) = (tell_head, ended) {
            _ = tell.send(Err(error));
        }
    });

    let head = timeout(ANSWER_TIMEOUT, head)
        .await?
        .map_err(io::Error::other)??;
    let body = futures_util::stream::poll_fn(move |cx| received.poll_recv(cx));
    let mut response = Response::new(Body::from_stream(body));
    *response.status_mut() = head.status;

    let headers = response.headers_mut();
    headers.extend(
        head.headers
            .get(header::CONTENT_TYPE)
            .map(|value| (header::CONTENT_TYPE, value.clone())),
    );

    // The response has the console's origin: it must never run as a page.
    headers.insert(
        header::CONTENT_SECURITY_POLICY,
        HeaderValue::from_static("sandbox; default-src 'none'"),
    );
    Ok(response)
}
