//! Offset lookups by time, for ListOffsets.

use bytes::Bytes;
use ottla_base::time::Timestamp;

use super::error::LogError;
use super::log::Log;
use super::segment::{BatchAt, Segment};
use super::store::LogStore;
use ottla_record::{Batch, Compressors, record_views};

/// The end of the log, or of what the reader may see.
pub const LATEST_TIMESTAMP: Timestamp = -1;
/// The log start offset.
pub const EARLIEST_TIMESTAMP: Timestamp = -2;
/// The first record that has the largest timestamp (KIP-734).
pub const MAX_TIMESTAMP: Timestamp = -3;
/// The first offset on local storage (KIP-405).
pub const EARLIEST_LOCAL_TIMESTAMP: Timestamp = -4;
/// The last offset on remote storage (KIP-1005).
pub const LATEST_TIERED_TIMESTAMP: Timestamp = -5;
/// The first offset that remote storage does not have (KIP-1023).
pub const EARLIEST_PENDING_UPLOAD_TIMESTAMP: Timestamp = -6;

/// The result of a ListOffsets lookup.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TimestampAndOffset {
    /// The record's timestamp; −1 if the lookup was not for a record.
    pub timestamp: Timestamp,
    /// The offset found; −1 if a remote offset is requested from a log without remote storage.
    pub offset: i64,
    /// The leader epoch of the record; −1 or `None` when it is not known.
    pub leader_epoch: Option<i32>,
}

impl<S: LogStore> Log<S> {
    /// Returns the offsets for ListOffsets v0, in descending order: the first offset of each
    /// segment last modified at or before `timestamp`. The log end offset counts as a further
    /// segment, modified at `now`.
    pub fn offsets_before(&self, timestamp: Timestamp, now: Timestamp) -> Vec<i64> {
        let starts = self.segments.iter().map(|segment| {
            (
                segment.base_offset.max(self.log_start_offset),
                segment.last_modified_ms(),
            )
        });
        let end = self
            .segments
            .last()
            .filter(|last| last.size() > 0)
            .map(|_| (self.log_end_offset, now));
        let falling = starts.chain(end).rev();

        match timestamp {
            EARLIEST_TIMESTAMP => vec![self.log_start_offset],
            LATEST_TIMESTAMP => falling.map(|(offset, _)| offset).collect(),
            _ => falling
                .skip_while(|(_, written)| *written > timestamp)
                .map(|(offset, _)| offset)
                .collect(),
        }
    }

    /// Looks up the offset for a timestamp, or for a special value such as [`LATEST_TIMESTAMP`].
    /// Returns `None` if there is no such record. The latest offset is the log end offset; the
    /// partition limits it to what a consumer may see.
    pub fn fetch_offset_by_timestamp(
        &self,
        store: &mut S,
        compressors: &Compressors,
        timestamp: Timestamp,
    ) -> Result<Option<TimestampAndOffset>, LogError> {
        let without_timestamp = |offset, leader_epoch| {
            Ok(Some(TimestampAndOffset {
                timestamp: -1,
                offset,
                leader_epoch,
            }))
        };
        let with_epoch = |offset| without_timestamp(offset, self.epochs.epoch_for_offset(offset));

        match timestamp {
            EARLIEST_TIMESTAMP => with_epoch(self.log_start_offset),
            EARLIEST_LOCAL_TIMESTAMP => with_epoch(self.local_log_start_offset()),
            LATEST_TIMESTAMP => without_timestamp(self.log_end_offset, self.epochs.latest_epoch()),
            LATEST_TIERED_TIMESTAMP | EARLIEST_PENDING_UPLOAD_TIMESTAMP => {
                without_timestamp(-1, Some(-1))
            }
            MAX_TIMESTAMP => self.offset_of_max_timestamp(store, compressors),
            _ => self.offset_at_or_after(store, compressors, timestamp),
        }
    }

    /// Finds the first record with the log's largest timestamp. Returns `None` if no record has a
    /// timestamp.
    fn offset_of_max_timestamp(
        &self,
        store: &mut S,
        compressors: &Compressors,
    ) -> Result<Option<TimestampAndOffset>, LogError> {
        let newest = self
            .segments
            .iter()
            .rev()
            .max_by_key(|segment| segment.newest.timestamp);
        let Some(segment) = newest.filter(|segment| segment.newest.timestamp >= 0) else {
            return Ok(None);
        };

        let timestamp = segment.newest.timestamp;
        let mut position = segment.position_before(store, segment.newest.offset)?;
        while let Some(batch) = self.find_batch_by_timestamp(store, segment, position, timestamp)? {
            let found =
                self.first_record(store, compressors, segment, &batch, timestamp, i64::MIN)?;
            if found.is_some() {
                return Ok(found);
            }
            position = batch.end();
        }
        Ok(None)
    }

    /// Finds the first record whose timestamp is at least `timestamp`, and returns its timestamp
    /// and offset.
    fn offset_at_or_after(
        &self,
        store: &mut S,
        compressors: &Compressors,
        timestamp: Timestamp,
    ) -> Result<Option<TimestampAndOffset>, LogError> {
        for segment in self
            .segments
            .iter()
            .filter(|segment| segment.largest_timestamp() >= timestamp)
        {
            let mut position =
                segment.time_search_position(store, timestamp, self.log_start_offset)?;
            while let Some(batch) =
                self.find_batch_by_timestamp(store, segment, position, timestamp)?
            {
                let start = self.log_start_offset;
                let found =
                    self.first_record(store, compressors, segment, &batch, timestamp, start)?;
                if found.is_some() {
                    return Ok(found);
                }
                position = batch.end();
            }
        }
        Ok(None)
    }

    /// Finds the segment's first batch, from byte `position` on, whose maximum timestamp is at
    /// least `timestamp`.
    fn find_batch_by_timestamp(
        &self,
        store: &mut S,
        segment: &Segment<S::File>,
        position: u64,
        timestamp: Timestamp,
    ) -> Result<Option<BatchAt>, LogError> {
        segment
            .find_by_timestamp(store, position, timestamp)
            .map_err(|error| error.in_dir(&self.dir))
    }

    /// Returns the first record of a batch that is at or after both `timestamp` and `offset`.
    fn first_record(
        &self,
        store: &mut S,
        compressors: &Compressors,
        segment: &Segment<S::File>,
        batch: &BatchAt,
        timestamp: Timestamp,
        offset: i64,
    ) -> Result<Option<TimestampAndOffset>, LogError> {
        let corrupt = |reason: String| {
            let path =
                super::file_names::with_offset(segment.base_offset, super::file_names::LOG_SUFFIX);
            LogError::Corrupt {
                path,
                position: batch.position,
                reason,
            }
            .in_dir(&self.dir)
        };
        let bytes = Bytes::from(segment.read_batch(store, batch)?);
        let (whole, _) = Batch::read_stored(&bytes).map_err(|error| corrupt(error.to_string()))?;
        let body = whole
            .uncompressed_body(compressors)
            .map_err(|error| corrupt(error.to_string()))?;

        for record in record_views(&body, whole.records_count) {
            let record = record.map_err(|error| corrupt(error.to_string()))?;
            let found = TimestampAndOffset {
                timestamp: record.timestamp(&whole),
                offset: record.offset(&whole),
                leader_epoch: Some(whole.partition_leader_epoch).filter(|epoch| *epoch >= 0),
            };
            if found.timestamp >= timestamp && found.offset >= offset {
                return Ok(Some(found));
            }
        }
        Ok(None)
    }
}
