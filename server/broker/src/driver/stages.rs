//! The time of Produce requests in a shard. A machine has one reading of the clock for each event,
//! so the driver measures around it.

use std::collections::HashMap;
use std::sync::Arc;

use ottla_base::time::Instant;
use ottla_node::broker::data::{DataRequest, DataResponse};
use ottla_node::broker::shard::Content;
use ottla_node::broker::{ConnectionEvent, Message, Shard, ShardEvent};
use ottla_node::coordinator::Token;
use ottla_node::machine::{Cx, Effect, Machine};
use ottla_node::metrics::ProduceStage;

use super::Clock;
use super::meters::Meters;
use crate::store::Durable;

/// A shard, and the stages of its Produce requests.
#[derive(Debug)]
pub(super) struct TimedShard<S: Durable> {
    shard: Shard<S>,
    clock: Clock,
    meters: Arc<Meters>,
    /// Requests that are appended and not answered yet. The shard answers each, at the latest when
    /// its time has run out.
    appended_at: HashMap<Token, Instant>,
}

/// A shard's event in its mailbox.
#[derive(Debug)]
pub(super) struct Posted {
    event: ShardEvent,
    /// A Produce request, and when it was posted.
    produce: Option<(Token, Instant)>,
}

impl<S: Durable> TimedShard<S> {
    pub(super) fn new(shard: Shard<S>, clock: Clock, meters: Arc<Meters>) -> Self {
        Self { shard, clock, meters, appended_at: HashMap::new() }
    }

    fn produce(&mut self, cx: &mut Cx<'_, S>, event: ShardEvent, (token, posted_at): (Token, Instant)) {
        let (began, appending_before) = (cx.now.monotonic, cx.store.appending());
        self.shard.handle(cx, event);
        let ended = self.clock.monotonic();
        let appending = cx.store.appending().saturating_sub(appending_before);
        let appending_us = u64::try_from(appending.as_micros()).unwrap_or(u64::MAX);
        let mut meters = self.meters.requests_of(token.connection.0);
        meters.passed(ProduceStage::Received, began.0.saturating_sub(posted_at.0));
        meters.passed(ProduceStage::Validated, ended.0.saturating_sub(began.0).saturating_sub(appending_us));
        meters.passed(ProduceStage::Appended, appending_us);
        self.appended_at.insert(token, ended);
    }
}

impl<S: Durable> Machine<S> for TimedShard<S> {
    type Event = Posted;

    fn handle(&mut self, cx: &mut Cx<'_, S>, Posted { event, produce }: Posted) {
        match produce {
            Some(produce) => self.produce(cx, event, produce),
            None => self.shard.handle(cx, event),
        }
        for token in cx.effects.as_slice().iter().filter_map(acknowledged) {
            let Some(appended_at) = self.appended_at.remove(&token) else { continue };
            let waited_us = cx.now.monotonic.0.saturating_sub(appended_at.0);
            self.meters.requests_of(token.connection.0).passed(ProduceStage::Replicated, waited_us);
        }
    }

    fn deadline(&self) -> Option<Instant> {
        self.shard.deadline()
    }
}

impl Posted {
    pub(super) fn new(event: ShardEvent, clock: &Clock) -> Self {
        let token = match &event {
            ShardEvent::Data { token, request: DataRequest::Produce { .. } } => Some(*token),
            ShardEvent::Transactional(write) => {
                matches!(write.content, Content::Records { .. }).then_some(write.token)
            }
            _ => None,
        };
        Self { event, produce: token.map(|token| (token, clock.monotonic())) }
    }
}

/// The Produce request that an effect answers.
fn acknowledged<S: Durable>(effect: &Effect<S>) -> Option<Token> {
    let Effect::Tell(Message::Connection(connection, event)) = effect else { return None };
    let ConnectionEvent::Shard { request, response: DataResponse::Produced(_), .. } = event else {
        return None;
    };
    Some(Token { connection: *connection, request: *request })
}
