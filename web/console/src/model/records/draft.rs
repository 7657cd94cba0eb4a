//! Records on their way to a topic: typed into a form, or read before and sent again.

use std::collections::BTreeMap;

use ottla_client::partitioner::partition_for_key;
use ottla_protocol::Bytes;
use ottla_record::{BatchBuilder, BatchOptions, Header, Record};

use super::content::{Content, Side, from_hex};
use super::fetched::decompressors;
use super::{Row, estimated_size};
use crate::model::command::Command;
use crate::model::words::t;

/// Batches stay well below Kafka's default `max.message.bytes`, unless one record is larger.
const BATCH_BYTES_MAX: usize = 256 << 10;
/// Stands for null in the input of the console producer.
const NULL_MARKER: &str = "NULL";

/// A record as the user has entered it in the form for producing, before it is serialised.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Draft {
    pub key: EnteredText,
    pub value: EnteredText,
    pub headers: Vec<(String, EnteredText)>,
}

/// The text that the user has entered for a key, value or header value, with its chosen encoding.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct EnteredText {
    pub encoding: Encoding,
    pub text: String,
}

/// The way in which entered text becomes a record's bytes: as text, as hex, as null or through a
/// schema.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Encoding {
    #[default]
    Text,
    Hex,
    Null,
    /// JSON, to be serialized by the topic's schema.
    Schema,
}

/// By the schema of a side, if it has one. The error is a sentence.
pub(crate) type Serialize<'a> = &'a dyn Fn(Side, &str) -> Result<Bytes, String>;

impl Default for Draft {
    fn default() -> Self {
        let key = EnteredText {
            encoding: Encoding::Null,
            text: String::new(),
        };
        Self {
            key,
            value: EnteredText::default(),
            headers: Vec::new(),
        }
    }
}

impl EnteredText {
    /// Converts the typed text to bytes in its chosen encoding, or to `None` for a null. The error
    /// is a message for the user.
    pub(crate) fn bytes(
        &self,
        side: Side,
        serialize: Serialize<'_>,
    ) -> Result<Option<Bytes>, String> {
        match self.encoding {
            Encoding::Null => Ok(None),
            Encoding::Schema => serialize(side, &self.text).map(Some),
            Encoding::Text => Ok(Some(self.text.clone().into())),
            Encoding::Hex => from_hex(&self.text)
                .map(|bytes| Some(bytes.into()))
                .ok_or_else(|| {
                    t!(
                        "바이트마다 16진수 두 자리를 적으세요. 예: 00 ff 1a",
                        "Write two hex digits for each byte, such as 00 ff 1a."
                    )
                }),
        }
    }
}

impl Draft {
    /// Builds the record to produce from the key, value and headers that the user has entered.
    pub(crate) fn record(&self, serialize: Serialize<'_>) -> Result<Record, String> {
        let header = |(name, value): &(String, EnteredText)| {
            Ok(Header {
                key: name.clone().into(),
                value: value.bytes(Side::Value, serialize)?,
            })
        };
        let headers = self
            .headers
            .iter()
            .map(header)
            .collect::<Result<_, String>>()?;
        Ok(Record {
            key: self.key.bytes(Side::Key, serialize)?,
            value: self.value.bytes(Side::Value, serialize)?,
            headers,
            ..Record::default()
        })
    }
}

/// Returns a dead letter's original topic, from the header that Connect, Streams, share groups or
/// Spring add.
pub(crate) fn original_topic(record: &Record) -> Option<String> {
    const NAMES: [&str; 4] = [
        "__connect.errors.topic",
        "__streams.errors.topic",
        "__dlq.errors.topic",
        "kafka_dlt-original-topic",
    ];
    let header = record
        .headers
        .iter()
        .rfind(|header| NAMES.contains(&&*header.key_text()))?;
    String::from_utf8(header.value.as_ref()?.to_vec()).ok()
}

/// Returns the partition that Kafka's Java producer would choose for the record's key. A record
/// without a key goes to `keyless` modulo the number of partitions.
pub(crate) fn partition_of(record: &Record, partitions: i32, keyless: i32) -> i32 {
    record
        .key
        .as_ref()
        .map_or(keyless.rem_euclid(partitions), |key| {
            partition_for_key(key, partitions)
        })
}

/// Encodes rows as record batches, and returns each with its partition and its number of records.
/// Keys, values and headers keep their bytes, and the records of a partition their order; all get
/// the timestamp `now_ms`.
pub(crate) fn batches_of(rows: &[Row], now_ms: i64) -> Vec<(i32, usize, Bytes)> {
    let mut open = BTreeMap::<i32, (BatchBuilder, usize)>::new();
    let mut batches = Vec::new();
    let mut close = |partition, batch: &BatchBuilder| {
        batches.push((
            partition,
            batch.records_count() as usize,
            batch.build(&decompressors()),
        ));
    };
    let begin = || (BatchBuilder::new(BatchOptions::default()), 0);

    for Row { partition, record } in rows {
        let (batch, bytes) = open.entry(*partition).or_insert_with(begin);
        if !batch.is_empty() && *bytes + estimated_size(record) > BATCH_BYTES_MAX {
            close(*partition, batch);
            (*batch, *bytes) = begin();
        }

        let headers: Vec<_> = record
            .headers
            .iter()
            .map(|header| (&header.key[..], header.value.as_deref()))
            .collect();
        batch.append(
            now_ms,
            record.key.as_deref(),
            record.value.as_deref(),
            &headers,
        );
        *bytes += estimated_size(record);
    }

    for (partition, (batch, _)) in &open {
        close(*partition, batch);
    }
    batches
}

/// Builds a shell command that pipes `records` into `kafka-console-producer.sh`. If any record
/// cannot be expressed as an input line, the command pipes in nothing and the returned flag is
/// false.
pub(crate) fn producer_command(topic: &str, records: &[&Record]) -> (Command, bool) {
    let has_key = records.iter().any(|record| record.key.is_some());
    let has_headers = records.iter().any(|record| !record.headers.is_empty());
    let mut producer = Command::tool("kafka-console-producer.sh").option("--topic", topic);
    let lines: Option<Vec<_>> = records
        .iter()
        .map(|record| line_of(record, has_key, has_headers))
        .collect();
    let Some(lines) = lines else {
        return (producer, false);
    };

    let has_null = lines.iter().any(|line| line.contains(NULL_MARKER));
    for (is_needed, property) in [
        (has_headers, "parse.headers=true"),
        (has_key, "parse.key=true"),
        (has_null, "null.marker=NULL"),
    ] {
        if is_needed {
            producer = producer.option("--reader-property", property);
        }
    }

    let format =
        ["%s"; 3][..1 + usize::from(has_key) + usize::from(has_headers)].join(r"\t") + r"\n";
    let fields = lines.iter().flat_map(|line| line.split('\t'));
    (
        fields
            .fold(Command::new("printf").word(format), Command::word)
            .pipe(producer),
        true,
    )
}

/// Formats a record as an input line of the console producer: `h1:v1,h2:v2 TAB key TAB value`.
/// Returns `None` if a field is binary, too long or ambiguous in that form.
fn line_of(record: &Record, has_key: bool, has_headers: bool) -> Option<String> {
    const SHOWN_BYTES_MAX: usize = 2_000;
    let field = |bytes: Option<&Bytes>, separators: &str| match Content::guess(bytes) {
        Content::Null => Some(NULL_MARKER.to_owned()),
        Content::Text(text) if text.len() <= SHOWN_BYTES_MAX && text != NULL_MARKER => (!text
            .contains(|c| "\t\r\n".contains(c) || separators.contains(c)))
        .then(|| text.into_owned()),
        _ => None,
    };
    let header = |header: &Header| {
        Some(format!(
            "{}:{}",
            field(Some(&header.key), ",:")?,
            field(header.value.as_ref(), ",")?
        ))
    };
    let headers = record
        .headers
        .iter()
        .map(header)
        .collect::<Option<Vec<_>>>()?;

    let headers = if headers.is_empty() {
        NULL_MARKER.to_owned()
    } else {
        headers.join(",")
    };
    let key = field(record.key.as_ref(), "")?;
    let value = field(record.value.as_ref(), "")?;
    let fields = [
        has_headers.then_some(headers),
        has_key.then_some(key),
        Some(value),
    ];
    Some(fields.into_iter().flatten().collect::<Vec<_>>().join("\t"))
}
