//! The consumer beside brokers of other makers, and after an unclean election.

use bytes::Bytes;
use ottla_base::ids::TopicPartition;
use ottla_protocol::messages::fetch_response::{
    AbortedTransaction, FetchResponse, FetchableTopicResponse, PartitionData,
};
use ottla_protocol::messages::find_coordinator_response::Coordinator;
use ottla_protocol::messages::offset_for_leader_epoch_response::{
    EpochEndOffset, OffsetForLeaderEpochResponse, OffsetForLeaderTopicResult,
};
use ottla_protocol::messages::{
    FetchRequest, FindCoordinatorResponse, JoinGroupRequest, JoinGroupResponse,
    OffsetForLeaderEpochRequest, SyncGroupResponse,
};
use ottla_protocol::{ApiKey, ErrorCode, Message as _, Records, Str};
use ottla_record::crc::{CrcAlgorithm, checksum};
use ottla_record::{BatchBuilder, BatchOptions, Compressors, EndTxnMarker};

use super::brokers::{Asked, Brokers};
use ottla_client::assignor::Assignor;
use ottla_client::{Consumer, ConsumerConfig, ConsumerEvent, MembershipConfig};

pub fn consumer(read_committed: bool) -> Consumer {
    let config = ConsumerConfig {
        session: Brokers::session(),
        read_committed,
        ..ConsumerConfig::default()
    };
    Consumer::assign(
        config,
        vec![(
            TopicPartition {
                topic: "t".into(),
                partition: 0,
            },
            Some(0),
        )],
    )
}

pub fn member() -> Consumer {
    member_that_commits(true)
}

pub fn member_that_commits(enable_auto_commit: bool) -> Consumer {
    let membership = Some(MembershipConfig {
        group_id: "g".into(),
        group_instance_id: None,
        session_timeout_ms: 6_000,
        heartbeat_interval_ms: 500,
        rebalance_timeout_ms: 3_000,
        assignors: vec![Assignor::Range],
    });
    let config = ConsumerConfig {
        session: Brokers::session(),
        membership,
        enable_auto_commit,
        ..ConsumerConfig::default()
    };
    Consumer::subscribe(config, vec!["t".into()])
}

pub fn found_coordinator(asked: &Asked) -> Bytes {
    let key = "g".into();
    let host = Str::from("b");
    let node_id = 1;
    let port = 9091;
    let found = Coordinator {
        key,
        host: host.clone(),
        node_id,
        port,
        ..Default::default()
    };
    let coordinators = vec![found];
    let answer = match asked.version {
        ..4 => FindCoordinatorResponse {
            host,
            node_id,
            port,
            ..Default::default()
        },
        _ => FindCoordinatorResponse {
            coordinators,
            ..Default::default()
        },
    };
    asked.with(&answer)
}

pub fn joined(asked: &Asked) -> Bytes {
    let member_id = "m".into();
    let protocol_name = Some("range".into());
    asked.with(&JoinGroupResponse {
        member_id,
        protocol_name,
        generation_id: 1,
        ..Default::default()
    })
}

/// The offset from which a Fetch reads.
pub fn fetch_offset(asked: &mut Asked) -> i64 {
    let request = FetchRequest::decode(&mut asked.body, asked.version).unwrap();
    request.topics[0].partitions[0].fetch_offset
}

pub fn fetched(asked: &Asked, records: Vec<u8>, aborted: &[(i64, i64)]) -> Bytes {
    let aborted = aborted
        .iter()
        .map(|(producer_id, first_offset)| AbortedTransaction {
            producer_id: *producer_id,
            first_offset: *first_offset,
        });
    let data = PartitionData {
        partition_index: 0,
        high_watermark: 100,
        aborted_transactions: Some(aborted.collect()),
        records: Records::Bytes(records.into()),
        ..PartitionData::default()
    };
    let topic = FetchableTopicResponse {
        topic: "t".into(),
        partitions: vec![data],
        ..Default::default()
    };
    asked.with(&FetchResponse {
        responses: vec![topic],
        ..FetchResponse::default()
    })
}

pub fn batch(options: BatchOptions, values: &[&str]) -> Vec<u8> {
    let mut builder = BatchBuilder::new(options);
    for value in values {
        builder.append(1_000, None, Some(value.as_bytes()), &[]);
    }
    builder.build(&Compressors::default()).to_vec()
}

pub fn read(consumer: &mut Consumer) -> Vec<String> {
    let records = consumer.poll(100).into_iter();
    records
        .map(|record| String::from_utf8(record.value.unwrap().to_vec()).unwrap())
        .collect()
}

#[test]
fn aborted_transactions_may_be_named_in_the_order_of_their_ends() {
    let of = |base_offset, producer_id| BatchOptions {
        base_offset,
        producer_id,
        producer_epoch: 0,
        base_sequence: 0,
        is_transactional: true,
        ..BatchOptions::default()
    };
    let abort = |base_offset, producer_id| {
        let marker = EndTxnMarker {
            is_commit: false,
            coordinator_epoch: 0,
        };
        let options = BatchOptions {
            is_control: true,
            base_sequence: -1,
            ..of(base_offset, producer_id)
        };
        let mut builder = BatchBuilder::new(options);
        builder.append(
            1_000,
            Some(&marker.control_type().key()),
            Some(&marker.value()),
            &[],
        );
        builder.build(&Compressors::default()).to_vec()
    };

    // 1 begins first and ends last.
    let log = [
        batch(of(0, 1), &["aborted"]),
        batch(of(1, 2), &["aborted"]),
        abort(2, 2),
        batch(of(3, 1), &["aborted"]),
        abort(4, 1),
        batch(of(5, 2), &["committed"]),
    ]
    .concat();
    let mut brokers = Brokers::new(&[(1, 0)]);
    let mut consumer = consumer(true);
    brokers.pass(&mut consumer, 500, |asked| match fetch_offset(asked) {
        0 => Some(fetched(asked, log.clone(), &[(2, 1), (1, 0)])),
        _ => None,
    });
    assert_eq!(read(&mut consumer), ["committed"]);
}

#[test]
fn a_position_goes_back_to_where_the_log_of_an_unclean_leader_parts() {
    let mut brokers = Brokers::new(&[(2, 3)]);
    let mut consumer = consumer(false);
    let old = BatchOptions {
        partition_leader_epoch: 3,
        ..BatchOptions::default()
    };
    brokers.pass(&mut consumer, 100, |asked| match fetch_offset(asked) {
        0 => Some(fetched(asked, batch(old, &["a", "b", "c", "d", "e"]), &[])),
        _ => None,
    });
    assert_eq!(read(&mut consumer).len(), 5);

    // The next leader had two of them, and has taken others since.
    brokers.leaders = vec![(1, 4)];
    let new = BatchOptions {
        partition_leader_epoch: 4,
        base_offset: 2,
        ..BatchOptions::default()
    };
    let mut asked_for = Vec::new();
    brokers.pass(&mut consumer, 3_000, |asked| match asked.api {
        ApiKey::OffsetForLeaderEpoch => {
            let request =
                OffsetForLeaderEpochRequest::decode(&mut asked.body, asked.version).unwrap();
            let partition = &request.topics[0].partitions[0];
            asked_for.push((partition.leader_epoch, partition.current_leader_epoch));
            let end = EpochEndOffset {
                leader_epoch: 3,
                end_offset: 2,
                ..EpochEndOffset::default()
            };
            let topic = OffsetForLeaderTopicResult {
                topic: "t".into(),
                partitions: vec![end],
            };
            Some(asked.with(&OffsetForLeaderEpochResponse {
                topics: vec![topic],
                ..Default::default()
            }))
        }
        _ => match fetch_offset(asked) {
            2 => Some(fetched(asked, batch(new, &["C", "D", "E", "F"]), &[])),
            _ => None,
        },
    });
    assert_eq!(asked_for, [(3, 4)]);
    assert_eq!(read(&mut consumer), ["C", "D", "E", "F"]);
}

#[test]
fn a_record_that_cannot_be_read_is_not_skipped_in_silence() {
    let mut log = batch(BatchOptions::default(), &["a", "b"]);
    // The last value claims to be longer than its record, under a checksum that is right.
    let length = log.len() - 3;
    log[length] = 100;
    let crc = checksum(CrcAlgorithm::Crc32Iscsi, &log[21..]) as u32;
    log[17..21].copy_from_slice(&crc.to_be_bytes());

    let mut brokers = Brokers::new(&[(1, 0)]);
    let mut consumer = consumer(false);
    brokers.pass(&mut consumer, 500, |asked| {
        (fetch_offset(asked) == 0).then(|| fetched(asked, log.clone(), &[]))
    });
    assert_eq!(read(&mut consumer), ["a"]);
    assert!(matches!(
        consumer.take_events()[..],
        [ConsumerEvent::Corrupt(..)]
    ));
}

#[test]
fn a_member_of_an_old_generation_keeps_its_id_and_an_unknown_one_does_not() {
    for (error, next_id) in [
        (ErrorCode::IllegalGeneration, "m"),
        (ErrorCode::UnknownMemberId, ""),
    ] {
        let mut consumer = member();
        let mut ids = Vec::new();
        Brokers::new(&[(1, 0)]).pass(&mut consumer, 1_000, |asked| match asked.api {
            ApiKey::FindCoordinator => Some(found_coordinator(asked)),
            ApiKey::JoinGroup => {
                ids.push(
                    JoinGroupRequest::decode(&mut asked.body, asked.version)
                        .unwrap()
                        .member_id,
                );
                (ids.len() == 1).then(|| joined(asked))
            }
            ApiKey::SyncGroup => Some(asked.with(&SyncGroupResponse {
                error_code: error.code(),
                ..Default::default()
            })),
            _ => None,
        });
        assert_eq!(ids, ["", next_id]);
    }
}

#[test]
fn a_leader_that_is_older_than_a_commit_is_not_asked() {
    let mut brokers = Brokers::new(&[(1, 3)]);
    let mut consumer = consumer(false);
    let mut offsets = Vec::new();
    consumer.resume_partition(
        brokers.now().monotonic,
        TopicPartition {
            topic: "t".into(),
            partition: 0,
        },
        70,
        4,
    );
    brokers.pass(&mut consumer, 2_000, |asked| {
        panic!("{:?} went to a replaced leader", asked.api)
    });
    brokers.leaders = vec![(2, 4)];
    brokers.pass(&mut consumer, 500, |asked| {
        offsets.push(fetch_offset(asked));
        None
    });
    assert_eq!(offsets, [70]);
}
