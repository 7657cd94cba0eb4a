//! Writes values in Protobuf's binary encoding. The library would write a map in an order that
//! differs from run to run, and equal keys must have equal bytes.

use bigdecimal::ToPrimitive;
use prost_reflect::{Cardinality, EnumDescriptor, FieldDescriptor, Kind, MessageDescriptor};

use super::read::UNKNOWN_SYMBOL;
use super::{is_oneof, logical_type, map_entry, scrub_name, wrapped_type};
use crate::codec::fields::{self, TypedValue, type_mismatch};
use crate::codec::{Options, check_depth};
use crate::parsed::has_presence;
use crate::{DataError, Logical, Schema, Value, decimal, varint};

const LENGTH_DELIMITED: u8 = 2;
const START_GROUP: u8 = 3;
const END_GROUP: u8 = 4;

/// Appends `data` to `out`, encoded as the Protobuf message type `message`.
pub(in crate::codec) fn encode(
    message: &MessageDescriptor,
    options: Options,
    data: TypedValue<'_>,
    out: &mut Vec<u8>,
) -> Result<(), DataError> {
    ValueEncoder { options, depth: 0 }.message(out, message, data)
}

/// An encoder of Connect values into Protobuf's wire format. It tracks how deeply the current
/// message is nested.
#[derive(Clone, Copy)]
struct ValueEncoder {
    options: Options,
    depth: usize,
}

impl ValueEncoder {
    /// Encodes a Connect value as the Protobuf `message` and appends it to `out`, in the order of
    /// the field numbers.
    fn message(
        self,
        out: &mut Vec<u8>,
        message: &MessageDescriptor,
        data: TypedValue<'_>,
    ) -> Result<(), DataError> {
        check_depth(self.depth)?;
        let inside = Self {
            depth: self.depth + 1,
            ..self
        };
        let Some(given) = fields::fields(data, self.options) else {
            let parts = well_known_fields(message, data.1)
                .ok_or_else(|| type_mismatch(message.full_name(), data.1))?;
            return inside.message(out, message, (None, &parts));
        };

        let mut placed = Vec::with_capacity(given.len());
        for (name, data) in &given {
            let (name, data) = match data {
                (Some(schema), Value::Struct(members)) if is_oneof(schema) => {
                    fields::union_member(schema, members).unwrap_or((name, (None, &Value::Null)))
                }
                _ => (&**name, *data),
            };

            if !data.1.is_null() {
                let field = message
                    .get_field_by_name(name)
                    .or_else(|| message.get_field_by_name(&scrub_name(name, self.options)));
                placed.push((
                    field.ok_or_else(|| fields::unknown_field_error(message.full_name(), name))?,
                    data,
                ));
            }
        }

        placed.sort_by_key(|(field, _)| field.number());
        check_presence(message, &placed)?;
        placed.iter().try_for_each(|(field, data)| {
            inside
                .field(out, field, *data)
                .map_err(|error| error.within(field.name()))
        })
    }

    /// Appends one field of a message to `out` in Protobuf's wire format, including all elements of
    /// a repeated or map field.
    fn field(
        self,
        out: &mut Vec<u8>,
        field: &FieldDescriptor,
        data @ (schema, value): TypedValue<'_>,
    ) -> Result<(), DataError> {
        let keys = schema.and_then(Schema::key_schema);
        let values = schema.and_then(Schema::value_schema);
        match (value, map_entry(field)) {
            (Value::Map(entries), Some((key_field, value_field))) => {
                entries.iter().try_for_each(|(key, value)| {
                    let mut entry = Vec::new();
                    for (field, data) in
                        [(&key_field, (keys, key)), (&value_field, (values, value))]
                    {
                        if !data.1.is_null() {
                            self.field(&mut entry, field, data)?;
                        }
                    }
                    write_delimited(out, field, &entry);
                    Ok(())
                })
            }
            (Value::Array(elements), _) if field.is_list() && field.is_packed() => {
                let mut packed = Vec::new();
                elements.iter().try_for_each(|element| {
                    write_scalar_or_fail(&mut packed, &field.kind(), element)
                })?;
                if !packed.is_empty() {
                    write_delimited(out, field, &packed);
                }
                Ok(())
            }
            (Value::Array(elements), _) if field.is_list() => elements
                .iter()
                .try_for_each(|element| self.single_value(out, field, (values, element))),
            _ if field.cardinality() == Cardinality::Repeated => {
                Err(type_mismatch("repeated", value))
            }
            _ => self.single_value(out, field, data),
        }
    }

    /// Writes one value with its tag. Omits a default value if the field has implicit presence.
    fn single_value(
        self,
        out: &mut Vec<u8>,
        field: &FieldDescriptor,
        data: TypedValue<'_>,
    ) -> Result<(), DataError> {
        match field.kind() {
            Kind::Message(message) if field.is_group() => {
                write_tag(out, field, START_GROUP);
                self.message(out, &message, data)?;
                write_tag(out, field, END_GROUP);
            }
            Kind::Message(message) => {
                let mut inner = Vec::new();
                self.message(&mut inner, &message, data)?;
                write_delimited(out, field, &inner);
            }
            kind => {
                let start = out.len();
                write_tag(out, field, kind.wire_type() as u8);
                let content = out.len();
                write_scalar_or_fail(out, &kind, data.1)?;
                let is_implicit = !has_presence(field)
                    && !field.is_list()
                    && !field.parent_message().is_map_entry();
                if is_implicit && out[content..].iter().all(|byte| *byte == 0) {
                    out.truncate(start);
                }
            }
        }
        Ok(())
    }
}

/// Checks that all required fields are set, and at most one member of each `oneof`. `placed` must
/// be sorted by field number.
fn check_presence(
    message: &MessageDescriptor,
    placed: &[(FieldDescriptor, TypedValue<'_>)],
) -> Result<(), DataError> {
    let is_placed = |field: &FieldDescriptor| {
        placed
            .binary_search_by_key(&field.number(), |(other, _)| other.number())
            .is_ok()
    };
    if let Some(field) = message
        .fields()
        .find(|field| field.cardinality() == Cardinality::Required && !is_placed(field))
    {
        return Err(DataError::new("it is required, and has no value").within(field.name()));
    }

    match message
        .oneofs()
        .find(|oneof| oneof.fields().filter(is_placed).count() > 1)
    {
        Some(oneof) => {
            Err(DataError::new("several members of the oneof have values").within(oneof.name()))
        }
        None => Ok(()),
    }
}

/// Converts a value to the fields of the well-known `message`, such as a date to `year`, `month`
/// and `day`. Returns `None` if there is no such conversion.
fn well_known_fields(message: &MessageDescriptor, value: &Value) -> Option<Value> {
    let parts: Vec<(&str, Value)> = match logical_type(message) {
        Some(Logical::Decimal) => {
            let number = fields::decimal(value)?;
            let precision = i64::try_from(number.digits()).ok()?;
            let scale = number.fractional_digit_count();
            vec![
                ("value", decimal::to_bytes(&number).into()),
                ("precision", precision.into()),
                ("scale", scale.into()),
            ]
        }
        Some(Logical::Date) => {
            let days = jiff::Span::new().try_days(fields::integer(value)?).ok()?;
            let date = jiff::civil::date(1970, 1, 1).checked_add(days).ok()?;
            vec![
                ("year", date.year().into()),
                ("month", date.month().into()),
                ("day", date.day().into()),
            ]
        }
        Some(Logical::Time) => {
            let ms = fields::integer(value)?;
            let parts = [
                ("hours", ms / 3_600_000),
                ("minutes", ms / 60_000 % 60),
                ("seconds", ms / 1000 % 60),
                ("nanos", ms % 1000 * 1_000_000),
            ];
            parts.map(|(name, part)| (name, part.into())).into()
        }
        Some(Logical::Timestamp) => {
            let ms = fields::integer(value)?;
            vec![
                ("seconds", ms.div_euclid(1000).into()),
                ("nanos", (ms.rem_euclid(1000) * 1_000_000).into()),
            ]
        }
        None if wrapped_type(message).is_some() && !value.is_null() => {
            vec![("value", value.clone())]
        }
        None => return None,
    };

    Some(Value::Map(
        parts
            .into_iter()
            .map(|(name, value)| (name.into(), value))
            .collect(),
    ))
}

/// Writes a scalar without its tag, or fails if the value does not fit the type.
fn write_scalar_or_fail(out: &mut Vec<u8>, kind: &Kind, value: &Value) -> Result<(), DataError> {
    write_scalar(out, kind, value).ok_or_else(|| type_mismatch(&format!("{kind:?}"), value))
}

/// Writes a scalar without its tag. Returns `None` if the value does not fit the type.
fn write_scalar(out: &mut Vec<u8>, kind: &Kind, value: &Value) -> Option<()> {
    let long = || fields::integer(value);
    let int = || i32::try_from(long()?).ok();
    let unsigned_int = || u32::try_from(long()?).ok();
    let unsigned_long = || {
        long()
            .map(i64::cast_unsigned)
            .or_else(|| decimal::rescale(&fields::decimal(value)?, 0).ok()?.to_u64())
    };

    match kind {
        Kind::Int32 => varint::write(out, i64::from(int()?).cast_unsigned()),
        Kind::Int64 => varint::write(out, long()?.cast_unsigned()),
        Kind::Uint32 => varint::write(out, unsigned_int()?.into()),
        Kind::Uint64 => varint::write(out, unsigned_long()?),
        Kind::Sint32 => varint::write_signed(out, int()?.into()),
        Kind::Sint64 => varint::write_signed(out, long()?),
        Kind::Fixed32 => out.extend(unsigned_int()?.to_le_bytes()),
        Kind::Fixed64 => out.extend(unsigned_long()?.to_le_bytes()),
        Kind::Sfixed32 => out.extend(int()?.to_le_bytes()),
        Kind::Sfixed64 => out.extend(long()?.to_le_bytes()),
        Kind::Float => out.extend((fields::float(value)? as f32).to_le_bytes()),
        Kind::Double => out.extend(fields::float(value)?.to_le_bytes()),
        Kind::Bool => out.push(value.as_bool()?.into()),
        Kind::String => write_bytes(out, value.as_str()?.as_bytes()),
        Kind::Bytes => write_bytes(out, &fields::bytes(value)?),
        Kind::Enum(symbols) => {
            let number = int().or_else(|| enum_number(symbols, value.as_str()?))?;
            varint::write(out, i64::from(number).cast_unsigned());
        }
        Kind::Message(_) => return None,
    }
    Some(())
}

/// Returns the number of the Protobuf enum value called `name`. Also accepts the names that
/// decoding gives to undeclared values: `UNKNOWN_ENUM_VALUE_Colour_7` gives 7.
fn enum_number(symbols: &EnumDescriptor, name: &str) -> Option<i32> {
    let unknown = || {
        name.strip_prefix(UNKNOWN_SYMBOL)?
            .rsplit('_')
            .next()?
            .parse()
            .ok()
    };
    symbols
        .get_value_by_name(name)
        .map(|symbol| symbol.number())
        .or_else(unknown)
}

/// Appends the Protobuf tag that precedes a field's value: its number and wire type, as a varint.
fn write_tag(out: &mut Vec<u8>, field: &FieldDescriptor, wire_type: u8) {
    varint::write(out, u64::from(field.number()) << 3 | u64::from(wire_type));
}

/// Appends a length-delimited Protobuf field to `out`: its tag, the length and `bytes`.
fn write_delimited(out: &mut Vec<u8>, field: &FieldDescriptor, bytes: &[u8]) {
    write_tag(out, field, LENGTH_DELIMITED);
    write_bytes(out, bytes);
}

/// Appends `bytes`, preceded by their length as a varint.
fn write_bytes(out: &mut Vec<u8>, bytes: &[u8]) {
    varint::write(out, bytes.len() as u64);
    out.extend_from_slice(bytes);
}
