//! `kafka-consumer-groups --reset-offsets`, for one group.

use ottla_base::ids::TopicPartition;
use ottla_base::time::Instant;
use ottla_base::tree::IntoTree as _;
use ottla_base::tree::{BTreeMap, BTreeSet};
use ottla_client::{Destination, Reply, Target};
use ottla_protocol::messages::offset_commit_request::{
    OffsetCommitRequest, OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use ottla_protocol::messages::{
    MetadataResponse, OffsetCommitResponse, OffsetFetchRequest, OffsetFetchResponse,
};
use ottla_protocol::{ErrorCode, Str};

use super::NextAction;
use super::group::{self, Found};
use super::plan::Offsets;
use super::scope::{Command, Scenario, Scope};
use crate::ToolCx;
use crate::admin::Admin;
use crate::failure::{Refusal, refusal};
use crate::partitions::{
    ByLeader, EARLIEST, LATEST, ask_metadata, ask_offsets, by_leader, offsets,
};

/// The state of resetting one group's offsets, with the data collected so far.
#[derive(Clone, Debug)]
pub(crate) struct Reset {
    group: Str,
    coordinator: Target,
    stage: Stage,
    committed: Offsets,
    partitions: BTreeSet<TopicPartition>,
    leaders: ByLeader,
    /// The results of ListOffsets, by the timestamp that was requested.
    known: BTreeMap<i64, Offsets>,
    /// The time of `--to-datetime` or `--by-duration`.
    timestamp: i64,
    /// The new offsets.
    pub planned: Offsets,
}

/// The request that `--reset-offsets` is waiting on, from checking the group's state to committing
/// the new offsets.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stage {
    State,
    Committed,
    Topics,
    Offsets(i64),
    Commit,
}

impl Reset {
    /// Creates the state for resetting the committed offsets of `group`, whose coordinator is at
    /// the address `coordinator`.
    pub(crate) fn new(group: Str, coordinator: Target) -> Self {
        Self {
            group,
            coordinator,
            stage: Stage::State,
            committed: Offsets::new(),
            partitions: BTreeSet::new(),
            leaders: ByLeader::new(),
            known: BTreeMap::new(),
            timestamp: 0,
            planned: Offsets::new(),
        }
    }

    /// Sets the partitions whose offsets are reset, in addition to any whole topics on the command
    /// line. The reset then skips looking up the group, so checking that it is inactive is up to
    /// the caller.
    pub(crate) fn of(self, partitions: BTreeSet<TopicPartition>) -> Self {
        Self {
            partitions,
            stage: Stage::Topics,
            ..self
        }
    }

    /// Sends the requests that the offset reset needs next: for the group's state, its committed
    /// offsets, topic metadata or log offsets, or to commit the new offsets.
    pub(crate) fn ask(&self, now: Instant, admin: &mut Admin, command: &Command) {
        let coordinator = Destination::Coordinator(self.coordinator.clone());
        let group_id = self.group.clone();
        match self.stage {
            Stage::State => group::ask(now, admin, &coordinator, &group_id),
            Stage::Committed => {
                let request = OffsetFetchRequest {
                    group_id,
                    topics: None,
                    ..Default::default()
                };
                admin.ask(now, &coordinator, (2, 7), request);
            }
            Stage::Topics => {
                let mut topics: BTreeSet<Str> = self
                    .partitions
                    .iter()
                    .map(|TopicPartition { topic, .. }| topic.clone())
                    .into_set();
                if let Scope::Topics { whole, .. } = &command.scope {
                    topics.extend(whole.iter().cloned());
                }
                ask_metadata(now, admin, Some(&mut topics.into_iter()));
            }
            Stage::Offsets(timestamp) => ask_offsets(now, admin, &self.leaders, timestamp),
            Stage::Commit => {
                let mut topics: BTreeMap<&Str, Vec<OffsetCommitRequestPartition>> = BTreeMap::new();
                for (
                    TopicPartition {
                        topic,
                        partition: partition_index,
                    },
                    offset,
                ) in &self.planned
                {
                    let partition = OffsetCommitRequestPartition {
                        partition_index: *partition_index,
                        committed_offset: *offset,
                        committed_metadata: Some(Str::default()),
                        ..Default::default()
                    };
                    topics.entry(topic).or_default().push(partition);
                }

                let topics =
                    topics
                        .into_iter()
                        .map(|(name, partitions)| OffsetCommitRequestTopic {
                            name: name.clone(),
                            partitions,
                            ..Default::default()
                        });
                let request = OffsetCommitRequest {
                    group_id,
                    topics: topics.collect(),
                    ..Default::default()
                };
                admin.ask(now, &coordinator, (2, 9), request);
            }
        }
    }

    /// Handles the responses to an offset reset's latest requests, such as OffsetFetch or
    /// ListOffsets, and returns what the tool does next.
    pub(crate) fn answered(
        &mut self,
        cx: &mut ToolCx<'_>,
        command: &Command,
        replies: &[Reply],
    ) -> Result<NextAction, Refusal> {
        if let Stage::Offsets(timestamp) = self.stage {
            return self.handle_list_offsets(cx, command, timestamp, replies);
        }
        let Some(reply) = replies.first() else {
            return Ok(NextAction::Again);
        };
        match self.stage {
            Stage::State => self.handle_group_state(cx, command, replies),
            Stage::Committed => {
                let answer: OffsetFetchResponse = reply.decode()?;
                match ErrorCode::of(answer.error_code) {
                    ErrorCode::None => {}
                    error if error.is_retriable() => return Ok(NextAction::Again),
                    error => return Err(refusal(error, None)),
                }

                for topic in &answer.topics {
                    let partitions = topic.partitions.iter();
                    let committed = partitions.filter(|partition| partition.committed_offset >= 0);
                    self.committed.extend(committed.map(|partition| {
                        (
                            TopicPartition::new(topic.name.detached(), partition.partition_index),
                            partition.committed_offset,
                        )
                    }));
                }

                if matches!(command.scope, Scope::AllTopics) {
                    self.partitions = self.committed.keys().cloned().into_set();
                }
                self.stage = Stage::Topics;
                self.proceed_unless_empty(cx, command)
            }
            Stage::Topics => self.handle_metadata(cx, command, &reply.decode()?),
            Stage::Commit => handle_offset_commit(&reply.decode()?),
            Stage::Offsets(_) => Ok(NextAction::Again),
        }
    }

    /// Handles the group's description: skips an active group, and otherwise selects the partitions
    /// that the command names.
    fn handle_group_state(
        &mut self,
        cx: &mut ToolCx<'_>,
        command: &Command,
        replies: &[Reply],
    ) -> Result<NextAction, Refusal> {
        let state = match group::found(&self.group, replies) {
            Ok(Found::Group(group)) => group.state,
            Ok(Found::Missing(_)) => Str::default(),
            Ok(Found::Later) => return Ok(NextAction::Again),
            Err(refusal) => {
                return Err(Refusal::new(
                    "RuntimeException",
                    refusal.executed().to_string(),
                ));
            }
        };
        if !matches!(&*state, "Empty" | "Dead" | "") {
            let group = crate::table::name(&self.group);
            cx.output.stdout.push_str(&format!(
                "\nError: Assignments can only be reset if the group '{group}' is inactive, but the current state is {state}.\n"
            ));
            return Ok(NextAction::Group);
        }

        match &command.scope {
            Scope::Topics { parts, .. } => self.partitions = parts.iter().cloned().into_set(),
            Scope::AllTopics => {}
            Scope::None => match &command.scenario {
                Some(Scenario::File(plan)) => match plan.get(&self.group) {
                    Some(offsets) => self.partitions = offsets.keys().cloned().into_set(),
                    None => {
                        let group = &self.group;
                        cx.output.stdout.push_str(&format!(
                            "\nError: No reset plan for group {group} found.\n"
                        ));
                        return Ok(NextAction::Group);
                    }
                },
                _ => {
                    return Err(usage_error(
                        "One of the reset scopes should be defined: --all-topics, --topic.",
                    ));
                }
            },
        }

        let needs_committed = matches!(command.scope, Scope::AllTopics)
            || matches!(
                command.scenario,
                Some(Scenario::ShiftBy(_) | Scenario::Current)
            );
        self.stage = if needs_committed {
            Stage::Committed
        } else {
            Stage::Topics
        };
        Ok(NextAction::Proceed)
    }

    /// Continues the offset reset of the current group. If `--all-topics` found no partition, moves
    /// on to the next group instead.
    fn proceed_unless_empty(
        &mut self,
        cx: &mut ToolCx<'_>,
        command: &Command,
    ) -> Result<NextAction, Refusal> {
        match &command.scope {
            Scope::AllTopics if self.partitions.is_empty() => {
                self.initial_timestamp(cx, command)?;
                Ok(NextAction::Group)
            }
            _ => Ok(NextAction::Proceed),
        }
    }

    /// Expands whole topics into partitions, checks that all partitions exist, and records their
    /// leaders.
    fn handle_metadata(
        &mut self,
        cx: &mut ToolCx<'_>,
        command: &Command,
        answer: &MetadataResponse,
    ) -> Result<NextAction, Refusal> {
        let whole = match &command.scope {
            Scope::Topics { whole, .. } => whole.as_slice(),
            _ => &[],
        };
        for topic in &answer.topics {
            let Some(name) = topic.name.as_ref().map(Str::detached) else {
                continue;
            };
            match ErrorCode::of(topic.error_code) {
                ErrorCode::None => {}
                ErrorCode::LeaderNotAvailable => return Ok(NextAction::Again),
                error if whole.contains(&name) => return Err(refusal(error, None)),
                error => {
                    let cause = refusal(error, None).executed();
                    return Err(Refusal::new("RuntimeException", cause.to_string()));
                }
            }

            if whole.contains(&name) {
                let all = topic
                    .partitions
                    .iter()
                    .map(|partition| TopicPartition::new(name.clone(), partition.partition_index));
                self.partitions.extend(all);
            }
        }

        let exists = |TopicPartition {
                          topic,
                          partition: index,
                      }: &TopicPartition| {
            let of_topic = answer
                .topics
                .iter()
                .find(|known| known.name.as_ref() == Some(topic));
            of_topic.is_some_and(|known| {
                known
                    .partitions
                    .iter()
                    .any(|known| known.partition_index == *index)
            })
        };
        let missing: Vec<String> = self
            .partitions
            .iter()
            .filter(|place| !exists(place))
            .map(|TopicPartition { topic, partition }| format!("{topic}-{partition}"))
            .collect();

        if !missing.is_empty() {
            let sentence = format!("The partitions \"{}\" do not exist", missing.join(","));
            return Err(Refusal::new("UnknownTopicOrPartitionException", sentence));
        }

        let is_wanted = |topic: &Str, partition| {
            self.partitions.contains(&TopicPartition {
                topic: topic.clone(),
                partition,
            })
        };
        let Some(leaders) = by_leader(answer, is_wanted) else {
            return Ok(NextAction::Again);
        };
        self.leaders = leaders;
        self.stage = Stage::Offsets(self.initial_timestamp(cx, command)?);
        Ok(NextAction::Proceed)
    }

    /// Returns the ListOffsets timestamp with which an offset reset begins. It is a real time for
    /// `--to-datetime` and `--by-duration`, and otherwise the special value for earliest or latest.
    /// Fails if the reset option is missing or invalid.
    fn initial_timestamp(&mut self, cx: &ToolCx<'_>, command: &Command) -> Result<i64, Refusal> {
        match &command.scenario {
            Some(Scenario::Datetime(time)) => self.timestamp = time.clone()?,
            Some(Scenario::Duration(ms)) => {
                self.timestamp = cx.now.wall.saturating_sub(ms.clone()?);
            }
            Some(Scenario::Latest | Scenario::Current) => return Ok(LATEST),
            Some(_) => return Ok(EARLIEST),
            None => {
                let all = "[[by-duration], [from-file], [shift-by], [to-current], [to-datetime], \
                           [to-earliest], [to-latest], [to-offset]]";
                let sentence = "Option '[reset-offsets]' requires one of the following scenarios: ";
                return Err(usage_error(&format!("{sentence}{all}")));
            }
        }
        Ok(self.timestamp)
    }

    /// Stores the offsets that ListOffsets returned for `timestamp`. If the reset still needs the
    /// log end offsets, they are requested next. Otherwise computes the group's new offsets.
    fn handle_list_offsets(
        &mut self,
        cx: &mut ToolCx<'_>,
        command: &Command,
        timestamp: i64,
        replies: &[Reply],
    ) -> Result<NextAction, Refusal> {
        let mut known = Offsets::new();
        for (place, offset) in offsets(replies)? {
            match offset {
                Ok(offset) => {
                    known.insert(place, offset);
                }
                Err(error) if error.is_retriable() => {
                    self.stage = Stage::Topics;
                    return Ok(NextAction::Again);
                }
                Err(error) => {
                    let cause = refusal(error, None).executed();
                    return Err(Refusal::new("RuntimeException", cause.to_string()));
                }
            }
        }

        self.known.insert(timestamp, known);
        if timestamp != LATEST && !matches!(command.scenario, Some(Scenario::Earliest)) {
            self.stage = Stage::Offsets(LATEST);
            return Ok(NextAction::Proceed);
        }

        self.plan(cx, command)?;
        if command.execute && !self.planned.is_empty() {
            self.stage = Stage::Commit;
            return Ok(NextAction::Proceed);
        }
        Ok(NextAction::Group)
    }

    /// Returns the offset that an earlier ListOffsets request for `timestamp` gave for the
    /// partition `place`, or -1 if there is none.
    fn listed_offset(&self, timestamp: i64, place: &TopicPartition) -> i64 {
        self.known
            .get(&timestamp)
            .and_then(|known| known.get(place))
            .copied()
            .unwrap_or(-1)
    }

    /// Computes the new offset of each partition.
    fn plan(&mut self, cx: &mut ToolCx<'_>, command: &Command) -> Result<(), Refusal> {
        let mut planned = Offsets::new();
        for place in &self.partitions {
            let TopicPartition { topic, partition } = place;
            let requested = match &command.scenario {
                Some(Scenario::Earliest) => self.listed_offset(EARLIEST, place),
                Some(Scenario::Latest) | None => self.listed_offset(LATEST, place),
                Some(Scenario::Current) => self
                    .committed
                    .get(place)
                    .copied()
                    .unwrap_or_else(|| self.listed_offset(LATEST, place)),
                Some(Scenario::Datetime(_) | Scenario::Duration(_)) => {
                    match self.listed_offset(self.timestamp, place) {
                        -1 => {
                            cx.output.stdout.push_str(&format!(
                            "\nWarn: Partition {partition} from topic {topic} is empty. Falling back to latest known offset.\n"
                        ));
                            self.listed_offset(LATEST, place)
                        }
                        offset => offset,
                    }
                }
                Some(Scenario::Offset(offset)) => self.clamp_offset(cx, place, *offset),
                Some(Scenario::ShiftBy(by)) => {
                    let Some(committed) = self.committed.get(place) else {
                        return Err(usage_error(&format!(
                            "Cannot shift offset for partition {topic}-{partition} since there is no current committed offset"
                        )));
                    };
                    self.clamp_offset(cx, place, committed.saturating_add(*by))
                }
                Some(Scenario::File(plan)) => {
                    let offset = plan.get(&self.group).and_then(|offsets| offsets.get(place));
                    self.clamp_offset(cx, place, offset.copied().unwrap_or_default())
                }
            };
            planned.insert(place.clone(), requested);
        }
        self.planned = planned;
        Ok(())
    }

    /// Clamps an offset to the log's range, with a warning if that changes it.
    fn clamp_offset(&self, cx: &mut ToolCx<'_>, place: &TopicPartition, requested: i64) -> i64 {
        let start = self.listed_offset(EARLIEST, place);
        let end = self.listed_offset(LATEST, place);
        let (than, kept) = if requested > end {
            ("higher than latest", end)
        } else if requested < start {
            ("lower than earliest", start)
        } else {
            return requested;
        };
        cx.output.stderr.push_str(&format!(
            "WARN New offset ({requested}) is {than} offset for topic partition {}-{}. Value will be set to {kept}\n",
            place.topic, place.partition
        ));
        kept
    }
}

/// Builds a usage error that is detected only after the cluster has responded.
fn usage_error(message: &str) -> Refusal {
    Refusal::new("IllegalArgumentException", message)
}

/// Handles the `OffsetCommit` response, and retries while the coordinator is loading.
fn handle_offset_commit(answer: &OffsetCommitResponse) -> Result<NextAction, Refusal> {
    for partition in answer.topics.iter().flat_map(|topic| &topic.partitions) {
        match ErrorCode::of(partition.error_code) {
            ErrorCode::None => {}
            ErrorCode::CoordinatorLoadInProgress => return Ok(NextAction::Again),
            error => return Err(refusal(error, None)),
        }
    }
    Ok(NextAction::Group)
}
