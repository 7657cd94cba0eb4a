//! Kafka's protocol over TCP.

use std::collections::HashMap;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::os::fd::AsFd as _;
use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use ottla_node::broker::quotas::{ConnectionLimits, ConnectionRates};
use ottla_node::config::{BrokerConfig, Listener, SecurityProtocol};
use tokio::net::{TcpListener, TcpSocket, TcpStream};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, watch};
use tokio::time::MissedTickBehavior;

use crate::driver::Clock;
use crate::driver::dispatcher::Dispatcher;
use crate::driver::outbox::TcpOutbox;
use crate::driver::service::{Peer, Proof, Service, Session};
use crate::listeners::counts::{ConnectionCounts, CountedConnection};
use crate::listeners::frames::FrameReader;
use crate::listeners::waiting::WaitingRoom;
use crate::listeners::zookeeper;
use crate::memory::{COUNTED_MIN, Charge, Memory};
use crate::security::pending_logins::PendingLogin;
use crate::store::DescriptorShares;
use ottla_link::transport::{Reader, Transport};

/// The size of a socket's buffers unless it is configured. Kafka's default of 100 KiB wakes a
/// thread for every two batches.
const BUFFER_BYTES: u32 = 1 << 20;
/// The most unsent response bytes at which a client's next request is still read. Apache Kafka
/// waits until the whole response is sent.
const UNSENT_BYTES_MAX: usize = 64 << 10;
/// The most Produce requests from one read that are passed to the session together.
const TOGETHER_MAX: usize = 8;
/// How many times an idle connection is checked within `connections.max.idle.ms`.
const IDLE_CHECKS: u32 = 4;

/// How long a stopping node waits for a client to read its last responses.
const PARTING: Duration = Duration::from_millis(500);
/// How long a stopping node waits for a client to have no request in flight that could fail. It
/// checks every `QUIET_CHECK`.
const QUIET_MAX: Duration = Duration::from_millis(300);
const QUIET_CHECK: Duration = Duration::from_millis(1);
/// How long the Produce requests of a disconnected client are still processed.
const LAST_REQUESTS_MAX: Duration = Duration::from_secs(30);

/// A bound socket that does not accept yet: clients that come early wait in its backlog.
#[derive(Debug)]
pub struct KafkaListener {
    name: Arc<str>,
    protocol: SecurityProtocol,
    room: WaitingRoom,
}

/// The limits on connections, request size and memory that a group of listeners shares.
#[derive(Clone, Debug)]
pub struct Limits {
    request_bytes_max: usize,
    idle_max: Option<Duration>,
    /// The share of the process's file descriptors.
    connections: Arc<Semaphore>,
    counts: Arc<ConnectionCounts>,
    per_ip: Arc<PerIp>,
    rates: Arc<Mutex<ConnectionRates>>,
    memory: Arc<Memory>,
    clock: Clock,
}

/// The signals that stop a listener from accepting, and that close its connections.
#[derive(Clone, Debug)]
pub struct Stops {
    pub listener: watch::Receiver<bool>,
    pub connections: watch::Receiver<bool>,
}

/// The number of open connections from each client address, and the limits on it.
#[derive(Debug)]
struct PerIp {
    counts: Mutex<HashMap<IpAddr, usize>>,
    limits: Mutex<IpLimits>,
}

/// The limits on connections from one IP address: `max.connections.per.ip` and its overrides for
/// specific addresses.
#[derive(Clone, Debug)]
struct IpLimits {
    max: usize,
    overrides: HashMap<IpAddr, usize>,
}

/// The signals on which the node closes a healthy connection: a shutdown, or an eviction.
struct CloseSignals {
    stop: watch::Receiver<bool>,
    counted: CountedConnection,
}

/// A guard that counts one connection against the per-address limit and the file descriptor limit,
/// until it is dropped.
#[derive(Debug)]
pub struct Place {
    per_ip: Arc<PerIp>,
    host: IpAddr,
    _permit: OwnedSemaphorePermit,
}

impl KafkaListener {
    /// Binds a TCP socket to the listener's host and port.
    pub async fn bind(listener: &Listener, config: &BrokerConfig) -> io::Result<Self> {
        let socket = bind_first(&listener.host, listener.port, config).await?;
        Ok(Self {
            name: listener.name.as_str().into(),
            protocol: listener.security_protocol,
            room: WaitingRoom::new(socket),
        })
    }

    /// Returns the bound address. If the configured port is 0, the system has chosen one.
    pub fn address(&self) -> io::Result<SocketAddr> {
        self.room.socket.local_addr()
    }

    /// Returns the listener's name.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Tells whether the listener's connections are encrypted.
    pub fn has_tls(&self) -> bool {
        self.protocol.has_tls()
    }

    /// Tells `ottla status` why the node does not serve yet, until the future is dropped. `answer`
    /// learns whether the listener is one without a login.
    pub(crate) async fn answer_probes(&mut self, answer: impl Fn(bool) -> Option<String>) {
        let is_open = self.protocol == SecurityProtocol::Plaintext;
        self.room.answer_probes(|| answer(is_open)).await;
    }

    /// Accepts and serves client connections until the stop signal `stops.listener` fires. Accepted
    /// connections stay open until the separate signal `stops.connections` fires.
    pub async fn serve(
        mut self,
        service: Arc<dyn Service>,
        limits: Limits,
        dispatcher: Dispatcher,
        mut stops: Stops,
    ) {
        loop {
            let (permit, accepted) = tokio::select! {
                biased;
                () = stopped(&mut stops.listener) => return,
                accepted = async { (limits.permit().await, self.room.accept().await) } => accepted,
            };
            let (stream, address) = match accepted {
                Ok(accepted) => accepted,
                Err(error) => {
                    // The process has no descriptors left, most likely: give it time to get some
                    // back.
                    tracing::warn!(target: "kafka.network", %error, listener = %self.name, "a connection could not be accepted");
                    tokio::time::sleep(Duration::from_millis(100)).await;
                    continue;
                }
            };
            let host = address.ip().to_canonical();
            let pace = service.connection_limits(&self.name, host);
            let wait = limits.record_accept(&self.name, pace);
            if !wait.is_zero() {
                tracing::debug!(target: "kafka.network", ?wait, listener = %self.name, "connections come too fast");
                tokio::select! {
                    () = stopped(&mut stops.listener) => return,
                    () = tokio::time::sleep(wait) => {}
                }
            }

            if let Err(wait) = limits.check_ip_rate(&self.name, host, pace) {
                tracing::debug!(target: "kafka.network", %host, ?wait, listener = %self.name, "refusing a connection: they come too fast from this address");
                tokio::spawn(async move {
                    tokio::time::sleep(wait).await;
                    drop((stream, permit));
                });
                continue;
            }

            let Some(place) = limits.admit(host, permit) else {
                tracing::info!(target: "kafka.network", %host, listener = %self.name, "refusing a connection: too many from this address");
                continue;
            };
            let counted = tokio::select! {
                () = stopped(&mut stops.listener) => return,
                counted = limits.counts.admit(&self.name) => counted,
            };
            let peer = Peer {
                listener: Arc::clone(&self.name),
                host,
            };

            let service = Arc::clone(&service);
            let dispatcher = dispatcher.clone();
            let limits = limits.clone();
            let mut closing = CloseSignals {
                stop: stops.connections.clone(),
                counted,
            };
            tokio::spawn(async move {
                let _place = place;
                serve_connection(
                    stream,
                    peer,
                    self.protocol,
                    service,
                    dispatcher,
                    &limits,
                    &mut closing,
                )
                .await;
            });
        }
    }
}

/// Serves one connection until the client disconnects, misbehaves or idles, or the node closes it.
async fn serve_connection(
    mut stream: TcpStream,
    peer: Peer,
    protocol: SecurityProtocol,
    service: Arc<dyn Service>,
    dispatcher: Dispatcher,
    limits: &Limits,
    closing: &mut CloseSignals,
) {
    if let Err(error) = stream.set_nodelay(true) {
        tracing::debug!(target: "kafka.network", %error, "TCP_NODELAY");
    }
    if is_local_peer(&stream) {
        // Local connections need no packet pacing, which spends a quarter of the CPU on timers.
        crate::system::stop_pacing(stream.as_fd());
    }

    let host = peer.host;
    let is_zookeeper = *peer.listener == *zookeeper::LISTENER;
    let word = if is_zookeeper && !protocol.has_tls() {
        zookeeper::word(&mut stream).await
    } else {
        Ok(None)
    };
    let Ok(word) = word else { return };
    let security = if is_zookeeper || protocol != SecurityProtocol::Plaintext {
        service.security()
    } else {
        None
    };
    let pending = security.map(|security| {
        (
            security.strangers.admit(host),
            security.settings().login_bytes_max,
        )
    });

    let (Transport { reader, writer }, proof) = match (security, &pending) {
        _ if !protocol.has_tls() => (Transport::plain(stream), Proof::None),
        (Some(security), Some((pending, _))) => {
            // Boxed, so that the task of a plain connection does not carry a handshake's state.
            let accepted = Box::pin(security.accept(&peer.listener, host, stream, pending)).await;
            let Some((transport, user)) = accepted else {
                return;
            };
            (transport, Proof::Tls(user))
        }
        _ => return,
    };

    if *closing.stop.borrow() {
        // The listener was closed during the handshake, and its name may have another protocol now.
        return;
    }

    let outbox = Arc::new(TcpOutbox::new(
        writer,
        dispatcher,
        Arc::clone(&limits.memory),
    ));
    let session = service.connected_with(peer, proof, Arc::clone(&outbox) as _);

    match word {
        Some(word) => {
            session.received(word);
            let _ = tokio::time::timeout(PARTING, outbox.stuck()).await;
            flush_before_close(&outbox).await;
        }
        None => tokio::select! {
            biased;
            () = read_requests(reader, host, pending.as_ref(), &*session, &outbox, limits, closing) => {}
            () = login_timeout_or_eviction(pending.as_ref(), &*session) => {
                tracing::debug!(target: "kafka.network", %host, "closing a connection without a login");
            }
        },
    }

    // Other references to the outbox keep the socket open, and the client must not wait for them.
    outbox.shut_down();
}

/// Completes when a client must be disconnected because it has not logged in.
async fn login_timeout_or_eviction(pending: Option<&(PendingLogin, usize)>, session: &dyn Session) {
    if let Some((pending, _)) = pending {
        pending.dismissed().await;
        if !session.is_logged_in() {
            return;
        }
        pending.leave();
    }
    std::future::pending::<()>().await;
}

/// Tells whether the peer is on this machine: its IP address is loopback or the socket's own.
fn is_local_peer(stream: &TcpStream) -> bool {
    let peer = stream.peer_addr();
    let own = stream.local_addr();
    matches!((peer, own), (Ok(peer), Ok(own)) if peer.ip() == own.ip() || peer.ip().to_canonical().is_loopback())
}

/// Reads requests and passes them to `session` until the connection ends. `pending` is set if the
/// client has yet to log in, and includes the maximum frame size until then.
async fn read_requests(
    mut read: Reader,
    host: IpAddr,
    mut pending: Option<&(PendingLogin, usize)>,
    session: &dyn Session,
    outbox: &TcpOutbox,
    limits: &Limits,
    CloseSignals { stop, counted }: &mut CloseSignals,
) {
    let memory = &limits.memory;
    let bytes_max = pending
        .map_or(usize::MAX, |(_, bytes_max)| *bytes_max)
        .min(limits.request_bytes_max);
    let mut frames = FrameReader::new(bytes_max, Arc::clone(memory));
    let mut idle = IdleTimer::new(limits.idle_max);
    let mut stop_signal = stop.clone();
    let mut graceful_close = GracefulClose {
        stop,
        stopped: std::pin::pin!(stopped(&mut stop_signal)),
        until: None,
    };
    let mut evicted = std::pin::pin!(counted.evicted());
    let mut has_produced = false;

    loop {
        if graceful_close.should_close(|| frames.is_empty() && session.may_part()) {
            return flush_before_close(outbox).await;
        }

        // While memory is used up, a client has to take its responses before it may ask for more.
        let unsent_max = if memory.is_used_up() {
            0
        } else {
            UNSENT_BYTES_MAX
        };
        if outbox.bytes() > unsent_max && !outbox.drain_in_time().await {
            return;
        }

        if !session.wants_more() {
            tokio::select! {
                () = session.resumed().notified() => {}
                () = outbox.stuck() => if !outbox.drain_in_time().await { return },
                () = graceful_close.next() => {}
            }
            continue;
        }

        if memory.is_used_up() && frames.wants_memory() {
            tokio::select! {
                () = memory.available() => {}
                () = outbox.stuck() => if !outbox.drain_in_time().await { return },
                () = graceful_close.next() => {}
            }
            continue;
        }

        if let Some((known, _)) = pending.take_if(|_| session.is_logged_in()) {
            known.leave();
            frames.set_frame_bytes_max(limits.request_bytes_max);
        }
        match frames.next_frame() {
            Ok(Some(frame)) => {
                has_produced |= pending.is_none() && is_produce(&frame);
                let others = if pending.is_none() && is_short_produce(&frame) {
                    TOGETHER_MAX - 1
                } else {
                    0
                };
                let others =
                    std::iter::from_fn(|| frames.next_frame_if(is_short_produce)).take(others);
                let hand_over = |frame| {
                    outbox
                        .attend(|| session.received_all(&mut std::iter::once(frame).chain(others)))
                };
                let is_stuck = memory.run_within_budget(frame, hand_over).await;
                if is_stuck && !outbox.drain_in_time().await {
                    return;
                }
                continue;
            }
            Ok(None) => {}
            Err(_) if pending.is_some() => {
                let cause =
                    "a frame exceeds sasl.server.max.receive.size, or is of another protocol";
                return crate::logging::log_denial(&format!(
                    "Failed authentication with /{host} ({cause})"
                ));
            }
            Err(error) => {
                tracing::info!(target: "kafka.network", %host, %error, "closing a connection");
                break;
            }
        }

        let since = frames.charge().map(Charge::since);
        tokio::select! {
            biased;
            () = outbox.stuck() => if !outbox.drain_in_time().await { return },
            read = frames.fill(&mut read) => match read {
                Ok(0) => break,
                Ok(_) => {
                    idle.is_active();
                    counted.mark_used();
                }
                Err(error) => {
                    tracing::debug!(target: "kafka.network", %host, %error, "a connection broke");
                    break;
                }
            },
            () = wait_for_memory_pressure(since, memory) => {
                tracing::info!(target: "kafka.network", %host, "closing the connection of a client whose request does not end");
                return;
            }
            () = &mut evicted => {
                tracing::info!(target: "kafka.network", %host, "closing a connection: there are more than max.connections");
                break;
            }
            () = idle.passed(outbox) => {
                tracing::debug!(target: "kafka.network", %host, "closing an idle connection");
                return;
            }
            () = graceful_close.next() => {}
        }
    }

    // With acks=0 a client closes right after its last request, which may still wait for its turn.
    if has_produced {
        let end = Instant::now() + LAST_REQUESTS_MAX;
        while !session.may_part() && Instant::now() < end && !graceful_close.should_close(|| false)
        {
            tokio::time::sleep(QUIET_CHECK).await;
        }
        if !session.may_part() && Instant::now() >= end {
            crate::logging::warn_once(
                "requests were dropped that still waited 30 s after their client had left",
            );
        }
        flush_before_close(outbox).await;
    }
}

fn is_produce(frame: &[u8]) -> bool {
    frame.starts_with(&ottla_protocol::ApiKey::Produce.key().to_be_bytes())
}

/// Tells whether a frame is a Produce request too small to be charged to the memory budget.
fn is_short_produce(frame: &[u8]) -> bool {
    frame.len() < COUNTED_MIN && is_produce(frame)
}

/// The shutdown of one connection when its node stops. The connection closes once the client has no
/// request in flight, or after `QUIET_MAX`.
struct GracefulClose<'a> {
    stop: &'a mut watch::Receiver<bool>,
    /// The wait for that signal, which lasts across requests.
    stopped: Pin<&'a mut (dyn Future<Output = ()> + Send)>,
    until: Option<Instant>,
}

impl GracefulClose<'_> {
    /// Waits until the connection should next check whether it can close for a graceful shutdown.
    /// The first check is due when the node begins to stop, and later checks every `QUIET_CHECK`.
    async fn next(&mut self) {
        match self.until {
            None => {
                self.stopped.as_mut().await;
                self.until = Some(Instant::now() + QUIET_MAX);
            }
            Some(_) => tokio::time::sleep(QUIET_CHECK).await,
        }
    }

    /// Tells whether to close the connection now because the node is stopping. The close is put off
    /// until `is_quiet` reports no request in flight, but for at most `QUIET_MAX`.
    fn should_close(&mut self, is_quiet: impl FnOnce() -> bool) -> bool {
        // A dropped sender means that the node has stopped.
        if self.until.is_none() && (*self.stop.borrow() || self.stop.has_changed().is_err()) {
            self.until = Some(Instant::now() + QUIET_MAX);
        }
        self.until
            .is_some_and(|until| is_quiet() || Instant::now() >= until)
    }
}

/// Waits until other clients need the memory that this connection holds for a partly read request.
/// `since` is when the memory was reserved. With `None`, nothing is held and the wait never ends.
async fn wait_for_memory_pressure(since: Option<Instant>, memory: &Memory) {
    match since {
        Some(since) => memory.wanted_back(since).await,
        None => std::future::pending().await,
    }
}

/// Waits until `stop` becomes true or its sender is dropped.
async fn stopped(stop: &mut watch::Receiver<bool>) {
    // A dropped sender means that the node has stopped.
    let _ = stop.wait_for(|stop| *stop).await;
}

/// Sends the remaining output, if the client reads it in time.
async fn flush_before_close(outbox: &TcpOutbox) {
    let _ = tokio::time::timeout(PARTING, outbox.drain()).await;
}

/// A detector of a connection that has been idle for `connections.max.idle.ms`. It checks at
/// intervals, so that requests need not read a clock.
struct IdleTimer {
    checks: Option<tokio::time::Interval>,
    quiet_checks: u32,
    sent: u64,
}

impl IdleTimer {
    /// Creates a timer that detects when a connection has been idle for `max`. With `None` it never
    /// fires.
    fn new(max: Option<Duration>) -> Self {
        let checks = max.map(|max| {
            let period = (max / IDLE_CHECKS).max(Duration::from_millis(1));
            let mut checks = tokio::time::interval_at(tokio::time::Instant::now() + period, period);
            checks.set_missed_tick_behavior(MissedTickBehavior::Delay);
            checks
        });
        Self {
            checks,
            quiet_checks: 0,
            sent: 0,
        }
    }

    /// Records activity on the connection, which restarts its idle timeout.
    fn is_active(&mut self) {
        self.quiet_checks = 0;
    }

    /// Waits until the connection has been idle in both directions for `connections.max.idle.ms`.
    async fn passed(&mut self, outbox: &TcpOutbox) {
        let Some(checks) = &mut self.checks else {
            return std::future::pending().await;
        };
        loop {
            checks.tick().await;
            let sent = outbox.sent();
            self.quiet_checks = if sent == self.sent {
                self.quiet_checks + 1
            } else {
                0
            };
            self.sent = sent;
            if self.quiet_checks >= IDLE_CHECKS {
                return;
            }
        }
    }
}

impl Limits {
    /// Creates the limits from the configuration, and resolves the host names in
    /// `max.connections.per.ip.overrides`.
    pub async fn new(config: &BrokerConfig) -> Self {
        let per_ip = PerIp::new(IpLimits::resolve(config).await);
        Self {
            request_bytes_max: limit_to_usize(config.socket_request_max_bytes),
            idle_max: u64::try_from(config.connections_max_idle_ms)
                .ok()
                .map(Duration::from_millis),
            connections: semaphore(DescriptorShares::for_process().connections),
            counts: ConnectionCounts::new(config),
            per_ip: Arc::new(per_ip),
            rates: Arc::new(Mutex::new(ConnectionRates::new(config))),
            memory: Memory::new(config.queued_max_request_bytes),
            clock: Clock::start(),
        }
    }

    /// Applies new limits on the number of connections. Open connections stay counted.
    pub(crate) async fn reconfigure(&self, config: &BrokerConfig) {
        self.counts.reconfigure(config);
        let per_ip = IpLimits::resolve(config).await;
        *self
            .per_ip
            .limits
            .lock()
            .unwrap_or_else(PoisonError::into_inner) = per_ip;
    }

    /// Returns the memory budget for long requests and unsent responses.
    pub fn memory(&self) -> &Arc<Memory> {
        &self.memory
    }

    /// Returns limits for another group of listeners, whose connections and connection rates are
    /// counted separately. All other limits stay shared with `self`.
    #[must_use]
    pub(crate) fn apart(&self, config: &BrokerConfig) -> Self {
        let per_ip = PerIp::new(
            self.per_ip
                .limits
                .lock()
                .unwrap_or_else(PoisonError::into_inner)
                .clone(),
        );
        Self {
            counts: ConnectionCounts::new(config),
            per_ip: Arc::new(per_ip),
            rates: Arc::new(Mutex::new(ConnectionRates::new(config))),
            ..self.clone()
        }
    }

    /// Creates separate connection limits for the ZooKeeper listeners. They have their own maximum
    /// per client address, where 0 means unlimited.
    #[must_use]
    pub fn of_zookeeper(&self, config: &BrokerConfig) -> Self {
        let max = usize::try_from(config.ottla_zookeeper_max_client_cnxns)
            .ok()
            .filter(|max| *max > 0);
        let per_ip = PerIp::new(IpLimits {
            max: max.unwrap_or(usize::MAX),
            overrides: HashMap::new(),
        });
        Self {
            per_ip: Arc::new(per_ip),
            ..self.apart(config)
        }
    }

    /// Returns a copy of the limits for the HTTP listeners. Their connections are counted
    /// separately, so that browsers cannot use up the file descriptors that Kafka clients need.
    #[must_use]
    pub fn of_the_page(&self, config: &BrokerConfig) -> Self {
        Self {
            connections: semaphore(
                limit_to_usize(config.max_connections).min(DescriptorShares::for_process().page),
            ),
            ..self.clone()
        }
    }

    /// Returns `connections.max.idle.ms`, or `None` if idle connections stay open.
    pub(crate) fn idle_max(&self) -> Option<Duration> {
        self.idle_max
    }

    /// Waits until the broker is below its connection limit, and returns the permit for one more
    /// connection.
    pub(crate) async fn permit(&self) -> OwnedSemaphorePermit {
        if self.connections.available_permits() == 0 {
            crate::logging::warn_once(
                "new connections wait: there are as many as max.connections or the limit of open files (ulimit -n) allows",
            );
        }
        match Arc::clone(&self.connections).acquire_owned().await {
            Ok(permit) => permit,
            // Only a closed semaphore fails, and this one is never closed.
            Err(_) => std::future::pending().await,
        }
    }

    /// Counts an accepted connection, and returns how long the listener must pause to keep its rate
    /// limit.
    fn record_accept(&self, listener: &str, pace: ConnectionLimits) -> Duration {
        ms(self.rates().accept(self.clock.monotonic(), listener, pace))
    }

    /// Checks a connection against the rate limit of its address. The error is how long to hold the
    /// connection before closing it.
    fn check_ip_rate(
        &self,
        listener: &str,
        host: IpAddr,
        pace: ConnectionLimits,
    ) -> Result<(), Duration> {
        self.rates()
            .admit(self.clock.monotonic(), listener, host, pace)
            .map_err(ms)
    }

    /// Locks the state that limits the rate of new connections.
    fn rates(&self) -> MutexGuard<'_, ConnectionRates> {
        self.rates.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Admits a connection from `host`, or returns `None` if that address is at its connection
    /// limit. Dropping the returned guard releases both the per-address slot and `permit`.
    pub fn admit(&self, host: IpAddr, permit: OwnedSemaphorePermit) -> Option<Place> {
        let max = self.per_ip.max(host);
        let mut counts = self
            .per_ip
            .counts
            .lock()
            .unwrap_or_else(PoisonError::into_inner);
        if counts.get(&host).copied().unwrap_or(0) >= max {
            return None;
        }

        *counts.entry(host).or_default() += 1;
        Some(Place {
            per_ip: Arc::clone(&self.per_ip),
            host,
            _permit: permit,
        })
    }
}

impl PerIp {
    /// Creates the connection counts per client IP address, all zero, with the limits to enforce on
    /// them.
    fn new(limits: IpLimits) -> Self {
        Self {
            counts: Mutex::default(),
            limits: Mutex::new(limits),
        }
    }

    /// Returns how many connections `host` may have: its override, or else
    /// `max.connections.per.ip`.
    fn max(&self, host: IpAddr) -> usize {
        let limits = self.limits.lock().unwrap_or_else(PoisonError::into_inner);
        limits.overrides.get(&host).copied().unwrap_or(limits.max)
    }
}

impl IpLimits {
    /// Reads `max.connections.per.ip` and its overrides, resolving their host names. An unknown
    /// host is skipped with a warning.
    async fn resolve(config: &BrokerConfig) -> Self {
        let mut overrides = HashMap::new();
        for (host, max) in &config.max_connections_per_ip_overrides {
            match tokio::net::lookup_host((host.trim_matches(['[', ']']), 0)).await {
                Ok(addresses) => {
                    overrides.extend(
                        addresses
                            .map(|address| (address.ip().to_canonical(), limit_to_usize(*max))),
                    );
                }
                Err(error) => {
                    tracing::warn!(target: "kafka.network", %host, %error, "max.connections.per.ip.overrides: unknown host");
                }
            }
        }

        Self {
            max: limit_to_usize(config.max_connections_per_ip),
            overrides,
        }
    }
}

impl Drop for Place {
    fn drop(&mut self) {
        let mut counts = self
            .per_ip
            .counts
            .lock()
            .unwrap_or_else(PoisonError::into_inner);
        if let Some(count) = counts.get_mut(&self.host) {
            *count -= 1;
            if *count == 0 {
                counts.remove(&self.host);
            }
        }
    }
}

/// Creates a semaphore with `count` permits, capped at Tokio's maximum.
fn semaphore(count: usize) -> Arc<Semaphore> {
    Arc::new(Semaphore::new(count.min(Semaphore::MAX_PERMITS)))
}

/// Converts a configured limit to `usize`, treating a negative one as 0.
fn limit_to_usize(number: i32) -> usize {
    usize::try_from(number).unwrap_or(0)
}

/// Converts milliseconds to a `Duration`, treating a negative number as 0.
fn ms(ms: i64) -> Duration {
    Duration::from_millis(u64::try_from(ms).unwrap_or(0))
}

/// Resolves `host`, and listens on the first of its addresses that can be bound. An empty host
/// means all interfaces.
async fn bind_first(host: &str, port: u16, config: &BrokerConfig) -> io::Result<TcpListener> {
    let addresses: Vec<SocketAddr> = if host.is_empty() {
        vec![
            (std::net::Ipv6Addr::UNSPECIFIED, port).into(),
            (std::net::Ipv4Addr::UNSPECIFIED, port).into(),
        ]
    } else {
        tokio::net::lookup_host((host, port)).await?.collect()
    };
    let mut refused = io::Error::from(io::ErrorKind::AddrNotAvailable);
    for address in addresses {
        match bind(address, config) {
            Ok(listener) => return Ok(listener),
            Err(error) => refused = error,
        }
    }
    Err(refused)
}

/// Opens a listening TCP socket at `address`, with the broker's socket buffer sizes and listen
/// backlog.
fn bind(address: SocketAddr, config: &BrokerConfig) -> io::Result<TcpListener> {
    let socket = if address.is_ipv4() {
        TcpSocket::new_v4()
    } else {
        TcpSocket::new_v6()
    }?;
    socket.set_reuseaddr(true)?;

    // −1 leaves a buffer to the system. Accepted sockets inherit the sizes.
    let asked = |key: &str, bytes: i32| match config.settings.text(key) {
        Some(_) => u32::try_from(bytes).ok(),
        None => Some(BUFFER_BYTES),
    };
    if let Some(bytes) = asked("socket.send.buffer.bytes", config.socket_send_buffer_bytes) {
        socket.set_send_buffer_size(bytes)?;
    }

    if let Some(bytes) = asked(
        "socket.receive.buffer.bytes",
        config.socket_receive_buffer_bytes,
    ) {
        socket.set_recv_buffer_size(bytes)?;
    }
    socket.bind(address)?;
    socket.listen(u32::try_from(config.socket_listen_backlog_size).unwrap_or(50))
}
