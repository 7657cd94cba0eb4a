//! Functions of dates and times. Without a zone they work in UTC, wherever the server stands.

use std::sync::Arc;

use ottla_formats::time_pattern::{Dialect, Parsed, TimePattern, Zone};

use super::{Call, Category, Function, form};
use crate::Value;
use crate::expression::{EvaluationError, ValueResult, fail};
use crate::values::DAY_MS;

const TIME: Category = Category("DATE / TIME");

#[rustfmt::skip]
pub(super) const FUNCTIONS: &[Function] = &[
    TIME.function("CONVERT_TZ", "A time on the clocks of one zone, on those of another.",
        &[form("time TIMESTAMP, from STRING, to STRING -> TIMESTAMP", |call| {
            let ms = call.integer(0);
            Ok(Value::Timestamp(zone(call, 2)?.offset_ms(ms)? - zone(call, 1)?.offset_ms(ms)? + ms))
        })]),
    TIME.function("DATEADD", "The date so many units later.",
        &[form("unit UNIT, count INTEGER, date DATE -> DATE", |call| shift(call, 1))]),
    TIME.function("DATESUB", "The date so many units earlier.",
        &[form("unit UNIT, count INTEGER, date DATE -> DATE", |call| shift(call, -1))]),
    TIME.function("DATETOSTRING", "FORMAT_DATE for days since 1970.",
        &[form("days INTEGER, pattern STRING -> STRING", format_date)]),
    TIME.function("FORMAT_DATE", "The date by a pattern of Java's DateTimeFormatter, such as 'yyyy-MM-dd'.",
        &[form("date DATE, pattern STRING -> STRING", format_date)]),
    TIME.function("FORMAT_TIME", "The time by a pattern of Java's DateTimeFormatter, such as 'HH:mm:ss'.",
        &[form("time TIME, pattern STRING -> STRING", |call| {
            Ok(pattern(call)?.format_time(call.integer(0).try_into()?)?.into())
        })]),
    TIME.function("FORMAT_TIMESTAMP", "The time by a pattern of Java's DateTimeFormatter, in a zone such as 'Asia/Seoul'.",
        &[form("time TIMESTAMP, pattern STRING, zone STRING? -> STRING", format_timestamp)]),
    TIME.function("FROM_DAYS", "The date so many days after 1970-01-01.",
        &[form("days INTEGER -> DATE", |call| Ok(Value::Date(call.integer(0).try_into()?)))]),
    TIME.function("FROM_UNIXTIME", "The time so many milliseconds after 1970-01-01.",
        &[form("ms BIGINT -> TIMESTAMP", |call| Ok(Value::Timestamp(call.integer(0))))]),
    TIME.function("PARSE_DATE", "The date in a text, by a pattern of Java's SimpleDateFormat.",
        &[form("text STRING, pattern STRING -> DATE", parse_date)]),
    TIME.function("PARSE_TIME", "The time of day in a text, by a pattern of Java's DateTimeFormatter.",
        &[form("text STRING, pattern STRING -> TIME", |call| match parse(call)? {
            parsed if parsed.has_date_fields() || !parsed.has_time() => fail("expected an hour, and no date"),
            parsed => Ok(Value::Time(parsed.epoch_ms(&Zone::UTC)?.rem_euclid(DAY_MS) as i32)),
        })]),
    TIME.function("PARSE_TIMESTAMP", "The time in a text, by a pattern of Java's DateTimeFormatter, in a zone.",
        &[form("text STRING, pattern STRING, zone STRING? -> TIMESTAMP", |call| parse_ms(call).map(Value::Timestamp))]),
    TIME.function("STRINGTODATE", "The days since 1970 in a text, by a pattern of Java's DateTimeFormatter.",
        &[form("text STRING, pattern STRING -> INTEGER", |call| match parse(call)? {
            parsed if !parsed.has_date() => fail("expected a year, a month and a day"),
            parsed => Ok((parsed.epoch_ms(&Zone::UTC)?.div_euclid(DAY_MS) as i32).into()),
        })]),
    TIME.function("STRINGTOTIMESTAMP", "PARSE_TIMESTAMP for milliseconds since 1970.",
        &[form("text STRING, pattern STRING, zone STRING? -> BIGINT", |call| parse_ms(call).map(Value::from))]),
    TIME.function("TIMEADD", "The time of day so many units later.",
        &[form("unit UNIT, count INTEGER, time TIME -> TIME", |call| shift(call, 1))]),
    TIME.function("TIMESTAMPADD", "The time so many units later.",
        &[form("unit UNIT, count INTEGER, time TIMESTAMP -> TIMESTAMP", |call| shift(call, 1))]),
    TIME.function("TIMESTAMPSUB", "The time so many units earlier.",
        &[form("unit UNIT, count INTEGER, time TIMESTAMP -> TIMESTAMP", |call| shift(call, -1))]),
    TIME.function("TIMESTAMPTOSTRING", "FORMAT_TIMESTAMP for milliseconds since 1970, such as ROWTIME.",
        &[form("ms BIGINT, pattern STRING, zone STRING? -> STRING", format_timestamp)]),
    TIME.function("TIMESUB", "The time of day so many units earlier.",
        &[form("unit UNIT, count INTEGER, time TIME -> TIME", |call| shift(call, -1))]),
    TIME.function("UNIX_DATE", "The days since 1970 of a date, or of today.", &[
        form("-> INTEGER", |call| Ok((call.context.now_ms.div_euclid(DAY_MS) as i32).into())),
        form("date DATE -> INTEGER", |call| Ok((call.integer(0) as i32).into())),
    ]),
    TIME.function("UNIX_TIMESTAMP", "The milliseconds since 1970 of a time, or of now.", &[
        form("-> BIGINT", |call| Ok(call.context.now_ms.into())),
        form("time TIMESTAMP -> BIGINT", |call| Ok(call.integer(0).into())),
    ]),
];

/// Returns the second argument as a compiled `DateTimeFormatter` pattern.
fn pattern(call: &Call<'_>) -> Result<Arc<TimePattern>, EvaluationError> {
    call.parse_cached(1, |text| TimePattern::new(text, Dialect::DateTimeFormatter))
}

/// Returns the time zone named by the argument at `index`, or UTC if it is absent.
fn zone(call: &Call<'_>, index: usize) -> Result<Arc<Zone>, EvaluationError> {
    if index < call.count() {
        call.parse_cached(index, Zone::new)
    } else {
        Ok(Arc::new(Zone::UTC))
    }
}

/// Implements SQL functions such as `DATEADD` (`sign` is 1) and `DATESUB` (`sign` is −1). They move
/// a date, time or timestamp by a number of time units.
fn shift(call: &Call<'_>, sign: i128) -> ValueResult {
    let distance_ms = sign * i128::from(call.integer(0)) * i128::from(call.integer(1));
    let start = i128::from(call.integer(2));
    let day_ms = i128::from(DAY_MS);
    Ok(match call.value(2) {
        Value::Date(_) => Value::Date(((start * day_ms + distance_ms) / day_ms).try_into()?),
        Value::Time(_) => Value::Time((start + distance_ms).rem_euclid(day_ms) as i32),
        _ => Value::Timestamp((start + distance_ms).try_into()?),
    })
}

/// Implements SQL's `FORMAT_DATE`, which formats a date by a Java pattern.
fn format_date(call: &mut Call<'_>) -> ValueResult {
    Ok(pattern(call)?
        .format_date(call.integer(0).try_into()?)?
        .into())
}

/// Implements `FORMAT_TIMESTAMP`, which formats a timestamp by a pattern, in an optional time zone.
fn format_timestamp(call: &mut Call<'_>) -> ValueResult {
    Ok(pattern(call)?
        .format(call.integer(0), &*zone(call, 2)?)?
        .into())
}

/// Parses the first argument by the time pattern in the second.
fn parse(call: &Call<'_>) -> Result<Parsed, EvaluationError> {
    Ok(pattern(call)?.parse(call.text(0))?)
}

/// Parses the first argument to epoch milliseconds, by the pattern in the second and the optional
/// time zone in the third.
fn parse_ms(call: &Call<'_>) -> Result<i64, EvaluationError> {
    let parsed = parse(call)?;
    let zone = zone(call, 2)?;
    Ok(parsed.epoch_ms(&zone)?)
}

/// Implements SQL's `PARSE_DATE(text, pattern)`, with a `SimpleDateFormat` pattern. Fails unless
/// the parsed time is midnight UTC.
fn parse_date(call: &mut Call<'_>) -> ValueResult {
    let pattern = call.parse_cached(1, |text| TimePattern::new(text, Dialect::SimpleDateFormat))?;
    match pattern.parse(call.text(0))?.epoch_ms(&Zone::UTC)? {
        ms if ms % DAY_MS == 0 => Ok(Value::Date((ms / DAY_MS) as i32)),
        _ => fail("the text has a time of day"),
    }
}
