//! Functions and operators of times and intervals.

use jiff::civil::Date;
use ottla_formats::time_pattern::Zone;

use super::{calendar, templates};
use crate::expression::{EvaluationError, ValueResult, fail, out_of_range};
use crate::functions::{Call, Category, Function, form};
use crate::values::{self, DAY_MS, Interval, SessionZone, epoch_ms, utc_datetime};
use crate::{Type, Value};

const TIME: Category = Category("DATE / TIME");
const WITH_FIELDS: &[&str] = &["TIMESTAMP", "DATE", "TIME", "INTERVAL"];
/// The default origin of time bins: Monday, 2000-01-03.
const ORIGIN_MS: i64 = 946_857_600_000;

#[rustfmt::skip]
pub(in crate::functions) const FUNCTIONS: &[Function] = &[
    TIME.function("AGE", "The years, months, days and time from the second time to the first, or else to today.",
        &[form("time TIMESTAMP, earlier TIMESTAMP? -> INTERVAL", |call| match call.count() {
            1 => calendar::age(local_now_ms(call) / DAY_MS * DAY_MS, call.clock(0)),
            _ => calendar::age(call.clock(0), call.clock(1)),
        })]),
    TIME.function("CURRENT_DATE", "Today. A bounded query needs no parentheses.",
        &[form("-> DATE", |call| day(local_now_ms(call)))]),
    TIME.function("DATE", "The day of a time.", &[form("time TIMESTAMP -> DATE", |call| day(call.clock(0)))]),
    TIME.function("DATE_BIN", "The start of the time's bin. Bins are counted from the origin, or else from a Monday.",
        &[form("width INTERVAL, time TIMESTAMP, origin TIMESTAMP? -> TIMESTAMP", bin)]),
    TIME.function("DATE_DIFF", "How many starts of a unit such as 'day' lie behind the first time, up to the second.",
        &[form("unit STRING, from TIMESTAMP, to TIMESTAMP -> BIGINT", |call| {
            calendar::date_diff(call.text(0), [1, 2].map(|at| call.clock(at)))
        })]),
    TIME.function("DATE_PART", "A field such as 'year', 'week', 'dow', 'doy', 'hour' or 'epoch', also written EXTRACT(hour FROM time).",
        &[form("field STRING, time # -> DOUBLE", |call| Ok(values::to_double(&extract(call)?).into())).each(WITH_FIELDS)]),
    TIME.function("DATE_TRUNC", "The start of the time's 'second', 'minute', 'hour', 'day', 'week', 'month', 'quarter' or 'year'.",
        &[form("unit STRING, time TIMESTAMP -> TIMESTAMP", truncate)]),
    TIME.function("LOCALTIMESTAMP", "NOW without a zone.",
        &[form("-> TIMESTAMP", |call| Ok(Value::Timestamp(local_now_ms(call))))]),
    TIME.function("MAKE_DATE", "The date of these numbers.",
        &[form("year INTEGER, month INTEGER, day INTEGER -> DATE", |call| day(epoch_ms(date(call)?)))]),
    TIME.function("MAKE_TIMESTAMP", "The time of these numbers.",
        &[form("year INTEGER, month INTEGER, day INTEGER, hour INTEGER, minute INTEGER, second DOUBLE -> TIMESTAMP",
            make_timestamp)]),
    TIME.function("NOW", "The time at which a bounded query has started.",
        &[form("-> TIMESTAMPTZ", |call| Ok(Value::Timestamp(call.context.now_ms)))]),
    TIME.function("STRFTIME", "The time by a pattern of C, such as '%Y-%m'.",
        &[form("time TIMESTAMP, pattern STRING -> STRING", |call| {
            call.context.charge_bytes(call.text(1).len().saturating_mul(64))?;
            Ok(jiff::fmt::strtime::format(call.text(1), utc_datetime(call.clock(0))?)?.into())
        })]),
    TIME.function("TIMEZONE",
        "An instant on the clocks of a zone, or the instant at which they show a time. Also written time AT TIME ZONE zone.", &[
        form("zone STRING, instant TIMESTAMPTZ -> TIMESTAMP", |call| at_time_zone(call, true)).result(|_| Ok(Type::Timestamp)),
        form("zone STRING, time TIMESTAMP -> TIMESTAMPTZ", |call| at_time_zone(call, false)),
    ]),
    TIME.function("TO_CHAR", "The time by a template of PostgreSQL, such as 'YYYY-MM-DD HH24:MI'.",
        &[form("time TIMESTAMP, template STRING -> STRING", |call| templates::format(call.clock(0), call.text(1)))]),
    TIME.function("TO_DATE", "The date in a text, by such a template.",
        &[form("text STRING, template STRING -> DATE", |call| day(templates::parse(call.text(0), call.text(1))?))]),
    TIME.function("TO_TIMESTAMP", "The time so many seconds after 1970-01-01, or that in a text.", &[
        form("seconds DOUBLE -> TIMESTAMPTZ", |call| {
            timestamp(Some((call.double(0) * 1e3).round()).filter(|ms| ms.abs() < 9e15).map(|ms| ms as i64))
        }),
        form("text STRING, template STRING -> TIMESTAMPTZ", |call| {
            Ok(Value::Timestamp(call.context.zone.instant(templates::parse(call.text(0), call.text(1))?)))
        }),
    ]),
];

/// The operators on times and intervals. A string fits several signatures, and gets the first.
#[rustfmt::skip]
pub(in crate::functions) const OPERATORS: &[Function] = &[
    TIME.function("+", "", &[
        form("time #, length INTERVAL -> TIMESTAMP", |call| add_interval(call, 0, 1.0)).each(&["TIMESTAMP", "DATE"]),
        form("length INTERVAL, time # -> TIMESTAMP", |call| add_interval(call, 1, 1.0)).each(&["TIMESTAMP", "DATE"]),
        form("time #, length INTERVAL -> #", |call| add_interval(call, 0, 1.0)).each(&["INTERVAL", "TIME"]),
        form("# -> DATE", |call| add_days(call, 1)).each(&["date DATE, days INTEGER", "days INTEGER, date DATE"]),
        form("date DATE, time TIME -> TIMESTAMP", |call| timestamp(Some(call.integer(0) * DAY_MS + call.integer(1)))),
    ]),
    TIME.function("-", "", &[
        form("later #, earlier # -> INTERVAL", |call| interval_or_overflow(Interval::between(call.integer(0), call.integer(1))))
            .each(&["TIMESTAMP", "TIME"]),
        form("later DATE, earlier DATE -> INTEGER", |call| Ok(i32::try_from(call.integer(0) - call.integer(1))?.into())),
        form("time #, length INTERVAL -> TIMESTAMP", |call| add_interval(call, 0, -1.0)).each(&["TIMESTAMP", "DATE"]),
        form("time #, length INTERVAL -> #", |call| add_interval(call, 0, -1.0)).each(&["INTERVAL", "TIME"]),
        form("date DATE, days INTEGER -> DATE", |call| add_days(call, -1)),
        form("length INTERVAL -> INTERVAL", |call| scale_interval(call, 0, |amount| -amount)),
    ]),
    TIME.function("*", "", &[
        form("length INTERVAL, x DOUBLE -> INTERVAL", |call| scale_interval(call, 0, |amount| amount * call.double(1))),
        form("x DOUBLE, length INTERVAL -> INTERVAL", |call| scale_interval(call, 1, |amount| amount * call.double(0))),
    ]),
    TIME.function("/", "", &[form("length INTERVAL, x DOUBLE -> INTERVAL", |call| scale_interval(call, 0, |amount| amount / call.double(1)))]),
    TIME.function("EXTRACT", "", &[form("field STRING, time # -> NUMERIC", extract).each(WITH_FIELDS)]),
];

/// Returns the current wall-clock time in the session's time zone, as epoch milliseconds shifted by
/// the zone's offset.
fn local_now_ms(call: &Call<'_>) -> i64 {
    call.context.zone.clock(call.context.now_ms)
}

/// Returns the date on which a time in epoch milliseconds falls.
fn day(ms: i64) -> ValueResult {
    Ok(Value::Date(ms.div_euclid(DAY_MS).try_into()?))
}

/// Converts the result of a checked computation in epoch milliseconds to a SQL timestamp. Fails
/// with an out-of-range error if it is `None`.
fn timestamp(ms: Option<i64>) -> ValueResult {
    ms.map(Value::Timestamp).ok_or_else(out_of_range)
}

/// Wraps the result of checked interval arithmetic as a SQL value. `None` means overflow, and gives
/// an out-of-range error.
fn interval_or_overflow(interval: Option<Interval>) -> ValueResult {
    interval.map(Value::from).ok_or_else(out_of_range)
}

/// Multiplies or divides a SQL `INTERVAL`, the call's argument at `index`. `scale` does the
/// arithmetic on the interval's components.
fn scale_interval(call: &Call<'_>, index: usize, scale: impl Fn(f64) -> f64) -> ValueResult {
    interval_or_overflow(Interval::of(call.value(index)).scaled(scale))
}

/// Implements SQL's `date + days` if `sign` is 1, or `date - days` if it is -1.
fn add_days(call: &Call<'_>, sign: i128) -> ValueResult {
    Ok(Value::Date(
        (i128::from(call.integer(0)) + sign * i128::from(call.integer(1))).try_into()?,
    ))
}

/// Evaluates SQL's `value + interval`, or `value - interval` if `sign` is -1. The value is the
/// call's argument at `index` (0 or 1), and the interval is the other argument.
fn add_interval(call: &Call<'_>, index: usize, sign: f64) -> ValueResult {
    let length = Interval::of(call.value(1 - index))
        .scaled(|amount| amount * sign)
        .ok_or_else(out_of_range)?;
    match *call.value(index) {
        Value::Timestamp(ms) => timestamp(call.zone(index).after(ms, length)),
        Value::Date(days) => timestamp(length.after(i64::from(days) * DAY_MS)),
        Value::Time(ms) => Ok(Value::Time(
            (i64::from(ms) + length.us / 1_000).rem_euclid(DAY_MS) as i32,
        )),
        ref other => interval_or_overflow(Interval::of(other).plus(length)),
    }
}

/// Implements `EXTRACT`, which returns a named field of a time or interval.
fn extract(call: &mut Call<'_>) -> ValueResult {
    match (call.text(0).to_lowercase(), call.value(1)) {
        (field, Value::Timestamp(_)) if field != "epoch" => {
            calendar::extract_field(&field, &Value::Timestamp(call.clock(1)))
        }
        (field, time) => calendar::extract_field(&field, time),
    }
}

/// Implements `DATE_TRUNC`, which rounds a date or timestamp down to the start of the named unit.
pub(in crate::functions) fn truncate(call: &mut Call<'_>) -> ValueResult {
    let unit = calendar::unit(call.text(0))?;
    let is_date = *call.ty(1) == Type::Date;
    let clock_ms = if is_date {
        call.integer(1) * DAY_MS
    } else {
        call.clock(1)
    };
    let start_ms = calendar::bin_start(unit, clock_ms, ORIGIN_MS)?;
    Ok(Value::Timestamp(match unit {
        _ if is_date => call.context.zone.instant(start_ms),
        // The hour that repeats when daylight saving ends has two starts.
        Interval {
            months: 0, days: 0, ..
        } => call.integer(1).saturating_sub(clock_ms - start_ms),
        _ => call.zone(1).instant(start_ms),
    }))
}

/// Rounds a timestamp down to the start of its bucket, given the bucket width and an optional
/// origin.
fn bin(call: &mut Call<'_>) -> ValueResult {
    match (Interval::of(call.value(0)), call.count()) {
        (width, 2) => calendar::bin_start(width, call.integer(1), ORIGIN_MS),
        (width @ Interval { months: 0, .. }, _) => {
            calendar::bin_start(width, call.integer(1), call.integer(2))
        }
        _ => fail("a width of months takes no origin"),
    }
    .map(Value::Timestamp)
}

/// Builds a date from the first three arguments: year, month and day.
fn date(call: &Call<'_>) -> Result<Date, EvaluationError> {
    Ok(Date::new(
        call.integer(0).try_into()?,
        call.integer(1).try_into()?,
        call.integer(2).try_into()?,
    )?)
}

/// Implements `MAKE_TIMESTAMP`, which builds a timestamp from a year, month, day, hour, minute and
/// second.
fn make_timestamp(call: &mut Call<'_>) -> ValueResult {
    let (hour @ 0..24, minute @ 0..60, second @ 0.0..=60.0) =
        (call.integer(3), call.integer(4), call.double(5))
    else {
        return fail("the numbers are no time of day");
    };
    Ok(Value::Timestamp(
        epoch_ms(date(call)?) + (hour * 60 + minute) * 60_000 + (second * 1e3).round() as i64,
    ))
}

/// Converts a timestamp (the call's second argument) between UTC and a named time zone (the first).
/// The direction is from UTC to local time if `is_instant`, and otherwise the reverse.
fn at_time_zone(call: &Call<'_>, is_instant: bool) -> ValueResult {
    if call
        .text(0)
        .contains(|character: char| character.is_ascii_digit())
        && !call.text(0).contains('/')
    {
        return fail(
            "name a zone such as 'Asia/Seoul', since databases differ in the sign of an offset",
        );
    }

    let zone = SessionZone::from(call.parse_cached(0, Zone::new)?);
    let ms = call.integer(1);
    utc_datetime(ms)?;
    Ok(Value::Timestamp(if is_instant {
        zone.clock(ms)
    } else {
        zone.instant(ms)
    }))
}
