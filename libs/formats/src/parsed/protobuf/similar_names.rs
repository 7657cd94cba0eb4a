//! Fields with similar names, which protoc accepts and the linker refuses.
//!
//! The linker gets a changed file, and clients get the file as it was written.

use std::collections::{HashMap, HashSet};

use prost_reflect::prost_types::{
    DescriptorProto, EnumDescriptorProto, FieldDescriptorProto, FileDescriptorProto,
};
use prost_reflect::{DynamicMessage, FieldDescriptor, Value};

use super::camel_case;

/// Rewrites a Protobuf file so that `prost_reflect` accepts similar field names, such as `username`
/// and `user_name`, as `protoc` does. The library allows them only in proto2, so an affected proto3
/// file is relabelled as proto2. Each field then records in `proto3_optional` whether it was
/// declared `optional`.
pub(super) fn make_linkable(file: &mut FileDescriptorProto) {
    if file.syntax() != "proto3" {
        return each_message(&mut file.message_type, &mut separate_json_names);
    }

    let begin_at_zero = |enums: &[EnumDescriptorProto]| {
        enums
            .iter()
            .filter_map(|one| one.value.first())
            .all(|first| first.number() == 0)
    };

    // The linker's only other rule for proto3 must not be lost.
    let mut has_similar = false;
    let mut is_valid = begin_at_zero(&file.enum_type);
    each_message(&mut file.message_type, &mut |message| {
        separate_oneof_names(message);
        let options = message
            .options
            .iter()
            .flat_map(|options| &options.uninterpreted_option);
        let mut enabled = options
            .filter(|option| option.identifier_value() == "true")
            .flat_map(|option| &option.name);
        if enabled.any(|part| part.name_part == "deprecated_legacy_json_field_conflicts") {
            separate_json_names(message);
        }

        let names = message
            .field
            .iter()
            .map(|field| field.name().replace('_', "").to_ascii_lowercase());
        has_similar |= names.collect::<HashSet<_>>().len() < message.field.len();
        is_valid &= begin_at_zero(&message.enum_type);
    });

    if has_similar && is_valid {
        file.syntax = None;
        each_message(&mut file.message_type, &mut |message| {
            for field in &mut message.field {
                field.proto3_optional = Some(field.proto3_optional());
            }
        });
    }
}

/// Tells whether a Protobuf field distinguishes being absent from having its default value. Use
/// this instead of `FieldDescriptor::supports_presence`. That is wrong for a proto3 file which had
/// to be compiled as proto2 because its field names are too similar.
pub(crate) fn has_presence(field: &FieldDescriptor) -> bool {
    field.supports_presence()
        && (!has_implicit_presence_marker(field)
            || field.containing_oneof().is_some()
            || field.kind().as_message().is_some())
}

/// Tells whether a field was declared in proto3 without `optional`, in a file since switched to
/// proto2 to permit similar field names. The switch marks such fields with `proto3_optional =
/// false`.
pub(super) fn has_implicit_presence_marker(field: &FieldDescriptor) -> bool {
    field.field_descriptor_proto().proto3_optional == Some(false)
}

/// Undoes the temporary edits that [`make_linkable`] made so that the Protobuf linker would accept
/// similar field names. Restores the syntax, JSON names and `proto3_optional` flags of the
/// descriptor `file` from the original, `written`.
pub(super) fn undo_make_linkable(file: &mut DynamicMessage, written: &FileDescriptorProto) {
    if let Some(syntax) = &written.syntax {
        _ = file.try_set_field_by_name("syntax", Value::String(syntax.clone()));
    }

    let mut messages: Vec<_> = declarations(file, "message_type")
        .zip(&written.message_type)
        .collect();
    while let Some((message, written)) = messages.pop() {
        for (field, written) in declarations(message, "field").zip(&written.field) {
            _ = field.try_set_field_by_name("json_name", Value::String(json_name(written)));
            if !written.proto3_optional() {
                field.clear_field_by_name("proto3_optional");
            }
        }
        messages.extend(declarations(message, "nested_type").zip(&written.nested_type));
    }
}

/// Resolves clashes between the JSON names of a message's fields, by using each clashing field's
/// declared name instead. Such clashes are legal in proto2, as with `a_b` and `aB`.
fn separate_json_names(message: &mut DescriptorProto) {
    let mut counts: HashMap<String, usize> = HashMap::new();
    for field in &message.field {
        *counts.entry(json_name(field)).or_default() += 1;
    }

    for field in message
        .field
        .iter_mut()
        .filter(|field| counts[&json_name(field)] > 1)
    {
        field.json_name.clone_from(&field.name);
    }
}

/// Resolves name clashes between fields and the hidden oneofs that proto3 generates for `optional`
/// fields. As in `protoc`, a clashing oneof `_id` becomes `X_id`.
fn separate_oneof_names(message: &mut DescriptorProto) {
    let mut taken: HashSet<_> = message
        .field
        .iter()
        .map(|field| field.name().to_owned())
        .collect();
    for field in message.field.iter().filter(|field| field.proto3_optional()) {
        let Some(oneof) = message.oneof_decl.get_mut(field.oneof_index() as usize) else {
            continue;
        };
        let mut names = ["", "X", "XX"]
            .into_iter()
            .map(|prefix| format!("{prefix}{}", oneof.name()));
        if let Some(free) = names.find(|name| taken.insert(name.clone())) {
            oneof.name = Some(free);
        }
    }
}

/// Returns a Protobuf field's name in JSON: its explicit `json_name`, or else its name in camel
/// case.
fn json_name(field: &FieldDescriptorProto) -> String {
    field
        .json_name
        .clone()
        .unwrap_or_else(|| camel_case(field.name()))
}

/// Calls `visit` on each Protobuf message type, and recursively on those nested in it.
fn each_message(messages: &mut [DescriptorProto], visit: &mut impl FnMut(&mut DescriptorProto)) {
    for message in messages {
        visit(message);
        each_message(&mut message.nested_type, visit);
    }
}

/// Iterates over one kind of declaration in the Protobuf descriptor `parent`, such as a message's
/// fields. `name` is the descriptor's field that lists them.
fn declarations<'a>(
    parent: &'a mut DynamicMessage,
    name: &str,
) -> impl Iterator<Item = &'a mut DynamicMessage> {
    let list = parent
        .get_field_by_name_mut(name)
        .and_then(Value::as_list_mut);
    list.into_iter().flatten().filter_map(Value::as_message_mut)
}
