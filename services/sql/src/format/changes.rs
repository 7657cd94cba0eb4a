//! Change events as the current rows of their table: Debezium's, and those of `ottla capture`.

mod columns;

use std::sync::{Arc, PoisonError, RwLock};

use ottla_formats::json::{Decoder, Json};
use ottla_formats::topic::{self, COLUMN_ID, Decoded, Headers, ROW_DIGEST};
use ottla_formats::{DataError, Field, Schema};
use serde::{Deserialize, Serialize};

use self::columns::row_schema;
pub(crate) use self::columns::{begins_with_copy, table_of_changes};
use super::conversion::{Conversion, ConversionState};
use super::observed::{inferred_reader, parse};
use super::reader::{Layout, RawRecord, ReadError, Reading, RowEffect};
use super::registered::Registry;
use crate::catalog::Source;
use crate::expression::fit_decimal;
use crate::{Type, Value};

/// The field that the events of `ottla capture` have beyond Debezium's.
const DETAILS: &str = "ottla_v1";
const CONVERSIONS_MAX: usize = 64;

/// What a table knows of its change events, beyond the names and types of its columns.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Changes {
    /// One for each column.
    pub columns: Vec<SourceColumn>,
    /// The fields of the records' keys, if the table's key columns were taken from them.
    key_fields: Vec<String>,
    /// The time of the event that has given the columns. A later one has to fit them, while an
    /// earlier one may be from before a migration.
    known_ms: i64,
    /// Whether an event may have a placeholder for a value that has not changed.
    pub has_placeholders: bool,
    has_one_partition: bool,
}

/// A column as the database has it.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct SourceColumn {
    pub name: String,
    /// See [`COLUMN_ID`].
    id: Option<String>,
    /// Whether it is a `timestamptz`.
    pub is_zoned: bool,
    /// Whether it is a `char(n)`, whose padding PostgreSQL ignores in comparisons and functions.
    #[serde(default)]
    is_padded: bool,
}

/// A decoder of change events into the columns that a query uses.
#[derive(Debug)]
pub(super) struct ChangeReader {
    changes: Changes,
    keys: topic::Reader,
    values: topic::Reader,
    /// The column at each position of a row, with its type.
    layout: Vec<Option<(SourceColumn, Type)>>,
    json: Decoder,
    conversions: RwLock<Vec<(Schema, Arc<RowConversion>)>>,
}

/// For each position of a row, the index of its field in one schema and the conversion of that.
type RowConversion = Vec<Option<(usize, Conversion)>>;

impl ChangeReader {
    pub(super) fn new(
        source: &Source,
        changes: &Changes,
        layout: &Layout,
        registry: Option<&Arc<dyn Registry>>,
    ) -> Self {
        let of_database = |slot: &Option<(String, Type)>| {
            let (name, ty) = slot.as_ref()?;
            let column = changes.columns.get(source.position(name).ok()?)?;
            Some((column.clone(), ty.clone()))
        };
        let layout = Vec::from_iter(layout.iter().map(of_database));
        let fields = layout.iter().map(|slot| match slot {
            Some((column, ty)) => (&*column.name, ty.schema()),
            None => ("", Schema::string()),
        });
        let used = (0..layout.len()).filter(|at| layout[*at].is_some());
        Self {
            changes: changes.clone(),
            keys: inferred_reader(&source.topic, true, registry),
            values: inferred_reader(&source.topic, false, registry),
            json: Decoder::new(&Schema::structure(fields))
                .only(used)
                .lenient(),
            layout,
            conversions: RwLock::default(),
        }
    }

    /// Returns the event's new row, and notes in `reading` what it does to the table.
    pub(super) fn read(
        &self,
        record: &RawRecord<'_>,
        reading: &mut Reading,
    ) -> Result<Vec<Value>, ReadError> {
        let mut row = vec![Value::Null; self.layout.len()];
        let mut fit = ConversionState {
            is_lenient: record.timestamp_ms <= self.changes.known_ms,
            ..ConversionState::default()
        };
        let event = record
            .value
            .map(|bytes| Event::read(&self.values, bytes, record.headers));
        let event = event.transpose()?;
        if let Some(Event::Typed(schema, _)) = &event
            && !fit.is_lenient
        {
            self.check_columns(schema)?;
        }
        let sequence = event
            .as_ref()
            .and_then(|event| event.detail("sequence")?.as_str());
        let sequence = sequence.unwrap_or_default().to_owned();

        match event.as_ref().map_or(Some("d"), Event::operation) {
            Some("d") => reading.is_tombstone = true,
            Some("c" | "r" | "u") => {
                event.map_or(Ok(()), |it| self.fill(it, &mut row, &mut fit))?;
            }
            Some("t") if self.changes.has_one_partition => reading.effect = RowEffect::Truncate,
            Some("t") => {
                return Err(
                    DataError::new("a TRUNCATE has no order among several partitions").into(),
                );
            }
            Some("m") => reading.effect = RowEffect::Nothing,
            _ => return Err(DataError::new("it is no change event").into()),
        }
        if !fit.is_lenient && fit.unfit > 0 && self.changes.has_placeholders {
            return Err(DataError::new("a value does not fit its column").into());
        }
        reading.unfit += fit.unfit;
        if reading.effect != RowEffect::Row {
            return Ok(row);
        }

        let in_key = |error: ReadError| ReadError {
            is_key: true,
            ..error
        };
        let key = record
            .key
            .ok_or_else(|| in_key(DataError::new("it is null").into()))?;
        let key = RecordKey::read(&self.keys, key, record.headers).map_err(in_key)?;
        let known = &self.changes.key_fields;
        if !fit.is_lenient && !known.is_empty() && key.fields != *known {
            return Err(in_key(
                DataError::new("the table has another key now").into(),
            ));
        }
        if key.is_digest {
            reading.effect = RowEffect::Copy { sequence };
        }
        reading.key = vec![key.identity];
        Ok(row)
    }

    /// Fails if an event's schema lacks a column that is read. Its rows so far would keep old
    /// values.
    fn check_columns(&self, event: &Schema) -> Result<(), DataError> {
        let Some(conversions) = row_schema(event).map(|row| self.conversion(row)) else {
            return Ok(());
        };
        let mut places = self.layout.iter().zip(&*conversions);
        match places.find_map(|(slot, field)| slot.as_ref().filter(|_| field.is_none())) {
            Some((column, _)) => Err(DataError::new(format_args!(
                "the column {} is gone",
                column.name
            ))),
            None => Ok(()),
        }
    }

    fn fill(
        &self,
        event: Event,
        row: &mut Vec<Value>,
        fit: &mut ConversionState,
    ) -> Result<(), DataError> {
        let missing = || DataError::new("it has no row in `after`");
        let texts = event.detail("texts").cloned();
        let (schema, mut values) = match event {
            Event::Json(event) => {
                let after = event["after"]
                    .as_object()
                    .map(|_| event["after"].to_string());
                let after = after.ok_or_else(missing)?;
                let (unfit, doubt) = (&mut fit.unfit, &mut fit.has_doubt);
                if let Value::Struct(values) =
                    self.json.decode_doubting(after.as_bytes(), unfit, doubt)?
                {
                    *row = values;
                }
                return Ok(());
            }
            Event::Typed(schema, mut values) => {
                let after = schema.field("after").ok_or_else(missing)?;
                let Value::Struct(values) = std::mem::take(&mut values[after.index()]) else {
                    return Err(missing());
                };
                (after.schema().clone(), values)
            }
        };

        let conversions = self.conversion(&schema);
        for ((place, conversion), slot) in row.iter_mut().zip(&*conversions).zip(&self.layout) {
            let (Some((index, conversion)), Some((column, ty))) = (conversion, slot) else {
                continue;
            };
            let name = schema.fields()[*index].name();
            let value = std::mem::take(&mut values[*index]);
            *place = conversion.apply(value, fit).map_err(|it| it.within(name))?;
            if column.is_padded
                && let Some(text) = place.as_str()
            {
                *place = text.trim_end_matches(' ').into();
            }

            // A capture has the text of a value that its field cannot hold.
            if let Some(Value::Map(texts)) = &texts
                && let Some((_, text)) = texts.iter().find(|(key, _)| key.as_str() == Some(name))
            {
                *place = rounded(text, ty).unwrap_or_default();
                fit.unfit += u64::from(place.is_null());
            }
        }
        Ok(())
    }

    fn conversion(&self, schema: &Schema) -> Arc<RowConversion> {
        let known = self
            .conversions
            .read()
            .unwrap_or_else(PoisonError::into_inner);
        if let Some((_, conversion)) = known.iter().rfind(|(own, _)| own == schema) {
            return Arc::clone(conversion);
        }
        drop(known);

        let of_slot = |slot: &Option<(SourceColumn, Type)>| {
            let (column, ty) = slot.as_ref()?;
            let field = column.find(schema)?;
            let conversion = match (ty, field.schema().scale()) {
                (Type::Decimal { scale, .. }, Some(more))
                    if *ty != Type::NUMERIC && more > scale.cast_signed() =>
                {
                    let cause = format!("it has {more} decimals now, and not {scale}");
                    Conversion::Mismatch(DataError::new(cause))
                }
                _ => Conversion::new(field.schema(), ty, true),
            };
            Some((field.index(), conversion))
        };
        let conversion = Arc::new(Vec::from_iter(self.layout.iter().map(of_slot)));
        let mut known = self
            .conversions
            .write()
            .unwrap_or_else(PoisonError::into_inner);
        if known.len() == CONVERSIONS_MAX {
            known.clear();
        }
        known.push((schema.clone(), Arc::clone(&conversion)));
        conversion
    }
}

impl SourceColumn {
    /// Finds the column in the schema of a row: by its id, unless the table has been made again.
    fn find<'s>(&self, row: &'s Schema) -> Option<&'s Field> {
        fn id(field: &Field) -> Option<&str> {
            field.schema().parameter(COLUMN_ID)
        }
        fn table(id: Option<&str>) -> Option<&str> {
            Some(id?.split_once('.')?.0)
        }

        let own = self.id.as_deref();
        if own.is_some() && table(own) == table(row.fields().first().and_then(id)) {
            row.fields().iter().find(|field| id(field) == own)
        } else {
            row.field(&self.name)
        }
    }
}

/// Reads PostgreSQL's text of a number that has more decimals than its column.
fn rounded(text: &Value, ty: &Type) -> Option<Value> {
    let Type::Decimal { precision, scale } = *ty else {
        return None;
    };
    let number: bigdecimal::BigDecimal = text.as_str()?.parse().ok()?;
    let number = number.with_scale_round(scale.into(), bigdecimal::RoundingMode::HalfUp);
    fit_decimal(number, precision, scale).map(Value::from)
}

/// The value of a record, which may be a change event.
enum Event {
    Typed(Schema, Vec<Value>),
    Json(Json),
}

impl Event {
    fn read(reader: &topic::Reader, bytes: &[u8], headers: &Headers) -> Result<Self, ReadError> {
        Ok(match reader.read(bytes, headers).transpose()? {
            Some(Decoded {
                schema: Some(schema),
                value: Value::Struct(values),
                ..
            }) => Self::Typed(schema, values),
            other => {
                let json = other.as_ref().and_then(|decoded| decoded.json.as_deref());
                Self::Json(parse(json.unwrap_or(bytes)).unwrap_or_default())
            }
        })
    }

    fn operation(&self) -> Option<&str> {
        match self {
            Self::Typed(schema, values) => values[schema.field("op")?.index()].as_str(),
            Self::Json(event) => event["op"].as_str(),
        }
    }

    /// Returns a member of the field [`DETAILS`].
    fn detail(&self, name: &str) -> Option<&Value> {
        let Self::Typed(schema, values) = self else {
            return None;
        };
        let details = schema.field(DETAILS)?;
        let Value::Struct(members) = &values[details.index()] else {
            return None;
        };
        members.get(details.schema().field(name)?.index())
    }
}

/// The key of a change event.
struct RecordKey {
    /// Equal for the events of one row.
    identity: Value,
    fields: Vec<String>,
    /// Whether the table has no key, so that equal rows share this one.
    is_digest: bool,
}

impl RecordKey {
    fn read(reader: &topic::Reader, bytes: &[u8], headers: &Headers) -> Result<Self, ReadError> {
        let Some(decoded) = reader.read(bytes, headers).transpose()? else {
            let json = parse(bytes).unwrap_or_default();
            let fields = json.as_object().into_iter().flat_map(|it| it.keys());
            return Ok(Self {
                identity: bytes.to_vec().into(),
                fields: fields.cloned().collect(),
                is_digest: false,
            });
        };

        let schema = decoded.schema.as_ref();
        let fields = schema.into_iter().flat_map(Schema::fields);
        let name = schema.and_then(Schema::name).unwrap_or_default();
        Ok(Self {
            identity: decoded.to_json().into_bytes().into(),
            fields: fields.map(|field| field.name().to_owned()).collect(),
            is_digest: name.rsplit('.').next() == Some(ROW_DIGEST),
        })
    }
}
