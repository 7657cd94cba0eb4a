//! Hands a node's events to the watchers of `/events`.

use std::fmt::Debug;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use ottla_base::feed::Feed;
use ottla_base::time::Timestamp;
use ottla_base::trace::TraceEvent;
use tokio::sync::broadcast::{Receiver, Sender, channel};

/// Events that a watcher may be behind; one who is further behind begins again.
const BEHIND_MAX: usize = 16 * 1024;

/// A node that can be watched.
pub trait Watched: Debug + Send + Sync + 'static {
    /// Where its events are handed out.
    fn events(&self) -> &Events;
    /// Has every machine trace how it stands.
    fn survey(&self);
}

/// Broadcasts events to watchers. Without a watcher, machines do not even build the events.
#[derive(Debug)]
pub struct Events {
    sender: Sender<Arc<Feed>>,
    watchers: AtomicUsize,
}

impl Default for Events {
    fn default() -> Self {
        Self { sender: channel(BEHIND_MAX).0, watchers: AtomicUsize::new(0) }
    }
}

impl Events {
    /// Whether anybody watches.
    pub fn are_watched(&self) -> bool {
        self.watchers.load(Ordering::Relaxed) > 0
    }

    /// Hands out what happened.
    pub fn happened(&self, at_ms: Timestamp, event: TraceEvent) {
        // The last watcher may have left.
        let _ = self.sender.send(Arc::new(Feed::Happened { at_ms, event }));
    }
}

/// Counts a watcher for as long as it is there.
pub(crate) struct Watching<'a>(&'a Events);

impl<'a> Watching<'a> {
    pub fn begin(events: &'a Events) -> (Self, Receiver<Arc<Feed>>) {
        let receiver = events.sender.subscribe();
        events.watchers.fetch_add(1, Ordering::Relaxed);
        (Self(events), receiver)
    }
}

impl Drop for Watching<'_> {
    fn drop(&mut self) {
        self.0.watchers.fetch_sub(1, Ordering::Relaxed);
    }
}
