//! The consumer: partitions of its own or of its group, positions, fetches.

mod assignment;
mod commits;
mod truncation;

use std::collections::VecDeque;

use bytes::Bytes;
use ottla_base::small_map::{SmallMap, SmallSet};
use ottla_base::time::{Instant, Now};
use ottla_base::tree::IntoTree as _;
use ottla_base::tree::{BTreeMap, BTreeSet};
use ottla_log::record::{BatchHeader, Compressors, Record, batches};
use ottla_protocol::messages::fetch_request::{FetchPartition, FetchRequest, FetchTopic};
use ottla_protocol::messages::list_offsets_request::{
    ListOffsetsPartition, ListOffsetsRequest, ListOffsetsTopic,
};
use ottla_protocol::messages::offset_fetch_request::{OffsetFetchRequest, OffsetFetchRequestTopic};
use ottla_protocol::messages::{FetchResponse, ListOffsetsResponse, OffsetFetchResponse};
use ottla_protocol::{ApiKey, Encoder, ErrorCode, Message as _, Records, Str};

use self::commits::LastCommit;
use super::assignor::TopicPartition;
use super::membership::{GroupProtocol, Membership, MembershipConfig, MembershipEvent};
use super::session::{Destination, Session, SessionConfig, Topics};
use crate::network::{Lane, LinkEvent, Reply, RequestId};

/// Fetch by name, without sessions of its own: a fetch names all partitions of its broker.
const FETCH_VERSIONS: (i16, i16) = (4, 12);
/// How long a consumer that is being closed tries to commit (the default of Java's `close`), in ms.
const CLOSE_TIMEOUT_MS: i64 = 30_000;
/// Records kept ready for the caller before fetching pauses.
const BUFFERED_MAX: usize = 10_000;

/// What to do without a committed offset, or with one that is out of range.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AutoOffsetReset {
    /// Begin with the oldest record.
    Earliest,
    /// Begin with the next record.
    Latest,
    /// Tell the caller.
    None,
}

/// Settings of a consumer, by Kafka's names.
#[derive(Clone, Debug)]
pub struct ConsumerConfig {
    /// What every client has.
    pub session: SessionConfig,
    /// The group, when it is in one.
    pub membership: Option<MembershipConfig>,
    /// `auto.offset.reset`
    pub auto_offset_reset: AutoOffsetReset,
    /// `isolation.level` is `read_committed`.
    pub read_committed: bool,
    /// `enable.auto.commit`
    pub enable_auto_commit: bool,
    /// `auto.commit.interval.ms`
    pub auto_commit_interval_ms: i64,
    /// `fetch.min.bytes`
    pub fetch_min_bytes: i32,
    /// `fetch.max.bytes`
    pub fetch_max_bytes: i32,
    /// `fetch.max.wait.ms`
    pub fetch_max_wait_ms: i32,
    /// `max.partition.fetch.bytes`
    pub max_partition_fetch_bytes: i32,
}

impl Default for ConsumerConfig {
    fn default() -> Self {
        Self {
            session: SessionConfig::default(),
            membership: None,
            auto_offset_reset: AutoOffsetReset::Latest,
            read_committed: false,
            enable_auto_commit: true,
            auto_commit_interval_ms: 5_000,
            fetch_min_bytes: 1,
            fetch_max_bytes: 52_428_800,
            fetch_max_wait_ms: 500,
            max_partition_fetch_bytes: 1_048_576,
        }
    }
}

/// A record as it was read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConsumerRecord {
    /// Its topic.
    pub topic: Str,
    /// Its partition.
    pub partition: i32,
    /// Its offset.
    pub offset: i64,
    /// ms.
    pub timestamp: i64,
    /// Whether the broker set the timestamp.
    pub log_append_time: bool,
    /// The key.
    pub key: Option<Bytes>,
    /// The value.
    pub value: Option<Bytes>,
    /// Headers.
    pub headers: Vec<(Bytes, Option<Bytes>)>,
    /// −1 from brokers that do not tell.
    pub leader_epoch: i32,
}

impl ConsumerRecord {
    pub(super) fn read((topic, partition): (&Str, i32), header: &BatchHeader, record: Record) -> Self {
        let headers = record.headers.into_iter().map(|header| (header.key, header.value));
        Self {
            topic: topic.clone(),
            partition,
            offset: record.offset,
            timestamp: record.timestamp,
            log_append_time: header.timestamp_type() == ottla_log::record::TimestampType::LogAppendTime,
            key: record.key,
            value: record.value,
            headers: headers.collect(),
            leader_epoch: header.partition_leader_epoch,
        }
    }
}

/// What a caller may have to know besides records.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ConsumerEvent {
    /// These partitions are its own now.
    Assigned(Vec<TopicPartition>),
    /// Nothing is its own any more, until the next assignment.
    Revoked,
    /// The group refused it for good.
    Fatal(ErrorCode),
    /// A partition has no offset to begin at and `auto.offset.reset` is none.
    NoOffset(TopicPartition),
    /// A topic cannot be read.
    TopicError(Str, ErrorCode),
    /// A record could not be read: the batch is skipped.
    Corrupt(TopicPartition, String),
    /// What the group has of these offsets now: all, or an error instead.
    Committed { offsets: Vec<(TopicPartition, i64)>, error: Option<ErrorCode> },
}

/// Where a partition stands.
#[derive(Clone, Debug)]
struct Position {
    /// The next offset to fetch, once known.
    fetch: Option<i64>,
    /// The next offset to hand out, and to commit.
    consumed: Option<i64>,
    /// The leader epochs of the last record before `fetch` and before `consumed`, −1 if nothing is
    /// known of it.
    fetched_epoch: i32,
    consumed_epoch: i32,
    /// The timestamp to look up, when the position must be found: −2 earliest, −1 latest, or a
    /// time.
    look_up: Option<i64>,
    /// The request that is to find or validate this position. An answer to any other is about an
    /// earlier position of the partition.
    awaited: Option<RequestId>,
    /// The leader epoch up to which the position is known to be on the leader's log (KIP-320).
    validated_epoch: i32,
    /// Since then the metadata has named an older leader than a committed offset does.
    doubted_since: Option<Instant>,
    /// The high watermark, or the last stable offset with `read_committed`.
    readable_end: Option<i64>,
    paused: bool,
    not_before: Instant,
}

impl Position {
    /// Begins where `look_up` says; without it where the group has committed.
    fn new(look_up: Option<i64>) -> Self {
        Self {
            fetch: None,
            consumed: None,
            fetched_epoch: -1,
            consumed_epoch: -1,
            look_up,
            awaited: None,
            validated_epoch: -1,
            doubted_since: None,
            readable_end: None,
            paused: false,
            not_before: Instant(0),
        }
    }

    /// Goes on at `offset`, before which there was a record of this leader epoch.
    fn begin_at(&mut self, offset: i64, epoch: i32) {
        (self.fetch, self.consumed, self.look_up) = (Some(offset), Some(offset), None);
        (self.fetched_epoch, self.consumed_epoch, self.validated_epoch) = (epoch, epoch, -1);
        (self.awaited, self.doubted_since, self.not_before) = (None, None, Instant(0));
    }
}

/// A consumer.
#[derive(Clone, Debug)]
pub struct Consumer {
    config: ConsumerConfig,
    session: Session,
    membership: Option<Membership>,
    positions: BTreeMap<TopicPartition, Position>,
    buffered: VecDeque<ConsumerRecord>,
    events: Vec<ConsumerEvent>,
    asked: SmallMap<RequestId, Asked>,
    /// Brokers that a fetch is under way to.
    fetching: SmallSet<i32>,
    next_auto_commit: Instant,
    commits_under_way: usize,
    /// An eager rebalance goes on: nothing is handed out.
    suspended: bool,
    /// The generation that its partitions are of.
    generation_id: i32,
    /// The commit before the member joins again, or leaves.
    last_commit: Option<LastCommit>,
    /// All partitions of its topics are its own.
    has_whole_topics: bool,
    closing: bool,
    leaving: Option<RequestId>,
    /// Topics whose error has been told.
    told: SmallSet<Str>,
}

#[derive(Clone, Debug)]
enum Asked {
    Fetch(i32, Vec<(TopicPartition, i64)>),
    ListOffsets(Vec<TopicPartition>),
    Committed(Vec<TopicPartition>),
    /// The offsets, and the member's generation.
    Commit(Vec<(TopicPartition, i64)>, i32),
    /// Where the log ends for the epoch of each position, asked in a leader epoch.
    EpochEnds(Vec<(TopicPartition, i32)>),
}

impl Consumer {
    /// A consumer of whole topics, in a group when the configuration names one.
    pub fn subscribe(config: ConsumerConfig, topics: Vec<Str>) -> Self {
        let membership = config.membership.clone().map(|group| Membership::new(group, topics.clone()));
        let mut consumer = Self::new(config, membership);
        consumer.has_whole_topics = consumer.membership.is_none();
        consumer.session.want_topics(Instant(0), Topics::Named(topics), true);
        consumer
    }

    /// Chooses `group.protocol`, before the first tick.
    pub fn with_protocol(mut self, protocol: GroupProtocol) -> Self {
        self.membership = self.membership.map(|membership| membership.with_protocol(protocol));
        self
    }

    /// Reads other topics from now on, as those do that follow a pattern.
    pub fn subscribe_to(&mut self, topics: Vec<Str>) {
        if let Some(membership) = &mut self.membership {
            membership.subscribe(topics);
        }
    }

    /// A consumer of partitions that it was told, each from an offset or by `auto.offset.reset`.
    pub fn assign(config: ConsumerConfig, partitions: Vec<(TopicPartition, Option<i64>)>) -> Self {
        let mut consumer = Self::new(ConsumerConfig { membership: None, ..config }, None);
        let mut topics: Vec<Str> = partitions.iter().map(|((topic, _), _)| topic.clone()).collect();
        topics.sort_unstable();
        topics.dedup();
        consumer.session.want_topics(Instant(0), Topics::Named(topics), true);
        for (partition, from) in partitions {
            let mut position = Position::new(consumer.reset_timestamp());
            match from {
                Some(offset) if offset >= 0 => position.begin_at(offset, -1),
                Some(name) => position.look_up = Some(name),
                None => {}
            }
            consumer.positions.insert(partition, position);
        }
        consumer
    }

    fn new(config: ConsumerConfig, membership: Option<Membership>) -> Self {
        Self {
            session: Session::new(config.session.clone()),
            config,
            membership,
            positions: BTreeMap::new(),
            buffered: VecDeque::new(),
            events: Vec::new(),
            asked: SmallMap::new(),
            fetching: SmallSet::new(),
            next_auto_commit: Instant(0),
            commits_under_way: 0,
            suspended: false,
            generation_id: -1,
            last_commit: None,
            has_whole_topics: false,
            closing: false,
            leaving: None,
            told: SmallSet::new(),
        }
    }

    /// The same over a session that knows the cluster already.
    pub fn over(self, mut session: Session, now: Instant) -> Self {
        session.want_topics(now, self.session.topics().clone(), true);
        self.following(session)
    }

    /// The same over a session that hears of all topics, and goes on to.
    pub fn following(mut self, session: Session) -> Self {
        self.session = session;
        self
    }

    fn reset_timestamp(&self) -> Option<i64> {
        match self.config.auto_offset_reset {
            AutoOffsetReset::Earliest => Some(-2),
            AutoOffsetReset::Latest => Some(-1),
            AutoOffsetReset::None => None,
        }
    }

    /// The cluster's metadata, and the links.
    pub fn session(&mut self) -> &mut Session {
        &mut self.session
    }

    /// The partitions it reads.
    pub fn assignment(&self) -> impl Iterator<Item = &TopicPartition> {
        self.positions.keys()
    }

    /// Its member id and generation, when it is in a group.
    pub fn group_identity(&self) -> Option<(Str, i32)> {
        self.membership.as_ref().map(Membership::identity)
    }

    /// The next offset it hands out.
    pub fn position(&self, partition: &TopicPartition) -> Option<i64> {
        self.positions.get(partition)?.consumed
    }

    /// The leader epoch of the record before [`Consumer::position`], or −1. It belongs to a commit.
    pub fn position_epoch(&self, partition: &TopicPartition) -> i32 {
        self.positions.get(partition).map_or(-1, |position| position.consumed_epoch)
    }

    /// What happened.
    pub fn take_events(&mut self) -> Vec<ConsumerEvent> {
        std::mem::take(&mut self.events)
    }

    /// Up to `max` records, in the order of each partition; handing them out moves the position.
    pub fn poll(&mut self, max: usize) -> Vec<ConsumerRecord> {
        if self.suspended {
            return Vec::new();
        }
        let count = max.min(self.buffered.len());
        let records: Vec<_> = self.buffered.drain(..count).collect();
        let runs = records.chunk_by(|one, next| one.partition == next.partition && one.topic == next.topic);
        for record in runs.filter_map(<[_]>::last) {
            if let Some(position) = self.positions.get_mut(&(record.topic.clone(), record.partition)) {
                (position.consumed, position.consumed_epoch) = (Some(record.offset + 1), record.leader_epoch);
            }
        }
        self.catch_up();
        records
    }

    /// What holds no records for the caller (control batches, aborted transactions) is consumed
    /// with what came before it.
    fn catch_up(&mut self) {
        if self.buffered.is_empty() {
            for position in self.positions.values_mut().filter(|position| position.fetch.is_some()) {
                (position.consumed, position.consumed_epoch) = (position.fetch, position.fetched_epoch);
            }
        }
    }

    /// Reads on from `offset`.
    pub fn seek(&mut self, partition: &TopicPartition, offset: i64) {
        self.drop_undelivered(partition);
        if let Some(position) = self.positions.get_mut(partition) {
            position.begin_at(offset, -1);
        }
    }

    /// Drops what the caller has not yet taken of a position that it gives up.
    fn drop_undelivered(&mut self, partition: &TopicPartition) {
        self.buffered.retain(|record| (&record.topic, record.partition) != (&partition.0, partition.1));
        self.events.retain(|event| !matches!(event, ConsumerEvent::NoOffset(of) if of == partition));
    }

    /// Stops or goes on fetching a partition.
    pub fn pause(&mut self, partition: &TopicPartition, paused: bool) {
        if let Some(position) = self.positions.get_mut(partition) {
            position.paused = paused;
        }
    }

    /// Commits, leaves the group; [`Consumer::is_closed`] when that has been said.
    pub fn close(&mut self, now: Instant) {
        if self.closing {
            return;
        }
        self.closing = true;
        if let Some(membership) = &mut self.membership {
            membership.hold();
        }
        self.last_commit = Some(LastCommit::by(now.plus_ms(CLOSE_TIMEOUT_MS)));
        self.commit_last(now);
    }

    /// The last commit may have to look for the group's coordinator first.
    fn go_on_closing(&mut self, now: Instant) {
        if self.last_commit.is_none() {
            return;
        }
        if let Some(membership) = &mut self.membership {
            membership.hold();
            membership.tick(now, &mut self.session);
            if membership.take_events().contains(&MembershipEvent::Lost) {
                self.positions.clear();
            }
        }
        self.commit_last(now);
    }

    fn leave(&mut self, now: Instant) {
        if let Some(membership) = &mut self.membership {
            self.leaving = membership.leave(now, &mut self.session);
        }
    }

    /// Whether nothing is left to be said after [`Consumer::close`].
    pub fn is_closed(&self) -> bool {
        self.closing && self.last_commit.is_none() && self.commits_under_way == 0 && self.leaving.is_none()
    }

    /// Takes what the shell says.
    pub fn handle(&mut self, now: Now, compressors: &Compressors, event: LinkEvent) {
        self.session.handle(now.monotonic, event);
        self.tick(now, compressors);
    }

    /// Does the work that is due; call it after [`Consumer::poll`] too.
    pub fn tick(&mut self, now: Now, compressors: &Compressors) {
        let at = now.monotonic;
        self.session.tick(at);
        for position in self.positions.values_mut().filter(|position| position.not_before <= at) {
            position.not_before = Instant(0);
        }
        for reply in self.session.take_replies(at) {
            if self.leaving == Some(reply.id) {
                self.leaving = None;
            }
            let mine = self.membership.as_mut().is_some_and(|m| m.take_reply(at, &mut self.session, &reply));
            if !mine {
                self.take_reply(at, compressors, &reply);
            }
        }
        if self.closing {
            return self.go_on_closing(at);
        }
        self.tell_of_topics();
        if let Some(membership) = &mut self.membership {
            membership.tick(at, &mut self.session);
            for event in membership.take_events() {
                self.membership_changed(at, event);
            }
        } else if self.has_whole_topics {
            self.adopt_whole_topics();
        }
        self.commit_last(at);
        if self.commits_by_itself() && self.next_auto_commit <= at {
            self.next_auto_commit = at.plus_ms(self.config.auto_commit_interval_ms);
            self.commit(at);
        }
        self.find_committed(at);
        self.find_positions(at);
        self.validate_positions(at);
        self.fetch(at);
    }

    /// When [`Consumer::tick`] has something to do.
    pub fn deadline(&self) -> Option<Instant> {
        let membership = self.membership.as_ref().and_then(Membership::deadline);
        let membership = membership.filter(|_| !self.closing || self.last_commit.is_some());
        let commit = self.commits_by_itself().then_some(self.next_auto_commit);
        let last_commit = self.last_commit.as_ref().map(LastCommit::deadline);
        let backoffs = self.positions.values().map(|position| position.not_before);
        let backoffs = backoffs.filter(|at| !self.closing && (1..u64::MAX).contains(&at.0)).min();
        [membership, commit, last_commit, backoffs, self.session.deadline()].into_iter().flatten().min()
    }

    /// Says once of each topic that it cannot be read.
    fn tell_of_topics(&mut self) {
        for (name, topic) in &self.session.cluster().topics {
            if let Some(error) = topic.error.filter(|error| !error.is_retriable())
                && self.told.insert(name.clone())
            {
                self.events.push(ConsumerEvent::TopicError(name.clone(), error));
            }
        }
    }

    /// Without a group and without named partitions, all partitions of its topics are its own, new
    /// ones too.
    fn adopt_whole_topics(&mut self) {
        let look_up = self.reset_timestamp();
        let mut assigned = Vec::new();
        for (name, topic) in &self.session.cluster().topics {
            let partitions = topic.partitions.keys().map(|index| (name.clone(), *index));
            assigned.extend(partitions.filter(|partition| !self.positions.contains_key(partition)));
        }
        if assigned.is_empty() {
            return;
        }
        for partition in assigned {
            self.positions.insert(partition, Position::new(look_up));
        }
        let assigned = self.positions.keys().cloned().collect();
        self.events.push(ConsumerEvent::Assigned(assigned));
    }

    fn membership_changed(&mut self, now: Instant, event: MembershipEvent) {
        match event {
            MembershipEvent::Rebalancing => {
                let Some(membership) = &self.membership else { return };
                self.suspended = !membership.is_cooperative();
                let patience = i64::from(membership.config().rebalance_timeout_ms);
                self.last_commit = Some(LastCommit::by(now.plus_ms(patience)));
            }
            MembershipEvent::Assigned(partitions) => {
                let generation_id = self.group_identity().map_or(-1, |(_, generation_id)| generation_id);
                let is_classic = self.membership.as_ref().is_some_and(Membership::is_classic);
                if std::mem::take(&mut self.suspended) && is_classic && generation_id > self.generation_id + 1
                {
                    // Others may have read on in the generations between.
                    self.revoke();
                }
                self.generation_id = generation_id;
                self.next_auto_commit = now.plus_ms(self.config.auto_commit_interval_ms);
                let kept: BTreeSet<TopicPartition> = partitions.iter().cloned().into_set();
                self.positions.retain(|partition, _| kept.contains(partition));
                self.buffered.retain(|record| kept.contains(&(record.topic.clone(), record.partition)));
                for partition in &partitions {
                    self.positions.entry(partition.clone()).or_insert_with(|| Position::new(None));
                }
                if let Some(membership) = &self.membership
                    && *self.session.topics() != Topics::All
                {
                    self.session.want_topics(now, Topics::Named(membership.metadata_topics()), true);
                }
                self.events.push(ConsumerEvent::Assigned(partitions));
            }
            MembershipEvent::Lost => {
                (self.suspended, self.last_commit) = (false, None);
                self.revoke();
            }
            MembershipEvent::Fatal(error) => self.events.push(ConsumerEvent::Fatal(error)),
        }
    }

    fn revoke(&mut self) {
        self.positions.clear();
        self.buffered.clear();
        self.events.push(ConsumerEvent::Revoked);
    }

    fn await_answer<'a>(&mut self, id: RequestId, partitions: impl IntoIterator<Item = &'a TopicPartition>) {
        for partition in partitions {
            if let Some(position) = self.positions.get_mut(partition) {
                position.awaited = Some(id);
            }
        }
    }

    /// Ends a position's wait for this reply. False if the position was replaced meanwhile.
    fn end_wait(&mut self, partition: &TopicPartition, reply: &Reply) -> bool {
        let position = self.positions.get_mut(partition);
        position.and_then(|position| position.awaited.take_if(|id| *id == reply.id)).is_some()
    }

    /// Asks the group where the partitions stand that are new here.
    fn find_committed(&mut self, now: Instant) {
        let Some(membership) = &self.membership else { return };
        let Some(target) = membership.coordinator().cloned() else { return };
        let unknown: Vec<TopicPartition> = self
            .positions
            .iter()
            .filter(|(_, position)| {
                position.fetch.is_none()
                    && position.look_up.is_none()
                    && position.not_before <= now
                    && position.awaited.is_none()
            })
            .map(|(partition, _)| partition.clone())
            .collect();
        if unknown.is_empty() {
            return;
        }
        let mut topics: Vec<OffsetFetchRequestTopic> = Vec::new();
        for (topic, partition) in &unknown {
            match topics.last_mut().filter(|last| last.name == *topic) {
                Some(last) => last.partition_indexes.push(*partition),
                None => topics.push(OffsetFetchRequestTopic {
                    name: topic.clone(),
                    partition_indexes: vec![*partition],
                }),
            }
        }
        let request = OffsetFetchRequest {
            group_id: membership.config().group_id.clone(),
            topics: Some(topics),
            ..OffsetFetchRequest::default()
        };
        // Offsets of an open transaction are waited for, where the broker can say so (KIP-447).
        let encode = move |version| {
            let mut encoder = Encoder::new();
            OffsetFetchRequest { require_stable: version >= 7, ..request.clone() }
                .encode(&mut encoder, version)?;
            encoder.into_bytes()
        };
        let (link, timeout_ms) = ((&target, Lane::Coordination), self.session.config().request_timeout_ms);
        let id =
            self.session.network().send_encoded(now, link, (ApiKey::OffsetFetch, 1, 7), encode, timeout_ms);
        self.await_answer(id, &unknown);
        self.asked.insert(id, Asked::Committed(unknown));
    }

    /// Looks up the offsets to begin at.
    fn find_positions(&mut self, now: Instant) {
        let mut by_leader: SmallMap<i32, Vec<(TopicPartition, i64)>> = SmallMap::new();
        for (partition, position) in &self.positions {
            let Some(timestamp) = position.look_up.filter(|_| position.not_before <= now) else { continue };
            if position.awaited.is_some() {
                continue;
            }
            if let Some((leader, _)) = self.session.cluster().leader(&partition.0, partition.1) {
                by_leader.or_default(leader).push((partition.clone(), timestamp));
            }
        }
        for (leader, partitions) in by_leader {
            let mut topics: Vec<ListOffsetsTopic> = Vec::new();
            for ((topic, partition_index), timestamp) in &partitions {
                let entry = ListOffsetsPartition {
                    partition_index: *partition_index,
                    current_leader_epoch: self.session.cluster().leader_epoch(topic, *partition_index),
                    timestamp: *timestamp,
                    ..ListOffsetsPartition::default()
                };
                match topics.last_mut().filter(|last| last.name == *topic) {
                    Some(last) => last.partitions.push(entry),
                    None => topics.push(ListOffsetsTopic { name: topic.clone(), partitions: vec![entry] }),
                }
            }
            let request = ListOffsetsRequest {
                replica_id: -1,
                isolation_level: i8::from(self.config.read_committed),
                topics,
                ..ListOffsetsRequest::default()
            };
            if let Some(id) = self.session.send(now, &Destination::Node(leader), (1, 10), request) {
                let partitions: Vec<_> = partitions.into_iter().map(|(partition, _)| partition).collect();
                self.await_answer(id, &partitions);
                self.asked.insert(id, Asked::ListOffsets(partitions));
            }
        }
    }

    /// One fetch to each broker that leads something this consumer can go on with.
    fn fetch(&mut self, now: Instant) {
        if self.buffered.len() >= BUFFERED_MAX {
            return;
        }
        let mut by_leader: SmallMap<i32, Vec<(TopicPartition, i64)>> = SmallMap::new();
        let mut leaderless = false;
        for (partition, position) in &self.positions {
            let Some(offset) = position.fetch.filter(|_| !position.paused && position.not_before <= now)
            else {
                continue;
            };
            if position.validated_epoch < self.session.cluster().leader_epoch(&partition.0, partition.1) {
                continue;
            }
            match self.session.cluster().leader(&partition.0, partition.1) {
                Some((leader, _)) if self.fetching.contains(&leader) => {}
                Some((leader, _)) => by_leader.or_default(leader).push((partition.clone(), offset)),
                None => leaderless = true,
            }
        }
        if leaderless {
            self.session.refresh_after_backoff(now);
        }
        for (leader, partitions) in by_leader {
            let mut topics: Vec<FetchTopic> = Vec::new();
            for ((topic, partition), fetch_offset) in &partitions {
                let entry = FetchPartition {
                    partition: *partition,
                    current_leader_epoch: self.session.cluster().leader_epoch(topic, *partition),
                    fetch_offset: *fetch_offset,
                    partition_max_bytes: self.config.max_partition_fetch_bytes,
                    ..FetchPartition::default()
                };
                match topics.last_mut().filter(|last| last.topic == *topic) {
                    Some(last) => last.partitions.push(entry),
                    None => topics.push(FetchTopic {
                        topic: topic.clone(),
                        partitions: vec![entry],
                        ..FetchTopic::default()
                    }),
                }
            }
            let request = FetchRequest {
                max_wait_ms: self.config.fetch_max_wait_ms,
                min_bytes: self.config.fetch_min_bytes,
                max_bytes: self.config.fetch_max_bytes,
                isolation_level: i8::from(self.config.read_committed),
                topics,
                ..FetchRequest::default()
            };
            let patience = self.config.session.request_timeout_ms + i64::from(self.config.fetch_max_wait_ms);
            let sent =
                self.session.send_within(now, &Destination::Node(leader), FETCH_VERSIONS, request, patience);
            if let Some(id) = sent {
                self.fetching.insert(leader);
                self.asked.insert(id, Asked::Fetch(leader, partitions));
            }
        }
    }

    fn take_reply(&mut self, now: Instant, compressors: &Compressors, reply: &Reply) {
        match self.asked.remove(&reply.id) {
            Some(Asked::Fetch(leader, partitions)) => {
                self.fetching.remove(&leader);
                match reply.decode::<FetchResponse>() {
                    Ok(answer) => self.fetched(now, compressors, &partitions, &answer),
                    Err(_) => partitions.iter().for_each(|(partition, _)| self.back_off(now, partition)),
                }
            }
            Some(Asked::ListOffsets(mut partitions)) => {
                partitions.retain(|partition| self.end_wait(partition, reply));
                self.positions_found(now, &partitions, reply);
            }
            Some(Asked::Committed(mut partitions)) => {
                partitions.retain(|partition| self.end_wait(partition, reply));
                self.committed_found(now, &partitions, reply);
            }
            Some(Asked::Commit(offsets, generation_id)) => {
                self.commit_answered(now, offsets, generation_id, reply);
            }
            Some(Asked::EpochEnds(mut asked)) => {
                asked.retain(|(partition, _)| self.end_wait(partition, reply));
                self.epoch_ends_found(now, &asked, reply);
            }
            None => {}
        }
    }

    fn back_off(&mut self, now: Instant, partition: &TopicPartition) {
        let until = now.plus_ms(self.config.session.retry_backoff_ms);
        if let Some(position) = self.positions.get_mut(partition) {
            position.not_before = until;
        }
        self.session.refresh_after_backoff(now);
    }

    fn fetched(
        &mut self,
        now: Instant,
        compressors: &Compressors,
        asked: &[(TopicPartition, i64)],
        answer: &FetchResponse,
    ) {
        for topic in &answer.responses {
            let name = topic.topic.detached();
            for data in &topic.partitions {
                let partition = (name.clone(), data.partition_index);
                let from = asked.iter().find(|(other, _)| *other == partition).map(|(_, offset)| *offset);
                // The position was moved while the fetch was under way.
                let epoch = self.session.cluster().leader_epoch(&partition.0, partition.1);
                let current = self.positions.get(&partition);
                let current = current.filter(|position| position.validated_epoch >= epoch);
                if from.is_none() || from != current.and_then(|position| position.fetch) {
                    continue;
                }
                match ErrorCode::of(data.error_code) {
                    ErrorCode::None => {
                        if let Some(position) = self.positions.get_mut(&partition) {
                            position.readable_end = Some(match self.config.read_committed {
                                true => data.last_stable_offset,
                                false => data.high_watermark,
                            });
                        }
                        let aborted = data.aborted_transactions.iter().flatten();
                        let mut aborted: Vec<_> =
                            aborted.map(|txn| (txn.first_offset, txn.producer_id)).collect();
                        // Brokers name them in the order in which they ended.
                        aborted.sort_unstable();
                        self.take_records(now, compressors, &partition, &data.records, aborted.into());
                    }
                    ErrorCode::OffsetOutOfRange => self.out_of_range(&partition),
                    ErrorCode::TopicAuthorizationFailed => {
                        let error = ErrorCode::TopicAuthorizationFailed;
                        self.events.push(ConsumerEvent::TopicError(partition.0.clone(), error));
                        self.back_off(now, &partition);
                    }
                    _ => self.back_off(now, &partition),
                }
            }
        }
    }

    fn out_of_range(&mut self, partition: &TopicPartition) {
        let look_up = self.reset_timestamp();
        if look_up.is_none() {
            self.events.push(ConsumerEvent::NoOffset(partition.clone()));
        }
        if let Some(position) = self.positions.get_mut(partition) {
            (position.fetch, position.look_up) = (None, look_up);
            position.not_before = if look_up.is_none() { Instant(u64::MAX) } else { position.not_before };
        }
    }

    fn take_records(
        &mut self,
        now: Instant,
        compressors: &Compressors,
        partition: &TopicPartition,
        records: &Records,
        mut aborted: VecDeque<(i64, i64)>,
    ) {
        let Some(bytes) = records.bytes().filter(|bytes| !bytes.is_empty()) else { return };
        let Some(position) = self.positions.get_mut(partition) else { return };
        let from = position.fetch.unwrap_or(0);
        let mut epoch = position.fetched_epoch;
        let mut next = from;
        let mut aborting: SmallSet<i64> = SmallSet::new();
        for batch in batches(bytes) {
            // The last batch may be cut off.
            let Ok(batch) = batch else { break };
            let header = *batch.header();
            next = next.max(header.next_offset());
            epoch = header.partition_leader_epoch;
            while aborted.front().is_some_and(|(first, _)| *first <= header.last_offset()) {
                if let Some((_, producer_id)) = aborted.pop_front() {
                    aborting.insert(producer_id);
                }
            }
            if header.is_control() {
                aborting.remove(&header.producer_id);
                continue;
            }
            if self.config.read_committed
                && header.is_transactional()
                && aborting.contains(&header.producer_id)
            {
                continue;
            }
            let read = batch.check_crc().map_err(|error| error.to_string());
            let read = read.and_then(|_| batch.records(compressors).map_err(|error| error.to_string()));
            let records = match read {
                Ok(records) => records,
                Err(reason) => {
                    self.events.push(ConsumerEvent::Corrupt(partition.clone(), reason));
                    continue;
                }
            };
            for record in records {
                let record = match record {
                    Ok(record) if record.offset < from => continue,
                    Ok(record) => record,
                    Err(reason) => {
                        self.events.push(ConsumerEvent::Corrupt(partition.clone(), reason.to_string()));
                        break;
                    }
                };
                self.buffered.push_back(ConsumerRecord::read((&partition.0, partition.1), &header, record));
            }
        }
        (position.fetch, position.fetched_epoch) = (Some(next), epoch);
        if next == from {
            // Not one whole batch: nothing that can be read will come from there soon.
            position.not_before = now.plus_ms(self.config.session.retry_backoff_ms);
        }
        self.catch_up();
    }

    fn positions_found(&mut self, now: Instant, partitions: &[TopicPartition], reply: &Reply) {
        let Ok(answer) = reply.decode::<ListOffsetsResponse>() else {
            for partition in partitions {
                self.back_off(now, partition);
            }
            return;
        };
        for topic in &answer.topics {
            for found in &topic.partitions {
                let partition = (topic.name.detached(), found.partition_index);
                if !partitions.contains(&partition) {
                    continue;
                }
                if found.error_code != 0 {
                    self.back_off(now, &partition);
                    continue;
                }
                if let Some(position) = self.positions.get_mut(&partition) {
                    if found.offset < 0 {
                        // No record is as new as the time asked for: begin with the next one.
                        position.look_up = Some(-1);
                        continue;
                    }
                    position.begin_at(found.offset, found.leader_epoch);
                }
            }
        }
    }

    fn committed_found(&mut self, now: Instant, partitions: &[TopicPartition], reply: &Reply) {
        let answer = reply.decode::<OffsetFetchResponse>();
        let refused = answer.as_ref().ok().and_then(|answer| {
            let codes =
                answer.topics.iter().flat_map(|topic| &topic.partitions).map(|found| found.error_code);
            codes
                .chain([answer.error_code])
                .find_map(|code| ErrorCode::from_code(code).filter(|e| !e.is_none()))
        });
        if matches!(refused, Some(ErrorCode::NotCoordinator | ErrorCode::CoordinatorNotAvailable))
            && let Some(membership) = &mut self.membership
        {
            membership.lose_coordinator(now);
        }
        let Some(answer) = answer.ok().filter(|answer| answer.error_code == 0) else {
            for partition in partitions {
                self.back_off(now, partition);
            }
            return;
        };
        let look_up = self.reset_timestamp();
        for topic in &answer.topics {
            for found in &topic.partitions {
                let partition = (topic.name.detached(), found.partition_index);
                if !partitions.contains(&partition) {
                    continue;
                }
                if found.error_code != 0 {
                    self.back_off(now, &partition);
                    continue;
                }
                let Some(position) = self.positions.get_mut(&partition) else { continue };
                if found.committed_offset >= 0 {
                    position.begin_at(found.committed_offset, found.committed_leader_epoch);
                } else {
                    position.look_up = look_up;
                    if look_up.is_none() {
                        position.not_before = Instant(u64::MAX);
                        self.events.push(ConsumerEvent::NoOffset(partition));
                    }
                }
            }
        }
    }
}
