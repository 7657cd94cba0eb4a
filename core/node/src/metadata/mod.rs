//! Cluster metadata: the records of `__cluster_metadata`, the image they add up to, and what
//! changed between two images.
//!
//! The image holds every record type of Kafka 4.4, acted upon or not: a snapshot written from an
//! image that lacked one would delete it for the whole cluster.

pub mod acls;
pub(crate) mod broker_configs;
pub mod cluster;
pub mod configs;
pub mod delta;
pub mod features;
pub(crate) mod following;
pub mod goals;
pub mod group_configs;
pub mod image;
pub mod quotas;
pub mod record;
pub(crate) mod recovered;
pub mod replay;
pub mod scram;
pub mod snapshot;
pub mod state;
pub mod store_tokens;
pub mod tokens;
pub mod topics;
pub mod version;

use std::sync::Arc;

pub use cluster::{BrokerRegistration, Endpoint, VersionRange};
pub use configs::{ConfigResource, ConfigResourceType};
pub use delta::MetadataDelta;
pub(crate) use features::FeaturesImage;
pub use image::MetadataImage;
use ottla_base::small_map::SmallMap;
use ottla_base::time::Instant;
pub use ottla_protocol::records::MetadataRecord;
pub(crate) use replay::ReplayError;
pub use state::MetadataState;
pub use topics::{PartitionRegistration, TopicImage};
pub use version::MetadataVersion;

/// How long a lost broker stays listed for librdkafka after the wait for new leaders has ended, in
/// ms. That client may refresh only at its next scan of topics, up to a second after the loss.
pub(crate) const LOST_LISTED_MS: i64 = 1_000;

/// The committed cluster metadata as it is shared within a node, with the changes since the
/// previously published version.
#[derive(Clone, Debug, PartialEq)]
pub struct Published {
    /// The metadata as of `offset`.
    pub image: MetadataImage,
    /// The changes since the previously published image; everything, in a node's first one.
    pub delta: MetadataDelta,
    /// Offset of the last record in the image; −1 before the first.
    pub offset: i64,
    /// Leader epoch of the quorum in which that record was written.
    pub epoch: i32,
    /// The quorum's leader as far as this node knows; −1 for none.
    pub leader_id: i32,
    /// The finalized `kraft.version`, which the log's own control records hold.
    pub kraft_version: i16,
    /// The brokers to which this node's connection has just broken, each with the deadline for
    /// waiting to learn its partitions' new leaders.
    pub lost: SmallMap<i32, Instant>,
    /// The balancer's report; only on the active controller, while the balancer has a goal.
    pub balance: Option<Arc<ottla_client::balancer::Report>>,
}

impl Published {
    /// Wraps the first metadata image that a node publishes to its components. The accompanying
    /// delta lists everything in the image as changed.
    pub fn first(image: MetadataImage, offset: i64, epoch: i32, kraft_version: i16) -> Arc<Self> {
        let delta = MetadataDelta::everything(&image);
        Arc::new(Self {
            image,
            delta,
            offset,
            epoch,
            leader_id: -1,
            kraft_version,
            lost: SmallMap::new(),
            balance: None,
        })
    }
}

#[cfg(test)]
mod tests;
