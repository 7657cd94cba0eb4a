//! Time zones, by the ids that Java's `ZoneId.of` takes.

use std::borrow::Cow;

use jiff::Timestamp;
use jiff::tz::{Offset, TimeZone};
use ottla_base::time_pattern::offset_text;

use super::TimeError;

/// The names that can be read: abbreviation, full name, minutes east of Greenwich, and region.
pub(super) const NAMES: &[(&str, &str, i32, &str)] = &[
    ("UTC", "Coordinated Universal Time", 0, "UTC"),
    ("GMT", "Greenwich Mean Time", 0, "GMT"),
    ("BST", "British Summer Time", 60, "Europe/London"),
    ("CEST", "Central European Summer Time", 120, "Europe/Paris"),
    ("CET", "Central European Standard Time", 60, "Europe/Paris"),
    (
        "EEST",
        "Eastern European Summer Time",
        180,
        "Europe/Bucharest",
    ),
    (
        "EET",
        "Eastern European Standard Time",
        120,
        "Europe/Bucharest",
    ),
    ("IST", "India Standard Time", 330, "Asia/Kolkata"),
    ("KST", "Korean Standard Time", 540, "Asia/Seoul"),
    ("JST", "Japan Standard Time", 540, "Asia/Tokyo"),
    (
        "AEST",
        "Australian Eastern Standard Time",
        600,
        "Australia/Sydney",
    ),
    (
        "AEDT",
        "Australian Eastern Daylight Time",
        660,
        "Australia/Sydney",
    ),
    ("EST", "Eastern Standard Time", -300, "America/New_York"),
    ("EDT", "Eastern Daylight Time", -240, "America/New_York"),
    ("CST", "Central Standard Time", -360, "America/Chicago"),
    ("CDT", "Central Daylight Time", -300, "America/Chicago"),
    ("MST", "Mountain Standard Time", -420, "America/Denver"),
    ("MDT", "Mountain Daylight Time", -360, "America/Denver"),
    ("PST", "Pacific Standard Time", -480, "America/Los_Angeles"),
    ("PDT", "Pacific Daylight Time", -420, "America/Los_Angeles"),
];

const OFFSET_SECONDS_MAX: i32 = 18 * 3600;

/// A time zone: a region such as `Asia/Seoul`, or a fixed offset such as `+09:00` or `GMT+9`.
/// Regions need the Cargo feature `native`, which includes the time zone database.
#[derive(Clone, Debug)]
pub struct Zone {
    pub(super) id: Cow<'static, str>,
    pub(super) rules: TimeZone,
}

impl Zone {
    /// Coordinated Universal Time.
    pub const UTC: Zone = Zone {
        id: Cow::Borrowed("UTC"),
        rules: TimeZone::UTC,
    };

    /// Parses a zone id like Java's `ZoneId.of`.
    pub fn new(id: &str) -> Result<Zone, TimeError> {
        let prefix = ["UTC", "GMT", "UT"]
            .into_iter()
            .find(|prefix| id.starts_with(prefix))
            .unwrap_or("");
        let offset = &id[prefix.len()..];
        let zone = match offset_seconds(offset) {
            _ if id == "Z" || (offset.is_empty() && !id.is_empty()) => {
                Zone::fixed(id.to_owned(), 0)
            }
            Some((seconds, "")) => Zone::fixed(
                format!("{prefix}{}", offset_text(seconds, ":", true)),
                seconds,
            ),
            _ => TimeZone::get(id).ok().map(|rules| Zone {
                id: id.to_owned().into(),
                rules,
            }),
        };

        zone.ok_or_else(|| {
            TimeError(format!(
                "'{id}' is no time zone such as Asia/Seoul or +09:00"
            ))
        })
    }

    /// Creates a zone with a fixed offset of `seconds` ahead of UTC; `None` if that is out of
    /// range.
    pub(super) fn fixed(id: String, seconds: i32) -> Option<Zone> {
        Some(Zone {
            id: id.into(),
            rules: TimeZone::fixed(Offset::from_seconds(seconds).ok()?),
        })
    }

    /// Returns how far the zone's clocks are ahead of UTC at an instant.
    pub fn offset_ms(&self, epoch_ms: i64) -> Result<i64, TimeError> {
        Ok(i64::from(self.rules.to_offset(instant(epoch_ms)?).seconds()) * 1000)
    }

    /// Returns the zone's abbreviation at the instant `at`, or its full name if `is_full`. Falls
    /// back to its id or a `GMT` offset.
    pub(super) fn name(&self, at: Timestamp, is_full: bool) -> String {
        let info = self.rules.to_offset_info(at);
        let seconds = info.offset().seconds();
        let short = if self.rules.iana_name().is_some() && seconds != 0 {
            info.abbreviation()
        } else {
            &self.id
        };
        let short = if short.contains('/') {
            info.abbreviation()
        } else {
            short
        };

        match NAMES
            .iter()
            .find(|(name, _, minutes, _)| *name == short && minutes * 60 == seconds)
        {
            Some((_, full, ..)) if is_full => (*full).to_owned(),
            _ if short != self.id && (is_full || short.starts_with(['+', '-'])) => {
                format!("GMT{}", offset_text(seconds, ":", true))
            }
            _ => short.to_owned(),
        }
    }
}

/// Converts epoch milliseconds to a timestamp. Fails outside the years -9999 to 9999.
pub(super) fn instant(epoch_ms: i64) -> Result<Timestamp, TimeError> {
    Timestamp::from_millisecond(epoch_ms).map_err(|_| {
        TimeError(format!(
            "{epoch_ms} ms is not within the years -9999 to 9999"
        ))
    })
}

/// Parses a UTC offset at the start of `text`, and returns it in seconds with the remaining text.
/// The forms are `+h`, `+hh`, `+hhmm`, `+hh:mm`, `+hhmmss` and `+hh:mm:ss`, with either sign.
pub(super) fn offset_seconds(text: &str) -> Option<(i32, &str)> {
    let sign = if text.starts_with('-') { -1 } else { 1 };
    let mut rest = text.strip_prefix(['+', '-'])?;
    let digits = |text: &str| text.bytes().take(2).take_while(u8::is_ascii_digit).count();
    let (hours, behind) = rest.split_at(digits(rest));
    let mut seconds = hours.parse::<i32>().ok()? * 3600;
    rest = behind;

    for unit in [60, 1] {
        let behind = rest.strip_prefix(':').unwrap_or(rest);
        if digits(behind) < 2 {
            break;
        }
        seconds += behind[..2]
            .parse::<i32>()
            .ok()
            .filter(|number| *number < 60)?
            * unit;
        rest = &behind[2..];
    }
    (seconds <= OFFSET_SECONDS_MAX).then_some((sign * seconds, rest))
}
