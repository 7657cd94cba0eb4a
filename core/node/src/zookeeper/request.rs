//! Client requests, parsed from frames. A request keeps no reference to its frame.

use bytes::Bytes;

use super::acl::Acl;
use super::error::Code;
use super::jute::{Malformed, Reader, Writer};
use super::kafka_tree;
use super::tree::PASSWORD_BYTES;
use super::watches::Kinds;

/// The numbers of operations (`ZooDefs.OpCode`).
pub mod op {
    pub const CREATE: i32 = 1;
    pub const DELETE: i32 = 2;
    pub const EXISTS: i32 = 3;
    pub const GET_DATA: i32 = 4;
    pub const SET_DATA: i32 = 5;
    pub const GET_ACL: i32 = 6;
    pub const SET_ACL: i32 = 7;
    pub const GET_CHILDREN: i32 = 8;
    pub const SYNC: i32 = 9;
    pub const PING: i32 = 11;
    pub const GET_CHILDREN2: i32 = 12;
    pub const CHECK: i32 = 13;
    pub(crate) const MULTI: i32 = 14;
    pub const CREATE2: i32 = 15;
    pub(crate) const RECONFIG: i32 = 16;
    pub(crate) const CHECK_WATCHES: i32 = 17;
    pub(crate) const REMOVE_WATCHES: i32 = 18;
    pub(crate) const CREATE_CONTAINER: i32 = 19;
    pub const CREATE_TTL: i32 = 21;
    pub(crate) const MULTI_READ: i32 = 22;
    pub const AUTH: i32 = 100;
    pub(crate) const SET_WATCHES: i32 = 101;
    pub(crate) const GET_EPHEMERALS: i32 = 103;
    pub(crate) const GET_ALL_CHILDREN_NUMBER: i32 = 104;
    pub(crate) const SET_WATCHES2: i32 = 105;
    pub(crate) const ADD_WATCH: i32 = 106;
    pub(crate) const WHO_AM_I: i32 = 107;
    pub const CLOSE_SESSION: i32 = -11;
    pub const ERROR: i32 = -1;
}

/// A ZooKeeper ConnectRequest: a client's first frame, which opens or resumes a session.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Connect {
    /// The newest zxid that the client has seen. It must not be shown an older state.
    pub(crate) last_zxid_seen: i64,
    /// The requested session timeout, in ms.
    pub timeout_ms: i32,
    /// The id of the session to resume, or 0 for a new one.
    pub session: i64,
    pub password: [u8; PASSWORD_BYTES],
    /// Whether the client (3.4 or later) expects the read-only flag in the response.
    pub(crate) knows_read_only: bool,
}

/// A ZooKeeper client's request, with its correlation id and opcode. Every frame after the initial
/// connect request is one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Request {
    /// The client's correlation id.
    pub xid: i32,
    pub op: i32,
    pub body: Body,
}

/// The operation that a ZooKeeper request asks for, with its arguments.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Body {
    Ping,
    CloseSession,
    /// A request to bring this server up to date with all writes acknowledged before.
    Sync {
        /// The path, which the response echoes.
        path: Option<String>,
    },
    Auth {
        scheme: String,
        auth: Option<Vec<u8>>,
    },
    Write {
        operations: Vec<Operation>,
        is_multi: bool,
    },
    Read(Read),
    Refused(Code),
}

/// A change to a znode, or a version check on which the other changes of a multi depend.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Operation {
    Create {
        path: String,
        data: Option<Bytes>,
        acl: Vec<Acl>,
        /// `CreateMode`
        mode: i32,
        /// The time to live in ms, for a mode that has one.
        ttl: i64,
        wants_stat: bool,
    },
    Delete {
        path: String,
        version: i32,
    },
    SetData {
        path: String,
        data: Option<Bytes>,
        version: i32,
    },
    SetAcl {
        path: String,
        acl: Vec<Acl>,
        version: i32,
    },
    Check {
        path: String,
        version: i32,
    },
}

/// A request that this server serves from its own state, without the leader.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Read {
    Exists {
        path: String,
        watch: bool,
    },
    GetData {
        path: String,
        watch: bool,
    },
    GetAcl {
        path: String,
    },
    GetChildren {
        path: String,
        watch: bool,
        wants_stat: bool,
    },
    GetAllChildrenNumber {
        path: String,
    },
    GetEphemerals {
        prefix: String,
    },
    Multi(Vec<Read>),
    WhoAmI,
    AddWatch {
        path: String,
        is_recursive: bool,
    },
    CheckWatches {
        path: String,
        kinds: Kinds,
    },
    RemoveWatches {
        path: String,
        kinds: Kinds,
    },
    SetWatches {
        since: i64,
        watches: Vec<(Rewatch, String)>,
    },
}

/// The kind of a watch that a reconnecting client sets again.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Rewatch {
    /// A data watch on a znode that existed.
    Data,
    /// A watch on a znode that did not exist.
    Existence,
    Children,
    Persistent,
    Recursive,
}

impl Operation {
    pub(crate) fn path(&self) -> &str {
        match self {
            Self::Create { path, .. }
            | Self::Delete { path, .. }
            | Self::SetData { path, .. }
            | Self::SetAcl { path, .. }
            | Self::Check { path, .. } => path,
        }
    }

    /// Encodes the operation for another server.
    pub(crate) fn write(&self, writer: &mut Writer) {
        let write_acl = |writer: &mut Writer, acl: &[Acl]| {
            writer.vector(acl.iter(), |writer, acl| acl.write(writer));
        };
        match self {
            Self::Create {
                path,
                data,
                acl,
                mode,
                ttl,
                wants_stat,
            } => {
                let op = if *wants_stat {
                    op::CREATE_TTL
                } else {
                    op::CREATE
                };
                write_acl(writer.int(op).string(path).buffer(data.as_deref()), acl);
                writer.int(*mode);
                if *wants_stat {
                    writer.long(*ttl);
                }
            }
            Self::Delete { path, version } => {
                writer.int(op::DELETE).string(path).int(*version);
            }
            Self::SetData {
                path,
                data,
                version,
            } => {
                writer
                    .int(op::SET_DATA)
                    .string(path)
                    .buffer(data.as_deref())
                    .int(*version);
            }
            Self::SetAcl { path, acl, version } => {
                write_acl(writer.int(op::SET_ACL).string(path), acl);
                writer.int(*version);
            }
            Self::Check { path, version } => {
                writer.int(op::CHECK).string(path).int(*version);
            }
        }
    }

    /// Decodes a ZooKeeper write operation that another server of the ensemble has forwarded.
    pub(crate) fn read(reader: &mut Reader<'_>) -> Result<Self, Malformed> {
        let op = reader.int()?;
        read_operation(op, reader)?.ok_or(Malformed)
    }

    /// Returns this operation if it creates, sets or deletes a znode that represents Kafka's
    /// metadata. Returns `None` for any other operation.
    pub(crate) fn as_kafkas(&self) -> Option<kafka_tree::Write<'_>> {
        let write = match self {
            Self::Create { path, data, .. } => kafka_tree::Write::Create {
                path,
                data: data.as_deref().unwrap_or_default(),
            },
            Self::SetData { path, data, .. } => kafka_tree::Write::SetData {
                path,
                data: data.as_deref().unwrap_or_default(),
            },
            Self::Delete { path, .. } => kafka_tree::Write::Delete { path },
            Self::SetAcl { .. } | Self::Check { .. } => return None,
        };
        kafka_tree::is_kafkas(self.path()).then_some(write)
    }
}

impl Connect {
    /// Parses a ZooKeeper client's connect request, which opens or resumes a session.
    pub(crate) fn read(frame: &[u8]) -> Result<Self, Malformed> {
        let mut reader = Reader::new(frame);
        let _protocol_version = reader.int()?;
        let last_zxid_seen = reader.long()?;
        let timeout_ms = reader.int()?;
        let session = reader.long()?;
        let mut password = [0; PASSWORD_BYTES];
        for (into, byte) in password
            .iter_mut()
            .zip(reader.buffer()?.unwrap_or_default())
        {
            *into = *byte;
        }

        let knows_read_only = !reader.is_empty();
        Ok(Self {
            last_zxid_seen,
            timeout_ms,
            session,
            password,
            knows_read_only,
        })
    }
}

impl Request {
    /// Parses a request. A malformed body becomes [`Body::Refused`]; only a missing header is an
    /// error, since no response is possible then.
    pub(crate) fn read(frame: &[u8]) -> Result<Self, Malformed> {
        let mut reader = Reader::new(frame);
        let xid = reader.int()?;
        let op = reader.int()?;
        let body = read_body(op, &mut reader).unwrap_or(Body::Refused(Code::MarshallingError));
        Ok(Self { xid, op, body })
    }
}

/// Decodes the body of a ZooKeeper request with the opcode `op`.
fn read_body(op: i32, reader: &mut Reader<'_>) -> Result<Body, Malformed> {
    Ok(match op {
        op::PING => Body::Ping,
        op::CLOSE_SESSION => Body::CloseSession,
        op::SYNC => Body::Sync {
            path: reader.nullable_string()?.map(str::to_owned),
        },
        op::AUTH => {
            let _type = reader.int()?;
            Body::Auth {
                scheme: read_nullable_path(reader)?,
                auth: reader.buffer()?.map(<[u8]>::to_vec),
            }
        }
        op::MULTI => {
            let operations = read_multi(reader, |op, reader| match op {
                op::SET_ACL => Err(Malformed),
                op => read_operation(op, reader)?.ok_or(Malformed),
            })?;
            Body::Write {
                operations,
                is_multi: true,
            }
        }
        op::CHECK => Body::Refused(Code::Unimplemented),
        op::RECONFIG => Body::Refused(Code::ReconfigDisabled),
        op => match read_operation(op, reader)? {
            Some(operation) => Body::Write {
                operations: vec![operation],
                is_multi: false,
            },
            None => parse_read_request(op, reader)?
                .map_or(Body::Refused(Code::Unimplemented), Body::Read),
        },
    })
}

/// Reads the operations of a ZooKeeper `multi`, until a header marks the end. `read` decodes each
/// one, given the opcode from its header.
fn read_multi<T>(
    reader: &mut Reader<'_>,
    mut read: impl FnMut(i32, &mut Reader<'_>) -> Result<T, Malformed>,
) -> Result<Vec<T>, Malformed> {
    let mut parts = Vec::new();
    loop {
        let op = reader.int()?;
        let is_done = reader.boolean()?;
        let _error = reader.int()?;
        if is_done {
            return Ok(parts);
        }
        parts.push(read(op, reader)?);
    }
}

/// Parses a write operation or a version check; `None` for any other opcode.
fn read_operation(op: i32, reader: &mut Reader<'_>) -> Result<Option<Operation>, Malformed> {
    Ok(Some(match op {
        op::CREATE | op::CREATE2 | op::CREATE_CONTAINER | op::CREATE_TTL => Operation::Create {
            path: read_path(reader)?,
            data: read_data(reader)?,
            acl: Acl::read_asked(reader)?,
            mode: reader.int()?,
            ttl: if op == op::CREATE_TTL {
                reader.long()?
            } else {
                -1
            },
            wants_stat: op != op::CREATE,
        },
        op::DELETE => Operation::Delete {
            path: read_path(reader)?,
            version: reader.int()?,
        },
        op::SET_DATA => Operation::SetData {
            path: read_nullable_path(reader)?,
            data: read_data(reader)?,
            version: reader.int()?,
        },
        op::SET_ACL => {
            let path = read_nullable_path(reader)?;
            let acl = Acl::read_asked(reader)?;
            Operation::SetAcl {
                path,
                acl,
                version: reader.int()?,
            }
        }
        op::CHECK => Operation::Check {
            path: read_nullable_path(reader)?,
            version: reader.int()?,
        },
        _ => return Ok(None),
    }))
}

/// Parses a ZooKeeper read or watch request; `None` for any other opcode.
fn parse_read_request(op: i32, reader: &mut Reader<'_>) -> Result<Option<Read>, Malformed> {
    Ok(Some(match op {
        op::EXISTS => Read::Exists {
            path: read_path(reader)?,
            watch: reader.boolean()?,
        },
        op::GET_DATA => Read::GetData {
            path: read_path(reader)?,
            watch: reader.boolean()?,
        },
        op::GET_ACL => Read::GetAcl {
            path: read_path(reader)?,
        },
        op::GET_CHILDREN | op::GET_CHILDREN2 => Read::GetChildren {
            path: read_path(reader)?,
            watch: reader.boolean()?,
            wants_stat: op == op::GET_CHILDREN2,
        },
        op::GET_ALL_CHILDREN_NUMBER => Read::GetAllChildrenNumber {
            path: read_path(reader)?,
        },
        op::GET_EPHEMERALS => Read::GetEphemerals {
            prefix: read_nullable_path(reader)?,
        },
        op::MULTI_READ => Read::Multi(read_multi(reader, |op, reader| match op {
            op::GET_DATA | op::GET_CHILDREN => parse_read_request(op, reader)?.ok_or(Malformed),
            _ => Err(Malformed),
        })?),
        op::WHO_AM_I => Read::WhoAmI,
        op::ADD_WATCH => {
            let path = read_nullable_path(reader)?;
            let mode = reader.int()?;
            match mode {
                0 | 1 => Read::AddWatch {
                    path,
                    is_recursive: mode == 1,
                },
                _ => return Err(Malformed),
            }
        }
        op::CHECK_WATCHES => {
            let path = read_nullable_path(reader)?;
            let kind = reader.int()?;
            Read::CheckWatches {
                path,
                kinds: Kinds::of_type(kind).ok_or(Malformed)?,
            }
        }
        op::REMOVE_WATCHES => {
            let path = read_nullable_path(reader)?;
            let kind = reader.int()?;
            Read::RemoveWatches {
                path,
                kinds: Kinds::of_type(kind).ok_or(Malformed)?,
            }
        }
        op::SET_WATCHES | op::SET_WATCHES2 => {
            let since = reader.long()?;
            let mut watches = Vec::new();
            let mut kinds = vec![Rewatch::Data, Rewatch::Existence, Rewatch::Children];
            if op == op::SET_WATCHES2 {
                kinds.extend([Rewatch::Persistent, Rewatch::Recursive]);
            }
            for kind in kinds {
                let paths = reader.nullable_vector(read_path)?.ok_or(Malformed)?;
                watches.extend(paths.into_iter().map(|path| (kind, path)));
            }
            Read::SetWatches { since, watches }
        }
        _ => return Ok(None),
    }))
}

/// Reads a znode path that must not be null. Null counts as malformed, since Apache ZooKeeper
/// reports no more specific error for it.
fn read_path(reader: &mut Reader<'_>) -> Result<String, Malformed> {
    reader.string().map(str::to_owned)
}

/// Reads a path, and treats null as empty.
fn read_nullable_path(reader: &mut Reader<'_>) -> Result<String, Malformed> {
    Ok(reader.nullable_string()?.unwrap_or_default().to_owned())
}

/// Reads a znode's nullable data, and copies it out of the frame.
fn read_data(reader: &mut Reader<'_>) -> Result<Option<Bytes>, Malformed> {
    Ok(reader.buffer()?.map(Bytes::copy_from_slice))
}
