//! One address of the key `listeners`: its connections, their TLS and their bounds.

use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use axum::body::{Body, Bytes, HttpBody};
use axum::extract::{Request, State};
use axum::http::Response;
use axum::middleware::{Next, from_fn_with_state};
use axum::{Extension, Router};
use hyper::body::{Frame, SizeHint};
use hyper::server::conn::http1;
use hyper_util::rt::{TokioIo, TokioTimer};
use hyper_util::service::TowerToHyperService;
use ottla_auth::Keys;
use ottla_link::tls::{Acceptor, CLIENT_AUTH};
use ottla_link::transport::Transport;
use tokio::io::{AsyncBufReadExt as _, BufReader};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::timeout;

use crate::connections::{self, Activity};

pub(crate) const LISTENERS: &str = "listeners";
/// The timeout for a TLS handshake, for a request's headers and for its body. The timeout for
/// headers also closes an idle connection.
pub(crate) const READ_TIMEOUT: Duration = Duration::from_secs(30);
/// The most connections of one listener.
const CONNECTIONS_MAX: usize = 1_024;
const HEAD_BYTES_MAX: usize = 64 << 10;
const PROTOCOLS: &[&str] = if cfg!(feature = "http2") {
    &["h2", "http/1.1"]
} else {
    &["http/1.1"]
};
/// The most concurrent requests on an HTTP/2 connection.
#[cfg(feature = "http2")]
const STREAMS_MAX: u32 = 100;

/// A bound TCP socket of an HTTP server, with its address and optional TLS acceptor.
#[derive(Debug)]
pub(crate) struct Listener {
    socket: TcpListener,
    tls: Option<Arc<Acceptor>>,
    /// The configured host, in lower case. It is empty for all interfaces.
    pub(crate) host: String,
    address: SocketAddr,
}

impl Listener {
    /// Binds `http://host:port` or `https://host:port`.
    pub(crate) async fn bind(url: &str, keys: &Keys) -> Result<Self, String> {
        let malformed = || {
            keys.blame(
                LISTENERS,
                format!("{url} is not http://host:port or https://host:port"),
            )
        };
        let (scheme, authority) = url
            .trim_end_matches('/')
            .split_once("://")
            .ok_or_else(malformed)?;
        let (host, port) = authority.rsplit_once(':').ok_or_else(malformed)?;
        let host = host.trim_matches(['[', ']']);
        let port = port.parse::<u16>().map_err(|_| malformed())?;
        let tls = match scheme.to_ascii_lowercase().as_str() {
            "http" => None,
            "https" => Some(Arc::new(
                Acceptor::new(&https_settings(keys)?)?.with_protocols(PROTOCOLS),
            )),
            _ => return Err(malformed()),
        };

        let failed = |error| keys.blame(LISTENERS, format!("{url}: {error}"));
        let socket =
            TcpListener::bind((if host.is_empty() { "0.0.0.0" } else { host }, port)).await;
        let socket = socket.map_err(failed)?;
        Ok(Self {
            address: socket.local_addr().map_err(failed)?,
            socket,
            tls,
            host: host.to_ascii_lowercase(),
        })
    }

    pub(crate) fn url(&self) -> String {
        format!(
            "http{}://{}",
            if self.tls.is_some() { "s" } else { "" },
            self.address
        )
    }

    /// Serves until it is dropped, which closes its connections.
    pub(crate) async fn serve(self, routes: Router) {
        let serve = |stream, ends, activity| {
            let routes = routes.clone().layer(Extension(ends));
            serve_connection(
                stream,
                self.tls.clone(),
                routes.layer(from_fn_with_state(activity, keep_active)),
            )
        };
        connections::accept(&self.socket, CONNECTIONS_MAX, serve).await;
    }
}

/// A response body that keeps its connection marked as busy until the body is dropped.
struct ActiveBody {
    body: Body,
    _activity: Option<Arc<()>>,
}

/// Keeps an HTTP connection from counting as idle while a request is served. This middleware's
/// effect lasts until the response body is dropped.
async fn keep_active(
    State(activity): State<Activity>,
    request: Request,
    next: Next,
) -> Response<ActiveBody> {
    let activity = activity.upgrade();
    next.run(request).await.map(|body| ActiveBody {
        body,
        _activity: activity,
    })
}

impl HttpBody for ActiveBody {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Self::Error>>> {
        Pin::new(&mut self.body).poll_frame(cx)
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

/// Serves `routes` on one HTTP connection, after a TLS handshake if `tls` is given. Returns `None`
/// if the connection fails or times out.
async fn serve_connection(
    stream: TcpStream,
    tls: Option<Arc<Acceptor>>,
    routes: Router,
) -> Option<()> {
    stream.set_nodelay(true).ok()?;
    let Transport { reader, writer } = match tls {
        None => Transport::plain(stream),
        Some(tls) => {
            let accepted = timeout(READ_TIMEOUT, tls.accept(stream)).await.ok()?;
            accepted
                .inspect_err(|error| tracing::debug!(%error, "a TLS handshake has failed"))
                .ok()?
                .0
        }
    };
    let mut reader = BufReader::new(reader);

    // A client that knows HTTP/2 in advance begins with `PRI * HTTP/2.0`.
    let is_http2 = timeout(READ_TIMEOUT, reader.fill_buf())
        .await
        .ok()?
        .ok()?
        .starts_with(b"PRI ");
    let socket = TokioIo::new(tokio::io::join(reader, writer));
    let service = TowerToHyperService::new(routes);

    match is_http2 {
        #[cfg(feature = "http2")]
        true => {
            let mut http =
                hyper::server::conn::http2::Builder::new(hyper_util::rt::TokioExecutor::new());
            http.timer(TokioTimer::new())
                .keep_alive_interval(READ_TIMEOUT)
                .max_concurrent_streams(STREAMS_MAX);
            http.serve_connection(socket, service).await.ok()
        }
        _ => {
            let mut http = http1::Builder::new();
            http.timer(TokioTimer::new())
                .header_read_timeout(READ_TIMEOUT)
                .max_buf_size(HEAD_BYTES_MAX);
            http.serve_connection(socket, service)
                .with_upgrades()
                .await
                .ok()
        }
    }
}

/// Returns the TLS settings of `https://` listeners. Client certificates are mandatory if either
/// Kafka's `ssl.client.auth` or Confluent's `ssl.client.authentication` requires them.
fn https_settings(keys: &Keys) -> Result<Keys, String> {
    const KEY: &str = "ssl.client.authentication";
    let mut keys = keys.within("listeners.https");
    match keys.get(KEY).map(str::to_ascii_uppercase).as_deref() {
        Some("REQUIRED") => keys.set(CLIENT_AUTH, "required", KEY),
        None | Some("NONE" | "REQUESTED" | "FALSE") => {}
        Some(_) => return Err(keys.blame(KEY, "it is NONE, REQUESTED or REQUIRED")),
    }
    Ok(keys)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn either_key_can_demand_a_certificate() {
        let read = |text| {
            let mut keys = Keys::default();
            keys.read("f", text);
            https_settings(&keys).map(|keys| keys.get(CLIENT_AUTH) == Some("required"))
        };
        assert_eq!(
            read("listeners.https.ssl.client.authentication=REQUIRED"),
            Ok(true)
        );
        assert_eq!(
            read("ssl.client.authentication=required\nssl.client.auth=requested"),
            Ok(true)
        );

        assert_eq!(
            read("ssl.client.authentication=NONE\nssl.client.auth=required"),
            Ok(true)
        );
        assert_eq!(read("ssl.client.authentication=REQUESTED"), Ok(false));
        assert!(read("ssl.client.authentication=REQUIERD").is_err());
    }
}
