//! Reading a `.log` file by itself, batch by batch: what `ottla check` does.

use bytes::Bytes;

use super::error::LogError;
use super::store::LogStore;
use ottla_record::{BATCH_HEADER_SIZE, Batch, BatchError, BatchHeader};

/// A sequential reader of the batches in one `.log` file. It needs neither an open log nor the
/// segment's indexes.
#[derive(Clone, Debug)]
pub struct LogFile<F> {
    path: String,
    file: F,
    len: u64,
    position: u64,
}

impl<F: Clone> LogFile<F> {
    /// Opens a segment's `.log` file to read it from the start, without the segment's indexes.
    pub fn open<S: LogStore<File = F>>(store: &mut S, path: &str) -> Result<Self, LogError> {
        let file = store.open(path)?;
        let len = store.len(&file)?;
        Ok(Self {
            path: path.to_owned(),
            file,
            len,
            position: 0,
        })
    }

    /// Returns the size of the file in bytes.
    pub fn len(&self) -> u64 {
        self.len
    }

    pub fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// Returns the byte position of the next batch.
    pub fn position(&self) -> u64 {
        self.position
    }

    /// Returns the next batch and its position; `None` at the end. Does not verify the checksum.
    ///
    /// Errors: [`LogError::Corrupt`] where no whole batch is; asking again gives the same error.
    pub fn next<S: LogStore<File = F>>(
        &mut self,
        store: &mut S,
    ) -> Result<Option<(u64, Batch)>, LogError> {
        let position = self.position;
        if position >= self.len {
            return Ok(None);
        }

        let mut header = [0; BATCH_HEADER_SIZE];
        let read = store.read_at(&self.file, position, &mut header)?;
        let header = BatchHeader::read_stored(header.get(..read).unwrap_or_default())
            .map_err(|e| self.corruption_error(&e))?;
        let size = header.size_in_bytes();
        let available = self.len.saturating_sub(position);
        if size as u64 > available {
            let available = usize::try_from(available).unwrap_or(usize::MAX);
            return Err(self.corruption_error(&BatchError::Incomplete {
                needed: Some(size),
                available,
            }));
        }

        let mut bytes = vec![0; size];
        let read = store.read_at(&self.file, position, &mut bytes)?;
        bytes.truncate(read);
        let (batch, _) = Batch::read_stored(&Bytes::from(bytes))
            .map_err(|error| self.corruption_error(&error))?;
        self.position = position.saturating_add(size as u64);
        Ok(Some((position, batch)))
    }

    /// Builds a corruption error for the current position in the file.
    fn corruption_error(&self, error: &BatchError) -> LogError {
        LogError::Corrupt {
            path: self.path.clone(),
            position: self.position,
            reason: error.to_string(),
        }
    }
}
