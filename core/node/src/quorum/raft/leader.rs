//! Leading: the replicas' progress and fetches, and the offset that a majority of voters has on
//! disk.

use ottla_base::small_map::{SmallMap, SmallSet};
use ottla_base::time::{Instant, Now};
use ottla_log::{FetchIsolation, LogStore};
use ottla_planted::Mutation;
use ottla_protocol::messages::{
    DescribeQuorumRequest, DescribeQuorumResponse, FetchRequest, FetchResponse,
    FetchSnapshotRequest, FetchSnapshotResponse,
};
use ottla_protocol::{Bytes, ErrorCode};

use super::log::Validity;
use super::membership::PendingVoterChange;
use super::role::Role;
use super::rpc::{Answer, Response, describe_quorum, fetch, fetch_snapshot};
use super::voters::{ReplicaKey, VoterSet, key_of, majority};
use super::{Quorum, QuorumConfig, QuorumCx, QuorumError, RequestId};
use crate::quorum::checkpoint::SnapshotId;
use crate::quorum::join;

/// The time without fetches from a majority after which a leader resigns, in halves of
/// `controller.quorum.fetch.timeout.ms`.
const CHECK_QUORUM_HALVES: i64 = 3;
/// The time without a fetch after which an observer is forgotten, ms.
const OBSERVER_SESSION_TIMEOUT_MS: i64 = 300_000;
/// The most observers whose progress is tracked.
const OBSERVERS_MAX: usize = 10_000;
/// The most fetches that may wait for new records or a new high watermark.
const PARKED_MAX: usize = 10_000;
/// The most bytes in a response, whatever the request allows. One whole batch is always returned.
const FETCH_BYTES_MAX: i32 = 8 << 20;

/// The replication progress of a voter or an observer.
#[derive(Clone, Debug)]
struct Progress {
    key: ReplicaKey,
    /// The end offset of the replica's synced log; `None` until it is known.
    end_offset: Option<i64>,
    last_fetch: Option<Now>,
    /// The leader's log end offset at the replica's last fetch.
    leader_end_offset: i64,
    /// The wall-clock time at which the replica was last caught up, ms; −1 for never.
    last_caught_up: i64,
}

/// A fetch that waits for new records or a new high watermark.
#[derive(Clone, Debug)]
struct ParkedFetch {
    from: RequestId,
    version: i16,
    fetch: fetch::Fetch,
    until: Instant,
}

/// The state of the Raft leader in one epoch: the replicas' progress, the high watermark, waiting
/// fetches and any pending voter change.
#[derive(Clone, Debug)]
pub(super) struct Leader {
    /// The offset of the leader change record that began this epoch.
    pub epoch_start_offset: i64,
    /// The high watermark; `None` until a record of this epoch is committed.
    pub high_watermark: Option<i64>,
    /// Whether all records of earlier epochs are committed, so that the leader may be announced.
    pub has_claimed: bool,
    /// Whether the leader has to resign, because its removal from the voters is committed.
    pub(crate) is_to_resign: bool,
    /// The time to send BeginQuorumEpoch again to the voters that do not fetch.
    pub(crate) begin_at: Instant,
    /// The pending addition or removal of a voter.
    pub change: Option<PendingVoterChange>,
    /// The voters as they have described themselves. The upgrade to `kraft.version` 1 writes this
    /// set, since the log has none before that.
    pub(crate) declared_voters: VoterSet,
    own_id: i32,
    voters: SmallMap<i32, Progress>,
    observers: SmallMap<ReplicaKey, Progress>,
    /// The voters that have fetched since the check-quorum timer was last reset.
    fetched: SmallSet<i32>,
    check_quorum_at: Instant,
    check_quorum_ms: i64,
    parked: Vec<ParkedFetch>,
}

/// The leader's view of the quorum, as DescribeQuorum reports it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Description {
    /// The leader's epoch.
    pub epoch: i32,
    /// The high watermark; −1 while it is unknown.
    pub high_watermark: i64,
    /// The voters, sorted by id.
    pub voters: Vec<ReplicaView>,
    /// The observers, sorted by key.
    pub observers: Vec<ReplicaView>,
}

/// The leader's view of one replica's progress.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReplicaView {
    pub key: ReplicaKey,
    /// The replica's log end offset; −1 while it is unknown.
    pub end_offset: i64,
    /// The wall-clock time of the replica's last fetch, ms; −1 for never.
    pub last_fetch_timestamp: i64,
    /// The wall-clock time at which the replica was last caught up, ms; −1 for never.
    pub last_caught_up_timestamp: i64,
}

impl Progress {
    /// Creates the leader's record of the replication progress of replica `key`, which has not
    /// fetched yet.
    fn new(key: ReplicaKey) -> Self {
        Self {
            key,
            end_offset: None,
            last_fetch: None,
            leader_end_offset: -1,
            last_caught_up: -1,
        }
    }

    /// Updates the replica's end offset and last caught-up time after its fetch from `offset`.
    fn fetched(&mut self, now: Now, offset: i64, leader_end_offset: i64) {
        if offset >= leader_end_offset {
            self.last_caught_up = self.last_caught_up.max(now.wall);
        } else if self.leader_end_offset > 0 && offset >= self.leader_end_offset {
            // The replica has reached the leader's end offset as of its previous fetch.
            let before = self.last_fetch.map_or(-1, |fetch| fetch.wall);
            self.last_caught_up = self.last_caught_up.max(before);
        }
        self.leader_end_offset = leader_end_offset;
        self.last_fetch = Some(now);
        self.end_offset = Some(offset);
    }

    /// Returns the replica's progress as DescribeQuorum reports it.
    fn view(&self) -> ReplicaView {
        ReplicaView {
            key: self.key,
            end_offset: self.end_offset.unwrap_or(-1),
            last_fetch_timestamp: self.last_fetch.map_or(-1, |fetch| fetch.wall),
            last_caught_up_timestamp: self.last_caught_up,
        }
    }
}

impl Leader {
    /// Creates the state of a newly elected Raft leader whose epoch starts at `epoch_start_offset`.
    pub(crate) fn new(
        config: &QuorumConfig,
        now: Instant,
        epoch_start_offset: i64,
        voters: &VoterSet,
    ) -> Self {
        let check_quorum_ms = config
            .fetch_timeout_ms
            .saturating_mul(CHECK_QUORUM_HALVES)
            .saturating_div(2);
        let progress = voters
            .iter()
            .map(|voter| (voter.id, Progress::new(key_of(voter))));
        Self {
            epoch_start_offset,
            high_watermark: None,
            has_claimed: false,
            is_to_resign: false,
            begin_at: now,
            change: None,
            declared_voters: voters.clone(),
            own_id: config.node_id,
            voters: progress.collect(),
            observers: SmallMap::new(),
            fetched: SmallSet::new(),
            check_quorum_at: now.plus_ms(check_quorum_ms),
            check_quorum_ms,
            parked: Vec::new(),
        }
    }

    /// Iterates over the replication progress of all voters except this leader.
    fn other_voters(&self) -> impl Iterator<Item = &Progress> {
        self.voters
            .values()
            .filter(|progress| progress.key.id != self.own_id)
    }

    /// Tells whether this leader is not the only voter.
    fn has_other_voters(&self) -> bool {
        self.other_voters().next().is_some()
    }

    /// Tells whether the replica `key` is a voter, by both its id and its directory.
    fn is_voter(&self, key: ReplicaKey) -> bool {
        self.voters
            .get(&key.id)
            .is_some_and(|progress| progress.key.stands_for(key))
    }

    /// Tells whether a majority of the voters has not fetched for too long.
    pub(crate) fn has_lost_quorum(&self, now: Instant) -> bool {
        self.has_other_voters() && self.check_quorum_at <= now
    }

    /// Returns when the leader's next timer is due: the quorum check, resending BeginQuorumEpoch,
    /// or the timeout of a voter change or a waiting fetch.
    pub(crate) fn deadline(&self) -> Option<Instant> {
        let others = self
            .has_other_voters()
            .then(|| self.check_quorum_at.min(self.begin_at));
        let change = self.change.as_ref().map(|change| change.until);
        let parked = self.parked.iter().map(|parked| parked.until).min();
        others.into_iter().chain(change).chain(parked).min()
    }

    /// Returns the other voters that have not fetched for `pause_ms`.
    pub(crate) fn silent_voters(&self, now: Instant, pause_ms: i64) -> Vec<ReplicaKey> {
        let is_silent = |progress: &&Progress| {
            progress
                .last_fetch
                .is_none_or(|fetch| now.ms_since(fetch.monotonic) >= pause_ms)
        };
        self.other_voters()
            .filter(is_silent)
            .map(|progress| progress.key)
            .collect()
    }

    /// Returns the other voters, those with the longest logs first.
    pub(crate) fn voters_by_progress(&self) -> Vec<ReplicaKey> {
        let mut others: Vec<_> = self.other_voters().collect();
        others.sort_unstable_by_key(|progress| {
            (std::cmp::Reverse(progress.end_offset), progress.key)
        });
        others.into_iter().map(|progress| progress.key).collect()
    }

    /// Tells whether an observer is current enough to become a voter. It must have caught up with
    /// the leader at least once, and have fetched within the last hour.
    pub(crate) fn is_caught_up(&self, key: ReplicaKey, now: Now) -> bool {
        const RECENTLY_MS: i64 = 3_600_000;
        self.observers.get(&key).is_some_and(|progress| {
            let is_recent = progress
                .last_fetch
                .is_some_and(|fetch| now.monotonic.ms_since(fetch.monotonic) < RECENTLY_MS);
            progress.last_caught_up > 0 && is_recent
        })
    }

    /// Replaces the voter set, keeping each replica's known progress.
    fn set_voters(&mut self, set: &VoterSet) {
        let mut known = std::mem::take(&mut self.voters);
        for voter in set.iter() {
            let key = key_of(voter);
            let as_voter = known
                .remove(&voter.id)
                .filter(|progress| progress.key.stands_for(key));
            let as_observer = self.observers.remove(&key);
            let mut progress = as_voter
                .or(as_observer)
                .unwrap_or_else(|| Progress::new(key));
            progress.key = key;
            self.voters.insert(voter.id, progress);
        }

        // Voters that have left go on as observers.
        for (_, progress) in known {
            self.observers.insert(progress.key, progress);
        }
        self.fetched.retain(|id| self.voters.contains_key(id));
    }

    /// Returns a replica's progress, adding an unknown replica as an observer; `None` if there are
    /// too many observers.
    fn progress_of(&mut self, key: ReplicaKey, now: Instant) -> Option<&mut Progress> {
        if self.is_voter(key) {
            return self.voters.get_mut(&key.id);
        }

        if self.observers.len() >= OBSERVERS_MAX && !self.observers.contains_key(&key) {
            self.forget_observers(now);
            if self.observers.len() >= OBSERVERS_MAX {
                return None;
            }
        }
        Some(self.observers.or_insert_with(key, || Progress::new(key)))
    }

    /// Drops the observers that have not fetched within the session timeout.
    fn forget_observers(&mut self, now: Instant) {
        self.observers.retain(|_, progress| {
            progress
                .last_fetch
                .is_some_and(|fetch| now.ms_since(fetch.monotonic) < OBSERVER_SESSION_TIMEOUT_MS)
        });
    }

    /// Counts a voter's fetch, and resets the check-quorum timer once a majority has fetched.
    fn record_voter_fetch(&mut self, key: ReplicaKey, own: ReplicaKey, now: Instant) {
        if self.is_voter(key) {
            self.fetched.insert(key.id);
        }

        // Only voters are added, and a change of the voter set removes those that have left.
        debug_assert!(
            self.fetched.iter().all(|id| self.voters.contains_key(id)),
            "an observer counts as a voter"
        );

        // The leader counts itself, unless it has been removed from the voters.
        let own_vote = usize::from(self.is_voter(own));
        let needed = majority(self.voters.len()).saturating_sub(own_vote);
        if self.fetched.len() >= needed {
            self.fetched.clear();
            self.check_quorum_at = now.plus_ms(self.check_quorum_ms);
        }
    }

    /// Returns the highest offset that a majority of the voters has synced, if it is known.
    fn majority_offset(&self) -> Option<i64> {
        let mut offsets: Vec<Option<i64>> = self
            .voters
            .values()
            .map(|progress| progress.end_offset)
            .collect();
        offsets.sort_unstable_by_key(|offset| std::cmp::Reverse(*offset));

        // In descending order, the voters up to the middle one are a majority.
        let middle = self.voters.len().saturating_div(2);
        offsets.get(middle).copied().flatten()
    }
}

impl<S: LogStore> Quorum<S> {
    /// Answers the waiting fetches after the Raft leader has appended records. The leader counts
    /// itself towards their majority only once it has synced them to disk.
    pub(super) fn on_append(&mut self, cx: &mut QuorumCx<'_, S>) {
        let voters = self.log.voters().last().clone();
        if let Role::Leader(leader) = &mut self.role {
            leader.set_voters(&voters);
        }
        self.answer_parked(cx);
        self.update_local_progress(cx);
    }

    /// Counts the leader's own synced offset towards the high watermark.
    pub(super) fn update_local_progress(&mut self, cx: &mut QuorumCx<'_, S>) {
        let own = self.key();
        let counts_unsynced = cx.planted.is(Mutation::OwnAppendNotSynced);
        if !self.state_file.is_durable() && !counts_unsynced {
            return;
        }

        let offset = if counts_unsynced {
            self.log.end_offset()
        } else {
            self.log.synced_offset()
        };
        let Role::Leader(leader) = &mut self.role else {
            return;
        };

        if let Some(progress) = leader.voters.get_mut(&own.id)
            && progress.key.stands_for(own)
        {
            progress.end_offset = Some(offset);
        }
        self.maybe_commit(cx);
    }

    /// Advances the high watermark to the offset that a majority has synced, if that includes a
    /// record of the current epoch. Until then, another leader could still overwrite the records of
    /// earlier epochs.
    fn maybe_commit(&mut self, cx: &mut QuorumCx<'_, S>) {
        let Role::Leader(leader) = &mut self.role else {
            return;
        };
        let Some(offset) = leader.majority_offset() else {
            return;
        };
        let is_of_this_epoch =
            offset > leader.epoch_start_offset || cx.planted.is(Mutation::OldEpochCommitted);
        if !is_of_this_epoch || leader.high_watermark >= Some(offset) {
            return;
        }

        // A fetch counts only if its offset is within the leader's log, which is never truncated.
        debug_assert!(
            offset <= self.log.end_offset(),
            "offset {offset} is committed beyond the log's end"
        );
        leader.high_watermark = Some(offset);
        leader.has_claimed = true;
        self.advance_high_watermark(cx, offset);
        self.change_committed(offset);
        self.answer_parked(cx);
    }

    /// Responds to the parked fetches for which there are new records or a new high watermark.
    fn answer_parked(&mut self, cx: &mut QuorumCx<'_, S>) {
        let end_offset = self.log.end_offset();
        let Role::Leader(leader) = &mut self.role else {
            return;
        };
        let high_watermark = leader.high_watermark.unwrap_or(-1);
        let is_answerable = |parked: &ParkedFetch| {
            parked.fetch.offset < end_offset || parked.fetch.high_watermark < high_watermark
        };
        let (ready, waiting) = std::mem::take(&mut leader.parked)
            .into_iter()
            .partition(is_answerable);
        leader.parked = waiting;
        self.answer_fetches(cx, ready);
    }

    /// Responds to these waiting Fetch requests from the log's current state.
    fn answer_fetches(&mut self, cx: &mut QuorumCx<'_, S>, parked: Vec<ParkedFetch>) {
        for parked in parked {
            let fetched = self.fetch_result(cx, &parked.fetch);
            let response = self.fetch_response(parked.version, fetched);
            self.reply(parked.from, Response::Fetch(response));
        }
    }

    /// Responds to parked fetches and a voter change that have timed out; forgets idle observers.
    pub(super) fn expire(&mut self, cx: &mut QuorumCx<'_, S>) {
        let now = cx.now.monotonic;
        let Role::Leader(leader) = &mut self.role else {
            return;
        };
        leader.forget_observers(now);

        let is_due = |parked: &ParkedFetch| parked.until <= now;
        let (due, waiting) = std::mem::take(&mut leader.parked)
            .into_iter()
            .partition(is_due);
        leader.parked = waiting;
        self.answer_fetches(cx, due);
        self.expire_change(cx);
    }

    /// Fails the parked fetches and the pending voter change after leadership is lost.
    pub(super) fn fail_pending_requests(&mut self, leader: Leader, error: ErrorCode) {
        for ParkedFetch { from, version, .. } in leader.parked {
            let fetched = self.failed_fetch_result(error);
            let response = self.fetch_response(version, fetched);
            self.reply(from, Response::Fetch(response));
        }
        if let Some(change) = leader.change {
            self.reply_to_voter_change(&change, Err((ErrorCode::NotLeaderOrFollower, None)));
        }
    }

    /// Checks that this replica is the leader of `epoch`, and is not stopping.
    pub(super) fn check_leader_request(&self, epoch: i32) -> Result<(), ErrorCode> {
        if epoch < self.epoch {
            Err(ErrorCode::FencedLeaderEpoch)
        } else if epoch > self.epoch {
            Err(ErrorCode::UnknownLeaderEpoch)
        } else if !matches!(self.role, Role::Leader(_)) {
            Err(ErrorCode::NotLeaderOrFollower)
        } else if self.stopping.is_some() {
            Err(ErrorCode::BrokerNotAvailable)
        } else {
            Ok(())
        }
    }

    /// Handles a Fetch request. Returns `None` if it is parked until there is something new.
    pub(super) fn handle_fetch(
        &mut self,
        cx: &mut QuorumCx<'_, S>,
        from: RequestId,
        version: i16,
        request: &FetchRequest,
    ) -> Result<Option<FetchResponse>, QuorumError> {
        let asked = match fetch::read(&self.config, version, request) {
            Ok(asked) => asked,
            Err(error) => return Ok(Some(fetch::refusal(error))),
        };

        let fetched = match self.check_fetch(&asked) {
            Ok(()) => {
                self.record_follower_fetch(cx, &asked);
                self.fetch_result(cx, &asked)
            }
            Err(error) => self.failed_fetch_result(error),
        };
        let is_complete = fetched.answer.error != ErrorCode::None
            || !fetched.records.is_empty()
            || asked.max_wait_ms == 0
            || fetched.validity != Validity::Valid
            || asked.high_watermark < fetched.high_watermark;

        if let Role::Leader(leader) = &mut self.role
            && !is_complete
            && leader.parked.len() < PARKED_MAX
        {
            let until = cx.now.monotonic.plus_ms(i64::from(asked.max_wait_ms));
            leader.parked.push(ParkedFetch {
                from,
                version,
                fetch: asked,
                until,
            });
            return Ok(None);
        }

        Ok(Some(self.fetch_response(version, fetched)))
    }

    /// Checks that a fetch makes sense, and that this replica may serve it.
    fn check_fetch(&self, asked: &fetch::Fetch) -> Result<(), ErrorCode> {
        let is_impossible = asked.max_wait_ms < 0
            || asked.offset < 0
            || asked.last_epoch < 0
            || asked.last_epoch > asked.epoch;
        if is_impossible {
            return Err(ErrorCode::InvalidRequest);
        }

        self.check_leader_request(asked.epoch)?;
        if asked.replica.id == self.config.node_id {
            return Err(ErrorCode::UnknownServerError);
        }
        Ok(())
    }

    /// Builds the response that carries the result of a fetch.
    fn fetch_response(&self, version: i16, fetched: fetch::Fetched) -> FetchResponse {
        fetch::response(&self.config, version, self.log.start_offset(), fetched)
    }

    /// Records a replica's progress from its Fetch request, whose offset shows how much of the log
    /// it has synced. This may advance the high watermark.
    fn record_follower_fetch(&mut self, cx: &mut QuorumCx<'_, S>, asked: &fetch::Fetch) {
        let own = self.key();
        let now = cx.now;
        let is_valid = self.validate(asked) == Validity::Valid;
        let end_offset = self.log.end_offset();
        let Role::Leader(leader) = &mut self.role else {
            return;
        };
        if !is_valid || asked.replica.id < 0 {
            return;
        }

        if let Some(progress) = leader.progress_of(asked.replica, now.monotonic) {
            progress.fetched(now, asked.offset, end_offset);
        }
        leader.record_voter_fetch(asked.replica, own, now.monotonic);
        self.maybe_commit(cx);
    }

    /// Decides whether a fetch can continue at its offset, has diverged, or needs a snapshot.
    fn validate(&self, asked: &fetch::Fetch) -> Validity {
        // A log that is empty is filled faster by a snapshot.
        let newest = self
            .log
            .snapshots()
            .last()
            .filter(|id| **id != SnapshotId::default());
        match newest {
            Some(newest) if asked.offset == 0 => Validity::Snapshot(*newest),
            _ => self.log.validate(asked.offset, asked.last_epoch),
        }
    }

    /// Builds the result of a fetch: records, a diverging epoch or a snapshot's id.
    fn fetch_result(&mut self, cx: &mut QuorumCx<'_, S>, asked: &fetch::Fetch) -> fetch::Fetched {
        let validity = self.validate(asked);
        let records = match validity {
            Validity::Valid => {
                let max_bytes = u64::try_from(asked.max_bytes.min(FETCH_BYTES_MAX)).unwrap_or(0);
                let read = self
                    .log
                    .read(cx.store, asked.offset, max_bytes, FetchIsolation::LogEnd);
                let Ok(records) = read else {
                    return self.failed_fetch_result(ErrorCode::UnknownServerError);
                };
                records
            }
            Validity::Diverging { .. } | Validity::Snapshot(_) => Bytes::new(),
        };

        let high_watermark = match &self.role {
            Role::Leader(leader) => leader.high_watermark.unwrap_or(-1),
            _ => -1,
        };
        let answer = Answer {
            error: ErrorCode::None,
            leader: self.leader_view(),
        };
        fetch::Fetched {
            answer,
            high_watermark,
            validity,
            records,
        }
    }

    /// Builds the result of a fetch that failed with `error`.
    fn failed_fetch_result(&self, error: ErrorCode) -> fetch::Fetched {
        let answer = Answer {
            error,
            leader: self.leader_view(),
        };
        fetch::Fetched {
            answer,
            high_watermark: -1,
            validity: Validity::Valid,
            records: Bytes::new(),
        }
    }

    pub(super) fn handle_fetch_snapshot(
        &mut self,
        cx: &mut QuorumCx<'_, S>,
        version: i16,
        request: &FetchSnapshotRequest,
    ) -> Result<FetchSnapshotResponse, QuorumError> {
        let asked = match fetch_snapshot::read(&self.config, request) {
            Ok(asked) => asked,
            Err(error) => return Ok(fetch_snapshot::refusal(request, error)),
        };
        let checked = self.check_leader_request(asked.epoch);
        let own = self.key();
        if let Role::Leader(leader) = &mut self.role
            && checked.is_ok()
        {
            leader.record_voter_fetch(asked.replica, own, cx.now.monotonic);
        }

        let found = checked.and_then(|()| self.read_snapshot_chunk(cx, &asked));
        let leader = self.leader_view();
        let fetched = match found {
            Ok((size, bytes)) => fetch_snapshot::FetchedSnapshot {
                answer: Answer {
                    error: ErrorCode::None,
                    leader,
                },
                id: asked.id,
                size,
                position: asked.position,
                bytes,
            },
            Err(error) => fetch_snapshot::FetchedSnapshot {
                answer: Answer { error, leader },
                id: SnapshotId::default(),
                size: 0,
                position: 0,
                bytes: Bytes::new(),
            },
        };
        Ok(fetch_snapshot::response(&self.config, version, fetched))
    }

    /// Returns a snapshot's total size, and the requested chunk of it.
    fn read_snapshot_chunk(
        &self,
        cx: &mut QuorumCx<'_, S>,
        asked: &fetch_snapshot::FetchSnapshot,
    ) -> Result<(i64, Bytes), ErrorCode> {
        if !self.log.snapshots().contains(&asked.id) {
            return Err(ErrorCode::SnapshotNotFound);
        }

        let path = join(&self.config.dir, &asked.id.file_name());
        let failed = |_| ErrorCode::UnknownServerError;
        let file = cx.store.open(&path).map_err(failed)?;
        let size = cx.store.len(&file).map_err(failed)?;
        let position = match u64::try_from(asked.position) {
            Ok(position) if position < size => position,
            _ => return Err(ErrorCode::PositionOutOfRange),
        };

        let max_bytes = u64::try_from(asked.max_bytes.min(FETCH_BYTES_MAX)).unwrap_or(0);
        let wanted = size.saturating_sub(position).min(max_bytes);
        let mut bytes = vec![0; usize::try_from(wanted).unwrap_or(0)];
        let read = cx
            .store
            .read_at(&file, position, &mut bytes)
            .map_err(failed)?;
        bytes.truncate(read);
        Ok((i64::try_from(size).unwrap_or(i64::MAX), Bytes::from(bytes)))
    }

    /// Returns the progress of all replicas; `None` if this replica is not the leader.
    pub fn describe(&self, now: Now) -> Option<Description> {
        let Role::Leader(leader) = &self.role else {
            return None;
        };
        let own = self.key();
        let view = |progress: &Progress| {
            if progress.key.stands_for(own) {
                ReplicaView {
                    end_offset: self.log.end_offset(),
                    last_fetch_timestamp: now.wall,
                    last_caught_up_timestamp: now.wall,
                    ..progress.view()
                }
            } else {
                progress.view()
            }
        };
        Some(Description {
            epoch: self.epoch,
            high_watermark: leader.high_watermark.unwrap_or(-1),
            voters: leader.voters.values().map(view).collect(),
            observers: leader.observers.values().map(view).collect(),
        })
    }

    pub(super) fn handle_describe_quorum(
        &self,
        cx: &QuorumCx<'_, S>,
        request: &DescribeQuorumRequest,
    ) -> DescribeQuorumResponse {
        if !describe_quorum::is_valid(&self.config, request) {
            return describe_quorum::refusal(request, ErrorCode::UnknownTopicOrPartition);
        }
        match self.describe(cx.now) {
            Some(description) => {
                describe_quorum::response(&self.config, &description, self.voters().iter())
            }
            None => describe_quorum::refusal(request, ErrorCode::NotLeaderOrFollower),
        }
    }
}
