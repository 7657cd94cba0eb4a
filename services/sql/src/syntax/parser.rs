//! A parser by recursive descent: the cursor over the tokens, names, literals and types.

mod block;
mod call;
mod expression;
mod from;
mod query;
mod statement;
mod types;

use std::collections::{BTreeMap, BTreeSet};

pub(crate) use self::query::MAX_COLUMNS;
use super::lexer::{self, Kind, Token, is_reserved};
use super::{Dialect, Expr, Literal, Name, Select, Statement, TimeUnit};
use crate::{Error, ErrorKind, Result, Span, Type};

/// The maximum nesting depth of expressions and types. Each operator in a chain such as `a + b + c`
/// counts, except AND and OR. All code that walks a tree relies on this to bound its stack.
pub(crate) const MAX_DEPTH: usize = 128;
/// The maximum length of a statement after variable substitution.
pub(crate) const MAX_STATEMENT_BYTES: usize = 1 << 20;

/// The types of `CREATE TYPE`, by name.
pub type CustomTypes = BTreeMap<String, Type>;

/// The known schemas. In any other dotted name, the dot is part of the topic's name.
const SCHEMAS: [&str; 3] = ["INFORMATION_SCHEMA", "PG_CATALOG", "PUBLIC"];

/// The reserved words that give a `SELECT` its structure.
#[rustfmt::skip]
const STRUCTURAL: &[&str] = &[
    "AND", "AS", "BETWEEN", "BY", "CASE", "CAST", "DISTINCT", "ELSE", "END", "FALSE", "FROM", "GROUP", "HAVING",
    "IN", "INNER", "IS", "JOIN", "LIKE", "LIMIT", "NOT", "NULL", "ON", "OR", "SELECT", "THEN", "TRUE", "WHEN",
    "WHERE", "WINDOW", "WITHIN",
];

/// Reads one statement, with or without its semicolon.
pub fn parse(text: &str, types: &CustomTypes) -> Result<Statement> {
    parse_in(text, types, Dialect::Ksql)
}

/// Reads one statement, in which the query of a view has `dialect`.
pub(crate) fn parse_in(text: &str, types: &CustomTypes, dialect: Dialect) -> Result<Statement> {
    Parser::parse_complete(text, types, |parser| {
        parser.view_dialect = dialect;
        let statement = parser.statement()?;
        parser.eat(";");
        Ok(statement)
    })
}

/// Parses a one-off SQL query with a finite result. The `bool` tells whether `EXPLAIN` precedes it.
/// Returns `None` for any other statement, including a continuous query with `EMIT`.
pub(super) fn parse_select(
    text: &str,
    types: &CustomTypes,
    dialect: Dialect,
) -> Result<Option<(Select, bool)>> {
    Parser::parse_complete(text, types, |parser| {
        let is_explained = parser.eat("EXPLAIN");
        let is_emit = |at| {
            parser.is(at, "EMIT") && (parser.is(at + 1, "CHANGES") || parser.is(at + 1, "FINAL"))
        };
        if !(parser.is_query(0) || parser.is(0, "(") || parser.is(0, "TABLE"))
            || (0..parser.tokens.len()).any(is_emit)
        {
            parser.position = parser.tokens.len() - 1;
            return Ok(None);
        }

        parser.is_select = true;
        parser.is_bounded = true;
        parser.select.dialect = dialect;
        parser.block()?;
        parser.eat(";");
        Ok(Some((std::mem::take(&mut parser.select), is_explained)))
    })
}

/// Reads the text of a [`ViewQuery`](super::ViewQuery) again.
pub(crate) fn parse_view(text: &str, types: &CustomTypes, dialect: Dialect) -> Result<Select> {
    Parser::parse_complete(text, types, |parser| {
        parser.view_dialect = dialect;
        parser.view_query().map(|view| view.select)
    })
}

/// Reads an expression.
pub fn parse_expression(text: &str) -> Result<Expr> {
    Parser::parse_complete(text, &CustomTypes::new(), Parser::expression)
}

/// Parses the whole text as a SQL type, such as `ARRAY<STRING>`. Custom types are not recognised.
pub(crate) fn parse_type(text: &str) -> Result<Type> {
    Parser::parse_complete(text, &CustomTypes::new(), |parser| {
        // A view's column may be a `DECIMAL` without a precision.
        parser.is_bounded = true;
        parser.ty()
    })
}

/// Fails if a statement is longer than `MAX_STATEMENT_BYTES`.
pub(super) fn check_length(text: &str) -> Result<()> {
    if text.len() <= MAX_STATEMENT_BYTES {
        return Ok(());
    }
    let message =
        format!("A statement has at most {MAX_STATEMENT_BYTES} bytes (MAX_STATEMENT_BYTES).");
    Err(Error::new(ErrorKind::Limit, message))
}

/// Builds the error for a statement that is nested more than `MAX_DEPTH` levels deep.
pub(super) fn too_deep(span: Span) -> Error {
    let message = format!("The statement is nested more than {MAX_DEPTH} levels deep (MAX_DEPTH).");
    Error::new(ErrorKind::Limit, message).at(span)
}

/// A recursive-descent parser of one SQL statement's tokens.
#[derive(Clone)]
struct Parser<'a> {
    text: &'a str,
    types: &'a CustomTypes,
    /// The statement's tokens, ending with [`Kind::End`].
    tokens: Vec<Token>,
    position: usize,
    /// The keywords that were tried at the current token, to suggest one for a misspelt word.
    tried: Vec<&'static str>,
    /// The position of the latest alias without AS, which may be a misspelt keyword.
    bare_alias: Option<usize>,
    /// True in a plain `SELECT`, which stores nothing, and so has PostgreSQL's types too.
    is_select: bool,
    /// True in a bounded query, which may have subqueries and windows.
    is_bounded: bool,
    select: Select,
    /// The dialect in which the query of a view is read.
    view_dialect: Dialect,
    /// The `WITH` queries that are in scope, as indexes into `select.named`.
    visible: Vec<usize>,
    /// The number of blocks and relations parsed so far.
    size: usize,
    recursion: usize,
    /// The height of the tallest subtree so far in the expression being parsed.
    height: usize,
    /// The parameters of the enclosing lambdas.
    variables: Vec<String>,
    /// The total size of the custom types expanded so far. Each use copies its type.
    custom_parts: usize,
    copied_nodes: usize,
}

impl<'a> Parser<'a> {
    /// Parses `text` with `read`, which must consume all of it.
    fn parse_complete<T>(
        text: &'a str,
        types: &'a CustomTypes,
        read: impl FnOnce(&mut Self) -> Result<T>,
    ) -> Result<T> {
        check_length(text)?;
        let mut tokens: Vec<Token> = lexer::tokens(text).collect();
        let end = tokens.last().map_or(0, |token| token.span.end);
        tokens.push(Token {
            kind: Kind::End,
            span: Span { start: end, end },
        });

        let mut parser = Parser {
            text,
            types,
            tokens,
            position: 0,
            tried: Vec::new(),
            bare_alias: None,
            is_select: false,
            is_bounded: false,
            select: Select::default(),
            view_dialect: Dialect::Ksql,
            visible: Vec::new(),
            size: 0,
            recursion: 0,
            height: 0,
            variables: Vec::new(),
            custom_parts: 0,
            copied_nodes: 0,
        };

        let read = read(&mut parser)?;
        if *parser.kind() == Kind::End {
            Ok(read)
        } else {
            Err(parser.expected("the end of the statement"))
        }
    }

    /// Tells whether the statement is being parsed in PostgreSQL's dialect.
    fn is_postgres(&self) -> bool {
        self.select.dialect == Dialect::Postgres
    }

    /// Fails with an error that names `feature` if the query is a continuous one, rather than a
    /// bounded one that ends by itself.
    fn require_bounded(&self, feature: &str) -> Result<()> {
        if self.is_bounded {
            Ok(())
        } else {
            Err(Error::not_built(format_args!("In a running query, {feature}")).at(self.span()))
        }
    }

    /// Tells whether the token `ahead` places after the current one is a string literal.
    fn is_string(&self, ahead: usize) -> bool {
        matches!(self.token(ahead).kind, Kind::String(_) | Kind::Escaped(_))
    }

    /// Tells whether the parser is at the `schema.` prefix of a qualified name. Only the built-in
    /// SQL schemas count.
    fn at_schema_qualifier(&self) -> bool {
        matches!(self.kind(), Kind::Word(text) | Kind::Quoted(text) if self.is(1, ".") && SCHEMAS.contains(&&*text.to_uppercase()))
    }

    /// Skips a schema such as `pg_catalog.` before the name of a function, type or table's column.
    fn skip_schema(&mut self) {
        self.position += if self.at_schema_qualifier() { 2 } else { 0 };
    }

    /// Peeks `ahead` tokens past the current one, stopping at the end token.
    fn token(&self, ahead: usize) -> &Token {
        &self.tokens[(self.position + ahead).min(self.tokens.len() - 1)]
    }

    /// Returns the kind of the current token.
    fn kind(&self) -> &Kind {
        &self.token(0).kind
    }

    /// Returns the current token's location in the SQL text.
    fn span(&self) -> Span {
        self.token(0).span
    }

    /// Returns the span from `start` to the last consumed token.
    fn since(&self, start: Span) -> Span {
        start.to(self.tokens[self.position.saturating_sub(1)].span)
    }

    /// Returns the current token's text as written.
    fn token_text(&self) -> &'a str {
        &self.text[self.span().start..self.span().end]
    }

    /// Consumes the current token and returns its span.
    fn advance(&mut self) -> Span {
        let span = self.span();
        self.position = (self.position + 1).min(self.tokens.len() - 1);
        self.tried.clear();
        span
    }

    /// Checks whether the token at lookahead `ahead` is the keyword or symbol `expected`.
    fn is(&self, ahead: usize, expected: &str) -> bool {
        match &self.token(ahead).kind {
            Kind::Word(word) => word == expected,
            Kind::Symbol(symbol) => *symbol == expected,
            _ => false,
        }
    }

    /// Consumes the keyword or symbol if it is next, and returns whether it was.
    fn eat(&mut self, expected: &'static str) -> bool {
        let is_there = self.is(0, expected);
        if is_there {
            self.advance();
        } else {
            self.tried.push(expected);
        }
        is_there
    }

    /// Consumes `words` if all of them come next, and otherwise consumes nothing.
    fn eat_all(&mut self, words: &[&'static str]) -> bool {
        let are_there = words
            .iter()
            .enumerate()
            .all(|(ahead, word)| self.is(ahead, word));
        are_there && words.iter().all(|word| self.eat(word))
    }

    /// Consumes the keyword or symbol `expected`, or fails with a syntax error that names it.
    fn expect(&mut self, expected: &'static str) -> Result<()> {
        match self.eat(expected) {
            true => Ok(()),
            false if expected.starts_with(char::is_alphabetic) => Err(self.expected(expected)),
            false => Err(self.expected(&format!("'{expected}'"))),
        }
    }

    /// Consumes one of the words in `choices` and returns the value paired with it.
    fn choose<T: Copy>(&mut self, choices: &[(&'static str, T)]) -> Option<T> {
        choices
            .iter()
            .find(|(word, _)| self.eat(word))
            .map(|(_, value)| *value)
    }

    /// Builds the syntax error for an unexpected token, suggesting a keyword if one seems misspelt.
    fn expected(&self, expected: &str) -> Error {
        const CLAUSES: [&str; 10] = [
            "FROM",
            "WHERE",
            "GROUP",
            "ORDER",
            "HAVING",
            "LIMIT",
            "JOIN",
            "EMIT",
            "WINDOW",
            "PARTITION",
        ];

        let syntax = |message: String| Error::new(ErrorKind::Syntax, message);
        if let Some(alias) = self
            .bare_alias
            .filter(|alias| alias + 1 == self.position)
            .map(|at| &self.tokens[at])
            && let Kind::Word(word) = &alias.kind
            && let Some(meant) =
                ottla_text::spelling::nearest(word, CLAUSES).filter(|meant| meant != word)
        {
            return syntax(format!("{word} is no keyword. Did you mean {meant}?")).at(alias.span);
        }

        let found: String = self.token_text().chars().take(40).collect();
        let message = match self.kind() {
            Kind::End => format!("Expected {expected}, but the statement ends."),
            Kind::Unclosed(thing) => format!("This {thing} is not closed."),
            Kind::Variable => format!("The variable {found} is not defined."),
            Kind::Unknown if found.starts_with(['‘', '’', '“', '”']) => {
                format!("{found} is a typographic quote. Strings stand in ', and names in ` or \".")
            }
            Kind::Word(word) => {
                let keywords = self.tried.iter().copied().filter(|tried| tried.len() > 2);
                let hint = match ottla_text::spelling::nearest(word, keywords) {
                    Some(meant) => format!(" Did you mean {meant}?"),
                    None if is_reserved(word)
                        && (expected.contains("name") || expected.contains("expression")) =>
                    {
                        format!(" It is a reserved word; as a name, write `{word}`.")
                    }
                    None => String::new(),
                };
                format!("Expected {expected}, but found {found}.{hint}")
            }
            Kind::Symbol(_) | Kind::Unknown => format!("Expected {expected}, but found '{found}'."),
            _ => format!("Expected {expected}, but found {found}."),
        };
        syntax(message).at(self.span())
    }

    /// Calls `read` one nesting level deeper, enforcing [`MAX_DEPTH`].
    fn nested<T>(&mut self, read: impl FnOnce(&mut Self) -> Result<T>) -> Result<T> {
        if self.recursion == MAX_DEPTH {
            return Err(too_deep(self.span()));
        }
        self.recursion += 1;
        let read = read(self);
        self.recursion -= 1;
        read
    }

    /// Parses one or more comma-separated items.
    fn list<T>(&mut self, mut item: impl FnMut(&mut Self) -> Result<T>) -> Result<Vec<T>> {
        let mut items = Vec::new();
        loop {
            items.push(item(self)?);
            if !self.eat(",") {
                return Ok(items);
            }
        }
    }

    /// Parses zero or more comma-separated items, then the symbol `close`.
    fn list_until<T>(
        &mut self,
        close: &'static str,
        item: impl FnMut(&mut Self) -> Result<T>,
    ) -> Result<Vec<T>> {
        let items = if self.is(0, close) {
            Vec::new()
        } else {
            self.list(item)?
        };
        if self.eat(close) {
            Ok(items)
        } else {
            Err(self.expected(&format!("',' or '{close}'")))
        }
    }

    /// Parses one or more comma-separated items in parentheses.
    fn parenthesised<T>(&mut self, item: impl FnMut(&mut Self) -> Result<T>) -> Result<Vec<T>> {
        self.expect("(")?;
        let items = self.list(item)?;
        if self.eat(")") {
            Ok(items)
        } else {
            Err(self.expected("',' or ')'"))
        }
    }

    /// Parses an optional clause: if `keyword` comes next, consumes it and calls `read`.
    fn clause<T>(
        &mut self,
        keyword: &'static str,
        read: impl FnOnce(&mut Self) -> Result<T>,
    ) -> Result<Option<T>> {
        if self.eat(keyword) {
            read(self).map(Some)
        } else {
            Ok(None)
        }
    }

    /// Returns whether the token `ahead` positions after the current one can be an identifier: it
    /// is quoted, or is none of the words that give a `SELECT` its structure.
    fn is_name(&self, ahead: usize) -> bool {
        match &self.token(ahead).kind {
            Kind::Word(word) => !STRUCTURAL.contains(&word.as_str()),
            kind => matches!(kind, Kind::Quoted(_)),
        }
    }

    /// Parses an identifier, and fails if the next token is not one.
    fn name(&mut self) -> Result<Name> {
        if self.is_name(0) {
            self.any_identifier()
        } else {
            Err(self.expected("a name"))
        }
    }

    /// Parses an identifier, accepting even reserved words. Use it where the grammar allows no
    /// keyword.
    fn any_identifier(&mut self) -> Result<Name> {
        match self.kind().clone() {
            Kind::Word(_) if self.is_postgres() => Ok(Name {
                text: self.token_text().to_lowercase(),
                span: self.advance(),
            }),
            Kind::Word(text) | Kind::Quoted(text) if !text.is_empty() => Ok(Name {
                text,
                span: self.advance(),
            }),
            _ => Err(self.expected("a name")),
        }
    }

    /// Parses the name of a stream or table. Its characters are restricted because it becomes part
    /// of query ids.
    fn source_name(&mut self) -> Result<Name> {
        let name = self.name()?;
        if name
            .text
            .chars()
            .all(|letter| letter.is_alphanumeric() || letter == '_' || letter == '-')
        {
            return Ok(name);
        }

        Err(
            Error::invalid("The name of a stream or table has only letters, digits, '_' and '-'.")
                .at(name.span),
        )
    }

    /// Parses a topic's name, keeping its case. It may contain dots and hyphens without quotes.
    fn topic_name(&mut self) -> Result<Name> {
        let start = self.span();
        match self.kind().clone() {
            Kind::String(text) | Kind::Quoted(text) => Ok(Name {
                text,
                span: self.advance(),
            }),
            Kind::Word(_) => {
                let mut end = self.advance().end;
                while self.span().start == end
                    && matches!(
                        self.kind(),
                        Kind::Word(_)
                            | Kind::Integer
                            | Kind::Decimal
                            | Kind::Double
                            | Kind::Symbol("-" | ".")
                    )
                {
                    end = self.advance().end;
                }

                Ok(Name {
                    text: self.text[start.start..end].to_owned(),
                    span: self.since(start),
                })
            }
            _ => Err(self.expected("the name of a topic")),
        }
    }

    /// Consumes a string literal and returns its text.
    fn string(&mut self) -> Result<String> {
        let (Kind::String(text) | Kind::Escaped(text)) = self.kind().clone() else {
            return Err(self.expected("a string in single quotes"));
        };
        self.advance();
        Ok(text)
    }

    /// Parses a non-negative integer.
    fn count<T: std::str::FromStr>(&mut self) -> Result<T> {
        let number = if *self.kind() == Kind::Integer {
            self.token_text().parse().ok()
        } else {
            None
        };
        let number = number.ok_or_else(|| self.expected("a whole number, 0 or more"))?;
        self.advance();
        Ok(number)
    }

    /// Tells whether the token `ahead` positions after the current one is a numeric literal.
    fn is_number(&self, ahead: usize) -> bool {
        matches!(
            self.token(ahead).kind,
            Kind::Integer | Kind::Decimal | Kind::Double
        )
    }

    /// Parses a literal, or returns `None` without consuming anything if none is next.
    fn literal(&mut self) -> Result<Option<Literal>> {
        if self.is_number(usize::from(self.is(0, "-"))) {
            return self.number().map(Some);
        }

        let literal = match self.kind() {
            Kind::String(text) | Kind::Escaped(text) => Literal::String(text.clone()),
            _ if self.is(0, "NULL") => Literal::Null,
            _ if self.is(0, "TRUE") => Literal::Boolean(true),
            _ if self.is(0, "FALSE") => Literal::Boolean(false),
            _ => return Ok(None),
        };
        self.advance();
        Ok(Some(literal))
    }

    fn number(&mut self) -> Result<Literal> {
        let start = self.span();
        let sign = if self.eat("-") { "-" } else { "" };
        let text = format!("{sign}{}", self.token_text());
        let decimal = || crate::values::parse_decimal(&text).map(Literal::Decimal);
        let (literal, ty) = match self.kind() {
            Kind::Integer if self.is_select => (
                text.parse().ok().map(Literal::Integer).or_else(decimal),
                "DECIMAL",
            ),
            Kind::Integer => (text.parse().ok().map(Literal::Integer), "BIGINT"),
            Kind::Decimal => (decimal(), "DECIMAL"),
            _ if self.is_postgres() => (decimal(), "DECIMAL"),
            _ => (
                text.parse()
                    .ok()
                    .filter(|number: &f64| number.is_finite())
                    .map(Literal::Double),
                "DOUBLE",
            ),
        };
        self.advance();
        literal.ok_or_else(|| {
            Error::invalid(format!("The number is too large for a {ty}.")).at(self.since(start))
        })
    }

    /// Parses a time unit such as `SECONDS`, or returns `None` if none is next.
    fn unit(&mut self) -> Option<TimeUnit> {
        use TimeUnit::*;
        self.choose(&[
            ("MILLISECONDS", Milliseconds),
            ("MILLISECOND", Milliseconds),
            ("SECONDS", Seconds),
            ("SECOND", Seconds),
            ("MINUTES", Minutes),
            ("MINUTE", Minutes),
            ("HOURS", Hours),
            ("HOUR", Hours),
            ("DAYS", Days),
            ("DAY", Days),
        ])
    }

    /// Parses a duration such as `5 MINUTES` into milliseconds.
    fn duration_ms(&mut self) -> Result<i64> {
        let start = self.span();
        let count: i64 = self.count()?;
        let unit = self
            .unit()
            .ok_or_else(|| self.expected("MILLISECONDS, SECONDS, MINUTES, HOURS or DAYS"))?;
        count
            .checked_mul(unit.ms())
            .ok_or_else(|| Error::invalid("The duration is too long.").at(self.since(start)))
    }
}

/// Fails if a name occurs twice, calling it a `noun` in the error.
fn check_distinct<'a>(noun: &str, names: impl IntoIterator<Item = &'a Name>) -> Result<()> {
    let mut seen = BTreeSet::new();
    match names.into_iter().find(|name| !seen.insert(&name.text)) {
        Some(name) => {
            Err(Error::invalid(format!("The {noun} {name} is named twice.")).at(name.span))
        }
        None => Ok(()),
    }
}
