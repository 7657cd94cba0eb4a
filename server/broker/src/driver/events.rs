//! Hands a node's events to the watchers of `/events`.

use std::fmt::Debug;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use ottla_base::time::Timestamp;
use ottla_node::feed::Feed;
use ottla_node::trace::TraceEvent;
use tokio::sync::broadcast::{Receiver, Sender, channel};

/// The most events by which a watcher may lag. One that lags further starts over.
const BEHIND_MAX: usize = 16 * 1024;

/// A node whose events can be streamed to `/events`.
pub trait Watched: Debug + Send + Sync + 'static {
    /// Returns the broadcaster of the node's events.
    fn events(&self) -> &Events;
    /// Asks every shard to report its current state as trace events.
    fn survey(&self);
}

/// A broadcaster of the node's events to the clients that watch them. While nobody watches, the
/// node does not even build the events.
#[derive(Debug)]
pub struct Events {
    sender: Sender<Arc<Feed>>,
    watchers: AtomicUsize,
}

impl Default for Events {
    fn default() -> Self {
        Self {
            sender: channel(BEHIND_MAX).0,
            watchers: AtomicUsize::new(0),
        }
    }
}

impl Events {
    /// Tells whether any client is subscribed to the node's event feed.
    pub(crate) fn are_watched(&self) -> bool {
        self.watchers.load(Ordering::Relaxed) > 0
    }

    /// Sends a trace event to all clients that are subscribed to the node's event feed.
    pub fn happened(&self, at_ms: Timestamp, event: TraceEvent) {
        // The last watcher may have left.
        let _ = self.sender.send(Arc::new(Feed::Happened { at_ms, event }));
    }
}

/// A guard that counts as one subscriber to the node's events until it is dropped.
pub(crate) struct WatcherGuard<'a>(&'a Events);

impl<'a> WatcherGuard<'a> {
    /// Subscribes to the node's event feed, and returns a guard and the receiver. The count of
    /// subscribers stays raised until the guard is dropped.
    pub(crate) fn begin(events: &'a Events) -> (Self, Receiver<Arc<Feed>>) {
        let receiver = events.sender.subscribe();
        events.watchers.fetch_add(1, Ordering::Relaxed);
        (Self(events), receiver)
    }
}

impl Drop for WatcherGuard<'_> {
    fn drop(&mut self) {
        self.0.watchers.fetch_sub(1, Ordering::Relaxed);
    }
}
