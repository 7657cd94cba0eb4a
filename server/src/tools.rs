//! Kafka's tools natively: `core::tools` over sockets, standard input and output.
//!
//! One thread drives the tool; others serve its links, read standard input, and wait for Ctrl-C.

mod lines;
#[cfg(feature = "registry")]
mod schemas;
mod security;
mod zookeeper;

use std::io::{self, IsTerminal as _};
use std::process::ExitCode;
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, SyncSender, channel, sync_channel};
use std::time::Duration;

use ottla_base::time::Instant;
use ottla_client::{LinkEffect, LinkEvent};
use ottla_process::{now, wait_for_interrupts};
use ottla_text::encoding;
use ottla_tools::{
    CHECK, Check, DUMP_LOG, DumpLent, DumpLog, Environment, Exit, Output, STORAGE, TOOLS, Tool,
    ToolCx, ToolEvent, ZOOKEEPER_SHELL,
};

use ottla_broker::store::FileStore;
use ottla_broker::store::lock::DirectoryLocks;
use ottla_link::compressors::compressors;
use ottla_link::link::Dialer;
use ottla_link::links::Links;
use ottla_link::providers;
use ottla_process::text;

use self::lines::Lines;
use crate::output::{end, exit_code, print};

/// The most input lines that are read ahead of the delivered records.
const LINES_AHEAD: usize = 10_000;
/// A line of this length is always read, so that the producer can name its size.
const LINE_BYTES_MIN: usize = 8 << 20;
/// The unsent bytes above which a tool waits for its sockets. Only a producer with `acks=0` reaches
/// it.
const UNWRITTEN_BYTES_MAX: usize = 32 << 20;
/// Options that name a file whose contents a tool needs.
const FILE_OPTIONS: [&str; 15] = [
    "--command-config",
    "-c",
    "--config",
    "--add-config-file",
    "--offset-json-file",
    "--producer.config",
    "--consumer.config",
    "--reader-config",
    "--formatter-config",
    "--from-file",
    "--payload-file",
    "--admin.config",
    "--path-to-json-file",
    "--topics-to-move-json-file",
    "--reassignment-json-file",
];

/// The length of the shortest accepted abbreviation of a file option, so that other options are not
/// mistaken for one.
const PREFIX_MIN: usize = 9;
/// The options that name a file of client properties, which may refer to config providers.
const CLIENT_OPTIONS: [&str; 5] = [
    "--command-config",
    "--config",
    "--producer.config",
    "--consumer.config",
    "--admin.config",
];

/// Returns the names of the Kafka tools that Ottla has.
pub fn names() -> impl Iterator<Item = &'static str> {
    TOOLS.iter().copied().chain([DUMP_LOG, STORAGE])
}

/// Returns the names of all the command-line tools that this binary provides, both Kafka's and
/// Confluent's.
pub(crate) fn all_names() -> impl Iterator<Item = &'static str> {
    let all = names().chain(["kafka-remove-brokers"]);
    #[cfg(feature = "registry")]
    let all = all.chain(schemas::names());
    all
}

/// Tells whether `name`, with or without `.sh`, is one of the tools.
pub(crate) fn is_tool(name: &str) -> bool {
    let name = name.strip_suffix(".sh").unwrap_or(name);
    all_names().any(|tool| tool == name)
}

/// Runs the command-line tool `name`, such as `kafka-topics`, and returns its exit code.
pub fn run(name: &str, arguments: &[String]) -> ExitCode {
    let name = name.strip_suffix(".sh").unwrap_or(name);
    let arguments = &match crate::default_cluster::tool_arguments(name, arguments) {
        Ok(arguments) => arguments,
        Err(sentence) => return crate::output::print_failure(&sentence),
    };
    #[cfg(feature = "registry")]
    if let Some(ended) = schemas::run(name, arguments) {
        return ended;
    }

    match name {
        DUMP_LOG => return dump_log(arguments),
        STORAGE => return crate::format::run_storage(arguments),
        _ => {}
    }
    run_with_dialer(name, arguments, None)
}

/// Returns what a tool, or one of its subcommands, prints for `--help`.
pub(crate) fn help(name: &str, subcommand: Option<&str>) -> String {
    #[cfg(feature = "registry")]
    if let Some(help) = schemas::help(name) {
        return help;
    }

    // Without an address, this tool takes any word for one of its former positional arguments.
    let first = if name == "kafka-e2e-latency" {
        &["--bootstrap-server", ":9092"]
    } else {
        subcommand.as_slice()
    };
    let arguments: Vec<String> = first
        .iter()
        .copied()
        .chain(["--help"])
        .map(str::to_owned)
        .collect();
    let exit = match name {
        DUMP_LOG => DumpLog::start(&arguments).err(),
        CHECK => Check::start(&arguments).err(),
        STORAGE | "format" => Some(crate::format::help(name, &arguments)),
        _ => ottla_tools::start(
            name,
            &arguments,
            &Environment::default(),
            &mut ottla_process::rng(),
        )
        .and_then(Result::err),
    };
    exit.map(|exit| exit.stdout + &exit.stderr)
        .unwrap_or_default()
}

/// Runs the command-line tool `name` against a cluster. The TLS and SASL settings come from
/// `dialer` if it is given, and otherwise from the tool's arguments.
pub(crate) fn run_with_dialer(
    name: &str,
    arguments: &[String],
    dialer: Option<Dialer>,
) -> ExitCode {
    try_run(name, arguments, dialer, |_| Ok(()))
        .unwrap_or_else(|sentence| crate::output::print_failure(&sentence))
}

/// Runs the Kafka command-line tool `name` against a cluster. `prepare` may adjust the tool before
/// it runs. `dialer` supplies the TLS and login settings; without it, they come from `arguments`.
fn try_run(
    name: &str,
    arguments: &[String],
    dialer: Option<Dialer>,
    prepare: impl FnOnce(&mut Tool) -> Result<(), String>,
) -> Result<ExitCode, String> {
    let (arguments, tls_file) = zookeeper::take_tls_file(arguments)?;
    let is_users_command = dialer.is_none();
    let mut environment = environment(&arguments)?;
    let dialer = dialer.map_or_else(|| security::dialer(&arguments, &environment), Ok)?;
    if !dialer.is_plain() {
        environment.secure_links();
    }

    let mut tool =
        match ottla_tools::start(name, &arguments, &environment, &mut ottla_process::rng()) {
            Some(Ok(tool)) => tool,
            Some(Err(exit)) => return Ok(end(exit)),
            None => return Ok(end(Exit::not_found(name))),
        };
    prepare(&mut tool)?;

    let properties = (&security::client_properties(&arguments, &environment)).into();
    for warning in ottla_tools::client_config::warnings(name, &properties) {
        print(&Output {
            stderr: format!("WARN {warning}\n"),
            ..Output::default()
        });
    }

    let dialer = match (tool.zookeeper(), tls_file.as_deref()) {
        (Some(connect), file) => {
            zookeeper::choose_dialer(connect, zookeeper::dialer(file)?, dialer)
        }
        (None, file) if name == ZOOKEEPER_SHELL => zookeeper::dialer(file)?,
        (None, Some(_)) => {
            let option = zookeeper::TLS_OPTION;
            return Err(format!(
                "--{option} is for ZooKeeper, and this command asks the brokers: use --command-config"
            ));
        }
        (None, None) => dialer,
    };

    let asks_zookeeper = tool.zookeeper().is_some() || name == ZOOKEEPER_SHELL;
    // A tool that asks ZooKeeper has its own warnings.
    if is_users_command && name == "status" {
        crate::outages::watch_for_status(&arguments);
    } else if is_users_command && !asks_zookeeper {
        crate::outages::warn_in_background();
    }
    Ok(exit_code(run_event_loop(tool, dialer, asks_zookeeper)))
}

/// Runs `kafka-dump-log`, which reads files and needs no cluster.
fn dump_log(arguments: &[String]) -> ExitCode {
    let tool = match DumpLog::start(arguments) {
        Ok(tool) => tool,
        Err(exit) => return end(exit),
    };
    let directory = std::env::current_dir().unwrap_or_default();
    let compressors = compressors();
    let lent = DumpLent {
        compressors: &compressors,
        current_directory: &directory.to_string_lossy(),
    };
    let mut said = BufferedOutput::default();
    let code = tool.run(&mut FileStore::for_reading(), lent, &mut |output| {
        said.append(output);
    });
    said.flush();
    exit_code(code)
}

/// Runs `ottla check`, which inspects log directories that no broker is using. It locks them, so
/// that no broker can open them meanwhile.
pub fn check(arguments: &[String]) -> ExitCode {
    let check = match Check::start(arguments) {
        Ok(check) => check,
        Err(exit) => return end(exit),
    };
    let directories = check.directories().iter().map(String::as_str);
    let _locks = match DirectoryLocks::share(directories) {
        Ok(locks) => locks,
        Err(stderr) => {
            return end(Exit {
                stdout: String::new(),
                stderr: format!("{stderr}\n"),
                code: 2,
            });
        }
    };

    let mut said = BufferedOutput::default();
    let code = check.run(
        &mut FileStore::for_reading(),
        &compressors(),
        &mut |output| said.append(output),
    );
    said.flush();
    exit_code(code)
}

/// A tool's output, buffered to save system calls.
#[derive(Default)]
struct BufferedOutput(Output);

impl BufferedOutput {
    /// Adds a tool's output to the buffer. Flushes once standard output exceeds 64 KiB, or at once
    /// if there is text for standard error.
    fn append(&mut self, output: Output) {
        self.0.stdout.push_str(&output.stdout);
        self.0.stderr.push_str(&output.stderr);
        if self.0.stdout.len() > 64 << 10 || !self.0.stderr.is_empty() {
            self.flush();
        }
    }

    fn flush(&mut self) {
        print(&std::mem::take(&mut self.0));
    }
}

/// Returns the full name of `option` if it is, or abbreviates, one of the options whose value is a
/// file.
fn file_option(option: &str) -> Option<&'static str> {
    let exact = FILE_OPTIONS.iter().find(|known| **known == option);
    let long = || {
        FILE_OPTIONS
            .iter()
            .find(|known| option.len() >= PREFIX_MIN && known.starts_with(option))
    };
    exact.or_else(long).copied()
}

/// Builds a command-line tool's environment: the current directory, and the contents of the files
/// that its options name. The error is a message for the user.
fn environment(arguments: &[String]) -> Result<Environment, String> {
    let current_directory = std::env::current_dir().unwrap_or_default();
    let mut environment = Environment {
        current_directory: current_directory.to_string_lossy().into_owned(),
        ..Environment::default()
    };
    let mut rest = arguments.iter();
    while let Some(argument) = rest.next() {
        let (option, attached) = match argument.split_once('=') {
            Some((option, value)) => (option, Some(value.to_owned())),
            None => (argument.as_str(), None),
        };
        if let Some(option) = file_option(option) {
            let Some(path) = attached.or_else(|| rest.next().cloned()) else {
                continue;
            };
            preload_file(&mut environment, path, CLIENT_OPTIONS.contains(&option))?;
        }
    }
    Ok(environment)
}

/// Adds a file that a command-line tool needs to its `environment`. `is_of_client`
/// marks a client configuration, whose config provider references are resolved. If the file names a
/// metadata directory, that directory's `meta.properties` is loaded too. A missing file is left for
/// the tool to report.
fn preload_file(
    environment: &mut Environment,
    path: String,
    is_of_client: bool,
) -> Result<(), String> {
    let Ok(bytes) = std::fs::read(&path) else {
        return Ok(());
    };
    let mut text = encoding::decode(&bytes);
    if encoding::is_garbled(&text) {
        environment.binary_files.insert(path.clone(), bytes.into());
    }

    if is_of_client {
        text = providers::expanded(&path, text)?;
    }
    if let Some(directory) = ottla_tools::metadata_directory(&text) {
        let meta = ottla_tools::meta_properties(&directory);
        environment
            .files
            .extend(text::read(&meta).map(|text| (meta, text)));
    }
    environment.files.insert(path, text);
    Ok(())
}

/// An event on a command-line tool's event channel. It wraps `ToolEvent` so that a network
/// `LinkEvent` can be converted and sent on the same channel.
struct Event(ToolEvent);

impl From<LinkEvent> for Event {
    fn from(event: LinkEvent) -> Self {
        Self(ToolEvent::Link(event))
    }
}

/// Runs a command-line tool until it ends, and returns its exit code. `asks_zookeeper` says that it
/// connects to a ZooKeeper port, which adds a hint about TLS to a connection error.
fn run_event_loop(mut tool: Tool, dialer: Dialer, asks_zookeeper: bool) -> i32 {
    let (events, inbox) = channel();
    let mut links = Links::secured(events.clone(), dialer);
    let (tokens, taken) = sync_channel(LINES_AHEAD);
    let prompt = if io::stdin().is_terminal() {
        tool.prompt()
    } else {
        None
    };
    if tool.reads_input() {
        let events = events.clone();
        let request_bytes_max = tool.producer().map_or(0, |it| it.config().max_request_size);
        std::thread::spawn(move || read_lines(&events, &tokens, request_bytes_max));
    }

    if tool.ends_by_interrupt() {
        std::thread::spawn(move || {
            wait_for_interrupts(|| events.send(Event(ToolEvent::Interrupt)).is_ok());
        });
    }

    let compressors = compressors();
    let started = std::time::Instant::now();
    let mut event = Some(ToolEvent::Tick);
    let mut undelivered = 0_usize;
    let is_terminal = io::stdout().is_terminal();
    if let Some(prompt) = prompt {
        print(&Output {
            stdout: prompt.to_owned(),
            ..Output::default()
        });
    }

    loop {
        let mut output = Output {
            is_terminal,
            ..Output::default()
        };
        while let Some(current) = event.take() {
            undelivered += usize::from(matches!(current, ToolEvent::Line(_)));
            let prompts = if matches!(current, ToolEvent::Line(_)) {
                prompt
            } else {
                None
            };
            let mut cx = ToolCx {
                now: now(started),
                compressors: &compressors,
                output: &mut output,
            };
            tool.handle(&mut cx, current);

            let mut effects = tool.take_effects();
            let has_succeeded = tool.exit_code() == Some(0);
            // The links of a tool that ends stay open for its last requests.
            effects.retain(|effect| !has_succeeded || !matches!(effect, LinkEffect::Close { .. }));
            effects.into_iter().for_each(|effect| links.perform(effect));
            links.wait_for_writes(if has_succeeded {
                0
            } else {
                UNWRITTEN_BYTES_MAX
            });
            output.stdout.push_str(prompts.unwrap_or_default());

            // Waiting events are handled before anything is printed.
            let unprinted = output.records.len() + output.stdout.len() + output.stderr.len();
            if tool.exit_code().is_none() && unprinted < 64 << 10 {
                event = inbox.try_recv().ok().map(|Event(event)| event);
            }
        }

        print(&output);
        if let Some(code) = tool.exit_code() {
            return code;
        }
        if let Some(refusal) = links.refusal() {
            eprintln!("ERROR {refusal}");
            if asks_zookeeper {
                eprintln!(
                    "The TLS of ZooKeeper's port is set by --{}.",
                    zookeeper::TLS_OPTION
                );
            }
            return 1;
        }

        while undelivered > tool.undelivered() && taken.try_recv().is_ok() {
            undelivered -= 1;
        }
        event = Some(next(&inbox, tool.deadline(), now(started).monotonic));
    }
}

/// Waits for the next event, or returns a tick at the deadline.
fn next(inbox: &Receiver<Event>, deadline: Option<Instant>, now: Instant) -> ToolEvent {
    let wait = deadline.map_or(Duration::from_secs(3600), |deadline| {
        Duration::from_micros(deadline.0.saturating_sub(now.0)).min(Duration::from_secs(3600))
    });
    match inbox.recv_timeout(wait) {
        Ok(Event(event)) => event,
        Err(RecvTimeoutError::Timeout | RecvTimeoutError::Disconnected) => ToolEvent::Tick,
    }
}

/// Sends each line of standard input to `events`. For back-pressure, it first puts a token into the
/// bounded channel `tokens`, which blocks while too many lines are unhandled.
fn read_lines(events: &Sender<Event>, tokens: &SyncSender<()>, request_bytes_max: usize) {
    // A line of JSON is longer than its record of Avro.
    let bytes_max = request_bytes_max.saturating_mul(4).max(LINE_BYTES_MIN);
    for (number, line) in (1_u64..).zip(Lines::new(io::stdin().lock(), bytes_max)) {
        let Some(line) = line else {
            eprintln!(
                "ERROR Error when sending line {number}: org.apache.kafka.common.errors.RecordTooLargeException: \
                 It has more than {bytes_max} bytes, and max.request.size is {request_bytes_max}."
            );
            continue;
        };
        if tokens.send(()).is_err() || events.send(Event(ToolEvent::Line(line.into()))).is_err() {
            return;
        }
    }
    let _ = events.send(Event(ToolEvent::EndOfInput));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tools_go_by_their_scripts_names() {
        assert!(is_tool("kafka-topics") && is_tool("kafka-topics.sh") && !is_tool("server"));
    }

    #[test]
    fn files_are_read_for_short_forms_of_their_options_too() {
        assert_eq!(file_option("--producer.conf"), Some("--producer.config"));
        assert_eq!(file_option("-c"), Some("-c"));
        assert_eq!(file_option("--topic"), None);
        assert_eq!(file_option("--offset"), None);
    }
}
