//! The failure of a statement or request, with ksqlDB's error code.

use std::collections::BTreeSet;
use std::fmt;

use ottla_http::Refusal;
use ottla_kafka::ErrorCode;
use ottla_process::panics::Panic;
use ottla_sql::executor::Parsed;

pub(crate) type Result<T = (), E = Error> = std::result::Result<T, E>;

/// ksqlDB's `error_code`, whose first three digits are the status of HTTP.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Code {
    BadRequest = 40000,
    BadStatement = 40001,
    QueryEndpoint = 40002,
    TooManyPushQueries = 40003,
    Unauthorized = 40100,
    Forbidden = 40301,
    NotFound = 40400,
    NotAcceptable = 40600,
    AssertionFailed = 41700,
    TooManyRequests = 42900,
    Server = 50000,
    CatchUpTimeout = 50301,
    Unavailable = 50302,
}

/// An error of the SQL server: a code, a message, and any underlying error in the statement.
#[derive(Clone, Debug)]
pub(crate) struct Error {
    pub(crate) code: Code,
    pub(crate) message: String,
    /// The language's own error, which knows its place in the statement.
    pub(crate) cause: Option<ottla_sql::Error>,
}

impl Code {
    /// Builds an error with this code and the given message.
    pub(crate) fn because(self, message: impl fmt::Display) -> Error {
        Error {
            code: self,
            message: message.to_string(),
            cause: None,
        }
    }
}

impl Error {
    /// Adds to the message the offending line of `statement` with a mark under the error, if its
    /// position is known. `first_line` is the statement's line in its script.
    pub(crate) fn with_source_line(mut self, statement: &str, first_line: usize) -> Self {
        if let Some(cause) = &self.cause {
            let advice = self
                .message
                .strip_prefix(&cause.to_string())
                .unwrap_or_default();
            self.message = cause.show(statement, first_line) + advice;
        }
        self
    }

    /// Appends the offending line of the statement `parsed` to the error's message, with carets
    /// under the fault. Does nothing if the error has no position.
    pub(crate) fn at(self, parsed: &Parsed) -> Self {
        self.with_source_line(&parsed.text, parsed.line)
    }

    /// Appends notices that may explain the error to its message, one per line.
    pub(crate) fn with_notices(mut self, notices: &BTreeSet<String>) -> Self {
        self.message
            .extend(notices.iter().flat_map(|notice| ["\n", notice]));
        self
    }
}

impl From<ottla_sql::Error> for Error {
    fn from(cause: ottla_sql::Error) -> Self {
        Self {
            code: Code::BadStatement,
            message: cause.to_string(),
            cause: Some(cause),
        }
    }
}

impl From<ottla_kafka::Error> for Error {
    fn from(error: ottla_kafka::Error) -> Self {
        use ErrorCode::{
            ClusterAuthorizationFailed, GroupAuthorizationFailed, TopicAuthorizationFailed,
        };

        let code = match (&error, error.code()) {
            (ottla_kafka::Error::Unreachable(_), _) => Code::Unavailable,
            (
                _,
                Some(
                    TopicAuthorizationFailed
                    | ClusterAuthorizationFailed
                    | GroupAuthorizationFailed,
                ),
            ) => Code::Forbidden,
            _ => Code::BadStatement,
        };
        code.because(error)
    }
}

impl From<Panic> for Error {
    fn from(panic: Panic) -> Self {
        Code::Server.because(format!("The statement has panicked: {panic}"))
    }
}

impl From<Refusal> for Error {
    fn from(refusal: Refusal) -> Self {
        let code = match refusal {
            Refusal::NoLogin => Code::Unauthorized,
            Refusal::Lacks(_) => Code::Forbidden,
            _ => Code::Unavailable,
        };
        code.because(refusal)
    }
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)
    }
}
