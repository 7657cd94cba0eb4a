//! IncrementalAlterConfigs and AlterConfigs.

use ottla_base::tree::{BTreeMap, BTreeSet, IntoTree as _};
use ottla_protocol::messages::alter_configs_request::{AlterConfigsRequest, AlterConfigsResource};
use ottla_protocol::messages::alter_configs_response::{self, AlterConfigsResponse};
use ottla_protocol::messages::incremental_alter_configs_request::{
    AlterableConfig, IncrementalAlterConfigsRequest,
};
use ottla_protocol::messages::incremental_alter_configs_response::{
    self, IncrementalAlterConfigsResponse,
};
use ottla_protocol::records::MetadataRecord;
use ottla_protocol::records::metadata::{ClearElrRecord, ConfigRecord};
use ottla_protocol::{ErrorCode, Str};

use super::{ApiError, names};
use crate::config::{
    self, AlterOp, Alteration, BrokerConfig, ConfigError, Scope, validate_broker_configs,
    validate_client_metrics_configs, validate_group_configs, validate_topic_configs,
};
use crate::metadata::following::{Following, MIN_INSYNC_REPLICAS, cluster_minimum_record};
use crate::metadata::{ConfigResource, ConfigResourceType, MetadataImage, goals};
use crate::remote::{METADATA_SETTINGS, METADATA_TOPIC};

/// Patterns of client metrics subscriptions that are compiled for one request.
const PATTERNS_MAX: usize = 100;

/// Handles IncrementalAlterConfigs. Returns the metadata records for the configuration keys that
/// change, and the response.
pub fn incremental_alter_configs(
    image: &MetadataImage,
    broker: &BrokerConfig,
    request: &IncrementalAlterConfigsRequest,
) -> (Vec<MetadataRecord>, IncrementalAlterConfigsResponse) {
    let resources = request.resources.iter().map(|resource| {
        (
            resource.resource_type,
            resource.resource_name.clone(),
            resource.configs.clone(),
        )
    });
    let (records, outcomes) = alter(image, broker, resources.collect(), false);
    let responses = outcomes
        .into_iter()
        .map(|(resource_type, resource_name, outcome)| {
            let (error_code, error_message) = ApiError::split(outcome);
            incremental_alter_configs_response::AlterConfigsResourceResponse {
                error_code,
                error_message,
                resource_type,
                resource_name,
            }
        });

    let response = IncrementalAlterConfigsResponse {
        throttle_time_ms: 0,
        responses: responses.collect(),
    };
    (
        if request.validate_only {
            Vec::new()
        } else {
            records
        },
        response,
    )
}

/// Replaces each resource's whole configuration. Returns the records to write and the response.
pub fn alter_configs(
    image: &MetadataImage,
    broker: &BrokerConfig,
    request: &AlterConfigsRequest,
) -> (Vec<MetadataRecord>, AlterConfigsResponse) {
    let resources = request.resources.iter().map(|resource| {
        (
            resource.resource_type,
            resource.resource_name.clone(),
            as_operations(resource),
        )
    });
    let (records, outcomes) = alter(image, broker, resources.collect(), true);
    let responses = outcomes
        .into_iter()
        .map(|(resource_type, resource_name, outcome)| {
            let (error_code, error_message) = ApiError::split(outcome);
            alter_configs_response::AlterConfigsResourceResponse {
                error_code,
                error_message,
                resource_type,
                resource_name,
            }
        });

    let response = AlterConfigsResponse {
        throttle_time_ms: 0,
        responses: responses.collect(),
    };
    (
        if request.validate_only {
            Vec::new()
        } else {
            records
        },
        response,
    )
}

type Outcomes = Vec<(i8, Str, Result<(), ApiError>)>;

/// Builds the metadata records for configuration changes, and returns them with each resource's
/// outcome. Each of `resources` is a resource type, a name and the changes. With `replace`, keys
/// that are not given are removed.
fn alter(
    image: &MetadataImage,
    broker: &BrokerConfig,
    resources: Vec<(i8, Str, Vec<AlterableConfig>)>,
    replace: bool,
) -> (Vec<MetadataRecord>, Outcomes) {
    let twice = duplicates(resources.iter().map(|(kind, name, _)| (*kind, name)));
    let mut records = Vec::new();
    let mut outcomes = Vec::with_capacity(resources.len());
    let mut patterns = 0;
    for (kind, name, asked) in resources {
        let outcome = if twice.contains(&(kind, name.clone())) {
            Err(invalid_request("Each resource must appear at most once."))
        } else {
            alter_resource(image, broker, kind, &name, &asked, replace, &mut patterns)
                .map(|mut changes| records.append(&mut changes))
        };
        outcomes.push((kind, name, outcome));
    }

    let mut cleared = clear_elr(image, &records);
    records.append(&mut cleared);
    (records, outcomes)
}

/// Returns a record that clears the eligible leader replicas for each change of
/// `min.insync.replicas` in `records`. Those replicas may lack data that is committed under the new
/// value (KIP-966).
fn clear_elr(image: &MetadataImage, records: &[MetadataRecord]) -> Vec<MetadataRecord> {
    if !image.features.has_eligible_leader_replicas() {
        return Vec::new();
    }

    let changed = records.iter().filter_map(|record| match record {
        MetadataRecord::Config(config) if *config.name == *MIN_INSYNC_REPLICAS => Some(config),
        _ => None,
    });
    let is_of_topic =
        |config: &ConfigRecord| config.resource_type == ConfigResourceType::Topic.code();
    let topic = |config| {
        if is_of_topic(config) {
            config.resource_name.clone()
        } else {
            Str::default()
        }
    };
    changed
        .map(|config| {
            ClearElrRecord {
                topic_name: topic(config),
            }
            .into()
        })
        .collect()
}

/// Validates the configuration changes for one resource, and returns the metadata records that
/// apply them. With `replace`, keys absent from `asked` are removed. `patterns` is a running count
/// that enforces the per-request limit on client metrics `match` patterns.
fn alter_resource(
    image: &MetadataImage,
    broker: &BrokerConfig,
    kind: i8,
    name: &Str,
    asked: &[AlterableConfig],
    replace: bool,
    patterns: &mut usize,
) -> Result<Vec<MetadataRecord>, ApiError> {
    let Some(resource_type) = ConfigResourceType::from_code(kind) else {
        return Err(invalid_request(format!("Unknown resource type {kind}")));
    };
    if resource_type == ConfigResourceType::BrokerLogger {
        // The node that received the request has already taken its loggers out.
        return Err(invalid_request(format!("Unknown resource type {kind}")));
    }

    let mut alterations = parse(asked)?;
    check_name(image, broker, resource_type, name)?;
    let resource = ConfigResource::new(resource_type, name.detached());
    let current = image.visible_configs(&resource);
    alterations.retain(|alteration| !alteration.name.starts_with(goals::PREFIX));

    let alterations = if replace {
        with_removals(alterations, &current)
    } else {
        alterations
    };
    check_elr(image, &resource, resource_type, &alterations)?;

    let mut changes = config::alter_configs(scope(resource_type), &current, &alterations)
        .map_err(invalid_config)?;
    let mut after = current.clone();
    for (key, value) in &changes {
        match value {
            Some(value) => after.insert(key.clone(), value.clone()),
            None => after.remove(key),
        };
    }

    if let (ConfigResourceType::ClientMetrics, Some(matching)) = (resource_type, after.get("match"))
    {
        *patterns += matching.split(',').count();
        if *patterns > PATTERNS_MAX {
            return Err(invalid_request(format!(
                "The subscriptions of one request have more than {PATTERNS_MAX} patterns."
            )));
        }
    }

    validate(broker, resource_type, name, &current, &after)?;
    if resource_type == ConfigResourceType::Topic {
        names::validate(name)?;
        if image.topic(name).is_none() {
            let sentence = format!("The topic '{name}' does not exist.");
            return Err(ApiError::new(ErrorCode::UnknownTopicOrPartition, sentence));
        }

        if *name == METADATA_TOPIC {
            for (key, only) in &METADATA_SETTINGS {
                if after
                    .get(*key)
                    .is_some_and(|value| value.trim() != *only && current.get(*key) != Some(value))
                {
                    let sentence = format!(
                        "{name} needs {key}={only}: tiered segments are lost with its records."
                    );
                    return Err(ApiError::new(ErrorCode::InvalidConfig, sentence));
                }
            }
        }
    }

    if resource_type == ConfigResourceType::Broker {
        // AlterConfigs has to repeat every key to change one, so only new values are checked.
        for (key, value) in &after {
            if config::is_of_network(key) && current.get(key) != Some(value) {
                config::check_network_value(key, value)
                    .map_err(|error| invalid_request(error.to_string()))?;
            }
        }
    }

    let record = |(key, value): (String, Option<String>)| {
        ConfigRecord {
            resource_type: resource.kind,
            resource_name: resource.name.clone(),
            name: key.into(),
            value: value.map(Str::from),
        }
        .into()
    };
    let choice = note_chosen_minimum(image, &resource, &alterations, replace, &mut changes);
    Ok(changes.into_iter().map(record).chain(choice).collect())
}

/// Returns the record that notes who chooses `min.insync.replicas` after these alterations: the
/// user who sets it, or the controller once a topic's own is removed. A minimum that follows is
/// not the user's to remove, so its removal is taken out of `changes`.
fn note_chosen_minimum(
    image: &MetadataImage,
    resource: &ConfigResource,
    alterations: &[Alteration],
    replace: bool,
    changes: &mut Vec<(String, Option<String>)>,
) -> Option<MetadataRecord> {
    let alteration = alterations
        .iter()
        .find(|one| one.name == MIN_INSYNC_REPLICAS)?;
    let is_removal = alteration.op == AlterOp::Delete;
    let current = image.configs.value(resource, MIN_INSYNC_REPLICAS);
    // AlterConfigs has to repeat every key to change one.
    if replace && alteration.value.as_deref() == current.map(|value| &**value) {
        return None;
    }

    if *resource == ConfigResource::new(ConfigResourceType::Broker, "") {
        return if is_removal {
            None
        } else {
            cluster_minimum_record(image)
        };
    } else if resource.kind != ConfigResourceType::Topic.code() {
        return None;
    }

    let topic = image.topic(&resource.name)?;
    let following = Following::of(image, topic.id);
    if following.minimum && is_removal {
        changes.retain(|(key, _)| key != MIN_INSYNC_REPLICAS);
    }

    let following = Following {
        minimum: is_removal,
        ..following
    };
    following.record(image, topic.id)
}

/// Checks that a dynamic change of listeners or connection limits suits `node`, the receiving
/// broker's static configuration. The controller validates everything else. With `replace`,
/// settings that `asked` omits count as removed.
pub(crate) fn check_network_settings(
    image: &MetadataImage,
    node: &BrokerConfig,
    resource: &ConfigResource,
    asked: &[AlterableConfig],
    replace: bool,
) -> Result<(), ApiError> {
    let is_own = resource.name.parse() == Ok(node.node_id);
    if resource.kind != ConfigResourceType::Broker.code() || !(is_own || resource.name.is_empty()) {
        return Ok(());
    }
    let Ok(alterations) = parse(asked) else {
        return Ok(());
    };

    let current = image.visible_configs(resource);
    let alterations = if replace {
        with_removals(alterations, &current)
    } else {
        alterations
    };
    let changes = config::alter_configs(Scope::Broker, &current, &alterations).unwrap_or_default();
    let before = image.network_settings(node.node_id);
    let mut after = before.clone();
    let layer = if is_own {
        &mut after.broker
    } else {
        &mut after.cluster
    };
    for (key, value) in changes {
        match value {
            Some(value) => layer.insert(key, value),
            None => layer.remove(&key),
        };
    }

    before
        .check_change(&after, node)
        .map_err(|error| invalid_request(error.to_string()))
}

/// Converts the settings of an AlterConfigs resource to `SET` operations of
/// IncrementalAlterConfigs.
pub(crate) fn as_operations(resource: &AlterConfigsResource) -> Vec<AlterableConfig> {
    let operations = resource.configs.iter().map(|config| AlterableConfig {
        name: config.name.clone(),
        config_operation: AlterOp::Set as i8,
        value: config.value.clone(),
    });
    operations.collect()
}

/// Returns the resources that are named more than once.
pub fn duplicates<'a>(resources: impl Iterator<Item = (i8, &'a Str)>) -> BTreeSet<(i8, Str)> {
    let mut seen = BTreeSet::new();
    let mut twice = BTreeSet::new();
    for (kind, name) in resources {
        if !seen.insert((kind, name)) {
            twice.insert((kind, name.clone()));
        }
    }
    twice
}

/// Parses the changes of one resource. Refuses null values and duplicate keys.
pub fn parse(asked: &[AlterableConfig]) -> Result<Vec<Alteration>, ApiError> {
    let is_null = |one: &&AlterableConfig| {
        one.config_operation != AlterOp::Delete as i8 && one.value.is_none()
    };
    let nulls: Vec<&str> = asked.iter().filter(is_null).map(|one| &*one.name).collect();
    if !nulls.is_empty() {
        return Err(invalid_request(format!(
            "Null value not supported for : {}",
            nulls.join(", ")
        )));
    }

    let mut seen = BTreeSet::new();
    if !asked.iter().all(|one| seen.insert(&one.name)) {
        return Err(invalid_request("Error due to duplicate config keys"));
    }

    let alteration = |one: &AlterableConfig| {
        let unknown = ApiError::bare(ErrorCode::UnknownServerError);
        let op = AlterOp::from_id(one.config_operation).ok_or(unknown)?;
        Ok(Alteration {
            name: one.name.to_string(),
            op,
            value: one.value.as_ref().map(Str::to_string),
        })
    };
    asked.iter().map(alteration).collect()
}

/// Extends `alterations` to delete every setting in `current` that they do not mention, since
/// AlterConfigs replaces a resource's whole configuration.
fn with_removals(
    mut alterations: Vec<Alteration>,
    current: &BTreeMap<String, String>,
) -> Vec<Alteration> {
    let given: BTreeSet<String> = alterations.iter().map(|one| one.name.clone()).into_set();
    let gone = current.keys().filter(|key| !given.contains(*key));
    alterations.extend(gone.map(|key| Alteration {
        name: key.clone(),
        op: AlterOp::Delete,
        value: None,
    }));
    alterations
}

/// Checks that `name` is valid for a configuration resource of this type. For a broker it must be
/// empty or the id of a known node.
fn check_name(
    image: &MetadataImage,
    broker: &BrokerConfig,
    resource_type: ConfigResourceType,
    name: &Str,
) -> Result<(), ApiError> {
    match resource_type {
        ConfigResourceType::Topic if name.is_empty() => {
            Err(invalid_request("Default topic resources are not allowed."))
        }
        ConfigResourceType::Topic => names::validate(name),
        ConfigResourceType::Group if name.is_empty() => {
            Err(invalid_request("Default group resources are not allowed."))
        }
        ConfigResourceType::ClientMetrics if name.is_empty() => {
            Err(invalid_request("Subscription name can't be empty"))
        }
        ConfigResourceType::Group | ConfigResourceType::ClientMetrics => Ok(()),
        ConfigResourceType::Broker if name.is_empty() => Ok(()),
        ConfigResourceType::Broker => match name.parse::<i32>() {
            Err(_) => Err(invalid_request(
                "Unable to parse broker name as a base 10 number.",
            )),
            Ok(..0) => Err(invalid_request("Invalid negative broker ID.")),
            Ok(id) if id == broker.node_id || image.broker(id).is_some() => Ok(()),
            Ok(id) if image.controllers().any(|controller| controller.id == id) => Ok(()),
            Ok(id) => {
                let sentence = format!("No node with id {id} found.");
                Err(ApiError::new(ErrorCode::BrokerIdNotRegistered, sentence))
            }
        },
        // Broker loggers were refused earlier.
        ConfigResourceType::BrokerLogger => Ok(()),
    }
}

/// Refuses to change a broker's `min.insync.replicas`, or to remove the cluster's, while eligible
/// leader replicas are enabled (KIP-966).
fn check_elr(
    image: &MetadataImage,
    resource: &ConfigResource,
    resource_type: ConfigResourceType,
    alterations: &[Alteration],
) -> Result<(), ApiError> {
    if resource_type != ConfigResourceType::Broker || !image.features.has_eligible_leader_replicas()
    {
        return Ok(());
    }

    let Some(alteration) = alterations
        .iter()
        .find(|one| one.name == MIN_INSYNC_REPLICAS)
    else {
        return Ok(());
    };
    let refuse = |what: &str| {
        let sentence = format!("{what} while ELR is enabled.");
        Err(ApiError::new(ErrorCode::InvalidConfig, sentence))
    };
    if !resource.name.is_empty() {
        return refuse("Broker-level min.insync.replicas cannot be altered");
    }

    if alteration.op == AlterOp::Delete {
        return refuse("Cluster-level min.insync.replicas cannot be removed");
    }
    Ok(())
}

/// Validates the whole configuration `after` that a resource would have in place of `before`, by
/// the rules of its type.
fn validate(
    broker: &BrokerConfig,
    resource_type: ConfigResourceType,
    name: &str,
    before: &BTreeMap<String, String>,
    after: &BTreeMap<String, String>,
) -> Result<(), ApiError> {
    match resource_type {
        ConfigResourceType::Topic => {
            validate_topic_configs(broker, before, after).map_err(invalid_config)
        }
        ConfigResourceType::Group => validate_group_configs(broker, after).map_err(invalid_config),
        ConfigResourceType::ClientMetrics => {
            validate_client_metrics_configs(name, after).map_err(client_metrics_error)
        }
        ConfigResourceType::Broker | ConfigResourceType::BrokerLogger => {
            let refused = |error: ConfigError| invalid_request(error.to_string());
            validate_broker_configs(broker, after, !name.is_empty()).map_err(refused)
        }
    }
}

/// Returns which set of configuration keys applies to a resource type: topic, broker, client
/// metrics or group. A broker logger counts as a broker.
fn scope(resource_type: ConfigResourceType) -> Scope {
    match resource_type {
        ConfigResourceType::Topic => Scope::Topic,
        ConfigResourceType::Broker | ConfigResourceType::BrokerLogger => Scope::Broker,
        ConfigResourceType::ClientMetrics => Scope::ClientMetrics,
        ConfigResourceType::Group => Scope::Group,
    }
}

fn invalid_request(sentence: impl Into<Str>) -> ApiError {
    ApiError::new(ErrorCode::InvalidRequest, sentence)
}

pub(super) fn invalid_config(error: ConfigError) -> ApiError {
    ApiError::new(ErrorCode::InvalidConfig, error.to_string())
}

/// Converts an error in a client metrics configuration as Kafka does. An unknown key or an interval
/// out of range gives `INVALID_REQUEST`, and any other error `INVALID_CONFIG`.
fn client_metrics_error(error: ConfigError) -> ApiError {
    let code = match error {
        ConfigError::UnknownKey { .. } | ConfigError::PushIntervalOutOfRange { .. } => {
            ErrorCode::InvalidRequest
        }
        _ => ErrorCode::InvalidConfig,
    };
    ApiError::new(code, error.to_string())
}
