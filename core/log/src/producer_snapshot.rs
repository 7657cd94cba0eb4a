//! `.snapshot` files: the producers of a log up to the offset in the name.
//!
//! Version 1: `version i16, crc u32 (CRC-32C of what follows), count i32`, then 46 bytes for each
//! producer: id, epoch, last sequence, last offset, offset delta, timestamp, coordinator epoch,
//! first offset of the open transaction (−1: none). Apache Kafka keeps only the last batch.
//!
//! Earlier batches may precede it, as further entries of the same producer. A reader that does not
//! expect them loads each entry over the one before, and so is left with the last.

use std::fmt;

use super::producer_state::{BatchMetadata, ProducerEntry, ProducerState};
use crate::{Log, LogStore};
use ottla_record::NO_SEQUENCE;
use ottla_record::crc::{CrcAlgorithm, checksum};

const VERSION: i16 = 1;
const ENTRY_SIZE: usize = 46;

/// Encodes a snapshot as Apache Kafka does, with each producer's last batch only.
pub fn encode(state: &ProducerState) -> Vec<u8> {
    encode_entries(state, false)
}

impl<S: LogStore> Log<S> {
    /// Encodes `state` as a producer snapshot file, which normally records each producer's last
    /// batch. A compacted or tiered log records all recent batches instead. They are needed to
    /// detect duplicate retries, and may be gone from its local segments.
    pub(crate) fn encode_snapshot(&self, state: &ProducerState) -> Vec<u8> {
        encode_entries(state, self.config.compact || self.is_tiered)
    }
}

/// Encodes a producer snapshot file, with an entry for each producer's last batch. If
/// `with_earlier_batches` is set, its other recent batches get entries too.
fn encode_entries(state: &ProducerState, with_earlier_batches: bool) -> Vec<u8> {
    let mut entries = Vec::new();
    let mut count = 0_i32;
    for (producer_id, entry) in state.producers() {
        let last = BatchMetadata {
            last_sequence: entry.last_sequence(),
            last_offset: entry.last_offset(),
            offset_delta: entry.batches.back().map_or(0, |batch| batch.offset_delta),
            timestamp: entry.last_timestamp,
        };
        let earlier = if with_earlier_batches {
            entry.batches.len().saturating_sub(1)
        } else {
            0
        };

        for batch in entry.batches.iter().take(earlier).chain([&last]) {
            entries.extend_from_slice(&producer_id.to_be_bytes());
            entries.extend_from_slice(&entry.producer_epoch.to_be_bytes());
            entries.extend_from_slice(&batch.last_sequence.to_be_bytes());
            entries.extend_from_slice(&batch.last_offset.to_be_bytes());
            entries.extend_from_slice(&batch.offset_delta.to_be_bytes());
            // Apache Kafka skips expired entries, so none may outlive the last.
            entries.extend_from_slice(&batch.timestamp.min(last.timestamp).to_be_bytes());
            entries.extend_from_slice(&entry.coordinator_epoch.to_be_bytes());
            entries.extend_from_slice(&entry.current_txn_first_offset.unwrap_or(-1).to_be_bytes());
            count = count.saturating_add(1);
        }
    }

    let mut checked = count.to_be_bytes().to_vec();
    checked.append(&mut entries);
    let mut bytes = VERSION.to_be_bytes().to_vec();
    bytes.extend_from_slice(&crc(&checked).to_be_bytes());
    bytes.append(&mut checked);
    bytes
}

/// The reason why a snapshot file is invalid, displayed in Apache Kafka's words.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SnapshotError {
    UnknownVersion(i16),
    /// The file ends before its entries do, or goes on after them.
    Malformed,
    CrcMismatch {
        stored: u32,
        computed: u32,
    },
}

impl fmt::Display for SnapshotError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::UnknownVersion(version) => write!(
                f,
                "Snapshot failed schema validation: Snapshot contained an unknown file version {version}"
            ),
            Self::Malformed => f.write_str(
                "Snapshot failed schema validation: its size is not that of its entries",
            ),
            Self::CrcMismatch { stored, computed } => write!(
                f,
                "Snapshot is corrupt (CRC is no longer valid). Stored crc: {stored}. Computed crc: {computed}"
            ),
        }
    }
}

impl std::error::Error for SnapshotError {}

/// Decodes a producer snapshot that was taken when the log ended at `offset`; `None` if it is
/// corrupt.
pub fn decode(bytes: &[u8], offset: i64) -> Option<ProducerState> {
    let mut state = ProducerState::starting_at(offset);
    for (producer_id, entry) in read(bytes).ok()? {
        state.load(producer_id, entry);
    }
    Some(state)
}

/// Parses a snapshot file into producer ids and their entries, in the file's order.
pub fn read(bytes: &[u8]) -> Result<Vec<(i64, ProducerEntry)>, SnapshotError> {
    let (version, rest) = bytes
        .split_first_chunk::<2>()
        .ok_or(SnapshotError::Malformed)?;
    let version = i16::from_be_bytes(*version);
    if version != VERSION {
        return Err(SnapshotError::UnknownVersion(version));
    }

    let (stored, checked) = rest
        .split_first_chunk::<4>()
        .ok_or(SnapshotError::Malformed)?;
    let (count, entries) = checked
        .split_first_chunk::<4>()
        .ok_or(SnapshotError::Malformed)?;
    let (entries, rest) = entries.as_chunks::<ENTRY_SIZE>();

    // As in Kafka, a count that is too high is malformed. The checksum catches other damage.
    let count =
        usize::try_from(i32::from_be_bytes(*count)).map_err(|_| SnapshotError::Malformed)?;
    if count > entries.len() {
        return Err(SnapshotError::Malformed);
    }

    let stored = u32::from_be_bytes(*stored);
    let computed = crc(checked);
    if stored != computed {
        return Err(SnapshotError::CrcMismatch { stored, computed });
    }
    if count < entries.len() || !rest.is_empty() {
        return Err(SnapshotError::Malformed);
    }

    entries
        .iter()
        .map(|entry| decode_entry(entry).ok_or(SnapshotError::Malformed))
        .collect()
}

/// Returns an endless iterator over the byte positions at which the entries of a producer snapshot
/// file begin.
pub fn positions() -> impl Iterator<Item = u64> {
    // After version, checksum and count.
    (10_u64..).step_by(ENTRY_SIZE)
}

/// Decodes one snapshot entry into a producer id and its state.
fn decode_entry(entry: &[u8; ENTRY_SIZE]) -> Option<(i64, ProducerEntry)> {
    let mut bytes = entry.as_slice();
    let producer_id = i64::from_be_bytes(take(&mut bytes)?);
    let producer_epoch = i16::from_be_bytes(take(&mut bytes)?);
    let last_sequence = i32::from_be_bytes(take(&mut bytes)?);
    let last_offset = i64::from_be_bytes(take(&mut bytes)?);
    let offset_delta = i32::from_be_bytes(take(&mut bytes)?);
    let timestamp = i64::from_be_bytes(take(&mut bytes)?);
    let coordinator_epoch = i32::from_be_bytes(take(&mut bytes)?);
    let current_txn_first_offset = i64::from_be_bytes(take(&mut bytes)?);
    let batch = BatchMetadata {
        last_sequence,
        last_offset,
        offset_delta,
        timestamp,
    };
    let entry = ProducerEntry {
        producer_epoch,
        coordinator_epoch,
        last_timestamp: timestamp,
        current_txn_first_offset: (current_txn_first_offset >= 0)
            .then_some(current_txn_first_offset),
        batches: (last_sequence != NO_SEQUENCE && last_offset >= 0)
            .then_some(batch)
            .into_iter()
            .collect(),
    };
    Some((producer_id, entry))
}

/// Consumes and returns the first `N` bytes, or returns `None` if there are fewer.
fn take<const N: usize>(bytes: &mut &[u8]) -> Option<[u8; N]> {
    let (taken, rest) = bytes.split_first_chunk::<N>()?;
    *bytes = rest;
    Some(*taken)
}

/// Computes the CRC-32C checksum that producer snapshot files use.
fn crc(bytes: &[u8]) -> u32 {
    u32::try_from(checksum(CrcAlgorithm::Crc32Iscsi, bytes)).unwrap_or(u32::MAX)
}
