//! Translations, the formats' own JSON, and hostile records. The suite `converters` of Connect
//! compares the bytes with Python's libraries.

use super::fuzz::{self, AVRO, JSON, PROTOBUF};
use super::{Codec, Options};
use crate::fuzz::mutations;
use crate::json::Mapping;
use crate::{Format, ParsedSchema, Schema, Value};

/// For each schema: a record in the format's own JSON, and as `JsonConverter` writes its value.
const SAMPLES: [(Format, &str, &str, &str); 3] = [
    (
        Format::Avro,
        AVRO,
        r#"{"id":-1,"note":{"string":"가"},"size":"S","price":"ÿÿj","at":5,"tags":{"a":[0.1]},"payer":{"shop.Card":{"valid":true}}}"#,
        r#"{"id":-1,"note":"가","size":"S","price":-1.50,"at":5,"tags":{"a":[0.1]},"payer":{"int":null,"bytes":null,"Card":{"valid":true}}}"#,
    ),
    (
        Format::Protobuf,
        PROTOBUF,
        r#"{"price":{"value":"AJY=","precision":3,"scale":2},"size":"L","counts":[-1],"at":"1969-12-31T23:59:59.999Z","cards":{"a":{"valid":false}},"id":"7","account":0}"#,
        r#"{"payer_0":{"account":0,"card":null},"id":7,"note":null,"size":"L","counts":[-1],"at":-1,"cards":{"a":{"valid":false}},"price":1.50}"#,
    ),
    (
        Format::Json,
        JSON,
        r#"{"id":1,"note":null,"size":"S","tags":{"a":[1.5]},"payer":{"valid":true}}"#,
        r#"{"id":1,"note":null,"size":"S","tags":{"a":[1.5]},"payer":{"io.confluent.connect.json.OneOf.field.0":null,"io.confluent.connect.json.OneOf.field.1":{"valid":true}}}"#,
    ),
];

fn codec(format: Format, text: &str) -> Codec {
    Codec::new(
        &ParsedSchema::parse(format, text, &[]).unwrap(),
        Options {
            validate_json: true,
            ..Options::default()
        },
    )
    .unwrap()
}

fn payload(codec: &Codec, json: &str) -> Vec<u8> {
    let mut payload = Vec::new();
    codec.from_json(json.as_bytes(), &mut payload).unwrap();
    payload
}

fn encoded(codec: &Codec, schema: Option<&Schema>, value: &Value) -> Result<Vec<u8>, String> {
    let mut payload = Vec::new();
    codec
        .encode(schema, value, &mut payload)
        .map(|()| payload)
        .map_err(|error| error.to_string())
}

fn shown(codec: &Codec, payload: &[u8]) -> String {
    let value = codec.decode(payload).unwrap();
    String::from_utf8(
        Mapping::default()
            .numeric_decimals(true)
            .encode(codec.schema().ok(), &value)
            .unwrap(),
    )
    .unwrap()
}

fn described(format: Format, schema: &Schema, options: Options) -> String {
    Codec::for_schema(format, Some(schema), options).map_or_else(
        |error| error.to_string(),
        |codec| codec.parsed().canonical().into(),
    )
}

#[test]
fn a_record_passes_through_json_and_values() {
    for (format, schema, own, connect) in SAMPLES {
        let codec = codec(format, schema);
        let payload = payload(&codec, own);
        assert_eq!(codec.to_json(&payload).unwrap(), own);
        assert_eq!(shown(&codec, &payload), connect);
        let schema = codec.schema().ok();
        let value = codec.decode(&payload).unwrap();
        assert_eq!(
            codec
                .to_json(&encoded(&codec, schema, &value).unwrap())
                .unwrap(),
            own
        );

        let translated = Codec::for_schema(
            format,
            schema,
            Options {
                enhanced_avro: true,
                optional_for_nullables: true,
                ..Options::default()
            },
        )
        .unwrap();
        assert_eq!(
            translated.decode(&encoded(&translated, schema, &value).unwrap()),
            Ok(value),
            "{format}"
        );
    }
}

#[test]
fn wanted_fields_are_those_of_the_whole_value() {
    for (format, schema, own, _) in &SAMPLES[..2] {
        let codec = codec(*format, schema);
        let payload = payload(&codec, own);
        let mut compared = 0;
        for (number, bytes) in mutations(&payload, 2000).enumerate() {
            let Ok(Value::Struct(whole)) = codec.decode(&bytes) else {
                continue;
            };
            let wanted = Vec::from_iter((0..whole.len()).map(|at| number >> at & 1 == 1));
            let mut fields = Vec::new();
            if codec.decode_fields(&bytes, &wanted, &mut fields).is_some() {
                let kept = whole.into_iter().zip(wanted);
                let kept =
                    kept.map(|(value, is_wanted)| if is_wanted { value } else { Value::Null });
                assert_eq!(fields, Vec::from_iter(kept), "{format}: {bytes:?}");
                compared += 1;
            }
        }
        // The sample of Protobuf has a `oneof`, which no plan reads.
        assert!(compared > 100 || *format == Format::Protobuf, "{compared}");
    }
}

fn visit() -> Schema {
    Schema::structure([
        ("n", Schema::int16().with_default(1_i16)),
        ("price", Schema::decimal(2).optional()),
        ("by", Schema::map(Schema::int32(), Schema::string())),
    ])
}

#[test]
fn avro_schemas_are_those_of_confluents_converter() {
    let expected = concat!(
        r#"{"type":"record","name":"ConnectDefault","namespace":"io.confluent.connect.avro","fields":["#,
        r#"{"name":"n","type":{"type":"int","connect.default":1,"connect.type":"int16"},"default":1},"#,
        r#"{"name":"price","type":["null",{"type":"bytes","scale":2,"precision":64,"connect.version":1,"#,
        r#""connect.parameters":{"scale":"2"},"connect.name":"org.apache.kafka.connect.data.Decimal","#,
        r#""logicalType":"decimal"}],"default":null},{"name":"by","type":{"type":"array","items":"#,
        r#"{"type":"record","name":"MapEntry","fields":[{"name":"key","type":"int"},{"name":"value","type":"string"}]}}}]}"#,
    );
    assert_eq!(
        described(Format::Avro, &visit(), Options::default()),
        expected
    );
    assert_eq!(codec(Format::Avro, expected).schema(), Ok(&visit()));
}

#[test]
fn json_schemas_are_those_of_confluents_converter() {
    let schema = Schema::structure([
        ("at", Schema::timestamp().optional()),
        ("a", Schema::int8()),
    ])
    .with_name("x.Y");
    let expected = concat!(
        r#"{"type":"object","title":"x.Y","properties":{"a":{"type":"integer","connect.index":1,"connect.type":"int8"},"#,
        r#""at":{"connect.index":0,"oneOf":[{"type":"null"},{"type":"integer","#,
        r#""title":"org.apache.kafka.connect.data.Timestamp","connect.version":1,"connect.type":"int64"}]}}}"#,
    );
    assert_eq!(
        described(Format::Json, &schema, Options::default()),
        expected
    );
    assert_eq!(codec(Format::Json, expected).schema(), Ok(&schema));
}

#[test]
fn protobuf_keeps_narrow_integers_and_scales_in_options() {
    let codec = Codec::for_schema(Format::Protobuf, Some(&visit()), Options::default()).unwrap();
    assert!(
        codec
            .parsed()
            .canonical()
            .contains("repeated ConnectDefault2Entry by = 3;"),
        "{codec:?}"
    );

    let fields = codec.schema().unwrap().fields();
    assert_eq!(
        (fields[0].schema().type_name(), fields[1].schema().scale()),
        ("INT16", Some(2))
    );

    let wrapper = Codec::for_schema(
        Format::Protobuf,
        Some(&Schema::string()),
        Options::default(),
    )
    .unwrap();
    assert_eq!(
        (wrapper.message_indexes(), wrapper.schema()),
        (Some(vec![7]), Ok(&Schema::string()))
    );
}

#[test]
fn a_name_is_checked_or_scrubbed() {
    let schema = Schema::structure([("1 a; }", Schema::string())]).with_name("my-db.T");
    let value = Value::Struct(vec!["x".into()]);
    for format in [Format::Avro, Format::Protobuf] {
        assert!(described(format, &schema, Options::default()).contains("scrub.invalid.names"));
        let codec = Codec::for_schema(
            format,
            Some(&schema),
            Options {
                scrub_invalid_names: true,
                ..Options::default()
            },
        )
        .unwrap();
        assert_eq!(codec.name(), Some("my_db.T"));
        assert_eq!(
            shown(&codec, &encoded(&codec, Some(&schema), &value).unwrap()),
            r#"{"x1_a_3B__7D":"x"}"#
        );
    }
}

#[test]
fn a_value_without_a_schema_is_avros_anything() {
    let codec = Codec::for_schema(Format::Avro, None, Options::default()).unwrap();
    let value = Mapping::default()
        .decode(None, br#"{"a": [1, 2.5, null, {"b": true}], "c": "d"}"#)
        .unwrap();
    assert_eq!(
        codec.decode(&encoded(&codec, None, &value).unwrap()),
        Ok(value)
    );
}

#[test]
fn a_value_is_written_in_another_schema_by_names() {
    let text = r#"{"type":"record","name":"R","fields":[{"name":"a","type":"double"},{"name":"b","type":"string","default":"x"}]}"#;
    let codec = codec(Format::Avro, text);
    let write = |json: &str| {
        encoded(
            &codec,
            None,
            &Mapping::default().decode(None, json.as_bytes()).unwrap(),
        )
    };
    assert_eq!(
        shown(&codec, &write(r#"{"a": 1, "c": null}"#).unwrap()),
        r#"{"a":1.0,"b":"x"}"#
    );

    assert_eq!(
        write(r#"{"a": 1, "c": 2}"#).unwrap_err(),
        "field c: R has no such field"
    );
    assert_eq!(
        write(r#"{"b": "y"}"#).unwrap_err(),
        "field a: it is missing, and has no default"
    );
}

#[test]
fn bad_json_is_told_what_to_write() {
    let refusal = |format, schema, json: &str| {
        codec(format, schema)
            .from_json(json.as_bytes(), &mut Vec::new())
            .unwrap_err()
            .to_string()
    };
    let message = r#"field note: a union is written as null or {"string": …}, not as "x""#;
    assert_eq!(
        refusal(Format::Avro, AVRO, r#"{"id": 1, "note": "x"}"#),
        message
    );
    assert!(refusal(Format::Protobuf, PROTOBUF, r#"{"idd": 1}"#).contains("idd"));
    assert!(refusal(Format::Json, JSON, r#"{"note": "x"}"#).contains("id"));
}

#[test]
fn a_recursive_type_gives_values_without_a_schema() {
    let list = codec(
        Format::Avro,
        r#"{"type":"record","name":"L","fields":[{"name":"next","type":["null","L"]}]}"#,
    );
    assert_eq!(
        list.schema().unwrap_err().to_string(),
        "field next: the type L contains itself"
    );
    assert_eq!(shown(&list, &[2, 0]), r#"{"next":{"next":null}}"#);
    assert!(
        list.decode(&[2; 100_000])
            .unwrap_err()
            .message()
            .contains("nested")
    );

    assert!(
        list.to_json(&[2; 100_000])
            .unwrap_err()
            .message()
            .contains("nested")
    );
}

#[test]
fn nested_messages_have_a_bounded_depth() {
    let codec = codec(
        Format::Protobuf,
        r#"syntax = "proto3"; message M { M m = 2; }"#,
    );
    let nested = |depth| (0..depth).fold(Vec::new(), |inner, _| in_field_2(b"", inner));
    assert!(codec.decode(&nested(95)).is_ok() && codec.to_json(&nested(95)).is_ok());
    assert!(codec.decode(&nested(3000)).is_err());
}

fn in_field_2(start: &[u8], inner: Vec<u8>) -> Vec<u8> {
    let mut outer = [start, &[0x12]].concat();
    crate::varint::write(&mut outer, inner.len() as u64);
    [outer, inner].concat()
}

#[test]
fn a_few_bytes_cannot_stand_for_endless_values() {
    let nulls = codec(Format::Avro, r#"{"type":"array","items":"null"}"#);
    let count = [0xfe, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0x7f];
    assert!(nulls.decode(&count).is_err() && nulls.to_json(&count).is_err());
    assert!(codec(Format::Avro, r#""string""#).decode(&count).is_err());
    let messages: String = (0..60)
        .map(|n| format!("message M{n} {{ M{0} a = 1; M{0} b = 2; }}", n + 1))
        .collect();
    let doubling = codec(
        Format::Protobuf,
        &format!("syntax = \"proto3\"; {messages} message M60 {{}}"),
    );
    assert!(
        doubling
            .schema()
            .unwrap_err()
            .message()
            .contains("too large")
    );
}

#[test]
fn an_any_inside_an_any_has_a_bounded_depth() {
    let codec = codec(
        Format::Protobuf,
        r#"syntax = "proto3"; import "google/protobuf/any.proto"; message M { google.protobuf.Any a = 2; }"#,
    );
    let nested = (0..3000).fold(Vec::new(), |inner, _| {
        in_field_2(b"\x0a\x15x/google.protobuf.Any", inner)
    });
    assert!(
        codec
            .to_json(&in_field_2(b"", nested))
            .unwrap_err()
            .message()
            .contains("nested")
    );
}

#[test]
fn mutated_records_and_schemas_break_nothing() {
    for (format, schema, own, _) in SAMPLES {
        let payload = payload(&codec(format, schema), own);
        for bytes in mutations(&payload, 2000).chain(mutations(own.as_bytes(), 300)) {
            fuzz::record(&bytes);
        }
        for bytes in mutations(&[schema.as_bytes(), &[0], &payload].concat(), 150) {
            fuzz::schema(&bytes);
        }
    }
}
