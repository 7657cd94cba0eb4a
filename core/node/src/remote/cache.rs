//! A shard's cache of remote chunks and indexes.
//!
//! An entry that a reader is about to use is not evicted. So more readers than fit take turns,
//! instead of evicting each other's chunks before those are read.

use std::collections::VecDeque;

use ottla_base::ids::TopicIdPartition;
use ottla_base::time::Instant;
use ottla_base::tree::BTreeMap;
use ottla_protocol::Uuid;

use super::content::{CHUNK_BYTES, CHUNK_BYTES_MAX, Content, Index, Load, Piece, chunk_boundaries};
use super::{RemoteSegment, StoreFailure};

/// The smallest size charged for an entry, which bounds the number of entries.
const ENTRY_BYTES_MIN: u64 = 64 << 10;
/// How long an entry is safe from eviction after a reader has asked for it.
const WANTED_MS: i64 = 5_000;
/// How long an entry that a reader will probably need is safe from eviction, and how long a failure
/// is cached.
const LIKELY_MS: i64 = 1_000;
const IDLE_MS_MAX: i64 = 60_000;

/// A segment's id, with the position of a chunk (`Ok`) or an index (`Err`).
type Key = (Uuid, Result<u64, Index>);

/// A shard's size-limited cache of the record chunks and indexes loaded from remote segments.
#[derive(Clone, Debug, Default)]
pub(crate) struct Cache {
    bytes_max: u64,
    entries: BTreeMap<Key, Entry>,
    /// The loads that have yet to be sent to the store.
    pub loads: Vec<Load>,
    /// The partitions whose readers found no room or no content, the longest waiting first.
    pub waiting: VecDeque<TopicIdPartition>,
}

/// A cached index or record chunk of a remote segment, which may still be loading or have failed to
/// load.
#[derive(Clone, Debug)]
struct Entry {
    /// The result of the load; `None` while it is in flight.
    content: Option<Result<Content, Unready>>,
    bytes: u64,
    kept_until: Instant,
}

/// The reason why a read from remote storage has no result: the data is still loading, or its load
/// has failed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Unready {
    Loading,
    /// The load has failed, with this error message.
    Failed(String),
}

/// The urgency of a load: for a current read, or as read-ahead.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum LoadPriority {
    Now,
    Ahead,
}

impl Cache {
    /// Creates an empty cache of up to `bytes_max` for segment chunks and indexes read from remote
    /// storage.
    pub(crate) fn new(bytes_max: u64) -> Self {
        Self {
            bytes_max,
            ..Self::default()
        }
    }

    /// Returns a cached piece of a remote segment. On a miss, fails with `Unready::Loading`, and
    /// starts the download if the cache has room.
    pub(crate) fn get(
        &mut self,
        now: Instant,
        segment: &RemoteSegment,
        piece: Piece,
        need: LoadPriority,
    ) -> Result<&mut Content, Unready> {
        let key = key(segment, &piece);
        let has_failed = |entry: &Entry| matches!(entry.content, Some(Err(_)));
        if self
            .entries
            .get(&key)
            .is_none_or(|entry| has_failed(entry) && entry.kept_until <= now)
        {
            self.load(now, segment, piece, need);
        }

        let entry = self.entries.get_mut(&key).ok_or(Unready::Loading)?;
        if !has_failed(entry) {
            entry.kept_until = entry
                .kept_until
                .max(now.plus_ms(if need == LoadPriority::Now {
                    WANTED_MS
                } else {
                    LIKELY_MS
                }));
        }

        entry
            .content
            .as_mut()
            .ok_or(Unready::Loading)?
            .as_mut()
            .map_err(|error| error.clone())
    }

    /// Makes room in the cache for an index or a chunk of records of a remote segment, and queues
    /// its download. A chunk for which there is no room is not downloaded.
    fn load(&mut self, now: Instant, segment: &RemoteSegment, piece: Piece, need: LoadPriority) {
        let key = key(segment, &piece);
        self.entries.remove(&key);
        let (bytes, limit) = match (&piece, need) {
            (Piece::Index(_), _) => (0, self.bytes_max / 8),
            (Piece::Records { positions, .. }, LoadPriority::Now) => {
                (positions.end - positions.start, self.bytes_max)
            }
            (Piece::Records { positions, .. }, LoadPriority::Ahead) => {
                (positions.end - positions.start, self.bytes_max / 8 * 7)
            }
        };
        let bytes = bytes.clamp(ENTRY_BYTES_MIN, CHUNK_BYTES_MAX);
        let is_chunk = key.1.is_ok();

        // A read that holds a chunk may need several indexes to end, so those never wait.
        if !self.shrink_to(now, is_chunk, limit.saturating_sub(bytes)) && is_chunk {
            return;
        }

        let is_one_chunk = key.1 == Err(Index::Offsets) && segment.size <= CHUNK_BYTES;
        let content = is_one_chunk.then(|| Ok(Content::Cuts(chunk_boundaries(segment, &[]))));
        if content.is_none() {
            self.loads.push(Load {
                segment: segment.clone(),
                piece,
            });
        }

        self.entries.insert(
            key,
            Entry {
                content,
                bytes,
                kept_until: now,
            },
        );
    }

    /// Evicts cached remote segment data of one kind until it takes at most `bytes`. The kind is
    /// record chunks if `is_chunk`, and otherwise indexes. Returns false if entries still in use
    /// prevent this.
    fn shrink_to(&mut self, now: Instant, is_chunk: bool, bytes: u64) -> bool {
        loop {
            let of_kind = self
                .entries
                .iter()
                .filter(|(key, _)| key.1.is_ok() == is_chunk);
            if of_kind.clone().map(|(_, entry)| entry.bytes).sum::<u64>() <= bytes {
                return true;
            }

            let unused =
                of_kind.filter(|(_, entry)| entry.content.is_some() && entry.kept_until <= now);
            let Some((&oldest, _)) = unused.min_by_key(|(_, entry)| entry.kept_until) else {
                return false;
            };
            self.entries.remove(&oldest);
        }
    }

    /// Caches the data or the failure of a finished download from remote storage. Does nothing if
    /// the cache no longer has an entry for it.
    pub(crate) fn loaded(
        &mut self,
        now: Instant,
        load: &Load,
        outcome: Result<Content, StoreFailure>,
    ) {
        let Some(entry) = self.entries.get_mut(&key(&load.segment, &load.piece)) else {
            return;
        };
        entry.bytes = outcome
            .as_ref()
            .map_or(0, Content::size)
            .max(ENTRY_BYTES_MIN);
        entry.kept_until = now.plus_ms(LIKELY_MS).max(if outcome.is_ok() {
            entry.kept_until
        } else {
            now
        });

        entry.content = Some(outcome.map_err(|failure| match failure {
            StoreFailure::Unavailable(_) => Unready::Loading,
            StoreFailure::Refused(sentence) | StoreFailure::Damaged(sentence) => {
                Unready::Failed(sentence)
            }
        }));
    }

    /// Allows a cached chunk of a remote segment to be evicted after a read. If the reader has not
    /// finished the chunk, it will probably return, so the chunk stays protected for `LIKELY_MS`.
    pub(crate) fn release(
        &mut self,
        now: Instant,
        segment: Uuid,
        position: u64,
        is_finished: bool,
    ) {
        if let Some(entry) = self.entries.get_mut(&(segment, Ok(position))) {
            entry.kept_until = if is_finished {
                now
            } else {
                now.plus_ms(LIKELY_MS)
            };
        }
    }

    /// Registers `partition` as having a read that waits for this cache of remote data. A partition
    /// is queued only once.
    pub(crate) fn wait(&mut self, partition: TopicIdPartition) {
        if !self.waiting.contains(&partition) {
            self.waiting.push_back(partition);
        }
    }

    /// Evicts the entries that have gone unused for too long, except those still loading.
    pub(crate) fn drop_idle(&mut self, now: Instant) {
        self.entries.retain(|_, entry| {
            entry.content.is_none() || now < entry.kept_until.plus_ms(IDLE_MS_MAX)
        });
    }

    /// Returns the total size of the cache's entries, in bytes.
    pub(crate) fn size(&self) -> u64 {
        self.entries.values().map(|entry| entry.bytes).sum()
    }
}

/// Returns the cache key of an index or record chunk of a remote segment.
fn key(segment: &RemoteSegment, piece: &Piece) -> Key {
    match piece {
        Piece::Index(index) => (segment.id, Err(*index)),
        Piece::Records { positions, .. } => (segment.id, Ok(positions.start)),
    }
}
