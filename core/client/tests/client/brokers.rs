//! Brokers whose answers a test writes down.

use std::collections::BTreeSet;

use bytes::Bytes;
use ottla_base::time::{Instant, Now};
use ottla_protocol::messages::api_versions_response::ApiVersion;
use ottla_protocol::messages::metadata_response::{
    MetadataResponseBroker, MetadataResponsePartition, MetadataResponseTopic,
};
use ottla_protocol::messages::{
    ApiVersionsResponse, InitProducerIdResponse, MetadataRequest, MetadataResponse,
};
use ottla_protocol::{
    ApiKey, Decoder, Encoder, ErrorCode, Message as _, Response, Uuid, decode_request_header,
    encode_response,
};
use ottla_record::Compressors;

use ottla_client::{Consumer, LinkEffect, LinkEvent, LinkId, Producer, SessionConfig, Target};

/// A request that a test answers.
pub struct Asked {
    pub link: LinkId,
    pub api: ApiKey,
    pub version: i16,
    correlation_id: i32,
    pub body: Decoder,
}

impl Asked {
    /// The frame of an answer.
    pub fn with<R: Response>(&self, answer: &R) -> Bytes {
        let mut encoder = Encoder::new();
        encode_response(&mut encoder, self.version, self.correlation_id, answer).unwrap();
        encoder.into_bytes().unwrap().slice(4..)
    }
}

/// Two brokers, 1 at port 9091 and 2 at port 9092, and a topic `t` with as many partitions as have
/// leaders. Without any it does not exist.
pub struct Brokers {
    pub now_ms: u64,
    /// Leaders of the partitions with their epochs.
    pub leaders: Vec<(i32, i32)>,
    pub topic_id: Uuid,
    /// Ports that refuse connections.
    pub refused: BTreeSet<u16>,
    /// The answer to InitProducerId.
    pub producer_id: InitProducerIdResponse,
    /// As real brokers do: nothing is answered on a link behind a request without an answer.
    pub answers_in_order: bool,
    /// The topics of each Metadata request, and whether they may be created.
    pub metadata_requests: Vec<(Vec<String>, bool)>,
    silent_links: BTreeSet<LinkId>,
}

impl Brokers {
    pub fn new(leaders: &[(i32, i32)]) -> Self {
        Self {
            now_ms: 1_000,
            leaders: leaders.to_vec(),
            topic_id: Uuid::ZERO,
            refused: BTreeSet::new(),
            producer_id: InitProducerIdResponse {
                producer_id: 7,
                ..Default::default()
            },
            answers_in_order: false,
            metadata_requests: Vec::new(),
            silent_links: BTreeSet::new(),
        }
    }

    pub fn session() -> SessionConfig {
        let bootstrap = vec![Target {
            host: "b".into(),
            port: 9091,
        }];
        SessionConfig {
            bootstrap,
            metadata_max_age_ms: 1_000,
            ..SessionConfig::default()
        }
    }

    pub fn now(&self) -> Now {
        Now {
            monotonic: Instant(self.now_ms * 1_000),
            wall: 1_700_000_000_000,
        }
    }

    fn metadata(&self) -> MetadataResponse {
        let broker = |node_id: i32, port| MetadataResponseBroker {
            node_id,
            host: "b".into(),
            port,
            ..MetadataResponseBroker::default()
        };
        let partition =
            |(at, (leader_id, leader_epoch)): (usize, &(i32, i32))| MetadataResponsePartition {
                partition_index: i32::try_from(at).unwrap(),
                leader_id: *leader_id,
                leader_epoch: *leader_epoch,
                ..MetadataResponsePartition::default()
            };
        let topic = MetadataResponseTopic {
            name: Some("t".into()),
            topic_id: self.topic_id,
            error_code: if self.leaders.is_empty() {
                ErrorCode::UnknownTopicOrPartition.code()
            } else {
                0
            },
            partitions: self.leaders.iter().enumerate().map(partition).collect(),
            ..MetadataResponseTopic::default()
        };

        MetadataResponse {
            brokers: vec![broker(1, 9091), broker(2, 9092)],
            topics: vec![topic],
            ..MetadataResponse::default()
        }
    }

    fn answer(&mut self, asked: &mut Asked) -> Option<Bytes> {
        match asked.api {
            ApiKey::ApiVersions => {
                let api_keys = (0..=100).filter_map(ApiKey::from_key).filter_map(|api| {
                    let versions = api.valid_versions()?;
                    let min_version = versions.first;
                    let max_version = versions.last;
                    Some(ApiVersion {
                        api_key: api.key(),
                        min_version,
                        max_version,
                    })
                });
                let api_keys = api_keys.collect();
                Some(asked.with(&ApiVersionsResponse {
                    api_keys,
                    ..ApiVersionsResponse::default()
                }))
            }
            ApiKey::Metadata => {
                let request = MetadataRequest::decode(&mut asked.body, asked.version).unwrap();
                let names = request
                    .topics
                    .into_iter()
                    .flatten()
                    .filter_map(|topic| Some(topic.name?.into()));
                self.metadata_requests
                    .push((names.collect(), request.allow_auto_topic_creation));
                Some(asked.with(&self.metadata()))
            }
            ApiKey::InitProducerId => {
                self.producer_id.producer_id += 1;
                Some(asked.with(&self.producer_id))
            }
            _ => None,
        }
    }

    /// Lets `ms` pass. `answer` may respond to the requests that the brokers do not handle.
    pub fn pass(
        &mut self,
        client: &mut impl Client,
        ms: u64,
        mut answer: impl FnMut(&mut Asked) -> Option<Bytes>,
    ) {
        let until = self.now_ms + ms;
        while self.now_ms < until {
            client.tick(self.now());
            loop {
                let effects = client.take_effects();
                if effects.is_empty() {
                    break;
                }
                for effect in effects {
                    let event = match effect {
                        LinkEffect::Open { link, target }
                            if self.refused.contains(&target.port) =>
                        {
                            Some(LinkEvent::Closed(link, "connection refused".into()))
                        }
                        LinkEffect::Open { link, .. } => Some(LinkEvent::Opened(link)),
                        LinkEffect::Send { link, frame } => {
                            let mut body = Decoder::new(frame.slice(4..));
                            let (api, header) = decode_request_header(&mut body).unwrap();
                            let version = header.request_api_version;
                            let correlation_id = header.correlation_id;
                            let mut asked = Asked {
                                link,
                                api,
                                version,
                                correlation_id,
                                body,
                            };
                            let frame = self.answer(&mut asked).or_else(|| answer(&mut asked));
                            if frame.is_none() && self.answers_in_order {
                                self.silent_links.insert(link);
                            }

                            if self.silent_links.contains(&link) {
                                None
                            } else {
                                frame.map(|frame| LinkEvent::Received(link, frame))
                            }
                        }
                        LinkEffect::Close { .. } => None,
                    };
                    if let Some(event) = event {
                        client.handle(self.now(), event);
                    }
                }
            }
            self.now_ms += 10;
        }
    }
}

/// The client under test.
pub trait Client {
    fn tick(&mut self, now: Now);
    fn handle(&mut self, now: Now, event: LinkEvent);
    fn take_effects(&mut self) -> Vec<LinkEffect>;
}

impl Client for Consumer {
    fn tick(&mut self, now: Now) {
        Self::tick(self, now, &Compressors::default());
    }

    fn handle(&mut self, now: Now, event: LinkEvent) {
        Self::handle(self, now, &Compressors::default(), event);
    }

    fn take_effects(&mut self) -> Vec<LinkEffect> {
        self.session().take_effects()
    }
}

impl Client for Producer {
    fn tick(&mut self, now: Now) {
        Self::tick(self, now, &Compressors::default());
    }

    fn handle(&mut self, now: Now, event: LinkEvent) {
        Self::handle(self, now, &Compressors::default(), event);
    }

    fn take_effects(&mut self) -> Vec<LinkEffect> {
        self.session().take_effects()
    }
}
