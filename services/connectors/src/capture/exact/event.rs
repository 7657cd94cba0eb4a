//! The topics of exact copies, and the field that their events have beyond Debezium's.

use ottla_formats::topic::unescape_name;
use ottla_formats::{Schema, SchemaAndValue, Value};
use serde::{Deserialize, Serialize};

use crate::capture::settings::Settings;
use crate::capture::structure::Structure;

/// The last field of the envelope. The lake reads it too.
pub(super) const FIELD: &str = "ottla_v1";

/// The kind of a marker, a change event without a row. A marker tells consumers, for example, that
/// a full copy of the table begins or ends, or that the table was dropped.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum MarkerKind {
    /// All rows of the table follow. To other readers it is a TRUNCATE.
    Begin,
    End,
    /// The table no longer exists. To other readers it is a TRUNCATE.
    Dropped,
    /// The table has other columns, and those that remain have kept their values. It may be
    /// repeated, so readers match the columns by their ids.
    Altered,
    /// The response to a signal.
    Position,
    /// The table cannot be copied. Readers keep their rows until the next [`MarkerKind::Begin`].
    Failed,
}

/// The extra data in a Debezium change event that lets a sink keep a table identical to its source
/// (`ottla.exact.copies`). It numbers the events, marks points such as the start of a full copy,
/// and gives the table's definition. It also carries, as text, column values that do not fit their
/// Connect types.
#[derive(Default)]
pub(crate) struct EventDetails {
    pub(crate) mark: Option<MarkerKind>,
    /// Rises, as text, with each change after a copy.
    pub(crate) sequence: Option<String>,
    /// The topic has every change that was committed before this.
    pub(crate) lsn: Option<u64>,
    /// By column, PostgreSQL's texts of the values that are null in the row because their fields
    /// cannot hold them.
    pub(crate) texts: Vec<(String, String)>,
    /// Set only with [`MarkerKind::Begin`] and [`MarkerKind::Altered`].
    pub(crate) definition: Option<Definition>,
    /// Tells the capture from an earlier one that wrote to the same topic.
    pub(crate) capture_id: String,
    /// Rises by one with each event after [`MarkerKind::Begin`]. Offsets cannot show that an event
    /// is missing, since transaction markers and aborted records leave gaps too.
    pub(crate) number: Option<i64>,
}

/// A table's name, columns and key, from which a sink creates its copy in another PostgreSQL
/// database.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Definition {
    pub(crate) schema: String,
    pub(crate) name: String,
    pub(crate) columns: Vec<DefinedColumn>,
    /// Empty if rows may repeat.
    pub(crate) key: Vec<String>,
}

/// A captured column's name, id and PostgreSQL type, published so that a sink can recreate the
/// source table.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct DefinedColumn {
    pub(crate) name: String,
    /// The table's OID and the column's number in the source, which a rename keeps.
    pub(crate) id: Option<(u32, i16)>,
    /// `typname` of the base type, or of its elements. Empty for an enum and a composite type.
    pub(crate) type_name: String,
    pub(crate) modifier: i32,
    pub(crate) is_array: bool,
}

impl MarkerKind {
    const ALL: [(Self, &str); 6] = [
        (Self::Begin, "begin"),
        (Self::End, "end"),
        (Self::Dropped, "dropped"),
        (Self::Altered, "altered"),
        (Self::Position, "position"),
        (Self::Failed, "failed"),
    ];

    /// Returns the Debezium `op` code for this kind of table-level event. The start of a full copy
    /// and a dropped table both discard the old rows, so they are `t` (truncate). The others are
    /// `m` (message).
    pub(super) fn operation(self) -> &'static str {
        if matches!(self, Self::Begin | Self::Dropped) {
            "t"
        } else {
            "m"
        }
    }
}

impl EventDetails {
    /// Returns the Connect schema of a change event's extra details, such as its LSN and sequence.
    pub(super) fn schema() -> Schema {
        let text = || Schema::string().optional();
        Schema::structure([
            ("mark", text()),
            ("sequence", text()),
            ("lsn", Schema::int64().optional()),
            (
                "texts",
                Schema::map(Schema::string(), Schema::string()).optional(),
            ),
            ("definition", text()),
            ("capture", text()),
            ("number", Schema::int64().optional()),
        ])
    }

    /// Converts a change event's extra details, such as its LSN and sequence, to a Connect struct.
    pub(super) fn into_value(self) -> Value {
        let mark = MarkerKind::ALL
            .into_iter()
            .find(|(mark, _)| Some(*mark) == self.mark)
            .map(|(_, name)| name);
        let texts = Vec::from_iter(
            self.texts
                .into_iter()
                .map(|(name, text)| (name.into(), text.into())),
        );
        Value::Struct(vec![
            mark.into(),
            self.sequence.into(),
            self.lsn.map(u64::cast_signed).into(),
            if texts.is_empty() {
                Value::Null
            } else {
                Value::Map(texts)
            },
            self.definition
                .map(|definition| serde_json::json!(definition).to_string())
                .into(),
            self.capture_id.into(),
            self.number.into(),
        ])
    }

    /// Stamps a finished change event with its sequence number, which is its position among the
    /// events of its topic.
    pub(super) fn set_sequence_number(event: &mut Value, number: i64) {
        if let Value::Struct(envelope) = event
            && let Some(Value::Struct(details)) = envelope.last_mut()
            && let Some(field) = details.last_mut()
        {
            *field = number.into();
        }
    }

    /// Reads the metadata with which a sink keeps its copy identical to the source table, such as a
    /// change event's LSN and sequence number. `ottla.exact.copies` adds it as an extra field.
    /// Returns `None` if that field is missing or malformed.
    pub(crate) fn from_event(event: &SchemaAndValue) -> Option<Self> {
        let Value::Struct(fields) = event.get(FIELD)? else {
            return None;
        };
        let [mark, sequence, lsn, texts, definition, later @ ..] = &fields[..] else {
            return None;
        };
        let pair = |(name, text): &(Value, Value)| {
            Some((name.as_str()?.to_owned(), text.as_str()?.to_owned()))
        };
        Some(Self {
            mark: MarkerKind::ALL
                .into_iter()
                .find(|(_, name)| Some(*name) == mark.as_str())
                .map(|(mark, _)| mark),
            sequence: sequence.as_str().map(str::to_owned),
            lsn: lsn.as_i64().map(i64::cast_unsigned),
            texts: if let Value::Map(texts) = texts {
                texts.iter().filter_map(pair).collect()
            } else {
                vec![]
            },
            definition: definition
                .as_str()
                .map(serde_json::from_str)
                .transpose()
                .ok()?,
            capture_id: later
                .first()
                .and_then(Value::as_str)
                .unwrap_or_default()
                .to_owned(),
            number: later.get(1).and_then(Value::as_i64),
        })
    }
}

/// Returns a table's topic name, `PREFIX.SCHEMA.TABLE`, with the schema and table names escaped
/// reversibly. Underscores in the schema's name are escaped too, since Kafka treats topic names
/// that differ only in `.` and `_` as colliding.
pub(super) fn topic(settings: &Settings, table: &Structure) -> String {
    let prefix = settings.config.string("topic.prefix");
    format!(
        "{prefix}.{}.{}",
        escape_name(&table.schema, false),
        escape_name(&table.name, true)
    )
}

/// Derives the source table's name from a capture topic's name. Returns it as `SCHEMA.TABLE` if the
/// settings exclude that table from the capture, and `None` otherwise.
pub(super) fn excluded_table(settings: &Settings, topic: &str) -> Option<String> {
    let names = topic
        .strip_prefix(settings.config.string("topic.prefix"))?
        .strip_prefix('.')?;
    let (schema, table) = names.split_once('.')?;
    let schema = unescape_name(schema);
    let table = unescape_name(table);
    (!settings.captures(&schema, &table)).then(|| format!("{schema}.{table}"))
}

/// Escapes a name for use in a topic name: any character but an ASCII letter, a digit or `-`
/// becomes `_uXXXX`. With `keeps_underscores`, a `_` stays unless it would look like such an
/// escape.
fn escape_name(name: &str, keeps_underscores: bool) -> String {
    let mut text = String::new();
    for (place, letter) in name.char_indices() {
        let digits = name[place..]
            .strip_prefix("_u")
            .and_then(|rest| rest.get(..4));
        let looks_escaped =
            digits.is_some_and(|digits| digits.bytes().all(|byte| byte.is_ascii_hexdigit()));
        if letter.is_ascii_alphanumeric()
            || letter == '-'
            || letter == '_' && keeps_underscores && !looks_escaped
        {
            text.push(letter);
        } else {
            text.extend(
                letter
                    .encode_utf16(&mut [0; 2])
                    .iter()
                    .map(|unit| format!("_u{unit:04x}")),
            );
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use super::escape_name;

    #[test]
    fn different_names_get_different_topics() {
        let names = ["order_items", "고객", "_uace0", "a.b 😀"].map(|name| escape_name(name, true));
        assert_eq!(
            names,
            [
                "order_items",
                "_uace0_uac1d",
                "_u005fuace0",
                "a_u002eb_u0020_ud83d_ude00"
            ]
        );
    }
}
