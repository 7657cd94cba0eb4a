//! The rule of every API. The match has no wildcard: a new API does not compile without a rule.

use ottla_protocol::ApiKey;
use ottla_protocol::messages::*;

use super::cluster::{self, needs, needs_and_says};
use super::{Authorization, RequestAuthorizer, groups, topics, transactions};
use crate::authorizer::Operation::{Alter, ClusterAction, Describe, DescribeConfigs};

/// Checks a request against its API's authorization rule. An error is a reason to close the
/// connection.
pub(crate) fn apply(gate: &mut RequestAuthorizer<'_>) -> Result<Authorization, String> {
    let is_controller = gate
        .config
        .is_controller_listener(&gate.request.context.listener);
    match gate.request.api {
        ApiKey::Fetch if is_controller => gate.check(needs::<FetchRequest>(ClusterAction)),
        ApiKey::DescribeCluster if is_controller => {
            gate.check(needs_and_says::<DescribeClusterRequest>(Alter))
        }

        // These APIs reveal nothing about the cluster's resources.
        ApiKey::ApiVersions
        | ApiKey::SaslHandshake
        | ApiKey::SaslAuthenticate
        | ApiKey::GetTelemetrySubscriptions
        | ApiKey::PushTelemetry => Ok(Authorization::Open),
        // Their handlers ask the authorizer: only they know a session, a page or a token's owner.
        ApiKey::Fetch
        | ApiKey::DescribeTopicPartitions
        | ApiKey::CreateDelegationToken
        | ApiKey::RenewDelegationToken
        | ApiKey::ExpireDelegationToken
        | ApiKey::DescribeDelegationToken => Ok(Authorization::Open),
        // The sender of every envelope was checked before its content came here.
        ApiKey::Envelope => Ok(Authorization::Open),

        ApiKey::Produce => gate.check(topics::produce),
        ApiKey::ListOffsets => gate.check(topics::list_offsets),
        ApiKey::Metadata => gate.check(topics::metadata),
        ApiKey::OffsetForLeaderEpoch => gate.check(topics::offset_for_leader_epoch),
        ApiKey::DeleteRecords => gate.check(topics::delete_records),
        ApiKey::DescribeProducers => gate.check(topics::describe_producers),
        ApiKey::CreateTopics => gate.check(topics::create_topics),
        ApiKey::DeleteTopics => gate.check(topics::delete_topics),
        ApiKey::CreatePartitions => gate.check(topics::create_partitions),

        ApiKey::FindCoordinator => gate.check(groups::find_coordinator),
        ApiKey::JoinGroup => gate.check(groups::join_group),
        ApiKey::SyncGroup => gate.check(groups::sync_group),
        ApiKey::Heartbeat => gate.check(groups::heartbeat),
        ApiKey::LeaveGroup => gate.check(groups::leave_group),
        ApiKey::OffsetCommit => gate.check(groups::offset_commit),
        ApiKey::OffsetFetch => gate.check(groups::offset_fetch),
        ApiKey::OffsetDelete => gate.check(groups::offset_delete),
        ApiKey::DescribeGroups => gate.check(groups::describe_groups),
        ApiKey::ListGroups => gate.check(groups::list_groups),
        ApiKey::DeleteGroups => gate.check(groups::delete_groups),
        ApiKey::ConsumerGroupHeartbeat => gate.check(groups::consumer_group_heartbeat),
        ApiKey::ConsumerGroupDescribe => gate.check(groups::consumer_group_describe),
        ApiKey::StreamsGroupHeartbeat => gate.check(groups::streams_group_heartbeat),
        ApiKey::StreamsGroupDescribe => gate.check(groups::streams_group_describe),
        ApiKey::StreamsGroupTopologyDescriptionUpdate => {
            gate.check(groups::update_topology_description)
        }
        ApiKey::ShareGroupHeartbeat => gate.check(groups::share_group_heartbeat),
        ApiKey::ShareGroupDescribe => gate.check(groups::share_group_describe),
        ApiKey::ShareFetch => gate.check(groups::share_fetch),
        ApiKey::ShareAcknowledge => gate.check(groups::share_acknowledge),
        ApiKey::DescribeShareGroupOffsets => gate.check(groups::describe_share_group_offsets),
        ApiKey::AlterShareGroupOffsets => gate.check(groups::alter_share_group_offsets),
        ApiKey::DeleteShareGroupOffsets => gate.check(groups::delete_share_group_offsets),

        ApiKey::InitProducerId => gate.check(transactions::init_producer_id),
        ApiKey::AddPartitionsToTxn => gate.check(transactions::add_partitions_to_txn),
        ApiKey::AddOffsetsToTxn => gate.check(transactions::add_offsets_to_txn),
        ApiKey::TxnOffsetCommit => gate.check(transactions::txn_offset_commit),
        ApiKey::EndTxn => gate.check(transactions::end_txn),
        ApiKey::WriteTxnMarkers => gate.check(transactions::write_txn_markers),
        ApiKey::DescribeTransactions => gate.check(transactions::describe_transactions),
        ApiKey::ListTransactions => gate.check(transactions::list_transactions),

        ApiKey::DescribeCluster => gate.check(cluster::describe_cluster),
        ApiKey::DescribeConfigs => gate.check(cluster::describe_configs),
        ApiKey::AlterConfigs => gate.check(cluster::alter_configs),
        ApiKey::IncrementalAlterConfigs => gate.check(cluster::incremental_alter_configs),
        ApiKey::AlterReplicaLogDirs => gate.check(cluster::alter_replica_log_dirs),
        ApiKey::ElectLeaders => gate.check(cluster::elect_leaders),
        ApiKey::AlterPartitionReassignments => gate.check(cluster::alter_partition_reassignments),
        ApiKey::ListPartitionReassignments => gate.check(cluster::list_partition_reassignments),
        ApiKey::DescribeClientQuotas => gate.check(cluster::describe_client_quotas),
        ApiKey::AlterClientQuotas => gate.check(cluster::alter_client_quotas),
        ApiKey::DescribeUserScramCredentials => {
            gate.check(cluster::describe_user_scram_credentials)
        }
        ApiKey::AlterUserScramCredentials => gate.check(cluster::alter_user_scram_credentials),

        ApiKey::DescribeAcls => gate.check(needs_and_says::<DescribeAclsRequest>(Describe)),
        ApiKey::DescribeLogDirs => gate.check(cluster::describe_log_dirs),
        ApiKey::DescribeQuorum => gate.check(needs::<DescribeQuorumRequest>(Describe)),
        ApiKey::ListConfigResources => {
            gate.check(needs::<ListConfigResourcesRequest>(DescribeConfigs))
        }
        ApiKey::CreateAcls => gate.check(needs_and_says::<CreateAclsRequest>(Alter)),
        ApiKey::DeleteAcls => gate.check(needs_and_says::<DeleteAclsRequest>(Alter)),
        ApiKey::UpdateFeatures => gate.check(needs_and_says::<UpdateFeaturesRequest>(Alter)),
        ApiKey::UnregisterController => {
            gate.check(needs_and_says::<UnregisterControllerRequest>(Alter))
        }
        ApiKey::UnregisterBroker => gate.check(needs_and_says::<UnregisterBrokerRequest>(Alter)),
        ApiKey::AddRaftVoter => gate.check(needs::<AddRaftVoterRequest>(Alter)),
        ApiKey::RemoveRaftVoter => gate.check(needs::<RemoveRaftVoterRequest>(Alter)),
        ApiKey::Vote => gate.check(needs::<VoteRequest>(ClusterAction)),
        ApiKey::BeginQuorumEpoch => gate.check(needs::<BeginQuorumEpochRequest>(ClusterAction)),
        ApiKey::EndQuorumEpoch => gate.check(needs::<EndQuorumEpochRequest>(ClusterAction)),
        ApiKey::FetchSnapshot => gate.check(needs::<FetchSnapshotRequest>(ClusterAction)),
        ApiKey::UpdateRaftVoter => gate.check(needs::<UpdateRaftVoterRequest>(ClusterAction)),
        ApiKey::AlterPartition => gate.check(needs::<AlterPartitionRequest>(ClusterAction)),
        ApiKey::BrokerRegistration => gate.check(needs::<BrokerRegistrationRequest>(ClusterAction)),
        ApiKey::BrokerHeartbeat => gate.check(needs::<BrokerHeartbeatRequest>(ClusterAction)),
        ApiKey::ControllerRegistration => gate.check(
            needs_and_says::<ControllerRegistrationRequest>(ClusterAction),
        ),
        ApiKey::AllocateProducerIds => {
            gate.check(needs::<AllocateProducerIdsRequest>(ClusterAction))
        }
        ApiKey::AssignReplicasToDirs => {
            gate.check(needs::<AssignReplicasToDirsRequest>(ClusterAction))
        }
        ApiKey::InitializeShareGroupState => {
            gate.check(needs::<InitializeShareGroupStateRequest>(ClusterAction))
        }
        ApiKey::ReadShareGroupState => {
            gate.check(needs::<ReadShareGroupStateRequest>(ClusterAction))
        }
        ApiKey::WriteShareGroupState => {
            gate.check(needs::<WriteShareGroupStateRequest>(ClusterAction))
        }
        ApiKey::DeleteShareGroupState => {
            gate.check(needs::<DeleteShareGroupStateRequest>(ClusterAction))
        }
        ApiKey::ReadShareGroupStateSummary => {
            gate.check(needs::<ReadShareGroupStateSummaryRequest>(ClusterAction))
        }

        // These ZooKeeper-era APIs have keys, but no message definitions.
        ApiKey::LeaderAndIsr
        | ApiKey::StopReplica
        | ApiKey::UpdateMetadata
        | ApiKey::ControlledShutdown => Err(gate.request.refusal()),
    }
}
