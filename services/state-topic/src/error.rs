//! The failures of reading and writing the topic.

use std::fmt;

/// The reason why a state topic cannot be read or written.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Error {
    /// Another writer came first, and nothing was appended: catch up and decide again.
    Conflict,
    /// The brokers did not respond in time. An append may still take effect.
    TimedOut,
    /// The records exceed the topic's `max.message.bytes`.
    TooLarge,
    /// The topic does not exist, and a read-only instance does not create it.
    Missing,
    /// A retry will not help. The message names the ACL or the setting at fault.
    Refused(String),
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Conflict => "another instance has written meanwhile",
            Self::TimedOut => "the Kafka cluster did not answer in time",
            Self::TooLarge => "the record is larger than max.message.bytes of the topic",
            Self::Missing => "the topic does not exist",
            Self::Refused(sentence) => sentence,
        })
    }
}

impl std::error::Error for Error {}

impl Error {
    /// Creates the error for a missing permission.
    pub(crate) fn missing_permission(operation: &str, resource: &str, name: &str) -> Self {
        Self::Refused(format!(
            "its Kafka user lacks the permission {operation} on the {resource} {name}"
        ))
    }
}
