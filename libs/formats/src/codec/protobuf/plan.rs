//! [`Plan`]: reads the usual fields of a message straight from its bytes.
//!
//! Reflection builds a whole message first, and then finds each field by its name. It still reads
//! the other fields, such as maps and oneofs, and every record with a fault. So it words all
//! errors, and is the oracle of this file.

use prost_reflect::prost::encoding::{WireType, decode_key, decode_varint};
use prost_reflect::{DynamicMessage, FieldDescriptor, Kind, MessageDescriptor};

use super::read::ValueDecoder;
use super::{is_oneof, logical_type, map_entry};
use crate::budget::{Budget, MAX_RECORD_VALUES};
use crate::codec::Options;
use crate::topic::meaning::ANY;
use crate::{Logical, Schema, Type, Value};

/// Fields are found by their numbers in a table. A message with a higher one has no plan.
const NUMBER_MAX: u32 = 4_096;

/// The reading of one message type as its struct.
#[derive(Debug)]
pub(in crate::codec) struct Plan {
    message: MessageDescriptor,
    schema: Schema,
    /// For each number, the position of the struct's field that it belongs to.
    positions: Vec<Option<usize>>,
    /// In the order of the struct's fields.
    fields: Vec<Field>,
}

#[derive(Debug)]
struct Field {
    /// `None` if reflection reads the field.
    element: Option<Element>,
    is_list: bool,
    /// The field's value in a record that lacks it.
    absent: Value,
}

/// The reading of a single value.
#[derive(Debug)]
enum Element {
    Number(Number),
    String,
    Bytes,
    Struct(Box<Plan>),
    Timestamp(MessageDescriptor),
    /// Any other message, with the schema of its value.
    Reflected(MessageDescriptor, Schema),
}

/// The types that a list may pack.
#[derive(Debug)]
enum Number {
    Bool,
    Int32,
    Int64,
    Uint32,
    Uint64,
    Sint32,
    Sint64,
    Fixed32,
    Fixed64,
    Sfixed32,
    Sfixed64,
    Float,
    Double,
    /// The symbols, sorted by their numbers.
    Enum(Vec<(i32, Value)>),
}

impl Plan {
    /// Returns `None` unless `schema` is a struct with just the fields of `message`.
    pub(in crate::codec) fn new(
        message: &MessageDescriptor,
        schema: &Schema,
        options: Options,
    ) -> Option<Self> {
        let highest = message.fields().map(|field| field.number()).max()?;
        if schema.kind() != Type::Struct || schema.name() == Some(ANY) || highest > NUMBER_MAX {
            return None;
        }

        let empty = DynamicMessage::new(message.clone());
        let mut positions = vec![None; highest as usize + 1];
        let mut fields = Vec::new();
        for own in schema.fields() {
            let is_union = is_oneof(own.schema());
            let members = if is_union {
                own.schema().fields()
            } else {
                std::slice::from_ref(own)
            };
            for member in members {
                let number = message.get_field_by_name(member.name())?.number();
                positions[number as usize] = Some(own.index());
            }

            let field = if is_union {
                None
            } else {
                message.get_field_by_name(own.name())
            };
            fields.push(Field {
                is_list: field.as_ref().is_some_and(FieldDescriptor::is_list),
                element: field.and_then(|field| Element::new(&field, own.schema(), options)),
                absent: ValueDecoder::new(options, 0).member(&empty, own).ok()?,
            });
        }

        // Of a flattened oneof, a member that is not read may replace one that is.
        let is_flattened = |field: FieldDescriptor| {
            field
                .containing_oneof()
                .is_some_and(|oneof| !oneof.is_synthetic())
                && schema.field(field.name()).is_some()
        };
        (!message.fields().any(is_flattened)).then(|| Self {
            message: message.clone(),
            schema: schema.clone(),
            positions,
            fields,
        })
    }

    /// Replaces `values` with the struct's fields. Those that `wanted` leaves out stay NULL.
    /// Returns `None` if reflection has to read the record.
    pub(in crate::codec) fn read(
        &self,
        payload: &[u8],
        wanted: Option<&[bool]>,
        options: Options,
        values: &mut Vec<Value>,
    ) -> Option<()> {
        if payload.len() > MAX_RECORD_VALUES / super::MESSAGE_VALUES {
            return None;
        }
        self.fill(
            payload,
            wanted,
            &mut ValueDecoder::new(options, payload.len()),
            values,
        )
    }

    fn fill(
        &self,
        mut rest: &[u8],
        wanted: Option<&[bool]>,
        decoder: &mut ValueDecoder,
        values: &mut Vec<Value>,
    ) -> Option<()> {
        let is_wanted = |position: &usize| wanted.is_none_or(|wanted| wanted[*position]);
        decoder.budget.spend(self.fields.len()).ok()?;
        values.clear();
        values.resize_with(self.fields.len(), Value::default);

        let mut reflected = Vec::new();
        while !rest.is_empty() {
            let start = rest;
            let (number, wire_type) = decode_key(&mut rest).ok()?;
            let content = take(&mut rest, wire_type)?;
            let position = self.positions.get(number as usize).copied().flatten();
            let Some(position) = position.filter(is_wanted) else {
                continue;
            };

            let field = &self.fields[position];
            match &field.element {
                Some(element) if field.is_list => {
                    element.append(content, decoder, &mut values[position])?;
                }
                // A message that occurs twice is merged.
                Some(element) if element.is_message() && !values[position].is_null() => {
                    return None;
                }
                Some(element) => values[position] = element.read(content, decoder)?,
                None => reflected.extend_from_slice(&start[..start.len() - rest.len()]),
            }
        }

        let reflected = match &reflected[..] {
            [] => None,
            bytes => Some(DynamicMessage::decode(self.message.clone(), bytes).ok()?),
        };
        for position in (0..self.fields.len()).filter(is_wanted) {
            let field = &self.fields[position];
            values[position] = match &reflected {
                _ if !values[position].is_null() => continue,
                Some(message) if field.element.is_none() => decoder
                    .member(message, &self.schema.fields()[position])
                    .ok()?,
                _ => decoder.budget.clone_charged(&field.absent).ok()?,
            };
        }
        Some(())
    }
}

impl Element {
    /// Returns the reading of each value of `field`, which has the schema `schema`.
    fn new(field: &FieldDescriptor, schema: &Schema, options: Options) -> Option<Self> {
        if map_entry(field).is_some() || field.is_group() {
            return None;
        }

        let schema = if field.is_list() {
            schema.value_schema()?
        } else {
            schema
        };
        let is_int32 = schema.kind() == Type::Int32 && schema.logical().is_none();
        Some(Self::Number(match field.kind() {
            Kind::String => return Some(Self::String),
            Kind::Bytes => return Some(Self::Bytes),
            Kind::Message(message) => return Some(Self::of_message(message, schema, options)),
            Kind::Int32 | Kind::Sint32 | Kind::Sfixed32 if !is_int32 => return None,
            Kind::Enum(_) if options.int_for_enums => Number::Int32,
            Kind::Enum(symbols) => {
                let symbol = |number| Some((number, symbols.get_value(number)?.name().into()));
                let mut symbols =
                    Vec::from_iter(symbols.values().filter_map(|it| symbol(it.number())));
                symbols.sort_by_key(|(number, _)| *number);
                Number::Enum(symbols)
            }
            Kind::Bool => Number::Bool,
            Kind::Int32 => Number::Int32,
            Kind::Int64 => Number::Int64,
            Kind::Uint32 => Number::Uint32,
            Kind::Uint64 => Number::Uint64,
            Kind::Sint32 => Number::Sint32,
            Kind::Sint64 => Number::Sint64,
            Kind::Fixed32 => Number::Fixed32,
            Kind::Fixed64 => Number::Fixed64,
            Kind::Sfixed32 => Number::Sfixed32,
            Kind::Sfixed64 => Number::Sfixed64,
            Kind::Float => Number::Float,
            Kind::Double => Number::Double,
        }))
    }

    fn of_message(message: MessageDescriptor, schema: &Schema, options: Options) -> Self {
        let is_timestamp = logical_type(&message) == Some(Logical::Timestamp)
            && schema.logical() == Some(Logical::Timestamp);
        match Plan::new(&message, schema, options) {
            Some(plan) => Self::Struct(Box::new(plan)),
            None if is_timestamp => Self::Timestamp(message),
            None => Self::Reflected(message, schema.clone()),
        }
    }

    fn is_message(&self) -> bool {
        !matches!(self, Self::Number(_) | Self::String | Self::Bytes)
    }

    #[inline]
    fn read(&self, content: Content<'_>, decoder: &mut ValueDecoder) -> Option<Value> {
        decoder.budget.spend(1).ok()?;
        let bytes = match (self, content) {
            (Self::Number(number), _) => return number.read(content, decoder),
            (_, Content::Bytes(bytes)) => bytes,
            _ => return None,
        };
        let mut reflect = |message: &MessageDescriptor, schema: &Schema| {
            let message = DynamicMessage::decode(message.clone(), bytes).ok()?;
            decoder.message(&message, Some(schema)).ok()
        };

        match self {
            Self::Number(_) => None,
            Self::String => str::from_utf8(bytes).ok().map(Value::from),
            Self::Bytes => Some(bytes.to_vec().into()),
            Self::Timestamp(message) => {
                whole_ms(bytes).or_else(|| reflect(message, &Schema::timestamp()))
            }
            Self::Reflected(message, schema) => reflect(message, schema),
            Self::Struct(plan) => {
                let mut values = Vec::new();
                plan.fill(bytes, None, decoder, &mut values)?;
                Some(Value::Struct(values))
            }
        }
    }

    /// Adds one value, or all that are packed, to `list`.
    fn append(
        &self,
        content: Content<'_>,
        decoder: &mut ValueDecoder,
        list: &mut Value,
    ) -> Option<()> {
        if list.is_null() {
            *list = Value::Array(Vec::new());
        }
        let Value::Array(list) = list else {
            return None;
        };

        if let (Self::Number(number), Content::Bytes(mut packed)) = (self, content) {
            while !packed.is_empty() {
                list.push(self.read(take(&mut packed, number.wire_type())?, decoder)?);
            }
        } else {
            list.push(self.read(content, decoder)?);
        }
        Some(())
    }
}

impl Number {
    fn wire_type(&self) -> WireType {
        match self {
            Self::Fixed32 | Self::Sfixed32 | Self::Float => WireType::ThirtyTwoBit,
            Self::Fixed64 | Self::Sfixed64 | Self::Double => WireType::SixtyFourBit,
            _ => WireType::Varint,
        }
    }

    #[inline]
    fn read(&self, content: Content<'_>, decoder: &mut ValueDecoder) -> Option<Value> {
        let bits = match content {
            Content::Bits(wire_type, bits) if wire_type == self.wire_type() => bits,
            _ => return None,
        };

        let low = bits as u32;
        Some(match self {
            Self::Bool => (bits != 0).into(),
            Self::Int32 | Self::Sfixed32 => low.cast_signed().into(),
            Self::Int64 | Self::Sfixed64 => bits.cast_signed().into(),
            Self::Uint32 | Self::Fixed32 => i64::from(low).into(),
            Self::Uint64 | Self::Fixed64 => decoder.unsigned(bits, true),
            Self::Sint32 => ((low >> 1).cast_signed() ^ -(low & 1).cast_signed()).into(),
            Self::Sint64 => ((bits >> 1).cast_signed() ^ -(bits & 1).cast_signed()).into(),
            Self::Float => f32::from_bits(low).into(),
            Self::Double => f64::from_bits(bits).into(),
            Self::Enum(symbols) => {
                let found = symbols.binary_search_by_key(&low.cast_signed(), |(number, _)| *number);
                let (_, symbol) = &symbols[found.ok()?];
                decoder.budget.spend(Budget::cost(symbol)).ok()?;
                symbol.clone()
            }
        })
    }
}

/// The value of a field as it is encoded, after its tag.
#[derive(Clone, Copy)]
enum Content<'a> {
    Bits(WireType, u64),
    Bytes(&'a [u8]),
}

/// Takes a field's content from the start of `rest`. Groups are left to reflection.
#[inline]
fn take<'a>(rest: &mut &'a [u8], wire_type: WireType) -> Option<Content<'a>> {
    let bits = match wire_type {
        WireType::Varint => decode_varint(rest).ok()?,
        WireType::ThirtyTwoBit => u32::from_le_bytes(rest.split_off(..4)?.try_into().ok()?).into(),
        WireType::SixtyFourBit => u64::from_le_bytes(rest.split_off(..8)?.try_into().ok()?),
        WireType::LengthDelimited => {
            let length = decode_varint(rest).ok()?.try_into().ok()?;
            return rest.split_off(..length).map(Content::Bytes);
        }
        WireType::StartGroup | WireType::EndGroup => return None,
    };
    Some(Content::Bits(wire_type, bits))
}

/// Reads a `google.protobuf.Timestamp`, if it is not finer than a millisecond.
fn whole_ms(mut rest: &[u8]) -> Option<Value> {
    let mut numbers = [0; 2];
    while !rest.is_empty() {
        let (number @ (1 | 2), WireType::Varint) = decode_key(&mut rest).ok()? else {
            return None;
        };
        numbers[number as usize - 1] = decode_varint(&mut rest).ok()?.cast_signed();
    }

    let [seconds, nanos] = numbers;
    if !(0..1_000_000_000).contains(&nanos) || nanos % 1_000_000 != 0 {
        return None;
    }
    let ms = seconds.checked_mul(1_000)?.checked_add(nanos / 1_000_000)?;
    Some(Value::Timestamp(ms))
}

#[cfg(test)]
mod tests {
    use ottla_base::rng::Rng;

    use super::*;
    use crate::codec::Codec;
    use crate::{Format, ParsedSchema};

    const FIELDS: &str = "int32 a = 1; sint64 b = 2; uint64 c = 3; string d = 4; double e = 5;
        repeated sint32 f = 6; repeated string g = 7; Inner h = 8; repeated Inner i = 9;
        map<string, int64> j = 10; oneof o { bool k = 11; Inner l = 12; } optional Color m = 13;
        google.protobuf.Timestamp n = 14; google.protobuf.Int32Value p = 15; bytes q = 16;
        repeated fixed32 r = 17; float s = 18; R t = 19;";
    const RECORD: &str = r#"{"a":-1,"b":-5,"c":"18446744073709551615","d":"서울","e":1.5,
        "f":[1,-2],"g":["x",""],"h":{"x":1},"i":[{},{"y":"z"}],"j":{"k":2},"l":{"x":3},"m":"GREEN",
        "n":"2026-01-02T03:04:05.006Z","p":0,"q":"AP8=","r":[7],"s":0.25}"#;

    /// Changes a record at random, and joins pieces of it, so that fields repeat or are missing.
    fn mutated(sound: &[u8], rng: &mut Rng) -> Vec<u8> {
        let mut fields = Vec::new();
        let mut rest = sound;
        while !rest.is_empty() {
            let start = rest;
            let (_, wire_type) = decode_key(&mut rest).unwrap();
            take(&mut rest, wire_type).unwrap();
            fields.push(&start[..start.len() - rest.len()]);
        }

        let count = rng.below(12);
        let mut pick = || fields[rng.below(fields.len() as u64) as usize];
        let mut bytes = Vec::from_iter((0..count).flat_map(|_| pick()).copied());
        if !bytes.is_empty() && rng.below(2) == 0 {
            let place = rng.below(bytes.len() as u64) as usize;
            bytes[place] = rng.next_u64() as u8;
        }
        bytes
    }

    #[test]
    fn a_plan_gives_what_reflection_gives() {
        let wrapping = Options {
            wrapper_for_nullables: true,
            int_for_enums: true,
            ..Options::default()
        };
        let mut rng = Rng::from_seed(1);
        for options in [Options::default().exact(), Options::default(), wrapping] {
            // Only an exact codec has a struct for a type that contains itself.
            let fields = FIELDS.replace("R t", if options.is_exact { "R t" } else { "bool t" });
            let text = format!(
                "syntax = 'proto3'; import 'google/protobuf/timestamp.proto';
                import 'google/protobuf/wrappers.proto'; message R {{ {fields} }}
                message Inner {{ int64 x = 1; string y = 2; }} enum Color {{ RED = 0; GREEN = 4; }}"
            );
            let parsed = ParsedSchema::parse(Format::Protobuf, &text, &[]).unwrap();
            let codec = Codec::new(&parsed, options).unwrap();
            let message = codec.message.as_ref().unwrap();
            let schema = codec.schema().unwrap();
            let plan = Plan::new(message, schema, options).unwrap();
            let mut sound = Vec::new();
            codec.from_json(RECORD.as_bytes(), &mut sound).unwrap();

            let mut planned = 0;
            let mut values = Vec::new();
            for _ in 0..1_000 {
                let bytes = mutated(&sound, &mut rng);
                if plan.read(&bytes, None, options, &mut values).is_none() {
                    continue;
                }
                planned += 1;
                let reflected = super::super::decode(message, Some(schema), options, &bytes);
                assert_eq!(reflected, Ok(Value::Struct(values.clone())), "{bytes:?}");

                let wanted = Vec::from_iter(values.iter().map(|_| rng.below(2) == 0));
                let kept = values
                    .iter()
                    .zip(&wanted)
                    .map(|(value, it)| it.then(|| value.clone()).into());
                let kept: Vec<Value> = kept.collect();
                plan.read(&bytes, Some(&wanted), options, &mut values)
                    .unwrap();
                assert_eq!(values, kept);
            }
            assert!(planned > 400, "{planned}");
        }
    }
}
