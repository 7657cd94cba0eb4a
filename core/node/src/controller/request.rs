//! The controller's events, and the refusal of each request.

use ottla_base::ids::ConnectionId;
use ottla_base::tree::BTreeSet;
use ottla_base::tree::IntoTree as _;
use ottla_client::network::{LinkEvent, LinkId};
use ottla_protocol::messages::UnregisterControllerResponse;
use ottla_protocol::messages::alter_partition_reassignments_request::ReassignableTopic;
use ottla_protocol::messages::alter_partition_reassignments_response::{
    ReassignablePartitionResponse, ReassignableTopicResponse,
};
use ottla_protocol::messages::alter_user_scram_credentials_response::AlterUserScramCredentialsResult;
use ottla_protocol::messages::create_acls_response::AclCreationResult;
use ottla_protocol::messages::create_partitions_request::CreatePartitionsTopic;
use ottla_protocol::messages::create_partitions_response::CreatePartitionsTopicResult;
use ottla_protocol::messages::create_topics_request::CreatableTopic;
use ottla_protocol::messages::create_topics_response::CreatableTopicResult;
use ottla_protocol::messages::delete_acls_response::DeleteAclsFilterResult;
use ottla_protocol::messages::delete_topics_response::DeletableTopicResult;
use ottla_protocol::messages::elect_leaders_request::TopicPartitions;
use ottla_protocol::messages::elect_leaders_response::{PartitionResult, ReplicaElectionResult};
use ottla_protocol::messages::{
    AllocateProducerIdsResponse, AlterClientQuotasResponse, AlterConfigsResponse,
    AlterPartitionReassignmentsResponse, AlterPartitionResponse, AlterUserScramCredentialsResponse,
    AssignReplicasToDirsResponse, BrokerHeartbeatResponse, BrokerRegistrationResponse,
    ControllerRegistrationResponse, CreateAclsResponse, CreatePartitionsResponse,
    CreateTopicsResponse, DeleteAclsResponse, DeleteTopicsResponse, ElectLeadersResponse,
    IncrementalAlterConfigsResponse, ListPartitionReassignmentsResponse, UnregisterBrokerResponse,
    UpdateFeaturesResponse,
};
use ottla_protocol::messages::{
    alter_client_quotas_request, alter_client_quotas_response, alter_configs_request,
    alter_configs_response, incremental_alter_configs_request, incremental_alter_configs_response,
};
use ottla_protocol::{ErrorCode, Str, Uuid};

use super::{ControllerRequest, ControllerResponse};
use crate::coordinator::Token;
use crate::effect::SyncOutcome;
use crate::quorum::raft::rpc;
use crate::request::RequestContext;

/// An event for the controller's state machine to handle, such as a request, a connection event, a
/// finished disk sync or a tick.
#[derive(Clone, Debug)]
pub enum ControllerEvent {
    /// A request of a client or a broker.
    Request {
        /// The token to send the response with.
        token: Token,
        context: RequestContext,
        request: Box<ControllerRequest>,
        /// The client's version, at which the request is forwarded too.
        version: Option<i16>,
    },
    /// A request of another replica, or a client's about the quorum.
    Quorum {
        /// The token to send the response with.
        token: Token,
        /// The API version of the request.
        version: i16,
        request: rpc::Request,
        /// Whether the request came to the broker, which forwards it to the active controller.
        is_of_broker: bool,
    },
    /// Something happened to a link to another replica.
    Link(LinkEvent),
    /// An event of one of the balancer's links to brokers.
    BalancerLink(LinkEvent),
    /// A link's connection was refused, as when no process listens. The link's closing follows.
    LinkRefused(LinkId),
    /// A sync of the metadata log ended.
    Synced {
        /// The token that the sync was requested with.
        token: u64,
        outcome: SyncOutcome,
    },
    /// A connection to this node is gone.
    ConnectionClosed(ConnectionId),
    /// The broker with this id, which this node replicates from, has closed the link.
    Lost(i32),
    /// The node is to stop: a leader hands over.
    Stop,
    /// A deadline passed.
    Tick,
}

impl ControllerRequest {
    /// Tells whether the request must time out at once because its `timeout_ms` is zero or less. A
    /// request that names no topics is exempt, as are the APIs whose timeout Kafka's controller
    /// does not enforce.
    pub fn is_late(&self) -> bool {
        let (timeout_ms, asks) = match self {
            Self::CreateTopics(request) => (request.timeout_ms, !request.topics.is_empty()),
            Self::DeleteTopics(request) => (
                request.timeout_ms,
                !(request.topics.is_empty() && request.topic_names.is_empty()),
            ),
            Self::CreatePartitions(request) => (request.timeout_ms, !request.topics.is_empty()),
            Self::ElectLeaders(request) => (
                request.timeout_ms,
                request
                    .topic_partitions
                    .as_ref()
                    .is_none_or(|topics| !topics.is_empty()),
            ),
            Self::AlterPartitionReassignments(request) => {
                (request.timeout_ms, !request.topics.is_empty())
            }
            _ => return false,
        };
        timeout_ms <= 0 && asks
    }

    /// Tells whether this version of the request is refused when the client has exceeded its
    /// mutation quota (KIP-599). Earlier versions are throttled instead.
    pub fn is_strict(&self, version: Option<i16>) -> bool {
        let version = version.unwrap_or(i16::MAX);
        match self {
            Self::CreateTopics(_) => version >= 6,
            Self::DeleteTopics(_) => version >= 5,
            Self::CreatePartitions(_) => version >= 3,
            _ => false,
        }
    }

    /// Builds the response that fails every item of the request with `error`, and no error message.
    pub fn refusal(&self, error: ErrorCode) -> ControllerResponse {
        let error_code = error.code();
        match self {
            Self::CreateTopics(request) => {
                let refused = |topic: &CreatableTopic| CreatableTopicResult {
                    name: topic.name.clone(),
                    error_code,
                    error_message: None,
                    ..CreatableTopicResult::default()
                };
                ControllerResponse::CreateTopics(CreateTopicsResponse {
                    topics: request.topics.iter().map(refused).collect(),
                    ..CreateTopicsResponse::default()
                })
            }
            Self::DeleteTopics(request) => {
                let named = request
                    .topic_names
                    .iter()
                    .map(|name| (Some(name.clone()), Uuid::ZERO));
                let states = request
                    .topics
                    .iter()
                    .map(|topic| (topic.name.clone(), topic.topic_id));
                let refused = |(name, topic_id)| DeletableTopicResult {
                    name,
                    topic_id,
                    error_code,
                    error_message: None,
                };
                ControllerResponse::DeleteTopics(DeleteTopicsResponse {
                    responses: states.chain(named).map(refused).collect(),
                    ..DeleteTopicsResponse::default()
                })
            }
            Self::CreatePartitions(request) => {
                let refused = |topic: &CreatePartitionsTopic| CreatePartitionsTopicResult {
                    name: topic.name.clone(),
                    error_code,
                    error_message: None,
                };
                ControllerResponse::CreatePartitions(CreatePartitionsResponse {
                    results: request.topics.iter().map(refused).collect(),
                    ..CreatePartitionsResponse::default()
                })
            }
            Self::IncrementalAlterConfigs(request) => {
                let refused =
                    |resource: &incremental_alter_configs_request::AlterConfigsResource| {
                        incremental_alter_configs_response::AlterConfigsResourceResponse {
                            error_code,
                            error_message: None,
                            resource_type: resource.resource_type,
                            resource_name: resource.resource_name.clone(),
                        }
                    };
                ControllerResponse::IncrementalAlterConfigs(IncrementalAlterConfigsResponse {
                    responses: request.resources.iter().map(refused).collect(),
                    ..IncrementalAlterConfigsResponse::default()
                })
            }
            Self::AlterConfigs(request) => {
                let refused = |resource: &alter_configs_request::AlterConfigsResource| {
                    alter_configs_response::AlterConfigsResourceResponse {
                        error_code,
                        error_message: None,
                        resource_type: resource.resource_type,
                        resource_name: resource.resource_name.clone(),
                    }
                };
                ControllerResponse::AlterConfigs(AlterConfigsResponse {
                    responses: request.resources.iter().map(refused).collect(),
                    ..AlterConfigsResponse::default()
                })
            }
            Self::UpdateFeatures(_) => ControllerResponse::UpdateFeatures(UpdateFeaturesResponse {
                error_code,
                error_message: None,
                ..UpdateFeaturesResponse::default()
            }),
            Self::ElectLeaders(request) => {
                let refused = |topic: &TopicPartitions| ReplicaElectionResult {
                    topic: topic.topic.clone(),
                    partition_result: topic
                        .partitions
                        .iter()
                        .map(|index| PartitionResult {
                            partition_id: *index,
                            error_code,
                            error_message: None,
                        })
                        .collect(),
                };
                ControllerResponse::ElectLeaders(ElectLeadersResponse {
                    error_code,
                    replica_election_results: request
                        .topic_partitions
                        .iter()
                        .flatten()
                        .map(refused)
                        .collect(),
                    ..ElectLeadersResponse::default()
                })
            }
            Self::AlterPartitionReassignments(request) => {
                let refused = |topic: &ReassignableTopic| ReassignableTopicResponse {
                    name: topic.name.clone(),
                    partitions: topic
                        .partitions
                        .iter()
                        .map(|partition| ReassignablePartitionResponse {
                            partition_index: partition.partition_index,
                            error_code,
                            error_message: None,
                        })
                        .collect(),
                };
                ControllerResponse::AlterPartitionReassignments(
                    AlterPartitionReassignmentsResponse {
                        error_code,
                        error_message: None,
                        responses: request.topics.iter().map(refused).collect(),
                        ..AlterPartitionReassignmentsResponse::default()
                    },
                )
            }
            Self::ListPartitionReassignments(_) => {
                ControllerResponse::ListPartitionReassignments(ListPartitionReassignmentsResponse {
                    error_code,
                    error_message: None,
                    ..ListPartitionReassignmentsResponse::default()
                })
            }
            // Delegation token requests come in envelopes, whose responses carry NOT_CONTROLLER.
            Self::NextProducerId
            | Self::CreateDelegationToken(..)
            | Self::RenewDelegationToken(..)
            | Self::ExpireDelegationToken(..) => ControllerResponse::Failed(error),
            Self::BrokerRegistration(_) => {
                ControllerResponse::BrokerRegistration(BrokerRegistrationResponse {
                    error_code,
                    ..BrokerRegistrationResponse::default()
                })
            }
            Self::BrokerHeartbeat(_) => {
                ControllerResponse::BrokerHeartbeat(BrokerHeartbeatResponse {
                    error_code,
                    ..BrokerHeartbeatResponse::default()
                })
            }
            Self::ControllerRegistration(_) => {
                ControllerResponse::ControllerRegistration(ControllerRegistrationResponse {
                    error_code,
                    error_message: None,
                    ..ControllerRegistrationResponse::default()
                })
            }
            Self::AlterPartition(_) => ControllerResponse::AlterPartition(AlterPartitionResponse {
                error_code,
                ..AlterPartitionResponse::default()
            }),
            Self::AllocateProducerIds(_) => {
                ControllerResponse::AllocateProducerIds(AllocateProducerIdsResponse {
                    error_code,
                    ..AllocateProducerIdsResponse::default()
                })
            }
            Self::UnregisterController(_) => {
                ControllerResponse::UnregisterController(UnregisterControllerResponse {
                    throttle_time_ms: 0,
                    error_code,
                    error_message: None,
                })
            }
            Self::UnregisterBroker(_) => {
                ControllerResponse::UnregisterBroker(UnregisterBrokerResponse {
                    error_code,
                    error_message: None,
                    ..UnregisterBrokerResponse::default()
                })
            }
            Self::AlterClientQuotas(request) => {
                let part = |part: &alter_client_quotas_request::EntityData| {
                    alter_client_quotas_response::EntityData {
                        entity_type: part.entity_type.clone(),
                        entity_name: part.entity_name.clone(),
                    }
                };
                let refused = |entry: &alter_client_quotas_request::EntryData| {
                    let entity = entry.entity.iter().map(part).collect();
                    alter_client_quotas_response::EntryData {
                        error_code,
                        error_message: None,
                        entity,
                    }
                };
                let entries = request.entries.iter().map(refused).collect();
                ControllerResponse::AlterClientQuotas(AlterClientQuotasResponse {
                    throttle_time_ms: 0,
                    entries,
                })
            }
            Self::CreateAcls(request) => {
                let refused = |_| AclCreationResult {
                    error_code,
                    error_message: None,
                };
                let results = request.creations.iter().map(refused).collect();
                ControllerResponse::CreateAcls(CreateAclsResponse {
                    throttle_time_ms: 0,
                    results,
                })
            }
            Self::DeleteAcls(request) => {
                let refused = |_| DeleteAclsFilterResult {
                    error_code,
                    error_message: None,
                    matching_acls: Vec::new(),
                };
                let filter_results = request.filters.iter().map(refused).collect();
                ControllerResponse::DeleteAcls(DeleteAclsResponse {
                    throttle_time_ms: 0,
                    filter_results,
                })
            }
            Self::AlterUserScramCredentials(request) => {
                let deleted = request.deletions.iter().map(|one| &one.name);
                let named = deleted.chain(request.upsertions.iter().map(|one| &one.name));
                let users: BTreeSet<&Str> = named.into_set();
                let refused = |user: &Str| AlterUserScramCredentialsResult {
                    user: user.clone(),
                    error_code,
                    error_message: None,
                };
                let results = users.into_iter().map(refused).collect();
                ControllerResponse::AlterUserScramCredentials(AlterUserScramCredentialsResponse {
                    throttle_time_ms: 0,
                    results,
                })
            }
            Self::AssignReplicasToDirs(_) => {
                ControllerResponse::AssignReplicasToDirs(AssignReplicasToDirsResponse {
                    error_code,
                    ..AssignReplicasToDirsResponse::default()
                })
            }
        }
    }
}
