//! Kafka's command-line tools as state machines without IO. The same code runs natively and in the
//! browser.
//!
//! A shell starts a tool with [`start`], runs its links (network connections), passes it the lines
//! of standard input, and prints its output until it has an exit code.

#![forbid(unsafe_code)]
#![warn(unreachable_pub)]

mod acls;
pub mod admin;
mod api_versions;
mod balancer;
pub mod check;
pub mod client_config;
mod client_metrics;
mod cluster;
mod configs;
mod console_consumer;
mod console_producer;
mod consumer_groups;
mod decode_json;
mod delegation_tokens;
mod delete_records;
pub mod dump_log;
pub mod failure;
mod features;
mod get_offsets;
mod groups;
mod json_output;
mod leader_election;
mod load;
mod log_dirs;
pub mod machine;
mod metadata_quorum;
pub mod options;
pub mod partitions;
mod pattern;
mod reader;
mod reassign_partitions;
mod rewrite;
mod runner;
mod share_groups;
pub mod storage;
mod streams_groups;
mod subcommands;
mod table;
mod topics;
mod transactions;
mod zookeeper_shell;

use std::fmt::Debug;

pub use balancer::COMMANDS as BALANCER_COMMANDS;
pub use balancer::status_of_waiting;
pub use check::{CHECK, Check};
pub use console_consumer::FIRST_READ_MAX;
pub use dump_log::{DUMP_LOG, DumpLent, DumpLog};
pub use metadata_quorum::{meta_properties, metadata_directory};
use ottla_base::rng::Rng;
use ottla_base::time::{Instant, Now};
use ottla_client::{LinkEffect, LinkEvent, Target};
use ottla_record::Compressors;
pub use rewrite::Rewrite;
pub use storage::STORAGE;

use self::options::OptionSpec;

/// The tools that talk to a cluster, by the names that their scripts have in Kafka's `bin`
/// directory (without `.sh`).
pub const TOOLS: [&str; 29] = [
    "kafka-topics",
    "kafka-console-producer",
    "kafka-console-consumer",
    "kafka-console-share-consumer",
    "kafka-consumer-groups",
    "kafka-configs",
    "kafka-get-offsets",
    "kafka-log-dirs",
    "kafka-metadata-quorum",
    "kafka-producer-perf-test",
    "kafka-verifiable-producer",
    "kafka-leader-election",
    "kafka-preferred-replica-election",
    "kafka-reassign-partitions",
    "kafka-delete-records",
    "kafka-groups",
    "kafka-broker-api-versions",
    "kafka-cluster",
    "kafka-transactions",
    "kafka-features",
    "kafka-client-metrics",
    "kafka-consumer-perf-test",
    "kafka-e2e-latency",
    "kafka-verifiable-consumer",
    "kafka-acls",
    "kafka-share-groups",
    "kafka-streams-application-reset",
    "kafka-streams-groups",
    "kafka-delegation-tokens",
];

/// The name of the tool that connects to ZooKeeper's port.
pub const ZOOKEEPER_SHELL: &str = "zookeeper-shell";

/// The release of Apache Kafka whose tools these imitate.
const KAFKA_VERSION: &str = "4.4.0";

/// An input to a tool.
#[derive(Clone, Debug)]
pub enum ToolEvent {
    /// An event on one of the tool's connections.
    Link(LinkEvent),
    /// A line was typed or piped in.
    Line(bytes::Bytes),
    /// The input has ended.
    EndOfInput,
    /// Ctrl-C.
    Interrupt,
    /// A deadline passed.
    Tick,
}

/// The text that a command-line tool has written for standard output and standard error.
#[derive(Clone, Debug, Default)]
pub struct Output {
    /// Printed records, which may be no text. They go to standard output before `stdout`.
    pub records: Vec<u8>,
    /// For standard output, line ends included.
    pub stdout: String,
    /// For standard error, line ends included.
    pub stderr: String,
    /// Whether standard output is a terminal, on which a line break within a name is escaped.
    pub is_terminal: bool,
}

impl Output {
    /// Turns the printed records into text, for a terminal that takes no other bytes.
    pub fn decode_records(&mut self) {
        if !self.records.is_empty() {
            self.stdout += &String::from_utf8_lossy(&std::mem::take(&mut self.records));
        }
    }
}

/// The context in which a command-line tool handles an event: the current time, the compression
/// codecs and the tool's output buffer.
#[derive(Debug)]
pub struct ToolCx<'a> {
    /// The current monotonic and wall-clock time.
    pub now: Now,
    /// The compression codecs that the shell provides.
    pub compressors: &'a Compressors,
    /// The buffer that the tool appends its output to.
    pub output: &'a mut Output,
}

/// The inputs that the host gives a tool besides its arguments: the contents of files, the current
/// directory and limits on input.
#[derive(Clone, Debug, Default)]
pub struct Environment {
    /// Contents of files that arguments name (`--command-config`), read beforehand by the shell.
    pub files: ottla_base::tree::BTreeMap<String, String>,
    /// The directory that relative paths start from.
    pub current_directory: String,
    /// The most records that a producer may have awaiting delivery, if memory is scarce.
    pub waiting_max: Option<usize>,
    /// The bytes of the files that are no text, which a load test may send as they are.
    pub binary_files: ottla_base::tree::BTreeMap<String, bytes::Bytes>,
}

/// A running Kafka command-line tool, such as `kafka-topics` or `kafka-console-consumer`.
#[derive(Clone, Debug)]
pub enum Tool {
    /// `kafka-topics`
    Topics(topics::TopicsTool),
    /// `kafka-console-producer`
    ConsoleProducer(console_producer::ConsoleProducer),
    /// `kafka-console-consumer`
    ConsoleConsumer(console_consumer::ConsoleConsumer),
    /// Any other administrative tool, which sends requests in steps and prints the results.
    Other(runner::Runner),
    /// Any other tool that drives a client of its own.
    Machine(Box<dyn machine::Machine>),
}

/// The output and exit code of a tool that ends at once, for example after `--help` or a usage
/// error.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Exit {
    /// For standard output.
    pub stdout: String,
    /// For standard error.
    pub stderr: String,
    /// 0 after `--help` and `--version`.
    pub code: i32,
}

impl Exit {
    /// Builds the exit for a usage error: the message, then the help.
    fn usage(specs: &[&[OptionSpec]], message: &str) -> Self {
        Self {
            stdout: String::new(),
            stderr: format!("{message}\n{}", options::help(specs)),
            code: 1,
        }
    }

    /// Builds an exit with a message on standard error and code 1.
    fn error(message: &str) -> Self {
        Self {
            stdout: String::new(),
            stderr: format!("{message}\n"),
            code: 1,
        }
    }

    /// Builds an exit with code 1 for a failed command. Standard output gets `sentence` followed by
    /// the error's message, and standard error gets the whole error.
    fn command_failed(sentence: &str, reason: &failure::Refusal) -> Self {
        let stdout = format!("{sentence}{}\n", reason.message);
        Self {
            stdout,
            stderr: format!("ERROR {reason}\n"),
            code: 1,
        }
    }

    /// Builds the result of running an unknown tool: a "command not found" message and exit
    /// code 127.
    pub fn not_found(tool: &str) -> Self {
        Self {
            stdout: String::new(),
            stderr: format!("{tool}: command not found\n"),
            code: 127,
        }
    }

    /// Builds the exit for `--version`, which prints the release of Kafka that the tools imitate.
    fn version() -> Self {
        Self {
            stdout: format!("{KAFKA_VERSION}\n"),
            stderr: String::new(),
            code: 0,
        }
    }
}

/// Starts one of [`TOOLS`], or [`ZOOKEEPER_SHELL`]. `name` may end in `.sh`. Returns `None` if
/// there is no such tool.
pub fn start(
    name: &str,
    arguments: &[String],
    environment: &Environment,
    rng: &mut Rng,
) -> Option<Result<Tool, Exit>> {
    let name = name.strip_suffix(".sh").unwrap_or(name);
    Some(match name {
        "kafka-topics" => topics::TopicsTool::start(arguments, environment).map(Tool::Topics),
        "kafka-console-producer" => {
            console_producer::ConsoleProducer::start(arguments, environment, rng.fork())
                .map(Tool::ConsoleProducer)
        }
        "kafka-console-consumer" => {
            console_consumer::ConsoleConsumer::start(arguments, environment, rng)
                .map(Tool::ConsoleConsumer)
        }
        "kafka-console-share-consumer" => {
            console_consumer::share::start(arguments, environment, rng).map(boxed)
        }
        "kafka-producer-perf-test" => {
            load::producer_performance::start(arguments, environment, rng).map(boxed)
        }
        "kafka-verifiable-producer" => {
            load::verifiable_producer::start(arguments, environment, rng).map(boxed)
        }
        "kafka-consumer-perf-test" => {
            load::consumer_performance::start(arguments, environment, rng).map(boxed)
        }
        "kafka-e2e-latency" => {
            load::end_to_end_latency::start(arguments, environment, rng).map(boxed)
        }
        "kafka-verifiable-consumer" => {
            load::verifiable_consumer::start(arguments, environment, rng).map(boxed)
        }
        ZOOKEEPER_SHELL => zookeeper_shell::ZooKeeperShell::start(arguments).map(boxed),
        _ => start_runner(name, arguments, environment, rng)?.map(Tool::Other),
    })
}

/// Starts a tool that sends requests and prints their results. Returns `None` if `name` is no such
/// tool.
fn start_runner(
    name: &str,
    arguments: &[String],
    environment: &Environment,
    rng: &mut Rng,
) -> Option<Result<runner::Runner, Exit>> {
    Some(match name {
        "kafka-configs" => configs::start(arguments, environment, rng),
        "kafka-get-offsets" => get_offsets::start(arguments, environment),
        "kafka-delete-records" => delete_records::start(arguments, environment),
        "kafka-log-dirs" => log_dirs::start(arguments, environment),
        "kafka-groups" => groups::start(arguments, environment),
        "kafka-broker-api-versions" => api_versions::start(arguments, environment),
        "kafka-transactions" => transactions::start(arguments, environment),
        "kafka-cluster" => cluster::start(arguments, environment),
        "kafka-metadata-quorum" => metadata_quorum::start(arguments, environment),
        "kafka-features" => features::start(arguments, environment),
        "kafka-preferred-replica-election" => {
            leader_election::start_preferred(arguments, environment)
        }
        "kafka-reassign-partitions" => reassign_partitions::start(arguments, environment, rng),
        "kafka-client-metrics" => client_metrics::start(arguments, environment, rng),
        "kafka-acls" => acls::start(arguments, environment),
        "kafka-delegation-tokens" => delegation_tokens::start(arguments, environment),
        "kafka-consumer-groups" => consumer_groups::start(arguments, environment),
        "kafka-share-groups" => share_groups::start(arguments, environment),
        "kafka-streams-application-reset" => {
            streams_groups::application_reset::start(arguments, environment)
        }
        "kafka-streams-groups" => streams_groups::start(arguments, environment),
        "kafka-leader-election" => leader_election::start(arguments, environment),
        name if BALANCER_COMMANDS.contains(&name) => balancer::start(name, arguments, environment),
        _ => return None,
    })
}

/// Wraps a tool's state machine in `Tool::Machine`.
fn boxed(machine: impl machine::Machine + 'static) -> Tool {
    Tool::Machine(Box::new(machine))
}

/// Evaluates the same expression for any variant of [`Tool`].
macro_rules! each {
    ($tool:expr, $one:ident => $what:expr) => {
        match $tool {
            Tool::Topics($one) => $what,
            Tool::ConsoleProducer($one) => $what,
            Tool::ConsoleConsumer($one) => $what,
            Tool::Other($one) => $what,
            Tool::Machine($one) => $what,
        }
    };
}

impl Tool {
    /// Returns the client of a console producer, or `None` for any other tool.
    pub fn producer(&self) -> Option<&ottla_client::Producer> {
        match self {
            Self::ConsoleProducer(console) => Some(&console.producer),
            _ => None,
        }
    }

    /// Handles one event. The first event of a new tool must be a `Tick`.
    pub fn handle(&mut self, cx: &mut ToolCx<'_>, event: ToolEvent) {
        let starts = [cx.output.stdout.len(), cx.output.stderr.len()];
        each!(self, tool => tool.handle(cx, event));

        let shown = if cx.output.is_terminal { "\\n" } else { "\n" };
        for (text, start) in [&mut cx.output.stdout, &mut cx.output.stderr]
            .into_iter()
            .zip(starts)
        {
            if text
                .get(start..)
                .is_some_and(|new| new.contains(table::BREAK_IN_NAME))
            {
                *text = text.replace(table::BREAK_IN_NAME, shown);
            }
        }
    }

    /// Returns the time at which the tool needs its next `Tick`.
    pub fn deadline(&self) -> Option<Instant> {
        each!(self, tool => tool.deadline())
    }

    /// Takes the tool's pending network operations, which the event loop that drives it must
    /// perform.
    pub fn take_effects(&mut self) -> Vec<LinkEffect> {
        each!(self, tool => tool.take_effects())
    }

    /// Returns the exit code, once the tool has exited.
    pub fn exit_code(&self) -> Option<i32> {
        each!(self, tool => tool.exit_code())
    }

    /// Returns the ZooKeeper connection string if this tool connects to ZooKeeper rather than to
    /// brokers. Call it on a newly started tool, to choose between ZooKeeper's TLS settings and the
    /// brokers'.
    pub fn zookeeper(&self) -> Option<&str> {
        match self {
            Self::Topics(tool) => tool.admin().zookeeper(),
            Self::Other(tool) => tool.admin().zookeeper(),
            Self::ConsoleProducer(_) | Self::ConsoleConsumer(_) | Self::Machine(_) => None,
        }
    }

    /// Returns whether the tool reads standard input.
    pub fn reads_input(&self) -> bool {
        self.prompt().is_some()
    }

    /// Tells whether Ctrl-C must be passed to the tool instead of killing it, because the tool has
    /// work to finish before it exits.
    pub fn ends_by_interrupt(&self) -> bool {
        match self {
            Self::Topics(_) | Self::Other(_) => false,
            Self::ConsoleProducer(_) | Self::ConsoleConsumer(_) => true,
            Self::Machine(tool) => tool.ends_by_interrupt(),
        }
    }

    /// Returns the number of a console producer's input lines whose records have not been delivered
    /// yet. It is 0 for any other tool.
    pub fn undelivered(&self) -> usize {
        match self {
            Self::ConsoleProducer(tool) => tool.undelivered(),
            Self::Topics(_) | Self::ConsoleConsumer(_) | Self::Other(_) | Self::Machine(_) => 0,
        }
    }

    /// Returns the prompt to print before each line of input, or `None` if the tool reads no input.
    pub fn prompt(&self) -> Option<&'static str> {
        match self {
            Self::ConsoleProducer(_) => Some(">"),
            Self::Other(tool) if tool.hears() => Some(""),
            Self::Machine(tool) if tool.reads_input() => Some(""),
            Self::Topics(_) | Self::ConsoleConsumer(_) | Self::Other(_) | Self::Machine(_) => None,
        }
    }
}

/// Parses a list of addresses such as `host:port,host:port`. As in Java, `:port` is on localhost.
pub fn addresses(list: &str) -> Result<Vec<Target>, Exit> {
    let mut with_hosts = String::new();
    for address in list.split(',').map(str::trim) {
        let lacks_host = address
            .strip_prefix(':')
            .is_some_and(|port| port.parse::<u16>().is_ok());
        if lacks_host {
            with_hosts.push_str("localhost");
        }
        with_hosts.push_str(address);
        with_hosts.push(',');
    }
    Target::parse_list(&with_hosts).map_err(|sentence| Exit::error(&sentence))
}
