//! The start of a recovery: opens the log's files, and decides which segments are read whole.

use ottla_base::time::Now;
use ottla_planted::Mutation;

use super::outcomes::TransactionOutcomes;
use super::{
    OpenLog, Recovery, RecoveryReport, ToleratedDamage, believed, ignore_no_space, leftovers,
    overlaps, short_files,
};
use crate::checkpoint;
use crate::damage::abort_checksums;
use crate::error::LogError;
use crate::file_names::{
    ABORT_CHECKSUMS_FILE, COMPACTED_FILE, DAMAGED_FILE, DIRTY_FILE, LEADER_EPOCH_CHECKPOINT,
    LOG_SUFFIX, OFFSET_CHECKSUMS_FILE, SEGMENT_LIST_FILE, SNAPSHOT_SUFFIX,
};
use crate::log::Log;
use crate::producer_state::ProducerState;
use crate::read::ReadHintCache;
use crate::segment::Segment;
use crate::store::{Entry, LogStore};

impl<S: LogStore> Recovery<S> {
    /// Opens the files. Reads index ends, the leader epochs and a producer snapshot, and no
    /// records.
    ///
    /// Errors: [`LogError::Store`], [`LogError::Corrupt`] for segments that contradict each other.
    pub fn start(store: &mut S, now: Now, options: OpenLog) -> Result<Self, LogError> {
        Self::start_tiered(store, now, options, false)
    }

    /// Starts recovery like [`Recovery::start`]. With `is_tiered`, the log start offset may lie
    /// below the first local segment.
    pub fn start_tiered(
        store: &mut S,
        now: Now,
        mut options: OpenLog,
        is_tiered: bool,
    ) -> Result<Self, LogError> {
        let dir = options.dir.clone();
        store.create_dir(&dir)?;
        let leftovers::DirectoryState {
            entries,
            has_changed,
            was_interrupted,
            set_aside,
            unsettled_marker,
        } = leftovers::remove_leftovers(store, &options)?;
        let is_unsettled = unsettled_marker.is_some();
        let (epochs, epochs_broken) = believed::load_epochs(store, &dir, options.clean_shutdown)?;
        let has_file = |name| entries.iter().any(|entry| entry.name == name);
        let FoundSegments {
            mut segments,
            mut whole,
        } = open_segments(store, now, &options, &entries)?;

        // A segment that another one supersedes is set aside, and recovery begins again without it.
        let files = overlaps::Files {
            options: &options,
            entries: &entries,
            segments: &segments,
            epochs: &epochs,
            synced_end: if is_unsettled {
                0
            } else {
                options.recovery_point
            },
        };
        let superseded = files.set_superseded_aside(store)?;
        if !superseded.is_empty() {
            drop(segments);
            let mut recovery = Self::start_tiered(store, now, options, is_tiered)?;
            let superseded = set_aside.into_iter().chain(superseded);
            recovery.superseded.splice(..0, superseded);
            overlaps::sync_set_aside(&mut recovery);
            return Ok(recovery);
        }

        // The checkpoint may be from before a truncation, unless a clean stop has written it.
        let checkpointed = options.recovery_point;
        if let Some(lowered) = unsettled_marker.and_then(|marker| marker.recovery_point)
            && !(options.clean_shutdown
                && believed::ends_at_recovery_point(store, &mut segments, &options)?)
        {
            options.recovery_point = checkpointed.min(lowered);
        }

        let mut checked_from = None;
        if has_file(DAMAGED_FILE) {
            let damaged_from = read_offset_file(store, &dir, DAMAGED_FILE)?;
            let first = index_of_segment(&segments, damaged_from);
            whole.iter_mut().skip(first).for_each(|whole| *whole = true);
            checked_from = Some(first);
        }

        let compacted_below = if has_file(COMPACTED_FILE) {
            read_compacted_below(store, &dir, &segments)?
        } else {
            0
        };
        let is_repairable = checked_from.is_some() || !is_unsettled;
        let repairable_below = if is_repairable {
            options.recovery_point.min(options.high_watermark)
        } else {
            0
        };

        let may_be_compacted = options.config.compact || compacted_below > 0;
        if options.has_others && may_be_compacted && !was_interrupted {
            let completed = index_of_segment(&segments, repairable_below);
            for (segment, whole) in segments.iter_mut().zip(&whole).take(completed) {
                if *whole {
                    short_files::mark_if_short(store, segment)?;
                }
            }
        }

        let was_stopped = options.clean_shutdown;
        // The checkpoint alone is no proof, since its line may be a deleted topic's.
        let is_proven_synced = !is_unsettled
            && (was_stopped || options.high_watermark >= options.recovery_point)
            && options.log_start_offset < options.recovery_point
            && leftovers::offsets(&entries, SNAPSHOT_SUFFIX).contains(&options.recovery_point);
        let planted = options.config.planted;
        if planted.is(Mutation::LogStartForgotten) {
            options.log_start_offset = 0;
        }

        // An empty log has no batches to rebuild the epochs from.
        let epochs_broken = epochs_broken && segments.iter().any(|segment| segment.size > 0);
        let is_last_sound = whole.last().is_some_and(|whole| !whole);
        whole.iter_mut().for_each(|whole| *whole |= epochs_broken);
        options.clean_shutdown = planted.is(Mutation::RecoverySkipped)
            || (options.clean_shutdown
                && believed::ends_at_recovery_point(store, &mut segments, &options)?);

        // A log that has not changed since its last sync is believed without reading its tail.
        let has_epochs = has_file(LEADER_EPOCH_CHECKPOINT);
        let is_believed = options.clean_shutdown
            || (!was_interrupted
                && !epochs_broken
                && (options.recovery_point > 0 || !has_epochs)
                && is_last_sound
                && believed::is_unchanged_since_sync(store, &mut segments, &options)?);

        // The roll that has begun the last segment may not have reached the disk.
        let has_just_rolled = segments.len() > 1
            && segments
                .last()
                .is_some_and(|last| last.base_offset == options.recovery_point);
        let rebuilt_indexes = choose_whole_segments(
            store,
            &options,
            &segments,
            &mut whole,
            is_believed,
            has_just_rolled,
        )?;
        let has_rebuilt_indexes = !rebuilt_indexes.is_empty();

        let is_new = entries.is_empty() || !options.clean_shutdown;
        let has_crashed = !options.clean_shutdown && !entries.is_empty();
        if segments.is_empty() {
            let first = Segment::create(store, &dir, options.log_start_offset, now.wall)?;
            segments.push(first);
            whole.push(false);
        }

        let first_base_offset = segments.first().map_or(0, |first| first.base_offset);
        let log_start_offset = if is_tiered && !planted.is(Mutation::RemoteStartForgotten) {
            options.log_start_offset
        } else {
            options.log_start_offset.max(first_base_offset)
        };
        let mut log = Log {
            dir,
            config: options.config.clone(),
            segments,
            log_start_offset,
            saved_start: 0,
            start_changed: false,
            checksums_key: None,
            compacted_below,
            compacted_changed: has_crashed && !is_believed && compacted_below > 0,
            is_tiered,
            log_end_offset: i64::MAX,
            high_watermark: 0,
            high_watermark_position: None,
            recovery_point: if is_unsettled {
                first_base_offset
            } else {
                options.recovery_point
            },
            epochs,
            producers: ProducerState::default(),
            snapshots: leftovers::offsets(&entries, SNAPSHOT_SUFFIX),
            last_snapshot_offset: 0,
            readers: ReadHintCache::default(),
            removals: std::collections::VecDeque::new(),
            generation: 0,
            layout: 0,
            cleaned_up_to: None,
            first_horizon_ms: now.wall.saturating_add(crate::cleaner::FIRST_CLEANING_MS),
            is_marked_dirty: has_file(DIRTY_FILE),
            last_flush: now.monotonic,
            last_expiry: (now.wall, 0),
            directory_changed: has_changed || is_new || has_rebuilt_indexes,
            is_new,
            flushing_up_to: 0,
            epochs_changed: has_crashed && has_epochs,
            epochs_unwritten: None,
            rolled: has_crashed && has_just_rolled,
            unsettled: (has_crashed && !is_believed) || has_rebuilt_indexes,
            unsettled_marker,
            has_unsynced_truncation: false,
        };

        if has_file(OFFSET_CHECKSUMS_FILE) {
            log.load_offset_checksums(store)?;
        }
        if has_rebuilt_indexes {
            log.invalidate_recovery_point(store, checkpointed, None)?;
        }

        let next_offset = log.local_log_start_offset();
        let outcomes = if repairable_below > 0 && whole.contains(&true) {
            TransactionOutcomes::read(store, &log, options.recovery_point)?
        } else {
            TransactionOutcomes::default()
        };
        let producers = load_producers(store, &mut log, &whole)?;
        let mut report = RecoveryReport {
            rebuilt_indexes,
            ..RecoveryReport::default()
        };
        if has_crashed && producers.map_end_offset() < first_base_offset {
            // The producers of its remote segments are lost. A follower restores them.
            report.doubtful_from = Some(log.log_start_offset);
        }

        // The walk begins at the first segment that the producer state or a full scan needs.
        let first_unreplayed = log.segment_index(producers.map_end_offset()).unwrap_or(0);
        let first_whole = whole.iter().position(|whole| *whole).unwrap_or(usize::MAX);
        let last = log.segments.len().saturating_sub(1);
        let current = first_unreplayed.min(first_whole).min(last);
        let synced_end = (is_proven_synced && !is_believed).then_some(options.recovery_point);
        let mut recovery = Self {
            has_unread_list: has_file(SEGMENT_LIST_FILE),
            lost_segments: Vec::new(),
            superseded: set_aside,
            log,
            options,
            checkpointed,
            report,
            whole,
            producers,
            current,
            scan: None,
            next_offset,
            unconfirmed_from: None,
            repairable_below,
            checked_from,
            outcomes,
            synced_end,
            was_stopped,
            tolerated: ToleratedDamage::default(),
            started: now,
        };
        if !recovery.superseded.is_empty() {
            overlaps::sync_set_aside(&mut recovery);
        }
        Ok(recovery)
    }
}

/// The segments in a log's directory, in the order of their offsets.
struct FoundSegments<F> {
    segments: Vec<Segment<F>>,
    /// For each segment: whether it must be read whole, because its indexes cannot be trusted.
    whole: Vec<bool>,
}

/// Opens the segments among `entries`, and checks what can be checked without their records.
fn open_segments<S: LogStore>(
    store: &mut S,
    now: Now,
    options: &OpenLog,
    entries: &[Entry],
) -> Result<FoundSegments<S::File>, LogError> {
    let has_checksums = entries
        .iter()
        .any(|entry| entry.name == ABORT_CHECKSUMS_FILE);
    let checksums = if has_checksums {
        abort_checksums::read(store, &options.dir)?
    } else {
        Default::default()
    };

    let mut segments = Vec::new();
    let mut whole = Vec::new();
    for base_offset in leftovers::offsets(entries, LOG_SUFFIX) {
        let has_indexes = believed::has_index_files(entries, base_offset);
        let segment = Segment::open(store, &options.dir, base_offset, now.wall)?;
        let checksum = checksums.get(&(base_offset, segment.size));
        let may_be_outdated = options.config.compact && checksum.is_none();
        let is_sound = has_indexes
            && checksum.is_none_or(|checksum| *checksum == segment.abort_checksum)
            && believed::indexes_are_plausible(store, &segment)?
            && !(may_be_outdated && believed::has_outdated_aborts(store, &segment)?);
        segments.push(segment);
        whole.push(!is_sound);
    }
    Ok(FoundSegments { segments, whole })
}

/// Marks in `whole` the segments that a crash may have torn, and those that lack index entries.
/// Returns the base offsets of the synced segments whose indexes will be rebuilt.
fn choose_whole_segments<S: LogStore>(
    store: &mut S,
    options: &OpenLog,
    segments: &[Segment<S::File>],
    whole: &mut [bool],
    is_believed: bool,
    has_just_rolled: bool,
) -> Result<Vec<i64>, LogError> {
    let first_unsynced = index_of_segment(segments, options.recovery_point);
    let mut rebuilt_indexes = Vec::new();
    for (index, (segment, whole)) in segments.iter().zip(whole).enumerate() {
        if !is_believed && index >= first_unsynced {
            *whole = true;
            continue;
        }

        // A roll writes the last index entries, so they may be unsynced even if all of the
        // segment's records are synced.
        let is_last_synced = index.saturating_add(1) == first_unsynced;
        let lacks_entries = if options.clean_shutdown {
            is_last_synced && has_just_rolled && segment.has_invalid_indexes(store)?
        } else {
            is_last_synced && !segment.has_valid_indexes(store)?
        };
        if *whole || lacks_entries {
            *whole = true;
            rebuilt_indexes.push(segment.base_offset);
        }
    }
    Ok(rebuilt_indexes)
}

/// Returns the index of the segment that holds `offset`, or 0 if all begin above it.
fn index_of_segment<F>(segments: &[Segment<F>], offset: i64) -> usize {
    segments
        .partition_point(|segment| segment.base_offset <= offset)
        .saturating_sub(1)
}

/// Reads the offset in one of the log's marker files; 0 if it holds none.
fn read_offset_file<S: LogStore>(store: &mut S, dir: &str, name: &str) -> Result<i64, LogError> {
    let offset = checkpoint::read_offset(store, &format!("{dir}/{name}"))?;
    Ok(offset.unwrap_or(0))
}

/// Reads the offset below which compaction may have left gaps. The file is replaced without a sync,
/// so a power loss may empty it although earlier gaps are durable. Any segment may then follow one.
fn read_compacted_below<S: LogStore>(
    store: &mut S,
    dir: &str,
    segments: &[Segment<S::File>],
) -> Result<i64, LogError> {
    let path = format!("{dir}/{COMPACTED_FILE}");
    if let Some(offset) = checkpoint::read_offset(store, &path)? {
        return Ok(offset);
    }

    let offset = segments.last().map_or(0, |last| last.base_offset);
    ignore_no_space(checkpoint::write_offset(store, &path, offset).map_err(LogError::from))?;
    Ok(offset)
}

/// Loads the producer snapshot from which log recovery starts: the newest before any segment that
/// needs a full scan. `whole` says, for each segment, whether it needs that scan. Later snapshots
/// are deleted, since their records may turn out to be missing.
fn load_producers<S: LogStore>(
    store: &mut S,
    log: &mut Log<S>,
    whole: &[bool],
) -> Result<ProducerState, LogError> {
    let start = log.log_start_offset;
    if log.config.planted.is(Mutation::NewerSnapshotBelieved) {
        return log.load_snapshot(store, i64::MAX);
    }

    let first_whole = whole.iter().position(|whole| *whole);
    let end = match first_whole.and_then(|index| log.segments.get(index)) {
        Some(segment) => segment.base_offset,
        None => match log.segments.last_mut() {
            Some(active) => active
                .load_tail(store)
                .map_err(|error| error.in_dir(&log.dir))?,
            None => 0,
        },
    };

    let bases: Vec<_> = log
        .segments
        .iter()
        .map(|segment| segment.base_offset)
        .collect();
    let usable = log.snapshots.iter().filter(|offset| **offset <= end);
    let newest = usable.max().copied();
    log.remove_snapshots(store, |offset| {
        let is_worth_keeping = Some(offset) == newest || bases.binary_search(&offset).is_ok();
        offset > end || offset <= start || !is_worth_keeping
    })?;
    log.load_snapshot(store, end)
}
