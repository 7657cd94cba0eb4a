//! The structure of a bounded query: `WITH`, set operations, `VALUES` and subqueries.

use super::{MAX_DEPTH, Parser, too_deep};
use crate::syntax::select::{Block, Clauses, NamedQuery, Origin, SetOperator};
use crate::syntax::{Name, Query, Relation};
use crate::{Error, ErrorKind, Result};

/// The most `SELECT`s, set operations and relations of one statement together.
const MAX_BLOCKS: usize = 512;
/// The nesting depth charged for a subquery: it uses as much stack as this many expression levels.
const SUBQUERY_DEPTH: usize = 6;

impl Parser<'_> {
    /// Checks whether `SELECT`, `WITH` or `VALUES` starts a query `ahead` tokens past the current
    /// one.
    pub(super) fn is_query(&self, ahead: usize) -> bool {
        let is_with = self.is(ahead, "WITH") && self.is_name(ahead + 1);
        self.is(ahead, "SELECT") || is_with || (self.is(ahead, "VALUES") && self.is(ahead + 1, "("))
    }

    /// Checks whether a subquery starts here: true for `((SELECT 1) UNION …)`, false for
    /// `((SELECT 1) + 2)`.
    pub(super) fn is_subquery(&self) -> bool {
        let mut open = (0..MAX_DEPTH)
            .take_while(|ahead| self.is(*ahead, "("))
            .count();
        if open == 0 || !self.is_query(open) {
            return false;
        }

        let mut depth = open;
        let mut ahead = open;
        while open > 1 && self.position + ahead < self.tokens.len() {
            depth = depth + usize::from(self.is(ahead, "(")) - usize::from(self.is(ahead, ")"));
            ahead += 1;
            if depth < open
                && ![")", "UNION", "INTERSECT", "EXCEPT", "ORDER", "LIMIT"]
                    .iter()
                    .any(|token| self.is(ahead, token))
            {
                return false;
            }
            open = open.min(depth);
        }
        true
    }

    /// Parses a query in parentheses, and returns its index in the statement's list of query
    /// blocks.
    pub(super) fn subquery(&mut self) -> Result<usize> {
        self.expect("(")?;
        self.require_bounded("a subquery")?;
        self.recursion += SUBQUERY_DEPTH;
        if self.recursion >= MAX_DEPTH {
            return Err(too_deep(self.span()));
        }
        let block = self.block()?;
        self.recursion -= SUBQUERY_DEPTH;
        self.expect(")").map(|()| block)
    }

    /// Parses a query or subquery, including `WITH`, set operations such as `UNION`, `ORDER BY` and
    /// `LIMIT`. Returns its index in the statement's list of query blocks.
    pub(super) fn block(&mut self) -> Result<usize> {
        let visible = self.visible.len();
        if self.eat_all(&["WITH", "RECURSIVE"]) {
            return Err(Error::not_built("WITH RECURSIVE").at(self.span()));
        }
        self.clause("WITH", |parser| parser.list(Self::named_query))?;

        let is_parenthesised = self.is(0, "(");
        let mut block = self.set_operations(
            &[
                ("UNION", SetOperator::Union),
                ("EXCEPT", SetOperator::Except),
            ],
            |parser| {
                parser.set_operations(&[("INTERSECT", SetOperator::Intersect)], Self::simple_block)
            },
        )?;
        self.tried.extend(["ORDER", "LIMIT"]);

        if ["ORDER", "LIMIT", "OFFSET", "FETCH"]
            .iter()
            .any(|word| self.is(0, word))
        {
            let (mut query, clauses) = match self
                .select
                .blocks
                .pop_if(|block| !is_parenthesised && matches!(block, Block::Select(..)))
            {
                Some(Block::Select(query, clauses)) => (query, clauses),
                _ => {
                    let mut query = Box::new(Query::star(self.span()));
                    query.from = Some(Relation {
                        schema: None,
                        name: Name::new("RESULT"),
                        alias: None,
                    });
                    (
                        query,
                        Clauses {
                            from: vec![
                                Origin::Block {
                                    block,
                                    is_lateral: false,
                                }
                                .into(),
                            ],
                            ..Clauses::default()
                        },
                    )
                }
            };
            self.order_and_limit(&mut query)?;
            block = self.add(Block::Select(query, clauses))?;
        }
        self.visible.truncate(visible);
        Ok(block)
    }

    /// Parses one query of a `WITH` clause, and brings its name into scope.
    fn named_query(&mut self) -> Result<()> {
        let name = self.name()?;
        let columns = if self.is(0, "(") {
            self.parenthesised(Self::name)?
        } else {
            Vec::new()
        };
        self.expect("AS")?;
        _ = self.eat("MATERIALIZED") || self.eat_all(&["NOT", "MATERIALIZED"]);

        let block = self.subquery()?;
        self.visible.push(self.select.named.len());
        self.select.named.push(NamedQuery {
            name,
            columns,
            block,
            uses: 0,
        });
        Ok(())
    }

    /// Parses queries joined by any of `operators`, as in `a UNION b EXCEPT c`, grouping from the
    /// left. `operand` parses each query. Returns the result's index in the statement's list of
    /// query blocks.
    fn set_operations(
        &mut self,
        operators: &[(&'static str, SetOperator)],
        operand: fn(&mut Self) -> Result<usize>,
    ) -> Result<usize> {
        let mut left = operand(self)?;
        while let (span, Some(operator)) = (self.span(), self.choose(operators)) {
            let is_all = !self.eat("DISTINCT") && self.eat("ALL");
            let sides = [left, operand(self)?];
            left = self.add(Block::Set {
                operator,
                is_all,
                sides,
                span,
            })?;
        }
        Ok(left)
    }

    /// Parses a `SELECT`, a `VALUES` list or a parenthesised query, and returns its index in the
    /// statement's list of query blocks.
    fn simple_block(&mut self) -> Result<usize> {
        let block = if self.is(0, "(") {
            return self.subquery();
        } else if self.eat("VALUES") {
            Block::Values(self.list(|parser| parser.parenthesised(Self::expression))?)
        } else {
            self.select()
                .map(|(query, clauses)| Block::Select(query, clauses))?
        };
        self.add(block)
    }

    /// Adds a query block, such as a `SELECT`, to the statement being parsed, and returns the
    /// block's index. Fails if the statement grows too large.
    pub(super) fn add(&mut self, block: Block) -> Result<usize> {
        self.select.blocks.push(block);
        self.count_block().map(|()| self.select.blocks.len() - 1)
    }

    /// Counts one more `SELECT` or relation towards the statement's complexity limit, and fails if
    /// there are more than `MAX_BLOCKS`.
    pub(super) fn count_block(&mut self) -> Result<()> {
        self.size += 1;
        let message =
            || format!("A statement has at most {MAX_BLOCKS} SELECTs and relations (MAX_BLOCKS).");
        if self.size > MAX_BLOCKS {
            Err(Error::new(ErrorKind::Limit, message()).at(self.span()))
        } else {
            Ok(())
        }
    }
}
