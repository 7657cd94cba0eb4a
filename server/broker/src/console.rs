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
use ottla_http::{Caller, Cluster, Server, plain, plain_error};
use ottla_link::link::Dialer;
use ottla_node::security::Keys;
use ottla_service::common::{CLIENT_KEYS, FILE_KEYS, HTTP_KEYS};
use ottla_service::{Http, Table, process};
use tokio::runtime::Builder;

use crate::http::console::{self, ConsoleState};
use crate::http::parts::{Parts, URL_KEYS};
use crate::http::{self, metrics, page};
use crate::lag::{self, Connection, Lag, RULE_KEYS, WEBHOOK_KEYS};

ottla_service::keys! {
    const KEYS;
    /// The addresses of the console, of Burrow's API and of the metrics.
    LISTENERS = "listeners", Listeners("http://127.0.0.1:8080");
}

/// The keys of `ottla console`.
pub const TABLE: Table = Table {
    name: "console",
    commands: &["console"],
    keys: &[
        CLIENT_KEYS,
        KEYS,
        URL_KEYS,
        RULE_KEYS,
        WEBHOOK_KEYS,
        HTTP_KEYS,
        FILE_KEYS,
    ],
    ignored: &[],
    not_built: &[],
};

/// The keys of `ottla lag`.
pub const LAG_TABLE: Table = Table {
    name: "lag",
    commands: &["lag"],
    keys: &[CLIENT_KEYS, RULE_KEYS],
    ignored: &[],
    not_built: &[],
};

/// The default of `socket.request.max.bytes`.
const REQUEST_BYTES_MAX: usize = 100 << 20;

/// Returns the property names that the console's configuration file accepts, apart from those of
/// its Kafka client.
pub fn keys() -> impl Iterator<Item = &'static str> {
    Server::KEYS
        .iter()
        .chain(lag::Settings::KEYS)
        .copied()
        .chain(Parts::keys())
}

/// Runs the standalone web console and its lag monitor until Ctrl-C. The error is a message for the
/// user.
pub fn run(keys: Keys, connection: Connection) -> Result<(), String> {
    process::run(&mut Builder::new_multi_thread(), async {
        let cluster = Cluster::new(&keys)?;
        let settings = lag::Settings::read(&keys)?;
        let parts = Parts::read(keys.clone())?;
        let server = LISTENERS.bind(&keys).await?;
        let bootstrap = connection.addresses();
        let has_logins = cluster.has_logins();
        if has_logins && Dialer::of_program(&keys)?.login.is_none() {
            tracing::warn!(
                "no visitor can log in: without SASL the cluster cannot judge a password or a token"
            );
        }

        let lag = Lag::new(settings, None, Ok(connection));
        lag.start();
        print_startup_summary(&bootstrap, &server.urls());
        let console = Arc::new(ConsoleState {
            lag: Arc::clone(&lag),
            parts,
            bootstrap,
            has_logins,
        });
        let routes = Router::new()
            .route(
                "/",
                get(async |request: Request| page::redirect_to_console(&request)),
            )
            .route("/kafka/{node}", any(tunnel).with_state(Arc::clone(&lag)))
            .merge(console::routes(console))
            .fallback(serve_file);

        let scrape = move || {
            lag.last_report()
                .map(|report| metrics::render_lag(&report, None))
                .unwrap_or_default()
        };
        // The console has no state to load, and it is most needed while the brokers are down.
        Http::listen(server, cluster, plain_error)
            .serve(routes, scrape, process::shutdown())
            .await;
        Ok(())
    })
}

/// Serves the static files of the web console and the manual. The playground is not served, since
/// it would mistake this standalone console server for a cluster node.
async fn serve_file(request: Request) -> Response<Body> {
    match request.uri().path().split('/').nth(1) {
        Some("console" | "docs") => page::serve(request).await,
        _ => plain(StatusCode::NOT_FOUND, "no such file\n"),
    }
}

/// Opens a WebSocket tunnel to the broker `node`. Responds with 403 if a host-specific ACL
/// restricts the caller, since the broker would see the console's address instead of the caller's.
async fn tunnel(
    State(lag): State<Arc<Lag>>,
    Path(node): Path<i32>,
    Extension(caller): Extension<Caller>,
    upgrade: WebSocketUpgrade,
) -> Response<Body> {
    match caller.may_tunnel().await {
        Ok(true) => {}
        Ok(false) => {
            let sentence = "an ACL with a host restricts this user, and brokers would see the console's address\n";
            return ottla_http::plain(axum::http::StatusCode::FORBIDDEN, sentence);
        }
        Err(refusal) => return refusal.response(ottla_http::plain_error),
    }

    let way = lag
        .brokers()
        .await
        .remove(&node)
        .map(|target| (target, caller.dialer()));
    http::open_tunnel(
        http::with_size_limit(upgrade, REQUEST_BYTES_MAX),
        node,
        way,
        None,
    )
    .await
}

/// Prints the version and the addresses of the cluster, the console and the lag API.
fn print_startup_summary(bootstrap: &str, urls: &[String]) {
    let addresses = |path: &str| {
        urls.iter()
            .map(|url| format!("{url}{path}"))
            .collect::<Vec<_>>()
            .join("  ")
    };
    let missing = if page::is_there() {
        String::new()
    } else {
        format!("  ({})", page::MISSING)
    };
    let console = addresses("/console/");
    let burrow = addresses("/v3/kafka");
    let block = format!(
        "Ottla {}\n  kafka     {bootstrap}\n  console   {console}{missing}\n  lag       {burrow}\n",
        crate::version()
    );

    // Ignore a closed pipe.
    _ = std::io::stdout().write_all(block.as_bytes());
}
