//! FindCoordinator: the broker that leads a key's partition of an internal topic.

use bytes::Bytes;
use ottla_log::LogStore;
use ottla_protocol::messages::find_coordinator_request::FindCoordinatorRequest;
use ottla_protocol::messages::find_coordinator_response::{Coordinator, FindCoordinatorResponse};
use ottla_protocol::{ErrorCode, Str};

use super::{Env, Handled, Outcome, metadata};
use crate::broker::cluster_view::{self, OFFSETS_TOPIC};
use crate::broker::internal_topics::{self, SHARE_STATE_TOPIC, TRANSACTION_TOPIC};
use crate::broker::request::Request;
use crate::coordinator::share::ShareKey;

const GROUP: i8 = 0;
const TRANSACTION: i8 = 1;
const SHARE: i8 = 2;

/// Handles a FindCoordinator request, and starts to create the coordinators' internal topic if it
/// is missing.
pub(crate) fn handle<S: LogStore>(
    env: &mut Env<'_, '_, S>,
    request: &Request,
    body: Bytes,
) -> Handled<S> {
    let asked: FindCoordinatorRequest = request.decode(body)?;
    let mut missing = None;
    let mut find = |key| find_coordinator(env, request, asked.key_type, key, &mut missing);
    let response = if request.version >= 4 {
        let coordinators = asked.coordinator_keys.iter().map(find);
        FindCoordinatorResponse {
            coordinators: coordinators.collect(),
            ..FindCoordinatorResponse::default()
        }
    } else {
        let found = find(&asked.key);
        FindCoordinatorResponse {
            error_code: found.error_code,
            // Kafka sends the message "NONE" when there is no error.
            error_message: Some(
                found
                    .error_message
                    .filter(|text| !text.is_empty())
                    .unwrap_or_else(|| "NONE".into()),
            ),
            node_id: found.node_id,
            host: found.host,
            port: found.port,
            ..FindCoordinatorResponse::default()
        }
    };
    if let Some(topic) = missing {
        metadata::create_internal(env, request, topic);
    }
    Ok(Outcome::Reply(request.respond(&response, [])))
}

/// Finds the coordinator for a FindCoordinator key, such as a group id. If the internal topic for
/// `key_type`, such as `__consumer_offsets`, has yet to be created, stores its name in `missing`.
fn find_coordinator<S: LogStore>(
    env: &Env<'_, '_, S>,
    request: &Request,
    key_type: i8,
    key: &Str,
    missing: &mut Option<&'static str>,
) -> Coordinator {
    let refuse = |error: ErrorCode, message: Option<Str>| Coordinator {
        key: key.clone(),
        node_id: -1,
        host: Str::default(),
        port: -1,
        error_code: error.code(),
        error_message: message.or_else(|| Some(error.message().into())),
    };
    let topic = match key_type {
        GROUP => OFFSETS_TOPIC,
        TRANSACTION => TRANSACTION_TOPIC,
        SHARE if request.version >= 6 && ShareKey::parse(key).is_some() => SHARE_STATE_TOPIC,
        SHARE if request.version >= 4 => {
            return refuse(ErrorCode::InvalidRequest, Some(Str::default()));
        }
        _ => return refuse(ErrorCode::InvalidRequest, None),
    };

    // Kafka sends an error message for this only before version 4.
    let not_available = || {
        refuse(
            ErrorCode::CoordinatorNotAvailable,
            (request.version >= 4).then(Str::default),
        )
    };
    let Some((_, leader)) = internal_topics::coordinator(env.image(), topic, key) else {
        *missing = Some(topic);
        return not_available();
    };

    match cluster_view::endpoint(env.image(), leader, &request.context.listener) {
        Some((host, port)) => Coordinator {
            key: key.clone(),
            node_id: leader,
            host,
            port,
            error_code: 0,
            error_message: Some(Str::default()),
        },
        None => not_available(),
    }
}
