//! Why a request is refused, by ZooKeeper's own numbers.

/// A ZooKeeper error code, numbered as in `KeeperException.Code`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Code {
    /// The result of the operations that follow a failed one in a multi.
    RuntimeInconsistency = -2,
    /// The server is not ready to write.
    ConnectionLoss = -4,
    MarshallingError = -5,
    Unimplemented = -6,
    BadArguments = -8,
    NoNode = -101,
    NoAuth = -102,
    BadVersion = -103,
    NoChildrenForEphemerals = -108,
    NodeExists = -110,
    NotEmpty = -111,
    SessionExpired = -112,
    InvalidAcl = -114,
    AuthFailed = -115,
    /// The session's client has moved to another server.
    SessionMoved = -118,
    NoWatcher = -121,
    ReconfigDisabled = -123,
}

impl Code {
    /// Returns the code's number on the wire.
    pub(crate) const fn number(self) -> i32 {
        self as i32
    }

    /// Returns the code with this number on the wire, if it is known.
    pub(crate) fn from_number(number: i32) -> Option<Self> {
        const ALL: [Code; 17] = [
            Code::RuntimeInconsistency,
            Code::ConnectionLoss,
            Code::MarshallingError,
            Code::Unimplemented,
            Code::BadArguments,
            Code::NoNode,
            Code::NoAuth,
            Code::BadVersion,
            Code::NoChildrenForEphemerals,
            Code::NodeExists,
            Code::NotEmpty,
            Code::SessionExpired,
            Code::InvalidAcl,
            Code::AuthFailed,
            Code::SessionMoved,
            Code::NoWatcher,
            Code::ReconfigDisabled,
        ];
        ALL.into_iter().find(|code| code.number() == number)
    }

    /// Tells whether this ZooKeeper error forces the client to reconnect. That holds for
    /// `ConnectionLoss`, where a write's outcome is unknown, and for `SessionMoved`.
    pub(crate) const fn ends_connection(self) -> bool {
        matches!(self, Self::ConnectionLoss | Self::SessionMoved)
    }
}

impl From<super::jute::Malformed> for Code {
    fn from(_: super::jute::Malformed) -> Self {
        Self::MarshallingError
    }
}
