//! The two ends of a topology: records become rows, and rows become records.

use ottla_client::ConsumerRecord;
use ottla_streams::{Context, Decoder, Encoder, ErrorKind, Processor, Record, Result};

use super::row::{Key, Row};
use super::{Environment, Evaluator, Incident};
use crate::catalog::{Column, Settings, Source};
use crate::expression::overflows_by_one_digit;
use crate::format::{ReadError, RowReader, RowTime, RowWriter};
use crate::plan::Input;
use crate::syntax::quoted;
use crate::{Value, values};

/// The decoder at a topology's source, which turns one input topic's records into keys, rows and
/// timestamps.
pub(super) struct SourceDecoder {
    rows: RowReader,
    /// Reads no more than the column of the time, if there is one.
    times: Option<RowReader>,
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
            environment: environment.clone(),
            fails_on_time: settings.flag("ksql.timestamp.throw.on.invalid") == Some(true),
            fails_on_bytes: settings.flag("ksql.fail.on.deserialization.error") == Some(true),
        })
    }

    /// Logs a record that cannot be decoded, and returns `Ok` to skip it unless the query is set to
    /// fail on such records. A transient error is always returned, and is not logged.
    fn handle_read_error(&self, raw: &ConsumerRecord, error: ReadError) -> Result {
        if error.is_transient {
            return Err(ErrorKind::Unavailable.because(error.message));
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
        let mut values = Vec::new();
        match self.rows.read(&raw.into(), &mut values) {
            Ok(reading) => Ok(Some(Record {
                key: Key {
                    values: reading.key,
                    window: reading.window,
                    route: None,
                },
                value: Row((!reading.is_tombstone).then_some(values)),
                timestamp: reading.timestamp_ms,
                headers: raw.headers.clone(),
            })),
            Err(error) => self.handle_read_error(raw, error).map(|()| None),
        }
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

/// A check that fails an `INSERT INTO` if rounding makes a decimal overflow its column, as when
/// 9.99 becomes 10.0. The target stream's readers would otherwise skip the record. Streams created
/// by a query are exempt, since their readers accept such values.
#[derive(Clone)]
pub(super) struct DecimalOverflowCheck {
    stream: String,
    /// The columns with decimals, by position among the key's columns followed by the value's.
    columns: Vec<(usize, Column)>,
    key_width: usize,
}

impl DecimalOverflowCheck {
    /// Creates the check that fails an `INSERT INTO` when rounding has made a decimal too long for
    /// the sink's column. Returns `None` if the sink needs no check.
    pub(super) fn new(sink: &Source) -> Option<Self> {
        let all = sink.keys().chain(sink.values()).cloned().enumerate();
        let columns: Vec<_> = all
            .filter(|(_, column)| column.ty.with_carry() != column.ty)
            .collect();
        let is_needed = !sink.is_derived && !columns.is_empty();
        is_needed.then(|| Self {
            stream: sink.name.clone(),
            columns,
            key_width: sink.keys().count(),
        })
    }

    /// Passes a row through if its `DECIMAL` values fit the target stream's columns. Fails if
    /// rounding has added a digit too many, as when 9.99 becomes 10.0 in a `DECIMAL(2, 1)`.
    pub(super) fn check_decimals_fit(
        &self,
        key: &Key,
        row: Row,
    ) -> std::result::Result<Row, String> {
        for (position, column) in &self.columns {
            let value = match position.checked_sub(self.key_width) {
                Some(position) => row.0.as_ref().and_then(|values| values.get(position)),
                None => key.values.get(*position),
            };
            if let Some(value) = value.filter(|value| overflows_by_one_digit(value, &column.ty)) {
                return Err(format!(
                    "{} does not fit the column {column} of {}; insert into a stream that has {} there",
                    values::text(value, &column.ty),
                    quoted(&self.stream),
                    column.ty.with_carry()
                ));
            }
        }
        Ok(row)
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
    evaluator: Evaluator,
}

impl TimestampAssigner {
    /// Creates the processor that takes each record's timestamp from the sink's timestamp column.
    /// Returns `None` if the sink has no such column.
    pub(super) fn new(sink: &Source, evaluator: &Evaluator) -> crate::Result<Option<Self>> {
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
            evaluator: evaluator.clone(),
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
            Err(cause) => {
                self.evaluator.report(format!("A row is left out: {cause}"));
                Ok(())
            }
        }
    }

    fn fork(&self) -> Option<Self> {
        Some(self.clone())
    }
}
