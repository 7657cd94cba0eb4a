//! HTTP: the page, the console, Burrow's API, `/health`, `/ready`, `/metrics`, and the WebSockets
//! `/kafka/{node}` (this one or another) and `/events`. Query engines reach the lake here too, and
//! webhooks a topic.

mod burrow;
pub(crate) mod console;
mod demo;
pub mod events;
mod lake;
mod login;
pub mod metrics;
pub mod page;
pub mod parts;
mod rights;
pub mod topics;
pub(crate) mod tunnel;
pub mod visitors;
pub(crate) mod websocket;

use std::net::IpAddr;
use std::sync::Arc;

use axum::body::Body;
use axum::extract::{ConnectInfo, Path, Request, State, WebSocketUpgrade};
use axum::http::{HeaderMap, Response, StatusCode};
use axum::middleware::{self, Next};
use axum::response::IntoResponse as _;
use axum::routing::{any, get};
use axum::{Extension, Router};
use ottla_base::ids::NodeId;
use ottla_client::Target;
use ottla_http::hosts;

use self::console::ConsoleState;
use self::page::plain;
use self::visitors::{Caller, ConnectionState, Visitors};
use crate::driver::dispatcher::Dispatcher;
use crate::driver::events::Watched;
use crate::driver::metrics::Metered;
use crate::driver::service::{Peer, Proof, Service};
use crate::listeners::kafka::Limits;
use crate::listeners::zookeeper;
use crate::memory::Memory;
use crate::security::Security;
use crate::security::visitors::AdmittedClient;
use ottla_link::link::Dialer;

/// The size limit of a message from a client of `/events`, which has nothing to send.
const WATCHER_BYTES_MAX: usize = 1024;
/// The size of a WebSocket's read buffer. It is kept while the socket is idle, and the library's
/// default is 128 KiB.
const READ_BYTES: usize = 8 << 10;

/// The state that a node's HTTP handlers share.
#[derive(Clone)]
pub struct Web {
    /// The node that WebSockets lead to.
    pub service: Arc<dyn Service>,
    /// The source of `/events`.
    pub watched: Arc<dyn Watched>,
    /// The source of `/metrics` and `/ready`.
    pub metered: Arc<dyn Metered>,
    /// This node's id, as in `/kafka/{node}`.
    pub node_id: i32,
    /// Name of the Kafka listener whose addresses WebSocket clients are told.
    pub listener: Arc<str>,
    /// The addresses that ZooKeeper's plain port is bound to.
    pub zookeeper: Arc<[IpAddr]>,
    /// `socket.request.max.bytes`
    pub request_bytes_max: usize,
    /// Names by which this server may be called, besides loopback and addresses.
    pub own_names: Arc<[String]>,
    /// The dispatcher that wakes the tasks of WebSockets.
    pub dispatcher: Dispatcher,
    /// The memory budget for long requests and responses.
    pub memory: Arc<Memory>,
}

/// Serves HTTP on one of `ottla.http.listeners` until `stop` completes. It omits the consumer lag
/// routes and the console's API.
pub async fn serve(
    listener: Visitors,
    web: Web,
    stop: impl Future<Output = ()> + Send + 'static,
) -> std::io::Result<()> {
    serve_with(listener, web, None, stop).await
}

/// Serves HTTP until `stop` completes, including the console's routes if there is a console.
pub(crate) async fn serve_with(
    listener: Visitors,
    web: Web,
    console: Option<Arc<ConsoleState>>,
    stop: impl Future<Output = ()> + Send + 'static,
) -> std::io::Result<()> {
    let service = router(web, console).into_make_service_with_connect_info::<ConnectionState>();
    axum::serve(listener, service)
        .with_graceful_shutdown(stop)
        .await
}

/// Answers health probes during a slow start, once the broker has waited 5 s for its controllers.
/// `/health` gets 200 and any other path 503, until the future is dropped. Each listener's flag
/// says whether it uses TLS.
pub(crate) async fn serve_probes(
    listeners: &[(tokio::net::TcpListener, bool)],
    limits: Limits,
    security: &Arc<Security>,
) {
    tokio::time::sleep(std::time::Duration::from_secs(5)).await;
    let closing =
        |status, text: &'static str| async move || (status, [("connection", "close")], text);
    let router = Router::new()
        .route("/health", get(closing(StatusCode::OK, "ok\n")))
        .fallback(closing(
            StatusCode::SERVICE_UNAVAILABLE,
            "not now: the broker waits for its controllers\n",
        ));
    let mut servers = tokio::task::JoinSet::new();

    for (listener, has_tls) in listeners {
        let copy = std::os::fd::AsFd::as_fd(listener).try_clone_to_owned();
        if let Ok(copy) = copy.and_then(|copy| tokio::net::TcpListener::from_std(copy.into())) {
            let visitors =
                Visitors::new(copy, limits.clone()).secured(Arc::clone(security), *has_tls);
            servers.spawn(axum::serve(visitors, router.clone()).into_future());
        }
    }
    std::future::pending::<()>().await;
}

/// Builds the broker's HTTP routes: Kafka over WebSocket, events, metrics, health probes and static
/// pages. The console's API is included if `console` is given.
fn router(web: Web, console: Option<Arc<ConsoleState>>) -> Router {
    let lag = console.as_ref().map(|console| Arc::clone(&console.lag));
    let starting = console
        .as_ref()
        .map(|console| console.parts.starting.clone())
        .unwrap_or_default();
    Router::new()
        .route("/kafka/{node}", any(kafka))
        .route("/events", any(events))
        .route(
            "/metrics",
            get(async move |State(web): State<Web>| {
                metrics::respond(&*web.metered, lag.as_deref()).await
            }),
        )
        .merge(console.clone().map(console::routes).unwrap_or_default())
        .merge(
            console
                .as_ref()
                .map(|console| topics::routes(&web, console))
                .unwrap_or_default(),
        )
        .fallback(page::serve)
        .layer(middleware::from_fn_with_state(
            web.clone(),
            login::authenticate,
        ))
        .layer(middleware::from_fn_with_state(console, lake::pass_through))
        .route(
            "/ready",
            get(async move |State(web): State<Web>| ready(&web, starting.is_closed())),
        )
        .layer(middleware::from_fn_with_state(web.clone(), check_host))
        // Health probes may use any host name.
        .route("/health", get(async || "ok\n"))
        .layer(middleware::map_response(hosts::protect))
        .with_state(web)
}

/// Responds to `/ready` with 200, or with 503 and the reason.
fn ready(web: &Web, have_parts_started: bool) -> Response<Body> {
    match web.metered.is_ready() {
        true if have_parts_started => plain(StatusCode::OK, "ready\n"),
        true => plain(
            StatusCode::SERVICE_UNAVAILABLE,
            "not now: the services are starting\n",
        ),
        false => plain(
            StatusCode::SERVICE_UNAVAILABLE,
            "not now: the broker is fenced, is stopping, waits for a disk, or has not caught up with its leaders\n",
        ),
    }
}

/// Limits a WebSocket's frames and messages to `bytes_max`.
pub(crate) fn with_size_limit(upgrade: WebSocketUpgrade, bytes_max: usize) -> WebSocketUpgrade {
    upgrade
        .read_buffer_size(READ_BYTES.min(bytes_max))
        .max_message_size(bytes_max)
        .max_frame_size(bytes_max)
}

/// Serves `/kafka/{node}`: the Kafka protocol over a WebSocket, tunnelled if `node` is another
/// broker.
async fn kafka(
    State(web): State<Web>,
    Path(node): Path<i32>,
    ConnectInfo(ConnectionState {
        caller: Caller(host),
        ..
    }): ConnectInfo<ConnectionState>,
    Extension(pass): Extension<Option<AdmittedClient>>,
    headers: HeaderMap,
    upgrade: WebSocketUpgrade,
) -> Response<Body> {
    if !hosts::is_same_origin(&headers) {
        return plain(StatusCode::FORBIDDEN, "a page of another origin\n");
    }

    let upgrade = with_size_limit(upgrade, web.request_bytes_max);
    if node == web.node_id {
        // ZooKeeper's port takes both protocols. So does the WebSocket of a client that could reach
        // that port.
        let listener = if can_reach(host, &headers, &web.zookeeper) {
            zookeeper::LISTENER.into()
        } else {
            Arc::clone(&web.listener)
        };
        let peer = Peer { listener, host };
        let proof = pass
            .as_ref()
            .map_or(Proof::None, |pass| Proof::Visitor(pass.user.clone()));
        let serve = |socket| {
            websocket::serve(
                socket,
                web.service,
                (peer, proof),
                web.dispatcher,
                web.memory,
            )
        };
        return upgrade
            .on_upgrade(|socket| login::while_authorized(pass, |_| true, serve(socket)))
            .into_response();
    }

    let way = match &pass {
        Some(pass) => pass.tunnel(node),
        None => web
            .service
            .address(node, &web.listener)
            .map(|target| (target, Dialer::default())),
    };
    open_tunnel(upgrade, node, way, pass).await
}

/// Relays a WebSocket client's Kafka traffic to the broker `node`. `way` says how to reach that
/// broker. `pass` is the authenticated client, who must stay authorised for the tunnel to stay
/// open. Responds with 404 if `way` is `None`, and with 502 if connecting fails.
pub(crate) async fn open_tunnel(
    upgrade: WebSocketUpgrade,
    node: i32,
    way: Option<(Target, Dialer)>,
    pass: Option<AdmittedClient>,
) -> Response<Body> {
    let Some((target, dialer)) = way else {
        return plain(
            StatusCode::NOT_FOUND,
            "no such broker, or none that a tunnel may lead to now\n",
        );
    };
    match dialer.open(&target).await {
        Ok(link) => upgrade
            .on_upgrade(move |socket| {
                login::while_authorized(
                    pass,
                    AdmittedClient::may_tunnel,
                    tunnel::carry(socket, link, node),
                )
            })
            .into_response(),
        Err(error) => {
            tracing::info!(target: "kafka.network", node, %error, "a tunnel cannot be opened");
            plain(
                StatusCode::BAD_GATEWAY,
                "that broker cannot be reached from here\n",
            )
        }
    }
}

/// Serves `/events`: a WebSocket that streams the node's events. A page of another origin gets 403.
async fn events(
    State(web): State<Web>,
    Extension(pass): Extension<Option<AdmittedClient>>,
    headers: HeaderMap,
    upgrade: WebSocketUpgrade,
) -> Response<Body> {
    if !hosts::is_same_origin(&headers) {
        return plain(StatusCode::FORBIDDEN, "a page of another origin\n");
    }

    with_size_limit(upgrade, WATCHER_BYTES_MAX)
        .on_upgrade(move |socket| {
            login::while_authorized(
                pass,
                AdmittedClient::may_watch,
                events::serve(socket, web.watched, NodeId(web.node_id)),
            )
        })
        .into_response()
}

/// Rejects a request whose host name is not one of this server's.
async fn check_host(State(web): State<Web>, request: Request, next: Next) -> Response<Body> {
    if !hosts::is_own(request.headers(), &web.own_names) {
        return plain(
            StatusCode::MISDIRECTED_REQUEST,
            "not a name of this server: add it to ottla.http.host.names\n",
        );
    }
    next.run(request).await
}

/// Tells whether a client at `host` could connect to a listener on one of the `bound` addresses. A
/// loopback address counts only for a client on this machine.
fn can_reach(host: IpAddr, headers: &HeaderMap, bound: &[IpAddr]) -> bool {
    let is_here = hosts::is_on_this_machine(host, headers);
    bound
        .iter()
        .any(|address| is_here || !address.is_loopback())
}

impl std::fmt::Debug for Web {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Web")
            .field("node_id", &self.node_id)
            .finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use axum::http::{HeaderValue, header};

    use super::*;

    #[test]
    fn loopback_addresses_are_for_those_on_this_machine() {
        let own = IpAddr::from([127, 0, 0, 1]);
        let other = IpAddr::from([10, 0, 0, 7]);
        let asked_for =
            |name| HeaderMap::from_iter([(header::HOST, HeaderValue::from_static(name))]);
        let direct = asked_for("localhost:8080");
        let named = asked_for("ottla.example");
        let mut proxied = direct.clone();
        proxied.insert("x-forwarded-for", HeaderValue::from_static("10.0.0.7"));

        let reached = |bound: &[IpAddr]| {
            [
                (own, &direct),
                (own, &proxied),
                (own, &named),
                (other, &direct),
            ]
            .map(|(host, headers)| can_reach(host, headers, bound))
        };
        assert_eq!(reached(&[own]), [true, false, false, false]);
        assert_eq!(reached(&[IpAddr::from([0, 0, 0, 0])]), [true; 4]);
        assert_eq!(reached(&[]), [false; 4]);
    }
}
