//! Reads the batches of a `.log` or `.checkpoint` file as Apache Kafka's reader does. It stops
//! where no whole batch is left, and fails at a size that is too small for any batch.

use bytes::Bytes;
use ottla_log::LogStore;
use ottla_record::{Batch, BatchHeader, LOG_OVERHEAD};

use super::{Refusal, java_exception, storage_error};

/// The length of a batch's header up to and including the magic byte.
const HEADER_UP_TO_MAGIC: usize = 17;
/// The minimum size of a message in format v0.
const SIZE_MIN: i32 = 14;

/// A cursor over the batches in a range of a file.
#[derive(Debug)]
pub(super) struct Entries<'a, F> {
    path: &'a str,
    file: F,
    /// The position of the next batch.
    pub(super) position: u64,
    end: u64,
}

impl<'a, F: Clone> Entries<'a, F> {
    /// Creates a cursor over the batches of a log file, which starts at byte `position` and reads
    /// at most `bytes_max` bytes. Fails if `position` is past the file's end.
    pub(super) fn new<S: LogStore<File = F>>(
        store: &mut S,
        path: &'a str,
        file: &F,
        position: u64,
        bytes_max: u64,
    ) -> Result<Self, Refusal> {
        let len = store
            .len(file)
            .map_err(|error| storage_error(path, &error))?;
        if position > len {
            let message =
                format!("Slice from position {position} exceeds end position {len} of {path}");
            return Err(java_exception(
                "java.lang.IllegalArgumentException",
                message,
            ));
        }

        let end = len.min(position.saturating_add(bytes_max));
        Ok(Self {
            path,
            file: file.clone(),
            position,
            end,
        })
    }

    /// Returns the number of bytes after the last batch that was found.
    pub(super) fn remaining_bytes(&self) -> u64 {
        self.end.saturating_sub(self.position)
    }

    /// Advances past the next batch, whatever its message format, and returns its position and size
    /// in bytes. Returns `None` if no whole batch is left.
    fn next_bounds<S: LogStore<File = F>>(
        &mut self,
        store: &mut S,
    ) -> Result<Option<(u64, usize)>, Refusal> {
        if self.remaining_bytes() <= HEADER_UP_TO_MAGIC as u64 {
            return Ok(None);
        }

        let mut head = [0; HEADER_UP_TO_MAGIC];
        store
            .read_at(&self.file, self.position, &mut head)
            .map_err(|error| storage_error(self.path, &error))?;
        let [_, _, _, _, _, _, _, _, a, b, c, d, ..] = head;
        let size = i32::from_be_bytes([a, b, c, d]);

        if size < SIZE_MIN {
            let message = format!(
                "Found record size {size} smaller than minimum record overhead ({SIZE_MIN}) in file {}.",
                self.path
            );
            return Err(java_exception(
                "org.apache.kafka.common.errors.CorruptRecordException",
                message,
            ));
        }

        let size = LOG_OVERHEAD.saturating_add(usize::try_from(size).unwrap_or(usize::MAX));
        if size as u64 > self.remaining_bytes() {
            return Ok(None);
        }

        let position = self.position;
        self.position = position.saturating_add(size as u64);
        Ok(Some((position, size)))
    }

    /// Advances past the next batch, and returns its position and header.
    pub(super) fn next_header<S: LogStore<File = F>>(
        &mut self,
        store: &mut S,
    ) -> Result<Option<(u64, BatchHeader)>, Refusal> {
        let Some((position, size)) = self.next_bounds(store)? else {
            return Ok(None);
        };
        let bytes = self.read(store, position, size.min(ottla_record::BATCH_HEADER_SIZE))?;
        Ok(Some((
            position,
            BatchHeader::read_stored(&bytes)
                .map_err(|error| self.invalid_batch_error(position, &error))?,
        )))
    }

    /// Reads the whole batch at a position that [`Self::next_header`] returned.
    pub(super) fn batch_at<S: LogStore<File = F>>(
        &self,
        store: &mut S,
        position: u64,
        size: usize,
    ) -> Result<Batch, Refusal> {
        let bytes = self.read(store, position, size)?;
        Batch::read_stored(&Bytes::from(bytes))
            .map(|(batch, _)| batch)
            .map_err(|error| self.invalid_batch_error(position, &error))
    }

    /// Reads up to `size` bytes of the file, starting at `position`.
    fn read<S: LogStore<File = F>>(
        &self,
        store: &mut S,
        position: u64,
        size: usize,
    ) -> Result<Vec<u8>, Refusal> {
        let mut bytes = vec![0; size];
        let read = store.read_at(&self.file, position, &mut bytes);
        bytes.truncate(read.map_err(|error| storage_error(self.path, &error))?);
        Ok(bytes)
    }

    /// Builds the error for bytes that cannot be parsed as a batch.
    fn invalid_batch_error(&self, position: u64, error: &dyn std::fmt::Display) -> Refusal {
        let message = format!("{} at byte {position}: {error}", self.path);
        java_exception(
            "org.apache.kafka.common.errors.CorruptRecordException",
            message,
        )
    }
}
