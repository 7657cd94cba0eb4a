//! Metadata: brokers, topics and partition leaders. Creates topics on demand if so configured.

use crate::trace::{TraceEvent, Traces};
use bytes::Bytes;
use ottla_base::time::Instant;
use ottla_base::tree::BTreeSet;
use ottla_log::LogStore;
use ottla_protocol::messages::create_topics_request::{CreatableTopic, CreateTopicsRequest};
use ottla_protocol::messages::metadata_request::{MetadataRequest, MetadataRequestTopic};
use ottla_protocol::messages::metadata_response::{
    MetadataResponse, MetadataResponseBroker, MetadataResponsePartition, MetadataResponseTopic,
};
use ottla_protocol::{ErrorCode, Str, Uuid};

use super::{Env, Handled, Outcome, Pending};
use crate::authorizer::{CLUSTER_OPERATIONS, TOPIC_OPERATIONS};
use crate::broker::cluster_view::{self, is_internal};
use crate::broker::internal_topics;
use crate::broker::request::Request;
use crate::broker::{Message, RequestContext};
use crate::controller::names;
use crate::controller::{ControllerEvent, ControllerRequest, ControllerResponse};
use crate::coordinator::Token;
use crate::metadata::{Endpoint, LOST_LISTED_MS, MetadataImage, Published, TopicImage};

/// The number of a controller request whose response goes to no client.
const NOBODY: u64 = u64::MAX;
/// The CreateTopics version at which automatic creations are forwarded. They travel in an envelope,
/// so that the controller applies the client's ACLs and quota.
pub(super) const CREATE_TOPICS_VERSION: i16 = 7;
/// The first version that reports LISTENER_NOT_FOUND when the leader lacks the client's listener.
const LISTENER_VERSION: i16 = 6;

/// A Metadata request whose response is held back while the partitions of an unreachable broker get
/// new leaders, which takes about 100 ms. An immediate response would name the lost leader, and the
/// client would take up to a second to ask again.
#[derive(Clone, Debug)]
pub(crate) struct PendingMetadata {
    /// The undecoded request body, which is handled again after the wait.
    pub asked: Bytes,
    /// The end of the wait.
    pub until: Instant,
}

/// Handles a Metadata request.
pub(crate) fn handle<S: LogStore>(
    env: &mut Env<'_, '_, S>,
    request: &Request,
    body: Bytes,
) -> Handled<S> {
    answer(env, request, body, true)
}

/// Responds to a Metadata request. If `may_wait` is set, the response is delayed when a partition
/// has lost its leader and is about to get a new one.
pub(crate) fn answer<S: LogStore>(
    env: &mut Env<'_, '_, S>,
    request: &Request,
    body: Bytes,
    may_wait: bool,
) -> Handled<S> {
    let asked: MetadataRequest = request.decode(body.clone())?;
    let version = request.version;
    let all = match &asked.topics {
        None => true,
        Some(topics) => version == 0 && topics.is_empty(),
    };
    let mut missing: Vec<Str> = Vec::new();
    let topics = match asked.topics {
        _ if all => env
            .image()
            .topics_by_name()
            .map(|topic| describe(env.image(), topic, request))
            .collect(),
        None => Vec::new(),
        Some(topics) => {
            if let Some(error) = topic_list_error(&topics, version) {
                return Ok(Outcome::Reply(
                    request.respond(&error_response(topics, error, version), []),
                ));
            }

            let by_id = topics.iter().any(|topic| topic.topic_id != Uuid::ZERO);
            // If any topic has an id, names are ignored. A duplicate is described once.
            let mut seen: BTreeSet<(Uuid, Option<Str>)> = BTreeSet::new();
            let mut named = topics;
            named.retain(|topic| {
                if by_id {
                    topic.topic_id != Uuid::ZERO && seen.insert((topic.topic_id, None))
                } else {
                    seen.insert((Uuid::ZERO, topic.name.clone()))
                }
            });

            let mut answers = Vec::with_capacity(named.len());
            for topic in named {
                if by_id {
                    answers.push(match env.image().topic_by_id(topic.topic_id) {
                        Some(found) => describe(env.image(), found, request),
                        None => topic_error_entry(None, topic.topic_id, ErrorCode::UnknownTopicId),
                    });
                    continue;
                }

                let name = topic.name.unwrap_or_default();
                answers.push(match env.image().topic(&name) {
                    Some(found) => describe(env.image(), found, request),
                    None => {
                        let error = if names::validate(&name).is_ok() {
                            missing.push(name.detached());
                            ErrorCode::UnknownTopicOrPartition
                        } else {
                            ErrorCode::InvalidTopicException
                        };
                        topic_error_entry(Some(name), Uuid::ZERO, error)
                    }
                });
            }
            answers
        }
    };

    let awaited =
        leader_wait_deadline(env.published, &topics).filter(|until| *until > env.cx.now.monotonic);
    if may_wait && let Some(until) = awaited {
        return Ok(Outcome::Wait(Box::new(Pending::Metadata(
            PendingMetadata { asked: body, until },
        ))));
    }

    let allowed = version < 4 || asked.allow_auto_topic_creation;
    if allowed && env.config.auto_create_topics_enable && !missing.is_empty() {
        auto_create(
            env,
            request.context.clone(),
            Some(CREATE_TOPICS_VERSION),
            &missing,
        );
    }

    let image = env.image();
    let response = MetadataResponse {
        brokers: brokers(env, &request.context.listener),
        cluster_id: Some(image.cluster_id.clone()),
        controller_id: cluster_view::drawn_controller_id(image, env.seed(request)),
        topics,
        cluster_authorized_operations: if asked.include_cluster_authorized_operations {
            CLUSTER_OPERATIONS
        } else {
            i32::MIN
        },
        ..MetadataResponse::default()
    };
    let mut response = response;

    if asked.include_topic_authorized_operations {
        // A topic requested by an unknown id has no name to authorize against.
        for topic in response
            .topics
            .iter_mut()
            .filter(|topic| topic.name.is_some())
        {
            topic.topic_authorized_operations = TOPIC_OPERATIONS;
        }
    }
    Ok(Outcome::Reply(request.respond(&response, [])))
}

/// Lists the unfenced brokers for a Metadata response, with their addresses on `listener`. For
/// librdkafka, a broker that has just died stays listed briefly. That client forgets a new leader
/// for up to a second if the old leader vanishes in the same response.
fn brokers<S: LogStore>(env: &Env<'_, '_, S>, listener: &str) -> Vec<MetadataResponseBroker> {
    let software = &env.telemetry.software.0;
    let now = env.cx.now.monotonic;
    let is_librdkafka = software.contains("rdkafka") || software.starts_with("confluent-kafka");
    let is_recent = |until: &Instant| until.plus_ms(LOST_LISTED_MS) > now;
    let lingers = |id: i32| is_librdkafka && env.published.lost.get(&id).is_some_and(is_recent);
    let listed = env
        .image()
        .brokers()
        .filter(|broker| !broker.fenced || lingers(broker.id));
    let described = listed.filter_map(|broker| {
        let Endpoint { host, port, .. } = broker.endpoint(listener)?;
        let host = host.clone();
        let port = i32::from(*port);
        let rack = broker.rack.clone();
        Some(MetadataResponseBroker {
            node_id: broker.id,
            host,
            port,
            rack,
        })
    });
    described.collect()
}

/// Returns until when to hold back a Metadata response that would name an unreachable leader, so
/// that a new leader can be elected first. Returns `None` if this node has not lost contact with
/// any leader in `topics`.
fn leader_wait_deadline(
    published: &Published,
    topics: &[MetadataResponseTopic],
) -> Option<Instant> {
    let partitions = topics.iter().flat_map(|topic| &topic.partitions);
    let led = partitions.filter(|partition| partition.error_code == 0);
    led.filter_map(|partition| published.lost.get(&partition.leader_id))
        .max()
        .copied()
}

/// Returns the error for an invalid topic list, if any. Topic ids exist from version 10 but are
/// accepted only from version 12. Without ids, every topic needs a name.
fn topic_list_error(topics: &[MetadataRequestTopic], version: i16) -> Option<ErrorCode> {
    let nobody = |topic: &MetadataRequestTopic| topic.name.is_none();
    let by_id = |topic: &MetadataRequestTopic| topic.topic_id != Uuid::ZERO;
    if version < 12 && topics.iter().any(|topic| nobody(topic) || by_id(topic)) {
        return Some(ErrorCode::InvalidRequest);
    }
    // Kafka fails with an internal error on a null name.
    (topics.iter().any(nobody) && !topics.iter().any(by_id))
        .then_some(ErrorCode::UnknownServerError)
}

/// Builds a response with the error for every requested topic.
fn error_response(
    topics: Vec<MetadataRequestTopic>,
    error: ErrorCode,
    version: i16,
) -> MetadataResponse {
    let topics = topics.into_iter().map(|topic| MetadataResponseTopic {
        error_code: error.code(),
        name: Some(topic.name.unwrap_or_default()),
        topic_id: topic.topic_id,
        ..Default::default()
    });
    MetadataResponse {
        cluster_id: None,
        topics: topics.collect(),
        error_code: if version >= 13 { error.code() } else { 0 },
        ..MetadataResponse::default()
    }
}

/// Builds a topic's entry in a Metadata response. A leader that does not serve the request's
/// listener is reported as -1, with an error.
fn describe(image: &MetadataImage, topic: &TopicImage, request: &Request) -> MetadataResponseTopic {
    let listener = &*request.context.listener;
    let serves = |broker: &i32| cluster_view::serves(image, *broker, listener);
    let partitions = topic.partitions.iter().map(|(index, partition)| {
        let mut replica_nodes = partition.replicas.clone();
        let mut isr_nodes = partition.isr.clone();
        if request.version == 0 {
            // Version 0 has no field for offline replicas.
            replica_nodes.retain(serves);
            isr_nodes.retain(serves);
        }

        let is_led = serves(&partition.leader);
        let error = match is_led {
            true if replica_nodes.len() < partition.replicas.len() => {
                ErrorCode::ReplicaNotAvailable
            }
            true => ErrorCode::None,
            false
                if request.version >= LISTENER_VERSION
                    && image.broker(partition.leader).is_some() =>
            {
                ErrorCode::ListenerNotFound
            }
            false => ErrorCode::LeaderNotAvailable,
        };
        MetadataResponsePartition {
            error_code: error.code(),
            partition_index: *index,
            leader_id: if is_led { partition.leader } else { -1 },
            leader_epoch: partition.leader_epoch,
            replica_nodes,
            isr_nodes,
            offline_replicas: cluster_view::offline_replicas(image, partition, listener),
        }
    });

    MetadataResponseTopic {
        error_code: 0,
        name: Some(topic.name.clone()),
        topic_id: topic.id,
        is_internal: is_internal(&topic.name),
        partitions: partitions.collect(),
        topic_authorized_operations: i32::MIN,
    }
}

/// Builds a topic's response entry with an error and no partitions.
fn topic_error_entry(name: Option<Str>, topic_id: Uuid, error: ErrorCode) -> MetadataResponseTopic {
    let is_internal = name.as_deref().is_some_and(is_internal);
    MetadataResponseTopic {
        error_code: error.code(),
        name,
        topic_id,
        is_internal,
        ..Default::default()
    }
}

/// Asks the controller to create the internal topic `topic`. The request is not made in the
/// client's name, so it does not count against the client's controller mutation quota.
pub(crate) fn create_internal<S: LogStore>(
    env: &mut Env<'_, '_, S>,
    request: &Request,
    topic: &str,
) {
    let RequestContext { listener, host, .. } = request.context.clone();
    auto_create(
        env,
        RequestContext::anonymous(listener, host),
        None,
        &[topic.into()],
    );
}

/// Asks the controller to create missing topics. It does not wait, since the client will retry.
/// `version` is a CreateTopics version to act on behalf of the client in `context`, or `None` to
/// act as the broker itself.
fn auto_create<S: LogStore>(
    env: &mut Env<'_, '_, S>,
    context: RequestContext,
    version: Option<i16>,
    names: &[Str],
) {
    let config = env.config;
    // This broker's own settings take precedence over the controller's defaults.
    let given = |key: &str| !config.settings.is_default(key);
    let num_partitions = if given("num.partitions") {
        config.num_partitions
    } else {
        -1
    };
    let replication_factor = if given("default.replication.factor") {
        i16::try_from(config.default_replication_factor).unwrap_or(i16::MAX)
    } else {
        -1
    };
    let topics = names.iter().map(|name| {
        let mut topic =
            internal_topics::creatable(config, name).unwrap_or_else(|| CreatableTopic {
                name: name.clone(),
                num_partitions,
                replication_factor,
                ..CreatableTopic::default()
            });
        internal_topics::fit_to_cluster(config, env.image(), &mut topic);
        topic
    });

    let create = CreateTopicsRequest {
        topics: topics.collect(),
        timeout_ms: 30_000,
        ..Default::default()
    };
    env.cx
        .effects
        .tell(Message::Controller(ControllerEvent::Request {
            token: Token {
                connection: env.connection,
                request: NOBODY,
            },
            context,
            request: Box::new(ControllerRequest::CreateTopics(create)),
            version,
        }));
}

/// Reports the topics that [`auto_create`] failed to create to the operator, since no client waits
/// for the result.
pub(crate) fn created(traces: &mut Traces, request: u64, response: &ControllerResponse) {
    if let (NOBODY, ControllerResponse::CreateTopics(response)) = (request, response) {
        report_creation_failures(traces, response);
    }
}

/// Emits a `TopicNotCreated` trace event for each topic that failed in the CreateTopics response,
/// unless the topic already exists.
pub(in crate::broker) fn report_creation_failures(
    traces: &mut Traces,
    response: &ottla_protocol::messages::CreateTopicsResponse,
) {
    for topic in &response.topics {
        let error = ErrorCode::of(topic.error_code);
        if !matches!(error, ErrorCode::None | ErrorCode::TopicAlreadyExists) {
            let reason = topic
                .error_message
                .as_ref()
                .map(Str::detached)
                .unwrap_or_default();
            let topic = topic.name.detached();
            let error = error.name().into();
            traces.fault(TraceEvent::TopicNotCreated {
                topic,
                error,
                reason,
            });
        }
    }
}

#[cfg(test)]
mod tests;
