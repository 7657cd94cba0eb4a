//! The clauses of a `SELECT`.

use super::Parser;
use crate::syntax::lexer::{Kind, is_reserved};
use crate::syntax::select::Clauses;
use crate::syntax::{
    Emit, Expr, ExprKind, Literal, Name, Order, Query, SelectItem, Window, WindowKind,
};
use crate::{Error, ErrorKind, Result};

/// The maximum length of a select list, GROUP BY or ORDER BY, whose entries are compared pairwise.
pub(crate) const MAX_COLUMNS: usize = 4096;

/// The maximum number of grouping sets in one query. Each row is aggregated once per set.
const MAX_GROUPING_SETS: usize = 256;

impl Parser<'_> {
    /// Parses a `SELECT` in ksqlDB's grammar.
    pub(super) fn query(&mut self) -> Result<Query> {
        let (mut query, _) = self.select()?;
        self.order_and_limit(&mut query)?;
        if self.is_set_operation() {
            self.require_bounded(&self.token_text().to_uppercase())?;
        }
        Ok(*query)
    }

    /// Parses a `SELECT` up to, but not including, `ORDER BY`.
    pub(super) fn select(&mut self) -> Result<(Box<Query>, Clauses)> {
        let mut query = Box::new(Query::star(self.span()));
        let mut clauses = Clauses::default();
        if self.is_bounded && self.eat("TABLE") {
            return self
                .relations(&mut query, &mut clauses.from)
                .map(|()| (query, clauses));
        }

        self.expect("SELECT")?;
        if self.eat_all(&["DISTINCT", "ON"]) {
            self.require_bounded("DISTINCT ON")?;
            clauses.distinct_on = self.parenthesised(Self::expression)?;
        }

        query.distinct = !(self.is_postgres() && self.eat("ALL")) && self.eat("DISTINCT");
        // EXISTS needs no columns.
        let is_tested = matches!(&self.tokens[self.position.saturating_sub(3)].kind, Kind::Word(word) if word == "EXISTS");
        if !(is_tested && self.is(0, "FROM")) {
            query.select = self.list(Self::select_item)?;
        }

        self.clause("FROM", |parser| {
            parser.relations(&mut query, &mut clauses.from)
        })?;
        if !self.is(2, "AS") {
            query.window = self.clause("WINDOW", Self::window)?;
        }

        query.filter = self.clause("WHERE", Self::expression)?;
        if self.is_bounded && self.eat("GROUP") {
            clauses.grouping_sets = self.group_by(&mut query.group_by)?;
        } else {
            query.group_by = self.clause("GROUP", Self::keys)?.unwrap_or_default();
        }

        query.partition_by = self.clause("PARTITION", Self::keys)?.unwrap_or_default();
        query.having = self.clause("HAVING", Self::expression)?;
        if self.is_bounded {
            let named = |parser: &mut Self| {
                Ok((
                    parser.name()?,
                    parser.expect("AS").and_then(|()| parser.window_spec())?,
                ))
            };
            clauses.windows = self
                .clause("WINDOW", |parser| parser.list(named))?
                .unwrap_or_default();
            clauses.qualify = self.clause("QUALIFY", Self::expression)?;
        }

        query.emit = self.clause("EMIT", Self::emit)?;
        self.check_count(
            query
                .select
                .len()
                .max(query.group_by.len())
                .max(clauses.distinct_on.len())
                .max(clauses.windows.len()),
        )?;
        Ok((query, clauses))
    }

    /// Parses the optional `ORDER BY`, `OFFSET`, and `LIMIT` or `FETCH FIRST` clauses into `query`.
    pub(super) fn order_and_limit(&mut self, query: &mut Query) -> Result<()> {
        let offset = |parser: &mut Self| {
            parser
                .row_count()
                .inspect(|_| _ = parser.eat("ROWS") || parser.eat("ROW"))
        };
        query.order_by = self.order_by()?;
        query.offset = self.clause("OFFSET", offset)?;

        if self.eat_all(&["FETCH", "FIRST"]) || self.eat_all(&["FETCH", "NEXT"]) {
            query.limit = Some(if self.eat("ROW") || self.eat("ROWS") {
                Expr::number(1)
            } else {
                offset(self)?
            });
            self.expect("ONLY")?;
        } else if !self.eat_all(&["LIMIT", "ALL"]) {
            query.limit = self.clause("LIMIT", Self::row_count)?;
        }

        if query.offset.is_none() {
            query.offset = self.clause("OFFSET", offset)?;
        }
        query.span = self.since(query.span);
        self.check_count(query.order_by.len())
    }

    /// Fails if a clause has more than `MAX_COLUMNS` expressions.
    fn check_count(&self, count: usize) -> Result<()> {
        let message = || format!("A clause has at most {MAX_COLUMNS} expressions (MAX_COLUMNS).");
        if count > MAX_COLUMNS {
            Err(Error::new(ErrorKind::Limit, message()).at(self.span()))
        } else {
            Ok(())
        }
    }

    /// Parses `GROUP BY` into `keys`. Returns the grouping sets, or none for a plain `GROUP BY`.
    fn group_by(&mut self, keys: &mut Vec<Expr>) -> Result<Vec<Vec<usize>>> {
        self.expect("BY")?;
        let mut sets = vec![Vec::new()];
        for factor in self.list(|parser| parser.grouping_sets(keys))? {
            self.check_sets(sets.len() * factor.len())?;
            sets = sets
                .iter()
                .flat_map(|set| factor.iter().map(|more| [&set[..], more].concat()))
                .collect();
        }

        Ok(if sets.len() > 1 || keys.is_empty() {
            sets
        } else {
            Vec::new()
        })
    }

    /// Parses one `GROUP BY` element, appending its expressions to `keys`. Returns its grouping
    /// sets as indexes into `keys`. For example, a leading `ROLLUP(a, b)` gives `[[0, 1], [0],
    /// []]`.
    fn grouping_sets(&mut self, keys: &mut Vec<Expr>) -> Result<Vec<Vec<usize>>> {
        if self.eat_all(&["GROUPING", "SETS"]) {
            let mut count = 0;
            let sets = self.parenthesised(|parser| {
                let sets = parser.nested(|parser| parser.grouping_sets(keys))?;
                count += sets.len();
                parser.check_sets(count).map(|()| sets)
            });
            return Ok(sets?.concat());
        }

        let mut set = |parser: &mut Self| {
            let start = keys.len();
            if !parser.eat_all(&["(", ")"]) {
                keys.extend(super::expression::row_values(parser.expression()?));
            }
            parser
                .check_count(keys.len())
                .map(|()| Vec::from_iter(start..keys.len()))
        };
        let Some(is_cube) = self
            .is(1, "(")
            .then(|| self.choose(&[("CUBE", true), ("ROLLUP", false)]))
            .flatten()
        else {
            return Ok(vec![set(self)?]);
        };

        let mut sets = vec![Vec::new()];
        for more in self.parenthesised(set)? {
            let wider: Vec<_> = sets
                .iter()
                .take(if is_cube { usize::MAX } else { 1 })
                .map(|set| [&set[..], &more].concat())
                .collect();
            sets.splice(..0, wider);
            self.check_sets(sets.len())?;
        }
        Ok(sets)
    }

    /// Fails if there are more than `MAX_GROUPING_SETS` grouping sets.
    fn check_sets(&self, count: usize) -> Result<()> {
        let message = || {
            format!("A query has at most {MAX_GROUPING_SETS} grouping sets (MAX_GROUPING_SETS).")
        };
        if count > MAX_GROUPING_SETS {
            Err(Error::new(ErrorKind::Limit, message()).at(self.span()))
        } else {
            Ok(())
        }
    }

    /// Tells whether the next tokens begin a `UNION`, `INTERSECT` or `EXCEPT` clause.
    fn is_set_operation(&self) -> bool {
        ["UNION", "INTERSECT", "EXCEPT"]
            .iter()
            .any(|word| self.is(0, word))
            && ["SELECT", "ALL", "DISTINCT", "VALUES", "TABLE", "("]
                .iter()
                .any(|word| self.is(1, word))
    }

    /// Parses one item of a select list: `*`, `source.*`, `expr->*`, or an expression with an
    /// optional alias.
    fn select_item(&mut self) -> Result<SelectItem> {
        let start = self.span();
        if self.eat("*") {
            return Ok(SelectItem::All {
                source: None,
                span: start,
            });
        }

        if self.is(3, ".") && self.is(4, "*") {
            self.skip_schema();
        }
        if self.is(1, ".") && self.is(2, "*") {
            let source = Some(self.name()?);
            self.eat_all(&[".", "*"]);
            return Ok(SelectItem::All {
                source,
                span: self.since(start),
            });
        }

        let expr = self.expression()?;
        if self.eat_all(&["->", "*"]) {
            return Ok(SelectItem::Fields(expr));
        }
        Ok(SelectItem::Single {
            expr,
            alias: self.alias()?,
        })
    }

    /// Parses an alias, with or without `AS`. Returns `None` if none follows.
    pub(super) fn alias(&mut self) -> Result<Option<Name>> {
        if self.eat("AS") {
            return self.member().map(Some);
        }

        // ksqlDB does not reserve the words that begin these clauses.
        let is_alias = match self.kind() {
            Kind::Word(word) => match word.as_str() {
                "ORDER" | "PARTITION" => !self.is(1, "BY"),
                "EMIT" => !matches!(&self.token(1).kind, Kind::Word(next) if !is_reserved(next)),
                "OFFSET" => !self.is_number(1) && self.token(1).kind != Kind::Parameter,
                "CROSS" => !self.is(1, "JOIN"),
                "NATURAL" => !["JOIN", "INNER", "LEFT", "RIGHT", "FULL"]
                    .iter()
                    .any(|word| self.is(1, word)),
                "FETCH" => !self.is(1, "FIRST") && !self.is(1, "NEXT"),
                "QUALIFY" => {
                    !self.is_bounded || !(self.is(1, "(") || self.is_name(1) && !self.is(2, "BY"))
                }
                "LEFT" | "RIGHT" | "FULL" | "OUTER" | "WITH" | "INTO" => false,
                "ISNULL" | "NOTNULL" | "FOR" if self.is_postgres() => false,
                _ if self.is_postgres() => {
                    self.is_name(0) && !self.is_set_operation() && word != "USING"
                }
                "USING" => !self.is(1, "("),
                _ => !is_reserved(word) && !self.is_set_operation(),
            },
            kind => matches!(kind, Kind::Quoted(_)),
        };

        if !is_alias {
            return Ok(None);
        }
        self.bare_alias = Some(self.position);
        self.name().map(Some)
    }

    /// Parses a `TUMBLING`, `HOPPING` or `SESSION` window, with its optional retention and grace
    /// period.
    fn window(&mut self) -> Result<Window> {
        let start = self.span();
        // A window may have a name, which nothing refers to.
        if self.is_name(0) && self.is(2, "(") {
            self.advance();
        }

        let kind = if self.eat("TUMBLING") {
            WindowKind::Tumbling {
                size_ms: self.length_ms(&["(", "SIZE"])?,
            }
        } else if self.eat("HOPPING") {
            let size_ms = self.length_ms(&["(", "SIZE"])?;
            WindowKind::Hopping {
                size_ms,
                advance_ms: self.length_ms(&[",", "ADVANCE", "BY"])?,
            }
        } else if self.eat("SESSION") {
            self.expect("(")?;
            WindowKind::Session {
                gap_ms: self.duration_ms()?,
            }
        } else {
            return Err(self.expected("TUMBLING, HOPPING or SESSION"));
        };

        let retention_ms = self
            .eat_all(&[",", "RETENTION"])
            .then(|| self.duration_ms())
            .transpose()?;
        let grace_ms = self.clause(",", |parser| {
            parser.expect("GRACE")?;
            parser.expect("PERIOD")?;
            parser.duration_ms()
        })?;
        self.expect(")")?;
        Ok(Window {
            kind,
            retention_ms,
            grace_ms,
            span: self.since(start),
        })
    }

    /// Parses a window's size or advance as a duration in milliseconds, which must not be 0.
    /// `before` lists the tokens that must precede it.
    fn length_ms(&mut self, before: &[&'static str]) -> Result<i64> {
        before.iter().try_for_each(|word| self.expect(word))?;
        let start = self.span();
        match self.duration_ms()? {
            0 => Err(
                Error::invalid("The size and the advance of a window are more than 0.")
                    .at(self.since(start)),
            ),
            length_ms => Ok(length_ms),
        }
    }

    /// Parses the key expressions of `BY a, b` or `BY (a, b)`. A leading parenthesis encloses the
    /// list only if a comma is directly inside it, so `BY (a + b) * c` has one key.
    fn keys(&mut self) -> Result<Vec<Expr>> {
        self.expect("BY")?;
        let mut depth = 0_usize;
        let has_list = self.is(0, "(")
            && (self.tokens[self.position..].iter())
                .map_while(|token| {
                    match token.kind {
                        Kind::Symbol("(" | "[") => depth += 1,
                        Kind::Symbol(")" | "]") => depth -= 1,
                        _ => {}
                    }
                    (depth > 0).then_some(depth == 1 && token.kind == Kind::Symbol(","))
                })
                .any(|is_separator| is_separator);
        if has_list {
            self.parenthesised(Self::expression)
        } else {
            self.list(Self::expression)
        }
    }

    /// Parses `CHANGES` or `FINAL` after `EMIT`.
    fn emit(&mut self) -> Result<Emit> {
        let emit = self.choose(&[("CHANGES", Emit::Changes), ("FINAL", Emit::Final)]);
        emit.ok_or_else(|| self.expected("CHANGES or FINAL"))
    }

    /// Parses an optional `ORDER BY` clause. The result is empty if there is none.
    pub(super) fn order_by(&mut self) -> Result<Vec<Order>> {
        if !self.eat("ORDER") {
            return Ok(Vec::new());
        }

        self.expect("BY")?;
        self.list(|parser| {
            let expr = parser.expression()?;
            let descending = parser
                .choose(&[("ASC", false), ("DESC", true)])
                .unwrap_or(false);
            let nulls_first = parser.clause("NULLS", |parser| {
                parser
                    .choose(&[("FIRST", true), ("LAST", false)])
                    .ok_or_else(|| parser.expected("FIRST or LAST"))
            })?;
            Ok(Order {
                expr,
                descending,
                nulls_first: nulls_first.unwrap_or(descending && parser.is_postgres()),
            })
        })
    }

    /// Parses the argument of `LIMIT`, `OFFSET` or `FETCH`.
    fn row_count(&mut self) -> Result<Expr> {
        if self.is_bounded || *self.kind() == Kind::Parameter {
            return self.value();
        }
        let span = self.span();
        Ok(Expr {
            kind: ExprKind::Literal(Literal::Integer(self.count()?)),
            span,
        })
    }
}
