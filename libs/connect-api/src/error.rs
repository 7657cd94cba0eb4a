//! The error type of plugins. Its kind tells the worker whether a retry can help.

use std::fmt;

use serde::{Deserialize, Serialize};

/// The result of a plugin's call.
pub type Result<T, E = Error> = std::result::Result<T, E>;

/// A plugin's error, with the configuration key to change, if there is one.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Error {
    /// Decides whether the worker retries, restarts or fails the task.
    pub kind: ErrorKind,
    /// Whole sentences for the operator. They must hold no password.
    pub message: String,
    /// The key to change.
    pub key: Option<String>,
}

/// The kind of an [`Error`], which decides how the worker handles it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum ErrorKind {
    /// The same call is made again after a pause: Java's `RetriableException`.
    Retriable,
    /// The configuration is invalid. The task stays failed until it changes.
    Setting,
    /// A record is invalid. The task stays failed, unless `errors.tolerance=all` lets it skip the
    /// record.
    Record,
    /// The task restarts from its saved offsets after a backoff. It stays failed once three runs in
    /// a row have handled records and saved no new offset.
    Failed,
    /// An external system is unavailable. The task keeps restarting for as long as that lasts.
    Outage,
    /// A Java plugin's exception. It is handled like `Failed`, but runs without records count
    /// toward the limit too, since the plugin's side effects are unknown.
    #[doc(hidden)]
    Exception,
}

impl Error {
    /// Creates an error for a call that may succeed if it is retried.
    pub fn retriable(message: impl fmt::Display) -> Self {
        Self::new(ErrorKind::Retriable, message)
    }

    /// Creates an error for an invalid value of `key`.
    pub fn setting(key: impl Into<String>, message: impl fmt::Display) -> Self {
        Self::new(ErrorKind::Setting, message).with_key(key)
    }

    /// Creates an error for a record that would fail on every retry.
    pub fn record(message: impl fmt::Display) -> Self {
        Self::new(ErrorKind::Record, message)
    }

    /// Creates an error that ends the task, but that a restart may fix.
    pub fn failed(message: impl fmt::Display) -> Self {
        Self::new(ErrorKind::Failed, message)
    }

    /// Creates an error for an external system that is unavailable.
    pub fn outage(message: impl fmt::Display) -> Self {
        Self::new(ErrorKind::Outage, message)
    }

    /// Creates an error of the given kind that is not tied to a configuration key.
    pub fn new(kind: ErrorKind, message: impl fmt::Display) -> Self {
        Self {
            kind,
            message: message.to_string(),
            key: None,
        }
    }

    /// Names the setting that the user should change to fix the error. A converter or transform
    /// omits its own prefix, giving `schemas.enable` rather than `value.converter.schemas.enable`.
    #[must_use]
    pub fn with_key(self, key: impl Into<String>) -> Self {
        Self {
            key: Some(key.into()),
            ..self
        }
    }

    /// Returns whether a restart with the same configuration would fail in the same way.
    pub fn is_permanent(&self) -> bool {
        matches!(self.kind, ErrorKind::Setting | ErrorKind::Record)
    }

    /// Appends a sentence to the message.
    pub(crate) fn and(self, sentence: impl fmt::Display) -> Self {
        let stop = if self.message.ends_with(['.', '?', '!']) {
            ""
        } else {
            "."
        };
        Self {
            message: format!("{}{stop} {sentence}", self.message),
            ..self
        }
    }

    /// Prepends `prefix`, such as `value.converter.`, to the name of the setting that the error is
    /// about. The prefix must end with a dot.
    pub(crate) fn below(self, prefix: &str) -> Self {
        Self {
            key: self.key.map(|key| format!("{prefix}{key}")),
            ..self
        }
    }
}

impl fmt::Display for Error {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Some(key) = &self.key else {
            return formatter.write_str(&self.message);
        };
        formatter.write_str(
            &self
                .clone()
                .and(format_args!("The key to change is {key}."))
                .message,
        )
    }
}

impl std::error::Error for Error {}

impl From<std::io::Error> for Error {
    fn from(error: std::io::Error) -> Self {
        Self::outage(error)
    }
}

impl From<ottla_formats::DataError> for Error {
    fn from(error: ottla_formats::DataError) -> Self {
        Self::record(error)
    }
}
