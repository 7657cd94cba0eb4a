//! The one error of plugins. Its kind tells the worker whether another try can help.

use std::fmt;

use serde::{Deserialize, Serialize};

/// The result of a plugin's call.
pub type Result<T, E = Error> = std::result::Result<T, E>;

/// A plugin's error, with the configuration key that mends it, if there is one.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Error {
    /// Whether another try can help.
    pub kind: ErrorKind,
    /// Whole sentences for the operator. They must hold no password.
    pub message: String,
    /// The key to change.
    pub key: Option<String>,
    #[doc(hidden)]
    #[serde(skip)]
    pub notices: Option<Box<crate::host::Notices>>,
}

/// The kind of an [`Error`], which decides how the worker handles it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum ErrorKind {
    /// The same call is made again after a pause: Java's `RetriableException`.
    Retriable,
    /// The task stays failed until its configuration changes.
    Setting,
    /// The task stays failed, unless `errors.tolerance=all` lets it skip the record.
    Record,
    /// The task is started anew from its saved offsets, after a pause. It stays failed once three
    /// runs in a row have handled records and saved no new offset.
    Failed,
    /// Another system is unavailable. The task is started anew for as long as that lasts.
    Outage,
    /// An exception of a JAR. Its calls have unknown effects, so runs without records count too.
    #[doc(hidden)]
    Exception,
}

impl Error {
    /// The same call may succeed later.
    pub fn retriable(message: impl fmt::Display) -> Self {
        Self::new(ErrorKind::Retriable, message)
    }

    /// The value of `key` cannot work.
    pub fn setting(key: impl Into<String>, message: impl fmt::Display) -> Self {
        Self::new(ErrorKind::Setting, message).with_key(key)
    }

    /// One record cannot be handled, however often it is tried.
    pub fn record(message: impl fmt::Display) -> Self {
        Self::new(ErrorKind::Record, message)
    }

    /// The task cannot go on, but a new one may.
    pub fn failed(message: impl fmt::Display) -> Self {
        Self::new(ErrorKind::Failed, message)
    }

    /// A system that the task needs is unavailable.
    pub fn outage(message: impl fmt::Display) -> Self {
        Self::new(ErrorKind::Outage, message)
    }

    /// An error of any kind, without a key.
    pub fn new(kind: ErrorKind, message: impl fmt::Display) -> Self {
        Self { kind, message: message.to_string(), key: None, notices: None }
    }

    /// Names the key to change. Converters and transforms give it without their prefix.
    #[must_use]
    pub fn with_key(self, key: impl Into<String>) -> Self {
        Self { key: Some(key.into()), ..self }
    }

    /// Whether a restart with the same configuration would fail in the same way.
    pub fn is_permanent(&self) -> bool {
        matches!(self.kind, ErrorKind::Setting | ErrorKind::Record)
    }

    /// The same error with one more sentence.
    pub(crate) fn and(self, sentence: impl fmt::Display) -> Self {
        let stop = if self.message.ends_with(['.', '?', '!']) { "" } else { "." };
        Self { message: format!("{}{stop} {sentence}", self.message), ..self }
    }

    /// The error of a plugin whose keys stand below `prefix`, which ends with a dot.
    pub(crate) fn below(self, prefix: &str) -> Self {
        Self { key: self.key.map(|key| format!("{prefix}{key}")), ..self }
    }
}

impl fmt::Display for Error {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Some(key) = &self.key else { return formatter.write_str(&self.message) };
        formatter.write_str(&self.clone().and(format_args!("The key to change is {key}.")).message)
    }
}

impl std::error::Error for Error {}

impl From<std::io::Error> for Error {
    fn from(error: std::io::Error) -> Self {
        Self::outage(error)
    }
}

impl From<ottla_schema::DataError> for Error {
    fn from(error: ottla_schema::DataError) -> Self {
        Self::record(error)
    }
}
