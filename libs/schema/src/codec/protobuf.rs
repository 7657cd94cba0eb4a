//! Protobuf: its binary encoding and JSON mapping, and its types as Connect's.

mod describe;
mod json;
mod read;
mod translate;
mod write;

use prost_reflect::{DynamicMessage, FieldDescriptor, FileDescriptor, Kind, MessageDescriptor};

pub(super) use self::describe::describe;
pub(super) use self::json::{from_json, to_json};
pub(super) use self::read::decode;
pub(super) use self::translate::translate;
pub(super) use self::write::encode;
use super::Options;
use crate::{DataError, Logical, Schema, Type};

/// The start of the name of a struct that stands for a oneof.
const UNION: &str = "io.confluent.connect.protobuf.Union.";

// Parameters that keep what Connect's schemas have no place for.
const ENUM: &str = "io.confluent.connect.protobuf.Enum";
const TAG: &str = "io.confluent.connect.protobuf.Tag";
pub(super) const SCALAR_TYPE: &str = "io.confluent.connect.protobuf.Type";
/// Marks a member of a oneof that is a wrapper.
const WRAPPER: &str = "io.confluent.connect.protobuf.Wrapper";

/// The messages that stand for logical types, with their files.
const LOGICAL_TYPES: [(Logical, &str, &str); 4] = [
    (Logical::Decimal, "confluent.type.Decimal", "confluent/type/decimal.proto"),
    (Logical::Date, "google.type.Date", "google/type/date.proto"),
    (Logical::Time, "google.type.TimeOfDay", "google/type/timeofday.proto"),
    (Logical::Timestamp, "google.protobuf.Timestamp", "google/protobuf/timestamp.proto"),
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

pub(super) fn named(file: &FileDescriptor, name: &str) -> Result<MessageDescriptor, DataError> {
    let pool = file.parent_pool();
    let found = pool
        .get_message_by_name(name)
        .or_else(|| pool.get_message_by_name(&format!("{}.{name}", file.package_name())));
    let own = found.filter(|message| message.parent_file() == *file);
    own.ok_or_else(|| DataError::new(format_args!("the schema has no message {name}")))
}

pub(super) fn at(file: &FileDescriptor, indexes: &[u32]) -> Result<MessageDescriptor, DataError> {
    let found = indexes.split_first().and_then(|(first, rest)| {
        let outermost = file.messages().nth(*first as usize)?;
        rest.iter().try_fold(outermost, |message, index| nested(&message).nth(*index as usize))
    });
    found.ok_or_else(|| DataError::new(format_args!("the schema has no message at the indexes {indexes:?}")))
}

/// The place of a message in its file.
pub(super) fn indexes(message: &MessageDescriptor) -> Vec<u32> {
    let (mut indexes, position) = match message.parent_message() {
        Some(parent) => (indexes(&parent), nested(&parent).position(|it| it == *message)),
        None => (Vec::new(), message.parent_file().messages().position(|it| it == *message)),
    };
    indexes.push(position.unwrap_or(0) as u32);
    indexes
}

/// Indexes count the messages that the text has, and so not the entries of maps.
fn nested(message: &MessageDescriptor) -> impl Iterator<Item = MessageDescriptor> {
    message.child_messages().filter(|child| !child.is_map_entry())
}

fn parse(message: &MessageDescriptor, payload: &[u8]) -> Result<DynamicMessage, DataError> {
    let invalid =
        |error| DataError::new(format_args!("the record is not a {}: {error}", message.full_name()));
    DynamicMessage::decode(message.clone(), payload).map_err(invalid)
}

fn logical_type(message: &MessageDescriptor) -> Option<Logical> {
    LOGICAL_TYPES.iter().find(|(_, name, _)| *name == message.full_name()).map(|(logical, ..)| *logical)
}

fn wrapped_type(message: &MessageDescriptor) -> Option<Type> {
    WRAPPERS.iter().find(|(name, ..)| *name == message.full_name()).map(|(.., kind)| *kind)
}

/// The fields `key` and `value`, if this field is a map or repeats a message like its entry.
fn map_entry(field: &FieldDescriptor) -> Option<(FieldDescriptor, FieldDescriptor)> {
    let Kind::Message(entry) = field.kind() else { return None };
    let is_entry =
        field.is_map() || field.is_list() && entry.name().ends_with("Entry") && entry.fields().len() == 2;
    entry.get_field_by_name("key").zip(entry.get_field_by_name("value")).filter(|_| is_entry)
}

fn is_union(schema: &Schema) -> bool {
    schema.name().is_some_and(|name| name.starts_with(UNION))
}

fn scrubbed(name: &str, options: Options) -> std::borrow::Cow<'_, str> {
    super::fields::scrubbed(name, options, |first| first.is_ascii_alphabetic())
}
