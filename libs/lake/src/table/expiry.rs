//! Old snapshots expire, and files that no snapshot names are deleted.

use std::collections::HashSet;

use iceberg::spec::TableMetadata;
use ottla_link::process::now_ms;

use super::file_name::{FileName, HINT};
use super::{Table, manifests};
use crate::error::Result;
use crate::warehouse::Warehouse;

const SNAPSHOTS_MAX: usize = 1_000;
const SWEEP_INTERVAL_MS_MAX: i64 = 3_600_000;

impl Table {
    /// A snapshot is kept for the retention after the next one has replaced it, since a reader may
    /// have begun with it just before.
    pub(super) fn expired_snapshots(&self) -> Vec<i64> {
        let mut snapshots: Vec<_> = self.metadata().snapshots().collect();
        snapshots.sort_by_key(|snapshot| snapshot.sequence_number());
        // The commit may add one.
        let surplus = (snapshots.len() + 1).saturating_sub(SNAPSHOTS_MAX);
        let oldest_ms = now_ms().saturating_sub(self.retention_ms());
        let pairs = snapshots.windows(2).enumerate();
        let expired =
            pairs.take_while(|(index, pair)| *index < surplus || pair[1].timestamp_ms() < oldest_ms);
        expired
            .map(|(_, pair)| pair[0].snapshot_id())
            .filter(|id| !self.version.referenced.contains(id))
            .collect()
    }

    pub(super) async fn sweep(&mut self) -> Result {
        if !self.expired_snapshots().is_empty() {
            self.commit(self.builder()).await?;
        }
        let (table, oldest_ms) = (self.metadata(), now_ms().saturating_sub(self.retention_ms()));
        let named = self.named_files().await?;
        let is_dead = |name: &str, written_ms| {
            let name = FileName::of(name, table).filter(|_| written_ms < oldest_ms);
            name.is_some_and(|name| name.is_decided(table) && !named.contains(&name))
        };
        let deleted = self.home.warehouse.remove_below(table.location(), is_dead).await?;
        tracing::debug!("{}: {deleted} files that no snapshot names are deleted", self.name);
        self.upkeep.next_sweep = now_ms() + self.retention_ms().min(SWEEP_INTERVAL_MS_MAX);
        Ok(())
    }

    async fn named_files(&self) -> Result<HashSet<FileName>> {
        let (table, warehouse) = (self.metadata(), &self.home.warehouse);
        let (mut named, mut seen) = (HashSet::new(), HashSet::new());
        let mut name = |url: &str| named.extend(FileName::of(url, table));
        name(&self.version.location);
        table.metadata_log().iter().for_each(|earlier| name(&earlier.metadata_file));
        for snapshot in table.snapshots() {
            name(snapshot.manifest_list());
            for manifest in manifests::of_snapshot(warehouse, snapshot).await? {
                if seen.insert(manifest.manifest_path.clone()) {
                    name(&manifest.manifest_path);
                    manifests::live_entries(warehouse, &manifest)
                        .await?
                        .iter()
                        .for_each(|it| name(it.file_path()));
                }
            }
        }
        Ok(named)
    }

    fn retention_ms(&self) -> i64 {
        self.home.retention.as_millis().try_into().unwrap_or(i64::MAX)
    }
}

/// Deletes all that the lake has written for a table which the catalog has dropped.
pub(crate) async fn delete_files(warehouse: &Warehouse, table: &TableMetadata) -> Result<usize> {
    warehouse
        .remove_below(table.location(), |name, _| name == HINT || FileName::of(name, table).is_some())
        .await
}
