//! The fields and the units of times.

use bigdecimal::BigDecimal;
use jiff::civil::{Date, DateTime};

use crate::Value;
use crate::expression::{EvaluationError, ValueResult, fail};
use crate::values::{DAY_MS, Interval, epoch_ms, utc_datetime};

/// Parses a unit name such as `minute` into an interval of that length.
pub(super) fn unit(name: &str) -> Result<Interval, EvaluationError> {
    Interval::from_unit(name).map_or_else(
        || fail("the unit is none such as 'minute', 'day' or 'month'"),
        Ok,
    )
}

/// Returns the number of months since January of the year 0.
fn months(time: DateTime) -> i32 {
    i32::from(time.year()) * 12 + i32::from(time.month()) - 1
}

/// Returns the start of the bin of `width` that contains `ms`. Bins are counted from `origin_ms`,
/// except bins of months, which are counted from January 2000.
pub(super) fn bin_start(width: Interval, ms: i64, origin_ms: i64) -> Result<i64, EvaluationError> {
    match (width, width.length_us() / 1_000) {
        (
            Interval {
                months: count @ 1..,
                days: 0,
                us: 0,
            },
            _,
        ) => {
            let month = months(utc_datetime(ms)?);
            let month = month - (month - 2000 * 12).rem_euclid(count);
            Ok(epoch_ms(Date::new(
                month.div_euclid(12).try_into()?,
                month.rem_euclid(12) as i8 + 1,
                1,
            )?))
        }
        (Interval { months: 0, .. }, width_ms @ 1..) => {
            Ok(ms.saturating_sub(ms.saturating_sub(origin_ms).rem_euclid(width_ms)))
        }
        _ => fail("the width is some months, or a millisecond or more"),
    }
}

/// Returns the difference between two epoch-millisecond timestamps in the unit `name`, counting the
/// boundaries crossed: 31 January to 1 February is one month. Weeks are instead counted as whole
/// spans of seven days.
pub(super) fn date_diff(name: &str, [from, to]: [i64; 2]) -> ValueResult {
    let unit = unit(name)?;
    let start = utc_datetime(from)?;
    let end = utc_datetime(to)?;
    Ok(match (unit.months, unit.length_us()) {
        _ if unit.days == 7 => (to.div_euclid(DAY_MS) - from.div_euclid(DAY_MS)) / 7,
        (0, us) => (to * 1_000).div_euclid(us) - (from * 1_000).div_euclid(us),
        (count, _) => (months(end).div_euclid(count) - months(start).div_euclid(count)).into(),
    }
    .into())
}

/// Returns the interval between two times in months, days and time, as PostgreSQL's `age` does. If
/// the days come out negative, one month is converted to days, using the length of the earlier
/// time's month.
pub(super) fn age(later_ms: i64, earlier_ms: i64) -> ValueResult {
    let (sign, to, from) = if later_ms < earlier_ms {
        (-1, earlier_ms, later_ms)
    } else {
        (1, later_ms, earlier_ms)
    };
    let ms = to.rem_euclid(DAY_MS) - from.rem_euclid(DAY_MS);
    let to = utc_datetime(to)?;
    let from = utc_datetime(from)?;
    let days = i32::from(to.day() - from.day()) - i32::from(ms < 0);
    Ok(Interval {
        months: sign * (months(to) - months(from) - i32::from(days < 0)),
        days: sign
            * if days < 0 {
                days + i32::from(from.days_in_month())
            } else {
                days
            },
        us: i64::from(sign) * ms.rem_euclid(DAY_MS) * 1_000,
    }
    .into())
}

/// Implements `EXTRACT`: returns the field `name`, such as `hour`, of a date, time, timestamp or
/// interval. The result is a decimal with the same scale as in PostgreSQL.
pub(super) fn extract_field(name: &str, value: &Value) -> ValueResult {
    let (day, Interval { months, days, us }) = match *value {
        Value::Timestamp(ms) => (
            Some(ms.div_euclid(DAY_MS)),
            Interval {
                us: ms.rem_euclid(DAY_MS) * 1_000,
                ..Interval::default()
            },
        ),
        Value::Date(days) => (Some(days.into()), Interval::default()),
        Value::Time(ms) => (
            None,
            Interval {
                us: i64::from(ms) * 1_000,
                ..Interval::default()
            },
        ),
        _ => (None, Interval::of(value)),
    };

    let decimal = |digits: i128, scale| Ok(BigDecimal::new(digits.into(), scale).into());
    let whole: i64 = match (
        name.trim_end_matches('s'),
        day.map(|day| utc_datetime(day.saturating_mul(DAY_MS)))
            .transpose()?,
    ) {
        ("epoch", _) => {
            let seconds = (day.unwrap_or(days.into()) + i64::from(months % 12) * 30) * 86_400
                + i64::from(months / 12) * 31_557_600;
            if matches!(value, Value::Date(_)) {
                seconds
            } else {
                return decimal(i128::from(seconds) * 1_000_000 + i128::from(us), 6);
            }
        }
        ("second", _) => return decimal((us % 60_000_000).into(), 6),
        ("millisecond", _) => return decimal((us % 60_000_000).into(), 3),
        ("microsecond", _) => us % 60_000_000,
        ("minute", _) => us / 60_000_000 % 60,
        ("hour", _) => us / 3_600_000_000,
        ("day", date) => date.map_or(days.into(), |date| date.day().into()),
        ("month", date) => date.map_or((months % 12).into(), |date| date.month().into()),
        ("year", date) => date.map_or((months / 12).into(), |date| date.year().into()),
        ("quarter", Some(date)) => (i64::from(date.month()) + 2) / 3,
        ("decade", Some(date)) => i64::from(date.year()) / 10,
        ("century", Some(date)) => (i64::from(date.year()) + 99) / 100,
        ("dow", Some(date)) => date.weekday().to_sunday_zero_offset().into(),
        ("isodow", Some(date)) => date.weekday().to_monday_one_offset().into(),
        ("doy", Some(date)) => date.day_of_year().into(),
        ("week", Some(date)) => date.iso_week_date().week().into(),
        ("isoyear", Some(date)) => date.iso_week_date().year().into(),
        _ => return fail("the field is none such as 'year', 'dow', 'hour' or 'epoch'"),
    };
    decimal(whole.into(), 0)
}
