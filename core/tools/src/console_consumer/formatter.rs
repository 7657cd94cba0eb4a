//! How records are printed: Kafka's `DefaultMessageFormatter` and its siblings.

use bytes::Bytes;
use ottla_client::ConsumerRecord;
use serde::Serialize;
use serde_json::Value;

use super::deserializer::Deserializer;
use super::records;
use crate::client_config::Properties;
use crate::json_output;

/// The class name prefixes of Kafka's formatters, in current and older releases.
const PACKAGES: [&str; 6] = [
    "org.apache.kafka.tools.consumer.",
    "kafka.tools.",
    "kafka.coordinator.group.GroupMetadataManager$",
    "kafka.coordinator.GroupMetadataManager$",
    "kafka.server.OffsetManager$",
    "kafka.coordinator.transaction.TransactionLog$",
];
/// The formatters for coordinators' records.
const OF_COORDINATORS: [&str; 4] = [
    "OffsetsMessageFormatter",
    "GroupMetadataMessageFormatter",
    "TransactionLogMessageFormatter",
    "ShareGroupMessageFormatter",
];

/// Formats a record of an internal topic. Returns `None` for a record type that it does not show.
pub(crate) type Show = fn(&ConsumerRecord) -> Result<Option<String>, String>;

/// Returns the name of one of Kafka's formatters without its package, or `None` for other classes.
fn kafka_formatter_name(class: &str) -> Option<&str> {
    let name = PACKAGES
        .iter()
        .find_map(|package| class.strip_prefix(package))
        .unwrap_or(class);
    let all = [
        "DefaultMessageFormatter",
        "LoggingMessageFormatter",
        "NoOpMessageFormatter",
    ];
    all.iter()
        .chain(&OF_COORDINATORS)
        .find(|known| **known == name)
        .copied()
}

/// The console consumer's record formatter: which fields it prints, with which separators and
/// deserialisers.
#[derive(Clone, Debug, Default)]
pub(crate) struct Formatter {
    /// Prints each record whole, as a line of JSON.
    pub is_json: bool,
    /// Print nothing.
    silent: bool,
    /// The formatter for coordinators' records. If it is set, the fields below are ignored.
    show: Option<Show>,
    timestamp: bool,
    partition: bool,
    offset: bool,
    delivery: bool,
    epoch: bool,
    headers: bool,
    key: bool,
    value: bool,
    key_separator: String,
    line_separator: String,
    headers_separator: String,
    null_literal: String,
    key_deserializer: Deserializer,
    value_deserializer: Deserializer,
    headers_deserializer: Deserializer,
}

impl Formatter {
    /// Creates the formatter for a Kafka class name, with the properties of `--formatter-property`.
    pub(crate) fn new(class: Option<&str>, properties: &Properties) -> Result<Self, String> {
        let class = class.unwrap_or("DefaultMessageFormatter");
        let Some(name) = kafka_formatter_name(class) else {
            return Err(format!(
                "java.lang.ClassNotFoundException: {class}: of org.apache.kafka.tools.consumer there are \
                 DefaultMessageFormatter, LoggingMessageFormatter, NoOpMessageFormatter, {}",
                OF_COORDINATORS.join(", ")
            ));
        };

        let is_set = |key: &str, default: bool| {
            properties
                .get(key)
                .map_or(default, |value| value.trim().eq_ignore_ascii_case("true"))
        };
        let text = |key: &str, default: &str| properties.get(key).unwrap_or(default).to_owned();
        let headers_deserializer = match properties.get("headers.deserializer") {
            Some(_) => "headers.deserializer",
            // The help of Kafka's tool uses this spelling.
            None => "header.deserializer",
        };
        Ok(Self {
            is_json: false,
            silent: name == "NoOpMessageFormatter",
            show: records::show(name),
            timestamp: is_set("print.timestamp", false),
            partition: is_set("print.partition", false),
            offset: is_set("print.offset", false),
            delivery: is_set("print.delivery", false),
            epoch: is_set("print.epoch", false),
            headers: is_set("print.headers", false),
            key: is_set("print.key", false),
            value: is_set("print.value", true),
            key_separator: text("key.separator", "\t"),
            line_separator: text("line.separator", "\n"),
            headers_separator: text("headers.separator", ","),
            null_literal: text("null.literal", "null"),
            key_deserializer: Deserializer::new(properties, "key.deserializer")?,
            value_deserializer: Deserializer::new(properties, "value.deserializer")?,
            headers_deserializer: Deserializer::new(properties, headers_deserializer)?,
        })
    }

    /// Appends a record's fields with their separators, and the line separator. Errors have Kafka's
    /// wording.
    pub(crate) fn write(&self, record: &ConsumerRecord, out: &mut Vec<u8>) -> Result<(), String> {
        self.write_delivery(record, None, out)
    }

    /// Appends a record like [`Self::write`], with its delivery count in a share group.
    pub(crate) fn write_delivery(
        &self,
        record: &ConsumerRecord,
        count: Option<i16>,
        out: &mut Vec<u8>,
    ) -> Result<(), String> {
        if self.silent {
            return Ok(());
        }
        if self.is_json {
            out.extend(self.to_json(record)?.into_bytes());
            return Ok(());
        }
        if let Some(show) = self.show {
            out.extend(show(record)?.unwrap_or_default().into_bytes());
            return Ok(());
        }

        let mut parts: Vec<String> = Vec::new();
        if self.timestamp {
            let kind = if record.log_append_time {
                "LogAppendTime"
            } else {
                "CreateTime"
            };
            parts.push(match record.timestamp {
                -1 => "NO_TIMESTAMP".to_owned(),
                timestamp => format!("{kind}:{timestamp}"),
            });
        }

        if self.partition {
            parts.push(format!("Partition:{}", record.partition));
        }
        if self.offset {
            parts.push(format!("Offset:{}", record.offset));
        }

        if self.delivery {
            parts.push(count.map_or("Delivery:NOT_PRESENT".to_owned(), |count| {
                format!("Delivery:{count}")
            }));
        }

        if self.epoch {
            parts.push(match record.leader_epoch {
                -1 => "Epoch:NOT_PRESENT".to_owned(),
                epoch => format!("Epoch:{epoch}"),
            });
        }

        let mut parts = Vec::from_iter(parts.into_iter().map(Bytes::from));
        if self.headers {
            parts.push(self.headers(record)?.into());
        }
        if self.key {
            parts.push(self.deserialize(&self.key_deserializer, record.key.as_ref())?);
        }
        if self.value {
            parts.push(self.deserialize(&self.value_deserializer, record.value.as_ref())?);
        }

        for (index, part) in parts.iter().enumerate() {
            let is_last = index + 1 == parts.len();
            let end = if is_last {
                &self.line_separator
            } else {
                &self.key_separator
            };
            out.extend_from_slice(part);
            out.extend_from_slice(end.as_bytes());
        }
        Ok(())
    }

    /// Formats a record as a line of JSON. Fails if a deserialiser does.
    fn to_json(&self, record: &ConsumerRecord) -> Result<String, String> {
        #[derive(Serialize)]
        struct Line<'a> {
            topic: &'a str,
            partition: i32,
            offset: i64,
            timestamp: i64,
            key: Value,
            value: Value,
            headers: Vec<Value>,
        }

        let field = |deserializer: &Deserializer, bytes: &Option<Bytes>| match bytes {
            Some(bytes) => deserializer
                .read(bytes)
                .map(|text| text.map_or_else(|| json_output::bytes(bytes), Value::String)),
            None => Ok(Value::Null),
        };
        let headers = record.headers.iter().map(|(key, value)| {
            let value = field(&self.headers_deserializer, value)?;
            Ok(serde_json::json!({"key": json_output::bytes(key), "value": value}))
        });
        Ok(json_output::line(&Line {
            topic: &record.topic,
            partition: record.partition,
            offset: record.offset,
            timestamp: record.timestamp,
            key: field(&self.key_deserializer, &record.key)?,
            value: field(&self.value_deserializer, &record.value)?,
            headers: headers.collect::<Result<_, String>>()?,
        }))
    }

    /// Formats a record's headers as `key:value` pairs, or as `NO_HEADERS`.
    fn headers(&self, record: &ConsumerRecord) -> Result<Vec<u8>, String> {
        if record.headers.is_empty() {
            return Ok(b"NO_HEADERS".to_vec());
        }
        let header = |(key, value): &(Bytes, Option<Bytes>)| {
            let value = self.deserialize(&self.headers_deserializer, value.as_ref())?;
            Ok([&key[..], b":", &value].concat())
        };
        let headers: Result<Vec<_>, String> = record.headers.iter().map(header).collect();
        Ok(headers?.join(self.headers_separator.as_bytes()))
    }

    /// Deserialises a key, value or header value into the bytes to print. One that is absent gives
    /// the null literal.
    fn deserialize(
        &self,
        deserializer: &Deserializer,
        bytes: Option<&Bytes>,
    ) -> Result<Bytes, String> {
        let Some(bytes) = bytes else {
            return Ok(self.null_literal.clone().into());
        };
        Ok(deserializer
            .read(bytes)?
            .map_or_else(|| bytes.clone(), Bytes::from))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn formatter(class: Option<&str>, properties: &[(&str, &str)]) -> Result<Formatter, String> {
        let mut given = Properties::default();
        for (key, value) in properties {
            given.set(key, Some(value));
        }
        Formatter::new(class, &given)
    }

    fn printed(properties: &[(&str, &str)], record: &ConsumerRecord) -> Bytes {
        let mut out = Vec::new();
        formatter(None, properties)
            .unwrap()
            .write(record, &mut out)
            .unwrap();
        out.into()
    }

    fn record() -> ConsumerRecord {
        ConsumerRecord {
            topic: "t".into(),
            partition: 1,
            offset: 7,
            timestamp: 1_000,
            log_append_time: false,
            key: Some(Bytes::from("k")),
            value: None,
            headers: vec![
                (Bytes::from("h"), Some(Bytes::from("x"))),
                (Bytes::from("i"), None),
            ],
            leader_epoch: 3,
        }
    }

    #[test]
    fn parts_are_in_the_order_of_the_original() {
        let all = [
            "timestamp",
            "partition",
            "offset",
            "delivery",
            "epoch",
            "headers",
            "key",
        ];
        let all: Vec<_> = all
            .iter()
            .map(|part| (format!("print.{part}"), "true"))
            .collect();
        let all: Vec<(&str, &str)> = all
            .iter()
            .map(|(key, value)| (key.as_str(), *value))
            .collect();
        let expected = "CreateTime:1000\tPartition:1\tOffset:7\tDelivery:NOT_PRESENT\tEpoch:3\th:x,i:null\tk\tnull\n";
        assert_eq!(printed(&all, &record()), expected);
        assert_eq!(printed(&[("print.value", "false")], &record()), "");
    }

    #[test]
    fn separators_literals_and_numbers() {
        let mut record = record();
        record.key = Some(Bytes::copy_from_slice(&5_i64.to_be_bytes()));
        record.headers.clear();
        let properties = [
            ("print.key", "true"),
            ("print.headers", "true"),
            ("key.separator", "|"),
            ("line.separator", ";"),
            ("null.literal", "NIL"),
            (
                "key.deserializer",
                "org.apache.kafka.common.serialization.LongDeserializer",
            ),
        ];
        assert_eq!(printed(&properties, &record), "NO_HEADERS|5|NIL;");
    }

    #[test]
    fn bytes_stay_bytes() {
        let key = &b"\x00\xff"[..];
        let value = &b"\xb0\xa1\x80 end"[..];
        let header = &b"\xfe"[..];
        let record = ConsumerRecord {
            key: Some(Bytes::from(key)),
            value: Some(Bytes::from(value)),
            headers: vec![(Bytes::from(header), Some(Bytes::from(header)))],
            ..record()
        };
        let said = printed(&[("print.key", "true"), ("print.headers", "true")], &record);
        let expected = [header, b":", header, b"\t", key, b"\t", value, b"\n"].concat();
        assert_eq!(said, expected);
    }

    #[test]
    fn formatters_are_known_by_all_their_names() {
        for class in [
            "org.apache.kafka.tools.consumer.OffsetsMessageFormatter",
            "kafka.coordinator.group.GroupMetadataManager$OffsetsMessageFormatter",
            "kafka.tools.DefaultMessageFormatter",
            "kafka.coordinator.transaction.TransactionLog$TransactionLogMessageFormatter",
            "NoOpMessageFormatter",
        ] {
            assert!(formatter(Some(class), &[]).is_ok(), "{class}");
        }

        let refused = formatter(Some("com.example.OffsetsMessageFormatter"), &[]).unwrap_err();
        assert!(
            refused.contains("com.example") && refused.contains("GroupMetadataMessageFormatter")
        );
    }
}
