//! [`ProducerIds`]: the producer ids that a broker may give while another node is the active
//! controller (KIP-730).

use ottla_base::ids::ConnectionId;
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::{AllocateProducerIdsRequest, AllocateProducerIdsResponse};

use super::{ControllerRequest, ControllerResponse};
use crate::coordinator::Token;

/// The token of this node's own requests for a block of ids.
pub const TOKEN: Token = Token { connection: ConnectionId::BROKER, request: u64::MAX };

/// A block of producer ids, and the requests that wait for the next block.
#[derive(Clone, Debug, Default)]
pub struct ProducerIds {
    block: std::ops::Range<i64>,
    waiting: Vec<Token>,
}

impl ProducerIds {
    /// Returns the next producer id of the allocated block. If the block is used up, queues the
    /// request's `token` to wait for a new block and returns `None`.
    pub fn next(&mut self, token: Token) -> Option<i64> {
        let id = self.block.next();
        if id.is_none() {
            self.waiting.push(token);
        }
        id
    }

    /// Returns an AllocateProducerIds request for a new block of ids, if exactly one client request
    /// is waiting for an id. Thus only the first waiting request triggers an allocation.
    pub fn wanted(&self, broker_id: i32, broker_epoch: i64) -> Option<ControllerRequest> {
        let request = AllocateProducerIdsRequest { broker_id, broker_epoch };
        (self.waiting.len() == 1).then_some(ControllerRequest::AllocateProducerIds(request))
    }

    /// Handles the controller's response to AllocateProducerIds, and gives each waiting request an
    /// id from the new block. A request left without an id gets a retriable error.
    pub fn answered(&mut self, response: &ControllerResponse) -> Vec<(Token, ControllerResponse)> {
        if let ControllerResponse::AllocateProducerIds(AllocateProducerIdsResponse {
            error_code: 0,
            producer_id_start: start,
            producer_id_len,
            ..
        }) = response
        {
            self.block = *start..start.saturating_add(i64::from(*producer_id_len));
        }
        let answer = |token| match self.block.next() {
            Some(id) => (token, ControllerResponse::NextProducerId(id)),
            // As Apache Kafka tells clients: to be tried again.
            None => (token, ControllerResponse::Failed(ErrorCode::CoordinatorLoadInProgress)),
        };
        std::mem::take(&mut self.waiting).into_iter().map(answer).collect()
    }
}
