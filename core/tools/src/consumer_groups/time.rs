//! Parses the times and durations of `--reset-offsets`.

use jiff::civil::{DateTime, date};

use crate::failure::Refusal;

/// Parses a time such as `2026-01-31T23:59:59.999` into ms since the Unix epoch. It may end with a
/// zone offset (`Z`, `+09`, `+09:00`), and is in UTC otherwise.
pub(crate) fn datetime(text: &str) -> Result<i64, Refusal> {
    let unparsed = |sentence: String| {
        Refusal::new(
            "RuntimeException",
            format!("java.text.ParseException: {sentence}"),
        )
    };
    let Some((_, time)) = text.split_once('T').filter(|(_, time)| !time.is_empty()) else {
        let sentence =
            "Error parsing timestamp. It does not contain a 'T' according to ISO8601 format";
        return Err(unparsed(sentence.to_owned()));
    };

    let zoned = if time.contains(['+', '-', 'Z']) {
        text.to_owned()
    } else {
        format!("{text}Z")
    };
    try_parse_datetime(&zoned).ok_or_else(|| unparsed(format!("Unparseable date: \"{zoned}\"")))
}

/// Parses `yyyy-MM-ddTHH:mm:ss.SSS` and its time zone into milliseconds since 1970, or returns
/// `None` if it is invalid.
fn try_parse_datetime(text: &str) -> Option<i64> {
    let mut rest = text;
    let mut number = |end: &str| -> Option<i16> {
        let digits = rest
            .find(|letter: char| !letter.is_ascii_digit())
            .unwrap_or(rest.len());
        let (digits, after) = rest.split_at(digits);
        rest = after.strip_prefix(end)?;
        digits.parse().ok()
    };
    let year = number("-")?;
    let mut small = |end| i8::try_from(number(end)?).ok();
    let [month, day, hour, minute, second] = ["-", "T", ":", ":", "."].map(&mut small);
    let nanos = i32::from(number("")?).checked_mul(1_000_000)?;

    let time = DateTime::new(year, month?, day?, hour?, minute?, second?, nanos).ok()?;
    let local_ms = time.duration_since(date(1970, 1, 1).into()).as_millis();
    Some(i64::try_from(local_ms).ok()? - zone_ms(rest)?)
}

/// Parses a UTC offset, such as `Z`, `+09` or `+09:00`, into milliseconds. Minutes are read only
/// after a colon, and trailing text is ignored.
fn zone_ms(text: &str) -> Option<i64> {
    if text.starts_with('Z') {
        return Some(0);
    }

    let sign = match text.chars().next()? {
        '+' => 1,
        '-' => -1,
        _ => return None,
    };
    let two = |from: usize| text.get(from..from + 2)?.parse::<u8>().ok().map(i64::from);
    let minutes = if text.get(3..4) == Some(":") {
        two(4).unwrap_or(0)
    } else {
        0
    };
    Some(sign * (two(1)? * 60 + minutes) * 60_000)
}

/// Parses an ISO 8601 duration such as `P1DT2H3M4.5S` into ms. Each part may be missing or
/// negative.
pub(crate) fn duration(text: &str) -> Result<i64, Refusal> {
    let unparsed = || {
        Refusal::new(
            "DateTimeParseException",
            "Text cannot be parsed to a Duration",
        )
    };
    ottla_base::time::iso_duration_ms(text).ok_or_else(unparsed)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn dates() {
        let read = |text| datetime(text).ok();
        assert_eq!(read("1970-01-01T00:00:00.000"), Some(0));
        assert_eq!(read("2000-02-29T12:30:15.250Z"), Some(951_827_415_250));
        assert_eq!(
            read("2020-01-01T00:00:00.000+09:00"),
            Some(1_577_804_400_000)
        );
        assert_eq!(
            read("2020-01-01T00:00:00.000-01:30"),
            Some(1_577_842_200_000)
        );
        assert_eq!(
            read("2020-01-01T00:00:00.000+0930"),
            Some(1_577_804_400_000)
        );

        assert_eq!(read("1969-12-31T23:59:59.999"), Some(-1));
        for text in [
            "yesterday",
            "2020-13-01T00:00:00.000",
            "2021-02-29T00:00:00.000",
            "2020-01-01T00:00:00",
        ] {
            assert_eq!(read(text), None, "{text}");
        }
    }

    #[test]
    fn durations() {
        let read = |text| duration(text).ok();
        assert_eq!(read("PT1H"), Some(3_600_000));
        assert_eq!(read("P1DT2H3M4.5S"), Some(93_784_500));
        assert_eq!(read("-pt-1.25s"), Some(1250));
        assert_eq!(read("P0D"), Some(0));
        for text in ["soon", "P", "PT", "1H", "PT1X", "PT1.5H", "P1H"] {
            assert_eq!(read(text), None, "{text}");
        }
    }
}
