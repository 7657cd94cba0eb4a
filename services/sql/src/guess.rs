//! The lines of `PRINT`: records in whatever format they seem to have.

use ottla_client::ConsumerRecord;

use crate::printer::shown;
use crate::{Type, Value, values};

const NO_DATA: &str = "unknown, no data so far";
/// The bounds of a window, as opposed to other bytes at the end of a key: 2001 to 2286.
const PLAUSIBLE_MS: std::ops::Range<i64> = 1_000_000_000_000..10_000_000_000_000;

/// The name of a format, and bytes of it as text.
type Guess = (&'static str, String);

/// A formatter for `PRINT` that guesses the format of each key and value, and announces the format
/// whenever it changes.
#[derive(Clone, Debug, Default)]
pub struct Guesser {
    formats: [Option<String>; 2],
}

impl Guesser {
    /// Formats a record for SQL's `PRINT`, guessing the formats of its key and value, and appends
    /// the text to `lines`. The callback `registered` decodes bytes that carry a schema registry
    /// id.
    pub fn add(
        &mut self,
        record: &ConsumerRecord,
        lines: &mut Vec<String>,
        mut registered: impl FnMut(&[u8]) -> Option<Guess>,
    ) {
        self.add_by_part(record, lines, |bytes, _| registered(bytes));
    }

    /// Formats a record for SQL's `PRINT`, and appends the text to `lines`. A key or value that
    /// carries a schema registry id is decoded by calling `decode(bytes, is_key)`.
    pub fn add_by_part(
        &mut self,
        record: &ConsumerRecord,
        lines: &mut Vec<String>,
        mut decode: impl FnMut(&[u8], bool) -> Option<Guess>,
    ) {
        let mut texts = [String::from("<null>"), String::from("<null>")];
        for (index, (label, bytes)) in [("Key", &record.key), ("Value", &record.value)]
            .into_iter()
            .enumerate()
        {
            let mut format = self.formats[index]
                .clone()
                .unwrap_or_else(|| NO_DATA.into());
            if let Some(bytes) = bytes {
                (format, texts[index]) =
                    guess(bytes, index == 0, |bytes| decode(bytes, index == 0));
            }
            if self.formats[index].as_ref() != Some(&format) {
                lines.push(format!("{label} format: {format}"));
                self.formats[index] = Some(format);
            }
        }

        let time = values::text(&Value::Timestamp(record.timestamp), &Type::Timestamp)
            .replace('-', "/")
            .replace('T', " ");
        let [key, value] = texts.each_ref().map(|text| shown(text));
        lines.push(format!(
            "rowtime: {time} Z, key: {key}, value: {value}, partition: {}",
            record.partition
        ));
    }
}

/// Guesses the format of a record's key or value, and returns the format's name and the decoded
/// text. `registered` decodes bytes with the schema registry, and is tried first. A windowed key's
/// text includes the window's bounds.
fn guess(
    bytes: &[u8],
    is_key: bool,
    registered: impl FnOnce(&[u8]) -> Option<Guess>,
) -> (String, String) {
    let unwindowed = if is_key {
        split_windowed_key(bytes)
    } else {
        None
    };
    let (bytes, window) = unwindowed.map_or((bytes, None), |(key, kind, bounds)| {
        (key, Some((kind, bounds)))
    });
    let (format, text) = registered(bytes).unwrap_or_else(|| guess_schemaless(bytes));
    match window {
        Some((kind, bounds)) => (format!("{kind}({format})"), format!("[{text}@{bounds}]")),
        None => (format.to_owned(), text),
    }
}

/// Guesses whether `key` is a Kafka Streams windowed key, by whether it ends in plausible
/// timestamps. If so, returns the inner key, the kind of window, and its bounds as `start/end`.
fn split_windowed_key(key: &[u8]) -> Option<(&[u8], &'static str, String)> {
    fn time(key: &[u8]) -> Option<(&[u8], i64)> {
        let (rest, ms) = key.split_last_chunk()?;
        Some((rest, i64::from_be_bytes(*ms)))
            .filter(|(rest, ms)| !rest.is_empty() && PLAUSIBLE_MS.contains(ms))
    }
    let (rest, start) = time(key)?;
    Some(match time(rest) {
        Some((rest, end)) => (rest, "SESSION", format!("{start}/{end}")),
        None => (rest, "TUMBLING or HOPPING", format!("{start}/-")),
    })
}

/// Guesses the serialisation format of a key or value that has no registered schema. Returns the
/// format's name, such as `KAFKA_INT`, and the bytes rendered as text.
fn guess_schemaless(bytes: &[u8]) -> Guess {
    let is_text = |text: &&str| !text.contains(|letter| matches!(letter, '\0'..='\u{8}'));
    match (
        str::from_utf8(bytes).ok().filter(is_text),
        bytes.try_into(),
        bytes.try_into(),
    ) {
        (Some(text), ..) if serde_json::from_str::<serde::de::IgnoredAny>(text).is_ok() => {
            ("JSON or KAFKA_STRING", text.to_owned())
        }
        (Some(text), ..) => ("KAFKA_STRING", text.to_owned()),
        (_, Ok(int), _) => ("KAFKA_INT", i32::from_be_bytes(int).to_string()),
        (_, _, Ok(long)) => (
            "KAFKA_BIGINT or KAFKA_DOUBLE",
            i64::from_be_bytes(long).to_string(),
        ),
        _ => ("bytes of no known format", bytes.escape_ascii().to_string()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn formats_are_guessed_from_the_bytes() {
        let guess = |bytes: &[u8]| {
            let (format, text) = guess(bytes, true, |_| None);
            format!("{format}: {text}")
        };
        let ms = 1_700_000_000_000_i64.to_be_bytes();
        assert_eq!(
            guess(r#"{"a":"김"}"#.as_bytes()),
            r#"JSON or KAFKA_STRING: {"a":"김"}"#
        );
        assert_eq!(guess(&7_i32.to_be_bytes()), "KAFKA_INT: 7");
        assert_eq!(guess(&ms), "KAFKA_BIGINT or KAFKA_DOUBLE: 1700000000000");
        assert_eq!(
            guess(&[b"kim", &ms[..]].concat()),
            "TUMBLING or HOPPING(KAFKA_STRING): [kim@1700000000000/-]"
        );
        assert_eq!(guess(b"\xff\x00a"), r"bytes of no known format: \xff\x00a");
    }
}
