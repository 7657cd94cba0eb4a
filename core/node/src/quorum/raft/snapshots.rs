//! Makes snapshots durable: syncs the temporary file, renames it, then syncs the directory. Older
//! snapshots and segments are deleted only after that.

use std::io::IoSlice;

use ottla_log::{LogStore, StoreError};
use ottla_protocol::Bytes;

use super::log::{PART_SUFFIX, SyncTargets};
use super::role::Role;
use super::{Quorum, QuorumCx, QuorumEffect, QuorumError};
use crate::quorum::checkpoint::SnapshotId;
use crate::quorum::join;

/// A Raft snapshot whose file is completely written but not durable yet.
#[derive(Clone, Debug)]
pub(super) struct PendingSnapshot<F> {
    id: SnapshotId,
    file: F,
    origin: SnapshotOrigin,
    step: SnapshotSync,
}

/// The source of a Raft snapshot: made by this node, or fetched from the leader. A fetched snapshot
/// replaces the log once it is durable.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum SnapshotOrigin {
    /// A snapshot that this node's state machine made.
    Own,
    /// A snapshot from the leader, which replaces the log.
    Fetched,
}

/// The next disk sync in saving a Raft snapshot: first of its file, and then, once that is renamed,
/// of its directory.
#[derive(Clone, Copy, Debug)]
enum SnapshotSync {
    /// The file has to be synced. Holds the token once the sync is under way.
    Bytes(Option<u64>),
    /// The file is renamed, and its directory has to be synced.
    Name(Option<u64>),
}

impl<F> PendingSnapshot<F> {
    /// Starts tracking a Raft snapshot whose `file` has yet to be made durable. `origin` tells
    /// whether this node made the snapshot or fetched it from the leader.
    pub(crate) fn new(id: SnapshotId, file: F, origin: SnapshotOrigin) -> Self {
        Self {
            id,
            file,
            origin,
            step: SnapshotSync::Bytes(None),
        }
    }
}

impl<S: LogStore> Quorum<S> {
    /// Tells whether a fetched snapshot is about to replace the log.
    pub(super) fn is_installing(&self) -> bool {
        self.writing
            .as_ref()
            .is_some_and(|writing| writing.origin == SnapshotOrigin::Fetched)
    }

    /// Tells whether a new snapshot would be accepted: no other is being fetched or written.
    pub fn may_snapshot(&self) -> bool {
        self.writing.is_none() && self.download.is_none()
    }

    /// Starts writing a snapshot that the state machine made. Ignores one that is not committed, or
    /// not newer than the newest.
    pub(super) fn write_snapshot(
        &mut self,
        cx: &mut QuorumCx<'_, S>,
        id: SnapshotId,
        bytes: &Bytes,
    ) -> Result<(), QuorumError> {
        let is_committed = self
            .high_watermark
            .is_some_and(|high_watermark| id.end_offset <= high_watermark);
        let newest = self.log.snapshots().last();
        let is_newer = newest.is_none_or(|newest| *newest < id);
        if !self.may_snapshot()
            || !is_committed
            || !is_newer
            || self.log.snapshot_id(id.end_offset) != Some(id)
        {
            return Ok(());
        }

        let path = self.part_path(id);
        let file = create_empty(cx.store, &path)?;
        match cx.store.append(&file, &[IoSlice::new(bytes)]) {
            Ok(()) => self.writing = Some(PendingSnapshot::new(id, file, SnapshotOrigin::Own)),
            Err(StoreError::NoSpace) => {
                // The snapshot can be skipped: the log still has all its records.
                _ = cx.store.remove(&path);
            }
            Err(error) => return Err(QuorumError::Store(path, error)),
        }
        Ok(())
    }

    /// Returns the next thing to fsync for the snapshot being written: first its file, later its
    /// directory. `token` identifies that sync when it completes. Returns `None` if no snapshot is
    /// being written or a sync is already under way.
    pub(super) fn plan_snapshot_sync(&mut self, token: u64) -> Option<SyncTargets<S>> {
        let writing = self.writing.as_mut()?;
        match &mut writing.step {
            SnapshotSync::Bytes(waiting @ None) => {
                *waiting = Some(token);
                Some((vec![writing.file.clone()], Vec::new()))
            }
            SnapshotSync::Name(waiting @ None) => {
                *waiting = Some(token);
                Some((Vec::new(), vec![self.config.dir.clone()]))
            }
            SnapshotSync::Bytes(Some(_)) | SnapshotSync::Name(Some(_)) => None,
        }
    }

    /// Handles a completed sync while a snapshot is being written. Once the file's contents are
    /// synced, it gets its final name. Once the directory is synced too, the snapshot is put to
    /// use.
    pub(super) fn on_snapshot_synced(
        &mut self,
        cx: &mut QuorumCx<'_, S>,
        token: u64,
    ) -> Result<(), QuorumError> {
        let Some(writing) = &mut self.writing else {
            return Ok(());
        };
        match writing.step {
            SnapshotSync::Bytes(Some(waiting)) if waiting == token => {
                writing.step = SnapshotSync::Name(None);
                let path = join(&self.config.dir, &writing.id.file_name());
                let renamed = cx.store.rename(&format!("{path}{PART_SUFFIX}"), &path);
                renamed.map_err(|error| QuorumError::Store(path, error))
            }
            SnapshotSync::Name(Some(waiting)) if waiting == token => {
                let id = writing.id;
                let origin = writing.origin;
                self.writing = None;
                self.handle_snapshot_synced(cx, id, origin)
            }
            _ => Ok(()),
        }
    }

    /// Starts using a snapshot once it is synced to disk. A snapshot that this replica took is
    /// registered with the log. A snapshot from the leader replaces the log, or is deleted if it is
    /// no longer needed.
    fn handle_snapshot_synced(
        &mut self,
        cx: &mut QuorumCx<'_, S>,
        id: SnapshotId,
        origin: SnapshotOrigin,
    ) -> Result<(), QuorumError> {
        if origin == SnapshotOrigin::Own {
            return Ok(self.log.add_snapshot(cx.store, cx.now, id)?);
        }

        let is_ahead = (id.epoch, id.end_offset) > (self.log.last_epoch(), self.log.end_offset());
        if !is_ahead || matches!(self.role, Role::Leader(_)) {
            // The replica has caught up in the meantime, so the snapshot is not needed.
            let path = join(&self.config.dir, &id.file_name());
            return cx
                .store
                .remove(&path)
                .map_err(|error| QuorumError::Store(path, error));
        }

        self.log.install(cx.store, cx.now, id)?;
        self.high_watermark = self.high_watermark.max(Some(id.end_offset));
        self.log.set_high_watermark(id.end_offset);
        cx.effects.push(QuorumEffect::SnapshotInstalled { id });
        cx.effects.push(QuorumEffect::HighWatermarkAdvanced {
            high_watermark: self.high_watermark.unwrap_or(id.end_offset),
        });
        Ok(())
    }
}

/// Creates a temporary file, in place of any that an earlier attempt has left.
pub(super) fn create_empty<S: LogStore>(store: &mut S, path: &str) -> Result<S::File, QuorumError> {
    let failed = |error| QuorumError::Store(path.to_owned(), error);
    match store.remove(path) {
        Ok(()) | Err(StoreError::NotFound) => store.create(path).map_err(failed),
        Err(error) => Err(failed(error)),
    }
}
