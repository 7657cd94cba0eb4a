//! Stalled shards in a simulated node, where no file operation takes time by itself.

use std::collections::VecDeque;

use ottla_base::ids::{LogDirId, ShardId};
use ottla_base::time::Instant;
use ottla_log::LogStore;

use super::Node;
use crate::broker::stall::{PAUSE_MIN_MS, REPEAT_MS, Stall, is_refusable};
use crate::broker::{Message, ShardEvent};
use crate::machine::Cx;

/// A simulated shard that is blocked on a slow log directory, with the events queued until it
/// resumes.
#[derive(Clone, Debug)]
pub(super) struct StalledShard {
    log_dir: LogDirId,
    since: Instant,
    until: Instant,
    next_report: Instant,
    reported: Option<Stall>,
    waiting: VecDeque<ShardEvent>,
}

impl StalledShard {
    /// Returns when a shard's simulated disk stall next needs attention: either to end it, or to
    /// report again that the shard is stuck.
    pub(super) fn deadline(&self) -> Instant {
        self.until.min(self.next_report)
    }
}

impl<S: LogStore> Node<S> {
    /// Simulates a slow disk: blocks every shard with a replica in `log_dir` until `until`.
    pub fn stall(&mut self, now: Instant, log_dir: LogDirId, until: Instant) {
        let next_report = now.plus_ms(self.config.ottla_log_stall_timeout_ms);
        let stalled = StalledShard {
            log_dir,
            since: now,
            until,
            next_report,
            reported: None,
            waiting: VecDeque::new(),
        };

        for (id, shard) in (0..).map(ShardId).zip(&self.shards) {
            if shard
                .partitions()
                .any(|partition| partition.log_dir() == log_dir)
            {
                self.stalled.or_insert_with(id, || stalled.clone());
            }
        }
    }

    /// Tells whether any shard is blocked on a simulated slow disk.
    pub fn is_stalled(&self) -> bool {
        !self.stalled.is_empty()
    }

    /// Queues an event for a shard that is blocked on a simulated slow disk. Once the stall has
    /// been reported, client requests such as Produce fail at once instead of waiting.
    pub(super) fn queue_or_refuse(&mut self, cx: &mut Cx<'_, S>, id: ShardId, event: ShardEvent) {
        let Some(stalled) = self.stalled.get_mut(&id) else {
            return;
        };
        match stalled.reported {
            Some(stall) if is_refusable(&event) => stall.refuse(cx, &self.config, event),
            _ => stalled.waiting.push_back(event),
        }
    }

    /// Advances the simulated disk stalls, and returns the messages to deliver: the held-back
    /// events of shards whose stall has ended, and periodic reports of stalls that continue.
    pub(super) fn tick_stalls(&mut self, now: Instant) -> VecDeque<Message<S>> {
        let mut messages = VecDeque::new();
        for (id, stalled) in self.stalled.take_if(|_, stalled| stalled.until <= now) {
            let paused_ms = now.ms_since(stalled.since);
            let resumed = (paused_ms >= PAUSE_MIN_MS).then_some(ShardEvent::Resumed { paused_ms });
            messages.extend(
                resumed
                    .into_iter()
                    .chain(stalled.waiting)
                    .map(|event| Message::Shard(id, event)),
            );
        }

        for (id, stalled) in self
            .stalled
            .iter_mut()
            .filter(|(_, stalled)| stalled.next_report <= now)
        {
            let stall = Stall::new(stalled.log_dir, Some(*id), now.ms_since(stalled.since));
            stalled.next_report = now.plus_ms(REPEAT_MS);
            messages.push_back(stall.message());
            if stalled.reported.replace(stall).is_none() {
                messages.extend(
                    stalled
                        .waiting
                        .drain(..)
                        .map(|event| Message::Shard(*id, event)),
                );
                messages.extend(
                    self.connections
                        .keys()
                        .map(|id| Message::Connection(*id, stall.connection_event())),
                );
            }
        }
        messages
    }
}
