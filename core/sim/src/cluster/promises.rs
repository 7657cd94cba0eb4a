//! The guarantees of a cluster, and the record of their checks.

use crate::checks::{Checker, Checks};

/// An invariant that the simulation checks on a cluster, such as one leader per epoch.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Promise {
    /// A partition has one leader in an epoch.
    OneLeaderPerEpoch,
    /// The quorum has one leader in an epoch.
    OneActiveController,
    /// Every leader has all committed records.
    CommittedKept,
    /// In-sync replicas have all committed records.
    InSyncHaveCommitted,
    /// Replicas agree on the committed records.
    ReplicasAgree,
    /// The metadata at an offset is the same everywhere.
    MetadataAgrees,
    /// No node exits without cause, and every node can be restarted.
    NodesRun,
    /// A node that is asked to stop does so.
    NodesStop,
    /// After the faults all replicas are in sync.
    AllInSyncAgain,
    /// No replica in a failed directory stays leader.
    FailedDirectoriesLeave,
    /// A healthy broker keeps its partitions even if connections to it fail briefly.
    WellBrokersStay,
    /// A record is missing only if retention, a deletion or compaction may have removed it.
    RemovedForAReason,
    /// Records whose deletion was acknowledged do not return after a kill.
    DeletionKept,
    /// A replica keeps a transaction's marker for as long as it keeps any of its records.
    MarkersKept,
    /// Topics, settings, users and offsets match the changes acknowledged to the administrator.
    AdministrationKept,
    /// A record or an operation is refused only for a reason that the run has given.
    FailsForAReason,
    /// No partition has more than five batches of a producer in flight.
    InFlightBounded,
    /// After the faults each record is delivered, read, copied and processed.
    WorkEnds,
    /// No record of a transaction is visible unless its producer has committed it.
    AbortedUnseen,
    /// A transaction is committed in all its partitions, or in none.
    CommittedWhole,
    /// No record is copied by two committed transactions.
    NothingTwice,
    /// A transaction holds a last stable offset no longer than its time-out and a failover take.
    StableOffsetsMove,
    /// A share group settles a record once, and confirms that only when it is saved.
    SettledOnce,
    /// No record is delivered to a share group more often than the limit.
    DeliveriesBounded,
    /// No member of a share group is refused for good.
    MembersServed,
    /// A replica deletes its copy of a tiered record only if the store has a sound one.
    ObjectsWhole,
    /// Damage that a replica has found is repaired.
    DamageRepaired,
    /// In the end the disks and the store hold only what their retentions cover.
    RetentionApplied,
    /// The objects of deleted topics are deleted.
    StoreEmptied,
    /// Without faults, no move of the balancer takes an ISR below its minimum.
    IsrKept,
    /// The balancer finishes, and leaves the brokers with even numbers of replicas.
    BalancedRests,
    /// When a fourth node joins, its own replicas are copied, and at most one other.
    CopiesAQuarter,
    /// A cluster that has grown has three voters.
    AnyNodeMayDie,
    /// A replica that opens after a kill has all records that it had counted as durable.
    DurableKept,
    /// After a power cut of all nodes that sync, any two replicas serve, with no unclean election.
    TwoReplicasServe,
    /// A topic that names no replication factor has three replicas, and a minimum of two.
    TopicsFollow,
}

impl Promise {
    /// The promises about nodes and replication.
    pub const ALL: [Self; 11] = [
        Self::OneLeaderPerEpoch,
        Self::OneActiveController,
        Self::CommittedKept,
        Self::InSyncHaveCommitted,
        Self::ReplicasAgree,
        Self::MetadataAgrees,
        Self::NodesRun,
        Self::NodesStop,
        Self::AllInSyncAgain,
        Self::FailedDirectoriesLeave,
        Self::WellBrokersStay,
    ];

    /// The promises about records, workloads and the balancer.
    pub const OF_WORKLOADS: &[Self] = &[
        Self::RemovedForAReason,
        Self::DeletionKept,
        Self::MarkersKept,
        Self::AdministrationKept,
        Self::FailsForAReason,
        Self::InFlightBounded,
        Self::WorkEnds,
        Self::AbortedUnseen,
        Self::CommittedWhole,
        Self::NothingTwice,
        Self::StableOffsetsMove,
        Self::SettledOnce,
        Self::DeliveriesBounded,
        Self::MembersServed,
        Self::ObjectsWhole,
        Self::DamageRepaired,
        Self::RetentionApplied,
        Self::StoreEmptied,
        Self::IsrKept,
        Self::BalancedRests,
        Self::CopiesAQuarter,
        Self::AnyNodeMayDie,
        Self::DurableKept,
        Self::TwoReplicasServe,
        Self::TopicsFollow,
    ];
}

/// The results of a run's invariant checks: how often each ran, and the violations.
#[derive(Clone, Debug, Default)]
pub(super) struct InvariantChecks {
    pub of_cluster: Checks<Promise>,
    /// The checks of logs, groups and restarts.
    pub(crate) of_logs: Checks<Checker>,
}

impl InvariantChecks {
    /// Records one check of the simulation invariant `guarantee`. If `is_kept` is false, records a
    /// violation with the message that `sentence` builds.
    pub(crate) fn check<G: Guarantee>(
        &mut self,
        guarantee: G,
        is_kept: bool,
        sentence: impl FnOnce() -> String,
    ) {
        G::checks(self).check(guarantee, is_kept, sentence);
    }

    /// Returns whether any invariant has been violated.
    pub(crate) fn is_broken(&self) -> bool {
        !self.of_cluster.violations.is_empty() || !self.of_logs.violations.is_empty()
    }
}

/// An enum of invariants for which a simulation counts checks and violations. The enum `Promise`
/// has the cluster's invariants, and the enum `Checker` has those of logs, groups and
/// restarts.
pub(super) trait Guarantee: Copy + Ord {
    /// Selects this kind of invariant's counts of checks and violations from `promises`, which
    /// holds the counts for all kinds.
    fn checks(promises: &mut InvariantChecks) -> &mut Checks<Self>;
}

impl Guarantee for Promise {
    fn checks(promises: &mut InvariantChecks) -> &mut Checks<Self> {
        &mut promises.of_cluster
    }
}

impl Guarantee for Checker {
    fn checks(promises: &mut InvariantChecks) -> &mut Checks<Self> {
        &mut promises.of_logs
    }
}
