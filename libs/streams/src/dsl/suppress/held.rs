//! A change that is held back, in version 3 of Java's format.

use bytes::Bytes;

use crate::serdes::{not_null, put_sized, take, take_sized};
use crate::{Headers, RecordMetadata, Result, Serde};

/// The marker that replaces the old value's length when the old value equals the prior one.
const SAME_AS_PRIOR: [u8; 4] = (-2_i32).to_be_bytes();

/// A key's change while it waits in the suppression buffer.
#[derive(Clone)]
pub(crate) struct Held {
    pub timestamp: i64,
    pub metadata: Option<RecordMetadata>,
    pub headers: Headers,
    /// The value before the first change that was held back.
    pub prior: Option<Bytes>,
    pub old: Option<Bytes>,
    pub new: Option<Bytes>,
    /// The time from which the change waits: its window's end, or the timestamp of the first held
    /// change.
    pub since: i64,
}

impl Held {
    /// Returns the record headers for the suppression buffer's changelog. The only header, `v`,
    /// gives the format version, 3.
    pub(crate) fn version() -> Headers {
        vec![("v".into(), Some(Bytes::from_static(&[3])))]
    }
}

impl Serde for Held {
    fn serialize(&self) -> Result<Option<Bytes>> {
        let (topic, partition, offset) = self.metadata.as_ref().map_or(("", -1, -1), |metadata| {
            (&metadata.topic, metadata.partition, metadata.offset)
        });
        let mut bytes = [self.timestamp.to_be_bytes(), offset.to_be_bytes()].concat();
        put_sized(&mut bytes, Some(topic.as_bytes()));
        bytes.extend(partition.to_be_bytes());
        bytes.extend((self.headers.len() as i32).to_be_bytes());
        for (name, value) in &self.headers {
            put_sized(&mut bytes, Some(name));
            put_sized(&mut bytes, value.as_deref());
        }

        put_sized(&mut bytes, self.prior.as_deref());
        if self.old.is_some() && self.old == self.prior {
            bytes.extend(SAME_AS_PRIOR);
        } else {
            put_sized(&mut bytes, self.old.as_deref());
        }

        put_sized(&mut bytes, self.new.as_deref());
        bytes.extend(self.since.to_be_bytes());
        Ok(Some(bytes.into()))
    }

    fn deserialize(bytes: Option<&[u8]>) -> Result<Self> {
        let rest = &mut not_null(bytes)?;
        let timestamp = i64::from_be_bytes(take(rest)?);
        let offset = i64::from_be_bytes(take(rest)?);
        let topic = read_field::<String>(rest)?.into();
        let partition = i32::from_be_bytes(take(rest)?);
        let count = i32::from_be_bytes(take(rest)?);
        let headers = (0..count)
            .map(|_| Ok((read_field(rest)?, read_field(rest)?)))
            .collect::<Result<_>>()?;
        let prior: Option<Bytes> = read_field(rest)?;
        let same = if rest.starts_with(&SAME_AS_PRIOR) {
            prior.clone()
        } else {
            None
        };
        let old = same.or(read_field(rest)?);
        let new = read_field(rest)?;
        let metadata = (offset >= 0).then_some(RecordMetadata {
            topic,
            partition,
            offset,
        });

        Ok(Self {
            timestamp,
            metadata,
            headers,
            prior,
            old,
            new,
            since: i64::from_be_bytes(take(rest)?),
        })
    }
}

/// Deserialises a length-prefixed field and advances `rest` past it.
fn read_field<T: Serde>(rest: &mut &[u8]) -> Result<T> {
    T::deserialize(take_sized(rest)?)
}
