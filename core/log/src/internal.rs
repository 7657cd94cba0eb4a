//! Items that only Ottla's own crates use. They are no API, and may change in any release.

pub use crate::file_list::{set_unlisted_aside, write as write_file_list};
pub use crate::foreign_files::{foreign_files, spare_foreign_files};
pub use crate::recovery::overlaps::{has_overlap, superseded_segments, sync_set_aside};
use crate::{FetchDataInfo, Log, LogError, LogStore, ReadHint, StoreError, reserve};

/// Frees half of a full disk's reserve of `bytes`. The other half is for the node's next start,
/// since another program may take all that is free.
pub fn halve_reserve<S: LogStore>(
    store: &mut S,
    directory: &str,
    bytes: u64,
) -> Result<(), StoreError> {
    reserve::shrink(store, directory, bytes / 2)
}

/// Starts loading what the search for `offset` reads. Returns whether it is loaded already.
pub fn prefetch_position<S: LogStore>(
    log: &Log<S>,
    store: &mut S,
    offset: i64,
) -> Result<bool, LogError> {
    Ok(log.prefetch_position(store, offset)?)
}

/// Tells whether `offset` is known to lie among the last bytes of the log.
pub fn is_in_tail<S: LogStore>(log: &Log<S>, offset: i64) -> bool {
    log.is_in_tail(offset)
}

/// Checks only the base offsets of a read at `offset` whose batches were checked a short time ago.
pub fn check_offsets<S: LogStore>(
    log: &Log<S>,
    store: &mut S,
    offset: i64,
    read: &FetchDataInfo<S::Slice>,
) -> Result<(), LogError> {
    if log.has_gaps_from(offset) {
        log.check_base_offsets(store, offset, read)
    } else {
        log.check_headers(store, offset, read)
    }
}

/// Tells whether a power loss could still bring truncated records back. They would then lie beside
/// those of later appends.
pub fn has_unsynced_truncation<S: LogStore>(log: &Log<S>) -> bool {
    log.has_unsynced_truncation
}

/// Returns the offset after the read that has left this hint.
pub fn hinted_offset(hint: &ReadHint) -> i64 {
    hint.offset
}
