//! `kafka-consumer-groups --describe`, for one group.

use ottla_base::ids::TopicPartition;
use ottla_base::time::Instant;
use ottla_base::tree::IntoTree as _;
use ottla_base::tree::{BTreeMap, BTreeSet};
use ottla_client::{Destination, Reply, Target};
use ottla_protocol::messages::{MetadataResponse, OffsetFetchRequest, OffsetFetchResponse};
use ottla_protocol::{ErrorCode, Str};

use super::NextAction;
use super::group::{self, Found, Group, Member};
use super::scope::{Command, View};
use crate::ToolCx;
use crate::admin::Admin;
use crate::failure::{Refusal, refusal};
use crate::partitions::{ByLeader, LATEST, ask_metadata, ask_offsets, offsets};
use crate::table::{Column, columns, or_dash};

/// The additional columns of `--members --verbose`.
const VERBOSE_HEAD: [&str; 4] = [
    "CURRENT-EPOCH",
    "CURRENT-ASSIGNMENT",
    "TARGET-EPOCH",
    "TARGET-ASSIGNMENT",
];

/// The state of describing one group, with the data collected so far.
#[derive(Clone, Debug)]
pub(crate) struct Description {
    group: Str,
    coordinator: Target,
    coordinator_id: i32,
    stage: Stage,
    found: Group,
    committed: BTreeMap<TopicPartition, Committed>,
    leaders: ByLeader,
    ends: BTreeMap<TopicPartition, i64>,
}

/// The step that `kafka-consumer-groups --describe` has reached: fetching the group, its committed
/// offsets, the partition leaders or the log end offsets.
#[derive(Clone, Debug)]
enum Stage {
    Group,
    Committed,
    Leaders,
    Ends,
}

/// A group's committed offset for one partition.
#[derive(Clone, Copy, Debug)]
struct Committed {
    offset: i64,
    leader_epoch: i32,
}

impl Description {
    /// Starts describing a group at its coordinator.
    pub(crate) fn new(group: Str, coordinator: Target, coordinator_id: i32) -> Self {
        Self {
            group,
            coordinator,
            coordinator_id,
            stage: Stage::Group,
            found: Group::default(),
            committed: BTreeMap::new(),
            leaders: BTreeMap::new(),
            ends: BTreeMap::new(),
        }
    }

    /// Sends the requests for the next data needed to describe the group: its members, its
    /// committed offsets, the partition leaders or the log end offsets.
    pub(crate) fn ask(&self, now: Instant, admin: &mut Admin) {
        let coordinator = Destination::Coordinator(self.coordinator.clone());
        match &self.stage {
            Stage::Group => group::ask(now, admin, &coordinator, &self.group),
            Stage::Committed => {
                let request = OffsetFetchRequest {
                    group_id: self.group.clone(),
                    topics: None,
                    ..Default::default()
                };
                admin.ask(now, &coordinator, (2, 7), request);
            }
            Stage::Leaders => {
                let mut topics: BTreeSet<Str> = self
                    .partitions()
                    .map(|TopicPartition { topic, .. }| topic.clone())
                    .into_set();
                ask_metadata(
                    now,
                    admin,
                    Some(&mut std::mem::take(&mut topics).into_iter()),
                );
            }
            Stage::Ends => ask_offsets(now, admin, &self.leaders, LATEST),
        }
    }

    /// Returns the partitions that are assigned or have a committed offset, possibly with
    /// duplicates.
    fn partitions(&self) -> impl Iterator<Item = &TopicPartition> {
        self.found
            .members
            .iter()
            .flat_map(|member| &member.partitions)
            .chain(self.committed.keys())
    }

    /// Handles the responses to one stage of describing a consumer group: its members, committed
    /// offsets, partition leaders or log end offsets. Prints the group once enough is known.
    pub(crate) fn answered(
        &mut self,
        cx: &mut ToolCx<'_>,
        command: &Command,
        replies: &[Reply],
    ) -> Result<NextAction, Refusal> {
        let first = replies.first();
        match &self.stage {
            Stage::Group => {
                self.found = match group::found(&self.group, replies)? {
                    Found::Group(group) => group,
                    Found::Missing(refusal) => return Err(refusal),
                    Found::Later => return Ok(NextAction::Again),
                };
                if command.view != View::Offsets {
                    self.print(cx, command);
                    return Ok(NextAction::Group);
                }
                self.stage = Stage::Committed;
            }
            Stage::Committed => {
                let Some(reply) = first else {
                    return Ok(NextAction::Again);
                };
                self.handle_committed_offsets(&reply.decode()?)?;
                self.stage = Stage::Leaders;
                if self.partitions().next().is_none() {
                    self.print(cx, command);
                    return Ok(NextAction::Group);
                }
            }
            Stage::Leaders => {
                let Some(reply) = first else {
                    return Ok(NextAction::Again);
                };
                self.handle_leaders(&reply.decode()?);
                self.stage = Stage::Ends;
            }
            Stage::Ends => {
                let known = offsets(replies)?.into_iter();
                self.ends = known
                    .filter_map(|(place, offset)| Some((place, offset.ok()?)))
                    .into_map();
                self.print(cx, command);
                return Ok(NextAction::Group);
            }
        }
        Ok(NextAction::Proceed)
    }

    /// Stores the committed offsets from the response.
    fn handle_committed_offsets(&mut self, answer: &OffsetFetchResponse) -> Result<(), Refusal> {
        match ErrorCode::of(answer.error_code) {
            ErrorCode::None => {}
            error => return Err(refusal(error, None)),
        }

        for topic in &answer.topics {
            for partition in topic
                .partitions
                .iter()
                .filter(|partition| partition.committed_offset >= 0)
            {
                let committed = Committed {
                    offset: partition.committed_offset,
                    leader_epoch: partition.committed_leader_epoch,
                };
                self.committed.insert(
                    TopicPartition {
                        topic: topic.name.detached(),
                        partition: partition.partition_index,
                    },
                    committed,
                );
            }
        }
        Ok(())
    }

    /// Stores the group's partitions by leader broker, according to the Metadata response.
    /// Partitions without a leader are left out.
    fn handle_leaders(&mut self, answer: &MetadataResponse) {
        let wanted: BTreeSet<TopicPartition> = self.partitions().cloned().into_set();
        self.leaders.clear();
        for topic in &answer.topics {
            let Some(name) = &topic.name else { continue };
            for partition in topic
                .partitions
                .iter()
                .filter(|partition| partition.leader_id >= 0)
            {
                let key = TopicPartition::new(name.detached(), partition.partition_index);
                if wanted.contains(&key) {
                    self.leaders
                        .entry(partition.leader_id)
                        .or_default()
                        .push(key);
                }
            }
        }
    }

    /// Prints the group's table of offsets, members or state, as the command selects. Warns on
    /// standard error if the group is empty or rebalancing.
    fn print(&self, cx: &mut ToolCx<'_>, command: &Command) {
        let group = crate::table::name(&self.group);
        match &*self.found.state {
            "Empty" => {
                cx.output.stderr.push_str(&format!(
                    "\nConsumer group '{group}' has no active members.\n"
                ));
            }
            "PreparingRebalance" | "CompletingRebalance" | "Assigning" | "Reconciling" => {
                cx.output.stderr.push_str(&format!(
                    "\nWarning: Consumer group '{group}' is rebalancing.\n"
                ));
            }
            _ => {}
        }

        let table = match command.view {
            View::Offsets => self.offsets(command.verbose),
            View::Members => Some(self.members(command.verbose)),
            View::State => Some(self.state(command.verbose)),
        };
        if let Some(table) = table {
            cx.output.stdout.push_str(&format!("\n{table}"));
        }
    }

    /// Formats the table of offsets and lag, or returns `None` if it has no rows.
    fn offsets(&self, verbose: bool) -> Option<String> {
        let row = |place: &TopicPartition, member: Option<&Member>| {
            let committed = self.committed.get(place);
            let end = self.ends.get(place);
            let epoch = committed
                .map(|committed| committed.leader_epoch)
                .filter(|epoch| *epoch >= 0);
            let mut cells = vec![
                self.group.to_string(),
                place.topic.to_string(),
                place.partition.to_string(),
            ];
            if verbose {
                cells.push(or_dash(epoch));
            }

            cells.extend([
                or_dash(committed.map(|committed| committed.offset)),
                or_dash(end),
                or_dash(
                    committed
                        .zip(end)
                        .map(|(committed, end)| end - committed.offset),
                ),
                or_dash(member.map(|member| &member.id)),
                or_dash(member.map(|member| &member.host)),
                or_dash(member.map(|member| &member.client_id)),
            ]);
            cells
        };

        let mut rows = Vec::new();
        let mut owned: BTreeSet<&TopicPartition> = BTreeSet::new();
        let mut members: Vec<&Member> = self.found.members.iter().collect();
        members.sort_by_key(|member| std::cmp::Reverse(member.partitions.len()));
        for member in members {
            let mut partitions: Vec<&TopicPartition> = member.partitions.iter().collect();
            partitions.sort_unstable();
            rows.extend(partitions.iter().map(|place| row(place, Some(member))));
            owned.extend(partitions);
        }

        let unowned = self.committed.keys().filter(|place| !owned.contains(place));
        rows.extend(unowned.map(|place| row(place, None)));
        if rows.is_empty() {
            return None;
        }

        let mut head = vec!["GROUP", "TOPIC", "PARTITION"];
        if verbose {
            head.push("LEADER-EPOCH");
        }
        head.extend([
            "CURRENT-OFFSET",
            "LOG-END-OFFSET",
            "LAG",
            "CONSUMER-ID",
            "HOST",
            "CLIENT-ID",
        ]);

        rows.insert(0, head.into_iter().map(str::to_owned).collect());
        let mut layout = vec![Column::AtLeast(15), Column::AtLeast(15), Column::Fixed(10)];
        if verbose {
            layout.push(Column::Fixed(15));
        }

        layout.extend([Column::Fixed(15); 3]);
        layout.extend([Column::AtLeast(15), Column::AtLeast(15), Column::Last]);
        Some(columns(&layout, &rows))
    }

    /// Formats the table for `--members`.
    fn members(&self, verbose: bool) -> String {
        let with_instances = self
            .found
            .members
            .iter()
            .any(|member| member.instance_id.is_some());
        let mut head = vec!["GROUP", "CONSUMER-ID"];
        if with_instances {
            head.push("GROUP-INSTANCE-ID");
        }

        head.extend(["HOST", "CLIENT-ID", "#PARTITIONS"]);
        head.extend(if verbose { &VERBOSE_HEAD[..] } else { &[""] });
        let is_mixed = self
            .found
            .members
            .iter()
            .map(|member| member.is_upgraded)
            .into_set()
            .len()
            > 1;
        if verbose && is_mixed {
            head.push("UPGRADED");
        }

        let mut rows = vec![head.into_iter().map(str::to_owned).collect::<Vec<_>>()];
        for member in &self.found.members {
            let mut cells = vec![self.group.to_string(), member.id.to_string()];
            let instance = member
                .instance_id
                .as_ref()
                .map(Str::to_string)
                .unwrap_or_default();
            if with_instances {
                cells.push(instance);
            }

            cells.extend([
                member.host.to_string(),
                member.client_id.to_string(),
                member.partitions.len().to_string(),
            ]);

            let more = [
                or_dash(member.epoch),
                assignment(&member.partitions),
                or_dash(self.found.target_epoch),
                assignment(&member.target),
            ];
            cells.extend(if verbose {
                more.to_vec()
            } else {
                vec![String::new()]
            });
            if verbose && is_mixed {
                cells.push(member.is_upgraded.to_string());
            }
            rows.push(cells);
        }

        let mut layout = vec![Column::AtLeast(15), Column::AtLeast(15)];
        if with_instances {
            layout.push(Column::AtLeast(17));
        }
        layout.extend([Column::AtLeast(15), Column::AtLeast(15), Column::Fixed(15)]);
        if verbose {
            layout.extend([Column::Fixed(15), Column::AtLeast(20)].repeat(2));
        }
        layout.push(Column::Last);
        columns(&layout, &rows)
    }

    /// Formats the table for `--state`.
    fn state(&self, verbose: bool) -> String {
        let mut head = vec!["GROUP", "COORDINATOR (ID)", "ASSIGNMENT-STRATEGY", "STATE"];
        let strategy = or_dash(Some(&self.found.assignor).filter(|name| !name.is_empty()));
        let Target { host, port } = &self.coordinator;
        let mut row = vec![
            self.group.to_string(),
            format!("{host}:{port}  ({})", self.coordinator_id),
            strategy,
            self.found.state.to_string(),
        ];
        let mut layout = vec![
            Column::AtLeast(15),
            Column::AtLeast(25),
            Column::Fixed(20),
            Column::Fixed(20),
        ];

        if verbose {
            head.extend(["GROUP-EPOCH", "TARGET-ASSIGNMENT-EPOCH"]);
            row.extend([self.found.epoch, self.found.target_epoch].map(or_dash));
            layout.extend([Column::Fixed(15), Column::Fixed(25)]);
        }
        head.push("#MEMBERS");
        row.push(self.found.members.len().to_string());
        layout.push(Column::Last);

        columns(
            &layout,
            &[head.into_iter().map(str::to_owned).collect(), row],
        )
    }
}

/// Formats partitions as `topic:0,1;other:2`.
pub(crate) fn assignment(partitions: &[TopicPartition]) -> String {
    let mut topics: BTreeMap<&Str, BTreeSet<i32>> = BTreeMap::new();
    for TopicPartition { topic, partition } in partitions {
        topics.entry(topic).or_default().insert(*partition);
    }

    let topic = |(topic, partitions): (&Str, &BTreeSet<i32>)| {
        let partitions: Vec<String> = partitions.iter().map(i32::to_string).collect();
        format!("{topic}:{}", partitions.join(","))
    };
    let topics: Vec<String> = topics
        .iter()
        .map(|(name, partitions)| topic((*name, partitions)))
        .collect();
    if topics.is_empty() {
        "-".to_owned()
    } else {
        topics.join(";")
    }
}
