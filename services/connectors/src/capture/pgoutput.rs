//! The messages of a replication stream, with version 1 of the plugin `pgoutput` inside.

use crate::calendar::SECOND;

/// PostgreSQL counts time from 2000.
const EPOCH_MICROS: i64 = 946_684_800 * SECOND;

/// A message from the server in the streaming replication protocol.
#[derive(Debug, PartialEq)]
pub(super) enum Frame<'a> {
    /// A message, and its place in the log.
    Data(u64, Message<'a>),
    /// All transactions that committed before `sent` have been sent.
    Keepalive { sent: u64, wants_reply: bool },
}

/// A `pgoutput` logical replication message, such as a transaction's begin, a table's description
/// or a row change.
#[derive(Debug, PartialEq)]
pub(super) enum Message<'a> {
    /// `time` is that of the commit, in microseconds since 1970.
    Begin {
        commit_lsn: u64,
        time: i64,
        xid: u32,
    },
    Commit {
        end_lsn: u64,
    },
    Origin {
        lsn: u64,
        name: &'a str,
    },
    Relation(u32, Relation),
    Type,
    Insert {
        relation: u32,
        new: Vec<Datum<'a>>,
    },
    /// There is an old row only if the key has changed, or with `REPLICA IDENTITY FULL`.
    Update {
        relation: u32,
        old: Option<Vec<Datum<'a>>>,
        new: Vec<Datum<'a>>,
    },
    Delete {
        relation: u32,
        old: Vec<Datum<'a>>,
    },
    Truncate {
        relations: Vec<u32>,
    },
    /// A message from `pg_logical_emit_message`.
    Logical {
        is_transactional: bool,
        prefix: &'a str,
        content: &'a [u8],
    },
}

/// A table's name, columns and replica identity at the time of a change, as a `pgoutput` Relation
/// message describes them.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Relation {
    pub(super) schema: String,
    pub(super) name: String,
    pub(super) columns: Vec<RelationColumn>,
    /// As `relreplident` has it: `d` for the primary key, `f` for the whole row.
    pub(super) identity: u8,
}

impl Relation {
    /// Returns the table's name as `schema.table`, unquoted.
    pub(super) fn full_name(&self) -> String {
        format!("{}.{}", self.schema, self.name)
    }

    /// Returns the index of the column with this name.
    pub(super) fn place(&self, column: &str) -> Option<usize> {
        self.columns
            .iter()
            .position(|candidate| candidate.name == column)
    }
}

/// A table's column as a `pgoutput` Relation message describes it: its name and type, and whether
/// it is in the replica identity.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct RelationColumn {
    pub(super) name: String,
    pub(super) type_oid: u32,
    pub(super) modifier: i32,
    /// The column is part of a replica identity other than `FULL`.
    pub(super) identifies: bool,
}

/// The value of one column in a replicated row.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Datum<'a> {
    Null,
    /// A large value that an update has left as it was. The log does not have it.
    Unchanged,
    Text(&'a str),
}

impl<'a> Datum<'a> {
    /// Returns the column value in PostgreSQL's text format, or `None` if it is null or was not
    /// sent.
    pub(super) fn text(self) -> Option<&'a str> {
        if let Self::Text(text) = self {
            Some(text)
        } else {
            None
        }
    }
}

/// Parses a bare `pgoutput` message, without the replication protocol's framing. PostgreSQL's SQL
/// functions for logical decoding return messages in this form.
pub(super) fn parse_message(bytes: &[u8]) -> Option<Message<'_>> {
    Reader(bytes).message()
}

/// Parses a frame of PostgreSQL's replication stream, which is WAL data or a keepalive. Returns
/// `None` if it is malformed.
pub(super) fn parse(bytes: &[u8]) -> Option<Frame<'_>> {
    let mut reader = Reader(bytes);
    match reader.byte()? {
        b'w' => {
            let lsn = reader.long()?;
            let _end = reader.long()?;
            let _time = reader.long()?;
            Some(Frame::Data(lsn, reader.message()?))
        }
        b'k' => {
            let sent = reader.long()?;
            let _time = reader.long()?;
            Some(Frame::Keepalive {
                sent,
                wants_reply: reader.byte()? != 0,
            })
        }
        _ => None,
    }
}

/// Encodes a standby status update, which reports the LSN `received` and lets the server discard
/// the log before `confirmed`.
pub(super) fn encode_status_update(
    received: u64,
    confirmed: u64,
    now_micros: i64,
    wants_reply: bool,
) -> Vec<u8> {
    let numbers = [
        received,
        confirmed,
        confirmed,
        (now_micros - EPOCH_MICROS).cast_unsigned(),
    ];
    std::iter::once(b'r')
        .chain(numbers.into_iter().flat_map(u64::to_be_bytes))
        .chain([wants_reply.into()])
        .collect()
}

/// Formats an LSN as PostgreSQL does, such as `16/B374D848`.
pub(super) fn lsn_text(lsn: u64) -> String {
    format!("{:X}/{:X}", lsn >> 32, lsn as u32)
}

/// Parses a PostgreSQL log sequence number from its text form, such as `16/B374D848`.
pub(super) fn parse_lsn(text: &str) -> Option<u64> {
    let (high, low) = text.split_once('/')?;
    Some(
        u64::from(u32::from_str_radix(high, 16).ok()?) << 32
            | u64::from(u32::from_str_radix(low, 16).ok()?),
    )
}

/// A cursor over the unread bytes of a `pgoutput` message.
struct Reader<'a>(&'a [u8]);

impl<'a> Reader<'a> {
    /// Parses one `pgoutput` message, or returns `None` if it is malformed.
    fn message(&mut self) -> Option<Message<'a>> {
        Some(match self.byte()? {
            b'B' => {
                let commit_lsn = self.long()?;
                let time = self.long()?.cast_signed().checked_add(EPOCH_MICROS)?;
                Message::Begin {
                    commit_lsn,
                    time,
                    xid: self.int()?,
                }
            }
            b'C' => {
                let _flags = self.byte()?;
                let _commit_lsn = self.long()?;
                Message::Commit {
                    end_lsn: self.long()?,
                }
            }
            b'O' => Message::Origin {
                lsn: self.long()?,
                name: self.string()?,
            },
            b'R' => Message::Relation(self.int()?, self.relation()?),
            b'Y' => Message::Type,
            b'I' => Message::Insert {
                relation: self.int()?,
                new: self.tuple()?,
            },
            b'U' => {
                let relation = self.int()?;
                let old = if self.0.first() == Some(&b'N') {
                    None
                } else {
                    Some(self.tuple()?)
                };
                Message::Update {
                    relation,
                    old,
                    new: self.tuple()?,
                }
            }
            b'D' => Message::Delete {
                relation: self.int()?,
                old: self.tuple()?,
            },
            b'T' => {
                let count = self.int()?;
                let _options = self.byte()?;
                Message::Truncate {
                    relations: (0..count).map(|_| self.int()).collect::<Option<_>>()?,
                }
            }
            b'M' => {
                let flags = self.byte()?;
                let _lsn = self.long()?;
                Message::Logical {
                    is_transactional: flags & 1 == 1,
                    prefix: self.string()?,
                    content: self.bytes()?,
                }
            }
            _ => return None,
        })
    }

    /// Reads a table's schema, name, replica identity and columns from a `Relation` message.
    /// Returns `None` if it is malformed.
    fn relation(&mut self) -> Option<Relation> {
        let schema = self.string()?.to_owned();
        let name = self.string()?.to_owned();
        let identity = self.byte()?;
        let columns = (0..self.short()?).map(|_| {
            let identifies = self.byte()? & 1 == 1 && identity != b'f';
            let name = self.string()?.to_owned();
            Some(RelationColumn {
                name,
                type_oid: self.int()?,
                modifier: self.int()?.cast_signed(),
                identifies,
            })
        });
        Some(Relation {
            schema,
            name,
            identity,
            columns: columns.collect::<Option<_>>()?,
        })
    }

    /// Reads a row's column values from a `pgoutput` message, each null, unchanged or text. Returns
    /// `None` if they are malformed.
    fn tuple(&mut self) -> Option<Vec<Datum<'a>>> {
        let _role = self.byte()?;
        let count = usize::from(self.short()?);
        let mut tuple = Vec::with_capacity(count.min(self.0.len()));
        for _ in 0..count {
            tuple.push(match self.byte()? {
                b'n' => Datum::Null,
                b'u' => Datum::Unchanged,
                b't' => Datum::Text(str::from_utf8(self.bytes()?).ok()?),
                _ => return None,
            });
        }
        Some(tuple)
    }

    /// Reads a NUL-terminated string. Returns `None` if the terminator is missing or the text is
    /// not UTF-8.
    fn string(&mut self) -> Option<&'a str> {
        let text = self
            .0
            .split_off(..self.0.iter().position(|byte| *byte == 0)?)?;
        self.byte().and(str::from_utf8(text).ok())
    }

    /// Reads a 32-bit length and then that many bytes. Returns `None` if the message is too short.
    fn bytes(&mut self) -> Option<&'a [u8]> {
        let length = self.int()? as usize;
        self.0.split_off(..length)
    }

    /// Consumes the next byte of a PostgreSQL replication message, or returns `None` at its end.
    fn byte(&mut self) -> Option<u8> {
        self.0.split_off_first().copied()
    }

    /// Reads a big-endian 16-bit integer.
    fn short(&mut self) -> Option<u16> {
        self.0
            .split_off(..2)?
            .try_into()
            .ok()
            .map(u16::from_be_bytes)
    }

    /// Reads a big-endian 32-bit integer, or returns `None` if too few bytes are left.
    fn int(&mut self) -> Option<u32> {
        self.0
            .split_off(..4)?
            .try_into()
            .ok()
            .map(u32::from_be_bytes)
    }

    /// Reads a big-endian 64-bit integer, or returns `None` if too few bytes are left.
    fn long(&mut self) -> Option<u64> {
        self.0
            .split_off(..8)?
            .try_into()
            .ok()
            .map(u64::from_be_bytes)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_update_is_read_whole_or_not_at_all() {
        let frame = [
            b"w\0\0\0\0\0\0\0\x07",
            &[0; 16][..],
            b"U\0\0\0\x09K\0\x02t\0\0\0\x011nN\0\x02t\0\0\0\x012u",
        ]
        .concat();
        let old = vec![Datum::Text("1"), Datum::Null];
        let new = vec![Datum::Text("2"), Datum::Unchanged];
        assert_eq!(
            parse(&frame),
            Some(Frame::Data(
                7,
                Message::Update {
                    relation: 9,
                    old: Some(old),
                    new
                }
            ))
        );
        assert!((0..frame.len()).all(|length| parse(&frame[..length]).is_none()));
    }
}
