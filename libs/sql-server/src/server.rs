//! `ksql-server-start`: a server's life, and the state that its requests share.

pub(crate) mod config;
mod persistent;
mod processing_log;
pub(crate) mod shares;
pub(crate) mod transient;

use std::fmt::Write as _;
use std::sync::Arc;
use std::time::Duration;

use axum::http::{HeaderMap, HeaderValue, header};
use ottla_http::{Caller, Cluster};
use ottla_kafka::ErrorCode;
use ottla_kafka::admin::NewTopic;
use ottla_link::command::Settings;
use ottla_link::link::Dialer;
use ottla_link::process::interrupted;
use ottla_sql::topics;
use ottla_state_topic::SharedState;

use self::config::ServerConfig;
use self::persistent::Persistent;
use self::processing_log::ProcessingLog;
use self::transient::Transient;
use crate::commands::Commands;
use crate::context::{Access, Clients, Context};
use crate::endpoint::Endpoint;
use crate::error::{Code, Result};
use crate::{postgres, rest, scan};

const PORT_DEFAULT: u16 = 8088;
/// The wait for the other servers' commands before a statement. It goes on without them then.
const CATCH_UP_PATIENCE: Duration = Duration::from_secs(5);
/// The looks at a new topic until the brokers show it, and the pause between them.
const NEW_TOPIC_LOOKS: (usize, Duration) = (200, Duration::from_millis(50));

pub(crate) struct Server {
    pub(crate) config: ServerConfig,
    pub(crate) cluster: Arc<Cluster>,
    /// As the server's own user.
    pub(crate) clients: Arc<Clients>,
    pub(crate) commands: SharedState<Commands>,
    pub(crate) persistent: Persistent,
    pub(crate) transient: Transient,
    pub(crate) log: Arc<ProcessingLog>,
    /// `host:port`, at which the other servers reach this one.
    pub(crate) authority: String,
    /// The way to the other servers, which is the way to this one.
    pub(crate) advertised: Endpoint,
}

pub(crate) fn start(arguments: &[String]) -> Result<(), String> {
    let config = ServerConfig::read(&Settings::read(arguments, 1)?)?;
    // Persistent queries have threads of their own, so that no request waits for a busy one.
    let pool = crate::runtime("sql-queries", Some(config.threads))?;
    let ended = crate::run(serve(config, pool.handle().clone()));
    pool.shutdown_background();
    ended
}

async fn serve(config: ServerConfig, pool: tokio::runtime::Handle) -> Result<(), String> {
    let mut interrupted = std::pin::pin!(interrupted());
    let http = ottla_http::Server::bind(&config.keys, PORT_DEFAULT).await?;
    let postgres = postgres::Listener::bind(&config.keys).await?;
    let urls = http.urls();
    let server = tokio::select! {
        server = Server::open(config, &urls[0], pool) => server?,
        () = &mut interrupted => return Ok(()),
    };
    let host = server.authority.rsplit_once(':').map_or("", |(host, _)| host);
    let http = http.with_name(host).with_error_format(rest::refusal).with_streamed_bodies(&[rest::INSERTS]);
    let scraped = Arc::clone(&server);
    let http = http.serve(Arc::clone(&server.cluster), rest::routes(&server), move || scraped.metrics());
    let addresses: Vec<_> =
        urls.iter().cloned().chain(postgres.as_ref().map(postgres::Listener::url)).collect();
    let queries = tokio::spawn(Persistent::run(Arc::clone(&server)));
    tracing::info!("The SQL server is ready at {}", addresses.join(" and "));
    let ended = tokio::select! {
        () = http => Ok(()),
        () = postgres::serve(postgres, &server) => Ok(()),
        error = server.commands.failure() => Err(format!("the command topic: {error}")),
        () = interrupted => Ok(()),
    };
    server.persistent.stop();
    _ = queries.await;
    ended
}

impl Server {
    async fn open(
        config: ServerConfig,
        url: &str,
        pool: tokio::runtime::Handle,
    ) -> Result<Arc<Self>, String> {
        let (topic, kafka) = (topics::of_commands(&config.service_id), &config.kafka);
        let cluster = Arc::new(Cluster::new(kafka)?);
        let mut state = ottla_state_topic::Config::from_keys(kafka, &topic, &topics::COMMAND_SETTINGS)?;
        state.replication_factor = config.replicas.unwrap_or(state.replication_factor);
        let commands = SharedState::open(state, Dialer::of_program(kafka)?, Commands::default()).await;
        let commands = commands.map_err(|error| error.to_string())?;
        let (advertised, authority) = config.advertised(url)?;
        let clients = Clients::new(scan::for_reading(ottla_kafka::Config::from_keys(kafka)));
        clients.admin().map_err(|error| error.message)?;
        let (log, entries) = ProcessingLog::new(&config.log);
        let server = Arc::new(Self {
            persistent: Persistent::new(&config, pool, &commands.cluster_id(), &authority)?,
            transient: Transient::new(&config),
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

    /// For the server's own work.
    pub(crate) fn own_context(&self) -> Context {
        Context {
            clients: Arc::clone(&self.clients),
            registry: self.config.registry.clone(),
            catalog: Arc::clone(&self.commands.read().catalog),
            memory_bytes_max: self.config.memory_bytes_max,
            access: None,
        }
    }

    /// For a caller, who gave `login` as the header `Authorization`.
    pub(crate) fn context(self: &Arc<Self>, caller: Caller, login: Option<&HeaderValue>) -> Context {
        let (mut context, mut headers) = (self.own_context(), HeaderMap::new());
        if self.cluster.has_logins() {
            context.clients = Clients::new(self.clients.config.clone().with_dialer(caller.dialer()));
            headers.extend(login.map(|login| (header::AUTHORIZATION, login.clone())));
        }
        // Connect lets only a caller on its machine name any file.
        if !caller.is_on_this_machine() {
            headers.insert(header::FORWARDED, HeaderValue::from_static("for=unknown"));
        }
        Context { access: Some(Access { server: Arc::clone(self), caller, headers }), ..context }
    }

    /// Gives a context the catalogue of now, with the changes that other servers have confirmed.
    pub(crate) async fn refresh(&self, context: &mut Context) {
        _ = tokio::time::timeout(CATCH_UP_PATIENCE, self.commands.catch_up()).await;
        context.catalog = Arc::clone(&self.commands.read().catalog);
    }

    /// Ends when the brokers show the topic, whoever has created it.
    pub(crate) async fn create_topic(&self, name: &str, topic: &NewTopic) -> Result {
        match self.clients.admin()?.create_topic_with(topic).await {
            Err(error) if error.code() != Some(ErrorCode::TopicAlreadyExists) => {
                return Err(
                    Code::BadStatement.because(format!("The topic {name} cannot be created: {error}"))
                );
            }
            _ => {}
        }
        let (looks, pause) = NEW_TOPIC_LOOKS;
        for _ in 0..looks {
            if self.clients.topic(name).await.is_ok_and(|topic| topic.is_some()) {
                break;
            }
            tokio::time::sleep(pause).await;
        }
        Ok(())
    }

    fn metrics(&self) -> String {
        let catalog = Arc::clone(&self.commands.read().catalog);
        let paused = catalog.queries().filter(|query| query.is_paused).count();
        let failed =
            catalog.queries().filter(|it| !it.is_paused && self.persistent.has_failed(&it.id)).count();
        let running = catalog.queries().count() - paused - failed;
        let by_state = [("RUNNING", running), ("PAUSED", paused), ("ERROR", failed)];
        let by_state = by_state.map(|(state, count)| (format!("{{state=\"{state}\"}}"), count as u64));
        let one = |count: u64| vec![(String::new(), count)];
        let (pushes, bounded, started) = self.transient.counts();
        let families = [
            ("persistent_queries", "Persistent queries by their state here.", by_state.into()),
            ("push_queries", "Push queries and PRINT statements that run.", one(pushes)),
            ("bounded_queries", "Bounded queries that run.", one(bounded)),
            ("queries_total", "Push and bounded queries that were started.", one(started)),
            (
                "record_errors_total",
                "Records that were skipped, and expressions that failed.",
                one(self.log.count()),
            ),
            (
                "processing_log_dropped_total",
                "Errors that the processing log had no room for.",
                one(self.log.dropped()),
            ),
        ];
        let mut text = String::new();
        for (name, help, samples) in families {
            let kind = if name.ends_with("_total") { "counter" } else { "gauge" };
            _ = writeln!(text, "# HELP ottla_sql_{name} {help}\n# TYPE ottla_sql_{name} {kind}");
            samples.iter().for_each(|(labels, value)| _ = writeln!(text, "ottla_sql_{name}{labels} {value}"));
        }
        text
    }
}
