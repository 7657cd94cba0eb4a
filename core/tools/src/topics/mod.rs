//! `kafka-topics`: creates, lists, describes, alters and deletes topics.

mod describe;
mod options;

use ottla_base::time::Instant;
use ottla_base::tree::BTreeMap;
use ottla_client::{Destination, LinkEffect, Reply};
use ottla_protocol::messages::create_partitions_request::{
    CreatePartitionsAssignment, CreatePartitionsRequest, CreatePartitionsTopic,
};
use ottla_protocol::messages::create_topics_request::{
    CreatableReplicaAssignment, CreatableTopic, CreatableTopicConfig, CreateTopicsRequest,
};
use ottla_protocol::messages::delete_topics_request::{DeleteTopicState, DeleteTopicsRequest};
use ottla_protocol::messages::{
    CreatePartitionsResponse, CreateTopicsResponse, DeleteTopicsResponse, MetadataRequest,
    MetadataResponse,
};
use ottla_protocol::{ErrorCode, Str};

use self::describe::Description;
use self::options::{Action, Command};
use super::admin::{Admin, ClusterRequirement, Turn};
use super::configs::resources::{TOPIC, altered, ask_alter};
use super::failure::{Refusal, refusal};
use super::json_output::listing;
use super::{Environment, Exit, ToolCx, ToolEvent};

/// The time-out of requests that change topics, in ms.
const TIMEOUT_MS: i32 = 30_000;

/// The state machine of `kafka-topics`.
#[derive(Clone, Debug)]
pub struct TopicsTool {
    command: Command,
    admin: Admin,
    step: Step,
}

/// The current step of `kafka-topics`: creating, listing, altering, deleting or describing topics.
#[derive(Clone, Debug)]
enum Step {
    Create,
    /// Lists the existing topics. `--create` skips this step.
    Names,
    /// Alters settings, which needs `--zookeeper`. Partitions may be added afterwards.
    Configure(BTreeMap<Str, i32>),
    Alter(BTreeMap<Str, i32>),
    Delete(Vec<Str>),
    Describe(Description),
}

impl TopicsTool {
    /// Parses the arguments and starts the tool.
    pub fn start(arguments: &[String], environment: &Environment) -> Result<Self, Exit> {
        let command = Command::parse(arguments, environment)?;
        let step = match command.action {
            Action::Create => Step::Create,
            Action::Describe | Action::List | Action::Alter | Action::Delete => Step::Names,
        };
        let places_replicas = command.action == Action::Create || command.partitions.is_some();
        let needs = if places_replicas {
            ClusterRequirement::SomeBroker
        } else {
            ClusterRequirement::Metadata
        };
        let admin =
            Admin::by_zookeeper(command.session.clone(), command.zookeeper.as_deref(), needs);
        Ok(Self {
            admin,
            command,
            step,
        })
    }

    pub(crate) fn admin(&self) -> &Admin {
        &self.admin
    }

    /// Advances `kafka-topics` after a network event, a tick or an interrupt. Processes any
    /// responses, and sends the next requests.
    pub fn handle(&mut self, cx: &mut ToolCx<'_>, event: ToolEvent) {
        let now = cx.now.monotonic;
        match event {
            ToolEvent::Link(event) => self.admin.take(now, Some(event)),
            ToolEvent::Tick => {
                if self.command.warns_of_collisions && matches!(self.step, Step::Create) {
                    self.command.warns_of_collisions = false;
                    cx.output.stdout.push_str(options::COLLISION_WARNING);
                }
                self.admin.take(now, None);
            }
            ToolEvent::Interrupt => self.admin.exit(130),
            ToolEvent::Line(_) | ToolEvent::EndOfInput => {}
        }

        loop {
            match self.admin.turn(now) {
                Turn::Wait => return cx.output.stderr.push_str(&self.admin.take_warning()),
                Turn::Ask => self.send_requests(now),
                Turn::Answers(replies) => match self.handle_replies(cx, &replies) {
                    Ok(Next::Exit) => self.admin.exit(0),
                    Ok(Next::Proceed) => self.admin.proceed(now),
                    Ok(Next::Again) => self.admin.again(now),
                    Err(refusal) => self.fail(cx, &refusal),
                },
                Turn::GaveUp(reason) => self.fail(cx, &self.admin.give_up_error(reason)),
            }
        }
    }

    /// Returns the time of the next tick that the tool needs.
    pub fn deadline(&self) -> Option<Instant> {
        self.admin.deadline()
    }

    /// Takes the pending effects on the tool's connections.
    pub fn take_effects(&mut self) -> Vec<LinkEffect> {
        self.admin.take_effects()
    }

    /// Returns the exit code, once the tool has exited.
    pub fn exit_code(&self) -> Option<i32> {
        self.admin.exit_code()
    }

    /// Prints the error and exits with code 1.
    fn fail(&mut self, cx: &mut ToolCx<'_>, refusal: &Refusal) {
        if !self.command.is_json {
            cx.output.stdout.push_str(&format!(
                "Error while executing topic command : {}\n",
                refusal.message
            ));
        }
        cx.output.stderr.push_str(&format!("ERROR {refusal}\n"));
        self.admin.exit(1);
    }

    /// Sends the requests for the current step of `kafka-topics`, such as listing, creating or
    /// deleting topics.
    fn send_requests(&mut self, now: Instant) {
        let admin = &mut self.admin;
        let command = &self.command;
        match &self.step {
            Step::Create => admin.ask(now, &Destination::Any, (0, 7), create_request(command)),
            Step::Names => {
                let request = MetadataRequest {
                    topics: None,
                    allow_auto_topic_creation: false,
                    ..Default::default()
                };
                admin.ask(now, &Destination::Any, (1, 13), request);
            }
            Step::Configure(topics) => {
                for name in topics.keys() {
                    ask_alter(now, admin, TOPIC, name, &command.settings());
                }
            }
            Step::Alter(topics) => {
                let request = CreatePartitionsRequest {
                    topics: topics
                        .iter()
                        .map(|(name, known)| create_partitions_entry(command, name, *known))
                        .collect(),
                    timeout_ms: TIMEOUT_MS,
                    validate_only: false,
                };
                admin.ask(now, &Destination::Any, (0, 3), request);
            }
            Step::Delete(names) => {
                // Version 6 moved the names to another field.
                let state = |name: &Str| DeleteTopicState {
                    name: Some(name.clone()),
                    ..Default::default()
                };
                let request = DeleteTopicsRequest {
                    topics: names.iter().map(state).collect(),
                    timeout_ms: TIMEOUT_MS,
                    ..Default::default()
                };
                admin.ask(now, &Destination::Any, (6, 6), request);
            }
            Step::Describe(description) => description.ask(now, admin),
        }
    }

    /// Handles the responses of the current step, and prints any result.
    fn handle_replies(&mut self, cx: &mut ToolCx<'_>, replies: &[Reply]) -> Result<Next, Refusal> {
        let Some(reply) = replies.first() else {
            return Ok(Next::Exit);
        };
        match &mut self.step {
            Step::Create => {
                let answer: CreateTopicsResponse = reply.decode()?;
                let results = answer
                    .topics
                    .iter()
                    .map(|t| (t.error_code, t.error_message.clone()));
                let existing = ErrorCode::TopicAlreadyExists;
                if check_topic_results(results, self.command.if_not_exists.then_some(existing))?
                    == Next::Again
                {
                    return Ok(Next::Again);
                }

                let created = answer.topics.iter().filter(|topic| topic.error_code == 0);
                for topic in created {
                    cx.output
                        .stdout
                        .push_str(&self.command.created(&topic.name));
                }
                Ok(Next::Exit)
            }
            Step::Names => self.handle_topic_names(cx, reply),
            Step::Configure(topics) => {
                for reply in replies {
                    if !altered(reply)? {
                        return Ok(Next::Again);
                    }
                }

                let topics = std::mem::take(topics);
                let updated = |name| {
                    format!(
                        "{}Updated config for topic \"{name}\".\n",
                        options::CONFIG_WARNING
                    )
                };
                for name in topics.keys() {
                    cx.output.stdout.push_str(&updated(name));
                }
                Ok(self.add_partitions(cx, topics))
            }
            Step::Alter(_) => {
                let answer: CreatePartitionsResponse = reply.decode()?;
                let results = answer
                    .results
                    .iter()
                    .map(|t| (t.error_code, t.error_message.clone()));
                let outcome = check_topic_results(results, None);
                if self.command.zookeeper.is_some() && outcome == Ok(Next::Exit) {
                    cx.output.stdout.push_str("Adding partitions succeeded!\n");
                }
                outcome
            }
            Step::Delete(_) => {
                let answer: DeleteTopicsResponse = reply.decode()?;
                let results = answer
                    .responses
                    .iter()
                    .map(|t| (t.error_code, t.error_message.clone()));
                check_topic_results(results, None)
            }
            Step::Describe(description) => description.answered(cx, &self.command, reply),
        }
    }

    /// Selects the matching topics from the `Metadata` response, then lists them or starts the
    /// action on them.
    fn handle_topic_names(&mut self, cx: &mut ToolCx<'_>, reply: &Reply) -> Result<Next, Refusal> {
        let answer: MetadataResponse = reply.decode()?;
        let mut known: BTreeMap<Str, i32> = BTreeMap::new();
        for topic in &answer.topics {
            let Some(name) = &topic.name else { continue };
            let named_by_id = self.command.topic_id.is_none_or(|id| id == topic.topic_id);
            let hidden = self.command.exclude_internal && topic.is_internal;
            if named_by_id && !hidden && self.command.topics.matches(name) {
                known.insert(
                    name.detached(),
                    i32::try_from(topic.partitions.len()).unwrap_or(i32::MAX),
                );
            }
        }

        if known.is_empty() && self.command.action != Action::List && !self.command.if_exists {
            if let Some(id) = self.command.topic_id {
                let message = format!("TopicId '{id}' does not exist as expected");
                return Err(Refusal::new("IllegalArgumentException", message));
            }

            if let Some(topic) = self.command.topics.text() {
                let message = match &self.command.zookeeper {
                    // The ZooKeeper-era tool printed nothing when describing a missing topic.
                    Some(_) if self.command.action == Action::Describe => return Ok(Next::Exit),
                    Some(connect) => format!("Topic {topic} does not exist on ZK path {connect}"),
                    None => format!("Topic '{topic}' does not exist as expected"),
                };
                return Err(Refusal::new("IllegalArgumentException", message));
            }
        }

        if self.command.is_json {
            #[derive(serde::Serialize)]
            struct Topic<'a, Count> {
                topic: &'a str,
                partitions: Count,
            }
            let topics = known
                .iter()
                .map(|(topic, partitions)| Topic { topic, partitions });
            cx.output.stdout += &listing(topics);
            return Ok(Next::Exit);
        } else if known.is_empty() {
            return Ok(Next::Exit);
        }

        match self.command.action {
            Action::List => {
                for name in known.keys() {
                    cx.output.stdout.push_str(&format!("{name}\n"));
                }
                return Ok(Next::Exit);
            }
            Action::Alter if self.command.settings().is_empty() => {
                return Ok(self.add_partitions(cx, known));
            }
            Action::Alter => self.step = Step::Configure(known),
            Action::Delete => {
                if self.command.zookeeper.is_some() {
                    let marked = |name| format!("Topic {name} is marked for deletion.\n");
                    for name in known.keys() {
                        cx.output.stdout.push_str(&marked(name));
                    }
                    cx.output.stdout.push_str(options::DELETE_NOTE);
                }
                self.step = Step::Delete(known.into_keys().collect());
            }
            Action::Describe => {
                let names = known.into_keys().collect();
                self.step = Step::Describe(Description::new(
                    names,
                    self.command.partitions_per_response,
                ));
            }
            Action::Create => return Ok(Next::Exit),
        }
        Ok(Next::Proceed)
    }

    /// Moves on to adding partitions if `--partitions` is given, and otherwise exits. `topics`
    /// holds the current partition counts.
    fn add_partitions(&mut self, cx: &mut ToolCx<'_>, topics: BTreeMap<Str, i32>) -> Next {
        if self.command.partitions.is_none() {
            return Next::Exit;
        }
        if self.command.zookeeper.is_some() {
            cx.output.stdout.push_str(options::KEY_WARNING);
        }
        self.step = Step::Alter(topics);
        Next::Proceed
    }
}

/// The action that `kafka-topics` takes after handling a round of responses: proceed, repeat the
/// requests, or exit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Next {
    Proceed,
    Again,
    Exit,
}

/// Chooses how `kafka-topics` continues from each topic's error code and message. Returns `Exit` if
/// every topic succeeded or has the `tolerated` error. Returns `Again` for `NOT_CONTROLLER` or
/// `THROTTLING_QUOTA_EXCEEDED`, and fails at any other error.
fn check_topic_results(
    results: impl Iterator<Item = (i16, Option<Str>)>,
    tolerated: Option<ErrorCode>,
) -> Result<Next, Refusal> {
    for (code, message) in results {
        let error = ErrorCode::of(code);
        match error {
            ErrorCode::None => {}
            error if Some(error) == tolerated => {}
            ErrorCode::NotController | ErrorCode::ThrottlingQuotaExceeded => {
                return Ok(Next::Again);
            }
            error => return Err(refusal(error, message.as_deref())),
        }
    }
    Ok(Next::Exit)
}

/// Builds the CreateTopics request for `kafka-topics --create`.
fn create_request(command: &Command) -> CreateTopicsRequest {
    let assignments = command.replica_assignment.iter().flatten();
    let assignments =
        (0..)
            .zip(assignments)
            .map(|(partition_index, broker_ids)| CreatableReplicaAssignment {
                partition_index,
                broker_ids: broker_ids.clone(),
            });
    let config = |(name, value): (&String, &String)| CreatableTopicConfig {
        name: name.as_str().into(),
        value: Some(value.as_str().into()),
    };
    let topic = CreatableTopic {
        name: command.topics.text().unwrap_or_default().into(),
        num_partitions: command.partitions.unwrap_or(-1),
        replication_factor: command.replication_factor.unwrap_or(-1),
        assignments: assignments.collect(),
        configs: command.configs.iter().map(config).collect(),
    };

    CreateTopicsRequest {
        topics: vec![topic],
        timeout_ms: TIMEOUT_MS,
        validate_only: false,
    }
}

/// Builds the `CreatePartitions` entry for a topic that now has `known` partitions.
fn create_partitions_entry(command: &Command, name: &Str, known: i32) -> CreatePartitionsTopic {
    let count = command.partitions.unwrap_or(0);
    // The assignment names all partitions; only new ones are assigned.
    let assignments = command.replica_assignment.as_ref().map(|all| {
        let new = all.iter().skip(usize::try_from(known).unwrap_or(0));
        new.map(|broker_ids| CreatePartitionsAssignment {
            broker_ids: broker_ids.clone(),
        })
        .collect()
    });
    CreatePartitionsTopic {
        name: name.clone(),
        count,
        assignments,
    }
}
