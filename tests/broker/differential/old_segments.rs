//! A partition that Apache Kafka began in the format of 0.8 and went on with in the two later ones.

use std::fs;
use std::net::SocketAddr;
use std::time::Duration;

use ottla_protocol::messages::AlterConfigsRequest;
use ottla_protocol::messages::alter_configs_request::{AlterConfigsResource, AlterableConfig};
use ottla_protocol::{Str, Uuid};
use ottla_record::{CompressionType, entries};
use ottla_tests::batch::Batch;
use ottla_tests::peer::kafka_3::{Kafka3, RELEASE};
use ottla_tests::peer::{Kind, Peer};
use ottla_tests::recorded::{self, Files};

use crate::differential::old_versions::lines;
use crate::differential::session::{KEPT, Session, advertised, versions_of_both};
use crate::differential::{fetch, offsets, produce};

const START: i64 = 1_700_000_000_000;
/// The name under which the recording has what Apache Kafka reads from the files.
const READ: &str = "";

#[test]
fn old_segments_are_read_recovered_and_compacted() {
    let mut files = recorded::answer(RELEASE, "old-segments", &[], written_by_kafka);
    let expected = String::from_utf8(files.remove(READ).expect("what was read")).expect("a text");
    let logs = files.iter().filter(|(name, _)| name.ends_with(".log"));
    let mut formats: Vec<_> = logs
        .flat_map(|(_, log)| entries(log))
        .map(|entry| entry.expect("an entry").magic)
        .collect();
    formats.dedup();
    assert_eq!(formats, [0, 1, 2]);

    let mut peer = Peer::start(Kind::Ottla, &[("log.cleaner.backoff.ms", "100")]);
    let topic = open(peer.address()).topic("old", 1, KEPT);
    assert!(peer.stop());
    for (name, bytes) in &files {
        fs::write(peer.directory().join("data/old-0").join(name), bytes).expect("it is written");
    }

    // First recovered, since the checkpoints do not know the files; then believed.
    for _ in 0..2 {
        peer.restart();
        assert_eq!(read(&mut open(peer.address()), &topic), expected);
        assert!(peer.stop());
        assert!(peer.checked().ok().ends_with(": no fault\n"));
    }

    peer.restart();
    let mut session = open(peer.address());
    // This waits until the partition is led again.
    let before = records(&mut session, &topic);

    // In a wrapper of format v1. Apache Kafka finds nothing behind a newer file without timestamps.
    let by_time = session.quietly(&offsets::listing(&topic.0, &[(0, START + 101, -1)]));
    assert_eq!(by_time.topics[0].partitions[0].offset, 28);
    configure(&mut session, &topic.0, &[("cleanup.policy", "compact")]);
    let after = session.until("compaction", |session| {
        Some(records(session, &topic)).filter(|it| it.len() < before.len())
    });
    assert!(after.iter().all(|record| before.contains(record)));

    let unique = |records: &[String]| {
        records
            .iter()
            .filter(|record| record.contains("once"))
            .count()
    };
    assert_eq!((unique(&before), unique(&after)), (24, 24));
}

fn written_by_kafka() -> Files {
    // Later protocols write nothing but batches.
    let kafka = Kafka3::start(&[
        ("inter.broker.protocol.version", "2.8"),
        ("log.segment.bytes", "700"),
        ("log.index.interval.bytes", "100"),
        ("log.index.size.max.bytes", "1200"),
    ]);
    let mut session = open(kafka.address);
    let topic = session.topic("old", 1, KEPT);
    let mut number = 0;

    for format in ["0.8.2", "0.10.2", "2.8"] {
        configure(
            &mut session,
            &topic.0,
            &[("retention.ms", "-1"), ("message.format.version", format)],
        );

        // The broker hears of it from ZooKeeper.
        std::thread::sleep(Duration::from_secs(3));
        for codec in [
            CompressionType::None,
            CompressionType::Gzip,
            CompressionType::Snappy,
            CompressionType::Lz4,
        ]
        .repeat(2)
        {
            number += 1;
            let keys = [
                "again".to_owned(),
                format!("once {number}"),
                "and again".to_owned(),
            ];
            let records = keys
                .map(|key| (Some(key.into()), Some(format.into())))
                .into();
            let batch = Batch {
                records,
                ..Batch::default()
            }
            .at(START + 10 * number);
            session.fill(&topic, &[produce::repacked(&batch.encode(), codec, |_| {})]);
        }
    }

    let files = fs::read_dir(kafka.data.join("old-0"))
        .expect("the partition")
        .map(|entry| {
            let entry = entry.expect("a file");
            (
                entry.file_name().display().to_string(),
                fs::read(entry.path()).expect("its bytes"),
            )
        });
    let mut files: Files = files.filter(|(name, _)| name.starts_with('0')).collect();
    files.insert(READ.to_owned(), read(&mut session, &topic).into_bytes());
    files
}

fn open(broker: SocketAddr) -> Session {
    let versions = advertised(broker);
    Session::open(
        broker,
        &versions_of_both(versions.clone(), &versions),
        0,
        "",
    )
}

fn configure(session: &mut Session, topic: &Str, configs: &[(&str, &str)]) {
    let configs = configs.iter().map(|&(name, value)| AlterableConfig {
        name: name.into(),
        value: Some(value.into()),
    });
    let resource = AlterConfigsResource {
        resource_type: 2,
        resource_name: topic.clone(),
        configs: configs.collect(),
    };
    let answer = session.quietly(&AlterConfigsRequest {
        resources: vec![resource],
        validate_only: false,
    });
    assert_eq!(answer.responses[0].error_code, 0, "{answer:?}");
}

/// The first record that a consumer of this version gets, from each offset on.
fn first_records(session: &mut Session, topic: &(Str, Uuid), version: i16) -> Vec<String> {
    let first = |offset| {
        session.until("a partition that is open", |session| {
            let answer = session.quietly_at(
                &fetch::request(topic, vec![fetch::partition(0, offset)]),
                version,
            );
            let partition = &answer.responses[0].partitions[0];
            (partition.error_code == 0)
                .then(|| lines(&partition.records, offset).into_iter().next())
        })
    };
    (0..72).filter_map(first).collect()
}

fn records(session: &mut Session, topic: &(Str, Uuid)) -> Vec<String> {
    let mut records = first_records(session, topic, 11);
    records.dedup();
    records
}

/// Returns the records that consumers of each message format read.
fn read(session: &mut Session, topic: &(Str, Uuid)) -> String {
    let lines = [0, 3, 11]
        .map(|version| first_records(session, topic, version))
        .concat();
    lines.join("\n")
}
