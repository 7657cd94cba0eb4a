//! Limits on the number and depth of the values that one record may decode to.

use crate::{DataError, Value};

/// The deepest that the values of a record, or the types of a translated schema, may be nested.
pub const MAX_VALUE_DEPTH: usize = 100;
/// The most values that a schema may expand to, once its named types and defaults are written out.
pub const MAX_SPARE_VALUES: usize = 1 << 20;
/// The most values of one record. Each takes 40 bytes, besides its text.
pub(crate) const MAX_RECORD_VALUES: usize = 1 << 21;
/// The lower limit for a small record: a base count of values, and a count for each of its bytes.
/// Absent fields, defaults and Avro's nulls take no bytes, so a few bytes could otherwise stand for
/// any number of values.
const SMALL_RECORD_VALUES: (usize, usize) = (1 << 18, 128);

/// A limit on the number of values that decoding one record may produce, with how many are left.
#[derive(Debug)]
pub(crate) struct Budget {
    values: usize,
    values_max: usize,
}

/// Builds the error for a record that decodes to too many values.
#[cold]
pub(crate) fn too_many_values(values_max: usize) -> DataError {
    DataError::new(format_args!(
        "the record decodes to more than {values_max} values, the limit for its size (MAX_RECORD_VALUES)"
    ))
}

impl Budget {
    /// Creates the limit on how many values may be decoded from one record. The limit grows with
    /// `record_bytes`, up to `MAX_RECORD_VALUES`.
    pub(crate) fn new(record_bytes: usize) -> Self {
        let (spare, per_byte) = SMALL_RECORD_VALUES;
        let values = spare
            .saturating_add(record_bytes.saturating_mul(per_byte))
            .min(MAX_RECORD_VALUES);
        Self {
            values,
            values_max: values,
        }
    }

    /// Creates a fixed limit on the number of values that processing one schema may produce, such
    /// as when translating it or expanding its defaults.
    #[cfg(feature = "formats")]
    pub(crate) fn for_schema() -> Self {
        Self {
            values: MAX_SPARE_VALUES,
            values_max: MAX_SPARE_VALUES,
        }
    }

    /// Counts `values` against the limit on values decoded from one record, and fails if it is
    /// exceeded.
    pub(crate) fn spend(&mut self, values: usize) -> Result<(), DataError> {
        self.values = self
            .values
            .checked_sub(values)
            .ok_or_else(|| too_many_values(self.values_max))?;
        Ok(())
    }

    /// Counts the memory for a copy of `text`, a name from the schema, against the budget. Fails if
    /// the budget is exceeded.
    #[cfg(feature = "formats")]
    pub(crate) fn spend_text(&mut self, text: &str) -> Result<(), DataError> {
        self.spend(1 + text.len() / size_of::<Value>())
    }

    /// Clones a field's default value, and charges the copy's size to this memory budget. Fails if
    /// too little is left.
    pub(crate) fn clone_charged(&mut self, value: &Value) -> Result<Value, DataError> {
        self.spend(Self::cost(value)).map(|()| value.clone())
    }

    /// Estimates the memory that a value takes, including nested values, strings and bytes. The
    /// unit is the size of one `Value`.
    pub(crate) fn cost(value: &Value) -> usize {
        1 + match value {
            Value::Array(values) | Value::Struct(values) => values.iter().map(Self::cost).sum(),
            Value::Map(entries) => entries
                .iter()
                .map(|(key, value)| Self::cost(key) + Self::cost(value))
                .sum(),
            Value::String(text) => text.len() / size_of::<Value>(),
            Value::Bytes(bytes) => bytes.len() / size_of::<Value>(),
            _ => 0,
        }
    }
}
