//! The requests that describe and alter the settings of resources (KIP-133, KIP-339).

use ottla_base::time::Instant;
use ottla_client::{Destination, Reply};
use ottla_protocol::messages::describe_configs_request::{
    DescribeConfigsRequest, DescribeConfigsResource,
};
use ottla_protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig, IncrementalAlterConfigsRequest,
};
use ottla_protocol::messages::{
    DescribeConfigsResponse, IncrementalAlterConfigsResponse, ListConfigResourcesRequest,
    ListConfigResourcesResponse,
};
use ottla_protocol::{ErrorCode, Str};

use crate::admin::Admin;
use crate::failure::{Refusal, refusal};

/// The codes of the resource types.
pub(crate) const TOPIC: i8 = 2;
pub(crate) const BROKER: i8 = 4;
pub(crate) const BROKER_LOGGER: i8 = 8;
pub(crate) const CLIENT_METRICS: i8 = 16;
pub(crate) const GROUP: i8 = 32;

/// The operation codes of IncrementalAlterConfigs.
const SET: i8 = 0;
const DELETE: i8 = 1;

/// The names of the config sources, indexed by their code in DescribeConfigs.
pub(crate) const SOURCES: [&str; 9] = [
    "UNKNOWN",
    "DYNAMIC_TOPIC_CONFIG",
    "DYNAMIC_BROKER_CONFIG",
    "DYNAMIC_DEFAULT_BROKER_CONFIG",
    "STATIC_BROKER_CONFIG",
    "DEFAULT_CONFIG",
    "DYNAMIC_BROKER_LOGGER_CONFIG",
    "DYNAMIC_CLIENT_METRICS_CONFIG",
    "DYNAMIC_GROUP_CONFIG",
];

/// One setting of a resource.
#[derive(Clone, Debug)]
pub(crate) struct Setting {
    pub name: Str,
    pub value: Option<Str>,
    pub source: i8,
    pub is_sensitive: bool,
    /// The synonyms as `SOURCE:name=value`, separated by commas.
    pub synonyms: String,
}

/// Returns the destination of a request. A broker's settings and loggers are asked of that broker.
fn destination_for(admin: &Admin, kind: i8, name: &str) -> Destination {
    match (kind, name.parse()) {
        (BROKER | BROKER_LOGGER, Ok(id)) if admin.brokers().contains(&id) => Destination::Node(id),
        _ => admin.anyone(),
    }
}

/// Sends DescribeConfigs for a resource.
pub(crate) fn ask_describe(now: Instant, admin: &mut Admin, kind: i8, name: &str) {
    let resource = DescribeConfigsResource {
        resource_type: kind,
        resource_name: name.into(),
        configuration_keys: None,
    };
    let request = DescribeConfigsRequest {
        resources: vec![resource],
        include_synonyms: true,
        ..Default::default()
    };
    admin.ask(now, &destination_for(admin, kind, name), (1, 4), request);
}

/// Decodes a DescribeConfigs response into settings, sorted by name.
pub(crate) fn described(reply: &Reply) -> Result<Vec<Setting>, Refusal> {
    let answer: DescribeConfigsResponse = reply.decode()?;
    let mut settings = Vec::new();
    for resource in &answer.results {
        match ErrorCode::of(resource.error_code) {
            ErrorCode::None => {}
            error => return Err(refusal(error, resource.error_message.as_deref())),
        }

        settings.extend(resource.configs.iter().map(|config| {
            let synonyms = config.synonyms.iter().map(|synonym| {
                let source = usize::try_from(synonym.source)
                    .ok()
                    .and_then(|source| SOURCES.get(source));
                let value = synonym.value.as_ref().map_or("null", |value| value);
                format!("{}:{}={value}", source.unwrap_or(&SOURCES[0]), synonym.name)
            });
            Setting {
                name: config.name.detached(),
                value: config.value.as_ref().map(Str::detached),
                source: config.config_source,
                is_sensitive: config.is_sensitive,
                synonyms: synonyms.collect::<Vec<_>>().join(", "),
            }
        }));
    }
    settings.sort_by(|one, other| one.name.cmp(&other.name));
    Ok(settings)
}

/// Sends IncrementalAlterConfigs for the resource `name`, whose resource type code is `kind`. A
/// setting without a value is deleted.
pub(crate) fn ask_alter(
    now: Instant,
    admin: &mut Admin,
    kind: i8,
    name: &str,
    settings: &[(Str, Option<Str>)],
) {
    let configs = settings.iter().map(|(name, value)| AlterableConfig {
        name: name.clone(),
        config_operation: if value.is_some() { SET } else { DELETE },
        value: Some(value.clone().unwrap_or_default()),
    });
    let resource = AlterConfigsResource {
        resource_type: kind,
        resource_name: name.into(),
        configs: configs.collect(),
    };
    let request = IncrementalAlterConfigsRequest {
        resources: vec![resource],
        validate_only: false,
    };
    admin.ask(now, &destination_for(admin, kind, name), (0, 1), request);
}

/// Checks an IncrementalAlterConfigs response. Returns `true` on success and `false` if the request
/// must be retried. Fails on any other error.
pub(crate) fn altered(reply: &Reply) -> Result<bool, Refusal> {
    let answer: IncrementalAlterConfigsResponse = reply.decode()?;
    for resource in &answer.responses {
        match ErrorCode::of(resource.error_code) {
            ErrorCode::None => {}
            ErrorCode::NotController | ErrorCode::RequestTimedOut => return Ok(false),
            error => return Err(refusal(error, resource.error_message.as_deref())),
        }
    }
    Ok(true)
}

/// Sends ListConfigResources for a resource type (KIP-1142).
pub(crate) fn ask_resources(now: Instant, admin: &mut Admin, kind: i8) {
    // Version 0 can list only client metrics.
    let lowest = if kind == CLIENT_METRICS { 0 } else { 1 };
    let resource_types = vec![kind];
    admin.ask(
        now,
        &Destination::Any,
        (lowest, 1),
        ListConfigResourcesRequest { resource_types },
    );
}

/// Decodes a ListConfigResources response into resource names.
pub(crate) fn resources(reply: &Reply) -> Result<Vec<Str>, Refusal> {
    let answer: ListConfigResourcesResponse = reply.decode()?;
    match ErrorCode::of(answer.error_code) {
        ErrorCode::None => {}
        error => return Err(refusal(error, None)),
    }
    Ok(answer
        .config_resources
        .iter()
        .map(|resource| resource.resource_name.detached())
        .collect())
}
