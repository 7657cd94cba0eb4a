//! Checks a segment's offset index and time index against its batches, in one pass.

use ottla_log::offset_index::OFFSET_INDEX_ENTRY_SIZE;
use ottla_log::time_index::TIME_INDEX_ENTRY_SIZE;
use ottla_log::{offset_index, time_index};
use ottla_record::BatchHeader;

use super::report::FileLocation;
use super::{CheckContext, LogStore};

/// The entries of an index file, with a cursor at the next one to check.
#[derive(Debug)]
struct Entries<T> {
    path: String,
    mended: bool,
    entry_size: u64,
    entries: Vec<T>,
    next: usize,
}

impl<T> Default for Entries<T> {
    fn default() -> Self {
        Self {
            path: String::new(),
            mended: false,
            entry_size: 1,
            entries: Vec::new(),
            next: 0,
        }
    }
}

impl<T: Copy> Entries<T> {
    /// Reads an index file, whose size must be a multiple of `entry_size`. `mended` means that
    /// recovery will rebuild it after an unclean shutdown, so the preallocated space at its end is
    /// ignored.
    fn read<S: LogStore>(
        run: &mut CheckContext<'_, S>,
        path: String,
        mended: bool,
        entry_size: usize,
        parse: impl Fn(&[u8]) -> Vec<T>,
    ) -> Self {
        let mut bytes = run.read_whole_file(&path).unwrap_or_default();
        if bytes.len().checked_rem(entry_size) != Some(0) {
            let torn = bytes
                .len()
                .saturating_sub(bytes.len().checked_rem(entry_size).unwrap_or(0));
            let what = format_args!("{} bytes are not entries of {entry_size}", bytes.len());
            run.report
                .fault_or_note(mended, &path, FileLocation::Byte(torn as u64), what);
        }

        // In the metadata log, Apache Kafka 4.4 leaves that space after a clean shutdown too.
        if mended || path.contains(ottla_node::quorum::METADATA_DIR) {
            let used = bytes
                .chunks(entry_size)
                .rposition(|entry| entry.iter().any(|byte| *byte != 0));
            bytes
                .truncate(used.map_or(0, |last| last.saturating_add(1).saturating_mul(entry_size)));
        }

        Self {
            path,
            mended,
            entry_size: entry_size as u64,
            entries: parse(&bytes),
            next: 0,
        }
    }

    /// Returns the index entry to be checked next, or `None` after the last.
    fn current(&self) -> Option<T> {
        self.entries.get(self.next).copied()
    }

    /// Moves to the next entry of the segment index that is being checked.
    fn advance(&mut self) {
        self.next = self.next.saturating_add(1);
    }

    /// Reports the problem `what` in the index entry number `slot`. It counts as a fault, or only
    /// as a note if the broker's next start will repair the index.
    fn fault<S: LogStore>(
        &self,
        run: &mut CheckContext<'_, S>,
        slot: usize,
        what: impl std::fmt::Display,
    ) {
        let at = FileLocation::Byte((slot as u64).saturating_mul(self.entry_size));
        run.report.fault_or_note(self.mended, &self.path, at, what);
    }

    /// Reports each index file entry that is out of order. `rises(previous, next)` tells whether
    /// two neighbouring entries are in order.
    fn check_order<S: LogStore>(
        &self,
        run: &mut CheckContext<'_, S>,
        rises: impl Fn(T, T) -> bool,
    ) {
        for (slot, pair) in (1..).zip(self.entries.windows(2)) {
            if let [before, after] = *pair
                && !rises(before, after)
            {
                self.fault(run, slot, "the entry does not come after the one before");
            }
        }
    }
}

/// The entries of an `.index` file.
#[derive(Debug, Default)]
pub(super) struct OffsetEntries(Entries<offset_index::OffsetPosition>);

impl OffsetEntries {
    /// Reads an `.index` file, and checks that its entries ascend. `mended` means that the broker's
    /// next start repairs the file, so problems are reported as notes rather than faults.
    pub(super) fn read<S: LogStore>(
        run: &mut CheckContext<'_, S>,
        path: String,
        base_offset: i64,
        mended: bool,
    ) -> Self {
        let parse = |bytes: &[u8]| offset_index::entries(bytes, base_offset).collect();
        let entries = Entries::read(run, path, mended, OFFSET_INDEX_ENTRY_SIZE, parse);
        entries.check_order(run, |before, after| {
            before.offset < after.offset && before.position < after.position
        });
        Self(entries)
    }

    /// Checks the offset index as far as the batch at byte `position`, during a scan of the
    /// segment. Reports an entry that does not point at the start of a batch, or whose offset is
    /// below that batch's base offset.
    pub(super) fn pass<S: LogStore>(
        &mut self,
        run: &mut CheckContext<'_, S>,
        position: u64,
        header: &BatchHeader,
    ) {
        while let Some(entry) = self.0.current().filter(|entry| entry.position <= position) {
            if entry.position < position {
                let what = format_args!("no batch begins at byte {} of the log", entry.position);
                self.0.fault(run, self.0.next, what);
            } else if entry.offset < header.base_offset {
                let what = format_args!(
                    "offset {} points at byte {position}, where offset {} is",
                    entry.offset, header.base_offset
                );
                self.0.fault(run, self.0.next, what);
            }
            self.0.advance();
        }
    }

    /// Reports the index entries that point past the segment's end.
    pub(super) fn finish<S: LogStore>(
        &mut self,
        run: &mut CheckContext<'_, S>,
        next_offset: i64,
        len: u64,
    ) {
        while let Some(entry) = self.0.current() {
            let what = format_args!(
                "byte {} is not in the log's batches, whose file has {len}",
                entry.position
            );
            self.0.fault(run, self.0.next, what);
            self.0.advance();
        }

        let beyond = self
            .0
            .entries
            .iter()
            .position(|entry| entry.offset >= next_offset);
        if let Some(slot) = beyond {
            self.0.fault(
                run,
                slot,
                format_args!("the segment ends before offset {next_offset}"),
            );
        }
    }
}

/// The entries of a `.timeindex` file.
#[derive(Debug, Default)]
pub(super) struct TimeEntries {
    entries: Entries<time_index::TimestampOffset>,
    /// The largest timestamp of the batches so far. `newest_before` leaves out the last batch.
    newest: i64,
    newest_before: i64,
}

impl TimeEntries {
    /// Reads a `.timeindex` file, and checks that its entries ascend. `mended` means that the
    /// broker's next start repairs the file, so problems are reported as notes rather than faults.
    pub(super) fn read<S: LogStore>(
        run: &mut CheckContext<'_, S>,
        path: String,
        base_offset: i64,
        mended: bool,
    ) -> Self {
        let parse = |bytes: &[u8]| time_index::entries(bytes, base_offset).collect();
        let entries = Entries::read(run, path, mended, TIME_INDEX_ENTRY_SIZE, parse);
        entries.check_order(run, |before, after| {
            before.timestamp < after.timestamp && before.offset <= after.offset
        });
        Self {
            entries,
            newest: -1,
            newest_before: -1,
        }
    }

    /// Checks the time index against the segment's next batch, and reports wrong entries up to that
    /// batch's last offset. An entry's timestamp must lie between the segment's highest timestamp
    /// before this batch and its highest including this batch.
    pub(super) fn pass<S: LogStore>(
        &mut self,
        run: &mut CheckContext<'_, S>,
        header: &BatchHeader,
    ) {
        self.newest_before = self.newest;
        self.newest = self.newest.max(header.max_timestamp);
        while let Some(entry) = self
            .entries
            .current()
            .filter(|entry| entry.offset <= header.last_offset())
        {
            if self.newest_before > entry.timestamp {
                let what = format_args!(
                    "timestamp {} at offset {}: a record before it has {}",
                    entry.timestamp, entry.offset, self.newest_before
                );
                self.entries.fault(run, self.entries.next, what);
            } else if self.newest < entry.timestamp {
                let what = format_args!(
                    "timestamp {} at offset {}: no record up to it is as new, {} is the newest",
                    entry.timestamp, entry.offset, self.newest
                );
                self.entries.fault(run, self.entries.next, what);
            }
            self.entries.advance();
        }
    }

    /// Ends the check of a segment's time index. Each remaining entry is reported as a fault, since
    /// it points past the segment's last batch.
    pub(super) fn finish<S: LogStore>(&mut self, run: &mut CheckContext<'_, S>, next_offset: i64) {
        while let Some(entry) = self.entries.current() {
            let what = format_args!(
                "offset {} is not in the segment, which ends before {next_offset}",
                entry.offset
            );
            self.entries.fault(run, self.entries.next, what);
            self.entries.advance();
        }
    }
}
