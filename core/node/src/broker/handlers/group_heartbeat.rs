//! The heartbeats of consumer, share and streams groups: the broker checks a request's form, the
//! coordinator decides, and the broker has a stream application's internal topics created.

mod form;

use bytes::Bytes;
use ottla_base::time::Instant;
use ottla_log::LogStore;
use ottla_protocol::messages::create_topics_request::CreatableTopic;
use ottla_protocol::messages::{
    ConsumerGroupHeartbeatRequest, CreateTopicsRequest, CreateTopicsResponse, ShareGroupHeartbeatRequest,
    StreamsGroupHeartbeatRequest, StreamsGroupHeartbeatResponse,
};
use ottla_protocol::{ErrorCode, Str};

use super::{Env, Handled, Outcome, Pending, group};
use crate::broker::Message;
use crate::broker::request::Request;
use crate::controller::{ApiError, ControllerEvent, ControllerRequest};
use crate::coordinator::group::{GroupKind, GroupRequest, StreamsStatus};
use crate::metadata::features::{GROUP_VERSION, SHARE_VERSION, STREAMS_VERSION};

/// How long a heartbeat waits for the controller's verdict on internal topics.
const CREATION_WAIT_MS: i32 = 1_000;

pub fn handle<S: LogStore>(
    env: &mut Env<'_, '_, S>,
    request: &Request,
    body: Bytes,
    kind: GroupKind,
) -> Handled<S> {
    let context = request.context.clone();
    let (group, form, asked) = match kind {
        GroupKind::Consumer => {
            let asked: ConsumerGroupHeartbeatRequest = request.decode(body)?;
            let form = form::consumer(&asked, request.version, env.config);
            (asked.group_id.clone(), form, GroupRequest::ConsumerGroupHeartbeat(context, asked))
        }
        GroupKind::Share => {
            let asked: ShareGroupHeartbeatRequest = request.decode(body)?;
            (asked.group_id.clone(), form::share(&asked), GroupRequest::ShareGroupHeartbeat(context, asked))
        }
        GroupKind::Streams => {
            let asked: StreamsGroupHeartbeatRequest = request.decode(body)?;
            (
                asked.group_id.clone(),
                form::streams(&asked),
                GroupRequest::StreamsGroupHeartbeat(context, asked),
            )
        }
    };
    match check_enabled(env, kind).and(form) {
        Ok(()) => group::whole(env, request, &group, asked),
        Err(error) => {
            group::resume(env, request, group::PendingGroupAnswer::Whole, kind.refuse_heartbeat(error))
        }
    }
}

/// Refuses a kind of group whose feature is not finalized, or that this broker does not serve.
pub(super) fn check_enabled<S: LogStore>(env: &Env<'_, '_, S>, kind: GroupKind) -> Result<(), ApiError> {
    let feature = match kind {
        GroupKind::Consumer => GROUP_VERSION,
        GroupKind::Share => SHARE_VERSION,
        GroupKind::Streams => STREAMS_VERSION,
    };
    let is_served = kind == GroupKind::Share || env.config.has_rebalance_protocol(kind.name());
    match is_served && env.image().features.level(feature) >= 1 {
        true => Ok(()),
        false => Err(ApiError::bare(ErrorCode::UnsupportedVersion)),
    }
}

/// The answer to a StreamsGroupHeartbeat, while the controller creates internal topics.
#[derive(Clone, Debug)]
pub struct PendingHeartbeat {
    answer: StreamsGroupHeartbeatResponse,
    pub until: Instant,
}

/// Asks for the topics in the member's name, whatever `auto.create.topics.enable` says.
pub(super) fn create_internal_topics<S: LogStore>(
    env: &mut Env<'_, '_, S>,
    request: &Request,
    answer: StreamsGroupHeartbeatResponse,
    topics: Vec<CreatableTopic>,
) -> Outcome<S> {
    let create = CreateTopicsRequest { topics, timeout_ms: CREATION_WAIT_MS, validate_only: false };
    env.cx.effects.tell(Message::Controller(ControllerEvent::Request {
        token: env.token(request),
        context: request.context.clone(),
        request: ControllerRequest::CreateTopics(create),
        version: None,
    }));
    let until = env.cx.now.monotonic.plus_ms(CREATION_WAIT_MS.into());
    Outcome::Wait(Box::new(Pending::InternalTopics(PendingHeartbeat { answer, until })))
}

/// Adds the controller's refusals to the status, which the application logs.
pub fn resume<S: LogStore>(
    request: &Request,
    mut partial: PendingHeartbeat,
    created: &CreateTopicsResponse,
) -> Outcome<S> {
    let mut failures = created.topics.iter().filter_map(|topic| {
        let error = ErrorCode::from_code(topic.error_code)?;
        let reason = topic.error_message.as_deref().unwrap_or(error.message());
        (!error.is_none() && error != ErrorCode::TopicAlreadyExists)
            .then(|| format!("{} ({reason})", topic.name))
    });
    let shown = failures.by_ref().take(3).collect::<Vec<_>>().join(", ");
    let mut statuses = partial.answer.status.iter_mut().flatten();
    let status = statuses.find(|status| status.status_code == StreamsStatus::MissingInternalTopics as i8);
    if let Some(status) = status.filter(|_| !shown.is_empty()) {
        status.status_detail = Str::from(match failures.count() {
            0 => format!("{}; Creation failed: {shown}.", status.status_detail),
            more => format!("{}; Creation failed: {shown} and {more} more.", status.status_detail),
        });
    }
    Outcome::Reply(request.respond(&partial.answer, []))
}
