//! The producer beside brokers that refuse.

use bytes::Bytes;
use ottla_base::rng::Rng;
use ottla_protocol::messages::produce_response::{PartitionProduceResponse, TopicProduceResponse};
use ottla_protocol::messages::{ProduceRequest, ProduceResponse};
use ottla_protocol::{ApiKey, ErrorCode, Message as _};
use ottla_record::{Compressors, batches};

use super::brokers::{Asked, Brokers};
use super::logs::{Fault, Logs};
use ottla_client::{DeliveryError, Producer, ProducerConfig, ProducerRecord, SessionConfig};

fn producer(retries: u32) -> Producer {
    let config = ProducerConfig {
        session: Brokers::session(),
        retries,
        ..ProducerConfig::default()
    };
    Producer::new(config, Rng::from_seed(1))
}

pub fn record(value: String) -> ProducerRecord {
    ProducerRecord {
        topic: "t".into(),
        value: Some(Bytes::from(value)),
        ..ProducerRecord::default()
    }
}

/// Takes batches of up to so many records.
struct Log {
    records_max: usize,
    values: Vec<String>,
    sequences: Vec<i32>,
}

impl Log {
    fn new(records_max: usize) -> Self {
        Self {
            records_max,
            values: Vec::new(),
            sequences: Vec::new(),
        }
    }

    fn append(&mut self, asked: &mut Asked) -> Option<Bytes> {
        if asked.api != ApiKey::Produce {
            return None;
        }

        let request = ProduceRequest::decode(&mut asked.body, asked.version).unwrap();
        let data = &request.topic_data[0].partition_data[0];
        let batch = batches(data.records.bytes().unwrap())
            .next()
            .unwrap()
            .unwrap();
        let values = batch
            .records(&Compressors::default())
            .unwrap()
            .map(|record| String::from_utf8(record.unwrap().value.unwrap().to_vec()).unwrap());
        let values: Vec<String> = values.collect();
        let mut answer = PartitionProduceResponse {
            index: data.index,
            ..Default::default()
        };
        if values.len() > self.records_max {
            answer.error_code = ErrorCode::MessageTooLarge.code();
        } else {
            answer.base_offset = i64::try_from(self.values.len()).unwrap();
            self.values.extend(values);
            self.sequences.push(batch.header().base_sequence);
        }

        let topic = TopicProduceResponse {
            name: "t".into(),
            partition_responses: vec![answer],
            ..TopicProduceResponse::default()
        };
        Some(asked.with(&ProduceResponse {
            responses: vec![topic],
            ..ProduceResponse::default()
        }))
    }
}

#[test]
fn a_leader_that_cannot_be_reached_costs_no_attempt() {
    let mut brokers = Brokers::new(&[(2, 1)]);
    brokers.refused.insert(9092);
    let mut producer = producer(0);
    let mut log = Log::new(10);
    producer.send(brokers.now(), record("kept".into()));
    brokers.pass(&mut producer, 3_000, |asked| log.append(asked));
    assert_eq!(producer.take_deliveries(), []);

    brokers.leaders = vec![(1, 2)];
    brokers.pass(&mut producer, 3_000, |asked| log.append(asked));
    let deliveries = producer.take_deliveries();
    assert!(
        deliveries.len() == 1 && deliveries[0].outcome.is_ok(),
        "{deliveries:?}"
    );
    assert_eq!(log.values, ["kept"]);
}

#[test]
fn a_borrowed_record_overtakes_none_that_waits() {
    let mut brokers = Brokers::new(&[(1, 1)]);
    let mut producer = producer(0);
    let mut log = Log::new(10);
    for values in [["no metadata", "a", "b"], ["known topic", "c", "d"]] {
        let [first, second, third] = values.map(|value| record(value.into()));
        producer.send_borrowed(brokers.now(), first.borrowed());
        producer.send(brokers.now(), second);
        producer.send_borrowed(brokers.now(), third.borrowed());
        brokers.pass(&mut producer, 1_000, |asked| log.append(asked));
        assert_eq!(std::mem::take(&mut log.values), values);
    }

    assert!(
        producer
            .take_deliveries()
            .iter()
            .map(|delivery| delivery.id.0)
            .eq(0..6)
    );
}

#[test]
fn a_batch_that_is_too_large_is_split() {
    let mut brokers = Brokers::new(&[(1, 1)]);
    let mut producer = producer(0);
    let mut log = Log::new(3);
    let values: Vec<String> = (0..20).map(|n| format!("record {n}")).collect();
    for value in &values {
        producer.send(brokers.now(), record(value.clone()));
    }

    brokers.pass(&mut producer, 3_000, |asked| log.append(asked));
    assert_eq!(log.values, values);
    let deliveries = producer.take_deliveries();
    let offsets: Vec<i64> = deliveries
        .iter()
        .map(|delivery| delivery.outcome.clone().unwrap().offset)
        .collect();
    assert_eq!(offsets, (0..20).collect::<Vec<_>>());

    // Sequences go on without a gap, or the broker would refuse them.
    assert_eq!(log.sequences.first(), Some(&0));
    assert!(
        log.sequences.windows(2).all(|pair| pair[0] < pair[1]),
        "{:?}",
        log.sequences
    );
}

#[test]
fn a_single_record_that_is_too_large_is_refused() {
    let mut brokers = Brokers::new(&[(1, 1)]);
    let mut producer = producer(0);
    let mut log = Log::new(0);
    producer.send(brokers.now(), record("x".into()));
    brokers.pass(&mut producer, 1_000, |asked| log.append(asked));
    let deliveries = producer.take_deliveries();
    assert!(
        deliveries.len() == 1 && deliveries[0].outcome.is_err(),
        "{deliveries:?}"
    );
}

#[test]
fn records_fail_at_once_while_a_producer_id_is_refused() {
    let mut brokers = Brokers::new(&[(1, 1)]);
    let mut producer = producer(5);
    let mut log = Log::new(10);
    for error in [Some(ErrorCode::ClusterAuthorizationFailed), None] {
        brokers.producer_id.error_code = error.map_or(0, ErrorCode::code);
        producer.send(brokers.now(), record("x".into()));
        brokers.pass(&mut producer, 1_000, |asked| log.append(asked));
        let errors: Vec<_> = producer
            .take_deliveries()
            .into_iter()
            .map(|it| it.outcome.err())
            .collect();
        assert_eq!(errors, [error.map(DeliveryError::Refused)]);
    }
}

fn impatient_producer() -> Producer {
    let session = SessionConfig {
        request_timeout_ms: 200,
        metadata_max_age_ms: 300_000,
        ..Brokers::session()
    };
    Producer::new(
        ProducerConfig {
            session,
            ..ProducerConfig::default()
        },
        Rng::from_seed(1),
    )
}

#[test]
fn a_refused_retry_does_not_free_the_sequence_of_a_batch_that_was_appended() {
    let mut brokers = Brokers::new(&[(1, 1)]);
    let mut producer = impatient_producer();
    let mut logs = Logs::default();
    brokers.answers_in_order = true;
    let mut faults = [
        Fault::LostResponse,
        Fault::Refusal(ErrorCode::TopicAuthorizationFailed),
    ]
    .into_iter();
    for value in ["a", "b"] {
        producer.send(brokers.now(), record(value.into()));
        brokers.pass(&mut producer, 1_000, |asked| {
            logs.produce(asked, faults.next())
        });
    }

    let offsets = producer
        .take_deliveries()
        .into_iter()
        .map(|delivery| Some(delivery.outcome.ok()?.offset));
    assert_eq!(offsets.collect::<Vec<_>>(), [None, Some(1)]);
    assert_eq!(logs.values(0), ["a", "b"]);
}

#[test]
fn the_parts_of_a_batch_that_was_appended_whole_are_not_appended_again() {
    let mut brokers = Brokers::new(&[(1, 1)]);
    let mut producer = impatient_producer();
    let mut logs = Logs::default();
    brokers.answers_in_order = true;
    let mut faults = [
        Fault::LostResponse,
        Fault::Refusal(ErrorCode::MessageTooLarge),
    ]
    .into_iter();
    for value in ["a", "b"] {
        producer.send(brokers.now(), record(value.into()));
    }

    brokers.pass(&mut producer, 2_000, |asked| {
        logs.produce(asked, faults.next())
    });
    assert_eq!(producer.take_deliveries().len(), 2);
    assert_eq!(logs.values(0), ["a", "b"]);
}

#[test]
fn no_request_exceeds_max_request_size() {
    let config = ProducerConfig {
        session: Brokers::session(),
        max_request_size: 4_000,
        batch_size: 1 << 20,
        ..ProducerConfig::default()
    };
    let mut brokers = Brokers::new(&[(1, 1); 16]);
    let mut logs = Logs::default();
    let mut producer = Producer::new(config, Rng::from_seed(1));

    for index in 0..100 {
        producer.send(
            brokers.now(),
            ProducerRecord {
                partition: Some(index % 16),
                ..record("x".repeat(900))
            },
        );
    }

    brokers.pass(&mut producer, 500, |asked| {
        assert!(asked.body.clone().rest().len() < 4_000);
        logs.produce(asked, None)
    });
    assert_eq!(
        producer
            .take_deliveries()
            .iter()
            .filter(|delivery| delivery.outcome.is_ok())
            .count(),
        100
    );
}

#[test]
fn a_record_for_a_new_partition_makes_the_producer_ask_for_metadata() {
    let mut brokers = Brokers::new(&[(1, 1)]);
    let mut producer = impatient_producer();
    let mut logs = Logs::default();
    for partition in [0, 1] {
        producer.send(
            brokers.now(),
            ProducerRecord {
                partition: Some(partition),
                ..record("x".into())
            },
        );
        brokers.pass(&mut producer, 500, |asked| logs.produce(asked, None));
        assert_eq!(logs.values(partition), ["x"]);
        brokers.leaders.push((1, 1));
    }
}
