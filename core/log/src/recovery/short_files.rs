//! Turns synced records that a file has lost into damage, so that a repair copies them again.
//!
//! A file that was cut short at the end of a batch holds no bad byte. At the log's end it would
//! look like a shorter log, and the other replicas would truncate theirs to match it. In a
//! compacted log it would look like compaction. So recovery appends a few bytes that are no batch.

use std::io::IoSlice;

use ottla_base::time::Now;

use crate::file_names::{LOG_SUFFIX, with_offset};
use crate::{Log, LogError, LogStore, Segment, StoreError};
use ottla_record::BATCH_HEADER_SIZE;

const DAMAGE: [u8; BATCH_HEADER_SIZE] = [0xff; BATCH_HEADER_SIZE];

/// Creates a deliberately corrupt placeholder for a lost segment file. The repair of corrupt
/// segments then restores its records from other replicas.
pub(super) fn mark_missing<S: LogStore>(
    store: &mut S,
    log: &Log<S>,
    base_offset: i64,
) -> Result<(), StoreError> {
    store.write_replacing(&log.path(&with_offset(base_offset, LOG_SUFFIX)), &DAMAGE)
}

/// Marks a completed segment as damaged if its index points beyond the end of its file, so that a
/// repair restores the lost batches. The mark is an invalid batch header appended to the file.
pub(super) fn mark_if_short<S: LogStore>(
    store: &mut S,
    segment: &mut Segment<S::File>,
) -> Result<(), LogError> {
    let last_indexed = segment
        .offset_index
        .last(store)?
        .map_or(0, |entry| entry.position);
    if segment.time_index.entries() > 0 && last_indexed >= segment.size {
        mark_end_damaged(store, segment)?;
    }
    Ok(())
}

/// Marks the offsets `end..synced_end` for repair, because they were synced but are missing from
/// the log. It writes a deliberately corrupt placeholder segment, so that the gap is treated as
/// damage. An empty segment follows at `synced_end`.
pub(super) fn mark_missing_tail<S: LogStore>(
    store: &mut S,
    log: &Log<S>,
    now: Now,
    end: i64,
    synced_end: i64,
) -> Result<(), LogError> {
    // The repair may bring a whole segment's worth of records, so they get a file of their own.
    let mut tail = match log.segments.last().filter(|last| last.base_offset == end) {
        Some(empty) => empty.clone(),
        None => Segment::create(store, &log.dir, end, now.wall)?,
    };
    mark_end_damaged(store, &mut tail)?;
    Segment::create(store, &log.dir, synced_end, now.wall)?;
    Ok(())
}

/// Marks a segment that has lost synced records as damaged, so that a repair copies them again. The
/// mark is an invalid batch header, appended to the file for later scans to find.
fn mark_end_damaged<S: LogStore>(
    store: &mut S,
    segment: &mut Segment<S::File>,
) -> Result<(), StoreError> {
    store.append(&segment.log, &[IoSlice::new(&DAMAGE)])?;
    segment.size = segment.size.saturating_add(BATCH_HEADER_SIZE as u64);
    Ok(())
}
