//! Finalized features: what the whole cluster has agreed to use (KIP-584).

use ottla_base::tree::RedBlackTreeMapSync;
use ottla_protocol::Str;

use super::MetadataVersion;

/// `metadata.version`, the one feature that every cluster has.
pub const METADATA_VERSION: &str = "metadata.version";
/// `kraft.version`, finalized by control records of the quorum and not by metadata records
/// (KIP-853).
pub(crate) const KRAFT_VERSION: &str = "kraft.version";
/// `transaction.version`: level 1 has tagged fields in `__transaction_state`, level 2 an epoch for
/// each transaction (KIP-890).
pub(crate) const TRANSACTION_VERSION: &str = "transaction.version";
/// Eligible leader replicas (KIP-966).
pub const ELIGIBLE_LEADER_REPLICAS_VERSION: &str = "eligible.leader.replicas.version";
/// Consumer groups (KIP-848).
pub(crate) const GROUP_VERSION: &str = "group.version";
/// Share groups (KIP-932); 2 has their dead letters (KIP-1191).
pub(crate) const SHARE_VERSION: &str = "share.version";
/// Streams groups (KIP-1071).
pub(crate) const STREAMS_VERSION: &str = "streams.version";

/// The feature that only Ottla brokers register. It tells the controller that the broker does not
/// pause as a JVM may.
pub(crate) const OTTLA_VERSION: &str = "ottla.version";

/// The feature of a broker that syncs records before it acknowledges them.
pub(crate) const SYNCS: &str = "ottla.log.syncs.v1";

/// The feature that the controller adds to a registration if the broker's last run had [`SYNCS`].
pub(crate) const WAS_SYNCED: &str = "ottla.log.was.synced.v1";

/// A node registers a feature whose name is this prefix and its software's version. Its only level
/// is 0, so Apache Kafka and earlier releases store it and pay it no attention.
pub(crate) const SOFTWARE_PREFIX: &str = "ottla.software.";

/// The features this build supports besides `metadata.version`: (name, lowest, highest), as
/// registrations and ApiVersions state them. A finalized level outside of these stops the node.
pub const SUPPORTED: [(&str, i16, i16); 6] = [
    (ELIGIBLE_LEADER_REPLICAS_VERSION, 0, 1),
    (GROUP_VERSION, 0, 1),
    (KRAFT_VERSION, 0, 1),
    (SHARE_VERSION, 0, 2),
    (STREAMS_VERSION, 0, 1),
    (TRANSACTION_VERSION, 0, 2),
];

/// The features that Kafka 4.4 knows, by name, with its highest level.
pub const KNOWN: [(&str, i16); 7] = [
    (ELIGIBLE_LEADER_REPLICAS_VERSION, 1),
    (GROUP_VERSION, 1),
    (KRAFT_VERSION, 1),
    (METADATA_VERSION, 33),
    (SHARE_VERSION, 2),
    (STREAMS_VERSION, 1),
    (TRANSACTION_VERSION, 2),
];

/// The levels of a new cluster, in the order of Kafka's tools: (name, lowest `metadata.version`
/// that has it by default, level). [`default_level`] knows the later levels too.
pub const DEFAULTS: [(&str, i16, i16); 6] = [
    (KRAFT_VERSION, 21, 1),
    (TRANSACTION_VERSION, 24, 2),
    (GROUP_VERSION, 22, 1),
    (ELIGIBLE_LEADER_REPLICAS_VERSION, 26, 1),
    (SHARE_VERSION, 28, 1),
    (STREAMS_VERSION, 29, 1),
];

/// Returns the level of a feature in a new cluster with this `metadata.version`.
pub fn default_level(feature: &str, metadata_version: i16) -> i16 {
    let mut steps = DEFAULTS.iter().chain(&[(SHARE_VERSION, 31, 2)]);
    steps
        .rfind(|(name, since, _)| *name == feature && *since <= metadata_version)
        .map_or(0, |step| step.2)
}

/// The cluster's finalised feature levels, including `metadata.version`. A feature that is not
/// listed has level 0.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct FeaturesImage {
    /// `None` until the bootstrap records have been written.
    pub metadata_version: Option<MetadataVersion>,
    /// All features but `metadata.version`, with a level above 0.
    pub finalized: RedBlackTreeMapSync<Str, i16>,
}

impl FeaturesImage {
    /// Returns `metadata.version`, or the lowest one when there is none yet.
    pub fn metadata_version(&self) -> MetadataVersion {
        self.metadata_version.unwrap_or(MetadataVersion::MINIMUM)
    }

    /// Returns the finalized level of any feature, 0 when it is not finalized.
    pub fn level(&self, name: &str) -> i16 {
        match name {
            METADATA_VERSION => self.metadata_version.map_or(0, MetadataVersion::level),
            _ => self.finalized.get(name).copied().unwrap_or(0),
        }
    }

    /// Returns every finalized feature in order of name, `metadata.version` included.
    pub fn iter(&self) -> Vec<(Str, i16)> {
        let mut levels: Vec<_> = self
            .finalized
            .iter()
            .map(|(name, level)| (name.clone(), *level))
            .collect();
        levels.extend(
            self.metadata_version
                .map(|version| (Str::from(METADATA_VERSION), version.level())),
        );
        levels.sort_unstable();
        levels
    }

    /// Tells whether eligible leader replicas are enabled (KIP-966).
    pub(crate) fn has_eligible_leader_replicas(&self) -> bool {
        self.level(ELIGIBLE_LEADER_REPLICAS_VERSION) >= 1
    }
}
