//! Faults of brokers and of the network between them.

use ottla_base::ids::{ConnectionId, LogDirId};
use ottla_base::time::Instant;
use ottla_base::tree::BTreeMap;

use super::{CLIENTS, Event, Program, World};
use crate::{Disk, Host, Network};

/// A simulated fault that keeps new connections from reaching a healthy host. Either its name does
/// not resolve, or each connection is accepted and closed at once.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Astray {
    /// The node's name cannot be resolved.
    Nameless,
    /// Connections are accepted in the host's place, and closed at once.
    ClosedAtOnce,
}

/// The end time of a fault that lasts until it is explicitly lifted.
pub(super) const FOREVER: Instant = Instant(u64::MAX);

impl<S: Disk, P: Program> World<S, P> {
    /// Kills the broker's process. Its disk keeps all writes. Frames in flight to clients either
    /// arrive or are lost with the connections.
    pub fn crash_host(&mut self, id: i32) {
        if let Some(host) = self.hosts.get_mut(&id) {
            host.crash();
        }
        self.paused.remove(&id);
        self.break_connections(id);
    }

    /// Removes a machine for good.
    pub(crate) fn remove_host(&mut self, id: i32) {
        self.crash_host(id);
        self.hosts.remove(&id);
    }

    /// Sets the wall clocks of all hosts and clients forward.
    pub(crate) fn advance_wall_clocks(&mut self, ms: i64) {
        self.config.wall_start += ms;
    }

    /// Cuts a machine's power, which kills the process and may lose the disk's unsynced data.
    pub fn power_loss(&mut self, id: i32) {
        self.crash_host(id);
        let mut rng = self.rng.fork();
        if let Some(host) = self.hosts.get_mut(&id) {
            self.tally.losses += host.store.power_loss(&mut rng);
            host.forget();
        }
    }

    /// Pauses the broker's process for this long. Its operating system keeps accepting connections.
    pub(crate) fn pause_host(&mut self, id: i32, microseconds: u64) {
        self.paused.insert(id, Instant(self.now.0 + microseconds));
    }

    /// Stalls the file operations of a log directory for this long.
    pub(crate) fn stall_disk(&mut self, id: i32, log_dir: LogDirId, microseconds: u64) {
        if let Some(host) = self.hosts.get_mut(&id) {
            host.stall(self.now, log_dir, Instant(self.now.0 + microseconds));
        }
        // This schedules the host's new deadline.
        self.execute_host_effects(id, Vec::new());
    }

    /// Returns whether a host's process is paused.
    pub fn is_paused(&self, id: i32) -> bool {
        self.paused.get(&id).is_some_and(|until| self.now < *until)
    }

    /// Pauses the broker's process until [`World::resume_host`].
    pub fn freeze_host(&mut self, id: i32) {
        self.paused.insert(id, FOREVER);
    }

    /// Resumes a paused process. All the events that it has missed happen now.
    pub fn resume_host(&mut self, id: i32) {
        let Some(until) = self.paused.remove(&id) else {
            return;
        };
        let mut missed = self.queue.split_off(&(until, 0));
        let later: BTreeMap<_, _> = match until {
            FOREVER => BTreeMap::new(),
            _ => missed.split_off(&(Instant(until.0 + 1), 0)),
        };
        self.queue.extend(later);
        for ((at, number), event) in missed {
            let is_its = self.handling_host(&event) == Some(id);
            self.queue
                .insert((if is_its { self.now } else { at }, number), event);
        }

        if let Some(at) = self.host_ticks.get_mut(&id).filter(|at| **at == until) {
            *at = self.now;
        }
    }

    /// Cuts a host off from all other hosts and from clients.
    pub fn cut_off(&mut self, id: i32) {
        for other in self.others(id) {
            self.cut(id, other);
            self.cut(other, id);
        }
    }

    /// Returns whether a simulated host is cut off from the clients in both directions. Its links
    /// to other hosts are not checked.
    pub fn is_cut_off(&self, id: i32) -> bool {
        self.is_cut(id, CLIENTS) && self.is_cut(CLIENTS, id)
    }

    /// Reconnects a host that was cut off, and delivers the held events. Its links to hosts that
    /// are themselves cut off stay cut.
    pub fn reconnect(&mut self, id: i32) {
        for other in self
            .others(id)
            .into_iter()
            .filter(|other| !self.is_cut_off(*other))
            .collect::<Vec<_>>()
        {
            self.mend(id, other);
            self.mend(other, id);
        }
    }

    /// Restores the cut or slowed network link from `from` to `to`, and delivers the traffic held
    /// back on it.
    pub fn mend(&mut self, from: i32, to: i32) {
        self.cut.remove(&(from, to));
        self.slow.remove(&(from, to));
        for event in self.held.remove(&(from, to)).unwrap_or_default() {
            self.queue.plan(self.now, event);
        }
    }

    /// Returns the ids of all simulated hosts except `id`, followed by the special id `CLIENTS`,
    /// which stands for all clients.
    fn others(&self, id: i32) -> Vec<i32> {
        self.hosts
            .keys()
            .copied()
            .filter(|other| *other != id)
            .chain([CLIENTS])
            .collect()
    }

    /// Takes the brokers' fatal errors since the last call, each with its node id.
    pub fn take_halts(&mut self) -> Vec<(i32, String)> {
        std::mem::take(&mut self.halts)
    }

    /// Returns the simulated time at which the last response sent by host `id` reaches its
    /// receiver, or the current time if there is none.
    pub(crate) fn last_arrival(&self, id: i32) -> Instant {
        self.links.last_from(id).unwrap_or(self.now)
    }

    /// Sets the delay and loss rate of later messages.
    pub(crate) fn set_network(&mut self, network: Network) {
        self.config.network = network;
    }

    /// Sets the network delay and loss rate for traffic from `from` to `to`, in that direction
    /// only. Each end is a host's id or [`CLIENTS`].
    pub fn set_line(&mut self, from: i32, to: i32, network: Network) {
        self.slow.insert((from, to), network);
    }

    /// Breaks all of a host's connections, and makes it unreachable until [`World::join`] heals the
    /// network. `astray` selects how new connections fail: the host's name does not resolve, or
    /// they are closed at once.
    pub(crate) fn lead_astray(&mut self, id: i32, astray: Astray) {
        self.astray.insert(id, astray);
        for connection in self
            .links
            .of(|link| link.host == id || link.opener.place() == id)
        {
            self.break_connection(connection);
        }
    }

    /// Blocks network traffic from `from` to `to`, in that direction only. The traffic is held back
    /// until the link is restored.
    pub fn cut(&mut self, from: i32, to: i32) {
        self.cut.insert((from, to));
    }

    /// Tells whether network traffic from `from` to `to` is blocked.
    pub fn is_cut(&self, from: i32, to: i32) -> bool {
        self.cut.contains(&(from, to))
    }

    /// Ends the simulated network faults: cut links, slowed links and unreachable addresses. The
    /// traffic that was held back is then delivered.
    pub fn join(&mut self) {
        self.cut.clear();
        self.slow.clear();
        self.astray.clear();
        for event in std::mem::take(&mut self.held).into_values().flatten() {
            self.queue.plan(self.now, event);
        }
    }

    /// Breaks a random connection, whose frames in flight are lost. Returns `false` if there is
    /// none.
    pub(crate) fn cut_connection(&mut self) -> bool {
        let chosen = self.rng.below(self.links.len());
        let chosen = self.links.nth(chosen);
        chosen.is_some_and(|connection| self.break_connection(connection))
    }

    /// Breaks a connection. Its frames in flight are lost, and both ends are notified. Returns
    /// false if there is no such connection.
    fn break_connection(&mut self, connection: ConnectionId) -> bool {
        let Some(link) = self.reset(connection) else {
            return false;
        };
        let now = self.now_at(link.host);
        let alive = |host: &&mut Host<S>| host.incarnation() == link.incarnation;
        let host = self.hosts.get_mut(&link.host).filter(alive);
        let effects = host.map(|host| host.disconnect(now, connection));
        self.execute_host_effects(link.host, effects.unwrap_or_default());
        true
    }

    /// Drops a frame in flight by breaking its connection, since a stream loses bytes in no other
    /// way. Returns `false` if the frame is not in flight.
    pub fn drop_flight(&mut self, number: u64) -> bool {
        self.in_flight_connection(number)
            .is_some_and(|connection| self.break_connection(connection))
    }

    /// Delays the frame with this `number` on the simulated network. Later frames on its connection
    /// and in its direction are delayed too, to keep their order. Returns `false` if the frame is
    /// not in flight.
    pub fn delay_flight(&mut self, number: u64, delay_us: u64) -> bool {
        let Some(connection) = self.in_flight_connection(number) else {
            return false;
        };
        let flight_of = |event: &Event<S::Pending>| match event {
            Event::ToHost { flight, .. } | Event::ToOpener { flight, .. } => Some(*flight),
            _ => None,
        };
        let Some((first, way)) = self.queue.iter().find_map(|(key, event)| {
            (flight_of(event) == Some(number)).then(|| (*key, self.route_of(event)))
        }) else {
            return false;
        };

        let behind: Vec<_> = self
            .queue
            .range(first..)
            .filter(|(_, event)| {
                connection_of(event) == Some(connection) && self.route_of(event) == way
            })
            .map(|(key, _)| *key)
            .collect();
        let mut last = first.0;

        for (at, order) in behind {
            let Some(event) = self.queue.remove(&(at, order)) else {
                continue;
            };
            last = Instant(at.0 + delay_us);
            if let Some(flight) = flight_of(&event).and_then(|number| self.flights.get_mut(number))
            {
                flight.arrives = last;
            }
            self.queue.insert((last, order), event);
        }

        self.links
            .not_before(connection, way.map(|(_, to)| to), last);
        true
    }

    /// Returns the connection of a frame that is still in flight.
    fn in_flight_connection(&self, number: u64) -> Option<ConnectionId> {
        let mut flights = self.flights();
        let found = flights.find(|(own, flight)| *own == number && !flight.is_over);
        found.map(|(_, flight)| flight.connection)
    }
}

/// Returns the connection that an event travels on, if any.
fn connection_of<D>(event: &Event<D>) -> Option<ConnectionId> {
    match event {
        Event::Connect { connection }
        | Event::ToHost { connection, .. }
        | Event::CloseAtHost { connection }
        | Event::ToOpener { connection, .. }
        | Event::Refused { connection } => Some(*connection),
        Event::Gone { .. }
        | Event::Synced { .. }
        | Event::Stored { .. }
        | Event::HostTick { .. }
        | Event::ProcessTick { .. } => None,
    }
}
