//! Connect's mapping between values and JSON: the payload and the schema of `JsonConverter`.

mod read;
mod schema;

pub(super) use self::read::from_string;
use super::Writer;
use crate::{DataError, Schema, Type, Value, decimal, java};

/// The name of a struct that stands for JSON Schema's `oneOf`, with a field for each member.
pub(crate) const ONE_OF: &str = "io.confluent.connect.json.OneOf";

/// The options for converting Connect values to and from JSON. The defaults are those of Kafka's
/// `JsonConverter`.
#[derive(Clone, Copy, Debug)]
pub struct Mapping {
    numeric_decimals: bool,
    replace_null_with_default: bool,
    is_json_schema: bool,
    keep_digits: bool,
}

impl Default for Mapping {
    fn default() -> Self {
        Self {
            numeric_decimals: false,
            replace_null_with_default: true,
            is_json_schema: false,
            keep_digits: false,
        }
    }
}

impl Mapping {
    /// Returns the mapping between Connect values and JSON that Confluent's `JsonSchemaConverter`
    /// uses. A `oneOf` is written as the value of its chosen member, and a map entry as `{"key": …,
    /// "value": …}`. Any property may be absent.
    pub fn of_json_schema() -> Self {
        Self {
            is_json_schema: true,
            ..Self::default()
        }
    }

    /// Writes decimals as numbers, not as their bytes in base64: `decimal.format=NUMERIC`.
    pub fn numeric_decimals(self, numeric_decimals: bool) -> Self {
        Self {
            numeric_decimals,
            ..self
        }
    }

    /// Sets whether a null becomes its schema's default: `replace.null.with.default`.
    pub fn replace_null_with_default(self, replace_null_with_default: bool) -> Self {
        Self {
            replace_null_with_default,
            ..self
        }
    }

    /// Sets whether schemaless decoding reads a number as a decimal when a double would round it.
    #[doc(hidden)]
    pub fn keep_digits(self, keep_digits: bool) -> Self {
        Self {
            keep_digits,
            ..self
        }
    }

    /// Serialises a Connect value as JSON, producing the complete bytes of a Kafka record's key or
    /// value.
    pub fn encode(self, schema: Option<&Schema>, value: &Value) -> Result<Vec<u8>, DataError> {
        let mut writer = Writer::record();
        self.write(&mut writer, schema, value)?;
        Ok(writer.finish().into_bytes())
    }

    /// Appends a Connect value to `out` as JSON, after checking it against `schema`.
    pub fn write(
        self,
        out: &mut Writer,
        schema: Option<&Schema>,
        value: &Value,
    ) -> Result<(), DataError> {
        let value = match schema {
            Some(schema) if self.replace_null_with_default => schema.or_default(value),
            _ => value,
        };
        check(schema, value)?;

        match value {
            Value::Null => out.null(),
            Value::Boolean(value) => out.boolean(*value),
            Value::Int8(value) => out.integer((*value).into()),
            Value::Int16(value) => out.integer((*value).into()),
            Value::Int32(value) | Value::Date(value) | Value::Time(value) => {
                out.integer((*value).into());
            }
            Value::Int64(value) | Value::Timestamp(value) => out.integer(*value),
            Value::Float32(value) => out.float(*value),
            Value::Float64(value) => out.double(*value),
            Value::String(text) => out.string(text),
            Value::Bytes(bytes) => out.base64(bytes),
            Value::Decimal(value) => match schema {
                Some(schema) if !self.numeric_decimals => {
                    out.base64(&decimal::to_bytes(&decimal::rescale(
                        value,
                        scale(schema)?,
                    )?));
                }
                _ => out.raw(&java::decimal(value)),
            },
            Value::Array(values) => {
                let elements = schema.and_then(Schema::value_schema);
                out.begin_array();
                values
                    .iter()
                    .try_for_each(|value| self.write(out, elements, value))?;
                out.end_array();
            }
            Value::Map(entries) => self.write_map(out, schema, entries)?,
            Value::Struct(values) => self.write_struct(out, schema, values)?,
        }
        Ok(())
    }

    /// Writes a Connect struct as a JSON object. A struct that represents a JSON Schema `oneOf` is
    /// written as its non-null member alone.
    fn write_struct(
        self,
        out: &mut Writer,
        schema: Option<&Schema>,
        values: &[Value],
    ) -> Result<(), DataError> {
        let mut fields = schema.map_or(&[][..], Schema::fields).iter().zip(values);
        if self.is_json_schema && schema.and_then(Schema::name) == Some(ONE_OF) {
            let member = fields.find(|(_, value)| !value.is_null());
            return self.write(
                out,
                member.map(|(field, _)| field.schema()),
                member.map_or(&Value::Null, |member| member.1),
            );
        }

        out.begin_object();
        for (field, value) in fields {
            let schema = field.schema();
            let has_default = self.replace_null_with_default && schema.default_value().is_some();
            if self.is_json_schema && value.is_null() && !schema.is_optional() && !has_default {
                continue;
            }
            out.key(field.name());
            self.write(out, Some(schema), value)
                .map_err(|error| error.within(field.name()))?;
        }
        out.end_object();
        Ok(())
    }

    /// Returns whether a map with such keys is written as a JSON object, not as an array of
    /// entries.
    fn writes_as_object(self, keys: &Schema) -> bool {
        keys.kind() == Type::String && !(self.is_json_schema && keys.is_optional())
    }

    /// Writes a map as an object if its keys are strings, and otherwise as an array of pairs.
    fn write_map(
        self,
        out: &mut Writer,
        schema: Option<&Schema>,
        entries: &[(Value, Value)],
    ) -> Result<(), DataError> {
        let keys = schema.and_then(Schema::key_schema);
        let values = schema.and_then(Schema::value_schema);
        let by_name = match keys {
            Some(keys) => self.writes_as_object(keys),
            None => entries.iter().all(|(key, _)| key.as_str().is_some()),
        };

        if by_name {
            out.begin_object();
            for (key, value) in entries {
                let key = keys.map_or(key, |keys| keys.or_default(key));
                check(keys, key)?;
                out.key(key.as_str().unwrap_or("null"));
                self.write(out, values, value)?;
            }
            out.end_object();
        } else {
            out.begin_array();
            for (key, value) in entries {
                self.write_entry(out, [("key", keys, key), ("value", values, value)])?;
            }
            out.end_array();
        }
        Ok(())
    }

    /// Writes one entry of a map that is serialised as a list. The entry is `{"key": …, "value":
    /// …}` for JSON Schema, and otherwise `[key, value]`. `parts` holds the name, schema and
    /// content of the key and of the value.
    fn write_entry(
        self,
        out: &mut Writer,
        parts: [(&str, Option<&Schema>, &Value); 2],
    ) -> Result<(), DataError> {
        if self.is_json_schema {
            out.begin_object();
        } else {
            out.begin_array();
        }

        for (name, schema, value) in parts {
            if self.is_json_schema {
                out.key(name);
            }
            self.write(out, schema, value)?;
        }

        if self.is_json_schema {
            out.end_object();
        } else {
            out.end_array();
        }
        Ok(())
    }
}

/// Checks a value against its schema, without looking at nested values. If there is no schema,
/// rejects dates, times, timestamps and structs, which need one to be written as JSON.
fn check(schema: Option<&Schema>, value: &Value) -> Result<(), DataError> {
    match (schema, value) {
        (Some(schema), _) => schema.validate_outermost(value),
        (None, Value::Date(_) | Value::Time(_) | Value::Timestamp(_) | Value::Struct(_)) => {
            Err(DataError::new(format_args!(
                "a {} cannot be written without a schema",
                value.kind()
            )))
        }
        (None, _) => Ok(()),
    }
}

/// Returns a decimal schema's scale, or fails if that parameter is missing.
fn scale(schema: &Schema) -> Result<i64, DataError> {
    schema
        .scale()
        .map(i64::from)
        .ok_or_else(|| DataError::new("a Decimal's schema lacks the parameter scale"))
}

/// Returns the error for JSON that does not have the expected type.
pub(crate) fn type_mismatch(expected: &str, found: impl std::fmt::Display) -> DataError {
    DataError::new(format_args!(
        "the schema says {expected}, but the JSON has {found}"
    ))
}
