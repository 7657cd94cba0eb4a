//! Old snapshots expire, and files that no snapshot names are deleted.

use std::collections::HashSet;

use iceberg::spec::{MAIN_BRANCH, ManifestFile, SnapshotRef, SnapshotRetention, TableMetadata};
use ottla_process::now_ms;

use super::file_name::{FileName, HINT, METADATA};
use super::latest::KeyFile;
use super::{Change, Table, manifests};
use crate::error::Result;
use crate::warehouse::Warehouse;

const SNAPSHOTS_MAX: usize = 1_000;
const SWEEP_INTERVAL_MS_MAX: i64 = 3_600_000;

impl Table {
    /// Returns the ids of the Iceberg snapshots that are due to expire. The table's own "Snapshot
    /// Retention Policy" applies if set, and otherwise the configured retention. A snapshot's age
    /// counts from its replacement, since a reader may have opened it just before.
    pub(super) fn expired_snapshots(&self) -> Vec<i64> {
        if !self.is_gc_enabled() {
            return Vec::new();
        }

        let mut snapshots: Vec<_> = self.metadata().snapshots().collect();
        snapshots.sort_by_key(|snapshot| snapshot.sequence_number());

        let age_ms = self.expiry_property("max-snapshot-age-ms");
        // The commit may add one.
        let surplus = if age_ms.is_some() {
            0
        } else {
            (snapshots.len() + 1).saturating_sub(SNAPSHOTS_MAX)
        };
        let oldest_ms = now_ms().saturating_sub(age_ms.unwrap_or(self.retention_ms()));
        let pairs = snapshots.windows(2).enumerate();
        let expired = pairs
            .take_while(|(index, pair)| *index < surplus || pair[1].timestamp_ms() < oldest_ms);
        let protected = self.protected_snapshots();
        expired
            .map(|(_, pair)| pair[0].snapshot_id())
            .filter(|id| !protected.contains(id))
            .collect()
    }

    /// Returns the ids of the snapshots that branches and tags keep from expiring.
    fn protected_snapshots(&self) -> HashSet<i64> {
        let mut protected = HashSet::new();
        for (name, reference) in &self.version.references {
            let (count, age_ms, own_age_ms) = match reference.retention {
                SnapshotRetention::Tag { max_ref_age_ms } => (None, None, max_ref_age_ms),
                SnapshotRetention::Branch {
                    min_snapshots_to_keep: count,
                    max_snapshot_age_ms,
                    max_ref_age_ms,
                } => (
                    count
                        .map(i64::from)
                        .or(self.expiry_property("min-snapshots-to-keep")),
                    max_snapshot_age_ms,
                    max_ref_age_ms,
                ),
            };

            let age = |snapshot: &SnapshotRef| now_ms() - snapshot.timestamp_ms();
            let own_age_ms = if name != MAIN_BRANCH {
                own_age_ms.or(self.expiry_property("max-ref-age-ms"))
            } else {
                None
            };
            let kept = (0..)
                .zip(self.ancestors(Some(reference.snapshot_id)))
                .take_while(|(index, snapshot)| match index {
                    0 => own_age_ms.is_none_or(|ms| age(snapshot) <= ms),
                    _ => Some(*index) < count || Some(age(snapshot)) <= age_ms,
                });
            protected.extend(kept.map(|(_, snapshot)| snapshot.snapshot_id()));
        }
        protected
    }

    /// Reads the table property `history.expire.{name}` as a number.
    fn expiry_property(&self, name: &str) -> Option<i64> {
        self.metadata()
            .properties()
            .get(&format!("history.expire.{name}"))?
            .parse()
            .ok()
    }

    /// Returns whether the table property `gc.enabled` allows garbage collection.
    fn is_gc_enabled(&self) -> bool {
        self.metadata()
            .properties()
            .get("gc.enabled")
            .is_none_or(|value| value.eq_ignore_ascii_case("true"))
    }

    /// Expires old snapshots, and deletes the table's unreferenced files that are older than the
    /// retention. It deletes only files that the lake itself wrote, and keeps any that a pending
    /// commit might still add.
    pub(super) async fn sweep(&mut self) -> Result {
        // The entry of a removed file has the least and the greatest value of each column, and the
        // current snapshot never expires.
        if self.manifests.iter().any(ManifestFile::has_deleted_files) {
            self.commit_snapshot(self.builder(), Change::default())
                .await?;
        }
        if !self.expired_snapshots().is_empty() && !self.is_ahead_of_clock() {
            self.commit(self.builder()).await?;
        }

        let table = self.metadata();
        let oldest_ms = self.retained_since_ms();
        let named = self.referenced_files().await?;
        let is_dead = |name: &str, written_ms| {
            let undecided = if name.ends_with(METADATA) {
                FileName::for_metadata(table).number() + 1
            } else {
                table.next_sequence_number()
            };
            let may_delete = written_ms < oldest_ms && self.is_gc_enabled();
            may_delete
                && FileName::parse(name, table)
                    .is_some_and(|name| name.number() < undecided && !named.contains(&name))
        };
        let deleted = self
            .home
            .warehouse
            .remove_below(table.location(), is_dead)
            .await?;

        tracing::debug!(
            "{}: {deleted} files that no snapshot names are deleted",
            self.name
        );
        self.upkeep.next_sweep = now_ms() + self.retention_ms().min(SWEEP_INTERVAL_MS_MAX);
        Ok(())
    }

    /// Collects the lake's files that the table's metadata or any snapshot still refers to.
    async fn referenced_files(&self) -> Result<HashSet<FileName>> {
        let table = self.metadata();
        let warehouse = &self.home.warehouse;
        let mut named = HashSet::new();
        let mut seen = HashSet::new();
        let mut name = |url: &str| named.extend(FileName::parse(url, table));
        name(&self.version.location);
        for earlier in table.metadata_log() {
            name(&earlier.metadata_file);
        }
        for file in &KeyFile::list(self.state_properties()) {
            name(&file.name);
        }

        for snapshot in table.snapshots() {
            for file in &KeyFile::list(&snapshot.summary().additional_properties) {
                name(&file.name);
            }
            name(snapshot.manifest_list());
            for manifest in manifests::read_list(warehouse, snapshot).await? {
                if seen.insert(manifest.manifest_path.clone()) {
                    name(&manifest.manifest_path);
                    for entry in &manifests::live_entries(warehouse, &manifest).await? {
                        name(entry.file_path());
                    }
                }
            }
        }
        Ok(named)
    }

    /// Returns the time before which deleted rows and unreferenced files are due to go.
    pub(super) fn retained_since_ms(&self) -> i64 {
        now_ms().saturating_sub(self.retention_ms())
    }

    /// Returns how long replaced snapshots and unreferenced files are kept, in milliseconds.
    fn retention_ms(&self) -> i64 {
        self.home
            .retention
            .as_millis()
            .try_into()
            .unwrap_or(i64::MAX)
    }
}

/// Deletes all files that the lake has written for a dropped table, and returns their number.
pub(crate) async fn delete_files(warehouse: &Warehouse, table: &TableMetadata) -> Result<usize> {
    warehouse
        .remove_below(table.location(), |name, _| {
            name == HINT || FileName::parse(name, table).is_some()
        })
        .await
}
