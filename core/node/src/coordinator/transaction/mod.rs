//! The transaction coordinator over one partition of `__transaction_state` (KIP-98, KIP-890).
//!
//! A transaction becomes Ongoing with its first partitions, and ends in two phases. The coordinator
//! first writes the outcome (PrepareCommit or PrepareAbort). Once that record is committed, it
//! sends a marker to every partition, retries those that fail, and then writes the completion. No
//! marker leaves before the outcome is committed, so a new coordinator finds the same outcome and
//! sends the markers again. A transaction that times out is aborted, and its producer is fenced.
//!
//! Each request of a producer (a *step*) is queued at its transactional id.
//! [`TransactionCoordinator::advance`] makes one decision at a time for that id, from the state at
//! the tip: respond to the first step, send markers, complete, time out, or expire the id. Recovery
//! from a failover or a failed write is just another call of it.

mod record;
mod request;
mod session;
mod state;
mod steps;
#[cfg(test)]
mod tests;

use std::sync::Arc;

use ottla_base::ids::TopicPartition;
use ottla_base::time::{Instant, Now};
use ottla_base::tree::{BTreeMap, BTreeSet};
use ottla_planted::{Mutation, Planted};
use ottla_protocol::{ErrorCode, Str};

pub use self::record::TransactionRecord;
pub(crate) use self::request::{AddMode, PartitionErrors, TransactionRequest, TransactionResponse};
pub use self::request::{AddPartitions, Step};
use self::session::{MarkerRound, ProducerConnection, QueuedRequest, Session};
pub(crate) use self::state::EPOCH_BUMP_VERSION;
use self::state::NO_TIMEOUT;
pub use self::state::{Transaction, TransactionState, Transactions};
use self::steps::{StepError, Turn};
use super::timers::Timers;
use super::{Action, Coordinator, DecideCx, Decision, Producer, ReplayAt, Token, map_write_error};
use crate::config::BrokerConfig;

/// The pause before a failed marker, write or allocation is tried again.
const RETRY_MS: i64 = 50;
/// How long a step waits for a producer id.
const ALLOCATION_WAIT_MS: i64 = 5_000;
/// The most steps that may wait at one transactional id.
const WAITING_MAX: usize = 1_000;

type Cx<'a> = DecideCx<'a, Transactions>;
type TransactionDecision = Decision<TransactionCoordinator>;

/// The transaction coordinator for one partition of `__transaction_state`. It holds the state that
/// is not in the log, such as timers and waiting requests; the rest is in [`Transactions`].
#[derive(Clone, Debug)]
pub(crate) struct TransactionCoordinator {
    /// How long a step waits for the markers of the transaction before it.
    marker_wait_ms: i64,
    id_expiration_ms: i64,
    /// The cluster's `transaction.version`.
    pub cluster_version: i16,
    /// Producers with a lower id are from before `ottla recover`, and get a new one.
    pub(crate) first_producer_id: i64,
    planted: Planted,
    sessions: BTreeMap<Str, Session>,
    timers: Timers<Str>,
    /// The transactional id of the last write, for [`Coordinator::append_failed`].
    written: Str,
}

/// The commit or abort markers to write to a transaction's partitions, in order to end it.
#[derive(Clone, Debug)]
pub struct Markers {
    pub transactional_id: Str,
    /// The id of this round of markers, to be returned in [`TransactionRequest::Marked`].
    pub round: u64,
    pub producer: Producer,
    pub is_commit: bool,
    /// The `transaction.version` that the transaction ends with.
    pub version: i16,
    pub partitions: BTreeSet<TopicPartition>,
}

/// A decision, or the time to look again; `Err(None)` waits for the outcome of an action.
type AdvanceResult = Result<TransactionDecision, Option<Instant>>;

impl TransactionCoordinator {
    /// Creates a coordinator for a cluster whose `transaction.version` is `cluster_version`.
    /// `planted` selects deliberate bugs for the simulator.
    pub(crate) fn new(config: &BrokerConfig, cluster_version: i16, planted: Planted) -> Self {
        Self {
            marker_wait_ms: config.add_partitions_to_txn_retry_backoff_max_ms.into(),
            id_expiration_ms: config.transactional_id_expiration_ms.into(),
            cluster_version,
            first_producer_id: 0,
            planted,
            sessions: BTreeMap::new(),
            timers: Timers::default(),
            written: Str::default(),
        }
    }

    /// Fails all waiting producer requests with `NOT_COORDINATOR` after leadership is lost, and
    /// returns the responses to send.
    pub(crate) fn unloaded(&mut self) -> Vec<(Token, TransactionResponse)> {
        let refusals = std::mem::take(&mut self.sessions)
            .into_iter()
            .flat_map(|(id, session)| {
                let waiting = session.waiting.into_iter();
                waiting.map(move |waiter| {
                    (
                        waiter.token,
                        waiter.step.refusal(&id, ErrorCode::NotCoordinator),
                    )
                })
            });
        refusals.collect()
    }

    /// Does the next piece of work for a transactional id: answers its first waiting request, or
    /// else writes markers or handles a timeout. Sets its timer if nothing can be done yet.
    fn advance(&mut self, cx: &mut Cx<'_>, id: &Str) -> TransactionDecision {
        let mut session = self.sessions.remove(id).unwrap_or_default();
        if !cx
            .tip
            .get(id)
            .is_some_and(|transaction| transaction.state.is_ending())
        {
            session.markers = None;
        }

        let mut turn = Turn {
            id,
            transaction: cx.tip.get(id).map(|transaction| &**transaction),
            session: &mut session,
            now: cx.now.wall,
            cluster_version: self.cluster_version,
            first_producer_id: self.first_producer_id,
            planted: self.planted,
        };
        let advanced = self
            .handle_next_request(cx.now.monotonic, &mut turn)
            .or_else(|given_up_at| {
                self.run_maintenance(cx, &mut turn)
                    .map_err(|due_at| due_at.into_iter().chain(given_up_at).min())
            });
        if advanced.is_ok() || cx.tip.contains_key(id) || !session.waiting.is_empty() {
            self.sessions.insert(id.clone(), session);
        }

        match advanced {
            Ok(_) => self.timers.set(id.clone(), cx.now.monotonic),
            Err(Some(at)) => self.timers.set(id.clone(), at),
            Err(None) => self.timers.cancel(id),
        }
        advanced.unwrap_or_else(|_| TransactionDecision::none())
    }

    /// Handles the oldest queued request for a transactional id. If the previous transaction's
    /// markers are still being written, the request is held briefly. Apache Kafka instead returns
    /// `CONCURRENT_TRANSACTIONS` at once, which costs most transactions a client retry backoff.
    fn handle_next_request(&mut self, now: Instant, turn: &mut Turn<'_>) -> AdvanceResult {
        let first = turn.session.waiting.pop_front().ok_or(None)?;
        let (wait_ms, error, obstacle) = match turn.take(&first.step, first.token.connection) {
            Ok((next, answer)) => {
                let records = next.map(|next| self.state_record(turn, Some(next)));
                return Ok(TransactionDecision::write(
                    records.into_iter().collect(),
                    first.token,
                    answer,
                ));
            }
            // The error is fatal to the producer, so it waits for a write like any other response.
            Err(StepError::Refused(error)) if !turn.is_outdated(&first.step) => {
                let same = self.state_record(turn, turn.transaction.cloned());
                return Ok(TransactionDecision::write(
                    vec![same],
                    first.token,
                    first.step.refusal(turn.id, error),
                ));
            }
            Err(failure @ StepError::Refused(error)) => (0, error, failure),
            Err(failure @ StepError::Ending) => (
                self.marker_wait_ms,
                ErrorCode::ConcurrentTransactions,
                failure,
            ),
            Err(failure @ StepError::NeedsProducerId) => (
                ALLOCATION_WAIT_MS,
                ErrorCode::CoordinatorLoadInProgress,
                failure,
            ),
        };

        let until = first.since.plus_ms(wait_ms);
        if until <= now {
            return Ok(TransactionDecision::reply(
                first.token,
                first.step.refusal(turn.id, error),
            ));
        }

        turn.session.waiting.push_front(first);
        match obstacle {
            StepError::NeedsProducerId => {
                request_producer_id(now, turn).map_err(|at| at.or(Some(until)))
            }
            _ => Err(Some(until)),
        }
    }

    /// Does the background work that is due for one transactional id: writes its transaction
    /// markers, aborts its timed-out transaction, or expires the id.
    fn run_maintenance(&mut self, cx: &mut Cx<'_>, turn: &mut Turn<'_>) -> AdvanceResult {
        let now = cx.now;
        let known = turn.transaction.ok_or(None)?;
        if turn.session.retry_at > now.monotonic {
            return Err(Some(turn.session.retry_at));
        }

        let next = match known.state {
            state if state.is_ending() => return self.write_markers(cx, turn, known),
            TransactionState::Ongoing => {
                if known.timeout_ms == NO_TIMEOUT
                    || self.planted.is(Mutation::TransactionNeverTimesOut)
                {
                    return Err(None);
                }
                check_elapsed(now, known.started_at, known.timeout_ms.into())?;
                let Ok(aborted) = turn.fence(known) else {
                    return request_producer_id(now.monotonic, turn);
                };
                Some(aborted)
            }
            _ => check_elapsed(now, known.updated_at, self.id_expiration_ms).map(|()| None)?,
        };
        Ok(TransactionDecision::records(vec![
            self.state_record(turn, next),
        ]))
    }

    /// Sends a transaction's unsent commit or abort markers, once its decision is committed in the
    /// transaction log. Completes the transaction when all markers are acknowledged.
    fn write_markers(
        &mut self,
        cx: &mut Cx<'_>,
        turn: &mut Turn<'_>,
        known: &Transaction,
    ) -> AdvanceResult {
        // `run_maintenance` asks for markers only after the outcome was appended.
        debug_assert!(
            known.state.is_ending(),
            "markers for a transaction that is {:?}",
            known.state
        );

        let markers = turn.session.markers.get_or_insert_with(|| MarkerRound {
            round: cx.rng.next_u64(),
            unsent: known.partitions.clone(),
            unanswered: BTreeSet::new(),
        });
        if !markers.unsent.is_empty() {
            let partitions = std::mem::take(&mut markers.unsent);
            markers.unanswered.extend(partitions.iter().cloned());
            return Ok(TransactionDecision::action(Action::WriteMarkers(Markers {
                transactional_id: turn.id.clone(),
                round: markers.round,
                producer: known.producer,
                is_commit: known.state == TransactionState::PrepareCommit,
                version: known.version,
                partitions,
            })));
        }

        if !markers.unanswered.is_empty() {
            return Err(None);
        }
        Ok(TransactionDecision::records(vec![
            self.state_record(turn, Some(known.completed(turn.now))),
        ]))
    }

    /// Builds the `__transaction_state` record that stores `transaction`, or a tombstone for
    /// `None`. `turn` supplies the transactional id and its previous state.
    fn state_record(
        &mut self,
        turn: &Turn<'_>,
        transaction: Option<Transaction>,
    ) -> TransactionRecord {
        if let Some(known) = turn
            .transaction
            .filter(|known| known.producer.id >= self.first_producer_id)
        {
            known.debug_assert_followed_by(transaction.as_ref());
        }

        let id = turn.id;
        self.written = id.clone();
        let is_flexible = self.cluster_version > 0
            || transaction
                .as_ref()
                .is_some_and(|transaction| transaction.version > 0);
        TransactionRecord {
            transactional_id: id.clone(),
            transaction: transaction.map(Arc::new),
            is_flexible,
        }
    }
}

/// Returns the decision to allocate a new producer id. An `Err` means to wait: until the given time
/// during a backoff, or, with `None`, for the allocation already in flight.
fn request_producer_id(now: Instant, turn: &mut Turn<'_>) -> AdvanceResult {
    if turn.session.retry_at > now {
        return Err(Some(turn.session.retry_at));
    }
    if std::mem::replace(&mut turn.session.is_allocating, true) {
        Err(None)
    } else {
        Ok(TransactionDecision::action(Action::AllocateProducerId(
            turn.id.clone(),
        )))
    }
}

/// Checks that `span_ms` milliseconds have passed since the wall-clock time `since`. The error is
/// the time at which to check again, and is never `None`.
fn check_elapsed(now: Now, since: i64, span_ms: i64) -> Result<(), Option<Instant>> {
    match since.saturating_add(span_ms).saturating_sub(now.wall) {
        ..=0 => Ok(()),
        left_ms => Err(Some(now.monotonic.plus_ms(left_ms.min(span_ms).max(1)))),
    }
}

impl Coordinator for TransactionCoordinator {
    type State = Transactions;
    type Record = TransactionRecord;
    type Request = TransactionRequest;
    type Response = TransactionResponse;

    fn decide(
        &mut self,
        cx: &mut Cx<'_>,
        token: Token,
        request: TransactionRequest,
    ) -> TransactionDecision {
        let now = cx.now.monotonic;
        let id = match request {
            TransactionRequest::List => {
                return TransactionDecision::read(
                    token,
                    TransactionResponse::Listed(Ok(cx.committed.clone())),
                );
            }
            TransactionRequest::Describe(id) => {
                let found = cx
                    .committed
                    .get(&id)
                    .cloned()
                    .ok_or(ErrorCode::TransactionalIdNotFound);
                return TransactionDecision::read(token, TransactionResponse::Described(id, found));
            }
            TransactionRequest::Step(id, step) => {
                let waiting = &mut self.sessions.entry(id.clone()).or_default().waiting;
                if waiting.len() >= WAITING_MAX {
                    return TransactionDecision::read(
                        token,
                        step.refusal(&id, ErrorCode::ConcurrentTransactions),
                    );
                }

                waiting.push_back(QueuedRequest {
                    token,
                    step,
                    since: now,
                });
                id
            }
            TransactionRequest::Marked {
                transactional_id,
                round,
                errors,
            } => {
                let session = self.sessions.entry(transactional_id.clone()).or_default();
                if let Some(markers) = session
                    .markers
                    .as_mut()
                    .filter(|markers| markers.round == round)
                {
                    markers.answered(errors);
                    if self.planted.is(Mutation::MarkerNotRepeated) {
                        markers.unsent.clear();
                    }
                    if !markers.unsent.is_empty() {
                        session.retry_at = now.plus_ms(RETRY_MS);
                    }
                }
                transactional_id
            }
            TransactionRequest::Allocated {
                transactional_id,
                producer_id,
            } => {
                let session = self.sessions.entry(transactional_id.clone()).or_default();
                session.spare_producer_id = producer_id;
                session.is_allocating = false;
                if producer_id.is_none() {
                    session.retry_at = now.plus_ms(RETRY_MS);
                }
                transactional_id
            }
        };
        self.advance(cx, &id)
    }

    fn tick(&mut self, cx: &mut Cx<'_>) -> TransactionDecision {
        self.timers
            .take_due(cx.now.monotonic)
            .map_or_else(TransactionDecision::none, |id| self.advance(cx, &id))
    }

    fn deadline(&self) -> Option<Instant> {
        self.timers.next()
    }

    fn replay(state: &mut Transactions, _: ReplayAt, record: &TransactionRecord) {
        match &record.transaction {
            Some(transaction) => {
                state.insert_mut(record.transactional_id.clone(), transaction.clone());
            }
            None => {
                state.remove_mut(&record.transactional_id);
            }
        }
    }

    fn loaded(&mut self, now: Now, state: &Transactions) {
        for (id, transaction) in state {
            if transaction.state == TransactionState::Ongoing {
                self.sessions.entry(id.clone()).or_default().speaker =
                    ProducerConnection::Inherited(None);
            }
            self.timers.set(id.clone(), now.monotonic);
        }
    }

    fn append_failed(
        &mut self,
        now: Now,
        error: ErrorCode,
        replies: Vec<(Token, TransactionResponse)>,
    ) -> Vec<(Token, TransactionResponse)> {
        if let Some(session) = self.sessions.get_mut(&self.written) {
            session.retry_at = now.monotonic.plus_ms(RETRY_MS);
        }
        replies
            .into_iter()
            .map(|(token, answer)| (token, answer.failed(map_write_error(error))))
            .collect()
    }
}
