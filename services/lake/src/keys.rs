//! The lake's keys.

use ottla_service::common::{CLIENT_KEYS, FILE_KEYS, HTTP_KEYS};
use ottla_service::key::{Choice, Key};
use ottla_service::{Table, keys};

const INT_MAX: i64 = i32::MAX as i64;

keys! {
    pub(crate) const KEYS;
    /// The addresses of the REST API and of the catalog.
    LISTENERS = "listeners", Listeners("http://127.0.0.1:8181");
    /// The URL at which readers reach the lake, if it is behind a proxy.
    ADVERTISED_URL = "advertised.url", OptionalText("the address that a reader has called");
    /// Names or Java's patterns of topics, which are added as they appear. A pattern takes no topic
    /// that begins with `_`.
    TOPICS = "topics", List("none");
    /// How the values of records become a table's columns. `add --mode` sets it for one table.
    MODE = "mode", Choice("auto", "auto, raw, json, registry, connect, sql or auto-connect");
    /// Whether a new table has a row for each record, or for each key. `add --keep` sets it for one
    /// table.
    KEEP = "keep", Choice("all", "all or latest");
    /// Columns that a table has before any record. `add --columns` sets them for one table.
    COLUMNS = "columns", Choice("none", "none, or a list such as price decimal(10,2), at timestamptz");
    /// The age of its record at which a row is deleted. `add --retention-ms` sets it for one table.
    ROW_RETENTION = "retention.ms", Choice("-1", "-1, or a number from 1000");
    /// Whether times, decimals and keys get their true types. With `auto` a table that began
    /// without them goes on so. `add --logical-types` sets it for one table.
    LOGICAL_TYPES = "logical.types", Choice("auto", "auto, true or false");
    /// Whether the built-in catalog takes over a table that another cluster has left in the
    /// warehouse. `add --adopt` sets it for one table.
    ADOPT = "adopt", Choice("false", "true or false");
    /// The directory for the indexes of `keep=latest`, which are rebuilt if they are missing.
    STATE_DIR = "state.dir", OptionalText(".state in a local warehouse, else data-lake-state");
    /// The time between a table's commits. A writer also commits when it has caught up, and when it
    /// stops. `add --commit-ms` sets it for one table.
    COMMIT = "commit.ms", Choice("60000", "a number from 100 to 86400000");
    /// A table's partitions, in UTC. A change holds for later files. `add --partition-by` sets it
    /// for one table.
    PARTITION_BY = "partition.by",
        Choice("day(_kafka.timestamp)",
            "none, or hour, day, month or year of (COLUMN), bucket(N, COLUMN) or COLUMN, with commas between");
    /// Whether a bad record goes to the table `kafka_errors.TOPIC`, or stops the writer.
    /// `add --errors` sets it for one table.
    ERRORS = "errors", Choice("table", "table or stop");
    /// How long a snapshot stays readable after the next one.
    RETENTION = "snapshot.retention.ms", Number(86_400_000, 1_000..=i64::MAX);
    /// The place of the tables' files: a directory, or `s3://BUCKET/PREFIX`.
    WAREHOUSE = "warehouse", Text("data-lake");
    /// The URL of the S3 service. Readers get it from the catalog.
    S3_ENDPOINT = "s3.endpoint", OptionalText("that of AWS's variables or profile, else Amazon's");
    /// The region that is asked first. Readers get the bucket's own from the catalog.
    S3_REGION = "s3.region", OptionalText("that of AWS's variables or profile, else us-east-1");
    /// Whether the bucket is named in the path, not in the host. Readers get it from the catalog.
    S3_PATH_STYLE = "s3.path-style-access", OptionalFlag("true with an endpoint, or a dot in the name");
    /// The access key for S3. Without it the lake tries AWS's variables, a web identity, the
    /// profile, the container's role and the instance's.
    S3_KEY_ID = "s3.access-key-id", OptionalText("none");
    /// The secret of `s3.access-key-id`.
    S3_SECRET = "s3.secret-access-key", OptionalText("none");
    /// `builtin`, or the URL of your own Iceberg REST catalog.
    CATALOG = "catalog", Text("builtin");
    /// The name by which your catalog knows its warehouse.
    CATALOG_WAREHOUSE = "catalog.warehouse", OptionalText("none");
    /// OAuth's `ID:SECRET` for your catalog.
    CATALOG_CREDENTIAL = "catalog.credential", OptionalText("none");
    /// OAuth's scope for `catalog.credential`.
    CATALOG_SCOPE = "catalog.scope", Text("catalog");
    /// The URL that gives a token for `catalog.credential`.
    CATALOG_TOKEN_URL = "catalog.oauth2-server-uri", OptionalText("the catalog's /v1/oauth/tokens");
    /// A fixed bearer token for your catalog.
    CATALOG_TOKEN = "catalog.token", OptionalText("none");
    /// TLS to your catalog, as for any client.
    CATALOG_SSL = "catalog.ssl.", Prefix;
    /// The schema registry, for records that name their schemas. `ottla up` sets it.
    REGISTRY_URL = "schema.registry.url", OptionalText("none");
    /// How often a request to the registry is repeated, before a writer reports why it waits.
    REGISTRY_RETRIES = "schema.registry.max.retries", Number(1, 0..=INT_MAX);
    /// Further keys of the registry's client, such as `ssl.*`.
    REGISTRY = "schema.registry.", Prefix;
    /// The password for the registry, as `basic.auth.user.info=NAME:SECRET`.
    BASIC_AUTH = "basic.auth.", Prefix;
    /// The token for the registry, as for any of its clients.
    BEARER_AUTH = "bearer.auth.", Prefix;
    /// The group of the instances. A table's lag shows in the group `GROUP-TOPIC`.
    GROUP_ID = "group.id", Text("ottla-lake");
    /// How long the tables of an instance that has died wait for another.
    SESSION_TIMEOUT = "session.timeout.ms", Number(10_000, 1..=INT_MAX);
    /// The time between an instance's heartbeats.
    HEARTBEAT_INTERVAL = "heartbeat.interval.ms", Number(2_000, 1..=INT_MAX);
    /// The compacted topic with the tables' settings and the built-in catalog.
    STORAGE_TOPIC = "storage.topic", Text("_ottla_lake");
    /// The replicas of a new `storage.topic`, or as many as there are brokers.
    REPLICATION_FACTOR = "storage.replication.factor", Number(3, 1..=i16::MAX as i64);
    /// The name of its clients in the brokers' logs and quotas.
    CLIENT_ID = "client.id", Text("ottla-lake");
    /// How long a call to the brokers may take, before a writer reports why it waits.
    API_TIMEOUT = "default.api.timeout.ms", Number(15_000, 0..=INT_MAX);
}

/// The keys that each table may set for itself.
pub(crate) const TABLE_KEYS: [Key<Choice>; 9] = [
    KEEP,
    COLUMNS,
    ROW_RETENTION,
    LOGICAL_TYPES,
    ADOPT,
    MODE,
    COMMIT,
    PARTITION_BY,
    ERRORS,
];

pub(crate) const TABLE: Table = Table {
    name: "lake",
    commands: &["lake"],
    keys: &[CLIENT_KEYS, KEYS, HTTP_KEYS, FILE_KEYS],
    ignored: &[],
    not_built: &[],
};
