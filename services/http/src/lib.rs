//! The HTTP server that Ottla's parts share.
//!
//! A part gives [`Server`] its routes. Before a request reaches one, the server has checked its
//! `Host` and `Origin`, had the Kafka cluster check its login, and read its body within bounds. The
//! route finds a [`Caller`] among the request's extensions, and asks it for the caller's
//! permissions. The server provides `/health` and `/metrics` itself.
//!
//! A node serves its page from listeners of its own, and shares the checks of [`hosts`].

#![forbid(unsafe_code)]
#![warn(unreachable_pub)]

mod bodies;
mod checks;
pub mod connections;
pub mod hosts;
mod listener;
mod local;
pub mod logging;
mod rights;
mod server;

use axum::body::Body;
use axum::http::{HeaderValue, Response, StatusCode, header};

pub use self::bodies::Bodies;
pub use self::local::{Ends, LocalCaller, users_header};
pub use self::rights::BrokerConnection;
pub use self::rights::{Caller, Cluster, Login, Operation, Refusal};
pub use self::server::Server;

/// Builds an error response in a part's own format, from a status and a message.
pub type ErrorFormat = fn(StatusCode, &str) -> Response<Body>;

/// Builds a `text/plain` response.
pub fn plain(status: StatusCode, text: impl Into<Body>) -> Response<Body> {
    let mut response = Response::new(text.into());
    *response.status_mut() = status;
    response.headers_mut().insert(
        header::CONTENT_TYPE,
        HeaderValue::from_static("text/plain; charset=utf-8"),
    );
    response
}

/// Formats an error as plain text. This is the default [`ErrorFormat`].
pub fn plain_error(status: StatusCode, sentence: &str) -> Response<Body> {
    plain(status, format!("{sentence}\n"))
}
