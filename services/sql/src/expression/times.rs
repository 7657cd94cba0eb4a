//! The values that are times without having a type that says so, and the casts that need a zone.
//!
//! [`Node::times`] is a value's implied time type: the type that it would have if its topic
//! declared which values are times, and whether they have a zone.
//!
//! | type | `times` | meaning |
//! |---|---|---|
//! | `STRING` | `TIMESTAMPTZ`, `TIMESTAMP` or `DATE` | a text that spells such a time |
//! | `BIGINT` | `TIMESTAMPTZ` | milliseconds since 1970, as `ROWTIME` is |
//! | `TIMESTAMP` | `TIMESTAMP` | a record's time, which is in UTC whatever the session's zone is |

use super::{Compiler, Node, Operation};
use crate::error::state;
use crate::syntax::quoted_text;
use crate::values::{self, DAY_MS, ParsedDateTime, SessionZone, postgres};
use crate::{Error, Label, Result, Type, Value};

impl Operation {
    /// Infers from the operands whether the result holds dates or timestamps, and if so returns
    /// that type. It can differ from the result's SQL type `ty`: a `STRING` may be known to hold
    /// timestamps.
    pub(super) fn times(&self, ty: &Type) -> Option<Box<Type>> {
        let times = match self {
            Self::Field(base, index) => match base.times.as_deref()? {
                Type::Array(element) => element,
                other => &other.fields()?.get(*index)?.1,
            },
            Self::Entry(..) | Self::Subscript(_) => self.base()?.element_time_type()?,
            Self::Cast(value) | Self::Convert(value)
                if value.ty.as_ref() == Some(ty) || *ty == Type::Timestamp && value.is_in_utc() =>
            {
                value.times.as_deref()?
            }
            Self::Case { results, .. } => {
                results.iter().find_map(|result| result.times.as_deref())?
            }
            Self::Call(call) => call.times(ty)?,
            Self::Subquery(subquery, _) => subquery.times()?,
            _ => return None,
        };
        times
            .has_leaf(Type::is_time)
            .then(|| Box::new(times.clone()))
    }
}

impl Node {
    /// Returns the date or time type that this expression's array elements or map values are known
    /// to represent, if any. For example, an array of strings may be known to hold timestamps.
    pub(crate) fn element_time_type(&self) -> Option<&Type> {
        let (Type::Array(inner) | Type::Map(_, inner)) = self.times.as_deref()? else {
            return None;
        };
        Some(inner)
    }

    /// Returns the date or time type that a `STRING` expression's values are known to represent.
    /// Returns `None` for any other expression.
    pub(crate) fn implied_time_type(&self) -> Option<&Type> {
        if self.ty == Some(Type::String) {
            self.times.as_deref()
        } else {
            None
        }
    }

    /// Tells whether the node is a `timestamptz`, or a string that holds timestamps with a zone.
    pub(crate) fn is_instant(&self) -> bool {
        self.is(Label::Zoned)
            || self
                .implied_time_type()
                .is_some_and(|times| times.is(Label::Zoned))
    }

    /// Returns whether this expression yields timestamps that were read from a record without a
    /// time zone. These count as UTC, whatever the session's zone is.
    pub(crate) fn is_in_utc(&self) -> bool {
        self.times.as_deref() == Some(&Type::Timestamp)
    }

    /// Tells whether the expression is a `BIGINT` that is known to hold a time in epoch
    /// milliseconds.
    pub(crate) fn is_epoch_ms(&self) -> bool {
        self.ty == Some(Type::BigInt) && self.times.is_some()
    }

    /// Wraps this expression in a conversion to `timestamptz` if it yields epoch milliseconds. Any
    /// other expression is returned unchanged.
    pub(crate) fn into_instant(self) -> Node {
        if self.is_epoch_ms() {
            Node::new(Operation::Convert(Box::new(self)), Label::Zoned.ty())
        } else {
            self
        }
    }
}

/// Widens the `common` type of two operands so that neither loses its time of day or zone, as from
/// `DATE` to `TIMESTAMP`. For each operand, `times` gives the date or timestamp type that its
/// strings are known to hold, if any.
pub(crate) fn widen_for_times(common: Type, times: [Option<&Type>; 2]) -> Type {
    let has_instants = times
        .into_iter()
        .flatten()
        .any(|times| times.is(Label::Zoned));
    match common {
        Type::Timestamp | Type::Date if has_instants => Label::Zoned.ty(),
        Type::Date if times.contains(&Some(&Type::Timestamp)) => Type::Timestamp,
        other => other,
    }
}

impl Compiler<'_> {
    /// Coerces the operands of an expression such as `COALESCE` when one is a string column
    /// inferred to hold dates or timestamps. A `DATE` operand is widened if that column holds
    /// timestamps. A timestamp literal without a time zone is read in the session's zone.
    pub(crate) fn align_times(&self, nodes: Vec<&mut Node>) -> Result<()> {
        let times = nodes.iter().find_map(|node| node.implied_time_type());
        let Some(times) = times.cloned() else {
            return Ok(());
        };

        for node in nodes {
            let written = if times.is(Label::Zoned) {
                node.as_text().and_then(ParsedDateTime::parse)
            } else {
                None
            };
            if let Some(local) = written.filter(|written| !written.has_zone()) {
                let instant_ms = local.instant_ms(self.zone());
                if instant_ms != local.clock_ms() {
                    let text = format!("{}Z", values::timestamp_text(instant_ms));
                    *node = Node::new(Operation::Constant(text.into()), Type::String);
                }
            } else if let Some(ty @ (Type::Date | Type::Timestamp)) = node.ty.clone() {
                *node = std::mem::replace(node, Node::NULL)
                    .converted(&widen_for_times(ty, [Some(&times), None]))?;
            }
        }
        Ok(())
    }

    /// Parses the literal `text` as epoch nanoseconds, so that the string expression `subject` can
    /// be compared with it as a time. Returns `None` if it is not a time. If `subject` is known to
    /// hold times, that is an error instead, unless `text` is empty, or `is_equality` is set and
    /// it has no digits but zeros, as in MySQL's `0000-00-00`.
    pub(crate) fn instant_of_literal(
        &self,
        subject: &Node,
        text: &str,
        is_equality: bool,
    ) -> Result<Option<i128>> {
        let zone = if subject.is_instant() {
            self.zone()
        } else {
            SessionZone::UTC
        };
        if let Some(written) = ParsedDateTime::parse(text) {
            return Ok(Some(written.instant_ns(zone)));
        }

        let strict = values::parse_instant(text);
        let is_word =
            text.is_empty() || is_equality && !text.contains(|letter| matches!(letter, '1'..='9'));
        if subject.implied_time_type().is_none() || is_word {
            return Ok(strict);
        }

        let beginning = || epoch_ms(text, zone).map(|ms| i128::from(ms) * 1_000_000);
        strict.or_else(beginning).map(Some).ok_or_else(|| {
            let advice = "Write it as '2024-03-02 10:00:00+09', or use LIKE for the text.";
            Error::invalid(format!(
                "{} is compared with times, but is none. {advice}",
                quoted_text(text)
            ))
            .with_state(state::INVALID_TIME)
        })
    }
}

/// Parses a time or a prefix of one, such as `2024-03`, to epoch milliseconds.
pub(super) fn epoch_ms(text: &str, zone: &SessionZone) -> Option<i64> {
    match ParsedDateTime::parse(text) {
        Some(written) => Some(written.instant_ms(zone)),
        None if text
            .get(10..)
            .is_some_and(|time| time.contains(['+', '-', 'Z'])) =>
        {
            values::parse_timestamp(text)
        }
        None => values::parse_timestamp(text).map(|clock_ms| zone.instant(clock_ms)),
    }
}

/// A cast from or to a date or time type, by PostgreSQL's rules and in the session's time zone.
#[derive(Clone, Copy)]
pub(super) struct TimeCast<'a> {
    pub from: &'a Type,
    pub to: &'a Type,
    /// The implied time type of the value.
    pub times: Option<&'a Type>,
    /// Whether the statement spells out the cast. As in PostgreSQL, an explicit cast of text to a
    /// type without a zone ignores the text's zone.
    pub(crate) is_explicit: bool,
    pub zone: &'a SessionZone,
}

impl TimeCast<'_> {
    /// Applies a cast that depends on the time zone to `value`. Returns `None` if the cast needs no
    /// time zone, or if a string does not parse as a time.
    pub(super) fn apply(self, value: &Value) -> Option<Value> {
        let Self {
            from,
            to,
            times,
            is_explicit,
            ..
        } = self;
        let zone = if times == Some(&Type::Timestamp) {
            SessionZone::UTC
        } else {
            self.zone
        };
        let instant_ms = match (value, from, to) {
            _ if to.is(Label::Json)
                && from.has_leaf(|leaf| leaf.is(Label::Zoned))
                && !value.is_null() =>
            {
                return Some(postgres::format_json(value, from, self.zone).into());
            }
            (.., Type::String)
                if from.has_leaf(|leaf| leaf.is(Label::Zoned)) && !value.is_null() =>
            {
                return Some(postgres::text_in(value, from, self.zone).into());
            }
            (Value::String(text), _, Type::Array(element)) if element.is_time() => {
                let texts = Value::Array(postgres::parse_array(text)?);
                return TimeCast {
                    from: &Type::array(Type::String),
                    ..self
                }
                .apply(&texts);
            }
            (Value::Array(elements), Type::Array(from), Type::Array(to)) => {
                let cast = Self {
                    from,
                    to,
                    times: None,
                    ..self
                };
                let each = |element: &Value| {
                    if element.is_null() {
                        Some(Value::Null)
                    } else {
                        cast.apply(element)
                    }
                };
                return elements
                    .iter()
                    .map(each)
                    .collect::<Option<_>>()
                    .map(Value::Array);
            }
            _ if !to.is_time() => return None,
            (Value::Timestamp(ms), ..) if from.is(Label::Zoned) => *ms,
            (Value::Timestamp(ms), ..) if to.is(Label::Zoned) => zone.instant(*ms),
            (Value::Date(days), ..) if to.is(Label::Zoned) => {
                zone.instant(i64::from(*days) * DAY_MS)
            }
            (Value::String(text), ..) if to.is(Label::Zoned) => epoch_ms(text, zone)?,
            (Value::String(text), ..) => {
                let written = ParsedDateTime::parse(text)
                    .filter(|written| written.has_time || *to != Type::Time)?;
                let has_instants = times.is_some_and(|times| times.is(Label::Zoned));
                if !written.has_zone() || is_explicit && !has_instants {
                    return cast_local_timestamp(written.clock_ms(), to);
                }
                written.instant_ms(zone)
            }
            _ => return None,
        };

        cast_local_timestamp(
            if to.is(Label::Zoned) {
                instant_ms
            } else {
                zone.clock(instant_ms)
            },
            to,
        )
    }
}

/// Casts a timestamp without a zone, given in milliseconds, to `ty`. Returns `None` if the cast
/// fails.
fn cast_local_timestamp(ms: i64, ty: &Type) -> Option<Value> {
    super::cast::cast(&Value::Timestamp(ms), &Type::Timestamp, ty).ok()
}
