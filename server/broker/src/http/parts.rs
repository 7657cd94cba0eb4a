//! The console's proxy to the parts: `/console/api/PART/…` is forwarded to the part's own REST API.
//!
//! A part is reached only at the URL that a key names or that `ottla up` has started it on. It
//! checks the client's login itself.

use std::io;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use axum::body::{Body, HttpBody as _};
use axum::extract::{Request, State};
use axum::http::{self, HeaderMap, HeaderValue, Method, Response, StatusCode, header};
use bytes::Bytes;
use http_body_util::{BodyExt as _, Full};
use ottla_http::Bodies;
use ottla_http::hosts::CALLED_URL;
use ottla_link::http_client::{Client, io_error};
use ottla_node::security::Keys;
use percent_encoding::percent_decode_str;
use serde_json::{Value, json};
use tokio::sync::watch;
use tokio::time::timeout;

use super::console::{ConsoleState, Error};
use super::lake;
use super::rights::Rights;
use super::topics::CompileSchema;
use crate::lag::Endpoint;
use crate::security::warning::Reach;

ottla_service::keys! {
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
/// The option with which `ottla demo` applies its folder through the node that has started it.
pub const DEMO_RELAY: &str = "--through-parent";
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
    /// The ports of each part that `ottla up` has started, and who can reach them.
    ports: Arc<[OnceLock<Vec<(Reach, u16)>>; PARTS.len()]>,
    /// The settings with the trust store for the parts' certificates.
    pub(super) keys: Keys,
    pub(super) bodies: Arc<Bodies>,
    pub(super) binary: Arc<OnceLock<Binary>>,
    /// Has a receiver for each part whose start the node waits for.
    pub(crate) starting: watch::Sender<()>,
}

/// The abilities that the program around a node lends it, since this crate has no services.
#[derive(Debug)]
pub struct Binary {
    /// The program that has the services' commands.
    pub path: PathBuf,
    /// `None` in a build without the registry's client.
    pub compile_schema: Option<CompileSchema>,
}

impl Parts {
    /// Lends the node the abilities of its program.
    pub fn set_binary(&self, binary: Binary) {
        _ = self.binary.set(binary);
    }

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
            ports: Arc::default(),
            keys,
            bodies: Arc::default(),
            binary: Arc::default(),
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

    /// Records the addresses that the service `name` has bound, for the start-up summary.
    pub fn add_bound(&self, name: &str, addresses: &[SocketAddr], has_logins: bool) {
        let reach = |address: &SocketAddr| (Reach::new(*address, has_logins), address.port());
        if let Some(index) = PARTS.iter().position(|(own, ..)| *own == name) {
            _ = self.ports[index].set(addresses.iter().map(reach).collect());
        }
    }

    /// Returns who can reach each port of the services that are ready.
    pub(crate) fn ports(&self) -> impl Iterator<Item = (Reach, u16)> {
        self.ports
            .iter()
            .filter_map(OnceLock::get)
            .flatten()
            .copied()
    }

    /// Returns the name and the listener URL of each service that `ottla up` starts.
    pub fn started(&self) -> impl Iterator<Item = (&'static str, &String)> {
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

    /// Looks up a service by its name. The error says how to set up one that has no URL.
    pub(super) fn find(&self, name: &str) -> Result<Upstream<'_>, Error> {
        let mut all = PARTS.into_iter().zip(&*self.endpoints);
        let ((name, key, command), endpoint) = all
            .find(|((own, ..), _)| *own == name)
            .ok_or_else(|| Error::not_found("no such route"))?;
        let endpoint = endpoint.get().ok_or_else(|| {
            Error::new(
                StatusCode::SERVICE_UNAVAILABLE,
                "part_not_configured",
                format!(
                    "the service {name} is not set up: start it with `{command}`, and set {key} to its URL"
                ),
            )
        })?;
        Ok(Upstream {
            name,
            command,
            endpoint,
        })
    }
}

/// A service to which requests are forwarded.
pub(super) struct Upstream<'a> {
    name: &'static str,
    /// The command that starts it.
    command: &'static str,
    pub(super) endpoint: &'a Endpoint,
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
    let service = console.parts.find(name)?;
    check_request(&head.method, path)?;
    // A form of another site can send a POST, but no JSON.
    if head.method == Method::POST && !body.is_end_stream() {
        require_json(&head.headers)?;
    }
    service.check_access(rights).await?;

    let mut headers = HeaderMap::new();
    for (name, value) in &head.headers {
        if PASSED_ON.contains(&name.as_str()) {
            headers.append(name, value.clone());
        }
    }

    // The part sees this node as its client, for ACLs and for the files that a connector names.
    match rights.local() {
        Some(_) if !console.has_logins && head.method.is_safe() => {}
        Some(local) if !console.has_logins => headers.extend([local.header()]),
        _ => {
            let forwarded = HeaderValue::try_from(rights.forwarded()).ok();
            headers.extend(forwarded.map(|value| (header::FORWARDED, value)));
        }
    }
    if name == lake::NAME
        && let Some(url) = lake::called_url(&head)
        && lake::is_open_to_engines(console, &service).await?
    {
        headers.insert(CALLED_URL, url);
    }

    let read = console.parts.bodies.read(body).await;
    let (body, _room) = read.map_err(|(status, sentence)| Error::bad_request(status, sentence))?;
    let response = service.send(&head, path, headers, body).await?;
    Ok(for_client(response, &["content-type"]))
}

/// Rejects unsupported methods, and paths with a `..` segment.
pub(super) fn check_request(method: &Method, path: &str) -> Result<(), Error> {
    if !["GET", "HEAD", "POST", "PUT", "PATCH", "DELETE"].contains(&method.as_str()) {
        return Err(Error::bad_request(
            StatusCode::METHOD_NOT_ALLOWED,
            format!("no service takes {method}"),
        ));
    }

    // The URL of a part may have a path, beside which a proxy serves other things.
    if percent_decode_str(path)
        .decode_utf8_lossy()
        .split(['/', '\\'])
        .any(|segment| segment == "..")
    {
        return Err(Error::bad_request(
            StatusCode::BAD_REQUEST,
            "a path may not have the segment ..",
        ));
    }
    Ok(())
}

/// Rejects a request whose content type is not JSON.
pub(super) fn require_json(headers: &HeaderMap) -> Result<(), Error> {
    let media_type = headers
        .get(header::CONTENT_TYPE)
        .and_then(|value| value.to_str().ok()?.split(';').next());
    let is_json = media_type
        .is_some_and(|media_type| media_type.trim().to_ascii_lowercase().ends_with("json"));
    if !is_json {
        return Err(Error::bad_request(
            StatusCode::UNSUPPORTED_MEDIA_TYPE,
            "this request needs Content-Type: application/json",
        ));
    }
    Ok(())
}

/// Makes a service's response the node's, with only the `kept` headers.
pub(super) fn for_client(mut response: Response<Body>, kept: &[&'static str]) -> Response<Body> {
    let received = std::mem::take(response.headers_mut());
    let headers = response.headers_mut();
    for name in kept {
        if let Some(value) = received.get(*name) {
            headers.insert(*name, value.clone());
        }
    }

    // The response has the console's origin: it must never run as a page.
    headers.insert(
        header::CONTENT_SECURITY_POLICY,
        HeaderValue::from_static("sandbox; default-src 'none'"),
    );
    response
}

impl Upstream<'_> {
    /// Keeps a service without logins for administrators, since it would do anything for anybody,
    /// as its own Kafka user.
    pub(super) async fn check_access(&self, rights: &Rights) -> Result<(), Error> {
        if rights.may_alter_cluster().await || self.asks_for_logins().await? {
            return Ok(());
        }
        Err(Error::forbidden(format!(
            "the service {} asks for no login, so {}Alter on the cluster",
            self.name,
            ottla_auth::NEEDS_PERMISSION
        )))
    }

    /// Returns whether the service responds with 401 to a request without credentials.
    pub(super) async fn asks_for_logins(&self) -> Result<bool, Error> {
        let (head, ()) = http::Request::new(()).into_parts();
        let response = self.send(&head, "", HeaderMap::new(), Bytes::new()).await?;
        Ok(response.status() == StatusCode::UNAUTHORIZED)
    }

    /// Sends a request with the method and query of `original` to `path` below the service's URL,
    /// and streams its response. Dropping the body closes the connection.
    pub(super) async fn send(
        &self,
        original: &http::request::Parts,
        path: &str,
        headers: HeaderMap,
        body: Bytes,
    ) -> Result<Response<Body>, Error> {
        let base = self.endpoint.url.to_string();
        let mut url = format!("{}/{path}", base.trim_end_matches('/'));
        if let Some(query) = original.uri.query() {
            url = format!("{url}?{query}");
        }

        let mut request = http::Request::builder()
            .method(&original.method)
            .uri(url)
            .body(Full::new(body).map_err(io::Error::other).boxed())
            .map_err(|error| self.failure(&io::Error::other(error)))?;
        *request.headers_mut() = headers;

        let sent = Client::direct(self.endpoint.tls.clone()).request(request);
        let (head, body) = timeout(ANSWER_TIMEOUT, sent)
            .await
            .map_err(|elapsed| self.failure(&elapsed.into()))?
            .map_err(|error| self.failure(&io_error(&error)))?
            .into_parts();
        let mut response = Response::new(Body::new(body));
        *response.status_mut() = head.status;
        *response.headers_mut() = head.headers;
        Ok(response)
    }

    fn failure(&self, error: &io::Error) -> Error {
        let Self {
            name,
            command,
            endpoint,
        } = self;
        match error.kind() {
            io::ErrorKind::ConnectionRefused => Error::new(
                StatusCode::SERVICE_UNAVAILABLE,
                "part_not_running",
                format!(
                    "the service {name} does not run at {endpoint:?}: start it with `{command}`"
                ),
            ),
            _ => Error::new(
                StatusCode::BAD_GATEWAY,
                "part_failed",
                format!("the service {name} at {endpoint:?}: {error}"),
            ),
        }
    }
}
