//! Why a request is refused, by ZooKeeper's own numbers.

/// `KeeperException.Code`
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Code {
    /// What follows a failure in the same multi.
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
    /// Its client has gone to another server.
    SessionMoved = -118,
    NoWatcher = -121,
    ReconfigDisabled = -123,
}

impl Code {
    /// The number on the wire.
    pub const fn number(self) -> i32 {
        self as i32
    }

    /// The other way round.
    pub fn from_number(number: i32) -> Option<Self> {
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

    /// Whether what became of a write is not known, or another server knows: the client has to look
    /// there.
    pub const fn ends_connection(self) -> bool {
        matches!(self, Self::ConnectionLoss | Self::SessionMoved)
    }
}

impl From<super::jute::Malformed> for Code {
    fn from(_: super::jute::Malformed) -> Self {
        Self::MarshallingError
    }
}
