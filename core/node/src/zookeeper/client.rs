//! [`Client`]: a connection, the session that it is for, and its requests, which are answered in
//! their order.

use std::collections::VecDeque;

use ottla_base::time::{Instant, Now};

use super::acl::Id;
use super::decisions::{Ask, Outcome};
use super::request::{Connect, Request};

/// A connection to this server.
#[derive(Clone, Debug)]
pub struct Client {
    /// Its address.
    pub host: String,
    /// As whom it is known.
    pub ids: Vec<Id>,
    pub phase: Phase,
    /// Until its login it gets no session, and cannot touch one.
    pub needs_login: bool,
    /// Below which it knows Kafka's znodes.
    pub chroot: Option<String>,
    /// 0 before it has one.
    pub session: i64,
    pub timeout_ms: i32,
    /// Requests not started yet. A read waits for earlier writes and holds up all later requests.
    pub waiting: VecDeque<(Instant, Request)>,
    /// Writes whose answers are still to be sent, oldest first.
    pub writes: VecDeque<Written>,
    next_write: u64,
    pub counters: Counters,
}

/// How far it has come.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Phase {
    /// It has said nothing yet.
    Stranger,
    /// It waits until the leader can be asked for its session.
    Greeted(Connect),
    /// The leader was.
    Connecting {
        knows_read_only: bool,
    },
    /// It has its ConnectResponse. The leader is asked this for it once it has logged in.
    AwaitingLogin(Ask),
    /// The leader was asked for the session that the client already believes to have.
    Confirming,
    Open,
}

/// A write that the leader was asked for.
#[derive(Clone, Debug)]
pub struct Written {
    /// The token's.
    pub number: u64,
    pub since: Instant,
    pub request: Asked,
    pub outcome: Option<Outcome>,
}

/// What its answer depends on, besides its outcome.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Asked {
    Session,
    /// A sync, after which the tree tells whether the session of a client without a login exists.
    Lookup(Connect),
    Close {
        xid: i32,
    },
    Sync {
        xid: i32,
        path: Option<String>,
    },
    Write {
        xid: i32,
        is_multi: bool,
        is_kafkas: bool,
    },
}

/// What `cons` and `stat` tell of a connection, and `srvr` and `mntr` of all.
#[derive(Clone, Copy, Debug, Default)]
pub struct Counters {
    /// When they began, ms.
    pub since: i64,
    pub received: u64,
    pub sent: u64,
    pub last_xid: i32,
    pub last_zxid: i64,
    pub last_response: i64,
    pub latency: Latency,
}

/// How long requests took, ms.
#[derive(Clone, Copy, Debug, Default)]
pub struct Latency {
    pub last: i64,
    pub min: i64,
    pub max: i64,
    pub total: i64,
    pub count: u32,
}

impl Client {
    pub fn new(now: Now, host: &str) -> Self {
        Self {
            host: host.to_owned(),
            ids: vec![Id::new("ip", host)],
            phase: Phase::Stranger,
            needs_login: false,
            chroot: None,
            session: 0,
            timeout_ms: 0,
            waiting: VecDeque::new(),
            writes: VecDeque::new(),
            next_write: 0,
            counters: Counters { since: now.wall, ..Counters::default() },
        }
    }

    /// The leader is asked for something: the number of the token.
    pub fn asked(&mut self, since: Instant, request: Asked) -> u64 {
        let number = self.next_write;
        self.next_write = number.saturating_add(1);
        self.writes.push_back(Written { number, since, request, outcome: None });
        number
    }

    /// The leader has answered.
    pub fn answered(&mut self, number: u64, outcome: Outcome) {
        if let Some(written) = self.writes.iter_mut().find(|written| written.number == number) {
            written.outcome = Some(outcome);
        }
    }

    /// The oldest write, if it was answered and this server has come as far.
    pub fn next_answered(&mut self, zxid: i64) -> Option<Written> {
        let is_ready =
            |written: &mut Written| written.outcome.as_ref().is_some_and(|outcome| outcome.zxid <= zxid);
        self.writes.pop_front_if(is_ready)
    }

    /// Whether it has said nothing yet.
    pub fn is_stranger(&self) -> bool {
        self.phase == Phase::Stranger
    }

    /// What it has asked and not heard of.
    pub fn outstanding(&self) -> usize {
        self.waiting.len().saturating_add(self.writes.len())
    }

    /// Whether the controller decides about its last write: then the next ones wait, too.
    pub fn waits_for_controller(&self) -> bool {
        self.writes.back().is_some_and(|last| matches!(last.request, Asked::Write { is_kafkas: true, .. }))
    }

    /// Whether it has said good-bye.
    pub fn is_leaving(&self) -> bool {
        self.writes.iter().any(|written| matches!(written.request, Asked::Close { .. }))
    }
}

impl Counters {
    /// A request was answered after so many ms.
    pub fn replied(&mut self, now: Now, ms: i64, xid: i32, zxid: i64) {
        (self.last_response, self.last_xid, self.last_zxid) = (now.monotonic.ms_since(Instant(0)), xid, zxid);
        self.latency.add(ms);
    }
}

impl Latency {
    /// A request was answered.
    pub fn add(&mut self, ms: i64) {
        self.min = if self.count == 0 { ms } else { self.min.min(ms) };
        (self.last, self.max) = (ms, self.max.max(ms));
        self.total = self.total.saturating_add(ms);
        self.count = self.count.saturating_add(1);
    }

    pub fn average(&self) -> f64 {
        self.total as f64 / f64::from(self.count.max(1))
    }
}
