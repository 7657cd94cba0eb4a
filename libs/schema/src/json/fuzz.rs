//! JSON of any bytes.

use super::{Decoder, Json, Mapping, Reader};
use crate::Schema;

pub(crate) fn text(bytes: &[u8]) {
    let parsed = Json::parse(bytes);
    if serde_json::from_slice::<serde_json::Value>(bytes).is_ok() && bytes.len() <= super::MAX_NUMBER_BYTES {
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
    read_as(&Schema::structure([("SCHEMA", Schema::string()), ("payload", inner)]), bytes);
}

fn read_as(schema: &Schema, bytes: &[u8]) {
    let _ = (Decoder::new(schema).decode(bytes), Decoder::new(schema).lenient().decode(bytes));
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
