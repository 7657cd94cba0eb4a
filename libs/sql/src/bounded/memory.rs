//! The account of the memory that a query holds.

use crate::{Error, ErrorKind, Result, Value, values};

/// What a row costs beside its values: its vector, its slot in a table, and the table's spare room.
const ROW_BYTES: usize = 96;

#[derive(Debug)]
pub(super) struct Memory {
    used_bytes: usize,
    bytes_max: usize,
}

impl Memory {
    pub(super) fn new(bytes_max: usize) -> Memory {
        Memory { used_bytes: 0, bytes_max }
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
    pub(super) fn check(&self, bytes: usize, holder: &str) -> Result<()> {
        if self.used_bytes.saturating_add(bytes) <= self.bytes_max {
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
