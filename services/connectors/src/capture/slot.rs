//! The connections to the server, and the replication slot on it.

use std::time::{Duration, Instant};

use ottla_connect_api::{Error, Result};
use postgres_protocol::escape::escape_identifier;

use super::events::now_nanos;
use super::pgoutput::parse_lsn;
use super::settings::Settings;
use crate::postgres::{Connection, unexpected_response};

/// The subject of the warning that the slot has lost changes.
pub(super) const LOSS_WARNING: &str = "slot";
/// The condition that the row `slot` of `pg_replication_slots` is invalidated. Only the removal of
/// its WAL clears `restart_lsn`; an idle timeout or a standby's conflict does not. `wal_status` is
/// read through JSON, since PostgreSQL has that column only from version 13 on.
pub(super) const IS_LOST: &str =
    "(restart_lsn IS NULL OR to_jsonb(slot) ->> 'wal_status' IS NOT DISTINCT FROM 'lost')";
const RELEASE_WAIT_MAX: Duration = Duration::from_secs(5);
const RELEASE_CHECK_INTERVAL: Duration = Duration::from_millis(20);

/// Opens an ordinary SQL connection to the source database, with `row_security` off and a
/// restricted search path, and runs `database.initial.statements`.
pub(super) fn connect(settings: &Settings) -> Result<Connection> {
    let mut connection = open(settings, &[])?;
    let key = "database.trust.search.path";
    connection.trusts_search_path = settings
        .config
        .originals()
        .get(key)
        .map(|_| settings.config.boolean(key));

    // A table with row-level security then fails, instead of giving some of its rows.
    connection.command("SET row_security = off")?;
    if let Some(statements) = settings.config.optional("database.initial.statements") {
        connection.refuse_open_schemas()?;
        // Debezium splits at semicolons, so one that belongs to a statement is doubled.
        connection.command(&statements.replace(";;", ";"))?;
    }
    connection.restrict_search_path()?;
    Ok(connection)
}

/// Opens a connection to the source PostgreSQL database in logical replication mode.
pub(super) fn connect_for_replication(settings: &Settings) -> Result<Connection> {
    open(settings, &[("replication", "database")])
}

/// Connects and logs in to the source database, with these extra start-up parameters.
fn open(settings: &Settings, parameters: &[(&str, &str)]) -> Result<Connection> {
    let server = &settings.server;
    let connection = server
        .connect(|host, port| Connection::open(server, host, port, parameters, &settings.context));
    connection
        .map_err(|error| error.into_connection_error("database.hostname", "database.password"))
}

/// Fails unless the server lets this user stream its changes.
pub(super) fn check_server(connection: &mut Connection, settings: &Settings) -> Result<()> {
    if connection.command("SHOW wal_level")? != [["logical"]] {
        let advice = "Run ALTER SYSTEM SET wal_level = logical, and restart it.";
        return Err(
            Error::failed(format!("The server's wal_level is not logical. {advice}"))
                .with_key("database.hostname"),
        );
    }
    connect_for_replication(settings)
        .map(drop)
        .map_err(|error| error.with_key("database.user"))
}

/// The state of a PostgreSQL replication slot.
pub(super) struct Slot {
    /// The server has invalidated the slot, which can only be dropped now.
    pub(super) is_lost: bool,
    pub(super) confirmed: u64,
}

/// Looks up the configured replication slot; `None` if it does not exist.
pub(super) fn find(connection: &mut Connection, settings: &Settings) -> Result<Option<Slot>> {
    let name = settings.config.string("slot.name");
    let sql = format!(
        "SELECT plugin, database, {IS_LOST}, confirmed_flush_lsn FROM pg_replication_slots slot \
         WHERE slot_name = $1"
    );
    let Some([plugin, database, is_lost, confirmed]) = connection.rows(&sql, &[name])?.pop() else {
        return Ok(None);
    };
    if plugin != "pgoutput" || database != settings.server.database {
        let message = format!(
            "The slot {name} is for the plugin {plugin:?} and the database {database:?}. Name another, \
             or copy it with pg_copy_logical_replication_slot(OLD, NEW, false, 'pgoutput')."
        );
        return Err(Error::setting("slot.name", message));
    }

    // A slot has no position while its creation waits for open transactions.
    let confirmed = parse_lsn(&confirmed)
        .ok_or_else(|| Error::retriable(format!("The slot {name} is being created.")))?;
    Ok(Some(Slot {
        is_lost: is_lost == "t",
        confirmed,
    }))
}

/// The LSN at which a new replication slot starts, with the exported snapshot of the database at
/// that LSN. The snapshot can be imported while the connection is open and idle.
pub(super) struct ConsistentPoint {
    pub(super) lsn: u64,
    pub(super) snapshot: String,
    _connection: Connection,
}

/// Creates the connector's replication slot, or a temporary one that lasts until the result is
/// dropped. Returns its starting LSN and exported snapshot.
pub(super) fn create(is_temporary: bool, settings: &Settings) -> Result<ConsistentPoint> {
    let mut connection = connect_for_replication(settings)?;
    let slot = if is_temporary {
        format!("ottla_snapshot_{} TEMPORARY", now_nanos())
    } else {
        escape_identifier(settings.config.string("slot.name"))
    };
    let fails_over = !is_temporary
        && settings.config.boolean("slot.failover")
        && connection.version()? >= 170_000;
    let options = if fails_over {
        "(SNAPSHOT 'export', FAILOVER)"
    } else {
        "EXPORT_SNAPSHOT"
    };
    let created = connection.command(&format!(
        "CREATE_REPLICATION_SLOT {slot} LOGICAL pgoutput {options}"
    ));
    let row = created
        .map_err(|error| error.within("Cannot create a replication slot"))?
        .pop()
        .unwrap_or_default();

    let [_, lsn, snapshot, _] = row.try_into().map_err(|_| unexpected_response())?;
    Ok(ConsistentPoint {
        lsn: parse_lsn(&lsn).ok_or_else(unexpected_response)?,
        snapshot,
        _connection: connection,
    })
}

/// Tells whether the replication slot `slot.name` exists and is in use by a connection.
pub(super) fn is_active(connection: &mut Connection, settings: &Settings) -> Result<bool> {
    let sql = "SELECT FROM pg_replication_slots WHERE slot_name = $1 AND active";
    Ok(!connection
        .rows::<0>(sql, &[settings.config.string("slot.name")])?
        .is_empty())
}

/// Waits up to `RELEASE_WAIT_MAX` for PostgreSQL to release the replication slot after its stream
/// was closed. Until then the server refuses another stream.
pub(super) fn await_release(connection: &mut Connection, settings: &Settings) -> Result<()> {
    let started = Instant::now();
    while is_active(connection, settings)? && started.elapsed() < RELEASE_WAIT_MAX {
        std::thread::sleep(RELEASE_CHECK_INTERVAL);
    }
    Ok(())
}

/// Drops the connector's PostgreSQL replication slot, waiting until no connection uses it.
pub(super) fn remove(settings: &Settings) -> Result<()> {
    let slot = escape_identifier(settings.config.string("slot.name"));
    connect_for_replication(settings)?.command(&format!("DROP_REPLICATION_SLOT {slot} WAIT"))?;
    Ok(())
}
