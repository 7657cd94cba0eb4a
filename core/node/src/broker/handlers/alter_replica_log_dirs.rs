//! AlterReplicaLogDirs: moves replicas of this broker between its log directories (KIP-113).

use bytes::Bytes;
use ottla_base::ids::{LogDirId, TopicIdPartition};
use ottla_base::tree::BTreeMap;
use ottla_log::LogStore;
use ottla_log::file_names::can_move;
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::AlterReplicaLogDirsRequest;
use ottla_protocol::messages::alter_replica_log_dirs_response::{
    AlterReplicaLogDirPartitionResult, AlterReplicaLogDirTopicResult, AlterReplicaLogDirsResponse,
};

use super::{Env, Handled, Outcome, Pending};
use crate::broker::fan_out::{FanOut, held_here};
use crate::broker::request::Request;
use crate::partition::api::{DataRequest, MovePart};

/// An AlterReplicaLogDirs response that waits for shards.
pub(crate) type PendingMoves = super::partial_answer::PartialAnswer<AlterReplicaLogDirsResponse>;

/// Handles AlterReplicaLogDirs: validates each move of a replica to another log directory, and
/// passes it to the replica's shard.
pub(crate) fn handle<S: LogStore>(
    env: &mut Env<'_, '_, S>,
    request: &Request,
    body: Bytes,
) -> Handled<S> {
    let asked: AlterReplicaLogDirsRequest = request.decode(body)?;
    // If a replica is named for two directories, the last one counts.
    let mut moves: BTreeMap<&str, BTreeMap<i32, Result<LogDirId, ErrorCode>>> = BTreeMap::new();
    let in_force = env.image().in_force(env.config);
    for directory in &asked.dirs {
        let known = (0..)
            .zip(&env.config.log_dirs)
            .find(|(_, path)| ***path == *directory.path);
        let known = known
            .map(|(id, _)| LogDirId(id))
            .ok_or(ErrorCode::LogDirNotFound);
        let known = if in_force.is_cordoned(&directory.path) {
            known.and(Err(ErrorCode::InvalidReplicaAssignment))
        } else {
            known
        };

        for topic in directory
            .topics
            .iter()
            .filter(|topic| !topic.partitions.is_empty())
        {
            let partitions = topic.partitions.iter().map(|partition| (*partition, known));
            moves.entry(&topic.name).or_default().extend(partitions);
        }
    }

    let mut partial = PendingMoves::new();
    let mut fan_out = FanOut::over(env.config, env.shards);
    for (name, wanted) in moves {
        let mut partitions = Vec::with_capacity(wanted.len());
        for (partition_index, log_dir) in wanted {
            let index = partial
                .places
                .add((partial.response.results.len(), partitions.len()));
            let mut answer = AlterReplicaLogDirPartitionResult {
                partition_index,
                error_code: 0,
            };

            match validate_move(env, name, partition_index, log_dir) {
                Ok((partition, log_dir)) => fan_out.add(
                    partition,
                    MovePart {
                        index,
                        partition,
                        log_dir,
                    },
                ),
                Err(error) => answer.error_code = error.code(),
            }
            partitions.push(answer);
        }

        partial
            .response
            .results
            .push(AlterReplicaLogDirTopicResult {
                topic_name: name.into(),
                partitions,
            });
    }
    let ask = |parts| DataRequest::MoveReplicas { parts };
    Ok(partial.ask(env, request, fan_out, ask, Pending::AlterReplicaLogDirs))
}

/// Returns the replica and its destination, or the error if it is not on this broker or may not
/// move there.
fn validate_move<S: LogStore>(
    env: &Env<'_, '_, S>,
    topic: &str,
    partition: i32,
    log_dir: Result<LogDirId, ErrorCode>,
) -> Result<(TopicIdPartition, LogDirId), ErrorCode> {
    if !can_move(topic, partition) {
        return Err(ErrorCode::InvalidTopicException);
    }
    let log_dir = log_dir?;
    match held_here(env.image(), env.config, topic, partition) {
        Ok(partition) => Ok((partition, log_dir)),
        Err(ErrorCode::NotLeaderOrFollower) => Err(ErrorCode::ReplicaNotAvailable),
        Err(error) => Err(error),
    }
}

/// Adds one shard's results to the AlterReplicaLogDirs response, and responds once all shards have
/// reported.
pub(crate) fn resume<S: LogStore>(
    request: &Request,
    partial: PendingMoves,
    parts: Vec<(usize, Result<(), ErrorCode>)>,
) -> Outcome<S> {
    let fill = |response: &mut AlterReplicaLogDirsResponse,
                (topic, place): (usize, usize),
                moves: Result<(), ErrorCode>| {
        let topic = response.results.get_mut(topic);
        if let Some(answer) = topic.and_then(|topic| topic.partitions.get_mut(place)) {
            answer.error_code = moves.err().unwrap_or(ErrorCode::None).code();
        }
    };
    partial.answered(request, parts, fill, Pending::AlterReplicaLogDirs)
}
