//! The record payloads of a performance test.

use bytes::Bytes;
use ottla_base::rng::Rng;
use ottla_pattern::JavaPattern;

/// The way in which a load test generates record values: random letters, a random choice from a
/// list, or the record's number.
#[derive(Clone, Debug)]
pub(crate) enum Payload {
    /// This many random capital letters.
    Random(usize),
    /// A random choice among these values.
    OneOf(Vec<Bytes>),
    /// The number of the record.
    Monotonic,
}

impl Payload {
    /// Splits a file at a regular expression, as `java.util.Scanner` does. Bytes that are no text
    /// stay in their payload. Returns `None` if the expression is invalid or matching fails.
    pub(crate) fn split(file: &[u8], delimiter: &str) -> Option<Vec<Bytes>> {
        let delimiter = JavaPattern::new(delimiter).ok()?;
        let mut parts = Vec::new();
        let mut start = 0;
        let mut chunk_start = 0;
        for chunk in file.utf8_chunks() {
            for found in delimiter.find_all(chunk.valid()).ok()? {
                if chunk_start + found.start > 0 {
                    parts.push(file.get(start..chunk_start + found.start)?);
                }
                start = chunk_start + found.end;
            }
            chunk_start += chunk.valid().len() + chunk.invalid().len();
        }

        parts.extend(file.get(start..).filter(|last| !last.is_empty()));
        Some(parts.into_iter().map(Bytes::copy_from_slice).collect())
    }

    /// Returns the value for the record with this number.
    pub(crate) fn value(&self, record: u64, rng: &mut Rng) -> Bytes {
        match self {
            Self::Random(size) => letters(*size, rng),
            Self::OneOf(payloads) => {
                let at = usize::try_from(rng.below(payloads.len() as u64)).unwrap_or(0);
                payloads.get(at).cloned().unwrap_or_default()
            }
            Self::Monotonic => record.to_string().into(),
        }
    }
}

/// Generates random capital letters.
fn letters(size: usize, rng: &mut Rng) -> Bytes {
    const LETTERS: u16 = 26;
    let mut value = Vec::with_capacity(size);
    while value.len() < size {
        let eight = rng.next_u64().to_le_bytes();
        let letters = eight.map(|byte| b'A' + ((u16::from(byte) * LETTERS) >> 8) as u8);
        value.extend_from_slice(
            letters
                .get(..letters.len().min(size - value.len()))
                .unwrap_or_default(),
        );
    }
    value.into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn payloads_are_split_as_a_scanner_does() {
        let split = |text: &str, delimiter| -> Vec<String> {
            let parts = Payload::split(text.as_bytes(), delimiter).unwrap();
            parts
                .iter()
                .map(|part| String::from_utf8_lossy(part).into_owned())
                .collect()
        };
        assert_eq!(split("a\nb\n\nc\n", "\n"), ["a", "b", "", "c"]);
        assert_eq!(split(",a;b", "[,;]"), ["a", "b"]);
        assert_eq!(Payload::split(b"a", "("), None);
        let korean = Payload::split(b"\xc7\xd1\n\xb1\xdb\n", "\n").unwrap();
        assert_eq!(korean, [&b"\xc7\xd1"[..], b"\xb1\xdb"]);
    }

    #[test]
    fn random_values_are_capital_letters_of_the_size() {
        let value = Payload::Random(100).value(0, &mut Rng::from_seed(1));
        assert!(
            value.len() == 100 && value.iter().all(u8::is_ascii_uppercase),
            "{value:?}"
        );
    }
}
