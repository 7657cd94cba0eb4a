//! [`MetadataImage`]: all cluster metadata at one offset.

use ottla_base::tree::BTreeMap;
use ottla_base::tree::IntoTree as _;
use ottla_protocol::{Str, Uuid};

use super::acls::{AclIndex, AclsImage};
use super::cluster::{BrokerRegistration, ClusterImage, ControllerRegistration};
use super::configs::{ConfigResource, ConfigResourceType, ConfigurationsImage};
use super::features::FeaturesImage;
use super::quotas::ClientQuotasImage;
use super::scram::ScramImage;
use super::tokens::DelegationTokensImage;
use super::topics::{PartitionRegistration, TopicImage, TopicsImage};
use crate::config::BrokerConfig;

/// All cluster metadata at one offset, in persistent maps: cloning is O(1), a change O(log n).
#[derive(Clone, Debug, Default, PartialEq)]
pub struct MetadataImage {
    /// `cluster.id`, which no record carries.
    pub cluster_id: Str,
    /// Finalized features.
    pub features: FeaturesImage,
    /// Brokers and controllers.
    pub cluster: ClusterImage,
    /// Topics and partitions.
    pub topics: TopicsImage,
    /// Dynamic configuration.
    pub configs: ConfigurationsImage,
    pub client_quotas: ClientQuotasImage,
    /// The start of the next block of producer ids.
    pub next_producer_id: ProducerIdsImage,
    /// Access control entries.
    pub acls: AclsImage,
    /// The access control entries, indexed by resource.
    pub(crate) acl_index: AclIndex,
    /// SCRAM credentials.
    pub scram: ScramImage,
    pub delegation_tokens: DelegationTokensImage,
}

/// The first producer id that is in no block handed out; `None` before the first block.
pub type ProducerIdsImage = Option<i64>;

impl MetadataImage {
    /// Creates an image that holds only the cluster id.
    pub fn empty(cluster_id: impl Into<Str>) -> Self {
        Self {
            cluster_id: cluster_id.into(),
            ..Self::default()
        }
    }

    /// Looks up a topic by name.
    pub fn topic(&self, name: &str) -> Option<&TopicImage> {
        self.topics.topic(name)
    }

    pub fn topic_by_id(&self, id: Uuid) -> Option<&TopicImage> {
        self.topics.by_id.get(&id)
    }

    /// Returns all topics in order of name.
    pub fn topics_by_name(&self) -> impl Iterator<Item = &TopicImage> {
        self.topics
            .by_name
            .values()
            .filter_map(|id| self.topics.by_id.get(id))
    }

    /// Looks up a partition by topic id and index.
    pub fn partition(&self, topic_id: Uuid, index: i32) -> Option<&PartitionRegistration> {
        self.topic_by_id(topic_id)?.partitions.get(&index)
    }

    /// Returns all brokers in order of id, fenced ones included.
    pub fn brokers(&self) -> impl Iterator<Item = &BrokerRegistration> {
        self.cluster.brokers.values()
    }

    /// Returns the brokers that clients may be sent to, in order of id.
    pub fn unfenced_brokers(&self) -> impl Iterator<Item = &BrokerRegistration> {
        self.brokers().filter(|broker| !broker.fenced)
    }

    /// Returns the lowest id of an unfenced broker, or −1.
    pub(crate) fn first_unfenced_id(&self) -> i32 {
        self.unfenced_brokers()
            .next()
            .map_or(-1, |broker| broker.id)
    }

    /// Looks up a broker by id.
    pub fn broker(&self, id: i32) -> Option<&BrokerRegistration> {
        self.cluster.brokers.get(&id)
    }

    /// Returns the controllers in order of id.
    pub fn controllers(&self) -> impl Iterator<Item = &ControllerRegistration> {
        self.cluster.controllers.values()
    }

    /// Returns the finalized features.
    pub fn features(&self) -> &FeaturesImage {
        &self.features
    }

    /// Returns a topic's own configuration, without defaults.
    pub fn topic_configs(&self, name: &str) -> BTreeMap<Str, Str> {
        self.configs
            .of(&ConfigResource::new(ConfigResourceType::Topic, name))
    }

    /// Tells whether a topic exists and has `remote.storage.enable`.
    pub(crate) fn is_tiered(&self, topic_id: Uuid) -> bool {
        let topic = self
            .topic_by_id(topic_id)
            .map(|topic| ConfigResource::new(ConfigResourceType::Topic, topic.name.clone()));
        topic
            .and_then(|resource| self.configs.value(&resource, "remote.storage.enable"))
            .is_some_and(|value| value.trim().eq_ignore_ascii_case("true"))
    }

    /// Returns the dynamic configuration of one broker.
    pub(crate) fn broker_configs(&self, id: i32) -> BTreeMap<Str, Str> {
        self.configs.of(&ConfigResource::new(
            ConfigResourceType::Broker,
            id.to_string(),
        ))
    }

    /// Returns the dynamic default configuration of all brokers.
    pub fn cluster_configs(&self) -> BTreeMap<Str, Str> {
        self.configs
            .of(&ConfigResource::new(ConfigResourceType::Broker, ""))
    }

    /// Returns a broker's effective configuration: its static configuration `broker`, overridden by
    /// the dynamic settings in this metadata.
    pub fn in_force(&self, broker: &BrokerConfig) -> BrokerConfig {
        let texts = |configs: BTreeMap<Str, Str>| -> BTreeMap<String, String> {
            configs
                .into_iter()
                .filter(|(key, _)| !key.starts_with(super::goals::PREFIX))
                .map(|(key, value)| (key.into(), value.into()))
                .into_map()
        };
        broker.with_dynamic(
            texts(self.cluster_configs()),
            texts(self.broker_configs(broker.node_id)),
        )
    }

    /// Returns the settings that were set explicitly for this group, without defaults.
    pub fn group_configs(&self, group: &str) -> BTreeMap<Str, Str> {
        self.configs
            .of(&ConfigResource::new(ConfigResourceType::Group, group))
    }
}
