//! Comparisons and logic.
//!
//! In ksqlDB a comparison with NULL is FALSE, and NULL as an operand of AND, OR, NOT or LIKE is an
//! error. By the standard rules both are unknown, which is NULL.

use std::cmp::Ordering;

use indexmap::IndexSet;

use super::common_type::{parse_literal, unify};
use super::like::Like;
use super::times::{self, TimeCast};
use super::{Compiler, Context, EvaluationError, Frame, Node, Operation, fail};
use crate::error::state;
use crate::syntax::{Comparison, Expr, ExprKind, Literal};
use crate::values::{ParsedDateTime, SessionZone, parse_instant};
use crate::{Error, Label, Result, Type, Value, functions, values};

/// The columns of the type BIGINT that can be compared with the text of a timestamp.
const TIME_COLUMNS: [&str; 3] = ["ROWTIME", "WINDOWSTART", "WINDOWEND"];

/// A compiled boolean SQL expression, such as a comparison, `IN`, `LIKE` or `AND`.
#[derive(Debug)]
pub(crate) enum Predicate {
    /// Whether a value passes all tests. BETWEEN has two.
    Compare(Node, Vec<PartialComparison>),
    /// Whether a value passes any test. `IN` has this form for times, which have many spellings.
    AnyOf(Node, Vec<PartialComparison>),
    /// `IN`: the value, the constants of the list, and the rest of the list.
    In(Node, IndexSet<Value>, Vec<Node>),
    /// `LIKE`: the value, the pattern, the escape character, and the compiled pattern if constant.
    Like(Node, Node, Option<char>, Option<Like>),
    /// AND if the flag is false, OR if it is true. An operand equal to the flag decides the result.
    Logic(Vec<Node>, bool),
    Not(Node),
    IsNull(Node),
    /// `ANY` over the elements of an array, or `ALL` if the flag is true.
    Quantified(Node, PartialComparison, bool),
}

/// A compiled SQL comparison without its left operand, such as `> 5`.
#[derive(Debug)]
pub(crate) struct PartialComparison {
    operator: Comparison,
    right: Node,
    order: ComparisonMethod,
}

/// The method by which a comparison orders its two operands, chosen from their types.
#[derive(Debug)]
enum ComparisonMethod {
    Plain,
    Lengths,
    /// Compares a string that must be a time with this instant, in nanoseconds.
    Instant(i128),
    /// Compares values of one type that contains structs, which may have kept their original JSON.
    Objects,
    /// This node converts the left side, which it reads as its only column.
    Converted(Box<Node>),
    /// Compares strings, as instants if both are times. Holds the instant of a literal right side.
    Texts(Option<i128>),
    /// Compares the text of an instant with a string that may lack a zone, and is then in the
    /// session's.
    TextsInZone {
        is_left_local: bool,
    },
}

impl Compiler<'_> {
    /// Builds the boolean expression node that evaluates `predicate`.
    fn predicate(&self, predicate: Predicate) -> Result<Node> {
        Ok(Node::new(
            Operation::Predicate(Box::new(predicate)),
            Type::Boolean,
        ))
    }

    /// Compiles an expression that must be boolean, naming `clause` in the error if it is not.
    pub(super) fn condition(&mut self, expr: &Expr, clause: &str) -> Result<Node> {
        let node = self.node(expr)?;
        node.expect(&Type::Boolean);
        if node.ty == Some(Type::Boolean) || node.ty.is_none() {
            return Ok(node);
        }
        Err(Error::invalid(format!(
            "{clause} takes a BOOLEAN, but this is {}.",
            node.type_text()
        ))
        .at(expr.span))
    }

    /// Compiles an `AND` of the operands, or an `OR` if `is_or`.
    pub(super) fn logic(&mut self, operands: &[Expr], is_or: bool) -> Result<Node> {
        let mut nodes = Vec::new();
        for operand in operands {
            nodes.push(self.condition(operand, if is_or { "OR" } else { "AND" })?);
        }
        self.predicate(Predicate::Logic(nodes, is_or))
    }

    /// Compiles the SQL expression `NOT value`.
    pub(super) fn not(&mut self, value: &Expr) -> Result<Node> {
        self.condition(value, "NOT")
            .and_then(|node| self.predicate(Predicate::Not(node)))
    }

    /// Compiles `value IS NULL`.
    pub(super) fn is_null(&mut self, value: &Expr) -> Result<Node> {
        self.node(value)
            .and_then(|node| self.predicate(Predicate::IsNull(node)))
    }

    /// Compiles a comparison of two expressions. A literal takes the type of the other side.
    pub(super) fn compare(
        &mut self,
        operator: Comparison,
        left: &Expr,
        right: &Expr,
    ) -> Result<Node> {
        // A literal takes the type of the other side, which is simplest with the literal on the
        // right.
        if (matches!(left.kind, ExprKind::Literal(_))
            && !matches!(right.kind, ExprKind::Literal(_)))
            || is_time_column(right)
            || (timestamp_literal(left).is_some() && !right.is_constant())
        {
            return self.compile_comparisons(right, &[(operator.flipped(), left)]);
        }
        self.compile_comparisons(left, &[(operator, right)])
    }

    /// Compiles `value BETWEEN low AND high`, which includes both bounds.
    pub(super) fn between(&mut self, value: &Expr, low: &Expr, high: &Expr) -> Result<Node> {
        self.compile_comparisons(
            value,
            &[
                (Comparison::GreaterOrEqual, low),
                (Comparison::LessOrEqual, high),
            ],
        )
    }

    /// Compiles a predicate that compares `left` with each expression in `rights`, and holds if all
    /// comparisons do, as in `x >= a AND x <= b`.
    fn compile_comparisons(&mut self, left: &Expr, rights: &[(Comparison, &Expr)]) -> Result<Node> {
        let subject = self.node(left)?;
        let mut tests = Vec::new();
        for (operator, right) in rights {
            tests.push(self.compile_comparison(left, &subject, *operator, right)?);
        }
        self.predicate(Predicate::Compare(subject, tests))
    }

    /// Compiles a comparison as a test to apply to its left operand, such as the `> 5` of `x > 5`.
    /// `subject` is the compiled form of `left`.
    pub(super) fn compile_comparison(
        &mut self,
        left: &Expr,
        subject: &Node,
        operator: Comparison,
        right: &Expr,
    ) -> Result<PartialComparison> {
        let has_timestamps = subject
            .implied_time_type()
            .is_some_and(|times| *times != Type::Date);
        // A timestamp has only milliseconds, while both texts may have more digits.
        if let Some((text, written, ty)) = timestamp_literal(right)
            && has_timestamps
        {
            let zone = if subject.is_instant() || ty.is(Label::Zoned) {
                self.zone()
            } else {
                SessionZone::UTC
            };
            let right = Node::new(Operation::Constant(text.into()), Type::String);
            return Ok(PartialComparison {
                operator,
                right,
                order: ComparisonMethod::Instant(written.instant_ns(zone)),
            });
        }

        let node = self.right_operand(left, subject, right)?;
        let literal = if subject.ty == Some(Type::String) {
            node.as_text()
        } else {
            None
        };
        let instant =
            literal.map(|text| self.instant_of_literal(subject, text, operator.is_equality()));

        match instant.transpose().map_err(|error| error.at(right.span))? {
            Some(None) => Ok(PartialComparison {
                operator,
                right: node,
                order: ComparisonMethod::Plain,
            }),
            Some(instant) => Ok(PartialComparison {
                operator,
                right: node,
                order: ComparisonMethod::Texts(instant),
            }),
            None => PartialComparison::new(subject, operator, node),
        }
    }

    /// Compiles the right side of a comparison, converting a literal to the left side's type.
    /// `subject` is the compiled form of `left`.
    pub(super) fn right_operand(
        &mut self,
        left: &Expr,
        subject: &Node,
        right: &Expr,
    ) -> Result<Node> {
        let node = self.node(right)?;
        let is_time_column = is_time_column(left) || subject.is_epoch_ms();
        let node = match (&subject.ty, node.as_text()) {
            (Some(Type::BigInt), Some(text)) if is_time_column => self.epoch_ms(text),
            (Some(Type::BigInt), _)
                if is_time_column
                    && (node.ty.as_ref().is_some_and(Type::is_time)
                        || node.implied_time_type().is_some()) =>
            {
                let instant = node.converted(&Label::Zoned.ty())?;
                functions::call_with(self, "UNIX_TIMESTAMP", vec![instant])
            }
            (Some(ty @ (Type::Array(_) | Type::Boolean | Type::Bytes | Type::Date)), Some(_))
                if self.is_postgres() =>
            {
                self.cast_node(node, ty)
            }
            (Some(ty), Some(text)) if *ty != Type::String => {
                let times = subject.times.as_deref();
                let cast = TimeCast {
                    from: &Type::String,
                    to: ty,
                    times,
                    is_explicit: false,
                    zone: self.zone(),
                };
                match cast.apply(&text.into()) {
                    Some(time) if *ty.base() == Type::Timestamp => {
                        Ok(Node::new(Operation::Constant(time), ty.clone()))
                    }
                    _ => parse_literal(text, ty),
                }
            }
            (Some(ty), _) if ty.is_time() || subject.implied_time_type().is_some() => {
                Ok(node.into_instant())
            }
            _ => Ok(node),
        };
        node.map_err(|error| error.at(right.span))
    }

    /// Compiles a string literal to a `BIGINT` constant of epoch milliseconds. `text` is a
    /// timestamp such as `2020-05-26T23:59:58`, or the number itself.
    fn epoch_ms(&self, text: &str) -> Result<Node> {
        // Eight digits are a number here, not a date.
        let time = if text.len() == 8 && text.parse::<i64>().is_ok() {
            None
        } else {
            times::epoch_ms(text, self.zone())
        };
        let ms = time.or_else(|| text.parse().ok()).ok_or_else(|| {
            Error::invalid("Expected a time such as '2020-05-26T23:59:58.000+0200', or its start.")
        })?;
        Ok(Node::new(Operation::Constant(ms.into()), Type::BigInt))
    }

    /// Compiles `value IN (list)`.
    pub(super) fn in_list(&mut self, value: &Expr, list: &[Expr]) -> Result<Node> {
        let nodes = self.nodes([value].into_iter().chain(list))?;
        if has_times(&nodes[0], &nodes[1..]) {
            let test = |item| self.compile_comparison(value, &nodes[0], Comparison::Equal, item);
            let tests = list.iter().map(test).collect::<Result<_>>()?;
            return self.predicate(Predicate::AnyOf(
                nodes.into_iter().next().unwrap_or(Node::NULL),
                tests,
            ));
        }

        let (mut nodes, ty) = unify(nodes)?;
        // Equal values of these types need not have equal hashes.
        if let Some(ty) = ty.filter(|ty| *ty == Type::NUMERIC || ty.is(Label::Interval)) {
            let value = nodes.remove(0);
            return self.quantified_node(
                value,
                Comparison::Equal,
                false,
                Node::new(Operation::Array(nodes), Type::array(ty)),
            );
        }

        let mut constants = IndexSet::new();
        let mut others = Vec::new();
        for node in nodes.drain(1..) {
            match node.operation {
                Operation::Constant(value) => {
                    constants.insert(value);
                }
                _ => others.push(node),
            }
        }
        self.predicate(Predicate::In(nodes.remove(0), constants, others))
    }

    /// Compiles a comparison with `ANY` or `ALL` of an array.
    pub(super) fn quantified(
        &mut self,
        value: &Expr,
        operator: Comparison,
        is_all: bool,
        array: &Expr,
    ) -> Result<Node> {
        let value = self.node(value)?;
        let mut array = self.node(array)?;
        value
            .implied_time_type()
            .inspect(|times| array.expect(&Type::array((*times).clone())));

        if array.ty.as_ref().is_none_or(|ty| *ty == Type::String) {
            array = self.cast_node(
                array,
                &Type::array(value.ty.clone().unwrap_or(Type::String)),
            )?;
        }
        self.quantified_node(value, operator, is_all, array)
    }

    /// Builds a comparison with an array's elements, such as `value > ANY (array)`. It uses `ALL`
    /// instead of `ANY` if `is_all`.
    fn quantified_node(
        &self,
        value: Node,
        operator: Comparison,
        is_all: bool,
        array: Node,
    ) -> Result<Node> {
        let Some(Type::Array(ty)) = &array.ty else {
            return Err(Error::invalid(format!(
                "ANY and ALL take an ARRAY or a subquery, but this is {}.",
                array.type_text()
            )));
        };
        let times = array
            .element_time_type()
            .filter(|times| times.is_time())
            .cloned()
            .map(Box::new);
        let element = Node {
            ty: Some((**ty).clone()),
            times,
            ..Node::NULL
        };
        let test = PartialComparison::new(&element, operator.flipped(), value)?;
        self.predicate(Predicate::Quantified(array, test, is_all))
    }

    /// Compiles `value LIKE pattern`, with an optional `ESCAPE` character. Fails unless both
    /// operands are strings or NULL.
    pub(super) fn like(
        &mut self,
        value: &Expr,
        pattern: &Expr,
        escape: Option<char>,
    ) -> Result<Node> {
        let mut text = |expr: &Expr| match self.node(expr)? {
            node if node.ty.as_ref().is_none_or(|ty| *ty == Type::String) => {
                node.converted(&Type::String)
            }
            node => Err(Error::invalid(format!(
                "LIKE takes a STRING, but this is {}.",
                node.type_text()
            ))
            .at(expr.span)),
        };
        let value = text(value)?;
        let pattern = text(pattern)?;
        let constant = pattern
            .as_text()
            .and_then(|text| Like::new(text, escape).ok());
        self.predicate(Predicate::Like(value, pattern, escape, constant))
    }
}

/// Matches a string literal that is cast to a timestamp, the form that a bound timestamp parameter
/// takes. Returns its text, its parsed time and the cast's target type.
fn timestamp_literal(expr: &Expr) -> Option<(&str, ParsedDateTime, &Type)> {
    let ExprKind::Cast { value, to } = &expr.kind else {
        return None;
    };
    let ExprKind::Literal(Literal::String(text)) = &value.kind else {
        return None;
    };
    let written = ParsedDateTime::parse(text)?;
    (to.is(Label::Zoned) || *to == Type::Timestamp && !written.has_zone())
        .then_some((&**text, written, to))
}

/// Parses a date-time string to nanoseconds since the Unix epoch. `zone` applies if the string has
/// no time zone of its own.
fn parse_instant_ns(value: &Value, zone: &SessionZone) -> Option<i128> {
    Some(ParsedDateTime::parse(value.as_str()?)?.instant_ns(zone))
}

/// Tells whether the expression refers to a time pseudocolumn such as `ROWTIME`.
fn is_time_column(expr: &Expr) -> bool {
    matches!(&expr.kind, ExprKind::Column { name, .. } if TIME_COLUMNS.contains(&&*name.text))
}

/// Tells whether `value IN (list)` compares times. These need special handling, since one instant
/// can be written in several ways.
fn has_times(value: &Node, list: &[Node]) -> bool {
    let is_time = |node: &Node| node.as_text().and_then(parse_instant).is_some();
    match value.ty.as_ref().map(Type::base) {
        Some(Type::String) => {
            value.implied_time_type().is_some()
                || list.iter().any(is_time) && list.iter().all(|item| item.ty == value.ty)
        }
        Some(Type::Timestamp) => true,
        _ => false,
    }
}

impl Comparison {
    /// Returns whether the operator tests for equality or inequality, and not for order.
    fn is_equality(self) -> bool {
        matches!(
            self,
            Self::Equal | Self::NotEqual | Self::Distinct | Self::NotDistinct
        )
    }
}

impl PartialComparison {
    /// Compiles the comparison of `left` with `right`, choosing the conversions that their types
    /// need.
    fn new(left: &Node, operator: Comparison, right: Node) -> Result<PartialComparison> {
        left.infer_type_from(&right);
        right.infer_type_from(left);
        let (Some(left_type), Some(right_type)) = (&left.ty, &right.ty) else {
            return Ok(PartialComparison {
                operator,
                right,
                order: ComparisonMethod::Plain,
            });
        };

        let is_equality = operator.is_equality();
        let mut left_as = None;
        let mut right_as = None;
        let are_intervals = left_type.is(Label::Interval) && right_type.is(Label::Interval);
        if !is_equality && left_type.is(Label::Json) {
            return Err(Error::not_built("The order of JSON values"));
        }

        let left_type = left_type.base();
        let right_type = right_type.base();
        let are_texts = [left_type, right_type] == [&Type::String; 2];
        let is_dated = |ty: &Type| matches!(ty, Type::String | Type::Date | Type::Timestamp);
        match (left_type, right_type) {
            _ if are_intervals => {
                return Ok(PartialComparison {
                    operator,
                    right,
                    order: ComparisonMethod::Lengths,
                });
            }
            _ if (left.is_instant() || right.is_instant())
                && !are_texts
                && is_dated(left_type)
                && is_dated(right_type) =>
            {
                left_as = (!left.is(Label::Zoned)).then(|| Label::Zoned.ty());
                right_as = Some(Label::Zoned.ty());
            }
            (Type::Double, _) if right_type.is_number() => right_as = Some(Type::Double),
            _ if left_type.is_number() && right_type.is_number() => {}
            (Type::String, Type::Date) => left_as = Some(Type::Timestamp),
            (Type::Date, Type::String) => right_as = Some(Type::Timestamp),
            (Type::String, _) if right_type.is_time() => left_as = Some(right_type.clone()),
            (_, Type::String) if left_type.is_time() => right_as = Some(left_type.clone()),
            (Type::Date | Type::Timestamp, Type::Date | Type::Timestamp) => {}
            (Type::String, Type::String)
            | (Type::Bytes, Type::Bytes)
            | (Type::Time, Type::Time) => {}
            (Type::Boolean, Type::Boolean) => {}
            _ if left_type.name() == right_type.name() && is_equality => {
                let is_wider = super::widen(left_type, right_type).as_ref() == Some(left_type);
                right_as = is_wider.then(|| left_type.clone());
            }
            _ => {
                return Err(Error::invalid(format!(
                    "{left_type:#} and {right_type:#} cannot be compared by {operator}."
                ))
                .with_state(state::UNDEFINED_FUNCTION));
            }
        }

        let order = match left_as {
            Some(ty) => {
                let column = Node {
                    operation: Operation::Column(0),
                    ty: left.ty.clone(),
                    times: left.times.clone(),
                };
                ComparisonMethod::Converted(Box::new(Node::new(
                    Operation::Convert(Box::new(column)),
                    ty,
                )))
            }
            None if left_type.contains_struct() && right_as.as_ref() == Some(left_type) => {
                ComparisonMethod::Objects
            }
            None if are_texts
                && left.is_instant() != right.is_instant()
                && !left.is_in_utc()
                && !right.is_in_utc() =>
            {
                ComparisonMethod::TextsInZone {
                    is_left_local: right.is_instant(),
                }
            }
            None if are_texts => ComparisonMethod::Texts(None),
            None => ComparisonMethod::Plain,
        };

        let right = if let Some(ty) = right_as {
            right.converted(&ty)?
        } else {
            right
        };
        Ok(PartialComparison {
            operator,
            right,
            order,
        })
    }

    /// Builds the test for a branch of a `CASE` without an operand. The test is `= condition`, so
    /// the caller must apply it to TRUE, as in `CASE TRUE WHEN condition`.
    pub(super) fn from_condition(condition: Node) -> PartialComparison {
        PartialComparison {
            operator: Comparison::Equal,
            right: condition,
            order: ComparisonMethod::Plain,
        }
    }

    /// Evaluates this SQL comparison with `left` as its left operand. The right operand is
    /// evaluated on the row in `frame`. Returns `None` if either is NULL, except for `IS [NOT]
    /// DISTINCT FROM`.
    pub(super) fn passes(
        &self,
        left: &Value,
        frame: &Frame<'_>,
        context: &mut Context,
    ) -> Result<Option<bool>, EvaluationError> {
        use Comparison::*;
        let right = self.right.evaluate(frame, context)?;
        if left.is_null() || right.is_null() {
            let are_alike = left.is_null() == right.is_null();
            return Ok(matches!(self.operator, Distinct | NotDistinct)
                .then_some(are_alike == (self.operator == NotDistinct)));
        }

        let order = match &self.order {
            ComparisonMethod::Lengths => Some(
                values::Interval::of(left)
                    .length_us()
                    .cmp(&values::Interval::of(&right).length_us()),
            ),
            ComparisonMethod::Objects => Some((!are_values_equal(left, &right)).cmp(&false)),
            ComparisonMethod::Converted(node) => compare(
                &*node.evaluate(&Frame::new(std::slice::from_ref(left)), context)?,
                &right,
            ),
            ComparisonMethod::Texts(Some(known))
                if let Some(own) = left.as_str().and_then(parse_instant) =>
            {
                Some(own.cmp(known))
            }
            ComparisonMethod::Instant(known) => match parse_instant_ns(left, SessionZone::UTC) {
                Some(own) => Some(own.cmp(known)),
                None => return fail("a text that is compared with a timestamp is no time"),
            },
            ComparisonMethod::TextsInZone { is_left_local } => {
                let zone = |is_local| {
                    if is_local {
                        &context.zone
                    } else {
                        SessionZone::UTC
                    }
                };
                let instants = parse_instant_ns(left, zone(*is_left_local))
                    .zip(parse_instant_ns(&right, zone(!is_left_local)));
                Some(instants.map_or_else(
                    || values::standard_order(left, &right),
                    |(own, other)| own.cmp(&other),
                ))
            }
            ComparisonMethod::Texts(_) => Some(values::standard_order(left, &right)),
            // In PostgreSQL, NaN is the greatest number.
            ComparisonMethod::Plain => compare(left, &right)
                .or_else(|| context.is_postgres.then(|| values::order(left, &right))),
        };

        Ok(Some(match self.operator {
            Equal => order.is_some_and(Ordering::is_eq),
            NotEqual | Distinct => order.is_some_and(Ordering::is_ne),
            NotDistinct => !order.is_some_and(Ordering::is_ne),
            Less => order.is_some_and(Ordering::is_lt),
            LessOrEqual => order.is_some_and(Ordering::is_le),
            Greater => order.is_some_and(Ordering::is_gt),
            GreaterOrEqual => order.is_some_and(Ordering::is_ge),
        }))
    }
}

/// Compares two SQL values; `None` if either is NaN. Arrays, maps and structs have no order, so any
/// difference between them gives `Greater`.
fn compare(left: &Value, right: &Value) -> Option<Ordering> {
    if let (Some(left), Some(right)) = (left.as_i64(), right.as_i64()) {
        return Some(left.cmp(&right));
    }

    let day_start = |days: &i32| i64::from(*days) * values::DAY_MS;
    match (left, right) {
        (Value::Float64(_), _) | (_, Value::Float64(_)) => {
            values::to_double(left)?.partial_cmp(&values::to_double(right)?)
        }
        (Value::Decimal(left), Value::Decimal(right)) => Some(left.cmp(right)),
        (Value::Decimal(_), _) | (_, Value::Decimal(_)) => {
            Some(values::to_decimal(left)?.cmp(&values::to_decimal(right)?))
        }
        (Value::Date(days), Value::Timestamp(ms)) => Some(day_start(days).cmp(ms)),
        (Value::Timestamp(ms), Value::Date(days)) => Some(ms.cmp(&day_start(days))),
        (Value::Array(_) | Value::Map(_) | Value::Struct(_), _) => {
            Some((left != right).cmp(&false))
        }
        _ => Some(values::order(left, right)),
    }
}

/// Tells whether two SQL values are equal. A struct read from JSON may keep that JSON as an extra
/// last field, which is compared only if both structs have it.
fn are_values_equal(left: &Value, right: &Value) -> bool {
    match (left, right) {
        (Value::Array(own), Value::Array(other)) if own.len() != other.len() => false,
        (Value::Array(own), Value::Array(other)) | (Value::Struct(own), Value::Struct(other)) => {
            own.iter()
                .zip(other)
                .all(|(own, other)| are_values_equal(own, other))
        }
        _ => left == right,
    }
}

impl Predicate {
    /// Evaluates the predicate. Returns `None` for SQL's unknown truth value.
    pub(super) fn evaluate(
        &self,
        frame: &Frame<'_>,
        context: &mut Context,
    ) -> Result<Option<bool>, EvaluationError> {
        Ok(match self {
            Predicate::Compare(subject, tests) => {
                evaluate_comparisons(subject, tests, false, frame, context)?
            }
            Predicate::AnyOf(subject, tests) => {
                evaluate_comparisons(subject, tests, true, frame, context)?
            }
            Predicate::In(value, constants, others) => {
                is_member(value, constants, others, frame, context)?
            }
            Predicate::Like(value, pattern, escape, constant) => {
                let value = value.evaluate(frame, context)?;
                let pattern = pattern.evaluate(frame, context)?;
                match (value.as_str().zip(pattern.as_str()), constant) {
                    (Some((value, _)), Some(like)) => Some(like.matches(value, context)?),
                    (Some((value, pattern)), None) => {
                        Some(Like::new(pattern, *escape)?.matches(value, context)?)
                    }
                    (None, _) => None,
                }
            }
            Predicate::Logic(operands, decisive) => {
                evaluate_and_or(operands, *decisive, frame, context)?
            }
            Predicate::Not(value) => value
                .evaluate(frame, context)?
                .as_bool()
                .map(|truth| !truth),
            Predicate::Quantified(array, test, is_all) => {
                quantified(array, test, *is_all, frame, context)?
            }
            Predicate::IsNull(value) => Some(value.evaluate(frame, context)?.is_null()),
        })
    }
}

/// Compares `subject` by each of `tests`, in SQL's three-valued logic, where `None` is NULL.
/// `decisive` is the result that ends the evaluation early: true combines the tests by OR, and
/// false by AND.
fn evaluate_comparisons(
    subject: &Node,
    tests: &[PartialComparison],
    decisive: bool,
    frame: &Frame<'_>,
    context: &mut Context,
) -> Result<Option<bool>, EvaluationError> {
    let subject = subject.evaluate(frame, context)?;
    let mut truth = Some(!decisive);
    for test in tests {
        match test.passes(&subject, frame, context)? {
            Some(passes) if passes == decisive => return Ok(Some(decisive)),
            passes => truth = truth.and(passes),
        }
    }
    Ok(truth)
}

/// Evaluates SQL's `ALL` if `is_all` is set, and otherwise `ANY`, by applying `test` to the array's
/// elements. `None` is SQL's unknown truth value.
fn quantified(
    array: &Node,
    test: &PartialComparison,
    is_all: bool,
    frame: &Frame<'_>,
    context: &mut Context,
) -> Result<Option<bool>, EvaluationError> {
    let Value::Array(elements) = &*array.evaluate(frame, context)? else {
        return Ok(None);
    };
    let mut truth = Some(is_all);
    for element in elements {
        context.charge_bytes(1)?;
        match test.passes(element, frame, context)? {
            Some(passes) if passes != is_all => return Ok(Some(passes)),
            passes => truth = truth.and(passes),
        }
    }
    Ok(truth)
}

/// Evaluates `IN`. Returns `None` if the value is NULL, or if nothing matches and the list has a
/// NULL.
fn is_member(
    value: &Node,
    constants: &IndexSet<Value>,
    others: &[Node],
    frame: &Frame<'_>,
    context: &mut Context,
) -> Result<Option<bool>, EvaluationError> {
    let value = value.evaluate(frame, context)?;
    // The two zeros of a double are equal, although their bits differ.
    let is_zero = value.as_f64() == Some(0.0);
    let is_listed_zero = is_zero
        && [0.0, -0.0]
            .into_iter()
            .any(|zero| constants.contains(&Value::Float64(zero)));
    if value.is_null() || is_listed_zero || constants.contains(&*value) {
        return Ok((!value.is_null()).then_some(true));
    }

    let mut has_null = constants.contains(&Value::Null);
    for other in others {
        let other = other.evaluate(frame, context)?;
        if other == value || is_zero && other.as_f64() == Some(0.0) {
            return Ok(Some(true));
        }
        has_null |= other.is_null();
    }
    Ok((!has_null).then_some(false))
}

/// Evaluates SQL's `OR` if `decisive` is true, and `AND` if it is false. Stops at the first operand
/// equal to `decisive`. `None` means NULL.
fn evaluate_and_or(
    operands: &[Node],
    decisive: bool,
    frame: &Frame<'_>,
    context: &mut Context,
) -> Result<Option<bool>, EvaluationError> {
    let mut truth = Some(!decisive);
    for operand in operands {
        match operand.evaluate(frame, context)?.as_bool() {
            Some(value) if value == decisive => return Ok(Some(decisive)),
            value => truth = truth.and(value),
        }
    }
    Ok(truth)
}
