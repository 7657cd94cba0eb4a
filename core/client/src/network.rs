//! Links to nodes: API versions first, then requests and their responses in order. Both clients and
//! nodes connect through a [`Network`].

use std::collections::VecDeque;

use bytes::Bytes;
use ottla_base::small_map::SmallMap;
use ottla_base::time::Instant;
use ottla_protocol::messages::{ApiVersionsRequest, ApiVersionsResponse};
use ottla_protocol::{
    ApiKey, Decoder, EncodeError, Encoder, ErrorCode, Message as _, Request, RequestHeader,
    Response, ResponseHeader, Str, encode_request,
};

/// The most requests in flight on one link by default. Further requests wait.
pub const IN_FLIGHT_MAX: usize = 5;
/// How long a link may take to open, in ms (`socket.connection.setup.timeout.ms`).
const SETUP_TIMEOUT_MS: i64 = 10_000;
/// How long a node counts as unresponsive after a timeout, in ms, unless it responds earlier.
const UNRESPONSIVE_MS: i64 = 60_000;
/// The room that the encoding of a request starts with, which most need not outgrow.
const USUAL_REQUEST_BYTES: usize = 256;
/// The version at which API versions are first asked for (KIP-511); a broker that does not know it
/// says which it does.
const API_VERSIONS_VERSION: i16 = 4;
/// Builds the ApiVersions request that is sent first on every connection, with this client's
/// software name and version (KIP-511).
pub fn introduction() -> ApiVersionsRequest {
    ApiVersionsRequest {
        client_software_name: "ottla".into(),
        client_software_version: env!("CARGO_PKG_VERSION").into(),
        ..Default::default()
    }
}

/// The id of a connection to a broker, whose socket the I/O layer holds for this client.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct LinkId(pub u64);

/// The id that matches a request sent through a `Network` with its reply.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct RequestId(pub u64);

/// Where a broker listens.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Target {
    /// Name or address.
    pub host: Str,
    pub port: u16,
}

impl Target {
    /// Reads `host:port`, or `[address]:port`.
    pub fn parse(address: &str) -> Option<Self> {
        let (host, port) = address.rsplit_once(':')?;
        let host = host.trim_start_matches('[').trim_end_matches(']');
        if host.is_empty() {
            return None;
        }
        Some(Self {
            host: host.into(),
            port: port.parse().ok()?,
        })
    }

    /// Parses `bootstrap.servers`. The error is a message for the user.
    pub fn parse_list(list: &str) -> Result<Vec<Self>, String> {
        let addresses = list
            .split(',')
            .map(str::trim)
            .filter(|address| !address.is_empty());
        let targets = addresses.map(|address| {
            let address = address.rsplit_once("://").map_or(address, |(_, rest)| rest);
            Self::parse(address)
                .ok_or_else(|| format!("Invalid url in bootstrap.servers: {address}"))
        });
        let targets = targets.collect::<Result<Vec<_>, _>>()?;
        if targets.is_empty() {
            return Err("No resolvable bootstrap urls given in bootstrap.servers".to_owned());
        }
        Ok(targets)
    }
}

/// The kind of traffic for which a separate connection to a broker is kept, so that a group's
/// request does not queue behind a fetch that waits for records.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Lane {
    /// The lane of most requests.
    Data,
    /// A group member's requests to its coordinator.
    Coordination,
    /// Requests that a departing leader forwards to its successor.
    PassedOn,
    /// Requests to a transaction coordinator.
    Transactions,
    /// A coordinator's markers, which requests on [`Lane::Transactions`] may be waiting for.
    Markers,
    /// Requests to a share coordinator.
    ShareState,
    /// The question whether a broker that does not respond is still in the cluster.
    Probes,
    /// A fetch that waits long for the first records after a quiet time.
    IdleFetch,
}

/// A socket operation that a client's state machine asks its I/O layer to carry out: open, send or
/// close.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LinkEffect {
    /// Open a connection; [`LinkEvent::Opened`] or [`LinkEvent::Closed`] follows.
    Open { link: LinkId, target: Target },
    /// Send a frame, length prefix included.
    Send { link: LinkId, frame: Bytes },
    /// Close the connection. No event follows.
    Close { link: LinkId },
}

/// An event on a connection to a broker, which the I/O layer reports to the client: opened, frame
/// received or closed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LinkEvent {
    /// The connection is established.
    Opened(LinkId),
    /// A whole frame came, without its length prefix.
    Received(LinkId, Bytes),
    /// The connection failed, could not be opened, or the broker closed it.
    Closed(LinkId, String),
}

/// The reason why a request got no usable response.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Failure {
    /// The link was closed, or could not be opened.
    Disconnected(String),
    /// `request.timeout.ms` passed.
    TimedOut,
    /// The broker speaks no version that this client can use.
    UnsupportedVersion { api: ApiKey },
    /// The response could not be decoded, or the request not encoded.
    Malformed(String),
}

impl std::fmt::Display for Failure {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Disconnected(reason) | Self::Malformed(reason) => f.write_str(reason),
            Self::TimedOut => f.write_str("the broker did not answer within request.timeout.ms"),
            Self::UnsupportedVersion { api } => {
                write!(
                    f,
                    "the broker supports no version of {} that this client can send",
                    api.name()
                )
            }
        }
    }
}

/// The result of an attempt to connect to a broker: not reached, refused or accepted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reach {
    /// No connection was made, for a reason such as an unresolved name, no route or no free socket.
    Nowhere,
    /// The remote host refused the connection: no process listens there.
    Refused,
    /// The connection was established.
    Accepted,
}

/// The outcome of a request: its response or a failure.
#[derive(Clone, Debug)]
pub struct Reply {
    /// The request that this reply belongs to.
    pub id: RequestId,
    /// The request's API version, or the highest allowed one if it was never sent.
    pub version: i16,
    /// The body of the response, undecoded.
    pub body: Result<Bytes, Failure>,
    /// How far the request's link got in connecting.
    pub reach: Reach,
}

/// All links of one client, without IO.
///
/// Send requests, pass socket events to [`Network::handle`], and call [`Network::tick`] at
/// [`Network::deadline`]. After each call, carry out [`Network::take_effects`] and read
/// [`Network::take_replies`]. Every request gets one [`Reply`], unless [`Network::close`] comes
/// first. Nothing is retried.
#[derive(Clone, Debug)]
pub struct Network {
    client_id: Str,
    links: SmallMap<LinkId, Link>,
    by_target: SmallMap<(Target, Lane, usize), LinkId>,
    /// The nodes that have not responded since a link to them timed out, with the timeout's time.
    unresponsive: SmallMap<Target, Instant>,
    next_link: u64,
    next_request: u64,
    in_flight_max: usize,
    /// The earliest deadline of the links. It is asked for far more often than it changes.
    deadline: Option<Instant>,
    effects: Vec<LinkEffect>,
    replies: Vec<Reply>,
}

/// A connection to a node, with its queued and in-flight requests.
#[derive(Clone, Debug)]
struct Link {
    target: Target,
    lane: Lane,
    /// Tells several links of one lane apart.
    number: usize,
    phase: Phase,
    reach: Reach,
    waiting: VecDeque<QueuedRequest>,
    in_flight: VecDeque<InFlightRequest>,
    next_correlation: i32,
    opened_by: Instant,
}

/// The stage of a connection: opening, awaiting ApiVersions, or ready with the peer's version range
/// for each API.
#[derive(Clone, Debug)]
enum Phase {
    Opening,
    Asking { version: i16 },
    Ready(SmallMap<i16, (i16, i16)>),
}

/// A request queued on a connection. It is not encoded until its API version has been negotiated.
#[derive(Clone, Debug)]
struct QueuedRequest {
    id: RequestId,
    api: ApiKey,
    key: i16,
    versions: (i16, i16),
    encode: Encode,
    asked_at: Instant,
    deadline: Instant,
    expects_response: bool,
}

/// A closure that encodes a request's frame, given the negotiated version, the correlation id and
/// the client id.
#[derive(Clone)]
struct Encode(std::sync::Arc<dyn Fn(i16, i32, &Str) -> Result<Bytes, String> + Send + Sync>);

impl std::fmt::Debug for Encode {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Encode")
    }
}

/// A request that has been sent and awaits its response.
#[derive(Clone, Debug)]
struct InFlightRequest {
    id: RequestId,
    api: ApiKey,
    version: i16,
    correlation_id: i32,
    asked_at: Instant,
    deadline: Instant,
}

impl Reply {
    /// Decodes the reply as a response of type `R`. Fails if the request failed or the response is
    /// malformed.
    pub fn decode<R: Response>(&self) -> Result<R, Failure> {
        let body = self.body.clone()?;
        R::decode(&mut Decoder::new(body), self.version)
            .map_err(|error| Failure::Malformed(error.to_string()))
    }
}

impl Network {
    /// Creates a network client with no connections yet. Its requests carry `client_id`.
    pub fn new(client_id: impl Into<Str>) -> Self {
        Self {
            client_id: client_id.into(),
            links: SmallMap::new(),
            by_target: SmallMap::new(),
            unresponsive: SmallMap::new(),
            next_link: 0,
            next_request: 0,
            in_flight_max: IN_FLIGHT_MAX,
            deadline: None,
            effects: Vec::new(),
            replies: Vec::new(),
        }
    }

    /// Sets the limit on in-flight requests per connection to `requests`, but never below the
    /// default, [`IN_FLIGHT_MAX`].
    pub(crate) fn allow_in_flight(&mut self, requests: usize) {
        self.in_flight_max = requests.max(IN_FLIGHT_MAX);
    }

    /// Sends a request to a broker, opening a connection if there is none. `versions` is the lowest
    /// and highest API version that the caller supports. The highest of them that the broker also
    /// supports is used.
    pub fn send<R: Request + Send + Sync + 'static>(
        &mut self,
        now: Instant,
        target: &Target,
        versions: (i16, i16),
        request: R,
        timeout_ms: i64,
    ) -> RequestId {
        self.send_on(
            now,
            (target, Lane::Data),
            versions,
            request,
            timeout_ms,
            true,
        )
    }

    /// Sends a request to `target`, on the connection kept for the kind of traffic that `lane`
    /// names. `encode` builds the request's body at the negotiated API version.
    pub fn send_encoded(
        &mut self,
        now: Instant,
        (target, lane): (&Target, Lane),
        (api, min, max): (ApiKey, i16, i16),
        encode: impl Fn(i16) -> Result<Bytes, EncodeError> + Send + Sync + 'static,
        timeout_ms: i64,
    ) -> RequestId {
        let encode = Encode(std::sync::Arc::new(
            move |version, correlation_id, client_id| {
                let header = RequestHeader {
                    request_api_key: api.key(),
                    request_api_version: version,
                    correlation_id,
                    client_id: Some(client_id.clone()),
                };
                let framed = || -> Result<Bytes, EncodeError> {
                    let mut encoder = Encoder::new();
                    let body = encode(version)?;
                    header.encode(&mut encoder, api.request_header_version(version))?;
                    let header = encoder.into_bytes()?;
                    let len = header.len() + body.len();
                    let mut frame = Vec::with_capacity(len + 4);
                    frame.extend_from_slice(&u32::try_from(len).unwrap_or(u32::MAX).to_be_bytes());
                    frame.extend_from_slice(&header);
                    frame.extend_from_slice(&body);
                    Ok(frame.into())
                };
                framed().map_err(|error| error.to_string())
            },
        ));

        let versions = (min, max);
        let deadline = now.plus_ms(timeout_ms);
        self.submit(now, target, lane, 0, |id| QueuedRequest {
            id,
            api,
            key: api.key(),
            versions,
            encode,
            asked_at: now,
            deadline,
            expects_response: true,
        })
    }

    /// Sends a request to `target`. `lane` picks one of several connections to that broker, so
    /// that, for example, a heartbeat does not wait behind a fetch. Without `expects_response`
    /// (Produce with acks=0), an empty reply signals that the request was sent.
    pub fn send_on<R: Request + Send + Sync + 'static>(
        &mut self,
        now: Instant,
        (target, lane): (&Target, Lane),
        versions: (i16, i16),
        request: R,
        timeout_ms: i64,
        expects_response: bool,
    ) -> RequestId {
        self.send_on_link(
            now,
            (target, lane, 0),
            versions,
            request,
            timeout_ms,
            expects_response,
        )
    }

    /// Sends a request as [`Network::send_on`] does, but on one of several parallel connections.
    /// `link` gives the target, the class of traffic and the connection's number.
    pub fn send_on_link<R: Request + Send + Sync + 'static>(
        &mut self,
        now: Instant,
        link: (&Target, Lane, usize),
        versions: (i16, i16),
        request: R,
        timeout_ms: i64,
        expects_response: bool,
    ) -> RequestId {
        let encode = Encode(std::sync::Arc::new(
            move |version, correlation_id, client_id| {
                let mut encoder = Encoder::with_capacity(USUAL_REQUEST_BYTES);
                encode_request(
                    &mut encoder,
                    version,
                    correlation_id,
                    Some(client_id.clone()),
                    &request,
                )
                .and_then(|()| encoder.into_bytes())
                .map_err(|error| error.to_string())
            },
        ));

        let deadline = now.plus_ms(timeout_ms);
        let (target, lane, number) = link;
        self.submit(now, target, lane, number, |id| QueuedRequest {
            id,
            api: R::API_KEY,
            key: R::SPEC.key,
            versions,
            encode,
            asked_at: now,
            deadline,
            expects_response,
        })
    }

    /// Queues the request that `outgoing` builds for `target`, and returns its id. It uses
    /// connection `number` of the traffic class `lane`, and opens that connection if necessary.
    fn submit(
        &mut self,
        now: Instant,
        target: &Target,
        lane: Lane,
        number: usize,
        outgoing: impl FnOnce(RequestId) -> QueuedRequest,
    ) -> RequestId {
        let id = RequestId(self.next_request);
        self.next_request += 1;
        let link = self.link_to(now, target, lane, number);
        if let Some(entry) = self.links.get_mut(&link) {
            entry.waiting.push_back(outgoing(id));
        }
        self.send_waiting(link);
        self.update_deadline();
        id
    }

    /// Opens a connection to `target` ahead of any request, unless it is already open. A client
    /// keeps separate connections to a broker for different kinds of request, and `lane` selects
    /// one of them.
    pub fn connect(&mut self, now: Instant, target: &Target, lane: Lane) {
        self.link_to(now, target, lane, 0);
        self.update_deadline();
    }

    /// Tells whether the connection to `target` has negotiated its API versions, or returns `None`
    /// if there is no such connection. `lane` selects among the connections kept for different
    /// kinds of request.
    pub fn is_ready(&self, target: &Target, lane: Lane) -> Option<bool> {
        let link = self.by_target.get(&(target.clone(), lane, 0))?;
        Some(
            self.links
                .get(link)
                .is_some_and(|link| matches!(link.phase, Phase::Ready(_))),
        )
    }

    /// Returns a connection to `target`, opening it if necessary. `lane` is the kind of traffic,
    /// such as data or coordination, and kinds never share a connection. `number` selects one of
    /// several connections of that kind.
    fn link_to(&mut self, now: Instant, target: &Target, lane: Lane, number: usize) -> LinkId {
        if let Some(link) = self.by_target.get(&(target.clone(), lane, number)) {
            return *link;
        }

        let link = LinkId(self.next_link);
        self.next_link += 1;
        self.by_target.insert((target.clone(), lane, number), link);
        self.links.insert(
            link,
            Link {
                target: target.clone(),
                lane,
                number,
                phase: Phase::Opening,
                reach: Reach::Nowhere,
                waiting: VecDeque::new(),
                in_flight: VecDeque::new(),
                next_correlation: 0,
                opened_by: now.plus_ms(SETUP_TIMEOUT_MS),
            },
        );

        self.effects.push(LinkEffect::Open {
            link,
            target: target.clone(),
        });
        link
    }

    /// Handles the I/O layer's report that a connection has opened, received a frame or closed.
    pub fn handle(&mut self, event: LinkEvent) {
        match event {
            LinkEvent::Opened(link) => self.request_api_versions(link, API_VERSIONS_VERSION),
            LinkEvent::Received(link, frame) => self.handle_response(link, frame),
            LinkEvent::Closed(link, reason) => self.fail_link(link, &Failure::Disconnected(reason)),
        }
        self.update_deadline();
    }

    /// Notes that the remote host refused a link's connection. [`LinkEvent::Closed`] follows.
    pub fn refused(&mut self, link: LinkId) {
        if let Some(link) = self.links.get_mut(&link) {
            link.reach = Reach::Refused;
        }
    }

    fn request_api_versions(&mut self, id: LinkId, version: i16) {
        let client_id = self.client_id.clone();
        let Some(link) = self.links.get_mut(&id) else {
            return;
        };
        link.phase = Phase::Asking { version };
        link.reach = Reach::Accepted;

        let request = introduction();
        let correlation_id = link.next_correlation;
        link.next_correlation += 1;
        let mut encoder = Encoder::new();
        let encoded = encode_request(
            &mut encoder,
            version,
            correlation_id,
            Some(client_id),
            &request,
        );
        match encoded.and_then(|()| encoder.into_bytes()) {
            Ok(frame) => self.effects.push(LinkEffect::Send { link: id, frame }),
            Err(error) => self.fail_link(id, &Failure::Malformed(error.to_string())),
        }
    }

    /// Matches a response frame to the ApiVersions handshake or to the oldest request in flight.
    fn handle_response(&mut self, id: LinkId, frame: Bytes) {
        let Some(link) = self.links.get_mut(&id) else {
            return;
        };
        self.unresponsive.remove(&link.target);
        if let Phase::Asking { version } = link.phase {
            return self.handle_versions_response(id, version, frame);
        }

        let Some(in_flight) = link.in_flight.pop_front() else {
            return self.fail_link(
                id,
                &Failure::Malformed("a response that nobody asked for".into()),
            );
        };
        let InFlightRequest {
            id: request,
            api,
            version,
            correlation_id,
            ..
        } = in_flight;

        let mut input = Decoder::new(frame);
        let body = match ResponseHeader::decode(&mut input, api.response_header_version(version)) {
            Ok(header) if header.correlation_id == correlation_id => Ok(input.rest()),
            Ok(_) => Err(Failure::Malformed("a response to another request".into())),
            Err(error) => Err(Failure::Malformed(error.to_string())),
        };
        self.replies.push(Reply {
            id: request,
            version,
            body,
            reach: Reach::Accepted,
        });
        self.send_waiting(id);
    }

    /// Handles a new connection's ApiVersions response: stores the supported versions, and sends
    /// the waiting requests. Retries with version 0 if the broker has refused `version`.
    fn handle_versions_response(&mut self, id: LinkId, version: i16, frame: Bytes) {
        let read = |version: i16| {
            let mut input = Decoder::new(frame.clone());
            ResponseHeader::decode(
                &mut input,
                ApiKey::ApiVersions.response_header_version(version),
            )?;
            ApiVersionsResponse::decode(&mut input, version)
        };

        // A broker that does not know the version answers in version 0, whatever was asked.
        let unsupported = ErrorCode::UnsupportedVersion.code();
        let refused = read(0).is_ok_and(|answer| answer.error_code == unsupported);
        if refused && version > 0 {
            return self.request_api_versions(id, 0);
        }

        match read(version) {
            Ok(answer) => {
                let spoken = answer
                    .api_keys
                    .iter()
                    .map(|api| (api.api_key, (api.min_version, api.max_version)));
                if let Some(link) = self.links.get_mut(&id) {
                    link.phase = Phase::Ready(spoken.collect());
                }
                self.send_waiting(id);
            }
            Err(error) => self.fail_link(id, &Failure::Malformed(error.to_string())),
        }
    }

    /// Sends a ready link's waiting requests, up to the limit of requests in flight.
    fn send_waiting(&mut self, id: LinkId) {
        let client_id = self.client_id.clone();
        let Some(link) = self.links.get_mut(&id) else {
            return;
        };
        let Phase::Ready(spoken) = &link.phase else {
            return;
        };

        while link.in_flight.len() < self.in_flight_max {
            let Some(next) = link.waiting.pop_front() else {
                break;
            };
            let common = spoken.get(&next.key).and_then(|(min, max)| {
                let version = (*max).min(next.versions.1);
                (version >= (*min).max(next.versions.0)).then_some(version)
            });

            let Some(version) = common else {
                let body = Err(Failure::UnsupportedVersion { api: next.api });
                let version = next.versions.1;
                self.replies.push(Reply {
                    id: next.id,
                    version,
                    body,
                    reach: Reach::Accepted,
                });
                continue;
            };

            let correlation_id = link.next_correlation;
            link.next_correlation = link.next_correlation.wrapping_add(1) & i32::MAX;
            let body = match (next.encode.0)(version, correlation_id, &client_id) {
                Ok(frame) => {
                    self.effects.push(LinkEffect::Send { link: id, frame });
                    if next.expects_response {
                        link.in_flight.push_back(InFlightRequest {
                            id: next.id,
                            api: next.api,
                            version,
                            correlation_id,
                            asked_at: next.asked_at,
                            deadline: next.deadline,
                        });
                        continue;
                    }
                    Ok(Bytes::new())
                }
                Err(reason) => Err(Failure::Malformed(reason)),
            };

            self.replies.push(Reply {
                id: next.id,
                version,
                body,
                reach: Reach::Accepted,
            });
        }
    }

    /// Closes a link and fails all its requests.
    fn fail_link(&mut self, id: LinkId, failure: &Failure) {
        let Some(link) = self.links.remove(&id) else {
            return;
        };
        self.by_target
            .remove(&(link.target, link.lane, link.number));
        self.effects.push(LinkEffect::Close { link: id });

        let in_flight = link
            .in_flight
            .iter()
            .map(|request| (request.id, request.version));
        let waiting = link
            .waiting
            .iter()
            .map(|request| (request.id, request.versions.1));
        let failed = in_flight.chain(waiting);
        let reach = link.reach;
        let reply = |(id, version)| Reply {
            id,
            version,
            body: Err(failure.clone()),
            reach,
        };
        self.replies.extend(failed.map(reply));
        self.update_deadline();
    }

    /// Closes the connection to `target` that carries the kind of traffic `lane`, if there is one.
    /// Its requests fail with `reason`.
    pub fn disconnect(&mut self, target: &Target, lane: Lane, reason: &str) {
        if let Some(&link) = self.by_target.get(&(target.clone(), lane, 0)) {
            self.fail_link(link, &Failure::Disconnected(reason.to_owned()));
        }
    }

    /// Closes the links whose setup or requests have timed out, and fails their requests.
    pub fn tick(&mut self, now: Instant) {
        if self.unresponsive.is_empty() && self.deadline.is_none_or(|deadline| now < deadline) {
            return;
        }

        let late = |link: &Link| link.deadline().is_some_and(|deadline| deadline <= now);
        let lost: Vec<LinkId> = self
            .links
            .iter()
            .filter(|(_, link)| late(link))
            .map(|(id, _)| *id)
            .collect();
        self.unresponsive
            .retain(|_, since| now < since.plus_ms(UNRESPONSIVE_MS));

        for id in lost {
            if let Some(link) = self.links.get(&id) {
                self.unresponsive.insert(link.target.clone(), now);
            }
            self.fail_link(id, &Failure::TimedOut);
        }
    }

    /// Returns the nodes that have timed out recently, and have not responded since.
    pub(crate) fn unresponsive(&self) -> impl Iterator<Item = &Target> {
        self.unresponsive.keys()
    }

    /// Fails the links that are still being set up to unresponsive nodes that have left the
    /// cluster. None of their requests has been sent.
    pub(crate) fn abandon_setups(&mut self, has_left: impl Fn(&Target) -> bool) {
        let is_futile = |link: &Link| {
            !matches!(link.phase, Phase::Ready(_))
                && self.unresponsive.contains_key(&link.target)
                && has_left(&link.target)
        };
        let futile: Vec<LinkId> = self
            .links
            .iter()
            .filter(|(_, link)| is_futile(link))
            .map(|(id, _)| *id)
            .collect();
        for id in futile {
            self.fail_link(id, &Failure::TimedOut);
        }
    }

    /// Returns the target of each link that has requests, with the time from which a response is
    /// expected. A request with more than the `usual_timeout_ms` may be held for the difference.
    pub(crate) fn expectations(
        &self,
        usual_timeout_ms: i64,
    ) -> impl Iterator<Item = (&Target, Instant)> {
        self.links.values().filter_map(move |link| {
            // Responses come in order, so the later requests wait for the first.
            let in_flight = link.in_flight.front().map(|it| (it.asked_at, it.deadline));
            let waiting = link.waiting.front().map(|it| (it.asked_at, it.deadline));
            let (asked_at, deadline) = in_flight.or(waiting)?;
            let held_ms = (deadline.ms_since(asked_at) - usual_timeout_ms).max(0);
            Some((&link.target, asked_at.plus_ms(held_ms)))
        })
    }

    /// Closes all links to `target`, as if they had timed out.
    pub(crate) fn abandon(&mut self, now: Instant, target: &Target) {
        let links = self.links.iter().filter(|(_, link)| link.target == *target);
        for id in links.map(|(id, _)| *id).collect::<Vec<_>>() {
            self.fail_link(id, &Failure::TimedOut);
        }
        self.unresponsive.insert(target.clone(), now);
    }

    /// Returns the time at which [`Network::tick`] is due.
    #[inline]
    pub fn deadline(&self) -> Option<Instant> {
        debug_assert_eq!(self.deadline, self.earliest_deadline());
        self.deadline
    }

    fn earliest_deadline(&self) -> Option<Instant> {
        self.links.values().filter_map(Link::deadline).min()
    }

    fn update_deadline(&mut self) {
        self.deadline = self.earliest_deadline();
    }

    /// Closes every link. Pending requests get no reply.
    pub fn close(&mut self) {
        for (link, _) in std::mem::take(&mut self.links) {
            self.effects.push(LinkEffect::Close { link });
        }
        self.by_target.clear();
        self.deadline = None;
    }

    /// Tells whether there are effects or replies to take.
    #[inline]
    pub fn has_output(&self) -> bool {
        !self.effects.is_empty() || !self.replies.is_empty()
    }

    /// Takes the pending network operations, which the caller must carry out in order.
    pub fn take_effects(&mut self) -> Vec<LinkEffect> {
        std::mem::take(&mut self.effects)
    }

    /// Takes the replies that have arrived since the last call.
    pub fn take_replies(&mut self) -> Vec<Reply> {
        std::mem::take(&mut self.replies)
    }
}

impl Link {
    /// Returns the earliest time at which the connection's setup or one of its requests times out.
    fn deadline(&self) -> Option<Instant> {
        let mut earliest = match self.phase {
            Phase::Ready(_) => None,
            Phase::Opening | Phase::Asking { .. } => Some(self.opened_by),
        };
        let mut add = |deadline: Instant| {
            earliest = Some(earliest.map_or(deadline, |other| other.min(deadline)));
        };
        for request in &self.in_flight {
            add(request.deadline);
        }
        for request in &self.waiting {
            add(request.deadline);
        }
        earliest
    }
}
