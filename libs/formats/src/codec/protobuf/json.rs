//! Protobuf's JSON mapping, which console tools read and print.

use std::io;

use prost_reflect::prost::Message;
use prost_reflect::prost_types::Any;
use prost_reflect::{
    DescriptorPool, DynamicMessage, FileDescriptor, MessageDescriptor, ReflectMessage,
    SerializeOptions, Value,
};
use serde_json::ser::Formatter;

use super::parse;
use crate::budget::Budget;
use crate::codec::check_depth;
use crate::json::Json;
use crate::parsed::has_presence;
use crate::{DataError, java};

/// Appended to the URL of an `Any` of an unknown type, so that the library prints its bytes. It
/// begins with a noncharacter, and is not printed.
const AS_BYTES: &str = "\u{ffff}/google.protobuf.BytesValue";

/// Prints a payload as Confluent's consumer does: on one line, including fields with default
/// values.
pub(in crate::codec) fn to_json(
    message: &MessageDescriptor,
    payload: &[u8],
) -> Result<String, DataError> {
    let format = BoundedFormatter {
        depth: 0,
        budget: Budget::new(payload.len()),
    };
    let mut serializer = serde_json::Serializer::with_formatter(Vec::new(), format);
    let options = SerializeOptions::new().skip_default_fields(false);
    let mut parsed = parse(message, payload)?;
    let mut preparation = MessagePreparer {
        pool: message.parent_pool().clone(),
        budget: Budget::new(payload.len()),
    };
    preparation.prepare_message(&mut parsed, 0)?;

    if let Some(extended) = preparation
        .pool
        .get_message_by_name(message.full_name())
        .filter(|descriptor| descriptor != message)
    {
        parsed = parse(&extended, &parsed.encode_to_vec())?;
    }

    parsed
        .serialize_with_options(&mut serializer, &options)
        .map_err(DataError::new)?;
    String::from_utf8(serializer.into_inner()).map_err(DataError::new)
}

/// Encodes JSON as a binary Protobuf message of the type `message`, appending to `out`. Fails if
/// the JSON does not fit or lacks a required field.
pub(in crate::codec) fn from_json(
    message: &MessageDescriptor,
    json: &Json,
    out: &mut Vec<u8>,
) -> Result<(), DataError> {
    let invalid = |error| {
        DataError::new(format_args!(
            "the JSON is not a {}: {error}",
            message.full_name()
        ))
    };
    let parsed =
        DynamicMessage::deserialize(message.clone(), with_whole_numbers(json)).map_err(invalid)?;
    if let Some(field) = missing_field(&parsed) {
        return Err(DataError::new(format_args!(
            "the required field {field} is missing"
        )));
    }
    parsed.encode(out).map_err(DataError::new)
}

/// Converts JSON for the library. Large whole numbers such as `9007199254740993.0` become integers,
/// since parsing them as doubles would round them.
fn with_whole_numbers(json: &Json) -> serde_json::Value {
    const EXACT_MAX: u64 = 1 << 53;
    match json {
        Json::Array(items) => items.iter().map(with_whole_numbers).collect(),
        Json::Object(fields) => fields
            .iter()
            .map(|(name, value)| (name.clone(), with_whole_numbers(value)))
            .collect(),
        Json::Number(number)
            if !number.is_integer() && number.to_f64().abs() >= EXACT_MAX as f64 =>
        {
            let integer = number
                .to_decimal()
                .as_ref()
                .and_then(crate::decimal::to_i64);
            integer.map_or_else(|| json.to_serde(), Into::into)
        }
        _ => json.to_serde(),
    }
}

/// Returns the full name of a required field that is unset, at any depth.
fn missing_field(message: &DynamicMessage) -> Option<String> {
    let own = message
        .descriptor()
        .fields()
        .find(|field| field.is_required() && !message.has_field(field));
    own.map(|field| field.full_name().to_owned()).or_else(|| {
        let descriptor = message.descriptor();
        let mut nested = descriptor
            .fields()
            .filter(|it| it.kind().as_message().is_some());
        nested.find_map(|field| {
            let value = message
                .has_field(&field)
                .then(|| message.get_field(&field))?;
            let items = value.as_list().into_iter().flatten();
            let entries = value.as_map().into_iter().flat_map(|map| map.values());
            items
                .chain(entries)
                .chain([&*value])
                .find_map(|value| missing_field(value.as_message()?))
        })
    })
}

/// The state of a pass that prepares a Protobuf message for printing as JSON. It resolves `Any`
/// values first, since `prost_reflect` fails on one whose type is not in the descriptor pool.
struct MessagePreparer {
    pool: DescriptorPool,
    budget: Budget,
}

impl MessagePreparer {
    /// Prepares a Protobuf message and its nested messages for printing as JSON. Fills in the
    /// proto3 default values that the printer would omit, and resolves the types of `Any` values.
    fn prepare_message(
        &mut self,
        message: &mut DynamicMessage,
        depth: usize,
    ) -> Result<(), DataError> {
        let descriptor = message.descriptor();
        if descriptor.full_name() == "google.protobuf.Any" {
            return self.any(message, depth);
        }

        // The library would leave out the defaults of a proto3 file that was linked as proto2.
        for field in descriptor
            .fields()
            .filter(|field| field.supports_presence() && !has_presence(field))
        {
            self.budget.spend(1)?;
            message.get_field_mut(&field);
        }

        message
            .fields_mut()
            .try_for_each(|(_, value)| self.value(value, depth))?;
        message
            .extensions_mut()
            .try_for_each(|(_, value)| self.value(value, depth))
    }

    /// Prepares every message within a field's value for printing as JSON.
    fn value(&mut self, value: &mut Value, depth: usize) -> Result<(), DataError> {
        match value {
            Value::Message(message) => self.prepare_message(message, depth + 1),
            Value::List(list) => list
                .iter_mut()
                .try_for_each(|value| self.value(value, depth)),
            Value::Map(map) => map
                .values_mut()
                .try_for_each(|value| self.value(value, depth)),
            _ => Ok(()),
        }
    }

    /// Prepares the content of an `Any` for printing, or wraps it as bytes if its type is unknown.
    fn any(&mut self, message: &mut DynamicMessage, depth: usize) -> Result<(), DataError> {
        check_depth(depth)?;
        let mut any: Any = message.transcode_to().map_err(DataError::new)?;
        message.clear();
        if let Some(known) = self.load_type(&any.type_url) {
            let mut content = parse(&known, &std::mem::take(&mut any.value))?;
            self.prepare_message(&mut content, depth + 1)?;
            any.value = content.encode_to_vec();
        } else {
            self.load_type(AS_BYTES);
            any = Any {
                type_url: any.type_url + AS_BYTES,
                value: any.value.encode_to_vec(),
            };
        }
        message.transcode_from(&any).map_err(DataError::new)
    }

    /// Finds the message that a type URL names. The types of `google/protobuf/*` need no import.
    fn load_type(&mut self, url: &str) -> Option<MessageDescriptor> {
        let (_, name) = url.rsplit_once('/')?;
        if self.pool.get_message_by_name(name).is_none() {
            self.import(
                &DescriptorPool::global()
                    .get_message_by_name(name)?
                    .parent_file(),
            )?;
        }
        self.pool.get_message_by_name(name)
    }

    /// Adds a file and its dependencies to the descriptor pool. Returns `None` if one is rejected.
    fn import(&mut self, file: &FileDescriptor) -> Option<()> {
        file.dependencies()
            .try_for_each(|file| self.import(&file))?;
        self.pool
            .add_file_descriptor_proto(file.file_descriptor_proto().clone())
            .ok()
    }
}

/// A formatter that prints Protobuf messages as JSON with Java's number formats, and limits the
/// output's depth and size. The depth limit of `prost_reflect` is not enough, since it starts
/// afresh for each nested `Any`.
struct BoundedFormatter {
    depth: usize,
    budget: Budget,
}

impl Formatter for BoundedFormatter {
    fn begin_object<W: ?Sized + io::Write>(&mut self, out: &mut W) -> io::Result<()> {
        check_depth(self.depth).map_err(io::Error::other)?;
        self.depth += 1;
        out.write_all(b"{")
    }

    fn end_object<W: ?Sized + io::Write>(&mut self, out: &mut W) -> io::Result<()> {
        self.depth -= 1;
        out.write_all(b"}")
    }

    fn write_string_fragment<W: ?Sized + io::Write>(
        &mut self,
        out: &mut W,
        text: &str,
    ) -> io::Result<()> {
        self.budget.spend_text(text).map_err(io::Error::other)?;
        out.write_all(text.strip_suffix(AS_BYTES).unwrap_or(text).as_bytes())
    }

    fn write_f32<W: ?Sized + io::Write>(&mut self, out: &mut W, value: f32) -> io::Result<()> {
        out.write_all(java::float(value).as_bytes())
    }

    fn write_f64<W: ?Sized + io::Write>(&mut self, out: &mut W, value: f64) -> io::Result<()> {
        out.write_all(java::double(value).as_bytes())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Format, ParsedSchema};

    fn printed(fields: &str, payload: &[u8]) -> String {
        let text = format!(
            "syntax = 'proto3'; import 'google/protobuf/any.proto'; message M {{ {fields} }}"
        );
        let schema = ParsedSchema::parse(Format::Protobuf, &text, &[]).unwrap();
        to_json(
            &schema.protobuf().unwrap().messages().next().unwrap(),
            payload,
        )
        .unwrap()
    }

    #[test]
    fn an_any_is_printed_though_its_type_is_not_imported() {
        let holding = |url: &str, value: &[u8]| {
            Any {
                type_url: url.into(),
                value: value.into(),
            }
            .encode_to_vec()
            .encode_to_vec()
        };
        let cases = [
            (
                holding("x/google.protobuf.Duration", &[8, 3]),
                r#""x/google.protobuf.Duration","value":"3s""#,
            ),
            (holding("no URL", &[8, 3]), r#""no URL","value":"CAM=""#),
            (
                holding("x/M", &holding("x/Other", &[8, 3])),
                r#""x/M","a":[{"@type":"x/Other","value":"CAM="}]"#,
            ),
            (vec![10, 0], r#""","value":"""#),
        ];

        for (payload, expected) in cases {
            assert_eq!(
                printed("repeated google.protobuf.Any a = 1;", &payload),
                format!(r#"{{"a":[{{"@type":{expected}}}]}}"#)
            );
        }
    }

    #[test]
    fn fields_with_similar_names_are_printed_with_their_defaults() {
        assert_eq!(
            printed(
                "int32 ab = 1; int32 a_b = 2; optional int32 c = 3;",
                &[8, 3]
            ),
            r#"{"ab":3,"aB":0}"#
        );
    }
}
