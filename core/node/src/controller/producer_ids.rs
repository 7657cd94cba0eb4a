//! [`ProducerIds`]: the producer ids that a broker may give while another node is the active
//! controller (KIP-730).

use ottla_base::ids::ConnectionId;
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::{AllocateProducerIdsRequest, AllocateProducerIdsResponse};

use super::{ControllerRequest, ControllerResponse};
use crate::coordinator::Token;

/// The token of this node's own requests for a block of ids.
pub(crate) const TOKEN: Token = Token {
    connection: ConnectionId::BROKER,
    request: u64::MAX,
};

/// The block of producer ids that the active controller has allocated to this broker, and the
/// requests that wait for the next block.
#[derive(Clone, Debug, Default)]
pub(crate) struct ProducerIds {
    block: std::ops::Range<i64>,
    waiting: Vec<Token>,
}

impl ProducerIds {
    /// Returns the next producer id of the allocated block. If the block is used up, queues the
    /// request's `token` to wait for a new block and returns `None`.
    pub(crate) fn next(&mut self, token: Token) -> Option<i64> {
        let id = self.block.next();
        if id.is_none() {
            self.waiting.push(token);
        }
        id
    }

    /// Returns the AllocateProducerIds request to send when the first client starts waiting for a
    /// producer id. Returns `None` for later waiters, since a new block of ids has already been
    /// requested.
    pub(crate) fn wanted(&self, broker_id: i32, broker_epoch: i64) -> Option<ControllerRequest> {
        let request = AllocateProducerIdsRequest {
            broker_id,
            broker_epoch,
        };
        (self.waiting.len() == 1).then_some(ControllerRequest::AllocateProducerIds(request))
    }

    /// Handles the controller's response to AllocateProducerIds, and returns the replies to the
    /// requests waiting for a producer id. Each gets an id from the new block, or a retriable error
    /// if none is left.
    pub(crate) fn answered(
        &mut self,
        response: &ControllerResponse,
    ) -> Vec<(Token, ControllerResponse)> {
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
            // Apache Kafka returns this retriable error too.
            None => (
                token,
                ControllerResponse::Failed(ErrorCode::CoordinatorLoadInProgress),
            ),
        };
        std::mem::take(&mut self.waiting)
            .into_iter()
            .map(answer)
            .collect()
    }
}
