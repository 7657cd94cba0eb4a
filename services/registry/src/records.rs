//! The keys and values of the topic `_schemas`, as Confluent's registry writes them.

use std::borrow::Cow;
use std::collections::BTreeMap;

use ottla_formats::{Format, Reference};
use serde::{Deserialize, Serialize};

use crate::config::Mode;
use crate::content::{Metadata, or_default};
use crate::rules::RuleSet;

/// A decoded record key, independent of how its JSON was written. An empty subject stands for the
/// whole registry.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Key {
    Schema {
        subject: String,
        version: i32,
    },
    Config(String),
    Mode(String),
    DeleteSubject(String),
    ClearSubject(String),
    Context(String),
    Noop,
    /// The key of an association, which Ottla does not support.
    Other,
}

/// The JSON fields of a record key in the `_schemas` topic, in the order in which Confluent's
/// registry writes them.
#[derive(Debug, Default, Serialize, Deserialize)]
struct KeyMembers<'a> {
    #[serde(borrow)]
    keytype: Cow<'a, str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    tenant: Option<Cow<'a, str>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    context: Option<Cow<'a, str>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    subject: Option<Cow<'a, str>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    version: Option<i32>,
    #[serde(default)]
    magic: i32,
    /// The offset at which the writer expected the record. Redpanda's writers race, and set this.
    #[serde(skip_serializing)]
    seq: Option<i64>,
}

pub(crate) const TENANT: &str = "default";

impl Key {
    /// Decodes the key of a record in the schemas topic. Also returns the offset at which its
    /// writer expected the record to be appended, if the key states one.
    pub(crate) fn decode(bytes: &[u8]) -> Result<(Self, Option<i64>), String> {
        let members: KeyMembers<'_> =
            serde_json::from_slice(bytes).map_err(|error| error.to_string())?;
        let subject = members.subject.map(Cow::into_owned);
        let key = match (&*members.keytype, subject) {
            ("SCHEMA", Some(subject)) => {
                let version = members
                    .version
                    .filter(|version| *version > 0)
                    .ok_or("it has no version")?;
                Self::Schema { subject, version }
            }
            ("CONFIG", subject) => Self::Config(subject.unwrap_or_default()),
            ("MODE", subject) => Self::Mode(subject.unwrap_or_default()),
            ("DELETE_SUBJECT", Some(subject)) => Self::DeleteSubject(subject),
            ("CLEAR_SUBJECT", subject) => Self::ClearSubject(subject.unwrap_or_default()),
            ("CONTEXT", _) => {
                Self::Context(members.context.ok_or("it has no context")?.into_owned())
            }
            ("NOOP", _) => Self::Noop,
            ("ASSOC", _) => Self::Other,
            (other, _) => {
                return Err(format!(
                    "its type {other:.40} is unknown, or needs a subject"
                ));
            }
        };
        Ok((key, members.seq))
    }

    /// Encodes the key of a `_schemas` record as JSON.
    pub(crate) fn encode(&self) -> Vec<u8> {
        let of = |keytype: &'static str, subject: &'_ str| KeyMembers {
            keytype: keytype.into(),
            subject: (!subject.is_empty()).then(|| subject.to_owned().into()),
            ..Default::default()
        };
        encode(&match self {
            Self::Schema { subject, version } => KeyMembers {
                version: Some(*version),
                magic: 1,
                ..of("SCHEMA", subject)
            },
            Self::Config(subject) => of("CONFIG", subject),
            Self::Mode(subject) => of("MODE", subject),
            Self::DeleteSubject(subject) => of("DELETE_SUBJECT", subject),
            Self::ClearSubject(subject) => of("CLEAR_SUBJECT", subject),
            Self::Context(name) => KeyMembers {
                tenant: Some(TENANT.into()),
                context: Some(name.into()),
                ..of("CONTEXT", "")
            },
            Self::Noop => of("NOOP", ""),
            Self::Other => of("ASSOC", ""),
        })
    }
}

/// The JSON value of a `_schemas` record that stores one version of a subject.
#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct SchemaValue<'a> {
    #[serde(default)]
    pub(crate) subject: Cow<'a, str>,
    #[serde(default)]
    pub(crate) version: i32,
    pub(crate) id: i32,
    #[serde(
        default,
        deserialize_with = "or_default",
        skip_serializing_if = "is_avro"
    )]
    pub(crate) schema_type: Format,
    #[serde(
        default,
        deserialize_with = "or_default",
        skip_serializing_if = "Vec::is_empty"
    )]
    pub(crate) references: Vec<Reference>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) metadata: Option<Box<Metadata>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) rule_set: Option<Box<RuleSet>>,
    pub(crate) schema: Cow<'a, str>,
    #[serde(default, deserialize_with = "or_default")]
    pub(crate) deleted: bool,
    /// The members that this registry does not know, which are kept for the writer that does.
    #[serde(flatten)]
    pub(crate) unknown: BTreeMap<String, serde_json::Value>,
}

/// The value of a `_schemas` record that sets the mode, such as `READONLY`, of a subject or of the
/// whole registry.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct ModeValue {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) subject: Option<String>,
    pub(crate) mode: Mode,
}

/// The value of a record that soft-deletes a subject's versions, up to `version`.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct DeleteSubjectValue {
    #[serde(default)]
    pub(crate) subject: String,
    pub(crate) version: i32,
}

/// The highest schema id issued in each registry context, saved so that ids are never reused, even
/// after a hard delete's tombstones are gone. It is stored as the value of a `NOOP` record, which
/// other registries ignore.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct HighestIds {
    /// The version of this value's format.
    pub(crate) version: u32,
    /// The highest schema id of each context.
    pub(crate) highest_ids: BTreeMap<String, i32>,
}

impl HighestIds {
    pub(crate) const VERSION: u32 = 1;
}

/// Serialises a value as JSON.
pub(crate) fn encode(value: &impl Serialize) -> Vec<u8> {
    serde_json::to_vec(value).expect("all keys of these maps are strings")
}

fn is_avro(format: &Format) -> bool {
    *format == Format::Avro
}
