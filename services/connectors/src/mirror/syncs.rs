//! Offset syncs, which map a partition's source offsets to target offsets.
//!
//! Java's sync is one pair of offsets, so a lagging group is translated to an offset before its
//! true position. Ours also says how far back offsets map one to one, which makes translation
//! exact.

/// The maximum number of runs kept for each partition.
const MAX_RUNS: usize = 1024;

/// A run of mirrored records whose offsets are consecutive in both the source and the target
/// cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct OffsetRange {
    /// The first source offset. The range includes `last`, whose target offset is
    /// `last_downstream`.
    pub(super) first: i64,
    pub(super) last: i64,
    pub(super) last_downstream: i64,
}

/// The state that decides when MirrorMaker writes a partition's next offset sync, which maps source
/// offsets to target offsets. It compares the latest gapless range of replicated offsets with the
/// range last reported.
#[derive(Default)]
pub(super) struct Progress {
    run: Option<OffsetRange>,
    told: Option<OffsetRange>,
}

impl Progress {
    /// Records that the source offset `upstream` was mirrored to the target offset `downstream`. If
    /// either offset has jumped, returns the preceding run of consecutive offsets, to be published
    /// as an offset sync. The run is not returned if the last sync is within `lag_max` records.
    pub(super) fn copied(
        &mut self,
        upstream: i64,
        downstream: i64,
        lag_max: i64,
    ) -> Option<OffsetRange> {
        let first = self
            .run
            .filter(|run| (run.last + 1, run.last_downstream + 1) == (upstream, downstream));
        let ended = if first.is_none() {
            self.take_due_range(lag_max)
        } else {
            None
        };
        self.run = Some(OffsetRange {
            first: first.map_or(upstream, |run| run.first),
            last: upstream,
            last_downstream: downstream,
        });
        ended
    }

    /// Takes the latest range of mirrored offsets if MirrorMaker should publish an offset sync for
    /// it, and marks it as published. Returns `None` while the last published sync is at most
    /// `lag_max` records behind.
    pub(super) fn take_due_range(&mut self, lag_max: i64) -> Option<OffsetRange> {
        if self.run == self.told {
            return None;
        }
        let run = self.run?;
        let is_near = |told: OffsetRange| {
            told.last < run.last
                && (0..=lag_max).contains(&(run.last_downstream - told.last_downstream))
        };
        (!self.told.is_some_and(is_near)).then(|| *self.told.insert(run))
    }
}

/// A partition's ranges of offsets that map one to one from source to target, in source order. The
/// checkpoint task translates committed offsets with them.
#[derive(Default)]
pub(super) struct OffsetRanges(Vec<OffsetRange>);

impl OffsetRanges {
    /// Records which target offsets a range of source offsets was mirrored to, as an offset sync
    /// reports. If a source offset was mirrored more than once, the newest mapping wins.
    pub(super) fn add(&mut self, run: OffsetRange) {
        self.0
            .truncate(self.0.partition_point(|known| known.first < run.first));
        // Target offsets only grow, so the known runs belong to an earlier remote topic.
        if self
            .last_downstream()
            .is_some_and(|last| last >= run.last_downstream - (run.last - run.first))
        {
            self.0.clear();
        }

        if self.0.len() == MAX_RUNS {
            // Thin out the older half. Groups far behind then reread more records.
            let mut index = 0..;
            self.0.retain(|_| {
                index
                    .next()
                    .is_some_and(|index| index % 2 == 0 || index > MAX_RUNS / 2)
            });
        }
        self.0.push(run);
    }

    /// Returns the target offset of the latest offset sync, or `None` if there is none.
    pub(super) fn last_downstream(&self) -> Option<i64> {
        self.0.last().map(|run| run.last_downstream)
    }

    /// Translates a group's committed offset in the source cluster, `upstream`, to an offset in the
    /// target. A consumer that resumes there may reread records, but misses none. Returns `None` if
    /// no known mapping goes back that far.
    pub(super) fn translate(&self, upstream: i64) -> Option<i64> {
        let run = self.0[..self.0.partition_point(|run| run.first <= upstream)].last()?;
        Some(run.last_downstream + (upstream - run.last).min(1))
    }
}

#[cfg(test)]
mod tests {
    use ottla_base::rng::Rng;

    use super::*;

    /// The syncs of these pairs of offsets, as their reader knows them.
    fn synced(copied: &[(i64, i64)], lag_max: i64) -> OffsetRanges {
        let mut progress = Progress::default();
        let mut runs = OffsetRanges::default();
        let ended: Vec<_> = copied
            .iter()
            .filter_map(|&(up, down)| progress.copied(up, down, lag_max))
            .collect();
        for run in ended.into_iter().chain(progress.take_due_range(0)) {
            runs.add(run);
        }
        runs
    }

    #[test]
    fn records_without_gaps_are_translated_exactly() {
        let runs = synced(&Vec::from_iter((500..1500).zip(0..)), 100);
        assert_eq!(
            [499, 500, 777, 1500, 2000].map(|at| runs.translate(at)),
            [None, Some(0), Some(277), Some(1000), Some(1000)]
        );
    }

    #[test]
    fn a_translation_skips_nothing_and_repeats_little() {
        let mut random = Rng::from_seed(1);
        for lag_max in [0, 10, 100] {
            let mut step = || {
                if random.chance(1, 20) {
                    2 + random.below(3) as i64
                } else {
                    1
                }
            };
            let copied = std::iter::successors(Some((0, 0)), |(up, down)| {
                Some((up + step(), down + step()))
            });
            let copied: Vec<_> = copied.take(5000).collect();
            let runs = synced(&copied, lag_max);
            for &(upstream, downstream) in &copied {
                let repeated = downstream - runs.translate(upstream).unwrap();
                assert!((0..=lag_max).contains(&repeated), "{upstream}: {repeated}");
            }
        }
    }

    #[test]
    fn the_runs_of_a_partition_are_bounded() {
        let runs = synced(&Vec::from_iter((0..50_000).map(|at| (2 * at, at))), 0);
        assert!(runs.0.len() <= MAX_RUNS);
        assert_eq!(
            [0, 99_000].map(|at| runs.translate(at)),
            [Some(0), Some(49_500)]
        );
    }
}
