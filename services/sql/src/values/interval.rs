//! [`Interval`]: a length of time, computed and written as PostgreSQL does.

use std::fmt;

use super::{DAY_MS, epoch_ms, utc_datetime};
use crate::Value;

const DAY_US: i64 = DAY_MS * 1_000;
/// The length assumed for a month when it must be converted to days.
const MONTH_DAYS: i64 = 30;

/// The names of each unit, and its months, days and microseconds.
#[rustfmt::skip]
const UNITS: &[(&str, (i32, i32, i64))] = &[
    ("microsecond us", (0, 0, 1)), ("millisecond ms msec", (0, 0, 1_000)), ("second s sec", (0, 0, 1_000_000)),
    ("minute m min", (0, 0, 60_000_000)), ("hour h hr", (0, 0, 3_600_000_000)), ("day d", (0, 1, 0)),
    ("week w", (0, 7, 0)), ("month mon", (1, 0, 0)), ("quarter", (3, 0, 0)), ("year y yr", (12, 0, 0)),
    ("decade", (120, 0, 0)),
];

/// A length of time in months, days and microseconds. As a [`Value`] it is a struct whose first
/// field is the total length, so that it sorts by length.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Interval {
    pub months: i32,
    pub days: i32,
    pub us: i64,
}

impl Interval {
    /// Extracts the months, days and microseconds from a SQL `INTERVAL` value. NULL gives a zero
    /// interval.
    pub fn of(value: &Value) -> Self {
        match value {
            Value::Struct(fields)
                if let [
                    _,
                    Value::Int32(months),
                    Value::Int32(days),
                    Value::Int64(us),
                ] = fields[..] =>
            {
                Self { months, days, us }
            }
            _ => Self::default(),
        }
    }

    /// Returns the length of one unit such as `day` or `hours`, or `None` for an unknown unit.
    pub(crate) fn from_unit(name: &str) -> Option<Self> {
        let name = name.to_lowercase();
        let find = |name| {
            UNITS
                .iter()
                .find(|(names, _)| names.split(' ').any(|known| known == name))
        };
        let (months, days, us) = find(&*name).or_else(|| find(name.strip_suffix('s')?))?.1;
        Some(Self { months, days, us })
    }

    /// Returns the difference of two times, as whole days and a remainder.
    pub(crate) fn between(later_ms: i64, earlier_ms: i64) -> Option<Self> {
        let us = later_ms.checked_sub(earlier_ms)?.checked_mul(1_000)?;
        Some(Self {
            months: 0,
            days: (us / DAY_US) as i32,
            us: us % DAY_US,
        })
    }

    /// Parses text such as `1 day 2.5 hours`, `5m`, `3 days 04:05:06` or `2 weeks ago`.
    pub(crate) fn parse(text: &str) -> Option<Self> {
        let (mut rest, sign) = text
            .trim()
            .strip_suffix(" ago")
            .map_or((text.trim(), 1.0), |rest| (rest, -1.0));
        let mut sum = None;
        while !rest.is_empty() {
            let (number, behind) = split_while(rest, |character| {
                character.is_ascii_digit() || "+-.:".contains(character)
            });
            let (unit, behind) = split_while(behind, char::is_alphabetic);
            let units = match (number.split(':').count(), unit) {
                (2 | 3, "") => &["h", "m", "s"][..],
                (1, "") if behind.is_empty() => &["s"],
                (1, _) => &[unit],
                _ => return None,
            };

            for (count, unit) in number.split(':').zip(units) {
                let count = count
                    .parse::<f64>()
                    .ok()?
                    .copysign(if number.starts_with('-') { -sign } else { sign });
                sum = Some(
                    Self::from_unit(unit)?
                        .scaled(|amount| amount * count)?
                        .plus(sum.unwrap_or_default())?,
                );
            }
            rest = behind;
        }
        sum
    }

    /// Returns the interval's total length in microseconds, counting a month as `MONTH_DAYS` days.
    pub(crate) fn length_us(self) -> i64 {
        (i64::from(self.months) * MONTH_DAYS + i64::from(self.days))
            .saturating_mul(DAY_US)
            .saturating_add(self.us)
    }

    /// Adds two intervals, or returns `None` on overflow.
    pub(crate) fn plus(self, other: Self) -> Option<Self> {
        Some(Self {
            months: self.months.checked_add(other.months)?,
            days: self.days.checked_add(other.days)?,
            us: self.us.checked_add(other.us)?,
        })
    }

    /// Returns the opposite interval, or `None` on overflow.
    pub(crate) fn negated(self) -> Option<Self> {
        Some(Self {
            months: self.months.checked_neg()?,
            days: self.days.checked_neg()?,
            us: self.us.checked_neg()?,
        })
    }

    /// Multiplies or divides the interval, by applying `scale` to its months, days and
    /// microseconds. Fractions of months carry into days, and fractions of days into microseconds.
    /// Returns `None` on overflow.
    pub(crate) fn scaled(self, scale: impl Fn(f64) -> f64) -> Option<Self> {
        let tidy = |number: f64| (number * 1e6).round() / 1e6;
        let months = scale(self.months.into());
        let days = scale(self.days.into());
        let more_days = tidy(months.fract() * MONTH_DAYS as f64);
        let seconds = tidy((days.fract() + more_days.fract()) * 86_400.0);
        let days = days.trunc() + more_days.trunc() + (seconds / 86_400.0).trunc();
        let us = (scale(self.us as f64) + seconds % 86_400.0 * 1e6).round_ties_even();
        (months.abs() < 2e9 && days.abs() < 2e9 && us.abs() < 9e18).then_some(Self {
            months: months as i32,
            days: days as i32,
            us: us as i64,
        })
    }

    /// Adds the interval to a time in epoch milliseconds, or returns `None` on overflow. Adding
    /// months clamps the day: 31 March plus one month is 30 April.
    pub(crate) fn after(self, mut ms: i64) -> Option<i64> {
        if self.months != 0 {
            ms = epoch_ms(
                utc_datetime(ms)
                    .ok()?
                    .checked_add(jiff::Span::new().try_months(self.months).ok()?)
                    .ok()?,
            );
        }
        ms.checked_add(i64::from(self.days) * DAY_MS + self.us.div_euclid(1_000))
    }
}

/// Splits off the leading characters that satisfy `is_first`, and trims the start of the rest.
fn split_while(text: &str, is_first: impl Fn(char) -> bool) -> (&str, &str) {
    let (first, rest) = text.split_at(
        text.find(|character| !is_first(character))
            .unwrap_or(text.len()),
    );
    (first, rest.trim_start())
}

impl From<Interval> for Value {
    fn from(interval: Interval) -> Value {
        Value::Struct(vec![
            interval.length_us().into(),
            interval.months.into(),
            interval.days.into(),
            interval.us.into(),
        ])
    }
}

/// Formats the interval as in `1 year 2 mons -3 days +04:05:06.5`.
impl fmt::Display for Interval {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut parts = Vec::new();
        let mut was_negative = false;
        let mut sign = |is_negative| match std::mem::replace(&mut was_negative, is_negative) {
            _ if is_negative => "-",
            true => "+",
            false => "",
        };

        for (count, unit) in [
            (self.months / 12, "year"),
            (self.months % 12, "mon"),
            (self.days, "day"),
        ] {
            if count != 0 {
                parts.push(format!(
                    "{}{} {unit}{}",
                    sign(count < 0),
                    count.unsigned_abs(),
                    if count == 1 { "" } else { "s" }
                ));
            }
        }

        if self.us != 0 || parts.is_empty() {
            let seconds = self.us.unsigned_abs() / 1_000_000;
            let us = self.us.unsigned_abs() % 1_000_000;
            let time = format!(
                "{}{:02}:{:02}:{:02}.{us:06}",
                sign(self.us < 0),
                seconds / 3_600,
                seconds / 60 % 60,
                seconds % 60
            );
            parts.push(time.trim_end_matches('0').trim_end_matches('.').to_owned());
        }
        f.write_str(&parts.join(" "))
    }
}
