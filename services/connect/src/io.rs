//! The worker's interface to its shell: its effects, its timer, and its components' mailboxes.
//!
//! Each run of a job and each request is an *owner* with an [`Id`]. Its clients and its plugin
//! instance belong to that id, and are closed when it is released.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::{Deref, DerefMut};

use ottla_auth::Keys;
use ottla_base::rng::Rng;
use ottla_base::time::{Instant, Now};
use ottla_client::admin::{AdminLoop, Call, Coordinator, Progress};
use ottla_client::{Consumer, Destination, LinkEffect, LinkEvent, LinkId, Producer, Session};
use ottla_connect_api::host::{Command, Event, InstanceId};
use ottla_protocol::{ErrorCode, Request};
use ottla_record::Compressors;

use crate::rest::{Response, Unreachable};
use crate::worker::{ClientId, Effect};

/// The id of an owner of Kafka clients or of a plugin instance within a Connect worker. Owners
/// include running connectors, tasks and REST requests.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Id(pub(crate) u64);

/// The clock, effect queue, timer and mailboxes that the worker's components share.
#[derive(Clone)]
pub(crate) struct Io {
    pub(crate) now: Now,
    pub(crate) rng: Rng,
    pub(crate) effects: Vec<Effect>,
    /// The earliest time at which a component needs a tick.
    pub(crate) deadline: Option<Instant>,
    pub(crate) compressors: Compressors,
    owners: BTreeMap<Id, Mailbox>,
    /// The owners for which something has arrived since they last ran.
    woken: BTreeSet<Id>,
    clients: BTreeMap<ClientId, Links>,
    next_id: u64,
    next_client: u32,
}

/// The pending inputs of one connector, task, REST request or other part of the worker: plugin
/// events, another worker's response and client errors. It also lists the Kafka clients that this
/// part owns.
#[derive(Clone, Default)]
pub(crate) struct Mailbox {
    pub(crate) events: Vec<Event>,
    /// The response to the owner's one request in flight.
    pub(crate) answer: Option<Result<Response, Unreachable>>,
    /// The error message of a failed TLS handshake or login of one of the owner's clients.
    pub(crate) refusal: Option<String>,
    has_instance: bool,
    clients: Vec<ClientId>,
}

/// One client's open connections and their pending events.
#[derive(Clone)]
struct Links {
    owner: Id,
    open: BTreeSet<LinkId>,
    events: Vec<LinkEvent>,
}

/// A Kafka client that does its network I/O through the worker's effects.
#[derive(Clone)]
pub(crate) struct Client<T> {
    id: ClientId,
    machine: T,
}

/// A sans-IO Kafka client that the worker can drive.
pub(crate) trait Machine {
    /// Returns the Kafka client's session, which holds its connections and cluster metadata.
    fn session(&mut self) -> &mut Session;
    /// Lets the Kafka client do the work that is due at `now`.
    fn tick(&mut self, now: Now, compressors: &Compressors);
    /// Returns the time at which the state machine next needs a tick, if any.
    fn deadline(&self) -> Option<Instant>;

    /// Lets the client process the responses that have just arrived on its connections. By default,
    /// it calls `tick`.
    fn receive(&mut self, now: Now, compressors: &Compressors) {
        self.tick(now, compressors);
    }
}

impl Io {
    /// Creates a Connect worker's I/O state, with no Kafka clients or queued effects. Its first
    /// tick is due at once.
    pub(crate) fn new(rng: Rng) -> Self {
        Self {
            now: Now::default(),
            rng,
            effects: Vec::new(),
            deadline: Some(Instant(0)),
            compressors: Compressors::default(),
            owners: BTreeMap::new(),
            woken: BTreeSet::new(),
            clients: BTreeMap::new(),
            next_id: 0,
            next_client: 0,
        }
    }

    /// Queues an effect for the shell.
    pub(crate) fn emit(&mut self, effect: Effect) {
        self.effects.push(effect);
    }

    /// Returns the current monotonic time.
    pub(crate) fn monotonic_now(&self) -> Instant {
        self.now.monotonic
    }

    /// Returns the monotonic time `ms` milliseconds from now.
    pub(crate) fn after_ms(&self, ms: i64) -> Instant {
        self.monotonic_now().plus_ms(ms)
    }

    /// Requests a tick no later than `at`. `None` changes nothing.
    pub(crate) fn wake_at(&mut self, at: Option<Instant>) {
        self.deadline = self.deadline.into_iter().chain(at).min();
    }

    /// Requests another tick of the worker at once. This is needed when a component gets input
    /// after it has already run in the current tick.
    pub(crate) fn wake(&mut self) {
        self.deadline = Some(Instant(0));
    }

    /// Returns whether `at` has been reached. If not, schedules a tick for that time.
    pub(crate) fn is_due(&mut self, at: Instant) -> bool {
        let is_due = at <= self.monotonic_now();
        if !is_due {
            self.wake_at(Some(at));
        }
        is_due
    }

    /// Allocates an id and a mailbox for a connector, task, REST request or other part of the
    /// worker that will own Kafka clients or a plugin instance.
    pub(crate) fn new_owner(&mut self) -> Id {
        self.next_id += 1;
        let id = Id(self.next_id);
        self.owners.insert(id, Mailbox::default());
        self.woken.insert(id);
        id
    }

    /// Closes the Kafka clients and stops the plugin instance of `owner`, a component of the worker
    /// such as a task. Later messages to it are dropped.
    pub(crate) fn release(&mut self, owner: Id) {
        self.stop_instance(owner);
        self.woken.remove(&owner);
        if let Some(mail) = self.owners.remove(&owner) {
            for client in mail.clients {
                self.close(client);
            }
        }
    }

    /// Removes one of the worker's Kafka clients, and queues the effects that close it and its
    /// connections.
    fn close(&mut self, client: ClientId) {
        if let Some(Links { open, .. }) = self.clients.remove(&client) {
            for link in open {
                self.emit(Effect::Link(LinkEffect::Close { link }));
            }
            self.emit(Effect::CloseClient(client));
        }
    }

    /// Returns the mailbox that collects events for `owner`, a component of the worker such as a
    /// task. Returns `None` if that component has been released.
    pub(crate) fn mailbox_mut(&mut self, owner: Id) -> Option<&mut Mailbox> {
        self.owners.get_mut(&owner)
    }

    /// Delivers an event to the worker's component `owner` by calling `put` on its mailbox, and
    /// schedules a tick. Does nothing if that component has been released.
    pub(crate) fn post(&mut self, owner: Id, put: impl FnOnce(&mut Mailbox)) {
        if let Some(mail) = self.mailbox_mut(owner) {
            put(mail);
            self.woken.insert(owner);
            self.wake();
        }
    }

    /// Returns and clears the flag that says that something new has arrived in the mailbox of
    /// `owner`, a connector, task or REST request.
    pub(crate) fn take_input_flag(&mut self, owner: Id) -> bool {
        self.woken.remove(&owner)
    }

    /// Takes the events that the plugin instance of `owner` has sent since the last call.
    pub(crate) fn take_events(&mut self, owner: Id) -> Vec<Event> {
        self.mailbox_mut(owner)
            .map(|mail| std::mem::take(&mut mail.events))
            .unwrap_or_default()
    }

    /// Takes the result of the REST request that `owner` has sent to another worker, if it has
    /// arrived. `owner` identifies a running connector, task or request.
    pub(crate) fn take_response(&mut self, owner: Id) -> Option<Result<Response, Unreachable>> {
        self.mailbox_mut(owner)?.answer.take()
    }

    /// Takes the error message, if any, that was reported for a Kafka client of `owner`, a
    /// component of the worker such as a task.
    pub(crate) fn take_client_error(&mut self, owner: Id) -> Option<String> {
        self.mailbox_mut(owner)?.refusal.take()
    }

    /// Sends a command to the connector or task instance that belongs to `owner`, unless that
    /// instance was stopped.
    pub(crate) fn send_command(&mut self, owner: Id, command: Command) {
        let Some(mail) = self.mailbox_mut(owner) else {
            return;
        };
        mail.has_instance |= matches!(command, Command::Start(_));
        if mail.has_instance {
            self.effects
                .push(Effect::Plugin(InstanceId(owner.0), command));
        }
    }

    /// Tells the connector or task plugin instance that belongs to `owner` to stop.
    pub(crate) fn stop_instance(&mut self, owner: Id) {
        self.send_command(owner, Command::Stop);
        if let Some(mail) = self.mailbox_mut(owner) {
            mail.has_instance = false;
        }
    }

    /// Registers the Kafka client `machine`, such as a producer or consumer, so that the worker
    /// performs its network I/O. `owner` is the component that receives its events. `security`
    /// holds its TLS and SASL settings.
    pub(crate) fn register_client<T>(
        &mut self,
        owner: Id,
        security: &Keys,
        machine: T,
    ) -> Client<T> {
        self.next_client = self.next_client.wrapping_add(1);
        let id = ClientId(self.next_client);
        self.clients.insert(
            id,
            Links {
                owner,
                open: BTreeSet::new(),
                events: Vec::new(),
            },
        );
        if let Some(mail) = self.mailbox_mut(owner) {
            mail.clients.push(id);
        }
        self.emit(Effect::OpenClient(id, security.clone()));
        Client { id, machine }
    }

    /// Queues a network event for the Kafka client whose connection it concerns, and wakes the part
    /// of the worker that uses that client.
    pub(crate) fn deliver_link_event(&mut self, mut event: LinkEvent) {
        let (LinkEvent::Opened(link) | LinkEvent::Received(link, _) | LinkEvent::Closed(link, _)) =
            &mut event;
        let Some(links) = self.clients.get_mut(&ClientId::of(*link)) else {
            return;
        };
        // The upper half of a link's id names its client, which knows only the lower half.
        link.0 &= u64::from(u32::MAX);
        links.events.push(event);
        let owner = links.owner;
        self.post(owner, |_| ());
    }

    /// Posts an error message about a client to its owner's mailbox.
    pub(crate) fn post_client_error(&mut self, client: ClientId, sentence: String) {
        if let Some(links) = self.clients.get(&client) {
            self.post(links.owner, |mail| mail.refusal = Some(sentence));
        }
    }
}

impl<T: Machine> Client<T> {
    /// Passes the client its connection events. Call it in each tick before using the client.
    pub(crate) fn receive(&mut self, io: &mut Io) {
        let at = io.monotonic_now();
        if let Some(links) = io.clients.get_mut(&self.id) {
            for event in links.events.drain(..) {
                self.machine.session().handle(at, event);
            }
        }
        self.machine.receive(io.now, &io.compressors);
    }

    /// Closes the client's connections now. They would otherwise stay open until the component that
    /// owns the client is released.
    pub(crate) fn disconnect(self, io: &mut Io) {
        io.close(self.id);
    }

    /// Ticks the Kafka client, and queues its network operations in `io` for the worker to perform.
    /// Call it in each tick after using the client.
    pub(crate) fn transmit(&mut self, io: &mut Io) {
        self.machine.tick(io.now, &io.compressors);
        let Some(links) = io.clients.get_mut(&self.id) else {
            return;
        };
        for mut effect in self.machine.session().take_effects() {
            let (LinkEffect::Open { link, .. }
            | LinkEffect::Send { link, .. }
            | LinkEffect::Close { link }) = &mut effect;
            link.0 |= u64::from(self.id.0) << u32::BITS;
            match effect {
                LinkEffect::Open { link, .. } => {
                    links.open.insert(link);
                }
                LinkEffect::Close { link } => {
                    links.open.remove(&link);
                }
                LinkEffect::Send { .. } => {}
            }
            io.effects.push(Effect::Link(effect));
        }

        io.wake_at(self.machine.deadline());
        if self.machine.session().network().has_output() {
            io.wake();
        }
    }
}

/// A response is kept for only one tick, so poll every call in flight in every tick.
impl Client<AdminLoop> {
    /// Polls one admin request, whose progress `call` tracks. Sends the request when it is due, and
    /// again if it is lost. Returns the response, or `None` until it arrives.
    pub(crate) fn call<R: Request + Send + Sync + 'static>(
        &mut self,
        io: &mut Io,
        (call, to): (&mut Call, &Destination),
        versions: (i16, i16),
        request: impl FnOnce() -> R,
    ) -> Result<Option<R::Response>, ErrorCode> {
        let progress = self
            .machine
            .poll(io.monotonic_now(), call, Some(to), versions, request);
        io.is_due(call.not_before);
        response_if_answered(progress)
    }

    /// Polls one request to a group's coordinator, whose progress `call` tracks. Sends the request
    /// when it is due, and again if it is lost. Returns the response, or `None` until it arrives.
    pub(crate) fn call_group<R: Request + Send + Sync + 'static>(
        &mut self,
        io: &mut Io,
        call: &mut Call,
        coordinator: &mut Coordinator,
        versions: (i16, i16),
        request: impl FnOnce() -> R,
    ) -> Result<Option<R::Response>, ErrorCode> {
        let progress =
            self.machine
                .poll_group(io.monotonic_now(), (coordinator, call), versions, request)?;
        io.is_due(call.not_before);
        io.is_due(coordinator.lookup().not_before);
        response_if_answered(progress)
    }
}

/// Extracts the response from a Kafka request's `progress`. Returns `None` if the request is
/// pending or was lost, and fails if the broker does not support it.
fn response_if_answered<T>(progress: Progress<T>) -> Result<Option<T>, ErrorCode> {
    match progress {
        Progress::Answered(response) => Ok(Some(response)),
        Progress::Pending | Progress::Lost(_) => Ok(None),
        Progress::Unsupported(_) => Err(ErrorCode::UnsupportedVersion),
    }
}

impl<T> Deref for Client<T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.machine
    }
}

impl<T> DerefMut for Client<T> {
    fn deref_mut(&mut self) -> &mut T {
        &mut self.machine
    }
}

macro_rules! machines {
    ($($client:ty),*) => {$(
        impl Machine for $client {
            fn session(&mut self) -> &mut Session {
                self.session()
            }

            fn tick(&mut self, now: Now, compressors: &Compressors) {
                self.tick(now, compressors);
            }

            fn deadline(&self) -> Option<Instant> {
                self.deadline()
            }
        }
    )*};
}

machines!(Producer, Consumer);

impl Machine for Session {
    fn session(&mut self) -> &mut Session {
        self
    }

    fn tick(&mut self, now: Now, _: &Compressors) {
        self.tick(now.monotonic);
    }

    fn deadline(&self) -> Option<Instant> {
        self.deadline()
    }
}

impl Machine for AdminLoop {
    fn session(&mut self) -> &mut Session {
        self.session_mut()
    }

    fn tick(&mut self, now: Now, _: &Compressors) {
        self.session_mut().tick(now.monotonic);
    }

    fn deadline(&self) -> Option<Instant> {
        self.session().deadline()
    }

    fn receive(&mut self, now: Now, _: &Compressors) {
        self.discard_replies();
        self.session_mut().tick(now.monotonic);
        self.collect(now.monotonic);
    }
}
