//! Records of any bytes, in schemas that have every kind of type.

use std::sync::LazyLock;

use super::{Codec, Options};
use crate::{Format, ParsedSchema, wire};

pub(super) const AVRO: &str = r#"{"type": "record", "name": "Order", "namespace": "shop", "fields": [
    {"name": "id", "type": "long"},
    {"name": "note", "type": ["null", "string"], "default": null},
    {"name": "size", "type": {"type": "enum", "name": "Size", "symbols": ["S", "L"]}, "default": "L"},
    {"name": "price", "type": {"type": "fixed", "name": "Price", "size": 3, "logicalType": "decimal",
        "precision": 6, "scale": 2}},
    {"name": "at", "type": {"type": "long", "logicalType": "timestamp-millis"}},
    {"name": "tags", "type": {"type": "map", "values": {"type": "array", "items": "float"}}},
    {"name": "payer", "type": ["int", "bytes",
        {"type": "record", "name": "Card", "fields": [{"name": "valid", "type": "boolean"}]}]}]}"#;

pub(super) const PROTOBUF: &str = r#"syntax = "proto3"; package shop;
    import "google/protobuf/timestamp.proto"; import "confluent/type/decimal.proto";
    message Order {
        uint64 id = 7; optional string note = 2; Size size = 3; repeated sint32 counts = 4;
        google.protobuf.Timestamp at = 5; map<string, Card> cards = 6; confluent.type.Decimal price = 1;
        oneof payer { int32 account = 8; Card card = 9; }
        message Card { bool valid = 1; }
        enum Size { S = 0; L = 1; }
    }"#;

pub(super) const JSON: &str = r##"{"title": "Order", "type": "object", "required": ["id"], "properties": {
    "id": {"type": "integer"}, "note": {"type": ["string", "null"]}, "size": {"enum": ["S", "L"], "default": "L"},
    "tags": {"type": "object", "additionalProperties": {"type": "array", "items": {"type": "number"}}},
    "payer": {"oneOf": [{"type": "integer"}, {"$ref": "#/definitions/card"}]}},
    "definitions": {"card": {"type": "object", "properties": {"valid": {"type": "boolean"}}}}}"##;

pub(crate) fn record(bytes: &[u8]) {
    static CODECS: LazyLock<[Codec; 3]> = LazyLock::new(|| {
        [
            (Format::Avro, AVRO),
            (Format::Protobuf, PROTOBUF),
            (Format::Json, JSON),
        ]
        .map(|(format, text)| {
            Codec::new(
                &ParsedSchema::parse(format, text, &[]).expect("a schema"),
                Options::default(),
            )
            .expect("a codec")
        })
    });

    let _ = wire::split(bytes).and_then(|(_, rest)| wire::split_indexes(rest));
    for codec in &*CODECS {
        let _ = codec.from_json(bytes, &mut Vec::new());
        let _ = codec.to_json(bytes);
        if let Ok(value) = codec.decode(bytes) {
            let mut again = Vec::new();
            assert_eq!(
                codec.encode(codec.schema().ok(), &value, &mut again),
                Ok(())
            );
            assert_eq!(codec.decode(&again), Ok(value));
        }
    }
}

/// Translates a schema there and back, and reads the rest of the bytes with it.
pub(crate) fn schema(bytes: &[u8]) {
    let (text, payload) = bytes.split_at(memchr::memchr(0, bytes).unwrap_or(bytes.len()));
    for format in Format::ALL {
        let parsed = ParsedSchema::parse_stored(format, &String::from_utf8_lossy(text), &[]);
        let Some(codec) = parsed
            .ok()
            .and_then(|parsed| Codec::new(&parsed, Options::default()).ok())
        else {
            continue;
        };

        let payload = payload.get(1..).unwrap_or_default();
        let value = codec.decode(payload).unwrap_or_default();
        let _ = codec.to_json(payload);
        for other in Format::ALL
            .map(|format| Codec::for_schema(format, codec.schema().ok(), Options::default()))
        {
            let _ =
                other.and_then(|other| other.encode(codec.schema().ok(), &value, &mut Vec::new()));
        }
    }
}
