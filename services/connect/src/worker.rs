//! The worker as a sans-IO state machine.
//!
//! A shell gives it [`Input`]s, calls [`Worker::tick`] after them and at [`Worker::deadline`], and
//! carries out its [`Effect`]s in order. A clone behaves exactly like the original.

mod checks;
mod fencing;
mod files;
mod jobs;
mod metrics;
mod offsets;
mod operations;
mod overview;
mod put;
mod queries;
mod requests;
mod sink_offsets;

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use bytes::Bytes;
use ottla_auth::Keys;
use ottla_base::rng::Rng;
use ottla_base::time::{Instant, Now};
use ottla_base::tree::IntoTree as _;
use ottla_client::{LinkEffect, LinkEvent, LinkId};
use ottla_connect_api::host::{Command, Event, InstanceId};
use ottla_connect_api::{Catalogue, Error, Properties};
use ottla_record::Compressors;
use ottla_text::properties::parse_properties;

#[cfg(feature = "native")]
pub(crate) use self::files::provider_paths;
pub use self::files::{Access, Author, NamedFile};
use self::jobs::Jobs;
pub use self::overview::JobOverview;
use self::requests::{Origin, PendingRequest};
use crate::group::{Group, Leader};
use crate::io::{Id, Io};
use crate::keys::{HEADER_CONVERTER, KEY_CONVERTER, VALUE_CONVERTER};
use crate::rest::views::LoggerLevel;
use crate::rest::{Operation, RestError, body};
pub use crate::rest::{Request, Response, Unreachable};
pub use crate::settings::{Mode, Settings};
use crate::stores::config::{self, WorkerCommand};
use crate::stores::{Stores, offset_file};

/// The maximum number of passes over the worker's components in one tick.
const ROUNDS_MAX: usize = 4;
/// How long a stopping worker waits for its last status writes, and again for its LeaveGroup.
const LEAVE_TIMEOUT_MS: i64 = 2_000;
/// The delay before the worker first logs why it waits for its cluster.
const FIRST_WAIT_WARNING_MS: i64 = 1_000;
const WAIT_WARNING_INTERVAL_MS: i64 = 30_000;
const LOGGERS_MAX: usize = 1_000;
const ROOT_LOGGER: &str = "root";

/// A Kafka Connect worker, standalone or distributed, as a sans-IO state machine.
///
/// Pass inputs to [`Worker::handle`], call [`Worker::tick`] after them and at [`Worker::deadline`],
/// and carry out the result of [`Worker::take_effects`] in order.
#[derive(Clone)]
pub struct Worker {
    io: Io,
    /// The owner id of the clients that the stores and the group use.
    id: Id,
    settings: Arc<Settings>,
    catalogue: Arc<Catalogue>,
    surroundings: Arc<dyn Surroundings>,
    stores: Stores,
    group: Option<Group>,
    jobs: Jobs,
    pending: BTreeMap<Id, PendingRequest>,
    /// Requests made by runs and by other requests. They begin in the next round.
    internal: Vec<(Id, Operation)>,
    /// Connectors to create or update on becoming the leader, each with the name of its file.
    declared: Vec<(String, Operation)>,
    was_leader: bool,
    /// Whether the files that connectors may use have been loaded.
    has_grants: bool,
    loggers: BTreeMap<String, LoggerLevel>,
    life: Lifecycle,
    next_wait_warning: Option<Instant>,
}

/// The stage of a worker's life: starting, running, stopping its connectors and tasks, leaving its
/// group, or ended.
#[derive(Clone)]
enum Lifecycle {
    Starting,
    Running,
    /// The worker is stopping its jobs, and will exit with this result.
    Stopping(Result<(), String>),
    /// The worker finishes its writes until this deadline, then has as long again to leave its
    /// group.
    Leaving(Result<(), String>, Instant),
    Ended,
}

/// The worker's access to its host: config providers, paths and randomness. Only a Java config
/// provider may block a call, for a few seconds.
pub trait Surroundings: Send + Sync {
    /// Resolves the config providers' placeholders in a value.
    fn expand(&self, value: &str) -> Result<String, String>;

    /// Returns whether a configuration from this author may name a file.
    fn allows(&self, file: &NamedFile, author: Author<'_>) -> bool;

    /// Loads the files that are granted to the connectors of the config store `name`. If none have
    /// ever been recorded on this machine, those of `in_use` are granted.
    fn load_grants(&self, _name: &str, _in_use: &dyn Fn() -> Vec<NamedFile>) {}

    /// Lets stored connectors use these files, as long as these local users can open them.
    fn grant(&self, _files: Vec<NamedFile>, _users: &[u32]) {}

    /// Withdraws the grants of files that no connector names any more.
    fn revoke(&self, _files: &[NamedFile]) {}

    /// Generates a secret of `length` cryptographically random bytes. Returns `None` if the source
    /// of randomness fails.
    fn secret(&self, length: usize) -> Option<Vec<u8>>;
}

/// Identifies one of the worker's Kafka clients.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ClientId(pub(crate) u32);

/// An external event for the worker to handle, such as a REST request or an event from a plugin or
/// a broker connection.
#[derive(Debug)]
pub enum Input {
    /// An event on a connection to a broker.
    Link(LinkEvent),
    /// A client's TLS or login is misconfigured or was refused. Holds the error message.
    Refused(ClientId, String),
    /// An event from a plugin instance.
    Plugin(InstanceId, Event),
    /// A REST request. One [`Effect::Respond`] with this number follows.
    Request(u64, Request),
    /// The result of an [`Effect::Call`].
    Answer(u64, Result<Response, Unreachable>),
    /// The result of an [`Effect::WriteOffsetFile`].
    OffsetFileWritten(Result<(), String>),
    /// Stop all jobs, save their offsets and leave. [`Effect::Ended`] follows.
    Stop,
}

/// An action that the worker's state machine asks its I/O layer to carry out.
#[derive(Clone, Debug)]
pub enum Effect {
    /// Register a client, whose connections use these TLS and SASL settings.
    OpenClient(ClientId, Keys),
    /// Remove a client. It has closed its connections and opens no more.
    CloseClient(ClientId),
    /// Open, write to or close a connection. [`ClientId::of`] identifies its client.
    Link(LinkEffect),
    /// Send a command to a plugin instance.
    Plugin(InstanceId, Command),
    /// The response to an [`Input::Request`].
    Respond(u64, Response),
    /// Send a request to the worker at this URL. An internal request without an authorization uses
    /// this worker's credentials.
    Call(u64, String, Request),
    /// Replace the offset file by these bytes, durably.
    WriteOffsetFile(Bytes),
    /// Set a logger to a level, which has its log4j name. `None` is the root logger.
    SetLevel(Option<String>, String),
    /// The worker has started and serves requests.
    Ready,
    /// The worker has exited, possibly with an error message. This is the last effect.
    Ended(Result<(), String>),
}

impl ClientId {
    /// Returns the client that owns a connection.
    pub fn of(link: LinkId) -> Self {
        Self((link.0 >> u32::BITS) as u32)
    }
}

impl Worker {
    /// Creates a worker, which starts at its first tick.
    ///
    /// # Errors
    ///
    /// Returns a message that names the key at fault.
    pub fn new(
        settings: Settings,
        catalogue: Arc<Catalogue>,
        surroundings: Arc<dyn Surroundings>,
        rng: Rng,
    ) -> Result<Self, String> {
        for key in [
            KEY_CONVERTER.name,
            VALUE_CONVERTER.name,
            HEADER_CONVERTER.name,
        ] {
            if let Some(class) = settings.keys.get(key)
                && catalogue.definition(class).is_none()
            {
                let reason = format!("there is no converter {class}, built in or in plugin.path");
                return Err(settings.keys.blame(key, reason));
            }
        }

        let mut io = Io::new(rng);
        let id = io.new_owner();
        let stores = Stores::new(&mut io, id, &settings).map_err(|error| error.to_string())?;
        let group = settings
            .cluster
            .as_ref()
            .map(|cluster| Group::new(&mut io, id, &settings, cluster));
        let root_level = LoggerLevel {
            level: "INFO".to_owned(),
            last_modified: None,
        };

        Ok(Self {
            group: group.transpose().map_err(|error| error.to_string())?,
            io,
            id,
            settings: Arc::new(settings),
            catalogue,
            surroundings,
            stores,
            jobs: Jobs::default(),
            pending: BTreeMap::new(),
            internal: Vec::new(),
            declared: Vec::new(),
            was_leader: false,
            has_grants: false,
            loggers: [(ROOT_LOGGER.to_owned(), root_level)].into(),
            life: Lifecycle::Starting,
            next_wait_warning: None,
        })
    }

    /// Loads a standalone worker's offset file. Call it before the first tick. Returns `false` if
    /// the file is malformed.
    pub fn load_offsets(&mut self, file: Bytes) -> bool {
        let Some(entries) = offset_file::decode(file) else {
            return false;
        };
        for (key, value) in &entries {
            self.stores.state.offsets.apply(key, Some(value));
        }
        true
    }

    /// Adds a connector to create or update whenever this worker becomes the leader. If it is
    /// invalid, the worker exits with a message that begins with `origin`.
    ///
    /// # Errors
    ///
    /// The configuration has no name.
    pub fn declare(&mut self, origin: &str, config: Properties) -> Result<(), String> {
        let name = config
            .get("name")
            .ok_or_else(|| format!("{origin}: name: a connector needs a name"))?
            .trim()
            .to_owned();
        let mut given: crate::rest::Patch = config
            .into_iter()
            .map(|(key, value)| (key, Some(value)))
            .into_map();
        given.insert("name".to_owned(), Some(name.clone()));

        let kind = if self.group.is_some() {
            crate::rest::ConfigWriteKind::Replace
        } else {
            crate::rest::ConfigWriteKind::Create(None)
        };
        self.declared
            .push((origin.to_owned(), Operation::Put { name, given, kind }));
        Ok(())
    }

    /// Declares a connector from the text of a properties or JSON file. See [`Worker::declare`].
    ///
    /// # Errors
    ///
    /// Returns a message that begins with `path`.
    pub fn declare_file(&mut self, path: &str, file: &str) -> Result<(), String> {
        if file.trim_start().starts_with(['{', '[']) || path.to_ascii_lowercase().ends_with(".json")
        {
            return self.declare_json(path, file.as_bytes());
        }

        let properties = parse_properties(file).map_err(|error| format!("{path}: {error}"))?;
        let config = properties
            .into_iter()
            .map(|property| (property.key, property.value))
            .into_map();
        self.declare(path, config)
    }

    /// Gives the worker a connector to create at start-up. `json` is a plain configuration or a
    /// body of `POST /connectors`. `origin` says where it came from, for error messages.
    fn declare_json(&mut self, origin: &str, json: &[u8]) -> Result<(), String> {
        let blame = |refusal: RestError| format!("{origin}: {}", refusal.message);
        let json = body::parse(json).map_err(blame)?;
        if json["config"].as_object().is_none() {
            let set = body::parse_patch(&json)
                .map_err(blame)?
                .into_iter()
                .filter_map(|(key, value)| Some((key, value?)));
            return self.declare(origin, set.into_map());
        }

        let operation = body::parse_create_request(&json).map_err(blame)?;
        self.declared.push((origin.to_owned(), operation));
        Ok(())
    }

    /// Passes one input to the Connect worker, such as a network event, a plugin's event or a REST
    /// request. The work that follows from it is done in the next tick.
    pub fn handle(&mut self, now: Now, input: Input) {
        self.io.now = now;
        self.io.wake();
        match input {
            Input::Link(event) => self.io.deliver_link_event(event),
            Input::Refused(client, sentence) => self.io.post_client_error(client, sentence),
            Input::Plugin(id, event) => self.io.post(Id(id.0), |mail| mail.events.push(event)),
            Input::Request(number, request) => self.handle_request(number, request),
            Input::Answer(id, answer) => self.io.post(Id(id), |mail| mail.answer = Some(answer)),
            Input::OffsetFileWritten(outcome) => self.stores.complete_file_write(outcome),
            Input::Stop => self.stop(Ok(())),
        }
    }

    /// Advances the Connect worker's components to `now`. Repeats while more work is due at once,
    /// up to `ROUNDS_MAX` times.
    pub fn tick(&mut self, now: Now, compressors: &Compressors) {
        self.io.now = now;
        self.io.compressors = *compressors;
        for _ in 0..ROUNDS_MAX {
            self.io.deadline = None;
            if !matches!(self.life, Lifecycle::Ended) {
                self.tick_components();
            }
            if self.io.deadline.is_none_or(|at| at > now.monotonic) {
                return;
            }
        }
    }

    /// Returns when to tick next, if no input arrives earlier.
    pub fn deadline(&self) -> Option<Instant> {
        self.io.deadline
    }

    /// Takes the effects produced since the last call. They must be carried out in order.
    pub fn take_effects(&mut self) -> Vec<Effect> {
        std::mem::take(&mut self.io.effects)
    }

    /// Advances each part of the worker once: its stores, group, jobs, requests and lifecycle.
    fn tick_components(&mut self) {
        if let Err(error) = self.tick_cluster() {
            self.stop(Err(self.format_error(&error)));
        }
        self.load_grants();
        self.carry_out_orders();
        self.tick_leader();
        self.tick_jobs();
        self.tick_requests();
        self.warn_if_waiting();
        self.advance_lifecycle();
    }

    /// Advances the worker's configuration, offset and status stores. Once they are loaded, also
    /// advances its membership of the Connect group.
    fn tick_cluster(&mut self) -> Result<(), Error> {
        let stored = self.stores.tick(&mut self.io);
        if let Some(refusal) = self.io.take_client_error(self.id) {
            match self.life {
                Lifecycle::Starting => return Err(Error::failed(refusal)),
                _ => tracing::debug!("{refusal}"),
            }
        }

        let is_stopping = self.is_stopping();
        if self.stores.is_loaded()
            && let Some(group) = self.group.as_mut()
        {
            group.tick(
                &mut self.io,
                &self.stores.state.config,
                is_stopping,
                |group| self.jobs.runs_unassigned(group),
            )?;
            self.stores.set_leading(&mut self.io, group.is_leader());
        }
        stored
    }

    /// Formats an error for display. An error about a worker setting also gets the configuration
    /// file and line where that setting is given.
    fn format_error(&self, error: &Error) -> String {
        let keys = &self.settings.keys;
        match error.key.as_deref() {
            Some(key) if keys.get(key).is_some() => keys.blame(key, &error.message),
            _ => error.to_string(),
        }
    }

    fn is_stopping(&self) -> bool {
        !matches!(self.life, Lifecycle::Starting | Lifecycle::Running)
    }

    /// Returns the leader, or `None` during a rebalance. A standalone worker is its own leader.
    fn leader(&self) -> Option<Leader<'_>> {
        self.group
            .as_ref()
            .map_or(Some(Leader::This), Group::leader)
    }

    /// Applies the restarts and log level changes that were read from the config store.
    fn carry_out_orders(&mut self) {
        for order in std::mem::take(&mut self.stores.state.orders) {
            match order {
                WorkerCommand::Restart(connector, restart) => {
                    self.jobs.restart_all(&connector, restart);
                }
                WorkerCommand::SetLevel { logger, level } => {
                    if let Some(level) = body::known_level(&level) {
                        // No request waits for the outcome, so a refusal is dropped.
                        self.set_level(&logger, &level).ok();
                    }
                }
            }
        }
    }

    /// Does the leader's duties, if this worker leads: stores the connectors that were given at
    /// start-up, and rotates the session key.
    fn tick_leader(&mut self) {
        let is_leader = self.group.as_ref().is_none_or(Group::is_leader) && !self.is_stopping();
        let has_become_leader = is_leader && !self.was_leader;
        self.was_leader = is_leader;
        if has_become_leader {
            for (origin, operation) in self.declared.clone() {
                self.begin_operation(Origin::Declared(origin), Request::default(), operation);
            }
        }

        if is_leader && self.group.as_ref().is_some_and(Group::signs_requests) {
            self.rotate_session_key_if_due();
        }
    }

    /// Writes a new key for signing the workers' requests, if there is none or it has expired.
    fn rotate_session_key_if_due(&mut self) {
        let Some(cluster) = self.settings.cluster.as_ref() else {
            return;
        };

        let current_key = self.stores.state.config.session_key.as_ref();
        let age_ms = current_key.map(|key| self.io.now.wall.saturating_sub(key.created_ms));

        // A worker is ticked with each heartbeat, so this needs no timer.
        let is_due = age_ms
            .is_none_or(|age_ms| cluster.key_lifetime_ms > 0 && age_ms >= cluster.key_lifetime_ms);
        if is_due
            && self.stores.takes_config()
            && let Some(key) = self.surroundings.secret(cluster.key_algorithm.key_bytes())
        {
            let entry =
                config::session_key_entry(&key, cluster.key_algorithm.name(), self.io.now.wall);
            self.stores.write_config(&mut self.io, vec![entry]);
        }
    }

    /// Sets the level of a logger and its descendants, and returns their names.
    fn set_level(&mut self, logger: &str, level: &str) -> Result<Vec<String>, RestError> {
        let is_root = logger.eq_ignore_ascii_case(ROOT_LOGGER);
        let new = LoggerLevel {
            level: level.to_owned(),
            last_modified: Some(self.io.now.wall),
        };
        if !is_root && !self.loggers.contains_key(logger) {
            if self.loggers.len() >= LOGGERS_MAX || logger.len() > crate::stores::NAME_BYTES_MAX {
                return Err(RestError::new(
                    400,
                    format!("A worker keeps the levels of {LOGGERS_MAX} loggers at most."),
                ));
            }
            self.loggers.insert(logger.to_owned(), new.clone());
        }

        let mut changed = Vec::new();
        for (name, known) in self
            .loggers
            .iter_mut()
            .filter(|(name, _)| is_root || name.starts_with(logger))
        {
            known.clone_from(&new);
            self.io.emit(Effect::SetLevel(
                (name != ROOT_LOGGER).then(|| name.clone()),
                level.to_owned(),
            ));
            changed.push(name.clone());
        }
        Ok(changed)
    }

    /// Returns why the worker is not ready to serve, or `None` if it is.
    fn wait_reason(&self) -> Option<String> {
        let session = self.stores.session();
        let is_placed = self
            .group
            .as_ref()
            .map_or(session.cluster().cluster_id.is_some(), Group::is_member);
        if is_placed {
            return None;
        }

        Some(match session.trouble() {
            Some(failure) => {
                let bootstrap = self
                    .settings
                    .keys
                    .get(crate::clients::BOOTSTRAP_SERVERS)
                    .unwrap_or_default();
                format!("No broker of bootstrap.servers={bootstrap} answers: {failure}.")
            }
            None if !session.is_ready() => "It connects to its brokers.".to_owned(),
            None if !self.stores.is_loaded() => "It reads its internal topics.".to_owned(),
            None => "It joins its group.".to_owned(),
        })
    }

    /// Logs a periodic warning with the reason while the worker is not ready to serve.
    fn warn_if_waiting(&mut self) {
        let obstacle = match self.wait_reason() {
            Some(obstacle) if !self.is_stopping() => obstacle,
            _ => {
                self.next_wait_warning = None;
                return;
            }
        };

        let at = *self
            .next_wait_warning
            .get_or_insert(self.io.after_ms(FIRST_WAIT_WARNING_MS));
        // Unless a connection has failed, the worker may only be slow, and gets more time.
        if self.io.is_due(at)
            && (self.stores.session().trouble().is_some()
                || self.io.is_due(at.plus_ms(WAIT_WARNING_INTERVAL_MS)))
        {
            tracing::warn!("the worker waits. {obstacle}");
            self.next_wait_warning = Some(self.io.after_ms(WAIT_WARNING_INTERVAL_MS));
        }
    }

    /// Begins the worker's shutdown, with `outcome` as its final result. Does nothing if it is
    /// already stopping.
    fn stop(&mut self, outcome: Result<(), String>) {
        if !self.is_stopping() {
            self.life = Lifecycle::Stopping(outcome);
            self.io.wake();
        }
    }

    /// Moves the worker to the next stage of its start-up or shutdown, once the current one is
    /// complete.
    fn advance_lifecycle(&mut self) {
        self.life = match &self.life {
            Lifecycle::Starting
                if self.wait_reason().is_none()
                    && !self.pending.values().any(PendingRequest::is_declared) =>
            {
                self.io.emit(Effect::Ready);
                Lifecycle::Running
            }
            Lifecycle::Stopping(outcome) if self.jobs.is_empty() => {
                Lifecycle::Leaving(outcome.clone(), self.io.after_ms(LEAVE_TIMEOUT_MS))
            }
            Lifecycle::Leaving(outcome, until) => {
                // Only a distributed worker times out here; the offset file is always written.
                let is_written =
                    self.stores.is_idle() || self.group.is_some() && self.io.is_due(*until);
                let has_left = is_written
                    && self
                        .group
                        .as_mut()
                        .is_none_or(|group| group.leave(&mut self.io));
                if !has_left
                    && (self.group.is_none() || !self.io.is_due(until.plus_ms(LEAVE_TIMEOUT_MS)))
                {
                    return;
                }

                let outcome = outcome.clone();
                self.io.release(self.id);
                self.io.emit(Effect::Ended(outcome));
                Lifecycle::Ended
            }
            _ => return,
        };
        self.io.wake();
    }
}

impl fmt::Debug for Worker {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Worker")
            .field("id", &self.settings.worker_id)
            .finish_non_exhaustive()
    }
}
