//! Keeps a node's listeners and connection limits as the cluster's settings say (KIP-226).

use std::sync::Arc;
use std::time::Duration;

use ottla_node::config::{Listener, NetworkSettings};
use tokio::sync::watch;
use tokio::task::JoinHandle;

use super::PARTING;
use crate::driver::Driver;
use crate::driver::dispatcher::Dispatcher;
use crate::listeners::kafka::{KafkaListener, Limits, Stops};
use crate::logging::warn_once;
use crate::security::warning::{self, Port};
use crate::store::FileStore;

/// The pause before a listener that could not be opened is tried again.
const RETRY: Duration = Duration::from_secs(1);

/// The listeners of a broker, and the limits of all of Kafka's listeners.
///
/// Call [`Network::start`] once the node has the cluster's metadata, then [`Network::follow`].
pub(super) struct Network {
    driver: Arc<Driver<FileStore>>,
    dispatcher: Dispatcher,
    broker_limits: Limits,
    controller_limits: Limits,
    settings: NetworkSettings,
    wanted: Vec<Listener>,
    open: Vec<OpenListener>,
}

/// A broker listener that is accepting connections, with the signals that stop it.
struct OpenListener {
    listener: Listener,
    /// `NAME://host:port`, with the port that was bound.
    address: Option<String>,
    accepting: JoinHandle<()>,
    stop_accepting: watch::Sender<bool>,
    close_connections: watch::Sender<bool>,
}

impl Network {
    /// Creates the manager of a node's listeners, with separate connection limits for broker and
    /// controller listeners. No listener is open yet.
    pub(crate) fn new(
        driver: Arc<Driver<FileStore>>,
        dispatcher: Dispatcher,
        broker_limits: Limits,
        controller_limits: Limits,
    ) -> Self {
        Self {
            wanted: driver.config().listeners.clone(),
            driver,
            dispatcher,
            broker_limits,
            controller_limits,
            settings: NetworkSettings::default(),
            open: Vec::new(),
        }
    }

    /// Starts accepting connections on the broker's listeners. `bound` holds the sockets already
    /// bound from the static configuration. If the dynamic configuration changes or removes a
    /// listener, its old socket is closed unused.
    pub(crate) async fn start(&mut self, bound: Vec<KafkaListener>) {
        self.refresh_settings().await;
        let config = Arc::clone(self.driver.config());
        let mut outdated = Vec::new();
        for socket in bound {
            let Some(listener) = config
                .listeners
                .iter()
                .find(|listener| listener.name == socket.name())
            else {
                continue;
            };

            if self.wanted.contains(listener) {
                self.serve(listener, socket);
            } else {
                outdated.push(listener.clone());
            }
        }
        self.rebind_listeners(outdated).await;
        self.open_missing().await;
    }

    /// Returns the address of each open listener, as `NAME://host:port`.
    pub(crate) fn addresses(&self) -> impl Iterator<Item = String> {
        self.open.iter().filter_map(|open| open.address.clone())
    }

    /// Keeps the broker's listeners and connection limits in step with its dynamic configuration.
    /// Once `stop` is true, closes the listeners and their connections.
    pub(crate) async fn follow(mut self, mut stop: watch::Receiver<bool>) {
        tokio::select! {
            () = self.apply_changes() => {}
            _ = stop.wait_for(|stop| *stop) => {}
        }
        close(self.open).await;
    }

    /// Loops forever, opening and closing listeners as the settings change and retrying those that
    /// failed to open.
    async fn apply_changes(&mut self) {
        let node_id = self.driver.config().node_id;
        loop {
            let has_changed = tokio::select! {
                () = self.driver.until(|published| published.image.network_settings(node_id) != self.settings) => true,
                () = tokio::time::sleep(RETRY), if !self.missing_listeners().is_empty() => false,
            };
            if has_changed {
                let never_opened = self.missing_listeners();
                self.refresh_settings().await;
                for listener in never_opened
                    .iter()
                    .filter(|old| self.wanted.iter().all(|new| new.name != old.name))
                {
                    self.driver.security.remove_listener(&listener.name);
                }

                let closing: Vec<_> = self
                    .open
                    .extract_if(.., |open| !self.wanted.contains(&open.listener))
                    .collect();
                let outdated = closing.iter().map(|open| open.listener.clone()).collect();
                close(closing).await;
                self.rebind_listeners(outdated).await;
            }
            self.open_missing().await;
        }
    }

    /// Picks up changes to the dynamic network settings in the cluster metadata. Connection limits
    /// apply at once. The wanted listeners are only recorded, not yet opened or closed.
    async fn refresh_settings(&mut self) {
        let at_start = self.driver.config();
        let limits_before = self.settings.limits(at_start);
        self.settings = self
            .driver
            .published()
            .image
            .network_settings(at_start.node_id);

        match self.settings.listeners(at_start) {
            Ok(listeners) => self.wanted = listeners,
            Err(error) => {
                warn_once(&format!(
                    "the listeners of kafka-configs are without effect: {error}"
                ));
                self.wanted = self.settings.fallback_listeners(at_start);
            }
        }

        let mut config = match self.settings.limits(at_start) {
            Ok(config) => config,
            Err(error) => {
                return warn_once(&format!(
                    "the connection limits of kafka-configs are without effect: {error}"
                ));
            }
        };
        let have_changed = limits_before.as_ref() != Ok(&config);
        config.listeners.clone_from(&self.wanted);
        self.broker_limits.reconfigure(&config).await;

        // A limit for a broker's clients must not break the quorum, through which it is raised
        // again.
        if !config.process_roles.broker {
            self.controller_limits.reconfigure(&config).await;
        }
        if have_changed {
            tracing::info!(target: "kafka.server", "the connection limits have changed");
        }
    }

    /// Reopens the `closed` listeners that are still configured, each at its new address. If that
    /// cannot be bound, the old address is used again, since the listener may be the only way to
    /// correct the setting.
    async fn rebind_listeners(&mut self, closed: Vec<Listener>) {
        for old in closed {
            tracing::info!(target: "kafka.server", "the listener {}://{}:{} is closed", old.name, old.host, old.port);
            let is_moved = |new: &&Listener| {
                new.name == old.name && new.security_protocol == old.security_protocol
            };
            let Some(new) = self.wanted.iter().find(is_moved).cloned() else {
                self.driver.security.remove_listener(&old.name);
                continue;
            };
            if !self.bind(&new).await {
                self.bind(&old).await;
            }
        }
    }

    /// Returns the configured listeners that are not open, apart from controller listeners.
    fn missing_listeners(&self) -> Vec<Listener> {
        let is_missing = |wanted: &&Listener| {
            !self.driver.config().is_controller_listener(&wanted.name)
                && self
                    .open
                    .iter()
                    .all(|open| open.listener.name != wanted.name)
        };
        self.wanted.iter().filter(is_missing).cloned().collect()
    }

    /// Opens the configured broker listeners that are not open yet, and warns of those that fail.
    async fn open_missing(&mut self) {
        for listener in self.missing_listeners() {
            match tokio::task::block_in_place(|| self.driver.security.add_listener(&listener)) {
                Ok(()) => {
                    _ = self.bind(&listener).await;
                }
                Err(sentence) => {
                    warn_once(&format!(
                        "the listener {} cannot be opened: {sentence}",
                        listener.name
                    ));
                }
            }
        }
    }

    /// Binds and serves a listener whose TLS and SASL settings are loaded. If binding fails, logs a
    /// warning and returns false.
    async fn bind(&mut self, listener: &Listener) -> bool {
        let Listener {
            name, host, port, ..
        } = listener;
        let socket = match KafkaListener::bind(listener, self.driver.config()).await {
            Ok(socket) => socket,
            Err(error) => {
                warn_once(&format!(
                    "the listener {name} cannot be opened at {host}:{port}: {error}"
                ));
                return false;
            }
        };

        if let Ok(address) = socket.address() {
            tracing::info!(target: "kafka.server", "the listener {name}://{address} is open");
            let security = &self.driver.security;
            let port = Port {
                name: name.clone(),
                address,
                has_tls: socket.has_tls(),
            };
            if let Some(sentence) =
                warning::of(&security.current_config(), &security.settings(), &[port])
            {
                warn_once(&sentence);
            }
        }
        self.serve(listener, socket);
        true
    }

    /// Spawns the task that accepts connections on `socket`, and records the listener as open.
    fn serve(&mut self, listener: &Listener, socket: KafkaListener) {
        let address = socket
            .address()
            .ok()
            .map(|address| format!("{}://{address}", listener.name));
        let stop_accepting = watch::Sender::new(false);
        let close_connections = watch::Sender::new(false);
        let stops = Stops {
            listener: stop_accepting.subscribe(),
            connections: close_connections.subscribe(),
        };
        let service = Arc::clone(&self.driver) as _;
        let accepting = tokio::spawn(socket.serve(
            service,
            self.broker_limits.clone(),
            self.dispatcher.clone(),
            stops,
        ));

        self.open.push(OpenListener {
            listener: listener.clone(),
            address,
            accepting,
            stop_accepting,
            close_connections,
        });
    }
}

/// Closes the listeners' ports, and then their connections. In the other order a client could
/// reconnect to this node, and would take a second to try another broker.
async fn close(mut listeners: Vec<OpenListener>) {
    for open in &mut listeners {
        open.stop_accepting.send_replace(true);
        _ = (&mut open.accepting).await;
    }
    for open in &listeners {
        open.close_connections.send_replace(true);
    }
    let deadline = tokio::time::Instant::now() + PARTING;
    for open in &listeners {
        _ = tokio::time::timeout_at(deadline, open.close_connections.closed()).await;
    }
}
