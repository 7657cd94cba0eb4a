//! Injects faults into a cluster, limited to those that Apache Kafka promises to survive.

use ottla_base::rng::Rng;
use ottla_base::tree::IntoTree as _;
use ottla_log::sim_disk::DiskOp;

use super::fault::Fault;
use super::plan::{Feature, one_of, pick};
use super::promises::Promise;
use super::scenario::Scenario;
use super::workloads::{Workloads, delayable_apis};
use crate::Network;
use crate::delivery::late::LateFrames;
use crate::world::{Astray, CLIENTS};

/// The longest time for which a process is down or paused, or the network has a fault, in µs.
pub(super) const FAULT_MAX_US: u64 = 5_000_000;
/// The shortest duration of [`Fault::Absence`], in µs.
const ABSENCE_US: u64 = 9_000_000;
/// How long a node may take to stop, µs.
const STOP_MAX_US: u64 = 45_000_000;
/// The largest error of a wall clock, in ms.
const CLOCK_JUMP_MAX_MS: u64 = 4_000;
/// The sizes of time leaps. Their sum stays below the default expiries, of which the shortest is a
/// day.
const TIME_LEAPS_MS: [i64; 2] = [60_000, 1_800_000];

impl Scenario {
    /// Picks at random one of the faults enabled for this simulation run, and injects it if the
    /// cluster can survive that now.
    pub(super) fn inject_random_fault(&mut self, rng: &mut Rng) {
        let mut faults = self.plan.faults.clone();
        faults.retain(|fault| !fault.ends_a_run() && *fault != Fault::AimedPowerLoss);
        let Some(fault) = pick(rng, &faults).copied() else {
            return;
        };
        if self.growth.has_dead_node {
            return;
        }
        if self.plan.has_one_broker && self.inject_broker_fault(rng, fault) {
            return;
        }

        let node = one_of(rng, &self.shape.nodes());
        if self.inject_fault(rng, fault, node) {
            self.log_event(format_args!("{fault:?} (of {node}, if it is of a node)"));
            self.count_fault(fault);
        }
    }

    /// Tries to inject `fault`, on `node` if it affects a single node. Returns whether to log and
    /// count it; a fault that was skipped, such as pausing a node that is down, gives false.
    fn inject_fault(&mut self, rng: &mut Rng, fault: Fault, node: i32) -> bool {
        use Fault::*;
        // Half of the faults end before any time-out notices them.
        let longest_us = one_of(rng, &[FAULT_MAX_US / 10, FAULT_MAX_US]);
        let lasts_us = rng.below(longest_us);
        match fault {
            Crash | PowerLoss => return self.kill(node, fault == PowerLoss, lasts_us),
            CrashController => {
                return self
                    .active_controller()
                    .is_some_and(|id| self.kill(id, false, lasts_us));
            }
            Absence => {
                return self.down.is_empty() && self.kill(node, false, ABSENCE_US + lasts_us);
            }
            PowerLossOfAll if self.shape.syncs_first => {
                self.lose_power_in_an_operation(rng, node, lasts_us);
                for id in self.shape.nodes() {
                    self.kill(id, true, rng.below(longest_us));
                }
            }
            Stop => return self.stop(node, lasts_us),
            RollingRestart if self.rolling.is_empty() => self.rolling = self.shape.nodes(),
            Pause if self.is_up(node) && !self.world.is_paused(node) => {
                self.world.pause_host(node, lasts_us);
            }
            Isolate | IsolateFromAll | Mute | Deafen | Bridge | Slow | SlowLine | AddressLost
            | ClosedAtOnce | LateRequest | LateResponse => {
                self.inject_network_fault(rng, fault, node);
            }
            Join => self.heal_network(),
            CutConnection => (0..8).for_each(|_| _ = self.world.cut_connection()),
            ClockJump => {
                let off_ms = rng.below(2 * CLOCK_JUMP_MAX_MS).cast_signed()
                    - CLOCK_JUMP_MAX_MS.cast_signed();
                self.world
                    .host_mut(node)
                    .into_iter()
                    .for_each(|host| host.wall_off_ms = off_ms);
            }
            TimeLeap => self.world.advance_wall_clocks(one_of(rng, &TIME_LEAPS_MS)),
            ClientKilled => self.with_workloads(Workloads::kill_clients),
            Zombie => {
                return self.with_workloads(|workloads, run| workloads.replace_workers(run, false));
            }
            DirectoryFailed | DiskFull => return self.break_disk(rng, node, fault == DiskFull),
            DiskStalled => self.stall_disks(rng, node, 2 * lasts_us),
            SegmentDamaged => return self.damage_segment(rng).is_some(),
            ObjectDamaged | ObjectLost => {
                // The fault is counted once it has hit an object.
                self.damage_remote_segment(rng, fault);
                return false;
            }
            StoreTrouble if self.plan.has(Feature::Tiering) => {
                self.world.remote.failures_in_100 = one_of(rng, &[0, 0, 20, 100]);
                self.world.remote.delay_max_ms = one_of(rng, &[0, 0, 100, 3_000]);
            }
            _ => return self.queue_admin_operation(rng, fault).is_some(),
        }
        true
    }

    /// Lets time pass until a node is inside a file operation, and cuts its power there.
    fn lose_power_in_an_operation(&mut self, rng: &mut Rng, id: i32, down_us: u64) {
        let is_undisturbed =
            self.stopping.is_empty() && self.rolling.is_empty() && self.bad_disks.is_empty();
        if !is_undisturbed || !self.is_up(id) || self.faults.contains_key(&Fault::SegmentDamaged) {
            return;
        }

        let operation = one_of(rng, &DiskOp::ALL);
        let after = rng.below(8);
        self.world
            .host_mut(id)
            .into_iter()
            .for_each(|host| host.store.die_at(operation, after));
        self.advance_while_up(FAULT_MAX_US / 10, Some(id));
        self.world
            .host_mut(id)
            .into_iter()
            .for_each(|host| _ = host.store.live_on());
        if !self.shape.nodes().contains(&id) {
            // The node has left the cluster meanwhile.
            return;
        }
        self.allow_unsynced_loss(id);
        self.lose_power(id);
        self.down.insert(id, self.now_us() + down_us);
    }

    /// Injects a network fault, such as cutting or slowing the links of `node`.
    fn inject_network_fault(&mut self, rng: &mut Rng, fault: Fault, node: i32) {
        let mut others = self.shape.nodes();
        others.retain(|other| *other != node);
        match fault {
            Fault::Bridge | Fault::SlowLine => {
                others = pick(rng, &others).into_iter().copied().collect();
            }
            Fault::IsolateFromAll => others.push(CLIENTS),
            _ => {}
        }

        let slow = |delay_min_us, delay_max_us| Network {
            delay_min_us,
            delay_max_us,
            ..Network::default()
        };
        let world = &mut self.world;

        match fault {
            Fault::Mute => others.iter().for_each(|other| world.cut(node, *other)),
            Fault::Deafen => others.iter().for_each(|other| world.cut(*other, node)),
            Fault::Slow => world.set_network(slow(1_000, 200_000)),
            Fault::SlowLine => {
                others
                    .iter()
                    .for_each(|other| world.set_line(node, *other, slow(100_000, 1_500_000)));
            }
            Fault::AddressLost => world.lead_astray(node, Astray::Nameless),
            Fault::ClosedAtOnce => world.lead_astray(node, Astray::ClosedAtOnce),
            Fault::LateRequest | Fault::LateResponse => {
                self.late = Some(LateFrames {
                    api: one_of(rng, &delayable_apis(&self.plan)),
                    is_response: fault == Fault::LateResponse,
                    timeout_ms: self.plan.request_timeout_ms,
                    seen: world.tally().frames,
                });
            }
            _ => {
                for other in others {
                    world.cut(node, other);
                    world.cut(other, node);
                }
            }
        }

        let longest_us = if self.plan.has(Feature::LastingCuts) {
            4 * FAULT_MAX_US
        } else {
            FAULT_MAX_US
        };
        let until_us = self.now_us() + rng.below(longest_us);
        self.network_heals_at_us.get_or_insert(until_us);
    }

    /// Ends the injected network faults: reconnects all hosts, and restores the default delay and
    /// loss rate.
    pub(super) fn heal_network(&mut self) {
        self.log_event(format_args!("the network is whole"));
        self.world.join();
        self.world.set_network(Network::default());
        self.late = None;
        self.network_heals_at_us = None;
    }

    /// Ends the faults that are due: starts nodes, and repairs disks and links.
    pub(super) fn end_due_faults(&mut self) {
        let now_us = self.now_us();
        if self.network_heals_at_us.is_some_and(|at| at <= now_us) {
            self.heal_network();
        }

        let still_weak = self
            .weak
            .iter()
            .filter(|id| !self.is_registered(**id) || self.bad_disks.contains_key(id));
        self.weak = still_weak.copied().into_set();

        let due: Vec<i32> = self
            .down
            .iter()
            .filter(|(_, at)| **at <= now_us)
            .map(|(id, _)| *id)
            .collect();

        for id in due {
            self.down.remove(&id);
            self.log_event(format_args!("{id} starts"));
            let started = self.world.start_host(id);
            // A single node registers while it opens, and emits no trace for that.
            self.observe_metadata(id);
            self.promises.check(Promise::NodesRun, started.is_ok(), || {
                format!("a start of {id}: {started:?}")
            });
        }

        for (id, reason) in self.world.take_halts() {
            let is_excused = self
                .bad_disks
                .get(&id)
                .is_some_and(|bad| bad.justifies_exit(&reason));
            self.log_event(format_args!("{id} gives up: {reason}"));
            self.promises.check(Promise::NodesRun, is_excused, || {
                format!("{id} gives up: {reason}")
            });
        }

        self.repair_disks(now_us);
        for (id, (since_us, down_us)) in self.stopping.clone() {
            if !self.is_up(id) {
                self.log_event(format_args!("{id} has stopped"));
                self.stopping.remove(&id);
                self.down.insert(id, now_us + down_us);
                self.promises.check(Promise::NodesStop, true, String::new);
            } else if now_us > since_us + STOP_MAX_US {
                self.stopping.remove(&id);
                self.promises.check(Promise::NodesStop, false, || {
                    format!("{id} was asked to stop at {since_us} µs, and runs at {now_us}")
                });
            }
        }

        if let Some(next) = self.rolling.last().copied()
            && self.trouble().is_none()
        {
            self.rolling.pop();
            self.stop(next, 200_000);
        }
    }

    /// Begins a clean shutdown of a healthy node, which then stays down for `down_us`. Does nothing
    /// if the shutdown could lead to the election of a replica that has lost committed records.
    /// Returns whether the shutdown has begun.
    pub(super) fn stop(&mut self, id: i32, down_us: u64) -> bool {
        let is_stopping = self.stopping.contains_key(&id) || self.world.is_paused(id);
        let is_spared = is_stopping || self.bad_disks.contains_key(&id);
        if !self.is_up(id) || is_spared || !self.may_die(id, false) {
            return false;
        }
        self.begin_stop(id, down_us);
        true
    }

    /// Starts a node's controlled shutdown, and notes that it is to stay down for `down_us`
    /// afterwards.
    pub(super) fn begin_stop(&mut self, id: i32, down_us: u64) {
        self.world.stop_host(id);
        self.stopping
            .insert(id, (self.world.now().monotonic.0, down_us));
    }

    /// Crashes a running node, or cuts its power, and keeps it down for `down_us`. Returns whether
    /// it did. It spares a node that has a disk fault, or whose loss could destroy the last copy of
    /// a committed record.
    pub(super) fn kill(&mut self, id: i32, is_power_loss: bool, down_us: u64) -> bool {
        if !self.is_up(id) || self.bad_disks.contains_key(&id) || !self.may_die(id, is_power_loss) {
            return false;
        }
        if is_power_loss || self.has_damage(id) {
            self.allow_unsynced_loss(id);
        }
        if self.is_registered(id) && !self.stopping.contains_key(&id) {
            self.seen.killed.insert(id);
        }

        self.note_durable_ends(id);
        if is_power_loss {
            self.lose_power(id);
        } else {
            self.world.crash_host(id);
        }

        self.stopping.remove(&id);
        self.down.insert(id, self.now_us() + down_us);
        true
    }

    pub(super) fn lose_power(&mut self, id: i32) {
        self.model.has_lost_power = true;
        self.world.power_loss(id);
    }

    /// Notes that a broker may lose the records and log start offsets that it has not synced.
    pub(super) fn allow_unsynced_loss(&mut self, id: i32) {
        if self.shape.brokers.contains(&id) {
            self.weak.insert(id);
        }
        if !self.shape.syncs_first {
            self.model
                .histories
                .values_mut()
                .for_each(|history| _ = history.deleted_below.remove(&id));
        }
    }

    /// Tells whether the simulation may kill node `id` now and still expect no committed record to
    /// be lost. `acks=all` only tolerates unclean stops of fewer than `min.insync.replicas` in-sync
    /// or eligible leader replicas. So after a broker's power loss, further kills wait until that
    /// broker has registered again.
    pub(super) fn may_die(&self, id: i32, is_power_loss: bool) -> bool {
        let is_all_synced =
            self.shape.syncs_first && !self.faults.contains_key(&Fault::SegmentDamaged);
        if is_all_synced || !self.shape.brokers.contains(&id) {
            return true;
        }

        // Recovery takes a damaged batch for a torn tail, and cuts the log there.
        let loses_records = is_power_loss || self.has_damage(id);
        if !self.weak.is_empty() || loses_records && self.shape.min_insync_replicas < 2 {
            return false;
        }

        let is_whole = |member: &i32| {
            // A node whose disk is bad may exit at any moment.
            let may_end = self.stopping.contains_key(member) || self.bad_disks.contains_key(member);
            !may_end && self.is_registered(*member) && !self.has_damage(*member)
        };
        self.registrations().all(|partition| {
            // A move may end at any moment, and leave this node with the only replica.
            let mut staying = partition
                .replicas
                .iter()
                .filter(|node| !partition.removing_replicas.contains(node));
            if loses_records && partition.is_reassigning() && staying.all(|node| *node == id) {
                return false;
            }

            let mut members = partition
                .isr
                .iter()
                .chain(&partition.elr)
                .filter(|member| **member != id);
            if loses_records
                && partition
                    .isr
                    .iter()
                    .chain(&partition.elr)
                    .any(|member| *member == id)
            {
                return members.clone().count() > 0 && members.all(is_whole);
            }

            // A leader that has died may have added this node to the ISR just before.
            let has_lost_leader = partition.leader >= 0 && !is_whole(&partition.leader);
            if loses_records && has_lost_leader && partition.replicas.contains(&id) {
                return false;
            }

            // The last leader may be behind the eligible replicas, and leads again if none stays
            // eligible.
            partition.last_known_elr.is_empty() || members.any(is_whole)
        })
    }
}
