//! `kafka-share-groups`: lists, describes and deletes share groups, and resets their start offsets.

mod options;
mod tables;

use ottla_base::ids::TopicPartition;
use ottla_base::time::Instant;
use ottla_base::tree::{BTreeMap, BTreeSet, IntoTree as _};
use ottla_client::{Destination, Reply, Target};
use ottla_protocol::messages::alter_share_group_offsets_request::{
    AlterShareGroupOffsetsRequestPartition as NewStart,
    AlterShareGroupOffsetsRequestTopic as NewStarts,
};
use ottla_protocol::messages::delete_share_group_offsets_request::DeleteShareGroupOffsetsRequestTopic;
use ottla_protocol::messages::describe_share_group_offsets_request::DescribeShareGroupOffsetsRequestGroup;
use ottla_protocol::messages::share_group_describe_response::DescribedGroup;
use ottla_protocol::messages::{
    AlterShareGroupOffsetsRequest, AlterShareGroupOffsetsResponse, DeleteGroupsRequest,
    DeleteGroupsResponse, DeleteShareGroupOffsetsRequest, DeleteShareGroupOffsetsResponse,
    DescribeShareGroupOffsetsRequest, DescribeShareGroupOffsetsResponse, FindCoordinatorRequest,
    ShareGroupDescribeRequest, ShareGroupDescribeResponse,
};
use ottla_protocol::{ErrorCode, Str};

use self::tables::Starts;
use super::admin::Admin;
use super::client_config::admin_session;
use super::consumer_groups::plan::Offsets;
use super::consumer_groups::scope::{Action, Command, Scope, View};
use super::consumer_groups::{NextAction, Reset, summary};
use super::failure::{Refusal, refusal};
use super::groups::{ask_groups, coordinator, listed};
use super::runner::{Next, Runner, Steps};
use super::{Environment, Exit, Output, ToolCx};

/// A run of `kafka-share-groups`, which handles one group at a time.
#[derive(Clone, Debug)]
struct ShareGroups {
    /// The command with `execute` turned off, so that [`Reset`] only plans.
    command: Command,
    executes: bool,
    topics: Vec<Str>,
    step: Step,
    /// The current group. `waiting` holds the remaining ones.
    id: Str,
    waiting: BTreeSet<Str>,
    coordinator: (Target, i32),
    deleted: Vec<Str>,
    refused: Vec<(Str, Refusal)>,
}

/// The current step of `kafka-share-groups`. `Starts` fetches the group's start offsets, and `Plan`
/// computes new ones for a reset.
#[derive(Clone, Debug)]
enum Step {
    List,
    Coordinator,
    Describe,
    Starts,
    Plan(Reset),
    Alter(Offsets),
    DeleteOffsets,
    Delete,
}

/// The failure of a request about a share group: either the coordinator must be looked up again, or
/// the request was refused.
enum GroupRequestError {
    CoordinatorMoved,
    Refused(Refusal),
}

impl<T: Into<Refusal>> From<T> for GroupRequestError {
    fn from(refusal: T) -> Self {
        Self::Refused(refusal.into())
    }
}

/// Parses the arguments and starts the tool.
pub(crate) fn start(arguments: &[String], environment: &Environment) -> Result<Runner, Exit> {
    let (command, options) = options::parse(arguments, environment)?;
    let mut waiting = command.groups.iter().cloned().into_set();
    let steps = ShareGroups {
        executes: command.execute,
        command: Command {
            execute: false,
            ..command
        },
        topics: options
            .values("topic")
            .map(Str::from)
            .into_set()
            .into_iter()
            .collect(),
        step: if waiting.is_empty() {
            Step::List
        } else {
            Step::Coordinator
        },
        id: waiting.pop_first().unwrap_or_default(),
        waiting,
        coordinator: (
            Target {
                host: Str::default(),
                port: 0,
            },
            -1,
        ),
        deleted: Vec::new(),
        refused: Vec::new(),
    };
    Ok(Runner::new(admin_session(&options, environment)?, steps))
}

impl Steps for ShareGroups {
    fn ask(&mut self, now: Instant, admin: &mut Admin) {
        let group_id = self.id.clone();
        let to = &Destination::Coordinator(self.coordinator.0.clone());
        match &self.step {
            Step::List => ask_groups(now, admin),
            Step::Coordinator => {
                let request = FindCoordinatorRequest {
                    key: group_id,
                    ..Default::default()
                };
                admin.ask(now, &Destination::Any, (0, 3), request);
            }
            Step::Describe => {
                let request = ShareGroupDescribeRequest {
                    group_ids: vec![group_id],
                    ..Default::default()
                };
                admin.ask(now, to, (1, 1), request);
            }
            Step::Starts => {
                let groups = vec![DescribeShareGroupOffsetsRequestGroup {
                    group_id,
                    topics: None,
                }];
                admin.ask(now, to, (0, 1), DescribeShareGroupOffsetsRequest { groups });
            }
            Step::Plan(reset) => reset.ask(now, admin, &self.command),
            Step::Alter(planned) => {
                let mut topics = BTreeMap::<_, Vec<_>>::new();
                for (
                    TopicPartition {
                        topic,
                        partition: partition_index,
                    },
                    start_offset,
                ) in planned.clone()
                {
                    topics.entry(topic).or_default().push(NewStart {
                        partition_index,
                        start_offset,
                    });
                }

                let topics = topics
                    .into_iter()
                    .map(|(topic_name, partitions)| NewStarts {
                        topic_name,
                        partitions,
                    });
                admin.ask(
                    now,
                    to,
                    (0, 0),
                    AlterShareGroupOffsetsRequest {
                        group_id,
                        topics: topics.collect(),
                    },
                );
            }
            Step::DeleteOffsets => {
                let named = |topic_name| DeleteShareGroupOffsetsRequestTopic { topic_name };
                let topics = self.topics.iter().cloned().map(named).collect();
                admin.ask(
                    now,
                    to,
                    (0, 0),
                    DeleteShareGroupOffsetsRequest { group_id, topics },
                );
            }
            Step::Delete => admin.ask(
                now,
                to,
                (0, 2),
                DeleteGroupsRequest {
                    groups_names: vec![group_id],
                },
            ),
        }
    }

    fn answered(
        &mut self,
        cx: &mut ToolCx<'_>,
        _admin: &Admin,
        replies: &[Reply],
    ) -> Result<Next, Refusal> {
        let deletes = self.command.action == Action::Delete;
        match self.handle_replies(cx, replies) {
            Ok(NextAction::Proceed) => return Ok(Next::Proceed),
            Ok(NextAction::Again) => return Ok(Next::Again),
            Ok(NextAction::Exit) => return Ok(Next::Exit(1)),
            Ok(NextAction::Group) => {}
            Err(GroupRequestError::CoordinatorMoved) => {
                self.step = Step::Coordinator;
                return Ok(Next::Again);
            }
            Err(GroupRequestError::Refused(why)) if deletes => {
                self.refused.push((self.id.clone(), why));
            }
            Err(GroupRequestError::Refused(why)) if matches!(self.step, Step::Describe) => {
                return Err(why.executed());
            }
            Err(GroupRequestError::Refused(why)) => return Err(why),
        }

        if let Some(id) = self.waiting.pop_first() {
            self.id = id;
            self.step = Step::Coordinator;
            return Ok(Next::Proceed);
        }

        if deletes {
            cx.output
                .stdout
                .push_str(&summary::deleted("share", &self.deleted, &self.refused));
        }
        Ok(Next::Exit(0))
    }

    /// Prints the error and returns 0, as Kafka's tool does.
    fn refused(&self, output: &mut Output, refusal: Refusal) -> i32 {
        let why = &refusal.message;
        output.stdout.push_str(&format!(
            "\nError: Executing share group command failed due to {why}\n"
        ));
        output.stderr.push_str(&format!("{refusal}\n"));
        0
    }
}

impl ShareGroups {
    /// Handles the responses of the current step, and prints any result.
    fn handle_replies(
        &mut self,
        cx: &mut ToolCx<'_>,
        replies: &[Reply],
    ) -> Result<NextAction, GroupRequestError> {
        let text = match (&mut self.step, replies) {
            (Step::List, _) => {
                let Some(mut groups) = listed(replies)? else {
                    return Ok(NextAction::Again);
                };
                groups.retain(|[_, kind, ..]| kind == "share");
                if self.command.action != Action::List {
                    self.waiting = groups.into_iter().map(|[id, ..]| id).into_set();
                    return Ok(NextAction::Group);
                }
                groups.sort_unstable();
                summary::listing(groups, self.command.states.as_deref())
            }
            (Step::Coordinator, [reply]) => {
                self.coordinator =
                    coordinator(&reply.decode()?)?.ok_or(GroupRequestError::CoordinatorMoved)?;
                let is_direct = self.command.action == Action::DeleteOffsets;
                return Ok(self.enter_step(if is_direct {
                    Step::DeleteOffsets
                } else {
                    Step::Describe
                }));
            }
            (Step::Describe, [reply]) => {
                let group = reply.decode::<ShareGroupDescribeResponse>()?.groups.pop();
                return self.handle_description(
                    cx.output,
                    &group.ok_or(GroupRequestError::CoordinatorMoved)?,
                );
            }
            (Step::Starts, [reply]) => match (start_offsets(reply.decode()?)?, self.command.action)
            {
                (starts, Action::Describe) => {
                    format!(
                        "\n{}",
                        tables::offsets(&self.id, &starts, self.command.verbose)
                    )
                }
                (starts, _) => return Ok(self.plan(starts.into_keys().into_set())),
            },
            (Step::Plan(reset), _) => {
                match (
                    reset.answered(cx, &self.command, replies)?,
                    reset.planned.clone(),
                ) {
                    (NextAction::Group, planned) if self.executes => {
                        return Ok(self.enter_step(Step::Alter(planned)));
                    }
                    (NextAction::Group, planned) => {
                        summary::reset(&[(self.id.clone(), planned)].into())
                    }
                    (other, _) => return Ok(other),
                }
            }
            (Step::Alter(planned), [reply]) => {
                let answer: AlterShareGroupOffsetsResponse = reply.decode()?;
                let names: Vec<_> = planned
                    .keys()
                    .map(
                        |TopicPartition {
                             topic,
                             partition: index,
                         }| format!("{topic}-{index}"),
                    )
                    .collect();
                let sentence = "Failed altering group offsets for the following partitions";
                let cause = answer.error_message.as_ref();
                let cause = cause.map(|it| format!("{it} ")).unwrap_or_default();
                check(
                    answer.error_code,
                    Some(&format!("{cause}{sentence}: [{}]", names.join(", "))),
                )?;

                let mut partitions = answer.responses.iter().flat_map(|topic| &topic.partitions);
                partitions.try_for_each(|partition| {
                    check(partition.error_code, partition.error_message.as_deref())
                })?;
                summary::reset(&[(self.id.clone(), planned.clone())].into())
            }
            (Step::DeleteOffsets, [reply]) => {
                let answer: DeleteShareGroupOffsetsResponse = reply.decode()?;
                if let Err(moved @ GroupRequestError::CoordinatorMoved) =
                    check(answer.error_code, None)
                {
                    return Err(moved);
                }
                tables::deleted_offsets(&self.topics, &answer)
            }
            (Step::Delete, [reply]) => {
                reply
                    .decode::<DeleteGroupsResponse>()?
                    .results
                    .iter()
                    .try_for_each(|result| check(result.error_code, None))?;
                self.deleted.push(self.id.clone());
                return Ok(NextAction::Group);
            }
            _ => return Ok(NextAction::Again),
        };
        cx.output.stdout.push_str(&text);
        Ok(NextAction::Group)
    }

    /// Handles a group's description: prints its state or members, or moves on to the action's next
    /// step. Only an empty group may be deleted or reset.
    fn handle_description(
        &mut self,
        output: &mut Output,
        group: &DescribedGroup,
    ) -> Result<NextAction, GroupRequestError> {
        let id = &self.id;
        let Command {
            action,
            view,
            verbose,
            ..
        } = &self.command;
        let is_missing = ErrorCode::of(group.error_code) == ErrorCode::GroupIdNotFound;
        if !is_missing || *action == Action::Describe {
            check(group.error_code, group.error_message.as_deref())?;
        }

        let is_empty = group.members.is_empty();
        match (action, &self.command.scope) {
            // DeleteGroups would delete a group of any kind.
            (Action::Delete, _) if is_missing => Err(Refusal::new(
                "GroupIdNotFoundException",
                format!("Group '{id}' is not a share group."),
            )
            .into()),
            (Action::Delete, _) if !is_empty => Err(Refusal::new(
                "GroupNotEmptyException",
                format!("Share group '{id}' is not EMPTY."),
            )
            .into()),
            (Action::Delete, _) => Ok(self.enter_step(Step::Delete)),
            (Action::ResetOffsets, _) if !is_empty => {
                output
                    .stderr
                    .push_str(&format!("Share group '{id}' is not empty.\n"));
                Ok(NextAction::Exit)
            }
            (Action::ResetOffsets, Scope::Topics { parts, .. }) => {
                Ok(self.plan(parts.iter().cloned().into_set()))
            }
            _ if *view == View::Offsets => Ok(self.enter_step(Step::Starts)),
            _ => {
                if is_empty {
                    let id = crate::table::name(id);
                    output
                        .stderr
                        .push_str(&format!("\nShare group '{id}' has no active members.\n"));
                }

                if *view == View::State {
                    output.stdout.push_str(&format!(
                        "\n{}",
                        tables::state(group, &self.coordinator, *verbose)
                    ));
                } else if !is_empty {
                    output
                        .stdout
                        .push_str(&format!("\n{}", tables::members(group, *verbose)));
                }
                Ok(NextAction::Group)
            }
        }
    }

    /// Starts the stage of an offset reset that computes the share group's new start offsets for
    /// `partitions`.
    fn plan(&mut self, partitions: BTreeSet<TopicPartition>) -> NextAction {
        self.enter_step(Step::Plan(
            Reset::new(self.id.clone(), self.coordinator.0.clone()).of(partitions),
        ))
    }

    /// Makes `step` the current stage of `kafka-share-groups`, and returns `NextAction::Proceed` so
    /// that the stage runs.
    fn enter_step(&mut self, step: Step) -> NextAction {
        self.step = step;
        NextAction::Proceed
    }
}

/// Fails unless the error code is `NONE`. The error is `GroupRequestError::CoordinatorMoved` if the
/// coordinator has moved, is loading or is unavailable.
fn check(code: i16, message: Option<&str>) -> Result<(), GroupRequestError> {
    match ErrorCode::of(code) {
        ErrorCode::None => Ok(()),
        ErrorCode::NotCoordinator
        | ErrorCode::CoordinatorLoadInProgress
        | ErrorCode::CoordinatorNotAvailable => Err(GroupRequestError::CoordinatorMoved),
        error => Err(refusal(error, message).into()),
    }
}

/// Extracts the start offsets from the response, and leaves out partitions with an error.
fn start_offsets(
    mut answer: DescribeShareGroupOffsetsResponse,
) -> Result<Starts, GroupRequestError> {
    let group = answer
        .groups
        .pop()
        .ok_or(GroupRequestError::CoordinatorMoved)?;
    check(group.error_code, group.error_message.as_deref())?;

    let starts = group.topics.into_iter().flat_map(|topic| {
        let known = topic
            .partitions
            .into_iter()
            .filter(|partition| partition.error_code == 0);
        known.map(move |partition| {
            (
                TopicPartition::new(topic.topic_name.clone(), partition.partition_index),
                partition,
            )
        })
    });
    Ok(starts.into_map())
}
