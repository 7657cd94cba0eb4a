//! A partition's log: segments, indexes, recovery, retention, producer state, leader epochs.
//!
//! [`Log`] is what the rest of the node uses. Beside it stand the files of a log directory as a
//! whole (checkpoints, `meta.properties`, `.kafka_cleanshutdown`) and the storage seam,
//! [`LogStore`]. All files are byte for byte those of Apache Kafka. Nothing here panics on what it
//! reads from a disk.

#![forbid(unsafe_code)]
#![warn(unreachable_pub)]
#![deny(
    clippy::indexing_slicing,
    clippy::arithmetic_side_effects,
    clippy::unwrap_used,
    clippy::expect_used
)]

mod append;
pub mod checkpoint;
pub mod cleaner;
mod config;
pub mod damage;
mod error;
pub mod file_list;
pub mod file_names;
mod flush;
mod foreign_files;
mod index_file;
pub mod journal;
pub mod leader_epochs;
pub mod list_offsets;
mod log;
pub mod log_dir_files;
pub mod log_file;
pub mod log_start;
pub mod memory;
pub mod meta_properties;
mod moving;
pub mod offset_index;
pub mod partition_metadata;
mod prefetch;
pub mod producer_snapshot;
pub mod producer_state;
mod read;
mod read_only;
mod recovery;
mod repeated;
pub mod reserve;
mod retention;
pub mod scan;
pub mod segment;
#[allow(clippy::indexing_slicing, clippy::arithmetic_side_effects)]
pub mod sim_disk;
pub mod store;
mod swap;
#[cfg(test)]
#[allow(
    clippy::unwrap_used,
    clippy::indexing_slicing,
    clippy::arithmetic_side_effects
)]
mod tests;
mod tiered;
pub mod time_index;
mod truncation;
pub mod txn_index;
mod unsettled;

pub use append::{AppendBatch, LogAppendInfo};
pub use config::LogConfig;
pub use error::LogError;
pub use flush::{FlushPlan, FlushScope};
pub use foreign_files::{foreign_files, spare_foreign_files};
pub use leader_epochs::{EpochEntry, LeaderEpochs};
pub use list_offsets::TimestampAndOffset;
pub use log::{Log, LogOffsetMetadata, SegmentPosition};
pub use memory::MemoryStore;
pub use producer_state::{AppendOrigin, ProducerState};
pub use read::{FetchDataInfo, FetchIsolation, ReadHint};
pub use read_only::ReadOnly;
#[cfg(test)]
use recovery::RecoveryReport;
pub use recovery::overlaps::{has_overlap, superseded_segments, sync_set_aside};
pub use recovery::{OpenLog, Recovery, Truncation};
pub use segment::Segment;
pub use store::{LogStore, StoreError};
pub use tiered::{Retention, SegmentFiles};
pub use txn_index::AbortedTxn;
