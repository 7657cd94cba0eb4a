//! Idempotence: producers with several batches in flight, under lost responses and final refusals.
//!
//! The topic's `max.message.bytes` falls and rises, so that the retry of a large record may be
//! refused for good although its first attempt was appended.

use std::collections::BTreeMap;

use bytes::Bytes;
use ottla_base::planted::Mutation;
use ottla_client::producer::ProducerOptions;
use ottla_client::{
    Consumer, ConsumerConfig, DeliveryError, Destination, Producer, ProducerConfig, ProducerRecord, RecordId,
    RecordMetadata,
};
use ottla_node::metadata::ConfigResourceType;
use ottla_protocol::messages::IncrementalAlterConfigsRequest;
use ottla_protocol::messages::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
use ottla_protocol::{ApiKey, ErrorCode};

use super::feeder::number;
use super::{Application, Client, Report, Stage};
use crate::ProcessId;
use crate::checks::Checks;

const TOPIC: &str = "appended";
const PARTITIONS: i32 = 2;
const WRITERS: [usize; 2] = [0, 1];
/// A full batch is within the low limit, and a large record is not.
const BATCH_BYTES: usize = 200;
const LOW_LIMIT: &str = "300";
const HIGH_LIMIT: &str = "100000";
const LARGE_RECORD_BYTES: usize = 400;
/// No work is given to a producer that has so many records under way.
const OUTSTANDING_MAX: usize = 200;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Promise {
    /// An acknowledged record is in the log, at the offset that its delivery names.
    WrittenWhereAcknowledged,
    /// No record is in the log twice, whatever its delivery says.
    NothingTwice,
    /// The acknowledged records of a producer are in a partition in the order of their sending.
    OrderKept,
    /// A record fails only for its size, or because the fate of a refused one before it is open.
    FailsForAReason,
    /// Every record of a living producer has its delivery in the end.
    AllDelivered,
    /// No partition has more than five batches in flight. Counted where it has more than one.
    InFlightBounded,
}

impl Promise {
    pub const ALL: [Self; 6] = [
        Self::WrittenWhereAcknowledged,
        Self::NothingTwice,
        Self::OrderKept,
        Self::FailsForAReason,
        Self::AllDelivered,
        Self::InFlightBounded,
    ];
}

/// Runs a seed, with a bug planted or without.
pub fn run(seed: u64, mutation: Option<Mutation>) -> Report<Promise> {
    super::run::<Appends>(seed, mutation)
}

struct Appends {
    writers: [Writer; WRITERS.len()],
    reader: ProcessId,
    /// The records have the numbers below this.
    count: u64,
    /// By number: the producer of each acknowledged record, and its place.
    acknowledged: BTreeMap<u64, (ProcessId, RecordMetadata)>,
    read: BTreeMap<u64, RecordMetadata>,
    checks: Checks<Promise>,
}

struct Writer {
    process: ProcessId,
    /// The number of each record under way, and whether it is large.
    under_way: BTreeMap<RecordId, (u64, bool)>,
}

impl Application for Appends {
    type Program = Client;
    type Promise = Promise;
    const APIS: &'static [ApiKey] = &[ApiKey::Produce, ApiKey::Produce, ApiKey::InitProducerId];

    fn start(stage: &mut Stage) -> Self {
        let config = ConsumerConfig { session: stage.session(), ..ConsumerConfig::default() };
        let partitions = (0..PARTITIONS).map(|partition| ((TOPIC.into(), partition), Some(0)));
        Self {
            writers: WRITERS.map(|_| Writer::start(stage)),
            reader: stage.world.spawn(Client::Consumer(Consumer::assign(config, partitions.collect()))),
            count: 0,
            acknowledged: BTreeMap::new(),
            read: BTreeMap::new(),
            checks: Checks::default(),
        }
    }

    fn poll(&mut self, stage: &mut Stage, is_loaded: bool) {
        if is_loaded && stage.rng.chance(1, 20) {
            let limit = stage.pick(&[LOW_LIMIT, HIGH_LIMIT]);
            set_limit(stage, self.writers[0].process, limit);
        }
        for index in WRITERS {
            self.take_deliveries(stage, index);
            if is_loaded && stage.rng.chance(1, 8) {
                self.write(stage, index);
            }
        }
        for record in stage.consumer(self.reader).poll(usize::MAX) {
            let number = number(record.key.as_ref());
            let place = RecordMetadata { partition: record.partition, offset: record.offset };
            let before = self.read.insert(number, place);
            self.checks.check(Promise::NothingTwice, before.is_none(), || {
                format!("record {number} is at {before:?} and at {place:?}")
            });
        }
        stage.world.tell(self.reader, ());
    }

    /// A producer without a transactional id fences no other, so a zombie is an ordinary restart.
    fn replace_worker(&mut self, stage: &mut Stage, _: bool) {
        let old = std::mem::replace(&mut self.writers[stage.pick(&WRITERS)], Writer::start(stage));
        stage.world.reap(old.process);
    }

    fn is_done(&self, _: &Stage) -> bool {
        self.writers.iter().all(|writer| writer.under_way.is_empty())
            && self.acknowledged.keys().all(|number| self.read.contains_key(number))
    }

    fn judge(mut self, _: &Stage) -> Checks<Promise> {
        for Writer { under_way, .. } in &self.writers {
            self.checks.check(Promise::AllDelivered, under_way.is_empty(), || format!("{under_way:?}"));
        }
        let mut last_offsets = BTreeMap::new();
        for (number, (writer, place)) in &self.acknowledged {
            let found = self.read.get(number);
            self.checks.check(Promise::WrittenWhereAcknowledged, found == Some(place), || {
                format!("record {number} was acknowledged at {place:?}, and is at {found:?}")
            });
            let before = last_offsets.insert((*writer, place.partition), place.offset);
            self.checks.check(Promise::OrderKept, before < Some(place.offset), || {
                format!("record {number} is at {place:?}, and an earlier one at {before:?}")
            });
        }
        self.checks
    }
}

impl Appends {
    /// A burst of several batches for each partition.
    fn write(&mut self, stage: &mut Stage, index: usize) {
        let writer = &mut self.writers[index];
        for _ in 0..stage.rng.below(if writer.under_way.len() < OUTSTANDING_MAX { 24 } else { 1 }) {
            let is_large = stage.rng.chance(1, 8);
            let record = ProducerRecord::new(TOPIC, vec![0; if is_large { LARGE_RECORD_BYTES } else { 40 }])
                .with_key(Bytes::copy_from_slice(&self.count.to_be_bytes()))
                .with_partition(stage.rng.below(PARTITIONS as u64) as i32);
            let now = stage.world.now();
            writer.under_way.insert(stage.producer(writer.process).send(now, record), (self.count, is_large));
            self.count += 1;
        }
        stage.world.tell(writer.process, ());
    }

    fn take_deliveries(&mut self, stage: &mut Stage, index: usize) {
        let writer = &mut self.writers[index];
        let producer = stage.producer(writer.process);
        if let batches @ 2.. = producer.deepest_pipeline() {
            self.checks.check(Promise::InFlightBounded, batches <= 5, || format!("{batches} batches"));
        }
        for delivery in producer.take_deliveries() {
            let (number, is_large) =
                writer.under_way.remove(&delivery.id).expect("one delivery of each record");
            let has_reason = match delivery.outcome {
                Ok(place) => {
                    self.acknowledged.insert(number, (writer.process, place));
                    continue;
                }
                Err(DeliveryError::Refused(ErrorCode::MessageTooLarge)) => is_large,
                Err(DeliveryError::Refused(code)) => code == ErrorCode::OutOfOrderSequenceNumber,
                Err(_) => false,
            };
            self.checks
                .check(Promise::FailsForAReason, has_reason, || format!("record {number}: {delivery:?}"));
        }
    }
}

impl Writer {
    fn start(stage: &mut Stage) -> Self {
        let config =
            ProducerConfig { session: stage.session(), batch_size: BATCH_BYTES, ..Default::default() };
        let mut options = ProducerOptions::default();
        options.max_in_flight = Some(stage.pick(&[2, 5, 10]));
        options.metadata_max_idle_ms = Some(stage.pick(&[0, 300_000]));
        let producer = Producer::new(config, stage.rng.fork()).with_options(options);
        Self { process: stage.world.spawn(Client::Producer(producer)), under_way: BTreeMap::new() }
    }
}

/// One attempt over a producer's links: if it is lost, the limit stays.
fn set_limit(stage: &mut Stage, by: ProcessId, limit: &str) {
    let config =
        AlterableConfig { name: "max.message.bytes".into(), config_operation: 0, value: Some(limit.into()) };
    let resource = AlterConfigsResource {
        resource_type: ConfigResourceType::Topic.code(),
        resource_name: TOPIC.into(),
        configs: vec![config],
    };
    let request = IncrementalAlterConfigsRequest { resources: vec![resource], validate_only: false };
    let now = stage.world.now().monotonic;
    stage.producer(by).session().send(now, &Destination::Any, (1, 1), request);
    stage.world.tell(by, ());
}
