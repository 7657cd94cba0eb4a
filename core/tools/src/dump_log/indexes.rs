//! Dumps `.index` and `.timeindex` files, and checks their entries against the log.
//!
//! The preallocated space that a running or killed broker leaves in a file is read as entries, as
//! Apache Kafka's tool does. The dump stops at an entry for the base offset, unless it is the
//! first.

use ottla_log::LogStore;
use ottla_log::offset_index::OFFSET_INDEX_ENTRY_SIZE;
use ottla_log::time_index::TIME_INDEX_ENTRY_SIZE;
use ottla_record::{Compressors, TimestampType};

use super::entries::Entries;
use super::{Dump, IndexView, Refusal, java_exception, storage_error};

const CORRUPT_INDEX: &str = "org.apache.kafka.storage.internals.log.CorruptIndexException";
/// The size of the section at the end of an index that Apache Kafka's lookup searches first.
const WARM_BYTES: usize = 8 << 10;

/// The contents of an index file whose entries have `N` bytes.
struct IndexBytes<const N: usize> {
    bytes: Vec<u8>,
    base_offset: i64,
}

impl<const N: usize> IndexBytes<N> {
    /// Loads the whole index file at `path`, which belongs to the segment with this base offset.
    fn read<S: LogStore>(store: &mut S, path: &str, base_offset: i64) -> Result<Self, Refusal> {
        let bytes = store
            .read(path)
            .map_err(|error| storage_error(path, &error))?;
        Ok(Self { bytes, base_offset })
    }

    /// Returns the index file's complete entries, of `N` bytes each.
    fn entries(&self) -> &[[u8; N]] {
        self.bytes.as_chunks().0
    }

    /// Returns whether the file's size is a multiple of the entry size.
    fn is_whole(&self) -> bool {
        self.bytes.len().checked_rem(N) == Some(0)
    }

    /// Converts an entry's relative offset to an absolute one.
    fn offset(&self, relative: [u8; 4]) -> i64 {
        self.base_offset
            .saturating_add(i64::from(i32::from_be_bytes(relative)))
    }
}

impl IndexBytes<OFFSET_INDEX_ENTRY_SIZE> {
    /// Returns an entry's offset and position.
    fn parse(&self, &[a, b, c, d, e, f, g, h]: &[u8; OFFSET_INDEX_ENTRY_SIZE]) -> (i64, i32) {
        (self.offset([a, b, c, d]), i32::from_be_bytes([e, f, g, h]))
    }

    /// Returns the log file position held by the last entry at or below `offset`, or 0 if there is
    /// none. The search is exactly Apache Kafka's, which matters if the entries are out of order.
    fn lookup(&self, offset: i64) -> i32 {
        let entries = self.entries();
        let at = |slot: usize| {
            entries
                .get(slot)
                .map_or((i64::MAX, 0), |entry| self.parse(entry))
        };
        let Some(last) = entries.len().checked_sub(1) else {
            return 0;
        };

        let warm =
            last.saturating_sub(WARM_BYTES.checked_div(OFFSET_INDEX_ENTRY_SIZE).unwrap_or(0));
        let (mut low, mut high) = if at(warm).0 < offset {
            (warm, last)
        } else if at(0).0 > offset {
            return 0;
        } else {
            (0, warm)
        };

        while low < high {
            let middle = low.saturating_add(high).saturating_add(1) >> 1;
            match at(middle).0.cmp(&offset) {
                std::cmp::Ordering::Greater => high = middle.saturating_sub(1),
                std::cmp::Ordering::Equal => return at(middle).1,
                std::cmp::Ordering::Less => low = middle,
            }
        }
        at(low).1
    }
}

impl IndexBytes<TIME_INDEX_ENTRY_SIZE> {
    /// Returns an entry's timestamp and offset.
    fn parse(&self, entry: &[u8; TIME_INDEX_ENTRY_SIZE]) -> (i64, i64) {
        let &[a, b, c, d, e, f, g, h, i, j, k, l] = entry;
        (
            i64::from_be_bytes([a, b, c, d, e, f, g, h]),
            self.offset([i, j, k, l]),
        )
    }
}

impl<S: LogStore> Dump<'_, S> {
    /// Dumps or checks an `.index` file, as the options select.
    pub(super) fn offset_index(&mut self, path: &str, base_offset: i64) -> Result<(), Refusal> {
        let log_path = sibling_path(path, ".log");
        let log = self.open(&log_path)?;
        let index = IndexBytes::<OFFSET_INDEX_ENTRY_SIZE>::read(self.store, path, base_offset)?;
        let Some(last) = index.entries().last().map(|entry| index.parse(entry).0) else {
            self.line(format_args!("{path} is empty."));
            return Ok(());
        };

        if self.tool.index == IndexView::SanityCheck {
            let file = self.absolute(path);
            if last < base_offset {
                return Err(java_exception(
                    CORRUPT_INDEX,
                    format!(
                        "Corrupt index found, index file {file} has non-zero size but the last offset is {last} which is less \
                     than the base offset {base_offset}"
                    ),
                ));
            }

            if !index.is_whole() {
                return Err(java_exception(
                    CORRUPT_INDEX,
                    format!(
                        "Index file {file} is corrupt, found {} bytes which is neither positive nor a multiple of 8",
                        index.bytes.len()
                    ),
                ));
            }
            self.line(format_args!("{path} passed sanity check."));
            return Ok(());
        }

        for (at, entry) in index.entries().iter().enumerate() {
            let (offset, position) = index.parse(entry);
            if at > 0 && offset == base_offset {
                break;
            }

            let start = self.position(&log_path, position)?;
            let bytes_max = self.tool.message_bytes_max;
            let first = Entries::new(self.store, &log_path, &log, start, bytes_max)?
                .next_header(self.store)?;
            let Some((_, batch)) = first else {
                let message = format!(
                    "no batch of at most {bytes_max} bytes is at byte {position} of {log_path}"
                );
                return Err(java_exception("java.util.NoSuchElementException", message));
            };

            if batch.last_offset() != offset {
                let path = self.absolute(path);
                self.complaints
                    .index_mismatch(&path, offset, batch.last_offset());
            }

            if self.tool.index == IndexView::Entries {
                self.line(format_args!("offset: {offset} position: {position}"));
            }
        }
        Ok(())
    }

    /// Dumps or checks a `.timeindex` file, as the options select.
    pub(super) fn time_index(&mut self, path: &str, base_offset: i64) -> Result<(), Refusal> {
        let log_path = sibling_path(path, ".log");
        let log = self.open(&log_path)?;
        let index_path = sibling_path(path, ".index");
        let offsets =
            IndexBytes::<OFFSET_INDEX_ENTRY_SIZE>::read(self.store, &index_path, base_offset)?;
        let index = IndexBytes::<TIME_INDEX_ENTRY_SIZE>::read(self.store, path, base_offset)?;
        if self.tool.index == IndexView::SanityCheck {
            self.sanity_check_time_index(path, &index)?;
            self.line(format_args!("{path} passed sanity check."));
            return Ok(());
        }

        let file = self.absolute(path);
        let mut before = -1;
        for (at, entry) in index.entries().iter().enumerate() {
            let (timestamp, offset) = index.parse(entry);
            if at > 0 && offset == base_offset {
                break;
            }

            let position = self.position(&log_path, offsets.lookup(offset))?;
            let mut batches = Entries::new(self.store, &log_path, &log, position, i32::MAX as u64)?;
            let mut found = None;
            // Apache Kafka's tool reads to the end of the file for every entry, and so notices
            // damage there. Doing that once is enough.
            while found.is_none() || at == 0 {
                let Some((position, header)) = batches.next_header(self.store)? else {
                    break;
                };
                found = found
                    .or_else(|| (header.last_offset() >= offset).then_some((position, header)));
            }

            match found {
                Some((position, header)) if header.last_offset() == offset => {
                    let batch = batches.batch_at(self.store, position, header.size_in_bytes())?;
                    let newest = max_record_timestamp(&batch, self.lent.compressors)?;
                    if newest != timestamp {
                        self.complaints.timestamp_mismatch(&file, timestamp, newest);
                    }
                    if before >= timestamp {
                        self.complaints.out_of_order(&file, timestamp, before);
                    }
                }
                found => {
                    let found = found.map_or(-1, |(_, header)| header.last_offset());
                    self.complaints.record_missing_offset(&file, offset, found);
                }
            }

            if self.tool.index == IndexView::Entries {
                self.line(format_args!("timestamp: {timestamp} offset: {offset}"));
            }
            before = timestamp;
        }
        Ok(())
    }

    /// Checks a time index for corruption. Fails if its last timestamp is below its first, its last
    /// offset is below the base offset, or it ends in a partial entry.
    fn sanity_check_time_index(
        &self,
        path: &str,
        index: &IndexBytes<TIME_INDEX_ENTRY_SIZE>,
    ) -> Result<(), Refusal> {
        let file = self.absolute(path);
        let corrupt = |reason: String| Err(java_exception(CORRUPT_INDEX, reason));
        let base_offset = index.base_offset;
        let entries = index.entries();
        if let (Some(first), Some(last)) = (entries.first(), entries.last()) {
            let (first, _) = index.parse(first);
            let (newest, last) = index.parse(last);
            let what = format!(
                "Corrupt time index found, time index file ({file}) has non-zero size but the last"
            );
            if newest < first {
                return corrupt(format!(
                    "{what} timestamp is {newest} which is less than the first timestamp {first}"
                ));
            }

            if last < base_offset {
                return corrupt(format!(
                    "{what} offset is {last} which is less than the first offset {base_offset}"
                ));
            }
        }

        if !index.is_whole() {
            return corrupt(format!(
                "Time index file {file} is corrupt, found {} bytes which is neither positive nor a multiple of 12",
                index.bytes.len()
            ));
        }
        Ok(())
    }

    /// Converts an index entry's byte position to `u64`, and fails if it is negative.
    fn position(&self, log_path: &str, position: i32) -> Result<u64, Refusal> {
        u64::try_from(position).map_err(|_| {
            let message = format!("Invalid position: {position} in read from {log_path}");
            java_exception("java.lang.IllegalArgumentException", message)
        })
    }
}

/// Returns the largest timestamp of a batch's records.
fn max_record_timestamp(
    batch: &ottla_record::Batch,
    compressors: &Compressors,
) -> Result<i64, Refusal> {
    if batch.header().timestamp_type() == TimestampType::LogAppendTime
        && batch.header().records_count > 0
    {
        return Ok(batch.header().max_timestamp);
    }

    let mut newest = -1;
    let records = batch
        .records(compressors)
        .map_err(|error| super::unreadable_records(&error))?;
    for record in records {
        newest = newest.max(
            record
                .map_err(|error| super::unreadable_records(&error))?
                .timestamp,
        );
    }
    Ok(newest)
}

/// Returns the path of the same segment's file with another suffix.
fn sibling_path(path: &str, suffix: &str) -> String {
    let (directory, name) = path
        .rsplit_once('/')
        .map_or(("", path), |(directory, name)| (directory, name));
    let stem = name.split('.').next().unwrap_or(name);
    if path.contains('/') {
        format!("{directory}/{stem}{suffix}")
    } else {
        format!("{stem}{suffix}")
    }
}
