//! One row for each key: a record's row is appended, and the key's last row gets a position delete.

mod deleted_keys;
mod deletes;
mod index;
mod repeated;
mod rest;
mod rows;
mod truncate;
mod unchanged;

use std::collections::HashMap;
use std::ops::RangeInclusive;
use std::sync::Arc;

use arrow_array::cast::AsArray as _;
use arrow_array::{BooleanArray, RecordBatch};
use arrow_buffer::BooleanBufferBuilder;
use arrow_select::filter::filter_record_batch;
use futures_util::TryStreamExt as _;
use iceberg::arrow::schema_to_arrow_schema;
use iceberg::spec::{DataContentType, DataFile, SchemaRef, Struct, TableMetadata};
use ottla_process::now_ms;
use parquet::arrow::arrow_reader::RowSelection;

pub(super) use self::deleted_keys::KeyFile;
pub(crate) use self::deleted_keys::fuzz_deleted_keys;
use self::index::{Checkpoint, Entry, Index, RowLocation};
pub(super) use self::rows::cell_value;
use self::unchanged::OmittedValues;
use super::data_files::WrittenRows;
use super::reading::conform_batch;
use super::{DataFiles, Table, TableContext, manifests};
use crate::columns::{ID, KAFKA, partitions_and_timestamps};
use crate::error::{Error, Result};

const UPDATES_MAX: usize = 8_192;
/// The updates of a batch that lack large values, which are read back into it. More of them share
/// more pages, so their number follows the size of the last such batch.
const PARTIAL_UPDATES: RangeInclusive<usize> = 256..=2_048;
const FILLED_BATCH_BYTES: usize = 16 << 20;

/// The state of a table that keeps one row per key: the index of keys, and the live rows of each
/// file.
pub(crate) struct LatestRows {
    index: Index,
    /// The data files, by numbers that are never reused.
    files: HashMap<u32, File>,
    numbers: HashMap<String, u32>,
    last_number: u32,
    /// The updates of the current batch.
    updates: Vec<Update>,
    partial_updates: usize,
    partial_updates_max: usize,
    /// Counts the rows without a key that the batch has changed, by their digests.
    equal_rows: HashMap<Vec<u8>, u64>,
    /// The topic has several partitions, so the times of deletions matter.
    pub(crate) has_partitions: bool,
    /// The time of the newest [`KeyFile`] that was missing when the index was rebuilt.
    pub(crate) lost_deletions_ms: Option<i64>,
    /// The deletions since the last commit, as a [`KeyFile`] has them.
    deleted_keys: Vec<u8>,
    /// The number of live rows at the last commit.
    pub(crate) rows: u64,
}

/// An upsert or deletion of one key, queued for a table that keeps one row per key.
#[derive(Debug, Default)]
pub(crate) struct Update {
    pub(crate) id: Vec<u8>,
    /// The index of the new row in the batch. `None` deletes the key.
    pub(crate) row: Option<u32>,
    /// The columns that keep their values.
    pub(crate) unchanged: Vec<String>,
    /// The key that the row had before.
    pub(crate) former_id: Option<Vec<u8>>,
    pub(crate) partition: i32,
    pub(crate) timestamp: i64,
}

/// A data file, with a bitmap of the rows that are not deleted.
struct File {
    url: String,
    is_live: BooleanBufferBuilder,
    deleted: usize,
    /// The time of the first deletion, if there is one.
    deleted_since_ms: Option<i64>,
    /// The next commit writes its deletes anew.
    has_changed: bool,
    /// The URL of the lake's one file of deletes for it.
    deletes: Option<String>,
    /// The file's size. Like the next two fields, it is known once the file is committed.
    bytes: u64,
    spec: i32,
    partition: Struct,
}

impl LatestRows {
    /// Creates an empty tracker of the latest row for each key in `table`, without reading the
    /// table's files.
    fn new(table: &Table) -> Self {
        Self {
            index: Index::new(&table.home.state_dir, &table.metadata().uuid().to_string()),
            files: HashMap::new(),
            numbers: HashMap::new(),
            last_number: 0,
            updates: Vec::new(),
            partial_updates: 0,
            partial_updates_max: *PARTIAL_UPDATES.start(),
            equal_rows: HashMap::new(),
            has_partitions: false,
            lost_deletions_ms: None,
            deleted_keys: Vec::new(),
            rows: 0,
        }
    }

    /// Loads the index that locates each key's latest row in a lake table. It uses the previous
    /// writer's checkpoint if possible, and otherwise scans the data files.
    pub(crate) async fn load(table: &Table) -> Result<Self> {
        let mut latest = Self::new(table);
        if let Some(Checkpoint {
            numbers,
            last_number,
            ..
        }) = latest.index.restore(table.metadata().current_snapshot_id())
        {
            latest.numbers = numbers;
            latest.last_number = last_number;
            return latest.read_files(table).await.map(|()| latest);
        }

        latest.read_files(table).await?;
        latest.read_deleted_keys(table).await?;
        for number in 1..=latest.last_number {
            latest.read_keys(table, number).await?;
        }
        Ok(latest)
    }

    /// Saves the index from record keys to rows, so that the table's next writer need not rebuild
    /// it. Call it only after all rows are committed.
    pub(crate) fn close(self, table: &Table) -> Result {
        let Some(snapshot_id) = table.metadata().current_snapshot_id() else {
            return Ok(());
        };
        let checkpoint = Checkpoint {
            snapshot_id,
            numbers: self.numbers,
            last_number: self.last_number,
        };
        Ok(self.index.close(&checkpoint, self.rows)?)
    }

    /// Deletes a table's local index, which maps each key to the location of its row.
    pub(crate) fn delete_index(home: &TableContext, table: &TableMetadata) {
        Index::new(&home.state_dir, &table.uuid().to_string()).delete();
    }

    /// Loads the list of data files from the table's manifests, and marks their deleted rows. Fails
    /// if the table has equality deletes.
    async fn read_files(&mut self, table: &Table) -> Result {
        let mut deletes = Vec::new();
        for manifest in &table.manifests {
            for entry in manifests::live_entries(&table.home.warehouse, manifest).await? {
                match entry.content_type() {
                    DataContentType::Data => {
                        self.record_file_metadata(manifest.partition_spec_id, &entry.data_file);
                    }
                    DataContentType::PositionDeletes => deletes.push(entry.data_file),
                    DataContentType::EqualityDeletes => {
                        return Err(Error::Table(
                            "another engine has left equality deletes: rewrite its files there"
                                .into(),
                        ));
                    }
                }
            }
        }

        for file in deletes {
            self.read_deletes(table, &file).await?;
        }
        self.recount_live_rows();
        Ok(())
    }

    /// Reads the row keys of the data file with this number, and adds them to the index that
    /// locates each key's latest row.
    async fn read_keys(&mut self, table: &Table, number: u32) -> Result {
        let schema = schema_to_arrow_schema(table.metadata().current_schema())?;
        let columns = [schema.index_of(ID)?, schema.index_of(KAFKA)?];
        let schema = Arc::new(schema.project(&columns)?);
        let File { url, bytes, .. } = &self.files[&number];
        let mut batches = table.reader(url, *bytes, &schema).await?.build()?;
        let url = url.clone();
        let mut start = 0;

        while let Some(batch) = batches.try_next().await? {
            let written = WrittenRows {
                url: url.clone(),
                start,
                rows: (0..batch.num_rows() as u32).collect(),
            };
            start += batch.num_rows();
            self.index(&conform_batch(batch, &schema)?, &[written])?;
        }
        Ok(())
    }

    /// Returns the number and tracking state of the data file at `url`, registering the file if it
    /// is new. The state is extended to cover at least `rows` rows, and added rows count as not
    /// deleted.
    fn track_file(&mut self, url: &str, rows: usize) -> (u32, &mut File) {
        let number = *self
            .numbers
            .entry(url.to_owned())
            .or_insert(self.last_number + 1);
        self.last_number = self.last_number.max(number);

        let file = self.files.entry(number).or_insert_with(|| File {
            url: url.to_owned(),
            is_live: BooleanBufferBuilder::new(rows),
            deleted: 0,
            deleted_since_ms: None,
            has_changed: false,
            deletes: None,
            bytes: 0,
            spec: 0,
            partition: Struct::empty(),
        });
        file.is_live
            .append_n(rows.saturating_sub(file.is_live.len()), true);
        (number, file)
    }

    /// Records a data file's size, partition spec and partition.
    fn record_file_metadata(&mut self, spec: i32, data: &DataFile) {
        let (_, file) = self.track_file(data.file_path(), data.record_count() as usize);
        file.bytes = data.file_size_in_bytes();
        file.spec = spec;
        file.partition = data.partition().clone();
    }

    /// Updates the cached count of the rows in the table's data files that have not been deleted.
    fn recount_live_rows(&mut self) {
        self.rows = self
            .files
            .values()
            .map(|file| (file.is_live.len() - file.deleted) as u64)
            .sum();
    }

    /// Records the data file and position of each key's latest row, after `batch` has been written.
    /// Rows that are already superseded are skipped.
    pub(super) fn index(&mut self, batch: &RecordBatch, written: &[WrittenRows]) -> Result {
        let Some(ids) = batch
            .column_by_name(ID)
            .and_then(|column| column.as_binary_opt::<i64>())
        else {
            return Ok(());
        };
        let (partitions, times) = partitions_and_timestamps(batch)?;

        for WrittenRows { url, start, rows } in written {
            let (file, _) = self.track_file(url, start + rows.len());
            let is_live = &self.files[&file].is_live;
            for (position, row) in (*start..)
                .zip(rows)
                .filter(|(position, _)| is_live.get_bit(*position))
            {
                let row = *row as usize;
                let place = RowLocation {
                    file,
                    position: position as u32,
                };
                let entry = Entry {
                    place,
                    partition: partitions.value(row),
                    timestamp: times.value(row) / 1_000,
                };
                self.index.insert(ids.value(row), entry)?;
            }
        }
        Ok(())
    }

    /// Tells whether the data file at `url` should be written again without its deleted rows: if
    /// they are half of its rows, or if one was deleted before `deadline_ms`.
    pub(super) fn needs_rewrite(&self, url: &str, deadline_ms: i64) -> bool {
        let file = self.numbers.get(url).map(|number| &self.files[number]);
        file.is_some_and(|it| it.deleted * 2 >= it.is_live.len() || it.is_overdue(deadline_ms))
    }

    /// Tells whether a data file still has a row that was deleted before `deadline_ms`.
    pub(super) fn has_overdue_rows(&self, deadline_ms: i64) -> bool {
        self.files.values().any(|file| file.is_overdue(deadline_ms))
    }

    /// Selects the rows of the data file at `url` that are not deleted; `None` for an unknown file.
    pub(super) fn live_rows(&self, url: &str) -> Option<RowSelection> {
        Some(self.files[self.numbers.get(url)?].live_rows())
    }

    /// Queues an upsert or deletion, to be applied when the current batch is written.
    pub(crate) fn push(&mut self, update: Update) {
        self.partial_updates += usize::from(!update.unchanged.is_empty());
        self.updates.push(update);
    }

    /// Returns whether the queue of row updates has reached its limit. Partial updates, which omit
    /// some columns' values, also have a limit of their own.
    pub(crate) fn is_full(&self) -> bool {
        self.updates.len() >= UPDATES_MAX || self.partial_updates >= self.partial_updates_max
    }

    /// Marks all of the table's rows as deleted, and discards the queued updates.
    pub(crate) fn truncate(&mut self) {
        self.updates.clear();
        self.equal_rows.clear();
        for file in self.files.values_mut() {
            (0..file.is_live.len()).for_each(|position| file.delete(position));
        }
    }

    /// Applies the queued updates to the table, writing only the last row of each key in `batch`. A
    /// partial update takes its omitted values from the key's previous row. Returns the number of
    /// partial updates whose omitted values could not be found.
    pub(crate) async fn write(
        &mut self,
        table: &Table,
        files: &mut DataFiles,
        schema: SchemaRef,
        batch: RecordBatch,
    ) -> Result<u64> {
        let mut is_kept = vec![false; batch.num_rows()];
        let mut unchanged = OmittedValues::default();
        let mut incomplete = 0;
        let updates = std::mem::take(&mut self.updates);
        let mut entries = HashMap::<&[u8], Entry>::with_capacity(updates.len());
        let ids = updates
            .iter()
            .flat_map(|update| update.former_id.as_deref().into_iter().chain([&*update.id]));
        let known = self.index.get_all(ids.collect())?;

        for update @ &Update {
            partition,
            timestamp,
            ..
        } in &updates
        {
            let find = |id: &[u8]| entries.get(id).or_else(|| known.get(id)).copied();
            let last = find(&update.id);
            // A topic that gains partitions has a key in two, and then only time tells the order.
            if last.is_some_and(|last| last.partition != partition && last.timestamp > timestamp) {
                continue;
            }

            if let (Some(row), false) = (update.row, update.unchanged.is_empty()) {
                let is_live = |RowLocation { file, position }| match self.files.get(&file) {
                    Some(file) => {
                        update.former_id.is_some() || file.is_live.get_bit(position as usize)
                    }
                    None => {
                        file == RowLocation::BATCH
                            && (update.former_id.is_some() || is_kept[position as usize])
                    }
                };

                match update
                    .former_id
                    .as_deref()
                    .map_or(last, find)
                    .filter(|entry| is_live(entry.place))
                {
                    Some(source) => unchanged.add(row, &update.unchanged, source.place),
                    None => incomplete += 1,
                }
            }

            let last = last.map_or(RowLocation::NOWHERE, |entry| entry.place);
            match self.files.get_mut(&last.file) {
                Some(file) => file.delete(last.position as usize),
                None if last.file == RowLocation::BATCH => is_kept[last.position as usize] = false,
                None => {}
            }

            if let Some(row) = &update.row {
                is_kept[*row as usize] = true;
            }
            let place = update.row.map_or(last, |position| RowLocation {
                file: RowLocation::BATCH,
                position,
            });
            entries.insert(
                &update.id,
                Entry {
                    place,
                    partition,
                    timestamp,
                },
            );
        }

        for (id, entry) in entries {
            match entry.place {
                RowLocation {
                    file: RowLocation::BATCH,
                    position,
                } if is_kept[position as usize] => continue,
                RowLocation {
                    file: RowLocation::BATCH,
                    ..
                } => {
                    self.index.insert(
                        id,
                        Entry {
                            place: RowLocation::NOWHERE,
                            ..entry
                        },
                    )?;
                }
                _ => self.index.insert(id, entry)?,
            }
            self.note_deletion(id, entry);
        }

        let batch = unchanged.fill(batch, self, table, files).await?;
        incomplete += unchanged.count_missing(&batch);
        let batch = filter_record_batch(&batch, &BooleanArray::from(is_kept))?;
        let written = files.write(table, schema, batch.clone()).await?;
        if let count @ 1.. = std::mem::take(&mut self.partial_updates) {
            let fitting = FILLED_BATCH_BYTES * count / batch.get_array_memory_size().max(1);
            self.partial_updates_max = fitting
                .min(count * 8)
                .clamp(*PARTIAL_UPDATES.start(), *PARTIAL_UPDATES.end());
        }
        self.equal_rows.clear();
        self.index(&batch, &written).map(|()| incomplete)
    }
}

impl File {
    fn is_overdue(&self, deadline_ms: i64) -> bool {
        self.deleted_since_ms.is_some_and(|ms| ms < deadline_ms)
    }

    /// Returns the Parquet row selection that skips this data file's deleted rows.
    fn live_rows(&self) -> RowSelection {
        RowSelection::from_filters(&[self.is_live.finish_cloned().into()])
    }

    /// Marks the row at this position as deleted.
    fn delete(&mut self, position: usize) {
        if position < self.is_live.len() && self.is_live.get_bit(position) {
            self.is_live.set_bit(position, false);
            self.deleted += 1;
            self.deleted_since_ms.get_or_insert_with(now_ms);
            self.has_changed = true;
        }
    }
}
