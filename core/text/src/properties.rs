//! Java's properties syntax, as `server.properties` is written in it.

use std::fmt;

/// One `key=value` entry of a Java properties file, with its line number.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Property {
    pub key: String,
    pub value: String,
    /// The number of the property's first line, from 1.
    pub line: u32,
}

/// Text that is not in properties syntax.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PropertiesError {
    /// The line of the error, from 1.
    pub line: u32,
    pub reason: &'static str,
}

impl fmt::Display for PropertiesError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "line {}: {}", self.line, self.reason)
    }
}

impl std::error::Error for PropertiesError {}

/// Parses a whole file, in order. A repeated key is returned each time; the last one should win.
pub fn parse_properties(text: &str) -> Result<Vec<Property>, PropertiesError> {
    let mut properties = Vec::new();
    let mut lines = natural_lines(text).zip(1u32..);
    while let Some((first, line)) = lines.next() {
        let first = first.trim_start_matches(BLANK);
        // A backslash alone continues nothing: what follows is a fresh line, which may be a
        // comment.
        if matches!(first, "" | "\\") || first.starts_with(['#', '!']) {
            continue;
        }

        let mut logical = first.to_owned();
        while ends_in_continuation(&logical) {
            logical.pop();
            match lines.next() {
                Some((more, _)) => logical.push_str(more.trim_start_matches(BLANK)),
                None => break,
            }
        }

        let (key, value) = split(&logical);
        // Every key would be unknown, and the defaults would hold in place of the file.
        if key.trim_end_matches('\0').contains('\0') {
            let reason = "a key has zero bytes, as in UTF-16 or UTF-32: save the file as UTF-8";
            return Err(PropertiesError { line, reason });
        }

        let unescape = |text| unescape(text).map_err(|reason| PropertiesError { line, reason });
        properties.push(Property {
            key: unescape(key)?,
            value: unescape(value)?,
            line,
        });
    }
    Ok(properties)
}

const BLANK: [char; 3] = [' ', '\t', '\x0c'];

/// Splits a Java properties text at each `\n`, `\r` or `\r\n`. Java calls the parts natural lines,
/// since backslash continuations are not yet joined.
fn natural_lines(text: &str) -> impl Iterator<Item = &str> {
    let mut rest = Some(text);
    std::iter::from_fn(move || {
        let text = rest?;
        match text.find(['\n', '\r']) {
            Some(end) => {
                let after = &text[end..];
                rest = Some(after.strip_prefix("\r\n").unwrap_or(&after[1..]));
                Some(&text[..end])
            }
            None => {
                rest = None;
                Some(text)
            }
        }
    })
}

/// Tells whether a line of a properties file continues on the next line, which it does if it ends
/// in an odd number of backslashes.
fn ends_in_continuation(line: &str) -> bool {
    line.bytes().rev().take_while(|b| *b == b'\\').count() % 2 == 1
}

/// Splits a line into key and value. The key ends at the first unescaped `=`, `:` or blank; blanks
/// around the separator are dropped.
fn split(line: &str) -> (&str, &str) {
    let mut escaped = false;
    let end = line.find(|c| {
        let stop = !escaped && (matches!(c, '=' | ':') || BLANK.contains(&c));
        escaped = c == '\\' && !escaped;
        stop
    });
    let (key, rest) = line.split_at(end.unwrap_or(line.len()));
    let rest = rest.trim_start_matches(BLANK);
    let value = rest.strip_prefix(['=', ':']).unwrap_or(rest);
    (key, value.trim_start_matches(BLANK))
}

/// Decodes the backslash escapes of a Java properties file, such as `\n` and `\uXXXX`. Fails on a
/// malformed Unicode escape.
fn unescape(text: &str) -> Result<String, &'static str> {
    if !text.contains('\\') {
        return Ok(text.to_owned());
    }

    let mut out = String::with_capacity(text.len());
    // `\u` gives UTF-16; a pair of them may make one character.
    let mut units: Vec<u16> = Vec::new();
    let mut chars = text.chars();
    while let Some(c) = chars.next() {
        let plain = match c {
            '\\' => match chars.next() {
                Some('u') => {
                    units.push(four_hex_digits(&mut chars)?);
                    continue;
                }
                Some('t') => '\t',
                Some('n') => '\n',
                Some('r') => '\r',
                Some('f') => '\x0c',
                Some(other) => other,
                None => break,
            },
            other => other,
        };
        flush_utf16(&mut units, &mut out)?;
        out.push(plain);
    }
    flush_utf16(&mut units, &mut out)?;
    Ok(out)
}

/// Consumes the four hexadecimal digits of a `\u` escape, and returns their UTF-16 unit.
fn four_hex_digits(chars: &mut std::str::Chars<'_>) -> Result<u16, &'static str> {
    let digits = chars
        .as_str()
        .get(..4)
        .filter(|d| d.bytes().all(|b| b.is_ascii_hexdigit()));
    let unit = digits
        .and_then(|d| u16::from_str_radix(d, 16).ok())
        .ok_or("\\u needs four hexadecimal digits")?;
    for _ in 0..4 {
        chars.next();
    }
    Ok(unit)
}

/// Decodes the UTF-16 units collected from `\u` escapes, appends them to `out` and clears them.
/// Fails on an unpaired surrogate.
fn flush_utf16(units: &mut Vec<u16>, out: &mut String) -> Result<(), &'static str> {
    if !units.is_empty() {
        out.push_str(&String::from_utf16(units).map_err(|_| "\\u gives half of a surrogate pair")?);
        units.clear();
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pairs(text: &str) -> Vec<(String, String)> {
        parse_properties(text)
            .unwrap()
            .into_iter()
            .map(|p| (p.key, p.value))
            .collect()
    }

    #[test]
    fn one_line_at_a_time() {
        for (text, key, value) in [
            ("a=b", "a", "b"),
            ("  a = b  ", "a", "b  "),
            ("a:b", "a", "b"),
            ("a b", "a", "b"),
            ("a\t\x0c:  b", "a", "b"),
            ("a==b", "a", "=b"),
            ("a", "a", ""),
            ("=b", "", "b"),
            ("a\\=b=c", "a=b", "c"),
            ("a\\ b=c", "a b", "c"),
            ("a=b#c", "a", "b#c"),
            ("a=\\u0041\\t\\q\\\\", "a", "A\tq\\"),
            ("a=\\ud83e\\udda6", "a", "🦦"),
            ("a=수달", "a", "수달"),
            ("a=b\\", "a", "b"),
            ("a=b\\\r\n   c\\\n\n", "a", "bc"),
            ("\\#a=b", "#a", "b"),
        ] {
            assert_eq!(
                pairs(text),
                [(key.to_owned(), value.to_owned())],
                "{text:?}"
            );
        }
    }

    #[test]
    fn comments_and_blank_lines_do_not_count_but_are_counted() {
        let text = "# a=1\\\n\n ! b=2\r\rc=3\\\n#d=4\ne=5\ne=6";
        let lines: Vec<_> = parse_properties(text)
            .unwrap()
            .into_iter()
            .map(|p| (p.key, p.value, p.line))
            .collect();
        let expected = [("c", "3#d=4", 5), ("e", "5", 7), ("e", "6", 8)];
        assert_eq!(
            lines,
            expected.map(|(k, v, l)| (k.to_owned(), v.to_owned(), l))
        );
    }

    #[test]
    fn errors_name_the_line() {
        for text in [
            "a=1\nb=\\u12",
            "a=1\nb=\\u+123",
            "a=1\nb=\\ud800",
            "a=1\nb=\\u00é",
        ] {
            assert_eq!(parse_properties(text).unwrap_err().line, 2, "{text:?}");
        }
    }

    #[test]
    fn wide_characters_without_a_mark_are_refused() {
        for text in [
            "#\0\n\0a\0=\0b\0",
            "\0#\0\n\0a\0=\0b",
            "a\0\0\0b\0\0\0=\0\0\0",
        ] {
            assert!(
                parse_properties(text).unwrap_err().reason.contains("UTF-8"),
                "{text:?}"
            );
        }
        assert!(parse_properties("a=b\n\0\0\0").is_ok());
    }
}
