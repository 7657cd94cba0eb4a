//! [`Fault`]: the failures and administrative operations that a cluster can be subjected to.

use ottla_base::rng::Rng;

use crate::DiskOp;

/// A fault injected into the cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Fault {
    /// A node's process is killed.
    Crash,
    /// The active controller's process is killed.
    CrashController,
    /// A node loses its power.
    PowerLoss,
    /// All nodes lose their power.
    PowerLossOfAll,
    /// A node is shut down cleanly.
    Stop,
    /// All nodes are restarted cleanly, one after the other.
    RollingRestart,
    /// A process is paused for a while.
    Pause,
    /// A node is cut off from the others, in both directions.
    Isolate,
    /// A node is cut off from the other nodes and from clients.
    IsolateFromAll,
    /// Nothing that a node sends to other nodes arrives.
    Mute,
    /// Nothing that other nodes send to a node arrives.
    Deafen,
    /// Two nodes are cut off from each other, while the others reach both.
    Bridge,
    /// All network faults end.
    Join,
    /// The network is slow.
    Slow,
    /// One direction between two nodes is slow.
    SlowLine,
    /// A connection breaks.
    CutConnection,
    /// A wall clock jumps.
    ClockJump,
    /// A client is killed, and another takes its place.
    ClientKilled,
    /// A partition moves to other brokers.
    Reassign,
    /// Preferred leaders are elected.
    Elect,
    /// A broker's disk fails. The broker keeps running if it has another, and exits otherwise.
    DirectoryFailed,
    /// A disk of a broker is full for a while.
    DiskFull,
    /// Connections to a node break, and its name no longer resolves.
    AddressLost,
    /// Connections to a node break, and new ones are closed at once.
    ClosedAtOnce,
    /// A broker is started without one of its disks.
    DirectoryMissing,
    /// A broker is started with its disks swapped.
    DirectoriesSwapped,
    /// A node is started with another `controller.quorum.voters`.
    VotersEdited,
    /// A controller gets an empty disk, and is formatted as its error message advises.
    DiskReplaced,
    /// A node is down until tombstones, markers, producers and short retentions have expired.
    Absence,
    /// A node is paused for nearly the `request.timeout.ms` of the other nodes.
    Hang,
    /// All wall clocks advance by a minute or by half an hour.
    TimeLeap,
    /// A client's requests arrive after it has given up on them and repeated them.
    LateRequest,
    /// Responses arrive too late, so that a broker gets their requests twice.
    LateResponse,
    /// A worker is paused for longer than its time-outs, and then runs beside its successor.
    Zombie,
    /// A leader hands over and keeps serving, while its successor writes and deletes.
    SlowHandOver,
    /// A bit flips in one replica's segment.
    SegmentDamaged,
    /// A bit flips in a remote object.
    ObjectDamaged,
    /// The objects of a remote segment vanish.
    ObjectLost,
    /// The remote store fails or is slow.
    StoreTrouble,
    /// A topic is deleted, and created again with other settings.
    RecreateTopic,
    /// A topic gets another partition.
    AddPartitions,
    /// A topic's retention, cleanup policy, tiering or limits change.
    ChangeSetting,
    /// Records are deleted up to any committed offset, often within a batch.
    DeleteRecords,
    /// A user is deleted, or gets a credential.
    RecreateUser,
    /// A group is deleted, and its name is used again.
    RecreateGroup,
    /// A file operation is slow or hangs, on one broker or on all.
    DiskStalled,
    /// A replica moves to another disk of its broker.
    MoveReplica,
    /// A node loses its power just after a truncation, a repair or a move.
    AimedPowerLoss,
    /// All nodes lose their power. One stays away, or returns from a snapshot of its disks.
    Outage,
    /// An operator leaves the files of an older copy among a stopped node's own.
    OlderFilesAdded,
    /// An operator deletes a replica's oldest segments.
    SegmentsDeleted,
    /// An operator deletes some of a node's indexes.
    IndexesDeleted,
    /// An operator deletes a replica's folder.
    FolderDeleted,
    /// An operator replaces a node's disks by an older copy.
    OlderCopyRestored,
    /// Another program fills a node's disk while the node restarts.
    DiskFilled,
    /// The only broker loses its power once it has stopped.
    PowerLossStopped,
    /// The only broker is killed in a disk operation while it serves.
    CrashServing,
    /// The only broker is killed in a disk operation while it starts.
    CrashStarting,
    /// The only broker is killed in a disk operation while it stops.
    CrashStopping,
    /// The only broker loses its power in a disk operation while it serves.
    PowerLossServing,
    /// The only broker loses its power in a disk operation while it starts.
    PowerLossStarting,
    /// The only broker loses its power in a disk operation while it stops.
    PowerLossStopping,
    /// Counts the kills that have interrupted this kind of operation.
    CrashAt(DiskOp),
    /// Counts the power losses that have interrupted this kind of operation.
    PowerLossAt(DiskOp),
    /// One read fails in a log directory of the only broker.
    ReadFailed,
    /// One write fails in a log directory of the only broker.
    WriteFailed,
    /// One sync fails in a log directory of the only broker.
    SyncFailed,
    /// All operations fail in a log directory of the only broker.
    DirectoryDied,
    /// A bit flips in the only copy of an unsynced batch.
    BitFlippedUnsynced,
    /// A bit flips in the only copy of a synced batch.
    BitFlippedCold,
}

impl Fault {
    /// An operator's mistakes, which come at the end of some runs.
    pub(crate) const MISTAKES: &[Self] = &[Self::VotersEdited, Self::DiskReplaced];

    /// The faults of nodes, disks and links. [`Fault::every`] lists the others too.
    pub const ALL: [Self; 26] = [
        Self::Crash,
        Self::CrashController,
        Self::PowerLoss,
        Self::PowerLossOfAll,
        Self::Stop,
        Self::RollingRestart,
        Self::Pause,
        Self::Isolate,
        Self::IsolateFromAll,
        Self::Mute,
        Self::Deafen,
        Self::Bridge,
        Self::Join,
        Self::Slow,
        Self::SlowLine,
        Self::CutConnection,
        Self::ClockJump,
        Self::ClientKilled,
        Self::Reassign,
        Self::Elect,
        Self::DirectoryFailed,
        Self::DiskFull,
        Self::AddressLost,
        Self::ClosedAtOnce,
        Self::DirectoryMissing,
        Self::DirectoriesSwapped,
    ];

    /// The faults of time, clients and stored data, and the operations on that data.
    const OF_DATA: &[Self] = &[
        Self::Absence,
        Self::Hang,
        Self::TimeLeap,
        Self::LateRequest,
        Self::LateResponse,
        Self::Zombie,
        Self::SlowHandOver,
        Self::SegmentDamaged,
        Self::ObjectDamaged,
        Self::ObjectLost,
        Self::StoreTrouble,
        Self::RecreateTopic,
        Self::AddPartitions,
        Self::ChangeSetting,
        Self::DeleteRecords,
        Self::RecreateUser,
        Self::RecreateGroup,
        Self::DiskStalled,
    ];

    /// The things that an operator does to a stopped node's files, at the end of some runs.
    pub(super) const OF_OPERATORS: &[Self] = &[
        Self::OlderFilesAdded,
        Self::SegmentsDeleted,
        Self::IndexesDeleted,
        Self::FolderDeleted,
        Self::OlderCopyRestored,
        Self::DiskFilled,
    ];

    /// The faults that a run of [`Preset::Broker`](super::Preset::Broker) draws from.
    pub(super) const OF_ONE_BROKER: &[Self] = &[
        Self::Crash,
        Self::PowerLoss,
        Self::Stop,
        Self::PowerLossStopped,
        Self::CrashServing,
        Self::CrashStarting,
        Self::CrashStopping,
        Self::PowerLossServing,
        Self::PowerLossStarting,
        Self::PowerLossStopping,
        Self::DiskFull,
        Self::ReadFailed,
        Self::WriteFailed,
        Self::SyncFailed,
        Self::DirectoryDied,
        Self::BitFlippedUnsynced,
        Self::BitFlippedCold,
        Self::DirectoryMissing,
        Self::CutConnection,
        Self::Slow,
        Self::LateResponse,
        Self::ClientKilled,
        Self::RecreateTopic,
        Self::AddPartitions,
        Self::RecreateGroup,
    ];

    /// Lists the faults that the runs of a single broker count.
    pub fn of_one_broker() -> Vec<Self> {
        let mut faults = [Self::OF_ONE_BROKER, &[Self::DirectoriesSwapped]].concat();
        for operation in DiskOp::ALL {
            faults.extend([Self::CrashAt(operation), Self::PowerLossAt(operation)]);
        }
        faults
    }

    /// Iterates over every kind of fault that a cluster can meet. Unlike `ALL`, it includes
    /// operator mistakes and the faults of time, clients and stored data.
    pub fn every() -> impl Iterator<Item = Self> {
        Self::of_main_draw().chain(Self::of_second_draw())
    }

    /// Lists the faults that have a generator of their own. A fault that is added here leaves most
    /// runs unchanged, so the stored seeds keep showing their bugs.
    pub(super) fn of_second_draw() -> impl Iterator<Item = Self> {
        [
            &[Self::MoveReplica, Self::AimedPowerLoss],
            Self::OF_OPERATORS,
            &[Self::Outage],
        ]
        .concat()
        .into_iter()
    }

    pub(super) fn of_main_draw() -> impl Iterator<Item = Self> {
        [&Self::ALL, Self::MISTAKES, Self::OF_DATA]
            .concat()
            .into_iter()
    }

    /// Picks a random, non-empty set of fault kinds from `Fault::ALL` for a simulation run. Omits
    /// the kinds that are reserved for the run's end because they need a healthy cluster.
    pub fn some(rng: &mut Rng) -> Vec<Self> {
        let some: Vec<Self> = Self::ALL
            .into_iter()
            .filter(|fault| !fault.ends_a_run() && rng.chance(2, 5))
            .collect();
        if some.is_empty() {
            vec![Self::Crash]
        } else {
            some
        }
    }

    /// Tells whether the fault is injected only at the end of a simulation run, after the other
    /// faults, because it needs a healthy cluster.
    pub(super) fn ends_a_run(self) -> bool {
        use Fault::*;
        matches!(
            self,
            DirectoryMissing
                | DirectoriesSwapped
                | VotersEdited
                | DiskReplaced
                | SlowHandOver
                | Hang
                | Outage
                | BitFlippedUnsynced
                | BitFlippedCold
        ) || Self::OF_OPERATORS.contains(&self)
    }

    /// Returns the base chance, in per cent, that a simulation run includes this fault. Harsher
    /// runs multiply it. Faults that take long to simulate get a low chance.
    pub(super) fn base_percentage(self) -> u64 {
        use Fault::*;
        match self {
            Crash | Absence | RecreateTopic | DeleteRecords | SegmentDamaged => 20,
            PowerLoss | Reassign | ChangeSetting | ObjectDamaged | ObjectLost | StoreTrouble => 14,
            AimedPowerLoss | OlderFilesAdded => 14,
            _ if Self::OF_OPERATORS.contains(&self) => 5,
            _ if self.ends_a_run() => 3,
            _ => 8,
        }
    }
}
