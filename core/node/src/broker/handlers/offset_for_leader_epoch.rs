//! OffsetForLeaderEpoch: where an epoch ended (KIP-101, 320).

use bytes::Bytes;
use ottla_log::LogStore;
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::offset_for_leader_epoch_request::OffsetForLeaderEpochRequest;
use ottla_protocol::messages::offset_for_leader_epoch_response::{
    EpochEndOffset, OffsetForLeaderEpochResponse, OffsetForLeaderTopicResult,
};

use super::{Env, Handled, Outcome, Pending};
use crate::broker::fan_out::{FanOut, led_here};
use crate::broker::request::Request;
use crate::partition::api::{DataRequest, EpochPart};

/// An OffsetForLeaderEpoch response that waits for shards.
pub(crate) type PendingEpochs = super::partial_answer::PartialAnswer<OffsetForLeaderEpochResponse>;

/// Handles OffsetForLeaderEpoch, by asking each partition's shard where the requested leader epoch
/// ends.
pub(crate) fn handle<S: LogStore>(
    env: &mut Env<'_, '_, S>,
    request: &Request,
    body: Bytes,
) -> Handled<S> {
    let asked: OffsetForLeaderEpochRequest = request.decode(body)?;
    let mut partial = PendingEpochs::new();
    let mut fan_out = FanOut::over(env.config, env.shards);
    for (at, topic) in asked.topics.iter().enumerate() {
        let mut answers = Vec::with_capacity(topic.partitions.len());
        for (place, asked) in topic.partitions.iter().enumerate() {
            let index = partial.places.add((at, place));
            let mut answer = EpochEndOffset {
                partition: asked.partition,
                ..EpochEndOffset::default()
            };
            match led_here(env.image(), env.config, &topic.topic, asked.partition) {
                Ok(partition) => fan_out.add(
                    partition,
                    EpochPart {
                        index,
                        partition,
                        current_leader_epoch: asked.current_leader_epoch,
                        leader_epoch: asked.leader_epoch,
                    },
                ),
                Err(error) => answer.error_code = error.code(),
            }
            answers.push(answer);
        }

        let topic = topic.topic.clone();
        partial.response.topics.push(OffsetForLeaderTopicResult {
            topic,
            partitions: answers,
        });
    }
    let ask = |parts| DataRequest::OffsetForLeaderEpoch { parts };
    Ok(partial.ask(env, request, fan_out, ask, Pending::OffsetForLeaderEpoch))
}

/// Adds one shard's epoch end offsets to the response, and responds once all are in.
pub(crate) fn resume<S: LogStore>(
    request: &Request,
    partial: PendingEpochs,
    parts: Vec<(usize, Result<(i32, i64), ErrorCode>)>,
) -> Outcome<S> {
    let fill = |response: &mut OffsetForLeaderEpochResponse,
                (topic, place): (usize, usize),
                found: Result<(i32, i64), ErrorCode>| {
        let topic = response.topics.get_mut(topic);
        let Some(answer) = topic.and_then(|topic| topic.partitions.get_mut(place)) else {
            return;
        };
        match found {
            Ok((leader_epoch, end_offset)) => {
                answer.leader_epoch = leader_epoch;
                answer.end_offset = end_offset;
            }
            Err(error) => answer.error_code = error.code(),
        }
    };
    partial.answered(request, parts, fill, Pending::OffsetForLeaderEpoch)
}
