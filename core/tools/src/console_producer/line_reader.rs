//! Parses a line into a record, as Kafka's `LineMessageReader` does.

use bstr::ByteSlice as _;
use bytes::Bytes;
use ottla_client::ProducerRecord;
use ottla_protocol::Str;

use crate::client_config::Properties;

/// Splits lines into headers, key and value.
#[derive(Clone, Debug)]
pub(crate) struct LineReader {
    topic: Str,
    /// The separator between key and value, if `parse.key` is set.
    key_separator: Option<String>,
    headers: Option<HeaderSeparators>,
    ignore_error: bool,
    null_marker: Option<String>,
    line_number: u64,
}

/// The separators of the record headers in a console producer's input line: between key and value,
/// between headers, and after the last header.
#[derive(Clone, Debug)]
struct HeaderSeparators {
    /// Between the headers and the rest of the line.
    delimiter: String,
    /// Between headers.
    separator: String,
    /// Between a header's key and its value.
    key_separator: String,
}

impl LineReader {
    /// Creates a reader with the properties of `--reader-property`.
    pub(crate) fn new(topic: &str, properties: &Properties) -> Result<Self, String> {
        let given = |key: &str, default: &str| properties.get(key).unwrap_or(default).to_owned();
        let is_set = |key: &str| {
            properties
                .get(key)
                .is_some_and(|value| value.trim().eq_ignore_ascii_case("true"))
        };
        let key_separator = given("key.separator", "\t");
        let headers = HeaderSeparators {
            delimiter: given("headers.delimiter", "\t"),
            separator: given("headers.separator", ","),
            key_separator: given("headers.key.separator", ":"),
        };
        if headers.delimiter == headers.separator {
            return Err("headers.delimiter and headers.separator may not be equal".into());
        }

        if headers.delimiter == headers.key_separator {
            return Err("headers.delimiter and headers.key.separator may not be equal".into());
        }
        if headers.separator == headers.key_separator {
            return Err("headers.separator and headers.key.separator may not be equal".into());
        }

        let null_marker = properties.get("null.marker").map(str::to_owned);
        if let Some(marker) = &null_marker {
            let clashing = [
                ("key.separator", &key_separator),
                ("headers.delimiter", &headers.delimiter),
                ("headers.separator", &headers.separator),
                ("headers.key.separator", &headers.key_separator),
            ];
            if let Some((name, _)) = clashing
                .into_iter()
                .find(|(_, separator)| *separator == marker)
            {
                return Err(format!("null.marker and {name} may not be equal"));
            }
        }

        Ok(Self {
            topic: topic.into(),
            key_separator: is_set("parse.key").then_some(key_separator),
            headers: is_set("parse.headers").then_some(headers),
            ignore_error: is_set("ignore.error"),
            null_marker,
            line_number: 0,
        })
    }

    /// Parses the next line into a record.
    pub(crate) fn read(&mut self, line: impl AsRef<[u8]>) -> Result<ProducerRecord, String> {
        self.line_number += 1;
        let mut rest = line.as_ref();
        let mut headers = Vec::new();
        if let Some(separators) = &self.headers {
            let (head, after) = self.split(rest, &separators.delimiter, "headers delimiter")?;
            if let Some(head) = head.filter(|head| !self.is_null(head)) {
                headers = self.headers(head, separators)?;
            }
            rest = after;
        }

        let mut key = None;
        if let Some(separator) = &self.key_separator {
            let (before, after) = self.split(rest, separator, "key separator")?;
            key = before.and_then(|before| self.bytes(before));
            rest = after;
        }

        let value = self.bytes(rest);
        Ok(ProducerRecord {
            topic: self.topic.clone(),
            key,
            value,
            headers,
            ..ProducerRecord::default()
        })
    }

    /// Splits `text` into the parts before and after the first `separator`. A missing separator is
    /// an error, whose message calls it `what`. With `ignore.error`, the result is `(None, text)`
    /// instead.
    fn split<'l>(
        &self,
        text: &'l [u8],
        separator: &str,
        what: &str,
    ) -> Result<(Option<&'l [u8]>, &'l [u8]), String> {
        match text.split_once_str(separator) {
            Some((before, after)) => Ok((Some(before), after)),
            None if self.ignore_error => Ok((None, text)),
            None => Err(format!(
                "No {what} found on line number {}: '{}'",
                self.line_number,
                text.as_bstr()
            )),
        }
    }

    /// Parses the headers part of a line into keys and values.
    fn headers(
        &self,
        text: &[u8],
        separators: &HeaderSeparators,
    ) -> Result<Vec<(Bytes, Option<Bytes>)>, String> {
        let mut headers = Vec::new();
        for pair in text.split_str(&separators.separator) {
            let (key, value) = match pair.split_once_str(&separators.key_separator) {
                Some((key, value)) => (key, self.bytes(value)),
                None if self.ignore_error => (pair, None),
                None => {
                    let line = self.line_number;
                    let pair = pair.as_bstr();
                    return Err(format!(
                        "No header key separator found in pair '{pair}' on line number {line}"
                    ));
                }
            };
            if self.is_null(key) {
                let key = key.as_bstr();
                return Err(format!(
                    "Header keys should not be equal to the null marker '{key}'"
                ));
            }
            headers.push((Bytes::copy_from_slice(key), value));
        }
        Ok(headers)
    }

    /// Tells whether the text equals the configured `null.marker`.
    fn is_null(&self, text: &[u8]) -> bool {
        self.null_marker
            .as_ref()
            .is_some_and(|marker| marker.as_bytes() == text)
    }

    /// Converts a part of a line to bytes, or to `None` if it is the null marker.
    fn bytes(&self, part: &[u8]) -> Option<Bytes> {
        (!self.is_null(part)).then(|| Bytes::copy_from_slice(part))
    }

    /// Returns the number of the last line read, counted from 1.
    pub(crate) fn line_number(&self) -> u64 {
        self.line_number
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn reader(properties: &[(&str, &str)]) -> LineReader {
        let mut given = Properties::default();
        for (key, value) in properties {
            given.set(key, Some(value));
        }
        LineReader::new("t", &given).unwrap()
    }

    #[test]
    fn bytes_stay_bytes() {
        let mut reader = reader(&[("parse.key", "true"), ("parse.headers", "true")]);
        let record = reader
            .read(b"h\xb0:\xff\t\xc7\xd1\t\x00\xfe\x80 end")
            .unwrap();
        assert_eq!(
            record.headers,
            [(Bytes::from(&b"h\xb0"[..]), Some(Bytes::from(&b"\xff"[..])))]
        );
        assert_eq!(record.key.as_deref(), Some(&b"\xc7\xd1"[..]));
        assert_eq!(record.value.as_deref(), Some(&b"\x00\xfe\x80 end"[..]));
    }

    fn as_text(bytes: &Option<Bytes>) -> Option<&str> {
        bytes
            .as_ref()
            .map(|bytes| std::str::from_utf8(bytes).unwrap())
    }

    #[test]
    fn a_line_is_a_value() {
        let record = reader(&[]).read("k\tv").unwrap();
        assert_eq!(
            (as_text(&record.key), as_text(&record.value)),
            (None, Some("k\tv"))
        );
    }

    #[test]
    fn keys_end_at_the_first_separator() {
        let mut reader = reader(&[("parse.key", "true"), ("key.separator", "::")]);
        let record = reader.read("k::v::w").unwrap();
        assert_eq!(
            (as_text(&record.key), as_text(&record.value)),
            (Some("k"), Some("v::w"))
        );
        assert_eq!(
            reader.read("none").unwrap_err(),
            "No key separator found on line number 2: 'none'"
        );
    }

    #[test]
    fn errors_may_be_ignored() {
        let mut reader = reader(&[("parse.key", "true"), ("ignore.error", "true")]);
        let record = reader.read("none").unwrap();
        assert_eq!(
            (as_text(&record.key), as_text(&record.value)),
            (None, Some("none"))
        );
    }

    #[test]
    fn headers_come_first_and_the_marker_is_null() {
        let mut reader = reader(&[
            ("parse.headers", "true"),
            ("parse.key", "true"),
            ("null.marker", "NULL"),
        ]);
        let record = reader.read("a:1,b:NULL\tk\tNULL").unwrap();
        let one = (Bytes::from("a"), Some(Bytes::from("1")));
        assert_eq!(record.headers, [one, (Bytes::from("b"), None)]);
        assert_eq!(
            (as_text(&record.key), as_text(&record.value)),
            (Some("k"), None)
        );

        let error = reader.read("a=1\tk\tv").unwrap_err();
        assert_eq!(
            error,
            "No header key separator found in pair 'a=1' on line number 2"
        );
    }
}
