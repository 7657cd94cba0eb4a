//! Finds the tables in a user's SQL, and whether it calls any function or operator.
//!
//! The server cannot be asked, since even preparing a statement may run a domain's check. A table's
//! owner is trusted, so a name in doubt is left out.

/// After these keywords, a comma no longer separates tables.
const AFTER_FROM: [&str; 9] =
    ["select", "where", "group", "order", "window", "for", "returning", "set", "values"];
/// These keywords look up an operator by its name.
const OPERATORS: [&str; 7] = ["like", "ilike", "similar", "between", "case", "natural", "distinct"];
/// Stands for a search path that is known only when the SQL runs.
const ANY_PATH: &str = "*";

/// A summary of user-supplied SQL: the tables that it names, and whether it calls any function or
/// operator. It serves to decide whether PostgreSQL's `search_path` is safe for that SQL.
pub(crate) struct Outline {
    /// The parts of each table's name, as the catalogue spells them.
    pub(super) tables: Vec<Vec<String>>,
    /// Each statement is a `SET`, or a query without functions and operators.
    pub(super) calls_nothing: bool,
    /// There is only one statement.
    pub(super) is_single: bool,
    /// The search paths that the SQL sets.
    pub(super) paths: Vec<String>,
}

impl Outline {
    /// Scans SQL text to find which tables it names, whether it may call functions, and whether it
    /// is a single statement.
    pub(crate) fn new(sql: &str) -> Self {
        let owned = tokens(sql);
        let all = Vec::from_iter(owned.iter().map(String::as_str));
        let statements = Vec::from_iter(all.split(|token| *token == ";").filter(|tokens| !tokens.is_empty()));
        Self {
            tables: statements.iter().copied().flat_map(tables).collect(),
            calls_nothing: statements.iter().copied().all(calls_nothing),
            is_single: statements.len() == 1,
            paths: (0..all.len()).filter_map(|index| path_set_by(&all[index..])).collect(),
        }
    }
}

/// The part of a SQL statement that the search for table names is in: a plain expression, a query,
/// or its `FROM` clause. It is tracked for each level of parentheses.
#[derive(Clone, Copy, PartialEq)]
enum Clause {
    /// No query has begun, so a `FROM` is that of a function such as `extract`.
    Expression,
    Query,
    From,
}

/// Lists the tables named in a SQL statement's `tokens`. Each name is split into its parts, such as
/// schema and table.
fn tables(tokens: &[&str]) -> Vec<Vec<String>> {
    let (mut found, mut outer, mut clause) = (Vec::new(), Vec::new(), Clause::Expression);
    for (index, &token) in tokens.iter().enumerate() {
        let previous = tokens[..index].last().copied().unwrap_or_default();
        let rest = &tokens[index + 1..];
        match (previous, token) {
            (_, "(" | "[") => outer.push(std::mem::replace(&mut clause, Clause::Expression)),
            (_, ")" | "]") => clause = outer.pop().unwrap_or(Clause::Expression),
            ("." | "as" | "distinct", _) => {}
            (_, "from") if clause != Clause::Expression || previous == "delete" => {
                clause = Clause::From;
                found.extend(table_name(rest, false));
            }
            (_, "," | "join") if clause == Clause::From => found.extend(table_name(rest, false)),
            ("insert" | "merge", "into") | ("" | "(", "update" | "table") => {
                found.extend(table_name(rest, true));
            }
            _ if token == "select" || clause == Clause::From && AFTER_FROM.contains(&token) => {
                clause = Clause::Query;
            }
            _ => {}
        }
    }
    if tokens.contains(&"with") {
        for window in tokens.windows(3) {
            if let ["with" | "recursive" | ",", query, "as" | "("] = window {
                found.retain(|name: &Vec<String>| name.as_slice() != identifier(query).as_slice());
            }
        }
    }
    found
}

/// Parses a possibly qualified table name at the start of SQL `tokens`, and returns its parts.
/// `name(` is taken for a function call and gives `None`, unless `may_have_columns` is set, as for
/// `INSERT INTO t (a, b)`.
fn table_name(tokens: &[&str], may_have_columns: bool) -> Option<Vec<String>> {
    let mut parts = Vec::new();
    for pair in tokens[usize::from(tokens.first() == Some(&"only"))..].chunks(2) {
        parts.push(identifier(pair[0])?);
        match pair {
            [_, "."] => {}
            ["lateral", _] | ["rows", "from"] => return None,
            [_, "("] if !may_have_columns => return None,
            _ => return Some(parts),
        }
    }
    None
}

/// Tells whether a SQL statement certainly calls no function or operator. Only a `SET` or a simple
/// query such as `SELECT a, b FROM t` qualifies.
fn calls_nothing(tokens: &[&str]) -> bool {
    let is_plain = |pair: &[&str]| {
        matches!(pair, [_, "," | "."] | ["select" | ",", "*"] | ["select", "distinct"])
            || identifier(pair[1]).is_some() && !OPERATORS.contains(&pair[1])
    };
    match tokens {
        ["set", ..] => true,
        ["select" | "table", ..] => tokens.windows(2).all(is_plain),
        _ => false,
    }
}

/// Returns the search path that the start of `tokens` sets, if it may set one.
fn path_set_by(tokens: &[&str]) -> Option<String> {
    let is_string = |token: &str| token.starts_with('\'');
    let path = match tokens {
        ["search_path" | "\"search_path\"", "=" | "to", rest @ ..] => {
            let list = rest.split(|token| *token == ";").next()?;
            let is_plain = |token: &&str| *token == "," || is_string(token) || identifier(token).is_some();
            (list.iter().all(is_plain) && !list.contains(&"default"))
                .then(|| list.join(" ").replace('\'', "\""))
        }
        ["set" | "local" | "session", "schema", name, ..] if is_string(name) => {
            Some(name.replace('\'', "\""))
        }
        ["set_config", "(", name, ",", value, next, ..] if is_string(name) => {
            if !name.eq_ignore_ascii_case("'search_path'") {
                return None;
            }
            (is_string(value) && *next == ",").then(|| value.trim_matches('\'').to_owned())
        }
        ["set_config" | "\"set_config\"", ..] | ["reset", "search_path" | "all", ..] => None,
        // A string may be run as SQL, by `DO` or `EXECUTE`.
        [text, ..] if text.ends_with(['\'', '$']) => {
            let text = text.to_ascii_lowercase();
            let sets_path =
                text.contains("set") && text.contains("search_path") || text.contains("set schema '");
            return sets_path.then(|| ANY_PATH.to_owned());
        }
        _ => return None,
    };
    // A name with a quote in it could hide the later ones.
    let is_clear = |path: &String| path.matches('"').count().is_multiple_of(2) && !path.contains('\'');
    Some(path.filter(is_clear).unwrap_or_else(|| ANY_PATH.to_owned()))
}

/// Returns a word or a quoted name without its quotes, and `None` for any other token.
fn identifier(token: &str) -> Option<String> {
    match token.strip_prefix('"') {
        Some(quoted) => Some(quoted.strip_suffix('"')?.replace("\"\"", "\"")),
        None => token.chars().all(is_identifier_char).then(|| token.to_owned()),
    }
}

/// Tells whether the character is an ASCII letter, a digit, `_` or non-ASCII, all of which may
/// occur in an unquoted SQL identifier.
fn is_identifier_char(letter: char) -> bool {
    letter.is_ascii_alphanumeric() || letter == '_' || !letter.is_ascii()
}

/// Splits SQL into words, quoted names, strings and single symbols, and drops its comments. All but
/// quoted names and plain strings are in lower case.
fn tokens(sql: &str) -> Vec<String> {
    let (mut found, mut rest) = (Vec::new(), sql.trim_ascii_start());
    while !rest.is_empty() {
        let (token, after) = rest.split_at(token_length(rest).unwrap_or(rest.len()));
        if token.starts_with(['"', '\'']) {
            found.push(token.to_owned());
        } else if !token.starts_with("--") && !token.starts_with("/*") {
            found.push(token.to_ascii_lowercase());
        }
        rest = after.trim_ascii_start();
    }
    found
}

/// Returns the length in bytes of the first token or comment, or `None` if it takes all of `sql`.
fn token_length(sql: &str) -> Option<usize> {
    let bytes = sql.as_bytes();
    match bytes {
        [b'-', b'-', ..] => sql.find(['\n', '\r']),
        [b'/', b'*', ..] => comment_length(bytes),
        [b'\'' | b'"', ..] => quoted_length(bytes, false),
        [b'e' | b'E', b'\'', ..] => Some(1 + quoted_length(&bytes[1..], true)?),
        [b'$', b'0'..=b'9', ..] => Some(1),
        [b'$', ..] => {
            let (tag, body) = sql.split_at(sql[1..].find('$')? + 2);
            Some(body.find(tag)? + 2 * tag.len())
        }
        _ => Some(sql.find(|letter: char| !is_identifier_char(letter) && letter != '$')?.max(1)),
    }
}

/// Returns the length in bytes of the SQL block comment at the start of `bytes`, including nested
/// comments.
fn comment_length(bytes: &[u8]) -> Option<usize> {
    let (mut length, mut depth) = (2_usize, 1_usize);
    while depth > 0 {
        (length, depth) = match bytes.get(length..length + 2)? {
            b"/*" => (length + 2, depth + 1),
            b"*/" => (length + 2, depth - 1),
            _ => (length + 1, depth),
        };
    }
    Some(length)
}

/// Returns the length, including quotes, of the SQL string or quoted name at the start of `bytes`,
/// or `None` if it is unterminated. `has_escapes` enables backslash escapes.
fn quoted_length(bytes: &[u8], has_escapes: bool) -> Option<usize> {
    let mut length = 1_usize;
    loop {
        let byte = *bytes.get(length)?;
        let is_quote = byte == bytes[0];
        if is_quote && bytes.get(length + 1) != Some(&byte) {
            return Some(length + 1);
        }
        length += 1 + usize::from(is_quote || has_escapes && byte == b'\\');
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_names_of_tables_are_found() {
        for (sql, expected) in [
            (r#"SELECT x, y FROM ONLY App."A""b" t JOIN c USING (x, y), d ORDER BY x, y"#, "app.A\"b c d"),
            ("SELECT extract(year FROM x), x IS DISTINCT FROM y FROM (SELECT * FROM a) t", "a"),
            ("WITH x AS (TABLE a), y(n) AS (SELECT 1) SELECT * FROM x, y, f(1), LATERAL g()", "a"),
            ("SELECT 'FROM x', E'\\' FROM x', $q$ FROM x $q$ /* /* */ FROM x */ -- FROM x\nFROM é", "é"),
            ("INSERT INTO a (n) VALUES (1) ON CONFLICT (n) DO UPDATE SET n = 1, m = 2", "a"),
            ("UPDATE a SET n = 1; DELETE FROM b; SELECT * FROM \"", "a b"),
        ] {
            let names = Vec::from_iter(Outline::new(sql).tables.iter().map(|parts| parts.join(".")));
            assert_eq!(names.join(" "), expected, "{sql}");
        }
    }

    #[test]
    fn a_search_path_is_read_or_else_stands_for_all() {
        for (sql, expected) in [
            ("SET LOCAL search_path TO A, 'B'; SELECT f()", "a , \"B\""),
            ("SELECT set_config('Search_Path', 'a,b', true)", "a,b"),
            ("SELECT set_config('search_path', 'a' || x, true), set_config(x, 'a', true)", "**"),
            ("DO $$BEGIN SET search_path = a; END$$; SET search_path = DEFAULT", "**"),
            ("SELECT set_config('app.user', x, true), current_setting('search_path')", ""),
        ] {
            assert_eq!(Outline::new(sql).paths.concat(), expected, "{sql}");
        }
    }

    #[test]
    fn any_function_or_operator_is_a_call() {
        for sql in ["SELECT * FROM s.a ORDER BY x, y", "TABLE \"a\" LIMIT 10", "SET x = 'a;b'; SET y TO 1;"] {
            assert!(Outline::new(sql).calls_nothing, "{sql}");
        }
        for sql in ["SELECT x * y", "SELECT x LIKE y", "SET x = 1; SELECT f()", "INSERT INTO a"] {
            assert!(!Outline::new(sql).calls_nothing, "{sql}");
        }
    }
}
