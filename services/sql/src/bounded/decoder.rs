//! The part of reading a record that needs no other record, so that any thread can do it.

use std::sync::Arc;

use super::input::RecordSemantics;
use crate::catalog::{Role, Source};
use crate::expression::{Context, Expression};
use crate::format::{
    ObjectColumns, RawRecord, ReadError, Reading, Registry, RowBuffers, RowReader,
};
use crate::syntax::{Expr, ExprKind};
use crate::{Result, Value};

/// A decoder of one input's records into rows. It keeps no state between records, so any thread can
/// use it.
#[derive(Debug)]
pub(super) struct Decoder {
    rows: RowReader,
    pub objects: ObjectColumns,
    pub topic: String,
    pub meaning: RecordSemantics,
    /// The filters that can run before the record's value is decoded, which is the costly part.
    pub(crate) early_filters: Vec<Expression>,
}

impl Decoder {
    /// Creates a decoder that turns the records of `source` into rows. `used` flags the columns to
    /// decode. `filters` are the query's conditions, each parsed and compiled; simple conditions
    /// let the decoder skip records early.
    pub(super) fn new(
        source: &Source,
        registry: Option<Arc<dyn Registry>>,
        meaning: RecordSemantics,
        used: &[bool],
        filters: &[(Expr, Expression)],
    ) -> Result<Self> {
        let rows = RowReader::new(source, used, registry)?;
        let rows = match meaning {
            RecordSemantics::Record => rows.lenient(),
            RecordSemantics::Event => rows,
            RecordSemantics::Update => rows.with_key(),
        };
        let is_early = |(expr, filter): &&(Expr, Expression)| {
            // The search for a column in all records has `ROWOFFSET IS NULL` as its condition.
            let is_plain = expr.is_self_contained()
                && !expr
                    .walk()
                    .any(|node| matches!(node.kind, ExprKind::IsNull(_)));
            is_plain
                && filter
                    .columns()
                    .iter()
                    .all(|column| can_filter_early(source, *column, meaning))
        };

        let early_filters = filters
            .iter()
            .filter(is_early)
            .map(|(_, filter)| filter.clone())
            .collect();
        Ok(Self {
            rows,
            objects: ObjectColumns::default(),
            topic: source.topic.clone(),
            meaning,
            early_filters,
        })
    }

    /// Tells whether the query's filters reject a record without its value having to be decoded. If
    /// a filter fails to evaluate, returns false, so that the record is read normally. Pass a
    /// throwaway `context`, since any error recorded there is cleared.
    pub(super) fn can_skip_record(&self, record: &RawRecord<'_>, context: &mut Context) -> bool {
        if self.early_filters.is_empty() {
            return false;
        }

        let mut row = Vec::new();
        let reading = self.rows.read(
            &RawRecord {
                value: None,
                ..*record
            },
            &mut row,
        );
        if !reading.is_ok_and(|reading| reading.unfit == 0 && !reading.has_doubt) {
            return false;
        }

        let passes = self
            .early_filters
            .iter()
            .all(|filter| filter.holds(&row, context));
        !context.take_failure() && !passes
    }

    /// Decodes a record's columns into `row`, and returns its metadata.
    pub(super) fn read(
        &self,
        record: &RawRecord<'_>,
        row: &mut Vec<Value>,
    ) -> Result<Reading, ReadError> {
        let reading = self.rows.read(record, row)?;
        self.objects.attach_original_json(record.value, row);
        Ok(reading)
    }

    /// Returns the buffers for [`Decoder::read_again`].
    pub(super) fn buffers(&self) -> RowBuffers<'_> {
        self.rows.buffers()
    }

    /// Decodes a record into a `row` that is empty or holds an earlier record. Returns `None` if
    /// the record cannot be read.
    #[inline]
    pub(super) fn read_again(
        &self,
        buffers: &mut RowBuffers<'_>,
        record: &RawRecord<'_>,
        row: &mut Vec<Value>,
        reading: &mut Reading,
    ) -> Option<()> {
        if self.rows.refill(buffers, record, row, reading).is_none() {
            *reading = self.rows.read(record, row).ok()?;
        }
        self.objects.attach_original_json(record.value, row);
        Some(())
    }

    /// Tells whether a decoded record yields a row. A tombstone does so only if the topic is
    /// queried directly, rather than through a declared stream or table.
    pub(super) fn has_row(&self, reading: &Reading) -> bool {
        !reading.is_tombstone || self.meaning == RecordSemantics::Record
    }
}

/// Tells whether a filter on `column` may discard a record before its value is decoded. If the
/// records update a table, only key columns qualify: an update that fails any other filter must
/// still remove its key's earlier row.
fn can_filter_early(source: &Source, column: usize, meaning: RecordSemantics) -> bool {
    match source.columns.get(column).map(|column| &column.role) {
        _ if source.changes.is_some() => false,
        Some(Role::Key) => true,
        _ if meaning == RecordSemantics::Update => false,
        Some(Role::Value) => false,
        // `ROWVAL` and `ROWBYTES` have the role of a header without a name.
        Some(Role::Header(name)) => !name.is_empty(),
        Some(Role::Headers) => true,
        None => column > source.columns.len() || source.timestamp.is_none(),
    }
}
