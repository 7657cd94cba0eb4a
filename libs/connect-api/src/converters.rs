//! The built-in converters, and the hints for records that need a different converter.

mod header;
mod json;
mod plain;
#[cfg(feature = "native")]
mod registry;
mod string;

pub(crate) use header::{convert_to_string, parse_string};

use crate::{ConfigDef, ConfigKey, ConverterPlugin, Error};

/// The internal setting with which a sink makes `JsonConverter` read numbers without rounding.
pub(crate) const KEEP_DIGITS: &str = "ottla.keep.digits";
/// The setting with which `JsonConverter` reads a value without an envelope as plain JSON, and
/// such a key as text.
pub(crate) const OPTIONAL_ENVELOPE: &str = "ottla.envelope.optional";

/// Returns the built-in plugins for `key.converter` and `value.converter`.
pub(crate) fn plugins() -> Vec<ConverterPlugin> {
    let plugins = kafka_plugins();
    #[cfg(feature = "native")]
    let plugins = plugins.chain(registry::plugins());
    plugins.collect()
}

/// Returns the built-in plugins for `header.converter`.
pub(crate) fn header_plugins() -> Vec<ConverterPlugin> {
    kafka_plugins().chain([header::plugin()]).collect()
}

/// Returns the built-in versions of Apache Kafka's converters for bytes, numbers, booleans, JSON
/// and strings.
fn kafka_plugins() -> impl Iterator<Item = ConverterPlugin> {
    plain::plugins().chain([json::plugin(), string::plugin()])
}

/// Defines the configuration that converters have in common, which is only `converter.type`.
fn common_keys() -> ConfigDef {
    let role = ConfigKey::string("converter.type")
        .optional()
        .one_of(&["key", "value", "header"])
        .low();
    ConfigDef::new().define(role.doc("The worker sets this by the key that names the converter."))
}

/// Returns the class of Confluent's converter for a registry `schemaType`.
fn registry_class(format: &str) -> &'static str {
    match format {
        "AVRO" => "io.confluent.connect.avro.AvroConverter",
        "PROTOBUF" => "io.confluent.connect.protobuf.ProtobufConverter",
        _ => "io.confluent.connect.json.JsonSchemaConverter",
    }
}

/// Appends a hint to a decoding error, naming a converter that could read `bytes`. `class` is the
/// converter that failed, and is never suggested.
fn suggest_converter(mut error: Error, bytes: &[u8], class: &str) -> Error {
    let [avro, protobuf, json_schema] = ["AVRO", "PROTOBUF", "JSON"].map(registry_class);
    let has_registry = [avro, protobuf, json_schema].contains(&class);
    let fitting = match bytes {
        [0, _, _, _, _, ..] if has_registry => return error.with_key("schema.registry.url"),
        [0, _, _, _, _, b'{', ..] => format!("{json_schema}, with schema.registry.url"),
        [0, 0, _, _, _, _, ..] if class == json::CLASS => {
            format!("{avro} or {protobuf}, with schema.registry.url")
        }
        [b'{' | b'[', ..] => json::CLASS.to_owned(),
        _ if str::from_utf8(bytes).is_ok_and(|text| !text.contains('\0')) => {
            string::CLASS.to_owned()
        }
        _ => return error,
    };

    if fitting != class {
        let stop = if error.message.ends_with('.') {
            ""
        } else {
            "."
        };
        error.message += &format!("{stop} The converter for such bytes is {fitting}.");
    }
    error
}
