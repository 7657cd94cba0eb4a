//! ConsumerGroupDescribe, ShareGroupDescribe and StreamsGroupDescribe.
//!
//! Coordinators hand over their groups, which costs them O(1); the responses are built here.

mod consumer;
mod share;
mod streams;

use bytes::Bytes;
use ottla_base::tree::{BTreeMap, BTreeSet};
use ottla_log::LogStore;
use ottla_protocol::messages::{
    ConsumerGroupDescribeRequest, ConsumerGroupDescribeResponse, ShareGroupDescribeRequest,
    ShareGroupDescribeResponse, StreamsGroupDescribeRequest, StreamsGroupDescribeResponse,
};
use ottla_protocol::{ErrorCode, Str};

use super::{Env, Handled, Outcome, Pending, group, group_heartbeat};
use crate::authorizer::GROUP_OPERATIONS;
use crate::broker::request::Request;
use crate::coordinator::group::{GroupKind, GroupRequest, GroupResponse, ModernGroup};
use crate::request::ApiError;

/// The state of a request to describe groups while it waits for their coordinators: the requested
/// group ids, and the descriptions received so far.
#[derive(Clone, Debug)]
pub(crate) struct PendingDescriptions {
    kind: GroupKind,
    asked: Vec<Str>,
    with_operations: bool,
    with_description: bool,
    found: BTreeMap<Str, Result<ModernGroup, ApiError>>,
}

/// Handles ConsumerGroupDescribe, ShareGroupDescribe or StreamsGroupDescribe, as `kind` says, by
/// asking the groups' coordinators.
pub(crate) fn handle<S: LogStore>(
    env: &mut Env<'_, '_, S>,
    request: &Request,
    body: Bytes,
    kind: GroupKind,
) -> Handled<S> {
    let mut with_description = false;
    let (mut asked, with_operations) = match kind {
        GroupKind::Consumer => {
            let asked: ConsumerGroupDescribeRequest = request.decode(body)?;
            (asked.group_ids, asked.include_authorized_operations)
        }
        GroupKind::Share => {
            let asked: ShareGroupDescribeRequest = request.decode(body)?;
            (asked.group_ids, asked.include_authorized_operations)
        }
        GroupKind::Streams => {
            let asked: StreamsGroupDescribeRequest = request.decode(body)?;
            with_description = asked.include_topology_description;
            (asked.group_ids, asked.include_authorized_operations)
        }
    };

    // A small request that repeats a large group's name must not fill the memory.
    let mut seen = BTreeSet::new();
    asked.retain(|id| seen.insert(id.clone()));
    let mut partial = PendingDescriptions {
        kind,
        asked: asked.clone(),
        with_operations,
        with_description,
        found: BTreeMap::new(),
    };
    let disabled = group_heartbeat::check_enabled(env, kind).err();

    for id in asked.extract_if(.., |id| disabled.is_some() || id.is_empty()) {
        partial.found.insert(
            id,
            Err(disabled
                .clone()
                .unwrap_or(ApiError::bare(ErrorCode::InvalidGroupId))),
        );
    }

    for (partition, groups) in group::by_coordinator(env, asked) {
        let refused = group::send_to_coordinator(
            env,
            request,
            partition,
            GroupRequest::DescribeModernGroups { kind, groups },
        );
        if let Some(GroupResponse::DescribeModernGroups(refused)) = refused {
            partial.found.extend(refused);
        }
    }
    Ok(resume(env, request, partial, Vec::new()))
}

/// Adds the groups that one coordinator has `found` to a waiting group describe request. Responds
/// once every requested group has a result.
pub(crate) fn resume<S: LogStore>(
    env: &Env<'_, '_, S>,
    request: &Request,
    mut partial: PendingDescriptions,
    found: Vec<(Str, Result<ModernGroup, ApiError>)>,
) -> Outcome<S> {
    partial.found.extend(found);
    if partial.found.len() < partial.asked.len() {
        return Outcome::Wait(Box::new(Pending::GroupDescribe(partial)));
    }

    // The three responses share these fields, but no type.
    macro_rules! answer {
        ($response:ident, $describe:expr) => {{
            let found = partial
                .asked
                .iter()
                .filter_map(|id| partial.found.remove_entry(id));
            let groups = found.map(|(id, found)| {
                let mut described = found.as_ref().map($describe).unwrap_or_default();
                if found.is_ok() && partial.with_operations {
                    described.authorized_operations = GROUP_OPERATIONS;
                }
                (described.error_code, described.error_message) = ApiError::split(found.map(drop));
                described.group_id = id;
                described
            });
            request.respond(
                &$response {
                    throttle_time_ms: 0,
                    groups: groups.collect(),
                },
                [],
            )
        }};
    }

    let image = env.image();
    Outcome::Reply(match partial.kind {
        GroupKind::Consumer => {
            answer!(ConsumerGroupDescribeResponse, |described| {
                consumer::describe(described, image, env.config)
            })
        }
        GroupKind::Share => answer!(ShareGroupDescribeResponse, |described| share::describe(
            described, image
        )),
        GroupKind::Streams => {
            answer!(StreamsGroupDescribeResponse, |described| streams::describe(
                described,
                image,
                partial.with_description
            ))
        }
    })
}
