//! The driver's handling of machines that wait for a stalled disk.

use std::collections::VecDeque;

use ottla_base::ids::{LogDirId, ShardId};
use ottla_node::CloseCause;
use ottla_node::broker::stall::{CLOSE_REASON, Stall, is_refusable};
use ottla_node::broker::{Message, ShardEvent};
use ottla_node::machine::{Cx, Effects};
use ottla_node::trace::Traces;

use super::Driver;
use super::ready::ReadyQueue;
use super::watchdog::Caller;
use crate::store::Durable;

impl<S: Durable> Driver<S> {
    /// Handles the watchdog's report that an operation on `disk` has hung for `lasted_ms`. The
    /// report repeats every second, and `is_new` marks the first. If the blocked `caller` is a
    /// shard, the first report also fails its queued requests where possible.
    pub(super) fn on_stall(&self, caller: Caller, disk: usize, lasted_ms: i64, is_new: bool) {
        let mut ready = ReadyQueue::default();
        let shard = if let Caller::Shard(shard) = caller {
            Some(shard)
        } else {
            None
        };
        let is_cut_off = caller == Caller::Controller && self.has_stale_metadata();
        for disk in if is_cut_off {
            0..self.config.log_dirs.len()
        } else {
            disk..disk + 1
        } {
            self.post(stall(disk, shard, lasted_ms).message(), &mut ready);
        }

        if is_new && (caller == Caller::Controller || disk >= self.config.log_dirs.len()) {
            let path = &self.config.metadata_log_dir;
            crate::logging::warn_once(&format!(
                "the metadata log in {path} waits for a stalled disk"
            ));
        }

        if is_cut_off {
            for client in &self.connections.all() {
                client
                    .outbox
                    .close_for(&CloseCause::DiskStalled, CLOSE_REASON);
            }
        }

        if is_new && let Some(shard) = shard {
            let mut refused = VecDeque::new();
            self.shards[shard].mailbox.post_with(|waiting| {
                (refused, *waiting) = waiting
                    .drain(..)
                    .partition(|posted| is_refusable(&posted.event));
            });
            refused
                .into_iter()
                .for_each(|posted| self.refuse(disk, shard, *posted.event, &mut ready));
            for client in &self.connections.all() {
                let event = stall(disk, Some(shard), lasted_ms).connection_event();
                self.post(Message::Connection(client.id, event), &mut ready);
            }
        }
        self.run(ready);
    }

    /// Responds to a request with an error on behalf of a shard whose disk has stalled.
    pub(super) fn refuse(
        &self,
        disk: usize,
        shard: usize,
        request: ShardEvent,
        ready: &mut ReadyQueue<S>,
    ) {
        let mut effects = Effects::default();
        let mut cx = Cx {
            now: self.clock.now(),
            store: &mut self.store.clone(),
            compressors: &self.compressors,
            effects: &mut effects,
            traces: &mut Traces::default(),
        };
        stall(disk, Some(shard), 0).refuse(&mut cx, &self.config, request);
        effects
            .drain()
            .for_each(|effect| self.perform(effect, None, ready));
    }

    /// Tells whether this node's metadata disk has stalled while the rest of the quorum can still
    /// change the metadata. The node must then not respond to clients, since it could send them to
    /// former leaders.
    pub(super) fn has_stale_metadata(&self) -> bool {
        self.watchdog.is_controller_stuck() && {
            let published = self.published();
            published.leader_id != self.config.node_id || published.image.controllers().count() >= 3
        }
    }
}

/// Builds the report that log directory number `disk` has been unresponsive for `lasted_ms`.
/// `shard` is the shard blocked on it, if any.
fn stall(disk: usize, shard: Option<usize>, lasted_ms: i64) -> Stall {
    Stall::new(
        LogDirId(disk as u16),
        shard.map(|shard| ShardId(shard as u16)),
        lasted_ms,
    )
}
