//! `ottla console`: the console, Burrow's API and the lag's metrics beside any Kafka.
//!
//! It is a server like the parts: the cluster judges each visitor's login. Tunnels lead only to the
//! brokers that the cluster names.

use std::io::Write as _;
use std::sync::Arc;

use axum::body::Body;
use axum::extract::{Path, Request, State, WebSocketUpgrade};
use axum::http::{Response, StatusCode};
use axum::routing::{any, get};
use axum::{Extension, Router};
use ottla_http::{Caller, Cluster, Server, plain};
use ottla_link::link::Dialer;
use ottla_link::process::interrupted;
use ottla_node::security::Keys;

use crate::http::console::{self, Console};
use crate::http::parts::Parts;
use crate::http::{self, metrics, page};
use crate::lag::{self, Connection, Lag};

const PORT: u16 = 8080;
/// The default of `socket.request.max.bytes`.
const REQUEST_BYTES_MAX: usize = 100 << 20;

/// The keys of its file, beside those of its client.
pub fn keys() -> impl Iterator<Item = &'static str> {
    Server::KEYS.iter().chain(lag::Settings::KEYS).copied().chain(Parts::keys())
}

/// Serves until Ctrl-C. The error is a sentence.
pub fn run(keys: Keys, connection: Connection) -> Result<(), String> {
    let runtime = tokio::runtime::Runtime::new().map_err(|error| format!("no threads: {error}"))?;
    runtime.block_on(async {
        let (cluster, settings) = (Cluster::new(&keys)?, lag::Settings::read(&keys)?);
        let (parts, server) = (Parts::read(keys.clone())?, Server::bind(&keys, PORT).await?);
        let (bootstrap, has_logins) = (connection.addresses(), cluster.has_logins());
        if has_logins && Dialer::of_program(&keys)?.login.is_none() {
            tracing::warn!(
                "no visitor can log in: without SASL the cluster cannot judge a password or a token"
            );
        }
        let lag = Lag::new(settings, None, Ok(connection));
        lag.start();
        announce(&bootstrap, &server.urls());
        let console = Arc::new(Console { lag: Arc::clone(&lag), parts, bootstrap, has_logins });
        let routes = Router::new()
            .route("/", get(async |request: Request| page::to_console(&request)))
            .route("/kafka/{node}", any(tunnel).with_state(Arc::clone(&lag)))
            .merge(console::routes(console))
            .fallback(file);
        let scrape =
            move || lag.last_report().map(|report| metrics::of_lag(&report, None)).unwrap_or_default();
        tokio::select! {
            () = server.serve(cluster, routes, scrape) => {}
            () = interrupted() => {}
        }
        Ok(())
    })
}

/// The playground is left out: it would take this server for a node.
async fn file(request: Request) -> Response<Body> {
    match request.uri().path().split('/').nth(1) {
        Some("console") => page::serve(request).await,
        _ => plain(StatusCode::NOT_FOUND, "no such file\n"),
    }
}

async fn tunnel(
    State(lag): State<Arc<Lag>>,
    Path(node): Path<i32>,
    Extension(caller): Extension<Caller>,
    upgrade: WebSocketUpgrade,
) -> Response<Body> {
    let way = lag.brokers().await.remove(&node).map(|target| (target, caller.dialer()));
    http::open_tunnel(http::bounded(upgrade, REQUEST_BYTES_MAX), node, way, None).await
}

fn announce(bootstrap: &str, urls: &[String]) {
    let addresses = |path: &str| urls.iter().map(|url| format!("{url}{path}")).collect::<Vec<_>>().join("  ");
    let missing = if page::is_there() { String::new() } else { format!("  ({})", page::MISSING) };
    let (console, burrow) = (addresses("/console/"), addresses("/v3/kafka"));
    let block = format!(
        "Ottla {}\n  kafka     {bootstrap}\n  console   {console}{missing}\n  lag       {burrow}\n",
        crate::VERSION
    );
    // A closed pipe is the reader's choice.
    _ = std::io::stdout().write_all(block.as_bytes());
}
