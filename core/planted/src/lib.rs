//! Planted bugs, which the simulator's checkers must catch. They exist only with the feature
//! `mutations`; without it every check for one is a constant false.

#![forbid(unsafe_code)]
#![warn(unreachable_pub)]

/// A bug that can be switched on deliberately, to test that the simulator's checkers catch it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Mutation {
    /// The high watermark is one past what was appended.
    HighWatermarkTooHigh,
    /// Recovery believes batches whose checksum is wrong.
    RecoveryIgnoresChecksum,
    /// Recovery leaves the last whole batch out.
    RecoveryDropsLastBatch,
    /// Recovery does not apply the batches it reads to the producer state.
    RecoveryForgetsProducers,
    /// The recovery point moves before the sync has ended.
    RecoveryPointTooEarly,
    /// Looking up an offset finds the batch of the next one.
    LookupOffByOne,
    /// An append skips an offset.
    OffsetSkipped,
    /// A repeated sequence is appended again.
    DuplicateSequenceAccepted,
    /// The same producer id is handed out twice.
    ProducerIdsReused,
    /// Every generation is the first.
    GenerationNotRaised,
    /// Every member gets the leader's assignment.
    AssignmentToAll,
    /// Loading a coordinator leaves offsets out.
    OffsetsLostOnLoad,
    /// An offset is committed one too high.
    CommitOneTooHigh,
    /// New segments are not entered in their directory durably.
    DirectoryNotSynced,
    /// The recovery point moves, and the files below it were never synced.
    SegmentsNotSynced,
    /// A log does not note with which record a leader epoch begins.
    LeaderEpochNotNoted,
    /// Recovery leaves what follows the last whole batch in the file.
    TornTailKept,
    /// Every stop counts as a clean one.
    RecoverySkipped,
    /// Producer state ignores its snapshot and is rebuilt only from the batches after it.
    SnapshotIgnored,
    /// A new segment begins with no producers.
    ProducersForgottenOnRoll,
    /// No sequence is accepted after the largest one, instead of wrapping to 0.
    SequenceNeverWraps,
    /// A repeated sequence is refused.
    DuplicateRefused,
    /// Loading a coordinator overlooks what was deleted.
    TombstonesIgnored,
    /// A group is persisted without its generation.
    GenerationNotPersisted,
    /// A commit is acknowledged and kept in memory only.
    CommitNotAppended,
    /// A restarted leader reuses the leader epoch of its last run.
    LeaderEpochNotRaised,
    /// A metadata snapshot leaves a topic out.
    MetadataSnapshotIncomplete,
    /// A block of producer ids is handed out again after a start.
    ProducerIdsNotPersisted,
    /// A topic's deletion is acknowledged but not written.
    TopicDeletionNotWritten,
    /// Recovery leaves the indexes as it has found them.
    IndexNotRebuilt,
    /// Recovery does not rebuild the time index.
    TimeIndexNotRebuilt,
    /// The cleaner's unfinished output is treated as complete.
    CleanedTakenForWhole,
    /// A swap that was begun is not completed.
    SwapNotCompleted,
    /// Deleted files are left where they are.
    DeletedKept,
    /// A write that fails on a full disk leaves its first bytes in the file.
    ShortWriteKept,
    /// A failed sync is left to the next one.
    FailedSyncRetried,
    /// Recovery leaves leader epochs that begin past the end.
    EpochsPastEndKept,
    /// Recovery believes a producer snapshot that is newer than the log.
    NewerSnapshotBelieved,
    /// Recovery leaves the index of aborted transactions as it has found it, and adds to it.
    TxnIndexNotCut,
    /// Recovery does not rebuild the index of aborted transactions.
    TxnIndexNotRebuilt,
    /// The log start offset falls back to the first segment's base offset.
    LogStartForgotten,
    /// Recovery goes on after a segment whose end is missing.
    GapOverlooked,
    /// A vote is sent before it is on the disk.
    VoteNotSynced,
    /// A leader counts its own records towards a commit before they are on its disk.
    OwnAppendNotSynced,
    /// A follower fetches again before its records are on disk.
    FetchBeforeSync,
    /// Records of an older epoch are committed by being on a majority.
    OldEpochCommitted,
    /// A follower keeps records that its leader does not have.
    TruncationForgotten,
    /// A vote goes to a candidate whose log is shorter.
    VoteForShorterLog,
    /// A pre-vote is granted though the leader is well.
    PreVoteIgnoresLeader,
    /// The voters are changed again before the last change is committed.
    VoterChangesOverlap,
    /// A leader advances the high watermark without waiting for its followers.
    HighWatermarkTooEarly,
    /// A follower omits the epoch of its last record.
    DivergenceNotAsked,
    /// Consumers see uncommitted records.
    ServedBeyondHighWatermark,
    /// A leader takes a replica out of the ISR without the controller.
    IsrShrunkAlone,
    /// A replica joins the ISR before it has all committed records.
    JoinedTooEarly,
    /// An `acks=all` append is acknowledged before all in-sync replicas have it.
    AcknowledgedTooEarly,
    /// Something is committed though fewer than `min.insync.replicas` have it.
    CommittedUnderMinIsr,
    /// A leader forgets its proposed ISR when the controller repeats the state that it knows.
    ProposalForgotten,
    /// The controller elects any live replica, in sync or not.
    UncleanElection,
    /// The controller assumes that every restarted broker still has all its records.
    StaleCleanShutdownTrusted,
    /// The only voter takes its partitions back at a start, though other brokers are in sync.
    LeadsAgainBesideOthers,
    /// The controller treats every failed connection as proof that the broker is gone.
    FailureTakenForRefusal,
    /// A follower refuses the batch in which its leader's log starts.
    BatchAcrossStartRefused,
    /// A restarted broker serves its previous run's partitions before it has registered.
    ServedBeforeRegistered,
    /// A follower remembers no sequences of producers.
    FollowerForgetsProducers,
    /// A group's commit is acknowledged before the replicas have it.
    CommitAcknowledgedAlone,
    /// ZooKeeper's clients are not told that data they watch has changed.
    WatchForgotten,
    /// A server does not tell the leader which of its clients are alive.
    ClientNotHeardOf,
    /// A ZooKeeper server responds to a write before its reads show that write.
    AnsweredBeforeSeen,
    /// An EndTxn from a connection that its producer has left ends the next transaction.
    LateEndTxnAccepted,
    /// A transaction is complete although a marker has failed.
    MarkerNotRepeated,
    /// A transaction whose producer is gone stays open.
    TransactionNeverTimesOut,
    /// A marker waits for a broker that hangs, although another one leads by now.
    FencedBrokerAwaited,
    /// A leader that has handed over acknowledges records that its successor has only deleted.
    DeletedTakenForCommitted,
    /// A share consumer hears that its acknowledgement counts before the coordinator has it.
    AcknowledgedBeforeSaved,
    /// A record stays locked for a member that never acknowledges it.
    LockNeverEnds,
    /// A member of a consumer group gets a partition that another has not given up yet.
    AssignedBeforeRevoked,
    /// A start takes a missing log directory for a new one, and creates its partitions anew.
    MissingDirectoryReplaced,
    /// The balancer takes a new replica for one in sync.
    AddedReplicaTrusted,
    /// The balancer takes a replica out of the ISR before its successor is in it.
    ReplicaDroppedFirst,
    /// The balancer moves leaders between brokers whose counts differ by one.
    LevelsGapOfOne,
    /// From four brokers on, the balancer plans as if the moves under way had not begun.
    MovesUnderWayNotCounted,
    /// A cluster that grows keeps its one voter.
    VotersNotAdded,
    /// A record is archived although the write of its dead letter has failed.
    DeadLetterNotRetried,
    /// A local segment is deleted once its copy has begun.
    UnfinishedCopyCounted,
    /// A remote read looks for aborted transactions only in its own segment.
    LaterAbortsIgnored,
    /// A new replica of a tiered log begins without producers.
    ProducersNotRestored,
    /// After a restart a tiered log begins with its first local segment.
    RemoteStartForgotten,
    /// The objects of an interrupted copy are never deleted.
    UnfinishedCopyKept,
    /// A topic that is created again starts at the checkpointed offset of the deleted one.
    CheckpointOfDeletedTopicKept,
    /// The cleaner drops tombstones and markers that an absent replica has not fetched yet.
    CompactionIgnoresAbsentReplica,
    /// A segment is uploaded, and its local file deleted, without a check of the batches.
    UploadNotVerified,
    /// A half of the journal is erased without a sync of its entries' segments.
    JournalReusedEarly,
    /// A leader counts its own records as committed before it has synced them.
    LeaderAcknowledgesUnsynced,
    /// A follower's fetch acknowledges records before it has synced them.
    FollowerAcknowledgesUnsynced,
    /// After a power cut a synced replica takes the lead without a look at the others' logs.
    OwnLogTrusted,
    /// A fetch is notified of only one of several partitions that change together.
    WakeUpLost,
    /// A start takes a segment of an older copy for one of the log's own.
    OlderSegmentKept,
}

impl Mutation {
    /// The bugs of tiered storage.
    pub const TIERING: &[Self] = &[
        Self::UnfinishedCopyCounted,
        Self::LaterAbortsIgnored,
        Self::ProducersNotRestored,
        Self::RemoteStartForgotten,
        Self::UnfinishedCopyKept,
    ];

    /// The bugs that show when a cluster grows and shrinks.
    pub const BALANCER: &[Self] = &[
        Self::AddedReplicaTrusted,
        Self::ReplicaDroppedFirst,
        Self::LevelsGapOfOne,
        Self::MovesUnderWayNotCounted,
        Self::VotersNotAdded,
    ];

    /// The bugs that simulations of a single broker expose.
    pub const BROKER: [Self; 37] = [
        Self::HighWatermarkTooHigh,
        Self::RecoveryIgnoresChecksum,
        Self::RecoveryDropsLastBatch,
        Self::RecoveryForgetsProducers,
        Self::RecoveryPointTooEarly,
        Self::LookupOffByOne,
        Self::OffsetSkipped,
        Self::DuplicateSequenceAccepted,
        Self::ProducerIdsReused,
        Self::GenerationNotRaised,
        Self::AssignmentToAll,
        Self::OffsetsLostOnLoad,
        Self::CommitOneTooHigh,
        Self::DirectoryNotSynced,
        Self::SegmentsNotSynced,
        Self::LeaderEpochNotNoted,
        Self::TornTailKept,
        Self::RecoverySkipped,
        Self::SnapshotIgnored,
        Self::ProducersForgottenOnRoll,
        Self::SequenceNeverWraps,
        Self::DuplicateRefused,
        Self::TombstonesIgnored,
        Self::GenerationNotPersisted,
        Self::CommitNotAppended,
        Self::LeaderEpochNotRaised,
        Self::MetadataSnapshotIncomplete,
        Self::ProducerIdsNotPersisted,
        Self::TopicDeletionNotWritten,
        Self::IndexNotRebuilt,
        Self::TimeIndexNotRebuilt,
        Self::CleanedTakenForWhole,
        Self::SwapNotCompleted,
        Self::DeletedKept,
        Self::ShortWriteKept,
        Self::FailedSyncRetried,
        Self::MissingDirectoryReplaced,
    ];

    /// The bugs that simulations of a single log expose.
    pub const LOG: [Self; 6] = [
        Self::EpochsPastEndKept,
        Self::NewerSnapshotBelieved,
        Self::TxnIndexNotCut,
        Self::TxnIndexNotRebuilt,
        Self::LogStartForgotten,
        Self::GapOverlooked,
    ];

    /// The bugs of the Raft quorum.
    pub const QUORUM: [Self; 8] = [
        Self::VoteNotSynced,
        Self::OwnAppendNotSynced,
        Self::FetchBeforeSync,
        Self::OldEpochCommitted,
        Self::TruncationForgotten,
        Self::VoteForShorterLog,
        Self::PreVoteIgnoresLeader,
        Self::VoterChangesOverlap,
    ];

    /// The bugs that simulations of clusters expose.
    pub const CLUSTER: [Self; 17] = [
        Self::HighWatermarkTooEarly,
        Self::DivergenceNotAsked,
        Self::ServedBeyondHighWatermark,
        Self::IsrShrunkAlone,
        Self::JoinedTooEarly,
        Self::AcknowledgedTooEarly,
        Self::CommittedUnderMinIsr,
        Self::ProposalForgotten,
        Self::UncleanElection,
        Self::StaleCleanShutdownTrusted,
        Self::ServedBeforeRegistered,
        Self::FollowerForgetsProducers,
        Self::CommitAcknowledgedAlone,
        Self::LeadsAgainBesideOthers,
        Self::FailureTakenForRefusal,
        Self::BatchAcrossStartRefused,
        Self::DeletedTakenForCommitted,
    ];

    /// The bugs of share groups.
    pub const SHARES: [Self; 2] = [Self::AcknowledgedBeforeSaved, Self::LockNeverEnds];

    /// The bugs of transactions.
    pub const TRANSACTIONS: [Self; 4] = [
        Self::LateEndTxnAccepted,
        Self::MarkerNotRepeated,
        Self::TransactionNeverTimesOut,
        Self::FencedBrokerAwaited,
    ];

    /// The bugs that clusters with consumer groups expose.
    pub const GROUPS: [Self; 1] = [Self::AssignedBeforeRevoked];

    /// The bugs of ZooKeeper ensembles.
    pub const ENSEMBLE: [Self; 3] = [
        Self::WatchForgotten,
        Self::ClientNotHeardOf,
        Self::AnsweredBeforeSeen,
    ];

    /// The bugs in `CLUSTER` that a partition's replicas expose without a controller.
    pub const REPLICAS: &'static [Self] = Self::CLUSTER.split_at(6).0;

    /// Whether this build has planted bugs.
    pub const AVAILABLE: bool = cfg!(feature = "mutations");
}

/// The bug, if any, that a simulation has deliberately switched on in a node. It is zero-sized
/// without the `mutations` feature.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Planted {
    #[cfg(feature = "mutations")]
    mutation: Option<Mutation>,
}

impl Planted {
    /// Selects a deliberate bug to enable for mutation testing, or none. Without the feature
    /// `mutations` the argument is ignored.
    #[allow(unused_variables)]
    pub fn new(mutation: Option<Mutation>) -> Self {
        Self {
            #[cfg(feature = "mutations")]
            mutation,
        }
    }

    /// Tells whether the deliberate bug `mutation` is switched on. Such bugs test that the
    /// simulation's checks catch them. Always false without the `mutations` feature.
    #[inline]
    #[allow(unused_variables)]
    pub fn is(self, mutation: Mutation) -> bool {
        #[cfg(feature = "mutations")]
        return self.mutation == Some(mutation);
        #[cfg(not(feature = "mutations"))]
        false
    }
}
