//! The values of Kafka Connect's data model, which SQL uses as well.

use std::collections::HashMap;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::Arc;

use bigdecimal::BigDecimal;
use bytes::Bytes;

use crate::Schema;

/// A key, a value or a header of a record, or a part of one.
///
/// Equality is made for grouping: NaN equals NaN, `0.0` differs from `-0.0`, decimals are equal
/// whatever their scales, and maps whatever their order. Values of two variants are never equal.
#[derive(Clone, Debug, Default)]
pub enum Value {
    /// No value.
    #[default]
    Null,
    /// `BOOLEAN`
    Boolean(bool),
    /// `INT8`
    Int8(i8),
    /// `INT16`
    Int16(i16),
    /// `INT32`
    Int32(i32),
    /// `INT64`
    Int64(i64),
    /// `FLOAT32`
    Float32(f32),
    /// `FLOAT64`
    Float64(f64),
    /// `STRING`
    String(Arc<str>),
    /// `BYTES`
    Bytes(Bytes),
    /// A value of [`Schema::decimal`].
    Decimal(BigDecimal),
    /// Days since 1970-01-01.
    Date(i32),
    /// Milliseconds since midnight.
    Time(i32),
    /// Milliseconds since 1970-01-01T00:00Z.
    Timestamp(i64),
    /// `ARRAY`
    Array(Vec<Value>),
    /// Keys and values, in the order of writing. An object without a schema is a map.
    Map(Vec<(Value, Value)>),
    /// One value for each field of the schema, in the schema's order.
    Struct(Vec<Value>),
}

/// A value with its schema, if it has one.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SchemaAndValue {
    /// `None` for data without a schema, in which there is no [`Value::Struct`].
    pub schema: Option<Schema>,
    /// The value.
    pub value: Value,
}

impl SchemaAndValue {
    /// No schema and no value: a tombstone, or an absent key.
    pub const NULL: Self = Self {
        schema: None,
        value: Value::Null,
    };

    /// Pairs a value with a `Schema` or an `Option<Schema>`.
    pub fn new(schema: impl Into<Option<Schema>>, value: impl Into<Value>) -> Self {
        Self {
            schema: schema.into(),
            value: value.into(),
        }
    }

    /// Creates a value without a schema.
    pub fn schemaless(value: impl Into<Value>) -> Self {
        Self {
            schema: None,
            value: value.into(),
        }
    }

    /// Returns a field of a struct, or the entry of a map that has this string as its key.
    pub fn get(&self, name: &str) -> Option<&Value> {
        match &self.value {
            Value::Struct(values) => values.get(self.schema.as_ref()?.field(name)?.index()),
            other => other.entry(name),
        }
    }
}

impl Value {
    /// Whether this is [`Value::Null`].
    pub fn is_null(&self) -> bool {
        matches!(self, Self::Null)
    }

    /// Estimates the value's memory, in bytes.
    #[doc(hidden)]
    pub fn weight(&self) -> usize {
        /// The counts of an `Arc`, and what an allocator adds.
        const ALLOCATION: usize = 24;
        size_of::<Self>()
            + match self {
                Self::String(text) => ALLOCATION + text.len(),
                Self::Bytes(bytes) => ALLOCATION + bytes.len(),
                Self::Decimal(number) => {
                    ALLOCATION + number.as_bigint_and_scale().0.bits() as usize / 8
                }
                Self::Array(values) | Self::Struct(values) => {
                    ALLOCATION + values.iter().map(Self::weight).sum::<usize>()
                }
                Self::Map(entries) => {
                    ALLOCATION
                        + entries
                            .iter()
                            .map(|(k, v)| k.weight() + v.weight())
                            .sum::<usize>()
                }
                _ => 0,
            }
    }

    /// Returns the value of a `BOOLEAN`.
    pub fn as_bool(&self) -> Option<bool> {
        match self {
            Self::Boolean(value) => Some(*value),
            _ => None,
        }
    }

    /// Returns the value of an integer of any width.
    pub fn as_i64(&self) -> Option<i64> {
        match self {
            Self::Int8(value) => Some((*value).into()),
            Self::Int16(value) => Some((*value).into()),
            Self::Int32(value) => Some((*value).into()),
            Self::Int64(value) => Some(*value),
            _ => None,
        }
    }

    /// Returns the value of a float of either width.
    pub fn as_f64(&self) -> Option<f64> {
        match self {
            Self::Float32(value) => Some((*value).into()),
            Self::Float64(value) => Some(*value),
            _ => None,
        }
    }

    /// Returns the text of a `STRING`.
    pub fn as_str(&self) -> Option<&str> {
        match self {
            Self::String(value) => Some(value),
            _ => None,
        }
    }

    /// Returns the content of `BYTES`.
    pub fn as_bytes(&self) -> Option<&Bytes> {
        match self {
            Self::Bytes(value) => Some(value),
            _ => None,
        }
    }

    /// Returns the entry of a map that has this string as its key.
    pub fn entry(&self, key: &str) -> Option<&Value> {
        let Self::Map(entries) = self else {
            return None;
        };
        entries
            .iter()
            .find(|(name, _)| name.as_str() == Some(key))
            .map(|(_, value)| value)
    }

    /// Returns the variant's name, for messages.
    pub fn kind(&self) -> &'static str {
        match self {
            Self::Null => "null",
            Self::Boolean(_) => "BOOLEAN",
            Self::Int8(_) => "INT8",
            Self::Int16(_) => "INT16",
            Self::Int32(_) => "INT32",
            Self::Int64(_) => "INT64",
            Self::Float32(_) => "FLOAT32",
            Self::Float64(_) => "FLOAT64",
            Self::String(_) => "STRING",
            Self::Bytes(_) => "BYTES",
            Self::Decimal(_) => "Decimal",
            Self::Date(_) => "Date",
            Self::Time(_) => "Time",
            Self::Timestamp(_) => "Timestamp",
            Self::Array(_) => "ARRAY",
            Self::Map(_) => "MAP",
            Self::Struct(_) => "STRUCT",
        }
    }
}

impl PartialEq for Value {
    fn eq(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::Null, Self::Null) => true,
            (Self::Boolean(a), Self::Boolean(b)) => a == b,
            (Self::Int8(a), Self::Int8(b)) => a == b,
            (Self::Int16(a), Self::Int16(b)) => a == b,
            (Self::Int32(a), Self::Int32(b))
            | (Self::Date(a), Self::Date(b))
            | (Self::Time(a), Self::Time(b)) => a == b,
            (Self::Int64(a), Self::Int64(b)) | (Self::Timestamp(a), Self::Timestamp(b)) => a == b,
            (Self::Float32(a), Self::Float32(b)) => bits((*a).into()) == bits((*b).into()),
            (Self::Float64(a), Self::Float64(b)) => bits(*a) == bits(*b),
            (Self::String(a), Self::String(b)) => a == b,
            (Self::Bytes(a), Self::Bytes(b)) => a == b,
            (Self::Decimal(a), Self::Decimal(b)) => a == b,
            (Self::Array(a), Self::Array(b)) | (Self::Struct(a), Self::Struct(b)) => a == b,
            (Self::Map(a), Self::Map(b)) => a.len() == b.len() && by_key(a) == by_key(b),
            _ => false,
        }
    }
}

impl Eq for Value {}

impl Hash for Value {
    fn hash<H: Hasher>(&self, state: &mut H) {
        match self {
            Self::Null => state.write_u8(0),
            Self::Boolean(value) => value.hash(state),
            Self::Int8(value) => value.hash(state),
            Self::Int16(value) => value.hash(state),
            Self::Int32(value) | Self::Date(value) | Self::Time(value) => value.hash(state),
            Self::Int64(value) | Self::Timestamp(value) => value.hash(state),
            Self::Float32(value) => bits((*value).into()).hash(state),
            Self::Float64(value) => bits(*value).hash(state),
            Self::String(value) => value.hash(state),
            Self::Bytes(value) => value.hash(state),
            // The decimal's own hash writes out every zero of `1e999999999`.
            Self::Decimal(value) => value.normalized().into_bigint_and_exponent().hash(state),
            Self::Array(values) | Self::Struct(values) => values.hash(state),
            Self::Map(entries) => {
                let hashes = by_key(entries).into_iter().map(|entry| {
                    let mut hasher = DefaultHasher::new();
                    entry.hash(&mut hasher);
                    hasher.finish()
                });
                state.write_u64(hashes.fold(0, u64::wrapping_add));
            }
        }
    }
}

/// Returns the bits of a float, with one pattern for all NaNs.
fn bits(value: f64) -> u64 {
    if value.is_nan() {
        f64::NAN.to_bits()
    } else {
        value.to_bits()
    }
}

/// Indexes a map's entries by key. The last of a repeated key wins.
#[allow(
    clippy::mutable_key_type,
    reason = "only the reference count of `Bytes` changes"
)]
fn by_key(entries: &[(Value, Value)]) -> HashMap<&Value, &Value> {
    entries.iter().map(|(key, value)| (key, value)).collect()
}

macro_rules! from {
    ($($source:ty => $variant:ident),* $(,)?) => {$(
        impl From<$source> for Value {
            fn from(value: $source) -> Self {
                Self::$variant(value.into())
            }
        }
    )*};
}

from! {
    bool => Boolean, i8 => Int8, i16 => Int16, i32 => Int32, i64 => Int64, f32 => Float32, f64 => Float64,
    &str => String, String => String, Arc<str> => String, Bytes => Bytes, Vec<u8> => Bytes,
    BigDecimal => Decimal, Vec<Value> => Array, Vec<(Value, Value)> => Map,
}

impl<T: Into<Value>> From<Option<T>> for Value {
    fn from(value: Option<T>) -> Self {
        value.map_or(Self::Null, Into::into)
    }
}
