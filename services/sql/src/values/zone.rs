//! Time zones: that of a session, and those in the text of a time.

use std::sync::Arc;

use jiff::civil::{Date, DateTime, Time};
use ottla_formats::time_pattern::Zone;

use super::{DAY_MS, Interval, epoch_ms};

/// The abbreviations that a time may end with, and their hours east of Greenwich in PostgreSQL.
#[rustfmt::skip]
const ABBREVIATIONS: &[(&str, i8)] = &[
    ("Z", 0), ("UTC", 0), ("GMT", 0), ("BST", 1), ("CET", 1), ("CEST", 2), ("EET", 2), ("EEST", 3), ("JST", 9),
    ("KST", 9), ("EDT", -4), ("EST", -5), ("CDT", -5), ("CST", -6), ("MDT", -6), ("MST", -7), ("PDT", -7), ("PST", -8),
];

/// The time zone in which a session displays and parses a `timestamptz`. The default is UTC.
#[derive(Clone, Debug, Default)]
pub struct SessionZone(Option<Arc<Zone>>);

/// A date, perhaps with a time of day and a zone, in one of the spellings that PostgreSQL reads.
#[derive(Debug)]
pub(crate) struct ParsedDateTime {
    clock: DateTime,
    zone: Option<SessionZone>,
    pub(crate) has_time: bool,
}

impl SessionZone {
    pub(crate) const UTC: &Self = &Self(None);

    /// Parses a value of PostgreSQL's `TimeZone` variable: a region name or a POSIX offset. POSIX
    /// offsets are positive west of Greenwich, so `GMT-9` and `<+09>-09` both mean nine hours ahead
    /// of UTC.
    pub fn named(name: &str) -> Option<Self> {
        let offset = match name.strip_prefix('<') {
            Some(quoted) => quoted.split_once('>')?.1,
            None => name.trim_start_matches(|letter: char| letter.is_ascii_alphabetic()),
        };
        match offset.strip_prefix('-') {
            _ if name == "UTC" => Some(Self::default()),
            Some(east) => Self::of(&format!("+{east}")),
            None if offset.starts_with(|letter: char| letter == '+' || letter.is_ascii_digit()) => {
                Self::of(&format!("-{}", offset.trim_start_matches('+'))).or_else(|| Self::of(name))
            }
            None => Self::of(name),
        }
    }

    /// Looks up a time zone by its region name or UTC offset, or returns `None` if it is unknown.
    fn of(id: &str) -> Option<Self> {
        Zone::new(id).ok().map(|zone| Self(Some(Arc::new(zone))))
    }

    /// Returns the zone's offset from UTC at an instant, or 0 if the instant is out of range.
    pub(crate) fn offset_ms(&self, instant_ms: i64) -> i64 {
        self.0
            .as_ref()
            .and_then(|zone| zone.offset_ms(instant_ms).ok())
            .unwrap_or(0)
    }

    /// Converts epoch milliseconds to local wall-clock milliseconds, by adding this zone's UTC
    /// offset.
    pub(crate) fn clock(&self, instant_ms: i64) -> i64 {
        instant_ms.saturating_add(self.offset_ms(instant_ms))
    }

    /// Converts a wall-clock time to an instant. An ambiguous time gives the later instant, and a
    /// skipped time uses the offset from before the transition.
    pub(crate) fn instant(&self, clock_ms: i64) -> i64 {
        let before = self.offset_ms(clock_ms.saturating_sub(DAY_MS));
        let after = self.offset_ms(clock_ms.saturating_add(DAY_MS));
        let is_after = self.offset_ms(clock_ms.saturating_sub(after)) == after;
        clock_ms.saturating_sub(if is_after { after } else { before })
    }

    /// Adds an interval to an instant. Months and days follow the session's time zone, so a day may
    /// last 23 or 25 hours. Smaller units are added as elapsed time.
    pub(crate) fn after(&self, instant_ms: i64, length: Interval) -> Option<i64> {
        let moved = match length {
            Interval {
                months: 0, days: 0, ..
            } => instant_ms,
            _ => self.instant(Interval { us: 0, ..length }.after(self.clock(instant_ms))?),
        };
        moved.checked_add(length.us.div_euclid(1_000))
    }
}

impl From<Arc<Zone>> for SessionZone {
    fn from(zone: Arc<Zone>) -> Self {
        Self(Some(zone))
    }
}

impl ParsedDateTime {
    /// Parses a date with an optional time and zone, such as `2024-03-02`, `2024/3/2 9:00`,
    /// `20240302`, `2024-03-02T09:00:00.5 +09` or `2024-03-02 09:00 Asia/Seoul`.
    pub(crate) fn parse(text: &str) -> Option<Self> {
        let (date, rest) = text
            .trim()
            .split_once(['T', 't', ' '])
            .unwrap_or((text.trim(), ""));
        let date = parse_date(date)?;
        let rest = rest.trim_start();
        let is_of_time = |letter: char| letter.is_ascii_digit() || letter == ':' || letter == '.';
        let (time, zone) = rest.split_at(
            rest.find(|letter| !is_of_time(letter))
                .unwrap_or(rest.len()),
        );
        let clock = match time.strip_prefix("24:") {
            // The end of a day is the start of the next.
            Some(rest) if parse_time(&format!("0:{rest}"))? == Time::midnight() => {
                date.tomorrow().ok()?.into()
            }
            _ if time.is_empty() => date.into(),
            _ => date.to_datetime(parse_time(time)?),
        };

        let zone = if zone.is_empty() {
            None
        } else {
            Some(parse_zone(zone.trim_start())?)
        };
        Some(Self {
            clock,
            zone,
            has_time: !time.is_empty(),
        })
    }

    pub(crate) fn has_zone(&self) -> bool {
        self.zone.is_some()
    }

    /// Returns the parsed date and time in epoch milliseconds as if it were UTC, ignoring any zone
    /// in the text.
    pub(crate) fn clock_ms(&self) -> i64 {
        epoch_ms(self.clock)
    }

    /// Returns the instant in epoch milliseconds, using `zone` if the text names none.
    pub(crate) fn instant_ms(&self, zone: &SessionZone) -> i64 {
        self.zone.as_ref().unwrap_or(zone).instant(self.clock_ms())
    }

    /// Returns the nanoseconds since the epoch, using `zone` if the text names no time zone.
    pub(crate) fn instant_ns(&self, zone: &SessionZone) -> i128 {
        i128::from(self.instant_ms(zone)) * 1_000_000
            + i128::from(self.clock.subsec_nanosecond() % 1_000_000)
    }
}

/// Parses a time that begins with an ISO date to nanoseconds since 1970, assuming UTC if it names
/// no zone. Returns `None` for any other text.
pub(crate) fn parse_instant(text: &str) -> Option<i128> {
    let [_, _, _, _, b'-', _, _, b'-', _, _, ..] = text.as_bytes() else {
        return None;
    };
    ottla_formats::topic::instant(text).or_else(|| {
        ParsedDateTime::parse(text)
            .filter(|time| time.has_time)
            .map(|time| time.instant_ns(SessionZone::UTC))
    })
}

/// Parses an unsigned number whose digit count is within `count`, or returns `None`.
fn parse_number<T: std::str::FromStr>(
    digits: &str,
    count: std::ops::RangeInclusive<usize>,
) -> Option<T> {
    let is_number =
        count.contains(&digits.len()) && digits.bytes().all(|byte| byte.is_ascii_digit());
    if is_number { digits.parse().ok() } else { None }
}

/// Parses a date written as `2024-01-31`, `2024/1/31` or `20240131`.
fn parse_date(text: &str) -> Option<Date> {
    let mut parts = text.splitn(3, ['-', '/']);
    let [year, month, day] = match [parts.next(), parts.next(), parts.next()] {
        [Some(year), Some(month), Some(day)] => [year, month, day],
        _ if text.len() == 8 => [text.get(..4)?, text.get(4..6)?, text.get(6..)?],
        _ => return None,
    };
    Date::new(
        parse_number(year, 4..=4)?,
        parse_number(month, 1..=2)?,
        parse_number(day, 1..=2)?,
    )
    .ok()
}

/// Parses a time of day as `HH:MM`, with optional seconds and a fraction of up to nine digits.
fn parse_time(text: &str) -> Option<Time> {
    let (hour, rest) = text.split_once(':')?;
    let (minute, second) = rest.split_once(':').unwrap_or((rest, "0"));
    let (second, fraction) = second.split_once('.').unwrap_or((second, "0"));
    let nanoseconds = parse_number::<i32>(fraction, 1..=9)? * 10_i32.pow(9 - fraction.len() as u32);
    Time::new(
        parse_number(hour, 1..=2)?,
        parse_number(minute, 1..=2)?,
        parse_number(second, 1..=2)?,
        nanoseconds,
    )
    .ok()
}

/// Parses a time zone given as a known abbreviation, an offset such as `+09` or a name such as
/// `Asia/Seoul`.
fn parse_zone(text: &str) -> Option<SessionZone> {
    match ABBREVIATIONS
        .iter()
        .find(|(name, _)| name.eq_ignore_ascii_case(text))
    {
        Some((_, 0)) => Some(SessionZone::default()),
        Some((_, hours)) => SessionZone::of(&format!("{hours:+}")),
        None if text.starts_with(['+', '-']) || text.contains('/') && !text.contains(' ') => {
            SessionZone::of(text)
        }
        None => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::values::timestamp_text;

    #[test]
    fn a_time_is_read_in_its_own_zone_or_else_in_that_of_the_session() {
        let session = SessionZone::named("GMT-09:00").unwrap();
        let read = |text| {
            ParsedDateTime::parse(text).map(|time| timestamp_text(time.instant_ms(&session)))
        };
        for text in [
            "2024-03-02 9:00",
            "2024/3/2 00:00:00 utc",
            "2024-03-01T19:00 EST",
            "20240302 01:00 +01",
        ] {
            assert_eq!(
                read(text).as_deref(),
                Some("2024-03-02T00:00:00.000"),
                "{text}"
            );
        }

        for text in [
            "2024-03-02-01",
            "2024-02-30",
            "2024-03-02 10:00 INFO",
            "2024-03-02 1:00 PM",
            "한글날짜",
        ] {
            assert_eq!(read(text), None, "{text}");
        }
    }

    #[test]
    fn the_hours_of_a_posix_zone_count_to_the_west() {
        for (name, minutes) in [
            ("UTC", 0),
            ("<+09>-09", 540),
            ("UTC+3", -180),
            ("-05:30", 330),
            ("EST5", -300),
        ] {
            assert_eq!(
                SessionZone::named(name).unwrap().offset_ms(0),
                minutes * 60_000,
                "{name}"
            );
        }
        assert!(SessionZone::named("Mars/Olympus").is_none());
    }
}
