//! The topology of a streams group: the first member's, for as long as the group exists.

use std::sync::Arc;

use ottla_base::tree::{BTreeMap, IntoTree as _};
use ottla_protocol::messages::streams_group_heartbeat_request as request;
use ottla_protocol::records::group::streams_group_topology_value::{
    CopartitionGroup, StreamsGroupTopologyValue, Subtopology, TopicConfig, TopicInfo,
};
use ottla_protocol::{ErrorCode, Str};

use crate::coordinator::group::modern::{Change, Draft};
use crate::request::ApiError;

impl Draft {
    /// Adopts a joining member's topology if the streams group is new. Otherwise refuses any
    /// attempt to update the topology, which is unsupported: a higher epoch, or different contents
    /// at the same epoch.
    pub(super) fn accept_topology(&mut self, topology: &request::Topology) -> Result<(), ApiError> {
        let subtopologies = topology.subtopologies.iter().map(subtopology).collect();
        let brought = StreamsGroupTopologyValue {
            epoch: topology.epoch,
            subtopologies,
        };
        let known = &self.group.topology;

        if known.subtopologies.is_empty() && self.group.members.is_empty() {
            self.write(Change::Topology(Some(Arc::new(brought))));
        } else if brought.epoch > known.epoch
            || brought.epoch == known.epoch && by_id(&brought) != by_id(known)
        {
            return Err(ApiError::new(
                ErrorCode::InvalidRequest,
                "Topology updates are not supported yet.",
            ));
        }
        Ok(())
    }
}

/// Returns the topics that the tasks of a subtopology read.
pub(crate) fn inputs(subtopology: &Subtopology) -> impl Iterator<Item = &Str> {
    subtopology.source_topics.iter().chain(
        subtopology
            .repartition_source_topics
            .iter()
            .map(|topic| &topic.name),
    )
}

/// Indexes a topology's subtopologies by their ids.
pub(super) fn by_id(topology: &StreamsGroupTopologyValue) -> BTreeMap<&Str, &Subtopology> {
    topology
        .subtopologies
        .iter()
        .map(|subtopology| (&subtopology.subtopology_id, subtopology))
        .into_map()
}

/// Converts a request's subtopology to its stored form.
fn subtopology(given: &request::Subtopology) -> Subtopology {
    let names = |names: &[Str]| names.iter().map(Str::detached).collect();
    let groups = given
        .copartition_groups
        .iter()
        .cloned()
        .map(|group| CopartitionGroup {
            source_topics: group.source_topics,
            source_topic_regex: group.source_topic_regex,
            repartition_source_topics: group.repartition_source_topics,
        });
    Subtopology {
        subtopology_id: given.subtopology_id.detached(),
        source_topics: names(&given.source_topics),
        source_topic_regex: names(&given.source_topic_regex),
        state_changelog_topics: given
            .state_changelog_topics
            .iter()
            .map(internal_topic)
            .collect(),
        repartition_sink_topics: names(&given.repartition_sink_topics),
        repartition_source_topics: given
            .repartition_source_topics
            .iter()
            .map(internal_topic)
            .collect(),
        copartition_groups: groups.collect(),
    }
}

/// Converts a request's internal topic to its stored form.
fn internal_topic(given: &request::TopicInfo) -> TopicInfo {
    let configs = given.topic_configs.iter();
    TopicInfo {
        name: given.name.detached(),
        partitions: given.partitions,
        replication_factor: given.replication_factor,
        topic_configs: configs
            .map(|config| TopicConfig {
                key: config.key.detached(),
                value: config.value.detached(),
            })
            .collect(),
    }
}
