//! Decodes keys and values as text, or as records of internal topics.

use bytes::Bytes;
use ottla_node::coordinator::transaction::TransactionState;
use ottla_protocol::records::embedded::{ConsumerProtocolAssignment, ConsumerProtocolSubscription};
use ottla_protocol::records::raft::{
    KRaftVersionRecord, LeaderChangeMessage, SnapshotFooterRecord, SnapshotHeaderRecord,
    VotersRecord,
};
use ottla_protocol::records::{
    GroupKey, GroupValue, MetadataRecord, ShareKey, ShareValue, TransactionKey, TransactionValue,
};
use ottla_protocol::{DecodeError, DecodeErrorKind, Message, Struct, json};
use ottla_record::{ControlRecordType, Record};

use super::{Refusal, java_exception, remote};

/// The record format that `kafka-dump-log` decodes: plain keys and values, or that of an internal
/// topic such as `__consumer_offsets`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Decoder {
    Plain {
        key: Plain,
        value: Plain,
    },
    /// `__consumer_offsets`
    Offsets,
    /// `__transaction_state`
    Transactions,
    /// `__share_group_state`
    ShareGroups,
    /// `__cluster_metadata`
    ClusterMetadata,
    /// `__remote_log_metadata`
    RemoteLogMetadata,
}

/// A decoder that prints a key or value as a string, an integer or a long, like those in
/// `org.apache.kafka.tools.api`. Kafka's byte array decoder is left out, since it prints only a
/// Java identity hash.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Plain {
    String,
    Integer,
    Long,
}

impl Plain {
    /// Returns the key or value decoder for the fully qualified name of Kafka's `StringDecoder`,
    /// `IntegerDecoder` or `LongDecoder`; `None` for any other class.
    pub(super) fn of_class(class: &str) -> Option<Self> {
        match class.strip_prefix("org.apache.kafka.tools.api.")? {
            "StringDecoder" => Some(Self::String),
            "IntegerDecoder" => Some(Self::Integer),
            "LongDecoder" => Some(Self::Long),
            _ => None,
        }
    }

    /// Decodes a key or value into text, from UTF-8 or from a big-endian number. Fails if the bytes
    /// are too few for the number.
    fn decode(self, bytes: &Bytes) -> Result<String, Refusal> {
        let number = match self {
            Self::String => return Ok(java_text(bytes)),
            Self::Integer => bytes
                .first_chunk()
                .map(|four| i32::from_be_bytes(*four).to_string()),
            Self::Long => bytes
                .first_chunk()
                .map(|eight| i64::from_be_bytes(*eight).to_string()),
        };
        let missing = || format!("{} bytes are too few for the decoder", bytes.len());
        number.ok_or_else(|| java_exception("java.nio.BufferUnderflowException", missing()))
    }
}

/// Decodes UTF-8 as Java does. An encoded surrogate, even a truncated one, becomes one replacement
/// character, whereas Rust would produce one for each byte.
fn java_text(bytes: &[u8]) -> String {
    let mut mended = Vec::with_capacity(bytes.len());
    let mut rest = bytes;
    while let [first, after @ ..] = rest {
        rest = match rest {
            [0xed, 0xa0..=0xbf, 0x80..=0xbf, after @ ..] | [0xed, 0xa0..=0xbf, after @ ..] => {
                mended.extend_from_slice("\u{fffd}".as_bytes());
                after
            }
            _ => {
                mended.push(*first);
                after
            }
        };
    }
    String::from_utf8_lossy(&mended).into_owned()
}

impl Decoder {
    /// Tells whether this decoder reads the record format of an internal topic, such as
    /// `__consumer_offsets`, rather than plain keys and values.
    pub(super) fn is_for_internal_topic(self) -> bool {
        !matches!(self, Self::Plain { .. })
    }

    /// Decodes a record's key and payload. Each is `None` if there is nothing to print.
    pub(super) fn decode(
        self,
        record: &Record,
    ) -> Result<(Option<String>, Option<String>), Refusal> {
        match self {
            Self::Plain { key, value } => Ok((
                record
                    .key
                    .as_ref()
                    .map(|bytes| key.decode(bytes))
                    .transpose()?,
                record
                    .value
                    .as_ref()
                    .map(|bytes| value.decode(bytes))
                    .transpose()?,
            )),
            Self::ClusterMetadata => Ok((None, Some(metadata(record)))),
            Self::RemoteLogMetadata => {
                let shown = remote::format_value(record.value.clone().unwrap_or_default());
                let offset = record.offset;
                Ok((
                    None,
                    Some(shown.unwrap_or_else(|why| {
                        format!("Error at offset {offset}, skipping. {why}")
                    })),
                ))
            }
            Self::Offsets => format_coordinator_record::<GroupKey, GroupValue>(record),
            Self::Transactions => {
                format_coordinator_record::<TransactionKey, TransactionValue>(record)
            }
            Self::ShareGroups => format_coordinator_record::<ShareKey, ShareValue>(record),
        }
    }
}

/// Formats a cluster metadata record as JSON, or as an error message if it cannot be decoded.
fn metadata(record: &Record) -> String {
    match MetadataRecord::decode(record.value.clone().unwrap_or_default()) {
        Ok((record, version)) => format!(
            "{{\"type\":\"{}\",\"version\":{version},\"data\":{}}}",
            record.type_name(),
            fields_json(record.as_struct(), version)
        ),
        Err(error) => format!("Error at {}, skipping. {error}", record.offset),
    }
}

/// Formats a structure's fields as JSON.
fn fields_json(record: &dyn Struct, version: i16) -> String {
    let mut out = String::new();
    json::write(&mut out, record, version);
    out
}

/// The key of a record in a coordinator's topic, which determines how the value is decoded.
trait Key: Sized {
    type Value: Value;
    /// Decodes the key of a coordinator's record.
    fn read(key: Bytes) -> Result<Self, DecodeError>;
    /// Decodes the value that belongs to this key, and returns it with its version.
    fn read_value(&self, value: Bytes) -> Result<(Self::Value, i16), DecodeError>;
    /// Returns the numeric record type that this coordinator record's key encodes.
    fn number(&self) -> i16;
    /// Returns the key's fields as a generic protocol structure, for printing as JSON.
    fn structure(&self) -> &dyn Struct;
}

/// The decoded value of a coordinator's record, which the log dump can format as JSON.
trait Value {
    /// Formats a decoded record value as JSON, with the fields that exist in schema `version`.
    fn shown(&self, version: i16) -> String;
}

macro_rules! coordinators {
    ($($key:ident, $value:ident;)*) => { $(
        impl Key for $key {
            type Value = $value;
            fn read(key: Bytes) -> Result<Self, DecodeError> {
                Self::decode(key)
            }
            fn read_value(&self, value: Bytes) -> Result<($value, i16), DecodeError> {
                self.decode_value(value)
            }
            fn number(&self) -> i16 {
                self.type_id()
            }
            fn structure(&self) -> &dyn Struct {
                self.as_struct()
            }
        }

    )* };
}

coordinators! {
    GroupKey, GroupValue;
    TransactionKey, TransactionValue;
    ShareKey, ShareValue;
}

impl Value for GroupValue {
    /// Formats the value. A consumer group's subscriptions and assignments are decoded too.
    fn shown(&self, version: i16) -> String {
        match self {
            Self::GroupMetadata(group) if &*group.protocol_type == "consumer" => {
                let mut out = String::new();
                json::write_with(&mut out, group, version, &|name, bytes| match name {
                    "subscription" => consumer_protocol_json::<ConsumerProtocolSubscription>(bytes),
                    "assignment" => consumer_protocol_json::<ConsumerProtocolAssignment>(bytes),
                    _ => None,
                });
                out
            }
            other => fields_json(other.as_struct(), version),
        }
    }
}

impl Value for TransactionValue {
    /// Formats the value, with the transaction state as a name.
    fn shown(&self, version: i16) -> String {
        let Self::TransactionLog(value) = self;
        let field = "\"transactionStatus\":";
        let status = value.transaction_status;
        let state = TransactionState::ALL
            .into_iter()
            .find(|state| *state as i8 == status);
        let name = state.map_or_else(|| status.to_string(), |state| state.name().to_owned());
        fields_json(value, version)
            .replace(&format!("{field}{status}"), &format!("{field}\"{name}\""))
    }
}

impl Value for ShareValue {
    fn shown(&self, version: i16) -> String {
        fields_json(self.as_struct(), version)
    }
}

/// Decodes a consumer protocol message, which begins with its version, and formats it as JSON.
/// Returns `None` if it cannot be decoded, for example because its version is too new.
fn consumer_protocol_json<M: Message>(bytes: &[u8]) -> Option<String> {
    let mut input = ottla_protocol::Decoder::new(Bytes::copy_from_slice(bytes));
    let version = input.i16().ok()?;
    M::decode(&mut input, version)
        .ok()
        .map(|message| fields_json(&message, version))
}

/// Formats a record of a coordinator's internal topic, such as `__consumer_offsets`, as a JSON key
/// and value. An undecodable record gives an error message in place of the key, and no value. Fails
/// if the record has no key.
fn format_coordinator_record<K: Key<Value = V>, V: Value>(
    record: &Record,
) -> Result<(Option<String>, Option<String>), Refusal> {
    let offset = record.offset;
    let Some(bytes) = &record.key else {
        let message = format!(
            "Failed to decode message at offset {offset} using the specified decoder (message had a missing key)"
        );
        return Err(java_exception("java.lang.RuntimeException", message));
    };

    let skipped = |error: &DecodeError| match error.kind() {
        DecodeErrorKind::UnknownType(kind) => {
            format!("Unknown record type {kind} at offset {offset}, skipping.")
        }
        _ => format!("Error at offset {offset}, skipping. {error}"),
    };
    let key = match K::read(bytes.clone()) {
        Ok(key) => key,
        Err(error) => return Ok((Some(skipped(&error)), None)),
    };
    let payload = match &record.value {
        None => "<DELETE>".to_owned(),
        Some(value) => match key.read_value(value.clone()) {
            Ok((value, version)) => {
                format!(
                    "{{\"version\":\"{version}\",\"data\":{}}}",
                    value.shown(version)
                )
            }
            Err(error) => return Ok((Some(skipped(&error)), None)),
        },
    };

    let key = format!(
        "{{\"type\":\"{}\",\"data\":{}}}",
        key.number(),
        fields_json(key.structure(), 0)
    );
    Ok((Some(key), Some(payload)))
}

/// Formats the contents of a control record.
pub(super) fn control_record(record: &Record) -> String {
    let key = record.key.clone().unwrap_or_default();
    let value = record.value.clone().unwrap_or_default();
    match ControlRecordType::from_key(&key) {
        Some(kind @ (ControlRecordType::Abort | ControlRecordType::Commit)) => {
            let name = if kind == ControlRecordType::Commit {
                "COMMIT"
            } else {
                "ABORT"
            };
            let epoch = value
                .get(2..6)
                .and_then(|bytes| bytes.try_into().ok())
                .map(i32::from_be_bytes);
            format!(
                " endTxnMarker: {name} coordinatorEpoch: {}",
                epoch.unwrap_or(-1)
            )
        }
        Some(kind) => format_raft_control_record(kind, value),
        None => {
            let kind = key
                .get(2..4)
                .and_then(|bytes| bytes.try_into().ok())
                .map(i16::from_be_bytes);
            format!(" controlType: UNKNOWN({})", kind.unwrap_or(-1))
        }
    }
}

/// Formats the value of a KRaft control record, such as a leader change. Returns an empty string
/// for a transaction marker, which is not a KRaft record.
fn format_raft_control_record(kind: ControlRecordType, value: Bytes) -> String {
    match kind {
        ControlRecordType::LeaderChange => {
            format!(" LeaderChange: {}", message::<LeaderChangeMessage>(value))
        }
        ControlRecordType::SnapshotHeader => {
            format!(" SnapshotHeader {}", message::<SnapshotHeaderRecord>(value))
        }
        ControlRecordType::SnapshotFooter => {
            format!(" SnapshotFooter {}", message::<SnapshotFooterRecord>(value))
        }
        ControlRecordType::KRaftVersion => {
            format!(" KRaftVersion {}", message::<KRaftVersionRecord>(value))
        }
        ControlRecordType::KRaftVoters => {
            format!(" KRaftVoters {}", message::<VotersRecord>(value))
        }
        ControlRecordType::Abort | ControlRecordType::Commit => String::new(),
    }
}

/// Decodes and formats a message whose first field is its version.
fn message<M: Message>(value: Bytes) -> String {
    let version = value
        .get(..2)
        .and_then(|bytes| bytes.try_into().ok())
        .map_or(0, i16::from_be_bytes);
    match M::decode(&mut ottla_protocol::Decoder::new(value), version) {
        Ok(message) => fields_json(&message, version),
        Err(error) => format!("cannot be read: {error}"),
    }
}
