//! A shard's requests to the journals of its log directories.

use ottla_base::ids::{LogDirId, TopicIdPartition};
use ottla_log::LogStore;
use ottla_log::journal::Append;

use super::{Shard, SyncPurpose};
use crate::broker::Message;
use crate::broker::journal::{JOURNAL_AGE_MS, JournalEvent, JournalRequest};
use crate::machine::Cx;
use crate::partition::Partition;

impl<S: LogStore> Shard<S> {
    /// Queues `append` to be made durable in the journal, the write-ahead log that a log
    /// directory's partitions share. Passing `None` instead invalidates the partition's earlier
    /// journal entries, so that its segments may be truncated or rewritten.
    pub(super) fn queue_journal_request(
        &mut self,
        log_dir: LogDirId,
        partition: TopicIdPartition,
        append: Option<Append<S>>,
        purpose: SyncPurpose,
    ) {
        let token = self.register_sync(purpose).token;
        self.journal_requests
            .or_default(log_dir)
            .push(JournalRequest {
                partition,
                append,
                shard: self.id,
                token,
            });
    }

    /// Has the node's journals renewed when that is due. The first shard does it for all.
    pub(super) fn renew_old_journals(&mut self, cx: &mut Cx<'_, S>) {
        if self.id.0 != 0 || self.periodic.journals > cx.now.monotonic {
            return;
        }
        self.periodic.journals = cx.now.monotonic.plus_ms(JOURNAL_AGE_MS);
        for (log_dir, _) in (0..).map(LogDirId).zip(&self.config.log_dirs) {
            cx.effects
                .tell(Message::Journal(log_dir, JournalEvent::Renew));
        }
    }

    /// Sends the journal requests that were queued while handling the current event. They go
    /// together, so that they share one sync to disk.
    pub(super) fn send_journal_requests(&mut self, cx: &mut Cx<'_, S>) {
        for (log_dir, requests) in std::mem::take(&mut self.journal_requests) {
            cx.effects
                .tell(Message::Journal(log_dir, JournalEvent::Requests(requests)));
        }
    }

    /// Marks a removed replica's running disk syncs as abandoned, and invalidates its entries in
    /// the write-ahead journal. Otherwise they could be attributed to a later replica of the same
    /// partition.
    pub(super) fn abandon_syncs(&mut self, partition: &Partition<S>) {
        let id = partition.id();
        for purpose in self.syncs.values_mut() {
            match *purpose {
                SyncPurpose::Flush(flush) if flush.partition == id => {}
                SyncPurpose::Rest(flush) if flush.partition == id => self.rests -= 1,
                SyncPurpose::Journaled(journaled, _) if journaled == id => {}
                _ => continue,
            }
            *purpose = SyncPurpose::Abandoned(id);
        }

        if partition.journaled_segment().is_some() {
            self.queue_journal_request(partition.log_dir(), id, None, SyncPurpose::Abandoned(id));
        }
    }

    /// Tells whether a disk sync is still running for a replica of partition `id` that this shard
    /// has since removed.
    pub(super) fn has_abandoned_syncs(&self, id: TopicIdPartition) -> bool {
        self.syncs
            .values()
            .any(|purpose| matches!(purpose, SyncPurpose::Abandoned(abandoned) if *abandoned == id))
    }
}
