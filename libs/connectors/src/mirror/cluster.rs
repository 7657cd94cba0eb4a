//! The clients of a flow's two clusters, and calls that end when their task does.

use std::collections::HashMap;
use std::future::Future;
use std::pin::pin;
use std::time::Duration;

use ottla_connect_api::{Config, Context, Error, Result};
use ottla_kafka::admin::{NewTopic, OffsetSpec};
use ottla_kafka::{Admin, Consumer, ErrorCode, Offset, Producer, TopicPartition};
use ottla_link::links;

/// How long a wait lasts before the task looks at what else it has to do.
const WAIT: Duration = Duration::from_millis(100);

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Side {
    Source,
    Target,
}

impl Side {
    pub(super) fn of_offset_syncs(config: &Config) -> Self {
        if config.string("offset-syncs.topic.location") == "source" { Self::Source } else { Self::Target }
    }

    fn name(self) -> &'static str {
        if self == Self::Source { "source" } else { "target" }
    }

    pub(super) fn consumer(self, config: &Config) -> Result<Consumer> {
        let mut client = self.client(config, "consumer")?.set("enable.auto.commit", "false");
        // The copy has no transactions, so an aborted record would count as committed there.
        for (key, default) in [("auto.offset.reset", "earliest"), ("isolation.level", "read_committed")] {
            if client.get(key).is_none() {
                client = client.set(key, default);
            }
        }
        Consumer::new(&client.set("allow.auto.create.topics", "false"))
            .map_err(|error| self.wrong_key(&error))
    }

    pub(super) fn producer(self, config: &Config) -> Result<Producer> {
        Producer::new(&self.client(config, "producer")?).map_err(|error| self.wrong_key(&error))
    }

    /// The keys of a kind of client. Of the three prefixes, a later one wins.
    pub(super) fn client(self, config: &Config, kind: &str) -> Result<ottla_kafka::Config> {
        let side = self.name();
        // In `connect-mirror-maker` a cluster's keys hold those of the worker too.
        let is_own = |key: &String| {
            ottla_kafka::Config::reads(key) && !["group.id", "transactional.id"].contains(&&**key)
        };
        let prefixes = [format!("{side}.cluster."), format!("{kind}."), format!("{side}.{kind}.")];
        let keys = prefixes.iter().flat_map(|prefix| config.below(prefix)).filter(|(key, _)| is_own(key));
        let label = format!(
            "{}->{}|{kind}",
            config.string("source.cluster.alias"),
            config.string("target.cluster.alias")
        );
        let client = ottla_kafka::Config::default().set("client.id", &label);
        let client = client.set("default.api.timeout.ms", &config.long("admin.timeout.ms").to_string());
        let client = keys.fold(client, |client, (key, value)| client.set(&key, &value));
        match client.get("bootstrap.servers") {
            Some(_) => Ok(client),
            None => Err(self.wrong_key(&format!("The brokers of the {side} cluster are not named."))),
        }
    }

    fn wrong_key(self, error: &impl ToString) -> Error {
        Error::setting(format!("{}.cluster.bootstrap.servers", self.name()), error.to_string())
    }
}

pub(super) struct Cluster {
    pub(super) admin: Admin,
    side: Side,
    pub(super) alias: String,
    pub(super) context: Context,
}

impl Cluster {
    pub(super) fn new(side: Side, config: &Config, context: &Context) -> Result<Self> {
        let admin = Admin::new(&side.client(config, "admin")?).map_err(|error| side.wrong_key(&error))?;
        let alias = config.string(&format!("{}.cluster.alias", side.name())).to_owned();
        Ok(Self { admin, side, alias, context: context.clone() })
    }

    /// Waits for a call. The inner error is the cluster's refusal; the outer says that there was no
    /// answer.
    pub(super) fn ask<T>(
        &self,
        call: impl Future<Output = Result<T, ottla_kafka::Error>>,
    ) -> Result<Result<T, ottla_kafka::Error>> {
        let mut call = pin!(call);
        while !self.context.is_stopping() {
            match briefly(call.as_mut()) {
                Some(Err(error @ ottla_kafka::Error::Unreachable(_))) => {
                    return Err(Error::retriable(self.said(&error)));
                }
                Some(answer) => return Ok(answer),
                None => {}
            }
        }
        Err(Error::retriable("The task is stopping."))
    }

    /// The same where a refusal is an error too.
    pub(super) fn get<T>(&self, call: impl Future<Output = Result<T, ottla_kafka::Error>>) -> Result<T> {
        self.ask(call)?.map_err(|error| Error::outage(self.said(&error)))
    }

    /// By name.
    pub(super) fn topic_ids(&self) -> Result<HashMap<String, String>> {
        Ok(self
            .get(self.admin.list_topics())?
            .into_iter()
            .map(|topic| (topic.name, topic.id.to_string()))
            .collect())
    }

    /// Returns a partition's log start offset, unless the cluster refuses to tell it.
    pub(super) fn first_offset(&self, partition: &TopicPartition) -> Result<Option<i64>> {
        let listed = self.ask(self.admin.list_offsets(&[(partition.clone(), OffsetSpec::Earliest)]))?;
        Ok(listed.ok().and_then(|listed| Some(listed.get(partition)?.offset)))
    }

    /// Lists the partitions that have records; none if the topic is missing or hidden.
    pub(super) fn filled_partitions(&self, topic: &str) -> Result<Vec<TopicPartition>> {
        let Ok(described) = self.ask(self.admin.describe_topic(topic))? else { return Ok(Vec::new()) };
        let list = |spec| {
            let partitions =
                described.partitions.iter().map(|it| (TopicPartition::new(topic, it.partition), spec));
            self.get(self.admin.list_offsets(&Vec::from_iter(partitions)))
        };
        let (starts, mut ends) = (list(OffsetSpec::Earliest)?, list(OffsetSpec::Latest)?);
        ends.retain(|partition, end| starts.get(partition).is_some_and(|start| start.offset < end.offset));
        Ok(ends.into_keys().collect())
    }

    /// Reads the last value of each key of a compacted topic, as far as this user may.
    pub(super) fn read_table(&self, topic: &str, config: &Config) -> Result<HashMap<String, String>> {
        let (mut table, partitions) = (HashMap::new(), self.filled_partitions(topic)?);
        if partitions.is_empty() {
            return Ok(table);
        }
        let mut consumer = self.side.consumer(config)?;
        let starts =
            Vec::from_iter(partitions.iter().map(|partition| (partition.clone(), Offset::Beginning)));
        consumer.assign(&starts).map_err(Error::failed)?;
        let read = async {
            while partitions.iter().any(|partition| consumer.lag(partition) != Some(0)) {
                let polled = tokio::time::timeout(WAIT, consumer.poll()).await;
                for record in polled.unwrap_or(Ok(Vec::new()))? {
                    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
                    let key = text(&record.key.unwrap_or_default());
                    table.remove(&key);
                    table.extend(record.value.map(|value| (key, text(&value))));
                }
            }
            Ok(())
        };
        match self.ask(read)? {
            Err(error) if error.code() != Some(ErrorCode::TopicAuthorizationFailed) => {
                Err(Error::outage(self.said(&error)))
            }
            _ => Ok(table),
        }
    }

    pub(super) fn said(&self, error: &ottla_kafka::Error) -> String {
        format!("The cluster {}: {error}", self.alias)
    }

    /// The replication factor at `key`. Its default gives way to a cluster with fewer brokers.
    pub(super) fn replicas(&self, config: &Config, key: &str) -> Result<i16> {
        let wanted = config.long(key);
        let is_set = config.originals().contains_key(key);
        let most =
            if is_set { wanted } else { self.get(self.admin.describe_cluster())?.brokers.len() as i64 };
        Ok(wanted.min(most) as i16)
    }

    /// Creates a topic unless it is there. `factor_key` is to blame if the brokers are too few.
    pub(super) fn create(
        &self,
        topic: &NewTopic,
        factor_key: &str,
    ) -> Result<Result<(), ottla_kafka::Error>> {
        match self.ask(self.admin.create_topic_with(topic))? {
            Err(error) if error.code() == Some(ErrorCode::TopicAlreadyExists) => Ok(Ok(())),
            Err(error) if error.code() == Some(ErrorCode::InvalidReplicationFactor) => {
                Err(Error::setting(factor_key, self.said(&error)))
            }
            outcome => Ok(outcome),
        }
    }

    /// Creates one of the mirror's own topics. A user who may not do so can still use it.
    pub(super) fn create_compacted(&self, name: &str, config: &Config, factor_key: &str) -> Result<()> {
        if self.ask(self.admin.describe_topic(name))?.is_ok() {
            return Ok(());
        }
        let topic = NewTopic::new(name).partitions(1).replication_factor(self.replicas(config, factor_key)?);
        let created = self.create(&topic.set("cleanup.policy", "compact"), factor_key)?;
        created.map_err(|error| {
            Error::failed(format!("The topic {name} cannot be created. {}", self.said(&error)))
        })
    }
}

/// The outcome of a future, if it comes within a short wait.
pub(super) fn briefly<T>(future: impl Future<Output = T>) -> Option<T> {
    links::wait(async { tokio::time::timeout(WAIT, future).await.ok() })
}

/// The errors of validation for clusters whose brokers are not named.
pub(super) fn missing_servers(config: &Config, sides: &[Side]) -> Vec<Error> {
    let sides = sides.iter().filter(|_| config.boolean("enabled"));
    sides.filter_map(|side| side.client(config, "admin").err()).collect()
}
