//! An Iceberg table as its writer holds it: one version, which only its own commits replace.

mod data_files;
mod expiry;
pub(crate) mod file_name;
mod manifests;
mod merge;
#[cfg(test)]
mod tests;

use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::time::Duration;

use iceberg::spec::{
    DataFile, FormatVersion, MAIN_BRANCH, ManifestContentType, ManifestFile, Operation, Schema, SchemaRef,
    Snapshot, SnapshotSummaryCollector, Summary, TableMetadata, TableMetadataBuilder, Transform,
    UnboundPartitionSpec,
};
use ottla_link::process::{now_ms, rng};

pub(crate) use self::data_files::DataFiles;
pub(crate) use self::expiry::delete_files;
use self::file_name::FileName;
use crate::catalog::{Catalog, TableName, Version};
use crate::columns::{KAFKA, TIMESTAMP};
use crate::error::{Error, Result};
use crate::warehouse::Warehouse;

/// Properties that begin so are also in the summary of each snapshot.
const OWN_PROPERTIES: &str = "ottla.";
const TOTAL_BYTES: &str = "total-files-size";

/// The place of the tables, and how long their snapshots are kept.
#[derive(Clone, Debug)]
pub(crate) struct Home {
    pub(crate) catalog: Arc<dyn Catalog>,
    pub(crate) warehouse: Warehouse,
    pub(crate) retention: Duration,
}

#[derive(Debug)]
pub(crate) struct Table {
    name: TableName,
    home: Home,
    version: Version,
    /// Of the current snapshot.
    manifests: Vec<ManifestFile>,
    upkeep: Upkeep,
}

/// Merging and deleting read every manifest, so they are not done at every commit.
#[derive(Debug)]
struct Upkeep {
    files_since_merge: usize,
    /// In ms of the wall clock.
    next_sweep: i64,
}

/// The content of a snapshot.
#[derive(Debug, Default)]
struct Change {
    added: Vec<DataFile>,
    /// The URLs of files whose rows are in the added ones, by the URL of their manifest.
    replaced: HashMap<String, HashSet<String>>,
    schema: Option<SchemaRef>,
    properties: HashMap<String, String>,
}

impl Table {
    /// Loads the table, or makes it with this schema.
    pub(crate) async fn open(home: &Home, name: TableName, schema: Schema) -> Result<Self> {
        let version = match home.catalog.load(&name).await? {
            Some(version) => version,
            None => {
                let folder = format!("{}/{}/{}", home.warehouse.url, name.namespace, name.name);
                home.catalog.create(&name, schema, folder).await?
            }
        };
        let format = version.metadata.format_version();
        if format != FormatVersion::V2 {
            return Err(Error::Table(format!("{name} has the format {format}, and the lake writes only v2")));
        }
        let manifests = match version.metadata.current_snapshot() {
            Some(snapshot) => manifests::of_snapshot(&home.warehouse, snapshot).await?,
            None => Vec::new(),
        };
        let upkeep = Upkeep { files_since_merge: 0, next_sweep: 0 };
        Ok(Self { name, home: home.clone(), version, manifests, upkeep })
    }

    pub(crate) fn metadata(&self) -> &TableMetadata {
        &self.version.metadata
    }

    /// Rows, files and bytes.
    pub(crate) fn totals(&self) -> (u64, u64, u64) {
        let (rows, files) = totals(&self.manifests);
        (rows, files, self.summary_count(TOTAL_BYTES))
    }

    fn summary_count(&self, key: &str) -> u64 {
        let summary = self.metadata().current_snapshot().map(|it| &it.summary().additional_properties);
        summary.and_then(|summary| summary.get(key)?.parse().ok()).unwrap_or(0)
    }

    /// Makes later files be partitioned by this transform of the records' timestamps.
    pub(crate) async fn partition_by(&mut self, transform: Option<Transform>) -> Result {
        let source = self.metadata().current_schema().field_id_by_name(TIMESTAMP);
        let wanted = source.zip(transform);
        let fields = self.metadata().default_partition_spec().fields().iter();
        if fields.map(|field| (field.source_id, field.transform)).eq(wanted) {
            return Ok(());
        }
        let mut spec = UnboundPartitionSpec::builder();
        if let Some((source, transform)) = wanted {
            spec = spec.add_partition_field(source, format!("{KAFKA}_{transform}"), transform)?;
        }
        self.commit(self.builder().add_default_partition_spec(spec.build())?).await
    }

    /// Commits files, their schema and properties in one snapshot.
    pub(crate) async fn append(
        &mut self,
        files: &mut DataFiles,
        properties: HashMap<String, String>,
    ) -> Result {
        let (schema, added) = files.finish(self).await?;
        self.upkeep.files_since_merge += added.len();
        self.commit_snapshot(Change { added, schema, properties, ..Change::default() }).await
    }

    /// Merges files, expires snapshots and deletes files, as far as that is due. No file of the
    /// next commit may be begun: its name has the number of that commit.
    pub(crate) async fn maintain(&mut self) -> Result {
        let is_sweep_due = now_ms() >= self.upkeep.next_sweep;
        if is_sweep_due || self.upkeep.files_since_merge >= merge::FILES_MIN {
            let has_merged = self.merge().await?;
            // One round is bounded, so there may be more to do.
            self.upkeep.files_since_merge = if has_merged { merge::FILES_MIN } else { 0 };
        }
        if is_sweep_due {
            self.sweep().await?;
        }
        Ok(())
    }

    async fn commit_snapshot(&mut self, mut change: Change) -> Result {
        let mut builder = self.builder().set_properties(change.properties.clone())?;
        let current = self.metadata().current_schema();
        if let Some(schema) = change.schema.take().filter(|schema| schema.as_struct() != current.as_struct())
        {
            builder = builder.add_current_schema(Schema::clone(&schema))?;
        }
        // The builder gives a new schema its id.
        let schema = Arc::clone(builder.clone().build()?.metadata.current_schema());
        let id = (rng().next_u64() >> 1).cast_signed();
        let mut counts = SnapshotSummaryCollector::default();
        let operation = if change.replaced.is_empty() { Operation::Append } else { Operation::Replace };
        let properties = std::mem::take(&mut change.properties);
        let manifests = manifests::write(self, (id, &schema), change, &mut counts).await?;
        let (list, manifests) = manifests::write_list(self, id, manifests).await?;
        let snapshot = Snapshot::builder()
            .with_snapshot_id(id)
            .with_parent_snapshot_id(self.metadata().current_snapshot_id())
            .with_sequence_number(self.metadata().next_sequence_number())
            .with_timestamp_ms(now_ms().max(self.metadata().last_updated_ms()))
            .with_manifest_list(list)
            .with_summary(self.summary(operation, counts.build(), &manifests, properties))
            .with_schema_id(schema.schema_id())
            .build();
        self.commit(builder.set_branch_snapshot(snapshot, MAIN_BRANCH)?).await?;
        self.manifests = manifests;
        Ok(())
    }

    fn summary(
        &self,
        operation: Operation,
        mut summary: HashMap<String, String>,
        manifests: &[ManifestFile],
        properties: HashMap<String, String>,
    ) -> Summary {
        let count = |key| summary.get(key).and_then(|text| text.parse::<u64>().ok()).unwrap_or(0);
        let bytes = self.summary_count(TOTAL_BYTES) + count("added-files-size");
        let (bytes, (rows, files)) = (bytes.saturating_sub(count("removed-files-size")), totals(manifests));
        let of_others = ["total-delete-files", "total-position-deletes", "total-equality-deletes"];
        let totals = [("total-records", rows), ("total-data-files", files), (TOTAL_BYTES, bytes)];
        let totals = totals.into_iter().chain(of_others.map(|key| (key, self.summary_count(key))));
        summary.extend(totals.map(|(key, total)| (key.to_owned(), total.to_string())));
        let own = self.metadata().properties().clone().into_iter().chain(properties);
        summary.extend(own.filter(|(key, _)| key.starts_with(OWN_PROPERTIES)));
        Summary { operation, additional_properties: summary }
    }

    fn builder(&self) -> TableMetadataBuilder {
        self.metadata().clone().into_builder(Some(self.version.location.clone()))
    }

    /// Every commit also expires snapshots.
    async fn commit(&mut self, builder: TableMetadataBuilder) -> Result {
        let next = builder.remove_snapshots(&self.expired_snapshots()).build()?;
        self.version = self.home.catalog.commit(&self.name, &self.version, next).await?;
        Ok(())
    }

    fn new_url(&self, folder: &str, extension: &str) -> String {
        format!("{}/{folder}/{}.{extension}", self.metadata().location(), FileName::new(self.metadata()))
    }
}

/// Rows and files.
fn totals(manifests: &[ManifestFile]) -> (u64, u64) {
    let of_data = || manifests.iter().filter(|manifest| manifest.content == ManifestContentType::Data);
    let rows = of_data().flat_map(|it| [it.added_rows_count, it.existing_rows_count]).flatten().sum();
    (rows, of_data().map(|manifest| manifests::live_files(manifest) as u64).sum())
}
