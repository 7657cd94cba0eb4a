//! The worker's keys, which are those of Kafka Connect.

use ottla_service::common::{CLIENT_KEYS, FILE_KEYS, HTTP_KEYS, HTTP_NOT_BUILT};
use ottla_service::{NotBuilt, Table, keys};

const JSON_CONVERTER: &str = "org.apache.kafka.connect.json.JsonConverter";
const ALGORITHMS: &str = "HmacSHA256, HmacSHA384 or HmacSHA512";
const UP_TO_THREE: &str = "3, or as many as there are brokers";
const INT_MAX: i64 = i32::MAX as i64;
const SHORT_MAX: i64 = i16::MAX as i64;
/// An empty value turns the routes below `/admin` off, as in Kafka.
pub(crate) const ADMIN_LISTENERS: &str = "admin.listeners";

keys! {
    pub(crate) const KEYS;
    /// The addresses of the REST API. If only `rest.advertised.host.name` is set, the worker
    /// listens on every interface.
    LISTENERS = "listeners", Listeners("http://127.0.0.1:8083");
    /// The host to listen on without `listeners`, as before Kafka 3.0.
    REST_HOST = "rest.host.name", Text("127.0.0.1");
    /// The port to listen on without `listeners`, as before Kafka 3.0.
    REST_PORT = "rest.port", Number(8_083, i64::MIN..=i64::MAX);
    /// The host by which other workers reach this one.
    ADVERTISED_HOST = "rest.advertised.host.name", OptionalText("the listener's");
    /// The port by which other workers reach this one.
    ADVERTISED_PORT = "rest.advertised.port", OptionalNumber("the listener's", 0..=65_535);
    /// The listener that other workers use: `http` or `https`.
    ADVERTISED_LISTENER = "rest.advertised.listener", OptionalText("http if there is one");
    /// The converter of keys, for connectors that name none.
    KEY_CONVERTER = "key.converter", Text(JSON_CONVERTER);
    /// The settings of `key.converter`.
    KEY_CONVERTER_SETTINGS = "key.converter.", Prefix;
    /// The converter of values, for connectors that name none.
    VALUE_CONVERTER = "value.converter", Text(JSON_CONVERTER);
    /// The settings of `value.converter`.
    VALUE_CONVERTER_SETTINGS = "value.converter.", Prefix;
    /// The converter of headers, for connectors that name none.
    HEADER_CONVERTER = "header.converter", Text("org.apache.kafka.connect.storage.SimpleHeaderConverter");
    /// The settings of `header.converter`.
    HEADER_CONVERTER_SETTINGS = "header.converter.", Prefix;
    /// The `url` and the login of the registry for converters that name none. `ottla up` sets them.
    REGISTRY = "ottla.connect.schema.registry.", Prefix;
    /// The folders with further plugins, as JARs or as executables.
    PLUGIN_PATH = "plugin.path", List("none");
    /// How Kafka's scanner finds the plugins in JARs. `service_load` is the fastest.
    PLUGIN_DISCOVERY = "plugin.discovery", Text("hybrid_warn");
    /// The folder of Kafka's own JARs, which plugins in Java need.
    KAFKA_LIBS = "ottla.connect.kafka.libs",
        OptionalText("$KAFKA_HOME/libs, /opt/kafka/libs or /usr/share/java/kafka");
    /// The folders in which every connector may use files.
    FILE_ROOTS = "ottla.connect.file.roots", List("none");
    /// The folder with the list of other files, which callers on this machine have named. The
    /// workers of one machine have to share it.
    STATE_DIR = "ottla.connect.state.dir",
        OptionalText("$STATE_DIRECTORY, $XDG_STATE_HOME/ottla or ~/.local/state/ottla");
    /// Whether the REST API hides passwords. Tools that compare configurations need `false`.
    HIDE_PASSWORDS = "ottla.connect.hide.passwords", Flag(true);
    /// How often offsets are saved.
    FLUSH_INTERVAL = "offset.flush.interval.ms", Number(1_000, 0..=i64::MAX);
    /// The time that a task has to stop.
    SHUTDOWN_TIMEOUT = "task.shutdown.graceful.timeout.ms", Number(5_000, 0..=INT_MAX);
    /// The producers of tasks. A connector sets its own below `producer.override.`.
    PRODUCER = "producer.", Prefix;
    /// The consumers of tasks. A connector sets its own below `consumer.override.`.
    CONSUMER = "consumer.", Prefix;
    /// The admin clients of tasks. A connector sets its own below `admin.override.`.
    ADMIN = "admin.", Prefix;
    /// Which keys of its clients a connector may override.
    OVERRIDE_POLICY = "connector.client.config.override.policy",
        Choice("All", "one of All, Allowlist, Principal, None");
    /// The keys that the policy `Allowlist` allows.
    OVERRIDE_ALLOWLIST = "connector.client.config.override.allowlist", List("none");
    /// Whether a source may create its topics by its keys `topic.creation.*`.
    TOPIC_CREATION = "topic.creation.enable", Flag(true);
    /// Whether `/connectors/NAME/topics` lists the topics that a connector has used.
    TOPIC_TRACKING = "topic.tracking.enable", Flag(true);
    /// Whether a connector's list of used topics may be reset.
    TOPIC_RESET = "topic.tracking.allow.reset", Flag(true);
    /// No class is loaded: the metrics are at `/metrics`.
    METRIC_REPORTERS = "metric.reporters", List("none");
    /// How long the worker's own clients wait for one response of a broker.
    REQUEST_TIMEOUT = "request.timeout.ms", OptionalNumber("a client's", 1..=i64::MAX);
    /// How often the worker's own clients refresh their metadata.
    METADATA_MAX_AGE = "metadata.max.age.ms", OptionalNumber("a client's", 1..=i64::MAX);
    /// The pauses of the worker's own clients before they connect again, as for any client.
    RECONNECT_BACKOFF = "reconnect.backoff.", Prefix;
    /// The pauses of the worker's own clients before they repeat a request, as for any client.
    RETRY_BACKOFF = "retry.backoff.", Prefix;
    /// A standalone worker needs this file for the offsets of sources. It has Java's format.
    OFFSET_FILE = "offset.storage.file.filename", OptionalText("none");
    /// Distributed workers with the same id form a group, which shares its connectors.
    GROUP_ID = "group.id", Text("connect-cluster");
    /// The name of a distributed worker among the members of its group.
    CLIENT_ID = "client.id", OptionalText("made from its address");
    /// The group's topic for the configurations of connectors.
    CONFIG_TOPIC = "config.storage.topic", OptionalText("connect-configs, or GROUP-configs with another group.id");
    /// The replicas of a new config topic; -1 is the brokers' default.
    CONFIG_REPLICAS = "config.storage.replication.factor", OptionalNumber(UP_TO_THREE, -1..=SHORT_MAX);
    /// Further settings of a new config topic.
    CONFIG_STORAGE = "config.storage.", Prefix;
    /// The group's topic for the offsets of sources.
    OFFSET_TOPIC = "offset.storage.topic", OptionalText("connect-offsets, or GROUP-offsets with another group.id");
    /// The partitions of a new offset topic; -1 is the brokers' default.
    OFFSET_PARTITIONS = "offset.storage.partitions", Number(25, -1..=INT_MAX);
    /// The replicas of a new offset topic; -1 is the brokers' default.
    OFFSET_REPLICAS = "offset.storage.replication.factor", OptionalNumber(UP_TO_THREE, -1..=SHORT_MAX);
    /// Further settings of a new offset topic.
    OFFSET_STORAGE = "offset.storage.", Prefix;
    /// The group's topic for the status of connectors and tasks.
    STATUS_TOPIC = "status.storage.topic", OptionalText("connect-status, or GROUP-status with another group.id");
    /// The partitions of a new status topic; -1 is the brokers' default.
    STATUS_PARTITIONS = "status.storage.partitions", Number(5, -1..=INT_MAX);
    /// The replicas of a new status topic; -1 is the brokers' default.
    STATUS_REPLICAS = "status.storage.replication.factor", OptionalNumber(UP_TO_THREE, -1..=SHORT_MAX);
    /// Further settings of a new status topic.
    STATUS_STORAGE = "status.storage.", Prefix;
    /// Whether sources write their records and offsets in one transaction. With `auto` the built-in
    /// file and change sources do, in a group once all its workers can.
    EXACTLY_ONCE = "exactly.once.source.support", Choice("auto", "one of auto, disabled, preparing, enabled");
    /// The group removes a worker that has sent no heartbeat for this long.
    SESSION_TIMEOUT = "session.timeout.ms", Number(10_000, 1..=INT_MAX);
    /// The time between a worker's heartbeats. It has to be below `session.timeout.ms`.
    HEARTBEAT_INTERVAL = "heartbeat.interval.ms", Number(500, 1..=INT_MAX);
    /// The time that a worker has to join the group again in a rebalance.
    REBALANCE_TIMEOUT = "rebalance.timeout.ms", Number(60_000, 1..=INT_MAX);
    /// How long the connectors and tasks of a worker that has left the group wait for its return.
    REBALANCE_DELAY = "scheduled.rebalance.max.delay.ms", Number(0, 0..=INT_MAX);
    /// The time that a worker has to catch up with the group's config topic.
    SYNC_TIMEOUT = "worker.sync.timeout.ms", Number(3_000, 0..=INT_MAX);
    /// The group's protocol. With `compatible`, requests between workers are not signed.
    PROTOCOL = "connect.protocol", Choice("sessioned", "sessioned or compatible");
    /// How long the group uses one key to sign the requests between its workers.
    KEY_LIFETIME = "inter.worker.key.ttl.ms", Number(3_600_000, 0..=INT_MAX);
    /// The algorithm for which the group's signing key is made.
    KEY_ALGORITHM = "inter.worker.key.generation.algorithm", Choice("HmacSHA256", ALGORITHMS);
    /// The algorithm by which this worker signs its requests to others.
    SIGNATURE_ALGORITHM = "inter.worker.signature.algorithm", Choice("HmacSHA256", ALGORITHMS);
    /// The algorithms that this worker accepts from others. They have to include its own.
    ACCEPTED_ALGORITHMS = "inter.worker.verification.algorithms", List("its own");
}

pub(crate) const NOT_BUILT: &[&[NotBuilt]] = &[
    &[
        NotBuilt::new(
            "rest.extension.classes",
            "Java's extensions do not run here",
        ),
        NotBuilt::new(
            ADMIN_LISTENERS,
            "/admin is on the other listeners, or off if this key is empty",
        ),
    ],
    HTTP_NOT_BUILT,
];

pub(crate) const TABLE: Table = Table {
    name: "connect",
    commands: &["connect-distributed", "connect-standalone"],
    keys: &[CLIENT_KEYS, KEYS, HTTP_KEYS, FILE_KEYS],
    ignored: &[
        (
            "offset.flush.timeout.ms",
            "a save of offsets is awaited without a limit",
        ),
        (
            "access.control.allow.methods",
            "pages of other origins are not served",
        ),
        (
            "client.dns.lookup connections.max.idle.ms internal. metrics. receive.buffer.bytes \
             send.buffer.bytes worker.unsync.backoff.ms",
            "it tunes a component of Java's worker that Ottla lacks",
        ),
    ],
    not_built: NOT_BUILT,
};
