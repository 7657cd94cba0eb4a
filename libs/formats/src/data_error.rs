//! The error of a value that does not fit its schema, and of bytes that are no value.

use std::fmt;

use crate::{Schema, Value, java};

/// The longest name of a field that a path repeats in full.
const MAX_NAME_BYTES: usize = 200;

/// An error in reading, writing or converting a value. Retrying does not help.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DataError(Box<Inner>);

/// The contents of a `DataError`: its message, and the path to the value at fault.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Inner {
    message: String,
    path: String,
}

impl DataError {
    /// Creates an error with this message and an empty field path.
    pub fn new(message: impl fmt::Display) -> Self {
        Self(Box::new(Inner {
            message: message.to_string(),
            path: String::new(),
        }))
    }

    /// Creates the error for a `value` that does not match `schema`.
    pub fn mismatch(schema: &Schema, value: &Value) -> Self {
        let expected = schema.type_name();
        match value {
            Value::Null => Self::new(format_args!(
                "a required {expected} is null, and has no default"
            )),
            Value::Struct(values) if expected == value.kind() => Self::new(format_args!(
                "a struct has {} values for the {} fields of its schema",
                values.len(),
                schema.fields().len()
            )),
            _ => Self::new(format_args!(
                "the schema says {expected}, but the value is {}",
                value.kind()
            )),
        }
    }

    /// Prepends the name of an enclosing field to the error's path.
    pub fn within(mut self, field: &str) -> Self {
        // A name can come from a record, and the message goes to terminals.
        let is_plain = field.len() <= MAX_NAME_BYTES && !field.contains(char::is_control);
        let field = if is_plain {
            field.to_owned()
        } else {
            java::quoted(field)
        };
        let dot = if self.0.path.is_empty() { "" } else { "." };
        self.0.path = format!("{field}{dot}{}", self.0.path);
        self
    }

    /// Returns the reason, without the path.
    pub fn message(&self) -> &str {
        &self.0.message
    }

    /// Returns the dotted path of the nested field in which the error occurred. It is empty if the
    /// error concerns the top-level value.
    pub fn path(&self) -> &str {
        &self.0.path
    }
}

impl fmt::Display for DataError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.path() {
            "" => f.write_str(self.message()),
            path => write!(f, "field {path}: {}", self.message()),
        }
    }
}

impl std::error::Error for DataError {}
