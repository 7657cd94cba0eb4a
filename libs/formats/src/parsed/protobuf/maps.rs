//! Turns the entries of maps that are written out, as a descriptor has them, into `map<…>`.
//!
//! Confluent's registry serves them as they come, and protoc refuses that text.

use std::collections::HashMap;

use prost_reflect::prost_types::field_descriptor_proto::Label;
use prost_reflect::prost_types::{DescriptorProto, FieldDescriptorProto, MessageOptions};

/// Restores the `map` fields that a Protobuf descriptor spells as repeated key-value entry
/// messages. A message that also has other nested types keeps its entry messages. Records identify
/// a nested type by index, and clients disagree on whether map entries count, so those indexes
/// would become ambiguous.
pub(super) fn restore_map_fields(messages: &mut [DescriptorProto]) {
    for message in messages {
        let mut users: HashMap<&str, Vec<&FieldDescriptorProto>> = HashMap::new();
        for field in &message.field {
            users
                .entry(field.type_name().rsplit('.').next().unwrap_or_default())
                .or_default()
                .push(field);
        }

        let is_map = |entry: &DescriptorProto| match users.get(entry.name()).map(Vec::as_slice) {
            Some([field]) => {
                field.label() == Label::Repeated && is_plain_entry(entry, field.name())
            }
            _ => false,
        };

        if message.nested_type.iter().all(is_map) {
            let options = MessageOptions {
                map_entry: Some(true),
                ..MessageOptions::default()
            };
            for entry in &mut message.nested_type {
                entry.options = Some(options.clone());
            }
        } else {
            restore_map_fields(&mut message.nested_type);
        }
    }
}

/// Returns whether `entry` is exactly the message that `protoc` would generate for a map field
/// named `field`.
fn is_plain_entry(entry: &DescriptorProto, field: &str) -> bool {
    let options = entry
        .options
        .iter()
        .flat_map(|options| &options.uninterpreted_option);
    let options = options.flat_map(|option| {
        option
            .name
            .iter()
            .map(|part| (&*part.name_part, option.identifier_value()))
    });
    let fields = entry
        .field
        .iter()
        .map(|field| (field.name(), field.number(), field.label()));
    entry.name() == super::camel_case(&format!("_{field}_entry"))
        && options.eq([("map_entry", "true")])
        && fields.eq([("key", 1, Label::Optional), ("value", 2, Label::Optional)])
        && entry.field[0].type_name.is_none()
        && entry.nested_type.is_empty()
        && entry.enum_type.is_empty()
}
