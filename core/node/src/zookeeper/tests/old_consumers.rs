//! The responses that brokers give only to consumers that keep their group in ZooKeeper.

use ottla_protocol::messages::fetch_request::{FetchPartition, FetchRequest, FetchTopic};
use ottla_protocol::messages::list_offsets_request::{
    ListOffsetsPartition, ListOffsetsRequest, ListOffsetsTopic,
};
use ottla_protocol::messages::produce_request::{
    PartitionProduceData, ProduceRequest, TopicProduceData,
};
use ottla_protocol::{Bytes, ErrorCode, Records};
use ottla_record::{BatchBuilder, BatchOptions, Compressors, legacy};

use super::harness::Server;
use super::kafka::create_topic;

const LARGE: usize = 500;

fn fetch(offset: i64, bytes_max: i32) -> FetchRequest {
    let partition = FetchPartition {
        fetch_offset: offset,
        partition_max_bytes: bytes_max,
        ..FetchPartition::default()
    };
    let topic = FetchTopic {
        topic: "t".into(),
        partitions: vec![partition],
        ..FetchTopic::default()
    };
    FetchRequest {
        topics: vec![topic],
        ..FetchRequest::default()
    }
}

fn offsets(timestamp: i64, max_num_offsets: i32) -> ListOffsetsRequest {
    let partition = ListOffsetsPartition {
        timestamp,
        max_num_offsets,
        ..ListOffsetsPartition::default()
    };
    let topic = ListOffsetsTopic {
        name: "t".into(),
        partitions: vec![partition],
    };
    ListOffsetsRequest {
        replica_id: -1,
        topics: vec![topic],
        ..ListOffsetsRequest::default()
    }
}

/// Two small records and a large one.
fn produce(server: &mut Server) {
    let mut batch = BatchBuilder::new(BatchOptions::default());
    for value in [&b"hi hello"[..], b"how are you ....", &[b'x'; LARGE]] {
        batch.append(77, None, Some(value), &[]);
    }

    let records = Records::Bytes(batch.build(&Compressors::default()));
    let topic = TopicProduceData {
        name: "t".into(),
        partition_data: vec![PartitionProduceData { index: 0, records }],
        ..Default::default()
    };
    let request = ProduceRequest {
        acks: 1,
        timeout_ms: 1_000,
        topic_data: vec![topic],
        ..Default::default()
    };
    let answer = server.ask_broker(9, &request).unwrap();
    assert_eq!(answer.responses[0].partition_responses[0].error_code, 0);
}

fn messages(server: &mut Server, version: i16, offset: i64, bytes_max: i32) -> Bytes {
    let answer = server
        .ask_broker(version, &fetch(offset, bytes_max))
        .unwrap();
    let partition = &answer.responses[0].partitions[0];
    assert_eq!((partition.error_code, partition.high_watermark), (0, 3));
    let Records::Bytes(set) = &partition.records else {
        panic!("no records")
    };
    set.clone()
}

#[test]
fn they_get_message_sets() {
    let mut server = Server::start();
    let session = server.session();
    create_topic(&mut server, session, "t");
    produce(&mut server);
    for (version, timestamp) in [(0, -1), (1, -1), (2, 77), (3, 77)] {
        let set = messages(&mut server, version, 1, 1 << 20);
        let set = legacy::message_set(&set, &Compressors::default())
            .unwrap()
            .records;
        let offsets: Vec<_> = set
            .iter()
            .map(|record| (record.offset, record.timestamp))
            .collect();
        assert_eq!(offsets, [(1, timestamp), (2, timestamp)]);
        assert_eq!(set[0].value.as_deref(), Some(&b"how are you ...."[..]));

        // An oversized message is cut off in versions where the consumer does not expect it whole.
        let is_cut = messages(&mut server, version, 2, 100).len() == 100;
        assert_eq!(is_cut, version < 3);
    }

    for (asked, offset, error) in [
        (offsets(-1, 1), vec![3], 0),
        (offsets(-2, 1), vec![0], 0),
        (offsets(-1, 2), vec![3, 0], 0),
        (offsets(-3, 1), vec![], ErrorCode::UnsupportedVersion.code()),
    ] {
        let answer = server.ask_broker(0, &asked).unwrap();
        let partition = &answer.topics[0].partitions[0];
        assert_eq!(
            (&partition.old_style_offsets, partition.error_code),
            (&offset, error)
        );
    }
}
