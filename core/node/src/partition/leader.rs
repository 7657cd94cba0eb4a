//! The leader's side of replication: the followers' progress, the ISR and the high watermark
//! (KIP-497, 841, 903, 966).
//!
//! A follower's fetch offset acknowledges all records below it. The high watermark is the lowest
//! such offset in the ISR, the leader's own log included, and it does not advance while the ISR is
//! below `min.insync.replicas`. So every replica in the ISR has all committed records.
//!
//! A follower leaves the ISR when it has not caught up for `replica.lag.time.max.ms`. It may join
//! once it has reached both the high watermark and the start of the leader epoch, if its broker is
//! unfenced, is not shutting down and has the broker epoch that the metadata names.
//!
//! The leader never changes the ISR by itself. It proposes one change at a time to the controller,
//! and until the result is known it waits for the larger of the old and the proposed ISR. If a
//! proposal is accepted but the response is lost, no record has then been committed too early.

use std::cmp::Reverse;

use ottla_base::ids::TopicIdPartition;
use ottla_base::time::Instant;
use ottla_protocol::{ErrorCode, Uuid};

use crate::metadata::topics::DIRECTORY_UNASSIGNED;
use crate::metadata::{MetadataImage, PartitionRegistration};
use crate::replication::{AlteredIsr, IsrProposal};

/// An offset that is not known yet.
const UNKNOWN_OFFSET: i64 = -1;
/// The broker epoch of a follower whose Fetch has none (before version 15).
const UNKNOWN_BROKER_EPOCH: i64 = -1;

/// A leader's state for one partition: the ISR and each follower's progress.
#[derive(Clone, Debug)]
pub struct Leadership {
    node_id: i32,
    /// The log's end when the leader epoch began.
    epoch_start_offset: i64,
    /// The ISR that the controller has committed.
    isr: Vec<i32>,
    change: Option<PendingIsrChange>,
    followers: Vec<Follower>,
    /// The replication factor. It excludes a single replica that a reassignment is adding, so that
    /// producers do not wait for its first copy.
    factor: usize,
    /// The ISR change that has yet to be sent to the controller.
    proposal: Option<IsrProposal>,
    /// `replica.lag.time.max.ms`
    lag_time_max_ms: i64,
}

/// A proposed ISR change whose result is not known yet.
#[derive(Clone, Debug)]
struct PendingIsrChange {
    /// The follower being added to the ISR. Followers being removed count until the change is done.
    joining: Option<i32>,
    proposal: IsrProposal,
}

/// The leader's view of one follower.
#[derive(Clone, Copy, Debug)]
pub struct Follower {
    /// The follower's broker id.
    pub broker: i32,
    /// The follower's log start offset; −1 before its first fetch.
    pub log_start_offset: i64,
    /// The follower's last fetch offset, below which it has all records; −1 before its first fetch.
    pub log_end_offset: i64,
    /// The leader's log end offset at the follower's last fetch.
    leader_end_offset: i64,
    /// The offset from which it was last sent records.
    sent_from: i64,
    last_fetch: Option<Instant>,
    last_caught_up: Option<Instant>,
    /// The broker epoch in the follower's last fetch.
    broker_epoch: Option<i64>,
    /// The broker epoch in the metadata; `None` if the broker is fenced or unknown.
    alive_epoch: Option<i64>,
    /// The follower's log directory, according to the metadata.
    directory: Uuid,
    /// Whether the follower's broker is in controlled shutdown, or its directory is offline.
    is_leaving: bool,
}

/// The progress that a follower reports in a fetch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FollowerFetch {
    /// The follower's broker id.
    pub broker: i32,
    /// The follower's broker epoch; −1 if the request has none.
    pub broker_epoch: i64,
    /// The offset below which the follower has all records.
    pub fetch_offset: i64,
    /// The follower's log start offset.
    pub log_start_offset: i64,
    /// The leader's current log end offset.
    pub(crate) leader_end_offset: i64,
}

impl Leadership {
    /// Creates the state with which a partition's leader tracks its followers and ISR. It is needed
    /// on becoming leader, or when a partition with one replica gains more. Followers in the ISR
    /// count as caught up at `now`.
    pub fn new(
        now: Instant,
        registration: &PartitionRegistration,
        image: &MetadataImage,
        epoch_start_offset: i64,
        lag_time_max_ms: i64,
    ) -> Self {
        let mut leadership = Self {
            node_id: registration.leader,
            epoch_start_offset,
            isr: Vec::new(),
            change: None,
            followers: Vec::new(),
            factor: 1,
            proposal: None,
            lag_time_max_ms,
        };
        leadership.overrule(&registration.isr);
        leadership.assign(registration, image);
        for follower in &mut leadership.followers {
            follower.last_caught_up = registration.isr.contains(&follower.broker).then_some(now);
        }
        leadership
    }

    /// Replaces the leader's ISR with `isr` from the cluster metadata, and drops any ISR change
    /// that the leader has proposed.
    pub(crate) fn overrule(&mut self, isr: &[i32]) {
        self.isr = isr.to_vec();
        self.change = None;
        self.proposal = None;
    }

    /// Updates the leader's list of followers from the partition's replica assignment. Drops a
    /// pending ISR change that adds a replica which is no longer assigned, since the controller
    /// would refuse it.
    pub fn assign(&mut self, registration: &PartitionRegistration, image: &MetadataImage) {
        if self
            .joining()
            .is_some_and(|broker| !registration.replicas.contains(&broker))
        {
            self.change = None;
            self.proposal = None;
        }

        self.factor = registration.replicas.len();
        if registration.adding_replicas.len() == 1 {
            self.factor = self.factor.saturating_sub(1);
        }

        let to_follower = |broker: &i32| {
            let known = self.follower(*broker).copied();
            Follower {
                directory: registration
                    .directory(*broker)
                    .unwrap_or(DIRECTORY_UNASSIGNED),
                ..known.unwrap_or_else(|| Follower::before_first_fetch(*broker))
            }
        };
        let replicas = registration.replicas.iter();
        let others = replicas.filter(|broker| **broker != self.node_id);
        self.followers = others.map(to_follower).collect();
        self.brokers_changed(image);
    }

    /// Starts a new leader epoch under the same leader.
    pub(crate) fn begin_epoch(&mut self, now: Instant, start_offset: i64) {
        self.epoch_start_offset = start_offset;
        for follower in &mut self.followers {
            let is_in_sync = self.isr.contains(&follower.broker);
            follower.leader_end_offset = start_offset;
            follower.last_fetch = is_in_sync.then_some(now);
            follower.last_caught_up = is_in_sync.then_some(now);
        }
    }

    /// Updates which followers may join the ISR, after brokers were fenced or unfenced, began to
    /// shut down or lost a directory.
    pub fn brokers_changed(&mut self, image: &MetadataImage) {
        for follower in &mut self.followers {
            let broker = image.broker(follower.broker);
            let alive = broker.filter(|broker| !broker.fenced);
            follower.alive_epoch = alive.map(|broker| broker.epoch);
            follower.is_leaving = alive.is_some_and(|broker| {
                broker.in_controlled_shutdown || !broker.has_online_directory(follower.directory)
            });
        }
    }

    /// Returns the log end offset at which the leader epoch began.
    pub fn epoch_start_offset(&self) -> i64 {
        self.epoch_start_offset
    }

    /// Returns the ISR that the controller has committed.
    pub fn isr(&self) -> &[i32] {
        &self.isr
    }

    /// Returns the state of the other replicas.
    pub fn followers(&self) -> &[Follower] {
        &self.followers
    }

    /// Returns the state of the follower on `broker`, if that is one.
    fn follower(&self, broker: i32) -> Option<&Follower> {
        self.followers
            .iter()
            .find(|follower| follower.broker == broker)
    }

    fn follower_mut(&mut self, broker: i32) -> Option<&mut Follower> {
        self.followers
            .iter_mut()
            .find(|follower| follower.broker == broker)
    }

    /// Returns the follower that a pending ISR change adds, if any.
    fn joining(&self) -> Option<i32> {
        self.change.as_ref()?.joining
    }

    /// Tells whether the ISR is smaller than `min.insync.replicas`, capped at the replication
    /// factor.
    pub(crate) fn is_under_min_isr(&self, min_insync_replicas: i32) -> bool {
        self.isr.len() < self.effective_min_isr(min_insync_replicas)
    }

    /// Tells whether the ISR is below `min.insync.replicas`, even counting a follower whose
    /// addition still awaits the controller's confirmation.
    pub fn is_maximal_isr_too_small(&self, min_insync_replicas: i32) -> bool {
        let joining = usize::from(self.joining().is_some());
        self.isr.len().saturating_add(joining) < self.effective_min_isr(min_insync_replicas)
    }

    /// Tells whether the ISR is exactly at its minimum size.
    pub(crate) fn is_at_min_isr(&self, min_insync_replicas: i32) -> bool {
        self.isr.len() == self.effective_min_isr(min_insync_replicas)
    }

    /// Returns `min.insync.replicas`, capped at the replication factor.
    fn effective_min_isr(&self, min_insync_replicas: i32) -> usize {
        usize::try_from(min_insync_replicas)
            .unwrap_or(0)
            .min(self.factor)
    }

    /// Returns the offset to which the high watermark may advance: the lowest end offset in the
    /// ISR, taking `own_end_offset` as the leader's. Eligible followers that have caught up to
    /// `log_end_offset` count too, since they must hold all committed records when they join.
    /// Returns `None` while the ISR is below its minimum.
    pub fn committed_offset(
        &self,
        now: Instant,
        own_end_offset: i64,
        log_end_offset: i64,
        min_insync_replicas: i32,
    ) -> Option<i64> {
        if self.is_under_min_isr(min_insync_replicas) {
            return None;
        }

        let joining = self.joining();
        let may_join_soon = |follower: &Follower| {
            follower.may_join() && follower.is_caught_up(now, log_end_offset, self.lag_time_max_ms)
        };
        let counts = |follower: &&Follower| {
            self.isr.contains(&follower.broker)
                || joining == Some(follower.broker)
                || may_join_soon(follower)
        };
        let ends = self
            .followers
            .iter()
            .filter(counts)
            .map(|follower| follower.log_end_offset);
        Some(ends.fold(own_end_offset, i64::min))
    }

    /// Tells whether `broker` is assigned to the partition as a follower.
    pub(crate) fn has_follower(&self, broker: i32) -> bool {
        self.follower(broker).is_some()
    }

    /// Records a follower's progress from its fetch. Returns true if its fetch offset has changed.
    ///
    /// Errors: NOT_LEADER_OR_FOLLOWER if the broker is no follower, or has restarted since the
    /// fetch.
    pub fn fetched(&mut self, now: Instant, fetch: &FollowerFetch) -> Result<bool, ErrorCode> {
        let follower = self
            .follower_mut(fetch.broker)
            .ok_or(ErrorCode::NotLeaderOrFollower)?;
        let has_restarted = fetch.broker_epoch != UNKNOWN_BROKER_EPOCH
            && follower.alive_epoch > Some(fetch.broker_epoch);
        if has_restarted {
            return Err(ErrorCode::NotLeaderOrFollower);
        }

        if fetch.fetch_offset >= fetch.leader_end_offset {
            follower.last_caught_up = follower.last_caught_up.max(Some(now));
        } else if fetch.fetch_offset >= follower.leader_end_offset {
            // The follower has reached the leader's log end as of its previous fetch, so it was
            // caught up at that time.
            follower.last_caught_up = follower.last_caught_up.max(follower.last_fetch);
        }

        let has_moved = follower.log_end_offset != fetch.fetch_offset;
        follower.log_start_offset = fetch.log_start_offset;
        follower.log_end_offset = fetch.fetch_offset;
        follower.leader_end_offset = follower.leader_end_offset.max(fetch.leader_end_offset);
        follower.last_fetch = Some(now);
        follower.broker_epoch = Some(fetch.broker_epoch);
        Ok(has_moved)
    }

    /// Records that the follower `broker` is being sent records from `offset`. Returns true if its
    /// previous read began at the same offset.
    pub(super) fn record_follower_read(&mut self, broker: i32, offset: i64) -> bool {
        let Some(follower) = self.follower_mut(broker) else {
            return false;
        };
        let is_repeated = follower.sent_from == offset;
        follower.sent_from = offset;
        is_repeated
    }

    /// Proposes adding a follower to the ISR, if it has reached the high watermark and the start of
    /// the leader epoch.
    pub(crate) fn maybe_expand(
        &mut self,
        context: ProposalContext,
        broker: i32,
        high_watermark: i64,
    ) {
        let Some(follower) = self.follower(broker) else {
            return;
        };

        if self.change.is_some()
            || self.isr.contains(&broker)
            || !follower.may_join()
            || follower.log_end_offset < high_watermark.max(self.epoch_start_offset)
        {
            return;
        }

        let isr = self.isr.iter().copied().chain([broker]).collect();
        self.propose(context, isr, Some(broker));
    }

    /// Proposes removing from the ISR the followers that have not caught up for
    /// `replica.lag.time.max.ms`.
    pub(crate) fn maybe_shrink(
        &mut self,
        now: Instant,
        context: ProposalContext,
        log_end_offset: i64,
    ) {
        let is_in_sync = |broker: &i32| {
            let is_caught_up = |follower: &Follower| {
                follower.is_caught_up(now, log_end_offset, self.lag_time_max_ms)
            };
            *broker == self.node_id || self.follower(*broker).is_some_and(is_caught_up)
        };
        if self.change.is_some() || self.isr.iter().all(is_in_sync) {
            return;
        }

        let isr = self.isr.iter().copied().filter(is_in_sync).collect();
        self.propose(context, isr, None);
    }

    /// Shrinks the ISR without waiting for the controller. This is a deliberate bug, which the
    /// simulator enables to test its own checks.
    pub(crate) fn shrink_alone(&mut self) {
        if let Some(PendingIsrChange {
            joining: None,
            proposal,
        }) = &self.change
        {
            self.isr = proposal.isr.iter().map(|(broker, _)| *broker).collect();
        }
    }

    /// Prepares a proposal to the controller to change the ISR to `isr`. `joining` is the follower
    /// being added, if any. No other change may be pending.
    fn propose(&mut self, context: ProposalContext, isr: Vec<i32>, joining: Option<i32>) {
        debug_assert!(
            self.change.is_none(),
            "a leader awaits the result of one ISR change before the next"
        );
        debug_assert!(
            isr.contains(&self.node_id),
            "a leader is elected into the ISR, and removes only followers"
        );

        let epoch_of = |broker: i32| {
            if broker == self.node_id {
                return context.broker_epoch;
            }
            self.follower(broker)
                .and_then(|follower| follower.broker_epoch)
                .unwrap_or(UNKNOWN_BROKER_EPOCH)
        };
        let proposal = IsrProposal {
            partition: context.partition,
            leader_epoch: context.leader_epoch,
            partition_epoch: context.partition_epoch,
            isr: isr
                .into_iter()
                .map(|broker| (broker, epoch_of(broker)))
                .collect(),
        };
        self.proposal = Some(proposal.clone());
        self.change = Some(PendingIsrChange { joining, proposal });
    }

    /// Takes the ISR change to send to the controller.
    pub(crate) fn take_proposal(&mut self) -> Option<IsrProposal> {
        self.proposal.take()
    }

    /// Handles the controller's response to the proposal made in `partition_epoch`. Returns the new
    /// partition epoch if the proposal was accepted.
    ///
    /// After INELIGIBLE_REPLICA or OPERATION_NOT_ATTEMPTED the proposal is dropped. After any other
    /// refusal the local metadata is stale, and the proposal stays pending until newer metadata
    /// arrives. After an error that leaves the outcome unknown, the proposal is sent again.
    pub fn answered(
        &mut self,
        leader_epoch: i32,
        partition_epoch: i32,
        answer: Result<&AlteredIsr, ErrorCode>,
    ) -> Option<i32> {
        let change = self.change.as_ref()?;
        if change.proposal.partition_epoch != partition_epoch {
            return None;
        }

        match answer {
            Ok(altered)
                if altered.leader_epoch != leader_epoch
                    || altered.partition_epoch < partition_epoch =>
            {
                None
            }
            Ok(altered) => {
                self.isr.clone_from(&altered.isr);
                self.change = None;
                Some(altered.partition_epoch)
            }
            Err(ErrorCode::OperationNotAttempted | ErrorCode::IneligibleReplica) => {
                self.change = None;
                None
            }
            Err(
                ErrorCode::UnknownTopicOrPartition
                | ErrorCode::UnknownTopicId
                | ErrorCode::FencedLeaderEpoch
                | ErrorCode::InvalidUpdateVersion
                | ErrorCode::InvalidRequest
                | ErrorCode::NewLeaderElected,
            ) => None,
            Err(_) => {
                self.proposal = Some(change.proposal.clone());
                None
            }
        }
    }

    /// Returns the follower that a consumer should read from, as `RackAwareReplicaSelector` chooses
    /// it (KIP-392): the most advanced in-sync one in its rack that has the offset. `None` means
    /// the leader: it is in the rack, or no follower qualifies.
    pub(crate) fn preferred_read_replica(
        &self,
        now: Instant,
        fetch_offset: i64,
        is_in_rack: impl Fn(i32) -> bool,
    ) -> Option<i32> {
        if is_in_rack(self.node_id) {
            return None;
        }

        let has_offset = |follower: &&Follower| {
            self.isr.contains(&follower.broker)
                && (follower.log_start_offset..=follower.log_end_offset).contains(&fetch_offset)
                && is_in_rack(follower.broker)
        };
        let lag_ms = |follower: &Follower| {
            follower
                .last_caught_up
                .map_or(i64::MAX, |at| now.ms_since(at))
        };
        // The longest log wins, then the smallest lag, then the highest id.
        let rank = |follower: &&Follower| {
            (
                follower.log_end_offset,
                Reverse(lag_ms(follower)),
                follower.broker,
            )
        };
        self.followers
            .iter()
            .filter(has_offset)
            .max_by_key(rank)
            .map(|follower| follower.broker)
    }
}

/// The partition and the epochs that an ISR proposal carries.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ProposalContext {
    pub partition: TopicIdPartition,
    /// The partition's current leader epoch.
    pub leader_epoch: i32,
    /// The partition epoch that the proposal is based on.
    pub partition_epoch: i32,
    /// The epoch of this broker.
    pub broker_epoch: i64,
}

impl Follower {
    /// Creates the leader's state for a follower that has not fetched yet, so its offsets are
    /// unknown.
    fn before_first_fetch(broker: i32) -> Self {
        Self {
            broker,
            log_start_offset: UNKNOWN_OFFSET,
            log_end_offset: UNKNOWN_OFFSET,
            leader_end_offset: UNKNOWN_OFFSET,
            sent_from: UNKNOWN_OFFSET,
            last_fetch: None,
            last_caught_up: None,
            broker_epoch: None,
            alive_epoch: None,
            directory: DIRECTORY_UNASSIGNED,
            is_leaving: false,
        }
    }

    /// Returns whether the follower is at the log end, or was caught up within `lag_time_max_ms`.
    fn is_caught_up(&self, now: Instant, log_end_offset: i64, lag_time_max_ms: i64) -> bool {
        self.log_end_offset == log_end_offset
            || self
                .last_caught_up
                .is_some_and(|at| now.ms_since(at) <= lag_time_max_ms)
    }

    /// Tells whether the follower is eligible for the ISR: its broker is unfenced, is not shutting
    /// down, has its directory online and fetches with its current broker epoch.
    fn may_join(&self) -> bool {
        let (Some(fetched), Some(alive)) = (self.broker_epoch, self.alive_epoch) else {
            return false;
        };
        !self.is_leaving && (fetched == UNKNOWN_BROKER_EPOCH || fetched == alive)
    }
}

#[cfg(test)]
#[allow(
    clippy::unwrap_used,
    clippy::indexing_slicing,
    clippy::arithmetic_side_effects
)]
mod tests;
