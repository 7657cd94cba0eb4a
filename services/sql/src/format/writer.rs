//! [`RowWriter`]: a row becomes the bytes that ksqlDB writes.

use ottla_client::ProducerRecord;
use ottla_formats::json::{Mapping, Writer};
use ottla_formats::topic::{ColumnType, KeyFormat, KeyWindow, TableColumns};
use ottla_formats::{DataError, Schema};

use super::registered::SchemaWriter;
use super::{Format, delimited, kafka, null_key};
use crate::catalog::{Column, Source, SourceWindow};
use crate::syntax::SourceKind;
use crate::{Result, Value};

/// Writes the records of one stream or table.
#[derive(Clone, Debug)]
pub(crate) struct RowWriter {
    topic: String,
    key: PayloadWriter,
    value: PayloadWriter,
    pub window: Option<SourceWindow>,
    /// `None` for a stream, whose records may lack a key.
    null_key: Option<&'static [u8]>,
}

/// An encoder of a row's columns into a record's key or value.
#[derive(Clone, Debug)]
pub(crate) struct PayloadWriter {
    codec: Codec,
    /// Whether the single column is written unwrapped, so that NULL gives a null key or value.
    is_bare: bool,
}

/// The format-specific encoder of a record's key or value.
#[derive(Clone, Debug)]
enum Codec {
    Nothing,
    Kafka,
    Delimited(char),
    /// JSON, with the schema of the whole key or value.
    Json(Schema),
    Schema(SchemaWriter),
}

impl RowWriter {
    /// Creates a serialiser of rows in the key and value formats of the stream or table `source`.
    pub(crate) fn new(source: &Source) -> Result<Self> {
        let key = PayloadWriter::new(source, true)?;
        let value = PayloadWriter::new(source, false)?;
        Ok(Self {
            topic: source.topic.clone(),
            key,
            value,
            window: source.window,
            null_key: (source.kind == SourceKind::Table).then(|| null_key(source)),
        })
    }

    /// Appends the serialized key and its window to `bytes`. Returns false if the key is null.
    pub(crate) fn write_key(
        &self,
        key: &[Value],
        window: Option<(i64, i64)>,
        bytes: &mut Vec<u8>,
    ) -> Result<bool, DataError> {
        let mut is_written = self.key.write(key, bytes)?;
        if !is_written
            && key == [Value::Null]
            && let Some(null_key) = self.null_key
        {
            bytes.extend_from_slice(null_key);
            is_written = true;
        }
        let Some((kind, (start, end))) = self.window.zip(window) else {
            return Ok(is_written);
        };
        if kind == SourceWindow::Session {
            bytes.extend(end.to_be_bytes());
        }
        bytes.extend(start.to_be_bytes());
        Ok(true)
    }

    /// Appends the serialized value to `bytes`. Returns false if the value is null.
    pub(crate) fn write_value(
        &self,
        values: &[Value],
        bytes: &mut Vec<u8>,
    ) -> Result<bool, DataError> {
        self.value.write(values, bytes)
    }

    /// Serialises a row's key, window and values into a record for the topic.
    pub(crate) fn record(
        &self,
        key: &[Value],
        window: Option<(i64, i64)>,
        values: &[Value],
        timestamp: i64,
    ) -> Result<ProducerRecord, DataError> {
        let mut key_bytes = Vec::new();
        let mut value_bytes = Vec::new();
        Ok(ProducerRecord {
            topic: self.topic.as_str().into(),
            partition: None,
            timestamp: Some(timestamp),
            key: self
                .write_key(key, window, &mut key_bytes)?
                .then(|| key_bytes.into()),
            value: self
                .write_value(values, &mut value_bytes)?
                .then(|| value_bytes.into()),
            headers: Vec::new(),
        })
    }
}

/// Describes the rows of a query's `table` for their header. Returns `None` for the formats that
/// the header does not cover.
pub(crate) fn table_columns(table: &Source) -> Option<TableColumns> {
    let typed = |column: &Column| {
        let schema = column.ty.with_carry().schema();
        (column.name.clone(), ColumnType::of(&schema))
    };
    let format = match table.key_format.format {
        Format::Kafka => KeyFormat::Kafka,
        Format::Json if table.key_format.is_unwrapped() => KeyFormat::Json,
        Format::Json => KeyFormat::Object,
        _ => return None,
    };
    let value = match table.value_format.format {
        _ if table.value_format.is_unwrapped() => return None,
        Format::Json => Some(table.values().map(typed).collect()),
        format if format.is_registered() => None,
        _ => return None,
    };
    let window =
        |window: SourceWindow| window.size_ms().map_or(KeyWindow::Session, KeyWindow::Size);
    Some(TableColumns {
        topic: table.topic.clone(),
        edition: None,
        key: table.keys().map(typed).collect(),
        format,
        window: table.window.map(window),
        value,
    })
}

impl PayloadWriter {
    /// Creates the serialiser for the keys of a stream or table if `is_key` is set, and otherwise
    /// for its values.
    pub(crate) fn new(source: &Source, is_key: bool) -> Result<Self> {
        let (encoding, columns) = source.part(is_key);
        let codec = match encoding.format {
            _ if columns.is_empty() => Codec::Nothing,
            Format::None => Codec::Nothing,
            Format::Kafka => Codec::Kafka,
            Format::Delimited => Codec::Delimited(encoding.delimiter.unwrap_or(',')),
            Format::Json => Codec::Json(encoding.payload_type(&columns).schema()),
            _ => Codec::Schema(SchemaWriter::new(encoding, &columns)?),
        };
        let is_bare = encoding.format == Format::Kafka
            || encoding.is_unwrapped() && encoding.format != Format::Delimited;
        Ok(Self { codec, is_bare })
    }

    /// Serializes `values` into `bytes`. Returns false for a null result, as when `values` is
    /// empty.
    pub(crate) fn write(&self, values: &[Value], bytes: &mut Vec<u8>) -> Result<bool, DataError> {
        let Some(first) = values
            .first()
            .filter(|first| !(self.is_bare && first.is_null()))
        else {
            return Ok(false);
        };
        match &self.codec {
            Codec::Nothing => return Ok(false),
            Codec::Kafka => kafka::write(first, bytes)?,
            Codec::Delimited(delimiter) => delimited::write(values, *delimiter, bytes),
            Codec::Json(schema) => bytes.extend_from_slice(self.json(schema, values)?.as_bytes()),
            Codec::Schema(writer) if self.is_bare => writer.write(first, bytes)?,
            Codec::Schema(writer) => writer.write(&Value::Struct(values.to_vec()), bytes)?,
        }
        Ok(true)
    }

    /// Serialises the column values as a JSON object, or as a bare JSON value if the single column
    /// is unwrapped.
    fn json(&self, schema: &Schema, values: &[Value]) -> Result<String, DataError> {
        let mut out = Writer::record();
        let mapping = Mapping::default().numeric_decimals(true);
        if self.is_bare {
            mapping.write(&mut out, Some(schema), &values[0])?;
        } else {
            out.begin_object();
            for (field, value) in schema.fields().iter().zip(values) {
                out.key(field.name());
                mapping
                    .write(&mut out, Some(field.schema()), value)
                    .map_err(|error| error.within(field.name()))?;
            }
            out.end_object();
        }
        Ok(out.finish())
    }
}
