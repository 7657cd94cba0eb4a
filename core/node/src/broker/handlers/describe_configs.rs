//! DescribeConfigs: a resource's values and their sources (KIP-133, 226, 569, 714, 848).

use bytes::Bytes;
use ottla_base::tree::{BTreeMap, IntoTree as _};
use ottla_client::health::BrokerHealth;
use ottla_log::LogStore;
use ottla_protocol::messages::describe_configs_request::{
    DescribeConfigsRequest, DescribeConfigsResource,
};
use ottla_protocol::messages::describe_configs_response::{
    DescribeConfigsResourceResult, DescribeConfigsResponse, DescribeConfigsResult,
    DescribeConfigsSynonym,
};
use ottla_protocol::{ErrorCode, Str, Uuid};

use super::{Env, Handled, Outcome, Pending};
use crate::broker::request::Request;
use crate::config::{self, BrokerConfig, ConfigSource, DescribedConfig};
use crate::controller::names;
use crate::loggers::Levels;
use crate::machine::Effect;
use crate::metadata::following::Following;
use crate::metadata::{ConfigResource, ConfigResourceType};
use crate::metrics::producers::ProducerMeters;
use crate::partition::api::DescribedLogs;
use crate::request::repeats::drop_repeats;

/// The most groups and subscriptions without settings of their own that one request describes. Any
/// made-up name is one, and brings kilobytes of defaults.
const DEFAULTS_MAX: usize = 2_000;

/// A pseudo key of topics that lists their producers when it is the only key requested. As a key it
/// is covered by topic ACLs, the console can ask every broker, and Apache Kafka just lacks it.
const PRODUCERS: &str = "ottla.producers.v1";

/// A pseudo key of topics that gives a line `PARTITION BYTES` for each tiered partition that the
/// broker leads, when it is the only key requested.
const REMOTE_BYTES: &str = "ottla.remote.bytes.v1";

/// A pseudo key of topics that lists itself and the topic's own settings, without the many
/// defaults, when it is the only key requested.
const OWN: &str = "ottla.own.configs.v1";

/// A request for partitions' sizes in remote storage, waiting for the shards' reports.
#[derive(Clone, Debug)]
pub(crate) struct PendingRemoteBytes {
    asked: DescribeConfigsRequest,
    lines: BTreeMap<Uuid, String>,
    waiting: u16,
}

/// The error code and message for one resource.
type ResourceError = (ErrorCode, Option<String>);

/// Handles a DescribeConfigs request.
pub(crate) fn handle<S: LogStore>(
    env: &mut Env<'_, '_, S>,
    request: &Request,
    body: Bytes,
) -> Handled<S> {
    let mut asked: DescribeConfigsRequest = request.decode(body)?;
    drop_repeats(&mut asked.resources, resource_key);
    if BrokerHealth::is_asked(&asked) {
        return Ok(super::health::handle(env, request));
    }

    let wants = |name: &str| {
        !asked.resources.is_empty() && asked.resources.iter().all(|it| asks_only_for(it, name))
    };

    if wants(REMOTE_BYTES) {
        super::describe_log_dirs::request_log_descriptions(env, request);
        let partial = PendingRemoteBytes {
            asked,
            lines: BTreeMap::new(),
            waiting: env.shards,
        };
        return Ok(Outcome::Wait(Box::new(Pending::RemoteBytes(partial))));
    }

    if wants(PRODUCERS) {
        env.cx.effects.push(Effect::SayProducers {
            connection: env.connection,
            request: request.id,
        });
        return Ok(Outcome::Wait(Box::new(Pending::DescribeConfigs(asked))));
    }

    let loggers = ConfigResourceType::BrokerLogger.code();
    if asked
        .resources
        .iter()
        .any(|resource| resource.resource_type == loggers)
    {
        env.cx.effects.push(Effect::SayLevels {
            connection: env.connection,
            request: request.id,
        });
        return Ok(Outcome::Wait(Box::new(Pending::DescribeConfigs(asked))));
    }
    Ok(answer(env, request, &asked, &Levels::default()))
}

/// Tells whether a resource is a topic of which one pseudo key is requested.
fn asks_only_for(resource: &DescribeConfigsResource, name: &str) -> bool {
    resource.resource_type == ConfigResourceType::Topic.code()
        && matches!(resource.configuration_keys.as_deref(), Some([key]) if key == name)
}

/// Answers a DescribeConfigs request for `ottla.producers.v1`, a read-only pseudo-key through which
/// the console reads each topic's producer metrics.
pub(super) fn describe_producer_metrics<S: LogStore>(
    env: &Env<'_, '_, S>,
    request: &Request,
    asked: DescribeConfigsRequest,
    meters: &ProducerMeters,
) -> Outcome<S> {
    describe_computed_key(env, request, asked, PRODUCERS, &|topic| {
        meters.format_for_topic(env.cx.now.monotonic, topic)
    })
}

/// Collects one shard's part of a DescribeConfigs response for the pseudo key
/// `ottla.remote.bytes.v1`, which lists each partition's size in tiered storage. Responds once all
/// shards have reported.
pub(super) fn collect_remote_bytes<S: LogStore>(
    env: &Env<'_, '_, S>,
    request: &Request,
    mut partial: PendingRemoteBytes,
    logs: DescribedLogs,
) -> Outcome<S> {
    for (id, bytes) in logs.remote {
        *partial.lines.entry(id.topic_id).or_default() += &format!("{} {bytes}\n", id.partition);
    }
    partial.waiting -= 1;
    if partial.waiting > 0 {
        return Outcome::Wait(Box::new(Pending::RemoteBytes(partial)));
    }
    describe_computed_key(env, request, partial.asked, REMOTE_BYTES, &|topic| {
        partial.lines.get(&topic).cloned().unwrap_or_default()
    })
}

/// Answers a DescribeConfigs request for `name`, a read-only topic setting that is computed on
/// demand rather than stored. `value` computes it from each requested topic's id.
fn describe_computed_key<S: LogStore>(
    env: &Env<'_, '_, S>,
    request: &Request,
    asked: DescribeConfigsRequest,
    name: &str,
    value: &dyn Fn(Uuid) -> String,
) -> Outcome<S> {
    let results = asked.resources.into_iter().map(
        |DescribeConfigsResource {
             resource_type,
             resource_name,
             ..
         }| {
            let listed =
                env.image()
                    .topic(&resource_name)
                    .map(|topic| DescribeConfigsResourceResult {
                        name: name.into(),
                        value: Some(value(topic.id).into()),
                        read_only: true,
                        config_source: ConfigSource::DefaultConfig as i8,
                        ..Default::default()
                    });
            let error = if listed.is_some() {
                ErrorCode::None
            } else {
                ErrorCode::UnknownTopicOrPartition
            };
            DescribeConfigsResult {
                error_code: error.code(),
                error_message: None,
                resource_type,
                resource_name,
                configs: Vec::from_iter(listed),
            }
        },
    );

    Outcome::Reply(request.respond(
        &DescribeConfigsResponse {
            results: results.collect(),
            ..Default::default()
        },
        [],
    ))
}

/// Returns a key for detecting duplicate resources in a request: the resource's type and name. A
/// broker's name is parsed to `Ok(id)`, so that `1` and `01` are equal. `Err` is no failure here,
/// and holds any other name.
fn resource_key(resource: &DescribeConfigsResource) -> (i8, Result<i32, Str>) {
    let kinds = [ConfigResourceType::Broker, ConfigResourceType::BrokerLogger];
    let is_of_broker = kinds
        .iter()
        .any(|kind| kind.code() == resource.resource_type);
    let id = if is_of_broker {
        resource.resource_name.parse().ok()
    } else {
        None
    };
    (
        resource.resource_type,
        id.ok_or_else(|| resource.resource_name.clone()),
    )
}

/// Responds with the configuration of each requested resource, taking logger levels from `levels`.
pub(crate) fn answer<S: LogStore>(
    env: &Env<'_, '_, S>,
    request: &Request,
    asked: &DescribeConfigsRequest,
    levels: &Levels,
) -> Outcome<S> {
    let broker = env.image().in_force(env.config);
    let mut defaults = 0;
    let results = asked.resources.iter().map(|resource| {
        let described = describe_for_zookeeper_tool(env, request, resource).map_or_else(
            || describe(env, &broker, resource, levels, &mut defaults),
            Ok,
        );
        let (error, message, configs) = match described {
            Ok(configs) => (ErrorCode::None, Some(String::new()), configs),
            Err((error, message)) => (error, message, Vec::new()),
        };
        let keys = resource
            .configuration_keys
            .iter()
            .flatten()
            .map(Str::as_str)
            .into_set();
        let wants_all = keys.is_empty() || asks_only_for(resource, OWN);
        let wanted = |config: &DescribedConfig| wants_all || keys.contains(&*config.name);
        let entry = |config: DescribedConfig| {
            entry(config, asked.include_synonyms, asked.include_documentation)
        };
        DescribeConfigsResult {
            error_code: error.code(),
            error_message: message.map(Str::from),
            resource_type: resource.resource_type,
            resource_name: resource.resource_name.clone(),
            configs: configs
                .into_iter()
                .filter(|config| wanted(config))
                .map(entry)
                .collect(),
        }
    });

    let response = DescribeConfigsResponse {
        results: results.collect(),
        ..DescribeConfigsResponse::default()
    };
    Outcome::Reply(request.respond(&response, []))
}

/// Returns the configuration of one resource for DescribeConfigs. Any made-up group or client
/// metrics name yields kilobytes of default settings, so one request may describe only
/// [`DEFAULTS_MAX`] such unconfigured resources. `defaults` is their running count.
fn describe<S: LogStore>(
    env: &Env<'_, '_, S>,
    broker: &BrokerConfig,
    asked: &DescribeConfigsResource,
    levels: &Levels,
    defaults: &mut usize,
) -> Result<Vec<DescribedConfig>, ResourceError> {
    let name = &*asked.resource_name;
    let invalid = |message: &str| (ErrorCode::InvalidRequest, Some(message.to_owned()));
    let set = |kind| env.image().configs.of(&ConfigResource::new(kind, name));
    let kind = ConfigResourceType::from_code(asked.resource_type);
    if let Some(kind @ (ConfigResourceType::Group | ConfigResourceType::ClientMetrics)) = kind
        && set(kind).is_empty()
    {
        *defaults += 1;
        if *defaults > DEFAULTS_MAX {
            return Err(invalid(&format!(
                "At most {DEFAULTS_MAX} resources without settings are described at once"
            )));
        }
    }

    match kind {
        Some(ConfigResourceType::Topic) => {
            names::validate(name).map_err(|error| (error.code, error.message.map(String::from)))?;
            let Some(topic) = env.image().topic(name) else {
                return Err((ErrorCode::UnknownTopicOrPartition, Some(String::new())));
            };
            let own = set(ConfigResourceType::Topic);
            if asks_only_for(asked, OWN) {
                let pairs = [(OWN, "")].into_iter().chain(str_pairs(&own));
                let source = ConfigSource::DynamicTopicConfig;
                return Ok(pairs
                    .map(|(key, value)| untyped(key, value.to_owned(), source))
                    .collect());
            }
            let mut described = config::describe_topic(broker, str_pairs(&own));
            Following::of(env.image(), topic.id).describe(&mut described);
            Ok(described)
        }
        Some(ConfigResourceType::Broker) => {
            let id = match name {
                "" => None,
                name => Some(name.parse::<i32>().map_err(|_| {
                    invalid(&format!("Broker id must be an integer, but it is: {name}"))
                })?),
            };
            if id.is_some_and(|id| id != env.config.node_id) {
                let expected = env.config.node_id;
                return Err(invalid(&format!(
                    "Unexpected broker id, expected {expected} or empty string, but received {name}"
                )));
            }

            Ok(match id {
                None => config::describe_cluster_default(broker),
                Some(_) => config::describe_broker(broker),
            })
        }
        Some(ConfigResourceType::ClientMetrics) if name.is_empty() => Err(invalid(
            "Client metrics subscription name must not be empty",
        )),
        Some(ConfigResourceType::ClientMetrics) => Ok(config::describe_client_metrics(str_pairs(
            &set(ConfigResourceType::ClientMetrics),
        ))),
        Some(ConfigResourceType::Group) if name.is_empty() => {
            Err(invalid("Group name must not be empty"))
        }
        Some(ConfigResourceType::Group) => Ok(config::describe_group(
            broker,
            str_pairs(&set(ConfigResourceType::Group)),
        )),
        Some(ConfigResourceType::BrokerLogger) => match name.parse::<i32>() {
            Ok(id) if id == env.config.node_id => Ok(levels
                .all()
                .into_iter()
                .map(|(name, level)| {
                    untyped(
                        name,
                        level.to_string(),
                        ConfigSource::DynamicBrokerLoggerConfig,
                    )
                })
                .collect()),
            Ok(_) => {
                let own = env.config.node_id;
                Err(invalid(&format!(
                    "Unexpected broker id, expected {own} but received {name}"
                )))
            }
            Err(_) if name.is_empty() => Err(invalid("Broker id must not be empty")),
            Err(_) => Err(invalid(&format!(
                "Broker id must be an integer, but it is: {name}"
            ))),
        },
        None => Err(invalid(ErrorCode::InvalidRequest.message())),
    }
}

/// Limits a DescribeConfigs result for a `--zookeeper` tool to what ZooKeeper would have stored.
/// For a broker, even a stopped one, that is its dynamic settings. For groups, loggers and client
/// metrics it is nothing. Returns `None` if the normal result applies, as for topics and for other
/// clients.
fn describe_for_zookeeper_tool<S: LogStore>(
    env: &Env<'_, '_, S>,
    request: &Request,
    asked: &DescribeConfigsResource,
) -> Option<Vec<DescribedConfig>> {
    let is_tool = *request.context.listener == *config::zookeeper::TOOLS_LISTENER;
    if !is_tool {
        return None;
    }
    match ConfigResourceType::from_code(asked.resource_type)? {
        ConfigResourceType::Topic => return None,
        ConfigResourceType::Broker => {}
        _ => return Some(Vec::new()),
    }

    let node_id = asked.resource_name.parse().ok()?;
    // Any number names a broker here, and resolving its settings is costly.
    if env.image().broker_configs(node_id).is_empty() {
        return Some(Vec::new());
    }

    let mut broker = config::BrokerConfig::clone(env.config);
    broker.node_id = node_id;
    let mut described = config::describe_broker(&env.image().in_force(&broker));
    described.retain(|setting| setting.source == ConfigSource::DynamicBrokerConfig);
    Some(described)
}

/// Describes a value that has no definition, such as a logger's level.
fn untyped(name: &str, value: String, source: ConfigSource) -> DescribedConfig {
    DescribedConfig {
        name: name.to_owned(),
        value: Some(value),
        read_only: false,
        source,
        is_sensitive: false,
        synonyms: Vec::new(),
        config_type: 0,
        documentation: Some(""),
    }
}

/// Iterates over the configuration keys and values as string slices.
fn str_pairs(configs: &BTreeMap<Str, Str>) -> impl Iterator<Item = (&str, &str)> {
    configs
        .iter()
        .map(|(name, value)| (name.as_str(), value.as_str()))
}

/// Converts a described key into its response entry, with synonyms and documentation if requested.
fn entry(
    config: DescribedConfig,
    synonyms: bool,
    documentation: bool,
) -> DescribeConfigsResourceResult {
    let synonym = |synonym: config::DescribedSynonym| DescribeConfigsSynonym {
        name: synonym.name.into(),
        value: synonym.value.map(Str::from),
        source: synonym.source as i8,
    };
    DescribeConfigsResourceResult {
        name: config.name.into(),
        value: config.value.map(Str::from),
        read_only: config.read_only,
        config_source: config.source as i8,
        is_sensitive: config.is_sensitive,
        synonyms: if synonyms {
            config.synonyms.into_iter().map(synonym).collect()
        } else {
            Vec::new()
        },
        config_type: config.config_type,
        documentation: config
            .documentation
            .filter(|text| documentation || text.is_empty())
            .map(Str::from_static),
        ..DescribeConfigsResourceResult::default()
    }
}
