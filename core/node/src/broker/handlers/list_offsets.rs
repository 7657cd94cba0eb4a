//! ListOffsets: offsets by timestamp, or by one of Kafka's special negative timestamps.

use bytes::Bytes;
use ottla_base::tree::BTreeMap;
use ottla_log::LogStore;
use ottla_protocol::messages::list_offsets_request::{
    ListOffsetsPartition, ListOffsetsRequest, ListOffsetsTopic,
};
use ottla_protocol::messages::list_offsets_response::{
    ListOffsetsPartitionResponse, ListOffsetsResponse, ListOffsetsTopicResponse,
};
use ottla_protocol::{ErrorCode, Str};

use super::{Env, Handled, Outcome, Pending};
use crate::broker::fan_out::{FanOut, led_here};
use crate::broker::request::Request;
use crate::partition::api::{DataRequest, Isolation, ListOffsetsPart, ListedOffset};

/// Each special negative timestamp, with its lowest version (KIP-734, 405, 1005, 1023).
const NAMED: [(i64, i16); 6] = [(-1, 0), (-2, 0), (-3, 7), (-4, 8), (-5, 9), (-6, 11)];

/// The replica id that consumers send.
const CONSUMER: i32 = -1;
/// The first version with OFFSET_NOT_AVAILABLE; older clients get LEADER_NOT_AVAILABLE (KIP-207).
const OFFSET_NOT_AVAILABLE_VERSION: i16 = 5;

/// A ListOffsets response that waits for shards.
pub(crate) type PendingOffsets = super::partial_answer::PartialAnswer<ListOffsetsResponse>;

/// Handles a ListOffsets request by asking the shards that hold its partitions.
pub(crate) fn handle<S: LogStore>(
    env: &mut Env<'_, '_, S>,
    request: &Request,
    body: Bytes,
) -> Handled<S> {
    let asked: ListOffsetsRequest = request.decode(body)?;
    let mut partial = PendingOffsets::new();
    let isolation = match asked.isolation_level {
        0 => Isolation::ReadUncommitted,
        1 => Isolation::ReadCommitted,
        _ => {
            return Ok(Outcome::Reply(
                request.respond(&invalid_isolation_response(&asked), []),
            ));
        }
    };

    // A replica may see offsets up to the log end.
    let isolation = if asked.replica_id == CONSUMER {
        isolation
    } else {
        Isolation::LogEnd
    };
    let mut fan_out = FanOut::over(env.config, env.shards);
    let mut topics: BTreeMap<&Str, usize> = BTreeMap::new();

    // Whether each partition is named more than once; a duplicate gets a single error.
    let mut named: BTreeMap<(usize, i32), bool> = BTreeMap::new();
    for topic in asked
        .topics
        .iter()
        .filter(|topic| !topic.partitions.is_empty())
    {
        let next = topics.len();
        let at = *topics.entry(&topic.name).or_insert(next);
        for partition in &topic.partitions {
            named
                .entry((at, partition.partition_index))
                .and_modify(|again| *again = true)
                .or_insert(false);
        }
    }

    for topic in &asked.topics {
        let Some(&at) = topics.get(&topic.name) else {
            continue;
        };
        if at == partial.response.topics.len() {
            let name = topic.name.clone();
            partial.response.topics.push(ListOffsetsTopicResponse {
                name,
                partitions: Vec::new(),
            });
        }

        let Some(answers) = partial
            .response
            .topics
            .get_mut(at)
            .map(|topic| &mut topic.partitions)
        else {
            continue;
        };

        for partition in &topic.partitions {
            let Some(again) = named.remove(&(at, partition.partition_index)) else {
                continue;
            };
            let index = partial.places.add((at, answers.len()));
            let found = if again {
                Err(ErrorCode::InvalidRequest)
            } else {
                check_special_timestamp(partition, request.version).and_then(|()| {
                    led_here(
                        env.image(),
                        env.config,
                        &topic.name,
                        partition.partition_index,
                    )
                })
            };

            let mut answer = ListOffsetsPartitionResponse {
                partition_index: partition.partition_index,
                ..ListOffsetsPartitionResponse::default()
            };
            match found {
                Ok(partition_id) => fan_out.add(
                    partition_id,
                    (
                        ListOffsetsPart {
                            index,
                            partition: partition_id,
                            current_leader_epoch: partition.current_leader_epoch,
                            timestamp: partition.timestamp,
                        },
                        partition.max_num_offsets,
                    ),
                ),
                Err(error) => answer.error_code = error.code(),
            }
            answers.push(answer);
        }
    }

    let ask = |parts: Vec<_>| match request.version {
        0 => DataRequest::OffsetsBefore { parts, isolation },
        _ => DataRequest::ListOffsets {
            parts: parts.into_iter().map(|(part, _)| part).collect(),
            isolation,
        },
    };
    Ok(partial.ask(env, request, fan_out, ask, Pending::ListOffsets))
}

/// Builds Kafka's UNKNOWN_SERVER_ERROR response to an invalid isolation level.
fn invalid_isolation_response(asked: &ListOffsetsRequest) -> ListOffsetsResponse {
    let refused = |topic: &ListOffsetsTopic| ListOffsetsTopicResponse {
        name: topic.name.clone(),
        partitions: topic
            .partitions
            .iter()
            .map(|partition| ListOffsetsPartitionResponse {
                partition_index: partition.partition_index,
                error_code: ErrorCode::UnknownServerError.code(),
                ..ListOffsetsPartitionResponse::default()
            })
            .collect(),
    };
    ListOffsetsResponse {
        topics: asked.topics.iter().map(refused).collect(),
        ..ListOffsetsResponse::default()
    }
}

/// Checks that a negative timestamp is a special value, such as latest or earliest, that this
/// ListOffsets version defines. Fails with `UnsupportedVersion` otherwise.
fn check_special_timestamp(asked: &ListOffsetsPartition, version: i16) -> Result<(), ErrorCode> {
    let timestamp = asked.timestamp;
    match NAMED.iter().find(|(name, _)| *name == timestamp) {
        Some((_, since)) if version < *since => Err(ErrorCode::UnsupportedVersion),
        Some(_) => Ok(()),
        None if timestamp < 0 => Err(ErrorCode::UnsupportedVersion),
        None => Ok(()),
    }
}

/// Adds one shard's offsets to the response, and responds once all are in.
pub(crate) fn resume<S: LogStore>(
    request: &Request,
    partial: PendingOffsets,
    parts: Vec<(usize, Result<ListedOffset, ErrorCode>)>,
) -> Outcome<S> {
    let fill = |response: &mut ListOffsetsResponse,
                (topic, place): (usize, usize),
                found: Result<ListedOffset, ErrorCode>| {
        let topic = response.topics.get_mut(topic);
        let Some(answer) = topic.and_then(|topic| topic.partitions.get_mut(place)) else {
            return;
        };
        match found {
            Ok(ListedOffset {
                offset,
                timestamp,
                leader_epoch,
            }) => {
                answer.offset = offset;
                answer.timestamp = timestamp;
                if request.version >= 4 {
                    answer.leader_epoch = leader_epoch;
                }
            }
            Err(ErrorCode::OffsetNotAvailable)
                if request.version < OFFSET_NOT_AVAILABLE_VERSION =>
            {
                answer.error_code = ErrorCode::LeaderNotAvailable.code();
            }
            Err(error) => answer.error_code = error.code(),
        }
    };
    partial.answered(request, parts, fill, Pending::ListOffsets)
}

/// Adds one shard's offset lists to a version 0 response, and responds once all are in.
pub(crate) fn resume_v0<S: LogStore>(
    request: &Request,
    partial: PendingOffsets,
    parts: Vec<(usize, Result<Vec<i64>, ErrorCode>)>,
) -> Outcome<S> {
    let fill = |response: &mut ListOffsetsResponse,
                (topic, place): (usize, usize),
                found: Result<_, ErrorCode>| {
        let topic = response.topics.get_mut(topic);
        let Some(answer) = topic.and_then(|topic| topic.partitions.get_mut(place)) else {
            return;
        };
        match found {
            Ok(offsets) => answer.old_style_offsets = offsets,
            Err(error) => answer.error_code = error.code(),
        }
    };
    partial.answered(request, parts, fill, Pending::ListOffsets)
}
