//! One of the two clusters: its client, and its brokers and topics as they were last listed.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::fmt;
use std::ops::Range;
use std::path::Path;
use std::rc::Rc;
use std::time::{Duration, Instant};

use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use ottla_auth::Keys;
use ottla_base::tree::IntoTree as _;
use ottla_kafka::admin::{ClusterDescription, NewTopic, OffsetSpec, TopicDescription};
use ottla_kafka::protocol::messages::{ApiVersionsRequest, ApiVersionsResponse};
use ottla_kafka::protocol::{ApiKey, Request, Uuid};
use ottla_kafka::{Admin, Config, Destination, ErrorCode, TopicPartition};
use serde::{Deserialize, Serialize};

use crate::error::{Error, RequestResult, Result, is_transient};

/// How long a request is repeated before its error is reported.
pub(crate) const RETRY_TIME: Duration = Duration::from_secs(20);
pub(crate) const BACKOFF: Duration = Duration::from_millis(100);
const CONCURRENT_REQUESTS: usize = 8;

/// One of a migration's two clusters: the one migrated from (OLD) or to (NEW). They keep these
/// names when `--back` reverses the copying.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Side {
    Old,
    New,
}

impl fmt::Display for Side {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(if *self == Self::Old { "OLD" } else { "NEW" })
    }
}

pub(crate) type Topics = BTreeMap<String, TopicDescription>;

/// One of a migration's two Kafka clusters: its admin client, and its brokers and topics as last
/// listed.
pub(crate) struct Cluster {
    pub(crate) side: Side,
    pub(crate) admin: Admin,
    pub(crate) keys: Keys,
    /// The cluster's id and brokers, as of the start of the run.
    pub(crate) description: ClusterDescription,
    versions: ApiVersionsResponse,
    topics: RefCell<Rc<Topics>>,
}

impl fmt::Display for Cluster {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.side.fmt(f)
    }
}

impl Cluster {
    /// Connects to the cluster that `argument` names: an address, or a properties file.
    pub(crate) async fn connect(side: Side, argument: &str) -> Result<Self> {
        let mut keys = Keys::default();
        if Path::new(argument).exists() || !argument.contains(':') {
            keys = ottla_service::command::read_keys(argument).map_err(|why| {
                Error::Fatal(why).with_advice("Name a client's properties, or HOST:PORT.")
            })?;
        } else {
            keys.set("bootstrap.servers", argument, "the command line");
        }

        if keys.get("bootstrap.servers").is_none() {
            return Err(Error::Fatal(format!(
                "{argument}: bootstrap.servers is not set"
            )));
        }

        keys.set_default("client.id", "ottla-migrate");
        keys.set_default(
            "default.api.timeout.ms",
            &RETRY_TIME.as_millis().to_string(),
        );

        // The end of a log is its high watermark here, so that an open transaction counts as lag.
        let config = Config::from_keys(&keys.without("isolation.level"));
        let unreachable =
            |error| Error::request_failed(format_args!("{argument} cannot be reached"), &error);
        let admin = Admin::new(&config).map_err(unreachable)?;
        let description = admin.describe_cluster().await.map_err(unreachable)?;
        let mut cluster = Self {
            side,
            admin,
            keys,
            description,
            versions: Default::default(),
            topics: RefCell::default(),
        };
        let ask = async || {
            cluster
                .call(Destination::Any, (0, 2), ApiVersionsRequest::default())
                .await
        };
        cluster.versions = cluster.retry(ask).await.map_err(unreachable)?;
        cluster.refresh().await.map_err(unreachable)?;
        Ok(cluster)
    }

    /// Returns a function that turns a Kafka error into the message that this cluster cannot do
    /// `what`, such as "list its groups".
    pub(crate) fn error_context(
        &self,
        what: impl fmt::Display,
    ) -> impl Fn(ottla_kafka::Error) -> Error {
        move |error| Error::request_failed(format_args!("{self} cannot {what}"), &error)
    }

    /// Tells whether both are the same cluster: they have the same cluster id, and share a topic id
    /// or a broker. The cluster id alone is no proof, since all clusters from one container image
    /// may share it.
    pub(crate) fn is_same(&self, other: &Self) -> bool {
        let ours = &self.description;
        let theirs = &other.description;
        let shares_topic = self
            .topics()
            .values()
            .any(|topic| !topic.id.is_zero() && other.topic_id(&topic.name) == topic.id);
        ours.cluster_id == theirs.cluster_id
            && (shares_topic
                || ours
                    .brokers
                    .iter()
                    .any(|broker| theirs.brokers.contains(broker)))
    }

    /// Returns whether the cluster supports the API at `version` or later.
    pub(crate) fn supports_api(&self, api: ApiKey, version: i16) -> bool {
        self.versions
            .api_keys
            .iter()
            .any(|known| known.api_key == api as i16 && known.max_version >= version)
    }

    /// Reloads the cached list of topics.
    pub(crate) async fn refresh(&self) -> RequestResult<()> {
        let topics = self
            .admin
            .list_topics()
            .await?
            .into_iter()
            .map(|topic| (topic.name.clone(), topic));
        self.topics.replace(Rc::new(topics.into_map()));
        Ok(())
    }

    /// Returns the cached metadata of the cluster's topics.
    pub(crate) fn topics(&self) -> Rc<Topics> {
        Rc::clone(&self.topics.borrow())
    }

    /// Returns a topic's id. It is zero for a missing topic, and for every topic before Kafka 2.8.
    pub(crate) fn topic_id(&self, topic: &str) -> Uuid {
        self.topics()
            .get(topic)
            .map(|topic| topic.id)
            .unwrap_or_default()
    }

    /// Returns a topic's partition count, which is zero for a missing topic.
    pub(crate) fn partition_count(&self, topic: &str) -> i32 {
        self.topics()
            .get(topic)
            .map_or(0, |topic| topic.partitions.len() as i32)
    }

    /// Returns the topic's replication factor, or `None` if the topic is unknown. It takes the
    /// smallest replica count among the partitions, since a reassignment adds replicas for a while.
    pub(crate) fn replication_factor(&self, topic: &str) -> Option<usize> {
        self.topics()
            .get(topic)?
            .partitions
            .iter()
            .map(|partition| partition.replicas.len())
            .min()
    }

    /// Returns the broker id of the partition's leader, if it is known.
    pub(crate) fn leader(&self, partition: &TopicPartition) -> Option<i32> {
        self.topics()
            .get(&*partition.topic)?
            .partitions
            .get(partition.partition as usize)?
            .leader
    }

    /// Returns the topic in which a registry keeps its schemas.
    pub(crate) fn schemas_topic(&self) -> &str {
        self.keys.get("kafkastore.topic").unwrap_or("_schemas")
    }

    /// Looks up one offset. It is `None` if no record is as new as the timestamp in `spec`.
    pub(crate) async fn offset(
        &self,
        partition: &TopicPartition,
        spec: OffsetSpec,
    ) -> RequestResult<Option<i64>> {
        let listed = self
            .admin
            .list_offsets(&[(partition.clone(), spec)])
            .await?;
        Ok(listed.get(partition).map(|listed| listed.offset))
    }

    /// Lists each partition's offsets from its log start to its high watermark.
    pub(crate) async fn offsets(
        &self,
        partitions: &[TopicPartition],
    ) -> Result<BTreeMap<TopicPartition, Range<i64>>> {
        let list = async |spec| {
            let asked =
                Vec::from_iter(partitions.iter().map(|partition| (partition.clone(), spec)));
            self.admin
                .list_offsets(&asked)
                .await
                .map_err(self.error_context("list offsets"))
        };
        let starts = list(OffsetSpec::Earliest).await?;
        let ends = list(OffsetSpec::Latest).await?;
        let range =
            |partition: &TopicPartition| match starts.get(partition).zip(ends.get(partition)) {
                Some((start, end)) => Ok((partition.clone(), start.offset..end.offset)),
                None => Err(Error::Transient(format!(
                    "{self} has no offsets for {partition}"
                ))),
            };
        partitions.iter().map(range).collect()
    }

    /// Creates a topic unless it exists, with fewer replicas if the brokers are too few.
    pub(crate) async fn create_topic(&self, topic: NewTopic, replicas: usize) -> RequestResult<()> {
        let replicas = replicas.min(self.description.brokers.len());
        match self
            .admin
            .create_topic_with(&topic.replication_factor(replicas as i16))
            .await
        {
            Err(error) if error.code() == Some(ErrorCode::TopicAlreadyExists) => Ok(()),
            outcome => outcome,
        }
    }

    /// Sends a request to `to` and returns its response, without retrying. `versions` has the
    /// lowest and highest API version to use.
    pub(crate) async fn call<R>(
        &self,
        to: Destination,
        versions: (i16, i16),
        request: R,
    ) -> RequestResult<R::Response>
    where
        R: Request + Send + Sync + 'static,
    {
        self.admin.clone().call(&to, versions, request).await
    }

    /// Runs `attempt`, and retries transient errors for up to `RETRY_TIME`. Refreshes the cluster's
    /// metadata before each retry.
    pub(crate) async fn retry<T>(
        &self,
        attempt: impl AsyncFn() -> RequestResult<T>,
    ) -> RequestResult<T> {
        let give_up = Instant::now() + RETRY_TIME;
        loop {
            match attempt().await {
                Err(error) if is_transient(&error) && Instant::now() < give_up => {}
                outcome => return outcome,
            }
            tokio::time::sleep(BACKOFF).await;
            self.refresh().await?;
        }
    }
}

/// Runs a few requests at a time, and returns their results in order.
pub(crate) async fn concurrently<T, E>(
    requests: impl IntoIterator<Item = impl Future<Output = Result<T, E>>>,
) -> Result<Vec<T>, E> {
    stream::iter(requests)
        .buffered(CONCURRENT_REQUESTS)
        .try_collect()
        .await
}

/// Runs a few tasks at a time, each to its end, and returns their outputs in order.
pub(crate) async fn each_concurrently<T>(
    tasks: impl IntoIterator<Item = impl Future<Output = T>>,
) -> Vec<T> {
    stream::iter(tasks)
        .buffered(CONCURRENT_REQUESTS)
        .collect()
        .await
}
