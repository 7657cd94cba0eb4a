//! Requests to the other replicas of the metadata log, and to the active controller.

use crate::trace::{TraceEvent, Traces};
use ottla_base::small_map::SmallMap;
use ottla_base::time::Instant;
use ottla_client::network::{
    self, Lane, LinkEffect, LinkEvent, LinkId, Network, Reach, Reply, Target,
};
use ottla_protocol::messages::{
    ControllerRegistrationRequest, ControllerRegistrationResponse, EnvelopeResponse,
};
use ottla_protocol::{ApiKey, Bytes, Decoder, ErrorCode, Message as _, ResponseHeader};

use super::apis::{Forward, ResponseDecoder};
use super::{ControllerRequest, ControllerResponse};
use crate::config::BrokerConfig;
use crate::coordinator::Token;
use crate::quorum::raft::rpc::{Request, Response, VERSIONS};
use crate::quorum::raft::{Failure, Peer, QuorumEvent};
use crate::request::{RequestContext, envelope};

/// The timeout of a probe of a broker, ms. A broker that does not refuse may only be slow.
const LOOK_TIMEOUT_MS: i64 = 1_000;
const CONNECT_TIMEOUT_MS: i64 = 5_000;

/// The links to other nodes, and the requests in flight on them.
#[derive(Clone, Debug)]
pub(crate) struct Peers {
    network: Network,
    asked: SmallMap<network::RequestId, InFlightRequest>,
    /// Refusals of requests that cannot be forwarded.
    unsent: Vec<(Token, ControllerResponse)>,
}

/// The purpose of a request that was sent to another node, with the context needed to handle its
/// response.
#[derive(Clone, Debug)]
enum InFlightRequest {
    /// A request of the quorum, with its correlation id.
    ByQuorum(u64, ApiKey),
    /// This controller's registration.
    Registration,
    /// A request to this node, perhaps in an envelope, and its refusal if no answer comes.
    Forwarded(
        Token,
        Option<EnvelopedApi>,
        ResponseDecoder,
        Box<ControllerResponse>,
    ),
    /// A client's request about the quorum.
    ForwardedToQuorum(Token, ApiKey, Box<Response>),
    /// A probe of the broker with this id.
    Look(i32),
}

/// The API and version of a client's request that was forwarded in an Envelope (KIP-590), kept to
/// decode its response.
#[derive(Clone, Copy, Debug)]
struct EnvelopedApi {
    api: ApiKey,
    version: i16,
}

/// The outcome of a request to another node.
#[derive(Clone, Debug)]
pub(crate) enum Answered {
    /// A response or a failure to pass to the quorum.
    Quorum(QuorumEvent),
    /// Whether this controller is registered.
    Registration(bool),
    /// The active controller's response to a forwarded request.
    Forwarded(Token, ControllerResponse),
    /// No controller is active, or the outcome is unknown.
    Refused(Token, ControllerResponse),
    /// The result of a probe of a broker.
    Look { broker: i32, look: Look },
}

/// The result of checking whether a broker is alive by sending it an ApiVersions request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Look {
    Answered,
    /// The broker's host refused the connection: no process listens there.
    Refused,
    /// The broker accepted the connection, but sent no response within a second.
    Silent,
    /// There was no connection, or it broke.
    Unclear,
}

/// One request on its way to the active controller.
struct ForwardedRequest<'a> {
    peers: &'a mut Peers,
    now: Instant,
    target: Target,
    token: Token,
    /// The client's version and identity; `None` for a request of this node.
    client: Option<(i16, RequestContext)>,
    timeout_ms: i64,
    refusal: &'a ControllerResponse,
}

impl Forward for ForwardedRequest<'_> {
    fn send<R>(self, request: R, mut versions: (i16, i16), read: ResponseDecoder)
    where
        R: ottla_protocol::Request + Send + Sync + 'static,
    {
        let Self {
            peers,
            now,
            target,
            token,
            client,
            timeout_ms,
            refusal,
        } = self;
        let mut sealed = None;
        if let Some((version, context)) = client {
            // Controllers lack the versions that Kafka 4 has removed; the next one means the same.
            let version = version.max(versions.0);
            versions = (version, version);
            sealed = envelope::seal(&request, version, &context);
        }

        let wrapped = sealed.is_some().then_some(EnvelopedApi {
            api: R::API_KEY,
            version: versions.0,
        });

        // A separate link, because fetches block theirs while they wait for records.
        let link = (&target, Lane::Coordination);
        let id = match sealed {
            Some(envelope) => peers
                .network
                .send_on(now, link, (0, 0), envelope, timeout_ms, true),
            None => peers
                .network
                .send_on(now, link, versions, request, timeout_ms, true),
        };
        peers.asked.insert(
            id,
            InFlightRequest::Forwarded(token, wrapped, read, Box::new(refusal.clone())),
        );
    }
}

impl Peers {
    /// Creates the network client through which node `node_id` sends requests to its quorum peers.
    pub(crate) fn new(node_id: i32) -> Self {
        Self {
            network: Network::new(format!("raft-client-{node_id}")),
            asked: SmallMap::new(),
            unsent: Vec::new(),
        }
    }

    /// Forwards a request to the active controller. If a client sent it, `client` holds its API
    /// version and context, and it is wrapped in an Envelope (KIP-590). The version is kept, since
    /// fields may mean something else in another version.
    pub(crate) fn forward(
        &mut self,
        now: Instant,
        to: &Peer,
        token: Token,
        request: ControllerRequest,
        client: Option<(i16, RequestContext)>,
        timeout_ms: i64,
    ) {
        let target = Target {
            host: to.host.clone(),
            port: to.port,
        };
        let refusal = request.refusal(ErrorCode::NotController);
        if !request.forward(ForwardedRequest {
            peers: self,
            now,
            target,
            token,
            client,
            timeout_ms,
            refusal: &refusal,
        }) {
            self.refuse(token, refusal);
        }
    }

    /// Sends a Raft request from this node's metadata replica to another. [`Peers::take_answers`]
    /// returns its response or its failure.
    pub(crate) fn send(
        &mut self,
        now: Instant,
        to: &Peer,
        correlation: u64,
        request: Request,
        timeout_ms: i64,
    ) {
        let api = request.api_key();
        let id = self.send_to_quorum(now, to, Lane::Data, request, timeout_ms);
        self.asked
            .insert(id, InFlightRequest::ByQuorum(correlation, api));
    }

    /// Forwards a client's KRaft quorum request, such as AddRaftVoter, to the active controller. It
    /// avoids the connection that Raft's fetches use. A voter change is answered only once
    /// committed, so there it could block the very fetch that would commit it.
    pub(crate) fn forward_to_quorum(
        &mut self,
        now: Instant,
        to: &Peer,
        token: Token,
        request: Request,
        timeout_ms: i64,
    ) {
        let api = request.api_key();
        let Some(refusal) = request.refusal() else {
            return;
        };
        let id = self.send_to_quorum(now, to, Lane::Coordination, request, timeout_ms);
        self.asked.insert(
            id,
            InFlightRequest::ForwardedToQuorum(token, api, Box::new(refusal)),
        );
    }

    /// Sends a Raft request to the peer `to`, and returns the id that its reply will carry. Each
    /// kind of traffic has its own connection to a peer, and `lane` selects which to use.
    fn send_to_quorum(
        &mut self,
        now: Instant,
        to: &Peer,
        lane: Lane,
        request: Request,
        timeout_ms: i64,
    ) -> network::RequestId {
        let api = request.api_key();
        let versions = VERSIONS
            .into_iter()
            .find(|(key, ..)| *key == api)
            .unwrap_or((api, 0, 0));
        let target = Target {
            host: to.host.clone(),
            port: to.port,
        };
        let encode = move |version| request.encode(version);
        self.network
            .send_encoded(now, (&target, lane), versions, encode, timeout_ms)
    }

    /// Sends this controller's registration to the active one (KIP-919).
    pub(crate) fn register(
        &mut self,
        now: Instant,
        to: &Peer,
        request: ControllerRegistrationRequest,
        timeout_ms: i64,
    ) {
        let target = Target {
            host: to.host.clone(),
            port: to.port,
        };
        let id = self.network.send(now, &target, (0, 0), request, timeout_ms);
        self.asked.insert(id, InFlightRequest::Registration);
    }

    /// Sends a broker an ApiVersions request to find out whether it is still running.
    pub(crate) fn look(&mut self, now: Instant, broker: i32, target: &Target) {
        let link = (target, Lane::Data);
        let id = self.network.send_on(
            now,
            link,
            (0, 4),
            network::introduction(),
            LOOK_TIMEOUT_MS,
            true,
        );
        self.asked.insert(id, InFlightRequest::Look(broker));
    }

    /// Opens a connection to a voter. [`Peers::is_connected`] tells the outcome.
    pub(crate) fn connect(&mut self, now: Instant, to: &Peer) {
        let target = Target {
            host: to.host.clone(),
            port: to.port,
        };
        self.network.send(
            now,
            &target,
            (0, 4),
            network::introduction(),
            CONNECT_TIMEOUT_MS,
        );
    }

    /// Tells whether a voter has responded on a connection that is still open.
    pub(crate) fn is_connected(&self, to: &Peer) -> bool {
        let target = Target {
            host: to.host.clone(),
            port: to.port,
        };
        self.network.is_ready(&target, Lane::Data) == Some(true)
    }

    /// Queues an error response for a request that cannot be forwarded to any controller.
    /// [`Peers::take_answers`] returns it later.
    pub(crate) fn refuse(&mut self, token: Token, refusal: ControllerResponse) {
        self.unsent.push((token, refusal));
    }

    /// Fails the forwarded requests that still await a response, since the controller that they
    /// were sent to is no longer the active one.
    pub(crate) fn refuse_forwarded(&mut self) {
        let is_forwarded = |asked: &InFlightRequest| {
            matches!(
                asked,
                InFlightRequest::Forwarded(..) | InFlightRequest::ForwardedToQuorum(..)
            )
        };

        for (_, asked) in self.asked.take_if(|_, asked| is_forwarded(asked)) {
            match asked {
                InFlightRequest::Forwarded(token, .., refusal) => {
                    self.unsent.push((token, *refusal));
                }
                InFlightRequest::ForwardedToQuorum(token, _, refusal) => {
                    self.unsent
                        .push((token, ControllerResponse::Quorum(*refusal)));
                }
                InFlightRequest::ByQuorum(..)
                | InFlightRequest::Registration
                | InFlightRequest::Look(_) => {}
            }
        }
    }

    /// Tells whether [`Peers::take_answers`] has error responses waiting, for requests that could
    /// not be forwarded to another node.
    pub(crate) fn has_refused(&self) -> bool {
        !self.unsent.is_empty()
    }

    /// Passes an I/O event of a connection to another node to the network client.
    pub(crate) fn handle(&mut self, event: LinkEvent) {
        self.network.handle(event);
    }

    /// Records that a link's connection was refused: no process listens at its address.
    pub(crate) fn refused(&mut self, link: LinkId) {
        self.network.refused(link);
    }

    /// Fails the requests that have timed out.
    pub(crate) fn tick(&mut self, now: Instant) {
        self.network.tick(now);
    }

    /// Returns when [`Peers::tick`] is next due.
    pub(crate) fn deadline(&self) -> Option<Instant> {
        self.network.deadline()
    }

    /// Takes the pending I/O on the connections to other nodes, for the server to carry out.
    pub(crate) fn take_effects(&mut self) -> Vec<LinkEffect> {
        self.network.take_effects()
    }

    /// Takes the outcomes of the requests that have completed, failed or been refused.
    pub(crate) fn take_answers(&mut self) -> Vec<Answered> {
        let replies = self.network.take_replies();
        let answer = |reply: Reply| {
            Some(match self.asked.remove(&reply.id)? {
                InFlightRequest::ByQuorum(correlation, api) => {
                    let outcome = decode_response(api, reply.version, reply.body);
                    Answered::Quorum(QuorumEvent::Response {
                        correlation,
                        outcome,
                    })
                }
                InFlightRequest::Look(broker) => {
                    let look = match (reply.body, reply.reach) {
                        (Err(network::Failure::Disconnected(_)), Reach::Refused) => Look::Refused,
                        (Err(network::Failure::TimedOut), Reach::Accepted) => Look::Silent,
                        (
                            Err(network::Failure::Disconnected(_) | network::Failure::TimedOut),
                            _,
                        ) => Look::Unclear,
                        _ => Look::Answered,
                    };
                    Answered::Look { broker, look }
                }
                InFlightRequest::Forwarded(token, wrapped, read, refusal) => {
                    let opened = match wrapped {
                        Some(wrapped) => wrapped.open(&reply),
                        None => Some(reply),
                    };
                    match opened.as_ref().and_then(read) {
                        Some(response) => Answered::Forwarded(token, response),
                        None => Answered::Refused(token, *refusal),
                    }
                }
                InFlightRequest::ForwardedToQuorum(token, api, refusal) => {
                    let response =
                        decode_response(api, reply.version, reply.body).unwrap_or(*refusal);
                    Answered::Forwarded(token, ControllerResponse::Quorum(response))
                }
                InFlightRequest::Registration => {
                    let answer = reply.decode::<ControllerRegistrationResponse>();
                    Answered::Registration(answer.is_ok_and(|answer| answer.error_code == 0))
                }
            })
        };

        let unsent = std::mem::take(&mut self.unsent).into_iter();
        let unsent = unsent.map(|(token, refusal)| Answered::Refused(token, refusal));
        replies
            .into_iter()
            .filter_map(answer)
            .chain(unsent)
            .collect()
    }
}

impl EnvelopedApi {
    /// Unwraps the response in an envelope; `None` if the envelope failed or cannot be decoded.
    fn open(self, reply: &Reply) -> Option<Reply> {
        let answer: EnvelopeResponse = reply.decode().ok()?;
        if answer.error_code != 0 {
            return None;
        }

        let mut inner = Decoder::new(answer.response_data?);
        ResponseHeader::decode(&mut inner, self.api.response_header_version(self.version)).ok()?;
        Some(Reply {
            id: reply.id,
            version: self.version,
            body: Ok(inner.rest()),
            reach: reply.reach,
        })
    }
}

/// Reports a fault if `event` is a controller's response with `INCONSISTENT_CLUSTER_ID`. Otherwise
/// this node would keep waiting to join the quorum, with no hint why.
pub(super) fn report_cluster_id_mismatch(
    traces: &mut Traces,
    config: &BrokerConfig,
    event: &QuorumEvent,
) {
    let error_code = match event {
        QuorumEvent::Response {
            outcome: Ok(Response::Fetch(answer)),
            ..
        } => answer.error_code,
        QuorumEvent::Response {
            outcome: Ok(Response::Vote(answer)),
            ..
        } => answer.error_code,
        _ => return,
    };

    if error_code == ErrorCode::InconsistentClusterId.code() {
        let reason = format!(
            "{}/meta.properties: a controller has another cluster.id, or ottla recover has given this \
             node up. All nodes of a cluster are formatted with one --cluster-id (INCONSISTENT_CLUSTER_ID)",
            config.metadata_log_dir
        );
        traces.fault(TraceEvent::NodeRefused { reason });
    }
}

/// Decodes another replica's response. One that cannot be decoded counts as a disconnection.
pub(crate) fn decode_response(
    api: ApiKey,
    version: i16,
    body: Result<Bytes, network::Failure>,
) -> Result<Response, Failure> {
    let body = body.map_err(|failure| match failure {
        network::Failure::UnsupportedVersion { .. } => Failure::UnsupportedVersion,
        network::Failure::TimedOut => Failure::TimedOut,
        _ => Failure::Disconnected,
    })?;
    let decoded = Response::decode(api, version, body).and_then(Result::ok);
    decoded.ok_or(Failure::Disconnected)
}

#[cfg(test)]
mod tests {
    use ottla_base::ids::ConnectionId;
    use ottla_protocol::messages::{BrokerHeartbeatRequest, FetchRequest, RemoveRaftVoterRequest};

    use super::*;

    fn token() -> Token {
        Token {
            connection: ConnectionId::BROKER,
            request: 7,
        }
    }

    fn leader() -> Peer {
        Peer {
            id: 2,
            host: "h".into(),
            port: 1,
        }
    }

    #[test]
    fn a_change_of_voters_and_the_fetch_that_commits_it_do_not_wait_for_each_other() {
        let mut peers = Peers::new(1);
        peers.send(
            Instant(0),
            &leader(),
            1,
            Request::Fetch(FetchRequest::default()),
            2_000,
        );

        let change = Request::RemoveRaftVoter(RemoveRaftVoterRequest::default());
        peers.forward_to_quorum(Instant(0), &leader(), token(), change, 30_000);
        let opened = peers.take_effects().into_iter();
        assert_eq!(
            opened
                .filter(|effect| matches!(effect, LinkEffect::Open { .. }))
                .count(),
            2
        );
    }

    #[test]
    fn only_a_system_that_refuses_says_that_a_broker_is_gone() {
        let look = |events: &dyn Fn(LinkId) -> Vec<LinkEvent>, is_refused| {
            let mut peers = Peers::new(1);
            peers.look(
                Instant(0),
                7,
                &Target {
                    host: "h".into(),
                    port: 1,
                },
            );

            let [LinkEffect::Open { link, .. }] = peers.take_effects()[..] else {
                panic!("a connection")
            };
            if is_refused {
                peers.refused(link);
            }

            events(link)
                .into_iter()
                .for_each(|event| peers.handle(event));
            peers.tick(Instant(0).plus_ms(LOOK_TIMEOUT_MS));
            match &peers.take_answers()[..] {
                [Answered::Look { broker: 7, look }] => *look,
                other => panic!("{other:?}"),
            }
        };

        let closed = |link| LinkEvent::Closed(link, "no such host".to_owned());
        assert_eq!(look(&|link| vec![closed(link)], true), Look::Refused);
        assert_eq!(look(&|link| vec![closed(link)], false), Look::Unclear);
        assert_eq!(
            look(&|link| vec![LinkEvent::Opened(link), closed(link)], false),
            Look::Unclear
        );
        assert_eq!(
            look(&|link| vec![LinkEvent::Opened(link)], false),
            Look::Silent
        );
        assert_eq!(
            look(&|_| Vec::new(), false),
            Look::Unclear,
            "it may not have been reached at all"
        );
    }

    #[test]
    fn what_was_passed_on_to_a_controller_that_is_no_more_the_active_one_is_refused() {
        let mut peers = Peers::new(1);
        let token = token();
        let to = leader();
        let request = ControllerRequest::BrokerHeartbeat(BrokerHeartbeatRequest::default());
        peers.forward(Instant(0), &to, token, request, None, 30_000);
        assert!(peers.take_answers().is_empty());

        peers.refuse_forwarded();
        let answers = peers.take_answers();
        let [Answered::Refused(refused, ControllerResponse::BrokerHeartbeat(response))] =
            &answers[..]
        else {
            panic!("{answers:?}")
        };

        assert_eq!(
            (*refused, response.error_code),
            (token, ErrorCode::NotController.code())
        );
        peers.refuse_forwarded();
        assert!(!peers.has_refused(), "once");
    }
}
