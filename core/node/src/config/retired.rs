//! Keys that Kafka had before 4.0, and what took their place.

/// A configuration key that Kafka removed in 4.0 or earlier, with advice for those who still set
/// it.
#[derive(Clone, Copy, Debug)]
pub(super) struct Retired {
    name: &'static str,
    /// The advice shown to the operator.
    pub advice: &'static str,
    /// Whether the value `true` asks for a protection that Ottla lacks, and so prevents the start.
    pub protects: bool,
}

const NOTHING: &str = "there is nothing to do";
const QUOTA: &str = "kafka-configs --alter --entity-type clients --entity-default sets producer_byte_rate and consumer_byte_rate";
const TIMESTAMPS: &str =
    "log.message.timestamp.before.max.ms and log.message.timestamp.after.max.ms took its place";
const ZOOKEEPER: &str = "there is no connection to ZooKeeper that it could pace or protect";

/// Declares a key that Kafka has removed, with advice for those who still set it.
const fn gone(name: &'static str, advice: &'static str) -> Retired {
    Retired { name, advice, protects: false }
}

const RETIRED: &[Retired] = &[
    gone("auto.include.jmx.reporter", NOTHING),
    gone("broker.id.generation.enable", "a broker without a number is given one"),
    gone("control.plane.listener.name", "controller.listener.names took its place"),
    gone("controlled.shutdown.max.retries", NOTHING),
    gone("controlled.shutdown.retry.backoff.ms", NOTHING),
    gone("delegation.token.master.key", "delegation.token.secret.key took its place"),
    gone("group.coordinator.new.enable", NOTHING),
    gone("inter.broker.protocol.version", "kafka-features --upgrade --release-version took its place"),
    gone("leader.imbalance.per.broker.percentage", NOTHING),
    gone("log.message.downconversion.enable", NOTHING),
    gone("log.message.format.version", NOTHING),
    gone("log.message.timestamp.difference.max.ms", TIMESTAMPS),
    gone("message.timestamp.difference.max.ms", TIMESTAMPS),
    gone("offsets.commit.required.acks", NOTHING),
    gone("password.encoder.cipher.algorithm", NOTHING),
    gone("password.encoder.iterations", NOTHING),
    gone("password.encoder.key.length", NOTHING),
    gone("password.encoder.keyfactory.algorithm", NOTHING),
    gone("password.encoder.old.secret", NOTHING),
    gone("password.encoder.secret", NOTHING),
    gone("quota.consumer.default", QUOTA),
    gone("quota.producer.default", QUOTA),
    gone("reserved.broker.max.id", "numbers that are given begin at 1001"),
    Retired { name: "zookeeper.set.acl", advice: ZOOKEEPER, protects: true },
    Retired { name: "zookeeper.ssl.client.enable", advice: ZOOKEEPER, protects: true },
    gone("zookeeper.metadata.migration.enable", NOTHING),
];

/// Looks up a retired key. Every `zookeeper.*` key counts as one.
pub(super) fn find(name: &str) -> Option<&'static Retired> {
    const OF_ZOOKEEPER: Retired = gone("zookeeper.", ZOOKEEPER);
    let of_zookeeper = || name.starts_with(OF_ZOOKEEPER.name).then_some(&OF_ZOOKEEPER);
    RETIRED.iter().find(|retired| retired.name == name).or_else(of_zookeeper)
}
