//! Our own keys, which Kafka does not know.

use super::rows::*;

keys! { KEYS: Broker, internal = false;
    /// Whether the controller moves replicas and chooses voters by itself. The first `--join` turns
    /// it on, unless it is set.
    "confluent.balancer.enable" Boolean = "false", Any, Medium, ClusterWide, Honoured;
    /// How long a broker is down before the balancer replaces its replicas; -1 for never.
    "confluent.balancer.heal.broker.failure.threshold.ms" Long = "900000", AtLeast(-1), Medium, ClusterWide, Honoured;
    /// The rate at which a broker copies the replicas that the balancer gives it, in addition to
    /// their new records.
    "confluent.balancer.throttle.bytes.per.second" Long = "10485760", AtLeast(1), Medium, ClusterWide, Honoured;
    /// Whether a dead broker is fenced before its session times out: its connection to the
    /// controller has closed, and its address has refused two connections. A dead active controller
    /// is replaced in the same way.
    "ottla.broker.fast.fencing.enable" Boolean = "true", Any, Medium, ReadOnly, Honoured;
    /// Whether clients may push the metrics that a subscription asks for (KIP-714). `/metrics` then
    /// shows them.
    "ottla.client.telemetry.enable" Boolean = "false", Any, Medium, ReadOnly, Honoured;
    /// The URL of the Connect worker that the console shows. `ottla up` sets it.
    "ottla.console.connect.url" String = "", Any, Low, ReadOnly, Honoured;
    /// The URL of the lake that the console shows.
    "ottla.console.lake.url" String = "", Any, Low, ReadOnly, Honoured;
    /// The URL of the schema registry that the console shows.
    "ottla.console.registry.url" String = "", Any, Low, ReadOnly, Honoured;
    /// The URL of the SQL server that the console shows.
    "ottla.console.sql.url" String = "", Any, Low, ReadOnly, Honoured;
    /// Further host names by which browsers may call this node, such as a proxy's.
    "ottla.http.host.names" List = "", Distinct, Low, ReadOnly, Honoured;
    /// The `host:port` of the playground, the console, `/health` and `/metrics`. An empty value
    /// turns HTTP off.
    "ottla.http.listeners" List = "127.0.0.1:8080", Distinct, Medium, ReadOnly, Honoured;
    /// The `host:port` of the same pages over TLS, configured by `ssl.*` or
    /// `listener.name.https.ssl.*`.
    "ottla.https.listeners" List = "", Distinct, Medium, ReadOnly, Honoured;
    /// A lag of up to so many offsets counts as none (`allowed-lag` of Burrow).
    "ottla.lag.allowed.lag" Long = "0", AtLeast(0), Low, ReadOnly, Honoured;
    /// Whether the node watches the lag of all groups, from the first time that it is asked.
    "ottla.lag.enable" Boolean = "true", Any, Low, ReadOnly, Honoured;
    /// The rules that give a lag its status. `ottla` are Burrow's without their false alarms.
    "ottla.lag.rules" String = "ottla", OneOf(&["ottla", "burrow"]), Low, ReadOnly, Honoured;
    /// The status of a group at which an incident opens.
    "ottla.lag.webhook.threshold" String = "WARN", OneOf(&["WARN", "ERR"]), Low, ReadOnly, Honoured;
    /// A URL that gets a JSON POST when an incident opens and when it closes.
    "ottla.lag.webhook.url" Password = null, Any, Low, ReadOnly, Honoured;
    /// Whether `max.compaction.lag.ms` also holds for a partition that gets no more records. In
    /// Apache Kafka it does not.
    "ottla.log.cleaner.idle.enable" Boolean = "true", Any, Low, ReadOnly, Honoured;
    /// How long a partition is idle before it is synced to disk. A synced partition needs no
    /// recovery after a crash.
    "ottla.log.flush.idle.ms" Long = "60000", AtLeast(1), Low, ReadOnly, Honoured;
    /// The size to which each log directory's journal may grow.
    "ottla.log.journal.bytes" Long = "67108864", Between(8_192, 1 << 30), Low, ReadOnly, Honoured;
    /// Log directories (by `directory.id`) and partitions (`orders-1`) whose files are lost for
    /// good. Their replicas start empty. A node that refuses to start prints the value to set.
    /// `*` stands for all missing replicas that no other broker has.
    "ottla.log.lost" List = "", Distinct, Low, ReadOnly, Honoured;
    /// Space in each log directory that is reserved for deletion, checkpoints and compaction on a
    /// full disk.
    "ottla.log.reserve.bytes" Long = "1048576", Between(0, 1 << 40), Low, ReadOnly, Honoured;
    /// How long a file operation may take before its log directory counts as stalled, and gives up
    /// its leaderships.
    "ottla.log.stall.timeout.ms" Long = "5000", Between(500, 86_400_000), Medium, ReadOnly, Honoured;
    /// How records reach the disk before they are acknowledged. With `journal` all partitions of a
    /// log directory share one sync, and `batch` syncs each segment. With `none`, as in Apache
    /// Kafka, a power cut can lose acknowledged records.
    "ottla.log.sync" String = "journal", OneOf(&["none", "batch", "journal"]), Medium, ReadOnly, Honoured;
    /// Memory for records that are read from tiered storage. The shards have equal shares.
    "ottla.remote.cache.bytes" Long = "268435456", AtLeast(1), Low, ReadOnly, Honoured;
    /// Turns tiered storage on: `s3://BUCKET/PREFIX`, or a directory that all brokers share.
    "ottla.remote.storage" String = "", Any, Medium, ReadOnly, Honoured;
    /// The number of shards among which a node divides its partitions; 0 means one for each core
    /// up to 8, or the next multiple of the number of log directories.
    "ottla.shards" Int = "0", Between(0, 1024), Medium, ReadOnly, Honoured;
    /// The four letter words that are answered (`4lw.commands.whitelist` of ZooKeeper); `*` for
    /// all.
    "ottla.zookeeper.4lw.commands.whitelist" List = "srvr", Distinct, Low, ReadOnly, Honoured;
    /// The `host:port` of ZooKeeper's protocol. It is 127.0.0.1:2181 by default if `listeners` is
    /// not set either.
    "ottla.zookeeper.listeners" List = "", Distinct, Medium, ReadOnly, Honoured;
    /// Whether the node keeps a replica of the znodes even without a listener. `--join` sets it.
    "ottla.zookeeper.replica.enable" Boolean = "false", Any, Low, ReadOnly, Honoured;
    /// Maximum number of ZooKeeper connections from one address (`maxClientCnxns`); 0 for no limit.
    "ottla.zookeeper.max.client.cnxns" Int = "60", AtLeast(0), Medium, ReadOnly, Honoured;
    /// Maximum session timeout of a ZooKeeper client (`maxSessionTimeout`).
    "ottla.zookeeper.max.session.timeout.ms" Int = "60000", AtLeast(1), Low, ReadOnly, Honoured;
    /// Minimum session timeout of a ZooKeeper client (`minSessionTimeout`).
    "ottla.zookeeper.min.session.timeout.ms" Int = "6000", AtLeast(1), Low, ReadOnly, Honoured;
    /// The `host:port` of ZooKeeper's protocol over TLS (`secureClientPort`), configured by `ssl.*`
    /// or `listener.name.zookeeper.ssl.*`.
    "ottla.zookeeper.secure.listeners" List = "", Distinct, Medium, ReadOnly, Honoured;
}
