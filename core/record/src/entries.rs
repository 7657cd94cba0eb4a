//! Splits produced bytes into entries of any format, before validation.

use std::fmt;

use super::header::{ATTRIBUTES_OFFSET, Attributes, LOG_OVERHEAD, MAGIC_OFFSET, MAGIC_V2};

/// The smallest legacy message without its log overhead: nothing in a log is shorter.
const ENTRY_BYTES_MIN: i32 = 14;

/// The size, format version and attributes of one record batch or legacy message in a buffer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Entry {
    /// Bytes, log overhead included.
    pub size: usize,
    /// The version of its format.
    pub magic: i8,
    /// The attributes of a batch; 0 for a legacy message.
    pub attributes: Attributes,
}

/// The reason why bytes cannot be a record batch or a legacy message. It is reported as
/// CORRUPT_MESSAGE.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CorruptEntry {
    /// Shorter than the smallest message.
    TooShort { size: i32 },
    /// An unknown format version.
    Magic { magic: i8 },
}

impl fmt::Display for CorruptEntry {
    /// Formats the error in Kafka's words, since clients see it.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::TooShort { size } => {
                write!(
                    f,
                    "Record size {size} is less than the minimum record overhead ({ENTRY_BYTES_MIN})"
                )
            }
            Self::Magic { magic } => write!(f, "Invalid magic found in record: {magic}"),
        }
    }
}

/// Iterates over the batches and legacy messages of a buffer. Ignores a truncated last one.
pub fn entries(bytes: &[u8]) -> Entries<'_> {
    Entries { rest: bytes }
}

/// An iterator over the batches and legacy messages of a buffer; see [`entries`].
#[derive(Clone, Debug)]
pub struct Entries<'a> {
    rest: &'a [u8],
}

impl Entries<'_> {
    /// Reads the next entry's size, format and attributes; `None` if no complete entry is left.
    fn read(&mut self) -> Result<Option<Entry>, CorruptEntry> {
        let Some(&[.., a, b, c, d]) = self.rest.first_chunk::<LOG_OVERHEAD>() else {
            return Ok(None);
        };
        let size = i32::from_be_bytes([a, b, c, d]);
        if size < ENTRY_BYTES_MIN {
            return Err(CorruptEntry::TooShort { size });
        }
        let Some(&magic) = self.rest.get(MAGIC_OFFSET) else {
            return Ok(None);
        };

        let magic = i8::from_be_bytes([magic]);
        if !(0..=MAGIC_V2).contains(&magic) {
            return Err(CorruptEntry::Magic { magic });
        }

        let end = usize::try_from(size)
            .unwrap_or(usize::MAX)
            .saturating_add(LOG_OVERHEAD);
        let Some((entry, rest)) = self.rest.split_at_checked(end) else {
            return Ok(None);
        };
        self.rest = rest;

        let attributes = entry
            .get(ATTRIBUTES_OFFSET..)
            .and_then(|bytes| bytes.first_chunk::<2>());
        let attributes = match attributes {
            Some(bytes) if magic == MAGIC_V2 => i16::from_be_bytes(*bytes),
            _ => 0,
        };
        Ok(Some(Entry {
            size: end,
            magic,
            attributes: Attributes(attributes),
        }))
    }
}

impl Iterator for Entries<'_> {
    type Item = Result<Entry, CorruptEntry>;

    fn next(&mut self) -> Option<Self::Item> {
        let entry = self.read();
        if entry.is_err() {
            self.rest = &[];
        }
        entry.transpose()
    }
}
