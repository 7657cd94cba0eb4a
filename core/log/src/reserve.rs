//! A log directory's reserve: a file that shrinks when the disk is full, to free space for
//! deletions, checkpoints, pending group commits and compaction. The disk has space again once the
//! reserve can grow back.

use std::io::IoSlice;

use super::store::{LogStore, StoreError};

/// The name of the reserve file. Apache Kafka ignores unknown files in a log directory.
pub const RESERVE_FILE: &str = ".ottla_reserve";

/// Bytes that are written at a time.
const STEP_BYTES: usize = 64 * 1024;

/// The least free space in bytes, beyond the reserve, for a full disk to count as usable again.
/// With less, it would be full again at once.
const SPARE_BYTES_MIN: u64 = 64 * 1024;

/// Sets aside `bytes` of disk space in a placeholder file in `directory`, to be freed when the disk
/// is full. With 0 the file is deleted. After a failed write, such as [`StoreError::NoSpace`], at
/// most half of `bytes` stays reserved.
pub fn take<S: LogStore>(store: &mut S, directory: &str, bytes: u64) -> Result<(), StoreError> {
    if bytes == 0 {
        give_back(store, directory)
    } else {
        grow(store, directory, bytes, 0)
    }
}

/// Recreates a log directory's reserve, a file of `bytes` that is deleted to free space when the
/// disk fills up. Fails unless another `bytes`, and at least `SPARE_BYTES_MIN`, would remain free.
pub fn take_with_spare<S: LogStore>(
    store: &mut S,
    directory: &str,
    bytes: u64,
) -> Result<(), StoreError> {
    grow(store, directory, bytes, bytes.max(SPARE_BYTES_MIN))?;
    let file = store.open(&path(directory))?;
    store.truncate(&file, bytes)?;
    take(store, directory, bytes)
}

/// Extends a log directory's reserve file to `bytes` and `spare`. If a write fails, half of the
/// space that there was stays reserved, so a start that has used the reserve leaves one for the
/// next.
fn grow<S: LogStore>(
    store: &mut S,
    directory: &str,
    bytes: u64,
    spare: u64,
) -> Result<(), StoreError> {
    let path = path(directory);
    let file = match store.open(&path) {
        Err(StoreError::NotFound) => store.create(&path)?,
        opened => opened?,
    };
    let before = store.len(&file)?;
    let mut missing = bytes.saturating_add(spare).saturating_sub(before);

    while missing > 0 {
        let step = usize::try_from(missing)
            .unwrap_or(STEP_BYTES)
            .min(STEP_BYTES);
        if let Err(error) = store.append(
            &file,
            &[IoSlice::new(
                [0; STEP_BYTES].get(..step).unwrap_or_default(),
            )],
        ) {
            let kept = before.max(store.len(&file)? / 2).min(bytes / 2);
            shrink(store, directory, kept)?;
            return Err(error);
        }
        missing = missing.saturating_sub(step as u64);
    }
    Ok(())
}

/// Frees half of a full disk's reserve of `bytes`. The other half is for the node's next start,
/// since another program may take all that is free.
pub fn halve<S: LogStore>(store: &mut S, directory: &str, bytes: u64) -> Result<(), StoreError> {
    shrink(store, directory, bytes / 2)
}

/// Cuts the reserve down to at most `bytes`.
pub(crate) fn shrink<S: LogStore>(
    store: &mut S,
    directory: &str,
    bytes: u64,
) -> Result<(), StoreError> {
    if bytes == 0 {
        return give_back(store, directory);
    }

    let file = match store.open(&path(directory)) {
        Err(StoreError::NotFound) => return Ok(()),
        opened => opened?,
    };
    if store.len(&file)? <= bytes {
        return Ok(());
    }

    match store.truncate(&file, bytes) {
        // A file system that copies on write may need space even for this.
        Err(StoreError::NoSpace) => give_back(store, directory),
        truncated => truncated,
    }
}

/// Deletes the file that reserves spare disk space in a log directory, to make that space
/// available.
pub fn give_back<S: LogStore>(store: &mut S, directory: &str) -> Result<(), StoreError> {
    match store.remove(&path(directory)) {
        Ok(()) | Err(StoreError::NotFound) => Ok(()),
        Err(error) => Err(error),
    }
}

/// Returns the path of the file that reserves disk space in a log directory.
fn path(directory: &str) -> String {
    format!("{directory}/{RESERVE_FILE}")
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;
    use crate::MemoryStore;

    #[test]
    fn it_is_taken_once_and_given_back_whole() {
        let mut store = MemoryStore::new();
        store.create_dir("data").unwrap();
        for bytes in [100_000, 100_000, 150_000] {
            take(&mut store, "data", bytes).unwrap();
            let entries = store.list("data").unwrap();
            assert_eq!(
                entries.iter().map(|entry| entry.len).collect::<Vec<_>>(),
                [bytes]
            );
        }

        take_with_spare(&mut store, "data", 150_000).unwrap();
        assert_eq!(
            store.list("data").unwrap().first().map(|entry| entry.len),
            Some(150_000)
        );

        give_back(&mut store, "data").unwrap();
        give_back(&mut store, "data").unwrap();
        assert!(store.list("data").unwrap().is_empty());
    }
}
