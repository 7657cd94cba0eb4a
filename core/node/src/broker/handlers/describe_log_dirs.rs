//! DescribeLogDirs: the replicas in each log directory of this node, and their sizes (KIP-113,
//! KIP-827, KIP-1066).

use bytes::Bytes;
use ottla_base::ids::ShardId;
use ottla_base::tree::{BTreeMap, BTreeSet};
use ottla_log::LogStore;
use ottla_protocol::messages::describe_log_dirs_request::DescribeLogDirsRequest;
use ottla_protocol::messages::describe_log_dirs_response::{
    DescribeLogDirsPartition, DescribeLogDirsResponse, DescribeLogDirsResult, DescribeLogDirsTopic,
};
use ottla_protocol::{ErrorCode, Str};

use super::{Env, Handled, Outcome, Pending};
use crate::broker::request::Request;
use crate::broker::{Message, ShardEvent};
use crate::partition::api::{DataRequest, DescribedLogs};

/// A DescribeLogDirs request with the logs that shards have reported so far.
#[derive(Clone, Debug)]
pub(crate) struct PendingLogDirs {
    /// Partitions by topic; `None` for all.
    wanted: Option<BTreeMap<Str, BTreeSet<i32>>>,
    found: DescribedLogs,
    waiting: u16,
}

/// Handles DescribeLogDirs by asking every shard to describe its logs. The response waits for all
/// of them.
pub(crate) fn handle<S: LogStore>(
    env: &mut Env<'_, '_, S>,
    request: &Request,
    body: Bytes,
) -> Handled<S> {
    let asked: DescribeLogDirsRequest = request.decode(body)?;
    let wanted = asked.topics.map(|topics| {
        let mut wanted: BTreeMap<Str, BTreeSet<i32>> = BTreeMap::new();
        for topic in topics {
            wanted
                .entry(topic.topic.detached())
                .or_default()
                .extend(topic.partitions);
        }
        wanted
    });
    request_log_descriptions(env, request);

    let partial = PendingLogDirs {
        wanted,
        found: DescribedLogs::default(),
        waiting: env.shards,
    };
    Ok(Outcome::Wait(Box::new(Pending::DescribeLogDirs(partial))))
}

/// Asks every shard to describe its logs.
pub(super) fn request_log_descriptions<S: LogStore>(env: &mut Env<'_, '_, S>, request: &Request) {
    let token = env.token(request);
    for shard in 0..env.shards {
        let event = ShardEvent::Data {
            token,
            request: DataRequest::DescribeLogs,
        };
        env.cx.effects.tell(Message::Shard(ShardId(shard), event));
    }
}

/// Adds one shard's replica logs to a pending DescribeLogDirs response, and responds once all
/// shards have reported.
pub(crate) fn resume<S: LogStore>(
    env: &Env<'_, '_, S>,
    request: &Request,
    mut partial: PendingLogDirs,
    part: DescribedLogs,
) -> Outcome<S> {
    partial.found.logs.extend(part.logs);
    partial.found.offline.extend(part.offline);
    partial.waiting = partial.waiting.saturating_sub(1);
    match partial.waiting {
        0 => Outcome::Reply(request.respond(&response(env, &partial), [])),
        _ => Outcome::Wait(Box::new(Pending::DescribeLogDirs(partial))),
    }
}

/// Converts a size for the response; −1 if it is unknown.
fn size_or_unknown(known: Option<u64>) -> i64 {
    known.map_or(-1, |bytes| i64::try_from(bytes).unwrap_or(i64::MAX))
}

/// Builds the DescribeLogDirs response from the logs collected in `partial`, keeping only the
/// requested partitions.
fn response<S: LogStore>(
    env: &Env<'_, '_, S>,
    partial: &PendingLogDirs,
) -> DescribeLogDirsResponse {
    let is_wanted = |topic: &str, partition: i32| {
        partial.wanted.as_ref().is_none_or(|wanted| {
            wanted
                .get(topic)
                .is_some_and(|partitions| partitions.contains(&partition))
        })
    };
    let mut by_directory: BTreeMap<u16, BTreeMap<Str, Vec<DescribeLogDirsPartition>>> =
        BTreeMap::new();

    for log in &partial.found.logs {
        let Some(topic) = env.image().topic_by_id(log.partition.topic_id) else {
            continue;
        };
        if is_wanted(&topic.name, log.partition.partition) {
            let of_topic = by_directory
                .entry(log.log_dir.0)
                .or_default()
                .entry(topic.name.clone());
            of_topic.or_default().push(DescribeLogDirsPartition {
                partition_index: log.partition.partition,
                partition_size: i64::try_from(log.size).unwrap_or(i64::MAX),
                offset_lag: log.offset_lag.unwrap_or(0),
                is_future_key: log.offset_lag.is_some(),
            });
        }
    }

    let in_force = env.image().in_force(env.config);
    let results = (0..).zip(&env.config.log_dirs).map(|(index, log_dir)| {
        let is_offline = partial
            .found
            .offline
            .iter()
            .any(|offline| offline.0 == index);
        let (error, topics) = if is_offline {
            (ErrorCode::KafkaStorageError, BTreeMap::new())
        } else {
            (
                ErrorCode::None,
                by_directory.remove(&index).unwrap_or_default(),
            )
        };

        let volume = if is_offline {
            None
        } else {
            env.cx.store.volume(log_dir)
        };
        let topics = topics.into_iter().map(|(name, mut partitions)| {
            partitions.sort_unstable_by_key(|partition| partition.partition_index);
            DescribeLogDirsTopic { name, partitions }
        });
        DescribeLogDirsResult {
            error_code: error.code(),
            log_dir: log_dir.as_str().into(),
            topics: topics.collect(),
            total_bytes: size_or_unknown(volume.map(|volume| volume.total)),
            usable_bytes: size_or_unknown(volume.map(|volume| volume.usable)),
            is_cordoned: in_force.is_cordoned(log_dir),
        }
    });
    DescribeLogDirsResponse {
        results: results.collect(),
        ..DescribeLogDirsResponse::default()
    }
}
