//! Kafka's two replication policies, which name remote topics and the mirror's internal topics.

use ottla_connect_api::Config;

use super::cluster::Side;
use super::origins;

pub(super) const HEARTBEATS: &str = "heartbeats";

/// MirrorMaker 2's default or identity replication policy, which names a flow's remote topics and
/// internal topics.
pub(super) struct Policy {
    pub(super) source: String,
    pub(super) target: String,
    separator: String,
    internal_separator: String,
    /// Whether this is `IdentityReplicationPolicy`: topics keep their names, except heartbeats.
    is_identity: bool,
}

impl Policy {
    /// Reads MirrorMaker's replication policy, which names the mirrored topics, from the
    /// connector's configuration.
    pub(super) fn new(config: &Config) -> Self {
        let separator = config.string("replication.policy.separator");
        let is_for_internal = config.boolean("replication.policy.internal.topic.separator.enabled");
        Self {
            source: config.string("source.cluster.alias").to_owned(),
            target: config.string("target.cluster.alias").to_owned(),
            separator: separator.to_owned(),
            internal_separator: if is_for_internal { separator } else { "." }.to_owned(),
            is_identity: config
                .string("replication.policy.class")
                .ends_with("IdentityReplicationPolicy"),
        }
    }

    /// Returns the name of a source topic's remote topic in the target.
    pub(super) fn remote_topic(&self, topic: &str) -> String {
        if self.may_have_cluster_prefix(topic) || self.separator.is_empty() && !self.is_identity {
            format!("{}{}{topic}", self.source, self.separator)
        } else {
            topic.to_owned()
        }
    }

    /// Returns the name in the target cluster of the source cluster's `topic`. When mirroring from
    /// `A` to `B`, `orders` normally becomes `A.orders`. `B.orders` came from the target, and so
    /// maps back to `orders`.
    pub(super) fn target_topic(&self, topic: &str) -> String {
        match topic.split_once(&self.separator) {
            Some((alias, original))
                if alias == self.target && self.may_have_cluster_prefix(topic) =>
            {
                original.to_owned()
            }
            _ => self.remote_topic(topic),
        }
    }

    /// Returns whether a topic may be replicated: it is not internal, and did not come from the
    /// target.
    pub(super) fn may_copy(&self, topic: &str) -> bool {
        let separator = &self.internal_separator;
        let is_internal = topic.starts_with("__")
            || topic.starts_with('.')
            || topic == origins::TOPIC
            || topic.starts_with(origins::MIGRATION_PREFIX)
            || (topic.starts_with("mm2") && topic.ends_with(&format!("{separator}internal")))
            || topic.ends_with(&format!("{separator}checkpoints{separator}internal"));
        let aliases = if self.may_have_cluster_prefix(topic) {
            topic.rsplit_once(&self.separator)
        } else {
            None
        };
        !is_internal
            && aliases.is_none_or(|(aliases, _)| {
                aliases
                    .split(&self.separator)
                    .all(|alias| alias != self.target)
            })
    }

    /// Returns whether `topic` is the heartbeats topic, with or without cluster aliases as a
    /// prefix.
    pub(super) fn is_heartbeats(&self, topic: &str) -> bool {
        topic.rsplit(&self.separator).next() == Some(HEARTBEATS)
    }

    /// Tells whether the identity replication policy mistakes an ordinary topic for a heartbeat
    /// topic, because its name ends with `heartbeats`. Such a topic is renamed when it is
    /// replicated, as in Java's MirrorMaker.
    pub(super) fn is_mistaken_for_heartbeats(&self, topic: &str) -> bool {
        self.is_identity && self.may_have_cluster_prefix(topic) && !self.is_heartbeats(topic)
    }

    /// Returns the name of the checkpoints topic.
    pub(super) fn checkpoints_topic(&self) -> String {
        [&self.source, "checkpoints", "internal"].join(&self.internal_separator)
    }

    /// Returns the name of the offset syncs topic when it is stored in the cluster `holder`. The
    /// name contains the other cluster's alias, as in `mm2-offset-syncs.ALIAS.internal`.
    pub(super) fn offset_syncs_topic(&self, holder: Side) -> String {
        let other = if holder == Side::Source {
            &self.target
        } else {
            &self.source
        };
        ["mm2-offset-syncs", other, "internal"].join(&self.internal_separator)
    }

    /// Tells whether a prefix of this topic's name would denote a source cluster, like `east` in
    /// `east.orders`. Under `IdentityReplicationPolicy` that holds only for heartbeat topics, since
    /// other topics are not renamed.
    fn may_have_cluster_prefix(&self, topic: &str) -> bool {
        !self.separator.is_empty() && (!self.is_identity || topic.ends_with(HEARTBEATS))
    }
}

#[cfg(test)]
mod tests {
    use ottla_connect_api::properties;

    use super::*;
    use crate::mirror::keys;

    fn policy(class: &str, separator: &str) -> Policy {
        let given = [
            ("source.cluster.alias", "a"),
            ("target.cluster.alias", "b"),
            (
                "replication.policy.class",
                &format!("{}.{class}ReplicationPolicy", keys::PACKAGE),
            ),
            ("replication.policy.separator", separator),
        ];
        Policy::new(&keys::common().parse(&properties(given)).unwrap())
    }

    #[test]
    fn a_topic_is_not_copied_back_to_where_it_came_from() {
        let policy = policy("Default", ".");
        let topics = [
            "orders",
            "c.orders",
            "b",
            "b.orders",
            "c.b.orders",
            "c.checkpoints.internal",
            "mm2-x.internal",
        ];
        assert_eq!(
            topics.map(|topic| policy.may_copy(topic)),
            [true, true, true, false, false, false, false]
        );
        assert_eq!(
            ["orders", "b.orders"].map(|topic| policy.target_topic(topic)),
            ["a.orders", "orders"]
        );
    }

    #[test]
    fn the_identity_policy_renames_heartbeats_alone() {
        let policy = policy("Identity", "_");
        assert_eq!(
            ["b_orders", HEARTBEATS].map(|topic| policy.remote_topic(topic)),
            ["b_orders", "a_heartbeats"]
        );
        assert_eq!(
            ["b_orders", "b_heartbeats"].map(|topic| policy.may_copy(topic)),
            [true, false]
        );
        assert_eq!(
            ["device-heartbeats", "b_heartbeats"]
                .map(|topic| policy.is_mistaken_for_heartbeats(topic)),
            [true, false]
        );
        assert_eq!(
            policy.offset_syncs_topic(Side::Source),
            "mm2-offset-syncs_b_internal"
        );
    }
}
