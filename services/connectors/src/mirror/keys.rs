//! The keys that the three connectors share.

use ottla_connect_api::{Config, ConfigDef, ConfigKey, Error, Result};
use ottla_pattern::JavaPattern;

pub(super) const PACKAGE: &str = "org.apache.kafka.connect.mirror";

/// Defines the configuration keys that MirrorMaker's source, checkpoint and heartbeat connectors
/// share.
pub(super) fn common() -> ConfigDef {
    let policies = ["DefaultReplicationPolicy", "IdentityReplicationPolicy"]
        .map(|name| format!("{PACKAGE}.{name}"));
    let definition = ConfigDef::new()
        .define(
            ConfigKey::boolean("enabled")
                .default(true)
                .low()
                .doc("Whether this flow is mirrored."),
        )
        .define(
            ConfigKey::string("source.cluster.alias")
                .high()
                .doc("The name of the cluster that is read."),
        )
        .define(
            ConfigKey::string("target.cluster.alias")
                .default("target")
                .high()
                .doc("The name of the cluster that is written."),
        )
        .define(
            ConfigKey::long("admin.timeout.ms")
                .default(60_000)
                .at_least(1)
                .low()
                .doc("How long a call to a cluster may take."),
        )
        .define(
            ConfigKey::class("replication.policy.class")
                .default(&policies[0])
                .one_of(&[&policies[0], &policies[1]])
                .low()
                .doc("Whether a copy's name begins with the source's alias, or is the original's."),
        )
        .define(
            ConfigKey::string("replication.policy.separator")
                .default(".")
                .low()
                .doc("Stands between the alias and the topic."),
        )
        .define(
            ConfigKey::boolean("replication.policy.internal.topic.separator.enabled")
                .default(true)
                .low()
                .doc("Whether the names of the mirror's own topics have that separator too."),
        )
        .only(
            "forwarding.admin.class",
            "org.apache.kafka.clients.admin.ForwardingAdmin",
        )
        .only(
            "topic.filter.class",
            &format!("{PACKAGE}.DefaultTopicFilter"),
        )
        .only(
            "group.filter.class",
            &format!("{PACKAGE}.DefaultGroupFilter"),
        )
        .only(
            "config.property.filter.class",
            &format!("{PACKAGE}.DefaultConfigPropertyFilter"),
        );

    ["source", "target"]
        .into_iter()
        .fold(definition, |definition, side| {
            let servers = ConfigKey::string(format!("{side}.cluster.bootstrap.servers"))
                .optional()
                .high();
            definition.define(servers.doc(format!(
                "Brokers of the {side}. Other keys of a client take the same prefix."
            )))
        })
}

/// Adds the settings that MirrorMaker's source and checkpoint connectors share to `definition`: the
/// topic filters and the offset sync options.
pub(super) fn with_topics(definition: ConfigDef) -> ConfigDef {
    definition
        .define(
            ConfigKey::list("topics")
                .default(".*")
                .pattern()
                .high()
                .doc("Patterns of the topics to mirror."),
        )
        .define(
            ConfigKey::list("topics.exclude")
                .default(r"mm2.*\.internal, .*\.replica, __.*")
                .pattern()
                .high()
                .doc("Patterns of topics that are left out in any case."),
        )
        .define(
            ConfigKey::string("offset-syncs.topic.location")
                .default("source")
                .one_of(&["source", "target"])
                .low()
                .doc("The cluster that holds the offset syncs."),
        )
        .define(
            ConfigKey::boolean("emit.offset-syncs.enabled")
                .default(true)
                .low()
                .doc("Whether offset syncs are written. Checkpoints need them."),
        )
}

/// Defines the two settings of a periodic mirroring job, `NAME.enabled` and
/// `NAME.interval.seconds`. `default` holds their defaults in that order. `work` describes the job
/// in their help texts.
pub(super) fn with_periodic_job(
    definition: ConfigDef,
    name: &str,
    default: (bool, i64),
    work: &str,
) -> ConfigDef {
    definition
        .define(
            ConfigKey::boolean(format!("{name}.enabled"))
                .default(default.0)
                .low()
                .doc(format!("Whether {work}.")),
        )
        .define(
            ConfigKey::long(format!("{name}.interval.seconds"))
                .default(default.1)
                .low()
                .doc(format!("How often {work}.")),
        )
}

/// Defines a configuration key for a replication factor. `topics` is the phrase in the key's help
/// text that says which topics it applies to.
pub(super) fn replication_factor_key(key: &str, default: i16, topics: &str) -> ConfigKey {
    let doc =
        format!("The replicas of {topics}. Unless it is set, there are no more than brokers.");
    ConfigKey::short(key).default(default).low().doc(doc)
}

/// A filter of topic or group names, with patterns to include and to exclude.
pub(super) struct Filter {
    include: Vec<JavaPattern>,
    exclude: Vec<JavaPattern>,
}

impl Filter {
    /// Builds a MirrorMaker filter from the patterns to include, in the setting `name`, and those
    /// to exclude: for example, from `topics` and `topics.exclude`.
    pub(super) fn new(config: &Config, name: &str) -> Result<Self> {
        Ok(Self {
            include: patterns(config, name)?,
            exclude: patterns(config, &format!("{name}.exclude"))?,
        })
    }

    /// Returns whether the name matches an include pattern and no exclude pattern.
    pub(super) fn accepts(&self, name: &str) -> bool {
        matches_any(&self.include, name) && !matches_any(&self.exclude, name)
    }
}

/// Compiles the list of Java regular expressions in the setting `key`.
pub(super) fn patterns(config: &Config, key: &str) -> Result<Vec<JavaPattern>> {
    config
        .list(key)
        .iter()
        .map(|pattern| JavaPattern::new(pattern).map_err(|error| Error::setting(key, error)))
        .collect()
}

pub(super) fn matches_any(patterns: &[JavaPattern], name: &str) -> bool {
    patterns
        .iter()
        .any(|pattern| pattern.matches(name) == Ok(true))
}
