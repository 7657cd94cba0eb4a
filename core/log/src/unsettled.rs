//! The marker file that keeps a recovery from trusting the checkpointed recovery point, after
//! synced data was changed.
//!
//! After a truncation below that point, the checkpoint covers the offsets of new records that may
//! be unsynced. The file's name then ends with the true recovery point. Unlike a file's content, a
//! name is durable before any segment that is created later.

use crate::error::LogError;
use crate::file_names::UNSETTLED_FILE;
use crate::log::Log;
use crate::store::{LogStore, StoreError};

/// The state of a log whose folder has the marker file `.ottla_unsettled`.
#[derive(Clone, Copy, Debug)]
pub(crate) struct UnsettledMarker {
    /// The highest recovery point that a checkpoint may hold.
    checkpointed: i64,
    /// The true recovery point, if a truncation has lowered it.
    pub recovery_point: Option<i64>,
}

impl UnsettledMarker {
    /// Returns the marker that has this file name, if it is one.
    pub(crate) fn from_name(name: &str, checkpointed: i64) -> Option<Self> {
        let recovery_point = match name.strip_prefix(UNSETTLED_FILE)? {
            "" => None,
            rest => Some(rest.strip_prefix('_')?.parse().ok()?),
        };
        Some(Self {
            checkpointed,
            recovery_point,
        })
    }

    fn name(self) -> String {
        match self.recovery_point {
            Some(offset) => format!("{UNSETTLED_FILE}_{offset}"),
            None => UNSETTLED_FILE.to_owned(),
        }
    }
}

impl<S: LogStore> Log<S> {
    /// Makes the next recovery distrust the recovery point `checkpointed`. Call it before changing
    /// data that is already synced. `next_offset` is where a truncated log will go on.
    pub(crate) fn invalidate_recovery_point(
        &mut self,
        store: &mut S,
        checkpointed: i64,
        next_offset: Option<i64>,
    ) -> Result<(), LogError> {
        self.unsettled = true;
        let recovery_point = next_offset.filter(|offset| *offset < checkpointed);
        let marker = match self.unsettled_marker {
            None => UnsettledMarker {
                checkpointed,
                recovery_point,
            },
            Some(earlier) => UnsettledMarker {
                checkpointed: checkpointed.max(earlier.checkpointed),
                recovery_point: recovery_point
                    .into_iter()
                    .chain(earlier.recovery_point)
                    .min(),
            },
        };
        self.set_marker(store, marker)
    }

    /// Lets recovery trust the checkpointed recovery point again, once the log is synced up to that
    /// point. It does so by removing the marker file. Call it after a successful sync.
    pub fn settle(&mut self, store: &mut S) -> Result<(), LogError> {
        let Some(marker) = self.unsettled_marker else {
            return Ok(());
        };
        if marker.checkpointed <= self.recovery_point {
            self.unsettled_marker = None;
            return Ok(self.remove_file(store, &marker.name())?);
        }

        let recovery_point = marker
            .recovery_point
            .map(|lowered| lowered.max(self.recovery_point));
        self.set_marker(
            store,
            UnsettledMarker {
                recovery_point,
                ..marker
            },
        )
    }

    /// Creates or renames the marker file.
    fn set_marker(&mut self, store: &mut S, marker: UnsettledMarker) -> Result<(), LogError> {
        let path = self.path(&marker.name());
        match self.unsettled_marker {
            None => match store.create(&path) {
                Ok(_) | Err(StoreError::AlreadyExists) => {}
                Err(error) => return Err(error.into()),
            },
            Some(earlier) if earlier.recovery_point == marker.recovery_point => {}
            Some(earlier) => store.rename(&self.path(&earlier.name()), &path)?,
        }
        self.unsettled_marker = Some(marker);
        Ok(())
    }
}
