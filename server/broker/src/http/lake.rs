//! The lake's catalog and files on a node's HTTP port, which may be the only one that is open.
//!
//! Query engines log in by the lake's own tokens and sign their requests for files. The node can
//! check neither, so it passes these requests on unchanged, and the lake checks them.

use std::sync::Arc;

use axum::body::{Body, to_bytes};
use axum::extract::{ConnectInfo, Request, State};
use axum::http::request::Parts;
use axum::http::{HeaderMap, HeaderValue, Response, StatusCode, header};
use axum::middleware::Next;
use ottla_http::hosts::{self, CALLED_URL};

use super::console::{ConsoleState, Error};
use super::parts::{self, Upstream};
use super::visitors::ConnectionState;

pub(super) const NAME: &str = "lake";
/// The lake's catalog and its bucket. Clients of S3 expect a bucket at the top of a host.
const ENGINE_PATHS: [&str; 2] = ["/iceberg/", "/lake/"];
/// The only body is the form that asks for a token.
const BODY_BYTES_MAX: usize = 16 << 10;
/// The request headers that concern only the node. All others may be signed.
const WITHHELD: [&str; 9] = [
    "connection",
    "cookie",
    "expect",
    "forwarded",
    "host",
    "origin",
    "transfer-encoding",
    "upgrade",
    "x-forwarded-for",
];
const RESPONSE_HEADERS: [&str; 8] = [
    "accept-ranges",
    "cache-control",
    "content-length",
    "content-range",
    "content-type",
    "etag",
    "last-modified",
    "www-authenticate",
];

/// Forwards a query engine's request to the lake. Any other goes on to the node's own login.
pub(super) async fn pass_through(
    State(console): State<Option<Arc<ConsoleState>>>,
    ConnectInfo(visit): ConnectInfo<ConnectionState>,
    request: Request,
    next: Next,
) -> Result<Response<Body>, Error> {
    let path = request.uri().path();
    let path = path.strip_prefix("/console/api/lake").unwrap_or(path);
    if ENGINE_PATHS.iter().any(|prefix| path.starts_with(prefix))
        && let Some(console) = &console
        && let Ok(lake) = console.parts.find(NAME)
        && is_open_to_engines(console, &lake).await?
    {
        let path = path.trim_start_matches('/').to_owned();
        return forward(&lake, &visit, &path, request).await;
    }
    Ok(next.run(request).await)
}

/// Tells whether requests may bypass the node's login. They may not if the lake has none.
pub(super) async fn is_open_to_engines(
    console: &ConsoleState,
    lake: &Upstream<'_>,
) -> Result<bool, Error> {
    Ok(!console.has_logins || lake.asks_for_logins().await?)
}

/// Returns the URL at which a request's client has called this node. Returns `None` in
/// `ottla console`, which passes nothing through.
pub(super) fn called_url(head: &Parts) -> Option<HeaderValue> {
    let ConnectInfo(visit) = head.extensions.get::<ConnectInfo<ConnectionState>>()?;
    // A proxy in front of the node may have ended the client's TLS.
    let is_proxied_tls = head
        .headers
        .get("x-forwarded-proto")
        .is_some_and(|scheme| scheme == "https");
    let scheme = if visit.has_tls || is_proxied_tls {
        "https"
    } else {
        "http"
    };
    let host = head.headers.get(header::HOST)?.to_str().ok()?;
    format!("{scheme}://{host}").parse().ok()
}

async fn forward(
    lake: &Upstream<'_>,
    visit: &ConnectionState,
    path: &str,
    request: Request,
) -> Result<Response<Body>, Error> {
    let (head, body) = request.into_parts();
    if !hosts::is_same_origin(&head.headers) {
        return Err(Error::forbidden("a page of another origin"));
    }
    parts::check_request(&head.method, path)?;

    let body = to_bytes(body, BODY_BYTES_MAX).await.map_err(|_| {
        let message = format!("the catalog takes a body of at most {BODY_BYTES_MAX} bytes");
        Error::bad_request(StatusCode::PAYLOAD_TOO_LARGE, message)
    })?;
    let response = lake
        .send(&head, path, headers_for_lake(&head, visit), body)
        .await?;

    // The connection is a stranger's, with a stranger's time limit, until the lake accepts it.
    if response.status().is_success() {
        visit.logged_in.notify_one();
    }
    Ok(parts::for_client(response, &RESPONSE_HEADERS))
}

fn headers_for_lake(head: &Parts, visit: &ConnectionState) -> HeaderMap {
    let mut headers = head.headers.clone();
    for name in WITHHELD {
        headers.remove(name);
    }

    // The lake applies the hosts of ACLs to these addresses.
    let forwarded = hosts::forwarded(&hosts::addresses(visit.caller.0, &head.headers));
    if let Ok(forwarded) = HeaderValue::try_from(forwarded) {
        headers.insert(header::FORWARDED, forwarded);
    }
    if let Some(url) = called_url(head) {
        headers.insert(CALLED_URL, url);
    }

    // The lake knows ClickHouse by its lack of a user agent, so the node's must not fill in.
    headers
        .entry(header::USER_AGENT)
        .or_insert(HeaderValue::from_static(""));
    headers
}
