//! The requests to a transaction coordinator, and its responses.

use std::sync::Arc;

use ottla_base::ids::TopicPartition;
use ottla_base::tree::{BTreeMap, BTreeSet, IntoTree as _};
use ottla_protocol::{ErrorCode, Str};

use super::{Transaction, Transactions};
use crate::coordinator::Producer;

/// An input of the transaction coordinator: a client's request, or the result of writing markers or
/// allocating a producer id. The broker has already checked that a request's partitions exist and
/// its timeout is allowed.
#[derive(Clone, Debug)]
pub enum TransactionRequest {
    /// A producer takes a step under a transactional id.
    Step(Str, Step),
    Describe(Str),
    List,
    /// The outcome of [`Action::WriteMarkers`](crate::coordinator::Action), for some partitions.
    Marked {
        transactional_id: Str,
        round: u64,
        errors: PartitionErrors,
    },
    /// The outcome of [`Action::AllocateProducerId`](crate::coordinator::Action).
    Allocated {
        transactional_id: Str,
        producer_id: Option<i64>,
    },
}

/// A producer's request to the transaction coordinator: to initialise its producer id, to add
/// partitions to its transaction, or to end the transaction.
#[derive(Clone, Debug)]
pub enum Step {
    /// InitProducerId. `current` is the id and epoch of a producer that asks for an epoch bump
    /// (KIP-360). Without a timeout, the transactions are decided by two-phase commit.
    Init {
        timeout_ms: Option<i32>,
        current: Option<Producer>,
    },
    Add(AddPartitions),
    /// EndTxn, under the rules of the `transaction.version` in `version`.
    End {
        producer: Producer,
        is_commit: bool,
        version: i16,
    },
}

/// A request to add partitions to a producer's transaction, or to verify that it has them, from
/// AddPartitionsToTxn or AddOffsetsToTxn.
#[derive(Clone, Debug)]
pub struct AddPartitions {
    pub producer: Producer,
    pub partitions: BTreeSet<TopicPartition>,
    pub mode: AddMode,
}

/// The purpose of an AddPartitionsToTxn request: a producer adds partitions, a leader adds them on
/// its behalf, or a leader only verifies them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AddMode {
    /// The producer adds the partitions itself, before it writes.
    Explicit,
    /// A leader adds its partitions at the producer's first write (`transaction.version=2`).
    Implicit,
    /// A leader asks whether the producer has added its partitions.
    Verify,
}

/// An outcome for each partition; [`ErrorCode::None`] is success.
pub(crate) type PartitionErrors = BTreeMap<TopicPartition, ErrorCode>;

/// The transaction coordinator's response to a `TransactionRequest`.
#[derive(Clone, Debug)]
pub enum TransactionResponse {
    /// The response to `Init` and `End`: the id and epoch that the producer uses from now on.
    Producer(Result<Producer, ErrorCode>),
    Added(Str, PartitionErrors),
    Described(Str, Result<Arc<Transaction>, ErrorCode>),
    Listed(Result<Transactions, ErrorCode>),
}

impl TransactionRequest {
    /// Builds the request's error response, for a broker that cannot coordinate it.
    pub fn refusal(&self, error: ErrorCode) -> TransactionResponse {
        match self {
            Self::Step(id, step) => step.refusal(id, error),
            Self::Describe(id) => TransactionResponse::Described(id.clone(), Err(error)),
            Self::List => TransactionResponse::Listed(Err(error)),
            Self::Marked { .. } | Self::Allocated { .. } => {
                TransactionResponse::Producer(Err(error))
            }
        }
    }
}

impl Step {
    /// Builds the error response to this request of a transactional producer.
    pub(super) fn refusal(&self, transactional_id: &Str, error: ErrorCode) -> TransactionResponse {
        match self {
            Self::Add(add) => add.answer(transactional_id, |_| error),
            Self::Init { .. } | Self::End { .. } => TransactionResponse::Producer(Err(error)),
        }
    }
}

impl AddPartitions {
    /// Builds the response for the transactional id `id`, calling `error` to get each partition's
    /// error code.
    pub fn answer(
        &self,
        id: &Str,
        error: impl Fn(&TopicPartition) -> ErrorCode,
    ) -> TransactionResponse {
        let errors = self
            .partitions
            .iter()
            .map(|partition| (partition.clone(), error(partition)));
        TransactionResponse::Added(id.clone(), errors.into_map())
    }
}

impl TransactionResponse {
    /// Converts the response to one that reports `error`, for when the coordinator's write to
    /// `__transaction_state` was not committed.
    #[must_use]
    pub fn failed(self, error: ErrorCode) -> Self {
        match self {
            Self::Producer(_) => Self::Producer(Err(error)),
            Self::Added(id, errors) => Self::Added(
                id,
                errors
                    .into_keys()
                    .map(|partition| (partition, error))
                    .into_map(),
            ),
            Self::Described(id, _) => Self::Described(id, Err(error)),
            Self::Listed(_) => Self::Listed(Err(error)),
        }
    }
}
