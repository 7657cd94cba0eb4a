//! A member's steps from the units that it holds to its target.

use std::sync::Arc;

use ottla_base::tree::{BTreeMap, IntoTree as _};
use ottla_planted::Mutation;
use ottla_protocol::{ErrorCode, Str};

use super::{
    Change, CurrentAssignment, Draft, GroupKind, JOIN_EPOCH, Member, MemberState, Role, Source,
    Unit, Units,
};
use crate::request::ApiError;

/// The roles in which a member only copies the state of a task.
const COPIES: [Role; 2] = [Role::Standby, Role::Warmup];

impl Draft {
    /// Looks up the member that sent a heartbeat; a new member gets a blank entry. Fails if the
    /// member is unknown or its epoch is fenced. `owned` holds the partitions or tasks that the
    /// heartbeat reports, if any.
    pub(crate) fn sender(
        &self,
        member_id: &Str,
        epoch: i32,
        owned: Option<&Units>,
    ) -> Result<Member, ApiError> {
        if epoch == JOIN_EPOCH {
            return Ok(self.member(member_id).unwrap_or_default());
        }

        let member = self.member(member_id)?;
        let CurrentAssignment {
            epoch: known,
            previous_epoch,
            assigned,
            ..
        } = &*member.current;
        let owns_no_more =
            || owned.is_some_and(|owned| owned.iter().all(|unit| assigned.contains_key(unit)));
        let missed_an_answer = epoch < *known && epoch == *previous_epoch && owns_no_more();
        if epoch == *known || missed_an_answer {
            return Ok(member);
        }

        let relation = if epoch > *known { "greater" } else { "smaller" };
        let remark = if epoch < *known && self.group.kind == GroupKind::Share {
            format!(", and it does not match the previous member epoch ({previous_epoch})")
        } else {
            String::new()
        };
        let sentence = format!(
            "The {} group member has a {relation} member epoch ({epoch}) than the one known by the group \
             coordinator ({known}){remark}. The member must abandon all its partitions and rejoin.",
            self.group.kind.name()
        );
        Err(ApiError::new(ErrorCode::FencedMemberEpoch, sentence))
    }

    /// Moves a member one step towards its target assignment, and returns its resulting assignment.
    /// `owned` holds the partitions or tasks that the member reports having.
    pub(crate) fn reconcile(
        &mut self,
        member_id: &Str,
        owned: Option<&Units>,
        has_resubscribed: bool,
    ) -> Arc<CurrentAssignment> {
        let member = self.member(member_id).unwrap_or_default();
        if member.current.has_reached(self.group.target_epoch.number) && !has_resubscribed {
            return member.current;
        }

        let next = Arc::new(self.next_assignment(member_id, &member, owned));
        if next != member.current {
            // A member stays in its epoch until it has confirmed every revocation.
            debug_assert!(next.revoking.is_empty() || next.epoch == member.current.epoch);
            // A partition is granted only after its last holder has released it.
            debug_assert!(
                next.assigned
                    .keys()
                    .filter(|unit| matches!(unit.source, Source::Topic(_)))
                    .all(|unit| member.current.assigned.contains_key(unit)
                        || !self.is_taken(unit, member_id, &member)),
                "a partition has two owners in {}",
                self.id
            );
            self.write(Change::Current(member_id.clone(), Some(next.clone())));
            self.start_revocation_timer(member_id);
        }
        next
    }

    /// Computes a member's next step towards its target assignment. The member first revokes the
    /// partitions or tasks outside its target. It then receives each target partition or task once
    /// no other member holds it. `owned` is what the member reports holding.
    fn next_assignment(
        &self,
        member_id: &Str,
        member: &Member,
        owned: Option<&Units>,
    ) -> CurrentAssignment {
        let current = &*member.current;
        let may_own = |units: &BTreeMap<Unit, i32>| {
            units
                .keys()
                .any(|unit| owned.is_none_or(|owned| owned.contains(unit)))
        };
        let topics = self
            .group
            .topics_of(&member.metadata)
            .filter_map(|name| self.image().topic(name));
        let topics = topics.map(|topic| topic.id).into_set();

        // The target may be older than the member's subscription.
        let is_subscribed =
            |unit: &Unit| !matches!(unit.source, Source::Topic(id) if !topics.contains(&id));
        let target = self.group.target(member_id);

        // One revocation is finished before a newer target begins another.
        let is_revoking = may_own(&current.revoking);
        // A standby or warm-up task goes on until the moment at which it becomes active.
        let takes_over = |unit: &Unit| {
            COPIES
                .iter()
                .filter_map(|role| unit.recast(*role, Role::Active))
                .any(|active| target.contains(&active))
        };
        let stays = |unit: &Unit| {
            is_subscribed(unit) && (is_revoking || target.contains(unit) || takes_over(unit))
        };
        let (mut assigned, mut revoking): (BTreeMap<_, _>, _) = current
            .assigned
            .clone()
            .into_iter()
            .partition(|(unit, _)| stays(unit));
        if is_revoking {
            revoking.extend(current.revoking.clone());
        }

        let previous_epoch = current.epoch;
        if may_own(&revoking) {
            // An active task becomes a standby in one step, so that its stores stay open.
            if !is_revoking {
                for unit in revoking.keys() {
                    if let Some(standby) = unit.recast(Role::Active, Role::Standby)
                        && target.contains(&standby)
                    {
                        assigned.insert(standby, current.epoch);
                    }
                }
            }

            return CurrentAssignment {
                epoch: current.epoch,
                previous_epoch,
                state: MemberState::Unrevoked,
                assigned,
                revoking,
            };
        }

        // Nothing is left to revoke, so the member enters the target epoch.
        let epoch = self.group.target_epoch.number;
        let mut state = MemberState::Stable;
        let is_lacking = |unit: &&Unit| is_subscribed(unit) && !current.assigned.contains_key(unit);
        for unit in target.iter().filter(is_lacking) {
            if self.is_taken(unit, member_id, member) {
                state = MemberState::Unreleased;
                continue;
            }

            assigned.insert(unit.clone(), epoch);
            for role in COPIES {
                if let Some(copy) = unit.recast(Role::Active, role) {
                    assigned.remove(&copy);
                }
            }
        }

        CurrentAssignment {
            epoch,
            previous_epoch,
            state,
            assigned,
            revoking: BTreeMap::new(),
        }
    }

    /// Tells whether this member must wait for another to release `unit`, a partition or task.
    /// Always returns false in a share group, whose members share partitions.
    pub(crate) fn is_taken(&self, unit: &Unit, member_id: &Str, member: &Member) -> bool {
        if self.group.kind == GroupKind::Share || self.planted.is(Mutation::AssignedBeforeRevoked) {
            return false;
        }

        let others = |unit| {
            self.group
                .holders(unit)
                .filter(|holder| *holder != member_id)
        };
        let Source::Subtopology(role, subtopology) = &unit.source else {
            return others(unit.clone()).next().is_some();
        };

        // A task is active once in the group, and has one state directory in a process.
        Role::ALL.into_iter().any(|held_role| {
            let held = Source::Subtopology(held_role, subtopology.clone()).unit(unit.partition);
            let are_both_active = *role == Role::Active && held_role == Role::Active;
            others(held)
                .filter_map(|holder| self.group.members.get(holder))
                .any(|other| {
                    are_both_active || other.metadata.process_id == member.metadata.process_id
                })
        })
    }
}
