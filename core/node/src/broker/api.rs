//! The APIs that a node answers, and the versions at which it does: the lists that ApiVersions
//! advertises.

use ottla_protocol::ApiKey;

use crate::config::BrokerConfig;
use crate::config::zookeeper::{TOOLS_LISTENER, ZOOKEEPER_LISTENER};

/// An API that the node serves, with the range of versions at which it behaves as Apache Kafka
/// does.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Supported {
    pub key: ApiKey,
    /// Lowest version.
    pub min: i16,
    /// Highest version.
    pub max: i16,
}

/// Builds an entry of the table of supported APIs, for the versions `min` to `max`.
const fn api(key: ApiKey, min: i16, max: i16) -> Supported {
    Supported { key, min, max }
}

/// The APIs served on broker listeners, ordered by key.
pub static SUPPORTED: &[Supported] = &[
    api(ApiKey::Produce, 0, 13),
    api(ApiKey::Fetch, 0, 18),
    api(ApiKey::ListOffsets, 0, 11),
    api(ApiKey::Metadata, 0, 13),
    api(ApiKey::OffsetCommit, 0, 10),
    api(ApiKey::OffsetFetch, 0, 10),
    api(ApiKey::FindCoordinator, 0, 6),
    api(ApiKey::JoinGroup, 0, 9),
    api(ApiKey::Heartbeat, 0, 4),
    api(ApiKey::LeaveGroup, 0, 5),
    api(ApiKey::SyncGroup, 0, 5),
    api(ApiKey::DescribeGroups, 0, 6),
    api(ApiKey::ListGroups, 0, 5),
    api(ApiKey::SaslHandshake, 0, 1),
    api(ApiKey::ApiVersions, 0, 5),
    api(ApiKey::CreateTopics, 0, 7),
    api(ApiKey::DeleteTopics, 0, 6),
    api(ApiKey::DeleteRecords, 0, 2),
    api(ApiKey::InitProducerId, 0, 5),
    api(ApiKey::OffsetForLeaderEpoch, 0, 4),
    api(ApiKey::AddPartitionsToTxn, 0, 5),
    api(ApiKey::AddOffsetsToTxn, 0, 4),
    api(ApiKey::EndTxn, 0, 5),
    api(ApiKey::WriteTxnMarkers, 0, 2),
    api(ApiKey::TxnOffsetCommit, 0, 6),
    api(ApiKey::DescribeAcls, 0, 3),
    api(ApiKey::CreateAcls, 0, 3),
    api(ApiKey::DeleteAcls, 0, 3),
    api(ApiKey::DescribeConfigs, 0, 4),
    api(ApiKey::AlterConfigs, 0, 2),
    api(ApiKey::AlterReplicaLogDirs, 0, 2),
    api(ApiKey::DescribeLogDirs, 0, 5),
    api(ApiKey::SaslAuthenticate, 0, 2),
    api(ApiKey::CreatePartitions, 0, 3),
    api(ApiKey::CreateDelegationToken, 0, 3),
    api(ApiKey::RenewDelegationToken, 0, 2),
    api(ApiKey::ExpireDelegationToken, 0, 2),
    api(ApiKey::DescribeDelegationToken, 0, 3),
    api(ApiKey::DeleteGroups, 0, 3),
    api(ApiKey::ElectLeaders, 0, 2),
    api(ApiKey::IncrementalAlterConfigs, 0, 1),
    api(ApiKey::AlterPartitionReassignments, 0, 1),
    api(ApiKey::ListPartitionReassignments, 0, 0),
    api(ApiKey::OffsetDelete, 0, 0),
    api(ApiKey::DescribeClientQuotas, 0, 1),
    api(ApiKey::AlterClientQuotas, 0, 1),
    api(ApiKey::DescribeUserScramCredentials, 0, 0),
    api(ApiKey::AlterUserScramCredentials, 0, 0),
    api(ApiKey::DescribeQuorum, 0, 2),
    api(ApiKey::UpdateFeatures, 0, 2),
    api(ApiKey::DescribeCluster, 0, 2),
    api(ApiKey::DescribeProducers, 0, 0),
    api(ApiKey::UnregisterBroker, 0, 0),
    api(ApiKey::DescribeTransactions, 0, 0),
    api(ApiKey::ListTransactions, 0, 2),
    api(ApiKey::ConsumerGroupHeartbeat, 0, 1),
    api(ApiKey::ConsumerGroupDescribe, 0, 1),
    // These two are advertised only if client telemetry is enabled: see `is_offered`.
    api(ApiKey::GetTelemetrySubscriptions, 0, 0),
    api(ApiKey::PushTelemetry, 0, 0),
    api(ApiKey::ListConfigResources, 0, 1),
    api(ApiKey::DescribeTopicPartitions, 0, 0),
    api(ApiKey::ShareGroupHeartbeat, 1, 1),
    api(ApiKey::ShareGroupDescribe, 1, 1),
    api(ApiKey::ShareFetch, 1, 2),
    api(ApiKey::ShareAcknowledge, 1, 2),
    api(ApiKey::AddRaftVoter, 0, 1),
    api(ApiKey::RemoveRaftVoter, 0, 0),
    api(ApiKey::InitializeShareGroupState, 0, 0),
    api(ApiKey::ReadShareGroupState, 0, 0),
    api(ApiKey::WriteShareGroupState, 0, 1),
    api(ApiKey::DeleteShareGroupState, 0, 0),
    api(ApiKey::ReadShareGroupStateSummary, 0, 1),
    api(ApiKey::StreamsGroupHeartbeat, 0, 1),
    api(ApiKey::StreamsGroupDescribe, 0, 1),
    api(ApiKey::DescribeShareGroupOffsets, 0, 1),
    api(ApiKey::AlterShareGroupOffsets, 0, 0),
    api(ApiKey::DeleteShareGroupOffsets, 0, 0),
    api(ApiKey::StreamsGroupTopologyDescriptionUpdate, 0, 0),
    api(ApiKey::UnregisterController, 0, 0),
];

/// The APIs served on controller listeners (`controller.listener.names`), ordered by key.
pub static CONTROLLER: &[Supported] = &[
    api(ApiKey::Fetch, 12, 18),
    api(ApiKey::SaslHandshake, 0, 1),
    api(ApiKey::ApiVersions, 0, 5),
    api(ApiKey::CreateTopics, 2, 7),
    api(ApiKey::DeleteTopics, 1, 6),
    api(ApiKey::DescribeAcls, 1, 3),
    api(ApiKey::CreateAcls, 1, 3),
    api(ApiKey::DeleteAcls, 1, 3),
    api(ApiKey::DescribeConfigs, 1, 4),
    api(ApiKey::AlterConfigs, 0, 2),
    api(ApiKey::SaslAuthenticate, 0, 2),
    api(ApiKey::CreatePartitions, 0, 3),
    api(ApiKey::CreateDelegationToken, 1, 3),
    api(ApiKey::RenewDelegationToken, 1, 2),
    api(ApiKey::ExpireDelegationToken, 1, 2),
    api(ApiKey::ElectLeaders, 0, 2),
    api(ApiKey::IncrementalAlterConfigs, 0, 1),
    api(ApiKey::AlterPartitionReassignments, 0, 1),
    api(ApiKey::ListPartitionReassignments, 0, 0),
    api(ApiKey::AlterClientQuotas, 0, 1),
    api(ApiKey::AlterUserScramCredentials, 0, 0),
    api(ApiKey::Vote, 0, 2),
    api(ApiKey::BeginQuorumEpoch, 0, 1),
    api(ApiKey::EndQuorumEpoch, 0, 1),
    api(ApiKey::DescribeQuorum, 0, 2),
    api(ApiKey::AlterPartition, 2, 3),
    api(ApiKey::UpdateFeatures, 0, 2),
    api(ApiKey::Envelope, 0, 0),
    api(ApiKey::FetchSnapshot, 0, 1),
    api(ApiKey::DescribeCluster, 0, 2),
    api(ApiKey::BrokerRegistration, 0, 4),
    api(ApiKey::BrokerHeartbeat, 0, 2),
    api(ApiKey::UnregisterBroker, 0, 0),
    api(ApiKey::AllocateProducerIds, 0, 0),
    api(ApiKey::ControllerRegistration, 0, 0),
    api(ApiKey::AssignReplicasToDirs, 0, 0),
    api(ApiKey::AddRaftVoter, 0, 1),
    api(ApiKey::RemoveRaftVoter, 0, 0),
    api(ApiKey::UpdateRaftVoter, 0, 0),
    api(ApiKey::UnregisterController, 0, 0),
];

/// The APIs served on ZooKeeper's former port: the controller's, plus Metadata, which leads clients
/// to the brokers.
pub static ZOOKEEPER: &[Supported] = &{
    let mut all = [api(ApiKey::Metadata, 0, 13); CONTROLLER.len() + 1];
    if let Some((_, others)) = all.split_first_mut() {
        others.copy_from_slice(CONTROLLER);
    }
    all
};

/// The APIs of [`TOOLS_LISTENER`], which read and change the state that Kafka's znodes show.
static ZOOKEEPER_TOOLS: &[Supported] = &[
    api(ApiKey::Metadata, 1, 13),
    api(ApiKey::ApiVersions, 0, 5),
    api(ApiKey::CreateTopics, 2, 7),
    api(ApiKey::DeleteTopics, 1, 6),
    api(ApiKey::DescribeAcls, 1, 3),
    api(ApiKey::CreateAcls, 1, 3),
    api(ApiKey::DeleteAcls, 1, 3),
    api(ApiKey::DescribeConfigs, 1, 4),
    api(ApiKey::CreatePartitions, 0, 3),
    api(ApiKey::ElectLeaders, 0, 2),
    api(ApiKey::IncrementalAlterConfigs, 0, 1),
    api(ApiKey::AlterPartitionReassignments, 0, 1),
    api(ApiKey::ListPartitionReassignments, 0, 0),
    api(ApiKey::DescribeClientQuotas, 0, 1),
    api(ApiKey::AlterClientQuotas, 0, 1),
    api(ApiKey::DescribeUserScramCredentials, 0, 0),
    api(ApiKey::AlterUserScramCredentials, 0, 0),
    api(ApiKey::DescribeCluster, 0, 2),
    api(ApiKey::DescribeTopicPartitions, 0, 0),
];

/// [`SUPPORTED`] with `unstable.api.versions.enable`: InitProducerId has two-phase commit
/// (KIP-939).
static UNSTABLE: &[Supported] = &{
    let mut all = [api(ApiKey::Produce, 0, 0); SUPPORTED.len()];
    all.copy_from_slice(SUPPORTED);
    let mut rest = all.as_mut_slice();
    while let [first, others @ ..] = rest {
        if matches!(first.key, ApiKey::InitProducerId) {
            first.max = 6;
        }
        rest = others;
    }
    all
};

/// Returns the APIs served on a listener.
pub fn of_listener(config: &BrokerConfig, listener: &str) -> &'static [Supported] {
    match config.is_controller_listener(listener) {
        true if listener == ZOOKEEPER_LISTENER => ZOOKEEPER,
        true if listener == TOOLS_LISTENER => ZOOKEEPER_TOOLS,
        true => CONTROLLER,
        false if config.unstable_api_versions_enable => UNSTABLE,
        false => SUPPORTED,
    }
}

/// Tells whether `apis` lists the APIs of a broker listener, as opposed to a controller listener.
pub fn is_of_brokers(apis: &[Supported]) -> bool {
    apis.first().is_some_and(|api| api.key == ApiKey::Produce)
}

/// Returns the lowest version of a client API that Apache Kafka 4 still supports (KIP-896). Ottla
/// also serves older versions, as Kafka 3.9 does.
pub fn kept_from(key: ApiKey) -> i16 {
    match key {
        ApiKey::Fetch => 4,
        ApiKey::Produce => 3,
        ApiKey::OffsetCommit | ApiKey::CreateTopics | ApiKey::OffsetForLeaderEpoch => 2,
        ApiKey::ListOffsets
        | ApiKey::OffsetFetch
        | ApiKey::DeleteTopics
        | ApiKey::WriteTxnMarkers
        | ApiKey::DescribeAcls
        | ApiKey::CreateAcls
        | ApiKey::DeleteAcls
        | ApiKey::DescribeConfigs
        | ApiKey::AlterReplicaLogDirs
        | ApiKey::DescribeLogDirs
        | ApiKey::CreateDelegationToken
        | ApiKey::RenewDelegationToken
        | ApiKey::ExpireDelegationToken
        | ApiKey::DescribeDelegationToken => 1,
        _ => 0,
    }
}

/// Tells whether only consumers from before Kafka 0.11 use this API version.
pub(crate) fn is_of_old_consumers(key: ApiKey, version: i16) -> bool {
    matches!(key, ApiKey::Fetch | ApiKey::ListOffsets) && version < kept_from(key)
}

/// Tells whether ApiVersions advertises a supported API. The telemetry APIs depend on a setting.
pub(crate) fn is_offered(config: &BrokerConfig, api: &Supported) -> bool {
    config.ottla_client_telemetry_enable
        || !matches!(
            api.key,
            ApiKey::GetTelemetrySubscriptions | ApiKey::PushTelemetry
        )
}

/// Returns the supported versions of an API; `None` if `apis` lacks it.
pub fn find(apis: &'static [Supported], key: ApiKey) -> Option<&'static Supported> {
    apis.iter().find(|api| api.key == key)
}
