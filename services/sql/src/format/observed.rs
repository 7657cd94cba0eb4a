//! [`TopicInference`]: infers the columns of an undeclared topic from its records.

use std::sync::Arc;

use indexmap::IndexMap;
use ottla_formats::Schema;
use ottla_formats::json::{Json, Reader};
use ottla_formats::topic::{self, Decoded, Headers, Meaning, Names, Origin};
use ottla_formats::wire::SchemaId;
use serde::{Deserialize, Serialize};

use super::projection::NamedCodec;
use super::shape::{Shape, ValueStats, common_type, merge_types, uppercase_field_names};
use super::times::StringStats;
use super::{Encoding, Format, Nullables, RawRecord, Registry, registered};
use crate::catalog::{Column, Role, Source, is_reserved};
use crate::syntax::{Expr, SourceKind, quoted, quoted_text};
use crate::{Error, Result, Type, select};

/// The maximum number of schema versions from which columns are inferred. Records of further
/// versions are matched against those columns.
const VERSIONS_MAX: usize = 256;
/// Limits futile registry lookups, since a large long can look like a schema id. Once failures
/// outnumber structured records by this many, only one record in this many is looked up.
const REFUSED_MAX: usize = 32;
/// The columns of Connect's envelope.
pub(super) const ENVELOPE: [&str; 2] = ["SCHEMA", "PAYLOAD"];

/// The sampled schemas and JSON structure of a topic that is queried without a `CREATE STREAM` or
/// `CREATE TABLE`. The topic's SQL columns are inferred from them.
#[derive(Clone, Debug)]
pub(crate) struct TopicInference {
    topic: String,
    pub(super) key: PayloadInference,
    pub(super) value: PayloadInference,
    /// The columns in which a query expands a map by `->*`, so that a new key widens its result.
    pub(crate) expanded: Vec<Column>,
}

/// The decoding options chosen by schema inference: whether to apply logical types, and whether
/// values are in Connect's JSON envelope. Later records need them to be decoded into the inferred
/// columns.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Guess {
    has_logical_types: bool,
    has_envelopes: bool,
}

/// The schemas and JSON shapes seen in a topic's sampled keys or values, from which their SQL type
/// is inferred.
#[derive(Clone, Debug, Default)]
pub(super) struct PayloadInference {
    reader: Arc<topic::Reader>,
    has_logical_types: bool,
    /// `ottla.sql.infer.times`
    types_times: bool,
    count: usize,
    /// The number of records that have a schema or are JSON objects.
    structured: usize,
    texts: usize,
    /// The number of records that seem to have a schema id, but cannot be decoded with it.
    refused: usize,
    /// The total number of fields in all shapes except `payloads`.
    fields: usize,
    /// The length in bytes, if it is the same in all records.
    length: Option<usize>,
    /// The format of the last record that had a schema.
    format: Option<Format>,
    json: Shape,
    /// The shape of JSON that does not conform to its schema. It can only add fields.
    strays: Shape,
    /// The shape of the `schema` member of Connect's envelopes.
    envelope: Option<Shape>,
    /// The shape of the envelopes' payloads. It supplies the keys of maps, which no schema lists.
    payloads: Shape,
    /// The total number of fields in `payloads`.
    payload_fields: usize,
    /// The schema versions seen, ordered by id, oldest first.
    versions: Vec<(i32, Schema, ValueStats)>,
    names: Names,
    /// The inferred type, with field names in their original case.
    written: Option<Type>,
    /// The inferred type, with a time type for each string field that holds times.
    times: Option<Type>,
}

/// Keeps `Source` unwind safe. A panic can at worst leave schema caches half filled.
impl std::panic::RefUnwindSafe for TopicInference {}

/// Always equal, so that sources are compared by their columns and not by their samples.
impl PartialEq for TopicInference {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl TopicInference {
    /// Starts inferring a topic's key and value columns, with no records seen yet.
    /// `has_logical_types` says whether to honour the logical types in the records' schemas, such
    /// as dates.
    pub(crate) fn new(
        topic: &str,
        registry: Option<&Arc<dyn Registry>>,
        has_logical_types: bool,
    ) -> Self {
        let [key, value] = [true, false].map(|is_key| {
            let reader = Arc::new(inferred_reader(topic, is_key, registry));
            PayloadInference {
                reader,
                has_logical_types,
                ..PayloadInference::default()
            }
        });

        Self {
            topic: topic.to_owned(),
            key,
            value,
            expanded: Vec::new(),
        }
    }

    /// Sets whether schema inference gives a date or time type, instead of a string type, to a JSON
    /// field whose values are all ISO 8601 times.
    pub(crate) fn with_time_inference(mut self, types_times: bool) -> Self {
        self.value.types_times = types_times;
        self
    }

    /// Starts inferring a topic's schema afresh, with no records sampled. It keeps two findings of
    /// the earlier inference `guess`: whether to use logical types, and whether values have
    /// Connect's `schema` and `payload` envelope.
    pub(super) fn from_guess(
        topic: &str,
        registry: Option<&Arc<dyn Registry>>,
        guess: Guess,
    ) -> Self {
        let mut observed = Self::new(topic, registry, guess.has_logical_types);
        observed.value.envelope = guess.has_envelopes.then(Shape::default);
        observed
    }

    /// Returns the decoding options inferred so far for the topic's values: whether they use
    /// logical types, and whether they are wrapped in `JsonConverter` envelopes.
    pub(crate) fn guess(&self) -> Guess {
        Guess {
            has_logical_types: self.value.has_logical_types,
            has_envelopes: self.value.has_envelopes(),
        }
    }

    /// Adds a record to those from which the topic's columns are inferred. With `may_mix`, a field
    /// whose type differs between records becomes a text column.
    pub(crate) fn add(&mut self, record: &RawRecord<'_>, may_mix: bool) -> Result<()> {
        for (part, bytes, is_key) in [
            (&mut self.key, record.key, true),
            (&mut self.value, record.value, false),
        ] {
            let added = bytes.map_or(Ok(()), |bytes| {
                part.add(bytes, record.headers, is_key, may_mix)
            });
            added.map_err(|cause| {
                Error::invalid(format!("Cannot get the schema of {}: {cause}.", self.topic))
            })?;
        }
        Ok(())
    }

    /// Lists the JSON fields whose type differs between the sampled records, such as a number in
    /// one and a string in another.
    pub(crate) fn mixed(&self) -> Vec<&str> {
        self.value.json.mixed()
    }

    /// Returns the inferred type of the topic's keys or values. Its field names keep the spelling
    /// that the records use, rather than SQL's normalised one.
    pub(crate) fn written(&self, is_key: bool) -> Option<&Type> {
        if is_key { &self.key } else { &self.value }
            .written
            .as_ref()
    }

    /// Returns the inferred type of the records' key or value, with strings that mostly held dates
    /// or timestamps typed as such.
    pub(super) fn times(&self, is_key: bool) -> Option<&Type> {
        if is_key { &self.key } else { &self.value }.times.as_ref()
    }

    /// Lists the keys seen in the map at `path` within `column`, as `(column name, key)` pairs. The
    /// column name is the key, upper-cased like an inferred field if `folds` is set. The keys come
    /// from sampled JSON records with an embedded Connect schema.
    pub(crate) fn map_keys(
        &self,
        column: &Column,
        path: &Expr,
        folds: bool,
    ) -> Option<Vec<(String, String)>> {
        let ty = self.payload_shape(column)?.at_path(path)?.ty();
        let named = if folds {
            uppercase_field_names(ty.clone())
        } else {
            ty.clone()
        };
        let pairs = named.fields()?.iter().zip(ty.fields()?);
        Some(
            pairs
                .map(|((name, _), (key, _))| (name.clone(), key.clone()))
                .collect(),
        )
    }

    /// Tells whether sampling has found more keys in the map `column` than the inference `earlier`
    /// had. Always false unless the query expands the map with `->*`, which makes each key a result
    /// column.
    pub(crate) fn has_new_map_keys(&self, earlier: &Self, column: &Column) -> bool {
        self.expanded.contains(column)
            && self.payload_shape(column).map(Shape::ty)
                != earlier.payload_shape(column).map(Shape::ty)
    }

    /// Returns the JSON structure observed for a column in the `payload` of Connect's JSON
    /// envelopes, if any.
    fn payload_shape(&self, column: &Column) -> Option<&Shape> {
        match column.role {
            Role::Value if column.name == ENVELOPE[1] => Some(&self.value.payloads),
            Role::Value => self.value.payloads.field(&column.name),
            Role::Key => Some(&self.key.payloads),
            _ => None,
        }
    }

    /// Finishes the inference, and returns a stream with the inferred columns and formats.
    pub(crate) fn into_source(mut self) -> Source {
        let (key_format, key) = self.key.conclude();
        let (value_format, value) = self.value.conclude();
        let (mut columns, is_wrapped) = match value.clone() {
            Type::Struct(fields) if !fields.is_empty() => (value_columns(fields), true),
            ty => (vec![Column::new("ROWVAL", ty, Role::Value)], false),
        };
        if self.key.count > 0 || !is_wrapped && self.value.envelope.is_none() {
            let name = select::Names::new(columns.iter().map(|column| column.name.as_str()))
                .numbered("ROWKEY");
            columns.insert(0, Column::new(name, key, Role::Key));
        }

        let name = self.topic.to_uppercase().replace(['-', '.'], "_");
        let mut source = Source::new(
            &name,
            SourceKind::Stream,
            &self.topic,
            columns,
            key_format,
            value_format,
        );
        source.value_format.is_wrapped =
            (!is_wrapped && value_format != Format::Kafka).then_some(false);
        source.statement = create_stream_statement(&source);

        // A structured key is also a single column.
        source.key_format.is_wrapped = (key_format != Format::Kafka).then_some(false);
        if value_format != Format::Kafka
            && let Some(schema) = self.value.envelope.as_ref()
        {
            source.columns.retain(|column| {
                column.role == Role::Key || is_wrapped && !ENVELOPE.contains(&&*column.name)
            });
            source.unlisted = source.values().count();
            source.value_format.is_wrapped = None;

            let columns = ENVELOPE
                .into_iter()
                .zip([uppercase_field_names(schema.ty()), value]);
            let keys = source.keys().count();
            source.columns.splice(
                keys..keys,
                columns.map(|(name, ty)| Column::new(name, ty, Role::Value)),
            );
        }
        source.observed = Some(Arc::new(self));
        source
    }
}

impl PayloadInference {
    /// Decodes a sampled key or value by the schema that it names or embeds. Returns `None` if the
    /// bytes are to be treated as plain JSON.
    #[inline]
    pub(super) fn read<'a>(
        &self,
        bytes: &'a [u8],
        headers: &Headers,
    ) -> Option<Result<Decoded<'a>, topic::Error>> {
        match self.reader.read(bytes, headers)? {
            Ok(Decoded {
                origin: Origin::Envelope(_),
                ..
            }) if !self.has_logical_types => None,
            // The fields of a union's objects are inferred from their JSON.
            Ok(union)
                if union.json.is_some()
                    && union.schema.as_ref().and_then(Meaning::of) == Some(Meaning::Json) =>
            {
                Some(Ok(Decoded {
                    schema: None,
                    ..union
                }))
            }
            read => Some(read),
        }
    }

    /// Finds the codec that a record names in the registry.
    pub(super) fn open(
        &self,
        bytes: &[u8],
        headers: &Headers,
    ) -> Option<Result<NamedCodec, topic::Error>> {
        registered::open(&self.reader, None, bytes, headers)
    }

    /// Returns whether records in Connect's JSON envelope, with `schema` and `payload`, have been
    /// seen.
    pub(super) fn has_envelopes(&self) -> bool {
        self.envelope.is_some()
    }

    /// Tells whether the topic's date and time columns must be parsed from JSON strings. They must
    /// if `ottla.sql.infer.times` is on and every record seen was schemaless JSON.
    pub(super) fn parses_time_strings(&self) -> bool {
        self.types_times && self.is_plain_json()
    }

    /// Tells whether the keys or values count as plain JSON, because no sampled record has had a
    /// schema.
    pub(super) fn is_plain_json(&self) -> bool {
        self.format.is_none()
    }

    /// Returns the shape of the sampled values, if the columns are the fields of plain JSON
    /// objects.
    pub(super) fn plain_objects(&self) -> Option<&Shape> {
        let has_fields = self.written.as_ref().and_then(Type::fields).is_some();
        (self.is_plain_json() && has_fields).then_some(&self.json)
    }

    /// Adapts a record's writer schema to the names and types of the columns inferred for its
    /// topic. The returned flag tells whether `schema` was among those from which the columns were
    /// inferred.
    pub(super) fn aligned_schema(&self, schema: &Schema) -> (Schema, bool) {
        let aligned = self.names.clone().align(schema);
        let is_known = self.versions.iter().any(|(_, known, _)| known == schema);
        (
            if self.has_logical_types {
                aligned
            } else {
                topic::without_meanings(&aligned)
            },
            is_known,
        )
    }

    /// Adds a serialised key or value to the sample from which the topic's format and columns are
    /// inferred. With `may_mix`, a field whose type differs between records becomes text. Fails
    /// only on an error of the schema registry.
    fn add(
        &mut self,
        bytes: &[u8],
        headers: &Headers,
        is_key: bool,
        may_mix: bool,
    ) -> Result<(), String> {
        self.length =
            Some(bytes.len()).filter(|length| self.count == 0 || self.length == Some(*length));
        self.count += 1;
        self.texts += usize::from(topic::plain_text(bytes).is_some());
        let id = topic::schema_id(bytes, headers, is_key);
        if id.is_some()
            && self.refused > REFUSED_MAX + self.structured
            && !self.count.is_multiple_of(REFUSED_MAX)
        {
            return Ok(());
        }

        match self.read(bytes, headers) {
            Some(Ok(decoded)) => {
                let id = if let Some(SchemaId::Id(id)) = id {
                    id
                } else {
                    i32::MAX
                };
                self.add_decoded(&decoded, id, may_mix);
            }
            Some(Err(topic::Error::Registry(cause))) => return Err(cause),
            None if !is_key && let Some(json @ Json::Object(_)) = parse(bytes) => {
                self.json.add(&json, 0, may_mix, &mut self.fields);
            }
            other => {
                self.refused += usize::from(other.is_some());
                return Ok(());
            }
        }
        self.structured += 1;
        Ok(())
    }

    /// Refines the inferred column types with one sampled key or value, whose schema id is `id`.
    /// With `may_mix`, a field seen with different JSON types is inferred as text.
    fn add_decoded(&mut self, decoded: &Decoded<'_>, id: i32, may_mix: bool) {
        self.format = Some(Format::of(decoded.origin));
        let is_envelope = matches!(decoded.origin, Origin::Envelope(_));
        if (decoded.schema.is_none() || decoded.has_unread)
            && let Some(json) = decoded.json.as_deref().and_then(parse)
        {
            if is_envelope || decoded.has_unread {
                &mut self.strays
            } else {
                &mut self.json
            }
            .add(&json, 0, may_mix, &mut self.fields);
        }

        if is_envelope && let Some(json) = decoded.json.as_deref().and_then(parse) {
            self.payloads.add(&json, 0, false, &mut self.payload_fields);
        }

        let known = self
            .versions
            .iter()
            .position(|(_, known, _)| Some(known) == decoded.schema.as_ref());
        if let (Origin::Envelope(text), None) = (decoded.origin, known) {
            self.envelope.get_or_insert_default().add(
                &parse(text).unwrap_or_default(),
                1,
                true,
                &mut self.fields,
            );
        }

        let Some(schema) = &decoded.schema else {
            return;
        };

        let index =
            known.unwrap_or_else(|| self.versions.partition_point(|(known, ..)| *known <= id));
        if known.is_none() {
            if self.versions.len() == VERSIONS_MAX {
                return;
            }
            self.versions
                .insert(index, (id, schema.clone(), ValueStats::default()));
        }

        if self.has_logical_types {
            self.versions[index].2.add(schema, &decoded.value);
        }
    }

    /// Returns the format and SQL type inferred from the sampled keys or values. A structured
    /// format, such as JSON, is chosen if at least half of the samples are structured. Otherwise
    /// text is chosen if at least half are text, and integers or raw bytes if not.
    fn conclude(&mut self) -> (Format, Type) {
        self.names = Names::default();
        self.versions
            .iter()
            .for_each(|(_, schema, _)| drop(self.names.align(schema)));
        self.names.take_latest();

        let as_text = |_: &StringStats| Type::String;
        let ty = self.ty(
            as_text,
            if self.types_times {
                StringStats::column_type
            } else {
                as_text
            },
        );
        self.times = self.ty(StringStats::time_type, StringStats::time_type);

        // All JSON integers are read as BIGINT.
        let wide = |ty: Type| {
            merge_types(ty.clone(), ty, |own, _| {
                if own == Type::Integer {
                    Type::BigInt
                } else {
                    own
                }
            })
        };
        let ty = if self.has_envelopes() {
            ty.map(wide)
        } else {
            ty
        };

        match (ty.or(self.format.map(|_| self.json.ty())), self.length) {
            (Some(ty), _) if self.structured * 2 >= self.count => {
                self.written = Some(ty.clone());
                (
                    self.format.unwrap_or(Format::Json),
                    uppercase_field_names(ty),
                )
            }
            _ if self.texts * 2 >= self.count => (Format::Kafka, Type::String),
            (_, Some(4)) => (Format::Kafka, Type::Integer),
            (_, Some(8)) => (Format::Kafka, Type::BigInt),
            _ => (Format::Kafka, Type::Bytes),
        }
    }

    /// Infers one SQL type that covers all of a topic's sampled keys, or all its sampled values.
    /// The callbacks pick a string field's SQL type from what its samples contain: `of_schemas` for
    /// records with a schema, and `of_json` for schemaless JSON.
    fn ty(
        &self,
        of_schemas: fn(&StringStats) -> Type,
        of_json: fn(&StringStats) -> Type,
    ) -> Option<Type> {
        let versions = self
            .versions
            .iter()
            .rev()
            .map(|(_, schema, needs)| needs.ty(&self.aligned_schema(schema).0, of_schemas));
        let [json, strays] = [&self.json, &self.strays]
            .map(|shape| Some(shape.sql_type_with(of_json)).filter(|ty| ty.fields().is_some()));
        versions
            .chain(json)
            .reduce(|newer, older| merge_types(newer, older, common_type))
            .into_iter()
            .chain(strays)
            .reduce(|ty, strays| merge_types(ty, strays, |own, _| own))
    }
}

/// Returns the decoder of the keys or values of a topic that nobody has declared.
pub(super) fn inferred_reader(
    topic: &str,
    is_key: bool,
    registry: Option<&Arc<dyn Registry>>,
) -> topic::Reader {
    let encoding = Encoding {
        nullables: Some(Nullables::Optional),
        ..Encoding::new(Format::Json)
    };
    registered::reader(topic, is_key, &encoding, registry.cloned())
}

/// Parses the bytes as exactly one JSON value, or returns `None`.
pub(super) fn parse(bytes: &[u8]) -> Option<Json> {
    let mut reader = Reader::of_record(bytes);
    let json = Json::read(&mut reader).ok()?;
    reader.at_end().then_some(json)
}

/// Returns the `CREATE STREAM` statement that would declare the inferred source.
fn create_stream_statement(source: &Source) -> String {
    let columns = source.columns.iter().map(|column| {
        format!(
            "{} {:#}{}",
            quoted(&column.name),
            column.ty,
            if column.role == Role::Key { " KEY" } else { "" }
        )
    });
    format!(
        "CREATE STREAM {} ({}) WITH (KAFKA_TOPIC={}, KEY_FORMAT='{}', VALUE_FORMAT='{}'{});",
        quoted(&source.name),
        columns.collect::<Vec<_>>().join(", "),
        quoted_text(&source.topic),
        source.key_format.format.name(),
        source.value_format.format.name(),
        if source.value_format.is_wrapped.is_some() {
            ", WRAP_SINGLE_VALUE=false"
        } else {
            ""
        },
    )
}

/// Turns the fields found in a topic's record values into SQL columns. A name that is reserved for
/// a pseudocolumn, such as `ROWTIME`, is lower-cased to avoid the clash.
fn value_columns(fields: Vec<(String, Type)>) -> Vec<Column> {
    let named = |(name, ty): (String, Type)| {
        (
            if is_reserved(&name) {
                name.to_lowercase()
            } else {
                name
            },
            ty,
        )
    };
    let distinct: IndexMap<String, Type> = fields.into_iter().map(named).collect();
    distinct
        .into_iter()
        .map(|(name, ty)| Column::new(name, ty, Role::Value))
        .collect()
}
