//! The table of origins, which says for each key of a copy where its row came from.
//!
//! A `TRUNCATE` removes only the rows that its table has sent through its partition, and the copy's
//! own columns tell neither. An origin is written in the transaction of its row.

use std::borrow::Cow;

use md5::{Digest as _, Md5};
use ottla_connect_api::host::TABLE_HEADER;
use ottla_connect_api::{Error, Result, SinkRecord};
use ottla_formats::java;

use super::altering;
use super::widening::Alteration;
use crate::database::{self, Cause};
use crate::jdbc::dialect::{Dialect, TableId};
use crate::jdbc::driver::{Driver, TableColumn, find_column};

/// Begins the name of a table of origins, which lies beside its copy.
pub(crate) const PREFIX: &str = "_ottla_origins_v1_";
pub(super) const TABLE: &str = "_ottla_table";
pub(super) const TOPIC: &str = "_ottla_topic";
pub(super) const PARTITION: &str = "_ottla_partition";

/// With the prefix and the ending of an index, this fits the 63 bytes of a name in PostgreSQL.
const NAME_BYTES_MAX: usize = 40;

/// A copy's table of origins.
pub(super) struct Origins {
    pub(super) table: TableId,
    pub(super) columns: Vec<TableColumn>,
}

/// Returns the captured table that the record is a change of, if its header names one.
pub(super) fn source_table(record: &SinkRecord) -> Option<Cow<'_, str>> {
    let mut headers = record.headers.iter();
    let data = &headers.rfind(|header| header.key == TABLE_HEADER)?.data;
    Some(match data.value.as_str() {
        Some(text) => text.into(),
        None => match data.value.as_bytes() {
            Some(bytes) => String::from_utf8_lossy(bytes),
            None => java::to_string(data.schema.as_ref(), &data.value).into(),
        },
    })
}

impl Origins {
    /// Finds the origins of `copy`, or creates them for the columns `key`. Returns `None` if they
    /// cannot be created, which matters only once a `TRUNCATE` needs them. It must not be called in
    /// a transaction.
    pub(super) fn open(
        driver: &mut dyn Driver,
        dialect: Dialect,
        copy: &TableId,
        key: &[&TableColumn],
    ) -> Result<Option<Self>> {
        let table = name_for(copy);
        let mut columns = driver.columns(dialect, &table)?;
        if columns.is_empty() && !key.is_empty() {
            match create(driver, dialect, copy, &table, key) {
                Err(error) if error.cause == Cause::Transient => return Err(error.into()),
                // Another task may have been faster.
                Err(error) => tracing::debug!("the table {table} was not created: {error}"),
                Ok(()) => {}
            }
            columns = driver.columns(dialect, &table)?;
        }
        Ok((!columns.is_empty()).then_some(Self { table, columns }))
    }

    /// Returns the columns of the copy's key.
    pub(super) fn key(&self) -> impl Iterator<Item = &TableColumn> {
        let columns = self.columns.iter();
        columns.filter(|column| ![TABLE, TOPIC, PARTITION].contains(&column.name.as_str()))
    }

    /// Gives the key's columns the types that they now have in the copy. Fails if the copy's key
    /// has other columns.
    pub(super) fn follow(
        &mut self,
        driver: &mut dyn Driver,
        dialect: Dialect,
        key: &[&TableColumn],
    ) -> Result<()> {
        let own = |column: &TableColumn| find_column(&self.columns, &column.name).cloned();
        let pairs: Option<Vec<_>> = key.iter().map(|its| Some((own(its)?, *its))).collect();
        let Some(pairs) = pairs.filter(|pairs| pairs.len() == self.key().count()) else {
            return Err(Error::setting(
                "pk.fields",
                format!(
                    "The key has other columns than those of {0}, by which a TRUNCATE finds its \
                     rows. Drop the table {0}, or set truncate.enabled=false.",
                    self.table
                ),
            ));
        };

        for (own, its) in pairs {
            // SQLite's columns hold any value.
            if own.type_name != its.type_name && dialect != Dialect::Sqlite {
                let alteration = Alteration {
                    table: self.table.clone(),
                    column: own,
                    wider: Some(its.type_name.clone()),
                    replaces_key: false,
                    length: 0,
                };
                altering::run(&alteration, dialect, driver).map_err(|error| {
                    error.within(format_args!("Cannot alter the table {}", self.table))
                })?;
                self.columns = driver.columns(dialect, &self.table)?;
            }
        }
        Ok(())
    }
}

/// Returns the name of the table of origins for `copy`.
pub(super) fn name_for(copy: &TableId) -> TableId {
    let mut name = copy.name.clone();
    if name.len() > NAME_BYTES_MAX {
        let digest = hex::encode(&Md5::digest(&name)[..4]);
        name.truncate(name.floor_char_boundary(NAME_BYTES_MAX - digest.len()));
        name += &digest;
    }
    TableId {
        schema: copy.schema.clone(),
        name: format!("{PREFIX}{name}"),
    }
}

/// Creates the table from a query of the copy, so that the keys of both have the same types and
/// collations.
fn create(
    driver: &mut dyn Driver,
    dialect: Dialect,
    copy: &TableId,
    origins: &TableId,
    key: &[&TableColumn],
) -> database::Result<()> {
    let table = dialect.table(origins);
    let key = Vec::from_iter(key.iter().map(|column| dialect.quote(&column.name))).join(", ");
    let no_rows = format!("FROM {} LIMIT 0", dialect.table(copy));
    let index = match dialect {
        // MySQL's text would be compared without regard to case.
        Dialect::MySql => {
            return driver.run(&format!(
                "CREATE TABLE {table} ({TABLE} BLOB, {TOPIC} BLOB, {PARTITION} INT, \
                 PRIMARY KEY ({key})) SELECT {key} {no_rows}"
            ));
        }
        Dialect::Postgres => format!("ALTER TABLE {table} ADD PRIMARY KEY ({key})"),
        Dialect::Sqlite => {
            let name = dialect.quote(&format!("{}_key", origins.name));
            format!("CREATE UNIQUE INDEX {name} ON {table} ({key})")
        }
    };

    let creation = format!(
        "CREATE TABLE {table} AS SELECT {key}, '' AS {TABLE}, '' AS {TOPIC}, 0 AS {PARTITION} {no_rows}"
    );
    let created = ["BEGIN", &creation, &index, "COMMIT"]
        .into_iter()
        .try_for_each(|statement| driver.run(statement));
    if created.is_err() {
        // Some errors have ended the transaction already.
        let _ = driver.run("ROLLBACK");
    }
    created
}
