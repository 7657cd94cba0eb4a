//! Logical types. One that does not fit its type is ignored, as the specification asks.

use super::Kind;
use crate::json::Object;

/// An Avro logical type, such as a decimal or a timestamp.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[allow(missing_docs)]
pub enum Logical {
    Decimal { precision: u32, scale: u32 },
    BigDecimal,
    Uuid,
    Date,
    TimeMillis,
    TimeMicros,
    TimestampMillis,
    TimestampMicros,
    TimestampNanos,
    LocalTimestampMillis,
    LocalTimestampMicros,
    LocalTimestampNanos,
    Duration,
}

impl Logical {
    /// Reads the `logicalType` in a type's attributes; `None` if it is missing, unknown or invalid
    /// for `kind`.
    pub(super) fn of(kind: &Kind, properties: &Object) -> Option<Self> {
        Some(match (properties.get("logicalType")?.as_str()?, kind) {
            ("decimal", Kind::Bytes) => Self::decimal(properties, f64::INFINITY)?,
            ("decimal", Kind::Fixed { size, .. }) => Self::decimal(
                properties,
                std::f64::consts::LOG10_2 * (8.0 * *size as f64 - 1.0),
            )?,
            ("big-decimal", Kind::Bytes) => Self::BigDecimal,
            ("uuid", Kind::String | Kind::Fixed { size: 16, .. }) => Self::Uuid,
            ("date", Kind::Int) => Self::Date,
            ("time-millis", Kind::Int) => Self::TimeMillis,
            ("time-micros", Kind::Long) => Self::TimeMicros,
            ("timestamp-millis", Kind::Long) => Self::TimestampMillis,
            ("timestamp-micros", Kind::Long) => Self::TimestampMicros,
            ("timestamp-nanos", Kind::Long) => Self::TimestampNanos,
            ("local-timestamp-millis", Kind::Long) => Self::LocalTimestampMillis,
            ("local-timestamp-micros", Kind::Long) => Self::LocalTimestampMicros,
            ("local-timestamp-nanos", Kind::Long) => Self::LocalTimestampNanos,
            ("duration", Kind::Fixed { size: 12, .. }) => Self::Duration,
            _ => return None,
        })
    }

    /// Reads a decimal's precision and scale from its attributes; `None` if they are invalid or the
    /// precision exceeds `most_digits`.
    fn decimal(properties: &Object, most_digits: f64) -> Option<Self> {
        let number = |key| {
            let java_int = i32::try_from(properties.get(key)?.as_i64()?).ok()?;
            u32::try_from(java_int).ok()
        };
        let precision =
            number("precision").filter(|&digits| digits > 0 && f64::from(digits) <= most_digits)?;
        let scale = if properties.contains_key("scale") {
            number("scale")?
        } else {
            0
        };
        (scale <= precision).then_some(Self::Decimal { precision, scale })
    }
}
