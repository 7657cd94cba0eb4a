//! Statements as SQL, without their semicolons.

use std::fmt::{self, Display, Formatter};

use super::{duration, list, optional, quoted, quoted_text, separated, text_if};
use crate::syntax::{
    ColumnDefinition, Constraint, Create, Name, Property, Show, SourceKind, Statement, Values,
};

impl Display for Statement {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let id = |id: &Option<Name>| id.as_ref().map_or("ALL".to_owned(), Name::to_string);
        let absent = |flag: &bool| text_if(*flag, "IF NOT EXISTS ");
        let present = |flag: &bool| text_if(*flag, "IF EXISTS ");
        let timeout = |ms: &Option<i64>| optional(" TIMEOUT ", ms.map(duration));
        match self {
            Statement::Query(query) => query.fmt(f),
            Statement::Show(show) => write!(f, "SHOW {show}"),
            Statement::Describe { name, extended } => {
                let quote = text_if(name.text == "TABLES", "`");
                write!(
                    f,
                    "DESCRIBE {quote}{name}{quote}{}",
                    text_if(*extended, " EXTENDED")
                )
            }
            Statement::DescribeAll { kind, extended } => {
                write!(f, "DESCRIBE {kind}S{}", text_if(*extended, " EXTENDED"))
            }
            Statement::DescribeFunction(name) => write!(f, "DESCRIBE FUNCTION {name}"),
            Statement::DescribeConnector(name) => write!(f, "DESCRIBE CONNECTOR {name}"),
            Statement::Print {
                topic,
                from_beginning,
                interval,
                limit,
            } => {
                write!(
                    f,
                    "PRINT {}{}",
                    quoted_text(&topic.text),
                    text_if(*from_beginning, " FROM BEGINNING")
                )?;
                write!(
                    f,
                    "{}{}",
                    optional(" INTERVAL ", *interval),
                    optional(" LIMIT ", *limit)
                )
            }
            Statement::Terminate(query) => write!(f, "TERMINATE {}", id(query)),
            Statement::Pause(query) => write!(f, "PAUSE {}", id(query)),
            Statement::Resume(query) => write!(f, "RESUME {}", id(query)),
            Statement::Set { key, value } => {
                write!(f, "SET {} = {}", quoted_text(key), quoted_text(value))
            }
            Statement::Unset { key } => write!(f, "UNSET {}", quoted_text(key)),
            Statement::AlterSystem { key, value } => {
                write!(
                    f,
                    "ALTER SYSTEM {} = {}",
                    quoted_text(key),
                    quoted_text(value)
                )
            }
            Statement::Define { name, value } => {
                write!(f, "DEFINE {name} = {}", quoted_text(value))
            }
            Statement::Undefine { name } => write!(f, "UNDEFINE {name}"),
            Statement::Create(create) if create.keeps_state => {
                f.write_str("ALTER ").and_then(|()| definition(create, f))
            }
            Statement::Create(create) => {
                write!(
                    f,
                    "CREATE {}{}",
                    text_if(create.or_replace, "OR REPLACE "),
                    text_if(create.is_source, "SOURCE ")
                )?;
                definition(create, f)
            }
            Statement::CreateConnector {
                name,
                is_source,
                if_not_exists,
                properties,
            } => {
                let kind = if *is_source { "SOURCE" } else { "SINK" };
                write!(
                    f,
                    "CREATE {kind} CONNECTOR {}{name}{}",
                    absent(if_not_exists),
                    with(properties)
                )
            }
            Statement::CreateType {
                name,
                if_not_exists,
                definition,
            } => {
                write!(
                    f,
                    "CREATE TYPE {}{name} AS {definition:#}",
                    absent(if_not_exists)
                )
            }
            Statement::InsertInto {
                target,
                properties,
                query,
            } => {
                write!(f, "INSERT INTO {target}{} {query}", with(properties))
            }
            Statement::InsertValues(row) => write!(f, "INSERT INTO {}", format_row(row, "VALUES")),
            Statement::Drop {
                kind,
                name,
                if_exists,
                delete_topic,
            } => {
                write!(
                    f,
                    "DROP {kind} {}{name}{}",
                    present(if_exists),
                    text_if(*delete_topic, " DELETE TOPIC")
                )
            }
            Statement::DropConnector { name, if_exists } => {
                write!(f, "DROP CONNECTOR {}{name}", present(if_exists))
            }
            Statement::DropType { name, if_exists } => {
                write!(f, "DROP TYPE {}{name}", present(if_exists))
            }
            Statement::Explain(statement) => write!(f, "EXPLAIN {statement}"),
            Statement::ExplainQuery(id) => write!(f, "EXPLAIN {id}"),
            Statement::Alter { kind, name, added } => {
                let added = separated(added, ", ", |(name, ty), f| {
                    write!(f, "ADD COLUMN {name} {ty:#}")
                });
                write!(f, "ALTER {kind} {name} {added}")
            }
            Statement::AssertTopic {
                topic,
                exists,
                properties,
                timeout_ms,
            } => {
                write!(
                    f,
                    "ASSERT {}TOPIC {}",
                    text_if(!exists, "NOT EXISTS "),
                    quoted_text(&topic.text)
                )?;
                write!(f, "{}{}", with(properties), timeout(timeout_ms))
            }
            Statement::AssertSchema {
                subject,
                id,
                exists,
                timeout_ms,
            } => {
                let subject = optional(
                    " SUBJECT ",
                    subject.as_ref().map(|subject| quoted_text(&subject.text)),
                );
                write!(
                    f,
                    "ASSERT {}SCHEMA{subject}",
                    text_if(!exists, "NOT EXISTS ")
                )?;
                write!(f, "{}{}", optional(" ID ", *id), timeout(timeout_ms))
            }
            Statement::AssertValues(row) => {
                write!(f, "ASSERT VALUES {}", format_row(row, "VALUES"))
            }
            Statement::AssertTombstone(row) => {
                write!(f, "ASSERT NULL VALUES {}", format_row(row, "KEY"))
            }
            Statement::AssertSource(create) => {
                f.write_str("ASSERT ").and_then(|()| definition(create, f))
            }
            Statement::RunScript(path) => write!(f, "RUN SCRIPT {}", quoted_text(path)),
        }
    }
}

/// Writes a `CREATE` or `ASSERT` statement from the word `STREAM` or `TABLE` onwards.
fn definition(create: &Create, f: &mut Formatter<'_>) -> fmt::Result {
    write!(
        f,
        "{} {}{}",
        if create.is_view {
            "MATERIALIZED VIEW".to_owned()
        } else {
            create.kind.to_string()
        },
        text_if(create.if_not_exists, "IF NOT EXISTS "),
        create.name
    )?;
    write!(
        f,
        "{}{}",
        parenthesised(" ", &create.columns),
        with(&create.properties)
    )?;
    match (&create.query, &create.view) {
        (None, Some(view)) => write!(f, " AS {}", view.text),
        (query, _) => optional(" AS ", query.as_ref()).fmt(f),
    }
}

/// Formats `words` followed by `items` in parentheses, or nothing if there are no items.
fn parenthesised<T: Display>(words: &str, items: &[T]) -> impl Display {
    fmt::from_fn(move |f| {
        if items.is_empty() {
            Ok(())
        } else {
            write!(f, "{words}({})", list(items))
        }
    })
}

/// Displays the properties as a `WITH (…)` clause.
fn with(properties: &[Property]) -> impl Display {
    parenthesised(" WITH ", properties)
}

/// Formats the row of an `INSERT` or `ASSERT` statement as SQL, such as `t (a, b) VALUES (1, 2)`.
/// `keyword` is the word before the list of values.
fn format_row(row: &Values, keyword: &str) -> String {
    format!(
        "{}{} {keyword} ({})",
        row.target,
        parenthesised(" ", &row.columns),
        list(&row.values)
    )
}

impl Display for SourceKind {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        f.write_str(if *self == SourceKind::Stream {
            "STREAM"
        } else {
            "TABLE"
        })
    }
}

impl Display for Show {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match *self {
            Show::Properties => f.write_str("PROPERTIES"),
            Show::Topics { all, extended } => {
                write!(
                    f,
                    "{}TOPICS{}",
                    text_if(all, "ALL "),
                    text_if(extended, " EXTENDED")
                )
            }
            Show::Sources { kind, extended } => {
                write!(f, "{kind}S{}", text_if(extended, " EXTENDED"))
            }
            Show::Queries { extended } => write!(f, "QUERIES{}", text_if(extended, " EXTENDED")),
            Show::Functions => f.write_str("FUNCTIONS"),
            Show::Connectors { sources, sinks } => {
                write!(
                    f,
                    "{}{}CONNECTORS",
                    text_if(!sinks, "SOURCE "),
                    text_if(!sources, "SINK ")
                )
            }
            Show::ConnectorPlugins => f.write_str("CONNECTOR PLUGINS"),
            Show::Types => f.write_str("TYPES"),
            Show::Variables => f.write_str("VARIABLES"),
        }
    }
}

impl Display for ColumnDefinition {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        write!(f, "{} {:#}", self.name, self.ty)?;
        match &self.constraint {
            None => Ok(()),
            Some(Constraint::Key) => f.write_str(" KEY"),
            Some(Constraint::PrimaryKey) => f.write_str(" PRIMARY KEY"),
            Some(Constraint::Headers) => f.write_str(" HEADERS"),
            Some(Constraint::Header(key)) => write!(f, " HEADER({})", quoted_text(key)),
        }
    }
}

impl Display for Property {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let key = &self.key.text;
        if quoted(key) == *key {
            write!(f, "{key}={}", self.value)
        } else {
            write!(f, "{}={}", quoted_text(key), self.value)
        }
    }
}
