//! Output under construction: how far back a match may reach, and how far the output may go.

use super::DecompressError;

/// The reason why a block failed to decompress: it is corrupt, or its output does not fit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum BlockError {
    Corrupt,
    /// The output would pass the end of the window.
    Full,
}

/// An extension trait for decompressors that turns an `Option`'s `None` into `BlockError::Corrupt`.
pub(super) trait OrCorrupt<T> {
    /// Turns a missing value into the error for a corrupt compressed block.
    fn or_corrupt(self) -> Result<T, BlockError>;
}

impl<T> OrCorrupt<T> for Option<T> {
    #[inline]
    fn or_corrupt(self) -> Result<T, BlockError> {
        self.ok_or(BlockError::Corrupt)
    }
}

/// The limit on the output of one decompression, as an end position and as a number of bytes.
#[derive(Clone, Copy, Debug)]
pub(super) struct OutputLimit {
    pub end: usize,
    pub bytes_max: usize,
}

impl OutputLimit {
    /// Creates a bound that allows `bytes_max` bytes beyond the current end of `output`.
    pub(crate) fn after(output: &[u8], bytes_max: usize) -> Self {
        Self {
            end: output.len().saturating_add(bytes_max),
            bytes_max,
        }
    }

    /// Converts a block decoder's failure into a `DecompressError`, which names this limit if the
    /// output was too large.
    pub(crate) fn error(&self, stop: BlockError) -> DecompressError {
        match stop {
            BlockError::Corrupt => DecompressError::Corrupt,
            BlockError::Full => DecompressError::TooLarge {
                bytes_max: self.bytes_max,
            },
        }
    }

    /// Runs `decode` to append one decompressed block to `output`. Its back-references may reach no
    /// further back than `start`. A block larger than `block_max`, the format's limit, is corrupt.
    /// If the limit on the whole output is reached first, the error is `BlockError::Full` instead.
    pub(crate) fn block(
        &self,
        output: &mut Vec<u8>,
        start: usize,
        block_max: usize,
        decode: impl FnOnce(&mut Window<'_>) -> Result<(), BlockError>,
    ) -> Result<(), BlockError> {
        let block_end = output.len().saturating_add(block_max);
        let mut window = Window {
            end: block_end.min(self.end),
            output,
            start,
        };
        let is_bound = block_end > self.end;
        decode(&mut window).map_err(|stop| if is_bound { stop } else { BlockError::Corrupt })
    }
}

/// The output buffer of a decompressor. Back-references may copy bytes from position `start` on,
/// and the output may grow up to position `end`.
#[derive(Debug)]
pub(super) struct Window<'a> {
    output: &'a mut Vec<u8>,
    start: usize,
    end: usize,
}

impl Window<'_> {
    /// Fails with `BlockError::Full` unless `length` more bytes fit.
    fn check_capacity(&self, length: usize) -> Result<(), BlockError> {
        if length > self.end.saturating_sub(self.output.len()) {
            Err(BlockError::Full)
        } else {
            Ok(())
        }
    }

    /// Appends literal bytes to the decompressed output. Fails if they would exceed its size limit.
    #[inline]
    pub(crate) fn literals(&mut self, bytes: &[u8]) -> Result<(), BlockError> {
        self.check_capacity(bytes.len())?;
        self.output.extend_from_slice(bytes);
        Ok(())
    }

    /// Appends one decompressed block to the output. The callback `decode` gets the earlier output,
    /// for back references, and a buffer of up to `room_max` bytes to fill. It returns the number
    /// of bytes that it wrote.
    pub(crate) fn decode(
        &mut self,
        room_max: usize,
        decode: impl FnOnce(&[u8], &mut [u8]) -> Result<usize, BlockError>,
    ) -> Result<(), BlockError> {
        let at = self.output.len();
        self.output
            .resize(at.saturating_add(room_max).min(self.end).max(at), 0);
        let (before, room) = self.output.split_at_mut(at);
        let filled = decode(before.get(self.start..).unwrap_or_default(), room);
        self.output.truncate(at.saturating_add(filled.unwrap_or(0)));
        filled.map(drop)
    }
}
