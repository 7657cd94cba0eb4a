//! The statements of a pipeline's SQL file.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::ops::Range;

use ottla_sql::command::named_retention_ms;
use ottla_sql::executor::Session;
use ottla_sql::syntax::{CustomTypes, Piece, SourceKind, Statement, split, words};

use crate::everyday::Result;
use crate::everyday::pipeline::folder::{File, environment_variable, variables};

const RETENTION: &str = "retention_ms";

/// A stream, table or view, or a query that inserts into a stream.
pub(super) struct Declaration {
    pub(super) kind: Kind,
    pub(super) noun: &'static str,
    /// The name of the stream, table or view.
    pub(super) name: String,
    pub(super) topic: Option<String>,
    /// The retention that its `RETENTION_MS` gives the topic.
    pub(super) retention_ms: Option<i64>,
    /// The streams, tables and topics that its query reads.
    pub(super) reads: Vec<String>,
    /// The statement that makes it, and any that add columns.
    pub(super) statements: Vec<String>,
    /// The file's `SET`s before it.
    pub(super) settings: BTreeMap<String, String>,
    /// Its file and line.
    pub(super) place: String,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    /// Columns for a topic.
    Declared,
    /// The result of a query.
    Derived(SourceKind),
    Insert,
}

pub(super) fn read(file: &File, types: &CustomTypes) -> Result<Vec<Declaration>> {
    let mut declarations = Vec::<Declaration>::new();
    let mut session = Session::default();
    for piece in split(&file.text) {
        let blame = |sentence: &dyn Display| file.blame(piece.line, sentence);
        if piece.is_garbled() {
            return Err(blame(&"it has bytes that are not UTF-8: save it as UTF-8"));
        }
        define_variables(piece, &mut session, file)?;
        let parsed = session
            .parse(piece.text, piece.line, types)
            .map_err(|(error, text)| {
                let shown = error.show(&text, piece.line);
                shown
                    .strip_prefix("line ")
                    .map_or_else(|| blame(&shown), |rest| format!("{}:{rest}", file.path))
            })?;

        let text = if piece.complete {
            parsed.text.clone()
        } else {
            parsed.text.clone() + ";"
        };
        let settings = session
            .settings
            .iter()
            .map(|(key, value)| (key.to_owned(), value.to_owned()));
        let reads = parsed
            .statement()
            .into_iter()
            .flat_map(Statement::relations);
        let mut declaration = Declaration {
            kind: Kind::Insert,
            noun: "stream",
            name: String::new(),
            topic: None,
            retention_ms: None,
            reads: reads.map(|relation| relation.name.text.clone()).collect(),
            statements: vec![text.clone()],
            settings: settings.collect(),
            place: format!("{}:{}", file.path, piece.line),
        };

        match parsed.statement() {
            Some(Statement::Create(create)) if !create.keeps_state => {
                declaration.kind = if create.has_query() {
                    Kind::Derived(create.kind)
                } else {
                    Kind::Declared
                };
                declaration.noun = match create.kind {
                    _ if create.is_view => "view",
                    SourceKind::Table => "table",
                    SourceKind::Stream => "stream",
                };
                declaration.name.clone_from(&create.name.text);
                declaration.topic =
                    Some(named_topic(&text).unwrap_or_else(|| create.name.text.clone()));
                if property(&text, RETENTION).is_some() {
                    let named = named_retention_ms(create);
                    declaration.retention_ms = named.map_err(|error| blame(&error))?;
                }
                declarations.push(declaration);
            }
            Some(Statement::InsertInto { target, .. }) => {
                declaration.name.clone_from(&target.text);
                declarations.push(declaration);
            }
            Some(Statement::Alter { name, .. }) => {
                let altered = declarations
                    .iter_mut()
                    .find(|it| it.name == name.text && it.kind == Kind::Declared);
                altered
                    .ok_or_else(|| blame(&"its CREATE has to stand before it"))?
                    .statements
                    .push(text);
            }
            Some(Statement::CreateType { .. }) => {}
            Some(
                Statement::Set { .. }
                | Statement::Unset { .. }
                | Statement::Define { .. }
                | Statement::Undefine { .. },
            ) => {
                session.apply(&parsed).map_err(|error| blame(&error))?;
            }
            _ => {
                let allowed = "CREATE of a stream, table, view or type, ADD COLUMN, INSERT INTO … SELECT, SET and DEFINE";
                return Err(blame(&format!(
                    "a pipeline says what exists, so its statements are {allowed}"
                )));
            }
        }
    }
    Ok(declarations)
}

/// Gives the session each environment variable that the statement names, unless a `DEFINE` has.
fn define_variables(piece: Piece<'_>, session: &mut Session, file: &File) -> Result<()> {
    for (_, span) in words(piece.text) {
        for (_, name) in variables(&piece.text[span.start..span.end]) {
            if !session
                .variables
                .keys()
                .any(|known| known.eq_ignore_ascii_case(name))
            {
                let line = piece.line + piece.text[..span.start].matches('\n').count();
                let value = environment_variable(name).map_err(|why| file.blame(line, why))?;
                session
                    .define(name, &value)
                    .map_err(|error| file.blame(line, error))?;
            }
        }
    }
    Ok(())
}

/// Finds the value of a key, which is given in lower case, in a statement's first `WITH (…)`.
pub(super) fn property(statement: &str, key: &str) -> Option<Range<usize>> {
    let words = Vec::from_iter(words(statement));
    let is = |at: usize, text: &str| {
        let written = words
            .get(at)
            .map(|(_, span)| &statement[span.start..span.end]);
        written.is_some_and(|written| written.eq_ignore_ascii_case(text))
    };
    let with = (0..words.len()).find(|at| is(*at, "with") && is(at + 1, "("))?;
    let end = (with..words.len()).find(|at| is(*at, ")"))?;
    let is_key = |at: &usize| words[*at].0.eq_ignore_ascii_case(key) && is(at + 1, "=");
    let first = (with..end).find(is_key)? + 2;
    let last = (first..end).find(|at| is(*at, ",")).unwrap_or(end) - 1;
    (first <= last).then(|| words[first].1.start..words[last].1.end)
}

/// Returns the value of a statement's `KAFKA_TOPIC`.
pub(super) fn named_topic(statement: &str) -> Option<String> {
    let value = &statement[property(statement, "kafka_topic")?];
    words(value).next().map(|(topic, _)| topic)
}

/// Replaces the value of a statement's `RETENTION_MS`. Returns `None` if it has none.
pub(super) fn with_retention(statement: &str, ms: &str) -> Option<String> {
    let mut changed = statement.to_owned();
    changed.replace_range(property(statement, RETENTION)?, ms);
    Some(changed)
}

/// Splits a `CREATE`, or an `ALTER … AS`, into the words of its kind and the text from its name on.
/// Returns `None` for any other statement.
pub(super) fn split_head(statement: &str) -> Option<(String, &str)> {
    let words = Vec::from_iter(words(statement));
    let is = |at: usize, wanted: &[&str]| {
        wanted
            .iter()
            .enumerate()
            .all(|(more, it)| words.get(at + more).is_some_and(|(word, _)| word == it))
    };
    if !is(0, &["create"]) && !is(0, &["alter"]) {
        return None;
    }

    let start = if is(1, &["or", "replace"]) { 3 } else { 1 };
    let length = 1 + usize::from(is(start, &["materialized"]) || is(start, &["source"]));
    let name_at = start
        + length
        + if is(start + length, &["if", "not", "exists"]) {
            3
        } else {
            0
        };
    if is(0, &["alter"]) && is(name_at + 1, &["add"]) {
        return None;
    }
    let kind = Vec::from_iter(
        words
            .get(start..start + length)?
            .iter()
            .map(|(word, _)| word.to_uppercase()),
    );
    Some((kind.join(" "), &statement[words.get(name_at)?.1.start..]))
}

/// Returns the tokens that make two statements equal. Comments, white space, the case of what is
/// not in quotes, `OR REPLACE` and `IF NOT EXISTS` do not count. Nor does the value of
/// `RETENTION_MS`, which is compared with the topic's.
pub(super) fn tokens(statement: &str) -> Vec<String> {
    let timeless = with_retention(statement, "0");
    let statement = timeless.as_deref().unwrap_or(statement);
    let (kind, rest) = split_head(statement).unwrap_or((String::new(), statement));
    let tokens = words(rest).map(|(word, span)| match &rest[span.start..span.end] {
        written if written.ends_with(['\'', '"', '`']) => written.to_owned(),
        _ => word,
    });
    [kind]
        .into_iter()
        .chain(tokens.filter(|token| token != ";"))
        .collect()
}

impl Declaration {
    pub(super) fn text(&self) -> String {
        self.statements.join("\n")
    }

    /// Returns its statements with `CREATE OR REPLACE`.
    pub(super) fn replacement(&self) -> String {
        let text = self.text();
        match split_head(&text) {
            Some((kind, rest)) => format!("CREATE OR REPLACE {kind} {rest}"),
            None => text,
        }
    }

    /// Tells whether its columns depend on those of its sources, by a `*`.
    pub(super) fn has_star(&self) -> bool {
        let is_star = |[before, token]: &[String; 2]| {
            token == "*" && ["select", "distinct", ",", "."].contains(&before.as_str())
        };
        matches!(self.kind, Kind::Derived(_)) && tokens(&self.text()).array_windows().any(is_star)
    }

    pub(super) fn is_same_thing(&self, other: &Self) -> bool {
        match (self.kind, other.kind) {
            (Kind::Insert, Kind::Insert) => tokens(&self.text()) == tokens(&other.text()),
            (Kind::Insert, _) | (_, Kind::Insert) => false,
            _ => self.name == other.name,
        }
    }

    pub(super) fn depends_on(&self, other: &Self) -> bool {
        if other.kind == Kind::Insert || std::ptr::eq(self, other) {
            return false;
        }
        let is_other = |name: &String| {
            name.eq_ignore_ascii_case(&other.name)
                || other
                    .topic
                    .as_ref()
                    .is_some_and(|it| it.eq_ignore_ascii_case(name))
        };
        self.reads.iter().any(is_other)
            || self.kind == Kind::Insert && self.name == other.name
            || self.kind == Kind::Declared
                && other.kind != Kind::Declared
                && self.topic == other.topic
    }

    pub(super) fn blame(&self, sentence: impl Display) -> String {
        format!("{}: {sentence}", self.place)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_property_is_found_only_in_the_with_clause() {
        let statement = "CREATE STREAM s WITH (RETENTION_MS = -1, kafka_topic='a)') AS SELECT 1";
        assert_eq!(named_topic(statement).as_deref(), Some("a)"));
        assert_eq!(
            with_retention(statement, "5"),
            Some(statement.replace("-1", "5"))
        );
        let filter = "CREATE STREAM s WITH (PARTITIONS=1) AS SELECT a FROM t WHERE kafka_topic='a'";
        assert_eq!(named_topic(filter), None);
    }

    #[test]
    fn only_the_meaning_of_a_statement_is_compared() {
        let stored = tokens("CREATE OR REPLACE TABLE t AS SELECT a FROM s WHERE b = 'x';");
        assert_eq!(
            tokens("create table if not exists T as -- why\n select A from s where b='x'"),
            stored
        );
        assert_ne!(
            tokens("CREATE TABLE t AS SELECT a FROM s WHERE b = 'X'"),
            stored
        );
        assert_ne!(
            tokens("CREATE TABLE t AS SELECT a FROM s WHERE b = x"),
            stored
        );
    }
}
