//! What a captured table's events tell the brokers, so that its topic keeps little but rows.
//!
//! Compaction by key alone would lose rows there: an event may lack a large value, equal rows may
//! share a key, and a `TRUNCATE` stands for all keys.

/// The topic setting that compacts a topic by these rules, whatever its `cleanup.policy`.
pub const TOPIC_KEY: &str = "ottla.compact.changes";
/// The header that names the captured table of a change event, as `PREFIX.SCHEMA.TABLE`.
pub const TABLE_HEADER: &str = "__ottla.table.v1";
/// The header with the values of an event's key. The key's own bytes have or name its schema, which
/// changes when a column gets a default or a wider type.
pub const ROW_HEADER: &str = "__ottla.row.v1";
/// The header with an event's [`ChangeKind`].
pub const CHANGE_HEADER: &str = "__ottla.change.v1";

const PARTIAL: &str = "lacks ";

/// What a change event makes superfluous. An event without the header is a [`ChangeKind::Row`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ChangeKind<'a> {
    /// The earlier events of its key.
    Row,
    /// The same, and itself once a tombstone would have expired.
    Delete,
    /// The earlier events of its key that lack the same columns, which it names.
    Partial(&'a str),
    /// Nothing, since its table has no key.
    Keyless,
    /// The earlier events of its table, apart from marks.
    Truncate,
    /// Nothing: it describes the table.
    Mark,
    /// All earlier events: a copy of the table follows, or the table is gone.
    Restart,
}

impl<'a> ChangeKind<'a> {
    /// Reads the value of [`CHANGE_HEADER`]. An unknown one is a mark, which loses nothing.
    pub fn parse(value: &'a [u8]) -> Self {
        match str::from_utf8(value).unwrap_or_default() {
            "row" => Self::Row,
            "delete" => Self::Delete,
            "keyless" => Self::Keyless,
            "truncate" => Self::Truncate,
            "restart" => Self::Restart,
            other => other
                .strip_prefix(PARTIAL)
                .map_or(Self::Mark, Self::Partial),
        }
    }

    /// Returns the value of [`CHANGE_HEADER`].
    pub fn to_text(self) -> String {
        match self {
            Self::Row => "row",
            Self::Delete => "delete",
            Self::Partial(columns) => return format!("{PARTIAL}{columns}"),
            Self::Keyless => "keyless",
            Self::Truncate => "truncate",
            Self::Mark => "mark",
            Self::Restart => "restart",
        }
        .to_owned()
    }
}
