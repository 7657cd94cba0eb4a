//! The account of the memory that a query holds.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use crate::{Error, ErrorKind, Result, Value, values};

/// What a row costs beside its values: its vector, its slot in a table, and the table's spare room.
const ROW_BYTES: usize = 96;

#[derive(Debug)]
pub(super) struct Memory {
    used_bytes: usize,
    bytes_max: usize,
    /// With the bytes that this query has taken from it. It returns them only at its end.
    pub pool: Option<(Arc<MemoryPool>, usize)>,
}

/// The memory that all bounded queries of a server share.
#[derive(Debug)]
pub struct MemoryPool(AtomicUsize);

impl MemoryPool {
    /// A query takes only what it needs beyond this, so small ones run while the pool is empty.
    const OWN_BYTES: usize = 4 << 20;

    /// A pool of so many bytes.
    pub fn new(bytes: usize) -> Arc<Self> {
        Arc::new(Self(bytes.into()))
    }

    fn take(&self, bytes: usize) -> Result<usize> {
        let message =
            "The server's queries together need more memory than ottla.sql.memory.bytes: try again later.";
        let taken = self.0.fetch_update(Ordering::Relaxed, Ordering::Relaxed, |free| free.checked_sub(bytes));
        taken.map(|_| bytes).map_err(|_| Error::new(ErrorKind::Limit, message))
    }
}

impl Drop for Memory {
    fn drop(&mut self) {
        if let Some((pool, taken)) = &self.pool {
            pool.0.fetch_add(*taken, Ordering::Relaxed);
        }
    }
}

impl Memory {
    pub(super) fn new(bytes_max: usize) -> Memory {
        Memory { used_bytes: 0, bytes_max, pool: None }
    }

    /// `holder` names the step, for the error.
    pub(super) fn hold(&mut self, row: &[Value], holder: &str) -> Result<()> {
        self.grow(weight(row) as isize, holder)
    }

    pub(super) fn grow(&mut self, bytes: isize, holder: &str) -> Result<()> {
        self.used_bytes = self.used_bytes.saturating_add_signed(bytes);
        self.check(0, holder)
    }

    /// Whether there is room for so many bytes more.
    pub(super) fn check(&mut self, bytes: usize, holder: &str) -> Result<()> {
        let needed = self.used_bytes.saturating_add(bytes);
        if needed <= self.bytes_max {
            if let Some((pool, taken)) =
                self.pool.as_mut().filter(|(_, taken)| needed > taken + MemoryPool::OWN_BYTES)
            {
                *taken += pool.take(needed - *taken)?;
            }
            return Ok(());
        }
        let message = format!(
            "The query needs more than {} bytes of memory, for {holder}. Narrow it with WHERE or LIMIT, or raise the \
             limit: --memory of ottla sql, ottla.sql.query.memory.bytes of a server.",
            self.bytes_max
        );
        Err(Error::new(ErrorKind::Limit, message))
    }

    pub(super) fn release(&mut self, row: &[Value]) {
        self.used_bytes = self.used_bytes.saturating_sub(weight(row));
    }
}

fn weight(row: &[Value]) -> usize {
    ROW_BYTES + row.iter().map(values::weight).sum::<usize>()
}
