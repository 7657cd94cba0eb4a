//! The format `DELIMITED`: one line of CSV, quoted where Apache Commons CSV quotes.

use std::borrow::Cow;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use ottla_formats::{DataError, decimal, java};

use crate::expression::fit_decimal;
use crate::values::{parse_date, parse_time, parse_timestamp};
use crate::{Type, Value};

const QUOTE: char = '"';
/// Spreadsheets write this character at the start of a CSV file.
const BYTE_ORDER_MARK: char = '\u{feff}';

/// Splits one CSV row into its unquoted fields, ignoring empty lines around it.
pub(super) fn split_fields(text: &str, delimiter: char) -> Result<Vec<Cow<'_, str>>, DataError> {
    let is_end = |c| c == delimiter || c == '\r' || c == '\n';
    let mut rest = text.trim_start_matches([BYTE_ORDER_MARK, '\r', '\n']);
    let mut fields = Vec::new();
    if rest.is_empty() {
        return Err(DataError::new("it has no fields"));
    }

    loop {
        let (field, after) = match rest.strip_prefix(QUOTE) {
            Some(quoted) => unquote(quoted)?,
            None => {
                let (field, after) = rest.split_at(rest.find(is_end).unwrap_or(rest.len()));
                (field.into(), after)
            }
        };
        fields.push(field);

        let mut after = after
            .trim_start_matches(|c: char| c.is_whitespace() && !is_end(c))
            .chars();
        match after.next() {
            Some(c) if c == delimiter => rest = after.as_str(),
            Some(c) if !is_end(c) => {
                return Err(DataError::new("text follows the closing quote of a field"));
            }
            _ if after.as_str().trim().is_empty() => return Ok(fields),
            _ => return Err(DataError::new("it has more than one line of fields")),
        }
    }
}

/// Reads a quoted field up to its closing quote. Returns the field and the remaining text.
fn unquote(mut rest: &str) -> Result<(Cow<'_, str>, &str), DataError> {
    let mut field = Cow::default();
    loop {
        let (piece, after) = rest
            .split_once(QUOTE)
            .ok_or_else(|| DataError::new("a quote is not closed"))?;
        field += piece;
        let Some(after) = after.strip_prefix(QUOTE) else {
            return Ok((field, after));
        };
        field.to_mut().push(QUOTE);
        rest = after;
    }
}

/// Parses a field as `ty`. An empty field is NULL. A time is ksqlDB's number of days or
/// milliseconds, or ISO text.
pub(super) fn parse_field(field: &str, ty: &Type) -> Result<Value, DataError> {
    let text = if *ty == Type::String {
        field
    } else {
        field.trim()
    };
    let value = match ty {
        _ if text.is_empty() => Some(Value::Null),
        Type::Boolean => parse_boolean_field(text).map(Value::from),
        Type::Integer => text.parse().ok().map(Value::Int32),
        Type::BigInt => text.parse().ok().map(Value::Int64),
        Type::Double => java::parse_double(text).map(Value::Float64),
        Type::Decimal { precision, scale } => {
            let exact =
                decimal::parse(text).and_then(|number| decimal::rescale(&number, (*scale).into()));
            exact
                .ok()
                .and_then(|number| fit_decimal(number, *precision, *scale))
                .map(Value::from)
        }
        Type::Bytes => BASE64_STANDARD.decode(text).ok().map(Value::from),
        Type::Date => parse_date_field(text).map(Value::Date),
        Type::Time => text
            .parse()
            .ok()
            .filter(|ms| (0..86_400_000).contains(ms))
            .or_else(|| parse_time(text))
            .map(Value::Time),
        Type::Timestamp => text
            .parse()
            .ok()
            .or_else(|| parse_timestamp(text))
            .map(Value::Timestamp),
        _ => Some(field.into()),
    };
    value.ok_or_else(|| DataError::new(format_args!("{} is no {ty}", java::quoted(field))))
}

/// Parses a word such as `true`, `no` or `1`, ignoring case. Returns `None` for an unknown word.
fn parse_boolean_field(text: &str) -> Option<bool> {
    let is_among = |words: [&str; 6]| words.iter().any(|word| word.eq_ignore_ascii_case(text));
    let is_true = is_among(["true", "t", "yes", "y", "on", "1"]);
    (is_true || is_among(["false", "f", "no", "n", "off", "0"])).then_some(is_true)
}

/// Parses a date as epoch days or ISO text. Eight digits are read as `YYYYMMDD`, since as a number
/// of days `20240302` would be in the year 57386.
fn parse_date_field(text: &str) -> Option<i32> {
    match text.parse() {
        Ok(digits @ 10_000_000..=99_999_999) => parse_date(&format!(
            "{}-{:02}-{:02}",
            digits / 10_000,
            digits / 100 % 100,
            digits % 100
        )),
        Ok(days) => Some(days),
        Err(_) => parse_date(text),
    }
}

/// Appends the values to `bytes` as one CSV row, quoting fields where needed. NULL becomes an empty
/// field.
pub(super) fn write(values: &[Value], delimiter: char, bytes: &mut Vec<u8>) {
    for (index, value) in values.iter().enumerate() {
        if index > 0 {
            bytes.extend_from_slice(delimiter.encode_utf8(&mut [0; 4]).as_bytes());
        }

        let text = match value {
            Value::Null => continue,
            Value::String(text) => Cow::from(&**text),
            Value::Decimal(number) => java::plain_decimal(number).into(),
            Value::Date(number) | Value::Time(number) => number.to_string().into(),
            Value::Timestamp(ms) => ms.to_string().into(),
            other => java::to_string(None, other).into(),
        };

        if needs_quotes(&text, delimiter, index == 0) {
            bytes.extend_from_slice(
                format!("{QUOTE}{}{QUOTE}", text.replace(QUOTE, "\"\"")).as_bytes(),
            );
        } else {
            bytes.extend_from_slice(text.as_bytes());
        }
    }
}

/// Tells whether a field must be quoted in the `DELIMITED` (CSV) format. The rule is stricter for a
/// line's first field (`is_first`), which also needs quotes unless it begins with an ASCII letter
/// or digit.
fn needs_quotes(text: &str, delimiter: char, is_first: bool) -> bool {
    let Some(first) = text.chars().next() else {
        return is_first;
    };
    (is_first && !first.is_ascii_alphanumeric())
        || first <= '#'
        || text.ends_with(|last| last <= ' ')
        || text.contains([delimiter, QUOTE, '\r', '\n'])
}

/// Checks for the fuzzer that any text is either refused or survives a write and a second read.
pub(crate) fn fuzz_delimited(bytes: &[u8]) {
    let text = String::from_utf8_lossy(bytes);
    if let Ok(read) = split_fields(&text, ',') {
        let mut written = Vec::new();
        write(
            &read
                .iter()
                .map(|field| field.as_ref().into())
                .collect::<Vec<_>>(),
            ',',
            &mut written,
        );
        assert_eq!(
            split_fields(&String::from_utf8_lossy(&written), ',').as_ref(),
            Ok(&read)
        );
    }
}

#[cfg(test)]
mod tests {
    use ottla_base::rng::Rng;

    use super::*;

    #[test]
    fn fields_may_be_quoted_and_empty() {
        assert_eq!(
            split_fields("서울·\"a·\"\"b\"\"\" ··\r\n", '·').unwrap(),
            ["서울", "a·\"b\"", "", ""]
        );
        for malformed in ["", "\"a", "\"a\"b", "a\nb"] {
            assert!(split_fields(malformed, ',').is_err(), "{malformed}");
        }
    }

    #[test]
    fn dates_and_booleans_are_read_as_files_have_them() {
        for text in ["2024-03-02", " 20240302", "19784"] {
            assert_eq!(parse_field(text, &Type::Date), Ok(Value::Date(19_784)));
        }

        assert_eq!(
            parse_field("1970-01-01 00:00:01", &Type::Timestamp),
            Ok(Value::Timestamp(1000))
        );
        assert_eq!(parse_field("00:01", &Type::Time), Ok(Value::Time(60_000)));

        for (text, truth) in [
            ("1", true),
            ("Y", true),
            ("t", true),
            ("FALSE", false),
            ("0", false),
        ] {
            assert_eq!(parse_field(text, &Type::Boolean), Ok(truth.into()));
        }

        assert!(
            parse_field("maybe", &Type::Boolean).is_err()
                && parse_field("20241302", &Type::Date).is_err()
        );
    }

    #[test]
    fn random_text_survives_a_round_trip() {
        let mut rng = Rng::from_seed(1);
        for _ in 0..20_000 {
            let text: Vec<u8> = (0..rng.below(9))
                .map(|_| b"a,\"\" \r\n#\xff"[rng.below(9) as usize])
                .collect();
            fuzz_delimited(&text);
        }
    }
}
