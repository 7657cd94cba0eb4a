//! A file operation that has outlasted `ottla.log.stall.timeout.ms`.
//!
//! The machine that waits for it can do nothing, so the shell notices the stall. While it lasts,
//! the shell sends [`Stall::message`] every second, and has the shard's requests refused.

use std::sync::Arc;

use ottla_base::ids::{LogDirId, ShardId};
use ottla_log::LogStore;

use super::shard::ShareRequest;
use super::{ConnectionEvent, LifecycleEvent, Message, Shard, ShardEvent};
use crate::config::BrokerConfig;
use crate::machine::{Cx, Machine as _};

/// The reason for closing a connection whose request may be inside a stalled shard.
pub const CLOSE_REASON: &str = "its request waits for a stalled disk";
/// The pause between two messages about one stall.
pub const REPEAT_MS: i64 = 1_000;
/// The shortest stall that [`ShardEvent::Resumed`] reports to a shard.
pub const PAUSE_MIN_MS: i64 = 1_000;

/// A file operation on a log directory that has outlasted `ottla.log.stall.timeout.ms`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Stall {
    pub log_dir: LogDirId,
    /// The shard that waits; `None` for a sync or a checkpoint.
    pub shard: Option<ShardId>,
    pub lasted_ms: i64,
}

impl Stall {
    /// Describes a file operation in `log_dir` that has been stuck for `lasted_ms`. `shard` is the
    /// shard that waits for it, or `None` for a sync or a checkpoint.
    pub fn new(log_dir: LogDirId, shard: Option<ShardId>, lasted_ms: i64) -> Self {
        Self {
            log_dir,
            shard,
            lasted_ms,
        }
    }

    /// Returns the message that reports this disk stall to the broker's lifecycle state machine.
    pub fn message<S: LogStore>(self) -> Message<S> {
        Message::Lifecycle(LifecycleEvent::Stalled(self))
    }

    /// Builds the event that notifies a client connection of this disk stall. It is sent once to
    /// each connection, after the stalled shard's queued requests have been refused.
    pub fn connection_event<S: LogStore>(self) -> ConnectionEvent<S> {
        ConnectionEvent::Stalled {
            lasted_ms: self.lasted_ms,
        }
    }

    /// Refuses a request on behalf of a shard whose disk is stalled. It responds as a shard without
    /// partitions would, so that the sender retries.
    pub fn refuse<S: LogStore>(
        self,
        cx: &mut Cx<'_, S>,
        config: &Arc<BrokerConfig>,
        request: ShardEvent,
    ) {
        let Some(id) = self.shard else { return };
        let mut empty = Shard::empty(id, config, cx.now.monotonic);
        empty.handle(cx, ShardEvent::StalledDirectories(vec![self.log_dir]));
        empty.handle(cx, request);
    }
}

/// Tells whether `event` is a request that can be rejected at once while its shard is blocked on a
/// stalled disk. Other events stay queued until the shard recovers.
pub fn is_refusable(event: &ShardEvent) -> bool {
    use ShareRequest::{Acknowledge, Acquire, Coordinate};
    match event {
        ShardEvent::Share { request, .. } => {
            matches!(
                **request,
                Acknowledge(..) | Acquire { .. } | Coordinate { .. }
            )
        }
        ShardEvent::Data { .. }
        | ShardEvent::Produces(_)
        | ShardEvent::Group { .. }
        | ShardEvent::Transaction { .. }
        | ShardEvent::Transactional(_)
        | ShardEvent::Measure => true,
        _ => false,
    }
}
