//! Bounds on what one record may become while it is read.

use crate::{DataError, Value};

/// The deepest that the values of a record, or the types of a translated schema, may be nested.
pub const MAX_VALUE_DEPTH: usize = 100;
/// The values that a record may hold beyond four for each of its bytes. Absent fields, defaults and
/// Avro's nulls take no bytes, so a few bytes could stand for any number of them.
pub const MAX_SPARE_VALUES: usize = 1 << 20;

/// What is left of the bounds of one record.
#[derive(Debug)]
pub(crate) struct Budget {
    values: usize,
}

impl Budget {
    pub(crate) fn new(record_bytes: usize) -> Self {
        Self { values: MAX_SPARE_VALUES.saturating_add(record_bytes.saturating_mul(4)) }
    }

    pub(crate) fn spend(&mut self, values: usize) -> Result<(), DataError> {
        let refusal =
            || DataError::new(format_args!("the record has over {MAX_SPARE_VALUES} values without bytes"));
        self.values = self.values.checked_sub(values).ok_or_else(refusal)?;
        Ok(())
    }

    /// Pays for a copy of a name from the schema.
    #[cfg(feature = "formats")]
    pub(crate) fn spend_text(&mut self, text: &str) -> Result<(), DataError> {
        self.spend(1 + text.len() / size_of::<Value>())
    }

    /// A copy of a default, which is paid for.
    pub(crate) fn copy(&mut self, value: &Value) -> Result<Value, DataError> {
        self.spend(Self::cost(value)).map(|()| value.clone())
    }

    pub(crate) fn cost(value: &Value) -> usize {
        1 + match value {
            Value::Array(values) | Value::Struct(values) => values.iter().map(Self::cost).sum(),
            Value::Map(entries) => {
                entries.iter().map(|(key, value)| Self::cost(key) + Self::cost(value)).sum()
            }
            Value::String(text) => text.len() / size_of::<Value>(),
            Value::Bytes(bytes) => bytes.len() / size_of::<Value>(),
            _ => 0,
        }
    }
}
