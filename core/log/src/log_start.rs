//! The log start offset of a replica, stored in the replica's own directory.
//!
//! `log-start-offset-checkpoint` is written once a minute, and names partitions by their topic's
//! name. So it lags behind an acknowledged DeleteRecords, and a line of it may describe a deleted
//! topic. A log therefore writes its start into a file beside its segments whenever the start
//! moves.
//!
//! Apache Kafka and earlier releases know only the checkpoint, so either file may be the newer one.
//! All of them trim the leader epochs as soon as the start moves. A start above the first epoch is
//! therefore not this log's, and is lowered to that epoch.

use super::damage::one_bit_flips;
use super::file_names::{
    self, DELETED_SUFFIX, LEADER_EPOCH_CHECKPOINT, LOG_START_FILE, LOG_SUFFIX,
};
use super::{LeaderEpochs, Log, LogError, LogStore, StoreError, checkpoint};
use ottla_record::crc::{CrcAlgorithm, checksum};

/// The size limit of a file from [`SavedStart::text`].
const FILE_BYTES_MAX: usize = 64;

/// The log start offset as stored in a replica's own directory, with the leader epoch at that
/// offset or −1.
#[derive(Clone, Copy)]
struct SavedStart {
    offset: i64,
    epoch: i32,
}

impl SavedStart {
    /// Formats the log start offset and its epoch as the text of a checkpoint file, with a
    /// checksum.
    fn text(self) -> String {
        let fields = format!("{} {}", self.offset, self.epoch);
        let crc = checksum(CrcAlgorithm::Crc32Iscsi, fields.as_bytes());
        checkpoint::format(std::iter::once(format!("{fields} {crc}")))
    }

    /// Parses the file that stores a log's start offset and epoch. The epoch is −1 if the file has
    /// only an offset. Returns `None` if the file is malformed or its checksum is wrong.
    fn parse(bytes: &[u8]) -> Option<Self> {
        let entries = checkpoint::parse(bytes, |fields| match fields {
            [offset] => Some(Self {
                offset: offset.parse().ok()?,
                epoch: -1,
            }),
            [offset, epoch, _] => Some(Self {
                offset: offset.parse().ok()?,
                epoch: epoch.parse().ok()?,
            })
            .filter(|saved| saved.text().as_bytes() == bytes),
            _ => None,
        });
        entries.ok()?.pop()
    }

    /// Reads the log start offset stored in the partition directory `dir`, correcting one flipped
    /// bit by its checksum. Returns `None` if the file is missing or invalid.
    fn read<S: LogStore>(store: &mut S, dir: &str) -> Result<Option<Self>, StoreError> {
        let mut bytes = read_if_present(store, &format!("{dir}/{LOG_START_FILE}"))?;
        bytes.truncate(FILE_BYTES_MAX);
        let if_exact =
            |text: Vec<u8>| Self::parse(&text).filter(|saved| saved.text().as_bytes() == text);
        Ok(Self::parse(&bytes).or_else(|| one_bit_flips(&bytes).find_map(if_exact)))
    }
}

/// Recovers the start offset of the log in `dir`. That is the higher of the offset saved in `dir`
/// and `checkpointed`, from `log-start-offset-checkpoint`, unless the log's other files show it to
/// be too high.
pub fn read<S: LogStore>(store: &mut S, dir: &str, checkpointed: i64) -> Result<i64, LogError> {
    let saved = SavedStart::read(store, dir)?;
    let claimed = checkpointed.max(saved.map_or(0, |saved| saved.offset));
    if claimed == 0 {
        return Ok(0);
    }
    let Some(lower) = highest_possible_start(store, dir)?.filter(|highest| *highest < claimed)
    else {
        return Ok(claimed);
    };

    // The epochs have no checksum. If they name the saved epoch at the saved start, the records
    // below it are those that were deleted.
    let epochs = read_epochs(store, dir)?;
    let confirmed = saved.filter(|saved| match saved.epoch {
        // The log was empty, so the checkpoint must agree, and it must not have restarted lower.
        -1 => {
            saved.offset == checkpointed && store.modified_ms(&segment_path(dir, lower)).is_none()
        }
        epoch => epochs.epoch_for_offset(saved.offset) == Some(epoch),
    });
    Ok(confirmed.map_or(lower, |saved| saved.offset.max(lower)))
}

fn segment_path(dir: &str, base_offset: i64) -> String {
    format!("{dir}/{}", file_names::with_offset(base_offset, LOG_SUFFIX))
}

/// Reads the leader epoch checkpoint file in `dir`. A missing or malformed file gives no epochs.
fn read_epochs<S: LogStore>(store: &mut S, dir: &str) -> Result<LeaderEpochs, StoreError> {
    let bytes = read_if_present(store, &format!("{dir}/{LEADER_EPOCH_CHECKPOINT}"))?;
    Ok(LeaderEpochs::parse(&bytes).unwrap_or_default())
}

/// Reads a file, treating a missing one as empty.
fn read_if_present<S: LogStore>(store: &mut S, path: &str) -> Result<Vec<u8>, StoreError> {
    match store.read(path) {
        Err(StoreError::NotFound) => Ok(Vec::new()),
        read => read,
    }
}

/// Keeps the log start offset at `start` after the first segment has been lost, by creating an
/// empty segment for a repair to refill. Otherwise the offset would advance, and followers would
/// delete their copies of the lost records.
pub fn keep<S: LogStore>(store: &mut S, dir: &str, start: i64) -> Result<(), LogError> {
    let path = segment_path(dir, start);
    if store.modified_ms(&path).is_some() {
        return Ok(());
    }

    let files = store.list(dir)?;
    let first = files
        .iter()
        .find_map(|file| file_names::offset_of(&file.name, LOG_SUFFIX));
    let is_being_deleted = files.iter().any(|file| file.name.ends_with(DELETED_SUFFIX));
    if first > Some(start)
        && !is_being_deleted
        && highest_possible_start(store, dir)? == Some(start)
    {
        store.create(&path)?;
    }
    Ok(())
}

/// Infers an upper bound on the log start offset from the files in the partition directory `dir`.
/// The bound is the first offset of the earliest leader epoch. Without epochs, a log of one empty
/// segment gives its base offset, and any other log gives `None`.
fn highest_possible_start<S: LogStore>(
    store: &mut S,
    dir: &str,
) -> Result<Option<i64>, StoreError> {
    if let Some(first) = read_epochs(store, dir)?.earliest() {
        return Ok(Some(first.start_offset));
    }
    let mut segments = store.list(dir)?;
    segments.retain(|file| file.name.ends_with(LOG_SUFFIX));
    Ok(match segments.as_slice() {
        [only] if only.len == 0 => file_names::offset_of(&only.name, LOG_SUFFIX),
        _ => None,
    })
}

impl<S: LogStore> Log<S> {
    /// Returns the log start offset as last written to its file. It is not certain to be durable
    /// until the next flush.
    pub fn saved_start(&self) -> i64 {
        self.saved_start
    }

    /// Declares that the log start offset is known to be on disk only up to `durable`. If the log
    /// starts later, the next [`Log::save_start`] writes the offset again.
    pub fn doubt_saved_start(&mut self, durable: i64) {
        self.saved_start = self.saved_start.min(durable);
    }

    /// Writes the log start offset to its file, so that it survives a process crash. It survives a
    /// power loss only after a flush, which is then due.
    pub fn save_start(&mut self, store: &mut S) -> Result<(), LogError> {
        let start = self.log_start_offset;
        if self.saved_start == start {
            return Ok(());
        }
        if self.epochs.truncate_from_start(start) || self.epochs_unwritten.is_some() {
            self.write_epochs(store)?;
        }
        if self.epochs_unwritten.is_some() {
            return Err(StoreError::NoSpace.into());
        }

        let saved = SavedStart {
            offset: start,
            epoch: self.epochs.epoch_for_offset(start).unwrap_or(-1),
        };
        store.write_replacing(&self.path(LOG_START_FILE), saved.text().as_bytes())?;
        self.saved_start = start;
        self.start_changed = true;
        self.directory_changed = true;
        Ok(())
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;
    use crate::tests::{DIR, append, batch, fresh, small};

    #[test]
    fn the_line_of_a_deleted_topic_is_refuted_by_the_logs_own_files() {
        let (mut store, mut log) = fresh(small());
        assert_eq!(read(&mut store, DIR, 500), Ok(0));
        append(&mut log, &mut store, &batch(10, 1, 0), 0);
        assert_eq!(
            [5, 500].map(|line| read(&mut store, DIR, line)),
            [Ok(0), Ok(0)]
        );
    }

    #[test]
    fn the_newer_of_the_saved_start_and_the_checkpoint_counts() {
        let (mut store, mut log) = fresh(small());
        append(&mut log, &mut store, &batch(10, 1, 0), 0);
        log.set_high_watermark(10);
        log.increment_log_start_offset(&mut store, 3).unwrap();
        log.save_start(&mut store).unwrap();
        assert_eq!(read(&mut store, DIR, 0), Ok(3));
        // Apache Kafka moves the start, and writes only its checkpoint.
        log.increment_log_start_offset(&mut store, 7).unwrap();
        assert_eq!(read(&mut store, DIR, 7), Ok(7));
    }

    #[test]
    fn no_flipped_bit_in_the_epochs_or_the_saved_start_moves_the_start() {
        let (mut store, mut log) = fresh(small());
        append(&mut log, &mut store, &batch(10, 1, 0), 0);
        log.set_high_watermark(10);
        log.increment_log_start_offset(&mut store, 8).unwrap();
        log.save_start(&mut store).unwrap();

        for path in [LEADER_EPOCH_CHECKPOINT, LOG_START_FILE].map(|name| log.path(name)) {
            for flipped in one_bit_flips(&store.read(&path).unwrap()) {
                let mut store = store.clone();
                store.write_replacing(&path, &flipped).unwrap();
                assert_eq!(
                    [0, 8].map(|line| read(&mut store, DIR, line)),
                    [Ok(8), Ok(8)],
                    "{flipped:?}"
                );
            }
        }
    }
}
