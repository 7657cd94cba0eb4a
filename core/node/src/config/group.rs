//! The broker's keys for groups: assignors, protocols, and the rules between them.

use super::fields::FromValue;
use super::{BrokerConfig, ConfigError};

/// Assignors by name, and by the class that a configuration may name instead.
const CONSUMER_ASSIGNORS: &[(&str, &str)] = &[
    ("uniform", "assignor.UniformAssignor"),
    ("range", "assignor.RangeAssignor"),
];
const SHARE_ASSIGNORS: &[(&str, &str)] = &[("simple", "assignor.SimpleAssignor")];
const STREAMS_ASSIGNORS: &[(&str, &str)] = &[("sticky", "streams.assignor.StickyTaskAssignor")];

/// Returns the short name of the assignor `given` by short name or Java class name, or `None` if it
/// is unknown. `known` pairs each short name with its class.
fn resolve_assignor_name(known: &[(&'static str, &str)], given: &str) -> Option<&'static str> {
    let class = given.strip_prefix("org.apache.kafka.coordinator.group.");
    known
        .iter()
        .find(|(name, known_class)| *name == given || Some(*known_class) == class)
        .map(|(name, _)| *name)
}

impl BrokerConfig {
    /// Returns `group.consumer.assignors` by their short names. The first is the default.
    pub(crate) fn consumer_assignors(&self) -> Vec<&'static str> {
        let given = self.group_list("group.consumer.assignors");
        given
            .iter()
            .filter_map(|given| resolve_assignor_name(CONSUMER_ASSIGNORS, given))
            .collect()
    }

    /// Whether `group.coordinator.rebalance.protocols` names `protocol`.
    pub(crate) fn has_rebalance_protocol(&self, protocol: &str) -> bool {
        self.group_list("group.coordinator.rebalance.protocols")
            .iter()
            .any(|given| given == protocol)
    }

    /// Tells whether `group.consumer.migration.policy` lets a group change its rebalance protocol
    /// in `direction`, which is `upgrade` or `downgrade`.
    pub(crate) fn allows_group_migration(&self, direction: &str) -> bool {
        let policy = String::from_value(self.settings.effective("group.consumer.migration.policy"));
        policy.is_some_and(|policy| [direction, "bidirectional"].contains(&&*policy.to_lowercase()))
    }

    /// Checks that the configured group assignors are known, and that the heartbeat intervals are
    /// less than the session timeouts. The error names the key to change.
    pub(crate) fn check_groups(&self) -> Result<(), (&'static str, ConfigError)> {
        for (key, known) in [
            ("group.consumer.assignors", CONSUMER_ASSIGNORS),
            ("group.share.assignors", SHARE_ASSIGNORS),
            ("group.streams.assignors", STREAMS_ASSIGNORS),
        ] {
            if let Some(given) = self
                .group_list(key)
                .iter()
                .find(|given| resolve_assignor_name(known, given).is_none())
            {
                let names: Vec<&str> = known.iter().map(|(name, _)| *name).collect();
                let sentence = format!(
                    "{key} names {given}; the assignors are {}",
                    names.join(", ")
                );
                return Err((key, ConfigError::Rule(sentence)));
            }
        }

        let number = |key: &str| i32::from_value(self.settings.effective(key));
        for (heartbeat, session) in [
            (
                "group.consumer.heartbeat.interval.ms",
                "group.consumer.session.timeout.ms",
            ),
            (
                "group.share.heartbeat.interval.ms",
                "group.share.session.timeout.ms",
            ),
            (
                "group.streams.heartbeat.interval.ms",
                "group.streams.session.timeout.ms",
            ),
        ] {
            if number(heartbeat) >= number(session) {
                let written = if self.settings.is_default(session) {
                    heartbeat
                } else {
                    session
                };
                return Err((
                    written,
                    ConfigError::Rule(format!("{heartbeat} must be less than {session}")),
                ));
            }
        }
        Ok(())
    }

    /// Returns the effective value of `key`, a group coordinator setting whose value is a list.
    fn group_list(&self, key: &str) -> Vec<String> {
        Vec::from_value(self.settings.effective(key)).unwrap_or_default()
    }
}
