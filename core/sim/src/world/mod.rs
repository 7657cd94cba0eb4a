//! [`World`]: hosts, clients and the links between them, run from one queue of events.

mod faults;
mod flights;
mod links;
mod older;
mod outside;
mod remote;

use std::sync::Arc;

use bytes::Bytes;
use ottla_base::ids::ConnectionId;
use ottla_base::rng::Rng;
use ottla_base::small_map::{SmallMap, SmallSet};
use ottla_base::time::{Instant, Now, Timestamp};
use ottla_client::{LinkEffect, LinkEvent, LinkId};
use ottla_node::config::BrokerConfig;
use ottla_node::machine::{Effect, SyncCompletion};
use ottla_node::trace::TraceEvent;
use ottla_planted::Planted;
use ottla_record::Compressors;

pub(crate) use self::faults::Astray;
use self::faults::FOREVER;
use self::flights::Flights;
pub use self::flights::{Flight, Party};
pub use self::links::CLIENTS;
use self::links::{Links, Opener};
pub(crate) use self::older::older_metadata_version;
use self::outside::ExternalLinks;
use self::remote::{Call, RemoteStore};
use super::agenda::{Agenda, Digest};
use super::{Disk, Host, Losses, Network};

/// The shortest and the longest duration of a sync, in µs.
const SYNC_US: (u64, u64) = (500, 4_000);
/// The most events at one instant before a world counts as stuck.
const EVENTS_PER_INSTANT_MAX: u32 = 100_000;

/// The initial settings of a simulation: its random seed, wall-clock start time and network
/// behaviour.
#[derive(Clone, Debug)]
pub struct WorldConfig {
    /// The seed of all randomness.
    pub seed: u64,
    /// The wall-clock time at the beginning, in ms.
    pub wall_start: Timestamp,
    pub network: Network,
}

impl Default for WorldConfig {
    fn default() -> Self {
        // 2026-01-01 00:00:00 UTC.
        Self {
            seed: 0,
            wall_start: 1_767_225_600_000,
            network: Network::default(),
        }
    }
}

/// The id of a client process.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ProcessId(pub u32);

/// A program that runs outside of brokers, such as a tool in a terminal or a workload's producer.
pub trait Program: Clone + std::fmt::Debug {
    /// The input that the program's user can give it.
    type Input;

    /// Handles one event for the simulated program: network activity, an input or a timer tick. A
    /// new program's first event is a tick.
    fn handle(&mut self, now: Now, compressors: &Compressors, event: ProgramEvent<Self::Input>);

    /// Returns the time of the next tick that the program needs.
    fn deadline(&self) -> Option<Instant>;

    /// Takes the pending effects on the program's connections.
    fn take_effects(&mut self) -> Vec<LinkEffect>;
}

/// An event delivered to a simulated client program: network activity, user input of type `I`, or a
/// passed deadline.
#[derive(Clone, Debug)]
pub enum ProgramEvent<I> {
    /// An event on one of the program's connections.
    Link(LinkEvent),
    /// An input from the program's user.
    Input(I),
    /// A deadline passed.
    Tick,
}

/// A client program, with the time of its next tick.
#[derive(Clone, Debug)]
struct Process<P> {
    program: P,
    tick_at: Option<Instant>,
}

/// A simulated cluster: hosts, client programs and their network, run from one queue of events.
#[derive(Clone, Debug)]
pub struct World<S: Disk, P> {
    now: Instant,
    config: WorldConfig,
    rng: Rng,
    queue: Agenda<Event<S::Pending>>,
    hosts: SmallMap<i32, Host<S>>,
    host_ticks: SmallMap<i32, Instant>,
    last_sync: SmallMap<i32, Instant>,
    processes: SmallMap<ProcessId, Process<P>>,
    next_process: u32,
    links: Links,
    outside: ExternalLinks,
    flights: Flights,
    pub(crate) remote: RemoteStore,
    /// The directions that are cut, between hosts or with clients.
    cut: SmallSet<(i32, i32)>,
    /// The events that wait in each direction that is cut.
    held: SmallMap<(i32, i32), Vec<Event<S::Pending>>>,
    /// Directions that are slow.
    slow: SmallMap<(i32, i32), Network>,
    /// Hosts that new connections do not reach.
    astray: SmallMap<i32, Astray>,
    /// More hosts will be added, so an unknown name must not resolve to the only host on its port.
    pub(crate) is_growing: bool,
    /// The paused hosts, each with the end of its pause.
    paused: SmallMap<i32, Instant>,
    /// The hosts that act as the previous release.
    older: SmallSet<i32>,
    /// The brokers' fatal errors, each with its node id.
    halts: Vec<(i32, String)>,
    traces: Vec<(Instant, i32, TraceEvent)>,
    planted: Planted,
    tally: Tally,
    hash: Digest,
}

/// The counters of a simulation run, such as events handled, and network frames sent, delayed or
/// lost.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Tally {
    /// All events.
    pub events: u64,
    /// Frames that were sent.
    pub frames: u64,
    /// Frames that took longer than any network without faults.
    pub frames_delayed: u64,
    /// Frames that were in flight when their connection broke.
    pub frames_lost: u64,
    /// Brokers that exited with a fatal error.
    pub halts: u64,
    /// The data lost to power losses.
    pub losses: Losses,
}

impl std::ops::AddAssign for Tally {
    fn add_assign(&mut self, other: Self) {
        self.events += other.events;
        self.frames += other.frames;
        self.frames_delayed += other.frames_delayed;
        self.frames_lost += other.frames_lost;
        self.halts += other.halts;
        self.losses += other.losses;
    }
}

/// An entry in the simulation's queue, such as a frame's arrival, a finished sync or a timer tick.
#[derive(Clone, Debug)]
enum Event<D> {
    /// A connection reaches the host.
    Connect {
        connection: ConnectionId,
    },
    /// A frame reaches the host.
    ToHost {
        connection: ConnectionId,
        frame: Bytes,
        flight: u64,
    },
    /// The host sees that the other end has closed.
    CloseAtHost {
        connection: ConnectionId,
    },
    /// An event reaches the end that opened the connection.
    ToOpener {
        connection: ConnectionId,
        event: LinkEvent,
        /// 0 if the event is not a frame.
        flight: u64,
    },
    /// The opening end learns that the connection was refused.
    Refused {
        connection: ConnectionId,
    },
    /// The opening end learns that a connection was reset or could not be made.
    Gone {
        opener: Opener,
        link: LinkId,
        reason: String,
    },
    Synced {
        host: i32,
        incarnation: u64,
        completion: SyncCompletion,
        pending: D,
    },
    Stored {
        host: i32,
        call: Box<Call>,
    },
    HostTick {
        host: i32,
    },
    ProcessTick {
        process: ProcessId,
    },
}

impl<S: Disk, P: Program> World<S, P> {
    /// Creates a world without hosts or programs.
    pub fn new(config: WorldConfig) -> Self {
        Self {
            now: Instant(0),
            rng: Rng::from_seed(config.seed),
            config,
            queue: Agenda::new(),
            hosts: SmallMap::new(),
            host_ticks: SmallMap::new(),
            last_sync: SmallMap::new(),
            processes: SmallMap::new(),
            next_process: 0,
            links: Links::default(),
            outside: ExternalLinks::default(),
            flights: Flights::default(),
            remote: RemoteStore::default(),
            cut: SmallSet::new(),
            held: SmallMap::new(),
            slow: SmallMap::new(),
            astray: SmallMap::new(),
            is_growing: false,
            paused: SmallMap::new(),
            older: SmallSet::new(),
            halts: Vec::new(),
            traces: Vec::new(),
            planted: Planted::default(),
            tally: Tally::default(),
            hash: Digest::EMPTY,
        }
    }

    /// Returns the virtual time.
    pub fn now(&self) -> Now {
        let wall = self.config.wall_start + i64::try_from(self.now.0 / 1_000).unwrap_or(0);
        Now {
            monotonic: self.now,
            wall,
        }
    }

    /// Returns the time as a host's clocks show it.
    fn now_at(&self, id: i32) -> Now {
        let mut now = self.now();
        now.wall += self.hosts.get(&id).map_or(0, |host| host.wall_off_ms);
        now
    }

    /// Returns the simulation's seeded random number generator, so that a caller's own random
    /// choices are reproducible too.
    pub fn rng(&mut self) -> &mut Rng {
        &mut self.rng
    }

    /// Returns a digest of everything that happened so far.
    pub fn trace_hash(&self) -> u64 {
        self.hash.0
    }

    /// Returns the simulation's statistics, which count its events, its network frames and the
    /// effects of injected faults.
    pub fn tally(&self) -> &Tally {
        &self.tally
    }

    /// Returns the number of scheduled events.
    #[cfg(test)]
    pub(crate) fn pending_events(&self) -> usize {
        self.queue.len()
    }

    /// Iterates over the brokers' machines, with their node ids.
    pub fn hosts(&self) -> impl Iterator<Item = (i32, &Host<S>)> {
        self.hosts.iter().map(|(id, host)| (*id, host))
    }

    /// Returns the simulated host on which broker `id` runs.
    pub fn host_mut(&mut self, id: i32) -> Option<&mut Host<S>> {
        self.hosts.get_mut(&id)
    }

    /// Takes the brokers' trace events since the last call, each with its time and node id.
    pub fn take_traces(&mut self) -> Vec<(Instant, i32, TraceEvent)> {
        std::mem::take(&mut self.traces)
    }

    /// Injects a deliberate bug into every host that is set up from now on, to test the checkers.
    pub(crate) fn plant(&mut self, planted: Planted) {
        self.planted = planted;
    }

    /// Limits a host to the API versions of the previous release, as in a rolling upgrade.
    pub(crate) fn make_older(&mut self, id: i32) {
        self.older.insert(id);
    }

    /// Sets up a machine and starts its broker.
    pub fn add_host(&mut self, config: Arc<BrokerConfig>, store: S) -> Result<(), String> {
        let id = config.node_id;
        self.set_up_host(config, store);
        self.start_host(id)
    }

    /// Adds a simulated host with this configuration and disk, without starting its broker.
    pub fn set_up_host(&mut self, config: Arc<BrokerConfig>, store: S) {
        self.hosts
            .insert(config.node_id, Host::new(config, store, self.planted));
    }

    /// Starts the broker on a machine where none is running.
    pub fn start_host(&mut self, id: i32) -> Result<(), String> {
        let now = self.now_at(id);
        let seed = self.rng.next_u64();
        let Some(host) = self.hosts.get_mut(&id) else {
            return Err(format!("there is no broker {id}"));
        };
        let effects = host.start(now, seed)?;
        self.execute_host_effects(id, effects);
        Ok(())
    }

    /// Makes a simulated broker hand its partition leaderships to other brokers. The broker keeps
    /// serving its clients until it is stopped.
    pub(crate) fn relieve_host(&mut self, id: i32) {
        let now = self.now_at(id);
        let effects = self.hosts.get_mut(&id).map(|host| host.leave(now));
        self.execute_host_effects(id, effects.unwrap_or_default());
    }

    /// Asks the broker to shut down cleanly. Its machine stays idle afterwards.
    pub fn stop_host(&mut self, id: i32) {
        let now = self.now_at(id);
        let effects = self.hosts.get_mut(&id).map(|host| host.stop(now));
        self.execute_host_effects(id, effects.unwrap_or_default());
    }

    /// Starts the ZooKeeper server on every simulated host that has a ZooKeeper listener.
    pub fn open_zookeeper(&mut self) -> Result<(), String> {
        for id in self.hosts.keys().copied().collect::<Vec<_>>() {
            let now = self.now_at(id);
            let Some(host) = self.hosts.get_mut(&id) else {
                continue;
            };
            let effects = host.open_zookeeper(now)?;
            self.execute_host_effects(id, effects);
        }
        Ok(())
    }

    /// Starts a program in a new process.
    pub fn spawn(&mut self, program: P) -> ProcessId {
        let id = ProcessId(self.next_process);
        self.next_process += 1;
        self.processes.insert(
            id,
            Process {
                program,
                tick_at: Some(self.now),
            },
        );
        self.queue
            .plan(self.now, Event::ProcessTick { process: id });
        id
    }

    /// Returns a running program.
    pub fn program(&self, id: ProcessId) -> Option<&P> {
        self.processes.get(&id).map(|process| &process.program)
    }

    /// Iterates over all running programs.
    pub fn programs(&self) -> impl Iterator<Item = (ProcessId, &P)> {
        self.processes
            .iter()
            .map(|(id, process)| (*id, &process.program))
    }

    /// Returns a running program mutably, for example to take its output.
    pub fn program_mut(&mut self, id: ProcessId) -> Option<&mut P> {
        self.processes
            .get_mut(&id)
            .map(|process| &mut process.program)
    }

    /// Passes `input` directly to the program that runs in the simulated client process `id`.
    pub fn tell(&mut self, id: ProcessId, input: P::Input) {
        self.deliver_to_process(id, ProgramEvent::Input(input));
    }

    /// Passes an event to a process's program, and carries out its effects.
    fn deliver_to_process(&mut self, id: ProcessId, event: ProgramEvent<P::Input>) {
        let now = self.now();
        let Some(process) = self.processes.get_mut(&id) else {
            return;
        };
        process.program.handle(now, &Compressors::default(), event);
        self.execute_process_effects(id);
    }

    /// Removes a process and closes its connections.
    pub fn reap(&mut self, id: ProcessId) {
        self.processes.remove(&id);
        self.outside.leave(id);
        for connection in self.links.of(|link| link.opener == Opener::Process(id)) {
            self.closed_by_opener(connection);
        }
    }

    /// Returns the time of the next event, if one will ever happen.
    pub fn next_event_at(&self) -> Option<Instant> {
        self.queue
            .keys()
            .next()
            .map(|(at, _)| *at)
            .filter(|at| *at < FOREVER)
    }

    /// Handles the next event. If there is none up to `until`, moves the clock there and returns
    /// `false`.
    pub fn step(&mut self, until: Instant) -> bool {
        let Some(((at, number), event)) = self.queue.take_due(until) else {
            self.now = self.now.max(until);
            return false;
        };
        assert!(
            self.queue.taken_at_once() < EVENTS_PER_INSTANT_MAX,
            "time stands still at {:?}: somebody asks to be woken and does nothing, lately {event:?}",
            self.now
        );

        self.now = self.now.max(at);
        self.hash.add(&at.0.to_le_bytes());
        self.hash.add(&number.to_le_bytes());
        self.tally.events += 1;
        if let Some(way) = self.route_of(&event).filter(|way| self.cut.contains(way)) {
            self.held.or_default(way).push(event);
        } else if let Some(until) = self.paused_until(&event) {
            // The event keeps its number, and so its order among the postponed events.
            self.queue.insert((until, number), event);
        } else {
            self.dispatch_event(event);
        }
        true
    }

    /// Handles all events up to `until`.
    pub fn run_until(&mut self, until: Instant) {
        while self.step(until) {}
    }

    /// Returns the time until which an event has to wait because its process is paused.
    fn paused_until(&mut self, event: &Event<S::Pending>) -> Option<Instant> {
        if self.paused.is_empty() {
            return None;
        }

        let host = self.handling_host(event)?;
        let until = self
            .paused
            .get(&host)
            .copied()
            .filter(|until| self.now < *until)?;
        if let Event::HostTick { host } = event {
            if self.host_ticks.get(host) != Some(&self.now) {
                return None;
            }
            self.host_ticks.insert(*host, until);
        }
        Some(until)
    }

    /// Returns the id of the host whose process has to handle an event. Returns `None` if no host's
    /// process is involved, as when a connection is accepted.
    fn handling_host(&self, event: &Event<S::Pending>) -> Option<i32> {
        match event {
            Event::ToHost { connection, .. } | Event::CloseAtHost { connection } => {
                self.links.get(*connection).map(|link| link.host)
            }
            Event::ToOpener { connection, .. } | Event::Refused { connection } => {
                self.links.get(*connection).map(|link| link.opener.place())
            }
            Event::Gone { opener, .. } => Some(opener.place()),
            Event::Synced { host, .. } | Event::Stored { host, .. } | Event::HostTick { host } => {
                Some(*host)
            }
            Event::Connect { .. } | Event::ProcessTick { .. } => None,
        }
    }

    /// Delivers a due event to its host or process.
    fn dispatch_event(&mut self, event: Event<S::Pending>) {
        match event {
            Event::Connect { connection } => self.handle_connect(connection),
            Event::ToHost {
                connection,
                frame,
                flight,
            } => {
                self.flights.end(flight);
                self.hash.add(&frame);
                let Some(host) = self.host_of(connection) else {
                    return self.tally.frames_lost += 1;
                };
                let now = self.now_at(host);
                let effects = self
                    .hosts
                    .get_mut(&host)
                    .map(|host| host.received(now, connection, frame));
                self.execute_host_effects(host, effects.unwrap_or_default());
            }
            Event::CloseAtHost { connection } => {
                let host = self.host_of(connection);
                self.links.remove(connection);
                let Some(host) = host else { return };
                let now = self.now_at(host);
                let effects = self
                    .hosts
                    .get_mut(&host)
                    .map(|host| host.disconnect(now, connection));
                self.execute_host_effects(host, effects.unwrap_or_default());
            }
            Event::ToOpener {
                connection,
                event,
                flight,
            } => {
                self.flights.end(flight);
                let Some(opener) = self.links.get(connection).map(|link| link.opener) else {
                    return self.tally.frames_lost +=
                        u64::from(matches!(event, LinkEvent::Received(..)));
                };
                if let LinkEvent::Received(_, frame) = &event {
                    self.hash.add(frame);
                }
                if matches!(event, LinkEvent::Closed(..)) {
                    self.links.remove(connection);
                }
                self.notify_opener(opener, event);
            }
            Event::Refused { connection } => self.notify_refused(connection),
            Event::Gone {
                opener,
                link,
                reason,
            } => {
                self.notify_opener(opener, LinkEvent::Closed(link, reason));
            }
            Event::Synced {
                host,
                incarnation,
                completion,
                pending,
            } => {
                let now = self.now_at(host);
                let Some(entry) = self
                    .hosts
                    .get_mut(&host)
                    .filter(|host| host.incarnation() == incarnation)
                else {
                    return;
                };
                let outcome = entry.store.synced(pending);
                let effects = entry.synced(now, completion, outcome);
                self.execute_host_effects(host, effects);
            }
            Event::Stored { host, call } => self.complete_store_request(host, *call),
            // A tick that was rescheduled since is stale.
            Event::HostTick { host } => {
                if self.host_ticks.get(&host) != Some(&self.now) {
                    return;
                }
                self.host_ticks.remove(&host);
                let now = self.now_at(host);
                let effects = self.hosts.get_mut(&host).map(|host| host.tick(now));
                self.execute_host_effects(host, effects.unwrap_or_default());
            }
            Event::ProcessTick { process } => {
                let Some(entry) = self.processes.get_mut(&process) else {
                    return;
                };
                if entry.tick_at.take_if(|at| *at == self.now).is_none() {
                    return;
                }
                self.deliver_to_process(process, ProgramEvent::Tick);
            }
        }
    }

    /// Carries out a host's effects, collects its traces, and schedules its next tick.
    fn execute_host_effects(&mut self, host_id: i32, effects: Vec<Effect<S>>) {
        if self.apply_injected_crash(host_id) {
            return;
        }

        for effect in effects {
            match effect {
                Effect::Send { connection, frame } => self.send(host_id, connection, &frame),
                Effect::Close {
                    connection, reason, ..
                } => {
                    self.notify_opener_of_close(connection, &reason);
                }
                Effect::Sync { targets, then } => {
                    let Some(host) = self.hosts.get_mut(&host_id) else {
                        continue;
                    };
                    let incarnation = host.incarnation();
                    let pending = host.store.begin_sync(&targets);
                    if self.apply_injected_crash(host_id) {
                        return;
                    }

                    // A machine's syncs finish in the order in which they were requested.
                    let at =
                        Instant(self.now.0 + SYNC_US.0 + self.rng.below(SYNC_US.1 - SYNC_US.0));
                    let last = self.last_sync.or_insert_with(host_id, || at);
                    let at = at.max(*last);
                    *last = at;

                    let host = host_id;
                    self.queue.plan(
                        at,
                        Event::Synced {
                            host,
                            incarnation,
                            completion: then,
                            pending,
                        },
                    );
                }
                Effect::Halt { reason } => {
                    self.hash.add(reason.as_bytes());
                    self.tally.halts += 1;
                    self.halts.push((host_id, reason));
                    self.crash_host(host_id);
                    break;
                }
                Effect::Stopped => {
                    self.crash_host(host_id);
                    break;
                }
                Effect::Link { owner, effect } => {
                    let Some(host) = self.hosts.get(&host_id) else {
                        continue;
                    };
                    let opener = Opener::Host {
                        id: host_id,
                        incarnation: host.incarnation(),
                        owner,
                    };
                    self.execute_link_effect(opener, effect);
                }
                Effect::Remote { shard, request, .. } => {
                    self.send_store_request(host_id, shard, *request);
                }
                Effect::Warn(sentence) | Effect::Incident(_, sentence) => {
                    _ = self.remote.warnings.insert(sentence);
                }
                // Clients discover the new leaders by themselves.
                Effect::Relieved => {}
                // The simulator collects no metrics.
                Effect::Measured(_)
                | Effect::Answered(_)
                | Effect::Pushed(_)
                | Effect::OldClient(_) => {}
                // Delivered by the node itself.
                Effect::Tell(_)
                | Effect::Publish(_)
                | Effect::Time(_)
                | Effect::SetLevels(_)
                | Effect::SayLevels { .. }
                | Effect::Written(_)
                | Effect::SayProducers { .. } => {}
                Effect::Served(_) => {}
            }
        }

        let Some(host) = self.hosts.get_mut(&host_id) else {
            return;
        };
        let traces = host.take_traces();
        let deadline = host.deadline();
        self.traces
            .extend(traces.into_iter().map(|event| (self.now, host_id, event)));

        if let Some(deadline) = deadline
            && self
                .host_ticks
                .get(&host_id)
                .is_none_or(|at| deadline < *at)
        {
            let at = deadline.max(self.now);
            self.host_ticks.insert(host_id, at);
            self.queue.plan(at, Event::HostTick { host: host_id });
        }
    }

    /// Crashes the host if fault injection interrupted one of its disk writes, and returns whether
    /// it did. The disk reverts to the moment of that write, and the host's trace events are
    /// dropped. The caller must then drop the host's pending effects, such as messages to send.
    fn apply_injected_crash(&mut self, host_id: i32) -> bool {
        let remains = self
            .hosts
            .get_mut(&host_id)
            .and_then(|host| Some((host.store.take_remains()?, host)));
        let Some((remains, host)) = remains else {
            return false;
        };
        host.store = remains;
        _ = host.take_traces();
        self.crash_host(host_id);
        true
    }

    /// Carries out a simulated process's pending network actions (open, send, close), and schedules
    /// its next tick.
    fn execute_process_effects(&mut self, id: ProcessId) {
        let Some(process) = self.processes.get_mut(&id) else {
            return;
        };
        let effects = process.program.take_effects();
        let deadline = process.program.deadline();
        if let Some(deadline) = deadline
            && process.tick_at.is_none_or(|at| deadline < at)
        {
            let at = deadline.max(self.now);
            process.tick_at = Some(at);
            self.queue.plan(at, Event::ProcessTick { process: id });
        }

        for effect in effects {
            if let Some(effect) = self.outside.take(id, effect) {
                self.execute_link_effect(Opener::Process(id), effect);
            }
        }
    }
}
