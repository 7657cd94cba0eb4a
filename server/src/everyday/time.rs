//! The times of `--since`, and of the records that `ottla tail` shows.

use std::time::{Duration, UNIX_EPOCH};

use ottla_process::now_ms;

use super::Result;

/// The last millisecond of the year 9999.
const RFC_3339_MS_MAX: u64 = 253_402_300_799_999;

/// Parses an age such as `1h`, or a time such as `2027-01-03T09:00:00+09:00`, to a timestamp in ms.
pub(super) fn parse(text: &str) -> Result<i64> {
    let ms = |duration: Duration| i64::try_from(duration.as_millis()).unwrap_or(i64::MAX);
    if let Ok(age) = humantime::parse_duration(text) {
        return Ok(now_ms().saturating_sub(ms(age)).max(0));
    }

    let timestamp = split_offset(text).and_then(|(local, offset_minutes)| {
        let as_utc = humantime::parse_rfc3339_weak(local)
            .ok()?
            .duration_since(UNIX_EPOCH)
            .ok()?;
        Some((ms(as_utc) - offset_minutes * 60_000).max(0))
    });
    timestamp.ok_or_else(|| {
        "give an age such as 90s, 15m, 1h or 2d, or a time with its zone such as 2027-01-03T09:00:00+09:00"
            .to_owned()
    })
}

/// Splits an RFC 3339 time into its local part and its offset from UTC in minutes.
fn split_offset(text: &str) -> Option<(&str, i64)> {
    if let Some(local) = text.strip_suffix('Z') {
        return Some((local, 0));
    }

    let (local, offset) = text.split_at(text.rfind(['+', '-'])?);
    let (hours, minutes) = offset[1..].split_once(':')?;
    let minutes =
        i64::from(hours.parse::<u8>().ok()?) * 60 + i64::from(minutes.parse::<u8>().ok()?);
    Some((
        local,
        if offset.starts_with('-') {
            -minutes
        } else {
            minutes
        },
    ))
}

/// Formats a record's timestamp in UTC. One that is no date stays a number.
pub(super) fn format(timestamp_ms: i64) -> String {
    match u64::try_from(timestamp_ms) {
        Ok(ms @ ..=RFC_3339_MS_MAX) => {
            humantime::format_rfc3339_millis(UNIX_EPOCH + Duration::from_millis(ms)).to_string()
        }
        _ => timestamp_ms.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_time_needs_its_zone() {
        for text in [
            "2027-01-03T00:00:00Z",
            "2027-01-03 09:00:00+09:00",
            "2027-01-02T20:30:00.000-03:30",
        ] {
            assert_eq!(
                parse(text).map(format).as_deref(),
                Ok("2027-01-03T00:00:00.000Z"),
                "{text}"
            );
        }

        for text in ["2027-01-03T09:00:00", "2027-01-03", "10", "", "-", "어제"] {
            assert!(parse(text).is_err(), "{text}");
        }
    }

    #[test]
    fn times_beyond_the_calendar_do_not_panic() {
        assert_eq!(parse("900y"), Ok(0));
        assert_eq!(
            [format(-1), format(i64::MAX)],
            ["-1".to_owned(), i64::MAX.to_string()]
        );
    }
}
