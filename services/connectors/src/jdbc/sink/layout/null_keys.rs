//! Writes a row with a NULL in its key, such as a view's group NULL.
//!
//! To a database no NULL equals another, so `=` would not find the row, and an upsert would add a
//! second one.

use super::{Column, Layout, Operation, Source};
use crate::database::Result;
use crate::jdbc::driver::{Cell, Driver};

impl Layout {
    /// Tells whether the row `cells` has to be found by a NULL in a field of the record's key.
    pub(in crate::jdbc::sink) fn has_null_key(&self, cells: &[Cell<'_>]) -> bool {
        let is_null_key = |(column, cell): (&Column, &Cell<'_>)| {
            matches!(column.source, Source::KeyField(_))
                && column.target.is_nullable
                && *cell == Cell::Null
        };
        self.operation != Operation::Insert && self.columns.iter().zip(cells).any(is_null_key)
    }

    /// Updates, deletes or replaces a row for which [`Self::has_null_key`] holds.
    pub(in crate::jdbc::sink) fn write_null_key(
        &self,
        driver: &mut dyn Driver,
        cells: &[Cell<'_>],
    ) -> Result<()> {
        let dialect = self.dialect;
        let is_update = self.operation == Operation::Update;
        let mut assignments = Vec::new();
        let mut conditions = Vec::new();
        let mut parameters = Vec::new();
        for (column, cell) in self.columns.iter().zip(cells) {
            let name = dialect.quote(&column.name);
            let number = parameters.len() + 1;
            if column.is_key && *cell == Cell::Null {
                conditions.push(format!("{name} IS NULL"));
            } else if column.is_key {
                conditions.push(column.equals(dialect, number));
                parameters.extend(column.parameters(cell));
            } else if is_update {
                assignments.push(format!("{name} = {}", column.placeholder(dialect, number)));
                parameters.extend(column.parameters(cell));
            }
        }

        let table = dialect.table(&self.table);
        let start = if is_update {
            format!("UPDATE {table} SET {}", assignments.join(", "))
        } else {
            format!("DELETE FROM {table}")
        };
        let sql = self.versioned(&format!("{start} WHERE {}", conditions.join(" AND ")));
        driver.write(&sql, &mut parameters.into_iter())?;
        if self.operation == Operation::Upsert {
            driver.write(&self.statement(1), &mut self.parameters(cells))?;
        }
        Ok(())
    }
}
