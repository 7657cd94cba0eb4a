//! The clauses of a `SELECT`.

use super::Parser;
use crate::syntax::lexer::{Kind, is_reserved};
use crate::syntax::{
    Emit, Expr, ExprKind, Join, JoinKind, Literal, Name, Order, Query, Relation, SelectItem, Window,
    WindowKind, Within,
};
use crate::{Error, ErrorKind, Result};

/// The most relations of one query. A row passes each join in a call of its own.
const MAX_RELATIONS: usize = 32;
/// The most entries of a select list, GROUP BY or ORDER BY. They are compared with each other.
pub const MAX_COLUMNS: usize = 4096;

/// In any other name with a dot, the dot is a part of the topic's name.
const SCHEMAS: [&str; 3] = ["INFORMATION_SCHEMA", "PG_CATALOG", "PUBLIC"];

impl Parser<'_> {
    pub(super) fn query(&mut self) -> Result<Query> {
        let start = self.span();
        self.expect("SELECT")?;
        let distinct = self.eat("DISTINCT");
        let select = self.list(Self::select_item)?;
        let from = self.clause("FROM", Self::relation)?;
        let mut query = Query {
            distinct,
            select,
            joins: if from.is_some() { self.joins()? } else { Vec::new() },
            from,
            window: self.clause("WINDOW", Self::window)?,
            filter: self.clause("WHERE", Self::expression)?,
            group_by: self.clause("GROUP", Self::keys)?.unwrap_or_default(),
            partition_by: self.clause("PARTITION", Self::keys)?.unwrap_or_default(),
            having: self.clause("HAVING", Self::expression)?,
            emit: self.clause("EMIT", Self::emit)?,
            order_by: self.clause("ORDER", Self::order_by)?.unwrap_or_default(),
            offset: self.clause("OFFSET", Self::row_count)?,
            limit: self.clause("LIMIT", Self::row_count)?,
            span: start,
        };
        if query.offset.is_none() {
            query.offset = self.clause("OFFSET", Self::row_count)?;
        }
        if self.is_set_operation() {
            return Err(Error::not_built(self.raw().to_uppercase()).at(self.span()));
        }
        query.span = self.since(start);
        if query.select.len().max(query.group_by.len()).max(query.order_by.len()) > MAX_COLUMNS {
            let message = format!("A clause has at most {MAX_COLUMNS} expressions (MAX_COLUMNS).");
            return Err(Error::new(ErrorKind::Limit, message).at(start));
        }
        Ok(query)
    }

    fn is_set_operation(&self) -> bool {
        ["UNION", "INTERSECT", "EXCEPT"].iter().any(|word| self.is(0, word))
            && (self.is(1, "SELECT") || self.is(1, "ALL"))
    }

    fn select_item(&mut self) -> Result<SelectItem> {
        let start = self.span();
        if self.eat("*") {
            return Ok(SelectItem::All { source: None, span: start });
        }
        if self.is(1, ".") && self.is(2, "*") {
            let source = Some(self.name()?);
            self.eat_all(&[".", "*"]);
            return Ok(SelectItem::All { source, span: self.since(start) });
        }
        let expr = self.expression()?;
        if self.eat_all(&["->", "*"]) {
            return Ok(SelectItem::Fields(expr));
        }
        Ok(SelectItem::Single { expr, alias: self.alias()? })
    }

    fn alias(&mut self) -> Result<Option<Name>> {
        if self.eat("AS") {
            return self.member().map(Some);
        }
        // ksqlDB does not reserve the words that begin these clauses.
        let is_alias = match self.kind() {
            Kind::Word(word) => match word.as_str() {
                "ORDER" | "PARTITION" => !self.is(1, "BY"),
                "EMIT" => !matches!(&self.token(1).kind, Kind::Word(next) if !is_reserved(next)),
                "OFFSET" => !self.is_number(1) && self.token(1).kind != Kind::Parameter,
                "CROSS" | "NATURAL" => !self.is(1, "JOIN"),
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

    fn relation(&mut self) -> Result<Relation> {
        if self.is(0, "(") && self.is(1, "SELECT") {
            return Err(Error::not_built("A subquery").at(self.token(1).span));
        }
        if !self.is_select {
            return Ok(Relation { schema: None, name: self.source_name()?, alias: self.alias()? });
        }
        let is_schema = matches!(self.kind(), Kind::Word(text) | Kind::Quoted(text)
            if self.is(1, ".") && SCHEMAS.contains(&text.to_uppercase().as_str()));
        let schema = if is_schema { Some(self.word()?) } else { None };
        if is_schema {
            self.advance();
        }
        let is_bare = matches!(self.kind(), Kind::Word(_));
        if is_bare && !self.is_name(0) && !self.is(1, "-") {
            return Err(self.expected("the name of a topic, stream or table"));
        }
        let mut name = self.topic_name()?;
        if is_bare {
            name.text = name.text.to_uppercase();
        }
        Ok(Relation { schema, name, alias: self.alias()? })
    }

    fn joins(&mut self) -> Result<Vec<Join>> {
        use JoinKind::*;
        let mut joins = Vec::new();
        loop {
            let start = self.span();
            if self.is(0, ",") || self.is(0, "CROSS") || self.is(0, "NATURAL") {
                return Err(Error::not_built("A join without ON").at(start));
            }
            let kind = self.choose(&[("INNER", Inner), ("LEFT", Left), ("RIGHT", Right), ("FULL", Full)]);
            if kind.is_some_and(|kind| kind != Inner) {
                self.eat("OUTER");
            }
            if !self.eat("JOIN") {
                return if kind.is_none() { Ok(joins) } else { Err(self.expected("JOIN")) };
            }
            if joins.len() + 1 == MAX_RELATIONS {
                let message = format!("A query joins at most {MAX_RELATIONS} sources (MAX_RELATIONS).");
                return Err(Error::new(ErrorKind::Limit, message).at(start));
            }
            let (relation, within) = (self.relation()?, self.clause("WITHIN", Self::within)?);
            self.expect("ON")?;
            let on = self.expression()?;
            joins.push(Join { kind: kind.unwrap_or(Inner), relation, within, on, span: self.since(start) });
        }
    }

    fn within(&mut self) -> Result<Within> {
        let start = self.span();
        let has_two = self.eat("(");
        let before_ms = self.duration_ms()?;
        let mut after_ms = before_ms;
        if has_two {
            self.expect(",")?;
            after_ms = self.duration_ms()?;
            self.expect(")")?;
        }
        let grace_ms =
            self.clause("GRACE", |parser| parser.expect("PERIOD").and_then(|()| parser.duration_ms()))?;
        Ok(Within { before_ms, after_ms, grace_ms, span: self.since(start) })
    }

    fn window(&mut self) -> Result<Window> {
        let start = self.span();
        // A window may have a name, which nothing refers to.
        if self.is_name(0) && self.is(2, "(") {
            self.advance();
        }
        let kind = if self.eat("TUMBLING") {
            WindowKind::Tumbling { size_ms: self.length_ms(&["(", "SIZE"])? }
        } else if self.eat("HOPPING") {
            let size_ms = self.length_ms(&["(", "SIZE"])?;
            WindowKind::Hopping { size_ms, advance_ms: self.length_ms(&[",", "ADVANCE", "BY"])? }
        } else if self.eat("SESSION") {
            self.expect("(")?;
            WindowKind::Session { gap_ms: self.duration_ms()? }
        } else {
            return Err(self.expected("TUMBLING, HOPPING or SESSION"));
        };
        let retention_ms = self.eat_all(&[",", "RETENTION"]).then(|| self.duration_ms()).transpose()?;
        let grace_ms = self.clause(",", |parser| {
            parser.expect("GRACE")?;
            parser.expect("PERIOD")?;
            parser.duration_ms()
        })?;
        self.expect(")")?;
        Ok(Window { kind, retention_ms, grace_ms, span: self.since(start) })
    }

    fn length_ms(&mut self, before: &[&'static str]) -> Result<i64> {
        before.iter().try_for_each(|word| self.expect(word))?;
        let start = self.span();
        match self.duration_ms()? {
            0 => {
                Err(Error::invalid("The size and the advance of a window are more than 0.")
                    .at(self.since(start)))
            }
            length_ms => Ok(length_ms),
        }
    }

    /// `BY a, b` or `BY (a, b)`. The first key may itself begin with a parenthesis.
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
        if has_list { self.parenthesised(Self::expression) } else { self.list(Self::expression) }
    }

    fn emit(&mut self) -> Result<Emit> {
        let emit = self.choose(&[("CHANGES", Emit::Changes), ("FINAL", Emit::Final)]);
        emit.ok_or_else(|| self.expected("CHANGES or FINAL"))
    }

    fn order_by(&mut self) -> Result<Vec<Order>> {
        self.expect("BY")?;
        self.list(|parser| {
            let expr = parser.expression()?;
            let descending = parser.choose(&[("ASC", false), ("DESC", true)]).unwrap_or(false);
            let nulls_first = parser.clause("NULLS", |parser| {
                parser
                    .choose(&[("FIRST", true), ("LAST", false)])
                    .ok_or_else(|| parser.expected("FIRST or LAST"))
            })?;
            Ok(Order { expr, descending, nulls_first: nulls_first.unwrap_or(false) })
        })
    }

    fn row_count(&mut self) -> Result<Expr> {
        if *self.kind() == Kind::Parameter {
            return self.value();
        }
        let span = self.span();
        Ok(Expr { kind: ExprKind::Literal(Literal::Integer(self.count()?)), span })
    }
}
