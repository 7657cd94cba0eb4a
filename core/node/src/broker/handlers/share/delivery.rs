//! ShareFetch and ShareAcknowledge: the session, then acknowledgements, then records.
//!
//! The limits are those of the whole request, so shards are asked for records one after another.

use ottla_base::ids::{ShardId, TopicIdPartition};
use ottla_base::time::Instant;
use ottla_base::tree::{BTreeMap, IntoTree as _};
use ottla_log::LogStore;
use ottla_protocol::messages::ShareFetchRequest;
use ottla_protocol::{ApiKey, ErrorCode};

use super::responses::{self, PartitionOutcome};
use super::{Env, Outcome, Resume, Waiting, acknowledgements, send_to_shard};
use crate::authorizer::{Access, Operation, Resource};
use crate::broker::Answer;
use crate::broker::fan_out::{FanOut, led_here_by_id};
use crate::broker::handlers::group_heartbeat::check_enabled;
use crate::broker::request::Request;
use crate::broker::shard::{SessionStep, ShareMember, ShareRequest};
use crate::coordinator::group::GroupKind;
use crate::metadata::group_configs::ShareGroupConfig;
use crate::partition::api::DataResponse;
use crate::partition::share::{Acknowledgements, Appetite};
use crate::request::ApiError;

/// The longest member id: a UUID with its hyphens.
const MEMBER_ID_MAX: usize = 36;

/// A ShareFetch or ShareAcknowledge in progress.
#[derive(Clone, Debug)]
pub(crate) struct Delivery<S: LogStore> {
    member: ShareMember,
    config: ShareGroupConfig,
    epoch: i32,
    appetite: Appetite,
    until: Instant,
    /// The partitions of the session that are led here.
    shards: Vec<(ShardId, Vec<TopicIdPartition>)>,
    /// Whether a partition may have gained records since its shard was last asked.
    may_have_new_records: bool,
    told: BTreeMap<TopicIdPartition, PartitionOutcome<S>>,
    stage: Stage,
}

/// The stage of a ShareFetch or ShareAcknowledge: updating the share session, applying
/// acknowledgements, acquiring records, or waiting.
#[derive(Clone, Debug)]
enum Stage {
    /// The wait for the share session, with the acknowledgements to apply next; `None` for
    /// malformed ones.
    Session(Vec<(TopicIdPartition, Option<Acknowledgements>)>),
    /// The session limit is reached. The error is delayed, so that the client does not retry at
    /// once.
    NoRoom,
    Acknowledging {
        waiting: usize,
    },
    Acquiring {
        next: usize,
    },
    Idle,
}

/// Starts handling a ShareFetch request, or a ShareAcknowledge converted to that form. Validates
/// it, and then asks shard 0, which keeps the share sessions, to update the member's session.
pub(crate) fn begin<S: LogStore>(
    env: &mut Env<'_, '_, S>,
    request: &Request,
    asked: &ShareFetchRequest,
) -> Outcome<S> {
    let is_fetch = request.api == ApiKey::ShareFetch;
    let mut step = SessionStep {
        epoch: asked.share_session_epoch,
        added: Vec::new(),
        forgotten: Vec::new(),
    };

    // A repeated partition's acknowledgements are merged, and succeed or fail together.
    let mut batches: BTreeMap<_, Vec<_>> = BTreeMap::new();
    for topic in &asked.topics {
        for requested in &topic.partitions {
            let partition = TopicIdPartition {
                topic_id: topic.topic_id,
                partition: requested.partition_index,
            };
            if is_fetch {
                step.added.push(partition);
            }

            if !requested.acknowledgement_batches.is_empty() {
                batches
                    .entry(partition)
                    .or_default()
                    .extend(&requested.acknowledgement_batches);
            }
        }
    }

    let words: Vec<_> = batches
        .into_iter()
        .map(|(partition, batches)| {
            (
                partition,
                acknowledgements::read(batches, asked.is_renew_ack),
            )
        })
        .collect();
    for topic in &asked.forgotten_topics_data {
        step.forgotten
            .extend(topic.partitions.iter().map(|&partition| TopicIdPartition {
                topic_id: topic.topic_id,
                partition,
            }));
    }

    let member = match check_enabled(env, GroupKind::Share)
        .map_err(|error| error.code)
        .and(member_of(asked))
    {
        Ok(_) if step.epoch == SessionStep::OPEN && !is_fetch => {
            Err(ErrorCode::InvalidShareSessionEpoch)
        }
        Ok(_) if step.epoch == SessionStep::OPEN && !words.is_empty() => {
            Err(ErrorCode::InvalidRequest)
        }
        member => member,
    };
    let member = match member {
        Ok(member) => member,
        Err(error) => return responses::refusal(request, error),
    };

    let max_bytes = asked.max_bytes.min(env.config.fetch_max_bytes);
    let delivery = Delivery {
        config: ShareGroupConfig::of(env.config, env.image(), &member.group),
        member: member.clone(),
        epoch: step.epoch,
        appetite: Appetite {
            records: asked.max_records.into(),
            bytes: max_bytes.try_into().unwrap_or(0),
            min_bytes: asked.min_bytes.min(max_bytes).try_into().unwrap_or(0),
            is_exact: asked.share_acquire_mode == 1,
            is_first: true,
        },
        until: env.cx.now.monotonic.plus_ms(asked.max_wait_ms.into()),
        shards: Vec::new(),
        may_have_new_records: false,
        told: step
            .added
            .iter()
            .map(|partition| (*partition, PartitionOutcome::default()))
            .into_map(),
        stage: Stage::Session(words),
    };

    send_to_shard(
        env,
        request,
        ShardId(0),
        ShareRequest::Session(member, step),
    );
    Waiting::Delivery(delivery).wait()
}

/// Extracts the group and member ids from a ShareFetch request. Fails if they are invalid, or if a
/// request that renews acquisition locks also asks for records.
fn member_of(asked: &ShareFetchRequest) -> Result<ShareMember, ErrorCode> {
    let wants_records = [
        asked.max_bytes,
        asked.min_bytes,
        asked.max_records,
        asked.max_wait_ms,
    ] != [0; 4];

    match (&asked.group_id, &asked.member_id) {
        (Some(group), Some(id))
            if (1..=MEMBER_ID_MAX).contains(&id.len())
                && !(asked.is_renew_ack && wants_records) =>
        {
            Ok(ShareMember {
                group: group.detached(),
                id: id.detached(),
            })
        }
        _ => Err(ErrorCode::InvalidRequest),
    }
}

impl<S: LogStore> Delivery<S> {
    /// Returns when this waiting ShareFetch must be answered. It waits either for records, or to
    /// delay the error that the share session limit is reached. Returns `None` at any other stage.
    pub(crate) fn deadline(&self) -> Option<Instant> {
        matches!(self.stage, Stage::NoRoom | Stage::Idle).then_some(self.until)
    }

    /// Continues a waiting ShareFetch or ShareAcknowledge request with `event`. The request then
    /// either completes or waits again.
    pub(crate) fn resume(
        mut self,
        env: &mut Env<'_, '_, S>,
        request: &Request,
        event: Resume<S>,
    ) -> Outcome<S> {
        match (&mut self.stage, event) {
            (Stage::Session(words), Resume::Answer(Answer::ShareSession(session))) => match session
            {
                Ok(partitions) => {
                    let words = std::mem::take(words);
                    self.plan_reads(env, request, partitions);
                    self.acknowledge(env, request, words);
                }
                Err(ErrorCode::ShareSessionLimitReached) => self.stage = Stage::NoRoom,
                Err(error) => return responses::refusal(request, error),
            },
            (Stage::NoRoom, _) => {
                return responses::refusal(request, ErrorCode::ShareSessionLimitReached);
            }
            (
                Stage::Acknowledging { waiting },
                Resume::Answer(Answer::Acknowledged(partition, outcome)),
            ) => {
                *waiting -= 1;
                self.told.entry(partition).or_default().acknowledged = outcome;
            }
            (
                &mut Stage::Acquiring { next },
                Resume::Shard(_, DataResponse::Acquired(found, appetite)),
            ) => {
                self.appetite = appetite;
                for (partition, acquired) in found {
                    self.told.entry(partition).or_default().fetched = Some(acquired);
                }
                return self.acquire(env, request, next);
            }
            (Stage::Idle, _) => return self.acquire(env, request, 0),
            (_, Resume::Answer(Answer::ShareNews)) => self.may_have_new_records = true,
            _ => {}
        }

        match self.stage {
            Stage::Acknowledging { waiting: 0 } => self.acquire(env, request, 0),
            _ => Waiting::Delivery(self).wait(),
        }
    }

    /// Groups the partitions that a ShareFetch may read by the shard that serves them. Successive
    /// requests start at different partitions, so that a busy partition does not starve the others.
    fn plan_reads(
        &mut self,
        env: &Env<'_, '_, S>,
        request: &Request,
        mut partitions: Vec<TopicIdPartition>,
    ) {
        if self.appetite.records <= 0 || partitions.is_empty() {
            return;
        }

        let first = usize::try_from(self.epoch).unwrap_or(0) % partitions.len();
        partitions.rotate_left(first);
        let mut fan_out = FanOut::over(env.config, env.shards);
        let access = env.access(&request.context);
        for &partition in &partitions {
            match require_read(access, partition).and_then(|()| require_leader(env, partition)) {
                Ok(()) => fan_out.add(partition, partition),
                Err(error) => self.told.entry(partition).or_default().fetched = Some(Err(error)),
            }
        }

        self.shards = fan_out.into_parts().collect();
        self.shards
            .sort_by_key(|(_, parts)| parts.first() != partitions.first());
    }

    /// Passes a share consumer's acknowledgements, listed by partition in `words`, to the shards
    /// that serve those partitions. A partition gets an error instead if this broker is not its
    /// leader, or if its entry is `None`, which means malformed.
    fn acknowledge(
        &mut self,
        env: &mut Env<'_, '_, S>,
        request: &Request,
        words: Vec<(TopicIdPartition, Option<Acknowledgements>)>,
    ) {
        let mut waiting = 0;
        for (partition, words) in words {
            match require_leader(env, partition)
                .and(words.ok_or(ApiError::bare(ErrorCode::InvalidRequest)))
            {
                Ok(words) => {
                    waiting += 1;
                    let asked = ShareRequest::Acknowledge(self.member.clone(), partition, words);
                    send_to_shard(env, request, env.shard_of(partition), asked);
                }
                Err(error) => self.told.entry(partition).or_default().acknowledged = Err(error),
            }
        }
        self.stage = Stage::Acknowledging { waiting };
    }

    /// Acquires records for a ShareFetch request from one shard at a time, continuing with the
    /// shard at index `next`. After the last shard, responds if there are results or the deadline
    /// has passed. Otherwise waits until a partition has changed, then asks the shards again.
    fn acquire(mut self, env: &mut Env<'_, '_, S>, request: &Request, next: usize) -> Outcome<S> {
        let is_late = env.cx.now.monotonic >= self.until;
        if next == 0 && is_late {
            self.appetite.min_bytes = 0;
        }
        if self.appetite.records > 0
            && let Some((shard, partitions)) = self.shards.get(next).cloned()
        {
            let Self {
                config, appetite, ..
            } = self;
            send_to_shard(
                env,
                request,
                shard,
                ShareRequest::Acquire {
                    member: self.member.clone(),
                    config,
                    partitions,
                    appetite,
                },
            );
            self.stage = Stage::Acquiring { next: next + 1 };
        } else if is_late
            || self.shards.is_empty()
            || self.told.values().any(PartitionOutcome::ends_wait)
        {
            if self.epoch == SessionStep::CLOSE {
                for shard in 0..env.shards {
                    send_to_shard(
                        env,
                        request,
                        ShardId(shard),
                        ShareRequest::Leave(self.member.clone()),
                    );
                }
            }
            return responses::reply(env, request, self.config.record_lock_duration_ms, self.told);
        } else if std::mem::take(&mut self.may_have_new_records) {
            return self.acquire(env, request, 0);
        } else {
            self.stage = Stage::Idle;
        }
        Waiting::Delivery(self).wait()
    }
}

/// Checks that the client has the `Read` permission on a partition's topic. Every ShareFetch checks
/// all partitions of its session, so that a revoked permission takes effect before more records are
/// acquired.
fn require_read(access: Access<'_>, id: TopicIdPartition) -> Result<(), ApiError> {
    match access.image.topic_by_id(id.topic_id) {
        Some(topic) if !access.allows(Operation::Read, Resource::Topic(&topic.name)) => {
            Err(ApiError::standard(ErrorCode::TopicAuthorizationFailed))
        }
        _ => Ok(()),
    }
}

/// Fails unless this broker leads the partition.
fn require_leader<S: LogStore>(env: &Env<'_, '_, S>, id: TopicIdPartition) -> Result<(), ApiError> {
    led_here_by_id(env.image(), env.config, id.topic_id, id.partition)
        .map(drop)
        .map_err(ApiError::bare)
}
