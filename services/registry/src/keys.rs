//! The registry's keys, which are those of Confluent's `schema-registry.properties`.

use ottla_service::common::{FILE_KEYS, HTTP_KEYS, HTTP_NOT_BUILT};
use ottla_service::{NotBuilt, Table, keys};

pub(crate) const COMMAND: &str = "schema-registry-start";
const LEVELS: &str = "none, backward, forward or full; the last three also with _transitive";
const NO_JAVA: &str = "Java's extensions do not run here";

keys! {
    pub(crate) const KEYS;
    /// The addresses of the REST API.
    LISTENERS = "listeners", Listeners("http://127.0.0.1:8081");
    /// Without `listeners`, it listens on this port of every interface.
    PORT = "port", OptionalText("none");
    /// A host name by which clients call it.
    HOST_NAME = "host.name", OptionalText("none");
    /// The brokers, as `host:port` with commas between them.
    BOOTSTRAP_SERVERS = "kafkastore.bootstrap.servers", Text("localhost:9092");
    /// How it connects to the brokers.
    SECURITY_PROTOCOL = "kafkastore.security.protocol",
        Choice("PLAINTEXT", "PLAINTEXT, SSL, SASL_PLAINTEXT or SASL_SSL");
    /// Its login at the brokers, as for any client.
    CLIENT_SASL = "kafkastore.sasl.", Prefix;
    /// TLS to the brokers, as for any client.
    CLIENT_SSL = "kafkastore.ssl.", Prefix;
    /// The name of its client in the brokers' logs and quotas.
    CLIENT_ID = "kafkastore.client.id", Text("ottla-schema-registry");
    /// How long its client waits for one response of a broker.
    REQUEST_TIMEOUT = "kafkastore.request.timeout.ms", OptionalNumber("a client's", 0..=i64::MAX);
    /// How long a request waits for the brokers. A value below 5000 counts as 5000.
    TIMEOUT = "kafkastore.timeout.ms", Number(15_000, i64::MIN..=i64::MAX);
    /// The topic of the schemas, which is created if it is missing. One that is not compacted, or
    /// has several partitions, is refused.
    TOPIC = "kafkastore.topic", Text("_schemas");
    /// The replicas of a new topic, or as many as there are brokers.
    REPLICATION_FACTOR = "kafkastore.topic.replication.factor", Number(3, 1..=i16::MAX as i64);
    /// Whether an existing topic is used without a check of its settings.
    SKIP_VALIDATION = "kafkastore.topic.skip.validation", Flag(false);
    /// The compatibility that new schemas need, until `PUT /config` sets another.
    LEVEL = "schema.compatibility.level", Choice("backward", LEVELS);
    /// The older name of `schema.compatibility.level`.
    OLD_LEVEL = "avro.compatibility.level", Choice(LEVEL.kind.0, LEVELS);
    /// Whether the fields in `confluent:reserved` are checked, unless `validateFields` is set.
    VALIDATE_FIELDS = "schema.validate.fields", Flag(false);
    /// Whether `/mode` may be changed.
    MODE_MUTABILITY = "mode.mutability", Flag(true);
    /// The name of the registry in `/v1/metadata/id`.
    GROUP_ID = "schema.registry.group.id", Text("schema-registry");
    /// The key store and the other TLS settings of an `https://` listener.
    SSL = "ssl.", Prefix;
}

/// The unsupported keys. Ignoring one would leave the registry more open than its file says, or
/// connected to another cluster.
const NOT_BUILT: &[NotBuilt] = &[
    NotBuilt::new(
        "kafkastore.connection.url",
        "ZooKeeper is not asked, so set kafkastore.bootstrap.servers",
    )
    .unless(BOOTSTRAP_SERVERS.name),
    NotBuilt::new(
        "authentication.method",
        "callers log in as users of the Kafka cluster, once the registry does",
    )
    .unless("kafkastore.sasl.jaas.config"),
    NotBuilt::new("resource.extension.class", NO_JAVA),
    NotBuilt::new("schema.registry.resource.extension.class", NO_JAVA),
    NotBuilt::new(
        "schema.providers",
        "the formats are Avro, Protobuf and JSON Schema",
    ),
];

pub(crate) const TABLE: Table = Table {
    name: "registry",
    commands: &[COMMAND],
    keys: &[KEYS, HTTP_KEYS, FILE_KEYS],
    ignored: &[
        (
            "host.port inter.instance. kafkagroup. kafkastore.group.id leader. master.eligibility \
             schema.registry.inter.instance.protocol",
            "the instances have no leader",
        ),
        (
            "kafkastore.init.timeout.ms",
            "the start waits for the brokers without a limit",
        ),
        (
            "kafkastore.write.max.retries",
            "a write is retried for `kafkastore.timeout.ms`",
        ),
        (
            "debug log4j. metadata.encoder. metric.reporters schema.cache. thread.pool.",
            "it configures a component of Confluent's registry that Ottla lacks",
        ),
    ],
    not_built: &[NOT_BUILT, HTTP_NOT_BUILT],
};
