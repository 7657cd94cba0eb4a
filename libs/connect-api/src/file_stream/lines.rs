//! Cuts the bytes of a file that may still grow into lines, and counts them in bytes.

use std::borrow::Cow;
use std::io::{self, Read};

const READ_BYTES: usize = 64 << 10;

/// A file's encoding, from its byte order mark. A file without one is UTF-8.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Encoding {
    Utf8,
    Utf16Little,
    Utf16Big,
}

impl Encoding {
    /// With the length of the mark; `None` while the first bytes may still become a mark.
    pub(super) fn of(start: &[u8]) -> Option<(Self, u64)> {
        match start {
            [] | [0xef] | [0xef, 0xbb] | [0xff] | [0xfe] => None,
            [0xef, 0xbb, 0xbf, ..] => Some((Self::Utf8, 3)),
            [0xff, 0xfe, ..] => Some((Self::Utf16Little, 2)),
            [0xfe, 0xff, ..] => Some((Self::Utf16Big, 2)),
            _ => Some((Self::Utf8, 0)),
        }
    }

    fn width(self) -> usize {
        if self == Self::Utf8 { 1 } else { 2 }
    }

    fn unit(self, bytes: &[u8]) -> Option<u16> {
        match (self, bytes) {
            (Self::Utf8, &[byte, ..]) => Some(byte.into()),
            (Self::Utf16Little, &[low, high, ..]) | (Self::Utf16Big, &[high, low, ..]) => {
                Some(u16::from_be_bytes([high, low]))
            }
            _ => None,
        }
    }

    /// The position of the first CR or LF.
    fn line_end(self, bytes: &[u8]) -> Option<usize> {
        if self == Self::Utf8 {
            return memchr::memchr2(b'\n', b'\r', bytes);
        }
        bytes.chunks_exact(2).position(|pair| matches!(self.unit(pair), Some(LF | CR))).map(|index| index * 2)
    }

    /// As in Java, what is not of the encoding becomes U+FFFD.
    fn text(self, bytes: &[u8]) -> Cow<'_, str> {
        if self == Self::Utf8 {
            return std::str::from_utf8(bytes).map_or_else(|_| String::from_utf8_lossy(bytes), Cow::Borrowed);
        }
        let letters = char::decode_utf16(bytes.chunks_exact(2).filter_map(|pair| self.unit(pair)));
        letters.map(|letter| letter.unwrap_or(char::REPLACEMENT_CHARACTER)).collect()
    }
}

const LF: u16 = 0x0a;
const CR: u16 = 0x0d;

/// Lines end with LF, CR or CRLF. A last line without an end is not given yet.
pub(super) struct Lines {
    reader: Box<dyn Read>,
    encoding: Encoding,
    buffer: Vec<u8>,
    /// Where the next line begins in the buffer.
    start: usize,
    /// So many bytes of it are known to hold no end.
    searched: usize,
    /// Where it begins in the file.
    position: u64,
}

impl Lines {
    /// `reader` stands at `position`.
    pub(super) fn new(reader: Box<dyn Read>, encoding: Encoding, position: u64) -> Self {
        Self { reader, encoding, buffer: Vec::new(), start: 0, searched: 0, position }
    }

    /// The byte behind the last line that was given.
    pub(super) fn position(&self) -> u64 {
        self.position
    }

    /// The bytes that were read and are in no line yet.
    pub(super) fn unfinished_bytes(&self) -> usize {
        self.buffer.len() - self.start
    }

    /// The next line of what has been read.
    pub(super) fn next(&mut self) -> Option<Cow<'_, str>> {
        let (encoding, width, rest) = (self.encoding, self.encoding.width(), &self.buffer[self.start..]);
        let Some(found) = encoding.line_end(&rest[self.searched..]) else {
            self.searched = rest.len() - rest.len() % width;
            return None;
        };
        self.searched += found;
        let end = self.searched;
        // A CR at the end of the file may yet get its LF.
        let is_pair = encoding.unit(&rest[end..]) == Some(CR) && encoding.unit(&rest[end + width..])? == LF;
        let length = end + if is_pair { 2 * width } else { width };
        (self.start, self.searched) = (self.start + length, 0);
        self.position += length as u64;
        Some(encoding.text(&rest[..end]))
    }

    /// Reads more, and returns whether there was more.
    pub(super) fn fill(&mut self) -> io::Result<bool> {
        self.buffer.drain(..std::mem::take(&mut self.start));
        let kept = self.buffer.len();
        self.buffer.resize(kept + READ_BYTES, 0);
        let count = self.reader.read(&mut self.buffer[kept..]);
        self.buffer.truncate(kept + count.as_ref().unwrap_or(&0));
        Ok(count? > 0)
    }
}
