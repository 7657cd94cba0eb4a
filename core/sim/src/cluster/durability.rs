//! Power losses at the moments when a replica's idea of what is durable changes, and the check
//! that the idea was right.
//!
//! Other replicas would hide the loss of one, so each replica is judged by itself.

use ottla_base::ids::{TopicIdPartition, TopicPartition};
use ottla_base::tree::BTreeMap;

use super::checkers::partitions;
use super::fault::Fault;
use super::model::read_batches;
use super::nemesis::FAULT_MAX_US;
use super::plan::one_of;
use super::promises::Promise;
use super::scenario::Scenario;

/// The longest times between a rare moment and its power loss, in µs. They end within a sync, after
/// a few syncs, and after a few appends.
const DELAYS_MAX_US: [u64; 3] = [2_000, 20_000, 200_000];
/// The most aimed power losses of a run, since each brings truncations that the next could follow.
const AIMED_MAX: u64 = 6;

/// A node's id, and one of its partitions.
type ReplicaId = (i32, TopicIdPartition);

/// The last seen state of each replica, and the planned power loss.
#[derive(Clone, Debug, Default)]
pub(super) struct Durability {
    states: BTreeMap<ReplicaId, ReplicaState>,
    /// The records that a killed node's replicas have counted as durable, until they open again.
    claims: BTreeMap<ReplicaId, Claim>,
    planned: Option<PlannedLoss>,
}

/// The properties of a replica that only a truncation, a repair or a move changes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct ReplicaState {
    incarnation: u64,
    generation: u32,
    has_damage: bool,
    is_being_added: bool,
}

/// A replica's durable end, and the leader epoch of the record before it.
#[derive(Clone, Copy, Debug)]
struct Claim {
    end: i64,
    epoch: Option<i32>,
}

#[derive(Clone, Copy, Debug)]
struct PlannedLoss {
    node: i32,
    at_us: u64,
}

impl Scenario {
    /// Looks at a replica that has just changed, and may plan a power loss if the change is rare.
    pub(super) fn aim_power_loss(&mut self, node: i32, name: &TopicPartition) {
        let losses = self
            .faults
            .get(&Fault::AimedPowerLoss)
            .copied()
            .unwrap_or(0);
        if !self.plan.may_meet(Fault::AimedPowerLoss) || !self.is_loaded || losses >= AIMED_MAX {
            return;
        }
        let Some((id, state)) = self.replica_state(node, name) else {
            return;
        };

        let is_rare = match self.durability.states.insert((node, id), state) {
            Some(before) => before.incarnation == state.incarnation && before != state,
            None => state.is_being_added,
        };
        if is_rare && self.durability.planned.is_none() && self.rng.chance(2, 3) {
            let delay_max_us = one_of(&mut self.rng, &DELAYS_MAX_US);
            let at_us = self.now_us() + self.rng.below(delay_max_us);
            self.durability.planned = Some(PlannedLoss { node, at_us });
        }
    }

    fn replica_state(
        &self,
        node: i32,
        name: &TopicPartition,
    ) -> Option<(TopicIdPartition, ReplicaState)> {
        let replica = partitions(self.node(node)?).find(|replica| replica.name() == name)?;
        let state = ReplicaState {
            incarnation: self.host(node)?.incarnation(),
            generation: replica.log().generation(),
            has_damage: self.has_damage(node),
            is_being_added: self
                .registration(replica.id())?
                .adding_replicas
                .contains(&node),
        };
        Some((replica.id(), state))
    }

    /// Cuts the power if a planned loss is due: that of one node, or that of all if the cluster has
    /// to survive it.
    pub(super) fn maybe_cut_power(&mut self) {
        let now_us = self.now_us();
        let Some(PlannedLoss { node, .. }) =
            self.durability.planned.take_if(|loss| loss.at_us <= now_us)
        else {
            return;
        };
        let down_us = self.rng.below(FAULT_MAX_US / 5);
        if !self.is_loaded || self.growth.has_dead_node || !self.kill(node, true, down_us) {
            return;
        }

        self.log_event(format_args!("AimedPowerLoss (of {node})"));
        self.count_fault(Fault::AimedPowerLoss);
        if self.shape.syncs_first && self.rng.chance(1, 3) {
            for other in self.shape.nodes() {
                self.kill(other, true, down_us);
            }
        }
    }

    /// Notes what the replicas of a node count as durable, just before the node is killed.
    pub(super) fn note_durable_ends(&mut self, node: i32) {
        // Recovery takes a damaged batch for a torn tail.
        let is_sound = !self.has_damage(node);
        let mut claims = Vec::new();
        if is_sound
            && let Some(running) = self.node(node)
            && let Some(host) = self.host(node)
        {
            for replica in partitions(running) {
                // Only records count. Compaction, or a restart at a higher offset, may have left
                // none just below the durable end.
                let ends = read_batches(replica, &host.store, 0)
                    .into_iter()
                    .map(|batch| batch.next_offset());
                if let Some(end) = ends.take_while(|end| *end <= replica.durable_end()).last() {
                    let epoch = replica.log().leader_epochs().epoch_for_offset(end - 1);
                    claims.push(((node, replica.id()), Claim { end, epoch }));
                }
            }
        }
        self.forget_claims(node);
        self.durability.claims.extend(claims);
    }

    /// Checks that the replicas which have just opened after a kill have what they had counted as
    /// durable. A step later, their leader may have made them truncate.
    pub(super) fn check_durable_ends(&mut self) {
        let has_opened = |(node, id): &ReplicaId| self.replica(*node, *id).is_some();
        for (node, id) in Vec::from_iter(self.durability.claims.keys().copied().filter(has_opened))
        {
            let Some((claim, replica)) = self
                .durability
                .claims
                .remove(&(node, id))
                .zip(self.replica(node, id))
            else {
                continue;
            };

            let name = replica.name().clone();
            let log = replica.log();
            let end = log.log_end_offset();
            let epoch = log.leader_epochs().epoch_for_offset(claim.end - 1);

            // A follower that doubts its records at the opening, as after a gap that may be no
            // compaction, truncates them and copies them from its leader.
            let is_excused = log.generation() > 0;
            let is_kept = end >= claim.end
                && (claim.end <= log.local_log_start_offset() || epoch == claim.epoch);
            self.promises.check(Promise::DurableKept, is_kept || is_excused, || {
                format!("{name} on node {node} had {claim:?}, and opens with the end {end} and the epoch {epoch:?}")
            });
        }
    }

    /// Forgets the claims of replicas that were taken from their node, and may come back empty.
    pub(super) fn forget_removed_claims(&mut self) {
        let Some(image) = self.model.image() else {
            return;
        };
        self.durability.claims.retain(|(node, id), _| {
            image
                .partition(id.topic_id, id.partition)
                .is_some_and(|known| known.replicas.contains(node))
        });
    }

    /// Forgets the claims of a node whose disk may lose durable data.
    pub(super) fn forget_claims(&mut self, node: i32) {
        self.durability
            .claims
            .retain(|(owner, _), _| *owner != node);
    }
}
