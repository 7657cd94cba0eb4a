//! Exactly once: workers copy one topic to another, and commit their offsets in the transactions.

use std::sync::Arc;

use ottla_base::ids::TopicPartition;
use ottla_base::time::Timestamp;
use ottla_base::tree::BTreeMap;
use ottla_client::assignor::Assignor;
use ottla_client::producer::{GroupOffsets, TransactionStatus};
use ottla_client::{
    Consumer, ConsumerConfig, ConsumerEvent, MembershipConfig, Producer, ProducerRecord,
};
use ottla_node::broker::internal_topics::TRANSACTION_TOPIC;
use ottla_node::coordinator::group::partition_for;
use ottla_node::coordinator::transaction::{Transaction, TransactionRecord};
use ottla_protocol::Str;

use super::reader::Reader;
use super::sender::Sender;
use super::transactions::{Attempt, TRANSACTION_TIMEOUT_MS, Transactor};
use crate::cluster::model::{Fate, Model, RecordLocation, TOPICS};
use crate::cluster::operator::TRANSACTION_COORDINATORS;
use crate::cluster::plan::one_of;
use crate::cluster::{Fault, Promise, Scenario};
use crate::delivery::client::Client;

const INPUT: &str = TOPICS[0];
const OUTPUT: &str = TOPICS[1];
const GROUP: &str = "copiers";
/// The workers' names, and their first transactional ids.
const SLOTS: [&str; 2] = ["copier-0", "copier-1"];

/// The numbers of each input record's copies, including aborted ones.
type Copies = BTreeMap<RecordLocation, Vec<usize>>;

/// The workload that copies one topic to another exactly once.
#[derive(Clone, Debug)]
pub(crate) struct Copiers {
    workers: Vec<Worker>,
    copies: Copies,
    started_at: Timestamp,
}

/// A simulated exactly-once application instance: a consumer and a transactional producer that copy
/// one topic to another.
#[derive(Clone, Debug)]
struct Worker {
    slot: &'static str,
    producer: Transactor,
    consumer: Reader,
    /// The result of [`all_time_partition_count`] when the consumer started.
    partitions_known: usize,
    /// A zombie is paused until this time. It then ends its transaction, and is not restarted.
    zombie_until_us: Option<u64>,
}

impl Copiers {
    /// Starts the simulated clients that copy records from one topic to another.
    pub(crate) fn start(run: &mut Scenario) -> Self {
        let workers = SLOTS
            .map(|slot| Worker::start(run, slot, slot.into()))
            .into();
        Self {
            workers,
            copies: Copies::new(),
            started_at: run.world.now().wall,
        }
    }

    /// Advances each simulated worker that copies records in transactions, and drops the workers
    /// that have exited. Their transactions are recorded in `attempts`.
    pub(crate) fn poll(&mut self, run: &mut Scenario, attempts: &mut Vec<Attempt>) {
        self.workers
            .retain_mut(|worker| worker.work(run, attempts, &mut self.copies));
    }

    /// Starts a successor to a random worker. Unless `is_killed`, the old producer lives on as a
    /// zombie.
    pub(crate) fn replace_worker(&mut self, run: &mut Scenario, is_killed: bool) {
        let slot = one_of(&mut run.rng, &SLOTS);
        let index = self
            .workers
            .iter()
            .position(|worker| worker.slot == slot && worker.zombie_until_us.is_none());
        let mut old = self.workers.remove(index.expect("a worker in each slot"));
        let id = old.producer.draw_successor(run);
        self.workers.push(Worker::start(run, slot, id));
        run.world.reap(old.consumer.process);

        if is_killed {
            run.world.reap(old.producer.sender.process);
        } else {
            old.zombie_until_us = Some(run.now_us() + run.rng.below(6_000_000));
            self.workers.push(old);
        }
    }

    /// Checks that the exactly-once workload committed at most one copy of each input record.
    /// Duplicates are excused where the group may have lost its position: through offset expiry,
    /// deletion of the topic, or an offset below a leader's log start offset.
    pub(crate) fn inspect(&self, run: &mut Scenario) {
        if run.may_offsets_expire(self.started_at) || run.model.was_deleted(INPUT) {
            return;
        }

        for ((id, offset), numbers) in &self.copies {
            let history = &run.model.histories[id];
            let count = numbers
                .iter()
                .filter(|number| is_committed(&run.model, **number))
                .count();
            run.promises.check(
                Promise::NothingTwice,
                count <= 1 || *offset < history.removable_below,
                || {
                    format!(
                        "offset {offset} of {} was copied {count} times",
                        history.name
                    )
                },
            );
        }
    }

    /// Explains why the simulated exactly-once copy between two topics is unfinished: a transaction
    /// is still open, or a record is not copied yet. Returns `None` once it is finished.
    pub(crate) fn outstanding(&self, run: &Scenario) -> Option<String> {
        if let Some(worker) = self
            .workers
            .iter()
            .find(|worker| worker.producer.open.is_some())
        {
            return Some(format!(
                "{} has not ended its transaction",
                worker.producer.id
            ));
        }

        let model = &run.model;
        // A deleted topic gets no marker.
        let is_deleted = |number: usize| {
            model.records[number]
                .places
                .iter()
                .any(|(id, _)| model.deleted_topics.contains(&id.topic_id))
        };
        let is_copied = |place: RecordLocation| {
            self.copies
                .get(&place)
                .into_iter()
                .flatten()
                .any(|number| is_committed(model, *number) || is_deleted(*number))
        };
        model.partitions_of(INPUT).find_map(|history| {
            let mut owed = history.owed(
                model.inherited_position_max(history)..history.end(),
                model.latest_time,
            );
            let missed = owed.find(|entry| !is_copied((history.id, entry.offset)))?;
            Some(format!(
                "offset {} of {} is not copied",
                missed.offset, history.name
            ))
        })
    }
}

/// Tells whether workload record `number` is in a log, outside any open or aborted transaction.
fn is_committed(model: &Model, number: usize) -> bool {
    model.records[number]
        .places
        .iter()
        .any(|place| model.entry(*place).fate == Fate::Committed)
}

impl Worker {
    /// Starts a simulated exactly-once worker that copies records from one topic to another. `id`
    /// is its producer's transactional id. `slot` is the worker's name, from which its consumer's
    /// `group.instance.id` is derived.
    fn start(run: &mut Scenario, slot: &'static str, id: Str) -> Self {
        Self {
            slot,
            producer: Transactor::start(run, id),
            consumer: join(run, slot),
            partitions_known: all_time_partition_count(run),
            zombie_until_us: None,
        }
    }

    /// Advances a simulated worker that copies records in transactions, for example by copying,
    /// committing or restarting. Returns `false` when the worker has exited.
    fn work(
        &mut self,
        run: &mut Scenario,
        attempts: &mut Vec<Attempt>,
        copies: &mut Copies,
    ) -> bool {
        if self
            .zombie_until_us
            .is_some_and(|until| until > run.now_us())
        {
            return true;
        }

        let is_zombie = self.zombie_until_us.is_some();
        match (self.producer.status(run), self.producer.open) {
            (TransactionStatus::Open, Some(index)) if run.rng.chance(1, 4) => {
                let aborts = run.is_loaded && run.rng.chance(1, 4);
                self.producer.end(run, &mut attempts[index], !aborts);
                run.world.tell(self.producer.sender.process, ());
            }
            (TransactionStatus::Ready(outcome), Some(_)) => {
                let is_committed = self.producer.conclude(attempts, outcome);
                if !is_committed && !is_zombie {
                    self.rewind(run);
                }
            }
            (TransactionStatus::Ready(_) | TransactionStatus::Failed(_), _) if is_zombie => {
                run.world.reap(self.producer.sender.process);
                return false;
            }
            // Partitions may also have been added between the consumer's start and its join.
            (TransactionStatus::Ready(_), None)
                if !run.is_loaded && self.partitions_known != all_time_partition_count(run) =>
            {
                self.rewind(run);
            }
            (TransactionStatus::Ready(_), None) => {
                self.begin_copy_transaction(run, attempts, copies);
            }
            (TransactionStatus::Failed(_), _) => {
                self.producer.restart(run, self.producer.id.clone());
                self.rewind(run);
            }
            _ => {}
        }
        true
    }

    /// Starts one consume-and-produce transaction of the simulated workload. Polls the input, then
    /// sends an output record for each input record, and the consumed offsets. `attempts` and
    /// `copies` record this for later checks.
    fn begin_copy_transaction(
        &mut self,
        run: &mut Scenario,
        attempts: &mut Vec<Attempt>,
        copies: &mut Copies,
    ) {
        if self
            .consumer
            .take_events(run)
            .iter()
            .any(|event| matches!(event, ConsumerEvent::Fatal(_)))
        {
            return self.rewind(run);
        }

        let member = run.world.consumer(self.consumer.process).group_identity();
        let records = self.consumer.poll(run, 10);
        if records.is_empty() {
            return;
        }

        self.producer.begin(run, attempts);
        let attempt = attempts.last_mut().expect("the transaction that has begun");
        let partitions = run.model.partitions_of(OUTPUT).count() as u64;
        let mut offsets = BTreeMap::new();
        for (place, record) in records {
            let to = TopicPartition {
                topic: OUTPUT.into(),
                partition: run.rng.below(partitions) as i32,
            };
            let number = self.producer.sender.send(run, &to, 0);
            attempt.numbers.push(number);
            copies.entry(place).or_default().push(number);

            // A commit names its topic, so it may reach a successor of that name. There the old
            // topic's epoch would hold up each new consumer for longer than a run waits.
            let epoch = if run.plan.may_meet(Fault::RecreateTopic) {
                -1
            } else {
                record.leader_epoch
            };
            offsets.insert(record.topic_partition(), (record.offset + 1, epoch));
        }

        run.world
            .producer(self.producer.sender.process)
            .send_offsets(GroupOffsets {
                group_id: GROUP.into(),
                member,
                leader_epochs: offsets.values().map(|(_, epoch)| *epoch).collect(),
                offsets: offsets
                    .into_iter()
                    .map(|(partition, (offset, _))| (partition, offset))
                    .collect(),
                metadata: Vec::new(),
            });
        run.world.tell(self.producer.sender.process, ());
    }

    /// Rewinds to the group's committed offsets by replacing the worker's consumer with a new one.
    fn rewind(&mut self, run: &mut Scenario) {
        run.world.reap(self.consumer.process);
        self.consumer = join(run, self.slot);
        self.partitions_known = all_time_partition_count(run);
    }
}

/// Counts the partitions that the exactly-once copy workload's input topic has ever had, across
/// deletions and re-creations of the topic.
fn all_time_partition_count(run: &Scenario) -> usize {
    run.model
        .histories
        .values()
        .filter(|history| history.name.topic == INPUT)
        .count()
}

/// Starts a `read_committed` consumer of the input topic for the exactly-once copying workload. It
/// joins as a static group member, whose instance id is derived from `slot`.
fn join(run: &mut Scenario, slot: &str) -> Reader {
    // As with Java's consumer, a static leader that restarts overlooks partitions that were added
    // meanwhile. So the instance ids change with the partitions, which causes a rebalance.
    let membership = MembershipConfig {
        group_id: GROUP.into(),
        group_instance_id: Some(format!("{slot}-{}", all_time_partition_count(run)).into()),
        session_timeout_ms: 6_000,
        heartbeat_interval_ms: 500,
        rebalance_timeout_ms: 3_000,
        assignors: vec![Assignor::Range],
    };
    let config = ConsumerConfig {
        membership: Some(membership),
        ..Reader::config(run, true)
    };
    Reader::start(run, Consumer::subscribe(config, vec![INPUT.into()]), true)
}

/// Sets the copy workers' producer epochs close to `i16::MAX`, to test epoch exhaustion. It writes
/// their state to the transaction log and restarts the brokers.
pub(crate) fn use_up_epochs(run: &mut Scenario) {
    let mut config = Sender::config(run);
    config.session.client_id = "__admin_client".into();
    let mut writer = Producer::new(config, run.rng.fork());
    let now = run.world.now();
    for (id, slot) in (1_000_000..).zip(SLOTS) {
        let producer = ottla_node::coordinator::Producer {
            id,
            epoch: i16::MAX - 1 - run.rng.below(12) as i16,
        };
        let transaction = Some(Arc::new(Transaction::empty(
            producer,
            TRANSACTION_TIMEOUT_MS,
            now.wall,
        )));
        let record = TransactionRecord {
            transactional_id: slot.into(),
            transaction,
            is_flexible: true,
        };
        let (key, value) = record.encode().expect("a record of a short id");
        let record =
            ProducerRecord::new(TRANSACTION_TOPIC, value.unwrap_or_default()).with_key(key);
        writer.send(
            now,
            record.with_partition(partition_for(slot, TRANSACTION_COORDINATORS)),
        );
    }

    let writer = run.world.spawn(Client::Producer(writer));
    run.wait_for(Promise::WorkEnds, |run| {
        (run.model.length_of(TRANSACTION_TOPIC) < SLOTS.len() as i64)
            .then(|| "the old epochs are not written".into())
    });
    run.world.reap(writer);
    for id in run.shape.brokers.clone() {
        run.world.crash_host(id);
        run.down.insert(id, 0);
    }
    run.await_health();
}
