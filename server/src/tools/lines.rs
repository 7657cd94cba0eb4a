//! The lines of a tool's standard input, which end as in Java: with LF, CR or both.

use std::io::BufRead;

/// An iterator over lines without their endings. A line beyond the limit is `None`, and is skipped
/// without being held.
pub(super) struct Lines<R> {
    input: R,
    bytes_max: usize,
    /// Whether the last line ended with CR, so that an LF belongs to it.
    is_after_return: bool,
    /// Whether the input is within a line that was too long.
    is_skipping: bool,
}

impl<R: BufRead> Lines<R> {
    pub(super) fn new(input: R, bytes_max: usize) -> Self {
        Self {
            input,
            bytes_max,
            is_after_return: false,
            is_skipping: false,
        }
    }
}

impl<R: BufRead> Iterator for Lines<R> {
    type Item = Option<Vec<u8>>;

    fn next(&mut self) -> Option<Self::Item> {
        let mut line = Vec::new();
        while let Ok(buffer @ [first, ..]) = self.input.fill_buf() {
            if std::mem::take(&mut self.is_after_return) && *first == b'\n' {
                self.input.consume(1);
                continue;
            }

            let end = memchr::memchr2(b'\n', b'\r', buffer);
            let length = end.unwrap_or(buffer.len());
            let is_too_long = !self.is_skipping && line.len() + length > self.bytes_max;
            let is_kept = !self.is_skipping && !is_too_long;
            if is_kept {
                line.extend_from_slice(&buffer[..length]);
            }
            self.is_skipping = !is_kept && end.is_none();
            self.is_after_return = buffer.get(length) == Some(&b'\r');
            self.input.consume(length + usize::from(end.is_some()));

            if is_too_long {
                return Some(None);
            } else if is_kept && end.is_some() {
                return Some(Some(line));
            }
        }
        (!line.is_empty()).then_some(Some(line))
    }
}

#[cfg(test)]
mod tests {
    use std::io::BufReader;

    use super::*;

    #[test]
    fn lines_end_as_in_java_and_a_long_one_is_skipped() {
        for (input, expected) in [
            ("a\n", "a"),
            ("a\r\n", "a"),
            ("a\rb\r", "a|b"),
            ("\n\n", "|"),
            ("a\r\r\nb", "a||b"),
            ("abcd\r\nabcde\r\nb\nabcdefghi", "abcd|LONG|b|LONG"),
        ] {
            for capacity in [1, 3, 100] {
                let lines = Lines::new(BufReader::with_capacity(capacity, input.as_bytes()), 4);
                let lines = Vec::from_iter(lines.map(|line| line.unwrap_or(b"LONG".into())));
                assert_eq!(lines.join(&b'|'), expected.as_bytes(), "{input:?}");
            }
        }
    }
}
