//! `Cast`: converts fields, or a whole value, to another primitive type by Java's rules.

use std::sync::Arc;

use ottla_formats::bigdecimal::num_bigint::Sign;
use ottla_formats::{BigDecimal, Field, Type, java};

use super::PartTransform;
use super::fields::{
    NullReplacement, SchemaCache, SchemalessMap, colon_parts, derive_struct_schema,
    name_and_schema, validated_struct,
};
use crate::converters::convert_to_string;
use crate::{Config, ConfigDef, ConfigKey, Error, Record, Result, Schema, SchemaAndValue, Value};

const PURPOSE: &str = "cast types";
const TARGETS: [Type; 8] = [
    Type::Int8,
    Type::Int16,
    Type::Int32,
    Type::Int64,
    Type::Float32,
    Type::Float64,
    Type::Boolean,
    Type::String,
];

/// Defines the configuration keys of the `Cast` transform.
pub(super) fn definition() -> ConfigDef {
    let spec = ConfigKey::list("spec").non_empty().check(|item| parse(item).map(drop)).high().doc(
        "FIELD:TYPE for each field to cast, or one TYPE for the whole value. The types are int8, \
         int16, int32, int64, float32, float64, boolean and string.",
    );
    ConfigDef::new()
        .define(spec)
        .define(NullReplacement::config_key())
}

/// Parses one entry of the `Cast` transform's `spec` setting, `field:type` or just `type`. Returns
/// the field name, if any, and the target type.
fn parse(item: &str) -> Result<(Option<&str>, Type), String> {
    let (field, name) = match colon_parts(item)[..] {
        [name] => (None, name.trim()),
        [field, name] => (Some(field.trim()), name.trim()),
        _ => return Err(format!("Invalid rename mapping: {item}")),
    };
    let target = TARGETS
        .into_iter()
        .find(|target| target.name().eq_ignore_ascii_case(name));
    Ok((
        field,
        target.ok_or_else(|| format!("Invalid type found in casting spec: {name}"))?,
    ))
}

/// Kafka's `Cast` transform, which converts fields, or a whole key or value, to another primitive
/// type.
pub(super) struct Cast {
    whole: Option<Type>,
    fields: Vec<(String, Type)>,
    defaults: NullReplacement,
    schemas: SchemaCache,
}

impl Cast {
    /// Creates Connect's `Cast` transform from its `spec` setting. Fails if a cast of the whole
    /// value is combined with any other cast.
    pub(super) fn new(config: &Config) -> Result<Self> {
        let mut whole = None;
        let mut fields = Vec::<(String, Type)>::new();
        for (field, target) in config.list("spec").iter().flat_map(|item| parse(item)) {
            match field.map(|name| (name, fields.iter_mut().find(|(known, _)| known == name))) {
                None => whole = Some(target),
                Some((_, Some(earlier))) => earlier.1 = target,
                Some((name, None)) => fields.push((name.to_owned(), target)),
            }
        }

        if whole.is_some() && config.list("spec").len() > 1 {
            let message = "Cast transformations that specify a type to cast the entire value to may \
                           only specify a single cast in their spec";
            return Err(Error::setting("spec", message));
        }

        java::sort_as_hash_map(&mut fields, 16, |(name, _)| java::string_hash(name));
        Ok(Self {
            whole,
            fields,
            defaults: NullReplacement::from_config(config),
            schemas: SchemaCache::default(),
        })
    }
}

impl PartTransform for Cast {
    fn apply(
        &mut self,
        SchemaAndValue { schema, value }: SchemaAndValue,
        _: &mut Record,
    ) -> Result<SchemaAndValue> {
        match (schema, self.whole) {
            (schema, _) if value.is_null() => Ok(SchemaAndValue::new(schema, value)),
            (None, Some(target)) => {
                Ok(SchemaAndValue::schemaless(cast_schemaless(&value, target)?))
            }
            (None, None) => {
                let mut object = SchemalessMap::copy(value, PURPOSE)?;
                for (name, target) in &self.fields {
                    let value = object.entry(name);
                    *value = cast_schemaless(value, *target)
                        .map_err(|error| with_field_name(error, name))?;
                }
                Ok(object.finish())
            }
            (Some(schema), Some(target)) => {
                let updated = self.schemas.lookup_or_derive(&schema, || {
                    Ok(cast_schema(&schema, target)?.with_basics_of(&schema))
                })?;
                Ok(SchemaAndValue::new(updated, cast(&value, target)?))
            }
            (Some(schema), None) => {
                let mut values = self.defaults.fields(&schema, value, PURPOSE)?;
                for (name, target) in &self.fields {
                    if let Some(value) = schema.field(name).map(|field| &mut values[field.index()])
                    {
                        *value =
                            cast(value, *target).map_err(|error| with_field_name(error, name))?;
                    }
                }

                validated_struct(
                    self.schemas
                        .lookup_or_derive(&schema, || with_retyped_fields(&schema, &self.fields))?,
                    values,
                )
            }
        }
    }
}

/// Prefixes the error's message with the field's name.
fn with_field_name(error: Error, name: &str) -> Error {
    Error {
        message: format!("Field {name}: {}", error.message),
        ..error
    }
}

/// Returns a copy of a struct schema in which the fields named in `casts` have their target types.
fn with_retyped_fields(schema: &Schema, casts: &[(String, Type)]) -> Result<Schema> {
    let field = |field: &Field| match casts.iter().find(|(name, _)| name == field.name()) {
        Some((name, target)) => Ok((
            Arc::from(name.as_str()),
            cast_schema(field.schema(), *target)?,
        )),
        None => Ok(name_and_schema(field)),
    };
    let fields = schema
        .fields()
        .iter()
        .map(field)
        .collect::<Result<Vec<_>>>()?;
    Ok(derive_struct_schema(schema, fields)?.with_optional(schema.is_optional()))
}

/// Returns a schema of the `target` type that is optional if `schema` is. Any default value is cast
/// to that type too.
fn cast_schema(schema: &Schema, target: Type) -> Result<Schema> {
    let default = cast(schema.default_value().unwrap_or(&Value::Null), target)?;
    Ok(Schema::of(target)
        .with_optional(schema.is_optional())
        .with_default(default))
}

/// Casts a schemaless value. Decimals and times fail, since Java cannot infer their type.
fn cast_schemaless(value: &Value, target: Type) -> Result<Value> {
    match value {
        Value::Decimal(_) | Value::Date(_) | Value::Time(_) | Value::Timestamp(_) => {
            Err(unsupported_cast_error(value, target))
        }
        _ => cast(value, target),
    }
}

/// Converts a scalar to `target` for the `Cast` transform. Fails for an array, map or struct, and
/// for bytes unless the target is a string.
pub(super) fn cast(value: &Value, target: Type) -> Result<Value> {
    let integer = |number: i64| from_integer(number, target);
    Ok(match (value, target) {
        (Value::Null, _) => Value::Null,
        (Value::Array(_) | Value::Map(_) | Value::Struct(_), _) => {
            return Err(unsupported_cast_error(value, target));
        }
        (_, Type::String) => convert_to_string(None, value).into(),
        (Value::Bytes(_), _) => return Err(unsupported_cast_error(value, target)),
        (Value::String(text), _) => from_text(text, target).ok_or_else(|| {
            let message = format!(
                "Value ({}) was out of range for requested data type {target}",
                java::quoted(text)
            );
            Error::record(message).with_key("spec")
        })?,
        (Value::Boolean(flag), _) => integer((*flag).into()),
        (Value::Int8(number), _) => integer((*number).into()),
        (Value::Int16(number), _) => integer((*number).into()),
        (Value::Int32(number) | Value::Date(number) | Value::Time(number), _) => {
            integer((*number).into())
        }
        (Value::Int64(number) | Value::Timestamp(number), _) => integer(*number),
        (Value::Float32(number), _) => from_float((*number).into(), target),
        (Value::Float64(number), _) => from_float(*number, target),
        (Value::Decimal(number), _) => from_decimal(number, target),
    })
}

fn unsupported_cast_error(value: &Value, target: Type) -> Error {
    let message = format!(
        "Cast transformation does not support casting from {} to {target}",
        value.kind()
    );
    Error::record(message).with_key("spec")
}

/// Casts an integer. A narrower integer type keeps the low bits.
pub(super) fn from_integer(number: i64, target: Type) -> Value {
    match target {
        Type::Int8 => Value::Int8(number as i8),
        Type::Int16 => Value::Int16(number as i16),
        Type::Int32 => Value::Int32(number as i32),
        Type::Float32 => Value::Float32(number as f32),
        Type::Float64 => Value::Float64(number as f64),
        Type::Boolean => Value::Boolean(number != 0),
        _ => Value::Int64(number),
    }
}

/// Casts a float to the `target` type as Java does. `Int32` and `Int64` saturate. `Int8` and
/// `Int16` take the low bits of the `Int32` result.
fn from_float(number: f64, target: Type) -> Value {
    match target {
        Type::Float32 => Value::Float32(number as f32),
        Type::Float64 => Value::Float64(number),
        Type::Int8 | Type::Int16 | Type::Int32 => from_integer((number as i32).into(), target),
        _ => from_integer(number as i64, target),
    }
}

/// Casts a decimal. For an integer type, it drops the fraction and keeps the low bits.
fn from_decimal(number: &BigDecimal, target: Type) -> Value {
    if matches!(target, Type::Float32 | Type::Float64) {
        return from_text(&java::decimal(number), target).unwrap_or_default();
    }

    let (whole, _) = number.with_scale(0).into_bigint_and_scale();
    let low_bits = whole.iter_u64_digits().next().unwrap_or(0).cast_signed();
    from_integer(
        if whole.sign() == Sign::Minus {
            low_bits.wrapping_neg()
        } else {
            low_bits
        },
        target,
    )
}

/// Parses a string as a number or boolean of the `target` type. Returns `None` if it is not a valid
/// number of that type.
fn from_text(text: &str, target: Type) -> Option<Value> {
    match target {
        Type::Int8 => text.parse().ok().map(Value::Int8),
        Type::Int16 => text.parse().ok().map(Value::Int16),
        Type::Int32 => text.parse().ok().map(Value::Int32),
        Type::Float32 => java::parse_float(text).map(Value::Float32),
        Type::Float64 => java::parse_double(text).map(Value::Float64),
        Type::Boolean => Some(Value::Boolean(text.eq_ignore_ascii_case("true"))),
        _ => text.parse().ok().map(Value::Int64),
    }
}
