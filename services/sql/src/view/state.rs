//! [`State`]: the stores of a worker.
//!
//! All steps share one store, so that a view has the same few topics whatever its size. A key
//! begins with the step's number, and the number of one of the step's collections.

use std::ops::Bound::Excluded;

use bytes::Bytes;
use md5::{Digest as _, Md5};
use ottla_streams::{Context, ErrorKind, Result};

use super::Output;
use crate::run::RESULT_STORE;
use crate::run::row::{Key, Row, put_number};

pub(crate) const STATE_STORE: &str = "State";
/// A longer key of a step is stored as its digest.
const KEY_BYTES_MAX: usize = 200;
/// The entries that are read from the store at a time.
pub(super) const PAGE_ENTRIES: usize = 1_024;

/// Access to the stores of one worker.
pub(super) struct State<'a, 'b>(pub &'a mut Context<'b, (), Output>);

/// Returns the start of the keys of a collection of `step`.
pub(super) fn collection(step: usize, collection: usize) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(48);
    put_number(&mut bytes, step as i64);
    put_number(&mut bytes, collection as i64);
    bytes
}

/// Returns the store's key for `key` in a collection of `step`. It is no prefix of another.
pub(super) fn address(step: usize, number: usize, key: &[u8]) -> Vec<u8> {
    let mut bytes = collection(step, number);
    put_number(&mut bytes, key.len() as i64);
    if key.len() > KEY_BYTES_MAX {
        bytes.extend(Md5::digest(key));
    } else {
        bytes.extend_from_slice(key);
    }
    bytes
}

/// Returns the error for a row that is taken back although it was never added.
pub(super) fn unknown_row() -> ottla_streams::Error {
    ErrorKind::State.because(
        "a row is taken back that the view's state lacks. DROP the view, and create it again",
    )
}

#[allow(clippy::ptr_arg, reason = "the store's keys and values have this type")]
impl State<'_, '_> {
    pub(super) fn get(&mut self, key: &Vec<u8>) -> Result<Option<Bytes>> {
        self.0.key_value_store(STATE_STORE)?.get(key)
    }

    /// Stores `value`, or deletes the key if it is empty.
    pub(super) fn put(&mut self, key: &Vec<u8>, value: &Vec<u8>) -> Result {
        let mut store = self.0.key_value_store(STATE_STORE)?;
        if value.is_empty() {
            store.delete(key)
        } else {
            store.put(key, value)
        }
    }

    /// Returns up to `count` entries whose keys are longer than `prefix`, begin with it, and follow
    /// `after`. The byte after the prefix must be less than 255.
    pub(super) fn page(
        &mut self,
        prefix: &[u8],
        after: Vec<u8>,
        count: usize,
    ) -> Result<Vec<(Vec<u8>, Bytes)>> {
        let end = [prefix, &[u8::MAX]].concat();
        let store = self.0.key_value_store(STATE_STORE)?;
        store.page((Excluded(after), Excluded(end)), count)
    }

    /// Returns the row that the view shows for `key`.
    pub(super) fn result(&mut self, key: &Key) -> Result<Row> {
        let row = self.0.key_value_store(RESULT_STORE)?.get(key)?;
        Ok(row.unwrap_or_default())
    }

    pub(super) fn set_result(&mut self, key: &Key, row: &Row) -> Result {
        self.0.key_value_store(RESULT_STORE)?.put(key, row)
    }
}
