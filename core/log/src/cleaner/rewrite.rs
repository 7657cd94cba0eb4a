//! The second pass of a cleaning: segments are written anew, several small ones into one, and take
//! the place of the old.

use std::collections::VecDeque;
use std::io::IoSlice;

use ottla_base::time::Timestamp;

use super::filter::Filter;
use super::reader::BatchReader;
use super::transactions::Transactions;
use super::{CleaningStats, StepContext, corrupt_batch_error};
use crate::error::LogError;
use crate::file_names::CLEANED_SUFFIX;
use crate::log::Log;
use crate::segment::Segment;
use crate::store::{LogStore, StoreError};
use crate::txn_index::AbortedTxn;
use ottla_record::{Batch, BatchHeader};

/// A file of records is at most this long, for its index to hold all positions.
const SEGMENT_BYTES_MAX: u64 = i32::MAX as u64;

/// Segments that become one, by base offset; the new one has that of the first.
pub(super) type SegmentGroup = VecDeque<i64>;

/// Groups the consecutive segments that begin below `end`, so that each group can be compacted into
/// one segment. A group's records and indexes must fit a segment's size limits, and its offsets one
/// index. Merging keeps compaction from leaving ever smaller segments.
pub(super) fn group_segments<S: LogStore>(
    log: &Log<S>,
    end: i64,
    first_uncleanable_offset: i64,
) -> VecDeque<SegmentGroup> {
    // DeleteRecords can move the first dirty offset, and with it `end`, into the active segment.
    let segments = log.segments_between(i64::MIN, end.min(first_uncleanable_offset));
    let nexts = segments
        .iter()
        .skip(1)
        .map(|segment| segment.base_offset)
        .chain([first_uncleanable_offset]);
    let config = log.config();
    let mut groups: VecDeque<SegmentGroup> = VecDeque::new();
    let mut sizes = [0_u64; 3];

    for (segment, next) in segments.iter().zip(nexts) {
        let own = segment.sizes();
        let mut together = own;
        for (sum, before) in together.iter_mut().zip(sizes) {
            *sum = sum.saturating_add(before);
        }

        let [records, offset_index, time_index] = together;
        let fits = |first: i64| {
            let reach = next.saturating_sub(1).saturating_sub(first);
            records <= config.segment_bytes
                && offset_index <= config.segment_index_bytes
                && time_index <= config.segment_index_bytes
                && (segment.size() == 0 || reach <= i64::from(i32::MAX))
        };

        match groups
            .back_mut()
            .filter(|group| group.front().copied().is_some_and(fits))
        {
            Some(group) => {
                group.push_back(segment.base_offset);
                sizes = together;
            }
            None => {
                groups.push_back(VecDeque::from([segment.base_offset]));
                sizes = own;
            }
        }
    }
    groups
}

/// The rewrite of one group of segments into one cleaned segment.
#[derive(Clone, Debug)]
pub(super) struct Rewrite<F> {
    /// The base offsets of all segments in the group.
    pub sources: SegmentGroup,
    /// The base offsets of the segments that remain to be read, starting with the current one.
    ahead: SegmentGroup,
    reader: Option<BatchReader>,
    pub target: Segment<F>,
}

impl<F: Clone> Rewrite<F> {
    /// Begins compacting the segments in `sources` into one, by creating the new segment's
    /// `.cleaned` files. `sources` must not be empty.
    pub(crate) fn start<S: LogStore<File = F>>(
        store: &mut S,
        log: &Log<S>,
        sources: SegmentGroup,
        now_ms: Timestamp,
    ) -> Result<Self, LogError> {
        let base_offset = sources.front().copied().unwrap_or(0);
        remove_cleaned_files(store, log, base_offset)?;
        let target = Segment::create_cleaned(store, log.dir(), base_offset, now_ms)?;
        Ok(Self {
            ahead: sources.clone(),
            sources,
            reader: None,
            target,
        })
    }

    /// Copies surviving records until the step's budget is spent. Returns true when the new segment
    /// is complete and only needs a sync.
    pub(crate) fn step<S: LogStore<File = F>>(
        &mut self,
        work: &mut StepContext<'_, S>,
        log: &Log<S>,
        mut filter: Filter<'_>,
        transactions: &mut Transactions,
        stats: &mut CleaningStats,
    ) -> Result<bool, LogError> {
        let mut output = Output::default();
        while !work.is_budget_spent() {
            let Some(segment) = self
                .ahead
                .front()
                .and_then(|base_offset| log.segment_at(*base_offset))
            else {
                break;
            };

            let reader = match &mut self.reader {
                Some(reader) => reader,
                None => {
                    transactions.expect_aborted(log.aborted_in(work.store, segment.base_offset)?);
                    self.reader.insert(BatchReader::new(log, segment, 0))
                }
            };
            let position = reader.position();
            let Some(batch) = work.next_batch(reader, segment)? else {
                self.reader = None;
                self.ahead.pop_front();
                continue;
            };

            stats.bytes_read = stats.bytes_read.saturating_add(batch.bytes().len() as u64);
            let cleaned = filter.clean(&batch, transactions, work.compressors, stats);
            let cleaned =
                cleaned.map_err(|error| corrupt_batch_error(segment, position, &error))?;
            output.aborted.extend(cleaned.aborted);

            if let Some(bytes) = cleaned.batch {
                let batch = Batch::read(&bytes)
                    .map_err(|error| segment.corruption_error(position, error))?;
                output.headers.push(*batch.header());
                output.bytes.extend_from_slice(&bytes);
            }
        }

        self.write(work, log, &output, stats)?;
        if !self.ahead.is_empty() {
            return Ok(false);
        }
        self.target.write_out_indexes(work.store, true)?;
        if let Some(last) = self.sources.back().and_then(|last| log.segment_at(*last)) {
            self.target.copy_modified_time(last);
        }
        Ok(true)
    }

    /// Appends the batches and aborted transactions that survived a compaction step to the new
    /// segment. Fails if its size or offsets would exceed a segment's limits.
    fn write<S: LogStore<File = F>>(
        &mut self,
        work: &mut StepContext<'_, S>,
        log: &Log<S>,
        output: &Output,
        stats: &mut CleaningStats,
    ) -> Result<(), LogError> {
        let bytes = output.bytes.len() as u64;
        let size = self.target.size().saturating_add(bytes);
        let last_offset = output
            .headers
            .last()
            .map_or(self.target.base_offset, BatchHeader::last_offset);
        if size > SEGMENT_BYTES_MAX || !self.target.fits(last_offset) {
            return Err(LogError::LargerThanSegment {
                size,
                segment_bytes: log.config().segment_bytes,
            });
        }

        let interval = log.config().index_interval_bytes;
        if bytes > 0 {
            let parts = [IoSlice::new(&output.bytes)];
            self.target
                .append(work.store, &parts, &output.headers, interval, 0)?;
        }

        for aborted in &output.aborted {
            self.target
                .append_aborted(work.store, log.dir(), CLEANED_SUFFIX, *aborted)?;
        }
        work.io_bytes = work.io_bytes.saturating_add(bytes);
        stats.bytes_written = stats.bytes_written.saturating_add(bytes);
        Ok(())
    }
}

/// The batches and aborted transactions that one step of log compaction adds to the cleaned
/// segment.
#[derive(Default)]
struct Output {
    bytes: Vec<u8>,
    headers: Vec<BatchHeader>,
    aborted: Vec<AbortedTxn>,
}

/// Removes the temporary `.cleaned` files of the compacted segment that begins at `base_offset`.
pub(super) fn remove_cleaned_files<S: LogStore>(
    store: &mut S,
    log: &Log<S>,
    base_offset: i64,
) -> Result<(), StoreError> {
    for name in Segment::<S::File>::file_names(base_offset) {
        log.remove_file(store, &format!("{name}{CLEANED_SUFFIX}"))?;
    }
    Ok(())
}

impl<S: LogStore> Log<S> {
    /// Returns the aborted transactions that overlap the segment at `base_offset`.
    fn aborted_in(&self, store: &mut S, base_offset: i64) -> Result<Vec<AbortedTxn>, LogError> {
        let Some(index) = self.segment_index(base_offset) else {
            return Ok(Vec::new());
        };
        self.aborted_between(store, index, base_offset, self.segment_end(index))
    }
}
