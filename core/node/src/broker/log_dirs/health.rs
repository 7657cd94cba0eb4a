//! Moves a log directory between the states online, full and offline.

use crate::trace::TraceEvent;
use ottla_base::ids::{LogDirId, ShardId};
use ottla_log::{LogStore, StoreError, reserve};

use super::{Directory, LogDirState, LogDirs, ShutdownStage};
use crate::broker::{LifecycleEvent, Message, ShardEvent};
use crate::machine::{Cx, Effect};

/// The pause between checks for free space in a full log directory, in ms.
const LOOK_AGAIN_MS: i64 = 1_000;

impl<S: LogStore> LogDirs<S> {
    /// Takes a log directory offline. Halts the node if it was the last one or held the metadata
    /// log, as Apache Kafka does.
    pub(super) fn fail(&mut self, cx: &mut Cx<'_, S>, index: usize, reason: &str) {
        let Some(directory) = self
            .directories
            .get_mut(index)
            .filter(|directory| directory.is_online())
        else {
            return;
        };

        directory.look_again = None;
        let path = directory.path.clone();
        let id = directory.id;
        let reason = reason.to_owned();
        self.set_state(cx, index, LogDirState::Offline);
        if let Some(id) = id {
            cx.effects
                .tell(Message::Lifecycle(LifecycleEvent::DirectoryFailed(id)));
        }

        cx.traces.fault(TraceEvent::StorageFailed {
            path: path.clone(),
            reason: reason.clone(),
        });
        let needed = match self.directories.iter().any(Directory::is_online) {
            false => Some("no log directory is left"),
            true if path == self.metadata_log_dir => Some("the directory of the metadata is gone"),
            true => None,
        };
        if let Some(needed) = needed
            && self.stop == ShutdownStage::Waiting
        {
            cx.effects.push(Effect::Halt {
                reason: format!("{needed}: {reason}"),
            });
        }
    }

    /// Marks the log directory at `index` as out of disk space. Shrinks the placeholder file that
    /// reserves emergency space, so that cleanup work has room to run.
    pub(super) fn mark_full(&mut self, cx: &mut Cx<'_, S>, index: usize) {
        let Some(directory) = self
            .directories
            .get_mut(index)
            .filter(|directory| directory.is_online())
        else {
            return;
        };

        directory.look_again = Some(cx.now.monotonic.plus_ms(LOOK_AGAIN_MS));
        let path = directory.path.clone();
        match reserve::halve(cx.store, &path, self.reserve_bytes) {
            Ok(()) => {
                self.set_state(cx, index, LogDirState::Full);
            }
            Err(error) => self.fail(cx, index, &error.to_string()),
        }
    }

    /// Tests whether log directory `index` has free space, by trying to create its reserve file,
    /// which sets disk space aside. Marks the directory as online on success, as full if space is
    /// lacking, and as failed on any other error.
    pub(super) fn probe_free_space(&mut self, cx: &mut Cx<'_, S>, index: usize) {
        let Some(directory) = self
            .directories
            .get_mut(index)
            .filter(|directory| directory.is_online())
        else {
            return;
        };

        directory.look_again = None;
        let path = directory.path.clone();
        let taken = match directory.state {
            LogDirState::Full => reserve::take_with_spare(cx.store, &path, self.reserve_bytes),
            LogDirState::Online | LogDirState::Offline => {
                reserve::take(cx.store, &path, self.reserve_bytes)
            }
        };
        match taken {
            Ok(()) => self.set_state(cx, index, LogDirState::Online),
            Err(StoreError::NoSpace) => self.mark_full(cx, index),
            Err(error) => self.fail(cx, index, &error.to_string()),
        }
    }

    /// Sets a directory's state, and tells every shard if it has changed.
    fn set_state(&mut self, cx: &mut Cx<'_, S>, index: usize, state: LogDirState) {
        let Some(directory) = self.directories.get_mut(index) else {
            return;
        };
        if std::mem::replace(&mut directory.state, state) == state {
            return;
        }

        if state != LogDirState::Offline {
            let path = directory.path.clone();
            let is_full = state == LogDirState::Full;
            cx.traces.fault(TraceEvent::DiskFull { path, is_full });
        }

        let log_dir = LogDirId(u16::try_from(index).unwrap_or(u16::MAX));
        for shard in 0..self.shards {
            cx.effects.tell(Message::Shard(
                ShardId(shard),
                ShardEvent::LogDir { log_dir, state },
            ));
        }
    }
}
