//! Metadata responses while this node has lost contact with a leader.

use std::sync::Arc;

use crate::trace::Traces;
use ottla_base::ids::ConnectionId;
use ottla_base::time::Now;
use ottla_log::MemoryStore;
use ottla_protocol::messages::{ApiVersionsRequest, FindCoordinatorRequest};
use ottla_protocol::records::metadata::{
    FenceBrokerRecord, PartitionRecord, RegisterBrokerRecord, TopicRecord, register_broker_record,
};
use ottla_protocol::{Decoder, Encoder, Message as _, encode_request};
use ottla_record::Compressors;

use super::*;
use crate::broker::{Connection, ConnectionEvent, Message, Peer};
use crate::config::{BrokerConfig, Origin, Setting};
use crate::machine::{Chunk, Cx, Effect, Effects, Machine as _};
use crate::metadata::MetadataRecord;

const TOPIC_ID: Uuid = Uuid([7; 16]);
const VERSION: i16 = 9;
const LOST_UNTIL: Instant = Instant(500_000);

/// A topic of one partition, with replicas on two brokers.
fn published(leader: i32, lost: &[i32]) -> Arc<Published> {
    let broker = |broker_id: i32| -> MetadataRecord {
        let end_point = register_broker_record::BrokerEndpoint {
            name: "PLAINTEXT".into(),
            host: "h".into(),
            port: 9092,
            ..Default::default()
        };
        let end_points = vec![end_point];
        RegisterBrokerRecord {
            broker_id,
            end_points,
            fenced: false,
            ..Default::default()
        }
        .into()
    };

    let partition = PartitionRecord {
        topic_id: TOPIC_ID,
        replicas: vec![1, 2],
        isr: vec![1, 2],
        leader,
        ..PartitionRecord::default()
    };
    let topic = TopicRecord {
        name: "t".into(),
        topic_id: TOPIC_ID,
    };
    let mut image = MetadataImage::default();
    for record in [broker(1), broker(2), topic.into(), partition.into()] {
        image.replay(&record).unwrap();
    }

    let mut published = Arc::unwrap_or_clone(Published::first(image, 3, 1, 0));
    published
        .lost
        .extend(lost.iter().map(|broker| (*broker, LOST_UNTIL)));
    Arc::new(published)
}

struct World {
    store: MemoryStore,
    connection: Connection<MemoryStore>,
}

impl World {
    fn new(published: Arc<Published>) -> Self {
        Self::of(BrokerConfig::default(), published)
    }

    fn of(config: BrokerConfig, published: Arc<Published>) -> Self {
        let peer = Peer {
            id: ConnectionId(1),
            listener: "PLAINTEXT".into(),
            host: "/h".into(),
        };
        let connection = Connection::new(peer, Arc::new(config), published, 1, 1);
        Self {
            store: MemoryStore::new(),
            connection,
        }
    }

    fn handle(
        &mut self,
        now: Instant,
        event: ConnectionEvent<MemoryStore>,
    ) -> Vec<Effect<MemoryStore>> {
        let compressors = Compressors::default();
        let mut effects = Effects::default();
        let mut traces = Traces::default();
        let mut cx = Cx {
            now: Now {
                monotonic: now,
                wall: 0,
            },
            store: &mut self.store,
            compressors: &compressors,
            effects: &mut effects,
            traces: &mut traces,
        };
        self.connection.handle(&mut cx, event);
        effects.drain().collect()
    }

    /// Handles an event, and returns the first partition's leader if a response is sent.
    fn tell(&mut self, now: Instant, event: ConnectionEvent<MemoryStore>) -> Option<i32> {
        Some(self.answer(now, event)?.topics[0].partitions[0].leader_id)
    }

    /// The first answer that comes now.
    fn answer(
        &mut self,
        now: Instant,
        event: ConnectionEvent<MemoryStore>,
    ) -> Option<MetadataResponse> {
        let frame = self
            .handle(now, event)
            .into_iter()
            .find_map(|effect| match effect {
                Effect::Send { frame, .. } => Some(frame),
                _ => None,
            })?;
        let Chunk::Bytes(said) = &frame.chunks[0] else {
            panic!("{frame:?}")
        };

        // Behind the length, the correlation id and its tagged fields.
        Some(MetadataResponse::decode(&mut Decoder::new(said.slice(9..)), VERSION).unwrap())
    }

    fn ask(&mut self, now: Instant) -> Option<i32> {
        let topic = MetadataRequestTopic {
            name: Some("t".into()),
            ..Default::default()
        };
        let request = MetadataRequest {
            topics: Some(vec![topic]),
            ..Default::default()
        };
        self.tell(now, received(VERSION, None, &request))
    }
}

fn received<R: ottla_protocol::Request>(
    version: i16,
    client_id: Option<&str>,
    request: &R,
) -> ConnectionEvent<MemoryStore> {
    let mut encoder = Encoder::new();
    encode_request(&mut encoder, version, 1, client_id.map(Str::from), request).unwrap();
    ConnectionEvent::Received(encoder.into_bytes().unwrap().slice(4..))
}

#[test]
fn who_asks_for_a_leader_that_is_lost_hears_of_the_next_one() {
    let mut world = World::new(published(2, &[2]));
    assert_eq!(world.ask(Instant(0)), None);
    let other_news = ConnectionEvent::Metadata(published(2, &[2]));
    assert_eq!(world.tell(Instant(0), other_news), None);
    assert_eq!(
        world.tell(Instant(0), ConnectionEvent::Metadata(published(1, &[2]))),
        Some(1)
    );
    assert_eq!(world.ask(Instant(0)), Some(1));
}

#[test]
fn librdkafka_finds_a_dead_leader_listed_beside_its_successor() {
    let listed = |software: &str, now| {
        let mut fenced = Arc::unwrap_or_clone(published(1, &[2]));
        fenced
            .image
            .replay(&FenceBrokerRecord { id: 2, epoch: 0 }.into())
            .unwrap();

        let mut world = World::new(Arc::new(fenced));
        let client_software_name = Str::from(software.to_owned());
        let client_software_version = "1".into();
        let greeting = ApiVersionsRequest {
            client_software_name,
            client_software_version,
            ..Default::default()
        };
        world.handle(now, received(3, None, &greeting));

        let request = MetadataRequest {
            topics: None,
            ..Default::default()
        };
        let answer = world
            .answer(now, received(VERSION, None, &request))
            .unwrap();
        assert_eq!(
            (
                answer.controller_id,
                answer.topics[0].partitions[0].leader_id
            ),
            (1, 1)
        );

        answer
            .brokers
            .iter()
            .map(|broker| broker.node_id)
            .collect::<Vec<_>>()
    };

    assert_eq!(listed("librdkafka", Instant(0)), [1, 2]);
    assert_eq!(listed("confluent-kafka-python", Instant(0)), [1, 2]);
    assert_eq!(
        listed("librdkafka", LOST_UNTIL.plus_ms(600)),
        [1, 2],
        "at its next scan of topics"
    );
    assert_eq!(
        listed("librdkafka", LOST_UNTIL.plus_ms(LOST_LISTED_MS)),
        [1]
    );
    assert_eq!(listed("apache-kafka-java", Instant(0)), [1]);
}

#[test]
fn without_news_it_is_told_what_is_known() {
    let mut world = World::new(published(2, &[2]));
    assert_eq!(world.ask(Instant(0)), None);
    assert_eq!(world.connection.deadline(), Some(LOST_UNTIL));
    assert_eq!(world.tell(LOST_UNTIL, ConnectionEvent::Tick), Some(2));
    assert_eq!(world.ask(LOST_UNTIL), Some(2), "that was no news any more");
}

#[test]
fn nobody_waits_for_news_of_another_broker() {
    let mut world = World::new(published(1, &[2]));
    assert_eq!(world.ask(Instant(0)), Some(1));
}

#[test]
fn the_topic_of_offsets_is_created_in_nobodys_name() {
    let mut world = World::new(published(1, &[]));
    let request = FindCoordinatorRequest {
        key: "g".into(),
        ..Default::default()
    };
    let effects = world.handle(Instant(0), received(3, Some("limited"), &request));
    let asked = effects.into_iter().find_map(|effect| match effect {
        Effect::Tell(Message::Controller(ControllerEvent::Request { context, .. })) => {
            Some(context)
        }
        _ => None,
    });
    assert_eq!(asked.expect("it is asked for").client_id, None);
}

#[test]
fn who_waits_for_news_keeps_nobody_waiting() {
    let mut world = World::new(published(2, &[2]));
    assert_eq!(world.ask(Instant(0)), None);
    let next = received(
        3,
        None,
        &FindCoordinatorRequest {
            key: "g".into(),
            ..Default::default()
        },
    );
    let sent = world.handle(Instant(0), next).into_iter();
    assert_eq!(
        sent.filter(|effect| matches!(effect, Effect::Send { .. }))
            .count(),
        2
    );
}

#[test]
fn clients_are_told_of_one_controller_and_another() {
    let mut world = World::new(published(1, &[]));
    let request = MetadataRequest {
        topics: Some(Vec::new()),
        ..Default::default()
    };
    let mut told = |_| {
        world
            .answer(Instant(0), received(VERSION, None, &request))
            .unwrap()
            .controller_id
    };
    let told: BTreeSet<i32> = (0..20).map(&mut told).collect();
    assert_eq!(told.into_iter().collect::<Vec<_>>(), [1, 2]);
}

#[test]
fn what_may_be_done_with_a_topic_is_said_of_those_that_are_not_there_too() {
    let mut world = World::new(published(1, &[]));
    let named = |name: &str| MetadataRequestTopic {
        name: Some(name.into()),
        ..Default::default()
    };
    let request = MetadataRequest {
        topics: Some(vec![named("t"), named("u")]),
        include_topic_authorized_operations: true,
        ..Default::default()
    };
    let topics = world
        .answer(Instant(0), received(VERSION, None, &request))
        .unwrap()
        .topics;
    let allowed: Vec<_> = topics
        .iter()
        .map(|topic| (topic.error_code, topic.topic_authorized_operations))
        .collect();
    assert_eq!(allowed, [(0, TOPIC_OPERATIONS), (3, TOPIC_OPERATIONS)]);
}

#[test]
fn a_topic_on_demand_is_as_the_file_of_the_broker_says() {
    let given = |value: &str| Setting {
        value: value.into(),
        origin: Origin::Override,
    };
    for (keys, expected) in [
        (&[][..], (-1, -1)),
        (&[("num.partitions", "3")], (3, -1)),
        (
            &[("num.partitions", "3"), ("default.replication.factor", "2")],
            (3, 2),
        ),
    ] {
        let settings = keys
            .iter()
            .map(|(key, value)| ((*key).to_owned(), given(value)));
        let config = BrokerConfig::resolve(settings, true).unwrap().config;
        let mut world = World::of(config, published(1, &[]));
        let topic = MetadataRequestTopic {
            name: Some("new".into()),
            ..Default::default()
        };
        let request = MetadataRequest {
            topics: Some(vec![topic]),
            allow_auto_topic_creation: true,
            ..Default::default()
        };
        let created = world
            .handle(Instant(0), received(VERSION, None, &request))
            .into_iter()
            .find_map(|effect| match effect {
                Effect::Tell(Message::Controller(ControllerEvent::Request {
                    ref request, ..
                })) if let ControllerRequest::CreateTopics(create) = &**request => Some((
                    create.topics[0].num_partitions,
                    create.topics[0].replication_factor,
                )),
                _ => None,
            });
        assert_eq!(created, Some(expected));
    }
}
