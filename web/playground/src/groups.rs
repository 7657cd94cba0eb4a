//! [`GroupPasts`]: the groups' lag and assignments, sampled once per virtual second.

use std::collections::VecDeque;

use ottla_base::small_map::SmallMap;
use serde::{Deserialize, Serialize};

use super::view::GroupView;

/// The sampling interval, in virtual µs.
const LOOK_US: u64 = 1_000_000;
/// The most samples that are kept.
const LOOKS_MAX: usize = 60;
/// The most assignments that are kept.
const SHARES_MAX: usize = 30;

/// The recent history of a consumer group: samples of its lag, and its partition assignments.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct GroupPast {
    /// Each sample's time, and its lag by topic and partition.
    pub lags: VecDeque<(u64, Vec<(String, i32, i64)>)>,
    /// The assignments, the oldest first.
    pub shares: VecDeque<ShareView>,
}

/// The assignment of partitions to a consumer group's members in one generation, with the time at
/// which that generation began.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ShareView {
    /// The start of this assignment, in virtual µs.
    pub from_us: u64,
    pub generation: i32,
    /// Topic, partition, and the id of the member that has it.
    pub owners: Vec<(String, i32, String)>,
}

/// The recent history of each consumer group's lag and assignments, by group id.
#[derive(Clone, Debug, Default)]
pub(crate) struct GroupPasts {
    by_id: SmallMap<String, GroupPast>,
    look_at_us: u64,
}

impl GroupPasts {
    /// Tells whether the consumer groups' lag and assignments should be sampled now. Returns true
    /// at most once in each sampling interval.
    pub(crate) fn is_due(&mut self, now_us: u64) -> bool {
        let is_due = now_us >= self.look_at_us;
        if is_due {
            self.look_at_us = now_us - now_us % LOOK_US + LOOK_US;
        }
        is_due
    }

    /// Adds each consumer group's current lag and assignment to its history, and forgets the groups
    /// that are gone.
    pub(crate) fn look(&mut self, now_us: u64, groups: Vec<GroupView>) {
        self.by_id
            .retain(|id, _| groups.iter().any(|group| group.id == *id));
        for group in groups {
            let past = self.by_id.or_default(group.id);
            let lags = group
                .offsets
                .iter()
                .map(|offset| (offset.topic.clone(), offset.partition, offset.lag));
            past.lags.push_back((now_us, lags.collect()));
            if past.lags.len() > LOOKS_MAX {
                past.lags.pop_front();
            }

            let owners = group.members.iter().flat_map(|member| {
                member
                    .partitions
                    .iter()
                    .map(|(topic, index)| (topic.clone(), *index, member.id.clone()))
            });
            let share = ShareView {
                from_us: now_us,
                generation: group.generation,
                owners: owners.collect(),
            };
            let is_same = |last: &ShareView| {
                (last.generation, &last.owners) == (share.generation, &share.owners)
            };
            if !past.shares.back().is_some_and(is_same) {
                past.shares.push_back(share);
            }

            if past.shares.len() > SHARES_MAX {
                past.shares.pop_front();
            }
        }
    }

    /// Returns each consumer group's id with its recent lag and assignments.
    pub(crate) fn view(&self) -> Vec<(String, GroupPast)> {
        self.by_id
            .iter()
            .map(|(id, past)| (id.clone(), past.clone()))
            .collect()
    }
}
