//! The values in the two topics of a foreign key join, in Java's bytes.

use bytes::Bytes;

use crate::serdes::{bytes_of, not_null, take, take_last, unreadable};
use crate::{Result, Serde};

/// This bit of the first byte is set if no hash follows. The others are the version.
const NO_HASH: u8 = 0x80;

/// The hash of a left row's value, or `None` for a deleted row.
pub(crate) type Hash = Option<[u8; 16]>;

/// Returns the 128-bit MurmurHash3 of a serialised value, or `None` if the value is null.
pub(crate) fn hash(value: &impl Serde) -> Result<Hash> {
    Ok(value.serialize()?.as_deref().map(murmur3))
}

/// Computes MurmurHash3 as Kafka Streams does: with its seed, and with the low half first.
fn murmur3(mut bytes: &[u8]) -> [u8; 16] {
    let hash = murmur3::murmur3_x64_128(&mut bytes, 104_729).expect("a slice can be read");
    hash.rotate_left(64).to_be_bytes()
}

/// The instruction in a foreign-key join's subscription message, which a left table row sends to
/// the task holding the right row that it references. It says whether to unsubscribe from that
/// row's changes, and whether to reply.
#[derive(Clone, Copy)]
pub(crate) enum Instruction {
    Cancel = 0,
    CancelAndAnswer = 1,
    AnswerAlways = 2,
    AnswerIfPresent = 3,
}

/// A message in a foreign-key join, by which a row of the left table subscribes to or unsubscribes
/// from changes of the right row that it refers to.
#[derive(Clone)]
pub(crate) struct Subscription {
    pub instruction: Instruction,
    pub hash: Hash,
    pub primary_key: Bytes,
    /// The left row's partition, from version 1 on.
    pub partition: Option<u32>,
}

/// The reply to a subscription in a foreign-key join: the right table's row, with the hash of the
/// left row that subscribed to it.
#[derive(Clone)]
pub(crate) struct Response<V> {
    pub hash: Hash,
    pub row: Option<V>,
    /// The partition that the response goes to. It is not serialized.
    pub partition: Option<u32>,
}

impl Subscription {
    /// Builds the response to this foreign-key join subscription. It carries `row`, the matching
    /// row of the right table, and is keyed by the left row's primary key.
    pub(crate) fn answer<V>(self, row: Option<V>) -> (Bytes, Response<V>) {
        (
            self.primary_key,
            Response {
                hash: self.hash,
                row,
                partition: self.partition,
            },
        )
    }
}

impl Serde for Subscription {
    fn serialize(&self) -> Result<Option<Bytes>> {
        let head = [
            first_byte(self.partition.is_some().into(), self.hash),
            self.instruction as u8,
        ];
        let hash = self.hash.as_slice().as_flattened();
        Ok(Some(
            [
                &head[..],
                hash,
                &self.primary_key,
                &bytes_of(&self.partition)?,
            ]
            .concat()
            .into(),
        ))
    }

    fn deserialize(bytes: Option<&[u8]>) -> Result<Self> {
        let rest = &mut not_null(bytes)?;
        let [first, instruction] = take(rest)?;
        let instruction = match instruction {
            0 => Instruction::Cancel,
            1 => Instruction::CancelAndAnswer,
            2 => Instruction::AnswerAlways,
            3 => Instruction::AnswerIfPresent,
            other => {
                return Err(unreadable(format!(
                    "a subscription has the unknown instruction {other}"
                )));
            }
        };

        let hash = take_hash(first, 1, rest)?;
        let partition = (first & !NO_HASH > 0)
            .then(|| take_last(rest))
            .transpose()?
            .map(u32::from_be_bytes);
        Ok(Self {
            instruction,
            hash,
            primary_key: Bytes::copy_from_slice(rest),
            partition,
        })
    }
}

impl<V: Serde> Serde for Response<V> {
    fn serialize(&self) -> Result<Option<Bytes>> {
        let hash = self.hash.as_slice().as_flattened();
        Ok(Some(
            [&[first_byte(0, self.hash)][..], hash, &bytes_of(&self.row)?]
                .concat()
                .into(),
        ))
    }

    fn deserialize(bytes: Option<&[u8]>) -> Result<Self> {
        let mut rest = not_null(bytes)?;
        let [first] = take(&mut rest)?;
        let hash = take_hash(first, 0, &mut rest)?;
        Ok(Self {
            hash,
            row: Serde::deserialize(Some(rest).filter(|row| !row.is_empty()))?,
            partition: None,
        })
    }
}

/// Encodes the first byte of a foreign-key join's message: the format version, plus `NO_HASH` if
/// there is no `hash`. The hash, of the left row's value, serves to detect stale responses.
fn first_byte(version: u8, hash: Hash) -> u8 {
    if hash.is_some() {
        version
    } else {
        version | NO_HASH
    }
}

/// Reads a foreign-key join message's optional hash of the left row, by which stale responses are
/// detected. `first` is the message's first byte, which holds its version and whether a hash is
/// present. `rest` is the unread input. Fails if the version exceeds `version_max`.
fn take_hash(first: u8, version_max: u8, rest: &mut &[u8]) -> Result<Hash> {
    if first & !NO_HASH > version_max {
        return Err(unreadable(
            "it is of a later version of the foreign key join",
        ));
    }
    (first & NO_HASH == 0).then(|| take(rest)).transpose()
}
