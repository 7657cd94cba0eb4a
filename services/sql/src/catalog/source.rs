//! [`Source`]: a stream or a table, with its columns and its formats.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::command::Contents;
use crate::format::{Changes, Encoding, Format, Guess, OpenTypes, RowWriter, TopicInference};
use crate::syntax::{MAX_COLUMNS, Query, SelectItem, SourceKind, quoted};
use crate::{Error, ErrorKind, Result, Type};

/// The columns that every row has, after those of its source.
pub(crate) const PSEUDO_COLUMNS: [(&str, Type); 3] = [
    ("ROWTIME", Type::BigInt),
    ("ROWPARTITION", Type::Integer),
    ("ROWOFFSET", Type::BigInt),
];
/// The last columns of a row whose key has a window.
pub(crate) const WINDOW_BOUNDS: [&str; 2] = ["WINDOWSTART", "WINDOWEND"];

/// A stream or table in SQL: a name for a topic, with the columns and formats of its records.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Source {
    /// The name, in upper case unless it was quoted.
    pub name: String,
    /// Whether each record is an event, or the new row of its key.
    pub kind: SourceKind,
    /// The topic of its records.
    pub topic: String,
    /// The columns, in declaration order.
    pub columns: Vec<Column>,
    /// The format of the columns with [`Role::Key`].
    pub(crate) key_format: Encoding,
    /// The format of the columns with [`Role::Value`].
    pub(crate) value_format: Encoding,
    /// The kind of window at the end of each key.
    pub window: Option<SourceWindow>,
    /// The column that gives `ROWTIME`, in place of the record's timestamp.
    pub timestamp: Option<TimestampColumn>,
    /// Whether it was created by `CREATE SOURCE`.
    pub is_read_only: bool,
    /// Whether it was created by `CREATE … AS SELECT`.
    pub is_derived: bool,
    /// The statement that made it, and those that altered it.
    pub statement: String,
    /// For an undeclared topic, the observations from which its columns were inferred.
    #[serde(skip)]
    pub(crate) observed: Option<Arc<TopicInference>>,
    /// Whether `*` gives the columns in their order, as a view's query has, and not the keys first.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) keeps_order: bool,
    /// The number of trailing columns that `*` leaves out.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub(crate) unlisted: usize,
    /// The part of `observed` that a persistent query stores in its place.
    #[serde(default, skip_serializing_if = "Option::is_none", rename = "guess_v1")]
    pub(crate) guess: Option<Guess>,
    /// What later records may still change about those columns, if they are of plain JSON.
    #[serde(default, skip_serializing_if = "Option::is_none", rename = "open_v1")]
    pub(crate) open: Option<OpenTypes>,
    /// `None` unless it is a table whose records are change events.
    #[serde(
        default,
        skip_serializing_if = "Option::is_none",
        rename = "changes_v1"
    )]
    pub(crate) changes: Option<Changes>,
    /// Whether the query that reads this table keeps its keys, so that it can follow a `TRUNCATE`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_captured: bool,
    /// Whether a cache may have dropped versions of this table's rows that a join's backlog needs.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) lacks_versions: bool,
    /// Whether the query that reads this source selects `*`.
    #[serde(skip)]
    pub(crate) is_starred: bool,
}

/// A column of a stream or table: its name, its type and the part of a record that holds it.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Column {
    /// The name, in upper case unless it was quoted.
    pub name: String,
    /// The column's type.
    pub ty: Type,
    /// The part of a record that holds the column.
    pub role: Role,
}

/// The part of a Kafka record that a SQL column is stored in: the key, the value or the headers.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Role {
    /// The key.
    Key,
    /// The value.
    Value,
    /// All headers, as an array.
    Headers,
    /// The last header of this name.
    Header(String),
}

/// The window type of a windowed key. A key stores the window's start, and for a session its end
/// too.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum SourceWindow {
    Tumbling { size_ms: i64 },
    Hopping { size_ms: i64 },
    Session,
}

/// The column from which a source takes its records' timestamps, as set by `TIMESTAMP` and
/// `TIMESTAMP_FORMAT` in its `WITH` clause.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TimestampColumn {
    /// The name of a column.
    pub column: String,
    /// Java's pattern, for a column of text.
    pub pattern: Option<String>,
}

impl Source {
    /// Creates the catalogue entry of a SQL stream or table over `topic`. It has no windows, and
    /// its `ROWTIME` is the Kafka record's timestamp.
    pub fn new(
        name: &str,
        kind: SourceKind,
        topic: &str,
        columns: Vec<Column>,
        key: Format,
        value: Format,
    ) -> Self {
        let has_one_key = columns
            .iter()
            .filter(|column| column.role == Role::Key)
            .count()
            == 1;
        Self {
            name: name.to_owned(),
            kind,
            topic: topic.to_owned(),
            columns,
            key_format: Encoding::for_key(key, has_one_key),
            value_format: Encoding::new(value),
            window: None,
            timestamp: None,
            is_read_only: false,
            is_derived: false,
            statement: String::new(),
            observed: None,
            guess: None,
            open: None,
            changes: None,
            is_captured: false,
            lacks_versions: false,
            keeps_order: false,
            unlisted: 0,
            is_starred: false,
        }
    }

    /// Returns the names and types of a row: the columns, then `ROWTIME`, `ROWPARTITION` and
    /// `ROWOFFSET`, then `WINDOWSTART` and `WINDOWEND` if keys have a window.
    pub fn fields(&self) -> Vec<(String, Type)> {
        let declared = self
            .columns
            .iter()
            .map(|column| (column.name.clone(), column.ty.clone()));
        let bounds = self
            .window
            .iter()
            .flat_map(|_| WINDOW_BOUNDS.map(|name| (name, Type::BigInt)));
        declared
            .chain(
                PSEUDO_COLUMNS
                    .into_iter()
                    .chain(bounds)
                    .map(|(name, ty)| (name.to_owned(), ty)),
            )
            .collect()
    }

    /// Adds each of the pseudocolumns `ROWVAL`, `ROWBYTES` and `ROWHEADERS` to the source if
    /// `query` refers to it.
    #[must_use]
    pub(crate) fn for_query(self, query: &Query) -> Self {
        self.for_block(query, |name| query.names(name))
    }

    /// Adds to this source the pseudo-columns that `query` uses, out of `ROWVAL`, `ROWBYTES` and
    /// `ROWHEADERS`. The callback `names` tells whether a column name is used, which lets the
    /// caller count uses in subqueries.
    pub(crate) fn for_block(mut self, query: &Query, names: impl Fn(&str) -> bool) -> Self {
        self.is_starred = query
            .select
            .iter()
            .any(|item| matches!(item, SelectItem::All { .. }));
        let header = Type::Struct(vec![
            ("KEY".into(), Type::String),
            ("VALUE".into(), Type::Bytes),
        ]);

        // `Role` has no variant for the raw value, which is no field of the value's format.
        let raw = Role::Header(String::new());
        for (name, ty, role) in [
            ("ROWVAL", Type::String, raw.clone()),
            ("ROWBYTES", Type::Bytes, raw),
            ("ROWHEADERS", Type::array(header), Role::Headers),
        ] {
            if names(name)
                && !self
                    .columns
                    .iter()
                    .any(|column| column.name.eq_ignore_ascii_case(name))
            {
                self.columns.push(Column::new(name, ty, role));
                self.unlisted += 1;
            }
        }
        self
    }

    /// Returns the column names and types to show to PostgreSQL clients. A name inferred from a
    /// topic keeps the spelling that it has in the records. A name declared without quotes becomes
    /// lower case.
    pub(crate) fn postgres_columns(&self) -> Vec<(String, Type)> {
        fn respelt(ty: &Type, written: Option<&Type>) -> Type {
            match (ty, written) {
                (Type::Array(ty), Some(Type::Array(written))) => {
                    Type::array(respelt(ty, Some(written)))
                }
                (Type::Map(key, ty), Some(Type::Map(_, written))) => {
                    Type::map((**key).clone(), respelt(ty, Some(written)))
                }
                (Type::Array(ty), _) => Type::array(respelt(ty, None)),
                (Type::Map(key, ty), _) => Type::map((**key).clone(), respelt(ty, None)),
                (Type::Struct(fields), _) => Type::Struct(
                    fields
                        .iter()
                        .map(|(name, ty)| field(name, ty, written, None))
                        .collect(),
                ),
                _ => ty.clone(),
            }
        }

        fn field(
            name: &str,
            ty: &Type,
            parent: Option<&Type>,
            otherwise: Option<&Type>,
        ) -> (String, Type) {
            let fields = if let Some(Type::Struct(fields)) = parent {
                &fields[..]
            } else {
                &[]
            };
            match fields
                .iter()
                .find(|field| field.0 == name)
                .or_else(|| fields.iter().find(|field| field.0.to_uppercase() == name))
            {
                Some((name, written)) => (name.clone(), respelt(ty, Some(written))),
                None => (crate::values::postgres::name(name), respelt(ty, otherwise)),
            }
        }

        let column = |Column { name, ty, role }: &Column| {
            let written = self
                .observed
                .as_ref()
                .and_then(|observed| observed.written(*role == Role::Key));
            let of_value = if *role == Role::Value { written } else { None };
            field(name, ty, of_value, written)
        };
        let mut columns = Vec::from_iter(self.columns.iter().map(column));
        let of_database = self.changes.iter().flat_map(|changes| &changes.columns);
        for ((name, _), column) in columns.iter_mut().zip(of_database) {
            name.clone_from(&column.name);
        }
        columns
    }

    /// Converts a stream whose columns were inferred from a topic's records into the form that is
    /// saved with a persistent query, under `name`. The inferred columns and decoding options are
    /// kept, and the observations of the sampled records are dropped.
    pub(crate) fn into_stored(self, name: &str) -> Self {
        Self {
            name: name.to_owned(),
            guess: self.observed.as_deref().map(TopicInference::guess),
            open: OpenTypes::of(&self),
            observed: None,
            is_starred: false,
            ..self
        }
    }

    /// Tells whether this is a table to which a capture may send a `TRUNCATE`. An empty topic
    /// counts by its name, since a capture's topics are called `PREFIX.SCHEMA.TABLE`.
    pub(crate) fn may_be_captured(&self, contents: Contents) -> bool {
        let is_of_capture = contents == Contents::Changes
            || contents == Contents::Empty && self.topic.contains('.');
        self.kind == SourceKind::Table && !self.is_derived && is_of_capture
    }

    /// Returns the columns that have grown since `earlier`, a previous schema inferred from the
    /// same topic's records. A column has grown if it is new, has a wider type or has new map keys.
    pub fn columns_wider_than<'a>(&'a self, earlier: &'a Self) -> impl Iterator<Item = &'a Column> {
        let guesses = self.observed.as_ref().zip(earlier.observed.as_ref());
        self.columns.iter().filter(move |column| {
            !earlier.columns.contains(column)
                || guesses.is_some_and(|(now, before)| now.has_new_map_keys(before, column))
        })
    }

    /// Tells whether `SELECT *` on this stream or table includes the column `name`.
    pub(crate) fn is_in_star(&self, name: &str) -> bool {
        self.columns
            .iter()
            .rev()
            .take(self.unlisted)
            .all(|column| column.name != name)
    }

    /// Returns the key columns, in order.
    pub fn keys(&self) -> impl Iterator<Item = &Column> {
        self.columns
            .iter()
            .filter(|column| column.role == Role::Key)
    }

    /// Returns the value columns, in order.
    pub fn values(&self) -> impl Iterator<Item = &Column> {
        self.columns
            .iter()
            .filter(|column| column.role == Role::Value)
    }

    /// Returns the columns that are filled from headers.
    pub(crate) fn headers(&self) -> impl Iterator<Item = &Column> {
        self.columns
            .iter()
            .filter(|column| matches!(column.role, Role::Headers | Role::Header(_)))
    }

    /// Returns the serialisation format and the columns of this stream's or table's record key, or
    /// of its record value if not `is_key`.
    pub(crate) fn part(&self, is_key: bool) -> (&Encoding, Vec<(String, Type)>) {
        let named = |column: &Column| (column.name.clone(), column.ty.clone());
        if is_key {
            (&self.key_format, self.keys().map(named).collect())
        } else {
            (&self.value_format, self.values().map(named).collect())
        }
    }

    /// Returns the source's key format if `is_key` is set, and otherwise its value format.
    pub(crate) fn format_mut(&mut self, is_key: bool) -> &mut Encoding {
        if is_key {
            &mut self.key_format
        } else {
            &mut self.value_format
        }
    }

    /// Returns the schema registry's subject for the key or the value.
    pub(crate) fn subject(&self, is_key: bool) -> String {
        format!("{}-{}", self.topic, if is_key { "key" } else { "value" })
    }

    /// Adds a column. Fails if its name is reserved or taken, or if there are too many columns.
    pub(crate) fn add_column(&mut self, column: Column) -> Result<()> {
        if is_reserved(&column.name) {
            return Err(Error::invalid(format!(
                "{} is a reserved column name.",
                column.name
            )));
        } else if self.columns.len() == MAX_COLUMNS {
            return Err(Error::new(
                ErrorKind::Limit,
                format!("A source has at most {MAX_COLUMNS} columns (MAX_COLUMNS)."),
            ));
        } else if self.columns.iter().any(|other| other.name == column.name) {
            return Err(Error::invalid(format!(
                "There are two columns {}.",
                quoted(&column.name)
            )));
        }
        self.columns.push(column);
        Ok(())
    }

    /// Fails if the key or value format of this stream or table cannot represent its columns.
    pub(crate) fn check(&self) -> Result<()> {
        for is_key in [true, false] {
            let (encoding, columns) = self.part(is_key);
            encoding.check(&columns, is_key)?;
        }
        RowWriter::new(self).map(|_| ())
    }

    /// Returns the index of the named column in a row.
    pub(crate) fn position(&self, name: &str) -> Result<usize> {
        let names = || self.columns.iter().map(|column| column.name.as_str());
        names()
            .position(|candidate| candidate == name)
            .ok_or_else(|| Error::unknown("column", name, names()))
    }
}

impl Column {
    /// Returns a copy of the column in which each `DECIMAL` type has one more digit of precision.
    /// Rounding may need that digit, as when 9.9 becomes 10.0.
    pub(crate) fn with_carry(&self) -> Self {
        Self::new(&self.name, self.ty.with_carry(), self.role.clone())
    }

    /// Creates a column that is stored in the part of a record given by `role`.
    pub fn new(name: impl Into<String>, ty: Type, role: Role) -> Self {
        Self {
            name: name.into(),
            ty,
            role,
        }
    }
}

/// Formats the column as `CREATE STREAM` declares it.
impl std::fmt::Display for Column {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{} {}", quoted(&self.name), self.ty)?;
        match &self.role {
            Role::Key => f.write_str(" KEY"),
            Role::Value => Ok(()),
            Role::Headers => f.write_str(" HEADERS"),
            Role::Header(name) => write!(f, " HEADER({})", crate::syntax::quoted_text(name)),
        }
    }
}

impl SourceWindow {
    /// Returns the window's name as a value of `WINDOW_TYPE`.
    pub fn name(self) -> &'static str {
        match self {
            Self::Tumbling { .. } => "TUMBLING",
            Self::Hopping { .. } => "HOPPING",
            Self::Session => "SESSION",
        }
    }

    /// Returns the window's size, or `None` for a session window.
    pub fn size_ms(self) -> Option<i64> {
        match self {
            Self::Tumbling { size_ms } | Self::Hopping { size_ms } => Some(size_ms),
            Self::Session => None,
        }
    }

    /// Returns the size in bytes of the window timestamps that end a serialised windowed key: 16
    /// for a session window, and otherwise 8.
    pub fn bytes(self) -> usize {
        if self == Self::Session { 16 } else { 8 }
    }
}

/// Checks whether `name` is reserved for a pseudocolumn or a window bound.
pub(crate) fn is_reserved(name: &str) -> bool {
    PSEUDO_COLUMNS.iter().any(|(reserved, _)| *reserved == name) || WINDOW_BOUNDS.contains(&name)
}

/// Returns `"stream"` or `"table"`.
pub(crate) fn kind_name(kind: SourceKind) -> &'static str {
    match kind {
        SourceKind::Stream => "stream",
        SourceKind::Table => "table",
    }
}

#[allow(
    clippy::trivially_copy_pass_by_ref,
    reason = "serde passes a reference"
)]
fn is_zero(count: &usize) -> bool {
    *count == 0
}
