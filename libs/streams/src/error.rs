//! The errors of an application, by the rule that handles them.

use std::fmt::{self, Display};

use ottla_base::registry_error;

/// The result of a call that may fail with an [`Error`].
pub type Result<T = (), E = Error> = std::result::Result<T, E>;

/// An error of a Streams application: a kind, which decides how it is handled, and a message.
#[derive(Clone, PartialEq, Eq)]
pub struct Error {
    kind: ErrorKind,
    message: String,
    detail: Option<Detail>,
}

/// A cause that callers treat differently from the other errors of its kind.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Detail {
    Late,
    PartitionMismatch,
}

/// The category of a Streams error, such as configuration, deserialisation or state store access.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ErrorKind {
    /// A setting is missing or wrong.
    Config,
    /// The topology cannot run, or does not fit its topics.
    Topology,
    /// An input cannot be read; handled by `deserialization.exception.handler`.
    Deserialization,
    /// A processor has failed; handled by `processing.exception.handler`.
    Processing,
    /// An output cannot be written; handled by `production.exception.handler`.
    Production,
    /// A store cannot be read or written.
    State,
    /// A store is being restored or is at another instance, or an input cannot be read yet. A later
    /// attempt may succeed.
    Unavailable,
    /// The cluster has refused the application for good.
    Cluster,
}

impl From<registry_error::Error> for Error {
    fn from(error: registry_error::Error) -> Self {
        use registry_error::ErrorKind::{Data, NotFound, Refused, Setting};
        let kind = match error.kind {
            Data | NotFound => ErrorKind::Deserialization,
            Refused | Setting => ErrorKind::Config,
            // An outage or a failed login says nothing about the record.
            _ => ErrorKind::Unavailable,
        };
        kind.because(error)
    }
}

impl ErrorKind {
    /// Creates an error of this kind, with `cause` as its message.
    pub fn because(self, cause: impl Display) -> Error {
        Error {
            kind: self,
            message: cause.to_string(),
            detail: None,
        }
    }
}

impl Error {
    /// Wraps `cause` as an error raised by the application's processing code, as in
    /// `text.parse().map_err(Error::processing)?`.
    pub fn processing(cause: impl Display) -> Self {
        ErrorKind::Processing.because(cause)
    }

    /// Creates the error for a state store that cannot be read or written.
    pub(crate) fn state(cause: impl Display) -> Self {
        ErrorKind::State.because(cause)
    }

    /// Creates the error for a record that arrives after its window has closed.
    pub(crate) fn late(timestamp: i64) -> Self {
        Self {
            detail: Some(Detail::Late),
            ..Self::processing(format!(
                "the record is late: a window of its timestamp {timestamp} has closed"
            ))
        }
    }

    /// Creates the error for a record that reached a stream-table join late, after the table had
    /// moved past the record's `timestamp`.
    pub(crate) fn late_for_table(timestamp: i64) -> Self {
        let message = format!(
            "the record is late: it was joined with the table as it was after its timestamp {timestamp}. \
             Set ottla.join.table.rows to as_of_event for the row of that time, or to current to accept this"
        );
        Self {
            detail: Some(Detail::Late),
            ..Self::processing(message)
        }
    }

    /// Creates the error for a record whose partner was already emitted as unmatched.
    pub(crate) fn late_match(timestamp: i64) -> Self {
        Self {
            detail: Some(Detail::Late),
            ..Self::processing(format!(
                "the record is late: its timestamp {timestamp} matches a row that was reported as \
                 unmatched, so it gives a further row"
            ))
        }
    }

    /// Tells whether the error reports a late record: one that arrived after its window had closed,
    /// or after the table that it joins had changed. Error handlers do not apply to such errors.
    pub fn is_late(&self) -> bool {
        self.detail == Some(Detail::Late)
    }

    /// Creates the error for topics whose partitions, by their count or their keys, do not fit
    /// the topology.
    pub(crate) fn partition_mismatch(cause: impl Display) -> Self {
        Self {
            detail: Some(Detail::PartitionMismatch),
            ..ErrorKind::Topology.because(cause)
        }
    }

    /// Tells whether the partitions of the topics do not fit the topology.
    #[doc(hidden)]
    pub fn is_partition_mismatch(&self) -> bool {
        self.detail == Some(Detail::PartitionMismatch)
    }

    /// Returns the kind, which decides how the error is handled.
    pub fn kind(&self) -> ErrorKind {
        self.kind
    }

    /// Prefixes the error's message with where it occurred, giving `place: message`.
    pub(crate) fn at(self, place: impl Display) -> Self {
        Self {
            message: format!("{place}: {self}"),
            ..self
        }
    }
}

impl Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)
    }
}

// A `main` that fails prints this form.
impl fmt::Debug for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?}: {self}", self.kind)
    }
}

impl std::error::Error for Error {}
