//! The tree of a statement.

use super::{Expr, Literal, Name, Query, Relation, Select};
use crate::{Span, Type};

/// A parsed SQL statement in ksqlDB's grammar.
#[derive(Clone, Debug, PartialEq)]
pub enum Statement {
    Query(Box<Query>),
    /// `SHOW …` or `LIST …`
    Show(Show),
    Describe {
        name: Name,
        extended: bool,
    },
    /// `DESCRIBE STREAMS` or `DESCRIBE TABLES`
    DescribeAll {
        kind: SourceKind,
        extended: bool,
    },
    DescribeFunction(Name),
    DescribeConnector(Name),
    /// `PRINT`. The topic's name keeps its case.
    Print {
        topic: Name,
        from_beginning: bool,
        interval: Option<u64>,
        limit: Option<u64>,
    },
    /// `TERMINATE` with a query id, or `None` for `ALL`.
    Terminate(Option<Name>),
    Pause(Option<Name>),
    Resume(Option<Name>),
    Set {
        key: String,
        value: String,
    },
    Unset {
        key: String,
    },
    AlterSystem {
        key: String,
        value: String,
    },
    /// `DEFINE`. The variable's name keeps its case.
    Define {
        name: String,
        value: String,
    },
    Undefine {
        name: String,
    },
    /// `CREATE STREAM` or `CREATE TABLE`, with or without `AS`.
    Create(Box<Create>),
    CreateConnector {
        name: Name,
        is_source: bool,
        if_not_exists: bool,
        properties: Vec<Property>,
    },
    CreateType {
        name: Name,
        if_not_exists: bool,
        definition: Type,
    },
    InsertInto {
        target: Name,
        properties: Vec<Property>,
        query: Box<Query>,
    },
    InsertValues(Values),
    Drop {
        kind: SourceKind,
        name: Name,
        if_exists: bool,
        delete_topic: bool,
    },
    DropConnector {
        name: Name,
        if_exists: bool,
    },
    DropType {
        name: Name,
        if_exists: bool,
    },
    Explain(Box<Statement>),
    /// `EXPLAIN` with the id of a query.
    ExplainQuery(Name),
    /// `ALTER STREAM … ADD COLUMN …`
    Alter {
        kind: SourceKind,
        name: Name,
        added: Vec<(Name, Type)>,
    },
    /// `ASSERT TOPIC`. The topic's name keeps its case.
    AssertTopic {
        topic: Name,
        exists: bool,
        properties: Vec<Property>,
        timeout_ms: Option<i64>,
    },
    /// `ASSERT SCHEMA`. The subject keeps its case.
    AssertSchema {
        subject: Option<Name>,
        id: Option<i32>,
        exists: bool,
        timeout_ms: Option<i64>,
    },
    /// `ASSERT VALUES`, in a test's script.
    AssertValues(Values),
    /// `ASSERT NULL VALUES … KEY (…)`, in a test's script.
    AssertTombstone(Values),
    /// `ASSERT STREAM` or `ASSERT TABLE`, in a test's script.
    AssertSource(Box<Create>),
    RunScript(String),
}

/// The kind of objects that a `SHOW` statement lists, with its options.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Show {
    Properties,
    Topics {
        all: bool,
        extended: bool,
    },
    Sources {
        kind: SourceKind,
        extended: bool,
    },
    Queries {
        extended: bool,
    },
    Functions,
    /// `SHOW CONNECTORS`. Both flags are true unless `SOURCE` or `SINK` is given.
    Connectors {
        sources: bool,
        sinks: bool,
    },
    ConnectorPlugins,
    Types,
    Variables,
}

/// The kind of source that a statement names: a stream or a table.
#[derive(Clone, Copy, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub enum SourceKind {
    Stream,
    Table,
}

/// A `CREATE STREAM` or `CREATE TABLE` statement.
#[derive(Clone, Debug, PartialEq)]
pub struct Create {
    pub kind: SourceKind,
    pub name: Name,
    pub or_replace: bool,
    pub if_not_exists: bool,
    /// True for `CREATE SOURCE …`, which makes the stream or table read-only.
    pub is_source: bool,
    /// The declared columns. Empty if there is a query.
    pub columns: Vec<ColumnDefinition>,
    pub properties: Vec<Property>,
    /// The query after `AS`, if ksqlDB's grammar has it.
    pub query: Option<Query>,
    /// The query of a table, if it is one of the bounded language.
    pub view: Option<ViewQuery>,
    /// Whether the table is called a `MATERIALIZED VIEW`.
    pub is_view: bool,
    /// True for `ALTER … AS`, which replaces the query from now on.
    pub keeps_state: bool,
}

impl Create {
    /// Tells whether the statement has `AS` and a query.
    pub fn has_query(&self) -> bool {
        self.query.is_some() || self.view.is_some()
    }
}

/// A bounded query whose result is to be kept up to date.
#[derive(Clone, Debug)]
pub struct ViewQuery {
    /// The query as it was written.
    pub text: String,
    pub select: Select,
    /// The name of the session's time zone.
    pub zone: Option<String>,
}

impl PartialEq for ViewQuery {
    fn eq(&self, other: &Self) -> bool {
        self.text == other.text
    }
}

impl Statement {
    /// Returns the names that the query of a `SELECT`, `CREATE … AS` or `INSERT INTO … SELECT`
    /// reads, once per mention.
    pub fn relations(&self) -> Vec<&Relation> {
        match self {
            Self::Create(create) => match (&create.query, &create.view) {
                (Some(query), _) => query.relations().collect(),
                (None, view) => view
                    .iter()
                    .flat_map(|view| view.select.relations())
                    .collect(),
            },
            Self::InsertInto { query, .. } | Self::Query(query) => query.relations().collect(),
            _ => Vec::new(),
        }
    }
}

/// A column as declared in a SQL statement: its name, its type and an optional constraint, such as
/// `PRIMARY KEY`.
#[derive(Clone, Debug, PartialEq)]
pub struct ColumnDefinition {
    pub name: Name,
    pub ty: Type,
    pub(crate) constraint: Option<Constraint>,
}

/// A column constraint, which maps the column to the record's key or headers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Constraint {
    Key,
    PrimaryKey,
    Headers,
    Header(String),
}

/// One `key = value` entry of a statement's `WITH (…)` clause. A key in single quotes keeps its
/// case, as a quoted identifier does.
#[derive(Clone, Debug, PartialEq)]
pub struct Property {
    pub key: Name,
    pub value: Literal,
    /// The location of the value in the statement.
    pub span: Span,
}

/// One row for `INSERT` or `ASSERT`, written `target (columns) VALUES (values)`. An empty column
/// list means all columns.
#[derive(Clone, Debug, PartialEq)]
pub struct Values {
    pub target: Name,
    pub columns: Vec<Name>,
    pub values: Vec<Expr>,
}
