//! The lags of a partition over time.

use crate::playground::GroupPast;

/// Returns the history of a group's lag on one partition, as `(time, lag)` pairs.
pub fn lags(past: &GroupPast, topic: &str, partition: i32) -> Vec<(u64, i64)> {
    let of = past.lags.iter().filter_map(|(at, lags)| {
        let lag = lags
            .iter()
            .find(|(own, index, _)| own == topic && *index == partition)?;
        Some((*at, lag.2))
    });
    of.collect()
}
