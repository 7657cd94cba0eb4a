//! A request over many partitions: shards respond part by part, and the response is sent when all
//! have.

use ottla_log::LogStore;
use ottla_protocol::Response;

use super::{Env, Outcome, Pending};
use crate::broker::fan_out::FanOut;
use crate::broker::request::Request;
use crate::broker::{Message, ShardEvent};
use crate::partition::api::DataRequest;

/// A response that is assembled from the results of several shards. `P` is a part's position in the
/// response, by default (topic, partition).
#[derive(Clone, Debug)]
pub(crate) struct PartialAnswer<R, P = (usize, usize)> {
    /// The response being built.
    pub response: R,
    /// The position of each part in the response.
    pub places: Places<P>,
    waiting: usize,
}

/// The position in the response at which each partition's result belongs, for a request that is
/// split among shards. Shards identify a result by its index in this list.
#[derive(Clone, Debug)]
pub(crate) struct Places<P>(Vec<P>);

impl<P> Places<P> {
    /// Remembers where the next partition's result belongs in the response, and returns the index
    /// that identifies it.
    pub(crate) fn add(&mut self, place: P) -> usize {
        self.0.push(place);
        self.0.len() - 1
    }
}

impl<R: Response, P: Copy> PartialAnswer<R, P> {
    /// Creates an empty response, to be filled in as partial results arrive.
    pub(crate) fn new() -> Self {
        Self {
            response: R::default(),
            places: Places(Vec::new()),
            waiting: 0,
        }
    }

    /// Fans a client's request out to the shards that hold its partitions, or responds at once if
    /// there are none. The closure `ask` builds each shard's request. The closure `wait` wraps this
    /// unfinished response so that it can be parked until the shards reply.
    pub(crate) fn ask<S: LogStore, Part>(
        mut self,
        env: &mut Env<'_, '_, S>,
        request: &Request,
        fan_out: FanOut<'_, Part>,
        ask: impl Fn(Vec<Part>) -> DataRequest,
        wait: impl FnOnce(Self) -> Pending<S>,
    ) -> Outcome<S> {
        let token = env.token(request);
        self.tell(env, fan_out, |parts| ShardEvent::Data {
            token,
            request: ask(parts),
        });
        self.respond_or_wait(request, wait)
    }

    /// Sends each shard its share of a request, as grouped in `fan_out`. `event` wraps one shard's
    /// share in a message. This response then awaits one reply from each of those shards.
    pub(crate) fn tell<S: LogStore, Part>(
        &mut self,
        env: &mut Env<'_, '_, S>,
        fan_out: FanOut<'_, Part>,
        event: impl Fn(Vec<Part>) -> ShardEvent,
    ) {
        self.waiting = fan_out.len();
        for (shard, parts) in fan_out.into_parts() {
            env.cx.effects.tell(Message::Shard(shard, event(parts)));
        }
    }

    /// Merges one shard's results, `parts`, into a response gathered from several shards. `fill`
    /// writes each result at its position. Replies once every shard has answered; until then,
    /// `wait` wraps `self` as a request that keeps waiting.
    pub(crate) fn answered<S: LogStore, A>(
        mut self,
        request: &Request,
        parts: Vec<(usize, A)>,
        fill: impl Fn(&mut R, P, A),
        wait: impl FnOnce(Self) -> Pending<S>,
    ) -> Outcome<S> {
        self.fill(parts, fill);
        self.respond_or_wait(request, wait)
    }

    /// Merges one shard's results into the response, and counts that shard as done. `fill` is
    /// called with each result and its position in the response.
    pub(crate) fn fill<A>(&mut self, parts: Vec<(usize, A)>, fill: impl Fn(&mut R, P, A)) {
        for (index, answer) in parts {
            if let Some(place) = self.places.0.get(index) {
                fill(&mut self.response, *place, answer);
            }
        }
        self.waiting = self.waiting.saturating_sub(1);
    }

    /// Tells whether every shard has supplied its part of the response.
    pub(crate) fn is_whole(&self) -> bool {
        self.waiting == 0
    }

    /// Responds if no shard's results are outstanding, and otherwise keeps waiting.
    fn respond_or_wait<S: LogStore>(
        self,
        request: &Request,
        wait: impl FnOnce(Self) -> Pending<S>,
    ) -> Outcome<S> {
        match self.waiting {
            0 => Outcome::Reply(request.respond(&self.response, [])),
            _ => Outcome::Wait(Box::new(wait(self))),
        }
    }
}
