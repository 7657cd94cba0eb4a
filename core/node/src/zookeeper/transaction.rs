//! The records of the znodes' log: one per transaction. A snapshot lists the sessions and znodes
//! one by one.

use std::sync::Arc;

use bytes::Bytes;

use super::acl::{Acl, Acls};
use super::jute::{Malformed, Reader, Writer};
use super::tree::{Lifetime, PASSWORD_BYTES, Session, Tree, Znode};

/// Changes that are applied atomically, under one zxid.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Transaction {
    /// The leader's epoch in the upper half, a counter in the lower.
    pub zxid: i64,
    /// Wall-clock time, ms.
    pub time: i64,
    pub changes: Vec<Change>,
}

/// One change in a ZooKeeper transaction, such as creating a znode or closing a session. The path
/// of a sequential znode already includes its sequence number.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Change {
    OpenSession {
        id: i64,
        session: Session,
    },
    /// The end of a session. Separate changes delete its ephemeral znodes.
    CloseSession {
        id: i64,
    },
    Create {
        path: String,
        data: Option<Bytes>,
        acl: Acls,
        lifetime: Lifetime,
    },
    Delete {
        path: String,
    },
    SetData {
        path: String,
        data: Option<Bytes>,
    },
    SetAcl {
        path: String,
        acl: Acls,
    },
    /// A marker that Kafka's znodes reflect the metadata up to this offset.
    Mirrored {
        offset: i64,
    },
}

/// The first byte of every record, so that a later Ottla may write others.
const VERSION: u8 = 0;

const TRANSACTION: u8 = 0;
const SESSION: u8 = 1;
const ZNODE: u8 = 2;
const LAST: u8 = 3;

impl Transaction {
    /// Encodes the transaction as a record of the log.
    pub(crate) fn encode(&self) -> Vec<u8> {
        encode_record(TRANSACTION, |writer| {
            writer.long(self.zxid).long(self.time);
            writer.vector(self.changes.iter(), |writer, change| change.write(writer));
        })
    }

    /// Tells whether the transaction creates a znode that the server may clean up by itself: a
    /// container znode, or a znode with a time to live.
    pub(crate) fn has_expiring_znodes(&self) -> bool {
        let is_expiring = |change: &Change| {
            matches!(
                change,
                Change::Create {
                    lifetime: Lifetime::Container | Lifetime::Ttl(_),
                    ..
                }
            )
        };
        self.changes.iter().any(is_expiring)
    }

    /// Decodes a ZooKeeper transaction from a record of the transaction log.
    pub(crate) fn decode(record: &[u8]) -> Result<Self, Malformed> {
        match read_record_header(record)? {
            (TRANSACTION, mut reader) => Ok(Self {
                zxid: reader.long()?,
                time: reader.long()?,
                changes: reader.vector(Change::read)?,
            }),
            _ => Err(Malformed),
        }
    }
}

impl Change {
    /// Encodes this change to a znode or session as a type number followed by its fields.
    fn write(&self, writer: &mut Writer) {
        match self {
            Self::OpenSession { id, session } => write_session(writer.int(0), *id, session),
            Self::CloseSession { id } => {
                writer.int(1).long(*id);
            }
            Self::Create {
                path,
                data,
                acl,
                lifetime,
            } => {
                writer.int(2).string(path).buffer(data.as_deref());
                write_acl(writer, acl);
                write_lifetime(writer, *lifetime);
            }
            Self::Delete { path } => {
                writer.int(3).string(path);
            }
            Self::SetData { path, data } => {
                writer.int(4).string(path).buffer(data.as_deref());
            }
            Self::SetAcl { path, acl } => write_acl(writer.int(5).string(path), acl),
            Self::Mirrored { offset } => {
                writer.int(6).long(*offset);
            }
        }
    }

    /// Decodes one change of a ZooKeeper transaction, such as creating a znode or closing a
    /// session.
    fn read(reader: &mut Reader<'_>) -> Result<Self, Malformed> {
        Ok(match reader.int()? {
            0 => {
                let (id, session) = read_session(reader)?;
                Self::OpenSession { id, session }
            }
            1 => Self::CloseSession { id: reader.long()? },
            2 => Self::Create {
                path: reader.string()?.to_owned(),
                data: read_data(reader)?,
                acl: read_acl(reader)?,
                lifetime: read_lifetime(reader)?,
            },
            3 => Self::Delete {
                path: reader.string()?.to_owned(),
            },
            4 => Self::SetData {
                path: reader.string()?.to_owned(),
                data: read_data(reader)?,
            },
            5 => Self::SetAcl {
                path: reader.string()?.to_owned(),
                acl: read_acl(reader)?,
            },
            6 => Self::Mirrored {
                offset: reader.long()?,
            },
            _ => return Err(Malformed),
        })
    }
}

/// Encodes a tree as the records of a snapshot.
pub(crate) fn to_records(tree: &Tree) -> impl Iterator<Item = Vec<u8>> {
    let last = encode_record(LAST, |writer| {
        _ = writer.long(tree.zxid).long(tree.metadata_offset);
    });
    let sessions = tree
        .sessions()
        .map(|(id, session)| encode_record(SESSION, |writer| write_session(writer, id, session)));
    let znodes = tree.znodes().map(|(path, znode)| {
        encode_record(ZNODE, |writer| {
            writer.string(&path).buffer(znode.data.as_deref());
            write_acl(writer, &znode.acl);
            write_lifetime(writer, znode.lifetime);
            writer
                .long(znode.czxid)
                .long(znode.mzxid)
                .long(znode.pzxid)
                .long(znode.ctime)
                .long(znode.mtime);
            writer
                .int(znode.version)
                .int(znode.aversion)
                .int(znode.created)
                .int(znode.children);
        })
    });
    std::iter::once(last).chain(sessions).chain(znodes)
}

/// Applies one record of a snapshot to the tree that is being loaded.
pub(crate) fn restore(tree: &mut Tree, record: &[u8]) -> Result<(), Malformed> {
    match read_record_header(record)? {
        (LAST, mut reader) => (tree.zxid, tree.metadata_offset) = (reader.long()?, reader.long()?),
        (SESSION, mut reader) => {
            let (id, session) = read_session(&mut reader)?;
            tree.replay(tree.zxid, 0, &Change::OpenSession { id, session });
        }
        (ZNODE, mut reader) => {
            let path = reader.string()?;
            let data = read_data(&mut reader)?;
            let acl = read_acl(&mut reader)?;
            let lifetime = read_lifetime(&mut reader)?;
            let mut znode = Znode::new(0, 0, data, acl, lifetime);
            for field in [
                &mut znode.czxid,
                &mut znode.mzxid,
                &mut znode.pzxid,
                &mut znode.ctime,
                &mut znode.mtime,
            ] {
                *field = reader.long()?;
            }

            for field in [
                &mut znode.version,
                &mut znode.aversion,
                &mut znode.created,
                &mut znode.children,
            ] {
                *field = reader.int()?;
            }
            tree.restore(path, znode);
        }
        _ => return Err(Malformed),
    }
    Ok(())
}

/// Encodes a record of the znode log: a format version byte, the record type `kind`, and the body
/// that `write` produces.
fn encode_record(kind: u8, write: impl FnOnce(&mut Writer)) -> Vec<u8> {
    let mut writer = Writer::default();
    writer.byte(VERSION).byte(kind);
    write(&mut writer);
    writer.into_bytes()
}

/// Checks a record's format version, and returns its kind and a reader of its body.
fn read_record_header(record: &[u8]) -> Result<(u8, Reader<'_>), Malformed> {
    match record.split_first_chunk() {
        Some(([VERSION, kind], rest)) => Ok((*kind, Reader::new(rest))),
        _ => Err(Malformed),
    }
}

/// Encodes a ZooKeeper session's id, timeout and password.
fn write_session(writer: &mut Writer, id: i64, session: &Session) {
    writer
        .long(id)
        .int(session.timeout_ms)
        .buffer(Some(&session.password));
}

/// Decodes a ZooKeeper session's timeout and password, and returns the session with its id.
fn read_session(reader: &mut Reader<'_>) -> Result<(i64, Session), Malformed> {
    let id = reader.long()?;
    let timeout_ms = reader.int()?;
    let password = reader
        .buffer()?
        .and_then(|bytes| <[u8; PASSWORD_BYTES]>::try_from(bytes).ok());
    Ok((
        id,
        Session {
            timeout_ms,
            password: password.ok_or(Malformed)?,
        },
    ))
}

/// Decodes a znode's data, which may be null.
fn read_data(reader: &mut Reader<'_>) -> Result<Option<Bytes>, Malformed> {
    Ok(reader.buffer()?.map(Bytes::copy_from_slice))
}

fn write_acl(writer: &mut Writer, acl: &[Acl]) {
    writer.vector(acl.iter(), |writer, acl| acl.write(writer));
}

/// Decodes a znode's list of ACL entries.
fn read_acl(reader: &mut Reader<'_>) -> Result<Acls, Malformed> {
    reader.vector(Acl::read).map(Arc::from)
}

/// Encodes a znode's lifetime as a kind (persistent, ephemeral, container or TTL) and a number. The
/// number is an ephemeral znode's session id, a TTL in milliseconds, or else 0.
fn write_lifetime(writer: &mut Writer, lifetime: Lifetime) {
    let (kind, of) = match lifetime {
        Lifetime::Persistent => (0, 0),
        Lifetime::Ephemeral(session) => (1, session),
        Lifetime::Container => (2, 0),
        Lifetime::Ttl(ms) => (3, ms),
    };
    writer.int(kind).long(of);
}

/// Decodes a znode's lifetime: persistent, ephemeral, container or TTL.
fn read_lifetime(reader: &mut Reader<'_>) -> Result<Lifetime, Malformed> {
    Ok(match (reader.int()?, reader.long()?) {
        (0, _) => Lifetime::Persistent,
        (1, session) => Lifetime::Ephemeral(session),
        (2, _) => Lifetime::Container,
        (3, ms) => Lifetime::Ttl(ms),
        _ => return Err(Malformed),
    })
}

#[cfg(test)]
mod tests {
    use super::super::acl;
    use super::*;

    fn transaction() -> Transaction {
        let session = Session {
            timeout_ms: 6_000,
            password: [7; PASSWORD_BYTES],
        };
        let create = |path: &str, lifetime| Change::Create {
            path: path.to_owned(),
            data: Some(Bytes::from_static(b"data")),
            acl: acl::open(),
            lifetime,
        };
        Transaction {
            zxid: 1 << 32 | 1,
            time: 1_000,
            changes: vec![
                Change::OpenSession {
                    id: 9,
                    session: session.clone(),
                },
                Change::OpenSession { id: 10, session },
                Change::CloseSession { id: 10 },
                create("/a", Lifetime::Container),
                create("/a/e", Lifetime::Ephemeral(9)),
                create("/a/t", Lifetime::Ttl(5)),
                create("/b", Lifetime::Persistent),
                Change::SetData {
                    path: "/a/t".to_owned(),
                    data: None,
                },
                Change::SetAcl {
                    path: "/a".to_owned(),
                    acl: acl::read_only(),
                },
                Change::Delete {
                    path: "/b".to_owned(),
                },
                Change::Mirrored { offset: 7 },
            ],
        }
    }

    #[test]
    fn a_transaction_is_read_as_it_was_written() {
        let transaction = transaction();
        let record = transaction.encode();
        assert_eq!(Transaction::decode(&record), Ok(transaction));
        for end in 0..record.len() {
            assert_eq!(Transaction::decode(&record[..end]), Err(Malformed), "{end}");
        }
    }

    #[test]
    fn a_snapshot_adds_up_to_the_same_tree() {
        let mut tree = Tree::default();
        let transaction = transaction();
        for change in &transaction.changes {
            tree.replay(transaction.zxid, transaction.time, change);
        }

        let mut again = Tree::empty();
        to_records(&tree).for_each(|record| restore(&mut again, &record).unwrap());
        assert_eq!((again.zxid, again.metadata_offset), (tree.zxid, 7));
        assert!(again.znodes().eq(tree.znodes()) && again.sessions().eq(tree.sessions()));
        assert!(again.all_ephemerals().eq([(9, "/a/e")]));
        assert!(again.outlived(2_000).eq(["/a/t"]));
        assert_eq!(again.bytes(), tree.bytes());
        assert!(again.children("/").eq(["a", "zookeeper"]) && again.children("/a").eq(["e", "t"]));
        assert_eq!((again.descendants("/"), again.descendants("/a")), (6, 2));
    }
}
