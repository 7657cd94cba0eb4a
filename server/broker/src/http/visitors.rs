//! HTTP connections, limited and closed like Kafka connections so that no client takes them all.

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use axum::extract::connect_info::Connected;
use axum::serve::{IncomingStream, Listener};
use ottla_node::security::User;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Notify;
use tokio::task::{JoinHandle, JoinSet};
use tokio::time::{Instant, Sleep, sleep};

use crate::listeners::kafka::{Limits, Place};
use crate::security::Security;
use crate::security::listeners::HTTPS;
use crate::security::pending_logins::PendingLogin;
use ottla_http::Ends;
use ottla_link::transport::Transport;

/// A listener that accepts HTTP connections, with or without TLS, and enforces the connection
/// limits.
#[derive(Debug)]
pub struct Visitors {
    listener: TcpListener,
    limits: Limits,
    security: Option<Arc<Security>>,
    has_tls: bool,
    handshakes: JoinSet<Option<(Visitor, SocketAddr)>>,
}

/// An HTTP connection, which closes after `connections.max.idle.ms` without traffic.
#[derive(Debug)]
pub struct Visitor {
    transport: Transport,
    visit: ConnectionState,
    probation: Option<JoinHandle<bool>>,
    idle: Option<(Duration, Pin<Box<Sleep>>)>,
    _place: Place,
}

/// The address of the client behind an HTTP request.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Caller(pub IpAddr);

/// The client's address and authentication state on one HTTP connection.
#[derive(Clone, Debug)]
pub(crate) struct ConnectionState {
    pub(crate) caller: Caller,
    pub(crate) ends: Ends,
    pub has_tls: bool,
    /// The user that the client's certificate names.
    pub(crate) certified: Option<User>,
    /// Notified when a request on the connection has authenticated.
    pub(crate) logged_in: Arc<Notify>,
}

impl Visitors {
    /// Wraps a bound socket as an HTTP listener that enforces the connection `limits`, initially
    /// without TLS.
    pub fn new(listener: TcpListener, limits: Limits) -> Self {
        Self {
            listener,
            limits,
            security: None,
            has_tls: false,
            handshakes: JoinSet::new(),
        }
    }

    /// Makes the listener enforce the node's limits on connections that have not logged in yet.
    /// With `has_tls`, it also serves TLS.
    #[must_use]
    pub fn secured(self, security: Arc<Security>, has_tls: bool) -> Self {
        Self {
            security: Some(security),
            has_tls,
            ..self
        }
    }

    /// Sets up an accepted connection on a task of its own, since a TLS handshake may take long.
    fn spawn_handshake(&mut self, stream: TcpStream, address: SocketAddr, place: Place) {
        let host = address.ip().to_canonical();
        let has_tls = self.has_tls;
        let security = self
            .security
            .clone()
            .filter(|security| has_tls || security.settings().locked_front().is_some());
        let idle = self
            .limits
            .idle_max()
            .map(|max| (max, Box::pin(sleep(max))));
        self.handshakes.spawn(async move {
            let ends = Ends::of(&stream)?;
            let pending = security
                .as_ref()
                .map(|security| security.strangers.admit(host));
            let (transport, certified) = if has_tls {
                security?
                    .accept(HTTPS, host, stream, pending.as_ref()?)
                    .await?
            } else {
                (Transport::plain(stream), None)
            };
            let visit = ConnectionState {
                caller: Caller(host),
                ends,
                has_tls,
                certified,
                logged_in: Arc::default(),
            };

            let probation = pending
                .map(|pending| tokio::spawn(wait_for_login(pending, Arc::clone(&visit.logged_in))));
            Some((
                Visitor {
                    transport,
                    visit,
                    probation,
                    idle,
                    _place: place,
                },
                address,
            ))
        });
    }
}

/// Waits until the client has logged in. Returns `false` if the login times out, or the connection
/// is evicted to make room for a newer one.
async fn wait_for_login(pending: PendingLogin, logged_in: Arc<Notify>) -> bool {
    tokio::select! {
        () = logged_in.notified() => true,
        () = pending.dismissed() => false,
    }
}

impl Listener for Visitors {
    type Io = Visitor;
    type Addr = SocketAddr;

    async fn accept(&mut self) -> (Visitor, SocketAddr) {
        loop {
            let next = async {
                (
                    self.limits.permit().await,
                    Listener::accept(&mut self.listener).await,
                )
            };
            let (permit, (stream, address)) = tokio::select! {
                accepted = next => accepted,
                Some(greeted) = self.handshakes.join_next() => match greeted {
                    Ok(Some(visitor)) => return visitor,
                    _ => continue,
                },
            };
            let host = address.ip().to_canonical();
            let Some(place) = self.limits.admit(host, permit) else {
                tracing::info!(target: "kafka.network", %host, "refusing a connection to the page: too many from this address");
                continue;
            };
            self.spawn_handshake(stream, address, place);
        }
    }

    fn local_addr(&self) -> io::Result<SocketAddr> {
        self.listener.local_addr()
    }
}

impl Connected<IncomingStream<'_, Visitors>> for Caller {
    fn connect_info(stream: IncomingStream<'_, Visitors>) -> Self {
        Self(stream.remote_addr().ip().to_canonical())
    }
}

impl Connected<IncomingStream<'_, Visitors>> for ConnectionState {
    fn connect_info(stream: IncomingStream<'_, Visitors>) -> Self {
        stream.io().visit.clone()
    }
}

impl Drop for Visitor {
    fn drop(&mut self) {
        self.probation.iter().for_each(JoinHandle::abort);
    }
}

impl Visitor {
    /// Enforces an HTTP connection's idle and login timeouts. `moved` is the result of polling a
    /// read or write. If ready, it restarts the idle timer. If pending, it becomes `TimedOut` once
    /// either timeout has passed.
    fn watch<T>(
        &mut self,
        cx: &mut Context<'_>,
        moved: Poll<io::Result<T>>,
    ) -> Poll<io::Result<T>> {
        if moved.is_pending()
            && let Some(probation) = &mut self.probation
            && let Poll::Ready(passed) = Pin::new(probation).poll(cx)
        {
            self.probation = None;
            if !passed.unwrap_or(false) {
                return Poll::Ready(Err(io::ErrorKind::TimedOut.into()));
            }
        }

        let Some((max, idle)) = &mut self.idle else {
            return moved;
        };
        if moved.is_ready() {
            idle.as_mut().reset(Instant::now() + *max);
            return moved;
        }
        ready!(idle.as_mut().poll(cx));
        Poll::Ready(Err(io::ErrorKind::TimedOut.into()))
    }
}

impl AsyncRead for Visitor {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let read = Pin::new(&mut self.transport.reader).poll_read(cx, buffer);
        self.watch(cx, read)
    }
}

impl AsyncWrite for Visitor {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        let written = Pin::new(&mut self.transport.writer).poll_write(cx, bytes);
        self.watch(cx, written)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        pieces: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let written = Pin::new(&mut self.transport.writer).poll_write_vectored(cx, pieces);
        self.watch(cx, written)
    }

    fn is_write_vectored(&self) -> bool {
        self.transport.writer.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.transport.writer).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.transport.writer).poll_shutdown(cx)
    }
}
