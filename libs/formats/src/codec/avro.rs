//! Avro: its binary and JSON encodings, and its types as Connect's.

mod binary;
mod describe;
mod json;
mod read;
mod shown;
mod translate;
mod write;

use std::borrow::Cow;

pub(super) use self::binary::without_length;
pub(super) use self::describe::from_connect_schema;
pub(super) use self::json::{from_json, to_json};
pub(super) use self::read::{decode, decode_fields};
pub(super) use self::shown::{precision_and_scale, temporal_type};
pub(super) use self::translate::translate;
pub(super) use self::write::{encode, resolve};
use super::Options;
use crate::json::Json;
use crate::parsed::avro::{AvroSchema, Field, Kind, Node, NodeId};

/// The name of a struct that stands for a union, with one optional field for each member.
pub(super) const UNION: &str = "io.confluent.connect.avro.Union";
/// The record in which a value without a schema is written.
const ANYTHING: &str = "io.confluent.connect.avro.Anything";
const MAP_ENTRY: &str = "io.confluent.connect.avro.MapEntry";
/// The name of records that have none of their own. From the second record on, a number follows.
const DEFAULT_NAME: &str = "io.confluent.connect.avro.ConnectDefault";

// Parameters that keep what Connect's schemas have no place for.
const ENUM: &str = "io.confluent.connect.avro.Enum";
const ENUM_DOC: &str = "io.confluent.connect.avro.enum.doc.";
const ENUM_DEFAULT: &str = "io.confluent.connect.avro.enum.default.";
const RECORD_DOC: &str = "io.confluent.connect.avro.record.doc";
const FIELD_DOC: &str = "io.confluent.connect.avro.field.doc.";
/// Marks a default that came from a field, and not from the property `connect.default`.
const FIELD_DEFAULT: &str = "io.confluent.connect.avro.field.default";
const FIXED_SIZE: &str = "connect.fixed.size";

/// The precision of a decimal that states none.
const DEFAULT_PRECISION: u32 = 64;

/// Returns whether the whole schema is just `bytes`. Confluent's serialisers write such a payload
/// without Avro's length prefix.
pub(super) fn is_raw_bytes(avro: &AvroSchema) -> bool {
    matches!(avro[avro.root()].kind, Kind::Bytes)
}

/// Returns the Avro type's custom attribute `key`, if it is a string.
fn property<'a>(node: &'a Node, key: &str) -> Option<&'a str> {
    node.properties.get(key).and_then(Json::as_str)
}

/// Returns the scale if the type is a decimal. Connect also writes negative scales, which Avro
/// calls invalid.
fn decimal_scale(node: &Node) -> Option<i32> {
    let is_decimal = matches!(node.kind, Kind::Bytes | Kind::Fixed { .. })
        && property(node, "logicalType").is_some_and(|name| name.eq_ignore_ascii_case("decimal"));
    let scale = || node.properties.get("scale")?.as_i64()?.try_into().ok();
    is_decimal.then(|| scale().unwrap_or(0))
}

/// Returns the `key` and `value` fields of the Avro record `element`, if it is marked as a map
/// entry. Connect writes a map as an array of such records when the keys are not plain strings.
fn map_entry(avro: &AvroSchema, element: NodeId) -> Option<(&Field, &Field)> {
    let node = &avro[element];
    let Kind::Record { name, fields, .. } = &node.kind else {
        return None;
    };
    let is_entry =
        name.full == MAP_ENTRY || property(node, "connect.internal.type") == Some("MapEntry");
    match fields.as_slice() {
        [key, value] if is_entry && key.name == "key" && value.name == "value" => {
            Some((key, value))
        }
        _ => None,
    }
}

/// Tells whether the type `id` in the schema is Avro's `null`.
fn is_null(avro: &AvroSchema, id: NodeId) -> bool {
    matches!(avro[id].kind, Kind::Null)
}

/// Returns whether a union has exactly one member besides an optional null, and so translates to
/// that member's type.
fn is_plain_union(avro: &AvroSchema, members: &[NodeId]) -> bool {
    members.len() <= 2
        && members
            .iter()
            .filter(|member| !is_null(avro, **member))
            .count()
            == 1
}

/// Makes a name valid for Avro, if the options ask for that.
fn scrub_name(name: &str, options: Options) -> Cow<'_, str> {
    super::fields::scrubbed(name, options, |first| !first.is_ascii_digit())
}
