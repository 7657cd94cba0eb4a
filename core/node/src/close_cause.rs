//! [`CloseCause`]: what the shell needs to know of a connection that it is to close.

/// The kind of reason for which a client's connection is closed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CloseCause {
    /// The client's login has failed, with this explanation. It is logged as a denial.
    LoginFailed(String),
    /// The client's request waits for a stalled disk, so the socket is shut down at once.
    DiskStalled,
    /// ZooKeeper has answered a four-letter word, which is routine.
    WordAnswered,
    /// A reason that needs no special treatment.
    Other,
}
