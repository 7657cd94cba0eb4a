//! The clients of a flow's two clusters, with blocking calls that return when the task stops.

use std::collections::HashMap;
use std::future::Future;
use std::pin::pin;
use std::time::Duration;

use ottla_connect_api::{Config, Context, Error, Result};
use ottla_kafka::admin::{NewTopic, OffsetSpec};
use ottla_kafka::{Admin, Consumer, ErrorCode, Offset, Producer, TopicPartition};
use ottla_link::links;

/// How long a task blocks on a call before it checks for other work or a stop.
const WAIT: Duration = Duration::from_millis(100);

/// One of the two clusters of a replication flow.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Side {
    Source,
    Target,
}

impl Side {
    /// Returns the cluster that holds the offset syncs topic, as `offset-syncs.topic.location`
    /// says.
    pub(super) fn of_offset_syncs(config: &Config) -> Self {
        if config.string("offset-syncs.topic.location") == "source" {
            Self::Source
        } else {
            Self::Target
        }
    }

    /// Returns `source` or `target`.
    fn name(self) -> &'static str {
        if self == Self::Source {
            "source"
        } else {
            "target"
        }
    }

    /// Creates a consumer for this side's cluster, source or target, without automatic commits or
    /// topic creation. It defaults to `earliest` and `read_committed`.
    pub(super) fn consumer(self, config: &Config) -> Result<Consumer> {
        let mut client = self
            .client(config, "consumer")?
            .set("enable.auto.commit", "false");
        // Transactions are not replicated, so an aborted record would appear committed in the
        // target.
        for (key, default) in [
            ("auto.offset.reset", "earliest"),
            ("isolation.level", "read_committed"),
        ] {
            if client.get(key).is_none() {
                client = client.set(key, default);
            }
        }
        Consumer::new(&client.set("allow.auto.create.topics", "false"))
            .map_err(|error| self.bootstrap_error(&error))
    }

    /// Creates a producer for this cluster, the source or the target, from the connector's
    /// configuration.
    pub(super) fn producer(self, config: &Config) -> Result<Producer> {
        Producer::new(&self.client(config, "producer")?)
            .map_err(|error| self.bootstrap_error(&error))
    }

    /// Builds the configuration of a `consumer`, `producer` or `admin` client (`kind`) of the
    /// source or target cluster. More specific key prefixes win: for example, `source.consumer.`
    /// overrides `consumer.`, which overrides `source.cluster.`.
    pub(super) fn client(self, config: &Config, kind: &str) -> Result<ottla_kafka::Config> {
        let side = self.name();
        // In `connect-mirror-maker` a cluster's keys hold those of the worker too.
        let is_own = |key: &String| {
            ottla_kafka::Config::reads(key) && !["group.id", "transactional.id"].contains(&&**key)
        };
        let prefixes = [
            format!("{side}.cluster."),
            format!("{kind}."),
            format!("{side}.{kind}."),
        ];
        let keys = prefixes
            .iter()
            .flat_map(|prefix| config.below(prefix))
            .filter(|(key, _)| is_own(key));

        let label = format!(
            "{}->{}|{kind}",
            config.string("source.cluster.alias"),
            config.string("target.cluster.alias")
        );
        let client = ottla_kafka::Config::default().set("client.id", &label);
        let client = client.set(
            "default.api.timeout.ms",
            &config.long("admin.timeout.ms").to_string(),
        );
        let client = keys.fold(client, |client, (key, value)| client.set(&key, &value));
        match client.get("bootstrap.servers") {
            Some(_) => Ok(client),
            None => {
                Err(self
                    .bootstrap_error(&format!("The brokers of the {side} cluster are not named.")))
            }
        }
    }

    /// Reports an error as a configuration error of this cluster's `bootstrap.servers`.
    fn bootstrap_error(self, error: &impl ToString) -> Error {
        Error::setting(
            format!("{}.cluster.bootstrap.servers", self.name()),
            error.to_string(),
        )
    }
}

/// A MirrorMaker connector's admin client for its source or target cluster.
pub(super) struct Cluster {
    pub(super) admin: Admin,
    side: Side,
    pub(super) alias: String,
    pub(super) context: Context,
}

impl Cluster {
    /// Creates an admin client for the mirror's source or target cluster, as `side` says, from the
    /// connector's configuration.
    pub(super) fn new(side: Side, config: &Config, context: &Context) -> Result<Self> {
        let admin = Admin::new(&side.client(config, "admin")?)
            .map_err(|error| side.bootstrap_error(&error))?;
        let alias = config
            .string(&format!("{}.cluster.alias", side.name()))
            .to_owned();
        Ok(Self {
            admin,
            side,
            alias,
            context: context.clone(),
        })
    }

    /// Blocks on a call. The inner error is the cluster's error response; the outer one means that
    /// the cluster is unreachable or the task is stopping.
    pub(super) fn block_on_call<T>(
        &self,
        call: impl Future<Output = Result<T, ottla_kafka::Error>>,
    ) -> Result<Result<T, ottla_kafka::Error>> {
        let mut call = pin!(call);
        while !self.context.is_stopping() {
            match block_with_timeout(call.as_mut()) {
                Some(Err(error @ ottla_kafka::Error::Unreachable(_))) => {
                    return Err(Error::retriable(self.error_message(&error)));
                }
                Some(answer) => return Ok(answer),
                None => {}
            }
        }
        Err(Error::retriable("The task is stopping."))
    }

    /// Blocks until a Kafka client call completes, and returns its result. An error from the
    /// cluster becomes an `Error::outage`, which restarts the task.
    pub(super) fn get<T>(
        &self,
        call: impl Future<Output = Result<T, ottla_kafka::Error>>,
    ) -> Result<T> {
        self.block_on_call(call)?
            .map_err(|error| Error::outage(self.error_message(&error)))
    }

    /// Returns the id of each topic, keyed by name.
    pub(super) fn topic_ids(&self) -> Result<HashMap<String, String>> {
        Ok(self
            .get(self.admin.list_topics())?
            .into_iter()
            .map(|topic| (topic.name, topic.id.to_string()))
            .collect())
    }

    /// Returns a partition's log start offset, or `None` after an error response.
    pub(super) fn first_offset(&self, partition: &TopicPartition) -> Result<Option<i64>> {
        let listed = self.block_on_call(
            self.admin
                .list_offsets(&[(partition.clone(), OffsetSpec::Earliest)]),
        )?;
        Ok(listed
            .ok()
            .and_then(|listed| Some(listed.get(partition)?.offset)))
    }

    /// Lists a topic's non-empty partitions; none if it is missing or may not be described.
    pub(super) fn non_empty_partitions(&self, topic: &str) -> Result<Vec<TopicPartition>> {
        let Ok(described) = self.block_on_call(self.admin.describe_topic(topic))? else {
            return Ok(Vec::new());
        };
        let list = |spec| {
            let partitions = described
                .partitions
                .iter()
                .map(|partition| (TopicPartition::new(topic, partition.partition), spec));
            self.get(self.admin.list_offsets(&Vec::from_iter(partitions)))
        };
        let starts = list(OffsetSpec::Earliest)?;
        let mut ends = list(OffsetSpec::Latest)?;
        ends.retain(|partition, end| {
            starts
                .get(partition)
                .is_some_and(|start| start.offset < end.offset)
        });
        Ok(ends.into_keys().collect())
    }

    /// Reads a compacted topic into a map of each key's latest value. If access to the topic is
    /// denied during the read, returns what has been read so far.
    pub(super) fn read_table(
        &self,
        topic: &str,
        config: &Config,
    ) -> Result<HashMap<String, String>> {
        let mut table = HashMap::new();
        let partitions = self.non_empty_partitions(topic)?;
        if partitions.is_empty() {
            return Ok(table);
        }

        let mut consumer = self.side.consumer(config)?;
        let starts = Vec::from_iter(
            partitions
                .iter()
                .map(|partition| (partition.clone(), Offset::Beginning)),
        );
        consumer.assign(&starts).map_err(Error::failed)?;

        let read = async {
            while partitions
                .iter()
                .any(|partition| consumer.lag(partition) != Some(0))
            {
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
        match self.block_on_call(read)? {
            Err(error) if error.code() != Some(ErrorCode::TopicAuthorizationFailed) => {
                Err(Error::outage(self.error_message(&error)))
            }
            _ => Ok(table),
        }
    }

    /// Formats a client error with the cluster's alias.
    pub(super) fn error_message(&self, error: &ottla_kafka::Error) -> String {
        format!("The cluster {}: {error}", self.alias)
    }

    /// Returns the replication factor in the setting `key`. If the user has not set it, the default
    /// is capped at the number of brokers.
    pub(super) fn replication_factor(&self, config: &Config, key: &str) -> Result<i16> {
        let wanted = config.long(key);
        let is_set = config.originals().contains_key(key);
        let most = if is_set {
            wanted
        } else {
            self.get(self.admin.describe_cluster())?.brokers.len() as i64
        };
        Ok(wanted.min(most) as i16)
    }

    /// Creates a topic unless it exists. The inner `Result` holds a refusal by the cluster, for the
    /// caller to handle. Having too few brokers fails the outer `Result` instead, and blames the
    /// replication factor setting `factor_key`.
    pub(super) fn ensure_topic(
        &self,
        topic: &NewTopic,
        factor_key: &str,
    ) -> Result<Result<(), ottla_kafka::Error>> {
        match self.block_on_call(self.admin.create_topic_with(topic))? {
            Err(error) if error.code() == Some(ErrorCode::TopicAlreadyExists) => Ok(Ok(())),
            Err(error) if error.code() == Some(ErrorCode::InvalidReplicationFactor) => {
                Err(Error::setting(factor_key, self.error_message(&error)))
            }
            outcome => Ok(outcome),
        }
    }

    /// Creates an internal compacted topic if it is missing. `factor_key` names the setting that
    /// holds its replication factor. No Create ACL is needed if the topic exists.
    pub(super) fn create_compacted(
        &self,
        name: &str,
        config: &Config,
        factor_key: &str,
    ) -> Result<()> {
        if self.block_on_call(self.admin.describe_topic(name))?.is_ok() {
            return Ok(());
        }

        let topic = NewTopic::new(name)
            .partitions(1)
            .replication_factor(self.replication_factor(config, factor_key)?);
        let created = self.ensure_topic(&topic.set("cleanup.policy", "compact"), factor_key)?;
        created.map_err(|error| {
            Error::failed(format!(
                "The topic {name} cannot be created. {}",
                self.error_message(&error)
            ))
        })
    }
}

/// Blocks on a future for at most `WAIT`. Returns `None` on timeout.
pub(super) fn block_with_timeout<T>(future: impl Future<Output = T>) -> Option<T> {
    links::wait(async { tokio::time::timeout(WAIT, future).await.ok() })
}

/// Returns a validation error for each of `sides` that lacks `bootstrap.servers`.
pub(super) fn missing_servers(config: &Config, sides: &[Side]) -> Vec<Error> {
    if !config.boolean("enabled") {
        return Vec::new();
    }
    sides
        .iter()
        .filter_map(|side| side.client(config, "admin").err())
        .collect()
}
