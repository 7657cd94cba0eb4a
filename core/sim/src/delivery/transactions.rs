//! Exactly once: workers copy a topic in transactions, and a `read_committed` consumer checks.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use ottla_base::ids::{TopicIdPartition, TopicPartition};
use ottla_base::planted::Mutation;
use ottla_base::time::Instant;
use ottla_client::assignor::Assignor;
use ottla_client::producer::{GroupOffsets, TransactionConfig, TransactionOutcome, TransactionStatus};
use ottla_client::{
    AutoOffsetReset, Consumer, ConsumerConfig, ConsumerEvent, MembershipConfig, Producer, ProducerConfig,
    ProducerRecord, SessionConfig,
};
use ottla_node::broker::internal_topics::TRANSACTION_TOPIC;
use ottla_node::coordinator::group::partition_for;
use ottla_node::coordinator::transaction::{Transaction, TransactionRecord};
use ottla_node::partition::Partition;
use ottla_protocol::{ApiKey, Str};

use super::feeder::{Feeder, INPUT, number, record};
use super::{Application, COORDINATORS, Client, NODES, Report, Stage};
use crate::checks::Checks;
use crate::{ProcessId, SimDisk};

const OUTPUT: &str = "output";
const GROUP: &str = "copiers";
const SLOTS: [usize; 2] = [0, 1];
const TRANSACTION_TIMEOUT_MS: i32 = 4_000;
/// The time-out, and the failovers of a coordinator and of leaders under faults in a row.
const OPEN_MAX_MS: i64 = 24_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Promise {
    /// No record is read unless its producer has asked to commit it.
    AbortedUnseen,
    /// A transaction is read whole or not at all, and whole if its commit was acknowledged.
    CommittedWhole,
    NothingTwice,
    NothingLost,
    /// In the end every last stable offset is the high watermark.
    NoneHangs,
    /// A transaction holds a last stable offset no longer than its time-out and failovers take.
    StableOffsetsMove,
}

impl Promise {
    pub const ALL: [Self; 6] = [
        Self::AbortedUnseen,
        Self::CommittedWhole,
        Self::NothingTwice,
        Self::NothingLost,
        Self::NoneHangs,
        Self::StableOffsetsMove,
    ];
}

/// Runs a seed, with a bug planted or without.
pub fn run(seed: u64, mutation: Option<Mutation>) -> Report<Promise> {
    super::run::<Copiers>(seed, mutation)
}

struct Copiers {
    feeder: Feeder,
    reader: ProcessId,
    workers: Vec<Worker>,
    attempts: Vec<Attempt>,
    copied: BTreeSet<u64>,
    /// Last stable offsets below their high watermarks, and since which [`Stage::available_ms`].
    held: BTreeMap<(TopicIdPartition, i64), i64>,
    checks: Checks<Promise>,
}

struct Worker {
    /// Its place in the group.
    slot: usize,
    transactional_id: Str,
    producer: ProcessId,
    consumer: ProcessId,
    attempt: Option<usize>,
    /// A zombie stands still until then, ends its transaction, and is not started again.
    zombie_until: Option<Instant>,
}

/// One transaction, as its worker knows it.
#[derive(Debug, Default)]
struct Attempt {
    sent: usize,
    read: usize,
    may_commit: bool,
    is_committed: bool,
}

impl Application for Copiers {
    type Program = Client;
    type Promise = Promise;
    const APIS: &'static [ApiKey] = &[
        ApiKey::EndTxn,
        ApiKey::EndTxn,
        ApiKey::Produce,
        ApiKey::Produce,
        ApiKey::AddPartitionsToTxn,
        ApiKey::TxnOffsetCommit,
        ApiKey::InitProducerId,
    ];

    fn start(stage: &mut Stage) -> Self {
        let ids = SLOTS.map(|slot| Str::from(format!("copier-{slot}")));
        if stage.rng.chance(1, 3) {
            use_up_epochs(stage, &ids);
        }
        let partitions = (0..3).map(|partition| ((OUTPUT.into(), partition), Some(0)));
        let reader = Consumer::assign(consumer_config(stage), partitions.collect());
        Self {
            feeder: Feeder::start(stage),
            reader: stage.world.spawn(Client::Consumer(reader)),
            workers: SLOTS.into_iter().zip(ids).map(|(slot, id)| Worker::start(stage, slot, id)).collect(),
            attempts: Vec::new(),
            copied: BTreeSet::new(),
            held: BTreeMap::new(),
            checks: Checks::default(),
        }
    }

    fn poll(&mut self, stage: &mut Stage, is_loaded: bool) {
        if is_loaded {
            self.feeder.feed(stage);
        }
        self.workers.retain_mut(|worker| worker.work(stage, &mut self.attempts, is_loaded));
        for record in stage.consumer(self.reader).poll(usize::MAX) {
            let (input, index) = (number(record.key.as_ref()), number(record.value.as_ref()));
            self.attempts[index as usize].read += 1;
            self.checks.check(Promise::NothingTwice, self.copied.insert(input), || {
                format!("transaction {index} has copied record {input} again")
            });
        }
        stage.world.tell(self.reader, ());
        for partition in unstable(stage) {
            let offset = partition.log().last_stable_offset();
            let ms = stage.available_ms()
                - *self.held.entry((partition.id(), offset)).or_insert(stage.available_ms());
            self.checks.check(Promise::StableOffsetsMove, ms <= OPEN_MAX_MS, || {
                format!("{} has stood at {offset} for {ms} ms", partition.name())
            });
        }
    }

    fn replace_worker(&mut self, stage: &mut Stage, is_killed: bool) {
        let slot = stage.pick(&SLOTS);
        let Some(at) = self.workers.iter().position(|it| it.slot == slot && it.zombie_until.is_none()) else {
            return;
        };
        let mut old = self.workers.remove(at);
        // Under another id only the group fences the old worker, and only a timeout ends its work.
        let now = stage.world.now().monotonic;
        let id = if stage.rng.chance(1, 2) {
            old.transactional_id.clone()
        } else {
            format!("copier-{}", now.0).into()
        };
        self.workers.push(Worker::start(stage, slot, id));
        stage.world.reap(old.consumer);
        if is_killed {
            stage.world.reap(old.producer);
        } else {
            old.zombie_until = Some(now.plus_ms(stage.rng.below(6_000).cast_signed()));
            self.workers.push(old);
        }
    }

    fn is_done(&self, stage: &Stage) -> bool {
        self.copied.len() as u64 == self.feeder.count
            && self.workers.iter().all(|worker| worker.attempt.is_none())
            && unstable(stage).next().is_none()
    }

    fn judge(mut self, stage: &Stage) -> Checks<Promise> {
        let unstable: Vec<_> = unstable(stage).map(|it| it.name().to_string()).collect();
        self.checks.check(Promise::NoneHangs, unstable.is_empty(), || format!("still open in {unstable:?}"));
        for (index, it) in self.attempts.iter().enumerate() {
            let sentence = || format!("transaction {index}: {it:?}");
            match it.may_commit {
                false => self.checks.check(Promise::AbortedUnseen, it.read == 0, sentence),
                true => self.checks.check(
                    Promise::CommittedWhole,
                    it.read == it.sent || it.read == 0 && !it.is_committed,
                    sentence,
                ),
            }
        }
        for input in 0..self.feeder.count {
            self.checks.check(Promise::NothingLost, self.copied.contains(&input), || {
                format!("record {input} was never copied")
            });
        }
        self.checks
    }
}

impl Worker {
    fn start(stage: &mut Stage, slot: usize, transactional_id: Str) -> Self {
        let transactions = TransactionConfig {
            transactional_id: transactional_id.clone(),
            timeout_ms: TRANSACTION_TIMEOUT_MS,
            uses_kip_890: stage.rng.chance(1, 2),
        };
        stage.note(format_args!("worker {slot} starts with {transactions:?}"));
        let config = ProducerConfig { session: stage.session(), ..Default::default() };
        let producer = stage.world.spawn(Client::Producer(Producer::transactional(
            config,
            transactions,
            stage.rng.fork(),
        )));
        Self {
            slot,
            transactional_id,
            producer,
            consumer: join(stage, slot),
            attempt: None,
            zombie_until: None,
        }
    }

    /// Takes the next step; false when the worker has ended.
    fn work(&mut self, stage: &mut Stage, attempts: &mut Vec<Attempt>, may_abort: bool) -> bool {
        if self.zombie_until.is_some_and(|until| until > stage.world.now().monotonic) {
            return true;
        }
        match (stage.producer(self.producer).transaction_status(), self.attempt) {
            (Some(TransactionStatus::Open), Some(index)) if stage.rng.chance(1, 4) => {
                attempts[index].may_commit = !(may_abort && stage.rng.chance(1, 4));
                match attempts[index].may_commit {
                    true => stage.producer(self.producer).commit_transaction(),
                    false => stage.producer(self.producer).abort_transaction(),
                };
            }
            (Some(TransactionStatus::Ready(outcome)), Some(index)) => {
                stage.note(format_args!("transaction {index}: {outcome:?}"));
                let is_committed = outcome == Some(TransactionOutcome::Committed);
                (attempts[index].is_committed, attempts[index].may_commit) = (is_committed, is_committed);
                self.attempt = None;
                if !is_committed && self.zombie_until.is_none() {
                    self.rewind(stage);
                }
            }
            (Some(TransactionStatus::Ready(_) | TransactionStatus::Failed(_)), _)
                if self.zombie_until.is_some() =>
            {
                stage.world.reap(self.producer);
                return false;
            }
            (Some(TransactionStatus::Ready(_)), None) => self.copy(stage, attempts),
            (Some(TransactionStatus::Failed(error)), _) => {
                stage.note(format_args!("worker {} has failed with {error:?}", self.slot));
                stage.world.reap(self.producer);
                stage.world.reap(self.consumer);
                *self = Self::start(stage, self.slot, self.transactional_id.clone());
            }
            _ => return true,
        }
        stage.world.tell(self.producer, ());
        true
    }

    /// Begins a transaction with the records that have come.
    fn copy(&mut self, stage: &mut Stage, attempts: &mut Vec<Attempt>) {
        let consumer = stage.consumer(self.consumer);
        if consumer.take_events().iter().any(|event| matches!(event, ConsumerEvent::Fatal(_))) {
            return self.rewind(stage);
        }
        let (records, member) = (consumer.poll(10), consumer.group_identity());
        if records.is_empty() {
            return;
        }
        stage.world.tell(self.consumer, ());
        let (now, index) = (stage.world.now(), attempts.len());
        let producer = stage.producer(self.producer);
        producer.begin_transaction();
        let mut offsets = BTreeMap::new();
        for it in &records {
            producer.send(now, record(OUTPUT, number(it.key.as_ref()), index as u64));
            let partition = TopicPartition { topic: it.topic.clone(), partition: it.partition };
            offsets.insert(partition, (it.offset + 1, it.leader_epoch));
        }
        let ends: Vec<_> = offsets.iter().map(|(at, (offset, _))| (at.partition, *offset)).collect();
        producer.send_offsets(GroupOffsets {
            group_id: GROUP.into(),
            member,
            leader_epochs: offsets.values().map(|(_, epoch)| *epoch).collect(),
            offsets: offsets.into_iter().map(|(at, (offset, _))| (at, offset)).collect(),
            metadata: Vec::new(),
        });
        stage.note(format_args!("transaction {index} of worker {} copies up to {ends:?}", self.slot));
        attempts.push(Attempt { sent: records.len(), ..Attempt::default() });
        self.attempt = Some(index);
    }

    /// A new consumer begins at the committed offsets.
    fn rewind(&mut self, stage: &mut Stage) {
        stage.world.reap(self.consumer);
        self.consumer = join(stage, self.slot);
    }
}

fn consumer_config(stage: &Stage) -> ConsumerConfig {
    ConsumerConfig {
        session: stage.session(),
        auto_offset_reset: AutoOffsetReset::Earliest,
        read_committed: true,
        enable_auto_commit: false,
        ..Default::default()
    }
}

fn join(stage: &mut Stage, slot: usize) -> ProcessId {
    let membership = MembershipConfig {
        group_id: GROUP.into(),
        group_instance_id: Some(format!("slot-{slot}").into()),
        session_timeout_ms: 6_000,
        heartbeat_interval_ms: 500,
        rebalance_timeout_ms: 3_000,
        assignors: vec![Assignor::Range],
    };
    let config = ConsumerConfig { membership: Some(membership), ..consumer_config(stage) };
    stage.world.spawn(Client::Consumer(Consumer::subscribe(config, vec![INPUT.into()])))
}

/// The leaders that have an open transaction, without those that have been replaced.
fn unstable(stage: &Stage) -> impl Iterator<Item = &Partition<SimDisk>> {
    let newest = stage.metadata();
    let is_current = move |it: &Partition<SimDisk>| {
        let known = newest.and_then(|newest| newest.partition(it.id().topic_id, it.id().partition));
        known.is_some_and(|known| known.leader_epoch == it.leader_epoch())
    };
    let replicas = stage.nodes().flat_map(|node| &node.shards).flat_map(|shard| shard.partitions());
    replicas.filter(move |it| {
        it.is_leader() && it.log().last_stable_offset() < it.high_watermark() && is_current(it)
    })
}

/// Gives the ids a past that leaves them a few epochs: written into the log, read at a restart.
fn use_up_epochs(stage: &mut Stage, ids: &[Str]) {
    let session = SessionConfig { client_id: "__admin_client".into(), ..stage.session() };
    let mut writer = Producer::new(ProducerConfig { session, ..Default::default() }, stage.rng.fork());
    let now = stage.world.now();
    for (id, transactional_id) in (1_000_000..).zip(ids) {
        let producer =
            ottla_node::coordinator::Producer { id, epoch: i16::MAX - 1 - stage.rng.below(12) as i16 };
        let transaction = Some(Arc::new(Transaction::empty(producer, TRANSACTION_TIMEOUT_MS, now.wall)));
        let record =
            TransactionRecord { transactional_id: transactional_id.clone(), transaction, is_flexible: true };
        let (key, value) = record.encode().expect("a record of a short id");
        let partition = Some(partition_for(transactional_id, COORDINATORS));
        writer.send(
            now,
            ProducerRecord {
                topic: TRANSACTION_TOPIC.into(),
                partition,
                key: Some(key),
                value,
                ..Default::default()
            },
        );
    }
    let writer = stage.world.spawn(Client::Producer(writer));
    while !stage.producer(writer).is_idle() {
        stage.world.run_until(stage.world.now().monotonic.plus_ms(100));
    }
    assert!(
        stage.producer(writer).take_deliveries().iter().all(|it| it.outcome.is_ok()),
        "the past was refused"
    );
    stage.world.reap(writer);
    NODES.into_iter().for_each(|id| stage.world.crash_host(id));
    stage.start_nodes();
}
