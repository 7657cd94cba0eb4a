//! JSON of any bytes.

use super::decoder::RowDecoder;
use super::{Decoder, Json, Mapping, Reader};
use crate::{Schema, Value};

pub(crate) fn text(bytes: &[u8]) {
    let parsed = Json::parse(bytes);
    if serde_json::from_slice::<serde_json::Value>(bytes).is_ok()
        && bytes.len() <= super::MAX_NUMBER_BYTES
    {
        assert!(parsed.is_ok(), "serde reads it");
    }

    let mapping = Mapping::default();
    if let Ok(json) = &parsed {
        assert!(serde_json::from_str::<serde::de::IgnoredAny>(&json.to_string()).is_ok());
        assert_eq!(Json::parse(format!("{json:#}")).as_ref(), Ok(json));
        assert!(Reader::new(bytes).skip().is_ok());
        if let Ok(schema) = mapping.schema_from_json(&json["schema"]) {
            read_as(&schema, json["payload"].to_string().as_bytes());
        }
    }

    if let Ok(value) = mapping.decode(None, bytes) {
        assert!(mapping.encode(None, &value).is_ok());
    }

    let inner = Schema::map(Schema::string(), Schema::array(Schema::decimal(2)));
    read_as(
        &Schema::structure([("SCHEMA", Schema::string()), ("payload", inner)]),
        bytes,
    );
}

/// Each line is a record. Whatever a `RowDecoder` accepts, a `Decoder` must read alike.
pub(crate) fn rows(bytes: &[u8]) {
    let inner = Schema::structure([("X", Schema::array(Schema::int64()))]);
    let schema = Schema::structure([
        ("ID", Schema::int64()),
        ("N", Schema::int32()),
        ("도시", Schema::string()),
        ("PRICE", Schema::float64()),
        ("T", Schema::string()),
        ("t", Schema::decimal(2)),
        ("IN", inner),
    ]);
    let strict = Decoder::new(&schema);
    let decoders = [
        strict.clone().only([0, 3, 4]),
        strict.clone().guessed(false).lenient(),
        strict.clone().guessed(true).lenient(),
        strict,
    ];

    for decoder in &decoders {
        let Some(mut fast) = RowDecoder::new(decoder) else {
            return;
        };
        let mut row = vec![Value::Null; schema.fields().len()];
        for record in bytes.split(|byte| *byte == b'\n') {
            if fast.fill(record, &mut row).is_some() {
                let mut has_doubt = false;
                let expected = decoder.decode_doubting(record, &mut 0, &mut has_doubt);
                // The text tells 0.0 from -0.0.
                assert_eq!(
                    format!("{expected:?}"),
                    format!("Ok({:?})", Value::Struct(row.clone()))
                );
                assert!(!has_doubt);
            }
        }
    }
}

fn read_as(schema: &Schema, bytes: &[u8]) {
    let _ = (
        Decoder::new(schema).decode(bytes),
        Decoder::new(schema).lenient().decode(bytes),
    );
    if let Ok(value) = Mapping::default().decode(Some(schema), bytes) {
        assert_eq!(schema.validate(&value), Ok(()));
    }
}

#[cfg(test)]
#[test]
fn mutated_json_breaks_nothing() {
    let sample = r#"{"schema":{"type":"struct","fields":[{"field":"a","type":"array","items":{"type":"double"}},
        {"field":"b","type":"bytes","name":"org.apache.kafka.connect.data.Decimal","parameters":{"scale":"2"},
        "default":"AQ=="}]},"payload":{"a":[1,-2.5e3,"NaN"],"c":"\ud83d\ude00\n가","d":[true,null]}}"#;
    crate::fuzz::mutations(sample.as_bytes(), 5000).for_each(|bytes| text(&bytes));
}

#[cfg(test)]
#[test]
fn mutated_records_fill_a_row_as_they_decode() {
    let sample = r#"{"id":12,"n":-3,"도시":"서울","price":-0.0,"other":[1,{"a":null},true]}
{"id":123456789012345678,"n":2147483647,"도시":"\uc11c","price":0.1234567890123,"other":"a\"b"}
{"id": 1.0, "price": 1e3, "in": {"x": [1, 2]}, "T": "a", "t": 1.25}
 { "price" : 99999999999999.9 , "ID" : null , "id" : 7 }
{"price":007.50,"n":1}"#;
    crate::fuzz::mutations(sample.as_bytes(), 5000).for_each(|bytes| rows(&bytes));

    let decoder = Decoder::new(&Schema::structure([
        ("ID", Schema::int64()),
        ("PRICE", Schema::float64()),
    ]));
    let mut fast = RowDecoder::new(&decoder).unwrap();
    let mut row = vec![Value::Null; 2];
    let is_filled = sample
        .lines()
        .map(|record| fast.fill(record.as_bytes(), &mut row).is_some());
    assert_eq!(Vec::from_iter(is_filled), [true, true, true, false, true]);
}
