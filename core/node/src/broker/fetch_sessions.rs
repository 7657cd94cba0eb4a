//! Incremental fetch sessions (KIP-227): requests and responses carry only changed partitions.
//!
//! Sessions live with the connection that opened them; a client that reconnects is told
//! `FETCH_SESSION_ID_NOT_FOUND` and opens another, as after an eviction.
//!
//! A request handles only its session's *active* partitions. One that has nothing to read becomes
//! idle, and keeps its watch at its shard. It is active again once that watch reports a change, or
//! a request names it. All watches are renewed after a change of the metadata, and at an interval
//! that lets an idle follower count as caught up.

use ottla_base::ids::ShardId;
use ottla_base::rng::Rng;
use ottla_base::small_map::SmallSet;
use ottla_base::time::Instant;
use ottla_base::tree::{BTreeMap, BTreeSet};
use ottla_protocol::messages::fetch_request::{FetchPartition, FetchRequest, FetchTopic};
use ottla_protocol::{ErrorCode, Str, Uuid};

use crate::partition::api::{Bounds, Reader};
use crate::request::bounds::USUAL_NAME_BYTES;

/// A session unused for this long may be evicted for a new one
/// (`min.incremental.fetch.session.eviction.ms`).
const EVICTION_MS: i64 = 120_000;
/// The most sessions of one connection. Clients have one for each broker that they fetch from.
const SESSIONS_MAX: usize = 8;
/// The most partitions in all sessions of one connection: more than any broker leads, and few
/// enough to keep in memory.
const PARTITIONS_MAX: usize = 100_000;
const INVALID_SESSION_ID: i32 = 0;
const INITIAL_EPOCH: i32 = 0;
const FINAL_EPOCH: i32 = -1;

/// One partition of a Fetch request, with its offset and limits.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct RequestedPartition {
    /// The topic's name (up to version 12).
    pub topic: Str,
    /// The topic's id (from version 13).
    pub topic_id: Uuid,
    /// The partition's index.
    pub partition: i32,
    /// First offset wanted.
    pub fetch_offset: i64,
    /// The leader epoch that the client knows; −1 if it sends none.
    pub current_leader_epoch: i32,
    /// The epoch of the last fetched record; −1 if the client sends none.
    pub last_fetched_epoch: i32,
    /// The follower's log start offset; −1 for consumers.
    pub log_start_offset: i64,
    /// The most bytes to return for this partition.
    pub max_bytes: i32,
}

/// The fetch session that a request resolved to: its id, and whether the response is incremental.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Resolved {
    /// The session id for the response; 0 without a session.
    pub session_id: i32,
    /// Whether unchanged partitions are left out of the response.
    pub incremental: bool,
}

/// An incremental fetch session (KIP-227): its epoch, its cached partitions, and which of them the
/// next request must read.
#[derive(Clone, Debug, Default)]
struct Session {
    /// Epoch that the next request must carry.
    epoch: i32,
    by_id: bool,
    /// The partitions by their indexes, which order them and identify them in reports.
    partitions: BTreeMap<usize, CachedPartition>,
    indexes: BTreeMap<Key, usize>,
    next_index: usize,
    active: BTreeSet<usize>,
    last_used: Instant,
}

/// A partition of a fetch session, as last requested and last reported.
#[derive(Clone, Debug)]
struct CachedPartition {
    wanted: RequestedPartition,
    /// The partition's offsets in the last response.
    answered: Option<Bounds>,
}

/// The state of a fetch session from before a response was built. It is restored if that response
/// is never sent.
#[derive(Clone, Debug)]
pub(crate) struct Unanswered {
    resolved: Resolved,
    before: Vec<(usize, CachedPartition)>,
}

/// A fetch session's subscription to changes in its partitions. Until it expires, the shards that
/// own those partitions notify the connection of changes. It applies only to the session and the
/// consumer or follower for which it was made.
#[derive(Clone, Debug)]
pub(crate) struct Watching {
    pub session_id: i32,
    pub reader: Reader,
    /// The request that last renewed the watches. Reports for earlier requests are stale.
    pub since: u64,
    pub until: Instant,
}

/// The incremental fetch sessions (KIP-227) of one connection.
#[derive(Clone, Debug)]
pub(crate) struct FetchSessions {
    sessions: BTreeMap<i32, Session>,
    watching: Option<Watching>,
    /// The shards at which the connection may have watches.
    pub(crate) watched_shards: SmallSet<ShardId>,
    slots_max: usize,
    rng: Rng,
}

impl FetchSessions {
    /// Creates an empty cache for `slots_max` sessions, capped at `SESSIONS_MAX`.
    pub(crate) fn new(slots_max: i32, rng: Rng) -> Self {
        let slots_max = usize::try_from(slots_max).unwrap_or(0).min(SESSIONS_MAX);
        Self {
            sessions: BTreeMap::new(),
            watching: None,
            watched_shards: SmallSet::new(),
            slots_max,
            rng,
        }
    }

    /// Opens, updates or closes the fetch session that a Fetch request names. Returns the session
    /// id for the response, and whether the fetch is incremental.
    pub(crate) fn resolve(
        &mut self,
        now: Instant,
        request: &FetchRequest,
        version: i16,
    ) -> Result<Resolved, ErrorCode> {
        let by_id = version >= 13;
        // No topic has such a name, which a session would keep and repeat in every answer.
        let has_long_name = request
            .topics
            .iter()
            .any(|topic| topic.topic.len() > USUAL_NAME_BYTES);
        if request.session_epoch == FINAL_EPOCH || request.session_epoch == INITIAL_EPOCH {
            // A full fetch closes the session that it names.
            self.sessions.remove(&request.session_id);
            let session_id = if request.session_epoch == FINAL_EPOCH || has_long_name {
                INVALID_SESSION_ID
            } else {
                self.open(now, by_id, requested_partitions(&request.topics))
            };
            return Ok(Resolved {
                session_id,
                incremental: false,
            });
        }

        let session = self
            .sessions
            .get_mut(&request.session_id)
            .ok_or(ErrorCode::FetchSessionIdNotFound)?;
        if session.epoch != request.session_epoch {
            return Err(ErrorCode::InvalidFetchSessionEpoch);
        }
        if session.by_id != by_id {
            return Err(ErrorCode::FetchSessionTopicIdError);
        }

        session.epoch = if session.epoch == i32::MAX {
            1
        } else {
            session.epoch + 1
        };
        session.last_used = now;
        session.change(request);

        let is_empty = session.partitions.is_empty();
        if self.partition_count() > PARTITIONS_MAX || has_long_name {
            self.sessions.remove(&request.session_id);
            return Err(ErrorCode::FetchSessionIdNotFound);
        }
        if is_empty {
            self.sessions.remove(&request.session_id);
        }

        Ok(Resolved {
            session_id: if is_empty {
                INVALID_SESSION_ID
            } else {
                request.session_id
            },
            incremental: true,
        })
    }

    /// Renews the watch that tells this connection which partitions of its fetch session have
    /// changed. An incremental Fetch keeps a watch that is still valid; otherwise `next` replaces
    /// it. Returns true if replaced: the caller must then cancel the old watch, and the Fetch reads
    /// all the session's partitions.
    pub(crate) fn renew_watches(
        &mut self,
        now: Instant,
        resolved: Resolved,
        next: Watching,
    ) -> bool {
        let is_valid = |last: &Watching| {
            last.session_id == next.session_id
                && last.reader == next.reader
                && now < last.until.min(next.until)
        };
        if resolved.incremental && self.watching.as_ref().is_some_and(is_valid) {
            return false;
        }
        if let Some(session) = self.sessions.get_mut(&next.session_id) {
            session.active.extend(session.partitions.keys());
        }
        self.watching = Some(next);
        true
    }

    /// Forces this connection's next Fetch to check every partition's permissions and leader again.
    /// Normally a fetch session skips an idle partition until a watch on it reports a change.
    pub(crate) fn expire_watches(&mut self) {
        if let Some(watching) = &mut self.watching {
            watching.until = Instant(0);
        }
    }

    /// Tells whether the connection must renew its request that shards notify it of changes to its
    /// fetched partitions. Also true if it has made no such request.
    pub(crate) fn have_watches_expired(&self, now: Instant) -> bool {
        self.watching
            .as_ref()
            .is_none_or(|watching| watching.until <= now)
    }

    /// Returns the partitions that a Fetch must read, in order, each with its position in the fetch
    /// session or request. A session leaves out partitions that are known to have nothing new.
    pub(crate) fn active(
        &self,
        resolved: Resolved,
        request: &FetchRequest,
    ) -> Vec<(usize, RequestedPartition)> {
        match self.sessions.get(&resolved.session_id) {
            Some(session) => {
                let wanted =
                    |index: &usize| Some((*index, session.partitions.get(index)?.wanted.clone()));
                session.active.iter().filter_map(wanted).collect()
            }
            None if resolved.incremental => Vec::new(),
            None => requested_partitions(&request.topics)
                .into_iter()
                .enumerate()
                .collect(),
        }
    }

    /// Tells whether the fetch session has idle partitions. These had nothing to read, so later
    /// fetches skip them.
    pub(crate) fn has_idle(&self, resolved: Resolved) -> bool {
        self.sessions
            .get(&resolved.session_id)
            .is_some_and(|session| session.active.len() < session.partitions.len())
    }

    /// Returns the fetch parameters, such as the fetch offset, of the partition at `index` in the
    /// fetch session that `resolved` identifies.
    pub(crate) fn wanted(&self, resolved: Resolved, index: usize) -> Option<&RequestedPartition> {
        let session = self.sessions.get(&resolved.session_id)?;
        Some(&session.partitions.get(&index)?.wanted)
    }

    /// Marks the fetch session's partition at `index` as idle, so that later fetches skip it. It
    /// becomes active again when its shard reports a change, or when the client updates that
    /// partition in a request.
    pub(crate) fn set_idle(&mut self, resolved: Resolved, index: usize) {
        if let Some(session) = self.sessions.get_mut(&resolved.session_id) {
            session.active.remove(&index);
        }
    }

    /// Marks the fetch session's partitions at `indexes` to be read again, after a shard has
    /// reported that they changed. `request` is the id of the request that asked the shard to watch
    /// them. Returns false, ignoring the report, if that watch has since ended.
    pub(crate) fn reported(&mut self, request: u64, indexes: impl Iterator<Item = usize>) -> bool {
        let Some(watching) = &self.watching else {
            return false;
        };
        if request < watching.since {
            return false;
        }

        if let Some(session) = self.sessions.get_mut(&watching.session_id) {
            session
                .active
                .extend(indexes.filter(|index| session.partitions.contains_key(index)));
        }
        true
    }

    /// Saves the fetch session's state for the partitions at `indexes`. The copy lets the session
    /// be rolled back if the response is withheld, as when it is throttled.
    pub(crate) fn unanswered(
        &self,
        resolved: Resolved,
        indexes: impl Iterator<Item = usize>,
    ) -> Unanswered {
        let session = self.sessions.get(&resolved.session_id);
        let before =
            indexes.filter_map(|index| Some((index, session?.partitions.get(&index)?.clone())));
        Unanswered {
            resolved,
            before: before.collect(),
        }
    }

    /// Restores a fetch session after a response was built for it but will not be sent. Returns the
    /// session id to use in the replacement response. A session that a full fetch has just created
    /// is removed instead, which gives `INVALID_SESSION_ID`.
    pub(crate) fn take_back(&mut self, Unanswered { resolved, before }: Unanswered) -> i32 {
        if !resolved.incremental {
            self.sessions.remove(&resolved.session_id);
            return INVALID_SESSION_ID;
        }
        let Some(session) = self.sessions.get_mut(&resolved.session_id) else {
            return INVALID_SESSION_ID;
        };

        for (index, cached) in before {
            session.put(index, cached);
        }
        resolved.session_id
    }

    /// Remembers the offsets, such as the high watermark, last reported for a fetch session's
    /// partition at `index`. Returns true if the response must include the partition: its offsets
    /// have changed, or it is in no session.
    pub(crate) fn update_bounds(
        &mut self,
        resolved: Resolved,
        index: usize,
        bounds: Option<Bounds>,
    ) -> bool {
        let cached = self
            .sessions
            .get_mut(&resolved.session_id)
            .and_then(|session| session.partitions.get_mut(&index));
        cached.is_none_or(|cached| std::mem::replace(&mut cached.answered, bounds) != bounds)
    }

    /// Moves a partition that has just returned records to the back of its fetch session, so that
    /// it cannot starve the other partitions.
    pub(crate) fn rotate(&mut self, resolved: Resolved, index: usize) {
        if let Some(session) = self.sessions.get_mut(&resolved.session_id)
            && let Some(cached) = session.partitions.remove(&index)
        {
            session.push(cached);
        }
    }

    /// Returns the number of partitions in all sessions.
    fn partition_count(&self) -> usize {
        self.sessions
            .values()
            .map(|session| session.partitions.len())
            .sum()
    }

    /// Creates a fetch session for the partitions in `wanted`, evicting a long-idle session if
    /// necessary. `by_id` tells whether the client names topics by id. Returns the session's id, or
    /// `INVALID_SESSION_ID` if there is no room.
    fn open(&mut self, now: Instant, by_id: bool, wanted: Vec<RequestedPartition>) -> i32 {
        if wanted.len().saturating_add(self.partition_count()) > PARTITIONS_MAX {
            return INVALID_SESSION_ID;
        }

        if self.sessions.len() >= self.slots_max {
            let oldest = self
                .sessions
                .iter()
                .min_by_key(|(_, session)| session.last_used);
            match oldest {
                Some((&id, session)) if now.ms_since(session.last_used) > EVICTION_MS => {
                    self.sessions.remove(&id);
                }
                _ => return INVALID_SESSION_ID,
            }
        }

        let id = loop {
            let id = i32::try_from(self.rng.below(i32::MAX as u64 - 1) + 1).unwrap_or(1);
            if !self.sessions.contains_key(&id) {
                break id;
            }
        };
        let mut session = Session {
            epoch: 1,
            by_id,
            last_used: now,
            ..Session::default()
        };
        for wanted in wanted {
            session.push(CachedPartition {
                wanted,
                answered: None,
            });
        }
        self.sessions.insert(id, session);
        id
    }
}

impl Resolved {
    /// Tells whether the Fetch request belongs to a fetch session.
    pub(crate) fn has_session(self) -> bool {
        self.session_id != INVALID_SESSION_ID
    }
}

impl Session {
    /// Applies an incremental request's added, updated and forgotten partitions.
    fn change(&mut self, request: &FetchRequest) {
        for wanted in requested_partitions(&request.topics) {
            let index = self.indexes.get(&wanted.key()).copied();
            self.active.extend(index);
            match index.and_then(|index| self.partitions.get_mut(&index)) {
                Some(cached) => cached.wanted = wanted,
                None => self.push(CachedPartition {
                    wanted,
                    answered: None,
                }),
            }
        }

        for topic in &request.forgotten_topics_data {
            for partition in &topic.partitions {
                let key = (*partition, topic.topic_id, topic.topic.clone());
                if let Some(index) = self.indexes.remove(&key) {
                    self.partitions.remove(&index);
                    self.active.remove(&index);
                }
            }
        }
    }

    /// Adds a partition at the end of the session's order, and marks it to be read by the next
    /// fetch.
    fn push(&mut self, cached: CachedPartition) {
        self.put(self.next_index, cached);
        self.next_index = self.next_index.wrapping_add(1);
    }

    /// Stores a partition at `index`, replacing its earlier entry, and marks it to be read by the
    /// next fetch.
    fn put(&mut self, index: usize, cached: CachedPartition) {
        if let Some(former) = self.indexes.insert(cached.wanted.key(), index) {
            self.partitions.remove(&former);
            self.active.remove(&former);
        }
        self.partitions.insert(index, cached);
        self.active.insert(index);
    }
}

/// A partition's number, and its topic's id and name. Each version leaves one of those two empty.
type Key = (i32, Uuid, Str);

impl RequestedPartition {
    /// Returns the partition index, topic id and topic name, which identify the partition in a
    /// fetch session.
    fn key(&self) -> Key {
        (self.partition, self.topic_id, self.topic.clone())
    }
}

/// Lists a Fetch request's partitions in order. One that is named twice stays at its first place in
/// the list, but takes its offset and limits from its last entry.
fn requested_partitions(topics: &[FetchTopic]) -> Vec<RequestedPartition> {
    let count = topics.iter().map(|topic| topic.partitions.len()).sum();
    let mut wanted: Vec<RequestedPartition> = Vec::with_capacity(count);
    let may_repeat = may_repeat_partitions(topics);
    let mut places = BTreeMap::new();
    for topic in topics {
        let name = topic.topic.detached();
        for partition in &topic.partitions {
            let new = RequestedPartition {
                topic: name.clone(),
                topic_id: topic.topic_id,
                partition: partition.partition,
                fetch_offset: partition.fetch_offset,
                current_leader_epoch: partition.current_leader_epoch,
                last_fetched_epoch: partition.last_fetched_epoch,
                log_start_offset: partition.log_start_offset,
                max_bytes: partition.partition_max_bytes,
            };
            if !may_repeat {
                wanted.push(new);
                continue;
            }

            let place = *places
                .entry((&*topic.topic, topic.topic_id, new.partition))
                .or_insert(wanted.len());
            match wanted.get_mut(place) {
                Some(before) => *before = new,
                None => wanted.push(new),
            }
        }
    }
    wanted
}

/// Returns `false` if no partition can be named twice, as in nearly every request: each topic
/// stands once, with partitions whose numbers differ in their last ten bits.
fn may_repeat_partitions(topics: &[FetchTopic]) -> bool {
    let mut names = BTreeSet::new();
    for topic in topics {
        if topics.len() > 1 && !names.insert((topic.topic_id, &topic.topic)) {
            return true;
        }

        let mut seen = [0_u64; 16];
        for FetchPartition { partition, .. } in &topic.partitions {
            let word = &mut seen[(partition >> 6 & 15) as usize];
            let bit = 1 << (partition & 63);
            if *word & bit != 0 {
                return true;
            }
            *word |= bit;
        }
    }
    false
}

#[cfg(test)]
mod tests {
    use ottla_protocol::messages::fetch_request::ForgottenTopic;

    use super::*;
    use crate::partition::api::Isolation;

    const VERSION: i16 = 13;

    fn request(
        session_id: i32,
        session_epoch: i32,
        partitions: std::ops::Range<i32>,
    ) -> FetchRequest {
        let partition = |partition| FetchPartition {
            partition,
            ..FetchPartition::default()
        };
        let partitions = partitions.map(partition).collect();
        let topic = FetchTopic {
            topic_id: Uuid::from_u128(7),
            partitions,
            ..FetchTopic::default()
        };
        FetchRequest {
            session_id,
            session_epoch,
            topics: vec![topic],
            ..FetchRequest::default()
        }
    }

    fn sessions() -> FetchSessions {
        FetchSessions::new(1_000, Rng::from_seed(1))
    }

    fn resolve(
        sessions: &mut FetchSessions,
        request: &FetchRequest,
    ) -> Result<Resolved, ErrorCode> {
        sessions.resolve(Instant(0), request, VERSION)
    }

    fn partitions(sessions: &mut FetchSessions, request: &FetchRequest) -> Vec<i32> {
        let resolved = resolve(sessions, request).unwrap();
        let reader = Reader {
            isolation: Isolation::LogEnd,
            replica: None,
            leader_only: false,
            place: None,
            is_peer: false,
        };
        let watching = Watching {
            session_id: resolved.session_id,
            reader,
            since: 1,
            until: Instant(1),
        };
        sessions.renew_watches(Instant(0), resolved, watching);
        sessions
            .active(resolved, request)
            .iter()
            .map(|(_, wanted)| wanted.partition)
            .collect()
    }

    /// As many as there may be, each changed and each forgotten: looked up one by one that would be
    /// ten billion steps.
    #[test]
    fn many_partitions_change_at_once() {
        let mut sessions = sessions();
        let max = PARTITIONS_MAX as i32;
        let id = resolve(&mut sessions, &request(0, 0, 0..max))
            .unwrap()
            .session_id;
        assert_ne!(id, INVALID_SESSION_ID);

        let mut all = request(id, 1, 0..max);
        all.topics[0].partitions.reverse();
        assert_eq!(
            partitions(&mut sessions, &all),
            (0..max).collect::<Vec<_>>()
        );

        let forgotten = (1..max).map(|partition| ForgottenTopic {
            topic_id: Uuid::from_u128(7),
            partitions: vec![partition],
            ..ForgottenTopic::default()
        });
        let forget = FetchRequest {
            forgotten_topics_data: forgotten.collect(),
            ..request(id, 2, 0..0)
        };
        assert_eq!(partitions(&mut sessions, &forget), [0]);
    }

    #[test]
    fn an_idle_partition_is_left_out_until_it_is_named_or_reported_or_its_watch_expires() {
        let mut sessions = sessions();
        let opened = resolve(&mut sessions, &request(0, 0, 0..5)).unwrap();
        let next = |epoch, named| request(opened.session_id, epoch, named);
        assert_eq!(partitions(&mut sessions, &next(1, 0..0)), [0, 1, 2, 3, 4]);
        (1..5).for_each(|index| sessions.set_idle(opened, index));
        sessions.rotate(opened, 0);
        assert!(!sessions.reported(0, 1..2) && sessions.reported(1, 2..3));
        assert_eq!(partitions(&mut sessions, &next(2, 4..6)), [2, 4, 0, 5]);

        sessions.expire_watches();
        assert_eq!(
            partitions(&mut sessions, &next(3, 0..0)),
            [1, 2, 3, 4, 0, 5]
        );
    }

    #[test]
    fn a_connection_has_few_sessions_of_few_partitions() {
        let mut sessions = sessions();
        let max = PARTITIONS_MAX as i32;
        let first = resolve(&mut sessions, &request(0, 0, 0..max - 1))
            .unwrap()
            .session_id;
        assert_ne!(first, INVALID_SESSION_ID);

        // A fetch that gets no session is still served.
        let too_many = resolve(&mut sessions, &request(0, 0, 0..2)).unwrap();
        assert_eq!(
            (
                too_many.has_session(),
                sessions.active(too_many, &request(0, 0, 0..2)).len()
            ),
            (false, 2)
        );

        // A session that grows too large is evicted.
        let grown = resolve(&mut sessions, &request(first, 1, max..max + 2));
        assert_eq!(grown.unwrap_err(), ErrorCode::FetchSessionIdNotFound);
        for _ in 0..SESSIONS_MAX {
            assert_ne!(
                resolve(&mut sessions, &request(0, 0, 0..1))
                    .unwrap()
                    .session_id,
                INVALID_SESSION_ID
            );
        }

        assert_eq!(
            resolve(&mut sessions, &request(0, 0, 0..1))
                .unwrap()
                .session_id,
            INVALID_SESSION_ID
        );
    }
}
