//! The journal of a log directory: one file whose sync makes appends to many segments durable.
//!
//! After a header the file has two halves, which are filled in turn with frames. Before a half is
//! used again, the segments of its entries are synced and its first frame is replaced by an empty
//! one. The file grows by zeros, which are synced before a frame replaces them. So a frame's sync
//! changes no metadata, and a file that is not full size ends in a page of zeros.
//!
//! | part | fields, all big-endian |
//! |---|---|
//! | header, 4 KiB | `OTTLAJ`, the version (2 bytes), a salt (8), the size of a half (8), CRC-32C (4) |
//! | frame | generation XOR salt (8), length (4), CRC-32C (4), entries |
//! | entry | topic id (16), partition (4), segment (8), position (8), length (4), batches |
//!
//! Each use of a half has the next generation, so older frames behind its end do not count. The
//! salt keeps a record's bytes from passing for a frame. An entry without batches is a *release*:
//! it voids its partition's earlier entries, whose segment may then be truncated or rewritten.

mod reader;
mod replay;
#[cfg(test)]
#[allow(
    clippy::unwrap_used,
    clippy::indexing_slicing,
    clippy::arithmetic_side_effects
)]
mod tests;

use std::io::IoSlice;

use bytes::{BufMut as _, Bytes};
use ottla_base::ids::TopicIdPartition;

pub use self::replay::{Replay, Replayed, replay};
use crate::{Log, LogError, LogStore, SegmentPosition, StoreError};
use ottla_record::crc::{CrcAlgorithm, Digest};

const SIGNATURE: [u8; 8] = *b"OTTLAJ\0\x02";
/// Version 1 had its full size before the first frame, and is read by the same rules.
const SIGNATURE_V1: [u8; 8] = *b"OTTLAJ\0\x01";
const HEADER_BYTES: u64 = 4 << 10;
const FRAME_HEADER_BYTES: usize = 16;
const ENTRY_HEADER_BYTES: usize = 40;
/// The memory that is kept from one frame for the next.
const FRAME_BUFFER_BYTES: usize = 4 << 20;
/// The zeros that one call of [`Writer::grow`] writes, and that are kept ahead of the frames.
const GROWTH_BYTES: u64 = 512 << 10;

/// Returns the path of a log directory's journal, the file whose sync makes appends to many
/// segments durable.
pub fn path(log_dir: &str) -> String {
    format!("{log_dir}/.ottla_journal")
}

/// An entry of a log directory's write-ahead journal: a copy of batches appended to a partition,
/// with their position in its segment. An entry without batches instead cancels the partition's
/// earlier entries.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Entry {
    partition: TopicIdPartition,
    at: SegmentPosition,
    batches: Bytes,
}

/// A range of bytes newly appended to a log's active segment, which the write-ahead journal is to
/// make durable.
#[derive(Clone, Debug)]
pub struct Append<S: LogStore> {
    pub file: S::File,
    pub at: SegmentPosition,
    pub size: u64,
    slice: S::Slice,
}

/// The writer of a log directory's journal, a file in which one sync makes appends to many segments
/// durable. The writer only writes; its owner must sync the file.
#[derive(Clone, Debug)]
pub struct Writer<F> {
    file: F,
    salt: u64,
    half_bytes: u64,
    generation: u64,
    /// The bytes of the current half that are written.
    used: u64,
    /// The file's size as of its last sync; 0 before its first.
    synced_size: u64,
    frame: Vec<u8>,
}

impl<S: LogStore> Log<S> {
    /// Tells whether the log's only unsynced changes are appends to the active segment after the
    /// position `synced`.
    pub fn has_only_grown_since(&self, synced: SegmentPosition) -> bool {
        let has_other_changes =
            self.directory_changed || self.epochs_changed || self.epochs_unwritten.is_some();
        !has_other_changes
            && synced.position > 0
            && self
                .active()
                .is_some_and(|active| active.base_offset == synced.segment_base_offset)
    }

    /// Returns the bytes appended to a segment since position `at`, as a file slice to be copied
    /// into the write journal.
    pub fn appended_since(
        &self,
        store: &mut S,
        at: SegmentPosition,
    ) -> Result<Append<S>, LogError> {
        let segment = self
            .segment_at(at.segment_base_offset)
            .ok_or(StoreError::NotFound)?;
        let slice = store.slice(&segment.log, at.position..segment.size)?;
        Ok(Append {
            file: segment.log.clone(),
            at,
            size: segment.size.saturating_sub(at.position),
            slice,
        })
    }
}

impl<F> Writer<F> {
    /// Creates the journal file of `log_dir`, a write-ahead log that its partitions share. Only the
    /// header is written: `Writer::grow` extends the file up to its capacity of `bytes`.
    /// `salt` seeds the file's checksums.
    pub fn create<S: LogStore<File = F>>(
        store: &mut S,
        log_dir: &str,
        bytes: u64,
        salt: u64,
    ) -> Result<Self, StoreError> {
        let file = store.create(&path(log_dir))?;
        // With this bit, zeros never look like the beginning of a frame.
        let salt = salt | 1 << 63;
        let half_bytes = (bytes / 2).next_multiple_of(HEADER_BYTES);
        let mut header = [SIGNATURE, salt.to_be_bytes(), half_bytes.to_be_bytes()].concat();
        header.put_u32(checksum(salt, half_bytes, &[]));
        header.resize(HEADER_BYTES as usize, 0);
        store.append(&file, &[IoSlice::new(&header)])?;
        Ok(Self {
            file,
            salt,
            half_bytes,
            generation: 0,
            used: 0,
            synced_size: 0,
            frame: vec![0; FRAME_HEADER_BYTES],
        })
    }

    /// Notes that the file's creation or growth has been synced.
    pub fn grown<S: LogStore<File = F>>(&mut self, store: &mut S) -> Result<(), StoreError> {
        self.synced_size = store.len(&self.file)?;
        Ok(())
    }

    /// Appends zeros if the frames come near the file's end. Returns true if it has: sync the file
    /// then, and call [`Writer::grown`].
    pub fn grow<S: LogStore<File = F>>(&self, store: &mut S) -> Result<bool, StoreError> {
        let missing = self.capacity().saturating_sub(self.synced_size);
        if missing == 0 || self.is_prepared(GROWTH_BYTES / 2) {
            return Ok(false);
        }

        // A larger write would get large folios, each of which a small frame dirties as a whole.
        let zeros = [0; HEADER_BYTES as usize];
        for _ in 0..missing.min(GROWTH_BYTES) / HEADER_BYTES {
            store.append(&self.file, &[IoSlice::new(&zeros)])?;
        }
        Ok(true)
    }

    fn capacity(&self) -> u64 {
        self.start_of(1).saturating_add(self.half_bytes)
    }

    /// Returns the open file of the journal, the write-ahead log that a log directory's partitions
    /// share.
    pub fn file(&self) -> &F {
        &self.file
    }

    /// Returns the most bytes of batches that one entry may have.
    pub fn entry_bytes_max(&self) -> u64 {
        (self.half_bytes / 2).min(GROWTH_BYTES / 2)
    }

    /// Tells whether an entry with `size` bytes of batches still fits into the current half.
    pub fn has_room(&self, size: u64) -> bool {
        self.used_with(size) <= self.half_bytes
    }

    /// Tells whether the file has grown enough for a further entry with `size` bytes of batches.
    pub fn is_prepared(&self, size: u64) -> bool {
        let end = self
            .start_of(self.generation)
            .saturating_add(self.used_with(size));
        self.synced_size >= self.capacity().min(end.saturating_add(HEADER_BYTES))
    }

    /// Returns the used bytes of the current half after a further entry with `size` bytes.
    fn used_with(&self, size: u64) -> u64 {
        let frame_bytes = self.frame.len().saturating_add(ENTRY_HEADER_BYTES) as u64;
        self.used.saturating_add(frame_bytes).saturating_add(size)
    }

    /// Buffers the batches of `append` for the next write to the write-ahead journal. `None`
    /// instead cancels all earlier entries of `partition`, so that recovery does not replay them.
    pub fn add<S: LogStore<File = F>>(
        &mut self,
        store: &mut S,
        partition: TopicIdPartition,
        append: Option<&Append<S>>,
    ) -> Result<(), StoreError> {
        let batches = append
            .map(|append| store.read_slice(&append.slice))
            .transpose()?
            .unwrap_or_default();
        self.frame.put_slice(&partition.topic_id.0);
        self.frame.put_i32(partition.partition);
        self.frame
            .put_i64(append.map_or(0, |append| append.at.segment_base_offset));
        self.frame
            .put_u64(append.map_or(0, |append| append.at.position));
        self.frame.put_u32(batches.len() as u32);
        self.frame.put_slice(&batches);
        Ok(())
    }

    /// Writes the buffered entries to the journal, the log directory's write-ahead log, as one
    /// checksummed frame. Returns false if nothing was buffered.
    pub fn write<S: LogStore<File = F>>(&mut self, store: &mut S) -> Result<bool, StoreError> {
        let entries = self.frame.get(FRAME_HEADER_BYTES..).unwrap_or_default();
        if entries.is_empty() {
            return Ok(false);
        }

        let header = self.frame_header(entries);
        self.frame.splice(..FRAME_HEADER_BYTES, header);
        let at = self.start_of(self.generation).saturating_add(self.used);
        store.write_at(&self.file, at, &self.frame)?;
        self.used = self.used.saturating_add(self.frame.len() as u64);
        self.frame.truncate(FRAME_HEADER_BYTES);
        self.frame.shrink_to(FRAME_BUFFER_BYTES);
        Ok(true)
    }

    /// Moves writing to the start of the other half of the write-ahead journal, a file whose two
    /// halves are filled in turn. The caller must first erase that half and sync the file, so that
    /// the erasure and all earlier writes are durable.
    pub fn switch_halves(&mut self) {
        self.generation = self.generation.wrapping_add(1);
        self.used = 0;
    }

    /// Erases the half of the write-ahead journal that is not being written, so that it can be
    /// reused. The file's two halves are filled in turn. First sync the log segments whose appends
    /// the erased half holds.
    pub fn erase_other_half<S: LogStore<File = F>>(&self, store: &mut S) -> Result<(), StoreError> {
        store.write_at(
            &self.file,
            self.start_of(self.generation.wrapping_add(1)),
            &self.frame_header(&[]),
        )
    }

    /// Builds the header for one write of `entries` to the journal, a log directory's write-ahead
    /// file. It holds a generation number, which tells current frames from stale ones, then the
    /// length and checksum. The generation is XORed with a salt so that record data cannot pass for
    /// a header.
    fn frame_header(&self, entries: &[u8]) -> Vec<u8> {
        let mut header = Vec::with_capacity(FRAME_HEADER_BYTES);
        header.put_u64(self.generation ^ self.salt);
        header.put_u32(entries.len() as u32);
        header.put_u32(checksum(self.salt, self.generation, entries));
        header
    }

    /// Returns the file position at which a `generation` of the write-ahead journal begins. The
    /// file's two halves are overwritten in turn, and a generation is one pass over one half. Even
    /// generations use the first half.
    fn start_of(&self, generation: u64) -> u64 {
        HEADER_BYTES.saturating_add(self.half_bytes.saturating_mul(generation % 2))
    }
}

/// Computes the CRC-32C of one frame of the write-ahead journal. Besides the entries it covers
/// `salt` and `generation`, so that neither a record's bytes nor a frame left from an earlier use
/// of the file can pass as valid.
fn checksum(salt: u64, generation: u64, entries: &[u8]) -> u32 {
    let mut digest = Digest::new(CrcAlgorithm::Crc32Iscsi);
    for part in [&salt.to_be_bytes(), &generation.to_be_bytes(), entries] {
        digest.update(part);
    }
    digest.finalize() as u32
}
