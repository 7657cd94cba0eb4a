//! The publication and the replication slot, which change capture sets up on the server.

use std::collections::BTreeSet;

use ottla_connect_api::{Context, Error, Result};
use postgres_protocol::escape::escape_identifier;

use super::catalogue::{self, CapturedTable};
use super::events::now_nanos;
use super::pgoutput::parse_lsn;
use super::settings::Settings;
use crate::postgres::{Connection, unexpected};

const AUTOCREATE: &str = "publication.autocreate.mode";

/// A connection for SQL.
pub(super) fn connect(settings: &Settings, context: &Context) -> Result<Connection> {
    let mut connection = open(settings, &[], context)?;
    if let Some(statements) = settings.config.optional("database.initial.statements") {
        // Debezium splits at semicolons, so one that belongs to a statement is doubled.
        connection.command(&statements.replace(";;", ";"))?;
    }
    Ok(connection)
}

pub(super) fn connect_for_replication(settings: &Settings, context: &Context) -> Result<Connection> {
    open(settings, &[("replication", "database")], context)
}

fn open(settings: &Settings, parameters: &[(&str, &str)], context: &Context) -> Result<Connection> {
    let server = &settings.server;
    let connection = server.connect(|host, port| Connection::open(server, (host, port), parameters, context));
    connection.map_err(|error| error.at_login("database.hostname", "database.password"))
}

/// Fails unless the server lets this user stream its changes.
pub(super) fn check_server(
    connection: &mut Connection,
    settings: &Settings,
    context: &Context,
) -> Result<()> {
    if connection.command("SHOW wal_level")? != [["logical"]] {
        let advice = "Run ALTER SYSTEM SET wal_level = logical, and restart it.";
        return Err(Error::failed(format!("The server's wal_level is not logical. {advice}"))
            .with_key("database.hostname"));
    }
    connect_for_replication(settings, context).map(drop).map_err(|error| error.with_key("database.user"))
}

/// It must exist before the slot does: the server reads it as it was at each change.
pub(super) fn prepare_publication(connection: &mut Connection, settings: &Settings) -> Result<()> {
    let (config, tables) = (&settings.config, catalogue::captured_tables(connection, settings)?);
    let (name, mode) = (config.string("publication.name"), config.string(AUTOCREATE));
    let found =
        connection.rows("SELECT oid, puballtables FROM pg_publication WHERE pubname = $1", &[name])?.pop();
    let published: Vec<&CapturedTable> = tables.iter().filter(|table| table.is_logged).collect();
    let list = published.iter().map(|table| table.quoted()).collect::<Vec<_>>().join(", ");
    let options = if config.boolean("publish.via.partition.root") {
        " WITH (publish_via_partition_root = true)"
    } else {
        ""
    };
    let quoted = escape_identifier(name);
    let statement = match (mode, found) {
        ("disabled", None) => {
            return Err(Error::failed(format!("The publication {name} does not exist.")).with_key(AUTOCREATE));
        }
        ("filtered", _) if published.is_empty() => {
            return Err(Error::failed("No table is there to be published.").with_key("table.include.list"));
        }
        ("filtered", Some([oid, all])) if all == "f" && !has_exactly(connection, &oid, &published)? => {
            Some(format!("ALTER PUBLICATION {quoted} SET TABLE {list}"))
        }
        (_, Some(_)) => None,
        ("filtered", None) => Some(format!("CREATE PUBLICATION {quoted} FOR TABLE {list}{options}")),
        ("no_tables", None) => Some(format!("CREATE PUBLICATION {quoted}{options}")),
        (_, None) => Some(format!("CREATE PUBLICATION {quoted} FOR ALL TABLES{options}")),
    };
    if let Some(statement) = statement {
        let failed = |error| {
            Error::failed(format!("Cannot set up the publication {name}: {error}")).with_key(AUTOCREATE)
        };
        connection.command(&statement).map_err(failed)?;
    }
    let members = connection
        .rows::<2>("SELECT schemaname, tablename FROM pg_publication_tables WHERE pubname = $1", &[name])?;
    if !members.iter().any(|[schema, table]| settings.captures(schema, table)) {
        tracing::warn!("the publication {name} has none of the captured tables yet, so no change will come");
    }
    tables.iter().try_for_each(|table| set_identity(connection, table, settings))
}

fn has_exactly(connection: &mut Connection, publication: &str, tables: &[&CapturedTable]) -> Result<bool> {
    let members =
        connection.rows::<1>("SELECT prrelid FROM pg_publication_rel WHERE prpubid = $1", &[publication])?;
    Ok(BTreeSet::from_iter(members.into_flattened())
        == tables.iter().map(|table| table.oid.to_string()).collect())
}

fn set_identity(connection: &mut Connection, table: &CapturedTable, settings: &Settings) -> Result<()> {
    let Some((_, identity)) =
        settings.identities.iter().find(|(tables, _)| tables.matches(&table.full_name()))
    else {
        return Ok(());
    };
    // The change locks the table, so it is made only if it is one. `f` stands for FULL.
    let current = connection
        .rows::<1>("SELECT relreplident FROM pg_class WHERE oid = $1", &[&table.oid.to_string()])?;
    if !identity.to_ascii_lowercase().starts_with(&current.into_flattened().concat()) {
        connection.command(&format!("ALTER TABLE {} REPLICA IDENTITY {identity}", table.quoted()))?;
    }
    Ok(())
}

pub(super) struct Slot {
    /// The server has the log from here on; `None` if it has given the slot up.
    pub(super) kept_from: Option<u64>,
    pub(super) confirmed: u64,
}

pub(super) fn find(connection: &mut Connection, settings: &Settings) -> Result<Option<Slot>> {
    let name = settings.config.string("slot.name");
    let sql = "SELECT plugin, database, restart_lsn, confirmed_flush_lsn FROM pg_replication_slots \
               WHERE slot_name = $1";
    let Some([plugin, database, restart, confirmed]) = connection.rows(sql, &[name])?.pop() else {
        return Ok(None);
    };
    if plugin != "pgoutput" || database != settings.server.database {
        let message = format!(
            "The slot {name} is for the plugin {plugin:?} and the database {database:?}. Name another."
        );
        return Err(Error::setting("slot.name", message));
    }
    // A slot has no position while its creation waits for open transactions.
    let confirmed = parse_lsn(&confirmed)
        .ok_or_else(|| Error::retriable(format!("The slot {name} is being created.")))?;
    Ok(Some(Slot { kept_from: parse_lsn(&restart), confirmed }))
}

/// A point of the log, and the snapshot of the database at it. The snapshot can be imported while
/// the connection is open and idle.
pub(super) struct Point {
    pub(super) lsn: u64,
    pub(super) snapshot: String,
    _connection: Connection,
}

/// Creates the connector's slot, or else one that ends with the point.
pub(super) fn create(is_temporary: bool, settings: &Settings, context: &Context) -> Result<Point> {
    let mut connection = connect_for_replication(settings, context)?;
    let slot = match is_temporary {
        true => format!("ottla_snapshot_{} TEMPORARY", now_nanos()),
        false => escape_identifier(settings.config.string("slot.name")),
    };
    let created =
        connection.command(&format!("CREATE_REPLICATION_SLOT {slot} LOGICAL pgoutput EXPORT_SNAPSHOT"));
    let row =
        created.map_err(|error| error.within("Cannot create a replication slot"))?.pop().unwrap_or_default();
    let [_, lsn, snapshot, _] = row.try_into().map_err(|_| unexpected())?;
    Ok(Point { lsn: parse_lsn(&lsn).ok_or_else(unexpected)?, snapshot, _connection: connection })
}

/// Waits until no stream uses the slot.
pub(super) fn remove(settings: &Settings, context: &Context) -> Result<()> {
    let slot = escape_identifier(settings.config.string("slot.name"));
    connect_for_replication(settings, context)?.command(&format!("DROP_REPLICATION_SLOT {slot} WAIT"))?;
    Ok(())
}
