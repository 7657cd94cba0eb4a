//! Simulated connections: their two ends and their traffic.
//!
//! A direction that is cut holds its traffic until it is restored, as TCP does. The two ends decide
//! whether they wait that long.

use bytes::Bytes;
use ottla_base::ids::ConnectionId;
use ottla_base::time::Instant;
use ottla_base::tree::BTreeMap;
use ottla_client::{LinkEffect, LinkEvent, LinkId, Target};
use ottla_node::broker::Peer;
use ottla_node::machine::{Chunk, Frame, LinkOwner};
use ottla_protocol::Str;

use super::faults::Astray;
use super::flights::{Flight, Party, PendingRequests};
use super::older::with_older_versions;
use super::{Event, ProcessId, Program, ProgramEvent, World};
use crate::{Disk, Host, Network};

/// The size of every frame's length prefix.
const LENGTH_PREFIX: usize = 4;
/// The place of all client processes in the network, used like a host's id.
pub const CLIENTS: i32 = -1;

/// The process or host that opened a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Opener {
    Process(ProcessId),
    Host {
        id: i32,
        incarnation: u64,
        owner: LinkOwner,
    },
}

impl Opener {
    /// Returns the id by which the simulated network knows a connection's initiator. A host has its
    /// own id, and all client processes share the id `CLIENTS`.
    pub(crate) fn place(self) -> i32 {
        match self {
            Self::Process(_) => CLIENTS,
            Self::Host { id, .. } => id,
        }
    }

    /// Returns the simulated host or client process that opened the connection.
    fn party(self) -> Party {
        match self {
            Self::Process(id) => Party::Process(id),
            Self::Host { id, .. } => Party::Host(id),
        }
    }
}

/// The state of a simulated connection between its opener and a host, for both directions.
#[derive(Clone, Debug)]
pub(super) struct Link {
    pub(crate) opener: Opener,
    pub link: LinkId,
    pub host: i32,
    /// The port of the host's listener.
    pub port: u16,
    /// The incarnation of the host's process, once it has accepted the connection.
    pub incarnation: u64,
    pub(crate) last_to_host: Instant,
    pub(crate) last_to_opener: Instant,
    asked: PendingRequests,
    /// The host has answered the first request, which asks for its API versions.
    has_versions: bool,
}

/// The network connections of the simulated world, indexed by id and by the process that opened
/// them.
#[derive(Clone, Debug, Default)]
pub(super) struct Links {
    all: BTreeMap<ConnectionId, Link>,
    by_opener: BTreeMap<(Opener, LinkId), ConnectionId>,
    next: u64,
}

impl Links {
    /// Registers a simulated connection, and returns its newly assigned id.
    fn insert(&mut self, link: Link) -> ConnectionId {
        let connection = ConnectionId(self.next);
        self.next += 1;
        self.by_opener.insert((link.opener, link.link), connection);
        self.all.insert(connection, link);
        connection
    }

    pub(crate) fn get(&self, connection: ConnectionId) -> Option<&Link> {
        self.all.get(&connection)
    }

    /// Removes a connection from the simulated network, and returns its state. Neither end is
    /// notified.
    pub(crate) fn remove(&mut self, connection: ConnectionId) -> Option<Link> {
        let link = self.all.remove(&connection)?;
        self.by_opener.remove(&(link.opener, link.link));
        Some(link)
    }

    /// Returns the connection at this index among all connections.
    pub(crate) fn nth(&self, index: u64) -> Option<ConnectionId> {
        self.all.keys().nth(usize::try_from(index).ok()?).copied()
    }

    pub(crate) fn len(&self) -> u64 {
        self.all.len() as u64
    }

    /// Returns the ids of the simulated connections that satisfy the predicate `is_one`.
    pub(crate) fn of(&self, is_one: impl Fn(&Link) -> bool) -> Vec<ConnectionId> {
        self.all
            .iter()
            .filter(|(_, link)| is_one(link))
            .map(|(id, _)| *id)
            .collect()
    }

    /// Ensures that frames sent from now on in one direction of a simulated connection arrive no
    /// earlier than `at`, so that they cannot overtake an earlier frame. `to` selects the receiver:
    /// the accepting host's id for that host, or anything else for the side that connected.
    pub(crate) fn not_before(&mut self, connection: ConnectionId, to: Option<i32>, at: Instant) {
        if let Some(link) = self.all.get_mut(&connection) {
            let last = if to == Some(link.host) {
                &mut link.last_to_host
            } else {
                &mut link.last_to_opener
            };
            *last = at.max(*last);
        }
    }

    /// Returns the simulated time by which everything that `host` has sent back to its clients will
    /// have arrived. Returns `None` if nobody is connected to it.
    pub(crate) fn last_from(&self, host: i32) -> Option<Instant> {
        self.all
            .values()
            .filter(|link| link.host == host)
            .map(|link| link.last_to_opener)
            .max()
    }
}

impl<S: Disk, P: Program> World<S, P> {
    /// Picks a random arrival time for an event that is sent on a connection now. Returns `None` if
    /// the connection does not exist.
    fn draw_arrival_time(&mut self, connection: ConnectionId, is_to_host: bool) -> Option<Instant> {
        let link = self.links.all.get_mut(&connection)?;
        let here = link.opener.place();
        let there = link.host;
        let (way, last) = if is_to_host {
            ((here, there), &mut link.last_to_host)
        } else {
            ((there, here), &mut link.last_to_opener)
        };
        let network = self.slow.get(&way).unwrap_or(&self.config.network);
        Some(network.arrival(self.now, last, &mut self.rng))
    }

    /// Returns the source and destination of an event that travels over the network.
    pub(super) fn route_of(&self, event: &Event<S::Pending>) -> Option<(i32, i32)> {
        let (connection, is_to_host) = match event {
            Event::Connect { connection }
            | Event::ToHost { connection, .. }
            | Event::CloseAtHost { connection } => (*connection, true),
            Event::ToOpener { connection, .. } | Event::Refused { connection } => {
                (*connection, false)
            }
            Event::Gone { .. }
            | Event::Synced { .. }
            | Event::Stored { .. }
            | Event::HostTick { .. }
            | Event::ProcessTick { .. } => return None,
        };
        let link = self.links.get(connection)?;
        let here = link.opener.place();
        let there = link.host;
        Some(if is_to_host {
            (here, there)
        } else {
            (there, here)
        })
    }

    /// Delivers an event to the process or host that opened the connection.
    pub(super) fn notify_opener(&mut self, opener: Opener, event: LinkEvent) {
        match opener {
            Opener::Process(id) => self.deliver_to_process(id, ProgramEvent::Link(event)),
            Opener::Host {
                id,
                incarnation,
                owner,
            } => {
                let now = self.now_at(id);
                let host = self
                    .hosts
                    .get_mut(&id)
                    .filter(|host| host.incarnation() == incarnation);
                let effects = host.map(|host| host.linked(now, owner, event));
                self.execute_host_effects(id, effects.unwrap_or_default());
            }
        }
    }

    /// Returns the id of the simulated node that accepted the connection, unless that node has
    /// since stopped or restarted.
    pub(super) fn host_of(&self, connection: ConnectionId) -> Option<i32> {
        let link = self.links.get(connection)?;
        let host = self.hosts.get(&link.host)?;
        (host.incarnation() == link.incarnation && host.node().is_some()).then_some(link.host)
    }

    /// Handles a connection attempt that reaches a host. It is accepted even while the process is
    /// paused.
    pub(super) fn handle_connect(&mut self, connection: ConnectionId) {
        let Some(link) = self.links.get(connection) else {
            return;
        };
        let opener = link.opener;
        let host_id = link.host;
        let port = link.port;
        if self.astray.get(&host_id) == Some(&Astray::ClosedAtOnce) {
            self.notify_opened(connection);
            return self.notify_opener_of_close(connection, "closed by the other side");
        }

        let listener = self
            .hosts
            .get_mut(&host_id)
            .and_then(|host| host.admits(port));
        let Some(listener) = listener else {
            if let Some(at) = self.draw_arrival_time(connection, false) {
                self.queue.plan(at, Event::Refused { connection });
            }
            return;
        };

        let address = match opener {
            Opener::Process(process) => format!("/10.0.0.{}", process.0 % 250 + 2),
            Opener::Host { id, .. } => format!("/10.0.1.{id}"),
        };
        let peer = Peer {
            id: connection,
            listener: Str::from(listener),
            host: address.into(),
        };
        let incarnation = self.hosts.get_mut(&host_id).map_or(0, |host| {
            host.connect(peer);
            host.incarnation()
        });
        if let Some(link) = self.links.all.get_mut(&connection) {
            link.incarnation = incarnation;
        }
        self.notify_opened(connection);
    }

    /// Schedules the event that tells the opening end that its connection is established.
    fn notify_opened(&mut self, connection: ConnectionId) {
        let id = self.links.get(connection).map(|link| link.link);
        if let (Some(id), Some(at)) = (id, self.draw_arrival_time(connection, false)) {
            self.queue.plan(
                at,
                Event::ToOpener {
                    connection,
                    event: LinkEvent::Opened(id),
                    flight: 0,
                },
            );
        }
    }

    /// Removes a simulated connection, and tells the client or node that opened it that it was
    /// refused.
    pub(super) fn notify_refused(&mut self, connection: ConnectionId) {
        let Some(Link { opener, link, .. }) = self.links.remove(connection) else {
            return;
        };
        if let Opener::Host {
            id,
            incarnation,
            owner: LinkOwner::Controller,
        } = opener
        {
            let now = self.now_at(id);
            let host = self
                .hosts
                .get_mut(&id)
                .filter(|host| host.incarnation() == incarnation);
            let effects = host.map(|host| host.refused(now, link));
            self.execute_host_effects(id, effects.unwrap_or_default());
        }

        self.notify_opener(
            opener,
            LinkEvent::Closed(link, "connection refused".to_owned()),
        );
    }

    /// Tells the side that opened a simulated connection, after the network's delay, that the host
    /// at the other end has closed it.
    pub(super) fn notify_opener_of_close(&mut self, connection: ConnectionId, reason: &str) {
        let Some(at) = self.draw_arrival_time(connection, false) else {
            return;
        };
        let Some(link) = self.links.get(connection) else {
            return;
        };
        let event = LinkEvent::Closed(link.link, reason.to_owned());
        self.queue.plan(
            at,
            Event::ToOpener {
                connection,
                event,
                flight: 0,
            },
        );
    }

    /// Closes a simulated connection from the side that opened it. The host at the other end learns
    /// of it after the network's delay.
    pub(super) fn closed_by_opener(&mut self, connection: ConnectionId) {
        if let Some(at) = self.draw_arrival_time(connection, true) {
            self.queue.plan(at, Event::CloseAtHost { connection });
        }
    }

    /// Simulates a connection reset: frames in flight are lost, and the side that opened the
    /// connection is notified. Returns the removed connection, if it existed.
    pub(super) fn reset(&mut self, connection: ConnectionId) -> Option<Link> {
        let gone = self.links.remove(connection)?;
        let at = Instant(self.now.0 + self.config.network.delay_max_us);
        let opener = gone.opener;
        let link = gone.link;
        self.queue.plan(
            at,
            Event::Gone {
                opener,
                link,
                reason: "connection reset".to_owned(),
            },
        );
        Some(gone)
    }

    /// Ends the connections of a dead process. Its frames in flight either arrive or are lost.
    pub(super) fn break_connections(&mut self, host: i32) {
        let is_reset = self.rng.chance(1, 2);
        for connection in self.links.of(|link| link.host == host) {
            if is_reset {
                self.reset(connection);
            } else {
                self.notify_opener_of_close(connection, "the broker is gone");
            }
        }
        for connection in self.links.of(|link| link.opener.place() == host) {
            self.closed_by_opener(connection);
        }
    }

    /// Sends a host's response on a connection.
    pub(super) fn send(&mut self, host_id: i32, connection: ConnectionId, frame: &Frame<S::Slice>) {
        let Some(host) = self.hosts.get_mut(&host_id) else {
            return;
        };
        let mut bytes = Vec::with_capacity(frame.len);
        for chunk in &frame.chunks {
            match chunk {
                Chunk::Bytes(chunk) => bytes.extend_from_slice(chunk),
                Chunk::Slice(slice) => match host.store.read_slice(slice) {
                    Ok(slice) => bytes.extend_from_slice(&slice),
                    Err(_) => {
                        return self
                            .notify_opener_of_close(connection, "the log could not be read");
                    }
                },
            }
        }

        let Some(at) = self.draw_arrival_time(connection, false) else {
            return;
        };
        let Some(ends) = self.links.all.get_mut(&connection) else {
            return;
        };
        let link = ends.link;

        // The response to one of ZooKeeper's four-letter words is a text without a length.
        let is_text = bytes.first().is_some_and(u8::is_ascii_graphic);
        let mut frame = Bytes::from(bytes).slice(if is_text { 0 } else { LENGTH_PREFIX }..);
        if !std::mem::replace(&mut ends.has_versions, true)
            && [ends.host, ends.opener.place()]
                .iter()
                .any(|end| self.older.contains(end))
        {
            frame = with_older_versions(&frame).expect("the first response names API versions");
        }

        let flight = self.frame_sent(at, connection, &frame, false);
        self.queue.plan(
            at,
            Event::ToOpener {
                connection,
                event: LinkEvent::Received(link, frame),
                flight,
            },
        );
    }

    /// Opens, sends on or closes a simulated connection, on behalf of a client process or a broker.
    pub(super) fn execute_link_effect(&mut self, opener: Opener, effect: LinkEffect) {
        match effect {
            LinkEffect::Open { link, target } => self.open(opener, link, &target),
            LinkEffect::Send { link, frame } => {
                let connection = self.links.by_opener.get(&(opener, link)).copied();
                if frame.len() >= LENGTH_PREFIX
                    && let Some(connection) = connection
                    && let Some(at) = self.draw_arrival_time(connection, true)
                {
                    let frame = frame.slice(LENGTH_PREFIX..);
                    let flight = self.frame_sent(at, connection, &frame, true);
                    self.queue.plan(
                        at,
                        Event::ToHost {
                            connection,
                            frame,
                            flight,
                        },
                    );
                }
            }
            LinkEffect::Close { link } => {
                if let Some(connection) = self.links.by_opener.get(&(opener, link)).copied() {
                    self.closed_by_opener(connection);
                }
            }
        }
    }

    /// Counts a sent frame and returns its sequence number. Also records it, if that was enabled
    /// with `World::watch_flights`.
    fn frame_sent(
        &mut self,
        arrives: Instant,
        connection: ConnectionId,
        frame: &Bytes,
        is_request: bool,
    ) -> u64 {
        self.tally.frames += 1;
        let travels_us = arrives.0.saturating_sub(self.now.0);
        self.tally.frames_delayed += u64::from(travels_us > Network::default().delay_max_us);
        let number = self.tally.frames;
        let sent = self.now;
        if let Some(link) = self.links.all.get_mut(&connection) {
            self.flights.begin(number, || {
                let opener = link.opener.party();
                let host = Party::Host(link.host);
                let (from, to) = if is_request {
                    (opener, host)
                } else {
                    (host, opener)
                };
                let question = if is_request {
                    link.asked.note(frame)
                } else {
                    link.asked.answered(frame)
                };

                let is_response = !is_request;
                let frame = frame.clone();
                Flight {
                    from,
                    to,
                    connection,
                    question,
                    is_response,
                    sent,
                    arrives,
                    is_over: false,
                    frame,
                }
            });
        }
        number
    }

    /// Starts a simulated connection attempt from `opener` to `target`. It is refused if the
    /// address resolves to no host.
    fn open(&mut self, opener: Opener, link: LinkId, target: &Target) {
        let is_nameless = |host: &i32| self.astray.get(host) == Some(&Astray::Nameless);
        let Some(host) = self.resolve(target).filter(|host| !is_nameless(host)) else {
            let at = Instant(self.now.0 + self.config.network.delay_max_us);
            let reason = format!("{}:{}: connection refused", target.host, target.port);
            self.queue.plan(
                at,
                Event::Gone {
                    opener,
                    link,
                    reason,
                },
            );
            return;
        };

        let now = self.now;
        let entry = Link {
            opener,
            link,
            host,
            port: target.port,
            incarnation: 0,
            last_to_host: now,
            last_to_opener: now,
            asked: PendingRequests::default(),
            has_versions: false,
        };
        let connection = self.links.insert(entry);
        if let Some(at) = self.draw_arrival_time(connection, true) {
            self.queue.plan(at, Event::Connect { connection });
        }
    }

    /// Resolves an address to a host by its port, and also by its name if several hosts listen on
    /// that port.
    fn resolve(&self, target: &Target) -> Option<i32> {
        let listens = |host: &Host<S>, is_named: bool| {
            let config = &host.config;
            let all = config
                .advertised_listeners
                .iter()
                .chain(&config.advertised_controller_listeners);
            let all = all
                .map(|listener| (listener.host.as_str(), listener.port))
                .chain(host.zookeeper());
            let is_it = |(name, port)| {
                port == target.port
                    && (!is_named || is_localhost(&target.host) || name == &*target.host)
            };
            all.into_iter().any(is_it)
        };
        let found = |is_named: bool| {
            self.hosts
                .iter()
                .filter(move |(_, host)| listens(host, is_named))
                .map(|(id, _)| *id)
        };

        let mut listening = found(false);
        match (listening.next(), listening.next()) {
            (only, None) if !self.is_growing => only,
            _ => found(true).next(),
        }
    }
}

/// Returns whether a host name stands for the user's own machine.
fn is_localhost(host: &str) -> bool {
    matches!(
        host,
        "localhost" | "127.0.0.1" | "::1" | "kafka" | "zookeeper"
    )
}
