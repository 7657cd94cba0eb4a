//! The header by which a row of a SQL table names its columns and their types.
//!
//! ksqlDB's formats leave out the names of the key's columns, and its JSON has no types. With the
//! header a reader needs neither settings nor SQL's catalogue, also behind a mirror.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::cache::Cache;
use crate::json::Mapping;
use crate::{DataError, Logical, Schema, Type, Value};

/// The header with the JSON of [`TableColumns`].
pub const COLUMNS_HEADER: &str = "__ottla.columns.v1";
/// The key of the group NULL in the format `KAFKA`, since a compacted topic takes no null key.
pub const NULL_KEY: &[u8] = b"\xffNULL";
const HEADERS_MAX: usize = 16;

/// The columns of a SQL table, and how its records hold them.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct TableColumns {
    /// An application that writes other records elsewhere may pass the header on.
    pub topic: String,
    /// Rises when a replacement has other columns. Its query then writes every row again, so a
    /// reader may forget the rows of earlier editions.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub edition: Option<u64>,
    pub key: Vec<(String, ColumnType)>,
    pub format: KeyFormat,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub window: Option<KeyWindow>,
    /// The members of a value in JSON. `None` if a registry has the value's schema.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub value: Option<Vec<(String, ColumnType)>>,
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum KeyFormat {
    /// One column, as Kafka's serialisers write it.
    Kafka,
    /// One column, as a value of JSON.
    Json,
    /// A JSON object with a member for each column.
    Object,
}

/// The window at the end of a key.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum KeyWindow {
    /// The key ends with the start of a window of so many milliseconds.
    Size(i64),
    /// The key ends with the window's end, and then its start.
    Session,
}

/// A type of SQL. Its JSON is a fraction of a schema's, which matters in each record.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum ColumnType {
    Boolean,
    Int,
    BigInt,
    Double,
    Decimal(u32, i32),
    String,
    Bytes,
    Date,
    Time,
    Timestamp,
    Array(Box<ColumnType>),
    Map(Box<ColumnType>, Box<ColumnType>),
    Struct(Vec<(String, ColumnType)>),
}

/// A decoder of the records that have the same header.
#[derive(Clone, Debug)]
pub struct TableReader {
    /// See [`TableColumns::edition`]. The first is 0.
    pub edition: u64,
    /// A struct of the key's columns, followed by the bounds of its window.
    pub key_schema: Schema,
    /// `None` if a registry has it.
    pub value_schema: Option<Schema>,
    /// The schema of the bytes before the window.
    stored_key: Schema,
    format: KeyFormat,
    window: Option<KeyWindow>,
}

/// The decoders of the headers that have been seen lately.
#[derive(Debug)]
pub struct TableReaders(Cache<Bytes, (String, TableReader)>);

impl Default for TableReaders {
    fn default() -> Self {
        Self(Cache::new(HEADERS_MAX))
    }
}

impl TableReaders {
    /// Returns the decoder of a record of `topic`, or `None` unless it is a row of a SQL table.
    pub fn get<N: AsRef<[u8]>>(
        &mut self,
        topic: &str,
        headers: &[(N, Option<Bytes>)],
    ) -> Option<&TableReader> {
        let is_header = |name: &N| name.as_ref() == COLUMNS_HEADER.as_bytes();
        let json = headers
            .iter()
            .rfind(|(name, _)| is_header(name))?
            .1
            .as_ref()?;
        if self.0.get(json).is_none() {
            let columns: TableColumns = serde_json::from_slice(json).ok()?;
            let reader = TableReader::new(&columns)?;
            // A slice would keep its whole fetch in memory.
            let key = Bytes::copy_from_slice(json);
            self.0.insert(json.len(), key, (columns.topic, reader));
        }

        let (own_topic, reader) = self.0.get(json)?;
        // A mirror puts its source's name and a dot before that of the topic.
        let prefix = topic.strip_suffix(own_topic.as_str())?;
        (prefix.is_empty() || prefix.ends_with('.')).then_some(reader)
    }
}

impl TableReader {
    fn new(columns: &TableColumns) -> Option<Self> {
        let stored_key = match (columns.format, &columns.key[..]) {
            (KeyFormat::Object, keys) => structure(keys).optional(),
            (_, [(_, only)]) => only.schema(),
            _ => return None,
        };
        let mut keys = columns.key.clone();
        if columns.window.is_some() {
            keys.extend(["WINDOWSTART", "WINDOWEND"].map(|it| (it.into(), ColumnType::Timestamp)));
        }
        let key_schema = structure(&keys);
        let value_schema = columns.value.as_deref().map(structure);
        let repeats = |schema: &Schema| schema.repeated_field().is_some();
        if repeats(&key_schema) || value_schema.iter().any(repeats) {
            return None;
        }

        Some(Self {
            edition: columns.edition.unwrap_or_default(),
            key_schema,
            value_schema,
            stored_key,
            format: columns.format,
            window: columns.window,
        })
    }

    /// Decodes a key into the values of the fields of [`Self::key_schema`].
    pub fn key(&self, mut bytes: &[u8]) -> Result<Vec<Value>, DataError> {
        let mut take_time = || {
            let short = || DataError::new("the key is too short to have a window");
            let (before, time) = bytes.split_last_chunk().ok_or_else(short)?;
            bytes = before;
            Ok::<_, DataError>(i64::from_be_bytes(*time))
        };
        let bounds = match self.window {
            None => None,
            Some(KeyWindow::Session) => Some([take_time()?, take_time()?]),
            Some(KeyWindow::Size(ms)) => take_time().map(|it| Some([it, it.saturating_add(ms)]))?,
        };

        let json = || Mapping::default().decode(Some(&self.stored_key), bytes);
        let mut values = match self.format {
            KeyFormat::Kafka => vec![primitive(&self.stored_key, bytes)?],
            KeyFormat::Json => vec![json()?],
            KeyFormat::Object => match json()? {
                Value::Struct(values) => values,
                _ => vec![Value::Null; self.stored_key.fields().len()],
            },
        };
        values.extend(bounds.into_iter().flatten().map(Value::Timestamp));
        Ok(values)
    }
}

impl ColumnType {
    /// A number whose values have scales of their own, as the lake keeps one.
    pub const NUMERIC: Self = Self::Decimal(38, 18);

    /// Returns the type whose values have `schema`.
    pub fn of(schema: &Schema) -> Self {
        let inner = |inner: Option<&Schema>| Box::new(inner.map_or(Self::String, Self::of));
        match (schema.logical(), schema.kind()) {
            (Some(Logical::Decimal), _) => match schema.precision().zip(schema.scale()) {
                Some((precision @ 1.., scale)) => Self::Decimal(precision, scale),
                _ => Self::NUMERIC,
            },
            (Some(Logical::Date), _) => Self::Date,
            (Some(Logical::Time), _) => Self::Time,
            (Some(Logical::Timestamp), _) => Self::Timestamp,
            (_, Type::Boolean) => Self::Boolean,
            (_, Type::Int8 | Type::Int16 | Type::Int32) => Self::Int,
            (_, Type::Int64) => Self::BigInt,
            (_, Type::Float32 | Type::Float64) => Self::Double,
            (_, Type::String) => Self::String,
            (_, Type::Bytes) => Self::Bytes,
            (_, Type::Array) => Self::Array(inner(schema.value_schema())),
            (_, Type::Map) => Self::Map(inner(schema.key_schema()), inner(schema.value_schema())),
            (_, Type::Struct) => {
                let fields = schema.fields().iter();
                let fields = fields.map(|it| (it.name().to_owned(), Self::of(it.schema())));
                Self::Struct(fields.collect())
            }
        }
    }

    fn schema(&self) -> Schema {
        let schema = match self {
            Self::Boolean => Schema::boolean(),
            Self::Int => Schema::int32(),
            Self::BigInt => Schema::int64(),
            Self::Double => Schema::float64(),
            Self::Decimal(precision, scale) => {
                Schema::decimal(*scale).with_parameter(Schema::PRECISION, precision.to_string())
            }
            Self::String => Schema::string(),
            Self::Bytes => Schema::bytes(),
            Self::Date => Schema::date(),
            Self::Time => Schema::time(),
            Self::Timestamp => Schema::timestamp(),
            Self::Array(element) => Schema::array(element.schema()),
            Self::Map(key, value) => Schema::map(key.schema(), value.schema()),
            Self::Struct(fields) => structure(fields),
        };
        schema.optional()
    }
}

fn structure(columns: &[(String, ColumnType)]) -> Schema {
    Schema::structure(columns.iter().map(|(name, ty)| (&**name, ty.schema())))
}

/// Decodes what Kafka's serialiser for the type of `schema` has written.
fn primitive(schema: &Schema, bytes: &[u8]) -> Result<Value, DataError> {
    let value = match schema.kind() {
        _ if bytes == NULL_KEY => Some(Value::Null),
        Type::Int32 => bytes
            .try_into()
            .ok()
            .map(i32::from_be_bytes)
            .map(Value::from),
        Type::Int64 => bytes
            .try_into()
            .ok()
            .map(i64::from_be_bytes)
            .map(Value::from),
        Type::Float64 => bytes
            .try_into()
            .ok()
            .map(f64::from_be_bytes)
            .map(Value::from),
        Type::String => str::from_utf8(bytes).ok().map(Value::from),
        _ => Some(bytes.to_vec().into()),
    };
    value.ok_or_else(|| DataError::new(format_args!("the key is no {}", schema.kind())))
}

/// Reads the first line of `bytes` as a header, and the rest as a key.
pub(super) fn fuzz(bytes: &[u8]) {
    let mut parts = bytes.splitn(2, |byte| *byte == b'\n');
    let headers = [(COLUMNS_HEADER, parts.next().map(Bytes::copy_from_slice))];
    if let Some(reader) = TableReaders::default().get("t", &headers)
        && let Ok(values) = reader.key(parts.next().unwrap_or_default())
    {
        assert_eq!(values.len(), reader.key_schema.fields().len());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOURLY: &str = r#"{"topic":"HOURLY","key":[["CITY","string"]],"format":"kafka",
        "window":{"size":10},"value":[["WON",{"decimal":[19,0]}]]}"#;

    fn reader(topic: &str) -> Option<TableReader> {
        let headers = [(COLUMNS_HEADER, Some(HOURLY.into()))];
        TableReaders::default().get(topic, &headers).cloned()
    }

    #[test]
    fn a_key_gives_its_columns_and_the_bounds_of_its_window() {
        let reader = reader("HOURLY").unwrap();
        let key = |text: &[u8]| reader.key(&[text, &5_i64.to_be_bytes()].concat()).unwrap();
        let [start, end] = [5, 15].map(Value::Timestamp);
        assert_eq!(key("서울".as_bytes()), ["서울".into(), start, end]);
        assert_eq!(reader.key_schema.fields()[0].name(), "CITY");
        assert_eq!(key(NULL_KEY)[0], Value::Null);
        assert!(reader.key(b"short").is_err());
    }

    #[test]
    fn the_header_holds_for_its_own_topic_and_for_mirrors_of_it() {
        assert!(reader("seoul.HOURLY").is_some());
        assert!(reader("NOT_HOURLY").is_none() && reader("alerts").is_none());
    }
}
