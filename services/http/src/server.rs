//! A part's listeners with its routes.

use std::sync::Arc;

use axum::extract::DefaultBodyLimit;
use axum::http::header;
use axum::routing::get;
use axum::{Extension, Router, middleware};
use ottla_auth::Keys;
use tokio::task::JoinSet;

use crate::checks::{self, Checks, HOST_NAMES};
use crate::listener::{LISTENERS, Listener};
use crate::rights::{Caller, Cluster, Operation, Refusal};
use crate::{ErrorFormat, hosts};

const PROMETHEUS: &str = "text/plain; version=0.0.4; charset=utf-8";

/// An HTTP server whose listeners are bound.
#[derive(Debug)]
pub struct Server {
    listeners: Vec<Listener>,
    checks: Checks,
}

impl Server {
    /// The keys that [`Server::bind`] reads; one that ends in a dot is a prefix.
    pub const KEYS: &[&str] = &[LISTENERS, HOST_NAMES, "listeners.https.", "ssl."];

    /// Binds the key `listeners`, or else `default_port` on loopback. An `https://` listener takes
    /// `listeners.https.ssl.*`, or else `ssl.*`.
    ///
    /// The error names the file, line and key of a listener that is malformed or cannot be bound.
    pub async fn bind(keys: &Keys, default_port: u16) -> Result<Self, String> {
        Self::bind_or(keys, &format!("http://127.0.0.1:{default_port}")).await
    }

    /// Binds the URLs in the `listeners` setting, or the URL `default` if it has none.
    pub async fn bind_or(keys: &Keys, default: &str) -> Result<Self, String> {
        let mut urls = keys.list(LISTENERS);
        if urls.is_empty() {
            urls.push(default);
        }

        let mut listeners = Vec::new();
        for url in urls {
            listeners.push(Listener::bind(url, keys).await?);
        }

        let named = listeners
            .iter()
            .map(|listener| listener.host.as_str())
            .chain(keys.list(HOST_NAMES));
        let own_names = named
            .filter(|name| !name.is_empty())
            .map(str::to_ascii_lowercase)
            .collect();
        Ok(Self {
            listeners,
            checks: Checks::new(own_names),
        })
    }

    /// Adds a host name that requests may have in their `Host` header, such as the name that the
    /// service advertises.
    #[must_use]
    pub fn with_name(mut self, name: &str) -> Self {
        self.checks.own_names.push(name.to_ascii_lowercase());
        self
    }

    /// Sets the format of the errors that the HTTP server itself responds with, to match what this
    /// service's clients expect.
    #[must_use]
    pub fn with_error_format(mut self, format: ErrorFormat) -> Self {
        self.checks.error_format = format;
        self
    }

    /// Makes the server pass request bodies on these paths to their routes unread. Those routes
    /// must limit the body size themselves.
    #[must_use]
    pub fn with_streamed_bodies(mut self, paths: &'static [&'static str]) -> Self {
        self.checks.streamed = paths;
        self
    }

    /// Leaves authentication to the route handlers for URL paths that start with one of `prefixes`.
    /// Those handlers get a [`Login`](crate::Login) with which to authenticate the request, instead
    /// of an authenticated [`Caller`].
    #[must_use]
    pub fn with_own_logins(mut self, prefixes: &'static [&'static str]) -> Self {
        self.checks.own_logins = prefixes;
        self
    }

    /// Keeps read requests to URL paths with these prefixes working while no broker responds. They
    /// are then authorised by the caller's cached permissions.
    #[must_use]
    pub fn with_reads_during_outages(mut self, prefixes: &'static [&'static str]) -> Self {
        self.checks.outlasting = prefixes;
        self
    }

    /// Returns the URL of each listener. If it was configured with port 0, the URL has the port
    /// that the system chose.
    pub fn urls(&self) -> Vec<String> {
        self.listeners.iter().map(Listener::url).collect()
    }

    /// Serves until the future is dropped, which closes every connection.
    ///
    /// `metrics` gives the text of `/metrics`, which needs Describe on the cluster.
    pub async fn serve(
        mut self,
        cluster: impl Into<Arc<Cluster>>,
        routes: Router,
        metrics: impl Fn() -> String + Clone + Send + Sync + 'static,
    ) {
        // Health probes use any host name and no login, so `/health` skips the checks.
        let routes = self
            .checked(cluster.into(), routes, metrics)
            .route("/health", get(async || "ok\n"));
        self.listen(routes).join_all().await;
    }

    /// Builds the service's complete router from `routes` and a `/metrics` endpoint. Middleware
    /// checks each request's `Host`, `Origin`, login and body size.
    pub fn checked(
        &self,
        cluster: Arc<Cluster>,
        routes: Router,
        metrics: impl Fn() -> String + Clone + Send + Sync + 'static,
    ) -> Router {
        let scrape = move |Extension(caller): Extension<Caller>| async move {
            caller.need_on_cluster(Operation::Describe).await?;
            Ok::<_, Refusal>(([(header::CONTENT_TYPE, PROMETHEUS)], metrics()))
        };
        let checks = (Arc::new(self.checks.clone()), cluster);
        routes
            .route("/metrics", get(scrape))
            // The checks have bounded the body already.
            .layer(DefaultBodyLimit::disable())
            .layer(middleware::from_fn_with_state(checks, checks::check))
    }

    /// Spawns a task per listener that serves `routes` until the returned set is dropped. It adds
    /// security headers to responses, but no checks of requests.
    pub fn listen(&mut self, routes: Router) -> JoinSet<()> {
        let routes = routes.layer(middleware::map_response(hosts::protect));
        self.listeners
            .drain(..)
            .map(|listener| listener.serve(routes.clone()))
            .collect()
    }
}
