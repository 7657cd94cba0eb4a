//! Options as they are written, with values in Protobuf's text format.

use std::fmt::{self, Write};
use std::iter::Peekable;

use indexmap::IndexMap;
use prost_reflect::prost_types::{FileDescriptorProto, OneofOptions, UninterpretedOption};
use prost_reflect::{DynamicMessage, Value};

use super::print::{Form, indented};
use crate::parsed::SchemaError;

/// How deep the value of an option may be, counting the parts of its name.
const MAX_OPTION_DEPTH: usize = 32;

/// Prints each option of a declaration as `name = value`.
pub(super) fn print_options(
    options: &[UninterpretedOption],
    form: Form,
) -> Result<Vec<String>, SchemaError> {
    let mut named: Vec<(String, OptionValue)> = Vec::new();
    let mut by_parts: IndexMap<String, OptionValue> = IndexMap::new();
    for option in options {
        let Some(first) = option.name.first() else {
            continue;
        };
        if form == Form::WithoutExtensions
            && first.is_extension
            && !first.name_part.starts_with("confluent.")
        {
            continue;
        }

        let written = |open: char, close: char| {
            option.name.iter().map(move |part| {
                if part.is_extension {
                    format!("{open}{}{close}", part.name_part.trim_start_matches('.'))
                } else {
                    part.name_part.clone()
                }
            })
        };
        let name = written('(', ')').collect::<Vec<_>>().join(".");
        let value =
            value_of(option).map_err(|why| SchemaError::new(format!("option {name}"), why))?;

        if form == Form::Normalized && (option.name.len() > 1 || option.aggregate_value.is_some()) {
            // `(a).b = 1` is `(a) = { b: 1 }`.
            let parts = written('[', ']').skip(1).rev();
            let value = parts.fold(value, |value, key| {
                OptionValue::Map(IndexMap::from([(key, value)]))
            });
            let name = written('(', ')').next().unwrap_or_default();
            if option.name.len() == 1 && by_parts.contains_key(&name) {
                named.push((name, value));
            } else {
                insert_field(&mut by_parts, name, value, true);
            }
        } else {
            named.push((name, value));
        }
    }

    if form == Form::Normalized {
        named.splice(..0, by_parts);
        named.sort_by(|a, b| a.0.trim_start_matches('(').cmp(b.0.trim_start_matches('(')));
        named.iter_mut().for_each(|(_, value)| value.normalize());
    }

    Ok(named
        .iter()
        .map(|(name, value)| format!("{name} = {value}"))
        .collect())
}

/// The value of a Protobuf option: a scalar, a list, or a map of fields.
enum OptionValue {
    /// A scalar, as it is printed.
    Scalar(String),
    List(Vec<OptionValue>),
    Map(IndexMap<String, OptionValue>),
}

/// Parses the value of a Protobuf option: a scalar, or an aggregate in text format.
fn value_of(option: &UninterpretedOption) -> Result<OptionValue, &'static str> {
    let levels = MAX_OPTION_DEPTH
        .checked_sub(option.name.len())
        .ok_or(TOO_DEEP)?;
    if let Some(text) = &option.aggregate_value {
        return parse_fields(&mut Tokens(text).peekable(), None, levels);
    }

    let text = (option.string_value.as_deref().map(quoted))
        .or_else(|| option.identifier_value.clone())
        .or_else(|| option.positive_int_value.map(|number| number.to_string()))
        .or_else(|| option.negative_int_value.map(|number| number.to_string()))
        .or_else(|| {
            option
                .double_value
                .map(|number| format!("{number:?}").to_lowercase())
        });
    text.map(OptionValue::Scalar).ok_or("it has no value")
}

const TOO_DEEP: &str = "its value is too deep";
const BROKEN: &str = "its value is not of the form { name: value }";

/// Parses the fields of an aggregate option value up to the token `end`, or to the end of the input
/// for `None`. `levels` is the nesting depth still allowed.
fn parse_fields(
    tokens: &mut Peekable<Tokens<'_>>,
    end: Option<&str>,
    levels: usize,
) -> Result<OptionValue, &'static str> {
    let mut fields = IndexMap::new();
    loop {
        let key = match tokens.next() {
            token if token == end => return Ok(OptionValue::Map(fields)),
            Some("," | ";") => continue,
            Some("[") => format!(
                "[{}]",
                tokens.take_while(|token| *token != "]").collect::<String>()
            ),
            Some(name) if name.starts_with(|c: char| c.is_alphabetic() || c == '_') => {
                name.to_owned()
            }
            _ => return Err(BROKEN),
        };
        tokens.next_if_eq(&":");
        insert_field(&mut fields, key, parse_value(tokens, levels)?, false);
    }
}

/// Parses an option's value in Protobuf text format: a scalar, a list or a message. `levels` is the
/// nesting depth that is still allowed.
fn parse_value(
    tokens: &mut Peekable<Tokens<'_>>,
    levels: usize,
) -> Result<OptionValue, &'static str> {
    let levels = levels.checked_sub(1).ok_or(TOO_DEEP)?;
    let is_string = |token: &&str| token.starts_with(['"', '\'']);
    match tokens.next().ok_or(BROKEN)? {
        "{" => parse_fields(tokens, Some("}"), levels),
        "<" => parse_fields(tokens, Some(">"), levels),
        "[" => {
            let mut values = Vec::new();
            while tokens.next_if_eq(&"]").is_none() {
                values.push(parse_value(tokens, levels)?);
                tokens.next_if_eq(&",");
            }
            Ok(OptionValue::List(values))
        }
        "-" => Ok(OptionValue::Scalar(format!(
            "-{}",
            tokens.next().ok_or(BROKEN)?
        ))),
        first if is_string(&first) => {
            let mut bytes = unquoted(first);
            while let Some(next) = tokens.next_if(is_string) {
                bytes.extend(unquoted(next));
            }
            Ok(OptionValue::Scalar(quoted(&bytes)))
        }
        token if token.contains(PUNCTUATION) => Err(BROKEN),
        token => Ok(OptionValue::Scalar(token.to_owned())),
    }
}

/// Inserts a field into the value of a Protobuf option. If the key is already present, the old and
/// new values are combined into a list. With `merge`, two maps are merged instead.
fn insert_field(
    fields: &mut IndexMap<String, OptionValue>,
    key: String,
    value: OptionValue,
    merge: bool,
) {
    let Some(earlier) = fields.get_mut(&key) else {
        fields.insert(key, value);
        return;
    };
    match (earlier, value) {
        (OptionValue::Map(earlier), OptionValue::Map(more)) if merge => {
            for (key, value) in more {
                insert_field(earlier, key, value, merge);
            }
        }
        (OptionValue::List(earlier), OptionValue::List(more)) => earlier.extend(more),
        (OptionValue::List(earlier), value) => earlier.push(value),
        (earlier, value) => {
            let mut values = if let OptionValue::List(values) = value {
                values
            } else {
                vec![value]
            };
            values.insert(0, std::mem::replace(earlier, OptionValue::List(Vec::new())));
            *earlier = OptionValue::List(values);
        }
    }
}

impl OptionValue {
    /// Normalises the value recursively: sorts fields by name, drops those with empty lists, and
    /// unwraps lists of one element.
    fn normalize(&mut self) {
        match self {
            Self::Scalar(_) => {}
            Self::List(values) => {
                values.iter_mut().for_each(Self::normalize);
                if values.len() == 1 {
                    *self = values.remove(0);
                }
            }
            Self::Map(fields) => {
                fields.retain(|_, value| !matches!(value, Self::List(values) if values.is_empty()));
                fields.sort_keys();
                fields.values_mut().for_each(Self::normalize);
            }
        }
    }
}

impl fmt::Display for OptionValue {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let lines = |lines: Vec<String>| indented(&lines.join(",\n"));
        match self {
            Self::Scalar(text) => f.write_str(text),
            Self::List(values) => write!(
                f,
                "[\n{}]",
                lines(values.iter().map(Self::to_string).collect())
            ),
            Self::Map(fields) => {
                let fields = fields.iter().map(|(key, value)| format!("{key}: {value}"));
                write!(f, "{{\n{}}}", lines(fields.collect()))
            }
        }
    }
}

const PUNCTUATION: [char; 9] = ['{', '}', '<', '>', '[', ']', ':', ',', ';'];

/// An iterator over the tokens of an option value in Protobuf's text format.
struct Tokens<'a>(&'a str);

impl<'a> Iterator for Tokens<'a> {
    type Item = &'a str;

    fn next(&mut self) -> Option<&'a str> {
        let text = self.0.trim_start();
        let first = text.chars().next()?;
        let end = if first == '"' || first == '\'' {
            let mut escaped = true;
            let end = text.find(|c| {
                let ends = !escaped && c == first;
                escaped = !escaped && c == '\\';
                ends
            });
            end.map_or(text.len(), |end| end + 1)
        } else if PUNCTUATION.contains(&first) {
            1
        } else {
            text.find(|c: char| c.is_whitespace() || PUNCTUATION.contains(&c))
                .unwrap_or(text.len())
        };
        let token;
        (token, self.0) = text.split_at(end);
        Some(token)
    }
}

/// The letters after a backslash, and the bytes that they stand for.
const ESCAPES: [(u8, u8); 10] = [
    (b'a', 7),
    (b'b', 8),
    (b'f', 12),
    (b'n', b'\n'),
    (b'r', b'\r'),
    (b't', b'\t'),
    (b'v', 11),
    (b'\\', b'\\'),
    (b'\'', b'\''),
    (b'"', b'"'),
];

/// Formats bytes as a Protobuf string literal, with quotes and escapes.
pub(super) fn quoted(bytes: &[u8]) -> String {
    let mut text = String::from('"');
    for chunk in bytes.utf8_chunks() {
        for c in chunk.valid().chars() {
            match ESCAPES.iter().find(|(_, byte)| char::from(*byte) == c) {
                Some((letter, _)) => text.extend(['\\', char::from(*letter)]),
                None if c.is_ascii_control() => _ = write!(text, "\\{:03o}", u32::from(c)),
                None => text.push(c),
            }
        }
        for byte in chunk.invalid() {
            _ = write!(text, "\\{byte:03o}");
        }
    }
    text + "\""
}

/// Decodes a quoted string that protox or prost-reflect wrote.
fn unquoted(token: &str) -> Vec<u8> {
    let inner = token.as_bytes().get(1..token.len() - 1).unwrap_or_default();
    let mut rest = inner.iter().copied().peekable();
    let mut bytes = Vec::new();
    while let Some(byte) = rest.next() {
        bytes.push(match if byte == b'\\' { rest.next() } else { None } {
            None => byte,
            Some(b'x') => {
                let digits = (0..2)
                    .map_while(|_| char::from(rest.next_if(u8::is_ascii_hexdigit)?).to_digit(16));
                digits.fold(0, |number, digit| number * 16 + digit as u8)
            }
            Some(first @ b'0'..=b'7') => {
                let more =
                    (0..2).map_while(|_| rest.next_if(|digit| (b'0'..=b'7').contains(digit)));
                more.fold(first - b'0', |number, digit| {
                    number.wrapping_mul(8) + (digit - b'0')
                })
            }
            Some(letter) => ESCAPES
                .iter()
                .find(|escape| escape.0 == letter)
                .map_or(letter, |escape| escape.1),
        });
    }
    bytes
}

/// Lets `change` edit the options of each declaration in a Protobuf file's descriptor, and returns
/// the edited descriptor. `change` gets the options already resolved to fields, and the options
/// still in their source form.
pub(super) fn rewrite_options(
    mut file: DynamicMessage,
    change: &mut impl FnMut(&mut DynamicMessage, &mut Vec<UninterpretedOption>),
) -> Result<FileDescriptorProto, SchemaError> {
    const WRITTEN: &str = "uninterpreted_option";
    let mut declarations = vec![&mut file];
    while let Some(declaration) = declarations.pop() {
        for (field, value) in declaration.fields_mut() {
            match value {
                Value::List(list) => {
                    declarations.extend(list.iter_mut().filter_map(Value::as_message_mut));
                }
                Value::Message(options) if field.name() == "options" => {
                    let written = options.take_field_by_name(WRITTEN);
                    let written = written.iter().filter_map(Value::as_list).flatten();
                    let mut written = written
                        .filter_map(|option| option.as_message()?.transcode_to().ok())
                        .collect();
                    change(options, &mut written);

                    // All kinds of options keep the written ones under the same number.
                    let encoded = OneofOptions {
                        uninterpreted_option: written,
                    };
                    options
                        .transcode_from(&encoded)
                        .map_err(|error| SchemaError::new("", error.to_string()))?;
                }
                _ => {}
            }
        }
    }
    file.transcode_to()
        .map_err(|error| SchemaError::new("", error.to_string()))
}
