//! The built-in converters, and the advice for a record that another converter would read.

mod header;
mod json;
mod plain;
mod string;

pub(crate) use header::{convert_to_string, parse_string};
use ottla_schema::json::Json;

use crate::{ConfigDef, ConfigKey, ConverterPlugin, Error};

/// The classes for `key.converter` and `value.converter`.
pub(crate) fn plugins() -> Vec<ConverterPlugin> {
    kafka_plugins().collect()
}

/// The classes for `header.converter`.
pub(crate) fn header_plugins() -> Vec<ConverterPlugin> {
    kafka_plugins().chain([header::plugin()]).collect()
}

fn kafka_plugins() -> impl Iterator<Item = ConverterPlugin> {
    plain::plugins().chain([json::plugin(), string::plugin()])
}

fn common_keys() -> ConfigDef {
    let role = ConfigKey::string("converter.type").optional().one_of(&["key", "value", "header"]).low();
    ConfigDef::new().define(role.doc("The worker sets this by the key that names the converter."))
}

/// Adds the converter that would read `bytes`, if that is not `class`.
fn or_mix_up(mut error: Error, bytes: &[u8], class: &str) -> Error {
    let (fitting, more) = match bytes {
        [0, _, _, _, _, b'{', ..] => {
            ("io.confluent.connect.json.JsonSchemaConverter", " with schema.registry.url")
        }
        [0, 0, _, _, _, _, ..] if class.ends_with("JsonConverter") => (
            "io.confluent.connect.avro.AvroConverter",
            " or io.confluent.connect.protobuf.ProtobufConverter, with schema.registry.url",
        ),
        _ if Json::parse(bytes).is_ok() || bytes.starts_with(b"{\"") => (json::CLASS, ""),
        _ if str::from_utf8(bytes).is_ok_and(|text| !text.contains('\0')) => (string::CLASS, ""),
        _ => return error,
    };
    if fitting != class && error.key.is_none() {
        let stop = if error.message.ends_with('.') { "" } else { "." };
        error.message += &format!("{stop} The converter for such bytes is {fitting}{more}.");
    }
    error
}
