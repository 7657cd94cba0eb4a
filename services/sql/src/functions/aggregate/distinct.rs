//! The distinct values of an aggregate in a running query, which are told apart by their digests.

use md5::{Digest as _, Md5};

use super::sketch::Sketch;
use super::sums::Count;
use super::{Aggregator, Binding};
use crate::expression::{Context, EvaluationError};
use crate::{Result, Type, Value, values};

/// Stands for a value in a store. Digests are stored, so their computation cannot change.
pub(crate) type Digest = [u8; 16];

/// Creates the implementation of `COUNT_DISTINCT`.
pub(super) fn bind_count(binding: &mut Binding<'_>) -> Result<Box<dyn Aggregator>> {
    let rules = binding.rules;
    binding.is_distinct = !rules.has_inexact_states && !rules.merges;
    if binding.is_distinct {
        return Ok(Box::new(Count));
    }

    binding.state_type = Some(Type::Bytes);
    Ok(if rules.has_inexact_states {
        Box::new(Sketch(binding.input_type()))
    } else {
        Box::new(SessionCount)
    })
}

/// Returns the digest of the `input` of a query's aggregate number `index`. Values have the same
/// digest if a bounded query takes them for equal, also across the widening of a column.
pub(crate) fn digest(index: usize, input: &Value) -> Digest {
    let mut hasher = Md5::new();
    hasher.update((index as u64).to_be_bytes());
    feed(&mut hasher, input);
    hasher.finalize().into()
}

fn feed(hasher: &mut Md5, value: &Value) {
    let mut put = |kind: u8, bytes: &[u8]| {
        hasher.update([kind]);
        hasher.update((bytes.len() as u32).to_be_bytes());
        hasher.update(bytes);
    };
    match value {
        Value::Null => put(0, &[]),
        Value::Boolean(flag) => put(1, &[u8::from(*flag)]),
        Value::String(text) => match values::parse_instant(text) {
            Some(ns) => put(2, &ns.to_be_bytes()),
            None => put(3, text.as_bytes()),
        },
        Value::Bytes(bytes) => put(3, bytes),
        Value::Date(number) | Value::Time(number) => put(2, &number.to_be_bytes()),
        Value::Timestamp(ms) => put(2, &ms.to_be_bytes()),
        Value::Float32(number) => feed(hasher, &f64::from(*number).into()),
        Value::Float64(number) if number.is_nan() => put(4, &[]),
        // Adding zero makes −0 positive.
        Value::Float64(number) => put(4, &(number + 0.0).to_be_bytes()),
        Value::Decimal(number) => put(5, number.normalized().to_plain_string().as_bytes()),
        Value::Int8(_) | Value::Int16(_) | Value::Int32(_) | Value::Int64(_) => {
            put(5, value.as_i64().unwrap_or(0).to_string().as_bytes());
        }
        Value::Array(parts) | Value::Struct(parts) => {
            put(6, &(parts.len() as u64).to_be_bytes());
            parts.iter().for_each(|part| feed(hasher, part));
        }
        Value::Map(entries) => {
            let pair = |(key, value): &(Value, Value)| [digest(0, key), digest(0, value)];
            let mut pairs: Vec<_> = entries.iter().map(pair).collect();
            pairs.sort_unstable();
            put(7, pairs.as_flattened().as_flattened());
        }
    }
}

/// Moves the bytes out of an aggregate's state, leaving NULL.
pub(super) fn take_bytes(state: &mut Value) -> Vec<u8> {
    match std::mem::take(state) {
        Value::Bytes(bytes) => bytes.into(),
        _ => Vec::new(),
    }
}

/// `COUNT_DISTINCT` of a session. Sessions merge, so the state is all the digests, in their order.
#[derive(Debug)]
struct SessionCount;

impl SessionCount {
    fn insert(state: &mut Value, more: &[Digest]) {
        let mut bytes = take_bytes(state);
        for digest in more {
            if let Err(index) = bytes.as_chunks().0.binary_search(digest) {
                let position = index * size_of::<Digest>();
                bytes.splice(position..position, *digest);
            }
        }
        *state = bytes.into();
    }
}

impl Aggregator for SessionCount {
    fn initial(&self) -> Value {
        Vec::<u8>::new().into()
    }

    fn add(
        &self,
        state: &mut Value,
        input: &Value,
        _: &mut Context,
    ) -> Result<(), EvaluationError> {
        if !input.is_null() {
            Self::insert(state, &[digest(0, input)]);
        }
        Ok(())
    }

    fn merge(&self, state: &mut Value, mut other: Value) {
        Self::insert(state, take_bytes(&mut other).as_chunks().0);
    }

    fn result(&self, state: &Value) -> Value {
        let length = state.as_bytes().map_or(0, |bytes| bytes.len());
        Value::Int64((length / size_of::<Digest>()) as i64)
    }
}

#[cfg(test)]
mod tests {
    use ottla_formats::decimal;

    use super::*;

    #[test]
    fn equal_values_have_one_digest() {
        let number = |text| Value::from(decimal::parse(text).unwrap());
        let alike = [
            [100_i32.into(), number("100.00")],
            [0_i64.into(), number("0.0")],
            [0.0.into(), (-0.0).into()],
            [
                "2024-03-01T00:00:00Z".into(),
                "2024-03-01T09:00:00+09:00".into(),
            ],
        ];
        for [left, right] in &alike {
            assert_eq!(digest(0, left), digest(0, right), "{left:?}");
            assert_ne!(digest(0, left), digest(1, right));
        }

        let list = |texts: [&str; 2]| digest(0, &Value::Array(texts.map(Value::from).into()));
        assert_ne!(list(["ab", "c"]), list(["a", "bc"]));
    }

    #[test]
    fn the_stored_digests_stay() {
        assert_eq!(
            hex::encode(digest(1, &"서울".into())),
            "7659e9e0aebbe5455468c2c54b78c9d2"
        );
    }
}
