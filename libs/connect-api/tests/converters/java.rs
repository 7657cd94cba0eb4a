//! Kafka's converters and ours get the same records and the same bytes.

use base64::prelude::{BASE64_STANDARD, Engine};
use ottla_connect_api::{Catalogue, Schema, SchemaAndValue, Value};
use ottla_formats::java;
use ottla_formats::json::{Json, Mapping};
use ottla_tests::{program, recorded};

use crate::converters::converter;
use crate::converters::random::Random;

type Settings = &'static [(&'static str, &'static str)];

const PLAIN_JSON: Settings = &[("schemas.enable", "false")];
const JSON_SETTINGS: [Settings; 4] = [
    &[],
    PLAIN_JSON,
    &[("decimal.format", "numeric")],
    &[("replace.null.with.default", "false")],
];
const PRIMITIVE: [&str; 7] = [
    "BooleanConverter",
    "ByteArrayConverter",
    "DoubleConverter",
    "FloatConverter",
    "IntegerConverter",
    "LongConverter",
    "ShortConverter",
];

/// The questions for Java, each with our own answer.
#[derive(Default)]
struct Cases(Vec<(Json, Json)>);

impl Cases {
    fn encode(
        &mut self,
        class: &str,
        settings: Settings,
        data: &SchemaAndValue,
    ) -> Option<Vec<u8>> {
        let bytes = converter(class, settings).encode("t", data);
        self.add(
            class,
            settings,
            ("encode", described(data)),
            bytes.as_ref().ok().map(|bytes| base64(bytes.as_deref())),
        );
        Some(bytes.ok()??.to_vec())
    }

    fn decode(&mut self, class: &str, settings: Settings, bytes: Option<&[u8]>) {
        let data = converter(class, settings)
            .decode("t", bytes.map(|bytes| bytes.to_vec().into()).as_ref());
        self.add(
            class,
            settings,
            ("decode", base64(bytes)),
            data.ok().as_ref().map(described),
        );
    }

    fn add(&mut self, class: &str, settings: Settings, call: (&str, Json), answer: Option<Json>) {
        let settings = Json::object(settings.iter().map(|(key, value)| (*key, (*value).into())));
        self.0.push((
            Json::object([("class", class.into()), ("settings", settings), call]),
            answer.unwrap_or("refused".into()),
        ));
    }

    fn compare(self, name: &str) {
        let asked: String = self
            .0
            .iter()
            .map(|(question, _)| format!("{question}\n"))
            .collect();
        let answers = recorded::text_of(
            recorded::PREVIOUS,
            name,
            &[&asked, include_str!("Converters.java")],
            || {
                program::run_with(
                    program::java_with(
                        &program::previous_class_path(),
                        "libs/connect-api/tests/converters/Converters.java",
                        &[],
                    ),
                    &asked,
                )
                .ok()
            },
        );

        assert_eq!(answers.lines().count(), self.0.len());
        let differing = self
            .0
            .iter()
            .zip(answers.lines())
            .filter(|((_, ours), theirs)| Json::parse(theirs).unwrap() != *ours);
        let mut differing: Vec<_> = differing
            .map(|((question, ours), theirs)| format!("{question}\n ours {ours}\n Java {theirs}"))
            .collect();
        differing.sort_by_key(String::len);
        assert!(
            differing.is_empty(),
            "{} differ:\n{}",
            differing.len(),
            differing[..differing.len().min(12)].join("\n")
        );
    }
}

fn base64(bytes: Option<&[u8]>) -> Json {
    bytes.map(|bytes| BASE64_STANDARD.encode(bytes)).into()
}

fn described(data: &SchemaAndValue) -> Json {
    let schema = data
        .schema
        .as_ref()
        .map(|schema| Mapping::default().schema_to_json(schema).unwrap());
    Json::object([("schema", schema.into()), ("value", tagged(&data.value))])
}

/// A value with its type, in a form that no converter has a part in.
fn tagged(value: &Value) -> Json {
    let (tag, content): (&str, Json) = match value {
        Value::Null => return Json::Null,
        Value::Float32(number) => ("FLOAT32", number.to_bits().cast_signed().into()),
        Value::Float64(number) => ("FLOAT64", number.to_bits().cast_signed().into()),
        Value::Date(days) => ("Date", (i64::from(*days) * 86_400_000).into()),
        Value::Time(ms) => ("Date", (*ms).into()),
        Value::Timestamp(ms) => ("Date", (*ms).into()),
        Value::Array(values) | Value::Struct(values) => {
            (value.kind(), Json::array(values.iter().map(tagged)))
        }
        Value::Map(entries) => (
            "MAP",
            Json::array(
                entries
                    .iter()
                    .map(|(key, value)| Json::array([tagged(key), tagged(value)])),
            ),
        ),
        _ => (value.kind(), java::to_string(None, value).into()),
    };
    Json::array([tag.into(), content])
}

fn has(value: &Value, is_wanted: fn(&Value) -> bool) -> bool {
    match value {
        _ if is_wanted(value) => true,
        Value::Array(values) | Value::Struct(values) => {
            values.iter().any(|value| has(value, is_wanted))
        }
        Value::Map(entries) => entries.iter().any(|(_, value)| has(value, is_wanted)),
        _ => false,
    }
}

#[test]
fn random_records_give_the_bytes_of_java() {
    let mut cases = Cases::default();
    let mut random = Random::new(1, false);
    for _ in 0..400 {
        let schema = random.schema(3);
        let value = random.value(&schema);
        let data = SchemaAndValue::new(schema, value);
        let settings = random.pick(&JSON_SETTINGS);
        let bytes = cases.encode("JsonConverter", settings, &data).unwrap();
        // Java reads the "NaN" that it writes as 0, and -0.0 too.
        if ["NaN", "Infinity", "-0.0"]
            .iter()
            .all(|text| !String::from_utf8_lossy(&bytes).contains(text))
        {
            cases.decode("JsonConverter", settings, Some(&bytes));
            // Without a schema, it cuts a long decimal to 64 bits.
            if !settings.contains(&("decimal.format", "numeric")) {
                cases.decode("JsonConverter", PLAIN_JSON, Some(&bytes));
            }
        }

        // Java's structs always know their schemas, and it refuses a decimal without one.
        if !has(&data.value, |value| {
            matches!(value, Value::Decimal(_) | Value::Struct(_))
        }) {
            cases.encode(
                "JsonConverter",
                settings,
                &SchemaAndValue::schemaless(data.value.clone()),
            );
        }

        if data.schema.as_ref().unwrap().kind().is_primitive() {
            for class in PRIMITIVE {
                if let Some(bytes) = cases.encode(class, &[], &data) {
                    cases.decode(
                        random.pick(&[class, "IntegerConverter", "DoubleConverter"]),
                        &[],
                        Some(&bytes),
                    );
                }
            }
        }

        // Java prints the address of an array of bytes.
        if !has(&data.value, |value| matches!(value, Value::Bytes(_))) {
            let settings = random.pick::<Settings>(&[
                &[],
                &[("converter.encoding", "UTF-16")],
                &[("converter.encoding", "UTF-16LE")],
            ]);
            let bytes = cases.encode("StringConverter", settings, &data);
            cases.decode("StringConverter", settings, bytes.as_deref());
        }
        cases.encode("SimpleHeaderConverter", &[], &data);
    }
    cases.compare("converters-random");
}

#[test]
fn odd_bytes_are_read_as_java_reads_them() {
    let mut cases = Cases::default();
    let envelope =
        |schema: &str, payload: &str| format!(r#"{{"schema": {schema}, "payload": {payload}}}"#);
    let texts = [
        "",
        " ",
        "null",
        "007",
        "1e3",
        "-0.0",
        "\u{feff}[1]",
        "{",
        "tea",
        "{\"a\":1,\"b\":2,\"a\":3}",
        "\"\\u00e9\"",
    ];

    let envelopes = [
        envelope("null", "{\"a\": 1.5}"),
        envelope(r#"{"type": "int32"}"#, "null"),
        envelope(r#"{"type": "int32", "default": 4}"#, "null"),
        envelope(r#"{"type": "float64"}"#, "1"),
        envelope(r#"{"type": "float"}"#, "1"),
        envelope(r#"{"type": "array"}"#, "[]"),
        envelope(
            r#"{"type": "struct", "fields": [{"field": "a", "type": "string", "optional": true}]}"#,
            r#"{"b": 1}"#,
        ),
        envelope(
            r#"{"type": "struct", "fields": [{"field": "a", "type": "string"}]}"#,
            "{}",
        ),
        envelope(
            r#"{"type": "bytes", "name": "org.apache.kafka.connect.data.Decimal", "parameters": {"scale": "2"}}"#,
            "1.5",
        ),
        r#"{"schema": null, "payload": 1, "more": 2}"#.into(),
    ];

    let content: Settings = &[(
        "schema.content",
        r#"{"type": "struct", "fields": [{"field": "a", "type": "int8"}]}"#,
    )];
    for text in texts
        .into_iter()
        .chain(envelopes.iter().map(String::as_str))
    {
        for settings in [&[], PLAIN_JSON, content] {
            cases.decode("JsonConverter", settings, Some(text.as_bytes()));
        }
    }

    let headers = "|true|null| 1|+5|1.0|1.5|-129|70000|9223372036854775808|1e40|1e400|.5|1x|tea time|a:b|\"q\"|2024-02-29|\
        10:20:30.400Z|2024-02-29T10:20:30.400Z|[]|[1, 300]|[1, 2.5]|[1,\"a\"]|[1,null]|[null]|[1,]|[a]|[[1],[2]]|{}|{\"a\":1}|\
        {\"a\":1,\"b\":\"c\"}|{1:true,\"b\":2}|{\"a\":\"2024-02-29\"}|[\"a\\\"b\"]|{\"a\"|카프카";
    for text in headers.split('|') {
        cases.decode("SimpleHeaderConverter", &[], Some(text.as_bytes()));
    }

    let korean = SchemaAndValue::new(Schema::string(), "카프카 a");
    for settings in [
        &[("converter.encoding", "EUC-KR")] as Settings,
        &[("converter.encoding", "MS949")],
        &[],
    ] {
        let bytes = cases.encode("StringConverter", settings, &korean);
        cases.decode("StringConverter", settings, bytes.as_deref());
        cases.decode(
            "StringConverter",
            &[("converter.encoding", "ISO-8859-1")],
            bytes.as_deref(),
        );
    }

    for class in
        PRIMITIVE
            .into_iter()
            .chain(["JsonConverter", "StringConverter", "SimpleHeaderConverter"])
    {
        cases.encode(class, &[], &SchemaAndValue::NULL);
        cases.decode(class, &[], None);
        cases.decode(class, &[], Some(b"\xffa"));
    }
    cases.compare("converters-odd");
}

#[test]
fn the_keys_are_those_of_java() {
    let mut cases = Cases::default();
    for class in
        PRIMITIVE
            .into_iter()
            .chain(["JsonConverter", "StringConverter", "SimpleHeaderConverter"])
    {
        let definition = Catalogue::built_in().definition(class).unwrap();
        let keys = definition.keys().iter().map(|key| {
            let key = Json::parse(serde_json::to_string(key).unwrap()).unwrap();
            let facts = ["type", "default_value", "importance"].map(|name| key[name].clone());
            (key["name"].as_str().unwrap().to_owned(), Json::array(facts))
        });
        cases.add(class, &[], ("keys", true.into()), Some(Json::object(keys)));
    }
    cases.compare("converters-keys");
}

#[test]
fn a_converter_that_is_mixed_up_names_the_right_one() {
    let advice = |class, settings, bytes: &[u8]| {
        converter(class, settings)
            .decode("t", Some(&bytes.to_vec().into()))
            .unwrap_err()
            .to_string()
    };
    assert!(advice("JsonConverter", &[], b"\0\0\0\0\x01\x06tea").contains("AvroConverter"));
    assert!(advice("JsonConverter", &[], b"\0\0\0\0\x01{}").contains("JsonSchemaConverter"));
    assert!(advice("JsonConverter", &[], b"tea").contains("StringConverter"));
    assert!(
        advice("JsonConverter", &[], b"{\"a\": 1}")
            .ends_with("The key to change is schemas.enable.")
    );
    assert!(advice("LongConverter", &[], b"12").contains("StringConverter"));
}
