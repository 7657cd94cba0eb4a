//! As much of DER as certificates and key stores need.

pub const BOOLEAN: u8 = 0x01;
pub const INTEGER: u8 = 0x02;
pub const BIT_STRING: u8 = 0x03;
pub const OCTET_STRING: u8 = 0x04;
const OID: u8 = 0x06;
pub const SEQUENCE: u8 = 0x30;
pub const SET: u8 = 0x31;
/// `[0] EXPLICIT`
pub const FIRST: u8 = 0xa0;
/// `[1] EXPLICIT`
pub const SECOND: u8 = 0xa1;

/// Writes a value of at most 255 bytes.
pub fn short(tag: u8, contents: &[u8]) -> Option<Vec<u8>> {
    let length = u8::try_from(contents.len()).ok()?;
    let head: &[u8] = if length < 0x80 { &[tag, length] } else { &[tag, 0x81, length] };
    Some([head, contents].concat())
}

/// Values that are not read yet.
#[derive(Clone, Copy, Debug, Default)]
pub struct Der<'a>(pub &'a [u8]);

impl<'a> Der<'a> {
    /// The next value's tag and contents.
    pub fn any(&mut self) -> Option<(u8, Self)> {
        let ([tag, short], rest) = self.0.split_first_chunk()?;
        let (length, rest) = match short {
            0..=0x7f => (usize::from(*short), rest),
            0x81..=0x84 => {
                let (long, rest) = rest.split_at_checked(usize::from(short & 0x7f))?;
                (long.iter().fold(0, |length, byte| length << 8 | usize::from(*byte)), rest)
            }
            _ => return None,
        };
        let (contents, rest) = rest.split_at_checked(length)?;
        self.0 = rest;
        Some((*tag, Self(contents)))
    }

    /// The contents of the next value, if it has this tag. If not, nothing is read.
    pub fn take(&mut self, tag: u8) -> Option<Self> {
        self.0.first().filter(|first| **first == tag)?;
        self.any().map(|(_, contents)| contents)
    }

    /// The next value with its tag and length.
    pub fn whole(&mut self) -> Option<&'a [u8]> {
        let all = self.0;
        self.any()?;
        all.get(..all.len() - self.0.len())
    }

    /// The tag and contents of each value that is left.
    pub fn all(mut self) -> impl Iterator<Item = (u8, Self)> {
        std::iter::from_fn(move || self.any())
    }

    pub fn number(&mut self) -> Option<u32> {
        let bytes = self.take(INTEGER)?.0.iter();
        bytes.copied().try_fold(0_u32, |number, byte| Some(number.checked_mul(256)? | u32::from(byte)))
    }

    /// An object identifier, as `2.5.4.3`.
    pub fn oid(&mut self) -> Option<String> {
        let (mut arcs, mut arc) = (Vec::new(), 0_u128);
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

    /// A sequence that begins with an object identifier: that, and the rest of it.
    pub fn identified(&mut self) -> Option<(String, Self)> {
        let mut sequence = self.take(SEQUENCE)?;
        Some((sequence.oid()?, sequence))
    }

    /// A bit string of whole bytes.
    pub fn bits(&mut self) -> Option<&'a [u8]> {
        self.take(BIT_STRING)?.0.strip_prefix(&[0])
    }
}
