//! The rules for a producer's steps: InitProducerId, AddPartitionsToTxn and EndTxn.

use ottla_base::ids::ConnectionId;
use ottla_base::time::Timestamp;
use ottla_planted::{Mutation, Planted};
use ottla_protocol::{ErrorCode, Str};

use super::session::Session;
use super::state::{EPOCH_BUMP_VERSION, EPOCH_LAST, NO_TIMEOUT};
use super::{AddMode, AddPartitions, Step, Transaction, TransactionResponse, TransactionState};
use crate::coordinator::Producer;

/// The stored transaction and in-memory state of one transactional id, borrowed to handle one
/// request or timer.
#[derive(Debug)]
pub(super) struct Turn<'a> {
    pub id: &'a Str,
    pub transaction: Option<&'a Transaction>,
    pub session: &'a mut Session,
    pub now: Timestamp,
    /// The cluster's `transaction.version`.
    pub(crate) cluster_version: i16,
    pub first_producer_id: i64,
    pub planted: Planted,
}

/// The reason why a producer's request to the transaction coordinator is refused or has to wait.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum StepError {
    Refused(ErrorCode),
    /// The last transaction's markers are still being written.
    Ending,
    NeedsProducerId,
}

/// The state to write, and the response that waits for its commit.
///
/// A replaced coordinator may have missed steps without knowing it. A committed write proves that
/// this one has missed none, so even an unchanged state is written. The only exception is a
/// leader's request for partitions that are already added.
type StepResult = Result<(Option<Transaction>, TransactionResponse), StepError>;

const FENCED: StepError = StepError::Refused(ErrorCode::ProducerFenced);
const UNKNOWN_PRODUCER: StepError = StepError::Refused(ErrorCode::InvalidProducerIdMapping);
const INVALID_STATE: StepError = StepError::Refused(ErrorCode::InvalidTxnState);

impl Turn<'_> {
    /// Handles a producer's InitProducerId, AddPartitionsToTxn or EndTxn. On success, returns the
    /// response and any new transaction state to persist. Otherwise says why the request is refused
    /// or must wait.
    pub(crate) fn take(&mut self, step: &Step, connection: ConnectionId) -> StepResult {
        match *step {
            Step::Init {
                timeout_ms,
                current,
            } => self.init_producer_id(timeout_ms.unwrap_or(NO_TIMEOUT), current),
            Step::Add(ref add) => self.add_partitions(add, connection),
            Step::End {
                producer,
                is_commit,
                version: EPOCH_BUMP_VERSION..,
            } => self.end_transaction(producer, is_commit),
            Step::End {
                producer,
                is_commit,
                ..
            } => self.end_without_epoch_bump(producer, is_commit, connection),
        }
    }

    /// Tells whether the request `step` comes from an older epoch of the transaction's producer id.
    /// Such a request can never become valid.
    pub(crate) fn is_outdated(&self, step: &Step) -> bool {
        let producer = match step {
            Step::Init { current, .. } => *current,
            Step::Add(AddPartitions { producer, .. }) | Step::End { producer, .. } => {
                Some(*producer)
            }
        };
        let known = self.transaction.map(|known| known.producer);
        producer.zip(known).is_some_and(|(producer, known)| {
            producer.id == known.id && producer.epoch < known.epoch
        })
    }

    /// Handles InitProducerId by assigning a producer id or bumping the producer's epoch. If a
    /// transaction is ongoing, aborts it instead and tells the producer to retry.
    fn init_producer_id(&mut self, timeout_ms: i32, current: Option<Producer>) -> StepResult {
        let Some(known) = self.transaction else {
            let producer = Producer {
                id: self.take_spare_producer_id()?,
                epoch: 0,
            };
            return succeed_with(Transaction::empty(producer, timeout_ms, self.now));
        };

        let is_owner = current.is_none_or(|current| current == known.producer);
        let is_repeated = current.is_some_and(|Producer { id, epoch }| {
            let was_rotated = id == known.previous_producer_id && epoch >= EPOCH_LAST;
            (id == known.producer.id || was_rotated) && Some(epoch) == known.last_epoch
        });
        let epoch = current.map(|current| current.epoch);
        let (producer, last_epoch) = match known.state {
            _ if !is_owner && !is_repeated => return Err(FENCED),
            state if state.is_ending() => return Err(StepError::Ending),
            // A request from an older epoch must not abort the transaction of a newer one.
            TransactionState::Ongoing if !is_owner => return Err(FENCED),
            TransactionState::Ongoing => {
                let retry = TransactionResponse::Producer(Err(ErrorCode::ConcurrentTransactions));
                return Ok((Some(self.fence(known)?), retry));
            }
            _ if !is_owner => (known.producer, known.last_epoch),
            _ if known.is_exhausted() || known.producer.id < self.first_producer_id => (
                Producer {
                    id: self.take_spare_producer_id()?,
                    epoch: 0,
                },
                epoch,
            ),
            _ => (known.producer.bumped(), epoch),
        };

        succeed_with(Transaction {
            previous_producer_id: current.unwrap_or(known.producer).id,
            last_epoch,
            version: known.version,
            ..Transaction::empty(producer, timeout_ms, self.now)
        })
    }

    /// Handles AddPartitionsToTxn: adds the partitions to the transaction, or only verifies that it
    /// has them.
    fn add_partitions(&mut self, add: &AddPartitions, connection: ConnectionId) -> StepResult {
        let known = self.transaction.ok_or(UNKNOWN_PRODUCER)?;
        if known.state.is_ending() && add.producer == known.next_producer() {
            return Err(StepError::Ending);
        }
        check_owner(known, add.producer)?;

        let is_added =
            known.state == TransactionState::Ongoing && add.partitions.is_subset(&known.partitions);
        let version = match add.mode {
            _ if known.state.is_ending() => return Err(StepError::Ending),
            AddMode::Implicit | AddMode::Verify if is_added => {
                return Ok((None, add.answer(self.id, |_| ErrorCode::None)));
            }
            AddMode::Verify => {
                let answer = add.answer(self.id, |partition| {
                    if known.partitions.contains(partition) {
                        ErrorCode::None
                    } else {
                        ErrorCode::TransactionAbortable
                    }
                });
                return Ok((Some(known.clone()), answer));
            }
            AddMode::Implicit => EPOCH_BUMP_VERSION,
            AddMode::Explicit => {
                self.session.speaker.heard(add.producer, connection);
                0
            }
        };
        let mut next = known.step(TransactionState::Ongoing, version, self.now);
        next.partitions.extend(add.partitions.iter().cloned());
        Ok((Some(next), add.answer(self.id, |_| ErrorCode::None)))
    }

    /// Handles EndTxn under KIP-890, where ending a transaction bumps the producer's epoch. A
    /// request that is one epoch behind is therefore treated as a retry.
    fn end_transaction(&mut self, producer: Producer, is_commit: bool) -> StepResult {
        let known = self.transaction.ok_or(UNKNOWN_PRODUCER)?;
        let was_rotated = known.producer.epoch == 0
            && producer
                == Producer {
                    id: known.previous_producer_id,
                    epoch: EPOCH_LAST,
                };
        if was_rotated || producer.bumped() == known.producer {
            return if known.state.is_commit().is_some() {
                handle_repeated_end(known, is_commit)
            } else {
                Err(FENCED)
            };
        }

        if known.state.is_ending() && producer == known.next_producer() {
            return Err(StepError::Ending);
        }
        check_owner(known, producer)?;
        if known.state.is_ending() {
            return Err(StepError::Ending);
        }

        // An abort needs no open transaction: the producer may not know whether a write arrived.
        if is_commit && known.state != TransactionState::Ongoing {
            return Err(INVALID_STATE);
        }
        succeed_with(self.prepare(known, is_commit, EPOCH_BUMP_VERSION)?)
    }

    /// Handles EndTxn from a producer that predates KIP-890, and so keeps its epoch across
    /// transactions. The epoch cannot reveal a delayed EndTxn from the previous transaction, so the
    /// `connection` on which the request arrived is used to detect that.
    fn end_without_epoch_bump(
        &mut self,
        producer: Producer,
        is_commit: bool,
        connection: ConnectionId,
    ) -> StepResult {
        let known = self.transaction.ok_or(UNKNOWN_PRODUCER)?;
        check_owner(known, producer)?;
        if known.state != TransactionState::Ongoing {
            return handle_repeated_end(known, is_commit);
        }

        if !self.planted.is(Mutation::LateEndTxnAccepted) {
            self.session
                .speaker
                .may_end(producer, connection)
                .map_err(StepError::Refused)?;
        }
        succeed_with(self.prepare(known, is_commit, 0)?)
    }

    /// Returns the state that aborts the open transaction `known` and fences its producer. That
    /// state is `PrepareAbort`, with a bumped producer epoch.
    pub(crate) fn fence(&mut self, known: &Transaction) -> Result<Transaction, StepError> {
        if self.cluster_version >= EPOCH_BUMP_VERSION {
            return self.prepare(known, false, EPOCH_BUMP_VERSION);
        }
        Ok(Transaction {
            producer: known.producer.bumped(),
            last_epoch: None,
            ..self.prepare(known, false, 0)?
        })
    }

    /// Returns a copy of the transaction `known`, moved to the PrepareCommit or PrepareAbort state.
    /// If `version` supports KIP-890's epoch bumps, the producer's epoch is bumped too.
    fn prepare(
        &mut self,
        known: &Transaction,
        is_commit: bool,
        version: i16,
    ) -> Result<Transaction, StepError> {
        let state = if is_commit {
            TransactionState::PrepareCommit
        } else {
            TransactionState::PrepareAbort
        };
        let mut next = known.step(state, version, self.now);

        if version >= EPOCH_BUMP_VERSION {
            next.next_producer_id = known
                .is_exhausted()
                .then(|| self.take_spare_producer_id())
                .transpose()?;
            next.producer = known.producer.bumped();
            next.last_epoch = Some(known.producer.epoch);
        }
        Ok(next)
    }

    /// Takes the unused producer id that is reserved for this transactional id. If there is none,
    /// fails with `NeedsProducerId`, so that one gets allocated first.
    fn take_spare_producer_id(&mut self) -> Result<i64, StepError> {
        self.session
            .spare_producer_id
            .take()
            .ok_or(StepError::NeedsProducerId)
    }
}

/// Checks that the producer's id and epoch are the transaction's current ones.
fn check_owner(known: &Transaction, producer: Producer) -> Result<(), StepError> {
    if producer.id != known.producer.id {
        return Err(UNKNOWN_PRODUCER);
    }
    if producer.epoch == known.producer.epoch {
        Ok(())
    } else {
        Err(FENCED)
    }
}

/// Builds the outcome of a successful request: `next` as the state to write, and a response with
/// the id and epoch that the producer is to use next.
fn succeed_with(next: Transaction) -> StepResult {
    let answer = TransactionResponse::Producer(Ok(next.next_producer()));
    Ok((Some(next), answer))
}

/// Handles an EndTxn for a transaction that is not ongoing. It succeeds if it asks for the outcome
/// that was already decided.
fn handle_repeated_end(known: &Transaction, is_commit: bool) -> StepResult {
    if known.state.is_commit() == Some(is_commit) {
        succeed_with(known.clone())
    } else {
        Err(INVALID_STATE)
    }
}
