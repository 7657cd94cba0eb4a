//! [`Client`]: a connection, the session that it is for, and its requests, which are answered in
//! their order.

use std::collections::VecDeque;

use ottla_base::time::{Instant, Now};

use super::acl::Id;
use super::decisions::{Ask, Outcome};
use super::request::{Connect, Request};

/// The server's state for one ZooKeeper client connection: its session, identities and pending
/// requests.
#[derive(Clone, Debug)]
pub(crate) struct Client {
    /// The client's address.
    pub host: String,
    /// The client's authenticated identities.
    pub ids: Vec<Id>,
    pub phase: Phase,
    /// Whether the client still has to log in. Until then it can neither get nor touch a session.
    pub needs_login: bool,
    /// The chroot under which the client addresses Kafka's znodes.
    pub chroot: Option<String>,
    /// The session id, or 0 before the client has a session.
    pub session: i64,
    pub timeout_ms: i32,
    /// Requests not started yet. A read waits for earlier writes and holds up all later requests.
    pub waiting: VecDeque<(Instant, Request)>,
    /// Writes whose responses are still to be sent, oldest first.
    pub writes: VecDeque<Written>,
    next_write: u64,
    pub counters: Counters,
}

/// A connection's progress towards an open session.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Phase {
    /// The client has sent nothing yet.
    Stranger,
    /// The ConnectRequest has arrived, and waits for a leader.
    Greeted(Connect),
    /// The leader has been asked about the session, and has not responded.
    Connecting {
        knows_read_only: bool,
    },
    /// The client has its ConnectResponse. This request goes to the leader after the login.
    AwaitingLogin(Ask),
    /// The leader was asked for the session that the client already believes to have.
    Confirming,
    Open,
}

/// A ZooKeeper client's request that was submitted to the quorum leader, and whose response has not
/// been sent to the client yet.
#[derive(Clone, Debug)]
pub(crate) struct Written {
    /// The request number in the token that the outcome will carry.
    pub number: u64,
    pub since: Instant,
    pub request: Asked,
    pub outcome: Option<Outcome>,
}

/// The kind of a ZooKeeper client's pending request, such as a write or a sync, with the details
/// needed to build its response.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Asked {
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

/// Statistics of one connection (for `cons` and `stat`) or of all (for `srvr` and `mntr`).
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Counters {
    /// The wall-clock time at which counting began, in ms.
    pub since: i64,
    pub received: u64,
    pub sent: u64,
    pub(crate) last_xid: i32,
    pub(crate) last_zxid: i64,
    pub(crate) last_response: i64,
    pub latency: Latency,
}

/// Request latencies, in ms.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Latency {
    pub last: i64,
    pub min: i64,
    pub max: i64,
    pub total: i64,
    pub count: u32,
}

impl Client {
    /// Creates the server's state for a client that has just connected from `host` and has no
    /// session yet.
    pub(crate) fn new(now: Now, host: &str) -> Self {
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
            counters: Counters {
                since: now.wall,
                ..Counters::default()
            },
        }
    }

    /// Records that a request of this client has been waiting for the ZooKeeper leader from the
    /// time `since`. Returns the number by which the leader's result is matched to the request.
    pub(crate) fn asked(&mut self, since: Instant, request: Asked) -> u64 {
        let number = self.next_write;
        self.next_write = number.saturating_add(1);
        self.writes.push_back(Written {
            number,
            since,
            request,
            outcome: None,
        });
        number
    }

    /// Stores the result that the quorum leader has returned for this client's pending request
    /// `number`.
    pub(crate) fn answered(&mut self, number: u64, outcome: Outcome) {
        if let Some(written) = self
            .writes
            .iter_mut()
            .find(|written| written.number == number)
        {
            written.outcome = Some(outcome);
        }
    }

    /// Takes the client's oldest pending write if its response can be sent. That is so once the
    /// leader has returned the write's result and this server has applied the write. `zxid` is the
    /// last transaction that this server has applied.
    pub(crate) fn next_answered(&mut self, zxid: i64) -> Option<Written> {
        let is_ready = |written: &mut Written| {
            written
                .outcome
                .as_ref()
                .is_some_and(|outcome| outcome.zxid <= zxid)
        };
        self.writes.pop_front_if(is_ready)
    }

    /// Tells whether the ZooKeeper client has yet to send its first message on this connection.
    pub(crate) fn is_stranger(&self) -> bool {
        self.phase == Phase::Stranger
    }

    /// Counts the requests that have no response yet.
    pub(crate) fn outstanding(&self) -> usize {
        self.waiting.len().saturating_add(self.writes.len())
    }

    /// Tells whether this ZooKeeper client's next write must wait for the Kafka controller. It must
    /// if its latest pending write changes Kafka's metadata znodes, since the controller may have
    /// to carry that out first.
    pub(crate) fn waits_for_controller(&self) -> bool {
        self.writes.back().is_some_and(|last| {
            matches!(
                last.request,
                Asked::Write {
                    is_kafkas: true,
                    ..
                }
            )
        })
    }

    /// Tells whether the client has asked to close its session.
    pub(crate) fn is_leaving(&self) -> bool {
        self.writes
            .iter()
            .any(|written| matches!(written.request, Asked::Close { .. }))
    }
}

impl Counters {
    /// Updates the ZooKeeper server's statistics for a response to request `xid` that took `ms`
    /// milliseconds.
    pub(crate) fn replied(&mut self, now: Now, ms: i64, xid: i32, zxid: i64) {
        self.last_response = now.monotonic.ms_since(Instant(0));
        self.last_xid = xid;
        self.last_zxid = zxid;
        self.latency.add(ms);
    }
}

impl Latency {
    /// Records one request's latency.
    pub(crate) fn add(&mut self, ms: i64) {
        self.min = if self.count == 0 {
            ms
        } else {
            self.min.min(ms)
        };
        self.last = ms;
        self.max = self.max.max(ms);
        self.total = self.total.saturating_add(ms);
        self.count = self.count.saturating_add(1);
    }

    /// Returns the mean request latency in ms, or 0 if there were no requests.
    pub(crate) fn average(&self) -> f64 {
        self.total as f64 / f64::from(self.count.max(1))
    }
}
