//! [`Sender`]: a producer whose records the model knows, and whose deliveries are checked.

use std::collections::VecDeque;

use bytes::Bytes;
use ottla_base::ids::{TopicIdPartition, TopicPartition};
use ottla_base::tree::BTreeMap;
use ottla_client::{
    DeliveryError, Producer, ProducerConfig, ProducerRecord, RecordId, RecordMetadata,
};
use ottla_protocol::ErrorCode;

use crate::ProcessId;
use crate::checks::Checker;
use crate::cluster::model::{SentRecord, TOPICS, entries, numbered_value, read_batches};
use crate::cluster::plan::{Feature, pick};
use crate::cluster::{Fault, Promise, Scenario};
use crate::delivery::client::Client;

/// The keys in use at a time. They drift, so that a deleted key is often never written again.
const KEYS: u64 = 5;
const KEY_DRIFT_US: u64 = 2_000_000;
const IN_FLIGHT_MAX: usize = 5;

/// A simulated producer whose deliveries are checked. Each record that it sends is added to the
/// simulation's model of the cluster's expected contents.
#[derive(Clone, Debug)]
pub(crate) struct Sender {
    pub process: ProcessId,
    /// The numbers of the records that await delivery.
    pub(crate) under_way: BTreeMap<RecordId, usize>,
    /// The number and offset of the record that each partition has acknowledged last.
    last: BTreeMap<TopicIdPartition, (usize, i64)>,
    /// The acknowledged records that have yet to be checked.
    acknowledged: VecDeque<Acknowledgement>,
    has_failed: bool,
    first_producer_id: Option<i64>,
}

/// A producer's acknowledged record, which has yet to be checked against the simulator's own
/// account of the committed records.
#[derive(Clone, Debug)]
struct Acknowledgement {
    number: usize,
    metadata: RecordMetadata,
    /// The partition of which a replica had the record, if a failed disk has hidden its commit.
    replicated_in: Option<TopicIdPartition>,
}

impl Acknowledgement {
    /// Records that the simulated record `number` was acknowledged to its producer. If a disk
    /// failure hid the record's commit from the simulator, looks for the record in the replicas'
    /// logs instead.
    fn new(run: &Scenario, number: usize, metadata: RecordMetadata) -> Self {
        let is_hidden = run.model.records[number].places.is_empty()
            && run.faults.contains_key(&Fault::DirectoryFailed);
        let holder =
            run.replicas()
                .take_while(|_| is_hidden)
                .find(|(node, replica)| {
                    let host = run.world.hosts().find(|(id, _)| id == node);
                    let batches = host.map_or_else(Vec::new, |(_, host)| {
                        read_batches(replica, &host.store, metadata.offset)
                    });
                    batches.iter().flat_map(entries).any(|entry| {
                        entry.offset == metadata.offset && entry.number == Some(number)
                    })
                });
        Self {
            number,
            metadata,
            replicated_in: holder.map(|(_, replica)| replica.id()),
        }
    }
}

impl Sender {
    /// Builds the base configuration of all simulated producers. Its batch size is small enough for
    /// the smallest log segment.
    pub(crate) fn config(run: &Scenario) -> ProducerConfig {
        ProducerConfig {
            session: run.session_config(),
            batch_size: 1_000,
            delivery_timeout_ms: 20_000,
            max_block_ms: 10_000,
            ..Default::default()
        }
    }

    /// Starts `producer` as a client process in the simulation, and begins to track the records
    /// that it sends.
    pub(crate) fn start(run: &mut Scenario, producer: Producer) -> Self {
        let process = run.world.spawn(Client::Producer(producer));
        Self {
            process,
            under_way: BTreeMap::new(),
            last: BTreeMap::new(),
            acknowledged: VecDeque::new(),
            has_failed: false,
            first_producer_id: None,
        }
    }

    /// Sends a generated record with `padding` filler bytes, and returns its unique number in the
    /// workload. If the run has tombstones, keys repeat and some records are tombstones.
    pub(crate) fn send(
        &mut self,
        run: &mut Scenario,
        to: &TopicPartition,
        padding: usize,
    ) -> usize {
        let number = run.model.records.len();
        let repeats_keys = run.plan.has(Feature::Tombstones);
        let key = if repeats_keys {
            run.now_us() / KEY_DRIFT_US + run.rng.below(KEYS)
        } else {
            number as u64
        };
        let mut record = ProducerRecord::new(to.topic.clone(), numbered_value(number, padding))
            .with_key(key.to_string())
            .with_partition(to.partition);
        if repeats_keys && run.rng.chance(1, 4) {
            record
                .headers
                .push((Bytes::from_static(b"number"), record.value.take()));
        }

        let now = run.world.now();
        let producer = run.world.producer(self.process);
        let is_idempotent = producer.config().enable_idempotence;
        run.model.records.push(SentRecord {
            producer: self.process,
            is_idempotent,
            places: Vec::new(),
        });
        self.under_way.insert(producer.send(now, record), number);
        number
    }

    /// Checks the simulation's invariants on a producer's finished sends. A record acknowledged
    /// with `acks=all` must be committed. A failure outside a transaction must have an expected
    /// cause. The batches in flight must have stayed within their limit.
    pub(crate) fn check_deliveries(&mut self, run: &mut Scenario) {
        let producer = run.world.producer(self.process);
        if let batches @ 2.. = producer.deepest_pipeline() {
            run.promises
                .check(Promise::InFlightBounded, batches <= IN_FLIGHT_MAX, || {
                    format!("{batches} batches")
                });
        }

        let awaits_replicas = producer.config().acks == -1;
        let is_transactional = producer.transaction_status().is_some();
        for delivery in producer.take_deliveries() {
            let number = self
                .under_way
                .remove(&delivery.id)
                .expect("one delivery of each record");
            match &delivery.outcome {
                Ok(RecordMetadata { partition, offset })
                    if run.excuse_unseen_commit(&delivery.topic, *partition, *offset) => {}
                Ok(metadata) if awaits_replicas => {
                    self.acknowledged
                        .push_back(Acknowledgement::new(run, number, *metadata));
                }
                // A transaction fails as a whole, which its own checks cover.
                Err(error) if !is_transactional => {
                    let has_reason = self.is_expected_failure(run, &delivery.topic, error);
                    run.promises
                        .check(Promise::FailsForAReason, has_reason, || {
                            format!("record {number}: {delivery:?}")
                        });
                    self.has_failed = true;
                }
                _ => {}
            }
        }

        if run.plan.has_one_broker {
            self.check_sequences(run);
        }

        // A leader's disk may fail in the event that commits a record. The model then learns of the
        // record from the next leader.
        let may_learn_later = |run: &Scenario, number: usize| {
            run.model.records[number].places.is_empty()
                && run.faults.contains_key(&Fault::DirectoryFailed)
                && run.trouble().is_some()
        };
        while let Some(Acknowledgement {
            number,
            metadata,
            replicated_in,
        }) = self
            .acknowledged
            .pop_front_if(|next| !may_learn_later(run, next.number))
        {
            // A topic that is deleted meanwhile gets no next leader.
            if replicated_in.is_none_or(|id| !run.model.deleted_topics.contains(&id.topic_id)) {
                self.check_acknowledgement(run, number, metadata);
            }
        }
    }

    /// Checks that the only broker has refused no sequence number without a reason. A producer
    /// hides such a refusal, by taking a new id.
    fn check_sequences(&mut self, run: &mut Scenario) {
        let Some(id) = run.world.producer(self.process).producer_id() else {
            return;
        };
        let first = *self.first_producer_id.get_or_insert(id);
        let has_gap = |name: &&str| run.model.has_lost_records(name) || run.model.was_deleted(name);
        let holds = id == first || self.has_failed || TOPICS.iter().any(has_gap);
        run.promises.check(Checker::SequencesAccepted, holds, || {
            format!("the producer {first} had to begin again as {id}")
        });
    }

    /// Tells whether a producer's delivery error is legitimate, given the features enabled and the
    /// faults injected in this simulation run.
    fn is_expected_failure(&self, run: &Scenario, topic: &str, error: &DeliveryError) -> bool {
        match error {
            DeliveryError::Refused(ErrorCode::MessageTooLarge) => run.plan.has(Feature::Pipelining),
            DeliveryError::Refused(ErrorCode::OutOfOrderSequenceNumber) => {
                // A broker that has a batch does not recognise the parts of a split retry.
                let may_be_split = run.plan.has(Feature::Pipelining)
                    && run.faults.contains_key(&Fault::ChangeSetting);
                self.has_failed
                    || may_be_split
                    || run.model.was_deleted(topic)
                    || run.model.has_lost_records(topic)
            }
            DeliveryError::Refused(error) => error.is_retriable(),
            DeliveryError::TimedOut | DeliveryError::Network(_) => !run.faults.is_empty(),
            DeliveryError::TooLarge { .. } => false,
        }
    }

    /// Checks that an acknowledged record is committed at the reported offset and, for an
    /// idempotent producer, in order.
    fn check_acknowledgement(
        &mut self,
        run: &mut Scenario,
        number: usize,
        metadata: RecordMetadata,
    ) {
        // The producers' snapshot outlives a hole, so a retry gets the offset of its lost batch.
        if run
            .model
            .is_in_hole(number, metadata.partition, metadata.offset)
        {
            return;
        }

        let sent = &run.model.records[number];
        let place = run
            .model
            .place_of(number, metadata.partition, metadata.offset);
        // A leader may recognize a retry as a duplicate, but no longer know its offset.
        let is_there = place.is_some() || metadata.offset < 0 && !sent.places.is_empty();
        run.promises
            .check(Checker::AcknowledgedIsThere, is_there, || {
                format!(
                    "record {number} was acknowledged at {metadata:?}, and is committed at {:?}",
                    sent.places
                )
            });

        if !sent.is_idempotent || sent.places.len() != 1 {
            return;
        }
        let Some((id, offset)) = place else {
            return;
        };

        // As in Kafka, the retry of a record in a hole follows those that have outlived it.
        let history = &run.model.histories[&id];
        if let Some((last_number, last_offset)) = self.last.insert(id, (number, offset))
            && !history.was_lost(last_offset)
            && history.holes.range(..offset).next().is_none()
        {
            run.promises.check(
                Checker::ProducerOrder,
                (last_number < number) == (last_offset < offset),
                || {
                    let name = &run.model.histories[&id].name;
                    format!(
                        "{name}: record {number} is at {offset}, and record {last_number} at {last_offset}"
                    )
                },
            );
        }
    }
}

/// Picks a random partition of the workloads' topics; `None` if there is none.
pub(crate) fn draw_partition(run: &mut Scenario) -> Option<TopicPartition> {
    let histories: Vec<_> = run.model.partitions().collect();
    pick(&mut run.rng, &histories).map(|history| history.name.clone())
}
