//! The registry's errors, with Confluent's codes.

use std::fmt;

/// The topic's `max.message.bytes` that the largest schema needs. JSON's escapes may double a text.
pub(crate) const MESSAGE_BYTES_MAX: usize = 2 * ottla_formats::parsed::MAX_SCHEMA_BYTES + (1 << 20);

/// Confluent's error codes. The first three digits are the HTTP status.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Code {
    BadRequest = 400,
    NotFound = 404,
    MethodNotAllowed = 405,
    Forbidden = 40301,
    SubjectNotFound = 40401,
    VersionNotFound = 40402,
    SchemaNotFound = 40403,
    SubjectSoftDeleted = 40404,
    SubjectNotSoftDeleted = 40405,
    VersionSoftDeleted = 40406,
    VersionNotSoftDeleted = 40407,
    ConfigNotSet = 40408,
    ModeNotSet = 40409,
    Incompatible = 40901,
    InvalidSchema = 42201,
    InvalidVersion = 42202,
    InvalidCompatibility = 42203,
    InvalidMode = 42204,
    NotPermitted = 42205,
    ReferenceExists = 42206,
    InvalidSubject = 42208,
    SchemaTooLarge = 42209,
    InvalidRuleSet = 42210,
    ContextNotEmpty = 42211,
    Store = 50001,
    Timeout = 50002,
}

/// The body of an error response.
#[derive(Clone, Debug, PartialEq, Eq, serde::Serialize)]
pub struct Error {
    /// Confluent's code, or an HTTP status.
    pub error_code: u16,
    /// A description of the error for people.
    pub message: String,
}

impl Error {
    pub(crate) fn new(code: Code, message: impl Into<String>) -> Self {
        Self {
            error_code: code as u16,
            message: message.into(),
        }
    }

    pub(crate) fn invalid_schema(details: impl fmt::Display) -> Self {
        Self::new(
            Code::InvalidSchema,
            format!("Invalid schema, details: {details}"),
        )
    }

    pub(crate) fn subject_not_found(subject: &str) -> Self {
        Self::new(
            Code::SubjectNotFound,
            format!("Subject '{subject}' not found."),
        )
    }

    pub(crate) fn invalid_subject(subject: &str) -> Self {
        Self::new(
            Code::InvalidSubject,
            format!("The specified subject '{subject:.200}' is not valid."),
        )
    }

    /// Returns the error for a feature that this registry does not implement.
    pub(crate) fn not_built(feature: &str) -> Self {
        Self::new(
            Code::NotPermitted,
            format!("This registry does not have {feature}."),
        )
    }

    /// Returns the HTTP status.
    pub fn status(&self) -> u16 {
        if self.error_code < 1000 {
            self.error_code
        } else {
            self.error_code / 100
        }
    }
}

impl From<ottla_state_topic::Error> for Error {
    fn from(error: ottla_state_topic::Error) -> Self {
        let code = match error {
            ottla_state_topic::Error::TimedOut => Code::Timeout,
            ottla_state_topic::Error::TooLarge => {
                let message = format!(
                    "The schema is larger than the registry's topic takes: run kafka-configs --alter --topic \
                     _schemas (or your kafkastore.topic) --add-config max.message.bytes={MESSAGE_BYTES_MAX}"
                );
                return Self::new(Code::SchemaTooLarge, message);
            }
            _ => Code::Store,
        };
        Self::new(code, format!("The registry cannot use its topic: {error}."))
    }
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}; error code: {}", self.message, self.error_code)
    }
}

impl std::error::Error for Error {}
