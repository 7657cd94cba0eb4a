//! `FROM` and its joins.

use super::Parser;
use crate::syntax::lexer::Kind;
use crate::syntax::select::{FromItem, Origin};
use crate::syntax::{Expr, Join, JoinKind, Name, Query, Relation, Within};
use crate::{Error, ErrorKind, Result};

/// The maximum number of relations in one `SELECT`. Each join adds a nested call for every row.
const MAX_RELATIONS: usize = 32;

impl Parser<'_> {
    /// Parses the first relation of `FROM` and all its joins into `query` and `items`.
    pub(super) fn relations(&mut self, query: &mut Query, items: &mut Vec<FromItem>) -> Result<()> {
        // Joins are made from left to right, so parentheses around the first ones change nothing.
        if self.is_bounded && self.is(0, "(") && !self.is_subquery() {
            self.advance();
            self.nested(|parser| parser.relations(query, items))?;
            self.expect(")")?;
        } else {
            query.from = Some(self.relation(items)?);
        }

        let mut has_comma = false;
        loop {
            let start = self.span();
            has_comma |= self.is(0, ",");
            let Some(join) = self.join(items)? else {
                return Ok(());
            };
            let is_natural = items
                .last()
                .is_some_and(|item| item.using.as_ref().is_some_and(Vec::is_empty));

            if has_comma && (is_natural || matches!(join.kind, JoinKind::Right | JoinKind::Full)) {
                return Err(
                    Error::not_built("A RIGHT, FULL or NATURAL join behind a comma").at(start),
                );
            } else if items.len() > MAX_RELATIONS {
                let message =
                    format!("A query joins at most {MAX_RELATIONS} sources (MAX_RELATIONS).");
                return Err(Error::new(ErrorKind::Limit, message).at(start));
            }
            query.joins.push(join);
        }
    }

    /// Parses the next join of a `FROM` clause, and adds its relation to `items`. Returns `None` if
    /// no join follows.
    fn join(&mut self, items: &mut Vec<FromItem>) -> Result<Option<Join>> {
        use JoinKind::*;
        let start = self.span();
        if self.is(0, ",") || self.is(0, "CROSS") || self.is(0, "NATURAL") {
            self.require_bounded("a join without ON")?;
        }

        if self.eat(",") || self.eat_all(&["CROSS", "JOIN"]) {
            return Ok(Some(Join {
                kind: Inner,
                relation: self.relation(items)?,
                within: None,
                on: Expr::boolean(true),
                span: start,
            }));
        }

        let mut using = self.eat("NATURAL").then(Vec::new);
        let kind = self.choose(&[
            ("INNER", Inner),
            ("LEFT", Left),
            ("RIGHT", Right),
            ("FULL", Full),
        ]);
        if kind.is_some_and(|kind| kind != Inner) {
            self.eat("OUTER");
        }

        if !self.eat("JOIN") {
            return if kind.is_none() && using.is_none() {
                Ok(None)
            } else {
                Err(self.expected("JOIN"))
            };
        }

        let position = items.len();
        let relation = self.relation(items)?;
        let within = self.clause("WITHIN", Self::within)?;
        if using.is_none() && self.eat("USING") {
            self.require_bounded("a join without ON")?;
            using = Some(self.parenthesised(Self::name)?);
        }

        let on = if using.is_some() {
            Expr::boolean(true)
        } else {
            self.expect("ON").and_then(|()| self.expression())?
        };
        items[position].using = using;
        Ok(Some(Join {
            kind: kind.unwrap_or(Inner),
            relation,
            within,
            on,
            span: self.since(start),
        }))
    }

    /// Parses one item of `FROM`: a table name, a subquery or a function call. Appends the parsed
    /// item to `items`, and returns the name and alias by which the query refers to it.
    fn relation(&mut self, items: &mut Vec<FromItem>) -> Result<Relation> {
        self.count_block()?;
        let is_lateral = self.is_bounded
            && [1, 2, 4].into_iter().any(|at| self.is(at, "("))
            && self.eat("LATERAL");
        let mut relation = Relation {
            schema: None,
            name: Name::new(format!("SUBQUERY_{}", items.len())),
            alias: None,
        };
        let origin = if self.is_subquery() {
            Origin::Block {
                block: self.subquery()?,
                is_lateral,
            }
        } else if self.is_bounded && self.is(0, "(") {
            return Err(
                Error::not_built("A join in parentheses on the right of another").at(self.span()),
            );
        } else if self.is_bounded && self.eat_all(&["PG_SHOW_ALL_SETTINGS", "(", ")"]) {
            // pgAdmin reads the view `pg_settings` by the function behind it.
            relation.name = Name::new("PG_SETTINGS");
            self.resolve_relation(&relation)
        } else if self.is_bounded && self.is(if self.at_schema_qualifier() { 3 } else { 1 }, "(") {
            self.skip_schema();
            relation.name = self.name()?;
            self.position -= 1;
            Origin::Function {
                call: self.value()?,
                has_ordinality: self.eat_all(&["WITH", "ORDINALITY"]),
            }
        } else {
            (relation.schema, relation.name) = self.relation_name()?;
            self.resolve_relation(&relation)
        };

        relation.alias = self.alias()?;
        let has_columns = self.is_bounded && relation.alias.is_some() && self.is(0, "(");
        items.push(FromItem {
            origin,
            columns: if has_columns {
                self.parenthesised(Self::name)?
            } else {
                Vec::new()
            },
            using: None,
        });
        Ok(relation)
    }

    /// Parses the name of a topic, stream or table, and returns its optional schema and the name.
    fn relation_name(&mut self) -> Result<(Option<Name>, Name)> {
        if !self.is_select {
            // The sources of a persistent query may be topics, whose names have dots and hyphens.
            if !(matches!(self.kind(), Kind::Quoted(_)) || self.is(1, "-") || self.is(1, ".")) {
                return Ok((None, self.source_name()?));
            }
        }

        let schema = self
            .at_schema_qualifier()
            .then(|| self.any_identifier().inspect(|_| _ = self.advance()))
            .transpose()?;
        let is_bare = matches!(self.kind(), Kind::Word(_));
        if is_bare && !self.is_name(0) && !self.is(1, "-") {
            return Err(self.expected("the name of a topic, stream or table"));
        }

        let mut name = self.topic_name()?;
        let is_postgres = self.is_postgres();
        let folded = |text: &str| {
            if is_postgres {
                text.to_lowercase()
            } else {
                text.to_uppercase()
            }
        };
        if is_bare {
            name.text = folded(&name.text);
        } else if self.eat(".") {
            name.text.push('.');
        }

        // The name of a database's table may have quotes around either part.
        if name.text.ends_with('.')
            && matches!(self.kind(), Kind::Word(_) | Kind::Quoted(_))
            && (!is_bare || self.span().start == name.span.end)
        {
            let is_bare = matches!(self.kind(), Kind::Word(_));
            let table = self.topic_name()?;
            name.text += &if is_bare {
                folded(&table.text)
            } else {
                table.text
            };
            name.span.end = table.span.end;
        }
        Ok((schema, name))
    }

    /// Resolves a table name in `FROM`. A `WITH` query of that name takes precedence over a topic.
    /// Any other name is added to the inputs that the statement reads.
    fn resolve_relation(&mut self, relation: &Relation) -> Origin {
        let is_it = |at: &&usize| {
            relation.schema.is_none()
                && self.select.named[**at]
                    .name
                    .text
                    .eq_ignore_ascii_case(&relation.name.text)
        };
        if let Some(&position) = self.visible.iter().rfind(is_it) {
            self.select.named[position].uses += 1;
            return Origin::Named(position);
        }
        self.select.inputs.push(relation.clone());
        Origin::Input(self.select.inputs.len() - 1)
    }

    /// Parses the time bounds and the grace period after a join's `WITHIN`.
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

        let grace_ms = self.clause("GRACE", |parser| {
            parser.expect("PERIOD").and_then(|()| parser.duration_ms())
        })?;
        Ok(Within {
            before_ms,
            after_ms,
            grace_ms,
            span: self.since(start),
        })
    }
}
