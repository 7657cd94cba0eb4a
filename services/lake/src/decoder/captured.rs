//! The events of `ottla capture`: Debezium's, with a field that tells of whole copies of the table.

use std::collections::BTreeMap;

use ottla_base::tree::IntoTree as _;
use ottla_formats::json::Json;
use ottla_formats::topic::Decoded;
use ottla_formats::{Schema, Value};

const FIELD: &str = "ottla_v1";

/// The names of a source table's columns, by the numbers that they keep through a rename.
pub(crate) type SourceColumns = BTreeMap<i64, String>;

/// A database change event, decoded from a topic written by `ottla capture`, the change data
/// capture tool.
pub(crate) struct CaptureEvent {
    pub(crate) kind: Kind,
    /// Rises, as text, with each change after a copy.
    pub(crate) sequence: Option<String>,
    /// The topic has every change that the source has committed before this.
    pub(crate) lsn: Option<u64>,
    /// The schema of the table's rows.
    pub(crate) schema: Schema,
    pub(crate) row: Value,
    /// An object with the texts of the values that the row cannot hold.
    pub(crate) rest: Option<Json>,
    /// Empty except with [`Kind::Begin`] and [`Kind::Altered`].
    pub(crate) source_columns: SourceColumns,
}

/// The type of an `ottla capture` event: a row change, a step of a full copy of the table, or a
/// notice about the table.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Kind {
    /// All rows of the table follow.
    Begin,
    /// A row of such a copy.
    Copied,
    Upsert,
    Delete,
    Truncate,
    Dropped,
    /// The table has other columns, and those that remain have kept their values.
    Altered,
    /// The connector cannot copy the table, and sends no changes until the next copy.
    Failed,
    /// The end of a copy, or the response to a signal.
    Position,
}

impl CaptureEvent {
    /// Extracts an `ottla capture` event from a decoded value, moving its row out. Returns `None`
    /// for any other value, and leaves that unchanged.
    pub(super) fn take(decoded: &mut Decoded<'_>) -> Option<Self> {
        let (Some(schema), Value::Struct(values)) = (&decoded.schema, &mut decoded.value) else {
            return None;
        };
        let Value::Struct(details) = &values[schema.field(FIELD)?.index()] else {
            return None;
        };
        let [mark, sequence, lsn, texts, later @ ..] = &details[..] else {
            return None;
        };

        let kind = match (mark.as_str(), values[schema.field("op")?.index()].as_str()?) {
            (Some("begin"), _) => Kind::Begin,
            (Some("dropped"), _) => Kind::Dropped,
            (Some("altered"), _) => Kind::Altered,
            (Some("failed"), _) => Kind::Failed,
            (Some(_), _) => Kind::Position,
            (None, "r") => Kind::Copied,
            (None, "d") => Kind::Delete,
            (None, "t") => Kind::Truncate,
            (None, _) => Kind::Upsert,
        };
        let pair = |(name, text): &(Value, Value)| {
            Some((name.as_str()?.to_owned(), Json::from(text.as_str()?)))
        };
        let after = schema.field("after")?;
        Some(Self {
            kind,
            sequence: sequence.as_str().map(str::to_owned),
            lsn: lsn.as_i64().map(i64::cast_unsigned),
            rest: if let Value::Map(texts) = texts {
                Some(Json::object(texts.iter().filter_map(pair)))
            } else {
                None
            },
            source_columns: later.first().and_then(source_columns).unwrap_or_default(),
            schema: after.schema().clone(),
            row: std::mem::take(&mut values[after.index()]),
        })
    }
}

/// Reads the columns of an event's `definition`, in which a column's `id` is its table's OID and
/// its number.
fn source_columns(definition: &Value) -> Option<SourceColumns> {
    let definition: serde_json::Value = serde_json::from_str(definition.as_str()?).ok()?;
    let columns = definition["columns"].as_array()?.iter();
    let numbered = columns.filter_map(|column| {
        Some((
            column["id"][1].as_i64()?,
            column["name"].as_str()?.to_owned(),
        ))
    });
    Some(numbered.into_map())
}
