//! Dates and times as databases write them, counted in days and microseconds since 1970.
//!
//! PostgreSQL's years reach far beyond jiff's, so dates are moved by whole cycles of 400 years.

use std::fmt::Write;

use jiff::SignedDuration;
use jiff::civil::Date;
use ottla_connect_api::{Config, Error, Result};
use ottla_formats::time_pattern::Zone;

pub(crate) const SECOND: i64 = 1_000_000;
pub(crate) const DAY: i64 = 86_400 * SECOND;
const CYCLE_YEARS: i64 = 400;
const CYCLE_DAYS: i64 = 146_097;
const EPOCH: Date = Date::constant(1970, 1, 1);

/// A local time in microseconds, with its UTC offset if the parsed text had one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ParsedTime {
    pub(crate) local: i64,
    pub(crate) offset: Option<i64>,
}

impl ParsedTime {
    /// Parses `13:14[:15[.5]][Z|+09[:00[:00]]]`. Hours may exceed a day, as in an interval.
    pub(crate) fn parse_time(text: &str) -> Option<Self> {
        let (clock, zone) = text.split_at(text.find(['+', '-', 'Z']).unwrap_or(text.len()));
        let offset = match zone.split_at_checked(1) {
            None => None,
            Some(("Z", "")) => Some(0),
            Some(("+", zone)) => Some(offset_micros(zone)?),
            Some(("-", zone)) => Some(-offset_micros(zone)?),
            Some(_) => return None,
        };
        if offset.is_some_and(|offset: i64| offset.abs() >= DAY) {
            return None;
        }
        Some(Self {
            local: clock_micros(clock)?,
            offset,
        })
    }

    /// Parses a date, optionally followed by a space or a `T` and a time.
    pub(crate) fn parse_timestamp(text: &str) -> Option<Self> {
        let (text, is_bc) = strip_era(text);
        let (date, time) = text.split_once([' ', 'T']).unwrap_or((text, "0"));
        let time = Self::parse_time(time)?;
        Some(Self {
            local: parse_epoch_days(date, is_bc)?
                .checked_mul(DAY)?
                .checked_add(time.local)?,
            ..time
        })
    }

    /// Converts to microseconds since the Unix epoch. A time without an offset is local to `zone`.
    pub(crate) fn instant(self, zone: &Zone) -> i64 {
        let guess = || self.local.saturating_sub(offset_at(zone, self.local));
        self.local
            .saturating_sub(self.offset.unwrap_or_else(|| offset_at(zone, guess())))
    }
}

/// Returns the UTC offset of `zone`, in microseconds, at `instant` microseconds since the Unix
/// epoch.
pub(crate) fn offset_at(zone: &Zone, instant: i64) -> i64 {
    /// The bound for time zone lookups, which do not work beyond the year 9999.
    const KNOWN_MS: i64 = 250_000_000_000_000;
    zone.offset_ms((instant / 1000).clamp(-KNOWN_MS, KNOWN_MS))
        .unwrap_or(0)
        * 1000
}

/// Parses the time zone in the setting `key`.
pub(crate) fn zone(config: &Config, key: &str) -> Result<Zone> {
    Zone::new(config.string(key)).map_err(|error| Error::setting(key, error))
}

/// Parses `2024-02-29` or `0044-03-15 BC` into days since 1970.
pub(crate) fn parse_date(text: &str) -> Option<i64> {
    let (date, is_bc) = strip_era(text);
    parse_epoch_days(date, is_bc)
}

/// Strips a trailing ` BC`, and returns whether there was one.
fn strip_era(text: &str) -> (&str, bool) {
    text.strip_suffix(" BC")
        .map_or((text, false), |text| (text, true))
}

/// Parses `YYYY-MM-DD` into days since 1970. With `is_bc` the year is BC, as in 44 BC.
fn parse_epoch_days(date: &str, is_bc: bool) -> Option<i64> {
    let mut parts = date.rsplitn(3, '-');
    let day = parts.next()?.parse().ok()?;
    let month = parts.next()?.parse().ok()?;
    let year = i64::from(parts.next()?.parse::<i32>().ok()?);
    let year = if is_bc { 1 - year } else { year };
    let date = Date::new(year.rem_euclid(CYCLE_YEARS) as i16, month, day).ok()?;
    Some(date.duration_since(EPOCH).as_hours() / 24 + year.div_euclid(CYCLE_YEARS) * CYCLE_DAYS)
}

/// Parses an unsigned UTC offset (`09`, `09:00` or `0900`) into microseconds.
fn offset_micros(text: &str) -> Option<i64> {
    if text.len() == 4
        && !text.contains(':')
        && let Some((hours, minutes)) = text.split_at_checked(2)
    {
        return clock_micros(&format!("{hours}:{minutes}"));
    }
    clock_micros(text)
}

/// Parses `HH:MM:SS.ffffff`, whose later parts are optional, into microseconds.
fn clock_micros(text: &str) -> Option<i64> {
    let (whole, fraction) = text.split_once(['.', ',']).unwrap_or((text, ""));
    let mut micros = 0_i64;
    for (part, unit) in whole
        .splitn(3, ':')
        .zip([3600 * SECOND, 60 * SECOND, SECOND])
    {
        let count = i64::from(part.parse::<u32>().ok()?);
        micros = micros.checked_add(count.checked_mul(unit)?)?;
    }

    for (digit, unit) in fraction.chars().zip([100_000, 10_000, 1000, 100, 10, 1]) {
        micros = micros.checked_add(i64::from(digit.to_digit(10)?) * unit)?;
    }
    Some(micros)
}

/// Converts days since 1970 to year, month and day. 1 BC is the year 0.
pub(crate) fn civil_from_days(days: i64) -> (i64, i8, i8) {
    let date = EPOCH.saturating_add(SignedDuration::from_hours(days.rem_euclid(CYCLE_DAYS) * 24));
    (
        i64::from(date.year()) + days.div_euclid(CYCLE_DAYS) * CYCLE_YEARS,
        date.month(),
        date.day(),
    )
}

/// Formats days since 1970 as an ISO date. As in Java, a year outside 0 to 9999 has a sign.
pub(crate) fn iso_date(days: i64) -> String {
    match civil_from_days(days) {
        (year @ 0..=9999, month, day) => format!("{year:04}-{month:02}-{day:02}"),
        (year, month, day) => format!("{year:+05}-{month:02}-{day:02}"),
    }
}

/// Formats a time such as `13:14:15.5`, with at least `digits` fractional digits.
pub(crate) fn iso_time(micros: i64, digits: usize) -> String {
    let seconds = micros / SECOND;
    let mut fraction = micros % SECOND;
    let mut width = 6;
    let mut text = format!(
        "{:02}:{:02}:{:02}",
        seconds / 3600,
        seconds / 60 % 60,
        seconds % 60
    );
    while width > digits && fraction % 10 == 0 {
        fraction /= 10;
        width -= 1;
    }

    if width > 0 {
        let _ = write!(text, ".{fraction:0width$}");
    }
    text
}

/// Formats a timestamp such as `2024-02-29T13:14:15.5Z`, with at least `digits` fractional digits.
pub(crate) fn iso_timestamp(micros: i64, digits: usize) -> String {
    [
        &iso_date(micros.div_euclid(DAY)),
        "T",
        &iso_time(micros.rem_euclid(DAY), digits),
        "Z",
    ]
    .concat()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn timestamps_of_any_year_are_read_and_written() {
        for (text, iso) in [
            ("1970-01-01", "1970-01-01T00:00:00Z"),
            ("1969-12-31 23:59:59.5", "1969-12-31T23:59:59.5Z"),
            (
                "2024-02-29T01:00:00.123456789+09",
                "2024-02-28T16:00:00.123456Z",
            ),
            ("1900-01-01 08:27:52+08:27:52", "1900-01-01T00:00:00Z"),
            ("0044-03-15 12:00:00+00 BC", "-0043-03-15T12:00:00Z"),
            ("12000-02-29 00:00:00", "+12000-02-29T00:00:00Z"),
        ] {
            let instant = ParsedTime::parse_timestamp(text)
                .expect(text)
                .instant(&Zone::UTC);
            assert_eq!(iso_timestamp(instant, 0), iso);
            assert_eq!(
                ParsedTime::parse_timestamp(iso),
                Some(ParsedTime {
                    local: instant,
                    offset: Some(0)
                })
            );
        }

        for text in [
            "",
            "0000-00-00",
            "2023-02-29",
            "2024-01-01 1:2:3:4",
            "999999999-01-01",
            "한-1-1",
        ] {
            assert_eq!(ParsedTime::parse_timestamp(text), None, "{text}");
        }
    }

    #[test]
    fn a_clock_without_an_offset_is_read_in_the_zone() {
        let zone = Zone::new("America/New_York").expect("a zone");
        let instant = |text| {
            iso_timestamp(
                ParsedTime::parse_timestamp(text)
                    .expect(text)
                    .instant(&zone),
                0,
            )
        };
        assert_eq!(instant("2024-01-01 00:00"), "2024-01-01T05:00:00Z");
        assert_eq!(instant("2024-07-01 00:00"), "2024-07-01T04:00:00Z");
        assert_eq!(instant("2024-07-01 00:00+01"), "2024-06-30T23:00:00Z");
    }
}
