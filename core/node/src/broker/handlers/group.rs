//! The classic group APIs: sends each group's part to its coordinator, and merges the responses.

use std::collections::VecDeque;

use bytes::Bytes;
use ottla_base::ids::TopicIdPartition;
use ottla_base::small_map::SmallMap;
use ottla_base::tree::{BTreeMap, BTreeSet};
use ottla_log::LogStore;
use ottla_protocol::messages::delete_groups_request::DeleteGroupsRequest;
use ottla_protocol::messages::delete_groups_response::{
    DeletableGroupResult, DeleteGroupsResponse,
};
use ottla_protocol::messages::describe_groups_request::DescribeGroupsRequest;
use ottla_protocol::messages::describe_groups_response::{DescribeGroupsResponse, DescribedGroup};
use ottla_protocol::messages::list_groups_response::ListGroupsResponse;
use ottla_protocol::messages::offset_fetch_request::{OffsetFetchRequest, OffsetFetchRequestGroup};
use ottla_protocol::messages::offset_fetch_response::OffsetFetchResponseGroup;
use ottla_protocol::{ApiKey, ErrorCode, Str};

use super::{Env, Handled, Outcome, Pending, group_heartbeat, group_offsets};
use crate::authorizer::GROUP_OPERATIONS;
use crate::broker::cluster_view::OFFSETS_TOPIC;
use crate::broker::request::Request;
use crate::broker::{Message, ShardEvent};
use crate::coordinator::group::{
    GroupRequest, GroupResponse, normalize_filters, offset_fetch, partition_for,
};
use crate::request::repeats::{Mentions, drop_repeats};

/// A group request that waits for its coordinators, with the parts of the response collected so
/// far.
#[derive(Clone, Debug)]
pub(crate) enum PendingGroupAnswer {
    /// A request whose response comes whole from one coordinator.
    Whole,
    /// An OffsetCommit, with the partitions that the broker refused itself.
    Commit(group_offsets::PendingCommit),
    /// An OffsetDelete, with the partitions that the broker refused itself.
    OffsetDelete(group_offsets::DeleteJoin),
    /// An OffsetFetch, with the groups' offsets so far.
    Fetch {
        asked: Vec<OffsetFetchRequestGroup>,
        refused: group_offsets::Refused,
        answers: ByGroup<OffsetFetchResponseGroup>,
        waiting: usize,
    },
    /// A DescribeGroups, with the descriptions so far.
    Describe {
        asked: Vec<Str>,
        answers: ByGroup<DescribedGroup>,
        waiting: usize,
        operations: bool,
    },
    /// A ListGroups, with the groups listed so far.
    List {
        answer: ListGroupsResponse,
        waiting: usize,
    },
    /// A DeleteGroups, with the results so far.
    Delete {
        answers: Vec<DeletableGroupResult>,
        waiting: usize,
    },
}

/// The results of each group, in order; a group that is named twice has two.
type ByGroup<T> = BTreeMap<Str, VecDeque<T>>;

/// Handles a request of the classic group APIs by sending it to the coordinators of its groups.
pub(crate) fn handle<S: LogStore>(
    env: &mut Env<'_, '_, S>,
    request: &Request,
    body: Bytes,
) -> Handled<S> {
    let version = request.version;
    match request.api {
        ApiKey::JoinGroup => {
            let asked: ottla_protocol::messages::JoinGroupRequest = request.decode(body)?;
            let group = asked.group_id.clone();
            let asked = GroupRequest::JoinGroup {
                version,
                client_id: request.context.client_id.clone().unwrap_or_default(),
                client_host: request.context.host.clone(),
                request: asked,
            };
            route_single_group(env, request, &group, asked)
        }
        ApiKey::SyncGroup => {
            let asked: ottla_protocol::messages::SyncGroupRequest = request.decode(body)?;
            route_single_group(
                env,
                request,
                &asked.group_id.clone(),
                GroupRequest::SyncGroup {
                    version,
                    request: asked,
                },
            )
        }
        ApiKey::Heartbeat => {
            let asked: ottla_protocol::messages::HeartbeatRequest = request.decode(body)?;
            route_single_group(
                env,
                request,
                &asked.group_id.clone(),
                GroupRequest::Heartbeat(asked),
            )
        }
        ApiKey::LeaveGroup => {
            let mut asked: ottla_protocol::messages::LeaveGroupRequest = request.decode(body)?;
            drop_repeats(&mut asked.members, |member| {
                match &member.group_instance_id {
                    Some(instance_id) => (true, instance_id.clone()),
                    None => (false, member.member_id.clone()),
                }
            });
            route_single_group(
                env,
                request,
                &asked.group_id.clone(),
                GroupRequest::LeaveGroup {
                    version,
                    request: asked,
                },
            )
        }
        ApiKey::OffsetDelete => group_offsets::delete(env, request, body),
        ApiKey::OffsetCommit => group_offsets::commit(env, request, body),
        ApiKey::OffsetFetch => {
            let asked: OffsetFetchRequest = request.decode(body)?;
            Ok(fetch_offsets(env, request, asked))
        }
        ApiKey::DescribeGroups => {
            let mut asked: DescribeGroupsRequest = request.decode(body)?;
            drop_repeats(&mut asked.groups, Str::clone);
            let operations = asked.include_authorized_operations;
            let parts = by_coordinator(env, asked.groups.clone());
            let waiting = parts.len();
            let partial = PendingGroupAnswer::Describe {
                asked: asked.groups,
                answers: BTreeMap::new(),
                waiting,
                operations,
            };
            Ok(send_to_coordinators(
                env,
                request,
                parts,
                |groups| GroupRequest::DescribeGroups { version, groups },
                partial,
            ))
        }
        ApiKey::DeleteGroups => {
            let mut asked: DeleteGroupsRequest = request.decode(body)?;
            let mut seen = BTreeSet::new();
            asked
                .groups_names
                .retain(|group| seen.insert(group.clone()));

            let parts = by_coordinator(env, asked.groups_names);
            let partial = PendingGroupAnswer::Delete {
                answers: Vec::new(),
                waiting: parts.len(),
            };
            Ok(send_to_coordinators(
                env,
                request,
                parts,
                |groups| GroupRequest::DeleteGroups { groups },
                partial,
            ))
        }
        _ => {
            let asked = normalize_filters(request.decode(body)?);
            let parts: SmallMap<i32, Vec<Str>> = (0..offsets_partition_count(env))
                .map(|partition| (partition, Vec::new()))
                .collect();
            let partial = PendingGroupAnswer::List {
                answer: ListGroupsResponse::default(),
                waiting: parts.len(),
            };
            Ok(send_to_coordinators(
                env,
                request,
                parts,
                |_| GroupRequest::ListGroups(asked.clone()),
                partial,
            ))
        }
    }
}

/// Returns the number of partitions of the offsets topic; 0 while it does not exist.
fn offsets_partition_count<S: LogStore>(env: &Env<'_, '_, S>) -> i32 {
    let topic = env.image().topic(OFFSETS_TOPIC);
    topic.map_or(0, |topic| {
        i32::try_from(topic.partitions.size()).unwrap_or(i32::MAX)
    })
}

/// Splits the group ids by coordinator partition.
pub(super) fn by_coordinator<S: LogStore>(
    env: &Env<'_, '_, S>,
    groups: Vec<Str>,
) -> SmallMap<i32, Vec<Str>> {
    let count = offsets_partition_count(env);
    let mut parts: SmallMap<i32, Vec<Str>> = SmallMap::new();
    for group in groups {
        parts
            .or_default(partition_for(&group, count.max(1)))
            .push(group);
    }
    parts
}

/// Sends a request to the coordinator on a partition of the offsets topic. Returns an error
/// response at once if this broker does not lead that partition, and `None` if the request was
/// sent.
pub(super) fn send_to_coordinator<S: LogStore>(
    env: &mut Env<'_, '_, S>,
    request: &Request,
    partition: i32,
    asked: GroupRequest,
) -> Option<GroupResponse> {
    let found = env.image().topic(OFFSETS_TOPIC).and_then(|topic| {
        let registration = topic.partitions.get(&partition)?;
        Some((
            TopicIdPartition {
                topic_id: topic.id,
                partition,
            },
            registration.leader == env.config.node_id,
        ))
    });

    match found {
        Some((id, true)) => {
            let token = env.token(request);
            let event = ShardEvent::Group {
                token,
                partition,
                request: Box::new(asked),
            };
            env.cx.effects.tell(Message::Shard(env.shard_of(id), event));
            None
        }
        // Without an offsets topic there are no groups, and this broker is no coordinator of any.
        Some((_, false)) | None => {
            Some(asked.refusal(asked.fault().unwrap_or(ErrorCode::NotCoordinator)))
        }
    }
}

/// Returns the partition of `__consumer_offsets` that stores `group`. Its leader is the group's
/// coordinator.
pub(super) fn offsets_partition_of<S: LogStore>(env: &Env<'_, '_, S>, group: &str) -> i32 {
    partition_for(group, offsets_partition_count(env).max(1))
}

/// Sends a request about a single group to that group's coordinator. Its response goes to the
/// client without being merged with others.
pub(super) fn route_single_group<S: LogStore>(
    env: &mut Env<'_, '_, S>,
    request: &Request,
    group: &str,
    asked: GroupRequest,
) -> Handled<S> {
    let partition = offsets_partition_of(env, group);
    match send_to_coordinator(env, request, partition, asked) {
        Some(refused) => resume(env, request, PendingGroupAnswer::Whole, refused),
        None => Ok(Outcome::Wait(Box::new(Pending::Group(
            PendingGroupAnswer::Whole,
        )))),
    }
}

/// Fans a client's request out to the group coordinators. `parts` lists the group ids for each
/// `__consumer_offsets` partition, and `asked` builds the request for one such list. `partial`
/// collects the results, and the client gets its response once all are in.
fn send_to_coordinators<S: LogStore>(
    env: &mut Env<'_, '_, S>,
    request: &Request,
    parts: SmallMap<i32, Vec<Str>>,
    asked: impl Fn(Vec<Str>) -> GroupRequest,
    mut partial: PendingGroupAnswer,
) -> Outcome<S> {
    for (partition, groups) in parts {
        if let Some(refused) = send_to_coordinator(env, request, partition, asked(groups)) {
            partial.take(refused);
        }
    }
    partial.reply_or_wait(request)
}

/// Handles an OffsetFetch request by asking each group's coordinator for its committed offsets.
fn fetch_offsets<S: LogStore>(
    env: &mut Env<'_, '_, S>,
    request: &Request,
    asked: OffsetFetchRequest,
) -> Outcome<S> {
    let require_stable = asked.require_stable;
    let mut groups = offset_fetch::groups_of(asked, request.version);
    drop_repeats(&mut groups, |group| group.group_id.clone());
    for group in &mut groups {
        let mut mentions = Mentions::new();
        for topic in group.topics.iter_mut().flatten() {
            topic
                .partition_indexes
                .retain(|index| mentions.admit((*index, topic.topic_id, topic.name.clone())));
        }
    }

    let refused = group_offsets::resolve_fetch(env, request.version, &mut groups);
    let mut partial = PendingGroupAnswer::Fetch {
        asked: groups.clone(),
        refused,
        answers: BTreeMap::new(),
        waiting: groups.len(),
    };

    for group in groups {
        let partition = offsets_partition_of(env, &group.group_id);
        if let Some(refused) = send_to_coordinator(
            env,
            request,
            partition,
            GroupRequest::OffsetFetch {
                group,
                require_stable,
            },
        ) {
            partial.take(refused);
        }
    }
    partial.reply_or_wait(request)
}

/// Continues a waiting group request when a coordinator's response arrives. A request may involve
/// several coordinators, and the client gets its reply once all have responded.
pub(crate) fn resume<S: LogStore>(
    env: &mut Env<'_, '_, S>,
    request: &Request,
    mut partial: PendingGroupAnswer,
    mut response: GroupResponse,
) -> Handled<S> {
    partial = match partial {
        PendingGroupAnswer::Commit(commit) => return Ok(commit.finish(request, response)),
        PendingGroupAnswer::OffsetDelete(delete) => return Ok(delete.finish(request, response)),
        other => other,
    };
    if let GroupResponse::OffsetFetch(group) = &mut response
        && request.version >= group_offsets::TOPIC_ID_VERSION
    {
        group_offsets::add_topic_ids(env, group);
    }

    if !matches!(partial, PendingGroupAnswer::Whole) {
        partial.take(response);
        return Ok(partial.reply_or_wait(request));
    }
    Ok(Outcome::Reply(match response {
        GroupResponse::JoinGroup(answer) => request.respond(&answer, []),
        GroupResponse::SyncGroup(answer) => request.respond(&answer, []),
        GroupResponse::Heartbeat(answer) => request.respond(&answer, []),
        GroupResponse::LeaveGroup(answer) => request.respond(&answer, []),
        GroupResponse::ConsumerGroupHeartbeat(answer) => request.respond(&answer, []),
        GroupResponse::ShareGroupHeartbeat {
            response,
            initialize: Some(new),
        } => {
            return super::share::initialize(env, request, response, new);
        }
        GroupResponse::ShareGroupHeartbeat { response, .. } => request.respond(&response, []),
        GroupResponse::StreamsGroupHeartbeat {
            mut response,
            create,
        } => {
            group_heartbeat::fit_to_version(request.version, &mut response);
            if !create.is_empty() {
                return Ok(group_heartbeat::create_internal_topics(
                    env, request, response, create,
                ));
            }
            request.respond(&response, [])
        }
        other => {
            return Err(format!(
                "{} was answered with {other:?}",
                request.api.name()
            ));
        }
    }))
}

impl PendingGroupAnswer {
    /// Merges one group coordinator's response into the results collected so far.
    fn take(&mut self, response: GroupResponse) {
        match (self, response) {
            (
                Self::Fetch {
                    answers, waiting, ..
                },
                GroupResponse::OffsetFetch(answer),
            ) => {
                *waiting = waiting.saturating_sub(1);
                answers
                    .entry(answer.group_id.clone())
                    .or_default()
                    .push_back(answer);
            }
            (
                Self::Describe {
                    answers, waiting, ..
                },
                GroupResponse::DescribeGroups(described),
            ) => {
                *waiting = waiting.saturating_sub(1);
                for group in described {
                    answers
                        .entry(group.group_id.clone())
                        .or_default()
                        .push_back(group);
                }
            }
            (Self::List { answer, waiting }, GroupResponse::ListGroups(part)) => {
                *waiting = waiting.saturating_sub(1);
                // Other brokers coordinate the groups of other partitions, and list them.
                if answer.error_code == 0 && part.error_code != ErrorCode::NotCoordinator.code() {
                    answer.error_code = part.error_code;
                }
                answer.groups.extend(part.groups);
            }
            (Self::Delete { answers, waiting }, GroupResponse::DeleteGroups(part)) => {
                *waiting = waiting.saturating_sub(1);
                answers.extend(part);
            }
            _ => {}
        }
    }

    /// Responds with the merged results once all group coordinators have answered, and otherwise
    /// keeps the request waiting.
    fn reply_or_wait<S: LogStore>(self, request: &Request) -> Outcome<S> {
        match self {
            Self::Fetch {
                asked,
                refused,
                mut answers,
                waiting: 0,
            } => {
                let groups = asked
                    .iter()
                    .filter_map(|group| answers.get_mut(&group.group_id)?.pop_front());
                let groups = refused.put_back(groups.collect());
                Outcome::Reply(request.respond(
                    &offset_fetch::response_of(groups, &asked, request.version),
                    [],
                ))
            }
            Self::Describe {
                asked,
                mut answers,
                waiting: 0,
                operations,
            } => {
                let mut groups: Vec<DescribedGroup> = asked
                    .iter()
                    .filter_map(|group| answers.get_mut(group)?.pop_front())
                    .collect();
                for group in groups
                    .iter_mut()
                    .filter(|group| operations && group.error_code == 0)
                {
                    group.authorized_operations = GROUP_OPERATIONS;
                }

                Outcome::Reply(request.respond(
                    &DescribeGroupsResponse {
                        throttle_time_ms: 0,
                        groups,
                    },
                    [],
                ))
            }
            Self::List { answer, waiting: 0 } => Outcome::Reply(request.respond(&answer, [])),
            Self::Delete {
                answers,
                waiting: 0,
            } => Outcome::Reply(request.respond(
                &DeleteGroupsResponse {
                    throttle_time_ms: 0,
                    results: answers,
                },
                [],
            )),
            waiting => Outcome::Wait(Box::new(Pending::Group(waiting))),
        }
    }
}
