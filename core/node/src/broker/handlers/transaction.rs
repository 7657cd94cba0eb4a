//! The APIs of the transaction coordinator: sends each transactional id to its coordinator, and
//! merges the responses.

mod add_partitions;
mod describe;
mod producer;

use bytes::Bytes;
use ottla_base::ids::TopicIdPartition;
use ottla_log::LogStore;
use ottla_protocol::{ApiKey, ErrorCode};

use super::{Env, Handled, Outcome, Pending};
use crate::broker::internal_topics::{self, TRANSACTION_TOPIC};
use crate::broker::request::Request;
use crate::broker::{Message, ShardEvent};
use crate::coordinator::transaction::{TransactionRequest, TransactionResponse};

/// The responses collected so far for a request that was split among transaction coordinators, such
/// as one that lists or describes transactions.
#[derive(Clone, Debug)]
pub(crate) struct Gathered {
    /// The undecoded request body, which gives the order of descriptions and the filters of lists.
    body: Bytes,
    answers: Vec<TransactionResponse>,
    waiting: usize,
}

/// Handles a request of the transaction APIs by sending it to the coordinators of its transactional
/// ids. An InitProducerId without such an id goes to the controller.
pub(crate) fn handle<S: LogStore>(
    env: &mut Env<'_, '_, S>,
    request: &Request,
    body: Bytes,
) -> Handled<S> {
    let mut gathered = Gathered {
        body: body.clone(),
        answers: Vec::new(),
        waiting: 0,
    };
    let asked = match request.api {
        ApiKey::InitProducerId => {
            match producer::init(env.config, &request.decode(body.clone())?) {
                Some(asked) => vec![asked],
                None => return super::forward::handle(env, request, body),
            }
        }
        ApiKey::EndTxn => vec![Ok(producer::end(request.version, &request.decode(body)?))],
        ApiKey::AddOffsetsToTxn => vec![Ok(add_partitions::of_group(env, &request.decode(body)?))],
        ApiKey::AddPartitionsToTxn => {
            add_partitions::steps(env.image(), request.version, request.decode(body)?)
        }
        ApiKey::DescribeTransactions => describe::questions(&describe::ids(request.decode(body)?)),
        _ => {
            for id in describe::coordinators_here(env) {
                gathered.send_to_coordinator(env, request, id, TransactionRequest::List);
            }
            Vec::new()
        }
    };

    for asked in asked {
        match asked.and_then(|asked| route(env, asked)) {
            Ok((id, asked)) => gathered.send_to_coordinator(env, request, id, asked),
            Err(refusal) => gathered.answers.push(refusal),
        }
    }
    gathered.reply_or_wait(env, request)
}

/// Adds one transaction coordinator's result to `gathered`. Responds to the client once every
/// coordinator that was asked has answered.
pub(crate) fn resume<S: LogStore>(
    env: &Env<'_, '_, S>,
    request: &Request,
    mut gathered: Gathered,
    answer: TransactionResponse,
) -> Handled<S> {
    gathered.answers.push(answer);
    gathered.waiting = gathered.waiting.saturating_sub(1);
    gathered.reply_or_wait(env, request)
}

/// A request for a coordinator, or the broker's own refusal of it.
type ValidatedRequest = Result<TransactionRequest, TransactionResponse>;

/// Finds the coordinator partition of the request's transactional id, or returns an error response
/// if it is not led here.
fn route<S: LogStore>(
    env: &Env<'_, '_, S>,
    asked: TransactionRequest,
) -> Result<(TopicIdPartition, TransactionRequest), TransactionResponse> {
    let id = match &asked {
        TransactionRequest::Step(id, _) | TransactionRequest::Describe(id) if !id.is_empty() => id,
        _ => return Err(asked.refusal(ErrorCode::InvalidRequest)),
    };
    match internal_topics::coordinator(env.image(), TRANSACTION_TOPIC, id) {
        Some((partition, leader)) if leader == env.config.node_id => Ok((partition, asked)),
        _ => Err(asked.refusal(ErrorCode::NotCoordinator)),
    }
}

impl Gathered {
    /// Sends a request to the coordinator of partition `id`, and counts its response as
    /// outstanding.
    fn send_to_coordinator<S: LogStore>(
        &mut self,
        env: &mut Env<'_, '_, S>,
        request: &Request,
        id: TopicIdPartition,
        asked: TransactionRequest,
    ) {
        self.waiting += 1;
        let event = ShardEvent::Transaction {
            token: env.token(request),
            partition: id.partition,
            request: asked,
        };
        env.cx.effects.tell(Message::Shard(env.shard_of(id), event));
    }

    /// Responds to a transaction request if all the coordinators asked have answered, and otherwise
    /// keeps it waiting.
    fn reply_or_wait<S: LogStore>(self, env: &Env<'_, '_, S>, request: &Request) -> Handled<S> {
        if self.waiting > 0 {
            return Ok(Outcome::Wait(Box::new(Pending::Transaction(self))));
        }

        let Self { body, answers, .. } = self;
        Ok(Outcome::Reply(match request.api {
            ApiKey::InitProducerId => {
                request.respond(&producer::initialized(request, &answers), [])
            }
            ApiKey::EndTxn => request.respond(&producer::ended(request, &answers), []),
            ApiKey::AddOffsetsToTxn => {
                request.respond(&add_partitions::group_added(request, &answers), [])
            }
            ApiKey::AddPartitionsToTxn => {
                request.respond(&add_partitions::added(request, answers), [])
            }
            ApiKey::DescribeTransactions => request.respond(
                &describe::described(&describe::ids(request.decode(body)?), answers),
                [],
            ),
            _ => {
                let access = env.access(&request.context);
                request.respond(
                    &describe::listed(&request.decode(body)?, access, env.cx.now.wall, answers),
                    [],
                )
            }
        }))
    }
}

/// Returns the error's code for the request's API version. `PRODUCER_FENCED` becomes
/// `INVALID_PRODUCER_EPOCH` for clients from before KIP-588, which do not know it.
fn compatible_error_code(request: &Request, error: ErrorCode) -> i16 {
    let known_from = if request.api == ApiKey::InitProducerId {
        4
    } else {
        2
    };
    match error {
        ErrorCode::ProducerFenced if request.version < known_from => {
            ErrorCode::InvalidProducerEpoch.code()
        }
        error => error.code(),
    }
}
