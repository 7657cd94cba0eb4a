//! Formats coordinators' records, such as offset commits, as JSON.

use bytes::Bytes;
use ottla_client::ConsumerRecord;
use ottla_protocol::records::{GroupKey, TransactionKey};
use ottla_protocol::{DecodeError, DecodeErrorKind, Struct, json};

use super::formatter::Show;

/// A decoded record: its key's type id and JSON, and its value's version and JSON.
type DecodedRecord = (i16, String, Option<(i16, String)>);

/// Looks up the equivalent of Kafka's formatter class `name` for an internal topic, such as
/// `OffsetsMessageFormatter`. The name has no package. Returns `None` for an unknown class.
pub(crate) fn show(name: &str) -> Option<Show> {
    Some(match name {
        "OffsetsMessageFormatter" => |record| {
            format_record(record, decode_group_record, |number| {
                matches!(number, 0 | 1)
            })
        },
        "GroupMetadataMessageFormatter" => {
            |record| format_record(record, decode_group_record, |number| number == 2)
        }
        "ShareGroupMessageFormatter" => |record| {
            format_record(record, decode_group_record, |number| {
                (10..=15).contains(&number)
            })
        },
        "TransactionLogMessageFormatter" => {
            |record| format_record(record, decode_transaction_record, |_| true)
        }
        _ => return None,
    })
}

/// Formats a structure's fields as JSON.
fn fields(structure: &dyn Struct, version: i16) -> String {
    let mut out = String::new();
    json::write(&mut out, structure, version);
    out
}

/// Decodes a group coordinator's record into its type id, its key as JSON, and its value's version
/// and JSON.
fn decode_group_record(key: Bytes, value: Option<Bytes>) -> Result<DecodedRecord, DecodeError> {
    let key = GroupKey::decode(key)?;
    let value = value.map(|value| key.decode_value(value)).transpose()?;
    let value = value.map(|(value, version)| (version, fields(value.as_struct(), version)));
    Ok((key.type_id(), fields(key.as_struct(), 0), value))
}

/// Decodes a transaction coordinator's record into its type id, its key as JSON, and its value's
/// version and JSON.
fn decode_transaction_record(
    key: Bytes,
    value: Option<Bytes>,
) -> Result<DecodedRecord, DecodeError> {
    let key = TransactionKey::decode(key)?;
    let value = value.map(|value| key.decode_value(value)).transpose()?;
    let value = value.map(|(value, version)| (version, fields(value.as_struct(), version)));
    Ok((key.type_id(), fields(key.as_struct(), 0), value))
}

/// Formats a coordinator's record as JSON without a newline, as `CoordinatorRecordMessageFormatter`
/// does. `read` decodes the key and value. Returns `None` if there is no key, or the record's type
/// is unknown or rejected by `is_wanted`.
fn format_record(
    record: &ConsumerRecord,
    read: fn(Bytes, Option<Bytes>) -> Result<DecodedRecord, DecodeError>,
    is_wanted: fn(i16) -> bool,
) -> Result<Option<String>, String> {
    let Some(key) = record.key.clone() else {
        return Ok(None);
    };
    match read(key, record.value.clone()) {
        Ok((number, key, value)) if is_wanted(number) => {
            let value = value.map_or("null".to_owned(), |(version, fields)| {
                format!("{{\"version\":{version},\"data\":{fields}}}")
            });
            Ok(Some(format!(
                "{{\"key\":{{\"type\":{number},\"data\":{key}}},\"value\":{value}}}"
            )))
        }
        Ok(_) => Ok(None),
        Err(error) if matches!(error.kind(), DecodeErrorKind::UnknownType(_)) => Ok(None),
        Err(error) => Err(format!(
            "java.lang.RuntimeException: Could not read record at offset {} due to: {error}",
            record.offset
        )),
    }
}

#[cfg(test)]
mod tests {
    use ottla_protocol::records::GroupValue;
    use ottla_protocol::records::group::{OffsetCommitKey, OffsetCommitValue};

    use super::*;

    fn record(key: Option<Bytes>, value: Option<Bytes>) -> ConsumerRecord {
        ConsumerRecord {
            topic: "__consumer_offsets".into(),
            partition: 0,
            offset: 7,
            timestamp: 0,
            log_append_time: false,
            key,
            value,
            headers: Vec::new(),
            leader_epoch: 0,
        }
    }

    #[test]
    fn a_commit_is_shown_with_group_topic_and_offset() {
        let key = OffsetCommitKey {
            group: "g".into(),
            topic: "t".into(),
            partition: 0,
        };
        let value = OffsetCommitValue {
            offset: 42,
            commit_timestamp: 5,
            ..OffsetCommitValue::default()
        };
        let key = GroupKey::OffsetCommit(key).encode().unwrap();
        let value = GroupValue::OffsetCommit(value).encode(3).unwrap();
        let offsets = show("OffsetsMessageFormatter").unwrap();
        let said = offsets(&record(Some(key.clone()), Some(value)))
            .unwrap()
            .unwrap();
        let begins = r#"{"key":{"type":1,"data":{"group":"g","topic":"t","partition":0}},"value":{"version":3,"data":{"offset":42"#;
        assert!(said.starts_with(begins) && said.ends_with("}}}"), "{said}");

        let deleted = offsets(&record(Some(key.clone()), None)).unwrap().unwrap();
        assert!(deleted.ends_with(r#""value":null}"#), "{deleted}");
        assert_eq!(
            show("GroupMetadataMessageFormatter").unwrap()(&record(Some(key), None)),
            Ok(None)
        );
        assert_eq!(
            offsets(&record(Some(Bytes::from_static(&[0, 99])), None)),
            Ok(None)
        );
        assert!(offsets(&record(Some(Bytes::from_static(&[0, 1, 0])), None)).is_err());
    }
}
