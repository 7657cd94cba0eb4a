//! A segment: a stretch of the log in one `.log` file, with its indexes beside it.

use std::io::IoSlice;
use std::ops::Range;

use ottla_base::time::Timestamp;

use super::LogConfig;
use super::damage::Damage;
use super::damage::base_offsets::ChecksumBlock;
use super::error::LogError;
use super::file_names::{
    self, CLEANED_SUFFIX, INDEX_SUFFIX, LOG_SUFFIX, TIME_INDEX_SUFFIX, TXN_INDEX_SUFFIX,
};
use super::offset_index::{OFFSET_INDEX_ENTRY_SIZE, OffsetIndex};
use super::store::{LogStore, StoreError};
use super::time_index::{TIME_INDEX_ENTRY_SIZE, TimeIndex, TimestampOffset};
use super::txn_index::{self, AbortedTxn};
use ottla_record::{BATCH_HEADER_SIZE, BatchError, BatchHeader};

/// Offsets of a segment are within this of its base offset, so that indexes can hold them.
const RELATIVE_OFFSET_MAX: i64 = i32::MAX as i64;

/// A log segment: one `.log` file with its offset, time and transaction indexes. `F` is the store's
/// file handle.
#[derive(Clone, Debug)]
pub struct Segment<F> {
    /// The offset in the file names: no record is below it.
    pub base_offset: i64,
    pub(super) log: F,
    pub(super) size: u64,
    pub(super) offset_index: OffsetIndex<F>,
    pub(super) time_index: TimeIndex<F>,
    pub(super) txn_index: Option<F>,
    /// The checksum that the entries of `txn_index` must have.
    pub(super) abort_checksum: u32,
    /// The checksums of the batches' base offsets, in the order of the file.
    pub(super) blocks: Vec<ChecksumBlock>,
    /// The newest timestamp and the last offset of the first batch that has it; −1 before there is
    /// one.
    pub(super) newest: TimestampOffset,
    pub(super) bytes_since_last_index_entry: u64,
    /// The wall-clock time of creation or opening. `segment.ms` counts from it if the first
    /// record's timestamp is unknown.
    created_ms: Timestamp,
    /// The time of the first append, or of the opening if it had records by then.
    filled_since_ms: Timestamp,
    /// Wall clock of the last append, or of opening.
    last_modified_ms: Timestamp,
    /// Largest timestamp of the first batch; `segment.ms` counts from it.
    pub(super) rolling_based_timestamp: Option<Timestamp>,
    /// The ranges that are known to be damaged, in the order of the file.
    pub(super) damage: Vec<Damage>,
    /// An operation has met a bad batch outside those ranges.
    pub(super) is_suspect: bool,
    /// A repair has written it, so its indexes are known to be right.
    pub(super) is_rewritten: bool,
    /// No other replica has records between this segment's last batch and the next segment.
    pub(super) is_gap_accepted: bool,
    /// The file was truncated since its last flush, so a power loss can bring removed batches back.
    pub(super) has_unsynced_truncation: bool,
}

/// A batch's header and its byte position in a segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BatchAt {
    /// Bytes from the start of the segment.
    pub position: u64,
    pub header: BatchHeader,
}

impl BatchAt {
    /// Returns the byte position after the batch.
    pub fn end(&self) -> u64 {
        self.position
            .saturating_add(self.header.size_in_bytes() as u64)
    }
}

/// The facts about a pending append that decide whether the segment rolls.
#[derive(Clone, Copy, Debug)]
pub(crate) struct RollParams {
    /// Bytes to append.
    pub size: u64,
    /// The largest timestamp in the batches to append; −1 for none.
    pub max_timestamp: Timestamp,
    pub last_offset: i64,
    /// The wall clock.
    pub now_ms: Timestamp,
    /// The milliseconds to subtract from `segment.ms`.
    pub jitter_ms: i64,
}

/// One of a segment's files, with its length in bytes.
struct OpenFile<F> {
    file: F,
    len: u64,
}

impl<F: Clone> Segment<F> {
    /// Creates the files of a new segment, replacing any of the same name that a crash left behind.
    pub fn create<S: LogStore<File = F>>(
        store: &mut S,
        dir: &str,
        base_offset: i64,
        now_ms: Timestamp,
    ) -> Result<Self, LogError> {
        Self::create_with_suffix(store, dir, base_offset, "", now_ms)
    }

    /// Creates a segment for the cleaner, whose file names end with `.cleaned`.
    pub(super) fn create_cleaned<S: LogStore<File = F>>(
        store: &mut S,
        dir: &str,
        base_offset: i64,
        now_ms: Timestamp,
    ) -> Result<Self, LogError> {
        Self::create_with_suffix(store, dir, base_offset, CLEANED_SUFFIX, now_ms)
    }

    /// Creates an empty segment whose file names have the extra suffix `ending`, such as
    /// `.cleaned`. Existing files of those names are replaced.
    pub(super) fn create_with_suffix<S: LogStore<File = F>>(
        store: &mut S,
        dir: &str,
        base_offset: i64,
        ending: &str,
        now_ms: Timestamp,
    ) -> Result<Self, LogError> {
        let clear = |store: &mut S, suffix: &str| {
            let path = format!("{}{ending}", path(dir, base_offset, suffix));
            match store.remove(&path) {
                Ok(()) | Err(StoreError::NotFound) => Ok(path),
                Err(error) => Err(error),
            }
        };
        let create = |store: &mut S, suffix: &str| {
            let path = clear(store, suffix)?;
            store.create(&path)
        };

        // Created with the first transaction that is aborted.
        clear(store, TXN_INDEX_SUFFIX)?;
        let log = create(store, LOG_SUFFIX)?;
        let index = create(store, INDEX_SUFFIX)?;
        let time_index = create(store, TIME_INDEX_SUFFIX)?;
        let empty = |file| OpenFile { file, len: 0 };
        Self::assemble(
            store,
            base_offset,
            empty(log),
            empty(index),
            empty(time_index),
            None,
            now_ms,
        )
    }

    /// Opens the files of a segment; indexes that are missing are created empty. Nothing is
    /// checked.
    pub fn open<S: LogStore<File = F>>(
        store: &mut S,
        dir: &str,
        base_offset: i64,
        now_ms: Timestamp,
    ) -> Result<Self, LogError> {
        let open = |store: &mut S, suffix: &str| {
            let path = path(dir, base_offset, suffix);
            let file = match store.open(&path) {
                Err(StoreError::NotFound) if suffix != LOG_SUFFIX => store.create(&path)?,
                opened => opened?,
            };
            let len = store.len(&file)?;
            Ok::<_, StoreError>(OpenFile { file, len })
        };
        let log = open(store, LOG_SUFFIX)?;
        let index = open(store, INDEX_SUFFIX)?;
        let time_index = open(store, TIME_INDEX_SUFFIX)?;
        let txn_index = match store.open(&path(dir, base_offset, TXN_INDEX_SUFFIX)) {
            Ok(file) => Some(file),
            Err(StoreError::NotFound) => None,
            Err(error) => return Err(error.into()),
        };

        // Records of format v0 have no timestamps: they are as old as their file.
        let last_modified_ms = store
            .modified_ms(&path(dir, base_offset, LOG_SUFFIX))
            .unwrap_or(now_ms);
        let aborted = txn_index
            .as_ref()
            .map(|file| txn_index::read_all(store, file))
            .transpose()?;
        Ok(Self {
            last_modified_ms,
            abort_checksum: txn_index::checksum(&aborted.flatten().unwrap_or_default()),
            ..Self::assemble(
                store,
                base_offset,
                log,
                index,
                time_index,
                txn_index,
                now_ms,
            )?
        })
    }

    /// Builds a segment from its open files and their lengths.
    fn assemble<S: LogStore<File = F>>(
        store: &mut S,
        base_offset: i64,
        log: OpenFile<F>,
        index: OpenFile<F>,
        time_index: OpenFile<F>,
        txn_index: Option<F>,
        now_ms: Timestamp,
    ) -> Result<Self, LogError> {
        let time_index = TimeIndex::open(store, time_index.file, base_offset, time_index.len)?;
        Ok(Self {
            base_offset,
            log: log.file,
            size: log.len,
            offset_index: OffsetIndex::open(store, index.file, base_offset, index.len)?,
            newest: time_index.last(),
            time_index,
            txn_index,
            abort_checksum: 0,
            blocks: Vec::new(),
            bytes_since_last_index_entry: 0,
            created_ms: now_ms,
            filled_since_ms: now_ms,
            last_modified_ms: now_ms,
            rolling_based_timestamp: None,
            damage: Vec::new(),
            is_suspect: false,
            is_rewritten: false,
            is_gap_accepted: false,
            has_unsynced_truncation: false,
        })
    }

    /// Returns the size of the `.log` file in bytes.
    pub fn size(&self) -> u64 {
        self.size
    }

    /// Returns the sizes in bytes of the records, the offset index and the time index.
    pub fn sizes(&self) -> [u64; 3] {
        let bytes = |entries: u32, size: usize| u64::from(entries).saturating_mul(size as u64);
        [
            self.size,
            bytes(self.offset_index.entries(), OFFSET_INDEX_ENTRY_SIZE),
            bytes(self.time_index.entries(), TIME_INDEX_ENTRY_SIZE),
        ]
    }

    /// Returns the time of the last append.
    pub(super) fn last_modified_ms(&self) -> Timestamp {
        self.last_modified_ms
    }

    /// Returns the largest record timestamp, or the time of the last append if no record has one.
    pub fn largest_timestamp(&self) -> Timestamp {
        if self.newest.timestamp >= 0 {
            self.newest.timestamp
        } else {
            self.last_modified_ms
        }
    }

    /// Returns the largest timestamp of the first batch; `None` without a batch or a timestamp.
    pub(super) fn first_batch_timestamp<S: LogStore<File = F>>(
        &mut self,
        store: &mut S,
    ) -> Result<Option<Timestamp>, LogError> {
        if self.rolling_based_timestamp.is_none() {
            let first = self
                .batch_at(store, 0)?
                .map(|first| first.header.max_timestamp);
            self.rolling_based_timestamp = first.filter(|timestamp| *timestamp >= 0);
        }
        Ok(self.rolling_based_timestamp)
    }

    /// Gives this rewritten segment the modification time of `original`, so that the rewrite does
    /// not reset its age.
    pub(super) fn copy_modified_time(&mut self, original: &Self) {
        self.last_modified_ms = original.last_modified_ms;
    }

    /// Returns the earliest time at which the segment is known to have had records.
    pub(crate) fn written_since_ms(&self) -> Timestamp {
        self.filled_since_ms.min(self.last_modified_ms)
    }

    /// Tells whether the pending append must go into a new segment.
    pub(crate) fn should_roll(&self, config: &LogConfig, append: RollParams) -> bool {
        let waited = match self.rolling_based_timestamp {
            Some(first) if append.max_timestamp >= 0 => append.max_timestamp.saturating_sub(first),
            _ => append.now_ms.saturating_sub(self.created_ms),
        };
        let overdue = waited > config.segment_ms.saturating_sub(append.jitter_ms);
        self.size > config.segment_bytes.saturating_sub(append.size)
            || (self.size > 0 && overdue)
            || self.offset_index.is_full(config.segment_index_bytes)
            || self.time_index.is_full(config.segment_index_bytes)
            || !self.fits(append.last_offset)
    }

    /// Tells whether `offset` is within the range that this segment's indexes can hold.
    pub fn fits(&self, offset: i64) -> bool {
        (0..=RELATIVE_OFFSET_MAX).contains(&offset.saturating_sub(self.base_offset))
    }

    /// Appends batches, whose bytes are `parts`, and indexes them. Nothing has happened if it
    /// fails.
    pub fn append<S: LogStore<File = F>>(
        &mut self,
        store: &mut S,
        parts: &[IoSlice<'_>],
        headers: &[BatchHeader],
        index_interval_bytes: u64,
        now_ms: Timestamp,
    ) -> Result<(), StoreError> {
        self.offset_index.reserve(store)?;
        self.time_index.reserve(store)?;
        store.append(&self.log, parts)?;
        if self.size == 0 {
            self.filled_since_ms = now_ms;
        }
        let mut position = self.size;
        for header in headers {
            let batch = BatchAt {
                position,
                header: *header,
            };
            self.index_batch(&batch, index_interval_bytes);
            self.checksum_base_offset(&batch);
            position = batch.end();
        }

        self.size = position;
        self.last_modified_ms = now_ms;
        Ok(())
    }

    /// Updates the segment's largest timestamp and its indexes for a batch that has been written.
    /// The indexes get an entry about every `index_interval_bytes`.
    pub(super) fn index_batch(&mut self, batch: &BatchAt, index_interval_bytes: u64) {
        let header = &batch.header;
        if batch.position == 0 && header.max_timestamp >= 0 {
            self.rolling_based_timestamp = Some(header.max_timestamp);
        }
        if header.max_timestamp > self.newest.timestamp {
            self.newest = TimestampOffset {
                timestamp: header.max_timestamp,
                offset: header.last_offset(),
            };
        }

        if self.bytes_since_last_index_entry > index_interval_bytes {
            self.offset_index.push(header.last_offset(), batch.position);
            self.time_index.push(self.newest);
            self.bytes_since_last_index_entry = 0;
        }

        self.bytes_since_last_index_entry = self
            .bytes_since_last_index_entry
            .saturating_add(header.size_in_bytes() as u64);
    }

    /// Writes the buffered index entries to their files. If the segment is `closing`, its largest
    /// timestamp is first added to the time index. Returns false if nothing was buffered.
    pub(crate) fn write_out_indexes<S: LogStore<File = F>>(
        &mut self,
        store: &mut S,
        closing: bool,
    ) -> Result<bool, StoreError> {
        if closing && self.newest.timestamp >= 0 {
            self.time_index.push(self.newest);
        }
        let offsets = self.offset_index.write_out(store)?;
        Ok(self.time_index.write_out(store)? || offsets)
    }

    /// Reads the header of the batch at `position`. If that lies in a known corrupt range, reads
    /// the first one after the range. Returns `None` at the end of the segment.
    pub fn batch_at<S: LogStore<File = F>>(
        &self,
        store: &mut S,
        position: u64,
    ) -> Result<Option<BatchAt>, LogError> {
        let position = self.skip_damage(position);
        if position >= self.size {
            return Ok(None);
        }

        let mut bytes = [0; BATCH_HEADER_SIZE];
        let read = store.read_at(&self.log, position, &mut bytes)?;
        let batch = BatchHeader::read_stored(bytes.get(..read).unwrap_or_default())
            .map(|header| BatchAt { position, header })
            .map_err(|error| self.corruption_error(position, error))?;
        if batch.end() > self.size {
            let needed = Some(batch.header.size_in_bytes());
            let available =
                usize::try_from(self.size.saturating_sub(position)).unwrap_or(usize::MAX);
            return Err(
                self.corruption_error(position, BatchError::Incomplete { needed, available })
            );
        }
        Ok(Some(batch))
    }

    /// Returns the first batch, from `position` on, whose last offset is at least `offset`.
    pub(crate) fn find_from<S: LogStore<File = F>>(
        &self,
        store: &mut S,
        mut position: u64,
        offset: i64,
    ) -> Result<Option<BatchAt>, LogError> {
        while let Some(batch) = self.batch_at(store, position)? {
            if batch.header.last_offset() >= offset {
                return Ok(Some(batch));
            }
            position = batch.end();
        }
        Ok(None)
    }

    /// Returns the first batch whose last offset is at least `offset`, using the offset index.
    pub fn find<S: LogStore<File = F>>(
        &self,
        store: &mut S,
        offset: i64,
    ) -> Result<Option<BatchAt>, LogError> {
        let start = self.offset_index.lookup(store, offset)?;
        let found = self.find_from(store, start.position, offset)?;
        let is_entry_wrong = found.map_or(start.position >= self.size, |batch| {
            batch.position == start.position && batch.header.base_offset > offset
        });
        if is_entry_wrong && start.position > 0 {
            let position = self.position_before(store, offset)?;
            return self.find_from(store, position, offset);
        }
        Ok(found)
    }

    /// Looks up in the offset index the byte position at which to start scanning for `offset`. The
    /// index has no checksum, so the entry is checked against its batch. If it points past
    /// `offset`, the previous entry is tried.
    pub(crate) fn position_before<S: LogStore<File = F>>(
        &self,
        store: &mut S,
        offset: i64,
    ) -> Result<u64, StoreError> {
        let mut entry = self.offset_index.lookup(store, offset)?;
        while entry.position > 0 {
            match self.batch_at(store, entry.position) {
                Ok(Some(batch)) if batch.header.base_offset <= offset => break,
                Err(LogError::Store(error)) => return Err(error),
                // The walk meets a damaged header again, and reports it.
                Err(_) => break,
                Ok(_) => {
                    entry = self
                        .offset_index
                        .lookup(store, entry.offset.saturating_sub(1))?;
                }
            }
        }
        Ok(entry.position)
    }

    /// Finds the last position in the byte range `start..=end` at which the segment can be cut
    /// without splitting a batch. `start` must be such a position. The search begins at offset
    /// index entry `slot`, which must point at or before `start`. The result includes the `slot`
    /// for the next call.
    pub(crate) fn batch_boundary<S: LogStore<File = F>>(
        &self,
        store: &mut S,
        slot: u32,
        start: u64,
        end: u64,
    ) -> Result<Boundary, LogError> {
        let (slot, entry) = self.offset_index.lookup_position(store, slot, end)?;
        let mut boundary = Boundary {
            position: start.max(entry.position),
            next_offset: None,
            slot,
        };

        while let Some(batch) = self.batch_at(store, boundary.position)? {
            if batch.end() > end {
                boundary.next_offset = Some(batch.header.base_offset);
                break;
            }
            boundary.position = batch.end();
            boundary.next_offset = Some(batch.header.next_offset());
        }
        Ok(boundary)
    }

    /// Scans the batches after the last index entry, and returns the offset after the last batch.
    /// This also updates the segment's newest timestamp and its count of bytes since that entry.
    pub(crate) fn load_tail<S: LogStore<File = F>>(
        &mut self,
        store: &mut S,
    ) -> Result<i64, LogError> {
        Ok(self.scan_tail(store)?.next_offset)
    }

    /// Tells whether the segment really ends at offset `end`. All batches from the last index entry
    /// on must have increasing offsets. The last batch alone proves nothing, since a torn write can
    /// zero its base offset, which no checksum covers.
    pub(super) fn tail_ends_at<S: LogStore<File = F>>(
        &mut self,
        store: &mut S,
        end: i64,
    ) -> Result<bool, LogError> {
        match self.scan_tail(store) {
            Ok(tail) => Ok(tail.rises && tail.next_offset == end),
            Err(LogError::Corrupt { .. }) => Ok(false),
            Err(error) => Err(error),
        }
    }

    /// Scans the batches from the last index entry on, to find the next offset and the largest
    /// timestamp.
    fn scan_tail<S: LogStore<File = F>>(&mut self, store: &mut S) -> Result<Tail, LogError> {
        let indexed = self.offset_index.last(store)?;
        let mut position = indexed.map_or(0, |entry| entry.position);
        let mut tail = Tail {
            next_offset: self.base_offset,
            rises: true,
        };
        self.newest = self.time_index.last();
        self.bytes_since_last_index_entry = 0;

        while let Some(batch) = self.batch_at(store, position)? {
            tail.rises &= batch.header.base_offset >= tail.next_offset;
            tail.next_offset = batch.header.next_offset();
            position = batch.end();
            if batch.header.max_timestamp > self.newest.timestamp {
                let timestamp = batch.header.max_timestamp;
                self.newest = TimestampOffset {
                    timestamp,
                    offset: batch.header.last_offset(),
                };
            }

            self.bytes_since_last_index_entry = self
                .bytes_since_last_index_entry
                .saturating_add(batch.header.size_in_bytes() as u64);
        }
        self.first_batch_timestamp(store)?;
        Ok(tail)
    }

    /// Tells whether a closed segment's indexes are valid. Their entries must be in ascending
    /// order, and the time index must end with the newest timestamp. The offset index may lack its
    /// last entries.
    pub(super) fn has_valid_indexes<S: LogStore<File = F>>(
        &self,
        store: &mut S,
    ) -> Result<bool, LogError> {
        self.has_valid_indexes_below(store, self.size)
    }

    /// Tells whether the offset, time and transaction indexes are valid for an active segment that
    /// ends at offset `end`.
    pub(super) fn has_sound_indexes<S: LogStore<File = F>>(
        &self,
        store: &mut S,
        end: i64,
    ) -> Result<bool, LogError> {
        let indexed = self
            .offset_index
            .last(store)?
            .map_or(0, |last| last.position.saturating_add(1));
        if !self.has_valid_indexes_below(store, indexed)? {
            return Ok(false);
        }
        self.has_sound_txn_index(store, end)
    }

    /// Tells whether a closed segment's indexes are incomplete or disagree with its batches.
    /// Returns false if a corrupt batch prevents the comparison.
    pub(super) fn has_invalid_indexes<S: LogStore<File = F>>(
        &self,
        store: &mut S,
    ) -> Result<bool, LogError> {
        match self.check_indexes(store, self.size) {
            Err(LogError::Corrupt { .. }) => Ok(false),
            checked => Ok(!checked?),
        }
    }

    /// Tells whether the segment's indexes are valid for the batches before the byte `position`. A
    /// corrupt batch gives false rather than an error.
    fn has_valid_indexes_below<S: LogStore<File = F>>(
        &self,
        store: &mut S,
        position: u64,
    ) -> Result<bool, LogError> {
        match self.check_indexes(store, position) {
            Err(LogError::Corrupt { .. }) => Ok(false),
            checked => checked,
        }
    }

    /// Tells whether the index entries rise, and no batch that begins below `position` is newer
    /// than the time index says.
    ///
    /// Errors: [`LogError::Corrupt`] if it meets an invalid batch.
    fn check_indexes<S: LogStore<File = F>>(
        &self,
        store: &mut S,
        position: u64,
    ) -> Result<bool, LogError> {
        if !self.offset_index.rises(store)? || !self.time_index.rises(store)? {
            return Ok(false);
        }

        let last = self.time_index.last();
        let mut next = match self.time_index.entries() {
            0 => self.batch_at(store, 0)?,
            _ => self.find(store, last.offset)?,
        };
        let is_named = |batch: BatchAt| {
            (batch.header.max_timestamp, batch.header.last_offset())
                == (last.timestamp, last.offset)
        };
        if self.time_index.entries() > 0 && !next.is_some_and(is_named) {
            return Ok(false);
        }

        while let Some(batch) = next.filter(|batch| batch.position < position) {
            if batch.header.max_timestamp > last.timestamp {
                return Ok(false);
            }
            next = self.batch_at(store, batch.end())?;
        }
        Ok(true)
    }

    /// Drops the batches that contain `offset` or later ones. Returns the offset after the last
    /// batch that stays.
    pub fn truncate_to<S: LogStore<File = F>>(
        &mut self,
        store: &mut S,
        offset: i64,
        now_ms: Timestamp,
    ) -> Result<i64, LogError> {
        let cut = self
            .find(store, offset)?
            .map_or(self.size, |batch| batch.position);
        let dropped = self
            .damage
            .extract_if(.., |damage| damage.offsets.end > offset);
        let cut = dropped
            .map(|damage| damage.positions.start)
            .fold(cut, u64::min);
        self.offset_index.truncate_to(store, offset)?;
        self.time_index.truncate_to(store, offset)?;
        self.truncate_txn_index(store, offset)?;

        if cut < self.size {
            store.truncate(&self.log, cut)?;
            self.size = cut;
            self.has_unsynced_truncation = true;
            self.blocks.retain(|block| block.positions.end <= cut);
        }

        if self.size == 0 {
            self.created_ms = now_ms;
            self.rolling_based_timestamp = None;
        }
        self.load_tail(store)
    }

    /// Empties the indexes, for them to be rebuilt.
    pub(super) fn reset_indexes<S: LogStore<File = F>>(
        &mut self,
        store: &mut S,
    ) -> Result<(), StoreError> {
        self.offset_index.clear(store)?;
        self.time_index.clear(store)?;
        self.newest = self.time_index.last();
        self.bytes_since_last_index_entry = 0;
        self.rolling_based_timestamp = None;
        Ok(())
    }

    /// Returns the first batch, from `position` on, that has a record at or after `timestamp`.
    pub(crate) fn find_by_timestamp<S: LogStore<File = F>>(
        &self,
        store: &mut S,
        mut position: u64,
        timestamp: Timestamp,
    ) -> Result<Option<BatchAt>, LogError> {
        while let Some(batch) = self.batch_at(store, position)? {
            if batch.header.max_timestamp >= timestamp {
                return Ok(Some(batch));
            }
            position = batch.end();
        }
        Ok(None)
    }

    /// Returns the byte position at which a search for `timestamp` starts, according to the
    /// indexes.
    pub(crate) fn time_search_position<S: LogStore<File = F>>(
        &self,
        store: &mut S,
        timestamp: Timestamp,
        starting_offset: i64,
    ) -> Result<u64, LogError> {
        let entry = self.time_index.lookup(store, timestamp)?;
        Ok(self.position_before(store, entry.offset.max(starting_offset))?)
    }

    /// Reads the bytes of a batch, with its header.
    pub(crate) fn read_batch<S: LogStore<File = F>>(
        &self,
        store: &mut S,
        batch: &BatchAt,
    ) -> Result<Vec<u8>, LogError> {
        let mut bytes = vec![0; batch.header.size_in_bytes()];
        let read = store.read_at(&self.log, batch.position, &mut bytes)?;
        bytes.truncate(read);
        Ok(bytes)
    }

    /// Returns a slice of the `.log` file, by byte positions.
    pub fn slice<S: LogStore<File = F>>(
        &self,
        store: &mut S,
        range: Range<u64>,
    ) -> Result<S::Slice, StoreError> {
        store.slice(&self.log, range)
    }

    /// Appends an aborted transaction to the segment's `.txnindex` file, creating the file if
    /// needed. `ending` is an extra suffix for a new file's name, such as `.cleaned`.
    pub(crate) fn append_aborted<S: LogStore<File = F>>(
        &mut self,
        store: &mut S,
        dir: &str,
        ending: &str,
        aborted: AbortedTxn,
    ) -> Result<(), StoreError> {
        let file = match &self.txn_index {
            Some(file) => file.clone(),
            None => {
                let path = format!("{}{ending}", path(dir, self.base_offset, TXN_INDEX_SUFFIX));
                self.txn_index.insert(store.create(&path)?).clone()
            }
        };
        txn_index::append(store, &file, aborted)?;
        self.abort_checksum ^= txn_index::checksum(&[aborted]);
        Ok(())
    }

    /// Reads the segment's index of aborted transactions.
    pub fn aborted<S: LogStore<File = F>>(
        &self,
        store: &mut S,
    ) -> Result<Vec<AbortedTxn>, LogError> {
        let Some(file) = &self.txn_index else {
            return Ok(Vec::new());
        };
        let entries = txn_index::read_all(store, file)?;
        entries
            .filter(|entries| txn_index::checksum(entries) == self.abort_checksum)
            .ok_or_else(|| LogError::Corrupt {
                path: file_names::with_offset(self.base_offset, TXN_INDEX_SUFFIX),
                position: 0,
                reason: "its entries are torn, damaged or of an unknown version".to_owned(),
            })
    }

    /// Tells whether the time index refers only to offsets below `end`, judging by its last entry.
    /// An empty index counts as true.
    pub(super) fn time_index_ends_below(&self, end: i64) -> bool {
        self.time_index.entries() == 0 || self.time_index.last().offset < end
    }

    /// Tells whether the index of aborted transactions is valid for a segment that ends at `end`.
    /// Its unsynced part may be torn, or zeros.
    pub(super) fn has_sound_txn_index<S: LogStore<File = F>>(
        &self,
        store: &mut S,
        end: i64,
    ) -> Result<bool, LogError> {
        let Some(file) = &self.txn_index else {
            return Ok(true);
        };
        let Some(aborted) = txn_index::read_all(store, file)? else {
            return Ok(false);
        };
        let mut next = self.base_offset;
        Ok(aborted.iter().all(|aborted| {
            let is_sound = (next..end).contains(&aborted.last_offset)
                && aborted.first_offset < aborted.last_offset;
            next = aborted.last_offset.saturating_add(1);
            is_sound
        }))
    }

    /// Removes the aborted transactions that end at or after `offset` from the segment's
    /// transaction index, and updates the index's checksum.
    pub(super) fn truncate_txn_index<S: LogStore<File = F>>(
        &mut self,
        store: &mut S,
        offset: i64,
    ) -> Result<(), LogError> {
        let Some(file) = self.txn_index.clone() else {
            return Ok(());
        };
        let mut entries = txn_index::read_all(store, &file)?.unwrap_or_default();
        let keep = entries
            .iter()
            .take_while(|aborted| aborted.last_offset < offset)
            .count();
        let len = keep.saturating_mul(txn_index::TXN_INDEX_ENTRY_SIZE);
        store.truncate(&file, len as u64)?;

        // A checksum of the remaining entries would accept damage among them.
        let removed = txn_index::checksum(&entries.split_off(keep));
        self.abort_checksum = if offset <= self.base_offset {
            0
        } else {
            self.abort_checksum ^ removed
        };
        Ok(())
    }

    /// Returns the segment's files, for a sync.
    pub fn files(&self) -> impl Iterator<Item = F> {
        let files = [
            self.log.clone(),
            self.offset_index.file().clone(),
            self.time_index.file().clone(),
        ];
        files.into_iter().chain(self.txn_index.clone())
    }

    /// Returns the names of the files that a segment may have.
    pub fn file_names(base_offset: i64) -> [String; 4] {
        [
            LOG_SUFFIX,
            INDEX_SUFFIX,
            TIME_INDEX_SUFFIX,
            TXN_INDEX_SUFFIX,
        ]
        .map(|suffix| file_names::with_offset(base_offset, suffix))
    }

    /// Builds a corruption error for `position` in this segment.
    pub(super) fn corruption_error(&self, position: u64, error: BatchError) -> LogError {
        LogError::Corrupt {
            path: file_names::with_offset(self.base_offset, LOG_SUFFIX),
            position,
            reason: error.to_string(),
        }
    }
}

/// The result of scanning the batches after a segment's last index entry: the segment's next
/// offset, and whether the batches are in ascending offset order.
struct Tail {
    next_offset: i64,
    /// True if each batch begins after the last offset of the one before it.
    rises: bool,
}

/// The batch boundary at which a read ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Boundary {
    /// The end of the last whole batch.
    pub position: u64,
    /// The offset of the next sequential read, if it is known.
    pub next_offset: Option<i64>,
    /// An index slot at or before `position`.
    pub slot: u32,
}

/// Returns the path of a segment's file in `dir`, named by its base offset and a suffix such as
/// `.log`.
fn path(dir: &str, base_offset: i64, suffix: &str) -> String {
    format!("{dir}/{}", file_names::with_offset(base_offset, suffix))
}
