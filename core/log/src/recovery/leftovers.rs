//! Files that an earlier run left in a partition's directory and that are not part of the log.

use ottla_planted::{Mutation, Planted};

use super::OpenLog;
use crate::error::LogError;
use crate::file_names::{self, CLEANED_SUFFIX, DELETED_SUFFIX, LOG_SUFFIX, SWAP_SUFFIX};
use crate::store::{Entry, LogStore};
use crate::swap;
use crate::unsettled::UnsettledMarker;

/// The result of removing leftover files from a partition's directory during recovery: the files
/// that remain, and any signs of an interrupted earlier run.
#[derive(Debug)]
pub(super) struct DirectoryState {
    /// The files that stay.
    pub entries: Vec<Entry>,
    /// True if files were removed or renamed.
    pub has_changed: bool,
    /// True if an earlier run was interrupted while it changed the log's set of files.
    pub was_interrupted: bool,
    /// The new names of stale `.swap` files.
    pub set_aside: Vec<String>,
    /// The marker file that says that an earlier cut or index rebuild may not be synced.
    pub(crate) unsettled_marker: Option<UnsettledMarker>,
}

/// Removes the files left in a log by an interrupted segment deletion or compaction, and index
/// files that have no `.log` file. Returns the remaining files, and whether anything changed.
pub(super) fn remove_leftovers<S: LogStore>(
    store: &mut S,
    options: &OpenLog,
) -> Result<DirectoryState, LogError> {
    let dir = &options.dir;
    let planted = options.config.planted;
    inject_swap_bug(store, dir, planted)?;
    let swaps = swap::finish(store, dir, options.clean_shutdown)?;
    let mut found = DirectoryState {
        entries: Vec::new(),
        has_changed: swaps.has_completed || !swaps.set_aside.is_empty(),
        was_interrupted: swaps.has_completed,
        set_aside: swaps.set_aside,
        unsettled_marker: None,
    };
    let entries = store.list(dir)?;
    let bases = offsets(&entries, LOG_SUFFIX);

    for entry in entries.into_iter().filter(|entry| !entry.is_dir) {
        if let Some(marker) = UnsettledMarker::from_name(&entry.name, options.recovery_point) {
            found.unsettled_marker = Some(marker);
            found.was_interrupted = true;
            continue;
        }

        let is_orphan = [
            file_names::INDEX_SUFFIX,
            file_names::TIME_INDEX_SUFFIX,
            file_names::TXN_INDEX_SUFFIX,
        ]
        .iter()
        .find_map(|suffix| file_names::offset_of(&entry.name, suffix))
        .is_some_and(|offset| bases.binary_search(&offset).is_err());

        // Snapshots of the metadata log have a scheme of their own for deletion, and are not ours.
        let is_deleted = entry.name.ends_with(DELETED_SUFFIX) && !planted.is(Mutation::DeletedKept);
        let is_cleaned = entry.name.ends_with(CLEANED_SUFFIX);
        let is_leftover = (is_deleted && !entry.name.contains(".checkpoint"))
            || is_cleaned
            || entry.name.ends_with(".tmp");
        if is_orphan || is_leftover {
            store.remove(&format!("{dir}/{}", entry.name))?;
            found.has_changed = true;
            found.was_interrupted |= is_orphan || is_cleaned;
        } else {
            found.entries.push(entry);
        }
    }
    Ok(found)
}

/// Injects a deliberate recovery bug, if the simulation has enabled it in `planted`. Unfinished
/// compaction output (`.cleaned`) is renamed as finished (`.swap`), or the reverse.
fn inject_swap_bug<S: LogStore>(
    store: &mut S,
    dir: &str,
    planted: Planted,
) -> Result<(), LogError> {
    let renames = [
        (Mutation::CleanedTakenForWhole, CLEANED_SUFFIX, SWAP_SUFFIX),
        (Mutation::SwapNotCompleted, SWAP_SUFFIX, CLEANED_SUFFIX),
    ];
    let Some((_, from, to)) = renames
        .into_iter()
        .find(|(mutation, ..)| planted.is(*mutation))
    else {
        return Ok(());
    };

    for entry in store.list(dir)? {
        if let Some(plain) = entry.name.strip_suffix(from) {
            store.rename(
                &format!("{dir}/{}", entry.name),
                &format!("{dir}/{plain}{to}"),
            )?;
        }
    }
    Ok(())
}

/// Returns the offsets in the file names that end with `suffix`, in ascending order.
pub(super) fn offsets(entries: &[Entry], suffix: &str) -> Vec<i64> {
    let mut offsets: Vec<_> = entries
        .iter()
        .filter(|entry| !entry.is_dir)
        .filter_map(|entry| file_names::offset_of(&entry.name, suffix))
        .collect();
    offsets.sort_unstable();
    offsets
}
