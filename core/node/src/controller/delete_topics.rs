//! DeleteTopics.

use ottla_base::tree::{BTreeMap, BTreeSet};
use ottla_protocol::messages::delete_topics_request::{DeleteTopicState, DeleteTopicsRequest};
use ottla_protocol::messages::delete_topics_response::{
    DeletableTopicResult, DeleteTopicsResponse,
};
use ottla_protocol::records::MetadataRecord;
use ottla_protocol::records::metadata::RemoveTopicRecord;
use ottla_protocol::{ErrorCode, Str, Uuid};

use super::mutation_quotas::MutationQuota;
use crate::config::BrokerConfig;
use crate::metadata::MetadataImage;
use crate::metadata::following::Following;
use crate::remote::METADATA_TOPIC;
use crate::request::ApiError;

/// Decides which topics are deleted. Returns the records to write and the response.
pub(crate) fn delete_topics(
    image: &MetadataImage,
    config: &BrokerConfig,
    quota: &mut MutationQuota<'_>,
    request: &DeleteTopicsRequest,
) -> (Vec<MetadataRecord>, DeleteTopicsResponse) {
    let by_name = |name: &Str| DeleteTopicState {
        name: Some(name.clone()),
        topic_id: Uuid::ZERO,
    };
    let asked: Vec<DeleteTopicState> = request
        .topics
        .iter()
        .cloned()
        .chain(request.topic_names.iter().map(by_name))
        .collect();
    let mut answers = TopicResults::default();

    if !config.delete_topic_enable {
        for topic in asked {
            answers.refuse(
                topic.name,
                topic.topic_id,
                ApiError::standard(ErrorCode::TopicDeletionDisabled),
            );
        }
        return (Vec::new(), answers.into());
    }

    let mut times: BTreeMap<(Option<Str>, Uuid), usize> = BTreeMap::new();
    for topic in &asked {
        *times
            .entry((topic.name.clone(), topic.topic_id))
            .or_default() += 1;
    }

    let mut doomed: BTreeMap<Uuid, Str> = BTreeMap::new();
    let mut named_twice: BTreeSet<Uuid> = BTreeSet::new();
    // Ids come first, so that a topic given by both id and name is refused and kept.
    let (by_id, by_name): (Vec<_>, Vec<_>) =
        asked.into_iter().partition(|topic| topic.name.is_none());
    for DeleteTopicState { topic_id, .. } in by_id {
        if topic_id == Uuid::ZERO {
            answers.refuse_invalid(None, topic_id, "Neither topic name nor id were specified.");
            continue;
        }

        match times.remove(&(None, topic_id)) {
            None => {}
            Some(1) => match image.topic_by_id(topic_id) {
                Some(topic) => {
                    doomed.insert(topic_id, topic.name.clone());
                }
                None => answers.refuse(
                    None,
                    topic_id,
                    ApiError::standard(ErrorCode::UnknownTopicId),
                ),
            },
            Some(_) => {
                named_twice.insert(topic_id);
                answers.refuse_invalid(None, topic_id, "Duplicate topic id.");
            }
        }
    }

    for DeleteTopicState { name, topic_id } in by_name {
        if topic_id != Uuid::ZERO {
            answers.refuse_invalid(
                name,
                topic_id,
                "You may not specify both topic name and topic id.",
            );
            continue;
        }

        let Some(times) = times.remove(&(name.clone(), topic_id)) else {
            continue;
        };
        if times > 1 {
            answers.refuse_invalid(name, Uuid::ZERO, "Duplicate topic name.");
            continue;
        }

        match name.as_deref().and_then(|name| image.topic(name)) {
            None => {
                let unknown = ApiError::standard(ErrorCode::UnknownTopicOrPartition);
                answers.refuse(name, Uuid::ZERO, unknown);
            }
            Some(topic)
                if named_twice.contains(&topic.id) || doomed.remove(&topic.id).is_some() =>
            {
                named_twice.insert(topic.id);
                let sentence = "The provided topic name maps to an ID that was already supplied.";
                answers.refuse_invalid(name, topic.id, sentence);
            }
            Some(topic) => {
                doomed.insert(topic.id, topic.name.clone());
            }
        }
    }

    let mut records = Vec::new();
    for (topic_id, name) in doomed {
        if name == METADATA_TOPIC
            && image
                .topics_by_name()
                .any(|topic| image.is_tiered(topic.id))
        {
            answers.refuse_invalid(
                Some(name),
                topic_id,
                "Tiered topics cannot be read without this topic.",
            );
            continue;
        }

        let partitions = image
            .topic_by_id(topic_id)
            .map_or(0, |topic| topic.partitions.size());
        let outcome = quota.take(partitions);
        if outcome.is_ok() {
            records.push(RemoveTopicRecord { topic_id }.into());
            records.extend(Following::default().record(image, topic_id));
        }
        answers.add(Some(name), topic_id, outcome);
    }

    let throttle_time_ms = quota.throttle_time_ms();
    (
        records,
        DeleteTopicsResponse {
            throttle_time_ms,
            ..answers.into()
        },
    )
}

/// The results per topic of a DeleteTopics response that is being built. Their order has no
/// meaning: Kafka shuffles them.
#[derive(Debug, Default)]
struct TopicResults(Vec<DeletableTopicResult>);

impl TopicResults {
    /// Adds one topic's success or error to the DeleteTopics results.
    fn add(&mut self, name: Option<Str>, topic_id: Uuid, outcome: Result<(), ApiError>) {
        let (error_code, error_message) = ApiError::split(outcome);
        self.0.push(DeletableTopicResult {
            name,
            topic_id,
            error_code,
            error_message,
        });
    }

    /// Adds an error result for one topic of the DeleteTopics request.
    fn refuse(&mut self, name: Option<Str>, topic_id: Uuid, error: ApiError) {
        self.add(name, topic_id, Err(error));
    }

    /// Adds an `INVALID_REQUEST` result for the topic.
    fn refuse_invalid(&mut self, name: Option<Str>, topic_id: Uuid, sentence: &'static str) {
        self.refuse(
            name,
            topic_id,
            ApiError::new(ErrorCode::InvalidRequest, sentence),
        );
    }
}

impl From<TopicResults> for DeleteTopicsResponse {
    fn from(answers: TopicResults) -> Self {
        Self {
            throttle_time_ms: 0,
            responses: answers.0,
        }
    }
}
