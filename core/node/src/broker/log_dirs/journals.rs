//! Replays and removes the journals that a start finds, before any log is opened.

use ottla_base::trace::TraceEvent;
use ottla_log::{LogError, LogStore, StoreError, journal, reserve};

use super::LogDirs;
use crate::incidents::IncidentKind;
use crate::machine::{Cx, Effect, SyncCompletion, SyncOutcome, SyncTarget, Waiter};

/// The state of a log directory whose journal was replayed at startup, while the result is being
/// synced to disk.
#[derive(Clone, Debug)]
pub(super) struct Replay {
    directory: usize,
    /// The first sync is of the segments, and the second of the journal's removal.
    is_removed: bool,
    /// The journal's new name, if it may have records that could not be restored.
    kept_path: Option<String>,
}

/// Restores the batches in a log directory's journal to their segments. If the disk is full,
/// deletes the file of reserved space and tries once more.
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
    /// Tells whether the startup replay of any log directory's journal is unfinished. No log may
    /// change until that journal has been removed.
    pub(crate) fn is_replaying(&self) -> bool {
        !self.replays.is_empty()
    }

    /// Reports how many bytes were restored from a log directory's journal, and whether records may
    /// be missing. Then starts syncing the restored segment files.
    pub(super) fn handle_replay_outcome(
        &mut self,
        cx: &mut Cx<'_, S>,
        directory: usize,
        replayed: journal::Replayed<S::File>,
    ) {
        let path = self.directories.get(directory).map_or("", |directory| directory.path.as_str());
        let sentence =
            format!("the journal of {path} is replayed, and has restored {} bytes", replayed.restored_bytes);
        cx.effects.push(Effect::Incident(IncidentKind::Node, sentence));
        let kept_path = (!replayed.doubts.is_empty()).then_some(replayed.kept_path);
        for (doubt, path) in replayed.doubts.iter().zip(kept_path.iter().cycle().cloned()) {
            let reason = format!("the journal is kept under this name, since {doubt}");
            cx.traces.fault(TraceEvent::RecordsMayBeMissing { path, reason });
        }
        let targets = replayed.files.into_iter().map(SyncTarget::File).collect();
        self.sync_replay(cx, targets, Replay { directory, is_removed: false, kept_path });
    }

    /// Requests an fsync of `targets`, as a step in replaying a log directory's journal. `replay`
    /// is kept so that the replay can continue when the sync completes.
    fn sync_replay(&mut self, cx: &mut Cx<'_, S>, targets: Vec<SyncTarget<S>>, replay: Replay) {
        let token = self.next_token;
        self.next_token = token.wrapping_add(1);
        self.replays.insert(token, replay);
        cx.effects.push(Effect::Sync { targets, then: SyncCompletion { waiter: Waiter::LogDirs, token } });
    }

    /// Handles a finished sync after a log directory's write journal was replayed. Once the
    /// restored segments are durable, removes or renames the journal, and then syncs the directory.
    pub(super) fn handle_replay_sync(&mut self, cx: &mut Cx<'_, S>, replay: Replay, outcome: SyncOutcome) {
        let Some(path) = self.directories.get(replay.directory).map(|directory| directory.path.clone())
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
                        Replay { is_removed: true, ..replay },
                    ),
                    Err(error) => self.fail(cx, replay.directory, &error.to_string()),
                }
            }
        }
        self.distribute_checkpoints(cx);
    }

    /// Removes, at shutdown, the journal of each log directory whose logs have all been synced.
    pub(super) fn remove_journals(&mut self, cx: &mut Cx<'_, S>) {
        let is_needed = self.held.is_some();
        for directory in self.directories.iter_mut().filter(|directory| directory.is_online() && !is_needed) {
            directory.is_clean = directory.is_clean && remove_journal(cx.store, &directory.path).is_ok();
        }
    }
}
