//! The two ends of a topology: records become rows, and rows become records.

use bigdecimal::{BigDecimal, ToPrimitive as _};
use ottla_client::ConsumerRecord;
use ottla_formats::topic::TRUNCATE_HEADER;
use ottla_streams::{Context, Decoder, Encoder, ErrorKind, Processor, Record, Result};

use super::misfits::Misfits;
use super::publisher::without_table_headers;
use super::row::{Key, Row};
use super::{Environment, Incident};
use crate::catalog::{Column, PersistentQuery, Settings, Source, Widening};
use crate::expression::coerce;
use crate::format::{RawRecord, ReadError, Reading, RowEffect, RowReader, RowTime, RowWriter};
use crate::plan::{Input, Plan};
use crate::syntax::{SourceKind, quoted};
use crate::{Type, Value, values};

/// The decoder at a topology's source, which turns one input topic's records into keys, rows and
/// timestamps.
pub(super) struct SourceDecoder {
    rows: RowReader,
    /// Reads no more than the column of the time, if there is one.
    times: Option<RowReader>,
    misfits: Option<Misfits>,
    is_table: bool,
    is_captured: bool,
    /// Whether the records are change events. To skip one would leave its row as it was for good.
    has_changes: bool,
    /// Whether a record without a value is a row too.
    keeps_tombstones: bool,
    /// The window by which the NULL key of a joined table differs from those of the other tables.
    null_mark: Option<(i64, i64)>,
    environment: Environment,
    /// The kinds of errors that end the query.
    fails_on_time: bool,
    fails_on_bytes: bool,
}

impl SourceDecoder {
    /// Creates the decoder that turns the records of one query input into rows. `reads_key` makes
    /// it decode each record's key even if the query selects no key column.
    pub(super) fn new(
        input: &Input,
        reads_key: bool,
        settings: &Settings,
        environment: &Environment,
    ) -> crate::Result<Self> {
        let reader =
            |fields| RowReader::with_fields(&input.source, fields, environment.registry.clone());
        let rows = reader(&input.fields)?;
        Ok(Self {
            rows: if reads_key { rows.with_key() } else { rows },
            times: input
                .source
                .timestamp
                .as_ref()
                .map(|_| reader(&[]))
                .transpose()?,
            misfits: None,
            is_table: input.source.kind == SourceKind::Table,
            is_captured: input.source.is_captured,
            has_changes: input.source.changes.is_some(),
            keeps_tombstones: false,
            null_mark: None,
            environment: environment.clone(),
            fails_on_time: settings.flag("ksql.timestamp.throw.on.invalid") == Some(true),
            fails_on_bytes: settings.flag("ksql.fail.on.deserialization.error") == Some(true),
        })
    }

    /// Has the decoder of a persistent query's `input` ask for wider columns, instead of skipping a
    /// record that does not fit inferred ones.
    pub(super) fn widening(self, input: &Input, reads_objects: bool) -> crate::Result<Self> {
        let misfits = Misfits::new(input, reads_objects, self.environment.registry.clone())?;
        Ok(Self { misfits, ..self })
    }

    /// Has the decoder of a view's `input` give the rows that a bounded query sees.
    pub(super) fn of_view(self, input: &Input) -> Self {
        Self {
            is_captured: true,
            keeps_tombstones: input.source.guess.is_some() && !self.is_table,
            ..self
        }
    }

    /// Keeps the row of a table's NULL group from matching that of another input. `index` is the
    /// position of this table among the inputs of a join.
    pub(super) fn joined_as(self, index: usize) -> Self {
        let mark = -1 - index as i64;
        Self {
            null_mark: Some((mark, mark)),
            ..self
        }
    }

    /// Reads a record that has failed with `error`, if its columns were only inferred. Fails if
    /// they have to be widened first. Returns `None` if the record is unreadable.
    fn read_misfit(
        &self,
        raw: &ConsumerRecord,
        error: &ReadError,
        row: &mut Vec<Value>,
    ) -> Result<Option<Reading>> {
        let Some(misfits) = self.misfits.as_ref().filter(|_| !error.is_transient) else {
            return Ok(None);
        };
        self.stop_for(misfits.wider_numbers(&raw.into()))?;

        if self.fails_on_bytes {
            return Ok(None);
        }
        let reading = misfits.read(&raw.into(), row);
        if reading.is_some() {
            let message = format!(
                "{}-{} at offset {}: a value is NULL, since it is of another kind than its column: {}",
                raw.topic, raw.partition, raw.offset, error.message
            );
            (self.environment.log)(Incident::Failed { message });
        }
        Ok(reading)
    }

    /// Stops the query before its record, if that needs a `widening`.
    fn stop_for(&self, widening: Option<Widening>) -> Result {
        let Some(widening) = widening else {
            return Ok(());
        };
        let sentence = format!("{widening}; declare the columns by CREATE STREAM");
        (self.environment.log)(Incident::TooNarrow(widening));
        Err(ErrorKind::Processing.because(sentence))
    }

    /// Logs a record that cannot be decoded, and returns `Ok` to skip it unless the query is set to
    /// fail on such records. A transient error is always returned, and is not logged.
    fn handle_read_error(&self, raw: &ConsumerRecord, error: ReadError) -> Result {
        if error.is_transient {
            return Err(ErrorKind::Unavailable.because(error.message));
        }

        if self.has_changes {
            return Err(ErrorKind::Processing.because(format_args!(
                "{}-{} at offset {}, {error}. After a migration, CREATE OR REPLACE gives the view \
                 the new columns",
                raw.topic, raw.partition, raw.offset
            )));
        }

        let is_fatal = if error.is_time {
            self.fails_on_time
        } else {
            self.fails_on_bytes
        };
        let outcome = if is_fatal {
            Err(ErrorKind::Processing.because(&error.message))
        } else {
            Ok(())
        };
        (self.environment.log)(Incident::Unreadable {
            topic: raw.topic.to_string(),
            partition: raw.partition,
            offset: raw.offset,
            is_key: error.is_key,
            message: error.message,
            bytes: if error.is_key {
                raw.key.clone()
            } else {
                raw.value.clone()
            },
        });
        outcome
    }
}

impl Decoder<Key, Row> for SourceDecoder {
    fn has_timestamps(&self) -> bool {
        self.times.is_some()
    }

    fn timestamp(&self, raw: &ConsumerRecord) -> Result<i64> {
        let Some(times) = &self.times else {
            return Ok(raw.timestamp);
        };
        let reading = times.read(&raw.into(), &mut Vec::new());
        reading
            .map(|reading| reading.timestamp_ms)
            .map_err(|error| ErrorKind::Deserialization.because(error.message))
    }

    fn decode(&self, raw: &ConsumerRecord) -> Result<Option<Record<Key, Row>>> {
        if self.is_table && RawRecord::from(raw).truncated_table().is_some() {
            if !self.is_captured {
                return Err(ErrorKind::Processing.because(
                    "the table was truncated, and the query has not kept its keys, since the topic \
                     showed no capture when the query began. DROP its result with DELETE TOPIC, and \
                     create it again",
                ));
            }
            let mut event = Record::new(Key::default(), Row::NULL, raw.timestamp);
            event.headers.clone_from(&raw.headers);
            return Ok(Some(event));
        }

        let mut values = Vec::new();
        let mut reading = match self.rows.read(&raw.into(), &mut values) {
            Ok(reading) => reading,
            Err(error) => match self.read_misfit(raw, &error, &mut values)? {
                Some(reading) => reading,
                None => return self.handle_read_error(raw, error).map(|()| None),
            },
        };
        if let Some(misfits) = &self.misfits {
            self.stop_for(misfits.other_types(&raw.into(), &reading, &values))?;
        }

        match std::mem::take(&mut reading.effect) {
            RowEffect::Row => {}
            RowEffect::Copy { sequence } => reading.key.push(sequence.into()),
            RowEffect::Nothing => return Ok(None),
            RowEffect::Truncate => {
                let event = Record::new(Key::default(), Row::NULL, raw.timestamp);
                return Ok(Some(
                    event.with_header(TRUNCATE_HEADER, raw.topic.to_string()),
                ));
            }
        }
        if self.has_changes && reading.unfit > 0 {
            let message = format!(
                "{}-{} at offset {}: a value is NULL, since its column cannot hold it",
                raw.topic, raw.partition, raw.offset
            );
            (self.environment.log)(Incident::Failed { message });
        }

        let null_mark = self.null_mark.filter(|_| reading.key == [Value::Null]);
        Ok(Some(Record {
            key: Key {
                values: reading.key,
                window: reading.window.or(null_mark),
                route: None,
            },
            value: Row((!reading.is_tombstone || self.keeps_tombstones).then_some(values)),
            timestamp: reading.timestamp_ms,
            headers: without_table_headers(&raw.headers),
        }))
    }
}

impl Encoder<Key, Row> for RowWriter {
    fn window_bytes(&self) -> usize {
        self.window.map_or(0, |window| window.bytes())
    }

    fn key(&self, key: &Key, bytes: &mut Vec<u8>) -> Result<bool> {
        self.write_key(&key.values, key.window, bytes)
            .map_err(|cause| ErrorKind::Production.because(cause))
    }

    fn value(&self, row: &Row, bytes: &mut Vec<u8>) -> Result<bool> {
        let Some(values) = &row.0 else {
            return Ok(false);
        };
        self.write_value(values, bytes)
            .map_err(|cause| ErrorKind::Production.because(cause))
    }
}

/// Converts a query's rows to the column types of its result, where those differ from the types
/// that it computes. A stored result keeps its types, and so does the target of `INSERT INTO`.
#[derive(Clone)]
pub(super) struct SinkTypes {
    sink: String,
    /// The columns to convert, by position among the key's columns followed by the value's. Each
    /// has the type that the query computes too.
    columns: Vec<(usize, Column, Type)>,
    key_width: usize,
    is_derived: bool,
}

impl SinkTypes {
    /// Returns `None` if the rows of `plan` need no conversion.
    pub(super) fn new(plan: &Plan, query: &PersistentQuery) -> Option<Self> {
        let sink = &query.sink;
        let pairs = sink.keys().chain(sink.values()).zip(&plan.columns);
        let columns: Vec<_> = pairs
            .enumerate()
            .filter(|(_, (stored, computed))| {
                let may_be_older =
                    stored.ty.has_leaf(Type::is_number) || stored.ty.contains_struct();
                stored.ty != computed.ty || (query.is_widened && may_be_older)
            })
            .map(|(position, (stored, computed))| (position, stored.clone(), computed.ty.clone()))
            .collect();
        (query.writes_sink() && !columns.is_empty()).then(|| Self {
            sink: sink.name.clone(),
            columns,
            key_width: sink.keys().count(),
            is_derived: sink.is_derived,
        })
    }

    /// Converts the values of a row. Fails if one of them, or of the key, does not fit.
    pub(super) fn apply(&self, key: &Key, mut row: Row) -> std::result::Result<Row, String> {
        for (position, column, computed) in &self.columns {
            let Some(position) = position.checked_sub(self.key_width) else {
                if let Some(value) = key.values.get(*position) {
                    self.convert(value, column, computed)?;
                }
                continue;
            };
            if let Some(value) = row.0.as_mut().and_then(|values| values.get_mut(position)) {
                *value = self.convert(value, column, computed)?;
            }
        }
        Ok(row)
    }

    fn convert(
        &self,
        value: &Value,
        column: &Column,
        computed: &Type,
    ) -> std::result::Result<Value, String> {
        if column.ty == Type::String && *computed != Type::String && !value.is_null() {
            return Ok(values::text(value, computed).into());
        }

        // The readers of a query's result take the digit that rounding adds.
        let ty = if self.is_derived {
            column.ty.with_carry()
        } else {
            column.ty.clone()
        };
        conform(value, &ty).ok_or_else(|| {
            format!(
                "{} does not fit the column {column} of {}. Create it again, with the type {computed}",
                values::text(value, computed),
                quoted(&self.sink)
            )
        })
    }
}

/// Converts `value` to `ty`, or returns `None` if that would change a number in it. A struct
/// gets NULL for the fields that its type has gained.
pub(super) fn conform(value: &Value, ty: &Type) -> Option<Value> {
    let whole = || {
        let number = values::to_decimal(value).filter(BigDecimal::is_integer)?;
        number.to_i64()
    };
    match (value, ty) {
        (Value::Null, _) => Some(Value::Null),
        (_, Type::BigInt) => value.as_i64().or_else(whole).map(Value::Int64),
        (_, Type::Integer) => value
            .as_i64()
            .or_else(whole)?
            .try_into()
            .ok()
            .map(Value::Int32),
        (Value::Array(values), Type::Array(ty)) => {
            let values = values.iter().map(|value| conform(value, ty));
            values.collect::<Option<_>>().map(Value::Array)
        }
        (Value::Map(entries), Type::Map(_, ty)) => {
            let entries = entries
                .iter()
                .map(|(key, value)| Some((key.clone(), conform(value, ty)?)));
            entries.collect::<Option<_>>().map(Value::Map)
        }
        (Value::Struct(values), Type::Struct(fields)) => {
            let padded = values.iter().chain(std::iter::repeat(&Value::Null));
            let values = padded
                .zip(fields)
                .map(|(value, (_, ty))| conform(value, ty));
            values.collect::<Option<_>>().map(Value::Struct)
        }
        (Value::Map(entries), Type::Struct(_)) if entries.is_empty() => {
            conform(&Value::Struct(Vec::new()), ty)
        }
        (Value::Float64(_), Type::Decimal { .. }) => coerce(values::to_decimal(value)?.into(), ty),
        _ => coerce(value.clone(), ty),
    }
}

/// The step of a query that sets each output record's timestamp from the column named by the sink's
/// `TIMESTAMP` property.
#[derive(Clone)]
pub(super) struct TimestampAssigner {
    time: RowTime,
    /// The column's position among the key's columns followed by the value's.
    position: usize,
    key_width: usize,
}

impl TimestampAssigner {
    /// Creates the processor that takes each record's timestamp from the sink's timestamp column.
    /// Returns `None` if the sink has no such column.
    pub(super) fn new(sink: &Source) -> crate::Result<Option<Self>> {
        let Some(time) = RowTime::new(sink)? else {
            return Ok(None);
        };
        let position = sink
            .keys()
            .chain(sink.values())
            .position(|column| column.name == sink.columns[time.column].name);
        let key_width = sink.keys().count();
        Ok(position.map(|position| Self {
            time,
            position,
            key_width,
        }))
    }
}

impl Processor<Key, Row> for TimestampAssigner {
    fn process(&mut self, cx: &mut Context<'_, Key, Row>, record: Record<Key, Row>) -> Result {
        let Some(values) = &record.value.0 else {
            let now = cx.stream_time().max(0);
            return cx.forward(record.with_timestamp(now));
        };
        let value = match self.position.checked_sub(self.key_width) {
            Some(position) => values.get(position),
            None => record.key.values.get(self.position),
        };
        match self.time.of(value.unwrap_or(&Value::Null)) {
            Ok(timestamp) => cx.forward(record.with_timestamp(timestamp)),
            Err(cause) => Err(ErrorKind::Production.because(format_args!(
                "a row has no time for the result's TIMESTAMP: {cause}. To go on, give it one by \
                 COALESCE or leave it out by a WHERE, with CREATE OR REPLACE"
            ))),
        }
    }

    fn fork(&self) -> Option<Self> {
        Some(self.clone())
    }
}
