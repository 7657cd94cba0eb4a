//! The CreateTopics request for one topic, and its response.

use ottla_protocol::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use ottla_protocol::messages::{CreateTopicsRequest, CreateTopicsResponse};
use ottla_protocol::{ErrorCode, Str};

/// Builds the request that creates one topic. A count of −1 stands for the broker's default.
pub fn create_topic_request(
    name: Str,
    num_partitions: i32,
    replication_factor: i16,
    configs: impl IntoIterator<Item = (impl Into<Str>, impl Into<Str>)>,
    timeout_ms: i32,
) -> CreateTopicsRequest {
    let configs = configs
        .into_iter()
        .map(|(key, value)| CreatableTopicConfig {
            name: key.into(),
            value: Some(value.into()),
        });
    let topic = CreatableTopic {
        name,
        num_partitions,
        replication_factor,
        configs: configs.collect(),
        ..Default::default()
    };
    CreateTopicsRequest {
        topics: vec![topic],
        timeout_ms,
        validate_only: false,
    }
}

/// The brokers' response to a request for one topic.
#[derive(Clone, Debug)]
pub struct CreationResult {
    pub error: ErrorCode,
    pub message: Option<Str>,
}

impl CreationResult {
    /// Reads the response to [`create_topic_request`]. Returns `None` if it names no topic.
    pub fn of(response: CreateTopicsResponse) -> Option<Self> {
        let topic = response.topics.into_iter().next()?;
        Some(Self {
            error: ErrorCode::of(topic.error_code),
            message: topic.error_message,
        })
    }
}
