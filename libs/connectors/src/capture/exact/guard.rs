//! The event triggers that keep a capture from making updates fail.
//!
//! No identity is safe by itself. With a key as its identity, a published table refuses updates
//! once a migration drops the key. With `FULL`, it refuses them once any publication leaves a
//! column out. Only a trigger can change the identity in the same transaction, and while no task
//! runs. A second trigger stops publishing a table that is left without an identity.
//!
//! `DROP INDEX CONCURRENTLY` commits the loss of an identity before that trigger fires, and allows
//! no write before it. So a third trigger refuses the statement for such an index.

use super::publishing::{GENERATED_VERSION, LOCK_TIMEOUT_MS};
use crate::database::Result;
use crate::postgres::Connection;

/// The name of the first trigger and of the functions' schema, which a database's captures share.
pub(super) const NAME: &str = "_ottla_guard_v1";
/// The first release whose publications have column lists.
const COLUMN_LISTS_VERSION: u32 = 150_000;
const BODY: &str = include_str!("guard.sql");
const UNPUBLISH_BODY: &str = include_str!("unpublish.sql");
const KEEP_INDEX_BODY: &str = include_str!("keep_index.sql");
/// The second and third triggers concern only the publications that have this comment.
pub(super) const PUBLICATION_COMMENT: &str = "ottla capture";

/// Tells whether any of Ottla's event triggers is installed in the PostgreSQL database. The
/// triggers keep `UPDATE` working on a captured table when a schema change breaks its replica
/// identity.
pub(super) fn triggers_exist(connection: &mut Connection) -> Result<bool> {
    let sql = "SELECT FROM pg_event_trigger WHERE starts_with(evtname, $1)";
    Ok(!connection.rows::<0>(sql, &[NAME])?.is_empty())
}

/// Returns the statement that creates the triggers, unless they exist.
///
/// The first function runs with its caller's permissions. The second runs with its creator's, since
/// a table's owner may not alter the publication. The statement fails as a whole if the schema
/// exists, so no trigger calls a function that another user has put there.
pub(super) fn create_triggers_sql(connection: &mut Connection) -> Result<Option<String>> {
    if triggers_exist(connection)? {
        return Ok(None);
    }
    let version = connection.version()?;
    let mut triggers = Vec::new();
    if version >= COLUMN_LISTS_VERSION {
        // A new generated column may be one that a publication leaves out.
        let of_tables = if version >= GENERATED_VERSION { ", 'ALTER TABLE'" } else { "" };
        let event =
            format!("ddl_command_end WHEN TAG IN ('CREATE PUBLICATION', 'ALTER PUBLICATION'{of_tables})");
        triggers.push(trigger_sql(NAME, &event, "SECURITY INVOKER", BODY));
    }
    // Triggers fire in the order of their names.
    let options = format!("SECURITY DEFINER SET lock_timeout = {LOCK_TIMEOUT_MS}");
    triggers.push(trigger_sql(&format!("{NAME}_unpublish"), "ddl_command_end", &options, UNPUBLISH_BODY));
    let event = "ddl_command_start WHEN TAG IN ('DROP INDEX')";
    triggers.push(trigger_sql(&format!("{NAME}_keep_index"), event, "SECURITY INVOKER", KEEP_INDEX_BODY));
    Ok(Some(format!("DO $guard$ BEGIN CREATE SCHEMA {NAME}; {} END $guard$;", triggers.join(" "))))
}

/// Returns the SQL, on one line, that creates an event trigger and its PL/pgSQL function.
fn trigger_sql(name: &str, event: &str, options: &str, body: &str) -> String {
    let body = Vec::from_iter(body.lines().map(str::trim).filter(|line| !line.starts_with("--"))).join(" ");
    format!(
        "CREATE FUNCTION {NAME}.{name}() RETURNS event_trigger LANGUAGE plpgsql {options} \
         SET search_path = pg_catalog, pg_temp SET jit = off AS $${body}$$; \
         CREATE EVENT TRIGGER {name} ON {event} EXECUTE FUNCTION {NAME}.{name}(); \
         ALTER EVENT TRIGGER {name} ENABLE ALWAYS;"
    )
}

/// Sets the PostgreSQL `REPLICA IDENTITY` that each published table needs. Ottla's event trigger
/// normally does this; this function runs the same code after a change that did not fire the
/// trigger.
pub(super) fn adjust_replica_identities(connection: &mut Connection) -> Result<()> {
    connection.command(&format!(
        "SET LOCAL lock_timeout = {LOCK_TIMEOUT_MS}; SET LOCAL search_path = pg_catalog, pg_temp; \
         SET LOCAL jit = off; DO $${BODY}$$"
    ))?;
    Ok(())
}
