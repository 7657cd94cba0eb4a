//! [`Links`]: a server's connections to the others of its ensemble.

use bytes::Bytes;
use ottla_base::small_map::SmallMap;
use ottla_base::time::Instant;
use ottla_client::network::{Lane, LinkEffect, LinkEvent, Network, Reply, RequestId, Target};
use ottla_protocol::ApiKey;
use ottla_protocol::messages::{EnvelopeRequest, EnvelopeResponse};

use super::decisions::Outcome;
use super::wire::{self, Batch};
use crate::controller::peers;
use crate::quorum::raft::rpc::{Request, VERSIONS};
use crate::quorum::raft::{Failure, Peer, QuorumEvent};

/// A ZooKeeper server's connections to the other servers of its ensemble. Messages travel in
/// Envelope requests (KIP-590) to the peers' controller listeners. Only Ottla accepts them, not
/// Apache Kafka's controllers.
#[derive(Clone, Debug)]
pub(crate) struct Links {
    network: Network,
    sent: SmallMap<RequestId, InFlightRequest>,
}

/// A request to another server that awaits its reply: a Raft request or a batch of forwarded
/// requests, with its correlation number.
#[derive(Clone, Copy, Debug)]
enum InFlightRequest {
    /// A Raft request, with the quorum's correlation number.
    ByQuorum(u64, ApiKey),
    /// A batch of forwarded requests, with its number.
    Batch(u64),
}

/// A response from another ZooKeeper server, either to a Raft request or to a batch of requests
/// forwarded to the leader.
#[derive(Clone, Debug)]
pub(crate) enum Answered {
    Quorum(QuorumEvent),
    /// A batch's number and outcomes; `None` if the peer is unreachable or does not lead.
    Batch(u64, Option<Vec<Outcome>>),
}

impl Links {
    /// Creates the ZooKeeper server's network client for requests to other nodes, with no
    /// connections yet.
    pub(crate) fn new(node_id: i32) -> Self {
        Self {
            network: Network::new(format!("zookeeper-{node_id}")),
            sent: SmallMap::new(),
        }
    }

    /// Sends a Raft request to another replica.
    pub(crate) fn ask(
        &mut self,
        now: Instant,
        to: &Peer,
        correlation: u64,
        request: &Request,
        timeout_ms: i64,
    ) {
        let api = request.api_key();
        let lane = Lane::Data;
        let version = latest_version(api);
        let target = Target {
            host: to.host.clone(),
            port: to.port,
        };
        let id = match (request, request.encode(version)) {
            // The peer's connection layer answers ApiVersions, not its quorum.
            (Request::ApiVersions(request), _) => self.network.send_on(
                now,
                (&target, lane),
                (0, version),
                request.clone(),
                timeout_ms,
                true,
            ),
            (_, Ok(body)) => self.send(
                now,
                (&target, lane),
                wire::of_quorum(api, version, &body),
                timeout_ms,
            ),
            (_, Err(_)) => return,
        };
        self.sent
            .insert(id, InFlightRequest::ByQuorum(correlation, api));
    }

    /// Forwards a batch of client requests to the ZooKeeper leader `to`. `lane` selects one of the
    /// connections to that leader, and `number` identifies the batch when the response arrives.
    pub(crate) fn pass_on(
        &mut self,
        now: Instant,
        to: &Peer,
        lane: Lane,
        number: u64,
        batch: &Batch,
        timeout_ms: i64,
    ) {
        let target = Target {
            host: to.host.clone(),
            port: to.port,
        };
        let id = self.send(now, (&target, lane), batch.encode(), timeout_ms);
        self.sent.insert(id, InFlightRequest::Batch(number));
    }

    /// Sends an encoded message to another server of the ZooKeeper ensemble, wrapped in a Kafka
    /// Envelope request.
    fn send(
        &mut self,
        now: Instant,
        link: (&Target, Lane),
        data: Bytes,
        timeout_ms: i64,
    ) -> RequestId {
        let envelope = EnvelopeRequest {
            request_data: data,
            ..EnvelopeRequest::default()
        };
        self.network
            .send_on(now, link, (0, 0), envelope, timeout_ms, true)
    }

    /// Handles a network event on one of this ZooKeeper server's connections to its peers.
    pub(crate) fn handle(&mut self, event: LinkEvent) {
        self.network.handle(event);
    }

    /// Runs the due timers, such as request timeouts, of the connections to other nodes.
    pub(crate) fn tick(&mut self, now: Instant) {
        self.network.tick(now);
    }

    /// Returns when the next timer of the connections to other nodes is due, if any.
    pub(crate) fn deadline(&self) -> Option<Instant> {
        self.network.deadline()
    }

    /// Takes the pending opens, sends and closes on these connections, which the caller must
    /// perform.
    pub(crate) fn take_effects(&mut self) -> Vec<LinkEffect> {
        self.network.take_effects()
    }

    /// Takes and decodes the responses that have arrived from other servers.
    pub(crate) fn take_answers(&mut self) -> Vec<Answered> {
        let replies = self.network.take_replies().into_iter();
        replies
            .filter_map(|reply| Some(decode_reply(self.sent.remove(&reply.id)?, reply)))
            .collect()
    }
}

/// Decodes the reply to a Raft request or to a batch of forwarded requests.
fn decode_reply(sent: InFlightRequest, reply: Reply) -> Answered {
    let open = |reply: &Reply| {
        let answer: EnvelopeResponse = reply.decode().ok()?;
        if answer.error_code == 0 {
            answer.response_data
        } else {
            None
        }
    };

    match sent {
        InFlightRequest::Batch(number) => {
            let outcomes = open(&reply).and_then(|data| wire::decode_outcomes(&data).ok());
            Answered::Batch(number, outcomes)
        }
        InFlightRequest::ByQuorum(correlation, api) => {
            let outcome = match (api, &reply.body) {
                (ApiKey::ApiVersions, _) | (_, Err(_)) => {
                    peers::decode_response(api, reply.version, reply.body)
                }
                _ => open(&reply)
                    .ok_or(Failure::Disconnected)
                    .and_then(|data| peers::decode_response(api, latest_version(api), Ok(data))),
            };
            Answered::Quorum(QuorumEvent::Response {
                correlation,
                outcome,
            })
        }
    }
}

/// Returns an API's newest version. Nothing is negotiated, since all peers run the same Ottla.
fn latest_version(api: ApiKey) -> i16 {
    VERSIONS
        .into_iter()
        .find(|(key, ..)| *key == api)
        .map_or(0, |(.., newest)| newest)
}
