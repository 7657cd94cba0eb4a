//! Converts values from a writer's schema to a column's type.

use bigdecimal::ToPrimitive as _;
use ottla_formats::json::Decoder;
use ottla_formats::topic::{self, Exact, Meaning};
use ottla_formats::{DataError, Field, Logical, Schema, Type as Kind, java};

use crate::expression::{coerce, fit_decimal};
use crate::{Type, Value, values};

/// The state of converting one record to its columns' types: whether mismatches are tolerated, and
/// how many occurred.
#[derive(Debug, Default)]
pub(super) struct ConversionState {
    /// Whether a value that does not fit becomes NULL and is counted in `unfit`, instead of
    /// failing.
    pub(crate) is_lenient: bool,
    pub unfit: u64,
    /// Whether wider column types might have preserved more of the record.
    pub(crate) has_doubt: bool,
}

/// A conversion from a writer's schema to a column's type, computed once per schema.
#[derive(Debug)]
pub(super) enum Conversion {
    Same,
    /// Widens numbers, converts between times and their numbers, or formats either as a `STRING`.
    Scalar(Type),
    /// Converts by the schema's logical type, or to text.
    Exact(Schema, Type),
    /// Decodes the JSON of an untyped field.
    Json(Schema, Decoder),
    Array(Box<Conversion>),
    Map(Box<[Conversion; 2]>),
    /// For each of the writer's fields its name, position and conversion, if the type has it.
    Struct {
        fields: Vec<Option<(String, usize, Conversion)>>,
        width: usize,
    },
    /// The types are incompatible: any value but NULL fails with this error.
    Mismatch(DataError),
}

impl Conversion {
    /// Plans how values written with `schema` are converted to the SQL column type `ty`.
    /// `is_guessed` says that `ty` was inferred rather than declared. Only a declared column may
    /// read a date or time as its underlying number.
    pub(super) fn new(schema: &Schema, ty: &Type, is_guessed: bool) -> Self {
        let kind = schema.kind();
        let logical = schema.logical();
        let meaning = Meaning::of(schema);
        let is_narrow = matches!(kind, Kind::Int8 | Kind::Int16 | Kind::Int32);
        let is_whole = is_narrow || kind == Kind::Int64;
        let is_exact = is_whole || logical == Some(Logical::Decimal);
        let is_number = is_exact || matches!(kind, Kind::Float32 | Kind::Float64);
        let inner = |schema, ty| Self::new(schema, ty, is_guessed);
        let exact = || Self::Exact(schema.clone(), ty.clone());
        let scalar = || Self::Scalar(ty.clone());

        match (ty, schema.key_schema(), schema.value_schema()) {
            (Type::Boolean, ..) if kind == Kind::Boolean => Self::Same,
            (Type::String, ..) if kind == Kind::String => Self::Same,
            (Type::Bytes, ..) if kind == Kind::Bytes && logical.is_none() => Self::Same,
            (Type::Bytes, ..) if kind == Kind::String && is_guessed => scalar(),
            (Type::String, ..) if is_guessed || meaning.is_some() && !is_whole => exact(),
            (Type::Struct(wanted), ..) if kind == Kind::Struct => {
                Self::for_struct(schema, wanted, is_guessed)
            }
            _ if meaning == Some(Meaning::Json) => {
                Self::Json(schema.clone(), Decoder::new(&ty.schema()))
            }
            (Type::Date | Type::Time | Type::Timestamp, ..)
                if meaning.is_some() || kind == Kind::String =>
            {
                exact()
            }
            (Type::Decimal { .. } | Type::Double, ..) if meaning == Some(Meaning::Decimal) => {
                exact()
            }
            (Type::BigInt, ..) if !is_guessed && topic::is_unsigned(schema) => exact(),
            (Type::String, ..) if kind.is_primitive() && kind != Kind::Bytes => scalar(),
            (Type::Integer | Type::Date | Type::Time, ..) if is_narrow => scalar(),
            (Type::BigInt | Type::Timestamp, ..) if is_whole => scalar(),
            (Type::Integer, ..) if is_whole && is_guessed && meaning.is_none() => scalar(),
            (Type::Double, ..) if is_number && is_guessed && kind != Kind::Float64 => exact(),
            (Type::Double, ..) if is_number => scalar(),
            (Type::Decimal { .. }, ..) if is_exact => scalar(),
            (Type::Array(element), None, Some(elements)) => {
                Self::Array(Box::new(inner(elements, element)))
            }
            (Type::Map(key, value), Some(keys), Some(values)) => {
                Self::Map(Box::new([inner(keys, key), inner(values, value)]))
            }
            _ => Self::Mismatch(DataError::new(format_args!(
                "its schema has {}, which is no {ty}",
                schema.type_name()
            ))),
        }
    }

    /// Builds the conversion from a record's struct `schema` to the SQL fields in `wanted`,
    /// matching fields by name or alias. `is_guessed` says that the SQL types were inferred rather
    /// than declared.
    fn for_struct(schema: &Schema, wanted: &[(String, Type)], is_guessed: bool) -> Self {
        let mut fields: Vec<_> = schema.fields().iter().map(|_| None).collect();
        for (position, (name, ty)) in wanted.iter().enumerate() {
            let renamed = || {
                schema
                    .fields()
                    .iter()
                    .find(|field| topic::aliases(field).any(|old| old.eq_ignore_ascii_case(name)))
            };
            let found = field(schema, name).or_else(renamed);

            if let Some(field) =
                found.filter(|field| field.name() == name || fields[field.index()].is_none())
            {
                fields[field.index()] = Some((
                    name.clone(),
                    position,
                    Self::new(field.schema(), ty, is_guessed),
                ));
            }
        }

        Self::Struct {
            fields,
            width: wanted.len(),
        }
    }

    /// Converts a decoded value to the target SQL type. If `fit` is in lenient mode, a value that
    /// cannot be converted becomes NULL and is counted in `fit`.
    pub(super) fn apply(
        &self,
        value: Value,
        fit: &mut ConversionState,
    ) -> Result<Value, DataError> {
        match self.convert(value, fit) {
            Err(_) if fit.is_lenient => {
                fit.unfit += 1;
                fit.has_doubt = true;
                Ok(Value::Null)
            }
            converted => converted,
        }
    }

    /// Replaces `row` with the converted fields of a struct, which it takes out of `values`.
    #[inline]
    pub(super) fn fill(
        &self,
        values: &mut [Value],
        row: &mut Vec<Value>,
        fit: &mut ConversionState,
    ) -> Result<(), DataError> {
        row.clear();
        let Self::Struct { fields, width } = self else {
            return Ok(());
        };

        row.resize_with(*width, Value::default);
        for (field, value) in fields.iter().zip(values) {
            if let Some((name, position, conversion)) = field {
                row[*position] = conversion
                    .apply(std::mem::take(value), fit)
                    .map_err(|error| error.within(name))?;
            }
        }
        Ok(())
    }

    /// Converts a decoded value to its SQL column's type, recursing into arrays, maps and structs.
    /// `fit` says whether mismatches are tolerated, and counts them.
    fn convert(&self, value: Value, fit: &mut ConversionState) -> Result<Value, DataError> {
        let misfit = |ty| DataError::new(format_args!("it does not fit {ty}"));
        Ok(match (self, value) {
            (_, Value::Null) => Value::Null,
            (Self::Mismatch(error), _) => return Err(error.clone()),
            (Self::Scalar(ty), value) => convert_scalar(&value, ty).ok_or_else(|| misfit(ty))?,
            (Self::Exact(schema, ty), value) => {
                convert_logical(schema, &value, ty, fit).ok_or_else(|| misfit(ty))?
            }
            (Self::Json(schema, decoder), value) => {
                decoder.decode(topic::to_json(Some(schema), &value).as_bytes())?
            }
            (Self::Array(element), Value::Array(values)) => Value::Array(
                values
                    .into_iter()
                    .map(|value| element.apply(value, fit))
                    .collect::<Result<_, _>>()?,
            ),
            (Self::Map(both), Value::Map(entries)) => {
                let entries = entries
                    .into_iter()
                    .map(|(key, value)| Ok((both[0].apply(key, fit)?, both[1].apply(value, fit)?)));
                Value::Map(java::hash_map(entries.collect::<Result<_, DataError>>()?))
            }
            (Self::Struct { .. }, Value::Struct(mut values)) => {
                let mut row = Vec::new();
                self.fill(&mut values, &mut row, fit)?;
                Value::Struct(row)
            }
            (_, value) => value,
        })
    }
}

/// Converts a scalar to the SQL type `ty`, respecting a logical type in `schema`, such as a date or
/// decimal. Returns `None` if the value does not fit. A time that may have lost precision is
/// flagged in `fit`.
fn convert_logical(
    schema: &Schema,
    value: &Value,
    ty: &Type,
    fit: &mut ConversionState,
) -> Option<Value> {
    let meaning = || Meaning::of(schema).or_else(|| Meaning::of(&ty.schema()));
    match (ty, value) {
        // Avro and Protobuf let bytes become a string.
        (Type::String, Value::Bytes(bytes))
            if meaning().is_none()
                && let Ok(text) = str::from_utf8(bytes) =>
        {
            Some(text.into())
        }
        (Type::String, _) => Some(topic::to_text(schema, value).into()),
        // ksqlDB keeps the bits of an unsigned number.
        (Type::BigInt, Value::Decimal(number)) => Some(number.to_u64()?.cast_signed().into()),
        (Type::BigInt, _) => convert_scalar(value, ty),
        // Convert by decimal digits, so that a float 3.14 stays 3.14 and a long is not rounded.
        (Type::Double, Value::Float32(number)) => {
            number.to_string().parse().ok().map(Value::Float64)
        }
        (Type::Double, _) if meaning().is_none() => convert_scalar(value, ty)
            .filter(|near| values::to_decimal(near) == values::to_decimal(value)),
        _ => match meaning()?.read(schema, value) {
            Exact::Other(number @ Value::Decimal(_)) => convert_scalar(&number, ty),
            Exact::Date { days } if *ty == Type::Timestamp => {
                Some(Value::Timestamp(i64::from(days) * values::DAY_MS))
            }
            time => {
                let millis = time.to_millis();
                fit.has_doubt |= !matches!(millis, Some((_, true)));
                coerce(millis.map_or_else(|| value.clone(), |(value, _)| value), ty)
            }
        },
    }
}

/// Converts a scalar to `ty` without regard to its schema. Returns `None` if it does not fit.
fn convert_scalar(value: &Value, ty: &Type) -> Option<Value> {
    let integer = match value {
        Value::Date(number) | Value::Time(number) => Some((*number).into()),
        Value::Timestamp(ms) => Some(*ms),
        // A time that is finer than a millisecond.
        Value::String(text) if *ty != Type::Bytes => {
            values::parse_timestamp(text).or_else(|| values::parse_time(text).map(i64::from))
        }
        other => other.as_i64(),
    };
    Some(match (ty, value) {
        (Type::Integer, _) => Value::Int32(integer?.try_into().ok()?),
        (Type::Date, _) => Value::Date(integer?.try_into().ok()?),
        (Type::Time, _) => Value::Time(integer?.try_into().ok()?),
        (Type::BigInt, _) => Value::Int64(integer?),
        (Type::Timestamp, _) => Value::Timestamp(integer?),
        (Type::Double, _) => Value::Float64(value.as_f64().or_else(|| values::to_double(value))?),
        (Type::Bytes, _) => value.as_str()?.as_bytes().to_vec().into(),
        (Type::Decimal { precision, scale }, _) => {
            fit_decimal(values::to_decimal(value)?, *precision, *scale)?.into()
        }
        _ => integer
            .map_or_else(|| java::to_string(None, value), |number| number.to_string())
            .into(),
    })
}

/// Finds the field for a column: the one with its name, or else one whose upper-cased name matches.
fn field<'a>(schema: &'a Schema, name: &str) -> Option<&'a Field> {
    let find = |name: &str| {
        schema.field(name).or_else(|| {
            schema
                .fields()
                .iter()
                .find(|field| field.name().to_uppercase() == name)
        })
    };
    // Avro's names have no dots.
    find(name).or_else(|| find(&name.replace('.', "_")))
}

/// Converts a SQL type to a Connect schema, modelled on the existing schema `target`. A field that
/// `target` also has takes its name's spelling from there and, if primitive, its default value.
#[cfg(feature = "formats")]
pub(super) fn schema_like(ty: &Type, target: Option<&Schema>) -> Schema {
    let inner = |ty| schema_like(ty, target.and_then(Schema::value_schema));
    match ty {
        Type::Array(element) => Schema::array(inner(element)).optional(),
        Type::Map(key, value) => Schema::map(key.schema(), inner(value)).optional(),
        Type::Struct(fields) => {
            let like = |(name, ty): &(String, Type)| {
                let own = target.and_then(|schema| field(schema, name));
                (
                    own.map_or(&**name, Field::name).to_owned(),
                    schema_like(ty, own.map(Field::schema)),
                )
            };
            Schema::structure(fields.iter().map(like)).optional()
        }
        primitive => {
            let default = target.and_then(|schema| {
                Conversion::new(schema, primitive, false)
                    .apply(
                        schema.default_value()?.clone(),
                        &mut ConversionState::default(),
                    )
                    .ok()
            });
            primitive.schema().with_default(default)
        }
    }
}
