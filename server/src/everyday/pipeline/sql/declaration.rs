//! The statements of a pipeline's SQL file.

use std::collections::BTreeMap;
use std::fmt::Display;

use ottla_sql::executor::Session;
use ottla_sql::syntax::{CustomTypes, Piece, SourceKind, Statement, split, words};

use crate::everyday::Result;
use crate::everyday::pipeline::folder::{File, environment_variable, variables};

/// A stream, table or view, or a query that inserts into a stream.
pub(super) struct Declaration {
    pub(super) kind: Kind,
    pub(super) noun: &'static str,
    /// The name of the stream, table or view.
    pub(super) name: String,
    pub(super) topic: Option<String>,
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

/// Returns the value of a statement's `KAFKA_TOPIC`.
fn named_topic(statement: &str) -> Option<String> {
    let words = Vec::from_iter(words(statement).map(|(word, _)| word));
    let found = words
        .array_windows()
        .find(|[key, sign, _]| key.eq_ignore_ascii_case("kafka_topic") && sign == "=");
    found.map(|[.., topic]| topic.clone())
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

/// Returns the tokens by which two statements are equal. Comments, white space, the case of what is
/// not in quotes, `OR REPLACE` and `IF NOT EXISTS` do not count.
pub(super) fn tokens(statement: &str) -> Vec<String> {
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
