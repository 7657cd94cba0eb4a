//! Tells whether a polled table has changed, without reading it.

use super::NewRows;
use super::ceiling::{RELATIONS, RESTRICT_PATH};
use crate::database::{Cause, Result};
use crate::jdbc::dialect::Dialect;
use crate::jdbc::driver::{Cell, Driver};

/// The rows that were ever written to the relations `$1`. A session reports its writes after their
/// commit, so they are visible once they are counted here.
const POSTGRES_WRITES: &str = "SELECT pg_catalog.sum(pg_catalog.pg_stat_get_tuples_inserted(id)),
    pg_catalog.sum(pg_catalog.pg_stat_get_tuples_updated(id)),
    pg_catalog.sum(pg_catalog.pg_stat_get_tuples_deleted(id))
    FROM pg_catalog.unnest($1::pg_catalog.oid[]) id";
/// The time has whole seconds, so the result changes once more when that second is over.
const MYSQL_LAST_WRITE: &str =
    "SELECT update_time, update_time < NOW() - INTERVAL 1 SECOND, table_type
    FROM information_schema.tables WHERE table_schema = COALESCE(?, DATABASE()) AND table_name = ?";
/// A view or a query has no time of its own, so any table of its database counts.
const MYSQL_ANY_WRITE: &str =
    "SELECT MAX(update_time), MAX(update_time) < NOW() - INTERVAL 1 SECOND
    FROM information_schema.tables WHERE table_schema = COALESCE(?, DATABASE())";
/// It changes with each commit of another connection, to any table.
const SQLITE_VERSION: &str = "PRAGMA data_version";

/// The database's own account of the writes to one table or query, as it was last seen.
#[derive(Default)]
pub(super) struct Changes {
    account: Option<Vec<[String; 3]>>,
    /// The OIDs of PostgreSQL's tables behind the rows, as the text of an array.
    relations: String,
    /// The server has refused to give an account.
    is_unsupported: bool,
}

impl Changes {
    /// Tells whether the database reports a write since the last call. The first call only takes
    /// note, so it belongs before the first poll. Fails only if the connection is lost.
    pub(super) fn has_changed(
        &mut self,
        rows: &NewRows<'_>,
        driver: &mut dyn Driver,
    ) -> Result<bool> {
        if self.is_unsupported {
            return Ok(false);
        }
        match self.compare(rows, driver) {
            Err(error) if error.cause != Cause::Transient => {
                self.is_unsupported = true;
                Ok(false)
            }
            outcome => outcome,
        }
    }

    fn compare(&mut self, rows: &NewRows<'_>, driver: &mut dyn Driver) -> Result<bool> {
        if let Some(known) = &self.account
            && *known == self.read_account(rows, driver)?
        {
            return Ok(false);
        }
        // The table may have been made again, or have got another partition.
        if rows.settings.database.dialect == Dialect::Postgres {
            self.relations = find_relations(rows, driver)?;
        }
        let account = self.read_account(rows, driver)?;
        Ok(self.account.replace(account).is_some())
    }

    fn read_account(
        &self,
        rows: &NewRows<'_>,
        driver: &mut dyn Driver,
    ) -> Result<Vec<[String; 3]>> {
        match (rows.settings.database.dialect, &rows.table) {
            (Dialect::Postgres, _) => driver.texts(
                POSTGRES_WRITES,
                &[Cell::Text(self.relations.as_str().into())],
            ),
            (Dialect::MySql, Some(table)) => {
                let name = Cell::Text(table.name.as_str().into());
                let account = driver.texts(MYSQL_LAST_WRITE, &[table.schema_cell(), name])?;
                match &account[..] {
                    [[_, _, kind]] if kind == "VIEW" => {
                        driver.texts(MYSQL_ANY_WRITE, &[table.schema_cell()])
                    }
                    _ => Ok(account),
                }
            }
            (Dialect::MySql, None) => driver.texts(MYSQL_ANY_WRITE, &[Cell::Null]),
            (Dialect::Sqlite, _) => driver.texts(SQLITE_VERSION, &[]),
        }
    }
}

/// Finds PostgreSQL's tables behind `rows`, by the locks that planning their query takes.
fn find_relations(rows: &NewRows<'_>, driver: &mut dyn Driver) -> Result<String> {
    driver.run("BEGIN")?;
    let found = driver
        .run(&format!("SELECT FROM {} t LIMIT 0", rows.selection.from))
        .and_then(|()| driver.run(RESTRICT_PATH))
        .and_then(|()| driver.texts::<1>(RELATIONS, &[]));
    let relations = match found {
        Err(error) if error.cause == Cause::Transient => return Err(error),
        found => found,
    };
    driver.run("ROLLBACK")?;
    Ok(relations?.into_flattened().concat())
}
