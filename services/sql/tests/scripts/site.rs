//! [`Site`]: a simulated broker with short expiries, and servers that run a catalogue's queries.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::sync::Arc;

use ottla_base::rng::Rng;
use ottla_base::time::Instant;
use ottla_client::producer::{ProducerOptions, TransactionConfig};
use ottla_client::{
    AutoOffsetReset, Consumer, ConsumerConfig, ConsumerRecord, Destination, Producer,
    ProducerConfig, ProducerRecord, SessionConfig, Target,
};
use ottla_protocol::messages::create_topics_request::{
    CreatableTopic, CreatableTopicConfig, CreateTopicsRequest,
};
use ottla_protocol::{Request, Uuid};
use ottla_sim::{ProcessId, SimDisk, World, WorldConfig};
use ottla_sql::Value;
use ottla_sql::catalog::PersistentQuery;
use ottla_sql::command::{Effect, TopicFacts};
use ottla_sql::run::Lookup;
use ottla_streams::runtime::StreamThread;
use ottla_streams::state::InMemory;
use ottla_streams::{Event, StreamsConfig};

use crate::session::{Session, parsed};
use crate::table_faults::bounded;
use crate::table_faults::process::Process;

pub const MINUTE: i64 = 60_000;
pub const HOUR: i64 = 60 * MINUTE;
pub const DAY: i64 = 24 * HOUR;
/// After this time without members a group has lost its offsets, and a changelog its tombstones.
pub const EXPIRY_MS: i64 = MINUTE + 10_000;
pub const EXACTLY_ONCE: (&str, &str) = ("processing.guarantee", "exactly_once_v2");
pub const AT_LEAST_ONCE: (&str, &str) = ("processing.guarantee", "at_least_once");
/// The settings with which a compacted topic soon loses its tombstones.
pub const SHORT_TOMBSTONES: [(&str, &str); 3] = [
    ("delete.retention.ms", "10000"),
    ("min.cleanable.dirty.ratio", "0.01"),
    ("segment.ms", "5000"),
];
const SERVICE_ID: &str = "default_";
/// The pause between two looks of the servers at the catalogue.
const STEP_MS: i64 = 100;
/// A result that has not come by then never comes.
const PATIENCE_MS: i64 = 2 * MINUTE;

pub struct Site {
    world: World<SimDisk, Process>,
    pub rng: Rng,
    pub session: Session,
    servers: [Server; 2],
    feeder: Feeder,
    /// Its transactions are aborted.
    waverer: Feeder,
    /// The settings of Streams in the servers' file.
    pub base: StreamsConfig,
    /// The records that were skipped, late ones too.
    pub skipped: Vec<String>,
    pub failures: Vec<String>,
    pub journal: Vec<String>,
}

#[derive(Default)]
struct Server {
    is_up: bool,
    /// The process id and the stores of each query.
    disk: BTreeMap<String, (Uuid, Arc<InMemory>)>,
    instances: BTreeMap<String, (ProcessId, Rc<RefCell<StreamThread>>)>,
    /// The query of each instance, as it was at its start.
    started: BTreeMap<String, PersistentQuery>,
}

type Feeder = (ProcessId, Rc<RefCell<Producer>>);

fn client() -> SessionConfig {
    SessionConfig {
        bootstrap: vec![Target {
            host: "localhost".into(),
            port: 9092,
        }],
        ..Default::default()
    }
}

impl Site {
    /// Starts the broker and the first server. All queries get these settings.
    pub fn new(seed: u64, settings: &[(&str, &str)]) -> Self {
        let mut world = World::new(WorldConfig {
            seed,
            ..WorldConfig::default()
        });
        let mut rng = Rng::from_seed(seed);
        let mut broker = ottla_sim::configured(&mut rng, &["./data"], &[]);
        let short = Arc::make_mut(&mut broker);
        short.offsets_retention_minutes = 1;
        short.offsets_retention_check_interval_ms = 2_000;
        short.transaction_state_log_num_partitions = 2;
        short.topic_defaults.segment_bytes = 1 << 20;
        short.topic_defaults.flush_messages = i64::MAX;
        world
            .add_host(broker, SimDisk::with_directory("./data"))
            .unwrap();

        let config = ProducerConfig {
            session: client(),
            ..Default::default()
        };
        let transactions = TransactionConfig {
            transactional_id: "w".into(),
            timeout_ms: 60_000,
            uses_kip_890: true,
        };
        let mut spawn = |producer| {
            let producer = Rc::new(RefCell::new(producer));
            (world.spawn(Process::Feeder(producer.clone())), producer)
        };
        let feeder = spawn(Producer::new(config.clone(), rng.fork()));
        let waverer = spawn(Producer::transactional(config, transactions, rng.fork()));
        let mut session = Session::default();
        // `INSERT INTO` would begin at the end.
        let all = [("auto.offset.reset", "earliest")].iter().chain(settings);
        all.for_each(|(key, value)| session.settings.set(key, value).unwrap());

        let base = StreamsConfig::new("unused", "localhost:9092")
            .set("ottla.offsets.topic", true)
            .set("transaction.timeout.ms", 4_000);
        let base = SHORT_TOMBSTONES.iter().fold(base, |base, (key, value)| {
            base.set(&format!("topic.{key}"), value)
        });
        let (servers, skipped, failures, journal) = Default::default();
        let mut site = Self {
            world,
            rng,
            session,
            servers,
            feeder,
            waverer,
            base,
            skipped,
            failures,
            journal,
        };
        site.start(0);
        site.pass(1_000);
        site
    }

    /// Returns a site whose session has no setting.
    pub fn without_settings(seed: u64) -> Self {
        let mut site = Self::new(seed, &[]);
        site.session.settings = Default::default();
        site
    }

    pub fn now(&self) -> i64 {
        self.world.now().wall
    }

    pub fn note(&mut self, event: impl std::fmt::Display) {
        self.journal
            .push(format!("{} {event}", self.world.now().monotonic.0));
    }

    /// Sends a request to the broker, without a look at its response.
    pub fn request(&mut self, versions: (i16, i16), request: impl Request + Send + Sync + 'static) {
        let now = self.world.now().monotonic;
        self.feeder
            .1
            .borrow_mut()
            .session()
            .send(now, &Destination::Any, versions, request)
            .unwrap();
        self.world.tell(self.feeder.0, ());
        self.world.run_until(now.plus_ms(STEP_MS));
    }

    pub fn create_topic(&mut self, name: &str, partitions: i32, configs: &[(&str, &str)]) {
        let config = |(name, value): &(&str, &str)| CreatableTopicConfig {
            name: (*name).into(),
            value: Some((*value).into()),
        };
        let topic = CreatableTopic {
            name: name.into(),
            num_partitions: partitions,
            replication_factor: 1,
            configs: configs.iter().map(config).collect(),
            ..Default::default()
        };
        self.request(
            (4, 7),
            CreateTopicsRequest {
                topics: vec![topic],
                timeout_ms: 1_000,
                ..Default::default()
            },
        );

        self.session.topics.insert(
            name.to_owned(),
            TopicFacts {
                partitions,
                replicas: 1,
                retention_ms: None,
                message_bytes_max: None,
                ..TopicFacts::default()
            },
        );
    }

    /// Runs statements, and returns the id of the last one's query, if it has one.
    pub fn run(&mut self, script: &str) -> String {
        let mut id = String::new();
        for statement in script.split(';').filter(|it| !it.trim().is_empty()) {
            self.note(statement);
            self.session.now_ms = self.world.now().wall;
            let decision = self
                .session
                .run(statement)
                .unwrap_or_else(|error| panic!("{statement}: {error}"));
            for effect in &decision.effects {
                if let Effect::CreateTopic {
                    name,
                    partitions,
                    configs,
                    ..
                } = effect
                {
                    let configs: Vec<_> = configs
                        .iter()
                        .map(|(key, value)| (&**key, &**value))
                        .collect();
                    self.create_topic(name, *partitions, &configs);
                }
            }
            id = decision.query_id.unwrap_or_default();
        }

        self.follow_catalog();
        id
    }

    /// Has the building query `id` take over its table, whether it has caught up or not.
    pub fn switch(&mut self, id: &str) {
        self.note(format_args!("{id} takes over"));
        let command = self.session.catalog.switch(id).unwrap();
        self.session.catalog.replay(&command).unwrap();
        self.follow_catalog();
    }

    fn follow_catalog(&self) {
        for (id, (_, thread)) in self.servers.iter().flat_map(|server| &server.instances) {
            let catalog = &self.session.catalog;
            let Some(query) = catalog.query(id) else {
                continue;
            };
            let mut thread = thread.borrow_mut();
            thread.set_upstream(&catalog.upstream_of(query, SERVICE_ID));
            thread.bypass_caches(catalog.needs_every_change(query));
        }
    }

    /// Declares streams of the columns `k` and `n` and of the time `t`, on topics of their names.
    pub fn streams(&mut self, names: &[&str], partitions: i32, key: &str) {
        for name in names {
            self.run(&format!(
                "CREATE STREAM {name} ({key} k INT, n BIGINT, t BIGINT)
                 WITH (KAFKA_TOPIC='{name}', VALUE_FORMAT='JSON', TIMESTAMP='t', PARTITIONS={partitions})"
            ));
        }
    }

    pub fn write(&mut self, record: ProducerRecord) {
        self.feeder.1.borrow_mut().send(self.world.now(), record);
        self.world.tell(self.feeder.0, ());
    }

    /// Writes records in a transaction that is then aborted.
    pub fn abort(&mut self, records: impl IntoIterator<Item = ProducerRecord>) {
        let (process, producer) = self.waverer.clone();
        assert!(producer.borrow_mut().begin_transaction());
        records
            .into_iter()
            .for_each(|record| _ = producer.borrow_mut().send(self.world.now(), record));
        self.world.tell(process, ());
        self.pass(3 * STEP_MS);
        producer.borrow_mut().abort_transaction();
        self.world.tell(process, ());
        self.pass(3 * STEP_MS);
    }

    /// Starts another producer.
    pub fn producer(
        &mut self,
        config: ProducerConfig,
        options: ProducerOptions,
    ) -> Rc<RefCell<Producer>> {
        let producer = Producer::new(
            ProducerConfig {
                session: client(),
                ..config
            },
            self.rng.fork(),
        );
        let producer = Rc::new(RefCell::new(producer.with_options(options)));
        self.world.spawn(Process::Feeder(producer.clone()));
        producer
    }

    /// Hands a record to a producer of [`Self::producer`].
    pub fn send(&mut self, producer: &RefCell<Producer>, record: ProducerRecord) {
        producer.borrow_mut().send(self.world.now(), record);
        let feeders = self
            .world
            .programs()
            .filter(|(_, it)| matches!(it, Process::Feeder(_)));
        Vec::from_iter(feeders.map(|(id, _)| id))
            .into_iter()
            .for_each(|id| self.world.tell(id, ()));
    }

    pub fn start(&mut self, server: usize) {
        self.note(format_args!("server {server} starts"));
        self.servers[server].is_up = true;
    }

    /// Lets a server commit and leave its groups.
    pub fn stop(&mut self, server: usize) {
        self.note(format_args!("server {server} stops"));
        self.servers[server].is_up = false;
    }

    pub fn kill(&mut self, server: usize, keeps_disk: bool) {
        self.note(format_args!(
            "server {server} is killed; its disk stays: {keeps_disk}"
        ));
        let Server {
            is_up,
            disk,
            instances,
            ..
        } = &mut self.servers[server];
        *is_up = false;
        std::mem::take(instances)
            .into_values()
            .for_each(|(process, _)| self.world.reap(process));
        disk.retain(|_, _| keeps_disk);
    }

    pub fn freeze(&mut self, server: usize, ms: i64) {
        self.note(format_args!("server {server} stands still for {ms} ms"));
        let until = self.world.now().monotonic.plus_ms(ms);
        for (process, _) in self.servers[server].instances.values() {
            if let Some(Process::Instance { frozen_until, .. }) = self.world.program_mut(*process) {
                *frozen_until = until;
            }
        }
    }

    /// Lets time pass, in which the servers follow the catalogue.
    pub fn pass(&mut self, ms: i64) {
        for _ in 0..ms / STEP_MS {
            let started = self.servers.iter().flat_map(|it| it.started.values());
            let all = started.chain(self.session.catalog.queries());
            let all = BTreeMap::from_iter(all.map(|query| (query.id.clone(), query.clone())));
            for query in all.into_values() {
                (0..self.servers.len()).for_each(|server| self.watch_over(server, &query));
            }
            self.world
                .run_until(self.world.now().monotonic.plus_ms(STEP_MS));
            self.world.take_traces();
        }
    }

    fn watch_over(&mut self, server: usize, query: &PersistentQuery) {
        let is_wanted = self.servers[server].is_up
            && !query.is_paused
            && self.session.catalog.query(&query.id).is_some();
        let Some((process, thread)) = self.servers[server].instances.get(&query.id).cloned() else {
            if is_wanted {
                self.start_query(server, query);
            }
            return;
        };

        let mut thread = thread.borrow_mut();
        for event in thread.take_events() {
            self.note(format_args!("{} on {server}: {event}", query.id));
            if let Event::Skipped(error) = event {
                self.skipped.push(error.to_string());
            }
        }

        if let Some(outcome) = thread.outcome() {
            self.failures
                .extend(outcome.err().map(|error| format!("{}: {error}", query.id)));
            self.servers[server].instances.remove(&query.id);
            self.world.reap(process);
        } else if !is_wanted || self.servers[server].started[&query.id].revision != query.revision {
            thread.close();
        }
    }

    fn start_query(&mut self, server: usize, query: &PersistentQuery) {
        let Server {
            disk,
            instances,
            started,
            ..
        } = &mut self.servers[server];
        started.insert(query.id.clone(), query.clone());
        let (id, stores) = disk
            .entry(query.id.clone())
            .or_insert_with(|| (self.rng.uuid(), Arc::default()))
            .clone();
        let mut topology = query.build(&self.session.environment).unwrap().topology;
        topology.set_upstream(self.session.catalog.upstream_of(query, SERVICE_ID));

        let config = query.streams_config(SERVICE_ID, self.base.clone());
        let mut threads =
            StreamThread::of_instance(topology, &config, id, stores, &mut self.rng).unwrap();
        threads[0].bypass_caches(self.session.catalog.needs_every_change(query));
        let thread = Rc::new(RefCell::new(threads.remove(0)));
        let process = self.world.spawn(Process::Instance {
            thread: thread.clone(),
            frozen_until: Instant(0),
        });
        instances.insert(query.id.clone(), (process, thread));
    }

    /// Returns the committed records of a topic.
    pub fn records(&mut self, topic: &str) -> Vec<ConsumerRecord> {
        let partitions: Vec<_> = (0..self.session.topics[topic].partitions)
            .map(|it| ottla_base::ids::TopicPartition::new(topic, it))
            .collect();
        let config = ConsumerConfig {
            session: client(),
            auto_offset_reset: AutoOffsetReset::Earliest,
            read_committed: true,
            fetch_max_wait_ms: 10,
            ..Default::default()
        };
        let starts = partitions.iter().map(|it| (it.clone(), None)).collect();
        let consumer = Rc::new(RefCell::new(Consumer::assign(config, starts)));
        let process = self.world.spawn(Process::Reader(consumer.clone()));
        let mut records = Vec::new();

        while partitions
            .iter()
            .any(|it| consumer.borrow().lag(it) != Some(0))
        {
            self.pass(STEP_MS);
            records.extend(consumer.borrow_mut().poll(usize::MAX));
            self.world.tell(process, ());
        }
        self.world.reap(process);
        records
    }

    /// Runs a bounded query over the topic of one stream or table.
    pub fn rows(&mut self, select: &str) -> Vec<Vec<i64>> {
        let source = |name: &str| self.session.catalog.source(name).unwrap().clone();
        let sources: Vec<_> = parsed(select)
            .relations()
            .iter()
            .map(|it| source(&it.name.text))
            .collect();
        let topics = BTreeSet::from_iter(sources.iter().map(|it| &it.topic));
        let records = Vec::from_iter(topics.into_iter().flat_map(|it| self.records(it)));
        numbers(bounded(select, &sources, &records))
    }

    /// Returns the number of rows of a table in the stores of a server.
    pub fn stored(&self, server: usize, id: &str) -> Option<usize> {
        let table = self
            .session
            .catalog
            .query(id)?
            .build(&self.session.environment)
            .unwrap()
            .table?;
        let thread = self.servers[server].instances.get(id)?.1.borrow();
        table
            .records(thread.stores(), &mut Lookup::default())
            .ok()
            .map(|rows| rows.len())
    }

    /// Waits until a query fails, and checks that its error has these `words`.
    pub fn until_failure(&mut self, words: &str) {
        self.until(|site| {
            site.failures
                .is_empty()
                .then(|| "no query has failed".to_owned())
        });
        assert!(self.failures[0].contains(words), "{:?}", self.failures);
    }

    /// Waits until `difference` finds none, and fails with the last one if that does not happen.
    pub fn until(&mut self, mut difference: impl FnMut(&mut Self) -> Option<String>) {
        let end = self.now() + PATIENCE_MS;
        while let Some(difference) = difference(self) {
            assert!(
                self.now() < end && self.failures.is_empty(),
                "{}\n{:?}\n{difference}",
                self.journal.join("\n"),
                self.failures
            );
            self.pass(2_000);
        }
    }

    pub fn until_rows<const WIDTH: usize>(&mut self, select: &str, expected: &[[i64; WIDTH]]) {
        self.until(|site| {
            let rows = site.rows(select);
            (rows != expected).then(|| format!("{select} gives {rows:?}, not {expected:?}"))
        });
    }
}

/// Returns a record of a stream of [`Site::streams`].
pub fn event(topic: &str, partition: i64, [k, n, t]: [i64; 3]) -> ProducerRecord {
    ProducerRecord::new(topic, format!(r#"{{"K":{k},"N":{n},"T":{t}}}"#))
        .with_partition(partition as i32)
}

/// Turns rows into numbers, with −1 for NULL, and sorts them.
pub fn numbers(rows: Vec<Vec<Value>>) -> Vec<Vec<i64>> {
    let mut rows: Vec<Vec<_>> = rows
        .iter()
        .map(|row| row.iter().map(|it| it.as_i64().unwrap_or(-1)).collect())
        .collect();
    rows.sort_unstable();
    rows
}
