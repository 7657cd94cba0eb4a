//! Deletes the rows for which a condition holds, by writing their files again without them.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use arrow_select::filter::filter_record_batch;
use futures_util::TryStreamExt as _;
use iceberg::arrow::schema_to_arrow_schema;
use iceberg::spec::ManifestContentType;
use ottla_process::now_ms;

use super::copying::Destination;
use super::filter::RowFilter;
use super::merge::{ROUND_BYTES_MAX, ROUND_FILES_MAX};
use super::reading::conform_batch;
use super::{Change, DataFiles, Table, manifests};
use crate::error::{Error, Result};

/// A deletion of rows. It can go on with a later version of its table.
pub(crate) struct Deletion {
    condition: String,
    begun_ms: i64,
    /// Whether each file that was searched has such a row, by its URL.
    searched: HashMap<String, bool>,
    progress: Arc<DeletionProgress>,
}

/// How far a deletion has come.
#[derive(Debug, Default)]
pub(crate) struct DeletionProgress {
    pub(crate) files: AtomicU64,
    /// The files that are known to have no such row any more.
    pub(crate) finished_files: AtomicU64,
    pub(crate) deleted_rows: AtomicU64,
}

impl Deletion {
    pub(crate) fn new(condition: String, progress: Arc<DeletionProgress>) -> Self {
        Self {
            condition,
            begun_ms: now_ms(),
            searched: HashMap::new(),
            progress,
        }
    }
}

impl Table {
    /// Fails unless `deletion` can be applied to this table.
    pub(crate) fn check_deletion(&self, deletion: &Deletion) -> Result {
        self.filter_for(deletion).map(drop)
    }

    fn filter_for(&self, deletion: &Deletion) -> Result<RowFilter> {
        if self
            .manifests
            .iter()
            .any(|it| it.content != ManifestContentType::Data)
        {
            return Err(Error::Table(format!(
                "another engine has deleted rows of {}, so delete these with it too",
                self.name
            )));
        }
        let schema = schema_to_arrow_schema(self.metadata().current_schema())?;
        RowFilter::new(&deletion.condition, &schema, deletion.begun_ms)
    }

    /// Searches all files before it changes any, so a condition that fails on a row deletes
    /// nothing.
    pub(crate) async fn delete_rows(&mut self, deletion: &mut Deletion) -> Result {
        let mut filter = self.filter_for(deletion)?;
        let mut files = Vec::new();
        for manifest in &self.manifests {
            let entries = manifests::live_entries(&self.home.warehouse, manifest).await?;
            let sized = entries.iter();
            files.extend(sized.map(|it| (it.file_path().to_owned(), it.file_size_in_bytes())));
        }
        let progress = &deletion.progress;
        progress.files.store(files.len() as u64, Relaxed);
        progress.finished_files.store(0, Relaxed);

        for (url, bytes) in &files {
            if !deletion.searched.contains_key(url) {
                let has_rows = self.has_rows(url, *bytes, &mut filter).await?;
                deletion.searched.insert(url.clone(), has_rows);
            }
            let is_finished = !deletion.searched[url];
            progress
                .finished_files
                .fetch_add(is_finished.into(), Relaxed);
        }

        files.retain(|(url, _)| deletion.searched[url]);
        let mut rest = &files[..];
        while !rest.is_empty() {
            let mut total = 0;
            let round = rest.iter().take(ROUND_FILES_MAX).take_while(|(_, bytes)| {
                total += bytes;
                total - bytes < ROUND_BYTES_MAX
            });
            let (round, later) = rest.split_at(round.count());
            let rows = self.rewrite_without(round, &mut filter).await?;
            progress.deleted_rows.fetch_add(rows, Relaxed);
            progress
                .finished_files
                .fetch_add(round.len() as u64, Relaxed);
            rest = later;
        }

        // A table without a writer gets no other sweep.
        self.sweep().await
    }

    async fn has_rows(&self, url: &str, bytes: u64, filter: &mut RowFilter) -> Result<bool> {
        let mut batches = self.reader(url, bytes, &filter.schema).await?.build()?;
        let mut has_rows = false;
        while let Some(batch) = batches.try_next().await? {
            let batch = conform_batch(batch, &filter.schema)?;
            has_rows |= filter.others(&batch)?.false_count() > 0;
        }
        Ok(has_rows)
    }

    /// Commits copies of `files` without the rows of `filter`, and returns the number of those.
    async fn rewrite_without(
        &mut self,
        files: &[(String, u64)],
        filter: &mut RowFilter,
    ) -> Result<u64> {
        let schema = Arc::clone(self.metadata().current_schema());
        let target = Arc::new(schema_to_arrow_schema(&schema)?);
        let mut copies = DataFiles::default();
        let mut change = Change {
            changes_rows: true,
            ..Change::default()
        };
        let mut deleted = 0;

        for (url, bytes) in files {
            let drop_rows = |batch| {
                let batch = conform_batch(batch, &target)?;
                let is_kept = filter.others(&batch)?;
                deleted += is_kept.false_count() as u64;
                Ok(filter_record_batch(&batch, &is_kept)?)
            };
            let to = Destination {
                schema: &schema,
                files: &mut copies,
                latest: None,
            };
            self.copy_live_rows(url, *bytes, to, drop_rows).await?;
            change
                .removed
                .insert(url.clone(), ManifestContentType::Data);
        }
        self.commit_files(change, &mut copies, None).await?;
        Ok(deleted)
    }
}
