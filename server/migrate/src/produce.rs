//! Appends batches that are already encoded, with `acks=all`.

use std::collections::BTreeMap;

use futures_util::future::join_all;
use ottla_base::ids::grouped;
use ottla_base::tree::IntoTree as _;
use ottla_kafka::protocol::Records;
use ottla_kafka::protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use ottla_kafka::protocol::messages::produce_response::PartitionProduceResponse;
use ottla_kafka::protocol::messages::{InitProducerIdRequest, ProduceRequest};
use ottla_kafka::{Bytes, Destination, ErrorCode, TopicPartition};
use ottla_link::compressors::compressors;
use ottla_record::{BatchBuilder, BatchOptions, CompressionType};

use crate::cluster::Cluster;
use crate::error::{RequestResult, check};
use crate::fetch::TopicIdPartition;

/// A batch of [`append`] is closed at this size.
const BATCH_BYTES: usize = 256 << 10;

/// Sends one batch for each partition, in one request to each leader.
pub(crate) async fn produce(
    cluster: &Cluster,
    batches: &[(TopicIdPartition, Bytes)],
) -> BTreeMap<TopicPartition, RequestResult<PartitionProduceResponse>> {
    let by_leader = grouped(
        batches
            .iter()
            .map(|batch| (cluster.leader(&batch.0.partition), batch)),
    );
    let requests = by_leader.map(async |(leader, batches)| {
        let has_ids = batches.iter().all(|(log, _)| !log.topic_id.is_zero());
        let versions = (3, if has_ids { 13 } else { 12 });
        let response = match leader {
            Some(leader) => {
                cluster
                    .call(Destination::Node(leader), versions, request(&batches))
                    .await
            }
            None => Err(ErrorCode::LeaderNotAvailable.into()),
        };
        let outcome = |log: &TopicIdPartition| {
            let topics = response.as_ref().map_err(Clone::clone)?.responses.iter();
            let found = topics
                .filter(|topic| log.matches_topic(&topic.name, topic.topic_id))
                .flat_map(|topic| &topic.partition_responses)
                .find(|found| found.index == log.partition.partition)
                .ok_or(ErrorCode::UnknownTopicOrPartition)?;
            check(found.error_code, found.error_message.as_ref()).map(|()| found.clone())
        };

        Vec::from_iter(
            batches
                .iter()
                .map(|(log, _)| (log.partition.clone(), outcome(log))),
        )
    });
    join_all(requests).await.into_iter().flatten().into_map()
}

/// Builds a non-transactional Produce request with `acks=all` for these batches.
fn request(batches: &[&(TopicIdPartition, Bytes)]) -> ProduceRequest {
    let partitions = batches.iter().map(|(log, batch)| {
        let data = PartitionProduceData {
            index: log.partition.partition,
            records: Records::Bytes(batch.clone()),
        };
        ((log.partition.topic.clone(), log.topic_id), data)
    });
    let topics = grouped(partitions).map(|((name, topic_id), partition_data)| TopicProduceData {
        name,
        topic_id,
        partition_data,
    });
    ProduceRequest {
        transactional_id: None,
        acks: -1,
        timeout_ms: 20_000,
        topic_data: topics.collect(),
    }
}

/// Produces key-value records to the partition, and returns the offset after the last one. A retry
/// may write duplicates.
pub(crate) async fn append(
    cluster: &Cluster,
    partition: &TopicPartition,
    records: impl IntoIterator<Item = (String, Option<String>)>,
) -> RequestResult<i64> {
    let mut records = records.into_iter().peekable();
    let mut end = 0;
    while records.peek().is_some() {
        let options = BatchOptions {
            compression: CompressionType::Lz4.into(),
            ..Default::default()
        };
        let mut builder = BatchBuilder::new(options);
        while let Some((key, value)) =
            records.next_if(|_| builder.uncompressed_bytes() < BATCH_BYTES)
        {
            let value = value.as_deref().map(str::as_bytes);
            builder.append(ottla_process::now_ms(), Some(key.as_bytes()), value, &[]);
        }

        let batch = builder.build(&compressors());
        let attempt = async || {
            let mut outcomes = produce(
                cluster,
                &[(TopicIdPartition::resolve(cluster, partition), batch.clone())],
            )
            .await;
            outcomes
                .remove(partition)
                .expect("each batch has an outcome")
        };
        end = cluster.retry(attempt).await?.base_offset + builder.next_offset();
    }
    Ok(end)
}

/// Allocates the id of an idempotent producer. Its epoch is 0.
pub(crate) async fn new_producer_id(cluster: &Cluster) -> RequestResult<i64> {
    let attempt = async || {
        let request = InitProducerIdRequest {
            transactional_id: None,
            ..Default::default()
        };
        let response = cluster.call(Destination::Any, (0, 4), request).await?;
        check(response.error_code, None).map(|()| response.producer_id)
    };
    cluster.retry(attempt).await
}
