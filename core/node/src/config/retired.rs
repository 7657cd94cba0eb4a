//! Keys that Kafka had before 4.0, and what took their place.

/// A configuration key that Kafka removed in 4.0 or earlier, with advice for those who still set
/// it.
#[derive(Clone, Copy, Debug)]
pub(super) struct RetiredKey {
    name: &'static str,
    /// The advice shown to the operator.
    pub advice: &'static str,
    /// Whether the value `true` asks for a protection that Ottla lacks, and so prevents the start.
    pub(crate) protects: bool,
}

const NOTHING: &str = "there is nothing to do";
const QUOTA: &str = "kafka-configs --alter --entity-type clients --entity-default sets producer_byte_rate and consumer_byte_rate";
const TIMESTAMPS: &str =
    "log.message.timestamp.before.max.ms and log.message.timestamp.after.max.ms took its place";
const ZOOKEEPER: &str = "there is no connection to ZooKeeper that it could pace or protect";

/// Declares a key that Kafka has removed, with advice for those who still set it.
const fn retired_key(name: &'static str, advice: &'static str) -> RetiredKey {
    RetiredKey {
        name,
        advice,
        protects: false,
    }
}

const RETIRED: &[RetiredKey] = &[
    retired_key("auto.include.jmx.reporter", NOTHING),
    retired_key(
        "broker.id.generation.enable",
        "a broker without a number is given one",
    ),
    retired_key(
        "control.plane.listener.name",
        "controller.listener.names took its place",
    ),
    retired_key("controlled.shutdown.max.retries", NOTHING),
    retired_key("controlled.shutdown.retry.backoff.ms", NOTHING),
    retired_key(
        "delegation.token.master.key",
        "delegation.token.secret.key took its place",
    ),
    retired_key("group.coordinator.new.enable", NOTHING),
    retired_key(
        "inter.broker.protocol.version",
        "kafka-features --upgrade --release-version took its place",
    ),
    retired_key("leader.imbalance.per.broker.percentage", NOTHING),
    retired_key("log.message.downconversion.enable", NOTHING),
    retired_key("log.message.format.version", NOTHING),
    retired_key("log.message.timestamp.difference.max.ms", TIMESTAMPS),
    retired_key("message.timestamp.difference.max.ms", TIMESTAMPS),
    retired_key("offsets.commit.required.acks", NOTHING),
    retired_key("password.encoder.cipher.algorithm", NOTHING),
    retired_key("password.encoder.iterations", NOTHING),
    retired_key("password.encoder.key.length", NOTHING),
    retired_key("password.encoder.keyfactory.algorithm", NOTHING),
    retired_key("password.encoder.old.secret", NOTHING),
    retired_key("password.encoder.secret", NOTHING),
    retired_key("quota.consumer.default", QUOTA),
    retired_key("quota.producer.default", QUOTA),
    retired_key(
        "reserved.broker.max.id",
        "numbers that are given begin at 1001",
    ),
    RetiredKey {
        name: "zookeeper.set.acl",
        advice: ZOOKEEPER,
        protects: true,
    },
    RetiredKey {
        name: "zookeeper.ssl.client.enable",
        advice: ZOOKEEPER,
        protects: true,
    },
    retired_key("zookeeper.metadata.migration.enable", NOTHING),
];

/// Looks up a configuration key that Kafka had only before 4.0. Every `zookeeper.*` key counts as
/// one.
pub(super) fn find(name: &str) -> Option<&'static RetiredKey> {
    const OF_ZOOKEEPER: RetiredKey = retired_key("zookeeper.", ZOOKEEPER);
    let of_zookeeper = || name.starts_with(OF_ZOOKEEPER.name).then_some(&OF_ZOOKEEPER);
    RETIRED
        .iter()
        .find(|retired| retired.name == name)
        .or_else(of_zookeeper)
}
