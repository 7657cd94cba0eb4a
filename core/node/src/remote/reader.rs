//! Reading the remote part of a log. A read uses only the cache: it starts the loads that it lacks,
//! and is repeated when they have arrived.

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use ottla_base::time::Instant;
use ottla_log::{AbortedTxn, FetchIsolation, Log, LogStore, TimestampAndOffset};
use ottla_planted::Mutation;
use ottla_record::{Compressors, batches};

use super::RemoteSegment;
use super::cache::{Cache, LoadPriority, Unready};
use super::content::{CHUNK_BYTES, Chunk, Content, Cut, Index, Piece};
use super::log::RemoteLog;

/// The size of the read-ahead: enough for some hundred megabytes a second from a store that takes
/// 50 ms.
const AHEAD_BYTES: u64 = 6 * CHUNK_BYTES;
const AHEAD_SEGMENTS_MAX: usize = 24;

/// A reader of a partition's remote segments that uses only the shard's cache. A read that lacks
/// data starts loading it, and is repeated once it has arrived.
pub(crate) struct RemoteReader<'a, S: LogStore> {
    pub log: &'a Log<S>,
    pub remote: &'a RemoteLog,
    pub cache: &'a mut Cache,
    pub now: Instant,
}

/// The offset, the limits and the isolation level of a remote read.
#[derive(Clone, Copy, Debug)]
pub(crate) struct RemoteReadParams {
    pub offset: i64,
    pub max_bytes: u64,
    pub(crate) first_batch_whole: bool,
    pub isolation: FetchIsolation,
    /// Whether the reader only asks how many bytes there are.
    pub(crate) is_peek: bool,
}

impl RemoteReadParams {
    /// Describes a read of only the batch at `offset`.
    pub(crate) fn batch_at(offset: i64, isolation: FetchIsolation) -> Self {
        Self {
            offset,
            max_bytes: 0,
            first_batch_whole: true,
            isolation,
            is_peek: false,
        }
    }
}

/// The batches read from remote storage, with the aborted transactions that overlap them.
#[derive(Clone, Debug, Default)]
pub(crate) struct RemoteRecords {
    pub bytes: Bytes,
    pub aborted: Vec<AbortedTxn>,
}

impl<'a, S: LogStore> RemoteReader<'a, S> {
    /// Reads whole batches from remote storage, starting at `extent.offset`. Returns `None` if
    /// compaction has left no record between that offset and the start of the local log.
    pub(crate) fn read(
        &mut self,
        store: &mut S,
        extent: RemoteReadParams,
    ) -> Result<Option<RemoteRecords>, Unready> {
        let Some((offsets, segment, chunk)) = self.chunk_at(extent.offset)? else {
            return Ok(None);
        };
        let is_committed = extent.isolation == FetchIsolation::TxnCommitted;
        let visible = if is_committed {
            self.log.last_stable_offset()
        } else {
            self.log.high_watermark()
        };
        let (before, rest) = chunk.ends.split_at(
            chunk
                .ends
                .partition_point(|batch_end| batch_end.0 <= offsets.start),
        );
        let start = before.last().map_or(0, |batch_end| batch_end.1);
        let fitting =
            rest.partition_point(|batch_end| (batch_end.1 - start) as u64 <= extent.max_bytes);
        let count = fitting
            .max(extent.first_batch_whole.into())
            .min(rest.partition_point(|batch_end| batch_end.0 <= visible.min(offsets.end)));
        let Some(&(next_offset, end)) = rest.split_at(count).0.last() else {
            return Ok(Some(RemoteRecords::default()));
        };

        let aborted = if is_committed && chunk.is_transactional {
            self.aborted_transactions(store, offsets.start..next_offset)?
        } else {
            Vec::new()
        };
        let mut bytes = chunk.bytes.slice(start..end);
        if !extent.is_peek {
            self.cache.release(
                self.now,
                segment.id,
                chunk.position,
                end == chunk.bytes.len(),
            );
            self.read_ahead(chunk.offsets.end);
            if bytes.len() < chunk.bytes.len() / 8 {
                // A response that waits for its client would keep the whole chunk in memory.
                bytes = Bytes::copy_from_slice(&bytes);
            }
        }
        Ok(Some(RemoteRecords { bytes, aborted }))
    }

    /// Finds the first record in remote storage at or after `timestamp`. The search starts at the
    /// offset `from` and advances it, so that an interrupted search can resume.
    pub(crate) fn find(
        &mut self,
        compressors: &Compressors,
        timestamp: i64,
        from: &mut i64,
    ) -> Result<Option<TimestampAndOffset>, Unready> {
        *from = self.log.log_start_offset().max(*from);
        while let Some((offsets, segment)) = self.locate_segment(*from)? {
            if segment.max_timestamp < timestamp {
                *from = offsets.end;
                continue;
            }

            if segment.size > CHUNK_BYTES
                && let Content::Times(all) = self.index(segment, Index::Times)?
            {
                let (older, _) =
                    all.split_at(all.partition_point(|entry| entry.timestamp < timestamp));
                *from = older
                    .last()
                    .map_or(*from, |entry| entry.offset.clamp(*from, offsets.end));
            }

            let Some((offsets, segment, chunk)) = self.chunk_at(*from)? else {
                break;
            };
            self.cache
                .release(self.now, segment.id, chunk.position, true);

            let damaged = |error| {
                Unready::Failed(format!("the remote segment {segment} is damaged: {error}"))
            };
            for batch in batches(&chunk.bytes)
                .flatten()
                .filter(|batch| batch.max_timestamp >= timestamp)
            {
                let leader_epoch = Some(batch.partition_leader_epoch);
                for record in batch
                    .records(compressors)
                    .map_err(|error| damaged(error.to_string()))?
                {
                    let record = record.map_err(|error| damaged(error.to_string()))?;
                    if record.timestamp >= timestamp && offsets.contains(&record.offset) {
                        return Ok(Some(TimestampAndOffset {
                            timestamp: record.timestamp,
                            offset: record.offset,
                            leader_epoch,
                        }));
                    }
                }
            }
            *from = chunk.offsets.end.min(offsets.end);
        }
        Ok(None)
    }

    /// Returns the largest record timestamp in the remote segments. Returns `None` if there are
    /// none, or if the local log has a larger one.
    pub(crate) fn max_timestamp(&self) -> Option<i64> {
        let local = self
            .log
            .segments()
            .iter()
            .filter(|segment| segment.size() > 0)
            .map(|segment| segment.largest_timestamp())
            .max();
        let remote = self
            .remote
            .stretches(self.log, self.log.log_start_offset())
            .map(|(_, segment)| segment.max_timestamp)
            .max();
        if remote >= local { remote } else { None }
    }

    /// Returns a segment's index from the cache, or starts to load it.
    pub(crate) fn index(
        &mut self,
        segment: &RemoteSegment,
        index: Index,
    ) -> Result<&mut Content, Unready> {
        self.cache
            .get(self.now, segment, Piece::Index(index), LoadPriority::Now)
    }

    /// Returns the remote segment that holds `offset`, with the range of offsets to read from it.
    /// Returns `None` if `offset` is at or above the local log's start.
    fn locate_segment(
        &self,
        offset: i64,
    ) -> Result<Option<(Range<i64>, &'a RemoteSegment)>, Unready> {
        if offset >= self.log.local_log_start_offset() {
            return Ok(None);
        }
        let found = self
            .remote
            .stretches(self.log, offset)
            .next()
            .filter(|(offsets, _)| offsets.start == offset);
        found
            .map(Some)
            .ok_or_else(|| Unready::Failed(format!("no remote segment has the offset {offset}")))
    }

    /// Finds the downloaded chunk of a remote segment that holds the first batch at or after
    /// `offset`. Returns the offsets that the segment serves, the segment and the chunk, or `None`
    /// if that batch is in the local log.
    fn chunk_at(
        &mut self,
        mut offset: i64,
    ) -> Result<Option<(Range<i64>, &'a RemoteSegment, Arc<Chunk>)>, Unready> {
        while let Some((offsets, segment)) = self.locate_segment(offset)? {
            let cuts = self.chunk_boundaries(segment)?;
            let at = cuts
                .partition_point(|cut| cut.offset <= offset)
                .saturating_sub(1);
            let Some(&[cut, next]) = cuts.get(at..at + 2) else {
                offset = offsets.end;
                continue;
            };

            let chunk = match self
                .cache
                .get(
                    self.now,
                    segment,
                    chunk_between(cut, next),
                    LoadPriority::Now,
                )?
                .clone()
            {
                Content::Chunk(chunk) => chunk,
                Content::Damaged(_, behind)
                    if (cut.offset + 1..=offset).contains(&behind.offset)
                        && behind.position < next.position =>
                {
                    self.chunk_boundaries(segment)?.insert(at + 1, behind);
                    continue;
                }
                Content::Damaged(sentence, _) => return Err(Unready::Failed(sentence)),
                _ => return Err(Unready::Loading),
            };

            if !(cut.base.0..=cut.base.1).contains(&chunk.offsets.start) {
                self.cache
                    .release(self.now, segment.id, chunk.position, true);
                return Err(Unready::Failed(format!(
                    "the remote segment {segment} is damaged: the batch at byte {} cannot have the offset {}",
                    cut.position, chunk.offsets.start
                )));
            }

            // The chunk says exactly where the next one begins. The index names only last offsets.
            let position = cut.position + chunk.bytes.len() as u64;
            let end = chunk.offsets.end;
            let cuts = self.chunk_boundaries(segment)?;
            let replaced = at + 1..cuts.partition_point(|cut| cut.position <= position);
            cuts.splice(
                replaced,
                [Cut {
                    position,
                    offset: end,
                    base: (end, next.base.1),
                }],
            );

            if offset < end {
                return Ok(Some((offsets, segment, chunk)));
            }
            self.cache
                .release(self.now, segment.id, chunk.position, true);
        }
        Ok(None)
    }

    /// Returns the boundaries of the chunks in which a remote segment is downloaded. They come from
    /// its offset index. If that is not loaded yet, starts loading it and returns `Unready`.
    fn chunk_boundaries(&mut self, segment: &RemoteSegment) -> Result<&mut Vec<Cut>, Unready> {
        match self.index(segment, Index::Offsets)? {
            Content::Cuts(cuts) => Ok(cuts),
            _ => Err(Unready::Loading),
        }
    }

    /// Returns the aborted transactions that overlap `read`. Their markers may be in later
    /// segments, also in local ones.
    fn aborted_transactions(
        &mut self,
        store: &mut S,
        read: Range<i64>,
    ) -> Result<Vec<AbortedTxn>, Unready> {
        let mut found = Vec::new();
        let mut offset = read.start;
        let mut is_complete = false;
        while !is_complete && let Some((offsets, segment)) = self.locate_segment(offset)? {
            if segment.has_aborts
                && let Content::Aborts(all) = self.index(segment, Index::Aborts)?
            {
                let (_, later) = all
                    .split_at(all.partition_point(|transaction| transaction.last_offset < offset));
                for transaction in later
                    .iter()
                    .take_while(|transaction| transaction.last_offset < offsets.end)
                {
                    if transaction.first_offset < read.end {
                        found.push(*transaction);
                    }
                    is_complete = transaction.last_stable_offset >= read.end;
                    if is_complete {
                        break;
                    }
                }
            }
            is_complete |= self.log.config().planted.is(Mutation::LaterAbortsIgnored);
            offset = offsets.end;
        }

        if !is_complete {
            let local = self.log.aborted_between(store, 0, offset, read.end);
            found.extend(local.map_err(|error| Unready::Failed(error.to_string()))?);
        }
        found.sort_by_key(|transaction| transaction.first_offset);
        Ok(found)
    }

    /// Starts prefetching the chunks of remote segments that follow `offset`. The segments' offset
    /// indexes are prefetched further ahead, since they are needed to locate the chunks.
    fn read_ahead(&mut self, mut offset: i64) {
        let mut ahead = 0;
        for _ in 0..AHEAD_SEGMENTS_MAX {
            let Ok(Some((offsets, segment))) = self.locate_segment(offset) else {
                return;
            };
            let cuts = self.chunk_boundaries(segment).cloned().unwrap_or_default();
            ahead += if cuts.is_empty() { segment.size } else { 0 };

            for (cut, next) in cuts
                .iter()
                .zip(cuts.iter().skip(1))
                .filter(|(_, next)| next.offset > offset)
            {
                if ahead < AHEAD_BYTES {
                    _ = self.cache.get(
                        self.now,
                        segment,
                        chunk_between(*cut, *next),
                        LoadPriority::Ahead,
                    );
                }
                ahead += next.position - cut.position;
            }

            if ahead > 4 * AHEAD_BYTES {
                return;
            }
            offset = offsets.end;
        }
    }
}

/// Describes the byte range of a remote segment to load between the batch boundaries `cut` and
/// `next`.
fn chunk_between(cut: Cut, next: Cut) -> Piece {
    Piece::Records {
        positions: cut.position..next.position,
        below: next.offset,
    }
}
