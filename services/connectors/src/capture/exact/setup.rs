//! The decisions and steps of `ottla capture` in the source before its connector starts.

use std::collections::BTreeSet;

use ottla_base::tree::IntoTree as _;

use super::inspection::{INSUFFICIENT_PRIVILEGE, Result, Source, error_message};
use super::notes::{self, Origin};
use super::{guard, publishing, tables_of_others};
use crate::capture::structure::Structure;

/// Tells whether the capture's publication exists, and no capture has made it.
pub fn has_administrators_publication(source: &mut Source) -> Result<bool> {
    let found =
        notes::own_publication(&mut source.connection, &source.settings).map_err(error_message)?;
    Ok(found.is_some_and(|publication| matches!(publication.origin, Origin::Administrator)))
}

/// Names the tables that the capture leaves out unless `--tables` asks for them, as `SCHEMA.TABLE`,
/// or as `SCHEMA.*` if that is all of a schema's.
pub fn names_of_others(source: &mut Source) -> Result<BTreeSet<String>> {
    let tables = source.selected_tables()?;
    let oids = tables_of_others(&tables, &source.settings);
    let (left_out, own): (Vec<_>, Vec<_>) =
        tables.iter().partition(|table| oids.contains(&table.oid));
    let name = |table: &Structure| {
        if own.iter().any(|other| other.schema == table.schema) {
            table.full_name()
        } else {
            format!("{}.*", table.schema)
        }
    };
    Ok(left_out.into_iter().map(name).into_set())
}

/// Returns the statement that creates the event triggers, if they are missing and the user may not
/// create them. A hosted server lets some users do so who are no superusers, so this tries it.
pub fn refused_guard_statement(source: &mut Source) -> Result<Option<String>> {
    let connection = &mut source.connection;
    let Some(statement) = guard::create_triggers_sql(connection).map_err(error_message)? else {
        return Ok(None);
    };
    let tried = connection.command(&format!("BEGIN; {statement}"));
    connection.command("ROLLBACK").map_err(error_message)?;
    Ok(tried
        .is_err_and(|error| error.code == INSUFFICIENT_PRIVILEGE)
        .then_some(statement))
}

/// Creates the publication if it is missing, and returns whether it was. With `is_guarded` it notes
/// there that the capture uses the event triggers.
pub fn prepare_publication(source: &mut Source, is_guarded: bool) -> Result<bool> {
    let Source {
        connection,
        settings,
    } = source;
    if notes::own_publication(connection, settings)
        .map_err(error_message)?
        .is_none()
    {
        publishing::create_publication(is_guarded, connection, settings).map_err(error_message)?;
        return Ok(true);
    }

    if is_guarded && !settings.has_administrators_publication() {
        let name = settings.config.string("publication.name");
        notes::update(name, connection, &|notes, _| notes.is_guarded = true)
            .map_err(error_message)?;
    }
    Ok(false)
}
