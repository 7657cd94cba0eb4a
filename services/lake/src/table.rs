//! An Iceberg table as its writer holds it: one version, which only its own commits replace.

mod copying;
mod data_files;
mod deletion;
mod expiry;
pub(crate) mod file_name;
mod filter;
mod latest;
mod manifests;
mod merge;
mod pages;
mod partitions;
mod reading;
#[cfg(test)]
mod tests;
mod widening;

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use iceberg::spec::{
    DataContentType, DataFile, FormatVersion, MAIN_BRANCH, ManifestContentType, ManifestFile,
    Operation, Schema, SchemaRef, Snapshot, SnapshotRef, SnapshotSummaryCollector, Summary,
    TableMetadata, TableMetadataBuilder,
};
use ottla_process::{now_ms, rng};

pub(crate) use self::data_files::DataFiles;
pub(crate) use self::deletion::{Deletion, DeletionProgress};
pub(crate) use self::expiry::delete_files;
use self::file_name::FileName;
pub(crate) use self::latest::{LatestRows, Update, fuzz_deleted_keys};
use crate::catalog::{Catalog, TableName, Version};

use crate::error::{Error, Result};
use crate::warehouse::Warehouse;

/// Properties with this prefix are also in each snapshot's summary.
const OWN_PROPERTIES: &str = "ottla.";
/// Half of the clock skew that Iceberg allows between two commits.
const CLOCK_SKEW_MS: i64 = 30_000;
const TOTAL_BYTES: &str = "total-files-size";

/// The catalog, warehouse, snapshot retention and local state directory that all tables share.
#[derive(Clone, Debug)]
pub(crate) struct TableContext {
    pub(crate) catalog: Arc<dyn Catalog>,
    pub(crate) warehouse: Warehouse,
    pub(crate) retention: Duration,
    pub(crate) state_dir: std::path::PathBuf,
}

/// An open Iceberg table, with its current metadata version, manifests and maintenance state.
#[derive(Debug)]
pub(crate) struct Table {
    name: TableName,
    home: TableContext,
    version: Version,
    /// The manifests of the current snapshot.
    manifests: Vec<ManifestFile>,
    pub(crate) row_retention_ms: Option<i64>,
    /// Single rows are read back, so wide ones are written in small pages.
    pub(crate) has_lookups: bool,
    upkeep: MaintenanceState,
}

/// The state that decides when a table's data files are next compacted, and when its unreferenced
/// files are next deleted. Both jobs read every Iceberg manifest, so they do not run at every
/// commit.
#[derive(Debug)]
struct MaintenanceState {
    files_since_merge: usize,
    /// The time of the next sweep, in milliseconds since 1970.
    next_sweep: i64,
    /// The least timestamp of a row.
    oldest_us: i64,
    /// The columns whose numbers no single type holds.
    unfit_ids: Vec<i32>,
}

/// The added and removed files, schema and properties to commit as one snapshot.
#[derive(Debug, Default)]
struct Change {
    /// The new files, with the ids of their partition specs.
    added: Vec<(i32, DataFile)>,
    /// The removed files, by URL.
    removed: HashMap<String, ManifestContentType>,
    changes_rows: bool,
    schema: Option<SchemaRef>,
    properties: HashMap<String, String>,
}

impl Table {
    /// Loads the table from the catalog, or creates it with `schema`. The table's folder may
    /// already hold a table that the catalog does not know. That table is registered if `adopts` is
    /// set, and is otherwise an error.
    pub(crate) async fn open(
        home: &TableContext,
        name: TableName,
        schema: Schema,
        adopts: bool,
    ) -> Result<Self> {
        let version = match home.catalog.load(&name).await? {
            Some(version) => version,
            None => {
                let folder = format!(
                    "{}/{}/{}",
                    home.warehouse.url,
                    name.namespace,
                    name.folder()
                );
                match home.catalog.adopt(&name, &folder, adopts).await? {
                    Some(version) => version,
                    None => home.catalog.create(&name, schema, folder).await?,
                }
            }
        };
        Self::open_version(home, name, version).await
    }

    /// Opens a table at this metadata version, and reads its current manifest list. Fails unless
    /// its format is v2.
    pub(crate) async fn open_version(
        home: &TableContext,
        name: TableName,
        version: Version,
    ) -> Result<Self> {
        let format = version.metadata.format_version();
        if format != FormatVersion::V2 {
            return Err(Error::Table(format!(
                "{name} has the format {format}, and the lake writes only v2"
            )));
        }

        let manifests = match version.metadata.current_snapshot() {
            Some(snapshot) => manifests::read_list(&home.warehouse, snapshot).await?,
            None => Vec::new(),
        };
        let upkeep = MaintenanceState {
            files_since_merge: 0,
            next_sweep: 0,
            oldest_us: i64::MAX,
            unfit_ids: Vec::new(),
        };
        Ok(Self {
            name,
            home: home.clone(),
            version,
            manifests,
            row_retention_ms: None,
            has_lookups: false,
            upkeep,
        })
    }

    pub(crate) fn metadata(&self) -> &TableMetadata {
        &self.version.metadata
    }

    /// Returns the current snapshot's numbers of rows, data files and bytes.
    pub(crate) fn totals(&self) -> (u64, u64, u64) {
        let (rows, files) = totals(&self.manifests);
        (rows, files, self.summary_count(TOTAL_BYTES))
    }

    /// Reads a number from the current snapshot's summary, or 0 if it is missing.
    fn summary_count(&self, key: &str) -> u64 {
        let summary = self
            .metadata()
            .current_snapshot()
            .map(|snapshot| &snapshot.summary().additional_properties);
        summary
            .and_then(|summary| summary.get(key)?.parse().ok())
            .unwrap_or(0)
    }

    /// Yields the snapshot with this id, then its parent, and so on.
    fn ancestors(&self, id: Option<i64>) -> impl Iterator<Item = &SnapshotRef> {
        let find = |id: Option<i64>| self.metadata().snapshot_by_id(id?);
        std::iter::successors(find(id), move |snapshot| {
            find(snapshot.parent_snapshot_id())
        })
    }

    /// Returns the Iceberg properties that hold the lake writer's saved state. Uses the current
    /// snapshot or its nearest ancestor with such state. Table properties are only the fallback,
    /// since a rollback does not undo them.
    pub(crate) fn state_properties(&self) -> &HashMap<String, String> {
        let mut summaries = self
            .ancestors(self.metadata().current_snapshot_id())
            .map(|snapshot| &snapshot.summary().additional_properties);
        summaries
            .find(|summary| summary.keys().any(|key| key.starts_with(OWN_PROPERTIES)))
            .unwrap_or(self.metadata().properties())
    }

    /// Commits `schema` as the Iceberg table's current schema, unless the table already has exactly
    /// these columns.
    pub(crate) async fn set_schema(&mut self, schema: &Schema) -> Result {
        if schema.as_struct() == self.metadata().current_schema().as_struct() {
            return Ok(());
        }
        self.commit_metadata(self.builder().add_current_schema(schema.clone())?)
            .await
    }

    /// Reloads the Iceberg table if its catalogue is shared with other programs, to pick up tags
    /// and properties that they have set. Fails with a conflict if its data, schema or partitioning
    /// has changed.
    async fn refresh(&mut self) -> Result {
        if self.home.catalog.is_shared() {
            let state = |metadata: &TableMetadata| {
                (
                    metadata.uuid(),
                    metadata.current_snapshot_id(),
                    metadata.current_schema_id(),
                    metadata.last_column_id(),
                    metadata.default_partition_spec_id(),
                    metadata.last_sequence_number(),
                )
            };
            let loaded = self.home.catalog.load(&self.name).await?;
            self.version = loaded
                .filter(|table| state(&table.metadata) == state(self.metadata()))
                .ok_or(Error::Conflict)?;
        }
        Ok(())
    }

    /// Adds the data files to the Iceberg table in one new snapshot. Their schema and `properties`
    /// are committed with them.
    pub(crate) async fn append(
        &mut self,
        files: &mut DataFiles,
        properties: HashMap<String, String>,
        latest: Option<&mut LatestRows>,
    ) -> Result {
        self.commit_files(
            Change {
                properties,
                changes_rows: true,
                ..Change::default()
            },
            files,
            latest,
        )
        .await
    }

    /// Closes the data files being written and commits them as one Iceberg snapshot. If `latest` is
    /// given, the snapshot includes position deletes for the rows that were replaced or deleted.
    async fn commit_files(
        &mut self,
        mut change: Change,
        files: &mut DataFiles,
        latest: Option<&mut LatestRows>,
    ) -> Result {
        let (schema, added) = files.finish(self).await?;
        self.upkeep.oldest_us = added
            .iter()
            .map(|file| self.time_bound(file.lower_bounds()))
            .fold(self.upkeep.oldest_us, i64::min);
        change.added = added
            .into_iter()
            .map(|file| (self.metadata().default_partition_spec_id(), file))
            .collect();
        if let Some(latest) = latest {
            latest.write_deletes(self, &mut change).await?;
        }

        self.upkeep.files_since_merge += change.added.len();
        self.refresh().await?;
        change.schema = schema.or(change.schema);
        self.commit_snapshot(self.builder(), change).await
    }

    /// Runs the lake table's due maintenance: compacting files, expiring snapshots and deleting
    /// unused files. Call it before writing the next commit's files. Their names contain the commit
    /// number, which maintenance may use up with a commit of its own.
    pub(crate) async fn maintain(&mut self, latest: Option<&mut LatestRows>) -> Result {
        self.refresh().await?;
        let is_sweep_due = now_ms() >= self.upkeep.next_sweep;
        let deadline_ms = self.retained_since_ms();
        if is_sweep_due
            || latest
                .as_ref()
                .is_some_and(|it| it.has_overdue_rows(deadline_ms))
            || self.upkeep.files_since_merge >= merge::FILES_MIN
            || self.needs_expiry_rewrite(self.upkeep.oldest_us)
        {
            let has_merged = self.compact_files(latest).await?;
            // One round is bounded, so there may be more to do.
            self.upkeep.files_since_merge = if has_merged { merge::FILES_MIN } else { 0 };
        }

        if is_sweep_due {
            self.sweep().await?;
        }
        Ok(())
    }

    /// Commits a change to the table's metadata, without adding data. If the system clock is behind
    /// the table's last update, Iceberg would refuse the change as too old. In that case an empty
    /// snapshot is added to carry a valid timestamp.
    async fn commit_metadata(&mut self, builder: TableMetadataBuilder) -> Result {
        if self.is_ahead_of_clock() {
            self.commit_snapshot(builder, Change::default()).await
        } else {
            self.commit(builder).await
        }
    }

    /// Returns whether the table's last update lies further in the future than the tolerated clock
    /// skew.
    fn is_ahead_of_clock(&self) -> bool {
        self.metadata().last_updated_ms() > now_ms().saturating_add(CLOCK_SKEW_MS)
    }

    /// Builds the Iceberg table metadata that `builder` would produce, without committing it. This
    /// reveals the ids that the new schema and partition spec will get.
    fn preview(&self, builder: TableMetadataBuilder) -> Result<TableMetadata> {
        let dated = Snapshot::builder()
            .with_snapshot_id((rng().next_u64() >> 1).cast_signed())
            .with_sequence_number(self.metadata().next_sequence_number())
            .with_timestamp_ms(self.next_timestamp_ms())
            .with_manifest_list("")
            .with_summary(Summary {
                operation: Operation::Append,
                additional_properties: HashMap::new(),
            });
        Ok(builder.add_snapshot(dated.build())?.build()?.metadata)
    }

    /// Returns the next snapshot's timestamp: now, but never before the table's last update.
    fn next_timestamp_ms(&self) -> i64 {
        now_ms().max(self.metadata().last_updated_ms())
    }

    /// Commits `change` as a new Iceberg snapshot, together with the metadata updates already in
    /// `builder`.
    async fn commit_snapshot(
        &mut self,
        builder: TableMetadataBuilder,
        mut change: Change,
    ) -> Result {
        let mut builder = builder.set_properties(change.properties.clone())?;
        let current = self.metadata().current_schema();
        if let Some(schema) = change
            .schema
            .take()
            .filter(|schema| schema.as_struct() != current.as_struct())
        {
            builder = builder.add_current_schema(Schema::clone(&schema))?;
        }

        let schema = Arc::clone(self.preview(builder.clone())?.current_schema());
        let id = (rng().next_u64() >> 1).cast_signed();
        let mut counts = SnapshotSummaryCollector::default();
        let is_data = |(_, file): &(i32, DataFile)| file.content_type() == DataContentType::Data;
        let operation = match change.added.iter().any(is_data) {
            _ if !change.changes_rows => Operation::Replace,
            _ if change.removed.is_empty() && change.added.iter().all(is_data) => Operation::Append,
            true => Operation::Overwrite,
            false => Operation::Delete,
        };
        let properties = std::mem::take(&mut change.properties);
        let manifests = manifests::write(self, id, &schema, change, &mut counts).await?;
        let (list, manifests) = manifests::write_list(self, id, manifests).await?;
        let snapshot = Snapshot::builder()
            .with_snapshot_id(id)
            .with_parent_snapshot_id(self.metadata().current_snapshot_id())
            .with_sequence_number(self.metadata().next_sequence_number())
            .with_timestamp_ms(self.next_timestamp_ms())
            .with_manifest_list(list)
            .with_summary(self.summary(operation, counts.build(), &manifests, properties))
            .with_schema_id(schema.schema_id())
            .build();
        self.commit(builder.set_branch_snapshot(snapshot, MAIN_BRANCH)?)
            .await?;
        self.manifests = manifests;
        Ok(())
    }

    /// Builds a new snapshot's summary from its counts, the table's totals and the lake's own
    /// properties.
    fn summary(
        &self,
        operation: Operation,
        mut summary: HashMap<String, String>,
        manifests: &[ManifestFile],
        properties: HashMap<String, String>,
    ) -> Summary {
        let count = |key: &str| {
            summary
                .get(key)
                .and_then(|text| text.parse::<u64>().ok())
                .unwrap_or(0)
        };
        let totals_of_changes = [
            "files-size",
            "delete-files",
            "position-deletes",
            "equality-deletes",
        ]
        .map(|name| {
            let [total, added, removed] =
                ["total", "added", "removed"].map(|word| format!("{word}-{name}"));
            (
                total.clone(),
                (self.summary_count(&total) + count(&added)).saturating_sub(count(&removed)),
            )
        });

        let (rows, files) = totals(manifests);
        let totals = [
            ("total-records".to_owned(), rows),
            ("total-data-files".to_owned(), files),
        ];
        summary.extend(
            totals
                .into_iter()
                .chain(totals_of_changes)
                .map(|(key, total)| (key, total.to_string())),
        );

        let own = self
            .state_properties()
            .clone()
            .into_iter()
            .chain(properties);
        summary.extend(own.filter(|(key, _)| key.starts_with(OWN_PROPERTIES)));
        Summary {
            operation,
            additional_properties: summary,
        }
    }

    /// Returns a builder for the Iceberg table's next metadata version, initialised from the
    /// current one.
    fn builder(&self) -> TableMetadataBuilder {
        self.metadata()
            .clone()
            .into_builder(Some(self.version.location.clone()))
    }

    /// Commits the builder's metadata to the catalog, also removing expired snapshots, and makes it
    /// the current version.
    async fn commit(&mut self, builder: TableMetadataBuilder) -> Result {
        let next = builder
            .remove_snapshots(&self.expired_snapshots())
            .build()?;
        self.version = self
            .home
            .catalog
            .commit(&self.name, &self.version, next)
            .await?;
        Ok(())
    }

    /// Returns the URL for a new, uniquely named file in one of the table's folders.
    fn new_url(&self, folder: &str, extension: &str) -> String {
        format!(
            "{}/{folder}/{}.{extension}",
            self.metadata().location(),
            FileName::new(self.metadata())
        )
    }
}

/// Counts the rows and the live data files in the manifests.
fn totals(manifests: &[ManifestFile]) -> (u64, u64) {
    let of_data = || {
        manifests
            .iter()
            .filter(|manifest| manifest.content == ManifestContentType::Data)
    };
    let rows = of_data()
        .flat_map(|manifest| [manifest.added_rows_count, manifest.existing_rows_count])
        .flatten()
        .sum();
    (
        rows,
        of_data()
            .map(|manifest| manifests::live_files(manifest) as u64)
            .sum(),
    )
}
