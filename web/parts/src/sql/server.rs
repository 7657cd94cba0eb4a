//! [`Server`]: keeps the catalogue's persistent queries running, each on one thread of Streams.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicI64, Ordering};
use std::sync::{Arc, Mutex};

use ottla_base::rng::Rng;
use ottla_base::time::{Instant, Now};
use ottla_base::tree::IntoTree as _;
use ottla_client::{ConsumerRecord, LinkEffect, LinkEvent, SessionConfig, Target};
use ottla_playground::parts::Process;
use ottla_sql::catalog::{Catalog, PersistentQuery, Widening};
use ottla_sql::command::Command;
use ottla_sql::run::{Environment, Incident, Lookup, Materialization};
use ottla_sql::topics::SERVICE_ID_DEFAULT;
use ottla_state_topic::{Barrier, Record, StateTopic};
use ottla_streams::runtime::StreamThread;
use ottla_streams::state::InMemory;
use ottla_streams::{State, StreamsConfig, Wait};
use ottla_tools::{ToolCx, ToolEvent};

use super::admin::{Admin, AdminRequest};
use super::clients::{self, Client, Links};
use super::scan::Offsets;
use super::{BOOTSTRAP, PORT};
use crate::{earliest, locked};

/// The pause before a failed query starts again.
const BACKOFF_MS: i64 = 10_000;
/// The interval between checks for backoffs that have ended.
const LOOK_MS: i64 = 100;
/// A building query takes over its table once it has had no lag for so long in all. One thread
/// runs all its tasks, and a record on its way between two of them is in no lag until its commit.
const CAUGHT_UP_US: u64 = 2_000_000;

/// The playground's SQL server, which keeps the catalogue's persistent queries running.
#[derive(Clone, Debug)]
pub(super) struct Server {
    pub(super) state: ServerState,
    pub(super) catalog: Arc<Catalog>,
    commands: StateTopic,
    loaded: Barrier,
    admin: Admin,
    /// The state of each query, by its id.
    slots: BTreeMap<String, QuerySlot>,
    runs: u32,
    links: Links,
    rng: Rng,
    now: Now,
    is_stopping: bool,
    exit_code: Option<i32>,
}

/// The status of the playground's SQL server, as the SQL prompt sees it: whether it is ready, how
/// far it has applied the command topic, and which queries have failed.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct ServerState {
    pub(super) is_ready: bool,
    /// The version of the command topic that the running queries are in line with.
    pub(super) settled: i64,
    /// The error of each query that has failed and has not run since, by its id.
    pub(super) failures: BTreeMap<String, String>,
    /// What each running query waits for, with the query's id.
    pub(super) waits: BTreeSet<(String, Wait)>,
}

/// The playground SQL server's state for one persistent query: its running instance, if any, and
/// the earliest time to restart it.
#[derive(Clone, Debug)]
struct QuerySlot {
    application_id: String,
    run: Option<Run>,
    not_before: Instant,
}

/// One execution of a persistent query on a Streams thread.
#[derive(Clone, Debug)]
struct Run {
    client: Client,
    revision: u64,
    /// The version of the command topic by which the thread knows the queries upstream of it.
    upstream_version: i64,
    thread: Thread,
    table: Option<Materialization>,
    /// State shared by all copies of a run and its topology's closures. So each tick sets it, and
    /// moves out the results that must last.
    outside: Arc<SimulatedEnvironment>,
    sequence: Arc<AtomicI64>,
    next_number: i64,
    /// The wider columns that the query is stopping for.
    widening: Option<Widening>,
    /// The time that a building query has spent without lag, and when that was last added to.
    without_lag_us: u64,
    ticked_at: Instant,
}

/// A stream thread that runs a persistent query in the playground's SQL server.
#[derive(Debug)]
struct Thread(StreamThread);

/// The environment in which the playground's SQL queries run. It supplies the simulated time, and
/// collects the incidents that the queries log.
#[derive(Debug, Default)]
pub(super) struct SimulatedEnvironment {
    now_ms: AtomicI64,
    incidents: Mutex<Vec<Incident>>,
}

impl SimulatedEnvironment {
    /// Creates the `Environment` in which a playground SQL query runs. Also returns a handle for
    /// setting the query's clock and reading the processing errors that it logs.
    pub(super) fn environment(now_ms: i64, seed: u64) -> (Arc<Self>, Environment) {
        let outside = Arc::new(Self {
            now_ms: now_ms.into(),
            ..Self::default()
        });
        let clock = outside.clone();
        let log = outside.clone();
        let environment = Environment {
            registry: None,
            now_ms: Arc::new(move || clock.now_ms.load(Ordering::Relaxed)),
            seed,
            log: Arc::new(move |incident| locked(&log.incidents).push(incident)),
        };
        (outside, environment)
    }

    /// Runs `work` with the query's clock set to `now_ms`. Returns the record processing problems
    /// logged since the last call.
    pub(super) fn run_at(&self, now_ms: i64, work: impl FnOnce()) -> Vec<Incident> {
        self.now_ms.store(now_ms, Ordering::Relaxed);
        work();
        std::mem::take(&mut locked(&self.incidents))
    }
}

impl Server {
    /// Creates the playground's SQL server, which begins by replaying its command topic.
    pub(super) fn new(mut rng: Rng) -> Self {
        let bootstrap = Target::parse_list(BOOTSTRAP).unwrap_or_default();
        let session = SessionConfig {
            bootstrap,
            client_id: "ottla-sql".into(),
            ..SessionConfig::default()
        };
        let mut commands = clients::open_commands(session.clone(), false, rng.fork());
        Self {
            state: ServerState::default(),
            catalog: Arc::default(),
            loaded: commands.catch_up(),
            commands,
            admin: Admin::new(session),
            slots: BTreeMap::new(),
            runs: 0,
            links: Links::default(),
            rng,
            now: Now::default(),
            is_stopping: false,
            exit_code: None,
        }
    }

    /// Reads the rows of a persistent query's table from its state stores. Returns `None` unless
    /// the query is running and this server has the stores of all its partitions.
    pub(super) fn stored_rows(&self, query: &str) -> Option<Vec<ConsumerRecord>> {
        let Run {
            thread: Thread(thread),
            table: Some(table),
            ..
        } = self.slots.get(query)?.run.as_ref()?
        else {
            return None;
        };

        thread
            .share_of(table.store())
            .ok()
            .filter(|share| share.count > 0 && share.partitions.len() == share.count)?;
        let mut lookup = Lookup::default();
        let mut records = Vec::new();
        while !lookup.is_done() {
            records.extend(table.records(thread.stores(), &mut lookup).ok()?);
        }
        Some(records)
    }

    /// Returns the next offset that a persistent query will process in each of its input
    /// partitions. The result is empty if the query is not running.
    pub(super) fn positions(&self, query: &str) -> Offsets {
        let Some(Run {
            thread: Thread(thread),
            ..
        }) = self.slots.get(query).and_then(|slot| slot.run.as_ref())
        else {
            return Offsets::new();
        };

        let of_task = |task: ottla_streams::TaskId| {
            thread
                .positions(task)
                .into_iter()
                .flatten()
                .map(move |(topic, next)| {
                    (
                        ottla_base::ids::TopicPartition::new(topic, task.partition),
                        next,
                    )
                })
        };
        thread.tasks().into_keys().flat_map(of_task).into_map()
    }

    /// Routes a network event to the client that owns its connection: the admin client, the command
    /// topic's client or a running query.
    fn receive(&mut self, event: LinkEvent) {
        match self.links.receive(event) {
            Some((Client::Admin, event)) => self.admin.session().handle(self.now.monotonic, event),
            Some((Client::Commands, event)) => self.commands.receive(event),
            Some((client, event)) => {
                let mut runs = self.slots.values_mut().flat_map(|slot| &mut slot.run);
                if let Some(run) = runs.find(|run| run.client == client) {
                    run.thread.0.receive(event);
                }
            }
            None => {}
        }
    }

    /// Starts and stops persistent queries to match the catalogue, and advances those that run.
    /// Once a dropped query has stopped, requests the deletion of its group and internal topics.
    fn tick_queries(&mut self, cx: &mut ToolCx<'_>) {
        let catalog = self.catalog.clone();
        let mut slots = std::mem::take(&mut self.slots);
        for query in catalog.queries() {
            slots.entry(query.id.clone()).or_insert_with(|| QuerySlot {
                application_id: query.application_id(SERVICE_ID_DEFAULT),
                run: None,
                not_before: Instant(0),
            });
        }

        slots.retain(|id, slot| {
            let wanted = catalog
                .query(id)
                .filter(|query| !query.is_paused && !self.is_stopping);
            if let Err(cause) = self.tick_query(cx, id, slot, wanted) {
                cx.output.stderr += &format!("ERROR {id} has failed: {cause}\n");
                self.state.failures.insert(id.clone(), cause);
                slot.not_before = cx.now.monotonic.plus_ms(BACKOFF_MS);
            }

            let stays = slot.run.is_some() || catalog.query(id).is_some();
            if !stays {
                self.state.failures.remove(id);
                self.admin.session().refresh_soon(cx.now.monotonic);
                self.admin
                    .push(AdminRequest::DeleteGroup(slot.application_id.clone()));
                self.admin.push(AdminRequest::DeleteTopicsOf(format!(
                    "{}-",
                    slot.application_id
                )));
            }
            stays
        });

        self.state.waits.clear();
        for (id, slot) in &slots {
            let waits = slot.run.iter().flat_map(|run| run.thread.0.waits());
            self.state
                .waits
                .extend(waits.map(|wait| (id.clone(), wait)));
        }

        self.slots = slots;
        if self
            .threads()
            .all(|thread| thread.state() != State::Closing)
            && self.are_removed_queries_stopped()
        {
            self.state.settled = self.commands.version();
        }
    }

    /// Tells whether the server has finished stopping all queries that were removed from the
    /// catalogue.
    fn are_removed_queries_stopped(&self) -> bool {
        self.slots.keys().all(|id| self.catalog.query(id).is_some())
    }

    /// Iterates over the stream threads of the running persistent queries.
    fn threads(&self) -> impl Iterator<Item = &StreamThread> {
        self.slots
            .values()
            .flat_map(|slot| &slot.run)
            .map(|run| &run.thread.0)
    }

    /// Drives the persistent query `id`, whose stream thread `slot` holds, starting the thread when
    /// due. `wanted` is the query's current definition. The thread is closed if the definition has
    /// changed or is `None`.
    fn tick_query(
        &mut self,
        cx: &mut ToolCx<'_>,
        id: &str,
        slot: &mut QuerySlot,
        wanted: Option<&PersistentQuery>,
    ) -> Result<(), String> {
        if let Some(query) = wanted
            && slot.run.is_none()
            && !self.commands.is_appending()
            && slot.not_before <= cx.now.monotonic
        {
            slot.run = Some(self.start(query)?);
        }

        let Some(run) = &mut slot.run else {
            return Ok(());
        };
        let thread = &mut run.thread.0;
        if wanted.map(|query| query.revision) != Some(run.revision)
            && thread.state() != State::Closing
        {
            thread.close();
        }

        if let Some(query) = wanted
            && run.upstream_version != self.commands.version()
        {
            run.upstream_version = self.commands.version();
            thread.set_upstream(&self.catalog.upstream_of(query, SERVICE_ID_DEFAULT));
        }

        run.sequence.store(run.next_number, Ordering::Relaxed);
        let incidents = run
            .outside
            .run_at(cx.now.wall, || thread.tick(cx.now, cx.compressors));
        run.next_number = run.sequence.load(Ordering::Relaxed);
        for incident in incidents {
            match incident {
                Incident::TooNarrow(widening) => run.widening = Some(widening),
                _ => cx.output.stderr += &format!("WARN {id}: {incident}\n"),
            }
        }
        cx.output.stdout.extend(
            thread
                .take_events()
                .iter()
                .map(|event| format!("INFO {id}: {event}\n")),
        );

        self.links.send(run.client, thread.take_effects());
        if thread.state() == State::Running {
            self.state.failures.remove(id);
        }

        let before = std::mem::replace(&mut run.ticked_at, cx.now.monotonic);
        if wanted.is_some_and(PersistentQuery::is_building)
            && thread.state() == State::Running
            && thread.metrics().values().all(|task| task.lag == 0)
        {
            run.without_lag_us += cx.now.monotonic.0 - before.0;
            if run.without_lag_us >= CAUGHT_UP_US {
                self.append(id, "switch", self.catalog.switch(id).as_slice());
            }
        }

        let Some(outcome) = thread.outcome() else {
            return Ok(());
        };
        let widening = slot.run.take().and_then(|run| run.widening);
        if let Some(widening) = widening
            && self.widen(id, &widening)?
        {
            cx.output.stdout += &format!("INFO {id}: the columns are widened, since {widening}\n");
            slot.not_before = cx.now.monotonic.plus_ms(LOOK_MS);
            return Ok(());
        }
        outcome.map_err(|error| error.to_string())
    }

    /// Begins to write the commands that widen the query `id`. Returns false if there are none. If
    /// they are not written, the query stops at the same record again.
    fn widen(&mut self, id: &str, widening: &Widening) -> Result<bool, String> {
        let commands = self.catalog.widen(id, widening, &BTreeSet::new());
        let commands = commands.map_err(|error| error.to_string())?;
        self.append(id, "widen", &commands);
        Ok(!commands.is_empty())
    }

    /// Begins to write `commands` about the query `id`, unless others are being written.
    fn append(&mut self, id: &str, verb: &str, commands: &[Command]) {
        if !commands.is_empty() && !self.commands.is_appending() {
            let key = format!("query/`{id}`/{verb}");
            let records =
                (commands.iter()).map(|command| Record::new(key.clone(), command.to_bytes()));
            let version = self.commands.version();
            self.commands.take_outcome();
            self.commands
                .append(self.now.monotonic, version, records.collect());
        }
    }

    /// Builds the topology and the Streams thread of a persistent query.
    fn start(&mut self, query: &PersistentQuery) -> Result<Run, String> {
        let (outside, environment) =
            SimulatedEnvironment::environment(self.now.wall, self.rng.next_u64());
        let mut job = query
            .build(&environment)
            .map_err(|error| error.to_string())?;
        job.topology
            .set_upstream(self.catalog.upstream_of(query, SERVICE_ID_DEFAULT));

        // Without a cache each change of a table reaches its topic at once.
        let base = StreamsConfig::default()
            .set("bootstrap.servers", BOOTSTRAP)
            .set("statestore.cache.max.bytes", 0);
        let config = query
            .streams_config(SERVICE_ID_DEFAULT, base)
            .set("num.stream.threads", 1);
        let storage = Arc::new(InMemory::default());
        let threads = StreamThread::of_instance(
            job.topology,
            &config,
            self.rng.uuid(),
            storage,
            &mut self.rng,
        );

        self.runs += 1;
        Ok(Run {
            client: Client::Run(self.runs),
            revision: query.revision,
            upstream_version: self.commands.version(),
            thread: Thread(threads.map_err(|error| error.to_string())?.remove(0)),
            table: job.table,
            outside,
            next_number: job.sequence.load(Ordering::Relaxed),
            sequence: job.sequence,
            widening: None,
            without_lag_us: 0,
            ticked_at: self.now.monotonic,
        })
    }
}

impl Process for Server {
    fn fork(&self) -> Box<dyn Process> {
        Box::new(self.clone())
    }

    fn class(&self) -> &'static str {
        "KsqlServerMain"
    }

    fn handle(&mut self, cx: &mut ToolCx<'_>, event: ToolEvent) {
        self.now = cx.now;
        match event {
            ToolEvent::Link(event) => self.receive(event),
            ToolEvent::Interrupt => self.is_stopping = true,
            ToolEvent::Line(_) | ToolEvent::EndOfInput | ToolEvent::Tick => {}
        }

        clients::replay(cx, &mut self.commands, &mut self.catalog);
        if !self.state.is_ready && self.commands.has_passed(self.loaded) {
            self.state.is_ready = true;
            cx.output.stdout +=
                &format!("INFO The server is ready for ksql http://localhost:{PORT}\n");
        }

        if self.state.is_ready {
            self.tick_queries(cx);
        }
        cx.output.stderr.extend(
            self.admin
                .tick(cx.now.monotonic)
                .err()
                .map(|cause| format!("WARN {cause}\n")),
        );
        self.links
            .send(Client::Commands, self.commands.take_effects());
        self.links
            .send(Client::Admin, self.admin.session().take_effects());

        if let Some(error) = self.commands.failure() {
            cx.output.stderr += &format!("ERROR The command topic: {error}\n");
            self.exit_code = Some(1);
        } else if self.is_stopping && self.threads().next().is_none() {
            self.exit_code = Some(0);
        }
    }

    fn deadline(&self) -> Option<Instant> {
        let look = (!self.slots.is_empty() || !self.admin.is_idle())
            .then(|| self.now.monotonic.plus_ms(LOOK_MS));
        let own = [self.commands.deadline(), self.admin.deadline(), look];
        earliest(
            self.now,
            self.threads().map(StreamThread::deadline).chain(own),
        )
    }

    fn take_effects(&mut self) -> Vec<LinkEffect> {
        std::mem::take(&mut self.links.effects)
    }

    fn exit_code(&self) -> Option<i32> {
        self.exit_code
    }
}

impl Clone for Thread {
    fn clone(&self) -> Self {
        let copies = StreamThread::fork(std::slice::from_ref(&self.0));
        Self(
            copies
                .expect("the processors of SQL fork, and the stores are in memory")
                .remove(0),
        )
    }
}
