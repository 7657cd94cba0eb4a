//! `kafka-streams-groups`: lists, describes and deletes streams groups, and resets their offsets.
//!
//! Offsets are reset and deleted by the steps of `kafka-consumer-groups`.

pub(crate) mod application_reset;
mod group;
mod options;
mod summary;

use std::collections::VecDeque;

use ottla_base::ids::TopicPartition;
use ottla_base::time::Instant;
use ottla_base::tree::IntoTree as _;
use ottla_client::{Destination, Reply, Target};
use ottla_protocol::messages::{
    DeleteGroupsRequest, DeleteGroupsResponse, DeleteTopicsRequest, DeleteTopicsResponse,
    FindCoordinatorRequest, MetadataResponse, OffsetFetchRequest, OffsetFetchResponse,
    StreamsGroupDescribeRequest, StreamsGroupDescribeResponse,
};
use ottla_protocol::{ErrorCode, Str};

use self::group::Group;
use self::summary::Summary;
use super::admin::Admin;
use super::client_config::admin_session;
use super::consumer_groups::plan::Offsets;
use super::consumer_groups::scope::{Action, Command, Scope, View};
use super::consumer_groups::summary::listing;
use super::consumer_groups::{Deletion, NextAction, Reset};
use super::failure::{Refusal, refusal};
use super::groups::{ask_groups, coordinator, listed};
use super::partitions::{
    ByLeader, EARLIEST, LATEST, ask_metadata, ask_offsets, by_leader, offsets,
};
use super::runner::{Next, Runner, Steps};
use super::{Environment, Exit, Output, ToolCx};

/// A run of `kafka-streams-groups`, which handles one group at a time.
#[derive(Clone, Debug)]
struct StreamsGroups {
    command: Command,
    /// The internal topics to delete; `None` for all.
    internal_topics: Option<Vec<Str>>,
    step: Step,
    /// The current group. `waiting` holds the remaining ones.
    id: Str,
    waiting: VecDeque<Str>,
    group: Group,
    summary: Summary,
}

/// The current step of `kafka-streams-groups`: listing the groups, or a request about the group
/// being handled.
#[derive(Clone, Debug)]
enum Step {
    List,
    Coordinator,
    /// Describes the group at its coordinator, given by address and node id.
    Describe(Target, i32),
    Lag(ByLeader),
    /// Resets the offsets, with a command whose scope is this group's partitions.
    Reset(Reset, Command),
    DeleteOffsets(Deletion),
    Delete(Target),
    DeleteTopics(Vec<Str>),
}

/// Parses the arguments and starts the tool.
pub(crate) fn start(arguments: &[String], environment: &Environment) -> Result<Runner, Exit> {
    let (command, options) = options::parse(arguments, environment)?;
    let named = options
        .values("delete-internal-topic")
        .map(Str::from)
        .collect();
    let mut waiting = VecDeque::from(command.groups.clone());
    let steps = StreamsGroups {
        command,
        internal_topics: (!options.has("delete-all-internal-topics")).then_some(named),
        step: if waiting.is_empty() {
            Step::List
        } else {
            Step::Coordinator
        },
        id: waiting.pop_front().unwrap_or_default(),
        waiting,
        group: Group::default(),
        summary: Summary::default(),
    };
    Ok(Runner::new(admin_session(&options, environment)?, steps))
}

impl Steps for StreamsGroups {
    fn ask(&mut self, now: Instant, admin: &mut Admin) {
        let id = self.id.clone();
        match &self.step {
            Step::List => ask_groups(now, admin),
            Step::Coordinator => admin.ask(
                now,
                &Destination::Any,
                (0, 3),
                FindCoordinatorRequest {
                    key: id,
                    ..Default::default()
                },
            ),
            Step::Describe(coordinator, _) => {
                let to = Destination::Coordinator(coordinator.clone());
                let group_ids = vec![id.clone()];
                admin.ask(
                    now,
                    &to,
                    (0, 1),
                    StreamsGroupDescribeRequest {
                        group_ids,
                        ..Default::default()
                    },
                );
                admin.ask(
                    now,
                    &to,
                    (2, 7),
                    OffsetFetchRequest {
                        group_id: id,
                        topics: None,
                        ..Default::default()
                    },
                );
                ask_metadata(now, admin, None);
            }
            Step::Lag(leaders) => {
                for end in [EARLIEST, LATEST] {
                    ask_offsets(now, admin, leaders, end);
                }
            }
            Step::Reset(reset, command) => reset.ask(now, admin, command),
            Step::DeleteOffsets(deletion) => deletion.ask(now, admin),
            Step::Delete(coordinator) => {
                let request = DeleteGroupsRequest {
                    groups_names: vec![id],
                };
                admin.ask(
                    now,
                    &Destination::Coordinator(coordinator.clone()),
                    (0, 2),
                    request,
                );
            }
            Step::DeleteTopics(names) => ask_delete_topics(now, admin, names),
        }
    }

    fn answered(
        &mut self,
        cx: &mut ToolCx<'_>,
        _admin: &Admin,
        replies: &[Reply],
    ) -> Result<Next, Refusal> {
        Ok(match self.handle_replies(cx, replies)? {
            NextAction::Proceed => Next::Proceed,
            NextAction::Again => Next::Again,
            NextAction::Group | NextAction::Exit => match self.waiting.pop_front() {
                Some(id) => {
                    self.id = id;
                    self.step = Step::Coordinator;
                    Next::Proceed
                }
                None => {
                    cx.output.stdout.push_str(&self.summary.text(&self.command));
                    Next::Exit(0)
                }
            },
        })
    }

    fn refused(&self, output: &mut Output, refusal: Refusal) -> i32 {
        let exit = options::failed(&refusal);
        output.stdout.push_str(&exit.stdout);
        output.stderr.push_str(&exit.stderr);
        exit.code
    }
}

impl StreamsGroups {
    /// Handles the responses to the requests that the tool sent last, prints any result, and
    /// returns what to do next.
    fn handle_replies(
        &mut self,
        cx: &mut ToolCx<'_>,
        replies: &[Reply],
    ) -> Result<NextAction, Refusal> {
        let out = &mut cx.output.stdout;
        Ok(match (&mut self.step, replies) {
            (Step::List, _) => listed(replies)?.map_or(NextAction::Again, |groups| {
                self.handle_list_groups(out, groups)
            }),
            (Step::Coordinator, [reply]) => {
                match coordinator(&reply.decode()?).map_err(Refusal::executed)? {
                    Some((target, node_id)) => self.enter_step(Step::Describe(target, node_id)),
                    None => NextAction::Again,
                }
            }
            (Step::Describe(target, node_id), [described, committed, metadata]) => {
                let coordinator = (target.clone(), *node_id);
                match self
                    .handle_description(described.decode()?, &committed.decode()?)
                    .map_err(Refusal::executed)?
                {
                    NextAction::Proceed => {
                        let (coordinator, node_id) = coordinator;
                        self.start_action(out, coordinator, node_id, &metadata.decode()?)
                    }
                    other => other,
                }
            }
            (Step::Lag(_), _) => {
                let (starts, ends) = replies.split_at(replies.len() / 2);
                let (Some(starts), Some(ends)) = (decode_offsets(starts)?, decode_offsets(ends)?)
                else {
                    return Ok(self.restart_from_coordinator());
                };
                out.push_str(&self.group.lag(&starts, &ends, self.command.verbose));
                NextAction::Group
            }
            (Step::Reset(reset, command), _) => match reset.answered(cx, command, replies)? {
                NextAction::Group => {
                    self.summary
                        .planned
                        .insert(self.id.clone(), std::mem::take(&mut reset.planned));
                    self.start_deleting_topics(&mut cx.output.stdout)
                }
                other => other,
            },
            (Step::DeleteOffsets(deletion), _) => deletion.answered(cx, replies)?,
            (Step::Delete(_), [reply]) => self.handle_delete_groups(out, &reply.decode()?),
            (Step::DeleteTopics(_), [reply]) => self.handle_delete_topics(out, &reply.decode()?),
            _ => NextAction::Again,
        })
    }

    /// Makes `step` the current step of `kafka-streams-groups`, and tells the tool's runner to
    /// proceed.
    fn enter_step(&mut self, step: Step) -> NextAction {
        self.step = step;
        NextAction::Proceed
    }

    /// Restarts from the coordinator's lookup, because the coordinator or a leader has moved.
    fn restart_from_coordinator(&mut self) -> NextAction {
        self.step = Step::Coordinator;
        NextAction::Again
    }

    /// Picks the streams groups from all listed groups, each given as id, type, protocol type and
    /// state. Prints them for `--list`, and otherwise queues them to be handled one by one.
    fn handle_list_groups(&mut self, out: &mut String, mut groups: Vec<[Str; 4]>) -> NextAction {
        groups.retain(|[_, kind, ..]| kind == "streams");
        groups.sort_unstable();
        match self.command.action {
            Action::List => out.push_str(&listing(groups, self.command.states.as_deref())),
            _ => self.waiting = groups.into_iter().map(|[id, ..]| id).collect(),
        }
        NextAction::Group
    }

    /// Stores the group's description and committed offsets, or starts over after a retriable
    /// error.
    fn handle_description(
        &mut self,
        mut answer: StreamsGroupDescribeResponse,
        offsets: &OffsetFetchResponse,
    ) -> Result<NextAction, Refusal> {
        let Some(described) = answer.groups.pop() else {
            return Ok(NextAction::Again);
        };
        let needs_topology = self.command.action == Action::Describe
            || matches!(self.command.scope, Scope::AllTopics);
        for error in [described.error_code, offsets.error_code].map(ErrorCode::of) {
            match error {
                ErrorCode::None => {}
                ErrorCode::GroupIdNotFound if !needs_topology => {}
                error if error.is_retriable() => return Ok(self.restart_from_coordinator()),
                error => return Err(refusal(error, described.error_message.as_deref())),
            }
        }

        let committed = offsets.topics.iter().flat_map(|topic| {
            let partitions = topic
                .partitions
                .iter()
                .filter(|partition| partition.committed_offset >= 0);
            partitions.map(|partition| {
                (
                    TopicPartition::new(topic.name.clone(), partition.partition_index),
                    (partition.committed_offset, partition.committed_leader_epoch),
                )
            })
        });
        self.group = Group {
            described,
            committed: committed.into_map(),
        };
        Ok(NextAction::Proceed)
    }

    /// Continues `kafka-streams-groups` once a group's description has arrived. Starts the
    /// requested deletion, offset reset or lag lookup, or prints the group's state or members to
    /// `out`.
    fn start_action(
        &mut self,
        out: &mut String,
        coordinator: Target,
        node_id: i32,
        metadata: &MetadataResponse,
    ) -> NextAction {
        let id = self.id.clone();
        let verbose = self.command.verbose;
        let scope = match &self.command.scope {
            Scope::AllTopics => Scope::Topics {
                whole: Vec::new(),
                parts: self.group.committed_inputs(),
            },
            named => named.clone(),
        };

        match (self.command.action, self.command.view) {
            (Action::Delete, _) => return self.delete_if_empty(coordinator),
            (Action::DeleteOffsets, _) => {
                return self.enter_step(Step::DeleteOffsets(Deletion::new(
                    id,
                    coordinator,
                    &scope,
                )));
            }
            (Action::ResetOffsets, _) => match self.check_reset(&scope, metadata) {
                Ok(()) => {
                    return self.enter_step(Step::Reset(
                        Reset::new(id, coordinator),
                        Command {
                            scope,
                            ..self.command.clone()
                        },
                    ));
                }
                Err(sentence) => {
                    out.push_str(&format!("\nError: {sentence}\n"));
                    self.summary.planned.insert(id, Offsets::new());
                }
            },
            (_, View::State) => out.push_str(&self.group.state(&coordinator, node_id, verbose)),
            _ if self.group.described.members.is_empty() => {}
            (_, View::Members) => out.push_str(&self.group.members(verbose)),
            (_, View::Offsets) => {
                let read = self.group.active_partitions();
                let leaders = by_leader(metadata, |topic, index| {
                    read.contains(&TopicPartition {
                        topic: topic.clone(),
                        partition: index,
                    })
                });
                return leaders.map_or(NextAction::Again, |leaders| {
                    self.enter_step(Step::Lag(leaders))
                });
            }
        }
        NextAction::Group
    }

    /// Checks that the group is inactive, and has committed offsets in all partitions to reset.
    fn check_reset(&self, scope: &Scope, metadata: &MetadataResponse) -> Result<(), String> {
        let id = &self.id;
        let state = &self.group.described.group_state;
        if !self.group.described.members.is_empty() {
            return Err(format!(
                "Assignments can only be reset if the group '{id}' is inactive, but the current state is \
                 {state}."
            ));
        }

        let Scope::Topics { whole, parts } = scope else {
            return Ok(());
        };
        let existing = metadata.topics.iter().flat_map(|topic| {
            topic.partitions.iter().filter_map(|partition| {
                Some(TopicPartition::new(
                    topic.name.clone()?,
                    partition.partition_index,
                ))
            })
        });
        let mut meant =
            existing.filter(|place| whole.contains(&place.topic) || parts.contains(place));
        if meant.all(|place| self.group.committed.contains_key(&place)) {
            Ok(())
        } else {
            Err(format!(
                "One or more topics are not part of the group '{id}'."
            ))
        }
    }

    /// Starts deleting the current group if it is a streams group without members, and otherwise
    /// records an error. The tool must check, because DeleteGroups would delete any kind of group.
    fn delete_if_empty(&mut self, coordinator: Target) -> NextAction {
        let id = self.id.clone();
        let refusal = match &*self.group.described.group_state {
            "Empty" => return self.enter_step(Step::Delete(coordinator)),
            "" => Refusal::new(
                "IllegalArgumentException",
                format!("Group '{id}' does not exist or is not a streams group."),
            ),
            _ => Refusal::new(
                "GroupNotEmptyException",
                format!("Streams group '{id}' is not EMPTY."),
            ),
        };
        self.summary.groups.entry(id).or_insert(Some(refusal));
        NextAction::Group
    }

    /// Records the outcome of `DeleteGroups`, and on success moves on to the group's internal
    /// topics.
    fn handle_delete_groups(
        &mut self,
        out: &mut String,
        answer: &DeleteGroupsResponse,
    ) -> NextAction {
        let error = answer
            .results
            .iter()
            .map(|result| ErrorCode::of(result.error_code))
            .find(|error| !error.is_none());
        if error.is_some_and(ErrorCode::is_retriable) {
            return self.restart_from_coordinator();
        }

        self.summary
            .groups
            .insert(self.id.clone(), error.map(|error| refusal(error, None)));
        if error.is_some() {
            NextAction::Group
        } else {
            self.start_deleting_topics(out)
        }
    }

    /// Starts deleting the current group's internal topics, as selected on the command line. Moves
    /// on to the next group if there are none. Topics skipped as unsafe to delete are reported to
    /// `out`.
    fn start_deleting_topics(&mut self, out: &mut String) -> NextAction {
        let topics = self
            .internal_topics
            .clone()
            .unwrap_or_else(|| self.group.internal_topics(out));
        if topics.is_empty() {
            NextAction::Group
        } else {
            self.enter_step(Step::DeleteTopics(topics))
        }
    }

    /// Records the outcome of deleting the group's internal topics.
    fn handle_delete_topics(
        &mut self,
        out: &mut String,
        answer: &DeleteTopicsResponse,
    ) -> NextAction {
        let mut failed = answer
            .responses
            .iter()
            .filter(|topic| topic.error_code != 0);
        if self.command.action == Action::Delete {
            let names = failed.clone().filter_map(|topic| topic.name.as_ref());
            out.extend(names.map(|name| format!("Failed to delete internal topic: {name}\n")));
        }

        let why = failed.next().map(|topic| {
            refusal(
                ErrorCode::of(topic.error_code),
                topic.error_message.as_deref(),
            )
        });
        self.summary.internal_topics.insert(self.id.clone(), why);
        NextAction::Group
    }
}

/// Decodes ListOffsets responses. Returns `None` if a request must be retried.
fn decode_offsets(replies: &[Reply]) -> Result<Option<Offsets>, Refusal> {
    let listed = offsets(replies)?
        .into_iter()
        .map(|(place, offset)| offset.map(|offset| (place, offset)));
    match listed.collect::<Result<Offsets, ErrorCode>>() {
        Ok(offsets) => Ok(Some(offsets)),
        Err(error) if error.is_retriable() => Ok(None),
        Err(error) => Err(refusal(error, None).executed()),
    }
}

/// Sends a DeleteTopics request for these topics to any broker.
fn ask_delete_topics(now: Instant, admin: &mut Admin, names: &[Str]) {
    let request = DeleteTopicsRequest {
        topic_names: names.to_vec(),
        timeout_ms: 30_000,
        ..Default::default()
    };
    admin.ask(now, &Destination::Any, (1, 5), request);
}
