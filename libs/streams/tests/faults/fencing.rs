//! Instances without transactions whose requests are delayed.

use std::cell::RefCell;
use std::rc::Rc;
use std::sync::Arc;

use ottla_base::rng::Rng;
use ottla_base::time::{Instant, Now};
use ottla_client::{
    AutoOffsetReset, Consumer, ConsumerConfig, LinkEffect, Producer, ProducerConfig, ProducerRecord,
    SessionConfig, Target,
};
use ottla_log::record::Compressors;
use ottla_node::config::BrokerConfig;
use ottla_sim::{ProcessId, Program, ProgramEvent, SimDisk, World, WorldConfig};
use ottla_streams::runtime::StreamThread;
use ottla_streams::state::InMemory;
use ottla_streams::{Serde, StreamsBuilder, StreamsConfig};

use crate::faults::process::Process;

const OUTPUT: &str = "output";
const CHANGELOG: &str = "app-rows-changelog";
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
        let stalled = self.held.iter().position(|effect| match (effect, self.stalls_at) {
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
}

impl Site {
    /// Returns the site and its first instance, which has committed the value 1.
    fn new() -> (Self, Instance) {
        let mut site = Self { world: World::new(WorldConfig::default()), rng: Rng::from_seed(1) };
        let broker = BrokerConfig { num_partitions: 1, ..BrokerConfig::default() };
        site.world.add_host(Arc::new(broker), SimDisk::with_directory("./data")).unwrap();
        site.write(1);
        let first = site.start();
        (site, first)
    }

    fn pass(&mut self, ms: i64) {
        self.world.run_until(self.world.now().monotonic.plus_ms(ms));
    }

    fn spawn(&mut self, process: Process) -> ProcessId {
        self.world.spawn(Delayed { process, stalls_at: None, held: Vec::new() })
    }

    fn write(&mut self, value: i64) {
        let config = ProducerConfig { session: session(), ..Default::default() };
        let mut producer = Producer::new(config, self.rng.fork());
        let record = ProducerRecord::new("input", value.serialize().unwrap().unwrap()).with_key("key");
        producer.send(self.world.now(), record);
        self.spawn(Process::Feeder(Rc::new(RefCell::new(producer))));
        self.pass(4_000);
    }

    /// Starts an instance, and waits for longer than its predecessor's session.
    fn start(&mut self) -> Instance {
        let builder = StreamsBuilder::new();
        builder.materialized("rows").table::<String, i64>("input").to_stream().to(OUTPUT);
        let config = StreamsConfig::new("app", "localhost:9092")
            .set("commit.interval.ms", 1_000)
            .set("request.timeout.ms", 500_000)
            .set("delivery.timeout.ms", 600_000);
        let storage = Arc::new(InMemory::default());
        let threads =
            StreamThread::of_instance(builder.build(), &config, self.rng.uuid(), storage, &mut self.rng);
        let thread = Rc::new(RefCell::new(threads.unwrap().remove(0)));
        let process = self.spawn(Process::Instance { thread: thread.clone(), frozen_until: Instant(0) });
        self.pass(70_000);
        (process, thread)
    }

    fn stop(&mut self, (_, thread): &Instance) {
        thread.borrow_mut().close();
        self.pass(7_000);
        thread.borrow().outcome().unwrap().unwrap();
    }

    fn stall(&mut self, (process, _): &Instance, api_key: u8, topic: &'static str) {
        self.world.program_mut(*process).unwrap().stalls_at = Some((api_key, topic));
    }

    /// Delivers the request at which an instance has stalled, and nothing after it.
    fn deliver(&mut self, (process, _): &Instance) {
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
        let consumer = Rc::new(RefCell::new(Consumer::assign(config, vec![((topic.into(), 0), None)])));
        self.spawn(Process::Reader(consumer.clone()));
        self.pass(2_000);
        let records = consumer.borrow_mut().poll(usize::MAX);
        records.iter().map(|record| i64::deserialize(record.value.as_deref()).unwrap()).collect()
    }
}

fn session() -> SessionConfig {
    SessionConfig { bootstrap: vec![Target { host: "localhost".into(), port: 9092 }], ..Default::default() }
}

#[test]
fn a_delayed_write_of_a_replaced_instance_overwrites_no_newer_value() {
    for topic in [OUTPUT, CHANGELOG] {
        let (mut site, first) = Site::new();
        site.stall(&first, PRODUCE, topic);
        site.write(2);
        site.start();
        site.write(3);
        site.deliver(&first);
        // The second 2 is the price of the fence.
        assert_eq!(site.values(topic), [1, 2, 2, 3], "{topic}");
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
