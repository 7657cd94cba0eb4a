//! Starts nodes that have a ZooKeeper-era configuration, which are not formatted by hand. The node
//! that replaces ZooKeeper creates a cluster. A broker learns its cluster id, chroot and broker id
//! from `zookeeper.connect`.

use std::path::Path;
use std::sync::mpsc::{RecvTimeoutError, channel};
use std::time::{Duration, Instant};

use futures_util::future::join_all;
use ottla_client::balancer::{Report, State};
use ottla_client::health::{NO_QUORUM, Waiting};
use ottla_client::{LinkEvent, Session, SessionConfig, Target};
use ottla_log::meta_properties::META_PROPERTIES;
use ottla_node::config::BrokerConfig;
use ottla_node::config::zookeeper::{self, CHROOT_MARK, Connection, ZOOKEEPER_LISTENER};
use ottla_node::metadata::{ConfigResource, ConfigResourceType, MetadataImage};
use ottla_node::quorum::{
    FirstVoters, FormatOptions, bootstrap_servers, log_dirs, other_controllers,
};
use ottla_node::security::Keys;
use ottla_protocol::Str;
use ottla_text::properties::parse_properties;
use serde_json::json;

use super::format;
use crate::driver::Clock;
use crate::driver::Driver;
use crate::listeners::kafka::KafkaListener;
use crate::node::znodes::Session as Znodes;
use crate::security::listeners;
use crate::store::FileStore;
use ottla_link::links::Links;
use ottla_process::text;

const MIN_INSYNC_REPLICAS: &str = "min.insync.replicas";
/// The interval between warnings that no server answers.
const COMPLAINT: Duration = Duration::from_secs(5);

/// How long a broker's registration may outlive its process: a session timeout and a little more.
const EARLIER_LIFE: Duration = Duration::from_secs(12);
/// How long an already formatted broker tries to reach the znodes of its cluster.
const KNOWN_PATIENCE: Duration = Duration::from_secs(3);
const LOOK_AGAIN: Duration = Duration::from_millis(250);
/// Generated broker ids start above this number, the default of `reserved.broker.max.id`.
const RESERVED_MAX: i32 = 1_000;
/// The znode whose version counts the generated broker ids.
const SEQUENCE: &str = "/brokers/seqid";

/// The znodes that Kafka 2's tools could write before the first broker ran.
const WRITTEN_EARLY: [&str; 6] = [
    "/config/users",
    "/config/clients",
    "/config/ips",
    "/config/brokers",
    "/kafka-acl",
    "/kafka-acl-extended",
];

/// Checks that a broker configured with `zookeeper.connect` may join its cluster: its chroot must
/// match, and its id must be unique. If no id is configured, returns the id stored on disk or a
/// newly assigned id. The error is a message for the user.
pub fn admit(config: &BrokerConfig, connection: &Connection) -> Result<Option<i32>, String> {
    let known = stored(config, &["node.id", "broker.id"]).and_then(|number| number.parse().ok());
    let given = if connection.is_numbered { None } else { known };
    let number = given.or(connection.is_numbered.then_some(config.node_id));
    if known.is_none() {
        // Make sure that the server is an Ottla cluster: a real ZooKeeper would not have the znodes
        // needed here.
        cluster_id(config)?;
    }

    let dialer = listeners::to_controllers(config, &Keys::of_node(&config.settings))?;
    let began = Instant::now();
    let mut said = Instant::now();
    loop {
        let settled = Znodes::secured(&connection.servers, &dialer)
            .and_then(|mut znodes| check_identity(&mut znodes, config, connection, number));
        match settled {
            Ok(IdentityCheck::Admitted(number)) => return Ok(given.or(number)),
            Ok(IdentityCheck::Refused(sentence)) => return Err(sentence),
            Ok(IdentityCheck::Taken { address, is_alive }) => {
                let number = number.unwrap_or_default();
                let sentence = format!(
                    "broker.id={number} is taken: the broker at {address} has it. Each broker needs a number of its own"
                );
                if is_alive || began.elapsed() >= EARLIER_LIFE {
                    return Err(sentence);
                }
            }
            // The broker is formatted already, and finds its controllers as any node does.
            Err(error)
                if known.is_some() && (is_absent(&error) || began.elapsed() >= KNOWN_PATIENCE) =>
            {
                return Ok(given);
            }
            Err(error) if said.elapsed() >= COMPLAINT => {
                said = Instant::now();
                tracing::warn!(target: "kafka.server", %error, "waiting for the znodes of the cluster");
            }
            Err(_) => {}
        }
        std::thread::sleep(LOOK_AGAIN);
    }
}

/// Tells whether a connection error means that no server is there (refused or not found), rather
/// than that it is not ready yet.
fn is_absent(error: &std::io::Error) -> bool {
    matches!(
        error.kind(),
        std::io::ErrorKind::ConnectionRefused | std::io::ErrorKind::NotFound
    )
}

/// Searches the `meta.properties` files of the node's directories, and returns the first value
/// found for one of `keys`.
pub fn stored(config: &BrokerConfig, keys: &[&str]) -> Option<String> {
    config
        .log_dirs
        .iter()
        .chain([&config.metadata_log_dir])
        .find_map(|directory| {
            let properties =
                parse_properties(&text::read(Path::new(directory).join(META_PROPERTIES)).ok()?)
                    .ok()?;
            let found = properties
                .iter()
                .find(|property| keys.contains(&property.key.as_str()))?;
            Some(found.value.trim().to_owned())
        })
}

/// The decision on whether a broker may start, after its cluster id, chroot and broker id have been
/// checked against the data in ZooKeeper.
enum IdentityCheck {
    /// The broker may start. Holds its id, if one was generated.
    Admitted(Option<i32>),
    Refused(String),
    Taken {
        address: String,
        is_alive: bool,
    },
}

/// Checks that a broker may join the cluster at `zookeeper.connect`, by comparing its cluster id,
/// chroot path and broker id with the znodes. `number` is the broker id, or `None` to have one
/// generated.
fn check_identity(
    znodes: &mut Znodes,
    config: &BrokerConfig,
    connection: &Connection,
    number: Option<i32>,
) -> std::io::Result<IdentityCheck> {
    // The znodes of Kafka follow once there is a session.
    let cluster = znodes
        .data("/cluster/id")?
        .ok_or(std::io::ErrorKind::WouldBlock)?;
    if let Some(id) = stored(config, &["cluster.id"])
        && !String::from_utf8_lossy(&cluster).contains(&json!(id).to_string())
    {
        return Ok(IdentityCheck::Refused(format!(
            "{}/{META_PROPERTIES}: cluster.id={id} is not the cluster at zookeeper.connect. Give that ZooKeeper \
             its earlier dataDir back, or this broker an empty log.dirs (INCONSISTENT_CLUSTER_ID)",
            config.metadata_log_dir
        )));
    }

    let own = &connection.chroot;
    if own != "/" && znodes.data(CHROOT_MARK)?.is_none() {
        // Until the first broker names its chroot, the znodes below it are ordinary ones.
        match WRITTEN_EARLY
            .iter()
            .try_for_each(|path| znodes.copy(&format!("{own}{path}"), path))
        {
            Err(error) if error.kind() == std::io::ErrorKind::InvalidInput => {
                return Ok(IdentityCheck::Refused(format!(
                    "zookeeper.connect: a znode that was written below {own} cannot be applied ({own}{error}). \
                     Delete it with zookeeper-shell, and set it again once this broker runs"
                )));
            }
            copied => copied?,
        }
    }

    if !znodes.create(CHROOT_MARK, own.as_bytes())? {
        let marked = znodes.data(CHROOT_MARK)?.unwrap_or_default();
        let marked = String::from_utf8_lossy(&marked);
        if marked != own.as_str() {
            let servers = connection
                .servers
                .iter()
                .map(|(host, port)| format!("{host}:{port}"));
            let servers = servers.collect::<Vec<_>>().join(",");
            let shown = |chroot: &str| {
                if chroot == "/" {
                    "no chroot".to_owned()
                } else {
                    format!("the chroot {chroot}")
                }
            };
            return Ok(IdentityCheck::Refused(format!(
                "zookeeper.connect: the cluster at {servers} has {}, and this broker {}: Ottla keeps one cluster at each \
                 zookeeper-server-start, so start another one for another cluster",
                shown(&marked),
                shown(own)
            )));
        }
    }

    let Some(number) = number else {
        let given = RESERVED_MAX + znodes.touch(SEQUENCE)?;
        return Ok(IdentityCheck::Admitted(Some(given)));
    };
    let Some(registered) = znodes.data(&format!("/brokers/ids/{number}"))? else {
        return Ok(IdentityCheck::Admitted(None));
    };

    let endpoints = endpoints(&String::from_utf8_lossy(&registered));
    let ports: Vec<u16> = config
        .advertised_listeners
        .iter()
        .map(|listener| listener.port)
        .collect();
    let hosts: Vec<&str> = config
        .advertised_listeners
        .iter()
        .map(|listener| listener.host.as_str())
        .collect();
    let is_own = |(host, port): &(String, u16)| {
        ports.contains(port) && (hosts.contains(&host.as_str()) || hosts.contains(&""))
    };
    if endpoints.is_empty() || endpoints.iter().any(is_own) {
        return Ok(IdentityCheck::Admitted(None));
    }

    let (host, port) = endpoints.into_iter().next().unwrap_or_default();
    let is_alive = accepts_connections(&host, port);
    Ok(IdentityCheck::Taken {
        address: format!("{host}:{port}"),
        is_alive,
    })
}

/// Parses the addresses in a broker's znode: `"endpoints":["PLAINTEXT://host:9092"]`.
fn endpoints(registered: &str) -> Vec<(String, u16)> {
    let listed = registered
        .split_once("\"endpoints\":[")
        .and_then(|(_, rest)| rest.split_once("\"]"));
    let entries = listed.map_or("", |(entries, _)| entries).split(',');
    let address = |entry: &str| {
        let (_, address) = entry.trim().trim_matches('"').split_once("://")?;
        let (host, port) = address.rsplit_once(':')?;
        Some((host.to_owned(), port.parse().ok()?))
    };
    entries.filter_map(address).collect()
}

/// Tells whether a TCP connection to `host` and `port` succeeds. This distinguishes a running
/// broker from one that has exited.
pub(super) fn accepts_connections(host: &str, port: u16) -> bool {
    use std::net::{TcpStream, ToSocketAddrs as _};
    let addresses = (host, port).to_socket_addrs().into_iter().flatten();
    let mut connected =
        addresses.map(|address| TcpStream::connect_timeout(&address, Duration::from_secs(1)));
    connected.any(|connection| connection.is_ok())
}

/// Formats a new node's storage automatically if the node has a ZooKeeper-style configuration, so
/// that the operator needs no `--cluster-id`. Does nothing for any other node.
pub fn prepare(config: &BrokerConfig) -> Result<(), String> {
    let is_new = !log_dirs(config)
        .iter()
        .any(|directory| Path::new(directory).join(META_PROPERTIES).exists());
    if !is_new
        || !config
            .controller_listener_names
            .iter()
            .any(|name| name == ZOOKEEPER_LISTENER)
    {
        return Ok(());
    }

    let of_apache = Path::new(&config.metadata_log_dir).join("version-2");
    if config.process_roles.controller && of_apache.is_dir() {
        let path = of_apache.display();
        tracing::warn!(target: "kafka.server", "{path}: Apache ZooKeeper's data are left as they are, and not read: a new cluster begins");
    }

    let voters = config.settings.text("controller.quorum.voters");
    let mut options = match (config.process_roles.controller, voters) {
        (true, Some(voters)) => FormatOptions {
            voters: FirstVoters::Configured,
            cluster_id: Some(zookeeper::cluster_id(voters)),
            ..FormatOptions::default()
        },
        (true, None) => FormatOptions {
            voters: FirstVoters::Standalone,
            ..FormatOptions::default()
        },
        (false, _) => FormatOptions {
            voters: FirstVoters::Unknown,
            cluster_id: Some(cluster_id(config)?),
            ..FormatOptions::default()
        },
    };
    options.metadata_version = options.voters.metadata_version(config);
    format::write(config, &options, super::seed()?)
        .map(|_| ())
        .map_err(|error| error.to_string())
}

/// The keys of a ZooKeeper-era broker file that the controllers decide now, with their defaults.
const DECIDED_BY_CONTROLLERS: [(&str, &str); 3] = [
    ("unclean.leader.election.enable", "false"),
    ("auto.leader.rebalance.enable", "true"),
    ("delete.topic.enable", "true"),
];

/// Logs a periodic warning that the broker is still waiting for its controllers. Runs until the
/// future is dropped.
pub(crate) async fn tell_of_waiting(config: &BrokerConfig) {
    let keys = [
        "zookeeper.connect",
        "controller.quorum.voters",
        "controller.quorum.bootstrap.servers",
    ];
    let named = |key| {
        Some(format!(
            " at {key}={}",
            config
                .settings
                .text(key)
                .filter(|value| !value.is_empty())?
        ))
    };
    let place = keys.into_iter().find_map(named).unwrap_or_default();
    for seconds in [5].into_iter().chain(std::iter::repeat(30)) {
        tokio::time::sleep(Duration::from_secs(seconds)).await;
        tracing::warn!(
            target: "kafka.server",
            "not serving yet: waiting for the controllers{place}. More than half of them have to run, be reachable and accept this broker. If they are lost or have new addresses, see ottla recover"
        );
    }
}

/// Answers `ottla status` on the broker's `listeners` while the node has no quorum. Runs until the
/// future is dropped.
pub(crate) async fn tell_status_of_waiting(
    driver: &Driver<FileStore>,
    listeners: &mut [KafkaListener],
) {
    let started = Instant::now();
    let answer = |is_open: bool| {
        let mut report = driver.status_without_quorum()?;
        // No login or ACL can be checked yet, and so strangers learn no names.
        let authorizer = driver.config().settings.text("authorizer.class.name");
        if !is_open || authorizer.is_some_and(|name| !name.is_empty()) {
            let sentence = "There is no quorum: this node reaches no active controller. Start more than half of the voters; its log names them.";
            let reasons = vec![(NO_QUORUM.into(), sentence.into())];
            report = Report {
                state: State::Blocked,
                reasons,
                ..Report::default()
            }
            .to_string();
        }
        let waited_ms = u64::try_from(started.elapsed().as_millis()).ok()?;
        Some(Waiting { waited_ms, report }.to_string())
    };

    // A healthy start is over by then.
    tokio::time::sleep(Duration::from_secs(1)).await;
    join_all(
        listeners
            .iter_mut()
            .map(|listener| listener.answer_probes(answer)),
    )
    .await;
    std::future::pending::<()>().await;
}

/// Warns about settings in a ZooKeeper-era broker's configuration file that have no effect, because
/// the controller or the cluster-wide configuration decides them.
pub(crate) fn say_what_is_not_heeded(config: &BrokerConfig, image: &MetadataImage) {
    let is_of_old = config
        .controller_listener_names
        .iter()
        .any(|name| name == ZOOKEEPER_LISTENER);
    if !is_of_old || config.process_roles.controller {
        return;
    }

    let given = |key: &str| {
        config
            .settings
            .fixed
            .get(key)
            .map(|setting| setting.value.trim())
    };
    for (key, default) in DECIDED_BY_CONTROLLERS {
        if let Some(value) = given(key).filter(|value| !value.eq_ignore_ascii_case(default)) {
            tracing::warn!(target: "kafka.server", "{key}={value} has no effect in the file of a broker: the node in ZooKeeper's place decides");
        }
    }

    let of_all = ConfigResource::new(ConfigResourceType::Broker, "");
    if let (Some(value), Some(holds)) = (
        given(MIN_INSYNC_REPLICAS),
        image.configs.value(&of_all, MIN_INSYNC_REPLICAS),
    ) && value != &**holds
    {
        tracing::warn!(target: "kafka.server", "{MIN_INSYNC_REPLICAS}={value} has no effect in the file of a broker: for the cluster it is {holds}. kafka-configs.sh --alter --entity-type brokers --entity-default --add-config {MIN_INSYNC_REPLICAS}={value} changes that");
    }
}

/// Warns if the cluster has other controllers, but `controller.quorum.bootstrap.servers` lists none
/// of them. If this node lost its disk, it would start a new cluster instead of rejoining.
pub(super) fn warn_of_unlisted_controllers(config: &BrokerConfig, image: &MetadataImage) {
    if other_controllers(config).is_empty()
        && image
            .controllers()
            .any(|controller| controller.id != config.node_id)
    {
        tracing::warn!(target: "kafka.server", "controller.quorum.bootstrap.servers names no other controller, though others have joined. Add them or start with --join, or this node would begin a new cluster on an empty disk");
    }
}

/// Refuses to format an empty disk with `--standalone` while the other controllers have a leader,
/// since that would begin a second cluster. Start scripts often format the first node this way
/// every time, even after its disk was replaced.
pub fn check_standalone(config: &BrokerConfig) -> Result<(), String> {
    if Path::new(&config.metadata_log_dir)
        .join(META_PROPERTIES)
        .exists()
    {
        return Ok(());
    }

    find_running_cluster(config).map_or(Ok(()), |(id, address)| {
        Err(format!(
            "The controller at {address} belongs to the running cluster {id}, and a sole voter would begin a \
             second one. To join it, format with --cluster-id {id} --no-initial-controllers."
        ))
    })
}

/// Looks for a running cluster that this node can join. Returns the cluster id and `host:port` of
/// the first other configured controller whose quorum has a leader.
pub(super) fn find_running_cluster(config: &BrokerConfig) -> Option<(String, String)> {
    let mut listening = other_controllers(config)
        .into_iter()
        .filter(|(host, port)| accepts_connections(host, *port));
    listening.find_map(|(host, port)| {
        let began = Instant::now();
        let (id, has_leader) = describe_cluster(config, vec![(host.clone(), port)], |_| {
            began.elapsed() < COMPLAINT
        })
        .ok()??;
        has_leader.then(|| (id, format!("{host}:{port}")))
    })
}

/// Asks the controllers for the cluster id, and blocks until one responds.
fn cluster_id(config: &BrokerConfig) -> Result<String, String> {
    let servers = bootstrap_servers(config);
    let mut said = None;
    let addresses = servers
        .iter()
        .map(|(host, port)| format!("{host}:{port}"))
        .collect::<Vec<_>>()
        .join(",");
    let found = describe_cluster(config, servers, |session| {
        if session.trouble().is_some()
            && said.is_none_or(|said: Instant| said.elapsed() >= COMPLAINT)
        {
            said = Some(Instant::now());
            tracing::warn!(target: "kafka.server", trouble = ?session.trouble(), "waiting for the cluster at {addresses}: zookeeper-server-start.sh starts one");
        }
        true
    });
    Ok(found
        .map_err(|reason| format!("zookeeper.connect: {reason}"))?
        .unwrap_or_default()
        .0)
}

/// Asks the controllers at `servers` for the cluster id, and whether their quorum has a leader.
/// Retries while `waits` returns `true`, and then gives up with `None`.
fn describe_cluster(
    config: &BrokerConfig,
    servers: Vec<(Str, u16)>,
    mut waits: impl FnMut(&Session) -> bool,
) -> Result<Option<(String, bool)>, String> {
    let (events, inbox) = channel::<LinkEvent>();
    let dialer = listeners::to_controllers(config, &Keys::of_node(&config.settings))?;
    let mut links = Links::secured(events, dialer);
    let clock = Clock::start();
    let mut session = Session::new(SessionConfig {
        bootstrap: servers
            .into_iter()
            .map(|(host, port)| Target { host, port })
            .collect(),
        client_id: format!("broker-{}", config.node_id).into(),
        controllers: true,
        ..SessionConfig::default()
    });
    session.tick(clock.now().monotonic);

    while session.cluster().cluster_id.is_none() && waits(&session) {
        session
            .take_effects()
            .into_iter()
            .for_each(|effect| links.perform(effect));
        let wait = session.deadline().map_or(COMPLAINT, |deadline| {
            Duration::from_micros(deadline.0.saturating_sub(clock.now().monotonic.0)).min(COMPLAINT)
        });
        let event = match inbox.recv_timeout(wait) {
            Ok(event) => Some(event),
            Err(RecvTimeoutError::Timeout) => None,
            Err(RecvTimeoutError::Disconnected) => {
                return Err("no threads for a connection".to_owned());
            }
        };

        let now = clock.now().monotonic;
        match event {
            Some(event) => session.handle(now, event),
            None => session.tick(now),
        }

        session.take_replies(now);
        if let Some(refusal) = links.refusal() {
            return Err(refusal.to_owned());
        }
    }

    session.network().close();
    session
        .take_effects()
        .into_iter()
        .for_each(|effect| links.perform(effect));

    let cluster = session.cluster();
    Ok(cluster
        .cluster_id
        .as_ref()
        .map(|id| (id.to_string(), cluster.controller.is_some())))
}

#[cfg(test)]
mod tests {
    use super::endpoints;

    #[test]
    fn a_brokers_znode_says_where_it_is() {
        let znode = r#"{"features":{},"endpoints":["IN://[::1]:19092","OUT://h:9092"],"jmx_port":-1,"port":-1,"host":null}"#;
        assert_eq!(
            endpoints(znode),
            [("[::1]".to_owned(), 19092), ("h".to_owned(), 9092)]
        );
        assert_eq!(endpoints("{}"), []);
    }
}
