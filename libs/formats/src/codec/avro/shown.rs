//! Converts values from the form shown to users back into Avro's JSON.

use std::borrow::Cow;

use base64::prelude::{BASE64_STANDARD, Engine as _};

use super::json::bytes_text;
use crate::json::Json;
use crate::parsed::avro::{Kind, Logical, Node};
use crate::topic::{Meaning, instant};
use crate::{Schema, Type, decimal};

const DAY_NS: i64 = 86_400_000_000_000;

/// Returns the date or time type that an `int` or `long` stands for, if any.
pub(in crate::codec) fn temporal_type(node: &Node) -> Option<Meaning> {
    let named = |kind| {
        Some(
            Schema::of(kind).with_name(
                node.properties
                    .get("logicalType")
                    .or(node.properties.get("connect.name"))?
                    .as_str()?,
            ),
        )
    };
    Meaning::of(&match (node.logical, &node.kind) {
        (Some(Logical::Date), _) => Schema::date(),
        (Some(Logical::TimeMillis), _) => Schema::time(),
        (Some(Logical::TimestampMillis), _) => Schema::timestamp(),
        (_, Kind::Int) => named(Type::Int32)?,
        (_, Kind::Long) => named(Type::Int64)?,
        _ => return None,
    })
}

/// Converts a scalar from its human-readable form to Avro's JSON encoding, such as an ISO 8601 date
/// to a count of days. The conversion loses no digits. The error names the expected form.
pub(super) fn to_avro<'a>(node: &Node, json: &'a Json) -> Result<Cow<'a, Json>, String> {
    let text = json.as_str();
    if let Some(text) = text
        && let Some(meaning) = temporal_type(node)
    {
        let has_zone = text
            .split_once(':')
            .is_some_and(|(_, rest)| rest.contains(['+', '-', 'Z']));
        if has_zone
            && !matches!(
                meaning,
                Meaning::Timestamp {
                    is_local: false,
                    ..
                }
            )
        {
            return Err("ISO 8601 without a zone".into());
        }

        let (ns, unit) = match meaning {
            Meaning::Time { unit } => (instant(&format!("1970-01-01T{text}")), unit),
            Meaning::Timestamp { unit, .. } => (instant(text), unit),
            _ => (instant(text), DAY_NS),
        };
        let count = ns
            .filter(|ns| ns % i128::from(unit) == 0)
            .and_then(|ns| i64::try_from(ns / i128::from(unit)).ok());
        return count
            .map(|count| Cow::Owned(count.into()))
            .ok_or_else(|| "ISO 8601, no finer than its type".into());
    }

    let size = match node.kind {
        Kind::Float
            if json
                .as_f64()
                .is_some_and(|number| (number as f32).is_infinite()) =>
        {
            return Err("float".into());
        }
        Kind::Bytes => 0,
        Kind::Fixed { size, .. } => size.min(decimal::MAX_BYTES),
        _ => return Ok(Cow::Borrowed(json)),
    };
    let bytes = match precision_and_scale(node) {
        Some((precision, scale)) => {
            let number = json
                .as_number()
                .map(|number| number.as_str())
                .or(text)
                .and_then(|digits| decimal::rescale(&decimal::parse(digits).ok()?, scale).ok());
            let number = number
                .filter(|number| number.digits() <= precision)
                .ok_or_else(|| format!("decimal({precision}, {scale})"))?;
            decimal::padded(decimal::to_bytes(&number), size)
        }
        None if matches!(node.logical, Some(Logical::Uuid)) => text
            .filter(|text| text.len() == 36)
            .and_then(|text| u128::from_str_radix(&text.replace('-', ""), 16).ok())
            .ok_or("a UUID")?
            .to_be_bytes()
            .into(),
        None => text
            .and_then(|text| BASE64_STANDARD.decode(text).ok())
            .ok_or("bytes in base64")?,
    };
    Ok(Cow::Owned(bytes_text(&bytes).into()))
}

/// Returns the precision and scale of an Avro decimal, or `None` for another type. Older Connect
/// converters write decimals without a precision, so a generous 1,000 is assumed for them.
pub(in crate::codec) fn precision_and_scale(node: &Node) -> Option<(u64, i64)> {
    if let Some(Logical::Decimal { precision, scale }) = node.logical {
        return Some((precision.into(), scale.into()));
    }

    node.properties
        .get("connect.name")
        .filter(|name| name.as_str() == Some("org.apache.kafka.connect.data.Decimal"))?;
    Some((
        1_000,
        node.properties.get("connect.parameters")?["scale"]
            .as_str()?
            .parse::<i16>()
            .ok()?
            .into(),
    ))
}

/// Scores how well a member of an Avro union suits a JSON value; lower is better. Members that
/// would alter the value, such as `float`, score worst.
pub(super) fn rank(node: &Node, json: &Json) -> u8 {
    let is_text = json.as_str().is_some();
    match node.kind {
        _ if precision_and_scale(node).is_some() => is_text.into(),
        _ if !is_text && temporal_type(node).is_some() => 3,
        Kind::Float => 2,
        Kind::Double | Kind::Bytes | Kind::Fixed { .. } if node.logical.is_none() => 1,
        _ => 0,
    }
}
