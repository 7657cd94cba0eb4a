//! `kafka-streams-application-reset`: rewinds an application's inputs, deletes its internal topics.

use ottla_base::ids::TopicPartition;
use ottla_base::time::Instant;
use ottla_client::{Destination, Reply, Target};
use ottla_protocol::messages::leave_group_request::MemberIdentity;
use ottla_protocol::messages::{
    DeleteTopicsResponse, DescribeGroupsRequest, DescribeGroupsResponse, FindCoordinatorRequest,
    LeaveGroupRequest, MetadataResponse, StreamsGroupDescribeRequest, StreamsGroupDescribeResponse,
    StreamsGroupHeartbeatRequest,
};
use ottla_protocol::{ErrorCode, Str};

use super::group::is_internal;
use crate::admin::Admin;
use crate::client_config::admin_session;
use crate::consumer_groups::scope::{Action, Command, SCENARIOS, Scenario, Scope};
use crate::consumer_groups::{NextAction, Reset};
use crate::failure::{Refusal, refusal};
use crate::groups::coordinator;
use crate::options::{BOOTSTRAP, Manual, OptionSpec, flag, value};
use crate::partitions::ask_metadata;
use crate::runner::{Next, Runner, Steps};
use crate::{Environment, Exit, Output, ToolCx};

const MANUAL: Manual = Manual {
    about: "This tool helps to quickly reset an application in order to reprocess its data from scratch.",
    specs: &SPECS,
};

static SPECS: [OptionSpec; 13] = [
    value("application-id", "id", "The application.id; required."),
    BOOTSTRAP,
    value(
        "by-duration",
        "PnDTnHnMnS",
        "Resets to the records written so long ago.",
    ),
    flag(
        "dry-run",
        "Only shows the new offsets and the topics to delete.",
    ),
    flag(
        "force",
        "Removes members that have stopped without leaving the group.",
    ),
    value("from-file", "file", "Resets to the offsets in a CSV file."),
    value(
        "input-topics",
        "list",
        "The topics whose offsets are reset.",
    ),
    value(
        "internal-topics",
        "list",
        "Deletes only these of the internal topics.",
    ),
    value("shift-by", "count", "Resets so many offsets on, or back."),
    value(
        "to-datetime",
        "YYYY-MM-DDTHH:mm:SS.sss",
        "Resets to the records written then.",
    ),
    flag(
        "to-earliest",
        "Resets to the beginning, which is the default.",
    ),
    flag("to-latest", "Resets to the end."),
    value("to-offset", "offset", "Resets to this offset."),
];

/// The state of `kafka-streams-application-reset`, which resets the offsets of an application's
/// input topics and deletes its internal topics.
#[derive(Clone, Debug)]
struct ApplicationReset {
    id: Str,
    command: Command,
    forces: bool,
    inputs: Vec<Str>,
    /// The topics of `--internal-topics`. `inferred` holds those that are internal by their names.
    specified: Vec<Str>,
    inferred: Vec<Str>,
    step: Step,
    code: i32,
}

/// The current step of an application reset: find the coordinator, describe the group, remove its
/// members, reset offsets, or delete internal topics.
#[derive(Clone, Debug)]
enum Step {
    Coordinator,
    Describe(Target),
    Remove {
        coordinator: Target,
        classic: Vec<Str>,
        streams: Vec<Str>,
    },
    Reset(Reset),
    Delete(Vec<Str>),
}

/// Parses the arguments and starts the tool.
pub(crate) fn start(arguments: &[String], environment: &Environment) -> Result<Runner, Exit> {
    let usage = |sentence: String| MANUAL.usage(&sentence);
    let mut options = MANUAL.read(arguments, usage)?;
    options.require(&["application-id"]).map_err(usage)?;
    for (at, name) in SCENARIOS.iter().enumerate() {
        options.exclude(name, &SCENARIOS[at + 1..]).map_err(usage)?;
    }
    if !options.has("bootstrap-server") {
        options.give("bootstrap-server", "localhost:9092".to_owned());
    }

    let id = Str::from(options.value("application-id").unwrap_or_default());
    let scenario = Scenario::of(&options, environment, std::slice::from_ref(&id));
    let command = Command {
        scenario: scenario
            .map_err(|refusal| usage(refusal.to_string()))?
            .or(Some(Scenario::Earliest)),
        execute: !options.has("dry-run"),
        ..Command::plain(Action::ResetOffsets, &options)
    };
    let steps = ApplicationReset {
        id,
        command,
        forces: options.has("force"),
        inputs: options.split("input-topics").map(Str::from).collect(),
        specified: options.split("internal-topics").map(Str::from).collect(),
        inferred: Vec::new(),
        step: Step::Coordinator,
        code: 0,
    };
    Ok(Runner::new(admin_session(&options, environment)?, steps))
}

impl Steps for ApplicationReset {
    fn ask(&mut self, now: Instant, admin: &mut Admin) {
        let id = || self.id.clone();
        match &self.step {
            Step::Coordinator => {
                let request = FindCoordinatorRequest {
                    key: id(),
                    ..Default::default()
                };
                admin.ask(now, &Destination::Any, (0, 3), request);
            }
            Step::Describe(coordinator) => {
                let to = Destination::Coordinator(coordinator.clone());
                admin.ask(
                    now,
                    &to,
                    (0, 6),
                    DescribeGroupsRequest {
                        groups: vec![id()],
                        ..Default::default()
                    },
                );

                let request = StreamsGroupDescribeRequest {
                    group_ids: vec![id()],
                    ..Default::default()
                };
                admin.ask(now, &to, (0, 0), request);
                ask_metadata(now, admin, None);
            }
            Step::Remove {
                coordinator,
                classic,
                streams,
            } => {
                let to = Destination::Coordinator(coordinator.clone());
                for member_id in classic.iter().cloned() {
                    let members = vec![MemberIdentity {
                        member_id,
                        ..Default::default()
                    }];
                    admin.ask(
                        now,
                        &to,
                        (3, 5),
                        LeaveGroupRequest {
                            group_id: id(),
                            members,
                            ..Default::default()
                        },
                    );
                }

                for member_id in streams.iter().cloned() {
                    let leave = StreamsGroupHeartbeatRequest {
                        group_id: id(),
                        member_id,
                        member_epoch: -1,
                        ..Default::default()
                    };
                    admin.ask(now, &to, (0, 0), leave);
                }
            }
            Step::Reset(reset) => reset.ask(now, admin, &self.command),
            Step::Delete(names) if names.is_empty() || !self.command.execute => {}
            Step::Delete(names) => super::ask_delete_topics(now, admin, names),
        }
    }

    fn answered(
        &mut self,
        cx: &mut ToolCx<'_>,
        _admin: &Admin,
        replies: &[Reply],
    ) -> Result<Next, Refusal> {
        self.step = match (&mut self.step, replies) {
            (Step::Coordinator, [reply]) => match coordinator(&reply.decode()?)? {
                Some((target, _)) => Step::Describe(target),
                None => return Ok(Next::Again),
            },
            (Step::Describe(coordinator), [classic, streams, metadata]) => {
                let coordinator = coordinator.clone();
                let out = &mut cx.output.stdout;
                let Some([classic, streams]) = member_ids(classic, streams)? else {
                    self.step = Step::Coordinator;
                    return Ok(Next::Again);
                };
                if classic.is_empty() && streams.is_empty() || self.forces && !self.command.execute
                {
                    self.plan(out, coordinator, &metadata.decode()?)?
                } else if std::mem::take(&mut self.forces) {
                    out.push_str(&format!(
                        "Force deleting all active members in the group: {}\n",
                        self.id
                    ));
                    Step::Remove {
                        coordinator,
                        classic,
                        streams,
                    }
                } else {
                    return Err(self.active_group_error(&[classic, streams].concat()));
                }
            }
            (Step::Remove { coordinator, .. }, _) => Step::Describe(coordinator.clone()),
            (Step::Reset(reset), _) => match reset.answered(cx, &self.command, replies)? {
                NextAction::Proceed => return Ok(Next::Proceed),
                NextAction::Again => return Ok(Next::Again),
                _ if reset.planned.is_empty() => return Ok(Next::Exit(1)),
                NextAction::Group | NextAction::Exit => {
                    let out = &mut cx.output.stdout;
                    for (TopicPartition { topic, partition }, offset) in &reset.planned {
                        out.push_str(&format!(
                            "Topic: {topic} Partition: {partition} Offset: {offset}\n"
                        ));
                    }
                    out.push_str("Done.\n");
                    self.begin_deletion(out)
                }
            },
            (Step::Delete(_), _) => {
                replies.iter().try_for_each(check_deleted)?;
                cx.output.stdout.push_str("Done.\n");
                return Ok(Next::Exit(self.code));
            }
            _ => return Ok(Next::Again),
        };
        Ok(Next::Proceed)
    }

    fn refused(&self, output: &mut Output, refusal: Refusal) -> i32 {
        output.stderr.push_str(&format!("ERROR: {refusal}\n"));
        1
    }
}

impl ApplicationReset {
    /// Builds the error for a group that still has members.
    fn active_group_error(&self, members: &[Str]) -> Refusal {
        let sentence = format!(
            "Consumer group '{}' is still active and has following members: [{}]. Stop all instances \
             first; --force removes members that have stopped without leaving.",
            self.id,
            members.join(", ")
        );
        Refusal::new("IllegalStateException", sentence)
    }

    /// Chooses the next step in resetting a Streams application: resetting its input offsets or, if
    /// no input topic exists, deleting its internal topics. Fails if a topic that the user named as
    /// internal is not one of the application's internal topics.
    fn plan(
        &mut self,
        out: &mut String,
        coordinator: Target,
        metadata: &MetadataResponse,
    ) -> Result<Step, Refusal> {
        let all: Vec<Str> = metadata
            .topics
            .iter()
            .filter_map(|topic| topic.name.clone())
            .collect();
        let internal = all
            .iter()
            .filter(|name| is_internal(&self.id, name) && !self.inputs.contains(name));
        self.inferred = internal.cloned().collect();

        if let Some(name) = self
            .specified
            .iter()
            .find(|name| !self.inferred.contains(name))
        {
            let sentence = format!(
                "{name} is no internal topic of {}: --dry-run lists them.",
                self.id
            );
            return Err(Refusal::new("IllegalArgumentException", sentence));
        }

        if !self.command.execute {
            out.push_str("----Dry run displays the actions which will be performed when running Streams Reset Tool----\n");
        }
        if self.inputs.is_empty() {
            out.push_str("No input or intermediate topics specified. Skipping seek.\n");
        } else {
            out.push_str(&format!(
                "Reset-offsets for input topics [{}]\n",
                self.inputs.join(", ")
            ));
        }

        let (whole, missing): (Vec<Str>, _) = self
            .inputs
            .iter()
            .cloned()
            .partition(|name| all.contains(name));
        if !missing.is_empty() {
            out.push_str("Following input topics are not found, skipping them\n");
            out.extend(missing.iter().map(|name| format!("Topic: {name}\n")));
            self.code = 1;
        }

        if whole.is_empty() {
            return Ok(self.begin_deletion(out));
        }

        let id = &self.id;
        out.push_str(&format!(
            "Following input topics offsets will be reset to (for consumer group {id})\n"
        ));
        self.command.scope = Scope::Topics {
            whole,
            parts: Vec::new(),
        };
        Ok(Step::Reset(Reset::new(id.clone(), coordinator)))
    }

    /// Prints which of the Streams application's internal topics will be deleted, and returns the
    /// step that deletes them.
    fn begin_deletion(&self, out: &mut String) -> Step {
        let (which, names) = if self.specified.is_empty() {
            ("inferred", &self.inferred)
        } else {
            ("specified", &self.specified)
        };
        out.push_str(&format!(
            "Deleting {which} internal topics [{}]\n",
            names.join(", ")
        ));
        Step::Delete(names.clone())
    }
}

/// Extracts the member ids of a Streams application's group, which may use either group protocol.
/// The first list is from the DescribeGroups reply `classic`, and the second from the
/// StreamsGroupDescribe reply. Returns `None` if the coordinator has to be looked up again.
fn member_ids(classic: &Reply, streams: &Reply) -> Result<Option<[Vec<Str>; 2]>, Refusal> {
    let classic = classic
        .decode::<DescribeGroupsResponse>()?
        .groups
        .pop()
        .unwrap_or_default();

    // An older broker has no streams groups.
    let mut streams = streams
        .decode::<StreamsGroupDescribeResponse>()
        .unwrap_or_default();
    let streams = streams.groups.pop().unwrap_or_default();
    for error in [classic.error_code, streams.error_code].map(ErrorCode::of) {
        match error {
            ErrorCode::None | ErrorCode::GroupIdNotFound | ErrorCode::UnsupportedVersion => {}
            error if error.is_retriable() => return Ok(None),
            error => return Err(refusal(error, None)),
        }
    }

    Ok(Some([
        classic
            .members
            .into_iter()
            .map(|member| member.member_id)
            .collect(),
        streams
            .members
            .into_iter()
            .map(|member| member.member_id)
            .collect(),
    ]))
}

/// Decodes a DeleteTopics response, and fails with the error of the first topic that was not
/// deleted.
fn check_deleted(reply: &Reply) -> Result<(), Refusal> {
    match reply
        .decode::<DeleteTopicsResponse>()?
        .responses
        .iter()
        .find(|topic| topic.error_code != 0)
    {
        Some(topic) => Err(refusal(
            ErrorCode::of(topic.error_code),
            topic.error_message.as_deref(),
        )),
        None => Ok(()),
    }
}
