//! The event triggers of `--guard`, which keep a capture from making updates fail.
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

/// Tells whether any of Ottla's event triggers is installed in the PostgreSQL database. The
/// triggers keep `UPDATE` working on a captured table when a schema change breaks its replica
/// identity.
pub(super) fn triggers_exist(connection: &mut Connection) -> Result<bool> {
    let sql = "SELECT FROM pg_event_trigger WHERE starts_with(evtname, $1)";
    Ok(!connection.rows::<0>(sql, &[NAME])?.is_empty())
}

/// Returns the statement that creates the triggers or brings them up to date, if that is needed.
///
/// The first function runs with its caller's permissions. The second runs with its creator's, since
/// a table's owner may not alter the publication. The statement fails as a whole if the schema
/// exists, so no trigger calls a function that another user has put there.
pub(super) fn create_triggers_sql(connection: &mut Connection) -> Result<Option<String>> {
    let options = format!("SECURITY DEFINER SET lock_timeout = {LOCK_TIMEOUT_MS}");
    let unpublish = function_sql(&format!("{NAME}_unpublish"), &options, UNPUBLISH_BODY);
    let keep_index = function_sql(
        &format!("{NAME}_keep_index"),
        "SECURITY INVOKER",
        KEEP_INDEX_BODY,
    );

    if triggers_exist(connection)? {
        // The functions of release 0.1.1 pass over a publication that has notes in its comment.
        let sql = "SELECT FROM pg_event_trigger JOIN pg_proc p ON p.oid = evtfoid \
                   WHERE evtname = $1 AND strpos(prosrc, 'starts_with') = 0";
        let is_outdated = !connection
            .rows::<0>(sql, &[&format!("{NAME}_unpublish")])?
            .is_empty();
        return Ok(is_outdated.then(|| format!("{unpublish} {keep_index}")));
    }

    let version = connection.version()?;
    let mut triggers = Vec::new();
    if version >= COLUMN_LISTS_VERSION {
        // A new generated column may be one that a publication leaves out.
        let of_tables = if version >= GENERATED_VERSION {
            ", 'ALTER TABLE'"
        } else {
            ""
        };
        let event = format!(
            "ddl_command_end WHEN TAG IN ('CREATE PUBLICATION', 'ALTER PUBLICATION'{of_tables})"
        );
        triggers.extend([
            function_sql(NAME, "SECURITY INVOKER", BODY),
            trigger_sql(NAME, &event),
        ]);
    }

    // Triggers fire in the order of their names.
    triggers.extend([
        unpublish,
        trigger_sql(&format!("{NAME}_unpublish"), "ddl_command_end"),
    ]);
    let event = "ddl_command_start WHEN TAG IN ('DROP INDEX')";
    triggers.extend([
        keep_index,
        trigger_sql(&format!("{NAME}_keep_index"), event),
    ]);
    Ok(Some(format!(
        "DO $guard$ BEGIN CREATE SCHEMA {NAME}; {} END $guard$;",
        triggers.join(" ")
    )))
}

/// Returns the SQL, on one line, that creates the PL/pgSQL function of an event trigger.
fn function_sql(name: &str, options: &str, body: &str) -> String {
    let body = Vec::from_iter(
        body.lines()
            .map(str::trim)
            .filter(|line| !line.starts_with("--")),
    )
    .join(" ");
    format!(
        "CREATE OR REPLACE FUNCTION {NAME}.{name}() RETURNS event_trigger LANGUAGE plpgsql {options} \
         SET search_path = pg_catalog, pg_temp SET jit = off AS $${body}$$;"
    )
}

/// Returns the SQL that creates an event trigger for the function of the same name.
fn trigger_sql(name: &str, event: &str) -> String {
    format!(
        "CREATE EVENT TRIGGER {name} ON {event} EXECUTE FUNCTION {NAME}.{name}(); \
         ALTER EVENT TRIGGER {name} ENABLE ALWAYS;"
    )
}

/// Returns the statement that drops the triggers.
pub(super) fn drop_triggers_sql() -> String {
    format!("DROP SCHEMA {NAME} CASCADE;")
}

/// Sets the PostgreSQL `REPLICA IDENTITY` that each published table needs. It runs the code of the
/// first trigger, for a database that lacks it and for a change that did not fire it.
pub(super) fn adjust_replica_identities(connection: &mut Connection) -> Result<()> {
    connection.command(&format!(
        "SET LOCAL lock_timeout = {LOCK_TIMEOUT_MS}; SET LOCAL search_path = pg_catalog, pg_temp; \
         SET LOCAL jit = off; DO $${BODY}$$"
    ))?;
    Ok(())
}
