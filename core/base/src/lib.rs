//! The vocabulary that every part of Ottla shares: ids, time, randomness, maps and traces.

#![forbid(unsafe_code)]

pub mod backoff;
pub mod feed;
pub mod ids;
pub mod json;
pub mod planted;
pub mod rng;
pub mod small_map;
pub mod time;
pub mod time_pattern;
pub mod trace;
pub mod tree;
