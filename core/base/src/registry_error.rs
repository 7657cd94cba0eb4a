//! The error of a registry's client. Its kind tells whether another try can help.
//!
//! It lies here so that Streams can convert it, without depending on the registry's client.

use std::fmt;

/// The result of a call that may ask a registry.
pub type Result<T, E = Error> = std::result::Result<T, E>;

/// An error of a registry client. Its message holds no password.
#[derive(Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Error {
    /// The kind of failure, which tells whether a retry can help.
    pub kind: ErrorKind,
    /// The registry's `error_code`, such as 40401.
    pub code: Option<i32>,
    /// The reason.
    pub message: String,
    /// The configuration key whose change would fix the error.
    pub key: Option<String>,
}

/// The reason why a schema registry request, or serialisation with a registered schema, has failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum ErrorKind {
    /// No registry responded. Nothing is known about the record, so it must not be skipped.
    Unreachable,
    /// The registry does not have the schema, subject or version.
    NotFound,
    /// The login is wrong, or lacks the permission.
    Denied,
    /// The schema is invalid or incompatible, or the registry's mode forbids the change.
    Refused,
    /// A setting is missing or wrong.
    Setting,
    /// The record or the value does not fit its schema.
    Data,
}

impl ErrorKind {
    /// Creates an error of this kind.
    pub fn because(self, message: impl fmt::Display) -> Error {
        Error {
            kind: self,
            code: None,
            message: message.to_string(),
            key: None,
        }
    }
}

impl Error {
    /// Creates an error that blames the setting `key`.
    #[doc(hidden)]
    pub fn setting(key: &str, message: impl fmt::Display) -> Self {
        ErrorKind::Setting.because(message).with_key(key)
    }

    /// Attaches the name of the configuration key that caused the error.
    #[doc(hidden)]
    pub fn with_key(self, key: &str) -> Self {
        Self {
            key: Some(key.to_owned()),
            ..self
        }
    }

    /// Attaches the schema registry's numeric error code.
    #[doc(hidden)]
    pub fn with_code(self, code: i32) -> Self {
        Self {
            code: Some(code),
            ..self
        }
    }

    /// Reports a missing schema as a mistake in the setting `key`, which selected that schema,
    /// rather than as a bad record. Errors other than `NotFound` are unchanged.
    #[doc(hidden)]
    pub fn attribute_to_setting(self, key: &str) -> Self {
        if self.kind == ErrorKind::NotFound {
            Self::setting(key, self)
        } else {
            self
        }
    }

    /// Prefixes the error's message with `context` and a colon.
    #[doc(hidden)]
    pub fn after(self, context: impl fmt::Display) -> Self {
        Self {
            message: format!("{context}: {}", self.message),
            ..self
        }
    }
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)
    }
}

impl std::error::Error for Error {}

/// Prints the kind and the message, since a `main` that fails prints the `Debug` form.
impl fmt::Debug for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?}: {self}", self.kind)
    }
}
