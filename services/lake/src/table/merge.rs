//! Files are written anew: small ones as larger ones, and others without their deleted or expired
//! rows.

use std::collections::HashMap;
use std::sync::Arc;

use arrow_array::BooleanArray;
use arrow_select::filter::filter_record_batch;
use iceberg::arrow::schema_to_arrow_schema;
use iceberg::spec::{Datum, ManifestContentType, PrimitiveLiteral};
use ottla_process::now_ms;

use super::copying::Destination;
use super::data_files::FILE_BYTES;
use super::file_name::FileName;
use super::reading::conform_batch;
use super::{Change, DataFiles, LatestRows, Table, manifests};
use crate::columns::{TIMESTAMP, partitions_and_timestamps};
use crate::error::Result;

/// The number of small files at which the partition being written is merged.
pub(super) const FILES_MIN: usize = 10;
const SMALL_BYTES: u64 = FILE_BYTES / 2;
/// The most files in one round of merging, during which no records are read.
pub(super) const ROUND_FILES_MAX: usize = 500;
pub(super) const ROUND_BYTES_MAX: u64 = FILE_BYTES;
/// The small files that a round chooses among.
const CANDIDATES_MAX: usize = 100_000;

/// The most rewrites of a file for expired rows within one retention period.
const REWRITES_MAX: i64 = 10;

/// A data file that may be rewritten in a compaction.
#[derive(Debug)]
struct Candidate {
    url: String,
    bytes: u64,
    sequence: i64,
    /// Enough of its rows are deleted or expired.
    is_due: bool,
}

impl Table {
    /// Tells whether a data file should be rewritten to drop expired rows, given its oldest row's
    /// timestamp. To limit how often a file is rewritten, that row must be overdue by `1 /
    /// REWRITES_MAX` of the retention period.
    pub(super) fn needs_expiry_rewrite(&self, oldest_us: i64) -> bool {
        self.row_retention_ms.is_some_and(|ms| {
            oldest_us / 1_000
                < now_ms()
                    .saturating_sub(ms)
                    .saturating_sub(ms / REWRITES_MAX)
        })
    }

    /// Returns a data file's earliest or latest record timestamp in microseconds, or `i64::MAX` if
    /// unknown. `bounds` is the file's Iceberg `lower_bounds` or `upper_bounds`, keyed by field id.
    pub(super) fn time_bound(&self, bounds: &HashMap<i32, Datum>) -> i64 {
        let bound = self
            .metadata()
            .current_schema()
            .field_id_by_name(TIMESTAMP)
            .and_then(|id| bounds.get(&id));
        if let Some(PrimitiveLiteral::Long(us)) = bound.map(Datum::literal) {
            *us
        } else {
            i64::MAX
        }
    }

    /// Runs one bounded round of Iceberg compaction, which merges small files and drops deleted or
    /// expired rows. `latest` is the key index of a table that keeps each key's latest row. Returns
    /// whether there was anything to do.
    pub(super) async fn compact_files(
        &mut self,
        mut latest: Option<&mut LatestRows>,
    ) -> Result<bool> {
        let cutoff_us = self.row_retention_ms.map_or(i64::MIN, |ms| {
            now_ms().saturating_sub(ms).saturating_mul(1_000)
        });
        let mut change = Change::default();
        let mut merged = DataFiles::default();
        let mut files_left = ROUND_FILES_MAX;
        let mut bytes_left = ROUND_BYTES_MAX;

        for mut files in self
            .candidates(latest.as_deref(), cutoff_us, &mut change)
            .await?
        {
            let is_written = files
                .iter()
                .any(|file| file.sequence == self.metadata().last_sequence_number());
            files.sort_by_key(|file| file.bytes);
            let sizes: Vec<u64> = files
                .iter()
                .take(files_left)
                .map(|file| file.bytes)
                .collect();
            let others = files.split_off(count_to_merge(
                &sizes,
                if is_written { FILES_MIN } else { 2 },
                bytes_left,
            ));

            files.sort_by_key(|file| file.sequence);
            for file in files
                .into_iter()
                .chain(others.into_iter().filter(|file| file.is_due))
            {
                if files_left > 0 && bytes_left > 0 {
                    change.changes_rows |= self
                        .copy_unexpired_rows(&file, cutoff_us, latest.as_deref_mut(), &mut merged)
                        .await?;
                    files_left -= 1;
                    bytes_left = bytes_left.saturating_sub(file.bytes);
                    change.removed.insert(file.url, ManifestContentType::Data);
                }
            }
            merged.close_all(self).await?;
        }

        if change.removed.is_empty() {
            return Ok(false);
        }
        self.commit_files(change, &mut merged, latest)
            .await
            .map(|()| true)
    }

    /// Lists the data files that may be compacted, grouped by partition. A file whose rows are all
    /// older than `cutoff_us` is instead marked for removal in `change`.
    async fn candidates(
        &mut self,
        latest: Option<&LatestRows>,
        cutoff_us: i64,
        change: &mut Change,
    ) -> Result<Vec<Vec<Candidate>>> {
        // Rows that another engine has deleted would come back.
        let may_copy = latest.is_some()
            || self
                .manifests
                .iter()
                .all(|manifest| manifest.content == ManifestContentType::Data);
        let timestamp = self
            .metadata()
            .current_schema()
            .field_id_by_name(TIMESTAMP)
            .unwrap_or(0);
        let mut partitions = HashMap::<_, Vec<_>>::new();
        let mut count = 0;
        let mut oldest_us = i64::MAX;

        for manifest in self
            .manifests
            .iter()
            .filter(|manifest| manifest.content == ManifestContentType::Data)
        {
            for entry in manifests::live_entries(&self.home.warehouse, manifest).await? {
                let url = entry.file_path().to_owned();
                let bytes = entry.file_size_in_bytes();
                let file = &entry.data_file;
                if self.time_bound(file.upper_bounds()) < cutoff_us
                    && file.null_value_counts().get(&timestamp) == Some(&0)
                {
                    change.removed.insert(url, ManifestContentType::Data);
                    change.changes_rows = true;
                    continue;
                }

                let first_us = self.time_bound(if may_copy {
                    file.lower_bounds()
                } else {
                    file.upper_bounds()
                });
                oldest_us = oldest_us.min(first_us);

                let is_due = self.needs_expiry_rewrite(first_us)
                    || latest
                        .is_some_and(|latest| latest.needs_rewrite(&url, self.retained_since_ms()));
                let is_small = bytes < SMALL_BYTES
                    && manifest.partition_spec_id == self.metadata().default_partition_spec_id()
                    && FileName::parse(&url, self.metadata()).is_some();
                if may_copy && (is_due || is_small) && count < CANDIDATES_MAX {
                    let candidate = Candidate {
                        url,
                        bytes,
                        sequence: entry.sequence_number.unwrap_or(0),
                        is_due,
                    };
                    partitions
                        .entry(file.partition().clone())
                        .or_default()
                        .push(candidate);
                    count += 1;
                }
            }
        }
        self.upkeep.oldest_us = oldest_us;
        Ok(partitions.into_values().collect())
    }

    /// Copies a data file's live rows to `merged`, apart from those older than `cutoff_us`. Returns
    /// whether any row had expired.
    async fn copy_unexpired_rows(
        &self,
        file: &Candidate,
        cutoff_us: i64,
        latest: Option<&mut LatestRows>,
        merged: &mut DataFiles,
    ) -> Result<bool> {
        let schema = self.metadata().current_schema();
        let target = Arc::new(schema_to_arrow_schema(schema)?);
        let mut has_expired = false;
        let drop_expired = |batch| {
            let batch = conform_batch(batch, &target)?;
            let is_kept: BooleanArray = partitions_and_timestamps(&batch)?
                .1
                .iter()
                .map(|us| Some(us.is_none_or(|us| us >= cutoff_us)))
                .collect();
            has_expired |= is_kept.false_count() > 0;
            Ok(filter_record_batch(&batch, &is_kept)?)
        };

        let to = Destination {
            schema,
            files: merged,
            latest,
        };
        self.copy_live_rows(&file.url, file.bytes, to, drop_expired)
            .await?;
        Ok(has_expired)
    }
}

/// Returns how many of the smallest files to merge, given their `sizes` in ascending order. The
/// largest one merged may be at most twice the size of the others together. This way a row is
/// rewritten only a few times before it is in a full-sized file.
fn count_to_merge(sizes: &[u64], files_min: usize, bytes_max: u64) -> usize {
    let mut total = 0;
    let mut count = 0;
    for (index, size) in sizes.iter().enumerate() {
        let is_worth_it = *size <= total * 2;
        total += size;
        if is_worth_it && total <= bytes_max && (index + 1 >= files_min || total >= SMALL_BYTES) {
            count = index + 1;
        }
    }
    count
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_large_file_is_not_rewritten_for_a_few_small_ones() {
        assert_eq!(count_to_merge(&[1; 9], 10, 100), 0);
        assert_eq!(
            count_to_merge(&[[1; 10].as_slice(), &[21]].concat(), 10, 100),
            10
        );
        assert_eq!(
            count_to_merge(&[[1; 10].as_slice(), &[20]].concat(), 10, 100),
            11
        );
        assert_eq!(count_to_merge(&[1, 50], 2, 100), 0);
        assert_eq!(count_to_merge(&[FILE_BYTES * 3 / 8; 3], 10, FILE_BYTES), 2);
    }
}
