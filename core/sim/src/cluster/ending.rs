//! The end of a run: the cluster heals, all work is finished, and everything is read once more.

use ottla_node::partition::Partition;

use super::fault::Fault;
use super::operation::Operation;
use super::plan::{Feature, one_of};
use super::promises::Promise;
use super::scenario::Scenario;
use crate::SimDisk;

const HANG_US: u64 = 28_000_000;
/// The size of the workloads' largest segments.
const SEGMENT_BYTES_MAX: u64 = 4_000;

impl Scenario {
    /// Heals the cluster, lets all work finish, and runs the final checks.
    pub(super) fn end(&mut self) {
        self.heal();
        self.await_following();
        self.inject_final_faults();
        self.finish_work();
        self.wait_for(Promise::DamageRepaired, |run| {
            run.replicas().find_map(|(node, replica)| {
                let damage = replica.log().damage().next()?;
                Some(format!("{} has {damage:?} on node {node}", replica.name()))
            })
        });
        self.wait_for(Promise::RetentionApplied, |run| {
            let (node, replica) = run
                .replicas()
                .find(|(_, replica)| run.exceeds_retention(replica))?;
            Some(format!(
                "{} has {} bytes on node {node}, from offset {}",
                replica.name(),
                replica.size(),
                replica.log().local_log_start_offset()
            ))
        });

        self.with_workloads(|workloads, run| {
            workloads
                .auditor
                .iter_mut()
                .for_each(|auditor| auditor.restart(run));
        });
        self.wait_for(Promise::WorkEnds, |run| {
            run.workloads.auditor.as_ref()?.outstanding(run)
        });
        self.inspect();
        if self.plan.has(Feature::Tiering) {
            self.check_remote_cleanup();
        }
        let flips = [Fault::BitFlippedUnsynced, Fault::BitFlippedCold];
        if flips.iter().any(|fault| self.plan.may_meet(*fault)) && !self.promises.is_broken() {
            self.damage_only_copy();
        }
    }

    /// Stops the simulation's client load and repairs all injected faults. Then waits for planned
    /// additions and removals of nodes to finish, and for the cluster to become healthy.
    fn heal(&mut self) {
        self.is_loaded = false;
        self.heal_network();
        self.rolling.clear();
        self.world.remote.failures_in_100 = 0;
        self.world.remote.delay_max_ms = 0;

        for id in self.shape.nodes() {
            self.world
                .host_mut(id)
                .into_iter()
                .for_each(|host| host.wall_off_ms = 0);
        }

        self.expire_disk_faults();
        while !self.promises.is_broken()
            && let Some(stage) = self.growth.stages.front().copied()
        {
            self.wait_for(Promise::BalancedRests, |run| {
                (run.growth.stages.front() == Some(&stage))
                    .then(|| format!("{stage:?} does not end: {:?}", run.balance()))
            });
        }
        self.await_health();
    }

    /// Injects, at the end of a simulation run, the faults whose effects can be checked only on an
    /// otherwise healthy cluster. It waits for the cluster to recover after each.
    fn inject_final_faults(&mut self) {
        let last_faults: [(&[Fault], fn(&mut Self)); 8] = [
            (&[Fault::Outage], Self::cut_all_power),
            (Fault::OF_OPERATORS, Self::edit_files),
            (&[Fault::DirectoryFailed], Self::lose_a_directory),
            (
                &[Fault::AddressLost, Fault::ClosedAtOnce],
                Self::check_unreachable_broker,
            ),
            (&[Fault::SlowHandOver], Self::stop_leader_slowly),
            (
                &[Fault::DirectoryMissing, Fault::DirectoriesSwapped],
                Self::mix_up_disks,
            ),
            (Fault::MISTAKES, Self::make_mistakes),
            (&[Fault::Hang], Self::hang),
        ];
        for (faults, strike) in last_faults {
            if faults.iter().any(|fault| self.plan.may_meet(*fault)) && !self.promises.is_broken() {
                strike(self);
                self.await_health();
            }
        }
    }

    /// Pauses a broker for `HANG_US`, preferably one that leads a partition with an open
    /// transaction.
    fn hang(&mut self) {
        self.advance_under_load(1_000_000);
        let awaiting_marker = self
            .model
            .partitions()
            .find(|history| history.first_open().is_some());
        let leader =
            awaiting_marker.and_then(|history| Some(self.registration(history.id)?.leader));
        let node = leader.unwrap_or_else(|| one_of(&mut self.rng, &self.shape.brokers));
        self.log_event(format_args!("{node} hangs"));
        self.count_fault(Fault::Hang);
        self.world.pause_host(node, HANG_US);
        self.advance(HANG_US);
    }

    /// Advances the simulation by `microseconds`, running the clients' workloads only during that
    /// time.
    pub(super) fn advance_under_load(&mut self, microseconds: u64) {
        self.is_loaded = true;
        self.advance(microseconds);
        self.is_loaded = false;
    }

    /// Writes to each partition once more, and waits until all workloads are done.
    fn finish_work(&mut self) {
        let names: Vec<_> = self
            .model
            .partitions()
            .map(|history| history.name.clone())
            .collect();
        for name in &names {
            self.with_workloads(|workloads, run| workloads.writers[0].write(run, name));
        }

        self.wait_for(Promise::WorkEnds, |run| {
            run.lift_message_limits();
            run.workloads.outstanding(run)
        });
        self.await_health();
    }

    /// Tells whether the replica's log exceeds `retention.bytes` or `local.retention.bytes` by more
    /// than two segments.
    fn exceeds_retention(&self, replica: &Partition<SimDisk>) -> bool {
        let log = replica.log();
        let limit = |key| {
            self.setting(&replica.name().topic, key)?
                .parse::<u64>()
                .ok()
        };
        let bytes = if log.is_tiered() {
            let start = log.log_start_offset();
            // Retention may leave a copy uncounted that overlaps another or a local segment.
            let uncounted =
                (1 + self.world.remote.count_overlaps(replica.id(), start)) * SEGMENT_BYTES_MAX;
            self.model.histories[&replica.id()]
                .bytes_from(start)
                .saturating_sub(uncounted)
        } else {
            log.size()
        };
        let exceeds =
            |bytes, key| limit(key).is_some_and(|limit| bytes > limit + 2 * SEGMENT_BYTES_MAX);
        log.config().delete && exceeds(bytes, "retention.bytes")
            || log.is_tiered() && exceeds(log.size(), "local.retention.bytes")
    }

    /// Checks that deleting the workloads' topics eventually removes all their remote segments,
    /// even while the remote store fails intermittently.
    fn check_remote_cleanup(&mut self) {
        self.needs_topics = false;
        self.world.remote.failures_in_100 = 30;
        self.wait_for(Promise::StoreEmptied, |run| {
            if let Some(history) = run.model.partitions().next()
                && run.admin.is_idle()
            {
                run.admin.queue.push_back(Operation::DeleteTopic(
                    history.name.topic.clone(),
                    history.id.topic_id,
                ));
            }

            run.world
                .remote
                .segments
                .keys()
                .next()
                .map(|object| format!("the object {object} is left"))
        });
    }
}
