//! [`Projection`]: the columns that a query uses, straight from the records of one schema.

use std::sync::{Arc, PoisonError, RwLock};

use ottla_formats::topic::{self, Headers};
use ottla_formats::{DataError, Schema};

use super::conversion::{Conversion, ConversionState};
use super::registered::FieldCodec;
use crate::Value;

/// The most projections of one reader. Beyond it they are compiled again.
const PROJECTIONS_MAX: usize = 64;

/// The plan for the records that name one schema. It passes over the fields that no column takes.
#[derive(Debug)]
pub(super) struct Projection {
    /// The bytes that name the schema: the start of the record, or else a whole header.
    name: Vec<u8>,
    is_in_header: bool,
    /// `None` if such records have to be decoded whole.
    fields: Option<Fields>,
}

#[derive(Debug)]
struct Fields {
    codec: FieldCodec,
    wanted: Vec<bool>,
    /// With whether the columns were derived from this schema.
    conversion: Arc<(Conversion, bool)>,
}

/// The projections of the schemas that a reader has met.
#[derive(Debug)]
pub(super) struct Projections {
    is_key: bool,
    known: RwLock<Vec<Arc<Projection>>>,
}

/// The codec that a record names, with the length of its payload.
pub(super) struct NamedCodec {
    /// `None` if the reader does not take its format.
    pub codec: Option<FieldCodec>,
    pub payload_bytes: usize,
}

impl Projections {
    pub(super) fn new(is_key: bool) -> Self {
        let known = RwLock::default();
        Self { is_key, known }
    }

    /// Tells whether the record names the schema of `projection`.
    #[inline]
    pub(super) fn is_for(&self, projection: &Projection, bytes: &[u8], headers: &Headers) -> bool {
        match topic::schema_id_header(headers, self.is_key) {
            Some(header) => projection.is_in_header && header == projection.name,
            None => !projection.is_in_header && bytes.starts_with(&projection.name),
        }
    }

    /// Returns the projection for a record, or `None` if it names no schema that `open` finds.
    pub(super) fn of(
        &self,
        bytes: &[u8],
        headers: &Headers,
        open: impl FnOnce() -> Option<Result<NamedCodec, topic::Error>>,
        conversion_of: impl FnOnce(&Schema) -> Arc<(Conversion, bool)>,
    ) -> Option<Result<Arc<Projection>, topic::Error>> {
        topic::schema_id(bytes, headers, self.is_key)?;
        let known = self.known.read().unwrap_or_else(PoisonError::into_inner);
        if let Some(projection) = known.iter().rfind(|it| self.is_for(it, bytes, headers)) {
            return Some(Ok(projection.clone()));
        }
        drop(known);

        Some(open()?.map(|named| {
            let header = topic::schema_id_header(headers, self.is_key);
            let projection = Arc::new(Projection {
                name: header
                    .unwrap_or(&bytes[..bytes.len() - named.payload_bytes])
                    .to_vec(),
                is_in_header: header.is_some(),
                fields: named
                    .codec
                    .and_then(|codec| Fields::new(codec, conversion_of)),
            });

            let mut known = self.known.write().unwrap_or_else(PoisonError::into_inner);
            if known.len() == PROJECTIONS_MAX {
                known.clear();
            }
            known.push(projection.clone());
            projection
        }))
    }
}

impl Fields {
    fn new(
        codec: FieldCodec,
        conversion_of: impl FnOnce(&Schema) -> Arc<(Conversion, bool)>,
    ) -> Option<Self> {
        let schema = codec.schema()?;
        let conversion = conversion_of(schema);
        let Conversion::Struct { fields, .. } = &conversion.0 else {
            return None;
        };
        let wanted = Vec::from_iter(fields.iter().map(Option::is_some));
        (wanted.len() == schema.fields().len()).then_some(Self {
            codec,
            wanted,
            conversion,
        })
    }
}

impl Projection {
    /// Writes the record's columns into `row`, whose other places become NULL. `values` is only a
    /// buffer. Returns `None` if the record has to be decoded whole.
    #[inline]
    pub(super) fn fill(
        &self,
        bytes: &[u8],
        values: &mut Vec<Value>,
        row: &mut Vec<Value>,
        fit: &mut ConversionState,
    ) -> Option<Result<(), DataError>> {
        let Fields {
            codec,
            wanted,
            conversion,
        } = self.fields.as_ref()?;
        let start = if self.is_in_header {
            0
        } else {
            self.name.len()
        };
        codec.decode(&bytes[start..], wanted, values)?;

        let (conversion, is_known) = &**conversion;
        fit.has_doubt |= !is_known;
        Some(conversion.fill(values, row, fit))
    }
}
