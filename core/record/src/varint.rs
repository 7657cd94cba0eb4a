//! The numbers inside a record: zig-zag varints, least significant group first, and a cursor that
//! cannot run over.

/// The most bytes that a varint of 32 bits takes.
const VARINT_BYTES_MAX: u32 = 5;
/// The most bytes that a varint of 64 bits takes.
const VARLONG_BYTES_MAX: u32 = 10;

/// A cursor over borrowed bytes. Every read returns `None` when the bytes end or a number is too
/// long.
#[derive(Clone, Copy, Debug)]
pub(super) struct Cursor<'a> {
    rest: &'a [u8],
}

impl<'a> Cursor<'a> {
    pub(crate) fn new(bytes: &'a [u8]) -> Self {
        Self { rest: bytes }
    }

    /// Returns the bytes that have not been read yet.
    pub(crate) fn rest(&self) -> &'a [u8] {
        self.rest
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.rest.is_empty()
    }

    pub(crate) fn take(&mut self, length: usize) -> Option<&'a [u8]> {
        let (taken, rest) = self.rest.split_at_checked(length)?;
        self.rest = rest;
        Some(taken)
    }

    /// Reads the next `N` bytes, or returns `None` if fewer remain.
    pub(crate) fn array<const N: usize>(&mut self) -> Option<[u8; N]> {
        let (taken, rest) = self.rest.split_first_chunk::<N>()?;
        self.rest = rest;
        Some(*taken)
    }

    #[inline]
    pub(crate) fn byte(&mut self) -> Option<u8> {
        let (&byte, rest) = self.rest.split_first()?;
        self.rest = rest;
        Some(byte)
    }

    /// Reads a varint length; `None` if it is negative or exceeds the remaining bytes.
    #[inline]
    pub(crate) fn length(&mut self) -> Option<usize> {
        usize::try_from(self.varint()?)
            .ok()
            .filter(|&length| length <= self.rest.len())
    }

    /// Reads a varint length and that many bytes. A negative length gives `Some(None)`, for null.
    #[inline(always)]
    #[allow(
        clippy::inline_always,
        reason = "a call would keep the cursor in memory"
    )]
    pub(crate) fn nullable_bytes(&mut self) -> Option<Option<&'a [u8]>> {
        match usize::try_from(self.varint()?) {
            Ok(length) => Some(Some(self.take(length)?)),
            Err(_) => Some(None),
        }
    }

    /// Reads a zigzag-encoded 32-bit varint.
    #[inline]
    pub(crate) fn varint(&mut self) -> Option<i32> {
        let value = self.unsigned(VARINT_BYTES_MAX)? as u32;
        Some((value >> 1) as i32 ^ ((value & 1) as i32).wrapping_neg())
    }

    /// Reads a zigzag-encoded variable-length `i64`. Returns `None` if it is truncated or too long.
    #[inline]
    pub(crate) fn varlong(&mut self) -> Option<i64> {
        let value = self.unsigned(VARLONG_BYTES_MAX)?;
        Some((value >> 1) as i64 ^ ((value & 1) as i64).wrapping_neg())
    }

    /// Reads an unsigned varint of at most `bytes_max` bytes.
    #[inline]
    fn unsigned(&mut self, bytes_max: u32) -> Option<u64> {
        // Nearly all numbers of a record have one or two bytes.
        let (value, rest) = match *self.rest {
            [only @ ..0x80, ref rest @ ..] => (only.into(), rest),
            [low, high @ ..0x80, ref rest @ ..] => {
                (u64::from(low & 0x7f) | u64::from(high) << 7, rest)
            }
            _ => return self.long_unsigned(bytes_max),
        };
        self.rest = rest;
        Some(value)
    }

    #[inline]
    fn long_unsigned(&mut self, bytes_max: u32) -> Option<u64> {
        let mut value = 0u64;
        for group in 0..bytes_max {
            let byte = self.byte()?;
            value |= u64::from(byte & 0x7f) << group.wrapping_mul(7);
            if byte & 0x80 == 0 {
                return Some(value);
            }
        }
        None
    }
}

/// Appends `value` as a zigzag-encoded varint.
pub(super) fn put_varint(into: &mut Vec<u8>, value: i32) {
    put_unsigned(
        into,
        u64::from((value.wrapping_shl(1) ^ (value >> 31)) as u32),
    );
}

pub(super) fn put_varlong(into: &mut Vec<u8>, value: i64) {
    put_unsigned(into, (value.wrapping_shl(1) ^ (value >> 63)) as u64);
}

/// Writes a varint length and the bytes; the length is -1 for null.
pub(super) fn put_nullable_bytes(into: &mut Vec<u8>, bytes: Option<&[u8]>) {
    match bytes {
        Some(bytes) => {
            put_varint(into, length_i32(bytes));
            into.extend_from_slice(bytes);
        }
        None => put_varint(into, -1),
    }
}

pub(super) fn varint_len(value: i32) -> usize {
    unsigned_len(u64::from((value.wrapping_shl(1) ^ (value >> 31)) as u32))
}

pub(super) fn varlong_len(value: i64) -> usize {
    unsigned_len((value.wrapping_shl(1) ^ (value >> 63)) as u64)
}

/// Returns the encoded size of `bytes`, including the varint length prefix. A null takes one byte.
pub(super) fn nullable_bytes_len(bytes: Option<&[u8]>) -> usize {
    bytes.map_or(1, |bytes| {
        varint_len(length_i32(bytes)).saturating_add(bytes.len())
    })
}

/// Returns the length, capped at `i32::MAX`. A batch with anything that large is refused for its
/// size anyway.
pub(super) fn length_i32(bytes: &[u8]) -> i32 {
    i32::try_from(bytes.len()).unwrap_or(i32::MAX)
}

/// Appends `value` as an unsigned varint, without zigzag encoding.
fn put_unsigned(into: &mut Vec<u8>, mut value: u64) {
    while value >= 0x80 {
        into.push(value as u8 | 0x80);
        value >>= 7;
    }
    into.push(value as u8);
}

/// Returns the number of bytes that `value` takes as an unsigned varint.
fn unsigned_len(value: u64) -> usize {
    let bits = u64::BITS.saturating_sub(value.leading_zeros()).max(1);
    bits.div_ceil(7) as usize
}

#[cfg(test)]
#[allow(clippy::arithmetic_side_effects)]
mod tests {
    use super::*;

    #[test]
    fn numbers_come_back_and_are_as_long_as_announced() {
        let mut values: Vec<i64> = (0..64)
            .flat_map(|bit| [1i64 << bit, !(1i64 << bit), (1i64 << bit).wrapping_sub(1)])
            .collect();
        values.extend([
            0,
            -1,
            i64::MIN,
            i64::MAX,
            i64::from(i32::MIN),
            i64::from(i32::MAX),
        ]);

        for value in values {
            let mut bytes = Vec::new();
            put_varlong(&mut bytes, value);
            assert_eq!(
                (Cursor::new(&bytes).varlong(), bytes.len()),
                (Some(value), varlong_len(value))
            );

            let value = value as i32;
            bytes.clear();
            put_varint(&mut bytes, value);
            assert_eq!(
                (Cursor::new(&bytes).varint(), bytes.len()),
                (Some(value), varint_len(value))
            );
        }
    }

    #[test]
    fn a_number_that_never_ends_is_none() {
        assert_eq!(Cursor::new(&[0xff; 5]).varint(), None);
        assert_eq!(Cursor::new(&[0xff; 10]).varlong(), None);
        assert_eq!(Cursor::new(&[0x80, 0x80]).varlong(), None);
        assert_eq!(Cursor::new(&[]).varint(), None);
    }
}
