//! Checks the index of aborted transactions against the markers in the log.

use ottla_base::tree::BTreeMap;
use ottla_log::AbortedTxn;
use ottla_log::txn_index::TXN_INDEX_ENTRY_SIZE;
use ottla_record::{Batch, EndTxnMarker};

use super::report::FileLocation;
use super::segment::ScanState;
use super::{CheckContext, LogStore};

/// The aborted transactions listed in one segment's `.txnindex` file, loaded to be checked against
/// the log.
#[derive(Debug)]
pub(super) struct AbortedTransactions {
    path: String,
    mended: bool,
    /// The entries with their positions in the file, by the offsets of their markers.
    entries: BTreeMap<i64, (u64, AbortedTxn)>,
}

impl AbortedTransactions {
    /// Reads and validates a segment's `.txnindex`, which is missing if no transaction was aborted.
    /// `mended` means that the broker's next start repairs the file, so problems are reported as
    /// notes rather than faults.
    pub(super) fn read<S: LogStore>(
        run: &mut CheckContext<'_, S>,
        path: String,
        base_offset: i64,
        next_base: Option<i64>,
        mended: bool,
    ) -> Self {
        let bytes = run.read_whole_file(&path).unwrap_or_default();
        let (entries, rest) = bytes.as_chunks::<TXN_INDEX_ENTRY_SIZE>();
        let mut read = Self {
            path,
            mended,
            entries: BTreeMap::new(),
        };
        let position = |slot: usize| (slot as u64).saturating_mul(TXN_INDEX_ENTRY_SIZE as u64);
        let mut last = base_offset.saturating_sub(1);

        for (slot, bytes) in entries.iter().enumerate() {
            let at = position(slot);
            let Some(entry) = AbortedTxn::from_array(bytes) else {
                read.report_problem(run, at, "an entry of an unknown version");
                continue;
            };
            let AbortedTxn {
                first_offset,
                last_offset,
                last_stable_offset,
                ..
            } = entry;

            if last_offset <= last || next_base.is_some_and(|next| last_offset >= next) {
                read.report_problem(
                    run,
                    at,
                    format_args!(
                        "the marker's offset {last_offset} is out of order or of another segment"
                    ),
                );
            }

            if first_offset > last_offset || last_stable_offset > last_offset.saturating_add(1) {
                let what = format_args!(
                    "first offset {first_offset}, last offset {last_offset} and last stable offset {last_stable_offset} \
                     do not fit together"
                );
                read.report_problem(run, at, what);
            }
            last = last.max(last_offset);
            read.entries.insert(last_offset, (at, entry));
        }

        if !rest.is_empty() {
            read.report_problem(run, position(entries.len()), "the last entry is cut");
        }
        read
    }

    /// Checks the segment's next batch against its `.txnindex` file, and reports mismatches to
    /// `run`. An abort marker needs an index entry if the scan has seen records of its transaction.
    /// `walk` tracks the open transactions.
    pub(super) fn pass<S: LogStore>(
        &mut self,
        run: &mut CheckContext<'_, S>,
        batch: &Batch,
        walk: &mut ScanState,
    ) {
        let header = batch.header();
        if !header.is_transactional() {
            return;
        }
        if !header.is_control() {
            walk.open_transactions
                .entry(header.producer_id)
                .or_insert(header.base_offset);
            return;
        }

        let Some(marker) = marker_of(batch) else {
            return;
        };
        let first_offset = walk.open_transactions.remove(&header.producer_id);
        let listed = self.entries.remove(&header.base_offset);
        match (listed, first_offset) {
            (Some((at, entry)), _)
                if marker.is_commit || entry.producer_id != header.producer_id =>
            {
                let what = format_args!(
                    "producer {} at offset {}: there is no marker of its abort",
                    entry.producer_id, entry.last_offset
                );
                self.report_problem(run, at, what);
            }
            (None, Some(first_offset)) if !marker.is_commit => {
                let what = format_args!(
                    "producer {} aborted offsets {first_offset} to {}: no entry says so",
                    header.producer_id, header.base_offset
                );
                run.report
                    .fault_or_note(self.mended, &self.path, FileLocation::Whole, what);
            }
            _ => {}
        }
    }

    /// Reports the index entries whose abort marker was not found in the segment. With
    /// `may_have_gaps` it reports nothing, since compaction may have removed the markers.
    pub(super) fn finish<S: LogStore>(self, run: &mut CheckContext<'_, S>, may_have_gaps: bool) {
        if !may_have_gaps {
            for (at, entry) in self.entries.values() {
                let what = format_args!(
                    "there is no marker of an abort at offset {}",
                    entry.last_offset
                );
                self.report_problem(run, *at, what);
            }
        }
    }

    /// Reports the problem `what` at byte `at` of the `.txnindex` file. It is downgraded from a
    /// fault to a note if the broker will repair the file at its next start.
    fn report_problem<S: LogStore>(
        &self,
        run: &mut CheckContext<'_, S>,
        at: u64,
        what: impl std::fmt::Display,
    ) {
        run.report
            .fault_or_note(self.mended, &self.path, FileLocation::Byte(at), what);
    }
}

/// Decodes the commit or abort marker in a control batch's first record.
fn marker_of(batch: &Batch) -> Option<EndTxnMarker> {
    let record = batch
        .records(&ottla_record::Compressors::default())
        .ok()?
        .next()?
        .ok()?;
    EndTxnMarker::read(&record.key?, &record.value?)
}
