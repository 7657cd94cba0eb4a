//! Memory accounting for bounded queries.

use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};

use crate::{Error, ErrorKind, Result, Value, values};

/// The overhead of a row: its vector, its slot in a table, and the table's spare capacity.
const ROW_BYTES: usize = 96;

/// The memory usage, memory limit and cancellation flag of one query.
#[derive(Debug, Default)]
pub(super) struct Memory {
    used_bytes: AtomicUsize,
    bytes_max: usize,
    pub pool: OnceLock<Arc<MemoryPool>>,
    /// The bytes reserved from the pool, which are returned only when the query ends.
    taken_bytes: AtomicUsize,
    pub is_cancelled: Arc<AtomicBool>,
}

/// One operator's memory reservation, released on drop. A clone starts empty.
#[derive(Debug, Default)]
pub(super) struct MemoryReservation {
    memory: Arc<Memory>,
    /// Names the operator, for the error.
    pub holder: &'static str,
    bytes: usize,
}

/// The memory that all bounded queries of a server share.
#[derive(Debug)]
pub struct MemoryPool(AtomicUsize);

impl MemoryPool {
    /// The memory that a query may use without the pool, so small ones run while it is exhausted.
    const OWN_BYTES: usize = 4 << 20;

    /// Creates a pool with a capacity of `bytes`.
    pub fn new(bytes: usize) -> Arc<Self> {
        Arc::new(Self(bytes.into()))
    }

    /// Reserves `bytes` from the pool and returns that number, or fails if too few are free.
    fn take(&self, bytes: usize) -> Result<usize> {
        let message = "The server's queries together need more memory than ottla.sql.memory.bytes: try again later.";
        let taken = self
            .0
            .try_update(Ordering::Relaxed, Ordering::Relaxed, |free| {
                free.checked_sub(bytes)
            });
        taken
            .map(|_| bytes)
            .map_err(|_| Error::new(ErrorKind::Limit, message))
    }
}

impl Memory {
    /// Creates the tracker of a query's memory use, with a limit of `bytes_max`.
    pub(super) fn new(bytes_max: usize) -> Arc<Memory> {
        let (used_bytes, pool, taken_bytes, is_cancelled) = Default::default();
        Arc::new(Memory {
            used_bytes,
            bytes_max,
            pool,
            taken_bytes,
            is_cancelled,
        })
    }

    /// Creates an empty reservation against the query's memory limit. `holder` names the part of
    /// the query that will use the memory.
    pub(super) fn new_reservation(self: &Arc<Self>, holder: &'static str) -> MemoryReservation {
        MemoryReservation {
            memory: Arc::clone(self),
            holder,
            bytes: 0,
        }
    }

    /// Fails unless the query may use `bytes` more memory. `holder` tells the error message what
    /// the memory is for. If necessary, reserves the bytes from the pool that all queries share.
    pub(super) fn check(&self, bytes: usize, holder: &str) -> Result<()> {
        let needed = self
            .used_bytes
            .load(Ordering::Relaxed)
            .saturating_add(bytes);
        let taken = self.taken_bytes.load(Ordering::Relaxed);
        if needed <= self.bytes_max {
            if let Some(pool) = self.pool.get()
                && needed > taken + MemoryPool::OWN_BYTES
            {
                self.taken_bytes
                    .fetch_add(pool.take(needed - taken)?, Ordering::Relaxed);
            }
            return Ok(());
        }

        let message = format!(
            "The query needs more than {} bytes of memory, for {holder}. Narrow it with WHERE or LIMIT, or raise the \
             limit: --memory of ottla sql, ottla.sql.query.memory.bytes of a server. For heavy analysis, put the \
             topic into the lake (ottla lake add) and query it with DuckDB or Spark.",
            self.bytes_max
        );
        Err(Error::new(ErrorKind::Limit, message))
    }

    /// Returns the size limit in bytes for a cache within a query, which is 1/64 of the memory
    /// limit.
    pub(super) fn cache_bytes(&self) -> usize {
        self.bytes_max / 64
    }
}

impl Drop for Memory {
    fn drop(&mut self) {
        self.pool.get().map(|pool| {
            pool.0
                .fetch_add(*self.taken_bytes.get_mut(), Ordering::Relaxed)
        });
    }
}

impl MemoryReservation {
    /// Reserves memory for a row. Fails if that exceeds a limit.
    pub(super) fn hold(&mut self, row: &[Value]) -> Result<()> {
        self.grow((ROW_BYTES + estimated_row_bytes(row)) as isize)
    }

    /// Reduces the reservation by a row's estimated size.
    pub(super) fn release(&mut self, row: &[Value]) {
        self.set(
            self.bytes
                .saturating_sub(ROW_BYTES + estimated_row_bytes(row)),
        );
    }

    /// Adds `bytes`, which may be negative, and fails if a memory limit is exceeded.
    pub(super) fn grow(&mut self, bytes: isize) -> Result<()> {
        self.set(self.bytes.saturating_add_signed(bytes));
        self.memory.check(0, self.holder)
    }

    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Sets the reservation to `bytes`. The update need not be atomic: one thread at a time runs a
    /// query.
    pub(super) fn set(&mut self, bytes: usize) {
        let used = &self.memory.used_bytes;
        used.store(
            used.load(Ordering::Relaxed) - std::mem::replace(&mut self.bytes, bytes) + bytes,
            Ordering::Relaxed,
        );
    }
}

impl Clone for MemoryReservation {
    fn clone(&self) -> Self {
        self.memory.new_reservation(self.holder)
    }
}

impl Drop for MemoryReservation {
    fn drop(&mut self) {
        self.set(0);
    }
}

/// Estimates the memory of a row's values in bytes.
pub(super) fn estimated_row_bytes(row: &[Value]) -> usize {
    row.iter().map(values::weight).sum()
}
