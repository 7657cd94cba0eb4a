//! The requests that become [jobs](super::jobs): Describe-, Alter- and DeleteShareGroupOffsets,
//! DeleteGroups, and a heartbeat that finds new partitions.

use bytes::Bytes;
use ottla_base::ids::{TopicIdPartition, grouped};
use ottla_base::tree::IntoTree as _;
use ottla_log::LogStore;
use ottla_protocol::messages::alter_share_group_offsets_response::{
    AlterShareGroupOffsetsResponsePartition as AlteredPartition,
    AlterShareGroupOffsetsResponseTopic as AlteredTopic,
};
use ottla_protocol::messages::delete_share_group_offsets_response::DeleteShareGroupOffsetsResponseTopic as DeletedTopic;
use ottla_protocol::messages::describe_share_group_offsets_request::DescribeShareGroupOffsetsRequestGroup as AskedGroup;
use ottla_protocol::messages::describe_share_group_offsets_response::{
    DescribeShareGroupOffsetsResponseGroup as DescribedGroup,
    DescribeShareGroupOffsetsResponsePartition as DescribedPartition,
    DescribeShareGroupOffsetsResponseTopic as DescribedTopic,
};
use ottla_protocol::messages::{
    AlterShareGroupOffsetsRequest, AlterShareGroupOffsetsResponse, DeleteGroupsRequest,
    DeleteShareGroupOffsetsRequest, DeleteShareGroupOffsetsResponse,
    DescribeShareGroupOffsetsRequest, DescribeShareGroupOffsetsResponse,
    ShareGroupHeartbeatResponse,
};
use ottla_protocol::{ErrorCode, Str, Uuid};

use super::jobs::{Job, Jobs, share_topics};
use super::{Env, Handled, Outcome};
use crate::broker::fan_out::leader_of;
use crate::broker::handlers::group;
use crate::broker::handlers::group_heartbeat::check_enabled;
use crate::broker::internal_topics::SHARE_STATE_TOPIC;
use crate::broker::request::Request;
use crate::coordinator::group::{GroupKind, ShareInitialization, ShareStateChange};
use crate::coordinator::share::Operation;
use crate::metadata::MetadataImage;
use crate::request::ApiError;
use crate::request::repeats::drop_repeats;

/// A client's share group request that is waiting for the share coordinator to read or change the
/// group's stored state.
#[derive(Clone, Debug)]
pub(crate) enum Goal {
    Heartbeat(ShareGroupHeartbeatResponse),
    Describe(DescribeShareGroupOffsetsRequest),
    Alter(AlterShareGroupOffsetsRequest),
    Delete(DeleteShareGroupOffsetsRequest),
    DeleteGroups(Bytes),
}

/// Initialises the share state of a share group's `new` partitions, and then sends the heartbeat
/// `response`.
pub(crate) fn initialize<S: LogStore>(
    env: &mut Env<'_, '_, S>,
    request: &Request,
    response: ShareGroupHeartbeatResponse,
    new: ShareInitialization,
) -> Handled<S> {
    let mut job = Job::new(&new.group, Operation::Initialize, None);
    job.state_epoch = new.state_epoch;
    new.topics
        .into_iter()
        .for_each(|(id, topic)| job.add(id, topic.partitions));
    job.partitions
        .iter_mut()
        .filter(|(id, _)| new.grown.contains(&id.topic_id))
        .for_each(|(_, start)| *start = 0);
    Jobs::run(env, request, Goal::Heartbeat(response), vec![job])
}

/// Handles DeleteGroups: first deletes the stored partition state of any share groups, and then the
/// groups themselves. The first step has no effect on groups of other kinds.
pub(crate) fn delete_groups<S: LogStore>(
    env: &mut Env<'_, '_, S>,
    request: &Request,
    body: Bytes,
) -> Handled<S> {
    if env.image().topic(SHARE_STATE_TOPIC).is_none() {
        return group::handle(env, request, body);
    }

    let mut groups = request
        .decode::<DeleteGroupsRequest>(body.clone())?
        .groups_names;
    drop_repeats(&mut groups, Str::clone);
    let job = |group| {
        Job::new(
            group,
            Operation::Delete,
            Some(ShareStateChange::Deleting(None)),
        )
    };
    Jobs::run(
        env,
        request,
        Goal::DeleteGroups(body),
        groups.iter().map(job).collect(),
    )
}

/// Handles DescribeShareGroupOffsets by reading a summary of each partition's state from its share
/// coordinator.
pub(crate) fn describe<S: LogStore>(
    env: &mut Env<'_, '_, S>,
    request: &Request,
    mut asked: DescribeShareGroupOffsetsRequest,
) -> Handled<S> {
    drop_repeats(&mut asked.groups, |group| group.group_id.clone());
    let jobs = asked.groups.iter().map(|group| {
        let intent = group.topics.is_none().then_some(ShareStateChange::None);
        let mut job = Job::new(&group.group_id, Operation::Summary, intent);
        job.outcome = check_enabled(env, GroupKind::Share);
        for topic in group.topics.iter().flatten() {
            if let Some(known) = env.image().topic(&topic.topic_name) {
                job.add(known.id, topic.partitions.iter().copied());
            }
        }
        job
    });
    let jobs = jobs.collect();
    Jobs::run(env, request, Goal::Describe(asked), jobs)
}

/// Handles AlterShareGroupOffsets by initialising the partitions' share state at the requested
/// start offsets.
pub(crate) fn alter<S: LogStore>(
    env: &mut Env<'_, '_, S>,
    request: &Request,
    asked: AlterShareGroupOffsetsRequest,
) -> Handled<S> {
    let mut job = modification_job(env, &asked.group_id, Operation::Initialize);
    for topic in &asked.topics {
        let known = |index| leader_of(env.image(), &topic.topic_name, index);
        job.partitions
            .extend(topic.partitions.iter().filter_map(|partition| {
                Some((known(partition.partition_index)?.0, partition.start_offset))
            }));
    }

    job.intent = Some(ShareStateChange::Initializing(share_topics(
        env.image(),
        job.partitions.keys(),
    )));
    Jobs::run(env, request, Goal::Alter(asked), vec![job])
}

/// Handles DeleteShareGroupOffsets by deleting the group's share state for the requested topics.
pub(crate) fn delete<S: LogStore>(
    env: &mut Env<'_, '_, S>,
    request: &Request,
    mut asked: DeleteShareGroupOffsetsRequest,
) -> Handled<S> {
    drop_repeats(&mut asked.topics, |topic| topic.topic_name.clone());
    let mut job = modification_job(env, &asked.group_id, Operation::Delete);
    let topics = asked
        .topics
        .iter()
        .map(|topic| id_of(env.image(), &topic.topic_name));
    job.intent = Some(ShareStateChange::Deleting(Some(topics.into_set())));
    Jobs::run(env, request, Goal::Delete(asked), vec![job])
}

/// Creates the job that applies `operation` to a share group's offsets. The job starts out as
/// failed if share groups are disabled or the group id is empty.
fn modification_job<S: LogStore>(env: &Env<'_, '_, S>, group: &Str, operation: Operation) -> Job {
    let mut job = Job::new(group, operation, None);
    let is_named = if group.is_empty() {
        Err(ApiError::standard(ErrorCode::InvalidGroupId))
    } else {
        Ok(())
    };
    job.outcome = check_enabled(env, GroupKind::Share).and(is_named);
    job
}

/// Returns the topic's id, or the zero id if it is unknown.
fn id_of(image: &MetadataImage, topic: &str) -> Uuid {
    image.topic(topic).map_or(Uuid::ZERO, |topic| topic.id)
}

impl Goal {
    /// Builds the client's response from `jobs`, the finished operations on share group state.
    /// DeleteGroups gets no response yet: it continues to the group coordinators, which delete the
    /// groups themselves.
    pub(crate) fn finish<S: LogStore>(
        self,
        env: &mut Env<'_, '_, S>,
        request: &Request,
        jobs: Vec<Job>,
    ) -> Handled<S> {
        let image = env.image();
        Ok(Outcome::Reply(match (self, jobs.first()) {
            (Self::DeleteGroups(body), _) => return group::handle(env, request, body),
            (Self::Heartbeat(response), _) => request.respond(&response, []),
            (Self::Describe(asked), _) => {
                let groups = asked
                    .groups
                    .iter()
                    .zip(&jobs)
                    .map(|(asked, job)| describe_response_group(image, asked, job));
                request.respond(
                    &DescribeShareGroupOffsetsResponse {
                        groups: groups.collect(),
                        ..Default::default()
                    },
                    [],
                )
            }
            (Self::Alter(asked), Some(job)) => {
                request.respond(&alter_response(image, &asked, job), [])
            }
            (Self::Delete(asked), Some(job)) => {
                request.respond(&delete_response(image, &asked, job), [])
            }
            (_, None) => return Err(format!("{} had no job", request.api.name())),
        }))
    }
}

/// Builds a group's entry of the DescribeShareGroupOffsets response from the share states and high
/// watermarks collected in `job`.
fn describe_response_group(image: &MetadataImage, asked: &AskedGroup, job: &Job) -> DescribedGroup {
    let group_id = asked.group_id.clone();
    let unavailable = job.states.values().filter_map(|state| state.as_ref().err());
    let mut failures = job
        .outcome
        .as_ref()
        .err()
        .into_iter()
        .chain(unavailable.filter(|error| error.code.is_retriable()));

    // A group or a partition that does not exist just has no offsets.
    if let Some(error) = failures.find(|error| {
        !matches!(
            error.code,
            ErrorCode::GroupIdNotFound | ErrorCode::UnknownTopicOrPartition
        )
    }) {
        return DescribedGroup {
            group_id,
            error_code: error.code.code(),
            error_message: error.message.clone(),
            ..Default::default()
        };
    }

    let without_offset = |partition_index| DescribedPartition {
        partition_index,
        start_offset: -1,
        ..Default::default()
    };
    let partitions = job.states.iter().map(|(id, state)| {
        let mut entry = without_offset(id.partition);
        if let Ok(state) = state {
            entry.start_offset = state.start_offset;
            entry.leader_epoch = state.leader_epoch;
            let has_lag = state.start_offset >= 0 && state.delivery_complete_count >= 0;
            match job.high_watermarks.get(id) {
                Some(Ok(end)) if has_lag => {
                    entry.lag = (end - state.start_offset)
                        .saturating_sub(state.delivery_complete_count.into());
                }
                Some(Err(error)) if has_lag => {
                    (entry.error_code, entry.error_message) =
                        ApiError::split(Err(ApiError::standard(*error)));
                }
                _ => {}
            }
        }
        (id.topic_id, entry)
    });

    let known = grouped(partitions).filter_map(|(topic_id, partitions)| {
        Some(DescribedTopic {
            topic_name: image.topic_by_id(topic_id)?.name.clone(),
            topic_id,
            partitions,
        })
    });
    let unknown = asked
        .topics
        .iter()
        .flatten()
        .filter(|topic| image.topic(&topic.topic_name).is_none())
        .map(|topic| DescribedTopic {
            topic_name: topic.topic_name.clone(),
            topic_id: Uuid::ZERO,
            partitions: topic
                .partitions
                .iter()
                .copied()
                .map(without_offset)
                .collect(),
        });

    DescribedGroup {
        group_id,
        topics: known.chain(unknown).collect(),
        ..Default::default()
    }
}

/// Builds the AlterShareGroupOffsets response from the finished job.
fn alter_response(
    image: &MetadataImage,
    asked: &AlterShareGroupOffsetsRequest,
    job: &Job,
) -> AlterShareGroupOffsetsResponse {
    let topics = asked.topics.iter().map(|topic| {
        let topic_id = id_of(image, &topic.topic_name);
        let partitions = topic.partitions.iter().map(|partition| {
            let state = job.states.get(&TopicIdPartition {
                topic_id,
                partition: partition.partition_index,
            });
            let outcome = state
                .cloned()
                .unwrap_or(Err(ApiError::standard(ErrorCode::UnknownTopicOrPartition)));
            let (error_code, error_message) = ApiError::split(outcome.map(drop));
            AlteredPartition {
                partition_index: partition.partition_index,
                error_code,
                error_message,
            }
        });

        AlteredTopic {
            topic_name: topic.topic_name.clone(),
            topic_id,
            partitions: partitions.collect(),
        }
    });

    let (error_code, error_message) = ApiError::split(job.outcome.clone());
    AlterShareGroupOffsetsResponse {
        error_code,
        error_message,
        responses: if job.outcome.is_ok() {
            topics.collect()
        } else {
            Vec::new()
        },
        ..Default::default()
    }
}

/// Builds the DeleteShareGroupOffsets response from the outcomes of the deletions, which `job` has
/// collected.
fn delete_response(
    image: &MetadataImage,
    asked: &DeleteShareGroupOffsetsRequest,
    job: &Job,
) -> DeleteShareGroupOffsetsResponse {
    let topics = asked.topics.iter().map(|topic| {
        let id = id_of(image, &topic.topic_name);
        let unknown = ErrorCode::UnknownTopicOrPartition;
        let (topic_id, outcome) = match job.outcome_of(id) {
            Some(outcome) => (id, outcome),
            None if id.is_zero() => (id, Err(ApiError::standard(unknown))),
            None => (
                Uuid::ZERO,
                Err(ApiError::new(
                    unknown,
                    "There is no offset information to delete.",
                )),
            ),
        };
        let (error_code, error_message) = ApiError::split(outcome);
        DeletedTopic {
            topic_name: topic.topic_name.clone(),
            topic_id,
            error_code,
            error_message,
        }
    });

    let (error_code, error_message) = ApiError::split(job.outcome.clone());
    DeleteShareGroupOffsetsResponse {
        error_code,
        error_message,
        responses: if job.outcome.is_ok() {
            topics.collect()
        } else {
            Vec::new()
        },
        ..Default::default()
    }
}
