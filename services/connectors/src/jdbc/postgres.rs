//! PostgreSQL's driver. Parameters are text without a type, so the server reads each as its column
//! wants it: a string may go to a `uuid`, a `jsonb` or an enum.

use std::fmt::Write;

use bytes::BytesMut;
use ottla_connect_api::Context;
use postgres_protocol::IsNull;

use super::driver::{Cell, Driver, ResultColumn, RowHandler, SqlType};
use super::url::ServerUrl;
use crate::database::{Cause, DatabaseError, Result};
use crate::postgres::text::{self, oid};
use crate::postgres::{Column, Connection};

/// The JDBC connectors' driver for PostgreSQL, which holds one connection.
pub(super) struct Postgres {
    connection: Connection,
    money_digits: i32,
}

impl Postgres {
    pub(super) fn connect(url: &ServerUrl, context: &Context) -> Result<Self> {
        let names = [
            ("currentSchema", "search_path"),
            ("ApplicationName", "application_name"),
            ("options", "options"),
        ];
        let startup: Vec<_> = names
            .iter()
            .filter_map(|(name, key)| Some((*key, url.parameters.get(name)?)))
            .collect();
        let wants_primary = ["primary", "master"]
            .iter()
            .any(|kind| url.parameters.is("targetServerType", kind));
        let mut connection = url.server.connect(|host, port| {
            let mut connection = Connection::open(&url.server, host, port, &startup, context)?;
            if wants_primary && connection.command("SHOW transaction_read_only")? == [["on"]] {
                return Err(DatabaseError::new(
                    Cause::Transient,
                    "the server is no primary",
                ));
            }
            Ok(connection)
        })?;

        connection.keeps_statements = !url.parameters.is("prepareThreshold", "0");
        connection.trusts_search_path = url
            .parameters
            .get("trustSearchPath")
            .map(|given| given.eq_ignore_ascii_case("true"));
        Ok(Self {
            money_digits: connection.money_digits()?,
            connection,
        })
    }
}

impl Driver for Postgres {
    fn run(&mut self, sql: &str) -> Result<()> {
        self.connection.rows::<0>(sql, &[]).map(drop)
    }

    fn write(&mut self, sql: &str, parameters: &mut dyn Iterator<Item = &Cell<'_>>) -> Result<()> {
        self.connection.queue(sql, parameters, write_cell)
    }

    fn warn_of_open_schemas(&mut self) -> Result<()> {
        self.connection.warn_of_open_schemas()
    }

    fn refuse_open_schemas(&mut self) -> Result<()> {
        self.connection.refuse_open_schemas()
    }

    fn refuse_triggered_overloads(&mut self, table: &str) -> Result<()> {
        self.connection.refuse_triggered_overloads(table)
    }

    fn take_missed_updates(&mut self) -> u64 {
        std::mem::take(&mut self.connection.missed_updates)
    }

    fn query(
        &mut self,
        sql: &str,
        parameters: &[Cell<'_>],
        each: &mut RowHandler<'_>,
    ) -> Result<()> {
        self.connection.start_query(sql, parameters, write_cell)?;
        let mut columns = Vec::new();
        while let Some(row) = self.connection.next_row()? {
            if columns.is_empty() {
                columns.extend(
                    self.connection
                        .columns()
                        .iter()
                        .map(|column| result_column(column, self.money_digits)),
                );
            }

            let cells: Vec<_> = row
                .texts()?
                .into_iter()
                .zip(&columns)
                .map(|(text, column)| read_cell(text, column))
                .collect();
            if each(&columns, &cells).is_break() {
                break;
            }
        }
        Ok(())
    }
}

/// Writes a statement parameter in PostgreSQL's text format, and returns whether it is null.
fn write_cell(cell: &Cell<'_>, out: &mut BytesMut) -> IsNull {
    let _ = match cell {
        Cell::Null => return IsNull::Yes,
        Cell::Integer(number) => write!(out, "{number}"),
        Cell::Float(number) => write!(out, "{number}"),
        Cell::Text(text) => out.write_str(text),
        Cell::Bytes(bytes) => write!(out, "\\x{}", hex::encode(bytes)),
    };
    IsNull::No
}

/// Converts one value of a query result from PostgreSQL's text format, according to its column's
/// type. `None` is NULL.
fn read_cell<'a>(text: Option<&'a str>, column: &ResultColumn) -> Cell<'a> {
    match (text, column.kind) {
        (None, _) => Cell::Null,
        (Some(text), SqlType::Boolean) => Cell::Integer((text == "t").into()),
        (Some(text), SqlType::Bytes) => text::parse_bytea(text)
            .map_or(Cell::Text(text.into()), |bytes| Cell::Bytes(bytes.into())),
        (Some(text), _) => Cell::Text(text.into()),
    }
}

/// Describes a column of a query result, mapping its PostgreSQL type to a `SqlType`. `money_digits`
/// is the scale of the `money` type.
fn result_column(column: &Column, money_digits: i32) -> ResultColumn {
    let kind = match column.type_oid {
        oid::BOOL => SqlType::Boolean,
        oid::BIT if column.modifier == 1 => SqlType::Bit,
        oid::INT2 => SqlType::Int16,
        oid::INT4 => SqlType::Int32,
        oid::INT8 | oid::OID => SqlType::Int64,
        oid::FLOAT4 => SqlType::Float32,
        oid::FLOAT8 => SqlType::Float64,
        oid::NUMERIC => SqlType::Numeric(text::numeric_size(column.modifier)),
        oid::MONEY => SqlType::Money(money_digits),
        oid::BYTEA => SqlType::Bytes,
        oid::DATE => SqlType::Date,
        oid::TIME | oid::TIMETZ => SqlType::Time,
        oid::TIMESTAMP | oid::TIMESTAMPTZ => SqlType::Timestamp,
        _ => SqlType::Text,
    };

    ResultColumn {
        name: column.name.clone(),
        kind,
        adds_nulls: false,
    }
}
