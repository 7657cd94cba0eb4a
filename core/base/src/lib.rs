//! The vocabulary that every part of Ottla shares: ids, time, randomness, maps and traces.

pub mod feed;
pub mod ids;
pub mod json;
pub mod planted;
pub mod rng;
pub mod small_map;
pub mod time;
pub mod trace;
pub mod tree;
