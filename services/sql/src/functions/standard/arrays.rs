//! Functions of arrays, and series.

use crate::Value;
use crate::expression::{ValueResult, fail, out_of_range};
use crate::functions::{Call, Category, Function, form};
use crate::values::{Interval, are_alike_by_standard, are_not_distinct, postgres};

const ARRAY: Category = Category("ARRAY");
const TABLE: Category = Category("TABLE");

#[rustfmt::skip]
pub(in crate::functions) const FUNCTIONS: &[Function] = &[
    ARRAY.function("ARRAY_APPEND", "The array with one more element.",
        &[form("array ARRAY<T>, value T -> ARRAY<T>", |call| {
            Ok([call.array(0), std::slice::from_ref(call.value(1))].concat().into())
        }).takes_null()]),
    ARRAY.function("ARRAY_CAT", "The elements of all arrays that are not NULL.",
        &[form("arrays ARRAY<T>... -> ARRAY<T>", |call| {
            let elements = (0..call.count()).flat_map(|index| call.array(index)).cloned();
            Ok((!call.from(0).all(Value::is_null)).then(|| Value::Array(elements.collect())).into())
        }).takes_null()]),
    ARRAY.function("ARRAY_LOWER", "1, or NULL for an empty array.",
        &[form("array ARRAY<T>, dimension INTEGER -> INTEGER", |call| Ok(array_upper(call)?.as_i64().map(|_| 1).into()))]),
    ARRAY.function("ARRAY_POSITION", "The position of the first such element, or NULL.",
        &[form("array ARRAY<T>, value T -> INTEGER", |call| {
            Ok(call.array(0).iter().position(|element| are_alike_by_standard(element, call.value(1))).map(|at| at as i32 + 1).into())
        }).takes_null()]),
    ARRAY.function("ARRAY_TO_STRING", "The texts of the elements that are not NULL, with a delimiter between them.",
        &[form("array ARRAY<T>, delimiter STRING -> STRING", array_to_string)]),
    ARRAY.function("ARRAY_UPPER", "The number of elements, or NULL for an empty array.",
        &[form("array ARRAY<T>, dimension INTEGER -> INTEGER", array_upper)]),
    ARRAY.function("CONTAINS_ALL", "Whether the first has all that the second has, also written a @> b.", &[
        form("whole ARRAY<T>, part ARRAY<T> -> BOOLEAN", |call| contains_elements(call, true)),
        form("whole JSON, part JSON -> BOOLEAN", super::json::contains),
    ]),
    ARRAY.function("CONTAINS_ANY", "Whether the arrays share an element, also written a && b.",
        &[form("first ARRAY<T>, second ARRAY<T> -> BOOLEAN", |call| contains_elements(call, false))]),
    TABLE.function("GENERATE_SUBSCRIPTS", "A row for each position in the array.",
        &[form("array ARRAY<T>, dimension INTEGER -> INTEGER", |call| {
            Ok(Value::Array((1..=array_upper(call)?.as_i64().unwrap_or(0) as i32).map(Value::from).collect()))
        })]),
    TABLE.function("SERIES",
        "A row for each step from the start to the end. GENERATE_SERIES means this in FROM, and in the dialect postgres.", &[
        form("start #, end #, step INTEGER? -> #", series).each(&["INTEGER", "BIGINT"]),
        form("start TIMESTAMP, end TIMESTAMP, step INTERVAL -> TIMESTAMP", series),
    ]),
];

/// Returns an array's length, which is its upper bound, or NULL if it is empty. Fails for any
/// dimension but 1.
pub(in crate::functions) fn array_upper(call: &mut Call<'_>) -> ValueResult {
    if call.integer(1) != 1 {
        return fail("an array has one dimension");
    }
    Ok(Some(call.array(0).len() as i32)
        .filter(|length| *length > 0)
        .into())
}

/// Joins an array's non-null elements with the delimiter in the second argument.
fn array_to_string(call: &mut Call<'_>) -> ValueResult {
    let crate::Type::Array(ty) = call.ty(0) else {
        return Ok(Value::Null);
    };
    call.context
        .charge_bytes(call.array(0).len().saturating_mul(call.text(1).len()))?;
    let texts = call
        .array(0)
        .iter()
        .filter(|element| !element.is_null())
        .map(|element| postgres::text_in(element, ty, &call.context.zone));
    Ok(texts.collect::<Vec<_>>().join(call.text(1)).into())
}

/// Returns whether the first array contains all elements of the second or, if not `needs_all`, any
/// of them.
fn contains_elements(call: &mut Call<'_>, needs_all: bool) -> ValueResult {
    call.context
        .charge_bytes(call.array(0).len().saturating_mul(call.array(1).len()))?;
    let is_there = |wanted: &Value| {
        !wanted.is_null()
            && call
                .array(0)
                .iter()
                .any(|element| are_not_distinct(element, wanted))
    };
    Ok(if needs_all {
        call.array(1).iter().all(is_there)
    } else {
        call.array(1).iter().any(is_there)
    }
    .into())
}

/// Generates the integers or timestamps from a start to an inclusive end, by a step.
fn series(call: &mut Call<'_>) -> ValueResult {
    let first = call.value(0);
    let interval = Interval::of(call.value(2));
    let step = call.integer_or(2, 1);
    let zone = call.zone(0).clone();
    let next = |at: &i64| {
        if matches!(first, Value::Timestamp(_)) {
            zone.after(*at, interval)
        } else {
            at.checked_add(step)
        }
    };
    let start = call.integer(0);
    let end = call.integer(1);
    let mut values = Vec::new();
    let direction = next(&start).ok_or_else(out_of_range)?.cmp(&start);
    if direction.is_eq() {
        return fail("the step is 0");
    }

    for at in std::iter::successors(Some(start), next).take_while(|at| at.cmp(&end) != direction) {
        call.context.charge_bytes(size_of::<Value>())?;
        values.push(match first {
            Value::Int32(_) => i32::try_from(at)?.into(),
            Value::Int64(_) => at.into(),
            _ => Value::Timestamp(at),
        });
    }
    Ok(values.into())
}
