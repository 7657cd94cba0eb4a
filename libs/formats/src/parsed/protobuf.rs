//! Protobuf schemas, from the text of a `.proto` file or from a descriptor in base64.
//!
//! protox parses the text, and keeps names and options as they were written. That form is printed.
//! prost-reflect links it with its imports, and that form is compared.

mod built_in;
mod checks;
mod compare;
mod descriptor;
mod link;
mod maps;
mod normalize;
mod options;
mod print;
mod similar_names;
#[cfg(test)]
mod tests;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use prost_reflect::prost::Message;
use prost_reflect::prost_types::FileDescriptorProto;
use prost_reflect::{DynamicMessage, FileDescriptor, ReflectMessage};

pub(super) use self::compare::compare;
use self::print::Form;
pub(crate) use self::similar_names::has_presence;
use super::{Origin, ParsedSchema, SchemaError};

/// Confluent's name for the top-level file, which no other file imports.
const FILE_NAME: &str = "default";
const NO_EDITIONS: &str = "editions are not supported: use syntax = \"proto3\" or \"proto2\"";

/// A parsed `.proto` file, both as it was written and with its imports and type names resolved.
pub(super) struct ProtobufSchema {
    /// The file as it was written, with the source locations of its declarations.
    written: FileDescriptorProto,
    pub(super) linked: FileDescriptor,
    /// Whether the file uses an undeclared option. If so, `linked` has no custom options.
    has_undeclared_options: bool,
    name: Option<String>,
    /// The text of a descriptor with the options that it declares itself, if it declares any.
    pub(super) with_own_options: Option<String>,
}

/// Parses a Protobuf schema, given as `.proto` text or a base64 descriptor, and resolves its
/// imports from `references`. Returns the schema and its canonical text.
pub(super) fn parse(
    text: &str,
    references: &[(String, ParsedSchema)],
    origin: Origin,
) -> Result<(ProtobufSchema, String), SchemaError> {
    let encoded = BASE64_STANDARD.decode(text.trim()).ok();
    let mut written = match &encoded {
        Some(bytes) => {
            parse_text(&descriptor::to_text(bytes, references)?).map_err(|error| SchemaError {
                place: "the descriptor".to_owned(),
                ..error
            })?
        }
        None => parse_text(text)?,
    };
    maps::restore_map_fields(&mut written.message_type);

    // Printing checks the depth of options, which linking would follow without a limit.
    let canonical = print::print(&written, Form::Canonical)?;
    let (linked, has_undeclared_options) = link::link(&written, references, origin)?;
    if let Some(source) = &mut written.source_code_info {
        source
            .location
            .retain(|location| print::needs_location(&location.path));
        source.location.shrink_to_fit();
    }

    let name = linked
        .messages()
        .next()
        .map(|message| message.full_name().to_owned());
    let name = name.or_else(|| Some(linked.enums().next()?.full_name().to_owned()));
    let pool = linked.parent_pool();
    let declares_extensions = || {
        pool.all_extensions()
            .any(|extension| extension.parent_file() == linked)
    };
    let with_own_options = match encoded {
        Some(bytes) if declares_extensions() => descriptor::to_text_with(&bytes, pool).ok(),
        _ => None,
    };
    Ok((
        ProtobufSchema {
            written,
            linked,
            has_undeclared_options,
            name,
            with_own_options,
        },
        canonical,
    ))
}

/// Parses `.proto` source text into a file descriptor. The error gives the line and column, if
/// known.
fn parse_text(text: &str) -> Result<FileDescriptorProto, SchemaError> {
    protox::file::File::from_source(FILE_NAME, text)
        .map(Into::into)
        .map_err(|error| {
            // protox gives the location only in this form: `file:line:column: message`.
            let told = format!("{error:?}");
            let mut numbers = told
                .split(':')
                .skip(1)
                .map_while(|number| number.parse::<usize>().ok());
            let place = numbers.next().zip(numbers.next());
            let rest = place.and_then(|(line, column)| {
                text.lines()
                    .nth(line.checked_sub(1)?)?
                    .get(column.checked_sub(1)?..)
            });
            let place = place
                .map(|(line, column)| format!("line {line}, column {column}"))
                .unwrap_or_default();
            match rest.and_then(|rest| rest.split([' ', '\t', '=']).next()) {
                Some("edition") => SchemaError::new(place, NO_EDITIONS),
                _ => SchemaError::new(place, error.to_string()),
            }
        })
}

/// Converts a name such as `paid_at` to `paidAt`.
fn camel_case(name: &str) -> String {
    let mut words = name.split('_');
    let mut joined = words.next().unwrap_or_default().to_owned();
    for mut letters in words.map(str::chars) {
        joined.extend(
            letters
                .next()
                .map(|first| first.to_ascii_uppercase())
                .into_iter()
                .chain(letters),
        );
    }
    joined
}

impl ProtobufSchema {
    /// Returns the full name of the first message, or else of the first enum.
    pub(super) fn name(&self) -> Option<&str> {
        self.name.as_deref()
    }

    /// Returns the schema's `.proto` text in normalised form, or `None` if it cannot be printed
    /// that way.
    pub(super) fn normalized(&self) -> Option<String> {
        // Linked options have types, and so one spelling for each name and each value.
        let file = if self.has_undeclared_options {
            self.written.clone()
        } else {
            FileDescriptorProto {
                dependency: self.written.dependency.clone(),
                public_dependency: self.written.public_dependency.clone(),
                ..descriptor::with_uninterpreted_options(self.descriptor()?).ok()?
            }
        };
        let file = normalize::normalize(file, self.linked.file_descriptor_proto());
        print::print(&file, Form::Normalized).ok()
    }

    /// Returns the schema as `.proto` text without its extensions and extension ranges, or `None`
    /// if it cannot be printed.
    pub(super) fn without_extensions(&self) -> Option<String> {
        print::print(&self.written, Form::WithoutExtensions).ok()
    }

    /// Returns the file's descriptor in base64.
    pub(super) fn serialized(&self) -> Option<String> {
        Some(BASE64_STANDARD.encode(self.descriptor()?.encode_to_vec()))
    }

    /// Returns the schema's `FileDescriptorProto`, as `protoc` would compile it.
    fn descriptor(&self) -> Option<DynamicMessage> {
        let built_in = self.written.descriptor();
        let of_files = self
            .linked
            .parent_pool()
            .get_message_by_name(built_in.full_name())
            .unwrap_or(built_in);
        let mut file = DynamicMessage::decode(of_files, &*self.linked.encode_to_vec()).ok()?;
        similar_names::undo_make_linkable(&mut file, &self.written);
        Some(file)
    }
}
