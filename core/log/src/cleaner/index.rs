//! The first pass of a cleaning: finds each key's last offset in the dirty part of the log.

use std::collections::VecDeque;

use super::filter::read_marker;
use super::offset_map::OffsetMap;
use super::reader::BatchReader;
use super::transactions::Transactions;
use super::{StepContext, changes, corrupt_batch_error};
use crate::error::LogError;
use crate::file_names::{LOG_SUFFIX, with_offset};
use crate::log::Log;
use crate::segment::Segment;
use crate::store::LogStore;
use ottla_record::{Batch, Compressors, RecordError, record_views};

const PREFETCHED_KEYS: usize = 32;

/// The first pass of a cleaning, which fills the offset map from the dirty segments.
#[derive(Clone, Debug)]
pub(super) struct Indexing {
    /// The first dirty offset.
    from: i64,
    /// The segments to walk over: base offset, and where the next one begins.
    ahead: VecDeque<(i64, i64)>,
    reader: Option<BatchReader>,
    transactions: Transactions,
    has_change_events: bool,
}

impl Indexing {
    /// Starts compaction's first pass, which finds each key's last offset in `from..to`. `to` must
    /// be a segment's base offset.
    pub(crate) fn start<S: LogStore>(
        store: &mut S,
        log: &Log<S>,
        from: i64,
        to: i64,
    ) -> Result<Self, LogError> {
        let segments = log.segments_between(from, to);
        let ends = segments
            .iter()
            .skip(1)
            .map(|segment| segment.base_offset)
            .chain([to]);
        let ahead = segments
            .iter()
            .map(|segment| segment.base_offset)
            .zip(ends)
            .collect();
        let mut transactions = Transactions::default();
        let first = log.segment_index(from).unwrap_or(0);
        transactions.expect_aborted(log.aborted_between(store, first, from, to)?);
        Ok(Self {
            from,
            ahead,
            reader: None,
            transactions,
            has_change_events: log.config.has_change_events,
        })
    }

    /// Reads the next batches to compact, and adds their keys to `map` until the budget in `work`
    /// is spent. Returns true once all are read or the map is full.
    pub(crate) fn step<S: LogStore>(
        &mut self,
        work: &mut StepContext<'_, S>,
        log: &Log<S>,
        map: &mut OffsetMap,
    ) -> Result<bool, LogError> {
        while !work.is_budget_spent() {
            let Some((base_offset, end)) = self.ahead.front().copied() else {
                return Ok(true);
            };
            let Some(segment) = log.segment_at(base_offset) else {
                return Ok(true);
            };
            let reader = match &mut self.reader {
                Some(reader) => reader,
                None => {
                    let start = segment.position_before(work.store, self.from)?;
                    self.reader.insert(BatchReader::new(log, segment, start))
                }
            };
            let position = reader.position();
            let Some(batch) = work.next_batch(reader, segment)? else {
                // A gap at the segment's end has no keys, so the map covers it.
                map.set_latest_offset(end.saturating_sub(1));
                self.reader = None;
                self.ahead.pop_front();
                continue;
            };

            if batch.last_offset() < self.from {
                continue;
            }

            let marker = batch.is_control().then(|| read_marker(&batch)).flatten();
            if !segment.is_rewritten
                && marker.is_some_and(|marker| self.transactions.contradicts(&batch, &marker))
            {
                return Err(LogError::Corrupt {
                    path: with_offset(base_offset, LOG_SUFFIX),
                    position,
                    reason: "the marker contradicts the index of aborted transactions".to_owned(),
                });
            }

            let added = self.index_batch(&batch, map, work.compressors);
            if !added.map_err(|error| corrupt_batch_error(segment, position, &error))? {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Records the latest offset of each of the batch's keys in `map`, for compaction. Returns
    /// false if the map fills up first.
    fn index_batch(
        &mut self,
        batch: &Batch,
        map: &mut OffsetMap,
        compressors: &Compressors,
    ) -> Result<bool, RecordError> {
        let header = batch.header();
        if header.is_control() {
            self.transactions
                .saw_control(header, read_marker(batch).as_ref());
        } else if !self.transactions.saw_batch(header) {
            let body = batch.uncompressed_body(compressors)?;
            let mut records = record_views(&body, header.records_count).peekable();
            let mut keys = Vec::with_capacity(PREFETCHED_KEYS);
            while records.peek().is_some() {
                for record in records.by_ref().take(PREFETCHED_KEYS) {
                    let record = record?;
                    let offset = record.offset(header);
                    if offset >= self.from {
                        let hashes = if self.has_change_events {
                            changes::identities(map, &record)
                        } else {
                            [record.key.map(|key| map.hash(key)), None]
                        };
                        keys.extend(hashes.into_iter().flatten().map(|hash| (hash, offset)));
                    }
                }

                map.prefetch(keys.iter().map(|(hash, _)| *hash));
                for (hash, offset) in keys.drain(..) {
                    // A change event has two hashes, and the next pass begins behind it.
                    if map.is_full() && offset != map.latest_offset() {
                        return Ok(false);
                    }
                    map.put(hash, offset);
                }
            }
        }
        map.set_latest_offset(header.last_offset());
        Ok(true)
    }
}

impl<S: LogStore> Log<S> {
    /// Returns the segments that overlap the offsets `from..to`.
    pub(super) fn segments_between(&self, from: i64, to: i64) -> &[Segment<S::File>] {
        let first = self.segment_index(from).unwrap_or(0);
        let end = self
            .segments
            .partition_point(|segment| segment.base_offset < to);
        if from < to {
            self.segments.get(first..end).unwrap_or_default()
        } else {
            &[]
        }
    }

    /// Returns the segment with exactly this base offset, if there is one.
    pub(crate) fn segment_at(&self, base_offset: i64) -> Option<&Segment<S::File>> {
        let index = self
            .segments
            .binary_search_by_key(&base_offset, |segment| segment.base_offset)
            .ok()?;
        self.segments.get(index)
    }
}
