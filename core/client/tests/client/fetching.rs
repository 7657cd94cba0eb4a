//! Fair fetching within bounded memory, and batches that cannot be read.

use bytes::Bytes;
use ottla_base::ids::TopicPartition;
use ottla_protocol::messages::fetch_response::{FetchableTopicResponse, PartitionData};
use ottla_protocol::messages::{FetchRequest, FetchResponse};
use ottla_protocol::{Message as _, Records};
use ottla_record::BatchOptions;

use super::brokers::{Asked, Brokers, Client};
use super::consuming::{batch, consumer, fetch_offset, fetched, read};
use ottla_client::consumer::ConsumerOptions;
use ottla_client::{Consumer, ConsumerConfig, ConsumerEvent, LinkEvent};

const VALUE_BYTES: usize = 2_000;

fn reader_of(partitions: i32, config: ConsumerConfig) -> Consumer {
    let partitions =
        (0..partitions).map(|partition| (TopicPartition::new("t", partition), Some(0)));
    Consumer::assign(
        ConsumerConfig {
            session: Brokers::session(),
            ..config
        },
        partitions.collect(),
    )
}

/// Every partition has 100 batches of one record. Only the first batch may exceed the limits.
fn serve(asked: &mut Asked) -> Option<Bytes> {
    let request = FetchRequest::decode(&mut asked.body, asked.version).unwrap();
    let mut room = request.max_bytes as usize;
    let mut is_empty = true;
    let partitions = request
        .topics
        .iter()
        .flat_map(|topic| &topic.partitions)
        .map(|wanted| {
            let options = BatchOptions {
                base_offset: wanted.fetch_offset,
                ..BatchOptions::default()
            };
            let mut records = batch(options, &[&"x".repeat(VALUE_BYTES)]);
            if wanted.fetch_offset == 100
                || !is_empty && records.len() > room.min(wanted.partition_max_bytes as usize)
            {
                records.clear();
            }

            room = room.saturating_sub(records.len());
            is_empty = is_empty && records.is_empty();
            let records = Records::Bytes(records.into());
            PartitionData {
                partition_index: wanted.partition,
                high_watermark: 100,
                records,
                ..Default::default()
            }
        });

    let topic = FetchableTopicResponse {
        topic: "t".into(),
        partitions: partitions.collect(),
        ..Default::default()
    };
    (!is_empty).then(|| {
        asked.with(&FetchResponse {
            responses: vec![topic],
            ..Default::default()
        })
    })
}

#[test]
fn partitions_take_turns_whichever_limit_a_response_reaches() {
    let default = ConsumerConfig::default;
    for config in [
        ConsumerConfig {
            max_partition_fetch_bytes: 1_000,
            ..default()
        },
        ConsumerConfig {
            fetch_max_bytes: 5_000,
            ..default()
        },
    ] {
        let mut brokers = Brokers::new(&[(1, 0); 4]);
        let mut consumer = reader_of(4, config);
        let mut fetches = 0;
        let mut counts = [0; 4];
        for _ in 0..20 {
            brokers.pass(&mut consumer, 10, |asked| {
                fetches += 1;
                let response = serve(asked);
                if fetches <= 12 { response } else { None }
            });
            consumer
                .poll(100)
                .iter()
                .for_each(|record| counts[record.partition as usize] += 1);
        }

        assert!(
            counts[0] >= 3 && counts.iter().all(|count| *count == counts[0]),
            "{counts:?}"
        );
    }
}

#[test]
fn fetching_ahead_stops_at_fetch_max_bytes() {
    let mut consumer = reader_of(
        1,
        ConsumerConfig {
            fetch_max_bytes: 10_000,
            ..ConsumerConfig::default()
        },
    );
    Brokers::new(&[(1, 0)]).pass(&mut consumer, 500, serve);
    assert_eq!(consumer.poll(1_000).len(), 10_000 / VALUE_BYTES);
}

/// Three batches; the byte at this index of the second is changed.
fn damaged_log(index: usize, mask: u8) -> Vec<Vec<u8>> {
    let at = |base_offset, value| {
        batch(
            BatchOptions {
                base_offset,
                ..BatchOptions::default()
            },
            &[value],
        )
    };
    let mut log = vec![at(0, "a"), at(1, "b"), at(2, "c")];
    log[1][index] ^= mask;
    log
}

#[test]
fn a_batch_that_cannot_be_read_stops_its_partition_until_the_caller_seeks() {
    // A value, the flag of a control batch, and the magic.
    for log in [
        damaged_log(67, 1),
        damaged_log(22, 0x20),
        damaged_log(16, 8),
    ] {
        let mut brokers = Brokers::new(&[(1, 0)]);
        let mut consumer = consumer(false);
        let partition = TopicPartition::new("t", 0);
        let mut serve = |asked: &mut Asked| {
            let from = fetch_offset(asked) as usize;
            (from < 3).then(|| fetched(asked, log[from..].concat(), &[]))
        };
        let mut values = Vec::new();
        let mut complaints = 0;

        for _ in 0..50 {
            brokers.pass(&mut consumer, 100, &mut serve);
            values.extend(read(&mut consumer));
            complaints += consumer
                .take_events()
                .iter()
                .filter(|event| matches!(event, ConsumerEvent::Corrupt(..)))
                .count();
        }

        assert_eq!(
            (values, consumer.position(&partition)),
            (vec!["a".to_owned()], Some(1))
        );
        assert!((1..=5).contains(&complaints), "{complaints}");

        consumer.seek(&partition, 2);
        brokers.pass(&mut consumer, 35_000, &mut serve);
        assert_eq!(read(&mut consumer), ["c"]);
    }
}

#[test]
fn a_fetch_that_is_refused_as_a_whole_is_repeated_after_a_pause() {
    let mut consumer = consumer(false);
    let mut fetches = 0;
    Brokers::new(&[(1, 0)]).pass(&mut consumer, 500, |asked| {
        fetches += 1;
        (fetches < 100).then(|| {
            asked.with(&FetchResponse {
                error_code: -1,
                ..Default::default()
            })
        })
    });
    assert_eq!(fetches, 5);
}

#[test]
fn an_idle_consumer_fetches_seldom_and_still_seeks_at_once() {
    let mut brokers = Brokers::new(&[(1, 0)]);
    let mut consumer = consumer(false).with_options(ConsumerOptions {
        waits_longer_when_idle: true,
        ..ConsumerOptions::default()
    });

    // Each fetch stays open for all of its wait, and then ends without records.
    let mut waits = Vec::new();
    let mut response = None;
    for _ in 0..8 {
        if let Some(event) = response.take() {
            Client::handle(&mut consumer, brokers.now(), event);
        }
        brokers.pass(&mut consumer, 10, |asked| {
            let request = FetchRequest::decode(&mut asked.body, asked.version).unwrap();
            waits.push(request.max_wait_ms);
            response = Some(LinkEvent::Received(
                asked.link,
                fetched(asked, Vec::new(), &[]),
            ));
            None
        });
        brokers.now_ms += waits[waits.len() - 1] as u64 - 10;
    }
    assert_eq!(waits, [500, 500, 500, 500, 500, 2_000, 4_000, 5_000]);

    consumer.seek(&TopicPartition::new("t", 0), 7);
    let mut offsets = Vec::new();
    brokers.pass(&mut consumer, 10, |asked| {
        offsets.push(fetch_offset(asked));
        None
    });
    assert_eq!(offsets, [7]);
}
