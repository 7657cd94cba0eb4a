//! PostgreSQL's built-in types, and the texts of their values.

use std::borrow::Cow;

use crate::calendar::ParsedTime;

/// The identifiers of types, which are the same in every database.
pub(crate) mod oid {
    pub(crate) const BOOL: u32 = 16;
    pub(crate) const BYTEA: u32 = 17;
    pub(crate) const INT8: u32 = 20;
    pub(crate) const INT2: u32 = 21;
    pub(crate) const INT4: u32 = 23;
    pub(crate) const OID: u32 = 26;
    pub(crate) const FLOAT4: u32 = 700;
    pub(crate) const FLOAT8: u32 = 701;
    pub(crate) const MONEY: u32 = 790;
    pub(crate) const DATE: u32 = 1082;
    pub(crate) const TIME: u32 = 1083;
    pub(crate) const TIMESTAMP: u32 = 1114;
    pub(crate) const TIMESTAMPTZ: u32 = 1184;
    pub(crate) const TIMETZ: u32 = 1266;
    pub(crate) const BIT: u32 = 1560;
    pub(crate) const NUMERIC: u32 = 1700;
}

/// Extracts the precision and scale from the type modifier of a PostgreSQL `numeric`. Returns
/// `None` if it declares none.
pub(crate) fn numeric_size(modifier: i32) -> Option<(i32, i32)> {
    let packed = modifier.checked_sub(4).filter(|packed| *packed >= 0)?;
    // The scale is a signed number of 11 bits.
    Some((packed >> 16, ((packed & 0x7ff) ^ 0x400) - 0x400))
}

/// Maps `infinity` and `-infinity` to the epoch milliseconds that PostgreSQL's Java driver uses for
/// them. Returns `None` for any other text.
pub(crate) fn infinite_millis(text: &str) -> Option<i64> {
    match text {
        "infinity" => Some(9_223_372_036_825_200_000),
        "-infinity" => Some(-9_223_372_036_832_400_000),
        _ => None,
    }
}

/// Maps `infinity` and `-infinity` to the greatest and least day number; `None` for any other text.
pub(crate) fn infinite_days(text: &str) -> Option<i32> {
    infinite_millis(text).map(|millis| if millis > 0 { i32::MAX } else { i32::MIN })
}

/// Decodes a `bytea` value in hex format.
pub(crate) fn parse_bytea(text: &str) -> Option<Vec<u8>> {
    hex::decode(text.strip_prefix("\\x")?).ok()
}

/// Converts a locale-formatted PostgreSQL `money` value to scientific notation: `-$12.34` becomes
/// `-1234E-2`. `digits` is the number of decimal places, which every locale prints in full.
pub(crate) fn parse_money(text: &str, digits: i32) -> String {
    let sign = text.contains(['-', '(', '−']).then_some('-');
    format!(
        "{}E-{digits}",
        sign.into_iter()
            .chain(text.chars().filter(char::is_ascii_digit))
            .collect::<String>()
    )
}

/// Parses the text of a PostgreSQL array into its elements, which may be null. Returns `None` if it
/// has several dimensions, or its indexes do not begin at 1.
pub(crate) fn parse_array(text: &str) -> Option<Vec<Option<Cow<'_, str>>>> {
    let mut rest = text
        .strip_prefix('{')
        .filter(|rest| !rest.starts_with('{'))?;
    let mut elements = Vec::new();
    loop {
        rest = rest.trim_start_matches(['}', ',']);
        if rest.is_empty() {
            return Some(elements);
        }
        elements.push(parse_element(&mut rest)?);
    }
}

/// Parses the key-value pairs of a PostgreSQL `hstore`, such as `"a"=>"1", "b"=>NULL`. Returns
/// `None` if the text is malformed.
pub(crate) fn parse_hstore(mut rest: &str) -> Option<Vec<(Cow<'_, str>, Option<Cow<'_, str>>)>> {
    let mut pairs = Vec::new();
    while !rest.is_empty() {
        let key = parse_element(&mut rest)??;
        rest = rest.strip_prefix("=>")?;
        pairs.push((key, parse_element(&mut rest)?));
        rest = rest.trim_start_matches([',', ' ']);
    }
    Some(pairs)
}

/// Consumes one element of an array or `hstore` from `rest`: a bare word, a string in double
/// quotes, or `NULL`, which gives `Some(None)`. Returns `None` if a quote is not closed.
fn parse_element<'a>(rest: &mut &'a str) -> Option<Option<Cow<'a, str>>> {
    let Some(quoted) = rest.strip_prefix('"') else {
        let word;
        (word, *rest) = rest.split_at(rest.find([',', '}']).unwrap_or(rest.len()));
        return Some((word != "NULL").then_some(word.into()));
    };
    let mut letters = quoted.chars();
    let mut text = String::new();
    loop {
        match letters.next()? {
            '"' => break,
            '\\' => text.push(letters.next()?),
            letter => text.push(letter),
        }
    }
    *rest = letters.as_str();
    Some(Some(text.into()))
}

/// A PostgreSQL `interval` as years, months, days and microseconds, each with its own sign.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Interval {
    pub(crate) years: i32,
    pub(crate) months: i32,
    pub(crate) days: i32,
    pub(crate) micros: i64,
}

/// Parses the text of a PostgreSQL `interval`, such as `1 year 2 mons -3 days +04:05:06.78`.
pub(crate) fn parse_interval(text: &str) -> Option<Interval> {
    let mut interval = Interval::default();
    let mut words = text.split(' ');
    while let Some(number) = words.next() {
        match words.next().map(|unit| unit.trim_end_matches('s')) {
            Some("year") => interval.years = number.parse().ok()?,
            Some("mon") => interval.months = number.parse().ok()?,
            Some("day") => interval.days = number.parse().ok()?,
            Some(_) => return None,
            None => {
                let micros = ParsedTime::parse_time(number.trim_start_matches(['+', '-']))?.local;
                interval.micros = if number.starts_with('-') {
                    -micros
                } else {
                    micros
                };
            }
        }
    }
    Some(interval)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn arrays_keep_quotes_nulls_and_empty_texts_apart() {
        let elements = parse_array(r#"{a,"NULL",NULL,"","{\"\\,",한}"#).expect("an array");
        let elements: Vec<_> = elements.iter().map(Option::as_deref).collect();
        assert_eq!(
            elements,
            [
                Some("a"),
                Some("NULL"),
                None,
                Some(""),
                Some(r#"{"\,"#),
                Some("한")
            ]
        );

        assert_eq!(
            (parse_array("{{1},{2}}"), parse_array("[0:0]={1}")),
            (None, None)
        );
        assert_eq!(
            (parse_array("{}"), parse_array(r#"{"a"#), parse_array("a")),
            (Some(Vec::new()), None, None)
        );
    }

    #[test]
    fn a_scale_may_be_negative() {
        assert_eq!(
            [786_438, 133_121, -1].map(numeric_size),
            [Some((12, 2)), Some((2, -3)), None]
        );
    }
}
