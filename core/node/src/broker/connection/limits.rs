//! The client quotas that a connection checks with [`Quotas`](crate::broker::Quotas) before it
//! answers.

use std::sync::Arc;

use ottla_base::time::Instant;
use ottla_log::LogStore;
use ottla_protocol::ApiKey;
use ottla_protocol::messages::FetchResponse;

use super::Connection;
use crate::broker::fetch_sessions::Unanswered;
use crate::broker::quotas::{QuotasEvent, Use, set_throttle_time};
use crate::broker::request::Request;
use crate::broker::{Message, api};
use crate::coordinator::Token;
use crate::machine::{Cx, Effect, Frame};
use crate::metadata::quotas::{ClientQuotasImage, QuotaKind};

/// The kinds of quota that are set for at least one client.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Limits {
    produce: bool,
    fetch: bool,
    request: bool,
}

/// A response that waits for its throttle time.
#[derive(Clone, Debug)]
pub(crate) struct ThrottledResponse<S: LogStore> {
    /// The response; `None` if nothing is to be sent.
    pub answer: Option<Frame<S::Slice>>,
    /// The throttle time that the controller has already imposed, in ms.
    pub throttle_ms: i32,
    /// The state that undoes a Fetch response's changes to its session, if the client is throttled.
    pub unanswered: Option<Unanswered>,
}

impl Limits {
    /// Notes for each kind of quota (produce, fetch and request) whether it is configured for at
    /// least one client.
    pub(crate) fn new(quotas: &ClientQuotasImage) -> Self {
        Self {
            produce: quotas.is_limited(QuotaKind::Produce),
            fetch: quotas.is_limited(QuotaKind::Fetch),
            request: quotas.is_limited(QuotaKind::Request),
        }
    }

    /// Tells whether a byte-rate or request-time quota applies to the connection's Produce
    /// requests. If so, those requests are handled one at a time.
    pub(crate) fn of_produce(self) -> bool {
        self.produce || self.request
    }
}

impl<S: LogStore> Connection<S> {
    /// Reports a request's usage to `Quotas` if a quota may apply. Returns whether it did, in which
    /// case the response must wait for its throttle time.
    pub(super) fn start_quota_check(
        &self,
        cx: &mut Cx<'_, S>,
        request: &Request,
        bytes: usize,
        answer: Option<&Frame<S::Slice>>,
    ) -> bool {
        let api = request.api;
        let version = request.version;
        if self.is_exempt(api) {
            self.discard_request_time(cx);
            return false;
        }

        let is_timed = self.limits.request && answer.is_some();
        let produced = (self.limits.produce && api == ApiKey::Produce).then_some(bytes);
        // Kafka counts the length of the frame, and not its header.
        let header_bytes = if api.response_header_version(version) >= 1 {
            5
        } else {
            4
        };
        let fetched = if self.limits.fetch && matches!(api, ApiKey::Fetch | ApiKey::ShareFetch) {
            answer
        } else {
            None
        };
        let fetched = fetched.map(|frame| frame.len.saturating_sub(header_bytes));
        if !self.limits.request && produced.is_none() && fetched.is_none() {
            return false;
        }

        cx.effects
            .tell(Message::Quotas(QuotasEvent::Used(Box::new(Use {
                token: Token {
                    connection: self.id,
                    request: request.id,
                },
                published: Arc::clone(&self.published),
                user: request.context.user(),
                client_id: request.context.client_id.clone(),
                produced,
                fetched,
                is_timed,
            }))));
        true
    }

    /// Tells whether an API is exempt from quotas, as requests between nodes and to the quorum are.
    fn is_exempt(&self, api: ApiKey) -> bool {
        match api {
            ApiKey::WriteTxnMarkers
            | ApiKey::Vote
            | ApiKey::BeginQuorumEpoch
            | ApiKey::EndQuorumEpoch
            | ApiKey::FetchSnapshot
            | ApiKey::UpdateRaftVoter
            | ApiKey::Envelope
            | ApiKey::BrokerRegistration
            | ApiKey::BrokerHeartbeat
            | ApiKey::ControllerRegistration
            | ApiKey::AlterPartition
            | ApiKey::AllocateProducerIds
            | ApiKey::AssignReplicasToDirs => true,
            // The links of other nodes begin with ApiVersions.
            ApiKey::ApiVersions
            | ApiKey::Fetch
            | ApiKey::DescribeQuorum
            | ApiKey::AddRaftVoter
            | ApiKey::RemoveRaftVoter => !api::is_of_brokers(self.apis),
            _ => false,
        }
    }

    /// Charges the time spent on the current event to the client, if request quotas are set.
    pub(super) fn charge_request_time(&self, cx: &mut Cx<'_, S>) {
        if self.limits.request {
            cx.effects.push(Effect::Time(self.id));
        }
    }

    /// Discards the processing time counted towards this connection's request quota. Work for
    /// another broker is exempt from quotas.
    pub(super) fn discard_request_time(&self, cx: &mut Cx<'_, S>) {
        if self.limits.request {
            cx.effects
                .tell(Message::Quotas(QuotasEvent::Forget(self.id)));
        }
    }

    /// Mutes the connection and returns the response with its throttle time. A throttled Fetch gets
    /// an empty response, and its session is rolled back.
    pub(super) fn throttle(
        &mut self,
        now: Instant,
        request: &Request,
        throttled: ThrottledResponse<S>,
        throttle_ms: i32,
    ) -> Option<Frame<S::Slice>> {
        let ThrottledResponse {
            answer,
            throttle_ms: by_controller,
            unanswered,
        } = throttled;
        self.mute(now, request, throttle_ms.max(by_controller));
        if throttle_ms <= by_controller {
            return answer;
        }

        match (answer, unanswered) {
            (Some(_), Some(unanswered)) => {
                let session_id = self.sessions.take_back(unanswered);
                let nothing = FetchResponse {
                    throttle_time_ms: throttle_ms,
                    session_id,
                    ..FetchResponse::default()
                };
                Some(request.respond(&nothing, []))
            }
            (answer, _) => answer.map(|frame| set_throttle_time(request, frame, throttle_ms)),
        }
    }

    /// Throttles the client by taking no requests from this connection for `throttle_ms`. Does
    /// nothing for a forwarded request, since the forwarding broker throttles that client.
    pub(super) fn mute(&mut self, now: Instant, request: &Request, throttle_ms: i32) {
        if throttle_ms > 0 && request.context.envelope.is_none() {
            self.muted_until = self
                .muted_until
                .max(Some(now.plus_ms(i64::from(throttle_ms))));
        }
    }
}
