//! The preparations and observations of the table of effects. They use the topic `t`.

use ottla_base::rng::Rng;
use ottla_client::Target;
use ottla_link::link::{Dialer, connect};
use ottla_node::security::Keys;
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::create_topics_request::CreatableTopic;
use ottla_protocol::messages::streams_group_heartbeat_request::{Subtopology, Topology};
use ottla_protocol::messages::{
    ApiVersionsRequest, ConsumerGroupHeartbeatRequest, CreateTopicsRequest, FindCoordinatorRequest,
    ShareGroupHeartbeatRequest, StreamsGroupHeartbeatRequest,
};
use ottla_record::{Batch, BatchBuilder, BatchOptions, CompressionType, TimestampType};

use super::client::{Client, block_on, frame, is_served};
use super::cluster::{Cluster, END, LAST_TIERED, LOCAL_START, Resource, START, now_ms};

pub const PLAIN: &str = "org.apache.kafka.common.security.plain.PlainLoginModule required";
const HOUR_MS: i64 = 3_600_000;
/// The records of a backlog. At the slow rates of the table they take longer than a test waits.
const BACKLOG: i64 = 40;
const RECORD_BYTES: usize = 10_000;

// Appends.

pub fn text() -> String {
    let words = [
        "alpha ", "beta ", "gamma ", "delta ", "kappa ", "order ", "city ",
    ];
    let mut rng = Rng::from_seed(1);
    (0..4_000).map(|_| words[rng.below(7) as usize]).collect()
}

fn append(cluster: &mut Cluster) {
    assert_eq!(
        cluster.produce(Some(b"key"), Some(&[0; RECORD_BYTES])),
        ErrorCode::None
    );
}

fn batch(options: BatchOptions, timestamp: i64) -> BatchBuilder {
    let mut batch = BatchBuilder::new(options);
    batch.append(timestamp, None, Some(&[0; RECORD_BYTES]), &[]);
    batch
}

fn stored(cluster: &mut Cluster) -> Batch {
    let offset = cluster.offset(END);
    cluster.produce(None, Some(text().as_bytes()));
    cluster.fetch(offset).remove(0)
}

pub fn refuses_a_record(cluster: &mut Cluster) -> bool {
    cluster.produce(None, Some(&[0; RECORD_BYTES])) != ErrorCode::None
}

pub fn refuses_a_compressed_record(cluster: &mut Cluster) -> bool {
    let options = BatchOptions {
        compression: CompressionType::Gzip.into(),
        ..Default::default()
    };
    cluster.produce_batch(0, &batch(options, now_ms()), None) != ErrorCode::None
}

pub fn refuses_a_timestamp<const HOURS: i64>(cluster: &mut Cluster) -> bool {
    cluster.produce_batch(
        0,
        &batch(BatchOptions::default(), now_ms() + HOURS * HOUR_MS),
        None,
    ) == ErrorCode::InvalidTimestamp
}

pub fn stamps_records(cluster: &mut Cluster) -> bool {
    stored(cluster).timestamp_type() == TimestampType::LogAppendTime
}

pub fn stores_fewer_bytes(cluster: &mut Cluster) -> bool {
    let bytes = stored(cluster).bytes().len() as i64;
    bytes < *cluster.baseline.get_or_insert(bytes)
}

fn of_producer() -> BatchOptions {
    BatchOptions {
        producer_id: 7,
        producer_epoch: 0,
        base_sequence: 0,
        ..Default::default()
    }
}

pub fn appends_a_duplicate(cluster: &mut Cluster) -> bool {
    cluster.produce_batch(0, &batch(of_producer(), now_ms()), None);
    cluster.offset(END) > 1
}

pub fn appends_outside_a_transaction(cluster: &mut Cluster) -> bool {
    let options = BatchOptions {
        is_transactional: true,
        ..of_producer()
    };
    cluster.produce_batch(0, &batch(options, now_ms()), Some("unknown")) == ErrorCode::None
}

pub fn refuses_a_topic(cluster: &mut Cluster) -> bool {
    let topic = CreatableTopic {
        name: "u".into(),
        num_partitions: 1,
        replication_factor: 1,
        ..Default::default()
    };
    let request = CreateTopicsRequest {
        topics: vec![topic],
        timeout_ms: 60_000,
        validate_only: true,
    };
    cluster.call(7, &request).topics[0].error_code != 0
}

// Segments.

/// Returns the base offsets of a broker's segments.
fn segments(cluster: &Cluster, id: i32) -> Vec<i64> {
    let files = std::fs::read_dir(cluster.path(&format!("{id}/t-0")))
        .into_iter()
        .flatten()
        .flatten();
    files
        .filter_map(|file| {
            file.file_name()
                .to_str()?
                .strip_suffix(".log")?
                .parse()
                .ok()
        })
        .collect()
}

pub fn rolls(cluster: &mut Cluster) -> bool {
    (0..4).for_each(|_| append(cluster));
    segments(cluster, 1).len() > 1
}

/// Begins the segment an hour short of a `segment.ms` of 10¹².
pub fn old_segment(cluster: &mut Cluster) {
    cluster.produce_batch(
        0,
        &batch(
            BatchOptions::default(),
            now_ms() - 1_000_000_000_000 + HOUR_MS,
        ),
        None,
    );
}

pub fn syncs(cluster: &mut Cluster) -> bool {
    append(cluster);
    let checkpoint = cluster.read("1/recovery-point-offset-checkpoint");
    checkpoint
        .lines()
        .any(|line| line.starts_with("t 0 ") && line != "t 0 0")
}

pub fn deletes_records(cluster: &mut Cluster) -> bool {
    append(cluster);
    cluster.offset(START) > 0
}

/// Needs a segment for each record.
pub fn removes_files(cluster: &mut Cluster) -> bool {
    append(cluster);
    (0..cluster.offset(START)).any(|offset| {
        ["log", "log.deleted"].iter().all(|suffix| {
            !cluster
                .path(&format!("1/t-0/{offset:020}.{suffix}"))
                .exists()
        })
    })
}

fn is_compacted_away(cluster: &mut Cluster, offset: i64) -> bool {
    cluster
        .fetch(offset)
        .first()
        .is_some_and(|batch| batch.base_offset > offset || batch.records_count == 0)
}

pub fn compacts(cluster: &mut Cluster) -> bool {
    append(cluster);
    is_compacted_away(cluster, 0)
}

pub fn drops_a_tombstone(cluster: &mut Cluster) -> bool {
    let key = cluster.round.to_string();
    cluster.produce(Some(key.as_bytes()), None);
    (0..cluster.offset(END)).any(|offset| is_compacted_away(cluster, offset))
}

// Replicas.

pub fn has_two_in_sync(cluster: &mut Cluster) -> bool {
    cluster.partitions("t")[0].isr_nodes.len() == 2
}

pub fn has_a_leader(cluster: &mut Cluster) -> bool {
    cluster.partitions("t")[0].leader_id >= 0
}

pub fn has_a_replica_on<const BROKER: i32>(cluster: &mut Cluster) -> bool {
    cluster
        .partitions("t")
        .iter()
        .any(|partition| partition.replica_nodes.contains(&BROKER))
}

pub fn backlog(cluster: &mut Cluster) {
    (0..=BACKLOG).for_each(|_| append(cluster));
}

pub fn new_follower(cluster: &mut Cluster) {
    backlog(cluster);
    cluster.reassign(&[1, 2]);
}

pub fn dead_follower(cluster: &mut Cluster) {
    cluster.reassign(&[1, 2]);
    cluster.until(has_two_in_sync);
    cluster.kill(2);
    cluster.until(|cluster| !has_two_in_sync(cluster));
}

pub fn only_an_outdated_replica(cluster: &mut Cluster) {
    cluster.reassign(&[2, 3]);
    cluster.until(|cluster| {
        cluster.partitions("t")[0].replica_nodes == [2, 3] && has_two_in_sync(cluster)
    });
    cluster.kill(3);
    cluster.until(|cluster| !has_two_in_sync(cluster));
    cluster.kill(2);
    cluster.until(|cluster| !has_a_leader(cluster));
    cluster.start(3);
}

// Tiered storage.

pub fn copies(cluster: &mut Cluster) -> bool {
    append(cluster);
    cluster.offset(LAST_TIERED) >= 0
}

pub fn has_copied_the_backlog(cluster: &mut Cluster) -> bool {
    cluster.offset(LAST_TIERED) >= BACKLOG - 1
}

pub fn deletes_local_records(cluster: &mut Cluster) -> bool {
    append(cluster);
    cluster.offset(LOCAL_START) > 0
}

pub fn may_disable_tiering(cluster: &mut Cluster) -> bool {
    cluster
        .alter(Resource::Topic, "remote.storage.enable", Some("false"))
        .is_ok()
}

/// Leaves the backlog only in the remote store, and uses the quota up with its last record. The
/// timestamp of each record is ten times its offset, plus 1.
pub fn remote_backlog(cluster: &mut Cluster) {
    cluster.set(Resource::Topic, "retention.ms", "-1");
    cluster.set(Resource::Topic, "local.retention.bytes", "1");
    for offset in 0..=BACKLOG {
        cluster.produce_batch(0, &batch(BatchOptions::default(), offset * 10 + 1), None);
    }
    cluster.until(|cluster| {
        cluster.offset(LOCAL_START) >= BACKLOG && !cluster.fetch(BACKLOG - 1).is_empty()
    });
}

/// Asks for another segment each time, since a loaded one is cached.
pub fn fetches_remotely(cluster: &mut Cluster) -> bool {
    assert!(cluster.round < BACKLOG - 1, "no fetch has returned records");
    !cluster.fetch(cluster.round).is_empty()
}

pub fn searches_remotely(cluster: &mut Cluster) -> bool {
    assert!(cluster.round < BACKLOG - 1, "no search has ended in time");
    cluster.offset(cluster.round * 10) == cluster.round
}

fn remote_events(cluster: &mut Cluster) -> i64 {
    cluster.offset_of("__remote_log_metadata", 0, END)
}

fn close_a_segment_in_each_partition(cluster: &mut Cluster) {
    for (partition, age_ms) in [(0, 10), (1, 10), (0, 0), (1, 0)] {
        cluster.produce_batch(
            partition,
            &batch(BatchOptions::default(), now_ms() - age_ms),
            None,
        );
    }
}

/// Makes the store fail, so that a job keeps its thread after its first event.
fn break_store(cluster: &mut Cluster) {
    cluster.baseline = Some(remote_events(cluster).max(0));
    std::fs::rename(cluster.path("remote"), cluster.path("moved")).expect("renamed");
    std::fs::write(cluster.path("remote"), "").expect("written");
}

pub fn two_failing_copies(cluster: &mut Cluster) {
    break_store(cluster);
    close_a_segment_in_each_partition(cluster);
}

pub fn two_failing_deletions(cluster: &mut Cluster) {
    close_a_segment_in_each_partition(cluster);
    cluster.until(|cluster| {
        (0..2).all(|partition| cluster.offset_of("t", partition, LAST_TIERED) == 0)
    });
    break_store(cluster);
    cluster.set(Resource::Topic, "retention.bytes", "1");
}

pub fn runs_two_jobs(cluster: &mut Cluster) -> bool {
    Some(remote_events(cluster) - 2) >= cluster.baseline
}

pub fn partly_local_backlog(cluster: &mut Cluster) {
    cluster.set(Resource::Topic, "local.retention.bytes", "100000");
    backlog(cluster);
    cluster.until(|cluster| has_copied_the_backlog(cluster) && cluster.offset(LOCAL_START) > 0);
}

pub fn new_follower_skips_copied_segments(cluster: &mut Cluster) -> bool {
    cluster.reassign(&[1]);
    cluster.until(|cluster| segments(cluster, 2).is_empty());
    cluster.reassign(&[1, 2]);
    cluster.until(has_two_in_sync);
    segments(cluster, 2) == [BACKLOG]
}

// Groups.

/// Lets two members join a new group, and returns whether the second gets a newer assignment.
fn assigns_at_once(cluster: &mut Cluster, join: fn(&mut Cluster, &str, &str) -> i32) -> bool {
    let group = format!("group-{}", cluster.round);
    cluster.call(
        1,
        &FindCoordinatorRequest {
            key: group.as_str().into(),
            ..Default::default()
        },
    );

    let mut first_epoch = 0;
    cluster.until(|cluster| {
        first_epoch = join(cluster, &group, "first");
        first_epoch > 0
    });
    join(cluster, &group, "second") > first_epoch
}

pub fn assigns_to_consumers(cluster: &mut Cluster) -> bool {
    assigns_at_once(cluster, |cluster, group, member| {
        let request = ConsumerGroupHeartbeatRequest {
            group_id: group.into(),
            member_id: member.into(),
            rebalance_timeout_ms: 60_000,
            subscribed_topic_names: Some(vec!["t".into()]),
            topic_partitions: Some(Vec::new()),
            ..Default::default()
        };
        cluster.call(1, &request).member_epoch
    })
}

pub fn assigns_to_share_consumers(cluster: &mut Cluster) -> bool {
    assigns_at_once(cluster, |cluster, group, member| {
        let request = ShareGroupHeartbeatRequest {
            group_id: group.into(),
            member_id: member.into(),
            subscribed_topic_names: Some(vec!["t".into()]),
            ..Default::default()
        };
        cluster.call(1, &request).member_epoch
    })
}

pub fn assigns_to_streams(cluster: &mut Cluster) -> bool {
    assigns_at_once(cluster, |cluster, group, member| {
        let subtopology = Subtopology {
            subtopology_id: "0".into(),
            source_topics: vec!["t".into()],
            ..Default::default()
        };
        let request = StreamsGroupHeartbeatRequest {
            group_id: group.into(),
            member_id: member.into(),
            rebalance_timeout_ms: 60_000,
            topology: Some(Topology {
                epoch: 0,
                subtopologies: vec![subtopology],
            }),
            active_tasks: Some(Vec::new()),
            standby_tasks: Some(Vec::new()),
            warmup_tasks: Some(Vec::new()),
            process_id: Some(member.into()),
            ..Default::default()
        };
        cluster.call(0, &request).member_epoch
    })
}

/// Makes `t` the dead-letter topic of a share group that reads `work`.
pub fn dead_letters(cluster: &mut Cluster) {
    cluster.create("work", 1);
    cluster.tool("kafka-features", "upgrade --feature share.version=2", "");
    cluster.set(Resource::Group, "share.auto.offset.reset", "earliest");
    cluster.set(Resource::Group, "errors.deadletterqueue.topic.name", "t");
}

pub fn dead_letters_without_a_topic(cluster: &mut Cluster) {
    dead_letters(cluster);
    cluster.tool("kafka-topics", "--delete --topic t", "");
}

pub fn writes_a_dead_letter(cluster: &mut Cluster) -> bool {
    cluster.tool("kafka-console-producer", "--topic work", "bad\n");
    cluster.tool(
        "kafka-console-share-consumer",
        "--topic work --group g --reject --max-messages 1",
        "",
    );
    cluster.offset(END) > 0
}

// Connections.

pub fn serves_a_connection(cluster: &mut Cluster) -> bool {
    Client::connect(cluster.port(1)).is_ok_and(|mut client| client.is_served_at_once())
}

pub fn serves_the_extra_port(cluster: &mut Cluster) -> bool {
    is_served(cluster.extra_port(1))
}

pub fn has_opened_the_extra_port(cluster: &mut Cluster) -> bool {
    Client::connect(cluster.extra_port(1)).is_ok()
}

pub fn add_tls_listener(cluster: &mut Cluster) {
    cluster.set(
        Resource::Broker(1),
        "listeners",
        "{listeners},TLS://127.0.0.1:{extra}",
    );
    cluster.until_logged(1, "the listener TLS");
}

pub fn add_login_listener(cluster: &mut Cluster) {
    cluster.set(
        Resource::Broker(1),
        "listeners",
        "{listeners},LOGIN://127.0.0.1:{extra}",
    );
    cluster.until(has_opened_the_extra_port);
}

/// Shakes hands at the extra port as a client that trusts the authority `a`.
pub fn shakes_hands(cluster: &mut Cluster) -> bool {
    is_let_in(
        cluster,
        "security.protocol=SSL\nssl.truststore.location={dir}/a/ca.pem\nssl.keystore.location={dir}/a/server.pem\n\
        ssl.enabled.protocols=TLSv1.3\nssl.cipher.suites=TLS_AES_128_GCM_SHA256",
    )
}

pub fn logs_in(cluster: &mut Cluster) -> bool {
    is_let_in(
        cluster,
        &format!(
            "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\nsasl.jaas.config={PLAIN} username=kim password=secret;"
        ),
    )
}

fn is_let_in(cluster: &Cluster, properties: &str) -> bool {
    let mut keys = Keys::default();
    keys.read("client", &cluster.expand(1, properties));
    let dialer = Dialer::of_program(&keys).expect("a client's settings");
    let target = Target {
        host: "127.0.0.1".into(),
        port: cluster.extra_port(1),
    };
    let response = block_on(async {
        let (mut sender, mut receiver) = dialer.secure(connect(&target).await?, &target).await?;
        sender
            .send(frame(0, &ApiVersionsRequest::default()))
            .await?;
        receiver.next().await
    });
    matches!(response, Ok(Some(_)))
}
