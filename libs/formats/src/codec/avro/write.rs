//! Writes values in Avro's binary encoding.

use std::borrow::Cow;

use super::binary::{write_bytes, write_count, write_items};
use super::json::write_default;
use super::read::decode_datum;
use super::{ANYTHING, ENUM, UNION, decimal_scale, is_null, is_plain_union, map_entry, scrub_name};
use crate::codec::fields::{self, TypedValue, type_mismatch};
use crate::codec::{Options, check_depth};
use crate::parsed::avro::{AvroSchema, Field, Kind, Logical, Node, NodeId};
use crate::{DataError, Schema, Value, decimal, varint};

/// Appends `data` to `out` in Avro's binary encoding for the schema `avro`.
pub(in crate::codec) fn encode(
    avro: &AvroSchema,
    options: Options,
    data: TypedValue<'_>,
    out: &mut Vec<u8>,
) -> Result<(), DataError> {
    ValueEncoder {
        avro,
        options,
        is_reader: false,
    }
    .value(out, avro.root(), data, 0)
}

/// Converts a value written with another schema version to the reader's schema `avro`, by Avro's
/// schema resolution. `schema` is the Connect form of `avro`.
pub(in crate::codec) fn resolve(
    avro: &AvroSchema,
    schema: Option<&Schema>,
    data: TypedValue<'_>,
) -> Result<Value, DataError> {
    let options = Options {
        ignore_default_for_nullables: true,
        ..Options::default()
    };
    let mut datum = Vec::new();
    ValueEncoder {
        avro,
        options,
        is_reader: true,
    }
    .value(&mut datum, avro.root(), data, 0)?;
    decode_datum(avro, avro.root(), schema, &datum)
}

/// An encoder of values for one Avro schema.
struct ValueEncoder<'a> {
    avro: &'a AvroSchema,
    options: Options,
    /// Whether Avro's rules for a reader apply: unknown fields are dropped, and unknown symbols
    /// become the default.
    is_reader: bool,
}

/// The quality of the match between a value and a branch of an Avro union, used to choose the
/// branch to write.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Fit {
    No,
    Converted,
    Exact,
    Named,
}

impl ValueEncoder<'_> {
    /// Appends `data` to `out`, encoded as the Avro type `id`.
    fn value(
        &self,
        out: &mut Vec<u8>,
        id: NodeId,
        data: TypedValue<'_>,
        depth: usize,
    ) -> Result<(), DataError> {
        check_depth(depth)?;
        let data @ (schema, value) = unwrap_union(data);
        let keys = schema.and_then(Schema::key_schema);
        let values = schema.and_then(Schema::value_schema);
        let node = &self.avro[id];
        match (&node.kind, value) {
            (Kind::Union(members), _) => {
                let index = self
                    .best_union_member(members, data)
                    .ok_or_else(|| self.union_mismatch_error(members, value))?;
                write_count(out, index);
                self.value(out, members[index], data, depth)
            }
            (Kind::Record { name, fields, .. }, _)
                if name.full == ANYTHING && !matches!(value, Value::Struct(_)) =>
            {
                let place = anything_field(value);
                fields.iter().try_for_each(|field| {
                    let value = if field.name == place {
                        value
                    } else {
                        &Value::Null
                    };
                    self.value(out, field.schema, (None, value), depth + 1)
                })
            }
            (Kind::Record { name, fields, .. }, _) => {
                self.record(out, &name.full, fields, data, depth + 1)
            }
            (Kind::Array(element), Value::Array(items)) => {
                write_items(out, items.iter(), |out, item| {
                    self.value(out, *element, (values, item), depth + 1)
                })
            }
            (Kind::Array(element), Value::Map(entries)) => {
                let (key_field, value_field) = entry_fields(self.avro, *element)
                    .ok_or_else(|| type_mismatch("array", value))?;
                write_items(out, entries.iter(), |out, (key, value)| {
                    self.value(out, key_field.schema, (keys, key), depth + 1)?;
                    self.value(out, value_field.schema, (values, value), depth + 1)
                })
            }
            (Kind::Map(element), Value::Map(entries)) => {
                write_items(out, entries.iter(), |out, (key, value)| {
                    write_bytes(
                        out,
                        key.as_str()
                            .ok_or_else(|| type_mismatch("string for a map's key", key))?
                            .as_bytes(),
                    );
                    self.value(out, *element, (values, value), depth + 1)
                })
            }
            (
                Kind::Enum {
                    default: Some(default),
                    ..
                },
                _,
            ) if self.is_reader => write_scalar(out, node, value)
                .or_else(|_| write_scalar(out, node, &default.as_str().into())),
            (Kind::Bytes, Value::String(text)) if self.is_reader => {
                write_scalar(out, node, &text.as_bytes().to_vec().into())
            }
            (Kind::String, Value::Bytes(bytes)) if self.is_reader => {
                write_scalar(out, node, &str::from_utf8(bytes).ok().into())
            }
            _ => write_scalar(out, node, value),
        }
    }

    /// Encodes `data` as the Avro record `name`, matching its fields by name or alias. A missing
    /// field gets its default, or else null.
    fn record(
        &self,
        out: &mut Vec<u8>,
        name: &str,
        fields: &[Field],
        data: TypedValue<'_>,
        depth: usize,
    ) -> Result<(), DataError> {
        let (_, value) = data;
        let mut given =
            fields::fields(data, self.options).ok_or_else(|| type_mismatch(name, value))?;

        // Fields are searched from the end, which finds each at once if the two orders agree.
        given.reverse();
        for field in fields {
            let by_name = given.iter().rposition(|(key, _)| {
                *key == field.name || scrub_name(key, self.options) == field.name
            });
            let is_alias = |key: &str| field.aliases.iter().any(|alias| alias == key);
            let position = by_name.or_else(|| given.iter().position(|(key, _)| is_alias(key)));
            let found = position.map(|position| given.remove(position));

            let written = match (found, &field.default) {
                (Some((_, data)), _) => self.value(out, field.schema, data, depth),
                (None, Some(default)) => write_default(self.avro, field.schema, default, out),
                (None, None) => self
                    .value(out, field.schema, (None, &Value::Null), depth)
                    .map_err(|_| DataError::new("it is missing, and has no default")),
            };
            written.map_err(|error| error.within(&field.name))?;
        }

        if !self.is_reader
            && let Some((extra, _)) = given.iter().rfind(|(_, (_, value))| !value.is_null())
        {
            return Err(fields::unknown_field_error(name, extra));
        }
        Ok(())
    }

    /// Returns the index of the union member that fits the value best, or `None` if none fits.
    fn best_union_member(&self, members: &[NodeId], data: TypedValue<'_>) -> Option<usize> {
        if data.1.is_null() || is_plain_union(self.avro, members) {
            return members
                .iter()
                .position(|member| is_null(self.avro, *member) == data.1.is_null());
        }

        let fits = members
            .iter()
            .map(|member| self.fit(&self.avro[*member], data))
            .enumerate();
        fits.rev()
            .filter(|(_, fit)| *fit > Fit::No)
            .max_by(|a, b| a.1.cmp(&b.1))
            .map(|(index, _)| index)
    }

    /// Rates how well a value matches a type, for choosing a union member.
    fn fit(&self, node: &Node, data @ (schema, value): TypedValue<'_>) -> Fit {
        let own_name = schema.and_then(|schema| schema.parameter(ENUM).or(schema.name()));
        let only_if = |holds: bool, fit| if holds { fit } else { Fit::No };
        match (&node.kind, value) {
            _ if node
                .name()
                .is_some_and(|name| Some(&*name.full) == own_name) =>
            {
                Fit::Named
            }
            (
                Kind::Int,
                Value::Int8(_)
                | Value::Int16(_)
                | Value::Int32(_)
                | Value::Date(_)
                | Value::Time(_),
            )
            | (Kind::Long, Value::Int64(_) | Value::Timestamp(_))
            | (Kind::Float, Value::Float32(_))
            | (Kind::Double, Value::Float64(_))
            | (Kind::String, Value::String(_))
            | (Kind::Bytes, Value::Bytes(_))
            | (Kind::Array(_), Value::Array(_))
            | (Kind::Map(_), Value::Map(_)) => Fit::Exact,
            (_, Value::Decimal(_)) if decimal_scale(node).is_some() => Fit::Exact,
            (Kind::Array(element), Value::Map(_)) => {
                only_if(map_entry(self.avro, *element).is_some(), Fit::Exact)
            }
            (Kind::Record { fields, .. }, _) => {
                let Some(given) = fields::fields(data, self.options) else {
                    return Fit::No;
                };
                let is_given = |field: &&Field| {
                    given
                        .iter()
                        .any(|(name, _)| scrub_name(name, self.options) == field.name)
                };
                let placed = fields.iter().filter(is_given).count();
                only_if(
                    placed == given.len(),
                    if placed == fields.len() {
                        Fit::Exact
                    } else {
                        Fit::Converted
                    },
                )
            }
            _ => only_if(
                write_scalar(&mut Vec::new(), node, value).is_ok(),
                Fit::Converted,
            ),
        }
    }

    /// Returns the error for a value that fits no member of a union.
    fn union_mismatch_error(&self, members: &[NodeId], value: &Value) -> DataError {
        let names: Vec<_> = members
            .iter()
            .map(|member| self.avro[*member].branch_name())
            .collect();
        type_mismatch(&names.join(" or "), value)
    }
}

/// Unwraps a Connect struct that represents a union, returning the member that is set. Any other
/// value is returned unchanged.
fn unwrap_union(data: TypedValue<'_>) -> TypedValue<'_> {
    match data {
        (Some(schema), Value::Struct(values)) if schema.name() == Some(UNION) => {
            fields::union_member(schema, values).map_or((None, &Value::Null), |(_, member)| member)
        }
        _ => data,
    }
}

/// Returns the key and value fields of the Avro type `element`, if it is a record of two fields
/// whose first is named `key`. A map can be written as an array of such records.
fn entry_fields(avro: &AvroSchema, element: NodeId) -> Option<(&Field, &Field)> {
    let Kind::Record { fields, .. } = &avro[element].kind else {
        return None;
    };
    if let [key, value] = fields.as_slice() {
        (key.name == "key").then_some((key, value))
    } else {
        None
    }
}

/// Returns which field of Avro's `Anything` record holds `value`, such as `int` or `string`. That
/// record wraps schemaless values, and has one field for each type.
fn anything_field(value: &Value) -> &'static str {
    match value {
        Value::Boolean(_) => "boolean",
        Value::Int8(_) | Value::Int16(_) | Value::Int32(_) | Value::Date(_) | Value::Time(_) => {
            "int"
        }
        Value::Int64(_) | Value::Timestamp(_) | Value::Decimal(_) => "long",
        Value::Float32(_) => "float",
        Value::Float64(_) => "double",
        Value::String(_) => "string",
        Value::Bytes(_) => "bytes",
        Value::Array(_) => "array",
        Value::Null | Value::Map(_) | Value::Struct(_) => "map",
    }
}

/// Appends a scalar in the binary encoding of the Avro type `node`. Fails if the value does not fit
/// that type.
fn write_scalar(out: &mut Vec<u8>, node: &Node, value: &Value) -> Result<(), DataError> {
    let refusal = || type_mismatch(node.branch_name(), value);
    match (&node.kind, value) {
        (Kind::Null, Value::Null) => {}
        (Kind::Boolean, Value::Boolean(value)) => out.push((*value).into()),
        (Kind::Int, _) => {
            let int = fields::integer(value).filter(|number| i32::try_from(*number).is_ok());
            varint::write_signed(out, int.ok_or_else(refusal)?);
        }
        (Kind::Long, _) => varint::write_signed(out, long(node, value).ok_or_else(refusal)?),
        (Kind::Float, _) => {
            out.extend((fields::float(value).ok_or_else(refusal)? as f32).to_le_bytes());
        }
        (Kind::Double, _) => out.extend(fields::float(value).ok_or_else(refusal)?.to_le_bytes()),
        (Kind::String, Value::String(text)) => write_bytes(out, text.as_bytes()),
        (Kind::Enum { symbols, .. }, Value::String(text)) => {
            write_count(
                out,
                symbols
                    .iter()
                    .position(|symbol| **symbol == **text)
                    .ok_or_else(refusal)?,
            );
        }
        (Kind::Bytes, _) => write_bytes(out, &bytes(node, value, 0)?),
        (Kind::Fixed { size, .. }, _) => match bytes(node, value, *size)? {
            bytes if bytes.len() == *size => out.extend_from_slice(&bytes),
            bytes => {
                return Err(DataError::new(format_args!(
                    "{} bytes are no fixed of {size}",
                    bytes.len()
                )));
            }
        },
        _ => return Err(refusal()),
    }
    Ok(())
}

/// Converts a value to the content of an Avro `bytes` or `fixed`. A decimal is rescaled to the
/// type's scale and padded to `size` bytes.
fn bytes<'a>(node: &Node, value: &'a Value, size: usize) -> Result<Cow<'a, [u8]>, DataError> {
    match decimal_scale(node).and_then(|scale| Some((fields::decimal(value)?, scale))) {
        Some((number, scale)) => Ok(decimal::padded(
            decimal::to_bytes(&decimal::rescale(&number, scale.into())?),
            size,
        )
        .into()),
        None => fields::bytes(value).ok_or_else(|| type_mismatch(node.branch_name(), value)),
    }
}

/// Converts a value to a `long`. Connect's times are milliseconds, and are scaled to the schema's
/// unit.
fn long(node: &Node, value: &Value) -> Option<i64> {
    let per_ms = match node.logical {
        _ if !matches!(value, Value::Time(_) | Value::Timestamp(_)) => 1,
        Some(Logical::TimeMicros | Logical::TimestampMicros | Logical::LocalTimestampMicros) => {
            1_000
        }
        Some(Logical::TimestampNanos | Logical::LocalTimestampNanos) => 1_000_000,
        _ => 1,
    };
    fields::integer(value)?.checked_mul(per_ms)
}
