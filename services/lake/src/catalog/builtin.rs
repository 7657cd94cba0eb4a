//! The built-in catalog: metadata in the warehouse, and its location in the lake's own topic.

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
use crate::state::{Location, StateValue as _, Tables};
use crate::table::file_name::{FileName, HINT, METADATA};
use crate::warehouse::Warehouse;

/// Every file of metadata repeats all snapshots, so only a few earlier ones are kept.
const EARLIER_FILES_MAX: (&str, &str) = ("write.metadata.previous-versions-max", "20");

/// The lake's built-in Iceberg catalog. It keeps each table's metadata files in the warehouse, and
/// the URL of the current one in the lake's state topic.
#[derive(Debug)]
pub(crate) struct Builtin {
    pub(crate) state: Arc<SharedState<Tables>>,
    pub(crate) warehouse: Warehouse,
}

impl Builtin {
    /// Returns the URL of the Iceberg table's current metadata file, or `None` if the table is
    /// unknown.
    pub(crate) fn location(tables: &Tables, name: &TableName) -> Option<String> {
        tables
            .locations
            .get(&name.to_string())
            .map(|location| location.metadata.clone())
    }

    /// Writes a metadata file and makes it current, or fails with a conflict if the table is no
    /// longer at `base`. A `base` of `None` creates the table.
    async fn swap(
        &self,
        name: &TableName,
        base: Option<&Version>,
        metadata: TableMetadata,
    ) -> Result<Version> {
        let stem = FileName::for_metadata(&metadata);
        let location = format!("{}/metadata/{stem}{METADATA}", metadata.location());
        self.warehouse
            .put(&location, serde_json::to_vec(&metadata)?.into())
            .await?;

        let decide = || {
            let tables = self.state.read();
            // A table that is being purged must not be made again.
            let is_wanted = tables
                .entries
                .get(&name.topic)
                .is_some_and(|entry| base.is_some() || !entry.is_removed);
            let is_unchanged = is_wanted
                && Self::location(&tables, name).as_ref() == base.map(|base| &base.location);
            let record = Location {
                metadata: location.clone(),
            }
            .record(&name.to_string());
            std::future::ready(if is_unchanged {
                Ok((vec![record], ()))
            } else {
                Err(Error::Conflict)
            })
        };

        let swapped = self.state.write(decide).await;
        if matches!(swapped, Err(Error::Conflict)) {
            self.warehouse.remove(&location).await?;
        }
        swapped?;
        self.warehouse
            .put(
                &format!("{}/metadata/{HINT}", metadata.location()),
                stem.to_string().into(),
            )
            .await?;
        Ok(Version {
            metadata,
            location,
            references: HashMap::new(),
        })
    }
}

#[async_trait]
impl Catalog for Builtin {
    async fn load(&self, name: &TableName) -> Result<Option<Version>> {
        self.state.catch_up().await?;
        let Some(location) = Self::location(&self.state.read(), name) else {
            return Ok(None);
        };
        let metadata = serde_json::from_slice(&self.warehouse.get(&location).await?)?;
        Ok(Some(Version {
            metadata,
            location,
            references: HashMap::new(),
        }))
    }

    async fn adopt(
        &self,
        name: &TableName,
        folder: &str,
        is_allowed: bool,
    ) -> Result<Option<Version>> {
        let hint = match self
            .warehouse
            .get(&format!("{folder}/metadata/{HINT}"))
            .await
        {
            Err(Error::MissingFile(_)) => return Ok(None),
            hint => format!("{}{METADATA}", String::from_utf8_lossy(&hint?).trim()),
        };
        if !is_allowed {
            return Err(Error::Table(format!(
                "the warehouse has a table {name} of another cluster. Once that writes it no more, \
             `ottla lake add {} --adopt` goes on with it; or choose another warehouse",
                name.topic
            )));
        }

        let url = |file: &str| format!("{folder}/metadata/{file}");
        let hinted: TableMetadata =
            serde_json::from_slice(&self.warehouse.get(&url(&hint)).await?)?;

        // A writer may have ended between its commit and the hint.
        let files = self
            .warehouse
            .list(&url(""))
            .await?
            .into_iter()
            .filter(|file| file.ends_with(METADATA));
        let last = files.max_by_key(|file| {
            (
                FileName::parse(file, &hinted).map(FileName::number),
                *file == hint,
            )
        });
        let location = url(&last.unwrap_or(hint));
        let metadata: TableMetadata =
            serde_json::from_slice(&self.warehouse.get(&location).await?)?;
        self.swap(
            name,
            None,
            metadata.into_builder(Some(location)).build()?.metadata,
        )
        .await
        .map(Some)
    }

    async fn create(&self, name: &TableName, schema: Schema, folder: String) -> Result<Version> {
        let spec = PartitionSpec::unpartition_spec();
        let order = SortOrder::unsorted_order();
        let properties = HashMap::from([(
            EARLIER_FILES_MAX.0.to_owned(),
            EARLIER_FILES_MAX.1.to_owned(),
        )]);
        let builder =
            TableMetadataBuilder::new(schema, spec, order, folder, FormatVersion::V2, properties)?;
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
        self.state
            .write(|| async { Ok((vec![Location::tombstone(&name.to_string())], ())) })
            .await
    }
}
