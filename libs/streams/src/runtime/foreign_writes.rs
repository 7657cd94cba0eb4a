//! [`ForeignWriteCheck`]: notices the delayed writes that no fence has kept out of a changelog.
//!
//! A changelog partition has one writer. Without transactions it has no markers either, so it ends
//! at the restored offset plus the number of records that the task has written since. Any further
//! record is in the changelog but not in the store, and the next restoration would apply it.

use std::collections::BTreeMap;

use ottla_base::time::Instant;

use super::admin::{Call, Partition};
use super::assigned::AssignedTask;
use super::{Event, StreamThread};
use crate::task::Task;
use crate::{ErrorKind, Result, TaskId};

/// The end of a changelog is requested after this time without a write.
const IDLE_MS: i64 = 30_000;

/// The expected and the actual ends of the running tasks' changelogs. Empty with transactions.
#[derive(Clone, Default)]
pub(super) struct ForeignWriteCheck(BTreeMap<Partition, ChangelogEnd>);

/// The end offset of one changelog partition, as its task counts it and as the broker reports it.
#[derive(Clone)]
struct ChangelogEnd {
    task: TaskId,
    expected: i64,
    seen: i64,
    seen_at: Instant,
    ask: Call,
}

impl ForeignWriteCheck {
    /// Begins to count the changelog records of a task that has just been restored.
    pub fn watch(&mut self, now: Instant, task: &Task) {
        for (id, store) in &task.stores {
            if !task.plan.settings.is_exactly_once
                && let Some(topic) = &task.plan.changelogs[*id]
                && let Some(&expected) = store.checkpoint.offsets.get(&task.id.partition)
            {
                let end = ChangelogEnd {
                    task: task.id,
                    expected,
                    seen: expected,
                    seen_at: now,
                    ask: Call::default(),
                };
                self.0.insert((topic.clone(), task.id.partition), end);
            }
        }
    }

    /// Counts the record of an acknowledged fence, unless an earlier owner has written it.
    pub fn count_fence(&mut self, partition: &Partition, offset: i64) {
        if let Some(end) = self.0.get_mut(partition) {
            end.expected += i64::from(!(0..end.expected).contains(&offset));
        }
    }

    /// Counts acknowledged records, of which the last has `last_offset`.
    pub fn count_records(&mut self, now: Instant, partition: &Partition, count: usize, last_offset: i64) {
        if let Some(end) = self.0.get_mut(partition) {
            end.expected += count as i64;
            (end.seen, end.seen_at, end.ask) = (end.seen.max(last_offset + 1), now, Call::default());
        }
    }
}

impl StreamThread {
    /// Reports the changelogs that are longer than their tasks have made them.
    pub(super) fn check_foreign_writes(&mut self) -> Result {
        let now = self.now.monotonic;
        // Further records could otherwise be this thread's own, or its successor's.
        let is_conclusive = self.writer.is_acknowledged() && self.member.has_lease(now);
        let ends = &mut self.writer.foreign_writes.0;
        ends.retain(|_, end| self.tasks.get(&end.task).is_some_and(AssignedTask::is_running));
        for (partition, end) in ends {
            if now.ms_since(end.seen_at) >= IDLE_MS
                && let Some((_, offset)) =
                    self.admin.high_watermarks(&mut end.ask, std::slice::from_ref(partition))?.pop()
            {
                (end.seen, end.seen_at) = (end.seen.max(offset), now);
            }
            if is_conclusive && end.seen > end.expected {
                let ((topic, index), seen) = (partition, end.seen);
                self.events.push(Event::Skipped(ErrorKind::Cluster.because(format!(
                    "{topic}-{index} has records of another writer before offset {seen}, probably of a \
                     replaced instance. A store that is restored from it may get older values"
                ))));
                end.expected = seen;
            }
        }
        Ok(())
    }
}
