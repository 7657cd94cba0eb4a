//! Crash-safe replacement of segments by their cleaned version.
//!
//! The new segment's files are written as `.cleaned` and synced, then renamed to `.swap`. The old
//! segments are renamed to `.deleted`, and then the new files get their plain names. The renames
//! reach the disk in that order. Opening a log finishes a swap only once the first old segment has
//! gone. Until then the old segments are all there, and a `.swap` file may as well be the stale
//! leftover of an earlier copy. A `.cleaned` file at the same or a lower offset shows a swap that
//! had just begun.

use ottla_base::time::Now;

use super::error::LogError;
use super::file_list;
use super::file_names::{self, CLEANED_SUFFIX, SNAPSHOT_SUFFIX, SWAP_SUFFIX};
use super::log::Log;
use super::segment::Segment;
use super::store::{LogStore, StoreError};
use ottla_record::{BATCH_HEADER_SIZE, BatchHeader};

impl<S: LogStore> Log<S> {
    /// Replaces segments with their compacted version `cleaned`, whose `.cleaned` files must be
    /// synced. `replaced` lists their base offsets in ascending order, starting with that of
    /// `cleaned`. Slices of the old files stay readable. Sync the directory to make the swap
    /// durable.
    pub(super) fn replace_segments(
        &mut self,
        store: &mut S,
        now: Now,
        cleaned: Segment<S::File>,
        replaced: &[i64],
    ) -> Result<(), LogError> {
        if replaced.len() > 1 {
            // After a kill, the list would name the merged segments as missing.
            self.remove_file(store, file_names::SEGMENT_LIST_FILE)?;
        }

        let base_offset = cleaned.base_offset;
        let names: Vec<_> = Segment::<S::File>::file_names(base_offset)
            .into_iter()
            .filter(|name| {
                cleaned.txn_index.is_some() || !name.ends_with(file_names::TXN_INDEX_SUFFIX)
            })
            .map(|name| self.path(&name))
            .collect();
        for path in &names {
            store.rename(
                &format!("{path}{CLEANED_SUFFIX}"),
                &format!("{path}{SWAP_SUFFIX}"),
            )?;
        }

        let mut old: Vec<_> = replaced
            .iter()
            .flat_map(|base| Segment::<S::File>::file_names(*base))
            .collect();

        // Producer snapshots at base offsets that no longer begin a segment are deleted too.
        let gone = |offset: &i64| *offset != base_offset && replaced.binary_search(offset).is_ok();
        old.extend(
            replaced
                .iter()
                .filter(|base| gone(base))
                .map(|base| file_names::with_offset(*base, SNAPSHOT_SUFFIX)),
        );
        self.snapshots.retain(|offset| !gone(offset));
        self.remove_later(store, now, old)?;
        for path in &names {
            store.rename(&format!("{path}{SWAP_SUFFIX}"), path)?;
        }

        let first = self
            .segments
            .partition_point(|segment| segment.base_offset < base_offset);
        let is_replaced =
            |segment: &Segment<S::File>| replaced.binary_search(&segment.base_offset).is_ok();
        self.segments.retain(|segment| !is_replaced(segment));
        self.segments
            .insert(first.min(self.segments.len()), cleaned);
        debug_assert!(
            self.segments
                .is_sorted_by(|one, next| one.base_offset < next.base_offset),
            "a cleaned segment takes the base offset of the first one that it replaces"
        );

        debug_assert!(
            self.active()
                .is_some_and(|active| active.base_offset > base_offset),
            "the cleaner stops before the active segment, and a truncation abandons it"
        );
        self.layout = self.layout.wrapping_add(1);
        self.high_watermark_position = self
            .high_watermark_position
            .filter(|at| replaced.binary_search(&at.segment_base_offset).is_err());
        Ok(())
    }
}

/// The outcome of [`finish`].
#[derive(Debug, Default)]
pub(crate) struct Swaps {
    pub has_completed: bool,
    /// The new names of the `.log.swap` files that replace nothing.
    pub set_aside: Vec<String>,
}

/// Completes or rolls back a segment replacement whose `.swap` files were left by an interrupted
/// compaction, whether Ottla's or Apache Kafka's. A clean stop interrupts none.
pub(crate) fn finish<S: LogStore>(
    store: &mut S,
    dir: &str,
    clean_shutdown: bool,
) -> Result<Swaps, LogError> {
    let entries = store.list(dir)?;
    let files = entries.iter().filter(|entry| !entry.is_dir);
    let names = Vec::from_iter(files.map(|entry| entry.name.as_str()));
    let has = |name: &str| names.binary_search(&name).is_ok();
    let cleaned = names
        .iter()
        .filter_map(|name| parse_base_offset(name.strip_suffix(CLEANED_SUFFIX)?))
        .min();
    let mut swaps = Vec::new();
    let mut stale = Vec::new();

    for name in names.iter().filter(|name| name.ends_with(SWAP_SUFFIX)) {
        let plain = name.trim_end_matches(SWAP_SUFFIX);
        let whole = parse_base_offset(plain)
            .filter(|offset| cleaned.is_none_or(|cleaned| *offset < cleaned));
        let Some(base_offset) = whole else {
            remove(store, dir, name)?;
            continue;
        };

        // The records get their plain name first, and so an index may be left alone as `.swap`.
        let records = file_names::with_offset(base_offset, file_names::LOG_SUFFIX);
        let is_with_records = has(&format!("{records}{SWAP_SUFFIX}"));
        if clean_shutdown || has(if is_with_records { &records } else { plain }) {
            stale.push(*name);
        } else {
            swaps.push((name, plain));
        }
    }

    // The records go last, or a start after a kill here would take their indexes for current.
    stale.sort_by_key(|name| name.contains(file_names::LOG_SUFFIX));
    let mut set_aside = Vec::new();
    for name in stale {
        let new_name = file_list::set_aside(store, dir, &entries, name)?;
        if name.contains(file_names::LOG_SUFFIX) {
            set_aside.push(new_name);
        }
    }

    let mut range: Option<(i64, i64)> = None;
    for (name, plain) in &swaps {
        let Some(base_offset) = file_names::offset_of(plain, file_names::LOG_SUFFIX) else {
            continue;
        };
        let end = end_offset(store, &format!("{dir}/{name}"), base_offset)?;
        let (from, to) = range.unwrap_or((base_offset, end));
        range = Some((from.min(base_offset), to.max(end)));
    }

    if let Some((from, to)) = range {
        for name in names.iter().filter(|name| {
            parse_base_offset(name).is_some_and(|offset| (from..to).contains(&offset))
        }) {
            remove(store, dir, name)?;
        }
    }

    for (name, plain) in &swaps {
        store.rename(&format!("{dir}/{name}"), &format!("{dir}/{plain}"))?;
    }
    Ok(Swaps {
        has_completed: !swaps.is_empty(),
        set_aside,
    })
}

/// Parses the base offset from the name of a segment's log, index or snapshot file. The name must
/// have no further suffix, such as `.swap`.
fn parse_base_offset(name: &str) -> Option<i64> {
    [
        file_names::LOG_SUFFIX,
        file_names::INDEX_SUFFIX,
        file_names::TIME_INDEX_SUFFIX,
        file_names::TXN_INDEX_SUFFIX,
        file_names::SNAPSHOT_SUFFIX,
    ]
    .iter()
    .find_map(|suffix| file_names::offset_of(name, suffix))
}

/// Deletes the file `name` in `dir`. A missing file is not an error.
fn remove<S: LogStore>(store: &mut S, dir: &str, name: &str) -> Result<(), LogError> {
    match store.remove(&format!("{dir}/{name}")) {
        Ok(()) | Err(StoreError::NotFound) => Ok(()),
        Err(error) => Err(error.into()),
    }
}

/// Returns the offset after the last batch of a `.log` file.
fn end_offset<S: LogStore>(store: &mut S, path: &str, base_offset: i64) -> Result<i64, LogError> {
    let file = store.open(path)?;
    let len = store.len(&file)?;
    let mut position = 0_u64;
    let mut end = base_offset;
    while position < len {
        let mut header = [0; BATCH_HEADER_SIZE];
        let read = store.read_at(&file, position, &mut header)?;
        let header = BatchHeader::read_stored(header.get(..read).unwrap_or_default());
        let corrupt = |reason: String| LogError::Corrupt {
            path: path.to_owned(),
            position,
            reason,
        };
        let header = header.map_err(|error| corrupt(error.to_string()))?;
        end = header.next_offset();
        position = position.saturating_add(header.size_in_bytes() as u64);
    }
    Ok(end)
}
