//! [`Runtime`]: drives one coordinator over one partition's log.

use std::collections::VecDeque;

use ottla_base::rng::Rng;
use ottla_base::time::{Instant, Now};
use ottla_protocol::ErrorCode;

use super::{Action, Coordinator, DecideCx, Decision, Producer, ReplayAt, Replicated, Token};

/// The most records in one write of a divisible decision, as in Kafka's controller.
const RECORDS_PER_WRITE_MAX: usize = 10_000;

/// The log that a coordinator writes to.
pub trait Append<Record> {
    /// Returns the offset that the next record will get.
    fn next_offset(&self) -> i64;

    /// Appends the records to the coordinator's log atomically: on an error, none is appended.
    fn append(&mut self, now: Now, records: &[Record]) -> Result<Appended, ErrorCode>;

    /// Appends the records as one write within a producer's open transaction. Only the group
    /// coordinator's log supports this.
    fn append_within(
        &mut self,
        _now: Now,
        _producer: Producer,
        _records: &[Record],
    ) -> Result<Appended, ErrorCode> {
        Err(ErrorCode::InvalidTxnState)
    }
}

/// The result of an append to a coordinator's log: the first record's offset and the log's high
/// watermark afterwards.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Appended {
    /// Offset of its first record.
    pub base_offset: i64,
    /// The log's high watermark after it.
    pub high_watermark: i64,
}

/// Drives a coordinator over one log, and holds its responses until their records are committed.
///
/// In: requests, time and the log's high watermark. Out: records appended to the log, then
/// responses and actions once their records are committed. A failed append changes no replicated
/// state, and turns its decision's responses into errors.
///
/// Start with [`Runtime::loaded`] or [`Runtime::resumed`]. Call [`Runtime::submit`] per request,
/// [`Runtime::tick`] at [`Runtime::deadline`] and [`Runtime::high_watermark_advanced`] on commits;
/// after each, drain [`Runtime::take_ready`] and [`Runtime::take_action`]. End with
/// [`Runtime::abandon`] when leadership is lost.
#[derive(Clone, Debug)]
pub struct Runtime<C: Coordinator> {
    coordinator: C,
    state: Replicated<C::State>,
    rng: Rng,
    parked: VecDeque<ParkedResponses<C>>,
    ready: Vec<(Token, C::Response)>,
    /// The pending actions, each with the offset of the last record that it waits for.
    actions: VecDeque<(i64, Action)>,
}

/// A coordinator's responses that are held back until the high watermark has passed the records on
/// which they depend.
#[derive(Clone, Debug)]
struct ParkedResponses<C: Coordinator> {
    /// The offset of the last record that the responses wait for.
    offset: i64,
    since: Instant,
    replies: Vec<(Token, C::Response)>,
}

impl<C: Coordinator> Runtime<C> {
    /// Creates a runtime over a state that was loaded from the log and is fully committed.
    pub fn loaded(coordinator: C, state: C::State, now: Now, rng: Rng) -> Self {
        Self::resumed(coordinator, Replicated::new(state), now, rng)
    }

    /// Creates the runtime of a new leader from its replayed `state`, which may include uncommitted
    /// writes of the previous leader.
    pub fn resumed(mut coordinator: C, state: Replicated<C::State>, now: Now, rng: Rng) -> Self {
        coordinator.loaded(now, state.tip());
        Self {
            coordinator,
            state,
            rng,
            parked: VecDeque::new(),
            ready: Vec::new(),
            actions: VecDeque::new(),
        }
    }

    /// Shuts the coordinator down after its leadership is lost. Returns all remaining responses: a
    /// request that still waited for a commit fails with `error`. No request may be submitted
    /// afterwards.
    pub fn abandon(&mut self, now: Now, error: ErrorCode) -> Vec<(Token, C::Response)> {
        let parked = std::mem::take(&mut self.parked)
            .into_iter()
            .flat_map(|parked| parked.replies);
        let mut refused = std::mem::take(&mut self.ready);
        refused.extend(self.coordinator.append_failed(now, error, parked.collect()));
        refused
    }

    /// Passes a request to the coordinator. Responses appear in [`Runtime::take_ready`], at once or
    /// after later calls.
    pub fn submit(
        &mut self,
        now: Now,
        log: &mut impl Append<C::Record>,
        token: Token,
        request: C::Request,
    ) {
        let mut cx = DecideCx {
            now,
            rng: &mut self.rng,
            next_offset: log.next_offset(),
            tip: self.state.tip(),
            committed: self.state.committed(),
        };
        let decision = self.coordinator.decide(&mut cx, token, request);
        self.carry_out(now, log, decision);
    }

    /// Handles all of the coordinator's expired timers.
    pub fn tick(&mut self, now: Now, log: &mut impl Append<C::Record>) {
        while self
            .deadline()
            .is_some_and(|deadline| deadline <= now.monotonic)
        {
            let mut cx = DecideCx {
                now,
                rng: &mut self.rng,
                next_offset: log.next_offset(),
                tip: self.state.tip(),
                committed: self.state.committed(),
            };
            let decision = self.coordinator.tick(&mut cx);
            self.carry_out(now, log, decision);
        }
    }

    /// Returns when [`Runtime::tick`] is next due.
    pub fn deadline(&self) -> Option<Instant> {
        self.coordinator.deadline()
    }

    /// Applies `change` to the uncommitted state, for a record that another writer appended at
    /// `offset`, such as a transaction marker.
    pub fn appended_elsewhere(&mut self, offset: i64, change: impl FnOnce(&mut C::State)) {
        change(self.state.tip_mut());
        self.state.appended(offset);
    }

    /// Commits the state below `high_watermark`, and releases the responses that waited for it.
    pub fn high_watermark_advanced(&mut self, high_watermark: i64) {
        self.state.committed_up_to(high_watermark);
        while let Some(parked) = self
            .parked
            .pop_front_if(|parked| parked.offset < high_watermark)
        {
            self.ready.extend(parked.replies);
        }

        // A response waits for a pending write, and both are released by the same high watermark.
        debug_assert!(
            self.parked.is_empty() || self.state.last_pending().is_some(),
            "a response waits for no write"
        );
    }

    /// Holds the responses back until the log is committed up to `offset`.
    fn park(&mut self, now: Now, offset: i64, replies: Vec<(Token, C::Response)>) {
        // A response is decided from the tip, so it waits for every write that the tip contains.
        debug_assert_eq!(Some(offset), self.state.last_pending());
        self.parked.push_back(ParkedResponses {
            offset,
            since: now.monotonic,
            replies,
        });
    }

    /// Returns since when the oldest held-back response has been waiting for its records to be
    /// committed; `None` if no response waits.
    pub(crate) fn parked_since(&self) -> Option<Instant> {
        self.parked.front().map(|parked| parked.since)
    }

    /// Takes the responses that have been waiting for a commit since the time `since` or earlier,
    /// so that the caller can time them out. Their records stay appended, and may still be
    /// committed.
    pub(crate) fn take_parked_since(&mut self, since: Instant) -> Vec<(Token, C::Response)> {
        let mut taken = Vec::new();
        while let Some(parked) = self.parked.pop_front_if(|parked| parked.since <= since) {
            taken.extend(parked.replies);
        }
        taken
    }

    /// Takes the responses that may be sent.
    pub fn take_ready(&mut self) -> Vec<(Token, C::Response)> {
        std::mem::take(&mut self.ready)
    }

    /// Takes the oldest action that the coordinator has requested, such as writing transaction
    /// markers. Returns `None` until the records written before that action are committed.
    pub(crate) fn take_action(&mut self) -> Option<Action> {
        let state = &self.state;
        self.actions
            .pop_front_if(|(offset, _)| state.is_committed(*offset))
            .map(|(_, action)| action)
    }

    /// Defers the coordinator's side effects, such as writing transaction markers, until all
    /// records appended so far are committed.
    fn queue_actions(&mut self, actions: Vec<Action>) {
        let offset = self.state.last_pending().unwrap_or(-1);
        self.actions
            .extend(actions.into_iter().map(|action| (offset, action)));
    }

    /// Returns the state up to the high watermark.
    pub fn committed(&self) -> &C::State {
        self.state.committed()
    }

    /// Returns the coordinator's latest state, which includes the records that are appended but not
    /// yet committed.
    pub fn tip(&self) -> &C::State {
        self.state.tip()
    }

    /// Returns the coordinator that this runtime drives, which holds the state that is not in the
    /// log.
    pub fn coordinator(&self) -> &C {
        &self.coordinator
    }

    /// Returns the coordinator, for changing its in-memory state on events that need no record,
    /// such as new metadata or a closed connection.
    pub(crate) fn coordinator_mut(&mut self) -> &mut C {
        &mut self.coordinator
    }

    /// Executes a coordinator's `decision`: appends its records to `log` and applies them to the
    /// in-memory state. Its responses and actions wait until the records are committed. Call it
    /// directly only for a decision made outside `Runtime::submit`.
    pub fn carry_out(&mut self, now: Now, log: &mut impl Append<C::Record>, decision: Decision<C>) {
        if decision.records.is_empty() {
            match self.state.last_pending() {
                Some(offset) if !decision.replies.is_empty() && !decision.is_read => {
                    self.park(now, offset, decision.replies);
                }
                _ => self.ready.extend(decision.replies),
            }
            return self.queue_actions(decision.actions);
        }

        let at_most = if decision.is_atomic {
            decision.records.len()
        } else {
            RECORDS_PER_WRITE_MAX
        };
        let mut written = None;
        let mut replies = decision.replies;
        let mut actions = decision.actions;

        for records in decision.records.chunks(at_most) {
            let appended = match decision.producer {
                None => log.append(now, records),
                Some(producer) => log.append_within(now, producer, records),
            };
            match appended {
                Ok(appended) => {
                    let last_offset =
                        self.replay(now, decision.producer, appended.base_offset, records);
                    written = Some((last_offset, appended));
                }
                Err(error) => {
                    let refusals =
                        self.coordinator
                            .append_failed(now, error, std::mem::take(&mut replies));
                    self.ready.extend(refusals);
                    actions.clear();
                    break;
                }
            }
        }

        if let Some((last_offset, appended)) = written {
            self.queue_actions(actions);
            self.park(now, last_offset, replies);
            self.high_watermark_advanced(appended.high_watermark);
        }
    }

    /// Applies the records just appended at `base_offset` to the uncommitted state, and returns the
    /// offset of the last one.
    fn replay(
        &mut self,
        now: Now,
        producer: Option<Producer>,
        base_offset: i64,
        records: &[C::Record],
    ) -> i64 {
        // A runtime ends with its leadership, and a leader's log is never truncated.
        debug_assert!(
            self.state.last_pending() < Some(base_offset),
            "offset {base_offset} is written twice"
        );
        let producer = producer.unwrap_or(Producer::NONE);
        let mut offset = base_offset;

        for record in records {
            let at = ReplayAt {
                offset,
                timestamp: now.wall,
                producer_id: producer.id,
                producer_epoch: producer.epoch,
            };
            C::replay(self.state.tip_mut(), at, record);
            offset = offset.saturating_add(1);
        }

        let last_offset = offset.saturating_sub(1);
        self.state.appended(last_offset);
        last_offset
    }
}
