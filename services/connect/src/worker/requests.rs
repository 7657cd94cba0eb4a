//! REST requests in progress: their steps, their timeout, and forwarding to the leader.
//!
//! A request that arrives during a rebalance waits for it to finish; Java's worker would refuse it.

use ottla_auth::NEEDS_PERMISSION;
use ottla_base::time::Instant;
use ottla_connect_api::ErrorKind;

use super::fencing::Fencing;
use super::files::FileChange;
use super::offsets::OffsetsCall;
use super::put::CandidateConfig;
use super::{Effect, Lifecycle, Worker};
use crate::group::{Group, Leader};
use crate::io::Id;
use crate::job::Job;
use crate::rest::{
    Algorithm, Operation, Query, Request, Response, RestError, Route, connector_path, route,
};
use crate::stores::{ENTRY_BYTES_MAX, Entry, Store, Ticket, status};

/// The maximum number of callers' requests in progress.
const PENDING_MAX: usize = 256;
const TIMEOUT_MS: i64 = 90_000;
/// The backoff before forwarding again to an unreachable leader. Retries last for the session
/// timeout plus `FAILOVER_MS`, by when the group should have a new leader.
const FORWARD_BACKOFF_MS: i64 = 250;
const FAILOVER_MS: i64 = 5_000;

/// A REST or internal request that the Connect worker is handling, with its origin and the step
/// that it has reached.
#[derive(Clone)]
pub(super) struct PendingRequest {
    origin: Origin,
    /// The caller's original request. Empty for the worker's own, which are built when forwarded.
    pub(super) request: Request,
    pub(super) operation: Operation,
    pub(super) step: Step,
    began: Instant,
    files: FileChange,
}

/// The source of a request to the Connect worker, which determines where the response goes: an
/// outside caller, a component of the worker, or a connector file read at startup.
#[derive(Clone)]
pub(super) enum Origin {
    Caller(u64),
    /// A run or another request, which gets the response in its mailbox.
    Owner(Id),
    /// A connector declared at startup, with the name of its file.
    Declared(String),
}

/// The current stage of a pending REST request, such as being forwarded, validated or written to
/// the config store.
#[derive(Clone)]
pub(super) enum Step {
    Begin,
    BeginAt(Instant),
    Forwarded(String),
    Validating(CandidateConfig),
    Valid(CandidateConfig),
    Fencing(Fencing),
    Offsets(Box<OffsetsCall>),
    /// Waits for a write or read of the config store.
    Storing(Ticket, ResponseCondition),
    Ending(ResponseCondition),
}

/// The condition that a REST request waits for before it gets its response, such as a connector
/// having stopped or restarted.
#[derive(Clone)]
pub(super) enum ResponseCondition {
    Now(Response),
    /// Responds with the connector's info. A standalone worker waits for its tasks until `give_up`.
    Put {
        name: String,
        is_new: bool,
        give_up: Option<Instant>,
    },
    /// Responds once no removed job of this connector runs on this worker.
    Stopped(String),
    Restarted(Job),
}

/// The decision on how a Connect worker continues with a pending request: keep waiting, move to
/// another step, or respond.
pub(super) enum StepOutcome {
    Wait,
    Step(Step),
    Respond(Response),
}

impl PendingRequest {
    /// Returns whether the request is for a connector that was declared at the worker's start,
    /// rather than over REST.
    pub(super) fn is_declared(&self) -> bool {
        matches!(self.origin, Origin::Declared(_))
    }
}

impl Worker {
    /// Routes a REST request, and either responds at once or begins an operation that responds
    /// later. `number` is the id that pairs the response with the request.
    pub(super) fn handle_request(&mut self, number: u64, request: Request) {
        let answer = route(&request).and_then(|route| self.admit(&request, &route).map(|()| route));
        let response = match answer {
            Ok(Route::Operation(operation)) => {
                return self.begin_operation(Origin::Caller(number), request, operation);
            }
            Ok(Route::Query(query)) => self.handle_query(&query),
            Ok(Route::ResetTopics(name)) => self.reset_topics(&name),
            Ok(Route::SetLevel { logger, level }) => self
                .set_level(&logger, &level)
                .map(|names| Response::json(200, &names)),
            Err(refusal) => Err(refusal),
        };
        self.io.emit(Effect::Respond(
            number,
            response.unwrap_or_else(Response::from),
        ));
    }

    /// Rejects a request that the worker cannot serve now, or an internal one that is not
    /// authorised.
    fn admit(&self, request: &Request, route: &Route) -> Result<(), RestError> {
        if !self.settings.serves_loggers && request.path().starts_with("/admin") {
            return Err(RestError::no_route());
        }

        match route {
            Route::Query(Query::Health | Query::Plugins { .. } | Query::Definition { .. }) => {
                Ok(())
            }
            _ if matches!(self.life, Lifecycle::Starting) && self.group.is_some() => {
                Err(RestError::new(
                    503,
                    format!(
                        "Worker is still starting up. {}",
                        self.wait_reason().unwrap_or_default()
                    ),
                ))
            }
            Route::Operation(_) if self.is_stopping() => Err(shutdown_error()),
            Route::Operation(_)
                if self
                    .pending
                    .values()
                    .filter(|request| matches!(request.origin, Origin::Caller(_)))
                    .count()
                    >= PENDING_MAX =>
            {
                Err(RestError::new(
                    503,
                    format!("The worker has {PENDING_MAX} requests under way. Try again later."),
                ))
            }
            Route::Operation(Operation::PutTasks(..) | Operation::Fence(_)) => {
                self.authorize_worker_request(request)
            }
            _ => Ok(()),
        }
    }

    /// Authorises a REST request from another Connect worker by verifying its signature. If the
    /// cluster does not sign requests, the caller's permissions are checked instead.
    fn authorize_worker_request(&self, request: &Request) -> Result<(), RestError> {
        let Some((cluster, group)) = self.settings.cluster.as_ref().zip(self.group.as_ref()) else {
            return Err(RestError::new(
                500,
                "Kafka Connect in standalone mode does not take requests of other workers.",
            ));
        };
        let config = &self.stores.state.config;

        if !group.signs_requests() {
            if request.lacks_rights {
                return Err(RestError::new(
                    403,
                    format!("{NEEDS_PERMISSION}Alter on the cluster"),
                ));
            }
            return Ok(());
        }

        let (algorithm, signature) = request.signature.as_ref().ok_or(RestError::new(
            400,
            "Internal request missing required signature",
        ))?;
        let accepted = Algorithm::by_name(algorithm)
            .filter(|algorithm| cluster.accepted_algorithms.contains(algorithm));
        let accepted = accepted.ok_or_else(|| {
            RestError::new(
                400,
                format!("{algorithm} is not among inter.worker.verification.algorithms."),
            )
        })?;

        let key = config.session_key.as_ref().ok_or(RestError::new(
            503,
            "This worker has not read a session key yet.",
        ))?;
        if accepted.verifies(&key.key, &request.body, signature) {
            Ok(())
        } else {
            Err(RestError::new(
                403,
                "Internal request contained invalid signature.",
            ))
        }
    }

    /// Clears a connector's set of active topics (KIP-558). Fails with 403 if topic tracking or its
    /// reset is disabled.
    fn reset_topics(&mut self, name: &str) -> Result<Response, RestError> {
        self.check_tracking()?;
        if !self.settings.resets_topics {
            return Err(RestError::new(403, "Topic tracking reset is disabled."));
        }
        for topic in self
            .stores
            .state
            .status
            .topics
            .get(name)
            .cloned()
            .unwrap_or_default()
        {
            self.stores
                .write_status(&mut self.io, status::active_topic_tombstone(name, &topic));
        }
        Ok(Response::empty(202))
    }

    /// Adds a request, with the operation that it asks for, to the worker's pending requests. The
    /// operation is carried out later.
    pub(super) fn begin_operation(
        &mut self,
        origin: Origin,
        request: Request,
        operation: Operation,
    ) {
        let pending = PendingRequest {
            files: self.grant_files(&operation, &request),
            origin,
            request,
            operation,
            step: Step::Begin,
            began: self.io.monotonic_now(),
        };
        self.pending.insert(self.io.new_owner(), pending);
    }

    /// Starts the worker's queued internal operations, advances every pending request, and responds
    /// to those that have finished.
    pub(super) fn tick_requests(&mut self) {
        for (owner, operation) in std::mem::take(&mut self.internal) {
            self.begin_operation(Origin::Owner(owner), Request::default(), operation);
        }

        for id in self.pending.keys().copied().collect::<Vec<_>>() {
            let Some(mut pending) = self.pending.remove(&id) else {
                continue;
            };
            match self
                .advance(id, &mut pending)
                .unwrap_or_else(|refusal| StepOutcome::Respond(refusal.into()))
            {
                StepOutcome::Wait => {}
                StepOutcome::Step(step) => {
                    pending.step = step;
                    self.io.wake();
                }
                StepOutcome::Respond(response) => {
                    self.io.release(id);
                    self.respond(pending, response);
                    continue;
                }
            }
            self.pending.insert(id, pending);
        }
    }

    /// Delivers a response to the request's sender. If the request was to create a connector given
    /// at start-up, an error response stops the worker. The exception is a 5xx error on a
    /// distributed worker, which retries the request.
    fn respond(&mut self, mut pending: PendingRequest, response: Response) {
        self.revoke_files(std::mem::take(&mut pending.files), response.status);
        self.io.wake();
        match (pending.origin, response.refusal()) {
            (Origin::Caller(number), _) => self.io.emit(Effect::Respond(number, response)),
            (Origin::Owner(owner), _) => {
                self.io.post(owner, |mail| mail.answer = Some(Ok(response)));
            }
            (Origin::Declared(origin), Some(why))
                if response.status < 500 || self.group.is_none() =>
            {
                self.stop(Err(format!(
                    "{origin}: {}",
                    why.trim_end_matches(super::put::VALIDATION_HINT)
                )));
            }
            (Origin::Declared(origin), Some(why)) if !self.is_stopping() => {
                tracing::warn!("{origin}: {why}");
                let step = Step::BeginAt(self.io.after_ms(FAILOVER_MS));
                let began = self.io.monotonic_now();
                self.pending.insert(
                    self.io.new_owner(),
                    PendingRequest {
                        origin: Origin::Declared(origin),
                        step,
                        began,
                        ..pending
                    },
                );
            }
            (Origin::Declared(_), _) => {}
        }
    }

    /// Runs a pending request's current step, or fails it on timeout or shutdown.
    fn advance(&mut self, id: Id, pending: &mut PendingRequest) -> Result<StepOutcome, RestError> {
        if self.is_stopping()
            || matches!(pending.origin, Origin::Owner(owner) if self.io.mailbox_mut(owner).is_none())
        {
            return Err(shutdown_error());
        }

        if self.io.is_due(pending.began.plus_ms(TIMEOUT_MS)) {
            return Err(RestError::new(
                500,
                format!(
                    "Request timed out. {}",
                    self.wait_reason().unwrap_or_default()
                ),
            ));
        }

        if let Some(refusal) = self.io.take_client_error(id) {
            return Err(RestError::new(500, refusal));
        }
        match &mut pending.step {
            Step::BeginAt(at) if !self.io.is_due(*at) => Ok(StepOutcome::Wait),
            Step::Begin | Step::BeginAt(_) | Step::Valid(_) => self.execute_or_forward(id, pending),
            // Do not wait for a former leader, which may hang. Internal requests are safe to
            // repeat.
            Step::Forwarded(url)
                if matches!(pending.origin, Origin::Owner(_)) && self.is_led_by_other_than(url) =>
            {
                Ok(StepOutcome::Step(Step::Begin))
            }
            Step::Forwarded(url) => self.poll_forwarded(id, url, pending.began),
            Step::Validating(candidate) => self.poll_validation(id, &pending.operation, candidate),
            Step::Fencing(fencing) => self.fence(id, fencing),
            Step::Offsets(call) => self.advance_offsets(id, call),
            Step::Storing(ticket, ending) => match self.stores.outcome(ticket) {
                None => Ok(StepOutcome::Wait),
                Some(Ok(())) => Ok(StepOutcome::Step(Step::Ending(ending.clone()))),
                // The request is decided again once a new producer has its epoch.
                Some(Err(error)) if error.kind == ErrorKind::Retriable => {
                    Ok(StepOutcome::Step(Step::Begin))
                }
                Some(Err(error)) => Err(RestError::new(
                    500,
                    format!(
                        "Failed to write to config topic; the request can be safely retried. {error}"
                    ),
                )),
            },
            Step::Ending(ending) => self.respond_when_ready(ending),
        }
    }

    /// Tells whether the Connect group's leader is known and is not the remote worker at `url`.
    /// Returns true if this worker is the leader.
    fn is_led_by_other_than(&self, url: &str) -> bool {
        self.leader()
            .is_some_and(|leader| !matches!(leader, Leader::Other(known) if known == url))
    }

    /// Decides where a REST request that writes configuration is executed. Returns `None` if this
    /// worker may execute it now. Otherwise forwards it to the group's leader or makes it wait, and
    /// returns that outcome.
    pub(super) fn route_to_leader(
        &mut self,
        id: Id,
        pending: &mut PendingRequest,
    ) -> Result<Option<StepOutcome>, RestError> {
        let url = match self.leader() {
            None => return Ok(Some(StepOutcome::Wait)),
            // Workers without a REST server write their task configurations themselves.
            Some(Leader::Other(url)) if self.settings.url.is_some() && url.starts_with("http") => {
                url.to_owned()
            }
            Some(_) => return Ok((!self.stores.takes_config()).then_some(StepOutcome::Wait)),
        };
        self.forward(id, pending, url).map(Some)
    }

    /// Forwards a REST request to the worker at `url`. There are at most two hops: to the leader,
    /// and from there to the worker that runs the connector or task.
    pub(super) fn forward(
        &mut self,
        id: Id,
        pending: &mut PendingRequest,
        url: String,
    ) -> Result<StepOutcome, RestError> {
        let mut request = match (&pending.origin, &pending.operation) {
            (Origin::Declared(_), _) => return Ok(StepOutcome::Respond(Response::empty(204))),
            (Origin::Owner(_), operation) => match self.internal_request(operation) {
                Some(request) => request,
                None => return Ok(StepOutcome::Wait),
            },
            (Origin::Caller(_), _) => pending.request.clone(),
        };

        // A Java leader would store the redaction marker as the password.
        if let Operation::Put { name, given, .. } = &mut pending.operation
            && request.method != "POST"
            && self.restore_secrets(name, given)
        {
            request.body = Response::json(200, given).body;
            pending.request.body = request.body.clone();
        }

        let forward = match request.flag("forward") {
            Some(false) => {
                return Err(RestError::new(
                    409,
                    "Cannot complete request because of a conflicting operation (e.g. worker rebalance)",
                ));
            }
            given => format!("forward={}", given.is_none()),
        };
        let query: Vec<&str> = request
            .query()
            .filter(|pair| !pair.starts_with("forward="))
            .chain([&*forward])
            .collect();
        request.target = format!("{}?{}", request.path(), query.join("&"));
        self.io.emit(Effect::Call(id.0, url.clone(), request));
        Ok(StepOutcome::Step(Step::Forwarded(url)))
    }

    /// Builds the REST request that asks the leading worker to store task configurations or to
    /// fence tasks. Returns `None` for other operations, or if the request must be signed and the
    /// leader has not yet written the session key.
    fn internal_request(&self, operation: &Operation) -> Option<Request> {
        let mut request = match operation {
            Operation::PutTasks(name, tasks) => Request::new(
                "POST",
                &(connector_path(name) + "/tasks"),
                Response::json(200, tasks).body,
            ),
            Operation::Fence(name) => Request::new("PUT", &(connector_path(name) + "/fence"), ""),
            _ => return None,
        };

        if self.group.as_ref().is_some_and(Group::signs_requests) {
            let algorithm = self.settings.cluster.as_ref()?.signature_algorithm;
            let key = self.stores.state.config.session_key.as_ref()?;
            request.signature = Some((
                algorithm.name().to_owned(),
                algorithm.sign(&key.key, &request.body),
            ));
        }
        Some(request)
    }

    /// Polls for the response to a forwarded request, and retries for a while if the request could
    /// not be sent.
    fn poll_forwarded(
        &mut self,
        id: Id,
        url: &str,
        began: Instant,
    ) -> Result<StepOutcome, RestError> {
        let session_ms = self
            .settings
            .cluster
            .as_ref()
            .map_or(0, |cluster| cluster.session_timeout_ms.into());
        match self.io.take_response(id) {
            None => Ok(StepOutcome::Wait),
            // Read the config topic first, so that the caller's next request here sees the change.
            Some(Ok(response)) => Ok(StepOutcome::Step(Step::Storing(
                self.stores.read_to_end(&mut self.io, Store::Config),
                ResponseCondition::Now(response),
            ))),
            Some(Err(failure))
                if failure.is_unsent
                    && self.io.monotonic_now().ms_since(began) < session_ms + FAILOVER_MS =>
            {
                Ok(StepOutcome::Step(Step::BeginAt(
                    self.io.after_ms(FORWARD_BACKOFF_MS),
                )))
            }
            Some(Err(failure)) => Err(RestError::new(
                500,
                format!(
                    "IO Error trying to forward REST request to {url}: {}. If that worker runs, check its listeners \
                     and its rest.advertised.host.name.",
                    failure.reason
                ),
            )),
        }
    }

    /// Starts writing a REST request's records to the config store. `ending` determines how the
    /// request is answered afterwards. Fails with 413 if a record is too large.
    pub(super) fn write_config(
        &mut self,
        entries: Vec<Entry>,
        ending: ResponseCondition,
    ) -> Result<StepOutcome, RestError> {
        if entries.iter().any(|entry| {
            entry.key.len() + entry.value.as_ref().map_or(0, |value| value.len()) > ENTRY_BYTES_MAX
        }) {
            return Err(RestError::new(
                413,
                format!(
                    "The configuration of a connector or a task has at most {ENTRY_BYTES_MAX} bytes."
                ),
            ));
        }

        Ok(StepOutcome::Step(if entries.is_empty() {
            Step::Ending(ending)
        } else {
            Step::Storing(self.stores.write_config(&mut self.io, entries), ending)
        }))
    }
}

/// Builds the HTTP 500 error for a request that fails because the worker is shutting down.
fn shutdown_error() -> RestError {
    RestError::new(500, "Worker is shutting down")
}
