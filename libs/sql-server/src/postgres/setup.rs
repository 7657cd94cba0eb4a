//! The statements by which drivers set a connection up, which are not in ksqlDB's language.

use std::collections::BTreeMap;

use ottla_sql::syntax::{ExprKind, Literal, Query};

use super::{DATABASE, SCHEMA};

/// Those that a client is told at the start. They never change: times are in UTC, text is UTF-8.
pub(super) const REPORTED: &[(&str, &str)] = &[
    ("server_version", "16.0"),
    ("server_encoding", "UTF8"),
    ("client_encoding", "UTF8"),
    ("DateStyle", "ISO, MDY"),
    ("IntervalStyle", "postgres"),
    ("TimeZone", "UTC"),
    ("integer_datetimes", "on"),
    ("standard_conforming_strings", "on"),
];
const OTHERS: &[(&str, &str)] = &[
    ("server_version_num", "160000"),
    ("search_path", SCHEMA),
    ("transaction_isolation", "read committed"),
    ("transaction isolation level", "read committed"),
    ("transaction_read_only", "off"),
    ("max_identifier_length", "249"),
];

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Setup {
    Begin,
    Commit,
    Rollback,
    /// A name in lower case, and a value without its quotes.
    Set(String, String),
    /// A name and its value.
    Show(&'static str, &'static str),
    /// No name means all prepared statements.
    Deallocate(Option<String>),
    Discard,
    /// It has nothing to act on here, and is answered by this tag.
    Ignored(&'static str),
}

impl Setup {
    pub(super) fn read(statement: &str) -> Option<Self> {
        let statement = statement.trim().trim_end_matches(';').trim_end();
        let (verb, rest) = statement.split_once(char::is_whitespace).unwrap_or((statement, ""));
        let (rest, words) = (rest.trim(), rest.split_whitespace().map(str::to_lowercase).collect::<Vec<_>>());
        Some(match verb.to_uppercase().as_str() {
            "BEGIN" | "START" => Self::Begin,
            "COMMIT" | "END" => Self::Commit,
            "ROLLBACK" if words.iter().any(|word| word == "to") => Self::Ignored("ROLLBACK"),
            "ROLLBACK" | "ABORT" => Self::Rollback,
            "SAVEPOINT" => Self::Ignored("SAVEPOINT"),
            "RELEASE" => Self::Ignored("RELEASE"),
            "RESET" => Self::Ignored("RESET"),
            "UNLISTEN" => Self::Ignored("UNLISTEN"),
            "DISCARD" => Self::Discard,
            "DEALLOCATE" => {
                let name = rest.split_whitespace().next_back()?;
                Self::Deallocate(
                    (!name.eq_ignore_ascii_case("all")).then(|| name.trim_matches('"').to_owned()),
                )
            }
            "SHOW" => variable(&words.join(" ")).map(|(name, value)| Self::Show(name, value))?,
            // ksqlDB's own has its key in quotes.
            "SET" if !rest.starts_with('\'') => {
                let spaced = rest.replacen('=', " TO ", 1);
                let words: Vec<_> = spaced.split_whitespace().collect();
                match words.iter().position(|word| word.eq_ignore_ascii_case("to")) {
                    Some(at @ 1..) => Self::Set(
                        words[at - 1].to_lowercase(),
                        words[at + 1..].join(" ").trim_matches('\'').to_owned(),
                    ),
                    _ => Self::Ignored("SET"),
                }
            }
            _ => return None,
        })
    }
}

fn variable(name: &str) -> Option<(&'static str, &'static str)> {
    REPORTED.iter().chain(OTHERS).copied().find(|(known, _)| known.eq_ignore_ascii_case(name))
}

/// Replaces the calls by which a client asks where it is.
pub(super) fn answer_calls(query: &mut Query, user: &str) {
    let version = concat!("PostgreSQL 16.0 (Ottla ", env!("CARGO_PKG_VERSION"), ")");
    let answers = BTreeMap::from([
        ("CURRENT_DATABASE", DATABASE),
        ("CURRENT_SCHEMA", SCHEMA),
        ("CURRENT_USER", user),
        ("SESSION_USER", user),
        ("VERSION", version),
    ]);
    let has_columns = query.from.is_some();
    let mut pending: Vec<_> = query.expressions_mut().collect();
    while let Some(expr) = pending.pop() {
        let answer = match &expr.kind {
            ExprKind::Column { source: None, name } if !has_columns => answers.get(&*name.text).copied(),
            ExprKind::Call { name, arguments, .. } => {
                match arguments.first().map(|argument| &argument.kind) {
                    None => answers.get(&*name.text).copied(),
                    Some(ExprKind::Literal(Literal::String(key))) if name.text == "CURRENT_SETTING" => {
                        variable(key).map(|(_, value)| value)
                    }
                    Some(_) => None,
                }
            }
            _ => None,
        };
        match answer {
            Some(answer) => expr.kind = ExprKind::Literal(Literal::String(answer.to_owned())),
            None => pending.extend(expr.operands_mut()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_statements_of_drivers_are_told_from_ksqldbs() {
        let set = |key: &str, value: &str| Some(Setup::Set(key.into(), value.into()));
        assert_eq!(
            Setup::read("SET application_name = 'JDBC Driver'"),
            set("application_name", "JDBC Driver")
        );
        assert_eq!(Setup::read("set session DateStyle to 'ISO';"), set("datestyle", "ISO"));
        assert_eq!(
            Setup::read("SHOW  TRANSACTION ISOLATION LEVEL"),
            Some(Setup::Show(OTHERS[3].0, "read committed"))
        );
        assert_eq!(Setup::read("DEALLOCATE \"_pg3_0\""), Some(Setup::Deallocate(Some("_pg3_0".into()))));
        for own in ["SET 'auto.offset.reset'='earliest';", "SHOW TOPICS;", "SELECT 1", ""] {
            assert_eq!(Setup::read(own), None);
        }
    }
}
