//! The worker's REST server: its addresses, and the authorization of its callers.
//!
//! Reading needs Describe on the cluster, and all else Alter: connectors run as the worker's user.

use std::net::IpAddr;

use axum::body::{Body, Bytes};
use axum::http::request::Parts;
use axum::http::{self, HeaderValue, StatusCode, header};
use axum::routing::get;
use axum::{Extension, Router};
use ottla_auth::Keys;
use ottla_client::Target;
use ottla_connect_api::place_of_failure;
use ottla_http::{Caller, Cluster, Operation};
use ottla_service::Http;
use serde_json::Value as Json;

use super::calls::{SIGNATURE, SIGNATURE_ALGORITHM};
use super::shell::Handle;
use crate::clients::BOOTSTRAP_SERVERS;
use crate::keys::{
    ADVERTISED_HOST, ADVERTISED_LISTENER, ADVERTISED_PORT, LISTENERS, REST_HOST, REST_PORT,
};
use crate::worker::{Request, Response};

/// The worker's REST server, with its listeners bound.
pub(super) struct RestServer {
    http: Http,
    has_logins: bool,
    /// The URLs of the listeners.
    pub(super) urls: Vec<String>,
    /// The advertised `host:port`. `url` holds it as `http://host:port/`.
    pub(super) worker_id: String,
    pub(super) url: String,
}

impl RestServer {
    /// Opens the listeners of the Connect worker's REST API, and works out the URL that it
    /// advertises to other workers.
    pub(super) async fn bind(keys: &Keys) -> Result<Self, String> {
        let mut keys = keys.clone();
        // An advertised worker listens on all interfaces.
        let is_public = ADVERTISED_HOST.is_set(&keys) && !REST_HOST.is_set(&keys);
        let host = if is_public { "" } else { REST_HOST.get(&keys) };
        let listener = format!("http://{host}:{}", REST_PORT.get(&keys)?);
        keys.set_default(LISTENERS.name, &listener);

        let cluster = Cluster::new(&keys)?;
        let server = LISTENERS.bind(&keys).await?;
        let has_logins = cluster.has_logins();
        let urls = server.urls();
        let (scheme, Target { host, port }) = advertised_endpoint(&keys, &urls).await?;
        let worker_id = if host.contains(':') {
            format!("[{host}]:{port}")
        } else {
            format!("{host}:{port}")
        };
        let http = Http::listen(server.with_name(&host), cluster, error_response);
        Ok(Self {
            http,
            has_logins,
            urls,
            url: format!("{scheme}://{worker_id}/"),
            worker_id,
        })
    }

    /// Serves the REST API, health and metrics until `work` completes.
    pub(super) async fn serve<T>(self, handle: Handle, work: impl Future<Output = T>) -> T {
        let has_logins = self.has_logins;
        let scheme = if self.url.starts_with("https") {
            "https"
        } else {
            "http"
        };
        let of_health = handle.clone();
        let of_metrics = handle.clone();
        let health = get(async move || {
            to_http_response(of_health.ask(Request::new("GET", "/health", "")).await, "")
        });
        let routes = Router::new().fallback(
            async move |Extension(caller): Extension<Caller>, head: Parts, body: Bytes| {
                match authorize_request(&caller, &head, body, has_logins).await {
                    Ok(request) => {
                        let mut response = handle.ask(request).await;
                        if caller.is_administrator().await != Ok(true)
                            && let Ok(mut body) = serde_json::from_slice(response.body.as_ref())
                            && redact_traces(&mut body)
                        {
                            response.body = body.to_string().into();
                        }

                        to_http_response(
                            response,
                            &format!(
                                "{scheme}://{}",
                                header_value(&head, "host").unwrap_or_default()
                            ),
                        )
                    }
                    Err(refusal) => refusal.response(error_response),
                }
            },
        );
        self.http
            .serve_with_health(routes, health, move || of_metrics.worker().metrics(), work)
            .await
    }
}

/// The `name` field of a REST request's body. The audit log needs it, because the path of `POST
/// /connectors` does not name the new connector.
#[derive(serde::Deserialize)]
struct Named {
    name: String,
}

/// Authorises an HTTP request, and converts it to a Connect worker's `Request`. Requests that
/// change something are logged for auditing. If the server requires logins (`has_logins`) or the
/// caller is remote, the request may name only files below `ottla.connect.file.roots`.
async fn authorize_request(
    caller: &Caller,
    head: &Parts,
    body: Bytes,
    has_logins: bool,
) -> Result<Request, ottla_http::Refusal> {
    let target = head
        .uri
        .path_and_query()
        .map_or("/", |target| target.as_str());
    let name = serde_json::from_slice(&body)
        .ok()
        .map(|Named { name }| format!(" {name}"));
    let mut request = Request::new(head.method.as_str(), target, body);
    request.content_type = header_value(head, "content-type");
    request.authorization = header_value(head, "authorization");
    request.signature = header_value(head, SIGNATURE_ALGORITHM).zip(header_value(head, SIGNATURE));
    let users = match caller.local() {
        Some(local) if !has_logins && !head.method.is_safe() => local.users(),
        _ => None,
    };
    request.is_restricted = users.is_none();
    request.local_users = users.unwrap_or_default();

    let needed = if head.method.is_safe() {
        Operation::Describe
    } else {
        Operation::Alter
    };
    match caller.need_on_cluster(needed).await {
        Err(_) if request.is_between_workers() => request.lacks_rights = true,
        verdict => verdict?,
    }

    let path = head.uri.path();
    let is_check = path.starts_with("/connector-plugins/")
        || head.method == "POST" && path.ends_with("/config/differences");
    if !head.method.is_safe() && !is_check && !request.lacks_rights {
        caller.audit_change(&format!(
            "{} {target}{}",
            head.method,
            name.unwrap_or_default()
        ));
    }
    Ok(request)
}

/// Redacts each error `trace` in a connector status response, keeping only where the failure
/// occurred. Errors may quote record contents, which not every caller may see. Returns whether
/// there was any trace.
fn redact_traces(json: &mut Json) -> bool {
    if let (true, Some(trace)) = (json["worker_id"].is_string(), json["trace"].as_str()) {
        let place = place_of_failure(trace).unwrap_or("It has failed");
        json["trace"] =
            format!("{place}. The reason may quote a record, so it needs Alter on the cluster.")
                .into();
        return true;
    }

    match json {
        Json::Array(elements) => elements
            .iter_mut()
            .fold(false, |has, element| has | redact_traces(element)),
        Json::Object(members) => members
            .values_mut()
            .fold(false, |has, member| has | redact_traces(member)),
        _ => false,
    }
}

/// Returns a request header's value, or `None` if it is absent or not visible ASCII.
fn header_value(head: &Parts, name: &str) -> Option<String> {
    Some(head.headers.get(name)?.to_str().ok()?.to_owned())
}

/// Converts a worker's response to HTTP. `base` is the server's URL as the caller knows it.
fn to_http_response(
    Response {
        status,
        location,
        body,
    }: Response,
    base: &str,
) -> http::Response<Body> {
    let has_body = !body.is_empty();
    let mut response = http::Response::new(Body::from(body));
    *response.status_mut() =
        StatusCode::from_u16(status).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
    if has_body {
        response.headers_mut().insert(
            header::CONTENT_TYPE,
            HeaderValue::from_static("application/json"),
        );
    }

    if let Some(location) =
        location.and_then(|path| HeaderValue::try_from(format!("{base}{path}")).ok())
    {
        response.headers_mut().insert(header::LOCATION, location);
    }
    response
}

fn error_response(status: StatusCode, sentence: &str) -> http::Response<Body> {
    to_http_response(Response::error(status.as_u16(), sentence), "")
}

/// Returns the scheme and address advertised to other workers, given the listeners' `urls`.
async fn advertised_endpoint(keys: &Keys, urls: &[String]) -> Result<(String, Target), String> {
    let listeners = urls
        .iter()
        .filter_map(|url| url.split_once("://"))
        .zip(keys.list(LISTENERS.name));
    let wanted = ADVERTISED_LISTENER.get(keys).map(str::to_ascii_lowercase);
    let chosen = listeners
        .filter(|((scheme, _), _)| wanted.as_deref().is_none_or(|wanted| wanted == *scheme))
        .min_by_key(|listener| listener.0.0);
    let ((scheme, address), written) =
        chosen.ok_or_else(|| ADVERTISED_LISTENER.blame(keys, "no listener has this scheme"))?;
    let bound = Target::parse(address)
        .ok_or_else(|| keys.blame(LISTENERS.name, "it is http://host:port"))?;
    let named = Target::parse_list(written.trim_end_matches('/'))
        .ok()
        .and_then(|targets| targets.into_iter().next());
    let named = named
        .map(|target| target.host.to_string())
        .filter(|host| !host.parse().is_ok_and(|ip: IpAddr| ip.is_unspecified()));
    let host = match ADVERTISED_HOST.get(keys).map(str::to_owned).or(named) {
        Some(host) => host,
        None => own_address(keys).await,
    };

    let port = ADVERTISED_PORT
        .get(keys)?
        .map_or(bound.port, |port| port as u16);
    Ok((
        scheme.to_owned(),
        Target {
            host: host.into(),
            port,
        },
    ))
}

/// Returns the local IP address that routes to the brokers, or else the host name. Sends no packet.
async fn own_address(keys: &Keys) -> String {
    let routed = async {
        let broker = Target::parse_list(keys.get(BOOTSTRAP_SERVERS)?)
            .ok()?
            .into_iter()
            .next()?;
        let socket = tokio::net::UdpSocket::bind("0.0.0.0:0").await.ok()?;
        socket.connect((&*broker.host, broker.port)).await.ok()?;
        Some(socket.local_addr().ok()?.ip().to_string())
    };
    let named = || {
        Some(
            std::fs::read_to_string("/etc/hostname")
                .ok()?
                .trim()
                .to_owned(),
        )
        .filter(|name| !name.is_empty())
    };
    routed
        .await
        .or_else(named)
        .unwrap_or_else(|| "localhost".to_owned())
}
