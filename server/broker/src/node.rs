//! A node's life: bind, open, serve, stop.

mod console;
pub mod format;
pub mod joining;
pub mod membership;
mod network;
pub mod recovery;
mod summary;
pub mod znodes;

use std::any::Any;
use std::net::IpAddr;
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use ottla_node::config::{BrokerConfig, is_loopback, is_wildcard};
use ottla_node::quorum::bootstrap_servers;
use ottla_process::tasks::spawn;
use tokio::net::TcpListener;
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::sync::watch;

use self::network::Network;
use crate::driver::dispatcher::Dispatcher;
use crate::driver::{Clock, Driver, Surroundings, disks, metrics};
use crate::http::parts::Parts;
use crate::http::visitors::Visitors;
use crate::http::{self, Web};
use crate::listeners::kafka::{KafkaListener, Limits, Stops};
use crate::listeners::zookeeper;
use crate::memory::Memory;
use crate::security::warning::{self, Port, Reach};
use crate::store::FileStore;
use crate::store::lock::{self, DirectoryLocks};
use crate::{logging, system};
use ottla_link::compressors::compressors;

/// How long clients may take to see that a stopping node has closed their connections.
const PARTING: Duration = Duration::from_secs(1);
/// The time limit of each step of a shutdown: moving leaderships, and flushing.
const STOP_MAX: Duration = Duration::from_secs(60);
/// The worker threads that remain when every shard, the controller and the log directories wait for
/// a disk.
const SPARE_WORKERS: usize = 2;

/// The callback that runs once clients can connect. It is not generic, so that a node's tasks are
/// compiled in this crate: `cargo xtask dist --pgo` trains them in another program than `ottla`.
type StartCallback<'a> = Box<dyn FnOnce(&BrokerConfig, &Parts) -> Box<dyn Any> + 'a>;

/// Runs a node until it is told to stop. The error is a message for the user.
pub fn run(config: BrokerConfig, started: Instant) -> Result<(), String> {
    run_with(config, started, Box::new(|_, _| Box::new(())))
}

/// Runs a node until it is told to stop. Once clients can connect, calls `start` to launch
/// companion services, passing the bound ports and the web console's table of services. The result
/// of `start` is dropped before the node stops, so that its Kafka clients can exit cleanly.
pub fn run_with(
    mut config: BrokerConfig,
    started: Instant,
    start: StartCallback<'_>,
) -> Result<(), String> {
    system::keep_few_heaps();
    logging::end_on_panic();
    metrics::begin();
    ottla_service::process::raise_descriptor_limit();
    let cores = std::thread::available_parallelism().map_or(1, usize::from);
    let shards = ottla_node::broker::shard_count_on(cores, &config);
    config.ottla_shards = shards.into();

    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads((usize::from(shards) + 2).max(cores) + SPARE_WORKERS)
        .thread_name("ottla")
        .enable_all()
        .build()
        .map_err(|error| format!("no threads: {error}"))?;
    runtime.spawn(async { ottla_process::panics::failpoint("process", "node") });

    let lived = runtime.block_on(run_node(config, started, start));
    // The remaining tasks only wait for clients that are gone.
    runtime.shutdown_background();
    lived
}

/// Binds the listeners, opens the node, serves until a signal or its removal, and shuts down.
async fn run_node(
    mut config: BrokerConfig,
    started: Instant,
    start: StartCallback<'_>,
) -> Result<(), String> {
    let of_console = console::Settings::read(&config)?;
    config.software_version = Some(crate::version());
    localize(&mut config);
    let given_up = recovery::files::apply_markers(&mut config)?;
    let _locks = DirectoryLocks::for_start(&config)?;

    let mut kafka = Vec::new();
    for listener in &config.listeners {
        let bound = KafkaListener::bind(listener, &config).await;
        kafka.push(bound.map_err(|error| {
            format!(
                "listeners: {}://{}:{}: {error}",
                listener.name, listener.host, listener.port
            )
        })?);
    }

    let http = bind_http(&config).await?;
    let zookeeper = zookeeper::bind(&mut config).await?;
    complete_advertised_listeners(&mut config, &kafka);
    let implied = membership::advertise_implied_listener(&mut config);
    let ports = ports(&kafka, &zookeeper, &http);
    let implied_port = Arc::new(OnceLock::new());

    let config = Arc::new(config);
    let runtime = tokio::runtime::Handle::current();
    let dispatcher =
        Dispatcher::start(runtime.clone()).map_err(|error| format!("no threads: {error}"))?;
    let driver = {
        let config = Arc::clone(&config);
        let dispatcher = dispatcher.clone();
        // Opening reads the metadata log, and a file of each partition.
        let opened = tokio::task::spawn_blocking(move || open(config, dispatcher, runtime));
        opened.await.map_err(|error| error.to_string())??
    };

    let security = Arc::clone(&driver.security);
    if let Some(sentence) = warning::of(&config, &security.settings(), &ports) {
        tracing::warn!(target: "kafka.server", "{sentence}");
    }

    let (close, closed) = watch::channel(false);
    let (part, parted) = watch::channel(false);
    let limits = Limits::new(&config).await;
    let mut addresses = Vec::new();

    // Controllers speak to each other before the broker has a place in the cluster.
    let (controllers, mut brokers): (Vec<_>, Vec<_>) = kafka
        .into_iter()
        .partition(|listener| config.is_controller_listener(listener.name()));
    let (_never, forever) = watch::channel(false);
    let mut serve = |listener: KafkaListener,
                     limits: &Limits,
                     [closed, parted]: [&watch::Receiver<bool>; 2]| {
        addresses.extend(
            listener
                .address()
                .map(|address| format!("{}://{address}", listener.name())),
        );
        let service = Arc::clone(&driver) as _;
        let stops = Stops {
            listener: closed.clone(),
            connections: parted.clone(),
        };
        spawn(listener.serve(service, limits.clone(), dispatcher.clone(), stops))
    };

    let mut signals = ShutdownSignals::listen()?;
    // Controller listeners stay open to the end: other nodes need this one while it hands over.
    let of_controllers = limits.apart(&config);
    let mut network = Network::new(
        Arc::clone(&driver),
        dispatcher.clone(),
        limits.clone(),
        of_controllers.clone(),
    );
    for listener in controllers {
        serve(listener, &of_controllers, [&forever, &forever]);
    }

    if let Some(listener) = implied {
        let driver = Arc::clone(&driver);
        let dispatcher = dispatcher.clone();
        let stops = Stops {
            listener: forever.clone(),
            connections: forever,
        };
        let port = Arc::clone(&implied_port);
        spawn(async move {
            let bound = membership::bind_when_joined(&driver, &listener).await;
            if let Ok(address) = bound.address() {
                let (reach, _) = port.get_or_init(|| (Reach::new(address, false), address.port()));
                tracing::info!(target: "kafka.server", "the controller listens at {address}, for {reach}");
            }
            bound.serve(driver, of_controllers, dispatcher, stops).await;
        });
    }

    if config.process_roles.broker {
        tokio::select! {
            () = driver.let_in() => {}
            () = joining::tell_of_waiting(&config) => {}
            () = joining::tell_status_of_waiting(&driver, &mut brokers) => {}
            () = http::serve_probes(&http, limits.of_the_page(&config), &security) => {}
            signal = signals.next_or_removal(&driver) => {
                tracing::info!(target: "kafka.server", signal, "stopping before the cluster has let the broker in");
                exit_on_next_signal(signals);
                return stop(&driver, &dispatcher).await;
            }
        }
    }

    if let Some(path) = given_up {
        // Each shard responds after it has handled the metadata.
        _ = metrics::Metered::measure(&*driver).await;
        _ = std::fs::remove_file(path);
    }

    // Clients get the cluster's settings for this broker, not those of its file.
    tokio::task::block_in_place(|| security.reload());
    joining::say_what_is_not_heeded(&config, &driver.published().image);
    joining::warn_of_unlisted_controllers(&config, &driver.published().image);
    network.start(brokers).await;
    let of_zookeeper = limits.of_zookeeper(&config);
    let zookeepers: Arc<[IpAddr]> = zookeeper
        .iter()
        .filter(|listener| !listener.has_tls())
        .filter_map(|listener| Some(listener.address().ok()?.ip()))
        .collect();
    let zookeeper: Vec<_> = zookeeper
        .into_iter()
        .map(|listener| serve(listener, &of_zookeeper, [&closed, &parted]))
        .collect();

    drop(parted);
    addresses.extend(network.addresses());
    let network = spawn(network.follow(closed.clone()));
    let page = |(listener, has_tls): &(TcpListener, bool)| {
        Some(format!(
            "http{}://{}/",
            if *has_tls { "s" } else { "" },
            listener.local_addr().ok()?
        ))
    };
    let pages: Vec<String> = http.iter().filter_map(page).collect();
    let of_the_page = limits.of_the_page(&config);
    let console = of_console.open(&config, &driver);
    let clients = start(&config, &console.parts);

    for (listener, has_tls) in http {
        let listener =
            Visitors::new(listener, of_the_page.clone()).secured(Arc::clone(&security), has_tls);
        let mut closed = closed.clone();
        let console = Some(Arc::clone(&console));
        let web = web_state(
            &config,
            Arc::clone(&driver),
            dispatcher.clone(),
            limits.memory(),
            &zookeepers,
        );
        spawn(async move {
            let stopping = async move {
                let _ = closed.wait_for(|closed| *closed).await;
            };
            if let Err(error) = http::serve_with(listener, web, console, stopping).await {
                tracing::error!(target: "kafka.server", %error, "the page is not served any more");
            }
        });
    }

    let announcement = async {
        console.parts.starting.closed().await;
        let mut ports = warning::reaches(&config, &security.settings(), &ports);
        ports.extend(implied_port.get());
        summary::print(&config, &addresses, &pages, &console.parts, &ports, started);
        std::future::pending().await
    };
    let signal = tokio::select! {
        biased;
        never = announcement => never,
        signal = signals.next_or_removal(&driver) => signal,
    };
    tracing::info!(target: "kafka.server", signal, "stopping");
    exit_on_next_signal(signals);
    console.lag.stop();
    tokio::task::block_in_place(|| drop(clients));

    if tokio::time::timeout(STOP_MAX, driver.leave())
        .await
        .is_err()
    {
        tracing::warn!(target: "kafka.server", "stopping while it still leads partitions");
    }

    // A client that comes back to a listener that still accepts would take a second to look
    // elsewhere.
    close.send_replace(true);
    for listener in zookeeper {
        _ = listener.await;
    }
    part.send_replace(true);

    let _ = tokio::time::timeout(PARTING, part.closed()).await;
    _ = network.await;
    stop(&driver, &dispatcher).await
}

/// Makes the next signal exit the process at once, without a clean shutdown.
fn exit_on_next_signal(mut signals: ShutdownSignals) {
    spawn(async move {
        let signal = signals.next().await;
        tracing::warn!(target: "kafka.server", signal, "stopping at once: the next start will recover");
        std::process::exit(1);
    });
}

/// Flushes everything to disk, and marks the shutdown as clean.
async fn stop(driver: &Driver<FileStore>, dispatcher: &Dispatcher) -> Result<(), String> {
    if tokio::time::timeout(STOP_MAX, driver.stop()).await.is_err() {
        return Err(format!(
            "the stop was not clean after {} s: the next start will recover",
            STOP_MAX.as_secs()
        ));
    }
    dispatcher.end();
    tracing::info!(target: "kafka.server", "stopped");
    Ok(())
}

/// Opens the node on its disks, and starts the driver that runs its state machines.
fn open(
    config: Arc<BrokerConfig>,
    dispatcher: Dispatcher,
    runtime: tokio::runtime::Handle,
) -> Result<Arc<Driver<FileStore>>, String> {
    joining::prepare(&config)?;
    let seed = seed()?;
    let halt = move |reason: &str| {
        tracing::error!(target: "kafka.server", seed, "the node cannot go on: {reason}");
        std::process::exit(logging::EXIT_BROKEN);
    };
    let store = FileStore::on_disks(&disks::paths(&config));
    let compressors = compressors();
    let halt = Box::new(halt);
    Driver::open(
        config,
        Surroundings {
            store,
            compressors,
            clock: Clock::start(),
            dispatcher,
            runtime,
            halt,
            seed,
        },
    )
}

/// Returns a random seed from the operating system.
pub fn seed() -> Result<u64, String> {
    ottla_process::seed().map_err(|error| format!("no randomness: {error}"))
}

/// Fills in the advertised listeners after binding: port 0 becomes the port actually bound, and a
/// broker listener's empty host becomes this machine's name.
fn complete_advertised_listeners(config: &mut BrokerConfig, bound: &[KafkaListener]) {
    for advertised in config
        .advertised_listeners
        .iter_mut()
        .chain(&mut config.advertised_controller_listeners)
    {
        let address = bound
            .iter()
            .find(|listener| listener.name() == advertised.name)
            .map(KafkaListener::address);
        if let (0, Some(Ok(address))) = (advertised.port, address) {
            advertised.port = address.port();
        }
    }

    for advertised in config
        .advertised_listeners
        .iter_mut()
        .filter(|advertised| advertised.host.is_empty())
    {
        advertised.host = machine_name();
    }
}

/// Adapts the configuration to this machine before the node starts or formats its storage. A
/// `metadata.log.dir` that leads to one of `log.dirs` is replaced by that entry. Advertised
/// controller listeners without a host get this machine's.
pub fn localize(config: &mut BrokerConfig) {
    lock::unify_metadata_dir(config);
    let has_no_name = config
        .advertised_controller_listeners
        .iter()
        .any(|listener| is_wildcard(&listener.host));
    if has_no_name && let Some(host) = advertised_controller_host(config) {
        let listeners = config.advertised_controller_listeners.iter_mut();
        listeners
            .filter(|listener| is_wildcard(&listener.host))
            .for_each(|listener| listener.host.clone_from(&host));
    }
}

/// Returns the host to advertise to other controllers. Prefers this machine's entry in
/// `controller.quorum.bootstrap.servers`, and falls back to the machine's name, as Kafka does.
/// Returns `None` if all controllers are on loopback, or `controller.quorum.voters` fixes their
/// addresses.
fn advertised_controller_host(config: &BrokerConfig) -> Option<String> {
    let mut servers = bootstrap_servers(config);
    servers.retain(|(host, _)| !is_loopback(host));
    let voters = config
        .settings
        .text("controller.quorum.voters")
        .unwrap_or_default();
    if servers.is_empty() || !voters.is_empty() {
        return None;
    }

    // Only an address of this machine can be bound.
    let own = servers
        .iter()
        .find(|(host, _)| std::net::UdpSocket::bind((&**host, 0)).is_ok());
    Some(own.map_or_else(machine_name, |(host, _)| host.to_string()))
}

/// Returns this machine's host name.
fn machine_name() -> String {
    rustix::system::uname()
        .nodename()
        .to_string_lossy()
        .into_owned()
}

/// Binds the HTTP and HTTPS listeners, and returns each with whether it has TLS. If the default
/// port of `ottla.http.listeners` is taken, the broker runs without it.
async fn bind_http(config: &BrokerConfig) -> Result<Vec<(TcpListener, bool)>, String> {
    let is_default = config.settings.text("ottla.http.listeners").is_none();
    let mut bound = Vec::new();
    for address in &config.ottla_http_listeners {
        match TcpListener::bind(address).await {
            Ok(listener) => bound.push((listener, false)),
            Err(error) if is_default => {
                // This is usual for a second node on one machine.
                tracing::info!(target: "kafka.server", "this node serves no console and no metrics, since {address} is not free ({error}). Set ottla.http.listeners to serve them elsewhere");
            }
            Err(error) => return Err(format!("ottla.http.listeners={address}: {error}")),
        }
    }

    for address in &config.ottla_https_listeners {
        let listener = TcpListener::bind(address).await;
        bound.push((
            listener.map_err(|error| format!("ottla.https.listeners={address}: {error}"))?,
            true,
        ));
    }
    Ok(bound)
}

/// Lists all bound ports. Each `http` listener comes with whether it has TLS.
fn ports(
    kafka: &[KafkaListener],
    zookeeper: &[KafkaListener],
    http: &[(TcpListener, bool)],
) -> Vec<Port> {
    let kafka = kafka
        .iter()
        .map(|listener| (listener.name(), listener.address(), listener.has_tls()));
    let zookeeper = zookeeper.iter().map(|listener| {
        (
            zookeeper::key(listener.has_tls()),
            listener.address(),
            listener.has_tls(),
        )
    });
    let http = http.iter().map(|(listener, has_tls)| {
        (
            if *has_tls {
                "ottla.https.listeners"
            } else {
                "ottla.http.listeners"
            },
            listener.local_addr(),
            *has_tls,
        )
    });

    let all = kafka.chain(zookeeper).chain(http);
    all.filter_map(|(name, address, has_tls)| {
        Some(Port {
            name: name.to_owned(),
            address: address.ok()?,
            has_tls,
        })
    })
    .collect()
}

/// Builds the state of the node's HTTP server, including the host names that it accepts.
fn web_state(
    config: &BrokerConfig,
    driver: Arc<Driver<FileStore>>,
    dispatcher: Dispatcher,
    memory: &Arc<Memory>,
    zookeeper: &Arc<[IpAddr]>,
) -> Web {
    let hosts = config
        .ottla_http_listeners
        .iter()
        .chain(&config.ottla_https_listeners)
        .filter_map(|address| address.rsplit_once(':'));
    let hosts = hosts.map(|(host, _)| host);

    // A certificate names the hosts that clients are told, so the page is asked for by those.
    let advertised = config
        .advertised_listeners
        .iter()
        .map(|listener| listener.host.as_str());
    let named = config
        .settings
        .text("ottla.http.host.names")
        .unwrap_or_default()
        .split(',')
        .map(str::trim);
    let hosts = hosts
        .chain(advertised)
        .chain(named.filter(|name| !name.is_empty()))
        .map(str::to_ascii_lowercase);

    let machine = machine_name().to_ascii_lowercase();
    let listener = driver.security.client_listener();
    Web {
        service: Arc::clone(&driver) as _,
        watched: Arc::clone(&driver) as _,
        metered: driver,
        node_id: config.node_id,
        listener: listener.into(),
        zookeeper: Arc::clone(zookeeper),
        request_bytes_max: usize::try_from(config.socket_request_max_bytes).unwrap_or(usize::MAX),
        own_names: hosts.chain([machine]).collect(),
        dispatcher,
        memory: Arc::clone(memory),
    }
}

/// The listeners for SIGTERM and SIGINT, which shut the server down.
struct ShutdownSignals {
    terminate: Signal,
    interrupt: Signal,
}

impl ShutdownSignals {
    /// Starts listening for SIGTERM and SIGINT.
    fn listen() -> Result<ShutdownSignals, String> {
        let listen = |kind| signal(kind).map_err(|error| format!("no signals: {error}"));
        Ok(ShutdownSignals {
            terminate: listen(SignalKind::terminate())?,
            interrupt: listen(SignalKind::interrupt())?,
        })
    }

    /// Waits for a stop signal or the node's removal from the cluster, and returns the reason.
    async fn next_or_removal(&mut self, driver: &Driver<FileStore>) -> &'static str {
        tokio::select! {
            signal = self.next() => signal,
            removal = membership::wait_for_removal(driver) => removal,
        }
    }

    /// Waits for SIGTERM or SIGINT and returns its name.
    async fn next(&mut self) -> &'static str {
        tokio::select! {
            _ = self.terminate.recv() => "SIGTERM",
            _ = self.interrupt.recv() => "SIGINT",
        }
    }
}
