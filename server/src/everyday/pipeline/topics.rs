//! `topics/NAME.properties`

use std::collections::{BTreeMap, BTreeSet};

use ottla_client::topic_creation::create_topic_request;
use ottla_kafka::admin::{ConfigResource, TopicDescription};
use ottla_kafka::{ErrorCode, Str};
use ottla_node::controller::names;
use ottla_protocol::messages::describe_configs_request::DescribeConfigsResource;
use ottla_protocol::messages::describe_configs_response::DescribeConfigsResourceResult;
use ottla_protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig,
};
use ottla_protocol::messages::{DescribeConfigsRequest, IncrementalAlterConfigsRequest};
use ottla_service::terminal::pluralize;

use super::Step;
use super::folder::{Folder, Settings, Texts, escape_name, properties};
use super::services::{Connection, Progress, START_MAX, check, until};
use crate::everyday::topic::{await_propagation, replicas};
use crate::everyday::{Result, message};

const PARTITIONS: &str = "partitions";
const REPLICAS: &str = "replication.factor";
pub(super) const POLICY: &str = "cleanup.policy";
pub(super) const RETENTION: &str = "retention.ms";
const TIERED: &str = "remote.storage.enable";
/// A lower value of one of these removes records sooner, and −1 is the highest.
const KEEPING: [&str; 4] = [
    RETENTION,
    "retention.bytes",
    "delete.retention.ms",
    "min.compaction.lag.ms",
];
/// The pseudo key under which Ottla lists only a topic's own settings. Apache Kafka lists nothing.
const OWN: &str = "ottla.own.configs.v1";
const TOPIC_RESOURCE: i8 = 2;
const OWN_SOURCE: i8 = 1;
const CREATE_TIMEOUT_MS: i32 = 20_000;
/// The most topics in one DescribeConfigs request.
const DESCRIBED_MAX: usize = 1_000;

pub(super) struct Topic {
    pub(super) name: String,
    partitions: Option<i32>,
    replicas: Option<i16>,
    configs: Settings,
    /// Whether it has no file, and a statement creates it and names its retention.
    is_implied: bool,
}

/// A topic of the cluster.
pub(super) struct Existing {
    pub(super) partitions: usize,
    replicas: usize,
    configs: Vec<DescribeConfigsResourceResult>,
}

/// The shape of a topic that names none.
pub(super) struct Defaults {
    pub(super) partitions: usize,
    replicas: usize,
}

/// A key's new value, or `None` for its default.
type Change<'a> = (String, Option<&'a str>);

pub(super) fn read(folder: &Folder) -> Result<Vec<Topic>> {
    let mut topics = Vec::new();
    for file in folder.files("topics") {
        let name = file.name();
        if names::validate(&name).is_err() {
            return Err(file.blame(
                1,
                "a topic's name has 1 to 249 ASCII letters, digits, '.', '_' and '-'",
            ));
        }
        let mut configs = file.settings()?.trimmed();
        let partitions = take_count(&mut configs, PARTITIONS)?;
        let replicas = take_count(&mut configs, REPLICAS)?;
        topics.push(Topic {
            name,
            partitions,
            replicas,
            configs,
            is_implied: false,
        });
    }
    Ok(topics)
}

/// Makes the `RETENTION_MS` of the statement at `place` a setting of its topic.
pub(super) fn add_retention(
    topics: &mut Vec<Topic>,
    name: &str,
    ms: i64,
    place: &str,
) -> Result<()> {
    let index = topics
        .iter()
        .position(|it| it.name == name)
        .unwrap_or_else(|| {
            let mut configs = Settings::default();
            place
                .rsplit_once(':')
                .map_or(place, |(path, _)| path)
                .clone_into(&mut configs.path);
            topics.push(Topic {
                name: name.to_owned(),
                partitions: None,
                replicas: None,
                configs,
                is_implied: true,
            });
            topics.len() - 1
        });
    let configs = &mut topics[index].configs;
    match configs.values.insert(RETENTION.to_owned(), ms.to_string()) {
        Some(other) if other.parse() != Ok(ms) => {
            let why = format!("it is {other} here, and RETENTION_MS is {ms} at {place}. Keep one");
            Err(configs.blame(RETENTION, why))
        }
        _ => Ok(()),
    }
}

fn take_count<T: std::str::FromStr + From<u8> + PartialOrd>(
    settings: &mut Settings,
    key: &str,
) -> Result<Option<T>> {
    let Some(text) = settings.values.remove(key) else {
        return Ok(None);
    };
    let count = text.parse().ok().filter(|count| *count >= T::from(1));
    count
        .map(Some)
        .ok_or_else(|| settings.blame(key, "it is a number from 1 on"))
}

/// Plans the topics. Queries write the `outputs`, and give them further settings.
pub(super) fn plan<'a>(
    wanted: &'a [Topic],
    outputs: &BTreeSet<&str>,
    connection: &'a Connection,
) -> Result<Vec<Step<'a>>> {
    let mut steps = Vec::new();
    if wanted.is_empty() {
        return Ok(steps);
    }

    let names = BTreeSet::from_iter(wanted.iter().map(|topic| &*topic.name));
    let mut listed = list(connection)?;
    listed.retain(|topic| names.contains(&*topic.name));
    let is_shared = |topic: &Topic| topic.is_implied || outputs.contains(&*topic.name);

    // Most topics are unchanged, and their defaults would be most of the work.
    let mut existing = describe(&listed, Some(OWN), connection)?;
    let is_unchanged = |topic: &&Topic| {
        existing.get(&topic.name).is_some_and(|brief| {
            brief.effective(OWN).is_some() && topic.changes(brief, is_shared(topic)).is_empty()
        })
    };
    let unchanged = BTreeSet::from_iter(wanted.iter().filter(is_unchanged).map(|it| &*it.name));
    listed.retain(|topic| !unchanged.contains(&*topic.name));
    existing.extend(describe(&listed, None, connection)?);

    for topic in wanted {
        match existing.get(&topic.name) {
            None if topic.is_implied => {}
            None => steps.push(topic.plan_creation(connection)?),
            Some(existing) => {
                steps.extend(topic.plan_configs(existing, is_shared(topic), connection)?);
                steps.extend(topic.plan_shape(existing, connection)?);
            }
        }
    }
    Ok(steps)
}

impl Topic {
    fn plan_creation<'a>(&'a self, connection: &'a Connection) -> Result<Step<'a>> {
        self.create(true, connection)?;
        let shape = self
            .partitions
            .map(|count| format!(" with {}", pluralize(count, "partition")));
        let summary = format!(
            "Create the topic {}{}",
            self.name,
            shape.unwrap_or_default()
        );
        Ok(Step::new(summary, move || {
            self.create(false, connection)?;
            self.await_partitions(1, connection)
        }))
    }

    fn create(&self, validate_only: bool, connection: &Connection) -> Result<()> {
        let (partitions, replicas) = (self.partitions.unwrap_or(-1), self.replicas.unwrap_or(-1));
        let mut request = create_topic_request(
            (&self.name).into(),
            partitions,
            replicas,
            &self.configs.values,
            CREATE_TIMEOUT_MS,
        );
        request.validate_only = validate_only;

        for result in connection.send((4, 7), request)?.topics {
            check(result.error_code, result.error_message.as_ref()).map_err(|why| {
                match ErrorCode::of(result.error_code) {
                    ErrorCode::InvalidReplicationFactor => self.configs.blame(REPLICAS, why),
                    ErrorCode::InvalidPartitions => self.configs.blame(PARTITIONS, why),
                    _ => self.configs.blame_mentioned(&why),
                }
            })?;
        }
        Ok(())
    }

    fn await_partitions(&self, least: usize, connection: &Connection) -> Result<()> {
        connection.with_admin(async |admin| {
            await_propagation(admin, &self.name, |known| known >= least).await;
            Ok(())
        })
    }

    fn plan_shape<'a>(
        &'a self,
        existing: &Existing,
        connection: &'a Connection,
    ) -> Result<Option<Step<'a>>> {
        let name = &self.name;
        if let Some(wanted) = self
            .replicas
            .filter(|wanted| *wanted as usize != existing.replicas)
        {
            let advice = format!(
                "the topic has {}: `ottla replicas {name} {wanted}` moves its records",
                existing.replicas
            );
            return Err(self.configs.blame(REPLICAS, advice));
        }
        let Some(count) = self
            .partitions
            .filter(|count| *count as usize != existing.partitions)
        else {
            return Ok(None);
        };
        if (count as usize) < existing.partitions {
            let why = format!(
                "the topic has {}, and partitions cannot be removed",
                existing.partitions
            );
            return Err(self.configs.blame(PARTITIONS, why));
        }

        let summary = format!(
            "Give the topic {name} {count} partitions instead of {}, so that keys move to others",
            existing.partitions
        );
        Ok(Some(Step::new(summary, move || {
            connection.with_admin(async |admin| {
                admin.create_partitions(name, count).await.map_err(message)
            })?;
            self.await_partitions(count as usize, connection)
        })))
    }

    fn plan_configs<'a>(
        &'a self,
        existing: &Existing,
        is_output: bool,
        connection: &'a Connection,
    ) -> Result<Option<Step<'a>>> {
        let changes = self.changes(existing, is_output);
        if changes.is_empty() {
            return Ok(None);
        }
        self.alter(&changes, true, connection)?;

        let describe = |(key, value): &Change<'_>| {
            let old = existing.effective(key).unwrap_or("unset");
            format!("{key} from {old} to {}", value.unwrap_or("its default"))
        };
        let summary = format!(
            "Change the topic {}: {}",
            self.name,
            Vec::from_iter(changes.iter().map(describe)).join(", ")
        );
        let may_lose_records = changes
            .iter()
            .any(|(key, new)| keeps_less(key, existing.effective(key), *new));
        let run = move || {
            self.alter(&changes, false, connection)?;
            until(START_MAX, || {
                let topic = connection.with_admin(async |admin| {
                    admin.describe_topic(&self.name).await.map_err(message)
                })?;
                let described = describe_one(topic, connection)?;
                Ok(if self.changes(&described, is_output).is_empty() {
                    Progress::Done(())
                } else {
                    Progress::Waiting("the brokers do not show the new settings yet".to_owned())
                })
            })
        };
        Ok(Some(Step {
            may_lose_records,
            ..Step::new(summary, run)
        }))
    }

    fn changes(&self, existing: &Existing, is_output: bool) -> Vec<Change<'_>> {
        let own = existing.own();
        let differing =
            self.configs.values.iter().filter(|(key, value)| {
                !own.get(key.as_str()).is_some_and(|own| is_same(own, value))
            });
        let mut changes =
            Vec::from_iter(differing.map(|(key, value)| (key.clone(), Some(&**value))));
        if !is_output {
            let surplus = own
                .keys()
                .filter(|key| self.configs.get(key).is_none() && !key.starts_with("ottla."));
            changes.extend(surplus.map(|key| ((*key).to_owned(), None)));
        }
        changes
    }

    fn alter(
        &self,
        changes: &[Change<'_>],
        validate_only: bool,
        connection: &Connection,
    ) -> Result<()> {
        let configs = changes.iter().map(|(key, value)| AlterableConfig {
            name: key.into(),
            config_operation: value.is_none().into(),
            value: value.map(Str::from),
        });
        let resource = AlterConfigsResource {
            resource_type: TOPIC_RESOURCE,
            resource_name: (&self.name).into(),
            configs: configs.collect(),
        };
        let request = IncrementalAlterConfigsRequest {
            resources: vec![resource],
            validate_only,
        };

        let response = connection.send((0, 1), request)?;
        let checked = response
            .responses
            .iter()
            .try_for_each(|it| check(it.error_code, it.error_message.as_ref()));
        checked.map_err(|why| self.configs.blame_mentioned(&why))
    }
}

/// Compares two values as a broker does, which prints numbers, flags and lists in its own way.
fn is_same(one: &str, other: &str) -> bool {
    let plain = |text: &str| text.replace(' ', "").to_lowercase();
    match (one.parse::<i64>(), other.parse::<i64>(), one.parse::<f64>()) {
        (Ok(one), Ok(other), _) => one == other,
        (_, _, Ok(number)) => other.parse() == Ok(number),
        _ => plain(one) == plain(other),
    }
}

/// Tells whether a setting's new value may remove records that the old one keeps. Another
/// cluster's default may be anything.
pub(super) fn keeps_less(key: &str, old: Option<&str>, new: Option<&str>) -> bool {
    let old = old.unwrap_or_default();
    let limit = |text: &str| text.parse::<u64>().unwrap_or(u64::MAX);
    match key {
        _ if KEEPING.contains(&key) => new.is_none_or(|new| limit(new) < limit(old)),
        POLICY => ["compact", "delete"]
            .iter()
            .any(|way| !old.contains(way) && new.unwrap_or("delete").contains(way)),
        TIERED => old == "true" && !new.is_some_and(|new| is_same(new, old)),
        _ => false,
    }
}

impl Existing {
    /// Returns the topic's own settings, without the throttles of a reassignment.
    pub(super) fn own(&self) -> BTreeMap<&str, &str> {
        let own = self.configs.iter().filter(|it| {
            it.config_source == OWN_SOURCE && !it.name.ends_with(".throttled.replicas")
        });
        own.filter_map(|config| Some((&*config.name, config.value.as_deref()?)))
            .collect()
    }

    pub(super) fn effective(&self, key: &str) -> Option<&str> {
        self.configs
            .iter()
            .find(|config| config.name == *key)?
            .value
            .as_deref()
    }
}

pub(super) fn list(connection: &Connection) -> Result<Vec<TopicDescription>> {
    connection.with_admin(async |admin| admin.list_topics().await.map_err(message))
}

fn describe_one(topic: TopicDescription, connection: &Connection) -> Result<Existing> {
    let described = describe(&[topic], None, connection)?.pop_first();
    Ok(described.ok_or("the broker has not described the topic")?.1)
}

/// Describes topics with all their settings, or with those of one `key`.
fn describe(
    topics: &[TopicDescription],
    key: Option<&str>,
    connection: &Connection,
) -> Result<BTreeMap<String, Existing>> {
    let mut existing = BTreeMap::new();
    for topic in topics {
        let shape = Existing {
            partitions: topic.partitions.len(),
            replicas: replicas(topic),
            configs: Vec::new(),
        };
        existing.insert(topic.name.clone(), shape);
    }

    for chunk in topics.chunks(DESCRIBED_MAX) {
        let resources = chunk.iter().map(|topic| DescribeConfigsResource {
            resource_type: TOPIC_RESOURCE,
            resource_name: (&topic.name).into(),
            configuration_keys: key.map(|key| vec![key.into()]),
        });
        let request = DescribeConfigsRequest {
            resources: resources.collect(),
            ..Default::default()
        };
        for result in connection.send((1, 4), request)?.results {
            let name = &result.resource_name;
            check(result.error_code, result.error_message.as_ref())
                .map_err(|why| format!("the topic {name} cannot be described: {why}"))?;
            if let Some(topic) = existing.get_mut(&**name) {
                topic.configs = result.configs;
            }
        }
    }
    Ok(existing)
}

/// The names by which the topics of services and of Streams are told from the user's.
pub(super) struct Names {
    topics: BTreeSet<String>,
    groups: Vec<String>,
}

/// Describes the topics that are not internal.
pub(super) fn fetch(connection: &Connection) -> Result<(BTreeMap<String, Existing>, Names)> {
    let mut listed = list(connection)?;
    let groups = connection.with_admin(async |admin| admin.list_groups().await.map_err(message))?;
    let names = Names {
        topics: listed.iter().map(|topic| topic.name.clone()).collect(),
        groups: groups.into_iter().map(|group| group.group_id).collect(),
    };
    listed.retain(|topic| !topic.is_internal && !names.is_internal(&topic.name));
    Ok((describe(&listed, None, connection)?, names))
}

/// Exports the topics, except for those that `is_made_by_others`. Statements name the retention of
/// the `retained` ones.
pub(super) fn export(
    topics: &BTreeMap<String, Existing>,
    is_made_by_others: impl Fn(&str, &Existing, &Defaults) -> bool,
    retained: &BTreeSet<String>,
    connection: &Connection,
    texts: &mut Texts,
) -> Result<()> {
    let defaults = Defaults::fetch(connection)?;
    for (name, topic) in topics {
        if is_made_by_others(name, topic, &defaults) {
            continue;
        }
        let mut own = topic.own();
        if retained.contains(name) {
            own.remove(RETENTION);
        }
        // A factor that merely follows one cluster must not be forced on another.
        let mut text = properties([(PARTITIONS, topic.partitions.to_string())]);
        if topic.replicas != defaults.replicas {
            text += &properties([(REPLICAS, topic.replicas.to_string())]);
        }
        texts.insert(
            format!("topics/{}.properties", escape_name(name)),
            text + &properties(own),
        );
    }
    Ok(())
}

impl Names {
    /// Tells whether a topic holds the state of a service or of an application of Streams.
    pub(super) fn is_internal(&self, topic: &str) -> bool {
        let all = &self.topics;
        // An application's id is its group, and the prefix of its topics.
        let is_of_streams = self.groups.iter().any(|group| {
            let name = topic
                .strip_prefix(group)
                .and_then(|rest| rest.strip_prefix('-'));
            name.is_some_and(|name| {
                ["-changelog", "-repartition"]
                    .iter()
                    .any(|end| name.ends_with(end))
                    || name.ends_with("-topic") && name.to_lowercase().contains("subscription-")
            })
        });
        let is_of_connect = ["config", "offset", "offsets", "status", "statuses"]
            .iter()
            .any(|word| {
                let configs = topic
                    .rsplit_once(word)
                    .into_iter()
                    .flat_map(|(group, rest)| {
                        ["config", "configs"].map(|it| format!("{group}{it}{rest}"))
                    });
                let mut existing = configs.filter(|config| all.contains(config));
                existing.any(|config| {
                    ottla_auth::secrets::is_topic_of_secrets(&config, |it| all.contains(it))
                })
            });
        is_of_connect
            || ottla_sql::topics::is_internal(topic)
            || topic.starts_with("__")
            || topic.ends_with("ksql_processing_log")
            || is_of_streams
    }
}

impl Defaults {
    fn fetch(connection: &Connection) -> Result<Self> {
        connection.with_admin(async |admin| {
            let brokers = admin.describe_cluster().await.map_err(message)?.brokers;
            let broker = ConfigResource::Broker(brokers.first().map_or(0, |broker| broker.id));
            let settings = admin.describe_configs(broker).await.unwrap_or_default();
            let count = |key: &str| settings.get(key)?.value.as_deref()?.parse::<usize>().ok();
            // Apache Kafka's default of one replica is nobody's choice either.
            let replicas = count("default.replication.factor")
                .unwrap_or(3)
                .clamp(1, brokers.len().max(1));
            Ok(Self {
                partitions: count("num.partitions").unwrap_or(1),
                replicas,
            })
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_change_that_keeps_less_needs_a_confirmation() {
        for (key, old, new, loses) in [
            ("retention.ms", "1000", Some("999"), true),
            ("retention.ms", "-1", Some("999"), true),
            ("retention.ms", "1000", Some("-1"), false),
            ("retention.ms", "1000", None, true),
            (POLICY, "delete", Some("compact"), true),
            (POLICY, "compact", None, true),
            (POLICY, "compact,delete", Some("compact"), false),
            ("segment.ms", "1000", Some("1"), false),
        ] {
            assert_eq!(
                keeps_less(key, Some(old), new),
                loses,
                "{key} {old} {new:?}"
            );
        }
    }
}
