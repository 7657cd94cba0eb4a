//! PostgreSQL's session, transaction, cursor and `COPY` statements, which ksqlDB's language lacks.

use ottla_sql::syntax;

use super::copy::CopyFormat;
use super::variables::{READ_ONLY, READ_ONLY_DEFAULT};
use super::wire::PostgresError;

/// A PostgreSQL session statement, such as `BEGIN`, `SET` or `FETCH`, which the connection handles
/// instead of the SQL engine. Names are in lower case, and values are unquoted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum SessionStatement {
    /// `BEGIN`, with the value for [`READ_ONLY`] if it names an access mode.
    Begin(Option<String>),
    End {
        is_commit: bool,
        is_chained: bool,
    },
    /// `SET`. A value of `None` restores the value at login.
    Set {
        name: String,
        value: Option<String>,
        is_local: bool,
    },
    Reset(Option<String>),
    Show(String),
    /// `DEALLOCATE`. `None` means `ALL`, as it does in `Reset` and `Close`.
    Deallocate(Option<String>),
    Discard,
    /// `DECLARE` or `COPY`, with the text of its query.
    Send(Destination, String),
    Fetch(String, usize),
    Close(Option<String>),
    /// A statement that has no effect here, and is answered with this command tag.
    Ignored(&'static str),
}

/// The receiver of a query's rows: the client directly, a cursor or the output of `COPY`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Destination {
    Client,
    Cursor { name: String, is_held: bool },
    Copy(CopyFormat),
}

impl SessionStatement {
    /// Parses a PostgreSQL session statement such as `BEGIN`, `SET` or `DECLARE`. Returns `None` if
    /// the text is to be parsed as ksqlDB's language instead.
    pub(super) fn parse(text: &str) -> Result<Option<Self>, PostgresError> {
        let (words, spans): (Vec<_>, Vec<_>) = syntax::words(text)
            .filter(|(_, span)| &text[span.start..span.end] != ";")
            .unzip();
        let words = Vec::from_iter(words.iter().map(String::as_str));
        let named = |name: &str| (name != "all").then(|| name.to_owned());
        let is_chained = words.ends_with(&["and", "chain"]);
        Ok(Some(match words[..] {
            ["begin" | "start", ..] => Self::Begin(read_only_setting(&words)),
            ["commit" | "end", ..] => Self::End {
                is_commit: true,
                is_chained,
            },
            ["rollback", ..] if words.contains(&"to") => Self::Ignored("ROLLBACK"),
            ["rollback" | "abort", ..] => Self::End {
                is_commit: false,
                is_chained,
            },
            ["savepoint", ..] => Self::Ignored("SAVEPOINT"),
            ["release", ..] => Self::Ignored("RELEASE"),
            ["unlisten", ..] => Self::Ignored("UNLISTEN"),
            ["discard", "all"] => Self::Discard,
            ["discard", ..] => Self::Ignored("DISCARD"),
            ["deallocate", .., name] => Self::Deallocate(named(name)),
            ["close", name] => Self::Close(named(name)),
            ["reset", ref name @ ..] => Self::Reset(named(&variable_name(name))),
            ["show", ref name @ ..] => Self::Show(variable_name(name)),
            // ksqlDB's `SET` has its key in quotes.
            ["set", _, ..] if !text[spans[1].start..].starts_with('\'') => set(&words[1..], false)?,
            ["declare", name, option, ..]
                if let Some(at) = words.iter().position(|word| *word == "for")
                    && option != "binary" =>
            {
                let is_held = words[..at].ends_with(&["with", "hold"]);
                Self::Send(
                    Destination::Cursor {
                        name: name.into(),
                        is_held,
                    },
                    text[spans[at].end..].into(),
                )
            }
            ["fetch", ref count @ .., "from" | "in", name] | ["fetch", ref count @ .., name] => {
                Self::Fetch(name.into(), row_count(count)?)
            }
            ["copy", ..]
                if let Some(to @ 2..) =
                    words.windows(2).rposition(|pair| pair == ["to", "stdout"]) =>
            {
                let between = |first: usize, last: usize| {
                    text.get(spans[first].end..spans[last].start)
                        .unwrap_or_default()
                };
                let query = match words[..to].iter().position(|word| *word == "(") {
                    Some(1) => between(1, to - 1).to_owned(),
                    Some(open) => {
                        format!("SELECT {} FROM {}", between(open, to - 1), between(0, open))
                    }
                    None => format!("SELECT * FROM {}", between(0, to)),
                };
                Self::Send(
                    Destination::Copy(CopyFormat::parse(&words[to + 2..])?),
                    query,
                )
            }
            ["copy", ..] => {
                return Err(PostgresError::unsupported(
                    "Of COPY, only TO STDOUT is built, as psql's \\copy … TO sends it.",
                ));
            }
            _ => return Ok(None),
        }))
    }
}

/// Parses the words that follow `SET`.
fn set(words: &[&str], is_local: bool) -> Result<SessionStatement, PostgresError> {
    let mode = |name: &str| {
        read_only_setting(words).map_or(SessionStatement::Ignored("SET"), |mode| {
            SessionStatement::Set {
                name: name.into(),
                value: Some(mode),
                is_local,
            }
        })
    };
    let (name, value) = match *words {
        [scope @ ("session" | "local"), next, ..] if next != scope && !is_local => {
            return set(&words[1..], scope == "local");
        }
        ["characteristics", ..] => return Ok(mode(READ_ONLY_DEFAULT)),
        ["transaction" | "constraints", ..] => return Ok(mode(READ_ONLY)),
        ["time", "zone", ..] => words.split_at(2),
        _ if let Some(at) = words.iter().position(|word| matches!(*word, "to" | "=")) => {
            (&words[..at], &words[at + 1..])
        }

        ["role" | "authorization" | "names" | "schema", _] => words.split_at(1),
        _ => return Err(PostgresError::new("42601", "Write SET name TO value.")),
    };

    let value = (!matches!(value, ["default" | "local"])).then(|| value.concat());
    Ok(SessionStatement::Set {
        name: variable_name(name),
        value,
        is_local,
    })
}

/// Converts the words that name a PostgreSQL session variable, as after `SHOW`, to its canonical
/// name. For example, `names` gives `client_encoding`.
fn variable_name(words: &[&str]) -> String {
    match words {
        ["transaction", "isolation", "level"] => "transaction_isolation".into(),
        ["authorization" | "session_authorization"] => "role".into(),
        ["names"] => "client_encoding".into(),
        _ => words.concat().to_lowercase(),
    }
}

/// Converts the transaction access mode in a statement's `words` to the text of a read-only
/// setting: `"true"` for `READ ONLY`, `"false"` for `READ WRITE`. Returns `None` if no mode is
/// given.
fn read_only_setting(words: &[&str]) -> Option<String> {
    words
        .iter()
        .rfind(|word| matches!(**word, "only" | "write"))
        .map(|word| (*word == "only").to_string())
}

/// Parses the direction of a `FETCH` as a number of rows, which is `usize::MAX` for `ALL`.
fn row_count(words: &[&str]) -> Result<usize, PostgresError> {
    match words.strip_prefix(&["forward"]).unwrap_or(words) {
        [] | ["next"] => Ok(1),
        ["all"] => Ok(usize::MAX),
        [count] if let Ok(count) = count.parse() => Ok(count),
        _ => Err(PostgresError::unsupported("A cursor only moves forward.")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_statements_of_drivers_are_told_from_ksqldbs() {
        let set = |name: &str, value: &str| {
            Some(SessionStatement::Set {
                name: name.into(),
                value: Some(value.into()),
                is_local: false,
            })
        };

        for (text, read) in [
            (
                "SET application_name = 'JDBC Driver'",
                set("application_name", "JDBC Driver"),
            ),
            ("set session DateStyle to 'ISO';", set("datestyle", "ISO")),
            ("SET /* a */ TIME ZONE -9", set("timezone", "-9")),
            (
                "SET SESSION CHARACTERISTICS AS TRANSACTION READ ONLY",
                set(READ_ONLY_DEFAULT, "true"),
            ),
            (
                "SHOW  TRANSACTION ISOLATION LEVEL",
                Some(SessionStatement::Show("transaction_isolation".into())),
            ),
            (
                "DEALLOCATE \"_pg3_0\"",
                Some(SessionStatement::Deallocate(Some("_pg3_0".into()))),
            ),
            ("SET 'auto.offset.reset'='earliest';", None),
            ("DECLARE for", None),
            ("", None),
        ] {
            assert_eq!(SessionStatement::parse(text).unwrap(), read, "{text}");
        }
    }
}
