//! AlterConfigs and IncrementalAlterConfigs. This node changes logger levels itself (KIP-412) and
//! forwards the rest to the controller. A broker's configuration must be altered through that
//! broker.

use bytes::Bytes;
use ottla_log::LogStore;
use ottla_protocol::messages::incremental_alter_configs_request::AlterConfigsResource;
use ottla_protocol::messages::{
    AlterConfigsRequest, AlterConfigsResponse, IncrementalAlterConfigsRequest,
    IncrementalAlterConfigsResponse, alter_configs_request, alter_configs_response,
    incremental_alter_configs_response,
};
use ottla_protocol::{ErrorCode, Str};

use super::{Env, Handled, Outcome, Pending, forward};
use crate::broker::request::Request;
use crate::controller::{ApiError, ControllerRequest, ControllerResponse, alter_configs};
use crate::loggers::{self, LevelChange};
use crate::machine::Effect;
use crate::metadata::{ConfigResource, ConfigResourceType};

/// The partial results of a request to alter configs, for the resources that this broker handled
/// itself. They are kept until the controller responds for the other resources.
#[derive(Clone, Debug, Default)]
pub(crate) struct PendingAlterations(Vec<LocalOutcome>);

/// The result of altering one resource's configuration, where this node decided it without asking
/// the controller.
#[derive(Clone, Debug)]
struct LocalOutcome {
    /// The resource's index in the request.
    place: usize,
    resource_type: i8,
    resource_name: Str,
    outcome: Result<(), ApiError>,
}

/// Handles IncrementalAlterConfigs: changes logger levels locally and forwards the rest to the
/// controller.
pub(crate) fn handle<S: LogStore>(
    env: &mut Env<'_, '_, S>,
    request: &Request,
    body: Bytes,
) -> Handled<S> {
    let mut asked: IncrementalAlterConfigsRequest = request.decode(body)?;
    let validate_only = asked.validate_only;
    let name =
        |resource: &AlterConfigsResource| (resource.resource_type, resource.resource_name.clone());
    let own = take_local_outcomes(&mut asked.resources, name, |resource, is_twice| {
        if let Some(error) = no_znode_error(request, resource.resource_type) {
            return Some(Err(error));
        }

        if resource.resource_type != ConfigResourceType::BrokerLogger.code() {
            let foreign = wrong_broker_error(
                env,
                request,
                resource.resource_type,
                &resource.resource_name,
            )
            .or_else(|| cordoned_dirs_error(env, resource))
            .or_else(|| {
                let altered = ConfigResource {
                    kind: resource.resource_type,
                    name: resource.resource_name.clone(),
                };
                alter_configs::check_network_settings(
                    env.image(),
                    env.config,
                    &altered,
                    &resource.configs,
                    false,
                )
                .err()
            });
            return match foreign {
                Some(error) if alter_configs::parse(&resource.configs).is_ok() => Some(Err(error)),
                _ => None,
            };
        }

        let changes = log_level_changes(env, resource);
        if let Ok(changes) = &changes
            && !(validate_only || is_twice)
        {
            env.cx.effects.push(Effect::SetLevels(changes.clone()));
        }
        Some(changes.map(|_| ()))
    });

    if asked.resources.is_empty() && !own.0.is_empty() {
        let nothing =
            ControllerResponse::IncrementalAlterConfigs(IncrementalAlterConfigsResponse::default());
        return resume(request, own, nothing);
    }

    Ok(forward_to_controller(
        env,
        request,
        own,
        ControllerRequest::IncrementalAlterConfigs(asked),
    ))
}

/// Handles AlterConfigs, which replaces a resource's whole configuration. Unlike
/// IncrementalAlterConfigs, it cannot change logger levels.
pub(crate) fn handle_all<S: LogStore>(
    env: &mut Env<'_, '_, S>,
    request: &Request,
    body: Bytes,
) -> Handled<S> {
    let mut asked: AlterConfigsRequest = request.decode(body)?;
    let name = |resource: &alter_configs_request::AlterConfigsResource| {
        (resource.resource_type, resource.resource_name.clone())
    };
    let own = take_local_outcomes(&mut asked.resources, name, |resource, _| {
        let altered = ConfigResource {
            kind: resource.resource_type,
            name: resource.resource_name.clone(),
        };
        let operations = alter_configs::as_operations(resource);
        wrong_broker_error(env, request, altered.kind, &altered.name)
            .or_else(|| {
                alter_configs::check_network_settings(
                    env.image(),
                    env.config,
                    &altered,
                    &operations,
                    true,
                )
                .err()
            })
            .map(Err)
    });

    if asked.resources.is_empty() && !own.0.is_empty() {
        return resume(
            request,
            own,
            ControllerResponse::AlterConfigs(AlterConfigsResponse::default()),
        );
    }

    Ok(forward_to_controller(
        env,
        request,
        own,
        ControllerRequest::AlterConfigs(asked),
    ))
}

/// Settles the resources of a configuration change that need no controller. If `decide` gives a
/// resource an outcome, the resource is removed from `resources` and its outcome is returned. A
/// duplicated resource, flagged by the second argument of `decide`, is always left for the
/// controller.
fn take_local_outcomes<R>(
    resources: &mut Vec<R>,
    name: fn(&R) -> (i8, Str),
    mut decide: impl FnMut(&R, bool) -> Option<Result<(), ApiError>>,
) -> PendingAlterations {
    let names: Vec<_> = resources.iter().map(name).collect();
    let twice = alter_configs::duplicates(
        names
            .iter()
            .map(|(resource_type, name)| (*resource_type, name)),
    );
    let mut own = Vec::new();
    let mut names = names.into_iter().enumerate();
    resources.retain(|resource| {
        let Some((place, name)) = names.next() else {
            return true;
        };
        let is_twice = twice.contains(&name);
        let Some(outcome) = decide(resource, is_twice) else {
            return true;
        };
        if is_twice {
            return true;
        }

        let (resource_type, resource_name) = name;
        own.push(LocalOutcome {
            place,
            resource_type,
            resource_name,
            outcome,
        });
        false
    });
    PendingAlterations(own)
}

/// Forwards `asked`, the part of a configuration change that needs the controller. `own` holds the
/// results that this broker has already decided, which are later merged into the response.
fn forward_to_controller<S: LogStore>(
    env: &mut Env<'_, '_, S>,
    request: &Request,
    own: PendingAlterations,
    asked: ControllerRequest,
) -> Outcome<S> {
    match (forward::ask(env, request, asked), own.0.is_empty()) {
        (Outcome::Wait(_), false) => Outcome::Wait(Box::new(Pending::AlterConfigs(own))),
        (outcome, _) => outcome,
    }
}

/// Returns an error if a configuration change is addressed to a broker other than this one.
/// Requests on a controller listener are exempt, since a controller may configure any broker.
fn wrong_broker_error<S: LogStore>(
    env: &Env<'_, '_, S>,
    request: &Request,
    resource_type: i8,
    name: &str,
) -> Option<ApiError> {
    let is_controller = env.config.is_controller_listener(&request.context.listener);
    if resource_type != ConfigResourceType::Broker.code() || name.is_empty() || is_controller {
        return None;
    }
    let own = env.config.node_id;
    let sentence = match name.parse::<i32>() {
        Ok(id) if id == own => return None,
        Ok(id) => format!("Unexpected broker id, expected {own}, but received {id}"),
        Err(_) => format!("Node id must be an integer, but it is: {name}"),
    };
    Some(ApiError::new(ErrorCode::InvalidRequest, sentence))
}

/// Returns an error if a change of this broker's `cordoned.log.dirs` is invalid.
fn cordoned_dirs_error<S: LogStore>(
    env: &Env<'_, '_, S>,
    resource: &AlterConfigsResource,
) -> Option<ApiError> {
    let is_own = resource.resource_type == ConfigResourceType::Broker.code()
        && resource.resource_name.parse() == Ok(env.config.node_id);
    let list = resource
        .configs
        .iter()
        .find(|config| is_own && *config.name == *"cordoned.log.dirs")?
        .value
        .as_ref()?;
    Some(ApiError::new(
        ErrorCode::InvalidRequest,
        env.config.check_cordoned(list).err()?.to_string(),
    ))
}

/// Returns the error for a ZooKeeper-based tool that tries to configure anything but a topic or a
/// broker. Only those two resource types have their settings in znodes.
fn no_znode_error(request: &Request, resource_type: i8) -> Option<ApiError> {
    let has_znode = [
        ConfigResourceType::Topic.code(),
        ConfigResourceType::Broker.code(),
    ]
    .contains(&resource_type);
    let is_tool = *request.context.listener == *crate::config::zookeeper::TOOLS_LISTENER;
    let sentence = "Only topics and brokers have settings at ZooKeeper's port: ask a broker.";
    (is_tool && !has_znode).then(|| ApiError::new(ErrorCode::InvalidRequest, sentence))
}

/// Validates a `BROKER_LOGGER` resource and returns its log level changes.
fn log_level_changes<S: LogStore>(
    env: &Env<'_, '_, S>,
    resource: &AlterConfigsResource,
) -> Result<Vec<LevelChange>, ApiError> {
    let own = env.config.node_id;
    let name = &resource.resource_name;
    let invalid = |sentence: String| ApiError::new(ErrorCode::InvalidRequest, sentence);
    let mut operations = resource
        .configs
        .iter()
        .map(|config| config.config_operation);
    if let Some(id) = operations.find(|id| crate::config::AlterOp::from_id(*id).is_none()) {
        return Err(invalid(format!(
            "Unknown operation type {id} is not allowed for the BROKER_LOGGER resource"
        )));
    }

    let alterations = alter_configs::parse(&resource.configs)?;
    match name.parse::<i32>() {
        Ok(id) if id == own => loggers::changes(&alterations),
        Ok(id) => Err(invalid(format!(
            "Unexpected node id. Expected {own}, but received {id}"
        ))),
        Err(_) => Err(invalid(format!(
            "Node id must be an integer, but it is: {name}"
        ))),
    }
}

/// Responds to an AlterConfigs or IncrementalAlterConfigs request once the controller has answered,
/// adding the results for the resources that this node handled itself.
pub(crate) fn resume<S: LogStore>(
    request: &Request,
    PendingAlterations(own): PendingAlterations,
    mut response: ControllerResponse,
) -> Handled<S> {
    match &mut response {
        ControllerResponse::IncrementalAlterConfigs(answer) => {
            use incremental_alter_configs_response::AlterConfigsResourceResponse as Answer;
            merge_results(
                &mut answer.responses,
                own,
                |(error_code, error_message), resource_type, resource_name| Answer {
                    error_code,
                    error_message,
                    resource_type,
                    resource_name,
                },
            );
        }
        ControllerResponse::AlterConfigs(answer) => {
            use alter_configs_response::AlterConfigsResourceResponse as Answer;
            merge_results(
                &mut answer.responses,
                own,
                |(error_code, error_message), resource_type, resource_name| Answer {
                    error_code,
                    error_message,
                    resource_type,
                    resource_name,
                },
            );
        }
        _ => {}
    }
    forward::resume(request, response)
}

/// Merges the results of a configuration change that was only partly forwarded to the controller,
/// restoring the request's order. `answers` holds the controller's results, and `own` holds this
/// broker's. The function `answer` converts each of `own` to a response entry.
fn merge_results<A>(
    answers: &mut Vec<A>,
    own: Vec<LocalOutcome>,
    answer: fn((i16, Option<Str>), i8, Str) -> A,
) {
    let mut forwarded = std::mem::take(answers).into_iter();
    for LocalOutcome {
        place,
        resource_type,
        resource_name,
        outcome,
    } in own
    {
        answers.extend(forwarded.by_ref().take(place.saturating_sub(answers.len())));
        answers.push(answer(
            ApiError::split(outcome),
            resource_type,
            resource_name,
        ));
    }
    answers.extend(forwarded);
}
