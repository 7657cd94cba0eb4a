use std::io::IoSlice;
use std::ops::Range;

use bytes::Bytes;
use ottla_log::memory::MemorySlice;
use ottla_log::sim_disk::{DiskFile, SimDisk};
use ottla_log::store::Entry;
use ottla_log::{LogStore, StoreError};
use ottla_protocol::ErrorCode;

use crate::broker::shard::fixture::{
    PARTITION, consumer, fetch_part, produce_value, token, with_shard_on,
};
use crate::broker::{ConnectionEvent, Message, Shard, ShardEvent};
use crate::machine::{Cx, Effect, Machine as _};
use crate::partition::api::{DataRequest, DataResponse};

const RECORDS: i64 = 600;
const RECORD_BYTES: usize = 10_000;
const FETCH_BYTES: u64 = 100_000;
const SEGMENT: &str = "data/t-0/00000000000000000000.log";
const INDEX: &str = "data/t-0/00000000000000000000.index";

/// A disk behind a page cache, which loads what was prefetched before the next tick.
#[derive(Debug)]
struct CachedDisk {
    disk: SimDisk,
    /// `None` while everything is in the cache.
    cached: Option<Vec<(DiskFile, Range<u64>)>>,
    loading: Vec<(DiskFile, Range<u64>)>,
    /// The reads that had to wait for the disk, and the bytes of all reads.
    waits: usize,
    bytes_read: usize,
}

impl CachedDisk {
    fn is_cached(&self, file: &DiskFile, range: &Range<u64>) -> bool {
        let has_range = |(other, cached): &(DiskFile, Range<u64>)| {
            other == file && cached.start <= range.start && range.end <= cached.end
        };
        let cached = self.cached.as_ref();
        range.is_empty() || cached.is_none_or(|all| all.iter().any(has_range))
    }
}

impl LogStore for CachedDisk {
    type File = DiskFile;
    type Slice = MemorySlice;

    fn prefetch(&mut self, file: &DiskFile, range: Range<u64>) -> bool {
        self.loading.push((*file, range.clone()));
        self.is_cached(file, &range)
    }

    fn read_at(&mut self, file: &DiskFile, at: u64, into: &mut [u8]) -> Result<usize, StoreError> {
        let read = self.disk.read_at(file, at, into)?;
        self.waits += usize::from(!self.is_cached(file, &(at..at + read as u64)));
        self.bytes_read += read;
        Ok(read)
    }

    fn create_dir(&mut self, path: &str) -> Result<(), StoreError> {
        self.disk.create_dir(path)
    }

    fn list(&mut self, path: &str) -> Result<Vec<Entry>, StoreError> {
        self.disk.list(path)
    }

    fn create(&mut self, path: &str) -> Result<DiskFile, StoreError> {
        self.disk.create(path)
    }

    fn open(&mut self, path: &str) -> Result<DiskFile, StoreError> {
        self.disk.open(path)
    }

    fn len(&mut self, file: &DiskFile) -> Result<u64, StoreError> {
        self.disk.len(file)
    }

    fn append(&mut self, file: &DiskFile, parts: &[IoSlice<'_>]) -> Result<(), StoreError> {
        self.disk.append(file, parts)
    }

    fn slice(&mut self, file: &DiskFile, range: Range<u64>) -> Result<MemorySlice, StoreError> {
        self.disk.slice(file, range)
    }

    fn read_slice(&mut self, slice: &MemorySlice) -> Result<Bytes, StoreError> {
        self.disk.read_slice(slice)
    }

    fn truncate(&mut self, file: &DiskFile, len: u64) -> Result<(), StoreError> {
        self.disk.truncate(file, len)
    }

    fn rename(&mut self, from: &str, to: &str) -> Result<(), StoreError> {
        self.disk.rename(from, to)
    }

    fn remove(&mut self, path: &str) -> Result<(), StoreError> {
        self.disk.remove(path)
    }
}

/// A shard whose partition has `RECORDS` batches.
struct Filled<'a, 'b> {
    shard: &'a mut Shard<CachedDisk>,
    cx: &'a mut Cx<'b, CachedDisk>,
}

fn with_records(test: impl FnOnce(Filled<'_, '_>)) {
    let disk = CachedDisk {
        disk: SimDisk::with_directory("data"),
        cached: None,
        loading: Vec::new(),
        waits: 0,
        bytes_read: 0,
    };
    with_shard_on(disk, &[1], |shard, cx| {
        for _ in 1..RECORDS {
            produce_value(shard, cx, &[b'x'; RECORD_BYTES]);
        }
        test(Filled { shard, cx });
    });
}

impl Filled<'_, '_> {
    fn check_retention(&mut self, times: usize) {
        for _ in 0..times {
            self.cx.now.monotonic = self.shard.periodic.retention;
            self.shard.handle(self.cx, ShardEvent::Tick);
        }
    }

    /// Watches and reads as a consumer's connection does, and returns the size of the records.
    fn fetch(&mut self, fetch_offset: i64) -> Result<u64, ErrorCode> {
        self.begin_fetch(&[fetch_offset]);
        while self.shard.cold_reads.deadline().is_some() {
            let store = &mut *self.cx.store;
            let cached = store.cached.as_mut().expect("only a cold read waits");
            cached.append(&mut store.loading);
            self.poll();
        }
        self.cx.effects.drain().find_map(size_read).unwrap()
    }

    /// Sends a fetch with a part for each offset.
    fn begin_fetch(&mut self, offsets: &[i64]) {
        let part = |&offset: &i64| fetch_part(PARTITION, offset, FETCH_BYTES as i64);
        let parts = Vec::from_iter(offsets.iter().map(part));
        let watch = DataRequest::Watch {
            parts: parts.clone(),
            reader: consumer(),
        };
        let read = DataRequest::Read {
            parts,
            reader: consumer(),
            max_bytes: FETCH_BYTES * offsets.len() as u64,
            first_batch_whole: true,
        };
        for request in [watch, read] {
            let token = token();
            self.shard
                .handle(self.cx, ShardEvent::Data { token, request });
        }
    }

    fn poll(&mut self) {
        self.cx.now.monotonic = self.shard.cold_reads.deadline().expect("a read waits");
        self.shard.poll_cold_reads(self.cx);
    }

    /// Fetches, and tells whether the broker has read the records, and not only their headers.
    fn is_checked(&mut self, fetch_offset: i64) -> bool {
        self.cx.store.bytes_read = 0;
        let size = self.fetch(fetch_offset).unwrap();
        self.cx.store.bytes_read as u64 > size / 4
    }
}

fn response(effect: Effect<CachedDisk>) -> Option<DataResponse<CachedDisk>> {
    match effect {
        Effect::Tell(Message::Connection(_, ConnectionEvent::Shard { response, .. })) => {
            Some(response)
        }
        _ => None,
    }
}

fn size_read(effect: Effect<CachedDisk>) -> Option<Result<u64, ErrorCode>> {
    let DataResponse::Read(mut parts) = response(effect)? else {
        return None;
    };
    let (_, read) = parts.pop()?;
    Some(read.map(|fetched| fetched.size()))
}

#[test]
fn a_read_of_evicted_records_never_makes_its_shard_wait_for_the_disk() {
    for retention_checks in [0, 2] {
        with_records(|mut filled| {
            filled.check_retention(retention_checks);
            // The second read of an offset finds it checked, and its position known.
            for offset in [300, 300, 309, 1, RECORDS - 200] {
                filled.cx.store.cached = Some(Vec::new());
                filled.cx.store.loading.clear();
                assert!(filled.fetch(offset).unwrap() > FETCH_BYTES / 2);
                assert_eq!(filled.cx.store.waits, 0, "at {offset}");
            }
        });
    }
}

#[test]
fn a_watch_of_evicted_records_leaves_the_fetch_to_its_minimum_bytes() {
    with_records(|mut filled| {
        filled.cx.store.cached = Some(Vec::new());
        filled.begin_fetch(&[100]);

        let watched = |effect| match response(effect)? {
            DataResponse::Watched(mut parts) => parts.pop(),
            _ => None,
        };
        let (_, readable) = filled.cx.effects.drain().find_map(watched).unwrap();
        let readable = readable.unwrap();
        assert!(!readable.at_once);
        // Too low a count would delay a consumer that has enough to read.
        assert!(readable.bytes >= (RECORDS - 100) as u64 * RECORD_BYTES as u64);
        assert_eq!(filled.cx.store.waits, 0);
    });
}

#[test]
fn a_read_waits_for_a_disk_that_takes_seconds_without_blocking_its_shard() {
    with_records(|mut filled| {
        filled.cx.store.cached = Some(Vec::new());
        filled.begin_fetch(&[100]);
        for _ in 0..5_000 {
            filled.poll();
        }
        assert_eq!(filled.cx.store.waits, 0);
    });
}

#[test]
fn a_read_is_served_although_its_parts_evict_each_other() {
    with_records(|mut filled| {
        let index = filled.cx.store.disk.open(INDEX).unwrap();
        let segment = filled.cx.store.disk.open(SEGMENT).unwrap();
        let cache_with = |records| Some(vec![(index, 0..u64::MAX), (segment, records)]);
        let middle = 200 * RECORD_BYTES as u64;

        filled.cx.store.cached = cache_with(0..middle);
        filled.begin_fetch(&[100, 300]);
        filled.cx.store.cached = cache_with(middle..u64::MAX);
        filled.poll();
        assert_eq!(filled.shard.cold_reads.deadline(), None);
    });
}

#[test]
fn old_records_are_checked_once_until_the_second_retention_check() {
    with_records(|mut filled| {
        assert!(!filled.is_checked(100));

        filled.check_retention(2);
        assert!(filled.is_checked(100));
        assert!(!filled.is_checked(100));
        assert!(filled.is_checked(105));

        filled.check_retention(1);
        assert!(!filled.is_checked(100));
        filled.check_retention(1);
        assert!(filled.is_checked(100));
    });
}

#[test]
fn records_that_have_left_the_page_cache_are_checked_again() {
    with_records(|mut filled| {
        filled.check_retention(2);
        assert!(filled.is_checked(100));

        filled.cx.store.cached = Some(Vec::new());
        assert!(filled.is_checked(100));
        assert!(!filled.is_checked(100));
    });
}

#[test]
fn damage_beside_a_checked_range_is_found_at_once_and_within_it_later() {
    for (damaged_offset, retention_checks) in [(115, 0), (105, 2)] {
        with_records(|mut filled| {
            filled.check_retention(2);
            filled.fetch(100).unwrap();

            let disk = &mut filled.cx.store.disk;
            let segment = disk.open(SEGMENT).unwrap();
            let batch_bytes = disk.len(&segment).unwrap() / (RECORDS as u64 - 1);
            let position = damaged_offset * batch_bytes - batch_bytes / 2;
            disk.write_at(&segment, position, b"damage").unwrap();

            filled.check_retention(retention_checks);
            assert!(filled.fetch(damaged_offset as i64 - 2).is_err());
        });
    }
}
