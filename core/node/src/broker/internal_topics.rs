//! The topics that hold the state of coordinators: their names, shapes and leaders.

use ottla_base::ids::TopicIdPartition;
use ottla_protocol::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};

use super::cluster_view::OFFSETS_TOPIC;
use super::fan_out::leader_of;
use crate::config::BrokerConfig;
use crate::coordinator::group::partition_for;
use crate::metadata::MetadataImage;
use crate::remote::METADATA_TOPIC;

/// The internal topic that stores transactional ids and their transactions.
pub const TRANSACTION_TOPIC: &str = "__transaction_state";
/// The internal topic that stores the delivery state of share groups' records.
pub const SHARE_STATE_TOPIC: &str = "__share_group_state";

/// Returns the partition of an internal topic that holds `key`, and its leader (−1 without one);
/// `None` if the topic does not exist.
pub fn coordinator(
    image: &MetadataImage,
    topic: &str,
    key: &str,
) -> Option<(TopicIdPartition, i32)> {
    let count = i32::try_from(image.topic(topic)?.partitions.size())
        .ok()
        .filter(|count| *count > 0)?;
    leader_of(image, topic, partition_for(key, count))
}

/// Returns the definition with which an internal topic is created on first use; `None` for any
/// other name.
pub(crate) fn creatable(broker: &BrokerConfig, name: &str) -> Option<CreatableTopic> {
    let (num_partitions, replication_factor, mut configs) = match name {
        OFFSETS_TOPIC => (
            broker.offsets_topic_num_partitions,
            broker.offsets_topic_replication_factor,
            vec![
                config("cleanup.policy", "compact"),
                config("compression.type", "producer"),
                config("segment.bytes", broker.offsets_topic_segment_bytes),
            ],
        ),
        TRANSACTION_TOPIC => (
            broker.transaction_state_log_num_partitions,
            broker.transaction_state_log_replication_factor,
            vec![
                config("cleanup.policy", "compact"),
                config("compression.type", "uncompressed"),
                config("min.insync.replicas", broker.transaction_state_log_min_isr),
                config("segment.bytes", broker.transaction_state_log_segment_bytes),
                config("unclean.leader.election.enable", false),
            ],
        ),
        SHARE_STATE_TOPIC => (
            broker.share_coordinator_state_topic_num_partitions,
            broker.share_coordinator_state_topic_replication_factor,
            vec![
                config("cleanup.policy", "delete"),
                config("compression.type", "producer"),
                config(
                    "min.insync.replicas",
                    broker.share_coordinator_state_topic_min_isr,
                ),
                config("retention.ms", -1),
                config(
                    "segment.bytes",
                    broker.share_coordinator_state_topic_segment_bytes,
                ),
            ],
        ),
        METADATA_TOPIC if broker.remote_log_storage_system_enable => {
            let topic = broker.remote_metadata_topic().ok()?;
            let configs = vec![
                config("cleanup.policy", "delete"),
                config("min.insync.replicas", topic.min_isr),
                config("remote.storage.enable", false),
                config("retention.bytes", -1),
                config("retention.ms", topic.retention_ms),
                config("unclean.leader.election.enable", false),
            ];
            (topic.partitions, topic.replication_factor, configs)
        }
        _ => return None,
    };

    // The minimum of 1 that a lone node has by default must not outlast its being alone.
    let key = match name {
        TRANSACTION_TOPIC => "transaction.state.log.min.isr",
        SHARE_STATE_TOPIC => "share.coordinator.state.topic.min.isr",
        _ => "rlmm.config.remote.log.metadata.topic.min.isr",
    };
    if broker.settings.is_default(key) {
        configs.retain(|one| *one != config("min.insync.replicas", 1));
    }

    Some(CreatableTopic {
        name: name.into(),
        num_partitions,
        replication_factor,
        configs,
        ..Default::default()
    })
}

/// Lets the transaction log follow the cluster, if that has fewer brokers than the unset factor. So
/// exactly-once processing works with one or two, and the log gains replicas when more have come.
pub(crate) fn fit_to_cluster(
    broker: &BrokerConfig,
    image: &MetadataImage,
    topic: &mut CreatableTopic,
) {
    let brokers = i16::try_from(image.brokers().count()).unwrap_or(i16::MAX);
    let settings = &broker.settings;
    if *topic.name != *TRANSACTION_TOPIC
        || !settings.is_default("transaction.state.log.replication.factor")
        || brokers >= topic.replication_factor
    {
        return;
    }

    topic.replication_factor = -1;
    if settings.is_default("transaction.state.log.min.isr") {
        topic
            .configs
            .retain(|one| *one.name != *"min.insync.replicas");
    }
}

/// Returns the definition with which a broker creates a share group's dead-letter topic.
pub(super) fn dead_letter_topic(name: &str) -> CreatableTopic {
    let configs = vec![
        config("errors.deadletterqueue.group.enable", true),
        config("message.timestamp.type", "CreateTime"),
    ];
    CreatableTopic {
        name: name.into(),
        num_partitions: -1,
        replication_factor: -1,
        configs,
        ..Default::default()
    }
}

/// Builds one topic setting for a CreateTopics request.
fn config(name: &str, value: impl std::fmt::Display) -> CreatableTopicConfig {
    CreatableTopicConfig {
        name: name.into(),
        value: Some(value.to_string().into()),
    }
}
