//! Counts connections against `max.connections`: of a node, and of each listener (KIP-402).
//!
//! A connection beyond a limit waits until another one closes. If a node has several listeners,
//! the inter-broker listener does not wait for the node's limit, so replication goes on.
//! Whenever that limit is exceeded, the least recently used connections of the others are closed.

use std::collections::HashMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use ottla_node::config::BrokerConfig;
use tokio::sync::Notify;

use crate::driver::Clock;

/// The counts that enforce `max.connections` for a node and for each of its listeners (KIP-402).
#[derive(Debug)]
pub(super) struct ConnectionCounts {
    state: Mutex<State>,
    clock: Clock,
    /// Notified when a connection has closed or the limits have changed.
    changed: Notify,
}

/// A guard that keeps one connection in the broker's connection counts until it is dropped.
#[derive(Debug)]
pub(super) struct CountedConnection {
    counts: Arc<ConnectionCounts>,
    id: u64,
    entry: Arc<Entry>,
}

/// The registry of the broker's open connections, with a count per listener and the configured
/// connection limits.
#[derive(Debug)]
struct State {
    config: BrokerConfig,
    by_listener: HashMap<Arc<str>, usize>,
    open: HashMap<u64, Arc<Entry>>,
    last_id: u64,
}

/// An open connection's listener and time of last use, from which the broker picks a connection to
/// close when it has too many.
#[derive(Debug)]
struct Entry {
    listener: Arc<str>,
    /// When the client last sent anything, in µs.
    last_used: AtomicU64,
    evicted: Notify,
}

impl ConnectionCounts {
    /// Creates the tracker of the broker's open connections, which enforces the connection limits
    /// in `config`.
    pub(crate) fn new(config: &BrokerConfig) -> Arc<Self> {
        let state = State {
            config: config.clone(),
            by_listener: HashMap::new(),
            open: HashMap::new(),
            last_id: 0,
        };
        Arc::new(Self {
            state: Mutex::new(state),
            clock: Clock::start(),
            changed: Notify::new(),
        })
    }

    /// Applies the connection limits of a new configuration, and evicts any connections beyond
    /// them.
    pub(crate) fn reconfigure(&self, config: &BrokerConfig) {
        let mut state = self.state();
        state.config.clone_from(config);
        state.evict_excess();
        self.changed.notify_waiters();
    }

    /// Waits until `max.connections` allows another connection on `listener`, and reserves a slot
    /// for it.
    pub(crate) async fn admit(self: &Arc<Self>, listener: &Arc<str>) -> CountedConnection {
        loop {
            let changed = self.changed.notified();
            if let Some(connection) = self.try_admit(listener) {
                return connection;
            }
            crate::logging::warn_once(&format!(
                "new connections wait: the listener {listener} has as many as max.connections allows"
            ));
            changed.await;
        }
    }

    /// Counts a new connection, which may evict another. Returns `None` if a limit leaves no room.
    fn try_admit(self: &Arc<Self>, listener: &Arc<str>) -> Option<CountedConnection> {
        let mut state = self.state();
        if !state.has_room(listener) {
            return None;
        }
        state.last_id += 1;

        let id = state.last_id;
        let last_used = self.clock.monotonic().0.into();
        let entry = Arc::new(Entry {
            listener: Arc::clone(listener),
            last_used,
            evicted: Notify::new(),
        });
        state.open.insert(id, Arc::clone(&entry));
        *state.by_listener.entry(Arc::clone(listener)).or_default() += 1;
        state.evict_excess();
        Some(CountedConnection {
            counts: Arc::clone(self),
            id,
            entry,
        })
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl CountedConnection {
    /// Records that the connection was used just now, since the least recently used ones are
    /// evicted first.
    pub(crate) fn mark_used(&self) {
        self.entry
            .last_used
            .store(self.counts.clock.monotonic().0, Ordering::Relaxed);
    }

    /// Waits until this connection is chosen to be closed because the node has too many.
    pub(crate) async fn evicted(&self) {
        self.entry.evicted.notified().await;
    }
}

impl Drop for CountedConnection {
    fn drop(&mut self) {
        self.counts.state().remove(self.id);
        self.counts.changed.notify_waiters();
    }
}

impl State {
    /// Tells whether the `max.connections` limits allow one more connection on `listener`.
    fn has_room(&self, listener: &str) -> bool {
        let key = format!(
            "listener.name.{}.max.connections",
            listener.to_ascii_lowercase()
        );
        let own_max = self
            .config
            .settings
            .text(&key)
            .and_then(|text| text.trim().parse().ok());
        self.by_listener.get(listener).copied().unwrap_or(0) < own_max.unwrap_or(usize::MAX)
            && (self.open.len() < self.total_max() || self.is_protected(listener))
    }

    /// Returns the node's `max.connections`.
    fn total_max(&self) -> usize {
        usize::try_from(self.config.max_connections).unwrap_or(0)
    }

    /// Tells whether the listener is exempt from the node-wide `max.connections`. As in Kafka, the
    /// inter-broker listener is exempt, provided that clients have another listener.
    fn is_protected(&self, listener: &str) -> bool {
        let config = &self.config;
        listener == config.inter_broker_listener_name
            && config
                .listeners
                .iter()
                .any(|other| other.name != listener && !config.is_controller_listener(&other.name))
    }

    /// Evicts the least recently used connections to get back within `max.connections`. Connections
    /// on the inter-broker listener are spared if clients have another listener.
    fn evict_excess(&mut self) {
        let excess = self.open.len().saturating_sub(self.total_max());
        if excess == 0 {
            return;
        }

        let unprotected = self
            .open
            .iter()
            .filter(|(_, entry)| !self.is_protected(&entry.listener));
        let mut by_use: Vec<_> = unprotected
            .map(|(id, entry)| (entry.last_used.load(Ordering::Relaxed), *id))
            .collect();
        by_use.sort_unstable();
        for (_, id) in by_use.into_iter().take(excess) {
            if let Some(entry) = self.remove(id) {
                entry.evicted.notify_one();
            }
        }
    }

    /// Removes an open connection, lowers its listener's count and returns its entry.
    fn remove(&mut self, id: u64) -> Option<Arc<Entry>> {
        let entry = self.open.remove(&id)?;
        *self.by_listener.get_mut(&entry.listener)? -= 1;
        Some(entry)
    }
}
