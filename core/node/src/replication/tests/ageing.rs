//! Replicas that are away past an expiry, killed after a deletion, or damaged.

use std::io::IoSlice;

use ottla_protocol::Bytes;
use ottla_record::{BatchBuilder, BatchOptions, Compressors, batches};

use super::*;
use crate::partition::api::ProducePart;

fn compacted() -> Cluster {
    Cluster::new(|config| {
        config.log_cleaner_backoff_ms = 100;
        config.log_cleaner_dedupe_buffer_size = 10_000;
        let topic = &mut config.topic_defaults;
        topic.cleanup_policy.compact = true;
        topic.segment_bytes = 100;
        topic.delete_retention_ms = 100;
        topic.min_cleanable_dirty_ratio = 0.0;
    })
}

/// Writes a record, and lets the cleaners work.
fn write(cluster: &mut Cluster, key: &str, value: Option<&str>) {
    let mut batch = BatchBuilder::new(BatchOptions::default());
    batch.append(
        cluster.now.wall,
        Some(key.as_bytes()),
        value.map(str::as_bytes),
        &[],
    );

    let parts = vec![ProducePart {
        index: 0,
        partition: ID,
        records: batch.build(&Compressors::default()),
        walk: None,
    }];
    cluster.ask(
        1,
        DataRequest::Produce {
            version: 12,
            acks: 1,
            timeout_ms: 5_000,
            may_pass_on: true,
            parts,
        },
    );
    cluster.advance(5_000);
}

fn values(cluster: &mut Cluster, broker: i32, key: &str) -> Vec<Option<Bytes>> {
    let compressors = Compressors::default();
    let records = batches(&cluster.bytes(broker).into())
        .flat_map(|batch| batch.unwrap().records(&compressors).unwrap());
    let of_key = records
        .map(Result::unwrap)
        .filter(|record| record.key.as_deref() == Some(key.as_bytes()));
    of_key.map(|record| record.value).collect()
}

fn flip(cluster: &mut Cluster, broker: i32, position: usize) {
    let path = format!("data/t-0/{:020}.log", 0);
    let store = cluster.stores.get_mut(&broker).unwrap();
    let mut bytes = store.read(&path).unwrap();
    bytes[position] ^= 1;
    let file = store.open(&path).unwrap();
    store.truncate(&file, 0).unwrap();
    store.append(&file, &[IoSlice::new(&bytes)]).unwrap();
}

/// Brokers 1 and 2 have five batches of 1,070 bytes, which broker 3 has missed.
fn with_a_missing_replica() -> Cluster {
    let mut cluster = cluster();
    cluster.kill(3);
    for _ in 0..5 {
        cluster.produce(1, 1, 1_000);
    }
    cluster.advance(60_000);
    cluster
}

#[test]
fn a_tombstone_stays_on_every_replica_until_the_absent_one_has_applied_it() {
    let mut cluster = compacted();
    write(&mut cluster, "gone", Some("secret"));
    cluster.kill(3);
    write(&mut cluster, "gone", None);
    (0..15).for_each(|_| write(&mut cluster, "other", Some("v")));
    for broker in [1, 2] {
        assert_eq!(values(&mut cluster, broker, "gone"), [None]);
        assert_eq!(cluster.replica(broker).measure().held_back_records, 1);
    }

    cluster.start(3);
    cluster.advance(30_000);
    for broker in 1..=3 {
        assert!(
            values(&mut cluster, broker, "gone").is_empty(),
            "broker {broker}"
        );
        assert_eq!(cluster.replica(broker).measure().held_back_records, 0);
    }
}

#[test]
fn an_acknowledged_deletion_survives_a_kill_of_all_replicas() {
    let mut cluster = cluster();
    (0..5).for_each(|_| write(&mut cluster, "k", Some("v")));
    let number = delete_below(&mut cluster, 3);
    cluster.advance(1_000);
    assert!(is_deleted(&mut cluster, number));
    (1..=3).for_each(|broker| cluster.kill(broker));
    for broker in (1..=3).rev() {
        cluster.start(broker);
        assert_eq!(cluster.replica(broker).log_start_offset(), 3);
    }
}

#[test]
fn a_replica_that_catches_up_has_two_damaged_ones_repair_each_other() {
    let mut cluster = with_a_missing_replica();
    let sound = cluster.bytes(1);
    flip(&mut cluster, 1, 1_500);
    flip(&mut cluster, 2, 3_500);
    cluster.start(3);
    cluster.advance(500);
    assert!(cluster.replica(1).is_unfit_to_lead());
    assert_eq!(
        read(&mut cluster, 1, 1, consumer()).err(),
        Some(ErrorCode::KafkaStorageError)
    );

    cluster.advance(20_000);
    for broker in 1..=3 {
        assert!(cluster.bytes(broker) == sound, "broker {broker}");
        assert!(!cluster.replica(broker).is_being_repaired());
    }
}

#[test]
fn a_consumer_of_older_records_waits_for_the_repair_of_a_base_offset_or_a_value() {
    for position in [1_070 + 6, 1_070 + 7, 1_500] {
        let mut cluster = Cluster::new(|config| {
            config.log_initial_task_delay_ms = 0;
            config.log_retention_check_interval_ms = 1_000;
        });
        (0..5).for_each(|_| _ = cluster.produce(1, 1, 1_000));
        cluster.advance(3_000);
        flip(&mut cluster, 1, position);
        assert_eq!(
            read(&mut cluster, 1, 0, consumer()).err(),
            Some(ErrorCode::KafkaStorageError)
        );
        cluster.advance(20_000);
        assert!(cluster.bytes(1) == cluster.bytes(2), "position {position}");
    }
}

#[test]
fn damage_without_a_sound_copy_is_reported_and_the_replicas_serve_the_rest() {
    let mut cluster = with_a_missing_replica();
    flip(&mut cluster, 1, 1_500);
    flip(&mut cluster, 2, 1_600);
    cluster.start(3);
    cluster.advance(20_000);

    for broker in [1, 2] {
        assert!(cluster.replica(broker).measure().has_lost_records);
        assert!(!cluster.replica(broker).is_unfit_to_lead());
        let sizes = [0, 1, 2]
            .map(|offset| read(&mut cluster, broker, offset, consumer()).map(|read| read.size()));
        assert_eq!(
            sizes,
            [Ok(1_070), Err(ErrorCode::CorruptMessage), Ok(3_210)]
        );
    }
}

fn delete_below(cluster: &mut Cluster, offset: i64) -> u64 {
    let parts = vec![DeleteRecordsPart {
        index: 0,
        partition: ID,
        offset,
    }];
    cluster.ask(
        1,
        DataRequest::DeleteRecords {
            timeout_ms: 5_000,
            parts,
        },
    )
}

fn is_deleted(cluster: &mut Cluster, number: u64) -> bool {
    matches!(cluster.answer(number), Some(DataResponse::Deleted(parts)) if parts[0].1.is_ok())
}

#[test]
fn a_deletion_waits_for_a_fenced_replica_that_may_be_elected() {
    let mut cluster = with_min_isr();
    (0..5).for_each(|_| write(&mut cluster, "k", Some("v")));
    for id in [2, 3] {
        cluster.kill(id);
        cluster.publish(vec![FenceBrokerRecord { id, epoch: 10 }.into()]);
    }

    cluster.change(PartitionChangeRecord {
        isr: Some(vec![1]),
        eligible_leader_replicas: Some(vec![2]),
        ..unchanged()
    });

    let number = delete_below(&mut cluster, 3);
    cluster.advance(1_000);
    assert!(cluster.answer(number).is_none());

    cluster.publish(vec![registration(2, 10)]);
    cluster.start(2);
    cluster.advance(2_000);
    assert!(is_deleted(&mut cluster, number));
}

#[test]
fn a_deletion_waits_for_the_syncs_of_all_replicas_if_appends_do() {
    for slow in [1, 3] {
        let mut cluster = Cluster::new(|config| config.ottla_log_sync = "batch".to_owned());
        (0..5).for_each(|_| write(&mut cluster, "k", Some("v")));
        cluster.hold_syncs(slow);
        let number = delete_below(&mut cluster, 3);
        cluster.advance(2_000);
        assert!(cluster.answer(number).is_none(), "broker {slow}");
        cluster.release_syncs();
        cluster.advance(2_000);
        assert!(is_deleted(&mut cluster, number), "broker {slow}");
    }
}
