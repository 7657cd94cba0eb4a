//! The tree of a bounded query: [`Query`] is one block of it, which may read other blocks.

use std::sync::Arc;

use super::{CustomTypes, Expr, Name, Query, Relation};
use crate::expression::Parameters;
use crate::values::{SessionZone, postgres};
use crate::{Result, Type};

/// The SQL dialect of a bounded query, which decides its names, errors and function semantics.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub enum Dialect {
    /// ksqlDB's dialect.
    #[default]
    Ksql,
    /// PostgreSQL's dialect.
    Postgres,
}

/// The syntax tree of a bounded query, one that reads a fixed set of records and ends, with its
/// subqueries.
#[derive(Clone, Debug, Default)]
pub struct Select {
    pub(crate) dialect: Dialect,
    /// The query blocks. Each refers to earlier ones by index, and the last produces the result.
    pub(crate) blocks: Vec<Block>,
    /// The queries of all `WITH` clauses.
    pub(crate) named: Vec<NamedQuery>,
    pub(crate) inputs: Vec<Relation>,
    pub(crate) zone: SessionZone,
    /// The types of `$1` and so on. Set only while they are being inferred.
    pub(crate) parameters: Option<Arc<Parameters>>,
}

/// One query block of a statement: a `SELECT`, a `VALUES` list or a set operation.
#[derive(Clone, Debug)]
pub(crate) enum Block {
    Select(Box<Query>, Clauses),
    Values(Vec<Vec<Expr>>),
    Set {
        operator: SetOperator,
        is_all: bool,
        sides: [usize; 2],
        span: crate::Span,
    },
}

/// The operator that combines two queries' results: `UNION`, `INTERSECT` or `EXCEPT`.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum SetOperator {
    Union,
    Intersect,
    Except,
}

/// The parts of a bounded `SELECT` that [`Query`] does not store, such as `DISTINCT ON`, grouping
/// sets, `QUALIFY` and named windows.
#[derive(Clone, Debug, Default)]
pub(crate) struct Clauses {
    /// The origin and the column lists of each of [`Query::relations`].
    pub from: Vec<FromItem>,
    pub(crate) distinct_on: Vec<Expr>,
    /// The grouping sets, as indexes into [`Query::group_by`]. Empty for a plain `GROUP BY`.
    pub(crate) grouping_sets: Vec<Vec<usize>>,
    pub(crate) qualify: Option<Expr>,
    /// The definitions of `WINDOW name AS (…)`.
    pub windows: Vec<(Name, super::WindowSpec)>,
}

/// One relation in a `FROM` clause, with its column aliases and the `USING` columns of its join.
#[derive(Clone, Debug)]
pub(crate) struct FromItem {
    pub origin: Origin,
    /// Aliases for the relation's first columns.
    pub columns: Vec<Name>,
    /// The columns of `USING`. `NATURAL` has an empty list.
    pub(crate) using: Option<Vec<Name>>,
}

/// The source of the rows of a relation in `FROM`: one of the query's inputs, a `WITH` query, a
/// subquery or a function.
#[derive(Clone, Debug)]
pub(crate) enum Origin {
    Input(usize),
    Named(usize),
    Block { block: usize, is_lateral: bool },
    Function { call: Expr, has_ordinality: bool },
}

/// A query of a `WITH` clause (a common table expression).
#[derive(Clone, Debug)]
pub(crate) struct NamedQuery {
    pub name: Name,
    pub columns: Vec<Name>,
    pub block: usize,
    pub uses: usize,
}

impl Select {
    /// Parses a one-off `SELECT`, which ends rather than streaming for ever. The flag is true if
    /// `EXPLAIN` precedes it. Returns `None` for any other statement.
    pub fn parse(
        text: &str,
        types: &CustomTypes,
        dialect: Dialect,
    ) -> Result<Option<(Select, bool)>> {
        super::parser::parse_select(text, types, dialect)
    }

    /// Returns the dialect in which the query was parsed.
    pub fn dialect(&self) -> Dialect {
        self.dialect
    }

    /// Returns the topics, streams and tables that the query reads, once per mention.
    pub fn relations(&self) -> &[Relation] {
        &self.inputs
    }

    /// Returns all `SELECT`s of the query, the outermost last.
    pub fn queries(&self) -> impl Iterator<Item = &Query> {
        self.blocks.iter().filter_map(|block| {
            if let Block::Select(query, _) = block {
                Some(&**query)
            } else {
                None
            }
        })
    }

    /// Returns the query if it is one simple `SELECT`, which can be printed back as SQL. Returns
    /// `None` if it has features such as subqueries, grouping sets or `DISTINCT ON`.
    pub fn as_query(&self) -> Option<&Query> {
        let [Block::Select(query, clauses)] = &self.blocks[..] else {
            return None;
        };
        let is_input = |item: &FromItem| {
            matches!(item.origin, Origin::Input(_))
                && item.columns.is_empty()
                && item.using.is_none()
        };
        let is_plain = clauses.from.iter().all(is_input)
            && clauses.grouping_sets.is_empty()
            && clauses.distinct_on.is_empty();
        (is_plain && !self.has(Expr::is_extension)).then_some(query)
    }

    /// Checks whether any expression, at any depth, satisfies `is_wanted`.
    pub fn has(&self, is_wanted: impl Fn(&Expr) -> bool) -> bool {
        self.clone()
            .expressions_mut()
            .into_iter()
            .any(|expr| expr.walk().any(&is_wanted))
    }

    /// Tells whether the query refers to a column or field named `wanted`, ignoring case.
    pub fn names(&self, wanted: &str) -> bool {
        self.has(|expr| expr.is_named(wanted))
    }

    /// Tells whether the query must read the topic's records, because it uses a column such as
    /// `ROWOFFSET` that a table's state stores do not keep.
    pub(crate) fn needs_records(&self) -> bool {
        self.has(|expr| {
            super::query::RECORD_COLUMNS
                .iter()
                .any(|name| expr.is_named(name))
        })
    }

    /// Returns the outermost expressions of every `SELECT` and `VALUES` block in the query, for
    /// modification.
    pub fn expressions_mut(&mut self) -> Vec<&mut Expr> {
        let mut all = Vec::new();
        for block in &mut self.blocks {
            match block {
                Block::Select(
                    query,
                    Clauses {
                        from,
                        distinct_on,
                        qualify,
                        windows,
                        ..
                    },
                ) => {
                    all.extend(query.expressions_mut().chain(distinct_on).chain(qualify));
                    all.extend(
                        windows
                            .iter_mut()
                            .flat_map(|(_, window)| window.operands_mut()),
                    );
                    for item in from {
                        if let Origin::Function { call, .. } = &mut item.origin {
                            all.push(call);
                        }
                    }
                }
                Block::Values(rows) => all.extend(rows.iter_mut().flatten()),
                Block::Set { .. } => {}
            }
        }
        all
    }
}

impl From<&Query> for Select {
    fn from(query: &Query) -> Self {
        let inputs: Vec<_> = query.relations().cloned().collect();
        let from = (0..inputs.len())
            .map(|input| Origin::Input(input).into())
            .collect();
        let block = Block::Select(
            Box::new(query.clone()),
            Clauses {
                from,
                ..Clauses::default()
            },
        );
        Self {
            blocks: vec![block],
            inputs,
            ..Self::default()
        }
    }
}

impl From<Origin> for FromItem {
    fn from(origin: Origin) -> Self {
        Self {
            origin,
            columns: Vec::new(),
            using: None,
        }
    }
}

impl Dialect {
    /// Returns the PostgreSQL OID of a type. In ksqlDB's dialect an array is reported as `json`.
    pub fn type_id(self, ty: &Type) -> u32 {
        postgres::type_id(if self == Self::Ksql && !ty.is_primitive() {
            const { &Type::Struct(Vec::new()) }
        } else {
            ty
        })
    }
}

impl std::str::FromStr for Dialect {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        match &*text.to_lowercase() {
            "ksql" => Ok(Self::Ksql),
            "postgres" => Ok(Self::Postgres),
            _ => Err("the dialect is ksql or postgres"),
        }
    }
}
