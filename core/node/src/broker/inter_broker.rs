//! [`InterBrokerSender`]: sends a shard's calls to other brokers, and returns their responses.
//!
//! A broker serves one request of a connection at a time. So each kind of call has one request
//! under way, and the calls that gather meanwhile share the next request.

mod peers;
mod records;
mod shares;
mod transactions;

use std::collections::VecDeque;

use ottla_base::small_map::SmallMap;
use ottla_base::time::Instant;
use ottla_client::network::{Lane, Network, Reply, RequestId, Target};
use ottla_protocol::messages::{
    DeleteShareGroupStateRequest, InitializeShareGroupStateRequest, ReadShareGroupStateRequest,
    ReadShareGroupStateSummaryRequest, WriteShareGroupStateRequest,
};
use ottla_protocol::{ErrorCode, Request, Response};

pub(super) use self::peers::PeerFetch;
pub(super) use self::records::ProduceCall;
pub(super) use self::shares::HighWatermarkCall;
use self::shares::StateCall;
pub(super) use self::transactions::{AddPartitionsCall, MarkerCall};
use super::Answer;
use crate::coordinator::Token;
use crate::partition::api::{ListOffsetsPart, WatchPart};

/// The most calls in one request.
const BATCH_MAX: usize = 256;

/// An operation on another broker that can be batched with others of its kind into one request.
pub(super) trait Call: Sized {
    type Request: Request + Send + Sync + 'static;
    type Response: Response;
    const LANE: Lane;
    const VERSIONS: (i16, i16);

    /// Tells whether this call and `other` can be batched into one inter-broker request. Their
    /// results must be distinguishable in the response.
    fn goes_with(&self, other: &Self) -> bool;
    /// Adds this call to the batched request that will be sent to the other broker.
    fn add_to(&self, request: &mut Self::Request);
    /// Converts another broker's response, or the error of the whole request, into this call's
    /// result.
    fn answer(self, response: Result<&Self::Response, ErrorCode>) -> Answer;
}

/// The queued and in-flight calls of type `C` that this broker makes to other brokers, with one
/// queue for each destination.
#[derive(Clone, Debug)]
pub(super) struct CallQueues<C>(SmallMap<Target, Line<C>>);

/// A queue of requests of one kind to another broker. They are sent in batches, with one batch in
/// flight at a time.
#[derive(Clone, Debug)]
struct Line<C> {
    queued: VecDeque<(Token, C)>,
    sent: Option<(RequestId, Vec<(Token, C)>)>,
}

/// A type-erased interface to [`CallQueues`], which batches this broker's pending requests of one
/// kind to other brokers.
trait AnyCallQueues {
    /// Batches queued calls into a request for each broker that has none in flight.
    fn send(&mut self, now: Instant, network: &mut Network, timeout_ms: i64);
    /// Splits another broker's response into one result for each call that was batched into the
    /// request. Returns `None` if the request was not sent from these queues.
    fn replied(&mut self, reply: &Reply) -> Option<Vec<(Token, Answer)>>;
    /// Disconnects from a fenced broker, and fails all pending requests to it with
    /// `NetworkException`. Returns each failure with the token of the requester to answer.
    fn give_up(&mut self, target: &Target, network: &mut Network) -> Vec<(Token, Answer)>;
    fn is_empty(&self) -> bool;
}

/// The sender of a shard's calls to other brokers, batched by kind and broker. Every call gets
/// exactly one result, at the latest when its request times out.
#[derive(Clone, Debug, Default)]
pub(super) struct InterBrokerSender {
    pub markers: CallQueues<MarkerCall>,
    pub(crate) additions: CallQueues<AddPartitionsCall>,
    pub(crate) initializations: CallQueues<StateCall<InitializeShareGroupStateRequest>>,
    pub reads: CallQueues<StateCall<ReadShareGroupStateRequest>>,
    pub writes: CallQueues<StateCall<WriteShareGroupStateRequest>>,
    pub deletions: CallQueues<StateCall<DeleteShareGroupStateRequest>>,
    pub summaries: CallQueues<StateCall<ReadShareGroupStateSummaryRequest>>,
    pub ends: CallQueues<HighWatermarkCall>,
    pub produces: CallQueues<ProduceCall>,
    pub(crate) metadata_offsets: CallQueues<ListOffsetsPart>,
    pub(crate) metadata_reads: CallQueues<WatchPart>,
    pub(crate) peer_fetches: CallQueues<PeerFetch>,
}

impl InterBrokerSender {
    /// Returns the queues of all kinds of request to other brokers, such as transaction markers and
    /// share group state writes.
    #[inline]
    fn all_queues(&mut self) -> [&mut dyn AnyCallQueues; 12] {
        [
            &mut self.markers,
            &mut self.additions,
            &mut self.initializations,
            &mut self.reads,
            &mut self.writes,
            &mut self.deletions,
            &mut self.summaries,
            &mut self.ends,
            &mut self.produces,
            &mut self.metadata_offsets,
            &mut self.metadata_reads,
            &mut self.peer_fetches,
        ]
    }

    /// Tells whether all queues of requests to other brokers are empty.
    #[inline]
    pub(crate) fn is_idle(&mut self) -> bool {
        self.all_queues().iter().all(|calls| calls.is_empty())
    }

    /// Batches the queued calls into requests, and sends them. Each broker has at most one request
    /// of each kind in flight.
    #[inline]
    pub(crate) fn send(&mut self, now: Instant, network: &mut Network, timeout_ms: i64) {
        if self.is_idle() {
            return;
        }
        self.all_queues()
            .into_iter()
            .for_each(|calls| calls.send(now, network, timeout_ms));
    }

    /// Fails the pending calls to `target`, a fenced broker, so that their callers retry with the
    /// next leader. Otherwise a hung broker could keep a transaction open for `request.timeout.ms`.
    pub(crate) fn give_up(
        &mut self,
        target: &Target,
        network: &mut Network,
    ) -> Vec<(Token, Answer)> {
        self.all_queues()
            .into_iter()
            .flat_map(|calls| calls.give_up(target, network))
            .collect()
    }

    /// Handles another broker's reply to a request that batched several calls. Returns each call's
    /// result with its caller's token, or `None` if the request was not this sender's.
    #[inline]
    pub(crate) fn replied(&mut self, reply: &Reply) -> Option<Vec<(Token, Answer)>> {
        if self.is_idle() {
            return None;
        }
        self.all_queues()
            .into_iter()
            .find_map(|calls| calls.replied(reply))
    }
}

impl<C> CallQueues<C> {
    /// Queues `call` for the next request to the broker `target`. `token` identifies the caller
    /// that gets the result.
    pub(crate) fn add(&mut self, target: Target, token: Token, call: C) {
        let line = self.0.or_insert_with(target, || Line {
            queued: VecDeque::new(),
            sent: None,
        });
        line.queued.push_back((token, call));
    }
}

impl<C> Default for CallQueues<C> {
    fn default() -> Self {
        Self(SmallMap::new())
    }
}

impl<C: Call> AnyCallQueues for CallQueues<C> {
    fn send(&mut self, now: Instant, network: &mut Network, timeout_ms: i64) {
        for (target, line) in self.0.iter_mut().filter(|(_, line)| line.sent.is_none()) {
            let mut request = C::Request::default();
            let mut batch = Vec::<(Token, C)>::new();
            while let Some((token, call)) = line.queued.pop_front_if(|(_, call)| {
                batch.len() < BATCH_MAX && batch.iter().all(|(_, other)| call.goes_with(other))
            }) {
                call.add_to(&mut request);
                batch.push((token, call));
            }

            let id = network.send_on(
                now,
                (target, C::LANE),
                C::VERSIONS,
                request,
                timeout_ms,
                true,
            );
            line.sent = Some((id, batch));
        }
    }

    fn replied(&mut self, reply: &Reply) -> Option<Vec<(Token, Answer)>> {
        let line = self
            .0
            .values_mut()
            .find(|line| line.sent.as_ref().is_some_and(|sent| sent.0 == reply.id))?;
        let (_, mut batch) = line.sent.take()?;
        let response = reply.decode::<C::Response>().ok();
        if response.is_none() {
            // The broker may be gone, so the queued calls fail too and their callers look up the
            // leader again.
            batch.extend(line.queued.drain(..));
        }

        self.0
            .retain(|_, line| line.sent.is_some() || !line.queued.is_empty());
        let response = response.as_ref().ok_or(ErrorCode::NetworkException);
        Some(
            batch
                .into_iter()
                .map(|(token, call)| (token, call.answer(response)))
                .collect(),
        )
    }

    fn give_up(&mut self, target: &Target, network: &mut Network) -> Vec<(Token, Answer)> {
        let Some(Line { queued, sent }) = self.0.remove(target) else {
            return Vec::new();
        };
        network.disconnect(target, C::LANE, "the broker is fenced");
        let calls = sent.into_iter().flat_map(|(_, batch)| batch).chain(queued);
        calls
            .map(|(token, call)| (token, call.answer(Err(ErrorCode::NetworkException))))
            .collect()
    }

    #[inline]
    fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

/// Converts the error code of an entry in another broker's response. `None`, for an entry that the
/// response lacks, becomes `UNKNOWN_SERVER_ERROR`.
fn error_of(code: Option<i16>) -> ErrorCode {
    code.map_or(ErrorCode::UnknownServerError, ErrorCode::of)
}
