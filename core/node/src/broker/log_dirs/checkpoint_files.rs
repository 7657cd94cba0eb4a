//! Writes the checkpoint files: each to a temporary file, which is synced and then renamed.

use std::io::IoSlice;

use ottla_base::small_map::SmallSet;
use ottla_base::tree::IntoTree as _;
use ottla_log::checkpoint::{
    CLEANER_OFFSET_CHECKPOINT, LOG_START_OFFSET_CHECKPOINT, OffsetCheckpoint,
    RECOVERY_POINT_CHECKPOINT, REPLICATION_OFFSET_CHECKPOINT, TOPIC_ID_CHECKPOINT, format_offsets,
    format_topic_ids,
};
use ottla_log::{LogStore, StoreError};
use ottla_planted::Mutation;

use super::{Directory, LogDirs, PartitionOffsets, ShutdownStage};
use crate::machine::{Cx, Effect, SyncCompletion, SyncOutcome, SyncTarget, Waiter};

/// The checkpoint files of a directory, in the order in which they are renamed.
pub(super) const ALL_CHECKPOINTS: [&str; 5] = [
    RECOVERY_POINT_CHECKPOINT,
    REPLICATION_OFFSET_CHECKPOINT,
    LOG_START_OFFSET_CHECKPOINT,
    CLEANER_OFFSET_CHECKPOINT,
    TOPIC_ID_CHECKPOINT,
];

/// A log directory's checkpoint write in progress: temporary files that are synced and then renamed
/// over the old ones.
#[derive(Clone, Debug)]
pub(super) struct PendingCheckpoint<S: LogStore> {
    directory: usize,
    names: Vec<&'static str>,
    files: Vec<S::File>,
    /// Whether the files have been renamed, and the directory is being synced.
    renamed: bool,
}

impl<S: LogStore> LogDirs<S> {
    /// Stores a shard's offsets, and notes which checkpoint files they make out of date.
    pub(super) fn update_offsets(&mut self, offsets: Vec<PartitionOffsets>) {
        for offsets in offsets {
            let Some(directory) = self.directories.get_mut(usize::from(offsets.log_dir.0)) else {
                continue;
            };
            let before = directory
                .offsets
                .insert(offsets.partition.clone(), offsets.clone());
            let is_outdated = |name: &&str| match *name {
                TOPIC_ID_CHECKPOINT => {
                    before.as_ref().and_then(|before| before.topic_id) != offsets.topic_id
                }
                _ => {
                    before
                        .as_ref()
                        .and_then(|before| Directory::checkpoint_offset(before, name))
                        != Directory::checkpoint_offset(&offsets, name)
                }
            };
            self.outdated
                .extend(ALL_CHECKPOINTS.into_iter().filter(is_outdated));
        }
    }

    /// Runs the log directories' periodic work. Checks whether a full directory has free space
    /// again, and rewrites the checkpoint files that are due and whose offsets have changed.
    pub(super) fn tick(&mut self, cx: &mut Cx<'_, S>) {
        let now = cx.now.monotonic;
        for index in 0..self.directories.len() {
            if self
                .directories
                .get(index)
                .and_then(|directory| directory.look_again)
                .is_some_and(|at| at <= now)
            {
                self.probe_free_space(cx, index);
            }
        }

        let schedules = [
            (&mut self.high_watermarks, REPLICATION_OFFSET_CHECKPOINT),
            (&mut self.recovery_points, RECOVERY_POINT_CHECKPOINT),
            (&mut self.log_start_offsets, LOG_START_OFFSET_CHECKPOINT),
        ];
        let mut names = Vec::new();
        for (schedule, name) in schedules {
            if schedule.due <= now {
                schedule.due = now.plus_ms(schedule.interval_ms.max(1));
                names.push(name);
            }
        }

        // After a crash everything past the recovery points is read again, so changed recovery
        // points are written whenever any checkpoint is due.
        if !names.is_empty() {
            names.extend([RECOVERY_POINT_CHECKPOINT, CLEANER_OFFSET_CHECKPOINT]);
            self.needs_rewrite |= self.outdated.remove(&TOPIC_ID_CHECKPOINT);
            self.maybe_rewrite_all(cx);
        }

        let names: SmallSet<_> = names
            .into_iter()
            .filter(|name| self.outdated.remove(name))
            .collect();
        self.checkpoint(cx, &names.into_iter().collect::<Vec<_>>());
    }

    /// Rewrites all checkpoint files if partitions have been added or removed. Does nothing while
    /// an earlier checkpoint write is still in progress.
    pub(super) fn maybe_rewrite_all(&mut self, cx: &mut Cx<'_, S>) {
        if self.needs_rewrite && self.pending.is_empty() && self.stop == ShutdownStage::Waiting {
            self.needs_rewrite = false;
            if cx
                .traces
                .planted()
                .is(Mutation::CheckpointOfDeletedTopicKept)
            {
                return self
                    .checkpoint(cx, &[RECOVERY_POINT_CHECKPOINT, CLEANER_OFFSET_CHECKPOINT]);
            }
            self.outdated = SmallSet::new();
            self.checkpoint(cx, &ALL_CHECKPOINTS);
        }
    }

    /// Starts writing the checkpoint files called `names` in every online log directory.
    pub(super) fn checkpoint(&mut self, cx: &mut Cx<'_, S>, names: &[&'static str]) {
        for index in 0..self.directories.len() {
            let Some(directory) = self
                .directories
                .get(index)
                .filter(|directory| directory.is_online())
            else {
                continue;
            };

            let busy: SmallSet<_> = self
                .pending
                .values()
                .filter(|pending| pending.directory == index)
                .flat_map(|pending| pending.names.iter().copied())
                .collect();
            let is_free = |name: &&&'static str| {
                !busy.contains(*name) || self.stop == ShutdownStage::Checkpoints
            };
            let texts: Vec<_> = names
                .iter()
                .filter(is_free)
                .map(|name| (*name, directory.text(name)))
                .collect();
            self.outdated
                .extend(names.iter().filter(|name| !is_free(name)).copied());
            self.write(cx, index, texts);
        }
    }

    /// Starts replacing checkpoint files in the log directory at `index`; `texts` holds each file's
    /// name and new content. The contents are written to temporary files, and a sync is requested.
    /// The temporary files are renamed into place after that sync.
    pub(super) fn write(
        &mut self,
        cx: &mut Cx<'_, S>,
        index: usize,
        texts: Vec<(&'static str, String)>,
    ) {
        if texts.is_empty() {
            return;
        }
        let Some(directory) = self.directories.get(index) else {
            return;
        };
        let path = directory.path.clone();
        let mut pending = PendingCheckpoint {
            directory: index,
            names: Vec::new(),
            files: Vec::new(),
            renamed: false,
        };

        // This write replaces the temporary file of an unfinished one, whose contents it
        // supersedes.
        for (earlier, (name, text)) in texts.into_iter().enumerate() {
            if name == TOPIC_ID_CHECKPOINT && pending.names.len() < earlier {
                // A checkpoint that found no room may still have the line of a deleted topic.
                self.outdated.insert(name);
                continue;
            }

            let path = format!("{path}/{name}");
            let mut written = write_temporary(cx.store, &path, &text);
            if matches!(written, Err(StoreError::NoSpace)) {
                self.mark_full(cx, index);
                written = write_temporary(cx.store, &path, &text);
            }

            match written {
                Ok(file) => {
                    pending.names.push(name);
                    pending.files.push(file);
                }
                // An outdated checkpoint only costs more recovery work after an unclean shutdown.
                Err(StoreError::NoSpace) => {
                    self.outdated.insert(name);
                }
                Err(error) => return self.fail(cx, index, &error.to_string()),
            }
        }

        if pending.files.is_empty() {
            return;
        }

        let targets = pending
            .files
            .iter()
            .cloned()
            .map(SyncTarget::File)
            .collect();
        self.sync(cx, targets, pending);
    }

    /// Requests an fsync of `targets` for a checkpoint that is being written. Stores `pending` so
    /// that the checkpoint can continue when the fsync completes.
    fn sync(
        &mut self,
        cx: &mut Cx<'_, S>,
        targets: Vec<SyncTarget<S>>,
        pending: PendingCheckpoint<S>,
    ) {
        let token = self.next_token;
        self.next_token = token.wrapping_add(1);
        self.pending.insert(token, pending);
        cx.effects.push(Effect::Sync {
            targets,
            then: SyncCompletion {
                waiter: Waiter::LogDirs,
                token,
            },
        });
    }

    /// Resumes the work that was waiting for the disk sync `token`: a checkpoint write, or the
    /// replay of a write-ahead journal. For a checkpoint write, the synced temporary files are
    /// renamed into place, and their directory is then synced.
    pub(super) fn handle_sync_outcome(
        &mut self,
        cx: &mut Cx<'_, S>,
        token: u64,
        outcome: SyncOutcome,
    ) {
        if let Some(replay) = self.replays.remove(&token) {
            return self.handle_replay_sync(cx, replay, outcome);
        }
        let Some(mut pending) = self.pending.remove(&token) else {
            return;
        };
        let index = pending.directory;

        if let SyncOutcome::Failed(reason) = outcome {
            self.fail(cx, index, &reason);
        } else if !pending.renamed
            && let Some(directory) = self
                .directories
                .get(index)
                .filter(|directory| directory.is_online())
        {
            let path = directory.path.clone();
            for name in &pending.names {
                match cx
                    .store
                    .rename(&format!("{path}/{name}.tmp"), &format!("{path}/{name}"))
                {
                    // A newer write has already renamed the file.
                    Ok(()) | Err(StoreError::NotFound) => {}
                    Err(error) => {
                        self.fail(cx, index, &error.to_string());
                        return self.advance_shutdown(cx);
                    }
                }
            }
            pending.renamed = true;
            self.sync(cx, vec![SyncTarget::Directory(path)], pending);
        }
        self.advance_shutdown(cx);
    }
}

impl Directory {
    /// Returns a partition's offset for the checkpoint file `name`; `None` if it gets no line
    /// there.
    fn checkpoint_offset(offsets: &PartitionOffsets, name: &str) -> Option<i64> {
        match name {
            RECOVERY_POINT_CHECKPOINT => Some(offsets.recovery_point),
            REPLICATION_OFFSET_CHECKPOINT => Some(offsets.high_watermark),
            CLEANER_OFFSET_CHECKPOINT => offsets.cleaned_up_to,
            _ => (offsets.log_start_offset > 0).then_some(offsets.log_start_offset),
        }
    }

    /// Formats the contents of the checkpoint file `name`.
    fn text(&self, name: &str) -> String {
        if name == TOPIC_ID_CHECKPOINT {
            let ids = self.offsets.iter().filter_map(|(name, offsets)| {
                Some((&*name.topic, name.partition, offsets.topic_id?))
            });
            return format_topic_ids(&ids.collect::<Vec<_>>());
        }

        let offsets: OffsetCheckpoint = self
            .offsets
            .values()
            .filter_map(|offsets| {
                let partition = &offsets.partition;
                Some((
                    (partition.topic.to_string(), partition.partition),
                    Self::checkpoint_offset(offsets, name)?,
                ))
            })
            .into_map();
        format_offsets(&offsets)
    }
}

/// Writes `text` to a new file `{path}.tmp`, without syncing it.
fn write_temporary<S: LogStore>(
    store: &mut S,
    path: &str,
    text: &str,
) -> Result<S::File, StoreError> {
    let path = format!("{path}.tmp");
    match store.remove(&path) {
        Ok(()) | Err(StoreError::NotFound) => {}
        Err(error) => return Err(error),
    }
    let file = store.create(&path)?;
    store.append(&file, &[IoSlice::new(text.as_bytes())])?;
    Ok(file)
}
