//! Compares key columns without looking for operators in the session's search path.

use postgres_protocol::escape::escape_identifier;

/// The columns of the table `$1` that an extension compares, each with its operators' schema and
/// the operands' type. It is safe with any search path.
pub(crate) const EXTENSION_COLUMNS: &str = "WITH RECURSIVE types(attname, id) AS (
        SELECT attname, atttypid FROM pg_catalog.pg_attribute
        WHERE attrelid OPERATOR(pg_catalog.=) $1::pg_catalog.regclass
        UNION SELECT attname, typbasetype FROM types
        JOIN pg_catalog.pg_type t ON t.oid OPERATOR(pg_catalog.=) id)
    SELECT attname, oprnamespace::pg_catalog.regnamespace,
        pg_catalog.format('%s.%I', typnamespace::pg_catalog.regnamespace, typname)
    FROM types JOIN pg_catalog.pg_type t ON t.oid OPERATOR(pg_catalog.=) id
    JOIN pg_catalog.pg_opclass ON opcintype OPERATOR(pg_catalog.=) id
    JOIN pg_catalog.pg_am m ON m.oid OPERATOR(pg_catalog.=) opcmethod
    JOIN pg_catalog.pg_amop
        ON (amopfamily, amoplefttype, amoprighttype) OPERATOR(pg_catalog.=) (opcfamily, id, id)
    JOIN pg_catalog.pg_operator o ON o.oid OPERATOR(pg_catalog.=) amopopr
    WHERE opcdefault AND (amname, oprname) OPERATOR(pg_catalog.=) ('btree', '=')
    AND oprnamespace OPERATOR(pg_catalog.<>) 'pg_catalog'::pg_catalog.regnamespace";

/// The equality operators of those key columns whose `=` is defined by an extension, such as
/// `citext`. Each entry holds the column's name, the operator and the operands' type.
#[derive(Default)]
pub(crate) struct KeyOperators(pub(crate) Vec<[String; 3]>);

impl KeyOperators {
    /// `$1` is the table's name or OID.
    pub(crate) const QUERY: &str = "SELECT attname,
        format('OPERATOR(%s.%s)', oprnamespace::regnamespace, oprname), opcintype::regtype
        FROM pg_index, unnest(indkey::int2[], indclass::oid[]) k(number, class), pg_attribute,
            pg_opclass c, pg_amop, pg_operator o
        WHERE indrelid = $1::regclass AND indisunique AND (attrelid, attnum) = (indrelid, number)
        AND c.oid = class AND (amopfamily, amoplefttype, amoprighttype) = (opcfamily, opcintype, opcintype)
        AND amopstrategy = 3 AND o.oid = amopopr AND oprnamespace <> 'pg_catalog'::regnamespace";

    /// Builds the SQL condition `t.column = value`, with an extension's equality operator if the
    /// column's type has one.
    pub(crate) fn condition(&self, column: &str, value: &str) -> String {
        let quoted = escape_identifier(column);
        match self.0.iter().find(|[name, ..]| name == column) {
            Some([_, operator, kind]) => format!("t.{quoted}::{kind} {operator} {value}::{kind}"),
            None => format!("t.{quoted} = {value}"),
        }
    }
}
