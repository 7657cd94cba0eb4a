//! The driver of MySQL and MariaDB, on `mysql_async`.

use std::path::PathBuf;
use std::time::Duration;

use mysql_async::consts::{ColumnFlags, ColumnType};
use mysql_async::prelude::Queryable;
use mysql_async::{ClientIdentity, Column, Conn, DriverError, OptsBuilder, Params, SslOpts, Value};
use ottla_connect_api::Context;
use tokio::runtime::Runtime;

use super::driver::{Cell, Driver, PreparedColumn, ResultColumn, RowHandler, SqlType};
use super::url::ServerUrl;
use crate::database::{Cause, DatabaseError, KEEPALIVE_IDLE, Result, Root, Tls, TlsMode};
use crate::waiting::{block_unless_stopped, runtime};

/// The statements that stay prepared on one connection. All clients of a server share 16,382.
const PREPARED_MAX: usize = 128;
const BINARY_CHARACTER_SET: u16 = 63;
/// The server waits for a reader whose brokers lag behind. MySQL 8 would cache a table's
/// `update_time` for a day; other servers skip the comment with that version.
const SESSION: &str = "SET NAMES utf8mb4, SESSION net_write_timeout = 3600, SESSION autocommit = 1 \
                       /*!80003 , SESSION information_schema_stats_expiry = 0 */";
/// A value that does not fit is an error in every engine, since a key that is cut or clamped is
/// that of another row. So this follows the user's `sessionVariables`.
const STRICT: &str =
    "SET SESSION sql_mode = CONCAT_WS(',', NULLIF(@@sql_mode, ''), 'STRICT_ALL_TABLES')";

/// Makes the present UTC offset the session's zone, so that no hour occurs twice. The zone is kept
/// in `@ottla_zone`, and the offset's seconds in `@ottla_offset`.
pub(super) const FIX_ZONE: &str = "SET @ottla_zone = @@session.time_zone, \
    @ottla_offset = TIMESTAMPDIFF(SECOND, UTC_TIMESTAMP(), NOW()), \
    time_zone = CONCAT(IF(NOW() < UTC_TIMESTAMP(), '', '+'), \
    TIME_FORMAT(TIMEDIFF(NOW(), UTC_TIMESTAMP()), '%H:%i'))";
/// Undoes [`FIX_ZONE`].
pub(super) const RESTORE_ZONE: &str = "SET time_zone = @ottla_zone";
/// Undoes a statement that has kept the session's `sql_mode` in `@ottla_mode`.
pub(super) const RESTORE_MODE: &str = "SET SESSION sql_mode = @ottla_mode";

/// A blocking connection to MySQL or MariaDB, built on `mysql_async`.
pub(super) struct MySql {
    /// Taken when it is closed.
    connection: Option<Conn>,
    runtime: Runtime,
    context: Context,
    zero_dates_are_null: bool,
    missed_updates: u64,
}

impl MySql {
    /// Opens a connection to the MySQL server at `url`.
    pub(super) fn connect(url: &ServerUrl, context: &Context) -> Result<Self> {
        let server = &url.server;
        let parameters = &url.parameters;
        let runtime = runtime()?;
        let variables = parameters
            .get("sessionVariables")
            .map(|variables| format!("SET {variables}"));
        let mut statements = vec![SESSION.to_owned()];
        statements.extend(variables);
        statements.push(STRICT.to_owned());

        let options = OptsBuilder::default()
            .user(Some(&server.user))
            .pass(Some(&server.password))
            .db_name(Some(&server.database).filter(|name| !name.is_empty()))
            .init(statements)
            .stmt_cache_size(PREPARED_MAX)
            .tcp_keepalive(Some(KEEPALIVE_IDLE))
            .client_found_rows(true)
            .prefer_socket(false);
        let connection = server.connect(|host, port| {
            let connecting = log_in(
                options.clone().ip_or_hostname(host).tcp_port(port),
                &server.security.tls,
            );
            let timed = async { tokio::time::timeout(server.connect_timeout, connecting).await };
            let late =
                |_| DatabaseError::new(Cause::Transient, "the server has not answered in time");
            Ok(block_unless_stopped(&runtime, context, timed)
                .ok_or_else(DatabaseError::stopped)?
                .map_err(late)??)
        })?;

        Ok(Self {
            connection: Some(connection),
            runtime,
            context: context.clone(),
            zero_dates_are_null: ["convertToNull", "CONVERT_TO_NULL"]
                .iter()
                .any(|value| parameters.is("zeroDateTimeBehavior", value)),
            missed_updates: 0,
        })
    }

    /// Runs an asynchronous call on the connection, blocking until it ends or the task is stopped.
    fn call(&mut self, call: impl AsyncFnOnce(&mut Conn) -> mysql_async::Result<()>) -> Result<()> {
        let ended = self.connection.as_mut().and_then(|connection| {
            block_unless_stopped(&self.runtime, &self.context, call(connection))
        });
        Ok(ended.ok_or_else(DatabaseError::stopped)??)
    }
}

/// Connects and logs in to MySQL with these TLS settings. In `Prefer` mode, retries without TLS if
/// the server lacks it or an I/O error occurs.
async fn log_in(options: OptsBuilder, tls: &Tls) -> mysql_async::Result<Conn> {
    let file = |path: &String| PathBuf::from(path).into();
    let root = tls.root.as_ref().map(|root| match root {
        Root::File(path) => file(path),
        Root::Pem(text) => text.clone().into_bytes().into(),
    });
    let identity = tls.certificate.as_ref().zip(tls.key.as_ref());
    let encrypted = SslOpts::default()
        .with_root_certs(Vec::from_iter(root))
        .with_disable_built_in_roots(tls.root.is_some())
        .with_client_identity(
            identity.map(|(certificate, key)| ClientIdentity::new(file(certificate), file(key))),
        )
        .with_danger_accept_invalid_certs(tls.mode < TlsMode::VerifyCa)
        .with_danger_skip_domain_validation(tls.mode < TlsMode::VerifyFull);

    match Conn::new(
        options
            .clone()
            .ssl_opts((tls.mode != TlsMode::Disable).then(|| encrypted.clone())),
    )
    .await
    {
        Err(
            mysql_async::Error::Driver(DriverError::NoClientSslFlagFromServer)
            | mysql_async::Error::Io(_),
        ) if tls.mode == TlsMode::Prefer => Conn::new(options).await,
        // `mysql_async` takes no verifier of ours, and skips the host's check only if the error's
        // text has this word. rustls no longer prints it, but does print the host. The chain is
        // still verified. The real host is tried first, since a proxy may route by it.
        Err(error) if tls.mode == TlsMode::VerifyCa && is_for_other_host(&error) => {
            let renamed = encrypted.with_danger_tls_hostname_override(Some("NotValidForName"));
            Conn::new(options.ssl_opts(renamed)).await
        }
        other => other,
    }
}

/// Tells whether the server's certificate is trusted, but does not name the host.
fn is_for_other_host(error: &mysql_async::Error) -> bool {
    let mysql_async::Error::Io(mysql_async::IoError::Io(error)) = error else {
        return false;
    };
    matches!(
        error.get_ref().and_then(|cause| cause.downcast_ref()),
        Some(rustls::Error::InvalidCertificate(
            rustls::CertificateError::NotValidForNameContext { .. }
        ))
    )
}

impl Driver for MySql {
    fn run(&mut self, sql: &str) -> Result<()> {
        self.call(async |connection| connection.query_drop(sql).await)
    }

    fn write(&mut self, sql: &str, parameters: &mut dyn Iterator<Item = &Cell<'_>>) -> Result<()> {
        self.call(async |connection| connection.exec_drop(sql, params(parameters)).await)?;
        self.missed_updates += u64::from(
            sql.starts_with("UPDATE")
                && self
                    .connection
                    .as_ref()
                    .is_some_and(|connection| connection.affected_rows() == 0),
        );
        Ok(())
    }

    fn describe(&mut self, sql: &str) -> Result<Vec<PreparedColumn>> {
        let mut columns = Vec::new();
        self.call(async |connection| {
            let statement = connection.prep(sql).await?;
            columns.extend(statement.columns().iter().map(|column| PreparedColumn {
                name: column.name_str().into_owned(),
                is_instant: column.column_type() == ColumnType::MYSQL_TYPE_TIMESTAMP,
            }));
            // A cached statement would keep these columns when a table is altered.
            connection.close(statement).await
        })?;
        Ok(columns)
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
        let zero_dates_are_null = self.zero_dates_are_null;
        self.call(async |connection| {
            let mut result = connection.exec_iter(sql, params(parameters)).await?;
            let result_column = |column: &Column| {
                let kind = sql_type(column);
                let adds_nulls =
                    zero_dates_are_null && matches!(kind, SqlType::Date | SqlType::Timestamp);
                ResultColumn {
                    name: column.name_str().into_owned(),
                    kind,
                    adds_nulls,
                }
            };
            let columns: Vec<_> = result.columns_ref().iter().map(result_column).collect();

            while let Some(row) = result.next().await? {
                let cells: Vec<_> = row
                    .unwrap()
                    .into_iter()
                    .zip(&columns)
                    .map(|(value, column)| read_cell(value, column))
                    .collect();
                if each(&columns, &cells).is_break() {
                    break;
                }
            }
            Ok(())
        })
    }
}

impl Drop for MySql {
    /// Spares the server's log a line about a lost client.
    fn drop(&mut self) {
        if let Some(connection) = self.connection.take() {
            let _ = self.runtime.block_on(async {
                tokio::time::timeout(Duration::from_millis(100), connection.disconnect()).await
            });
        }
    }
}

/// Converts column values to the positional parameters of a MySQL statement.
fn params<'a, 'b: 'a>(cells: impl IntoIterator<Item = &'a Cell<'b>>) -> Params {
    let value = |cell: &Cell<'_>| match cell {
        Cell::Null => Value::NULL,
        Cell::Integer(number) => Value::Int(*number),
        Cell::Float(number) => Value::Double(*number),
        Cell::Text(text) => Value::Bytes(text.as_bytes().to_vec()),
        Cell::Bytes(bytes) => Value::Bytes(bytes.to_vec()),
    };
    cells.into_iter().map(value).collect::<Vec<_>>().into()
}

/// Converts a value from a MySQL result row to the database-independent `Cell`. Dates and times
/// become text.
fn read_cell(value: Value, column: &ResultColumn) -> Cell<'static> {
    let text = |text: String| Cell::Text(text.into());
    match (value, column.kind) {
        (Value::NULL, _) => Cell::Null,
        (Value::Date(0, 0, 0, ..) | Value::Int(0) | Value::UInt(0), _) if column.adds_nulls => {
            Cell::Null
        }
        (Value::Int(year), SqlType::Date) => text(format!("{year}-01-01")),
        (Value::Int(number), _) => Cell::Integer(number),
        (Value::UInt(number), _) => number
            .try_into()
            .map_or_else(|_| text(number.to_string()), Cell::Integer),
        (Value::Float(number), _) => Cell::Float(number.into()),
        (Value::Double(number), _) => Cell::Float(number),
        (Value::Bytes(bits), SqlType::Int8 | SqlType::Int16) => {
            Cell::Integer(bits.last().map_or(0, |byte| (*byte).into()))
        }
        (Value::Bytes(bytes), _) => Cell::Bytes(bytes.into()),
        (Value::Date(year, month, day, hour, minute, second, micros), _) => text(format!(
            "{year:04}-{month:02}-{day:02} {hour:02}:{minute:02}:{second:02}.{micros:06}"
        )),
        (Value::Time(is_negative, days, hour, minute, second, micros), _) => {
            let sign = if is_negative { "-" } else { "" };
            let hours = u64::from(days) * 24 + u64::from(hour);
            text(format!(
                "{sign}{hours:02}:{minute:02}:{second:02}.{micros:06}"
            ))
        }
    }
}

/// Returns the type that Connector/J reports, or the next wider one for an unsigned column.
fn sql_type(column: &Column) -> SqlType {
    let is_unsigned = column.flags().contains(ColumnFlags::UNSIGNED_FLAG);
    let length = column.column_length();
    match column.column_type() {
        ColumnType::MYSQL_TYPE_TINY if !is_unsigned => SqlType::Int8,
        ColumnType::MYSQL_TYPE_BIT if length < 8 => SqlType::Int8,
        ColumnType::MYSQL_TYPE_BIT if length == 8 => SqlType::Int16,
        ColumnType::MYSQL_TYPE_TINY => SqlType::Int16,
        ColumnType::MYSQL_TYPE_SHORT if !is_unsigned => SqlType::Int16,
        ColumnType::MYSQL_TYPE_SHORT => SqlType::Int32,
        ColumnType::MYSQL_TYPE_INT24 | ColumnType::MYSQL_TYPE_LONG if !is_unsigned => {
            SqlType::Int32
        }
        ColumnType::MYSQL_TYPE_INT24
        | ColumnType::MYSQL_TYPE_LONG
        | ColumnType::MYSQL_TYPE_LONGLONG => SqlType::Int64,
        ColumnType::MYSQL_TYPE_FLOAT => SqlType::Float32,
        ColumnType::MYSQL_TYPE_DOUBLE => SqlType::Float64,
        ColumnType::MYSQL_TYPE_DECIMAL | ColumnType::MYSQL_TYPE_NEWDECIMAL => {
            // The length counts the sign and the point.
            let scale = i32::from(column.decimals());
            SqlType::Decimal(
                length.min(100) as i32 - i32::from(scale > 0) - i32::from(!is_unsigned),
                scale,
            )
        }
        ColumnType::MYSQL_TYPE_DATE | ColumnType::MYSQL_TYPE_YEAR => SqlType::Date,
        ColumnType::MYSQL_TYPE_TIME => SqlType::Time,
        ColumnType::MYSQL_TYPE_DATETIME | ColumnType::MYSQL_TYPE_TIMESTAMP => SqlType::Timestamp,
        ColumnType::MYSQL_TYPE_JSON => SqlType::Text,
        _ if column.character_set() == BINARY_CHARACTER_SET => SqlType::Bytes,
        _ => SqlType::Text,
    }
}

impl From<mysql_async::Error> for DatabaseError {
    fn from(error: mysql_async::Error) -> Self {
        let mysql_async::Error::Server(error) = error else {
            let is_too_large = matches!(
                error,
                mysql_async::Error::Driver(DriverError::PacketTooLarge)
            );
            return Self::new(
                if is_too_large {
                    Cause::Other
                } else {
                    Cause::Transient
                },
                error,
            );
        };

        let mut judged = Self::from_sqlstate(
            &error.state,
            format_args!("{}; error {}", error.message, error.code),
        );
        judged.code = error.code.to_string();
        match error.code {
            // A lock was not given in time, the server is read-only, or the session was ended.
            1205 | 1290 | 1317 | 1927 | 4031 => judged.cause = Cause::Transient,
            code if is_bad_data(code) => judged.cause = Cause::Data,
            _ => {}
        }
        judged
    }
}

/// Tells whether an error refuses one record, although its SQLSTATE does not say so. The numbers
/// are those of MySQL's `share/messages_to_clients.txt`, and 1977 is MariaDB's.
fn is_bad_data(code: u16) -> bool {
    matches!(
        code,
        // A name or a default that cannot be one.
        1059 | 1060 | 1067 | 1103 | 1166
        // A value that is missing, cut or of another type.
        | 1265 | 1299 | 1364 | 1366 | 1411 | 1423 | 1525
        // A character that the column's character set lacks.
        | 1267 | 1270 | 1271 | 1300 | 1977 | 3854 | 3988
        // A row or a value that is too large.
        | 1118 | 1301 | 1713
        // A failed check of a table, a view or a JSON schema.
        | 1369 | 3819 | 3934
        // A row for which there is no partition.
        | 1526 | 1748
        // A value that a functional or multi-valued index cannot hold.
        | 3751 | 3905 | 3906 | 3908
        // Invalid JSON, geometries and vectors.
        | 3069..=3072 | 3142 | 3033 | 3055 | 3643 | 6136..=6138
    )
}
