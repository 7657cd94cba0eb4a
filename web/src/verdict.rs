//! The lags of a partition over time, and the first release's guess at their meaning. The page
//! itself shows the engine's verdicts, which come from `ottla-lag`.

use crate::i18n::Text;
use crate::playground::{GroupPast, OffsetView};

/// The time without a commit after which a group counts as stalled, in virtual µs.
const STALL_US: u64 = 12_000_000;

/// An assessment of a group's progress on a partition, made from its lag over time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    Fine,
    Slow,
    Stalled,
}

/// Judges a group's progress on a partition from its lag over time, and returns the verdict with
/// its reason. `is_owned` says whether a member has the partition.
pub fn verdict(offset: &OffsetView, is_owned: bool, past: &GroupPast) -> (Verdict, Text) {
    if offset.lag <= 0 {
        return (Verdict::Fine, Text::CaughtUp);
    }
    if !is_owned {
        return (Verdict::Stalled, Text::NobodyReads);
    }

    let lags = lags(past, &offset.topic, offset.partition);
    let Some(since) = lags.last().and_then(|(at, _)| at.checked_sub(STALL_US)) else {
        return (Verdict::Fine, Text::CatchingUp);
    };
    let late: Vec<i64> = lags
        .iter()
        .filter(|(at, _)| *at >= since)
        .map(|(_, lag)| *lag)
        .collect();

    // A group that has just rebalanced is not judged yet.
    let begun = past.shares.back().map_or(0, |share| share.from_us);
    let is_whole = begun <= since && lags.first().is_some_and(|(at, _)| *at <= since);
    match is_whole && late.is_sorted() {
        true if late.first() == late.last() => (Verdict::Stalled, Text::ReadsNothing),
        true => (Verdict::Slow, Text::WritesFaster),
        false => (Verdict::Fine, Text::CatchingUp),
    }
}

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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lag_has_a_reason() {
        let past = |lags: &[i64]| GroupPast {
            lags: lags
                .iter()
                .zip(0..)
                .map(|(lag, at)| (at * 1_000_000, vec![("t".into(), 0, *lag)]))
                .collect(),
            ..GroupPast::default()
        };
        let offset = |lag| OffsetView {
            topic: "t".into(),
            lag,
            ..OffsetView::default()
        };

        let growing: Vec<i64> = (1..20).collect();
        let cases = [
            (0, true, past(&[]), Text::CaughtUp),
            (3, false, past(&[3]), Text::NobodyReads),
            (3, true, past(&[3; 5]), Text::CatchingUp),
            (3, true, past(&[3; 20]), Text::ReadsNothing),
            (19, true, past(&growing), Text::WritesFaster),
        ];
        for (lag, is_owned, past, why) in cases {
            assert_eq!(verdict(&offset(lag), is_owned, &past).1, why);
        }
    }
}
