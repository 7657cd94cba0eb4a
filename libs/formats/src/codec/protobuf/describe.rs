//! Translates a Connect schema to the text of a Protobuf schema.

use std::fmt::Write;

use indexmap::{IndexMap, IndexSet};

use super::{
    DEBEZIUM_TIMES, ENUM, LOGICAL_TYPES, SCALAR_TYPE, TAG, UNION, WRAPPER, WRAPPERS, scrub_name,
};
use crate::codec::Options;
use crate::codec::fields::{require_element_schema, symbols};
use crate::{DataError, Logical, Schema, Type, java};

/// Translates a Connect schema to the text of a `.proto` file. A struct becomes the file's first
/// message. For a primitive schema, also returns the name of the wrapper message that holds the
/// value.
pub(in crate::codec) fn describe(
    schema: &Schema,
    mut options: Options,
) -> Result<(String, Option<&'static str>), DataError> {
    // Without the label a column's NULL would be read as 0.
    let is_captured = schema
        .name()
        .is_some_and(|name| name.ends_with(".Envelope") || name.ends_with(".Value"));
    options.optional_for_nullables |=
        is_captured && options.connect_meta_data && !options.wrapper_for_nullables;

    let mut describing = SchemaGenerator {
        options,
        imports: IndexSet::new(),
        unnamed: 0,
    };
    match schema.kind() {
        Type::Struct => describing.file(schema).map(|text| (text, None)),
        kind if kind.is_primitive() && schema.logical().is_none() => {
            Ok((wrappers_file(), wrapper(scalar(schema))))
        }
        _ => Err(DataError::new(format_args!(
            "a Protobuf record cannot be only a {}",
            schema.type_name()
        ))),
    }
}

/// The state of a translation from a Connect schema to a Protobuf schema.
struct SchemaGenerator {
    options: Options,
    imports: IndexSet<&'static str>,
    /// The count of unnamed structs and maps so far.
    unnamed: usize,
}

/// The fields and nested types of a message whose `.proto` text is being generated.
#[derive(Default)]
struct MessageBody {
    fields: String,
    /// The schema and the text of each nested type, by name.
    types: IndexMap<String, (Schema, String)>,
    /// The last number that was assigned to a field without a tag of its own.
    number: u32,
}

impl SchemaGenerator {
    /// Generates the text of a proto3 file, with its package and imports, for a struct schema.
    fn file(&mut self, schema: &Schema) -> Result<String, DataError> {
        let mut text = "syntax = \"proto3\";\n".to_owned();
        if let Some((package, _)) = schema.name().and_then(|name| name.rsplit_once('.')) {
            let parts = package
                .split('.')
                .map(|part| self.identifier(part))
                .collect::<Result<Vec<_>, _>>()?;
            let _ = writeln!(text, "package {};", parts.join("."));
        }

        let name = self.simple_name(schema)?;
        let message = self.message(
            &name,
            schema
                .fields()
                .iter()
                .map(|field| (field.name(), field.schema())),
        )?;
        text.extend(
            self.imports
                .iter()
                .map(|file| format!("import \"{file}\";\n")),
        );
        Ok(text + &message)
    }

    /// Generates the `.proto` definition of a message with these fields, including its nested
    /// types.
    fn message<'a>(
        &mut self,
        name: &str,
        fields: impl Iterator<Item = (&'a str, &'a Schema)>,
    ) -> Result<String, DataError> {
        let mut body = MessageBody::default();
        for (name, schema) in fields {
            match schema.name().and_then(|name| name.strip_prefix(UNION)) {
                Some(oneof) => self.oneof(&mut body, oneof, schema),
                None => self.field(&mut body, name, schema, false),
            }
            .map_err(|error| error.within(name))?;
        }
        let types: String = body.types.into_values().map(|(_, text)| text).collect();
        Ok(format!("message {name} {{\n{}{types}}}\n", body.fields))
    }

    /// Appends to `body` a Protobuf `oneof` declaration with one member for each field of `schema`.
    fn oneof(
        &mut self,
        body: &mut MessageBody,
        name: &str,
        schema: &Schema,
    ) -> Result<(), DataError> {
        let _ = writeln!(
            body.fields,
            "oneof {} {{",
            self.identifier(last_part(name))?
        );
        schema
            .fields()
            .iter()
            .try_for_each(|member| self.field(body, member.name(), member.schema(), true))?;
        body.fields.push_str("}\n");
        Ok(())
    }

    /// Appends a field's declaration to `body`. `is_member` says that it is inside a `oneof`.
    fn field(
        &mut self,
        body: &mut MessageBody,
        name: &str,
        schema: &Schema,
        is_member: bool,
    ) -> Result<(), DataError> {
        let name = self.identifier(name)?;
        let number = schema
            .parameter(TAG)
            .and_then(|tag| tag.parse().ok())
            .unwrap_or_else(|| {
                body.number += 1;
                body.number
            });
        let (label, element) = match schema.kind() {
            Type::Array => ("repeated ", require_element_schema(schema.value_schema())?),
            Type::Map => ("repeated ", schema),
            _ if self.options.optional_for_nullables && schema.is_optional() && !is_member => {
                ("optional ", schema)
            }
            _ => ("", schema),
        };

        if schema.kind() == Type::Array && matches!(element.kind(), Type::Array | Type::Map) {
            return Err(DataError::new(format_args!(
                "Protobuf has no ARRAY of {}",
                element.kind()
            )));
        }

        let kind = self.field_type(body, &name, element, is_member)?;
        let _ = writeln!(
            body.fields,
            "{label}{kind} {name} = {number}{};",
            field_meta(element, self.options)
        );
        Ok(())
    }

    /// Returns a field's Protobuf type name, adding any nested definition that it needs to `body`.
    /// `is_member` says that the field is inside a `oneof`.
    fn field_type(
        &mut self,
        body: &mut MessageBody,
        field: &str,
        schema: &Schema,
        is_member: bool,
    ) -> Result<String, DataError> {
        if let Some((_, name, file)) = LOGICAL_TYPES
            .iter()
            .find(|(logical, ..)| schema.logical() == Some(*logical))
        {
            self.imports.insert(file);
            return Ok((*name).to_owned());
        }

        if !schema.kind().is_primitive() || schema.parameter(ENUM).is_some() {
            return self.nested_type(body, field, schema);
        }

        let is_wrapped = self.options.wrapper_for_nullables
            && schema.is_optional()
            && (!is_member || schema.parameter(WRAPPER).is_some());
        if is_wrapped && let Some(wrapper) = wrapper(scalar(schema)) {
            self.imports.insert("google/protobuf/wrappers.proto");
            return Ok(wrapper.to_owned());
        }
        Ok(scalar(schema).to_owned())
    }

    /// Adds a nested Protobuf message or enum for `schema` to the message `body`, and returns the
    /// type's name. An existing definition with the same name and shape is reused.
    fn nested_type(
        &mut self,
        body: &mut MessageBody,
        field: &str,
        schema: &Schema,
    ) -> Result<String, DataError> {
        let simple = self.simple_name(schema)?;
        let (stem, suffix) = match schema.kind() {
            Type::Map if simple.contains('_') || simple.starts_with(char::is_lowercase) => {
                (upper_camel(&simple), "Entry")
            }
            Type::Map => (simple, "Entry"),
            _ if simple == field => (simple, "Message"),
            _ => (simple, ""),
        };
        let name = match body.types.get(&format!("{stem}{suffix}")) {
            Some((known, _)) if known.has_shape_of(schema) => return Ok(format!("{stem}{suffix}")),
            Some(_) => format!("{stem}{}{suffix}", body.types.len()),
            None => format!("{stem}{suffix}"),
        };
        let text = match schema.kind() {
            Type::Struct => self.message(
                &name,
                schema
                    .fields()
                    .iter()
                    .map(|field| (field.name(), field.schema())),
            )?,
            Type::Map => self.message(
                &name,
                [
                    ("key", require_element_schema(schema.key_schema())?),
                    ("value", require_element_schema(schema.value_schema())?),
                ]
                .into_iter(),
            )?,
            _ => {
                let values = symbols(schema, ENUM).map(|(symbol, number)| {
                    Ok(format!(
                        "{} = {};\n",
                        validate_identifier(symbol)?,
                        number.parse::<i32>().map_err(DataError::new)?
                    ))
                });
                format!(
                    "enum {name} {{\n{}}}\n",
                    values.collect::<Result<String, DataError>>()?
                )
            }
        };
        body.types.insert(name.clone(), (schema.clone(), text));
        Ok(name)
    }

    /// Returns the schema's name without its namespace, as a Protobuf identifier. An unnamed schema
    /// gets `ConnectDefault` and the next number.
    fn simple_name(&mut self, schema: &Schema) -> Result<String, DataError> {
        match schema.name().filter(|name| !name.is_empty()) {
            Some(name) => self.identifier(last_part(name)),
            None => {
                self.unnamed += 1;
                Ok(format!("ConnectDefault{}", self.unnamed))
            }
        }
    }

    /// Validates a name as a Protobuf identifier, first replacing invalid characters if
    /// `scrub.invalid.names` is on.
    fn identifier(&self, name: &str) -> Result<String, DataError> {
        validate_identifier(&scrub_name(name, self.options)).map(str::to_owned)
    }
}

/// Checks that a name is a plain identifier, since it is inserted into the schema's text.
fn validate_identifier(name: &str) -> Result<&str, DataError> {
    let is_plain = name
        .bytes()
        .all(|byte| byte.is_ascii_alphanumeric() || byte == b'_');
    if is_plain && name.starts_with(|first: char| !first.is_ascii_digit()) {
        Ok(name)
    } else {
        Err(DataError::new(format_args!(
            "{} is no name in Protobuf; see scrub.invalid.names",
            java::quoted(name)
        )))
    }
}

/// Returns the part of a name after its last dot.
fn last_part(name: &str) -> &str {
    name.rsplit('.').next().unwrap_or(name)
}

/// Converts `snake_case` to `UpperCamelCase`.
fn upper_camel(name: &str) -> String {
    let capitalized = |word: &str| {
        word.split_at_checked(1)
            .map(|(first, rest)| first.to_ascii_uppercase() + rest)
    };
    name.split('_').filter_map(capitalized).collect()
}

/// Returns the name of the Protobuf scalar type for a primitive schema.
fn scalar(schema: &Schema) -> &'static str {
    let among = |names: &[&'static str]| {
        names
            .iter()
            .copied()
            .find(|name| schema.parameter(SCALAR_TYPE) == Some(name))
    };

    match schema.kind() {
        Type::Int8 | Type::Int16 | Type::Int32 => among(&["sint32", "sfixed32"]).unwrap_or("int32"),
        Type::Int64 => among(&[
            "uint32", "fixed32", "uint64", "sint64", "fixed64", "sfixed64",
        ])
        .unwrap_or("int64"),
        Type::Float32 => "float",
        Type::Float64 => "double",
        Type::Boolean => "bool",
        Type::String => "string",
        _ => "bytes",
    }
}

/// Returns the name of the well-known wrapper message for a scalar type.
fn wrapper(scalar: &str) -> Option<&'static str> {
    let plain = scalar
        .replace("sfixed", "int")
        .replace("sint", "int")
        .replace("fixed", "uint");
    WRAPPERS
        .iter()
        .find(|(_, inside, _)| *inside == plain)
        .map(|(name, ..)| *name)
}

/// Generates the `.proto` text that defines the `google.protobuf` wrapper messages, such as
/// `Int32Value`.
fn wrappers_file() -> String {
    let messages = WRAPPERS.map(|(name, inside, _)| {
        format!("message {} {{ {inside} value = 1; }}\n", last_part(name))
    });
    format!(
        "syntax = \"proto3\";\npackage google.protobuf;\n{}",
        messages.concat()
    )
}

/// Returns the `.proto` text of the field option `confluent.field_meta`, or an empty string if none
/// is needed. The option carries details that Protobuf's types cannot express, such as a decimal's
/// scale.
fn field_meta(schema: &Schema, options: Options) -> String {
    let is_time = |name: &&str| {
        name.strip_prefix(DEBEZIUM_TIMES)
            .is_some_and(|suffix| validate_identifier(suffix).is_ok())
    };
    let parameters = match (schema.kind(), schema.logical()) {
        (Type::Int8, _) => vec![("connect.type", Some("int8".into()))],
        (Type::Int16, _) => vec![("connect.type", Some("int16".into()))],
        (_, Some(Logical::Decimal)) => {
            vec![
                (
                    "precision",
                    schema.precision().map(|precision| precision.to_string()),
                ),
                ("scale", schema.scale().map(|scale| scale.to_string())),
            ]
        }
        _ if options.connect_meta_data
            && let Some(name) = schema.name().filter(is_time) =>
        {
            vec![("connect.name", Some(name.into()))]
        }
        _ => return String::new(),
    };

    let entries = parameters
        .into_iter()
        .filter_map(|(key, value)| Some(format!("{{ key: \"{key}\", value: \"{}\" }}", value?)));
    format!(
        " [(confluent.field_meta) = {{ params: [{}] }}]",
        entries.collect::<Vec<_>>().join(", ")
    )
}
