//! Keeps other users' functions and operators out of SQL that the connector did not write itself.
//!
//! PostgreSQL prefers the overload whose types fit best, in any schema of the search path, and runs
//! it with the caller's permissions. A schema is *open* if a third user has an overload in it or
//! can create one. Users who would gain nothing do not count: superusers, members of the
//! connector's role, and the owners of the database, of the statement's tables and of their
//! schemas.

use std::collections::BTreeSet;

use super::Connection;
use super::outline::Outline;
use crate::database::{Cause, DatabaseError, Result};

/// PostgreSQL's errors for a missing function, table, column or type, and an unsupported feature.
pub(crate) const UNSUPPORTED: [&str; 5] = ["42883", "42P01", "42703", "42704", "0A000"];
const OPEN_SCHEMAS: &str = include_str!("open_schemas.sql");

impl Connection {
    /// Guards against running another user's code with the connector's privileges. Fails if a
    /// function or operator in `sql` could resolve to a schema on the search path where an
    /// untrusted user has, or can create, an overload.
    pub(crate) fn refuse_overloads(&mut self, sql: &str) -> Result<()> {
        self.search_path_error(&Outline::new(sql))?.map_or(Ok(()), Err)
    }

    /// Runs SQL from a connector setting. Refuses if another database user could hijack it by
    /// defining a function or operator in the search path. Before refusing a single statement
    /// without tables, tries it with only `pg_catalog` in the path.
    pub(crate) fn run_configured(&mut self, sql: &str) -> Result<()> {
        let outline = Outline::new(sql);
        let Some(refusal) = self.search_path_error(&outline)? else { return self.command(sql).map(drop) };
        if !outline.tables.is_empty() || !outline.is_single {
            return Err(refusal);
        }
        match self.command(&format!("SET LOCAL search_path = pg_catalog; {sql}")) {
            Err(error) if UNSUPPORTED.contains(&&*error.code) => Err(refusal),
            outcome => outcome.map(drop),
        }
    }

    /// Removes from the search path the schemas in which an untrusted user could overload a
    /// function used in a query of `table`. Returns their quoted names. Call it in a transaction,
    /// immediately before the query, because any call to [`Self::rows`] restores the session's
    /// search path.
    pub(crate) fn hide_untrusted_schemas(&mut self, schema: &str, table: &str) -> Result<Vec<String>> {
        if self.trusts_search_path {
            return Ok(Vec::new());
        }
        let (mut kept, mut hidden) = (vec!["pg_catalog".to_owned()], Vec::new());
        for [name, risk, _] in self.path_risks(&[vec![schema.to_owned(), table.to_owned()]], false)? {
            let list = if risk.is_empty() { &mut kept } else { &mut hidden };
            list.push(name);
        }
        self.command(&format!("SET LOCAL search_path = {}", kept.join(", ")))?;
        Ok(hidden)
    }

    /// Checks whether the statement that `outline` summarises could run an untrusted user's
    /// function with the connector's permissions. That can happen if such a user has or can create
    /// overloads in a schema on `search_path`. Returns the error with which to refuse the
    /// statement, or `None` if it may run.
    fn search_path_error(&mut self, outline: &Outline) -> Result<Option<DatabaseError>> {
        if self.trusts_search_path || outline.calls_nothing && outline.tables.is_empty() {
            return Ok(None);
        }
        let mut risks = match self.path_risks(&outline.tables, outline.calls_nothing) {
            // A server that only speaks PostgreSQL's protocol may lack these catalogues.
            Err(error) if UNSUPPORTED.contains(&&*error.code) => return Ok(None),
            risks => risks?,
        };
        risks.retain(|[_, risk, _]| !risk.is_empty());
        let Some([_, risk, _]) = risks.first() else { return Ok(None) };
        let cures: BTreeSet<&str> = risks.iter().map(|[_, _, cure]| cure.as_str()).collect();
        let message = format!(
            "The user {risk}, which is in the search path, and so could run code with the connector's \
             permissions. Take the schema out of the path, or run: {} If such users are trusted, set \
             trustSearchPath=true in a JDBC URL, or database.trust.search.path=true for change capture.",
            Vec::from_iter(cures).join(" ")
        );
        Ok(Some(DatabaseError::new(Cause::Other, message)))
    }

    /// Checks whether other database users could hijack a query by defining functions or operators
    /// in the schemas of the search path. Returns one `[schema, risk, SQL that fixes it]` row for
    /// each risk. A safe schema has one row, whose last two fields are empty.
    fn path_risks(&mut self, tables: &[Vec<String>], calls_nothing: bool) -> Result<Vec<[String; 3]>> {
        let path = self.rows_in_session_path::<1>("SELECT pg_catalog.current_setting('search_path')", &[])?;
        let path = path.into_flattened().concat();
        let tables = serde_json::json!(tables).to_string();
        // The check is restricted to `pg_catalog` even if the connection's other queries are not.
        let restriction = self.search_path.replace(path.clone());
        let risks = self.rows(OPEN_SCHEMAS, &[&path, &tables, &calls_nothing.to_string()]);
        self.search_path = restriction;
        risks
    }
}
