//! A producer's transactions: begin, send records and offsets, then commit or abort (KIP-98).

mod requests;

use ottla_base::ids::TopicPartition;
use ottla_base::rng::Rng;
use ottla_base::time::Instant;
use ottla_base::tree::BTreeSet;
use ottla_protocol::{ErrorCode, Str};

use self::requests::TransactionRequest;
use super::{BatchDelivery, DeliveryError, Producer, ProducerConfig, ProducerIdState};
use crate::network::{RequestId, Target};

/// Settings of a transactional producer, by Kafka's names.
#[derive(Clone, Debug)]
pub struct TransactionConfig {
    /// `transactional.id`
    pub transactional_id: Str,
    /// `transaction.timeout.ms`
    pub timeout_ms: i32,
    /// Use an epoch for each transaction where the cluster has `transaction.version=2`, as Java's
    /// producer does. Without it the producer speaks as librdkafka does.
    pub uses_kip_890: bool,
}

/// A consumer group's offsets that are to be committed as part of a transaction.
#[derive(Clone, Debug)]
pub struct GroupOffsets {
    pub group_id: Str,
    /// Member id and generation of the consumer that read the records. The group refuses the
    /// offsets if the partitions have gone to another member since (KIP-447).
    pub member: Option<(Str, i32)>,
    pub offsets: Vec<(TopicPartition, i64)>,
    /// The text committed with each offset, in their order; may be empty.
    pub metadata: Vec<Str>,
    /// The leader epoch of the last record before each offset; may be empty. Without it the next
    /// reader may believe a replaced leader, and begin anew (KIP-320).
    pub leader_epochs: Vec<i32>,
}

/// The state of a transactional producer, which decides the calls that it accepts.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TransactionStatus {
    /// The producer is getting its epoch or ending a transaction, and accepts no call.
    Busy,
    /// A transaction may begin. Holds the outcome of the last one.
    Ready(Option<TransactionOutcome>),
    /// Records and offsets may be sent.
    Open,
    /// The producer is fenced or permanently refused. A commit in flight may have succeeded.
    Failed(ErrorCode),
}

/// The way in which a producer's transaction ended: committed or aborted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TransactionOutcome {
    Committed,
    /// Holds the first failure of a record or an offset, if there was one.
    Aborted(Option<DeliveryError>),
}

/// The state of a transactional producer: its coordinators, open transaction and request in flight.
#[derive(Clone, Debug)]
pub(super) struct Transactions {
    pub config: TransactionConfig,
    /// Whether partition leaders add partitions to the transaction (KIP-890); `None` until the
    /// cluster's features are known.
    pub is_implicit: Option<bool>,
    coordinator: Option<Target>,
    /// The coordinator of the group whose offsets were sent last.
    group_coordinator: Option<(Str, Target)>,
    needs_epoch: bool,
    pub open: Option<OpenTransaction>,
    last: Option<TransactionOutcome>,
    fatal: Option<ErrorCode>,
    /// One request to a coordinator is under way at a time.
    asked: Option<(RequestId, TransactionRequest)>,
    pub retry_at: Option<Instant>,
}

/// A transaction that has begun and not yet ended.
#[derive(Clone, Debug, Default)]
pub(super) struct OpenTransaction {
    /// The partitions that the coordinator knows, or may know if leaders add them.
    added: BTreeSet<TopicPartition>,
    added_groups: BTreeSet<Str>,
    offsets: Vec<GroupOffsets>,
    /// `Some(true)` once a commit was asked for, `Some(false)` an abort.
    commits: Option<bool>,
    failure: Option<DeliveryError>,
    /// Whether an abandoned write may still reach a broker.
    has_strays: bool,
    /// When a coordinator first refused offsets because it does not know their partition.
    unknown_since: Option<Instant>,
}

impl OpenTransaction {
    /// Returns whether the transaction must abort, after a failure or at the caller's request.
    fn must_abort(&self) -> bool {
        self.failure.is_some() || self.commits == Some(false)
    }

    /// Notes that a record or an offset has failed, so that the transaction can only be aborted.
    pub(crate) fn fail(&mut self, error: &DeliveryError) {
        self.failure.get_or_insert_with(|| error.clone());
        self.has_strays = true;
    }
}

impl Transactions {
    /// Tells whether batches may be sent to `place`, a topic and partition. The partition must have
    /// been added to the open transaction, and the transaction must still be able to commit.
    pub(crate) fn admits(&self, place: &TopicPartition) -> bool {
        self.open
            .as_ref()
            .is_some_and(|open| !open.must_abort() && open.added.contains(place))
    }
}

impl Producer {
    /// Creates a producer whose records are all sent within transactions. It fences every earlier
    /// producer of its transactional id before its status becomes ready.
    pub fn transactional(
        config: ProducerConfig,
        transactions: TransactionConfig,
        rng: Rng,
    ) -> Self {
        let transactions = Transactions {
            is_implicit: (!transactions.uses_kip_890).then_some(false),
            config: transactions,
            coordinator: None,
            group_coordinator: None,
            needs_epoch: true,
            open: None,
            last: None,
            fatal: None,
            asked: None,
            retry_at: None,
        };

        let plain = Self::new(
            ProducerConfig {
                acks: -1,
                first_sequence: 0,
                ..config
            },
            rng,
        );
        Self {
            identity: ProducerIdState::Nobody,
            transactions: Some(Box::new(transactions)),
            ..plain
        }
    }

    /// Returns the transaction's status, or `None` for a producer without a transactional id.
    pub fn transaction_status(&self) -> Option<TransactionStatus> {
        let transactions = self.transactions.as_ref()?;
        Some(match (transactions.fatal, &transactions.open) {
            (Some(error), _) => TransactionStatus::Failed(error),
            (_, Some(open)) if open.commits.is_none() => TransactionStatus::Open,
            (_, None) if !transactions.needs_epoch => {
                TransactionStatus::Ready(transactions.last.clone())
            }
            _ => TransactionStatus::Busy,
        })
    }

    /// Begins a transaction. Returns false and does nothing unless the producer's transaction
    /// status is `Ready`.
    pub fn begin_transaction(&mut self) -> bool {
        let is_ready = matches!(self.transaction_status(), Some(TransactionStatus::Ready(_)));
        let transactions = if is_ready {
            self.transactions.as_mut()
        } else {
            None
        };
        transactions
            .map(|transactions| transactions.open = Some(OpenTransaction::default()))
            .is_some()
    }

    /// Adds a consumer group's offsets to the open transaction. Returns false if no transaction is
    /// open.
    pub fn send_offsets(&mut self, offsets: GroupOffsets) -> bool {
        self.active_transaction_mut()
            .map(|open| open.offsets.insert(0, offsets))
            .is_some()
    }

    /// Requests the commit of the open transaction. It commits once every record is delivered, and
    /// aborts if one fails. Returns false if no transaction is open.
    pub fn commit_transaction(&mut self) -> bool {
        self.flush();
        self.active_transaction_mut()
            .map(|open| open.commits = Some(true))
            .is_some()
    }

    /// Aborts the transaction, and fails its unsent records. Returns false if none is open.
    pub fn abort_transaction(&mut self) -> bool {
        self.active_transaction_mut()
            .map(|open| open.commits = Some(false))
            .is_some()
    }

    /// Returns the current transaction for the caller to change; `None` if there is none, or its
    /// commit or abort was already requested. Schedules a tick, so that the producer acts on the
    /// change.
    fn active_transaction_mut(&mut self) -> Option<&mut OpenTransaction> {
        self.needs_tick = true;
        self.transactions
            .as_mut()?
            .open
            .as_mut()
            .filter(|open| open.commits.is_none())
    }

    /// Fails the records of a transaction that must abort, except those in flight, and drops its
    /// pending offsets.
    pub(super) fn abort_unsent(&mut self) {
        let open = self
            .transactions
            .as_mut()
            .and_then(|transactions| transactions.open.as_mut());
        let Some(open) = open.filter(|open| open.must_abort()) else {
            return;
        };

        open.offsets.clear();
        let mut batches = Vec::new();
        for (TopicPartition { topic, .. }, queue) in &mut self.queues {
            for batch in queue.take_if(|batch| batch.request.is_none()) {
                open.has_strays |= batch.sequence.is_some();
                batches.push((topic.clone(), batch));
            }
        }

        let mut dropped: Vec<_> = self
            .unassigned
            .take_all()
            .map(|(id, topic)| (vec![id], topic))
            .collect();
        dropped.extend(
            batches
                .into_iter()
                .map(|(topic, batch)| (self.release(batch), topic)),
        );

        let outcome = Err(DeliveryError::Refused(ErrorCode::TransactionAbortable));
        let deliveries = dropped.into_iter().map(|(ids, topic)| BatchDelivery {
            ids,
            topic,
            outcome: outcome.clone(),
        });
        self.deliveries.extend(deliveries);
    }
}
