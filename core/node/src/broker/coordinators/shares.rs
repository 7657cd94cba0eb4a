//! Share coordinators beside the partitions of `__share_group_state`.

use std::sync::Arc;

use bytes::Bytes;
use ottla_base::time::Instant;
use ottla_log::LogStore;
use ottla_planted::Planted;
use ottla_protocol::{DecodeError, EncodeError, ErrorCode};

use super::partition::PartitionCoordinator;
use crate::broker::{Answer, Message};
use crate::config::BrokerConfig;
use crate::coordinator::Token;
use crate::coordinator::share::{ShareCoordinator, ShareRecord, StateRequest, StateResponse};
use crate::metadata::Published;

impl PartitionCoordinator for ShareCoordinator {
    fn configured(config: &BrokerConfig, published: &Arc<Published>, _: Planted) -> Self {
        Self::new(config, published.clone())
    }

    fn encode(record: &ShareRecord) -> Result<(Bytes, Option<Bytes>), EncodeError> {
        record.encode()
    }

    fn decode(key: &[u8], value: Option<&[u8]>) -> Result<ShareRecord, DecodeError> {
        ShareRecord::decode(key, value)
    }

    fn refusal(request: &StateRequest, error: ErrorCode) -> StateResponse {
        StateResponse::refusal(request.key.clone(), error)
    }

    fn failed(response: StateResponse, error: ErrorCode) -> StateResponse {
        StateResponse::refusal(response.key, error)
    }

    fn message<S: LogStore>(token: Token, response: StateResponse) -> Message<S> {
        Message::answer(token, Answer::ShareState(response))
    }

    fn unloaded(&mut self) -> Vec<(Token, StateResponse)> {
        Vec::new()
    }

    fn metadata_changed(&mut self, _: Instant, published: &Arc<Published>) {
        self.published = published.clone();
    }

    fn write_timeout_ms(config: &BrokerConfig) -> i32 {
        config.share_coordinator_write_timeout_ms
    }
}
