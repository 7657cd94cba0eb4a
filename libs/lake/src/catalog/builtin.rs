//! The catalog in the box: metadata in the warehouse, and its location in the lake's own topic.

use std::collections::HashMap;
use std::sync::Arc;

use async_trait::async_trait;
use iceberg::spec::{
    FormatVersion, PartitionSpec, Schema, SortOrder, TableMetadata, TableMetadataBuildResult,
    TableMetadataBuilder,
};
use ottla_state_topic::SharedState;

use super::{Catalog, TableName, Version};
use crate::error::{Error, Result};
use crate::state::{Location, Stored as _, Tables};
use crate::table::file_name::{FileName, HINT};
use crate::warehouse::Warehouse;

/// Every file of metadata repeats all snapshots, so only a few earlier ones are kept.
const EARLIER_FILES_MAX: (&str, &str) = ("write.metadata.previous-versions-max", "20");

#[derive(Debug)]
pub(crate) struct Builtin {
    pub(crate) state: Arc<SharedState<Tables>>,
    pub(crate) warehouse: Warehouse,
}

impl Builtin {
    /// The URL of a table's current metadata.
    pub(crate) fn location(tables: &Tables, name: &TableName) -> Option<String> {
        tables.locations.get(&name.to_string()).map(|location| location.metadata.clone())
    }

    async fn swap(
        &self,
        name: &TableName,
        base: Option<&Version>,
        metadata: TableMetadata,
    ) -> Result<Version> {
        let stem = FileName::new(base.map_or(&metadata, |base| &base.metadata));
        let location = format!("{}/metadata/{stem}.metadata.json", metadata.location());
        self.warehouse.put(&location, serde_json::to_vec(&metadata)?.into()).await?;
        let decide = || {
            let tables = self.state.read();
            // A table that is being purged must not be made again.
            let is_wanted =
                tables.entries.get(&name.topic).is_some_and(|it| base.is_some() || !it.is_removed);
            let is_unchanged =
                is_wanted && Self::location(&tables, name).as_ref() == base.map(|it| &it.location);
            let record = Location { metadata: location.clone() }.record(&name.to_string());
            std::future::ready(if is_unchanged { Ok((vec![record], ())) } else { Err(Error::Conflict) })
        };
        self.state.write(decide).await?;
        self.warehouse
            .put(&format!("{}/metadata/{HINT}", metadata.location()), stem.to_string().into())
            .await?;
        Ok(Version { metadata, location, referenced: Vec::new() })
    }
}

#[async_trait]
impl Catalog for Builtin {
    async fn load(&self, name: &TableName) -> Result<Option<Version>> {
        self.state.catch_up().await?;
        let Some(location) = Self::location(&self.state.read(), name) else { return Ok(None) };
        let metadata = serde_json::from_slice(&self.warehouse.get(&location).await?)?;
        Ok(Some(Version { metadata, location, referenced: Vec::new() }))
    }

    async fn create(&self, name: &TableName, schema: Schema, folder: String) -> Result<Version> {
        let (spec, order) = (PartitionSpec::unpartition_spec(), SortOrder::unsorted_order());
        let properties = HashMap::from([(EARLIER_FILES_MAX.0.to_owned(), EARLIER_FILES_MAX.1.to_owned())]);
        let builder = TableMetadataBuilder::new(schema, spec, order, folder, FormatVersion::V2, properties)?;
        self.swap(name, None, builder.build()?.metadata).await
    }

    async fn commit(
        &self,
        name: &TableName,
        base: &Version,
        next: TableMetadataBuildResult,
    ) -> Result<Version> {
        let version = self.swap(name, Some(base), next.metadata).await?;
        for earlier in next.expired_metadata_logs {
            self.warehouse.remove(&earlier.metadata_file).await?;
        }
        Ok(version)
    }

    async fn drop_table(&self, name: &TableName) -> Result {
        self.state.write(|| async { Ok((vec![Location::tombstone(&name.to_string())], ())) }).await
    }
}
