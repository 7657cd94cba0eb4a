//! Reads a date, with or without a time, as people and spreadsheets write it.

use std::borrow::Cow;

use jiff::civil::{Date, Time};

const MONTHS: [&str; 12] = [
    "january",
    "february",
    "march",
    "april",
    "may",
    "june",
    "july",
    "august",
    "september",
    "october",
    "november",
    "december",
];
const DATE_BYTES: usize = "2026-01-01".len();
/// A year of two digits is in the last century from this one on, as in POSIX.
const FIRST_SHORT_YEAR: i16 = 69;

#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub(crate) enum DateOrder {
    Dmy,
    Mdy,
    Ymd,
    /// The order that is tried without `--dates`. Spreadsheets write `2-Mar-24` with the day first.
    #[value(skip)]
    YmdInDigits,
}

/// Converts a date to ISO 8601, with a time and a zone only if the text has them; `None` if it is
/// no date. `order` is for dates that do not begin with a four-digit year.
pub(crate) fn parse(text: &str, order: DateOrder) -> Option<Cow<'_, str>> {
    if is_plain(text) {
        return Some(text.into());
    } else if let Some((date, time)) = text.split_at_checked(DATE_BYTES)
        && let Some(time) = time.strip_prefix(' ')
        && let joined = [date, "T", time].concat()
        && is_plain(&joined)
    {
        return Some(joined.into());
    }
    parse_any(text, order).map(Cow::from)
}

/// Tells whether `text` is a date, or one with whole seconds, just as [`parse`] would write it.
fn is_plain(text: &str) -> bool {
    const FORM: &[u8] = b"0000-00-00T00:00:00Z";
    let fits = |(byte, form): (u8, &u8)| byte == *form || *form == b'0' && byte.is_ascii_digit();
    if ![DATE_BYTES, FORM.len() - 1, FORM.len()].contains(&text.len())
        || !text.bytes().zip(FORM).all(fits)
    {
        return false;
    }

    let pair = |at: usize| {
        text.get(at..at + 2)
            .map_or(0, |digits| digits.parse().unwrap_or(0))
    };
    let year = i16::from(pair(0)) * 100 + i16::from(pair(2));
    year >= 1000
        && Date::new(year, pair(5), pair(8)).is_ok()
        && Time::new(pair(11), pair(14), pair(17), 0).is_ok()
}

fn parse_any(text: &str, order: DateOrder) -> Option<String> {
    let (parts, rest) = split_date(text)?;
    let date = parse_date(parts, order)?;
    match rest.trim_start_matches([' ', 'T', ',']) {
        "" if rest.is_empty() => Some(date.to_string()),
        time => Some(format!("{date}T{}", time_with_zone(time)?)),
    }
}

/// Splits a leading date into its three parts, each a number or a month's name, and returns them
/// with the rest of the text.
fn split_date(text: &str) -> Option<([&str; 3], &str)> {
    let mut parts = [""; 3];
    let mut marks = [""; 2];
    let mut rest = text;
    for (index, part) in parts.iter_mut().enumerate() {
        let is_number = rest.starts_with(|letter: char| letter.is_ascii_digit());
        let is_in_part = |letter: char| {
            if is_number {
                letter.is_ascii_digit()
            } else {
                letter.is_ascii_alphabetic()
            }
        };
        (*part, rest) = split_while(rest, is_in_part);
        if let Some(mark) = marks.get_mut(index) {
            (*mark, rest) = split_while(rest, |letter| "-/., 년월".contains(letter));
        }
    }

    let has_name = parts.iter().any(|part| month_by_name(part).is_some());
    let is_valid = match marks.map(str::trim_end) {
        ["년", "월"] => {
            rest = rest.strip_prefix('일')?;
            true
        }
        [".", "."] => {
            // Korean dates end with a point.
            if parts[0].len() == 4 {
                rest = rest.strip_prefix('.').unwrap_or(rest);
            }
            // 1.2.10 is a version.
            parts.iter().any(|part| part.len() == 4) || parts.iter().all(|part| part.len() == 2)
        }
        ["-", "-"] | ["/", "/"] => true,
        _ => has_name,
    };
    is_valid.then_some((parts, rest))
}

/// Parses a date from its three parts, in their written order; `None` if it is invalid. `order`
/// resolves ambiguous dates such as `01/02/03`.
fn parse_date(parts: [&str; 3], order: DateOrder) -> Option<Date> {
    let [first, second, third] = parts;
    let [year, month, day] = match order {
        _ if month_by_name(first).is_some() => [third, first, second],
        _ if first.len() == 4 => parts,
        DateOrder::Ymd if third.len() <= 2 => parts,
        _ if month_by_name(second).is_some() => [third, second, first],
        DateOrder::Dmy => [third, second, first],
        DateOrder::Mdy => [third, first, second],
        DateOrder::Ymd | DateOrder::YmdInDigits => parts,
    };
    let year = match (year.len(), year.parse::<i16>().ok()?) {
        (4, year @ 1000..) => year,
        (2, year) => year + if year < FIRST_SHORT_YEAR { 2000 } else { 1900 },
        _ => return None,
    };
    Date::new(
        year,
        month_by_name(month).or_else(|| small_number(month))?,
        small_number(day)?,
    )
    .ok()
}

/// Returns the number, from 1 to 12, of an English month name or its first three or more letters,
/// ignoring case.
fn month_by_name(name: &str) -> Option<i8> {
    let is_named = |month: &&str| {
        month
            .get(..name.len())
            .is_some_and(|start| start.eq_ignore_ascii_case(name))
    };
    if name.len() >= 3 {
        MONTHS
            .iter()
            .position(is_named)
            .map(|index| index as i8 + 1)
    } else {
        None
    }
}

/// Converts a time of day, with an optional AM or PM and zone, to ISO 8601.
fn time_with_zone(text: &str) -> Option<String> {
    let (before, rest) = split_while(text, |letter| !letter.is_ascii_digit());
    let (clock, rest) = split_while(rest, |letter| {
        letter.is_ascii_digit() || ":.".contains(letter)
    });
    let (after, zone) = split_while(rest.trim_start(), |letter| "AaPpMm".contains(letter));
    let (clock, fraction) = clock
        .split_once('.')
        .map_or((clock, None), |(clock, digits)| (clock, Some(digits)));
    let (hour, minute, second) = match Vec::from_iter(clock.split(':'))[..] {
        [hour, minute] if fraction.is_none() => (hour, minute, "00"),
        [hour, minute, second] => (hour, minute, second),
        _ => return None,
    };
    let hour = match (
        small_number(hour)?,
        &*format!("{}{after}", before.trim()).to_ascii_lowercase(),
    ) {
        (hour, "") => hour,
        (hour @ 1..=12, "am" | "오전") => hour % 12,
        (hour @ 1..=12, "pm" | "오후") => hour % 12 + 12,
        _ => return None,
    };

    let fraction = fraction.unwrap_or("0");
    if fraction.len() > 9 {
        return None;
    }

    let nanoseconds = format!("{fraction:0<9}").parse().ok()?;
    let time = Time::new(
        hour,
        small_number(minute)?,
        small_number(second)?,
        nanoseconds,
    )
    .ok()?;
    Some(format!("{time}{}", normalize_zone(zone.trim_start())?))
}

/// Normalises a zone to `Z` or the form `+09:00`, leaving an empty one empty; `None` if it is
/// invalid.
fn normalize_zone(zone: &str) -> Option<String> {
    let digits = match zone {
        "" => return Some(String::new()),
        "Z" | "UTC" | "GMT" => return Some("Z".to_owned()),
        _ => zone.strip_prefix(['+', '-'])?.replacen(':', "", 1),
    };
    let (hours, minutes) = if digits.len() == 2 {
        (&*digits, "00")
    } else {
        digits.split_at_checked(2)?
    };
    let is_valid = minutes.len() == 2 && small_number(hours)? <= 18 && small_number(minutes)? < 60;
    is_valid.then(|| format!("{}{hours}:{minutes}", &zone[..1]))
}

/// Parses a number of one or two digits.
fn small_number(text: &str) -> Option<i8> {
    if text.len() > 2 || !text.bytes().all(|byte| byte.is_ascii_digit()) {
        return None;
    }
    text.parse().ok()
}

/// Splits the text before the first character for which `is_taken` is false.
fn split_while(text: &str, is_taken: impl Fn(char) -> bool) -> (&str, &str) {
    text.split_at(text.find(|letter| !is_taken(letter)).unwrap_or(text.len()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn plain_times_are_read_as_any_other() {
        for date in [
            "2024-02-29",
            "2023-02-29",
            "2024-13-01",
            "2024-00-10",
            "0999-01-01",
        ] {
            for time in [
                "",
                "T23:59:59",
                " 00:00:00Z",
                "T24:00:00",
                "T12:60:00Z",
                "T12:00:60",
                "T1",
            ] {
                let text = [date, time].concat();
                let plain = parse(&text, DateOrder::Dmy).map(Cow::into_owned);
                assert_eq!(plain, parse_any(&text, DateOrder::Dmy), "{text}");
            }
        }
    }

    #[test]
    fn dates_and_times_become_iso_and_get_no_zone() {
        let table = [
            ("2024/3/2", "2024-03-02"),
            ("2024. 3. 2.", "2024-03-02"),
            ("2024년 3월 2일", "2024-03-02"),
            ("02.03.2024", "2024-03-02"),
            ("2-Mar-24", "2024-03-02"),
            ("March 2, 2024", "2024-03-02"),
            ("2/3/69", "1969-03-02"),
            ("2024-03-02 9:05", "2024-03-02T09:05:00"),
            ("2024. 3. 2. 오후 12:05:07", "2024-03-02T12:05:07"),
            ("2/3/2024 12:05 AM", "2024-03-02T00:05:00"),
            ("2024-03-02T09:05:07.123456Z", "2024-03-02T09:05:07.123456Z"),
            ("2024-03-02 09:05:07+09", "2024-03-02T09:05:07+09:00"),
        ];
        for (text, iso) in table {
            assert_eq!(parse(text, DateOrder::Dmy).as_deref(), Some(iso), "{text}");
        }

        for text in [
            "2024-02-30",
            "1.2.10",
            "010-1234-5678",
            "1 2 2024",
            "2024-03-02 noon",
            "2024-03-02T",
            "20240302",
        ] {
            assert_eq!(parse(text, DateOrder::Dmy), None, "{text}");
        }
    }
}
