//! Serializers and deserializers on a registry in memory.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::{
    Definition, Deserializer, ErrorKind, MemoryRegistry, Registry, SchemaSerde, Serializer,
    Settings, Strategy,
};
use crate::{Format, Reference, Schema, Value};

fn record(fields: &str) -> Definition {
    Definition::new(
        Format::Avro,
        format!(r#"{{"type":"record","name":"Order","fields":[{fields}]}}"#),
    )
}

const ITEM: &str = r#"{"name":"item","type":"string"}"#;

fn item(name: &str) -> (Schema, Value) {
    (
        Schema::structure([("item", Schema::string())]).with_name("Order"),
        Value::Struct(vec![name.into()]),
    )
}

#[test]
fn a_record_begins_with_its_id_under_the_subject_of_its_strategy() {
    let registry = Arc::new(MemoryRegistry::default());
    let (schema, value) = item("tea");
    for (strategy, is_key) in [
        (Strategy::Topic, true),
        (Strategy::Record, false),
        (Strategy::TopicRecord, false),
    ] {
        let serializer = Serializer::new(
            registry.clone(),
            Format::Protobuf,
            Settings {
                strategy,
                is_key,
                ..Settings::default()
            },
        );
        assert_eq!(
            serializer.serialize("t", Some(&schema), &value).unwrap(),
            b"\0\0\0\0\x01\0\x0a\x03tea"
        );
    }
    assert_eq!(registry.subjects().unwrap(), ["Order", "t-Order", "t-key"]);
}

#[test]
fn without_registration_a_schema_is_looked_up_or_chosen() {
    let registry = Arc::new(MemoryRegistry::default());
    registry
        .insert(
            "t-value",
            9,
            record(&format!(
                r#"{{"name":"n","type":"int","default":4}},{ITEM}"#
            )),
        )
        .unwrap();

    let (schema, value) = item("tea");
    let write = |settings: Settings, schema: &Schema| {
        let serializer = Serializer::new(
            registry.clone(),
            Format::Avro,
            Settings {
                auto_register: false,
                ..settings
            },
        );
        serializer
            .serialize("t", Some(schema), &value)
            .map_err(|error| error.key.unwrap_or(error.message))
    };

    let latest = Settings {
        use_latest: true,
        ..Settings::default()
    };
    assert_eq!(
        write(Settings::default(), &schema).unwrap_err(),
        "auto.register.schemas"
    );
    assert_eq!(
        write(latest.clone(), &schema).unwrap(),
        b"\0\0\0\0\x09\x08\x06tea"
    );

    assert_eq!(
        write(latest, &schema.clone().with_name("Other")).unwrap_err(),
        "latest.compatibility.strict"
    );
    assert!(
        write(
            Settings {
                use_id: Some(9),
                ..Settings::default()
            },
            &schema
        )
        .is_ok()
    );

    assert_eq!(
        write(
            Settings {
                use_id: Some(8),
                ..Settings::default()
            },
            &schema
        )
        .unwrap_err(),
        "use.schema.id"
    );
}

#[test]
fn a_record_names_its_message_by_indexes_also_in_a_header() {
    let registry = Arc::new(MemoryRegistry::default());
    let shared = Definition::new(
        Format::Protobuf,
        r#"syntax = "proto3"; message Id { int32 n = 1; }"#,
    );
    registry.register("shared", &shared, false).unwrap();

    let text = r#"syntax = "proto3"; import "id.proto"; message A {} message B { map<int32, int32> m = 1; message C { Id id = 1; } }"#;
    let definition = Definition::new(Format::Protobuf, text)
        .with_references(vec![Reference::new("id.proto", "shared", 1)]);
    let value = BTreeMap::from([("id".to_owned(), BTreeMap::from([("n".to_owned(), 5)]))]);
    let serde = |id_in_header| {
        SchemaSerde::with_settings(
            registry.clone(),
            definition.clone(),
            Some("B.C"),
            Settings {
                id_in_header,
                ..Settings::default()
            },
        )
        .unwrap()
    };

    let bytes = serde(false).serialize("t", &value).unwrap();
    assert_eq!(bytes, [0, 0, 0, 0, 2, 4, 2, 0, 0x0a, 2, 8, 5]);
    let (name, header) = serde(true).writer("t").unwrap().header().unwrap();
    assert_eq!(
        (
            name,
            &header[..],
            &serde(true).serialize("t", &value).unwrap()[..]
        ),
        ("__value_schema_id", &bytes[..8], &bytes[8..])
    );

    let deserializer = Deserializer::new(registry.clone(), Settings::default());
    let read = deserializer
        .deserialize("t", &bytes[8..], Some(&header))
        .unwrap();
    assert_eq!(read.get("id"), Some(&Value::Struct(vec![5.into()])));
    assert_eq!(deserializer.deserialize("t", &bytes, None), Ok(read));
}

#[test]
fn unknown_ids_are_told_from_bad_bytes() {
    let deserializer = Deserializer::new(Arc::new(MemoryRegistry::default()), Settings::default());
    let kinds = [&b"\0\0\0\0\x07"[..], b"{}", b"\0\0", b""]
        .map(|bytes| deserializer.deserialize("t", bytes, None).unwrap_err().kind);
    assert_eq!(
        kinds,
        [
            ErrorKind::NotFound,
            ErrorKind::Data,
            ErrorKind::Data,
            ErrorKind::Data
        ]
    );
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct Order {
    item: String,
    size: Size,
    note: Option<String>,
    code: Vec<u8>,
    count: u64,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
enum Size {
    Small,
    Large,
}

fn avro_order() -> Definition {
    record(&format!(
        r#"{ITEM},{{"name":"size","type":{{"type":"enum","name":"Size","symbols":["Small","Large"]}},"default":"Large"}},
        {{"name":"note","type":["null","string"],"default":null}},{{"name":"code","type":"bytes","default":"a"}},
        {{"name":"count","type":"long","default":1}}"#
    ))
}

#[test]
fn a_type_of_serde_is_written_and_read_in_every_format() {
    let protobuf = r#"syntax = "proto3"; enum Size { Small = 0; Large = 1; }
        message Order { string item = 1; Size size = 2; optional string note = 3; bytes code = 4; uint64 count = 5; }"#;
    let json = r#"{"type": "object", "properties": {"item": {"type": "string", "minLength": 1}}}"#;
    for (definition, count) in [
        (avro_order(), 2),
        (Definition::new(Format::Protobuf, protobuf), u64::MAX),
        (Definition::new(Format::Json, json), u64::MAX),
    ] {
        let is_json = definition.format == Format::Json;
        let serde = SchemaSerde::new(Arc::new(MemoryRegistry::default()), definition).unwrap();
        let order = Order {
            item: "녹차".into(),
            size: Size::Small,
            note: Some(String::new()),
            code: vec![0, 255],
            count,
        };
        assert_eq!(
            serde
                .deserialize("t", &serde.serialize("t", &order).unwrap(), None)
                .as_ref(),
            Ok(&order)
        );

        assert_eq!(
            serde
                .serialize(
                    "t",
                    &Order {
                        item: String::new(),
                        ..order
                    }
                )
                .is_err(),
            is_json
        );
    }
}

#[test]
fn an_older_record_gets_the_readers_defaults() {
    let registry = Arc::new(MemoryRegistry::default());
    let old = SchemaSerde::new(
        registry.clone(),
        record(&format!(r#"{ITEM},{{"name":"gone","type":"string"}}"#)),
    )
    .unwrap();
    let bytes = old
        .serialize("t", &BTreeMap::from([("item", "tea"), ("gone", "x")]))
        .unwrap();
    let new = SchemaSerde::new(registry.clone(), avro_order()).unwrap();
    let order = Order {
        item: "tea".into(),
        size: Size::Large,
        note: None,
        code: vec![b'a'],
        count: 1,
    };

    assert_eq!(new.deserialize("t", &bytes, None), Ok(order));
    new.writer("t").unwrap();
    let latest = Deserializer::new(
        registry.clone(),
        Settings {
            use_latest: true,
            ..Settings::default()
        },
    );
    assert_eq!(
        latest.deserialize("t", &bytes, None).unwrap().get("size"),
        Some(&"Large".into())
    );

    let refused = registry
        .register(
            "t-value",
            &record(r#"{"name":"other","type":"int"}"#),
            false,
        )
        .unwrap_err();
    assert_eq!(
        (refused.kind, refused.code),
        (ErrorKind::Refused, Some(409))
    );
}
