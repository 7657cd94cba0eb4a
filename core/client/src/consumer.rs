//! The consumer: partitions of its own or of its group, positions, fetches.

mod assignment;
mod buffer;
mod chosen_commits;
mod commits;
mod fetching;
mod gaps;
mod idle;
mod lookups;
mod open_batch;
mod rebalance;
mod truncation;

use std::collections::VecDeque;

use bytes::Bytes;
use ottla_base::ids::TopicPartition;
use ottla_base::small_map::{SmallMap, SmallSet};
use ottla_base::time::{Instant, Now};
use ottla_base::tree::BTreeMap;
use ottla_protocol::{ErrorCode, Str, Uuid};
use ottla_record::{BatchHeader, Compressors, Record};

pub use self::assignment::Offset;
use self::buffer::Buffer;
use self::chosen_commits::ExplicitCommits;
pub use self::chosen_commits::{CommitId, CommittedOffset};
use self::commits::FinalCommit;
pub use self::gaps::{Gap, GapCause};
use self::idle::IdleLeader;
pub use self::open_batch::OpenBatch;
pub use self::rebalance::Rebalance;
use self::rebalance::Rebalances;
use super::membership::{GroupProtocol, Membership, MembershipConfig, MembershipEvent};
use super::session::{Session, SessionConfig, Topics};
use crate::network::{LinkEvent, Reply, RequestId};

/// How long a consumer that is being closed tries to commit (the default of Java's `close`), in ms.
const CLOSE_TIMEOUT_MS: i64 = 30_000;

/// The policy for a partition that has no committed offset, or one that is out of range.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AutoOffsetReset {
    /// Begin with the oldest record.
    Earliest,
    /// Begin with the next record.
    Latest,
    /// Tell the caller.
    None,
}

/// A consumer's settings. The fields are named after Kafka's consumer properties.
#[derive(Clone, Debug)]
pub struct ConsumerConfig {
    /// The settings common to all clients.
    pub session: SessionConfig,
    /// The group's settings, if the consumer has a group.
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

/// A consumer's settings beyond Kafka's own.
#[derive(Clone, Debug)]
pub struct ConsumerOptions {
    /// Fetching pauses while this many records, or `fetch.max.bytes` of them, are buffered.
    pub buffered_records_max: usize,
    /// The pause before a coordinator that has failed is looked up again, in ms.
    pub coordinator_backoff_ms: i64,
    /// Whether a fetch waits longer than `fetch.max.wait.ms` at a broker that has had no records
    /// for a while. The first record ends that wait, so nothing comes later for it.
    pub waits_longer_when_idle: bool,
    /// Whether a classic member then also sends only four heartbeats in a session's timeout.
    pub rests_when_idle: bool,
}

impl Default for ConsumerOptions {
    fn default() -> Self {
        Self {
            buffered_records_max: 10_000,
            coordinator_backoff_ms: 0,
            waits_longer_when_idle: false,
            rests_when_idle: false,
        }
    }
}

/// A record that a consumer has fetched, with its topic, partition and offset.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConsumerRecord {
    pub topic: Str,
    pub partition: i32,
    pub offset: i64,
    /// The timestamp, in ms since the Unix epoch.
    pub timestamp: i64,
    /// Whether the broker set the timestamp.
    pub log_append_time: bool,
    pub key: Option<Bytes>,
    pub value: Option<Bytes>,
    pub headers: Vec<(Bytes, Option<Bytes>)>,
    /// The leader epoch of the record's batch; −1 from brokers that do not report one.
    pub leader_epoch: i32,
}

impl ConsumerRecord {
    /// Returns the record's topic and partition.
    pub fn topic_partition(&self) -> ottla_base::ids::TopicPartition {
        ottla_base::ids::TopicPartition::new(&self.topic, self.partition)
    }

    /// Builds a consumer record from a decoded record, the header of its batch, and its topic and
    /// partition.
    pub(super) fn from_record(
        topic: &Str,
        partition: i32,
        header: &BatchHeader,
        record: Record,
    ) -> Self {
        let headers = record
            .headers
            .into_iter()
            .map(|header| (header.key, header.value));
        Self {
            topic: topic.clone(),
            partition,
            offset: record.offset,
            timestamp: record.timestamp,
            log_append_time: header.timestamp_type() == ottla_record::TimestampType::LogAppendTime,
            key: record.key,
            value: record.value,
            headers: headers.collect(),
            leader_epoch: header.partition_leader_epoch,
        }
    }
}

/// An event that a consumer reports besides its records.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ConsumerEvent {
    /// The consumer's whole assignment, after a change.
    Assigned(Vec<TopicPartition>),
    /// The consumer has lost all its partitions, until the next assignment.
    Revoked,
    /// The group has refused the consumer with an error that is not retriable.
    Fatal(ErrorCode),
    /// A partition has no offset to begin at and `auto.offset.reset` is none.
    NoOffset(TopicPartition),
    /// A topic cannot be read.
    TopicError(Str, ErrorCode),
    /// A batch could not be read. The position stays before it, and it is fetched again after a
    /// pause, unless the caller seeks or calls [`Consumer::skip_unreadable`].
    Corrupt(TopicPartition, String),
    /// The outcome of a commit of these offsets. Without an error all of them are committed.
    Committed {
        offsets: Vec<(TopicPartition, i64)>,
        error: Option<ErrorCode>,
    },
}

/// A consumer's state for one assigned partition, including the next offsets to fetch and to
/// commit, and whether it is paused.
#[derive(Clone, Debug)]
struct Position {
    /// The topic that the offsets belong to, once the metadata has named it.
    topic_id: Option<Uuid>,
    /// The deleted topic of this name, which a broker with old metadata may still report.
    previous_topic_id: Option<Uuid>,
    /// The offset that the leader did not have, until another is found.
    out_of_range: Option<i64>,
    /// The end of the last fetched range from which compaction had removed records.
    compacted_end: Option<i64>,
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
    /// The request that is to find or validate this position. A response to any other is about an
    /// earlier position of the partition.
    awaited: Option<RequestId>,
    /// The leader epoch up to which the position is known to be on the leader's log (KIP-320).
    validated_epoch: i32,
    /// The time since which the metadata's leader epoch has been below the committed one.
    doubted_since: Option<Instant>,
    /// The high watermark, or the last stable offset with `read_committed`.
    readable_end: Option<i64>,
    /// Whether fetching is paused.
    paused: bool,
    /// Whether fetching is paused and the buffered records are withheld too.
    is_held: bool,
    /// Whether the partition is being revoked, once the caller has finished with it.
    is_revoking: bool,
    /// Records were handed out since the last [`Consumer::take_group_offsets`].
    has_new_progress: bool,
    /// Fetches name partitions in the order of this number.
    fetch_rank: u64,
    /// The size of the last batch that a response has had only the beginning of. Later fetches
    /// have room for it, since a broker exceeds the limit only for one partition at a time.
    cut_batch_bytes: i32,
    buffer: Buffer,
    not_before: Instant,
}

impl Position {
    /// Creates the state of a partition whose starting offset is still to be found. `look_up` is
    /// the timestamp to ask ListOffsets for; with `None` the group's committed offset is used.
    fn new(look_up: Option<i64>) -> Self {
        Self {
            topic_id: None,
            previous_topic_id: None,
            out_of_range: None,
            compacted_end: None,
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
            is_held: false,
            is_revoking: false,
            has_new_progress: false,
            fetch_rank: 0,
            cut_batch_bytes: 0,
            buffer: Buffer::default(),
            not_before: Instant(0),
        }
    }

    /// Moves the consumer's position in a partition to `offset`, discarding buffered records.
    /// `epoch` is the leader epoch of the record before that offset.
    fn begin_at(&mut self, offset: i64, epoch: i32) {
        self.fetch = Some(offset);
        self.consumed = Some(offset);
        self.look_up = None;
        self.fetched_epoch = epoch;
        self.consumed_epoch = epoch;
        self.validated_epoch = -1;
        self.awaited = None;
        self.doubted_since = None;
        self.not_before = Instant(0);
        self.buffer = Buffer::default();
    }

    /// Drops the buffered records, and moves the fetch offset back to the consumed offset so that
    /// they are fetched again.
    fn rewind(&mut self) {
        if self.fetch.is_some() {
            self.fetch = self.consumed;
            self.fetched_epoch = self.consumed_epoch;
        }
        self.buffer = Buffer::default();
    }

    /// Tells whether polls must skip this partition. That is so while it is suspended by
    /// `Consumer::hold`, is being revoked, or is stuck at an unreadable batch.
    fn is_withheld(&self) -> bool {
        self.is_held || self.is_revoking || self.buffer.is_unreadable()
    }
}

/// A Kafka consumer without IO.
///
/// Create it with [`Consumer::subscribe`] or [`Consumer::assign`]. Pass socket events to
/// [`Consumer::handle`], call [`Consumer::tick`] at [`Consumer::deadline`], and after each call
/// carry out the effects of [`Consumer::session`]. Records come from [`Consumer::poll`], and errors
/// and assignments from [`Consumer::take_events`]. To stop, call [`Consumer::close`] and keep
/// driving it until [`Consumer::is_closed`].
#[derive(Clone, Debug)]
pub struct Consumer {
    config: ConsumerConfig,
    session: Session,
    membership: Option<Membership>,
    positions: BTreeMap<TopicPartition, Position>,
    options: ConsumerOptions,
    /// The partitions with buffered records, in the order of their turns.
    ready: VecDeque<TopicPartition>,
    /// The number of records polled from the first ready partition in its current turn.
    turn_records: usize,
    last_fetch_rank: u64,
    /// Fetching waits for the caller to take records.
    is_buffer_full: bool,
    needs_tick: bool,
    /// The codecs of the last tick: batches are decompressed when they are polled.
    compressors: Compressors,
    rebalances: Option<Rebalances>,
    chosen_commits: ExplicitCommits,
    /// A partition was revoked before [`Consumer::take_group_offsets`] returned its progress.
    has_lost_progress: bool,
    events: Vec<ConsumerEvent>,
    /// The gaps not yet taken; `None` unless the caller has turned their reports on.
    gaps: Option<Vec<Gap>>,
    asked: SmallMap<RequestId, InFlightRequest>,
    /// The brokers with a fetch in flight.
    fetching: SmallSet<i32>,
    idle_leaders: SmallMap<i32, IdleLeader>,
    next_auto_commit: Instant,
    commits_under_way: usize,
    /// Whether an eager rebalance is in progress, during which no records are handed out.
    suspended: bool,
    /// The generation of the current assignment.
    generation_id: i32,
    /// The commit before the member joins again, or leaves.
    last_commit: Option<FinalCommit>,
    /// Whether the consumer has no group and reads all partitions of its topics.
    has_whole_topics: bool,
    closing: bool,
    leaving: Option<RequestId>,
    /// The topics whose error has been reported.
    told: SmallSet<Str>,
}

/// A request in flight, with the context needed to handle its response.
#[derive(Clone, Debug)]
enum InFlightRequest {
    Fetch(i32, BTreeMap<TopicPartition, i64>),
    ListOffsets(Vec<TopicPartition>),
    Committed(Vec<TopicPartition>),
    /// The offsets, and the member's generation.
    Commit(Vec<(TopicPartition, i64)>, i32),
    /// An OffsetForLeaderEpoch request, with each partition's current leader epoch when it was
    /// sent.
    EpochEnds(Vec<(TopicPartition, i32)>),
}

impl Consumer {
    /// Creates a consumer of whole topics, in a group if the configuration names one.
    pub fn subscribe(config: ConsumerConfig, topics: Vec<Str>) -> Self {
        let membership = config
            .membership
            .clone()
            .map(|group| Membership::new(group, topics.clone()));
        let mut consumer = Self::new(config, membership);
        consumer.has_whole_topics = consumer.membership.is_none();
        consumer
            .session
            .want_topics(Instant(0), Topics::Named(topics), true);
        consumer
    }

    /// Sets the group protocol, as `group.protocol` does. Call it before the consumer's first tick.
    pub fn with_protocol(mut self, protocol: GroupProtocol) -> Self {
        self.membership = self
            .membership
            .map(|membership| membership.with_protocol(protocol));
        self
    }

    /// Sets the limit of buffered records and the backoff for coordinator lookups. Call it before
    /// the first tick.
    #[must_use]
    pub fn with_options(mut self, options: ConsumerOptions) -> Self {
        if let Some(membership) = &mut self.membership {
            membership.set_coordinator_backoff(options.coordinator_backoff_ms);
        }
        Self { options, ..self }
    }

    /// Changes a group member's subscription, for example when a pattern matches other topics.
    pub fn subscribe_to(&mut self, topics: Vec<Str>) {
        if let Some(membership) = &mut self.membership {
            membership.subscribe(topics);
        }
    }

    /// Creates a consumer of the given partitions, without a group. Each begins at its offset (−2
    /// for the beginning, −1 for the end), or else as `auto.offset.reset` says.
    pub fn assign(config: ConsumerConfig, partitions: Vec<(TopicPartition, Option<i64>)>) -> Self {
        let mut consumer = Self::new(
            ConsumerConfig {
                membership: None,
                ..config
            },
            None,
        );
        let mut topics: Vec<Str> = partitions
            .iter()
            .map(|(TopicPartition { topic, .. }, _)| topic.clone())
            .collect();
        topics.sort_unstable();
        topics.dedup();
        consumer
            .session
            .want_topics(Instant(0), Topics::Named(topics), true);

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

    /// Creates a Kafka consumer with no partitions assigned yet. `membership` is `None` if it does
    /// not join a consumer group.
    fn new(config: ConsumerConfig, membership: Option<Membership>) -> Self {
        Self {
            session: Session::new(config.session.clone()),
            config,
            membership,
            positions: BTreeMap::new(),
            options: ConsumerOptions::default(),
            ready: VecDeque::new(),
            turn_records: 0,
            last_fetch_rank: 0,
            is_buffer_full: false,
            needs_tick: false,
            compressors: Compressors::default(),
            rebalances: None,
            chosen_commits: ExplicitCommits::default(),
            has_lost_progress: false,
            events: Vec::new(),
            gaps: None,
            asked: SmallMap::new(),
            fetching: SmallSet::new(),
            idle_leaders: SmallMap::new(),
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

    /// Replaces the consumer's client session with `session`, to reuse the cluster metadata that
    /// `session` already has. The metadata of this consumer's topics is then requested through it.
    pub fn over(self, mut session: Session, now: Instant) -> Self {
        session.want_topics(now, self.session.topics().clone(), true);
        self.following(session)
    }

    /// Makes the consumer use an existing client `session` that tracks the metadata of all topics.
    /// The session is not narrowed to the consumer's own topics.
    pub fn following(mut self, session: Session) -> Self {
        self.session = session;
        self
    }

    /// Returns the ListOffsets timestamp for `auto.offset.reset`; `None` if the policy is not to
    /// reset.
    fn reset_timestamp(&self) -> Option<i64> {
        match self.config.auto_offset_reset {
            AutoOffsetReset::Earliest => Some(-2),
            AutoOffsetReset::Latest => Some(-1),
            AutoOffsetReset::None => None,
        }
    }

    /// Returns the consumer's session, which holds the cluster's metadata and the connections to
    /// the brokers.
    pub fn session(&mut self) -> &mut Session {
        &mut self.session
    }

    /// Returns the assigned partitions.
    pub fn assignment(&self) -> impl Iterator<Item = &TopicPartition> {
        self.positions.keys()
    }

    /// Returns the member id and generation, or `None` without a group.
    pub fn group_identity(&self) -> Option<(Str, i32)> {
        self.membership.as_ref().map(Membership::identity)
    }

    /// Returns the next offset to hand out, or `None` if the partition has no position yet.
    pub fn position(&self, partition: &TopicPartition) -> Option<i64> {
        self.positions.get(partition)?.consumed
    }

    /// Returns the leader epoch of the record before [`Consumer::position`], or −1. Commit it with
    /// the offset.
    pub fn position_epoch(&self, partition: &TopicPartition) -> i32 {
        self.positions
            .get(partition)
            .map_or(-1, |position| position.consumed_epoch)
    }

    /// Tells whether `take_events` would return any events. Polling for records may queue a new
    /// one.
    pub fn has_events(&self) -> bool {
        !self.events.is_empty()
    }

    /// Takes the events since the last call.
    pub fn take_events(&mut self) -> Vec<ConsumerEvent> {
        std::mem::take(&mut self.events)
    }

    /// Moves a partition's position to `offset` and drops its buffered records.
    pub fn seek(&mut self, partition: &TopicPartition, offset: i64) {
        self.seek_to(partition, Offset::At(offset));
    }

    /// Drops a partition's pending `NoOffset` and `Corrupt` events, which no longer apply once the
    /// caller seeks or unassigns it.
    fn drop_error_events(&mut self, partition: &TopicPartition) {
        self.events.retain(
            |event| !matches!(event, ConsumerEvent::NoOffset(of) | ConsumerEvent::Corrupt(of, _) if of == partition),
        );
    }

    /// Tells whether [`Consumer::tick`] should be called again, because a poll has created work
    /// since the last tick.
    pub fn needs_tick(&self) -> bool {
        self.needs_tick
    }

    /// Pauses or resumes fetching a partition. Buffered records are still handed out.
    pub fn pause(&mut self, partition: &TopicPartition, paused: bool) {
        if let Some(position) = self.positions.get_mut(partition) {
            position.paused = paused;
        }
    }

    /// Starts the last commit, after which the consumer leaves its group. [`Consumer::is_closed`]
    /// tells when that is done.
    pub fn close(&mut self, now: Instant) {
        if self.closing {
            return;
        }
        self.closing = true;
        if let Some(membership) = &mut self.membership {
            membership.hold();
        }
        self.last_commit = Some(FinalCommit::with_deadline(now.plus_ms(CLOSE_TIMEOUT_MS)));
        self.drive_final_commit(now);
    }

    /// Continues closing the consumer by advancing its final offset commit, which may first have to
    /// find the group's coordinator.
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
        self.send_queued_commit(now);
        self.drive_final_commit(now);
    }

    /// Starts leaving the consumer's group, if it has one.
    fn leave(&mut self, now: Instant) {
        if let Some(membership) = &mut self.membership {
            self.leaving = membership.leave(now, &mut self.session);
        }
    }

    /// Tells whether [`Consumer::close`] has completed: the final offset commit has finished, and
    /// the consumer has left its group.
    pub fn is_closed(&self) -> bool {
        self.closing
            && self.last_commit.is_none()
            && self.commits_under_way == 0
            && self.leaving.is_none()
    }

    /// Handles an event on one of the consumer's connections, and then runs the work that is due.
    pub fn handle(&mut self, now: Now, compressors: &Compressors, event: LinkEvent) {
        self.session.handle(now.monotonic, event);
        self.tick(now, compressors);
    }

    /// Handles the consumer's responses, and sends the heartbeats, commits and fetches that are
    /// due. Call it when its deadline is reached, and also after [`Consumer::poll`].
    pub fn tick(&mut self, now: Now, compressors: &Compressors) {
        let at = now.monotonic;
        self.compressors = *compressors;
        self.needs_tick = false;
        self.session.tick(at);
        for position in self.positions.values_mut() {
            position.retry_unreadable(at);
            if position.not_before <= at {
                position.not_before = Instant(0);
            }
        }

        for reply in self.session.take_replies(at) {
            if self.leaving == Some(reply.id) {
                self.leaving = None;
            }
            let mine = self
                .membership
                .as_mut()
                .is_some_and(|m| m.take_reply(at, &mut self.session, &reply));
            if !mine {
                self.handle_reply(at, &reply);
            }
        }

        if self.closing {
            return self.go_on_closing(at);
        }
        self.report_topic_errors();
        let is_resting = self.options.rests_when_idle && self.is_long_idle(at);
        if let Some(membership) = &mut self.membership {
            membership.is_resting = is_resting;
            membership.tick(at, &mut self.session);
            for event in membership.take_events() {
                self.handle_membership_event(at, event);
            }
        } else if self.has_whole_topics {
            self.adopt_whole_topics();
        }

        self.send_queued_commit(at);
        self.drive_final_commit(at);
        if self.is_auto_committing() && self.next_auto_commit <= at {
            self.next_auto_commit = at.plus_ms(self.config.auto_commit_interval_ms);
            self.commit(at);
        }

        self.find_gaps();
        self.find_committed(at);
        self.find_positions(at);
        self.validate_positions(at);
        self.fetch(at);
    }

    /// Returns the time at which [`Consumer::tick`] is due.
    pub fn deadline(&self) -> Option<Instant> {
        let membership = self.membership.as_ref().and_then(Membership::deadline);
        let membership = if !self.closing || self.last_commit.is_some() {
            membership
        } else {
            None
        };
        let commit = self.is_auto_committing().then_some(self.next_auto_commit);
        let last_commit = self.final_commit_deadline();
        let backoffs = self.positions.values().map(|position| position.not_before);
        let backoffs = backoffs
            .filter(|at| !self.closing && (1..u64::MAX).contains(&at.0))
            .min();
        let unreadable = if self.events.is_empty() {
            None
        } else {
            self.needs_tick.then_some(Instant(0))
        };

        let chosen = self.chosen_commits.deadline();
        let all = [
            membership,
            commit,
            last_commit,
            chosen,
            backoffs,
            unreadable,
            self.session.deadline(),
        ];
        all.into_iter().flatten().min()
    }

    /// Emits a `TopicError` event for each topic whose metadata has a non-retriable error. A topic
    /// that was already reported is skipped.
    fn report_topic_errors(&mut self) {
        for (name, topic) in &self.session.cluster().topics {
            if let Some(error) = topic.error.filter(|error| !error.is_retriable())
                && self.told.insert(name.clone())
            {
                self.events
                    .push(ConsumerEvent::TopicError(name.clone(), error));
            }
        }
    }

    /// Assigns all partitions of the subscribed topics, new ones too, to a consumer without a
    /// group.
    fn adopt_whole_topics(&mut self) {
        let look_up = self.reset_timestamp();
        let mut assigned = Vec::new();
        for (name, topic) in &self.session.cluster().topics {
            let partitions = topic
                .partitions
                .keys()
                .map(|index| TopicPartition::new(name.clone(), *index));
            assigned.extend(partitions.filter(|partition| !self.positions.contains_key(partition)));
        }
        if assigned.is_empty() {
            return;
        }
        for partition in &assigned {
            self.positions
                .insert(partition.clone(), Position::new(look_up));
        }

        self.notify_rebalance(Rebalance::Assigned(assigned));
        let assigned = self.positions.keys().cloned().collect();
        self.events.push(ConsumerEvent::Assigned(assigned));
    }

    /// Passes a reply to the handler of the request that it answers, such as a fetch, an offset
    /// lookup or a commit.
    fn handle_reply(&mut self, now: Instant, reply: &Reply) {
        match self.asked.remove(&reply.id) {
            Some(InFlightRequest::Fetch(leader, partitions)) => {
                self.fetching.remove(&leader);
                let is_empty = self.handle_fetch_response(now, &partitions, reply);
                self.note_fetch(now, leader, is_empty);
            }
            Some(InFlightRequest::ListOffsets(mut partitions)) => {
                partitions.retain(|partition| self.accept_lookup_reply(partition, reply));
                self.handle_list_offsets_response(now, &partitions, reply);
            }
            Some(InFlightRequest::Committed(mut partitions)) => {
                partitions.retain(|partition| self.accept_lookup_reply(partition, reply));
                self.handle_offset_fetch_response(now, &partitions, reply);
            }
            Some(InFlightRequest::Commit(offsets, generation_id)) => {
                self.handle_commit_response(now, offsets, generation_id, reply);
            }
            Some(InFlightRequest::EpochEnds(mut asked)) => {
                asked.retain(|(partition, _)| self.accept_lookup_reply(partition, reply));
                self.handle_epoch_end_offsets(now, &asked, reply);
            }
            None => {}
        }
    }

    /// Delays the partition's next request by the retry backoff, and schedules a metadata refresh.
    fn back_off(&mut self, now: Instant, partition: &TopicPartition) {
        let until = now.plus_ms(self.config.session.retry_backoff_ms);
        if let Some(position) = self.positions.get_mut(partition) {
            position.not_before = until;
        }
        self.session.refresh_after_backoff(now);
    }

    /// Handles an out-of-range fetch offset by discarding the partition's position and buffered
    /// records, so that `auto.offset.reset` applies. Without a reset policy, stops fetching the
    /// partition and reports `NoOffset`.
    fn handle_out_of_range(&mut self, partition: &TopicPartition) {
        let look_up = self.reset_timestamp();
        if look_up.is_none() {
            self.events.push(ConsumerEvent::NoOffset(partition.clone()));
        }
        if let Some(position) = self.positions.get_mut(partition) {
            position.out_of_range = position.consumed;
            position.fetch = None;
            position.look_up = look_up;
            position.buffer = Buffer::default();
            position.not_before = if look_up.is_none() {
                Instant(u64::MAX)
            } else {
                position.not_before
            };
        }
    }
}
