//! SQLite's driver, on `rusqlite`.

use std::time::Duration;

use rusqlite::types::{Assign, ValueRef};
use rusqlite::{Connection, ErrorCode, OpenFlags, ToSql, params_from_iter};

use super::driver::{Cell, Driver, ResultColumn, RowHandler, SqlType};
use super::url::FileUrl;
use crate::database::{Cause, DatabaseError, Result};

/// The statements that stay prepared on one connection.
const PREPARED_MAX: usize = 128;
/// The wait for another connection's lock, as in Java's driver.
const BUSY_TIMEOUT_MS: u16 = 3000;

/// The JDBC connectors' driver for a SQLite database, with its open connection.
pub(super) struct Sqlite {
    connection: Connection,
    missed_updates: u64,
}

impl Sqlite {
    /// Opens the SQLite database with the pragmas given in `url`. With `creates`, a missing file is
    /// created.
    pub(super) fn open(url: &FileUrl, creates: bool) -> Result<Self> {
        let mut flags = OpenFlags::SQLITE_OPEN_READ_WRITE | OpenFlags::SQLITE_OPEN_NO_MUTEX;
        flags.set(OpenFlags::SQLITE_OPEN_CREATE, creates);
        let connection = Connection::open_with_flags(&url.path, flags)?;
        let timeout = url
            .parameters
            .get("busy_timeout")
            .and_then(|text| text.parse().ok());
        connection.busy_timeout(Duration::from_millis(
            timeout.unwrap_or(BUSY_TIMEOUT_MS).into(),
        ))?;
        connection.set_prepared_statement_cache_capacity(PREPARED_MAX);
        connection.pragma_update(
            None,
            "foreign_keys",
            url.parameters.get("foreign_keys").unwrap_or("false"),
        )?;

        for pragma in ["journal_mode", "synchronous"] {
            if let Some(value) = url.parameters.get(pragma) {
                connection.pragma(None, pragma, value, |_| Ok(()))?;
            }
        }

        Ok(Self {
            connection,
            missed_updates: 0,
        })
    }
}

impl Driver for Sqlite {
    fn run(&mut self, sql: &str) -> Result<()> {
        // A deferred transaction that has read does not wait for the lock to write.
        self.connection.execute(
            if sql == "BEGIN" {
                "BEGIN IMMEDIATE"
            } else {
                sql
            },
            [],
        )?;
        Ok(())
    }

    fn write(&mut self, sql: &str, parameters: &mut dyn Iterator<Item = &Cell<'_>>) -> Result<()> {
        let rows = self
            .connection
            .prepare_cached(sql)?
            .execute(params_from_iter(parameters))?;
        self.missed_updates += u64::from(rows == 0 && sql.starts_with("UPDATE"));
        Ok(())
    }

    fn take_missed_updates(&mut self) -> u64 {
        std::mem::take(&mut self.missed_updates)
    }

    fn query(
        &mut self,
        sql: &str,
        parameters: &[Cell<'_>],
        each: &mut RowHandler<'_>,
    ) -> Result<()> {
        let mut statement = self.connection.prepare(sql)?;
        // `ATTACH` and `VACUUM INTO` would reach files that the worker has not checked.
        if statement.column_count() == 0 || !statement.readonly() {
            return Err(DatabaseError::new(
                Cause::Other,
                "the statement is no query",
            ));
        }

        let mut rows = statement.query(params_from_iter(parameters))?;
        let mut columns = Vec::new();
        while let Some(row) = rows.next()? {
            let statement = row.as_ref();
            let cells =
                (0..statement.column_count()).map(|index| row.get_ref(index).map(read_cell));
            let cells = cells.collect::<Result<Vec<_>, _>>()?;
            if columns.is_empty() {
                columns.extend(statement.columns().zip(&cells).map(|(column, first)| {
                    ResultColumn {
                        name: column.name().to_owned(),
                        kind: sql_type(
                            &column.decl_type().unwrap_or_default().to_ascii_uppercase(),
                            first,
                        ),
                        adds_nulls: false,
                    }
                }));
            }

            if each(&columns, &cells).is_break() {
                break;
            }
        }
        Ok(())
    }
}

impl ToSql for Cell<'_> {
    fn to_sql(&self, parameter: Assign<'_>) -> rusqlite::Result<()> {
        let value = match self {
            Self::Null => ValueRef::Null,
            Self::Integer(number) => ValueRef::Integer(*number),
            Self::Float(number) => ValueRef::Real(*number),
            Self::Text(text) => ValueRef::Text(text.as_bytes()),
            Self::Bytes(bytes) => ValueRef::Blob(bytes),
        };
        value.to_sql(parameter)
    }
}

/// Converts a SQLite column value to the JDBC connector's `Cell`. Text that is not valid UTF-8
/// becomes bytes.
fn read_cell(value: ValueRef<'_>) -> Cell<'_> {
    match value {
        ValueRef::Null => Cell::Null,
        ValueRef::Integer(number) => Cell::Integer(number),
        ValueRef::Real(number) => Cell::Float(number),
        ValueRef::Text(bytes) => {
            str::from_utf8(bytes).map_or(Cell::Bytes(bytes.into()), |text| Cell::Text(text.into()))
        }
        ValueRef::Blob(bytes) => Cell::Bytes(bytes.into()),
    }
}

/// Maps a SQLite column's `declared` type name to a `SqlType`. A computed column has no declared
/// type, so its `first` value decides.
fn sql_type(declared: &str, first: &Cell<'_>) -> SqlType {
    let (name, size) = declared.split_once('(').unwrap_or((declared, ""));
    let has = |parts: &[&str]| parts.iter().any(|part| name.contains(part));
    match (name.trim(), first) {
        ("BOOLEAN" | "BOOL", _) => SqlType::Boolean,
        ("DATE", _) => SqlType::Date,
        ("TIME", _) => SqlType::Time,
        ("DATETIME" | "TIMESTAMP", _) => SqlType::Timestamp,
        ("NUMERIC" | "DECIMAL", _) => {
            let mut numbers = size
                .split([',', ')'])
                .map_while(|number| number.trim().parse::<u8>().ok().map(i32::from));
            SqlType::Numeric(
                numbers
                    .next()
                    .map(|precision| (precision, numbers.next().unwrap_or(0))),
            )
        }
        ("", Cell::Integer(_)) => SqlType::Int64,
        ("", Cell::Float(_)) => SqlType::Float64,
        ("", Cell::Bytes(_)) => SqlType::Bytes,
        _ if has(&["INT"]) => SqlType::Int64,
        _ if has(&["REAL", "FLOA", "DOUB"]) => SqlType::Float64,
        _ if has(&["BLOB", "BINARY"]) => SqlType::Bytes,
        _ => SqlType::Text,
    }
}

impl From<rusqlite::Error> for DatabaseError {
    fn from(error: rusqlite::Error) -> Self {
        let cause = match error.sqlite_error_code() {
            Some(ErrorCode::DatabaseBusy | ErrorCode::DatabaseLocked) => Cause::Transient,
            Some(ErrorCode::ConstraintViolation | ErrorCode::TypeMismatch | ErrorCode::TooBig) => {
                Cause::Data
            }
            _ => Cause::Other,
        };
        Self::new(cause, error)
    }
}
