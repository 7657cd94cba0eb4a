//! The machines of a playground: its brokers, and the controller that they register with.

mod server_properties;

use std::sync::Arc;

use ottla_base::time::Instant;
use ottla_log::{LogStore as _, MemoryStore};
use ottla_node::config::{BrokerConfig, Origin, Resolved, Setting, complaints, file_settings};
use ottla_node::quorum::format::initial_voter;
use ottla_node::quorum::{FirstVoters, FormatOptions};
use ottla_sim::{Disk as _, Host, Program, World};
use serde::{Deserialize, Serialize};

use super::files::Files;

/// The node id of a controller that is no broker.
pub(crate) const CONTROLLER: i32 = 100;
/// The first broker's port. The others have the following ports.
const PORT: u16 = 9092;
/// The first controller's port.
const CONTROLLER_PORT: u16 = 19_092;
/// The directory of the brokers' configuration files.
pub(crate) const CONFIG: &str = "/opt/kafka/config";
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

/// The nodes that a playground begins with. A recording names its layout, unless that is
/// `Combined(3)`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum NodeLayout {
    /// So many brokers, each of which is a controller too. Most of them must run.
    Combined(u8),
    /// So many brokers beside one controller, as tutorials have them beside one ZooKeeper.
    Separate(u8),
}

/// Sets up the machines, and waits until their brokers serve.
pub(crate) fn start<P: Program>(world: &mut World<MemoryStore, P>, layout: NodeLayout) {
    match layout {
        NodeLayout::Combined(brokers) => add_combined_nodes(world, brokers),
        NodeLayout::Separate(brokers) => {
            add_separate_nodes(world, brokers.clamp(1, crate::BROKERS));
        }
    }

    let until = world.now().monotonic.0 + START_MAX_US;
    while !all_brokers_unfenced(world) && world.now().monotonic.0 < until {
        let at = world.now().monotonic.0 + START_LOOK_US;
        world.run_until(Instant(at));
    }
    world.take_traces();
}

/// Iterates over the machines that have a broker.
pub(crate) fn brokers<P: Program>(
    world: &World<MemoryStore, P>,
) -> impl Iterator<Item = (i32, &Host<MemoryStore>)> {
    world.hosts().filter(|(_, host)| is_broker(&host.config))
}

/// Returns the machine of the controller that is no broker, if the layout has one.
pub(crate) fn separate_controller<P: Program>(
    world: &World<MemoryStore, P>,
) -> Option<&Host<MemoryStore>> {
    world
        .hosts()
        .map(|(_, host)| host)
        .find(|host| !is_broker(&host.config))
}

fn is_broker(config: &BrokerConfig) -> bool {
    config.node_id != CONTROLLER || !config.advertised_listeners.is_empty()
}

fn is_controller(config: &BrokerConfig) -> bool {
    !config.advertised_controller_listeners.is_empty()
}

fn add_separate_nodes<P: Program>(world: &mut World<MemoryStore, P>, brokers: u8) {
    let cluster_id = world.rng().uuid().to_string();
    let mut added = add(
        world,
        controller_config(Vec::new()),
        &cluster_id,
        FirstVoters::Standalone,
    );
    for id in 1..=i32::from(brokers) {
        added = added.and_then(|()| {
            let config = server_properties::sample_config(id, brokers.into())?;
            add(world, config, &cluster_id, FirstVoters::Unknown)
        });
    }

    if let Err(reason) = added {
        panic!("a node of a playground does not start: {reason}");
    }
}

fn add_combined_nodes<P: Program>(world: &mut World<MemoryStore, P>, brokers: u8) {
    let ids: Vec<i32> = (1..=i32::from(brokers.max(1))).collect();
    let cluster_id = world.rng().uuid().to_string();
    let voters = draw_voters(world, &ids);

    for id in &ids {
        let config = broker_config(*id, &ids);
        let voters = initial_voters(&config, &voters);
        if let Err(reason) = add(world, config, &cluster_id, voters) {
            panic!("broker {id} of a playground does not start: {reason}");
        }
    }
}

/// Gives each of the combined nodes a directory id, in the form of `--initial-controllers`.
fn draw_voters<P: Program>(world: &mut World<MemoryStore, P>, ids: &[i32]) -> Vec<String> {
    let voter = |id: &i32| {
        let directory = world.rng().uuid();
        format!("{id}@localhost:{}:{directory}", port(CONTROLLER_PORT, *id))
    };
    ids.iter().map(voter).collect()
}

fn initial_voters(config: &BrokerConfig, voters: &[String]) -> FirstVoters {
    let voters = voters
        .iter()
        .filter_map(|voter| initial_voter(config, voter));
    FirstVoters::Initial(voters.collect())
}

/// Formats the disks of all nodes for a new cluster, and starts its separate controller if it has
/// one. The brokers stay down.
pub(crate) fn format_anew<P: Program>(world: &mut World<MemoryStore, P>) -> Result<(), String> {
    let cluster_id = world.rng().uuid().to_string();
    let configs: Vec<_> = world.hosts().map(|(_, host)| host.config.clone()).collect();
    let combined = configs
        .iter()
        .filter(|config| is_broker(config) && is_controller(config));
    let combined = Vec::from_iter(combined.map(|config| config.node_id));
    let voters = draw_voters(world, &combined);

    for config in configs {
        let voters = if combined.contains(&config.node_id) {
            initial_voters(&config, &voters)
        } else if is_broker(&config) {
            FirstVoters::Unknown
        } else {
            FirstVoters::Standalone
        };
        let disk = formatted_disk(world, &config, &cluster_id, voters)?;
        world.resume_host(config.node_id);
        world.power_loss(config.node_id);
        if let Some(host) = world.host_mut(config.node_id) {
            host.store = disk;
        }
    }

    if separate_controller(world).is_some() {
        world.start_host(CONTROLLER)?;
    }
    Ok(())
}

/// Adds a broker without the controller role to a running cluster.
pub(crate) fn join<P: Program>(world: &mut World<MemoryStore, P>) -> Result<(), String> {
    let id = 1 + brokers(world).map(|(id, _)| id).max().unwrap_or(0);
    if separate_controller(world).is_some() {
        return add_broker(
            world,
            server_properties::sample_config(id, brokers(world).count())?,
        );
    }

    let controllers: Vec<i32> = world
        .hosts()
        .filter(|(_, host)| is_controller(&host.config))
        .map(|(id, _)| id)
        .collect();
    add_broker(world, broker_config(id, &controllers))
}

/// Adds a simulated host with this configuration and disk, without starting it. Fails if there are
/// `MACHINES_MAX` hosts already.
pub(crate) fn set_up<P: Program>(
    world: &mut World<MemoryStore, P>,
    config: BrokerConfig,
    disk: MemoryStore,
) -> Result<(), String> {
    if world.hosts().any(|(id, _)| id == config.node_id) {
        return Err(format!("the node id {} is taken", config.node_id));
    }
    if brokers(world).count() == MACHINES_MAX {
        return Err(format!("{MACHINES_MAX} brokers are enough"));
    }
    world.set_up_host(Arc::new(config), disk);
    Ok(())
}

/// Formats and starts a new broker on its own simulated host, with the running cluster's id.
fn add_broker<P: Program>(
    world: &mut World<MemoryStore, P>,
    config: BrokerConfig,
) -> Result<(), String> {
    let cluster_id = cluster_id(world);
    add(world, config, &cluster_id, FirstVoters::Unknown)
}

fn cluster_id<P: Program>(world: &World<MemoryStore, P>) -> String {
    let mut hosts = separate_controller(world)
        .into_iter()
        .chain(world.hosts().map(|(_, host)| host));
    let image = hosts.find_map(|host| Some(&host.last_node()?.published.image));
    image
        .map(|image| image.cluster_id.to_string())
        .unwrap_or_default()
}

/// Starts the broker with this configuration, adding a simulated host if its node id is new. Fails
/// if it is already running or one of its ports is in use.
pub(crate) fn start_by<P: Program>(
    world: &mut World<MemoryStore, P>,
    config: BrokerConfig,
) -> Result<(), String> {
    let id = config.node_id;
    let own = ports(&config);
    for (other, host) in world.hosts().filter(|(_, host)| host.node().is_some()) {
        if other == id {
            return Err(format!("broker {id} is running"));
        }
        if let Some(port) = ports(&host.config)
            .into_iter()
            .find(|port| own.contains(port))
        {
            return Err(format!(
                "port {port}: Address already in use by broker {other}"
            ));
        }
    }

    if separate_controller(world).is_some() {
        move_data(world, &config)?;
        share_topic_defaults(world, &config)?;
    }
    match world.host_mut(id) {
        Some(host) => host.config = Arc::new(config),
        None => return add_broker(world, config),
    }
    world.start_host(id)
}

/// Restarts the separate controller if the first broker has other defaults for new topics. The
/// controller applies them, and a tutorial's `server.properties` is meant to configure both.
fn share_topic_defaults<P: Program>(
    world: &mut World<MemoryStore, P>,
    broker: &BrokerConfig,
) -> Result<(), String> {
    let defaults = |node: &BrokerConfig| (node.num_partitions, node.default_replication_factor);
    if let Some(controller) = world.host_mut(CONTROLLER)
        && broker.node_id == 1
        && defaults(broker) != defaults(&controller.config)
    {
        let (partitions, replicas) = defaults(broker);
        controller.config = Arc::new(controller_config(vec![
            ("num.partitions", partitions.to_string()),
            ("default.replication.factor", replicas.to_string()),
        ]));
        world.crash_host(CONTROLLER);
        world.start_host(CONTROLLER)?;
    }
    Ok(())
}

/// Returns the ports that a node tells its clients and the other nodes.
pub(crate) fn ports(config: &BrokerConfig) -> Vec<u16> {
    let all = config
        .advertised_listeners
        .iter()
        .chain(&config.advertised_controller_listeners);
    all.map(|listener| listener.port).collect()
}

/// Moves a stopped broker's data to the `log.dirs` of its new configuration. Tutorials set that
/// key before the first start, which the tab's brokers have behind them.
fn move_data<P: Program>(
    world: &mut World<MemoryStore, P>,
    config: &BrokerConfig,
) -> Result<(), String> {
    let mut rng = world.rng().fork();
    let cluster_id = Some(cluster_id(world));
    let Some(host) = world.host_mut(config.node_id) else {
        return Ok(());
    };
    if host.config.log_dirs == config.log_dirs {
        return Ok(());
    }

    let left = host
        .config
        .log_dirs
        .iter()
        .filter(|directory| !config.log_dirs.contains(directory));
    let new = config
        .log_dirs
        .iter()
        .filter(|directory| !host.config.log_dirs.contains(directory));
    let mut disk = host.store.clone();

    for (from, to) in left.zip(new) {
        // The new directory may lie inside the old one.
        let aside = "/moving";
        let parent = to.rsplit_once('/').map_or("", |(parent, _)| parent);
        let moved = disk.rename(from, aside).and_then(|()| match parent {
            "" => disk.rename(aside, to),
            _ => disk
                .create_dir(parent)
                .and_then(|()| disk.rename(aside, to)),
        });
        moved.map_err(|error| format!("log.dirs: {to}: {error}"))?;
    }

    let voters = FirstVoters::Unknown;
    let options = FormatOptions {
        cluster_id,
        voters,
        ignore_formatted: true,
        ..FormatOptions::default()
    };
    disk.format(&mut rng, config, &options)
        .map_err(|error| error.to_string())?;
    host.store = disk;
    Ok(())
}

/// Parses a broker's properties file and applies the `--override`s. An error says where the faulty
/// setting was given.
pub(crate) fn read<P: Program>(
    world: &World<MemoryStore, P>,
    path: &str,
    text: &str,
    overrides: impl IntoIterator<Item = (String, Setting)>,
) -> Result<Resolved, String> {
    let mut settings = file_settings(path, text)?;
    settings.extend(overrides);
    if separate_controller(world).is_some() {
        settings = server_properties::complete(settings, brokers(world).count());
    }
    resolve(settings)
}

fn resolve(settings: Vec<(String, Setting)>) -> Result<Resolved, String> {
    // The playground teaches Apache Kafka, and so has its defaults.
    let of_kafka = [
        ("ottla.log.sync", "none"),
        ("ottla.log.cleaner.idle.enable", "false"),
        ("default.replication.factor", "1"),
        ("min.insync.replicas", "1"),
    ];
    let defaults = of_kafka.map(|(key, value)| server_properties::of_tab(key, value));
    BrokerConfig::resolve(defaults.into_iter().chain(settings), false)
        .map_err(|errors| complaints(&errors))
}

/// Reads a broker's configuration again from its file.
pub(crate) fn read_again<P: Program>(
    world: &World<MemoryStore, P>,
    config: &BrokerConfig,
    files: &Files,
) -> Result<BrokerConfig, String> {
    let path = file(config);
    let Some(text) = files.read(path) else {
        return Ok(config.clone());
    };
    let overrides = config
        .settings
        .fixed
        .iter()
        .filter(|(_, setting)| setting.origin == Origin::Override);
    let mut overrides: Vec<_> = overrides
        .map(|(name, setting)| (name.clone(), setting.clone()))
        .collect();
    if separate_controller(world).is_none() {
        return Ok(read(world, path, text, overrides)?.config);
    }

    // Tutorials count their brokers and ports from 0 and 9092, and the tab from 1 and 9092. So the
    // edited file of a container may name the id or the port of its neighbour.
    overrides.push(server_properties::of_tab(
        "node.id",
        &config.node_id.to_string(),
    ));
    let edited = read(world, path, text, overrides.clone())?.config;
    let mut others = brokers(world).filter(|(id, _)| *id != config.node_id);
    let is_taken = others.any(|(_, host)| {
        ports(&host.config)
            .iter()
            .any(|port| ports(&edited).contains(port))
    });
    if !is_taken {
        return Ok(edited);
    }

    let listener = format!("PLAINTEXT://localhost:{}", port(PORT, config.node_id));
    overrides.extend(
        ["listeners", "advertised.listeners"].map(|key| server_properties::of_tab(key, &listener)),
    );
    Ok(read(world, path, text, overrides)?.config)
}

/// Returns the path of the properties file with which a broker was started; empty if there is none.
pub(crate) fn file(config: &BrokerConfig) -> &str {
    let mut origins = config
        .settings
        .fixed
        .values()
        .map(|setting| &setting.origin);
    let name = origins.find_map(|origin| match origin {
        Origin::File { name, .. } => Some(name.as_str()),
        _ => None,
    });
    name.unwrap_or_default()
}

/// Reconstructs the text of a broker's properties file as it was when the broker started.
pub(crate) fn text(config: &BrokerConfig) -> String {
    if let Some(sample) = server_properties::sample_of(config) {
        return sample;
    }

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
    let disk = formatted_disk(world, &config, cluster_id, voters)?;
    let id = config.node_id;
    set_up(world, config, disk)?;
    world.start_host(id)
}

fn formatted_disk<P: Program>(
    world: &mut World<MemoryStore, P>,
    config: &BrokerConfig,
    cluster_id: &str,
    voters: FirstVoters,
) -> Result<MemoryStore, String> {
    let options = FormatOptions {
        cluster_id: Some(cluster_id.to_owned()),
        voters,
        ..FormatOptions::default()
    };
    let mut disk = MemoryStore::new();
    disk.format(world.rng(), config, &options)
        .map_err(|error| error.to_string())?;
    Ok(disk)
}

/// Tells whether a broker runs, and the controller has registered and unfenced this process of it.
pub(crate) fn is_let_in(host: &Host<MemoryStore>) -> bool {
    host.node()
        .is_some_and(|node| node.lifecycle.identity().is_let_in(&node.published.image))
}

/// Whether every broker sees all brokers as unfenced.
fn all_brokers_unfenced<P: Program>(world: &World<MemoryStore, P>) -> bool {
    let count = brokers(world).count();
    brokers(world).all(|(_, host)| {
        host.node().is_some_and(|node| {
            let unfenced = node
                .published
                .image
                .brokers()
                .filter(|broker| !broker.fenced)
                .count();
            unfenced == count && is_let_in(host)
        })
    })
}

/// Configures the controller that is no broker. It answers ZooKeeper's clients too.
fn controller_config(more: Vec<(&'static str, String)>) -> BrokerConfig {
    let own = [
        ("node.id", CONTROLLER.to_string()),
        ("process.roles", "controller".to_owned()),
        (
            "listeners",
            format!("CONTROLLER://localhost:{CONTROLLER_PORT}"),
        ),
        ("controller.listener.names", "CONTROLLER".to_owned()),
        (
            "controller.quorum.bootstrap.servers",
            format!("localhost:{CONTROLLER_PORT}"),
        ),
        ("log.dirs", "/tmp/kraft-controller-logs".to_owned()),
        (
            "ottla.zookeeper.listeners",
            format!("127.0.0.1:{ZOOKEEPER_PORT}"),
        ),
        ("ottla.zookeeper.4lw.commands.whitelist", "*".to_owned()),
    ];
    generated_config(
        "controller.properties",
        own.into_iter().chain(more).collect(),
    )
}

/// Configures a broker of the combined layout. It is a controller too if `controllers` has its id.
fn broker_config(id: i32, controllers: &[i32]) -> BrokerConfig {
    let bootstrap: Vec<String> = controllers
        .iter()
        .map(|id| format!("localhost:{}", port(CONTROLLER_PORT, *id)))
        .collect();
    let mut listeners = format!("PLAINTEXT://localhost:{}", port(PORT, id));
    let is_controller = controllers.contains(&id);
    if is_controller {
        listeners.push_str(&format!(
            ",CONTROLLER://localhost:{}",
            port(CONTROLLER_PORT, id)
        ));
    }

    let replicas = controllers.len().min(3).to_string();
    let in_sync = controllers.len().min(2).to_string();
    let own = [
        ("node.id", id.to_string()),
        (
            "process.roles",
            if is_controller {
                "broker,controller"
            } else {
                "broker"
            }
            .to_owned(),
        ),
        ("listeners", listeners),
        ("controller.listener.names", "CONTROLLER".to_owned()),
        (
            "listener.security.protocol.map",
            "CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT".to_owned(),
        ),
        ("controller.quorum.bootstrap.servers", bootstrap.join(",")),
        ("transaction.state.log.replication.factor", replicas.clone()),
        ("transaction.state.log.min.isr", in_sync.clone()),
        (
            "share.coordinator.state.topic.replication.factor",
            replicas.clone(),
        ),
        ("share.coordinator.state.topic.min.isr", in_sync),
        ("offsets.topic.replication.factor", replicas),
        (
            "ottla.zookeeper.listeners",
            format!("127.0.0.1:{}", port(ZOOKEEPER_PORT, id)),
        ),
        ("ottla.zookeeper.4lw.commands.whitelist", "*".to_owned()),
    ];
    generated_config(&format!("server-{id}.properties"), own.into())
}

/// Configures a node by a file of this name that has the settings `own`, and then `SETTINGS`.
fn generated_config(name: &str, own: Vec<(&str, String)>) -> BrokerConfig {
    let settings = own
        .into_iter()
        .chain(SETTINGS.map(|(name, value)| (name, value.to_owned())));
    let text: String = settings
        .map(|(name, value)| format!("{name}={value}\n"))
        .collect();
    match file_settings(&format!("{CONFIG}/{name}"), &text).and_then(resolve) {
        Ok(resolved) => resolved.config,
        Err(reason) => panic!("{reason}"),
    }
}

/// Returns the port on which a node serves ZooKeeper's clients, if it does.
pub(crate) fn zookeeper_port(config: &BrokerConfig) -> Option<u16> {
    config
        .ottla_zookeeper_listeners
        .first()?
        .rsplit_once(':')?
        .1
        .parse()
        .ok()
}

/// Returns the port of node `id`. Ports are numbered consecutively, starting from `first` for
/// node 1.
fn port(first: u16, id: i32) -> u16 {
    first.saturating_add(u16::try_from(id - 1).unwrap_or(0))
}
