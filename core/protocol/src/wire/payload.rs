//! The `records` type.

use bytes::Bytes;

/// The `records` field of a protocol message such as Produce or Fetch. It holds the encoded
/// batches, a placeholder for batches sent straight from a log, or null.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Records {
    #[default]
    Null,
    /// The batches themselves; decoding gives a slice of the frame.
    Bytes(Bytes),
    /// A placeholder for `len` bytes of a log, which the connection sends in its place. Encoding
    /// writes the length and records a [`Piece::Slice`](super::Piece::Slice).
    Slice { len: u32 },
}

impl Records {
    /// Returns the size on the wire, which is 0 for null.
    pub fn len(&self) -> usize {
        match self {
            Self::Null => 0,
            Self::Bytes(bytes) => bytes.len(),
            Self::Slice { len } => *len as usize,
        }
    }

    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Returns the batches, if they are in memory.
    pub fn bytes(&self) -> Option<&Bytes> {
        match self {
            Self::Bytes(bytes) => Some(bytes),
            Self::Null | Self::Slice { .. } => None,
        }
    }
}

impl From<Bytes> for Records {
    fn from(bytes: Bytes) -> Self {
        Self::Bytes(bytes)
    }
}
