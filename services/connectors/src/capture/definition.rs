//! The keys of Debezium's `PostgresConnector`.

use ottla_connect_api::{Config, ConfigDef, ConfigKey, Error, Result};

pub(super) const UNICODE_TOPICS: &str = "io.debezium.schema.SchemaUnicodeTopicNamingStrategy";
const PLAIN_TOPICS: &str = "io.debezium.schema.SchemaTopicNamingStrategy";

/// Keys that would change the events. Keys that only tune threads and queues are ignored.
const NOT_BUILT: &[&str] = &[
    "column.mask.hash.",
    "column.propagate.source.type",
    "converters",
    "database.connection.factory.class",
    "database.sslfactory",
    "datatype.propagate.source.type",
    "driver.",
    "post.processors",
    "slot.stream.params",
];
/// The keys before Debezium 2, and their present names.
const RENAMED: [(&str, &str); 8] = [
    ("column.blacklist", "column.exclude.list"),
    ("column.whitelist", "column.include.list"),
    ("database.server.name", "topic.prefix"),
    ("schema.blacklist", "schema.exclude.list"),
    ("schema.whitelist", "schema.include.list"),
    ("table.blacklist", "table.exclude.list"),
    ("table.whitelist", "table.include.list"),
    ("toasted.value.placeholder", "unavailable.value.placeholder"),
];
/// Older settings, and the present ones that mean the same.
const REPLACED: [[(&str, &str); 2]; 2] = [
    [
        ("sanitize.field.names", "true"),
        ("field.name.adjustment.mode", "avro"),
    ],
    [
        ("truncate.handling.mode", "skip"),
        ("skipped.operations", "t"),
    ],
];
const ONLY: &[(&str, &str)] = &[
    ("database.ssl", "false"),
    ("include.schema.comments", "false"),
    ("snapshot.query.mode", "select_all"),
    (
        "sourceinfo.struct.maker",
        "io.debezium.connector.postgresql.PostgresSourceInfoStructMaker",
    ),
    ("table.ignore.builtin", "true"),
    (
        "transaction.metadata.factory",
        "io.debezium.pipeline.txmetadata.DefaultTransactionMetadataFactory",
    ),
    ("xmin.fetch.interval.ms", "0"),
];

/// Defines the configuration keys of the PostgreSQL change data capture connector.
pub(super) fn definition() -> ConfigDef {
    let definition = ConfigDef::new()
        .group("Connection", connection_keys())
        .group("Replication", replication_keys())
        .group("Filters", filter_keys())
        .group("Snapshot", snapshot_keys())
        .group("Signals", super::signals::keys())
        .group("Events", event_keys())
        .group("Types", type_mapping_keys());
    ONLY.iter().fold(
        definition.not_built(NOT_BUILT),
        |definition, (key, value)| definition.only(key, value),
    )
}

/// Translates the capture connector's older configuration keys to their current names. If both
/// forms are set, the current key wins.
pub(super) fn translate_legacy_keys(config: &Config) -> Result<Config> {
    let given = config.originals();
    let mut all = config.originals().clone();
    let renamed = RENAMED
        .into_iter()
        .filter_map(|(old, new)| Some((new, given.get(old)?.as_str())));
    let replaced = REPLACED.into_iter().filter(|[(old, value), _]| {
        given
            .get(*old)
            .is_some_and(|actual| actual.trim() == *value)
    });
    for (key, value) in renamed.chain(replaced.map(|[_, new]| new)) {
        all.entry(key.to_owned())
            .or_insert_with(|| value.to_owned());
    }

    let config = definition().parse(&all)?;
    let missing = "Missing required configuration \"topic.prefix\" which has no default value.";
    if config.optional("topic.prefix").is_some() {
        Ok(config)
    } else {
        Err(Error::setting("topic.prefix", missing))
    }
}

/// Defines a string setting that accepts only `values`, the first of which is the default.
fn choice(name: &str, values: &[&str], doc: &str) -> ConfigKey {
    ConfigKey::string(name)
        .default(values[0])
        .one_of(values)
        .doc(doc)
}

/// Defines an optional string setting.
fn text(name: &str, doc: &str) -> ConfigKey {
    ConfigKey::string(name).optional().doc(doc)
}

/// Defines a boolean setting.
fn flag(name: &str, default: bool, doc: &str) -> ConfigKey {
    ConfigKey::boolean(name).default(default).doc(doc)
}

/// Returns a validator that accepts only allowed characters; `letters` describes them in its error.
fn character_validator(
    letters: &'static str,
    is_allowed: fn(char) -> bool,
) -> impl Fn(&str) -> Result<(), String> {
    move |text| {
        if text.chars().all(is_allowed) {
            Ok(())
        } else {
            Err(format!("It may have only {letters}"))
        }
    }
}

/// Defines the `database.*` settings.
fn connection_keys() -> [ConfigKey; 15] {
    let modes = [
        "prefer",
        "disable",
        "allow",
        "require",
        "verify-ca",
        "verify-full",
    ];
    [
        ConfigKey::string("database.hostname").non_empty().high().doc("The server's host."),
        ConfigKey::int("database.port").default(5432).between(1, 65_535).high().doc("The server's port."),
        ConfigKey::string("database.user").non_empty().high().doc("A user with the attribute REPLICATION."),
        ConfigKey::password("database.password").optional().high().doc("The user's password."),
        ConfigKey::string("database.dbname")
            .non_empty()
            .high()
            .doc("The database whose changes are captured."),
        choice(
            "database.sslmode",
            &modes,
            "Whether the connection is encrypted, and how the server is checked.",
        ),
        text("database.sslrootcert", "A file with the certificates that the server's is checked against.")
            .path(),
        text("database.sslrootpem", "Those certificates themselves, as PEM."),
        text("database.sslcert", "A file with the client's certificate.").path(),
        text("database.sslkey", "A file with the client's key: PEM, DER or PKCS #12.").path(),
        ConfigKey::password("database.sslpassword").optional().doc("The password of that key."),
        choice(
            "database.channelBinding",
            &["prefer", "disable", "require"],
            "Whether the login also proves that no other server stands between (SCRAM-SHA-256-PLUS).",
        )
        .low(),
        text(
            "database.requireAuth",
            "The methods by which the server may ask for the password, such as scram-sha-256.",
        )
        .low(),
        text(
            "database.initial.statements",
            "SQL for the start of each connection that is not for replication.",
        )
        .low(),
        flag(
            "database.trust.search.path",
            true,
            "With false, SQL from settings is refused if other users can put code into the search path. \
             Only true silences the warning.",
        )
        .low(),
    ]
}

/// Defines the settings for the replication slot, the publication and heartbeats.
fn replication_keys() -> [ConfigKey; 14] {
    let slot = character_validator(
        "a-z, 0-9 and _",
        |letter| matches!(letter, 'a'..='z' | '0'..='9' | '_'),
    );
    [
        choice(
            "plugin.name",
            &["pgoutput", "decoderbufs", "wal2json"],
            "The decoding plugin. PostgreSQL's own, pgoutput, is used in any case.",
        ),
        flag("slot.failover", false, "Whether a new slot is copied to standbys, from PostgreSQL 17 on."),
        choice(
            "offset.mismatch.strategy",
            &["trust_offset", "trust_slot", "trust_greater_lsn", "no_validation"],
            "With trust_offset, a slot that is ahead of the offset counts as lost. The others warn.",
        ),
        text(
            "slot.name",
            "The replication slot, which is created if it is missing. Each connector needs its own.",
        )
        .default("debezium")
        .non_empty()
        .check(slot),
        flag(
            "slot.drop.on.stop",
            false,
            "Whether the slot is dropped when the task stops. Changes are then missed.",
        ),
        text("publication.name", "The publication whose tables the server sends.")
            .default("dbz_publication")
            .non_empty(),
        choice(
            "publication.autocreate.mode",
            &["all_tables", "filtered", "no_tables", "disabled"],
            "What a missing publication is created for. With filtered, newly captured tables are added.",
        ),
        flag(
            "publish.via.partition.root",
            false,
            "Whether a new publication names the partitioned table, not its partitions.",
        ),
        text(
            "replica.identity.autoset.values",
            "PATTERN:IDENTITY,… sets the replica identity of tables, such as public.*:FULL.",
        ),
        ConfigKey::int("status.update.interval.ms")
            .default(10_000)
            .at_least(1)
            .doc("How often the server is told that the task lives."),
        flag("flush.lsn.source", true, "The old name of lsn.flush.mode; false is manual.").low(),
        choice(
            "lsn.flush.mode",
            &["connector", "connector_and_driver", "manual"],
            "With manual the slot is never advanced, and the server keeps its log.",
        )
        .low(),
        ConfigKey::int("heartbeat.interval.ms")
            .default(0)
            .at_least(0)
            .doc("How often a heartbeat is written; 0 is never. An idle slot advances without it."),
        text("heartbeat.action.query", "SQL to run at each heartbeat.").low(),
    ]
}

/// Defines the settings that select the schemas, tables, columns, messages and operations to
/// capture.
fn filter_keys() -> [ConfigKey; 10] {
    let list = |name, doc| ConfigKey::list(name).optional().doc(doc);
    [
        list(
            "schema.include.list",
            "Regular expressions for the schemas to capture.",
        )
        .high(),
        list(
            "schema.exclude.list",
            "Regular expressions for the schemas not to capture.",
        ),
        list(
            "table.include.list",
            "Regular expressions for the SCHEMA.TABLE to capture.",
        )
        .high(),
        list(
            "table.exclude.list",
            "Regular expressions for the SCHEMA.TABLE not to capture.",
        ),
        list(
            "column.include.list",
            "Regular expressions for the SCHEMA.TABLE.COLUMN that values have.",
        ),
        list(
            "column.exclude.list",
            "Regular expressions for the SCHEMA.TABLE.COLUMN that values do not have.",
        ),
        list(
            "message.prefix.include.list",
            "Regular expressions for the prefixes of logical messages to capture.",
        ),
        list(
            "message.prefix.exclude.list",
            "Regular expressions for the prefixes of logical messages not to capture.",
        ),
        list(
            "skipped.operations",
            "The operations that give no event: c, u, d, t (truncate), or none.",
        )
        .default("none")
        .one_of(&["c", "u", "d", "t", "none"])
        .low(),
        flag(
            "skip.messages.without.change",
            false,
            "Whether an update of no captured column is skipped. It needs REPLICA IDENTITY FULL.",
        ),
    ]
}

/// Defines the settings for reading a table's existing rows. They include `ottla.exact.copies`,
/// which has a table read again after a migration that may have changed its values.
fn snapshot_keys() -> [ConfigKey; 8] {
    [
        ConfigKey::string(super::exact::ID_KEY)
            .default("")
            .low()
            .doc("Tells the events of exact copies from those of an earlier capture of the same name."),
        flag(
            super::exact::KEY,
            false,
            "Whether copies follow every migration, and events lose no value. ottla capture sets it.",
        ),
        flag(
            super::exact::KEYLESS_KEY,
            false,
            "Whether exact copies set REPLICA IDENTITY FULL on the tables that have no key.",
        )
        .low(),
        ConfigKey::long(super::exact::RECOPY_KEY)
            .default(604_800_000_i64)
            .low()
            .doc("How long after losing a row a table without a key is copied again; -1 for never."),
        choice(
            "snapshot.mode",
            &["initial", "always", "initial_only", "no_data", "never", "when_needed", "exported"],
            "When the existing rows are read: at the first start, at each, at the first with no changes \
             after it, never, or also when the slot is lost.",
        ),
        ConfigKey::list("snapshot.include.collection.list")
            .optional()
            .doc("Regular expressions for the captured tables whose rows are read."),
        text(
            "snapshot.select.statement.overrides",
            "The SCHEMA.TABLE,… that are read by the query in \
             snapshot.select.statement.overrides.SCHEMA.TABLE.",
        ),
        choice(
            "snapshot.locking.mode",
            &["none", "shared", "minimal"],
            "With shared, no table can be altered during a snapshot.",
        )
        .low(),
    ]
}

/// Defines the connector's configuration keys that control the topic names, record keys and format
/// of change events.
fn event_keys() -> [ConfigKey; 13] {
    let topic = || {
        character_validator("letters, digits, '.', '_' and '-'", |letter| {
            letter.is_ascii_alphanumeric() || "._-".contains(letter)
        })
    };
    let adjustments = ["none", "avro", "avro_unicode"];
    [
        ConfigKey::string("topic.prefix")
            .optional()
            .check(topic())
            .high()
            .doc("A table's topic is PREFIX.SCHEMA.TABLE. It also names the offsets."),
        text("topic.delimiter", "The text between the parts of a topic.")
            .default(".")
            .check(topic())
            .low(),
        ConfigKey::class("topic.naming.strategy")
            .default(PLAIN_TOPICS)
            .one_of(&[PLAIN_TOPICS, UNICODE_TOPICS])
            .doc(
                "Whether a letter that no topic may have becomes _ or, as Hangul needs it, _uXXXX.",
            ),
        text(
            "topic.transaction",
            "The last part of the topic of transactions.",
        )
        .default("transaction")
        .check(topic())
        .low(),
        text(
            "topic.heartbeat.prefix",
            "The first part of the topic of heartbeats.",
        )
        .default("__debezium-heartbeat")
        .check(topic())
        .low(),
        text(
            "heartbeat.topics.prefix",
            "The old name of topic.heartbeat.prefix.",
        )
        .check(topic())
        .low(),
        text(
            "message.key.columns",
            "TABLE:COLUMN,COLUMN;… as regular expressions: the keys of tables, in the place of their \
             primary keys.",
        ),
        flag(
            "tombstones.on.delete",
            true,
            "Whether a record without a value follows a delete.",
        ),
        flag(
            "provide.transaction.metadata",
            false,
            "Whether the start and end of each transaction are written to a topic.",
        )
        .low(),
        flag(
            "extended.headers.enabled",
            true,
            "Whether each event has the headers __debezium.context.*.",
        )
        .low(),
        choice(
            "schema.name.adjustment.mode",
            &adjustments,
            "How the names of schemas are made fit for Avro.",
        )
        .low(),
        choice(
            "field.name.adjustment.mode",
            &adjustments,
            "How the names of fields are made fit for Avro.",
        )
        .low(),
        ConfigKey::int("max.batch.size")
            .default(2048)
            .at_least(1)
            .doc("The most events of one poll."),
    ]
}

/// Defines the settings that map PostgreSQL's types to Connect's.
fn type_mapping_keys() -> [ConfigKey; 9] {
    let precisions = [
        "adaptive",
        "adaptive_time_microseconds",
        "connect",
        "isostring",
        "microseconds",
        "nanoseconds",
    ];
    [
        choice(
            "decimal.handling.mode",
            &["precise", "double", "string"],
            "The type of numeric and money.",
        ),
        choice(
            "time.precision.mode",
            &precisions,
            "The types of date, time and timestamp. With connect they are Connect's own.",
        ),
        choice(
            "binary.handling.mode",
            &["bytes", "base64", "base64-url-safe", "hex"],
            "The form of bytea.",
        )
        .low(),
        ConfigKey::int("money.fraction.digits")
            .default(2)
            .between(0, 10)
            .low()
            .doc("The scale of money, unless lc_monetary has more digits."),
        choice(
            "hstore.handling.mode",
            &["json", "map"],
            "The form of hstore.",
        )
        .low(),
        choice(
            "interval.handling.mode",
            &["numeric", "string"],
            "Whether an interval is microseconds or text of ISO 8601.",
        )
        .low(),
        flag(
            "include.unknown.datatypes",
            false,
            "Whether a column of an unknown type is given as the bytes of its text, or left out.",
        ),
        text(
            "unavailable.value.placeholder",
            "What stands for a large value that an update has not changed.",
        )
        .default("__debezium_unavailable_value"),
        choice(
            "event.converting.failure.handling.mode",
            &["fail", "warn", "skip"],
            "Whether a value that an optional field cannot hold, such as a decimal NaN, fails the task or \
             becomes null.",
        ),
    ]
}
