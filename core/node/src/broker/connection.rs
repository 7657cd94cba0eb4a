//! A client's connection: frames in, frames out, in order.
//!
//! One request is executed at a time, as Apache Kafka does; only consecutive Produce requests
//! overlap. Later requests wait in a backlog, which the shell bounds by pausing its reads (see
//! [`Connection::wants_more`]).

mod authentication;
mod limits;

use std::collections::VecDeque;
use std::sync::Arc;

use crate::trace::TraceEvent;
use authentication::{Authentication, LoginContext, Verdict};
use bytes::Bytes;
use limits::{Limits, ThrottledResponse};
use ottla_base::ids::{ConnectionId, ShardId};
use ottla_base::rng::Rng;
use ottla_base::time::Instant;
use ottla_log::LogStore;
use ottla_protocol::{ApiKey, Str};

use super::api::{self, Supported};
use super::fetch_sessions::FetchSessions;
use super::handlers::{self, Env, Outcome, Pending};
use super::request::{self, Parsed, Request};
use super::telemetry::Telemetry;
use super::{ConnectionEvent, RequestContext, envelope, gate};
use crate::close_cause::CloseCause;
use crate::config::BrokerConfig;
use crate::machine::{Cx, Effect, Frame, Machine};
use crate::metadata::{MetadataDelta, Published};
use crate::metrics::{Answered, OldClient};
use crate::partition::api::DataResponse;
use crate::security::User;
use crate::security::realm::Realm;

/// The start of the reason for closing a connection whose login has failed.
pub const LOGIN_FAILED: &str = "Failed authentication: ";
/// The most requests that are read ahead of the one being executed.
pub(crate) const BACKLOG_MAX: usize = 2;
/// The most Produce requests that one connection has in flight.
pub(crate) const PRODUCES_MAX: usize = 16;

/// The state machine of one client connection: it authenticates the client, runs each request
/// through the ACLs and its handler, and applies quotas.
///
/// In: [`ConnectionEvent`]s, such as the client's frames and other machines' answers. Out: effects
/// that send responses in request order, message other machines or close the connection.
///
/// Call [`Connection::new`], then [`Connection::in_realm`] or [`Connection::of_user`] if the
/// listener authenticates. Pass each event to [`Machine::handle`], perform the effects in order and
/// send a tick at [`Machine::deadline`]. Read frames only while [`Connection::wants_more`].
#[derive(Clone, Debug)]
pub struct Connection<S: LogStore> {
    id: ConnectionId,
    context: RequestContext,
    config: Arc<BrokerConfig>,
    published: Arc<Published>,
    apis: &'static [Supported],
    shards: u16,
    sessions: FetchSessions,
    telemetry: Telemetry,
    /// Whether the client has sent Metadata or DescribeTopicPartitions on this connection.
    has_named_leaders: bool,
    /// The APIs that the client has used in a version which Kafka 4 has removed.
    old_apis: Vec<ApiKey>,
    next_request: u64,
    in_flight: VecDeque<InFlightRequest<S>>,
    backlog: VecDeque<Bytes>,
    limits: Limits,
    /// The time until which no request is read or started, after throttling or a failed login.
    muted_until: Option<Instant>,
    /// The SASL state; `None` if the connection needs no SASL login.
    authentication: Option<Box<Authentication>>,
    /// A failed login, whose response is held until `muted_until`.
    failed_login: Option<FailedLogin<S>>,
    closed: bool,
}

/// A failed login whose connection has yet to be closed.
#[derive(Clone, Debug)]
struct FailedLogin<S: LogStore> {
    response: Option<Frame<S::Slice>>,
    explanation: String,
}

/// A request that has started and whose response has not been sent yet.
#[derive(Clone, Debug)]
struct InFlightRequest<S: LogStore> {
    request: Request,
    /// The size of the request with its header, in bytes.
    bytes: usize,
    began: Instant,
    state: State<S>,
}

/// The state of a client's request in flight: waiting, answered, needing no response, or awaiting
/// its throttle time.
#[derive(Clone, Debug)]
enum State<S: LogStore> {
    Waiting(Box<Pending<S>>),
    Answered(Frame<S::Slice>),
    /// Nothing is to be sent (Produce with acks=0).
    Silent,
    /// A finished request that waits for its throttle time from `Quotas`.
    Throttled(Box<ThrottledResponse<S>>),
}

/// The id, listener and client address of an accepted connection.
#[derive(Clone, Debug)]
pub struct Peer {
    /// The connection's number.
    pub id: ConnectionId,
    /// Name of the listener.
    pub listener: Str,
    /// The client's address as Kafka prints it (`/127.0.0.1`).
    pub host: Str,
}

impl<S: LogStore> Connection<S> {
    /// Creates the broker's state machine for a newly accepted client connection. `published` is
    /// the current cluster metadata, and `shards` is the broker's number of shards.
    pub fn new(
        peer: Peer,
        config: Arc<BrokerConfig>,
        published: Arc<Published>,
        shards: u16,
        seed: u64,
    ) -> Self {
        let apis = api::of_listener(&config, &peer.listener);
        let authentication = config
            .security_protocol(&peer.listener)
            .has_sasl()
            .then(Box::default);
        let context = RequestContext::anonymous(peer.listener, peer.host);
        let limits = Limits::new(&published.image.client_quotas);
        Self {
            id: peer.id,
            context,
            published,
            apis,
            shards,
            sessions: FetchSessions::new(
                config.max_incremental_fetch_session_cache_slots,
                Rng::from_seed(seed),
            ),
            telemetry: Telemetry::new(!seed),
            config,
            has_named_leaders: false,
            old_apis: Vec::new(),
            next_request: 0,
            in_flight: VecDeque::new(),
            backlog: VecDeque::new(),
            limits,
            muted_until: None,
            authentication,
            failed_login: None,
            closed: false,
        }
    }

    /// Sets the connection's security protocol, which decides whether it needs a SASL login. This
    /// is for listeners added after the node has started. Call it right after creating the
    /// connection.
    #[must_use]
    pub fn with_protocol(mut self, protocol: crate::config::SecurityProtocol) -> Self {
        self.authentication = protocol.has_sasl().then(Box::default);
        self
    }

    /// Enables SASL logins on this connection, checked against the credentials in `realm`. Without
    /// this call, a SASL listener refuses every client. `nonce` is the server's SCRAM nonce, and
    /// must be printable, free of commas and unguessable.
    #[must_use]
    pub fn in_realm(self, realm: Arc<Realm>, nonce: String) -> Self {
        Self {
            authentication: Some(Box::new(Authentication::new(realm, nonce))),
            ..self
        }
    }

    /// Marks the connection as already authenticated as the given user, for example by a TLS client
    /// certificate. No SASL login follows.
    #[must_use]
    pub fn of_user(
        self,
        User {
            principal,
            has_token,
            ..
        }: User,
    ) -> Self {
        Self {
            context: RequestContext {
                principal,
                has_token,
                ..self.context
            },
            authentication: None,
            ..self
        }
    }

    /// Tells whether the client has logged in, or needs no login.
    pub fn is_logged_in(&self) -> bool {
        self.authentication
            .as_ref()
            .is_none_or(|authentication| authentication.is_logged_in())
    }

    /// Tells whether another request may be read from the socket: the connection is open, is not
    /// muted, and has room in its backlog.
    pub fn wants_more(&self) -> bool {
        !self.closed && self.muted_until.is_none() && self.backlog.len() < BACKLOG_MAX
    }

    /// Tells whether the connection can be closed without losing a write: no request is waiting to
    /// be handled, and no Produce request is in flight.
    pub fn may_part(&self) -> bool {
        self.backlog.is_empty()
            && self
                .in_flight
                .iter()
                .all(|one| one.request.api != ApiKey::Produce)
    }

    /// Closes the client's connection, discarding its queued and in-flight requests.
    fn close(&mut self, cx: &mut Cx<'_, S>, reason: String) {
        self.close_for(cx, CloseCause::Other, reason);
    }

    /// Closes the connection like [`Self::close`], and tells the shell the `cause`.
    fn close_for(&mut self, cx: &mut Cx<'_, S>, cause: CloseCause, reason: String) {
        self.closed = true;
        self.backlog.clear();
        self.in_flight.clear();
        let connection = self.id;
        cx.traces.emit(|| TraceEvent::ConnectionClosed {
            connection,
            reason: reason.clone(),
        });
        cx.effects.push(Effect::Close {
            connection,
            reason,
            cause,
        });
    }

    /// Sends the delayed response to a failed login, and closes the connection.
    fn refuse_login(&mut self, cx: &mut Cx<'_, S>, login: FailedLogin<S>) {
        if let Some(frame) = login.response {
            let connection = self.id;
            cx.effects.push(Effect::Send { connection, frame });
        }
        let reason = format!("{LOGIN_FAILED}{}", login.explanation);
        self.close_for(cx, CloseCause::LoginFailed(login.explanation), reason);
    }

    /// Tells whether the next queued request, `frame`, may be handled now. It normally waits until
    /// no request is in flight, but up to `PRODUCES_MAX` Produce requests may overlap.
    fn may_start(&self, frame: &Bytes) -> bool {
        let produce = |api: i16| api == ApiKey::Produce.key();
        let next = frame
            .get(..2)
            .and_then(|key| key.try_into().ok())
            .map(i16::from_be_bytes);
        self.in_flight.is_empty()
            || (!self.limits.of_produce()
                && self.in_flight.len() < PRODUCES_MAX
                && next.is_some_and(produce)
                && self
                    .in_flight
                    .iter()
                    .all(|other| other.request.api == ApiKey::Produce))
    }

    /// Starts handling the connection's queued requests in order, and stops at the first that must
    /// still wait.
    fn start_ready_requests(&mut self, cx: &mut Cx<'_, S>) {
        while !self.closed && self.muted_until.is_none() {
            let may_start = self
                .backlog
                .front()
                .is_some_and(|frame| self.may_start(frame));
            if may_start && let Some(frame) = self.backlog.pop_front() {
                self.start_request(cx, frame);
            } else if !self.backlog.is_empty()
                && let Some(request) = self.delayed_metadata_request()
            {
                // A request that waits for new metadata must not hold up the backlog.
                self.resume(cx, request, handlers::Resume::Hurry);
            } else {
                return;
            }
        }
    }

    /// Returns the id of the oldest request in flight, if that is a delayed Metadata request. Such
    /// a request waits for new leaders to be elected after contact with a broker was lost.
    fn delayed_metadata_request(&self) -> Option<u64> {
        let first = self.in_flight.front()?;
        let State::Waiting(pending) = &first.state else {
            return None;
        };
        matches!(**pending, Pending::Metadata(_)).then_some(first.request.id)
    }

    /// Passes a request frame through SASL authentication, and returns true if it may go on to the
    /// request handlers. Returns false if the frame was part of the login or was refused, both of
    /// which are handled here.
    fn authenticate_frame(&mut self, cx: &mut Cx<'_, S>, frame: &Bytes) -> bool {
        let Some(authentication) = &mut self.authentication else {
            return true;
        };
        let config = &*self.config;
        let image = &self.published.image;
        let login = LoginContext {
            config,
            image,
            now: cx.now,
            context: &mut self.context,
        };
        match authentication.meet(login, frame) {
            Ok(Verdict::Pass) => return true,
            Ok(Verdict::Answer(frame)) => cx.effects.push(Effect::Send {
                connection: self.id,
                frame,
            }),
            Ok(Verdict::Fail(response, explanation)) => {
                let delay_ms = i64::from(config.connection_failed_authentication_delay_ms);
                self.muted_until = Some(cx.now.monotonic.plus_ms(delay_ms));
                self.failed_login = Some(FailedLogin {
                    response,
                    explanation,
                });
            }
            Err(reason) => self.close(cx, reason),
        }
        false
    }

    /// Parses and authorises the request in `frame`, and runs its handler.
    fn start_request(&mut self, cx: &mut Cx<'_, S>, frame: Bytes) {
        if !self.authenticate_frame(cx, &frame) {
            return;
        }

        let bytes = frame.len();
        let id = self.next_request;
        self.next_request += 1;
        let (request, outcome) = match request::parse(frame, id, &self.context, self.apis) {
            Parsed::Refused(reason) => return self.close(cx, reason),
            Parsed::RefusedEnvelope(request, error) => {
                let frame = request.refuse_envelope(error);
                (request, Ok(Outcome::Reply(frame)))
            }
            Parsed::UnsupportedApiVersions(request) => {
                let outcome = handlers::api_versions::refuse_version(self.apis, &request);
                (request, outcome)
            }
            Parsed::Request(mut request, body) => {
                let connection = self.id;
                let api = request.api;
                let version = request.version;
                cx.traces.emit(|| TraceEvent::RequestReceived {
                    connection,
                    api,
                    version,
                    bytes,
                });

                self.report_if_old(cx, &request);
                self.has_named_leaders |=
                    matches!(api, ApiKey::Metadata | ApiKey::DescribeTopicPartitions);
                let sender = request.context.envelope.map(|_| self.context.clone());
                let outcome =
                    match gate::handle(&mut self.env(cx), sender.as_ref(), &mut request, body) {
                        Err(_) if request.context.envelope.is_some() => Ok(Outcome::Reply(
                            request.refuse_envelope(envelope::UNREADABLE),
                        )),
                        outcome => outcome,
                    };
                (request, outcome)
            }
        };

        let state = match outcome {
            Ok(outcome) => self.apply_outcome(cx, &request, bytes, outcome),
            Err(reason) => return self.close(cx, reason),
        };
        self.in_flight.push_back(InFlightRequest {
            request,
            bytes,
            began: cx.now.monotonic,
            state,
        });
        self.send_what_is_ready(cx);
    }

    /// Reports the first use of each API in a version that Kafka 4 has removed.
    fn report_if_old(&mut self, cx: &mut Cx<'_, S>, request: &Request) {
        let Request {
            api,
            version,
            context,
            ..
        } = request;
        if *version >= super::api::kept_from(*api) || self.old_apis.contains(api) {
            return;
        }

        self.old_apis.push(*api);
        let (name, release) = &self.telemetry.software;
        let client_id = context.client_id.as_deref().unwrap_or_default();
        let client = OldClient::new(client_id, (name, release), &context.host, *api, *version);
        cx.effects.push(Effect::OldClient(Box::new(client)));
    }

    /// Turns a handler's outcome into the request's next state, and starts the quota check if one
    /// applies.
    fn apply_outcome(
        &mut self,
        cx: &mut Cx<'_, S>,
        request: &Request,
        bytes: usize,
        outcome: Outcome<S>,
    ) -> State<S> {
        let (answer, throttle_ms, unanswered) = match outcome {
            Outcome::Wait(pending) => return State::Waiting(pending),
            Outcome::Exempt(frame) => {
                self.discard_request_time(cx);
                return State::Answered(frame);
            }
            Outcome::Reply(frame) => (Some(frame), 0, None),
            Outcome::Silent => (None, 0, None),
            Outcome::Throttled(frame, throttle_ms) => (Some(frame), throttle_ms, None),
            Outcome::Fetched(frame, unanswered) => (Some(frame), 0, Some(unanswered)),
        };
        if self.start_quota_check(cx, request, bytes, answer.as_ref()) {
            return State::Throttled(Box::new(ThrottledResponse {
                answer,
                throttle_ms,
                unanswered,
            }));
        }
        self.mute(cx.now.monotonic, request, throttle_ms);
        answer.map_or(State::Silent, State::Answered)
    }

    /// Builds the context that request handlers run in.
    fn env<'a, 'b>(&'a mut self, cx: &'a mut Cx<'b, S>) -> Env<'a, 'b, S> {
        Env {
            cx,
            connection: self.id,
            config: &self.config,
            published: &self.published,
            apis: self.apis,
            shards: self.shards,
            has_named_leaders: self.has_named_leaders,
            sessions: &mut self.sessions,
            telemetry: &mut self.telemetry,
        }
    }

    /// Passes an event to the handler of the waiting request with the number `request`.
    fn resume(&mut self, cx: &mut Cx<'_, S>, request: u64, event: handlers::Resume<S>) {
        // The handler borrows the rest of the connection.
        let mut all = std::mem::take(&mut self.in_flight);
        let resumed = match all.iter_mut().find(|other| other.request.id == request) {
            Some(in_flight) => self.resume_handler(cx, in_flight, event),
            None => Ok(()),
        };
        self.in_flight = all;

        match resumed {
            Ok(()) => self.send_what_is_ready(cx),
            Err(reason) => self.close(cx, reason),
        }
    }

    /// Moves a request to its next state. The error is the reason for closing the connection.
    fn resume_handler(
        &mut self,
        cx: &mut Cx<'_, S>,
        in_flight: &mut InFlightRequest<S>,
        mut event: handlers::Resume<S>,
    ) -> Result<(), String> {
        let request = &in_flight.request;
        // Most reports leave a fetch waiting, which then need not be moved.
        if let State::Waiting(pending) = &mut in_flight.state
            && let Pending::Fetch(fetch) = &mut **pending
            && fetch.keeps_waiting(&self.env(cx), request, &mut event)
        {
            return Ok(());
        }

        in_flight.state = match std::mem::replace(&mut in_flight.state, State::Silent) {
            State::Waiting(pending) => {
                let outcome = handlers::resume(&mut self.env(cx), request, *pending, event)?;
                self.apply_outcome(cx, request, in_flight.bytes, outcome)
            }
            finished => finished,
        };
        Ok(())
    }

    /// Passes a shard's notice of changed partitions to the fetch session, and to the Fetch request
    /// that is waiting, if any.
    fn handle_fetch_report(
        &mut self,
        cx: &mut Cx<'_, S>,
        request: u64,
        shard: ShardId,
        report: handlers::fetch::Report,
    ) {
        if !self
            .sessions
            .reported(request, report.iter().map(|(index, _)| *index))
        {
            return;
        }

        let is_fetching = |first: &&InFlightRequest<S>| matches!(&first.state, State::Waiting(pending) if matches!(**pending, Pending::Fetch(_)));
        match self
            .in_flight
            .front()
            .filter(is_fetching)
            .map(|first| first.request.id)
        {
            Some(id) if id == request => {
                self.resume(
                    cx,
                    id,
                    handlers::Resume::Shard(shard, DataResponse::Watched(report)),
                );
            }
            Some(id) => self.resume(cx, id, handlers::Resume::Reported(report)),
            // A client that has stopped fetching must not cost every append a report.
            None if self.sessions.have_watches_expired(cx.now.monotonic) => {
                handlers::fetch::unwatch(&mut self.env(cx));
            }
            None => {}
        }
    }

    /// Finishes a request's response now that its quota throttle time, `throttle_ms`, is known.
    /// Then sends all responses that are ready.
    fn complete_throttled(&mut self, cx: &mut Cx<'_, S>, request: u64, throttle_ms: i32) {
        let Some(position) = self
            .in_flight
            .iter()
            .position(|other| other.request.id == request)
        else {
            return;
        };

        let Some(in_flight) = self.in_flight.get_mut(position) else {
            return;
        };
        let State::Throttled(throttled) = std::mem::replace(&mut in_flight.state, State::Silent)
        else {
            return;
        };

        let asked = in_flight.request.clone();
        let answer = self.throttle(cx.now.monotonic, &asked, *throttled, throttle_ms);
        if let Some(in_flight) = self.in_flight.get_mut(position) {
            in_flight.state = answer.map_or(State::Silent, State::Answered);
        }
        self.send_what_is_ready(cx);
    }

    /// Sends the finished responses in request order, up to the first that is waiting or throttled.
    fn send_what_is_ready(&mut self, cx: &mut Cx<'_, S>) {
        let is_ready = |first: &mut InFlightRequest<S>| {
            matches!(first.state, State::Answered(_) | State::Silent)
        };
        while let Some(InFlightRequest {
            request,
            bytes,
            began,
            state,
        }) = self.in_flight.pop_front_if(is_ready)
        {
            match state {
                State::Waiting(_) | State::Throttled(_) => {}
                State::Silent => self.record_metrics(cx, &request, bytes, began),
                State::Answered(frame) if frame.len == 0 => {
                    let api = request.api;
                    let version = request.version;
                    let or = if request.amendment.is_some() {
                        ", or the ACLs"
                    } else {
                        ""
                    };
                    return self.close(
                        cx,
                        format!("the answer to {api} v{version} does not fit its version{or}"),
                    );
                }
                State::Answered(frame) => {
                    let connection = self.id;
                    cx.traces.emit(|| TraceEvent::ResponseSent {
                        connection,
                        api: request.api,
                        bytes: frame.len,
                    });
                    cx.effects.push(Effect::Send { connection, frame });
                    self.record_metrics(cx, &request, bytes, began);
                }
            }
        }
    }

    /// Reports the size and duration of a completed request, for metrics.
    fn record_metrics(
        &self,
        cx: &mut Cx<'_, S>,
        request: &Request,
        request_bytes: usize,
        began: Instant,
    ) {
        let took_us = cx.now.monotonic.0.saturating_sub(began.0);
        let Request { api, version, .. } = *request;
        cx.effects.push(Effect::Answered(Answered {
            api,
            version,
            took_us,
            request_bytes,
        }));
    }
}

impl<S: LogStore> Machine<S> for Connection<S> {
    type Event = ConnectionEvent<S>;

    fn handle(&mut self, cx: &mut Cx<'_, S>, event: ConnectionEvent<S>) {
        if self.closed {
            return;
        }
        if !matches!(event, ConnectionEvent::Metadata(_)) {
            self.charge_request_time(cx);
        }

        match event {
            ConnectionEvent::Received(frame) => self.backlog.push_back(frame),
            ConnectionEvent::Metadata(published) => {
                self.limits = Limits::new(&published.image.client_quotas);
                if published.delta != MetadataDelta::default() {
                    self.sessions.expire_watches();
                }
                self.published = published;
                if let Some(request) = self.delayed_metadata_request() {
                    self.resume(cx, request, handlers::Resume::Metadata);
                }
            }
            ConnectionEvent::Shard {
                request,
                shard,
                response: DataResponse::Watched(report),
            } => {
                self.handle_fetch_report(cx, request, shard, report);
            }
            ConnectionEvent::Shard {
                request,
                shard,
                response,
            } => {
                self.resume(cx, request, handlers::Resume::Shard(shard, response));
            }
            ConnectionEvent::Group { request, response } => {
                self.resume(cx, request, handlers::Resume::Group(*response));
            }
            ConnectionEvent::Answered { request, answer } => {
                self.resume(cx, request, handlers::Resume::Answer(answer));
            }
            ConnectionEvent::Controller { request, response } => {
                handlers::metadata::created(cx.traces, request, &response);
                self.resume(cx, request, handlers::Resume::Controller(*response));
            }
            ConnectionEvent::ZooKeeper { request, answer } => {
                self.resume(cx, request, handlers::Resume::ZooKeeper(answer));
            }
            ConnectionEvent::Producers { request, meters } => {
                self.resume(cx, request, handlers::Resume::Producers(meters));
            }
            ConnectionEvent::Levels { request, levels } => {
                self.resume(cx, request, handlers::Resume::Levels(levels));
            }
            ConnectionEvent::Throttled {
                request,
                throttle_ms,
            } => {
                self.complete_throttled(cx, request, throttle_ms);
            }
            ConnectionEvent::Stalled { lasted_ms } => {
                // The client would wait for its own timeout, though another broker can serve it.
                let waited_ms = self
                    .in_flight
                    .front()
                    .map(|oldest| cx.now.monotonic.ms_since(oldest.began));
                if waited_ms >= Some(lasted_ms) && self.published.image.brokers().count() > 1 {
                    let reason = super::stall::CLOSE_REASON.to_owned();
                    return self.close_for(cx, CloseCause::DiskStalled, reason);
                }
            }
            ConnectionEvent::Tick => {
                self.muted_until = self.muted_until.filter(|until| *until > cx.now.monotonic);
                if self.muted_until.is_none()
                    && let Some(login) = self.failed_login.take()
                {
                    return self.refuse_login(cx, login);
                }

                let due = |in_flight: &&InFlightRequest<S>| {
                    let State::Waiting(pending) = &in_flight.state else {
                        return false;
                    };
                    pending
                        .deadline()
                        .is_some_and(|deadline| deadline <= cx.now.monotonic)
                };

                if let Some(request) = self
                    .in_flight
                    .iter()
                    .find(due)
                    .map(|in_flight| in_flight.request.id)
                {
                    self.resume(cx, request, handlers::Resume::Deadline);
                }
            }
        }
        self.start_ready_requests(cx);
    }

    fn deadline(&self) -> Option<Instant> {
        let waiting = |in_flight: &InFlightRequest<S>| match &in_flight.state {
            State::Waiting(pending) => pending.deadline(),
            State::Answered(_) | State::Silent | State::Throttled(_) => None,
        };
        self.in_flight
            .iter()
            .filter_map(waiting)
            .chain(self.muted_until)
            .min()
    }
}
