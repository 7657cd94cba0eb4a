//! Groups without members, of which a cluster may have thousands. Only the most recently active get
//! windows and a history. For the others the tracker keeps the offsets and reports the total lag.

use std::cmp::Reverse;

use ottla_base::time::Timestamp;
use ottla_base::tree::BTreeMap;

use super::{Group, Partition, Tracker};
use crate::log::Log;
use crate::window::Window;
use crate::{Cause, Commit, GroupStatus, Status, TopicLag};

/// The most windows for groups that do not seem to be consuming.
pub(super) const WINDOWS_MAX: usize = 2_500;
/// A group without members counts as dead this long after its last commit.
const DEAD_MS: i64 = 12 * 3_600_000;

impl Tracker {
    /// Bounds the lag tracker's memory by choosing which groups keep a history of recent commits.
    /// Groups that are consuming always do. Idle groups share a budget of `WINDOWS_MAX` partitions,
    /// most recently active first. Groups beyond the budget keep only their last offsets.
    pub(super) fn allot_commit_histories(&mut self, now: Timestamp) {
        let mut groups = Vec::from_iter(self.groups.values_mut());
        groups.sort_by_cached_key(|group| Reverse(group.active_at));
        self.spare_windows_used = 0;
        for group in groups {
            if group
                .membership
                .as_ref()
                .is_some_and(|membership| membership.members > 0)
            {
                group.active_at = now;
                group.is_consumer = true;
            }

            let count = group.windows.len() + group.bare_offsets.len();
            let count = if group.is_consumer && !group.is_dead(now) {
                0
            } else {
                count
            };
            if self.keeps_all_windows || self.spare_windows_used + count <= WINDOWS_MAX {
                self.spare_windows_used += count;
                group.open_windows(now);
            } else {
                group.discard_history();
            }
        }
    }
}

impl Group {
    /// Returns whether the group has had no member and no commit for over `DEAD_MS`.
    pub(super) fn is_dead(&self, now: Timestamp) -> bool {
        now.saturating_sub(self.active_at) > DEAD_MS
    }

    /// Records that the group was active at time `at`, when it committed an offset. A second commit
    /// on the same partition marks it as really consuming, rather than just having had its offsets
    /// set.
    pub(super) fn note_commit(&mut self, partition: &Partition, at: Timestamp) {
        self.is_consumer |=
            self.windows.contains_key(partition) || self.bare_offsets.contains_key(partition);
        self.active_at = self.active_at.max(at);
    }

    /// Decides whether to keep a history of the group's commits (true) or only its last offsets
    /// (false). An active group always gets a history, which this starts. An inactive group keeps
    /// an existing history, or gets one if it is new and `has_room` says that the limit allows it.
    pub(super) fn try_track_history(&mut self, now: Timestamp, has_room: bool) -> bool {
        let has_members = self
            .membership
            .as_ref()
            .is_some_and(|membership| membership.members > 0);
        if has_members || self.is_consumer && !self.is_dead(now) {
            self.open_windows(now);
            return true;
        }
        !self.windows.is_empty() || has_room && self.bare_offsets.is_empty()
    }

    /// Starts full lag tracking for a consumer group that was inactive, for which only the last
    /// committed offsets were kept. Each partition gets a window of recent commits that begins with
    /// its kept offset.
    fn open_windows(&mut self, now: Timestamp) {
        for (partition, (offset, timestamp)) in std::mem::take(&mut self.bare_offsets) {
            self.windows.insert(
                partition,
                Window::new(Commit {
                    offset,
                    timestamp,
                    observed_at: now,
                    lag: None,
                }),
            );
        }
    }

    /// Drops an inactive group's commit and lag history, keeping only the last commit of each
    /// partition.
    fn discard_history(&mut self) {
        for (partition, window) in std::mem::take(&mut self.windows) {
            self.bare_offsets
                .insert(partition, (window.offset(), window.last.committed_at));
        }
        self.history = [].into();
    }

    /// Returns `status` with the total and per-topic lag of this inactive consumer group, measured
    /// from its last committed offsets to the end offsets in `logs`.
    pub(super) fn with_inactive_lag(
        &self,
        status: GroupStatus,
        logs: &BTreeMap<Partition, Log>,
    ) -> GroupStatus {
        let mut topics = BTreeMap::<&String, Option<i64>>::new();
        for (partition, (offset, _)) in &self.bare_offsets {
            let Some(log) = logs.get(partition) else {
                continue;
            };
            let sum = topics.entry(&partition.0).or_insert(Some(0));
            *sum = sum
                .zip(log.end())
                .map(|(sum, end)| sum.saturating_add(end.saturating_sub(*offset).max(0)));
        }

        GroupStatus {
            totallag: topics
                .values()
                .try_fold(0_i64, |sum, lag| Some(sum.saturating_add((*lag)?))),
            partition_count: self.bare_offsets.len(),
            topics: topics
                .into_iter()
                .map(|(topic, lag)| TopicLag {
                    topic: topic.clone(),
                    lag,
                    status: Status::Ok,
                })
                .collect(),
            cause: Cause::Inactive,
            reason: Cause::Inactive.english(),
            ..status
        }
    }
}
