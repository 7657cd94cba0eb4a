//! Reads a journal's file.
//!
//! Only one frame at a time is unsynced. So a frame that is missing before a later one of its
//! generation was not torn by a loss of power, but damaged afterwards.

use bytes::{Buf as _, Bytes};
use ottla_base::ids::TopicIdPartition;
use ottla_base::tree::BTreeMap;
use ottla_protocol::Uuid;

use super::{
    ENTRY_HEADER_BYTES, Entry, FRAME_HEADER_BYTES, HEADER_BYTES, SIGNATURE, SIGNATURE_V1, checksum,
};
use crate::SegmentPosition;

/// The result of reading a journal file: each partition's entries that are still valid for replay,
/// and whether the file is damaged.
#[derive(Default)]
pub(super) struct Contents {
    pub(super) salt: u64,
    /// Each partition's entries after its last release, in order.
    pub(super) live: BTreeMap<TopicIdPartition, Vec<Entry>>,
    pub(super) is_damaged: bool,
}

/// A checksummed group of entries in a log directory's write-ahead journal.
struct Frame {
    generation: u64,
    /// Unreadable bytes come before it in its half.
    follows_gap: bool,
    entries: Bytes,
}

/// Parses a log directory's journal, the write-ahead log shared by its partitions, into the entries
/// still to be replayed. Returns `None` for another format or version, or a damaged header.
pub(super) fn read(mut file: Bytes) -> Option<Contents> {
    // A journal grows only once its header is synced.
    let Some(mut header) = take(&mut file, HEADER_BYTES as usize) else {
        return Some(Contents::default());
    };
    if file.is_empty() {
        return Some(Contents::default());
    }

    take(&mut header, SIGNATURE.len())
        .filter(|signature| **signature == SIGNATURE || **signature == SIGNATURE_V1)?;
    let salt = header.get_u64();
    let half_bytes = header.get_u64();
    if header.get_u32() != checksum(salt, half_bytes, &[]) {
        return None;
    }

    let mut last_page = file.iter().rev().take(HEADER_BYTES as usize);
    let is_cut =
        (file.len() as u64) < half_bytes.saturating_mul(2) && last_page.any(|byte| *byte != 0);
    let halves =
        [file.split_to(file.len().min(half_bytes as usize)), file].map(|half| frames(half, salt));
    let mut contents = Contents {
        salt,
        ..Contents::default()
    };
    let Some(last) = halves.iter().flatten().map(|frame| frame.generation).max() else {
        return Some(contents);
    };

    let mut firsts = halves
        .iter()
        .filter_map(|frames| frames.first().filter(|first| !first.follows_gap));
    let unerased = last
        .checked_sub(1)
        .filter(|previous| firsts.any(|first| first.generation == *previous));

    for generation in unerased.into_iter().chain([last]) {
        for frame in halves
            .iter()
            .flatten()
            .filter(|frame| frame.generation == generation)
        {
            contents.is_damaged |= is_cut || frame.follows_gap;
            let mut entries = frame.entries.clone();
            while !entries.is_empty() {
                contents.add(next_entry(&mut entries)?);
            }
        }
    }
    Some(contents)
}

impl Contents {
    /// Adds an entry of the write-ahead journal to those to replay for its partition. An entry
    /// without batches instead cancels the partition's earlier entries. A damaged journal may have
    /// lost such a cancellation, so there the earlier entries are kept only if this entry follows
    /// on from them.
    fn add(&mut self, entry: Entry) {
        let continues = |last: &Entry| {
            last.at.segment_base_offset == entry.at.segment_base_offset
                && last.at.position.saturating_add(last.batches.len() as u64) <= entry.at.position
        };
        let last = self
            .live
            .get(&entry.partition)
            .and_then(|entries| entries.last());

        // A damaged frame may have held a release.
        if entry.batches.is_empty() || self.is_damaged && !last.is_some_and(continues) {
            self.live.remove(&entry.partition);
        }
        if !entry.batches.is_empty() {
            self.live.entry(entry.partition).or_default().push(entry);
        }
    }
}

/// Scans one half of a write-ahead journal file for valid frames, its checksummed groups of
/// entries. The halves are reused in turn, so stale frames may be included. Every frame starts with
/// the first four bytes of `salt`, which lets the scan skip damage.
fn frames(mut half: Bytes, salt: u64) -> Vec<Frame> {
    let mut frames = Vec::new();
    let mut follows_gap = false;
    let [first, second, third, fourth, ..] = salt.to_be_bytes();
    while let Some(skipped) = half.iter().position(|byte| *byte == first) {
        half.advance(skipped);
        follows_gap |= skipped > 0;
        match half
            .starts_with(&[first, second, third, fourth])
            .then(|| parse_frame(half.clone(), salt))
            .flatten()
        {
            Some((generation, entries)) => {
                half.advance(entries.len().saturating_add(FRAME_HEADER_BYTES));
                frames.push(Frame {
                    generation,
                    follows_gap,
                    entries,
                });
            }
            None => {
                half.advance(1);
                follows_gap = true;
            }
        }
    }
    frames
}

/// Parses one frame, a checksummed group of entries, of the log directory's write-ahead journal.
/// Returns its generation number and the entries' bytes, or `None` if it is cut short or corrupt.
/// `salt` comes from the file's header and is part of the checksum.
fn parse_frame(mut bytes: Bytes, salt: u64) -> Option<(u64, Bytes)> {
    let mut header = take(&mut bytes, FRAME_HEADER_BYTES)?;
    let generation = header.get_u64() ^ salt;
    let entries = take(&mut bytes, header.get_u32() as usize)?;
    (header.get_u32() == checksum(salt, generation, &entries)).then_some((generation, entries))
}

/// Takes the next journal entry from the front of `entries`. Returns `None` if no complete entry is
/// left.
fn next_entry(entries: &mut Bytes) -> Option<Entry> {
    let mut header = take(entries, ENTRY_HEADER_BYTES)?;
    Some(Entry {
        partition: TopicIdPartition {
            topic_id: Uuid(header.get_u128().to_be_bytes()),
            partition: header.get_i32(),
        },
        at: SegmentPosition {
            segment_base_offset: header.get_i64(),
            position: header.get_u64(),
        },
        batches: take(entries, header.get_u32() as usize)?,
    })
}

/// Splits off and returns the first `len` bytes, or `None` if there are fewer.
fn take(bytes: &mut Bytes, len: usize) -> Option<Bytes> {
    (len <= bytes.len()).then(|| bytes.split_to(len))
}
