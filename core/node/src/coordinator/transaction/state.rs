//! [`Transaction`]: the state of one transactional id, and the steps from one state to the next.

use std::sync::Arc;

use ottla_base::ids::TopicPartition;
use ottla_base::time::Timestamp;
use ottla_base::tree::{BTreeSet, RedBlackTreeMapSync};
use ottla_protocol::Str;

use crate::coordinator::Producer;

/// From this `transaction.version` on, every end of a transaction begins a new epoch (KIP-890).
pub(crate) const EPOCH_BUMP_VERSION: i16 = 2;
/// The last epoch that a producer is given: one more is needed to fence it.
pub(super) const EPOCH_LAST: i16 = i16::MAX - 1;
/// The timeout of a transaction that an outside coordinator decides (KIP-939).
pub(super) const NO_TIMEOUT: i32 = i32::MAX;

/// The content of one partition of `__transaction_state`, by transactional id.
pub type Transactions = RedBlackTreeMapSync<Str, Arc<Transaction>>;

/// The current or last transaction of a transactional id.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Transaction {
    /// The only producer that may write under this id.
    pub producer: Producer,
    /// The producer id before the last step; it differs only if that step exhausted the epochs.
    pub previous_producer_id: i64,
    /// The producer id that follows once this transaction is complete, if the epochs ran out.
    pub next_producer_id: Option<i64>,
    /// The epoch with which a repeated InitProducerId would come. It is not written to the log.
    pub last_epoch: Option<i16>,
    pub timeout_ms: i32,
    pub state: TransactionState,
    pub partitions: BTreeSet<TopicPartition>,
    /// The start of the transaction, in ms; −1 before a producer's first.
    pub started_at: Timestamp,
    pub updated_at: Timestamp,
    /// The `transaction.version` that the last step followed.
    pub version: i16,
}

/// The state of a transaction, numbered as in the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TransactionState {
    Empty = 0,
    Ongoing = 1,
    PrepareCommit = 2,
    PrepareAbort = 3,
    CompleteCommit = 4,
    CompleteAbort = 5,
}

impl TransactionState {
    pub const ALL: [Self; 6] = [
        Self::Empty,
        Self::Ongoing,
        Self::PrepareCommit,
        Self::PrepareAbort,
        Self::CompleteCommit,
        Self::CompleteAbort,
    ];

    /// Returns the state's name in DescribeTransactions and ListTransactions.
    pub fn name(self) -> &'static str {
        match self {
            Self::Empty => "Empty",
            Self::Ongoing => "Ongoing",
            Self::PrepareCommit => "PrepareCommit",
            Self::PrepareAbort => "PrepareAbort",
            Self::CompleteCommit => "CompleteCommit",
            Self::CompleteAbort => "CompleteAbort",
        }
    }

    /// Tells whether `name` names a transaction state, and so is a valid state filter. That
    /// includes Apache Kafka's `Dead` and `PrepareEpochFence`, which are never stored.
    pub fn is_name(name: &str) -> bool {
        Self::ALL.iter().any(|state| state.name() == name)
            || matches!(name, "Dead" | "PrepareEpochFence")
    }

    /// Tells whether the outcome is decided and markers are being written.
    pub fn is_ending(self) -> bool {
        matches!(self, Self::PrepareCommit | Self::PrepareAbort)
    }

    /// Tells whether the outcome is a commit; `None` while there is no outcome.
    pub fn is_commit(self) -> Option<bool> {
        match self {
            Self::Empty | Self::Ongoing => None,
            Self::PrepareCommit | Self::CompleteCommit => Some(true),
            Self::PrepareAbort | Self::CompleteAbort => Some(false),
        }
    }
}

impl Transaction {
    /// Creates the state of a producer that has begun no transaction yet.
    pub fn empty(producer: Producer, timeout_ms: i32, now: Timestamp) -> Self {
        Self {
            producer,
            previous_producer_id: producer.id,
            next_producer_id: None,
            last_epoch: None,
            timeout_ms,
            state: TransactionState::Empty,
            partitions: BTreeSet::new(),
            started_at: -1,
            updated_at: now,
            version: 0,
        }
    }

    /// Tells whether the producer id has no epochs left.
    pub(super) fn is_exhausted(&self) -> bool {
        self.producer.epoch >= EPOCH_LAST
    }

    /// Returns the id and epoch that the producer uses after this transaction.
    pub(super) fn next_producer(&self) -> Producer {
        self.next_producer_id
            .map_or(self.producer, |id| Producer { id, epoch: 0 })
    }

    /// Returns a copy of the transaction that has moved to `state` at the time `now`. `version` is
    /// the transaction protocol version. Unless the transaction was already open, `now` also
    /// becomes its start time.
    pub(super) fn step(&self, state: TransactionState, version: i16, now: Timestamp) -> Self {
        Self {
            previous_producer_id: self.producer.id,
            state,
            started_at: if self.is_open() { self.started_at } else { now },
            updated_at: now,
            version,
            ..self.clone()
        }
    }

    /// Asserts in debug builds that `next` is a valid successor of this transaction state. `None`
    /// means that the transactional id expires.
    pub(super) fn debug_assert_followed_by(&self, next: Option<&Self>) {
        let Some(next) = next else {
            // An open transaction times out and gets its markers before its id can expire.
            debug_assert!(!self.is_open(), "an open transaction expires: {self:?}");
            return;
        };

        // While markers are written, every step waits, is refused, or repeats the outcome.
        debug_assert!(
            !self.state.is_ending() || next.state.is_commit() == self.state.is_commit(),
            "the outcome changes from {self:?} to {next:?}"
        );

        // Only `completed` clears the partitions, and it follows a prepared state.
        debug_assert!(
            self.state != TransactionState::Ongoing
                || next.is_open() && next.partitions.len() >= self.partitions.len(),
            "partitions are left without a marker from {self:?} to {next:?}"
        );

        // Epochs start again only with a new producer id, so a fenced producer stays fenced.
        debug_assert!(
            self.is_exhausted()
                || self.next_producer_id.is_some()
                || next.producer.id == self.producer.id
                    && next.producer.epoch >= self.producer.epoch,
            "the producer goes back from {self:?} to {next:?}"
        );
    }

    /// Returns whether the transaction is ongoing, or still being committed or aborted.
    fn is_open(&self) -> bool {
        self.state == TransactionState::Ongoing || self.state.is_ending()
    }

    /// Returns this transaction moved to the state CompleteCommit or CompleteAbort. Call it once
    /// the end marker has been written to every partition.
    pub(super) fn completed(&self, now: Timestamp) -> Self {
        let state = match self.state {
            TransactionState::PrepareCommit => TransactionState::CompleteCommit,
            _ => TransactionState::CompleteAbort,
        };
        Self {
            producer: self.next_producer(),
            next_producer_id: None,
            partitions: BTreeSet::new(),
            ..self.step(state, self.version, now)
        }
    }
}
