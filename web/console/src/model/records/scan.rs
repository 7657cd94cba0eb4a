//! One page of records from several partitions, in the order of their timestamps.
//!
//! A page begins and ends at an offset for each partition, and each partition gives its records
//! strictly in the order of their offsets. So pages neither repeat nor skip a record, whatever the
//! timestamps and the gaps in a log.
//!
//! Kafka reads forwards only. For the newest first, a partition is read in windows that move
//! towards its start and grow while they find too little.

use std::collections::VecDeque;
use std::ops::Range;
use std::rc::Rc;

use ottla_record::Record;

use super::{Row, estimated_size};

/// A partition's first fetch is small, as a topic may have a thousand. Each next one is doubled.
const FETCH_BYTES: Range<i32> = 64 << 10..1 << 20;
/// A new leader may not yet serve all that the old one had, so one empty answer proves no end.
const EMPTY_FETCHES_MAX: u32 = 4;
/// A window stops growing when its records reach this size.
const WINDOW_BYTES: usize = 8 << 20;

/// The order of the records on a page: newest first or oldest first.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Order {
    NewestFirst,
    OldestFirst,
}

/// The most rows and bytes on a page of records. A page is full when it reaches either limit.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Limit {
    pub rows: usize,
    pub bytes: usize,
}

/// The offset and byte limit with which a scan of a topic's records fetches one partition next.
#[derive(Clone, Copy, Debug)]
pub(crate) struct PartitionFetch {
    pub partition: i32,
    pub offset: i64,
    pub bytes_max: i32,
}

/// A search that fills one page with records from several partitions, ordered by timestamp. The
/// caller makes the fetches that [`Scan::next_fetches`] lists, gives each partition's records to
/// its [`Reader`], and calls [`Scan::merge`]. It repeats this until no fetches are listed.
pub(crate) struct Scan {
    order: Order,
    limit: Limit,
    /// By partition.
    readers: Vec<Reader>,
    page: Rows,
    offsets: i64,
}

/// The state of reading one partition in a [`Scan`]: its unread offsets, and its matching records
/// that are not on the page yet.
pub(crate) struct Reader {
    partition: i32,
    order: Order,
    /// The limit on buffered matches that are not on the page yet.
    share: Limit,
    /// The offsets that are left, with those of the window.
    unread: Range<i64>,
    /// The window reaches from here to the end of `unread`.
    window_start: i64,
    /// The next offset to fetch.
    position: i64,
    window_matches: Rows,
    /// The offsets of the window's records that could not be decoded.
    window_undecoded: VecDeque<i64>,
    /// The number of such records that are not read again.
    undecoded: usize,
    window_bytes: usize,
    window_timestamp: Option<i64>,
    /// Matches for the page, the next one first.
    found: Rows,
    /// The timestamp that this reader has reached. Other partitions' records beyond it wait.
    frontier: Option<i64>,
    fetch_bytes: i32,
    /// Fetches since the last one that brought something.
    empty_fetches: u32,
}

/// A queue of records, with their estimated memory in bytes.
#[derive(Default)]
pub(crate) struct Rows {
    rows: VecDeque<Rc<Row>>,
    bytes: usize,
}

impl Scan {
    /// Creates a scan of these offset ranges, which must be sorted by partition.
    pub(crate) fn new(ranges: Vec<(i32, Range<i64>)>, order: Order, limit: Limit) -> Self {
        let partitions = ranges.len().max(1);
        let share = Limit {
            bytes: limit.bytes / partitions,
            ..limit
        };
        let window = (2 * limit.rows / partitions).max(4) as i64;
        let readers = ranges
            .into_iter()
            .map(|(partition, unread)| Reader::new(partition, unread, order, share, window));
        let mut scan = Self {
            order,
            limit,
            readers: readers.collect(),
            page: Rows::default(),
            offsets: 0,
        };
        scan.offsets = scan.offsets_left();
        scan
    }

    /// Returns the next fetch of each partition that needs records, or none once the page is full.
    /// The partition that has waited longest comes first. That is because a broker returns an
    /// oversized batch only for the first partition of a request.
    pub(crate) fn next_fetches(&mut self) -> Vec<PartitionFetch> {
        let is_full = self.page.is_full(self.limit);
        let mut readers: Vec<_> = self
            .readers
            .iter_mut()
            .filter(|reader| !is_full && reader.needs_fetch())
            .collect();
        readers.sort_unstable_by_key(|reader| std::cmp::Reverse(reader.empty_fetches));
        readers.into_iter().map(Reader::next_fetch).collect()
    }

    /// Returns the reader of a partition, if the scan includes that partition.
    pub(crate) fn reader(&mut self, partition: i32) -> Option<&mut Reader> {
        let at = self
            .readers
            .binary_search_by_key(&partition, |reader| reader.partition)
            .ok()?;
        self.readers.get_mut(at)
    }

    /// Fills the page of search results by merging the partitions' matching records in timestamp
    /// order. Stops when the page is full, or when a partition must be fetched further before the
    /// next record is known.
    pub(crate) fn merge(&mut self) {
        while !self.page.is_full(self.limit) {
            let order = self.order;
            let next = self
                .readers
                .iter_mut()
                .filter(|reader| !reader.is_finished())
                .max_by_key(|reader| {
                    let head = reader.found.rows.front().map(|row| row.record.timestamp);
                    (
                        head.or(reader.frontier)
                            .map_or(i64::MAX, |at| order.rank(at)),
                        head.is_some(),
                    )
                });
            let Some(row) = next.and_then(|reader| reader.found.pop_front()) else {
                return;
            };
            self.page.push_back(row);
        }
    }

    /// Returns the records to show on the current page of search results. Matches whose position is
    /// final come first. Any room left is filled with provisional matches, which may move as the
    /// search continues.
    pub(crate) fn rows(&self) -> Vec<Rc<Row>> {
        let mut rows: Vec<_> = self.page.rows.iter().cloned().collect();
        if !self.page.is_full(self.limit) {
            let ahead = self.readers.iter().flat_map(|reader| {
                reader
                    .found
                    .rows
                    .iter()
                    .chain(reader.window_matches.rows.iter().rev())
            });
            rows.extend(
                self.order
                    .sorted(ahead.cloned().collect())
                    .into_iter()
                    .take(self.limit.rows - rows.len()),
            );
        }
        rows
    }

    /// Takes all matching records found so far, sorted by timestamp, without waiting for any
    /// partition. It serves the live view of a topic.
    pub(crate) fn drain(&mut self) -> Vec<Rc<Row>> {
        let found = self
            .readers
            .iter_mut()
            .flat_map(|reader| std::mem::take(&mut reader.found).rows);
        self.order.sorted(found.collect())
    }

    /// Returns the offset at which the next page begins in each partition, or `None` if nothing is
    /// left. A newest-first page reads backwards from just before these offsets. An oldest-first
    /// page starts at them.
    pub(crate) fn next_page(&self) -> Option<Vec<(i32, i64)>> {
        let offset = |reader: &Reader| {
            let head = reader.found.rows.front().map(|row| row.record.offset);
            match self.order {
                Order::NewestFirst if reader.is_finished() => None,
                Order::NewestFirst => Some((
                    reader.partition,
                    head.map_or(reader.unread.end, |head| head + 1),
                )),
                Order::OldestFirst => Some((reader.partition, head.unwrap_or(reader.unread.start))),
            }
        };
        (!self.readers.iter().all(Reader::is_finished))
            .then(|| self.readers.iter().filter_map(offset).collect())
    }

    /// Returns the number of offsets scanned so far, and the total number to scan.
    pub(crate) fn progress(&self) -> (i64, i64) {
        (self.offsets - self.offsets_left(), self.offsets)
    }

    /// Returns the number of records so far that could not be decoded.
    pub(crate) fn undecoded(&self) -> usize {
        let of_reader = |reader: &Reader| reader.undecoded + reader.window_undecoded.len();
        self.readers.iter().map(of_reader).sum()
    }

    /// Returns the number of offsets that remain to be scanned in all partitions.
    fn offsets_left(&self) -> i64 {
        let left = |reader: &Reader| {
            (reader.unread.end - reader.unread.start - (reader.position - reader.window_start))
                .max(0)
        };
        self.readers.iter().map(left).fold(0, i64::saturating_add)
    }
}

impl Order {
    /// Returns a record's display priority from its timestamp, for newest-first or oldest-first
    /// order. Higher ranks are shown first.
    fn rank(self, timestamp: i64) -> i64 {
        if self == Self::NewestFirst {
            timestamp
        } else {
            // This reverses the order as a minus would, and cannot overflow.
            !timestamp
        }
    }

    /// Sorts rows by their records' timestamps, oldest or newest first as `self` says.
    fn sorted(self, mut rows: Vec<Rc<Row>>) -> Vec<Rc<Row>> {
        rows.sort_by_key(|row| !self.rank(row.record.timestamp));
        rows
    }
}

impl Reader {
    /// Creates a reader that searches the offsets `unread` of one partition, buffering matches up
    /// to the limit `share`. A newest-first search works backwards in chunks, the first of which
    /// spans `window` offsets.
    fn new(partition: i32, unread: Range<i64>, order: Order, share: Limit, window: i64) -> Self {
        let mut reader = Self {
            partition,
            order,
            share,
            window_start: unread.start,
            position: unread.start,
            unread,
            window_matches: Rows::default(),
            window_undecoded: VecDeque::new(),
            undecoded: 0,
            window_bytes: 0,
            window_timestamp: None,
            found: Rows::default(),
            frontier: None,
            fetch_bytes: FETCH_BYTES.start / 2,
            empty_fetches: 0,
        };
        if order == Order::NewestFirst {
            reader.open_window(window);
        }
        reader
    }

    /// Marks the partition as searched up to `offset`. Returns whether to keep reading the current
    /// fetch: false at the end of the range, or once enough matches have been found.
    pub(crate) fn advance_to(&mut self, offset: i64) -> bool {
        self.empty_fetches = 0;
        self.position = offset.min(self.unread.end).max(self.position);
        let goes_on = self.position < self.unread.end;
        match self.order {
            Order::OldestFirst => {
                (self.unread.start, self.window_start) = (self.position, self.position);
            }
            Order::NewestFirst if !goes_on => self.close_window(),
            Order::NewestFirst => {}
        }
        goes_on && !self.found.is_full(self.share)
    }

    /// Advances the search past a fetched record, which becomes a result if `is_match`. Call it
    /// only after [`Reader::advance_to`] has returned `true` for the record's offset. Returns
    /// `false` if the remaining fetched records are not needed.
    pub(crate) fn take(&mut self, record: &Record, is_match: bool) -> bool {
        let row = is_match.then(|| Rc::new(Row::detached(self.partition, record)));
        if self.order == Order::OldestFirst {
            self.frontier = Some(record.timestamp);
            if let Some(row) = row {
                self.found.push_back(row);
            }
        } else {
            self.window_timestamp.get_or_insert(record.timestamp);
            self.window_bytes = self.window_bytes.saturating_add(estimated_size(record));
            if let Some(row) = row {
                self.window_matches.push_back(row);
            }
            // If a window has too many matches, the next window reads the oldest again.
            while let Some(row) = self.window_matches.pop_excess(self.share) {
                self.window_start = row.record.offset + 1;
                let is_before = |offset: &mut i64| *offset < self.window_start;
                while self.window_undecoded.pop_front_if(is_before).is_some() {}
            }
        }
        self.advance_to(record.offset.saturating_add(1))
    }

    /// Counts a record that the search could not decode. Call it before [`Reader::take`].
    pub(crate) fn count_undecoded(&mut self, offset: i64) {
        match self.order {
            Order::OldestFirst => self.undecoded += 1,
            Order::NewestFirst => self.window_undecoded.push_back(offset),
        }
    }

    /// Gives up on the rest of the offset range after `EMPTY_FETCHES_MAX` fetches have returned no
    /// records, since compaction or truncation must have removed them. Call it when a Fetch
    /// response is empty for this partition although its size limit left room.
    pub(crate) fn on_empty_fetch(&mut self) {
        if self.empty_fetches >= EMPTY_FETCHES_MAX {
            self.advance_to(self.unread.end);
        }
    }

    /// Skips records that retention has deleted, by moving the reader forward to `log_start`.
    /// Returns false if there was nothing to skip, so a failed fetch must have had another cause.
    pub(crate) fn skip_to_log_start(&mut self, log_start: i64) -> bool {
        let is_behind = self.position < log_start;
        if is_behind {
            self.unread.start = log_start.min(self.unread.end);
            self.window_start = self.window_start.max(self.unread.start);
            self.advance_to(log_start);
        }
        is_behind
    }

    /// Abandons the search of this partition: skips its unread offsets, and drops the matches in
    /// the range being read.
    pub(crate) fn give_up(&mut self) {
        self.window_matches = Rows::default();
        self.unread.end = self.unread.start;
        self.window_start = self.unread.start;
        self.position = self.unread.start;
    }

    /// Tells whether the reader needs a fetch: it has no row ready, but has unread offsets.
    fn needs_fetch(&self) -> bool {
        self.found.rows.is_empty() && !self.unread.is_empty()
    }

    /// Tells whether the reader is finished: it has neither rows ready nor unread offsets.
    fn is_finished(&self) -> bool {
        self.found.rows.is_empty() && self.unread.is_empty()
    }

    /// Returns the offset and size limit of this partition's next fetch. The limit doubles with
    /// each call, up to `FETCH_BYTES.end`.
    fn next_fetch(&mut self) -> PartitionFetch {
        self.empty_fetches = self.empty_fetches.saturating_add(1);
        self.fetch_bytes = (self.fetch_bytes * 2).min(FETCH_BYTES.end);
        PartitionFetch {
            partition: self.partition,
            offset: self.position,
            bytes_max: self.fetch_bytes,
        }
    }

    /// Steps a newest-first scan back to its next range to fetch: the newest unread part of the
    /// partition, at most `offsets` long.
    fn open_window(&mut self, offsets: i64) {
        self.window_start = self
            .unread
            .end
            .saturating_sub(offsets)
            .max(self.unread.start);
        self.position = self.window_start;
    }

    /// Finishes the current window, one chunk of offsets in a newest-first scan, and moves back to
    /// the preceding chunk. Its matches are queued newest first. If it held under `WINDOW_BYTES`,
    /// the next window is four times as wide, to save fetches.
    fn close_window(&mut self) {
        while let Some(row) = self.window_matches.pop_back() {
            self.found.push_back(row);
        }

        self.undecoded += std::mem::take(&mut self.window_undecoded).len();
        self.frontier = self.window_timestamp.take().or(self.frontier);
        let growth = if std::mem::take(&mut self.window_bytes) < WINDOW_BYTES {
            4
        } else {
            1
        };
        let offsets = (self.unread.end - self.window_start)
            .max(1)
            .saturating_mul(growth);
        self.unread.end = self.window_start;
        self.open_window(offsets);
    }
}

impl Rows {
    /// Appends a scanned record's row, and adds its estimated size to the total.
    pub(crate) fn push_back(&mut self, row: Rc<Row>) {
        self.bytes += estimated_size(&row.record);
        self.rows.push_back(row);
    }

    /// Evicts and returns the first row if the rows exceed `limit` in number or total size. A lone
    /// row is never evicted for its size.
    pub(crate) fn pop_excess(&mut self, limit: Limit) -> Option<Rc<Row>> {
        let is_over =
            self.rows.len() > limit.rows || (self.bytes > limit.bytes && self.rows.len() > 1);
        if is_over { self.pop_front() } else { None }
    }

    /// Returns the rows in reverse order.
    pub(crate) fn reversed(&self) -> Vec<Rc<Row>> {
        self.rows.iter().rev().cloned().collect()
    }

    /// Removes and returns the first of the scanned records held for display.
    fn pop_front(&mut self) -> Option<Rc<Row>> {
        self.rows
            .pop_front()
            .inspect(|row| self.bytes -= estimated_size(&row.record))
    }

    /// Removes and returns the last of the scanned records held for display.
    fn pop_back(&mut self) -> Option<Rc<Row>> {
        self.rows
            .pop_back()
            .inspect(|row| self.bytes -= estimated_size(&row.record))
    }

    /// Tells whether the queue is full: it has at least `limit.rows` rows, or more than
    /// `limit.bytes` bytes.
    fn is_full(&self, limit: Limit) -> bool {
        self.rows.len() >= limit.rows || self.bytes > limit.bytes
    }
}
