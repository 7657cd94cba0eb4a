//! Brokers and topics, as Metadata has them.

use ottla_protocol::messages::MetadataResponse;
use ottla_protocol::{ErrorCode, Uuid};

/// The cluster metadata that the console shows: the cluster id, the unfenced brokers and the
/// topics.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Cluster {
    pub id: String,
    /// By id. Fenced ones are missing.
    pub brokers: Vec<Broker>,
    /// By name.
    pub topics: Vec<Topic>,
}

/// A broker's id, address and rack, as the console shows them.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Broker {
    pub id: i32,
    pub host: String,
    pub port: i32,
    pub rack: Option<String>,
}

/// A topic's metadata: its name, error code and partitions, and whether it is internal.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Topic {
    pub name: String,
    pub id: Uuid,
    pub error: ErrorCode,
    pub is_internal: bool,
    /// By index.
    pub partitions: Vec<Partition>,
}

/// A partition's leader, replicas and in-sync replicas, as broker ids.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Partition {
    pub index: i32,
    /// −1 if the partition has no leader.
    pub leader: i32,
    pub replicas: Vec<i32>,
    pub in_sync: Vec<i32>,
}

impl From<MetadataResponse> for Cluster {
    fn from(response: MetadataResponse) -> Self {
        let brokers = response.brokers.into_iter().map(|broker| Broker {
            id: broker.node_id,
            host: broker.host.into(),
            port: broker.port,
            rack: broker.rack.map(String::from),
        });
        let topics = response.topics.into_iter().map(|topic| {
            let partitions = topic.partitions.into_iter().map(|partition| Partition {
                index: partition.partition_index,
                leader: partition.leader_id,
                replicas: partition.replica_nodes,
                in_sync: partition.isr_nodes,
            });
            let mut partitions: Vec<_> = partitions.collect();
            partitions.sort_unstable_by_key(|partition| partition.index);

            let name = topic.name.unwrap_or_default().into();
            let error = ErrorCode::of(topic.error_code);
            Topic {
                name,
                id: topic.topic_id,
                error,
                is_internal: topic.is_internal,
                partitions,
            }
        });

        let id = response.cluster_id.unwrap_or_default().into();
        let mut cluster = Self {
            id,
            brokers: brokers.collect(),
            topics: topics.collect(),
        };
        cluster.brokers.sort_unstable_by_key(|broker| broker.id);
        cluster.topics.sort_unstable_by(|a, b| a.name.cmp(&b.name));
        cluster
    }
}

impl Topic {
    /// Tells whether the topic is internal, judging by its name: it begins with `_`, or is one of
    /// Connect's default topics.
    pub(crate) fn is_system_topic(&self) -> bool {
        self.name.starts_with('_')
            || ["connect-configs", "connect-offsets", "connect-status"].contains(&&*self.name)
    }

    /// Returns the id of a partition's leader, or −1 if the partition has none or is unknown.
    pub(crate) fn leader_of(&self, partition: i32) -> i32 {
        let at = self
            .partitions
            .binary_search_by_key(&partition, |partition| partition.index);
        at.map_or(-1, |at| self.partitions[at].leader)
    }
}

impl Partition {
    pub(crate) fn is_offline(&self) -> bool {
        self.leader < 0
    }

    pub(crate) fn is_under_replicated(&self) -> bool {
        self.in_sync.len() < self.replicas.len()
    }
}
