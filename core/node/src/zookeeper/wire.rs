//! The encoding of messages between the servers of an ensemble.

use bytes::Bytes;
use ottla_protocol::ApiKey;

use super::acl::Id;
use super::decisions::{Answer, Ask, Outcome};
use super::error::Code;
use super::jute::{Malformed, Reader, Writer};
use super::operations::Done;
use super::request::Operation;
use super::tree::{PASSWORD_BYTES, Stat};
use crate::quorum::raft::rpc;

/// The prefix of these messages inside a Kafka Envelope request. No client's request begins so.
pub(crate) const MARK: &[u8] = b"ottla.zookeeper";

/// A request from another server of the ZooKeeper ensemble: a Raft request, or client requests
/// forwarded to the leader.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Asked {
    /// A Raft request between replicas of the log, with its API version.
    Quorum(i16, rpc::Request),
    /// Clients' requests that a follower forwards to the leader.
    PassedOn(Batch),
}

/// The requests of one server's clients, forwarded to the leader together.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Batch {
    /// The `node.id` of the forwarding server.
    pub server: i32,
    /// The sessions whose clients were active since the last report.
    pub heard: Vec<i64>,
    pub asks: Vec<Ask>,
}

impl Asked {
    /// Decodes a message between ZooKeeper replicas, which is a Raft request or a batch of
    /// forwarded client requests. `data` must not include the identifying prefix `MARK`.
    pub(crate) fn decode(data: &Bytes) -> Result<Self, Malformed> {
        let mut reader = Reader::new(data);
        if reader.boolean()? {
            return Batch::read(&mut reader).map(Self::PassedOn);
        }

        let key = i16::try_from(reader.int()?)
            .ok()
            .and_then(ApiKey::from_key)
            .ok_or(Malformed)?;
        let version = i16::try_from(reader.int()?).map_err(|_| Malformed)?;
        let body = Bytes::copy_from_slice(reader.rest());
        let request = rpc::Request::decode(key, version, body).ok_or(Malformed)?;
        request
            .map(|request| Self::Quorum(version, request))
            .map_err(|_| Malformed)
    }
}

/// Wraps an encoded Raft request for sending to another ZooKeeper server. It is prefixed with the
/// magic bytes `MARK`, which identify messages between servers.
pub(crate) fn of_quorum(api: ApiKey, version: i16, body: &[u8]) -> Bytes {
    let mut writer = Writer::default();
    writer
        .boolean(false)
        .int(api.key().into())
        .int(version.into());
    [MARK, &writer.into_bytes(), body].concat().into()
}

impl Batch {
    /// Encodes this batch of forwarded client requests and active session ids for the ZooKeeper
    /// leader. It travels in a Kafka Envelope request, where the prefix [`MARK`] tells it apart
    /// from a client's request.
    pub(crate) fn encode(&self) -> Bytes {
        let mut writer = Writer::default();
        writer.boolean(true).int(self.server);
        writer.vector(self.heard.iter(), |writer, id| _ = writer.long(*id));
        writer.vector(self.asks.iter(), write_ask);
        [MARK, &writer.into_bytes()].concat().into()
    }

    /// Decodes a batch of client requests that a ZooKeeper follower has forwarded to the leader.
    /// The batch also lists the sessions that the follower has heard from.
    fn read(reader: &mut Reader<'_>) -> Result<Self, Malformed> {
        Ok(Self {
            server: reader.int()?,
            heard: reader.vector(Reader::long)?,
            asks: reader.vector(read_ask)?,
        })
    }
}

/// Encodes a request that is forwarded to the leader.
fn write_ask(writer: &mut Writer, ask: &Ask) {
    match ask {
        Ask::OpenSession { timeout_ms } => {
            writer.int(0).int(*timeout_ms);
        }
        Ask::ResumeSession {
            id,
            password,
            timeout_ms,
        } => {
            writer
                .int(1)
                .long(*id)
                .buffer(Some(password))
                .int(*timeout_ms);
        }
        Ask::CloseSession { id } => {
            writer.int(2).long(*id);
        }
        Ask::Write {
            session,
            ids,
            operations,
            is_multi,
        } => {
            writer
                .int(3)
                .long(*session)
                .vector(ids.iter(), |writer, id| id.write(writer));
            writer
                .vector(operations.iter(), |writer, operation| {
                    operation.write(writer);
                })
                .boolean(*is_multi);
        }
        Ask::OpenPromisedSession {
            id,
            password,
            timeout_ms,
        } => {
            writer
                .int(5)
                .long(*id)
                .buffer(Some(password))
                .int(*timeout_ms);
        }
        // `Mirror` and `Remove` arise only on the leader, and are never forwarded.
        Ask::Sync | Ask::Mirror | Ask::Remove { .. } => {
            writer.int(4);
        }
    }
}

/// Decodes a request that was forwarded to the leader.
fn read_ask(reader: &mut Reader<'_>) -> Result<Ask, Malformed> {
    Ok(match reader.int()? {
        0 => Ask::OpenSession {
            timeout_ms: reader.int()?,
        },
        1 => Ask::ResumeSession {
            id: reader.long()?,
            password: read_password(reader)?,
            timeout_ms: reader.int()?,
        },
        2 => Ask::CloseSession { id: reader.long()? },
        3 => Ask::Write {
            session: reader.long()?,
            ids: reader.vector(Id::read)?,
            operations: reader.vector(Operation::read)?,
            is_multi: reader.boolean()?,
        },
        4 => Ask::Sync,
        5 => Ask::OpenPromisedSession {
            id: reader.long()?,
            password: read_password(reader)?,
            timeout_ms: reader.int()?,
        },
        _ => return Err(Malformed),
    })
}

/// Reads the password that resumes a ZooKeeper session. Fails unless it has exactly
/// `PASSWORD_BYTES` bytes.
fn read_password(reader: &mut Reader<'_>) -> Result<[u8; PASSWORD_BYTES], Malformed> {
    reader
        .buffer()?
        .and_then(|bytes| bytes.try_into().ok())
        .ok_or(Malformed)
}

/// Encodes the leader's response to a batch of client requests that another ZooKeeper server
/// forwarded, with one outcome per request.
pub(crate) fn encode_outcomes(outcomes: &[Outcome]) -> Bytes {
    let mut writer = Writer::default();
    writer.vector(outcomes.iter(), |writer, outcome| {
        writer.long(outcome.zxid);
        match &outcome.answer {
            Answer::Session {
                id,
                timeout_ms,
                password,
            } => {
                writer
                    .int(0)
                    .long(*id)
                    .int(*timeout_ms)
                    .buffer(Some(password));
            }
            Answer::Done(done) => {
                writer.int(1).vector(done.iter(), write_done);
            }
            Answer::Refused(code) => {
                writer.int(2).int(code.number());
            }
            // Not expected here: such an outcome is sent only after the controller's response.
            Answer::Asks(..) => {
                writer.int(2).int(Code::ConnectionLoss.number());
            }
        }
    });
    writer.into_bytes().into()
}

/// Decodes the leader's response to a batch of forwarded client requests, with one outcome per
/// request.
pub(crate) fn decode_outcomes(data: &[u8]) -> Result<Vec<Outcome>, Malformed> {
    Reader::new(data).vector(|reader| {
        let zxid = reader.long()?;
        let answer = match reader.int()? {
            0 => Answer::Session {
                id: reader.long()?,
                timeout_ms: reader.int()?,
                password: read_password(reader)?,
            },
            1 => Answer::Done(reader.vector(read_write_result)?),
            2 => Answer::Refused(Code::from_number(reader.int()?).ok_or(Malformed)?),
            _ => return Err(Malformed),
        };
        Ok(Outcome { zxid, answer })
    })
}

/// Encodes the result of one write operation.
fn write_done(writer: &mut Writer, done: &Done) {
    match done {
        Done::Created {
            path,
            stat,
            wants_stat,
        } => {
            stat.write(writer.int(0).string(path).boolean(*wants_stat));
        }
        Done::Deleted => {
            writer.int(1);
        }
        Done::DataSet(stat) => stat.write(writer.int(2)),
        Done::AclSet(stat) => stat.write(writer.int(3)),
        Done::Checked => {
            writer.int(4);
        }
        Done::Failed(code) => {
            writer.int(5).int(*code);
        }
    }
}

/// Decodes the result of one ZooKeeper write operation, such as creating or deleting a znode.
fn read_write_result(reader: &mut Reader<'_>) -> Result<Done, Malformed> {
    Ok(match reader.int()? {
        0 => {
            let path = reader.string()?.to_owned();
            let wants_stat = reader.boolean()?;
            Done::Created {
                path,
                stat: Stat::read(reader)?,
                wants_stat,
            }
        }
        1 => Done::Deleted,
        2 => Done::DataSet(Stat::read(reader)?),
        3 => Done::AclSet(Stat::read(reader)?),
        4 => Done::Checked,
        5 => Done::Failed(reader.int()?),
        _ => return Err(Malformed),
    })
}

#[cfg(test)]
mod tests {
    use super::super::acl;
    use super::*;

    #[test]
    fn what_is_passed_on_arrives() {
        let path = "/a".to_owned();
        let data = Some(Bytes::from_static(b"data"));
        let create = |ttl, wants_stat| Operation::Create {
            path: path.clone(),
            data: data.clone(),
            acl: acl::open().to_vec(),
            mode: 5,
            ttl,
            wants_stat,
        };
        let operations = vec![
            create(-1, false),
            create(7, true),
            Operation::Delete {
                path: path.clone(),
                version: 1,
            },
            Operation::SetData {
                path: path.clone(),
                data: None,
                version: -1,
            },
            Operation::SetAcl {
                path: path.clone(),
                acl: acl::read_only().to_vec(),
                version: 3,
            },
            Operation::Check {
                path: path.clone(),
                version: 4,
            },
        ];

        let asks = vec![
            Ask::OpenSession { timeout_ms: 6_000 },
            Ask::ResumeSession {
                id: 1,
                password: [2; PASSWORD_BYTES],
                timeout_ms: 3,
            },
            Ask::OpenPromisedSession {
                id: 6,
                password: [7; PASSWORD_BYTES],
                timeout_ms: 8,
            },
            Ask::CloseSession { id: 4 },
            Ask::Write {
                session: 5,
                ids: vec![Id::new("ip", "::1")],
                operations,
                is_multi: true,
            },
            Ask::Sync,
        ];

        let batch = Batch {
            server: 7,
            heard: vec![1, -2],
            asks,
        };
        let sent = batch.encode();
        assert!(sent.starts_with(MARK));
        assert_eq!(
            Asked::decode(&sent.slice(MARK.len()..)),
            Ok(Asked::PassedOn(batch))
        );

        let stat = Stat {
            czxid: 1,
            mzxid: 2,
            version: 3,
            data_length: 4,
            pzxid: 5,
            ..Stat::default()
        };
        let done = vec![
            Done::Created {
                path,
                stat,
                wants_stat: true,
            },
            Done::Deleted,
            Done::DataSet(stat),
            Done::AclSet(stat),
            Done::Checked,
            Done::Failed(-101),
        ];

        let answers = [
            Answer::Session {
                id: 1,
                timeout_ms: 2,
                password: [3; PASSWORD_BYTES],
            },
            Answer::Done(done),
            Answer::Refused(Code::SessionMoved),
        ];
        let outcomes: Vec<Outcome> = answers.map(|answer| Outcome { zxid: 9, answer }).into();
        assert_eq!(decode_outcomes(&encode_outcomes(&outcomes)), Ok(outcomes));
    }
}
