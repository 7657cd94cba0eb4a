//! An operator who stops a node, changes its files, and starts it again. The cluster is healthy
//! before, so the other replicas have everything.

use ottla_base::rng::Rng;
use ottla_log::file_names::{
    self, DirName, INDEX_SUFFIX, LOG_SUFFIX, TIME_INDEX_SUFFIX, TXN_INDEX_SUFFIX,
};
use ottla_log::store::{Entry, SyncTarget};
use ottla_log::{LogStore as _, Segment};
use ottla_node::metadata::PartitionRegistration;
use ottla_node::partition::Partition;
use ottla_record::batches;

use super::checkers::partitions;
use super::fault::Fault;
use super::model::TOPICS;
use super::plan::{one_of, pick};
use super::promises::Promise;
use super::scenario::Scenario;
use crate::{DiskFile, SimDisk, Trouble};

/// How long the workloads run after a start on changed files, in µs.
const LOAD_US: u64 = 1_500_000;

/// A copy of a node's disks, made while the node ran.
#[derive(Clone, Debug)]
pub(super) struct Backup {
    node: i32,
    was_only_voter: bool,
    disk: SimDisk,
}

impl Scenario {
    /// Copies a broker's disks, if the run will need an older copy and has none yet.
    pub(super) fn maybe_back_up(&mut self, rng: &mut Rng) {
        let is_needed = self.plan.may_meet(Fault::OlderFilesAdded)
            || self.plan.may_meet(Fault::OlderCopyRestored);
        if !is_needed || self.backup.is_some() || !rng.chance(1, 8) {
            return;
        }

        self.backup = self.back_up(one_of(rng, &self.shape.brokers));
    }

    /// Copies a node's disks as they are now.
    pub(super) fn back_up(&mut self, node: i32) -> Option<Backup> {
        self.log_event(format_args!("the disks of {node} are copied"));
        let was_only_voter = self
            .node(node)
            .is_none_or(|it| it.controller.quorum().voters().ids() == [node]);
        self.host(node).map(|host| Backup {
            node,
            was_only_voter,
            disk: host.store.untroubled(),
        })
    }

    /// Carries out each of the run's [`Fault::OF_OPERATORS`], and inspects all replicas after each.
    pub(super) fn edit_files(&mut self) {
        for fault in Fault::OF_OPERATORS.iter().copied() {
            if !self.plan.may_meet(fault) || self.promises.is_broken() {
                continue;
            }

            let node = match (&self.backup, fault) {
                (Some(backup), Fault::OlderFilesAdded | Fault::OlderCopyRestored) => backup.node,
                _ => one_of(&mut self.rng, &self.shape.brokers),
            };
            if self.is_replaceable(node) {
                self.edit_node(node, fault);
                self.await_health();
                self.advance_under_load(LOAD_US);
                self.await_health();
                self.inspect();
            }
        }
    }

    /// Tells whether the other brokers have a sound copy of all that `node` has.
    pub(super) fn is_replaceable(&self, node: i32) -> bool {
        let has_damage = self.shape.brokers.iter().any(|id| self.has_damage(*id));
        let mut own = self
            .registrations()
            .filter(|known| known.replicas.contains(&node));
        self.is_up(node)
            && !self.is_marked_for_removal(node)
            && !has_damage
            && own.all(|known| known.isr.len() > 1)
    }

    fn edit_node(&mut self, node: i32, fault: Fault) {
        self.world.stop_host(node);
        self.wait_for(Promise::NodesStop, |run| {
            run.is_up(node).then(|| format!("{node} does not stop"))
        });
        self.down.insert(node, 0);

        // The others may have left an ISR while the node stopped.
        let has_only_copy = |known: &PartitionRegistration| {
            known.replicas.contains(&node) && known.isr.iter().all(|member| *member == node)
        };
        if self.registrations().any(has_only_copy) {
            return;
        }
        self.edit_disks(node, fault);
    }

    /// Changes the files of a node that is down.
    pub(super) fn edit_disks(&mut self, node: i32, fault: Fault) {
        self.forget_claims(node);
        self.allow_unsynced_loss(node);
        self.model
            .histories
            .values_mut()
            .for_each(|history| _ = history.deleted_below.remove(&node));

        let Some(host) = self.host(node) else { return };
        let log_dirs = host.config.log_dirs.clone();
        let mut disk = host.store.clone();
        let edited = match fault {
            Fault::OlderFilesAdded => self.add_older_files(&mut disk, &log_dirs),
            Fault::SegmentsDeleted => self.delete_old_segments(node, &mut disk),
            Fault::IndexesDeleted => self.delete_indexes(&mut disk, &log_dirs),
            Fault::FolderDeleted => self.delete_folder(node, &mut disk),
            Fault::OlderCopyRestored => self.restore_backup(node, &mut disk),
            _ => Some(self.fill_disk(node, &mut disk)),
        };
        let pending = disk.begin_sync(&Vec::from_iter(log_dirs.into_iter().map(SyncTarget::Tree)));
        disk.synced(pending);
        self.world
            .host_mut(node)
            .into_iter()
            .for_each(|host| host.store = disk.clone());

        if let Some(what) = edited {
            self.log_event(format_args!("{fault:?} on {node}: {what}"));
            self.count_fault(fault);
        }
    }

    /// Adds the backup's files that the partitions' folders lack, as a second `rsync` without
    /// `--delete` leaves them.
    fn add_older_files(&self, disk: &mut SimDisk, log_dirs: &[String]) -> Option<String> {
        let backup = self.backup.as_ref()?;
        let mut older = backup.disk.readable();
        let mut folders = partition_folders(&mut older, log_dirs);

        // An older segment would hide remote records until the next retention check.
        for log in partitions(self.host(backup.node)?.last_node()?).map(Partition::log) {
            if log.local_log_start_offset() > log.log_start_offset() {
                folders.retain(|folder| folder != log.dir());
            }
        }

        let mut added = Vec::new();
        for folder in folders {
            disk.create_dir(&folder).ok()?;
            // Earlier releases list no files at a stop. Only a deleted topic's files need the list,
            // and those that could as well be current.
            if self.model.deleted_topics.is_empty() && !may_be_current(&mut older, disk, &folder)? {
                _ = disk.remove(&format!("{folder}/.ottla_files"));
            }
            for file in older.list(&folder).ok()? {
                let path = format!("{folder}/{}", file.name);
                if disk.open(&path).is_err() && file.name != ".ottla_files" {
                    let copy = disk.create(&path).ok()?;
                    disk.append(&copy, &[std::io::IoSlice::new(&older.read(&path).ok()?)])
                        .ok()?;
                    added.push(path);
                }
            }
        }
        added.retain(|path| path.ends_with(LOG_SUFFIX));
        Some(added.join(" "))
    }

    /// Deletes a replica's oldest segments, as is done to free a disk. Should that replica lead
    /// later, their records are gone for all.
    fn delete_old_segments(&mut self, node: i32, disk: &mut SimDisk) -> Option<String> {
        let stopped = self
            .world
            .hosts()
            .find(|(id, _)| *id == node)?
            .1
            .last_node()?;
        let candidates = Vec::from_iter(partitions(stopped).filter(|replica| {
            TOPICS.contains(&&*replica.name().topic) && replica.log().segments().len() > 1
        }));
        let replica = pick(&mut self.rng, &candidates)?;
        let log = replica.log();
        let count = 1 + self.rng.below(log.segments().len() as u64 - 1) as usize;
        let start = log.segments()[count].base_offset;

        // An open transaction or an uncommitted record is not old. And a leader needs its own
        // segments to replace a bad object.
        if start > log.last_stable_offset() || self.damage.with_bad_objects.contains(&replica.id())
        {
            return None;
        }
        for segment in &log.segments()[..count] {
            for name in Segment::<DiskFile>::file_names(segment.base_offset) {
                _ = disk.remove(&format!("{}/{name}", log.dir()));
            }
        }

        let history = self.model.histories.get_mut(&replica.id())?;
        history.removable_below = history.removable_below.max(start);
        Some(format!("{} below offset {start}", log.dir()))
    }

    fn delete_indexes(&mut self, disk: &mut SimDisk, log_dirs: &[String]) -> Option<String> {
        let suffix = one_of(
            &mut self.rng,
            &[INDEX_SUFFIX, TIME_INDEX_SUFFIX, TXN_INDEX_SUFFIX],
        );
        for folder in partition_folders(disk, log_dirs) {
            for file in disk.list(&folder).ok()? {
                if file_names::offset_of(&file.name, suffix).is_some() && self.rng.chance(2, 3) {
                    disk.remove(&format!("{folder}/{}", file.name)).ok()?;
                }
            }
        }
        Some(suffix.to_owned())
    }

    fn delete_folder(&mut self, node: i32, disk: &mut SimDisk) -> Option<String> {
        let stopped = self.host(node)?.last_node()?;
        let folders =
            Vec::from_iter(partitions(stopped).map(|replica| replica.log().dir().to_owned()));
        let folder = pick(&mut self.rng, &folders)?;
        disk.remove(folder).ok()?;
        Some(folder.clone())
    }

    /// Replaces the disks by the backup, unless that would take the only copy of the metadata.
    /// Compacted partitions are left out: as in Kafka, a replica that goes back behind tombstones
    /// which the others have removed would keep the deleted keys.
    fn restore_backup(&self, node: i32, disk: &mut SimDisk) -> Option<String> {
        let backup = self.backup.as_ref()?;
        let voters = self
            .node(self.active_controller()?)?
            .controller
            .quorum()
            .voters()
            .ids();

        // As in Kafka, a node that goes back to being the only voter elects itself beside the
        // others.
        if backup.was_only_voter || voters.contains(&node) && voters.len() < 3 {
            return None;
        }
        *disk = backup.disk.clone();
        let histories = self
            .model
            .histories
            .values()
            .filter(|history| history.policy.compacts);
        for history in histories {
            for log_dir in &self.host(node)?.config.log_dirs {
                _ = disk.remove(&format!("{log_dir}/{}", history.name));
            }
        }
        Some("all disks".to_owned())
    }

    /// Leaves no free byte on one of the node's disks, for a while after its start.
    fn fill_disk(&mut self, node: i32, disk: &mut SimDisk) -> String {
        let device = self.rng.below(disk.devices() as u64) as usize;
        disk.trouble(device, Some(Trouble::Full(0)));
        self.note_full_disk(node, device, self.now_us() + 2 * LOAD_US);
        format!("disk {device}")
    }
}

/// Tells whether an older copy of `folder` has a segment that nothing shows to be outdated, since
/// it reaches into the first current one.
fn may_be_current(older: &mut SimDisk, current: &mut SimDisk, folder: &str) -> Option<bool> {
    let base_offset = |file: &Entry| file_names::offset_of(&file.name, LOG_SUFFIX);
    let first = current
        .list(folder)
        .ok()?
        .iter()
        .filter_map(base_offset)
        .min();
    for file in older.list(folder).ok()? {
        if let Some((base, first)) = base_offset(&file).zip(first)
            && base < first
        {
            let bytes = older.read(&format!("{folder}/{}", file.name)).ok()?.into();
            let mut found = batches(&bytes).map_while(Result::ok);
            if found.any(|batch| batch.next_offset() > first) {
                return Some(true);
            }
        }
    }
    Some(false)
}

/// Lists the paths of the folders that are named like partitions, the metadata log's too.
fn partition_folders(disk: &mut SimDisk, log_dirs: &[String]) -> Vec<String> {
    let mut folders = Vec::new();
    for log_dir in log_dirs {
        for entry in disk.list(log_dir).unwrap_or_default() {
            if entry.is_dir && matches!(DirName::parse(&entry.name), DirName::Partition { .. }) {
                folders.push(format!("{log_dir}/{}", entry.name));
            }
        }
    }
    folders
}
