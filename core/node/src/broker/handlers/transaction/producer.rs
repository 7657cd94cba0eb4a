//! InitProducerId and EndTxn: both answer with the id and epoch that the producer goes on with.

use ottla_protocol::ErrorCode;
use ottla_protocol::messages::{
    EndTxnRequest, EndTxnResponse, InitProducerIdRequest, InitProducerIdResponse,
};

use super::{ValidatedRequest, compatible_error_code};
use crate::broker::request::Request;
use crate::config::BrokerConfig;
use crate::coordinator::Producer;
use crate::coordinator::transaction::{
    EPOCH_BUMP_VERSION, Step, TransactionRequest, TransactionResponse,
};

/// The first version of EndTxn whose producer expects a new epoch (KIP-890).
const END_TXN_EPOCH_VERSION: i16 = 5;

/// Validates an InitProducerId request for the transaction coordinator. Returns `None` if it has no
/// transactional id, since such a producer gets its producer id without a coordinator.
pub(crate) fn init(
    config: &BrokerConfig,
    asked: &InitProducerIdRequest,
) -> Option<ValidatedRequest> {
    let refuse = |error| Some(Err(TransactionResponse::Producer(Err(error))));
    let current = match (asked.producer_id, asked.producer_epoch) {
        (-1, -1) => None,
        (-1, _) | (_, -1) => return refuse(ErrorCode::InvalidRequest),
        (id, epoch) => Some(Producer { id, epoch }),
    };
    let id = asked.transactional_id.as_ref()?;
    let timeout_ms = (!asked.enable2_pc).then_some(asked.transaction_timeout_ms);

    if id.is_empty() {
        refuse(ErrorCode::InvalidRequest)
    } else if asked.enable2_pc && !config.transaction_two_phase_commit_enable {
        refuse(ErrorCode::TransactionalIdAuthorizationFailed)
    } else if asked.keep_prepared_txn {
        // Apache Kafka 4.4 does not support `keepPreparedTxn` (KIP-939) either.
        refuse(ErrorCode::UnsupportedVersion)
    } else if timeout_ms.is_some_and(|ms| !(1..=config.transaction_max_timeout_ms).contains(&ms)) {
        refuse(ErrorCode::InvalidTransactionTimeout)
    } else {
        Some(Ok(TransactionRequest::Step(
            id.detached(),
            Step::Init {
                timeout_ms,
                current,
            },
        )))
    }
}

/// Converts a client's EndTxn request into the transaction coordinator's internal request type.
pub(crate) fn end(version: i16, asked: &EndTxnRequest) -> TransactionRequest {
    let step = Step::End {
        producer: Producer {
            id: asked.producer_id,
            epoch: asked.producer_epoch,
        },
        is_commit: asked.committed,
        version: if version >= END_TXN_EPOCH_VERSION {
            EPOCH_BUMP_VERSION
        } else {
            0
        },
    };
    TransactionRequest::Step(asked.transactional_id.detached(), step)
}

/// Builds the InitProducerId response from the transaction coordinator's result.
pub(crate) fn initialized(
    request: &Request,
    answers: &[TransactionResponse],
) -> InitProducerIdResponse {
    let (error_code, Producer { id, epoch }) = outcome(request, answers);
    InitProducerIdResponse {
        error_code,
        producer_id: id,
        producer_epoch: epoch,
        ..Default::default()
    }
}

/// Builds the EndTxn response from the coordinator's result.
pub(crate) fn ended(request: &Request, answers: &[TransactionResponse]) -> EndTxnResponse {
    let (error_code, Producer { id, epoch }) = outcome(request, answers);
    EndTxnResponse {
        error_code,
        producer_id: id,
        producer_epoch: epoch,
        ..Default::default()
    }
}

/// Extracts the error code and the producer id and epoch from the coordinator's single result.
fn outcome(request: &Request, answers: &[TransactionResponse]) -> (i16, Producer) {
    match answers {
        [TransactionResponse::Producer(Ok(producer))] => (0, *producer),
        [TransactionResponse::Producer(Err(error))] => {
            (compatible_error_code(request, *error), Producer::NONE)
        }
        _ => (ErrorCode::UnknownServerError.code(), Producer::NONE),
    }
}
