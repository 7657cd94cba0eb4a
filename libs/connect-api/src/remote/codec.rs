//! The binary encoding of records, values and schemas, as in `java/Encoder.java` and
//! `java/Decoder.java`.
//!
//! Numbers are big-endian. Bytes and strings have a length prefix, which is -1 for null. A value
//! begins with a tag. A schema is sent once on a connection, and then referenced by number. The
//! worker restarts the numbering after a failed call.

use std::collections::HashMap;
use std::sync::Arc;

use bytes::{Buf, BufMut, Bytes, TryGetError};
use ottla_formats::{Type, decimal};

use crate::host::ConsumedRecord;
use crate::record::EarlyOutcome;
use crate::{
    Boundary, Error, Header, Record, Result, Schema, SchemaAndValue, SinkRecord, SourceRecord,
    TopicPartition, Value, Written,
};

/// The size at which both sides clear their schema tables.
const SCHEMAS_MAX: usize = 1024;
/// How deep values and schemas may nest.
const DEPTH_MAX: usize = 256;
/// The schema types, in the order of Java's `Schema.Type`.
const TYPES: [Type; 12] = [
    Type::Int8,
    Type::Int16,
    Type::Int32,
    Type::Int64,
    Type::Float32,
    Type::Float64,
    Type::Boolean,
    Type::String,
    Type::Bytes,
    Type::Array,
    Type::Map,
    Type::Struct,
];
const NO_SCHEMA: i32 = -1;
const NEW_SCHEMA: i32 = -2;
/// Encodes a missing partition, offset, timestamp or schema version.
const ABSENT: i64 = i64::MIN;

impl From<TryGetError> for Error {
    fn from(_: TryGetError) -> Self {
        malformed("they end too early")
    }
}

/// Builds the error for records from the other process that cannot be decoded.
fn malformed(reason: impl std::fmt::Display) -> Error {
    Error::failed(format!(
        "The records from the other process are malformed: {reason}."
    ))
}

/// An encoder of the message bodies sent on one connection between a Connect worker and a plugin
/// process.
#[derive(Default)]
pub(super) struct Encoder {
    pub(super) body: Vec<u8>,
    schemas: HashMap<Schema, i32>,
}

impl Encoder {
    /// Appends a list of source records to the message body, each with its source offset and
    /// transaction boundary.
    pub(super) fn source_records(&mut self, records: &[SourceRecord]) -> Result<()> {
        self.count(records.len());
        for SourceRecord {
            record,
            source_offset,
            boundary,
            ..
        } in records
        {
            self.record(record);
            let offset = source_offset
                .as_ref()
                .map(serde_json::to_vec)
                .transpose()
                .map_err(Error::failed)?;
            self.bytes(offset.as_deref());
            self.body
                .put_u8(boundary.map_or(0, |boundary| 1 + u8::from(boundary == Boundary::Abort)));
            self.body.put_u8(0);
        }
        Ok(())
    }

    /// Encodes a list of records for a sink task in a plugin process, each with its original
    /// partition and offset.
    pub(super) fn sink_records(&mut self, records: &[SinkRecord]) {
        self.count(records.len());
        for SinkRecord {
            record,
            original_partition,
            original_offset,
            consumed,
        } in records
        {
            self.record(record);
            self.text(Some(&original_partition.topic));
            self.body.put_i32(original_partition.partition);
            self.body.put_i64(*original_offset);
            self.bytes(consumed.as_deref().map(Self::consumed_record).as_deref());
        }
    }

    /// Encodes a sink record's original timestamp, key, value and headers. The plugin process does
    /// not read them: it sends them back if the record fails, for the dead letter queue.
    pub(super) fn consumed_record(record: &ConsumedRecord) -> Vec<u8> {
        let mut own = Self::default();
        own.body.put_i64(record.timestamp.unwrap_or(ABSENT));
        own.bytes(record.key.as_deref());
        own.bytes(record.value.as_deref());
        own.raw_headers(&record.headers);
        own.body
    }

    /// Encodes Kafka record headers whose values are bytes without a schema.
    pub(super) fn raw_headers(&mut self, headers: &[(String, Option<Bytes>)]) {
        self.count(headers.len());
        for (key, value) in headers {
            self.text(Some(key));
            self.bytes(value.as_deref());
        }
    }

    /// Encodes the partition and offset of each produced record, or -1 for one that was not
    /// written.
    pub(super) fn written_offsets(&mut self, written: &[Option<Written>]) {
        self.count(written.len());
        for place in written {
            self.body.put_i32(place.map_or(-1, |place| place.partition));
            self.body.put_i64(place.map_or(-1, |place| place.offset));
        }
    }

    /// Appends a record to the message body: its topic, partition, offset, timestamp, key, value
    /// and headers.
    pub(super) fn record(&mut self, record: &Record) {
        self.text(Some(&record.topic));
        for number in [
            record.partition.map(i64::from),
            record.offset,
            record.timestamp,
        ] {
            self.body.put_i64(number.unwrap_or(ABSENT));
        }

        self.data(&record.key);
        self.data(&record.value);
        self.count(record.headers.len());
        for Header { key, data } in &record.headers {
            self.text(Some(key));
            self.data(data);
        }
    }

    /// Encodes a value with its schema, referring to the schema by number if it is cached.
    pub(super) fn data(&mut self, SchemaAndValue { schema, value }: &SchemaAndValue) {
        match schema
            .as_ref()
            .map(|schema| (schema, self.schemas.get(schema).copied()))
        {
            None => self.body.put_i32(NO_SCHEMA),
            Some((_, Some(number))) => self.body.put_i32(number),
            Some((schema, None)) => {
                if self.schemas.len() == SCHEMAS_MAX {
                    self.schemas.clear();
                }
                self.schemas
                    .insert(schema.clone(), self.schemas.len() as i32);
                self.body.put_i32(NEW_SCHEMA);
                self.schema(schema);
            }
        }
        self.value(value);
    }

    /// Encodes a Connect schema, including its nested schemas and default value.
    fn schema(&mut self, schema: &Schema) {
        self.body.put_u8(
            TYPES
                .iter()
                .position(|kind| *kind == schema.kind())
                .unwrap_or_default() as u8,
        );
        self.body.put_u8(schema.is_optional().into());
        self.text(schema.name());
        self.body
            .put_i64(schema.version().map_or(ABSENT, i64::from));
        self.text(schema.doc());
        self.count(schema.parameters().len());
        for (key, value) in schema.parameters() {
            self.text(Some(key));
            self.text(Some(value));
        }

        let inner = [schema.key_schema(), schema.value_schema()]
            .into_iter()
            .flatten()
            .map(|inner| ("", inner));
        let inner: Vec<_> = inner
            .chain(
                schema
                    .fields()
                    .iter()
                    .map(|field| (field.name(), field.schema())),
            )
            .collect();
        self.count(inner.len());
        for (name, schema) in inner {
            self.text(Some(name));
            self.schema(schema);
        }
        self.value(schema.default_value().unwrap_or(&Value::Null));
    }

    /// Writes a Connect value as a one-byte type tag followed by its contents.
    fn value(&mut self, value: &Value) {
        let mut fixed = |tag: u8, bytes: &[u8]| {
            self.body.put_u8(tag);
            self.body.put_slice(bytes);
        };
        let length = |length: usize| (length as i32).to_be_bytes();
        match value {
            Value::Null => fixed(0, &[]),
            Value::Boolean(flag) => fixed(1, &[(*flag).into()]),
            Value::Int8(number) => fixed(2, &number.to_be_bytes()),
            Value::Int16(number) => fixed(3, &number.to_be_bytes()),
            Value::Int32(number) => fixed(4, &number.to_be_bytes()),
            Value::Int64(number) => fixed(5, &number.to_be_bytes()),
            Value::Float32(number) => fixed(6, &number.to_be_bytes()),
            Value::Float64(number) => fixed(7, &number.to_be_bytes()),
            Value::String(text) => fixed(8, &length(text.len())),
            Value::Bytes(bytes) => fixed(9, &length(bytes.len())),
            Value::Decimal(number) => {
                fixed(10, &(number.fractional_digit_count() as i32).to_be_bytes());
            }
            Value::Date(days) => fixed(11, &days.to_be_bytes()),
            Value::Time(ms) => fixed(12, &ms.to_be_bytes()),
            Value::Timestamp(ms) => fixed(13, &ms.to_be_bytes()),
            Value::Array(values) => fixed(14, &length(values.len())),
            Value::Map(entries) => fixed(15, &length(entries.len())),
            Value::Struct(values) => fixed(16, &length(values.len())),
        }

        match value {
            Value::String(text) => self.body.put_slice(text.as_bytes()),
            Value::Bytes(bytes) => self.body.put_slice(bytes),
            Value::Decimal(number) => self.bytes(Some(&decimal::to_bytes(number))),
            Value::Array(values) | Value::Struct(values) => {
                values.iter().for_each(|value| self.value(value));
            }
            Value::Map(entries) => {
                for part in entries.iter().flat_map(|(key, value)| [key, value]) {
                    self.value(part);
                }
            }
            _ => {}
        }
    }

    /// Writes the bytes after their length as an `i32`. `None` is written as the length -1.
    pub(super) fn bytes(&mut self, bytes: Option<&[u8]>) {
        self.body
            .put_i32(bytes.map_or(-1, |bytes| bytes.len() as i32));
        self.body.put_slice(bytes.unwrap_or_default());
    }

    /// Writes a string after its length as an `i32`, which is -1 for `None`.
    fn text(&mut self, text: Option<&str>) {
        self.bytes(text.map(str::as_bytes));
    }

    /// Writes a list's length as an `i32`. The cast is unchecked, since a list too long for an
    /// `i32` would exceed the frame size limit anyway.
    fn count(&mut self, count: usize) {
        self.body.put_i32(count as i32);
    }
}

/// A decoder of the records and values exchanged with a plugin process. It remembers the schemas
/// already received on its connection.
#[derive(Default)]
pub(super) struct Decoder {
    pub(super) body: Bytes,
    schemas: Vec<Schema>,
    /// The previous record's topic, which most records share.
    topic: Arc<str>,
}

impl Decoder {
    /// Creates a decoder of the records, values and schemas in a message from the Java plugin
    /// process.
    pub(super) fn new(body: Bytes) -> Self {
        Self {
            body,
            ..Self::default()
        }
    }

    /// Decodes a list of source records, each with its source offset, any transaction boundary, and
    /// whether it was already dropped or has failed.
    pub(super) fn source_records(&mut self) -> Result<Vec<SourceRecord>> {
        self.list(|this| {
            let record = this.record()?;
            let source_offset = this.json()?;
            let boundary = match this.body.try_get_u8()? {
                0 => None,
                1 => Some(Boundary::Commit),
                _ => Some(Boundary::Abort),
            };
            let verdict = match this.body.try_get_u8()? {
                0 => None,
                1 => Some(EarlyOutcome::Dropped),
                _ => Some(EarlyOutcome::Failed(
                    this.json()?
                        .ok_or_else(|| malformed("a failure is missing"))?,
                )),
            };
            Ok(SourceRecord {
                record,
                source_offset,
                boundary,
                verdict,
            })
        })
    }

    /// Decodes a list of sink records from the message body, each with its original partition and
    /// offset.
    pub(super) fn sink_records(&mut self) -> Result<Vec<SinkRecord>> {
        self.list(|this| {
            let record = this.record()?;
            let original_partition = TopicPartition::new(this.topic()?, this.body.try_get_i32()?);
            let original_offset = this.body.try_get_i64()?;
            let consumed = this.bytes()?.map(|bytes| {
                Self::consumed_record(bytes, original_partition.clone(), original_offset)
            });
            Ok(SinkRecord {
                record,
                original_partition,
                original_offset,
                consumed: consumed.transpose()?.map(Arc::new),
            })
        })
    }

    /// Decodes a sink record's original timestamp, key, value and headers.
    pub(super) fn consumed_record(
        body: Bytes,
        partition: TopicPartition,
        offset: i64,
    ) -> Result<ConsumedRecord> {
        let mut own = Self::new(body);
        let timestamp = own.number()?;
        let key = own.bytes()?;
        let value = own.bytes()?;
        Ok(ConsumedRecord {
            partition,
            offset,
            timestamp,
            key,
            value,
            headers: own.raw_headers()?,
        })
    }

    /// Decodes Kafka record headers whose values are bytes without a schema.
    pub(super) fn raw_headers(&mut self) -> Result<Vec<(String, Option<Bytes>)>> {
        self.list(|this| Ok((this.text()?.unwrap_or_default().to_string(), this.bytes()?)))
    }

    /// Decodes a list that tells at which partition and offset each record was written to Kafka. An
    /// entry is `None` if its record was not written.
    pub(super) fn written(&mut self) -> Result<Vec<Option<Written>>> {
        self.list(|this| {
            let partition = this.body.try_get_i32()?;
            let offset = this.body.try_get_i64()?;
            Ok((partition >= 0).then_some(Written { partition, offset }))
        })
    }

    /// Decodes a Connect record: its topic, partition, offset, timestamp, key, value and headers.
    pub(super) fn record(&mut self) -> Result<Record> {
        let topic = self.topic()?;
        let partition = self.number()?;
        let offset = self.number()?;
        let timestamp = self.number()?;
        let key = self.data()?;
        let value = self.data()?;
        let headers = self.list(|this| {
            Ok(Header {
                key: this.text()?.unwrap_or_default().to_string(),
                data: this.data()?,
            })
        })?;
        Ok(Record {
            topic,
            partition,
            offset,
            key,
            value,
            timestamp,
            headers,
        })
    }

    /// Decodes a Connect value and its schema. A schema is sent in full the first time, and by its
    /// number after that.
    pub(super) fn data(&mut self) -> Result<SchemaAndValue> {
        let schema = match self.body.try_get_i32()? {
            NO_SCHEMA => None,
            NEW_SCHEMA => {
                let schema = self.schema(0)?;
                if self.schemas.len() == SCHEMAS_MAX {
                    self.schemas.clear();
                }
                self.schemas.push(schema.clone());
                Some(schema)
            }
            number => Some(
                self.schemas
                    .get(number as usize)
                    .ok_or_else(|| malformed("a schema is unknown"))?
                    .clone(),
            ),
        };
        Ok(SchemaAndValue::new(schema, self.value(0)?))
    }

    /// Decodes a Connect schema and its nested schemas. `depth` is the current nesting depth, which
    /// is limited.
    fn schema(&mut self, depth: usize) -> Result<Schema> {
        let depth = next_depth(depth)?;
        let kind = *TYPES
            .get(usize::from(self.body.try_get_u8()?))
            .ok_or_else(|| malformed("a type is unknown"))?;
        let is_optional = self.body.try_get_u8()? != 0;
        let name = self.text()?;
        let version = self.number::<i32>()?;
        let doc = self.text()?;
        let parameters = self.list(|this| {
            Ok((
                this.text()?.unwrap_or_default(),
                this.text()?.unwrap_or_default(),
            ))
        })?;

        let inner =
            self.list(|this| Ok((this.text()?.unwrap_or_default(), this.schema(depth)?)))?;
        let mut schema = match (kind, &inner[..]) {
            (Type::Struct, _) => Schema::structure(inner),
            (Type::Array, [(_, element)]) => Schema::array(element.clone()),
            (Type::Map, [(_, key), (_, value)]) => Schema::map(key.clone(), value.clone()),
            _ => Schema::of(kind),
        };
        schema = name.into_iter().fold(schema, Schema::with_name);
        schema = doc.into_iter().fold(schema, Schema::with_doc);
        schema = parameters.iter().fold(schema, |schema, (key, value)| {
            schema.with_parameter(&**key, &**value)
        });
        Ok(schema
            .with_optional(is_optional)
            .with_version(version)
            .with_default(self.value(depth)?))
    }

    /// Decodes a Connect value from its type tag and content. `depth` is the current nesting depth,
    /// which is limited.
    fn value(&mut self, depth: usize) -> Result<Value> {
        let depth = next_depth(depth)?;
        let body = &mut self.body;
        Ok(match body.try_get_u8()? {
            0 => Value::Null,
            1 => Value::Boolean(body.try_get_u8()? != 0),
            2 => Value::Int8(body.try_get_i8()?),
            3 => Value::Int16(body.try_get_i16()?),
            4 => Value::Int32(body.try_get_i32()?),
            5 => Value::Int64(body.try_get_i64()?),
            6 => Value::Float32(body.try_get_f32()?),
            7 => Value::Float64(body.try_get_f64()?),
            8 => self.text()?.into(),
            9 => self.bytes()?.into(),
            10 => {
                let scale = body.try_get_i32()?.into();
                decimal::from_bytes(&self.bytes()?.unwrap_or_default(), scale)
                    .map_err(malformed)?
                    .into()
            }
            11 => Value::Date(body.try_get_i32()?),
            12 => Value::Time(body.try_get_i32()?),
            13 => Value::Timestamp(body.try_get_i64()?),
            14 => Value::Array(self.list(|this| this.value(depth))?),
            15 => Value::Map(self.list(|this| Ok((this.value(depth)?, this.value(depth)?)))?),
            16 => Value::Struct(self.list(|this| this.value(depth))?),
            _ => return Err(malformed("a tag is unknown")),
        })
    }

    /// Decodes a 32-bit count and then that many items, each with `item`.
    fn list<T>(&mut self, mut item: impl FnMut(&mut Self) -> Result<T>) -> Result<Vec<T>> {
        let count = self.body.try_get_u32()? as usize;
        let mut items = Vec::with_capacity(count.min(self.body.len()).min(1024));
        for _ in 0..count {
            items.push(item(self)?);
        }
        Ok(items)
    }

    /// Decodes an optional integer. Returns `None` if it is absent or does not fit `T`.
    fn number<T: TryFrom<i64>>(&mut self) -> Result<Option<T>> {
        match self.body.try_get_i64()? {
            ABSENT => Ok(None),
            number => Ok(T::try_from(number).ok()),
        }
    }

    /// Reads bytes after their length as an `i32`. A negative length stands for null, and gives
    /// `None`.
    pub(super) fn bytes(&mut self) -> Result<Option<Bytes>> {
        match usize::try_from(self.body.try_get_i32()?) {
            Ok(length) if length > self.body.len() => Err(malformed("they end too early")),
            length => Ok(length.ok().map(|length| self.body.split_to(length))),
        }
    }

    /// Decodes a nullable string. Fails if it is not valid UTF-8.
    fn text(&mut self) -> Result<Option<Arc<str>>> {
        self.bytes()?
            .map(|bytes| Ok(str::from_utf8(&bytes).map_err(malformed)?.into()))
            .transpose()
    }

    /// Decodes a topic name, reusing the previous name's allocation if they are equal.
    fn topic(&mut self) -> Result<Arc<str>> {
        let bytes = self.bytes()?.unwrap_or_default();
        if bytes != self.topic.as_bytes() {
            self.topic = str::from_utf8(&bytes).map_err(malformed)?.into();
        }
        Ok(self.topic.clone())
    }

    /// Decodes length-prefixed bytes as JSON. Returns `None` if the bytes are null.
    fn json<T: serde::de::DeserializeOwned>(&mut self) -> Result<Option<T>> {
        self.bytes()?
            .map(|bytes| serde_json::from_slice(&bytes).map_err(malformed))
            .transpose()
    }
}

/// Returns the next nesting depth, or fails at `DEPTH_MAX`.
fn next_depth(depth: usize) -> Result<usize> {
    if depth < DEPTH_MAX {
        Ok(depth + 1)
    } else {
        Err(malformed(format_args!(
            "a value nests deeper than {DEPTH_MAX}"
        )))
    }
}
