//! Chooses the byte of a stored batch in which a simulation flips a bit.

use bytes::Bytes;
use ottla_log::{LogStore, file_names};
use ottla_record::batches;

use super::SimDisk;

/// The bytes at the start of a batch that its checksum does not cover.
const UNCHECKED_BYTES: u64 = 21;

/// A byte of a stored batch.
pub(super) struct BitFlipTarget {
    pub file: <SimDisk as LogStore>::File,
    /// The position of the byte in the file.
    pub position: u64,
    /// The base offset of the batch.
    pub offset: i64,
}

struct StoredBatch {
    path: String,
    position: u64,
    size: u64,
    offset: i64,
}

/// Picks a byte that a checksum covers, in a batch of the log in `dir` that begins at the offset
/// `from` or later. The random numbers `which` and `at` select the batch and the byte.
pub(super) fn find_batch(
    store: &mut SimDisk,
    dir: &str,
    from: i64,
    which: u64,
    at: u64,
) -> Option<BitFlipTarget> {
    let mut found = Vec::new();
    for entry in store.list(dir).ok()? {
        if file_names::offset_of(&entry.name, file_names::LOG_SUFFIX).is_none() {
            continue;
        }

        let path = format!("{dir}/{}", entry.name);
        let bytes = Bytes::from(store.read(&path).ok()?);
        let mut position = 0;
        for batch in batches(&bytes).map_while(Result::ok) {
            let size = batch.bytes().len() as u64;
            let offset = batch.base_offset;
            if offset >= from {
                found.push(StoredBatch {
                    path: path.clone(),
                    position,
                    size,
                    offset,
                });
            }
            position += size;
        }
    }

    let batch = &found[which.checked_rem(found.len() as u64)? as usize];
    let within = UNCHECKED_BYTES + at % (batch.size - UNCHECKED_BYTES);
    Some(BitFlipTarget {
        file: store.open(&batch.path).ok()?,
        position: batch.position + within,
        offset: batch.offset,
    })
}
