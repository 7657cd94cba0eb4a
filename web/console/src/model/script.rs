//! A script of SQL as requests to a server, and the session that holds between them.
//!
//! Only quotes, comments and the first word are read here; the server judges all else.

use ottla_formats::json::Json;

use super::settings::Config;

/// One SQL statement of the script in the console's editor, with its text and tokens.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Statement {
    /// With its semicolon, behind as many line breaks as came before it in the script: the
    /// server's errors then name the editor's lines.
    text: String,
    /// Its words in capitals, and its quoted texts with their opening quote.
    tokens: Vec<String>,
}

/// The kind of a SQL statement, by how its results arrive: a bounded query, a push query, `PRINT`
/// or any other.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    Bounded,
    /// Rows come until it is stopped.
    Push,
    /// Lines of text come until it is stopped.
    Print,
    Other,
}

/// The properties and variables that `SET` and `DEFINE` have assigned. The console keeps them,
/// since the SQL server forgets them after each request.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Session {
    pub(crate) properties: Config,
    variables: Config,
}

/// Splits a SQL script into its statements. The last one needs no semicolon.
pub(crate) fn statements(script: &str) -> Vec<Statement> {
    let mut all = Vec::new();
    let mut tokens = Vec::new();
    let mut start = 0;
    let mut at = 0;
    let mut end = |tokens: Vec<String>, start: usize, end: usize| {
        if !tokens.is_empty() {
            let breaks = "\n".repeat(script[..start].matches('\n').count());
            all.push(Statement {
                text: format!("{breaks}{};", &script[start..end]),
                tokens,
            });
        }
    };

    let mut last_end = 0;
    while let Some(first) = script[at..].chars().next() {
        let rest = &script[at..];
        let token = &rest[..token_length(rest, first)];
        if token == ";" {
            end(std::mem::take(&mut tokens), start, last_end);
        } else if !(first.is_whitespace()
            || first == '\u{feff}'
            || token.starts_with("--")
            || is_comment(token))
        {
            start = if tokens.is_empty() { at } else { start };
            tokens.push(if first == '\'' {
                token.to_owned()
            } else {
                token.to_ascii_uppercase()
            });
            last_end = at + token.len();
        }
        at += token.len();
    }
    end(tokens, start, last_end);
    all
}

/// Tells whether a token is a complete block comment. An unclosed one is not, so that it is sent
/// and the server reports it.
fn is_comment(token: &str) -> bool {
    token.len() >= 4 && token.starts_with("/*") && token.ends_with("*/")
}

/// Returns the length in bytes of the SQL token or comment at the start of `text`, whose first
/// character is `first`.
fn token_length(text: &str, first: char) -> usize {
    let is_of_word = |letter: char| letter.is_alphanumeric() || letter == '_';
    let length = match first {
        '\'' | '"' | '`' => quoted_length(text, first),
        '-' if text.starts_with("--") => text.find(['\n', '\r']),
        '/' if text.starts_with("/*") => text[2..].find("*/").map(|at| at + 4),
        _ if is_of_word(first) => text.find(|letter| !is_of_word(letter)),
        _ => Some(first.len_utf8()),
    };
    length.unwrap_or(text.len())
}

/// Returns the length in bytes of the quoted token that `text` begins with, or `None` if it is not
/// closed. Two quotes inside it stand for one.
fn quoted_length(text: &str, quote: char) -> Option<usize> {
    let mut length = 0;
    while text[length..].starts_with(quote) {
        length += text[length + 1..].find(quote)? + 2;
    }
    Some(length)
}

impl Statement {
    /// Returns the SQL statement's text, without leading whitespace.
    pub(crate) fn text(&self) -> &str {
        self.text.trim_start()
    }

    /// Classifies the SQL statement by its keywords as a `PRINT`, a push query, a bounded query or
    /// something else.
    pub(crate) fn kind(&self) -> Kind {
        match &*self.tokens[0] {
            "PRINT" => Kind::Print,
            "SELECT" if self.tokens.iter().any(|token| token == "EMIT") => Kind::Push,
            "SELECT" | "WITH" | "VALUES" | "TABLE" | "(" => Kind::Bounded,
            _ => Kind::Other,
        }
    }

    /// Returns the path and the JSON body of the request that runs this statement on the SQL
    /// server.
    pub(crate) fn request(&self, session: &Session) -> (&'static str, Json) {
        let (path, text, properties) = match self.kind() {
            Kind::Other => ("ksql", "ksql", "streamsProperties"),
            _ => ("query-stream", "sql", "properties"),
        };
        let members = [
            (text, self.text.as_str().into()),
            (properties, session.properties.json()),
            ("sessionVariables", session.variables.json()),
        ];
        (path, Json::object(members))
    }
}

impl Session {
    /// Updates the session's properties or variables after the server has accepted a `SET`,
    /// `UNSET`, `DEFINE` or `UNDEFINE`. Other statements are ignored.
    pub(crate) fn apply(&mut self, statement: &Statement) {
        let unquoted = |token: &str| match token
            .strip_prefix('\'')
            .and_then(|rest| rest.strip_suffix('\''))
        {
            Some(text) => text.replace("''", "'"),
            None => token.to_owned(),
        };
        let (kept, key, value) = match &statement
            .tokens
            .iter()
            .map(String::as_str)
            .collect::<Vec<_>>()[..]
        {
            ["SET", key, "=", value] => (&mut self.properties, unquoted(key), unquoted(value)),
            ["UNSET", key] => (&mut self.properties, unquoted(key), String::new()),
            ["DEFINE", name, "=", value] => (&mut self.variables, unquoted(name), unquoted(value)),
            ["UNDEFINE", name] => (&mut self.variables, unquoted(name), String::new()),
            _ => return,
        };
        kept.set(&key, &value);
    }
}

/// Quotes a SQL identifier with backticks, doubling any inside it.
pub(crate) fn quoted_name(name: &str) -> String {
    format!("`{}`", name.replace('`', "``"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn semicolons_in_quotes_and_comments_end_nothing() {
        let script = "-- a; b\nselect 'it''s;' /* ; */ from `a;b`;;\n\nPRINT t; SELECT emitted FROM t emit changes -- end";
        let found: Vec<_> = statements(script)
            .into_iter()
            .map(|it| (it.kind(), it.text))
            .collect();
        let expected = [
            (Kind::Bounded, "\nselect 'it''s;' /* ; */ from `a;b`;"),
            (Kind::Print, "\n\n\nPRINT t;"),
            (Kind::Push, "\n\n\nSELECT emitted FROM t emit changes;"),
        ];
        assert_eq!(found, expected.map(|(kind, text)| (kind, text.to_owned())));
    }

    #[test]
    fn a_session_keeps_properties_and_variables() {
        let mut session = Session::default();
        let script =
            "set 'a'='it''s'; SET 'b' = '1'; UNSET 'b'; define topic = '주문'; SHOW STREAMS";
        let all = statements(script);
        all.iter().for_each(|statement| session.apply(statement));
        let expected = r#"{"ksql":"SHOW STREAMS;","streamsProperties":{"a":"it's"},"sessionVariables":{"TOPIC":"주문"}}"#;
        assert_eq!(all[4].request(&session).1.to_string(), expected);
    }

    #[test]
    fn every_short_text_of_quotes_and_comments_is_split() {
        let letters = ["'", "`", "-", "/", "*", ";", "\n", "가"];
        for number in 0..letters.len().pow(5) {
            let script: String = (0..5)
                .map(|at| letters[number / letters.len().pow(at) % letters.len()])
                .collect();
            let is_part = |it: &Statement| script.contains(it.text().strip_suffix(';').unwrap());
            assert!(statements(&script).iter().all(is_part), "{script}");
        }
    }
}
