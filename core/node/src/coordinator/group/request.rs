//! The requests to a group coordinator, and its responses.

use ottla_protocol::messages::create_topics_request::CreatableTopic;
use ottla_protocol::messages::delete_groups_response::DeletableGroupResult;
use ottla_protocol::messages::describe_groups_response::DescribedGroup;
use ottla_protocol::messages::heartbeat_request::HeartbeatRequest;
use ottla_protocol::messages::heartbeat_response::HeartbeatResponse;
use ottla_protocol::messages::join_group_request::JoinGroupRequest;
use ottla_protocol::messages::join_group_response::JoinGroupResponse;
use ottla_protocol::messages::leave_group_request::LeaveGroupRequest;
use ottla_protocol::messages::leave_group_response::LeaveGroupResponse;
use ottla_protocol::messages::list_groups_request::ListGroupsRequest;
use ottla_protocol::messages::list_groups_response::ListGroupsResponse;
use ottla_protocol::messages::offset_commit_request::OffsetCommitRequest;
use ottla_protocol::messages::offset_commit_response::{
    OffsetCommitResponse, OffsetCommitResponsePartition, OffsetCommitResponseTopic,
};
use ottla_protocol::messages::offset_delete_request::OffsetDeleteRequest;
use ottla_protocol::messages::offset_delete_response::OffsetDeleteResponse;
use ottla_protocol::messages::offset_fetch_request::OffsetFetchRequestGroup;
use ottla_protocol::messages::offset_fetch_response::OffsetFetchResponseGroup;
use ottla_protocol::messages::sync_group_request::SyncGroupRequest;
use ottla_protocol::messages::sync_group_response::SyncGroupResponse;
use ottla_protocol::messages::{
    ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse, ShareGroupHeartbeatRequest,
    ShareGroupHeartbeatResponse, StreamsGroupHeartbeatRequest, StreamsGroupHeartbeatResponse,
};
use ottla_protocol::{ErrorCode, Str};

use super::{GroupKind, ModernGroup, ShareGroupView, ShareInitialization, ShareStateChange};
use crate::request::{ApiError, RequestContext};

/// A request to a group's coordinator. The broker has already checked topics and permissions, and
/// resolved topic names.
#[derive(Clone, Debug, PartialEq)]
pub enum GroupRequest {
    /// Become a member, or join again in a rebalance. Parked until the join phase completes.
    JoinGroup {
        /// API version: 4 asks new members to come back with their id, 9 knows `SkipAssignment`.
        version: i16,
        /// `client.id`; empty when the header had none.
        client_id: Str,
        /// The client's address as Kafka prints it (`/127.0.0.1`).
        client_host: Str,
        /// The message.
        request: JoinGroupRequest,
    },
    /// Fetch the assignment, which the leader's request supplies. Parked until the leader's
    /// arrives.
    SyncGroup {
        /// API version: from 5 on, protocol type and name are mandatory.
        version: i16,
        /// The message.
        request: SyncGroupRequest,
    },
    /// Stay a member.
    Heartbeat(HeartbeatRequest),
    /// Leave, alone or (from version 3) several at once.
    LeaveGroup {
        /// API version.
        version: i16,
        /// The message.
        request: LeaveGroupRequest,
    },
    /// Commit offsets.
    OffsetCommit {
        /// API version: from 9 on, a group that does not exist is GROUP_ID_NOT_FOUND.
        version: i16,
        /// The message, names filled in.
        request: OffsetCommitRequest,
    },
    /// Commit offsets as part of a transaction; answered as an OffsetCommit.
    TxnOffsetCommit {
        /// API version.
        version: i16,
        /// The transaction's producer.
        producer: crate::coordinator::Producer,
        /// The message, names filled in.
        request: OffsetCommitRequest,
    },
    /// Committed offsets of one group; see [`super::offset_fetch::groups_of`].
    OffsetFetch {
        /// The group and its partitions, names filled in; no topics: all of them, answered without
        /// topic ids.
        group: OffsetFetchRequestGroup,
        /// Wait for uncommitted writes, and refuse offsets that an open transaction holds.
        require_stable: bool,
    },
    /// Describe groups of this coordinator.
    DescribeGroups {
        /// API version: from 6 on, a group that does not exist is GROUP_ID_NOT_FOUND.
        version: i16,
        /// The group ids.
        groups: Vec<Str>,
    },
    /// List this coordinator's groups.
    ListGroups(ListGroupsRequest),
    /// Delete groups of this coordinator.
    DeleteGroups {
        /// The group ids.
        groups: Vec<Str>,
    },
    /// Delete committed offsets.
    OffsetDelete(OffsetDeleteRequest),
    /// Join, stay in or leave a consumer group. The broker has checked its form.
    ConsumerGroupHeartbeat(RequestContext, ConsumerGroupHeartbeatRequest),
    /// Join, stay in or leave a share group. The broker has checked its form.
    ShareGroupHeartbeat(RequestContext, ShareGroupHeartbeatRequest),
    /// Join, stay in or leave a streams group. The broker has checked its form.
    StreamsGroupHeartbeat(RequestContext, StreamsGroupHeartbeatRequest),
    /// Hand over groups as they are committed.
    DescribeModernGroups {
        /// The kind to describe; a group of another kind is not found.
        kind: GroupKind,
        /// The group ids.
        groups: Vec<Str>,
    },
    /// Read or change in which partitions a share group has state.
    ShareState {
        /// The group id.
        group: Str,
        change: ShareStateChange,
    },
}

/// The group coordinator's response to a `GroupRequest`. Each variant answers the request variant
/// of the same name.
#[derive(Clone, Debug, PartialEq)]
pub enum GroupResponse {
    JoinGroup(JoinGroupResponse),
    SyncGroup(SyncGroupResponse),
    Heartbeat(HeartbeatResponse),
    LeaveGroup(LeaveGroupResponse),
    OffsetCommit(OffsetCommitResponse),
    /// One group's part of an OffsetFetch response.
    OffsetFetch(OffsetFetchResponseGroup),
    /// One coordinator's part of a DescribeGroups response.
    DescribeGroups(Vec<DescribedGroup>),
    /// One coordinator's part of a ListGroups response.
    ListGroups(ListGroupsResponse),
    /// One coordinator's part of a DeleteGroups response.
    DeleteGroups(Vec<DeletableGroupResult>),
    OffsetDelete(OffsetDeleteResponse),
    ConsumerGroupHeartbeat(ConsumerGroupHeartbeatResponse),
    ShareGroupHeartbeat {
        /// The response for the member.
        response: ShareGroupHeartbeatResponse,
        /// The partitions that the share coordinators must initialize.
        initialize: Option<ShareInitialization>,
    },
    StreamsGroupHeartbeat {
        /// The response for the member.
        response: StreamsGroupHeartbeatResponse,
        /// For the controller: the internal topics that are missing.
        create: Vec<CreatableTopic>,
    },
    /// Each requested group id, with the group or an error.
    DescribeModernGroups(Vec<(Str, Result<ModernGroup, ApiError>)>),
    ShareState {
        /// The group's name.
        group: Str,
        /// The group after the change.
        outcome: Result<ShareGroupView, ApiError>,
    },
}

impl GroupRequest {
    /// Returns the error for a request that is invalid whatever the group's state, such as a
    /// JoinGroup with an empty group id. An offset commit may use the empty group id.
    pub fn fault(&self) -> Option<ErrorCode> {
        let group_id = match self {
            Self::SyncGroup { version, request }
                if !super::sync_group::has_required_protocol(*version, request) =>
            {
                return Some(ErrorCode::InconsistentGroupProtocol);
            }
            Self::JoinGroup { request, .. } => &request.group_id,
            Self::SyncGroup { request, .. } => &request.group_id,
            Self::Heartbeat(request) => &request.group_id,
            Self::LeaveGroup { request, .. } => &request.group_id,
            Self::OffsetDelete(request) => &request.group_id,
            _ => return None,
        };
        group_id.is_empty().then_some(ErrorCode::InvalidGroupId)
    }

    /// Builds an error response, as for NOT_COORDINATOR, COORDINATOR_LOAD_IN_PROGRESS or
    /// COORDINATOR_NOT_AVAILABLE. A heartbeat during loading succeeds, as in Kafka.
    pub fn refusal(&self, error: ErrorCode) -> GroupResponse {
        let error_code = error.code();
        match self {
            Self::JoinGroup {
                version, request, ..
            } => {
                // The member id is echoed only if the group id is invalid; other refusals never
                // read it.
                let looked = error == ErrorCode::InvalidGroupId;
                let member_id = if looked {
                    request.member_id.clone()
                } else {
                    Str::default()
                };
                GroupResponse::JoinGroup(super::join_group::error_response(
                    *version, member_id, error,
                ))
            }
            Self::SyncGroup { .. } => GroupResponse::SyncGroup(super::sync_group::refusal(error)),
            Self::Heartbeat(_) => {
                let loading = error == ErrorCode::CoordinatorLoadInProgress;
                let error_code = if loading {
                    ErrorCode::None.code()
                } else {
                    error_code
                };
                GroupResponse::Heartbeat(HeartbeatResponse {
                    error_code,
                    ..HeartbeatResponse::default()
                })
            }
            Self::LeaveGroup { .. } => GroupResponse::LeaveGroup(LeaveGroupResponse {
                error_code,
                ..LeaveGroupResponse::default()
            }),
            Self::OffsetCommit { request, .. } | Self::TxnOffsetCommit { request, .. } => {
                GroupResponse::OffsetCommit(refuse_commit(request, error))
            }
            Self::OffsetFetch { group, .. } => {
                GroupResponse::OffsetFetch(OffsetFetchResponseGroup {
                    group_id: group.group_id.clone(),
                    error_code,
                    ..OffsetFetchResponseGroup::default()
                })
            }
            Self::DescribeGroups { groups, .. } => GroupResponse::DescribeGroups(
                groups
                    .iter()
                    .map(|group| DescribedGroup {
                        group_id: group.clone(),
                        error_code,
                        ..DescribedGroup::default()
                    })
                    .collect(),
            ),
            Self::ListGroups(_) => GroupResponse::ListGroups(ListGroupsResponse {
                error_code,
                ..ListGroupsResponse::default()
            }),
            Self::DeleteGroups { groups } => GroupResponse::DeleteGroups(
                groups
                    .iter()
                    .map(|group| DeletableGroupResult {
                        group_id: group.clone(),
                        error_code,
                        error_message: None,
                    })
                    .collect(),
            ),
            Self::ConsumerGroupHeartbeat(..) => {
                GroupKind::Consumer.refuse_heartbeat(ApiError::bare(error))
            }
            Self::ShareGroupHeartbeat(..) => {
                GroupKind::Share.refuse_heartbeat(ApiError::bare(error))
            }
            Self::StreamsGroupHeartbeat(..) => {
                GroupKind::Streams.refuse_heartbeat(ApiError::bare(error))
            }
            Self::DescribeModernGroups { groups, .. } => GroupResponse::DescribeModernGroups(
                groups
                    .iter()
                    .map(|group| (group.clone(), Err(ApiError::bare(error))))
                    .collect(),
            ),
            Self::ShareState { group, .. } => GroupResponse::ShareState {
                group: group.clone(),
                outcome: Err(ApiError::bare(error)),
            },
            Self::OffsetDelete(_) => GroupResponse::OffsetDelete(OffsetDeleteResponse {
                error_code,
                ..OffsetDeleteResponse::default()
            }),
        }
    }
}

impl GroupResponse {
    /// Turns the response into an error response, because its records could not be written.
    pub fn failed(self, error: ErrorCode) -> Self {
        let error_code = error.code();
        match self {
            Self::JoinGroup(response) => Self::JoinGroup(JoinGroupResponse {
                error_code,
                protocol_name: response.protocol_name,
                ..JoinGroupResponse::default()
            }),
            Self::SyncGroup(_) => Self::SyncGroup(super::sync_group::refusal(error)),
            Self::Heartbeat(response) => Self::Heartbeat(HeartbeatResponse {
                error_code,
                ..response
            }),
            Self::LeaveGroup(_) => Self::LeaveGroup(LeaveGroupResponse {
                error_code,
                ..LeaveGroupResponse::default()
            }),
            Self::OffsetCommit(mut response) => {
                for topic in &mut response.topics {
                    for partition in &mut topic.partitions {
                        partition.error_code = error_code;
                    }
                }
                Self::OffsetCommit(response)
            }
            Self::OffsetFetch(response) => Self::OffsetFetch(OffsetFetchResponseGroup {
                group_id: response.group_id,
                error_code,
                ..OffsetFetchResponseGroup::default()
            }),
            Self::DescribeGroups(groups) => Self::DescribeGroups(
                groups
                    .into_iter()
                    .map(|group| DescribedGroup {
                        group_id: group.group_id,
                        error_code,
                        ..DescribedGroup::default()
                    })
                    .collect(),
            ),
            Self::ListGroups(_) => Self::ListGroups(ListGroupsResponse {
                error_code,
                ..ListGroupsResponse::default()
            }),
            Self::DeleteGroups(groups) => Self::DeleteGroups(
                groups
                    .into_iter()
                    .map(|group| DeletableGroupResult {
                        error_code,
                        ..group
                    })
                    .collect(),
            ),
            Self::ConsumerGroupHeartbeat(_) => {
                GroupKind::Consumer.refuse_heartbeat(ApiError::bare(error))
            }
            Self::ShareGroupHeartbeat { .. } => {
                GroupKind::Share.refuse_heartbeat(ApiError::bare(error))
            }
            Self::StreamsGroupHeartbeat { .. } => {
                GroupKind::Streams.refuse_heartbeat(ApiError::bare(error))
            }
            Self::DescribeModernGroups(groups) => Self::DescribeModernGroups(
                groups
                    .into_iter()
                    .map(|(group, _)| (group, Err(ApiError::bare(error))))
                    .collect(),
            ),
            Self::ShareState { group, .. } => Self::ShareState {
                group,
                outcome: Err(ApiError::bare(error)),
            },
            Self::OffsetDelete(_) => Self::OffsetDelete(OffsetDeleteResponse {
                error_code,
                ..OffsetDeleteResponse::default()
            }),
        }
    }
}

impl GroupKind {
    /// Builds the error response to a heartbeat of this kind of group.
    pub(crate) fn refuse_heartbeat(self, error: ApiError) -> GroupResponse {
        // A sentence that quotes the request may be too long for a string of the protocol.
        let error_message = error
            .message
            .filter(|sentence| i16::try_from(sentence.len()).is_ok());
        let error_code = error.code.code();
        match self {
            Self::Consumer => {
                GroupResponse::ConsumerGroupHeartbeat(ConsumerGroupHeartbeatResponse {
                    error_code,
                    error_message,
                    ..Default::default()
                })
            }
            Self::Share => GroupResponse::ShareGroupHeartbeat {
                response: ShareGroupHeartbeatResponse {
                    error_code,
                    error_message,
                    ..Default::default()
                },
                initialize: None,
            },
            Self::Streams => GroupResponse::StreamsGroupHeartbeat {
                response: StreamsGroupHeartbeatResponse {
                    error_code,
                    error_message,
                    ..Default::default()
                },
                create: Vec::new(),
            },
        }
    }
}

/// Builds a response that fails every partition of a commit with `error`.
pub(super) fn refuse_commit(
    request: &OffsetCommitRequest,
    error: ErrorCode,
) -> OffsetCommitResponse {
    let topics = request
        .topics
        .iter()
        .map(|topic| OffsetCommitResponseTopic {
            name: topic.name.clone(),
            topic_id: topic.topic_id,
            partitions: topic
                .partitions
                .iter()
                .map(|partition| OffsetCommitResponsePartition {
                    partition_index: partition.partition_index,
                    error_code: error.code(),
                })
                .collect(),
        });
    OffsetCommitResponse {
        topics: topics.collect(),
        ..OffsetCommitResponse::default()
    }
}
