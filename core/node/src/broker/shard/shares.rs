//! The share-partitions of a shard: loaded while members fetch them, and saved as they change.
//!
//! Each has at most one write to the share coordinator in flight, and the next write carries all
//! changes made meanwhile. An acknowledgement gets its response once its write is committed. If a
//! write fails permanently, the share-partition is dropped, and the next fetch loads it again.

mod dead_letters;
mod persister;
mod sessions;

use std::collections::VecDeque;

use ottla_base::ids::{ConnectionId, ShardId, TopicIdPartition};
use ottla_base::time::Instant;
use ottla_base::tree::{BTreeMap, IntoTree as _};
use ottla_log::LogStore;
use ottla_planted::Mutation;
use ottla_protocol::{ErrorCode, Str};

pub(super) use self::persister::PendingStateRequest;
pub(crate) use self::sessions::SessionStep;
use self::sessions::Sessions;
use super::Shard;
use super::internal_requests::InternalRequest;
use crate::broker::inter_broker::HighWatermarkCall;
use crate::broker::{Answer, Message, ShardEvent};
use crate::coordinator::Token;
use crate::coordinator::share::{Operation, ShareKey, ShareState, StateRequest, StateResponse};
use crate::coordinator::timers::Timers;
use crate::machine::Cx;
use crate::metadata::features::SHARE_VERSION;
use crate::metadata::group_configs::{GroupSettings, ShareGroupConfig};
use crate::partition::api::DataResponse;
use crate::partition::share::{
    AcknowledgeType, Acknowledgements, Acquired, Acquisition, Appetite, InFlight, not_in_flight,
};
use crate::request::ApiError;

/// The delay between waking the member whose turn it is and waking the others, in ms.
const HEAD_START_MS: i64 = 5;

/// The identity of a share group member: its group id and member id.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ShareMember {
    pub group: Str,
    pub id: Str,
}

/// A request to a shard on behalf of a share group, such as to acquire or acknowledge records, or
/// to store delivery state.
#[derive(Clone, Debug)]
pub enum ShareRequest {
    /// Updates a member's share session. It goes to the first shard, which holds all sessions.
    Session(ShareMember, SessionStep),
    Acknowledge(ShareMember, TopicIdPartition, Acknowledgements),
    /// Acquires in order. A partition without records sends [`Answer::ShareNews`] when it may have
    /// some.
    Acquire {
        member: ShareMember,
        config: ShareGroupConfig,
        partitions: Vec<TopicIdPartition>,
        appetite: Appetite,
    },
    /// Releases the records of a member whose session has closed. It gets no response.
    Leave(ShareMember),
    /// The first shard's notice that this group's last session on the broker has ended. It gets no
    /// response.
    GroupGone(Str),
    /// A request for the coordinator that owns this partition of `__share_group_state`.
    Coordinate {
        partition: i32,
        request: StateRequest,
    },
    /// A request to route to the share coordinator, on whichever broker it runs.
    Persist(StateRequest),
    /// Asks a partition's leader, on whichever broker, for its high watermark.
    HighWatermark(TopicIdPartition),
}

/// A shard's share-partitions, with their timers, share sessions and pending retries.
#[derive(Clone, Debug, Default)]
pub(super) struct Shares {
    partitions: BTreeMap<ShareKey, SharePartition>,
    /// The time at which each share-partition's first lock expires.
    locks: Timers<ShareKey>,
    /// The times at which the other members are woken too, in case the first no longer fetches.
    head_starts: Timers<ShareKey>,
    /// The times at which failed writes of dead letters are retried.
    letter_retries: Timers<ShareKey>,
    sessions: Sessions,
    retries: VecDeque<(Instant, PendingStateRequest)>,
}

/// One share group's delivery state for one partition that this shard leads.
#[derive(Clone, Debug)]
struct SharePartition {
    /// The records in flight; `None` while the state is read. An error is kept for the next fetch
    /// to report.
    window: Option<Result<InFlight, ApiError>>,
    config: ShareGroupConfig,
    state_epoch: i32,
    leader_epoch: i32,
    /// The members that fetch here, with their connections.
    members: BTreeMap<Str, ConnectionId>,
    fetched_at: Instant,
    /// Whether the group has had a session on this broker ever since its last fetch here.
    has_sessions: bool,
    /// The request of each connection that waits for records.
    waiting: BTreeMap<ConnectionId, u64>,
    /// The connection that acquired last.
    served: Option<ConnectionId>,
    /// The read or write under way, and the acknowledgements in it.
    asked: Option<(u64, Vec<Token>)>,
    /// The acknowledgements for the next write.
    unsaved: Vec<Token>,
    /// The write of dead letters under way, and the offsets of their records.
    letters: Option<(u64, Vec<i64>)>,
}

impl Shares {
    /// Returns when the shard's share partitions next have timed work, such as an expiring record
    /// lock or a retry.
    #[inline]
    pub(super) fn deadline(&self) -> Option<Instant> {
        let retry = self.retries.front().map(|(at, _)| *at);
        [
            self.locks.next(),
            self.head_starts.next(),
            self.letter_retries.next(),
            retry,
        ]
        .into_iter()
        .flatten()
        .min()
    }

    /// Iterates over the state that each share group has for `partition`.
    fn for_partition(
        &mut self,
        partition: TopicIdPartition,
    ) -> impl Iterator<Item = (&ShareKey, &mut SharePartition)> {
        let all = self.partitions.range_mut(
            ShareKey {
                partition,
                group: Str::default(),
            }..,
        );
        all.take_while(move |(key, _)| key.partition == partition)
    }

    /// Wakes waiting share fetches after the partition's high watermark has advanced. A group's
    /// members are woken in turn, for fairness. If all were woken at once, the member served by
    /// this shard's thread would always acquire the records first.
    pub(super) fn wake<S: LogStore>(&mut self, cx: &mut Cx<'_, S>, partition: TopicIdPartition) {
        let mut postponed = Vec::new();
        for (key, share) in self.for_partition(partition) {
            share.wake_next(cx);
            if !share.waiting.is_empty() {
                postponed.push(key.clone());
            }
        }

        for key in postponed {
            if !self.head_starts.is_set(&key) {
                self.head_starts
                    .set(key, cx.now.monotonic.plus_ms(HEAD_START_MS));
            }
        }
    }

    /// Drops the share-partitions of a partition that this broker no longer leads.
    pub(super) fn unload<S: LogStore>(&mut self, cx: &mut Cx<'_, S>, partition: TopicIdPartition) {
        for key in self
            .for_partition(partition)
            .map(|(key, _)| key.clone())
            .collect::<Vec<_>>()
        {
            self.remove(
                cx,
                &key,
                &ApiError::standard(ErrorCode::NotLeaderOrFollower),
            );
        }
    }

    /// Unloads a share-partition, wakes its waiting fetches and fails its unsaved acknowledgements.
    fn remove<S: LogStore>(&mut self, cx: &mut Cx<'_, S>, key: &ShareKey, error: &ApiError) {
        let Some(mut share) = self.partitions.remove(key) else {
            return;
        };
        self.locks.cancel(key);
        share.wake(cx);
        let tokens = share
            .asked
            .into_iter()
            .flat_map(|(_, tokens)| tokens)
            .chain(share.unsaved);
        send_acknowledge_outcome(cx, key.partition, tokens, &Err(error.clone()));
    }
}

impl SharePartition {
    /// Tells whether the share-partition must stay in memory. Members and pending dead letters keep
    /// it there. So does an unsaved start offset while the group has share sessions: without that
    /// offset, the next member would resolve `latest` again and skip records.
    fn is_needed(&self) -> bool {
        !self.members.is_empty()
            || self.has_pending_dead_letters()
            || (self.has_sessions && self.window.iter().flatten().any(InFlight::is_new))
    }

    /// Tells whether this share-partition's delivery state is fully persisted by the share
    /// coordinator. It is not while records are locked by consumers, or a state write or dead
    /// letter write is pending.
    fn is_fully_persisted(&self) -> bool {
        let is_at_rest = |window: &InFlight| !window.is_new() && window.deadline().is_none();
        self.asked.is_none()
            && !self.has_pending_dead_letters()
            && self.window.iter().flatten().any(is_at_rest)
    }

    /// Tells whether any undeliverable record is waiting to be written to the dead-letter topic.
    fn has_pending_dead_letters(&self) -> bool {
        self.window
            .iter()
            .flatten()
            .any(|window| window.archiving_offsets().next().is_some())
    }

    /// Wakes all fetches that wait for records.
    fn wake<S: LogStore>(&mut self, cx: &mut Cx<'_, S>) {
        for (connection, request) in std::mem::take(&mut self.waiting) {
            cx.effects.tell(Message::answer(
                Token {
                    connection,
                    request,
                },
                Answer::ShareNews,
            ));
        }
    }

    /// Wakes one waiting fetch, in round-robin order of connections.
    fn wake_next<S: LogStore>(&mut self, cx: &mut Cx<'_, S>) {
        let next = self
            .waiting
            .iter()
            .min_by_key(|(connection, _)| Some(**connection) <= self.served);
        if let Some((&connection, &request)) = next {
            self.waiting.remove(&connection);
            cx.effects.tell(Message::answer(
                Token {
                    connection,
                    request,
                },
                Answer::ShareNews,
            ));
        }
    }

    /// Releases the acquired records whose acquisition lock has ended. `has_ended` decides this
    /// from the id of the member that holds the lock, and the lock's deadline.
    fn release(&mut self, has_ended: impl Fn(&Str, Instant) -> bool) {
        if let Some(Ok(window)) = &mut self.window {
            window.release(&self.config, has_ended);
        }
    }
}

impl<S: LogStore> Shard<S> {
    /// Handles a share group request to this shard.
    pub(super) fn handle_share_request(
        &mut self,
        cx: &mut Cx<'_, S>,
        token: Token,
        request: ShareRequest,
    ) {
        match request {
            ShareRequest::Session(member, step) => {
                let max = self
                    .config
                    .group_share_max_share_sessions
                    .try_into()
                    .unwrap_or(0);
                let closes = step.epoch == SessionStep::CLOSE;
                let partitions = self
                    .shares
                    .sessions
                    .step(&member, token.connection, step, max);
                if closes && partitions.is_ok() && !self.shares.sessions.has_group(&member.group) {
                    self.tell_group_gone(cx, token.connection, &member.group);
                }
                cx.effects
                    .tell(Message::answer(token, Answer::ShareSession(partitions)));
            }
            ShareRequest::Acknowledge(ShareMember { group, id }, partition, words) => {
                self.acknowledge_share(cx, token, &ShareKey { partition, group }, &id, &words);
            }
            ShareRequest::Acquire {
                member,
                config,
                partitions,
                mut appetite,
            } => {
                if !self.openings.is_empty() {
                    self.prioritize_opening(cx, &partitions);
                }

                let mut found = Vec::new();
                for partition in partitions {
                    let key = ShareKey {
                        partition,
                        group: member.group.clone(),
                    };
                    let acquired = self.acquire(cx, token, &key, &member.id, config, &mut appetite);
                    if acquired.is_err() {
                        self.maybe_schedule_repair(partition);
                    }
                    found.extend(acquired.transpose().map(|acquired| (partition, acquired)));
                    self.sync_share_state(cx, &key);
                }
                self.reply(cx, token, DataResponse::Acquired(found, appetite));
            }
            ShareRequest::Leave(member) => {
                self.release_members(cx, |group, id, _| {
                    (group, id) == (&member.group, &member.id)
                });
            }
            ShareRequest::GroupGone(group) => self.on_last_share_session_closed(cx, &group),
            ShareRequest::Coordinate { partition, request } => {
                self.submit_to_coordinator(
                    cx,
                    |coordinators| &mut coordinators.shares,
                    token,
                    partition,
                    request,
                );
            }
            ShareRequest::Persist(request) => self.send_state_request(cx, token, request),
            ShareRequest::HighWatermark(partition) => self.ask_high_watermark(cx, token, partition),
        }
    }

    /// Acquires records of a share-partition for a share group member, within the limits in
    /// `appetite`. If there are none, registers the request as waiting and returns `None`.
    fn acquire(
        &mut self,
        cx: &mut Cx<'_, S>,
        token: Token,
        key: &ShareKey,
        member: &Str,
        config: ShareGroupConfig,
        appetite: &mut Appetite,
    ) -> Result<Option<Acquired<S>>, ApiError> {
        let absent = self.unserved_partition_error(key.partition);
        let partition = self
            .partitions
            .get_mut(&key.partition)
            .filter(|partition| partition.is_leader());
        let partition = partition.ok_or_else(|| ApiError::standard(absent))?;
        let share = self
            .shares
            .partitions
            .entry(key.clone())
            .or_insert_with(|| SharePartition {
                window: None,
                config,
                state_epoch: -1,
                leader_epoch: partition.leader_epoch(),
                members: BTreeMap::new(),
                fetched_at: cx.now.monotonic,
                has_sessions: true,
                waiting: BTreeMap::new(),
                served: None,
                asked: None,
                unsaved: Vec::new(),
                letters: None,
            });

        share.config = config;
        share.has_sessions = true;
        let idle_ms = cx
            .now
            .monotonic
            .ms_since(std::mem::replace(&mut share.fetched_at, cx.now.monotonic));

        if share
            .members
            .insert(member.clone(), token.connection)
            .is_none()
            && share.is_fully_persisted()
        {
            // A hung member keeps the window loaded after its group has removed it. The group may
            // have been deleted and created again since, so a new member reads the state anew.
            let settings = GroupSettings {
                broker: &self.config,
                image: &self.published.image,
                group: &key.group,
            };
            if idle_ms > i64::from(settings.number("share", "session.timeout.ms")) / 2 {
                share.window = None;
            }
        }

        let acquired = match &mut share.window {
            Some(Ok(window)) if appetite.records > 0 => partition
                .acquire_tiered(
                    cx,
                    self.tiering.remote(key.partition),
                    Acquisition {
                        window,
                        config: &config,
                        member,
                        appetite,
                    },
                )
                .map_err(ApiError::standard)?,
            Some(Err(error)) => {
                let error = error.clone();
                self.shares.remove(cx, key, &error);
                return Err(error);
            }
            _ => None,
        };

        if acquired.is_none() {
            share.waiting.insert(token.connection, token.request);
        } else {
            share.served = Some(token.connection);
            if self.shares.head_starts.is_set(key) {
                self.shares.head_starts.cancel(key);
                share.wake(cx);
            }
        }
        Ok(acquired)
    }

    /// Applies a share group member's acknowledgements to the share-partition `key`. The request
    /// `token` is answered once the new state is saved, or at once on an error.
    fn acknowledge_share(
        &mut self,
        cx: &mut Cx<'_, S>,
        token: Token,
        key: &ShareKey,
        member: &Str,
        acknowledgements: &Acknowledgements,
    ) {
        let Some(SharePartition {
            window: Some(Ok(window)),
            config,
            unsaved,
            ..
        }) = self.shares.partitions.get_mut(key)
        else {
            send_acknowledge_outcome(cx, key.partition, [token], &Err(not_in_flight()));
            return;
        };

        // The settings may have changed since the records were acquired.
        let accepts_all = acknowledgements
            .iter()
            .all(|(_, kind)| *kind == AcknowledgeType::Accept);
        if !accepts_all {
            *config = ShareGroupConfig::of(&self.config, &self.published.image, &key.group);
        }

        let outcome = window.acknowledge(cx.now.monotonic, config, member, acknowledgements);
        if outcome.is_ok() {
            unsaved.push(token);
            self.sync_share_state(cx, key);
        } else {
            send_acknowledge_outcome(cx, key.partition, [token], &outcome);
        }
    }

    /// Synchronises a share-partition with the share coordinator: starts loading its state if that
    /// is missing, or else saving its changes. If neither is needed and the share-partition is
    /// unused, drops it from memory.
    fn sync_share_state(&mut self, cx: &mut Cx<'_, S>, key: &ShareKey) {
        self.send_dead_letters(cx, key);
        let Some(share) = self.shares.partitions.get_mut(key) else {
            return;
        };
        match share.window.iter().flatten().find_map(InFlight::deadline) {
            Some(at) if !cx.traces.planted().is(Mutation::LockNeverEnds) => {
                self.shares.locks.set(key.clone(), at);
            }
            _ => self.shares.locks.cancel(key),
        }

        if share.asked.is_some() {
            return;
        }

        let next = match &mut share.window {
            None => Some((Operation::Read, ShareState::default())),
            Some(Ok(window)) => window
                .take_changes()
                .map(|changes| (Operation::Write, changes)),
            Some(Err(_)) => None,
        };
        if next.is_none() || cx.traces.planted().is(Mutation::AcknowledgedBeforeSaved) {
            send_acknowledge_outcome(cx, key.partition, share.unsaved.drain(..), &Ok(()));
        }

        match next {
            Some((operation, state)) => {
                let state = ShareState {
                    state_epoch: share.state_epoch,
                    leader_epoch: share.leader_epoch,
                    ..state
                };
                let token = self
                    .internal_requests
                    .begin(InternalRequest::SharePartition);
                share.asked = Some((token.request, std::mem::take(&mut share.unsaved)));
                self.send_state_request(
                    cx,
                    token,
                    StateRequest {
                        key: key.clone(),
                        operation,
                        state,
                    },
                );
            }
            // An administrator may now set another start offset, which the next member has to read.
            None if !share.is_needed() => {
                self.shares.partitions.remove(key);
            }
            None => {}
        }
    }

    /// Handles the share coordinator's response to a read or a write.
    pub(super) fn handle_share_state_response(
        &mut self,
        cx: &mut Cx<'_, S>,
        internal_request: u64,
        response: StateResponse,
    ) {
        let StateResponse { key, outcome } = response;
        let (Some(share), Some(partition)) = (
            self.shares.partitions.get_mut(&key),
            self.partitions.get_mut(&key.partition),
        ) else {
            return;
        };

        let Some((_, tokens)) = share.asked.take_if(|(asked, _)| *asked == internal_request) else {
            return;
        };
        match (&mut share.window, outcome.map_err(to_client_error)) {
            (Some(Ok(window)), Ok(_)) => {
                window.saved();
                send_acknowledge_outcome(cx, key.partition, tokens, &Ok(()));
            }
            (Some(_), Err(error)) => {
                share.unsaved.extend(tokens);
                return self.shares.remove(cx, &key, &error);
            }
            (window, read) => {
                let image = &self.published.image;
                let settings = GroupSettings {
                    broker: &self.config,
                    image,
                    group: &key.group,
                };

                if image.features.level(SHARE_VERSION) < 2 && settings.dead_letter_topic().is_some()
                {
                    dead_letters::report_dead_letter_fault(
                        cx,
                        &key,
                        "run kafka-features upgrade --feature share.version=2",
                    );
                }

                *window = Some(read.and_then(|state| {
                    share.state_epoch = state.state_epoch;
                    let reset = match state.start_offset {
                        ..0 => partition.reset_tiered_offset(
                            cx,
                            self.tiering.remote(key.partition),
                            share.config.auto_offset_reset,
                        ),
                        stored => Ok(stored),
                    };
                    Ok(InFlight::new(&state, reset.map_err(ApiError::standard)?))
                }));
            }
        }
        share.wake(cx);
        self.sync_share_state(cx, &key);
    }

    /// Ends the share sessions that were opened on a closed connection, and releases their records.
    pub(super) fn close_share_sessions(&mut self, cx: &mut Cx<'_, S>, closed: ConnectionId) {
        for group in self.shares.sessions.connection_closed(closed) {
            self.tell_group_gone(cx, closed, &group);
        }
        self.shares
            .partitions
            .values_mut()
            .for_each(|share| _ = share.waiting.remove(&closed));
        self.release_members(cx, |_, _, connection| connection == closed);
    }

    /// Notifies every shard that the group's last share session on this broker has ended.
    fn tell_group_gone(&self, cx: &mut Cx<'_, S>, connection: ConnectionId, group: &Str) {
        let token = Token {
            connection,
            request: 0,
        };
        for shard in 0..self.shards {
            let request = Box::new(ShareRequest::GroupGone(group.clone()));
            cx.effects.tell(Message::Shard(
                ShardId(shard),
                ShardEvent::Share { token, request },
            ));
        }
    }

    /// Handles the closing of a share group's last session on this broker. Delivery state that was
    /// cached only for the group's future fetches is dropped.
    fn on_last_share_session_closed(&mut self, cx: &mut Cx<'_, S>, group: &Str) {
        let mut changed = Vec::new();
        for (key, share) in self
            .shares
            .partitions
            .iter_mut()
            .filter(|(key, _)| key.group == *group)
        {
            share.has_sessions = false;
            changed.push(key.clone());
        }

        changed
            .iter()
            .for_each(|key| self.sync_share_state(cx, key));
    }

    /// Removes departed share group members, and releases the records that they had acquired.
    /// `is_gone` selects them, given the group id, member id and connection.
    fn release_members(
        &mut self,
        cx: &mut Cx<'_, S>,
        is_gone: impl Fn(&Str, &Str, ConnectionId) -> bool,
    ) {
        let mut changed = Vec::new();
        for (key, share) in &mut self.shares.partitions {
            let gone = share
                .members
                .extract_if(.., |id, connection| is_gone(&key.group, id, *connection))
                .into_map();
            if !gone.is_empty() {
                share.release(|member, _| gone.contains_key(member));
                changed.push(key.clone());
            }
        }

        changed
            .iter()
            .for_each(|key| self.sync_share_state(cx, key));
    }

    /// Runs the share-partitions' due timers: releases expired acquisition locks, wakes waiting
    /// fetches, and retries dead letters and share coordinator requests.
    pub(super) fn tick_shares(&mut self, cx: &mut Cx<'_, S>) {
        let now = cx.now.monotonic;
        while let Some(key) = self.shares.locks.take_due(now) {
            if let Some(share) = self.shares.partitions.get_mut(&key) {
                share.release(|_, until| until <= now);
            }
            self.sync_share_state(cx, &key);
        }

        while let Some(key) = self.shares.head_starts.take_due(now) {
            self.shares
                .partitions
                .get_mut(&key)
                .into_iter()
                .for_each(|share| share.wake(cx));
        }

        while let Some(key) = self.shares.letter_retries.take_due(now) {
            self.sync_share_state(cx, &key);
        }
        while let Some((_, persisting)) = self.shares.retries.pop_front_if(|(at, _)| *at <= now) {
            self.attempt_state_request(cx, persisting);
        }
    }

    /// Answers the request `token` with a partition's high watermark, asking the leader if that is
    /// another broker.
    fn ask_high_watermark(
        &mut self,
        cx: &mut Cx<'_, S>,
        token: Token,
        partition: TopicIdPartition,
    ) {
        let topic = self.published.image.topic_by_id(partition.topic_id);
        let end = match topic.and_then(|topic| {
            Some((
                topic.name.clone(),
                topic.partitions.get(&partition.partition)?.leader,
            ))
        }) {
            None => Err(ErrorCode::UnknownTopicOrPartition),
            Some((_, ..0)) => Err(ErrorCode::LeaderNotAvailable),
            Some((topic, leader)) if leader != self.config.node_id => {
                return self.queue_inter_broker_request(
                    cx,
                    leader,
                    token,
                    |sender| &mut sender.ends,
                    HighWatermarkCall { topic, partition },
                );
            }
            Some(_) => self
                .partitions
                .get(&partition)
                .map(|partition| partition.high_watermark())
                .ok_or(self.unserved_partition_error(partition)),
        };
        cx.effects.tell(Message::answer(
            token,
            Answer::HighWatermark(partition, end),
        ));
    }
}

/// Sends the outcome of a partition's acknowledgements to each waiting request.
fn send_acknowledge_outcome<S: LogStore>(
    cx: &mut Cx<'_, S>,
    partition: TopicIdPartition,
    tokens: impl IntoIterator<Item = Token>,
    outcome: &Result<(), ApiError>,
) {
    for token in tokens {
        cx.effects.tell(Message::answer(
            token,
            Answer::Acknowledged(partition, outcome.clone()),
        ));
    }
}

/// Translates a share coordinator's error into one that share consumers handle.
fn to_client_error(error: ApiError) -> ApiError {
    let code = match error.code {
        ErrorCode::UnknownTopicOrPartition => error.code,
        code if code.is_retriable() || code == ErrorCode::FencedStateEpoch => {
            ErrorCode::NotLeaderOrFollower
        }
        _ => ErrorCode::UnknownServerError,
    };
    ApiError { code, ..error }
}

#[cfg(test)]
mod tests {
    use ottla_log::sim_disk::{SimDisk, Trouble};

    use super::super::fixture::{PARTITION, token, with_shard};
    use super::*;
    use crate::metadata::group_configs::ShareOffsetReset;

    fn key() -> ShareKey {
        ShareKey {
            partition: PARTITION,
            group: "g".into(),
        }
    }

    fn member() -> ShareMember {
        ShareMember {
            group: "g".into(),
            id: "m".into(),
        }
    }

    fn fetch(shard: &mut Shard<SimDisk>, cx: &mut Cx<'_, SimDisk>, config: ShareGroupConfig) {
        let appetite = Appetite {
            records: 1,
            bytes: 1_000,
            min_bytes: 0,
            is_exact: false,
            is_first: true,
        };
        let request = ShareRequest::Acquire {
            member: member(),
            config,
            partitions: vec![PARTITION],
            appetite,
        };
        shard.handle_share_request(cx, token(), request);
    }

    /// The coordinator answers the first fetch's read: the group is at offset 0.
    fn load(shard: &mut Shard<SimDisk>, cx: &mut Cx<'_, SimDisk>) {
        let internal_request = shard
            .shares
            .partitions
            .get(&key())
            .unwrap()
            .asked
            .as_ref()
            .unwrap()
            .0;
        let state = ShareState {
            start_offset: 0,
            ..ShareState::default()
        };
        shard.handle_share_state_response(
            cx,
            internal_request,
            StateResponse {
                key: key(),
                outcome: Ok(state),
            },
        );
    }

    fn without_members(start_offset: i64, has_sessions: bool) -> SharePartition {
        let state = ShareState {
            start_offset,
            ..ShareState::default()
        };
        SharePartition {
            window: Some(Ok(InFlight::new(&state, 7))),
            config: ShareGroupConfig {
                auto_offset_reset: ShareOffsetReset::Latest,
                delivery_count_limit: 5,
                has_dead_letters: false,
                is_read_committed: false,
                partition_max_record_locks: 2_000,
                record_lock_duration_ms: 30_000,
                renew_acknowledge_enable: true,
            },
            state_epoch: 1,
            leader_epoch: 0,
            members: BTreeMap::new(),
            fetched_at: Instant(0),
            has_sessions,
            waiting: BTreeMap::new(),
            served: None,
            asked: None,
            unsaved: Vec::new(),
            letters: None,
        }
    }

    #[test]
    fn an_unsaved_start_offset_is_kept_while_the_group_has_sessions() {
        assert!(without_members(-1, true).is_needed());
        assert!(!without_members(-1, false).is_needed());
        assert!(
            !without_members(7, true).is_needed(),
            "the coordinator has it"
        );
    }

    #[test]
    fn a_hung_member_does_not_pass_its_position_on_to_a_recreated_group() {
        with_shard(&[1], |shard, cx| {
            let mut of_old_group = without_members(7, true);
            of_old_group.members.insert("hung".into(), ConnectionId(99));
            let config = of_old_group.config;
            shard.shares.partitions.insert(key(), of_old_group);
            cx.now.monotonic = Instant(0).plus_ms(45_000);
            fetch(shard, cx, config);
            load(shard, cx);
            fetch(shard, cx, config);
            assert!(
                shard.shares.locks.is_set(&key()),
                "the record at offset 0 is acquired"
            );
        });
    }

    #[test]
    fn waiting_members_are_woken_in_turn() {
        with_shard(&[1], |_, cx| {
            for (served, left) in [(1, [1, 3]), (2, [1, 2]), (3, [2, 3])] {
                let mut share = without_members(0, true);
                share
                    .waiting
                    .extend([1, 2, 3].map(|it| (ConnectionId(it), 0)));
                share.served = Some(ConnectionId(served));
                share.wake_next(cx);
                assert!(share.waiting.keys().copied().eq(left.map(ConnectionId)));
            }
        });
    }

    #[test]
    fn a_renewal_lasts_as_long_as_the_settings_say_now() {
        with_shard(&[1], |shard, cx| {
            let earlier = ShareGroupConfig {
                record_lock_duration_ms: 15_000,
                ..without_members(0, true).config
            };
            fetch(shard, cx, earlier);
            load(shard, cx);
            fetch(shard, cx, earlier);
            assert_eq!(shard.shares.deadline(), Some(Instant(0).plus_ms(15_000)));

            let words = vec![(0..1, AcknowledgeType::Renew)];
            shard.handle_share_request(
                cx,
                token(),
                ShareRequest::Acknowledge(member(), PARTITION, words),
            );
            assert_eq!(shard.shares.deadline(), Some(Instant(0).plus_ms(30_000)));
        });
    }

    #[test]
    fn the_log_is_not_searched_for_a_start_offset_that_is_stored() {
        with_shard(&[1], |shard, cx| {
            let auto_offset_reset = ShareOffsetReset::ByDuration(0);
            fetch(
                shard,
                cx,
                ShareGroupConfig {
                    auto_offset_reset,
                    ..without_members(0, true).config
                },
            );
            cx.store.trouble(0, Some(Trouble::Dead));
            load(shard, cx);
            assert!(matches!(
                shard.shares.partitions.get(&key()).unwrap().window,
                Some(Ok(_))
            ));
        });
    }
}
