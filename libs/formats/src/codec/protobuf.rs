//! Protobuf: its binary encoding and JSON mapping, and its types as Connect's.

mod describe;
mod json;
mod plan;
mod read;
mod translate;
mod write;

use prost_reflect::prost::encoding::{WireType, decode_key, decode_varint};
use prost_reflect::{DynamicMessage, FieldDescriptor, FileDescriptor, Kind, MessageDescriptor};

pub(super) use self::describe::describe;
pub(super) use self::json::{from_json, to_json};
pub(super) use self::plan::Plan;
pub(super) use self::read::decode;
pub(super) use self::translate::translate;
pub(super) use self::write::encode;
use super::Options;
use crate::budget::{MAX_RECORD_VALUES, MAX_VALUE_DEPTH, too_many_values};
use crate::topic::names::{UNION, is_oneof};
use crate::{DataError, Logical, Type};

/// The prefix of Debezium's time types. A field keeps such a name in its option, since the number
/// alone does not show its unit.
const DEBEZIUM_TIMES: &str = "io.debezium.time.";
/// The number of values that a decoded message counts as, since it holds a map of its fields.
const MESSAGE_VALUES: usize = 6;

// Parameters that keep what Connect's schemas have no place for.
const ENUM: &str = "io.confluent.connect.protobuf.Enum";
const TAG: &str = "io.confluent.connect.protobuf.Tag";
const SCALAR_TYPE: &str = "io.confluent.connect.protobuf.Type";
/// Marks a member of a oneof that is a wrapper.
const WRAPPER: &str = "io.confluent.connect.protobuf.Wrapper";

/// The messages that stand for logical types, with their files.
const LOGICAL_TYPES: [(Logical, &str, &str); 4] = [
    (
        Logical::Decimal,
        "confluent.type.Decimal",
        "confluent/type/decimal.proto",
    ),
    (Logical::Date, "google.type.Date", "google/type/date.proto"),
    (
        Logical::Time,
        "google.type.TimeOfDay",
        "google/type/timeofday.proto",
    ),
    (
        Logical::Timestamp,
        "google.protobuf.Timestamp",
        "google/protobuf/timestamp.proto",
    ),
];

/// The messages of `google/protobuf/wrappers.proto` in its order, with the types inside.
const WRAPPERS: [(&str, &str, Type); 9] = [
    ("google.protobuf.DoubleValue", "double", Type::Float64),
    ("google.protobuf.FloatValue", "float", Type::Float32),
    ("google.protobuf.Int64Value", "int64", Type::Int64),
    ("google.protobuf.UInt64Value", "uint64", Type::Int64),
    ("google.protobuf.Int32Value", "int32", Type::Int32),
    ("google.protobuf.UInt32Value", "uint32", Type::Int64),
    ("google.protobuf.BoolValue", "bool", Type::Boolean),
    ("google.protobuf.StringValue", "string", Type::String),
    ("google.protobuf.BytesValue", "bytes", Type::Bytes),
];

/// Finds a message of this file by its name, with or without the package.
pub(super) fn message_by_name(
    file: &FileDescriptor,
    name: &str,
) -> Result<MessageDescriptor, DataError> {
    let pool = file.parent_pool();
    let found = pool
        .get_message_by_name(name)
        .or_else(|| pool.get_message_by_name(&format!("{}.{name}", file.package_name())));
    let own = found.filter(|message| message.parent_file() == *file);
    own.ok_or_else(|| DataError::new(format_args!("the schema has no message {name}")))
}

/// Finds a message by its message indexes, from the outermost to the innermost.
pub(super) fn message_by_indexes(
    file: &FileDescriptor,
    indexes: &[u32],
) -> Result<MessageDescriptor, DataError> {
    let found = indexes.split_first().and_then(|(first, rest)| {
        let outermost = file.messages().nth(*first as usize)?;
        rest.iter().try_fold(outermost, |message, index| {
            nested_messages(&message).nth(*index as usize)
        })
    });
    found.ok_or_else(|| {
        DataError::new(format_args!(
            "the schema has no message at the indexes {indexes:?}"
        ))
    })
}

/// Returns a message type's path in its `.proto` file, as its index among its siblings at each
/// level of nesting, outermost first.
pub(super) fn indexes(message: &MessageDescriptor) -> Vec<u32> {
    let (mut indexes, position) = match message.parent_message() {
        Some(parent) => (
            indexes(&parent),
            nested_messages(&parent).position(|sibling| sibling == *message),
        ),
        None => (
            Vec::new(),
            message
                .parent_file()
                .messages()
                .position(|sibling| sibling == *message),
        ),
    };
    indexes.push(position.unwrap_or(0) as u32);
    indexes
}

/// Lists a message's nested messages without the generated map entries, which Confluent's message
/// indexes do not count.
fn nested_messages(message: &MessageDescriptor) -> impl Iterator<Item = MessageDescriptor> {
    message
        .child_messages()
        .filter(|child| !child.is_map_entry())
}

/// Decodes a Protobuf payload as the type `message`. Fails if it is malformed or holds more than
/// `MAX_RECORD_VALUES` values.
fn parse(message: &MessageDescriptor, payload: &[u8]) -> Result<DynamicMessage, DataError> {
    let invalid = |error| {
        DataError::new(format_args!(
            "the record is not a {}: {error}",
            message.full_name()
        ))
    };
    let mut values = 0;
    if payload.len() > MAX_RECORD_VALUES / MESSAGE_VALUES {
        count_values(message, payload, 0, &mut values);
    }
    if values > MAX_RECORD_VALUES {
        return Err(too_many_values(MAX_RECORD_VALUES));
    }
    DynamicMessage::decode(message.clone(), payload).map_err(invalid)
}

/// Counts the values in the encoded message `rest`, adding to `values`. This lets a limit be
/// checked before decoding, since `prost_reflect` has none. Returns `None` at malformed bytes,
/// where decoding would stop too.
fn count_values(
    message: &MessageDescriptor,
    mut rest: &[u8],
    depth: usize,
    values: &mut usize,
) -> Option<()> {
    while !rest.is_empty() && depth <= MAX_VALUE_DEPTH && *values <= MAX_RECORD_VALUES {
        let (number, wire_type) = decode_key(&mut rest).ok()?;
        let length = match wire_type {
            WireType::Varint => decode_varint(&mut rest).ok().map(|_| 0)?,
            WireType::ThirtyTwoBit => 4,
            WireType::SixtyFourBit => 8,
            WireType::LengthDelimited => decode_varint(&mut rest).ok()?.try_into().ok()?,
            // A group has no length, so all remaining bytes count as the worst case.
            WireType::StartGroup | WireType::EndGroup => {
                *values += std::mem::take(&mut rest).len() * 2;
                0
            }
        };
        let content = rest.split_off(..length)?;
        *values += match message.get_field(number).map(|field| field.kind()) {
            Some(Kind::Message(inner)) => {
                count_values(&inner, content, depth + 1, values).map(|()| MESSAGE_VALUES)?
            }
            None | Some(Kind::String | Kind::Bytes) => 1,
            Some(Kind::Double | Kind::Fixed64 | Kind::Sfixed64) => length / 8,
            Some(Kind::Float | Kind::Fixed32 | Kind::Sfixed32) => length / 4,
            Some(_) => content.iter().filter(|byte| **byte < 0x80).count().max(1),
        };
    }
    Some(())
}

/// Returns the Connect logical type that a well-known Protobuf message stands for, such as a
/// timestamp, or `None` for any other message.
fn logical_type(message: &MessageDescriptor) -> Option<Logical> {
    LOGICAL_TYPES
        .iter()
        .find(|(_, name, _)| *name == message.full_name())
        .map(|(logical, ..)| *logical)
}

/// Returns the type inside a wrapper such as `google.protobuf.Int32Value`, or `None` for other
/// messages.
fn wrapped_type(message: &MessageDescriptor) -> Option<Type> {
    WRAPPERS
        .iter()
        .find(|(name, ..)| *name == message.full_name())
        .map(|(.., kind)| *kind)
}

/// Returns the `key` and `value` fields of a map field's entries. A repeated message counts as a
/// map too, if its name ends in `Entry` and it has only those two fields.
fn map_entry(field: &FieldDescriptor) -> Option<(FieldDescriptor, FieldDescriptor)> {
    let Kind::Message(entry) = field.kind() else {
        return None;
    };
    let is_entry = field.is_map()
        || field.is_list() && entry.name().ends_with("Entry") && entry.fields().len() == 2;
    if is_entry {
        entry
            .get_field_by_name("key")
            .zip(entry.get_field_by_name("value"))
    } else {
        None
    }
}

/// Makes a name valid for Protobuf, if the options ask for that.
fn scrub_name(name: &str, options: Options) -> std::borrow::Cow<'_, str> {
    super::fields::scrubbed(name, options, |first| first.is_ascii_alphabetic())
}
