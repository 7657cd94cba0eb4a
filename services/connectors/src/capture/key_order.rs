//! Compares keys in the order of `ORDER BY`, whatever the session's search path has.
//!
//! A bare `>` may be another user's overload. For `citext` outside the path it is that of `text`,
//! which sorts differently, so an incremental snapshot would skip rows.

use postgres_protocol::escape::escape_identifier;

use crate::database::Result;
use crate::postgres::{Connection, EXTENSION_COLUMNS};

/// Builds the SQL condition that selects the rows whose `key` columns sort after the parameters
/// `$1`, `$2` and so on. `table` is the table's OID.
pub(super) fn after_key_condition(
    connection: &mut Connection,
    table: u32,
    key: &[String],
) -> Result<String> {
    let extended = connection.rows::<3>(EXTENSION_COLUMNS, &[&table.to_string()])?;
    if extended.iter().all(|[name, ..]| !key.contains(name)) {
        let columns = Vec::from_iter(key.iter().map(|name| escape_identifier(name))).join(", ");
        let parameters =
            Vec::from_iter((1..=key.len()).map(|number| format!("${number}"))).join(", ");
        return Ok(format!("({columns}) OPERATOR(pg_catalog.>) ({parameters})"));
    }

    // A comparison of rows takes all its operators from one schema.
    let compare = |number: usize, operator: &str| {
        let column = escape_identifier(&key[number - 1]);
        match extended.iter().find(|[name, ..]| *name == key[number - 1]) {
            Some([_, schema, kind]) => {
                format!("{column}::{kind} OPERATOR({schema}.{operator}) ${number}::{kind}")
            }
            None => format!("{column} OPERATOR(pg_catalog.{operator}) ${number}"),
        }
    };
    Ok(
        (1..key.len()).rfold(compare(key.len(), ">"), |rest, number| {
            format!(
                "{} AND ({} OR {rest})",
                compare(number, ">="),
                compare(number, ">")
            )
        }),
    )
}
