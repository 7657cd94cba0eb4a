//! Tables whose rows are taken back.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::ops::Range;
use std::rc::Rc;
use std::sync::{Arc, Mutex};

use ottla_base::rng::Rng;
use ottla_base::time::Instant;
use ottla_client::{Destination, Producer, ProducerConfig, ProducerRecord, SessionConfig, Target};
use ottla_node::config::BrokerConfig;
use ottla_protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig,
};
use ottla_protocol::messages::{
    DeleteGroupsRequest, DeleteTopicsRequest, IncrementalAlterConfigsRequest,
};
use ottla_protocol::{Request, Uuid};
use ottla_sim::{ProcessId, SimDisk, World, WorldConfig};
use ottla_streams::runtime::StreamThread;
use ottla_streams::state::InMemory;
use ottla_streams::{Event, KTable, Materialized, Serde, StreamsBuilder, StreamsConfig, Topology};

use crate::faults::process::Process;

type Table = KTable<i32, i64>;

/// The settings with which every change is emitted long before its commit.
const UNCOMMITTED: &[(&str, &str)] = &[
    AT_LEAST_ONCE,
    ("commit.interval.ms", "600000"),
    ("statestore.cache.max.bytes", "0"),
];
const CACHED: &[(&str, &str)] = &[AT_LEAST_ONCE, ("commit.interval.ms", "1000")];
const AT_LEAST_ONCE: (&str, &str) = ("processing.guarantee", "at_least_once");
const EXACTLY_ONCE: (&str, &str) = ("processing.guarantee", "exactly_once_v2");

/// A broker, and an application that makes one table of the tables `left` and `right`.
struct Site {
    world: World<SimDisk, Process>,
    rng: Rng,
    topology: Topology,
    process_id: Uuid,
    /// The storage that all instances use. Without it each begins with empty stores.
    storage: Option<Arc<InMemory>>,
    instance: Option<(ProcessId, Rc<RefCell<StreamThread>>)>,
    /// The last change of each key of the result.
    result: Arc<Mutex<BTreeMap<i32, Option<i64>>>>,
}

impl Site {
    fn new(query: fn(&Table, &Table) -> Table, configure: fn(&mut BrokerConfig)) -> Self {
        Self::with_left_store(Materialized::from("left"), query, configure)
    }

    fn with_left_store(
        store: Materialized,
        query: fn(&Table, &Table) -> Table,
        configure: fn(&mut BrokerConfig),
    ) -> Self {
        let mut world = World::new(WorldConfig::default());
        let mut rng = Rng::from_seed(1);
        let mut broker = ottla_sim::configured(&mut rng, &["./data"], &[]);
        let config = Arc::make_mut(&mut broker);
        config.num_partitions = 1;
        config.transaction_state_log_num_partitions = 2;
        config.topic_defaults.segment_bytes = 1 << 20;
        configure(config);
        world
            .add_host(broker, SimDisk::with_directory("./data"))
            .unwrap();

        let builder = StreamsBuilder::new();
        let left = builder.materialized(store).table::<i32, i64>("left");
        let right = builder.materialized("right").table::<i32, i64>("right");
        let result = Arc::new(Mutex::new(BTreeMap::<i32, Option<i64>>::new()));
        let changes = result.clone();
        query(&left, &right)
            .to_stream()
            .for_each(move |key, value| {
                changes.lock().unwrap().insert(key, value);
            });

        let process_id = rng.uuid();
        let mut site = Self {
            world,
            rng,
            topology: builder.build(),
            process_id,
            storage: None,
            instance: None,
            result,
        };

        // This creates the topics.
        site.write(99..100, None);
        site.pass(3_000);
        site
    }

    fn producer(&mut self) -> Producer {
        let bootstrap = vec![Target {
            host: "localhost".into(),
            port: 9092,
        }];
        let session = SessionConfig {
            bootstrap,
            ..Default::default()
        };
        Producer::new(
            ProducerConfig {
                session,
                ..Default::default()
            },
            self.rng.fork(),
        )
    }

    /// Makes the topic `left` lose its tombstones soon.
    fn compact_left(&mut self) {
        let settings = [
            ("cleanup.policy", "compact"),
            ("delete.retention.ms", "10000"),
            ("min.cleanable.dirty.ratio", "0.01"),
            ("segment.ms", "5000"),
        ];
        let configs = settings.map(|(name, value)| AlterableConfig {
            name: name.into(),
            config_operation: 0,
            value: Some(value.into()),
        });
        let topic = AlterConfigsResource {
            resource_type: 2,
            resource_name: "left".into(),
            configs: configs.into(),
        };

        let request = IncrementalAlterConfigsRequest {
            resources: vec![topic],
            validate_only: false,
        };
        self.send(1, request);
    }

    fn send(&mut self, version: i16, request: impl Request + Send + Sync + 'static) {
        let producer = Rc::new(RefCell::new(self.producer()));
        let process = self.world.spawn(Process::Feeder(producer.clone()));
        self.pass(1_000);
        let now = self.world.now().monotonic;
        producer
            .borrow_mut()
            .session()
            .send(now, &Destination::Any, (version, version), request)
            .unwrap();
        self.world.tell(process, ());
        self.pass(1_000);
    }

    /// Writes rows to both tables.
    fn write(&mut self, keys: Range<i32>, value: Option<i64>) {
        let mut producer = self.producer();
        for (topic, key) in keys.flat_map(|key| [("left", key), ("right", key)]) {
            let record = ProducerRecord {
                topic: topic.into(),
                key: key.serialize().unwrap(),
                value: value.serialize().unwrap(),
                ..Default::default()
            };
            producer.send(self.world.now(), record);
        }

        self.world
            .spawn(Process::Feeder(Rc::new(RefCell::new(producer))));
        self.pass(1_500);
    }

    fn pass(&mut self, ms: i64) {
        self.world.run_until(self.world.now().monotonic.plus_ms(ms));
    }

    /// Starts an instance and lets it catch up. Returns its reports.
    fn start(&mut self, settings: &[(&str, &str)]) -> String {
        let base = StreamsConfig::new("app", "localhost:9092");
        let config = settings
            .iter()
            .fold(base, |config, (key, value)| config.set(key, value));
        let storage = self.storage.clone().unwrap_or_default();
        let threads = StreamThread::of_instance(
            self.topology.clone(),
            &config,
            self.process_id,
            storage,
            &mut self.rng,
        );
        let thread = Rc::new(RefCell::new(threads.unwrap().remove(0)));
        let process = self.world.spawn(Process::Instance {
            thread: thread.clone(),
            frozen_until: Instant(0),
        });
        self.pass(20_000);
        self.instance = Some((process, thread));
        self.reports()
    }

    /// Takes the running instance's reports.
    fn reports(&self) -> String {
        let events = self.instance.as_ref().unwrap().1.borrow_mut().take_events();
        events
            .iter()
            .filter(|event| matches!(event, Event::Skipped(_)))
            .map(Event::to_string)
            .collect()
    }

    fn stop(&mut self) {
        self.instance.as_ref().unwrap().1.borrow_mut().close();
        self.pass(3_000);
        self.kill();
    }

    fn kill(&mut self) {
        self.world.reap(self.instance.take().unwrap().0);
    }

    fn rows(&self) -> Vec<(i32, i64)> {
        self.result
            .lock()
            .unwrap()
            .iter()
            .filter_map(|(key, value)| Some((*key, (*value)?)))
            .collect()
    }
}

fn counted(table: &Table, _: &Table) -> Table {
    table.group_by(|key, value| (*value as i32, *key)).count()
}

#[test]
fn a_grouped_table_subtracts_no_row_twice() {
    let mut site = Site::new(counted, |_| {});
    site.write(0..10, Some(1));
    site.start(CACHED);
    site.stop();
    site.start(&UNCOMMITTED[1..]);
    site.write(0..1, Some(2));
    site.write(1..4, Some(2));
    site.kill();
    assert_eq!(site.start(&[]), "");
    assert_eq!(site.rows(), [(1, 6), (2, 4)]);
}

#[test]
fn a_lone_broker_has_transactions_without_a_setting() {
    let mut site = Site::new(counted, |broker| {
        broker.transaction_state_log_replication_factor = 3;
        broker.transaction_state_log_min_isr = 2;
    });
    site.write(0..10, Some(1));
    assert_eq!(site.start(&[]), "");
    assert_eq!(site.rows(), [(1, 10)]);
}

#[test]
fn an_application_stops_if_the_cluster_has_no_transaction_log() {
    let mut site = Site::new(counted, |broker| {
        // The controller refuses this size, as it would a factor beyond its brokers.
        broker.transaction_state_log_segment_bytes = 1;
    });
    site.write(0..10, Some(1));
    site.start(&[]);
    let outcome = site.instance.as_ref().unwrap().1.borrow().outcome();
    let error = outcome.expect("it has stopped").unwrap_err().to_string();
    assert!(
        error.contains("transaction.state.log.replication.factor"),
        "{error}"
    );
    assert_eq!(site.rows(), []);
}

fn filtered(table: &Table, _: &Table) -> Table {
    table.filter(|_, value| *value > 0)
}

fn joined(left: &Table, right: &Table) -> Table {
    left.join(right, |left, right| left + right)
}

#[test]
fn a_row_that_was_emitted_before_a_kill_is_deleted_after_it() {
    let check = |query: fn(&Table, &Table) -> Table, value: Option<i64>| {
        let mut site = Site::new(query, |_| {});
        site.start(UNCOMMITTED);
        site.write(0..20, Some(1));
        site.pass(2_000);
        assert_eq!(site.rows().len(), 20);
        site.kill();
        site.write(0..20, value);
        site.start(CACHED);
        assert_eq!(site.rows().len(), 0);
    };
    check(|left, _| left.clone(), None);
    check(filtered, Some(0));
    check(joined, None);
}

#[test]
fn outside_a_replay_no_absent_row_is_deleted() {
    let mut site = Site::new(filtered, |_| {});
    site.start(CACHED);
    site.kill();
    site.start(CACHED);
    site.write(0..10, Some(0));
    site.stop();
    site.write(10..20, Some(0));
    site.start(CACHED);
    assert!(site.result.lock().unwrap().is_empty());
}

#[test]
fn a_join_follows_rows_that_change_on_both_sides_between_two_commits() {
    let rows = |query: fn(&Table, &Table) -> Table| {
        let mut site = Site::new(query, |_| {});
        site.write(0..20, Some(1));
        site.start(CACHED);
        site.stop();
        site.write(1..20, None);
        site.start(CACHED);
        site.rows()
    };
    assert_eq!(rows(joined), [(0, 2)]);
    assert_eq!(
        rows(|left, right| counted(&joined(left, right), right)),
        [(2, 1)]
    );
}

#[test]
fn a_join_of_which_only_one_side_has_a_cache_keeps_no_deleted_row() {
    let mut site =
        Site::with_left_store(Materialized::from("left").without_caching(), joined, |_| {});
    site.start(&[("commit.interval.ms", "600000")]);
    site.write(0..20, Some(1));
    site.write(0..20, Some(2));
    site.write(1..20, None);
    site.pass(2_000);
    site.stop();
    assert_eq!(site.rows(), [(0, 4)]);
}

#[test]
fn a_row_that_was_emitted_before_a_kill_is_deleted_after_a_switch_to_exactly_once() {
    let mut site = Site::new(filtered, |_| {});
    site.start(UNCOMMITTED);
    site.write(0..20, Some(1));
    site.pass(2_000);
    site.kill();
    site.write(0..20, None);
    site.start(&[EXACTLY_ONCE, ("commit.interval.ms", "1000")]);
    assert_eq!(site.rows().len(), 0);
}

#[test]
fn a_table_whose_unread_tombstones_were_compacted_away_says_so_and_goes_on() {
    let mut site = Site::new(filtered, |_| {});
    site.compact_left();
    site.write(0..10, Some(1));
    site.start(CACHED);
    site.stop();
    site.write(0..10, None);
    for _ in 0..6 {
        site.pass(6_000);
        site.write(10..11, Some(1));
    }

    assert_eq!(
        site.start(CACHED)
            .matches("may have lost unread deletions")
            .count(),
        1
    );
    assert!(site.rows().contains(&(10, 1)));
}

#[test]
fn a_table_whose_topic_was_created_again_says_so_and_reads_the_new_one() {
    for is_stopped in [false, true] {
        let mut site = Site::new(filtered, |_| {});
        site.write(0..1, Some(1));
        site.start(CACHED);
        if is_stopped {
            site.stop();
        }

        let topic_names = vec!["left".into()];
        site.send(
            5,
            DeleteTopicsRequest {
                topic_names,
                timeout_ms: 5_000,
                ..Default::default()
            },
        );
        site.write(1..2, Some(2));
        site.pass(20_000);

        let reports = if is_stopped {
            site.start(CACHED)
        } else {
            site.reports()
        };

        // Without a disk, the topic's former id was deleted together with its offsets.
        let expected = if is_stopped {
            "left-0 has lost its offset"
        } else {
            "left was created again"
        };
        assert!(reports.contains(expected), "{reports}");
        assert_eq!(site.rows(), [(0, 1), (1, 2)]);
    }
}

#[test]
fn a_stopped_table_without_a_changelog_notices_that_its_topic_was_created_again() {
    let check = |query: fn(&Table, &Table) -> Table, storage: Option<Arc<InMemory>>| {
        let mut site =
            Site::with_left_store(Materialized::from("left").without_logging(), query, |_| {});
        site.storage = storage;
        site.write(0..1, Some(1));
        site.start(CACHED);
        site.stop();

        let topic_names = vec!["left".into()];
        site.send(
            5,
            DeleteTopicsRequest {
                topic_names,
                timeout_ms: 5_000,
                ..Default::default()
            },
        );
        site.write(1..2, Some(2));
        site.pass(20_000);
        assert!(site.start(CACHED).contains("left was created again"));
        site.stop();
        assert_eq!(site.start(CACHED), "");
    };

    // The former id is in the local checkpoint, or in the offset of the other input.
    check(filtered, Some(Arc::default()));
    check(joined, None);
}

#[test]
fn a_table_without_offsets_goes_on_if_its_topic_is_the_same() {
    let mut site = Site::new(filtered, |_| {});
    site.storage = Some(Arc::default());
    site.write(0..1, Some(1));
    site.start(CACHED);
    site.stop();
    site.send(
        2,
        DeleteGroupsRequest {
            groups_names: vec!["app".into()],
        },
    );
    site.write(1..2, Some(2));
    assert!(site.start(CACHED).contains("left-0 has lost its offset"));
    assert_eq!(site.rows(), [(0, 1), (1, 2)]);
}
