//! Error codes.

use std::fmt;

/// Generated from the tables.
mod generated {
    use super::Facts;
    include!(concat!(env!("OUT_DIR"), "/error_code.rs"));
}

pub use generated::ErrorCode;

/// A Kafka error code's name and default message, and whether it calls for a retry or a metadata
/// refresh.
struct Facts {
    name: &'static str,
    message: &'static str,
    retriable: bool,
    refresh: bool,
}

impl ErrorCode {
    /// Returns all error codes, from -1 up.
    pub const fn all() -> &'static [Self] {
        generated::ALL
    }

    /// Returns the error's numeric code in Kafka's protocol.
    pub const fn code(self) -> i16 {
        self as i16
    }

    /// Returns the error with this code, or `None` if the code is unknown.
    pub fn from_code(code: i16) -> Option<Self> {
        generated::from_code(code)
    }

    /// Returns the error with this code. An unknown code is `UnknownServerError`, as in Java's
    /// clients.
    pub fn of(code: i16) -> Self {
        Self::from_code(code).unwrap_or(Self::UnknownServerError)
    }

    /// Returns Kafka's name, such as `UNKNOWN_TOPIC_OR_PARTITION`.
    pub fn name(self) -> &'static str {
        generated::facts(self).name
    }

    /// Returns the error's default message.
    pub fn message(self) -> &'static str {
        generated::facts(self).message
    }

    /// Returns whether the same request may succeed later.
    pub fn is_retriable(self) -> bool {
        generated::facts(self).retriable
    }

    /// Returns whether a client should refresh its metadata before it retries.
    pub fn refreshes_metadata(self) -> bool {
        generated::facts(self).refresh
    }

    pub fn is_none(self) -> bool {
        self == Self::None
    }
}

impl fmt::Display for ErrorCode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.name())
    }
}

impl From<ErrorCode> for i16 {
    fn from(error: ErrorCode) -> Self {
        error.code()
    }
}
