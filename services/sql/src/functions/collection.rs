//! Functions of arrays and maps, with and without lambdas, and the table functions.

use indexmap::IndexSet;
use ottla_formats::java;

use super::math::{greatest, least};
use super::{Call, Category, Function, form};
use crate::expression::{EvaluationError, ValueResult, exceed, fail};
use crate::{Value, values};

const ARRAY: Category = Category("ARRAY");
const MAP: Category = Category("MAP");
const LAMBDA: Category = Category("LAMBDA");
const TABLE: Category = Category("TABLE");

/// The most elements of `CUBE_EXPLODE`, as in ksqlDB.
const CUBE_ELEMENTS_MAX: usize = 20;

#[rustfmt::skip]
pub(super) const FUNCTIONS: &[Function] = &[
    ARRAY.function("ARRAY_CONCAT", "The elements of both arrays. One of them may be NULL.",
        &[form("first ARRAY<T>, second ARRAY<T> -> ARRAY<T>", |call| {
            Ok((!call.from(0).all(Value::is_null)).then(|| [call.array(0), call.array(1)].concat()).into())
        }).takes_null()]),
    ARRAY.function("ARRAY_CONTAINS", "Whether the value is an element.",
        &[form("array ARRAY<T>, value T -> BOOLEAN", |call| Ok(call.array(0).contains(call.value(1)).into())).takes_null()]),
    ARRAY.function("ARRAY_DISTINCT", "The elements, each once.",
        &[form("array ARRAY<T> -> ARRAY<T>", |call| to_array(&distinct_elements(call, 0)))]),
    ARRAY.function("ARRAY_EXCEPT", "The elements of the first array that the second lacks, each once.",
        &[form("first ARRAY<T>, second ARRAY<T> -> ARRAY<T>", |call| to_array(distinct_elements(call, 0).difference(&distinct_elements(call, 1))))]),
    ARRAY.function("ARRAY_INTERSECT", "The elements that both arrays have, each once.",
        &[form("first ARRAY<T>, second ARRAY<T> -> ARRAY<T>", |call| to_array(distinct_elements(call, 0).intersection(&distinct_elements(call, 1))))]),
    ARRAY.function("ARRAY_JOIN", "The texts of the elements with a delimiter between them, or a comma.",
        &[form("array ARRAY<T>, delimiter STRING? -> STRING", join).takes_null()]),
    ARRAY.function("ARRAY_LENGTH", "The number of elements.",
        &[form("array ARRAY<T> -> INTEGER", |call| Ok((call.array(0).len() as i32).into()))]),
    ARRAY.function("ARRAY_MAX", "The greatest element that is not NULL.",
        &[form("array ARRAY<T> -> T", |call| Ok(greatest(sortable_elements(call)?.iter())))]),
    ARRAY.function("ARRAY_MIN", "The least element that is not NULL.",
        &[form("array ARRAY<T> -> T", |call| Ok(least(sortable_elements(call)?.iter())))]),
    ARRAY.function("ARRAY_REMOVE", "The elements that differ from the value.",
        &[form("array ARRAY<T>, value T -> ARRAY<T>", |call| {
            let kept = call.array(0).iter().filter(|element| *element != call.value(1));
            Ok((!call.value(0).is_null()).then(|| Value::Array(kept.cloned().collect())).into())
        }).takes_null()]),
    ARRAY.function("ARRAY_SORT", "The elements in order, 'ASC' or else 'DESC'. NULL comes last.",
        &[form("array ARRAY<T>, direction STRING? -> ARRAY<T>", sort)]),
    ARRAY.function("ARRAY_UNION", "The elements of both arrays, each once.",
        &[form("first ARRAY<T>, second ARRAY<T> -> ARRAY<T>", |call| to_array(distinct_elements(call, 0).union(&distinct_elements(call, 1))))]),
    ARRAY.function("GENERATE_SERIES", "The numbers from the start to the end, both included.",
        &[form("start #, end #, step INTEGER? -> ARRAY<#>", series).each(&["INTEGER", "BIGINT"])]),
    ARRAY.function("SLICE", "The elements from one position to another, both included. NULL stands for that end.",
        &[form("array ARRAY<T>, from INTEGER, to INTEGER -> ARRAY<T>", slice).takes_null()]),

    MAP.function("AS_MAP", "The map of each key to the value at the same position.",
        &[form("keys ARRAY<STRING>, values ARRAY<T> -> MAP<STRING, T>", |call| {
            let values = call.array(1).iter().cloned().chain(std::iter::repeat(Value::Null));
            Ok(java::hash_map(call.array(0).iter().cloned().zip(values).collect()).into())
        })]),
    MAP.function("ENTRIES", "The entries of a map, if wanted in the order of their keys.",
        &[form("map MAP<STRING, T>, sorted BOOLEAN -> ARRAY<STRUCT<K STRING, V T>>", entries)]),
    MAP.function("MAP_KEYS", "The keys.", &[form("map MAP<K, V> -> ARRAY<K>", |call| {
        Ok(Value::Array(call.map(0).iter().map(|(key, _)| key.clone()).collect()))
    })]),
    MAP.function("MAP_UNION", "The entries of both maps; the second wins. One of them may be NULL.",
        &[form("first MAP<K, V>, second MAP<K, V> -> MAP<K, V>", |call| {
            Ok((!call.from(0).all(Value::is_null)).then(|| java::hash_map([call.map(0), call.map(1)].concat())).into())
        }).takes_null()]),
    MAP.function("MAP_VALUES", "The values.", &[form("map MAP<K, V> -> ARRAY<V>", |call| {
        Ok(Value::Array(call.map(0).iter().map(|(_, value)| value.clone()).collect()))
    })]),

    LAMBDA.function("FILTER", "The elements or entries for which the lambda gives TRUE.", &[
        form("array ARRAY<T>, test (T) => BOOLEAN -> ARRAY<T>", |call| {
            filter(call, call.array(0), |element| vec![element]).map(Value::Array)
        }),
        form("map MAP<K, V>, test (K, V) => BOOLEAN -> MAP<K, V>", |call| {
            filter(call, call.map(0), |(key, value)| vec![key, value]).map(Value::Map)
        }),
    ]),
    LAMBDA.function("REDUCE", "The state after the lambda has added each element or entry to it.", &[
        form("array ARRAY<T>, state S, add (S, T) => S -> S", reduce).takes_null(),
        form("map MAP<K, V>, state S, add (S, K, V) => S -> S", reduce).takes_null(),
    ]),
    LAMBDA.function("TRANSFORM", "The lambda's value for each element, or a new key and value for each entry.", &[
        form("array ARRAY<T>, element (T) => R -> ARRAY<R>", |call| {
            call.array(0).iter().map(|element| call.apply(1, &[element])).collect::<Result<_, _>>().map(Value::Array)
        }),
        form("map MAP<K, V>, key (K, V) => R, value (K, V) => S -> MAP<R, S>", transform_map),
    ]),

    TABLE.function("CUBE_EXPLODE", "A row for each way to replace some of the elements by NULL.",
        &[form("array ARRAY<T> -> ARRAY<T>", cube)]),
    TABLE.function("EXPLODE", "A row for each element.", &[form("array ARRAY<T> -> T", |call| Ok(call.value(0).clone()))]),
];

/// Returns the distinct elements of the array argument at `index`, in their order.
fn distinct_elements<'a>(call: &Call<'a>, index: usize) -> IndexSet<&'a Value> {
    call.array(index).iter().collect()
}

/// Copies the elements into an array value.
fn to_array<'a>(elements: impl IntoIterator<Item = &'a &'a Value>) -> ValueResult {
    Ok(Value::Array(
        elements.into_iter().copied().cloned().collect(),
    ))
}

/// Returns the elements of the array in the call's first argument. Fails if any is an array, map or
/// struct, which cannot be sorted.
fn sortable_elements<'a>(call: &Call<'a>) -> Result<&'a [Value], EvaluationError> {
    match call
        .array(0)
        .iter()
        .any(|element| matches!(element, Value::Array(_) | Value::Map(_) | Value::Struct(_)))
    {
        true => fail("the elements are arrays, maps or structs"),
        false => Ok(call.array(0)),
    }
}

/// Joins an array's elements into a string, separated by the second argument or else by commas.
fn join(call: &mut Call<'_>) -> ValueResult {
    let delimiter = if call.count() > 1 { call.text(1) } else { "," };
    call.context
        .charge_bytes(call.array(0).len().saturating_mul(delimiter.len()))?;
    let texts: Vec<String> = sortable_elements(call)?
        .iter()
        .map(values::primitive_text)
        .collect();
    Ok((!call.value(0).is_null())
        .then(|| texts.join(delimiter))
        .into())
}

/// Implements `ARRAY_SORT`, which puts NULL last in either direction. An unknown direction gives
/// NULL.
fn sort(call: &mut Call<'_>) -> ValueResult {
    let mut elements = sortable_elements(call)?.to_vec();
    elements.sort_by(values::standard_order);
    let present = elements.partition_point(|element| !element.is_null());
    match call.value(1).as_str().map(str::to_uppercase).as_deref() {
        None | Some("ASC" | "ASCENDING") => {}
        Some("DESC" | "DESCENDING") => elements[..present].reverse(),
        Some(_) => return Ok(Value::Null),
    }
    Ok(elements.into())
}

/// Generates the integers from a start to an inclusive end, with an optional step.
fn series(call: &mut Call<'_>) -> ValueResult {
    let start = i128::from(call.integer(0));
    let end = i128::from(call.integer(1));
    let step = i128::from(call.integer_or(2, if end > start { 1 } else { -1 }));
    if step == 0 || (end - start).signum() == -step.signum() {
        return fail("the step does not lead from the start to the end");
    }

    let count = (end - start) / step + 1;
    call.context.charge_bytes(
        usize::try_from(count)
            .unwrap_or(usize::MAX)
            .saturating_mul(size_of::<Value>() / 2),
    )?;

    let is_small = matches!(call.value(0), Value::Int32(_));
    let numbers = (0..count).map(|index| start + index * step);
    Ok(Value::Array(
        numbers
            .map(|number| {
                if is_small {
                    (number as i32).into()
                } else {
                    (number as i64).into()
                }
            })
            .collect(),
    ))
}

/// Implements `SLICE`, which returns an array's elements between two inclusive positions, counted
/// from 1.
fn slice(call: &mut Call<'_>) -> ValueResult {
    if call.value(0).is_null() {
        return Ok(Value::Null);
    }

    let elements = call.array(0);
    let start = usize::try_from(call.integer_or(1, 1).saturating_sub(1)).ok();
    let end = usize::try_from(call.integer_or(2, elements.len() as i64)).ok();
    let part = start
        .zip(end)
        .and_then(|(start, end)| elements.get(start..end));
    Ok(part.map(<[Value]>::to_vec).into())
}

/// Converts a map to an array of key and value structs, sorted if the second argument is true.
fn entries(call: &mut Call<'_>) -> ValueResult {
    let entries = call
        .map(0)
        .iter()
        .map(|(key, value)| Value::Struct(vec![key.clone(), value.clone()]));
    let mut entries: Vec<Value> = entries.collect();
    if call.value(1).as_bool() == Some(true) {
        entries.sort_by(values::order);
    }
    Ok(entries.into())
}

/// Returns the items for which the call's lambda is true. `parameters` turns an item into the
/// lambda's arguments.
fn filter<T: Clone>(
    call: &mut Call<'_>,
    items: &[T],
    parameters: fn(&T) -> Vec<&Value>,
) -> Result<Vec<T>, EvaluationError> {
    let mut kept = Vec::new();
    for item in items {
        if call.apply(1, &parameters(item))? == Value::Boolean(true) {
            kept.push(item.clone());
        }
    }
    Ok(kept)
}

/// Implements `REDUCE`, which folds an array or a map into an initial state with a lambda.
fn reduce(call: &mut Call<'_>) -> ValueResult {
    if call.value(1).is_null() {
        return Ok(Value::Null);
    }

    let state = call
        .array(0)
        .iter()
        .try_fold(call.value(1).clone(), |state, element| {
            call.apply(2, &[&state, element])
        })?;
    call.map(0).iter().try_fold(state, |state, (key, value)| {
        call.apply(2, &[&state, key, value])
    })
}

/// Implements `TRANSFORM` for a map: one lambda computes each new key, and another each new value.
/// Fails if two entries get the same key.
fn transform_map(call: &mut Call<'_>) -> ValueResult {
    let mut entries = Vec::new();
    for (key, value) in call.map(0) {
        entries.push((call.apply(1, &[key, value])?, call.apply(2, &[key, value])?));
    }
    let entries = java::hash_map(entries);
    if entries.len() < call.map(0).len() {
        fail("two entries get the same key")
    } else {
        Ok(entries.into())
    }
}

/// Implements `CUBE_EXPLODE`, which lists every way of replacing some array elements with NULL.
/// `[1, 2]` gives `[NULL, NULL]`, `[NULL, 2]`, `[1, NULL]` and `[1, 2]`, in that order. An element
/// that is already NULL adds no rows.
fn cube(call: &mut Call<'_>) -> ValueResult {
    let elements = call.array(0);
    if elements.len() > CUBE_ELEMENTS_MAX {
        return exceed(format!(
            "the array has more than {CUBE_ELEMENTS_MAX} elements"
        ));
    }

    let present = elements.iter().filter(|element| !element.is_null()).count();
    call.context
        .charge_bytes(values::weight(call.value(0)).saturating_mul(1 << present))?;
    let rows = (0..1_usize << present).map(|kept| {
        let mut bits = (0..present).rev().map(|bit| kept >> bit & 1 == 1);
        let row = elements.iter().map(|element| {
            (!element.is_null() && bits.next() == Some(true)).then(|| element.clone())
        });
        Value::Array(row.map(Value::from).collect())
    });
    Ok(Value::Array(rows.collect()))
}
