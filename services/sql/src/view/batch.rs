//! Changes as bytes, in a step's inbox and in the records of the exchange topic.
//!
//! A record is [`VERSION`] and then changes, each after the number of its step. An inbox has only
//! the changes.

use bytes::Bytes;
use ottla_streams::Result;

use crate::Value;
use crate::run::row::{malformed, put_number, take_number, take_values};

pub(super) const VERSION: u8 = 1;

/// A row that is added to an input of a step `weight` times, or taken back if that is negative.
#[derive(Clone, Debug)]
pub(super) struct Change<B = Bytes> {
    pub port: usize,
    pub weight: i64,
    pub key: B,
    pub row: B,
}

impl<B: AsRef<[u8]>> Change<B> {
    pub(super) fn put(&self, bytes: &mut Vec<u8>) {
        put_number(bytes, self.port as i64);
        put_number(bytes, self.weight);
        put_bytes(bytes, self.key.as_ref());
        put_bytes(bytes, self.row.as_ref());
    }
}

impl Change {
    pub(super) fn take(bytes: &mut Bytes) -> Result<Self> {
        Ok(Self {
            port: take_size(bytes)?,
            weight: take_number(bytes)?,
            key: take_bytes(bytes)?,
            row: take_bytes(bytes)?,
        })
    }

    pub(super) fn values(&self, width: usize) -> Result<Vec<Value>> {
        take_values(&self.row, width, 0)
    }
}

/// Reads the changes of an inbox, in the order of their arrival.
pub(super) fn changes_of(mut inbox: Bytes) -> Result<Vec<Change>> {
    let mut changes = Vec::new();
    while !inbox.is_empty() {
        changes.push(Change::take(&mut inbox)?);
    }
    Ok(changes)
}

/// Gives `receive` each change in a record of the exchange topic, with the number of its step.
pub(super) fn read_record(
    record: &Bytes,
    mut receive: impl FnMut(usize, Change) -> Result,
) -> Result {
    if record.first() != Some(&VERSION) {
        return Err(malformed());
    }

    let mut rest = record.slice(1..);
    while !rest.is_empty() {
        let step = take_size(&mut rest)?;
        receive(step, Change::take(&mut rest)?)?;
    }
    Ok(())
}

/// Sorts the changes of one key by their ports, and leaves one for each row whose weights do not
/// cancel out.
pub(super) fn consolidated(changes: &[Change]) -> Vec<Change> {
    let mut changes = changes.to_vec();
    changes.sort_by(|a, b| (a.port, &a.row).cmp(&(b.port, &b.row)));
    changes.dedup_by(|next, kept| {
        let is_same = (next.port, &next.row) == (kept.port, &kept.row);
        if is_same {
            kept.weight = kept.weight.saturating_add(next.weight);
        }
        is_same
    });
    changes.retain(|change| change.weight != 0);
    changes
}

pub(super) fn put_bytes(bytes: &mut Vec<u8>, content: &[u8]) {
    put_number(bytes, content.len() as i64);
    bytes.extend_from_slice(content);
}

pub(super) fn take_bytes(bytes: &mut Bytes) -> Result<Bytes> {
    let length = take_size(bytes)?;
    if length > bytes.len() {
        return Err(malformed());
    }
    Ok(bytes.split_to(length))
}

fn take_size(bytes: &mut Bytes) -> Result<usize> {
    usize::try_from(take_number(bytes)?).map_err(|_| malformed())
}

/// Reads `bytes` as a record of the exchange topic, and asserts that each change survives a copy.
pub(crate) fn fuzz_batch(bytes: &[u8]) {
    _ = read_record(&Bytes::copy_from_slice(bytes), |_, change| {
        let mut copy = Vec::new();
        change.put(&mut copy);
        let again = Change::take(&mut copy.into())?;
        assert_eq!((again.weight, &again.row), (change.weight, &change.row));
        change.values(2).map(drop)
    });
}
