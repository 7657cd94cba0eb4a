//! Queries of PostgreSQL's catalogue.

use std::collections::{HashMap, HashSet};
use std::str::FromStr;
use std::time::Duration;

use postgres_protocol::escape::escape_identifier;

use super::pgoutput::RelationColumn;
use super::settings::Settings;
use crate::database::Result;
use crate::postgres::{Connection, text, unexpected_response};

/// Domains and arrays may be built on each other this deep.
const TYPE_DEPTH_MAX: usize = 16;
/// The waits for a commit to become visible. It may itself wait for this stream, as a standby.
const VISIBILITY_WAITS_MS: [u64; 5] = [1, 10, 100, 1_000, 5_000];

/// A PostgreSQL table whose changes are captured, as the system catalogue describes it.
#[derive(Clone)]
pub(super) struct CapturedTable {
    pub(super) oid: u32,
    pub(super) schema: String,
    pub(super) name: String,
    /// An unlogged table cannot be published.
    pub(super) is_logged: bool,
    pub(super) is_partitioned: bool,
    /// `relreplident`
    pub(super) identity: u8,
}

impl CapturedTable {
    /// Returns the name as `schema.table`, without SQL quoting.
    pub(super) fn full_name(&self) -> String {
        format!("{}.{}", self.schema, self.name)
    }

    /// Returns the schema-qualified name, quoted for SQL.
    pub(super) fn quoted(&self) -> String {
        format!(
            "{}.{}",
            escape_identifier(&self.schema),
            escape_identifier(&self.name)
        )
    }
}

/// Lists the captured tables in the order of `table.include.list`, and then by name.
pub(super) fn captured_tables(
    connection: &mut Connection,
    settings: &Settings,
) -> Result<Vec<CapturedTable>> {
    let mut tables = all_tables(connection)?;
    tables.retain(|table| settings.captures(&table.schema, &table.name));
    tables.sort_by_cached_key(|table| {
        (
            settings.tables.included.position(&table.full_name()),
            table.full_name().to_lowercase(),
        )
    });
    Ok(tables)
}

/// Lists the database's ordinary and partitioned tables outside PostgreSQL's system schemas.
pub(super) fn all_tables(connection: &mut Connection) -> Result<Vec<CapturedTable>> {
    query_tables(
        connection,
        "WHERE relkind IN ('r', 'p') AND nspname !~ '^(pg_|information_schema$)'",
    )
}

/// Returns the table with this OID, followed by the partitioned tables above it, nearest first. The
/// list is empty if the table was dropped.
pub(super) fn table_and_ancestors(
    connection: &mut Connection,
    oid: u32,
) -> Result<Vec<CapturedTable>> {
    let rest = format!(
        "JOIN (WITH RECURSIVE up(id, depth) AS (SELECT {oid}::oid, 0 UNION SELECT inhparent, depth + 1 \
         FROM up JOIN pg_inherits ON inhrelid = id) TABLE up) up ON id = c.oid \
         WHERE depth = 0 OR relkind = 'p' ORDER BY depth"
    );
    query_tables(connection, &rest)
}

/// Lists the tables that hold the rows of the table with this OID: itself, its partitions and the
/// tables that inherit from it, except those that are themselves partitioned.
pub(super) fn leaf_tables(connection: &mut Connection, oid: u32) -> Result<Vec<CapturedTable>> {
    let rest = format!(
        "WHERE relkind <> 'p' AND c.oid IN (WITH RECURSIVE down(id) AS (SELECT {oid}::oid \
         UNION SELECT inhrelid FROM down JOIN pg_inherits ON inhparent = id) TABLE down)"
    );
    query_tables(connection, &rest)
}

/// Queries `pg_class` for tables, with `rest` appended to the SQL.
fn query_tables(connection: &mut Connection, rest: &str) -> Result<Vec<CapturedTable>> {
    let sql = format!(
        "SELECT c.oid, nspname, relname, relpersistence, relkind, ascii(relreplident::text) FROM pg_class c \
         JOIN pg_namespace n ON n.oid = relnamespace {rest}"
    );
    let table = |[oid, schema, name, persistence, kind, identity]: [String; 6]| {
        Ok(CapturedTable {
            oid: parse_number(&oid)?,
            schema,
            name,
            is_logged: persistence == "p",
            is_partitioned: kind == "p",
            identity: parse_number(&identity)?,
        })
    };
    connection.rows(&sql, &[])?.into_iter().map(table).collect()
}

/// Returns whether all the committed transactions in `xids` are visible to other sessions yet. A
/// commit appears in the write-ahead log shortly before it becomes visible. The gap can be long if
/// it waits for a synchronous standby.
pub(super) fn are_visible(connection: &mut Connection, xids: &[u32]) -> Result<bool> {
    let running = running_transactions(connection)?;
    Ok(!xids.iter().any(|xid| running.contains(xid)))
}

/// Returns the ids of the transactions in progress in PostgreSQL, from `pg_locks`.
pub(super) fn running_transactions(connection: &mut Connection) -> Result<HashSet<u32>> {
    let sql = "SELECT transactionid FROM pg_locks WHERE locktype = 'transactionid'";
    connection
        .rows(sql, &[])?
        .iter()
        .map(|[xid]| parse_number(xid))
        .collect()
}

/// Maps each table's OID to the ids of the PostgreSQL transactions that hold a write lock on it.
/// Any changes that they have made are not visible yet.
pub(super) fn writing_transactions(connection: &mut Connection) -> Result<HashMap<u32, Vec<u32>>> {
    let sql = "WITH held AS (SELECT * FROM pg_locks WHERE granted) SELECT r.relation, x.transactionid \
               FROM held r JOIN held x USING (virtualtransaction) JOIN pg_database d ON d.oid = r.database \
               WHERE datname = current_database() AND r.locktype = 'relation' \
               AND r.mode IN ('RowExclusiveLock', 'AccessExclusiveLock') AND x.locktype = 'transactionid'";
    let mut writers = HashMap::<u32, Vec<u32>>::new();
    for [table, xid] in connection.rows(sql, &[])? {
        writers
            .entry(parse_number(&table)?)
            .or_default()
            .push(parse_number(&xid)?);
    }
    Ok(writers)
}

/// Waits a few seconds at most for the committed PostgreSQL transaction `xid` to become visible to
/// queries. Returns whether it has.
pub(super) fn await_visible(connection: &mut Connection, xid: u32) -> Result<bool> {
    for wait_ms in VISIBILITY_WAITS_MS {
        if are_visible(connection, &[xid])? {
            return Ok(true);
        }
        std::thread::sleep(Duration::from_millis(wait_ms));
    }
    are_visible(connection, &[xid])
}

/// Returns whether PostgreSQL may treat the connector as a synchronous standby, because
/// `synchronous_standby_names` contains `*` or the connector's application name.
pub(super) fn may_be_synchronous_standby(connection: &mut Connection) -> Result<bool> {
    let names = connection
        .command("SHOW synchronous_standby_names")?
        .concat()
        .concat()
        .to_lowercase();
    let own = connection
        .command("SHOW application_name")?
        .concat()
        .concat()
        .to_lowercase();
    Ok(names.contains('*') || names.contains(&own))
}

/// Returns whether a query of the table would have to wait for a lock.
pub(super) fn is_locked(connection: &mut Connection, table: u32) -> Result<bool> {
    let sql = "SELECT 1 FROM pg_locks JOIN pg_database d ON d.oid = database \
               WHERE relation = $1 AND mode = 'AccessExclusiveLock' AND datname = current_database()";
    Ok(!connection.rows::<1>(sql, &[&table.to_string()])?.is_empty())
}

/// Returns the LSN up to which the server can stream its write-ahead log: the flushed position, or
/// the replayed one on a standby.
pub(super) fn log_end(connection: &mut Connection) -> Result<u64> {
    let sql = "SELECT CASE WHEN pg_is_in_recovery() THEN pg_last_wal_replay_lsn() \
               ELSE pg_current_wal_flush_lsn() END - '0/0'";
    connection.query_value(sql, &[])
}

/// A column's current definition in PostgreSQL's catalogue, including its nullability and its
/// default.
pub(super) struct CurrentColumn {
    pub(super) column: RelationColumn,
    pub(super) is_required: bool,
    pub(super) is_generated: bool,
    /// The expression; empty if there is none.
    pub(super) default: String,
    /// The value of the rows that are older than the column, as an array of one; else empty.
    pub(super) older_value: String,
}

/// Queries PostgreSQL's catalogue for the current columns of the table whose OID is `table`, in
/// order.
pub(super) fn columns(connection: &mut Connection, table: u32) -> Result<Vec<CurrentColumn>> {
    let sql = "SELECT attname, atttypid, atttypmod, attnotnull OR typnotnull, pg_get_expr(adbin, adrelid), \
               to_jsonb(a) ->> 'attgenerated', attmissingval FROM pg_attribute a \
               JOIN pg_type t ON t.oid = atttypid \
               LEFT JOIN pg_attrdef ON (adrelid, adnum) = (attrelid, attnum) WHERE attrelid = $1 \
               AND attnum > 0 AND NOT attisdropped ORDER BY attnum";
    let column = |[
        name,
        type_oid,
        modifier,
        required,
        default,
        generated,
        older_value,
    ]: [String; 7]| {
        let column = RelationColumn {
            name,
            type_oid: parse_number(&type_oid)?,
            modifier: parse_number(&modifier)?,
            identifies: false,
        };
        Ok(CurrentColumn {
            column,
            is_required: required == "t",
            is_generated: !generated.is_empty(),
            default,
            older_value,
        })
    };

    connection
        .rows(sql, &[&table.to_string()])?
        .into_iter()
        .map(column)
        .collect()
}

/// Returns the column names of a table's primary key, or else of a unique index.
pub(super) fn key_columns(connection: &mut Connection, table: u32) -> Result<Vec<String>> {
    let sql = "WITH chosen AS (SELECT indkey, indnkeyatts FROM pg_index \
               JOIN pg_class c ON c.oid = indexrelid WHERE indrelid = $1 AND indisunique \
               AND indexprs IS NULL AND indpred IS NULL \
               ORDER BY indisprimary DESC, indisreplident DESC, relname LIMIT 1) SELECT attname \
               FROM chosen, unnest(indkey::int2[]) WITH ORDINALITY k(number, place), pg_attribute \
               WHERE attrelid = $1 AND attnum = number AND place <= indnkeyatts ORDER BY place";
    Ok(connection
        .rows::<1>(sql, &[&table.to_string()])?
        .into_flattened())
}

/// A PostgreSQL column's type. A domain (`CREATE DOMAIN`) is resolved to its base type.
#[derive(Debug, Default)]
pub(super) struct ColumnType {
    /// The name of the type, or of an array's elements. It is empty for a composite type.
    pub(super) name: String,
    /// For `money`, the digits after its point.
    pub(super) modifier: i32,
    pub(super) labels: Option<Vec<String>>,
    pub(super) is_array: bool,
    pub(super) is_domain: bool,
}

/// Looks up a column's type in `pg_type`, resolving domains and array elements. A type that has
/// since been dropped is treated as `text`.
pub(super) fn column_type(
    connection: &mut Connection,
    column: &RelationColumn,
) -> Result<ColumnType> {
    let sql = "SELECT typname, typtype, typcategory, typbasetype, typelem, typtypmod, \
               ARRAY(SELECT enumlabel FROM pg_enum WHERE enumtypid = t.oid ORDER BY enumsortorder) \
               FROM pg_type t WHERE t.oid = $1";
    let mut oid = column.type_oid.to_string();
    let mut found = ColumnType {
        modifier: column.modifier,
        ..ColumnType::default()
    };

    for _ in 0..TYPE_DEPTH_MAX {
        // A type may have been dropped since the change. Its values are still text.
        let Some([name, kind, category, base, element, modifier, labels]) =
            connection.rows(sql, &[&oid])?.pop()
        else {
            return Ok(ColumnType {
                name: "text".to_owned(),
                ..found
            });
        };

        match (kind.as_str(), category.as_str()) {
            ("d", _) => {
                (oid, found.is_domain, found.modifier) =
                    (base, true, found.modifier.max(parse_number(&modifier)?));
            }
            ("b", "A") if name.starts_with('_') && !found.is_array => {
                (oid, found.is_array) = (element, true);
            }
            ("c", _) => break,
            ("b", _) if name == "money" => {
                return Ok(ColumnType {
                    name,
                    modifier: connection.money_digits()?,
                    ..found
                });
            }
            ("e", _) => {
                let labels = text::parse_array(&labels)
                    .ok_or_else(unexpected_response)?
                    .into_iter()
                    .flatten()
                    .map(String::from);
                return Ok(ColumnType {
                    labels: Some(labels.collect()),
                    ..found
                });
            }
            _ => return Ok(ColumnType { name, ..found }),
        }
    }
    Ok(found)
}

/// Parses a number from the text of a query result.
pub(super) fn parse_number<T: FromStr>(text: &str) -> Result<T> {
    text.parse().map_err(|_| unexpected_response())
}
