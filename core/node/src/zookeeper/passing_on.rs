//! A follower forwards requests to the leader in batches, and takes the leader's answers.

use std::collections::{BTreeMap, BTreeSet};

use ottla_base::small_map::SmallMap;
use ottla_base::time::Instant;
use ottla_client::network::Lane;

use super::decisions::{Answer, Ask, Outcome};
use super::error::Code;
use super::links::Links;
use super::wire::Batch;
use crate::coordinator::Token;
use crate::quorum::raft::Peer;

/// The interval at which live sessions are reported to the leader, in ms.
const BEAT_MS: i64 = 1_000;
/// How long the leader may be unreachable before clients are disconnected, in ms. Their sessions
/// could otherwise expire unnoticed, so this is less than the shortest session timeout.
const SILENCE_MAX_MS: i64 = 4_000;
/// The timeout of a forwarded batch that does not involve the controller, in ms.
const TIMEOUT_MS: i64 = 10_000;
const CONTROLLER_TIMEOUT_MS: i64 = 60_000;

/// A follower's queues of requests and session heartbeats for the leader.
#[derive(Clone, Debug, Default)]
pub(crate) struct ForwardingQueues {
    lanes: SmallMap<Lane, Queue>,
    next: u64,
    /// The sessions whose clients were active and are not yet reported to the leader.
    heard: BTreeSet<i64>,
    since: Option<Instant>,
    next_beat: Instant,
}

/// The requests that a follower forwards to the leader over one connection. One batch is in flight,
/// and later requests wait.
#[derive(Clone, Debug, Default)]
struct Queue {
    waiting: Vec<(Token, Ask)>,
    /// The batch in flight: its number, its tokens, and the time of its oldest session heartbeat.
    sent: Option<(u64, Vec<Token>, Option<Instant>)>,
}

impl ForwardingQueues {
    /// Records activity on a client's ZooKeeper session. The next heartbeat reports this to the
    /// leader, so that the session does not expire.
    pub(crate) fn heard(&mut self, now: Instant, session: i64) {
        self.heard.insert(session);
        self.since.get_or_insert(now);
    }

    /// Queues a client's request to be forwarded to the leader.
    pub(crate) fn push(&mut self, token: Token, ask: Ask) {
        // The controller's decisions are slow, so they have a lane of their own.
        let lane = if ask.is_kafkas() {
            Lane::PassedOn
        } else {
            Lane::Coordination
        };
        self.lanes.or_default(lane).waiting.push((token, ask));
    }

    /// Sends the leader a batch on each idle connection that has requests queued or session
    /// heartbeats due.
    pub(crate) fn send(&mut self, now: Instant, server: i32, leader: &Peer, links: &mut Links) {
        if !self.heard.is_empty() && self.next_beat <= now {
            self.lanes.or_default(Lane::Coordination);
        }

        let lanes: Vec<Lane> = self.lanes.keys().copied().collect();
        for lane in lanes {
            let Some(queue) = self
                .lanes
                .get_mut(&lane)
                .filter(|queue| queue.sent.is_none())
            else {
                continue;
            };

            let is_beat =
                lane == Lane::Coordination && !self.heard.is_empty() && self.next_beat <= now;
            if queue.waiting.is_empty() && !is_beat {
                continue;
            }

            let (tokens, asks) = std::mem::take(&mut queue.waiting).into_iter().unzip();
            let mut batch = Batch {
                server,
                heard: Vec::new(),
                asks,
            };
            let mut since = None;
            if lane == Lane::Coordination {
                batch.heard = std::mem::take(&mut self.heard).into_iter().collect();
                since = self.since.take();
                self.next_beat = now.plus_ms(BEAT_MS);
            }

            self.next = self.next.saturating_add(1);
            queue.sent = Some((self.next, tokens, since));
            let timeout_ms = if lane == Lane::PassedOn {
                CONTROLLER_TIMEOUT_MS
            } else {
                TIMEOUT_MS
            };
            links.pass_on(now, leader, lane, self.next, &batch, timeout_ms);
        }
    }

    /// Handles the leader's answer to the forwarded batch of ZooKeeper requests with the id
    /// `number`. Returns each request's reply token with its outcome. If `outcomes` is `None` or
    /// has the wrong length, every request fails with `ConnectionLoss`.
    pub(crate) fn answered(
        &mut self,
        number: u64,
        outcomes: Option<Vec<Outcome>>,
    ) -> Vec<(Token, Outcome)> {
        let is_it = |queue: &&mut Queue| {
            queue
                .sent
                .as_ref()
                .is_some_and(|(sent, ..)| *sent == number)
        };
        let Some(queue) = self.lanes.values_mut().find(is_it) else {
            return Vec::new();
        };
        let Some((_, tokens, since)) = queue.sent.take() else {
            return Vec::new();
        };

        match outcomes.filter(|outcomes| outcomes.len() == tokens.len()) {
            Some(outcomes) => tokens.into_iter().zip(outcomes).collect(),
            None => {
                self.since = since.or(self.since);
                tokens.into_iter().map(connection_loss).collect()
            }
        }
    }

    /// Fails every request that this follower has forwarded or queued for the leader, since a
    /// leader change leaves the outcomes unknown. Returns a connection-loss error for each.
    pub(crate) fn give_up(&mut self) -> Vec<(Token, Outcome)> {
        let mut given_up = Vec::new();
        for queue in self.lanes.values_mut() {
            let (_, tokens, since) = queue.sent.take().unwrap_or_default();
            self.since = since.or(self.since);
            let waiting = std::mem::take(&mut queue.waiting)
                .into_iter()
                .map(|(token, _)| token);
            given_up.extend(tokens.into_iter().chain(waiting).map(connection_loss));
        }
        given_up
    }

    /// Returns the deadline for the ZooKeeper leader to respond to forwarded requests. If it
    /// passes, this server disconnects its clients.
    fn leader_response_deadline(&self) -> Option<Instant> {
        let sent = self
            .lanes
            .values()
            .filter_map(|queue| queue.sent.as_ref()?.2);
        sent.chain(self.since)
            .min()
            .map(|since| since.plus_ms(SILENCE_MAX_MS))
    }

    /// Detects that the ZooKeeper leader has not responded in time. On a timeout, returns `true`,
    /// clears the deadline and drops the session heartbeats that await forwarding.
    pub(crate) fn is_cut_off(&mut self, now: Instant) -> bool {
        let is_cut_off = self.leader_response_deadline().is_some_and(|at| at <= now);
        if is_cut_off {
            self.forget_clients();
        }
        is_cut_off
    }

    /// Discards the ZooKeeper session heartbeats that await forwarding to the leader, and cancels
    /// the timeout for the leader's responses. Call it after disconnecting all clients, or on
    /// becoming the leader.
    pub(crate) fn forget_clients(&mut self) {
        self.since = None;
        self.heard.clear();
        self.lanes
            .values_mut()
            .filter_map(|queue| queue.sent.as_mut())
            .for_each(|sent| sent.2 = None);
    }

    /// Returns when this ZooKeeper server's forwarding to the leader next needs a timer. That is
    /// when client session heartbeats are due to be forwarded, or when the wait for the leader's
    /// response times out.
    pub(crate) fn deadline(&self, has_leader: bool) -> Option<Instant> {
        let is_busy = self
            .lanes
            .get(&Lane::Coordination)
            .is_some_and(|queue| queue.sent.is_some());
        let beat = (has_leader && !self.heard.is_empty() && !is_busy).then_some(self.next_beat);
        self.leader_response_deadline()
            .into_iter()
            .chain(beat)
            .min()
    }
}

/// Builds a `ConnectionLoss` outcome for the request.
fn connection_loss(token: Token) -> (Token, Outcome) {
    (
        token,
        Outcome {
            zxid: 0,
            answer: Answer::Refused(Code::ConnectionLoss),
        },
    )
}

/// The batches of ZooKeeper requests that other servers have forwarded to this leader, and that it
/// has not yet answered.
#[derive(Clone, Debug, Default)]
pub(crate) struct Batches {
    next: u64,
    /// The batches, by the number of their first request.
    open: BTreeMap<u64, PendingBatch>,
}

/// A batch of ZooKeeper requests that another server has forwarded to the leader, with the outcomes
/// collected so far.
#[derive(Clone, Debug)]
struct PendingBatch {
    /// The token for the response to the forwarding server.
    token: Token,
    outcomes: Vec<Option<Outcome>>,
}

impl Batches {
    /// Starts tracking a batch of `count` ZooKeeper requests that another server has forwarded.
    /// Assigns them consecutive ids, and returns the first. `token` says where to send the batch's
    /// response.
    pub(crate) fn begin(&mut self, token: Token, count: usize) -> u64 {
        debug_assert!(
            count > 0,
            "only an outcome removes a batch, and an empty one would get none"
        );
        let first = self.next.saturating_add(1);
        self.next = self.next.saturating_add(1).saturating_add(count as u64);
        self.open.insert(
            first,
            PendingBatch {
                token,
                outcomes: vec![None; count],
            },
        );
        first
    }

    /// Records the outcome of request `number` in a batch that a follower has forwarded. If that
    /// completes the batch, removes it and returns the token for replying to the follower, with all
    /// the outcomes.
    pub(crate) fn answered(
        &mut self,
        number: u64,
        outcome: Outcome,
    ) -> Option<(Token, Vec<Outcome>)> {
        let (first, open) = self.open.range_mut(..=number).next_back()?;
        let first = *first;
        let at = usize::try_from(number.saturating_sub(first)).ok()?;
        *open.outcomes.get_mut(at)? = Some(outcome);
        let all: Vec<Outcome> = open.outcomes.iter().cloned().collect::<Option<_>>()?;
        self.open.remove(&first).map(|open| (open.token, all))
    }

    /// Abandons the batches of ZooKeeper requests that still await an answer, because the leader
    /// has changed. Returns the token with which to reply to each batch.
    pub(crate) fn give_up(&mut self) -> Vec<Token> {
        std::mem::take(&mut self.open)
            .into_values()
            .map(|open| open.token)
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn who_leads_cuts_nobody_off() {
        let [came, later] = [0, 5_000_000].map(Instant);
        let mut passing_on = ForwardingQueues::default();
        passing_on.heard(came, 7);
        assert!(passing_on.clone().is_cut_off(later));
        passing_on.forget_clients();
        assert!(!passing_on.is_cut_off(later));
        assert_eq!(passing_on.deadline(false), None);
    }
}
