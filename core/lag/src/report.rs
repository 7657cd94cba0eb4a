//! [`Report`]: the status of all groups at one moment. Its JSON fields have Burrow's names.

use std::cmp::Reverse;

use ottla_base::time::Timestamp;
use ottla_base::tree::{BTreeMap, IntoTree as _};
use serde::{Deserialize, Serialize};

use crate::{Cause, RuleSet};

/// The lag status of a consumer group or one of its partitions, such as OK or stalled. The
/// variants' names and numeric codes match those of the Burrow lag monitor.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "UPPERCASE")]
pub enum Status {
    /// There is no such group.
    NotFound,
    /// No fault.
    Ok,
    /// The consumer is slower than the producers.
    Warn,
    /// For a group: a partition has this status or a worse one. For a partition: records were
    /// deleted before they were read.
    Err,
    /// The consumer no longer commits.
    Stop,
    /// The consumer commits the same offset again and again.
    Stall,
    /// The offset went back.
    Rewind,
}

/// The lag status of all consumer groups at one point in time, with the partitions' log end
/// offsets.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Report {
    /// The time of the round.
    pub observed_at: Timestamp,
    /// The rule set that produced the statuses.
    pub rules: RuleSet,
    /// The groups, the worst first: by status, then by lag in seconds, then by lag in offsets.
    pub groups: Vec<GroupStatus>,
    /// The log end offset of each partition, by topic; -1 if it is unknown.
    pub log_ends: BTreeMap<String, Vec<i64>>,
}

/// A summary of a lag report: each consumer group's status, without its partitions and history.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Overview {
    pub observed_at: Timestamp,
    pub rules: RuleSet,
    pub groups: Vec<GroupStatus>,
}

/// The status of one group. A lag or an age that is unknown is `None`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct GroupStatus {
    /// The group id.
    pub group: String,
    /// `classic`, `consumer`, `streams` or `share`.
    #[serde(rename = "type")]
    pub group_type: String,
    /// The group's state, as ListGroups reports it.
    pub state: String,
    /// The number of members.
    pub members: usize,
    /// The broker that listed the group in this round.
    pub coordinator: Option<i32>,
    /// OK, WARN or ERR.
    pub status: Status,
    /// The total lag of the partitions that have a committed offset.
    pub totallag: Option<i64>,
    /// The age of the group's oldest unread record, in seconds.
    pub lag_seconds: Option<i64>,
    /// `cause` in English.
    pub reason: String,
    /// The cause of the `worst` partition's status.
    pub cause: Cause,
    /// The partition that decides the group's status.
    pub worst: Option<PartitionName>,
    /// The number of partitions that have a committed offset or an owner.
    pub partition_count: usize,
    /// The lag in each topic, sorted by name.
    pub topics: Vec<TopicLag>,
    /// The status of each partition, sorted by topic and index.
    pub partitions: Vec<PartitionStatus>,
    /// The total lag at each of the last rounds.
    pub history: Vec<(Timestamp, i64)>,
    /// The group has had no member and no commit for twelve hours, so it raises no alert.
    #[serde(skip)]
    pub is_dead: bool,
}

/// A topic name and a partition index.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PartitionName {
    pub topic: String,
    pub partition: i32,
}

/// A group's total lag and worst status in one topic.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TopicLag {
    pub topic: String,
    pub lag: Option<i64>,
    pub status: Status,
}

/// A consumer group's lag on one partition, with the health status derived from its recent commits.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct PartitionStatus {
    /// The topic's name.
    pub topic: String,
    /// The partition's index.
    pub partition: i32,
    /// The host of the member that owns the partition; empty if there is none.
    pub owner: String,
    /// The `client.id` of the member that owns the partition.
    pub client_id: String,
    /// The status that the rules give the partition.
    pub status: Status,
    /// The oldest commit of the evaluation window.
    pub start: Option<Commit>,
    /// The newest commit of the evaluation window.
    pub end: Option<Commit>,
    /// The lag in offsets.
    pub current_lag: Option<i64>,
    /// The fraction of the window's slots that are filled, from 0 to 1.
    pub complete: f32,
    /// The age of the oldest unread record, in seconds.
    pub lag_seconds: Option<i64>,
    /// The committed offset, or a share group's start offset.
    pub offset: Option<i64>,
    /// The high watermark.
    pub log_end_offset: Option<i64>,
    /// `cause` in English.
    pub reason: String,
    /// The reason for the status.
    pub cause: Cause,
    /// All commits of the evaluation window, the oldest first.
    #[serde(skip)]
    pub commits: Vec<Commit>,
    /// The time at which the current offset was first committed.
    #[serde(skip)]
    pub(crate) moved_at: Timestamp,
}

/// One of the recent offset commits from which a consumer's status is evaluated, with the lag at
/// that time.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Commit {
    /// The next offset to read.
    pub offset: i64,
    /// The time of the commit, by the coordinator's clock.
    pub timestamp: Timestamp,
    /// The time at which the monitor saw the commit.
    #[serde(rename = "observedAt")]
    pub observed_at: Timestamp,
    /// The lag at the time of the commit.
    pub lag: Option<i64>,
}

impl Status {
    /// Returns the status's name as Burrow writes it.
    pub fn name(self) -> &'static str {
        ["NOTFOUND", "OK", "WARN", "ERR", "STOP", "STALL", "REWIND"][self as usize]
    }

    /// Maps a partition's status to a group's, in which STOP, STALL and REWIND count as ERR.
    fn to_group_status(self) -> Self {
        self.min(Self::Err)
    }
}

impl Report {
    /// Returns the group with this id.
    pub fn group(&self, id: &str) -> Option<&GroupStatus> {
        self.groups.iter().find(|group| group.group == id)
    }

    /// Summarises the lag report: each consumer group's status, without per-partition details or
    /// history.
    pub fn overview(&self) -> Overview {
        let groups = self.groups.iter().map(GroupStatus::summary).collect();
        Overview {
            observed_at: self.observed_at,
            rules: self.rules,
            groups,
        }
    }

    /// Returns a copy with only the selected groups and topics, and with totals recomputed for
    /// them.
    #[must_use]
    pub fn only(&self, has_group: impl Fn(&str) -> bool, has_topic: impl Fn(&str) -> bool) -> Self {
        let log_ends = self.log_ends.iter().filter(|(topic, _)| has_topic(topic));
        let log_ends = log_ends
            .map(|(topic, ends)| (topic.clone(), ends.clone()))
            .into_map();
        let mut groups: Vec<_> = self
            .groups
            .iter()
            .filter(|group| has_group(&group.group))
            .cloned()
            .collect();

        for group in &mut groups {
            group
                .partitions
                .retain(|partition| log_ends.contains_key(&partition.topic));
            if group.partitions.len() < group.partition_count {
                // The past totals would reveal the lag of the hidden topics.
                group.history.clear();
                group.summarize();
            }
        }

        Self {
            groups,
            log_ends,
            ..*self
        }
        .sorted()
    }

    /// Sorts the groups worst first: by status, then lag in seconds, then lag in records.
    pub(crate) fn sorted(mut self) -> Self {
        self.groups
            .sort_by_key(|group| Reverse((group.status, group.lag_seconds, group.totallag)));
        self
    }
}

impl GroupStatus {
    /// Returns a copy without the partitions and the history.
    #[must_use]
    pub fn summary(&self) -> Self {
        Self {
            group: self.group.clone(),
            group_type: self.group_type.clone(),
            state: self.state.clone(),
            reason: self.reason.clone(),
            worst: self.worst.clone(),
            topics: self.topics.clone(),
            partitions: Vec::new(),
            history: Vec::new(),
            ..*self
        }
    }

    /// Computes the group's status, cause and totals from its partitions.
    pub(crate) fn summarize(&mut self) {
        let worst = self
            .partitions
            .iter()
            .rev()
            .max_by_key(|partition| partition.severity());
        self.status = worst.map_or(Status::Ok, |partition| partition.status.to_group_status());
        self.cause = worst.map_or(Cause::NoOffsets, |partition| partition.cause);
        self.reason = self.cause.english();
        self.worst = worst.map(|partition| PartitionName {
            topic: partition.topic.clone(),
            partition: partition.partition,
        });

        self.totallag = total_lag(&self.partitions);
        let oldest = self
            .partitions
            .iter()
            .filter_map(|partition| partition.lag_seconds)
            .max();
        let lacks_an_age = self
            .partitions
            .iter()
            .any(|partition| partition.offset.is_some() && partition.lag_seconds.is_none());
        self.lag_seconds = oldest.filter(|seconds| *seconds > 0 || !lacks_an_age);
        self.partition_count = self.partitions.len();

        let sum_of_topic = |partitions: &[PartitionStatus]| {
            let worst = partitions.iter().max_by_key(|partition| partition.status)?;
            let topic = worst.topic.clone();
            let status = worst.status.to_group_status();
            Some(TopicLag {
                topic,
                lag: total_lag(partitions),
                status,
            })
        };
        self.topics = self
            .partitions
            .chunk_by(|a, b| a.topic == b.topic)
            .filter_map(sum_of_topic)
            .collect();
    }
}

impl PartitionStatus {
    /// Returns the status of a partition that has no committed offset and no owner.
    pub fn without_offsets(topic: &str, partition: i32) -> Self {
        Self {
            topic: topic.to_owned(),
            partition,
            owner: String::new(),
            client_id: String::new(),
            status: Status::Ok,
            start: None,
            end: None,
            current_lag: None,
            complete: 0.0,
            lag_seconds: None,
            offset: None,
            log_end_offset: None,
            reason: Cause::NoOffsets.english(),
            cause: Cause::NoOffsets,
            commits: Vec::new(),
            moved_at: 0,
        }
    }

    /// Returns a sort key that is greater for a partition in worse condition.
    fn severity(&self) -> impl Ord + use<> {
        let is_unknown = self.cause == Cause::LeaderUnreachable;
        (
            self.status.to_group_status(),
            is_unknown,
            self.lag_seconds,
            self.current_lag,
        )
    }
}

/// Sums the lags. Returns `None` if no offset is committed, or if the lag of any is unknown.
fn total_lag(partitions: &[PartitionStatus]) -> Option<i64> {
    let lags = partitions
        .iter()
        .filter(|partition| partition.offset.or(partition.current_lag).is_some())
        .map(|partition| partition.current_lag);
    lags.reduce(|sum, lag| Some(sum?.saturating_add(lag?)))?
}
