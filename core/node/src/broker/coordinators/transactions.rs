//! Transaction coordinators beside the partitions of `__transaction_state`.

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
use crate::coordinator::transaction::{
    TransactionCoordinator, TransactionRecord, TransactionRequest, TransactionResponse,
};
use crate::metadata::Published;
use crate::metadata::features::TRANSACTION_VERSION;
use crate::metadata::recovered::first_producer_id;

impl PartitionCoordinator for TransactionCoordinator {
    fn configured(config: &BrokerConfig, published: &Arc<Published>, planted: Planted) -> Self {
        let mut coordinator = Self::new(
            config,
            published.image.features().level(TRANSACTION_VERSION),
            planted,
        );
        coordinator.first_producer_id = first_producer_id(&published.image);
        coordinator
    }

    fn encode(record: &TransactionRecord) -> Result<(Bytes, Option<Bytes>), EncodeError> {
        record.encode()
    }

    fn decode(key: &[u8], value: Option<&[u8]>) -> Result<TransactionRecord, DecodeError> {
        TransactionRecord::decode(key, value)
    }

    fn refusal(request: &TransactionRequest, error: ErrorCode) -> TransactionResponse {
        request.refusal(error)
    }

    fn failed(response: TransactionResponse, error: ErrorCode) -> TransactionResponse {
        response.failed(error)
    }

    fn message<S: LogStore>(token: Token, response: TransactionResponse) -> Message<S> {
        Message::answer(token, Answer::Transaction(response))
    }

    fn unloaded(&mut self) -> Vec<(Token, TransactionResponse)> {
        self.unloaded()
    }

    fn metadata_changed(&mut self, _: Instant, published: &Arc<Published>) {
        self.cluster_version = published.image.features().level(TRANSACTION_VERSION);
        self.first_producer_id = first_producer_id(&published.image);
    }
}
