//! Writing a time by a pattern, in the locale `en_US`.

use std::fmt::Write as _;

use jiff::SignedDuration;
use jiff::civil::date;

use super::{DAY_MS, Item, MONTHS, WEEKDAYS, is_number, read};

/// A formatter of timestamps by the patterns of Java's `DateTimeFormatter` or `SimpleDateFormat`.
/// Its time zone offset and names are fixed, so they must be right for the timestamp being
/// formatted.
#[expect(missing_debug_implementations, reason = "it holds a closure")]
pub struct Writer<'a> {
    pub offset_seconds: i32,
    pub zone_id: &'a str,
    /// Gives the full name for `true`, and else the abbreviation.
    pub zone_name: &'a dyn Fn(bool) -> String,
    /// The pattern letters for which the value has fields, or `None` if it has all.
    pub only: Option<&'a str>,
    /// Whether the rules are those of `SimpleDateFormat`, not of `DateTimeFormatter`.
    pub is_old: bool,
}

/// A local date and time of day, split into calendar fields.
struct Time {
    epoch_days: i64,
    year: i64,
    /// The month, from 1.
    month: i64,
    day: i64,
    day_of_year: i64,
    /// The day of the week, where Monday is 0.
    weekday: i64,
    day_ms: i64,
}

impl Writer<'_> {
    /// Formats the time `epoch_ms` by the parsed pattern `items`. Fails with the offending letter
    /// if the pattern asks for a field that the value lacks, such as the hour of a plain date.
    pub fn write(&self, items: &[Item], epoch_ms: i64) -> Result<String, char> {
        let local_ms = epoch_ms.saturating_add(i64::from(self.offset_seconds) * 1000);
        let time = Time::new(local_ms.div_euclid(DAY_MS), local_ms.rem_euclid(DAY_MS));
        let mut text = String::with_capacity(items.len() * 3);
        self.write_items(items, &time, &mut text).map(|()| text)
    }

    /// Formats `time` by the pattern `items`, and appends it to `text`. The error is the pattern
    /// letter of an unsupported field. An optional section with such a field is omitted instead.
    fn write_items(&self, items: &[Item], time: &Time, text: &mut String) -> Result<(), char> {
        for item in items {
            match *item {
                Item::Literal(letter) => text.push(letter),
                Item::Field { letter, .. }
                    if self.only.is_some_and(|only| !only.contains(letter)) =>
                {
                    return Err(letter);
                }
                Item::Field { letter, count } if is_number(letter, count) => {
                    let _ = write!(text, "{:0count$}", self.numeric_field(time, letter, count));
                }
                Item::Field { letter, count } => {
                    text.push_str(&self.text_field(time, letter, count));
                }
                Item::Optional(ref items) => {
                    let length = text.len();
                    self.write_items(items, time, text)
                        .unwrap_or_else(|_| text.truncate(length));
                }
            }
        }
        Ok(())
    }

    /// Returns the number that a field of a Java date pattern stands for. For `yy`, `letter` is
    /// `y`, `count` is 2, and the result is the two-digit year.
    fn numeric_field(&self, time: &Time, letter: char, count: usize) -> i64 {
        let hour = time.day_ms / 3_600_000;
        let nanos = time.day_ms % 1000 * 1_000_000;
        let year = |year: i64| {
            if count == 2 {
                year.rem_euclid(100)
            } else {
                year
            }
        };

        // In the United States a week begins on Sunday, and belongs to the year of its last day.
        let from_sunday = (time.weekday + 1) % 7;
        let saturday = || Time::new(time.epoch_days + 6 - from_sunday, 0);
        match letter {
            'u' if self.is_old => time.weekday + 1,
            'u' => year(time.year),
            'y' => year(if time.year > 0 {
                time.year
            } else {
                1 - time.year
            }),
            'Y' => year(saturday().year),
            'w' => (saturday().day_of_year + 6) / 7,
            'W' => (time.day + 12 - from_sunday) / 7,
            'F' => (time.day + 6) / 7,
            'e' | 'c' => from_sunday + 1,
            'Q' | 'q' => (time.month + 2) / 3,
            'M' | 'L' => time.month,
            'D' => time.day_of_year,
            'd' => time.day,
            'H' => hour,
            'k' => (hour + 23) % 24 + 1,
            'K' => hour % 12,
            'h' => (hour + 11) % 12 + 1,
            'm' => time.day_ms / 60_000 % 60,
            's' => time.day_ms / 1000 % 60,
            'S' if self.is_old => nanos / 1_000_000,
            'S' => nanos / 10_i64.pow(9 - count as u32),
            'A' => time.day_ms,
            'N' => time.day_ms * 1_000_000,
            _ => nanos,
        }
    }

    /// Formats a non-numeric field of a Java date pattern, in which `letter` is repeated `count`
    /// times. For example, `MMM` gives `Jan`.
    fn text_field(&self, time: &Time, letter: char, count: usize) -> String {
        let name = |full: &str| match count {
            ..=3 => full[..3].to_owned(),
            5 if !self.is_old => full[..1].to_owned(),
            _ => full.to_owned(),
        };
        let seconds = self.offset_seconds;

        match (letter, count) {
            ('M' | 'L', _) => name(MONTHS[time.month as usize - 1]),
            ('E' | 'e' | 'c', _) => name(WEEKDAYS[time.weekday as usize]),
            ('Q' | 'q', _) => format!("Q{}", self.numeric_field(time, 'Q', 1)),
            ('G', 4) if !self.is_old => if time.year > 0 {
                "Anno Domini"
            } else {
                "Before Christ"
            }
            .into(),
            ('G', _) => if time.year > 0 { "AD" } else { "BC" }.into(),
            ('a', _) => if time.day_ms < DAY_MS / 2 { "AM" } else { "PM" }.into(),
            ('V', _) => self.zone_id.to_owned(),
            ('z', _) => (self.zone_name)(count >= 4),
            ('Z', _) if count < 4 || self.is_old => offset_text(seconds, "", true),
            ('O', _) | ('Z', 4) if seconds == 0 => "GMT".into(),
            ('O', ..=3) => format!(
                "GMT{}",
                offset_text(seconds, ":", false)
                    .replacen("+0", "+", 1)
                    .replacen("-0", "-", 1)
            ),
            ('O' | 'Z', 4) => format!("GMT{}", offset_text(seconds, ":", true)),
            ('X' | 'Z', _) if seconds == 0 => "Z".into(),
            _ => offset_text(
                seconds,
                if count % 2 == 1 && count > 1 { ":" } else { "" },
                count > 1,
            ),
        }
    }
}

impl Time {
    /// Computes the Gregorian calendar fields, such as year, month and weekday, from days since
    /// 1970 and milliseconds since midnight.
    fn new(epoch_days: i64, day_ms: i64) -> Self {
        // The calendar repeats after 400 years, which takes `jiff` beyond the year 9999.
        const CYCLE_DAYS: i64 = 146_097;
        let within = SignedDuration::from_hours(24 * epoch_days.rem_euclid(CYCLE_DAYS));
        let date = date(1970, 1, 1).saturating_add(within);
        Self {
            epoch_days,
            year: i64::from(date.year()) + 400 * epoch_days.div_euclid(CYCLE_DAYS),
            month: date.month().into(),
            day: date.day().into(),
            day_of_year: date.day_of_year().into(),
            weekday: date.weekday().to_monday_zero_offset().into(),
            day_ms,
        }
    }
}

/// Formats a time in UTC by a valid pattern of `SimpleDateFormat`.
pub fn format_utc(pattern: &str, epoch_ms: i64) -> String {
    let writer = Writer {
        offset_seconds: 0,
        zone_id: "UTC",
        zone_name: &|_| "UTC".to_owned(),
        only: None,
        is_old: true,
    };
    let items = read(pattern, false, &|_| usize::MAX).unwrap_or_default();
    writer.write(&items, epoch_ms).unwrap_or_default()
}

/// Formats a zone offset as `+09`, `+0900` or `+09:00`. Minutes that are not zero are always
/// written.
pub fn offset_text(seconds: i32, separator: &str, with_minutes: bool) -> String {
    let sign = if seconds < 0 { '-' } else { '+' };
    let minutes = seconds.abs() / 60;
    if with_minutes || minutes % 60 != 0 {
        format!("{sign}{:02}{separator}{:02}", minutes / 60, minutes % 60)
    } else {
        format!("{sign}{:02}", minutes / 60)
    }
}
