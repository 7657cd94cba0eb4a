//! The decisions and steps of `ottla capture` in the source before its connector starts.

use std::collections::BTreeSet;

use super::inspection::{INSUFFICIENT_PRIVILEGE, Result, Source, SourceTable, error_message};
use super::notes::{self, Origin};
use super::{guard, publishing};

/// Tables that a capture leaves out unless `--tables` asks for them.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub struct LeftOut {
    /// `SCHEMA.TABLE`, or `SCHEMA.*`.
    pub name: String,
    /// The regular expression for `table.exclude.list`.
    pub pattern: String,
}

/// Tells whether the capture's publication exists, and no capture has made it.
pub fn has_administrators_publication(source: &mut Source) -> Result<bool> {
    let found = notes::own_publication(&mut source.connection, &source.settings).map_err(error_message)?;
    Ok(found.is_some_and(|publication| matches!(publication.origin, Origin::Administrator)))
}

/// Lists the schemas of which the user can capture no table, such as a hosted service's own, and
/// the tables that an administrator's publication lacks. Lists none if no table would remain.
pub fn tables_of_others(source: &mut Source) -> Result<Vec<LeftOut>> {
    let may_alter = source.may_alter_publication()? != Some(false);
    let tables = source.tables()?;
    let is_publishable = |table: &SourceTable| {
        let mut leaves = table.structure.leaves().iter();
        leaves.all(|leaf| leaf.membership.is_some() || publishing::may_publish(leaf, may_alter))
    };
    let own = tables.iter().filter(|table| table.structure.is_readable && is_publishable(table));
    let own_schemas = Vec::from_iter(own.map(|table| &table.structure.schema));
    if own_schemas.is_empty() {
        return Ok(Vec::new());
    }

    let mut left_out = BTreeSet::new();
    for table in &tables {
        let schema = &table.structure.schema;
        if !own_schemas.contains(&schema) {
            left_out.insert(LeftOut {
                name: format!("{schema}.*"),
                pattern: format!(r"{}\..*", literal(schema)),
            });
        } else if source.settings.has_administrators_publication() && !is_publishable(table) {
            left_out.insert(LeftOut { name: table.name.clone(), pattern: literal(&table.name) });
        }
    }
    Ok(Vec::from_iter(left_out))
}

/// Returns the regular expression that matches only `name`. Table filters otherwise ignore case.
fn literal(name: &str) -> String {
    let mut pattern = String::from("(?-i)");
    for letter in name.chars() {
        match letter {
            '.' => pattern.push_str(r"\."),
            '_' => pattern.push(letter),
            _ if letter.is_ascii() && !letter.is_ascii_alphanumeric() => {
                pattern.push_str(&format!(r"\x{:02x}", u32::from(letter)));
            }
            _ => pattern.push(letter),
        }
    }
    pattern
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
    Ok(tried.is_err_and(|error| error.code == INSUFFICIENT_PRIVILEGE).then_some(statement))
}

/// Creates the publication if it is missing, and returns whether it was. With `is_guarded` it notes
/// there that the capture uses the event triggers.
pub fn prepare_publication(source: &mut Source, is_guarded: bool) -> Result<bool> {
    let Source { connection, settings } = source;
    if notes::own_publication(connection, settings).map_err(error_message)?.is_none() {
        publishing::create_publication(is_guarded, connection, settings).map_err(error_message)?;
        return Ok(true);
    }
    if is_guarded && !settings.has_administrators_publication() {
        let name = settings.config.string("publication.name");
        notes::update(name, connection, &|notes, _| notes.is_guarded = true).map_err(error_message)?;
    }
    Ok(false)
}
