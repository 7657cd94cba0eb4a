//! The machines of a playground: brokers that are controllers, too, as Apache Kafka's own samples
//! for several nodes set them up.

use std::sync::Arc;

use ottla_base::time::Instant;
use ottla_log::MemoryStore;
use ottla_node::config::{BrokerConfig, Origin, Resolved, Setting, complaints, file_settings};
use ottla_node::quorum::format::initial_voter;
use ottla_node::quorum::{FirstVoters, FormatOptions};
use ottla_sim::{Disk as _, Program, World};

use super::files::Files;

/// The first broker's port. The others have the following ports.
const PORT: u16 = 9092;
/// The first controller's port.
const CONTROLLER_PORT: u16 = 19_092;
/// The directory of the brokers' configuration files.
pub const CONFIG: &str = "/opt/kafka/config";
/// The first node's ZooKeeper port, opened on demand.
const ZOOKEEPER_PORT: u16 = 2_181;
/// The most machines that fit in the picture.
const MACHINES_MAX: usize = 9;
/// How long a cluster may take until all its brokers serve, µs.
const START_MAX_US: u64 = 60_000_000;
/// The interval at which a starting cluster is checked.
const START_LOOK_US: u64 = 20_000;

/// Overrides of broker defaults: internal topics are small enough to draw, and groups do not wait
/// three seconds for more members. Segments roll within seconds, so a visitor soon sees retention
/// and compaction. The tasks of a dead Streams instance move after six seconds, not 45.
const SETTINGS: [(&str, &str); 16] = [
    ("ottla.shards", "1"),
    ("offsets.topic.num.partitions", "1"),
    ("transaction.state.log.num.partitions", "1"),
    ("share.coordinator.state.topic.num.partitions", "1"),
    ("group.initial.rebalance.delay.ms", "500"),
    ("log.roll.ms", "5000"),
    ("log.initial.task.delay.ms", "1000"),
    ("log.retention.check.interval.ms", "1000"),
    ("log.cleaner.backoff.ms", "1000"),
    ("log.segment.delete.delay.ms", "1000"),
    ("ottla.log.reserve.bytes", "0"),
    ("group.streams.initial.rebalance.delay.ms", "500"),
    ("group.streams.heartbeat.interval.ms", "1000"),
    ("group.streams.min.heartbeat.interval.ms", "1000"),
    ("group.streams.session.timeout.ms", "6000"),
    ("group.streams.min.session.timeout.ms", "6000"),
];

/// Sets up `brokers` machines, and waits until their brokers serve.
pub fn start<P: Program>(world: &mut World<MemoryStore, P>, brokers: u8) {
    let ids: Vec<i32> = (1..=i32::from(brokers.max(1))).collect();
    let cluster_id = world.rng().uuid().to_string();
    let voters: Vec<String> = ids
        .iter()
        .map(|id| format!("{id}@localhost:{}:{}", port(CONTROLLER_PORT, *id), world.rng().uuid()))
        .collect();
    for id in &ids {
        let config = broker_config(*id, &ids);
        let voters = voters.iter().filter_map(|voter| initial_voter(&config, voter)).collect();
        if let Err(reason) = add(world, config, &cluster_id, FirstVoters::Initial(voters)) {
            panic!("broker {id} of a playground does not start: {reason}");
        }
    }
    let until = world.now().monotonic.0 + START_MAX_US;
    while !all_brokers_unfenced(world) && world.now().monotonic.0 < until {
        let at = world.now().monotonic.0 + START_LOOK_US;
        world.run_until(Instant(at));
    }
    world.take_traces();
}

/// Adds a broker without the controller role to a running cluster.
pub fn join<P: Program>(world: &mut World<MemoryStore, P>) -> Result<(), String> {
    let is_controller = |config: &BrokerConfig| !config.advertised_controller_listeners.is_empty();
    let controllers: Vec<i32> =
        world.hosts().filter(|(_, host)| is_controller(&host.config)).map(|(id, _)| id).collect();
    let id = 1 + world.hosts().map(|(id, _)| id).max().unwrap_or(0);
    add_broker(world, broker_config(id, &controllers))
}

/// Adds a simulated host with this configuration and disk, without starting it. Fails if there are
/// `MACHINES_MAX` hosts already.
pub fn set_up<P: Program>(
    world: &mut World<MemoryStore, P>,
    config: BrokerConfig,
    disk: MemoryStore,
) -> Result<(), String> {
    if world.hosts().count() == MACHINES_MAX {
        return Err(format!("{MACHINES_MAX} brokers are enough"));
    }
    world.set_up_host(Arc::new(config), disk);
    Ok(())
}

/// Formats and starts a new broker on its own simulated host, with the running cluster's id.
fn add_broker<P: Program>(world: &mut World<MemoryStore, P>, config: BrokerConfig) -> Result<(), String> {
    let image = world.hosts().find_map(|(_, host)| Some(&host.last_node()?.published.image));
    let cluster_id = image.map(|image| image.cluster_id.to_string()).unwrap_or_default();
    add(world, config, &cluster_id, FirstVoters::Unknown)
}

/// Starts the broker with this configuration, adding a simulated host if its node id is new. Fails
/// if it is already running or one of its ports is in use.
pub fn start_by<P: Program>(world: &mut World<MemoryStore, P>, config: BrokerConfig) -> Result<(), String> {
    let id = config.node_id;
    let ports = |config: &BrokerConfig| {
        let all = config.advertised_listeners.iter().chain(&config.advertised_controller_listeners);
        all.map(|listener| listener.port).collect::<Vec<_>>()
    };
    let own = ports(&config);
    for (other, host) in world.hosts().filter(|(_, host)| host.node().is_some()) {
        if other == id {
            return Err(format!("broker {id} is running"));
        }
        if let Some(port) = ports(&host.config).into_iter().find(|port| own.contains(port)) {
            return Err(format!("port {port}: Address already in use by broker {other}"));
        }
    }
    match world.host_mut(id) {
        Some(host) => host.config = Arc::new(config),
        None => return add_broker(world, config),
    }
    world.start_host(id)
}

/// Parses a broker's properties file and applies the `--override`s. An error says where the faulty
/// setting was given.
pub fn read(
    path: &str,
    text: &str,
    overrides: impl IntoIterator<Item = (String, Setting)>,
) -> Result<Resolved, String> {
    let settings = file_settings(path, text)?.into_iter().chain(overrides);
    BrokerConfig::resolve(settings, false).map_err(|errors| complaints(&errors))
}

/// Reads a broker's configuration again from its file.
pub fn read_again(config: &BrokerConfig, files: &Files) -> Result<BrokerConfig, String> {
    let path = file(config);
    let Some(text) = files.read(path) else { return Ok(config.clone()) };
    let overrides = config.settings.fixed.iter().filter(|(_, setting)| setting.origin == Origin::Override);
    let overrides = overrides.map(|(name, setting)| (name.clone(), setting.clone()));
    Ok(read(path, text, overrides)?.config)
}

/// Returns the path of the properties file with which a broker was started; empty if there is none.
pub fn file(config: &BrokerConfig) -> &str {
    let mut origins = config.settings.fixed.values().map(|setting| &setting.origin);
    let name = origins.find_map(|origin| match origin {
        Origin::File { name, .. } => Some(name.as_str()),
        _ => None,
    });
    name.unwrap_or_default()
}

/// Reconstructs the text of a broker's properties file as it was when the broker started.
pub fn text(config: &BrokerConfig) -> String {
    let line = |(name, setting): (&String, &Setting)| match setting.origin {
        // `node.id` and `broker.id` come from the same line.
        Origin::File { line, .. } if name != "broker.id" => {
            Some((line, format!("{name}={}\n", setting.value)))
        }
        _ => None,
    };
    let mut lines: Vec<(u32, String)> = config.settings.fixed.iter().filter_map(line).collect();
    lines.sort_unstable();
    lines.into_iter().map(|(_, text)| text).collect()
}

/// Formats a disk for a new node, adds the node to the world and starts it.
fn add<P: Program>(
    world: &mut World<MemoryStore, P>,
    config: BrokerConfig,
    cluster_id: &str,
    voters: FirstVoters,
) -> Result<(), String> {
    let options =
        FormatOptions { cluster_id: Some(cluster_id.to_owned()), voters, ..FormatOptions::default() };
    let mut disk = MemoryStore::new();
    disk.format(world.rng(), &config, &options).map_err(|error| error.to_string())?;
    let id = config.node_id;
    set_up(world, config, disk)?;
    world.start_host(id)
}

/// Whether every broker sees all brokers as unfenced.
fn all_brokers_unfenced<P: Program>(world: &World<MemoryStore, P>) -> bool {
    let brokers = world.hosts().count();
    world.hosts().all(|(_, host)| {
        host.node().is_some_and(|node| {
            let unfenced = node.published.image.brokers().filter(|broker| !broker.fenced).count();
            unfenced == brokers && node.lifecycle.identity().is_let_in(&node.published.image)
        })
    })
}

/// Configures a broker, which is also a controller if `controllers` has its id.
fn broker_config(id: i32, controllers: &[i32]) -> BrokerConfig {
    let bootstrap: Vec<String> =
        controllers.iter().map(|id| format!("localhost:{}", port(CONTROLLER_PORT, *id))).collect();
    let mut listeners = format!("PLAINTEXT://localhost:{}", port(PORT, id));
    let is_controller = controllers.contains(&id);
    if is_controller {
        listeners.push_str(&format!(",CONTROLLER://localhost:{}", port(CONTROLLER_PORT, id)));
    }
    let replicas = controllers.len().min(3).to_string();
    let in_sync = controllers.len().min(2).to_string();
    let own = [
        ("node.id", id.to_string()),
        ("process.roles", if is_controller { "broker,controller" } else { "broker" }.to_owned()),
        ("listeners", listeners),
        ("controller.listener.names", "CONTROLLER".to_owned()),
        ("listener.security.protocol.map", "CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT".to_owned()),
        ("controller.quorum.bootstrap.servers", bootstrap.join(",")),
        ("transaction.state.log.replication.factor", replicas.clone()),
        ("transaction.state.log.min.isr", in_sync.clone()),
        ("share.coordinator.state.topic.replication.factor", replicas.clone()),
        ("share.coordinator.state.topic.min.isr", in_sync),
        ("offsets.topic.replication.factor", replicas),
        ("ottla.zookeeper.listeners", format!("127.0.0.1:{}", zookeeper_port(id))),
    ];
    let settings = own.into_iter().chain(SETTINGS.map(|(name, value)| (name, value.to_owned())));
    let text: String = settings.map(|(name, value)| format!("{name}={value}\n")).collect();
    match read(&format!("{CONFIG}/server-{id}.properties"), &text, []) {
        Ok(resolved) => resolved.config,
        Err(reason) => panic!("{reason}"),
    }
}

/// Returns the port on which the simulated node `id` serves ZooKeeper clients.
pub fn zookeeper_port(id: i32) -> u16 {
    port(ZOOKEEPER_PORT, id)
}

/// Returns the port of node `id`. Ports are numbered consecutively, starting from `first` for
/// node 1.
fn port(first: u16, id: i32) -> u16 {
    first.saturating_add(u16::try_from(id - 1).unwrap_or(0))
}
