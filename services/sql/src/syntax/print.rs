//! Expressions and queries as SQL, with no more quotes and parentheses than they need.

mod statement;

use std::borrow::Cow;
use std::fmt::{self, Display, Formatter};

use super::lexer::{is_reserved, is_word_letter};
use super::{
    Arithmetic, Comparison, Emit, Expr, ExprKind, Join, JoinKind, Literal, Name, Order, Query,
    Relation, SelectItem, TimeUnit, Window, WindowKind,
};

/// The precedence levels of SQL operators, from the lowest (`OR`) to the highest.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Precedence {
    Or,
    And,
    Not,
    Predicate,
    Concat,
    Sum,
    Product,
    Power,
    Sign,
    Postfix,
}

/// Formats a name as an identifier, in backticks unless it parses the same without them.
pub fn quoted(name: &str) -> Cow<'_, str> {
    let is_plain = name.starts_with(|first: char| first.is_alphabetic() || first == '_')
        && name.chars().all(is_word_letter)
        && name.to_uppercase() == name
        && !is_reserved(name);
    if is_plain {
        name.into()
    } else {
        format!("`{}`", name.replace('`', "``")).into()
    }
}

/// Formats a string as an SQL literal.
pub fn quoted_text(text: &str) -> String {
    format!("'{}'", text.replace('\'', "''"))
}

/// Formats `items` with `separator` between them.
fn separated<'a, T>(
    items: &'a [T],
    separator: &'a str,
    item: impl Fn(&T, &mut Formatter<'_>) -> fmt::Result + 'a,
) -> impl Display + 'a {
    fmt::from_fn(move |f| {
        items.iter().enumerate().try_for_each(|(index, each)| {
            f.write_str(if index > 0 { separator } else { "" })?;
            item(each, f)
        })
    })
}

/// Formats `items` with commas between them.
fn list<T: Display>(items: &[T]) -> impl Display + '_ {
    separated(items, ", ", T::fmt)
}

/// Formats `words` followed by `value`, or nothing if `value` is `None`.
fn optional<T: Display>(words: &str, value: Option<T>) -> impl Display {
    fmt::from_fn(move |f| {
        value
            .as_ref()
            .map_or(Ok(()), |value| write!(f, "{words}{value}"))
    })
}

/// Returns `words` if the condition holds, and otherwise an empty string.
fn text_if(condition: bool, words: &str) -> &str {
    if condition { words } else { "" }
}

/// Formats a duration in the largest unit that divides it exactly.
fn duration(ms: i64) -> String {
    let units = [
        TimeUnit::Days,
        TimeUnit::Hours,
        TimeUnit::Minutes,
        TimeUnit::Seconds,
    ];
    let unit = units
        .into_iter()
        .find(|unit| ms != 0 && ms % unit.ms() == 0)
        .unwrap_or(TimeUnit::Milliseconds);
    format!("{} {unit}", ms / unit.ms())
}

impl Display for Name {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        f.write_str(&quoted(&self.text))
    }
}

impl Display for TimeUnit {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        f.write_str(&format!("{self:?}").to_uppercase())
    }
}

impl Display for Literal {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self {
            Literal::Null => f.write_str("NULL"),
            Literal::Boolean(value) => f.write_str(if *value { "TRUE" } else { "FALSE" }),
            Literal::Integer(value) => write!(f, "{value}"),
            Literal::Decimal(value) => {
                write!(
                    f,
                    "{}{}",
                    value.to_plain_string(),
                    text_if(value.fractional_digit_count() <= 0, ".")
                )
            }
            Literal::Double(value) => write!(f, "{value:E}"),
            Literal::String(value) => f.write_str(&quoted_text(value)),
        }
    }
}

impl Display for Arithmetic {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Arithmetic::Add => "+",
            Arithmetic::Subtract => "-",
            Arithmetic::Multiply => "*",
            Arithmetic::Divide => "/",
            Arithmetic::Modulus => "%",
        })
    }
}

impl Display for Comparison {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Comparison::Equal => "=",
            Comparison::NotEqual => "<>",
            Comparison::Less => "<",
            Comparison::LessOrEqual => "<=",
            Comparison::Greater => ">",
            Comparison::GreaterOrEqual => ">=",
            Comparison::Distinct => "IS DISTINCT FROM",
            Comparison::NotDistinct => "IS NOT DISTINCT FROM",
        })
    }
}

impl Expr {
    /// Returns how tightly the expression's outermost operator binds, which decides where printed
    /// SQL needs parentheses.
    fn precedence(&self) -> Precedence {
        match &self.kind {
            ExprKind::Or(_) => Precedence::Or,
            ExprKind::And(_) => Precedence::And,
            ExprKind::Not(_) => Precedence::Not,
            ExprKind::Concat(_) => Precedence::Concat,
            ExprKind::Compare { .. }
            | ExprKind::IsNull(_)
            | ExprKind::Between { .. }
            | ExprKind::In { .. }
            | ExprKind::Like { .. } => Precedence::Predicate,
            ExprKind::Arithmetic {
                operator: Arithmetic::Add | Arithmetic::Subtract,
                ..
            } => Precedence::Sum,
            ExprKind::Arithmetic { .. } => Precedence::Product,
            // A sign before a number would become a part of the literal.
            ExprKind::Negate(_)
            | ExprKind::Literal(Literal::Integer(_) | Literal::Decimal(_) | Literal::Double(_)) => {
                Precedence::Sign
            }
            _ => Precedence::Postfix,
        }
    }

    /// Formats the expression, in parentheses if its operator's precedence is below `lowest`.
    fn within(&self, lowest: Precedence) -> impl Display {
        fmt::from_fn(move |f| {
            if self.precedence() < lowest {
                write!(f, "({self})")
            } else {
                self.fmt(f)
            }
        })
    }

    /// Formats the expression as an SQL operand. It gets parentheses if it binds less tightly than
    /// `||`, as a comparison or `AND` does.
    fn value(&self) -> impl Display {
        self.within(Precedence::Concat)
    }

    /// Writes an `IS NULL`, `BETWEEN`, `IN` or `LIKE` expression as SQL. `not` is `"NOT "` for the
    /// negated form, and otherwise empty. Returns `None` for any other kind of expression.
    fn fmt_predicate(&self, not: &str, f: &mut Formatter<'_>) -> Option<fmt::Result> {
        Some(match &self.kind {
            ExprKind::IsNull(value) => write!(f, "{} IS {not}NULL", value.value()),
            ExprKind::Between { value, low, high } => {
                write!(
                    f,
                    "{} {not}BETWEEN {} AND {}",
                    value.value(),
                    low.value(),
                    high.value()
                )
            }
            ExprKind::In { value, list: all } => {
                write!(f, "{} {not}IN ({})", value.value(), list(all))
            }
            ExprKind::Like {
                value,
                pattern,
                escape,
            } => {
                let escape = optional(
                    " ESCAPE ",
                    escape.map(|escape| quoted_text(&escape.to_string())),
                );
                write!(f, "{} {not}LIKE {}{escape}", value.value(), pattern.value())
            }
            _ => return None,
        })
    }

    /// Writes the SQL text of a `CASE`, cast, function call, lambda, or `ARRAY`, `MAP` or `STRUCT`
    /// constructor. Other expressions are delegated to `fmt_predicate`.
    fn fmt_compound(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match &self.kind {
            ExprKind::Case {
                operand,
                branches,
                otherwise,
            } => write!(
                f,
                "CASE{} {}{} END",
                optional(" ", operand.as_ref().map(|operand| operand.value())),
                separated(branches, " ", |(when, then), f| write!(
                    f,
                    "WHEN {when} THEN {then}"
                )),
                optional(" ELSE ", otherwise.as_ref())
            ),
            ExprKind::Cast { value, to } => write!(f, "CAST({value} AS {to:#})"),
            ExprKind::Array(elements) => write!(f, "ARRAY[{}]", list(elements)),
            ExprKind::Map(all) => {
                write!(
                    f,
                    "MAP({})",
                    separated(all, ", ", |(k, v), f| write!(f, "{k} := {v}"))
                )
            }
            ExprKind::Struct(all) => {
                write!(
                    f,
                    "STRUCT({})",
                    separated(all, ", ", |(name, value), f| write!(f, "{name} := {value}"))
                )
            }
            // The extensions of bounded queries are printed only in messages.
            ExprKind::Row(_)
            | ExprKind::TryCast { .. }
            | ExprKind::Quantified { .. }
            | ExprKind::Aggregate(_)
            | ExprKind::Over(..)
            | ExprKind::Subquery { .. }
            | ExprKind::Planned { .. }
            | ExprKind::Outer { .. } => f.write_str("(…)"),
            ExprKind::Call {
                name, arguments, ..
            } if arguments.is_empty() && name.text == "COUNT" => f.write_str("COUNT(*)"),
            ExprKind::Call {
                name,
                arguments,
                distinct,
            } => {
                // Without quotes these two would begin a constructor.
                let quote = text_if(name.text == "MAP" || name.text == "STRUCT", "`");
                write!(
                    f,
                    "{quote}{name}{quote}({}{})",
                    text_if(*distinct, "DISTINCT "),
                    list(arguments)
                )
            }
            ExprKind::Lambda { parameters, body } => write!(f, "({}) => {body}", list(parameters)),
            _ => self.fmt_predicate("", f).unwrap_or(Ok(())),
        }
    }
}

impl Display for Expr {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match &self.kind {
            ExprKind::Literal(literal) => literal.fmt(f),
            ExprKind::Parameter(number) => write!(f, "${number}"),
            ExprKind::Column {
                source: Some(source),
                name,
            } => write!(f, "{source}.{name}"),
            ExprKind::Column { name, .. } | ExprKind::Variable(name) => name.fmt(f),
            ExprKind::Unit(unit) => unit.fmt(f),
            ExprKind::Field { base, name } => {
                write!(f, "{}->{name}", base.within(Precedence::Postfix))
            }
            ExprKind::Subscript { base, index } => {
                let is_array = matches!(&base.kind, ExprKind::Column { source: None, name } | ExprKind::Variable(name) if name.text == "ARRAY");
                let quote = text_if(is_array, "`");
                write!(
                    f,
                    "{quote}{}{quote}[{}]",
                    base.within(Precedence::Postfix),
                    index.value()
                )
            }
            ExprKind::Negate(value) => write!(f, "-{}", value.within(Precedence::Postfix)),
            ExprKind::Arithmetic {
                operator,
                left,
                right,
            } => {
                let own = self.precedence();
                let tighter = if own == Precedence::Sum {
                    Precedence::Product
                } else {
                    Precedence::Sign
                };
                write!(
                    f,
                    "{} {operator} {}",
                    left.within(own),
                    right.within(tighter)
                )
            }
            ExprKind::Compare {
                operator,
                left,
                right,
            } => {
                write!(f, "{} {operator} {}", left.value(), right.value())
            }
            ExprKind::Concat(all) => {
                separated(all, " || ", |each, f| each.within(Precedence::Sum).fmt(f)).fmt(f)
            }
            ExprKind::And(all) => {
                separated(all, " AND ", |each, f| each.within(Precedence::Not).fmt(f)).fmt(f)
            }
            ExprKind::Or(all) => {
                separated(all, " OR ", |each, f| each.within(Precedence::And).fmt(f)).fmt(f)
            }
            ExprKind::Not(value) => value
                .fmt_predicate("NOT ", f)
                .unwrap_or_else(|| write!(f, "NOT {}", value.within(Precedence::Not))),
            _ => self.fmt_compound(f),
        }
    }
}

impl Display for Query {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        fn clause<'a, T: Display>(words: &'a str, items: &'a [T]) -> impl Display + 'a {
            optional(words, (!items.is_empty()).then(|| list(items)))
        }

        write!(
            f,
            "SELECT {}{}",
            text_if(self.distinct, "DISTINCT "),
            list(&self.select)
        )?;
        write!(
            f,
            "{}{}",
            optional(" FROM ", self.from.as_ref()),
            separated(&self.joins, "", Join::fmt)
        )?;

        write!(
            f,
            "{}{}",
            optional(" WINDOW ", self.window),
            optional(" WHERE ", self.filter.as_ref())
        )?;
        write!(
            f,
            "{}{}",
            clause(" GROUP BY ", &self.group_by),
            clause(" PARTITION BY ", &self.partition_by)
        )?;

        let emit = self.emit.map(|emit| {
            if emit == Emit::Final {
                "FINAL"
            } else {
                "CHANGES"
            }
        });
        write!(
            f,
            "{}{}",
            optional(" HAVING ", self.having.as_ref()),
            optional(" EMIT ", emit)
        )?;

        write!(f, "{}", clause(" ORDER BY ", &self.order_by))?;
        write!(
            f,
            "{}{}",
            optional(" LIMIT ", self.limit.as_ref()),
            optional(" OFFSET ", self.offset.as_ref())
        )
    }
}

impl Display for SelectItem {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self {
            SelectItem::Single { expr, alias } => {
                write!(f, "{expr}{}", optional(" AS ", alias.as_ref()))
            }
            SelectItem::All {
                source: Some(source),
                ..
            } => write!(f, "{source}.*"),
            SelectItem::All { source: None, .. } => f.write_str("*"),
            SelectItem::Fields(base) => write!(f, "{}->*", base.within(Precedence::Postfix)),
        }
    }
}

impl Display for Relation {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        self.schema
            .iter()
            .try_for_each(|schema| write!(f, "{schema}."))?;
        write!(f, "{}{}", self.name, optional(" AS ", self.alias.as_ref()))
    }
}

impl Display for Join {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let kind = match self.kind {
            JoinKind::Inner => "INNER",
            JoinKind::Left => "LEFT OUTER",
            JoinKind::Right => "RIGHT OUTER",
            JoinKind::Full => "FULL OUTER",
        };
        write!(f, " {kind} JOIN {}", self.relation)?;

        if let Some(within) = self.within {
            if within.before_ms == within.after_ms {
                write!(f, " WITHIN {}", duration(within.before_ms))?;
            } else {
                write!(
                    f,
                    " WITHIN ({}, {})",
                    duration(within.before_ms),
                    duration(within.after_ms)
                )?;
            }
            optional(" GRACE PERIOD ", within.grace_ms.map(duration)).fmt(f)?;
        }
        write!(f, " ON {}", self.on)
    }
}

impl Display for Window {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self.kind {
            WindowKind::Tumbling { size_ms } => write!(f, "TUMBLING (SIZE {}", duration(size_ms))?,
            WindowKind::Hopping {
                size_ms,
                advance_ms,
            } => {
                write!(
                    f,
                    "HOPPING (SIZE {}, ADVANCE BY {}",
                    duration(size_ms),
                    duration(advance_ms)
                )?;
            }
            WindowKind::Session { gap_ms } => write!(f, "SESSION ({}", duration(gap_ms))?,
        }

        let retention = optional(", RETENTION ", self.retention_ms.map(duration));
        write!(
            f,
            "{retention}{})",
            optional(", GRACE PERIOD ", self.grace_ms.map(duration))
        )
    }
}

impl Display for Order {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{}{}{}",
            self.expr,
            text_if(self.descending, " DESC"),
            text_if(self.nulls_first, " NULLS FIRST")
        )
    }
}
