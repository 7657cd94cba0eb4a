//! What a partition and the keeper of its log directory say to each other.

use ottla_base::ids::{LogDirId, TopicPartition};
use ottla_log::{LogStore, StoreError};
use ottla_protocol::Uuid;

use crate::effect::Cx;

/// Storage has refused something in a directory.
#[derive(Clone, Debug)]
pub struct StorageRefusal {
    pub log_dir: LogDirId,
    pub error: StoreError,
}

/// Messages that can carry what a partition has to say.
pub trait Told: From<StorageRefusal> {}

impl<M: From<StorageRefusal>> Told for M {}

/// What a log directory can take.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LogDirState {
    /// Everything.
    Online,
    /// Reads, and what makes room.
    Full,
    /// Nothing.
    Offline,
}

/// The offsets of a partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PartitionOffsets {
    pub partition: TopicPartition,
    /// The topic that the offsets belong to; `None` if no file names it.
    #[doc(hidden)]
    pub topic_id: Option<Uuid>,
    /// Its directory.
    pub log_dir: LogDirId,
    /// For `recovery-point-offset-checkpoint`.
    pub recovery_point: i64,
    /// For `replication-offset-checkpoint`.
    pub high_watermark: i64,
    /// For `log-start-offset-checkpoint`.
    pub log_start_offset: i64,
    /// For `cleaner-offset-checkpoint`; `None` if it was never compacted.
    pub cleaned_up_to: Option<i64>,
}

impl PartitionOffsets {
    /// Returns the offsets of a replica that no checkpoint describes.
    pub(crate) fn zero(partition: TopicPartition, topic_id: Option<Uuid>, log_dir: LogDirId) -> Self {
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

/// Reports an error of storage, if it concerns the whole directory.
pub fn refused<S: LogStore>(cx: &mut Cx<'_, S, impl Told>, log_dir: LogDirId, error: &StoreError) {
    if let StoreError::NoSpace | StoreError::Io(_) = error {
        cx.effects.tell(StorageRefusal { log_dir, error: error.clone() });
    }
}
