//! `connect-mirror-maker` from each of the chosen brokers to Ottla.

use std::collections::BTreeMap;

use ottla_kafka::admin::{ConfigChange, ConfigResource, NewTopic};
use ottla_kafka::{
    Admin, CommittedOffset, Config, Consumer, ConsumerRecord, Offset, Producer, ProducerRecord,
    TopicPartition,
};
use ottla_link::links::wait;
use ottla_tests::part::{PATIENCE, eventually};
use ottla_tests::peer::configured::{Folder, beside, own};
use ottla_tests::peer::{Kind, Peer, chosen};

const EVERY_SECOND: [&str; 5] = [
    "refresh.topics",
    "refresh.groups",
    "sync.topic.configs",
    "emit.checkpoints",
    "sync.group.offsets",
];

struct Cluster {
    admin: Admin,
    config: Config,
    peer: Peer,
}

impl Cluster {
    fn start(kind: Kind) -> Self {
        let peer = Peer::start(kind, &[]);
        let config = Config::new(&peer.bootstrap());
        Self {
            admin: Admin::new(&config).unwrap(),
            config,
            peer,
        }
    }

    /// Records with keys, headers and old timestamps; every tenth is a tombstone.
    fn write(&self, partition: i32, numbers: std::ops::Range<i64>) {
        let producer = Producer::new(&self.config).unwrap();
        let record = |number: i64| {
            let mut record = ProducerRecord::new("orders", format!("주문 {number}"))
                .with_key(number.to_be_bytes().to_vec());
            record.timestamp = Some(1_700_000_000_000 + number);
            record.headers = vec![("a".into(), Some(vec![0xff].into())), ("a".into(), None)];
            record.value.take_if(|_| number % 10 == 0);
            record.with_partition(partition)
        };
        let deliveries: Vec<_> = numbers
            .map(|number| producer.send(record(number)))
            .collect();
        for delivery in deliveries {
            _ = wait(delivery).unwrap();
        }
    }

    /// The first records of a partition, without what a copy need not share with its original.
    fn read(&self, topic: &str, partition: i32, count: usize) -> Vec<String> {
        eventually("the partition is there", || {
            wait(self.admin.describe_topic(topic))
                .ok()?
                .partitions
                .get(partition as usize)
                .map(drop)
        });

        let mut consumer = Consumer::new(&self.config).unwrap();
        let mut read = Vec::new();
        consumer
            .assign(&[(TopicPartition::new(topic, partition), Offset::Beginning)])
            .unwrap();

        while read.len() < count {
            let records = wait(async { tokio::time::timeout(PATIENCE, consumer.poll()).await })
                .unwrap()
                .unwrap();
            let shown =
                |ConsumerRecord {
                     key,
                     value,
                     headers,
                     timestamp,
                     ..
                 }| { format!("{key:?} {value:?} {headers:?} {timestamp}") };
            read.extend(records.into_iter().map(shown));
        }
        read
    }

    fn own_settings(&self, topic: &str) -> BTreeMap<String, String> {
        let entries = wait(self.admin.describe_configs(ConfigResource::Topic(topic)))
            .unwrap()
            .into_iter();
        entries
            .filter(|(_, entry)| entry.is_own)
            .map(|(key, entry)| (key, entry.value.unwrap()))
            .collect()
    }
}

#[test]
#[ignore = "takes long on real servers"]
fn a_mirror_carries_records_settings_and_the_offsets_of_a_group() {
    for kind in chosen() {
        let old = Cluster::start(kind);
        let new = Cluster::start(Kind::Ottla);
        let topic = NewTopic::new("orders")
            .partitions(2)
            .set("retention.ms", "-1")
            .set("min.insync.replicas", "1");
        wait(
            old.admin
                .create_topic_with(&topic.set("max.message.bytes", "500000")),
        )
        .unwrap();

        let original = TopicPartition::new("orders", 1);
        let copy = TopicPartition::new("old.orders", 1);
        // The copy's offsets are to be 300 less than the original's.
        old.write(1, 0..1000);
        wait(old.admin.delete_records(&[(original.clone(), 300)])).unwrap();
        let commit = |offset| {
            wait(old.admin.alter_group_offsets(
                "billing",
                &[(original.clone(), CommittedOffset::new(offset))],
            ))
        };
        eventually("the group has an offset", || commit(777).ok());

        let folder = Folder::create();
        let servers = [&old, &new].map(|cluster| cluster.peer.bootstrap());
        let file = format!(
            "clusters=old,new\nold.bootstrap.servers={}\nnew.bootstrap.servers={}\nold->new.enabled=true\n\
             sync.group.offsets.enabled=true\ntasks.max=2\n{}",
            servers[0],
            servers[1],
            EVERY_SECOND
                .map(|name| format!("{name}.interval.seconds=1\n"))
                .concat(),
        );
        let mut mirror = beside(own(&[
            "connect-mirror-maker",
            &folder.write("mm2.properties", &file),
        ]));

        let until_committed = |offset| {
            let committed = || {
                Some(
                    wait(new.admin.list_group_offsets("billing"))
                        .ok()?
                        .get(&copy)?
                        .offset,
                )
            };
            eventually(&format!("the group is at {offset}"), || {
                committed().filter(|committed| *committed >= offset)
            })
        };

        assert_eq!(new.read("old.orders", 1, 700), old.read("orders", 1, 700));
        assert_eq!(until_committed(477), 477);
        assert_eq!(
            Vec::from_iter(new.own_settings("old.orders").into_keys()),
            ["max.message.bytes", "retention.ms"]
        );

        new.read("old.heartbeats", 0, 1);
        new.read("old.checkpoints.internal", 0, 1);

        mirror.stop();
        old.write(1, 1000..1100);
        mirror.start();
        assert_eq!(new.read("old.orders", 1, 800), old.read("orders", 1, 800));
        commit(1100).unwrap();
        assert_eq!(until_committed(800), 800);

        let changes = [
            ("max.message.bytes", ConfigChange::Delete),
            ("segment.ms", ConfigChange::Set("3600000")),
        ];
        wait(
            old.admin
                .alter_configs(ConfigResource::Topic("orders"), &changes),
        )
        .unwrap();
        wait(old.admin.create_partitions("orders", 3)).unwrap();
        old.write(2, 0..5);
        assert_eq!(new.read("old.orders", 2, 5), old.read("orders", 2, 5));

        eventually("the settings follow", || {
            new.own_settings("old.orders")
                .into_keys()
                .eq(["retention.ms", "segment.ms"])
                .then_some(())
        });
    }
}

#[test]
#[ignore = "takes long on real servers"]
fn a_panic_ends_a_mirror_since_it_has_no_status() {
    let folder = Folder::create();
    let [a, b] = [Kind::Ottla; 2].map(Cluster::start);
    a.write(0, 0..3);
    let from = a.peer.bootstrap();
    let to = b.peer.bootstrap();
    let mut keys = format!(
        "clusters=a,b\na.bootstrap.servers={from}\nb.bootstrap.servers={to}\na->b.enabled=true"
    );

    for topic in [
        "",
        "checkpoints.topic.",
        "heartbeats.topic.",
        "offset-syncs.topic.",
        "offset.storage.",
        "status.storage.",
        "config.storage.",
    ] {
        keys += &format!("\n{topic}replication.factor=1");
    }

    let mut mirror = own(&[
        "connect-mirror-maker",
        &folder.write("mirror.properties", &keys),
    ]);
    mirror.env("OTTLA_FAILPOINTS", "task:MirrorSourceConnector");
    let ended = ottla_tests::program::run(mirror);
    assert_eq!(ended.code, Some(70), "{ended:?}");
}
