//! The producer beside brokers that refuse.

use bytes::Bytes;
use ottla_base::rng::Rng;
use ottla_log::record::{Compressors, batches};
use ottla_protocol::messages::produce_response::{PartitionProduceResponse, TopicProduceResponse};
use ottla_protocol::messages::{ProduceRequest, ProduceResponse};
use ottla_protocol::{ApiKey, ErrorCode, Message as _};

use super::brokers::{Asked, Brokers};
use crate::{DeliveryError, Producer, ProducerConfig, ProducerRecord};

fn producer(retries: u32) -> Producer {
    let config = ProducerConfig { session: Brokers::session(), retries, ..ProducerConfig::default() };
    Producer::new(config, Rng::from_seed(1))
}

fn record(value: String) -> ProducerRecord {
    ProducerRecord { topic: "t".into(), value: Some(Bytes::from(value)), ..ProducerRecord::default() }
}

/// Takes batches of up to so many records.
struct Log {
    records_max: usize,
    values: Vec<String>,
    sequences: Vec<i32>,
}

impl Log {
    fn new(records_max: usize) -> Self {
        Self { records_max, values: Vec::new(), sequences: Vec::new() }
    }

    fn append(&mut self, asked: &mut Asked) -> Option<Bytes> {
        if asked.api != ApiKey::Produce {
            return None;
        }
        let request = ProduceRequest::decode(&mut asked.body, asked.version).unwrap();
        let data = &request.topic_data[0].partition_data[0];
        let batch = batches(data.records.bytes().unwrap()).next().unwrap().unwrap();
        let values = batch
            .records(&Compressors::default())
            .unwrap()
            .map(|record| String::from_utf8(record.unwrap().value.unwrap().to_vec()).unwrap());
        let values: Vec<String> = values.collect();
        let mut answer = PartitionProduceResponse { index: data.index, ..Default::default() };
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
        Some(asked.with(&ProduceResponse { responses: vec![topic], ..ProduceResponse::default() }))
    }
}

#[test]
fn a_leader_that_cannot_be_reached_costs_no_attempt() {
    let mut brokers = Brokers::new(&[(2, 1)]);
    brokers.refused.insert(9092);
    let (mut producer, mut log) = (producer(0), Log::new(10));
    producer.send(brokers.now(), record("kept".into()));
    brokers.pass(&mut producer, 3_000, |asked| log.append(asked));
    assert_eq!(producer.take_deliveries(), []);
    brokers.leaders = vec![(1, 2)];
    brokers.pass(&mut producer, 3_000, |asked| log.append(asked));
    let deliveries = producer.take_deliveries();
    assert!(deliveries.len() == 1 && deliveries[0].outcome.is_ok(), "{deliveries:?}");
    assert_eq!(log.values, ["kept"]);
}

#[test]
fn a_borrowed_record_overtakes_none_that_waits() {
    let mut brokers = Brokers::new(&[(1, 1)]);
    let (mut producer, mut log) = (producer(0), Log::new(10));
    for values in [["no metadata", "a", "b"], ["known topic", "c", "d"]] {
        let [first, second, third] = values.map(|value| record(value.into()));
        producer.send_borrowed(brokers.now(), first.borrowed());
        producer.send(brokers.now(), second);
        producer.send_borrowed(brokers.now(), third.borrowed());
        brokers.pass(&mut producer, 1_000, |asked| log.append(asked));
        assert_eq!(std::mem::take(&mut log.values), values);
    }
    assert!(producer.take_deliveries().iter().map(|delivery| delivery.id.0).eq(0..6));
}

#[test]
fn a_batch_that_is_too_large_is_split() {
    let mut brokers = Brokers::new(&[(1, 1)]);
    let (mut producer, mut log) = (producer(0), Log::new(3));
    let values: Vec<String> = (0..20).map(|n| format!("record {n}")).collect();
    for value in &values {
        producer.send(brokers.now(), record(value.clone()));
    }
    brokers.pass(&mut producer, 3_000, |asked| log.append(asked));
    assert_eq!(log.values, values);
    let deliveries = producer.take_deliveries();
    let offsets: Vec<i64> =
        deliveries.iter().map(|delivery| delivery.outcome.clone().unwrap().offset).collect();
    assert_eq!(offsets, (0..20).collect::<Vec<_>>());
    // Sequences go on without a gap, or the broker would refuse them.
    assert_eq!(log.sequences.first(), Some(&0));
    assert!(log.sequences.windows(2).all(|pair| pair[0] < pair[1]), "{:?}", log.sequences);
}

#[test]
fn a_single_record_that_is_too_large_is_refused() {
    let mut brokers = Brokers::new(&[(1, 1)]);
    let (mut producer, mut log) = (producer(0), Log::new(0));
    producer.send(brokers.now(), record("x".into()));
    brokers.pass(&mut producer, 1_000, |asked| log.append(asked));
    let deliveries = producer.take_deliveries();
    assert!(deliveries.len() == 1 && deliveries[0].outcome.is_err(), "{deliveries:?}");
}

#[test]
fn records_fail_at_once_while_a_producer_id_is_refused() {
    let mut brokers = Brokers::new(&[(1, 1)]);
    let (mut producer, mut log) = (producer(5), Log::new(10));
    for error in [Some(ErrorCode::ClusterAuthorizationFailed), None] {
        brokers.producer_id.error_code = error.map_or(0, ErrorCode::code);
        producer.send(brokers.now(), record("x".into()));
        brokers.pass(&mut producer, 1_000, |asked| log.append(asked));
        let errors: Vec<_> = producer.take_deliveries().into_iter().map(|it| it.outcome.err()).collect();
        assert_eq!(errors, [error.map(DeliveryError::Refused)]);
    }
}
