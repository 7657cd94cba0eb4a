//! A blocking client of PostgreSQL, on the messages of `postgres-protocol`.
//!
//! `tokio-postgres` has no replication, and gives values only in binary. Here all values are
//! text, so a query and a replication stream give a value of any type in the same form.

mod authentication;
pub(crate) mod environment;
mod equality;
mod login;
mod search_path;
mod socket;
pub(crate) mod text;

use std::collections::HashMap;
use std::io;
use std::str::FromStr;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use fallible_iterator::FallibleIterator;
use md5::{Digest, Md5};
use ottla_connect_api::Context;
use postgres_protocol::IsNull;
use postgres_protocol::escape::escape_literal;
use postgres_protocol::message::backend::{DataRowBody, ErrorResponseBody, Message};
use postgres_protocol::message::frontend::{self, BindError};

pub(crate) use self::equality::{EXTENSION_COLUMNS, KeyOperators};
use self::socket::Socket;
use crate::database::{Cause, DatabaseError, Result, Server};

/// The statements that stay prepared on one connection.
const PREPARED_MAX: usize = 512;
/// Queued statements are sent once they have this many bytes.
const SEND_BYTES: usize = 64 << 10;
const NO_SUCH_STATEMENT: &str = "26000";
/// PostgreSQL's errors for a missing function, table, column or type, and an unsupported feature.
pub(crate) const UNSUPPORTED: [&str; 5] = ["42883", "42P01", "42703", "42704", "0A000"];

/// A blocking connection to PostgreSQL, for queries or replication, in which all values are text.
/// It must be dropped after an error with `Cause::Transient`.
pub(crate) struct Connection {
    socket: Socket,
    /// The names of prepared statements, by their text.
    prepared: HashMap<String, String>,
    /// False behind a pooler that gives each transaction another session.
    pub(crate) keeps_statements: bool,
    /// Whether the operator trusts all users who can put code into the search path. If that is not
    /// said, an open schema gets one warning.
    pub(crate) trusts_search_path: Option<bool>,
    /// Counts the updates that have found no row.
    pub(crate) missed_updates: u64,
    /// The columns of the query whose rows are being read.
    columns: Vec<Column>,
    /// The session's search path, after [`Self::restrict_search_path`].
    search_path: Option<String>,
}

/// A column of a result.
pub(crate) struct Column {
    pub(crate) name: String,
    pub(crate) type_oid: u32,
    pub(crate) modifier: i32,
}

/// A row of a result.
pub(crate) struct Row(DataRowBody);

impl Row {
    /// Returns each column's value as text, with `None` for null.
    pub(crate) fn texts(&self) -> Result<Vec<Option<&str>>> {
        let text = |range| str::from_utf8(&self.0.buffer()[range]).map_err(io::Error::other);
        Ok(self
            .0
            .ranges()
            .map(|range| range.map(text).transpose())
            .collect()?)
    }

    /// Returns the size of the row in bytes.
    pub(crate) fn bytes(&self) -> usize {
        self.0.buffer().len()
    }
}

impl Connection {
    /// Connects and logs in to one of the server's hosts. `parameters` are added to the startup
    /// message, such as `search_path` or `replication`.
    pub(crate) fn open(
        server: &Server,
        host: &str,
        port: u16,
        parameters: &[(&str, &str)],
        context: &Context,
    ) -> Result<Self> {
        let socket = login::log_in(server, host, port, parameters, context)?;
        let mut connection = Self {
            socket,
            prepared: HashMap::new(),
            keeps_statements: true,
            trusts_search_path: None,
            missed_updates: 0,
            columns: Vec::new(),
            search_path: None,
        };

        // The forms that `text` reads. PgBouncer would refuse these keys in a startup message.
        connection.command(
            "SET IntervalStyle = postgres; SET bytea_output = hex; SET extra_float_digits = 3",
        )?;
        Ok(connection)
    }

    /// Makes [`Self::rows`] and [`Self::start_restricted`] resolve names only in `pg_catalog`.
    ///
    /// Otherwise any user who may create functions could overload one that a query calls, and have
    /// it run with the connector's permissions. Statements from settings keep the session's path.
    pub(crate) fn restrict_search_path(&mut self) -> Result<()> {
        self.search_path = Some(self.command("SHOW search_path")?.concat().concat());
        Ok(())
    }

    /// Runs SQL statements without parameters, or a replication command, and returns all rows as
    /// text. Null becomes an empty string.
    pub(crate) fn command(&mut self, sql: &str) -> Result<Vec<Vec<String>>> {
        frontend::query(sql, &mut self.socket.output)?;
        self.socket.flush_output()?;
        self.all_rows()
    }

    /// Runs a query with text parameters, and returns all rows of its small result, which must have
    /// `N` columns. Null becomes an empty string.
    pub(crate) fn rows<const N: usize>(
        &mut self,
        sql: &str,
        parameters: &[&str],
    ) -> Result<Vec<[String; N]>> {
        self.start_restricted(sql, parameters.iter().copied().map(Some))?;
        self.rows_of_width()
    }

    /// Runs a query without overriding the session's PostgreSQL `search_path`, and returns the `N`
    /// columns of all rows. The query must therefore qualify each function and operator with its
    /// schema.
    pub(crate) fn rows_in_session_path<const N: usize>(
        &mut self,
        sql: &str,
        parameters: &[&str],
    ) -> Result<Vec<[String; N]>> {
        self.start_with_texts(sql, parameters)?;
        self.rows_of_width()
    }

    /// Runs a query that returns a single value.
    pub(crate) fn query_value<T: FromStr>(&mut self, sql: &str, parameters: &[&str]) -> Result<T> {
        self.rows(sql, parameters)?
            .pop()
            .and_then(|[text]| text.parse().ok())
            .ok_or_else(unexpected_response)
    }

    /// Queries how many decimal places PostgreSQL's `money` type has in the session's locale.
    pub(crate) fn money_digits(&mut self) -> Result<i32> {
        self.query_value("SELECT pg_catalog.scale(0::pg_catalog.money::numeric)", &[])
    }

    /// Returns the server's version as a number, such as 150004.
    pub(crate) fn version(&mut self) -> Result<u32> {
        self.command("SHOW server_version_num")?
            .concat()
            .concat()
            .parse()
            .map_err(|_| unexpected_response())
    }

    /// Reads the remaining rows of the current query, which must have `N` columns.
    fn rows_of_width<const N: usize>(&mut self) -> Result<Vec<[String; N]>> {
        self.all_rows()?
            .into_iter()
            .map(|row| row.try_into().map_err(|_| unexpected_response()))
            .collect()
    }

    /// Reads the remaining rows of the current query, with nulls as empty strings.
    fn all_rows(&mut self) -> Result<Vec<Vec<String>>> {
        let mut rows = Vec::new();
        while let Some(row) = self.next_row()? {
            rows.push(
                row.texts()?
                    .into_iter()
                    .map(|text| text.unwrap_or_default().to_owned())
                    .collect(),
            );
        }
        Ok(rows)
    }

    /// Sends a statement to PostgreSQL, after any queued statements, without waiting for the
    /// result. `write` encodes each parameter. Then call `next_row` until it returns `None`; the
    /// server sends rows no faster than they are read.
    pub(crate) fn start_query<T>(
        &mut self,
        sql: &str,
        parameters: impl IntoIterator<Item = T>,
        write: impl FnMut(T, &mut BytesMut) -> IsNull,
    ) -> Result<()> {
        let out = &mut self.socket.output;
        execute(sql, parameters, write, out)?;
        frontend::sync(out);
        self.socket.flush_output()
    }

    /// Starts one of the connector's internal queries. After `restrict_search_path`, names resolve
    /// only in `pg_catalog`, so that users' objects cannot shadow built-in ones. Read the rows with
    /// `next_row`. `columns` is not valid for this query, which may be wrapped in other statements.
    pub(crate) fn start_restricted<'a>(
        &mut self,
        sql: &str,
        parameters: impl IntoIterator<Item = Option<&'a str>>,
    ) -> Result<()> {
        match self.search_path.clone() {
            Some(session_path) => self.start_in_catalogue(&session_path, sql, parameters),
            None => self.start_query(sql, parameters, write_text),
        }
    }

    /// Starts a query with only `pg_catalog` in the search path, and then restores `session_path`.
    fn start_in_catalogue<'a>(
        &mut self,
        session_path: &str,
        sql: &str,
        parameters: impl IntoIterator<Item = Option<&'a str>>,
    ) -> Result<()> {
        // `SET LOCAL` would log a warning outside a transaction block.
        let set_path = |path: &str| {
            format!(
                "SELECT WHERE pg_catalog.set_config('search_path', {}, true) IS NULL",
                escape_literal(path)
            )
        };
        let restore = set_path(session_path);
        execute(
            &set_path("pg_catalog"),
            [],
            write_text,
            &mut self.socket.output,
        )?;
        execute(sql, parameters, write_text, &mut self.socket.output)?;
        self.start_query(&restore, [], write_text)
    }

    /// Starts a query with text parameters; `next_row` reads its rows.
    pub(crate) fn start_with_texts(&mut self, sql: &str, parameters: &[&str]) -> Result<()> {
        self.start_query(sql, parameters.iter().copied().map(Some), write_text)
    }

    /// Queues a prepared statement that returns no rows, without waiting for its result. `write`
    /// encodes each parameter. If the server rejects the statement, the error comes with the result
    /// of the next query sent by `start_query`.
    pub(crate) fn queue<T>(
        &mut self,
        sql: &str,
        parameters: impl IntoIterator<Item = T>,
        write: impl FnMut(T, &mut BytesMut) -> IsNull,
    ) -> Result<()> {
        if !self.prepared.contains_key(sql) {
            self.prepare(sql)?;
        }

        let out = &mut self.socket.output;
        bind(
            self.prepared.get(sql).map_or("", String::as_str),
            parameters,
            write,
            out,
        )?;
        frontend::execute("", 0, out)?;
        if out.len() >= SEND_BYTES {
            self.socket.flush_output()
        } else {
            Ok(())
        }
    }

    /// Queues the protocol messages that prepare the statement `sql`. If the connection reuses
    /// prepared statements, it is named and cached; otherwise it is unnamed.
    fn prepare(&mut self, sql: &str) -> Result<()> {
        if self.prepared.len() == PREPARED_MAX {
            self.prepared
                .drain()
                .try_for_each(|(_, name)| frontend::close(b'S', &name, &mut self.socket.output))?;
        }

        // The clients of a pooler share sessions, so a name must never stand for two texts.
        let name = if self.keeps_statements {
            format!("ottla_{}", hex::encode(Md5::digest(sql)))
        } else {
            String::new()
        };
        frontend::close(b'S', &name, &mut self.socket.output)?;
        frontend::parse(&name, sql, [], &mut self.socket.output)?;
        if self.keeps_statements {
            self.prepared.insert(sql.to_owned(), name);
        }
        Ok(())
    }

    /// Waits for the next result row of the query already sent to PostgreSQL. Returns `None` once
    /// the query has finished.
    pub(crate) fn next_row(&mut self) -> Result<Option<Row>> {
        let mut failure = None;
        loop {
            match self.socket.receive() {
                Ok(Message::DataRow(row)) => return Ok(Some(Row(row))),
                Ok(Message::RowDescription(description)) => {
                    let columns = description.fields().map(|field| {
                        let name = field.name().to_owned();
                        Ok(Column {
                            name,
                            type_oid: field.type_oid(),
                            modifier: field.type_modifier(),
                        })
                    });
                    self.columns = columns.collect()?;
                }
                Ok(Message::ErrorResponse(error)) => {
                    // The server has skipped the later statements, and a table may have changed.
                    self.prepared.clear();
                    self.keeps_statements &=
                        failure.insert(server_error(&error)).code != NO_SUCH_STATEMENT;
                }
                Ok(Message::CommandComplete(done)) => {
                    self.missed_updates += u64::from(done.tag()? == "UPDATE 0");
                }
                Ok(Message::ReadyForQuery(_)) => return failure.map_or(Ok(None), Err),
                Ok(_) => {}
                // A server says why it closes a connection.
                Err(lost) => {
                    return Err(DatabaseError::new(
                        Cause::Transient,
                        failure.unwrap_or(lost),
                    ));
                }
            }
        }
    }

    /// Returns the result columns of the query whose rows are being read.
    pub(crate) fn columns(&self) -> &[Column] {
        &self.columns
    }

    /// Sends a `START_REPLICATION` command without waiting for the response. If the server refuses
    /// it, `next_copy_data` returns the error.
    pub(crate) fn start_replication(&mut self, command: &str) -> Result<()> {
        frontend::query(command, &mut self.socket.output)?;
        self.socket.flush_output()
    }

    /// Returns the next message of PostgreSQL's replication stream, or `None` if none arrives
    /// within `wait`.
    pub(crate) fn next_copy_data(&mut self, wait: Duration) -> Result<Option<Bytes>> {
        loop {
            match self.socket.receive_within(wait)? {
                None => return Ok(None),
                Some(Message::CopyData(data)) => return Ok(Some(data.into_bytes())),
                Some(Message::ErrorResponse(error)) => return Err(server_error(&error)),
                Some(Message::CopyDone | Message::CommandComplete(_)) => {
                    return Err(DatabaseError::new(
                        Cause::Transient,
                        "the server has ended the replication",
                    ));
                }
                Some(_) => {}
            }
        }
    }

    /// Sends a `CopyData` message, such as a status update, on the replication stream.
    pub(crate) fn send_copy_data(&mut self, data: &[u8]) -> Result<()> {
        frontend::CopyData::new(data)?.write(&mut self.socket.output);
        self.socket.flush_output()
    }
}

/// Appends to `out` the messages that parse, bind, describe and execute an unnamed statement.
fn execute<T>(
    sql: &str,
    parameters: impl IntoIterator<Item = T>,
    write: impl FnMut(T, &mut BytesMut) -> IsNull,
    out: &mut BytesMut,
) -> io::Result<()> {
    frontend::parse("", sql, [], out)?;
    bind("", parameters, write, out)?;
    frontend::describe(b'P', "", out)?;
    frontend::execute("", 0, out)
}

/// Appends a query parameter's text to `out`, and returns whether the parameter is NULL.
fn write_text(text: Option<&str>, out: &mut BytesMut) -> IsNull {
    out.extend_from_slice(text.unwrap_or_default().as_bytes());
    if text.is_some() {
        IsNull::No
    } else {
        IsNull::Yes
    }
}

/// Appends to `out` a Bind message for the prepared `statement`, with each parameter encoded by
/// `write`.
fn bind<T>(
    statement: &str,
    parameters: impl IntoIterator<Item = T>,
    mut write: impl FnMut(T, &mut BytesMut) -> IsNull,
    out: &mut BytesMut,
) -> io::Result<()> {
    let bound = frontend::bind(
        "",
        statement,
        [],
        parameters,
        |value, out| Ok(write(value, out)),
        [],
        out,
    );
    bound.map_err(|error| match error {
        BindError::Conversion(error) => io::Error::other(error),
        BindError::Serialization(error) => error,
    })
}

/// Converts PostgreSQL's ErrorResponse to an error with its message, detail and hint, classified by
/// its SQLSTATE.
fn server_error(error: &ErrorResponseBody) -> DatabaseError {
    let field = |wanted| {
        let found = error
            .fields()
            .find(|field| Ok(field.type_() == wanted))
            .ok()
            .flatten();
        found.map(|field| String::from_utf8_lossy(field.value_bytes()).into_owned())
    };
    let sentences: Vec<String> = b"MDH".iter().copied().filter_map(field).collect();
    let state = field(b'C').unwrap_or_default();
    let mut error = DatabaseError::from_sqlstate(&state, sentences.join("; "));

    // A lock or a slot is held by another session, or the server is now a standby.
    if matches!(state.as_str(), "55P03" | "55006" | "25006") {
        error.cause = Cause::Transient;
    }
    error
}

/// Builds the error for a response that PostgreSQL would not give.
pub(crate) fn unexpected_response() -> DatabaseError {
    DatabaseError::new(
        Cause::Other,
        "the server does not answer as PostgreSQL does",
    )
}
