//! The server's keys, which are those of ksqlDB.

use ottla_service::common::{CLIENT_KEYS, FILE_KEYS, HTTP_KEYS, HTTP_NOT_BUILT};
use ottla_service::{NotBuilt, Table, keys};
use ottla_sql::topics::SERVICE_ID_DEFAULT;

pub(crate) const COMMAND: &str = "ksql-server-start";
pub(crate) const STANDBYS: &str = "ksql.streams.num.standby.replicas";
pub(crate) const STANDBYS_ADVICE: &str = "set group.streams.num.standby.replicas at the brokers";
const QUERIES_MAX: i64 = 1 << 20;
const SHORT_MAX: i64 = i16::MAX as i64;
const KAFKAS_USERS: &str = "callers log in as users of the Kafka cluster, if that has logins";

keys! {
    pub(crate) const KEYS;
    /// The addresses of the REST API.
    LISTENERS = "listeners", Listeners("http://127.0.0.1:8088");
    /// The URL at which the other servers reach this one.
    ADVERTISED = "ksql.advertised.listener", OptionalText("the first listener");
    /// Servers with the same id have one catalogue, and share its queries.
    SERVICE_ID = "ksql.service.id",
        Choice(SERVICE_ID_DEFAULT, "up to 64 ASCII letters, digits, '.', '_' and '-'");
    /// The folder of the stores. Each server needs its own. Lost stores are restored from Kafka.
    STATE_DIRECTORY = "ksql.streams.state.dir", OptionalText("below data-sql");
    /// The settings of Streams and of its clients, for persistent queries.
    STREAMS = "ksql.streams.", Prefix;
    /// The replicas of the command topic and of the queries' internal topics.
    REPLICAS = "ksql.internal.topic.replicas",
        OptionalNumber("up to 3 for the command topic, else the brokers' default", 0..=SHORT_MAX);
    /// The schema registry, for Avro, Protobuf and JSON Schema.
    REGISTRY_URL = "ksql.schema.registry.url", OptionalText("none");
    /// The keys of the registry's client, such as `basic.auth.*` and `ssl.*`.
    REGISTRY = "ksql.schema.registry.", Prefix;
    /// The worker of Connect, for the statements about connectors.
    CONNECT_URL = "ksql.connect.url", Text("http://localhost:8083");
    /// TLS to the worker of Connect, as for any client.
    CONNECT_SSL = "ksql.connect.ssl.", Prefix;
    /// The threads that all persistent queries share.
    THREADS = "ottla.sql.threads", OptionalNumber("the number of cores", 1..=1_024);
    /// The memory for the groups, joins and sorting of one bounded query.
    MEMORY = "ottla.sql.query.memory.bytes",
        OptionalNumber("a quarter of the machine's or the container's", 1..=i64::MAX);
    /// That memory for all bounded queries together.
    POOL = "ottla.sql.memory.bytes", OptionalNumber("twice that of one query", 1..=i64::MAX);
    /// The longest that a bounded query may run.
    TIMEOUT = "ottla.sql.query.timeout.ms", Number(600_000, 1..=i64::MAX);
    /// The most bounded queries at one time. A further one waits for up to 30 s.
    BOUNDED_MAX = "ksql.query.pull.max.concurrent.requests", Number(16, 1..=QUERIES_MAX);
    /// The most push queries at one time.
    PUSH_MAX = "ksql.max.push.queries", Number(100, 1..=QUERIES_MAX);
    /// The most persistent queries.
    PERSISTENT_MAX = "ksql.query.persistent.active.limit", Number(1_000, 1..=QUERIES_MAX);
    /// The `host:port` of PostgreSQL's protocol, for psql, JDBC and psycopg.
    POSTGRES_LISTENER = "ottla.sql.postgres.listener", OptionalText("none");
    /// Whether the server runs without that listener if its port is taken, as with `ottla up`.
    POSTGRES_OPTIONAL = "ottla.sql.postgres.optional", Flag(false);
    /// Whose names, errors and functions a query has at that listener. Tools need `postgres` to
    /// list tables.
    POSTGRES_DIALECT = "ottla.sql.postgres.dialect", Choice("ksql", "ksql or postgres");
    /// Whether PostgreSQL's listener takes only TLS, with the key store of `ssl.*`.
    POSTGRES_TLS = "ottla.sql.postgres.tls", Flag(false);
    /// The keys `ssl.*` for PostgreSQL's listener alone.
    POSTGRES_SSL = "ottla.sql.postgres.ssl.", Prefix;
    /// With `true` the processing log's topic is created at the start, and with `false` never.
    LOG_CREATES_TOPIC = "ksql.logging.processing.topic.auto.create", OptionalFlag("at the first error");
    /// The topic of the processing log.
    LOG_TOPIC = "ksql.logging.processing.topic.name", OptionalText("the service id, then ksql_processing_log");
    /// The partitions of the processing log's topic.
    LOG_PARTITIONS = "ksql.logging.processing.topic.partitions", Number(1, 1..=i32::MAX as i64);
    /// The replicas of the processing log's topic; -1 is the brokers' default.
    LOG_REPLICAS = "ksql.logging.processing.topic.replication.factor", Number(-1, -1..=SHORT_MAX);
    /// Whether a stream is created over the processing log.
    LOG_CREATES_STREAM = "ksql.logging.processing.stream.auto.create", Flag(false);
    /// The name of the stream over the processing log.
    LOG_STREAM = "ksql.logging.processing.stream.name", Text("KSQL_PROCESSING_LOG");
    /// Whether an entry of the processing log has values of records, and the bytes that could not
    /// be read.
    LOG_INCLUDES_ROWS = "ksql.logging.processing.rows.include", Flag(false);
}

keys! {
    /// The first values of a session's properties. `ottla-sql` reads them, as it does for `SET`.
    const SESSION_KEYS;
    /// The guarantee of persistent queries. `SET` chooses it for one query.
    GUARANTEE = "ksql.streams.processing.guarantee", Choice("exactly_once_v2", "at_least_once or exactly_once_v2");
    /// Where a new query begins to read: `earliest` or `latest`.
    OFFSET_RESET = "ksql.streams.auto.offset.reset", OptionalText("earliest, except for a stream in a push query or INSERT INTO");
    /// Whether a record that cannot be read fails its query, instead of being skipped.
    FAILS_TO_READ = "ksql.fail.on.deserialization.error", Flag(false);
    /// Whether a record that cannot be written fails its query, instead of being skipped.
    FAILS_TO_WRITE = "ksql.fail.on.production.error", Flag(true);
    /// Whether a record with an invalid timestamp fails its query, instead of being skipped.
    FAILS_AT_TIMESTAMP = "ksql.timestamp.throw.on.invalid", Flag(false);
    /// Whether the times and decimals of undeclared topics have their true types, instead of the
    /// numbers and bytes that hold them.
    LOGICAL_TYPES = "ottla.sql.logical.types", Flag(true);
    /// Whether a field of undeclared JSON that has only ISO times gets a type of time, instead of
    /// being text.
    INFERS_TIMES = "ottla.sql.infer.times", Flag(false);
    /// The most values that `COLLECT_LIST` keeps.
    LIST_LIMIT = "ksql.functions.collect_list.limit", OptionalNumber("no limit", 0..=i64::MAX);
    /// The most values that `COLLECT_SET` keeps.
    SET_LIMIT = "ksql.functions.collect_set.limit", OptionalNumber("no limit", 0..=i64::MAX);
    /// The beginning of a query's topic, if its statement names none.
    TOPIC_PREFIX = "ksql.output.topic.name.prefix", OptionalText("none");
    /// The format of keys, if a statement names none.
    KEY_FORMAT = "ksql.persistence.default.format.key", Text("KAFKA");
    /// The format of values, if a statement names none.
    VALUE_FORMAT = "ksql.persistence.default.format.value", OptionalText("none");
    /// The value of `WRAP_SINGLE_VALUE`, if a statement gives none.
    WRAPS = "ksql.persistence.wrap.single.values", OptionalFlag("the format's");
}

const NOT_BUILT: &[NotBuilt] = &[
    NotBuilt::new(
        "ksql.queries.file",
        "a server without REST is not built, so give the file to ksql --file",
    ),
    NotBuilt::new("ksql.extension.dir", "functions in Java are not built"),
    NotBuilt::new(
        "ksql.connect.worker.config",
        "a server has no Connect inside, so run connect-distributed and set ksql.connect.url",
    ),
    NotBuilt::new(
        "ksql.connect.basic.auth.credentials.file",
        "Connect gets the login of a statement's caller",
    ),
    NotBuilt::new(
        "ksql.internal.listener",
        "servers reach each other at ksql.advertised.listener",
    ),
    NotBuilt::new("authentication.method", KAFKAS_USERS),
    NotBuilt::new("ksql.authentication.plugin.class", KAFKAS_USERS),
    NotBuilt::new(
        "ksql.security.extension.class",
        "the ACLs of the Kafka cluster give callers their permissions",
    ),
];

pub(crate) const TABLE: Table = Table {
    name: "sql",
    commands: &[COMMAND],
    keys: &[CLIENT_KEYS, KEYS, SESSION_KEYS, HTTP_KEYS, FILE_KEYS],
    ignored: &[
        (STANDBYS, STANDBYS_ADVICE),
        (
            "host.name ksql.heartbeat.enable ksql.idle.connection.timeout.seconds ksql.lag.reporting.enable \
             ksql.query.pull.table.scan.enabled ksql.query.push.v2.enabled ksql.suppress.enabled",
            "it tunes or allows something that Ottla always does",
        ),
    ],
    not_built: &[NOT_BUILT, HTTP_NOT_BUILT],
};

#[cfg(test)]
mod tests {
    use ottla_sql::catalog::Settings;

    use super::*;

    #[test]
    fn the_table_has_the_properties_of_a_session() {
        assert!(
            SESSION_KEYS
                .iter()
                .all(|declared| Settings::is_known(declared.key.name))
        );
        for key in Settings::keys().filter(|key| key.starts_with("ksql.")) {
            assert!(TABLE.rows().any(|row| row.name == key), "{key}");
        }
    }
}
