//! The APIs of share groups, except those for membership (KIP-932).

mod acknowledgements;
mod delivery;
mod jobs;
mod offsets;
mod responses;

use bytes::Bytes;
use ottla_base::ids::ShardId;
use ottla_base::time::Instant;
use ottla_log::LogStore;
use ottla_protocol::ApiKey;
use ottla_protocol::messages::{
    DeleteShareGroupStateRequest, InitializeShareGroupStateRequest, ReadShareGroupStateRequest,
    ReadShareGroupStateSummaryRequest, WriteShareGroupStateRequest,
};

pub(super) use self::offsets::{delete_groups, initialize};
use super::{Env, Handled, Outcome, Pending, Resume};
use crate::broker::internal_topics::{self, SHARE_STATE_TOPIC};
use crate::broker::request::Request;
use crate::broker::shard::ShareRequest;
use crate::broker::{Answer, Message, ShardEvent};
use crate::coordinator::share::{Operation, StateApi, StateResponse};
use crate::request::repeats::Mentions;

/// The state of a share group request that waits for shards or coordinators.
#[derive(Clone, Debug)]
pub(crate) enum Waiting<S: LogStore> {
    Delivery(delivery::Delivery<S>),
    Jobs(jobs::Jobs),
    /// Another broker's request to the share coordinators here.
    State {
        answers: Vec<StateResponse>,
        expected: usize,
        reply: fn(&Request, Vec<StateResponse>) -> Outcome<S>,
    },
}

impl<S: LogStore> Waiting<S> {
    /// Returns when the waiting share group request must be resumed even without a response, if it
    /// has a deadline.
    pub(crate) fn deadline(&self) -> Option<Instant> {
        if let Self::Delivery(delivery) = self {
            delivery.deadline()
        } else {
            None
        }
    }

    /// Wraps a share group request's progress in the outcome that tells the broker to resume the
    /// request later.
    fn wait(self) -> Outcome<S> {
        Outcome::Wait(Box::new(Pending::Share(Box::new(self))))
    }
}

/// Passes a share group request, such as ShareFetch or one about offsets or state, to the handler
/// of its API.
pub(crate) fn handle<S: LogStore>(
    env: &mut Env<'_, '_, S>,
    request: &Request,
    body: Bytes,
) -> Handled<S> {
    match request.api {
        ApiKey::ShareFetch => Ok(delivery::begin(env, request, &request.decode(body)?)),
        ApiKey::ShareAcknowledge => Ok(delivery::begin(
            env,
            request,
            &acknowledgements::as_fetch(request.decode(body)?),
        )),
        ApiKey::InitializeShareGroupState => {
            handle_state_request::<InitializeShareGroupStateRequest, S>(env, request, body)
        }
        ApiKey::ReadShareGroupState => {
            handle_state_request::<ReadShareGroupStateRequest, S>(env, request, body)
        }
        ApiKey::WriteShareGroupState => {
            handle_state_request::<WriteShareGroupStateRequest, S>(env, request, body)
        }
        ApiKey::DeleteShareGroupState => {
            handle_state_request::<DeleteShareGroupStateRequest, S>(env, request, body)
        }
        ApiKey::ReadShareGroupStateSummary => {
            handle_state_request::<ReadShareGroupStateSummaryRequest, S>(env, request, body)
        }
        ApiKey::DescribeShareGroupOffsets => offsets::describe(env, request, request.decode(body)?),
        ApiKey::AlterShareGroupOffsets => offsets::alter(env, request, request.decode(body)?),
        _ => offsets::delete(env, request, request.decode(body)?),
    }
}

/// Continues a waiting share group request with `event`, such as a shard's or coordinator's
/// response.
pub(crate) fn resume<S: LogStore>(
    env: &mut Env<'_, '_, S>,
    request: &Request,
    waiting: Waiting<S>,
    event: Resume<S>,
) -> Handled<S> {
    match waiting {
        Waiting::Delivery(delivery) => Ok(delivery.resume(env, request, event)),
        Waiting::Jobs(jobs) => jobs.resume(env, request, event),
        Waiting::State {
            mut answers,
            expected,
            reply,
        } => {
            if let Resume::Answer(Answer::ShareState(answer)) = event {
                answers.push(answer);
            }

            Ok(if answers.len() < expected {
                Waiting::State {
                    answers,
                    expected,
                    reply,
                }
                .wait()
            } else {
                reply(request, answers)
            })
        }
    }
}

/// Handles a share group state request by sending each partition's part to its share coordinator.
fn handle_state_request<R: StateApi, S: LogStore>(
    env: &mut Env<'_, '_, S>,
    request: &Request,
    body: Bytes,
) -> Handled<S> {
    let mut parts = request.decode::<R>(body)?.parts();
    // Reads and writes cost as much as the partition has batches, and a leader has only one in
    // flight, so repeats are dropped.
    let mut mentions = Mentions::new();
    parts.retain(|part| {
        !matches!(part.operation, Operation::Read | Operation::Write)
            || mentions.admit(part.key.partition)
    });

    let expected = parts.len();
    for part in parts {
        // Without a coordinator, shard 0 responds with the error.
        let found =
            internal_topics::coordinator(env.image(), SHARE_STATE_TOPIC, &part.key.to_string());
        let (shard, partition) =
            found.map_or((ShardId(0), -1), |(id, _)| (env.shard_of(id), id.partition));
        send_to_shard(
            env,
            request,
            shard,
            ShareRequest::Coordinate {
                partition,
                request: part,
            },
        );
    }

    let reply =
        |request: &Request, answers| Outcome::Exempt(request.respond(&R::response(answers), []));
    Ok(if expected == 0 {
        reply(request, Vec::new())
    } else {
        Waiting::State {
            answers: Vec::new(),
            expected,
            reply,
        }
        .wait()
    })
}

/// Sends the share group operation `asked` to `shard`, as part of handling the client's `request`.
fn send_to_shard<S: LogStore>(
    env: &mut Env<'_, '_, S>,
    request: &Request,
    shard: ShardId,
    asked: ShareRequest,
) {
    let event = ShardEvent::Share {
        token: env.token(request),
        request: Box::new(asked),
    };
    env.cx.effects.tell(Message::Shard(shard, event));
}
