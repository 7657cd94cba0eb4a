//! The HTTP client: hyper's pool of connections, over the TCP and TLS of links.

mod dialer;
#[cfg(test)]
mod tests;

use std::error::Error;
use std::sync::Arc;
use std::time::Duration;
use std::{io, iter};

use bytes::Bytes;
use http::header::{HOST, LOCATION, PROXY_AUTHORIZATION, USER_AGENT};
use http::{HeaderValue, Method, Request, Response, Uri};
use http_body_util::combinators::BoxBody;
use http_body_util::{BodyExt as _, Full, Limited};
use hyper::body::Incoming;
use hyper_util::client::legacy::{self, ResponseFuture};
use hyper_util::rt::{TokioExecutor, TokioTimer};

pub use self::dialer::Proxies;
use self::dialer::{Dialer, UsedFlag};
use crate::tls::Connector;

const REDIRECTS_MAX: usize = 5;
/// How long an idle connection is kept. Many servers close one after 5 s, and a request that races
/// with the close is lost.
const IDLE_MAX: Duration = Duration::from_secs(4);
/// The most idle connections that are kept for each host.
const IDLE_CONNECTIONS_MAX: usize = 16;

/// An HTTP client with a connection pool, which clones share. Each connection runs on the runtime
/// of the request that opened it.
#[derive(Clone, Debug)]
pub struct Client {
    pool: Arc<legacy::Client<Dialer, BoxBody<Bytes, io::Error>>>,
    proxies: Proxies,
}

impl Client {
    /// Creates a client that uses no proxy, for requests to the cluster's own nodes and services.
    pub fn direct(tls: Option<Connector>) -> Self {
        Self::new(Dialer {
            tls,
            proxies: Proxies::default(),
            connect_timeout: None,
        })
    }

    /// Creates a client for a service outside the cluster, with the proxies of the environment.
    pub fn external(tls: Option<Connector>) -> Self {
        Self::new(Dialer {
            tls,
            proxies: Proxies::from_environment(),
            connect_timeout: None,
        })
    }

    /// Creates an HTTP client with the given TLS settings, proxies and connect timeout. It is meant
    /// for a library that has its own configuration for these.
    pub fn configured(
        tls: rustls::ClientConfig,
        proxies: Proxies,
        connect_timeout: Duration,
    ) -> Self {
        Self::with_pool(tls, proxies, connect_timeout, &Self::pool())
    }

    /// Creates a client with explicit settings for TLS, proxies, the connect timeout and the
    /// connection pool.
    pub fn with_pool(
        tls: rustls::ClientConfig,
        proxies: Proxies,
        connect_timeout: Duration,
        pool: &legacy::Builder,
    ) -> Self {
        let tls = Some(Connector(Arc::new(tls)));
        let dialer = Dialer {
            tls,
            proxies: proxies.clone(),
            connect_timeout: Some(connect_timeout),
        };
        Self {
            proxies,
            pool: Arc::new(pool.build(dialer)),
        }
    }

    /// Returns an HTTP client builder whose connection pool has the default idle timeout and limit
    /// on idle connections.
    pub fn pool() -> legacy::Builder {
        let mut builder = legacy::Client::builder(TokioExecutor::new());
        builder
            .pool_timer(TokioTimer::new())
            .pool_idle_timeout(IDLE_MAX);
        builder
            .pool_max_idle_per_host(IDLE_CONNECTIONS_MAX)
            .http1_title_case_headers(true);
        builder
    }

    /// Creates an HTTP client with the default connection pool, which opens its connections through
    /// `dialer`.
    fn new(dialer: Dialer) -> Self {
        Self {
            proxies: dialer.proxies.clone(),
            pool: Arc::new(Self::pool().build(dialer)),
        }
    }

    /// Sends a request and reads its whole response. A GET follows redirects within its scheme;
    /// other methods do not, because their credentials are meant for one server.
    pub async fn send(
        &self,
        mut request: Request<Bytes>,
        body_bytes_max: usize,
    ) -> io::Result<Response<Bytes>> {
        for _ in 0..=REDIRECTS_MAX {
            let (head, body) = self.open(request.clone()).await?.into_parts();
            let body = Limited::new(body, body_bytes_max)
                .collect()
                .await
                .map_err(io::Error::other)?;
            let response = Response::from_parts(head, body.to_bytes());
            match redirect(request.uri(), &response) {
                Some(uri) if request.method() == Method::GET => *request.uri_mut() = uri,
                _ => return Ok(response),
            }
        }
        Err(io::Error::other("too many redirects"))
    }

    /// Sends a request and returns as soon as the response's headers arrive. Dropping the body
    /// before its end closes the connection.
    pub async fn open(&self, mut request: Request<Bytes>) -> io::Result<Response<Incoming>> {
        // A forwarded request still has the `Host` and `User-Agent` of the original.
        request.headers_mut().remove(HOST);
        request.headers_mut().remove(USER_AGENT);
        loop {
            let boxed = request
                .clone()
                .map(|body| Full::new(body).map_err(io::Error::other).boxed());
            match self.request(boxed).await {
                Ok(mut response) => {
                    response
                        .extensions_mut()
                        .remove::<UsedFlag>()
                        .inspect(UsedFlag::set);
                    return Ok(response);
                }
                // A server may close a pooled connection at any time, so a safe request is retried.
                // A failure on a new connection ends the loop.
                Err(error)
                    if request.method().is_safe()
                        && error.connect_info().is_some_and(UsedFlag::is_set) => {}
                Err(error) => return Err(io_error(&error)),
            }
        }
    }

    /// Sends a request with a streamed body. Returns the `hyper` response future as it is, so that
    /// the caller can inspect the original error.
    pub fn request(&self, mut request: Request<BoxBody<Bytes, io::Error>>) -> ResponseFuture {
        request
            .headers_mut()
            .entry(USER_AGENT)
            .or_insert(HeaderValue::from_static("ottla"));

        // HTTPS goes through a tunnel, where the proxy's credentials would reach the server.
        if request.uri().scheme_str() == Some("http")
            && let Some(login) = self
                .proxies
                .find(request.uri())
                .and_then(|proxy| proxy.basic_auth().cloned())
        {
            request.headers_mut().insert(PROXY_AUTHORIZATION, login);
        }
        self.pool.request(request)
    }
}

/// Converts a `hyper` client error to an I/O error that states the underlying cause, which
/// `hyper`'s own message omits. Only a failure to connect keeps its `ErrorKind`, so callers can
/// tell that nothing was sent.
pub fn io_error(error: &legacy::Error) -> io::Error {
    let cause = error.source().unwrap_or(error);
    let cause = match cause.downcast_ref::<io::Error>() {
        Some(of_connecting) if error.is_connect() => of_connecting,
        _ => return io::Error::other(with_causes(cause)),
    };

    let of_tls = cause
        .get_ref()
        .and_then(|inner| inner.downcast_ref::<rustls::Error>());
    match of_tls {
        Some(of_tls) => io::Error::new(cause.kind(), of_tls.clone()),
        None => io::Error::new(cause.kind(), cause.to_string()),
    }
}

/// Formats an error followed by its chain of sources.
fn with_causes(error: &dyn Error) -> String {
    Vec::from_iter(iter::successors(Some(error), |&cause| cause.source()).map(ToString::to_string))
        .join(": ")
}

/// Checks a URL that a setting names, and says whether it needs TLS. The error does not repeat the
/// URL, which may hold a secret.
pub fn is_https(url: &str) -> Result<bool, String> {
    let has_host = |url: &Uri| url.host().is_some_and(|host| !host.is_empty());
    let is_http = |url: &Uri| matches!(url.scheme_str(), Some("http" | "https"));
    let url = url.parse().ok().filter(|url| is_http(url) && has_host(url));
    let url = url.ok_or("the address is http://HOST[:PORT][/PATH], or the same with https")?;
    let authority = url.authority().map_or("", |authority| authority.as_str());
    if authority.contains('@') {
        return Err(
            "a name and a password before the host are not sent: leave them out".to_owned(),
        );
    }

    if url.port().is_none() && url.host() != Some(authority) {
        return Err("the port is not a number up to 65535".to_owned());
    }
    Ok(url.scheme_str() == Some("https"))
}

/// Returns the address that a response redirects to, if it has the same scheme.
pub fn redirect<B>(from: &Uri, response: &Response<B>) -> Option<Uri> {
    let location = response.headers().get(LOCATION)?;
    if !response.status().is_redirection() {
        return None;
    }

    let mut parts = Uri::try_from(location.as_bytes()).ok()?.into_parts();
    if parts.authority.is_none() {
        parts.scheme = from.scheme().cloned();
        parts.authority = from.authority().cloned();
    }

    Uri::from_parts(parts)
        .ok()
        .filter(|to| to.scheme() == from.scheme())
}

/// Sends one HTTP request with [`Client::send`] on a new connection, without a proxy, and returns
/// the response.
pub async fn send(
    request: Request<Bytes>,
    tls: Option<&Connector>,
    body_bytes_max: usize,
) -> io::Result<Response<Bytes>> {
    Client::direct(tls.cloned())
        .send(request, body_bytes_max)
        .await
}
