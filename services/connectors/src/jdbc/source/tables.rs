//! Which tables a source reads.

use std::collections::BTreeMap;

use ottla_connect_api::{Config, Context, Error, Result};

use crate::database::Patterns;
use crate::jdbc::dialect::{Dialect, TableId};
use crate::jdbc::driver::{Cell, Driver};
use crate::jdbc::{Database, require};

/// The filters that choose the tables which a source reads.
pub(super) struct TableFilter {
    whitelist: Vec<String>,
    blacklist: Vec<String>,
    included: Patterns,
    excluded: Patterns,
    schemas: Option<String>,
    catalogs: Option<String>,
    kinds: Vec<String>,
}

impl TableFilter {
    /// Reads which tables a JDBC source includes and excludes. Fails if a table list is combined
    /// with `query`, or `table.whitelist` with `table.blacklist`.
    pub(super) fn new(config: &Config) -> Result<Self> {
        let is_set = |key: &&str| !config.list(key).is_empty();
        let lists = [
            "table.whitelist",
            "table.blacklist",
            "table.include.list",
            "table.exclude.list",
        ];
        if let Some(key) = lists.into_iter().find(is_set) {
            require(
                config.optional("query").is_none(),
                key,
                "A source reads either tables or a query.",
            )?;
        }

        require(
            !lists[..2].iter().all(is_set),
            lists[1],
            "table.whitelist and table.blacklist exclude each other.",
        )?;

        let patterns = |key| Patterns::new(key, &config.list(key).join(","));
        Ok(Self {
            whitelist: config.list(lists[0]).to_vec(),
            blacklist: config.list(lists[1]).to_vec(),
            included: patterns(lists[2])?,
            excluded: patterns(lists[3])?,
            schemas: config.optional("schema.pattern").map(str::to_owned),
            catalogs: config.optional("catalog.pattern").map(str::to_owned),
            kinds: config.list("table.types").to_vec(),
        })
    }

    /// Lists the database's tables that pass the filters; fails if two would share a topic.
    pub(super) fn tables(
        &self,
        database: &Database,
        driver: &mut dyn Driver,
        context: &Context,
    ) -> Result<Vec<TableId>> {
        let dialect = database.dialect;
        let current = current_database(database.dialect, driver)?;
        let pattern = if dialect == Dialect::MySql {
            &self.catalogs
        } else {
            &self.schemas
        };
        let rows = driver.texts(
            dialect.tables_query(),
            &[Cell::Text(pattern.as_deref().unwrap_or("%").into())],
        )?;
        let mut tables = BTreeMap::new();
        let mut missing = self.whitelist.clone();

        for [schema, name, kind] in rows {
            // MySQL lists all databases. One counts only if the URL or a setting names it.
            let is_near = dialect != Dialect::MySql
                || pattern.is_some()
                || current.is_empty()
                || current == schema;
            let table = TableId {
                schema: Some(schema).filter(|schema| !schema.is_empty()),
                name,
            };
            let mut names = vec![table.to_string(), dialect.table(&table)];
            if is_near {
                names.push(table.name.clone());
            }

            if dialect == Dialect::Postgres {
                names.push(format!("{current}.{table}"));
            }
            if !self
                .kinds
                .iter()
                .any(|wanted| wanted.eq_ignore_ascii_case(&kind))
                || !self.accepts(&names, is_near)
                || table.name.starts_with(crate::jdbc::ORIGINS_PREFIX)
            {
                continue;
            }

            missing.retain(|name| !names.contains(name));
            if let Some(other) = tables.insert(table.name.clone(), table.clone()) {
                let message = format!(
                    "The tables {other} and {table} would share a topic. Choose one of them."
                );
                return Err(Error::setting("table.whitelist", message));
            }
        }

        let warning = match &missing[..] {
            [] => tables
                .is_empty()
                .then(|| "There is no table to read yet.".to_owned()),
            names => Some(format!(
                "These tables of table.whitelist were not found: {}.",
                names.join(", ")
            )),
        };
        context.warn("tables", warning);
        Ok(tables.into_values().collect())
    }

    /// Tells whether the include and exclude lists select a table, under any of its `names`.
    /// Without an include list, only tables with `is_near` qualify. That flag is false for tables
    /// in a MySQL database that neither the URL nor a setting names.
    fn accepts(&self, names: &[String], is_near: bool) -> bool {
        let is_in = |list: &[String], patterns: &Patterns| {
            names
                .iter()
                .any(|name| list.contains(name) || patterns.matches(name))
        };
        let takes_all = is_near && self.whitelist.is_empty() && self.included.is_empty();
        (takes_all || is_in(&self.whitelist, &self.included))
            && !is_in(&self.blacklist, &self.excluded)
    }
}

/// Returns the name of the current database, which may be empty.
pub(super) fn current_database(dialect: Dialect, driver: &mut dyn Driver) -> Result<String> {
    let sql = match dialect {
        Dialect::Postgres => "SELECT pg_catalog.current_database()",
        Dialect::MySql => "SELECT DATABASE()",
        Dialect::Sqlite => return Ok(String::new()),
    };
    Ok(driver
        .texts(sql, &[])?
        .pop()
        .map(|[name]| name)
        .unwrap_or_default())
}
