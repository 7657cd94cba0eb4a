//! Replays and removes the journals that a start finds, before any log is opened.

use crate::trace::TraceEvent;
use ottla_log::{LogError, LogStore, StoreError, journal, reserve};

use super::LogDirs;
use crate::incidents::IncidentKind;
use crate::machine::{Cx, Effect, SyncCompletion, SyncOutcome, SyncTarget, Waiter};

/// The progress of finishing a log directory's recovery from its journal (write-ahead log) at
/// startup. The restored segments are synced first, and then the journal's removal.
#[derive(Clone, Debug)]
pub(super) struct JournalReplay {
    directory: usize,
    /// The first sync is of the segments, and the second of the journal's removal.
    is_removed: bool,
    /// The journal's new name, if it may have records that could not be restored.
    kept_path: Option<String>,
}

/// Restores batches to their segments from a log directory's journal, the write-ahead log that its
/// partitions share. If the disk is full, it frees the directory's reserved space and tries once
/// more.
pub(super) fn replay<S: LogStore>(
    store: &mut S,
    dir: &str,
) -> Result<Option<journal::Replayed<S::File>>, LogError> {
    match journal::replay(store, dir) {
        Err(LogError::Store(StoreError::NoSpace)) => {
            reserve::give_back(store, dir)?;
            journal::replay(store, dir)
        }
        replayed => replayed,
    }
}

/// Deletes the write journal of the log directory `dir`, if it has one.
pub(crate) fn remove_journal<S: LogStore>(store: &mut S, dir: &str) -> Result<(), StoreError> {
    match store.remove(&journal::path(dir)) {
        Err(StoreError::NotFound) => Ok(()),
        removed => removed,
    }
}

impl<S: LogStore> LogDirs<S> {
    /// Tells whether any log directory is still restoring appends from its write-ahead journal at
    /// startup. No log may change until the replay has ended and removed the journal file.
    pub(crate) fn is_replaying(&self) -> bool {
        !self.replays.is_empty()
    }

    /// Follows up the replay of a log directory's write-ahead journal by starting to sync the
    /// restored segments. It reports how many bytes were restored, and whether records may be
    /// missing.
    pub(super) fn handle_replay_outcome(
        &mut self,
        cx: &mut Cx<'_, S>,
        directory: usize,
        replayed: journal::Replayed<S::File>,
    ) {
        let path = self
            .directories
            .get(directory)
            .map_or("", |directory| directory.path.as_str());
        let sentence = format!(
            "the journal of {path} is replayed, and has restored {} bytes",
            replayed.restored_bytes
        );
        cx.effects
            .push(Effect::Incident(IncidentKind::Node, sentence));

        let kept_path = (!replayed.doubts.is_empty()).then_some(replayed.kept_path);
        for (doubt, path) in replayed
            .doubts
            .iter()
            .zip(kept_path.iter().cycle().cloned())
        {
            let reason = format!("the journal is kept under this name, since {doubt}");
            cx.traces
                .fault(TraceEvent::RecordsMayBeMissing { path, reason });
        }

        let targets = replayed.files.into_iter().map(SyncTarget::File).collect();
        self.sync_replay(
            cx,
            targets,
            JournalReplay {
                directory,
                is_removed: false,
                kept_path,
            },
        );
    }

    /// Starts an fsync of `targets` during recovery from a log directory's write-ahead journal. The
    /// recovery resumes from `replay` when the fsync completes.
    fn sync_replay(
        &mut self,
        cx: &mut Cx<'_, S>,
        targets: Vec<SyncTarget<S>>,
        replay: JournalReplay,
    ) {
        let token = self.next_token;
        self.next_token = token.wrapping_add(1);
        self.replays.insert(token, replay);
        cx.effects.push(Effect::Sync {
            targets,
            then: SyncCompletion {
                waiter: Waiter::LogDirs,
                token,
            },
        });
    }

    /// Continues the crash recovery from a log directory's write-ahead journal, after a disk sync
    /// has finished. Once the restored segments are durable, removes the journal or sets it aside,
    /// and then syncs the directory.
    pub(super) fn handle_replay_sync(
        &mut self,
        cx: &mut Cx<'_, S>,
        replay: JournalReplay,
        outcome: SyncOutcome,
    ) {
        let Some(path) = self
            .directories
            .get(replay.directory)
            .map(|directory| directory.path.clone())
        else {
            return;
        };

        match outcome {
            SyncOutcome::Failed(reason) => self.fail(cx, replay.directory, &reason),
            SyncOutcome::Done if replay.is_removed => {}
            SyncOutcome::Done => {
                let removed = match &replay.kept_path {
                    Some(kept_path) => cx.store.rename(&journal::path(&path), kept_path),
                    None => remove_journal(cx.store, &path),
                };
                match removed {
                    Ok(()) => self.sync_replay(
                        cx,
                        vec![SyncTarget::Directory(path)],
                        JournalReplay {
                            is_removed: true,
                            ..replay
                        },
                    ),
                    Err(error) => self.fail(cx, replay.directory, &error.to_string()),
                }
            }
        }
        self.distribute_checkpoints(cx);
    }

    /// Deletes the write-ahead journals that are no longer needed at shutdown: those of log
    /// directories whose logs have all been synced.
    pub(super) fn remove_journals(&mut self, cx: &mut Cx<'_, S>) {
        let is_needed = self.held.is_some();
        for directory in self
            .directories
            .iter_mut()
            .filter(|directory| directory.is_online() && !is_needed)
        {
            directory.is_clean =
                directory.is_clean && remove_journal(cx.store, &directory.path).is_ok();
        }
    }
}
