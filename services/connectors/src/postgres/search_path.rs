//! Reports a search path through which another user could run code as the connector.
//!
//! PostgreSQL prefers the overload whose types fit best, in any schema of the search path, and runs
//! it with the caller's permissions. A schema is *open* if a third user has an overload in it or
//! can create one. Every client of the database shares that risk, so it is refused only if the
//! operator has asked for that. Our own statements are qualified, and safe either way.

use super::{Connection, UNSUPPORTED};
use crate::database::{Cause, DatabaseError, Result};

const OPEN_SCHEMAS: &str = include_str!("open_schemas.sql");
const SESSION_PATH: &str =
    "SELECT pg_catalog.current_setting('search_path'), pg_catalog.current_schemas(true)";
/// Returns a row if the table `$1` or one of its partitions has a trigger, other than a foreign
/// key's.
const FIND_TRIGGER: &str = "WITH RECURSIVE tables(id) AS (
        SELECT pg_catalog.to_regclass($1)::pg_catalog.oid
        UNION SELECT inhrelid FROM pg_catalog.pg_inherits JOIN tables ON inhparent OPERATOR(pg_catalog.=) id)
    SELECT 1 FROM pg_catalog.pg_trigger JOIN tables ON tgrelid OPERATOR(pg_catalog.=) id
    WHERE NOT tgisinternal LIMIT 1";

impl Connection {
    /// Logs a warning if the search path has an open schema, unless the operator trusts it. Call it
    /// once for a task, outside a transaction.
    pub(crate) fn warn_of_open_schemas(&mut self) -> Result<()> {
        if self.trusts_search_path == Some(true) {
            return Ok(());
        }
        match self.describe_open_schemas() {
            Ok(Some(warning)) => tracing::warn!("{warning}"),
            Err(error) if error.cause == Cause::Transient => return Err(error),
            // The user may lack the permission to read the catalogues.
            Ok(None) | Err(_) => {}
        }
        Ok(())
    }

    /// Fails if the search path has an open schema, and the operator has asked to refuse that. Call
    /// it before SQL from a setting runs.
    pub(crate) fn refuse_open_schemas(&mut self) -> Result<()> {
        if self.trusts_search_path != Some(false) {
            return Ok(());
        }
        match self.describe_open_schemas()? {
            Some(refusal) => Err(DatabaseError::new(Cause::Other, refusal)),
            None => Ok(()),
        }
    }

    /// Fails as [`Self::refuse_open_schemas`] does, if the quoted `table` has a trigger.
    pub(crate) fn refuse_triggered_overloads(&mut self, table: &str) -> Result<()> {
        if self.trusts_search_path != Some(false)
            || self
                .rows_in_session_path::<1>(FIND_TRIGGER, &[table])?
                .is_empty()
        {
            return Ok(());
        }
        self.refuse_open_schemas()
            .map_err(|error| error.within(format_args!("{table} has a trigger")))
    }

    /// Says who can put code into the search path, and how to prevent it. Returns `None` if no
    /// third user can.
    fn describe_open_schemas(&mut self) -> Result<Option<String>> {
        let openings = match self.find_openings() {
            // A server that only speaks PostgreSQL's protocol may lack these catalogues.
            Err(error) if UNSUPPORTED.contains(&&*error.code) => return Ok(None),
            found => found?,
        };
        let Some([risk, _]) = openings.first() else {
            return Ok(None);
        };

        let cures = Vec::from_iter(openings.iter().map(|[_, cure]| cure.as_str())).join(" ");
        Ok(Some(format!(
            "The user {risk}, which is in the search path, and so could run code with the connector's \
             permissions. Take the schema out of the path, or run: {cures} If such users are trusted, set \
             trustSearchPath=true in a JDBC URL, or database.trust.search.path=true for change capture."
        )))
    }

    /// Lists each way into the session's search path, with the statement that closes it.
    fn find_openings(&mut self) -> Result<Vec<[String; 2]>> {
        let [path, schemas] = self
            .rows_in_session_path::<2>(SESSION_PATH, &[])?
            .pop()
            .unwrap_or_default();
        self.start_in_catalogue(&path, OPEN_SCHEMAS, [Some(schemas.as_str())])?;
        self.rows_of_width()
    }
}
