//! The tree of a statement.

use super::{Expr, Literal, Name, Query};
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
    pub query: Option<Query>,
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
