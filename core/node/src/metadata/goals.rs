//! [`Goals`]: what operators have asked of the balancer.
//!
//! They are stored as settings of the cluster, which every broker can replay. Only the controller
//! writes those that begin with [`PREFIX`], whose number is the version of their format.

use ottla_protocol::records::MetadataRecord;
use ottla_protocol::records::metadata::ConfigRecord;
use ottla_protocol::{Str, Uuid};

use super::{ConfigResource, ConfigResourceType, MetadataImage};
use crate::config::BrokerConfig;

pub(crate) const PREFIX: &str = "ottla.balancer.v1.";
pub(crate) const ENABLE: &str = "confluent.balancer.enable";
const LAST_NODE: &str = "ottla.balancer.v1.last.node";
const REMOVED: &str = "ottla.balancer.v1.removed.nodes";
const FACTORS: &str = "ottla.balancer.v1.factors";
pub(crate) const UNREACHABLE: &str = "ottla.balancer.v1.unreachable.nodes";
/// Each list of the goals has to fit the value of one setting. The oldest removal is forgotten.
pub(crate) const LIST_MAX: usize = 1_000;
/// The target number of voters and of an internal topic's replicas, if the cluster has enough
/// nodes.
pub(crate) const COPIES: usize = 3;

/// The balancer's goals: whether it balances automatically, and the node removals and replication
/// factors that operators have asked for.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Goals {
    /// Whether the balancer acts on its own; otherwise it moves replicas only for explicit orders.
    pub is_automatic: bool,
    /// The highest id that a join has taken. No id is given twice.
    pub last_node: Option<i32>,
    /// The nodes that are leaving or have left.
    pub removed: Vec<i32>,
    /// The replication factors that topics have yet to reach.
    pub(crate) factors: Vec<(Uuid, usize)>,
}

impl Goals {
    /// Reads the partition balancer's goals from the cluster metadata. If the metadata does not say
    /// whether balancing is automatic, the node's configuration decides.
    pub fn of(image: &MetadataImage, config: &BrokerConfig) -> Self {
        let stored = Self::stored(image);
        Self {
            is_automatic: setting(image, ENABLE)
                .map_or(config.confluent_balancer_enable, |_| stored.is_automatic),
            ..stored
        }
    }

    /// Reads the balancer's goals as stored in the cluster metadata, such as brokers to remove and
    /// replication factors to reach. Settings in this node's configuration file are not taken into
    /// account.
    pub fn stored(image: &MetadataImage) -> Self {
        let list = |key| {
            setting(image, key)
                .into_iter()
                .flat_map(|value| value.split(','))
        };
        let factor = |(id, factor): (&str, &str)| {
            id.parse()
                .ok()
                .zip(factor.parse().ok().filter(|factor| *factor > 0))
        };
        Self {
            is_automatic: setting(image, ENABLE)
                .is_some_and(|value| value.eq_ignore_ascii_case("true")),
            last_node: setting(image, LAST_NODE).and_then(|value| value.parse().ok()),
            removed: list(REMOVED).filter_map(|id| id.parse().ok()).collect(),
            factors: list(FACTORS)
                .filter_map(|entry| factor(entry.split_once(':')?))
                .collect(),
        }
    }

    /// Tells whether the balancer may move replicas.
    pub(crate) fn is_active(&self, image: &MetadataImage) -> bool {
        self.is_automatic
            || !self.factors.is_empty()
            || !unreachable_brokers(image).is_empty()
            || self.removed.iter().any(|id| image.broker(*id).is_some())
    }

    /// Returns whether the broker's removal was requested and it is no longer registered.
    pub fn has_left(&self, image: &MetadataImage, broker: i32) -> bool {
        self.removed.contains(&broker) && image.broker(broker).is_none()
    }

    /// Builds the metadata records that save the balancer's goals as cluster settings, skipping
    /// those that `image` already has. The goals are the highest assigned node id, the nodes to
    /// remove and the requested replication factors.
    pub(crate) fn records(&self, image: &MetadataImage) -> Vec<MetadataRecord> {
        let lists: [(_, Vec<_>); 3] = [
            (
                LAST_NODE,
                self.last_node.iter().map(i32::to_string).collect(),
            ),
            (REMOVED, self.removed.iter().map(i32::to_string).collect()),
            (
                FACTORS,
                self.factors
                    .iter()
                    .map(|(id, factor)| format!("{id}:{factor}"))
                    .collect(),
            ),
        ];
        lists
            .into_iter()
            .filter_map(|(key, list)| setting_record(image, key, &list.join(",")))
            .collect()
    }
}

/// Returns the brokers that send heartbeats, but do not respond at their advertised address.
pub(crate) fn unreachable_brokers(image: &MetadataImage) -> Vec<i32> {
    setting(image, UNREACHABLE)
        .unwrap_or_default()
        .split(',')
        .filter_map(|id| id.parse().ok())
        .collect()
}

/// Returns the cluster-wide value of the dynamic broker setting `key`, if it is set.
pub(crate) fn setting<'a>(image: &'a MetadataImage, key: &str) -> Option<&'a str> {
    image
        .configs
        .value(
            &ConfigResource::new(ConfigResourceType::Broker, Str::default()),
            key,
        )
        .map(|value| value.trim())
}

/// Returns the record that sets a key for all brokers; `None` if it is unchanged. An empty value
/// deletes the setting.
pub(crate) fn setting_record(
    image: &MetadataImage,
    key: &str,
    value: &str,
) -> Option<MetadataRecord> {
    let resource_type = ConfigResourceType::Broker.code();
    let value = Some(value).filter(|value| !value.is_empty());
    (setting(image, key) != value).then(|| {
        ConfigRecord {
            resource_type,
            resource_name: Str::default(),
            name: key.into(),
            value: value.map(Str::from),
        }
        .into()
    })
}

/// Tells whether a topic holds the state of a coordinator or of a built-in service, such as the
/// schema registry. Connect's topics are recognised as a full set of `NAME-configs`, `NAME-offsets`
/// and `NAME-status`.
pub(crate) fn is_internal(image: &MetadataImage, topic: &str) -> bool {
    const OF_CONNECT: [&str; 3] = ["-configs", "-offsets", "-status"];
    let group = OF_CONNECT.iter().find_map(|end| topic.strip_suffix(end));
    matches!(
        topic,
        "__consumer_offsets" | "__transaction_state" | "__share_group_state" | "_schemas"
    ) || topic == "__remote_log_metadata"
        || topic.starts_with("_ottla")
        || topic.ends_with("ksql_processing_log")
        || group.is_some_and(|group| {
            OF_CONNECT
                .iter()
                .all(|end| image.topic(&format!("{group}{end}")).is_some())
        })
}
