//! The manifests of a snapshot: which of the last one's are kept, and which are written anew.

use std::collections::hash_map::{Entry, HashMap};
use std::sync::Arc;

use iceberg::spec::{
    DataContentType, DataFile, FormatVersion, Manifest, ManifestEntry, ManifestFile, ManifestList,
    ManifestListWriter, ManifestWriter, ManifestWriterBuilder, SchemaRef, Snapshot,
    SnapshotSummaryCollector, UNASSIGNED_SEQUENCE_NUMBER,
};

use super::{Change, Table};
use crate::error::Result;
use crate::warehouse::Warehouse;

/// Small manifests are merged when there are more than this many.
const SMALL_MANIFESTS_MAX: usize = 100;
/// Files times columns in one manifest, which is in memory as a whole.
const STATISTICS_MAX: usize = 20_000;

/// Reads a snapshot's manifest list from the warehouse.
pub(super) async fn read_list(
    warehouse: &Warehouse,
    snapshot: &Snapshot,
) -> Result<Vec<ManifestFile>> {
    let list = ManifestList::parse_with_version(
        &warehouse.get(snapshot.manifest_list()).await?,
        FormatVersion::V2,
    )?;
    Ok(list.consume_entries().into_iter().collect())
}

/// Reads a manifest's added and existing entries, filling in the snapshot id and sequence numbers
/// that they inherit from it.
pub(super) async fn live_entries(
    warehouse: &Warehouse,
    manifest: &ManifestFile,
) -> Result<Vec<ManifestEntry>> {
    let (entries, _) =
        Manifest::parse_avro(&warehouse.get(&manifest.manifest_path).await?)?.into_parts();
    let inherit = |entry: ManifestEntry| ManifestEntry {
        snapshot_id: entry.snapshot_id.or(Some(manifest.added_snapshot_id)),
        sequence_number: entry.sequence_number.or(Some(manifest.sequence_number)),
        file_sequence_number: entry
            .file_sequence_number
            .or(Some(manifest.sequence_number)),
        ..entry
    };
    Ok(entries
        .into_iter()
        .filter(|entry| entry.is_alive())
        .map(Arc::unwrap_or_clone)
        .map(inherit)
        .collect())
}

/// Counts a manifest's added and existing files.
pub(super) fn live_files(manifest: &ManifestFile) -> usize {
    [manifest.added_files_count, manifest.existing_files_count]
        .into_iter()
        .flatten()
        .sum::<u32>() as usize
}

/// Writes the manifests for a new snapshot's added and removed files, and returns all manifests of
/// that snapshot.
pub(super) async fn write(
    table: &Table,
    snapshot_id: i64,
    schema: &SchemaRef,
    Change { added, removed, .. }: Change,
    counts: &mut SnapshotSummaryCollector,
) -> Result<Vec<ManifestFile>> {
    let entries_max = (STATISTICS_MAX / schema.field_id_to_fields().len()).max(4);
    let mut output = RollingManifestWriter {
        table,
        snapshot_id,
        schema,
        entries_max,
        open: HashMap::new(),
        written: Vec::new(),
    };
    for (spec, file) in added {
        counts.add_file(&file, Arc::clone(schema), table.spec(spec)?);
        output
            .writer_for(spec, &file, false)
            .await?
            .add_file(file, UNASSIGNED_SEQUENCE_NUMBER)?;
    }

    let is_small = |manifest: &ManifestFile| {
        manifest.partition_spec_id == table.metadata().default_partition_spec_id()
            && live_files(manifest) < entries_max / 2
    };
    let merges_small = table
        .manifests
        .iter()
        .filter(|manifest| is_small(manifest))
        .count()
        >= SMALL_MANIFESTS_MAX;
    let mut kept = Vec::new();

    for manifest in table
        .manifests
        .iter()
        .filter(|manifest| manifest.has_added_files() || manifest.has_existing_files())
    {
        let spec = manifest.partition_spec_id;
        let is_merged = merges_small && is_small(manifest) || manifest.has_deleted_files();
        let may_change = is_merged || removed.values().any(|content| *content == manifest.content);
        let entries = if may_change {
            live_entries(&table.home.warehouse, manifest).await?
        } else {
            Vec::new()
        };

        if !is_merged
            && !entries
                .iter()
                .any(|entry| removed.contains_key(entry.file_path()))
        {
            kept.push(manifest.clone());
            continue;
        }

        for entry in entries {
            let is_removed = removed.contains_key(entry.file_path());
            let writer = output
                .writer_for(spec, &entry.data_file, is_removed)
                .await?;
            let file = entry.data_file;
            let added_by = entry.snapshot_id.unwrap_or(0);
            let sequence = entry.sequence_number.unwrap_or(0);
            if is_removed {
                counts.remove_file(&file, Arc::clone(schema), table.spec(spec)?);
                writer.add_delete_file(file, sequence, entry.file_sequence_number)?;
            } else {
                writer.add_existing_file(file, added_by, sequence, entry.file_sequence_number)?;
            }
        }
    }

    for (writer, _) in output.open.into_values() {
        output.written.push(writer.write_manifest_file().await?);
    }
    Ok([output.written, kept].concat())
}

/// Writes an Iceberg snapshot's manifest list, and returns its URL with the manifests. Manifests
/// that had no sequence number are given the snapshot's.
pub(super) async fn write_list(
    table: &Table,
    snapshot_id: i64,
    mut manifests: Vec<ManifestFile>,
) -> Result<(String, Vec<ManifestFile>)> {
    let url = table.new_url("metadata", "list.avro");
    let sequence = table.metadata().next_sequence_number();
    let numbers = manifests.iter_mut().flat_map(|manifest| {
        [
            &mut manifest.sequence_number,
            &mut manifest.min_sequence_number,
        ]
    });
    for number in numbers.filter(|number| **number == UNASSIGNED_SEQUENCE_NUMBER) {
        *number = sequence;
    }

    let output = table.home.warehouse.output(url.clone()).writer().await?;
    let mut list = ManifestListWriter::v2(
        output,
        snapshot_id,
        table.metadata().current_snapshot_id(),
        sequence,
    );
    list.add_manifests(manifests.iter().cloned())?;
    list.close().await?;
    Ok((url, manifests))
}

/// A writer of a snapshot's new manifests, each with at most `entries_max` entries.
struct RollingManifestWriter<'a> {
    table: &'a Table,
    snapshot_id: i64,
    schema: &'a SchemaRef,
    entries_max: usize,
    /// The open manifests, by partition spec, by whether they list data files, and by whether those
    /// are removed. The next snapshot can then leave out the removed files without a rewrite.
    open: HashMap<(i32, bool, bool), (ManifestWriter, usize)>,
    written: Vec<ManifestFile>,
}

impl RollingManifestWriter<'_> {
    /// Returns the manifest writer that takes this file's entry, starting a new manifest if the
    /// open one is full.
    async fn writer_for(
        &mut self,
        spec: i32,
        file: &DataFile,
        is_removed: bool,
    ) -> Result<&mut ManifestWriter> {
        let key = (
            spec,
            file.content_type() == DataContentType::Data,
            is_removed,
        );
        if let Entry::Occupied(open) = self.open.entry(key)
            && open.get().1 == self.entries_max
        {
            self.written
                .push(open.remove().0.write_manifest_file().await?);
        }

        let spec = self.table.spec(spec)?;
        let (writer, entries) = self.open.entry(key).or_insert_with(|| {
            let output = self
                .table
                .home
                .warehouse
                .output(self.table.new_url("metadata", "avro"));
            let builder = ManifestWriterBuilder::new(
                output,
                Some(self.snapshot_id),
                Arc::clone(self.schema),
                (*spec).clone(),
            );
            (
                if key.1 {
                    builder.build_v2_data()
                } else {
                    builder.build_v2_deletes()
                },
                0,
            )
        });
        *entries += 1;
        Ok(writer)
    }
}
