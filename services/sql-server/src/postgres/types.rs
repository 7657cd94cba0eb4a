//! Values in PostgreSQL's text and binary formats.

use jiff::Timestamp;
use ottla_sql::syntax::Dialect;
use ottla_sql::values::{Interval, SessionZone, postgres};
use ottla_sql::{Label, Type, Value, values};
use postgres_types::{Kind, Type as Pg};

/// The days from 1970 to PostgreSQL's epoch, 2000-01-01.
const EPOCH_DAYS: i64 = 10_957;
const DAY_MS: i64 = 86_400_000;
const JSONB_VERSION: u8 = 1;
const NUMERIC_NEGATIVE: u16 = 0x4000;
/// The maximum number of four-digit groups before or after the point of a `numeric` parameter.
const NUMERIC_GROUPS_MAX: i32 = 250;

/// Returns the PostgreSQL type that clients see for a SQL type, falling back to `text`.
pub(super) fn pg_type(ty: &Type, dialect: Dialect) -> Pg {
    Pg::from_oid(dialect.type_id(ty)).unwrap_or(Pg::TEXT)
}

/// The session settings that determine how values are formatted.
#[derive(Clone, Debug, Default)]
pub(super) struct FormatSettings {
    pub dialect: Dialect,
    pub(crate) zone: SessionZone,
}

/// Encodes a value in the text or binary format. Returns `None` for NULL.
pub(super) fn encode(
    value: &Value,
    ty: &Type,
    style: &FormatSettings,
    is_binary: bool,
) -> Option<Vec<u8>> {
    let micros = |ms: i64| ms.saturating_mul(1_000).to_be_bytes().to_vec();
    Some(match value {
        Value::Null => return None,
        _ if !is_binary => format_text(value, ty, style).into_bytes(),
        Value::Boolean(flag) => vec![u8::from(*flag)],
        Value::Int32(number) => number.to_be_bytes().into(),
        Value::Int64(number) => number.to_be_bytes().into(),
        Value::Float64(number) => number.to_be_bytes().into(),
        Value::Decimal(_) => encode_numeric(&format_text(value, ty, style)),
        Value::Bytes(bytes) => bytes.to_vec(),
        Value::Date(days) => days.saturating_sub(EPOCH_DAYS as i32).to_be_bytes().into(),
        Value::Time(ms) => micros((*ms).into()),
        Value::Timestamp(ms) => micros(ms.saturating_sub(EPOCH_DAYS * DAY_MS)),
        Value::Struct(_) if ty.label() == Some(Label::Interval) => {
            let Interval {
                us, days, months, ..
            } = Interval::of(value);
            [
                &us.to_be_bytes()[..],
                &days.to_be_bytes(),
                &months.to_be_bytes(),
            ]
            .concat()
        }
        // One dimension that begins at 1, whether there is a NULL, and the type of the elements.
        Value::Array(all)
            if let Type::Array(element) = ty
                && pg_type(ty, style.dialect) != Pg::JSON =>
        {
            let head = [
                1,
                all.contains(&Value::Null).into(),
                style.dialect.type_id(element),
                all.len() as u32,
                1,
            ];

            // An empty array has no dimension.
            let head = if all.is_empty() {
                &[0, 0, head[2]][..]
            } else {
                &head
            };
            head.iter()
                .copied()
                .flat_map(u32::to_be_bytes)
                .chain(
                    all.iter()
                        .flat_map(|value| length_prefixed(encode(value, element, style, true))),
                )
                .collect()
        }
        _ => format_text(value, ty, style).into_bytes(),
    })
}

/// Formats a value for the protocol's text format, in the session's dialect and time zone.
pub(super) fn format_text(value: &Value, ty: &Type, style: &FormatSettings) -> String {
    match (style.dialect, value) {
        (Dialect::Ksql, Value::Float64(_)) => values::text(value, ty),
        (Dialect::Ksql, Value::Array(_) | Value::Map(_) | Value::Struct(_)) => {
            let mut json = String::new();
            values::write_json(&mut json, value, ty);
            json
        }
        (_, Value::Decimal(number)) => number.to_plain_string(),
        _ => postgres::text_in(value, ty, &style.zone),
    }
}

/// Prefixes a value's bytes with their length, which is -1 for NULL.
pub(super) fn length_prefixed(bytes: Option<Vec<u8>>) -> impl Iterator<Item = u8> {
    bytes
        .as_ref()
        .map_or(-1, |bytes| bytes.len() as i32)
        .to_be_bytes()
        .into_iter()
        .chain(bytes.unwrap_or_default())
}

/// Formats epoch milliseconds by a `strftime` pattern, or as `infinity` or `-infinity` if they are
/// out of range.
fn format_time(ms: i64, pattern: &str) -> String {
    let beyond = if ms < 0 { "-infinity" } else { "infinity" };
    Timestamp::from_millisecond(ms)
        .map_or_else(|_| beyond.into(), |time| time.strftime(pattern).to_string())
}

/// Encodes a decimal as a binary `numeric`: the group count, the first group's weight, the sign,
/// the scale, and then the groups of four digits.
fn encode_numeric(plain: &str) -> Vec<u8> {
    let (sign, digits) = plain
        .strip_prefix('-')
        .map_or((0, plain), |digits| (NUMERIC_NEGATIVE, digits));
    let (whole, fraction) = digits.split_once('.').unwrap_or((digits, ""));
    let before = whole.len().next_multiple_of(4);
    let after = fraction.len().next_multiple_of(4);
    let padded = format!("{whole:0>before$}{fraction:0<after$}");
    let group = |digits: &[u8]| {
        digits
            .iter()
            .fold(0, |group, digit| group * 10 + u16::from(digit % 16))
    };
    let groups: Vec<u16> = padded.as_bytes().chunks(4).map(group).collect();
    let zeros = groups.iter().take_while(|group| **group == 0).count();
    let weight = if zeros == groups.len() {
        0
    } else {
        (before / 4) as i16 - 1 - zeros as i16
    };

    let head = [
        (groups.len() - zeros) as u16,
        weight.cast_unsigned(),
        sign,
        fraction.len() as u16,
    ];
    head.iter()
        .chain(&groups[zeros..])
        .flat_map(|word| word.to_be_bytes())
        .collect()
}

/// Converts a parameter from the binary format to the text format.
pub(super) fn binary_as_text(bytes: &[u8], ty: &Pg) -> Option<String> {
    let long = || bytes.try_into().ok().map(i64::from_be_bytes);
    let int = || bytes.try_into().ok().map(i32::from_be_bytes);
    Some(match *ty {
        Pg::BOOL => (*bytes.first()? != 0).to_string(),
        Pg::INT2 => i16::from_be_bytes(bytes.try_into().ok()?).to_string(),
        Pg::INT4 => int()?.to_string(),
        Pg::OID => int()?.cast_unsigned().to_string(),
        Pg::INT8 => long()?.to_string(),
        Pg::FLOAT4 => f32::from_be_bytes(bytes.try_into().ok()?).to_string(),
        Pg::FLOAT8 => f64::from_be_bytes(bytes.try_into().ok()?).to_string(),
        Pg::NUMERIC => numeric_as_text(bytes)?,
        Pg::BYTEA => postgres::text(&bytes.to_vec().into(), &Type::Bytes),
        Pg::DATE => format_time((i64::from(int()?) + EPOCH_DAYS) * DAY_MS, "%Y-%m-%d"),
        Pg::TIME => format_time(long()? / 1_000, "%H:%M:%S%.f"),
        Pg::TIMESTAMP | Pg::TIMESTAMPTZ => {
            let pattern = match long()?.rem_euclid(1_000) {
                0 => "%Y-%m-%d %H:%M:%S%.f+00".to_owned(),
                micros => format!("%Y-%m-%d %H:%M:%S%.3f{micros:03}+00"),
            };
            format_time(long()?.div_euclid(1_000) + EPOCH_DAYS * DAY_MS, &pattern)
        }
        Pg::INTERVAL => {
            let all = i128::from_be_bytes(bytes.try_into().ok()?);
            format!(
                "{} us {} days {} months",
                all >> 64,
                (all >> 32) as i32,
                all as i32
            )
        }
        Pg::UUID => {
            let digits = format!("{:032x}", u128::from_be_bytes(bytes.try_into().ok()?));
            [
                &digits[..8],
                &digits[8..12],
                &digits[12..16],
                &digits[16..20],
                &digits[20..],
            ]
            .join("-")
        }
        Pg::JSONB => str::from_utf8(bytes.strip_prefix(&[JSONB_VERSION])?)
            .ok()?
            .to_owned(),
        _ if let Kind::Array(element) = ty.kind() => array_as_text(bytes, element)?,
        Pg::JSON | Pg::TEXT | Pg::VARCHAR | Pg::BPCHAR | Pg::NAME => {
            str::from_utf8(bytes).ok()?.to_owned()
        }
        _ => return None,
    })
}

/// Converts a binary array with elements of type `ty` to text. Returns `None` if it cannot be
/// decoded or has several dimensions.
fn array_as_text(bytes: &[u8], ty: &Pg) -> Option<String> {
    let [0, 0, 0, dimensions @ (0 | 1), ..] = *bytes else {
        return None;
    };
    let mut rest = bytes.get(12 + 8 * usize::from(dimensions)..)?;
    let mut elements = Vec::new();
    while let Some((length, behind)) = rest.split_first_chunk() {
        rest = behind;
        elements.push(match usize::try_from(i32::from_be_bytes(*length)) {
            Ok(length) => binary_as_text(rest.split_off(..length)?, ty)?.into(),
            Err(_) => Value::Null,
        });
    }

    Some(postgres::text(
        &Value::Array(elements),
        &Type::Array(Type::String.into()),
    ))
}

/// Converts a binary `numeric` to decimal text. Returns `None` if it is malformed, too long or not
/// finite.
fn numeric_as_text(bytes: &[u8]) -> Option<String> {
    let words: Vec<_> = bytes
        .as_chunks()
        .0
        .iter()
        .map(|word| u16::from_be_bytes(*word))
        .collect();

    let [
        _,
        weight,
        sign @ (0 | NUMERIC_NEGATIVE),
        scale,
        ref groups @ ..,
    ] = words[..]
    else {
        return None;
    };

    let weight = i32::from(weight.cast_signed());
    let scale = usize::from(scale);
    if weight.abs().max(scale as i32 / 4) > NUMERIC_GROUPS_MAX
        || groups.iter().any(|group| *group > 9_999)
    {
        return None;
    }

    let digits = |power: i32| {
        let group = usize::try_from(weight - power)
            .ok()
            .and_then(|index| groups.get(index));
        format!("{:04}", group.unwrap_or(&0))
    };
    let whole: String = (0..=weight.max(0)).rev().map(digits).collect();
    let fraction: String = (1..=scale.div_ceil(4) as i32)
        .map(|power| digits(-power))
        .collect();
    let sign = if sign == 0 { "" } else { "-" };
    let whole = whole.trim_start_matches('0');
    Some(format!(
        "{sign}{whole:0>1}{}{fraction:.scale$}",
        if scale > 0 { "." } else { "" }
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_binary_oid_has_no_sign() {
        assert_eq!(
            binary_as_text(&[0xff; 4], &Pg::OID).as_deref(),
            Some("4294967295")
        );
    }

    #[test]
    fn a_numeric_keeps_every_digit() {
        assert_eq!(
            encode_numeric("-12345.6"),
            [0, 3, 0, 1, 0x40, 0, 0, 1, 0, 1, 0x09, 0x29, 0x17, 0x70]
        );
        for plain in [
            "0",
            "0.00",
            "-0.00001",
            "10000",
            "123456789012345678901234567890.123456789",
        ] {
            assert_eq!(
                numeric_as_text(&encode_numeric(plain)).as_deref(),
                Some(plain)
            );
        }
    }

    #[test]
    fn a_time_means_the_same_in_both_formats() {
        for (value, ty, text) in [
            (Value::Date(-1), Type::Date, "1969-12-31"),
            (Value::Time(60_000), Type::Time, "00:01:00"),
            (
                Value::Timestamp(1_700_000_000_120),
                Type::Timestamp,
                "2023-11-14 22:13:20.12",
            ),
        ] {
            assert_eq!(
                encode(&value, &ty, &FormatSettings::default(), false).unwrap(),
                text.as_bytes()
            );
            let read = binary_as_text(
                &encode(&value, &ty, &FormatSettings::default(), true).unwrap(),
                &pg_type(&ty, Dialect::Ksql),
            )
            .unwrap();
            assert_eq!(read.trim_end_matches("+00"), text);
        }
    }
}
