//! The replication factor and `min.insync.replicas` of the topics that have not named them.

use ottla_protocol::Str;
use ottla_protocol::records::MetadataRecord;
use ottla_protocol::records::metadata::{ClearElrRecord, ConfigRecord};

use crate::config::BrokerConfig;
use crate::metadata::following::{Following, MIN_INSYNC_REPLICAS, has_cluster_minimum};
use crate::metadata::goals::{self, COPIES, ENABLE, Goals, is_internal};
use crate::metadata::{ConfigResource, ConfigResourceType, MetadataImage, TopicImage};

/// With three replicas, this many in sync survive the loss of a disk, and let one node restart.
const MINIMUM: &str = "2";

/// Returns the own `min.insync.replicas` that a topic gets which follows with so many replicas.
pub(super) fn minimum(
    image: &MetadataImage,
    config: &BrokerConfig,
    replicas: usize,
) -> Option<&'static str> {
    let of_file = config.settings.text(MIN_INSYNC_REPLICAS).map(str::trim);
    let in_force = goals::setting(image, MIN_INSYNC_REPLICAS).or(of_file);
    let is_named = in_force.is_some_and(|value| value != "1")
        || of_file == Some("1")
        || has_cluster_minimum(image);
    (!is_named && replicas >= COPIES).then_some(MINIMUM)
}

/// Returns what the balancer keeps up to date for a topic. Where it acts on its own, that includes
/// the internal topics, whenever they were created.
pub(super) fn of(
    image: &MetadataImage,
    config: &BrokerConfig,
    goals: &Goals,
    topic: &TopicImage,
) -> Following {
    let stored = Following::of(image, topic.id);
    let is_switched_off = !goals.is_automatic
        && (goals::setting(image, ENABLE).is_some() || config.settings.text(ENABLE).is_some());
    let is_managed = goals.is_automatic && is_internal(image, &topic.name);
    Following {
        factor: stored.factor && !is_switched_off || is_managed,
        minimum: stored.minimum || is_managed && own_minimum(image, topic).is_none(),
    }
}

/// Returns the records that bring the minimum of a topic that follows in line with its replicas.
pub(super) fn minimum_records(
    image: &MetadataImage,
    config: &BrokerConfig,
    topic: &TopicImage,
) -> Vec<MetadataRecord> {
    let partitions = || topic.partitions.values();
    let settled =
        partitions().map(|one| one.replicas.len().saturating_sub(one.adding_replicas.len()));
    let wanted = minimum(image, config, settled.min().unwrap_or(0));

    // A higher minimum must stop no producer, and a leaderless partition needs its ELR.
    let is_safe = match wanted {
        Some(_) => partitions().all(|one| one.isr.len() >= COPIES),
        None => partitions().all(|one| one.leader >= 0),
    };
    if !is_safe || own_minimum(image, topic).map(|value| &**value) == wanted {
        return Vec::new();
    }

    let following = Following {
        minimum: true,
        ..Following::of(image, topic.id)
    };
    let mut records = Vec::from_iter(following.record(image, topic.id));
    if image.features.has_eligible_leader_replicas() {
        // A step's records may be written in parts, so this goes first.
        let topic_name = topic.name.clone();
        records.push(ClearElrRecord { topic_name }.into());
    }
    let setting = ConfigRecord {
        resource_type: ConfigResourceType::Topic.code(),
        resource_name: topic.name.clone(),
        name: MIN_INSYNC_REPLICAS.into(),
        value: wanted.map(Str::from),
    };
    records.push(setting.into());
    records
}

/// Tells whether any topic has yet to follow the cluster.
pub(super) fn is_behind(image: &MetadataImage, config: &BrokerConfig, goals: &Goals) -> bool {
    let factor = super::placement::available_brokers(image)
        .filter(|broker| broker.is_active())
        .take(COPIES)
        .count();
    image.topics.by_id.values().any(|topic| {
        let following = of(image, config, goals, topic);
        following.factor
            && topic
                .partitions
                .values()
                .any(|one| one.replicas.len() < factor)
            || following.minimum && !minimum_records(image, config, topic).is_empty()
    })
}

fn own_minimum<'a>(image: &'a MetadataImage, topic: &TopicImage) -> Option<&'a Str> {
    let resource = ConfigResource::new(ConfigResourceType::Topic, topic.name.clone());
    image.configs.value(&resource, MIN_INSYNC_REPLICAS)
}
