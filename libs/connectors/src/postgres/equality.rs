//! Compares key columns in statements whose search path has only `pg_catalog`.

use postgres_protocol::escape::escape_identifier;

/// The key columns of a table whose `=` belongs to an extension, as that of `citext` does. Each has
/// its name, its operator and the operands' type.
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
