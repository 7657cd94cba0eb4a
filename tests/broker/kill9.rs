//! `kill -9` in the middle of a mixed load with compaction on, again and again: no acknowledged
//! record or commit is missing, an idempotent producer's records are there once, compaction keeps
//! the newest of each key and every offset, and the broker answers again.
//!
//! `OTTLA_KILL9_ROUNDS` (20) sets how often.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread::{self, JoinHandle};
use std::time::{Duration, UNIX_EPOCH};

use bytes::Bytes;
use ottla_protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use ottla_protocol::messages::offset_fetch_request::{
    OffsetFetchRequestGroup, OffsetFetchRequestTopics,
};
use ottla_protocol::messages::{FindCoordinatorRequest, OffsetCommitRequest, OffsetFetchRequest};
use ottla_record::Record;
use ottla_tests::batch::Batch;
use ottla_tests::load::Client;
use ottla_tests::peer::{Kind, Peer, chosen};

const TOPIC: &str = "kill9";
const COMPACTED: &str = "kill9-compacted";
const GROUP: &str = "kill9";
const PARTITIONS: i32 = 4;
const COMPACTED_PARTITIONS: i32 = 2;
const KEYS: u64 = 16;
const ROUNDS: usize = 20;
/// Apache Kafka takes many seconds for each start, and only shows that the test is fair.
const KAFKA_ROUNDS_MAX: usize = 5;
/// Batches and commits that are acknowledged before the next kill.
const LOAD: u64 = 50;
/// The cleaner does not rest, and segments are ready for it after a moment.
const CLEANER: &[(&str, &str)] = &[("log.cleaner.backoff.ms", "50")];
const COMPACTING: &[(&str, &str)] = &[
    ("cleanup.policy", "compact"),
    ("segment.ms", "100"),
    ("min.cleanable.dirty.ratio", "0.01"),
];

/// A producer's acknowledged numbers by offset, and how many it sent.
struct Sent {
    acknowledged: BTreeMap<i64, u64>,
    count: u64,
}

#[test]
#[ignore = "takes long on real servers"]
fn nothing_acknowledged_is_lost_and_nothing_is_there_twice() {
    let rounds = std::env::var("OTTLA_KILL9_ROUNDS")
        .map_or(ROUNDS, |rounds| rounds.parse().expect("a number"));
    for kind in chosen() {
        let rounds = if kind == Kind::Kafka {
            rounds.min(KAFKA_ROUNDS_MAX)
        } else {
            rounds
        };
        let mut peer = Peer::start(kind, CLEANER);
        let mut client = Client::new(peer.address());
        client.create_topic(TOPIC, PARTITIONS, &[]);
        client.create_topic(COMPACTED, COMPACTED_PARTITIONS, COMPACTING);

        let stop = Arc::new(AtomicBool::new(false));
        let load = Arc::new(AtomicU64::new(0));
        let start = |topic: &'static str, partition| {
            let address = peer.address();
            let stop = Arc::clone(&stop);
            let load = Arc::clone(&load);
            (
                topic,
                partition,
                thread::spawn(move || produce(address, topic, partition, &stop, &load)),
            )
        };
        let producers: Vec<(_, _, JoinHandle<Sent>)> = (0..PARTITIONS)
            .map(|partition| start(TOPIC, partition))
            .chain((0..COMPACTED_PARTITIONS).map(|partition| start(COMPACTED, partition)))
            .collect();

        let committer = {
            let address = peer.address();
            let stop = Arc::clone(&stop);
            let load = Arc::clone(&load);
            thread::spawn(move || commit(address, &stop, &load))
        };
        let mut slowest = Duration::ZERO;

        for round in 1..=rounds {
            until_loaded(&load);
            // A different moment each time, so that it falls into different places.
            thread::sleep(Duration::from_millis((round as u64 * 37) % 200));
            peer.kill();
            // Damage that a broker recovers from at startup must pass the check.
            let checked = peer.checked();
            assert_eq!(checked.code, Some(0), "{}{}", checked.out, checked.err);
            peer.restart();
            slowest = slowest.max(peer.started_within());
        }

        until_loaded(&load);
        stop.store(true, Ordering::Relaxed);
        let mut acknowledged = 0;
        let mut compacted_away = 0;
        for (topic, partition, producer) in producers {
            let sent = producer.join().expect("the producer ran");
            acknowledged += sent.acknowledged.len();
            let found = client.until("every record, or fewer after a compaction", |client| {
                let found = client.read_from(topic, partition, 0);
                (topic != COMPACTED || found.len() < sent.acknowledged.len()).then_some(found)
            });
            if topic == COMPACTED {
                check_compacted(partition, &sent, &found);
                compacted_away += sent.acknowledged.len().saturating_sub(found.len());
            } else {
                check(partition, &sent, &found);
            }
        }

        let (known, asked) = committer.join().expect("the committer ran");
        let committed = committed(&mut client);
        assert!(
            (known..=asked).contains(&committed),
            "committed {committed}, not {known}..={asked}"
        );

        println!(
            "{kind:?}: {acknowledged} records acknowledged, {compacted_away} compacted away, {known} commits, \
             slowest first answer {slowest:?}"
        );
    }
}

/// Waits until clients have got on.
fn until_loaded(load: &AtomicU64) {
    let before = load.load(Ordering::Relaxed);
    while load.load(Ordering::Relaxed) < before + LOAD {
        thread::sleep(Duration::from_millis(2));
    }
}

/// Every acknowledged record is at its offset, no number is there twice, and all are in order.
fn check(partition: i32, sent: &Sent, found: &[Record]) {
    let at: BTreeMap<i64, u64> = found
        .iter()
        .map(|record| (record.offset, number(record)))
        .collect();
    for (offset, number) in &sent.acknowledged {
        assert_eq!(
            at.get(offset),
            Some(number),
            "partition {partition}: acknowledged record at {offset}"
        );
    }

    let numbers: BTreeSet<u64> = found.iter().map(number).collect();
    assert_eq!(
        numbers.len(),
        found.len(),
        "partition {partition}: a record is there twice"
    );
    assert!(
        found.iter().map(number).is_sorted(),
        "partition {partition}: out of order"
    );
    assert!(
        numbers.iter().all(|&number| number < sent.count),
        "partition {partition}: nobody sent this"
    );

    for (index, record) in found.iter().enumerate() {
        assert_eq!(
            record.offset, index as i64,
            "partition {partition}: offsets without gaps"
        );
    }
}

/// Each key still has its newest acknowledged record, or a newer one. Surviving records are at
/// their acknowledged offsets.
fn check_compacted(partition: i32, sent: &Sent, found: &[Record]) {
    assert!(
        found.is_sorted_by(|one, next| one.offset < next.offset),
        "partition {partition}: out of order"
    );
    assert!(
        found
            .iter()
            .map(number)
            .is_sorted_by(|one, next| one < next),
        "partition {partition}: twice"
    );

    for record in found {
        let acknowledged = sent.acknowledged.get(&record.offset);
        assert!(
            acknowledged.is_none_or(|acknowledged| *acknowledged == number(record)),
            "partition {partition}"
        );
        assert_eq!(
            record.key,
            Some(key(number(record))),
            "partition {partition}: another's key"
        );
        assert!(
            number(record) < sent.count,
            "partition {partition}: nobody sent this"
        );
    }

    for nth in 0..KEYS {
        let newest = sent
            .acknowledged
            .values()
            .copied()
            .filter(|number| number % KEYS == nth)
            .max();
        let kept = found
            .iter()
            .map(number)
            .filter(|number| number % KEYS == nth)
            .max();
        assert!(
            kept >= newest,
            "partition {partition}: of key {nth} {newest:?} was acknowledged, {kept:?} is there"
        );
    }
}

fn key(number: u64) -> Bytes {
    Bytes::from(format!("key {}", number % KEYS))
}

fn number(record: &Record) -> u64 {
    let text = std::str::from_utf8(record.value.as_deref().expect("a value")).expect("digits");
    text.parse().expect("a number")
}

/// Sends numbered records until told to stop, five a batch, each batch until it is acknowledged.
fn produce(
    address: SocketAddr,
    topic: &str,
    partition: i32,
    stop: &AtomicBool,
    load: &AtomicU64,
) -> Sent {
    let mut client = Client::new(address);
    let (id, epoch) = client.producer_id();
    let mut sent = Sent {
        acknowledged: BTreeMap::new(),
        count: 0,
    };

    while !stop.load(Ordering::Relaxed) {
        let first = sent.count;
        let record = |number| {
            (
                Some(key(number)),
                Some(Bytes::from(format!("{number:020}"))),
            )
        };
        let batch = Batch {
            records: (first..first + 5).map(record).collect(),
            ..Batch::default()
        };

        // Segments are rolled by the records' time.
        let now = UNIX_EPOCH.elapsed().expect("after 1970").as_millis() as i64;
        let batch = batch.at(now).sequenced(id, epoch, first as i32);
        sent.count += 5;
        let base_offset = client.produce(topic, partition, &batch.encode());
        sent.acknowledged
            .extend((base_offset..).zip(first..first + 5));
        load.fetch_add(1, Ordering::Relaxed);
    }
    sent
}

/// Commits 1, 2, 3, … until told to stop: the last that was acknowledged, and the last that was
/// asked for.
fn commit(address: SocketAddr, stop: &AtomicBool, load: &AtomicU64) -> (i64, i64) {
    let mut client = Client::new(address);
    // FindCoordinator triggers the creation of the offsets topic.
    let find = FindCoordinatorRequest {
        key: GROUP.into(),
        ..Default::default()
    };
    client.until("a coordinator", |client| {
        client
            .ask(&find, 3)
            .ok()
            .filter(|answer| answer.error_code == 0)
    });

    let mut acknowledged = -1;
    let mut asked = 0;
    while !stop.load(Ordering::Relaxed) {
        asked += 1;
        let partition = OffsetCommitRequestPartition {
            committed_offset: asked,
            ..Default::default()
        };
        let topic = OffsetCommitRequestTopic {
            name: TOPIC.into(),
            partitions: vec![partition],
            ..Default::default()
        };
        let request = OffsetCommitRequest {
            group_id: GROUP.into(),
            generation_id_or_member_epoch: -1,
            group_instance_id: None,
            topics: vec![topic],
            ..Default::default()
        };

        // Version 8 still names its topics.
        if client
            .ask(&request, 8)
            .is_ok_and(|answer| answer.topics[0].partitions[0].error_code == 0)
        {
            acknowledged = asked;
            load.fetch_add(1, Ordering::Relaxed);
        } else {
            thread::sleep(Duration::from_millis(2));
        }
    }
    (acknowledged, asked)
}

fn committed(client: &mut Client) -> i64 {
    let topic = OffsetFetchRequestTopics {
        name: TOPIC.into(),
        partition_indexes: vec![0],
        ..Default::default()
    };
    let group = OffsetFetchRequestGroup {
        group_id: GROUP.into(),
        member_id: None,
        topics: Some(vec![topic]),
        ..Default::default()
    };
    let request = OffsetFetchRequest {
        groups: vec![group],
        ..Default::default()
    };
    client.until("the committed offset", |client| {
        let answer = client.ask(&request, 8).ok()?;
        let group = answer
            .groups
            .first()
            .filter(|group| group.error_code == 0)?;
        Some(group.topics.first()?.partitions.first()?.committed_offset)
    })
}
