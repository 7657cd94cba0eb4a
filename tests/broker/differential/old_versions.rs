//! The versions that Apache Kafka 4 has removed, compared with Apache Kafka 3.9.

use bytes::Bytes;
use crc_fast::{CrcAlgorithm, checksum};
use ottla_node::broker::api::kept_from;
use ottla_protocol::messages::{
    CreateAclsRequest, DeleteAclsRequest, DeleteTopicsRequest, DescribeAclsRequest, FetchRequest,
    WriteTxnMarkersRequest, create_acls_request::AclCreation,
    delete_acls_request::DeleteAclsFilter, fetch_request::FetchPartition,
};
use ottla_protocol::{ApiKey, Records};
use ottla_record::{CompressionType, Compressors, batches};
use ottla_tests::batch::Batch;
use ottla_tests::peer::kafka_3::{Kafka3, RELEASE};
use ottla_tests::peer::{Kind, Peer};
use ottla_tests::recorded;

use crate::differential::session::{KEPT, Session, advertised, versions_of_both};
use crate::differential::transcript::Transcript;
use crate::differential::{
    Scenario, cluster, compare, configs, coverage, fetch, groups, offsets, produce, security,
    topics, transactions,
};

/// Each with the API whose removed versions it is played at.
const SCENARIOS: &[(ApiKey, Scenario)] = &[
    (ApiKey::Produce, ("messages", produced)),
    (ApiKey::Produce, ("hostile", hostile)),
    (ApiKey::Produce, ("backwards", backwards)),
    (ApiKey::Fetch, ("fetched", fetched)),
    (ApiKey::ListOffsets, ("segments", segment_offsets)),
    (ApiKey::OffsetCommit, ("commits", commits)),
    (ApiKey::CreateTopics, ("topics", administration)),
    (
        ApiKey::OffsetForLeaderEpoch,
        ("epochs", offsets::leader_epochs),
    ),
    (ApiKey::WriteTxnMarkers, ("markers", markers)),
    (ApiKey::DescribeAcls, ("acls", acls)),
    (ApiKey::CreateDelegationToken, ("tokens", security::tokens)),
    (ApiKey::DescribeLogDirs, ("directories", cluster::log_dirs)),
    (ApiKey::AlterReplicaLogDirs, ("moves", cluster::moves)),
];

#[test]
fn removed_versions() {
    let ours = Peer::start(Kind::Ottla, &[]);
    let levels = || {
        SCENARIOS
            .iter()
            .flat_map(|(api, scenario)| (0..kept_from(*api)).map(move |level| (scenario, level)))
    };
    let told = |address, (name, play): &Scenario, level| {
        let versions = versions_of_both(advertised(ours.address()), &advertised(address));
        let mut session = Session::open(address, &versions, level, &format!("old-{name}-{level}-"));
        play(&mut session);
        // Sentences are those of today's Kafka.
        let text = session.transcript.to_text();
        text.split_inclusive('\n')
            .filter(|line| !line.contains("ErrorMessage"))
            .collect::<String>()
    };

    let expected = recorded::answer(RELEASE, "differential/removed-versions", &[], || {
        let kafka = Kafka3::start(&[]);
        levels()
            .map(|(it, level)| {
                (
                    format!("{} {level}", it.0),
                    told(kafka.address, it, level).into_bytes(),
                )
            })
            .collect()
    });
    let mut differences = compare::Differences::default();

    for (scenario, level) in levels() {
        let expected =
            str::from_utf8(&expected[&format!("{} {level}", scenario.0)]).expect("a text");
        let found = told(ours.address(), scenario, level);
        differences.compare(
            scenario.0,
            &Transcript::from_text(expected),
            &Transcript::from_text(&found),
        );
    }

    let differences = differences
        .without_known("removed-versions")
        .expect("what is known still differs");
    println!("{} answers compared", differences.answers);
    coverage::ended(&ours, &differences);
    assert!(
        differences.is_empty(),
        "Ottla differs from Apache Kafka 3.9:\n{differences}"
    );
}

/// A message of format v0 or v1 with a right checksum.
fn message(
    magic: u8,
    attributes: u8,
    offset: i64,
    key: Option<&[u8]>,
    value: Option<&[u8]>,
) -> Vec<u8> {
    let mut body = vec![magic, attributes];
    if magic > 0 {
        body.extend((1_700_000_000_000 + offset).to_be_bytes());
    }
    for bytes in [key, value] {
        body.extend(bytes.map_or(-1, |bytes| bytes.len() as i32).to_be_bytes());
        body.extend(bytes.unwrap_or_default());
    }
    sealed(offset, &body)
}

fn sealed(offset: i64, body: &[u8]) -> Vec<u8> {
    let crc = checksum(CrcAlgorithm::Crc32IsoHdlc, body) as u32;
    [
        &offset.to_be_bytes()[..],
        &(body.len() as i32 + 4).to_be_bytes(),
        &crc.to_be_bytes(),
        body,
    ]
    .concat()
}

fn set(magic: u8, offsets: &[i64]) -> Vec<u8> {
    offsets
        .iter()
        .flat_map(|at| message(magic, 0, *at, Some(b"k"), Some(format!("v{at}").as_bytes())))
        .collect()
}

fn wrapper(magic: u8, codec: CompressionType, inner: &[u8]) -> Vec<u8> {
    let mut packed = Vec::new();
    Compressors::default().compress(codec.into(), inner, &mut packed);
    message(magic, codec.id() as u8, 0, None, Some(&packed))
}

/// One line for each record from `offset` on, whatever its format.
pub fn lines(records: &Records, offset: i64) -> Vec<String> {
    let Records::Bytes(bytes) = records else {
        return Vec::new();
    };
    let records = batches(bytes)
        .map_while(Result::ok)
        .flat_map(|it| it.records(&Compressors::default()).expect("records"));
    let records = records
        .map(|record| record.expect("a record"))
        .filter(|record| record.offset >= offset);
    records
        .map(|it| format!("{} {} {:?} {:?}", it.offset, it.timestamp, it.key, it.value))
        .collect()
}

/// Compares what a consumer makes of an answer: Apache Kafka compresses again, and pads.
fn read(session: &mut Session, label: &str, request: &FetchRequest, version: i16) {
    let Some(answer) = session.ask_at(label, request, version) else {
        return;
    };
    let it = &answer.responses[0].partitions[0];
    let lines = lines(&it.records, request.topics[0].partitions[0].fetch_offset);
    let magic = match &it.records {
        Records::Bytes(bytes) if !lines.is_empty() => bytes.get(16),
        _ => None,
    };
    let head = format!(
        "error {}, high watermark {}, magic {magic:?}",
        it.error_code, it.high_watermark
    );
    session
        .transcript
        .only(&[("Partition", head), ("Records", lines.join("; "))]);
}

/// Produces each case to a new topic, and reads all of it as today's consumers do.
fn write_and_read(session: &mut Session, magic: u8, cases: Vec<(&str, Vec<u8>)>) {
    let topic = session.topic(
        &magic.to_string(),
        1,
        &[("retention.ms", "-1"), ("max.message.bytes", "1000")],
    );
    for (label, bytes) in cases {
        session.ask(
            label,
            &produce::request(1, &topic, 0, Bytes::from(bytes).into()),
        );
    }

    read(
        session,
        "read back",
        &fetch::request(&topic, vec![fetch::partition(0, 0)]),
        11,
    );
}

fn produced(session: &mut Session) {
    for magic in [0, 1] {
        let three = set(magic, &[0, 1, 2]);
        let cases = vec![
            ("plain", three.clone()),
            ("all at offset zero", set(magic, &[0, 0, 0])),
            (
                "nulls",
                [
                    message(magic, 0, 0, None, None),
                    message(magic, 0, 1, Some(b""), Some(b"")),
                ]
                .concat(),
            ),
            ("gzip", wrapper(magic, CompressionType::Gzip, &three)),
            ("snappy", wrapper(magic, CompressionType::Snappy, &three)),
            ("lz4", wrapper(magic, CompressionType::Lz4, &three)),
            ("a batch", Batch::of(2).encode().into()),
            ("too large", message(magic, 0, 0, None, Some(&[7; 1_000]))),
            ("too large together", set(magic, &[0; 200])),
        ];
        write_and_read(session, magic, cases);
    }

    let one = |key| Bytes::from(message(1, 0, 0, key, Some(b"v"))).into();
    let compacted = session.topic("compacted", 1, &[("cleanup.policy", "compact")]);
    session.ask("no key", &produce::request(1, &compacted, 0, one(None)));
    session.ask(
        "no such partition",
        &produce::request(1, &compacted, 3, one(Some(b"k"))),
    );
    let stamped = session.topic("stamped", 1, &[("message.timestamp.type", "LogAppendTime")]);
    session.ask("append time", &produce::request(-1, &stamped, 0, one(None)));
}

fn hostile(session: &mut Session) {
    for magic in [0, 1] {
        let one = set(magic, &[0]);
        let gzip = |inner: &[u8]| wrapper(magic, CompressionType::Gzip, inner);
        let flipped = [&one[..one.len() - 1], b"?"].concat();
        let lying = sealed(
            0,
            &[&one[16..one.len() - 6], &i32::MAX.to_be_bytes(), b"v0"].concat(),
        );
        let cases = vec![
            ("a wrong checksum", flipped.clone()),
            ("a wrong checksum inside", gzip(&flipped)),
            ("nested", gzip(&gzip(&one))),
            ("an empty wrapper", gzip(&[])),
            ("a null wrapper", message(magic, 1, 0, None, None)),
            ("two wrappers", gzip(&one).repeat(2)),
            ("both formats", [set(0, &[0]), set(1, &[1])].concat()),
            ("the other format inside", gzip(&set(1 - magic, &[0]))),
            ("a value that is longer than its message", lying),
            (
                "a negative size",
                [&one[..8], &[0xff; 4], &one[12..]].concat(),
            ),
            ("cut off behind one", [&one[..], &one[..20]].concat()),
        ];
        write_and_read(session, magic, cases);
    }
}

fn backwards(session: &mut Session) {
    for magic in [0, 1] {
        let falling = set(magic, &[5, 3, 1]);
        let inside = wrapper(magic, CompressionType::Gzip, &falling);
        write_and_read(session, magic, vec![("plain", falling), ("inside", inside)]);
    }
}

fn fetched(session: &mut Session) {
    let version = session.version::<FetchRequest>().expect("Fetch");
    let topic = session.topic("fetched", 2, KEPT);
    let packed = |codec| produce::repacked(&Batch::of(3).encode(), codec, |_| {});
    session.fill(
        &topic,
        &[
            CompressionType::None,
            CompressionType::Gzip,
            CompressionType::Snappy,
            CompressionType::Lz4,
        ]
        .map(packed),
    );

    // Apache Kafka sends no more bytes than it has read, so each batch is asked for as the last.
    for (partition, offset) in [(0, 9), (0, 11), (0, 12), (0, 13), (0, -1), (1, 0), (2, 0)] {
        let request = fetch::request(&topic, vec![fetch::partition(partition, offset)]);
        read(
            session,
            &format!("{partition} from {offset}"),
            &request,
            version,
        );
    }

    session.fill(&topic, &[Batch::sized(300).encode()]);
    for partition_max_bytes in [0, 100, 1_000] {
        let request = fetch::request(
            &topic,
            vec![FetchPartition {
                partition_max_bytes,
                ..fetch::partition(0, 12)
            }],
        );
        read(
            session,
            &format!("room for {partition_max_bytes}"),
            &request,
            version,
        );
    }
}

fn segment_offsets(session: &mut Session) {
    let topic = session.topic(
        "segments",
        2,
        &[("retention.ms", "-1"), ("segment.bytes", "1048576")],
    );
    session.fill(&topic, &[(); 3].map(|()| Batch::sized(600_000).encode()));

    for timestamp in [-3, -2, -1, 0, 1_000, i64::MAX] {
        for (partition, count) in [(0, 0), (0, 1), (0, 2), (0, 100), (0, -1), (1, 5), (2, 1)] {
            let mut request = offsets::listing(&topic.0, &[(partition, timestamp, -1)]);
            request.topics[0].partitions[0].max_num_offsets = count;
            session.ask(
                &format!("{count} of {partition} before {timestamp}"),
                &request,
            );
        }
    }
}

fn commits(session: &mut Session) {
    let (name, id) = session.topic("read", 2, KEPT);
    let group = session.name("group");
    let missing = session.name("missing");
    groups::ready(session, &group);
    let topics = [(&name, id), (&missing, id)];
    groups::fetch(session, "none yet", &group, Some(&topics), &[0]);
    session.ask("committed", &groups::commit(&group, &topics, 7, Some("")));
    session.ask(
        "too much to say",
        &groups::commit(&group, &topics, 8, Some(&"m".repeat(5_000))),
    );
    groups::fetch(session, "read back", &group, Some(&topics), &[0, 1]);
}

fn administration(session: &mut Session) {
    let name = session.name("made");
    let mut creation = topics::create(vec![topics::topic(&name, 2, 1)]);
    creation.validate_only = true;
    session.ask("only validated", &creation);
    for (label, name, partitions, replicas) in [
        ("no partitions", &name, 0, 1),
        ("too many replicas", &name, 1, 2),
        ("a bad name", &"no spaces".into(), 1, 1),
        ("created", &name, 2, 1),
        ("twice", &name, 2, 1),
    ] {
        session.ask(
            label,
            &topics::create(vec![topics::topic(name, partitions, replicas)]),
        );
    }

    let (configured, _) = session.topic("configured", 1, KEPT);
    for name in [&configured, &session.name("missing")] {
        session.ask(
            "described",
            &configs::describing(2, name, Some(&["retention.ms", "cleanup.policy"])),
        );
    }

    let topic_names = vec![name, session.name("missing")];
    session.ask(
        "deleted",
        &DeleteTopicsRequest {
            topic_names,
            timeout_ms: 30_000,
            ..Default::default()
        },
    );
}

fn markers(session: &mut Session) {
    let (name, _) = session.topic("marked", 1, KEPT);
    for epoch in [5, 4] {
        let markers = vec![transactions::marker(9_001, epoch, &[(&name, &[0, 7])])];
        session.ask(
            &format!("epoch {epoch}"),
            &WriteTxnMarkersRequest { markers },
        );
    }
}

fn acls(session: &mut Session) {
    let resource_type = 2;
    let operation = 3;
    let permission_type = 3;
    let creation = AclCreation {
        resource_type,
        resource_name: "t".into(),
        principal: "User:a".into(),
        host: "*".into(),
        operation,
        permission_type,
        ..Default::default()
    };
    session.ask(
        "created",
        &CreateAclsRequest {
            creations: vec![creation],
        },
    );

    session.ask(
        "described",
        &DescribeAclsRequest {
            resource_type_filter: resource_type,
            operation,
            permission_type,
            ..Default::default()
        },
    );

    let filter = DeleteAclsFilter {
        resource_type_filter: resource_type,
        operation,
        permission_type,
        ..Default::default()
    };
    session.ask(
        "deleted",
        &DeleteAclsRequest {
            filters: vec![filter],
        },
    );
}
