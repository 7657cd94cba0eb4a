//! A second instance joins an application that has state, without any fault.

use std::cell::RefCell;
use std::rc::Rc;
use std::sync::Arc;

use ottla_base::rng::Rng;
use ottla_base::time::Instant;
use ottla_client::{Producer, ProducerConfig, ProducerRecord, SessionConfig, Target};
use ottla_node::config::BrokerConfig;
use ottla_sim::{SimDisk, World, WorldConfig};
use ottla_streams::runtime::StreamThread;
use ottla_streams::state::InMemory;
use ottla_streams::*;

use crate::faults::process::Process;

/// In each of two partitions.
const KEYS: i32 = 200;

type Scene = World<SimDisk, Process>;

#[test]
fn a_task_stays_active_while_its_new_instance_warms_up() {
    let (steps, restored) = second_joins(10);
    assert_eq!(steps[..2], [(2, None), (2, Some(Role::Standby))]);
    assert_eq!(
        (steps.last(), restored),
        (Some(&(1, Some(Role::Active))), 0)
    );
}

#[test]
fn a_task_with_little_state_moves_at_once() {
    // The changelog has an offset for each key, and one for a transaction's marker.
    let (steps, restored) = second_joins(KEYS + 1);
    assert_eq!(
        (steps, restored),
        (
            vec![(2, None), (1, None), (1, Some(Role::Active))],
            i64::from(KEYS) + 1
        )
    );
}

/// Each change of the first instance's count of tasks and of the second's role, and the records
/// that the second had to restore while its task was active.
fn second_joins(acceptable_lag: i32) -> (Vec<(usize, Option<Role>)>, i64) {
    let mut world = Scene::new(WorldConfig::default());
    let mut rng = Rng::from_seed(1);
    let broker = BrokerConfig {
        num_partitions: 2,
        ..BrokerConfig::default()
    };
    world
        .add_host(Arc::new(broker), SimDisk::with_directory("./data"))
        .unwrap();
    feed(&mut world, &mut rng);

    let first = instance(&mut world, &mut rng, acceptable_lag);
    world.run_until(world.now().monotonic.plus_ms(30_000));

    let second = instance(&mut world, &mut rng, acceptable_lag);
    let mut steps = Vec::new();
    let until = world.now().monotonic.plus_ms(30_000);
    while world.step(until) {
        steps.push((
            first.borrow().tasks().len(),
            second.borrow().tasks().into_values().next(),
        ));
        steps.dedup();
    }

    let counts = second
        .borrow()
        .stores()
        .key_value::<i32, i64>("counts")
        .unwrap()
        .range(..)
        .unwrap();
    assert_eq!(counts, (0..KEYS).map(|key| (key, 1)).collect::<Vec<_>>());

    let restored = second
        .borrow_mut()
        .take_events()
        .into_iter()
        .filter_map(|event| match event {
            Event::Restoring { start, end, .. } => Some(end - start),
            _ => None,
        });
    (steps, restored.max().unwrap_or(0))
}

fn feed(world: &mut Scene, rng: &mut Rng) {
    let bootstrap = vec![Target {
        host: "localhost".into(),
        port: 9092,
    }];
    let session = SessionConfig {
        bootstrap,
        ..Default::default()
    };
    let mut producer = Producer::new(
        ProducerConfig {
            session,
            ..Default::default()
        },
        rng.fork(),
    );

    for number in 0..2 * KEYS {
        let record = ProducerRecord {
            topic: "input".into(),
            partition: Some(number % 2),
            key: (number / 2).serialize().unwrap(),
            value: Some("x".into()),
            ..Default::default()
        };
        producer.send(world.now(), record);
    }
    world.spawn(Process::Feeder(Rc::new(RefCell::new(producer))));
}

/// The store is in memory, so it is lost if its task is closed between the two roles.
fn instance(world: &mut Scene, rng: &mut Rng, acceptable_lag: i32) -> Rc<RefCell<StreamThread>> {
    let builder = StreamsBuilder::new();
    let store = Materialized::from("counts").in_memory();
    builder
        .stream::<i32, String>("input")
        .group_by_key()
        .materialized(store)
        .count();

    let config = StreamsConfig::new("app", "localhost:9092")
        .set("commit.interval.ms", 1_000)
        .set("acceptable.recovery.lag", acceptable_lag);
    let storage = Arc::new(InMemory::default());
    let mut threads =
        StreamThread::of_instance(builder.build(), &config, rng.uuid(), storage, rng).unwrap();
    let thread = Rc::new(RefCell::new(threads.remove(0)));
    world.spawn(Process::Instance {
        thread: thread.clone(),
        frozen_until: Instant(0),
    });
    thread
}
