//! Client quotas on one broker, on a virtual clock. A throttled client is answered at once, but its
//! next request is read only after the delay.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use ottla_base::ids::ConnectionId;
use ottla_base::rng::Rng;
use ottla_base::time::{Instant, Now};
use ottla_node::broker::QuotasEvent;
use ottla_node::broker::{ConnectionEvent, Message, Peer, RequestContext};
use ottla_node::config::BrokerConfig;
use ottla_node::controller::ControllerResponse;
use ottla_node::machine::{Chunk, Effect, SyncOutcome};
use ottla_node::request::envelope::seal;
use ottla_planted::Planted;
use ottla_protocol::messages::alter_client_quotas_request::{EntityData, EntryData, OpData};
use ottla_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use ottla_protocol::messages::{
    AlterClientQuotasRequest, AlterClientQuotasResponse, BrokerHeartbeatRequest, EnvelopeResponse,
    ListPartitionReassignmentsRequest, ProduceRequest, ProduceResponse,
};
use ottla_protocol::{
    ApiKey, Bytes, Decoder, Encoder, Message as _, ResponseHeader, encode_request,
};

use crate::{Host, SimDisk};

const LIMIT: f64 = 2_000.0;
const REQUEST_BYTES_MAX: u64 = 8_000;
const VERSION: i16 = 9;
/// Connections of the client that has a limit; it is of all of them together.
const LIMITED: std::ops::Range<u64> = 0..3;
const FREE: std::ops::Range<u64> = 3..6;
const ADMIN: ConnectionId = ConnectionId(9);

struct World {
    host: Host<SimDisk>,
    now: Instant,
    clients: BTreeMap<ConnectionId, Client>,
    mutes: usize,
}

#[derive(Default)]
struct Client {
    /// Correlation ids of unanswered requests.
    asked: VecDeque<i32>,
    muted_until: Instant,
}

impl World {
    fn new(seed: u64) -> Self {
        let store = SimDisk::with_directory("./data");
        let config = BrokerConfig {
            controller_listener_names: vec!["CONTROLLER".into()],
            ..BrokerConfig::default()
        };
        let host = Host::new(Arc::new(config), store, Planted::default());
        let clients = LIMITED
            .chain(FREE)
            .map(|id| (ConnectionId(id), Client::default()))
            .collect();
        let mut world = Self {
            host,
            now: Instant(1_000_000),
            clients,
            mutes: 0,
        };

        let effects = world.host.start(world.now(), seed).expect("it starts");
        world.carry_out(effects);
        for id in world
            .clients
            .keys()
            .copied()
            .chain([ADMIN])
            .collect::<Vec<_>>()
        {
            world.connect(id, "PLAINTEXT");
        }
        world
    }

    fn connect(&mut self, id: ConnectionId, listener: &str) {
        self.host.connect(Peer {
            id,
            listener: listener.into(),
            host: "/h".into(),
        });
    }

    fn limit(&mut self, key: &str, value: f64) {
        self.send(ADMIN, frame(1, 0, "admin", &limiting(key, value)));
    }

    fn now(&self) -> Now {
        Now {
            monotonic: self.now,
            wall: 0,
        }
    }

    fn send(&mut self, connection: ConnectionId, frame: Bytes) {
        let effects = self.host.received(self.now(), connection, frame);
        self.carry_out(effects);
    }

    /// Sends a request of a client.
    fn produce(&mut self, id: u64, correlation_id: i32, bytes: u64) {
        let records = vec![0; usize::try_from(bytes).expect("small")];
        let partition = PartitionProduceData {
            index: 0,
            records: Bytes::from(records).into(),
        };
        let topic = TopicProduceData {
            name: "nowhere".into(),
            partition_data: vec![partition],
            ..TopicProduceData::default()
        };
        let request = ProduceRequest {
            acks: 1,
            topic_data: vec![topic],
            ..ProduceRequest::default()
        };

        let client_id = if LIMITED.contains(&id) {
            "limited"
        } else {
            "free"
        };
        let frame = frame(VERSION, correlation_id, client_id, &request);
        let client = self.clients.get_mut(&ConnectionId(id)).expect("a client");
        client.asked.push_back(correlation_id);
        self.send(ConnectionId(id), frame);
    }

    fn carry_out(&mut self, effects: Vec<Effect<SimDisk>>) {
        for effect in effects {
            match effect {
                Effect::Sync { then, .. } => {
                    let effects = self.host.synced(self.now(), then, SyncOutcome::Done);
                    self.carry_out(effects);
                }
                Effect::Send { connection, frame } if connection != ADMIN => {
                    let [Chunk::Bytes(bytes)] = &frame.chunks[..] else {
                        panic!("one piece")
                    };
                    self.answered(connection, bytes);
                }
                Effect::Close { reason, .. } => panic!("{reason}"),
                _ => {}
            }
        }
    }

    fn answered(&mut self, connection: ConnectionId, answer: &Bytes) {
        let mut decoder = Decoder::new(answer.slice(4..));
        let correlation_id = decoder.i32().expect("a header");
        _ = decoder.i8();
        let answer = ProduceResponse::decode(&mut decoder, VERSION).expect("an answer");
        let client = self.clients.get_mut(&connection).expect("a client");
        assert_eq!(Some(correlation_id), client.asked.pop_front(), "in order");
        assert!(
            client.muted_until <= self.now,
            "it is read again before its time"
        );
        assert!(answer.throttle_time_ms == 0 || LIMITED.contains(&connection.0));

        if answer.throttle_time_ms > 0 {
            client.muted_until = self.now.plus_ms(i64::from(answer.throttle_time_ms));
            self.mutes += 1;
        }
    }

    /// Advances the clock, ticking the host at each deadline on the way.
    fn wait(&mut self, ms: u64) {
        let until = self.now.plus_ms(i64::try_from(ms).expect("small"));
        while let Some(due) = self.host.deadline().filter(|due| *due <= until) {
            self.now = self.now.max(due);
            let effects = self.host.tick(self.now());
            self.carry_out(effects);
        }
        self.now = until;
    }

    /// Checks that unmuted clients have all their answers, and that muted clients are not read.
    fn check(&self) {
        let node = self.host.node().expect("it runs");
        for (id, client) in &self.clients {
            let is_muted = client.muted_until > self.now;
            assert_eq!(node.connections[id].wants_more(), !is_muted, "{id:?}");
            assert!(is_muted || client.asked.is_empty(), "{id:?} is delayed");
        }
    }
}

fn limiting(key: &str, value: f64) -> AlterClientQuotasRequest {
    let entity = EntityData {
        entity_type: "client-id".into(),
        entity_name: Some("limited".into()),
    };
    let limit = OpData {
        key: key.into(),
        value,
        remove: false,
    };
    let entry = EntryData {
        entity: vec![entity],
        ops: vec![limit],
    };
    AlterClientQuotasRequest {
        entries: vec![entry],
        validate_only: false,
    }
}

fn frame<R: ottla_protocol::Request>(
    version: i16,
    correlation_id: i32,
    client_id: &str,
    request: &R,
) -> Bytes {
    let mut encoder = Encoder::new();
    encode_request(
        &mut encoder,
        version,
        correlation_id,
        Some(client_id.into()),
        request,
    )
    .expect("it encodes");
    encoder.into_bytes().expect("no slices").slice(4..)
}

#[test]
fn who_has_used_too_much_waits_and_nobody_else() {
    for seed in 0..40 {
        let mut world = World::new(seed);
        world.limit("producer_byte_rate", LIMIT);
        let mut rng = Rng::from_seed(seed);
        for correlation_id in 0..300 {
            if rng.below(3) == 0 {
                world.wait(rng.below(3_000));
            }
            world.check();
            world.produce(
                rng.below(FREE.end),
                correlation_id,
                rng.below(REQUEST_BYTES_MAX),
            );
            world.check();
        }

        assert!(world.mutes > 10, "seed {seed}: {} mutes", world.mutes);
        world.wait(600_000);
        world.check();
        assert!(
            world.clients.values().all(|client| client.asked.is_empty()),
            "seed {seed}"
        );
    }
}

/// How long the client is told to wait, and whether the connection is read on.
fn told(
    world: &World,
    effects: &[Effect<SimDisk>],
    api: ApiKey,
    context: &RequestContext,
) -> (i32, bool) {
    let Some(Effect::Send { connection, frame }) = effects
        .iter()
        .find(|effect| matches!(effect, Effect::Send { .. }))
    else {
        panic!("no answer: {effects:?}")
    };
    let [Chunk::Bytes(bytes)] = frame.chunks.as_slice() else {
        panic!("an answer is one piece")
    };

    let mut decoder = Decoder::new(bytes.slice(4..));
    if context.envelope.is_some() {
        ResponseHeader::decode(&mut decoder, 1).expect("a header");
        let envelope = EnvelopeResponse::decode(&mut decoder, 0).expect("an envelope");
        decoder = Decoder::new(envelope.response_data.expect("its content"));
    }

    ResponseHeader::decode(&mut decoder, api.response_header_version(0)).expect("a header");
    let node = world.host.node().expect("it runs");
    (
        decoder.i32().expect("these answers begin with the time"),
        node.connections[connection].wants_more(),
    )
}

#[test]
fn a_controller_limits_clients_and_not_nodes() {
    let mut world = World::new(1);
    world.limit("request_percentage", 1.0);
    let client = RequestContext {
        client_id: Some("limited".into()),
        ..RequestContext::anonymous("PLAINTEXT", "/127.0.0.1")
    };
    let passed_on = RequestContext {
        envelope: Some(7),
        ..client.clone()
    };
    let asked = ListPartitionReassignmentsRequest::default();
    let sealed = seal(&asked, 0, &client).expect("a client's");
    let heartbeat = BrokerHeartbeatRequest::default();

    for (id, api, context, frame, expected) in [
        (
            10,
            ApiKey::ListPartitionReassignments,
            &client,
            frame(0, 7, "limited", &asked),
            (1_000, false),
        ),
        (
            11,
            ApiKey::ListPartitionReassignments,
            &passed_on,
            frame(0, 7, "broker", &sealed),
            (1_000, true),
        ),
        (
            12,
            ApiKey::BrokerHeartbeat,
            &client,
            frame(0, 7, "limited", &heartbeat),
            (0, true),
        ),
    ] {
        let id = ConnectionId(id);
        world.connect(id, "CONTROLLER");
        let took_us = 10_000_000;
        world.host.deliver(
            world.now(),
            Message::Quotas(QuotasEvent::Spent(id, took_us)),
        );
        let effects = world.host.received(world.now(), id, frame);
        assert_eq!(told(&world, &effects, api, context), expected, "{id:?}");
    }
}

#[test]
fn a_client_waits_as_long_as_the_controller_says() {
    let mut world = World::new(1);
    let id = ConnectionId(10);
    world.connect(id, "PLAINTEXT");
    let waiting = world.host.received(
        world.now(),
        id,
        frame(0, 7, "any", &limiting("request_percentage", 1.0)),
    );
    assert!(
        !waiting
            .iter()
            .any(|effect| matches!(effect, Effect::Send { .. })),
        "it is not durable yet"
    );

    let answer = AlterClientQuotasResponse {
        throttle_time_ms: 500,
        ..AlterClientQuotasResponse::default()
    };
    let response = ControllerResponse::AlterClientQuotas(answer);
    let event = ConnectionEvent::Controller {
        request: 0,
        response: Box::new(response),
    };
    let effects = world
        .host
        .deliver(world.now(), Message::Connection(id, event));
    let context = RequestContext::anonymous("PLAINTEXT", "/h");
    assert_eq!(
        told(&world, &effects, ApiKey::AlterClientQuotas, &context),
        (500, false)
    );
}
