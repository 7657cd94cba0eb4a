//! A record's value by the table's mode, and the choice of that mode.

mod captured;
mod changes;
mod key_shape;
mod keys;
mod table_rows;
mod truncates;

use std::borrow::Cow;
use std::sync::Arc;

use iceberg::spec::PrimitiveType;
use ottla_formats::json::Json;
use ottla_formats::registry::{self, Registry};
use ottla_formats::topic::{self, Decoded, Names, Origin, Reader, without_meanings};
use ottla_formats::{Schema, Value};
use ottla_kafka::ConsumerRecord;

pub(crate) use self::captured::{CaptureEvent, Kind, SourceColumns};
use self::changes::Change;
pub(crate) use self::key_shape::KeyShape;
use self::keys::{Key, KeyDecoder};
use self::table_rows::TableRows;
pub(crate) use self::truncates::Truncate;
use crate::columns::{Columns, Object, VALUE, size_in_columns};
use crate::error::{Error, Result};
use crate::settings::{Mode, TableSettings};
use crate::table::Update;

/// The values by which `auto` judges a topic.
const SAMPLE_MAX: usize = 100;
/// A larger value goes to the table of errors, unless the mode is `raw`.
const VALUE_BYTES_MAX: usize = 64 << 20;
const SCHEMAS_MAX: usize = 64;

/// A decoder of one topic's Kafka records into rows of its lake table, according to the table's
/// settings and mode.
#[derive(Debug)]
pub(crate) struct Decoder {
    topic: String,
    pub(crate) mode: Option<Mode>,
    settings: TableSettings,
    has_registry: bool,
    reader: Reader,
    versions: Versions,
    keys: KeyDecoder,
    table_rows: TableRows,
    pub(crate) key_shape: KeyShape,
}

/// A cache that maps each schema version seen in a topic to the same schema with the lake table's
/// column names as field names.
#[derive(Debug, Default)]
struct Versions {
    names: Names,
    aligned: Vec<(Schema, Schema)>,
}

/// The reason why a Kafka record could not be decoded into a table row.
#[derive(Debug)]
pub(crate) enum RowError {
    /// The record is at fault.
    Bad(String),
    /// Nothing is known about the record, so it must not be skipped.
    Failed(Error),
}

/// The change that a record makes to a table that keeps only each key's latest row (`keep=latest`).
pub(crate) enum Effect {
    Update(Update),
    /// Debezium's own event, which only one partition has. All rows are deleted.
    TruncateAll,
    Truncate(Truncate),
    /// No column has been set yet.
    Captured(CaptureEvent),
}

/// A record's parsed value, before it is written to the columns.
enum Row<'a> {
    Json(Object<'a>),
    Decoded(Decoded<'a>),
}

impl Decoder {
    /// Creates the decoder that turns a topic's records into lake table rows. `mode`, if given,
    /// overrides the value format in `settings`. `names` and `key_names` are the value and key
    /// fields seen so far, by which renamed fields are recognised.
    pub(crate) fn new(
        topic: &str,
        mode: Option<Mode>,
        settings: &TableSettings,
        registry: Option<Arc<dyn Registry>>,
        [names, key_names]: [Names; 2],
    ) -> Self {
        let reader = |is_key, is_restricted| {
            let mut own = registry::Settings::default();
            own.is_key = is_key;
            own.options.use_optional_for_nonrequired = true;
            Reader::new(topic, registry.clone(), own, is_restricted)
        };
        Self {
            topic: topic.to_owned(),
            mode: mode.or(settings.mode),
            settings: settings.clone(),
            has_registry: registry.is_some(),
            reader: reader(false, settings.is_restricted),
            versions: Versions {
                names,
                aligned: Vec::new(),
            },
            keys: KeyDecoder::new(
                [settings.is_restricted, true].map(|is_restricted| reader(true, is_restricted)),
                key_names,
            ),
            table_rows: TableRows::default(),
            key_shape: KeyShape::default(),
        }
    }

    /// Returns the field names seen in the schemas of record values and of record keys, in that
    /// order. Returns `None` until a record with a schema has been decoded.
    pub(crate) fn names(&self) -> Option<[&Names; 2]> {
        let both = [&self.versions, &self.keys.versions];
        both.iter()
            .any(|versions| !versions.aligned.is_empty())
            .then(|| both.map(|versions| &versions.names))
    }

    /// Returns and clears the flag that the topic's key schema has changed. It is set when a
    /// record's key lacks a field that earlier keys had.
    pub(crate) fn take_key_change(&mut self) -> bool {
        std::mem::take(&mut self.keys.has_changed)
    }

    /// Returns whether decoding may block the thread, which it may if a schema registry is
    /// configured.
    pub(crate) fn may_block(&self) -> bool {
        self.has_registry
    }

    /// Returns whether logical types in record schemas, such as timestamps, determine the lake
    /// table's column types. This is a table setting, which defaults to true.
    fn has_logical_types(&self) -> bool {
        self.settings.has_logical_types != Some(false)
    }

    /// Detects how the topic's values are encoded, such as plain JSON or with a registry schema,
    /// unless that is already known. A format must fit at least half of the sampled values. If none
    /// does, they are kept as raw bytes.
    pub(crate) fn detect_format(&mut self, records: &[ConsumerRecord]) -> Result {
        if self.mode.is_some() {
            return Ok(());
        }

        let mut count = 0;
        let mut registered = 0;
        let mut envelopes = 0;
        let mut objects = 0;
        let mut framed = 0;
        let mut table_rows = 0;
        let values = records
            .iter()
            .filter_map(|record| Some((record, truncates::value_of(record)?)));

        for (record, value) in values.take(SAMPLE_MAX) {
            count += 1;
            table_rows += usize::from(self.has_logical_types() && self.edition(record).is_some());
            objects += usize::from(Object::new(value).is_ok());
            framed += usize::from(topic::schema_id(value, &record.headers, false).is_some());
            match self.reader.read(value, &record.headers) {
                Some(Ok(Decoded {
                    origin: Origin::Envelope(_),
                    ..
                })) => {
                    envelopes +=
                        usize::from(self.settings.opens_envelopes || self.settings.keeps_latest);
                }
                Some(Ok(_)) => registered += 1,
                Some(Err(topic::Error::Registry(cause))) => return Err(Error::Table(cause)),
                _ => {}
            }
        }

        let fitting = [
            (Mode::Sql, table_rows),
            (Mode::Registry, registered),
            (Mode::Connect, envelopes),
            (Mode::Json, objects),
            (Mode::Raw, count),
        ];
        self.mode = fitting
            .into_iter()
            .find(|(_, fits)| count > 0 && fits * 2 >= count)
            .map(|(mode, _)| mode);

        if let Some(mode) = self.mode {
            let advice = if framed == count && !self.has_registry {
                "; its records may name schemas: see schema.registry.url"
            } else {
                ""
            };
            tracing::info!(
                "{}: the table's mode is {}{advice}",
                self.topic,
                mode.name()
            );
        }
        Ok(())
    }

    /// Returns the edition of the record's columns, if a query has written it as a row of its
    /// table.
    pub(crate) fn edition(&mut self, record: &ConsumerRecord) -> Option<u64> {
        self.table_rows.edition(record)
    }

    /// Forgets the columns so far, and returns those of `record`. Does nothing unless the table
    /// takes its columns from SQL.
    pub(crate) fn renew_columns(
        &mut self,
        record: &ConsumerRecord,
    ) -> Result<Option<Schema>, RowError> {
        if self.mode != Some(Mode::Sql) {
            return Ok(None);
        }
        let row = self.table_rows.read(record, &self.reader)?;
        self.versions = Versions::default();
        Ok(row.and_then(|row| row.schema))
    }

    /// Decodes a record's value and key into its row of `columns`. If the record is rejected, no
    /// column is changed.
    pub(crate) fn decode(
        &mut self,
        record: &ConsumerRecord,
        columns: &mut Columns,
    ) -> Result<(), RowError> {
        let row = self.read(record)?;
        let has_schemas = matches!(self.mode, Some(Mode::Registry | Mode::Connect))
            || matches!(row, Some(Row::Decoded(_)));
        let is_wanted =
            self.has_logical_types() && !matches!(self.mode, Some(Mode::Raw | Mode::Sql));
        let key = record
            .key
            .as_deref()
            .filter(|key| is_wanted && (has_schemas || key.starts_with(b"{")));
        let key = key
            .map(|key| self.keys.read(key, &record.headers))
            .transpose()?;
        self.set_value(record, row, columns)?;
        if let Some(key) = &key {
            key.set(columns);
        }
        Ok(())
    }

    /// Decodes the key of a change event written by `ottla capture` into the id of the changed row.
    /// Also returns whether the source table may hold duplicate rows.
    pub(crate) fn captured_key(
        &mut self,
        record: &ConsumerRecord,
    ) -> Result<(Vec<u8>, bool), RowError> {
        let key = self.keys.read_with_writer_field_names(
            record.key.as_deref().ok_or_else(missing_key_error)?,
            &record.headers,
        )?;
        let name = if let Key::Typed(schema, ..) = &key {
            schema.name()
        } else {
            None
        };
        Ok((
            key.id(None),
            name.is_some_and(|name| name.rsplit('.').next() == Some(topic::ROW_DIGEST)),
        ))
    }

    /// Decodes a record for a table that keeps each key's latest row (`keep=latest`), and returns
    /// its effect on that table. A deletion writes nothing to `columns`.
    pub(crate) fn decode_update(
        &mut self,
        record: &ConsumerRecord,
        columns: &mut Columns,
    ) -> Result<Effect, RowError> {
        if let Some(truncate) = Truncate::of(record) {
            return Ok(Effect::Truncate(truncate));
        }

        let mut row = self.read(record)?;
        if let Some(Row::Decoded(decoded)) = &mut row
            && let Some(event) = CaptureEvent::take(decoded)
        {
            return Ok(Effect::Captured(event));
        }

        // A column of a table may be called `op` or `__deleted`.
        let event = row.as_mut().filter(|_| self.mode != Some(Mode::Sql));
        let change = event.map(changes::unwrap_event).transpose()?;
        let unchanged = match change {
            Some(Change::Truncate) => return Ok(Effect::TruncateAll),
            Some(Change::Delete) => None,
            Some(Change::Upsert { unchanged }) => Some(unchanged),
            None => record.value.as_ref().map(|_| Vec::new()),
        };
        let key = record.key.as_deref().map(|key| match self.mode {
            // Its columns are in the row, and SQL tells keys apart by their bytes.
            Some(Mode::Sql) => Ok(Key::Bytes(key)),
            _ => self.keys.read(key, &record.headers),
        });
        let key = key
            .transpose()?
            .filter(|key| !key.is_null())
            .ok_or_else(missing_key_error)?;
        let mut update = Update {
            id: key.id(Some(&mut self.key_shape)),
            partition: record.partition,
            timestamp: record.timestamp,
            ..Update::default()
        };

        if let Some(mut unchanged) = unchanged {
            let schema = if let Some(Row::Decoded(decoded)) = &row {
                decoded.schema.clone()
            } else {
                None
            };
            self.set_value(record, row, columns)?;

            if let Some((own, aligned)) = self
                .versions
                .aligned
                .iter()
                .rfind(|(own, _)| Some(own) == schema.as_ref())
            {
                for name in &mut unchanged {
                    if let Some(field) = own.field(name) {
                        aligned.fields()[field.index()].name().clone_into(name);
                    }
                }
            }

            key.set(columns);
            columns.set_id(Some(&update.id)).map_err(RowError::Failed)?;
            update.former_id = key.former_id(&record.headers);
            update.row = Some(columns.rows() as u32);
            update.unchanged = unchanged;
        }
        Ok(Effect::Update(update))
    }

    /// Decodes a record's value into a table row. Returns `None` if the value is null or is to be
    /// stored as raw bytes. If the table's format was detected rather than configured, values in
    /// other formats may be accepted too.
    fn read<'a>(&mut self, record: &'a ConsumerRecord) -> Result<Option<Row<'a>>, RowError> {
        if self.mode == Some(Mode::Sql)
            && record
                .value
                .as_ref()
                .is_none_or(|it| it.len() <= VALUE_BYTES_MAX)
        {
            let row = self.table_rows.read(record, &self.reader)?;
            return Ok(row.map(Row::Decoded));
        }
        let (Some(value), Some(mode)) = (truncates::value_of(record), self.mode) else {
            return Ok(None);
        };
        let takes_any =
            mode == Mode::Connect || self.settings.mode.is_none() && self.has_logical_types();
        let is_json = || takes_any && value.trim_ascii_start().starts_with(b"{");
        let is_framed = topic::schema_id(value, &record.headers, false).is_some();
        let decoded = match mode {
            Mode::Raw
                if value.len() > VALUE_BYTES_MAX || !is_json() || Object::new(value).is_err() =>
            {
                return Ok(None);
            }
            _ if value.len() > VALUE_BYTES_MAX => return Err(too_large_error()),
            Mode::Registry if is_framed || !is_json() => {
                let decoded = self.reader.registered(value, &record.headers);
                Some(decoded.ok_or_else(missing_registry_error)?)
            }
            _ if takes_any
                || !is_framed && (self.has_logical_types() || self.settings.keeps_latest) =>
            {
                self.reader.read(value, &record.headers)
            }
            _ => None,
        };

        match decoded.transpose()? {
            Some(decoded) if size_in_columns(&decoded.value) > VALUE_BYTES_MAX => {
                Err(too_large_error())
            }
            Some(decoded) => Ok(Some(Row::Decoded(decoded))),
            None => Ok(Some(Row::Json(Object::new(value).map_err(RowError::Bad)?))),
        }
    }

    /// Writes a record's value into the lake table's current row. If the value was parsed into
    /// `row`, each field gets its own column. In raw mode, the undecoded bytes go into one binary
    /// column.
    fn set_value(
        &mut self,
        record: &ConsumerRecord,
        row: Option<Row<'_>>,
        columns: &mut Columns,
    ) -> Result<(), RowError> {
        if let (Some(Mode::Raw), Some(value)) = (self.mode, &record.value) {
            columns
                .set_bytes(VALUE, PrimitiveType::Binary, value)
                .map_err(RowError::Failed)?;
        }
        match row {
            Some(Row::Json(object)) => columns.set_json(object),
            Some(Row::Decoded(decoded)) => self.set_decoded(decoded, columns)?,
            None => {}
        }
        Ok(())
    }

    /// Writes a record's decoded value into the table row being built. If the value's schema is
    /// new, its fields are first added as columns.
    fn set_decoded(&mut self, decoded: Decoded<'_>, columns: &mut Columns) -> Result<(), RowError> {
        let has_logical_types = self.has_logical_types();
        // JSON may have properties that its schema does not name.
        let is_json = decoded.json.is_some()
            && (decoded.is_plain_json()
                || decoded.origin == Origin::JsonSchema && !has_logical_types);
        let Decoded {
            origin,
            schema,
            mut value,
            json,
            has_unread,
        } = decoded;
        let json = json.unwrap_or_default();
        let envelope = match origin {
            Origin::Envelope(text)
                if self.mode == Some(Mode::Json) && !self.settings.keeps_latest =>
            {
                Some(text)
            }
            _ => None,
        };

        if let Some(text) = envelope {
            columns.set_json(Object::new(&wrap_in_object("schema", text)).map_err(RowError::Bad)?);
            value = Value::Struct(vec![value]);
        }
        if let Some(schema) = schema {
            let schema = if envelope.is_some() {
                Schema::structure([("payload", schema)])
            } else {
                schema
            };
            let schema = self
                .versions
                .with_original_names(&schema, has_logical_types, |new| {
                    columns.evolve_for_schema(new, is_json);
                });
            if !is_json {
                columns.set_value(&schema, &value);
                columns.set_rest((has_unread && !json.is_empty()).then(|| {
                    Json::object([("payload", Json::parse(&json).unwrap_or_default())]).to_string()
                }));
                return Ok(());
            }
        }

        let json = match envelope {
            Some(_) => wrap_in_object("payload", &json).into(),
            None if json.trim_ascii_start().starts_with(b"{") => json,
            None => Cow::Owned(wrap_in_object(VALUE, &json)),
        };
        Object::new(&json)
            .map(|object| columns.set_json(object))
            .map_err(RowError::Bad)
    }
}

impl Versions {
    /// Returns `schema` with renamed fields changed back to their first names, so that they keep
    /// their table columns. Logical types are stripped unless `has_logical_types`. Results are
    /// cached, and `declare` is called with each newly computed one.
    fn with_original_names(
        &mut self,
        schema: &Schema,
        has_logical_types: bool,
        declare: impl FnOnce(&Schema),
    ) -> Schema {
        if let Some((_, aligned)) = self.aligned.iter().rfind(|(known, _)| known == schema) {
            return aligned.clone();
        }

        let aligned = self.names.align(&if has_logical_types {
            schema.clone()
        } else {
            without_meanings(schema)
        });
        declare(&aligned);
        if self.aligned.len() == SCHEMAS_MAX {
            self.aligned.clear();
        }
        self.aligned.push((schema.clone(), aligned.clone()));
        aligned
    }
}

impl From<topic::Error> for RowError {
    fn from(error: topic::Error) -> Self {
        match error {
            topic::Error::Record(reason) => bad_record_error(reason),
            topic::Error::Registry(cause) => Self::Failed(Error::Table(cause)),
        }
    }
}

/// Wraps JSON text in an object with the single member `name`.
fn wrap_in_object(name: &str, json: &[u8]) -> Vec<u8> {
    [b"{\"", name.as_bytes(), b"\":", json, b"}"].concat()
}

/// Builds the error for a Kafka record that cannot be decoded into a table row.
fn bad_record_error(reason: impl std::fmt::Display) -> RowError {
    RowError::Bad(reason.to_string())
}

fn missing_registry_error() -> RowError {
    RowError::Failed(Error::Table(
        "the table's mode is registry, and the lake has no schema.registry.url".into(),
    ))
}

/// Builds the error for a record without a key, which a table with `keep=latest` cannot accept.
fn missing_key_error() -> RowError {
    bad_record_error("the record has no key, which keep=latest needs")
}

/// Builds the error for a record whose value exceeds `VALUE_BYTES_MAX` bytes.
fn too_large_error() -> RowError {
    bad_record_error(format_args!(
        "the value has more than {VALUE_BYTES_MAX} bytes"
    ))
}
