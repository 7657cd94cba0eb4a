//! Confluent's converters on a real registry, against Confluent's client for Python.

use std::sync::Arc;

use base64::prelude::{BASE64_STANDARD, Engine};
use bytes::Bytes;
use ottla_connect_api::{ErrorKind, Schema, SchemaAndValue, Value};
use ottla_formats::Format;
use ottla_formats::json::{Json, Mapping};
use ottla_formats::registry::{Definition, Deserializer, HttpRegistry, Registry, Settings};
use ottla_tests::part::{Part, eventually};
use ottla_tests::peer::{Kind, Peer};
use ottla_tests::program::{command, run_with};

use crate::converters::converter;
use crate::converters::random::Random;

const CLASSES: [(&str, &str); 3] = [
    ("AVRO", "AvroConverter"),
    ("PROTOBUF", "ProtobufConverter"),
    ("JSON", "JsonSchemaConverter"),
];

fn start() -> (Part, Arc<HttpRegistry>, Peer) {
    let peer = Peer::start(Kind::Ottla, &[]);
    let server = Part::start(
        &["schema-registry-start"],
        &[("kafkastore.bootstrap.servers", &peer.bootstrap())],
    );
    let client = Arc::new(HttpRegistry::new(&server.url).unwrap());
    eventually("the registry takes schemas", || {
        client
            .register("first", &Definition::new(Format::Avro, "\"int\""), false)
            .ok()
    });
    (server, client, peer)
}

/// The answers of `records.py`, a line for each question.
fn python(url: &str, mode: &str, questions: &str) -> Vec<Json> {
    let program = ottla_tests::program::python();
    let script = command(&[
        program.to_str().unwrap(),
        "libs/connect-api/tests/converters/records.py",
        url,
        mode,
    ]);
    run_with(script, questions)
        .ok()
        .lines()
        .map(|line| Json::parse(line).unwrap())
        .collect()
}

fn bytes(json: &Json) -> Bytes {
    BASE64_STANDARD
        .decode(json.as_str().unwrap())
        .unwrap()
        .into()
}

fn shown(data: &SchemaAndValue) -> Json {
    let mapping = Mapping::default().numeric_decimals(true);
    Json::parse(mapping.encode(data.schema.as_ref(), &data.value).unwrap()).unwrap()
}

/// Protobuf has no null list. Without the label `optional`, it has no null at all.
fn without_null_lists(schema: &Schema, value: &Value) -> Value {
    let inner = |value| without_null_lists(schema.value_schema().unwrap(), value);
    match (value, schema.type_name()) {
        (Value::Null, "ARRAY") => Value::Array(Vec::new()),
        (Value::Null, "MAP") => Value::Map(Vec::new()),
        (Value::Array(values), _) => Value::Array(values.iter().map(inner).collect()),
        (Value::Map(entries), _) => Value::Map(
            entries
                .iter()
                .map(|(key, value)| (key.clone(), inner(value)))
                .collect(),
        ),
        (Value::Struct(values), _) => Value::Struct(
            schema
                .fields()
                .iter()
                .zip(values)
                .map(|(field, value)| without_null_lists(field.schema(), value))
                .collect(),
        ),
        _ => schema.or_default(value).clone(),
    }
}

#[test]
#[ignore = "needs Python"]
fn python_reads_random_records_and_writes_them_back() {
    let (server, client, _peer) = start();
    let settings = [
        ("schema.registry.url", &*server.url),
        ("optional.for.nullables", "true"),
    ];
    let deserializer = Deserializer::new(client, Settings::default());
    let mut random = Random::new(2, true);
    let mut questions = String::new();
    let mut expected = Vec::new();

    for index in 0..15 {
        let schema = random.structure(3);
        for (format, class) in CLASSES {
            let topic = format!("{format}-{index}");
            let mut converter = converter(class, &settings);
            for _ in 0..4 {
                let value = without_null_lists(&schema, &random.value(&schema));
                let record = converter
                    .encode(&topic, &SchemaAndValue::new(schema.clone(), value.clone()))
                    .unwrap()
                    .unwrap();
                assert_eq!(
                    converter.decode(&topic, Some(&record)).unwrap().value,
                    value,
                    "{format} {schema:?}"
                );

                let opened = deserializer.open(&topic, &record, None).unwrap();
                let json = opened.codec.to_json(opened.payload).unwrap();
                let question = [
                    ("format", format),
                    ("topic", &topic),
                    ("record", &BASE64_STANDARD.encode(&record)),
                    ("json", &json),
                ];
                questions += &format!(
                    "{}\n",
                    Json::object(question.map(|(key, text)| (key, text.into())))
                );
                expected.push((class, topic.clone(), value));
            }
        }
    }

    let answers = python(&server.url, "copy", &questions);
    assert_eq!(answers.len(), expected.len());
    for (answer, (class, topic, value)) in answers.iter().zip(expected) {
        assert_eq!(
            converter(class, &settings)
                .decode(&topic, Some(&bytes(answer)))
                .unwrap()
                .value,
            value,
            "{topic}"
        );
    }
}

#[test]
#[ignore = "needs Python"]
fn pythons_records_become_the_values_of_connect() {
    let (server, _, _peer) = start();
    let settings = [("schema.registry.url", &*server.url)];
    let answers = python(&server.url, "write", "");
    assert_eq!(answers.len(), 2 * CLASSES.len());
    for (answer, (format, class)) in answers.iter().zip(CLASSES.into_iter().cycle()) {
        let headers = answer["headers"].as_object().unwrap().iter();
        let headers: Vec<_> = headers
            .map(|(name, value)| (name.clone(), Some(bytes(value))))
            .collect();
        let data = converter(class, &settings)
            .decode_with_headers(format, Some(&bytes(&answer["record"])), &headers)
            .unwrap();
        assert_eq!(shown(&data), answer["expected"]);
        assert_eq!(data.schema.unwrap().version(), Some(1));
    }

    let error = converter("AvroConverter", &settings)
        .decode("PROTOBUF", Some(&bytes(&answers[1]["record"])))
        .unwrap_err();
    assert!(
        error
            .message
            .ends_with("io.confluent.connect.protobuf.ProtobufConverter."),
        "{error}"
    );
}

#[test]
fn only_a_fault_of_the_record_may_be_skipped() {
    let (mut server, client, _peer) = start();
    let url = server.url.clone();
    let mut converter = converter(
        "AvroConverter",
        &[("schema.registry.url", &url), ("max.retries", "0")],
    );
    let record = converter
        .encode("a/카", &SchemaAndValue::new(Schema::string(), "tea"))
        .unwrap();
    assert_eq!(
        converter.decode("a/카", record.as_ref()).unwrap().value,
        "tea".into()
    );

    assert_eq!(client.subjects().unwrap(), ["a/카-value", "first"]);
    let number = Definition::new(Format::Avro, "\"int\"");
    assert!(
        !client
            .test_compatibility("a/카-value", &number)
            .unwrap()
            .is_empty()
    );
    assert_eq!(client.test_compatibility("new", &number), Ok(Vec::new()));
    assert_eq!(
        (
            client.versions("first"),
            client.delete("first", None, false)
        ),
        (Ok(vec![1]), Ok(vec![1]))
    );

    assert_eq!(
        converter
            .encode("a/카", &SchemaAndValue::new(Schema::int32(), 1))
            .unwrap_err()
            .kind,
        ErrorKind::Record
    );

    let mut failure = |bytes: &'static [u8]| {
        converter
            .decode("a/카", Some(&Bytes::from_static(bytes)))
            .map_err(|error| (error.kind, error.to_string()))
    };
    assert!(
        matches!(failure(b"{}"), Err((ErrorKind::Record, message)) if message.contains("json.JsonConverter"))
    );
    assert!(
        matches!(failure(b"\0\0\0\0\x63"), Err((ErrorKind::Record, message)) if message.contains("schema 99"))
    );

    server.kill();
    assert!(matches!(
        failure(b"\0\0\0\0\x64"),
        Err((ErrorKind::Retriable, _))
    ));
    assert!(failure(b"\0\0\0\0\x02\x06tea").is_ok());
}
