//! Prints a file in the layout of Confluent's registry.

use std::collections::{HashMap, HashSet};

use indexmap::IndexMap;
use prost_reflect::prost_types::field_descriptor_proto::{Label, Type};
use prost_reflect::prost_types::{
    DescriptorProto, EnumDescriptorProto, FieldDescriptorProto, FileDescriptorProto,
    ServiceDescriptorProto, UninterpretedOption,
};

use super::options::{self, quoted};
use crate::parsed::SchemaError;

const MAX_FIELD_NUMBER: i32 = (1 << 29) - 1;

/// The field numbers of `descriptor.proto` that make up the paths of source locations.
mod tag {
    pub(super) const FILE_MESSAGE: i32 = 4;
    pub(super) const FILE_ENUM: i32 = 5;
    pub(super) const FILE_SYNTAX: i32 = 12;
    pub(super) const NESTED_MESSAGE: i32 = 3;
    pub(super) const NESTED_ENUM: i32 = 4;
    pub(super) const EXTENSION_RANGE: i32 = 5;
    pub(super) const RESERVED: [i32; 2] = [9, 10];
    pub(super) const ENUM_RESERVED: [i32; 2] = [4, 5];
}

/// The variant of `.proto` text to print: canonical, normalised or without extensions.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Form {
    Canonical,
    Normalized,
    WithoutExtensions,
}

/// Returns the options of any declaration, as they were written.
macro_rules! written {
    ($declaration:expr) => {
        $declaration
            .options
            .as_ref()
            .map_or(&[][..], |options| &options.uninterpreted_option)
    };
}

type PrintResult<T = String> = Result<T, SchemaError>;

/// Formats a Protobuf file descriptor as `.proto` text in the given form.
pub(super) fn print(file: &FileDescriptorProto, form: Form) -> PrintResult {
    let mut starts: HashMap<&[i32], Vec<&[i32]>> = HashMap::new();
    let locations = file
        .source_code_info
        .iter()
        .flat_map(|source| &source.location);
    for location in locations.filter(|location| needs_location(&location.path)) {
        starts
            .entry(&location.path)
            .or_default()
            .extend(location.span.get(..2));
    }

    for starts in starts.values_mut() {
        starts.sort_unstable();
    }
    Printer {
        form,
        is_proto3: file.syntax() == "proto3",
        starts,
    }
    .file(file)
}

/// Tells whether printing a `.proto` file needs the `SourceCodeInfo` location with this `path`.
/// Only the locations of `syntax`, `reserved` and `extensions` statements are needed.
pub(super) fn needs_location(path: &[i32]) -> bool {
    let last_tag = path.iter().step_by(2).skip(1).next_back();
    path == [tag::FILE_SYNTAX] || last_tag.is_some_and(|tag| matches!(tag, 4 | 5 | 9 | 10))
}

/// Indents each line of `text` by two spaces.
pub(super) fn indented(text: &str) -> String {
    text.lines().flat_map(|line| ["  ", line, "\n"]).collect()
}

/// Formats a braced block of a `.proto` file, such as a message. `head` precedes the opening brace,
/// and the `sections` inside are indented and separated by blank lines.
fn block(head: &str, sections: &[String]) -> String {
    let sections: Vec<_> = sections
        .iter()
        .filter(|section| !section.is_empty())
        .map(|section| indented(section))
        .collect();
    format!(
        "{head} {{{}{}}}\n",
        if sections.is_empty() { "" } else { "\n" },
        sections.join("\n")
    )
}

/// Formats options in square brackets, or returns an empty string if there are none.
fn bracketed(options: &[String]) -> String {
    match options {
        [] => String::new(),
        [one] => format!(" [{one}]"),
        _ => format!(" [\n{}]", indented(&options.join(",\n"))),
    }
}

/// Formats an inclusive range of numbers as `5`, `5 to 9` or `5 to max`.
fn range(first: i32, last: i32, max: i32) -> String {
    match last {
        _ if last == first => first.to_string(),
        _ if last >= max => format!("{first} to max"),
        _ => format!("{first} to {last}"),
    }
}

/// Returns a field's type as `.proto` text: the name of its message or enum, or a scalar type such
/// as `int32`.
fn type_name(field: &FieldDescriptorProto) -> String {
    let scalar = || {
        field
            .r#type()
            .as_str_name()
            .trim_start_matches("TYPE_")
            .to_lowercase()
    };
    field.type_name.clone().unwrap_or_else(scalar)
}

/// A printer that turns a Protobuf file descriptor into `.proto` text.
struct Printer<'a> {
    form: Form,
    is_proto3: bool,
    /// The lines and columns at which declarations and statements begin, by their path.
    starts: HashMap<&'a [i32], Vec<&'a [i32]>>,
}

/// The message types declared directly in one `.proto` file or enclosing message, indexed by name.
struct Scope<'a> {
    path: Vec<i32>,
    messages: &'a [DescriptorProto],
    by_name: HashMap<&'a str, usize>,
}

impl<'a> Scope<'a> {
    /// Indexes by name the Protobuf messages declared directly in one file or message. `path`
    /// locates that parent, as in `SourceCodeInfo`. `tag` is the field number of the parent
    /// descriptor's `message_type` or `nested_type`.
    fn new(path: &[i32], tag: i32, messages: &'a [DescriptorProto]) -> Self {
        let by_name = messages
            .iter()
            .enumerate()
            .map(|(index, message)| (message.name(), index))
            .collect();
        Self {
            path: [path, &[tag]].concat(),
            messages,
            by_name,
        }
    }

    /// Finds the nested message type that Protobuf generates for a `map` or `group` field, and
    /// returns its index in this scope. Returns `None` for other fields.
    fn implicit_message_index(&self, field: &FieldDescriptorProto) -> Option<usize> {
        let index = *self.by_name.get(field.type_name().rsplit('.').next()?)?;
        let is_entry = self.messages[index]
            .options
            .as_ref()
            .is_some_and(|options| options.map_entry());
        let is_map = is_entry && field.label() == Label::Repeated;
        (is_map || field.r#type == Some(Type::Group.into())).then_some(index)
    }
}

impl Printer<'_> {
    /// Prints a whole file descriptor as `.proto` text.
    fn file(&self, file: &FileDescriptorProto) -> PrintResult {
        let mut text = String::new();
        let is_told =
            self.starts.contains_key(&[tag::FILE_SYNTAX][..]) || !file.syntax().is_empty();
        if self.is_proto3 || (is_told && self.form != Form::Normalized) {
            let syntax = if file.syntax().is_empty() {
                "proto2"
            } else {
                file.syntax()
            };
            text += &format!("syntax = {};\n", quoted(syntax.as_bytes()));
        }

        text.extend(
            file.package
                .iter()
                .map(|package| format!("package {package};\n")),
        );

        let scope = Scope::new(&[], tag::FILE_MESSAGE, &file.message_type);
        let sections = [
            self.imports(file),
            self.statements(written!(file))?,
            self.messages(&scope, file.extension.iter())?
                + &self.enums(&[tag::FILE_ENUM], &file.enum_type)?,
            self.extends(&file.extension, &scope)?,
            file.service
                .iter()
                .map(|service| self.service(service))
                .collect::<PrintResult>()?,
        ];
        text.extend(
            sections
                .iter()
                .filter(|section| !section.is_empty())
                .flat_map(|section| ["\n", section]),
        );
        Ok(text)
    }

    /// Formats the file's `import` statements, with the public ones last.
    fn imports(&self, file: &FileDescriptorProto) -> String {
        let public: HashSet<_> = file.public_dependency.iter().collect();
        let mut imports: Vec<_> = (0..)
            .zip(&file.dependency)
            .map(|(index, path)| (public.contains(&index), path))
            .collect();
        imports.sort_by_key(|&(is_public, path)| {
            (is_public, (self.form == Form::Normalized).then_some(path))
        });
        imports.dedup();

        let line = |(is_public, path): (bool, &String)| {
            format!(
                "import {}{};\n",
                if is_public { "public " } else { "" },
                quoted(path.as_bytes())
            )
        };
        imports.into_iter().map(line).collect()
    }

    /// Prints options as `option` statements.
    fn statements(&self, options: &[UninterpretedOption]) -> PrintResult {
        Ok(options::print_options(options, self.form)?
            .iter()
            .flat_map(|option| ["option ", option, ";\n"])
            .collect())
    }

    /// Prints the message types declared in `scope` as `.proto` text. Skips the types that are
    /// implied by a `map` or `group` field among `fields`, since the field's own declaration covers
    /// them.
    fn messages<'f>(
        &self,
        scope: &Scope<'_>,
        fields: impl Iterator<Item = &'f FieldDescriptorProto>,
    ) -> PrintResult {
        let printed: HashSet<usize> = fields
            .filter_map(|field| scope.implicit_message_index(field))
            .collect();
        let left = (0..scope.messages.len()).filter(|index| !printed.contains(index));
        left.map(|index| {
            self.message(
                &format!("message {}", scope.messages[index].name()),
                scope,
                index,
            )
        })
        .collect()
    }

    /// Prints a Protobuf message or group as `.proto` text. `index` is its position among the
    /// messages of `outer`. `head` is the text before its opening brace, such as `message Order`.
    fn message(&self, head: &str, outer: &Scope<'_>, index: usize) -> PrintResult {
        let message = &outer.messages[index];
        let path = [&outer.path[..], &[index as i32]].concat();
        let scope = Scope::new(&path, tag::NESTED_MESSAGE, &message.nested_type);
        let mut fields = String::new();
        let mut groups = String::new();
        let mut oneofs = IndexMap::<_, String>::new();

        for field in &message.field {
            let oneof = if field.proto3_optional() {
                None
            } else {
                field.oneof_index
            };
            let section = match oneof {
                Some(oneof) => oneofs.entry(oneof).or_default(),
                None if field.r#type() == Type::Group => &mut groups,
                None => &mut fields,
            };
            *section += &self.field(field, &scope, oneof.is_some())?;
        }

        let oneofs = oneofs.into_iter().map(|(index, fields)| {
            let oneof = message.oneof_decl.get(index as usize);
            let oneof = oneof.ok_or_else(|| {
                SchemaError::new(head, "a field is in a oneof that is not declared")
            })?;
            Ok(block(
                &format!("oneof {}", oneof.name()),
                &[self.statements(written!(oneof))?, fields],
            ))
        });
        let reserved = message.reserved_range.iter();
        let reserved = reserved.map(|numbers| {
            range(
                numbers.start(),
                numbers.end().saturating_sub(1),
                MAX_FIELD_NUMBER,
            )
        });

        let sections = [
            self.reserved(
                &path,
                tag::RESERVED,
                reserved.collect(),
                &message.reserved_name,
            ),
            self.statements(written!(message))?,
            fields,
            oneofs.collect::<PrintResult>()?,
            groups,
            self.extension_ranges(&path, message)?,
            self.extends(&message.extension, &scope)?,
            self.messages(&scope, message.field.iter().chain(&message.extension))?
                + &self.enums(
                    &[&path[..], &[tag::NESTED_ENUM]].concat(),
                    &message.enum_type,
                )?,
        ];
        Ok(block(head, &sections))
    }

    /// Formats a field's declaration as `.proto` text. `in_oneof` omits the `optional` label.
    fn field(
        &self,
        field: &FieldDescriptorProto,
        scope: &Scope<'_>,
        in_oneof: bool,
    ) -> PrintResult {
        let label = match field.label() {
            Label::Repeated => "repeated ",
            Label::Required => "required ",
            Label::Optional if in_oneof || (self.is_proto3 && !field.proto3_optional()) => "",
            Label::Optional => "optional ",
        };
        let number = field.number();
        let options = bracketed(&self.field_options(field)?);
        let kind = match scope
            .implicit_message_index(field)
            .map(|index| (index, &scope.messages[index]))
        {
            Some((index, group)) if field.r#type() == Type::Group => {
                return self.message(
                    &format!("{label}group {} = {number}{options}", group.name()),
                    scope,
                    index,
                );
            }
            Some((_, entry)) => {
                format!(
                    "map<{}>",
                    entry
                        .field
                        .iter()
                        .map(type_name)
                        .collect::<Vec<_>>()
                        .join(", ")
                )
            }
            None => format!("{label}{}", type_name(field)),
        };
        Ok(format!("{kind} {} = {number}{options};\n", field.name()))
    }

    /// Formats each of a field's options as `.proto` text, including `default` and `json_name`.
    fn field_options(&self, field: &FieldDescriptorProto) -> PrintResult<Vec<String>> {
        let mut options = options::print_options(written!(field), self.form)?;
        options.extend(
            field
                .default_value
                .iter()
                .map(|default| match field.r#type() {
                    Type::String => format!("default = {}", quoted(default.as_bytes())),
                    // A descriptor holds these with their escapes.
                    Type::Bytes => format!("default = \"{default}\""),
                    _ => format!("default = {default}"),
                }),
        );

        options.extend(
            field
                .json_name
                .iter()
                .map(|name| format!("json_name = {}", quoted(name.as_bytes()))),
        );

        if self.form == Form::Normalized {
            options.sort_by_key(|option| {
                option
                    .trim_start_matches('(')
                    .split([' ', ')'])
                    .next()
                    .map(str::to_owned)
            });
        }
        Ok(options)
    }

    /// Regroups `reserved` or `extensions` values as in the source text, so that `reserved 1, 2;`
    /// prints as one statement. Returns, for each statement, its line and column, the index of its
    /// first value, and its comma-separated values.
    fn group_by_statement(
        &self,
        path: &[i32],
        tag: i32,
        values: Vec<String>,
    ) -> Vec<(Option<&[i32]>, usize, String)> {
        let path = [path, &[tag]].concat();
        let statements = self.starts.get(&path[..]).map_or(&[][..], Vec::as_slice);
        let mut joined: Vec<(Option<&[i32]>, usize, String)> = Vec::new();
        for (index, value) in values.into_iter().enumerate() {
            let start = self
                .starts
                .get(&[&path[..], &[index as i32]].concat()[..])
                .and_then(|starts| starts.first());
            let before = start.map_or(0, |start| {
                statements.partition_point(|statement| statement <= start)
            });
            let statement = statements[..before].last().copied();
            match joined.last_mut() {
                Some((last, _, text)) if statement.is_some() && *last == statement => {
                    *text += &format!(", {value}");
                }
                _ => joined.push((statement, index, value)),
            }
        }
        joined
    }

    /// Formats the `reserved` statements of a Protobuf message or enum, grouped and ordered as in
    /// its source. The source positions are looked up by the descriptor `path` and by `tags`, the
    /// field numbers of `reserved_range` and `reserved_name`.
    fn reserved(
        &self,
        path: &[i32],
        tags: [i32; 2],
        ranges: Vec<String>,
        names: &[String],
    ) -> String {
        let mut statements = self.group_by_statement(path, tags[0], ranges);
        statements.extend(self.group_by_statement(
            path,
            tags[1],
            names.iter().map(|name| quoted(name.as_bytes())).collect(),
        ));
        statements.sort_by_key(|(start, ..)| *start);
        statements
            .iter()
            .flat_map(|(.., values)| ["reserved ", values, ";\n"])
            .collect()
    }

    /// Prints a message's `extensions` statements as `.proto` text.
    fn extension_ranges(&self, path: &[i32], message: &DescriptorProto) -> PrintResult {
        if self.form == Form::WithoutExtensions {
            return Ok(String::new());
        }

        let ranges = message.extension_range.iter().map(|numbers| {
            range(
                numbers.start(),
                numbers.end().saturating_sub(1),
                MAX_FIELD_NUMBER,
            )
        });
        let statement = |(_, first, values): (_, usize, String)| {
            let options =
                options::print_options(written!(message.extension_range[first]), self.form)?;
            Ok(format!("extensions {values}{};\n", bracketed(&options)))
        };
        self.group_by_statement(path, tag::EXTENSION_RANGE, ranges.collect())
            .into_iter()
            .map(statement)
            .collect()
    }

    /// Prints extension fields as `extend` blocks.
    fn extends(&self, fields: &[FieldDescriptorProto], scope: &Scope<'_>) -> PrintResult {
        if self.form == Form::WithoutExtensions {
            return Ok(Default::default());
        }

        let blocks = fields.chunk_by(|a, b| a.extendee == b.extendee);
        let extend = |fields: &[FieldDescriptorProto]| {
            let lines = fields
                .iter()
                .map(|field| self.field(field, scope, false))
                .collect::<PrintResult>()?;
            Ok(block(&format!("extend {}", fields[0].extendee()), &[lines]))
        };
        blocks.map(extend).collect()
    }

    /// Prints enum definitions as `.proto` text. `path` is the descriptor path of their list, for
    /// finding source locations.
    fn enums(&self, path: &[i32], all: &[EnumDescriptorProto]) -> PrintResult {
        let one = |(index, one): (i32, &EnumDescriptorProto)| {
            let ranges = one
                .reserved_range
                .iter()
                .map(|numbers| range(numbers.start(), numbers.end(), i32::MAX))
                .collect();
            let mut body = self.reserved(
                &[path, &[index]].concat(),
                tag::ENUM_RESERVED,
                ranges,
                &one.reserved_name,
            );
            body += &self.statements(written!(one))?;
            for value in &one.value {
                let options = bracketed(&options::print_options(written!(value), self.form)?);
                body += &format!("{} = {}{options};\n", value.name(), value.number());
            }
            Ok(block(&format!("enum {}", one.name()), &[body]))
        };
        (0..).zip(all).map(one).collect()
    }

    /// Prints a `service` definition with its `rpc` methods as `.proto` text.
    fn service(&self, service: &ServiceDescriptorProto) -> PrintResult {
        let mut methods = String::new();
        for method in &service.method {
            let stream = |is_stream| if is_stream { "stream " } else { "" };
            let input = stream(method.client_streaming());
            let output = stream(method.server_streaming());
            let name = method.name();
            let input_type = method.input_type();
            let output_type = method.output_type();
            let head = format!("rpc {name} ({input}{input_type}) returns ({output}{output_type})");
            let options = self.statements(written!(method))?;
            methods += if options.is_empty() {
                head
            } else {
                block(&head, &[options])
            }
            .trim_end();
            methods += ";\n";
        }

        Ok(block(
            &format!("service {}", service.name()),
            &[self.statements(written!(service))?, methods],
        ))
    }
}
