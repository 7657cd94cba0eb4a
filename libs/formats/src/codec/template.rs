//! Builds a sample value of a schema for a user to edit, in the form in which records are shown.

use prost_reflect::{FieldDescriptor, Kind as ProtobufKind, MessageDescriptor};

use super::Target;
use super::avro::{precision_and_scale, temporal_type};
use crate::json::Json;
use crate::parsed::avro::{AvroSchema, Kind, Logical, NodeId};
use crate::parsed::json::JsonSchema;
use crate::topic::{self, Meaning};

/// From this depth on, lists are empty and optional values are null.
const FULL_DEPTH: usize = 3;
const DEPTH_MAX: usize = 16;
const DATE: &str = "2026-01-01";
const INSTANT: &str = "2026-01-01T00:00:00Z";
const UUID: &str = "00000000-0000-0000-0000-000000000000";

/// Builds a sample value for a schema.
pub(super) fn of(target: Target<'_>) -> Json {
    let mut template = SampleBuilder { values_left: 2_000 };
    match target {
        Target::Avro(avro) => template.avro(avro, avro.root(), 0),
        Target::Protobuf(message) => template.message(message, 0),
        Target::Json(schema) => template.json(schema, schema.tree(), 0),
    }
}

/// A generator of an example value that conforms to a schema, with a limit on how many values it
/// may contain.
struct SampleBuilder {
    values_left: usize,
}

impl SampleBuilder {
    /// Counts one more value of a schema's generated sample record, and tells whether the sample
    /// must stop growing. It must stop once it has too many values or `depth` exceeds `DEPTH_MAX`.
    fn count_and_check_limit(&mut self, depth: usize) -> bool {
        self.values_left = self.values_left.saturating_sub(1);
        self.values_left == 0 || depth > DEPTH_MAX
    }

    /// Builds a sample JSON value of the Avro type `id`.
    fn avro(&mut self, avro: &AvroSchema, id: NodeId, depth: usize) -> Json {
        let node = &avro[id];
        match (&node.kind, temporal_type(node)) {
            _ if self.count_and_check_limit(depth) => Json::Null,
            (_, Some(Meaning::Date)) => DATE.into(),
            (_, Some(Meaning::Time { .. })) => "00:00:00".into(),
            (_, Some(Meaning::Timestamp { is_local, .. })) => {
                INSTANT[..INSTANT.len() - usize::from(is_local)].into()
            }
            _ if matches!(node.logical, Some(Logical::Uuid)) => UUID.into(),
            _ if precision_and_scale(node).is_some() => 0_i64.into(),
            (Kind::Null, _) => Json::Null,
            (Kind::Boolean, _) => false.into(),
            (Kind::Int | Kind::Long | Kind::Float | Kind::Double, _) => 0_i64.into(),
            (Kind::Bytes | Kind::String, _) => "".into(),
            (Kind::Fixed { size, .. }, _) => topic::to_text(
                &crate::Schema::bytes(),
                &crate::Value::Bytes(vec![0; (*size).min(1_024)].into()),
            )
            .into(),
            (Kind::Enum { symbols, .. }, _) => symbols.first().cloned().into(),
            (Kind::Array(item), _) => {
                Json::array((depth < FULL_DEPTH).then(|| self.avro(avro, *item, depth + 1)))
            }
            (Kind::Map(_), _) => Json::Object(Default::default()),
            (Kind::Union(members), _) => {
                let member = members.iter().min_by_key(|member| {
                    matches!(avro[**member].kind, Kind::Null) == (depth < FULL_DEPTH)
                });
                member
                    .map(|member| self.avro(avro, *member, depth))
                    .unwrap_or_default()
            }
            (Kind::Record { fields, .. }, _) => Json::object(
                fields
                    .iter()
                    .map(|field| (&*field.name, self.avro(avro, field.schema, depth + 1))),
            ),
        }
    }

    /// Builds a sample JSON value of a Protobuf message, with the first member of each `oneof`.
    fn message(&mut self, message: &MessageDescriptor, depth: usize) -> Json {
        match message.full_name().strip_prefix("google.protobuf.") {
            Some("Timestamp") => return INSTANT.into(),
            None if depth <= FULL_DEPTH && !self.count_and_check_limit(depth) => {}
            _ => return Json::Null,
        }

        let is_first = |field: &FieldDescriptor| {
            field
                .containing_oneof()
                .is_none_or(|oneof| oneof.fields().next().as_ref() == Some(field))
        };
        Json::object(message.fields().filter(is_first).map(|field| {
            let one = match field.kind() {
                _ if field.is_map() => Json::Object(Default::default()),
                ProtobufKind::Message(inner) => self.message(&inner, depth + 1),
                ProtobufKind::Enum(symbols) => symbols.default_value().name().into(),
                ProtobufKind::String | ProtobufKind::Bytes => "".into(),
                ProtobufKind::Bool => false.into(),
                _ => 0_i64.into(),
            };
            (
                field.name().to_owned(),
                if field.is_list() {
                    Json::array(Some(one).filter(|element| !element.is_null()))
                } else {
                    one
                },
            )
        }))
    }

    /// Builds a sample value for `node` of a JSON Schema, preferring a stated constant or default.
    fn json(&mut self, schema: &JsonSchema, node: &Json, depth: usize) -> Json {
        if self.count_and_check_limit(depth) {
            return Json::Null;
        }

        let first = |key| {
            node[key].as_array()?.iter().find(|alternative| {
                [*alternative, &alternative["type"]]
                    .iter()
                    .all(|kind| kind.as_str() != Some("null"))
            })
        };

        if let Some(stated) = node
            .get("const")
            .or(first("enum"))
            .or(node.get("default"))
            .or(node.get("minimum"))
        {
            return stated.clone();
        }

        if let Some(other) = node
            .get("$ref")
            .and(schema.resolve(node))
            .or(first("oneOf"))
            .or(first("anyOf"))
            .or(first("allOf"))
        {
            return self.json(schema, other, depth + 1);
        }

        match (
            first("type").unwrap_or(&node["type"]).as_str(),
            node["format"].as_str(),
        ) {
            (_, Some("date")) => DATE.into(),
            (_, Some("date-time")) => INSTANT.into(),
            (_, Some("uuid")) => UUID.into(),
            (Some("string"), _) => "".into(),
            (Some("boolean"), _) => false.into(),
            (Some("integer" | "number"), _) => 0_i64.into(),
            (Some("array"), _) => {
                let items = if depth < FULL_DEPTH {
                    node.get("items")
                } else {
                    None
                };
                Json::array(items.map(|items| self.json(schema, items, depth + 1)))
            }
            (Some("null"), _) => Json::Null,
            _ => {
                let required = node["required"].as_array().unwrap_or_default();
                let properties = node["properties"].as_object().into_iter().flatten();
                let wanted = properties.filter(|(name, _)| {
                    depth <= FULL_DEPTH || required.contains(&name.as_str().into())
                });
                Json::object(wanted.map(|(name, property)| {
                    (name.as_str(), self.json(schema, property, depth + 1))
                }))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use crate::codec::{Codec, Options};
    use crate::{Format, ParsedSchema};

    fn codec(format: Format, text: &str) -> Codec {
        let options = Options {
            validate_json: true,
            ..Options::default().exact()
        };
        Codec::new(
            &ParsedSchema::parse_stored(format, text, &[]).unwrap(),
            options,
        )
        .unwrap()
    }

    fn shown(codec: &Codec, typed: &str) -> Option<String> {
        let mut payload = Vec::new();
        codec.encode_shown(typed, &mut payload).ok()?;
        Some(codec.read(&payload).unwrap().to_json())
    }

    #[test]
    fn a_value_that_is_typed_as_it_is_shown_comes_back_or_is_refused() {
        let logical = |kind, name| {
            format!(
                r#"{{"type":"{kind}","name":"F","size":16,"logicalType":"{name}","precision":5,"scale":2}}"#
            )
        };
        for (schema, right, wrong) in [
            (logical("bytes", "decimal"), "-153.64", "1.234"),
            (logical("fixed", "decimal"), "-0.50", "1000"),
            (logical("fixed", "uuid"), r#""0a000000-0000-0000-0000-0000000000ff""#, r#""0a""#),
            (logical("int", "date"), r#""1969-12-30""#, r#""2026-01-01T09:00""#),
            (logical("long", "time-micros"), r#""01:02:03.000004""#, r#""25:00""#),
            (
                logical("long", "timestamp-millis"),
                r#""2026-03-01T01:02:03.004Z""#,
                r#""2026-03-01T01:02:03.0045Z""#,
            ),
            (
                r#"{"type":"long","connect.name":"io.debezium.time.MicroTimestamp"}"#.into(),
                r#""2026-03-01T01:02:03""#,
                "true",
            ),
            (logical("int", "time-millis"), r#""01:00:00""#, r#""10:00:00+09:00""#),
(logical("long", "local-timestamp-millis"), r#""2026-01-01T09:00:00""#, r#""2026-01-01T09:00:00+09:00""#),
(r#"{"type":"bytes","connect.name":"org.apache.kafka.connect.data.Decimal","connect.parameters":{"scale":"2"}}"#.into(), "12.50", r#""/wA=""#),
(format!(r#"[{},"string"]"#, logical("bytes", "decimal")), r#""007""#, "[]"),
(format!(r#"[{},"long"]"#, logical("int", "date")), "5", "[]"),
(r#"{"type":"int","connect.type":"int16"}"#.into(), "7", "70000"),
(r#""float""#.into(), "1.5", "1e40"),
(r#"["null","float","double"]"#.into(), "0.123456789012", "[]"),
            (r#"["null","double","long"]"#.into(), "9007199254740993", "[]"),
            (r#"["null","string"]"#.into(), r#""서울""#, "1"),
            (r#""bytes""#.into(), r#""/wA=""#, r#""?""#),
        ] {
            let codec = codec(
                Format::Avro,
                &format!(r#"{{"type":"record","name":"R","fields":[{{"name":"v","type":{schema}}}]}}"#),
            );
            let [right, wrong] = [right, wrong].map(|it| format!(r#"{{"v":{it}}}"#));
            assert_eq!((shown(&codec, &right), shown(&codec, &wrong)), (Some(right), None), "{schema}");
            assert!(shown(&codec, &codec.template().to_string()).is_some(), "{schema}");
        }
    }

    #[test]
    fn records_with_the_same_fields_are_chosen_by_name() {
        let [a, b] = ["A", "B"].map(|it| {
            format!(r#"{{"type":"record","name":"{it}","fields":[{{"name":"id","type":"int"}}]}}"#)
        });
        let codec = codec(Format::Avro, &format!("[{a},{b}]"));
        let mut payload = Vec::new();
        assert_eq!(shown(&codec, r#"{"id":1}"#), None);
        codec
            .encode_shown(r#"{"B":{"id":1}}"#, &mut payload)
            .unwrap();
        assert_eq!(payload, [2, 2]);
    }

    #[test]
    fn protobuf_needs_its_required_fields_and_keeps_their_digits() {
        let codec = codec(
            Format::Protobuf,
            "syntax='proto2'; message R { required int64 n = 1; repeated R r = 2; }",
        );
        assert_eq!(shown(&codec, r#"{"n":1,"r":[{}]}"#), None);
        assert!(
            shown(&codec, r#"{"n":9007199254740993.0}"#)
                .unwrap()
                .contains("9007199254740993")
        );
    }

    #[test]
    fn the_template_of_a_type_that_contains_itself_fits_it() {
        for (format, text) in [
            (
                Format::Avro,
                r#"{"type":"record","name":"R","fields":[{"name":"next","type":["null","R"]}]}"#,
            ),
            (
                Format::Protobuf,
                "syntax='proto3'; message R { repeated R next = 1; oneof o { int64 a = 2; bool b = 3; } map<string, R> m = 4; }",
            ),
            (
                Format::Json,
                r##"{"properties":{"n":{"type":"integer","minimum":3},"next":{"$ref":"#"}},"required":["n"]}"##,
            ),
        ] {
            let codec = codec(format, text);
            assert!(
                shown(&codec, &codec.template().to_string()).is_some_and(|it| it.contains("next")),
                "{}",
                codec.template()
            );
        }
    }
}
