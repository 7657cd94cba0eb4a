//! Fetch: reads batches, waiting for `min.bytes` up to `max.wait` (KIP-74, 227, 320, 516).
//!
//! The limits apply to the whole request, so the connection owns it: it watches the partitions at
//! their shards until Kafka's completion cases hold, then reads in request order within the
//! remaining `max.bytes`. The first batch is always whole. An idle partition of a session joins the
//! request only if its shard reports a change.

use bytes::Bytes;
use ottla_base::ids::{ShardId, TopicIdPartition};
use ottla_base::small_map::SmallSet;
use ottla_base::time::Instant;
use ottla_log::LogStore;
use ottla_protocol::messages::fetch_request::{FetchRequest, FetchTopic};
use ottla_protocol::messages::fetch_response::{
    AbortedTransaction, EpochEndOffset, FetchResponse, FetchableTopicResponse, LeaderIdAndEpoch,
    NodeEndpoint, PartitionData,
};
use ottla_protocol::{ErrorCode, Records};

use super::old_consumers;
use super::{Env, Handled, Outcome, Pending, Resume};
use crate::authorizer::{Access, Operation, Resource};
use crate::broker::api;
use crate::broker::current_leaders::CurrentLeaders;
use crate::broker::fan_out::{FanOut, held_here, held_here_by_id};
use crate::broker::fetch_sessions::{RequestedPartition, Resolved, Watching};
use crate::broker::quotas::Windows;
use crate::broker::request::Request;
use crate::broker::{Message, ShardEvent};
use crate::coordinator::Token;
use crate::metadata::quotas::QuotaKind;
use crate::partition::api::{
    DataRequest, DataResponse, Fetched, Isolation, Place, Readable, Reader, Replica, Tiered,
    WatchPart,
};
use crate::replication::fetcher::{PEER_REPLICA_ID, is_client_id};

/// The first version that names topics by id (KIP-516).
const TOPIC_ID_VERSION: i16 = 13;
/// The first version with which consumers may read from followers (KIP-392).
const FOLLOWER_READ_VERSION: i16 = 11;
/// The first version whose errors name the current leader (KIP-951).
const CURRENT_LEADER_VERSION: i16 = 16;
/// The first version whose clients know KAFKA_STORAGE_ERROR.
const STORAGE_ERROR_VERSION: i16 = 6;
/// How often a session renews its watches within `replica.lag.time.max.ms`.
const RENEWALS_PER_LAG_TIME: i64 = 4;

/// The readable bytes or the error of watched partitions, each with its index in the session.
pub(crate) type Report = Vec<(usize, Result<Readable, ErrorCode>)>;

/// A Fetch request that waits for records to become readable, or to be read.
#[derive(Clone, Debug)]
pub(crate) struct PendingFetch<S: LogStore> {
    resolved: Resolved,
    reader: Reader,
    min_bytes: u64,
    max_bytes: u64,
    deadline: Instant,
    /// The earliest end of the wait for a fetch that only waits for remote records.
    remote_deadline: Instant,
    /// In the order of their indexes.
    parts: Vec<PartState<S>>,
    stage: FetchStage,
}

/// One partition of a pending fetch: its parameters, its shard's last report and the result of its
/// read.
#[derive(Clone, Debug)]
struct PartState<S: LogStore> {
    index: usize,
    wanted: RequestedPartition,
    id: Option<TopicIdPartition>,
    seen: Option<Result<Readable, ErrorCode>>,
    read: Option<Result<Fetched<S>, ErrorCode>>,
}

/// The stage of a pending Fetch: waiting for enough bytes, reading from all shards at once, or
/// reading in request order.
#[derive(Clone, Debug)]
enum FetchStage {
    /// The wait for every shard's first report, and then for enough readable bytes.
    Watching { unheard: SmallSet<ShardId> },
    /// A read from all shards at once, because everything fits within the limits.
    ReadingAll { unread: usize },
    /// Reads one shard's run of partitions at a time, within the remaining byte budget.
    ReadingInOrder { next: usize, left: u64 },
}

/// Starts handling a Fetch request from a consumer or a follower, including its fetch session.
pub(crate) fn handle<S: LogStore>(
    env: &mut Env<'_, '_, S>,
    request: &Request,
    body: Bytes,
) -> Handled<S> {
    let asked: FetchRequest = request.decode(body)?;
    let now = env.cx.now.monotonic;
    let resolved = match env.sessions.resolve(now, &asked, request.version) {
        Ok(resolved) => resolved,
        Err(error) => {
            let response = FetchResponse {
                error_code: error.code(),
                ..FetchResponse::default()
            };
            let frame = request.respond(&response, []);
            let replica = replica(&asked, request.version);
            return Ok(if replica.is_some() {
                Outcome::Exempt(frame)
            } else {
                Outcome::Reply(frame)
            });
        }
    };

    let isolation = match asked.isolation_level {
        0 => Isolation::ReadUncommitted,
        1 => Isolation::ReadCommitted,
        _ => {
            let response = invalid_isolation_response(&asked, request.version);
            return Ok(Outcome::Reply(request.respond(&response, [])));
        }
    };
    let reader = classify_reader(env, request, &asked, isolation);

    let valid_ms = if asked.max_bytes < 0 {
        0
    } else {
        env.config.replica_lag_time_max_ms / RENEWALS_PER_LAG_TIME
    };
    let watching = Watching {
        session_id: resolved.session_id,
        reader: reader.clone(),
        since: request.id,
        until: now.plus_ms(valid_ms),
    };
    if env.sessions.renew_watches(now, resolved, watching) {
        unwatch(env);
    }

    let active = env.sessions.active(resolved, &asked).into_iter();
    let parts = active
        .map(|(index, wanted)| PartState::new(env, request, &reader, index, wanted))
        .collect();
    let fetch = PendingFetch::new(env, request, &asked, resolved, reader, parts);
    Ok(fetch.start_watching(env, request))
}

/// Tells the shards to stop notifying this connection of changes in the partitions that it has
/// fetched.
pub(crate) fn unwatch<S: LogStore>(env: &mut Env<'_, '_, S>) {
    let token = Token {
        connection: env.connection,
        request: 0,
    };
    for shard in std::mem::take(&mut env.sessions.watched_shards) {
        let request = DataRequest::Unwatch;
        env.cx
            .effects
            .tell(Message::Shard(shard, ShardEvent::Data { token, request }));
    }
}

impl<S: LogStore> PartState<S> {
    /// Creates the state of one partition of a Fetch request. It begins with an error if the client
    /// may not read the partition, or this node does not hold it.
    fn new(
        env: &Env<'_, '_, S>,
        request: &Request,
        reader: &Reader,
        index: usize,
        wanted: RequestedPartition,
    ) -> Self {
        let access = env.access(&request.context);
        let is_denied =
            !access.is_unlimited() && is_forbidden(access, reader, &wanted, request.version);
        let located = if is_denied {
            Err(ErrorCode::TopicAuthorizationFailed)
        } else if request.version >= TOPIC_ID_VERSION {
            held_here_by_id(env.image(), env.config, wanted.topic_id, wanted.partition)
        } else {
            held_here(env.image(), env.config, &wanted.topic, wanted.partition)
        };

        Self {
            index,
            wanted,
            id: located.ok(),
            seen: None,
            read: located.err().map(Err),
        }
    }

    /// Returns this partition's fetch parameters to send to its shard, or `None` if it already has
    /// a result or an error.
    fn pending_read(&self) -> Option<WatchPart> {
        if self.read.is_some() {
            return None;
        }
        Some(WatchPart {
            index: self.index,
            partition: self.id?,
            fetch_offset: self.wanted.fetch_offset,
            current_leader_epoch: self.wanted.current_leader_epoch,
            last_fetched_epoch: self.wanted.last_fetched_epoch,
            log_start_offset: self.wanted.log_start_offset,
            max_bytes: i64::from(self.wanted.max_bytes),
        })
    }

    /// Returns the readable bytes that the partition's shard last reported, or 0 after an error or
    /// without a report.
    fn available_bytes(&self) -> u64 {
        self.seen
            .and_then(Result::ok)
            .map_or(0, |readable| readable.bytes)
    }

    /// Returns the number of bytes available to read from the partition, capped at its `max_bytes`
    /// in the request.
    fn allowed_bytes(&self) -> u64 {
        self.available_bytes()
            .min(u64::try_from(self.wanted.max_bytes).unwrap_or(0))
    }
}

/// Tells whether the ACLs deny fetching a partition: a broker needs ClusterAction on the cluster,
/// and a consumer Read on the topic.
fn is_forbidden(
    access: Access<'_>,
    reader: &Reader,
    wanted: &RequestedPartition,
    version: i16,
) -> bool {
    if reader.is_broker() {
        return !access.allows(Operation::ClusterAction, Resource::Cluster);
    }

    let name = if version >= TOPIC_ID_VERSION {
        let topic = access.image.topic_by_id(wanted.topic_id);
        topic.map(|topic| &topic.name)
    } else {
        Some(&wanted.topic)
    };
    name.is_some_and(|name| !access.allows(Operation::Read, Resource::Topic(name)))
}

/// Returns the id and broker epoch of the fetching replica; `None` for a consumer.
fn replica(asked: &FetchRequest, version: i16) -> Option<Replica> {
    let replica = match version {
        15.. => Replica {
            broker: asked.replica_state.replica_id,
            broker_epoch: asked.replica_state.replica_epoch,
        },
        _ => Replica {
            broker: asked.replica_id,
            broker_epoch: -1,
        },
    };
    (replica.broker >= 0).then_some(replica)
}

/// Returns the largest response that a consumer's fetch quota allows. A larger one would always be
/// throttled, so the consumer would never get records.
fn bytes_max<S: LogStore>(env: &Env<'_, '_, S>, request: &Request) -> i32 {
    let quotas = &env.image().client_quotas;
    if !quotas.is_limited(QuotaKind::Fetch) {
        return i32::MAX;
    }

    let windows = Windows::new(
        env.config.quota_window_num,
        env.config.quota_window_size_seconds,
    );
    let context = &request.context;
    let (_, limit) = quotas.limit(
        QuotaKind::Fetch,
        &context.user(),
        context.client_id.as_ref(),
    );
    limit.map_or(i32::MAX, |limit| windows.burst(limit) as i32)
}

/// Returns `remote.fetch.max.wait.ms`, which can change at run time.
fn remote_wait_ms<S: LogStore>(env: &Env<'_, '_, S>) -> i64 {
    let config = env.config;
    let dynamic = if config.remote_log_storage_system_enable {
        env.image()
            .dynamic_number(config.node_id, "remote.fetch.max.wait.ms")
    } else {
        None
    };
    dynamic.unwrap_or(config.remote_fetch_max_wait_ms).into()
}

/// Works out who sent a Fetch, and so what it may read. The sender is a follower, a consumer, or
/// another replica that reads outside normal replication, as for a repair. From version 11 on,
/// consumers may read from followers (KIP-392).
fn classify_reader<S: LogStore>(
    env: &Env<'_, '_, S>,
    request: &Request,
    asked: &FetchRequest,
    isolation: Isolation,
) -> Reader {
    let replica = replica(asked, request.version);
    let client_id = request.context.client_id.as_deref();
    let is_peer =
        asked.replica_state.replica_id == PEER_REPLICA_ID && client_id.is_some_and(is_client_id);

    if replica.is_some() || is_peer {
        return Reader {
            isolation: Isolation::LogEnd,
            replica,
            leader_only: !is_peer,
            place: None,
            is_peer,
        };
    }

    let may_read_follower = request.version >= FOLLOWER_READ_VERSION;
    let is_placed = env.config.selects_replicas() && may_read_follower && !asked.rack_id.is_empty();
    let place = is_placed.then(|| Place {
        rack: asked.rack_id.detached(),
        listener: request.context.listener.clone(),
    });
    Reader {
        isolation,
        replica: None,
        leader_only: !may_read_follower,
        place,
        is_peer,
    }
}

/// Continues a fetch that does not [keep waiting](PendingFetch::keeps_waiting) after `event`.
pub(crate) fn resume<S: LogStore>(
    env: &mut Env<'_, '_, S>,
    request: &Request,
    fetch: PendingFetch<S>,
    event: Resume<S>,
) -> Handled<S> {
    Ok(match event {
        Resume::Shard(_, DataResponse::Read(read)) => fetch.handle_read_results(env, request, read),
        _ => fetch.read_or_wait(env, request),
    })
}

impl<S: LogStore> PendingFetch<S> {
    /// Takes a shard's report out of `event`, if it has one. Returns whether the fetch has nothing
    /// else to do about the event.
    pub(crate) fn keeps_waiting(
        &mut self,
        env: &Env<'_, '_, S>,
        request: &Request,
        event: &mut Resume<S>,
    ) -> bool {
        let report = match event {
            Resume::Shard(shard, DataResponse::Watched(report)) => {
                if let FetchStage::Watching { unheard } = &mut self.stage {
                    unheard.remove(shard);
                }
                report
            }
            Resume::Reported(report) => report,
            _ => return false,
        };
        self.apply_report(env, request, std::mem::take(report));
        !self.is_ready_to_read(env.cx.now.monotonic)
    }

    /// Creates a fetch of `parts`, with the limits and deadlines that the request, the broker's
    /// settings and the client's quota allow.
    fn new(
        env: &Env<'_, '_, S>,
        request: &Request,
        asked: &FetchRequest,
        resolved: Resolved,
        reader: Reader,
        mut parts: Vec<PartState<S>>,
    ) -> Self {
        // A negative limit for the request is applied to its first partition.
        if asked.max_bytes < 0
            && let Some(first) = parts.first_mut()
        {
            first.wanted.max_bytes = asked.max_bytes;
        }

        let quota = if reader.is_broker() {
            i32::MAX
        } else {
            bytes_max(env, request)
        };
        let max_bytes = asked
            .max_bytes
            .min(env.config.fetch_max_bytes)
            .min(quota)
            .max(0);

        // A fetch sent to the wrong broker is answered at once. An unknown partition does not end
        // the wait: its result will be the same later.
        let is_misdirected = parts
            .iter()
            .any(|part| matches!(part.read, Some(Err(ErrorCode::NotLeaderOrFollower))));
        let min_bytes = if is_misdirected {
            0
        } else {
            asked.min_bytes.min(max_bytes)
        };

        let now = env.cx.now.monotonic;
        Self {
            resolved,
            reader,
            min_bytes: u64::try_from(min_bytes).unwrap_or(0),
            max_bytes: u64::try_from(max_bytes).unwrap_or(0),
            deadline: now.plus_ms(i64::from(asked.max_wait_ms)),
            remote_deadline: now.plus_ms(remote_wait_ms(env)),
            parts,
            stage: FetchStage::ReadingAll { unread: 0 },
        }
    }

    /// Asks the shards to report what is readable in the fetch's partitions. Responds at once if
    /// there is nothing to watch.
    fn start_watching(mut self, env: &mut Env<'_, '_, S>, request: &Request) -> Outcome<S> {
        let fan_out = self.add_pending_reads(FanOut::over(env.config, env.shards));
        if fan_out.is_empty() && !env.sessions.has_idle(self.resolved) {
            return self.finish(env, request);
        }

        let token = env.token(request);
        let mut unheard = SmallSet::new();
        for (shard, parts) in fan_out.into_parts() {
            unheard.insert(shard);
            env.sessions.watched_shards.insert(shard);
            let reader = self.reader.clone();
            let request = DataRequest::Watch { parts, reader };
            env.cx
                .effects
                .tell(Message::Shard(shard, ShardEvent::Data { token, request }));
        }

        self.stage = FetchStage::Watching { unheard };
        self.read_or_wait(env, request)
    }

    /// Returns the time at which the fetch stops waiting for `min_bytes`. Returns `None` until
    /// every shard has reported its readable bytes, and once the records are being read.
    pub(crate) fn deadline(&self) -> Option<Instant> {
        matches!(&self.stage, FetchStage::Watching { unheard } if unheard.is_empty())
            .then(|| self.end_of_wait())
    }

    /// Returns the fetch's deadline, extended while it waits for remote storage.
    fn end_of_wait(&self) -> Instant {
        if self.is_loading() {
            self.deadline.max(self.remote_deadline)
        } else {
            self.deadline
        }
    }

    /// Returns whether a partition is loading from remote storage and none has readable bytes yet.
    fn is_loading(&self) -> bool {
        let seen = || self.parts.iter().filter_map(|part| part.seen?.ok());
        seen().any(|partition| partition.is_loading) && seen().all(|partition| partition.bytes == 0)
    }

    /// Finds a partition of this fetch. `index` is its place in the request or fetch session, not
    /// its partition number.
    fn part_mut(&mut self, index: usize) -> Option<&mut PartState<S>> {
        let position = self.parts.binary_search_by_key(&index, |part| part.index);
        self.parts.get_mut(position.ok()?)
    }

    /// Adds this Fetch's unread partitions to `fan_out`, which groups them by the shard that will
    /// read them.
    fn add_pending_reads<'a>(&self, mut fan_out: FanOut<'a, WatchPart>) -> FanOut<'a, WatchPart> {
        for part in self.parts.iter().filter_map(PartState::pending_read) {
            fan_out.add(part.partition, part);
        }
        fan_out
    }

    /// Returns how many bytes are available to this waiting Fetch, with each partition capped at
    /// its own byte limit.
    fn allowed_bytes(&self) -> u64 {
        self.parts
            .iter()
            .map(PartState::allowed_bytes)
            .fold(0, u64::saturating_add)
    }

    /// Updates this waiting fetch with a shard's report of the bytes now readable in each
    /// partition. A reported partition that the fetch session had skipped as idle joins the fetch.
    fn apply_report(&mut self, env: &Env<'_, '_, S>, request: &Request, report: Report) {
        if !matches!(self.stage, FetchStage::Watching { .. }) {
            return;
        }

        let mut woken = Vec::new();
        for (index, seen) in report {
            if let Some(part) = self.part_mut(index) {
                part.seen = Some(seen);
            } else if let Some(wanted) = env.sessions.wanted(self.resolved, index) {
                let part = PartState::new(env, request, &self.reader, index, wanted.clone());
                woken.push(PartState {
                    seen: Some(seen),
                    ..part
                });
            }
        }

        if !woken.is_empty() {
            // In reverse order, so that `dedup` keeps a partition's latest report.
            self.parts.extend(woken.into_iter().rev());
            self.parts.sort_by_key(|part| part.index);
            self.parts.dedup_by_key(|part| part.index);
        }
    }

    /// Starts reading if enough bytes are available or the deadline has passed, and otherwise keeps
    /// the fetch waiting.
    fn read_or_wait(self, env: &mut Env<'_, '_, S>, request: &Request) -> Outcome<S> {
        if self.is_ready_to_read(env.cx.now.monotonic) {
            self.start_reading(env, request)
        } else {
            Outcome::Wait(Box::new(Pending::Fetch(self)))
        }
    }

    fn is_ready_to_read(&self, now: Instant) -> bool {
        self.deadline()
            .is_some_and(|deadline| now >= deadline || self.can_complete())
    }

    /// Tells whether the fetch can complete before its deadline: `min_bytes` are readable, or a
    /// partition has an error or needs an immediate response.
    fn can_complete(&self) -> bool {
        let at_once = |part: &PartState<S>| match &part.seen {
            Some(Ok(readable)) => readable.at_once,
            Some(Err(_)) => true,
            None => false,
        };
        // A fetch that waits for remote records needs at least one byte.
        let min_bytes = self.min_bytes.max(self.is_loading().into());
        self.parts.iter().any(at_once) || self.allowed_bytes() >= min_bytes
    }

    /// Starts reading records for a Fetch request, normally on all shards at once. If a size limit
    /// might be exceeded, partitions are read in order instead, because only the response's first
    /// batch may exceed the limits.
    fn start_reading(mut self, env: &mut Env<'_, '_, S>, request: &Request) -> Outcome<S> {
        if !self.resolved.has_session() {
            unwatch(env);
        }

        for part in self.parts.iter_mut().filter(|part| part.read.is_none()) {
            match part.seen {
                Some(Err(error)) => part.read = Some(Err(error)),
                // An idle partition has nothing to read, so its shard is not asked again.
                Some(Ok(readable)) if readable.is_idle => {
                    let aborted =
                        (self.reader.isolation == Isolation::ReadCommitted).then(Vec::new);
                    part.read = Some(Ok(Fetched {
                        aborted,
                        ..Fetched::nothing(readable.bounds)
                    }));
                    env.sessions.set_idle(self.resolved, part.index);
                }
                _ => {}
            }
        }

        // Only the first batch of the whole response may exceed its limits, so order matters where
        // one might.
        let is_oversized = |part: &PartState<S>| part.available_bytes() > part.allowed_bytes();
        if self.allowed_bytes() > self.max_bytes || self.parts.iter().any(is_oversized) {
            self.stage = FetchStage::ReadingInOrder {
                next: 0,
                left: self.max_bytes,
            };
            return self.read_next_in_order(env, request);
        }

        let fan_out = self.add_pending_reads(FanOut::over(env.config, env.shards));
        let mut unread = 0;
        for (shard, parts) in fan_out.into_parts() {
            self.read(env, request, shard, parts, self.max_bytes, false);
            unread += 1;
        }

        self.stage = FetchStage::ReadingAll { unread };
        if unread == 0 {
            self.finish(env, request)
        } else {
            Outcome::Wait(Box::new(Pending::Fetch(self)))
        }
    }

    /// Asks `shard` to read `parts`, the partitions of this Fetch request that it owns, up to
    /// `max_bytes`. With `first_batch_whole`, the first batch may exceed that limit.
    fn read(
        &self,
        env: &mut Env<'_, '_, S>,
        request: &Request,
        shard: ShardId,
        parts: Vec<WatchPart>,
        max_bytes: u64,
        first_batch_whole: bool,
    ) {
        let token = env.token(request);
        let reader = self.reader.clone();
        let request = DataRequest::Read {
            parts,
            reader,
            max_bytes,
            first_batch_whole,
        };
        env.cx
            .effects
            .tell(Message::Shard(shard, ShardEvent::Data { token, request }));
    }

    /// Continues a fetch whose partitions are read in request order. The next consecutive
    /// partitions that belong to one shard are read together, within the remaining byte limit.
    /// Responds once no partition is left.
    fn read_next_in_order(mut self, env: &mut Env<'_, '_, S>, request: &Request) -> Outcome<S> {
        let FetchStage::ReadingInOrder { next, left } = self.stage else {
            return self.finish(env, request);
        };

        let mut run = Vec::new();
        let mut run_shard = None;
        let mut run_end = next;
        for part in self.parts.iter().skip(next) {
            if let Some(read) = part.pending_read() {
                let shard = env.shard_of(read.partition);
                if *run_shard.get_or_insert(shard) != shard {
                    break;
                }
                run.push(read);
            }
            run_end += 1;
        }
        let Some(shard) = run_shard else {
            return self.finish(env, request);
        };

        let has_read_nothing = left == self.max_bytes;
        self.stage = FetchStage::ReadingInOrder {
            next: run_end,
            left,
        };
        self.read(env, request, shard, run, left, has_read_nothing);
        Outcome::Wait(Box::new(Pending::Fetch(self)))
    }

    /// Stores the results that one shard has read for this fetch. Responds if the fetch is
    /// complete, and otherwise reads the next partitions or keeps waiting.
    fn handle_read_results(
        mut self,
        env: &mut Env<'_, '_, S>,
        request: &Request,
        read: Vec<(usize, Result<Fetched<S>, ErrorCode>)>,
    ) -> Outcome<S> {
        let mut bytes = 0_u64;
        for (index, read) in read {
            bytes = bytes.saturating_add(read.as_ref().map_or(0, Fetched::size));
            if let Some(part) = self.part_mut(index) {
                part.read = Some(read);
            }
        }

        match &mut self.stage {
            FetchStage::ReadingAll { unread } => {
                *unread = unread.saturating_sub(1);
                if *unread == 0 {
                    self.finish(env, request)
                } else {
                    Outcome::Wait(Box::new(Pending::Fetch(self)))
                }
            }
            FetchStage::ReadingInOrder { left, .. } => {
                *left = left.saturating_sub(bytes);
                self.read_next_in_order(env, request)
            }
            FetchStage::Watching { .. } => Outcome::Wait(Box::new(Pending::Fetch(self))),
        }
    }

    /// Builds the Fetch response and updates the fetch session. An incremental response omits the
    /// partitions that have not changed.
    fn finish(self, env: &mut Env<'_, '_, S>, request: &Request) -> Outcome<S> {
        let Self {
            resolved,
            parts,
            reader,
            ..
        } = self;

        // If a quota withholds this response, the session must return to its present state.
        let quotas = &env.image().client_quotas;
        let is_limited =
            quotas.is_limited(QuotaKind::Fetch) || quotas.is_limited(QuotaKind::Request);
        let unanswered = is_limited.then(|| {
            env.sessions
                .unanswered(resolved, parts.iter().map(|part| part.index))
        });

        let mut response = FetchResponse {
            session_id: resolved.session_id,
            ..FetchResponse::default()
        };
        let mut slices = Vec::new();
        let to_convert = api::is_of_old_consumers(request.api, request.version)
            .then(|| Vec::from_iter(parts.iter().map(|part| part.wanted.clone())));
        let mut leaders = CurrentLeaders::default();

        for part in parts {
            let wanted = part.wanted;
            let read = part.read.unwrap_or(Err(ErrorCode::NotLeaderOrFollower));
            let bounds = read.as_ref().ok().map(|fetched| fetched.bounds);
            let have_bounds_changed = env.sessions.update_bounds(resolved, part.index, bounds);
            if !have_bounds_changed && !must_be_sent(&read, &wanted, &reader) {
                continue;
            }
            if read.as_ref().is_ok_and(|fetched| fetched.size() > 0) {
                env.sessions.rotate(resolved, part.index);
            }

            let error = read.as_ref().err().copied();
            let is_known = part.id.is_some() || error == Some(ErrorCode::NotLeaderOrFollower);
            let mut data = partition_data(wanted.partition, is_known, read, &mut slices);
            let is_misdirected = matches!(
                error,
                Some(ErrorCode::NotLeaderOrFollower | ErrorCode::FencedLeaderEpoch)
            );
            if request.version >= CURRENT_LEADER_VERSION
                && is_misdirected
                && let Some((leader_id, leader_epoch)) =
                    leaders.of(env.image(), wanted.topic_id, wanted.partition)
            {
                data.current_leader = LeaderIdAndEpoch {
                    leader_id,
                    leader_epoch,
                };
            }
            add_partition(&mut response, &wanted, data);
        }

        response.node_endpoints = leaders
            .endpoints(env.image(), &request.context.listener)
            .map(|(node_id, host, port, rack)| NodeEndpoint {
                node_id,
                host,
                port,
                rack,
            })
            .collect();

        if let Some(wanted) = to_convert {
            let version = request.version;
            let bytes_max = usize::try_from(self.max_bytes).unwrap_or(usize::MAX);
            let slices = std::mem::take(&mut slices);
            old_consumers::down_convert_all(
                env,
                version,
                &wanted,
                bytes_max,
                &mut response,
                slices,
            );
        }
        if request.version < STORAGE_ERROR_VERSION {
            hide_storage_errors(&mut response);
        }

        let frame = request.respond(&response, slices);
        if reader.is_broker() {
            return Outcome::Exempt(frame);
        }
        match unanswered {
            Some(unanswered) => Outcome::Fetched(frame, unanswered),
            None => Outcome::Reply(frame),
        }
    }
}

/// Tells whether a partition belongs in an incremental response even if its offsets are unchanged.
fn must_be_sent<S: LogStore>(
    read: &Result<Fetched<S>, ErrorCode>,
    wanted: &RequestedPartition,
    reader: &Reader,
) -> bool {
    let Ok(fetched) = read else {
        return true;
    };

    // A follower joins the ISR only with the leader's log start, which it cannot adopt from a
    // response that makes it truncate.
    let lacks_start = reader.replica.is_some()
        && (0..fetched.bounds.log_start_offset).contains(&wanted.log_start_offset);
    fetched.size() > 0
        || lacks_start
        || matches!(fetched.tiered, Some(Tiered::Moved))
        || fetched.diverging.is_some()
        || fetched.preferred_read_replica.is_some()
}

/// Adds a partition's entry to the response: to the last topic, if that is its own.
fn add_partition(response: &mut FetchResponse, wanted: &RequestedPartition, data: PartitionData) {
    match response.responses.last_mut() {
        Some(last) if last.topic == wanted.topic && last.topic_id == wanted.topic_id => {
            last.partitions.push(data);
        }
        _ => response.responses.push(FetchableTopicResponse {
            topic: wanted.topic.clone(),
            topic_id: wanted.topic_id,
            partitions: vec![data],
        }),
    }
}

/// Replaces KAFKA_STORAGE_ERROR, which old clients do not know, with NOT_LEADER_OR_FOLLOWER, so
/// that they look for another leader.
fn hide_storage_errors(response: &mut FetchResponse) {
    let topics = response.responses.iter_mut();
    for partition in topics.flat_map(|topic| &mut topic.partitions) {
        if partition.error_code == ErrorCode::KafkaStorageError.code() {
            partition.error_code = ErrorCode::NotLeaderOrFollower.code();
        }
    }
}

/// Builds one partition's entry in a Fetch response. Records from the local log are not copied into
/// it: their file slice is added to `slices`. `is_known` says whether the partition exists, since
/// Kafka's error entries differ slightly for an unknown partition.
fn partition_data<S: LogStore>(
    partition_index: i32,
    is_known: bool,
    read: Result<Fetched<S>, ErrorCode>,
    slices: &mut Vec<S::Slice>,
) -> PartitionData {
    let empty = PartitionData {
        partition_index,
        records: Records::Bytes(Bytes::new()),
        ..PartitionData::default()
    };
    let fetched = match read {
        Ok(fetched) => fetched,
        Err(code) => {
            return PartitionData {
                error_code: code.code(),
                high_watermark: -1,
                last_stable_offset: -1,
                log_start_offset: -1,
                // Kafka lists no aborted transactions of a partition that it refuses, and an empty
                // list of one that it does not know.
                aborted_transactions: (!is_known).then(Vec::new),
                ..empty
            };
        }
    };

    let to_entry = |(producer_id, first_offset)| AbortedTransaction {
        producer_id,
        first_offset,
    };
    let aborted_transactions = fetched
        .aborted
        .map(|aborted| aborted.into_iter().map(to_entry).collect());
    let mut data = PartitionData {
        high_watermark: fetched.bounds.high_watermark,
        last_stable_offset: fetched.bounds.last_stable_offset,
        log_start_offset: fetched.bounds.log_start_offset,
        aborted_transactions,
        preferred_read_replica: fetched.preferred_read_replica.unwrap_or(-1),
        ..empty
    };
    if let Some((epoch, end_offset)) = fetched.diverging {
        data.diverging_epoch = EpochEndOffset { epoch, end_offset };
    }

    if let Some((slice, len)) = fetched.records {
        slices.push(slice);
        if len > 0 && fetched.tiered.is_none() {
            data.records = Records::Slice { len };
        }
    }
    match fetched.tiered {
        Some(Tiered::Moved) => data.error_code = ErrorCode::OffsetMovedToTieredStorage.code(),
        Some(Tiered::Records(bytes)) => data.records = Records::Bytes(bytes),
        None => {}
    }
    data
}

/// Builds Kafka's UNKNOWN_SERVER_ERROR response to an invalid isolation level. Up to version 12
/// each partition carries the error too.
fn invalid_isolation_response(asked: &FetchRequest, version: i16) -> FetchResponse {
    let error_code = ErrorCode::UnknownServerError.code();
    let refused = |topic: &FetchTopic| FetchableTopicResponse {
        topic: topic.topic.clone(),
        topic_id: topic.topic_id,
        partitions: topic
            .partitions
            .iter()
            .map(|partition| PartitionData {
                partition_index: partition.partition,
                error_code,
                high_watermark: -1,
                records: Records::Bytes(Bytes::new()),
                aborted_transactions: Some(Vec::new()),
                ..PartitionData::default()
            })
            .collect(),
    };

    FetchResponse {
        error_code,
        session_id: asked.session_id,
        responses: if version < TOPIC_ID_VERSION {
            asked.topics.iter().map(refused).collect()
        } else {
            Vec::new()
        },
        ..FetchResponse::default()
    }
}

#[cfg(test)]
mod tests;
