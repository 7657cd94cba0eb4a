//! The lexer. It never fails: invalid input becomes a token, which the parser reports.

use crate::Span;

/// The words that ksqlDB takes as names only in quotes. Sorted.
#[rustfmt::skip]
pub(crate) const RESERVED: &[&str] = &[
    "ADVANCE", "ALL", "AND", "AS", "AT", "BEGINNING", "BETWEEN", "BY", "CASE", "CAST", "CATALOG", "CONNECTOR",
    "CONNECTORS", "CREATE", "DAYS", "DECIMAL", "DELETE", "DESCRIBE", "DISTINCT", "DROP", "ELSE", "END",
    "EXISTS", "EXPORT", "EXTENDED", "FALSE", "FROM", "FULL", "GROUP", "HAVING", "HOPPING", "HOURS", "IN",
    "INNER", "INSERT", "INTO", "IS", "JOIN", "LEFT", "LIKE", "LIMIT", "LIST", "LOAD", "MATERIALIZED",
    "MILLISECOND", "MILLISECONDS", "MINUTES", "MONTHS", "NAMESPACE", "NOT", "NULL", "ON", "OR", "OUTER",
    "PAUSE", "PRINT", "PROPERTIES", "QUERIES", "QUERY", "RENAME", "RESUME", "RETENTION", "RIGHT", "RUN",
    "SAMPLE", "SCRIPT", "SECONDS", "SELECT", "SIZE", "STREAM", "STREAMS", "TABLE", "TERMINATE", "THEN", "TO",
    "TOPIC", "TOPICS", "TRUE", "TUMBLING", "UNSET", "VALUES", "VIEW", "WHEN", "WHERE", "WINDOW", "WITH",
    "WITHIN", "YEARS",
];

/// The words that are worth completing at a prompt.
#[rustfmt::skip]
pub const KEYWORDS: &[&str] = &[
    "ADVANCE", "ALL", "ALTER", "AND", "ARRAY", "AS", "ASC", "ASSERT", "BEGINNING", "BETWEEN", "BIGINT",
    "BOOLEAN", "BY", "BYTES", "CASE", "CAST", "CHANGES", "COLUMN", "CONNECTOR", "CONNECTORS", "CREATE",
    "CROSS", "DATE", "DAYS", "DECIMAL", "DEFINE", "DELETE", "DESC", "DESCRIBE", "DISTINCT", "DOUBLE", "DROP",
    "ELSE", "EMIT", "END", "ESCAPE", "EXCEPT", "EXISTS", "EXPLAIN", "EXTENDED", "FALSE", "FINAL", "FROM",
    "FULL", "FUNCTION", "FUNCTIONS", "GRACE", "GROUP", "HAVING", "HEADERS", "HOPPING", "HOURS", "IF", "ILIKE",
    "IN", "INNER", "INSERT", "INTEGER", "INTERSECT", "INTERVAL", "INTO", "IS", "JOIN", "KEY", "LEFT", "LIKE",
    "LIMIT", "MAP", "MILLISECONDS", "MINUTES", "NOT", "NULL", "OFFSET", "ON", "OR", "ORDER", "OUTER", "OVER",
    "PARTITION", "PAUSE", "PERIOD", "PRIMARY", "PRINT", "PROPERTIES", "QUALIFY", "QUERIES", "REPLACE",
    "RESUME", "RETENTION", "RIGHT", "ROLLUP", "ROWOFFSET", "ROWPARTITION", "ROWTIME", "SECONDS", "SELECT",
    "SESSION", "SET", "SHOW", "SINK", "SIZE", "SOURCE", "STREAM", "STREAMS", "STRING", "STRUCT", "TABLE",
    "TABLES", "TERMINATE", "THEN", "TIME", "TIMESTAMP", "TOPIC", "TOPICS", "TRUE", "TUMBLING", "TYPE",
    "TYPES", "UNDEFINE", "UNION", "UNSET", "USING", "VALUES", "VARCHAR", "VARIABLES", "WHEN", "WHERE",
    "WINDOW", "WINDOWEND", "WINDOWSTART", "WITH", "WITHIN",
];

/// Operators and punctuation, ordered so that the longest match is found first.
const SYMBOLS: &[&str] = &[
    "->>", "#>>", "!~*", "#>", "!~", "~*", "@>", "<@", "&&", "~", "^", "?", "&", "<>", "!=", "<=",
    ">=", "||", ":=", "::", "->", "=>", "=", "<", ">", "+", "-", "*", "/", "%", "(", ")", "[", "]",
    ",", ".", ";",
];

/// The kind of an SQL token, with the text of a word, string or symbol.
#[derive(Clone, Debug, PartialEq)]
pub(super) enum Kind {
    /// A keyword or a name without quotes, in upper case.
    Word(String),
    /// A name in backticks or double quotes.
    Quoted(String),
    String(String),
    /// `E'a\n'`, with its escapes resolved.
    Escaped(String),
    Integer,
    Decimal,
    Double,
    /// `$1`
    Parameter,
    /// `${name}`
    Variable,
    Symbol(&'static str),
    /// A string, a name or a comment that reaches the end of the text.
    Unclosed(&'static str),
    Unknown,
    End,
}

/// A token of SQL text: its kind and its location in the text.
#[derive(Clone, Debug)]
pub(super) struct Token {
    pub kind: Kind,
    pub span: Span,
}

/// Returns a statement's tokens with their spans: words in lower case, and quoted names and strings
/// without their quotes.
pub fn words(text: &str) -> impl Iterator<Item = (String, Span)> {
    tokens(text).map(|Token { kind, span }| match kind {
        Kind::Quoted(word) | Kind::String(word) | Kind::Escaped(word) => (word, span),
        _ => (text[span.start..span.end].to_lowercase(), span),
    })
}

/// Tells whether `word` is a reserved SQL keyword. The comparison is case-sensitive.
pub(super) fn is_reserved(word: &str) -> bool {
    RESERVED.binary_search(&word).is_ok()
}

/// Tells whether a character may be part of a keyword or unquoted name: a letter, a digit, `_` or
/// `@`.
pub(super) fn is_word_letter(letter: char) -> bool {
    letter.is_alphanumeric() || letter == '_' || letter == '@'
}

/// Splits `text` into tokens, skipping white space and comments. Does not emit [`Kind::End`].
pub(super) fn tokens(text: &str) -> impl Iterator<Item = Token> {
    let mut rest = text;
    std::iter::from_fn(move || {
        rest = skip_blanks(rest);
        let start = text.len() - rest.len();
        let (kind, length) = token(rest, rest.chars().next()?);
        rest = &rest[length..];
        Some(Token {
            kind,
            span: Span {
                start,
                end: start + length,
            },
        })
    })
}

/// Skips leading whitespace, byte order marks and comments.
fn skip_blanks(mut text: &str) -> &str {
    loop {
        // A byte order mark stands in the middle of scripts that were concatenated.
        text =
            text.trim_start_matches(|letter: char| letter.is_whitespace() || letter == '\u{feff}');
        if text.starts_with("--") {
            text = text.trim_start_matches(|letter| letter != '\n' && letter != '\r');
        } else if let Some((_, behind)) = text
            .strip_prefix("/*")
            .and_then(|rest| rest.split_once("*/"))
        {
            text = behind;
        } else {
            return text;
        }
    }
}

/// Reads the token at the start of `text`, and returns its kind and its length in bytes.
fn token(text: &str, first: char) -> (Kind, usize) {
    match first {
        '\'' => quoted(text, first).map_or((Kind::Unclosed("string"), text.len()), |(s, n)| {
            (Kind::String(s), n)
        }),
        '`' | '"' => quoted(text, first).map_or((Kind::Unclosed("name"), text.len()), |(s, n)| {
            (Kind::Quoted(s), n)
        }),
        '/' if text.starts_with("/*") => (Kind::Unclosed("comment"), text.len()),
        '$' if digits(&text[1..]) > 0 => (Kind::Parameter, 1 + digits(&text[1..])),
        '$' if let Some(name) = variable(text) => (Kind::Variable, name.len() + 3),
        'e' | 'E' if text[1..].starts_with('\'') => scan_escape_string(text),
        '0'..='9' => number(text),
        '.' if digits(&text[1..]) > 0 => number(text),
        _ if first.is_alphabetic() || first == '_' => word(text),
        _ => match SYMBOLS.iter().find(|symbol| text.starts_with(**symbol)) {
            Some(symbol) => (Kind::Symbol(symbol), symbol.len()),
            None => (Kind::Unknown, first.len_utf8()),
        },
    }
}

/// Returns the variable's name if `text` starts with `${name}`.
pub(super) fn variable(text: &str) -> Option<&str> {
    let rest = text.strip_prefix("${")?;
    let (name, behind) = rest.split_at(word_length(rest));
    (!name.is_empty() && behind.starts_with('}')).then_some(name)
}

/// Scans a quoted token, in which a doubled quote stands for one. Returns its content and its
/// length in bytes, or `None` if it is not closed.
fn quoted(text: &str, quote: char) -> Option<(String, usize)> {
    let mut content = String::new();
    let mut rest = &text[1..];
    loop {
        let (part, behind) = rest.split_once(quote)?;
        content.push_str(part);
        let Some(behind) = behind.strip_prefix(quote) else {
            return Some((content, text.len() - behind.len()));
        };
        content.push(quote);
        rest = behind;
    }
}

/// Scans the PostgreSQL `E'…'` string at the start of `text`, and returns its token and its length
/// in bytes. Octal, hex and Unicode escapes are unsupported.
fn scan_escape_string(text: &str) -> (Kind, usize) {
    let mut content = String::new();
    let mut letters = text[2..].chars();
    let mut is_known = true;
    while let Some(letter) = letters.next() {
        if letter == '\'' && !letters.as_str().starts_with('\'') {
            return (
                if is_known {
                    Kind::Escaped(content)
                } else {
                    Kind::Unknown
                },
                text.len() - letters.as_str().len(),
            );
        }

        let escape = matches!(letter, '\\' | '\'')
            .then(|| letters.next())
            .flatten();
        is_known &= !matches!(escape, Some('0'..='7' | 'x' | 'u' | 'U'));
        let control = "nrtbf"
            .chars()
            .zip("\n\r\t\x08\x0c".chars())
            .find(|(name, _)| Some(*name) == escape);
        content.push(
            control
                .map(|(_, control)| control)
                .or(escape)
                .unwrap_or(letter),
        );
    }
    (Kind::Unclosed("string"), text.len())
}

/// Counts the ASCII digits at the start of `text`.
fn digits(text: &str) -> usize {
    text.bytes().take_while(u8::is_ascii_digit).count()
}

/// Returns the length in bytes of the keyword or unquoted identifier at the start of `text`.
fn word_length(text: &str) -> usize {
    text.find(|letter| !is_word_letter(letter))
        .unwrap_or(text.len())
}

/// Reads a keyword or unquoted name, and returns it in upper case with its length in bytes.
fn word(text: &str) -> (Kind, usize) {
    let length = word_length(text);
    (Kind::Word(text[..length].to_uppercase()), length)
}

/// Scans a number, or a name that begins with a digit, such as `1ST`. The longer match wins.
fn number(text: &str) -> (Kind, usize) {
    let mut kind = Kind::Integer;
    let mut length = digits(text);
    if text[length..].starts_with('.') {
        kind = Kind::Decimal;
        length = length + 1 + digits(&text[length + 1..]);
    }

    if let Some(exponent) = text[length..].strip_prefix(['e', 'E']) {
        let unsigned = exponent.strip_prefix(['+', '-']).unwrap_or(exponent);
        if digits(unsigned) > 0 {
            kind = Kind::Double;
            length = text.len() - unsigned.len() + digits(unsigned);
        }
    }

    if word_length(text) > length {
        word(text)
    } else {
        (kind, length)
    }
}
