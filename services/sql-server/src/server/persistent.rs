//! Keeps the catalogue's queries running on this server's pool of threads.
//!
//! Every server runs every query, and the query's group shares its tasks out among them. One task
//! of tokio watches over each query: it starts it, restarts it after a failure, and cleans up.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};
use std::sync::{Arc, Mutex, PoisonError, RwLock};
use std::time::{Duration, Instant};

use ottla_base::backoff::Backoff;
use ottla_base::tree::IntoTree as _;
use ottla_kafka::ErrorCode;
use ottla_process::panics::{contain, failpoint};
use ottla_process::private;
use ottla_process::tasks::spawn;
use ottla_process::{now_ms, warn_once};
use ottla_service::Metrics;
use ottla_sql::catalog::{PersistentQuery, Widening};
use ottla_sql::run::{Incident, Materialization};
use ottla_state_topic::Record;
use ottla_streams::{
    ErrorKind, Event, KafkaStreams, Stage, State, StreamsConfig, TaskId, TaskMetrics,
};
use tokio::runtime::Handle;
use tokio::sync::{Notify, watch};
use tokio::task::{JoinSet, block_in_place};
use tokio::time::sleep;

use super::config::ServerConfig;
use super::processing_log::ProcessingLog;
use super::{Server, builds, offsets};
use crate::context::environment;
use crate::error::{Error, Result};
use crate::{lock, scan};

const OFFSETS_TOPIC: &str = "ottla.offsets.topic";
const RESTART_BACKOFF: Backoff = Backoff::from_ms(1_000, 60_000);
const WATCH_INTERVAL: Duration = Duration::from_millis(500);
/// A running query tells of its end, unless its thread dies of a second panic.
const RUNNING_WATCH_INTERVAL: Duration = Duration::from_secs(10);
/// The last errors of a query, which `EXPLAIN` shows.
const ERRORS_MAX: usize = 10;
/// A statement waits so long for its query to start or to stop here.
const SETTLE_PATIENCE: Duration = Duration::from_secs(35);
/// The group of a terminated query has to be empty within this time, or its topics stay.
const CLEAN_UP_PATIENCE: Duration = Duration::from_secs(300);

/// The supervisor of the persistent queries on this server.
pub(crate) struct PersistentQueries {
    slots: Mutex<BTreeMap<String, Arc<QuerySlot>>>,
    pool: Handle,
    base: StreamsConfig,
    /// The directory that holds one state directory for each query, and nothing else.
    directory: PathBuf,
    is_stopping: watch::Sender<bool>,
}

/// The state of one persistent query on this server, which outlives its restarts.
#[derive(Default)]
struct QuerySlot {
    instance: RwLock<Option<Instance>>,
    errors: Mutex<VecDeque<(i64, String)>>,
    /// Whether the query has failed and has not run since.
    has_failed: AtomicBool,
    /// The command topic's offset up to which the instance reflects all commands.
    settled: AtomicI64,
    /// The wider columns that the query has stopped for.
    widening: Mutex<Option<Widening>>,
    /// How much of its sources the query has read, while it is building its table.
    percent: Mutex<Option<u8>>,
    /// Wakes the supervisor when a thread of the instance begins to close.
    closing: Notify,
}

/// The running Streams application of a persistent query, with its materialised table if it has
/// one.
pub(crate) struct Instance {
    pub(crate) streams: KafkaStreams,
    pub(crate) table: Option<Materialization>,
}

impl PersistentQueries {
    /// Creates an empty set of queries, with their state directory and base Streams configuration.
    /// `authority` is this server's `host:port`.
    pub(super) fn new(
        config: &ServerConfig,
        pool: Handle,
        cluster_id: &str,
        authority: &str,
    ) -> Result<Self, String> {
        // Two servers on one machine cannot share their stores.
        let default = || {
            // The folder that cannot be created is reported below.
            _ = private::create_default_folder(Path::new("data-sql"));
            Path::new("data-sql").join(authority.replace(':', "-"))
        };
        let root = config
            .kafka
            .get("state.dir")
            .map_or_else(default, PathBuf::from);
        let cluster_id = cluster_id.replace(|letter: char| !letter.is_ascii_alphanumeric(), "_");
        let directory = root.join(format!("sql-{}-{cluster_id}", config.service_id));
        let failed = |error| {
            format!(
                "{}: {}: {error}",
                crate::keys::STATE_DIRECTORY,
                directory.display()
            )
        };
        private::create_folder(&directory).map_err(failed)?;
        // A folder of another user stays as it is.
        _ = private::close(&directory);

        let base = config
            .replicas
            .iter()
            .fold(StreamsConfig::default(), |base, factor| {
                base.set("replication.factor", factor)
            });
        let base = config
            .kafka
            .iter()
            .fold(base, |base, (key, value)| base.set(key, value));
        let base = base
            .set("state.dir", directory.display())
            .set("application.server", authority);
        let base = base.set_default(OFFSETS_TOPIC, "true");
        Ok(Self {
            slots: Mutex::default(),
            pool,
            base,
            directory,
            is_stopping: watch::Sender::new(false),
        })
    }

    /// Keeps the catalogue's persistent queries running on this server. Returns after
    /// [`Self::stop`], when all queries have committed and left their groups.
    pub(super) async fn run(server: Arc<Server>) {
        let this = &server.persistent;
        let mut versions = server.commands.versions();
        let mut watchers = JoinSet::new();
        this.clean_up_leftovers(&server);
        while !*this.is_stopping.borrow() {
            let catalog = Arc::clone(&server.commands.read().catalog);
            for query in catalog.queries() {
                lock(&this.slots)
                    .entry(query.id.clone())
                    .or_insert_with(|| {
                        let slot = Arc::<QuerySlot>::default();
                        watchers.spawn(supervise(
                            Arc::clone(&server),
                            query.clone(),
                            Arc::clone(&slot),
                        ));
                        slot
                    });
            }
            while watchers.try_join_next().is_some() {}
            this.wait_for_change(&mut versions, Duration::MAX).await;
        }
        watchers.join_all().await;
    }

    /// Signals the persistent queries on this server to stop, without waiting for them.
    pub(super) fn stop(&self) {
        self.is_stopping.send_replace(true);
    }

    /// Waits up to `SETTLE_PATIENCE` until this server has started and stopped its queries to match
    /// the current catalogue.
    pub(crate) async fn settle(&self, server: &Server) {
        let started = Instant::now();
        let end = server.commands.read().end;
        let is_settled = || {
            let catalog = Arc::clone(&server.commands.read().catalog);
            let slots = lock(&self.slots);
            catalog.queries().all(|query| slots.contains_key(&query.id))
                && slots
                    .values()
                    .all(|slot| slot.settled.load(Ordering::Acquire) >= end)
        };
        while !is_settled() && started.elapsed() < SETTLE_PATIENCE {
            sleep(Duration::from_millis(5)).await;
        }
    }

    /// Returns whether the query has failed on this server and has not run since.
    pub(crate) fn has_failed(&self, id: &str) -> bool {
        self.slot(id)
            .is_some_and(|slot| slot.has_failed.load(Ordering::Relaxed))
    }

    /// Returns how much of its sources a building query has read, if that is known.
    pub(crate) fn percent_of(&self, id: &str) -> Option<u8> {
        *lock(&self.slot(id)?.percent)
    }

    /// Returns a query's last errors with their times, the newest first.
    pub(crate) fn errors_of(&self, id: &str) -> Vec<(i64, String)> {
        self.slot(id)
            .map(|slot| lock(&slot.errors).iter().cloned().collect())
            .unwrap_or_default()
    }

    /// Calls `read` with the running instance of the persistent query `id`. Returns `None` if the
    /// query is not running on this server. It may block until the query finishes its current tick.
    pub(crate) fn with_instance<T>(
        &self,
        id: &str,
        read: impl FnOnce(&Instance) -> T,
    ) -> Option<T> {
        let slot = self.slot(id)?;
        block_in_place(|| {
            slot.instance
                .read()
                .unwrap_or_else(PoisonError::into_inner)
                .as_ref()
                .map(read)
        })
    }

    /// Returns the metrics of a query's tasks on this server.
    pub(crate) fn metrics_of(&self, id: &str) -> BTreeMap<TaskId, TaskMetrics> {
        self.with_instance(id, |instance| instance.streams.metrics())
            .unwrap_or_default()
    }

    /// Formats a query's counts of errors and late records for `errorStats` in `DESCRIBE`. Returns
    /// `None` if both are zero.
    pub(crate) fn error_stats(&self, log: &ProcessingLog, id: &str) -> Option<String> {
        match (
            log.error_count(id),
            self.metrics_of(id)
                .values()
                .map(|metrics| metrics.late_records)
                .sum::<u64>(),
        ) {
            (0, 0) => None,
            (errors, 0) => Some(format!("{id} on this server: {errors}")),
            (errors, late) => Some(format!(
                "{id} on this server: {errors}; late records of its tasks here: {late}"
            )),
        }
    }

    /// Adds the metrics of all tasks that run here.
    pub(super) fn collect_metrics(&self, metrics: &mut Metrics) {
        let ids: Vec<_> = lock(&self.slots).keys().cloned().collect();
        let tasks: Vec<_> = ids
            .iter()
            .flat_map(|id| self.metrics_of(id).into_iter().map(move |task| (id, task)))
            .collect();
        let samples = |figure: fn(&TaskMetrics) -> u64| {
            tasks.iter().map(move |(id, (task, metrics))| {
                (
                    vec![("query", (*id).clone()), ("task", task.to_string())],
                    figure(metrics) as f64,
                )
            })
        };
        metrics.counters(
            "ottla_sql_task_records_total",
            "Records processed.",
            samples(|metrics| metrics.processed_records),
        );

        metrics.counters(
            "ottla_sql_task_late_records_total",
            "Records that came after their window had closed.",
            samples(|metrics| metrics.late_records),
        );
        metrics.gauges(
            "ottla_sql_task_lag",
            "Offsets that are not processed yet.",
            samples(|metrics| metrics.lag),
        );
    }

    /// Returns the `host:port` of the servers that run a query.
    pub(crate) fn hosts_of(&self, id: &str) -> BTreeSet<String> {
        let hosts = self
            .with_instance(id, |instance| instance.streams.hosts())
            .unwrap_or_default();
        let bracketed = |host: &str| {
            if host.contains(':') {
                format!("[{host}]")
            } else {
                host.to_owned()
            }
        };
        hosts
            .iter()
            .map(|target| format!("{}:{}", bracketed(&target.host), target.port))
            .into_set()
    }

    /// Looks up a persistent query's state on this server, such as its running Streams application
    /// and its recent errors.
    fn slot(&self, id: &str) -> Option<Arc<QuerySlot>> {
        lock(&self.slots).get(id).cloned()
    }

    /// Waits until a new command is read from the command topic, the server stops or `patience` has
    /// passed.
    async fn wait_for_change(&self, versions: &mut watch::Receiver<i64>, patience: Duration) {
        let mut is_stopping = self.is_stopping.subscribe();
        tokio::select! {
            _ = versions.changed() => {}
            _ = is_stopping.wait_for(|is_stopping| *is_stopping) => {}
            () = sleep(patience) => {}
        }
    }

    /// Builds the query's topology and starts it on the pool of query threads.
    fn start(
        &self,
        server: &Server,
        query: &PersistentQuery,
        slot: &Arc<QuerySlot>,
    ) -> Result<Instance, String> {
        let log = Arc::clone(&server.log);
        let id = query.id.clone();
        let registry = server
            .config
            .registry
            .clone()
            .map(|registry| if query.is_restricted { Arc::new(registry.only_of_subjects()) } else { registry } as _);
        let own_slot = Arc::downgrade(slot);
        let environment = environment(registry, move |incident| {
            failpoint("query", &id);
            match (incident, own_slot.upgrade()) {
                (Incident::TooNarrow(widening), Some(slot)) => {
                    *lock(&slot.widening) = Some(widening);
                }
                (incident, _) => log.log_record_error(&id, &incident),
            }
        });
        let mut job = query
            .build(&environment)
            .map_err(|error| error.to_string())?;
        job.topology.set_upstream(upstream_of(server, query));

        let log = Arc::clone(&server.log);
        let id = query.id.clone();
        let slot = Arc::downgrade(slot);
        let has_skipped_output = AtomicBool::new(false);
        let listener = move |event| match (event, slot.upgrade()) {
            (Event::Skipped(error), slot) if error.kind() == ErrorKind::Production => {
                if let Some(slot) = slot
                    && !has_skipped_output.swap(true, Ordering::Relaxed)
                {
                    slot.add_error(format!(
                        "A row was skipped; the processing log has any others: {error}"
                    ));
                }
                log.log_production_error(&id, &error.to_string());
            }
            (Event::Skipped(error), slot) => {
                let message = error_with_advice(&error);
                // These errors affect a whole partition, so the query's status shows them too.
                if let Some(slot) = slot
                    && matches!(error.kind(), ErrorKind::Topology | ErrorKind::Cluster)
                {
                    tracing::warn!("{id}: {message}");
                    slot.add_error(message.clone());
                }
                log.log_record_error(&id, &Incident::Failed { message });
            }
            (Event::StateChanged(State::Running), Some(slot)) => {
                slot.has_failed.store(false, Ordering::Relaxed);
            }
            (Event::StateChanged(State::Closing | State::Closed), Some(slot)) => {
                slot.closing.notify_one();
            }
            (event @ (Event::Waiting(_) | Event::RolledBack(_)), _) => {
                tracing::info!("{id}: {event}");
            }
            _ => {}
        };

        let config = query.streams_config(&server.config.service_id, self.base.clone());
        let streams = KafkaStreams::start_on(&self.pool, job.topology, &config, listener);
        let streams = streams.map_err(|error| error.to_string())?;
        streams.bypass_caches(needs_every_change(server, query));
        Ok(Instance {
            streams,
            table: job.table,
        })
    }

    /// Cleans up after the queries that were terminated while this server was down.
    fn clean_up_leftovers(&self, server: &Arc<Server>) {
        let catalog = Arc::clone(&server.commands.read().catalog);
        let needed = catalog
            .queries()
            .map(|query| query.application_id(&server.config.service_id))
            .into_set();
        let names = std::fs::read_dir(&self.directory)
            .into_iter()
            .flatten()
            .flatten();
        for name in names.filter_map(|entry| entry.file_name().into_string().ok()) {
            if name.starts_with('_') && !needed.contains(&name) {
                spawn(clean_up(Arc::clone(server), name));
            }
        }
    }
}

/// Starts, stops and restarts one query to match the catalogue, and cleans up once it is removed.
async fn supervise(server: Arc<Server>, query: PersistentQuery, slot: Arc<QuerySlot>) {
    let this = &server.persistent;
    let mut versions = server.commands.versions();
    let id = &query.id;
    let mut revision = None;
    let mut failures = 0;
    let mut not_before = Instant::now();
    let mut followed_end = None;
    let saves_offsets = server.config.kafka.get(OFFSETS_TOPIC) != Some("false");
    let mut saver = JoinSet::new();
    let mut switcher = JoinSet::new();
    server.log.track(id);

    loop {
        let (wanted, end) = {
            let commands = server.commands.read();
            (commands.catalog.query(id).cloned(), commands.end)
        };
        let is_stopping = *this.is_stopping.borrow();
        let to_run = wanted
            .as_ref()
            .filter(|query| !query.is_paused && !is_stopping);
        let state = this.with_instance(id, |instance| instance.streams.state());
        let has_ended = state == Some(State::Closed);
        let mut failure = None;
        if revision.is_some() && (has_ended || revision != to_run.map(|query| query.revision)) {
            let ended = revision.take();
            failure = block_in_place(|| slot.replace(None)?.streams.close().err())
                .as_ref()
                .map(error_with_advice);
            let widening = lock(&slot.widening).take();
            if let Some(widening) = widening {
                match widen(&server, id, &widening).await {
                    // Without a change, the next start would stop at the same record.
                    Ok(next) if next == ended => {}
                    Ok(_) => continue,
                    Err(error) => failure = Some(error.message),
                }
            }
        }

        match wanted
            .as_ref()
            .filter(|query| query.is_paused && saves_offsets)
        {
            Some(query) if saver.is_empty() => {
                _ = saver.spawn(offsets::save_periodically(
                    Arc::clone(&server),
                    query.clone(),
                ));
            }
            Some(_) => {}
            None => saver.shutdown().await,
        }

        match to_run.filter(|query| query.is_building()) {
            Some(query) if switcher.is_empty() => {
                let slot = Arc::clone(&slot);
                switcher.spawn(builds::switch_when_built(
                    Arc::clone(&server),
                    query.clone(),
                    move |percent| *lock(&slot.percent) = percent,
                ));
            }
            Some(_) => {}
            None => switcher.shutdown().await,
        }

        if to_run.is_none() {
            // After `RESUME` the user expects an attempt at once.
            failures = 0;
            not_before = Instant::now();
        }

        // Any command may have added or removed a query that writes one of its sources.
        if followed_end.replace(end) != Some(end)
            && let Some(query) = to_run
        {
            this.with_instance(id, |instance| {
                instance.streams.set_upstream(&upstream_of(&server, query));
            });
            this.with_instance(id, |instance| {
                instance
                    .streams
                    .bypass_caches(needs_every_change(&server, query));
            });
        }

        if let Some(query) = to_run
            && revision.is_none()
            && failure.is_none()
            && not_before <= Instant::now()
        {
            let checked = tokio::select! {
                checked = offsets::check_resumable(&server, query) => checked.map_err(|error| error.message),
                () = this.wait_for_change(&mut versions, Duration::MAX) => continue,
            };
            let started = checked.and_then(|()| {
                let started = block_in_place(|| contain(|| this.start(&server, query, &slot)));
                started.unwrap_or_else(|panic| Err(format!("its start has panicked: {panic}")))
            });
            match started {
                Ok(instance) => {
                    (_, revision) = (slot.replace(Some(instance)), Some(query.revision));
                }
                Err(sentence) => failure = Some(sentence),
            }
        }

        if let Some(sentence) = failure {
            if RESTART_BACKOFF.has_recovered(not_before.elapsed()) {
                failures = 0;
            }
            not_before = Instant::now() + RESTART_BACKOFF.count_failure(&mut failures);
            tracing::error!("{id} has failed: {sentence}");
            slot.fail(sentence);
        }

        slot.settled.store(end, Ordering::Release);
        if is_stopping {
            return;
        }
        if wanted.is_none() {
            break;
        }
        let patience = if state == Some(State::Running) && revision.is_some() {
            RUNNING_WATCH_INTERVAL
        } else {
            WATCH_INTERVAL
        };
        tokio::select! {
            () = this.wait_for_change(&mut versions, patience) => {}
            () = slot.closing.notified() => {}
        }
    }

    lock(&this.slots).remove(id);
    server.log.untrack(id);
    spawn(clean_up(
        Arc::clone(&server),
        query.application_id(&server.config.service_id),
    ));
}

/// Has all servers use wider columns in the query `id`, and in those behind it. Returns the query's
/// revision after that.
async fn widen(server: &Server, id: &str, widening: &Widening) -> Result<Option<u64>> {
    let written = server.commands.write(|| async {
        let catalog = Arc::clone(&server.commands.read().catalog);
        let mut incomplete = BTreeSet::new();
        for topic in catalog.sources_of_views() {
            if !scan::spans_without_history(&server.clients, &topic)
                .await?
                .is_empty()
            {
                incomplete.insert(topic);
            }
        }
        let commands = catalog.widen(id, widening, &incomplete)?;
        let records = commands
            .iter()
            .map(|command| Record::new(format!("query/`{id}`/widen"), command.to_bytes()));
        Ok::<_, Error>((records.collect(), ()))
    });
    written.await?;
    server.commands.catch_up().await?;
    tracing::info!("{id}: the columns are widened, since {widening}");
    let commands = server.commands.read();
    Ok(commands.catalog.query(id).map(|query| query.revision))
}

/// Tells whether a persistent SQL query must emit every update of a row, instead of letting its
/// caches merge updates. The server's current catalogue decides.
fn needs_every_change(server: &Server, query: &PersistentQuery) -> bool {
    let catalog = Arc::clone(&server.commands.read().catalog);
    catalog.needs_every_change(query)
}

/// Returns the subtopologies of the persistent queries that feed this query's sources, each with
/// its topics and consumer group.
fn upstream_of(server: &Server, query: &PersistentQuery) -> Vec<Stage> {
    let catalog = Arc::clone(&server.commands.read().catalog);
    catalog.upstream_of(query, &server.config.service_id)
}

/// Formats a persistent query's Streams error for the user. For a partition count mismatch, it adds
/// advice to recreate the query, since a query's plan is fixed to the partition counts at its
/// creation.
fn error_with_advice(error: &ottla_streams::Error) -> String {
    if !error.is_partition_mismatch() {
        return error.to_string();
    }
    format!(
        "{error}. The query was planned for other partitions of its sources. To go on, DROP its \
         stream or table, or TERMINATE an INSERT, and create it again."
    )
}

impl QuerySlot {
    /// Sets or clears the query's running instance, and returns the previous one.
    fn replace(&self, instance: Option<Instance>) -> Option<Instance> {
        std::mem::replace(
            &mut self
                .instance
                .write()
                .unwrap_or_else(PoisonError::into_inner),
            instance,
        )
    }

    /// Marks the query as failed and records the error.
    fn fail(&self, sentence: String) {
        self.has_failed.store(true, Ordering::Relaxed);
        self.add_error(sentence);
    }

    /// Adds an error message, with the current time, to the query's recent errors. At most
    /// `ERRORS_MAX` are kept, each once.
    fn add_error(&self, sentence: String) {
        let mut errors = lock(&self.errors);
        errors.retain(|(_, earlier)| *earlier != sentence);
        errors.truncate(ERRORS_MAX - 1);
        errors.push_front((now_ms(), sentence));
    }
}

/// Deletes the consumer group, internal topics and state directory of a terminated query. The
/// directory is deleted last: while it exists, the server retries the clean-up at its next start.
async fn clean_up(server: Arc<Server>, application_id: String) {
    match delete_from_cluster(&server, &application_id).await {
        Ok(()) => {
            _ = block_in_place(|| {
                std::fs::remove_dir_all(server.persistent.directory.join(&application_id))
            });
        }
        Err(error) => {
            warn_once(&format!(
                "the group and topics of {application_id} were not deleted: {error}"
            ));
        }
    }
}

/// Deletes a query's consumer group, after waiting for it to empty, and then its internal topics.
async fn delete_from_cluster(server: &Server, application_id: &str) -> Result {
    let mut admin = server.clients.admin()?;
    let started = Instant::now();
    // While the group has a member, the brokers would create its topics again.
    while let Err(error) = admin.delete_group(application_id).await {
        match error.code() {
            Some(ErrorCode::GroupIdNotFound) => break,
            Some(ErrorCode::NonEmptyGroup) if started.elapsed() < CLEAN_UP_PATIENCE => {
                sleep(WATCH_INTERVAL).await;
            }
            _ => return Err(error.into()),
        }
    }

    let prefix = format!("{application_id}-");
    for topic in admin
        .list_topics()
        .await?
        .iter()
        .filter(|topic| topic.name.starts_with(&prefix))
    {
        match admin.delete_topic(&topic.name).await {
            Err(error) if error.code() != Some(ErrorCode::UnknownTopicOrPartition) => {
                return Err(error.into());
            }
            _ => {}
        }
    }
    Ok(())
}
