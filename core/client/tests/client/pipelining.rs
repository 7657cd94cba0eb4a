//! The producer with several batches in flight, bounded memory, and topics that it forgets.

use std::collections::BTreeSet;
use std::sync::Arc;

use ottla_base::rng::Rng;
use ottla_protocol::ErrorCode;

use super::brokers::Brokers;
use super::logs::{Fault, Logs};
use super::producing::record;
use ottla_client::producer::{BorrowedRecord, ProducerOptions};
use ottla_client::{DeliveryError, Producer, ProducerConfig, SessionConfig};

fn config() -> ProducerConfig {
    let session = SessionConfig {
        request_timeout_ms: 200,
        ..Brokers::session()
    };
    ProducerConfig {
        session,
        batch_size: 100,
        ..ProducerConfig::default()
    }
}

fn start(
    config: ProducerConfig,
    mut options: ProducerOptions,
    partitions: usize,
) -> (Brokers, Producer, Logs) {
    let mut brokers = Brokers::new(&vec![(1, 1); partitions]);
    brokers.answers_in_order = true;
    options.max_in_flight = Some(10);
    (
        brokers,
        Producer::new(config, Rng::from_seed(1)).with_options(options),
        Logs::default(),
    )
}

#[test]
fn five_batches_of_a_partition_are_in_flight_once_the_broker_knows_the_producer() {
    for (enable_idempotence, answered, expected) in [(true, 0, 1), (true, 1, 5), (false, 1, 1)] {
        let config = ProducerConfig {
            enable_idempotence,
            ..config()
        };
        let (mut brokers, mut producer, mut logs) = start(config, ProducerOptions::default(), 1);
        (0..20).for_each(|_| _ = producer.send(brokers.now(), record("x".repeat(100))));

        let mut requests = 0;
        brokers.pass(&mut producer, 150, |asked| {
            requests += 1;
            logs.produce(asked, (requests > answered).then_some(Fault::LostResponse))
        });
        assert_eq!(requests - answered, expected);
    }
}

#[test]
fn under_any_faults_a_record_is_written_at_most_once_in_order_and_where_its_delivery_says() {
    const FAULTS: [Fault; 7] = [
        Fault::LostRequest,
        Fault::LostResponse,
        Fault::ErrorAfterAppend,
        Fault::Refusal(ErrorCode::NotLeaderOrFollower),
        Fault::Refusal(ErrorCode::NotEnoughReplicas),
        Fault::Refusal(ErrorCode::MessageTooLarge),
        Fault::Refusal(ErrorCode::TopicAuthorizationFailed),
    ];

    for seed in 0..150 {
        let mut rng = Rng::from_seed(seed);
        // The first five pass by themselves, so that every record has to arrive.
        let (faults, retries) = [(5, u32::MAX), (7, u32::MAX), (7, 1)][seed as usize % 3];
        let (mut brokers, mut producer, mut logs) = start(
            ProducerConfig {
                retries,
                ..config()
            },
            ProducerOptions::default(),
            2,
        );
        let mut sent = 0;

        for _ in 0..6 {
            for _ in 0..rng.below(50) {
                producer.send(
                    brokers.now(),
                    record(format!("{sent:04}")).with_partition(i32::from(rng.chance(1, 4))),
                );
                sent += 1;
            }

            let ms = 10 + rng.below(400);
            brokers.pass(&mut producer, ms, |asked| {
                logs.produce(
                    asked,
                    rng.chance(1, 4).then(|| FAULTS[rng.below(faults) as usize]),
                )
            });
        }

        brokers.pass(&mut producer, 3_000, |asked| logs.produce(asked, None));
        let deliveries = producer.take_deliveries();
        assert_eq!(
            (deliveries.len(), producer.buffered_bytes()),
            (sent, 0),
            "seed {seed}"
        );
        assert_eq!(
            deliveries
                .iter()
                .map(|delivery| delivery.id)
                .collect::<BTreeSet<_>>()
                .len(),
            sent
        );

        for delivery in deliveries {
            let Ok(at) = delivery.outcome else {
                assert_eq!(faults, 7, "seed {seed}: {delivery:?}");
                continue;
            };
            let value = logs.values(at.partition).get(at.offset as usize);
            assert_eq!(value, Some(&format!("{:04}", delivery.id.0)), "seed {seed}");
        }

        for values in [logs.values(0), logs.values(1)] {
            assert!(
                values.is_sorted_by(|one, next| one < next),
                "seed {seed}: {values:?}"
            );
        }
    }
}

#[test]
fn a_batch_that_a_deleted_topic_has_refused_never_follows_a_later_one() {
    let (mut brokers, mut producer, mut logs) = start(config(), ProducerOptions::default(), 1);
    producer.send(brokers.now(), record("first".into()));
    brokers.pass(&mut producer, 50, |asked| logs.produce(asked, None));

    // These brokers have no topic ids, so the new topic takes the second of the two batches.
    let mut logs = Logs::default();
    let mut refusal = Some(Fault::Refusal(ErrorCode::UnknownTopicOrPartition));
    let values = ["a", "b"].map(|letter| letter.repeat(100));
    values
        .iter()
        .for_each(|value| _ = producer.send(brokers.now(), record(value.clone())));
    brokers.pass(&mut producer, 3_000, |asked| {
        logs.produce(asked, refusal.take())
    });
    assert_eq!(logs.values(0), &values[1..]);

    let failed = producer
        .take_deliveries()
        .into_iter()
        .filter(|delivery| delivery.outcome.is_err());
    assert_eq!(Vec::from_iter(failed.map(|delivery| delivery.id.0)), [1]);
}

#[test]
fn a_record_waits_for_buffer_memory_until_max_block_ms() {
    let config = ProducerConfig {
        max_block_ms: 500,
        linger_ms: 60_000,
        batch_size: 10_000,
        ..config()
    };
    let options = ProducerOptions {
        buffer_memory: Some(1_000),
        ..Default::default()
    };

    let (mut brokers, mut producer, mut logs) = start(config, options, 1);
    (0..5).for_each(|_| _ = producer.send(brokers.now(), record("x".repeat(400))));
    assert!(!producer.has_room_for(record("x".into()).borrowed()));
    brokers.pass(&mut producer, 1_000, |asked| {
        logs.produce(asked, Some(Fault::LostRequest))
    });

    let failed = producer
        .take_deliveries()
        .into_iter()
        .map(|delivery| (delivery.id.0, delivery.outcome));
    assert!(failed.eq((2..5).map(|id| (id, Err(DeliveryError::TimedOut)))));

    // A record that waits ends the lingering of those before it.
    producer.send(brokers.now(), record("y".repeat(400)));
    brokers.pass(&mut producer, 450, |asked| logs.produce(asked, None));
    assert_eq!((logs.values(0).len(), producer.outstanding()), (2, 1));
}

#[test]
fn a_flush_ends_the_lingering_of_earlier_records_only() {
    let config = ProducerConfig {
        linger_ms: 60_000,
        ..config()
    };
    let (mut brokers, mut producer, mut logs) = start(config, ProducerOptions::default(), 2);
    producer.send(brokers.now(), record("before".into()).with_partition(0));
    let end = producer.flush_sent();
    producer.send(brokers.now(), record("after".into()).with_partition(1));
    assert!(!producer.has_delivered_until(end));
    brokers.pass(&mut producer, 100, |asked| logs.produce(asked, None));
    assert!(producer.has_delivered_until(end) && producer.outstanding() == 1);
}

#[test]
fn a_record_that_joins_a_batch_needs_no_tick() {
    let config = ProducerConfig {
        batch_size: 10_000,
        ..config()
    };
    let (mut brokers, mut producer, mut logs) = start(config, ProducerOptions::default(), 1);
    let record = record("x".into());
    producer.send(brokers.now(), record.clone());
    brokers.pass(&mut producer, 100, |asked| logs.produce(asked, None));
    for needs_tick in [true, false, false] {
        producer.send_borrowed(brokers.now(), record.borrowed());
        assert_eq!(producer.needs_tick(), needs_tick);
        super::brokers::Client::tick(&mut producer, brokers.now());
    }
}

#[test]
fn a_partitioner_chooses_unless_the_record_does_and_may_not_leave_the_topic() {
    let by_length = |record: BorrowedRecord<'_>, _| i32::try_from(record.value?.len()).ok();
    let options = ProducerOptions {
        partitioner: Some(Arc::new(by_length)),
        ..Default::default()
    };
    let (mut brokers, mut producer, mut logs) = start(config(), options, 3);
    for record in [
        record("ab".into()),
        record("ab".into()).with_partition(0),
        record("abc".into()),
    ] {
        producer.send(brokers.now(), record);
    }

    brokers.pass(&mut producer, 100, |asked| logs.produce(asked, None));
    let mut deliveries = producer.take_deliveries();
    deliveries.sort_by_key(|delivery| delivery.id);
    let partitions = deliveries
        .into_iter()
        .map(|delivery| Some(delivery.outcome.ok()?.partition));
    assert_eq!(partitions.collect::<Vec<_>>(), [Some(2), Some(0), None]);
}

#[test]
fn an_idle_topic_is_forgotten_and_its_sequence_is_not() {
    let options = ProducerOptions {
        metadata_max_idle_ms: Some(1_500),
        ..Default::default()
    };
    let (mut brokers, mut producer, mut logs) = start(config(), options, 1);
    for value in ["a", "b"] {
        producer.send(brokers.now(), record(value.into()));
        brokers.pass(&mut producer, 4_000, |asked| logs.produce(asked, None));
        assert_eq!(brokers.metadata_requests.last(), Some(&(Vec::new(), false)));
    }
    assert_eq!(logs.values(0), ["a", "b"]);
}

#[test]
fn a_deleted_topic_is_created_again_only_for_a_record() {
    let options = ProducerOptions {
        metadata_max_idle_ms: Some(300_000),
        ..Default::default()
    };
    let (mut brokers, mut producer, mut logs) = start(config(), options, 1);
    producer.send(brokers.now(), record("a".into()));
    brokers.pass(&mut producer, 100, |asked| logs.produce(asked, None));
    brokers.leaders.clear();
    brokers.pass(&mut producer, 3_000, |asked| logs.produce(asked, None));

    let asked_for_it = brokers
        .metadata_requests
        .iter()
        .filter(|(topics, _)| !topics.is_empty());
    assert!(asked_for_it.map(|(_, creates)| *creates).eq([false, false]));

    producer.send(brokers.now(), record("b".into()));
    brokers.pass(&mut producer, 500, |asked| logs.produce(asked, None));
    assert_eq!(
        brokers.metadata_requests.last(),
        Some(&(vec!["t".to_owned()], true))
    );
}

#[test]
fn the_pause_between_attempts_doubles_up_to_its_limit() {
    let (mut brokers, mut producer, mut logs) = start(config(), ProducerOptions::default(), 1);
    producer.session().set_retry_backoff_max(1_000);
    producer.send(brokers.now(), record("a".into()));
    let mut attempts = 0;
    // At 0.1, 0.3, 0.7, 1.5 and 2.5 s after the first.
    brokers.pass(&mut producer, 3_000, |asked| {
        attempts += 1;
        logs.produce(asked, Some(Fault::Refusal(ErrorCode::NotEnoughReplicas)))
    });
    assert_eq!(attempts, 6);
}
