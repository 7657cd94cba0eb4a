//! The pieces of Avro's binary encoding.

use crate::budget::Budget;
use crate::parsed::avro::{AvroSchema, NodeId};
use crate::{DataError, varint};

/// The unread bytes of an Avro payload, with a limit on how many more values may be decoded from
/// it.
pub(super) struct Input<'a> {
    rest: &'a [u8],
    pub budget: Budget,
    /// Whether the payload is the content of a `bytes`, without a length prefix.
    is_raw: bool,
}

impl<'a> Input<'a> {
    /// Creates a reader of the Avro data in a Kafka record's key or value. If the whole schema is
    /// just `bytes`, the payload is taken as it is, without Avro's length prefix.
    pub(super) fn from_payload(avro: &AvroSchema, payload: &'a [u8]) -> Self {
        Self {
            is_raw: super::is_raw_bytes(avro),
            ..Self::from_datum(payload)
        }
    }

    /// Creates a reader of one value in standard Avro binary encoding. Unlike in Confluent's
    /// serialiser, a top-level `bytes` value has a length prefix.
    pub(super) fn from_datum(datum: &'a [u8]) -> Self {
        Self {
            rest: datum,
            budget: Budget::new(datum.len()),
            is_raw: false,
        }
    }

    pub(super) fn has_more(&self) -> bool {
        !self.rest.is_empty()
    }

    /// Consumes and returns the next `count` bytes. Fails if fewer remain.
    pub(super) fn take(&mut self, count: usize) -> Result<&'a [u8], DataError> {
        self.rest.split_off(..count).ok_or_else(too_short)
    }

    /// Reads the next `N` bytes.
    pub(super) fn array<const N: usize>(&mut self) -> Result<[u8; N], DataError> {
        self.take(N)?.try_into().map_err(|_| too_short())
    }

    /// Reads an Avro boolean: one byte, which must be 0 or 1.
    pub(super) fn boolean(&mut self) -> Result<bool, DataError> {
        match self.array()? {
            [byte @ (0 | 1)] => Ok(byte == 1),
            [byte] => Err(invalid(format_args!("a boolean is {byte}"))),
        }
    }

    /// Reads an Avro `long`, which is a zigzag varint.
    pub(super) fn long(&mut self) -> Result<i64, DataError> {
        varint::read_signed(&mut self.rest).ok_or_else(too_short)
    }

    /// Reads an Avro `int`: a zigzag varint that must fit 32 bits.
    pub(super) fn int(&mut self) -> Result<i32, DataError> {
        let long = self.long()?;
        long.try_into()
            .map_err(|_| invalid(format_args!("an int is {long}")))
    }

    /// Reads a length-prefixed Avro `bytes` value. A payload whose whole schema is `bytes` has no
    /// prefix, so then all remaining input is returned.
    pub(super) fn bytes(&mut self) -> Result<&'a [u8], DataError> {
        let length = if self.is_raw {
            self.rest.len() as i64
        } else {
            self.long()?
        };
        self.take(
            length
                .try_into()
                .map_err(|_| invalid(format_args!("a length is {length}")))?,
        )
    }

    /// Reads a length-prefixed Avro string. Fails if it is not UTF-8.
    pub(super) fn string(&mut self) -> Result<&'a str, DataError> {
        str::from_utf8(self.bytes()?).map_err(|_| invalid("a string is not UTF-8"))
    }

    /// Reads an Avro enum's index, and returns that entry of `symbols`.
    pub(super) fn symbol<'s>(&mut self, symbols: &'s [String]) -> Result<&'s str, DataError> {
        let symbol = &symbols[self.index(symbols.len(), "symbols")?];
        self.budget.spend_text(symbol).map(|()| symbol.as_str())
    }

    /// Reads the index of a union's member.
    pub(super) fn member(&mut self, members: &[NodeId]) -> Result<usize, DataError> {
        self.index(members.len(), "members of a union")
    }

    /// Reads an Avro enum or union index, and checks that it is below `count`. `of` says what is
    /// indexed, for the error message.
    fn index(&mut self, count: usize, of: &str) -> Result<usize, DataError> {
        let index = self.long()?;
        let valid = usize::try_from(index).ok().filter(|index| *index < count);
        valid.ok_or_else(|| invalid(format_args!("{index} is no index among {count} {of}")))
    }

    /// Tells whether the Avro array or map being read has another item, reading the next block's
    /// header if needed. `left` counts the items left in the current block, and must start at 0.
    pub(super) fn has_item(&mut self, left: &mut u64) -> Result<bool, DataError> {
        if *left == 0 {
            let count = self.long()?;
            if count < 0 {
                self.long()?;
            }
            *left = count.unsigned_abs();
        }
        Ok(left.checked_sub(1).map(|rest| *left = rest).is_some())
    }
}

/// Builds the error for Avro data that ends in the middle of a value.
fn too_short() -> DataError {
    invalid("it ends too soon")
}

/// Builds the error for a record that is not valid Avro for its schema.
fn invalid(reason: impl std::fmt::Display) -> DataError {
    DataError::new(format_args!(
        "the record is not Avro of this schema: {reason}"
    ))
}

/// Strips the length prefix from an encoded `bytes` value.
pub(in crate::codec) fn without_length(datum: &[u8]) -> Result<&[u8], DataError> {
    Input::from_datum(datum).bytes()
}

/// Appends a count, length or index as an Avro `long`, which is a zigzag varint.
pub(super) fn write_count(out: &mut Vec<u8>, count: usize) {
    varint::write_signed(out, count as i64);
}

/// Appends an Avro `bytes` value: its length, then the bytes.
pub(super) fn write_bytes(out: &mut Vec<u8>, bytes: &[u8]) {
    write_count(out, bytes.len());
    out.extend_from_slice(bytes);
}

/// Writes the items of an array or a map as one block.
pub(super) fn write_items<T>(
    out: &mut Vec<u8>,
    items: impl ExactSizeIterator<Item = T>,
    mut write: impl FnMut(&mut Vec<u8>, T) -> Result<(), DataError>,
) -> Result<(), DataError> {
    if items.len() > 0 {
        write_count(out, items.len());
    }
    for item in items {
        write(out, item)?;
    }
    out.push(0);
    Ok(())
}
