//! Instances without transactions whose requests are delayed.

use std::cell::RefCell;
use std::rc::Rc;
use std::sync::Arc;

use ottla_base::ids::TopicPartition;
use ottla_base::rng::Rng;
use ottla_base::time::{Instant, Now};
use ottla_client::{
    AutoOffsetReset, Consumer, ConsumerConfig, LinkEffect, Producer, ProducerConfig,
    ProducerRecord, SessionConfig, Target,
};
use ottla_node::config::BrokerConfig;
use ottla_record::Compressors;
use ottla_sim::{ProcessId, Program, ProgramEvent, SimDisk, World, WorldConfig};
use ottla_streams::runtime::StreamThread;
use ottla_streams::state::InMemory;
use ottla_streams::{
    Context, Event, KStream, Processor, Produced, Record, Result, Serde, StoreBuilder,
    StreamsBuilder, StreamsConfig,
};

use crate::faults::process::Process;

const OUTPUT: &str = "output";
const CHANGELOG: &str = "app-rows-changelog";
const REPARTITION: &str = "app-moved-repartition";
const PRODUCE: u8 = 0;
const OFFSET_COMMIT: u8 = 8;

type Instance = (ProcessId, Rc<RefCell<StreamThread>>);

/// A process whose network can stall.
#[derive(Clone, Debug)]
struct Delayed {
    process: Process,
    /// The API key and the topic of the request from which on all effects are held back.
    stalls_at: Option<(u8, &'static str)>,
    held: Vec<LinkEffect>,
}

impl Program for Delayed {
    type Input = ();

    fn handle(&mut self, now: Now, compressors: &Compressors, event: ProgramEvent<()>) {
        self.process.handle(now, compressors, event);
    }

    fn deadline(&self) -> Option<Instant> {
        self.process.deadline()
    }

    fn take_effects(&mut self) -> Vec<LinkEffect> {
        self.held.extend(self.process.take_effects());
        let stalled = self
            .held
            .iter()
            .position(|effect| match (effect, self.stalls_at) {
                (LinkEffect::Send { frame, .. }, Some((api_key, topic))) => {
                    frame[5] == api_key && String::from_utf8_lossy(frame).contains(topic)
                }
                _ => false,
            });
        let count = stalled.unwrap_or(self.held.len());
        self.held.drain(..count).collect()
    }
}

/// A broker, and instances that copy a table with one row.
struct Site {
    world: World<SimDisk, Delayed>,
    rng: Rng,
    build: fn(&StreamsBuilder),
    settings: &'static [(&'static str, &'static str)],
}

impl Site {
    /// Returns the site and its first instance, which has committed the value 1.
    fn new() -> (Self, Instance) {
        Self::with(|builder| rows(builder).to(OUTPUT))
    }

    fn with(build: fn(&StreamsBuilder)) -> (Self, Instance) {
        let mut site = Self {
            world: World::new(WorldConfig::default()),
            rng: Rng::from_seed(1),
            build,
            settings: &[],
        };
        let broker = BrokerConfig {
            num_partitions: 1,
            transaction_state_log_num_partitions: 2,
            transaction_state_log_replication_factor: 1,
            transaction_state_log_min_isr: 1,
            ..BrokerConfig::default()
        };
        site.world
            .add_host(Arc::new(broker), SimDisk::with_directory("./data"))
            .unwrap();
        site.write(1);
        let first = site.start();
        (site, first)
    }

    fn pass(&mut self, ms: i64) {
        self.world.run_until(self.world.now().monotonic.plus_ms(ms));
    }

    fn spawn(&mut self, process: Process) -> ProcessId {
        self.world.spawn(Delayed {
            process,
            stalls_at: None,
            held: Vec::new(),
        })
    }

    fn write(&mut self, value: i64) {
        let config = ProducerConfig {
            session: session(),
            ..Default::default()
        };
        let mut producer = Producer::new(config, self.rng.fork());
        let record =
            ProducerRecord::new("input", value.serialize().unwrap().unwrap()).with_key("key");
        producer.send(self.world.now(), record);
        self.spawn(Process::Feeder(Rc::new(RefCell::new(producer))));
        self.pass(4_000);
    }

    /// Starts an instance, and waits for longer than its predecessor's session.
    fn start(&mut self) -> Instance {
        let instance = self.launch();
        self.pass(70_000);
        instance
    }

    fn launch(&mut self) -> Instance {
        let builder = StreamsBuilder::new();
        (self.build)(&builder);
        let config = StreamsConfig::new("app", "localhost:9092")
            .set("commit.interval.ms", 1_000)
            .set("request.timeout.ms", 500_000)
            .set("delivery.timeout.ms", 600_000);
        let config = self
            .settings
            .iter()
            .fold(config, |config, (key, value)| config.set(key, value));
        let storage = Arc::new(InMemory::default());
        let threads = StreamThread::of_instance(
            builder.build(),
            &config,
            self.rng.uuid(),
            storage,
            &mut self.rng,
        );

        let thread = Rc::new(RefCell::new(threads.unwrap().remove(0)));
        let process = self.spawn(Process::Instance {
            thread: thread.clone(),
            frozen_until: Instant(0),
        });
        (process, thread)
    }

    fn stop(&mut self, instance: &Instance) {
        let (_, thread) = instance;
        thread.borrow_mut().close();
        self.pass(7_000);
        thread.borrow().outcome().unwrap().unwrap();
    }

    fn stall(&mut self, instance: &Instance, api_key: u8, topic: &'static str) {
        let (process, _) = instance;
        self.world.program_mut(*process).unwrap().stalls_at = Some((api_key, topic));
    }

    /// Delivers the request at which an instance has stalled, and nothing after it.
    fn deliver(&mut self, instance: &Instance) {
        let (process, _) = instance;
        let delayed = self.world.program_mut(*process).unwrap();
        assert!(!delayed.held.is_empty());
        delayed.held.truncate(1);
        delayed.stalls_at = None;
        self.world.tell(*process, ());
        self.pass(5_000);
    }

    fn values(&mut self, topic: &'static str) -> Vec<i64> {
        let config = ConsumerConfig {
            session: session(),
            auto_offset_reset: AutoOffsetReset::Earliest,
            ..Default::default()
        };
        let consumer = Rc::new(RefCell::new(Consumer::assign(
            config,
            vec![(
                TopicPartition {
                    topic: topic.into(),
                    partition: 0,
                },
                None,
            )],
        )));
        self.spawn(Process::Reader(consumer.clone()));
        self.pass(2_000);

        let records = consumer.borrow_mut().poll(usize::MAX);
        records
            .iter()
            .map(|record| i64::deserialize(record.value.as_deref()).unwrap())
            .collect()
    }
}

fn rows(builder: &StreamsBuilder) -> KStream<String, Option<i64>> {
    builder
        .materialized("rows")
        .table::<String, i64>("input")
        .to_stream()
}

fn reports(instance: &Instance) -> String {
    let (_, thread) = instance;
    let events = thread.borrow_mut().take_events();
    events
        .iter()
        .filter(|event| matches!(event, Event::Skipped(_)))
        .map(Event::to_string)
        .collect()
}

fn session() -> SessionConfig {
    SessionConfig {
        bootstrap: vec![Target {
            host: "localhost".into(),
            port: 9092,
        }],
        ..Default::default()
    }
}

#[test]
fn a_delayed_write_of_a_replaced_instance_overwrites_no_newer_value() {
    for topic in [OUTPUT, CHANGELOG] {
        let (mut site, first) = Site::new();
        site.stall(&first, PRODUCE, topic);
        site.write(2);
        let second = site.start();
        site.write(3);
        site.deliver(&first);
        // The second 2 is the price of the fence.
        assert_eq!(site.values(topic), [1, 2, 2, 3], "{topic}");
        assert_eq!(reports(&second), "");
    }
}

#[test]
fn a_delayed_fence_overwrites_no_newer_value() {
    let (mut site, first) = Site::new();
    site.world.reap(first.0);
    let second = site.start();
    site.stall(&second, PRODUCE, OUTPUT);
    site.write(2);
    site.start();
    site.write(3);
    site.deliver(&second);
    assert_eq!(site.values(OUTPUT), [1, 2, 2, 2, 3]);
}

#[test]
fn a_clean_stop_repeats_no_record() {
    let (mut site, first) = Site::new();
    site.stop(&first);
    site.start();
    site.write(2);
    assert_eq!(site.values(OUTPUT), [1, 2]);
}

#[test]
fn an_instance_whose_work_is_committed_closes_soon_without_brokers() {
    let (mut site, first) = Site::new();
    site.stall(&first, OFFSET_COMMIT, "input");
    site.stop(&first);
}

#[test]
fn a_topic_that_is_chosen_for_each_row_is_fenced() {
    let (mut site, first) = Site::with(|builder| {
        rows(builder).to(Produced::<String, Option<i64>>::chosen_by(|_| {
            OUTPUT.to_owned()
        }));
    });
    site.stall(&first, PRODUCE, OUTPUT);
    site.write(2);
    site.start();
    site.write(3);
    site.deliver(&first);
    assert_eq!(site.values(OUTPUT), [1, 2, 2, 3]);
}

fn repartitioned(builder: &StreamsBuilder) -> KStream<String, i64> {
    builder
        .stream::<String, i64>("input")
        .named("moved")
        .repartition(None)
}

#[test]
fn the_repartition_topic_of_a_table_is_fenced() {
    let (mut site, first) =
        Site::with(|builder| repartitioned(builder).to_table().to_stream().to(OUTPUT));
    site.stall(&first, PRODUCE, REPARTITION);
    site.write(2);
    site.start();
    site.write(3);
    site.deliver(&first);
    assert_eq!(site.values(OUTPUT).last(), Some(&3));
}

#[test]
fn no_fence_repeats_an_event_in_a_repartition_topic() {
    let (mut site, first) = Site::with(|builder| {
        let counts = repartitioned(builder).group_by_key().count().to_stream();
        counts.to(Produced::<String, Option<i64>>::chosen_by(|_| {
            OUTPUT.to_owned()
        }));
    });
    site.world.reap(first.0);
    site.start();
    site.write(1);
    assert_eq!(site.values(OUTPUT).last(), Some(&2));
}

/// A processor that stores and emits how often it has started.
struct StartCounter;

impl Processor<String, i64> for StartCounter {
    fn init(&mut self, cx: &mut Context<'_, String, i64>) -> Result {
        let key = "starts".to_owned();
        let count = cx
            .key_value_store::<String, i64>("rows")?
            .get(&key)?
            .unwrap_or(0)
            + 1;
        cx.key_value_store::<String, i64>("rows")?
            .put(&key, &count)?;
        cx.forward(Record::new(key, count, cx.wall_clock_time()))
    }

    fn process(&mut self, _: &mut Context<'_, String, i64>, _: Record<String, i64>) -> Result {
        Ok(())
    }
}

#[test]
fn the_writes_of_init_wait_for_the_claim() {
    let (mut site, first) = Site::with(|builder| {
        builder.add_store(StoreBuilder::key_value("rows"));
        builder
            .stream::<String, i64>("input")
            .process(|| StartCounter, &["rows"])
            .to(OUTPUT);
    });
    site.stop(&first);

    let second = site.launch();
    site.stall(&second, OFFSET_COMMIT, "input");
    site.pass(20_000);
    assert_eq!([site.values(OUTPUT), site.values(CHANGELOG)], [[1], [1]]);
    site.start();
    assert_eq!(
        [site.values(OUTPUT), site.values(CHANGELOG)],
        [[1, 2], [1, 2]]
    );
}

#[test]
fn a_fence_expires() {
    let (mut site, first) = Site::new();
    site.world.reap(first.0);
    let second = site.start();
    site.pass(1_200_000);
    site.stop(&second);
    site.start();
    site.write(2);
    assert_eq!(site.values(OUTPUT), [1, 2]);
}

#[test]
fn many_crashes_drop_no_fence_and_raise_no_report() {
    let (mut site, mut instance) = Site::new();
    for _ in 0..17 {
        site.world.reap(instance.0);
        instance = site.start();
    }

    site.write(2);
    assert_eq!(site.values(OUTPUT)[1..], [2; 18]);
    assert_eq!(reports(&instance), "");

    // The partitions take all but one of the next fences for duplicates.
    site.world.reap(instance.0);
    instance = site.start();
    site.write(3);
    assert_eq!(reports(&instance), "");
}

#[test]
fn the_next_record_carries_a_fence_whose_record_was_refused() {
    let (mut site, first) = Site::with(|builder| {
        let padded = |key: String, value: Option<i64>| {
            (
                key.repeat(if value == Some(2) { 400_000 } else { 1 }),
                value,
            )
        };
        rows(builder).map(padded).to(OUTPUT);
    });
    site.world.reap(first.0);
    site.settings = &[
        ("max.request.size", "2000000"),
        ("production.exception.handler", "continue"),
    ];

    let second = site.start();
    site.write(2);
    site.write(3);
    assert_eq!(site.values(OUTPUT), [1, 3, 3]);
    assert!(reports(&second).contains("MESSAGE_TOO_LARGE"));
}
