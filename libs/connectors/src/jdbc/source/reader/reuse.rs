//! Warns that a row may have taken a deleted row's number, which `incrementing` mode never reads.
//!
//! A counter that starts again must remove or replace the last row that was read, so each poll
//! looks at that row again. A standing warning covers numbers that come from no counter. An offset
//! keeps only the number, so a task that resumes can only check that the row exists.

use std::hash::{DefaultHasher, Hash, Hasher};
use std::mem;
use std::ops::ControlFlow;

use ottla_connect_api::Result;

use super::{NewRows, Reader};
use crate::jdbc::dialect::{Dialect, TableId};
use crate::jdbc::driver::{Cell, Driver, TableColumn};

/// The rows by which a reader notices that numbers may have been reused.
#[derive(Default)]
pub(super) struct Reuse {
    /// The number of the previous poll's last row, and its hash if this task has seen it.
    watched: Option<(i64, Option<u64>)>,
    /// The last row that was read since.
    newest: Option<(i64, Option<u64>)>,
    has_checked_column: bool,
    has_lost_row: bool,
}

impl Reuse {
    pub(super) fn new(offset: Option<i64>) -> Self {
        let watched = offset.filter(|number| *number > 0).map(|number| (number, None));
        Self { watched, ..Self::default() }
    }

    /// Remembers the row that has the greatest number so far.
    pub(super) fn add_read(&mut self, number: i64, cells: &[Cell<'_>]) {
        self.newest = Some((number, Some(hash_row(cells))));
    }
}

impl Reader {
    /// Warns in the status if numbers up to the position may be reused. Call it after a poll's
    /// query, so that a table which was refilled just before that query is noticed too.
    pub(super) fn warn_of_reuse(
        &mut self,
        rows: &NewRows<'_>,
        columns: &[TableColumn],
        driver: &mut dyn Driver,
    ) -> Result<()> {
        let (None, Some(id), Some(_)) =
            (&rows.order.timestamp, &rows.order.incrementing, self.position.incrementing)
        else {
            return Ok(());
        };
        let Self { reuse, topic, table, context, .. } = self;
        let dialect = rows.settings.database.dialect;
        if !reuse.has_checked_column {
            let text = missing_counter(dialect, table.as_ref(), id, columns, driver)?
                .map(|cause| format!("{topic} would miss a row that takes a deleted row's number. {cause}."));
            context.warn(&format!("numbering of {topic}"), text);
            reuse.has_checked_column = true;
        }
        // A query may be costly or volatile, and has the standing warning.
        if table.is_none() || reuse.has_lost_row {
            return Ok(());
        }
        if let Some((number, known)) = &mut reuse.watched {
            let condition = format!("{id} {} {}", dialect.operator("="), dialect.placeholder(1));
            let mut is_unchanged = false;
            driver.query(&rows.select(&condition, ""), &[Cell::Integer(*number)], &mut |_, cells| {
                let found = hash_row(cells);
                is_unchanged |= *known.get_or_insert(found) == found;
                ControlFlow::Continue(())
            })?;
            if !is_unchanged {
                let text = format!(
                    "{topic} may lack rows: row {number}, at its offset, is gone or has changed. New rows \
                     with numbers up to {number} may be skipped. If the table was emptied or made again, \
                     reset the offset."
                );
                context.warn(&format!("reused numbers of {topic}"), text);
                reuse.has_lost_row = true;
            }
        }
        reuse.watched = reuse.newest.take().or(reuse.watched);
        Ok(())
    }
}

/// Explains why the database does not keep the SQL expression `id` rising. Returns `None` if it
/// does. The table must have had a row, since SQLite lists a counter only from then on.
fn missing_counter(
    dialect: Dialect,
    table: Option<&TableId>,
    id: &str,
    columns: &[TableColumn],
    driver: &mut dyn Driver,
) -> Result<Option<&'static str>> {
    let Some(table) = table else { return Ok(Some("A query does not show how its rows are numbered")) };
    let is_counter =
        |column: &TableColumn| column.is_auto_increment && id == format!("t.{}", dialect.quote(&column.name));
    if !columns.iter().any(is_counter) {
        return Ok(Some("The incrementing column does not count up by itself"));
    }
    if dialect == Dialect::Sqlite {
        for (catalogue, name) in
            [("sqlite_schema", "sqlite_sequence"), ("sqlite_sequence", table.name.as_str())]
        {
            let sql = format!("SELECT 1 FROM {catalogue} WHERE name = ? COLLATE NOCASE");
            if driver.texts::<1>(&sql, &[Cell::Text(name.into())])?.is_empty() {
                return Ok(Some("SQLite reuses numbers unless the key is declared AUTOINCREMENT"));
            }
        }
    }
    Ok(None)
}

fn hash_row(cells: &[Cell<'_>]) -> u64 {
    let mut hasher = DefaultHasher::new();
    for cell in cells {
        mem::discriminant(cell).hash(&mut hasher);
        match cell {
            Cell::Null => {}
            Cell::Integer(number) => number.hash(&mut hasher),
            Cell::Float(number) => number.to_bits().hash(&mut hasher),
            Cell::Text(text) => text.hash(&mut hasher),
            Cell::Bytes(bytes) => bytes.hash(&mut hasher),
        }
    }
    hasher.finish()
}
