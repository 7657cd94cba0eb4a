//! Opens the connections of the HTTP client: to the server itself, or through a proxy.

use std::io::{self, IoSlice};
use std::net::IpAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll};
use std::time::Duration;

use http::{Extensions, Uri};
use hyper::rt::{Read, ReadBufCursor, Write};
use hyper_util::client::legacy::connect::proxy::Tunnel;
use hyper_util::client::legacy::connect::{Connected, Connection, HttpConnector};
use hyper_util::client::proxy::matcher::{Intercept, Matcher};
use hyper_util::rt::TokioIo;
use ottla_auth::Keys;
use ottla_client::network::Target;
use rustls::pki_types::ServerName;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::time::timeout;
use tokio_rustls::TlsConnector;
use tower_service::Service;

use super::with_causes;
use crate::link::{self, SETUP_TIMEOUT};
use crate::tls::Connector;
use crate::transport::Transport;

/// The rules that choose an HTTP proxy for each destination. The default value uses no proxy.
#[derive(Clone, Debug, Default)]
pub struct Proxies {
    pub(super) matcher: Option<Arc<Matcher>>,
    pub(super) includes_local: bool,
}

/// The connector that opens the HTTP client's TCP and TLS connections, directly or through a proxy.
#[derive(Clone, Debug)]
pub(super) struct Dialer {
    pub tls: Option<Connector>,
    pub proxies: Proxies,
    /// The timeout for all addresses of a host together. If `None`, each address gets a link's
    /// timeout.
    pub connect_timeout: Option<Duration>,
}

/// An open connection of the HTTP client, to a server or to a proxy.
pub(super) struct Stream {
    socket: TokioIo<Box<dyn Socket>>,
    /// Whether the requests go to a forwarding proxy, and so have to name their whole URL.
    is_forwarded: bool,
}

/// A shared flag that marks a pooled HTTP connection as having served a response before. The server
/// may have closed such a connection since, so a safe request, such as GET, that fails on it is
/// retried.
#[derive(Clone, Default)]
pub(super) struct UsedFlag(Arc<AtomicBool>);

/// A byte stream for an HTTP connection, with or without TLS.
trait Socket: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Socket for T {}

impl Proxies {
    /// Reads `HTTP_PROXY`, `HTTPS_PROXY`, `ALL_PROXY` and `NO_PROXY`. Local addresses use no proxy.
    pub fn from_environment() -> Self {
        Self {
            matcher: Some(Arc::new(Matcher::from_env())),
            includes_local: false,
        }
    }

    /// Creates proxy settings that send HTTP requests through the proxy at `url`. `excluded` lists
    /// the hosts to reach directly, as in `NO_PROXY`. Returns `None` for an invalid URL.
    pub fn named(url: &str, excluded: &str) -> Option<Self> {
        // To the matcher an empty URL means no proxy, and requests would bypass it.
        if url.is_empty() {
            return None;
        }
        let matcher = Matcher::builder()
            .all(url)
            .no(excluded)
            .build_strict()
            .ok()?;
        Some(Self {
            matcher: Some(Arc::new(matcher)),
            includes_local: true,
        })
    }

    /// Returns the proxy for this URI; `None` means a direct connection.
    pub(super) fn find(&self, uri: &Uri) -> Option<Intercept> {
        let proxy = self.matcher.as_ref()?.intercept(uri)?;
        let applies = self.includes_local || !is_local(host(uri));
        applies.then_some(proxy)
    }
}

/// Tells whether the host is `localhost` or a loopback, unspecified or IPv4 link-local address. A
/// proxy would take such an address to mean a different machine.
fn is_local(host: &str) -> bool {
    match host.parse().map(|address: IpAddr| address.to_canonical()) {
        Ok(IpAddr::V4(address)) if address.is_link_local() => true,
        Ok(address) => address.is_loopback() || address.is_unspecified(),
        Err(_) => host
            .rsplit_terminator('.')
            .next()
            .is_some_and(|label| label.eq_ignore_ascii_case("localhost")),
    }
}

/// Returns the URI's host without the brackets of an IPv6 address, or an empty string if it has
/// none.
fn host(uri: &Uri) -> &str {
    uri.host().unwrap_or_default().trim_matches(['[', ']'])
}

impl Dialer {
    /// Connects to the host of `uri`, through a proxy if one applies. TLS connections are tunnelled
    /// through the proxy.
    async fn open(self, uri: Uri) -> io::Result<Stream> {
        let Some(proxy) = self.proxies.find(&uri) else {
            return self.open_direct(&uri).await;
        };
        let failed =
            |cause: String| io::Error::other(format!("the proxy {}: {cause}", proxy.uri()));
        let Some(tls) = self.tls_for(&uri)? else {
            let stream = self
                .open_direct(proxy.uri())
                .await
                .map_err(|error| failed(error.to_string()))?;
            return Ok(Stream {
                is_forwarded: true,
                ..stream
            });
        };

        let name = ServerName::try_from(host(&uri).to_owned()).map_err(io::Error::other)?;
        let mut tunnel = Tunnel::new(
            proxy.uri().clone(),
            Self {
                proxies: Proxies::default(),
                ..self
            },
        );
        if let Some(login) = proxy.basic_auth() {
            tunnel = tunnel.with_auth(login.clone());
        }

        let opened = timeout(SETUP_TIMEOUT, tunnel.call(uri))
            .await
            .map_err(|late| failed(late.to_string()))?;
        let socket = opened
            .map_err(|error| failed(with_causes(&error)))?
            .socket
            .into_inner();

        // A `Transport` needs a bare socket, but the connection to the proxy may use TLS itself.
        let handshake = TlsConnector::from(tls.config()).connect(name, socket);
        Ok(Stream::new(timeout(SETUP_TIMEOUT, handshake).await??))
    }

    /// Connects to the URI's host without a proxy, using TLS if its scheme requires it.
    async fn open_direct(&self, uri: &Uri) -> io::Result<Stream> {
        let tls = self.tls_for(uri)?;
        let port = uri
            .port_u16()
            .unwrap_or(if tls.is_some() { 443 } else { 80 });
        let target = Target {
            host: host(uri).into(),
            port,
        };
        let socket = match self.connect_timeout {
            None => link::connect(&target).await?,
            patience => {
                let mut tcp = HttpConnector::new();
                tcp.enforce_http(false);
                tcp.set_nodelay(true);
                tcp.set_connect_timeout(patience);
                tcp.call(uri.clone())
                    .await
                    .map_err(|error| io::Error::other(with_causes(&error)))?
                    .into_inner()
            }
        };
        let Transport { reader, writer } = link::handshake(socket, &target, tls.as_ref()).await?;
        Ok(Stream::new(tokio::io::join(reader, writer)))
    }

    /// Returns the TLS connector for an `https` URI, or `None` for `http`.
    fn tls_for(&self, uri: &Uri) -> io::Result<Option<Connector>> {
        match (uri.scheme_str(), &self.tls) {
            (Some("http"), _) => Ok(None),
            (Some("https"), Some(tls)) => Ok(Some(tls.clone())),
            (Some("https"), None) => Connector::new(&Keys::default())
                .map(Some)
                .map_err(io::Error::other),
            _ => Err(io::Error::other("only http:// and https:// are supported")),
        }
    }
}

impl Service<Uri> for Dialer {
    type Response = Stream;
    type Error = io::Error;
    type Future = Pin<Box<dyn Future<Output = io::Result<Stream>> + Send>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, uri: Uri) -> Self::Future {
        Box::pin(self.clone().open(uri))
    }
}

impl UsedFlag {
    /// Records that the pooled connection has carried a response, so that a safe request that later
    /// fails on it is retried.
    pub(super) fn set(&self) {
        self.0.store(true, Ordering::Relaxed);
    }

    /// Tells whether the pooled HTTP connection has already carried a response.
    pub(super) fn is_set(connection: &Connected) -> bool {
        let mut extras = Extensions::new();
        connection.get_extras(&mut extras);
        extras
            .get::<Self>()
            .is_some_and(|used| used.0.load(Ordering::Relaxed))
    }
}

impl Stream {
    /// Wraps an open socket as a connection of the HTTP client.
    fn new(socket: impl Socket + 'static) -> Self {
        Self {
            socket: TokioIo::new(Box::new(socket)),
            is_forwarded: false,
        }
    }
}

impl Connection for Stream {
    fn connected(&self) -> Connected {
        Connected::new()
            .proxy(self.is_forwarded)
            .extra(UsedFlag::default())
    }
}

impl Read for Stream {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        into: ReadBufCursor<'_>,
    ) -> Poll<io::Result<()>> {
        // `Tunnel` does not flush its request, which TLS to the proxy would hold back.
        _ = Pin::new(&mut self.socket).poll_flush(cx);
        Pin::new(&mut self.socket).poll_read(cx, into)
    }
}

impl Write for Stream {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.socket).poll_write(cx, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        pieces: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.socket).poll_write_vectored(cx, pieces)
    }

    /// Returns true, since hyper would otherwise copy every body.
    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.socket).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.socket).poll_shutdown(cx)
    }
}
