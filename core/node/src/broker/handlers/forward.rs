//! Forwards requests to the controller, and returns its responses to the client.

use bytes::Bytes;
use ottla_log::LogStore;
use ottla_protocol::messages::{
    ElectLeadersResponse, InitProducerIdResponse, UpdateFeaturesResponse,
};
use ottla_protocol::{ApiKey, ErrorCode};

use super::{Env, Handled, Outcome, Pending, delegation_tokens};
use crate::broker::Message;
use crate::broker::quotas::throttle_time;
use crate::broker::request::Request;
use crate::controller::{ControllerEvent, ControllerRequest, ControllerResponse};

/// Decodes a request and forwards it to the controller, or refuses it if it has already timed out.
pub(crate) fn handle<S: LogStore>(
    env: &mut Env<'_, '_, S>,
    request: &Request,
    body: Bytes,
) -> Handled<S> {
    let asked = ControllerRequest::decode(request.api, request, body)?;
    if asked.is_late() {
        return resume(request, asked.refusal(ErrorCode::RequestTimedOut));
    }
    Ok(ask(env, request, asked))
}

/// Passes `asked` to this node's controller state machine. Returns an outcome that suspends the
/// client's `request` until the controller responds.
pub(crate) fn ask<S: LogStore>(
    env: &mut Env<'_, '_, S>,
    request: &Request,
    asked: ControllerRequest,
) -> Outcome<S> {
    env.cx
        .effects
        .tell(Message::Controller(ControllerEvent::Request {
            token: env.token(request),
            context: request.context.clone(),
            request: Box::new(asked),
            version: Some(request.version),
        }));
    Outcome::Wait(Box::new(Pending::Controller))
}

/// Builds the InitProducerId response for a new producer id or an error.
fn producer_id_response(given: Result<i64, ErrorCode>) -> InitProducerIdResponse {
    match given {
        Ok(producer_id) => InitProducerIdResponse {
            producer_id,
            producer_epoch: 0,
            ..Default::default()
        },
        Err(error) => InitProducerIdResponse {
            error_code: error.code(),
            producer_id: -1,
            producer_epoch: -1,
            ..InitProducerIdResponse::default()
        },
    }
}

/// Completes a request that was forwarded to the controller, by encoding the controller's response
/// for the client.
pub(crate) fn resume<S: LogStore>(request: &Request, response: ControllerResponse) -> Handled<S> {
    let frame = match response {
        ControllerResponse::ElectLeaders(mut answer) => {
            if request.version < 1 {
                answer.error_code = 0;
            }
            request.respond(&answer, [])
        }
        ControllerResponse::NextProducerId(id) => {
            request.respond(&producer_id_response(Ok(id)), [])
        }
        ControllerResponse::CreateDelegationToken(answer) => {
            delegation_tokens::created(request, answer)
        }
        // The forwarding broker looks for the active controller.
        ControllerResponse::Failed(error) if request.context.envelope.is_some() => {
            request.refuse_envelope(error)
        }
        ControllerResponse::Failed(error) => return respond_with_error(request, error),
        other => other
            .frame(request)
            .ok_or_else(|| format!("{}: another answer", request.api))?,
    };
    let throttle_ms = throttle_time(request, &frame);
    Ok(Outcome::Throttled(frame, throttle_ms))
}

/// Responds with `error` to a request that the controller has failed as a whole. If the response
/// cannot carry the error, the connection is closed instead, so that the client retries.
fn respond_with_error<S: LogStore>(request: &Request, error: ErrorCode) -> Handled<S> {
    let error_code = error.code();
    Ok(Outcome::Reply(match request.api {
        ApiKey::InitProducerId => request.respond(&producer_id_response(Err(error)), []),
        ApiKey::UpdateFeatures => request.respond(
            &UpdateFeaturesResponse {
                error_code,
                ..UpdateFeaturesResponse::default()
            },
            [],
        ),
        ApiKey::ElectLeaders if request.version >= 1 => request.respond(
            &ElectLeadersResponse {
                error_code,
                ..ElectLeadersResponse::default()
            },
            [],
        ),
        _ => {
            return Err(format!(
                "{}: the metadata log failed with {error:?}",
                request.api
            ));
        }
    }))
}
