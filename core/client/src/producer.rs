//! The producer: records gather in batches by partition and leave when a batch is full or has
//! lingered long enough.
//!
//! An idempotent producer (KIP-98) may have five batches of a partition in flight, since their
//! sequences keep the order and keep retries from being appended twice. Any other has one.

mod accumulator;
mod queue;
mod refusals;
mod responses;
mod sender;
mod split;
mod transactions;

use std::collections::VecDeque;
use std::sync::Arc;

use bytes::Bytes;
use ottla_base::ids::TopicPartition;
use ottla_base::rng::Rng;
use ottla_base::small_map::{SmallMap, SmallSet};
use ottla_base::time::{Instant, Now};
use ottla_base::tree::BTreeMap;
use ottla_protocol::messages::{InitProducerIdRequest, InitProducerIdResponse};
use ottla_protocol::{ErrorCode, Str};
use ottla_record::{BatchBuilder, Compression, Compressors};

pub use self::accumulator::HeldBatch;
use self::accumulator::{TopicState, UnassignedRecords};
use self::queue::{Batch, PartitionQueue};
use self::transactions::Transactions;
pub use self::transactions::{
    GroupOffsets, TransactionConfig, TransactionOutcome, TransactionStatus,
};
use crate::network::{Failure, LinkEvent, Reply, RequestId};
use crate::partitioner::{Partitioner, Partitioning};
use crate::session::{Destination, Session, SessionConfig};

/// Settings of a producer, by Kafka's names.
#[derive(Clone, Debug)]
pub struct ProducerConfig {
    /// The settings common to all clients.
    pub session: SessionConfig,
    /// `acks`: 0, 1, or −1 for all.
    pub acks: i16,
    /// `linger.ms`
    pub linger_ms: i64,
    /// `batch.size`, bytes.
    pub batch_size: usize,
    /// `compression.type`
    pub compression: Compression,
    /// `enable.idempotence`
    pub enable_idempotence: bool,
    /// `delivery.timeout.ms`
    pub delivery_timeout_ms: i64,
    /// `retries`: how often a batch is sent again.
    pub retries: u32,
    /// `max.request.size`, bytes.
    pub max_request_size: usize,
    /// `max.block.ms`: how long a record waits for its topic to be known.
    pub max_block_ms: i64,
    /// The sequence of each partition's first record. It is 0 except in simulations that test the
    /// wraparound.
    pub first_sequence: i32,
}

impl Default for ProducerConfig {
    fn default() -> Self {
        Self {
            session: SessionConfig::default(),
            acks: -1,
            linger_ms: 5,
            batch_size: 16_384,
            compression: Compression::default(),
            enable_idempotence: true,
            delivery_timeout_ms: 120_000,
            retries: i32::MAX as u32,
            max_request_size: 1_048_576,
            max_block_ms: 60_000,
            first_sequence: 0,
        }
    }
}

/// A producer's optional settings, such as its partitioner and its limits on memory and requests in
/// flight, for [`Producer::with_options`]. The defaults set no bounds.
#[derive(Clone, Debug, Default)]
pub struct ProducerOptions {
    /// `max.in.flight.requests.per.connection`. Without it a partition has one batch in flight.
    pub max_in_flight: Option<usize>,
    /// `buffer.memory`: further records wait outside of batches, for `max.block.ms`.
    pub buffer_memory: Option<usize>,
    /// `metadata.max.idle.ms`. With it a topic is also forgotten once it is deleted, and a broker
    /// may create one only for records that wait.
    pub metadata_max_idle_ms: Option<i64>,
    /// Records without a key go to another partition after so many bytes; else after `batch.size`.
    pub sticky_bytes: Option<usize>,
    /// The application's partitioner, called for each record that names no partition.
    pub partitioner: Option<Arc<dyn Partitioner>>,
    /// The built-in strategy, used when `partitioner` makes no choice.
    pub partitioning: Partitioning,
    /// Whether a record that is invalid or too large fails alone. The rest of its batch is sent
    /// again, in order, and an open transaction can still commit.
    pub isolates_refused_records: bool,
}

/// A record to be sent.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ProducerRecord {
    pub topic: Str,
    /// The partition. Without one the producer chooses, by the key or a sticky partition.
    pub partition: Option<i32>,
    /// The timestamp in ms; by default the time of sending.
    pub timestamp: Option<i64>,
    pub key: Option<Bytes>,
    /// The value; none is a tombstone.
    pub value: Option<Bytes>,
    pub headers: Vec<(Bytes, Option<Bytes>)>,
}

/// A variant of [`ProducerRecord`] that borrows its topic, key, value and headers.
#[derive(Clone, Copy, Debug)]
pub struct BorrowedRecord<'a> {
    pub topic: &'a Str,
    pub partition: Option<i32>,
    pub timestamp: Option<i64>,
    pub key: Option<&'a [u8]>,
    pub value: Option<&'a [u8]>,
    pub headers: &'a [(Bytes, Option<Bytes>)],
}

impl<'a> BorrowedRecord<'a> {
    /// Creates a record with a value and no key.
    pub fn new(topic: &'a Str, value: &'a [u8]) -> Self {
        Self {
            topic,
            partition: None,
            timestamp: None,
            key: None,
            value: Some(value),
            headers: &[],
        }
    }

    /// Sets the key. Records with the same key go to the same partition.
    #[must_use]
    pub fn with_key(self, key: &'a [u8]) -> Self {
        Self {
            key: Some(key),
            ..self
        }
    }

    /// Converts this to an owned record, copying the key and the value.
    pub fn to_record(self) -> ProducerRecord {
        ProducerRecord {
            topic: self.topic.clone(),
            partition: self.partition,
            timestamp: self.timestamp,
            key: self.key.map(Bytes::copy_from_slice),
            value: self.value.map(Bytes::copy_from_slice),
            headers: self.headers.to_vec(),
        }
    }
}

impl ProducerRecord {
    /// Creates a record with a value and no key.
    pub fn new(topic: impl Into<Str>, value: impl Into<Bytes>) -> Self {
        Self {
            topic: topic.into(),
            value: Some(value.into()),
            ..Self::default()
        }
    }

    /// Sets the key. Records with the same key go to the same partition.
    #[must_use]
    pub fn with_key(self, key: impl Into<Bytes>) -> Self {
        Self {
            key: Some(key.into()),
            ..self
        }
    }

    /// Sets the partition that the record is sent to, regardless of its key.
    #[must_use]
    pub fn with_partition(self, partition: i32) -> Self {
        Self {
            partition: Some(partition),
            ..self
        }
    }

    /// Borrows the record, for [`Producer::send_borrowed`].
    pub fn borrowed(&self) -> BorrowedRecord<'_> {
        BorrowedRecord {
            topic: &self.topic,
            partition: self.partition,
            timestamp: self.timestamp,
            key: self.key.as_deref(),
            value: self.value.as_deref(),
            headers: &self.headers,
        }
    }
}

/// The id that matches a record given to the producer with its delivery outcome. Ids ascend in the
/// order of sending.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct RecordId(pub u64);

/// The final outcome of one record.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Delivery {
    pub id: RecordId,
    pub topic: Str,
    /// The record's partition and offset, or the reason why it failed.
    pub outcome: Result<RecordMetadata, DeliveryError>,
}

/// The partition and offset at which a record was written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RecordMetadata {
    pub partition: i32,
    /// The offset; −1 if the broker gave none (acks=0, or a duplicate it no longer remembers).
    pub offset: i64,
}

/// The reason why the producer gave up on a record. After a timeout or a network failure, the
/// record may still have been written.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum DeliveryError {
    /// The broker refused it.
    Refused(ErrorCode),
    /// `delivery.timeout.ms` or `max.block.ms` passed.
    TimedOut,
    /// The record, with the protocol's largest overhead, exceeds `max.request.size`.
    TooLarge { bytes: usize, max: usize },
    /// The link failed and retrying was not allowed.
    Network(Failure),
}

/// The delivery outcome that the records of one batch share: where they were written, or their
/// error.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BatchDelivery {
    /// The records, in the order of their offsets.
    pub ids: Vec<RecordId>,
    pub topic: Str,
    /// The first record's partition and offset, or the error of all.
    pub outcome: Result<RecordMetadata, DeliveryError>,
}

impl RecordMetadata {
    /// Returns the metadata of the record `records` places later in the same batch.
    #[must_use]
    pub fn plus(self, records: i64) -> Self {
        Self {
            offset: if self.offset < 0 {
                -1
            } else {
                self.offset.saturating_add(records)
            },
            ..self
        }
    }
}

/// A Kafka producer without IO.
///
/// Hand records to [`Producer::send`], and then call [`Producer::tick`]. Pass socket events to
/// [`Producer::handle`], tick again at [`Producer::deadline`], and after each call carry out the
/// effects of [`Producer::session`]. Every record gets exactly one [`Delivery`], from
/// [`Producer::take_deliveries`].
#[derive(Clone, Debug)]
pub struct Producer {
    config: ProducerConfig,
    options: ProducerOptions,
    session: Session,
    rng: Rng,
    unassigned: UnassignedRecords,
    queues: BTreeMap<TopicPartition, PartitionQueue>,
    /// The next sequences of forgotten topics: a broker would take a reused one for a duplicate.
    dormant_sequences: BTreeMap<TopicPartition, i32>,
    topics: SmallMap<Str, TopicState>,
    /// The leader and the partitions of each Produce request.
    in_flight: SmallMap<RequestId, (i32, Vec<TopicPartition>)>,
    requests_by_leader: SmallMap<i32, usize>,
    /// Leaders whose links are being opened.
    connecting: SmallSet<i32>,
    identity: ProducerIdState,
    next_record: u64,
    /// The memory of the records in batches.
    batched_bytes: usize,
    /// Builders of delivered batches, whose memory busy partitions use again.
    spare_builders: VecDeque<BatchBuilder>,
    deliveries: Vec<BatchDelivery>,
    flushing: bool,
    /// The records before this one do not linger.
    flushed_until: RecordId,
    is_congested: bool,
    needs_tick: bool,
    transactions: Option<Box<Transactions>>,
}

/// The producer's progress in obtaining a producer id and epoch: not needed, still to be requested,
/// requested or known.
#[derive(Clone, Debug)]
enum ProducerIdState {
    /// No idempotence.
    Nobody,
    Unknown {
        not_before: Instant,
    },
    Asked(RequestId),
    Known {
        producer_id: i64,
        epoch: i16,
    },
}

impl ProducerIdState {
    /// Returns the producer id and epoch, if the producer has them.
    fn known(&self) -> Option<(i64, i16)> {
        match *self {
            Self::Known { producer_id, epoch } => Some((producer_id, epoch)),
            Self::Nobody | Self::Unknown { .. } | Self::Asked(_) => None,
        }
    }
}

impl Producer {
    /// Creates a producer that has no connections or metadata yet.
    pub fn new(config: ProducerConfig, rng: Rng) -> Self {
        let identity = if config.enable_idempotence && config.acks == -1 {
            ProducerIdState::Unknown {
                not_before: Instant(0),
            }
        } else {
            ProducerIdState::Nobody
        };
        Self {
            session: Session::new(config.session.clone()),
            config,
            options: ProducerOptions::default(),
            rng,
            unassigned: UnassignedRecords::default(),
            queues: BTreeMap::new(),
            dormant_sequences: BTreeMap::new(),
            topics: SmallMap::new(),
            in_flight: SmallMap::new(),
            requests_by_leader: SmallMap::new(),
            connecting: SmallSet::new(),
            identity,
            next_record: 0,
            batched_bytes: 0,
            spare_builders: VecDeque::new(),
            deliveries: Vec::new(),
            flushing: false,
            flushed_until: RecordId(0),
            is_congested: false,
            needs_tick: false,
            transactions: None,
        }
    }

    /// Applies the optional settings, such as the partitioner and the memory limit. Call it before
    /// the first record.
    #[must_use]
    pub fn with_options(mut self, options: ProducerOptions) -> Self {
        // One more leaves room for a Metadata request.
        self.session
            .network()
            .allow_in_flight(options.max_in_flight.unwrap_or(0).saturating_add(1));
        Self { options, ..self }
    }

    /// Returns the session, which holds the cluster's metadata and the links.
    pub fn session(&mut self) -> &mut Session {
        &mut self.session
    }

    pub fn config(&self) -> &ProducerConfig {
        &self.config
    }

    /// Queues a record for sending, and returns the id under which its [`Delivery`] is later
    /// reported.
    pub fn send(&mut self, now: Now, record: ProducerRecord) -> RecordId {
        let id = self.next_id();
        if self.accepts_records() {
            self.queue_unassigned(now.monotonic, id, record);
        } else {
            let outcome = Err(DeliveryError::Refused(ErrorCode::InvalidTxnState));
            self.deliveries.push(BatchDelivery {
                ids: vec![id],
                topic: record.topic,
                outcome,
            });
            self.needs_tick = true;
        }
        id
    }

    /// Sends a borrowed record by appending it directly to a batch. If it cannot be appended yet,
    /// queues an owned copy instead. The outcome is reported later as a [`Delivery`].
    pub fn send_borrowed(&mut self, now: Now, record: BorrowedRecord<'_>) -> RecordId {
        self.try_append(now, record)
            .unwrap_or_else(|| self.send(now, record.to_record()))
    }

    /// Allocates the id of the next record to be produced.
    fn next_id(&mut self) -> RecordId {
        self.next_record += 1;
        RecordId(self.next_record - 1)
    }

    /// Returns whether the producer is non-transactional or has an open transaction.
    fn accepts_records(&self) -> bool {
        self.transaction_status()
            .is_none_or(|status| status == TransactionStatus::Open)
    }

    /// Sends batches without lingering, until the producer is idle.
    pub fn flush(&mut self) {
        self.flushing = true;
    }

    /// Makes the records queued so far ready to send without waiting for `linger.ms`; later records
    /// linger as usual. Returns the next record's id, with which [`Producer::has_delivered_until`]
    /// tells when the flush is complete.
    pub fn flush_sent(&mut self) -> RecordId {
        self.needs_tick |= self.flushed_until.0 < self.next_record;
        self.flushed_until = RecordId(self.next_record);
        self.flushed_until
    }

    /// Tells whether every record before `end` has been delivered or has failed.
    pub fn has_delivered_until(&self, end: RecordId) -> bool {
        let batched = self
            .queues
            .values()
            .filter_map(|queue| queue.batches.front()?.ids.first().copied());
        batched
            .chain(self.unassigned.first_id())
            .all(|id| id >= end)
    }

    /// Tells whether every record has been delivered or has failed.
    pub fn is_idle(&self) -> bool {
        self.unassigned.is_empty()
            && self.in_flight.is_empty()
            && self.queues.values().all(|queue| queue.batches.is_empty())
    }

    /// Counts the records that have no outcome yet.
    pub fn outstanding(&self) -> usize {
        let queued: usize = self
            .queues
            .values()
            .flat_map(|queue| &queue.batches)
            .map(|batch| batch.ids.len())
            .sum();
        queued + self.unassigned.len()
    }

    /// Returns the largest number of batches that any partition has in flight.
    pub fn deepest_pipeline(&self) -> usize {
        self.queues
            .values()
            .map(|queue| queue.in_flight)
            .max()
            .unwrap_or(0)
    }

    /// Returns the producer id, once a broker has assigned one.
    pub fn producer_id(&self) -> Option<i64> {
        self.identity.known().map(|(producer_id, _)| producer_id)
    }

    /// Takes the records' outcomes since the last call.
    pub fn take_deliveries(&mut self) -> Vec<Delivery> {
        let mut deliveries =
            Vec::with_capacity(self.deliveries.iter().map(|batch| batch.ids.len()).sum());
        for BatchDelivery {
            ids,
            topic,
            outcome,
        } in self.take_batch_deliveries()
        {
            deliveries.extend((0..).zip(ids).map(|(delta, id)| Delivery {
                id,
                topic: topic.clone(),
                outcome: outcome.clone().map(|first| first.plus(delta)),
            }));
        }
        deliveries
    }

    /// Takes the delivery results collected since the last call, one for each batch instead of each
    /// record.
    pub fn take_batch_deliveries(&mut self) -> Vec<BatchDelivery> {
        std::mem::take(&mut self.deliveries)
    }

    /// Tells whether [`Producer::tick`] should be called because of records sent since the last
    /// tick. A record that is only added to an existing batch does not require one.
    pub fn needs_tick(&self) -> bool {
        self.needs_tick
    }

    /// Sets whether the sockets cannot take more writes, during which no batch is sent. With
    /// `acks=0` this is the only backpressure.
    pub fn set_congested(&mut self, is_congested: bool) {
        self.is_congested = is_congested;
    }

    /// Fails the queued records with `error`, for example after a refused login, so that they are
    /// never sent. Partitions with a request in flight keep their batches.
    pub fn fail_waiting(&mut self, now: Instant, error: &DeliveryError) {
        for (id, topic) in self.unassigned.take_all() {
            self.fail(vec![id], topic, error.clone());
        }
        self.fail_leading_batches(now, error, |_| true);
    }

    /// Handles an event on one of the producer's connections, and then runs the work that is due.
    pub fn handle(&mut self, now: Now, compressors: &Compressors, event: LinkEvent) {
        self.session.handle(now.monotonic, event);
        self.tick(now, compressors);
    }

    /// Runs the work that is due by `now`. Call it after [`Producer::send`] too.
    pub fn tick(&mut self, now: Now, compressors: &Compressors) {
        let at = now.monotonic;
        self.session.tick(at);
        let mut replies = self.session.take_replies(at);
        loop {
            replies
                .iter()
                .for_each(|reply| self.handle_reply(at, compressors, reply));
            self.assign(now);
            let timeout_ms = self.config.delivery_timeout_ms;
            self.fail_leading_batches(at, &DeliveryError::TimedOut, |batch| {
                batch.created.plus_ms(timeout_ms) <= at
            });
            self.maybe_init_producer_id(at);
            self.drive_transaction(at);
            self.drain(at, compressors);
            if self.config.acks != 0 {
                break;
            }

            // With acks=0 a batch is settled once sent, so the partition's next batch may follow.
            replies = self.session.take_replies(at);
            if replies.is_empty() {
                break;
            }
        }

        if self.flushing && self.is_idle() {
            self.flushing = false;
        }
        self.needs_tick = false;
    }

    /// Returns the time at which [`Producer::tick`] is due.
    pub fn deadline(&self) -> Option<Instant> {
        let ready = self.queues.iter().filter_map(|(place, queue)| {
            let due = self.next_batch_due(place, queue)?;
            // A batch that waits for its leader's link is woken by that link.
            let leader = self.session.cluster().leader(&place.topic, place.partition);
            let waits = |(leader, target)| {
                self.connecting.contains(&leader) && self.session.is_connecting(target)
            };
            (!leader.is_some_and(waits)).then_some(due)
        });
        let expiry = self
            .queues
            .values()
            .filter(|queue| queue.in_flight == 0)
            .filter_map(|queue| {
                Some(
                    queue
                        .batches
                        .front()?
                        .created
                        .plus_ms(self.config.delivery_timeout_ms),
                )
            });

        let identity = match self.identity {
            ProducerIdState::Unknown { not_before } if self.session.is_ready() => Some(not_before),
            _ => self
                .transactions
                .as_ref()
                .and_then(|transactions| transactions.retry_at),
        };
        let others = [
            self.unassigned_deadline(),
            identity,
            self.session.deadline(),
        ];
        ready
            .chain(expiry)
            .chain(others.into_iter().flatten())
            .min()
    }

    /// Reports the records `ids` as undelivered, and fails any open transaction. With the option
    /// `isolates_refused_records`, the transaction survives an error that concerns only those
    /// records.
    fn fail(&mut self, ids: Vec<RecordId>, topic: Str, error: DeliveryError) {
        let open = self
            .transactions
            .as_mut()
            .and_then(|transactions| transactions.open.as_mut());
        if let Some(open) = open
            && !(self.options.isolates_refused_records && error.is_of_record())
        {
            open.fail(&error);
        }

        self.deliveries.push(BatchDelivery {
            ids,
            topic,
            outcome: Err(error),
        });
        self.needs_tick = true;
    }

    /// Fails each partition's oldest queued batches with `error`, stopping at the first for which
    /// the predicate `is_meant` is false. Skips partitions that have a batch in flight.
    fn fail_leading_batches(
        &mut self,
        now: Instant,
        error: &DeliveryError,
        is_meant: impl Fn(&Batch) -> bool,
    ) {
        let mut failed = Vec::new();
        for (TopicPartition { topic, .. }, queue) in self
            .queues
            .iter_mut()
            .filter(|(_, queue)| queue.in_flight == 0)
        {
            while queue.batches.front().is_some_and(&is_meant) {
                failed.extend(queue.give_up(0).map(|batch| (topic.clone(), batch)));
            }
        }

        if self.identity.known().is_some()
            && failed.iter().any(|(_, batch)| batch.sequence.is_some())
        {
            self.renew_identity(now);
        }

        for (topic, batch) in failed {
            let ids = self.release(batch);
            self.fail(ids, topic, error.clone());
        }
    }

    /// Arranges for a new producer id after a gap in a partition's sequence numbers, so that later
    /// batches start a new sequence. Does nothing for a transactional producer, which aborts its
    /// transaction instead.
    fn renew_identity(&mut self, now: Instant) {
        // A transaction is aborted instead, which brings a new epoch.
        if self.transactions.is_none() {
            self.adopt_identity(ProducerIdState::Unknown { not_before: now });
        }
    }

    /// Adopts a producer identity and resets the sequence numbers of all partitions.
    fn adopt_identity(&mut self, identity: ProducerIdState) {
        self.identity = identity;
        self.queues
            .values_mut()
            .for_each(|queue| queue.next_sequence = 0);
        self.dormant_sequences.clear();
    }

    /// Sends InitProducerId if a producer id is needed and the backoff has passed.
    fn maybe_init_producer_id(&mut self, now: Instant) {
        let ProducerIdState::Unknown { not_before } = self.identity else {
            return;
        };
        if not_before > now || !self.session.is_ready() {
            return;
        }

        let request = InitProducerIdRequest {
            transactional_id: None,
            transaction_timeout_ms: i32::MAX,
            ..InitProducerIdRequest::default()
        };
        if let Some(id) = self.session.send(now, &Destination::Any, (0, 5), request) {
            self.identity = ProducerIdState::Asked(id);
        }
    }

    /// Passes a reply to the handler of its request: InitProducerId, a transaction's request, or
    /// Produce.
    fn handle_reply(&mut self, now: Instant, compressors: &Compressors, reply: &Reply) {
        if matches!(self.identity, ProducerIdState::Asked(id) if id == reply.id) {
            self.handle_producer_id_response(now, reply);
        } else if !self.take_transaction_reply(now, reply) {
            self.take_produce_reply(now, compressors, reply);
        }
    }

    /// Handles the InitProducerId response of a non-transactional producer.
    fn handle_producer_id_response(&mut self, now: Instant, reply: &Reply) {
        let backoff = now.plus_ms(self.config.session.retry_backoff_ms);
        self.identity = match reply.decode::<InitProducerIdResponse>() {
            Ok(answer) if answer.error_code == 0 => ProducerIdState::Known {
                producer_id: answer.producer_id,
                epoch: answer.producer_epoch,
            },
            // A broker from before idempotence.
            Err(Failure::UnsupportedVersion { .. }) => ProducerIdState::Nobody,
            Ok(answer) if !ErrorCode::of(answer.error_code).is_retriable() => {
                self.fail_unsent(ErrorCode::of(answer.error_code));
                ProducerIdState::Unknown {
                    not_before: backoff,
                }
            }
            Ok(_) => ProducerIdState::Unknown {
                not_before: backoff,
            },
            Err(_) => {
                // Only a failed refresh makes the session turn to another broker.
                self.session.refresh_after_backoff(now);
                ProducerIdState::Unknown {
                    not_before: backoff,
                }
            }
        };
    }

    /// Fails all batches that have no sequence number yet, because InitProducerId was refused. The
    /// producer stays usable, since a later attempt may succeed once an ACL has been added.
    fn fail_unsent(&mut self, error: ErrorCode) {
        let mut refused = Vec::new();
        for (TopicPartition { topic, .. }, queue) in &mut self.queues {
            let unsent = queue.take_if(|batch| batch.sequence.is_none() && batch.request.is_none());
            refused.extend(unsent.into_iter().map(|batch| (topic.clone(), batch)));
        }
        for (topic, batch) in refused {
            let ids = self.release(batch);
            self.fail(ids, topic, DeliveryError::Refused(error));
        }
    }
}
