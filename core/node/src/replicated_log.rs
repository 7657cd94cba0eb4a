//! [`ReplicatedLog`]: a coordinator on a quorum. The metadata and ZooKeeper's znodes have one each.

use std::collections::VecDeque;

use bytes::Bytes;
use ottla_base::rng::Rng;
use ottla_base::small_map::SmallMap;
use ottla_base::time::{Now, Timestamp};
use ottla_log::{AppendBatch, LogError, LogStore, StoreError};
use ottla_protocol::ErrorCode;
use ottla_record::{BatchBuilder, BatchView, Compressors};

use crate::coordinator::{Append, Appended, Coordinator, Runtime, Token};
use crate::effect::Cx;
use crate::quorum::OpenError;
use crate::quorum::checkpoint::{Checkpoint, SnapshotId};
use crate::quorum::raft::{
    AppendError, Quorum, QuorumCx, QuorumEffect, QuorumError, QuorumEvent, Request, RequestId,
    VoterSet,
};

/// Committed bytes that are replayed at a time.
const REPLAY_BYTES: u64 = 8 << 20;

/// The operations that a state machine needs to keep its records in a Raft log: encoding them as
/// batches, and replaying batches into its state.
pub(crate) trait LogFormat: Coordinator {
    /// Chooses the versions of the records that are written.
    type Version: Copy;

    /// Encodes the records as one batch with base offset `at`.
    fn batch(
        at: i64,
        epoch: i32,
        version: Self::Version,
        now: Timestamp,
        records: &[Self::Record],
    ) -> BatchBuilder;

    /// Applies to `state` the records of the complete batches in `bytes`, from `offset` on.
    fn replay_batches(
        state: &mut Self::State,
        bytes: &Bytes,
        compressors: &Compressors,
        offset: i64,
    ) -> Result<Replayed<Self::Record>, OpenError>;
}

/// The result of replaying a part of the log: the records applied, the next offset and the last
/// batch's timestamp.
#[derive(Debug)]
pub(crate) struct Replayed<R> {
    pub records: Vec<R>,
    pub next_offset: i64,
    /// The timestamp of the last batch.
    pub timestamp: Timestamp,
}

/// One node's replica of a quorum's log: it replays committed records, and decides while it leads.
///
/// The owner carries out the quorum's effects, since it has the links to the other replicas. It
/// calls [`ReplicatedLog::lead`] and [`ReplicatedLog::resign`] when the leader changes, and
/// [`ReplicatedLog::commit`] when the high watermark advances.
#[derive(Clone, Debug)]
pub(crate) struct ReplicatedLog<S: LogStore, C: LogFormat> {
    quorum: Quorum<S>,
    role: Role<C>,
    /// The requests that await the quorum's response, with their tokens and versions.
    asked: SmallMap<RequestId, (Token, i16)>,
    next_request: u64,
    /// The time at which the last committed record was written.
    timestamp: Timestamp,
}

/// A replica's role in a replicated log, follower or leader, with the state that it keeps in that
/// role.
#[derive(Clone, Debug)]
enum Role<C: LogFormat> {
    /// A follower, with the state replayed from the records below `next_offset`.
    Follower {
        state: C::State,
        next_offset: i64,
    },
    Leader(Box<Leader<C>>),
}

/// The state that a replica keeps while it leads: its epoch, the coordinator's runtime and the
/// uncommitted writes.
#[derive(Clone, Debug)]
struct Leader<C: LogFormat> {
    epoch: i32,
    runtime: Runtime<C>,
    /// Each write with the offset of its last record.
    uncommitted: VecDeque<(i64, Vec<C::Record>)>,
    appended_at: Timestamp,
}

/// The result of appending a coordinator's records to the Raft log: the effects to carry out, and
/// any storage error that ended the append early.
#[derive(Debug)]
pub(crate) struct Written<S: LogStore>(Vec<QuorumEffect<S>>, Option<LogError>);

impl<S: LogStore, C: LogFormat> ReplicatedLog<S, C> {
    /// Creates a replica of a Raft-replicated log, initially as a follower. `state` must be the
    /// result of applying all records below `next_offset`.
    pub(crate) fn new(quorum: Quorum<S>, state: C::State, next_offset: i64, now: Now) -> Self {
        let role = Role::Follower { state, next_offset };
        Self {
            quorum,
            role,
            asked: SmallMap::new(),
            next_request: 0,
            timestamp: now.wall,
        }
    }

    /// Returns this node's Raft state machine, which replicates the log.
    pub(crate) fn quorum(&self) -> &Quorum<S> {
        &self.quorum
    }

    /// Records that the log was already committed up to `end_offset` when this node started. The
    /// replica fails rather than truncate below that offset.
    pub(crate) fn set_committed_before(&mut self, end_offset: i64) {
        self.quorum.set_committed_before(end_offset);
    }

    /// Passes an event to the Raft quorum, and returns the effects to carry out.
    pub(crate) fn handle<M>(
        &mut self,
        cx: &mut Cx<'_, S, M>,
        event: QuorumEvent,
    ) -> Vec<QuorumEffect<S>> {
        let mut effects = Vec::new();
        let planted = cx.traces.planted();
        self.quorum.handle(
            &mut QuorumCx {
                now: cx.now,
                store: cx.store,
                effects: &mut effects,
                planted,
            },
            event,
        );
        effects
    }

    /// Turns an incoming Raft request into an event for the quorum. `token` identifies where to
    /// reply, and is kept with the API `version` until the response is ready.
    pub(crate) fn request(&mut self, token: Token, version: i16, request: Request) -> QuorumEvent {
        let from = RequestId(self.next_request);
        self.next_request = self.next_request.saturating_add(1);
        self.asked.insert(from, (token, version));
        QuorumEvent::Request {
            from,
            version,
            request,
        }
    }

    /// Stops tracking an incoming quorum request, and returns what is needed to answer it: its
    /// reply token and API version.
    pub(crate) fn take_asker(&mut self, id: RequestId) -> Option<(Token, i16)> {
        self.asked.remove(&id)
    }

    /// Returns the epoch in which this replica leads, or `None` on a follower.
    pub(crate) fn leader_epoch(&self) -> Option<i32> {
        self.leader().map(|leader| leader.epoch)
    }

    /// Tells whether this replica is the leader of the log's quorum.
    pub(crate) fn leads(&self) -> bool {
        self.leader().is_some()
    }

    /// Returns this replica's leader state, or `None` if it is not the leader.
    fn leader(&self) -> Option<&Leader<C>> {
        if let Role::Leader(leader) = &self.role {
            Some(leader)
        } else {
            None
        }
    }

    /// Returns the runtime of the state machine, such as the controller, that writes this Raft log.
    /// Returns `None` unless this replica is the leader.
    pub(crate) fn runtime(&self) -> Option<&Runtime<C>> {
        self.leader().map(|leader| &leader.runtime)
    }

    /// Returns the coordinator's runtime; `None` unless this replica leads.
    pub(crate) fn runtime_mut(&mut self) -> Option<&mut Runtime<C>> {
        if let Role::Leader(leader) = &mut self.role {
            Some(&mut leader.runtime)
        } else {
            None
        }
    }

    /// Returns the state built from this Raft log's committed records, such as the cluster metadata
    /// or the znode tree.
    pub(crate) fn committed(&self) -> &C::State {
        match &self.role {
            Role::Leader(leader) => leader.runtime.committed(),
            Role::Follower { state, .. } => state,
        }
    }

    /// Returns the offset after the last record applied to the committed state. On the leader, this
    /// is the high watermark.
    pub(crate) fn committed_end(&self) -> i64 {
        match &self.role {
            Role::Leader(_) => self.quorum.high_watermark().unwrap_or(0),
            Role::Follower { next_offset, .. } => *next_offset,
        }
    }

    /// Returns the latest state, which on a leader includes its uncommitted writes.
    pub(crate) fn tip(&self) -> &C::State {
        self.runtime().map_or(self.committed(), Runtime::tip)
    }

    /// Makes this replica the log's leader in `epoch`. `coordinator` is the state machine that
    /// turns requests into records; it starts from the committed state. The whole log must have
    /// been replayed.
    pub(crate) fn lead(&mut self, epoch: i32, coordinator: C, now: Now, rng: Rng) {
        let runtime = Runtime::loaded(coordinator, self.committed().clone(), now, rng);
        let leader = Leader {
            epoch,
            runtime,
            uncommitted: VecDeque::new(),
            appended_at: now.wall,
        };
        self.role = Role::Leader(Box::new(leader));
    }

    /// Turns this leader into a follower, discarding its uncommitted state. Returns a
    /// `NOT_CONTROLLER` response for each request that was waiting for a commit.
    pub(crate) fn resign(&mut self, now: Now) -> Vec<(Token, C::Response)> {
        let Some(runtime) = self.runtime_mut() else {
            return Vec::new();
        };
        let refusals = runtime.abandon(now, ErrorCode::NotController);
        self.follow(self.committed().clone(), self.committed_end());
        refusals
    }

    /// Becomes a follower whose `state` covers the records below `next_offset`, as after a
    /// snapshot.
    pub(crate) fn follow(&mut self, state: C::State, next_offset: i64) {
        self.role = Role::Follower { state, next_offset };
    }

    /// Calls `decide` with the coordinator and an appender that writes records to the log in format
    /// `version`. Returns the resulting Raft effects and any storage error. Does nothing unless
    /// this replica is the leader.
    pub(crate) fn decide<M>(
        &mut self,
        cx: &mut Cx<'_, S, M>,
        version: C::Version,
        decide: impl FnOnce(&mut Runtime<C>, Now, &mut Appender<'_, S, C>),
    ) -> Written<S> {
        let mut effects = Vec::new();
        let planted = cx.traces.planted();
        let Role::Leader(leader) = &mut self.role else {
            return Written(effects, None);
        };
        let mut appender = Appender {
            cx: QuorumCx {
                now: cx.now,
                store: cx.store,
                effects: &mut effects,
                planted,
            },
            quorum: &mut self.quorum,
            epoch: leader.epoch,
            version,
            uncommitted: &mut leader.uncommitted,
            failure: None,
        };

        decide(&mut leader.runtime, cx.now, &mut appender);
        let failure = appender.failure;
        if failure.is_none() {
            leader.appended_at = cx.now.wall;
        }
        Written(effects, failure)
    }

    /// Takes the responses that are ready to be sent.
    pub(crate) fn take_ready(&mut self) -> Vec<(Token, C::Response)> {
        self.runtime_mut()
            .map(Runtime::take_ready)
            .unwrap_or_default()
    }

    /// Applies the records below `high_watermark` to the committed state. Returns the newly
    /// committed ones.
    pub(crate) fn commit<M>(
        &mut self,
        cx: &mut Cx<'_, S, M>,
        high_watermark: i64,
    ) -> Result<Vec<C::Record>, OpenError> {
        let mut records = Vec::new();
        match &mut self.role {
            Role::Leader(leader) => {
                leader.runtime.high_watermark_advanced(high_watermark);
                let count = leader
                    .uncommitted
                    .partition_point(|(last_offset, _)| *last_offset < high_watermark);
                records.extend(
                    leader
                        .uncommitted
                        .drain(..count)
                        .flat_map(|(_, records)| records),
                );
                self.timestamp = leader.appended_at;
            }
            Role::Follower { state, next_offset } => {
                while *next_offset < high_watermark {
                    let bytes = self
                        .quorum
                        .read_committed(cx.store, *next_offset, REPLAY_BYTES)?;
                    let replayed = C::replay_batches(state, &bytes, cx.compressors, *next_offset)?;
                    if replayed.next_offset == *next_offset {
                        break;
                    }
                    *next_offset = replayed.next_offset;
                    self.timestamp = replayed.timestamp;
                    records.extend(replayed.records);
                }
            }
        }
        Ok(records)
    }

    /// Returns the latest state, including uncommitted writes. The caller has then seen those
    /// writes, so [`ReplicatedLog::commit`] will not return their records when they commit.
    pub(crate) fn take_tip(&mut self) -> &C::State {
        if let Role::Leader(leader) = &mut self.role {
            leader.uncommitted.clear();
        }
        self.tip()
    }

    /// Prepares a snapshot of the log below `end_offset`. Returns its id, and a `Checkpoint` that
    /// has the header's data, such as the voters, but no records yet.
    pub(crate) fn checkpoint(&self, end_offset: i64) -> Option<(SnapshotId, Checkpoint)> {
        let id = self.quorum.log().snapshot_id(end_offset)?;
        let voters = self.quorum.log().voters();
        let kraft_version =
            Some(voters.kraft_version_before(end_offset)).filter(|version| *version > 0);
        let voters = kraft_version
            .and_then(|_| voters.before(end_offset))
            .map(VoterSet::to_vec);
        let last_contained_log_timestamp = self.timestamp;
        Some((
            id,
            Checkpoint {
                last_contained_log_timestamp,
                kraft_version,
                voters,
                records: Vec::new(),
            },
        ))
    }
}

impl<S: LogStore> Written<S> {
    /// Treats a partly failed write to the replicated log as an error, for records that the node
    /// cannot continue without. If all were written, returns the Raft effects that the caller must
    /// carry out.
    pub(crate) fn whole(self) -> Result<Vec<QuorumEffect<S>>, LogError> {
        self.1.map_or(Ok(self.0), Err)
    }

    /// Returns the Raft effects of this log write, or its storage error. A full disk is not
    /// returned as an error: it fails only the request, since space may be freed later.
    pub(crate) fn even_if_full(self) -> Result<Vec<QuorumEffect<S>>, LogError> {
        Self(
            self.0,
            self.1
                .filter(|error| !matches!(error, LogError::Store(StoreError::NoSpace))),
        )
        .whole()
    }
}

/// The adapter through which a coordinator's runtime appends records to a Raft log, either the
/// metadata log or the znode log.
pub(crate) struct Appender<'a, S: LogStore, C: LogFormat> {
    cx: QuorumCx<'a, S>,
    quorum: &'a mut Quorum<S>,
    epoch: i32,
    version: C::Version,
    uncommitted: &'a mut VecDeque<(i64, Vec<C::Record>)>,
    failure: Option<LogError>,
}

impl<S: LogStore, C: LogFormat> Appender<'_, S, C> {
    /// Raises `kraft.version` by having the quorum append its control records, if all voters
    /// support that version.
    pub(crate) fn upgrade(&mut self, kraft_version: i16) {
        if let Err(error) = self.quorum.upgrade(&mut self.cx, kraft_version) {
            self.failure = Some(match error {
                QuorumError::Log(error) => error,
                error => LogError::Store(StoreError::Io(error.to_string())),
            });
        }
    }
}

impl<S: LogStore, C: LogFormat> Append<C::Record> for Appender<'_, S, C> {
    fn next_offset(&self) -> i64 {
        self.quorum.log().end_offset()
    }

    fn append(&mut self, now: Now, records: &[C::Record]) -> Result<Appended, ErrorCode> {
        let batch = C::batch(
            self.next_offset(),
            self.epoch,
            self.version,
            now.wall,
            records,
        );
        let bytes = batch.build(&Compressors::default());
        let view = BatchView::read(&bytes).map_err(|_| ErrorCode::UnknownServerError)?;
        let batch = AppendBatch {
            header: *view.header(),
            body: view.body(),
        };

        match self.quorum.append(&mut self.cx, self.epoch, batch) {
            Ok(base_offset) => {
                self.uncommitted
                    .push_back((self.next_offset().saturating_sub(1), records.to_vec()));
                Ok(Appended {
                    base_offset,
                    high_watermark: self.quorum.high_watermark().unwrap_or(0),
                })
            }
            Err(AppendError::NotLeader) => Err(ErrorCode::NotController),
            // More than a segment holds: nothing was written, and only this request is refused.
            Err(AppendError::Log(LogError::LargerThanSegment { .. })) => {
                Err(ErrorCode::RecordListTooLarge)
            }
            Err(AppendError::Log(error)) => {
                self.failure = Some(error);
                Err(ErrorCode::KafkaStorageError)
            }
        }
    }
}
