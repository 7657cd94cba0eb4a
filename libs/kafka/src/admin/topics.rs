//! Topics, and the brokers that have them.

use ottla_base::time::Instant;
use ottla_client::topic_creation::create_topic_request;
use ottla_protocol::messages::create_partitions_request::CreatePartitionsTopic;
use ottla_protocol::messages::metadata_request::MetadataRequestTopic;
use ottla_protocol::messages::metadata_response::MetadataResponseTopic;
use ottla_protocol::messages::{CreatePartitionsRequest, DeleteTopicsRequest, MetadataRequest};
use ottla_protocol::{ErrorCode, Str, Uuid};

use super::{Admin, Route};
use crate::Error;
use crate::error::check;

const METADATA_VERSIONS: (i16, i16) = (4, 12);

/// A topic to be created.
#[derive(Clone, Debug)]
pub struct NewTopic {
    name: Str,
    num_partitions: i32,
    replication_factor: i16,
    configs: Vec<(Str, Str)>,
}

impl NewTopic {
    /// Describes a topic with the broker's defaults for partitions, replicas and settings.
    pub fn new(name: &str) -> Self {
        Self {
            name: name.into(),
            num_partitions: -1,
            replication_factor: -1,
            configs: Vec::new(),
        }
    }

    /// Sets the count of partitions.
    #[must_use]
    pub fn partitions(self, num_partitions: i32) -> Self {
        Self {
            num_partitions,
            ..self
        }
    }

    /// Sets the count of each partition's replicas.
    #[must_use]
    pub fn replication_factor(self, replication_factor: i16) -> Self {
        Self {
            replication_factor,
            ..self
        }
    }

    /// Adds a setting, such as `cleanup.policy`.
    #[must_use]
    pub fn set(mut self, key: &str, value: &str) -> Self {
        self.configs.push((key.into(), value.into()));
        self
    }
}

/// The admin client's description of a topic: its name, id and partitions, and whether it is
/// internal.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct TopicDescription {
    /// Its name.
    pub name: String,
    /// A topic that is deleted and created again has another id.
    pub id: Uuid,
    /// Whether the topic is internal to the brokers, like `__consumer_offsets`.
    pub is_internal: bool,
    /// The partitions, sorted by index.
    pub partitions: Vec<PartitionDescription>,
}

/// A partition's index, with the broker ids of its leader, replicas and in-sync replicas.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct PartitionDescription {
    /// The partition's index.
    pub partition: i32,
    /// The id of the leader, or `None` while the partition has none.
    pub leader: Option<i32>,
    /// The ids of all replicas. The first one is the preferred leader.
    pub replicas: Vec<i32>,
    /// The replicas that have all committed records.
    pub in_sync_replicas: Vec<i32>,
}

/// A Kafka cluster's id and the list of its running brokers.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ClusterDescription {
    /// `cluster.id`
    pub cluster_id: String,
    /// The running brokers, sorted by id.
    pub brokers: Vec<Broker>,
}

/// A broker's id and rack, with the host and port that it advertises to this client.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Broker {
    /// `node.id`
    pub id: i32,
    /// Its name or address.
    pub host: String,
    /// Its port.
    pub port: i32,
    /// `broker.rack`
    pub rack: Option<String>,
}

impl Admin {
    /// Creates a topic without settings of its own; −1 stands for the broker's default.
    ///
    /// # Errors
    /// Those of [`create_topic_with`](Self::create_topic_with).
    pub async fn create_topic(
        &mut self,
        name: &str,
        num_partitions: i32,
        replication_factor: i16,
    ) -> Result<(), Error> {
        self.create_topic_with(
            &NewTopic::new(name)
                .partitions(num_partitions)
                .replication_factor(replication_factor),
        )
        .await
    }

    /// Creates a topic.
    ///
    /// # Errors
    /// [`Error::Refused`] with `TopicAlreadyExists`, `InvalidTopicException` for its name,
    /// `InvalidPartitions`, `InvalidReplicationFactor` or `InvalidConfig`.
    pub async fn create_topic_with(&self, topic: &NewTopic) -> Result<(), Error> {
        let request = create_topic_request(
            topic.name.clone(),
            topic.num_partitions,
            topic.replication_factor,
            topic.configs.iter().cloned(),
            self.broker_timeout_ms(),
        );
        self.request(Route::ANY, (2, 7), request, |response| {
            response
                .topics
                .iter()
                .try_for_each(|topic| check(topic.error_code, topic.error_message.as_ref()))
        })
        .await
    }

    /// Deletes a topic with its records.
    ///
    /// # Errors
    /// [`Error::Refused`] with `UnknownTopicOrPartition` or `TopicDeletionDisabled`.
    pub async fn delete_topic(&mut self, name: &str) -> Result<(), Error> {
        let timeout_ms = self.broker_timeout_ms();
        let request = DeleteTopicsRequest {
            topic_names: vec![name.into()],
            timeout_ms,
            topics: Vec::new(),
        };
        self.request(Route::ANY, (1, 5), request, |response| {
            response
                .responses
                .iter()
                .try_for_each(|topic| check(topic.error_code, topic.error_message.as_ref()))
        })
        .await
    }

    /// Adds partitions until the topic has `count` of them. Keys then hash to other partitions.
    ///
    /// # Errors
    /// [`Error::Refused`] with `UnknownTopicOrPartition`, or with `InvalidPartitions` if the topic
    /// already has `count` partitions or more.
    pub async fn create_partitions(&self, topic: &str, count: i32) -> Result<(), Error> {
        let topics = vec![CreatePartitionsTopic {
            name: topic.into(),
            count,
            assignments: None,
        }];
        let request = CreatePartitionsRequest {
            topics,
            timeout_ms: self.broker_timeout_ms(),
            validate_only: false,
        };
        self.request(Route::ANY, (0, 3), request, |response| {
            response
                .results
                .iter()
                .try_for_each(|topic| check(topic.error_code, topic.error_message.as_ref()))
        })
        .await
    }

    /// Lists the name and the partition count of each topic, except internal topics.
    ///
    /// # Errors
    /// Only those of [every call](Self).
    pub async fn topics(&mut self) -> Result<Vec<(String, usize)>, Error> {
        let topics = self
            .list_topics()
            .await?
            .into_iter()
            .filter(|topic| !topic.is_internal);
        Ok(topics
            .map(|topic| (topic.name, topic.partitions.len()))
            .collect())
    }

    /// Lists all topics that the user may describe, in the order of their names.
    ///
    /// # Errors
    /// Only those of [every call](Self).
    pub async fn list_topics(&self) -> Result<Vec<TopicDescription>, Error> {
        self.metadata(self.call_deadline(), None).await
    }

    /// Returns a topic's partitions and their brokers. It never creates the topic.
    ///
    /// # Errors
    /// [`Error::Refused`] with `UnknownTopicOrPartition`.
    pub async fn describe_topic(&self, name: &str) -> Result<TopicDescription, Error> {
        let topics = self
            .metadata(self.call_deadline(), Some(vec![name.into()]))
            .await?;
        topics
            .into_iter()
            .next()
            .ok_or_else(|| Error::refused_for(name, ErrorCode::UnknownTopicOrPartition))
    }

    /// Returns the cluster's id and its brokers.
    ///
    /// # Errors
    /// Only those of [every call](Self).
    pub async fn describe_cluster(&self) -> Result<ClusterDescription, Error> {
        self.request(
            Route::ANY,
            METADATA_VERSIONS,
            metadata_request(Some(Vec::new())),
            |response| {
                let brokers = response.brokers.into_iter().map(|broker| Broker {
                    id: broker.node_id,
                    host: broker.host.into(),
                    port: broker.port,
                    rack: broker.rack.map(String::from),
                });
                let mut brokers: Vec<_> = brokers.collect();
                brokers.sort_by_key(|broker| broker.id);
                Ok(ClusterDescription {
                    cluster_id: response.cluster_id.unwrap_or_default().into(),
                    brokers,
                })
            },
        )
        .await
    }

    /// Describes the named topics, or all topics for `None`, sorted by name.
    pub(super) async fn metadata(
        &self,
        give_up: Instant,
        names: Option<Vec<Str>>,
    ) -> Result<Vec<TopicDescription>, Error> {
        self.request_with_deadline(
            give_up,
            Route::ANY,
            METADATA_VERSIONS,
            metadata_request(names),
            |response| {
                let mut topics = response
                    .topics
                    .into_iter()
                    .map(topic_description)
                    .collect::<Result<Vec<_>, _>>()?;
                topics.sort_by(|one, other| one.name.cmp(&other.name));
                Ok(topics)
            },
        )
        .await
    }
}

/// Builds a Metadata request for the named topics, or for all if `names` is `None`. It never
/// creates a topic.
fn metadata_request(names: Option<Vec<Str>>) -> MetadataRequest {
    let named = |name| MetadataRequestTopic {
        name: Some(name),
        ..Default::default()
    };
    let topics = names.map(|names| names.into_iter().map(named).collect());
    MetadataRequest {
        topics,
        allow_auto_topic_creation: false,
        ..Default::default()
    }
}

/// Converts a topic of a metadata response to its description or its error.
fn topic_description(topic: MetadataResponseTopic) -> Result<TopicDescription, Error> {
    let name = String::from(topic.name.unwrap_or_default());
    if topic.error_code != 0 {
        return Err(Error::refused_for(name, ErrorCode::of(topic.error_code)));
    }

    let partitions = topic
        .partitions
        .into_iter()
        .map(|partition| PartitionDescription {
            partition: partition.partition_index,
            leader: (partition.leader_id >= 0).then_some(partition.leader_id),
            replicas: partition.replica_nodes,
            in_sync_replicas: partition.isr_nodes,
        });
    let mut partitions: Vec<_> = partitions.collect();
    partitions.sort_by_key(|described| described.partition);
    Ok(TopicDescription {
        name,
        id: topic.topic_id,
        is_internal: topic.is_internal,
        partitions,
    })
}
