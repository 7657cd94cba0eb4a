//! `/metrics`: how a node stands in numbers, for Prometheus. See [`ottla_node::metrics`].

use std::time::Duration;

use axum::body::Body;
use axum::http::{HeaderValue, Response, StatusCode, header};
use ottla_node::metrics::CONTENT_TYPE;

use crate::driver::metrics::{Metered, Process};
use crate::http::page::plain;

/// A node whose disk stalls is not waited for longer than a scrape takes.
const PATIENCE: Duration = Duration::from_secs(5);

/// Answers a scrape.
pub async fn respond(node: &dyn Metered) -> Response<Body> {
    let Ok(Ok(shards)) = tokio::time::timeout(PATIENCE, node.measure()).await else {
        return plain(
            StatusCode::SERVICE_UNAVAILABLE,
            "a shard does not answer: its disk stalls, or the node stops\n",
        );
    };
    let mut response = Response::new(Body::from(node.exposition(&shards, &Process::now())));
    response.headers_mut().insert(header::CONTENT_TYPE, HeaderValue::from_static(CONTENT_TYPE));
    response
}
