//! DescribeProducers: the producers whose state the replicas of partitions hold (KIP-664).

use bytes::Bytes;
use ottla_log::LogStore;
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::describe_producers_request::DescribeProducersRequest;
use ottla_protocol::messages::describe_producers_response::{
    DescribeProducersResponse, PartitionResponse, ProducerState, TopicResponse,
};

use super::{Env, Handled, Outcome, Pending};
use crate::broker::fan_out::{FanOut, held_here};
use crate::broker::request::Request;
use crate::controller::{ApiError, names};
use crate::partition::api::{ActiveProducer, DataRequest, Part};
use crate::request::repeats::Mentions;

/// A DescribeProducers response that waits for shards.
pub(crate) type PendingProducers = super::partial_answer::PartialAnswer<DescribeProducersResponse>;

pub(crate) fn handle<S: LogStore>(
    env: &mut Env<'_, '_, S>,
    request: &Request,
    body: Bytes,
) -> Handled<S> {
    let mut asked: DescribeProducersRequest = request.decode(body)?;
    let mut mentions = Mentions::new();
    for topic in &mut asked.topics {
        topic
            .partition_indexes
            .retain(|index| mentions.admit((*index, topic.name.clone())));
    }

    let mut partial = PendingProducers::new();
    let mut fan_out = FanOut::over(env.config, env.shards);
    for (at, topic) in asked.topics.iter().enumerate() {
        let known =
            names::validate(&topic.name).and_then(|()| match env.image().topic(&topic.name) {
                Some(_) => Ok(()),
                None => Err(ApiError::standard(ErrorCode::UnknownTopicOrPartition)),
            });
        let mut partitions = Vec::with_capacity(topic.partition_indexes.len());

        for (place, &partition_index) in topic.partition_indexes.iter().enumerate() {
            let index = partial.places.add((at, place));
            let mut answer = PartitionResponse {
                partition_index,
                error_message: None,
                ..PartitionResponse::default()
            };

            // If the topic exists, a partition's error carries no message.
            let found = known.clone().and_then(|()| {
                held_here(env.image(), env.config, &topic.name, partition_index)
                    .map_err(ApiError::bare)
            });
            match found {
                Ok(partition) => fan_out.add(partition, Part { index, partition }),
                Err(error) => {
                    (answer.error_code, answer.error_message) = ApiError::split(Err(error));
                }
            }
            partitions.push(answer);
        }

        partial.response.topics.push(TopicResponse {
            name: topic.name.clone(),
            partitions,
        });
    }
    let ask = |parts| DataRequest::DescribeProducers { parts };
    Ok(partial.ask(env, request, fan_out, ask, Pending::DescribeProducers))
}

/// Adds the active producers that one shard has reported to the DescribeProducers response.
/// Responds once all shards have reported.
pub(crate) fn resume<S: LogStore>(
    request: &Request,
    partial: PendingProducers,
    parts: Vec<(usize, Result<Vec<ActiveProducer>, ErrorCode>)>,
) -> Outcome<S> {
    let fill = |response: &mut DescribeProducersResponse,
                (topic, place): (usize, usize),
                found: Result<Vec<ActiveProducer>, ErrorCode>| {
        let topic = response.topics.get_mut(topic);
        let Some(answer) = topic.and_then(|topic| topic.partitions.get_mut(place)) else {
            return;
        };
        match found {
            Ok(producers) => answer.active_producers = producers.into_iter().map(state).collect(),
            Err(error) => answer.error_code = error.code(),
        }
    };
    partial.answered(request, parts, fill, Pending::DescribeProducers)
}

/// Converts an active producer into its DescribeProducers response entry.
fn state(producer: ActiveProducer) -> ProducerState {
    ProducerState {
        producer_id: producer.producer_id,
        producer_epoch: i32::from(producer.producer_epoch),
        last_sequence: producer.last_sequence,
        last_timestamp: producer.last_timestamp,
        coordinator_epoch: producer.coordinator_epoch,
        current_txn_start_offset: producer.current_txn_start_offset,
    }
}
