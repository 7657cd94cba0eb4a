//! [`Seen`]: the values that an aggregate has already taken, in a store beside its own.
//!
//! An aggregate is one record of a changelog, so it cannot hold a set of any size. Here each member
//! of the set is an entry of its own, which expires together with the aggregate's window.

use std::sync::Arc;

use crate::task::Task;
use crate::topology::StoreId;
use crate::{Headers, Result};

/// Prepares a record's value for one aggregate, by the values that the aggregate has seen.
pub(super) type Marker<V> = Arc<dyn Fn(&V, &mut Seen<'_>) -> Result<V> + Send + Sync>;

/// The set of values of one key and window.
pub struct Seen<'a> {
    pub(super) task: &'a mut Task,
    pub(super) store: StoreId,
    /// The serialised key, which ends with its window.
    pub(super) key: &'a [u8],
}

impl Seen<'_> {
    /// Adds the value with this `digest` to the set, and tells whether it is new there.
    pub fn insert(&mut self, digest: [u8; 16]) -> Result<bool> {
        let key = [&digest, self.key].concat();
        let stored = self.task.reader(self.store).get::<Vec<u8>>(&key)?;
        if stored.is_none() {
            let timestamp = self.task.timestamp;
            self.task.put(
                self.store,
                &key,
                &Vec::<u8>::new(),
                timestamp,
                &Headers::new(),
            )?;
        }
        Ok(stored.is_none())
    }
}
