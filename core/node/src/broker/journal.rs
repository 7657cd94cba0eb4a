//! [`Journal`]: the group commit of one log directory, with `ottla.log.sync=journal`.
//!
//! Shards append to their segments, and then send the new bytes here. All that arrives during one
//! sync shares the next. An append that is large, or comes before the journal's file is ready, has
//! its own segment synced instead. The journal's maintenance syncs separately, in the background.

use std::collections::VecDeque;

use ottla_base::ids::{LogDirId, TopicIdPartition};
use ottla_base::planted::Mutation;
use ottla_base::time::Instant;
use ottla_base::tree::BTreeMap;
use ottla_log::journal::{self, Append, Writer};
use ottla_log::{LogStore, StoreError};

use super::{log_dirs, router};
use crate::config::BrokerConfig;
use crate::machine::{Cx, Effect, Machine, SyncCompletion, SyncOutcome, SyncTarget, Waiter};

/// The pause after the disk has had no room for the file.
const RETRY_MS: i64 = 600_000;

/// An input of a log directory's journal, the write-ahead log that lets many appends share one disk
/// sync. It is either requests from shards or the result of a sync.
#[derive(Clone, Debug)]
pub enum JournalEvent<S: LogStore> {
    Requests(Vec<JournalRequest<S>>),
    Committed(SyncOutcome),
    UpkeepSynced(SyncOutcome),
}

/// A shard's request to a log directory's journal, the shared file that makes many appends durable
/// with one sync. It either adds one append, or invalidates a partition's earlier entries.
#[derive(Clone, Debug)]
pub struct JournalRequest<S: LogStore> {
    pub(super) partition: TopicIdPartition,
    pub(super) append: Option<Append<S>>,
    pub(super) then: SyncCompletion,
}

/// The journal of one log directory. Appends to many segments are also written to this one file, so
/// that a single sync makes them all durable (group commit).
#[derive(Clone, Debug)]
pub struct Journal<S: LogStore> {
    log_dir: LogDirId,
    dir: String,
    bytes: u64,
    salt: u64,
    writer: Option<Writer<S::File>>,
    maintenance: Maintenance,
    /// The segments that have entries in the current half.
    segments: BTreeMap<TopicIdPartition, S::File>,
    /// The segments with entries in the journal's other half, until they are synced.
    older_segments: Vec<S::File>,
    queue: VecDeque<JournalRequest<S>>,
    /// The requests that the running sync completes.
    committing: Vec<SyncCompletion>,
    failure: Option<String>,
}

/// The stage of the background work on a log directory's write-ahead journal: creating its file, or
/// reclaiming space. The file's two halves are written in turn, and the idle half is erased for
/// reuse.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Maintenance {
    /// The first request from this time on creates the file.
    Absent(Instant),
    Growing,
    /// The other half is free.
    Done,
    SyncingSegments,
    Erasing,
    /// A copy-on-write file system has had no room for an overwrite. The next commit syncs all
    /// segments, and is complete once the journal is removed.
    Full,
    Removing,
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
            maintenance: Maintenance::Absent(Instant(0)),
            segments: BTreeMap::new(),
            older_segments: Vec::new(),
            queue: VecDeque::new(),
            committing: Vec::new(),
            failure: None,
        }
    }

    /// Handles an event of the log directory's write-ahead journal: new requests to make appends
    /// durable, or a finished fsync. Then commits the queued requests as a group, unless a commit
    /// is in progress.
    fn try_handle(&mut self, cx: &mut Cx<'_, S>, event: JournalEvent<S>) -> Result<(), StoreError> {
        match event {
            JournalEvent::Requests(requests) => self.queue.extend(requests),
            JournalEvent::Committed(SyncOutcome::Failed(reason))
            | JournalEvent::UpkeepSynced(SyncOutcome::Failed(reason)) => {
                return Err(StoreError::Io(reason));
            }
            JournalEvent::Committed(_) if self.maintenance == Maintenance::Removing => {
                self.remove(cx)?;
                request_sync(
                    cx,
                    Waiter::Journal(self.log_dir),
                    vec![SyncTarget::Directory(self.dir.clone())],
                );
            }
            JournalEvent::Committed(_) => {
                self.committing
                    .drain(..)
                    .for_each(|then| cx.effects.tell(router::synced(then, SyncOutcome::Done)));
            }
            JournalEvent::UpkeepSynced(_) if self.failure.is_some() || self.writer.is_none() => {}
            JournalEvent::UpkeepSynced(_) => self.continue_maintenance(cx)?,
        }

        if self.failure.is_some() || self.queue.is_empty() || !self.committing.is_empty() {
            return Ok(());
        }
        if matches!(self.maintenance, Maintenance::Absent(from) if from <= cx.now.monotonic) {
            self.continue_maintenance(cx)?;
        }
        self.commit(cx)
    }

    /// Starts a group commit: writes the queued appends to the log directory's write-ahead journal,
    /// and begins a sync. The journal file's two halves are filled in turn. Appends that do not fit
    /// wait until the other half can be reused.
    fn commit(&mut self, cx: &mut Cx<'_, S>) -> Result<(), StoreError> {
        let mut writer = if self.maintenance != Maintenance::Growing {
            self.writer.as_mut()
        } else {
            None
        };
        let mut targets = Vec::new();

        while let Some(JournalRequest {
            partition,
            append,
            then,
        }) = self.queue.front()
        {
            let size = append.as_ref().map_or(0, |append| append.size);
            let segment = append.as_ref().map(|append| append.file.clone());
            if let Some(writer) = writer.as_mut().filter(|writer| writer.accepts(size)) {
                if !writer.has_room(size) {
                    // The other half must be erased, and the frame empty: with entries from this
                    // half it could outgrow that one.
                    if self.maintenance != Maintenance::Done || !self.committing.is_empty() {
                        break;
                    }

                    writer.switch_halves();
                    self.maintenance = Maintenance::SyncingSegments;
                    self.older_segments =
                        std::mem::take(&mut self.segments).into_values().collect();

                    let targets = if cx.traces.planted().is(Mutation::JournalReusedEarly) {
                        Vec::new()
                    } else {
                        let segments = self.older_segments.iter().cloned();
                        segments.map(SyncTarget::File).collect()
                    };
                    request_sync(cx, Waiter::JournalUpkeep(self.log_dir), targets);
                }

                match writer.add(cx.store, *partition, append.as_ref()) {
                    // The segment was deleted or truncated while the append waited here.
                    Err(StoreError::NotFound) => targets.extend(segment.map(SyncTarget::File)),
                    added => added
                        .map(|()| self.segments.extend(segment.map(|file| (*partition, file))))?,
                }
            } else {
                targets.extend(segment.map(SyncTarget::File));
            }
            self.committing.push(*then);
            self.queue.pop_front();
        }

        if let Some(writer) = writer {
            match writer.write(cx.store) {
                Err(StoreError::NoSpace) => {
                    self.writer = None;
                    self.maintenance = Maintenance::Full;
                }
                Err(error) => return Err(error),
                Ok(true) => targets.push(SyncTarget::File(writer.file().clone())),
                Ok(false) => {}
            }
        }

        if self.maintenance == Maintenance::Full {
            let segments = std::mem::take(&mut self.segments)
                .into_values()
                .chain(self.older_segments.drain(..));
            targets.extend(segments.map(SyncTarget::File));
            self.maintenance = Maintenance::Removing;
        }

        if !self.committing.is_empty() {
            request_sync(cx, Waiter::Journal(self.log_dir), targets);
        }
        Ok(())
    }

    /// Runs the next step of maintenance on the journal file, such as growing it. Stops using the
    /// journal if the disk is full.
    fn continue_maintenance(&mut self, cx: &mut Cx<'_, S>) -> Result<(), StoreError> {
        match self.step_maintenance(cx) {
            Err(StoreError::NoSpace) if self.maintenance == Maintenance::Growing => self.remove(cx),
            Err(StoreError::NoSpace) => {
                self.writer = None;
                self.maintenance = Maintenance::Full;
                Ok(())
            }
            // A clean stop has removed the file.
            Err(StoreError::NotFound) if self.queue.is_empty() => Ok(()),
            stepped => stepped,
        }
    }

    /// Deletes the log directory's write-ahead journal because the disk is full, and logs a
    /// warning. Segments are synced individually until the journal is recreated, which is tried
    /// after `RETRY_MS`.
    fn remove(&mut self, cx: &mut Cx<'_, S>) -> Result<(), StoreError> {
        self.writer = None;
        self.maintenance = Maintenance::Absent(cx.now.monotonic.plus_ms(RETRY_MS));
        let sentence = format!(
            "{} has no room for its journal, so each segment is synced by itself",
            self.dir
        );
        cx.effects.push(Effect::Warn(sentence));
        log_dirs::remove_journal(cx.store, &self.dir)
    }

    /// Takes the next step, if any, in preparing space in the write-ahead journal, and requests a
    /// sync. The steps are creating the file, preallocating it, and erasing the idle one of its two
    /// alternating halves for reuse.
    fn step_maintenance(&mut self, cx: &mut Cx<'_, S>) -> Result<(), StoreError> {
        let mut targets = Vec::new();
        match (self.maintenance, &self.writer) {
            (_, None) => {
                self.maintenance = Maintenance::Growing;
                self.writer = Some(Writer::create(cx.store, &self.dir, self.bytes, self.salt)?);
                targets.push(SyncTarget::Directory(self.dir.clone()));
            }
            (Maintenance::Growing, Some(writer)) if writer.grow(cx.store)? => {}
            (Maintenance::SyncingSegments, Some(writer)) => {
                self.older_segments.clear();
                writer.erase_other_half(cx.store)?;
                self.maintenance = Maintenance::Erasing;
            }
            _ => {
                self.maintenance = Maintenance::Done;
                return Ok(());
            }
        }

        targets.extend(
            self.writer
                .iter()
                .map(|writer| SyncTarget::File(writer.file().clone())),
        );
        request_sync(cx, Waiter::JournalUpkeep(self.log_dir), targets);
        Ok(())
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
            for then in self
                .committing
                .drain(..)
                .chain(self.queue.drain(..).map(|request| request.then))
            {
                cx.effects
                    .tell(router::synced(then, SyncOutcome::Failed(reason.clone())));
            }
        }
    }

    fn deadline(&self) -> Option<Instant> {
        None
    }
}

/// Asks for `targets` to be flushed to disk, without blocking. The result is sent to `waiter`
/// later.
fn request_sync<S: LogStore>(cx: &mut Cx<'_, S>, waiter: Waiter, targets: Vec<SyncTarget<S>>) {
    cx.effects.push(Effect::Sync {
        targets,
        then: SyncCompletion { waiter, token: 0 },
    });
}
