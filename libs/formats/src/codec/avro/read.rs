//! Reads Avro's binary encoding into values.

use bytes::Bytes;

use super::binary::Input;
use super::{ANYTHING, decimal_scale, is_null, is_plain_union, map_entry};
use crate::codec::check_depth;
use crate::parsed::avro::{AvroSchema, Field, Kind, Node, NodeId};
use crate::{DataError, Logical, Schema, Type, Value, decimal, java, topic};

/// Decodes an Avro payload into a Connect value. Also returns whether any bytes are left over.
/// `schema` is the Connect schema that corresponds to `avro`.
pub(in crate::codec) fn decode(
    avro: &AvroSchema,
    schema: Option<&Schema>,
    payload: &[u8],
) -> Result<(Value, bool), DataError> {
    let mut reading = ValueDecoder {
        avro,
        input: Input::from_payload(avro, payload),
    };
    Ok((
        reading.value(avro.root(), schema, 0)?,
        reading.input.has_more(),
    ))
}

/// Replaces `values` with the fields of a record. Those that `wanted` leaves out stay NULL. Returns
/// `None` if the record has a fault, or the schema is not that of a record.
pub(in crate::codec) fn decode_fields(
    avro: &AvroSchema,
    schema: &Schema,
    payload: &[u8],
    wanted: &[bool],
    values: &mut Vec<Value>,
) -> Option<()> {
    let Kind::Record { fields, .. } = &avro[avro.root()].kind else {
        return None;
    };
    let mut reading = ValueDecoder {
        avro,
        input: Input::from_datum(payload),
    };

    values.clear();
    values.resize_with(schema.fields().len().min(wanted.len()), Value::default);
    let places = schema.fields().iter().zip(wanted).zip(&mut *values);
    for (field, ((own, is_wanted), value)) in fields.iter().zip(places) {
        if *is_wanted {
            *value = reading.value(field.schema, Some(own.schema()), 1).ok()?;
        } else {
            reading.skip(field.schema, 1)?;
        }
    }
    (values.len() == fields.len()).then_some(())
}

/// Decodes binary Avro as the type `id` of `avro`, which need not be its root type. `schema` is the
/// Connect schema of the result, if there is one.
pub(super) fn decode_datum(
    avro: &AvroSchema,
    id: NodeId,
    schema: Option<&Schema>,
    datum: &[u8],
) -> Result<Value, DataError> {
    ValueDecoder {
        avro,
        input: Input::from_datum(datum),
    }
    .value(id, schema, 0)
}

/// The state of decoding one Avro record.
struct ValueDecoder<'a> {
    avro: &'a AvroSchema,
    input: Input<'a>,
}

impl ValueDecoder<'_> {
    /// Decodes the next value of the Avro type `id`. `schema` is that type's Connect schema, if it
    /// has one.
    fn value(
        &mut self,
        id: NodeId,
        schema: Option<&Schema>,
        depth: usize,
    ) -> Result<Value, DataError> {
        let node = &self.avro[id];
        let input = &mut self.input;
        input.budget.spend(1)?;
        Ok(match &node.kind {
            Kind::Null => Value::Null,
            Kind::Boolean => input.boolean()?.into(),
            Kind::Int => convert_integer(schema, input.int()?.into())?,
            Kind::Long => convert_integer(schema, input.long()?.into())?,
            Kind::Float => f32::from_le_bytes(input.array()?).into(),
            Kind::Double => f64::from_le_bytes(input.array()?).into(),
            Kind::Bytes => convert_bytes(node, schema, input.bytes()?)?,
            Kind::Fixed { size, .. } => convert_bytes(node, schema, input.take(*size)?)?,
            Kind::String => input.string()?.into(),
            Kind::Enum { symbols, .. } => input.symbol(symbols)?.into(),
            Kind::Union(members) => self.union(members, schema, depth)?,
            Kind::Array(element) => match map_entry(self.avro, *element) {
                Some((key, value)) => {
                    self.map(Some(key.schema), value.schema, schema, depth + 1)?
                }
                None => self.array(*element, schema, depth + 1)?,
            },
            Kind::Map(values) => self.map(None, *values, schema, depth + 1)?,
            Kind::Record { .. } if schema.is_some_and(|schema| schema.kind() == Type::String) => {
                topic::to_json(None, &self.value(id, None, depth)?).into()
            }
            Kind::Record { name, fields, .. } => {
                match (self.record(fields, schema, depth + 1)?, schema) {
                    (values, Some(_)) => Value::Struct(values),
                    (values, None) if name.full == ANYTHING => {
                        values.into_iter().find(|value| !value.is_null()).into()
                    }
                    (values, None) => {
                        fields
                            .iter()
                            .try_for_each(|field| self.input.budget.spend_text(&field.name))?;
                        Value::Map(
                            fields
                                .iter()
                                .map(|field| field.name.as_str().into())
                                .zip(values)
                                .collect(),
                        )
                    }
                }
            }
        })
    }

    /// Passes over the next value of the Avro type `id`.
    fn skip(&mut self, id: NodeId, depth: usize) -> Option<()> {
        let input = &mut self.input;
        input.budget.spend(1).and(check_depth(depth)).ok()?;
        match &self.avro[id].kind {
            Kind::Null => Ok(()),
            Kind::Boolean => input.boolean().map(drop),
            Kind::Int | Kind::Long | Kind::Enum { .. } => input.long().map(drop),
            Kind::Float => input.take(4).map(drop),
            Kind::Double => input.take(8).map(drop),
            Kind::Bytes | Kind::String => input.bytes().map(drop),
            Kind::Fixed { size, .. } => input.take(*size).map(drop),
            Kind::Union(members) => {
                let member = members[input.member(members).ok()?];
                return self.skip(member, depth + 1);
            }
            Kind::Record { fields, .. } => {
                return fields
                    .iter()
                    .try_for_each(|field| self.skip(field.schema, depth + 1));
            }
            kind @ (Kind::Array(item) | Kind::Map(item)) => {
                let mut left = 0;
                while self.input.has_item(&mut left).ok()? {
                    if matches!(kind, Kind::Map(_)) {
                        self.input.bytes().ok()?;
                    }
                    self.skip(*item, depth + 1)?;
                }
                Ok(())
            }
        }
        .ok()
    }

    /// Decodes the value of an Avro union. If `schema` represents the union as a Connect struct,
    /// the result has only the chosen member's field set.
    fn union(
        &mut self,
        members: &[NodeId],
        schema: Option<&Schema>,
        depth: usize,
    ) -> Result<Value, DataError> {
        let index = self.input.member(members)?;
        let fields = match schema {
            Some(schema)
                if !is_plain_union(self.avro, members) && !is_null(self.avro, members[index]) =>
            {
                schema.fields()
            }
            _ => return self.value(members[index], schema, depth),
        };
        self.input.budget.spend(fields.len())?;

        let position = members[..index]
            .iter()
            .filter(|member| !is_null(self.avro, **member))
            .count();
        let mut values = vec![Value::Null; fields.len()];
        values[position] =
            self.value(members[index], Some(fields[position].schema()), depth + 1)?;
        Ok(Value::Struct(values))
    }

    /// Decodes an Avro array whose items have the type `element`. `schema` is the array's Connect
    /// schema.
    fn array(
        &mut self,
        element: NodeId,
        schema: Option<&Schema>,
        depth: usize,
    ) -> Result<Value, DataError> {
        check_depth(depth)?;
        let mut values = Vec::new();
        let mut left = 0;
        while self.input.has_item(&mut left)? {
            values.push(self.value(element, schema.and_then(Schema::value_schema), depth)?);
        }
        Ok(Value::Array(values))
    }

    /// Decodes a map whose keys and values have the Avro types `keys` and `values`. If `keys` is
    /// `None`, the keys are strings, as in a plain Avro map.
    fn map(
        &mut self,
        keys: Option<NodeId>,
        values: NodeId,
        schema: Option<&Schema>,
        depth: usize,
    ) -> Result<Value, DataError> {
        check_depth(depth)?;
        let mut entries = Vec::new();
        let mut left = 0;
        while self.input.has_item(&mut left)? {
            let key = match keys {
                Some(keys) => self.value(keys, schema.and_then(Schema::key_schema), depth)?,
                None => self.input.budget.spend(1).and(self.input.string())?.into(),
            };
            entries.push((
                key,
                self.value(values, schema.and_then(Schema::value_schema), depth)?,
            ));
        }
        Ok(Value::Map(java::hash_map(entries)))
    }

    /// Decodes the field values of an Avro record, in order. `schema` is the record's Connect
    /// schema, if it has one.
    fn record(
        &mut self,
        fields: &[Field],
        schema: Option<&Schema>,
        depth: usize,
    ) -> Result<Vec<Value>, DataError> {
        check_depth(depth)?;
        let mut values = Vec::with_capacity(fields.len());
        for (position, field) in fields.iter().enumerate() {
            let schema = schema
                .and_then(|schema| schema.fields().get(position))
                .map(|field| field.schema());
            values.push(
                self.value(field.schema, schema, depth)
                    .map_err(|error| error.within(&field.name))?,
            );
        }
        Ok(values)
    }
}

/// Converts an integer to the schema's type, such as `int8` or a date. Fails if it is out of range.
fn convert_integer(schema: Option<&Schema>, value: Value) -> Result<Value, DataError> {
    let (Some(schema), Some(number)) = (schema, value.as_i64()) else {
        return Ok(value);
    };
    schema
        .integer(number)
        .ok_or_else(|| DataError::new(format_args!("{number} is no {}", schema.type_name())))
}

/// Converts Avro bytes to a decimal if the type is one, and otherwise copies them.
fn convert_bytes(node: &Node, schema: Option<&Schema>, bytes: &[u8]) -> Result<Value, DataError> {
    let scale = match schema {
        Some(schema) => schema
            .logical()
            .filter(|logical| *logical == Logical::Decimal)
            .map(|_| schema.scale().unwrap_or(0)),
        None => decimal_scale(node),
    };
    match scale {
        Some(scale) => decimal::from_bytes(bytes, scale.into()).map(Value::Decimal),
        None => Ok(Bytes::copy_from_slice(bytes).into()),
    }
}
