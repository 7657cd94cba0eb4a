//! [`Journal`]: the group commit of one log directory, with `ottla.log.sync=journal`.
//!
//! Shards append to their segments, and then send the new bytes here. All that arrives during one
//! sync shares the next. A partition that has gathered many bytes has its own segment synced
//! instead, beside that commit. The journal's maintenance syncs separately, in the background.

use std::collections::VecDeque;

use ottla_base::ids::{LogDirId, ShardId, TopicIdPartition};
use ottla_base::small_map::SmallMap;
use ottla_base::time::Instant;
use ottla_base::tree::BTreeMap;
use ottla_log::journal::{self, Append, Writer};
use ottla_log::{LogStore, StoreError};
use ottla_planted::Mutation;

use super::{Message, ShardEvent, log_dirs};
use crate::config::BrokerConfig;
use crate::machine::{Cx, Effect, Machine, SyncCompletion, SyncOutcome, SyncTarget, Waiter};

/// The most syncs of one journal that run at a time, apart from its maintenance: a commit, a step
/// of the file's growth, and those of segments.
pub const SYNCS_MAX: usize = 2 + SEGMENT_SYNCS_MAX;
const SEGMENT_SYNCS_MAX: usize = 4;
/// More bytes of one partition take longer to write twice than their segment takes to sync.
const JOURNALED_BYTES_MAX: u64 = 64 << 10;
/// The pause after the disk has had no room for the file.
const RETRY_MS: i64 = 600_000;

/// The file is made anew after this time, since it has copies of records that may be deleted.
pub(super) const JOURNAL_AGE_MS: i64 = 86_400_000;

/// The tokens of the syncs. Those of segments follow.
const COMMIT: u64 = 0;
const GROWTH: u64 = 1;

/// An input of a log directory's journal: requests from shards, or the result of a sync.
#[derive(Clone, Debug)]
pub enum JournalEvent<S: LogStore> {
    Requests(Vec<JournalRequest<S>>),
    /// The sync with this token has ended.
    Synced(u64, SyncOutcome),
    UpkeepSynced(SyncOutcome),
    /// The file is to be removed. The next request creates another.
    Renew,
}

/// A shard's request to a log directory's journal, the shared file that makes many appends durable
/// with one sync. It either adds one append, or invalidates a partition's earlier entries.
#[derive(Clone, Debug)]
pub struct JournalRequest<S: LogStore> {
    pub(super) partition: TopicIdPartition,
    pub(super) append: Option<Append<S>>,
    pub(super) shard: ShardId,
    pub(super) token: u64,
}

/// The tokens of the requests that one sync completes, by shard.
type Tokens = SmallMap<ShardId, Vec<u64>>;

/// The journal of one log directory. Appends to many segments are also written to this one file, so
/// that a single sync makes them all durable (group commit).
#[derive(Clone, Debug)]
pub struct Journal<S: LogStore> {
    log_dir: LogDirId,
    dir: String,
    bytes: u64,
    salt: u64,
    writer: Option<Writer<S::File>>,
    /// Whether the file's creation, or a step of its growth, is being synced.
    is_growing: bool,
    maintenance: Maintenance,
    renewal: Renewal,
    /// The segments that have entries in the current half.
    segments: BTreeMap<TopicIdPartition, S::File>,
    /// The segments with entries in the journal's other half, until they are synced.
    older_segments: Vec<S::File>,
    queues: BTreeMap<TopicIdPartition, Queue<S>>,
    /// The requests that the running commit completes.
    committing: Tokens,
    /// The running syncs of segments, by their tokens. The partition's later requests wait, since
    /// an entry has to continue what is durable.
    segment_syncs: SmallMap<u64, (TopicIdPartition, Tokens)>,
    last_token: u64,
    failure: Option<String>,
}

/// The waiting requests of one partition.
#[derive(Clone, Debug)]
struct Queue<S: LogStore> {
    requests: VecDeque<JournalRequest<S>>,
    bytes: u64,
}

/// The stage of the background work that reclaims the journal's space. The file's two halves are
/// written in turn, and the idle half is erased for reuse.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Maintenance {
    /// The first request from this time on creates the file.
    Absent(Instant),
    /// The other half is free.
    Done,
    SyncingSegments,
    Erasing,
    /// The disk has had no room for the file's growth, or for an overwrite. The next commit syncs
    /// all segments, and is complete once the journal is removed.
    Full,
    Removing,
}

/// The stage of removing an old file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Renewal {
    None,
    /// It waits for the file's running syncs.
    Due,
    /// It takes the place of a commit.
    Running,
}

impl<S: LogStore> Queue<S> {
    /// Takes the first request, whose token goes to those of the sync that will complete it.
    fn pop(&mut self, tokens: &mut Tokens) -> Option<Append<S>> {
        let request = self.requests.pop_front()?;
        tokens.or_default(request.shard).push(request.token);
        let append = request.append?;
        self.bytes = self.bytes.saturating_sub(append.size);
        Some(append)
    }

    /// Returns the bytes of the first request; `None` if there is none.
    fn next_size(&self) -> Option<u64> {
        let append = &self.requests.front()?.append;
        Some(append.as_ref().map_or(0, |append| append.size))
    }

    /// Tells whether the next requests are appends of more than `bytes_max`.
    fn is_large(&self, bytes_max: u64) -> bool {
        self.bytes > bytes_max && self.next_size() > Some(0)
    }
}

impl<S: LogStore> Journal<S> {
    /// Sets up the write-ahead journal of the log directory `dir`, without creating its file yet.
    /// `salt` is mixed into the file's frame headers, so that record data cannot be mistaken for a
    /// frame.
    pub(super) fn new(config: &BrokerConfig, log_dir: LogDirId, dir: &str, salt: u64) -> Self {
        Self {
            log_dir,
            dir: dir.to_owned(),
            bytes: config.ottla_log_journal_bytes.unsigned_abs(),
            salt,
            writer: None,
            is_growing: false,
            maintenance: Maintenance::Absent(Instant(0)),
            renewal: Renewal::None,
            segments: BTreeMap::new(),
            older_segments: Vec::new(),
            queues: BTreeMap::new(),
            committing: Tokens::new(),
            segment_syncs: SmallMap::new(),
            last_token: GROWTH,
            failure: None,
        }
    }

    /// Handles new requests or a finished sync, and then begins the syncs that may begin.
    fn try_handle(&mut self, cx: &mut Cx<'_, S>, event: JournalEvent<S>) -> Result<(), StoreError> {
        match event {
            JournalEvent::Requests(requests) => requests.into_iter().for_each(|it| self.queue(it)),
            JournalEvent::Synced(_, SyncOutcome::Failed(reason))
            | JournalEvent::UpkeepSynced(SyncOutcome::Failed(reason)) => {
                return Err(StoreError::Io(reason));
            }
            _ if self.failure.is_some() => {}
            JournalEvent::Synced(COMMIT, _) if self.maintenance == Maintenance::Removing => {
                self.remove(cx)?;
                let directory = SyncTarget::Directory(self.dir.clone());
                self.request_sync(cx, COMMIT, vec![directory]);
            }
            JournalEvent::Synced(COMMIT, done) => {
                if self.renewal == Renewal::Running {
                    self.renewal = Renewal::None;
                }
                complete(cx, std::mem::take(&mut self.committing), &done);
            }
            JournalEvent::Synced(GROWTH, _) => {
                self.is_growing = false;
                self.maintain(cx, Self::grown)?;
            }
            JournalEvent::Synced(token, done) => {
                if let Some((_, tokens)) = self.segment_syncs.remove(&token) {
                    complete(cx, tokens, &done);
                }
            }
            JournalEvent::UpkeepSynced(_) => self.maintain(cx, Self::reclaim)?,
            JournalEvent::Renew if self.writer.is_some() => self.renewal = Renewal::Due,
            JournalEvent::Renew => {}
        }
        if self.failure.is_some() {
            return Ok(());
        }

        let is_at_rest =
            self.committing.is_empty() && !self.is_growing && self.maintenance == Maintenance::Done;
        if self.renewal == Renewal::Due && is_at_rest {
            self.renewal = Renewal::Running;
            self.writer = None;
            let segments = self.begin_removal();
            self.request_sync(cx, COMMIT, segments);
        }

        if self.queues.is_empty() {
            return Ok(());
        }
        self.sync_large_queues(cx);
        if self.committing.is_empty() && self.renewal != Renewal::Running {
            self.commit(cx)?;
        }
        Ok(())
    }

    /// Returns the segments that have to be synced before the file is removed.
    fn begin_removal(&mut self) -> Vec<SyncTarget<S>> {
        self.maintenance = Maintenance::Removing;
        let segments = std::mem::take(&mut self.segments).into_values();
        let segments = segments.chain(self.older_segments.drain(..));
        segments.map(SyncTarget::File).collect()
    }

    fn queue(&mut self, request: JournalRequest<S>) {
        let queue = self
            .queues
            .entry(request.partition)
            .or_insert_with(|| Queue {
                requests: VecDeque::new(),
                bytes: 0,
            });
        let size = request.append.as_ref().map_or(0, |append| append.size);
        queue.bytes = queue.bytes.saturating_add(size);
        queue.requests.push_back(request);
    }

    /// Returns the most bytes of one partition that go into a commit.
    fn journaled_bytes_max(&self) -> u64 {
        let of_file = self.writer.as_ref().map(Writer::entry_bytes_max);
        of_file.unwrap_or(u64::MAX).min(JOURNALED_BYTES_MAX)
    }

    fn is_being_synced(&self, id: TopicIdPartition) -> bool {
        self.segment_syncs.values().any(|(other, _)| *other == id)
    }

    /// Begins to sync the segments of the partitions with the most bytes, if those are many.
    fn sync_large_queues(&mut self, cx: &mut Cx<'_, S>) {
        let bytes_max = self.journaled_bytes_max();
        while self.segment_syncs.len() < SEGMENT_SYNCS_MAX {
            let queues = self.queues.iter();
            let large =
                queues.filter(|(id, it)| it.is_large(bytes_max) && !self.is_being_synced(**id));
            let Some((&id, _)) = large.max_by_key(|(_, queue)| queue.bytes) else {
                return;
            };
            self.sync_segment(cx, id);
        }
    }

    /// Begins to sync a partition's segment, for its appends up to the next release.
    fn sync_segment(&mut self, cx: &mut Cx<'_, S>, id: TopicIdPartition) {
        let Some(queue) = self.queues.get_mut(&id) else {
            return;
        };
        let mut tokens = Tokens::new();
        let mut targets = Vec::new();
        while queue.next_size() > Some(0) {
            targets.extend(queue.pop(&mut tokens).map(|it| SyncTarget::File(it.file)));
        }
        if queue.requests.is_empty() {
            self.queues.remove(&id);
        }

        self.last_token = self.last_token.saturating_add(1);
        self.segment_syncs.insert(self.last_token, (id, tokens));
        self.request_sync(cx, self.last_token, targets);
    }

    /// Starts a group commit: writes the queued appends as one frame, and begins its sync. Appends
    /// that do not fit wait until the file has grown, or its other half can be reused.
    fn commit(&mut self, cx: &mut Cx<'_, S>) -> Result<(), StoreError> {
        let bytes_max = self.journaled_bytes_max();
        let mut queues = std::mem::take(&mut self.queues);
        let mut targets = Vec::new();
        let mut added = Ok(true);
        for (id, queue) in &mut queues {
            while added == Ok(true)
                && !queue.requests.is_empty()
                && !queue.is_large(bytes_max)
                && !self.is_being_synced(*id)
            {
                added = self.add_to_commit(cx, *id, queue, &mut targets);
            }
        }
        queues.retain(|_, queue| !queue.requests.is_empty());
        self.queues = queues;
        if added? && self.committing.is_empty() {
            return Ok(());
        }

        if let Some(writer) = &mut self.writer {
            match writer.write(cx.store) {
                Ok(true) => targets.push(SyncTarget::File(writer.file().clone())),
                Ok(false) => {}
                Err(StoreError::NoSpace) => self.give_up_file(),
                Err(error) => return Err(error),
            }
        }
        self.maintain(cx, Self::grow)?;

        if self.committing.is_empty() {
            // Requests that waited for the file's growth now go without the file.
            return if self.writer.is_none() {
                self.commit(cx)
            } else {
                Ok(())
            };
        }
        if self.maintenance == Maintenance::Full {
            targets.extend(self.begin_removal());
        }
        self.request_sync(cx, COMMIT, targets);
        Ok(())
    }

    /// Moves a queue's first request into the commit: as an entry, or without a journal's file as a
    /// further sync target. Returns false if the file has no room for it yet.
    fn add_to_commit(
        &mut self,
        cx: &mut Cx<'_, S>,
        id: TopicIdPartition,
        queue: &mut Queue<S>,
        targets: &mut Vec<SyncTarget<S>>,
    ) -> Result<bool, StoreError> {
        let size = queue.next_size().unwrap_or(0);
        if self
            .writer
            .as_ref()
            .is_some_and(|writer| !writer.has_room(size))
        {
            // The other half must be erased, and the frame empty: with entries from this half it
            // could outgrow that one.
            if self.maintenance != Maintenance::Done || !self.committing.is_empty() {
                return Ok(false);
            }
            self.switch_halves(cx);
        }
        if self
            .writer
            .as_ref()
            .is_some_and(|writer| !writer.is_prepared(size))
        {
            return Ok(false);
        }

        let append = queue.pop(&mut self.committing);
        let added = match &mut self.writer {
            Some(writer) => writer.add(cx.store, id, append.as_ref()),
            None => Err(StoreError::NotFound),
        };
        let segment = append.map(|append| append.file);
        match added {
            Ok(()) => self.segments.extend(segment.map(|file| (id, file))),
            // The segment may also have been deleted or truncated while the append waited here.
            Err(StoreError::NotFound) => targets.extend(segment.map(SyncTarget::File)),
            Err(error) => return Err(error),
        }
        Ok(true)
    }

    /// Goes on in the other half, and begins to sync the segments that have entries in this one.
    fn switch_halves(&mut self, cx: &mut Cx<'_, S>) {
        self.writer.iter_mut().for_each(Writer::switch_halves);
        self.maintenance = Maintenance::SyncingSegments;
        self.older_segments = std::mem::take(&mut self.segments).into_values().collect();

        let mut targets = Vec::from_iter(self.older_segments.iter().cloned().map(SyncTarget::File));
        if cx.traces.planted().is(Mutation::JournalReusedEarly) {
            targets.clear();
        }
        self.request_upkeep_sync(cx, targets);
    }

    /// Runs a step of work on the journal's file. Stops using the file if the disk is full.
    fn maintain(
        &mut self,
        cx: &mut Cx<'_, S>,
        step: fn(&mut Self, &mut Cx<'_, S>) -> Result<(), StoreError>,
    ) -> Result<(), StoreError> {
        match step(self, cx) {
            Err(StoreError::NoSpace) => {
                self.give_up_file();
                Ok(())
            }
            // A clean stop has removed the file.
            Err(StoreError::NotFound) if self.queues.is_empty() && self.committing.is_empty() => {
                Ok(())
            }
            stepped => stepped,
        }
    }

    fn give_up_file(&mut self) {
        self.writer = None;
        self.maintenance = Maintenance::Full;
    }

    /// Creates the file or extends it, if that is due.
    fn grow(&mut self, cx: &mut Cx<'_, S>) -> Result<(), StoreError> {
        let targets = match (&self.writer, self.maintenance) {
            _ if self.is_growing => return Ok(()),
            (Some(writer), _) if writer.grow(cx.store)? => {
                vec![SyncTarget::File(writer.file().clone())]
            }
            (None, Maintenance::Absent(from)) if from <= cx.now.monotonic => {
                let writer = Writer::create(cx.store, &self.dir, self.bytes, self.salt)?;
                let file = SyncTarget::File(writer.file().clone());
                self.writer = Some(writer);
                self.maintenance = Maintenance::Done;
                vec![file, SyncTarget::Directory(self.dir.clone())]
            }
            _ => return Ok(()),
        };
        self.is_growing = true;
        self.request_sync(cx, GROWTH, targets);
        Ok(())
    }

    fn grown(&mut self, cx: &mut Cx<'_, S>) -> Result<(), StoreError> {
        let Some(writer) = &mut self.writer else {
            return Ok(());
        };
        writer.grown(cx.store)?;
        self.grow(cx)
    }

    /// Takes the next step in reclaiming the other half, after the sync of the last.
    fn reclaim(&mut self, cx: &mut Cx<'_, S>) -> Result<(), StoreError> {
        let Some(writer) = &self.writer else {
            return Ok(());
        };
        if self.maintenance != Maintenance::SyncingSegments {
            self.maintenance = Maintenance::Done;
            return Ok(());
        }

        self.older_segments.clear();
        writer.erase_other_half(cx.store)?;
        self.maintenance = Maintenance::Erasing;
        self.request_upkeep_sync(cx, vec![SyncTarget::File(writer.file().clone())]);
        Ok(())
    }

    /// Deletes the file. If the disk is full, segments are synced individually until it is
    /// recreated, which is tried after `RETRY_MS`.
    fn remove(&mut self, cx: &mut Cx<'_, S>) -> Result<(), StoreError> {
        if self.renewal == Renewal::Running {
            self.maintenance = Maintenance::Absent(cx.now.monotonic);
        } else {
            self.maintenance = Maintenance::Absent(cx.now.monotonic.plus_ms(RETRY_MS));
            let sentence = format!(
                "{} has no room for its journal, so each segment is synced by itself",
                self.dir
            );
            cx.effects.push(Effect::Warn(sentence));
        }
        log_dirs::remove_journal(cx.store, &self.dir)
    }

    /// Asks for a sync that appends wait for.
    fn request_sync(&self, cx: &mut Cx<'_, S>, token: u64, targets: Vec<SyncTarget<S>>) {
        let waiter = Waiter::Journal(self.log_dir);
        let then = SyncCompletion { waiter, token };
        cx.effects.push(Effect::Sync { targets, then });
    }

    fn request_upkeep_sync(&self, cx: &mut Cx<'_, S>, targets: Vec<SyncTarget<S>>) {
        let waiter = Waiter::JournalUpkeep(self.log_dir);
        let then = SyncCompletion { waiter, token: 0 };
        cx.effects.push(Effect::Sync { targets, then });
    }
}

impl<S: LogStore> Machine<S> for Journal<S> {
    type Event = JournalEvent<S>;

    fn handle(&mut self, cx: &mut Cx<'_, S>, event: JournalEvent<S>) {
        if let Err(error) = self.try_handle(cx, event) {
            let reason = self
                .failure
                .get_or_insert_with(|| format!("{}: {error}", journal::path(&self.dir)));
            log_dirs::refused(cx, self.log_dir, &StoreError::Io(reason.clone()));
        }

        if let Some(reason) = &self.failure {
            let failed = SyncOutcome::Failed(reason.clone());
            let mut tokens = std::mem::take(&mut self.committing);
            for mut queue in std::mem::take(&mut self.queues).into_values() {
                while !queue.requests.is_empty() {
                    queue.pop(&mut tokens);
                }
            }
            complete(cx, tokens, &failed);
            for (_, (_, tokens)) in std::mem::take(&mut self.segment_syncs) {
                complete(cx, tokens, &failed);
            }
        }
    }

    fn deadline(&self) -> Option<Instant> {
        None
    }
}

/// Tells each shard the outcome of its requests, in one event.
fn complete<S: LogStore>(cx: &mut Cx<'_, S>, tokens: Tokens, outcome: &SyncOutcome) {
    for (shard, tokens) in tokens {
        let outcome = outcome.clone();
        cx.effects.tell(Message::Shard(
            shard,
            ShardEvent::Synced { tokens, outcome },
        ));
    }
}
