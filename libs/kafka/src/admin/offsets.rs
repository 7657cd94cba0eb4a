//! The offsets of partitions' logs, which their leaders know.

use std::collections::{BTreeMap, BTreeSet};

use ottla_base::ids::grouped;
use ottla_base::time::Instant;
use ottla_base::tree::IntoTree as _;
use ottla_client::Destination;
use ottla_process::tasks::BoxFuture;
use ottla_protocol::messages::delete_records_request::{
    DeleteRecordsPartition, DeleteRecordsTopic,
};
use ottla_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use ottla_protocol::messages::{DeleteRecordsRequest, ListOffsetsRequest};
use ottla_protocol::{ErrorCode, Request, Str};

use super::groups::check_partition;
use super::{Admin, Route, is_transient};
use crate::{Error, TopicPartition};

/// The offset to look up in a partition, such as the earliest or the latest.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum OffsetSpec {
    /// The log start offset.
    Earliest,
    /// The high watermark, or the last stable offset with `isolation.level=read_committed`.
    Latest,
    /// The offset of the first record with this timestamp in ms, or a later one.
    Timestamp(i64),
}

/// The result of a `ListOffsets` lookup for one partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ListedOffset {
    /// The offset that matches the [`OffsetSpec`].
    pub offset: i64,
    /// The timestamp of its record in ms, if it was found by time; else −1.
    pub timestamp: i64,
    /// The leader epoch of the offset, or −1 from brokers that do not report it.
    pub leader_epoch: i32,
}

/// Partition indexes, each with a timestamp or an offset, grouped by topic.
type ByTopic = Vec<(Str, Vec<(i32, i64)>)>;

impl Admin {
    /// Looks up an offset for each partition. A partition that has no record at or after the
    /// requested timestamp is left out.
    ///
    /// # Errors
    /// [`Error::Invalid`] if a timestamp is negative, or a partition is named twice;
    /// [`Error::Refused`] with `UnknownTopicOrPartition`.
    pub async fn list_offsets(
        &self,
        partitions: &[(TopicPartition, OffsetSpec)],
    ) -> Result<BTreeMap<TopicPartition, ListedOffset>, Error> {
        let timestamps = partitions.iter().map(|(partition, spec)| match *spec {
            OffsetSpec::Earliest => Ok((partition.clone(), -2)),
            OffsetSpec::Latest => Ok((partition.clone(), -1)),
            OffsetSpec::Timestamp(ms @ 0..) => Ok((partition.clone(), ms)),
            OffsetSpec::Timestamp(ms) => Err(Error::Invalid(format!(
                "{partition}: the timestamp {ms} is negative"
            ))),
        });
        let timestamps = timestamps.collect::<Result<Vec<_>, _>>()?;
        let request = |topics: ByTopic| {
            let entry = |(partition_index, timestamp)| ListOffsetsPartition {
                partition_index,
                timestamp,
                ..Default::default()
            };
            let topic = |(name, partitions): (_, Vec<_>)| ListOffsetsTopic {
                name,
                partitions: partitions.into_iter().map(entry).collect(),
            };
            ListOffsetsRequest {
                replica_id: -1,
                isolation_level: self.read_committed.into(),
                topics: topics.into_iter().map(topic).collect(),
                timeout_ms: self.broker_timeout_ms(),
            }
        };

        let listed = self.send_to_leaders(&timestamps, (2, 10), request, |response| {
            let mut listed = Vec::new();
            for topic in &response.topics {
                for found in &topic.partitions {
                    let partition =
                        check_partition(&topic.name, found.partition_index, found.error_code)?;
                    let offset = found.offset;
                    let timestamp = found.timestamp;
                    let leader_epoch = found.leader_epoch;
                    if offset >= 0 {
                        listed.push((
                            partition,
                            ListedOffset {
                                offset,
                                timestamp,
                                leader_epoch,
                            },
                        ));
                    }
                }
            }
            Ok(listed)
        });
        listed.await
    }

    /// Deletes the records before an offset of each partition; −1 stands for the high watermark.
    /// Returns the new first offsets.
    ///
    /// # Errors
    /// [`Error::Invalid`] if a partition is named twice. [`Error::Refused`] with
    /// `UnknownTopicOrPartition`, `OffsetOutOfRange`, or `PolicyViolation` for a compacted topic;
    /// the records of other partitions may be deleted then.
    pub async fn delete_records(
        &self,
        before: &[(TopicPartition, i64)],
    ) -> Result<BTreeMap<TopicPartition, i64>, Error> {
        let request = |topics: ByTopic| {
            let entry = |(partition_index, offset)| DeleteRecordsPartition {
                partition_index,
                offset,
            };
            let topic = |(name, partitions): (_, Vec<_>)| DeleteRecordsTopic {
                name,
                partitions: partitions.into_iter().map(entry).collect(),
            };
            DeleteRecordsRequest {
                topics: topics.into_iter().map(topic).collect(),
                timeout_ms: self.broker_timeout_ms(),
            }
        };
        let starts = self.send_to_leaders(before, (0, 2), request, |response| {
            let mut starts = Vec::new();
            for topic in &response.topics {
                for result in &topic.partitions {
                    starts.push((
                        check_partition(&topic.name, result.partition_index, result.error_code)?,
                        result.low_watermark,
                    ));
                }
            }
            Ok(starts)
        });
        starts.await
    }

    /// Sends one request to each leader of `partitions`, and merges the results. `request` builds a
    /// leader's request, and `judge` extracts the results or an error from its response. After a
    /// retriable error, it looks the leaders up again and retries.
    async fn send_to_leaders<R: Request + Clone + Send + Sync + 'static, T>(
        &self,
        partitions: &[(TopicPartition, i64)],
        versions: (i16, i16),
        request: impl Fn(ByTopic) -> R,
        judge: impl Fn(R::Response) -> Result<Vec<(TopicPartition, T)>, Error>,
    ) -> Result<BTreeMap<TopicPartition, T>, Error> {
        let mut named = BTreeSet::new();
        if let Some((partition, _)) = partitions
            .iter()
            .find(|(partition, _)| !named.insert(partition))
        {
            return Err(Error::Invalid(format!("{partition} is named twice")));
        }

        let give_up = self.call_deadline();
        let mut failures = 0;
        loop {
            let mut results = BTreeMap::new();
            let mut outcome = Ok(());
            for (leader, topics) in self.group_by_leader(give_up, partitions).await? {
                let Some(leader) = leader else {
                    outcome = Err(ErrorCode::LeaderNotAvailable.into());
                    break;
                };
                let route = Route::Once(Destination::Node(leader));
                let answered = self
                    .request_with_deadline(give_up, route, versions, request(topics), &judge)
                    .await;
                outcome = answered.map(|answered| results.extend(answered));
                if outcome.is_err() {
                    break;
                }
            }

            match outcome {
                // The metadata has the partition, so its leader will soon have it too.
                Err(error)
                    if (is_transient(&error)
                        || error.code() == Some(ErrorCode::UnknownTopicOrPartition))
                        && self.worker.now().monotonic < give_up => {}
                outcome => return outcome.map(|()| results),
            }
            self.back_off(failures).await?;
            failures += 1;
        }
    }

    /// Fetches metadata and groups the partitions by leader and topic, under `None` if they have no
    /// leader.
    fn group_by_leader<'a>(
        &'a self,
        give_up: Instant,
        partitions: &'a [(TopicPartition, i64)],
    ) -> BoxFuture<'a, Result<Vec<(Option<i32>, ByTopic)>, Error>> {
        Box::pin(async move {
            let names: BTreeSet<Str> = partitions
                .iter()
                .map(|(partition, _)| partition.topic.clone())
                .into_set();
            let mut leaders = BTreeMap::new();
            for topic in self
                .metadata(give_up, Some(names.into_iter().collect()))
                .await?
            {
                let name = Str::from(topic.name);
                leaders.extend(
                    topic
                        .partitions
                        .iter()
                        .map(|known| (TopicPartition::new(&name, known.partition), known.leader)),
                );
            }

            let led = partitions.iter().map(|(partition, number)| {
                let leader = leaders.get(partition).ok_or_else(|| {
                    Error::refused_for(partition, ErrorCode::UnknownTopicOrPartition)
                })?;
                Ok((
                    *leader,
                    (partition.topic.clone(), (partition.partition, *number)),
                ))
            });
            let led = led.collect::<Result<Vec<_>, Error>>()?;
            Ok(grouped(led)
                .map(|(leader, partitions)| (leader, grouped(partitions).collect()))
                .collect())
        })
    }
}
