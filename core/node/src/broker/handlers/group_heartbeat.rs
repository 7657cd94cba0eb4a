//! The heartbeats of consumer, share and streams groups: the broker checks a request's form, the
//! coordinator decides, and the broker has a stream application's internal topics created.

mod form;

use bytes::Bytes;
use ottla_base::time::Instant;
use ottla_log::LogStore;
use ottla_protocol::messages::create_topics_request::CreatableTopic;
use ottla_protocol::messages::{
    ConsumerGroupHeartbeatRequest, CreateTopicsRequest, CreateTopicsResponse,
    ShareGroupHeartbeatRequest, StreamsGroupHeartbeatRequest, StreamsGroupHeartbeatResponse,
};
use ottla_protocol::{ErrorCode, Str, messages};

use super::{Env, Handled, Outcome, Pending, group, metadata};
use crate::authorizer::{Operation, Resource};
use crate::broker::Message;
use crate::broker::request::Request;
use crate::controller::{ApiError, ControllerEvent, ControllerRequest};
use crate::coordinator::group::{GroupKind, GroupRequest, StreamsStatus};
use crate::metadata::features::{GROUP_VERSION, SHARE_VERSION, STREAMS_VERSION};

/// The longest time that a heartbeat waits for the controller to create internal topics, in ms.
const CREATION_WAIT_MS: i32 = 1_000;

/// Validates a ConsumerGroupHeartbeat, ShareGroupHeartbeat or StreamsGroupHeartbeat request, as
/// `kind` says, and sends it to the group's coordinator.
pub(crate) fn handle<S: LogStore>(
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
            (
                asked.group_id.clone(),
                form,
                GroupRequest::ConsumerGroupHeartbeat(context, asked),
            )
        }
        GroupKind::Share => {
            let asked: ShareGroupHeartbeatRequest = request.decode(body)?;
            (
                asked.group_id.clone(),
                form::share(&asked),
                GroupRequest::ShareGroupHeartbeat(context, asked),
            )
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
        Ok(()) => group::route_single_group(env, request, &group, asked),
        Err(error) => group::resume(
            env,
            request,
            group::PendingGroupAnswer::Whole,
            kind.refuse_heartbeat(error),
        ),
    }
}

/// Refuses a kind of group whose feature is not finalized, or that this broker does not serve.
pub(super) fn check_enabled<S: LogStore>(
    env: &Env<'_, '_, S>,
    kind: GroupKind,
) -> Result<(), ApiError> {
    let feature = match kind {
        GroupKind::Consumer => GROUP_VERSION,
        GroupKind::Share => SHARE_VERSION,
        GroupKind::Streams => STREAMS_VERSION,
    };
    let is_served = kind == GroupKind::Share || env.config.has_rebalance_protocol(kind.name());
    if is_served && env.image().features.level(feature) >= 1 {
        Ok(())
    } else {
        Err(ApiError::bare(ErrorCode::UnsupportedVersion))
    }
}

/// Refuses StreamsGroupTopologyDescriptionUpdate (KIP-1331) with `UnsupportedVersion`. The feature
/// needs a Java plugin on the broker, so Ottla never asks members to send this request.
pub(super) fn refuse_description<S: LogStore>(
    env: &Env<'_, '_, S>,
    request: &Request,
    body: Bytes,
) -> Handled<S> {
    request.decode::<messages::StreamsGroupTopologyDescriptionUpdateRequest>(body)?;
    let sentence = "The broker has no streams group topology description plugin configured.";
    let response = messages::StreamsGroupTopologyDescriptionUpdateResponse {
        throttle_time_ms: 0,
        error_code: ErrorCode::UnsupportedVersion.code(),
        error_message: check_enabled(env, GroupKind::Streams)
            .ok()
            .map(|()| sentence.into()),
    };
    Ok(Outcome::Reply(request.respond(&response, [])))
}

/// Removes from a coordinator's StreamsGroupHeartbeat response what the request's version lacks.
pub(super) fn fit_to_version(version: i16, response: &mut StreamsGroupHeartbeatResponse) {
    if version > 0 {
        response.acceptable_recovery_lag_legacy = 0;
    } else if let Some(statuses) = &mut response.status {
        statuses.retain(|status| status.status_code != StreamsStatus::MissingClientTags as i8);
    }
}

/// A StreamsGroupHeartbeat response that waits while the controller creates internal topics.
#[derive(Clone, Debug)]
pub(crate) struct PendingHeartbeat {
    answer: StreamsGroupHeartbeatResponse,
    pub until: Instant,
}

/// Asks the controller to create a streams group's internal topics, regardless of
/// `auto.create.topics.enable`. The request is made as the member's principal. If that lacks
/// permission for any of them, none is created, and the heartbeat response's status says so.
pub(super) fn create_internal_topics<S: LogStore>(
    env: &mut Env<'_, '_, S>,
    request: &Request,
    mut answer: StreamsGroupHeartbeatResponse,
    topics: Vec<CreatableTopic>,
) -> Outcome<S> {
    let access = env.access(&request.context);
    let may_create_any = access.allows(Operation::Create, Resource::Cluster);
    let forbidden = topics.iter().filter(|topic| {
        !may_create_any && !access.allows(Operation::Create, Resource::Topic(&topic.name))
    });
    if let Some(names) = summarize_items(forbidden.map(|topic| topic.name.to_string())) {
        explain_missing_topics(
            &mut answer,
            &format!("Unauthorized to CREATE on topics {names}."),
        );
        return Outcome::Reply(request.respond(&answer, []));
    }

    let create = CreateTopicsRequest {
        topics,
        timeout_ms: CREATION_WAIT_MS,
        validate_only: false,
    };
    env.cx
        .effects
        .tell(Message::Controller(ControllerEvent::Request {
            token: env.token(request),
            context: request.context.clone(),
            request: Box::new(ControllerRequest::CreateTopics(create)),
            version: Some(metadata::CREATE_TOPICS_VERSION),
        }));

    let until = env.cx.now.monotonic.plus_ms(CREATION_WAIT_MS.into());
    Outcome::Wait(Box::new(Pending::InternalTopics(PendingHeartbeat {
        answer,
        until,
    })))
}

/// Responds to a StreamsGroupHeartbeat once the creation of the group's internal topics has been
/// answered. Topics that could not be created are named in the response's status, which the
/// application logs.
pub(crate) fn resume<S: LogStore>(
    request: &Request,
    mut partial: PendingHeartbeat,
    created: &CreateTopicsResponse,
) -> Outcome<S> {
    let failures = created.topics.iter().filter_map(|topic| {
        let error = ErrorCode::from_code(topic.error_code)?;
        let reason = topic.error_message.as_deref().unwrap_or(error.message());
        (!error.is_none() && error != ErrorCode::TopicAlreadyExists)
            .then(|| format!("{} ({reason})", topic.name))
    });
    if let Some(failures) = summarize_items(failures) {
        explain_missing_topics(
            &mut partial.answer,
            &format!("Creation failed: {failures}."),
        );
    }
    Outcome::Reply(request.respond(&partial.answer, []))
}

/// Appends `reason` to the detail text of the response's `MISSING_INTERNAL_TOPICS` status, if it
/// has that status.
fn explain_missing_topics(answer: &mut StreamsGroupHeartbeatResponse, reason: &str) {
    let mut statuses = answer.status.iter_mut().flatten();
    if let Some(status) =
        statuses.find(|status| status.status_code == StreamsStatus::MissingInternalTopics as i8)
    {
        status.status_detail = Str::from(format!("{}; {reason}", status.status_detail));
    }
}

/// Joins the first three items and the count of the rest into a text; `None` if there are none.
fn summarize_items(mut items: impl Iterator<Item = String>) -> Option<String> {
    let shown = items.by_ref().take(3).collect::<Vec<_>>().join(", ");
    match items.count() {
        _ if shown.is_empty() => None,
        0 => Some(shown),
        more => Some(format!("{shown} and {more} more")),
    }
}
