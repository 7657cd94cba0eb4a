//! [`Following`]: which of a topic's settings follow the size of the cluster, because its creator
//! has not named them.
//!
//! That is decided at the creation, and stored as a setting of broker -1, which no node has. A
//! setting of the topic would make Apache Kafka refuse later changes to it, and one of all brokers
//! would make each broker configure all its partitions anew.

use ottla_protocol::Uuid;
use ottla_protocol::records::MetadataRecord;
use ottla_protocol::records::metadata::ConfigRecord;

use super::goals::PREFIX;
use super::{ConfigResource, ConfigResourceType, MetadataImage};
use crate::config::{ConfigSource, DescribedConfig};

pub(crate) const MIN_INSYNC_REPLICAS: &str = "min.insync.replicas";
const NO_BROKER: &str = "-1";
/// Set once a user has set the cluster's minimum, which has a value from the first start on.
const HAS_CLUSTER_MINIMUM: &str = "has.cluster.minimum";

/// The settings of a topic that the controller keeps up to date.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Following {
    /// The replication factor is the number of brokers, up to three.
    pub factor: bool,
    /// `min.insync.replicas` is 2 while the topic has three replicas or more. The controller writes
    /// it as the topic's own setting, so that brokers of Apache Kafka apply it too.
    pub minimum: bool,
}

impl Following {
    pub(crate) fn of(image: &MetadataImage, topic_id: Uuid) -> Self {
        let words = value(image, &topic_key(topic_id)).unwrap_or_default();
        let has = |wanted| words.split(',').any(|word| word == wanted);
        Self {
            factor: has("factor"),
            minimum: has("minimum"),
        }
    }

    /// Returns the record that stores this for a topic; `None` if it is unchanged.
    pub(crate) fn record(self, image: &MetadataImage, topic_id: Uuid) -> Option<MetadataRecord> {
        let words = match (self.factor, self.minimum) {
            (true, true) => Some("factor,minimum"),
            (true, false) => Some("factor"),
            (false, true) => Some("minimum"),
            (false, false) => None,
        };
        record(image, &topic_key(topic_id), words)
    }

    /// Shows a minimum that follows as a default of the cluster. Tools that copy or enforce a
    /// topic's own settings then leave it alone.
    pub(crate) fn describe(self, configs: &mut [DescribedConfig]) {
        let Some(config) = configs.iter_mut().find(|it| it.name == MIN_INSYNC_REPLICAS) else {
            return;
        };
        if self.minimum && config.source == ConfigSource::DynamicTopicConfig {
            config.source = ConfigSource::DynamicDefaultBrokerConfig;
            config
                .synonyms
                .retain(|synonym| synonym.source != config.source);
            if let Some(own) = config.synonyms.first_mut() {
                own.source = config.source;
            }
        }
    }

    /// Returns the record that makes a topic keep the factor that a user has given it.
    pub(crate) fn fix_factor(image: &MetadataImage, topic_id: Uuid) -> Option<MetadataRecord> {
        let following = Self {
            factor: false,
            ..Self::of(image, topic_id)
        };
        following.record(image, topic_id)
    }
}

/// Tells whether a user has set `min.insync.replicas` for all brokers.
pub(crate) fn has_cluster_minimum(image: &MetadataImage) -> bool {
    value(image, HAS_CLUSTER_MINIMUM).is_some()
}

/// Returns the record that makes [`has_cluster_minimum`] true, unless it is.
pub(crate) fn cluster_minimum_record(image: &MetadataImage) -> Option<MetadataRecord> {
    record(image, HAS_CLUSTER_MINIMUM, Some("true"))
}

/// Returns the resource that holds these settings. Only the controller acts on its changes.
pub(super) fn resource() -> ConfigResource {
    ConfigResource::new(ConfigResourceType::Broker, NO_BROKER)
}

fn topic_key(topic_id: Uuid) -> String {
    format!("topic.{topic_id}")
}

fn value<'a>(image: &'a MetadataImage, key: &str) -> Option<&'a str> {
    let value = image.configs.value(&resource(), &[PREFIX, key].concat())?;
    Some(value)
}

fn record(image: &MetadataImage, key: &str, wanted: Option<&str>) -> Option<MetadataRecord> {
    let record = ConfigRecord {
        resource_type: ConfigResourceType::Broker.code(),
        resource_name: NO_BROKER.into(),
        name: [PREFIX, key].concat().into(),
        value: wanted.map(Into::into),
    };
    (value(image, key) != wanted).then(|| record.into())
}
