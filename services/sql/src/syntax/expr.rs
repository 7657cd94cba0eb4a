//! The tree of an expression.

use bigdecimal::BigDecimal;

use super::{FilteredCall, SubqueryUsage, WindowSpec};
use crate::{Result, Span, Type};

/// An identifier. Its text is in upper case unless it was quoted.
#[derive(Clone, Debug, PartialEq)]
pub struct Name {
    pub text: String,
    pub span: Span,
}

impl Name {
    /// Creates a name with no source location.
    pub fn new(text: impl Into<String>) -> Name {
        Name {
            text: text.into(),
            span: Span::default(),
        }
    }
}

/// A SQL expression's syntax tree, at most [`MAX_DEPTH`](super::MAX_DEPTH) levels deep. Parentheses
/// have no node of their own.
#[derive(Clone, Debug, PartialEq)]
pub struct Expr {
    pub kind: ExprKind,
    pub span: Span,
}

/// The form of a parsed SQL expression, such as a literal, comparison or function call, with its
/// operands.
#[derive(Clone, Debug, PartialEq)]
pub enum ExprKind {
    Literal(Literal),
    /// `$1` of PostgreSQL's protocol, counted from 1.
    Parameter(usize),
    Column {
        source: Option<Name>,
        name: Name,
    },
    /// A parameter of an enclosing lambda.
    Variable(Name),
    /// `base->name`
    Field {
        base: Box<Expr>,
        name: Name,
    },
    /// `base[index]`
    Subscript {
        base: Box<Expr>,
        index: Box<Expr>,
    },
    Negate(Box<Expr>),
    Arithmetic {
        operator: Arithmetic,
        left: Box<Expr>,
        right: Box<Expr>,
    },
    Compare {
        operator: Comparison,
        left: Box<Expr>,
        right: Box<Expr>,
    },
    /// `a || b || c`
    Concat(Vec<Expr>),
    /// Two or more operands, so that a long chain is not deep.
    And(Vec<Expr>),
    Or(Vec<Expr>),
    /// Also `NOT BETWEEN`, `NOT IN`, `NOT LIKE` and `IS NOT NULL`.
    Not(Box<Expr>),
    IsNull(Box<Expr>),
    Between {
        value: Box<Expr>,
        low: Box<Expr>,
        high: Box<Expr>,
    },
    In {
        value: Box<Expr>,
        list: Vec<Expr>,
    },
    Like {
        value: Box<Expr>,
        pattern: Box<Expr>,
        escape: Option<char>,
    },
    Case {
        operand: Option<Box<Expr>>,
        branches: Vec<(Expr, Expr)>,
        otherwise: Option<Box<Expr>>,
    },
    Cast {
        value: Box<Expr>,
        to: Type,
    },
    Array(Vec<Expr>),
    Map(Vec<(Expr, Expr)>),
    Struct(Vec<(Name, Expr)>),
    /// A function call. `COUNT(*)` has no arguments.
    Call {
        name: Name,
        arguments: Vec<Expr>,
        distinct: bool,
    },
    /// `(x, y) => body`. Valid only as an argument of a call.
    Lambda {
        parameters: Vec<Name>,
        body: Box<Expr>,
    },
    /// A time unit such as `DAYS`. Valid only as an argument of a call.
    Unit(TimeUnit),
    /// `(a, b)`
    Row(Vec<Expr>),
    TryCast {
        value: Box<Expr>,
        to: Type,
    },
    /// `value > ANY (array)`, or `ALL`.
    Quantified {
        value: Box<Expr>,
        operator: Comparison,
        is_all: bool,
        array: Box<Expr>,
    },
    /// A call of an aggregate with `ORDER BY` or `FILTER`.
    Aggregate(Box<FilteredCall>),
    /// A call with `OVER`.
    Over(Box<FilteredCall>, Box<WindowSpec>),
    /// A subquery as it was parsed.
    Subquery {
        usage: SubqueryUsage,
        /// The index of its block in the statement.
        block: usize,
        /// The values that `IN` looks for.
        sought: Vec<Expr>,
    },
    /// A subquery that has been planned.
    Planned {
        /// Its index in the scope.
        id: usize,
        /// The values that it reads from enclosing queries, then those that `IN` looks for.
        arguments: Vec<Expr>,
    },
    /// A value of an enclosing query.
    Outer {
        /// Its slot in the context.
        slot: usize,
        ty: Type,
        /// Its implied time type.
        times: Option<Type>,
    },
}

/// A constant written in SQL text: NULL, a boolean, a number or a string.
#[derive(Clone, Debug, PartialEq)]
pub enum Literal {
    Null,
    Boolean(bool),
    /// An INTEGER if it fits one, else a BIGINT.
    Integer(i64),
    /// `1.50`
    Decimal(BigDecimal),
    /// `1.5E0`
    Double(f64),
    String(String),
}

/// A binary arithmetic operator: `+`, `-`, `*`, `/` or `%`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Arithmetic {
    Add,
    Subtract,
    Multiply,
    Divide,
    Modulus,
}

/// A SQL comparison operator, such as `=`, `<` or `IS DISTINCT FROM`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Comparison {
    Equal,
    NotEqual,
    Less,
    LessOrEqual,
    Greater,
    GreaterOrEqual,
    Distinct,
    NotDistinct,
}

impl Comparison {
    /// Returns the equivalent operator for swapped operands, such as `>` for `<`.
    pub(crate) fn flipped(self) -> Comparison {
        match self {
            Comparison::Less => Comparison::Greater,
            Comparison::LessOrEqual => Comparison::GreaterOrEqual,
            Comparison::Greater => Comparison::Less,
            Comparison::GreaterOrEqual => Comparison::LessOrEqual,
            symmetric => symmetric,
        }
    }
}

/// The unit of a duration in SQL text, from `MILLISECONDS` to `DAYS`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TimeUnit {
    Milliseconds,
    Seconds,
    Minutes,
    Hours,
    Days,
}

impl TimeUnit {
    /// Returns the length of the unit in milliseconds.
    pub fn ms(self) -> i64 {
        match self {
            TimeUnit::Milliseconds => 1,
            TimeUnit::Seconds => 1_000,
            TimeUnit::Minutes => 60_000,
            TimeUnit::Hours => 3_600_000,
            TimeUnit::Days => 86_400_000,
        }
    }
}

/// Lists the operands of a node, as shared or as mutable references.
macro_rules! operands {
    ($kind:expr, $iter:ident, $operands:ident, $($mutable:tt)?) => {
        match $kind {
            ExprKind::Literal(_)
            | ExprKind::Parameter(_)
            | ExprKind::Column { .. }
            | ExprKind::Variable(_)
            | ExprKind::Outer { .. }
            | ExprKind::Unit(_) => Vec::new(),
            ExprKind::Field { base: only, .. }
            | ExprKind::Negate(only)
            | ExprKind::Not(only)
            | ExprKind::IsNull(only)
            | ExprKind::Cast { value: only, .. }
            | ExprKind::TryCast { value: only, .. }
            | ExprKind::Lambda { body: only, .. } => vec![only],
            ExprKind::Subscript { base: left, index: right }
            | ExprKind::Arithmetic { left, right, .. }
            | ExprKind::Compare { left, right, .. }
            | ExprKind::Quantified { value: left, array: right, .. }
            | ExprKind::Like { value: left, pattern: right, .. } => vec![left, right],
            ExprKind::And(all)
            | ExprKind::Or(all)
            | ExprKind::Concat(all)
            | ExprKind::Array(all)
            | ExprKind::Row(all)
            | ExprKind::Subquery { sought: all, .. }
            | ExprKind::Planned { arguments: all, .. }
            | ExprKind::Call { arguments: all, .. } => all.$iter().collect(),
            ExprKind::Aggregate(call) => call.$operands().collect(),
            ExprKind::Over(call, window) => call.$operands().chain(window.$operands()).collect(),
            ExprKind::Between { value, low, high } => vec![value, low, high],
            ExprKind::In { value, list } => [&$($mutable)? **value].into_iter().chain(list).collect(),
            ExprKind::Case { operand, branches, otherwise } => (operand.$iter().map(|e| &$($mutable)? **e))
                .chain(branches.$iter().flat_map(|(when, then)| [when, then]))
                .chain(otherwise.$iter().map(|e| &$($mutable)? **e))
                .collect(),
            ExprKind::Map(entries) => entries.$iter().flat_map(|(key, value)| [key, value]).collect(),
            ExprKind::Struct(fields) => fields.$iter().map(|(_, value)| value).collect(),
        }
    };
}

impl Expr {
    /// Creates an expression with no source location.
    pub fn new(kind: ExprKind) -> Expr {
        Expr {
            kind,
            span: Span::default(),
        }
    }

    /// Creates a reference to a column.
    pub fn column(source: Option<&str>, name: &str) -> Expr {
        Expr::new(ExprKind::Column {
            source: source.map(Name::new),
            name: Name::new(name),
        })
    }

    /// Builds the expression that calls the SQL function `name` with `arguments`.
    pub(crate) fn call(name: &str, arguments: Vec<Expr>) -> Expr {
        Expr::new(ExprKind::Call {
            name: Name::new(name),
            arguments,
            distinct: false,
        })
    }

    /// Builds a string literal.
    pub(crate) fn text(text: &str) -> Expr {
        Expr::new(ExprKind::Literal(Literal::String(text.to_owned())))
    }

    /// Builds a boolean literal.
    pub(crate) fn boolean(flag: bool) -> Expr {
        Expr::new(ExprKind::Literal(Literal::Boolean(flag)))
    }

    /// Builds an integer literal.
    pub(crate) fn number(number: usize) -> Expr {
        Expr::new(ExprKind::Literal(Literal::Integer(number as i64)))
    }

    /// Wraps this expression in a `CAST` to the type `to`.
    pub(crate) fn cast(self, to: Type) -> Expr {
        Expr {
            span: self.span,
            kind: ExprKind::Cast {
                value: Box::new(self),
                to,
            },
        }
    }

    /// Builds the comparison of this expression with `right`.
    pub(crate) fn comparison(self, operator: Comparison, right: Expr) -> Expr {
        Expr {
            span: self.span,
            kind: ExprKind::Compare {
                operator,
                left: Box::new(self),
                right: Box::new(right),
            },
        }
    }

    /// Returns the function's name and arguments if this is a call.
    pub(crate) fn as_call(&self) -> Option<(&str, &[Expr])> {
        if let ExprKind::Call {
            name, arguments, ..
        } = &self.kind
        {
            Some((&name.text, arguments))
        } else {
            None
        }
    }

    /// Returns whether this is a column or field with the given name, ignoring ASCII case.
    pub(crate) fn is_named(&self, wanted: &str) -> bool {
        matches!(&self.kind, ExprKind::Column { name, .. } | ExprKind::Field { name, .. } if name.text.eq_ignore_ascii_case(wanted))
    }

    /// Checks whether the expression calls a random function, such as `RANDOM` or `UUID`.
    pub(crate) fn is_random(&self) -> bool {
        self.walk().any(|expr| {
            matches!(
                expr.as_call(),
                Some(("RANDOM" | "UUID" | "GEN_RANDOM_UUID", _))
            )
        })
    }

    /// Returns the direct operands, from left to right.
    pub fn operands(&self) -> Vec<&Expr> {
        operands!(&self.kind, iter, operands,)
    }

    /// Returns the direct operands mutably, from left to right.
    pub fn operands_mut(&mut self) -> Vec<&mut Expr> {
        operands!(&mut self.kind, iter_mut, operands_mut, mut)
    }

    /// Iterates over this expression and its descendants, parents first and from left to right.
    pub fn walk(&self) -> impl Iterator<Item = &Expr> {
        let mut pending = vec![self];
        std::iter::from_fn(move || {
            let next = pending.pop()?;
            pending.extend(next.operands().into_iter().rev());
            Some(next)
        })
    }

    /// Fails if the expression is nested deeper than the parser's limit. An expression built by
    /// combining parsed expressions can exceed that limit.
    pub(crate) fn check_depth(&self) -> Result<()> {
        let mut levels = std::iter::successors(Some(vec![self]), |level| {
            Some(level.iter().flat_map(|expr| expr.operands()).collect())
                .filter(|below: &Vec<_>| !below.is_empty())
        });
        levels
            .nth(super::MAX_DEPTH)
            .map_or(Ok(()), |_| Err(super::parser::too_deep(self.span)))
    }

    /// Splits the expression at its ANDs. Any other expression is returned as a list of one.
    pub(crate) fn conjuncts(&self) -> Vec<&Expr> {
        match &self.kind {
            ExprKind::And(all) => all.iter().flat_map(Expr::conjuncts).collect(),
            _ => vec![self],
        }
    }
}
