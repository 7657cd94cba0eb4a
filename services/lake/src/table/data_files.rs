//! The Parquet files of the next commit: one for each partition that rows go to.
//!
//! A file that encodes its rows as they come holds buffers and a compressor for each column. So
//! only the first few do that. The others gather their rows, and encode a whole row group at once.

use std::collections::HashMap;
use std::sync::Arc;

use arrow_array::{RecordBatch, UInt32Array};
use arrow_select::concat::concat_batches;
use iceberg::spec::{DataFile, Datum, PrimitiveLiteral, PrimitiveType, Schema, SchemaRef, Struct};

use iceberg::writer::CurrentFileStatus as _;
use iceberg::writer::file_writer::{
    FileWriter as _, FileWriterBuilder as _, ParquetWriter, ParquetWriterBuilder,
};
use indexmap::IndexMap;
use parquet::basic::{Compression, Encoding, ZstdLevel};
use parquet::file::properties::{EnabledStatistics, WriterProperties};
use parquet::schema::types::ColumnPath;

use super::Table;
use crate::columns::{KAFKA, VALUE};
use crate::error::{Error, Result};

pub(super) const FILE_BYTES: u64 = 128 << 20;
/// An open file holds one row group in memory.
const ROW_GROUP_BYTES: usize = 8 << 20;
/// A column with more distinct values than fit is written without a dictionary.
const DICTIONARY_BYTES: usize = 256 << 10;
/// The size of a page and of a dictionary, where single rows are read back.
const LOOKUP_PAGE_BYTES: usize = 16 << 10;
/// A column with smaller values on average keeps large pages, which compress better.
const WIDE_VALUE_BYTES: usize = 256;
/// The most files that encode their rows as they come.
const STREAMED_FILES_MAX: usize = 8;
/// The most rows that the other files gather: each of them, and all together.
const GATHERED_FILE_BYTES_MAX: usize = 16 << 20;
const GATHERED_BYTES_MAX: usize = 64 << 20;
/// The most that those files have encoded and not closed, since it waits in memory for its upload.
const ENCODED_BYTES_MAX: usize = 64 << 20;
/// The memory of a row group's description in a file's footer, for each column.
const CHUNK_BYTES: usize = 512;
/// Files times columns, whose statistics wait in memory: with so many the writer commits early.
const STATISTICS_MAX: usize = 20_000;
/// A longer least or greatest value is left out of the manifest.
const BOUND_BYTES_MAX: usize = 64;

/// The Parquet files being written for a table's next commit, with at most one open per partition.
#[derive(Default)]
pub(crate) struct DataFiles {
    /// The schema of the open files.
    schema: Option<SchemaRef>,
    open: IndexMap<Struct, OpenFile>,
    closed: Vec<DataFile>,
    statistics: usize,
}

struct OpenFile {
    url: String,
    /// The number of its rows, including the gathered ones.
    rows: usize,
    is_streamed: bool,
    gathered: Vec<RecordBatch>,
    gathered_bytes: usize,
    /// The memory that it holds for encoded rows, unless it is streamed.
    encoded_bytes: usize,
    writer: Option<ParquetWriter>,
}

/// A record of which rows of a batch went into one data file, and at which row position they start
/// in that file.
pub(crate) struct WrittenRows {
    pub(super) url: String,
    pub(super) start: usize,
    pub(super) rows: Vec<u32>,
}

impl DataFiles {
    pub(crate) fn is_empty(&self) -> bool {
        self.open.is_empty() && self.closed.is_empty()
    }

    /// Returns whether the column statistics held in memory for the finished data files have
    /// reached their limit, `STATISTICS_MAX`.
    pub(crate) fn is_full(&self) -> bool {
        self.statistics >= STATISTICS_MAX
    }

    /// Writes each row to the file of its partition.
    pub(crate) async fn write(
        &mut self,
        table: &Table,
        schema: SchemaRef,
        batch: RecordBatch,
    ) -> Result<Vec<WrittenRows>> {
        if self.schema.as_ref() != Some(&schema) {
            self.close_all(table).await?;
            self.schema = Some(Arc::clone(&schema));
        }

        let partitions = table.split(&batch)?;
        let mut written = Vec::new();
        for (partition, rows) in partitions.into_iter().filter(|(_, rows)| !rows.is_empty()) {
            let part = if rows.len() == batch.num_rows() {
                batch.clone()
            } else {
                arrow_select::take::take_record_batch(&batch, &UInt32Array::from(rows.clone()))?
            };
            let (url, start) = self.write_partition(table, partition, part).await?;
            written.push(WrittenRows { url, start, rows });
        }
        self.limit_memory(table).await?;
        Ok(written)
    }

    /// Returns the final size in bytes of the data file at `url`, closing it first if it is still
    /// open. Returns `None` if it is not among the files written for the table's next commit.
    pub(super) async fn close_and_measure(
        &mut self,
        table: &Table,
        url: &str,
    ) -> Result<Option<u64>> {
        let index = self.open.values().position(|file| file.url == url);
        if let Some(index) = index {
            self.close(table, index).await?;
        }

        Ok(self
            .closed
            .iter()
            .find(|file| file.file_path() == url)
            .map(DataFile::file_size_in_bytes))
    }

    /// Appends rows to a partition's open file, opening one if needed. Returns the file's URL and
    /// the position of the first new row in it.
    async fn write_partition(
        &mut self,
        table: &Table,
        partition: Struct,
        rows: RecordBatch,
    ) -> Result<(String, usize)> {
        let index = self.open.get_index_of(&partition).unwrap_or_else(|| {
            let streamed = self.open.values().filter(|file| file.is_streamed);
            let is_streamed = streamed.count() < STREAMED_FILES_MAX;
            self.open
                .insert_full(partition, OpenFile::new(table, is_streamed))
                .0
        });

        let file = &mut self.open[index];
        let place = (file.url.clone(), file.rows);
        file.rows += rows.num_rows();
        file.gathered_bytes += rows.get_array_memory_size();
        file.gathered.push(rows);
        if file.is_streamed || file.gathered_bytes > GATHERED_FILE_BYTES_MAX {
            self.encode(table, index).await?;
            let writer = self.open[index].writer.as_ref();
            if writer.is_some_and(|it| it.current_written_size() as u64 >= FILE_BYTES) {
                self.close(table, index).await?;
            }
        }
        Ok(place)
    }

    /// Encodes the most gathered rows, and closes the largest files, until both fit their limits.
    async fn limit_memory(&mut self, table: &Table) -> Result {
        while let Some(index) = self.largest_beyond(GATHERED_BYTES_MAX, |it| it.gathered_bytes) {
            self.encode(table, index).await?;
        }
        while let Some(index) = self.largest_beyond(ENCODED_BYTES_MAX, |it| it.encoded_bytes) {
            self.close(table, index).await?;
        }
        Ok(())
    }

    /// Returns the index of the file with the most `bytes`, if all together exceed `bytes_max`.
    fn largest_beyond(&self, bytes_max: usize, bytes: fn(&OpenFile) -> usize) -> Option<usize> {
        if self.open.values().map(bytes).sum::<usize>() <= bytes_max {
            return None;
        }
        (0..self.open.len()).max_by_key(|index| bytes(&self.open[*index]))
    }

    /// Hands the gathered rows of the open file at `index` to its writer.
    async fn encode(&mut self, table: &Table, index: usize) -> Result {
        let file = &mut self.open[index];
        let gathered = std::mem::take(&mut file.gathered);
        file.gathered_bytes = 0;
        let (Some(schema), Some(first)) = (&self.schema, gathered.first()) else {
            return Ok(());
        };
        let rows = concat_batches(first.schema_ref(), &gathered)?;
        drop(gathered);

        let writer = match &mut file.writer {
            Some(writer) => writer,
            None => {
                let mut properties = if table.has_lookups {
                    lookup_properties(schema, &rows)
                } else {
                    properties(schema)
                };
                if !file.is_streamed {
                    // Each write then ends its row group, and frees the columns' buffers.
                    properties = properties
                        .into_builder()
                        .set_max_row_group_bytes(Some(1))
                        .build();
                }
                let builder = ParquetWriterBuilder::new(properties, Arc::clone(schema));
                let output = table.home.warehouse.output(file.url.clone());
                file.writer.insert(builder.build(output).await?)
            }
        };

        let bytes_before = writer.current_written_size();
        writer.write(&rows).await?;
        if !file.is_streamed {
            let footer_bytes = schema.field_id_to_fields().len() * CHUNK_BYTES;
            file.encoded_bytes += writer.current_written_size() - bytes_before + footer_bytes;
        }
        Ok(())
    }

    /// Closes and takes all files, and returns them with the schema that was last written.
    pub(super) async fn finish(
        &mut self,
        table: &Table,
    ) -> Result<(Option<SchemaRef>, Vec<DataFile>)> {
        self.close_all(table).await?;
        let Self { schema, closed, .. } = std::mem::take(self);
        Ok((schema, closed))
    }

    /// Finishes writing all of the table's open data files.
    pub(super) async fn close_all(&mut self, table: &Table) -> Result {
        // Only the last one can be removed without moving another.
        self.open.reverse();
        for index in (0..self.open.len()).rev() {
            self.close(table, index).await?;
        }
        Ok(())
    }

    /// Finishes the open file at `index`, and adds its Iceberg metadata to the closed files.
    async fn close(&mut self, table: &Table, index: usize) -> Result {
        self.encode(table, index).await?;
        let Some((
            partition,
            OpenFile {
                writer: Some(file), ..
            },
        )) = self.open.swap_remove_index(index)
        else {
            return Ok(());
        };

        let incomplete = |error| Error::Table(format!("a data file cannot be described: {error}"));
        for mut builder in file.close().await? {
            builder
                .partition(partition.clone())
                .partition_spec_id(table.metadata().default_partition_spec_id());
            let whole = builder.build().map_err(incomplete)?;
            builder
                .lower_bounds(without_long_bounds(whole.lower_bounds()))
                .upper_bounds(without_long_bounds(whole.upper_bounds()));
            self.statistics += whole.column_sizes().len();
            self.closed.push(builder.build().map_err(incomplete)?);
        }
        Ok(())
    }
}

impl OpenFile {
    fn new(table: &Table, is_streamed: bool) -> Self {
        Self {
            url: table.new_url("data", "parquet"),
            rows: 0,
            is_streamed,
            gathered: Vec::new(),
            gathered_bytes: 0,
            encoded_bytes: 0,
            writer: None,
        }
    }
}

/// Returns the Parquet writer's settings for a file of this schema.
pub(super) fn properties(schema: &Schema) -> WriterProperties {
    let mut properties = WriterProperties::builder()
        .set_compression(Compression::ZSTD(ZstdLevel::default()))
        .set_max_row_group_bytes(Some(ROW_GROUP_BYTES))
        .set_dictionary_page_size_limit(DICTIONARY_BYTES)
        .set_statistics_enabled(EnabledStatistics::Chunk)
        // `iceberg` passes over a row group whose bounds were cut. The file's bounds would then be
        // too narrow, and readers would skip rows.
        .set_statistics_truncate_length(None);
    for rising in
        ["offset", "timestamp"].map(|name| ColumnPath::new(vec![KAFKA.into(), name.into()]))
    {
        properties = properties
            .set_column_dictionary_enabled(rising.clone(), false)
            .set_column_encoding(rising, Encoding::DELTA_BINARY_PACKED);
    }

    // No query compares whole records, and two of them would be in the footer for each row group.
    if schema
        .field_by_name(VALUE)
        .is_some_and(|field| *field.field_type == PrimitiveType::Binary.into())
    {
        properties =
            properties.set_column_statistics_enabled(VALUE.into(), EnabledStatistics::None);
    }
    properties.build()
}

/// Returns Parquet writer settings that use small pages for the columns with large values in
/// `first_rows`. Small pages make it cheap to read back one such value. That is needed when a later
/// update of its row omits the value.
fn lookup_properties(schema: &Schema, first_rows: &RecordBatch) -> WriterProperties {
    let mut properties = properties(schema).into_builder();
    let mut widest = 0;
    for (field, column) in first_rows
        .schema_ref()
        .fields()
        .iter()
        .zip(first_rows.columns())
    {
        let bytes =
            column.to_data().get_slice_memory_size().unwrap_or(0) / first_rows.num_rows().max(1);
        if bytes >= WIDE_VALUE_BYTES && field.name() != KAFKA {
            let leaf = field
                .data_type()
                .is_nested()
                .then_some(["list", "element"])
                .into_iter()
                .flatten();
            let path = ColumnPath::new(
                [field.name().as_str()]
                    .into_iter()
                    .chain(leaf)
                    .map(str::to_owned)
                    .collect(),
            );
            properties = properties
                .set_column_data_page_size_limit(path.clone(), LOOKUP_PAGE_BYTES)
                .set_column_dictionary_page_size_limit(path, LOOKUP_PAGE_BYTES);
            widest = widest.max(bytes);
        }
    }

    // The writer looks at a page's size only after so many values.
    LOOKUP_PAGE_BYTES
        .checked_div(widest)
        .into_iter()
        .fold(properties, |builder, rows| {
            builder.set_write_batch_size(rows.max(1))
        })
        .build()
}

/// Returns the column bounds without the strings and binary values longer than `BOUND_BYTES_MAX`.
fn without_long_bounds(bounds: &HashMap<i32, Datum>) -> HashMap<i32, Datum> {
    let is_short = |bound: &Datum| match bound.literal() {
        PrimitiveLiteral::String(text) => text.len() <= BOUND_BYTES_MAX,
        PrimitiveLiteral::Binary(bytes) => bytes.len() <= BOUND_BYTES_MAX,
        _ => true,
    };
    bounds
        .iter()
        .filter(|(_, bound)| is_short(bound))
        .map(|(id, bound)| (*id, bound.clone()))
        .collect()
}
