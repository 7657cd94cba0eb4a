//! Loading a part of a remote segment: the bytes are checked and parsed off the shard's thread.

use std::convert::Infallible;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use ottla_log::damage::BatchCheck;
use ottla_log::time_index::TimestampOffset;
use ottla_log::{
    AbortedTxn, LeaderEpochs, ProducerState, offset_index, producer_snapshot, time_index, txn_index,
};
use ottla_record::crc::{CrcAlgorithm, checksum};
use ottla_record::{Batch, BatchHeader};

use super::{RemoteSegment, StoreFailure};

/// A chunk ends at the first entry of the offset index after so many bytes.
pub(super) const CHUNK_BYTES: u64 = 4 << 20;
/// Where the index is sparser than this, a chunk ends with its last whole batch.
pub(super) const CHUNK_BYTES_MAX: u64 = 2 * CHUNK_BYTES;

/// A kind of index file stored with a remote segment, such as the offset index or the producer
/// snapshot. The variants are in the order of [`ottla_log::SegmentFiles::indexes`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Index {
    Offsets,
    Times,
    Producers,
    Epochs,
    Aborts,
}

/// A part of a remote segment that is loaded as a unit: an index, or a chunk of batches.
#[derive(Clone, Debug)]
pub enum Piece {
    Index(Index),
    /// Whole batches, which all end below an offset.
    Records {
        positions: Range<u64>,
        below: i64,
    },
}

/// A request to read one index or chunk of a remote segment.
#[derive(Clone, Debug)]
pub struct Load {
    pub segment: RemoteSegment,
    pub piece: Piece,
}

/// One loaded and parsed part of a remote segment, such as an index, the producer snapshot or a
/// chunk of batches.
#[derive(Clone, Debug)]
pub enum Content {
    /// The offset index, reduced to the starts of chunks and the segment's end.
    Cuts(Vec<Cut>),
    Times(Vec<TimestampOffset>),
    Producers(ProducerState),
    Epochs(LeaderEpochs),
    Aborts(Vec<AbortedTxn>),
    Chunk(Arc<Chunk>),
    /// A chunk that begins with damage: the error message, and the position of the next valid
    /// batch.
    Damaged(String, Cut),
}

/// A byte position between two batches, at which a remote segment is split into chunks for loading.
/// It also holds the offset limits that the batches on either side must respect.
#[derive(Clone, Copy, Debug)]
pub struct Cut {
    pub(super) position: u64,
    /// No earlier batch reaches this offset.
    pub(super) offset: i64,
    /// The bounds of the next batch's base offset, which no checksum covers.
    pub(super) base: (i64, i64),
}

/// A run of one or more record batches loaded from a remote segment. Their checksums are valid and
/// their offsets increase.
#[derive(Debug)]
pub struct Chunk {
    pub(super) position: u64,
    pub(super) bytes: Bytes,
    pub(super) offsets: Range<i64>,
    /// The offset and the position after each batch.
    pub(super) ends: Vec<(i64, usize)>,
    pub(super) is_transactional: bool,
}

impl Load {
    /// Fetches this load's index or chunk of a remote segment through `get`, then checks and parses
    /// it. `object` names the remote object in the error message if it is damaged.
    pub fn run(
        &self,
        object: &str,
        mut get: impl FnMut(Piece) -> Result<Bytes, StoreFailure>,
    ) -> Result<Content, StoreFailure> {
        let damaged = |reason: &str| format!("{object} is damaged: {reason}");
        let content = match self.piece {
            Piece::Index(index) => self
                .parse_index(index, &get(Piece::Index(index))?)
                .ok_or_else(|| format!("its index of {index:?} is not valid").to_lowercase()),
            Piece::Records {
                positions: Range { start, end },
                below,
            } => {
                let mut get = |len: u64| {
                    get(Piece::Records {
                        positions: start..end.min(start + len),
                        below,
                    })
                };
                let mut bytes = get(CHUNK_BYTES_MAX)?;
                let first = BatchHeader::read_stored(&bytes)
                    .map_or(0, |header| header.size_in_bytes() as u64);
                if first > CHUNK_BYTES_MAX {
                    bytes = get(first)?;
                }

                let allowed = self.segment.offsets.start..below;
                parse_chunk(bytes.clone(), start, allowed.clone()).or_else(|reason| {
                    let reason = format!("at byte {start}: {reason}");
                    let next = boundary_after_damage(&bytes, start, allowed);
                    next.map(|next| Content::Damaged(damaged(&reason), next))
                        .ok_or(reason)
                })
            }
        };
        content.map_err(|reason| StoreFailure::Refused(damaged(&reason)))
    }

    /// Checks and parses an index file; `None` if it is damaged.
    fn parse_index(&self, index: Index, bytes: &[u8]) -> Option<Content> {
        let RemoteSegment {
            offsets, checksums, ..
        } = &self.segment;
        if checksums.is_some_and(|sums| sums.get(index as usize) != Some(&index_checksum(bytes))) {
            return None;
        }

        match index {
            Index::Offsets => Some(Content::Cuts(chunk_boundaries(&self.segment, bytes))),
            Index::Times => {
                let all = Vec::from_iter(time_index::entries(bytes, offsets.start));
                let rises = all.is_sorted_by(|one, next| {
                    one.timestamp <= next.timestamp && one.offset <= next.offset
                });
                (rises && all.iter().all(|entry| entry.offset < offsets.end))
                    .then_some(Content::Times(all))
            }
            Index::Producers => {
                producer_snapshot::decode(bytes, offsets.end).map(Content::Producers)
            }
            Index::Epochs => LeaderEpochs::parse(bytes).ok().map(Content::Epochs),
            Index::Aborts => {
                let is_sound = |transaction: &AbortedTxn| {
                    transaction.first_offset < transaction.last_offset
                        && offsets.contains(&transaction.last_offset)
                };
                txn_index::entries(bytes)
                    .filter(|all| all.iter().all(is_sound))
                    .map(Content::Aborts)
            }
        }
    }
}

impl Content {
    /// Estimates the bytes of memory that this downloaded part of a remote segment takes.
    pub(crate) fn size(&self) -> u64 {
        (match self {
            Self::Times(all) => size_of_val(&all[..]),
            Self::Aborts(all) => size_of_val(&all[..]),
            Self::Chunk(chunk) => chunk.bytes.len() + size_of_val(&chunk.ends[..]),
            Self::Cuts(_) | Self::Producers(_) | Self::Epochs(_) | Self::Damaged(..) => 0,
        }) as u64
    }
}

/// Returns the CRC-32C of a remote segment's index.
pub(crate) fn index_checksum(bytes: &[u8]) -> u32 {
    checksum(CrcAlgorithm::Crc32Iscsi, bytes) as u32
}

/// Divides a segment into chunks at entries of its offset index, at least `CHUNK_BYTES` apart, and
/// returns the boundaries.
pub(super) fn chunk_boundaries(segment: &RemoteSegment, index: &[u8]) -> Vec<Cut> {
    let Range { start, end } = segment.offsets;
    let mut last = Cut {
        position: 0,
        offset: start,
        base: (start, end),
    };
    let mut cuts = vec![last];

    for entry in offset_index::entries(index, start) {
        if (last.position + CHUNK_BYTES..segment.size).contains(&entry.position)
            && (last.offset + 1..end).contains(&entry.offset)
        {
            last = Cut {
                position: entry.position,
                offset: entry.offset,
                base: (start, entry.offset),
            };
            cuts.push(last);
        }
    }

    if segment.size > 0 {
        cuts.push(Cut {
            position: segment.size,
            offset: end,
            base: (end, end),
        });
    }
    cuts
}

/// Finds where reading a remote segment can resume after corruption: the start of the next valid
/// batch in `bytes`, if any. `bytes` begins at `position` in the segment. A batch is valid only if
/// its offsets lie in `allowed`.
fn boundary_after_damage(bytes: &Bytes, position: u64, allowed: Range<i64>) -> Option<Cut> {
    let size = bytes.len() as u64;
    let mut check = BatchCheck::new(allowed, size, size);
    let Ok(_) =
        check.advance::<Infallible>(size, &mut |range| Ok(bytes.slice(range.start as usize..)));
    let damage = check
        .finish()
        .into_iter()
        .next()
        .filter(|damage| damage.positions.end < size)?;
    let offset = damage.offsets.end;
    Some(Cut {
        position: position + damage.positions.end,
        offset,
        base: (offset, offset),
    })
}

/// Parses bytes loaded from `position` in a remote segment into a chunk of valid batches, whose
/// offsets must lie in `allowed`. It stops before the first damaged batch, which the reader then
/// meets at the start of its next chunk. Fails if there is no valid batch.
fn parse_chunk(bytes: Bytes, position: u64, allowed: Range<i64>) -> Result<Content, String> {
    let mut ends = Vec::new();
    let mut base_offset = None;
    let mut is_transactional = false;
    let reason = loop {
        let (offset, at) = ends.last().copied().unwrap_or((allowed.start, 0));
        let (batch, size) = match Batch::read_stored(&bytes.slice(at..))
            .and_then(|parsed| parsed.0.check_crc().map(|()| parsed))
        {
            Ok(read) => read,
            Err(error) => break error.to_string(),
        };
        if batch.base_offset < offset {
            // Either this batch or the previous one may have the wrong offset.
            ends.pop();
        }

        if batch.base_offset < offset
            || !(batch.base_offset..allowed.end).contains(&batch.last_offset())
        {
            break format!("a batch cannot have the offset {}", batch.base_offset);
        }

        base_offset.get_or_insert(batch.base_offset);
        is_transactional |= batch.is_transactional();
        ends.push((batch.next_offset(), at + size));
    };

    let (start, (end, len)) = base_offset.zip(ends.last().copied()).ok_or(reason)?;
    Ok(Content::Chunk(Arc::new(Chunk {
        position,
        bytes: bytes.slice(..len),
        offsets: start..end,
        ends,
        is_transactional,
    })))
}
