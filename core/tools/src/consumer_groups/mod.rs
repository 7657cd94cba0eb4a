//! `kafka-consumer-groups`: lists, describes and deletes groups, and resets and deletes what they
//! have committed.

mod deletion;
pub(super) mod describe;
mod group;
pub(super) mod plan;
mod reset;
pub(super) mod rules;
pub(super) mod scope;
pub(super) mod summary;
mod time;

use ottla_base::time::Instant;
use ottla_base::tree::BTreeMap;
use ottla_client::{Destination, Reply, Target};
use ottla_protocol::messages::{
    DeleteGroupsRequest, DeleteGroupsResponse, FindCoordinatorRequest, FindCoordinatorResponse,
};
use ottla_protocol::{ErrorCode, Str};

pub(super) use self::deletion::Deletion;
use self::describe::Description;
use self::plan::Offsets;
pub(super) use self::reset::Reset;
use self::scope::{Action, Command};
use super::admin::Admin;
use super::client_config::admin_session;
use super::failure::{Refusal, refusal};
use super::groups::{ask_groups, coordinator, listed};
use super::runner::{Next, Runner, Steps};
use super::table::{Column, capitalized, columns};
use super::{Environment, Exit, Output, ToolCx, json_output};

/// The state of a run of `kafka-consumer-groups`: its command, current step, remaining groups and
/// results.
#[derive(Clone, Debug)]
struct ConsumerGroups {
    command: Command,
    step: Step,
    is_json: bool,
    /// Groups that remain to be described, deleted or reset, the next one first.
    groups: Vec<Str>,
    /// Groups that could not be deleted, and why.
    refused: Vec<(Str, Refusal)>,
    deleted: Vec<Str>,
    /// Output held back until all groups are known. If a group is missing, only that is reported.
    described: Output,
    /// The new offsets of each group.
    planned: BTreeMap<Str, Offsets>,
}

/// The current work of `kafka-consumer-groups`: listing groups, finding a coordinator, or running
/// the action on one group.
#[derive(Clone, Debug)]
enum Step {
    List,
    /// Finds the coordinator of the next group.
    Coordinator,
    Delete(Target),
    Describe(Description),
    Reset(Reset),
    DeleteOffsets(Deletion),
}

/// The next action of `kafka-consumer-groups` after a response: proceed, retry, move to the next
/// group or exit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum NextAction {
    Proceed,
    Again,
    /// Continue with the next group, if there is one.
    Group,
    Exit,
}

/// Parses the arguments of `kafka-consumer-groups` and starts the tool.
pub(crate) fn start(arguments: &[String], environment: &Environment) -> Result<Runner, Exit> {
    let (command, options) = Command::parse(arguments, environment)?;
    let mut groups = command.groups.clone();
    if command.action == Action::DeleteOffsets {
        groups.truncate(1);
    }

    let step = if command.action == Action::List || command.all_groups {
        Step::List
    } else {
        Step::Coordinator
    };
    let greeting = Output {
        stderr: command.warning.to_owned(),
        ..Output::default()
    };
    let steps = ConsumerGroups {
        command,
        step,
        is_json: json_output::is_wanted(&options),
        groups,
        refused: Vec::new(),
        deleted: Vec::new(),
        described: Output::default(),
        planned: BTreeMap::new(),
    };
    Ok(Runner::new(admin_session(&options, environment)?, steps).greets(greeting))
}

impl Steps for ConsumerGroups {
    fn ask(&mut self, now: Instant, admin: &mut Admin) {
        match &self.step {
            Step::List => ask_groups(now, admin),
            Step::Coordinator => {
                let key = self.groups.first().cloned().unwrap_or_default();
                let request = FindCoordinatorRequest {
                    key,
                    ..FindCoordinatorRequest::default()
                };
                admin.ask(now, &Destination::Any, (0, 3), request);
            }
            Step::Delete(coordinator) => {
                let request = DeleteGroupsRequest {
                    groups_names: self.groups.first().cloned().into_iter().collect(),
                };
                admin.ask(
                    now,
                    &Destination::Coordinator(coordinator.clone()),
                    (0, 2),
                    request,
                );
            }
            Step::Describe(description) => description.ask(now, admin),
            Step::Reset(reset) => reset.ask(now, admin, &self.command),
            Step::DeleteOffsets(deletion) => deletion.ask(now, admin),
        }
    }

    fn answered(
        &mut self,
        cx: &mut ToolCx<'_>,
        _admin: &Admin,
        replies: &[Reply],
    ) -> Result<Next, Refusal> {
        let after = match &mut self.step {
            Step::List => self
                .handle_list_groups(cx, replies)
                .map_err(Refusal::executed)?,
            Step::Coordinator => {
                let Some(reply) = replies.first() else {
                    return Ok(Next::Again);
                };
                self.handle_find_coordinator(&reply.decode()?)
                    .map_err(Refusal::executed)?
            }
            Step::Delete(_) => {
                let Some(reply) = replies.first() else {
                    return Ok(Next::Again);
                };
                self.handle_delete_groups(&reply.decode()?)?
            }
            Step::Describe(description) => {
                let now = cx.now;
                let compressors = cx.compressors;
                let mut held = ToolCx {
                    now,
                    compressors,
                    output: &mut self.described,
                };
                let after = description.answered(&mut held, &self.command, replies);
                let after = after.map_err(Refusal::executed)?;
                if after == NextAction::Group {
                    self.groups.remove(0);
                }
                after
            }
            Step::Reset(reset) => {
                let after = reset.answered(cx, &self.command, replies)?;
                if after == NextAction::Group {
                    self.planned
                        .insert(self.groups.remove(0), std::mem::take(&mut reset.planned));
                }
                after
            }
            Step::DeleteOffsets(deletion) => deletion.answered(cx, replies)?,
        };

        Ok(match after {
            NextAction::Proceed => Next::Proceed,
            NextAction::Again => Next::Again,
            NextAction::Exit => Next::Exit(0),
            NextAction::Group if self.groups.is_empty() => {
                self.finish(cx.output);
                Next::Exit(0)
            }
            NextAction::Group => {
                self.step = Step::Coordinator;
                Next::Proceed
            }
        })
    }

    fn prints_json(&self) -> bool {
        self.is_json
    }

    fn refused(&self, output: &mut Output, refusal: Refusal) -> i32 {
        let exit = if refusal.class.ends_with(".IllegalArgumentException") {
            scope::usage(&refusal.message)
        } else {
            scope::failed(&refusal)
        };
        output.stdout.push_str(&exit.stdout);
        output.stderr.push_str(&exit.stderr);
        exit.code
    }
}

impl ConsumerGroups {
    /// Handles the `ListGroups` responses: prints the consumer groups for `--list`, or queues them
    /// for any other action.
    fn handle_list_groups(
        &mut self,
        cx: &mut ToolCx<'_>,
        replies: &[Reply],
    ) -> Result<NextAction, Refusal> {
        let Some(mut listed) = listed(replies)? else {
            return Ok(NextAction::Again);
        };
        listed.retain(|[_, kind, protocol, _]| {
            matches!(&**protocol, "consumer" | "") && !matches!(&**kind, "share" | "streams")
        });
        if self.command.action != Action::List {
            listed.sort_unstable();
            self.groups = listed.into_iter().map(|[group, ..]| group).collect();
            return Ok(NextAction::Group);
        }

        let wanted = |filter: &Option<Vec<String>>, value: &Str| {
            let chosen = filter.as_deref().unwrap_or_default();
            chosen.is_empty() || chosen.iter().any(|one| one.eq_ignore_ascii_case(value))
        };
        listed.retain(|[_, kind, _, state]| {
            wanted(&self.command.types, kind) && wanted(&self.command.states, state)
        });
        if self.is_json {
            cx.output.stdout += &json_output::listing(listed.iter().map(json_output::group));
            return Ok(NextAction::Exit);
        }

        let types = self.command.types.is_some();
        let states = self.command.states.is_some();
        if !types && !states {
            for [group, ..] in &listed {
                cx.output
                    .stdout
                    .push_str(&(crate::table::name(group) + "\n"));
            }
            return Ok(NextAction::Exit);
        }

        let width = listed
            .iter()
            .map(|[group, ..]| group.chars().count())
            .max()
            .unwrap_or(0)
            .max(15)
            + 10;
        let row = |group: &str, kind: &str, state: &str| {
            let mut cells = vec![group.to_owned()];
            if types {
                cells.push(kind.to_owned());
            }
            if states {
                cells.push(state.to_owned());
            }
            cells
        };

        let mut rows = vec![row("GROUP", "TYPE", "STATE")];
        rows.extend(
            listed
                .iter()
                .map(|[group, kind, _, state]| row(group, &capitalized(kind), state)),
        );

        let layout = [Column::Fixed(width), Column::Fixed(20), Column::Fixed(20)];
        cx.output.stdout.push_str(&columns(&layout, &rows));
        Ok(NextAction::Exit)
    }

    /// Starts the command's action at the group's coordinator, or retries if none is known yet.
    fn handle_find_coordinator(
        &mut self,
        answer: &FindCoordinatorResponse,
    ) -> Result<NextAction, Refusal> {
        let Some((coordinator, node_id)) = coordinator(answer)? else {
            return Ok(NextAction::Again);
        };
        let group = self.groups.first().cloned().unwrap_or_default();
        self.step = match self.command.action {
            Action::Delete => Step::Delete(coordinator),
            Action::ResetOffsets => Step::Reset(Reset::new(group, coordinator)),
            Action::DeleteOffsets => {
                Step::DeleteOffsets(Deletion::new(group, coordinator, &self.command.scope))
            }
            Action::Describe | Action::List => {
                Step::Describe(Description::new(group, coordinator, node_id))
            }
        };
        Ok(NextAction::Proceed)
    }

    /// Records whether the group was deleted, or looks for its coordinator again if that has moved
    /// or is unavailable.
    fn handle_delete_groups(
        &mut self,
        answer: &DeleteGroupsResponse,
    ) -> Result<NextAction, Refusal> {
        for result in &answer.results {
            match ErrorCode::of(result.error_code) {
                ErrorCode::None => self.deleted.push(result.group_id.detached()),
                ErrorCode::NotCoordinator
                | ErrorCode::CoordinatorLoadInProgress
                | ErrorCode::CoordinatorNotAvailable => {
                    self.step = Step::Coordinator;
                    return Ok(NextAction::Again);
                }
                error => self
                    .refused
                    .push((result.group_id.detached(), refusal(error, None))),
            }
        }
        self.groups.remove(0);
        Ok(NextAction::Group)
    }

    /// Prints the results, after all groups have been handled.
    fn finish(&mut self, output: &mut Output) {
        output.stdout.push_str(&self.described.stdout);
        output.stderr.push_str(&self.described.stderr);
        let out = &mut output.stdout;
        if self.command.action == Action::ResetOffsets {
            out.push_str(&self.format_new_offsets());
        }
        if self.command.action == Action::Delete {
            out.push_str(&summary::deleted("consumer", &self.deleted, &self.refused));
        }
    }

    /// Formats the groups' new offsets, as a table or as CSV.
    fn format_new_offsets(&self) -> String {
        if self.command.export {
            return format!(
                "{}\n",
                plan::written(&self.planned, self.command.groups.len() != 1)
            );
        }
        summary::reset(&self.planned)
    }
}
