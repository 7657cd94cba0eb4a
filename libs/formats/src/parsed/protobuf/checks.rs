//! The faults that the linker lets pass, and the sizes at which it would take too long.

use prost_reflect::prost_types::field_descriptor_proto::Label;
use prost_reflect::prost_types::{DescriptorProto, EnumDescriptorProto, FileDescriptorProto};
use prost_reflect::{FileDescriptor, Kind};

use crate::parsed::{MAX_NAME_BYTES, SchemaError};

/// The most messages, fields, enum values and methods of a file. The linker searches them linearly.
const MAX_DECLARATIONS: usize = 50_000;
/// The most ranges that one type reserves or leaves to extensions. Each field is checked against
/// each range.
const MAX_RANGES: usize = 1000;
/// The most parts of a package's name. Each type name is looked up in each enclosing package.
const MAX_PACKAGE_PARTS: usize = 32;

type CheckResult = Result<(), SchemaError>;

/// Checks a file's names, number ranges, map entries and number of declarations.
pub(super) fn check_before_linking(file: &FileDescriptorProto) -> CheckResult {
    if file.package().split('.').count() > MAX_PACKAGE_PARTS {
        return Err(SchemaError::new(
            "the package",
            format!("its name has more than {MAX_PACKAGE_PARTS} parts"),
        ));
    }

    let scope_bytes = check_name_length(0, file.package())?;
    let mut count = file.extension.len();
    for service in &file.service {
        check_name_length(scope_bytes, service.name())?;
        count += service.method.len();
    }

    check_types(&file.message_type, &file.enum_type, scope_bytes, &mut count)?;
    if count > MAX_DECLARATIONS {
        let message = format!(
            "the schema is too large: more than {MAX_DECLARATIONS} messages, fields and values"
        );
        return Err(SchemaError::new("", message));
    }
    Ok(())
}

/// Checks the name lengths, number ranges and map entries of messages and enums, recursively.
/// `scope_bytes` is the length of the enclosing scope's name. Adds the number of declarations to
/// `count`.
fn check_types(
    messages: &[DescriptorProto],
    enums: &[EnumDescriptorProto],
    scope_bytes: usize,
    count: &mut usize,
) -> CheckResult {
    for one in enums {
        check_name_length(scope_bytes, one.name())?;
        check_ranges(
            one.name(),
            one.reserved_range
                .iter()
                .map(|range| (range.start(), range.end())),
        )?;
        *count += one.value.len();
    }

    for message in messages {
        let reserved = message
            .reserved_range
            .iter()
            .map(|range| (range.start(), range.end()));
        let all = reserved.chain(
            message
                .extension_range
                .iter()
                .map(|range| (range.start(), range.end())),
        );
        check_ranges(
            message.name(),
            all.map(|(start, end)| (start, end.saturating_sub(1))),
        )?;

        check_map_entry(message)?;
        *count += 1 + message.field.len() + message.extension.len();
        check_types(
            &message.nested_type,
            &message.enum_type,
            check_name_length(scope_bytes, message.name())?,
            count,
        )?;
    }
    Ok(())
}

/// Returns the length in bytes of `name` once it is qualified by its enclosing scope, whose full
/// name is `scope_bytes` long. Fails if that exceeds `MAX_NAME_BYTES`.
fn check_name_length(scope_bytes: usize, name: &str) -> Result<usize, SchemaError> {
    let bytes = Some(scope_bytes + 1 + name.len()).filter(|bytes| *bytes <= MAX_NAME_BYTES);
    bytes.ok_or_else(|| {
        SchemaError::new(
            name,
            format!("the full name is longer than {MAX_NAME_BYTES} bytes"),
        )
    })
}

/// Refuses a Protobuf message or enum with overlapping, or too many, reserved and extension number
/// ranges. Linking such a schema could exhaust memory, since it stores an error for each range that
/// contains a field's number.
fn check_ranges(name: &str, inclusive: impl Iterator<Item = (i32, i32)>) -> CheckResult {
    let mut ranges: Vec<_> = inclusive.collect();
    ranges.sort_unstable();
    match ranges.windows(2).find(|pair| pair[1].0 <= pair[0].1) {
        Some(pair) => Err(SchemaError::new(
            name,
            format!("the number {} is reserved twice", pair[1].0),
        )),
        None if ranges.len() > MAX_RANGES => Err(SchemaError::new(
            name,
            format!("it reserves more than {MAX_RANGES} ranges"),
        )),
        None => Ok(()),
    }
}

/// Checks that a message marked as a map entry has only the fields 1 and 2, neither repeated.
fn check_map_entry(message: &DescriptorProto) -> CheckResult {
    let options = message
        .options
        .iter()
        .flat_map(|options| &options.uninterpreted_option);
    let is_entry = options
        .flat_map(|option| &option.name)
        .any(|part| part.name_part == "map_entry");
    let has = |number| {
        message
            .field
            .iter()
            .any(|field| field.number() == number && field.label() != Label::Repeated)
    };
    if is_entry && !(message.field.len() == 2 && has(1) && has(2)) {
        return Err(SchemaError::new(
            message.name(),
            "a map's entry must have the fields key = 1 and value = 2",
        ));
    }
    Ok(())
}

/// Checks the key type of every map field. Codecs need scalar keys, but a hand-written map entry
/// message could declare any type.
pub(super) fn check_map_keys(file: &FileDescriptor) -> CheckResult {
    for entry in file
        .parent_pool()
        .all_messages()
        .filter(|message| message.is_map_entry())
    {
        let key = entry.map_entry_key_field().kind();
        if matches!(
            key,
            Kind::Message(_) | Kind::Enum(_) | Kind::Bytes | Kind::Float | Kind::Double
        ) {
            return Err(SchemaError::new(
                entry.full_name(),
                "a map's key must be an integer, a bool or a string",
            ));
        }
    }
    Ok(())
}
