//! `TimestampConverter`: converts between strings, Unix times, `Date`, `Time` and `Timestamp`.

use ottla_formats::time_pattern::{Dialect, TimePattern, Zone};
use ottla_formats::{Field, Logical, Type, java};

use super::PartTransform;
use super::fields::{
    NullReplacement, SchemaCache, SchemalessMap, derive_struct_schema, name_and_schema,
    validated_struct,
};
use crate::{Config, ConfigDef, ConfigKey, Error, Record, Result, Schema, SchemaAndValue, Value};

const PURPOSE: &str = "converting timestamp formats";
const NEEDS_FORMAT: &str =
    "TimestampConverter requires format option to be specified when using string timestamps";
const DAY_MS: i64 = 86_400_000;

/// Defines the configuration keys of the `TimestampConverter` transform.
pub(super) fn definition() -> ConfigDef {
    let target =
        ConfigKey::string("target.type").one_of(&["string", "unix", "Date", "Time", "Timestamp"]);
    let precision = ConfigKey::string("unix.precision")
        .default("milliseconds")
        .low();
    let precision = precision.one_of(&["nanoseconds", "microseconds", "milliseconds", "seconds"]);
    let format = format_key("format").default("");
    ConfigDef::new()
        .define(
            ConfigKey::string("field")
                .default("")
                .high()
                .doc("The field to convert; empty for the whole value."),
        )
        .define(target.high().doc("What it becomes."))
        .define(format.doc(
            "A pattern of Java's SimpleDateFormat, to read strings and to write them, in UTC.",
        ))
        .define(
            precision.doc(
                "The unit of numbers that are read or written. Less than a millisecond is lost.",
            ),
        )
        .define(NullReplacement::config_key())
}

/// Defines a setting whose value must be a `SimpleDateFormat` pattern.
pub(super) fn format_key(name: &str) -> ConfigKey {
    let check = |text: &str| TimePattern::new(text, Dialect::SimpleDateFormat).map(drop);
    ConfigKey::string(name).check(move |text| check(text).map_err(|error| error.to_string()))
}

/// Parses the `SimpleDateFormat` pattern in the setting `key`.
pub(super) fn time_pattern(config: &Config, key: &str) -> Result<TimePattern> {
    TimePattern::new(config.string(key), Dialect::SimpleDateFormat)
        .map_err(|error| Error::setting(key, error))
}

/// Kafka's `TimestampConverter` transform, which converts a time between strings, Unix times and
/// Connect's date and time types.
pub(super) struct TimestampConverter {
    field: Option<String>,
    conversion: Conversion,
    defaults: NullReplacement,
    schemas: SchemaCache,
}

/// The settings with which `TimestampConverter` converts a value: the target type, the string
/// format and the unit of Unix times.
struct Conversion {
    /// The non-optional schema of `target.type`.
    target: Schema,
    pattern: Option<TimePattern>,
    /// The unit of `unix.precision`, in nanoseconds.
    unit_ns: i64,
}

impl TimestampConverter {
    pub(super) fn new(config: &Config) -> Result<Self> {
        let pattern = config
            .optional("format")
            .map(|_| time_pattern(config, "format"))
            .transpose()?;
        let target = match config.string("target.type") {
            "string" if pattern.is_none() => return Err(Error::setting("format", NEEDS_FORMAT)),
            "string" => Schema::string(),
            "unix" => Schema::int64(),
            "Date" => Schema::date(),
            "Time" => Schema::time(),
            _ => Schema::timestamp(),
        };

        let unit_ns = match config.string("unix.precision") {
            "nanoseconds" => 1,
            "microseconds" => 1_000,
            "milliseconds" => 1_000_000,
            _ => 1_000_000_000,
        };
        let field = config.optional("field").map(str::to_owned);
        let conversion = Conversion {
            target,
            pattern,
            unit_ns,
        };
        Ok(Self {
            field,
            conversion,
            defaults: NullReplacement::from_config(config),
            schemas: SchemaCache::default(),
        })
    }
}

impl PartTransform for TimestampConverter {
    fn apply(
        &mut self,
        SchemaAndValue { schema, value }: SchemaAndValue,
        _: &mut Record,
    ) -> Result<SchemaAndValue> {
        let conversion = &self.conversion;
        let defaults = self.defaults;
        match (schema, &self.field) {
            (None, Some(name)) if !value.is_null() => {
                let mut object = SchemalessMap::copy(value, PURPOSE)?;
                *object.entry(name) = conversion.value(object.get(name))?;
                Ok(object.finish())
            }
            (None, _) => Ok(SchemaAndValue::schemaless(conversion.value(&value)?)),
            (Some(schema), None) => {
                let updated = self
                    .schemas
                    .lookup_or_derive(&schema, || Ok(conversion.schema(&schema)))?;
                Ok(SchemaAndValue::new(
                    updated,
                    conversion.typed(&schema, &value)?,
                ))
            }
            (Some(schema), Some(name)) => {
                let convert = |value: Value| -> Result<Vec<Value>> {
                    let mut values = defaults.fields(&schema, value, PURPOSE)?;
                    if let Some(field) = schema.field(name) {
                        values[field.index()] =
                            conversion.typed(field.schema(), &values[field.index()])?;
                    }
                    Ok(values)
                };
                let values = (!value.is_null()).then(|| convert(value)).transpose()?;
                let updated = self.schemas.lookup_or_derive(&schema, || {
                    let field = |field: &Field| match name_and_schema(field) {
                        (own, schema) if *own == **name => (own, conversion.schema(&schema)),
                        other => other,
                    };
                    let default = schema
                        .default_value()
                        .cloned()
                        .map(convert)
                        .transpose()?
                        .map(Value::Struct);
                    let updated = derive_struct_schema(&schema, schema.fields().iter().map(field))?;
                    Ok(updated
                        .with_optional(schema.is_optional())
                        .with_default(default))
                })?;
                match values {
                    Some(values) => validated_struct(updated, values),
                    None => Ok(SchemaAndValue::new(updated, Value::Null)),
                }
            }
        }
    }
}

impl Conversion {
    /// Returns the schema of a converted timestamp, as the `target.type` setting selects. It is
    /// optional if the original schema `source` is.
    fn schema(&self, source: &Schema) -> Schema {
        self.target.clone().with_optional(source.is_optional())
    }

    /// Converts a timestamp that has a Connect schema to the target type. Fails if the schema
    /// cannot represent a timestamp, even if the value is null.
    fn typed(&self, schema: &Schema, value: &Value) -> Result<Value> {
        if !matches!(schema.kind(), Type::String | Type::Int64)
            && matches!(schema.logical(), None | Some(Logical::Decimal))
        {
            let message = format!("{schema} does not correspond to a known timestamp type format");
            return Err(Error::record(message).with_key("field"));
        }
        self.value(value)
    }

    /// Converts a time value to the target type.
    fn value(&self, value: &Value) -> Result<Value> {
        let ms = match value {
            Value::Null => return Ok(Value::Null),
            Value::String(text) => self.parse(text)?,
            Value::Int64(number) => rescale(*number, self.unit_ns, 1_000_000),
            Value::Date(days) => i64::from(*days) * DAY_MS,
            Value::Time(ms) => (*ms).into(),
            Value::Timestamp(ms) => *ms,
            _ => {
                let message = format!(
                    "TimestampConverter does not support {} objects as timestamps",
                    value.kind()
                );
                return Err(Error::record(message).with_key("field"));
            }
        };
        Ok(
            match (self.target.logical(), self.target.kind(), &self.pattern) {
                (Some(Logical::Date), ..) => Value::Date(ms.div_euclid(DAY_MS) as i32),
                (Some(Logical::Time), ..) => Value::Time(ms.rem_euclid(DAY_MS) as i32),
                (Some(_), ..) => Value::Timestamp(ms),
                (None, Type::String, Some(pattern)) => {
                    let out_of_range = |error| Error::record(error).with_key("unix.precision");
                    pattern.format(ms, &Zone::UTC).map_err(out_of_range)?.into()
                }
                (None, ..) => Value::Int64(rescale(ms, 1_000_000, self.unit_ns)),
            },
        )
    }

    /// Parses text by the configured format into milliseconds since the epoch.
    fn parse(&self, text: &str) -> Result<i64> {
        let pattern = self
            .pattern
            .as_ref()
            .ok_or_else(|| Error::record(NEEDS_FORMAT).with_key("format"))?;
        pattern
            .parse(text)
            .and_then(|parsed| parsed.epoch_ms(&Zone::UTC))
            .map_err(|error| {
                Error::record(format!(
                    "Could not parse timestamp {}: {error}",
                    java::quoted(text)
                ))
                .with_key("format")
            })
    }
}

/// Converts between time units like Java's `TimeUnit`: rounds towards zero, and saturates.
fn rescale(number: i64, from_ns: i64, to_ns: i64) -> i64 {
    if from_ns >= to_ns {
        number.saturating_mul(from_ns / to_ns)
    } else {
        number / (to_ns / from_ns)
    }
}
