//! Items that only Ottla's own crates use. They are no API, and may change in any release.

use bytes::Bytes;
use ottla_log::LogStore;

pub use crate::close_cause::CloseCause;
use crate::metadata::Published;
use crate::partition::Partition;
use crate::zookeeper::kafka_tree::{self, Change};
pub use crate::zookeeper::log_format::DIR as ZOOKEEPER_DIR;

/// Returns the offset below which a replica counts on its records to survive a power loss.
pub fn durable_end<S: LogStore>(replica: &Partition<S>) -> i64 {
    replica.durable_end()
}

/// Tells whether a replica will truncate a part of its log as soon as it knows a leader.
pub fn has_doubtful_records<S: LogStore>(replica: &Partition<S>) -> bool {
    replica.has_doubtful_records()
}

/// Returns the path and the data of each znode in which ZooKeeper's clients see this metadata.
pub fn znodes(metadata: &Published) -> Vec<(String, Bytes)> {
    let changes = kafka_tree::changes(None, metadata).into_iter();
    let znodes = changes.filter_map(|change| match change {
        Change::Put { path, data } => Some((path, data)),
        Change::Remove { .. } | Change::Move { .. } => None,
    });
    znodes.collect()
}
