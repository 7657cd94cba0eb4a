//! Checks one segment: its batches, and its indexes against them.

use std::fmt::Display;

use ottla_base::tree::{BTreeMap, BTreeSet};
use ottla_log::file_names::{
    INDEX_SUFFIX, LOG_SUFFIX, TIME_INDEX_SUFFIX, TXN_INDEX_SUFFIX, with_offset,
};
use ottla_log::log_file::LogFile;
use ottla_log::{LeaderEpochs, LogError};
use ottla_record::{Batch, BatchHeader};

use super::aborted::AbortedTransactions;
use super::indexes::{OffsetEntries, TimeEntries};
use super::partition::{OnBatch, ReplicaDirectory};
use super::report::FileLocation;
use super::{CheckContext, LogStore};

/// The state carried from one segment to the next while a log is checked: the expected offset, the
/// leader epochs and the open transactions.
#[derive(Debug)]
pub(super) struct ScanState {
    /// The offset after the last batch; `None` before the first segment, and where a segment cannot
    /// be read to its end.
    pub(super) next_offset: Option<i64>,
    epochs: LeaderEpochs,
    /// The first offset of each open transaction, by producer id.
    pub(super) open_transactions: BTreeMap<i64, i64>,
}

impl ScanState {
    /// Creates the state for checking a log from its first segment. `entries` are the epochs and
    /// start offsets in `leader-epoch-checkpoint`. If there are none, the batches' epochs are not
    /// checked.
    pub(super) fn new(entries: &[(i32, i64)]) -> Self {
        let mut epochs = LeaderEpochs::default();
        for (epoch, start_offset) in entries {
            epochs.assign(*epoch, *start_offset);
        }
        Self {
            next_offset: None,
            epochs,
            open_transactions: BTreeMap::new(),
        }
    }
}

/// The context for checking one replica's log segments: its directory and the index files found
/// there.
#[derive(Debug)]
pub(super) struct Segments<'a> {
    pub(super) place: &'a ReplicaDirectory,
    pub(super) indexes: &'a BTreeSet<(i64, &'static str)>,
}

/// The segment that is being checked.
struct Segment<'a> {
    place: &'a ReplicaDirectory,
    path: String,
    base_offset: i64,
    /// Recovery reads this segment in full, rebuilds its indexes, and cuts off a torn tail.
    mended: bool,
    is_last: bool,
    /// A wrong leader epoch has been reported, which is done only once for each segment.
    epochs_differ: bool,
}

impl Segments<'_> {
    /// Checks the batches and indexes of the segment at `base_offset`, and reports corruption to
    /// `run`. `next_base` is the next segment's base offset. `walk` carries state from one segment
    /// to the next.
    pub(super) fn check<S: LogStore>(
        &self,
        run: &mut CheckContext<'_, S>,
        base_offset: i64,
        next_base: Option<i64>,
        walk: &mut ScanState,
        on_batch: OnBatch<'_>,
    ) {
        let place = self.place;
        run.report.segments = run.report.segments.saturating_add(1);
        let mut segment = Segment {
            place,
            path: self.path(base_offset, LOG_SUFFIX),
            base_offset,
            mended: !place.clean && next_base.is_none_or(|next| next > place.recovery_point),
            is_last: next_base.is_none(),
            epochs_differ: false,
        };
        segment.check_base_offset(run, walk);

        let mut offsets = self.read_index(run, &segment, INDEX_SUFFIX, OffsetEntries::read);
        let mut times = self.read_index(run, &segment, TIME_INDEX_SUFFIX, TimeEntries::read);
        let mut aborted = AbortedTransactions::read(
            run,
            self.path(base_offset, TXN_INDEX_SUFFIX),
            base_offset,
            next_base,
            segment.mended,
        );
        let path = segment.path.clone();
        let mut file = match LogFile::open(run.store, &path) {
            Ok(file) => file,
            Err(error) => return report_log_error(run, &path, error),
        };

        // Checks that depend on the records are skipped unless the records are sound.
        let mut sound = true;
        loop {
            let (position, batch) = match file.next(run.store) {
                Ok(Some(found)) => found,
                Ok(None) => break,
                Err(error) => {
                    walk.next_offset = None;
                    return segment.report_corrupt_tail(run, error);
                }
            };
            run.report.batches = run.report.batches.saturating_add(1);
            run.report
                .advance(&path, batch.header().size_in_bytes() as u64);
            sound &= segment.check_batch(run, position, &batch, walk);
            offsets.pass(run, position, batch.header());
            if sound {
                times.pass(run, batch.header());
                aborted.pass(run, &batch, walk);
                on_batch(&mut run.report, &path, position, &batch);
            }
        }

        let next_offset = walk.next_offset.unwrap_or(base_offset);
        offsets.finish(run, next_offset, file.len());
        if sound {
            times.finish(run, next_offset);
            aborted.finish(run, place.may_have_gaps);
        }
    }

    /// Loads a segment's offset or time index, as the file `suffix` selects, using the parser
    /// `read`. If the file is missing, reports that and returns an empty index.
    fn read_index<S: LogStore, I: Default>(
        &self,
        run: &mut CheckContext<'_, S>,
        segment: &Segment<'_>,
        suffix: &'static str,
        read: impl Fn(&mut CheckContext<'_, S>, String, i64, bool) -> I,
    ) -> I {
        let path = self.path(segment.base_offset, suffix);
        if self.indexes.contains(&(segment.base_offset, suffix)) {
            return read(run, path, segment.base_offset, segment.mended);
        }
        run.report
            .fault_or_note(segment.mended, &path, FileLocation::Whole, "it is missing");
        I::default()
    }

    /// Returns the path of the segment file with this base offset and suffix.
    fn path(&self, base_offset: i64, suffix: &str) -> String {
        format!("{}/{}", self.place.dir, with_offset(base_offset, suffix))
    }
}

impl Segment<'_> {
    /// Checks that the segment begins where the previous one ended.
    fn check_base_offset<S: LogStore>(&self, run: &mut CheckContext<'_, S>, walk: &mut ScanState) {
        let next_offset = *walk.next_offset.get_or_insert(self.base_offset);
        if self.base_offset < next_offset {
            let what = format_args!(
                "the segment before it goes on to offset {}",
                next_offset.saturating_sub(1)
            );
            run.report.fault(&self.path, FileLocation::Whole, what);
        } else if self.base_offset > next_offset && !self.place.may_have_gaps {
            // Records below the recovery point were synced, so a crash cannot have lost them.
            let mended = self.mended && next_offset >= self.place.recovery_point;
            let what = describe_gap(next_offset, self.base_offset);
            run.report
                .fault_or_note(mended, &self.path, FileLocation::Whole, what);
        }
        walk.next_offset = Some(next_offset.max(self.base_offset));
    }

    /// Reports that the rest of the segment is corrupt or unreadable.
    fn report_corrupt_tail<S: LogStore>(&self, run: &mut CheckContext<'_, S>, error: LogError) {
        match error {
            LogError::Corrupt {
                position, reason, ..
            } => {
                let mended = self.mended && self.is_last;
                run.report
                    .fault_or_note(mended, &self.path, FileLocation::Byte(position), reason);
            }
            error => report_log_error(run, &self.path, error),
        }
    }

    /// Checks a batch. Returns `false` if its records cannot be trusted.
    fn check_batch<S: LogStore>(
        &mut self,
        run: &mut CheckContext<'_, S>,
        position: u64,
        batch: &Batch,
        walk: &mut ScanState,
    ) -> bool {
        let header = batch.header();
        let next_offset = walk.next_offset.unwrap_or(self.base_offset);
        let path = self.path.as_str();
        let mut fault =
            |what: &dyn Display| run.report.fault(path, FileLocation::Byte(position), what);
        if let Err(error) = batch.check_crc() {
            fault(&error);
            // Its offsets may be right, and then the next batch must not report a gap.
            walk.next_offset = Some(next_offset.max(header.next_offset()));
            return false;
        }

        if header.last_offset_delta < 0 {
            fault(&format_args!(
                "last offset delta {} is negative",
                header.last_offset_delta
            ));
            return false;
        }

        if header.base_offset < self.base_offset {
            fault(&format_args!(
                "offset {} is below the offset in the file's name",
                header.base_offset
            ));
        } else if header.base_offset < next_offset {
            fault(&format_args!(
                "offset {} comes after offset {}",
                header.base_offset,
                next_offset.saturating_sub(1)
            ));
        } else if header.base_offset > next_offset && !self.place.may_have_gaps {
            fault(&describe_gap(next_offset, header.base_offset));
        }

        if let Some(what) = records_fault(batch, run.compressors) {
            run.report.fault(path, FileLocation::Byte(position), what);
        }
        self.check_epoch(run, position, header, walk);
        walk.next_offset = Some(next_offset.max(header.next_offset()));
        true
    }

    /// Checks the batch's leader epoch against `leader-epoch-checkpoint`.
    fn check_epoch<S: LogStore>(
        &mut self,
        run: &mut CheckContext<'_, S>,
        position: u64,
        header: &BatchHeader,
        walk: &ScanState,
    ) {
        let Some(earliest) = walk.epochs.earliest() else {
            return;
        };
        let known = walk.epochs.epoch_for_offset(header.base_offset);
        let written = header.partition_leader_epoch;
        let below_start = header.base_offset < earliest.start_offset;
        if self.epochs_differ || written < 0 || below_start || known == Some(written) {
            return;
        }

        self.epochs_differ = true;
        let known = known.unwrap_or(-1);
        let what = format_args!(
            "written in leader epoch {written}, and leader-epoch-checkpoint says {known}"
        );
        run.report
            .fault_or_note(self.mended, &self.path, FileLocation::Byte(position), what);
    }
}

/// Formats the message that the offsets from `next_offset` up to, but excluding, `found` are
/// missing from a log.
fn describe_gap(next_offset: i64, found: i64) -> String {
    match found.saturating_sub(1) {
        last if last == next_offset => format!("offset {last} is missing before it"),
        last => format!("offsets {next_offset} to {last} are missing before it"),
    }
}

/// Returns the first fault in a batch's records, if any.
fn records_fault(batch: &Batch, compressors: &ottla_record::Compressors) -> Option<String> {
    let header = batch.header();
    let records = match batch.records(compressors) {
        Ok(records) => records,
        Err(error) => return Some(error.to_string()),
    };
    let mut last = header.base_offset.saturating_sub(1);

    for record in records {
        let record = match record {
            Ok(record) => record,
            Err(error) => return Some(error.to_string()),
        };
        if record.offset <= last || record.offset > header.last_offset() {
            return Some(format!(
                "record offset {} comes after {last} or the batch's last",
                record.offset
            ));
        }
        last = record.offset;
    }
    None
}

/// Adds an error from reading the segment file `path` to the check's report. A storage error counts
/// as an unreadable file, and any other error as faulty contents.
fn report_log_error<S: LogStore>(run: &mut CheckContext<'_, S>, path: &str, error: LogError) {
    match error {
        LogError::Store(error) => run.report.unreadable(path, &error),
        error => run.report.fault(path, FileLocation::Whole, error),
    }
}
