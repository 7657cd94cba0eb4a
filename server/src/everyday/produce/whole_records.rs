//! The lines of `ottla tail --output json`, as records to send again.

use std::borrow::Cow;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use bytes::Bytes;
use ottla_kafka::ProducerRecord;
use serde::Deserialize;
use serde_json::value::RawValue;

use crate::everyday::Result;
use crate::everyday::schemas::Encoder;

/// The headers in which Confluent's serializers may name the schemas of a key and a value.
const SCHEMA_HEADERS: [&str; 2] = ["__key_schema_id", "__value_schema_id"];

type Encode<'a> = dyn Fn(&[u8]) -> Result<Vec<u8>> + 'a;

/// A printed record. Its topic, partition and offset say where it was, and are not read.
#[derive(Deserialize)]
struct Printed<'a> {
    timestamp: Option<i64>,
    #[serde(borrow)]
    key: Option<&'a RawValue>,
    /// Only an explicit `null` is a tombstone.
    value: &'a RawValue,
    #[serde(default)]
    headers: Vec<PrintedHeader>,
}

#[derive(Deserialize)]
struct PrintedHeader {
    key: Plain,
    value: Option<Plain>,
}

/// The forms of bytes without a schema.
#[derive(Deserialize)]
#[serde(untagged, deny_unknown_fields)]
enum Plain {
    Text(String),
    Binary { base64: String },
}

/// Converts a line to a record without a topic, in the schemas of `encoder`.
pub(super) fn parse(line: &[u8], encoder: &Encoder) -> Result<ProducerRecord> {
    let printed: Printed<'_> = serde_json::from_slice(line)
        .map_err(|error| format!("it is no record as `tail --output json` prints: {error}"))?;
    let mut record = ProducerRecord {
        timestamp: printed.timestamp.filter(|ms| *ms >= 0),
        ..ProducerRecord::default()
    };
    for PrintedHeader { key, value } in printed.headers {
        record
            .headers
            .push((key.into_bytes()?, value.map(Plain::into_bytes).transpose()?));
    }

    let [key_header, value_header] = SCHEMA_HEADERS;
    if let Some(json) = printed.key {
        let encode = |json: &[u8]| encoder.key(json).map(Cow::into_owned);
        record.key = Some(convert(
            json,
            encoder.has_key_schema().then_some(&encode),
            key_header,
            &mut record,
        )?);
    }
    if printed.value.get() != "null" {
        let encode = |json: &[u8]| encoder.value(json).map(Cow::into_owned);
        record.value = Some(convert(
            printed.value,
            encoder.has_value_schema().then_some(&encode),
            value_header,
            &mut record,
        )?);
    }
    Ok(record)
}

/// Converts a printed key or value to bytes. Unless those are the original ones, `schema_header`
/// no longer describes them, and leaves the record.
fn convert(
    json: &RawValue,
    encode: Option<&Encode<'_>>,
    schema_header: &str,
    record: &mut ProducerRecord,
) -> Result<Bytes> {
    let plain = serde_json::from_str(json.get())
        .ok()
        .map(Plain::into_bytes)
        .transpose()?;
    let json = json.get().as_bytes();
    let bytes = match (encode, plain) {
        (None, Some(original)) => return Ok(original),
        (None, None) => json.to_vec(),
        (Some(encode), None) => encode(json)?,
        // The text of a record that lacked its schema may be JSON that fits.
        (Some(encode), Some(text)) => encode(json).or_else(|_| encode(&text))?,
    };
    record.headers.retain(|(name, _)| name != schema_header);
    Ok(bytes.into())
}

impl Plain {
    fn into_bytes(self) -> Result<Bytes> {
        match self {
            Self::Text(text) => Ok(text.into()),
            Self::Binary { base64 } => BASE64_STANDARD
                .decode(base64)
                .map(Bytes::from)
                .map_err(|error| format!("its base64 is invalid: {error}")),
        }
    }
}
