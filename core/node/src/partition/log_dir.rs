//! The types that partitions exchange with the manager of the log directories.

use ottla_base::ids::{LogDirId, TopicPartition};
use ottla_log::{LogStore, StoreError};
use ottla_protocol::Uuid;

use crate::effect::Cx;

/// A storage error that affects a whole log directory.
#[derive(Clone, Debug)]
pub struct StorageRefusal {
    pub log_dir: LogDirId,
    pub error: StoreError,
}

/// Any message type that can carry a [`StorageRefusal`]. A partition requires it of its owner's
/// messages, so that it can report a storage failure.
pub trait PartitionMessage: From<StorageRefusal> {}

impl<M: From<StorageRefusal>> PartitionMessage for M {}

/// The availability of a log directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LogDirState {
    /// The directory serves reads and writes.
    Online,
    /// The disk is full. The directory serves reads, and operations that free space.
    Full,
    /// The directory serves nothing.
    Offline,
}

/// A partition's entries in the checkpoint files: its recovery point, high watermark, log start
/// offset and the cleaner's offset.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PartitionOffsets {
    pub partition: TopicPartition,
    /// The topic that the offsets belong to; `None` if no file names it.
    pub topic_id: Option<Uuid>,
    /// The log directory that holds the partition.
    pub log_dir: LogDirId,
    /// The offset for `recovery-point-offset-checkpoint`.
    pub recovery_point: i64,
    /// The offset for `replication-offset-checkpoint`.
    pub high_watermark: i64,
    /// The offset for `log-start-offset-checkpoint`.
    pub log_start_offset: i64,
    /// The offset for `cleaner-offset-checkpoint`; `None` if the log was never compacted.
    pub cleaned_up_to: Option<i64>,
}

impl PartitionOffsets {
    /// Creates all-zero offsets for a replica that has no entry in the checkpoint files.
    pub(crate) fn zero(
        partition: TopicPartition,
        topic_id: Option<Uuid>,
        log_dir: LogDirId,
    ) -> Self {
        Self {
            partition,
            topic_id,
            log_dir,
            recovery_point: 0,
            high_watermark: 0,
            log_start_offset: 0,
            cleaned_up_to: None,
        }
    }
}

/// Reports a full disk or an I/O error to the manager of the log directories, since it affects all
/// of `log_dir`. Ignores other errors.
pub fn refused<S: LogStore>(
    cx: &mut Cx<'_, S, impl PartitionMessage>,
    log_dir: LogDirId,
    error: &StoreError,
) {
    if let StoreError::NoSpace | StoreError::Io(_) = error {
        cx.effects.tell(StorageRefusal {
            log_dir,
            error: error.clone(),
        });
    }
}
