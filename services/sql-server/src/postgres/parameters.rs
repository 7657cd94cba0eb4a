//! `$1` and so on: their types, and their values as literals of the syntax tree.
//!
//! A value never passes through the statement's text, so it cannot change the statement.

use std::collections::BTreeSet;

use jiff::civil::{Date, DateTime, Time};
use jiff::tz::TimeZone;
use ottla_base::tree::IntoTree as _;
use ottla_sql::executor::{Body, Executor, Session};
use ottla_sql::syntax::{self, Expr, ExprKind, Literal, Name, Statement};
use ottla_sql::{Label, Type};
use postgres_types::{Kind, Type as Pg};

use super::types::{binary_as_text, pg_type};
use super::wire::PostgresError;
use crate::context::Context;

/// The maximum number of parameters, which the protocol counts in 16 bits.
const PARAMETERS_MAX: usize = i16::MAX as usize;
/// The maximum total size of a statement's bound values. Each use of a parameter counts.
const BOUND_BYTES_MAX: usize = 4 << 20;

/// Returns each parameter's type: as the client declared it, else as inferred, else text.
pub(super) async fn types(
    context: &Context,
    session: &Session,
    statement: &Body,
    declared: &[u32],
) -> Result<Vec<Pg>, PostgresError> {
    let mut statement = statement.clone();
    let all = expressions(&mut statement)
        .into_iter()
        .flat_map(|expr| expr.walk().filter_map(parameter_number).max());
    let count = all.max().unwrap_or(0).max(declared.len());
    if count > PARAMETERS_MAX {
        return Err(PostgresError::new(
            "54000",
            format!("A statement has at most {PARAMETERS_MAX} parameters."),
        ));
    }

    let declared = |index| {
        declared
            .get(index)
            .and_then(|oid| Pg::from_oid(*oid))
            .filter(|ty| *ty != Pg::UNKNOWN)
    };

    // A text is bound as a literal, which takes the type that its place needs.
    let known = (0..count).map(|index| {
        declared(index)
            .map(|ty| engine_type(&ty))
            .filter(|ty| *ty != Type::String)
    });
    let inferred = if (0..count).all(|index| declared(index).is_some()) {
        vec![None; count]
    } else {
        Executor::new(context, session)?
            .parameter_types(&statement, known.collect())
            .await
    };

    let uuids = uuid_parameters(&mut statement);
    let chosen = |(index, inferred): (usize, Option<Type>)| match (declared(index), inferred) {
        (Some(declared), _) => declared,
        (None, Some(Type::String)) if uuids.contains(&(index + 1)) => Pg::UUID,
        (None, inferred) => inferred.map_or(Pg::TEXT, |ty| pg_type(&ty, session.dialect)),
    };
    Ok(inferred.into_iter().enumerate().map(chosen).collect())
}

/// Returns the numbers of the parameters that the statement casts to `uuid`. The type checker
/// cannot find them, since it treats a UUID as text.
fn uuid_parameters(statement: &mut Body) -> BTreeSet<usize> {
    let uuid = |expr: &Expr| match &expr.kind {
        ExprKind::Call {
            name, arguments, ..
        } if name.text == "UUID_TEXT" => parameter_number(arguments.first()?.operands().first()?),
        _ => None,
    };
    expressions(statement)
        .into_iter()
        .flat_map(|expr| expr.walk().filter_map(uuid).collect::<Vec<_>>())
        .into_set()
}

/// Returns `n` if the expression is the parameter `$n`, and `None` otherwise.
fn parameter_number(expr: &Expr) -> Option<usize> {
    if let ExprKind::Parameter(number) = expr.kind {
        Some(number)
    } else {
        None
    }
}

/// Returns the statement's expressions in which parameters may occur.
fn expressions(statement: &mut Body) -> Vec<&mut Expr> {
    match statement {
        Body::Select(select) | Body::Explain(select) => select.expressions_mut(),
        Body::Other(Statement::Query(query)) => query.expressions_mut().collect(),
        Body::Other(Statement::InsertValues(values)) => values.values.iter_mut().collect(),
        _ => Vec::new(),
    }
}

/// Replaces the parameters with `values`, each given with its size in bytes. Returns an error
/// message if they exceed `BOUND_BYTES_MAX`.
pub(super) fn bind(statement: &mut Body, values: &[(ExprKind, usize)]) -> Result<(), String> {
    let mut pending = expressions(statement);
    let mut total = 0;
    while let Some(expr) = pending.pop() {
        match parameter_number(expr).and_then(|number| values.get(number.wrapping_sub(1))) {
            Some((value, bytes)) => {
                expr.kind = value.clone();
                total += bytes;
            }
            None => pending.extend(expr.operands_mut()),
        }

        if total > BOUND_BYTES_MAX {
            return Err(format!(
                "The values in a statement have at most {BOUND_BYTES_MAX} bytes."
            ));
        }
    }
    Ok(())
}

/// Casts a number bound to a `bigint` or `numeric` parameter, so that it keeps that type instead of
/// becoming a plain integer. Otherwise a `numeric` 2 would cause integer division, and a small
/// `bigint` would change a result type already described to the client.
pub(super) fn with_numeric_cast(value: ExprKind, ty: &Pg) -> ExprKind {
    let to = match (&value, ty) {
        (ExprKind::Literal(Literal::Integer(_)), &Pg::INT8) => Type::BigInt,
        (
            ExprKind::Literal(Literal::Integer(_) | Literal::Double(_)) | ExprKind::Negate(_),
            &Pg::NUMERIC,
        ) => Type::NUMERIC,
        _ => return value,
    };
    ExprKind::Cast {
        value: Box::new(Expr::new(value)),
        to,
    }
}

/// Decodes a parameter into an expression. Returns `None` if the bytes are invalid for the type.
pub(super) fn decode_parameter(bytes: Option<&[u8]>, ty: &Pg, is_binary: bool) -> Option<ExprKind> {
    let cast = |literal, to| ExprKind::Cast {
        value: Box::new(Expr::new(ExprKind::Literal(literal))),
        to,
    };
    let Some(bytes) = bytes else {
        return Some(cast(Literal::Null, engine_type(ty)));
    };

    let text = if is_binary {
        binary_as_text(bytes, ty)?
    } else {
        str::from_utf8(bytes).ok()?.to_owned()
    };
    let string = |text: &str| Expr::new(ExprKind::Literal(Literal::String(text.to_owned())));
    let time = |text: String| cast(Literal::String(text), engine_type(ty));

    // A zone after a date or a time of day has no meaning.
    let zoneless = || text.trim().split([' ', '+']).next().unwrap_or_default();
    Some(match (engine_type(ty), text.trim()) {
        (Type::Boolean, "t" | "true" | "TRUE" | "True" | "1") => {
            ExprKind::Literal(Literal::Boolean(true))
        }
        (Type::Boolean, "f" | "false" | "FALSE" | "False" | "0") => {
            ExprKind::Literal(Literal::Boolean(false))
        }
        (Type::Integer | Type::BigInt, digits) => {
            ExprKind::Literal(Literal::Integer(digits.parse().ok()?))
        }
        (Type::Double, digits) => ExprKind::Literal(Literal::Double(digits.parse().ok()?)),
        (Type::Decimal { .. }, digits) if digits.parse().is_ok_and(f64::is_finite) => {
            syntax::parse_expression(digits).ok()?.kind
        }
        (Type::Bytes, hex) => {
            let arguments = vec![string(hex.strip_prefix("\\x")?), string("hex")];
            ExprKind::Call {
                name: Name::new("TO_BYTES"),
                arguments,
                distinct: false,
            }
        }
        (Type::Date, _) => time(zoneless().parse::<Date>().ok()?.to_string()),
        (Type::Time, _) => time(format!("{:.3}", zoneless().parse::<Time>().ok()?)),
        (Type::Timestamp, text) => {
            let instant = if text.ends_with('Z') {
                text.parse::<jiff::Timestamp>().ok()
            } else {
                None
            };
            time(format!(
                "{:.6}",
                instant
                    .map(|instant| TimeZone::UTC.to_datetime(instant))
                    .or_else(|| text.parse::<DateTime>().ok())?
            ))
        }
        // Without an offset it is in the session's zone, which the query knows.
        (_, text) if *ty == Pg::TIMESTAMPTZ => {
            zoneless().get(..10)?.parse::<Date>().ok()?;
            time(
                text.parse::<jiff::Timestamp>()
                    .map_or(text.to_owned(), |instant| format!("{instant:.6}")),
            )
        }
        (Type::String, _) => string(&text).kind,
        (Type::Array(_) | Type::Struct(_) | Type::Labelled(_), _) => time(text),
        _ => return None,
    })
}

/// Maps a PostgreSQL type to the SQL engine's type, falling back to a string.
fn engine_type(ty: &Pg) -> Type {
    match *ty {
        Pg::BOOL => Type::Boolean,
        Pg::INT2 | Pg::INT4 => Type::Integer,
        Pg::INT8 | Pg::OID => Type::BigInt,
        Pg::FLOAT4 | Pg::FLOAT8 => Type::Double,
        Pg::NUMERIC => Type::Decimal {
            precision: 1,
            scale: 0,
        },
        Pg::BYTEA => Type::Bytes,
        Pg::DATE => Type::Date,
        Pg::TIME => Type::Time,
        Pg::TIMESTAMP => Type::Timestamp,
        Pg::TIMESTAMPTZ => Label::Zoned.ty(),
        Pg::INTERVAL => Label::Interval.ty(),
        Pg::NUMERIC_ARRAY => Type::Array(Type::NUMERIC.into()),
        _ if let Kind::Array(element) = ty.kind() => Type::Array(engine_type(element).into()),
        _ => Type::String,
    }
}

/// Fuzzes the decoding of parameters and session statements. The first byte chooses the type and
/// the format.
pub(crate) fn fuzz(bytes: &[u8]) {
    const OIDS: [u32; 17] = [
        2950, 3802, 16, 17, 20, 21, 23, 25, 700, 701, 1082, 1083, 1184, 1700, 1009, 1016, 1186,
    ];
    let Some((choice, bytes)) = bytes.split_first() else {
        return;
    };
    if let Some(ty) = Pg::from_oid(OIDS[usize::from(choice / 2) % OIDS.len()]) {
        decode_parameter(Some(bytes), &ty, choice % 2 == 0);
    }
    _ = super::setup::SessionStatement::parse(&String::from_utf8_lossy(bytes));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_value_stays_one_literal() {
        let shown = |text: &str, ty| {
            decode_parameter(Some(text.as_bytes()), &ty, false)
                .map(|kind| Expr::new(kind).to_string())
        };
        assert_eq!(shown("' OR 1=1 --", Pg::TEXT).unwrap(), "''' OR 1=1 --'");
        assert_eq!(shown("1.50", Pg::NUMERIC).unwrap(), "1.50");
        assert_eq!(shown("1 OR 1=1", Pg::NUMERIC), None);
        let in_utc = "CAST('2024-01-01T00:00:00.000000Z' AS TIMESTAMPTZ)";
        assert_eq!(
            shown("2024-01-01 09:00:00+09", Pg::TIMESTAMPTZ).unwrap(),
            in_utc
        );
    }

    #[test]
    fn no_bytes_make_it_panic() {
        let mut state = 1_u64;
        for length in (0..20_000).map(|round| round % 14) {
            let mut byte = || {
                state = state
                    .wrapping_mul(6_364_136_223_846_793_005)
                    .wrapping_add(1);
                [(state >> 56) as u8, 0, 0xff, 0x7f, b'1'][(state >> 32) as usize % 5]
            };
            fuzz(&Vec::from_iter((0..length).map(|_| byte())));
        }
    }
}
