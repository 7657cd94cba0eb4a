//! The `server.properties` of a broker beside a separate controller.
//!
//! The file has only the lines that Kafka's own sample has, so that tutorials can edit it. The tab
//! adds what ties the broker to its controller, and its tuning.

use ottla_node::config::{BrokerConfig, Origin, Setting, file_settings};

use super::{CONFIG, CONTROLLER_PORT, PORT, SETTINGS, file, port, resolve};

/// The keys by which a tutorial sets up its own ZooKeeper or controller. The tab has one already.
const CONTROLLER_KEYS: [&str; 3] = ["zookeeper.", "controller.", "process.roles"];
const ID_KEYS: [&str; 2] = ["node.id", "broker.id"];

/// Configures a new broker from its sample file, in a cluster of so many `brokers`.
pub(super) fn sample_config(id: i32, brokers: usize) -> Result<BrokerConfig, String> {
    let settings = file_settings(&sample_path(id), &sample(id, brokers.min(3)))?;
    Ok(resolve(complete(settings, brokers))?.config)
}

/// Returns the sample file of a broker, if the broker was configured from it.
pub(super) fn sample_of(config: &BrokerConfig) -> Option<String> {
    let fixed = &config.settings.fixed;
    let is_completed = fixed.get("process.roles")?.origin == Origin::SingleNode;
    let replicas = fixed
        .get("offsets.topic.replication.factor")?
        .value
        .parse()
        .ok()?;
    (is_completed && file(config) == sample_path(config.node_id))
        .then(|| sample(config.node_id, replicas))
}

fn sample_path(id: i32) -> String {
    format!("{CONFIG}/server-{id}.properties")
}

fn sample(id: i32, replicas: usize) -> String {
    let port = port(PORT, id);
    format!(
        "\
# The id of this broker, which no other node has. Before KRaft it was broker.id.
node.id={id}

# Where the broker listens, and the address that it gives to clients if that is another.
listeners=PLAINTEXT://localhost:{port}
#advertised.listeners=PLAINTEXT://your.host.name:{port}

# The directories that hold the partitions' logs.
log.dirs=/tmp/kafka-logs

# A topic that is created on first use gets these.
auto.create.topics.enable=true
num.partitions=1
default.replication.factor=1

# The replicas of __consumer_offsets.
offsets.topic.replication.factor={replicas}

# Records are deleted after this time, in segments of up to this size.
log.retention.hours=168
log.segment.bytes=1073741824

# The tab's controller does ZooKeeper's work, whatever this line says.
zookeeper.connect=localhost:2181
"
    )
}

/// Returns a setting that the tab makes, and no file.
pub(super) fn of_tab(key: &str, value: &str) -> (String, Setting) {
    (
        key.to_owned(),
        Setting {
            value: value.to_owned(),
            origin: Origin::SingleNode,
        },
    )
}

/// Turns the settings that a user wrote into those of a broker of the tab's cluster, which has so
/// many `brokers`.
pub(super) fn complete(
    mut settings: Vec<(String, Setting)>,
    brokers: usize,
) -> Vec<(String, Setting)> {
    settings.retain(|(key, _)| !CONTROLLER_KEYS.iter().any(|prefix| key.starts_with(prefix)));
    // A line `broker.id` that is added to the sample is meant to replace its `node.id`.
    let id = settings
        .extract_if(.., |(key, _)| ID_KEYS.contains(&key.as_str()))
        .last();
    settings.extend(id);

    for (key, Setting { value, .. }) in &mut settings {
        match key.as_str() {
            "listeners" | "advertised.listeners" => {
                let of_broker = value
                    .split(',')
                    .filter(|one| !one.trim().starts_with("CONTROLLER:"));
                *value = of_broker.collect::<Vec<_>>().join(",");
            }
            "listener.security.protocol.map" if !value.contains("CONTROLLER:") => {
                value.push_str(",CONTROLLER:PLAINTEXT");
            }
            _ => {}
        }
    }

    let controller = format!("localhost:{CONTROLLER_PORT}");
    let replicas = brokers.min(3).to_string();
    let in_sync = brokers.min(2).to_string();
    let defaults = [
        ("process.roles", "broker"),
        ("controller.listener.names", "CONTROLLER"),
        ("controller.quorum.bootstrap.servers", &controller),
        (
            "listener.security.protocol.map",
            "CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT",
        ),
        ("offsets.topic.replication.factor", &replicas),
        ("transaction.state.log.replication.factor", &replicas),
        ("transaction.state.log.min.isr", &in_sync),
        (
            "share.coordinator.state.topic.replication.factor",
            &replicas,
        ),
        ("share.coordinator.state.topic.min.isr", &in_sync),
    ];

    for (key, value) in defaults.into_iter().chain(SETTINGS) {
        if settings.iter().all(|(written, _)| written != key) {
            settings.push(of_tab(key, value));
        }
    }
    settings
}
