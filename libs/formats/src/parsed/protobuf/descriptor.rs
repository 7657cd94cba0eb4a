//! Turns an encoded descriptor, as the clients for Python, Node and .NET send it, into text.

use ottla_base::tree::IntoTree as _;
use prost_reflect::prost::Message;
use prost_reflect::prost_types::uninterpreted_option::NamePart;
use prost_reflect::prost_types::{
    DescriptorProto, FieldDescriptorProto, FileDescriptorProto, UninterpretedOption,
};
use prost_reflect::{DescriptorPool, DynamicMessage, Kind, ReflectMessage, Value};

use super::link::Linker;
use super::print::{Form, print};
use super::{built_in, options};
use crate::parsed::{ParsedSchema, SchemaError};

/// Converts an encoded `FileDescriptorProto` to `.proto` text. Custom options are kept only if an
/// import declares them.
pub(super) fn to_text(
    bytes: &[u8],
    references: &[(String, ParsedSchema)],
) -> Result<String, SchemaError> {
    // The imports declare the custom options. Others are lost, as they are in Confluent's registry.
    let mut linker = Linker::new(references);
    let imports = FileDescriptorProto::decode(bytes)
        .map_err(|error| undecodable_error(&error))?
        .dependency;
    for path in imports
        .iter()
        .map(String::as_str)
        .chain([built_in::DESCRIPTOR])
    {
        linker.import(path)?;
    }
    to_text_with(bytes, &linker.pool)
}

/// Converts an encoded `FileDescriptorProto` to `.proto` text. Custom options are decoded with
/// their declarations in `pool`.
pub(super) fn to_text_with(bytes: &[u8], pool: &DescriptorPool) -> Result<String, SchemaError> {
    let of_files = pool.get_message_by_name("google.protobuf.FileDescriptorProto");
    let of_files =
        of_files.ok_or_else(|| undecodable_error(&"a reference hides descriptor.proto"))?;
    let file =
        DynamicMessage::decode(of_files, bytes).map_err(|error| undecodable_error(&error))?;
    let mut file = with_uninterpreted_options(file)?;
    if file.syntax() == "editions" {
        return Err(SchemaError::new("the descriptor", super::NO_EDITIONS));
    }

    file.source_code_info = None;
    file.package.take_if(|package| package.is_empty());
    drop_usual_json_names(&mut file.extension, &mut file.message_type);
    print(&file, Form::Canonical)
}

/// Returns the error for a descriptor that cannot be decoded.
fn undecodable_error(error: &dyn std::fmt::Display) -> SchemaError {
    SchemaError::new(
        "",
        format!("the schema is neither a .proto file nor a descriptor in base64: {error}"),
    )
}

/// Converts a compiled file descriptor to the form that parsing `.proto` text gives, in which every
/// option is an `uninterpreted_option` entry.
pub(super) fn with_uninterpreted_options(
    file: DynamicMessage,
) -> Result<FileDescriptorProto, SchemaError> {
    options::rewrite_options(file, &mut |options, written| {
        for (field, value) in options.fields() {
            write_option(written, field.name(), false, &field.kind(), value);
        }

        for (extension, value) in options.extensions() {
            write_option(
                written,
                extension.full_name(),
                true,
                &extension.kind(),
                value,
            );
        }
        options.clear();
    })
}

/// Appends a Protobuf option to `written` as an `UninterpretedOption`, the raw form that a `.proto`
/// parser produces. A list gives one entry for each element, and a map is skipped.
fn write_option(
    written: &mut Vec<UninterpretedOption>,
    name: &str,
    is_extension: bool,
    kind: &Kind,
    value: &Value,
) {
    let name_part = name.to_owned();
    let mut option = UninterpretedOption {
        name: vec![NamePart {
            name_part,
            is_extension,
        }],
        ..Default::default()
    };

    match value {
        Value::List(values) => {
            return values
                .iter()
                .for_each(|value| write_option(written, name, is_extension, kind, value));
        }
        Value::Map(_) => return,
        Value::Bool(value) => option.identifier_value = Some(value.to_string()),
        Value::I32(value) => option.negative_int_value = Some((*value).into()),
        Value::I64(value) => option.negative_int_value = Some(*value),
        Value::U32(value) => option.positive_int_value = Some((*value).into()),
        Value::U64(value) => option.positive_int_value = Some(*value),
        Value::F32(value) => option.double_value = value.to_string().parse().ok(),
        Value::F64(value) => option.double_value = Some(*value),
        Value::String(value) => option.string_value = Some(value.clone().into_bytes()),
        Value::Bytes(value) => option.string_value = Some(value.to_vec()),
        Value::Message(value) => option.aggregate_value = Some(text_format(value)),
        Value::EnumNumber(number) => {
            match kind.as_enum().and_then(|kind| kind.get_value(*number)) {
                Some(value) => option.identifier_value = Some(value.name().to_owned()),
                None => return,
            }
        }
    }
    written.push(option);
}

/// Prints a message in Protobuf's text format with sorted maps, since the order of `prost_reflect`
/// differs from run to run.
fn text_format(message: &DynamicMessage) -> String {
    let braced = |inner: &DynamicMessage| format!("{{{}}}", text_format(inner));
    let mut texts = Vec::new();
    let mut plain = DynamicMessage::new(message.descriptor());
    for (field, value) in message.fields() {
        let list = |texts: Vec<String>| format!("[{}]", texts.join(","));
        let kind = field.kind();
        let message_type = if field.is_group() {
            None
        } else {
            kind.as_message()
        };
        let text = match (value, message_type) {
            (Value::Message(inner), Some(_)) => braced(inner),
            (Value::List(all), Some(_)) => list(
                all.iter()
                    .filter_map(Value::as_message)
                    .map(braced)
                    .collect(),
            ),
            (Value::Map(map), Some(of_entries)) => {
                let entries = map.iter().into_map().into_iter().map(|(key, value)| {
                    let mut entry = DynamicMessage::new(of_entries.clone());
                    entry.set_field_by_number(1, key.clone().into());
                    entry.set_field_by_number(2, value.clone());
                    braced(&entry)
                });
                list(entries.collect())
            }
            _ => {
                plain.set_field(&field, value.clone());
                continue;
            }
        };
        texts.extend([plain.to_text_format(), format!("{}:{text}", field.name())]);
        plain.clear();
    }

    for (extension, value) in message.extensions() {
        plain.set_extension(&extension, value.clone());
    }
    texts.push(plain.to_text_format());
    texts.join(" ")
}

/// Removes the default JSON names, which protoc gives every field even if its author wrote none.
pub(super) fn drop_usual_json_names(
    fields: &mut [FieldDescriptorProto],
    messages: &mut [DescriptorProto],
) {
    for field in fields {
        let usual = super::camel_case(field.name());
        field.json_name.take_if(|name| *name == usual);
    }
    for message in messages {
        drop_usual_json_names(&mut message.field, &mut message.nested_type);
        drop_usual_json_names(&mut message.extension, &mut []);
    }
}
