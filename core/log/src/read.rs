//! Reading: slices of the log, never bytes.

use ottla_planted::Mutation;

use super::error::LogError;
use super::log::{Log, LogOffsetMetadata, SegmentPosition};
use super::segment::{BatchAt, Segment};
use super::store::LogStore;
use super::txn_index::AbortedTxn;

/// The offset up to which a fetch may read: the log end offset, the high watermark or the last
/// stable offset.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FetchIsolation {
    /// To the end of the log: followers.
    LogEnd,
    /// To the high watermark: `read_uncommitted` consumers.
    HighWatermark,
    /// To the last stable offset: `read_committed` consumers, who are also told what was aborted.
    TxnCommitted,
}

/// The position after a read, which lets the next sequential read skip the index search. A stale
/// hint is harmless: it is recognised and ignored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReadHint {
    /// The offset after the read.
    pub offset: i64,
    at: SegmentPosition,
    /// A slot of the segment's offset index at or before the position.
    slot: u32,
    layout: u32,
}

/// The number of read positions that a log remembers.
const READERS_MAX: usize = 8;

/// A cache of the file positions at which a log's latest reads ended. It lets a sequential read
/// skip the index search even if the caller passes no `ReadHint`. It is empty until the first read.
#[derive(Clone, Debug, Default)]
pub(super) struct ReadHintCache {
    hints: Vec<ReadHint>,
    /// The index of the hint that is replaced next.
    oldest: usize,
}

impl ReadHintCache {
    /// Returns the cached file position for a read at `offset`. `layout` is a counter that changes
    /// whenever a segment is cut or replaced; positions cached under another value are ignored.
    fn find(&self, offset: i64, layout: u32) -> Option<ReadHint> {
        self.hints
            .iter()
            .find(|hint| hint.offset == offset && hint.layout == layout)
            .copied()
    }

    /// Caches a position in the log from which a reader may continue, replacing the oldest one if
    /// the cache is full.
    fn remember(&mut self, hint: ReadHint) {
        if self.hints.contains(&hint) {
            return;
        }
        if self.hints.len() < READERS_MAX {
            self.hints.push(hint);
        } else if let Some(forgotten) = self.hints.get_mut(self.oldest) {
            *forgotten = hint;
            self.oldest = self.oldest.saturating_add(1) % READERS_MAX;
        }
    }
}

/// The result of a read: a slice of whole batches, and the aborted transactions among them.
#[derive(Clone, Debug)]
pub struct FetchDataInfo<L> {
    /// The requested offset, with the position of the batch that holds it.
    pub fetch_offset: LogOffsetMetadata,
    /// Whole batches; `None` when there are none to be seen, or the first one is larger than
    /// `max_bytes`.
    pub records: Option<L>,
    /// Bytes in `records`.
    pub size: u64,
    /// For `TxnCommitted`: the transactions aborted among these records, in the order of their
    /// first offsets.
    pub aborted_transactions: Vec<AbortedTxn>,
    /// The hint for the next sequential read.
    pub next: Option<ReadHint>,
}

impl<S: LogStore> Log<S> {
    /// Reads whole batches from the one that holds `offset` on (so the first may begin below it),
    /// within one segment and up to `max_bytes`. With `min_one_message` the first batch is returned
    /// whatever its size.
    ///
    /// Errors: [`LogError::OffsetOutOfRange`] below the log start offset and above the log end
    /// offset; between what `isolation` shows and the log end there is just nothing to be seen.
    pub fn read(
        &mut self,
        store: &mut S,
        offset: i64,
        max_bytes: u64,
        isolation: FetchIsolation,
        min_one_message: bool,
        hint: Option<&ReadHint>,
    ) -> Result<FetchDataInfo<S::Slice>, LogError> {
        self.check_range(offset)?;
        let bound = self.upper_bound(store, isolation)?;
        if offset == bound.offset {
            return Ok(empty_read(bound));
        }
        if offset > bound.offset {
            return Ok(empty_read(self.log_end_offset_metadata()));
        }

        let found = self.find_start(store, offset, hint)?;
        let damaged_from = self.damage_ahead(offset, found.as_ref())?;
        let Some(start) = found else {
            return Ok(empty_read(self.log_end_offset_metadata()));
        };
        let index = start.segment_index;
        let Some(segment) = self.segments.get(index) else {
            return Ok(empty_read(bound));
        };

        let segment_base_offset = segment.base_offset;
        let fetch_offset = LogOffsetMetadata {
            offset,
            at: SegmentPosition {
                segment_base_offset,
                position: start.position,
            },
        };

        // The read ends at the bound, at the segment's end, or at damage, whichever comes first.
        let end = if segment_base_offset == bound.at.segment_base_offset {
            bound.at.position
        } else {
            segment.size
        };
        let damaged_from = damaged_from.filter(|position| *position < end);
        let end = damaged_from.unwrap_or(end);
        let available = end.saturating_sub(start.position);
        if available == 0 {
            return Ok(empty_read(fetch_offset));
        }

        let stop = if available <= max_bytes {
            Some(ReadEnd {
                position: end,
                next_offset: None,
                slot: start.slot,
            })
        } else {
            self.find_end(store, segment, &start, max_bytes, min_one_message)?
        };
        let Some(stop) = stop else {
            return Ok(FetchDataInfo {
                ..empty_read(fetch_offset)
            });
        };

        // A hint at the damage would let the next read skip the search that reports it.
        let next = if damaged_from == Some(stop.position) {
            None
        } else {
            self.next_read_hint(segment, index, &stop, end, bound.offset)
        };
        let size = stop.position.saturating_sub(start.position);
        let records = segment.slice(store, start.position..stop.position)?;
        if let Some(next) = next {
            self.readers.remember(next);
        }

        let aborted_transactions = match isolation {
            FetchIsolation::TxnCommitted => {
                let upper = next
                    .map_or(bound.offset, |next| next.offset)
                    .min(bound.offset);
                self.aborted_between(store, index, offset, upper)?
            }
            FetchIsolation::LogEnd | FetchIsolation::HighWatermark => Vec::new(),
        };
        Ok(FetchDataInfo {
            fetch_offset,
            records: Some(records),
            size,
            aborted_transactions,
            next,
        })
    }

    /// Returns the exclusive end of what a fetch with this `isolation` may read, with its position
    /// in the log. That is the log end offset, the high watermark or the last stable offset.
    pub fn upper_bound(
        &mut self,
        store: &mut S,
        isolation: FetchIsolation,
    ) -> Result<LogOffsetMetadata, LogError> {
        let offset = match isolation {
            FetchIsolation::LogEnd => return Ok(self.log_end_offset_metadata()),
            FetchIsolation::HighWatermark => self.high_watermark,
            FetchIsolation::TxnCommitted => self.last_stable_offset(),
        };
        if offset < self.local_log_start_offset() {
            // The open transaction began in a remote segment.
            return Ok(LogOffsetMetadata {
                offset,
                at: SegmentPosition {
                    segment_base_offset: offset,
                    position: 0,
                },
            });
        }

        if offset != self.high_watermark {
            return self.offset_metadata(store, offset);
        }
        if let Some(at) = self.high_watermark_position {
            return Ok(LogOffsetMetadata { offset, at });
        }

        let metadata = self.offset_metadata(store, offset)?;
        self.high_watermark_position = Some(metadata.at);
        Ok(metadata)
    }

    /// Looks up the position of `offset`. An offset at the end of a segment is at the start of the
    /// next.
    ///
    /// Errors: [`LogError::OffsetOutOfRange`].
    pub fn offset_metadata(
        &mut self,
        store: &mut S,
        offset: i64,
    ) -> Result<LogOffsetMetadata, LogError> {
        self.check_range(offset)?;
        if offset == self.log_end_offset {
            return Ok(self.log_end_offset_metadata());
        }
        if offset == self.high_watermark
            && let Some(at) = self.high_watermark_position
        {
            return Ok(LogOffsetMetadata { offset, at });
        }

        let Some(start) = self.find_start(store, offset, None)? else {
            return Ok(self.log_end_offset_metadata());
        };
        let segment = self.segments.get(start.segment_index);
        let at = SegmentPosition {
            segment_base_offset: segment.map_or(0, |segment| segment.base_offset),
            position: start.position,
        };
        self.readers.remember(ReadHint {
            offset,
            at,
            slot: start.slot,
            layout: self.layout,
        });
        Ok(LogOffsetMetadata { offset, at })
    }

    /// Returns the position of `offset` if finding it needs no search.
    pub(crate) fn known_position(&self, offset: i64) -> Option<SegmentPosition> {
        if offset == self.log_end_offset {
            return Some(self.log_end_offset_metadata().at);
        }
        if offset == self.high_watermark && self.high_watermark_position.is_some() {
            return self.high_watermark_position;
        }
        Some(self.readers.find(offset, self.layout)?.at)
    }

    /// Returns the bytes from one position to a later one, as `fetch.min.bytes` counts them.
    pub fn bytes_between(&self, from: SegmentPosition, to: SegmentPosition) -> u64 {
        if from.segment_base_offset == to.segment_base_offset {
            return to.position.saturating_sub(from.position);
        }

        let between = |segment: &&Segment<S::File>| {
            (from.segment_base_offset..to.segment_base_offset).contains(&segment.base_offset)
        };
        let sizes = self
            .segments
            .iter()
            .filter(between)
            .fold(0_u64, |sum, segment| sum.saturating_add(segment.size));
        sizes
            .saturating_sub(from.position)
            .saturating_add(to.position)
    }

    /// Fails with `OffsetOutOfRange` unless `offset` lies between the local log's start and end,
    /// inclusive.
    pub(super) fn check_range(&self, offset: i64) -> Result<(), LogError> {
        if (self.local_log_start_offset()..=self.log_end_offset).contains(&offset) {
            return Ok(());
        }
        Err(LogError::OffsetOutOfRange {
            offset,
            log_start_offset: self.log_start_offset,
            upper_bound: self.log_end_offset,
        })
    }

    /// Finds the batch that holds `offset`, or the next one; `None` if there is no such batch.
    fn find_start(
        &self,
        store: &mut S,
        offset: i64,
        hint: Option<&ReadHint>,
    ) -> Result<Option<ReadStart>, LogError> {
        let Some(mut index) = self.segment_index(offset) else {
            return Ok(None);
        };
        let given = hint
            .filter(|hint| hint.offset == offset && hint.layout == self.layout)
            .copied();

        if let Some(hint) = given.or_else(|| self.readers.find(offset, self.layout))
            && let Some(segment) = self.segments.get(index)
            && segment.base_offset == hint.at.segment_base_offset
            && hint.at.position < segment.size
        {
            return Ok(Some(ReadStart {
                segment_index: index,
                position: hint.at.position,
                slot: hint.slot,
                first: None,
            }));
        }

        let is_off_by_one = self.config.planted.is(Mutation::LookupOffByOne);
        let wanted = offset.saturating_add(i64::from(is_off_by_one));
        while let Some(segment) = self.segments.get(index) {
            let found = segment
                .find(store, wanted)
                .map_err(|error| error.in_dir(&self.dir))?;
            if let Some(first) = found {
                return Ok(Some(ReadStart {
                    segment_index: index,
                    position: first.position,
                    slot: 0,
                    first: Some(first),
                }));
            }
            index = index.saturating_add(1);
        }
        Ok(None)
    }

    /// Returns the byte position at which a read must stop to avoid known corruption, if any.
    /// `start` locates the first batch found for the requested `offset`. Fails if corruption lies
    /// between the two, since the reader would silently miss records.
    fn damage_ahead(
        &self,
        offset: i64,
        start: Option<&ReadStart>,
    ) -> Result<Option<u64>, LogError> {
        let first = self.segment_index(offset).unwrap_or(0);
        let last = start.map_or(usize::MAX, |start| start.segment_index);
        let position = start.map_or(0, |start| start.position);

        for (index, segment) in self.segments.iter().enumerate().skip(first) {
            if index > last {
                break;
            }
            let mut damages = segment.damage.iter();
            let Some(damage) = damages.find(|damage| damage.offsets.end > offset) else {
                continue;
            };
            if index == last && damage.positions.start > position {
                return Ok(Some(damage.positions.start));
            }
            return Err(segment.damage_error(damage).in_dir(&self.dir));
        }
        Ok(None)
    }

    /// Finds the end of a read of at most `max_bytes`; `None` if not even one batch may be
    /// returned.
    fn find_end(
        &self,
        store: &mut S,
        segment: &Segment<S::File>,
        start: &ReadStart,
        max_bytes: u64,
        min_one_message: bool,
    ) -> Result<Option<ReadEnd>, LogError> {
        let first = match start.first {
            Some(first) => Some(first),
            None => segment
                .batch_at(store, start.position)
                .map_err(|error| error.in_dir(&self.dir))?,
        };
        let Some(first) = first else { return Ok(None) };
        let first_stop = ReadEnd {
            position: first.end(),
            next_offset: Some(first.header.next_offset()),
            slot: start.slot,
        };

        let end = start.position.saturating_add(max_bytes);
        if first.end() >= end {
            return Ok((min_one_message || first.end() == end).then_some(first_stop));
        }

        let boundary = segment
            .batch_boundary(store, start.slot, first.end(), end)
            .map_err(|error| error.in_dir(&self.dir))?;
        Ok(Some(ReadEnd {
            position: boundary.position,
            next_offset: boundary.next_offset,
            slot: boundary.slot,
        }))
    }

    /// Records where a read has stopped, so that the next read can continue there without an index
    /// search. `index` is the place of `segment` in the log. `end` and `bound` are the read's
    /// limit, as a byte position and as an offset. Returns `None` if the next offset is unknown.
    fn next_read_hint(
        &self,
        segment: &Segment<S::File>,
        index: usize,
        stop: &ReadEnd,
        end: u64,
        bound: i64,
    ) -> Option<ReadHint> {
        let here = SegmentPosition {
            segment_base_offset: segment.base_offset,
            position: stop.position,
        };
        let hint = |offset, at, slot| ReadHint {
            offset,
            at,
            slot,
            layout: self.layout,
        };

        if stop.position == segment.size
            && let Some(next) = self.segments.get(index.saturating_add(1))
        {
            let at = SegmentPosition {
                segment_base_offset: next.base_offset,
                position: 0,
            };
            return Some(hint(next.base_offset, at, 0));
        }

        match stop.next_offset {
            Some(offset) => Some(hint(offset, here, stop.slot)),
            None if stop.position == end => Some(hint(bound, here, stop.slot)),
            None => None,
        }
    }

    /// Returns the aborted transactions that overlap the records in the fetch result `read`. A
    /// `read_committed` result lists them already, so only other isolation levels need this.
    pub fn aborted_among(
        &self,
        store: &mut S,
        read: &FetchDataInfo<S::Slice>,
    ) -> Result<Vec<AbortedTxn>, LogError> {
        let index = self
            .segment_index(read.fetch_offset.at.segment_base_offset)
            .unwrap_or(0);
        let end = read
            .next
            .map_or(self.segment_end(index), |next| next.offset);
        self.aborted_between(store, index, read.fetch_offset.offset, end)
    }

    /// Returns the aborted transactions that overlap the offsets `from..to`, searching from the
    /// segment at `index` on.
    pub fn aborted_between(
        &self,
        store: &mut S,
        index: usize,
        from: i64,
        to: i64,
    ) -> Result<Vec<AbortedTxn>, LogError> {
        let mut found = Vec::new();
        for segment in self.segments.iter().skip(index) {
            let entries = segment
                .aborted(store)
                .map_err(|error| error.in_dir(&self.dir))?;
            let mut is_complete = false;
            for aborted in entries {
                if aborted.last_offset >= from && aborted.first_offset < to {
                    found.push(aborted);
                }
                // Every transaction that began below `to` had ended by this marker.
                is_complete |= aborted.last_stable_offset >= to;
            }

            if is_complete {
                break;
            }
        }
        found.sort_by_key(|aborted| aborted.first_offset);
        Ok(found)
    }
}

/// The byte position in a segment at which a read begins, with the number of its entry in the
/// offset index. It also holds the first batch, if that has already been read.
struct ReadStart {
    segment_index: usize,
    position: u64,
    slot: u32,
    first: Option<BatchAt>,
}

/// The byte position in a segment at which a read ends. It comes with the matching entry number in
/// the offset index and, if known, the next offset to read.
struct ReadEnd {
    position: u64,
    next_offset: Option<i64>,
    slot: u32,
}

/// Returns a read result without records.
fn empty_read<L>(fetch_offset: LogOffsetMetadata) -> FetchDataInfo<L> {
    FetchDataInfo {
        fetch_offset,
        records: None,
        size: 0,
        aborted_transactions: Vec::new(),
        next: None,
    }
}
