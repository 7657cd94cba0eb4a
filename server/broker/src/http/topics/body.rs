//! The records in the body of `POST /topics/NAME`, by its content type.

use axum::http::header::{
    AUTHORIZATION, CONTENT_ENCODING, CONTENT_TYPE, COOKIE, PROXY_AUTHORIZATION,
};
use axum::http::request::Parts;
use axum::http::{HeaderMap, HeaderName};
use base64::prelude::{BASE64_STANDARD, Engine as _};
use bytes::Bytes;
use ottla_client::ProducerRecord;
use serde::Deserialize;
use serde::de::IgnoredAny;
use serde_json::value::RawValue;

use super::{Destination, Error};

const JSON_LINES: [&str; 5] = [
    "application/x-ndjson",
    "application/ndjson",
    "application/jsonl",
    "application/jsonlines",
    "application/x-jsonlines",
];
const REST_PROXY: &str = "application/vnd.kafka";
/// Each record costs the node more than its bytes.
const RECORDS_MAX: usize = 100_000;

/// A request's records, before any schema is applied.
pub(super) struct Posted {
    pub(super) records: Vec<ProducerRecord>,
    /// The schemas of the keys and of the values.
    pub(super) schemas: [SchemaChoice; 2],
    pub(super) is_rest_proxy: bool,
    /// The line of each record, if the body has JSON lines.
    lines: Vec<usize>,
}

#[derive(Clone)]
pub(super) enum SchemaChoice {
    None,
    /// The latest schema of the topic's subject, if it has one.
    Latest,
    Id(i32),
    /// A schema to register, with its `schemaType`.
    Text(&'static str, String),
}

/// The body of a produce request of the REST Proxy's API v2.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Envelope<'a> {
    #[serde(borrow)]
    records: Vec<Embedded<'a>>,
    key_schema: Option<String>,
    key_schema_id: Option<i32>,
    value_schema: Option<String>,
    value_schema_id: Option<i32>,
}

/// A misspelt `value` must not become a tombstone, so unknown fields are refused.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Embedded<'a> {
    #[serde(borrow)]
    key: Option<&'a RawValue>,
    #[serde(borrow)]
    value: Option<&'a RawValue>,
    partition: Option<i32>,
}

impl Posted {
    pub(super) fn parse(
        destination: &Destination,
        head: &Parts,
        body: &Bytes,
    ) -> Result<Self, Error> {
        if head
            .headers
            .get(CONTENT_ENCODING)
            .is_some_and(|encoding| encoding != "identity")
        {
            return Err(Error::new(415, "a body cannot have a Content-Encoding"));
        }
        let content_type = head
            .headers
            .get(CONTENT_TYPE)
            .and_then(|it| it.to_str().ok()?.split(';').next());
        let content_type = content_type.unwrap_or_default().trim().to_ascii_lowercase();

        let (common, schema) = parse_query(destination, head)?;
        let mut posted = Self {
            records: Vec::new(),
            schemas: [schema.clone(), schema],
            is_rest_proxy: false,
            lines: Vec::new(),
        };
        let text = body.slice_ref(body.strip_prefix("\u{feff}".as_bytes()).unwrap_or(body));
        if let Some(suffix) = content_type.strip_prefix(REST_PROXY) {
            posted.read_envelope(suffix, &text, &common)?;
        } else if JSON_LINES.contains(&&*content_type) {
            posted.read_lines(&text, &common)?;
        } else {
            let value = Some(body.clone());
            posted.records.push(ProducerRecord { value, ..common });
        }
        Ok(posted)
    }

    /// Says which record a sentence is about.
    pub(super) fn blame(&self, index: usize, sentence: impl std::fmt::Display) -> String {
        match self.lines.get(index) {
            Some(line) => format!("line {line}: {sentence}"),
            None if self.is_rest_proxy => format!("record {}: {sentence}", index + 1),
            None => sentence.to_string(),
        }
    }

    fn read_lines(&mut self, body: &Bytes, common: &ProducerRecord) -> Result<(), Error> {
        for (line, number) in body.split(|byte| *byte == b'\n').zip(1..) {
            let line = line.strip_suffix(b"\r").unwrap_or(line);
            if line.trim_ascii().is_empty() {
                continue;
            }
            let is_json =
                str::from_utf8(line).is_ok_and(|it| serde_json::from_str::<IgnoredAny>(it).is_ok());
            if !is_json {
                return Err(Error::new(
                    400,
                    format!("line {number}: it is not JSON in UTF-8"),
                ));
            }

            self.lines.push(number);
            let value = Some(body.slice_ref(line));
            self.push(ProducerRecord {
                value,
                ..common.clone()
            })?;
        }
        Ok(())
    }

    /// Reads a REST Proxy's request. `suffix` ends its content type, as `.json.v2+json` does.
    fn read_envelope(
        &mut self,
        suffix: &str,
        body: &[u8],
        common: &ProducerRecord,
    ) -> Result<(), Error> {
        self.is_rest_proxy = true;
        let format = suffix
            .trim_end_matches("+json")
            .trim_end_matches(".v2")
            .trim_end_matches(".v1");
        let schema_type = match format {
            "" | ".binary" | ".json" => None,
            ".avro" => Some("AVRO"),
            ".jsonschema" => Some("JSON"),
            ".protobuf" => Some("PROTOBUF"),
            _ => {
                return Err(Error::new(
                    415,
                    "the formats are binary, json, avro, jsonschema and protobuf",
                ));
            }
        };
        let is_binary = matches!(format, "" | ".binary");

        let envelope: Envelope<'_> = serde_json::from_slice(body).map_err(|error| {
            let code = if error.is_data() { 422 } else { 400 };
            Error::new(
                code,
                format!(r#"the body is not {{"records": [{{"value": …}}]}}: {error}"#),
            )
        })?;
        if envelope.records.is_empty() {
            return Err(Error::new(422, "records is empty"));
        }
        for (index, embedded) in envelope.records.iter().enumerate() {
            let bytes = |json: &RawValue| {
                if !is_binary {
                    return Ok(compact(json.get()));
                }
                let text = serde_json::from_str::<String>(json.get()).ok();
                let bytes = text.and_then(|text| BASE64_STANDARD.decode(text).ok());
                bytes
                    .map(Bytes::from)
                    .ok_or_else(|| Error::new(400, self.blame(index, "it is not base64")))
            };
            let record = ProducerRecord {
                key: embedded
                    .key
                    .map(bytes)
                    .transpose()?
                    .or_else(|| common.key.clone()),
                value: embedded.value.map(bytes).transpose()?,
                partition: common.partition.or(embedded.partition),
                ..common.clone()
            };
            self.push(record)?;
        }

        if is_binary {
            self.schemas = [SchemaChoice::None, SchemaChoice::None];
        } else if let Some(schema_type) = schema_type {
            let choose = |id: Option<i32>, text: Option<String>| {
                id.map(SchemaChoice::Id)
                    .or(text.map(|text| SchemaChoice::Text(schema_type, text)))
            };
            let key = choose(envelope.key_schema_id, envelope.key_schema);
            let value = choose(envelope.value_schema_id, envelope.value_schema);
            if key.is_none() && self.records.iter().any(|record| record.key.is_some()) {
                return Err(Error::new(
                    42201,
                    "the request has keys, but no key_schema or key_schema_id",
                ));
            }
            if value.is_none() && self.records.iter().any(|record| record.value.is_some()) {
                return Err(Error::new(
                    42202,
                    "the request has values, but no value_schema or value_schema_id",
                ));
            }
            self.schemas = [key, value].map(|choice| choice.unwrap_or(SchemaChoice::None));
        }
        Ok(())
    }

    fn push(&mut self, record: ProducerRecord) -> Result<(), Error> {
        if self.records.len() == RECORDS_MAX {
            return Err(Error::new(
                413,
                format!("a request has at most {RECORDS_MAX} records"),
            ));
        }
        self.records.push(record);
        Ok(())
    }
}

/// Returns the parts that all records of a request share, and whether their schemas apply.
fn parse_query(
    destination: &Destination,
    head: &Parts,
) -> Result<(ProducerRecord, SchemaChoice), Error> {
    let mut record = ProducerRecord {
        topic: (&destination.topic).into(),
        partition: destination.partition,
        ..ProducerRecord::default()
    };
    let mut schema = SchemaChoice::Latest;
    for (name, value) in form_urlencoded::parse(head.uri.query().unwrap_or_default().as_bytes()) {
        match (&*name, &*value) {
            ("key", key) if !key.contains(char::REPLACEMENT_CHARACTER) => {
                record.key = Some(key.to_owned().into());
            }
            ("raw", "" | "true") => schema = SchemaChoice::None,
            ("headers", names) => {
                for name in names.split(',') {
                    copy_header(name.trim(), &head.headers, &mut record)?;
                }
            }
            _ => {
                let known = "key=TEXT in UTF-8, headers=NAME,… and raw=true";
                return Err(Error::new(
                    400,
                    format!("the query cannot have this {name:.50}: it takes {known}"),
                ));
            }
        }
    }
    Ok((record, schema))
}

/// Gives the record each value of the request's header `name`.
fn copy_header(name: &str, headers: &HeaderMap, record: &mut ProducerRecord) -> Result<(), Error> {
    let is_login =
        |header: &HeaderName| [AUTHORIZATION, PROXY_AUTHORIZATION, COOKIE].contains(header);
    let header = name.parse().ok().filter(|header| !is_login(header));
    let header = header
        .ok_or_else(|| Error::new(400, format!("a record cannot get the header {name:.50}")))?;
    for value in headers.get_all(header) {
        let value = Bytes::copy_from_slice(value.as_bytes());
        record.headers.push((name.to_owned().into(), Some(value)));
    }
    Ok(())
}

/// Removes the white space between the tokens of valid JSON, as the REST Proxy does. A tree of
/// `serde_json` would round numbers and sort fields.
fn compact(json: &str) -> Bytes {
    let mut compact = Vec::with_capacity(json.len());
    let mut is_in_string = false;
    let mut is_escaped = false;
    for byte in json.bytes() {
        if is_in_string || !byte.is_ascii_whitespace() {
            compact.push(byte);
        }
        is_in_string ^= byte == b'"' && !is_escaped;
        is_escaped = byte == b'\\' && !is_escaped;
    }
    compact.into()
}

#[cfg(test)]
mod tests {
    #[test]
    fn compact_json_keeps_its_strings_and_digits() {
        let json = r#"{ "b \" ": [1.10, "\\" ],
            "a": 12345678901234567890123 }"#;
        assert_eq!(
            super::compact(json),
            r#"{"b \" ":[1.10,"\\"],"a":12345678901234567890123}"#
        );
    }
}
