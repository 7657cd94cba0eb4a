//! Kafka's converters of one primitive type: bytes, numbers and booleans.

use bytes::Bytes;
use ottla_formats::Type;

use super::{common_keys, suggest_converter};
use crate::{Converter, ConverterPlugin, Error, Result, Schema, SchemaAndValue, Value};

const CLASSES: [(&str, Type); 7] = [
    (
        "org.apache.kafka.connect.converters.BooleanConverter",
        Type::Boolean,
    ),
    (
        "org.apache.kafka.connect.converters.ByteArrayConverter",
        Type::Bytes,
    ),
    (
        "org.apache.kafka.connect.converters.DoubleConverter",
        Type::Float64,
    ),
    (
        "org.apache.kafka.connect.converters.FloatConverter",
        Type::Float32,
    ),
    (
        "org.apache.kafka.connect.converters.IntegerConverter",
        Type::Int32,
    ),
    (
        "org.apache.kafka.connect.converters.LongConverter",
        Type::Int64,
    ),
    (
        "org.apache.kafka.connect.converters.ShortConverter",
        Type::Int16,
    ),
];

/// Returns the plugins of Kafka's converters for one primitive type: bytes, numbers and booleans.
pub(super) fn plugins() -> impl Iterator<Item = ConverterPlugin> {
    CLASSES.into_iter().map(|(class, kind)| {
        ConverterPlugin::new(class, common_keys(), move |_, _, _| {
            Ok(Box::new(PlainConverter {
                class,
                schema: Schema::of(kind).optional(),
            }))
        })
    })
}

/// A converter for one primitive type: raw bytes, a big-endian number or a boolean.
struct PlainConverter {
    class: &'static str,
    schema: Schema,
}

impl PlainConverter {
    /// Returns the error for a value whose type this converter cannot write.
    fn unsupported_type_error(&self, found: &str) -> Error {
        let class = self.class.rsplit('.').next().unwrap_or_default();
        let kind = self.schema.kind();
        Error::record(format_args!(
            "{class} writes only {kind}, but this is {found}. JsonConverter writes every type."
        ))
    }

    /// Decodes bytes as the converter's primitive type. Returns `None` if their length is wrong, or
    /// a boolean is neither 0 nor 1.
    fn read(&self, bytes: &Bytes) -> Option<Value> {
        let slice = &bytes[..];
        Some(match self.schema.kind() {
            Type::Boolean if matches!(slice, [0 | 1]) => (slice == [1]).into(),
            Type::Int16 => i16::from_be_bytes(slice.try_into().ok()?).into(),
            Type::Int32 => i32::from_be_bytes(slice.try_into().ok()?).into(),
            Type::Int64 => i64::from_be_bytes(slice.try_into().ok()?).into(),
            Type::Float32 => f32::from_be_bytes(slice.try_into().ok()?).into(),
            Type::Float64 => f64::from_be_bytes(slice.try_into().ok()?).into(),
            Type::Bytes => bytes.clone().into(),
            _ => return None,
        })
    }
}

impl Converter for PlainConverter {
    fn encode(&mut self, _: &str, data: &SchemaAndValue) -> Result<Option<Bytes>> {
        let kind = self.schema.kind();
        // Java's converters of numbers look at the value alone.
        let checked = if matches!(kind, Type::Bytes | Type::Boolean) {
            data.schema.as_ref()
        } else {
            None
        };
        if let Some(schema) = checked.filter(|schema| schema.kind() != kind) {
            return Err(self.unsupported_type_error(schema.type_name()));
        }

        Ok(Some(match (kind, &data.value) {
            (_, Value::Null) => return Ok(None),
            (Type::Bytes, Value::Bytes(bytes)) => bytes.clone(),
            (Type::Boolean, Value::Boolean(value)) => Bytes::copy_from_slice(&[u8::from(*value)]),
            (Type::Int16, Value::Int16(value)) => Bytes::copy_from_slice(&value.to_be_bytes()),
            (Type::Int32, Value::Int32(value)) => Bytes::copy_from_slice(&value.to_be_bytes()),
            (Type::Int64, Value::Int64(value)) => Bytes::copy_from_slice(&value.to_be_bytes()),
            (Type::Float32, Value::Float32(value)) => Bytes::copy_from_slice(&value.to_be_bytes()),
            (Type::Float64, Value::Float64(value)) => Bytes::copy_from_slice(&value.to_be_bytes()),
            (_, other) => return Err(self.unsupported_type_error(other.kind())),
        }))
    }

    fn decode(&mut self, _: &str, bytes: Option<&Bytes>) -> Result<SchemaAndValue> {
        let read = |bytes: &Bytes| {
            self.read(bytes).ok_or_else(|| {
                let error = Error::record(format_args!(
                    "These {} bytes are no {}.",
                    bytes.len(),
                    self.schema.kind()
                ));
                suggest_converter(error, bytes, self.class)
            })
        };
        Ok(SchemaAndValue::new(
            self.schema.clone(),
            bytes.map(read).transpose()?,
        ))
    }
}
