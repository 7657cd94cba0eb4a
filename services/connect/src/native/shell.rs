//! The loop around one worker: it gathers inputs, ticks, and carries out the effects.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use ottla_auth::Keys;
use ottla_client::{LinkEffect, LinkEvent};
use ottla_connect_api::Catalogue;
use ottla_connect_api::host::ThreadHost;
use ottla_link::compressors::compressors;
use ottla_link::connections::{Connections, Timing};
use ottla_link::link::Dialer;
use tokio::sync::{mpsc, oneshot};
use tracing::level_filters::LevelFilter;

use super::calls::WorkerClient;
use super::surroundings::{HostEnvironment, write_offset_file};
use crate::keys::OFFSET_FILE;
use crate::worker::{ClientId, Effect, Input, Request, Response, Settings, Worker};

/// The maximum number of inputs handled between two ticks.
const INPUTS_MAX: usize = 1_024;
const SLEEP_MAX: Duration = Duration::from_secs(3_600);
/// The parent logger of Java's worker.
const JAVA_LOGGER: &str = "org.apache.kafka.connect";

/// The event loop that performs one worker's I/O.
pub(super) struct Shell {
    handle: Handle,
    /// The queued inputs. Plugins' credits, requests in flight and the server's connections bound
    /// their number.
    inbox: mpsc::UnboundedReceiver<Message>,
    host: ThreadHost,
    catalogue: Arc<Catalogue>,
    caller: Arc<WorkerClient>,
    /// Each client's connections; `None` if its settings are invalid.
    clients: BTreeMap<ClientId, Option<Connections>>,
    responders: BTreeMap<u64, oneshot::Sender<Response>>,
    requests: u64,
    offset_file: String,
    /// The line for the log when the worker is ready.
    ready: String,
}

/// A shared reference to a running worker, for reading its state and sending it inputs and
/// requests.
#[derive(Clone)]
pub(super) struct Handle {
    worker: Arc<Mutex<Worker>>,
    messages: mpsc::UnboundedSender<Message>,
}

/// An item in the event loop's queue: an input for the worker, a plugin's event, or a REST request
/// with the channel for its response.
enum Message {
    Input(Input),
    Request(Request, oneshot::Sender<Response>),
}

impl Shell {
    /// Creates a worker with its event loop and its host for plugins. `ready` is the line to log
    /// once the worker is ready.
    pub(super) fn new(
        settings: Settings,
        catalogue: Arc<Catalogue>,
        ready: String,
    ) -> Result<Self, String> {
        let caller = WorkerClient::new(&settings.keys)?;
        let surroundings = HostEnvironment::new(&settings.keys, Arc::clone(&catalogue))?;
        let (messages, inbox) = mpsc::unbounded_channel();
        let events = messages.clone();
        let on_event = move |id, event| {
            events.send(Message::Input(Input::Plugin(id, event))).ok();
        };
        let host = ThreadHost::new(Arc::clone(&catalogue), settings.properties(), on_event);
        let offset_file = OFFSET_FILE
            .get(&settings.keys)
            .unwrap_or_default()
            .to_owned();

        let worker = Worker::new(
            settings,
            Arc::clone(&catalogue),
            Arc::new(surroundings),
            ottla_process::rng(),
        )?;
        Ok(Self {
            handle: Handle {
                worker: Arc::new(Mutex::new(worker)),
                messages,
            },
            inbox,
            host,
            catalogue,
            caller: Arc::new(caller),
            clients: BTreeMap::new(),
            responders: BTreeMap::new(),
            requests: 0,
            offset_file,
            ready,
        })
    }

    /// Returns a handle for reading the worker's state and sending it requests.
    pub(super) fn handle(&self) -> Handle {
        self.handle.clone()
    }

    /// Locks the Connect worker's state machine.
    pub(super) fn worker(&self) -> MutexGuard<'_, Worker> {
        self.handle.worker()
    }

    /// Runs the Connect worker's event loop until it exits: passes it messages, performs its
    /// effects, and sleeps until its next deadline.
    pub(super) async fn run(mut self) -> Result<(), String> {
        let started = Instant::now();
        let mut messages = Vec::new();
        loop {
            let (effects, deadline) = self.tick(started, &mut messages);
            for effect in effects {
                if let Some(outcome) = self.perform(effect) {
                    return outcome;
                }
            }

            // Let the connection tasks write their frames.
            tokio::task::yield_now().await;
            let pause = deadline
                .map_or(SLEEP_MAX, |at| at - ottla_process::now(started).monotonic)
                .min(SLEEP_MAX);
            if !pause.is_zero() || !self.inbox.is_empty() {
                _ = tokio::time::timeout(pause, self.inbox.recv_many(&mut messages, INPUTS_MAX))
                    .await;
            }
        }
    }

    /// Advances the Connect worker's state machine, after feeding it the queued `messages`. Returns
    /// the effects to carry out and the time of the next tick. `started` is the origin of the
    /// worker's clock.
    fn tick(
        &mut self,
        started: Instant,
        messages: &mut Vec<Message>,
    ) -> (Vec<Effect>, Option<ottla_base::time::Instant>) {
        let mut worker = self.handle.worker();
        let now = ottla_process::now(started);
        for message in messages.drain(..) {
            match message {
                Message::Input(input) => worker.handle(now, input),
                Message::Request(request, responder) => {
                    self.requests += 1;
                    self.responders.insert(self.requests, responder);
                    worker.handle(now, Input::Request(self.requests, request));
                }
            }
        }
        worker.tick(now, &compressors());
        (worker.take_effects(), worker.deadline())
    }

    /// Performs an action that the Connect worker has requested, such as network I/O or a plugin
    /// command. Returns the worker's final result if the effect is its exit, and otherwise `None`.
    fn perform(&mut self, effect: Effect) -> Option<Result<(), String>> {
        match effect {
            Effect::OpenClient(client, keys) => {
                let connections = self
                    .connections(client, &keys)
                    .map_err(|why| self.handle.tell(Input::Refused(client, why)));
                self.clients.insert(client, connections.ok());
            }
            Effect::CloseClient(client) => {
                self.clients.remove(&client);
            }
            Effect::Link(effect) => {
                let (LinkEffect::Open { link, .. }
                | LinkEffect::Send { link, .. }
                | LinkEffect::Close { link }) = effect;
                self.clients
                    .get_mut(&ClientId::of(link))?
                    .as_mut()?
                    .perform(effect);
            }
            Effect::Plugin(id, command) => self.host.send(id, command),
            Effect::Respond(number, response) => {
                _ = self.responders.remove(&number)?.send(response);
            }
            Effect::Call(id, url, request) => {
                let handle = self.handle();
                let caller = Arc::clone(&self.caller);
                tokio::spawn(async move {
                    handle.tell(Input::Answer(id, caller.call(&url, request).await));
                });
            }
            Effect::WriteOffsetFile(bytes) => {
                let handle = self.handle();
                let path = self.offset_file.clone();
                tokio::task::spawn_blocking(move || {
                    let written = write_offset_file(&path, &bytes)
                        .map_err(|error| format!("{path} cannot be written: {error}"));
                    handle.tell(Input::OffsetFileWritten(written));
                });
            }
            Effect::SetLevel(logger, level) => {
                set_level(logger.as_deref(), &level);
                self.catalogue.set_level(logger.as_deref(), &level);
            }
            Effect::Ready => tracing::info!("{}", self.ready),
            Effect::Ended(outcome) => return Some(outcome),
        }
        None
    }

    /// Creates a Kafka client's network connections, which report their events to the worker.
    fn connections(&self, client: ClientId, keys: &Keys) -> Result<Connections, String> {
        let handle = self.handle();
        let default = Timing::default();
        let pause = |key, default: Duration| {
            keys.number(key, default.as_millis() as i64)
                .map(|ms| Duration::from_millis(ms.unsigned_abs()).min(SLEEP_MAX))
        };
        let timing = Timing {
            reconnect_backoff: pause("reconnect.backoff.ms", default.reconnect_backoff)?,
            reconnect_backoff_max: pause(
                "reconnect.backoff.max.ms",
                default.reconnect_backoff_max,
            )?,
            ..default
        };

        let tell = move |event: LinkEvent, refusal: Option<String>| {
            if let Some(refusal) = refusal {
                handle.tell(Input::Refused(client, refusal));
            }
            handle.tell(Input::Link(event));
        };
        Ok(Connections::new(
            tokio::runtime::Handle::current(),
            Dialer::of_program(keys)?,
            timing,
            tell,
        ))
    }
}

impl Handle {
    /// Locks the Connect worker's state machine.
    pub(super) fn worker(&self) -> MutexGuard<'_, Worker> {
        self.worker.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Asks the worker to shut down, without waiting for it.
    pub(super) fn stop(&self) {
        self.tell(Input::Stop);
    }

    /// Sends a REST request to the worker and awaits the response, which is a 500 if the worker
    /// shuts down first.
    pub(super) async fn ask(&self, request: Request) -> Response {
        let (responder, response) = oneshot::channel();
        _ = self.messages.send(Message::Request(request, responder));
        response
            .await
            .unwrap_or_else(|_| Response::error(500, "Worker is shutting down"))
    }

    /// Sends an input event to the Connect worker's event loop, without waiting for it to be
    /// handled.
    fn tell(&self, input: Input) {
        _ = self.messages.send(Message::Input(input));
    }
}

/// Sets a logger's level, given as a Log4j level name. The names of Kafka Connect's Java loggers
/// are mapped to `ottla_connect`.
fn set_level(logger: Option<&str>, level: &str) {
    let level = match level {
        "FATAL" => LevelFilter::ERROR,
        level => level.parse().unwrap_or(LevelFilter::TRACE),
    };
    let target = match logger {
        Some(name) if name.starts_with(JAVA_LOGGER) || JAVA_LOGGER.starts_with(name) => {
            Some("ottla_connect")
        }
        other => other,
    };
    ottla_http::logging::set_level(target, level);
}
