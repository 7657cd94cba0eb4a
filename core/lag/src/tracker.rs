//! [`Tracker`]: the known state of groups and logs, and the report on it.

#[cfg(test)]
mod consumers;
mod inactive;
#[cfg(test)]
mod tests;

use std::collections::VecDeque;

use ottla_base::time::Timestamp;
use ottla_base::tree::{BTreeMap, BTreeSet, IntoTree as _};
use ottla_protocol::Uuid;

use self::inactive::WINDOWS_MAX;
use crate::log::{Log, push_bounded};
use crate::rules::{RuleInput, is_backlog, lag_without_commits};
use crate::window::{Probe, SLOTS, Window};
use crate::{Cause, Commit, GroupStatus, PartitionStatus, Report, RuleSet, Rules, Status};

/// Ten minutes of a group's total lag.
const HISTORY_MAX: usize = 120;

/// A topic name and a partition index.
pub(crate) type Partition = (String, i32);

/// The state from which consumer groups' lag is evaluated: their commits, their members and the log
/// end offsets. These may arrive in any order. All times are wall-clock times in ms.
#[derive(Clone, Debug, Default)]
pub struct Tracker {
    rules: Rules,
    logs: BTreeMap<Partition, Log>,
    topic_ids: BTreeMap<String, Uuid>,
    groups: BTreeMap<String, Group>,
    spare_windows_used: usize,
    /// Whether [`WINDOWS_MAX`] does not hold, since only a few groups are watched.
    pub(crate) keeps_all_windows: bool,
}

/// A group's type, state, member count and partition owners, as its coordinator reports them.
#[derive(Clone, Debug, Default)]
pub struct Membership {
    /// `classic`, `consumer`, `streams` or `share`.
    pub group_type: String,
    /// The group's state, as ListGroups reports it.
    pub state: String,
    /// The coordinator, unless it has failed to answer.
    pub coordinator: Option<i32>,
    /// False for a group whose consumers only `assign` partitions.
    pub has_had_members: bool,
    /// The current number of members.
    pub members: usize,
    /// The owner of each assigned partition, by topic and index.
    pub owners: BTreeMap<(String, i32), Owner>,
}

/// The member that a partition is assigned to.
#[derive(Clone, Debug, Default)]
pub struct Owner {
    pub host: String,
    pub client_id: String,
    /// The member's index in the group, since members often share their host and `client.id`.
    pub(crate) member: usize,
}

/// The lag tracker's state for one consumer group: its membership, recent commits and lag history.
#[derive(Clone, Debug, Default)]
struct Group {
    /// `None` unless a broker lists it.
    membership: Option<Membership>,
    windows: BTreeMap<Partition, Window>,
    /// The offsets and their commit times, while the group has no windows.
    bare_offsets: BTreeMap<Partition, (i64, Timestamp)>,
    /// The last time at which the group had a member or committed.
    active_at: Timestamp,
    /// Whether it was seen with members, or has committed on a partition more than once.
    is_consumer: bool,
    history: VecDeque<(Timestamp, i64)>,
    /// The assigned partitions without a commit, each with its log end offset at the assignment.
    uncommitted: BTreeMap<Partition, i64>,
    commit_interval_ms: i64,
}

/// A planned fetch at one offset of a partition, to learn the timestamp of the oldest record that
/// the listed groups have not read.
#[derive(Clone, Debug)]
pub(crate) struct PlannedProbe {
    pub(crate) partition: Partition,
    pub(crate) offset: i64,
    groups: Vec<String>,
}

impl Tracker {
    /// Creates an empty consumer lag tracker, which evaluates groups by `rules`.
    pub fn new(rules: Rules) -> Self {
        Self {
            rules,
            ..Self::default()
        }
    }

    /// Records a partition's high watermark. `end` is `None` if its leader is unreachable.
    pub fn sample(&mut self, now: Timestamp, partition: (String, i32), end: Option<i64>) {
        let log = self.logs.entry(partition).or_default();
        match end {
            Some(end) => log.sample(now, end),
            None => {
                log.unreachable_since.get_or_insert(now);
            }
        }
    }

    /// Records a tracked partition's log start offset; other partitions are ignored. Fetch this
    /// offset before the groups' committed offsets. Kafka Streams deletes records right after
    /// committing them, so the opposite order would make them look deleted before they were read.
    pub fn sample_start(&mut self, partition: &(String, i32), start: i64) {
        if let Some(log) = self.logs.get_mut(partition) {
            log.start = Some(start);
        }
    }

    /// Records a partition's last stable offset, which matters only while an open transaction holds
    /// it below the high watermark. Fetch the high watermark first, or new appends could look like
    /// an open transaction.
    pub fn sample_last_stable_offset(&mut self, partition: &(String, i32), offset: i64) {
        if let Some(log) = self.logs.get_mut(partition) {
            log.last_stable_offset = log.end().filter(|end| offset < *end).map(|_| offset);
        }
    }

    /// Forgets the sampled log offsets of the topics for which `exists` returns false.
    pub(crate) fn retain_topics(&mut self, exists: impl Fn(&str) -> bool) {
        self.logs.retain(|(topic, _), _| exists(topic));
    }

    /// Updates the tracker with the current id of every topic. The offsets tracked for deleted or
    /// recreated topics are discarded.
    pub(crate) fn set_topics(&mut self, ids: BTreeMap<String, Uuid>) {
        let before = std::mem::take(&mut self.topic_ids);
        self.retain_topics(|topic| {
            ids.get(topic)
                .is_some_and(|id| before.get(topic) == Some(id))
        });
        self.topic_ids = ids;
    }

    /// Records that `group` has committed `offset` in a partition. `at` is the commit's time by the
    /// group coordinator's clock, and `now` is the lag tracker's own time.
    pub fn commit(
        &mut self,
        now: Timestamp,
        group: &str,
        partition: (String, i32),
        offset: i64,
        at: Timestamp,
    ) {
        let commit = Commit {
            offset,
            timestamp: at,
            observed_at: now,
            lag: None,
        };
        let rules = self.rules.set;
        let group = self.groups.entry(group.to_owned()).or_default();
        group.note_commit(&partition, at);
        if !group.try_track_history(
            now,
            self.keeps_all_windows || self.spare_windows_used < WINDOWS_MAX,
        ) {
            group.bare_offsets.insert(partition, (offset, at));
            return;
        }

        self.spare_windows_used += usize::from(!group.windows.contains_key(&partition));
        group
            .windows
            .entry(partition)
            .and_modify(|window| window.add(commit, rules))
            .or_insert_with(|| Window::new(commit));
    }

    /// Records how often `group` says that it commits. A consumer declares that by putting
    /// `ottla.commit.interval.ms.v1=N` in its offset commit `metadata`.
    pub(crate) fn update_commit_interval(&mut self, group: &str, metadata: &str) {
        let ms = metadata
            .strip_prefix("ottla.commit.interval.ms.v1=")
            .and_then(|ms| ms.parse::<u32>().ok());
        if let Some(group) = self.groups.get_mut(group)
            && self.rules.set != RuleSet::Burrow
        {
            group.commit_interval_ms = ms.unwrap_or(0).into();
        }
    }

    /// Forgets a committed offset.
    pub fn delete_offset(&mut self, group: &str, partition: &(String, i32)) {
        if let Some(group) = self.groups.get_mut(group) {
            group.windows.remove(partition);
            group.bare_offsets.remove(partition);
        }
    }

    /// Infers a group's commits from polled offsets, when they cannot be read from
    /// `__consumer_offsets`. `offsets` holds each partition's offset and, for a share group, its
    /// reported lag. A changed offset counts as a commit, as does every poll of a share group that
    /// has members.
    pub(crate) fn record_polled_offsets(
        &mut self,
        now: Timestamp,
        id: &str,
        offsets: BTreeMap<Partition, (i64, Option<i64>)>,
    ) {
        let Some(group) = self.groups.get_mut(id) else {
            return;
        };
        for (partition, (offset, _)) in &offsets {
            let known = group.windows.get(partition).map(Window::offset);
            if known.or(group.bare_offsets.get(partition).map(|(known, _)| *known)) != Some(*offset)
            {
                group.note_commit(partition, now);
            }
        }

        if !group.try_track_history(
            now,
            self.keeps_all_windows || self.spare_windows_used < WINDOWS_MAX,
        ) {
            group.bare_offsets = offsets
                .into_iter()
                .map(|(partition, (offset, _))| (partition, (offset, group.active_at)))
                .into_map();
            return;
        }

        let Group {
            membership,
            windows,
            ..
        } = group;
        self.spare_windows_used += offsets.len().saturating_sub(windows.len());

        let is_committing = membership
            .as_ref()
            .is_some_and(|membership| membership.group_type == "share" && membership.members > 0);
        windows.retain(|partition, _| offsets.contains_key(partition));
        for (partition, (offset, lag)) in offsets {
            let commit = Commit {
                offset,
                timestamp: now,
                observed_at: now,
                lag,
            };
            let undated = || Window::new(commit).undated();
            let window = windows.entry(partition).or_insert_with(undated);
            if window.offset() != offset || is_committing {
                window.add(commit, self.rules.set);
            }
            window.own_lag = lag;
        }
    }

    /// Replaces the tracked membership of all consumer groups with `groups`, the brokers' latest
    /// descriptions. A group missing from `groups` is left with no known membership.
    pub fn describe(&mut self, groups: impl IntoIterator<Item = (String, Membership)>) {
        for group in self.groups.values_mut() {
            group.membership = None;
        }
        for (id, membership) in groups {
            self.groups.entry(id).or_default().membership = Some(membership);
        }
    }

    /// Forgets the consumer groups that no broker lists any more. A group with known offsets is
    /// spared while `is_read` says that the monitor still reads its commits.
    pub fn retain_unlisted(&mut self, is_read: impl Fn(&str) -> bool) {
        self.groups.retain(|id, group| {
            group.membership.is_some()
                || group.windows.len() + group.bare_offsets.len() > 0 && is_read(id)
        });
    }

    /// Evaluates the lag of all consumer groups and returns the report. Call it once after each
    /// round of sampling offsets.
    pub fn report(&mut self, now: Timestamp) -> Report {
        self.allot_commit_histories(now);
        let mut log_ends: BTreeMap<String, Vec<i64>> = BTreeMap::new();
        for ((topic, _), log) in &self.logs {
            log_ends
                .entry(topic.clone())
                .or_default()
                .push(log.end().unwrap_or(-1));
        }

        let groups = self
            .groups
            .iter_mut()
            .map(|(id, group)| group.evaluate(id, now, self.rules, &self.logs));
        Report {
            observed_at: now,
            rules: self.rules.set,
            groups: groups.collect(),
            log_ends,
        }
        .sorted()
    }

    /// Returns a partition's high watermark, unless its leader is unreachable.
    pub(crate) fn high_watermark(&self, partition: &Partition) -> Option<i64> {
        self.logs.get(partition)?.end()
    }

    /// Returns which rules decide the consumer groups' lag statuses: Ottla's own or Burrow's.
    pub(crate) fn rule_set(&self) -> RuleSet {
        self.rules.set
    }

    /// Returns the partitions for which any group's recent commits are tracked.
    pub(crate) fn consumed_partitions(&self) -> BTreeSet<&Partition> {
        self.groups
            .values()
            .flat_map(|group| group.windows.keys())
            .into_set()
    }

    /// Returns the partitions on which a recently active consumer group has lag. A group counts if
    /// its last commit for the partition was at or after `time`.
    pub(crate) fn lagging_since(&self, time: Timestamp) -> BTreeSet<Partition> {
        let windows = self.groups.values().flat_map(|group| &group.windows);
        let lagging = windows.filter(|(partition, window)| {
            window.last.committed_at >= time
                && self
                    .high_watermark(partition)
                    .is_some_and(|end| window.offset() < end)
        });
        lagging.map(|(partition, _)| partition.clone()).into_set()
    }

    /// Records that the partition's log end offset was `end` at the time `at`, which is before the
    /// lag monitor's first sample. `None` means that nothing has been written since `at`.
    pub(crate) fn backfill(&mut self, at: Timestamp, partition: &Partition, end: Option<i64>) {
        if let Some(log) = self.logs.get_mut(partition) {
            log.backfill(at, end.unwrap_or(i64::MAX));
        }
    }

    /// Returns the fetches needed to learn the timestamps of the groups' oldest unread records. The
    /// list is a stack with the most overdue fetch on top, since there may not be time for all.
    pub(crate) fn plan_probes(&self, now: Timestamp) -> Vec<PlannedProbe> {
        let mut wanted: BTreeMap<(&Partition, i64), (Option<Timestamp>, Vec<String>)> =
            BTreeMap::new();
        for (id, group) in &self.groups {
            for (partition, window) in &group.windows {
                let probe = self
                    .logs
                    .get(partition)
                    .and_then(|log| window.plan_probe(now, log));
                let Some((last_made_at, offset)) = probe else {
                    continue;
                };

                let (oldest, groups) = wanted
                    .entry((partition, offset))
                    .or_insert((last_made_at, Vec::new()));
                *oldest = last_made_at.min(*oldest);
                groups.push(id.clone());
            }
        }

        let mut wanted: Vec<_> = wanted.into_iter().collect();
        wanted.sort_by_key(|(_, (last_made_at, _))| std::cmp::Reverse(*last_made_at));
        let probes = wanted.into_iter();
        probes
            .map(|((partition, offset), (_, groups))| PlannedProbe {
                partition: partition.clone(),
                offset,
                groups,
            })
            .collect()
    }

    /// Stores `probe`, the result of fetching a partition's oldest unread record, for each consumer
    /// group listed in `wanted`.
    pub(crate) fn record_probe(&mut self, wanted: &PlannedProbe, probe: Probe) {
        for id in &wanted.groups {
            if let Some(window) = self
                .groups
                .get_mut(id)
                .and_then(|group| group.windows.get_mut(&wanted.partition))
            {
                window.record_probe(probe);
            }
        }
    }
}

impl Group {
    /// Updates the group's lag history from the newly sampled log end offsets in `logs`. Returns
    /// when each member last advanced a committed offset while it was behind. The map's key is the
    /// member's index, or `None` for unassigned partitions.
    fn update_lags(
        &mut self,
        now: Timestamp,
        rules: Rules,
        logs: &BTreeMap<Partition, Log>,
    ) -> BTreeMap<Option<usize>, Option<Timestamp>> {
        let mut busy_at = BTreeMap::new();
        let membership = self.membership.as_ref();
        for (partition, window) in &mut self.windows {
            let Some(log) = logs.get(partition) else {
                continue;
            };
            window.follow(log, rules.set);
            if is_backlog(window.moved_at, window.unread_append_time(log)) {
                window.busy_at = Some(window.moved_at.min(now));
            }

            let last = busy_at
                .entry(
                    membership
                        .and_then(|membership| Some(membership.owners.get(partition)?.member)),
                )
                .or_default();
            *last = window.busy_at.max(*last);
        }

        // A member that fails on its first record is often between two assignments.
        let is_owned = |partition: &Partition| {
            membership.is_some_and(|membership| {
                membership.members > 0 && membership.owners.is_empty()
                    || membership.owners.contains_key(partition)
            })
        };
        self.uncommitted
            .retain(|partition, _| is_owned(partition) && !self.windows.contains_key(partition));
        busy_at
    }

    /// Evaluates the status of the group and its partitions, and adds the total lag to its history.
    fn evaluate(
        &mut self,
        id: &str,
        now: Timestamp,
        rules: Rules,
        logs: &BTreeMap<Partition, Log>,
    ) -> GroupStatus {
        let is_dead = self.is_dead(now);
        let busy_at = self.update_lags(now, rules, logs);
        let unlisted = Membership {
            group_type: "classic".into(),
            state: "Unknown".into(),
            ..Default::default()
        };
        let membership = self.membership.as_ref().unwrap_or(&unlisted);
        let has_lost_members = membership.has_had_members && membership.members == 0;
        let known: BTreeSet<Partition> = self
            .windows
            .keys()
            .chain(membership.owners.keys())
            .cloned()
            .into_set();

        let subscribed = membership.owners.keys().map(|(topic, _)| topic).into_set();
        let history = &*self.history.make_contiguous();
        let commit_interval_ms = self.commit_interval_ms;
        let judge_partition = |partition: Partition| {
            let log = logs.get(&partition)?;
            let owner = membership.owners.get(&partition);
            let Owner {
                host, client_id, ..
            } = owner.cloned().unwrap_or_default();
            let bare = PartitionStatus::without_offsets(&partition.0, partition.1);
            let bare = PartitionStatus {
                owner: host,
                client_id,
                log_end_offset: log.end(),
                ..bare
            };

            let Some(window) = self.windows.get_mut(&partition) else {
                let from = log
                    .end()
                    .map(|end| *self.uncommitted.entry(partition).or_insert(end));
                return Some(evaluate_uncommitted(
                    bare,
                    from.and_then(|from| lag_without_commits(rules, now, log, from)),
                ));
            };

            let has_left_topic = !subscribed.is_empty() && !subscribed.contains(&partition.0);
            let member_busy_at = busy_at
                .get(&owner.map(|owner| owner.member))
                .copied()
                .flatten();
            let judged = evaluate_partition(
                bare,
                &RuleInput {
                    rules,
                    now,
                    commits: &window.commits(),
                    window,
                    log,
                    has_lost_members,
                    has_left_topic,
                    member_busy_at,
                    history,
                    commit_interval_ms,
                },
            );
            window.status = judged.status;
            Some(judged)
        };

        let mut status = GroupStatus {
            group: id.to_owned(),
            group_type: membership.group_type.clone(),
            state: membership.state.clone(),
            members: membership.members,
            coordinator: membership.coordinator,
            status: Status::Ok,
            totallag: None,
            lag_seconds: None,
            reason: String::new(),
            cause: Cause::NoOffsets,
            worst: None,
            partition_count: 0,
            topics: Vec::new(),
            partitions: known.into_iter().filter_map(judge_partition).collect(),
            history: Vec::new(),
            is_dead,
        };

        if !self.bare_offsets.is_empty() {
            return self.with_inactive_lag(status, logs);
        }
        status.summarize();
        if let Some(total) = status.totallag {
            push_bounded(&mut self.history, (now, total), HISTORY_MAX);
        }

        GroupStatus {
            history: self.history.iter().copied().collect(),
            ..status
        }
    }
}

/// Judges a consumer group's progress on one partition by the lag rules. Returns `partition` with
/// its status, lag and recent commits filled in from `case`.
fn evaluate_partition(partition: PartitionStatus, case: &RuleInput<'_>) -> PartitionStatus {
    let (status, cause) = case.evaluate();
    PartitionStatus {
        status,
        start: case.commits.first().copied(),
        end: case.commits.last().copied(),
        current_lag: case.lag(),
        complete: case.commits.len() as f32 / SLOTS as f32,
        lag_seconds: case.lag_seconds(),
        offset: Some(case.window.offset()),
        reason: cause.english(),
        cause,
        commits: case.commits.to_vec(),
        moved_at: case.window.moved_at,
        ..partition
    }
}

/// Evaluates a partition for which the group has never committed an offset. If it has a `lag`,
/// given as `(records, seconds)`, its status becomes a warning.
fn evaluate_uncommitted(partition: PartitionStatus, lag: Option<(i64, i64)>) -> PartitionStatus {
    let Some((records, seconds)) = lag else {
        return partition;
    };
    let cause = Cause::NeverCommitted { records };
    PartitionStatus {
        status: Status::Warn,
        current_lag: Some(records),
        lag_seconds: Some(seconds),
        reason: cause.english(),
        cause,
        ..partition
    }
}
