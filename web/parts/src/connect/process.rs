//! [`WorkerProcess`]: `connect-standalone` and `connect-distributed`.

use std::sync::Arc;

use ottla_auth::Keys;
use ottla_base::rng::Rng;
use ottla_base::time::{Instant, Now};
use ottla_client::LinkEffect;
use ottla_connect::worker::{
    Author, Effect, Input, JobOverview, Mode, NamedFile, Request, Response, Settings, Surroundings,
    Unreachable, Worker,
};
use ottla_connect_api::Catalogue;
use ottla_playground::parts::{Command, Process, absolute};
use ottla_text::properties::parse_properties;
use ottla_tools::{Exit, ToolCx, ToolEvent};

use super::log;
use super::plugins::{self, Change, PluginHost, Snapshot};
use crate::replayed::Replayed;
use crate::{DAEMON, earliest, failure_exit, success_exit};

pub(super) const PORT: u16 = 8083;
const OFFSET_FILE: &str = "offset.storage.file.filename";
const USAGE: &str = "\
USAGE: connect-standalone.sh [-daemon] config/connect-standalone.properties [CONNECTOR FILE]... [--override KEY=VALUE]...
       connect-distributed.sh [-daemon] config/connect-distributed.properties [--override KEY=VALUE]...";

/// A Kafka Connect worker with its plugins, run as a simulated process in the playground.
#[derive(Clone, Debug)]
pub(super) struct WorkerProcess {
    pub(super) worker: Worker,
    pub(super) port: u16,
    pub(super) directory: String,
    pub(super) is_ready: bool,
    pub(super) is_stopping: bool,
    /// As of its last tick.
    pub(super) jobs: Vec<JobOverview>,
    pub(super) inbox: Vec<Incoming>,
    pub(super) outbox: Vec<Outgoing>,
    plugins: Replayed<PluginHost>,
    plugins_due_ms: Option<i64>,
    offset_file: String,
    links: Vec<LinkEffect>,
    now: Now,
    exit_code: Option<i32>,
}

/// A message from the playground to a Connect worker: a REST request, the response to its own call,
/// or news about files.
#[derive(Clone, Debug)]
pub(super) enum Incoming {
    Request(u64, Request),
    Answer(u64, Result<Response, Unreachable>),
    Files(Vec<Change>),
    OffsetFileWritten(Result<(), String>),
    /// Lines that a sink has reported as written did not fit on the disk.
    DiskFull(String),
}

/// An action that a Connect worker asks of the playground: a REST response, a call to another
/// worker, or a file write.
#[derive(Clone, Debug)]
pub(super) enum Outgoing {
    Response(u64, Response),
    Call(u64, String, Request),
    Append(String, String),
    /// A playground's files are text, so each byte is one letter of Latin-1.
    OffsetFile(String, String),
}

/// The environment of a Connect worker that runs in a browser tab. It has no config providers, and
/// needs no secure randomness.
struct BrowserEnvironment(u64);

impl WorkerProcess {
    /// Creates a simulated Connect worker from its command line. For `--help` or a failed start,
    /// `Err` holds the text to print and the exit code. `ports` lists the ports that other workers
    /// have taken.
    pub(super) fn new(
        command: &Command,
        ports: &[u16],
        files: &Snapshot,
        rng: &mut Rng,
    ) -> Result<Self, Exit> {
        if command
            .arguments
            .iter()
            .any(|argument| argument == "--help")
        {
            return Err(success_exit(USAGE));
        }
        Self::start(command, ports, files, rng).map_err(|reason| failure_exit(1, reason))
    }

    /// Builds a standalone or distributed Connect worker from its command line. `ports` are those
    /// that other workers listen on.
    fn start(
        command: &Command,
        ports: &[u16],
        files: &Snapshot,
        rng: &mut Rng,
    ) -> Result<Self, String> {
        let mode = if command.name == "connect-standalone" {
            Mode::Standalone
        } else {
            Mode::Distributed
        };
        let (mut keys, connectors) = read_arguments(command, mode)?;
        // The playground teaches Apache Kafka, so its workers have Kafka's default.
        keys.set_default("exactly.once.source.support", "disabled");
        let port = port(&keys, ports)?;
        let offset_file = absolute(
            &command.directory,
            keys.get(OFFSET_FILE).unwrap_or_default(),
        );
        let damaged = keys.blame(
            OFFSET_FILE,
            format!("{offset_file} is no offset file of Kafka Connect"),
        );

        let settings = Settings::new(
            mode,
            keys,
            &address(port),
            Some(format!("http://{}/", address(port))),
        )?;
        let catalogue = Arc::new(Catalogue::built_in());
        let properties = settings.properties();
        let mut worker = Worker::new(
            settings,
            catalogue.clone(),
            Arc::new(BrowserEnvironment(rng.next_u64())),
            rng.fork(),
        )?;

        if mode == Mode::Standalone
            && let Some(text) = files.read(&offset_file)
        {
            let bytes = text.chars().map(|letter| letter as u8).collect();
            if !worker.load_offsets(bytes) {
                return Err(damaged);
            }
        }
        for (path, text) in connectors {
            worker.declare_file(path, text)?;
        }

        let files = files.clone();
        let directory = command.directory.clone();
        Ok(Self {
            worker,
            port,
            directory: directory.clone(),
            is_ready: false,
            is_stopping: false,
            jobs: Vec::new(),
            inbox: Vec::new(),
            outbox: Vec::new(),
            plugins: Replayed::new(move || {
                PluginHost::new(catalogue.clone(), properties.clone(), &files, &directory)
            }),
            plugins_due_ms: None,
            offset_file,
            links: Vec::new(),
            now: Now::default(),
            exit_code: None,
        })
    }

    /// Handles a message to the playground's Connect worker, such as a REST request, another
    /// worker's response or news of changed files. A message that the disk is full ends the worker.
    fn receive(&mut self, cx: &mut ToolCx<'_>, incoming: Incoming) {
        let input = match incoming {
            Incoming::Request(number, request) if request.target == "/metrics" => {
                let response = Response::new(200, None, self.worker.metrics().into());
                return self.outbox.push(Outgoing::Response(number, response));
            }
            Incoming::Request(number, request) => Input::Request(number, request),
            Incoming::Answer(number, answer) => Input::Answer(number, answer),
            Incoming::OffsetFileWritten(outcome) => Input::OffsetFileWritten(outcome),
            Incoming::Files(changes) => {
                return self.run_plugins(cx, plugins::Input::Files(changes));
            }
            // Without a commit the next worker writes those lines again.
            Incoming::DiskFull(reason) => return self.end(cx, Err(reason)),
        };
        self.worker.handle(cx.now, input);
    }

    /// Passes an input to the worker's connectors and tasks, and handles the events and file writes
    /// that result.
    fn run_plugins(&mut self, cx: &mut ToolCx<'_>, input: plugins::Input) {
        let plugins::Output {
            events,
            written,
            deadline_ms,
        } = self.plugins.apply(input);
        self.plugins_due_ms = deadline_ms;
        for (id, event) in events {
            self.worker.handle(cx.now, Input::Plugin(id, event));
        }

        for (path, text) in written {
            match path {
                Some(path) => self.outbox.push(Outgoing::Append(path, text)),
                None => cx.output.stdout += &text,
            }
        }
    }

    /// Carries out one effect that the Connect worker has requested, such as a plugin command, a
    /// REST response or a write of the offset file.
    fn perform(&mut self, cx: &mut ToolCx<'_>, effect: Effect) {
        match effect {
            Effect::Link(effect) => self.links.push(effect),
            Effect::Plugin(id, command) => {
                self.run_plugins(cx, plugins::Input::Command(cx.now.wall, id, command));
            }
            Effect::Respond(number, response) => {
                self.outbox.push(Outgoing::Response(number, response));
            }
            Effect::Call(number, url, request) => {
                self.outbox.push(Outgoing::Call(number, url, request));
            }
            Effect::WriteOffsetFile(bytes) => {
                let text = bytes.into_iter().map(char::from).collect();
                self.outbox
                    .push(Outgoing::OffsetFile(self.offset_file.clone(), text));
            }
            Effect::Ready => {
                self.is_ready = true;
                let group = self
                    .worker
                    .group_id()
                    .map(|id| format!(", in the group {id}"))
                    .unwrap_or_default();
                cx.output.stdout += &format!(
                    "INFO Kafka Connect started on http://{}{group}\n",
                    address(self.port)
                );
            }
            Effect::Ended(outcome) => self.end(cx, outcome),
            Effect::OpenClient(..) | Effect::CloseClient(_) | Effect::SetLevel(..) => {}
        }
    }

    /// Begins a graceful shutdown, appending `why` to the log line.
    fn stop(&mut self, cx: &mut ToolCx<'_>, why: &str) {
        cx.output.stdout += &format!("INFO Kafka Connect stopping{why}\n");
        self.is_stopping = true;
        self.worker.handle(cx.now, Input::Stop);
    }

    /// Sets the exit code by the outcome, and prints the error if there is one.
    fn end(&mut self, cx: &mut ToolCx<'_>, outcome: Result<(), String>) {
        self.exit_code = Some(outcome.is_err().into());
        if let Err(reason) = outcome {
            cx.output.stderr += &format!("ERROR {reason}\n");
        }
    }
}

impl Process for WorkerProcess {
    fn fork(&self) -> Box<dyn Process> {
        Box::new(self.clone())
    }

    fn class(&self) -> &'static str {
        if self.worker.group_id().is_some() {
            "ConnectDistributed"
        } else {
            "ConnectStandalone"
        }
    }

    fn handle(&mut self, cx: &mut ToolCx<'_>, event: ToolEvent) {
        self.now = cx.now;
        match event {
            ToolEvent::Link(event) => self.worker.handle(cx.now, Input::Link(event)),
            ToolEvent::Interrupt if self.is_stopping => {
                self.end(cx, Err("stopped before all offsets were saved".into()));
            }
            ToolEvent::Interrupt => self.stop(cx, ""),
            _ if self.plugins.is_full() && !self.is_stopping => {
                self.stop(cx, ": it has run too long for a tab");
            }
            ToolEvent::Line(_) | ToolEvent::EndOfInput | ToolEvent::Tick => {}
        }

        for incoming in std::mem::take(&mut self.inbox) {
            self.receive(cx, incoming);
        }
        if self.exit_code.is_some() {
            return;
        }

        if self
            .plugins_due_ms
            .is_some_and(|due_ms| due_ms <= cx.now.wall)
        {
            self.run_plugins(cx, plugins::Input::Work(cx.now.wall));
        }

        log::capture_logs(cx.output, || self.worker.tick(cx.now, cx.compressors));
        for effect in self.worker.take_effects() {
            self.perform(cx, effect);
        }
        self.jobs = self.worker.jobs().collect();
    }

    fn deadline(&self) -> Option<Instant> {
        let of_plugins = self
            .plugins_due_ms
            .map(|ms| self.now.monotonic.plus_ms((ms - self.now.wall).max(0)));
        earliest(self.now, [self.worker.deadline(), of_plugins])
    }

    fn take_effects(&mut self) -> Vec<LinkEffect> {
        std::mem::take(&mut self.links)
    }

    fn exit_code(&self) -> Option<i32> {
        self.exit_code
    }
}

impl Surroundings for BrowserEnvironment {
    fn expand(&self, value: &str) -> Result<String, String> {
        Ok(value.to_owned())
    }

    fn allows(&self, _: &NamedFile, _: Author<'_>) -> bool {
        true
    }

    fn secret(&self, length: usize) -> Option<Vec<u8>> {
        Some(
            self.0
                .to_be_bytes()
                .into_iter()
                .cycle()
                .take(length)
                .collect(),
        )
    }
}

/// Returns `localhost:PORT`, which is also the id of the worker on that port.
pub(super) fn address(port: u16) -> String {
    format!("localhost:{port}")
}

/// Reads a worker's command line. Returns its properties with the overrides applied, and the name
/// and text of each connector's file.
fn read_arguments(command: &Command, mode: Mode) -> Result<(Keys, Vec<(&str, &str)>), String> {
    let mut files = Vec::new();
    let mut overrides = Vec::new();
    let mut words = command.arguments.iter().filter(|word| *word != DAEMON);
    while let Some(word) = words.next() {
        if word == "--override" {
            overrides.push(
                words
                    .next()
                    .and_then(|word| word.split_once('='))
                    .ok_or("--override: KEY=VALUE is wanted")?,
            );
        } else {
            let missing = || format!("{word}: No such file or directory. See ls /opt/kafka/config");
            files.push((
                word.as_str(),
                command.files.get(word).ok_or_else(missing)?.as_str(),
            ));
        }
    }

    if files.is_empty() || mode == Mode::Distributed && files.len() > 1 {
        return Err(USAGE.to_owned());
    }

    let mut keys = Keys::default();
    let (path, text) = files.remove(0);
    parse_properties(text).map_err(|error| format!("{path}: {error}"))?;
    keys.read(path, text);
    for (key, value) in overrides {
        keys.set(key, value, "--override");
    }
    if keys.get("connector.class").is_some() {
        return Err(format!(
            "{path} is a connector's file, and the worker's comes first.\n{USAGE}"
        ));
    }

    if mode == Mode::Standalone && keys.get(OFFSET_FILE).is_none() {
        return Err(format!(
            "{path}: {OFFSET_FILE} is not set: name a file for the offsets of sources"
        ));
    }

    let is_plain = |key| {
        keys.get(key)
            .is_none_or(|value| value.eq_ignore_ascii_case("plaintext"))
    };
    match ["config.providers", "security.protocol"]
        .into_iter()
        .find(|key| !is_plain(key))
    {
        Some(key) => Err(keys.blame(
            key,
            "a worker in the tab does not support this key: remove it",
        )),
        None => Ok((keys, files)),
    }
}

/// Returns the worker's REST port from `listeners` or `rest.port`, or else the default. Fails if it
/// is invalid or among `taken`.
fn port(keys: &Keys, taken: &[u16]) -> Result<u16, String> {
    let (key, port) = match (keys.list("listeners").first(), keys.get("rest.port")) {
        (Some(url), _) if url.to_ascii_lowercase().starts_with("http://") => (
            "listeners",
            url.rsplit(':')
                .next()
                .and_then(|port| port.trim_end_matches('/').parse().ok()),
        ),
        (Some(_), _) => ("listeners", None),
        (None, Some(port)) => ("rest.port", port.parse().ok()),
        (None, None) => ("listeners", Some(PORT)),
    };
    let port = port
        .ok_or_else(|| keys.blame(key, "a worker in the tab listens on http://localhost:PORT"))?;
    if taken.contains(&port) {
        Err(format!(
            "port {port}: Address already in use. Each worker needs its own: --override listeners=http://{}",
            address(free_port(taken))
        ))
    } else {
        Ok(port)
    }
}

/// Returns the first port, from Connect's default upwards, that is neither in `taken` nor the SQL
/// server's.
pub(super) fn free_port(taken: &[u16]) -> u16 {
    (PORT..=u16::MAX)
        .find(|port| !taken.contains(port) && *port != crate::sql::PORT)
        .unwrap_or(PORT)
}
