//! A reader for the DER in certificates and key stores. It also reads the BER that Bouncy Castle
//! writes: indefinite lengths, and octet strings in pieces.

pub(crate) const BOOLEAN: u8 = 0x01;
pub(crate) const INTEGER: u8 = 0x02;
pub(crate) const BIT_STRING: u8 = 0x03;
pub(crate) const OCTET_STRING: u8 = 0x04;
pub(crate) const OID: u8 = 0x06;
pub(crate) const SEQUENCE: u8 = 0x30;
pub(crate) const SET: u8 = 0x31;
/// `[0] EXPLICIT`
pub(crate) const FIRST: u8 = 0xa0;
/// `[1] EXPLICIT`
pub(crate) const SECOND: u8 = 0xa1;
/// The bit of a tag that says that its contents are values again.
const CONSTRUCTED: u8 = 0x20;
/// How deep an octet string may be made of others.
const NESTING_MAX: usize = 8;

/// A cursor over DER values that are not read yet.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Der<'a>(pub &'a [u8]);

impl<'a> Der<'a> {
    /// Reads the next ASN.1 value, whatever its type. Returns its tag and a reader over its
    /// contents.
    pub(crate) fn any(&mut self) -> Option<(u8, Self)> {
        let (tag, length, rest) = header(self.0)?;
        let (contents, rest) = match length {
            Some(length) => rest.split_at_checked(length)?,
            None => split_at_end_marker(rest)?,
        };
        self.0 = rest;
        Some((tag, Self(contents)))
    }

    /// Reads the contents of the next value, if it has this tag. If not, nothing is read.
    pub(crate) fn take(&mut self, tag: u8) -> Option<Self> {
        self.0.first().filter(|first| **first == tag)?;
        self.any().map(|(_, contents)| contents)
    }

    /// Reads the next value, and returns its whole encoding, including the tag and length.
    pub(crate) fn whole(&mut self) -> Option<&'a [u8]> {
        let all = self.0;
        self.any()?;
        all.get(..all.len() - self.0.len())
    }

    /// Iterates over the tag and contents of each value that is left.
    pub(crate) fn all(mut self) -> impl Iterator<Item = (u8, Self)> {
        std::iter::from_fn(move || self.any())
    }

    /// Reads the bytes of an octet string, whatever its tag.
    pub(crate) fn octets(&mut self) -> Option<Vec<u8>> {
        let mut bytes = Vec::new();
        self.append_octets(&mut bytes, NESTING_MAX).map(|()| bytes)
    }

    /// Reads an octet string into `bytes`, joining BER pieces nested up to `depth`; `None` if it is
    /// malformed or deeper.
    fn append_octets(&mut self, bytes: &mut Vec<u8>, depth: usize) -> Option<()> {
        let (tag, mut contents) = self.any()?;
        if tag & CONSTRUCTED == 0 {
            bytes.extend_from_slice(contents.0);
            return Some(());
        }
        while !contents.0.is_empty() {
            contents.append_octets(bytes, depth.checked_sub(1)?)?;
        }
        Some(())
    }

    /// Reads a DER integer of any size, and returns its big-endian bytes without leading zeros.
    pub(crate) fn magnitude(&mut self) -> Option<&'a [u8]> {
        self.take(INTEGER)
            .map(|integer| without_leading_zeros(integer.0))
    }

    /// Reads an `INTEGER` as unsigned; `None` if the next value is not one or exceeds `u32`.
    pub(crate) fn number(&mut self) -> Option<u32> {
        let bytes = self.take(INTEGER)?.0.iter();
        bytes.copied().try_fold(0_u32, |number, byte| {
            Some(number.checked_mul(256)? | u32::from(byte))
        })
    }

    /// Reads an ASN.1 object identifier, and returns it in dotted form, such as `2.5.4.3`.
    pub(crate) fn oid(&mut self) -> Option<String> {
        let mut arcs = Vec::new();
        let mut arc = 0_u128;
        for byte in self.take(OID)?.0 {
            arc = arc.checked_mul(128)? | u128::from(byte & 0x7f);
            if byte & 0x80 == 0 {
                if arcs.is_empty() {
                    let root = (arc / 40).min(2);
                    arcs.push(root.to_string());
                    arc -= root * 40;
                }
                arcs.push(std::mem::take(&mut arc).to_string());
            }
        }
        Some(arcs.join("."))
    }

    /// Reads a sequence that begins with an object identifier. Returns the identifier and the rest.
    pub(crate) fn identified(&mut self) -> Option<(String, Self)> {
        let mut sequence = self.take(SEQUENCE)?;
        Some((sequence.oid()?, sequence))
    }

    /// Applies `read` to each remaining value. Returns `None` if it fails for one.
    pub(crate) fn each<T>(
        mut self,
        mut read: impl FnMut(&mut Self) -> Option<T>,
    ) -> Option<Vec<T>> {
        std::iter::from_fn(|| (!self.0.is_empty()).then(|| read(&mut self))).collect()
    }

    /// Reads an ASN.1 `BIT STRING` as bytes. Returns `None` if the next value is of another type,
    /// or its length is not a multiple of eight bits.
    pub(crate) fn bits(&mut self) -> Option<&'a [u8]> {
        self.take(BIT_STRING)?.0.strip_prefix(&[0])
    }
}

pub(crate) fn without_leading_zeros(bytes: &[u8]) -> &[u8] {
    &bytes[bytes.iter().take_while(|byte| **byte == 0).count()..]
}

/// Parses the header of an ASN.1 value. Returns its tag, its length (`None` if indefinite) and the
/// bytes after the header.
fn header(bytes: &[u8]) -> Option<(u8, Option<usize>, &[u8])> {
    let (&[tag, short], rest) = bytes.split_first_chunk()?;
    match short {
        0..=0x7f => Some((tag, Some(usize::from(short)), rest)),
        0x80 if tag & CONSTRUCTED != 0 => Some((tag, None, rest)),
        0x81..=0x84 => {
            let (long, rest) = rest.split_at_checked(usize::from(short & 0x7f))?;
            Some((
                tag,
                Some(
                    long.iter()
                        .fold(0, |length, byte| length << 8 | usize::from(*byte)),
                ),
                rest,
            ))
        }
        _ => None,
    }
}

/// Finds the end of a BER value of indefinite length, which two zero bytes mark. Returns the
/// value's contents and the bytes after that marker. It does not recurse, so deep nesting cannot
/// overflow the stack.
fn split_at_end_marker(bytes: &[u8]) -> Option<(&[u8], &[u8])> {
    let mut rest = bytes;
    let mut depth = 0_usize;
    loop {
        let (tag, length, after) = header(rest)?;
        match (tag, length) {
            (0, Some(0)) if depth == 0 => return Some((&bytes[..bytes.len() - rest.len()], after)),
            (0, Some(0)) => depth -= 1,
            (_, None) => depth += 1,
            _ => {}
        }
        rest = after.get(length.unwrap_or(0)..)?;
    }
}

#[cfg(test)]
mod tests {
    use super::{Der, SEQUENCE};

    #[test]
    fn open_lengths_and_strings_in_pieces_are_read() {
        let mut bytes = Der(&[
            0x30, 0x80, 0x24, 0x80, 4, 2, 0, 0, 4, 1, 7, 0, 0, 0, 0, 2, 1, 5,
        ]);
        assert_eq!(bytes.take(SEQUENCE).unwrap().octets(), Some(vec![0, 0, 7]));
        assert_eq!(bytes.number(), Some(5));
        assert!(Der(&[0x30, 0x80, 2, 1, 5]).any().is_none());
    }

    #[test]
    fn deep_nesting_is_refused() {
        let bytes = [[0x24, 0x80].repeat(100_000), [0, 0].repeat(100_000)].concat();
        assert_eq!(Der(&bytes).octets(), None);
    }
}
