//! A shard for tests, with the context that it is called in.

use std::sync::Arc;

use crate::trace::Traces;
use ottla_base::ids::{ConnectionId, ShardId, TopicIdPartition};
use ottla_base::rng::Rng;
use ottla_base::time::{Instant, Now};
use ottla_log::LogStore;
use ottla_log::sim_disk::SimDisk;
use ottla_protocol::Uuid;
use ottla_protocol::records::metadata::{PartitionRecord, RegisterBrokerRecord, TopicRecord};
use ottla_record::{BatchBuilder, BatchOptions, Compressors};

use super::Shard;
use crate::broker::ShardEvent;
use crate::broker::log_dirs::LogDirs;
use crate::config::BrokerConfig;
use crate::coordinator::Token;
use crate::machine::{Cx, Effects, Machine as _};
use crate::metadata::{MetadataImage, Published};
use crate::partition::api::{DataRequest, Isolation, ProducePart, Reader, WatchPart};

pub(crate) const PARTITION: TopicIdPartition = TopicIdPartition {
    topic_id: Uuid([7; 16]),
    partition: 0,
};

/// Returns the token that tests send requests with: request 1 on connection 1.
pub(crate) fn token() -> Token {
    Token {
        connection: ConnectionId(1),
        request: 1,
    }
}

/// Returns a consumer that reads uncommitted records too.
pub(crate) fn consumer() -> Reader {
    Reader {
        isolation: Isolation::ReadUncommitted,
        replica: None,
        leader_only: false,
        place: None,
        is_peer: false,
    }
}

/// Returns the part of a fetch that names no epochs.
pub(crate) fn fetch_part(
    partition: TopicIdPartition,
    fetch_offset: i64,
    max_bytes: i64,
) -> WatchPart {
    WatchPart {
        index: 0,
        partition,
        fetch_offset,
        current_leader_epoch: -1,
        last_fetched_epoch: -1,
        log_start_offset: -1,
        max_bytes,
    }
}

/// Returns the test configuration: broker 1, with one shard and one log directory, and no syncs.
pub(crate) fn config() -> Arc<BrokerConfig> {
    Arc::new(BrokerConfig {
        node_id: 1,
        ottla_shards: 1,
        log_dirs: vec!["data".to_owned()],
        ottla_log_reserve_bytes: 0,
        ottla_log_sync: "none".to_owned(),
        ..BrokerConfig::default()
    })
}

/// Builds test metadata in which broker 1 leads all partitions of `topic`, and no other of the
/// `replicas` is in sync.
pub(crate) fn published(topic: &str, partitions: i32, replicas: &[i32]) -> Arc<Published> {
    published_as(PARTITION.topic_id, topic, partitions, replicas)
}

/// Builds cluster metadata with one topic, for tests. Every partition has the given `replicas`,
/// with broker 1 as its leader and only in-sync replica.
pub(crate) fn published_as(
    topic_id: Uuid,
    topic: &str,
    partitions: i32,
    replicas: &[i32],
) -> Arc<Published> {
    let mut image = MetadataImage::default();
    for &broker_id in replicas.iter().filter(|id| **id != 1) {
        let record = RegisterBrokerRecord {
            broker_id,
            fenced: false,
            ..Default::default()
        };
        image.replay(&record.into()).unwrap();
    }

    image
        .replay(
            &TopicRecord {
                name: topic.into(),
                topic_id,
            }
            .into(),
        )
        .unwrap();

    for partition_id in 0..partitions {
        let record = PartitionRecord {
            partition_id,
            topic_id,
            replicas: replicas.to_vec(),
            isr: vec![1],
            leader: 1,
            leader_epoch: 0,
            ..PartitionRecord::default()
        };
        image.replay(&record.into()).unwrap();
    }
    Published::first(image, 1, 1, 0)
}

/// Runs `test` on a shard with a simulated disk, which leads one partition that has these
/// `replicas` and holds one record.
pub(crate) fn with_shard(
    replicas: &[i32],
    test: impl FnOnce(&mut Shard<SimDisk>, &mut Cx<'_, SimDisk>),
) {
    with_shard_on(SimDisk::with_directory("data"), replicas, test);
}

/// Runs `test` like [`with_shard`], on a disk that has the directory `data`.
pub(crate) fn with_shard_on<S: LogStore>(
    mut disk: S,
    replicas: &[i32],
    test: impl FnOnce(&mut Shard<S>, &mut Cx<'_, S>),
) {
    let config = config();
    let compressors = Compressors::default();
    let mut effects = Effects::default();
    let mut traces = Traces::default();
    let mut cx: Cx<'_, S> = Cx {
        now: Now::default(),
        store: &mut disk,
        compressors: &compressors,
        effects: &mut effects,
        traces: &mut traces,
    };
    let checkpoints = Arc::new(LogDirs::open(&mut cx, &config).unwrap().1);
    let mut shard = Shard::new(
        ShardId(0),
        1,
        config,
        Some(checkpoints),
        Instant(0),
        Rng::from_seed(1),
    );
    shard.handle(&mut cx, ShardEvent::Metadata(published("t", 1, replicas)));
    produce(&mut shard, &mut cx);
    test(&mut shard, &mut cx);
}

/// Produces one record to the test partition, with `acks=all`.
pub(crate) fn produce<S: LogStore>(shard: &mut Shard<S>, cx: &mut Cx<'_, S>) {
    produce_value(shard, cx, b"job");
}

/// Produces one record with this value.
pub(crate) fn produce_value<S: LogStore>(shard: &mut Shard<S>, cx: &mut Cx<'_, S>, value: &[u8]) {
    let mut batch = BatchBuilder::new(BatchOptions::default());
    batch.append(cx.now.wall, None, Some(value), &[]);
    let parts = vec![ProducePart {
        index: 0,
        partition: PARTITION,
        records: batch.build(cx.compressors),
        walk: None,
    }];
    let request = DataRequest::Produce {
        version: 9,
        acks: -1,
        timeout_ms: 30_000,
        may_pass_on: true,
        parts,
    };
    shard.handle(
        cx,
        ShardEvent::Data {
            token: token(),
            request,
        },
    );
}
