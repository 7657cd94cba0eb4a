//! The catalog, which knows each table's current metadata and lets one of two commits win.

mod builtin;
mod rest;

use std::collections::HashMap;
use std::fmt;

use async_trait::async_trait;
use iceberg::spec::{Schema, SnapshotReference, TableMetadata, TableMetadataBuildResult};

pub(crate) use self::builtin::Builtin;
pub(crate) use self::rest::Rest;
use crate::error::Result;

pub(crate) const RECORDS: &str = "kafka";
/// The suffix of the namespace that holds the error tables.
pub(crate) const ERRORS_SUFFIX: &str = "_errors";

/// The namespace and name of an Iceberg table, with the topic that feeds it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct TableName {
    pub(crate) namespace: String,
    pub(crate) name: String,
    pub(crate) topic: String,
}

/// A table's metadata as of one commit.
#[derive(Clone, Debug)]
pub(crate) struct Version {
    pub(crate) metadata: TableMetadata,
    /// The URL of the metadata's file.
    pub(crate) location: String,
    /// The tags and branches, if other engines can make any.
    pub(crate) references: HashMap<String, SnapshotReference>,
}

/// An Iceberg catalog, which knows each table's current metadata and commits changes to it
/// atomically.
#[async_trait]
pub(crate) trait Catalog: fmt::Debug + Send + Sync {
    /// Loads a table's current metadata; `None` if the table does not exist.
    async fn load(&self, name: &TableName) -> Result<Option<Version>>;

    /// Returns whether other query engines may change this catalog's tables.
    fn is_shared(&self) -> bool {
        false
    }

    /// Registers an Iceberg table whose files already exist in the given folder with this
    /// catalogue, under the given name. Returns `None` if there is no such table. Fails if there is
    /// one but the caller has not allowed adoption.
    async fn adopt(
        &self,
        _name: &TableName,
        _folder: &str,
        _is_allowed: bool,
    ) -> Result<Option<Version>> {
        Ok(None)
    }

    /// Creates an unpartitioned table in `folder`. Fails with a conflict if the table already
    /// exists.
    async fn create(&self, name: &TableName, schema: Schema, folder: String) -> Result<Version>;

    /// Commits `next` as the table's metadata, or fails with a conflict if the table is no longer
    /// at `base`. After any other error the commit may have taken effect.
    async fn commit(
        &self,
        name: &TableName,
        base: &Version,
        next: TableMetadataBuildResult,
    ) -> Result<Version>;

    /// Removes a table from the Iceberg catalog without deleting its files.
    async fn drop_table(&self, name: &TableName) -> Result;
}

impl TableName {
    /// Returns the names of a topic's two lake tables: one for its records and one for errors. They
    /// are named after the topic, with `_` for each dot, since PyIceberg splits names at dots.
    /// `own` overrides this with the `[namespace, name]` of a captured database table.
    pub(crate) fn records_and_errors(topic: &str, own: Option<&[String; 2]>) -> [Self; 2] {
        let [namespace, name] = own
            .cloned()
            .unwrap_or_else(|| [RECORDS.to_owned(), topic.replace('.', "_")]);
        ["", ERRORS_SUFFIX].map(|suffix| Self {
            namespace: format!("{namespace}{suffix}"),
            name: name.clone(),
            topic: topic.to_owned(),
        })
    }

    /// Returns the name of the table's folder within its namespace's folder. It needs no escaping
    /// in a URL.
    pub(crate) fn folder(&self) -> String {
        self.topic.replace('.', "_")
    }
}

impl fmt::Display for TableName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}", self.namespace, self.name)
    }
}
