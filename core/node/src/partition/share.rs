//! Reading for a share group: a member acquires records, and gets the batches that hold them.
//!
//! Only batch headers are looked at. The records leave as one slice of a segment, as for a Fetch.

mod dead_letters;
mod in_flight;

use std::ops::Range;
use std::task::Poll;

use bytes::Bytes;
use ottla_base::time::Instant;
use ottla_log::segment::BatchAt;
use ottla_log::{AbortedTxn, FetchIsolation, LogError, LogStore};
use ottla_protocol::{ErrorCode, Str};
use ottla_record::BatchHeader;

pub(crate) use self::dead_letters::DeadLetterFormat;
pub use self::in_flight::AcknowledgeType;
pub(crate) use self::in_flight::{Acknowledgements, InFlight, not_in_flight};
use super::{Partition, RemoteReadContext};
use crate::effect::Cx;
use crate::metadata::group_configs::{ShareGroupConfig, ShareOffsetReset};
use crate::metrics::increment;
use crate::partition::log_dir::PartitionMessage;
use crate::remote::reader::RemoteReadParams;

/// The number of records and bytes that a ShareFetch response still has room for.
#[derive(Clone, Copy, Debug)]
pub struct Appetite {
    pub records: i64,
    pub bytes: u64,
    /// The fewest readable bytes for which a partition is read.
    pub min_bytes: u64,
    /// `records` is a limit even within a batch (KIP-1206).
    pub is_exact: bool,
    /// Nothing was acquired yet, so the first batch may exceed `bytes`.
    pub is_first: bool,
}

/// The records that a member has acquired in one partition.
#[derive(Clone, Debug)]
pub struct Acquired<S: LogStore> {
    /// The whole batches that hold the records, and their size in bytes.
    pub records: (S::Slice, u32),
    /// The acquired offset ranges in ascending order, each with its delivery count.
    pub ranges: Vec<(Range<i64>, i16)>,
    /// Batches from the remote store. The slice is empty then.
    pub remote: Option<Bytes>,
}

/// The inputs of one member's attempt to acquire records of one partition.
#[derive(Debug)]
pub(crate) struct Acquisition<'a> {
    pub window: &'a mut InFlight,
    pub config: &'a ShareGroupConfig,
    pub member: &'a Str,
    pub appetite: &'a mut Appetite,
}

impl<S: LogStore> Partition<S> {
    /// Returns the offset at which a share group without a start offset begins.
    pub fn reset_offset(
        &mut self,
        cx: &mut Cx<'_, S, impl PartitionMessage>,
        reset: ShareOffsetReset,
    ) -> Result<i64, ErrorCode> {
        let high_watermark = self.high_watermark();
        let since = match reset {
            ShareOffsetReset::Earliest => return Ok(self.log_start_offset()),
            ShareOffsetReset::Latest => return Ok(high_watermark),
            ShareOffsetReset::ByDuration(age_ms) => cx.now.wall.saturating_sub(age_ms).max(0),
        };
        let found = self
            .log
            .fetch_offset_by_timestamp(cx.store, cx.compressors, since);
        Ok(found
            .map_err(|error| self.handle_log_error(cx, &error))?
            .map_or(high_watermark, |found| found.offset.min(high_watermark)))
    }

    /// Returns the offset at which a share group starts under the policy `reset`. A reset by
    /// duration searches the remote segments before the local log. Fails with
    /// `NOT_LEADER_OR_FOLLOWER` while the remote store is being read, so that the member retries.
    pub(crate) fn reset_tiered_offset(
        &mut self,
        cx: &mut Cx<'_, S, impl PartitionMessage>,
        remote: RemoteReadContext<'_>,
        reset: ShareOffsetReset,
    ) -> Result<i64, ErrorCode> {
        let ShareOffsetReset::ByDuration(age_ms) = reset else {
            return self.reset_offset(cx, reset);
        };
        match self.find_remotely(
            cx,
            remote,
            cx.now.wall.saturating_sub(age_ms).max(0),
            &mut 0,
        )? {
            Poll::Ready(Some(found)) => Ok(found.offset),
            Poll::Ready(None) => self.reset_offset(cx, reset),
            Poll::Pending => Err(ErrorCode::NotLeaderOrFollower),
        }
    }

    /// Acquires records of this partition for a share group member, locking them against delivery
    /// to others. Returns `None` if none are available now.
    pub(crate) fn acquire(
        &mut self,
        cx: &mut Cx<'_, S, impl PartitionMessage>,
        mut turn: Acquisition<'_>,
    ) -> Result<Option<Acquired<S>>, ErrorCode> {
        self.check_leader()?;
        self.try_acquire(cx, &mut turn)
            .map_err(|error| self.handle_log_error(cx, &error))
    }

    /// Acquires records from the local log for a share group member. Returns `None` if none are
    /// available, or if they amount to less than the fetch's minimum bytes.
    fn try_acquire(
        &mut self,
        cx: &mut Cx<'_, S, impl PartitionMessage>,
        turn: &mut Acquisition<'_>,
    ) -> Result<Option<Acquired<S>>, LogError> {
        let isolation = turn.isolation();
        turn.window.archive_gap(0..self.log.log_start_offset());
        let bound = self.log.upper_bound(cx.store, isolation)?;
        let first = turn
            .window
            .available(0, turn.config)
            .map(|(offsets, _)| offsets.start);
        let Some(offset) = first.filter(|offset| *offset < bound.offset) else {
            return Ok(None);
        };

        let read = self.log.read(
            cx.store,
            offset,
            turn.appetite.bytes,
            isolation,
            turn.appetite.is_first,
            None,
        )?;
        let at = read.fetch_offset.at;
        if self.log.bytes_between(at, bound.at) < turn.appetite.min_bytes {
            return Ok(None);
        }

        let Some(segment) = self
            .log
            .segments()
            .iter()
            .rfind(|segment| segment.base_offset == at.segment_base_offset)
        else {
            return Ok(None);
        };

        let batch_at = |position| segment.batch_at(cx.store, position);
        let positions = at.position..at.position.saturating_add(read.size);
        let Some((held, ranges)) = turn.acquire_batches(
            cx.now.monotonic,
            offset,
            positions,
            &read.aborted_transactions,
            batch_at,
        )?
        else {
            return Ok(None);
        };

        let size = held.end - held.start;
        let slice = segment.slice(cx.store, held)?;
        increment(&mut self.meters.bytes_out, size);
        Ok(Some(Acquired {
            records: (slice, size.try_into().unwrap_or(u32::MAX)),
            ranges,
            remote: None,
        }))
    }

    /// Acquires records for a share group member, like [`Partition::acquire`], but also reads from
    /// tiered storage if they are no longer local.
    pub(crate) fn acquire_tiered(
        &mut self,
        cx: &mut Cx<'_, S, impl PartitionMessage>,
        mut remote: RemoteReadContext<'_>,
        mut turn: Acquisition<'_>,
    ) -> Result<Option<Acquired<S>>, ErrorCode> {
        turn.window.archive_gap(0..self.log.log_start_offset());
        let first = turn
            .window
            .available(0, turn.config)
            .map(|(offsets, _)| offsets.start);
        let Some(offset) = first.filter(|offset| self.is_remote(*offset)) else {
            return self.acquire(cx, turn);
        };

        let extent = RemoteReadParams {
            max_bytes: turn.appetite.bytes,
            first_batch_whole: turn.appetite.is_first,
            ..RemoteReadParams::batch_at(offset, turn.isolation())
        };
        // A failure is only logged: Java's share consumer ignores the error, and retries at once.
        let Poll::Ready(Ok(read)) = self.remote_records(cx, &mut remote, extent) else {
            return Ok(None);
        };

        let Some(read) = read else {
            turn.window
                .archive_gap(offset..self.log.local_log_start_offset());
            return self.acquire(cx, turn);
        };
        let batch_at = |position| {
            let header = BatchHeader::read_stored(&read.bytes[position as usize..]);
            Ok(header.ok().map(|header| BatchAt { position, header }))
        };
        let taken = turn.acquire_batches(
            cx.now.monotonic,
            offset,
            0..read.bytes.len() as u64,
            &read.aborted,
            batch_at,
        );

        let (Ok(Some((held, ranges))), Some(active)) = (taken, self.log.segments().last()) else {
            return Ok(None);
        };
        let empty = active
            .slice(cx.store, 0..0)
            .map_err(|error| self.handle_log_error(cx, &error.into()))?;
        increment(&mut self.meters.bytes_out, held.end - held.start);
        Ok(Some(Acquired {
            records: (empty, 0),
            ranges,
            remote: Some(read.bytes.slice(held.start as usize..held.end as usize)),
        }))
    }
}

/// The limit on how many more records a share group member may acquire from one partition in the
/// current fetch.
struct AcquireLimit {
    records: i64,
    is_exact: bool,
    /// Whether the fetch has taken a reduced portion of repeatedly delivered records.
    is_throttled: bool,
}

impl Acquisition<'_> {
    /// Returns how far the share group may read: to the last stable offset with `read_committed`,
    /// and otherwise to the high watermark.
    fn isolation(&self) -> FetchIsolation {
        if self.config.is_read_committed {
            FetchIsolation::TxnCommitted
        } else {
            FetchIsolation::HighWatermark
        }
    }

    /// Acquires records for a share consumer from the batches in the byte range `positions`,
    /// starting at `offset`. Returns the byte range to send, and each acquired offset range with
    /// its delivery count. Returns `None` if nothing was acquired.
    fn acquire_batches(
        &mut self,
        now: Instant,
        mut offset: i64,
        positions: Range<u64>,
        aborted: &[AbortedTxn],
        mut batch_at: impl FnMut(u64) -> Result<Option<BatchAt>, LogError>,
    ) -> Result<Option<(Range<u64>, Vec<(Range<i64>, i16)>)>, LogError> {
        let until = now.plus_ms(self.config.record_lock_duration_ms.into());
        let mut position = positions.start;
        let mut held = None::<Range<u64>>;
        let mut ranges = Vec::new();
        let mut wanted = AcquireLimit {
            records: self.appetite.records,
            is_exact: self.appetite.is_exact,
            is_throttled: false,
        };

        while position < positions.end
            && wanted.records > 0
            && self.window.available(offset, self.config).is_some()
            && let Some(batch) = batch_at(position)?
        {
            let header = &batch.header;
            let is_aborted = header.is_transactional()
                && aborted.iter().any(|transaction| {
                    transaction.producer_id == header.producer_id
                        && (transaction.first_offset..transaction.last_offset)
                            .contains(&header.base_offset)
                });
            let is_void = is_aborted || header.is_control() || header.records_count == 0;

            // A compressed legacy message does not say where it begins.
            let first = if header.is_legacy() {
                offset
            } else {
                header.base_offset
            };
            self.window
                .archive_gap(offset..if is_void { header.next_offset() } else { first });
            if self.acquire_batch(first..header.next_offset(), until, &mut wanted, &mut ranges) {
                held = Some(held.map_or(position, |held| held.start)..batch.end());
            }
            offset = header.next_offset();
            position = batch.end();
        }

        let Some(held) = held else { return Ok(None) };
        self.appetite.bytes = self.appetite.bytes.saturating_sub(held.end - held.start);
        self.appetite.is_first = false;
        Ok(Some((held, ranges)))
    }

    /// Locks a batch's available records for a share group member, up to the limit `wanted`. The
    /// locks expire at `until`. Adds the acquired offsets and their delivery counts to `ranges`,
    /// and returns false if there are none.
    fn acquire_batch(
        &mut self,
        batch: Range<i64>,
        until: Instant,
        wanted: &mut AcquireLimit,
        ranges: &mut Vec<(Range<i64>, i16)>,
    ) -> bool {
        let mut from = batch.start;
        while let Some((free, deliveries)) = self
            .window
            .available(from, self.config)
            .filter(|(free, _)| free.start < batch.end)
        {
            let count = deliveries.saturating_add(1);
            if let Some(portion) = self.redelivery_record_limit(
                deliveries,
                (free.end - free.start).max(batch.end - batch.start),
            ) {
                let records = match ranges.last() {
                    None => portion,
                    Some((_, last)) if *last == count => wanted.records,
                    Some(_) => 0,
                };
                *wanted = AcquireLimit {
                    records: records.min(wanted.records),
                    is_exact: true,
                    is_throttled: true,
                };
            } else if wanted.is_throttled && deliveries == 0 {
                // New records would waste a delivery attempt beside a record that crashes its
                // consumer.
                wanted.records = 0;
            }

            let end = match wanted.is_exact {
                true => free.end.min(free.start.saturating_add(wanted.records)),
                // A batch that was begun is handed out whole, even past the window.
                false if self.window.is_untouched(free.start) => batch.end,
                false => free.end,
            };
            let taken = free.start..end.min(batch.end);
            if taken.is_empty() {
                break;
            }

            self.window.acquire(taken.clone(), self.member, until);
            wanted.records -= taken.end - taken.start;
            self.appetite.records -= taken.end - taken.start;
            from = taken.end;
            let before =
                ranges.pop_if(|(last, of_last)| (last.end, *of_last) == (taken.start, count));
            ranges.push((
                before.map_or(taken.start, |(last, _)| last.start)..taken.end,
                count,
            ));
        }
        from > batch.start
    }

    /// Returns how many records may be redelivered together after `deliveries` attempts, or `None`
    /// for no limit. This isolates a record that crashes its consumer, so that adjacent records are
    /// not archived with it. The number starts at `neighbours`, and halves with each attempt from
    /// halfway to the delivery limit. The last attempt gets one record.
    fn redelivery_record_limit(&self, deliveries: i16, neighbours: i64) -> Option<i64> {
        let deliveries = i32::from(deliveries);
        let limit = self.config.delivery_count_limit;
        let halvings = u32::try_from(deliveries - ((limit + 1) / 2).max(2)).ok()? + 1;
        Some(if deliveries + 1 >= limit {
            1
        } else {
            neighbours.checked_shr(halvings).unwrap_or(0).max(1)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::coordinator::share::{ShareState, StateBatch};

    #[test]
    fn a_portion_is_not_filled_up_with_fresh_records() {
        let config = ShareGroupConfig {
            auto_offset_reset: ShareOffsetReset::Latest,
            delivery_count_limit: 5,
            has_dead_letters: false,
            is_read_committed: false,
            partition_max_record_locks: 2_000,
            record_lock_duration_ms: 30_000,
            renew_acknowledge_enable: true,
        };
        let back = StateBatch {
            first_offset: 9,
            last_offset: 9,
            delivery_state: StateBatch::AVAILABLE,
            delivery_count: 3,
        };
        let state = ShareState {
            start_offset: 9,
            batches: vec![back],
            ..ShareState::default()
        };

        let mut window = InFlight::new(&state, 0);
        let member = Str::from("m");
        let mut appetite = Appetite {
            records: 500,
            bytes: 1_000,
            min_bytes: 0,
            is_exact: false,
            is_first: true,
        };
        let mut turn = Acquisition {
            window: &mut window,
            config: &config,
            member: &member,
            appetite: &mut appetite,
        };

        let mut wanted = AcquireLimit {
            records: 500,
            is_exact: false,
            is_throttled: false,
        };
        let mut ranges = Vec::new();
        assert!(turn.acquire_batch(0..10, Instant(0), &mut wanted, &mut ranges));
        assert!(!turn.acquire_batch(10..20, Instant(0), &mut wanted, &mut ranges));
        assert_eq!(ranges, [(9..10, 4)]);
    }
}
