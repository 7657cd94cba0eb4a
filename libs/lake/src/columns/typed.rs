//! Values of a registry's schemas into columns, which are declared by those schemas.

use iceberg::spec::{MapType, PrimitiveType, Type};
use ottla_schema::json::{Mapping, Writer};
use ottla_schema::{Logical, Schema, Type as Kind, Value, decimal};

use super::VALUE;
use super::column::{Column, Data, end};
use super::fields::{DEPTH_MAX, Fields, Growth, add_to_rest, is_name, list_of, struct_of};

/// Iceberg's widest decimal.
const PRECISION_MAX: u32 = 38;
/// The parameter that tells Protobuf's integers apart.
const PROTOBUF_TYPE: &str = "io.confluent.connect.protobuf.Type";
/// JSON has the member of a union in the union's place.
const JSON_UNION: &str = "io.confluent.connect.json.OneOf";

/// The way down a schema.
#[derive(Clone, Copy)]
struct Level {
    depth: usize,
    /// The values will come as JSON, which has only its own types. The others are inferred.
    is_json: bool,
}

impl Level {
    fn below(self) -> Self {
        Self { depth: self.depth + 1, ..self }
    }
}

impl Fields {
    pub(super) fn declare_record(&mut self, schema: &Schema, is_json: bool, growth: &mut Growth) {
        let level = Level { depth: 0, is_json };
        match schema.kind() {
            Kind::Struct => self.declare_members(schema, level, growth),
            _ => self.declare(VALUE, schema, level, growth),
        }
    }

    fn declare_members(&mut self, schema: &Schema, level: Level, growth: &mut Growth) {
        if !is_json_union(schema) {
            schema
                .fields()
                .iter()
                .for_each(|field| self.declare(field.name(), field.schema(), level, growth));
        }
    }

    fn declare(&mut self, name: &str, schema: &Schema, level: Level, growth: &mut Growth) {
        let index =
            self.find(name, 0).or_else(|| self.add(name, translate(schema, level)?, level.depth, growth));
        if let Some(index) = index {
            self.columns[index].declare(schema, level, growth);
        }
    }

    /// Returns the JSON of the values that found no place.
    pub(super) fn set_record(
        &mut self,
        row: usize,
        schema: &Schema,
        value: &Value,
        growth: &mut Growth,
    ) -> Option<String> {
        match value {
            Value::Struct(values) => self.set(row, members(schema, values), growth),
            _ => self.set(row, [(VALUE, schema, value)].into_iter(), growth),
        }
    }

    fn set<'a>(
        &mut self,
        row: usize,
        members: impl Iterator<Item = (&'a str, &'a Schema, &'a Value)>,
        growth: &mut Growth,
    ) -> Option<String> {
        let (mut rest, mut expected) = (None, 0);
        for (name, schema, value) in members {
            let unplaced = match self.find(name, expected) {
                Some(index) => {
                    expected = index + 1;
                    self.columns[index].set(row, schema, value, growth)
                }
                None => (!value.is_null()).then(|| json(schema, value)),
            };
            if let Some(json) = unplaced {
                add_to_rest(&mut rest, name, &json);
            }
        }
        rest
    }
}

fn members<'a>(
    schema: &'a Schema,
    values: &'a [Value],
) -> impl Iterator<Item = (&'a str, &'a Schema, &'a Value)> {
    schema.fields().iter().zip(values).map(|(field, value)| (field.name(), field.schema(), value))
}

impl Column {
    fn declare(&mut self, schema: &Schema, level: Level, growth: &mut Growth) {
        match (&mut self.data, schema.value_schema()) {
            (Data::Struct(members), _) => members.declare_members(schema, level.below(), growth),
            (Data::List(_, element), Some(inner)) => element.declare(inner, level.below(), growth),
            (Data::Map(_, entry), Some(inner)) => entry[1].declare(inner, level.below(), growth),
            _ => {
                growth.has_changed |=
                    primitive(schema).is_some_and(|wanted| !level.is_json && self.widen(wanted));
            }
        }
    }

    /// Iceberg lets old files be read in these wider types.
    fn widen(&mut self, wanted: PrimitiveType) -> bool {
        let data = match (&mut self.data, self.field.field_type.as_primitive_type(), &wanted) {
            (Data::Int(values), _, PrimitiveType::Long) => {
                Data::Long(values.iter().map(|it| (*it).into()).collect())
            }
            (Data::Float(values), _, PrimitiveType::Double) => {
                Data::Double(values.iter().map(|it| (*it).into()).collect())
            }
            (
                Data::Decimal(values),
                Some(PrimitiveType::Decimal { precision, scale }),
                PrimitiveType::Decimal { precision: wider, scale: same },
            ) if wider > precision && same == scale => Data::Decimal(std::mem::take(values)),
            _ => return false,
        };
        self.retype(wanted, data);
        true
    }

    /// A list or a map of which a part does not fit goes to the rest as a whole, too.
    fn set(&mut self, row: usize, schema: &Schema, value: &Value, growth: &mut Growth) -> Option<String> {
        self.pad(row);
        let (mut rest, mut fits) = (None, true);
        match (&mut self.data, value, schema.value_schema()) {
            (_, Value::Null, _) => return None,
            (Data::String(..) | Data::Binary(..), Value::String(text), _) => {
                return self.set_bytes(text.as_bytes());
            }
            (Data::Binary(..), Value::Bytes(bytes), _) => return self.set_bytes(bytes),
            (Data::Struct(fields), Value::Struct(values), _) => {
                rest = fields.set(row, members(schema, values), growth);
            }
            (Data::List(ends, element), Value::Array(values), Some(inner)) => {
                let mut row = end(ends) as usize;
                for value in values {
                    let is_admitted = growth.admits(element);
                    fits &= is_admitted && element.set(row, inner, value, growth).is_none();
                    row += usize::from(is_admitted);
                }
                ends.push(row as i32);
            }
            (Data::Map(ends, entry), Value::Map(entries), Some(inner)) => {
                let ([keys, values], key_schema) = (&mut **entry, schema.key_schema().unwrap_or(inner));
                for (key, value) in entries {
                    let row = keys.len();
                    fits &= growth.admits(values) && keys.set(row, key_schema, key, growth).is_none();
                    fits &= keys.len() > row && values.set(row, inner, value, growth).is_none();
                }
                ends.push(keys.len() as i32);
            }
            _ => {
                if self.push_scalar(schema, value).is_none() {
                    return Some(json(schema, value));
                }
            }
        }
        self.nulls.append_non_null();
        if fits { rest } else { Some(json(schema, value)) }
    }

    fn set_bytes(&mut self, bytes: &[u8]) -> Option<String> {
        self.push_bytes(Some(bytes));
        None
    }

    fn push_scalar(&mut self, schema: &Schema, value: &Value) -> Option<()> {
        match (&mut self.data, value) {
            (Data::Boolean(values), Value::Boolean(value)) => values.push(*value),
            (Data::Int(values), Value::Time(ms)) => values.push(*ms),
            (Data::Int(values), _) => values.push(value.as_i64()?.try_into().ok()?),
            (Data::Long(values), _) => {
                values.push(value.as_i64().filter(|it| *it >= 0 || !is_unsigned(schema))?);
            }
            (Data::Float(values), Value::Float32(value)) => values.push(*value),
            (Data::Double(values), Value::Int32(value)) => values.push((*value).into()),
            (Data::Double(values), _) => values.push(value.as_f64()?),
            (Data::Date(values), Value::Date(days)) => values.push(*days),
            (Data::Timestamp(values), Value::Timestamp(ms)) => values.push(ms.checked_mul(1_000)?),
            (Data::Decimal(values), Value::Decimal(value)) => {
                let Type::Primitive(PrimitiveType::Decimal { precision, scale }) = *self.field.field_type
                else {
                    return None;
                };
                let (digits, _) = decimal::rescale(value, scale.into()).ok()?.into_bigint_and_scale();
                let limit = 10_u128.checked_pow(precision)?;
                values.push(i128::try_from(digits).ok().filter(|digits| digits.unsigned_abs() < limit)?);
            }
            _ => return None,
        }
        Some(())
    }
}

/// The type for a new column. A struct has only its first member: the others are declared then.
fn translate(schema: &Schema, level: Level) -> Option<Type> {
    let inner =
        |schema: Option<&Schema>| translate(schema?, level.below()).filter(|_| level.depth < DEPTH_MAX);
    match schema.kind() {
        Kind::Struct if is_json_union(schema) => None,
        Kind::Struct => {
            let mut members = schema.fields().iter().filter(|member| is_name(member.name()));
            members.find_map(|member| Some(struct_of(member.name(), inner(Some(member.schema()))?)))
        }
        Kind::Array => inner(schema.value_schema()).map(list_of),
        Kind::Map | Kind::Bytes if level.is_json => None,
        Kind::Map => {
            let key = primitive(schema.key_schema()?)?;
            Some(Type::Map(MapType::optional(0, key.into(), 0, inner(schema.value_schema())?)))
        }
        Kind::Int8 | Kind::Int16 | Kind::Int32 | Kind::Int64 if level.is_json => {
            Some(PrimitiveType::Long.into())
        }
        Kind::Float32 if level.is_json => Some(PrimitiveType::Double.into()),
        _ => primitive(schema).map(Type::from),
    }
}

fn primitive(schema: &Schema) -> Option<PrimitiveType> {
    Some(match (schema.logical(), schema.kind()) {
        (Some(Logical::Decimal), _) => {
            let precision = schema.precision().unwrap_or(PRECISION_MAX).clamp(1, PRECISION_MAX);
            let scale = u32::try_from(schema.scale()?).ok().filter(|scale| *scale <= precision)?;
            PrimitiveType::Decimal { precision, scale }
        }
        (Some(Logical::Date), _) => PrimitiveType::Date,
        // Spark refuses to read a table that has a column of Iceberg's `time`.
        (Some(Logical::Time), _) => PrimitiveType::Int,
        (Some(Logical::Timestamp), _) => PrimitiveType::Timestamptz,
        (None, Kind::Int8 | Kind::Int16 | Kind::Int32) => PrimitiveType::Int,
        (None, Kind::Int64) => PrimitiveType::Long,
        (None, Kind::Float32) => PrimitiveType::Float,
        (None, Kind::Float64) => PrimitiveType::Double,
        (None, Kind::Boolean) => PrimitiveType::Boolean,
        (None, Kind::String) => PrimitiveType::String,
        (None, Kind::Bytes) => PrimitiveType::Binary,
        (None, Kind::Array | Kind::Map | Kind::Struct) => return None,
    })
}

fn is_json_union(schema: &Schema) -> bool {
    schema.name() == Some(JSON_UNION)
}

fn is_unsigned(schema: &Schema) -> bool {
    matches!(schema.parameter(PROTOBUF_TYPE), Some("uint64" | "fixed64"))
}

#[cold]
fn json(schema: &Schema, value: &Value) -> String {
    if let Value::Int64(bits) = value
        && is_unsigned(schema)
    {
        return bits.cast_unsigned().to_string();
    }
    let mut writer = Writer::text();
    match Mapping::default().numeric_decimals(true).write(&mut writer, Some(schema), value) {
        Ok(()) => writer.finish(),
        Err(_) => serde_json::Value::from(format!("{value:?}")).to_string(),
    }
}

/// A few bytes of a record can stand for many, as the number of an enum does for its name.
pub(crate) fn size_in_columns(value: &Value) -> usize {
    size_of::<i64>()
        + match value {
            Value::String(text) => text.len(),
            Value::Bytes(bytes) => bytes.len(),
            Value::Array(values) | Value::Struct(values) => values.iter().map(size_in_columns).sum(),
            Value::Map(entries) => {
                entries.iter().map(|(key, it)| size_in_columns(key) + size_in_columns(it)).sum()
            }
            _ => 0,
        }
}
