//! A database server's address, login and errors, and patterns for the names of tables.

mod parameters;
mod security;

use std::time::Duration;
use std::{fmt, io};

use ottla_connect_api::{Error, ErrorKind};
use ottla_pattern::JavaPattern;

pub(crate) use self::parameters::{Parameters, Refusal};
pub(crate) use self::security::{AuthMethod, ChannelBinding, FILES, Root, Security, Tls, TlsMode};

/// The default time limit for connecting and logging in.
pub(crate) const CONNECT_TIMEOUT: Duration = Duration::from_secs(30);
/// How often a call that waits for a server checks whether its task is stopping.
pub(crate) const STOP_CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// A connection that is silent for this long is probed, so that a vanished server is noticed.
pub(crate) const KEEPALIVE_IDLE: Duration = Duration::from_secs(60);
/// A poll ends once its rows have this many bytes.
pub(crate) const POLL_BYTES_MAX: usize = 4 << 20;

pub(crate) type Result<T, E = DatabaseError> = std::result::Result<T, E>;

/// The connection settings of a database: its hosts, name, login and TLS. It is not `Debug`, since
/// it holds passwords.
#[derive(Clone)]
pub(crate) struct Server {
    /// The hosts and ports, in the order in which they are tried.
    pub(crate) hosts: Vec<(String, u16)>,
    pub(crate) database: String,
    pub(crate) user: String,
    pub(crate) password: String,
    pub(crate) security: Security,
    pub(crate) connect_timeout: Duration,
}

impl Server {
    /// Calls `connect` for each host in turn. Returns the first connection that succeeds, or the
    /// last host's error.
    pub(crate) fn connect<T>(&self, mut connect: impl FnMut(&str, u16) -> Result<T>) -> Result<T> {
        let mut last = DatabaseError::new(Cause::Other, "No host is named");
        for (host, port) in &self.hosts {
            match connect(host, *port) {
                Ok(connection) => return Ok(connection),
                Err(error) => last = error.within(format_args!("Cannot connect to {host}:{port}")),
            }
        }
        Err(last)
    }
}

/// The error of a failed database operation, with its cause, its message and the SQLSTATE or MySQL
/// error number.
#[derive(Debug, thiserror::Error)]
#[error("{message}")]
pub(crate) struct DatabaseError {
    pub(crate) cause: Cause,
    message: String,
    /// The SQLSTATE, or the number of an error of MySQL.
    pub(crate) code: String,
}

/// The category of a database error: transient, a refused login, a refused value, or anything else.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Cause {
    /// The connection is lost, or another session is in the way.
    Transient,
    /// The user or the password is refused.
    Login,
    /// A value is refused.
    Data,
    Other,
}

impl DatabaseError {
    pub(crate) fn new(cause: Cause, message: impl fmt::Display) -> Self {
        Self {
            cause,
            message: message.to_string(),
            code: String::new(),
        }
    }

    /// Creates an error from a server's SQLSTATE and message. The SQLSTATE's class decides its
    /// `Cause`.
    pub(crate) fn from_sqlstate(state: &str, message: impl fmt::Display) -> Self {
        let cause = match state.get(..2).unwrap_or_default() {
            "08" | "40" | "53" | "57" => Cause::Transient,
            "28" => Cause::Login,
            "21" | "22" | "23" | "44" | "45" | "54" | "P0" => Cause::Data,
            _ => Cause::Other,
        };
        Self {
            code: state.to_owned(),
            ..Self::new(cause, format_args!("{message} (SQLSTATE {state})"))
        }
    }

    /// Creates the transient error for a task that was stopped while it waited for the database.
    pub(crate) fn stopped() -> Self {
        Self::new(
            Cause::Transient,
            "the task was stopped while it waited for the database",
        )
    }

    /// Prefixes the error's message with the action that failed.
    pub(crate) fn within(self, action: impl fmt::Display) -> Self {
        Self {
            message: format!("{action}: {}", self.message),
            ..self
        }
    }

    /// Converts a failure to connect to the database into a connector error that names the setting
    /// at fault. A refused login is permanent, and blames the setting `password_key`. Any other
    /// failure blames `address_key`, and the worker retries it.
    pub(crate) fn into_connection_error(self, address_key: &str, password_key: &str) -> Error {
        match self.cause {
            Cause::Login => Error::setting(password_key, self),
            _ => Error::outage(self).with_key(address_key),
        }
    }
}

impl From<io::Error> for DatabaseError {
    fn from(error: io::Error) -> Self {
        Self::new(Cause::Transient, error)
    }
}

impl From<DatabaseError> for Error {
    fn from(error: DatabaseError) -> Self {
        Self::new(
            if error.cause == Cause::Transient {
                ErrorKind::Retriable
            } else {
                ErrorKind::Failed
            },
            error,
        )
    }
}

/// Turns a retriable error into an outage error, so that the task restarts instead of retrying the
/// call. Other errors are unchanged.
pub(crate) fn escalate_to_restart(mut error: Error) -> Error {
    if error.kind == ErrorKind::Retriable {
        error.kind = ErrorKind::Outage;
    }
    error
}

/// A list of case-insensitive regular expressions that select names, such as those of tables. An
/// expression matches only a whole name, never a part.
#[derive(Debug, Default)]
pub(crate) struct Patterns(Vec<JavaPattern>);

impl Patterns {
    /// Parses the comma-separated regular expressions of the setting `key`. A comma within an
    /// expression is written `\,`, unless it stands in braces.
    pub(crate) fn new(key: &str, list: &str) -> Result<Self, Error> {
        let mut previous = ' ';
        let mut in_braces = false;
        let items = list.split(|letter| {
            let is_escaped = std::mem::replace(&mut previous, letter) == '\\';
            in_braces = letter == '{' && !is_escaped || in_braces && letter != '}';
            letter == ',' && !is_escaped && !in_braces
        });
        let compile = |text| {
            let pattern = JavaPattern::new(&format!("(?i){text}"));
            pattern.map_err(|error| {
                Error::setting(key, format!("{text} is no regular expression: {error}"))
            })
        };
        items
            .map(str::trim)
            .filter(|text| !text.is_empty())
            .map(compile)
            .collect::<Result<_, _>>()
            .map(Self)
    }

    /// Tells whether any of the patterns matches `name`.
    pub(crate) fn matches(&self, name: &str) -> bool {
        self.position(name).is_some()
    }

    /// Returns the index of the first regular expression that matches `name`.
    pub(crate) fn position(&self, name: &str) -> Option<usize> {
        self.0
            .iter()
            .position(|pattern| pattern.matches(name).unwrap_or(false))
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use super::Patterns;

    #[test]
    fn a_list_of_patterns_is_split_at_its_own_commas() {
        let patterns = Patterns::new("key", r"public\.a{1,2}, x\,y ,,주문").expect("patterns");
        let matched =
            ["PUBLIC.aa", "x,y", "주문", "public.aaa", "x", ""].map(|name| patterns.matches(name));
        assert_eq!(matched, [true, true, true, false, false, false]);
        assert_eq!(
            Patterns::new("key", "a,(")
                .expect_err("no pattern")
                .key
                .as_deref(),
            Some("key")
        );
    }
}
