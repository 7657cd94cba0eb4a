//! The HTTP server that Ottla's parts share.
//!
//! A part gives [`Server`] its routes. Before a request reaches one, the server has checked its
//! `Host` and `Origin`, had the Kafka cluster check its login, and read its body within bounds. The
//! route finds a [`Caller`] among the request's extensions, and asks it for the caller's rights.
//! `/health` and `/metrics` are the server's own.
//!
//! A node serves its page from listeners of its own, and shares the checks of [`hosts`].

#![forbid(unsafe_code)]
#![warn(missing_docs, unreachable_pub)]

mod bodies;
mod checks;
#[doc(hidden)]
pub mod connections;
pub mod hosts;
mod listener;
pub mod logging;
mod rights;
mod server;

use axum::body::Body;
use axum::http::{HeaderValue, Response, StatusCode, header};

#[doc(hidden)]
pub use self::bodies::Bodies;
pub use self::rights::{Caller, Cluster, Login, Operation, Refusal};
pub use self::server::Server;

/// Makes a part's response of a status and a sentence.
pub type ErrorFormat = fn(StatusCode, &str) -> Response<Body>;

/// A response that no browser takes for anything but text.
pub fn plain(status: StatusCode, text: impl Into<Body>) -> Response<Body> {
    let mut response = Response::new(text.into());
    *response.status_mut() = status;
    response
        .headers_mut()
        .insert(header::CONTENT_TYPE, HeaderValue::from_static("text/plain; charset=utf-8"));
    response
}

/// The [`ErrorFormat`] of a server that has none of its own.
#[doc(hidden)]
pub fn plain_error(status: StatusCode, sentence: &str) -> Response<Body> {
    plain(status, format!("{sentence}\n"))
}
