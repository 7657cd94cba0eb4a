//! `ksql-server-start`: a server's life, and the state that its requests share.

mod builds;
pub(crate) mod config;
mod offsets;
mod persistent;
pub(crate) mod processing_log;
pub(crate) mod shares;
pub(crate) mod transient;
mod windows;

use std::sync::Arc;
use std::time::Duration;

use axum::http::{HeaderMap, HeaderValue, header};
use ottla_http::{Caller, Cluster};
use ottla_link::link::Dialer;
use ottla_service::process::{self, until_shutdown};
use ottla_service::{Http, Metrics, options};
use ottla_sql::topics;
use ottla_state_topic::SharedState;
use tokio::runtime::{Builder, Handle};

use self::config::ServerConfig;
use self::persistent::PersistentQueries;
use self::processing_log::ProcessingLog;
use self::transient::TransientQueries;
use self::windows::WindowCache;
use crate::commands::CommandTopicState;
use crate::context::{Clients, Context, ServerAccess};
use crate::endpoint::Endpoint;
use crate::error::Result;
use crate::{keys, postgres, rest, scan};

/// The longest that a statement waits to catch up with the command topic.
const CATCH_UP_PATIENCE: Duration = Duration::from_secs(5);

/// The shared state of the SQL server: its configuration, Kafka clients, command log and running
/// queries.
pub(crate) struct Server {
    pub(crate) config: ServerConfig,
    pub(crate) cluster: Arc<Cluster>,
    /// The clients that log in as the server's own user.
    pub(crate) clients: Arc<Clients>,
    pub(crate) commands: SharedState<CommandTopicState>,
    pub(crate) persistent: PersistentQueries,
    pub(crate) transient: TransientQueries,
    pub(crate) windows: WindowCache,
    pub(crate) log: Arc<ProcessingLog>,
    /// `host:port`, at which the other servers reach this one.
    pub(crate) authority: String,
    /// This server's advertised endpoint, whose settings also serve to reach the other servers.
    pub(crate) advertised: Endpoint,
}

/// Runs the command `ksql-server-start` until the server shuts down or fails.
pub(crate) fn start(arguments: &[String]) -> Result<(), String> {
    let config = ServerConfig::read(&options::settings(keys::COMMAND, arguments, 1)?)?;
    // Persistent queries have threads of their own, so that no request waits for a busy one.
    let pool = process::runtime(
        Builder::new_multi_thread()
            .thread_name("sql-queries")
            .worker_threads(config.threads),
    )?;
    let ended = process::run(
        Builder::new_multi_thread().thread_name("sql"),
        serve(config, pool.handle().clone()),
    );
    pool.shutdown_background();
    ended
}

/// Runs the SQL server, with its HTTP and PostgreSQL listeners and its persistent queries, until
/// shutdown or a failure of the command topic.
async fn serve(config: ServerConfig, pool: Handle) -> Result<(), String> {
    let http = keys::LISTENERS
        .bind(&config.keys)
        .await?
        .with_streamed_bodies(&[rest::INSERTS]);
    let postgres = postgres::Listener::bind(&config.keys).await?;
    let urls = http.urls();
    let cluster = Arc::new(Cluster::new(&config.kafka)?);
    let (advertised, authority) = config.advertised(&urls[0])?;
    let host = authority.rsplit_once(':').map_or("", |(host, _)| host);
    let http = Http::listen(
        http.with_name(host),
        Arc::clone(&cluster),
        rest::http_error_response,
    );

    let opened = until_shutdown(Server::open(config, cluster, advertised, authority, pool)).await;
    let Some(server) = opened.transpose()? else {
        return Ok(());
    };
    let addresses: Vec<_> = urls
        .iter()
        .cloned()
        .chain(postgres.as_ref().map(postgres::Listener::url))
        .collect();
    let queries = tokio::spawn(PersistentQueries::run(Arc::clone(&server)));
    tracing::info!("The SQL server is ready at {}", addresses.join(" and "));

    let work = async {
        tokio::select! {
            () = postgres::serve(postgres, &server) => Ok(()),
            error = server.commands.failure() => Err(format!("the command topic: {error}")),
            () = process::shutdown() => Ok(()),
        }
    };
    let scraped = Arc::clone(&server);
    let ended = http
        .serve(rest::routes(&server), move || scraped.metrics(), work)
        .await;
    server.persistent.stop();
    _ = queries.await;
    ended
}

impl Server {
    /// Creates the SQL server: opens its command topic, sets up its Kafka clients and starts its
    /// processing log.
    async fn open(
        config: ServerConfig,
        cluster: Arc<Cluster>,
        advertised: Endpoint,
        authority: String,
        pool: Handle,
    ) -> Result<Arc<Self>, String> {
        let topic = topics::of_commands(&config.service_id);
        let kafka = &config.kafka;
        let mut state =
            ottla_state_topic::Config::from_keys(kafka, &topic, &topics::COMMAND_SETTINGS)?;
        state.replication_factor = config.replicas.unwrap_or(state.replication_factor);

        let commands = SharedState::open(
            state,
            Dialer::of_program(kafka)?,
            CommandTopicState::default(),
        )
        .await;
        let commands = commands.map_err(|error| error.to_string())?;
        let clients = Clients::new(scan::with_consumer_settings(
            ottla_kafka::Config::from_keys(kafka),
        ));
        clients.admin().map_err(|error| error.message)?;

        let (log, entries) = ProcessingLog::new(&config.log);
        let server = Arc::new(Self {
            persistent: PersistentQueries::new(&config, pool, &commands.cluster_id(), &authority)?,
            transient: TransientQueries::new(&config),
            windows: WindowCache::new(),
            config,
            cluster,
            clients,
            commands,
            log,
            authority,
            advertised,
        });
        processing_log::start(&server, entries)
            .await
            .map_err(|error| format!("the processing log: {error}"))?;
        Ok(server)
    }

    /// Returns a context that acts as the server's own user.
    pub(crate) fn own_context(&self) -> Context {
        Context {
            service_id: self.config.service_id.clone(),
            clients: Arc::clone(&self.clients),
            registry: self.config.registry.clone().map(|registry| registry as _),
            catalog: Arc::clone(&self.commands.read().catalog),
            memory_bytes_max: self.config.memory_bytes_max,

            access: None,
        }
    }

    /// Returns a context that runs statements on behalf of `caller`. `login` is the `Authorization`
    /// header of the caller's request.
    pub(crate) fn context(
        self: &Arc<Self>,
        caller: Caller,
        login: Option<&HeaderValue>,
    ) -> Context {
        let mut context = self.own_context();
        let mut headers = HeaderMap::new();
        // ACLs go by the caller's address, and Connect lets only a caller on its machine name any
        // file.
        if self.cluster.has_logins() || caller.local().is_none() {
            headers.extend(
                HeaderValue::try_from(caller.forwarded()).map(|value| (header::FORWARDED, value)),
            );
        }

        if self.cluster.has_logins() {
            context.clients =
                Clients::new(self.clients.config.clone().with_dialer(caller.dialer()));
            headers.extend(login.map(|login| (header::AUTHORIZATION, login.clone())));
            context.registry = self
                .config
                .registry
                .as_ref()
                .map(|registry| Arc::new(registry.for_caller(headers.clone())) as _);
        }

        Context {
            access: Some(ServerAccess {
                server: Arc::clone(self),
                caller,
                headers,
            }),
            ..context
        }
    }

    /// Updates `context` to the latest SQL catalogue. First waits, for at most `CATCH_UP_PATIENCE`,
    /// to read other servers' changes from the command topic.
    pub(crate) async fn refresh(&self, context: &mut Context) {
        _ = tokio::time::timeout(CATCH_UP_PATIENCE, self.commands.catch_up()).await;
        context.catalog = Arc::clone(&self.commands.read().catalog);
    }

    /// Returns the server's query and error metrics in the Prometheus text format.
    fn metrics(&self) -> String {
        let catalog = Arc::clone(&self.commands.read().catalog);
        let paused = catalog.queries().filter(|query| query.is_paused).count();
        let failed = catalog
            .queries()
            .filter(|query| !query.is_paused && self.persistent.has_failed(&query.id))
            .count();
        let running = catalog.queries().count() - paused - failed;
        let by_state = [("RUNNING", running), ("PAUSED", paused), ("ERROR", failed)];
        let by_state =
            by_state.map(|(state, count)| (vec![("state", state.to_owned())], count as f64));
        let mut metrics = Metrics::default();
        let (pushes, bounded, started) = self.transient.counts();
        let errors = self.log.count() as f64;
        let dropped = self.log.dropped_count() as f64;
        metrics.gauges(
            "ottla_sql_persistent_queries",
            "Persistent queries by their state here.",
            by_state,
        );

        metrics.gauge(
            "ottla_sql_push_queries",
            "Push queries and PRINT statements that run.",
            pushes as f64,
        );
        metrics.gauge(
            "ottla_sql_bounded_queries",
            "Bounded queries that run.",
            bounded as f64,
        );
        metrics.counter(
            "ottla_sql_queries_total",
            "Push and bounded queries started.",
            started as f64,
        );

        metrics.counter(
            "ottla_sql_record_errors_total",
            "Skipped records and failed expressions.",
            errors,
        );
        metrics.counter(
            "ottla_sql_processing_log_dropped_total",
            "Errors left out of the log.",
            dropped,
        );
        self.persistent.collect_metrics(&mut metrics);
        metrics.into_text()
    }
}
