//! Fetches of unknown partitions, and of partitions whose disk has failed.

use std::sync::Arc;

use crate::trace::Traces;
use ottla_base::ids::ConnectionId;
use ottla_base::time::Now;
use ottla_log::MemoryStore;
use ottla_protocol::messages::fetch_request::FetchPartition;
use ottla_protocol::records::metadata::{PartitionRecord, TopicRecord};
use ottla_protocol::{Decoder, Encoder, Message as _, Str, Uuid, encode_request};
use ottla_record::Compressors;

use super::*;
use crate::broker::{Connection, ConnectionEvent, Peer};
use crate::config::BrokerConfig;
use crate::machine::{Chunk, Cx, Effect, Effects, Machine as _};
use crate::metadata::{MetadataImage, Published};
use crate::partition::api::Bounds;

const MAX_WAIT_MS: i32 = 500;
/// A shard's report on an empty partition.
const NOTHING: Readable = Readable {
    is_loading: false,
    is_idle: true,
    bytes: 0,
    at_once: false,
    bounds: Bounds {
        log_start_offset: 0,
        high_watermark: 0,
        last_stable_offset: 0,
    },
};

/// A client of the broker that leads partition 0 of `t`.
struct World {
    store: MemoryStore,
    connection: Connection<MemoryStore>,
}

impl World {
    fn new() -> Self {
        let config = BrokerConfig::default();
        let topic = TopicRecord {
            name: "t".into(),
            topic_id: Uuid::ONE,
        };
        let partition = PartitionRecord {
            partition_id: 0,
            topic_id: Uuid::ONE,
            replicas: vec![config.node_id],
            isr: vec![config.node_id],
            leader: config.node_id,
            ..PartitionRecord::default()
        };

        let mut image = MetadataImage::default();
        image.replay(&topic.into()).unwrap();
        image.replay(&partition.into()).unwrap();
        let peer = Peer {
            id: ConnectionId(1),
            listener: "PLAINTEXT".into(),
            host: "/h".into(),
        };
        let published = Published::first(image, 3, 1, 0);
        Self {
            store: MemoryStore::new(),
            connection: Connection::new(peer, Arc::new(config), published, 1, 1),
        }
    }

    /// Delivers an event. Returns each partition's error code if a response is sent.
    fn tell(
        &mut self,
        ms: i32,
        version: i16,
        event: ConnectionEvent<MemoryStore>,
    ) -> Option<Vec<i16>> {
        let compressors = Compressors::default();
        let mut effects = Effects::default();
        let mut traces = Traces::default();
        let mut cx = Cx {
            now: Now {
                monotonic: Instant(0).plus_ms(ms.into()),
                wall: 0,
            },
            store: &mut self.store,
            compressors: &compressors,
            effects: &mut effects,
            traces: &mut traces,
        };
        self.connection.handle(&mut cx, event);

        let frame = effects.drain().find_map(|effect| match effect {
            Effect::Send { frame, .. } => Some(frame),
            _ => None,
        })?;
        let bytes = frame.chunks.iter().flat_map(|chunk| match chunk {
            Chunk::Bytes(bytes) => bytes.to_vec(),
            Chunk::Slice(_) => panic!("there are no records"),
        });
        let bytes = Bytes::from(bytes.skip(8).collect::<Vec<_>>());
        let response = FetchResponse::decode(&mut Decoder::new(bytes), version).unwrap();
        let partitions = response
            .responses
            .iter()
            .flat_map(|topic| &topic.partitions);
        Some(partitions.map(|partition| partition.error_code).collect())
    }

    fn fetch(&mut self, version: i16, topics: &[&str]) -> Option<Vec<i16>> {
        let partition = || FetchPartition {
            partition_max_bytes: 1_000,
            ..FetchPartition::default()
        };
        let topics = topics.iter().map(|topic| FetchTopic {
            topic: Str::from(*topic),
            partitions: vec![partition()],
            ..FetchTopic::default()
        });
        let request = FetchRequest {
            replica_id: -1,
            max_wait_ms: MAX_WAIT_MS,
            min_bytes: 1,
            max_bytes: 1_000,
            topics: topics.collect(),
            session_epoch: -1,
            ..FetchRequest::default()
        };

        let mut encoder = Encoder::new();
        encode_request(&mut encoder, version, 1, None, &request).unwrap();
        self.tell(
            0,
            version,
            ConnectionEvent::Received(encoder.into_bytes().unwrap().slice(4..)),
        )
    }

    fn seen(&mut self, version: i16, seen: Result<Readable, ErrorCode>) -> Option<Vec<i16>> {
        let response = DataResponse::Watched(vec![(0, seen)]);
        self.tell(
            0,
            version,
            ConnectionEvent::Shard {
                request: 0,
                shard: ShardId(0),
                response,
            },
        )
    }
}

#[test]
fn a_partition_that_nobody_knows_ends_no_wait() {
    let mut world = World::new();
    assert_eq!(world.fetch(11, &["t", "gone"]), None);
    assert_eq!(world.seen(11, Ok(NOTHING)), None);
    assert_eq!(
        world.connection.deadline(),
        Some(Instant(0).plus_ms(MAX_WAIT_MS.into()))
    );
    assert_eq!(
        World::new().fetch(11, &["gone"]),
        Some(vec![3]),
        "there is nothing to wait for"
    );
}

#[test]
fn old_clients_hear_of_no_storage_error() {
    for (version, expected) in [(4, 6), (5, 6), (6, 56), (11, 56)] {
        let mut world = World::new();
        assert_eq!(world.fetch(version, &["t"]), None);
        assert_eq!(
            world.seen(version, Err(ErrorCode::KafkaStorageError)),
            Some(vec![expected]),
            "{version}"
        );
    }
}
