//! The creation of topics: internal ones, dead letter queues, and those of sources (KIP-158).

use ottla_base::change_events;
use ottla_base::time::Instant;
use ottla_client::Destination;
use ottla_client::admin::{AdminLoop, Call};
use ottla_client::topic_creation::{CreationResult, create_topic_request};
use ottla_connect_api::{Error, ErrorKind, Properties, Result};
use ottla_pattern::JavaPattern;
use ottla_protocol::messages::describe_configs_request::DescribeConfigsResource;
use ottla_protocol::messages::metadata_request::MetadataRequestTopic;
use ottla_protocol::messages::{DescribeConfigsRequest, DescribeConfigsResponse, MetadataRequest};
use ottla_protocol::{ErrorCode, Str};

use crate::clients::broker_error;
use crate::io::{Client, Io};

/// Kafka's default replication factor for a worker's topics. A smaller cluster gets fewer replicas.
const REPLICAS: usize = 3;
/// How long the creation of an internal topic waits for enough brokers, which may be starting too.
const BROKERS_WAIT_MS: i64 = 10_000;
const CREATE_TIMEOUT_MS: i32 = 20_000;
const TOPIC_RESOURCE: i8 = 2;
const CREATION: &str = "topic.creation.";
const DEAD_LETTERS: &str = "errors.deadletterqueue.topic.";

/// A topic for the Connect worker to create, with its partition count, replication factor and
/// settings. It also says whether the topic must be compacted or have a single partition.
#[derive(Clone, Debug, Default)]
pub(crate) struct NewTopic {
    pub(crate) name: Str,
    /// The partition count, or −1 for the broker's default.
    pub(crate) partitions: i32,
    /// `None` means one replica for each broker, up to [`REPLICAS`].
    pub(crate) replication_factor: Option<i16>,
    pub(crate) configs: Properties,
    /// The prefix of the topic's configuration keys, for error messages.
    pub(crate) prefix: String,
    pub(crate) must_be_compacted: bool,
    pub(crate) must_have_one_partition: bool,
}

/// A state machine that creates a topic if it is missing. If the topic already exists, it succeeds
/// even without permission to create topics.
#[derive(Clone, Debug)]
pub(crate) struct TopicCreation {
    pub(crate) topic: NewTopic,
    step: Step,
    call: Call,
    /// When to stop waiting for more brokers. Set at the first `InvalidReplicationFactor`.
    give_up: Option<Instant>,
}

/// The progress of making sure that a topic exists: looking it up, then creating it or checking its
/// cleanup policy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Step {
    Look,
    Create { brokers: usize },
    CheckPolicy,
    Done,
}

/// A source connector's `topic.creation.*` groups, which give the settings for the topics that it
/// creates. The named groups come in their order, then the default.
#[derive(Clone, Debug)]
pub(crate) struct CreationGroups(Vec<CreationGroup>);

/// A `topic.creation` group: name patterns, and the settings for new topics that match them.
#[derive(Clone, Debug)]
struct CreationGroup {
    include: Vec<JavaPattern>,
    exclude: Vec<JavaPattern>,
    topic: NewTopic,
}

impl NewTopic {
    /// Describes a topic with the broker's number of partitions and replicas.
    pub(crate) fn with_defaults(name: &str) -> Self {
        Self {
            name: name.into(),
            partitions: -1,
            replication_factor: Some(-1),
            prefix: format!("{CREATION}default."),
            ..Self::default()
        }
    }

    /// Keeps all rows of the captured table whose events the topic has, and each event for a week,
    /// unless its settings say when records go.
    pub(crate) fn keep_rows(&mut self) {
        let is_chosen = |key: &String| key.starts_with("retention.") || key == "cleanup.policy";
        if self.configs.keys().any(is_chosen) {
            return;
        }

        let has_lag = self.configs.keys().any(|key| key.contains("compaction"));
        let lags = [
            ("min.compaction.lag.ms", "604800000"),
            ("max.compaction.lag.ms", "1209600000"),
        ];
        let settings = [
            ("cleanup.policy", "delete"),
            ("retention.ms", "-1"),
            (change_events::TOPIC_KEY, "true"),
        ];
        for (key, value) in settings
            .into_iter()
            .chain(lags.into_iter().filter(|_| !has_lag))
        {
            self.configs.insert(key.to_owned(), value.to_owned());
        }
    }

    /// Describes a connector's dead letter queue, if it has one.
    pub(crate) fn for_dead_letters(config: &Properties) -> Option<Self> {
        let value = |key: &str| Some(config.get(&format!("{DEAD_LETTERS}{key}"))?.trim());
        Some(Self {
            name: value("name").filter(|name| !name.is_empty())?.into(),
            partitions: 1,
            replication_factor: value("replication.factor").and_then(|factor| factor.parse().ok()),
            prefix: DEAD_LETTERS.to_owned(),
            ..Self::default()
        })
    }
}

impl TopicCreation {
    /// Prepares to create `topic` if it does not exist. No request is sent yet.
    pub(crate) fn new(topic: NewTopic) -> Self {
        Self {
            topic,
            step: Step::Look,
            call: Call::default(),
            give_up: None,
        }
    }

    /// Continues looking up the topic and creating it if it is missing, without blocking. Returns
    /// `true` once the topic exists.
    pub(crate) fn poll(&mut self, io: &mut Io, admin: &mut Client<AdminLoop>) -> Result<bool> {
        loop {
            let next = match self.step {
                Step::Look => self.fetch_metadata(io, admin)?,
                Step::Create { brokers } => self.create(io, admin, brokers)?,
                Step::CheckPolicy => self.check_policy(io, admin)?,
                Step::Done => return Ok(true),
            };
            let Some(next) = next else { return Ok(false) };
            self.step = next;
            self.call = Call::default();
        }
    }

    /// Fetches the topic's metadata, and returns what to do next: create the topic, check its
    /// cleanup policy or finish. Returns `None` while the request is pending or must be retried.
    fn fetch_metadata(
        &mut self,
        io: &mut Io,
        admin: &mut Client<AdminLoop>,
    ) -> Result<Option<Step>> {
        let name = &self.topic.name;
        let request = || MetadataRequest {
            topics: Some(vec![MetadataRequestTopic {
                name: Some(name.clone()),
                ..Default::default()
            }]),
            allow_auto_topic_creation: false,
            ..Default::default()
        };
        let refusal =
            |error| broker_error(&format!("describe the topic {name}"), "Describe", error);
        let response = admin
            .call(io, (&mut self.call, &Destination::Any), (4, 12), request)
            .map_err(refusal)?;
        let Some((response, found)) = response
            .as_ref()
            .and_then(|response| Some((response, response.topics.first()?)))
        else {
            return Ok(None);
        };

        match ErrorCode::of(found.error_code) {
            ErrorCode::None if self.topic.must_have_one_partition && found.partitions.len() > 1 => {
                let count = found.partitions.len();
                Err(self.unsuitable_topic_error(
                    "topic",
                    &format!("has {count} partitions, and has to have one"),
                ))
            }
            ErrorCode::None if self.topic.must_be_compacted => Ok(Some(Step::CheckPolicy)),
            ErrorCode::None => Ok(Some(Step::Done)),
            ErrorCode::UnknownTopicOrPartition => Ok(Some(Step::Create {
                brokers: response.brokers.len(),
            })),
            ErrorCode::InvalidTopicException => Err(Error::record(format!(
                "{name:?} is no valid name of a topic."
            ))),
            error if error.is_retriable() => Ok(None),
            error => Err(refusal(error)),
        }
    }

    /// Advances the creation of the topic: sends `CreateTopics`, or handles its response. Returns
    /// the next step, or `None` while the request is pending or must be retried. The number of
    /// `brokers` caps the default replication factor.
    fn create(
        &mut self,
        io: &mut Io,
        admin: &mut Client<AdminLoop>,
        brokers: usize,
    ) -> Result<Option<Step>> {
        let NewTopic {
            name,
            partitions,
            replication_factor,
            configs,
            ..
        } = &self.topic;
        let replicas = replication_factor.unwrap_or(brokers.clamp(1, REPLICAS) as i16);
        let request = || {
            create_topic_request(
                name.clone(),
                *partitions,
                replicas,
                configs,
                CREATE_TIMEOUT_MS,
            )
        };

        let to = admin
            .session()
            .cluster()
            .controller
            .map_or(Destination::Any, Destination::Node);
        let refusal = |error| broker_error(&format!("create the topic {name}"), "Create", error);
        let response = admin
            .call(io, (&mut self.call, &to), (4, 7), request)
            .map_err(refusal)?;
        let Some(result) = response.and_then(CreationResult::of) else {
            return Ok(None);
        };

        let reason = result.message.unwrap_or_default();
        match result.error {
            ErrorCode::None => {
                tracing::info!("created the topic {name} with a replication factor of {replicas}");
                Ok(Some(Step::Done))
            }
            ErrorCode::TopicAlreadyExists => Ok(Some(Step::Done)),
            // More brokers may come, so this is no permanent failure.
            ErrorCode::InvalidReplicationFactor => {
                let sentence = format!(
                    "The topic {name} is to have {replicas} replicas, and the cluster has {brokers} brokers."
                );
                let error = Error::failed(sentence)
                    .with_key(format!("{}replication.factor", self.topic.prefix));
                let give_up = *self.give_up.get_or_insert_with(|| {
                    tracing::warn!("{error}");
                    io.after_ms(if self.topic.must_be_compacted {
                        BROKERS_WAIT_MS
                    } else {
                        0
                    })
                });
                if io.is_due(give_up) {
                    Err(error)
                } else {
                    Ok(None)
                }
            }
            // Apache Kafka cannot compact change events, and keeps them all.
            ErrorCode::InvalidConfig if configs.contains_key(change_events::TOPIC_KEY) => {
                self.topic.configs.remove(change_events::TOPIC_KEY);
                Ok(Some(Step::Create { brokers }))
            }
            ErrorCode::InvalidPartitions
            | ErrorCode::InvalidConfig
            | ErrorCode::PolicyViolation => {
                Err(self.unsuitable_topic_error("*", &format!("cannot be created: {reason}")))
            }
            error if error.is_retriable() => {
                admin
                    .session_mut()
                    .refresh_after_backoff(io.monotonic_now());
                Ok(None)
            }
            error => Err(refusal(error)),
        }
    }

    /// Checks that the topic has `cleanup.policy=compact`, since deleting old records would lose
    /// connectors and offsets. Returns `None` while waiting for the broker's response.
    fn check_policy(&mut self, io: &mut Io, admin: &mut Client<AdminLoop>) -> Result<Option<Step>> {
        let request = || cleanup_policy_request(&self.topic.name);

        // Without permission to describe the topic, assume that it is compacted, as Java does.
        let Ok(response) = admin.call(io, (&mut self.call, &Destination::Any), (1, 4), request)
        else {
            return Ok(Some(Step::Done));
        };
        let Some(response) = response else {
            return Ok(None);
        };

        match cleanup_policy(&response) {
            None | Some("compact") => Ok(Some(Step::Done)),
            Some(policy) => Err(self.unsuitable_topic_error(
                "topic",
                &format!("has cleanup.policy={policy}, and would lose the worker's state: set it to compact"),
            )),
        }
    }

    /// Builds a configuration error that says `why` Connect cannot use this topic. `key` is the
    /// setting to change, without its prefix such as `offset.storage.`.
    fn unsuitable_topic_error(&self, key: &str, why: &str) -> Error {
        Error::setting(
            format!("{}{key}", self.topic.prefix),
            format!("The topic {} {why}", self.topic.name),
        )
    }
}

impl CreationGroups {
    /// Parses `topic.creation.*`. Returns `None` if the connector leaves creation to the broker.
    pub(crate) fn from_config(config: &Properties) -> Result<Option<Self>> {
        if !config.keys().any(|key| key.starts_with(CREATION)) {
            return Ok(None);
        }
        let named = list(config, &format!("{CREATION}groups")).filter(|name| *name != "default");
        let default = CreationGroup::from_config(config, "default", None)?;
        let groups: Result<Vec<_>> = named
            .map(|name| CreationGroup::from_config(config, name, Some(&default.topic)))
            .collect();
        Ok(Some(Self(groups?.into_iter().chain([default]).collect())))
    }

    /// Returns the settings with which to create the topic `name`. They come from the first of the
    /// `topic.creation.groups` that matches the name, or else from the default group.
    pub(crate) fn topic(&self, name: &str) -> NewTopic {
        let matches = |patterns: &[JavaPattern]| {
            patterns
                .iter()
                .any(|pattern| pattern.matches(name) == Ok(true))
        };
        let group = self
            .0
            .iter()
            .find(|group| matches(&group.include) && !matches(&group.exclude));
        NewTopic {
            name: name.into(),
            ..group
                .or(self.0.last())
                .map(|group| group.topic.clone())
                .unwrap_or_default()
        }
    }
}

impl CreationGroup {
    /// Parses the topic creation group `name` from a connector's `topic.creation.*` settings.
    /// Missing settings are inherited from `default`.
    fn from_config(config: &Properties, name: &str, default: Option<&NewTopic>) -> Result<Self> {
        let prefix = format!("{CREATION}{name}.");
        let count = |name: &str, inherited: Option<i32>, max: i32| {
            let key = format!("{prefix}{name}");
            let Some(text) = config.get(&key) else {
                let missing =
                    format!("Missing required configuration \"{key}\" which has no default value.");
                return inherited.ok_or(Error::new(ErrorKind::Setting, missing).with_key(key));
            };
            let count = text
                .trim()
                .parse()
                .ok()
                .filter(|count| *count == -1 || (1..=max).contains(count));
            count.ok_or_else(|| {
                Error::setting(
                    &key,
                    format!("{text} is neither positive, nor -1 for the broker's default."),
                )
            })
        };

        let patterns = |name: &str| {
            let key = format!("{prefix}{name}");
            let invalid = |text, error| {
                Error::setting(&key, format!("{text} is no regular expression: {error}"))
            };
            list(config, &key)
                .map(|text| JavaPattern::new(text).map_err(|error| invalid(text, error)))
                .collect::<Result<_>>()
        };
        let inherited_factor = default
            .and_then(|topic| topic.replication_factor)
            .map(i32::from);
        let ours = ["include", "exclude", "partitions", "replication.factor"];
        let below = config
            .iter()
            .filter_map(|(key, value)| Some((key.strip_prefix(&prefix)?, value.trim())));
        let mut configs = default
            .map(|topic| topic.configs.clone())
            .unwrap_or_default();
        configs.extend(ottla_connect_api::properties(
            below.filter(|(key, _)| !ours.contains(key)),
        ));

        let topic = NewTopic {
            partitions: count(
                "partitions",
                default.map(|topic| topic.partitions),
                i32::MAX,
            )?,
            replication_factor: Some(
                count("replication.factor", inherited_factor, i16::MAX.into())? as i16,
            ),
            configs,
            prefix: prefix.clone(),
            ..NewTopic::default()
        };
        Ok(Self {
            include: patterns("include")?,
            exclude: patterns("exclude")?,
            topic,
        })
    }
}

/// Builds the request for a topic's `cleanup.policy`.
pub(crate) fn cleanup_policy_request(topic: &Str) -> DescribeConfigsRequest {
    let resource = DescribeConfigsResource {
        resource_type: TOPIC_RESOURCE,
        resource_name: topic.clone(),
        configuration_keys: Some(vec!["cleanup.policy".into()]),
    };
    DescribeConfigsRequest {
        resources: vec![resource],
        ..Default::default()
    }
}

/// Reads the response to a [`cleanup_policy_request`]. Returns `None` if the broker has refused it.
pub(crate) fn cleanup_policy(response: &DescribeConfigsResponse) -> Option<&str> {
    let configs = response.results.iter().flat_map(|result| &result.configs);
    configs
        .filter(|config| config.name == "cleanup.policy")
        .find_map(|config| config.value.as_deref())
}

/// Returns the trimmed, non-empty items of a comma-separated setting.
pub(crate) fn list<'a>(
    config: &'a Properties,
    key: &str,
) -> impl Iterator<Item = &'a str> + use<'a> {
    config
        .get(key)
        .into_iter()
        .flat_map(|list| list.split(','))
        .map(str::trim)
        .filter(|item| !item.is_empty())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn groups(lines: &str) -> Result<Option<CreationGroups>> {
        let pairs = lines.split(' ').filter_map(|line| line.split_once('='));
        CreationGroups::from_config(
            &pairs
                .map(|(key, value)| (format!("{CREATION}{key}"), value.to_owned()))
                .collect(),
        )
    }

    #[test]
    fn a_topic_belongs_to_the_first_group_that_includes_it() {
        let default = "default.partitions=2 default.replication.factor=-1 default.retention.ms=5";
        let groups = groups(&format!(
            "{default} groups=a a.include=x.*,y a.exclude=x1 a.partitions=7"
        ))
        .unwrap()
        .unwrap();
        let partitions = ["x2", "y", "x1", "yy"].map(|name| groups.topic(name).partitions);
        assert_eq!(partitions, [7, 7, 2, 2]);
        assert_eq!(
            groups.topic("y").configs,
            ottla_connect_api::properties([("retention.ms", "5")])
        );
    }

    #[test]
    fn a_missing_or_wrong_count_is_refused_by_its_key() {
        let key = |lines| groups(lines).unwrap_err().key.unwrap();
        assert_eq!(
            key("default.partitions=1"),
            "topic.creation.default.replication.factor"
        );
        assert_eq!(
            key("default.partitions=0 default.replication.factor=1"),
            "topic.creation.default.partitions"
        );
        assert!(groups("").unwrap().is_none());
    }
}
