use super::*;
use crate::codec::{Codec, Options};
use crate::{Format, ParsedSchema};

fn codec(format: Format, body: &str) -> Codec {
    let files = [
        "protobuf/timestamp",
        "protobuf/struct",
        "protobuf/any",
        "type/date",
    ];
    let imports = files
        .map(|file| format!("import \"google/{file}.proto\";"))
        .concat();
    let text = match format {
        Format::Avro => format!(r#"{{"type":"record","name":"Row","fields":[{body}]}}"#),
        Format::Protobuf => format!("syntax = \"proto3\"; {imports} message Row {{ {body} }}"),
        _ => format!(r#"{{"type":"object","properties":{{{body}}}}}"#),
    };
    Codec::new(
        &ParsedSchema::parse(format, &text, &[]).unwrap(),
        Options::default().exact(),
    )
    .unwrap()
}

#[test]
fn no_value_is_narrowed() {
    let micros = r#"{"name":"x","type":{"type":"long","logicalType":"timestamp-micros"}}"#;
    for (format, body, written, read) in [
        (
            Format::Avro,
            micros,
            "-1",
            r#""1969-12-31T23:59:59.999999Z""#,
        ),
        (
            Format::Avro,
            r#"{"name":"x","type":["null","Row"]}"#,
            r#"{"Row":{"x":null}}"#,
            r#"{"x":null}"#,
        ),
        (
            Format::Avro,
            r#"{"name":"x","type":["int","string"]}"#,
            r#"{"string":"a"}"#,
            r#""a""#,
        ),
        (
            Format::Protobuf,
            "uint64 x = 1;",
            "18446744073709551615",
            "",
        ),
        (
            Format::Protobuf,
            "google.protobuf.Timestamp x = 1;",
            r#""2024-03-02T09:00:00.123456789Z""#,
            "",
        ),
        (
            Format::Protobuf,
            "google.type.Date x = 1;",
            r#"{"year":2024,"month":3}"#,
            r#""2024-03-00""#,
        ),
        (
            Format::Protobuf,
            "google.protobuf.Struct x = 1;",
            r#"{"a":[1.5,null],"b":{}}"#,
            "",
        ),
        (
            Format::Protobuf,
            "google.protobuf.Any x = 1;",
            r#"{"@type":"type.googleapis.com/Row"}"#,
            "",
        ),
        (
            Format::Json,
            r#""x":{"type":"integer"}"#,
            "9223372036854775808",
            "",
        ),
        (Format::Json, r#""x":{"type":"object"}"#, r#"{"a":1}"#, ""),
        (
            Format::Json,
            r#""x":{"type":["integer","null"],"default":1}"#,
            "null",
            "",
        ),
        (
            Format::Json,
            r#""x":{"anyOf":[{"type":"number"},{"type":"string"}]}"#,
            r#""7.25""#,
            "",
        ),
    ] {
        let codec = codec(format, body);
        let mut payload = Vec::new();
        codec
            .from_json(format!(r#"{{"x":{written}}}"#).as_bytes(), &mut payload)
            .unwrap();
        let Decoded { schema, value, .. } = codec.read(&payload).unwrap();
        let expected = format!(
            r#"{{"x":{}}}"#,
            if read.is_empty() { written } else { read }
        );
        assert_eq!(to_json(Some(&schema.unwrap()), &value), expected);
    }
}

#[test]
fn an_envelope_is_read_by_its_schema() {
    let record = br#"{"schema":{"type":"struct","fields":[
        {"field":"p","type":"bytes","name":"org.apache.kafka.connect.data.Decimal","parameters":{"scale":"2"}},
        {"field":"d","type":"int32","name":"io.debezium.time.Date"}]},"payload":{"p":"BOI=","d":20455}}"#;
    let reader = Reader::default();
    assert_eq!(
        reader.read(record, &[]).unwrap().unwrap().to_json(),
        r#"{"p":12.50,"d":"2026-01-02"}"#
    );
    assert!(
        reader
            .read(br#"{"schema":"public","payload":1}"#, &[])
            .is_none()
    );
    crate::fuzz::mutations(record, 500).for_each(|bytes| fuzz(&bytes));
}

#[test]
fn a_field_has_one_name_in_all_versions() {
    let city = r#"{"name":"city","type":"int","aliases":["town"]}"#;
    for (format, versions, expected) in [
        (
            Format::Avro,
            [r#"{"name":"town","type":"int"}"#, city],
            "town | town | city | city",
        ),
        (
            Format::Protobuf,
            ["int32 a = 1;", "int32 old = 1; int32 a = 2;"],
            "a | a a_2 | old | old a",
        ),
        (
            Format::Protobuf,
            ["int32 a = 1; int32 b = 2;", "int32 b = 1;"],
            "a b | b | a b | b",
        ),
        (
            Format::Protobuf,
            [
                "oneof pay { int32 a = 1; }",
                "oneof ship { int32 b = 2; } oneof pay { int32 a = 1; }",
            ],
            "pay_0 | ship_0 pay_0 | pay_1 | ship_0 pay_1",
        ),
    ] {
        let mut names = Names::default();
        let mut seen = Vec::new();
        for _ in 0..2 {
            for body in versions {
                let aligned = names.align(codec(format, body).schema().unwrap());
                seen.push(
                    Vec::from_iter(aligned.fields().iter().map(crate::Field::name)).join(" "),
                );
            }
            names.take_latest();
        }
        assert_eq!(seen.join(" | "), expected);
    }
}
