//! Client quotas (KIP-13, KIP-55, KIP-124): each client's usage of this broker, and its throttle
//! time.
//!
//! A quota covers the whole broker, so one machine counts; connections consult it before they
//! answer, but only while a quota of that kind is set. The response leaves at once with the
//! throttle time, during which the connection takes no other request.

mod answer;
mod connections;

use std::sync::Arc;

pub(crate) use crate::rate::Rate;
pub use crate::rate::Windows;
pub(crate) use answer::{set_throttle_time, throttle_time};
pub use connections::{ConnectionLimits, ConnectionRates};
use ottla_base::ids::{ConnectionId, ShardId};
use ottla_base::time::Instant;
use ottla_base::tree::BTreeMap;
use ottla_log::LogStore;
use ottla_protocol::Str;

use super::{ConnectionEvent, Message, ShardEvent};
use crate::config::BrokerConfig;
use crate::coordinator::Token;
use crate::machine::{Cx, Machine};
use crate::metadata::Published;
use crate::metadata::quotas::{QuotaKind, QuotaTags};

/// Idle counters are dropped only once there are at least this many counters.
const COUNTERS_MIN: usize = 256;

/// One nanosecond as a percentage of a second.
const PERCENT_OF_A_NANOSECOND: f64 = 100.0 / 1e9;

/// A message to the broker's [`Quotas`] state machine, such as the usage of a finished request.
#[derive(Clone, Debug)]
pub enum QuotasEvent {
    /// The usage of a finished request, whose response waits for its throttle time.
    Used(Box<Use>),
    /// The thread time that a connection's requests have taken, in µs.
    Spent(ConnectionId, u64),
    /// The order to discard a connection's uncounted time, because it is exempt or the connection
    /// has closed.
    Forget(ConnectionId),
    /// A shard's cleaner asks for the whole deduplication buffer, or gives it back.
    CleanerBuffer { shard: ShardId, is_wanted: bool },
}

/// The bytes that one request has produced or fetched, with the user and client id whose quotas
/// they count against.
#[derive(Clone, Debug)]
pub struct Use {
    /// The connection and request that get the throttle time.
    pub token: Token,
    /// The metadata, which holds the quotas.
    pub published: Arc<Published>,
    /// The name of the principal.
    pub user: Str,
    /// `client.id`
    pub client_id: Option<Str>,
    /// The size of a Produce request with its header, in bytes.
    pub produced: Option<usize>,
    /// The size of a Fetch response, in bytes. It is not counted if the client is throttled.
    pub fetched: Option<usize>,
    /// Whether the request's thread time is counted; if not, it is discarded.
    pub is_timed: bool,
}

/// The state machine that tracks each client's usage of this broker, and computes throttle times.
#[derive(Clone, Debug)]
pub struct Quotas {
    windows: Windows,
    rates: BTreeMap<(QuotaKind, QuotaTags), Rate>,
    /// The thread time of each connection that is not counted against a quota yet, in µs.
    spent: BTreeMap<ConnectionId, u64>,
    /// The number of counters at which idle ones are dropped.
    counters_max: usize,
    /// The shard that has the cleaner's buffer, followed by those that wait for it.
    cleaners: Vec<ShardId>,
}

impl Quotas {
    /// Creates the tracker of the clients' quota usage, with no usage recorded yet.
    pub fn new(config: &BrokerConfig) -> Self {
        Self {
            windows: Windows::new(config.quota_window_num, config.quota_window_size_seconds),
            rates: BTreeMap::new(),
            spent: BTreeMap::new(),
            counters_max: COUNTERS_MIN,
            cleaners: Vec::new(),
        }
    }

    /// Records `us` microseconds of thread time spent on a connection. They count towards the
    /// client's request quota when its next request completes.
    pub fn spend(&mut self, connection: ConnectionId, us: u64) {
        let spent = self.spent.entry(connection).or_default();
        *spent = spent.saturating_add(us);
    }

    /// Records a request's usage, and returns its client's throttle time in ms.
    pub fn throttle_ms(&mut self, now: Instant, used: &Use) -> i64 {
        let percent_of_a_second = match self.spent.remove(&used.token.connection) {
            Some(spent_us) if used.is_timed => {
                Some(spent_us as f64 * 1_000.0 * PERCENT_OF_A_NANOSECOND)
            }
            _ => None,
        };
        let of_time = self.record(now, used, QuotaKind::Request, percent_of_a_second);
        let of_time = of_time.min(self.windows.size_ms);
        let bytes = |bytes: Option<usize>| bytes.map(|bytes| bytes as f64);
        let of_bytes = self.record(now, used, QuotaKind::Produce, bytes(used.produced));
        let of_answer = self.record(now, used, QuotaKind::Fetch, bytes(used.fetched));
        let throttle_ms = of_time.max(of_bytes).max(of_answer);
        if let (Some(fetched), 1..) = (used.fetched, throttle_ms) {
            // A throttled fetch returns no records, so its bytes are taken back.
            self.with_rate(now, used, QuotaKind::Fetch, |rate, windows, _| {
                rate.record(windows, now, -(fetched as f64));
            });
        }
        throttle_ms
    }

    /// Counts `amount` against the `kind` quota of the client that `used` identifies. Returns the
    /// throttle time in milliseconds, which is 0 if `amount` is `None`.
    fn record(&mut self, now: Instant, used: &Use, kind: QuotaKind, amount: Option<f64>) -> i64 {
        let Some(amount) = amount else { return 0 };
        let throttle = self.with_rate(now, used, kind, |rate, windows, limit| {
            rate.record(windows, now, amount);
            limit.map_or(0, |limit| rate.throttle_ms(windows, now, limit))
        });
        throttle.unwrap_or(0)
    }

    /// Runs `act` on the measured rate of the client that `used` identifies, for quotas of this
    /// `kind`. `act` also gets the sampling windows and the client's limit, if any. Returns `None`,
    /// without running `act`, if no quota of that kind is configured at all.
    fn with_rate<T>(
        &mut self,
        now: Instant,
        used: &Use,
        kind: QuotaKind,
        act: impl FnOnce(&mut Rate, Windows, Option<f64>) -> T,
    ) -> Option<T> {
        let quotas = &used.published.image.client_quotas;
        if !quotas.is_limited(kind) {
            return None;
        }

        let (tags, limit) = quotas.limit(kind, &used.user, used.client_id.as_ref());
        if self.rates.len() >= self.counters_max {
            let windows = self.windows;
            self.rates.retain(|_, rate| !rate.is_idle(windows, now));
            self.counters_max = self.rates.len().saturating_mul(2).max(COUNTERS_MIN);
        }

        Some(act(
            self.rates.entry((kind, tags)).or_default(),
            self.windows,
            limit,
        ))
    }
}

impl<S: LogStore> Machine<S> for Quotas {
    type Event = QuotasEvent;

    fn handle(&mut self, cx: &mut Cx<'_, S>, event: QuotasEvent) {
        match event {
            QuotasEvent::Used(used) => {
                let throttle_ms = self.throttle_ms(cx.now.monotonic, &used);
                let throttle_ms = i32::try_from(throttle_ms).unwrap_or(i32::MAX);
                let event = ConnectionEvent::Throttled {
                    request: used.token.request,
                    throttle_ms,
                };
                cx.effects
                    .tell(Message::Connection(used.token.connection, event));
            }
            QuotasEvent::Spent(connection, us) => {
                self.spend(connection, us);
            }
            QuotasEvent::Forget(connection) => {
                self.spent.remove(&connection);
            }
            QuotasEvent::CleanerBuffer { shard, is_wanted } => {
                let borrower = self.cleaners.first().copied();
                self.cleaners.retain(|other| *other != shard);
                if is_wanted {
                    self.cleaners.push(shard);
                }

                if let Some(&next) = self
                    .cleaners
                    .first()
                    .filter(|next| Some(**next) != borrower)
                {
                    cx.effects
                        .tell(Message::Shard(next, ShardEvent::CleanerBufferLent));
                }
            }
        }
    }

    fn deadline(&self) -> Option<Instant> {
        None
    }
}
