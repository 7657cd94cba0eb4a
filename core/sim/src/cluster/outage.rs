//! A power cut of all nodes that sync, after which one broker stays away or has gone back in time.

use ottla_node::metadata::PartitionRegistration;

use super::fault::Fault;
use super::nemesis::FAULT_MAX_US;
use super::plan::one_of;
use super::promises::Promise;
use super::scenario::Scenario;

const NEVER_US: u64 = u64::MAX / 2;

impl Scenario {
    /// Cuts the power of a healthy cluster under load, and checks that it uses what it has synced.
    pub(super) fn cut_all_power(&mut self) {
        let odd = one_of(&mut self.rng, &self.shape.brokers);
        // Recovery takes a damaged batch for a torn tail.
        let is_sound = self.shape.syncs_first && !self.faults.contains_key(&Fault::SegmentDamaged);
        if !is_sound || !self.is_replaceable(odd) {
            return;
        }

        let snapshot = self.back_up(odd).filter(|_| self.rng.chance(1, 2));
        let stays_away = snapshot.is_none() && self.shape.controllers != [odd];
        let load_us = self.rng.below(FAULT_MAX_US / 3);
        self.advance_under_load(load_us);
        if self.trouble().is_some() {
            return;
        }

        self.log_event(format_args!("Outage ({odd} stays away: {stays_away})"));
        self.count_fault(Fault::Outage);
        let unclean_elections = self.seen.unclean_elections;
        for id in self.shape.nodes() {
            let down_us = self.rng.below(FAULT_MAX_US);
            self.kill(
                id,
                true,
                if id == odd && stays_away {
                    NEVER_US
                } else {
                    down_us
                },
            );
        }
        if snapshot.is_some() {
            let earlier = std::mem::replace(&mut self.backup, snapshot);
            self.edit_disks(odd, Fault::OlderCopyRestored);
            self.backup = earlier;
        }

        if stays_away {
            self.await_leaders_without(odd);
            self.down.insert(odd, 0);
        }
        self.await_health();
        let count = self.seen.unclean_elections - unclean_elections;
        self.promises
            .check(Promise::TwoReplicasServe, count == 0, || {
                format!("{count} unclean elections have followed the power cut")
            });
    }

    /// Waits until each partition with two replicas on other brokers than `absent` has a leader.
    fn await_leaders_without(&mut self, absent: i32) {
        self.wait_for(Promise::TwoReplicasServe, |run| {
            let others = || run.shape.brokers.iter().filter(|id| **id != absent);
            if let Some(id) = others().find(|id| !run.is_registered(**id)) {
                return Some(format!("{id} has not registered"));
            }
            let lacks_leader = |known: &&PartitionRegistration| {
                others().filter(|id| known.replicas.contains(id)).count() >= 2
                    && !others().any(|id| *id == known.leader)
            };
            let known = run.registrations().find(lacks_leader)?;
            Some(format!("without {absent}, nobody leads {known:?}"))
        });
    }
}
