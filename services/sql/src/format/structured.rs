//! Keys and values in JSON or with a schema, as the columns that a query uses.

use std::sync::{Arc, PoisonError, RwLock};

use ottla_formats::json::{Decoder, RowDecoder};
use ottla_formats::topic::{self, Decoded, Envelopes, Headers, Origin};
use ottla_formats::{DataError, Schema};

use super::Format;
use super::conversion::{Conversion, ConversionState};
use super::observed::{ENVELOPE, PayloadInference, TopicInference};
use super::projection::{Projection, Projections};
use super::reader::{Layout, ReadError};
use super::registered::{Registry, SchemaReader};
use super::times::read_times;
use crate::catalog::Source;
use crate::{Result, Type, Value};

/// The maximum number of cached conversions, one per schema. Beyond it they are recomputed.
const CONVERSIONS_MAX: usize = 64;

/// A decoder of keys or values, in JSON or a format with a schema, into the columns that a query
/// uses.
#[derive(Debug)]
pub(super) struct StructuredReader {
    schemas: SchemaLookup,
    /// A struct with a field for each position in the row, unless the column is not wrapped.
    columns: DecodeTarget,
    /// The columns `SCHEMA` and `PAYLOAD`, with their positions.
    envelope: [Option<(usize, DecodeTarget)>; 2],
    /// The positions and types of the columns whose times are decoded as strings and parsed later.
    times: Vec<(usize, Type)>,
    projections: Projections,
}

/// The decoder and buffers that a scanning thread reuses for each record.
#[derive(Debug, Default)]
pub(crate) struct RowBuffers<'a> {
    json: Option<RowDecoder<'a>>,
    /// The projection of the last record with a schema.
    projection: Option<Arc<Projection>>,
    values: Vec<Value>,
}

/// The source of each record's schema when SQL reads a topic: none (plain JSON), Connect's JSON
/// envelope, the declared format, or whichever format is detected.
#[derive(Debug)]
enum SchemaLookup {
    /// No schema is used: the columns describe the JSON as it is written.
    Nowhere,
    Envelopes(Envelopes),
    Declared(SchemaReader),
    Anywhere(Box<PayloadInference>),
}

/// The SQL type into which a record's key or value is decoded, with a JSON decoder and a cached
/// conversion for each record schema seen so far.
#[derive(Debug)]
struct DecodeTarget {
    ty: Type,
    json: Decoder,
    /// The cached conversion per schema, with whether the columns were derived from that schema.
    conversions: RwLock<Vec<(Schema, Arc<(Conversion, bool)>)>>,
}

impl StructuredReader {
    /// Creates the reader that decodes the record keys (if `is_key`) or values of `source` into the
    /// columns in `layout`.
    pub(super) fn new(
        source: &Source,
        is_key: bool,
        layout: &Layout,
        registry: Option<Arc<dyn Registry>>,
    ) -> Result<Self> {
        let (encoding, columns) = source.part(is_key);
        let stored = source
            .guess
            .map(|guess| TopicInference::from_guess(&source.topic, registry.as_ref(), guess));
        let part = source
            .observed
            .as_deref()
            .or(stored.as_ref())
            .map(|observed| {
                if is_key {
                    &observed.key
                } else {
                    &observed.value
                }
            });
        let schemas = match (part, encoding.payload_type(&columns)) {
            (Some(part), _) => SchemaLookup::Anywhere(Box::new(part.clone())),
            _ if encoding.format != Format::Json => {
                SchemaLookup::Declared(SchemaReader::new(source, is_key, registry)?)
            }
            (_, Type::String | Type::Map(..)) => SchemaLookup::Nowhere,
            (_, Type::Struct(fields))
                if fields
                    .iter()
                    .any(|(name, _)| ENVELOPE.contains(&&*name.to_uppercase())) =>
            {
                SchemaLookup::Nowhere
            }
            _ => SchemaLookup::Envelopes(Envelopes::default()),
        };

        let mut layout = layout.to_vec();
        let envelope = ENVELOPE.map(|name| {
            let position = layout
                .iter()
                .position(|slot| slot.as_ref().is_some_and(|(own, _)| own == name));
            if !part.is_some_and(PayloadInference::has_envelopes) {
                return None;
            }
            let position = position?;
            Some((position, DecodeTarget::new(layout[position].take()?.1)))
        });
        let mut times = Vec::new();

        if part.is_some_and(PayloadInference::parses_time_strings) {
            for (position, column) in layout.iter_mut().enumerate() {
                if let Some((_, ty)) = column.as_mut().filter(|(_, ty)| ty.has_leaf(Type::is_time))
                {
                    let texts = ty.with_leaves(&|leaf| {
                        if leaf.is_time() {
                            Type::String
                        } else {
                            leaf.clone()
                        }
                    });
                    times.push((position, std::mem::replace(ty, texts)));
                }
            }
        }

        let mut columns = if encoding.is_unwrapped() {
            DecodeTarget::new(encoding.payload_type(&columns))
        } else {
            DecodeTarget::for_row(&layout, &columns)
        };
        if part.is_some() {
            columns.json = columns.json.guessed(source.is_starred);
        }

        Ok(Self {
            schemas,
            columns,
            envelope,
            times,
            projections: Projections::new(is_key),
        })
    }

    /// Makes the JSON decoders give NULL for a field that does not fit its type, instead of
    /// failing.
    pub(super) fn lenient(mut self) -> Self {
        self.columns.json = self.columns.json.lenient();
        self.envelope
            .iter_mut()
            .flatten()
            .for_each(|(_, target)| target.json = target.json.clone().guessed(true).lenient());
        self
    }

    /// Tells whether the columns are just the fields of a record.
    fn has_plain_columns(&self) -> bool {
        self.times.is_empty() && self.envelope.iter().all(Option::is_none)
    }

    /// Returns the buffers for [`Self::refill`].
    pub(super) fn buffers(&self) -> RowBuffers<'_> {
        let takes_json =
            !matches!(self.schemas, SchemaLookup::Declared(_)) && self.has_plain_columns();
        RowBuffers {
            json: if takes_json {
                RowDecoder::new(&self.columns.json)
            } else {
                None
            },
            ..RowBuffers::default()
        }
    }

    /// Does what [`Self::read`] does, but into a `row` that has a place for each column. Returns
    /// `None` for a record with an error, a misfit or a doubt, and for some rare others.
    #[inline]
    pub(super) fn refill(
        &self,
        buffers: &mut RowBuffers<'_>,
        bytes: &[u8],
        headers: &Headers,
        row: &mut Vec<Value>,
    ) -> Option<()> {
        if topic::schema_id(bytes, headers, false).is_none() {
            return buffers.json.as_mut()?.fill(bytes, row);
        }

        let is_known = |it: &Arc<Projection>| self.projections.is_for(it, bytes, headers);
        if !buffers.projection.as_ref().is_some_and(is_known) {
            buffers.projection = self.projection(bytes, headers)?.ok();
        }
        let mut fit = ConversionState::default();
        let projection = buffers.projection.as_ref()?;
        projection
            .fill(bytes, &mut buffers.values, row, &mut fit)?
            .ok()?;
        (!fit.has_doubt).then_some(())
    }

    /// Returns the plan for a record that names a schema of the registry.
    fn projection(
        &self,
        bytes: &[u8],
        headers: &Headers,
    ) -> Option<Result<Arc<Projection>, topic::Error>> {
        let open = || match &self.schemas {
            _ if !self.has_plain_columns() => None,
            SchemaLookup::Nowhere | SchemaLookup::Envelopes(_) => None,
            SchemaLookup::Declared(reader) => reader.open(bytes, headers),
            SchemaLookup::Anywhere(part) => part.open(bytes, headers),
        };
        let conversion_of = |schema: &Schema| self.columns.conversion(schema, &self.schemas);
        self.projections.of(bytes, headers, open, conversion_of)
    }

    /// Decodes a record's key or value, and converts it to the columns' SQL types.
    #[inline]
    pub(super) fn read(
        &self,
        bytes: &[u8],
        headers: &Headers,
        fit: &mut ConversionState,
    ) -> Result<Value, ReadError> {
        let mut row = Vec::new();
        if let Some(projection) = self.projection(bytes, headers).transpose()?
            && let Some(filled) = projection.fill(bytes, &mut Vec::new(), &mut row, fit)
        {
            return Ok(filled.map(|()| Value::Struct(row))?);
        }

        let mut decoded = self.decode(bytes, headers)?;
        let [schema, payload] = &self.envelope;
        let whole = payload.as_ref().map(|(at, target)| {
            let value = decoded
                .as_ref()
                .map(|decoded| decoded.value.clone())
                .unwrap_or_default();
            self.convert(target, bytes, decoded.as_ref(), value, fit)
                .map(|value| (*at, value))
        });
        let value = decoded
            .as_mut()
            .map(|decoded| std::mem::take(&mut decoded.value))
            .unwrap_or_default();
        let mut row = self.convert(&self.columns, bytes, decoded.as_ref(), value, fit)?;

        if let Value::Struct(row) = &mut row {
            self.times
                .iter()
                .for_each(|(at, ty)| read_times(&mut row[*at], ty, fit));
            whole
                .transpose()?
                .into_iter()
                .for_each(|(at, value)| row[at] = value);

            if let (
                Some((at, target)),
                Some(Decoded {
                    origin: Origin::Envelope(text),
                    ..
                }),
            ) = (schema, &decoded)
            {
                row[*at] = target.json.decode(text).unwrap_or_default();
            }
        }
        Ok(row)
    }

    /// Decodes a record's key or value with the schema that it was written with, whether looked up
    /// or embedded in a Connect JSON envelope. Returns `None` if no schema applies, and the bytes
    /// are to be read as plain JSON.
    #[inline]
    pub(super) fn decode<'a>(
        &self,
        bytes: &'a [u8],
        headers: &Headers,
    ) -> Result<Option<Decoded<'a>>, topic::Error> {
        match &self.schemas {
            SchemaLookup::Nowhere => Ok(None),
            SchemaLookup::Envelopes(envelopes) => Ok(envelopes.read(bytes)),
            SchemaLookup::Declared(reader) => reader.read(bytes, headers).map(Some),
            SchemaLookup::Anywhere(part) => part.read(bytes, headers).transpose(),
        }
    }

    /// Converts a record's key or value to the SQL type of `target`. With a usable writer schema in
    /// `decoded`, the input is the already decoded `value`. Otherwise it is JSON text, from
    /// `decoded` or else `bytes`. `fit` counts the values that do not match their SQL type.
    #[inline]
    fn convert(
        &self,
        target: &DecodeTarget,
        bytes: &[u8],
        decoded: Option<&Decoded<'_>>,
        value: Value,
        fit: &mut ConversionState,
    ) -> Result<Value, DataError> {
        let has_unread = decoded
            .is_some_and(|decoded| decoded.has_unread && decoded.json.is_some())
            && matches!(self.schemas, SchemaLookup::Anywhere(_));
        let Some(schema) = decoded
            .and_then(|decoded| decoded.schema.as_ref())
            .filter(|schema| !has_unread || topic::needs_schema(schema))
        else {
            let json = decoded
                .and_then(|decoded| decoded.json.as_deref())
                .unwrap_or(bytes);
            return target
                .json
                .decode_doubting(json, &mut fit.unfit, &mut fit.has_doubt);
        };

        let (conversion, is_known) = &*target.conversion(schema, &self.schemas);
        fit.has_doubt |= !is_known;
        fit.unfit += u64::from(has_unread);
        match &target.ty {
            // An envelope may hold a value without fields.
            Type::Struct(fields) if fields.iter().all(|(name, _)| name.is_empty()) => {
                Ok(Value::Struct(vec![Value::Null; fields.len()]))
            }
            _ => conversion.apply(value, fit),
        }
    }
}

impl DecodeTarget {
    /// Prepares to decode values as the SQL type `ty`.
    fn new(ty: Type) -> Self {
        Self {
            json: Decoder::new(&ty.schema()),
            ty,
            conversions: RwLock::default(),
        }
    }

    /// Prepares to decode a record's key or value into a query's row. `layout` gives the column to
    /// read at each row position. `columns` must list the unread columns too, or case-insensitive
    /// matching could put the value of an unread `t` into `T`.
    fn for_row(layout: &Layout, columns: &[(String, Type)]) -> Self {
        // The decoder has to know a column `t` that is not read, or `T` would take its values.
        let is_unread =
            |column: &&(String, Type)| !layout.iter().flatten().any(|other| other.0 == column.0);
        let mut unread = columns
            .iter()
            .filter(|column| column.0.contains(char::is_lowercase))
            .filter(is_unread);
        let named = layout.iter().map(|slot| {
            slot.as_ref()
                .or_else(|| unread.next())
                .map_or(("", Schema::string()), |(name, ty)| (name, ty.schema()))
        });
        let json = Decoder::new(&Schema::structure(named))
            .only((0..layout.len()).filter(|at| layout[*at].is_some()));
        let fields = layout
            .iter()
            .map(|field| field.clone().unwrap_or((String::new(), Type::String)));
        Self {
            ty: Type::Struct(fields.collect()),
            json,
            conversions: RwLock::default(),
        }
    }

    /// Returns the cached converter from records written with `schema` to the target SQL type,
    /// building it on first use. The `bool` says whether the schema is accounted for: it is false
    /// if the columns were inferred from samples that lacked it.
    fn conversion(&self, schema: &Schema, schemas: &SchemaLookup) -> Arc<(Conversion, bool)> {
        let known = self
            .conversions
            .read()
            .unwrap_or_else(PoisonError::into_inner);
        if let Some((_, conversion)) = known
            .iter()
            .rfind(|(known_schema, _)| known_schema == schema)
        {
            return conversion.clone();
        }

        drop(known);
        let conversion = Arc::new(match schemas {
            SchemaLookup::Anywhere(part) => {
                let (aligned, is_known) = part.aligned_schema(schema);
                (Conversion::new(&aligned, &self.ty, true), is_known)
            }
            _ => (Conversion::new(schema, &self.ty, false), true),
        });
        let mut known = self
            .conversions
            .write()
            .unwrap_or_else(PoisonError::into_inner);
        if known.len() == CONVERSIONS_MAX {
            known.clear();
        }
        known.push((schema.clone(), conversion.clone()));
        conversion
    }
}
