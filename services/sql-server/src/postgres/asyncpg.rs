//! The query by which asyncpg learns about a type that it has no codec for, such as `bigint[]`.
//!
//! It is recursive, for domains, ranges and composite types. There are none of those here, so a
//! plain query of `pg_type` gives the same rows.

use postgres_types::Type as Pg;

const START: &str = "WITH RECURSIVE typeinfo_tree(";
/// The non-recursive replacement query. asyncpg expects bytes for the columns that have the type
/// `"char"` in PostgreSQL.
const PLAIN: &str =
    "SELECT oid, 'pg_catalog' AS ns, typname AS name, typtype::bytea AS kind, NULL::bigint AS basetype,
    typelem AS elemtype, typdelim::bytea AS elemdelim, NULL::bigint AS range_subtype, NULL AS attrtypoids,
    NULL AS attrnames, 0 AS depth, NULL AS basetype_name, typelem::regtype::text AS elemtype_name,
    NULL AS range_subtype_name FROM pg_catalog.pg_type WHERE oid = ANY ($1)";

/// Replaces the Python driver asyncpg's recursive type lookup with a non-recursive query that this
/// server can run. Returns the new SQL and its parameters' type OIDs, or `None` for any other
/// query.
pub(super) fn plain_type_query(query: &str) -> Option<(String, Vec<u32>)> {
    query
        .trim_start()
        .starts_with(START)
        .then(|| (PLAIN.to_owned(), vec![Pg::OID_ARRAY.oid()]))
}
