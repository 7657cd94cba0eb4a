//! The brokers that this process is failing to reach, so that a command can tell its user.
//!
//! Clients retry silently, as Kafka's do. After [`observe`], their connections also report here.

use std::collections::HashMap;
use std::sync::{Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::{Duration, Instant};

use ottla_client::Target;

/// A failure begins a new outage if the attempt before it ended this long ago.
const OUTAGE_GAP: Duration = Duration::from_secs(3);
/// A broker that wants a login answers ApiVersions and then closes, so one response proves nothing.
const RESPONSES_OF_SUCCESS: u8 = 2;

static STATE: OnceLock<Mutex<State>> = OnceLock::new();

/// A broker that a client is waiting for.
#[derive(Clone, Debug)]
pub struct Outage {
    pub target: Target,
    pub duration: Duration,
    pub cause: Cause,
    /// Whether another address has served this process, which may have advertised this one.
    pub has_reached_another: bool,
}

/// The way in which the last attempt to reach a broker has failed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Cause {
    /// The first attempt has had no response yet.
    Silent,
    /// No TCP connection came about, for this reason.
    Unreachable(String),
    /// The server has accepted the connection, and then ended it for this reason.
    Closed(String),
}

#[derive(Debug, Default)]
struct State {
    brokers: HashMap<Target, Broker>,
    served_by: Option<Target>,
}

#[derive(Debug)]
struct Broker {
    waited_since: Instant,
    last_failure: Option<Instant>,
    /// The attempts that have had no response yet.
    waiting: usize,
    cause: Cause,
}

/// One connection's progress. Dropping it ends the wait for that connection.
#[derive(Debug)]
pub(crate) struct Attempt {
    target: Target,
    is_connected: bool,
    responses: u8,
}

/// Makes the connections that are opened from now on report their progress.
pub fn observe() {
    STATE.get_or_init(Mutex::default);
}

/// Lists the brokers that a client is waiting for now, or has failed to reach just now.
pub fn outages() -> Vec<Outage> {
    let Some(state) = state() else {
        return Vec::new();
    };
    let now = Instant::now();
    let outage = |(target, broker): (&Target, &Broker)| {
        // Between attempts, nobody may be waiting any more: a client may have another address.
        let until = if broker.waiting > 0 {
            now
        } else {
            broker.recent_failure(now)?
        };
        Some(Outage {
            target: target.clone(),
            duration: until.saturating_duration_since(broker.waited_since),
            cause: broker.cause.clone(),
            has_reached_another: state
                .served_by
                .as_ref()
                .is_some_and(|other| other != target),
        })
    };
    state.brokers.iter().filter_map(outage).collect()
}

impl Broker {
    fn new(waiting: usize) -> Self {
        Self {
            waited_since: Instant::now(),
            last_failure: None,
            waiting,
            cause: Cause::Silent,
        }
    }

    fn recent_failure(&self, now: Instant) -> Option<Instant> {
        self.last_failure
            .filter(|failed| now.saturating_duration_since(*failed) < OUTAGE_GAP)
    }
}

impl Attempt {
    pub(crate) fn begin(target: &Target) -> Self {
        if let Some(mut state) = state() {
            let broker = state
                .brokers
                .entry(target.clone())
                .or_insert_with(|| Broker::new(0));
            if broker.waiting == 0 && broker.recent_failure(Instant::now()).is_none() {
                *broker = Broker::new(0);
            }
            broker.waiting += 1;
        }

        Self {
            target: target.clone(),
            is_connected: false,
            responses: 0,
        }
    }

    pub(crate) fn connected(&mut self) {
        self.is_connected = true;
    }

    pub(crate) fn received_response(&mut self) {
        if self.responses == RESPONSES_OF_SUCCESS {
            return;
        }
        self.responses += 1;
        if self.responses < RESPONSES_OF_SUCCESS {
            return self.update(|broker| broker.waiting = broker.waiting.saturating_sub(1));
        }
        self.update(|broker| *broker = Broker::new(broker.waiting));
        if let Some(mut state) = state() {
            state.served_by.get_or_insert_with(|| self.target.clone());
        }
    }

    pub(crate) fn fail(self, reason: String) {
        if self.responses < RESPONSES_OF_SUCCESS {
            let cause = if self.is_connected {
                Cause::Closed(reason)
            } else {
                Cause::Unreachable(reason)
            };
            self.update(|broker| {
                (broker.cause, broker.last_failure) = (cause, Some(Instant::now()));
            });
        }
    }

    fn update(&self, change: impl FnOnce(&mut Broker)) {
        if let Some(mut state) = state()
            && let Some(broker) = state.brokers.get_mut(&self.target)
        {
            change(broker);
        }
    }
}

impl Drop for Attempt {
    fn drop(&mut self) {
        if self.responses == 0 {
            self.update(|broker| broker.waiting = broker.waiting.saturating_sub(1));
        }
    }
}

fn state() -> Option<MutexGuard<'static, State>> {
    Some(STATE.get()?.lock().unwrap_or_else(PoisonError::into_inner))
}
