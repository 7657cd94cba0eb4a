//! [`RowReader`]: a record becomes the columns that a query uses.

use std::borrow::Cow;
use std::sync::Arc;

use bytes::Bytes;
use ottla_client::ConsumerRecord;
use ottla_formats::DataError;
use ottla_formats::time_pattern::{Dialect, TimePattern, Zone};
use ottla_formats::topic::{self, Headers, TABLE_HEADER, TRUNCATE_HEADER};

use super::changes::ChangeReader;
use super::conversion::ConversionState;
use super::registered::Registry;
use super::structured::{RowBuffers, StructuredReader};
use super::{Format, delimited, kafka, null_key};
use crate::catalog::{Column, Role, Source, SourceWindow};
use crate::syntax::quoted;
use crate::{Error, Result, Type, Value};

/// A borrowed Kafka record whose key and value have not been decoded yet.
#[derive(Clone, Copy, Debug, Default)]
pub struct RawRecord<'a> {
    pub partition: i32,
    pub offset: i64,
    pub timestamp_ms: i64,
    pub key: Option<&'a [u8]>,
    pub value: Option<&'a [u8]>,
    pub headers: &'a [(Bytes, Option<Bytes>)],
}

/// The cure for a `TRUNCATE` in a shared topic whose earlier records do not name their tables.
pub(crate) const UNNAMED_ROWS_ADVICE: &str =
    "Take an incremental snapshot of the topic's tables, and delete the records before it.";

impl RawRecord<'_> {
    /// Returns the captured table whose earlier rows in this partition are gone, if the record is
    /// the event of a `TRUNCATE`. Its key is that of no row.
    pub(crate) fn truncated_table(&self) -> Option<&Bytes> {
        self.header(TRUNCATE_HEADER)
    }

    /// Returns the captured table that the record is a change of.
    pub(crate) fn table(&self) -> Option<&Bytes> {
        self.header(TABLE_HEADER)
    }

    fn header(&self, name: &str) -> Option<&Bytes> {
        let (_, value) = self.headers.iter().find(|(key, _)| key == name)?;
        value.as_ref()
    }
}

/// A decoded record's metadata, such as its timestamp, its window and whether it is a tombstone.
#[derive(Clone, Debug, Default)]
pub struct Reading {
    /// Whether the record's value is null. The row's value columns are then NULL.
    pub is_tombstone: bool,
    /// The number of values that a lenient reader replaced with NULL because they did not fit.
    pub unfit: u64,
    /// `ROWTIME`
    pub timestamp_ms: i64,
    /// The columns of the key, after [`RowReader::with_key`]; none if it is null.
    pub key: Vec<Value>,
    /// The start and the end of that key's window.
    pub window: Option<(i64, i64)>,
    /// Whether wider column types might have preserved more of the record.
    pub(crate) has_doubt: bool,
    pub(crate) effect: RowEffect,
}

/// What a record does to a table.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) enum RowEffect {
    /// It replaces or deletes the row of its key.
    #[default]
    Row,
    /// It adds or removes one of the equal rows of a table without a key. `sequence` rises with
    /// each change, so that one is known which is sent again. It is empty for the rows of a copy.
    Copy {
        sequence: String,
    },
    /// It removes all rows of its partition.
    Truncate,
    Nothing,
}

/// The reason why a record could not be decoded into a row.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReadError {
    /// Whether the error is in the key.
    pub is_key: bool,
    /// Whether the error is in the column that gives `ROWTIME`.
    pub(crate) is_time: bool,
    /// Whether the schema registry is unavailable. The record must then be retried, not skipped.
    pub(crate) is_transient: bool,
    /// The reason.
    pub message: String,
}

/// A decoder that turns the Kafka records of one stream or table into SQL rows.
#[derive(Debug)]
pub struct RowReader {
    width: usize,
    key: PayloadReader,
    value: PayloadReader,
    /// The row positions that are not decoded from the value, each with its origin.
    others: Vec<(usize, ColumnOrigin)>,
    /// The row position of the `TIMESTAMP` column, and how to parse it.
    time: Option<(usize, RowTime)>,
    window: Option<SourceWindow>,
    null_key: &'static [u8],
    uses_key: bool,
    gives_key: bool,
    /// For a table of change events, this takes the place of `key` and `value`.
    changes: Option<Box<ChangeReader>>,
}

/// The part of a record from which a key column, header column or pseudocolumn is read.
#[derive(Debug)]
enum ColumnOrigin {
    Key(usize),
    Text,
    Bytes,
    Headers,
    Header(String),
    Time,
    Partition,
    Offset,
    WindowStart,
    WindowEnd,
}

/// For each position in a row, the name and type of the column of a key or value that fills it.
pub(super) type Layout = [Option<(String, Type)>];

/// A decoder of a record's key or value into the columns of a row.
#[derive(Debug)]
struct PayloadReader {
    codec: Codec,
    width: usize,
    /// `Some` if the codec yields one unwrapped value. Holds its row position, if it is used.
    bare: Option<Option<usize>>,
    is_lenient: bool,
}

/// The format-specific decoder of a record's key or value.
#[derive(Debug)]
enum Codec {
    /// There are no columns.
    Nothing,
    Kafka(Type),
    /// The delimiter, and the row position and type of each field that is used.
    Delimited(char, Vec<Option<(usize, Type)>>),
    Structured(Box<StructuredReader>),
}

/// The column from which a stream's or table's rows take their timestamp, with the pattern for
/// parsing it, if any.
#[derive(Clone, Debug)]
pub(crate) struct RowTime {
    /// Its position among the source's columns.
    pub column: usize,
    pattern: Option<TimePattern>,
}

impl RowReader {
    /// Creates a decoder of the records of `source` into SQL rows. `used` has a flag for each of
    /// the [`Source::fields`]. An unused field keeps its place in the row, but is left NULL.
    pub fn new(
        source: &Source,
        used: &[bool],
        registry: Option<Arc<dyn Registry>>,
    ) -> Result<Self> {
        let fields = (0..source.fields().len())
            .map(|field| used.get(field).filter(|is_used| **is_used).map(|_| field));
        Self::with_layout(source, fields.collect(), registry)
    }

    /// Creates a reader whose rows have only the given fields.
    pub(crate) fn with_fields(
        source: &Source,
        fields: &[usize],
        registry: Option<Arc<dyn Registry>>,
    ) -> Result<Self> {
        Self::with_layout(source, fields.iter().copied().map(Some).collect(), registry)
    }

    /// Creates a reader that decodes only the chosen columns of `source`, in a chosen order.
    /// `fields[i]` is the index of the source column for position `i` of each row, or `None` to
    /// leave that position unfilled.
    fn with_layout(
        source: &Source,
        mut fields: Vec<Option<usize>>,
        registry: Option<Arc<dyn Registry>>,
    ) -> Result<Self> {
        // An event has the columns of its key in its row too.
        let flat = source.changes.as_ref().map(|_| {
            let value = |it: &Column| match it.role {
                Role::Key => Column::new(&it.name, it.ty.clone(), Role::Value),
                _ => it.clone(),
            };
            Source {
                columns: source.columns.iter().map(value).collect(),
                ..source.clone()
            }
        });
        let source = flat.as_ref().unwrap_or(source);
        // A query writes 9.9 rounded as 10, although the type of its column lacks that digit.
        let widened = source.is_derived.then(|| Source {
            columns: source.columns.iter().map(Column::with_carry).collect(),
            ..source.clone()
        });
        let source = widened.as_ref().unwrap_or(source);
        let width = fields.len();
        let time = RowTime::new(source)?.map(|time| {
            let known = fields.iter().position(|field| *field == Some(time.column));
            if known.is_none() {
                fields.push(Some(time.column));
            }
            (known.unwrap_or(width), time)
        });

        let origin = |(position, field): (usize, &Option<usize>)| {
            Some((position, ColumnOrigin::of(source, (*field)?)?))
        };
        let others: Vec<_> = fields.iter().enumerate().filter_map(origin).collect();
        let value = |field: &Option<usize>| {
            source
                .columns
                .get((*field)?)
                .filter(|column| column.role == Role::Value)
        };
        let values: Vec<_> = fields
            .iter()
            .map(|field| value(field).map(|column| (column.name.clone(), column.ty.clone())))
            .collect();

        let keys: Vec<_> = source.part(true).1.into_iter().map(Some).collect();
        let of_changes = |changes| ChangeReader::new(source, changes, &values, registry.as_ref());
        Ok(Self {
            changes: source.changes.as_ref().map(of_changes).map(Box::new),
            width,
            key: PayloadReader::new(source, true, &keys, registry.clone())?,
            value: PayloadReader::new(source, false, &values, registry)?,
            uses_key: others.iter().any(|(_, origin)| {
                matches!(
                    origin,
                    ColumnOrigin::Key(_) | ColumnOrigin::WindowStart | ColumnOrigin::WindowEnd
                )
            }),
            others,
            time,
            window: source.window,
            null_key: null_key(source),
            gives_key: false,
        })
    }

    /// Makes the reader tolerate values that do not fit their column's type. Each such value
    /// becomes NULL and is counted as a mismatch.
    #[must_use]
    pub(crate) fn lenient(self) -> Self {
        Self {
            key: self.key.lenient(),
            value: self.value.lenient(),
            ..self
        }
    }

    /// Makes the reader also return each record's key and window, in [`Reading::key`] and
    /// [`Reading::window`].
    #[must_use]
    pub fn with_key(self) -> Self {
        Self {
            uses_key: true,
            gives_key: true,
            ..self
        }
    }

    /// Decodes a record into `row`, replacing its contents. Returns further facts about the record,
    /// such as its event time and whether it is a tombstone.
    pub fn read(&self, record: &RawRecord<'_>, row: &mut Vec<Value>) -> Result<Reading, ReadError> {
        let mut reading = Reading {
            is_tombstone: record.value.is_none(),
            timestamp_ms: record.timestamp_ms,
            ..Reading::default()
        };
        if let Some(changes) = &self.changes {
            *row = changes.read(record, &mut reading)?;
            return self.complete(record, &mut reading, row).map(|()| reading);
        }
        if self.uses_key {
            self.read_key(record, &mut reading)?;
        }

        *row = match record.value {
            Some(bytes) => match self.value.read(bytes, record.headers, &mut reading) {
                // A query that reads the raw value wants to see undecodable records too.
                Err(error)
                    if !error.is_transient
                        && self.others.iter().any(|(_, origin)| {
                            matches!(origin, ColumnOrigin::Text | ColumnOrigin::Bytes)
                        }) =>
                {
                    vec![Value::Null; self.value.width]
                }
                read => read?,
            },
            None => vec![Value::Null; self.value.width],
        };
        self.complete(record, &mut reading, row)?;
        Ok(reading)
    }

    /// Returns the reader of the values, if their fields are the columns.
    fn of_fields(&self) -> Option<&StructuredReader> {
        match &self.value.codec {
            Codec::Structured(reader) if self.value.bare.is_none() && self.changes.is_none() => {
                Some(reader)
            }
            _ => None,
        }
    }

    /// Returns the buffers for [`RowReader::refill`].
    pub(crate) fn buffers(&self) -> RowBuffers<'_> {
        self.of_fields()
            .map(StructuredReader::buffers)
            .unwrap_or_default()
    }

    /// Does what [`RowReader::read`] does, but faster. `row` must be empty or an earlier row of
    /// this reader. Returns `None` unless the value is a usual one that fits its columns.
    #[inline]
    pub(crate) fn refill(
        &self,
        buffers: &mut RowBuffers<'_>,
        record: &RawRecord<'_>,
        row: &mut Vec<Value>,
        reading: &mut Reading,
    ) -> Option<()> {
        if row.len() < self.value.width {
            row.resize_with(self.value.width, Value::default);
        }

        self.of_fields()?
            .refill(buffers, record.value?, record.headers, row)?;
        *reading = Reading {
            timestamp_ms: record.timestamp_ms,
            ..Reading::default()
        };
        if self.uses_key {
            self.read_key(record, reading).ok()?;
        }
        if !self.others.is_empty() || self.time.is_some() {
            self.complete(record, reading, row).ok()?;
        }
        Some(())
    }

    /// Adds to a row with a record's value the columns that come from elsewhere, and sets its time.
    fn complete(
        &self,
        record: &RawRecord<'_>,
        reading: &mut Reading,
        row: &mut Vec<Value>,
    ) -> Result<(), ReadError> {
        for (position, origin) in &self.others {
            row[*position] = origin.value(record, reading, &self.value);
        }

        if let Some((position, time)) = &self.time {
            reading.timestamp_ms = match &row[*position] {
                Value::Null if reading.is_tombstone => record.timestamp_ms,
                value => time.of(value).map_err(|cause| ReadError {
                    is_time: true,
                    ..DataError::new(cause).into()
                })?,
            };

            for (position, _) in self
                .others
                .iter()
                .filter(|(_, origin)| matches!(origin, ColumnOrigin::Time))
            {
                row[*position] = reading.timestamp_ms.into();
            }
            row.truncate(self.width);
        }

        if !self.gives_key {
            reading.key.clear();
        }
        Ok(())
    }

    /// Decodes a record's key columns, followed by its window bounds. Empty for a null key.
    pub fn key(&self, record: &RawRecord<'_>) -> Result<Vec<Value>, ReadError> {
        let mut reading = Reading::default();
        self.read_key(record, &mut reading)?;
        reading.key.extend(
            reading
                .window
                .into_iter()
                .flat_map(|(start, end)| [start.into(), end.into()]),
        );
        Ok(reading.key)
    }

    /// Decodes a record's key into `reading`, along with its window if the key is windowed. Does
    /// nothing for a null key.
    fn read_key(&self, record: &RawRecord<'_>, reading: &mut Reading) -> Result<(), ReadError> {
        let Some(mut bytes) = record.key else {
            return Ok(());
        };
        let mut take = || {
            let short = || ReadError {
                is_key: true,
                ..DataError::new("it is too short to have a window").into()
            };
            let (before, time) = bytes.split_last_chunk().ok_or_else(short)?;
            bytes = before;
            Ok::<_, ReadError>(i64::from_be_bytes(*time))
        };

        if let Some(window) = self.window {
            let start = take()?;
            reading.window = Some((
                start,
                window
                    .size_ms()
                    .map_or_else(take, |ms| Ok(start.saturating_add(ms)))?,
            ));
        }

        if bytes == self.null_key && self.key.width == 1 {
            reading.key = vec![Value::Null];
            return Ok(());
        }
        reading.key = self
            .key
            .read(bytes, record.headers, reading)
            .map_err(|error| ReadError {
                is_key: true,
                ..error
            })?;
        Ok(())
    }
}

impl ColumnOrigin {
    /// Returns which part of a record, such as its key or a header, supplies the column at index
    /// `field`. Returns `None` if the record's value does. Indexes past the source's columns stand
    /// for pseudocolumns such as `ROWTIME`.
    fn of(source: &Source, field: usize) -> Option<Self> {
        let Some(column) = source.columns.get(field) else {
            let pseudo = [
                Self::Time,
                Self::Partition,
                Self::Offset,
                Self::WindowStart,
                Self::WindowEnd,
            ];
            return pseudo.into_iter().nth(field - source.columns.len());
        };

        match &column.role {
            Role::Key => source.keys().position(|key| key == column).map(Self::Key),
            Role::Value => None,
            Role::Header(_) if !source.is_in_star(&column.name) => {
                Some(if column.ty == Type::String {
                    Self::Text
                } else {
                    Self::Bytes
                })
            }
            Role::Headers => Some(Self::Headers),
            Role::Header(name) => Some(Self::Header(name.clone())),
        }
    }

    /// Reads this column from `record`: a key field, a header, or a pseudo column such as the
    /// offset or the raw value. `reading` holds the already decoded key and window.
    fn value(&self, record: &RawRecord<'_>, reading: &Reading, value: &PayloadReader) -> Value {
        let header = |(name, value): &(Bytes, Option<Bytes>)| {
            Value::Struct(vec![
                String::from_utf8_lossy(name).as_ref().into(),
                value.clone().into(),
            ])
        };

        match self {
            Self::Key(index) => reading.key.get(*index).cloned().unwrap_or_default(),
            Self::Text => record
                .value
                .map(|bytes| value.text(bytes, record.headers))
                .into(),
            Self::Bytes => record.value.map(<[u8]>::to_vec).into(),
            Self::Headers => Value::Array(record.headers.iter().map(header).collect()),
            Self::Header(name) => record
                .headers
                .iter()
                .rfind(|(key, _)| key == name)
                .and_then(|header| header.1.clone())
                .into(),
            Self::Time => record.timestamp_ms.into(),
            Self::Partition => record.partition.into(),
            Self::Offset => record.offset.into(),
            Self::WindowStart => reading.window.map(|(start, _)| start).into(),
            Self::WindowEnd => reading.window.map(|(_, end)| end).into(),
        }
    }
}

impl PayloadReader {
    /// Creates the deserialiser for the keys of a stream or table if `is_key` is set, and otherwise
    /// for its values. `layout` gives the columns to read and their positions in the row.
    fn new(
        source: &Source,
        is_key: bool,
        layout: &Layout,
        registry: Option<Arc<dyn Registry>>,
    ) -> Result<Self> {
        let (encoding, columns) = source.part(is_key);
        let position =
            |column: &(String, Type)| layout.iter().position(|slot| slot.as_ref() == Some(column));
        let only = if encoding.is_unwrapped() || encoding.format == Format::Kafka {
            columns.first()
        } else {
            None
        };
        let codec = match (encoding.format, only) {
            _ if columns.is_empty() => Codec::Nothing,
            (Format::None, _) => Codec::Nothing,
            (Format::Kafka, _) => Codec::Kafka(columns[0].1.clone()),
            (Format::Delimited, _) => {
                let fields = columns
                    .iter()
                    .map(|column| position(column).map(|index| (index, column.1.clone())));
                Codec::Delimited(encoding.delimiter.unwrap_or(','), fields.collect())
            }
            _ => Codec::Structured(Box::new(StructuredReader::new(
                source, is_key, layout, registry,
            )?)),
        };

        let bare = if encoding.format != Format::Delimited {
            only.map(position)
        } else {
            None
        };
        Ok(Self {
            codec,
            width: layout.len(),
            bare,
            is_lenient: false,
        })
    }

    /// Makes the reader give NULL for a field that does not fit its type, instead of failing.
    fn lenient(self) -> Self {
        let codec = match self.codec {
            Codec::Structured(reader) => Codec::Structured(Box::new(reader.lenient())),
            codec => codec,
        };
        Self {
            codec,
            is_lenient: true,
            ..self
        }
    }

    /// Computes `ROWVAL`, a record's value as text. Plain text is returned as it is, a value with a
    /// schema is decoded to JSON, and any other bytes are escaped.
    fn text(&self, bytes: &[u8], headers: &Headers) -> Value {
        match (&self.codec, topic::plain_text(bytes)) {
            (_, Some(text)) if topic::schema_id(bytes, headers, false).is_none() => text.into(),
            (Codec::Structured(reader), _)
                if let Ok(Some(decoded)) = reader.decode(bytes, headers) =>
            {
                decoded.to_json().into()
            }
            _ => bytes.escape_ascii().to_string().into(),
        }
    }

    /// Decodes a record's key or value into column values. Values that do not fit their column's
    /// type are counted in `reading`.
    fn read(
        &self,
        bytes: &[u8],
        headers: &Headers,
        reading: &mut Reading,
    ) -> Result<Vec<Value>, ReadError> {
        let whole = match &self.codec {
            Codec::Nothing => return Ok(vec![Value::Null; self.width]),
            Codec::Kafka(ty) => kafka::read(bytes, ty)?,
            Codec::Delimited(delimiter, fields) => {
                return Ok(self.read_delimited(bytes, *delimiter, fields, &mut reading.unfit)?);
            }
            Codec::Structured(reader) => {
                let mut fit = ConversionState {
                    is_lenient: self.is_lenient,
                    ..ConversionState::default()
                };
                let whole = reader.read(bytes, headers, &mut fit)?;
                reading.unfit += fit.unfit;
                reading.has_doubt |= fit.has_doubt;
                whole
            }
        };

        match (self.bare, whole) {
            (Some(position), value) => {
                let mut row = vec![Value::Null; self.width];
                if let Some(position) = position {
                    row[position] = value;
                }
                Ok(row)
            }
            (None, Value::Struct(row)) => Ok(row),
            (None, _) => Err(DataError::new("it has no columns").into()),
        }
    }

    /// Decodes a `DELIMITED` payload into a row. `columns` has each field's position in the row and
    /// its type, or `None` to skip it. In lenient mode, an invalid field becomes NULL and is
    /// counted in `unfit`.
    fn read_delimited(
        &self,
        bytes: &[u8],
        delimiter: char,
        columns: &[Option<(usize, Type)>],
        unfit: &mut u64,
    ) -> Result<Vec<Value>, DataError> {
        let text = String::from_utf8_lossy(bytes);
        let fields = delimited::split_fields(&text, delimiter)?;
        let mut row = vec![Value::Null; self.width];
        if fields.len() != columns.len() {
            return Err(DataError::new(format_args!(
                "it has {} fields, not {}",
                fields.len(),
                columns.len()
            )));
        }

        for (field, (position, ty)) in fields
            .iter()
            .zip(columns)
            .filter_map(|(field, column)| Some((field, column.as_ref()?)))
        {
            let is_mangled =
                matches!(text, Cow::Owned(_)) && field.contains(char::REPLACEMENT_CHARACTER);
            let not_utf8 =
                || DataError::new("its text is not UTF-8; `ottla import` converts other encodings");
            match if is_mangled {
                Err(not_utf8())
            } else {
                delimited::parse_field(field, ty)
            } {
                Err(_) if self.is_lenient => *unfit += 1,
                value => row[*position] = value?,
            }
        }
        Ok(row)
    }
}

impl RowTime {
    /// Resolves the source's `TIMESTAMP` column, if any. Fails if it cannot be read as a time.
    pub(crate) fn new(source: &Source) -> Result<Option<Self>> {
        let Some(timestamp) = &source.timestamp else {
            return Ok(None);
        };
        let column = source.position(&timestamp.column)?;
        let name = quoted(&timestamp.column);
        let message = match (&source.columns[column].ty, &timestamp.pattern) {
            (Type::BigInt | Type::Timestamp, None) => {
                return Ok(Some(Self {
                    column,
                    pattern: None,
                }));
            }
            (Type::String, Some(pattern)) => {
                match TimePattern::new(pattern, Dialect::DateTimeFormatter) {
                    Ok(pattern) => {
                        return Ok(Some(Self {
                            column,
                            pattern: Some(pattern),
                        }));
                    }
                    Err(cause) => format!("TIMESTAMP_FORMAT is no pattern: {cause}."),
                }
            }
            (Type::String, None) => {
                format!("The TIMESTAMP column {name} is a STRING, so it needs TIMESTAMP_FORMAT.")
            }
            (ty, Some(_)) => {
                format!("TIMESTAMP_FORMAT needs a column of the type STRING, and {name} is {ty}.")
            }
            (ty, None) => {
                format!("The TIMESTAMP column {name} is {ty}, not BIGINT, TIMESTAMP or STRING.")
            }
        };
        Err(Error::invalid(message))
    }

    /// Converts a value of the column that holds a row's event time (the `TIMESTAMP` property) to
    /// epoch milliseconds. Fails with the reason if it is not a valid time.
    pub(crate) fn of(&self, value: &Value) -> Result<i64, String> {
        let time = match (value, &self.pattern) {
            (Value::Int64(ms) | Value::Timestamp(ms), _) => Ok(*ms),
            (Value::String(text), Some(pattern)) => pattern
                .parse(text)
                .and_then(|time| time.epoch_ms(&Zone::UTC)),
            _ => return Err("its TIMESTAMP column is null".to_owned()),
        };
        match time {
            Ok(..0) => Err("its TIMESTAMP column is before 1970".to_owned()),
            time => time.map_err(|cause| format!("its TIMESTAMP column is no time: {cause}")),
        }
    }
}

impl<'a> From<&'a ConsumerRecord> for RawRecord<'a> {
    fn from(record: &'a ConsumerRecord) -> Self {
        Self {
            partition: record.partition,
            offset: record.offset,
            timestamp_ms: record.timestamp,
            key: record.key.as_deref(),
            value: record.value.as_deref(),
            headers: &record.headers,
        }
    }
}

impl From<DataError> for ReadError {
    fn from(error: DataError) -> Self {
        Self {
            is_key: false,
            is_time: false,
            is_transient: false,
            message: error.to_string(),
        }
    }
}

impl From<topic::Error> for ReadError {
    fn from(error: topic::Error) -> Self {
        Self {
            is_transient: matches!(error, topic::Error::Registry(_)),
            ..DataError::new(error).into()
        }
    }
}

impl std::fmt::Display for ReadError {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(
            f,
            "the {}: {}",
            if self.is_key { "key" } else { "value" },
            self.message
        )
    }
}

impl std::error::Error for ReadError {}
