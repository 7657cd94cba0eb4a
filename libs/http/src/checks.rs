//! The checks of a request before its route: `Host`, `Origin`, login and body.

use std::sync::Arc;

use axum::Extension;
use axum::body::{Body, HttpBody as _, to_bytes};
use axum::extract::{Request, State};
use axum::http::{Response, StatusCode};
use axum::middleware::Next;
use tokio::sync::Semaphore;
use tokio::time::timeout;

use crate::listener::{Client, READ_TIMEOUT};
use crate::rights::Cluster;
use crate::{hosts, plain};

const BODY_BYTES_MAX: u32 = 8 << 20;
/// The bodies of all requests that are being answered; further ones wait.
const BODIES_BYTES_MAX: usize = 64 << 20;

#[derive(Debug)]
pub(crate) struct Checks {
    own_names: Vec<String>,
    cluster: Arc<Cluster>,
    body_bytes: Semaphore,
}

impl Checks {
    pub(crate) fn new(own_names: Vec<String>, cluster: Cluster) -> Self {
        Self { own_names, cluster: Arc::new(cluster), body_bytes: Semaphore::new(BODIES_BYTES_MAX) }
    }
}

pub(crate) async fn check(
    State(checks): State<Arc<Checks>>,
    Extension(Client(client)): Extension<Client>,
    request: Request,
    next: Next,
) -> Result<Response<Body>, Response<Body>> {
    let (mut head, body) = request.into_parts();
    if !hosts::is_own(&head.headers, &checks.own_names) {
        return Err(plain(StatusCode::MISDIRECTED_REQUEST, "not a name of this server\n"));
    }
    if !hosts::allows_origin(&head.headers, &checks.own_names) {
        return Err(plain(StatusCode::FORBIDDEN, "a page of another origin\n"));
    }
    head.extensions.insert(checks.cluster.log_in(client, &head.headers).await?);

    let too_large =
        || plain(StatusCode::PAYLOAD_TOO_LARGE, format!("a body has at most {BODY_BYTES_MAX} bytes\n"));
    // A chunked body may turn out as large as any.
    let bytes = body.size_hint().exact().map_or(Ok(BODY_BYTES_MAX), u32::try_from);
    let bytes = bytes.ok().filter(|bytes| *bytes <= BODY_BYTES_MAX).ok_or_else(too_large)?;
    let _share = if bytes > 0 { checks.body_bytes.acquire_many(bytes).await.ok() } else { None };
    let body = timeout(READ_TIMEOUT, to_bytes(body, bytes as usize)).await;
    let body = body.map_err(|_| plain(StatusCode::REQUEST_TIMEOUT, "the body did not come in time\n"))?;
    Ok(next.run(Request::from_parts(head, body.map_err(|_| too_large())?.into())).await)
}
