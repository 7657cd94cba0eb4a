//! [`Condition`]: the text of a `WHERE`, for rows that are not a topic's.
//!
//! Such rows have microseconds, while SQL's times have milliseconds. So each column has a twin
//! whose times are numbers of microseconds, and a comparison of a time reads that.

use crate::expression::{Column, Context, Expression, Scope};
use crate::syntax::{Arithmetic, Expr, ExprKind, Literal, Name, parse_expression};
use crate::{Error, Result, Type, Value};

/// No column's name ends with this.
const TWIN_SUFFIX: &str = "\0";

/// Makes a value of a time in microseconds since 1970.
pub type FromMicros = fn(i64) -> Value;

/// A condition that is compiled for rows with certain columns.
#[derive(Debug)]
pub struct Condition {
    expression: Expression,
    context: Context,
    /// Each column, followed by its twin.
    row: Vec<Value>,
}

impl Condition {
    /// Compiles `text` for rows with these names and types. `NOW()` is `now_ms`.
    pub fn new(text: &str, columns: &[(String, Type)], now_ms: i64) -> Result<Self> {
        let mut plain = Scope::default();
        let mut scope = Scope::default();
        for (name, ty) in columns {
            plain.push(Column::new(None, name.clone(), ty.clone()));
            scope.push(Column::new(None, name.clone(), ty.clone()));
            scope.push(Column::new(None, name.clone() + TWIN_SUFFIX, twin_type(ty)));
        }

        // Errors speak of what the user has written.
        let condition = parse_expression(text)?;
        plain.compile_condition(&condition, "WHERE")?;
        let mut condition = plain.qualify(&condition)?;
        compare_exactly(&mut condition, &plain);
        Ok(Self {
            expression: scope.compile_condition(&condition, "WHERE")?,
            context: scope.context(now_ms, 0),
            row: vec![Value::Null; 2 * columns.len()],
        })
    }

    /// Tells whether it reads the column at `position`.
    pub fn reads(&self, position: usize) -> bool {
        let mut read = self.expression.columns().iter();
        read.any(|at| at / 2 == position)
    }

    /// Tells whether it is TRUE for the row whose value at each position `cell` gives. Fails where
    /// a query would count an error.
    pub fn holds(&mut self, cell: impl Fn(usize, FromMicros) -> Value) -> Result<bool> {
        let times: [FromMicros; 2] = [|us| Value::Timestamp(us.div_euclid(1_000)), Value::from];
        for &at in self.expression.columns() {
            self.row[at] = cell(at / 2, times[at % 2]);
        }

        let holds = self.expression.holds(&self.row, &mut self.context);
        match self.context.first_error() {
            Some(message) => Err(Error::invalid(message.trim_end_matches('.'))),
            None => Ok(holds),
        }
    }
}

fn twin_type(ty: &Type) -> Type {
    match ty {
        Type::Timestamp => Type::BigInt,
        Type::Array(element) => Type::array(twin_type(element)),
        Type::Map(key, value) => Type::Map(key.clone(), twin_type(value).into()),
        Type::Struct(members) => {
            let twins = members
                .iter()
                .map(|(name, ty)| (name.clone(), twin_type(ty)));
            Type::Struct(twins.collect())
        }
        other => other.clone(),
    }
}

/// Has each comparison of a stored time compare microseconds.
fn compare_exactly(expr: &mut Expr, scope: &Scope) {
    use ExprKind::{Between, Compare, In};
    let is_comparison = matches!(expr.kind, Compare { .. } | Between { .. } | In { .. });
    let mut operands = expr.operands_mut();
    let has_time = is_comparison
        && operands
            .iter_mut()
            .any(|it| time_column(it, scope).is_some());
    for operand in operands {
        match time_column(operand, scope) {
            Some(name) if has_time => name.text += TWIN_SUFFIX,
            _ if has_time => *operand = in_micros(operand.clone()),
            _ => compare_exactly(operand, scope),
        }
    }
}

/// Returns the name of the column, if `expr` is a time that is stored in it.
fn time_column<'a>(mut expr: &'a mut Expr, scope: &Scope) -> Option<&'a mut Name> {
    if scope.compile(expr).ok()?.ty() != Some(&Type::Timestamp) {
        return None;
    }
    loop {
        match &mut expr.kind {
            ExprKind::Column { name, .. } => return Some(name),
            ExprKind::Field { base, .. } | ExprKind::Subscript { base, .. } => expr = base,
            _ => return None,
        }
    }
}

/// Returns the microseconds of a time that is computed or written out.
fn in_micros(time: Expr) -> Expr {
    let written = match &time.kind {
        ExprKind::Cast { value, .. } => &value.kind,
        other => other,
    };
    let micros = match written {
        ExprKind::Literal(Literal::String(text)) if let Some((_, rest)) = text.split_once('.') => {
            let digits = rest
                .chars()
                .take_while(char::is_ascii_digit)
                .skip(3)
                .take(3);
            format!("{:0<3}", String::from_iter(digits))
                .parse()
                .unwrap_or(0)
        }
        _ => 0,
    };

    let apply = |left, operator, number| {
        Expr::new(ExprKind::Arithmetic {
            operator,
            left: Box::new(left),
            right: Expr::new(ExprKind::Literal(Literal::Integer(number))).into(),
        })
    };
    let millis = Expr::new(ExprKind::Call {
        name: Name::new("UNIX_TIMESTAMP"),
        arguments: vec![time.cast(Type::Timestamp)],
        distinct: false,
    });
    apply(
        apply(millis, Arithmetic::Multiply, 1_000),
        Arithmetic::Add,
        micros,
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_are_compared_by_their_microseconds() {
        let nested = Type::Struct([("seen".to_owned(), Type::Timestamp)].into_iter().collect());
        let columns = [
            ("at".to_owned(), Type::Timestamp),
            ("user".to_owned(), nested),
        ];
        let rows = [999_999, 1_000_000, 1_000_020, 1_000_021, 1_001_000];
        for (text, wanted) in [
            ("at = '1970-01-01T00:00:01.000020Z'", &rows[2..3]),
            ("at = '1970-01-01 00:00:01'", &rows[1..2]),
            ("'1970-01-01T09:00:01.00002+09:00' >= at", &rows[..3]),
            (
                "NOT user->seen <= TIMESTAMP '1970-01-01 00:00:01'",
                &rows[2..],
            ),
            (
                "at BETWEEN '1970-01-01' AND '1970-01-01T00:00:01.000'",
                &rows[..2],
            ),
            ("at IN ('1970-01-01T00:00:01.000021', NULL)", &rows[3..4]),
            ("at > NOW() AND at = user->seen", &rows[2..]),
            ("UNIX_TIMESTAMP(at) = 1000", &rows[1..4]),
        ] {
            let mut condition = Condition::new(text, &columns, 1_000).unwrap();
            let holds = |us: &i64| {
                let cell = |at, time: FromMicros| match at {
                    0 => time(*us),
                    _ => Value::Struct(vec![time(*us)]),
                };
                condition.holds(cell).unwrap()
            };
            assert_eq!(
                Vec::from_iter(rows.into_iter().filter(holds)),
                wanted,
                "{text}"
            );
        }
    }
}
