//! [`Session`]: the soft state of one transactional id, which a new coordinator starts without.

use std::collections::VecDeque;

use ottla_base::ids::{ConnectionId, TopicPartition};
use ottla_base::time::Instant;
use ottla_base::tree::BTreeSet;
use ottla_protocol::ErrorCode;

use super::{PartitionErrors, Step};
use crate::coordinator::{Producer, Token};

/// The coordinator's state for one transactional id that is kept only in memory, such as its queued
/// requests and the progress of writing its markers.
#[derive(Clone, Debug, Default)]
pub(super) struct Session {
    pub(crate) speaker: ProducerConnection,
    /// Steps that wait for markers or for a producer id, in the order of their arrival.
    pub waiting: VecDeque<QueuedRequest>,
    pub markers: Option<MarkerRound>,
    pub(crate) spare_producer_id: Option<i64>,
    pub(crate) is_allocating: bool,
    /// The earliest time to retry a failed marker, write or allocation.
    pub(crate) retry_at: Instant,
}

/// A producer's request that is queued at the transaction coordinator, with its reply token and
/// time of arrival.
#[derive(Clone, Debug)]
pub(super) struct QueuedRequest {
    pub token: Token,
    pub step: Step,
    pub since: Instant,
}

/// The progress of writing one transaction's markers.
#[derive(Clone, Debug)]
pub(super) struct MarkerRound {
    /// A random id, so that responses for another transaction or an earlier coordinator are
    /// ignored.
    pub round: u64,
    pub unsent: BTreeSet<TopicPartition>,
    pub unanswered: BTreeSet<TopicPartition>,
}

impl MarkerRound {
    /// Records the partition leaders' results of writing a transaction's commit or abort markers.
    /// The markers that failed are queued to be sent again.
    pub(crate) fn answered(&mut self, errors: PartitionErrors) {
        for (partition, error) in errors {
            // A partition that knows a newer epoch of the producer has ended this transaction.
            let is_written = matches!(error, ErrorCode::None | ErrorCode::InvalidProducerEpoch);
            if self.unanswered.remove(&partition) && !is_written {
                self.unsent.insert(partition);
            }
        }
    }
}

/// The newest known connection of a producer that predates KIP-890. It is tracked to detect a
/// delayed EndTxn that belongs to an earlier transaction.
#[derive(Clone, Copy, Debug, Default)]
pub(super) enum ProducerConnection {
    #[default]
    Unknown,
    /// The open transaction began at another coordinator. Holds the last connection that was
    /// asked to repeat its EndTxn.
    Inherited(Option<ConnectionId>),
    /// The newest connection of this producer; a node numbers connections as it accepts them.
    Known(Producer, ConnectionId),
}

impl ProducerConnection {
    /// Records the connection on which a transactional producer's request arrived, unless a newer
    /// connection is already known.
    pub(crate) fn heard(&mut self, producer: Producer, connection: ConnectionId) {
        if !self.is_superseded(producer, connection) {
            *self = Self::Known(producer, connection);
        }
    }

    /// Checks that an EndTxn is not a delayed request from an earlier transaction. It is refused if
    /// the producer has since used a newer connection. After a coordinator change, the first
    /// attempt on a connection gets a retriable error, since only a producer that is still waiting
    /// will retry.
    pub(crate) fn may_end(
        &mut self,
        producer: Producer,
        connection: ConnectionId,
    ) -> Result<(), ErrorCode> {
        match self {
            // A producer that waits for the answer asks again; an abandoned connection does not.
            Self::Inherited(asked) if *asked != Some(connection) => {
                *asked = Some(connection);
                Err(ErrorCode::CoordinatorLoadInProgress)
            }
            _ if self.is_superseded(producer, connection) => Err(ErrorCode::InvalidTxnState),
            _ => {
                self.heard(producer, connection);
                Ok(())
            }
        }
    }

    /// Tells whether this producer is known to have used a newer connection than `connection`.
    fn is_superseded(&self, producer: Producer, connection: ConnectionId) -> bool {
        matches!(*self, Self::Known(known, newest) if known == producer && newest > connection)
    }
}
