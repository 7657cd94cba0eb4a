//! Reads Protobuf's binary encoding into values.

use jiff::civil::Date;
use prost_reflect::prost::Message as _;
use prost_reflect::{
    DynamicMessage, FieldDescriptor, Kind, MessageDescriptor, ReflectMessage, Syntax,
    Value as Reflected,
};

use super::{is_oneof, logical_type, map_entry, parse, to_json, wrapped_type};
use crate::budget::Budget;
use crate::codec::Options;
use crate::json::Json;
use crate::parsed::has_presence;
use crate::topic::meaning::{ANY, JSON_TEXT};
use crate::topic::{self, Exact};
use crate::{DataError, Field, Logical, Schema, Type, Value, decimal, java};

/// The prefix of the name that Java gives a number which its enum lacks.
pub(super) const UNKNOWN_SYMBOL: &str = "UNKNOWN_ENUM_VALUE_";

/// Decodes a Protobuf payload into a Connect value. `schema` is the Connect schema that corresponds
/// to `message`. The nesting depth is limited by the `prost_reflect` parser.
pub(in crate::codec) fn decode(
    message: &MessageDescriptor,
    schema: Option<&Schema>,
    options: Options,
    payload: &[u8],
) -> Result<Value, DataError> {
    ValueDecoder::new(options, payload.len()).message(&parse(message, payload)?, schema)
}

/// The state of converting one Protobuf record to a value.
pub(super) struct ValueDecoder {
    options: Options,
    pub budget: Budget,
}

impl ValueDecoder {
    pub(super) fn new(options: Options, record_bytes: usize) -> Self {
        let budget = Budget::new(record_bytes);
        Self { options, budget }
    }

    /// Converts a Protobuf message to a Connect value of `schema`. Without a schema, an ordinary
    /// message becomes a map of its fields.
    pub(super) fn message(
        &mut self,
        message: &DynamicMessage,
        schema: Option<&Schema>,
    ) -> Result<Value, DataError> {
        let descriptor = message.descriptor();
        if let Some(schema) = schema.filter(|schema| schema.kind() == Type::Struct) {
            let mut values = self.structure(message, schema)?;
            if schema.name() == Some(ANY) {
                values.push(self.json(message)?);
            }
            return Ok(Value::Struct(values));
        }

        if schema.and_then(Schema::name) == Some(JSON_TEXT) {
            return self.json(message);
        }
        if let Some(logical) = logical_type(&descriptor)
            .filter(|logical| schema.is_some() || *logical == Logical::Decimal)
        {
            return logical_value(logical, message, self.options.is_exact);
        }

        let is_unwrapped = schema.is_some() || self.options.wrapper_for_nullables;
        if is_unwrapped
            && wrapped_type(&descriptor).is_some()
            && let Some(field) = descriptor.get_field(1)
        {
            return self.single_value(&field, &message.get_field(&field), schema);
        }

        let entries = descriptor.fields().map(|field| {
            self.budget.spend_text(field.name())?;
            Ok((field.name().into(), self.field(message, &field, None)?))
        });
        entries.collect::<Result<_, _>>().map(Value::Map)
    }

    /// Converts a message to a string of Protobuf's JSON. Keys are sorted, since the order of
    /// `prost_reflect` differs from run to run.
    fn json(&mut self, message: &DynamicMessage) -> Result<Value, DataError> {
        let mapped = to_json(&message.descriptor(), &message.encode_to_vec())
            .and_then(|json| Ok(Json::parse(json)?));
        let text = match mapped {
            Ok(mut json) => {
                json.sort_keys();
                json.to_string()
            }
            Err(_) => topic::to_json(None, &self.message(message, None)?),
        };
        self.budget.spend_text(&text).map(|()| text.into())
    }

    /// Converts a message's fields to the values of the struct `schema`, with a nested struct for
    /// each `oneof`.
    fn structure(
        &mut self,
        message: &DynamicMessage,
        schema: &Schema,
    ) -> Result<Vec<Value>, DataError> {
        self.budget.spend(schema.fields().len())?;
        let fields = schema.fields().iter();
        fields.map(|own| self.member(message, own)).collect()
    }

    /// Returns one field of a message's struct, which stands for a field or for a `oneof`.
    pub(super) fn member(
        &mut self,
        message: &DynamicMessage,
        own: &Field,
    ) -> Result<Value, DataError> {
        match message.descriptor().get_field_by_name(own.name()) {
            Some(field) if !is_oneof(own.schema()) => {
                self.field(message, &field, Some(own.schema()))
            }
            _ => {
                let members = self.structure(message, own.schema())?;
                Ok(if members.iter().all(Value::is_null) {
                    Value::Null
                } else {
                    Value::Struct(members)
                })
            }
        }
    }

    /// Connect has no unsigned type. Under a schema the bits are kept, as in Java.
    pub(super) fn unsigned(&self, number: u64, has_schema: bool) -> Value {
        if has_schema && !self.options.is_exact || i64::try_from(number).is_ok() {
            number.cast_signed().into()
        } else {
            Value::Decimal(number.into())
        }
    }

    /// Converts one field of a Protobuf message to a Connect value. An unset field becomes null if
    /// it is nullable and Protobuf can tell unset from default, as for an `optional` field.
    fn field(
        &mut self,
        message: &DynamicMessage,
        field: &FieldDescriptor,
        schema: Option<&Schema>,
    ) -> Result<Value, DataError> {
        if has_presence(field) && !message.has_field(field) && self.is_nullable(field, schema) {
            return Ok(Value::Null);
        }

        let keys = schema.and_then(Schema::key_schema);
        let values = schema.and_then(Schema::value_schema);
        let value = match (&*message.get_field(field), map_entry(field)) {
            (Reflected::Map(map), Some((key_field, value_field))) => {
                // The library's order differs from run to run.
                let mut entries: Vec<_> = map.iter().collect();
                entries.sort_by_key(|(key, _)| *key);
                let entries = entries.into_iter().map(|(key, value)| {
                    Ok((
                        self.single_value(&key_field, &key.clone().into(), keys)?,
                        self.single_value(&value_field, value, values)?,
                    ))
                });
                entries
                    .collect::<Result<_, _>>()
                    .map(java::hash_map)
                    .map(Value::Map)
            }
            (Reflected::List(list), Some((key_field, value_field))) => {
                let entries = list.iter().filter_map(Reflected::as_message);
                let entries = entries.map(|entry| {
                    Ok((
                        self.field(entry, &key_field, keys)?,
                        self.field(entry, &value_field, values)?,
                    ))
                });
                entries
                    .collect::<Result<_, _>>()
                    .map(java::hash_map)
                    .map(Value::Map)
            }
            (Reflected::List(list), _) => list
                .iter()
                .map(|element| self.single_value(field, element, values))
                .collect::<Result<_, _>>()
                .map(Value::Array),
            (value, _) => self.single_value(field, value, schema),
        };
        value.map_err(|error| error.within(field.name()))
    }

    /// Tells whether a field that is absent from a message is decoded as null, rather than as its
    /// default value.
    fn is_nullable(&self, field: &FieldDescriptor, schema: Option<&Schema>) -> bool {
        let is_plain = field.containing_oneof().is_none() && field.kind().as_message().is_none();
        let has_default = is_plain
            && field.parent_file().syntax() == Syntax::Proto2
            && !self.options.optional_for_proto2;
        !has_default && schema.is_none_or(Schema::is_optional)
    }

    /// Converts a field value that is neither a list nor a map.
    fn single_value(
        &mut self,
        field: &FieldDescriptor,
        value: &Reflected,
        schema: Option<&Schema>,
    ) -> Result<Value, DataError> {
        let value = match value {
            Reflected::Message(message) => return self.message(message, schema),
            Reflected::Bool(value) => (*value).into(),
            Reflected::I32(number) => match schema {
                Some(schema) => schema.integer((*number).into()).ok_or_else(|| {
                    DataError::new(format_args!("{number} is no {}", schema.type_name()))
                })?,
                None => (*number).into(),
            },
            Reflected::I64(number) => (*number).into(),
            Reflected::U32(number) => i64::from(*number).into(),
            Reflected::U64(number) => self.unsigned(*number, schema.is_some()),
            Reflected::F32(number) => (*number).into(),
            Reflected::F64(number) => (*number).into(),
            Reflected::String(text) => text.as_str().into(),
            Reflected::Bytes(bytes) => bytes.clone().into(),
            Reflected::EnumNumber(number) => match field.kind() {
                Kind::Enum(symbols) if !self.options.int_for_enums => {
                    match symbols.get_value(*number) {
                        Some(symbol) => symbol.name().into(),
                        None => format!("{UNKNOWN_SYMBOL}{}_{number}", symbols.name()).into(),
                    }
                }
                _ => (*number).into(),
            },
            Reflected::List(_) | Reflected::Map(_) => {
                return Err(DataError::new("a list lies directly in another"));
            }
        };
        self.budget.spend(Budget::cost(&value)).map(|()| value)
    }
}

/// Converts a well-known message, such as `google.protobuf.Timestamp`, to a value of the logical
/// type. With `is_exact`, precision below a millisecond is kept.
fn logical_value(
    logical: Logical,
    message: &DynamicMessage,
    is_exact: bool,
) -> Result<Value, DataError> {
    let number = |name: &str| {
        let value = message.get_field_by_name(name);
        value
            .and_then(|value| value.as_i64().or(value.as_i32().map(i64::from)))
            .unwrap_or(0)
    };
    let ms = |seconds: i64| {
        seconds
            .checked_mul(1000)?
            .checked_add(number("nanos") / 1_000_000)
    };
    let day_seconds = || number("hours") * 3600 + number("minutes") * 60 + number("seconds");
    let ns = |seconds: i64| i128::from(seconds) * 1_000_000_000 + i128::from(number("nanos"));
    let is_finer = is_exact && number("nanos") % 1_000_000 != 0;
    let value = match logical {
        Logical::Decimal => {
            let bytes = message
                .get_field_by_name("value")
                .and_then(|value| value.as_bytes().cloned())
                .unwrap_or_default();
            return decimal::from_bytes(
                if bytes.is_empty() { &[0] } else { &bytes },
                number("scale"),
            )
            .map(Value::Decimal);
        }
        Logical::Date => {
            let [year, month, day] = ["year", "month", "day"].map(number);
            epoch_days(year, month, day)
                .map(Value::Date)
                .or_else(|| is_exact.then(|| format!("{year:04}-{month:02}-{day:02}").into()))
        }
        Logical::Time if is_finer => ns(day_seconds())
            .try_into()
            .ok()
            .map(|ns| Exact::Time { ns }.into_plain()),
        Logical::Time => ms(day_seconds()).and_then(|ms| Schema::time().integer(ms)),
        Logical::Timestamp if is_finer => Some(
            Exact::Timestamp {
                ns: ns(number("seconds")),
                is_local: false,
            }
            .into_plain(),
        ),
        Logical::Timestamp => ms(number("seconds")).map(Value::Timestamp),
    };

    value.ok_or_else(|| {
        DataError::new(format_args!(
            "a {} is out of range",
            message.descriptor().full_name()
        ))
    })
}

/// Returns a date as days since the Unix epoch, or `None` if it is invalid.
fn epoch_days(year: i64, month: i64, day: i64) -> Option<i32> {
    let date = Date::new(
        year.try_into().ok()?,
        month.try_into().ok()?,
        day.try_into().ok()?,
    )
    .ok()?;
    Some(date.since(jiff::civil::date(1970, 1, 1)).ok()?.get_days())
}
