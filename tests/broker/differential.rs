//! Sends the same requests to Apache Kafka and to Ottla, valid, at their bounds and invalid, at
//! every version that both advertise: the answers must agree in all but ids, times and sentences.
//!
//! One file per API family. A family is a list of scenarios; a scenario is a conversation on one
//! connection ([`session::Session`]), held with each broker, and the two transcripts are compared
//! ([`compare`]). Apache Kafka's are recorded ([`recorded`]). `OTTLA_TEST_PEERS=kafka` compares
//! Apache Kafka with itself, which must find nothing: that proves the masks.

mod compare;
mod coverage;
mod known;
mod session;
mod transcript;

mod cluster;
mod configs;
mod consumer_groups;
mod elsewhere;
mod fetch;
mod groups;
mod malformed;
mod offsets;
mod old_segments;
mod old_versions;
mod partitions;
mod produce;
mod quotas;
mod security;
mod share_delivery;
mod share_members;
mod streams_groups;
mod telemetry;
mod topics;
mod transaction_histories;
mod transactions;

use std::sync::LazyLock;

use ottla_protocol::ApiKey;
use ottla_tests::peer::{Kind, Peer, chosen};
use ottla_tests::recorded;
use session::{Session, advertised, advertised_by_kafka, versions_of_both};
use transcript::Transcript;

/// The APIs that the families compare. Every advertised API must be listed.
const COMPARED: &[ApiKey] = &[
    ApiKey::Produce,
    ApiKey::Fetch,
    ApiKey::ListOffsets,
    ApiKey::Metadata,
    ApiKey::OffsetCommit,
    ApiKey::OffsetFetch,
    ApiKey::FindCoordinator,
    ApiKey::JoinGroup,
    ApiKey::Heartbeat,
    ApiKey::LeaveGroup,
    ApiKey::SyncGroup,
    ApiKey::DescribeGroups,
    ApiKey::ListGroups,
    ApiKey::ConsumerGroupHeartbeat,
    ApiKey::ConsumerGroupDescribe,
    ApiKey::ShareGroupHeartbeat,
    ApiKey::ShareGroupDescribe,
    ApiKey::StreamsGroupHeartbeat,
    ApiKey::StreamsGroupDescribe,
    ApiKey::StreamsGroupTopologyDescriptionUpdate,
    ApiKey::ApiVersions,
    ApiKey::CreateTopics,
    ApiKey::DeleteTopics,
    ApiKey::DeleteRecords,
    ApiKey::InitProducerId,
    ApiKey::OffsetForLeaderEpoch,
    ApiKey::AddPartitionsToTxn,
    ApiKey::AddOffsetsToTxn,
    ApiKey::EndTxn,
    ApiKey::TxnOffsetCommit,
    ApiKey::DescribeTransactions,
    ApiKey::ListTransactions,
    ApiKey::ShareFetch,
    ApiKey::ShareAcknowledge,
    ApiKey::InitializeShareGroupState,
    ApiKey::ReadShareGroupState,
    ApiKey::WriteShareGroupState,
    ApiKey::DeleteShareGroupState,
    ApiKey::ReadShareGroupStateSummary,
    ApiKey::DescribeShareGroupOffsets,
    ApiKey::AlterShareGroupOffsets,
    ApiKey::DeleteShareGroupOffsets,
    ApiKey::WriteTxnMarkers,
    ApiKey::DescribeProducers,
    ApiKey::DescribeConfigs,
    ApiKey::AlterConfigs,
    ApiKey::CreatePartitions,
    ApiKey::DeleteGroups,
    ApiKey::ElectLeaders,
    ApiKey::IncrementalAlterConfigs,
    ApiKey::AlterPartitionReassignments,
    ApiKey::ListPartitionReassignments,
    ApiKey::OffsetDelete,
    ApiKey::DescribeQuorum,
    ApiKey::UpdateFeatures,
    ApiKey::DescribeLogDirs,
    ApiKey::AlterReplicaLogDirs,
    ApiKey::ListConfigResources,
    ApiKey::UnregisterBroker,
    ApiKey::UnregisterController,
    ApiKey::AddRaftVoter,
    ApiKey::RemoveRaftVoter,
    ApiKey::DescribeCluster,
    ApiKey::DescribeTopicPartitions,
    ApiKey::SaslHandshake,
    ApiKey::SaslAuthenticate,
    ApiKey::DescribeAcls,
    ApiKey::CreateAcls,
    ApiKey::DeleteAcls,
    ApiKey::CreateDelegationToken,
    ApiKey::RenewDelegationToken,
    ApiKey::ExpireDelegationToken,
    ApiKey::DescribeDelegationToken,
    ApiKey::DescribeClientQuotas,
    ApiKey::AlterClientQuotas,
    ApiKey::DescribeUserScramCredentials,
    ApiKey::AlterUserScramCredentials,
];

#[test]
fn every_advertised_api_is_compared() {
    let ours = session::advertised(Peer::shared(Kind::Ottla).address());
    let is_missing = |key: &&i16| COMPARED.iter().all(|api| api.key() != **key);
    let missing: Vec<_> = ours
        .keys()
        .filter(is_missing)
        .filter_map(|key| ApiKey::from_key(*key))
        .map(ApiKey::name)
        .collect();
    assert!(
        missing.is_empty(),
        "not compared with Apache Kafka: {}",
        missing.join(", ")
    );
}

/// A conversation with a broker.
pub type Scenario = (&'static str, fn(&mut Session));

/// Runs each scenario on both brokers, once for each version that one of `apis` has. Apache Kafka's
/// responses are recorded.
fn family(name: &str, apis: &[ApiKey], scenarios: &[Scenario]) {
    static SECOND_KAFKA: LazyLock<Peer> = LazyLock::new(|| Peer::start_shared(Kind::Kafka, &[]));
    let versions = versions_of_both(
        advertised(Peer::shared(Kind::Ottla).address()),
        advertised_by_kafka(),
    );
    for api in apis {
        let range = versions.get(&api.key());
        assert!(range.is_some(), "{api} is not advertised by both");
        assert!(COMPARED.contains(api), "{api} is compared and not listed");
    }

    let levels = apis
        .iter()
        .map(|api| versions[&api.key()].count())
        .max()
        .unwrap_or(0);
    let told = |peer: &Peer, (scenario, play): &Scenario, level| {
        let prefix = format!("d-{name}-{}-{level}-", scenario.replace(' ', "-"));
        let mut session = Session::open(peer.address(), &versions, level, &prefix);
        play(&mut session);
        let last_words = || {
            format!(
                "{scenario} at {level} ended {:?}:\n{}",
                peer.kind(),
                peer.last_words()
            )
        };
        assert!(peer.runs(), "{}", last_words());
        session.transcript.to_text()
    };

    let title = |(scenario, _): &Scenario, level: i16| format!("{scenario} {level}");
    let levels = || {
        scenarios
            .iter()
            .flat_map(|scenario| (0..levels).map(move |level| (scenario, level)))
    };
    let asked = format!(
        "{:?}",
        apis.iter()
            .map(|api| versions[&api.key()])
            .collect::<Vec<_>>()
    );

    // Asked once: a second time it would find its topics and groups there.
    let expected = recorded::answer(
        recorded::KAFKA,
        &format!("differential/{name}"),
        &[asked.as_bytes()],
        || {
            let reference = Peer::shared(Kind::Kafka);
            let told = |(scenario, level)| {
                (
                    title(scenario, level),
                    told(reference, scenario, level).into_bytes(),
                )
            };
            levels().map(told).collect()
        },
    );

    for kind in chosen() {
        let subject = if kind == Kind::Kafka {
            &SECOND_KAFKA
        } else {
            Peer::shared(kind)
        };
        let mut differences = compare::Differences::default();

        for (scenario, level) in levels() {
            let expected = expected
                .get(&title(scenario, level))
                .expect("every scenario is recorded");
            let expected = Transcript::from_text(str::from_utf8(expected).expect("a text"));
            let found = Transcript::from_text(&told(subject, scenario, level));
            differences.compare(scenario.0, &expected, &found);
        }

        println!(
            "{name}: {} answers compared with {kind:?}",
            differences.answers
        );
        assert!(differences.answers > 0, "nothing was compared");

        // Apache Kafka has no excuse.
        if kind == Kind::Ottla {
            differences = differences.without_known(name).unwrap_or_else(|stale| {
                panic!("known.rs lists what does not differ any more:\n{stale}")
            });
        }

        coverage::ended(subject, &differences);
        assert!(
            differences.is_empty(),
            "{kind:?} differs from Apache Kafka:\n{differences}"
        );
    }
}
