//! Reading a text by a pattern. The case of letters does not count.

use jiff::SignedDuration;
use jiff::civil::Date;

use super::zone::{NAMES, offset_seconds};
use super::{DAY_MS, Item, MONTHS, TimeError, TimePattern, WEEKDAYS, Zone, is_number};

/// The first of the hundred years that a two-digit year of `SimpleDateFormat` falls in. Java starts
/// 80 years before today, but the result of a query must not depend on the day it runs.
const OLD_CENTURY_START: i64 = 1950;

/// The date, time and zone fields parsed from a text. Missing ones are taken from 1970-01-01T00:00.
#[derive(Clone, Debug, Default)]
pub struct Parsed {
    year: Option<i64>,
    month: Option<i64>,
    day: Option<i64>,
    day_of_year: Option<i64>,
    hour: Option<i64>,
    minute: i64,
    second: i64,
    nanos: i64,
    is_afternoon: bool,
    is_before_christ: bool,
    zone: Option<Zone>,
    is_lenient: bool,
}

impl TimePattern {
    /// Parses a text. The error gives the position at which the text does not fit the pattern.
    pub fn parse(&self, text: &str) -> Result<Parsed, TimeError> {
        let mut parsed = Parsed {
            is_lenient: self.is_lenient(),
            ..Parsed::default()
        };
        match parsed.parse_items(&self.items, text) {
            Ok(rest) if rest.is_empty() || self.is_lenient() => Ok(parsed),
            Ok(rest) | Err(rest) => {
                let position = text[..text.len() - rest.len()].chars().count() + 1;
                Err(TimeError(format!(
                    "'{text}' does not fit the time pattern at character {position}"
                )))
            }
        }
    }
}

impl Parsed {
    /// Returns whether the text had a year, a month or a day.
    pub fn has_date_fields(&self) -> bool {
        self.year
            .or(self.month)
            .or(self.day)
            .or(self.day_of_year)
            .is_some()
    }

    /// Returns whether the text had a complete date: a year with a month and day, or with a day of
    /// the year.
    pub fn has_date(&self) -> bool {
        self.year
            .and(self.day_of_year.or(self.month.and(self.day)))
            .is_some()
    }

    /// Returns whether the text had a time of day, which needs at least an hour.
    pub fn has_time(&self) -> bool {
        self.hour.is_some()
    }

    /// Returns the instant in ms since the epoch. `zone` applies unless the text has its own.
    pub fn epoch_ms(&self, zone: &Zone) -> Result<i64, TimeError> {
        let instant = || {
            let local = self.local_date_time()?;
            self.zone
                .as_ref()
                .unwrap_or(zone)
                .rules
                .to_timestamp(local)
                .ok()
        };
        let instant = instant().ok_or_else(|| TimeError("there is no such date".into()))?;
        Ok(instant.as_nanosecond().div_euclid(1_000_000) as i64)
    }

    /// Combines the parsed fields into a local date and time, or returns `None` if they are out of
    /// range.
    fn local_date_time(&self) -> Option<jiff::civil::DateTime> {
        let year = self.year.map_or(1970, |year| {
            if self.is_before_christ {
                1 - year
            } else {
                year
            }
        });
        let months = year
            .checked_mul(12)?
            .checked_add(self.month.unwrap_or(1) - 1)?;
        let first = Date::new(
            months.div_euclid(12).try_into().ok()?,
            months.rem_euclid(12) as i8 + 1,
            1,
        )
        .ok()?;

        let (first, day) = match self.day_of_year {
            Some(day) if !self.is_lenient && day > first.days_in_year().into() => return None,
            Some(day) => (first.first_of_year(), day),
            // Java's "smart" resolver takes 30 February for the last day of the month.
            None if !self.is_lenient => (
                first,
                self.day.unwrap_or(1).min(first.days_in_month().into()),
            ),
            None => (first, self.day.unwrap_or(1)),
        };
        let hour = self.hour.unwrap_or(0);
        let hour = if self.is_afternoon && hour < 12 {
            hour + 12
        } else {
            hour
        };

        let parts = [
            (day - 1, DAY_MS),
            (hour, 3_600_000),
            (self.minute, 60_000),
            (self.second, 1000),
        ];
        let ms = parts
            .into_iter()
            .try_fold(self.nanos / 1_000_000, |sum, (n, unit)| {
                sum.checked_add(n.checked_mul(unit)?)
            })?;
        first
            .at(0, 0, 0, 0)
            .checked_add(SignedDuration::from_millis(ms))
            .ok()
    }

    /// Matches a pattern's fields and literals against `text`, stores the values, and returns the
    /// remaining text. The error is the text from the first mismatch on.
    fn parse_items<'a>(&mut self, items: &[Item], mut text: &'a str) -> Result<&'a str, &'a str> {
        for (index, item) in items.iter().enumerate() {
            if self.is_lenient && matches!(item, Item::Field { .. }) {
                text = text.trim_start_matches([' ', '\t']);
            }

            let rest = match *item {
                Item::Literal(letter) => {
                    text.strip_prefix(|found: char| found.eq_ignore_ascii_case(&letter))
                }
                Item::Field { letter, count } if is_number(letter, count) => self
                    .parse_number_field(letter, count, adjacent_digits(&items[index + 1..]), text),
                Item::Field { letter, .. } => self.parse_text_field(letter, text),
                Item::Optional(ref items) => {
                    let before = self.clone();
                    self.parse_items(items, text).ok().or_else(|| {
                        *self = before;
                        Some(text)
                    })
                }
            };
            text = rest.ok_or(text)?;
        }
        Ok(text)
    }

    /// Parses one numeric field of a Java date pattern, written as `count` times `letter`, and
    /// returns the remaining text. `adjacent` is the number of digits to leave for fields that
    /// follow without a separator: 4 for the year of `yyyyMMdd`.
    fn parse_number_field<'a>(
        &mut self,
        letter: char,
        count: usize,
        adjacent: usize,
        text: &'a str,
    ) -> Option<&'a str> {
        let available = text.bytes().take_while(u8::is_ascii_digit).count();
        let is_year = matches!(letter, 'y' | 'Y') || (letter == 'u' && !self.is_lenient);
        let is_fixed = letter == 'S' || (count == 2 && letter != 'D') || (is_year && count >= 4);
        let width = match self.is_lenient {
            true if adjacent > 0 => count.min(available),
            true => available,
            false if is_fixed => count,
            false => available.saturating_sub(adjacent).max(count),
        };
        if width > available {
            return None;
        }

        let (digits, rest) = text.split_at_checked(width)?;
        let number: i64 = digits.parse().ok()?;
        let within = |first: i64, last: i64| {
            (self.is_lenient || (first..=last).contains(&number)).then_some(number)
        };
        match letter {
            'Y' if !self.is_lenient => {}
            _ if is_year && width == 2 && count <= 2 && self.is_lenient => {
                self.year = Some(OLD_CENTURY_START + (number - OLD_CENTURY_START).rem_euclid(100));
            }
            _ if is_year => {
                self.year = Some(if count == 2 && width == 2 {
                    2000 + number
                } else {
                    number
                });
            }
            'M' | 'L' => self.month = Some(within(1, 12)?),
            'd' => self.day = Some(within(1, 31)?),
            'D' => self.day_of_year = Some(within(1, 366)?),
            'H' => self.hour = Some(within(0, 24)?),
            'k' => self.hour = Some(within(1, 24)? % 24),
            'K' => self.hour = Some(within(0, 11)?),
            'h' => self.hour = Some(within(0, 12).map(|hour| if hour == 12 { 0 } else { hour })?),
            'm' => self.minute = within(0, 59)?,
            's' => self.second = within(0, 59)?,
            'S' if self.is_lenient => self.nanos = number.checked_mul(1_000_000)?,
            'S' => self.nanos = number * 10_i64.pow(9 - count as u32),
            'n' => self.nanos = within(0, 999_999_999)?,
            'A' => (self.hour, self.nanos) = (Some(0), within(0, DAY_MS - 1)? * 1_000_000),
            'N' => (self.hour, self.nanos) = (Some(0), within(0, DAY_MS * 1_000_000 - 1)?),
            _ => {}
        }
        Some(rest)
    }

    /// Parses a textual field, such as a month's name or a zone, and returns the remaining text.
    fn parse_text_field<'a>(&mut self, letter: char, text: &'a str) -> Option<&'a str> {
        match letter {
            'M' | 'L' => parse_name(&MONTHS, text).map(|(index, rest)| {
                self.month = Some(index as i64 + 1);
                rest
            }),
            'E' | 'e' | 'c' => Some(parse_name(&WEEKDAYS, text)?.1),
            'Q' | 'q' => Some(parse_name(&["Q1", "Q2", "Q3", "Q4"], text)?.1),
            'G' => parse_name(&["AD", "BC"], text).map(|(index, rest)| {
                self.is_before_christ = index == 1;
                rest
            }),
            'a' => parse_name(&["AM", "PM"], text).map(|(index, rest)| {
                self.is_afternoon = index == 1;
                rest
            }),
            _ => parse_zone(text, letter, self.is_lenient).map(|(zone, rest)| {
                self.zone = Some(zone);
                rest
            }),
        }
    }
}

/// Returns how many digits a numeric field of a time pattern must leave for the numeric fields
/// directly after it. `following` is the rest of the pattern. For `yyyy` in `yyyyMMdd` the result
/// is 4.
fn adjacent_digits(following: &[Item]) -> usize {
    let width = |item: &Item| match *item {
        Item::Field { letter, count } if is_number(letter, count) => Some(count),
        _ => None,
    };
    following.iter().map_while(width).sum()
}

/// Strips the prefix `word`, ignoring ASCII case.
fn strip_prefix_ignore_case<'a>(text: &'a str, word: &str) -> Option<&'a str> {
    text.split_at_checked(word.len())
        .filter(|(start, _)| start.eq_ignore_ascii_case(word))
        .map(|(_, rest)| rest)
}

/// Matches one of `names`, in full or by its first three letters, at the start of `text`, ignoring
/// case. Returns the name's index and the remaining text.
fn parse_name<'a>(names: &[&str], text: &'a str) -> Option<(usize, &'a str)> {
    let rest = |name: &str| {
        strip_prefix_ignore_case(text, name)
            .or_else(|| strip_prefix_ignore_case(text, name.get(..3)?))
    };
    names
        .iter()
        .enumerate()
        .find_map(|(index, name)| Some((index, rest(name)?)))
}

/// Parses a time zone at the start of `text`, and returns it with the remaining text. A UTC offset
/// is always accepted. An id or name, such as `Asia/Seoul` or `PST`, needs the pattern `letter` to
/// be `z` or `V`, unless `is_lenient`.
fn parse_zone(text: &str, letter: char, is_lenient: bool) -> Option<(Zone, &str)> {
    let fixed = |seconds: i32, rest| Some((Zone::fixed(String::new(), seconds)?, rest));
    let unprefixed =
        strip_prefix_ignore_case(text, "GMT").or_else(|| strip_prefix_ignore_case(text, "UTC"));
    if let Some((seconds, rest)) = offset_seconds(unprefixed.unwrap_or(text)) {
        return fixed(seconds, rest);
    }

    if is_lenient || matches!(letter, 'z' | 'V') {
        let end = text
            .find(|c: char| !c.is_ascii_alphanumeric() && !"/_-+".contains(c))
            .unwrap_or(text.len());
        if text[..end].contains('/') {
            return Some((Zone::new(&text[..end]).ok()?, &text[end..]));
        }

        for (short, full, minutes, region) in NAMES {
            if let Some(rest) = strip_prefix_ignore_case(text, full)
                .or_else(|| strip_prefix_ignore_case(text, short))
            {
                // DateTimeFormatter takes PST for its region, so that it is PDT in summer.
                let region = if is_lenient {
                    None
                } else {
                    Zone::new(region).ok()
                };
                return region
                    .map(|zone| (zone, rest))
                    .or_else(|| fixed(minutes * 60, rest));
            }
        }
    }

    fixed(
        0,
        unprefixed.or_else(|| strip_prefix_ignore_case(text, "Z"))?,
    )
}
