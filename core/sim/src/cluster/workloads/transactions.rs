//! Producers whose transactions overlap and span segments, and the checks of all transactions.

use ottla_base::tree::{BTreeSet, IntoTree as _};
use ottla_client::Producer;
use ottla_client::producer::{TransactionConfig, TransactionOutcome, TransactionStatus};
use ottla_protocol::Str;

use super::sender::{Sender, draw_partition};
use crate::cluster::model::Fate;
use crate::cluster::plan::Feature;
use crate::cluster::{Promise, Scenario};

pub(crate) const TRANSACTION_TIMEOUT_MS: i32 = 4_000;

/// The workload of transactional producers, with every transaction attempted in the run.
#[derive(Clone, Debug, Default)]
pub(crate) struct Transactions {
    producers: Vec<Transactor>,
    /// All transactions so far, the copiers' included.
    pub attempts: Vec<Attempt>,
}

/// A simulated producer's record of one transaction: the records sent in it, and whether it may
/// have committed or is known to have.
#[derive(Clone, Debug, Default)]
pub(crate) struct Attempt {
    pub numbers: Vec<usize>,
    may_commit: bool,
    is_committed: bool,
}

/// A transactional producer in the simulation's workload, with its transactional id and its open
/// transaction.
#[derive(Clone, Debug)]
pub(crate) struct Transactor {
    pub id: Str,
    pub sender: Sender,
    /// The index of its open transaction among the attempts.
    pub open: Option<usize>,
}

impl Transactions {
    /// Starts the workload's two simulated transactional producers, or none if the run does not
    /// test transactions.
    pub(crate) fn start(run: &mut Scenario) -> Self {
        let count = if run.plan.has(Feature::Transactions) {
            2
        } else {
            0
        };
        let producers =
            (0..count).map(|slot| Transactor::start(run, format!("writer-{slot}").into()));
        Self {
            producers: producers.collect(),
            attempts: Vec::new(),
        }
    }

    /// Lets each transactional producer take its next step: begin a transaction, send a record,
    /// commit or abort. A failed producer is restarted.
    pub(crate) fn poll(&mut self, run: &mut Scenario) {
        for producer in &mut self.producers {
            match (producer.status(run), producer.open) {
                (TransactionStatus::Failed(_), _) => producer.restart(run, producer.id.clone()),
                (TransactionStatus::Ready(outcome), Some(_)) => {
                    _ = producer.conclude(&mut self.attempts, outcome);
                }
                (TransactionStatus::Ready(_), None) if run.is_loaded => {
                    producer.begin(run, &mut self.attempts);
                }
                (TransactionStatus::Open, Some(index)) => {
                    let numbers = &mut self.attempts[index].numbers;
                    if numbers.is_empty() || run.is_loaded && run.rng.chance(1, 12) {
                        numbers.extend(
                            draw_partition(run).map(|to| producer.sender.send(run, &to, 100)),
                        );
                    } else if !run.is_loaded || run.rng.chance(1, 24) {
                        let commits = run.rng.chance(1, 2);
                        producer.end(run, &mut self.attempts[index], commits);
                    } else {
                        continue;
                    }
                }
                _ => continue,
            }
            run.world.tell(producer.sender.process, ());
        }
    }

    /// Replaces the workload's first transactional producer, if there is one, with a newly started
    /// one.
    pub(crate) fn replace_producer(&mut self, run: &mut Scenario) {
        if let Some(producer) = self.producers.first_mut() {
            let id = producer.draw_successor(run);
            producer.restart(run, id);
        }
    }

    /// Checks that the simulated transactions were atomic. A committed transaction must have all
    /// its records in the logs. A transaction known not to have committed must have no committed
    /// record.
    pub(crate) fn inspect(&self, run: &mut Scenario) {
        for attempt in &self.attempts {
            let records = attempt
                .numbers
                .iter()
                .map(|number| &run.model.records[*number]);
            let places = records.clone().flat_map(|sent| &sent.places);
            let fates: BTreeSet<Fate> = places
                .clone()
                .map(|place| run.model.entry(*place).fate)
                .into_set();
            let describe = || {
                let found = places.map(|place| {
                    (
                        run.model.histories[&place.0].name.to_string(),
                        place.1,
                        run.model.entry(*place).fate,
                    )
                });
                format!("{attempt:?} has the records {:?}", Vec::from_iter(found))
            };

            if !attempt.may_commit {
                run.promises.check(
                    Promise::AbortedUnseen,
                    !fates.contains(&Fate::Committed),
                    describe,
                );
            } else if attempt.is_committed || fates.contains(&Fate::Committed) {
                let is_whole = !fates.contains(&Fate::Aborted)
                    && records.clone().all(|sent| !sent.places.is_empty());
                run.promises
                    .check(Promise::CommittedWhole, is_whole, describe);
            }
        }
    }

    /// Describes a transaction that is still open at a producer or on a replica, or returns `None`
    /// if there is none.
    pub(crate) fn outstanding(&self, run: &Scenario) -> Option<String> {
        if let Some(producer) = self
            .producers
            .iter()
            .find(|producer| producer.open.is_some())
        {
            return Some(format!("{} has not ended its transaction", producer.id));
        }

        let (node, replica) = run
            .replicas()
            .find(|(_, replica)| replica.log().last_stable_offset() < replica.high_watermark())?;
        let offset = replica.log().last_stable_offset();
        Some(format!(
            "a transaction is open at {offset} of {} on node {node}",
            replica.name()
        ))
    }
}

impl Transactor {
    /// Starts a simulated producer with the transactional id `id`. Whether it uses KIP-890 is
    /// chosen at random.
    pub(crate) fn start(run: &mut Scenario, id: Str) -> Self {
        let transactions = TransactionConfig {
            transactional_id: id.clone(),
            timeout_ms: TRANSACTION_TIMEOUT_MS,
            uses_kip_890: run.rng.chance(1, 2),
        };
        run.log_event(format_args!("a producer starts with {transactions:?}"));

        let producer = Producer::transactional(Sender::config(run), transactions, run.rng.fork());
        Self {
            id,
            sender: Sender::start(run, producer),
            open: None,
        }
    }

    /// Replaces the simulated producer with a new process that has the transactional id `id`.
    pub(crate) fn restart(&mut self, run: &mut Scenario, id: Str) {
        run.world.reap(self.sender.process);
        *self = Self::start(run, id);
    }

    /// Picks the transactional id for this producer's replacement: at random the same id or a new
    /// one. With a new id, this producer's open transaction stays open until it times out.
    pub(crate) fn draw_successor(&self, run: &mut Scenario) -> Str {
        if run.rng.chance(1, 2) {
            self.id.clone()
        } else {
            format!("after-{}", self.sender.process.0).into()
        }
    }

    /// Checks the producer's new delivery reports, and returns the status of its transaction. A
    /// failure is also written to the simulation's log.
    pub(crate) fn status(&mut self, run: &mut Scenario) -> TransactionStatus {
        self.sender.check_deliveries(run);
        let status = run.world.producer(self.sender.process).transaction_status();
        if let Some(TransactionStatus::Failed(error)) = status {
            run.log_event(format_args!("{} has failed with {error:?}", self.id));
        }
        status.expect("a transactional producer")
    }

    /// Begins a transaction on the simulated producer, and adds an entry for it to `attempts`.
    pub(crate) fn begin(&mut self, run: &mut Scenario, attempts: &mut Vec<Attempt>) {
        run.world.producer(self.sender.process).begin_transaction();
        self.open = Some(attempts.len());
        attempts.push(Attempt::default());
    }

    /// Asks the producer to commit its transaction if `commits` is set, or else to abort it, and
    /// records the choice in `attempt`.
    pub(crate) fn end(&self, run: &mut Scenario, attempt: &mut Attempt, commits: bool) {
        let producer = run.world.producer(self.sender.process);
        attempt.may_commit = commits;
        _ = if commits {
            producer.commit_transaction()
        } else {
            producer.abort_transaction()
        };
    }

    /// Notes the outcome of the open transaction. Returns `true` if it was committed.
    pub(crate) fn conclude(
        &mut self,
        attempts: &mut [Attempt],
        outcome: Option<TransactionOutcome>,
    ) -> bool {
        let attempt = &mut attempts[self.open.take().expect("an open transaction")];
        attempt.is_committed = outcome == Some(TransactionOutcome::Committed);
        attempt.may_commit = attempt.is_committed;
        attempt.is_committed
    }
}
