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

/// How often the leader hears who is alive, ms.
const BEAT_MS: i64 = 1_000;
/// Without a word of the leader for so long clients look elsewhere: their sessions may be over
/// soon, and they would not know. Less than the shortest session lives.
const SILENCE_MAX_MS: i64 = 4_000;
/// How long the leader may take, ms, and the controller that it asks.
const TIMEOUT_MS: i64 = 10_000;
const CONTROLLER_TIMEOUT_MS: i64 = 60_000;

/// Of a server that follows.
#[derive(Clone, Debug, Default)]
pub struct PassingOn {
    lanes: SmallMap<Lane, Queue>,
    next: u64,
    /// Sessions whose clients were heard of, and since when the leader does not know.
    heard: BTreeSet<i64>,
    since: Option<Instant>,
    next_beat: Instant,
}

/// One batch is on its way, and what came since waits for the next.
#[derive(Clone, Debug, Default)]
struct Queue {
    waiting: Vec<(Token, Ask)>,
    /// Its number, who waits for it, and since when the leader does not know of whom it tells.
    sent: Option<(u64, Vec<Token>, Option<Instant>)>,
}

impl PassingOn {
    /// The client of a session is alive.
    pub fn heard(&mut self, now: Instant, session: i64) {
        self.heard.insert(session);
        self.since.get_or_insert(now);
    }

    pub fn push(&mut self, token: Token, ask: Ask) {
        // What the controller decides takes its time.
        let lane = if ask.is_kafkas() { Lane::PassedOn } else { Lane::Coordination };
        self.lanes.or_default(lane).waiting.push((token, ask));
    }

    /// Sends what may be sent.
    pub fn send(&mut self, now: Instant, server: i32, leader: &Peer, links: &mut Links) {
        if !self.heard.is_empty() && self.next_beat <= now {
            self.lanes.or_default(Lane::Coordination);
        }
        let lanes: Vec<Lane> = self.lanes.keys().copied().collect();
        for lane in lanes {
            let Some(queue) = self.lanes.get_mut(&lane).filter(|queue| queue.sent.is_none()) else {
                continue;
            };
            let is_beat = lane == Lane::Coordination && !self.heard.is_empty() && self.next_beat <= now;
            if queue.waiting.is_empty() && !is_beat {
                continue;
            }
            let (tokens, asks) = std::mem::take(&mut queue.waiting).into_iter().unzip();
            let (mut batch, mut since) = (Batch { server, heard: Vec::new(), asks }, None);
            if lane == Lane::Coordination {
                batch.heard = std::mem::take(&mut self.heard).into_iter().collect();
                since = self.since.take();
                self.next_beat = now.plus_ms(BEAT_MS);
            }
            self.next = self.next.saturating_add(1);
            queue.sent = Some((self.next, tokens, since));
            let timeout_ms = if lane == Lane::PassedOn { CONTROLLER_TIMEOUT_MS } else { TIMEOUT_MS };
            links.pass_on(now, leader, lane, self.next, &batch, timeout_ms);
        }
    }

    /// The leader has answered a batch, or will not.
    pub fn answered(&mut self, number: u64, outcomes: Option<Vec<Outcome>>) -> Vec<(Token, Outcome)> {
        let is_it = |queue: &&mut Queue| queue.sent.as_ref().is_some_and(|(sent, ..)| *sent == number);
        let Some(queue) = self.lanes.values_mut().find(is_it) else { return Vec::new() };
        let Some((_, tokens, since)) = queue.sent.take() else { return Vec::new() };
        match outcomes.filter(|outcomes| outcomes.len() == tokens.len()) {
            Some(outcomes) => tokens.into_iter().zip(outcomes).collect(),
            None => {
                self.since = since.or(self.since);
                tokens.into_iter().map(lost).collect()
            }
        }
    }

    /// Fails all queued and sent requests after a leader change, since their outcome is unknown.
    pub fn give_up(&mut self) -> Vec<(Token, Outcome)> {
        let mut given_up = Vec::new();
        for queue in self.lanes.values_mut() {
            let (_, tokens, since) = queue.sent.take().unwrap_or_default();
            self.since = since.or(self.since);
            let waiting = std::mem::take(&mut queue.waiting).into_iter().map(|(token, _)| token);
            given_up.extend(tokens.into_iter().chain(waiting).map(lost));
        }
        given_up
    }

    /// When the clients here are to look elsewhere.
    fn silence_ends(&self) -> Option<Instant> {
        let sent = self.lanes.values().filter_map(|queue| queue.sent.as_ref()?.2);
        sent.chain(self.since).min().map(|since| since.plus_ms(SILENCE_MAX_MS))
    }

    /// Whether they are; once.
    pub fn is_cut_off(&mut self, now: Instant) -> bool {
        let is_cut_off = self.silence_ends().is_some_and(|at| at <= now);
        if is_cut_off {
            self.forget_clients();
        }
        is_cut_off
    }

    /// Stops reporting clients to the leader: they are gone, or this server leads.
    pub fn forget_clients(&mut self) {
        self.since = None;
        self.heard.clear();
        self.lanes.values_mut().filter_map(|queue| queue.sent.as_mut()).for_each(|sent| sent.2 = None);
    }

    pub fn deadline(&self, has_leader: bool) -> Option<Instant> {
        let is_busy = self.lanes.get(&Lane::Coordination).is_some_and(|queue| queue.sent.is_some());
        let beat = (has_leader && !self.heard.is_empty() && !is_busy).then_some(self.next_beat);
        self.silence_ends().into_iter().chain(beat).min()
    }
}

fn lost(token: Token) -> (Token, Outcome) {
    (token, Outcome { zxid: 0, answer: Answer::Refused(Code::ConnectionLoss) })
}

/// Of the leader: what it was asked for by other servers, and has not answered.
#[derive(Clone, Debug, Default)]
pub struct Batches {
    next: u64,
    /// By the first number that it has.
    open: BTreeMap<u64, Open>,
}

#[derive(Clone, Debug)]
struct Open {
    /// To be answered.
    token: Token,
    outcomes: Vec<Option<Outcome>>,
}

impl Batches {
    /// A batch of so many: the number of its first ask.
    pub fn begin(&mut self, token: Token, count: usize) -> u64 {
        let first = self.next.saturating_add(1);
        self.next = self.next.saturating_add(1).saturating_add(count as u64);
        self.open.insert(first, Open { token, outcomes: vec![None; count] });
        first
    }

    /// One was answered: whom to answer now, if that was the last.
    pub fn answered(&mut self, number: u64, outcome: Outcome) -> Option<(Token, Vec<Outcome>)> {
        let (first, open) = self.open.range_mut(..=number).next_back()?;
        let (first, at) = (*first, usize::try_from(number.saturating_sub(*first)).ok()?);
        *open.outcomes.get_mut(at)? = Some(outcome);
        let all: Vec<Outcome> = open.outcomes.iter().cloned().collect::<Option<_>>()?;
        self.open.remove(&first).map(|open| (open.token, all))
    }

    /// It leads no more: who is not answered.
    pub fn give_up(&mut self) -> Vec<Token> {
        std::mem::take(&mut self.open).into_values().map(|open| open.token).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn who_leads_cuts_nobody_off() {
        let [came, later] = [0, 5_000_000].map(Instant);
        let mut passing_on = PassingOn::default();
        passing_on.heard(came, 7);
        assert!(passing_on.clone().is_cut_off(later));
        passing_on.forget_clients();
        assert!(!passing_on.is_cut_off(later));
        assert_eq!(passing_on.deadline(false), None);
    }
}
