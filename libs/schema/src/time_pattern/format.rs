//! Writing an instant by a pattern.

use std::fmt::Write;

use jiff::civil::{Date, DateTime};

use super::zone::{instant, offset_text};
use super::{Item, MONTHS, TimeError, TimePattern, WEEKDAYS, Zone, is_number};

const DATE_LETTERS: &str = "GyuYDMLdQqwWEecF";
const TIME_LETTERS: &str = "ahKkHmsSAnN";

impl TimePattern {
    /// The instant on the clocks of a zone.
    pub fn format(&self, epoch_ms: i64, zone: &Zone) -> Result<String, TimeError> {
        self.format_fields(epoch_ms, zone, None)
    }

    /// As for a `LocalDate`: a field that is no part of a date is an error.
    pub fn format_date(&self, epoch_days: i32) -> Result<String, TimeError> {
        self.format_fields(i64::from(epoch_days) * super::DAY_MS, &Zone::UTC, Some(DATE_LETTERS))
    }

    /// As for a `LocalTime`: a field that is no part of a time of day is an error.
    pub fn format_time(&self, day_ms: i32) -> Result<String, TimeError> {
        self.format_fields(day_ms.into(), &Zone::UTC, Some(TIME_LETTERS))
    }

    fn format_fields(&self, epoch_ms: i64, zone: &Zone, only: Option<&str>) -> Result<String, TimeError> {
        let at = instant(epoch_ms)?;
        let writer = Writer { time: zone.rules.to_datetime(at), at, zone, only, is_old: self.is_lenient() };
        let mut text = String::with_capacity(self.items.len() * 3);
        match writer.items(&self.items, &mut text) {
            Ok(()) => Ok(text),
            Err(letter) => {
                Err(TimeError(format!("the value has no field for the pattern's letter '{letter}'")))
            }
        }
    }
}

struct Writer<'a> {
    time: DateTime,
    at: jiff::Timestamp,
    zone: &'a Zone,
    only: Option<&'a str>,
    is_old: bool,
}

impl Writer<'_> {
    /// Fails with a letter for which the value has no field.
    fn items(&self, items: &[Item], text: &mut String) -> Result<(), char> {
        for item in items {
            match *item {
                Item::Literal(letter) => text.push(letter),
                Item::Field { letter, .. } if self.only.is_some_and(|only| !only.contains(letter)) => {
                    return Err(letter);
                }
                Item::Field { letter, count } if is_number(letter, count) => {
                    let _ = write!(text, "{:0count$}", self.number(letter, count));
                }
                Item::Field { letter, count } => text.push_str(&self.word(letter, count)),
                Item::Optional(ref items) => {
                    let length = text.len();
                    self.items(items, text).unwrap_or_else(|_| text.truncate(length));
                }
            }
        }
        Ok(())
    }

    fn number(&self, letter: char, count: usize) -> i64 {
        let time = self.time;
        let (hour, nanos) = (i64::from(time.hour()), i64::from(time.subsec_nanosecond()));
        let day_seconds = hour * 3600 + i64::from(time.minute()) * 60 + i64::from(time.second());
        let year = |year: i64| if count == 2 { year.rem_euclid(100) } else { year };
        match letter {
            'u' if self.is_old => time.weekday().to_monday_one_offset().into(),
            'u' => year(time.year().into()),
            'y' => year(if time.year() > 0 { time.year() } else { 1 - time.year() }.into()),
            'Y' => year(saturday(time.date()).year().into()),
            'w' => i64::from(saturday(time.date()).day_of_year() + 6) / 7,
            'W' => i64::from(time.day() + 6 + time.first_of_month().weekday().to_sunday_zero_offset()) / 7,
            'F' => i64::from(time.day() + 6) / 7,
            'e' | 'c' => time.weekday().to_sunday_one_offset().into(),
            'Q' | 'q' => i64::from(time.month() + 2) / 3,
            'M' | 'L' => time.month().into(),
            'D' => time.day_of_year().into(),
            'd' => time.day().into(),
            'H' => hour,
            'k' => (hour + 23) % 24 + 1,
            'K' => hour % 12,
            'h' => (hour + 11) % 12 + 1,
            'm' => time.minute().into(),
            's' => time.second().into(),
            'S' if self.is_old => nanos / 1_000_000,
            'S' => nanos / 10_i64.pow(9 - count as u32),
            'A' => day_seconds * 1000 + nanos / 1_000_000,
            'N' => day_seconds * 1_000_000_000 + nanos,
            _ => nanos,
        }
    }

    fn word(&self, letter: char, count: usize) -> String {
        let time = self.time;
        let name = |full: &str| match count {
            ..=3 => full[..3].to_owned(),
            5 if !self.is_old => full[..1].to_owned(),
            _ => full.to_owned(),
        };
        let seconds = self.zone.rules.to_offset(self.at).seconds();
        match (letter, count) {
            ('M' | 'L', _) => name(MONTHS[time.month() as usize - 1]),
            ('E' | 'e' | 'c', _) => name(WEEKDAYS[time.weekday().to_monday_zero_offset() as usize]),
            ('Q' | 'q', _) => format!("Q{}", self.number('Q', 1)),
            ('G', 4) if !self.is_old => if time.year() > 0 { "Anno Domini" } else { "Before Christ" }.into(),
            ('G', _) => if time.year() > 0 { "AD" } else { "BC" }.into(),
            ('a', _) => if time.hour() < 12 { "AM" } else { "PM" }.into(),
            ('V', _) => self.zone.id.to_string(),
            ('z', _) => self.zone.name(self.at, count >= 4),
            ('Z', _) if count < 4 || self.is_old => offset_text(seconds, "", true),
            ('O', _) | ('Z', 4) if seconds == 0 => "GMT".into(),
            ('O', ..=3) => format!(
                "GMT{}",
                offset_text(seconds, ":", false).replacen("+0", "+", 1).replacen("-0", "-", 1)
            ),
            ('O' | 'Z', 4) => format!("GMT{}", offset_text(seconds, ":", true)),
            ('X' | 'Z', _) if seconds == 0 => "Z".into(),
            _ => offset_text(seconds, if count % 2 == 1 && count > 1 { ":" } else { "" }, count > 1),
        }
    }
}

/// In the United States a week begins on Sunday, and belongs to the year of its last day.
fn saturday(date: Date) -> Date {
    let days = 6 - date.weekday().to_sunday_zero_offset();
    date.saturating_add(jiff::Span::new().days(i64::from(days)))
}
