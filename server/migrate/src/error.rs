//! Errors, by whether another attempt can help.

use std::fmt;

use ottla_kafka::{ErrorCode, Str};

pub(crate) type Result<T, E = Error> = std::result::Result<T, E>;
/// The outcome of a request, while the caller may still act on its error code.
pub(crate) type RequestResult<T> = Result<T, ottla_kafka::Error>;

/// A migration's error message, classified by whether a retry can help.
#[derive(Debug)]
pub(crate) enum Error {
    /// An error after which a running migration waits and retries.
    Transient(String),
    Fatal(String),
}

impl Error {
    /// Wraps a Kafka client error as a transient or fatal migration error. `what` begins the
    /// message by saying what failed, such as listing the old cluster's groups.
    pub(crate) fn request_failed(what: impl fmt::Display, error: &ottla_kafka::Error) -> Self {
        let sentence = format!("{what}: {error}");
        if is_transient(error) {
            Self::Transient(sentence)
        } else {
            Self::Fatal(sentence)
        }
    }

    /// Adds what the user can do about a fatal error.
    pub(crate) fn with_advice(self, advice: impl fmt::Display) -> Self {
        match self {
            Self::Fatal(sentence) => {
                Self::Fatal(format!("{}. {advice}", sentence.trim_end_matches('.')))
            }
            transient => transient,
        }
    }
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (Self::Transient(sentence) | Self::Fatal(sentence)) = self;
        f.write_str(sentence)
    }
}

/// Tells whether a retry may succeed, because the cluster was unreachable or returned a retriable
/// error code.
pub(crate) fn is_transient(error: &ottla_kafka::Error) -> bool {
    match error {
        ottla_kafka::Error::Refused(code, _) => code.is_retriable(),
        ottla_kafka::Error::Unreachable(_) => true,
        ottla_kafka::Error::Invalid(_) => false,
    }
}

/// Turns a response's error code into an error, with the broker's message if it has one.
pub(crate) fn check(code: i16, message: Option<&Str>) -> RequestResult<()> {
    match (
        ErrorCode::of(code),
        message.filter(|message| !message.is_empty()),
    ) {
        (ErrorCode::None, _) => Ok(()),
        (code, Some(message)) => Err(ottla_kafka::Error::Refused(code, message.to_string())),
        (code, None) => Err(code.into()),
    }
}
