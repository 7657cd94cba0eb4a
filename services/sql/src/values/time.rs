//! Dates and times in the notation of ISO 8601, in UTC.

use jiff::civil::{Date, DateTime};
use jiff::tz::Offset;
use ottla_formats::time_pattern::Zone;

pub(crate) const DAY_MS: i64 = 86_400_000;
const EPOCH: Date = Date::constant(1970, 1, 1);
/// The calendar repeats after 400 years.
const CYCLE_DAYS: i64 = 146_097;

/// Converts epoch milliseconds to a date and time in UTC.
pub(crate) fn utc_datetime(epoch_ms: i64) -> Result<DateTime, jiff::Error> {
    Ok(Offset::UTC.to_datetime(jiff::Timestamp::from_millisecond(epoch_ms)?))
}

/// Converts a date and time, taken as UTC, to milliseconds since the Unix epoch, rounding down.
pub(crate) fn epoch_ms(time: impl Into<DateTime>) -> i64 {
    time.into()
        .duration_since(EPOCH.into())
        .as_nanos()
        .div_euclid(1_000_000) as i64
}

/// Formats a date as `2020-05-26`.
pub(crate) fn date_text(epoch_days: i32) -> String {
    day_text(epoch_days.into())
}

/// Formats days since 1970 as an ISO date. A year that is negative or above 9999 gets a sign.
fn day_text(epoch_days: i64) -> String {
    let midnight = jiff::Timestamp::from_millisecond(epoch_days.rem_euclid(CYCLE_DAYS) * DAY_MS);
    let date = Offset::UTC.to_datetime(midnight.unwrap_or_default()).date();
    let year = i64::from(date.year()) + epoch_days.div_euclid(CYCLE_DAYS) * 400;
    let sign = match year {
        ..0 => "-",
        0..10_000 => "",
        _ => "+",
    };
    format!(
        "{sign}{:04}-{:02}-{:02}",
        year.abs(),
        date.month(),
        date.day()
    )
}

/// Formats a time as the shortest of `23:59`, `23:59:58` and `23:59:58.123`, as Java does.
pub(crate) fn time_text(day_ms: i32) -> String {
    let mut text = full_time_text(day_ms.into());
    let unneeded = [(60_000, ":00.000"), (1000, ".000")]
        .into_iter()
        .find(|(unit, _)| day_ms % unit == 0);
    text.truncate(text.len() - unneeded.map_or(0, |(_, zeros)| zeros.len()));
    text
}

/// Formats the time of day as `HH:mm:ss.SSS`.
fn full_time_text(ms: i64) -> String {
    let ms = ms.rem_euclid(DAY_MS);
    format!(
        "{:02}:{:02}:{:02}.{:03}",
        ms / 3_600_000,
        ms / 60_000 % 60,
        ms / 1000 % 60,
        ms % 1000
    )
}

/// Formats a timestamp as `2020-05-26T23:59:58.000`.
pub(crate) fn timestamp_text(epoch_ms: i64) -> String {
    format!(
        "{}T{}",
        day_text(epoch_ms.div_euclid(DAY_MS)),
        full_time_text(epoch_ms)
    )
}

/// Parses a number of exactly `count` digits, or returns `None`.
fn parse_digits(text: &str, count: usize) -> Option<i32> {
    (text.len() == count && text.bytes().all(|byte| byte.is_ascii_digit()))
        .then(|| text.parse().ok())?
}

/// Parses `2020-05-26`, `2020-05` or `2020` to days since 1970.
pub(crate) fn parse_date(text: &str) -> Option<i32> {
    let mut parts = text.splitn(3, '-');
    let year = parse_digits(parts.next()?, 4)?;
    let mut next = || parts.next().map_or(Some(1), |part| parse_digits(part, 2));
    let month = next()?;
    let day = next()?;
    let date = Date::new(year as i16, month as i8, day as i8).ok()?;
    Some((date.duration_since(EPOCH).as_hours() / 24) as i32)
}

/// Parses `23:59`, `23:59:58` or `23:59:58.123456` to milliseconds since midnight.
pub(crate) fn parse_time(text: &str) -> Option<i32> {
    let (whole, fraction) = text.split_once('.').unwrap_or((text, ""));
    let mut parts = whole.splitn(3, ':');
    let hours = parse_digits(parts.next()?, 2).filter(|hours| *hours < 24)?;
    let minutes = parse_digits(parts.next()?, 2).filter(|minutes| *minutes < 60)?;
    let seconds = parts.next().or(fraction.is_empty().then_some("00"))?;
    let seconds = parse_digits(seconds, 2).filter(|seconds| *seconds < 60)?;
    let nanos = parse_digits(&format!("{fraction:0<9}"), 9)?;
    Some(((hours * 60 + minutes) * 60 + seconds) * 1000 + nanos / 1_000_000)
}

/// Parses `2020-05-26T23:59:58.000+0200`, or a prefix of it, to milliseconds since 1970. A space
/// may replace the `T`.
pub(crate) fn parse_timestamp(text: &str) -> Option<i64> {
    let (date, time) = text.split_once(['T', ' ']).unwrap_or((text, ""));
    let (time, zone) = time.split_at(time.find(['+', '-', 'Z']).unwrap_or(time.len()));
    let time = time.trim_end();
    let day_ms = parse_time(&format!(
        "{time}{}",
        "00:00:00".get(time.len()..).unwrap_or("")
    ))?;
    let offset_ms = if zone.is_empty() {
        0
    } else {
        Zone::new(zone).ok()?.offset_ms(0).ok()?
    };
    Some(i64::from(parse_date(date)?) * DAY_MS + i64::from(day_ms) - offset_ms)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_timestamp_may_lack_its_end() {
        for (text, full) in [
            ("2020", "2020-01-01T00:00:00.000"),
            ("2020-05-26T23", "2020-05-26T23:00:00.000"),
            ("1969-12-31 23:59:58.5Z", "1969-12-31T23:59:58.500"),
            ("2020-05-26T01:00+0200", "2020-05-25T23:00:00.000"),
        ] {
            assert_eq!(
                parse_timestamp(text).map(timestamp_text).as_deref(),
                Some(full)
            );
        }

        for text in [
            "",
            "2021-02-29",
            "2020-5-26",
            "2020-05-26T25",
            "2020-05-26T01:00+99",
            "2020-05-26T한",
        ] {
            assert_eq!(parse_timestamp(text), None, "{text}");
        }
    }

    #[test]
    fn every_timestamp_has_a_text() {
        assert_eq!(timestamp_text(i64::MAX), "+292278994-08-17T07:12:55.807");
        assert_eq!(timestamp_text(i64::MIN), "-292275055-05-16T16:47:04.192");
    }
}
