//! Converts the rows of one running query to source records, and sends them on in batches.

use std::mem;
use std::sync::mpsc::SyncSender;

use ottla_connect_api::{Error, Record, Result, SourceOffset, SourceRecord};
use ottla_formats::{Schema, SchemaAndValue, Value, java};

use super::{Instants, Offset, OrderBy, Position, Reader, Settings};
use crate::database::POLL_BYTES_MAX;
use crate::jdbc::driver::{Cell, ResultColumn, SqlType, TableColumn, find_column};

/// The state of one running query, which converts its rows to source records and sends them on in
/// batches.
pub(super) struct Scan<'a> {
    pub(super) reader: &'a mut Reader,
    pub(super) settings: &'a Settings,
    pub(super) order: &'a OrderBy,
    pub(super) instants: Option<&'a Instants>,
    pub(super) described: &'a [TableColumn],
    pub(super) polls: &'a SyncSender<Vec<SourceRecord>>,
    /// The rows lie behind the reader's position, which stays as it is.
    pub(super) is_behind: bool,

    /// The schema, and the type of each field. They are known with the first row.
    pub(super) shape: Option<(Schema, Vec<SqlType>)>,
    pub(super) records: Vec<SourceRecord>,
    /// The position of each record.
    pub(super) positions: Vec<Position>,
    pub(super) bytes: usize,
    /// The position of the last row.
    pub(super) last: Position,
    /// The offset that stores that position.
    pub(super) last_offset: Offset,
}

impl Scan<'_> {
    /// Converts a query's result row to a source record and adds it to the batch. A full batch is
    /// sent off first.
    pub(super) fn add_row(&mut self, columns: &[ResultColumn], cells: &[Cell<'_>]) -> Result<()> {
        let extra = usize::from(self.order.timestamp.is_some())
            + usize::from(self.order.incrementing.is_some())
            + usize::from(self.order.counts_instants);
        let (own, order) = cells.split_at(cells.len().saturating_sub(extra));
        let marked = self.instants.map(|instants| instants.mark(own));
        let own = marked.as_deref().unwrap_or(own);
        let (position, offset) = self.order.offset(order, self.settings)?;
        if self.records.len() >= self.settings.poll_rows_max || self.bytes >= POLL_BYTES_MAX {
            // A restart reads only later timestamps, so one counts once all its rows are read.
            self.send_batch(position != self.last)?;
        }

        self.positions.push(position);
        self.last = position;
        self.last_offset = offset;
        if self.shape.is_none() {
            self.shape = Some(self.schema_and_types(&columns[..own.len().min(columns.len())])?);
        }

        let record = |value| SourceRecord::new(Record::new(self.reader.topic.clone(), value), None);
        let row = self
            .shape
            .as_ref()
            .map(|(schema, kinds)| self.value(schema, kinds, own));
        self.records.extend(row.map(|row| {
            row.map_or_else(
                |error| record(to_schemaless_map(columns, own)).failed(error),
                record,
            )
        }));
        self.bytes += own.iter().map(Cell::bytes).sum::<usize>();
        Ok(())
    }

    /// Returns the records' schema and the mapped SQL type of each result column.
    fn schema_and_types(&self, columns: &[ResultColumn]) -> Result<(Schema, Vec<SqlType>)> {
        let kinds: Vec<SqlType> = columns
            .iter()
            .map(|column| self.settings.mapping.mapped_type(column.kind))
            .collect();
        let schema = Schema::structure(columns.iter().zip(&kinds).map(|(column, kind)| {
            let is_required =
                find_column(self.described, &column.name).is_some_and(|column| !column.is_nullable);
            (
                column.name.as_str(),
                self.settings
                    .mapping
                    .schema(*kind)
                    .with_optional(column.adds_nulls || !is_required),
            )
        }));
        if let Some(name) = schema.repeated_field() {
            return Err(Error::setting(
                "query",
                format!("Two columns are named {name}."),
            ));
        }

        Ok((
            self.reader.table.iter().fold(schema, |schema, table| {
                schema.with_name(table.name.as_str())
            }),
            kinds,
        ))
    }

    /// Converts a result row to a record value, a struct of `schema`. Counts the cells that lose
    /// precision, and fails if one does not fit its field's type.
    fn value(
        &self,
        schema: &Schema,
        kinds: &[SqlType],
        cells: &[Cell<'_>],
    ) -> Result<SchemaAndValue> {
        let values = schema
            .fields()
            .iter()
            .zip(kinds)
            .zip(cells)
            .map(|((field, kind), cell)| {
                if self.settings.mapping.loses_precision(*kind, cell) {
                    self.reader.context.count("rounded_values", 1);
                }
                self.settings.mapping.value(*kind, cell).ok_or_else(|| {
                    let name = field.name();
                    let text = java::quoted(&cell.text().unwrap_or_default());
                    let kind = field.schema().type_name();
                    Error::record(format!(
                        "The column {name} holds {text}, which is no {kind}."
                    ))
                })
            });
        Ok(SchemaAndValue::new(
            schema.clone(),
            Value::Struct(values.collect::<Result<_>>()?),
        ))
    }

    /// Sends the buffered records to the task as one batch. If `is_complete` says that no further
    /// row has the last row's position, advances the source offset to it.
    pub(super) fn send_batch(&mut self, is_complete: bool) -> Result<()> {
        let advances = is_complete && !self.is_behind && self.last != self.reader.position;
        let mut records = mem::take(&mut self.records);

        if let Some(last) = records.last_mut() {
            let offset = SourceOffset {
                partition: self.reader.partition.clone(),
                offset: Some(self.last_offset.to_fields()),
            };
            last.source_offset = advances.then_some(offset);
            self.polls
                .send(records)
                .map_err(|_| Error::failed("The task has stopped."))?;
        }

        for sent in self.positions.drain(..) {
            self.reader.recount.add_sent(sent, self.is_behind);
        }
        if advances {
            self.reader.position = self.last;
            self.reader.offset = self.last_offset;
        }
        self.bytes = 0;
        Ok(())
    }
}

/// Converts a row to a schemaless map of column names to text, or to bytes if they are not UTF-8,
/// for the dead letter queue.
fn to_schemaless_map(columns: &[ResultColumn], cells: &[Cell<'_>]) -> SchemaAndValue {
    let value = |cell: &Cell<'_>| match (cell.text(), cell) {
        (None, Cell::Bytes(bytes)) => bytes.to_vec().into(),
        (text, _) => text.as_deref().into(),
    };
    SchemaAndValue::schemaless(Value::Map(
        columns
            .iter()
            .zip(cells)
            .map(|(column, cell)| (column.name.as_str().into(), value(cell)))
            .collect(),
    ))
}
