//! The log start offset of a replica, stored in the replica's own directory.
//!
//! `log-start-offset-checkpoint` is written once a minute, and names partitions by their topic's
//! name. So it lags behind an acknowledged DeleteRecords, and a line of it may describe a deleted
//! topic. A log therefore writes its start into a file beside its segments whenever the start moves.
//!
//! Apache Kafka and earlier releases know only the checkpoint, so either file may be the newer one.
//! All of them trim the leader epochs as soon as the start moves. A start above the first epoch is
//! therefore not this log's, and is lowered to that epoch.

use super::file_names::{self, LEADER_EPOCH_CHECKPOINT, LOG_START_FILE, LOG_SUFFIX};
use super::{LeaderEpochs, Log, LogError, LogStore, StoreError, checkpoint};

/// Returns the offset at which the log in `dir` starts, given its line in the checkpoint.
pub fn read<S: LogStore>(store: &mut S, dir: &str, checkpointed: i64) -> Result<i64, LogError> {
    let saved = checkpoint::read_offset(store, &format!("{dir}/{LOG_START_FILE}"))?;
    let claimed = checkpointed.max(saved.unwrap_or(0));
    if claimed == 0 {
        return Ok(0);
    }
    let highest = highest_possible_start(store, dir)?;
    Ok(highest.map_or(claimed, |highest| claimed.min(highest)))
}

/// Returns the bound that the other files set on the log's start, if they set one.
fn highest_possible_start<S: LogStore>(store: &mut S, dir: &str) -> Result<Option<i64>, StoreError> {
    let epochs = match store.read(&format!("{dir}/{LEADER_EPOCH_CHECKPOINT}")) {
        Ok(bytes) => LeaderEpochs::parse(&bytes).unwrap_or_default(),
        Err(StoreError::NotFound) => LeaderEpochs::default(),
        Err(error) => return Err(error),
    };
    if let Some(first) = epochs.earliest() {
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
    /// Stores the log start offset, so that it survives a kill. A flush is due afterwards.
    #[doc(hidden)]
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
        checkpoint::write_offset(store, &self.path(LOG_START_FILE), start)?;
        self.saved_start = start;
        self.start_changed = true;
        Ok(())
    }
}
