//! The processes of the parts, which are restarted when they exit and stopped with the node.

use std::io::{Read as _, Write as _};
use std::net::{Shutdown, TcpListener, ToSocketAddrs as _};
use std::sync::mpsc::{self, Receiver, RecvTimeoutError, Sender};
use std::sync::{Arc, OnceLock};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use ottla_base::backoff::Backoff;
use ottla_node::config::BrokerConfig;

use super::{PlannedPart, logins, plan};
use crate::child::{Child, InheritedSettings, Launcher, Listening, STOP_MAX};
use crate::parts::{CONNECT, Part, REGISTRY, SQL};
use crate::port::ReservedPort;

const POLL: Duration = Duration::from_millis(200);
const QUICK_POLL: Duration = Duration::from_millis(10);
const RESTART_BACKOFF: Backoff = Backoff::from_ms(1_000, 60_000);
/// How long a part's start is waited for. It may need brokers that wait for this node in turn.
pub(crate) const START_MAX: Duration = Duration::from_secs(60);
/// How long a default port is waited for: until the parts of a killed node have exited.
const DEFAULT_PORT_WAIT: Duration = Duration::from_secs(STOP_MAX.as_secs() + 2);

/// The threads that supervise the child processes of services such as the registry and Connect.
/// Dropping it stops the services, and waits for them.
#[derive(Debug)]
pub(crate) struct Children(Vec<(Sender<()>, JoinHandle<()>)>);

/// A lifecycle event of a service that runs as a child process.
pub(crate) enum Event {
    /// Another process has this address, which is tried again.
    PortBusy(String),
    /// The part will listen at this URL.
    Placed(String),
    /// The part's binary does not exist yet.
    Unbuilt,
    Ready(Listening),
    /// The part is not ready in time.
    Late,
    /// The part has exited for this reason, and starts again after the pause.
    Exited(String, Duration),
}

/// The context that `ottla up` needs to start and supervise each child process: the launcher, the
/// node's configuration and the services' addresses.
struct SupervisorContext {
    launcher: Launcher,
    node: BrokerConfig,
    listener: String,
    places: Vec<PartAddress>,
}

/// The URL of a service that `ottla up` launches, such as Connect. It stays unset until the
/// service's port is known to be free, so that requests cannot reach another cluster's service on
/// that port.
struct PartAddress {
    part: &'static Part,
    url: OnceLock<String>,
    deadline: Instant,
}

impl Children {
    /// Starts each service as a supervised child process, connected to the node's `listener`.
    /// `reporter` makes the handler of each one's lifecycle events.
    pub(crate) fn start<R: FnMut(Event) + Send + 'static>(
        launcher: Launcher,
        node: &BrokerConfig,
        listener: &str,
        parts: Vec<PlannedPart>,
        reporter: impl Fn(&'static Part) -> R,
    ) -> Self {
        ottla_link::link::set_routes(plan::routes(node));
        let places = parts.iter().map(|PlannedPart { part, keys, .. }| {
            let wait = if keys.get("listeners").is_some() {
                START_MAX
            } else {
                DEFAULT_PORT_WAIT
            };
            PartAddress {
                part,
                url: OnceLock::new(),
                deadline: Instant::now() + wait,
            }
        });
        let shared = Arc::new(SupervisorContext {
            launcher,
            node: node.clone(),
            listener: listener.to_owned(),
            places: places.collect(),
        });

        let start = |(index, wanted): (usize, PlannedPart)| {
            let (running, stopped) = mpsc::channel();
            let report = Box::new(reporter(wanted.part));
            let mut supervisor = Supervisor {
                shared: Arc::clone(&shared),
                wanted,
                report,
                stopped,
            };
            (running, thread::spawn(move || _ = supervisor.run(index)))
        };
        Self(parts.into_iter().enumerate().map(start).collect())
    }
}

impl Drop for Children {
    fn drop(&mut self) {
        let threads: Vec<_> = self.0.drain(..).map(|(_, thread)| thread).collect();
        threads.into_iter().for_each(|thread| _ = thread.join());
    }
}

/// The state of the thread that runs one service's process, and restarts it when it exits.
struct Supervisor {
    shared: Arc<SupervisorContext>,
    wanted: PlannedPart,
    report: Box<dyn FnMut(Event) + Send>,
    /// A channel whose sender is dropped when the node stops.
    stopped: Receiver<()>,
}

impl Supervisor {
    /// Runs the process of the service at `index`, and restarts it whenever it exits. Returns only
    /// when the node stops, and always with `None`.
    fn run(&mut self, index: usize) -> Option<()> {
        let shared = Arc::clone(&self.shared);
        let _reserved = self.reserve_port();
        self.wait_for_port(&shared.places[index])?;
        while !shared.launcher.binary.exists() {
            (self.report)(Event::Unbuilt);
            self.pause(POLL)?;
        }

        while self
            .peers()
            .iter()
            .flatten()
            .any(|peer| peer.url.get().is_none() && Instant::now() < peer.deadline)
        {
            self.pause(QUICK_POLL)?;
        }

        let mut failures = 0;
        loop {
            let started = Instant::now();
            let peers = self.urls_of_peers();
            let reason = match self.spawn(&peers) {
                Ok(mut child) => {
                    let reason = self.watch(&mut child, &peers);
                    stop(child);
                    reason?
                }
                Err(reason) => reason,
            };
            if RESTART_BACKOFF.has_recovered(started.elapsed()) {
                failures = 0;
            }

            let backoff = RESTART_BACKOFF.count_failure(&mut failures);
            (self.report)(Event::Exited(reason, backoff));
            self.pause(backoff)?;
        }
    }

    /// Replaces port 0 in the service's first listener with a reserved port, so that it has one URL
    /// through all restarts.
    fn reserve_port(&mut self) -> Option<ReservedPort> {
        let listeners = self.wanted.keys.list("listeners");
        let without_port = listeners
            .first()?
            .trim_end_matches('/')
            .strip_suffix(":0")?;
        let port = ReservedPort::new(
            authority(&self.wanted.url())
                .to_socket_addrs()
                .ok()?
                .next()?,
        )
        .ok()?;
        let first = format!("{without_port}:{}", port.address.port());
        let listeners = [&[&*first], &listeners[1..]].concat().join(",");
        self.wanted.keys.set("listeners", &listeners, "ottla up");
        Some(port)
    }

    /// Waits until the port of a service that `ottla up` is about to start is free, and then stores
    /// the service's URL in `place`. Returns `None` if the node stops first.
    fn wait_for_port(&mut self, place: &PartAddress) -> Option<()> {
        let url = self.wanted.url();
        let is_busy = || {
            TcpListener::bind(authority(&url))
                .is_err_and(|error| error.kind() == std::io::ErrorKind::AddrInUse)
        };
        if is_busy() {
            (self.report)(Event::PortBusy(authority(&url).to_owned()));
            while is_busy() {
                if Instant::now() >= place.deadline {
                    (self.report)(Event::Late);
                }
                self.pause(POLL)?;
            }
        }

        _ = place.url.set(url.clone());
        (self.report)(Event::Placed(url));
        Some(())
    }

    /// Returns the addresses of the services that the supervised service calls: the schema registry
    /// and, for SQL only, Connect. A service that is not run is `None`.
    fn peers(&self) -> [Option<&PartAddress>; 2] {
        let find = |part| self.shared.places.iter().find(|place| place.part == part);
        let connect = if *self.wanted.part == SQL {
            find(&CONNECT)
        } else {
            None
        };
        [find(&REGISTRY), connect]
    }

    /// Returns the URLs that the supervised service needs, as `[schema registry, Connect]`. An
    /// entry is `None` if the service does not use that peer, or the peer's URL is not known yet.
    fn urls_of_peers(&self) -> [Option<String>; 2] {
        self.peers().map(|peer| peer?.url.get().cloned())
    }

    /// Starts the supervised service as a child process, and sends the child its settings. The
    /// service's login and ACLs are registered first. `peers` holds the URLs of the schema registry
    /// and of Connect.
    fn spawn(&self, peers: &[Option<String>; 2]) -> Result<Child, String> {
        let SupervisorContext {
            launcher,
            node,
            listener,
            ..
        } = &*self.shared;
        let mut wanted = self.wanted.clone();
        wanted.complete(node, listener, peers);
        logins::register(node, &wanted)?;

        let PlannedPart { part, keys, .. } = &wanted;
        let settings = keys.iter().map(|(key, value)| {
            [key, value, keys.origin(key).unwrap_or_default()].map(str::to_owned)
        });
        let inherited: InheritedSettings = (settings.collect(), plan::routes(node));
        let mut child = launcher
            .spawn(part.name, &[part.command])
            .map_err(|error| error.to_string())?;

        // A child that cannot read them has exited, and its status says why.
        _ = child
            .socket
            .write_all(format!("{}\n", serde_json::json!(inherited)).as_bytes());
        child
            .socket
            .set_nonblocking(true)
            .map_err(|error| error.to_string())?;
        Ok(child)
    }

    /// Waits until a service's child process needs a restart, and returns the reason. It needs one
    /// if it exits, or if the URLs of the services that it calls no longer match `peers`. Returns
    /// `None` if the node stops first.
    fn watch(&mut self, child: &mut Child, peers: &[Option<String>; 2]) -> Option<String> {
        let started = Instant::now();
        let mut poll = QUICK_POLL;
        loop {
            self.pause(poll)?;
            if let Ok(Some(status)) = child.process.try_wait() {
                return Some(status.to_string());
            } else if self.urls_of_peers() != *peers {
                return Some("to use a service that has got its port".into());
            }
            let mut line = [0; 4_096];
            if let Ok(length @ 1..) = child.socket.read(&mut line) {
                poll = POLL;
                let listening = serde_json::from_slice(&line[..length]).unwrap_or_default();
                (self.report)(Event::Ready(listening));
            } else if poll == QUICK_POLL && started.elapsed() > START_MAX {
                poll = POLL;
                (self.report)(Event::Late);
            }
        }
    }

    /// Sleeps for `duration`. Returns `None` if the node stops meanwhile.
    fn pause(&self, duration: Duration) -> Option<()> {
        (self.stopped.recv_timeout(duration) == Err(RecvTimeoutError::Timeout)).then_some(())
    }
}

/// Asks a child to exit by closing its input, and waits for up to `STOP_MAX`.
fn stop(mut child: Child) {
    _ = child.socket.shutdown(Shutdown::Write);
    let asked = Instant::now();
    while matches!(child.process.try_wait(), Ok(None)) && asked.elapsed() < STOP_MAX {
        thread::sleep(QUICK_POLL);
    }
}

/// Strips the scheme and trailing slashes from a listener's URL, leaving `host:port`.
fn authority(url: &str) -> &str {
    url.split_once("://")
        .map_or(url, |(_, address)| address.trim_end_matches('/'))
}
