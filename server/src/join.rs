//! `--join`: a new node learns its id and its controllers from any broker, and formats itself.
//!
//! These settings are stored beside its metadata. At each later start they are defaults, which the
//! node's own file can override.

mod broker;

use std::fs::File;
use std::io::Write as _;
use std::net::{IpAddr, SocketAddr, TcpListener, UdpSocket};
use std::path::{Path, PathBuf};

use ottla_broker::node::{self, joining, membership};
use ottla_broker::store::lock::DirectoryLocks;
use ottla_client::Target;
use ottla_client::balancer::Report;
use ottla_node::config::{self, BrokerConfig, is_loopback, is_wildcard};
use ottla_node::quorum::{FirstVoters, FormatOptions};
use ottla_process::private::{self, create_default_folder};

use ottla_broker::remote::recovery::has_marker;

use self::broker::BrokerClient;
use crate::data_folder;
use crate::serve::GivenSettings;

const FILE: &str = "ottla-join-v1.properties";
const CONTROLLERS: &str = "controller.quorum.bootstrap.servers";
const FIRST_PORT: u16 = 9092;
const LOOPBACK_ADVICE: &str = "Start that node with an address that other machines reach, such as \
    --override listeners=PLAINTEXT://HOST:9092";

/// Prepares a node to start as a member of an existing cluster. Settings saved by an earlier join
/// are added to `given`. With the `addresses` of `--join`, a new node joins that cluster, and a
/// formatted node is checked against it.
pub(crate) fn prepare(given: &mut GivenSettings, addresses: Option<&str>) -> Result<(), String> {
    if addresses.is_some() && !is_given(given, &["log.dirs", "log.dir"]) {
        choose_directory(given)?;
    }

    let config = given.resolve(false)?.config;
    let path = Path::new(&config.metadata_log_dir).join(FILE);
    let cluster_id = joining::stored(&config, &["cluster.id"]);
    if cluster_id.is_some() && path.exists() {
        given
            .settings
            .splice(..0, GivenSettings::read(Some(&path), &[])?.settings);
    }

    let Some(addresses) = addresses else {
        return Ok(());
    };
    let joined = BrokerClient::new(addresses, &config).and_then(|mut broker| match cluster_id {
        Some(id) => rejoin(given, &mut broker, &id, &config),
        None => join(given, &mut broker, &path),
    });
    joined.map_err(|sentence| format!("--join {addresses}: {sentence}"))
}

/// Gives `ottla recover` the settings of a node that starts with `--join`, without joining.
pub(crate) fn prepare_recovery(
    given: &mut GivenSettings,
    addresses: Option<&str>,
) -> Result<(), String> {
    if addresses.is_some() && !is_given(given, &["log.dirs", "log.dir"]) {
        choose_directory(given)?;
    }

    prepare(given, None)?;
    let config = given.resolve(false)?.config;
    let (Some(addresses), None) = (addresses, joining::stored(&config, &["cluster.id"])) else {
        return Ok(());
    };

    if !is_given(given, &["node.id", "broker.id"]) {
        return Err(format!(
            "{} is empty: name the node by --override node.id=OLD_ID",
            config.metadata_log_dir
        ));
    }

    let report = BrokerClient::new(addresses, &config).and_then(|mut broker| broker.report(true));
    let report = report.map_err(|sentence| format!("--join {addresses}: {sentence}"))?;
    set(given, CONTROLLERS, &voters(&report));
    Ok(())
}

/// Handles `--join` for an already formatted node, and fails if it belongs to another cluster. Adds
/// the cluster's voters to `given` if none are configured. If no broker responds, the whole cluster
/// may be restarting, so the node goes on with the voters in its own metadata log.
fn rejoin(
    given: &mut GivenSettings,
    broker: &mut BrokerClient,
    cluster_id: &str,
    config: &BrokerConfig,
) -> Result<(), String> {
    match broker.report(false) {
        Ok(report) if report.cluster_id != cluster_id => {
            return Err(format!(
                "{} belongs to another cluster. Give this node an empty directory by --override log.dirs=DIR",
                config.metadata_log_dir
            ));
        }
        Ok(report)
            if config
                .settings
                .text(CONTROLLERS)
                .or(config.settings.text("controller.quorum.voters"))
                .is_none() =>
        {
            set(given, CONTROLLERS, &voters(&report));
        }
        Ok(_) => {}
        Err(_) => {
            tracing::info!(target: "kafka.server", "--join: no broker answers; starting as a node of the cluster {cluster_id}");
        }
    }
    Ok(())
}

/// Checks the node's settings against the cluster, obtains its id, saves the resulting settings at
/// `path` and formats its directories.
fn join(given: &mut GivenSettings, broker: &mut BrokerClient, path: &Path) -> Result<(), String> {
    let report = broker.report(true)?;
    let first = given.settings.len();
    let chosen_host = (!is_given(given, &["listeners"]))
        .then(|| own_address(broker.target()))
        .transpose()?;
    if let Some(host) = chosen_host {
        set_listener(given, host, FIRST_PORT);
    }

    let config = given.resolve(false)?.config;
    check_listeners(&config, &report)
        .and_then(|()| check_addresses(&config, &report, broker.target()))?;
    if !config.remote_log_storage_system_enable
        && let Some(place) = broker.remote_storage(&report)
    {
        let keys = if place.is_empty() {
            "remote.log.storage.* and rsm.config.*".into()
        } else {
            format!("--override ottla.remote.storage={place}")
        };
        return Err(format!(
            "the cluster has tiered storage. Give this node the same store: {keys}"
        ));
    }

    if config.remote_log_storage_system_enable
        && broker.has_marked_store
        && !has_marker(&config, &report.cluster_id)?
    {
        return Err(
            "this node's remote store is not the cluster's: it has no marker of it. Give all nodes the same \
            ottla.remote.storage; a directory must be shared, and named by its absolute path"
                .into(),
        );
    }

    let locks = DirectoryLocks::for_start(&config)?;
    let id = broker.join(if is_given(given, &["node.id", "broker.id"]) {
        config.node_id
    } else {
        -1
    })?;

    if let Some(host) = chosen_host.filter(|host| {
        TcpListener::bind((*host, FIRST_PORT)).is_err() || is_local_address(&broker.target().host)
    }) {
        // Nodes that join at the same time on one machine try different ports.
        let mut ports = (FIRST_PORT - 1 + (id % 100) as u16..10_000)
            .step_by(100)
            .filter(|port| *port > FIRST_PORT);
        given.settings.truncate(first);
        set_listener(
            given,
            host,
            ports
                .find(|port| TcpListener::bind((host, *port)).is_ok())
                .ok_or("no port is free: set listeners")?,
        );
    }

    set(given, "node.id", &id.to_string());
    set(
        given,
        "ottla.zookeeper.replica.enable",
        &report.has_znodes.to_string(),
    );
    set(given, CONTROLLERS, &voters(&report));

    let lines: String = given.settings[first..]
        .iter()
        .flat_map(|(key, setting)| [key, "=", &setting.value, "\n"])
        .collect();
    let written = private::create_folder(&config.metadata_log_dir)
        .and_then(|()| private::create_file(path))
        .and_then(|mut file| {
            file.write_all(lines.as_bytes())
                .and_then(|()| file.sync_all())
        });
    written.map_err(|error| format!("{}: {error}", path.display()))?;

    let mut config = given.resolve(false)?.config;
    node::localize(&mut config);
    let options = FormatOptions {
        voters: FirstVoters::Unknown,
        cluster_id: Some(report.cluster_id),
        ..FormatOptions::default()
    };
    node::format::write(&config, &options, node::seed()?)
        .map(|_| drop(locks))
        .map_err(|error| error.to_string())
}

/// Sets `log.dirs` to the first of `./data`, `./data-2` and so on that no running node uses. A
/// formatted directory is preferred to a new one.
fn choose_directory(given: &mut GivenSettings) -> Result<(), String> {
    let mut paths = Vec::from_iter((1..100).map(|number| {
        PathBuf::from(if number == 1 {
            data_folder::default().into()
        } else {
            format!("./data-{number}")
        })
    }));
    paths.retain(|path| {
        !path.join(membership::REMOVED_FILE).exists() && !data_folder::is_foreign(path)
    });
    paths.sort_by_key(|path| {
        (
            !path.join(FILE).exists(),
            !path.join("meta.properties").exists(),
        )
    });

    for path in paths {
        let directory = create_default_folder(&path)
            .and_then(|()| File::open(&path))
            .map_err(|error| format!("{}: {error}", path.display()))?;
        set(given, "log.dirs", &path.to_string_lossy());
        // The node takes its own locks only later, so this one is kept for the life of the process.
        if directory.try_lock().is_ok()
            && DirectoryLocks::for_start(&given.resolve(false)?.config).is_ok()
        {
            std::mem::forget(directory);
            return Ok(());
        }
    }
    Err("no directory ./data-N is free: set log.dirs".into())
}

/// Checks that the node's listeners fit the cluster's. Clients of a listener that the node lacks
/// would lose the partitions that move to it.
fn check_listeners(config: &BrokerConfig, report: &Report) -> Result<(), String> {
    let Some((of_controllers, of_brokers)) = report.listeners.split_first() else {
        return Ok(());
    };
    let is_lacking = |name: &&String| {
        config.process_roles.broker
            && config
                .listeners
                .iter()
                .all(|listener| listener.name != **name)
    };
    let can_vote = config
        .listeners
        .iter()
        .any(|listener| listener.name == *of_controllers)
        || membership::implied_listener(config, &config.listeners).is_some();

    if config.controller_listener_names.first() != Some(of_controllers) {
        Err(format!(
            "this cluster needs controller.listener.names={of_controllers}"
        ))
    } else if let Some(name) = of_brokers.iter().find(is_lacking).or((config
        .process_roles
        .controller
        && !can_vote)
        .then_some(of_controllers))
    {
        Err(format!(
            "the other nodes have a listener {name}. Add {name}://HOST:PORT to listeners, with their settings for it"
        ))
    } else if config
        .settings
        .text("controller.quorum.voters")
        .is_some_and(|voters| !voters.is_empty())
    {
        Err("the cluster chooses its voters: leave controller.quorum.voters out".into())
    } else {
        Ok(())
    }
}

/// Refuses loopback addresses in a cluster that spans several machines.
fn check_addresses(config: &BrokerConfig, report: &Report, asked: &Target) -> Result<(), String> {
    if is_local_address(&asked.host) {
        return Ok(());
    }

    for node in report.nodes.iter().filter(|node| node.state != "down") {
        for address in [&node.broker, &node.voter] {
            if Target::parse_list(address)
                .unwrap_or_default()
                .iter()
                .any(|target| is_loopback(&target.host) || is_wildcard(&target.host))
            {
                return Err(format!(
                    "node {} is known by the loopback address {address}. {LOOPBACK_ADVICE}, and the same in advertised.listeners",
                    node.id
                ));
            }
        }
    }

    let own = config
        .advertised_listeners
        .iter()
        .filter(|listener| listener.name == config.inter_broker_listener_name);
    match own
        .chain(&config.advertised_controller_listeners)
        .find(|listener| is_loopback(&listener.host))
    {
        Some(listener) => Err(format!(
            "the other nodes cannot reach the listener {} at {}: change listeners or advertised.listeners",
            listener.name, listener.host
        )),
        None => Ok(()),
    }
}

/// Tells whether `host` is an address of this machine, by binding it.
fn is_local_address(host: &str) -> bool {
    UdpSocket::bind((host, 0)).is_ok()
}

/// Returns the local address from which this machine reaches `to`. No packet is sent.
fn own_address(to: &Target) -> Result<IpAddr, String> {
    let route = |any| {
        UdpSocket::bind((any, 0)).and_then(|socket| {
            socket
                .connect((&*to.host, to.port))
                .and_then(|()| socket.local_addr())
        })
    };
    route("0.0.0.0")
        .or_else(|_| route("::"))
        .map(|address| address.ip())
        .map_err(|error| format!("{error}: set listeners"))
}

/// Returns the addresses of the quorum's voters, separated by commas.
fn voters(report: &Report) -> String {
    Vec::from_iter(
        report
            .nodes
            .iter()
            .map(|node| &*node.voter)
            .filter(|address| !address.is_empty()),
    )
    .join(",")
}

/// Sets `listeners` to one plaintext listener at this address.
fn set_listener(given: &mut GivenSettings, host: IpAddr, port: u16) {
    set(
        given,
        "listeners",
        &format!("PLAINTEXT://{}", SocketAddr::new(host, port)),
    );
}

/// Tells whether any of `keys` is set.
fn is_given(given: &GivenSettings, keys: &[&str]) -> bool {
    given.settings.iter().any(|(key, _)| keys.contains(&&**key))
}

/// Adds a setting as if it had been given with `--override`.
fn set(given: &mut GivenSettings, key: &str, value: &str) {
    given
        .settings
        .extend(config::override_setting(&format!("{key}={value}")));
}
