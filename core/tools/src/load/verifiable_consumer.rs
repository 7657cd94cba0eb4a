//! `kafka-verifiable-consumer`: consumes in a group, commits its offsets, and prints each event as
//! a line of JSON.

use ottla_base::ids::TopicPartition;
use ottla_base::rng::Rng;
use ottla_base::small_map::SmallSet;
use ottla_base::time::{Instant, Now};
use ottla_client::{Consumer, ConsumerEvent, ConsumerRecord, LinkEffect};
use ottla_protocol::ErrorCode;
use serde_json::json;

use super::{bootstrap, missing_file, uncaught_exception_exit};
use crate::client_config::Properties;
use crate::failure::{Refusal, refusal};
use crate::machine::Machine;
use crate::options::{OptionSpec, flag, value};
use crate::subcommands::{Command, Grammar, Typed};
use crate::{Environment, Exit, ToolCx, ToolEvent};

static OPTIONS: [OptionSpec; 14] = [
    value("topic", "topic", "REQUIRED: the topic to read."),
    value(
        "group-protocol",
        "protocol",
        "classic, the default, or consumer.",
    ),
    value(
        "group-remote-assignor",
        "name",
        "With the protocol consumer: uniform or range.",
    ),
    value("group-id", "id", "REQUIRED: the group."),
    value("group-instance-id", "id", "Makes it a static member."),
    value(
        "max-messages",
        "count",
        "So many records; -1, the default, until it is stopped.",
    ),
    value(
        "session-timeout",
        "ms",
        "How long it may be silent before it is taken for dead.",
    ),
    flag("verbose", "Says of each record what it holds."),
    flag("enable-autocommit", "Commits in the background."),
    value(
        "reset-policy",
        "policy",
        "earliest, the default, latest or none.",
    ),
    value(
        "assignment-strategy",
        "class",
        "How partitions are shared out: RangeAssignor by default.",
    ),
    value(
        "consumer.config",
        "file",
        "The old name of --command-config.",
    ),
    value(
        "command-config",
        "file",
        "A properties file for the consumer.",
    ),
    value(
        "bootstrap-server",
        "host:port",
        "REQUIRED: a server of the cluster, or several, separated by commas.",
    ),
];

static GRAMMAR: Grammar = Grammar {
    name: "verifiable-consumer",
    about: "",
    options: &[],
    commands: &[Command {
        name: "",
        help: "This tool consumes messages from a specific topic and emits consumer events (e.g. group rebalances, \
               received messages, and offsets committed) as JSON objects to STDOUT.",
        options: &OPTIONS,
        required: &["bootstrap-server", "topic", "group-id"],
        typed: &[
            ("max-messages", Typed::Integer),
            ("session-timeout", Typed::Integer),
        ],
        exclusive: &[],
    }],
    letters: &[],
    needs_cluster: false,
};

/// The state machine of `kafka-verifiable-consumer`.
#[derive(Clone, Debug)]
pub(crate) struct VerifiableConsumer {
    consumer: Consumer,
    plan: Plan,
    /// Printed before any other output.
    greeting: String,
    has_started: bool,
    consumed: u64,
    commit: Commit,
    /// The partitions whose offsets are to be committed.
    read: SmallSet<TopicPartition>,
    assigned: Vec<TopicPartition>,
    /// The exit code, set while the consumer is closing.
    ending: Option<i32>,
    exit_code: Option<i32>,
}

/// The state of the verifiable consumer's offset commit. A commit must finish before more records
/// are polled.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Commit {
    None,
    /// The commit waits until the group's coordinator is known.
    Due,
    Asked,
}

/// The settings of a run of the verifiable consumer.
#[derive(Clone, Debug)]
struct Plan {
    records: Option<u64>,
    is_verbose: bool,
    commits_itself: bool,
    /// The classic protocol is used, so a rebalance revokes all partitions, not only those that
    /// move.
    is_classic: bool,
    poll_max: usize,
}

/// Parses the arguments and starts the tool.
pub(crate) fn start(
    arguments: &[String],
    environment: &Environment,
    rng: &mut Rng,
) -> Result<VerifiableConsumer, Exit> {
    let (command, options) = GRAMMAR
        .read(arguments)
        .map_err(|misread| misread.exit(GRAMMAR.name, i32::from(!arguments.is_empty())))?;
    let files = ["consumer.config", "command-config"];
    if files.iter().all(|name| options.has(name)) {
        let sentence = "Options --consumer.config and --command-config are mutually exclusive.";
        return Err(GRAMMAR.refuse(command, sentence));
    }

    let mut said = String::new();
    if options.has("consumer.config") {
        said.push_str("Option --consumer.config has been deprecated and will be removed in a future version. Use --command-config instead.\n");
    }
    if let Some(path) = missing_file(&options, environment, &files) {
        return Err(Exit {
            stdout: said,
            ..GRAMMAR.refuse(command, path)
        });
    }

    let failed = |refusal| uncaught_exception_exit(said.clone(), &refusal);
    let is_classic = match options
        .value("group-protocol")
        .map(str::to_ascii_uppercase)
        .as_deref()
    {
        None | Some("CLASSIC") => true,
        Some("CONSUMER") => false,
        Some(other) => {
            let sentence =
                format!("No enum constant org.apache.kafka.clients.consumer.GroupProtocol.{other}");
            return Err(failed(Refusal::new("IllegalArgumentException", sentence)));
        }
    };

    let config = |sentence| failed(Refusal::new("ConfigException", sentence));
    let mut properties = Properties::gather(&options, environment, &files, &[]).map_err(config)?;
    let commits_itself = !options.has("enable-autocommit");
    let set = [
        ("bootstrap.servers", options.value("bootstrap-server")),
        ("group.id", options.value("group-id")),
        ("group.instance.id", options.value("group-instance-id")),
        ("session.timeout.ms", options.value("session-timeout")),
        (
            "enable.auto.commit",
            Some(if commits_itself { "false" } else { "true" }),
        ),
        (
            "auto.offset.reset",
            Some(options.value("reset-policy").unwrap_or("earliest")),
        ),
        (
            "partition.assignment.strategy",
            is_classic.then(|| {
                options
                    .value("assignment-strategy")
                    .unwrap_or("RangeAssignor")
            }),
        ),
        (
            "group.protocol",
            options.value("group-protocol").or(Some("classic")),
        ),
        (
            "group.remote.assignor",
            if is_classic {
                None
            } else {
                options.value("group-remote-assignor")
            },
        ),
    ];

    for (key, value) in set {
        properties.set(key, value);
    }
    let mut consumer = properties.consumer("consumer-1").map_err(config)?;
    consumer.session.bootstrap = bootstrap(&properties, "consumer")
        .map_err(|refusal| uncaught_exception_exit(said.clone(), &refusal))?;

    let records = options.number::<i32>("max-messages").ok().flatten();
    let plan = Plan {
        records: records.and_then(|records| u64::try_from(records).ok()),
        is_verbose: options.has("verbose"),
        commits_itself,
        is_classic,
        poll_max: properties.number("max.poll.records", 500).map_err(config)?,
    };
    let topic = options.value("topic").unwrap_or_default();
    Ok(VerifiableConsumer {
        consumer: Consumer::subscribe(consumer, vec![topic.into()])
            .with_protocol(properties.group_protocol(rng).map_err(config)?),
        plan,
        greeting: said,
        has_started: false,
        consumed: 0,
        commit: Commit::None,
        read: SmallSet::default(),
        assigned: Vec::new(),
        ending: None,
        exit_code: None,
    })
}

/// Formats a JSON line with an event's timestamp and name. `members` is the JSON text of any
/// further fields, such as `,"count":3`.
fn event(now: Now, name: &str, members: &str) -> String {
    format!(
        "{{\"timestamp\":{},\"name\":\"{name}\"{members}}}\n",
        now.wall
    )
}

/// Formats a partition as the JSON members `topic` and `partition`, without braces.
fn partition_members(partition: &TopicPartition) -> String {
    let TopicPartition { topic, partition } = partition;
    format!("\"topic\":{},\"partition\":{partition}", json!(topic))
}

/// Formats a JSON array of objects. Each item is one object's text without its braces, such as
/// `"partition":0`.
fn json_object_array(items: impl Iterator<Item = String>) -> String {
    let items: Vec<String> = items.map(|item| format!("{{{item}}}")).collect();
    format!("[{}]", items.join(","))
}

/// Formats a consumed record as the JSON line of a `record_data` event.
fn record_data(now: Now, record: &ConsumerRecord) -> String {
    let text = |bytes: &Option<bytes::Bytes>| json!(bytes.as_deref().map(String::from_utf8_lossy));
    let key = text(&record.key);
    let value = text(&record.value);
    let topic = json!(record.topic);
    let partition = record.partition;
    let offset = record.offset;
    let members = format!(
        ",\"key\":{key},\"value\":{value},\"topic\":{topic},\"partition\":{partition},\"offset\":{offset}"
    );
    event(now, "record_data", &members)
}

impl VerifiableConsumer {
    /// Returns whether the consumer has read its maximum number of records, if it has one.
    fn is_finished(&self) -> bool {
        self.plan
            .records
            .is_some_and(|records| self.consumed >= records)
    }

    /// Handles the consumer's events. An error makes the tool exit.
    fn handle_events(&mut self, cx: &mut ToolCx<'_>) -> Result<(), ErrorCode> {
        for happened in self.consumer.take_events() {
            match happened {
                ConsumerEvent::Assigned(partitions) => {
                    let stays = |partition: &mut TopicPartition| {
                        !self.plan.is_classic && partitions.contains(partition)
                    };
                    let kept: Vec<_> = self.assigned.extract_if(.., stays).collect();
                    self.revoke(cx);

                    let added = partitions
                        .iter()
                        .filter(|partition| !kept.contains(partition));
                    let named = format!(
                        ",\"partitions\":{}",
                        json_object_array(added.map(partition_members))
                    );
                    if self.commit == Commit::Due
                        && !partitions
                            .iter()
                            .any(|partition| self.read.contains(partition))
                    {
                        self.commit = Commit::None;
                    }

                    cx.output
                        .stdout
                        .push_str(&event(cx.now, "partitions_assigned", &named));
                    self.assigned = partitions;
                }
                ConsumerEvent::Revoked => {
                    self.revoke(cx);
                    if self.commit == Commit::Due {
                        self.commit = Commit::None;
                    }
                }
                ConsumerEvent::Committed { offsets, error } => {
                    self.report_commit(cx, &offsets, error);
                }
                ConsumerEvent::Fatal(error) | ConsumerEvent::TopicError(_, error) => {
                    return Err(error);
                }
                ConsumerEvent::NoOffset(_) => return Err(ErrorCode::OffsetOutOfRange),
                ConsumerEvent::Corrupt(..) => return Err(ErrorCode::CorruptMessage),
            }
        }
        Ok(())
    }

    /// Clears the assignment, and prints `partitions_revoked` unless it was empty.
    fn revoke(&mut self, cx: &mut ToolCx<'_>) {
        let partitions = std::mem::take(&mut self.assigned);
        if !partitions.is_empty() {
            let named = format!(
                ",\"partitions\":{}",
                json_object_array(partitions.iter().map(partition_members))
            );
            cx.output
                .stdout
                .push_str(&event(cx.now, "partitions_revoked", &named));
        }
    }

    /// Prints a commit's result as an `offsets_committed` JSON event. Prints nothing for a commit
    /// that the tool did not request, such as an auto-commit.
    fn report_commit(
        &mut self,
        cx: &mut ToolCx<'_>,
        offsets: &[(TopicPartition, i64)],
        error: Option<ErrorCode>,
    ) {
        if std::mem::replace(&mut self.commit, Commit::None) != Commit::Asked {
            return;
        }

        let offset = |(partition, offset): &(TopicPartition, i64)| {
            format!("{},\"offset\":{offset}", partition_members(partition))
        };
        let why = error
            .map(|error| format!(",\"error\":{}", json!(error.message())))
            .unwrap_or_default();
        let offsets = json_object_array(offsets.iter().map(offset));
        let success = error.is_none();
        let members = format!(",\"offsets\":{offsets}{why},\"success\":{success}");
        cx.output
            .stdout
            .push_str(&event(cx.now, "offsets_committed", &members));
    }

    /// Consumes the available records until it has to wait for a commit.
    fn consume(&mut self, cx: &mut ToolCx<'_>) {
        if self.commit == Commit::Due {
            self.commit_read(cx.now.monotonic);
        }

        while !self.is_finished() && self.commit == Commit::None {
            let records = self.consumer.poll(self.plan.poll_max);
            if records.is_empty() {
                return;
            }
            self.handle_records(cx, &records);

            if self.plan.commits_itself {
                self.read = records
                    .into_iter()
                    .map(|record| TopicPartition::new(record.topic, record.partition))
                    .collect();
                self.commit_read(cx.now.monotonic);
            }
        }
    }

    /// Commits the offsets of the partitions that were just read.
    fn commit_read(&mut self, now: Instant) {
        let is_asked = self
            .consumer
            .commit_if(now, |partition| self.read.contains(partition));
        self.commit = if is_asked { Commit::Asked } else { Commit::Due };
    }

    /// Counts polled records, and prints the `records_consumed` event. Records beyond
    /// `--max-messages` stay unconsumed: the consumer seeks back to them.
    fn handle_records(&mut self, cx: &mut ToolCx<'_>, records: &[ConsumerRecord]) {
        let mut partitions: Vec<(TopicPartition, Vec<&ConsumerRecord>)> = Vec::new();
        for record in records {
            let partition = TopicPartition::new(record.topic.clone(), record.partition);
            match partitions.iter_mut().find(|(other, _)| *other == partition) {
                Some((_, records)) => records.push(record),
                None => partitions.push((partition, vec![record])),
            }
        }

        let mut summaries = Vec::new();
        for (partition, mut of_partition) in partitions {
            let Some(first) = of_partition.first().map(|record| record.offset) else {
                continue;
            };
            let left = self
                .plan
                .records
                .map_or(u64::MAX, |records| records.saturating_sub(self.consumed));
            of_partition.truncate(usize::try_from(left).unwrap_or(usize::MAX));

            let Some(last) = of_partition.last().map(|record| record.offset) else {
                self.consumer.seek(&partition, first);
                continue;
            };
            let count = of_partition.len();
            summaries.push(format!(
                "{},\"count\":{count},\"minOffset\":{first},\"maxOffset\":{last}",
                partition_members(&partition)
            ));
            if self.plan.is_verbose {
                for record in &of_partition {
                    cx.output.stdout.push_str(&record_data(cx.now, record));
                }
            }

            self.consumed += count as u64;
            if self.is_finished() {
                // Records beyond the limit are not consumed.
                self.consumer.seek(&partition, last + 1);
            }
        }

        let partitions = json_object_array(summaries.into_iter());
        let members = format!(",\"count\":{},\"partitions\":{partitions}", records.len());
        cx.output
            .stdout
            .push_str(&event(cx.now, "records_consumed", &members));
    }

    /// Reports the partitions as revoked and begins to close the consumer, to exit with `code`
    /// afterwards.
    fn begin_shutdown(&mut self, cx: &mut ToolCx<'_>, code: i32) {
        if self.ending.is_none() {
            self.ending = Some(code);
            self.revoke(cx);
            self.consumer.close(cx.now.monotonic);
        }
    }
}

impl Machine for VerifiableConsumer {
    fn handle(&mut self, cx: &mut ToolCx<'_>, happened: ToolEvent) {
        cx.output
            .stdout
            .push_str(&std::mem::take(&mut self.greeting));
        if !std::mem::replace(&mut self.has_started, true) {
            cx.output
                .stdout
                .push_str(&event(cx.now, "startup_complete", ""));
        }

        match happened {
            ToolEvent::Link(event) => self.consumer.handle(cx.now, cx.compressors, event),
            ToolEvent::Interrupt if self.ending.is_none() => {
                cx.output
                    .stdout
                    .push_str(&event(cx.now, "shutdown_requested", ""));
                self.begin_shutdown(cx, 130);
            }
            ToolEvent::Interrupt | ToolEvent::Tick | ToolEvent::Line(_) | ToolEvent::EndOfInput => {
            }
        }

        if self.ending.is_none() {
            if let Err(error) = self.handle_events(cx) {
                let why = refusal(error, None);
                let sentence =
                    format!("ERROR Error during processing, terminating consumer process: {why}\n");
                cx.output.stderr.push_str(&sentence);
                self.begin_shutdown(cx, 0);
            } else {
                self.consume(cx);
                if self.is_finished() && self.commit == Commit::None {
                    self.begin_shutdown(cx, 0);
                }
            }
        }

        self.consumer.tick(cx.now, cx.compressors);
        if let Some(code) = self.ending
            && self.consumer.is_closed()
            && self.exit_code.is_none()
        {
            cx.output
                .stdout
                .push_str(&event(cx.now, "shutdown_complete", ""));
            if code == 0 {
                cx.output
                    .stdout
                    .push_str(&event(cx.now, "shutdown_requested", ""));
            }
            self.exit_code = Some(code);
            self.consumer.session().network().close();
        }
    }

    fn deadline(&self) -> Option<Instant> {
        self.consumer.deadline()
    }

    fn take_effects(&mut self) -> Vec<LinkEffect> {
        self.consumer.session().take_effects()
    }

    fn exit_code(&self) -> Option<i32> {
        self.exit_code
    }

    fn ends_by_interrupt(&self) -> bool {
        true
    }
}
