//! Decides whether a copy may use the table that has its name in the second database.

use super::CopyState;

/// A table that already exists in the JDBC sink's database: its OID, and any reason why replicating
/// the source table into it is unsafe.
pub(crate) struct ExistingTable {
    pub(crate) oid: String,
    /// Why writing to it would change other data, or give other values than the source's.
    pub(crate) obstacle: Option<String>,
}

impl ExistingTable {
    /// `$1` is the quoted name. An update is written as a delete and an insert, which a foreign key
    /// must not pass on. The lowest two bits of `tgtype` mean `BEFORE` and `FOR EACH ROW`.
    pub(crate) const QUERY: &str = "SELECT c.oid, CASE
        WHEN relkind NOT IN ('r', 'p') THEN 'is not a table'
        WHEN relkind = 'r' AND c.oid IN (SELECT inhparent FROM pg_inherits)
            THEN 'has tables that inherit from it'
        WHEN c.oid IN (SELECT ev_class FROM pg_rewrite WHERE ev_enabled IN ('O', 'A')) THEN 'has a rule'
        WHEN EXISTS (SELECT FROM pg_trigger WHERE tgrelid = ANY (parts) AND tgtype & 3 = 3
            AND tgenabled IN ('O', 'A')) THEN 'has a BEFORE trigger, which may change its rows'
        WHEN EXISTS (SELECT FROM pg_constraint WHERE confrelid = ANY (parts)
            AND confdeltype IN ('c', 'n', 'd')) THEN 'is referenced by a foreign key with an ON DELETE action'
        END FROM pg_class c,
        LATERAL (SELECT c.oid || ARRAY(SELECT relid::oid FROM pg_partition_tree(c.oid))) tree(parts)
        WHERE c.oid = to_regclass($1)";

    /// Describes a table that already exists in the sink's database. `oid` is its PostgreSQL object
    /// id. `obstacle` says why the sink must not write to it, or is empty if it may.
    pub(crate) fn new([oid, obstacle]: [String; 2]) -> Self {
        Self {
            oid,
            obstacle: (!obstacle.is_empty()).then_some(obstacle),
        }
    }

    /// Returns whether this is the table that the sink created or filled, according to its saved
    /// `state`. OIDs are compared, so a table that was dropped and recreated under the same name
    /// does not count.
    pub(crate) fn belongs_to(&self, state: &CopyState) -> bool {
        state.is_owned && state.table_oid.as_ref().is_none_or(|oid| *oid == self.oid)
    }
}
