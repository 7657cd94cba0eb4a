//! Restores the leader epochs of deleted records that a crash has brought back.

use crate::error::LogError;
use crate::leader_epochs::LeaderEpochs;
use crate::log::Log;
use crate::store::LogStore;
use ottla_record::BatchHeader;

/// Restores the epochs of deleted records that a crash brought back: the epoch file is trimmed at
/// once, but the new log start can be lost. A log truncated to those records would otherwise have
/// no epoch. Returns true if the file must be written.
///
/// It reads a few headers for each epoch, not all of them: epochs rise.
pub(super) fn restore_epochs<S: LogStore>(
    store: &mut S,
    log: &mut Log<S>,
) -> Result<bool, LogError> {
    let known_from = log
        .epochs
        .earliest()
        .map_or(log.log_end_offset, |first| first.start_offset);
    let mut epochs = match epochs_below(store, log, known_from) {
        // The damage is reported when a read reaches it.
        Err(LogError::Corrupt { .. }) => return Ok(false),
        found => found?,
    };
    if epochs.entries().is_empty() {
        return Ok(false);
    }

    for entry in log.epochs.entries() {
        epochs.assign(entry.epoch, entry.start_offset);
    }

    let has_changed = epochs != log.epochs;
    log.epochs = epochs;
    Ok(has_changed)
}

/// Rebuilds the leader epoch history for the offsets below `end` from the log's batch headers. Each
/// epoch's start is found by binary search.
fn epochs_below<S: LogStore>(
    store: &mut S,
    log: &Log<S>,
    end: i64,
) -> Result<LeaderEpochs, LogError> {
    let mut epochs = LeaderEpochs::default();
    let mut next = log.log_start_offset;
    while next < end {
        let Some(first) = batch_from(store, log, next, end)? else {
            break;
        };
        let epoch = first.partition_leader_epoch;
        epochs.assign(epoch, first.base_offset.max(next));

        // Offsets below `next` have this epoch or an earlier one; those from `later` on do not.
        next = first.next_offset();
        let mut later = end;
        while next < later {
            let middle = next.midpoint(later);
            match batch_from(store, log, middle, later)? {
                Some(batch) if batch.partition_leader_epoch <= epoch => next = batch.next_offset(),
                Some(batch) => later = middle.min(batch.base_offset),
                None => later = middle,
            }
        }
    }
    Ok(epochs)
}

/// Returns the header of the first batch that holds `offset` or follows it. Returns `None` if there
/// is no such batch with a base offset below `end`.
fn batch_from<S: LogStore>(
    store: &mut S,
    log: &Log<S>,
    offset: i64,
    end: i64,
) -> Result<Option<BatchHeader>, LogError> {
    let first = log.segment_index(offset).unwrap_or(0);
    for segment in log
        .segments
        .iter()
        .skip(first)
        .take_while(|segment| segment.base_offset < end)
    {
        if let Some(batch) = segment.find(store, offset)? {
            return Ok(Some(batch.header).filter(|header| header.base_offset < end));
        }
    }
    Ok(None)
}
