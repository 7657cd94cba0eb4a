//! `metadata.version`: which records, at which of their versions, a cluster may hold (KIP-584,
//! KIP-778).

/// A level of the feature `metadata.version`, 7 (3.3-IV3) to 33 (4.4-IV2).
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct MetadataVersion(i16);

/// Level and release names, in order of level, up to 4.3. [`releases`] has all.
pub const NAMES: [(i16, &str); 24] = [
    (7, "3.3-IV3"),
    (8, "3.4-IV0"),
    (9, "3.5-IV0"),
    (10, "3.5-IV1"),
    (11, "3.5-IV2"),
    (12, "3.6-IV0"),
    (13, "3.6-IV1"),
    (14, "3.6-IV2"),
    (15, "3.7-IV0"),
    (16, "3.7-IV1"),
    (17, "3.7-IV2"),
    (18, "3.7-IV3"),
    (19, "3.7-IV4"),
    (20, "3.8-IV0"),
    (21, "3.9-IV0"),
    (22, "4.0-IV0"),
    (23, "4.0-IV1"),
    (24, "4.0-IV2"),
    (25, "4.0-IV3"),
    (26, "4.1-IV0"),
    (27, "4.1-IV1"),
    (28, "4.2-IV0"),
    (29, "4.2-IV1"),
    (30, "4.3-IV0"),
];

/// Returns every `metadata.version` level with its release name, such as `4.4-IV0`, in order.
pub fn releases() -> impl DoubleEndedIterator<Item = (i16, &'static str)> {
    NAMES
        .iter()
        .chain(&[(31, "4.4-IV0"), (32, "4.4-IV1"), (33, "4.4-IV2")])
        .copied()
}

impl MetadataVersion {
    /// The lowest level that Kafka 4.4 runs with.
    pub(crate) const MINIMUM: Self = Self(7);
    /// 4.4-IV2, what Kafka 4.4 formats with.
    pub const LATEST: Self = Self(33);
    /// 4.3-IV0, the highest level of Apache Kafka 4.3 and of Ottla's earlier releases.
    pub(crate) const COMPATIBLE: Self = Self(30);
    /// The first level with the ELR fields in partition records (KIP-966).
    pub const ELR: Self = Self(23);

    /// Converts a `metadata.version` feature level to a version. Returns `None` if Kafka 4.4 does
    /// not support that level.
    pub(crate) fn from_level(level: i16) -> Option<Self> {
        (Self::MINIMUM.0..=Self::LATEST.0)
            .contains(&level)
            .then_some(Self(level))
    }

    /// Parses `4.3-IV0`, or `4.3`, which means the last level of that release.
    pub fn from_release(release: &str) -> Option<Self> {
        let is_meant = |name: &str| name == release || name.split('-').next() == Some(release);
        releases()
            .rfind(|(_, name)| is_meant(name))
            .map(|(level, _)| Self(level))
    }

    /// Returns the feature level.
    pub fn level(self) -> i16 {
        self.0
    }

    /// Returns the release name, such as `4.3-IV0`.
    pub fn name(self) -> &'static str {
        releases()
            .find(|(level, _)| *level == self.0)
            .map_or("unknown", |(_, name)| name)
    }

    /// Returns the schema version of `RegisterBrokerRecord` to write under this `metadata.version`.
    pub(crate) fn register_broker_record(self) -> i16 {
        match self.0 {
            30.. => 4,
            17.. => 3,
            8.. => 2,
            _ => 1,
        }
    }

    /// Returns the version at which `PartitionRecord` and `PartitionChangeRecord` are written.
    pub(crate) fn partition_record(self) -> i16 {
        match self.0 {
            23.. => 2,
            17.. => 1,
            _ => 0,
        }
    }

    /// Tells whether shrinking the ISR must raise the leader epoch, as brokers of older metadata
    /// versions expect (KAFKA-15021).
    pub(crate) fn bumps_leader_epoch_on_isr_shrink(self) -> bool {
        self.0 < 12
    }

    /// Tells whether brokers register log directories (KIP-858).
    pub(crate) fn has_directories(self) -> bool {
        self.0 >= 17
    }

    /// Tells whether brokers register cordoned log directories (KIP-1066).
    pub(crate) fn has_cordoned_directories(self) -> bool {
        self.0 >= 30
    }

    /// Tells whether SCRAM credentials may be written (KIP-900).
    pub fn has_scram(self) -> bool {
        self.0 >= 11
    }

    /// Tells whether metadata transactions may be written (KIP-868).
    pub fn has_transactions(self) -> bool {
        self.0 >= 13
    }

    /// Tells whether delegation tokens may be written (KIP-900).
    pub(crate) fn has_delegation_tokens(self) -> bool {
        self.0 >= 14
    }

    /// Tells whether controllers register (KIP-919).
    pub(crate) fn has_controller_registrations(self) -> bool {
        self.0 >= 15
    }

    /// Tells whether the host of an ACL may be a subnet.
    pub(crate) fn has_subnet_acls(self) -> bool {
        self.0 >= 32
    }

    /// Tells whether this metadata version supports removing a controller's registration.
    pub(crate) fn has_controller_unregistration(self) -> bool {
        self.0 >= 33
    }
}

impl std::fmt::Display for MetadataVersion {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(self.name())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn releases_and_levels() {
        assert_eq!(
            MetadataVersion::from_release("4.3").map(MetadataVersion::level),
            Some(30)
        );
        assert_eq!(
            MetadataVersion::from_release("3.9-IV0").map(MetadataVersion::level),
            Some(21)
        );
        assert_eq!(MetadataVersion::from_release("4.5"), None);
        assert_eq!(MetadataVersion::from_level(6), None);
        assert_eq!(MetadataVersion::LATEST.to_string(), "4.4-IV2");
    }
}
