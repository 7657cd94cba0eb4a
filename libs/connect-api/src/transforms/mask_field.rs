//! `MaskField`: replaces fields with their type's zero value, or with a configured replacement.

use ottla_formats::{BigDecimal, decimal, java};

use super::PartTransform;
use super::cast::{cast, from_integer};
use super::fields::{NullReplacement, SchemalessMap, name_list_key, validated_struct};
use crate::{Config, ConfigDef, ConfigKey, Error, Record, Result, Schema, SchemaAndValue, Value};

const PURPOSE: &str = "mask fields";

/// Defines the configuration keys of the `MaskField` transform.
pub(super) fn definition() -> ConfigDef {
    let replacement = ConfigKey::string("replacement")
        .optional()
        .non_empty()
        .low();
    ConfigDef::new()
        .define(
            name_list_key("fields")
                .non_empty()
                .high()
                .doc("The fields to mask."),
        )
        .define(
            replacement.doc("What numbers and strings become, instead of 0 and the empty string."),
        )
        .define(NullReplacement::config_key())
}

/// Connect's `MaskField` transform, which replaces the values of chosen fields with a zero, an
/// empty value or a configured replacement.
pub(super) struct MaskField {
    fields: Vec<String>,
    replacement: Option<String>,
    defaults: NullReplacement,
}

impl MaskField {
    pub(super) fn new(config: &Config) -> Result<Self> {
        let mut fields = config.list("fields").to_vec();
        java::sort_as_hash_map(&mut fields, 16, |name| java::string_hash(name));
        let replacement = config.optional("replacement").map(str::to_owned);
        Ok(Self {
            fields,
            replacement,
            defaults: NullReplacement::from_config(config),
        })
    }

    /// Replaces the value of the field `name` with the configured replacement, or else with its
    /// type's zero or empty value. A null stays null. Fails if the type cannot be masked that way.
    fn mask(&self, name: &str, value: &mut Value) -> Result<()> {
        let (masked, key, how) = match &self.replacement {
            _ if value.is_null() => return Ok(()),
            None => (zero(value), "fields", ""),
            Some(text) => (
                parse_replacement(value, text),
                "replacement",
                " with this replacement",
            ),
        };
        let refusal = || {
            Error::record(format!(
                "Cannot mask the field {name} of type {}{how}.",
                value.kind()
            ))
        };
        *value = masked.ok_or_else(|| refusal().with_key(key))?;
        Ok(())
    }
}

impl PartTransform for MaskField {
    fn apply(
        &mut self,
        SchemaAndValue { schema, value }: SchemaAndValue,
        _: &mut Record,
    ) -> Result<SchemaAndValue> {
        let Some(schema) = schema else {
            let mut object = SchemalessMap::copy(value, PURPOSE)?;
            self.fields
                .iter()
                .try_for_each(|name| self.mask(name, object.entry(name)))?;
            return Ok(object.finish());
        };

        let mut values = self.defaults.fields(&schema, value, PURPOSE)?;
        for field in self.fields.iter().filter_map(|name| schema.field(name)) {
            self.mask(field.name(), &mut values[field.index()])?;
        }
        validated_struct(schema, values)
    }
}

/// Returns the zero or empty value of the same type, or `None` for null, bytes and structs.
fn zero(value: &Value) -> Option<Value> {
    Some(match value {
        Value::Null | Value::Bytes(_) | Value::Struct(_) => return None,
        Value::String(_) => "".into(),
        Value::Decimal(_) => BigDecimal::default().into(),
        Value::Date(_) => Value::Date(0),
        Value::Time(_) => Value::Time(0),
        Value::Timestamp(_) => Value::Timestamp(0),
        Value::Array(_) => Value::Array(Vec::new()),
        Value::Map(_) => Value::Map(Vec::new()),
        _ => from_integer(0, Schema::of_value(value)?.kind()),
    })
}

/// Converts the replacement text to the value's type. Returns `None` if that type is not a string
/// or a number, or the text does not parse.
fn parse_replacement(value: &Value, text: &str) -> Option<Value> {
    let number = || decimal::parse(text).ok().map(Value::Decimal);
    match value {
        Value::String(_) => Some(text.into()),
        Value::Decimal(_) => number(),
        Value::Int8(_)
        | Value::Int16(_)
        | Value::Int32(_)
        | Value::Int64(_)
        | Value::Float32(_)
        | Value::Float64(_) => cast(&number()?, Schema::of_value(value)?.kind()).ok(),
        _ => None,
    }
}
