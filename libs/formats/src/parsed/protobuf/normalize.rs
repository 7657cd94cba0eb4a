//! The normal form of a file: types have their full names, and what has no order is sorted.
//!
//! Messages keep their order, since records name them by their index.

use prost_reflect::prost_types::field_descriptor_proto::Type;
use prost_reflect::prost_types::{
    DescriptorProto, EnumDescriptorProto, FieldDescriptorProto, FileDescriptorProto,
};

use super::descriptor::drop_usual_json_names;

/// Returns the normal form of the Protobuf file `written`, with fully qualified type names. These
/// come from `linked`, the same file with its names resolved, whose declarations must be in the
/// same order.
pub(super) fn normalize(
    written: FileDescriptorProto,
    linked: &FileDescriptorProto,
) -> FileDescriptorProto {
    let mut file = FileDescriptorProto {
        source_code_info: None,
        ..written
    };
    drop_usual_json_names(&mut file.extension, &mut file.message_type);
    normalize_messages(&mut file.message_type, &linked.message_type);
    normalize_enums(&mut file.enum_type);
    normalize_fields(&mut file.extension, &linked.extension);

    for (service, linked) in file.service.iter_mut().zip(&linked.service) {
        for (method, linked) in service.method.iter_mut().zip(&linked.method) {
            method.input_type.clone_from(&linked.input_type);
            method.output_type.clone_from(&linked.output_type);
        }
    }
    file
}

/// Normalises the fields, enums and reservations of the Protobuf messages in `all`, recursively,
/// without reordering the messages. `linked` holds the same messages with their type names
/// resolved.
fn normalize_messages(all: &mut [DescriptorProto], linked: &[DescriptorProto]) {
    for (message, linked) in all.iter_mut().zip(linked) {
        normalize_fields(&mut message.field, &linked.field);
        normalize_fields(&mut message.extension, &linked.extension);
        normalize_messages(&mut message.nested_type, &linked.nested_type);
        normalize_enums(&mut message.enum_type);
        message.reserved_range.sort_by_key(|range| range.start);
        message.reserved_name.sort();
        message.extension_range.sort_by_key(|range| range.start);
        // An entry that was written out becomes a `map<…>` again.
        if let (Some(options), Some(linked)) = (&mut message.options, &linked.options) {
            options.map_entry = linked.map_entry;
        }
    }
}

/// Puts Protobuf fields into canonical form. Fully qualified type names come from `linked`, the
/// same fields after name resolution. Float defaults are rounded as by `protoc`. The fields are
/// sorted by the message that they extend, if any, and then by number.
fn normalize_fields(all: &mut [FieldDescriptorProto], linked: &[FieldDescriptorProto]) {
    for (field, linked) in all.iter_mut().zip(linked) {
        field.type_name.clone_from(&linked.type_name);
        field.extendee.clone_from(&linked.extendee);
        // protoc rounds the default of a float.
        if let (Type::Float, Ok(default)) = (field.r#type(), field.default_value().parse::<f32>()) {
            field.default_value = Some(default.to_string().to_lowercase());
        }
    }
    all.sort_by(|a, b| (&a.extendee, a.number).cmp(&(&b.extendee, b.number)));
}

/// Sorts the values and reservations of each enum.
fn normalize_enums(all: &mut [EnumDescriptorProto]) {
    for one in all {
        // proto3 wants the zero first, also before negative numbers.
        one.value.sort_by(|a, b| {
            (a.number != Some(0), a.number, &a.name).cmp(&(b.number != Some(0), b.number, &b.name))
        });
        one.reserved_range.sort_by_key(|range| range.start);
        one.reserved_name.sort();
    }
}
