//! The vocabulary that all crates of Ottla share: ids, time, randomness and maps.

#![forbid(unsafe_code)]
#![warn(unreachable_pub)]

pub mod backoff;
pub mod change_events;
pub mod ids;
pub mod registry_error;
pub mod rng;
pub mod small_map;
pub mod time;
pub mod time_pattern;
pub mod tree;
