//! SQL's types, and their schemas in Connect's data model.

mod label;

use std::fmt;

use ottla_formats::{Logical, Schema};

pub use self::label::Label;
use crate::{Error, ErrorKind, Result, syntax};

/// The most digits that a `DECIMAL` may have.
pub(crate) const MAX_PRECISION: u32 = 1000;
/// The precision of a decimal whose schema states none.
const DEFAULT_PRECISION: u32 = 64;

/// The type of a column or an expression. Every type has the value NULL.
///
/// `Display` and serde give it as ksqlDB prints it.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Type {
    Boolean,
    /// `Value::Int32`
    Integer,
    /// `Value::Int64`
    BigInt,
    /// `Value::Float64`
    Double,
    /// A decimal with `scale` digits after the point. Results of GREATEST and LEAST may have fewer.
    Decimal {
        precision: u32,
        scale: u32,
    },
    String,
    Bytes,
    Date,
    Time,
    Timestamp,
    Array(Box<Type>),
    Map(Box<Type>, Box<Type>),
    Struct(Vec<(String, Type)>),
    /// A type that ksqlDB lacks, such as `JSON` or `INTERVAL`.
    Labelled(Label),
}

impl Type {
    /// Creates `DECIMAL(precision, scale)`. Fails if either number is out of range.
    pub fn decimal(precision: i64, scale: i64) -> Result<Type> {
        if precision > MAX_PRECISION.into() {
            let message = format!(
                "A DECIMAL has at most {MAX_PRECISION} digits (MAX_PRECISION), not {precision}."
            );
            return Err(Error::new(ErrorKind::Limit, message));
        }

        if precision < 1 || !(0..=precision).contains(&scale) {
            return Err(Error::invalid(format!(
                "DECIMAL({precision}, {scale}) is no type: the precision is at least 1, and the scale is from 0 to \
                 the precision."
            )));
        }

        Ok(Type::Decimal {
            precision: precision as u32,
            scale: scale as u32,
        })
    }

    /// Creates `ARRAY<element>`.
    pub(crate) fn array(element: Type) -> Type {
        Type::Array(Box::new(element))
    }

    /// Creates `MAP<key, value>`.
    pub fn map(key: Type, value: Type) -> Type {
        Type::Map(Box::new(key), Box::new(value))
    }

    /// Returns the type's name without parameters, such as `ARRAY`.
    pub fn name(&self) -> &'static str {
        match self {
            Type::Labelled(label) => label.name(),
            Type::Boolean => "BOOLEAN",
            Type::Integer => "INTEGER",
            Type::BigInt => "BIGINT",
            Type::Double => "DOUBLE",
            Type::Decimal { .. } => "DECIMAL",
            Type::String => "STRING",
            Type::Bytes => "BYTES",
            Type::Date => "DATE",
            Type::Time => "TIME",
            Type::Timestamp => "TIMESTAMP",
            Type::Array(_) => "ARRAY",
            Type::Map(..) => "MAP",
            Type::Struct(_) => "STRUCT",
        }
    }

    /// Checks whether the type is INTEGER, BIGINT, DECIMAL or DOUBLE.
    pub fn is_number(&self) -> bool {
        self.number_rank().is_some()
    }

    /// Checks whether the type is DATE, TIME or TIMESTAMP.
    pub(crate) fn is_time(&self) -> bool {
        matches!(self.base(), Type::Date | Type::Time | Type::Timestamp)
    }

    /// Checks whether the type is anything but an ARRAY, MAP or STRUCT.
    pub(crate) fn is_primitive(&self) -> bool {
        !matches!(self, Type::Array(_) | Type::Map(..) | Type::Struct(_))
    }

    /// Returns the rank of a numeric type. A number widens implicitly to any higher rank.
    pub(crate) fn number_rank(&self) -> Option<u8> {
        match self {
            Type::Integer => Some(0),
            Type::BigInt => Some(1),
            Type::Decimal { .. } => Some(2),
            Type::Double => Some(3),
            _ => None,
        }
    }

    /// Returns the `DECIMAL` precision and scale that hold every value of this integer or decimal
    /// type; `None` for other types.
    pub(crate) fn digits(&self) -> Option<(i64, i64)> {
        match *self {
            Type::Integer => Some((10, 0)),
            Type::BigInt => Some((19, 0)),
            Type::Decimal { precision, scale } => Some((precision.into(), scale.into())),
            _ => None,
        }
    }

    /// Returns the Connect schema of this type, optional and unnamed.
    pub fn schema(&self) -> Schema {
        let schema = match self.base() {
            Type::Boolean => Schema::boolean(),
            Type::Integer => Schema::int32(),
            Type::BigInt => Schema::int64(),
            Type::Double => Schema::float64(),
            Type::Decimal { precision, scale } => Schema::decimal(*scale as i32)
                .with_parameter(Schema::PRECISION, precision.to_string()),
            Type::String | Type::Labelled(_) => Schema::string(),
            Type::Bytes => Schema::bytes(),
            Type::Date => Schema::date(),
            Type::Time => Schema::time(),
            Type::Timestamp => Schema::timestamp(),
            Type::Array(element) => Schema::array(element.schema()),
            Type::Map(key, value) => Schema::map(key.schema(), value.schema()),
            Type::Struct(fields) => {
                Schema::structure(fields.iter().map(|(name, ty)| (name.as_str(), ty.schema())))
            }
        };
        schema.optional()
    }

    /// Converts a Connect schema to the SQL type that holds its values. Field names keep their
    /// case.
    pub(crate) fn of_schema(schema: &Schema) -> Result<Type> {
        use ottla_formats::Type as Kind;
        let inner = |inner: Option<&Schema>| match inner {
            Some(inner) => Type::of_schema(inner),
            None => Err(Error::invalid(format!(
                "A schema of the type {} does not say what it holds.",
                schema.kind()
            ))),
        };
        Ok(match (schema.logical(), schema.kind()) {
            (Some(Logical::Decimal), _) => {
                let precision = schema.precision().unwrap_or(DEFAULT_PRECISION);
                Type::decimal(precision.into(), schema.scale().unwrap_or(0).into())?
            }
            (Some(Logical::Date), _) => Type::Date,
            (Some(Logical::Time), _) => Type::Time,
            (Some(Logical::Timestamp), _) => Type::Timestamp,
            (_, Kind::Boolean) => Type::Boolean,
            (_, Kind::Int8 | Kind::Int16 | Kind::Int32) => Type::Integer,
            (_, Kind::Int64) => Type::BigInt,
            (_, Kind::Float32 | Kind::Float64) => Type::Double,
            (_, Kind::String) => Type::String,
            (_, Kind::Bytes) => Type::Bytes,
            (_, Kind::Array) => Type::array(inner(schema.value_schema())?),
            (_, Kind::Map) => Type::map(inner(schema.key_schema())?, inner(schema.value_schema())?),
            (_, Kind::Struct) => {
                let fields = schema.fields().iter();
                let fields = fields
                    .map(|field| Ok((field.name().to_owned(), Type::of_schema(field.schema())?)));
                Type::Struct(fields.collect::<Result<_>>()?)
            }
        })
    }

    /// Returns the type with the precision of every `DECIMAL` in it raised by one, up to
    /// `MAX_PRECISION`. Rounding may need the extra digit, as when 9.9 becomes 10.0.
    pub(crate) fn with_carry(&self) -> Type {
        match self {
            &Type::Decimal {
                precision: precision @ 1..MAX_PRECISION,
                scale,
            } => Type::Decimal {
                precision: precision + 1,
                scale,
            },
            Type::Array(element) => Type::array(element.with_carry()),
            Type::Map(key, value) => Type::map(key.with_carry(), value.with_carry()),
            Type::Struct(fields) => Type::Struct(
                fields
                    .iter()
                    .map(|(name, ty)| (name.clone(), ty.with_carry()))
                    .collect(),
            ),
            other => other.clone(),
        }
    }

    /// Returns this SQL type with the names of all struct fields in upper case, at any depth.
    pub fn folded(&self) -> Type {
        match self {
            Type::Array(element) => Type::array(element.folded()),
            Type::Map(key, value) => Type::map(key.folded(), value.folded()),
            Type::Struct(fields) => Type::Struct(
                fields
                    .iter()
                    .map(|(name, ty)| (name.to_uppercase(), ty.folded()))
                    .collect(),
            ),
            primitive => primitive.clone(),
        }
    }

    /// Returns the number of nodes in the type's tree, and its depth.
    pub(crate) fn size_and_depth(&self) -> (usize, usize) {
        let add = |(size, depth): (usize, usize), ty: &Type| {
            let inner = ty.size_and_depth();
            (size + inner.0, depth.max(inner.1 + 1))
        };
        match self {
            Type::Array(element) => add((1, 1), element),
            Type::Map(key, value) => add(add((1, 1), key), value),
            Type::Struct(fields) => fields.iter().map(|(_, ty)| ty).fold((1, 1), add),
            _ => (1, 1),
        }
    }

    /// Returns the type, or fails if it exceeds `MAX_TYPE_PARTS` or `MAX_DEPTH`. Custom types and
    /// lambdas can build larger types than a statement could spell out.
    pub(crate) fn check_limits(self) -> Result<Type> {
        let (size, depth) = self.size_and_depth();
        if size > MAX_TYPE_PARTS || depth > syntax::MAX_DEPTH {
            let message = format!(
                "A type has at most {MAX_TYPE_PARTS} parts (MAX_TYPE_PARTS) in {} levels (MAX_DEPTH).",
                syntax::MAX_DEPTH
            );
            return Err(Error::new(ErrorKind::Limit, message));
        }
        Ok(self)
    }
}

/// The most fields and elements of one type, at all levels together.
const MAX_TYPE_PARTS: usize = 10_000;

/// Formats the type as in ``STRUCT<`A` INTEGER>``. `{:#}` quotes only the names that need it.
impl fmt::Display for Type {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())?;
        match self {
            _ if *self == Type::NUMERIC => return Ok(()),
            Type::Decimal { precision, scale } => return write!(f, "({precision}, {scale})"),
            Type::Array(element) => f.write_str("<").and_then(|()| element.fmt(f))?,
            Type::Map(key, value) => {
                f.write_str("<").and_then(|()| key.fmt(f))?;
                f.write_str(", ").and_then(|()| value.fmt(f))?;
            }
            Type::Struct(fields) => {
                f.write_str("<")?;
                for (index, (name, ty)) in fields.iter().enumerate() {
                    f.write_str(if index > 0 { ", " } else { "" })?;
                    if f.alternate() {
                        write!(f, "{} {ty:#}", syntax::quoted(name))?;
                    } else {
                        write!(f, "`{}` {ty}", name.replace('`', "``"))?;
                    }
                }
            }
            _ => return Ok(()),
        }
        f.write_str(">")
    }
}

impl serde::Serialize for Type {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

impl<'de> serde::Deserialize<'de> for Type {
    fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> Result<Type, D::Error> {
        syntax::parse_type(&String::deserialize(deserializer)?).map_err(serde::de::Error::custom)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_type_survives_its_schema_and_its_text() {
        let text = "STRUCT<`a``b` MAP<STRING, ARRAY<DECIMAL(4, 2)>>, `날짜` DATE, `T` STRUCT<>>";
        let ty = syntax::parse_type(text).unwrap();
        assert_eq!(ty.to_string(), text);
        assert_eq!(Type::of_schema(&ty.schema()), Ok(ty.clone()));
        assert_eq!(
            serde_json::from_str::<Type>(&serde_json::to_string(&ty).unwrap()).unwrap(),
            ty
        );
    }
}
