//! Fuzzes the schema parsers: an accepted schema has to print a text that parses again and is
//! compatible with it.

use base64::prelude::{BASE64_STANDARD, Engine};

use crate::{Format, JsonPolicy, ParsedSchema};

pub(crate) fn schema(bytes: &[u8]) {
    let text = String::from_utf8_lossy(bytes);
    let descriptor = BASE64_STANDARD.encode(bytes);
    for (format, text) in Format::ALL
        .map(|format| (format, &*text))
        .into_iter()
        .chain([(Format::Protobuf, &*descriptor)])
    {
        let Ok(schema) = ParsedSchema::parse(format, text, &[]) else {
            continue;
        };
        for printed in [schema.canonical(), &schema.normalized()]
            .into_iter()
            .filter(|text| !text.is_empty())
        {
            let again = ParsedSchema::parse_stored(format, printed, &[]);
            let again = again.unwrap_or_else(|error| panic!("{error}\n{text}\n{printed}"));
            let found = again.incompatibilities(&schema, JsonPolicy::Strict);
            let is_excused =
                |rule| ["SCHEMA_TOO_COMPLEX", "READER_FIELD_AMBIGUOUS"].contains(&rule);
            assert!(
                found
                    .iter()
                    .all(|incompatibility| is_excused(incompatibility.rule)),
                "{found:?}\n{text}"
            );
        }

        schema.formatted("serialized");
        if let Some(json) = schema.json() {
            _ = json.validate(json.tree());
        }
    }
}

#[test]
fn changed_schemas_are_taken_or_refused() {
    let avro = r#"{"type":"record","name":"a.A","aliases":["B"],"fields":[{"name":"x","type":["null","A"],"default":null},
        {"name":"y","type":{"type":"map","values":{"type":"enum","name":"E","symbols":["S"]}},"default":{"k":"S"}}]}"#;
    let json = r##"{"$id":"a:/b","properties":{"x":{"$ref":"#/$defs/y"},"z":{"items":[{"$ref":"#"}],"multipleOf":0.5}},
        "$defs":{"y":{"oneOf":[{"type":["null","string"]},{"not":{"enum":[1e9]}}]}}}"##;
    let protobuf = r#"syntax = "proto2"; package p; import "confluent/meta.proto"; message A { reserved 5 to 7, 9;
        map<string, A> m = 1; oneof o { E e = 2 [default = X]; } enum E { X = 0; } extensions 20 to max;
        optional group G = 3 { optional bytes b = 4 [(confluent.field_meta) = { doc: "\001" tags: ["t"] }]; } }"#;
    let serialized = ParsedSchema::parse(Format::Protobuf, protobuf, &[])
        .unwrap()
        .formatted("serialized")
        .unwrap();
    let descriptor = BASE64_STANDARD.decode(serialized).unwrap();

    for sample in [
        avro.as_bytes(),
        json.as_bytes(),
        protobuf.as_bytes(),
        &descriptor,
    ] {
        crate::fuzz::mutations(sample, 300).for_each(|bytes| schema(&bytes));
    }
}
