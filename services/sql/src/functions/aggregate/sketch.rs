//! An estimate of `COUNT_DISTINCT` in at most 16 KiB, the state of planner versions 1 to 3.
//!
//! The state is the sorted hashes of the values, until they would fill that room. From then on it
//! is the registers of a HyperLogLog. Its length tells the two apart.

use super::Aggregator;
use super::distinct::take_bytes;
use crate::expression::{Context, EvaluationError};
use crate::{Type, Value, values};

const INDEX_BITS: u32 = 14;
const REGISTERS: usize = 1 << INDEX_BITS;

/// The estimated number of distinct values of the given type.
#[derive(Debug)]
pub(super) struct Sketch(pub Type);

/// Adds a value's hash to the state of a distinct count. The state starts as a sorted list of
/// hashes, and becomes HyperLogLog registers when that list is full.
fn insert(state: &mut Vec<u8>, hash: [u8; 8]) {
    if state.len() == REGISTERS {
        let hash = u64::from_be_bytes(hash);
        let register = &mut state[(hash >> (64 - INDEX_BITS)) as usize];
        *register =
            (*register).max((hash << INDEX_BITS | 1 << (INDEX_BITS - 1)).leading_zeros() as u8 + 1);
    } else if let Err(position) = state.as_chunks().0.binary_search(&hash) {
        state.splice(position * 8..position * 8, hash);
        if state.len() >= REGISTERS {
            let hashes = std::mem::replace(state, vec![0; REGISTERS]);
            hashes
                .as_chunks()
                .0
                .iter()
                .for_each(|hash| insert(state, *hash));
        }
    }
}

impl Aggregator for Sketch {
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
            let mut json = String::new();
            let mut bytes = take_bytes(state);
            values::write_json(&mut json, input, &self.0);
            insert(
                &mut bytes,
                twox_hash::XxHash64::oneshot(0, json.as_bytes()).to_be_bytes(),
            );
            *state = bytes.into();
        }
        Ok(())
    }

    fn merge(&self, state: &mut Value, mut other: Value) {
        let mut both = [take_bytes(state), take_bytes(&mut other)];
        both.sort_by_key(Vec::len);
        let [smaller, mut larger] = both;
        match smaller.len() {
            REGISTERS => larger
                .iter_mut()
                .zip(smaller)
                .for_each(|(kept, other)| *kept = other.max(*kept)),
            _ => smaller
                .as_chunks()
                .0
                .iter()
                .for_each(|hash| insert(&mut larger, *hash)),
        }
        *state = larger.into();
    }

    fn result(&self, state: &Value) -> Value {
        let bytes = state.as_bytes().map_or(&[][..], |bytes| bytes);
        if bytes.len() != REGISTERS {
            return Value::Int64(bytes.len() as i64 / 8);
        }

        let size = REGISTERS as f64;
        let empty = bytes.iter().filter(|register| **register == 0).count() as f64;
        let sum: f64 = bytes
            .iter()
            .map(|register| 1.0 / (1_u64 << (register % 64)) as f64)
            .sum();
        let estimate = 0.7213 / (1.0 + 1.079 / size) * size * size / sum;

        // While many registers are empty, their number is the better measure.
        let estimate = if estimate <= 2.5 * size && empty > 0.0 {
            size * (size / empty).ln()
        } else {
            estimate
        };
        Value::Int64(estimate.round() as i64)
    }
}
