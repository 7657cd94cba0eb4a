//! The parts of a record that are stored in separate objects, and projection between schema
//! versions.

use std::borrow::Cow;

use ottla_connect_api::{ConfigKey, Header, SinkRecord};
use ottla_formats::{Field, Schema, SchemaAndValue, Value, java};

use super::format::format_class_key;

/// Defines the configuration keys for storing record keys, headers and tombstones.
pub(super) fn keys() -> [ConfigKey; 7] {
    let avro = "io.confluent.connect.s3.format.avro.AvroFormat";
    [
        ConfigKey::boolean("store.kafka.keys")
            .default(false)
            .doc("Whether each object has one beside it with the keys, named NAME.keys.EXTENSION."),
        format_class_key("keys.format.class")
            .default(avro)
            .doc("The format of keys."),
        ConfigKey::boolean("store.kafka.headers")
            .default(false)
            .doc("The same for the headers."),
        format_class_key("headers.format.class")
            .default(avro)
            .doc("The format of headers."),
        ConfigKey::string("behavior.on.null.values")
            .default("fail")
            .one_of(&["fail", "ignore", "write"])
            .doc("What a record without a value does. write needs store.kafka.keys."),
        ConfigKey::string("tombstone.encoded.partition")
            .default("tombstone")
            .low()
            .doc("The folder for the keys and headers of such records."),
        ConfigKey::boolean("report.null.values.to.dlq")
            .default(false)
            .low()
            .doc("Whether an ignored record is a dead letter, with errors.tolerance=all."),
    ]
}

/// The value, key or headers of a record. The S3 sink stores each of them in separate objects.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Part {
    Value,
    Key,
    Headers,
}

impl Part {
    /// Returns the format setting and the S3 object name suffix for this part of a record (key,
    /// value or headers). For keys, they are `keys.format.class` and `.keys`. The suffix goes
    /// before the file extension.
    pub(super) fn format_setting_and_suffix(self) -> (&'static str, &'static str) {
        match self {
            Self::Value => ("format.class", ""),
            Self::Key => ("keys.format.class", ".keys"),
            Self::Headers => ("headers.format.class", ".headers"),
        }
    }

    /// Returns the record's key, value or headers, as `self` selects. Returns `None` for a
    /// tombstone's value.
    pub(super) fn of(self, record: &SinkRecord) -> Option<Cow<'_, SchemaAndValue>> {
        match self {
            Self::Value => (!record.value.value.is_null()).then_some(Cow::Borrowed(&record.value)),
            Self::Key => Some(Cow::Borrowed(&record.key)),
            Self::Headers => Some(Cow::Owned(headers(&record.headers))),
        }
    }
}

/// Converts a record's headers to an array of structs with the strings `key` and `value`, as
/// Confluent's S3 sink does. A value that is not UTF-8 goes into an extra field, `bytes`.
fn headers(headers: &[Header]) -> SchemaAndValue {
    let entry = |Header { key, data }: &Header| {
        let key = key.as_str().into();
        match &data.value {
            Value::Null => [key, Value::Null, Value::Null],
            Value::Bytes(bytes) => match str::from_utf8(bytes) {
                Ok(text) => [key, text.into(), Value::Null],
                Err(_) => [key, Value::Null, data.value.clone()],
            },
            value => [
                key,
                java::to_string(data.schema.as_ref(), value).into(),
                Value::Null,
            ],
        }
    };
    let entries: Vec<_> = headers.iter().map(entry).collect();
    let width = if entries.iter().all(|[.., bytes]| bytes.is_null()) {
        2
    } else {
        3
    };

    let fields = [
        ("key", Schema::string()),
        ("value", Schema::string().optional()),
        ("bytes", Schema::bytes().optional()),
    ];
    let entries = entries
        .iter()
        .map(|entry| Value::Struct(entry[..width].to_vec()))
        .collect();
    SchemaAndValue::new(
        Schema::array(Schema::structure(fields.into_iter().take(width))),
        Value::Array(entries),
    )
}

/// Projects a value onto another version of its schema. Returns `None` if that would drop or change
/// a field.
pub(super) fn project(value: &Value, from: &Schema, to: &Schema) -> Option<Value> {
    if from.kind() != to.kind() || from.name() != to.name() || from.scale() != to.scale() {
        return None;
    }

    match value {
        Value::Null => to.is_optional().then_some(Value::Null),
        Value::Struct(values)
            if from
                .fields()
                .iter()
                .all(|field| to.field(field.name()).is_some()) =>
        {
            let field = |wanted: &Field| match from.field(wanted.name()) {
                Some(field) => project(values.get(field.index())?, field.schema(), wanted.schema()),
                None => wanted
                    .schema()
                    .default_value()
                    .cloned()
                    .or(wanted.schema().is_optional().then_some(Value::Null)),
            };
            to.fields()
                .iter()
                .map(field)
                .collect::<Option<_>>()
                .map(Value::Struct)
        }
        Value::Array(items) => items
            .iter()
            .map(|item| project(item, from.value_schema()?, to.value_schema()?))
            .collect::<Option<_>>()
            .map(Value::Array),
        Value::Struct(_) => None,
        Value::Map(_) => (from == to).then(|| value.clone()),
        _ => (from.parameters() == to.parameters()).then(|| value.clone()),
    }
}
