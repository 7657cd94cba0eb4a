//! OffsetCommit, OffsetFetch and OffsetDelete: the broker checks that the topics exist, and the
//! coordinator handles the offsets.

use bytes::Bytes;
use ottla_base::tree::{BTreeMap, IntoTree as _};
use ottla_log::LogStore;
use ottla_protocol::messages::offset_commit_request::{
    OffsetCommitRequest, OffsetCommitRequestTopic,
};
use ottla_protocol::messages::offset_commit_response::{
    OffsetCommitResponse, OffsetCommitResponsePartition, OffsetCommitResponseTopic,
};
use ottla_protocol::messages::offset_delete_request::OffsetDeleteRequest;
use ottla_protocol::messages::offset_delete_response::{
    OffsetDeleteResponse, OffsetDeleteResponsePartition, OffsetDeleteResponseTopic,
};
use ottla_protocol::messages::offset_fetch_request::OffsetFetchRequestGroup;
use ottla_protocol::messages::offset_fetch_response::{
    OffsetFetchResponseGroup, OffsetFetchResponsePartitions, OffsetFetchResponseTopics,
};
use ottla_protocol::{ErrorCode, Str, Uuid};

use super::group::{self, PendingGroupAnswer};
use super::{Env, Handled, Outcome, Pending};
use crate::broker::request::Request;
use crate::coordinator::group::{GroupRequest, GroupResponse};

/// The first version of OffsetCommit and OffsetFetch that names topics by id (KIP-848).
pub(crate) const TOPIC_ID_VERSION: i16 = 10;

/// An offset commit that waits for the group coordinator. It holds the errors of the partitions
/// that the broker has already refused, to be added to the response.
#[derive(Clone, Debug)]
pub(crate) struct PendingCommit {
    refused: Vec<OffsetCommitResponseTopic>,
}

/// Handles OffsetCommit: refuses unknown partitions, and sends the rest to the group's coordinator.
pub(crate) fn commit<S: LogStore>(
    env: &mut Env<'_, '_, S>,
    request: &Request,
    body: Bytes,
) -> Handled<S> {
    let mut asked: OffsetCommitRequest = request.decode(body)?;
    let nothing_asked = asked.topics.is_empty();
    let partial =
        PendingCommit::without_unknown(env, request.version >= TOPIC_ID_VERSION, &mut asked);
    if asked.topics.is_empty() && !nothing_asked {
        return Ok(partial.finish(
            request,
            GroupResponse::OffsetCommit(OffsetCommitResponse::default()),
        ));
    }

    let partition = group::offsets_partition_of(env, &asked.group_id);
    let asked = GroupRequest::OffsetCommit {
        version: request.version,
        request: asked,
    };
    match group::send_to_coordinator(env, request, partition, asked) {
        Some(refused) => Ok(partial.finish(request, refused)),
        None => Ok(Outcome::Wait(Box::new(Pending::Group(
            PendingGroupAnswer::Commit(partial),
        )))),
    }
}

impl PendingCommit {
    /// Removes the partitions that do not exist from an OffsetCommit request. Returns a pending
    /// commit that keeps their errors for the response. `by_id` says that the request names topics
    /// by id; each remaining topic gets both its name and its id.
    pub(crate) fn without_unknown<S: LogStore>(
        env: &Env<'_, '_, S>,
        by_id: bool,
        asked: &mut OffsetCommitRequest,
    ) -> Self {
        let mut partial = Self {
            refused: Vec::new(),
        };
        let topics = std::mem::take(&mut asked.topics);
        for mut topic in topics {
            let found = if by_id {
                env.image().topic_by_id(topic.topic_id)
            } else {
                env.image().topic(&topic.name)
            };
            let Some(image) = found else {
                let error = if by_id {
                    ErrorCode::UnknownTopicId
                } else {
                    ErrorCode::UnknownTopicOrPartition
                };
                partial.refuse_partitions(&topic, &|_| Some(error));
                continue;
            };

            topic.name = image.name.clone();
            topic.topic_id = image.id;
            let unknown = |index: i32| {
                (!image.partitions.contains_key(&index))
                    .then_some(ErrorCode::UnknownTopicOrPartition)
            };
            partial.refuse_partitions(&topic, &unknown);
            topic
                .partitions
                .retain(|partition| unknown(partition.partition_index).is_none());
            if !topic.partitions.is_empty() {
                asked.topics.push(topic);
            }
        }
        partial
    }

    /// Rejects partitions of `topic` in an OffsetCommit request. `error` maps a partition index to
    /// its error code, or to `None` if the partition is not rejected.
    fn refuse_partitions(
        &mut self,
        topic: &OffsetCommitRequestTopic,
        error: &dyn Fn(i32) -> Option<ErrorCode>,
    ) {
        let partitions: Vec<_> = topic
            .partitions
            .iter()
            .filter_map(|partition| {
                let partition_index = partition.partition_index;
                let error_code = error(partition_index)?.code();
                Some(OffsetCommitResponsePartition {
                    partition_index,
                    error_code,
                })
            })
            .collect();

        if !partitions.is_empty() {
            let name = topic.name.clone();
            let topic_id = topic.topic_id;
            self.refused.push(OffsetCommitResponseTopic {
                name,
                topic_id,
                partitions,
            });
        }
    }

    /// Responds with the coordinator's results merged with the partitions that the broker rejected.
    pub(crate) fn finish<S: LogStore>(
        self,
        request: &Request,
        response: GroupResponse,
    ) -> Outcome<S> {
        let response = OffsetCommitResponse {
            topics: self.merged(response),
            ..Default::default()
        };
        Outcome::Reply(request.respond(&response, []))
    }

    /// Builds the topics of an OffsetCommit response. Partitions that the broker rejected before
    /// asking the coordinator come first, as in Apache Kafka, followed by the coordinator's results
    /// in `response`.
    pub(crate) fn merged(self, response: GroupResponse) -> Vec<OffsetCommitResponseTopic> {
        let GroupResponse::OffsetCommit(answer) = response else {
            return self.refused;
        };
        if self.refused.is_empty() {
            return answer.topics;
        }

        merge(
            self.refused,
            answer.topics,
            |topic| (topic.name.clone(), topic.topic_id),
            |topic| &mut topic.partitions,
        )
    }
}

/// An OffsetDelete request that awaits the coordinator's response. It holds the errors of the
/// partitions that the broker has already refused, to merge into that response.
#[derive(Clone, Debug)]
pub(crate) struct DeleteJoin {
    refused: Vec<OffsetDeleteResponseTopic>,
}

/// Handles OffsetDelete: refuses unknown partitions, and sends the rest to the group's coordinator.
pub(crate) fn delete<S: LogStore>(
    env: &mut Env<'_, '_, S>,
    request: &Request,
    body: Bytes,
) -> Handled<S> {
    let mut asked: OffsetDeleteRequest = request.decode(body)?;
    let mut partial = DeleteJoin {
        refused: Vec::new(),
    };
    for mut topic in std::mem::take(&mut asked.topics) {
        let image = env.image().topic(&topic.name);
        let is_known =
            |index: i32| image.is_some_and(|image| image.partitions.contains_key(&index));
        let refused = topic
            .partitions
            .iter()
            .filter(|partition| !is_known(partition.partition_index));
        let refused: Vec<_> = refused
            .map(|partition| OffsetDeleteResponsePartition {
                partition_index: partition.partition_index,
                error_code: ErrorCode::UnknownTopicOrPartition.code(),
            })
            .collect();
        if image.is_none() || !refused.is_empty() {
            partial.refused.push(OffsetDeleteResponseTopic {
                name: topic.name.clone(),
                partitions: refused,
            });
        }

        topic
            .partitions
            .retain(|partition| is_known(partition.partition_index));
        if !topic.partitions.is_empty() {
            asked.topics.push(topic);
        }
    }

    let partition = group::offsets_partition_of(env, &asked.group_id);
    match group::send_to_coordinator(env, request, partition, GroupRequest::OffsetDelete(asked)) {
        Some(refused) => Ok(partial.finish(request, refused)),
        None => Ok(Outcome::Wait(Box::new(Pending::Group(
            PendingGroupAnswer::OffsetDelete(partial),
        )))),
    }
}

/// Merges the topic entries of `more` into `topics`. If a topic with the same `key` is already
/// there, the partitions are added to its first entry. Otherwise the topic is appended.
fn merge<T, K: Ord, P>(
    mut topics: Vec<T>,
    more: Vec<T>,
    key: fn(&T) -> K,
    partitions: fn(&mut T) -> &mut Vec<P>,
) -> Vec<T> {
    let mut places: BTreeMap<K, usize> = topics
        .iter()
        .enumerate()
        .rev()
        .map(|(place, topic)| (key(topic), place))
        .into_map();
    for mut topic in more {
        let place = *places.entry(key(&topic)).or_insert(topics.len());
        match topics.get_mut(place) {
            Some(first) => partitions(first).append(partitions(&mut topic)),
            None => topics.push(topic),
        }
    }
    topics
}

impl DeleteJoin {
    /// Responds to OffsetDelete with the partitions that this broker refused, followed by the
    /// coordinator's results. If the coordinator failed the whole request, its response is sent
    /// unchanged.
    pub(crate) fn finish<S: LogStore>(
        self,
        request: &Request,
        response: GroupResponse,
    ) -> Outcome<S> {
        let mut answer = match response {
            GroupResponse::OffsetDelete(answer) => answer,
            _ => OffsetDeleteResponse::default(),
        };
        if answer.error_code == 0 {
            let topics = self.refused.into_iter().chain(answer.topics).collect();
            answer.topics = merge(
                Vec::new(),
                topics,
                |topic| topic.name.clone(),
                |topic| &mut topic.partitions,
            );
        }
        Outcome::Reply(request.respond(&answer, []))
    }
}

/// The error results for the unknown topics in an OffsetFetch request. Each is paired with the
/// index of the requested group whose response it belongs in.
#[derive(Clone, Debug, Default)]
pub(crate) struct Refused(Vec<(usize, OffsetFetchResponseTopics)>);

/// Resolves the topic ids in an OffsetFetch request to names. Topics with an unknown id are removed
/// from `groups`, and returned as error entries for the response.
pub(crate) fn resolve_fetch<S: LogStore>(
    env: &Env<'_, '_, S>,
    version: i16,
    groups: &mut [OffsetFetchRequestGroup],
) -> Refused {
    let mut refused = Refused::default();
    if version < TOPIC_ID_VERSION {
        return refused;
    }
    for (place, group) in groups.iter_mut().enumerate() {
        let Some(topics) = &mut group.topics else {
            continue;
        };
        topics.retain_mut(|topic| match env.image().topic_by_id(topic.topic_id) {
            Some(image) => {
                topic.name = image.name.clone();
                true
            }
            None => {
                let partition = |index: &i32| OffsetFetchResponsePartitions {
                    partition_index: *index,
                    committed_offset: -1,
                    committed_leader_epoch: -1,
                    metadata: Some(Str::default()),
                    error_code: ErrorCode::UnknownTopicId.code(),
                };
                let answer = OffsetFetchResponseTopics {
                    topic_id: topic.topic_id,
                    partitions: topic.partition_indexes.iter().map(partition).collect(),
                    ..OffsetFetchResponseTopics::default()
                };
                refused.0.push((place, answer));
                false
            }
        });
    }
    refused
}

/// Fills in the missing topic ids of a response, and drops topics that no longer exist.
pub(crate) fn add_topic_ids<S: LogStore>(
    env: &Env<'_, '_, S>,
    group: &mut OffsetFetchResponseGroup,
) {
    group.topics.retain_mut(|topic| {
        if topic.topic_id == Uuid::ZERO {
            topic.topic_id = env
                .image()
                .topic(&topic.name)
                .map_or(Uuid::ZERO, |image| image.id);
        }
        topic.topic_id != Uuid::ZERO
    });
}

impl Refused {
    /// Merges the errors for an OffsetFetch request's unknown topics into `groups`, the
    /// coordinators' results. Skips groups that failed as a whole.
    pub(crate) fn put_back(
        self,
        mut groups: Vec<OffsetFetchResponseGroup>,
    ) -> Vec<OffsetFetchResponseGroup> {
        for (place, topic) in self.0 {
            if let Some(group) = groups.get_mut(place).filter(|group| group.error_code == 0) {
                group.topics.push(topic);
            }
        }
        groups
    }
}
