//! Tiered storage (KIP-405): remote segments, their metadata, and reading them.
//!
//! A shard sends a [`StoreRequest`] as an effect, and its driver delivers one [`StoreResponse`].

#![deny(clippy::indexing_slicing)]

pub(crate) mod cache;
pub(crate) mod content;
pub(crate) mod log;
pub(crate) mod reader;
pub(crate) mod segment;
pub(crate) mod verification;

use ottla_log::SegmentFiles;

pub use self::content::{Content, Index, Load, Piece};
pub use self::segment::{RemoteSegment, SegmentEvent};

pub const METADATA_TOPIC: &str = "__remote_log_metadata";
/// These settings override the metadata topic's own, since deleting its records loses segments.
pub(crate) const METADATA_SETTINGS: [(&str, &str); 3] = [
    ("cleanup.policy", "delete"),
    ("retention.bytes", "-1"),
    ("retention.ms", "-1"),
];

/// A request to the remote store of tiered storage: to upload, delete or verify segments, or to
/// load a part of one.
#[derive(Clone, Debug)]
pub enum StoreRequest<L> {
    /// Checks the batches of a segment, and stores all its objects durably.
    Copy {
        job: u64,
        segment: RemoteSegment,
        files: SegmentFiles<L>,
    },
    /// Deletes the objects of segments. Objects that do not exist count as deleted.
    Delete {
        job: u64,
        segments: Vec<RemoteSegment>,
    },
    Load(Load),
    /// Reads all objects of a segment, and checks them.
    Verify {
        job: u64,
        segment: RemoteSegment,
    },
}

/// A result from the remote store of tiered storage: a finished job, a loaded part of a segment, or
/// the outcome of a check of the store.
#[derive(Clone, Debug)]
pub enum StoreResponse {
    Done {
        job: u64,
        outcome: Result<(), StoreFailure>,
    },
    Loaded(Load, Result<Content, StoreFailure>),
    /// The problem that the driver's own check of the store has found, if any.
    Checked(Option<String>),
}

/// A failed request to the remote store, with its error message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum StoreFailure {
    /// The same request may succeed later.
    Unavailable(String),
    /// An object is missing, damaged or forbidden.
    Refused(String),
    /// A check of a whole segment has found a bad batch.
    Damaged(String),
}

impl std::fmt::Display for StoreFailure {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let (Self::Unavailable(sentence) | Self::Refused(sentence) | Self::Damaged(sentence)) =
            self;
        f.write_str(sentence)
    }
}

#[cfg(test)]
#[allow(clippy::indexing_slicing)]
mod tests;
