//! The values that a store has read lately. The database takes microseconds to find one.

use std::collections::HashMap;
use std::sync::Arc;

use bytes::Bytes;

/// The memory of an entry besides its bytes.
const ENTRY_BYTES: usize = 96;

/// `None` is a key without a value.
pub(super) struct Rows {
    values: HashMap<Box<[u8]>, Option<Bytes>>,
    bytes: usize,
    /// The bytes of all stores together. Each holder has an equal share.
    budget: Arc<usize>,
}

impl Rows {
    pub fn new(budget: Arc<usize>) -> Self {
        Self { values: HashMap::new(), bytes: 0, budget }
    }

    pub fn get(&self, key: &[u8]) -> Option<Option<Bytes>> {
        self.values.get(key).cloned()
    }

    pub fn insert(&mut self, key: &[u8], value: Option<Bytes>) {
        self.bytes += ENTRY_BYTES + key.len() + size(&value);
        self.values.insert(key.into(), value);
        self.keep_bound();
    }

    /// Only a key that was read is kept, so restoring pushes none out.
    pub fn update(&mut self, key: &[u8], value: Option<Bytes>) {
        if let Some(old) = self.values.get_mut(key) {
            self.bytes = self.bytes + size(&value) - size(old);
            *old = value;
            self.keep_bound();
        }
    }

    pub fn clear(&mut self) {
        self.values.clear();
        self.bytes = 0;
    }

    /// Keys in use come back with their next read, which is cheaper than tracking their order.
    fn keep_bound(&mut self) {
        if self.bytes > *self.budget / Arc::strong_count(&self.budget) {
            self.clear();
        }
    }
}

fn size(value: &Option<Bytes>) -> usize {
    value.as_ref().map_or(0, Bytes::len)
}
