//! Disk failures in a cluster, and their effect on partitions.

use ottla_base::ids::LogDirId;
use ottla_base::rng::Rng;
use ottla_node::partition::Partition;

use super::fault::Fault;
use super::mounts;
use super::promises::Promise;
use super::scenario::Scenario;
use crate::{SimDisk, Trouble};

/// The longest time for which a disk fails, in µs.
const BAD_MAX_US: u64 = 8_000_000;
/// The longest time for which a disk is full, in µs.
const FULL_MAX_US: u64 = 25_000_000;
/// The time allowed for leadership to leave a failed directory, µs.
const HAND_OVER_US: u64 = 8_000_000;
/// The most free bytes on a disk that is filling up.
pub(super) const ROOM_MAX: u64 = 6_000;
/// The longest downtime of a node whose disk is remounted, in µs.
const DOWN_MAX_US: u64 = 3_000_000;

/// The time allowed for a clean shutdown in a healthy cluster, in µs.
pub(super) const STOP_US: u64 = 2_000_000;

/// A fault on one of a node's disks.
#[derive(Clone, Copy, Debug)]
pub(super) struct BadDisk {
    pub device: usize,
    /// The disk is only full.
    pub is_full: bool,
    /// The disk keeps only what was synced.
    pub(crate) loses_data: bool,
    /// The time at which the disk is repaired, in µs.
    pub until_us: u64,
}

impl BadDisk {
    /// Tells whether this disk fault justifies the node's exit with `reason`. It does if the disk
    /// holds the metadata or is the only one. It also does if the node timed out reporting the
    /// failure to the controller.
    pub(super) fn justifies_exit(&self, reason: &str) -> bool {
        self.device == 0 || reason.contains("could not be told")
    }
}

impl Scenario {
    /// Injects a temporary fault into one of broker `id`'s disks. With `is_full` the disk fills up;
    /// otherwise it fails, and only synced data remains. A node with another disk keeps running.
    pub(super) fn break_disk(&mut self, rng: &mut Rng, id: i32, is_full: bool) -> bool {
        let until_us = self.world.now().monotonic.0
            + rng.below(if is_full { FULL_MAX_US } else { BAD_MAX_US });
        // Prefer a disk that the node can do without, if it has one.
        let device = self
            .device_count(id)
            .saturating_sub(1)
            .min(usize::from(rng.chance(3, 4)));
        let trouble = match rng.chance(1, 2) {
            _ if is_full => Trouble::Full(rng.below(ROOM_MAX)),
            true => Trouble::Dead,
            false => Trouble::SyncFails,
        };
        self.impair_disk(
            id,
            trouble,
            BadDisk {
                device,
                is_full,
                loses_data: !is_full,
                until_us,
            },
        )
    }

    /// Notes that a stopped node's disk is full, until `until_us`.
    pub(super) fn note_full_disk(&mut self, id: i32, device: usize, until_us: u64) {
        self.bad_disks.insert(
            id,
            BadDisk {
                device,
                is_full: true,
                loses_data: false,
                until_us,
            },
        );
    }

    /// Stalls a random log directory of this node or, one time in five, of every broker.
    pub(super) fn stall_disks(&mut self, rng: &mut Rng, id: i32, lasts_us: u64) {
        for id in if rng.chance(1, 5) {
            self.shape.brokers.clone()
        } else {
            vec![id]
        } {
            let log_dir = LogDirId(rng.below(self.device_count(id) as u64) as u16);
            self.world.stall_disk(id, log_dir, lasts_us);
        }
    }

    /// Returns the number of disks of node `id`, or 0 if there is no such node.
    fn device_count(&mut self, id: i32) -> usize {
        self.world
            .host_mut(id)
            .map_or(0, |host| host.store.devices())
    }

    /// Injects the fault `trouble`, a failed or full disk, into broker `id`. `bad` identifies the
    /// device. Returns `false` and does nothing if the simulation cannot allow the fault now, for
    /// example because another disk is already impaired.
    fn impair_disk(&mut self, id: i32, trouble: Trouble, bad: BadDisk) -> bool {
        let may = self.shape.brokers.contains(&id)
            && self.is_up(id)
            && !self.stopping.contains_key(&id)
            // One at a time: reporting the failure needs a majority of the quorum.
            && self.bad_disks.is_empty()
            && self.may_die(id, !bad.is_full);
        let Some(host) = self.world.host_mut(id) else {
            return false;
        };
        if !may {
            return false;
        }

        host.store.trouble(bad.device, Some(trouble));
        self.bad_disks.insert(id, bad);
        self.forget_claims(id);
        if !bad.is_full || self.has_damage(id) {
            self.allow_unsynced_loss(id);
        }
        true
    }

    /// Makes one broker's second disk fail, checks that the partitions on it get new leaders, and
    /// then repairs all disks. A simulation with disk failures does this at its end.
    pub(super) fn lose_a_directory(&mut self) {
        let bad = BadDisk {
            device: 1,
            is_full: false,
            loses_data: true,
            until_us: u64::MAX,
        };
        let brokers = self.shape.brokers.clone();
        let fails =
            |id: &i32| self.device_count(*id) > 1 && self.impair_disk(*id, Trouble::Dead, bad);
        if brokers.iter().any(fails) {
            self.advance_under_load(2_000_000);
            self.advance(HAND_OVER_US);
            self.check_no_leader_on_failed_dir();
            self.expire_disk_faults();
        }
    }

    /// Simulates mistakes in mounting a broker's disks. First one log directory is empty, and the
    /// broker must refuse to start without changing any file. For its next start, the directories
    /// are either swapped, or the second is left out so that its partitions must be replicated
    /// again.
    pub(super) fn mix_up_disks(&mut self) {
        if self.plan.has_one_broker {
            return self.start_without_a_disk();
        }

        let brokers = self.shape.brokers.clone();
        let Some(id) = brokers
            .into_iter()
            .find(|id| self.device_count(*id) > 1 && self.may_die(*id, true))
        else {
            return;
        };

        self.world.stop_host(id);
        self.advance(STOP_US);
        self.world.crash_host(id);
        self.allow_unsynced_loss(id);
        let index = usize::from(self.rng.chance(1, 2));
        let is_swapped = self.plan.may_meet(Fault::DirectoriesSwapped);
        let Some(host) = self.world.host_mut(id) else {
            return;
        };

        let own = host.config.log_dirs.clone();
        let files = host.files(&own);
        host.set_log_dirs(&mounts::without_log_dir(&own, index, false));
        let started = self.world.start_host(id);
        let Some(host) = self.world.host_mut(id) else {
            return;
        };

        let is_refused = started.is_err() && host.files(&own) == files;
        self.promises.check(Promise::NodesRun, is_refused, || {
            format!("a start of {id} with an empty directory {index} went on, or changed files: {started:?}")
        });
        let next = if is_swapped {
            own.into_iter().rev().collect()
        } else {
            mounts::without_log_dir(&own, 1, true)
        };
        host.set_log_dirs(&next);
        self.log_event(format_args!(
            "{id} was refused with an empty directory {index}, and goes on with {next:?}"
        ));
        self.count_fault(Fault::DirectoryMissing);
        if is_swapped {
            self.count_fault(Fault::DirectoriesSwapped);
        }
        self.down.insert(id, 0);
    }

    /// Ends the disk faults that are due. Full disks get room again. Failed disks are remounted,
    /// and their nodes restart.
    pub(super) fn repair_disks(&mut self, now_us: u64) {
        let due: Vec<_> = self
            .bad_disks
            .iter()
            .filter(|(_, bad)| bad.until_us <= now_us)
            .map(|(id, bad)| (*id, *bad))
            .collect();

        for (
            id,
            BadDisk {
                device, is_full, ..
            },
        ) in due
        {
            self.bad_disks.remove(&id);
            self.log_event(format_args!("the disk of {id} is mended"));
            if is_full {
                if let Some(host) = self.world.host_mut(id) {
                    host.store.trouble(device, None);
                }

                if !self.is_up(id) {
                    self.down.insert(id, now_us);
                } else if self.has_half_done_write(id) {
                    self.log_event(format_args!(
                        "{id} needs a restart, since a write is half done"
                    ));
                    self.begin_stop(id, 0);
                }
                continue;
            }

            self.world.crash_host(id);
            let mut rng = self.rng.fork();
            if let Some(host) = self.world.host_mut(id) {
                host.store.remount(device, &mut rng);
            }
            self.allow_unsynced_loss(id);
            self.down.insert(id, now_us + rng.below(DOWN_MAX_US));
        }
    }

    /// Tells whether a replica on node `id` has failed because a full disk left an update to its
    /// log half written.
    pub(super) fn has_half_done_write(&self, id: i32) -> bool {
        let shards = self.node(id).into_iter().flat_map(|node| &node.shards);
        shards
            .flat_map(|shard| shard.partitions())
            .any(is_half_done)
    }

    /// Makes every injected disk fault expire now, so that the simulation repairs all failed and
    /// full disks at its next check.
    pub(super) fn expire_disk_faults(&mut self) {
        self.bad_disks.values_mut().for_each(|bad| bad.until_us = 0);
    }

    /// Checks that no broker still leads a partition from a log directory that has failed.
    fn check_no_leader_on_failed_dir(&mut self) {
        let mut seen = Vec::new();
        for (id, bad) in self.bad_disks.iter().filter(|(_, bad)| !bad.is_full) {
            let Some((node, newest)) = self.node(*id).zip(self.model.metadata.as_ref()) else {
                continue;
            };
            let partitions = node.shards.iter().flat_map(|shard| shard.partitions());
            for partition in partitions.filter(|one| usize::from(one.log_dir().0) == bad.device) {
                let known = newest
                    .image
                    .partition(partition.id().topic_id, partition.id().partition);
                if let (Some(known), Some(_)) = (known, partition.failure()) {
                    let is_moved = known.leader != *id;
                    let registered = newest.image.broker(*id).map(|broker| &broker.directories);
                    let say = format!(
                        "{id}, which has {registered:?}, leads {} from a directory that failed: {known:?}",
                        partition.name()
                    );
                    seen.push((is_moved, say));
                }
            }
        }

        for (is_moved, say) in seen {
            self.promises
                .check(Promise::FailedDirectoriesLeave, is_moved, || say);
        }
    }
}

/// Tells whether a replica has failed because an update to its log was left half written.
pub(super) fn is_half_done(replica: &Partition<SimDisk>) -> bool {
    replica
        .failure()
        .is_some_and(|reason| reason.starts_with("half done"))
}
