//! `.txnindex`: the transactions that were aborted in a segment (KIP-98), as `read_committed`
//! fetches report them.
//!
//! An entry is 34 bytes: version 0, producer id, first and last offset, and the last stable offset
//! when the abort marker was written. The file is created by the first abort.

use std::io::IoSlice;

use super::store::{LogStore, StoreError};

/// Bytes in an entry.
pub const TXN_INDEX_ENTRY_SIZE: usize = 34;

/// An aborted transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AbortedTxn {
    pub producer_id: i64,
    /// The offset of the transaction's first record.
    pub first_offset: i64,
    /// The offset of the abort marker.
    pub last_offset: i64,
    /// The last stable offset just after the abort.
    pub last_stable_offset: i64,
}

impl AbortedTxn {
    /// Encodes the aborted transaction as an entry of a `.txnindex` file.
    pub fn to_array(self) -> [u8; TXN_INDEX_ENTRY_SIZE] {
        let numbers = [
            self.producer_id,
            self.first_offset,
            self.last_offset,
            self.last_stable_offset,
        ];
        let mut entry = [0; TXN_INDEX_ENTRY_SIZE];
        let (chunks, _) = entry.split_at_mut(2).1.as_chunks_mut::<8>();
        for (chunk, number) in chunks.iter_mut().zip(numbers) {
            *chunk = number.to_be_bytes();
        }
        entry
    }

    /// Reads an entry; `None` for an unknown version.
    pub fn from_array(entry: &[u8; TXN_INDEX_ENTRY_SIZE]) -> Option<Self> {
        let (version, numbers) = entry.split_first_chunk::<2>()?;
        let (&[producer_id, first_offset, last_offset, last_stable_offset], _) =
            numbers.as_chunks::<8>().0.split_first_chunk::<4>()?;
        (*version == [0, 0]).then_some(Self {
            producer_id: i64::from_be_bytes(producer_id),
            first_offset: i64::from_be_bytes(first_offset),
            last_offset: i64::from_be_bytes(last_offset),
            last_stable_offset: i64::from_be_bytes(last_stable_offset),
        })
    }
}

/// Appends an aborted transaction to a transaction index file.
pub fn append<S: LogStore>(
    store: &mut S,
    file: &S::File,
    aborted: AbortedTxn,
) -> Result<(), StoreError> {
    store.append(file, &[IoSlice::new(&aborted.to_array())])
}

/// Reads a segment's index of aborted transactions, in the log order of their abort markers.
/// Returns `None` if the file is malformed.
pub fn read_all<S: LogStore>(
    store: &mut S,
    file: &S::File,
) -> Result<Option<Vec<AbortedTxn>>, StoreError> {
    let len = usize::try_from(store.len(file)?).unwrap_or(usize::MAX);
    let mut bytes = vec![0; len];
    let read = store.read_at(file, 0, &mut bytes)?;
    Ok(entries(bytes.get(..read).unwrap_or_default()))
}

/// Returns a checksum of the aborted transaction entries: the XOR of their CRC-32Cs. It can
/// therefore be updated as single entries are added or removed.
pub(crate) fn checksum(entries: &[AbortedTxn]) -> u32 {
    let of_entry = |entry: &AbortedTxn| {
        ottla_record::crc::checksum(
            ottla_record::crc::CrcAlgorithm::Crc32Iscsi,
            &entry.to_array(),
        )
    };
    entries
        .iter()
        .fold(0, |sum, entry| sum ^ of_entry(entry) as u32)
}

/// Parses a `.txnindex` file into its aborted transactions. Returns `None` if an entry is
/// incomplete or has an unknown version.
pub fn entries(bytes: &[u8]) -> Option<Vec<AbortedTxn>> {
    let (entries, rest) = bytes.as_chunks::<TXN_INDEX_ENTRY_SIZE>();
    rest.is_empty()
        .then(|| entries.iter().map(AbortedTxn::from_array).collect())?
}
