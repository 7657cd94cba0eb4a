//! The way from the values of a writer's schema to those of a column's type.

use ottla_schema::{DataError, Field, Logical, Schema, Type as Kind, decimal, java};

use crate::expression::fit_decimal;
use crate::{Type, Value};

/// Is worked out once for each schema.
#[derive(Debug)]
pub(super) enum Conversion {
    Same,
    /// Numbers widen, a time is its number and the reverse, and a `STRING` takes any of them.
    Scalar(Type),
    Array(Box<Conversion>),
    Map(Box<[Conversion; 2]>),
    /// For each of the writer's fields its name, position and conversion, if the type has it.
    Struct {
        fields: Vec<Option<(String, usize, Conversion)>>,
        width: usize,
    },
    /// Only a null passes.
    Mismatch(DataError),
}

impl Conversion {
    pub(super) fn new(schema: &Schema, ty: &Type) -> Self {
        let (kind, logical) = (schema.kind(), schema.logical());
        let is_narrow = matches!(kind, Kind::Int8 | Kind::Int16 | Kind::Int32);
        match (ty, schema.key_schema(), schema.value_schema()) {
            (Type::Boolean, ..) if kind == Kind::Boolean => Self::Same,
            (Type::String, ..) if kind == Kind::String => Self::Same,
            (Type::Bytes, ..) if kind == Kind::Bytes && logical.is_none() => Self::Same,
            (Type::String, ..) if kind.is_primitive() && kind != Kind::Bytes => Self::Scalar(Type::String),
            (Type::Integer | Type::Date | Type::Time, ..) if is_narrow => Self::Scalar(ty.clone()),
            (Type::BigInt | Type::Timestamp, ..) if is_narrow || kind == Kind::Int64 => {
                Self::Scalar(ty.clone())
            }
            (Type::Double, ..) if matches!(kind, Kind::Float32 | Kind::Float64) => Self::Scalar(Type::Double),
            (Type::Decimal { .. }, ..) if logical == Some(Logical::Decimal) => Self::Scalar(ty.clone()),
            (Type::Array(element), None, Some(elements)) => {
                Self::Array(Box::new(Self::new(elements, element)))
            }
            (Type::Map(key, value), Some(keys), Some(values)) => {
                Self::Map(Box::new([Self::new(keys, key), Self::new(values, value)]))
            }
            (Type::Struct(wanted), ..) if kind == Kind::Struct => {
                let mut fields: Vec<_> = schema.fields().iter().map(|_| None).collect();
                for (position, (name, ty)) in wanted.iter().enumerate() {
                    if let Some(field) =
                        field(schema, name).filter(|it| it.name() == name || fields[it.index()].is_none())
                    {
                        fields[field.index()] = Some((name.clone(), position, Self::new(field.schema(), ty)));
                    }
                }
                Self::Struct { fields, width: wanted.len() }
            }
            _ => Self::Mismatch(DataError::new(format_args!(
                "its schema has {}, which is no {ty}",
                schema.type_name()
            ))),
        }
    }

    pub(super) fn apply(&self, value: Value) -> Result<Value, DataError> {
        Ok(match (self, value) {
            (_, Value::Null) => Value::Null,
            (Self::Mismatch(error), _) => return Err(error.clone()),
            (Self::Scalar(ty), value) => {
                scalar(&value, ty).ok_or_else(|| DataError::new(format_args!("it does not fit {ty}")))?
            }
            (Self::Array(element), Value::Array(values)) => {
                Value::Array(values.into_iter().map(|it| element.apply(it)).collect::<Result<_, _>>()?)
            }
            (Self::Map(both), Value::Map(entries)) => {
                let entries =
                    entries.into_iter().map(|(key, value)| Ok((both[0].apply(key)?, both[1].apply(value)?)));
                Value::Map(java::hash_map(entries.collect::<Result<_, DataError>>()?))
            }
            (Self::Struct { fields, width }, Value::Struct(values)) => {
                let mut row = vec![Value::Null; *width];
                for ((name, position, conversion), value) in
                    fields.iter().zip(values).filter_map(|(it, value)| Some((it.as_ref()?, value)))
                {
                    row[*position] = conversion.apply(value).map_err(|error| error.within(name))?;
                }
                Value::Struct(row)
            }
            (_, value) => value,
        })
    }
}

fn scalar(value: &Value, ty: &Type) -> Option<Value> {
    let integer = match value {
        Value::Date(number) | Value::Time(number) => Some((*number).into()),
        Value::Timestamp(ms) => Some(*ms),
        other => other.as_i64(),
    };
    Some(match (ty, value) {
        (Type::Integer, _) => Value::Int32(integer?.try_into().ok()?),
        (Type::Date, _) => Value::Date(integer?.try_into().ok()?),
        (Type::Time, _) => Value::Time(integer?.try_into().ok()?),
        (Type::BigInt, _) => Value::Int64(integer?),
        (Type::Timestamp, _) => Value::Timestamp(integer?),
        (Type::Double, _) => Value::Float64(value.as_f64()?),
        (Type::Decimal { precision, scale }, Value::Decimal(number)) => {
            fit_decimal(decimal::rescale(number, (*scale).into()).ok()?, *precision, *scale)?.into()
        }
        _ => integer.map_or_else(|| java::to_string(None, value), |number| number.to_string()).into(),
    })
}

/// The field that a column stands for: that of its name, else one whose name in upper case is that.
fn field<'a>(schema: &'a Schema, name: &str) -> Option<&'a Field> {
    // Avro's names have no dots.
    let name = if schema.field(name).is_some() { name.to_owned() } else { name.replace('.', "_") };
    schema.field(&name).or_else(|| schema.fields().iter().find(|field| field.name().to_uppercase() == name))
}

/// The schema of a type, with the names and the simple defaults of the fields that it stands for.
pub(super) fn schema_like(ty: &Type, target: Option<&Schema>) -> Schema {
    let inner = |ty| schema_like(ty, target.and_then(Schema::value_schema));
    match ty {
        Type::Array(element) => Schema::array(inner(element)).optional(),
        Type::Map(key, value) => Schema::map(key.schema(), inner(value)).optional(),
        Type::Struct(fields) => {
            let like = |(name, ty): &(String, Type)| {
                let own = target.and_then(|schema| field(schema, name));
                (own.map_or(&**name, Field::name).to_owned(), schema_like(ty, own.map(Field::schema)))
            };
            Schema::structure(fields.iter().map(like)).optional()
        }
        primitive => {
            let default =
                target.and_then(|it| Conversion::new(it, primitive).apply(it.default_value()?.clone()).ok());
            primitive.schema().with_default(default)
        }
    }
}
