//! [`Cluster`]: the inputs of the controller's decisions.

use ottla_planted::Planted;
use ottla_protocol::{ErrorCode, Str};

use super::following;
use crate::config::BrokerConfig;
use crate::metadata::following::Following;
use crate::metadata::goals::COPIES;
use crate::metadata::{
    BrokerRegistration, ConfigResource, ConfigResourceType, MetadataImage, PartitionRegistration,
    TopicImage,
};

/// The inputs of a controller decision: the cluster metadata, including uncommitted records, and
/// the controller's own configuration, which supplies defaults.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Cluster<'a> {
    /// The metadata.
    pub image: &'a MetadataImage,
    /// The controller's settings.
    pub config: &'a BrokerConfig,
    /// The bug that is planted in it.
    pub planted: Planted,
}

/// The settings of a topic that affect leader elections.
#[derive(Clone, Copy, Debug)]
pub(crate) struct TopicRules {
    /// `min.insync.replicas`, but no more than the topic has replicas.
    pub min_isr: usize,
    /// `unclean.leader.election.enable`
    pub(crate) allows_unclean_election: bool,
}

impl<'a> Cluster<'a> {
    /// Returns a broker's registration, or `STALE_BROKER_EPOCH` if there is none with this epoch.
    pub(crate) fn registered(
        &self,
        id: i32,
        epoch: i64,
    ) -> Result<&'a BrokerRegistration, ErrorCode> {
        let broker = self.image.broker(id).filter(|broker| broker.epoch == epoch);
        broker.ok_or(ErrorCode::StaleBrokerEpoch)
    }

    /// Returns the election settings in force for a topic.
    pub(crate) fn rules(&self, topic: &TopicImage) -> TopicRules {
        let own = |key| self.setting(&topic.name, key);
        let min_isr = own("min.insync.replicas").and_then(|text| text.trim().parse().ok());
        let min_isr: i32 = min_isr.unwrap_or(self.config.min_insync_replicas);
        let replicas = topic
            .partitions
            .get(&0)
            .map_or(0, |partition| partition.replicas.len());
        let allows = own("unclean.leader.election.enable")
            .map(|text| text.trim().eq_ignore_ascii_case("true"));
        TopicRules {
            min_isr: usize::try_from(min_isr).unwrap_or(0).min(replicas),
            allows_unclean_election: allows.unwrap_or(self.config.unclean_leader_election_enable),
        }
    }

    /// Returns the fewest replicas that a topic may shrink to. A minimum that follows shrinks too.
    pub(crate) fn named_min_isr(&self, topic: &TopicImage) -> usize {
        let follows = Following::of(self.image, topic.id).minimum
            && following::minimum(self.image, self.config, COPIES).is_some();
        if follows {
            1
        } else {
            self.rules(topic).min_isr
        }
    }

    /// Returns a dynamic setting: the topic's, else this node's, else the default of all brokers.
    fn setting(&self, topic: &Str, key: &str) -> Option<&'a Str> {
        let value = |kind, name: Str| {
            self.image
                .configs
                .value(&ConfigResource::new(kind, name), key)
        };
        value(ConfigResourceType::Topic, topic.clone())
            .or_else(|| {
                value(
                    ConfigResourceType::Broker,
                    self.config.node_id.to_string().into(),
                )
            })
            .or_else(|| value(ConfigResourceType::Broker, "".into()))
    }
}

/// Returns a topic's effective `min.insync.replicas`.
pub(crate) fn min_isr(image: &MetadataImage, config: &BrokerConfig, topic: &TopicImage) -> usize {
    Cluster {
        image,
        config,
        planted: Planted::default(),
    }
    .rules(topic)
    .min_isr
}

/// The brokers that may lead: those that are active and have the replica's directory online.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Candidates<'a> {
    image: &'a MetadataImage,
    without: &'a [i32],
    with: Option<i32>,
}

impl<'a> Candidates<'a> {
    /// Creates the set of brokers that may be elected partition leader, according to the metadata
    /// `image`.
    pub(crate) fn new(image: &'a MetadataImage) -> Self {
        Self {
            image,
            without: &[],
            with: None,
        }
    }

    /// Returns these candidates without the `brokers` that are about to leave.
    pub(crate) fn without(self, brokers: &'a [i32]) -> Self {
        Self {
            without: brokers,
            ..self
        }
    }

    /// Makes `broker` a candidate for partition leadership although it is still fenced, because it
    /// is about to be unfenced.
    pub(crate) fn with(self, broker: i32) -> Self {
        Self {
            with: Some(broker),
            ..self
        }
    }

    /// Tells whether a broker may lead a partition.
    pub(crate) fn accepts(&self, partition: &PartitionRegistration, broker: i32) -> bool {
        let (Some(registration), Some(directory)) =
            (self.image.broker(broker), partition.directory(broker))
        else {
            return false;
        };
        let is_active = self.with == Some(broker) || registration.is_active();
        !self.without.contains(&broker) && is_active && registration.has_online_directory(directory)
    }
}
