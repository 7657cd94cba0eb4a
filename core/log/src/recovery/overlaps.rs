//! Segments of an older copy that lie among the current ones, as two runs of `rsync` leave them.
//!
//! Such a segment is never merged into the log, since it may hold deleted keys or truncated
//! records. It is set aside where the other files prove it superseded. Otherwise the log does not
//! open.

use ottla_planted::Mutation;

use super::{OpenLog, Recovery, leftovers};
use crate::damage::segment_list;
use crate::file_list::set_aside;
use crate::file_names::{self, LOG_SUFFIX, LOST_SUFFIX, SNAPSHOT_SUFFIX};
use crate::scan::{Scan, ScanError};
use crate::store::Entry;
use crate::{LeaderEpochs, LogError, LogStore, Segment, StoreError};
use ottla_record::BatchHeader;

/// The files of a log that is being opened.
pub(super) struct Files<'a, F> {
    pub options: &'a OpenLog,
    pub entries: &'a [Entry],
    pub segments: &'a [Segment<F>],
    pub epochs: &'a LeaderEpochs,
    /// From this offset on, a power loss may explain an overlap.
    pub(crate) synced_end: i64,
}

impl<F: Clone> Files<'_, F> {
    /// Sets aside some superseded segments, and returns their new names. The caller has to look at
    /// the folder again until none is returned.
    ///
    /// Errors: [`LogError::Corrupt`] names two segments of which either may be the current one.
    pub(crate) fn set_superseded_aside<S: LogStore<File = F>>(
        &self,
        store: &mut S,
    ) -> Result<Vec<String>, LogError> {
        if self.options.config.planted.is(Mutation::OlderSegmentKept) {
            return Ok(Vec::new());
        }
        let mut superseded = self.unlisted(store)?;
        if superseded.is_empty() {
            superseded = self.covered(store)?;
        }
        superseded
            .into_iter()
            .map(|base_offset| self.set_aside(store, base_offset))
            .collect()
    }

    /// Returns the segments that the cleaner has merged away, by a current list of the segments.
    /// If all their records were deleted, they overlap nothing.
    fn unlisted<S: LogStore<File = F>>(&self, store: &mut S) -> Result<Vec<i64>, LogError> {
        if !self.has_file(file_names::SEGMENT_LIST_FILE) {
            return Ok(Vec::new());
        }

        let lines = segment_list::read(store, &self.options.dir)?;
        let Some((compacted_below, listed @ [first, .., last])) = lines.split_first() else {
            return Ok(Vec::new());
        };
        let mut found = Vec::from_iter(self.segments.iter().map(|segment| segment.base_offset));
        let is_current = found.last() == Some(last)
            && listed.iter().all(|base| found.binary_search(base).is_ok());
        if !is_current {
            return Ok(Vec::new());
        }

        found.retain(|base| {
            (first..compacted_below).contains(&base)
                && listed.binary_search(base).is_err()
                && !self.has_file(&file_names::with_offset(*base, LOST_SUFFIX))
        });
        Ok(found)
    }

    /// Returns the segments whose offsets lie within an earlier, current segment.
    fn covered<S: LogStore<File = F>>(&self, store: &mut S) -> Result<Vec<i64>, LogError> {
        let mut superseded = Vec::new();
        let mut rest = self.segments;
        while let [segment, later @ ..] = rest
            && let Some(next) = later.first()
        {
            rest = later;
            let Some(last) = overlapping_end(store, segment, next.base_offset)? else {
                continue;
            };
            let count = later.partition_point(|other| other.base_offset < last.next_offset());
            let (covered, following) = later.split_at(count);
            if self.supersedes(store, &last, covered, following.first())? {
                superseded.extend(covered.iter().map(|segment| segment.base_offset));
                rest = following;
            } else if next.base_offset < self.synced_end {
                return Err(self.conflict(segment, next));
            }
        }
        Ok(superseded)
    }

    /// Tells whether the segment that ends with the batch `last` is of this log's history, and the
    /// log loses no offset without the `covered` segments.
    fn supersedes<S: LogStore<File = F>>(
        &self,
        store: &mut S,
        last: &BatchHeader,
        covered: &[Segment<F>],
        following: Option<&Segment<F>>,
    ) -> Result<bool, LogError> {
        if self.epochs.epoch_for_offset(last.last_offset()) != Some(last.partition_leader_epoch) {
            return Ok(false);
        }

        let end = last.next_offset();
        let is_continued = match following {
            Some(following) => following.base_offset == end,
            None => self.options.clean_shutdown && self.options.recovery_point == end,
        };
        for segment in covered {
            let Some(tail) = scan_valid_batches(store, segment)? else {
                continue;
            };
            let is_longer = tail.last.next_offset() > end && !is_continued;
            let latest_epoch = self.epochs.latest_epoch().unwrap_or(-1);
            if is_longer || tail.last.partition_leader_epoch > latest_epoch {
                return Ok(false);
            }
        }
        Ok(true)
    }

    fn conflict(&self, segment: &Segment<F>, next: &Segment<F>) -> LogError {
        let path = |segment: &Segment<F>| {
            self.path(&file_names::with_offset(segment.base_offset, LOG_SUFFIX))
        };
        let reason = format!(
            "its offsets are also in {}, and either may be of an older copy. Stop the node, and move the outdated file away",
            path(segment)
        );
        LogError::Corrupt {
            path: path(next),
            position: 0,
            reason,
        }
    }

    /// Renames a segment's files, and returns the new name of its records.
    fn set_aside<S: LogStore<File = F>>(
        &self,
        store: &mut S,
        base_offset: i64,
    ) -> Result<String, LogError> {
        // The older copy may also have left a transaction index beside the merged segment.
        // Without its offset index, that segment gets all indexes anew.
        let before = self
            .segments
            .iter()
            .rfind(|segment| segment.base_offset < base_offset);
        if let Some(merged) = before.filter(|segment| segment.txn_index.is_some()) {
            let index = file_names::with_offset(merged.base_offset, file_names::INDEX_SUFFIX);
            ignore_missing(store.remove(&self.path(&index)))?;
        }

        let [records, offsets, times, aborts] = Segment::<F>::file_names(base_offset);
        let snapshot = file_names::with_offset(base_offset, SNAPSHOT_SUFFIX);
        for name in [snapshot, offsets, times, aborts] {
            ignore_missing(set_aside(store, &self.options.dir, self.entries, &name).map(drop))?;
        }

        // The records go last, so that the next start completes an interrupted one's work.
        Ok(set_aside(store, &self.options.dir, self.entries, &records)?)
    }

    fn has_file(&self, name: &str) -> bool {
        self.entries
            .binary_search_by(|entry| entry.name.as_str().cmp(name))
            .is_ok()
    }

    fn path(&self, name: &str) -> String {
        format!("{}/{name}", self.options.dir)
    }
}

/// Returns the new names of the segments that a recovery's start has set aside.
pub fn superseded_segments<S: LogStore>(recovery: &Recovery<S>) -> &[String] {
    &recovery.superseded
}

/// Makes a sync due for a log from which segments were set aside. After a power loss they would be
/// back, without the clean stop that has proved them outdated.
pub fn sync_set_aside<S: LogStore>(recovery: &mut Recovery<S>) {
    recovery.log.directory_changed = true;
    recovery.log.unsettled = true;
}

/// Tells whether two segments in a partition's folder have the same offsets.
pub fn has_overlap<S: LogStore>(store: &mut S, dir: &str) -> Result<bool, LogError> {
    let bases = leftovers::offsets(&store.list(dir)?, LOG_SUFFIX);
    for (base_offset, next) in bases.iter().zip(bases.iter().skip(1)) {
        let segment = Segment::open(store, dir, *base_offset, 0)?;
        if overlapping_end(store, &segment, *next)?.is_some() {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Returns a segment's last valid batch, if the segment reaches `next_base_offset`.
fn overlapping_end<S: LogStore>(
    store: &mut S,
    segment: &Segment<S::File>,
    next_base_offset: i64,
) -> Result<Option<BatchHeader>, LogError> {
    // The usual case needs only the headers after the last entry of the index.
    let mut position = segment
        .offset_index
        .last(store)?
        .map_or(0, |entry| entry.position);
    loop {
        match segment.batch_at(store, position) {
            Ok(Some(batch)) if batch.header.last_offset() < next_base_offset => {
                position = batch.end();
            }
            Ok(None) if position == segment.size => return Ok(None),
            Ok(_) | Err(LogError::Corrupt { .. }) => break,
            Err(error) => return Err(error),
        }
    }

    let Some(Tail { last, previous_end }) = scan_valid_batches(store, segment)? else {
        return Ok(None);
    };

    // No checksum covers a base offset. One that nothing confirms is damage, which a repair mends.
    let is_confirmed = last.base_offset == previous_end
        || previous_end > next_base_offset
        || segment.time_index.last().offset == last.last_offset();
    Ok((is_confirmed && last.last_offset() >= next_base_offset).then_some(last))
}

/// The end of a segment's valid batches.
struct Tail {
    last: BatchHeader,
    /// The offset after the batch before `last`.
    previous_end: i64,
}

/// Reads a segment for as long as its checksums hold and its offsets rise.
fn scan_valid_batches<S: LogStore>(
    store: &mut S,
    segment: &Segment<S::File>,
) -> Result<Option<Tail>, LogError> {
    let mut scan = Scan::starting_at(0);
    let mut tail = None::<Tail>;
    loop {
        let previous_end = tail
            .as_ref()
            .map_or(segment.base_offset, |tail| tail.last.next_offset());
        match scan.next(store, segment, true) {
            Ok(Some(next)) if next.batch.header.base_offset >= previous_end => {
                tail = Some(Tail {
                    last: next.batch.header,
                    previous_end,
                });
            }
            Ok(_) | Err(ScanError::Torn(_)) => return Ok(tail),
            Err(error) => return Err(error.at(segment, scan.position)),
        }
    }
}

fn ignore_missing(outcome: Result<(), StoreError>) -> Result<(), StoreError> {
    match outcome {
        Err(StoreError::NotFound) => Ok(()),
        outcome => outcome,
    }
}
