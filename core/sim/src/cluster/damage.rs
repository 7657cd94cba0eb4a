//! Damaged bytes in segments, and remote objects that are damaged or lost.
//!
//! A batch is damaged on one replica at most, and an object only while all replicas have its
//! records, so a sound copy always remains.

use bytes::Bytes;
use ottla_base::ids::TopicIdPartition;
use ottla_base::rng::Rng;
use ottla_base::tree::{BTreeSet, IntoTree as _};
use ottla_log::{LogStore as _, file_names};
use ottla_protocol::Uuid;
use ottla_record::{BATCH_HEADER_SIZE, batches};

use super::fault::Fault;
use super::inspection::record_locations;
use super::model::RecordLocation;
use super::plan::pick;
use super::scenario::Scenario;
use crate::SimDisk;

/// How long a run waits for brokers to repair damage before an operator does, in µs.
pub(super) const REPAIR_US: u64 = 10_000_000;

/// The corruption injected into segments so far, and any that is planned for the next upload.
#[derive(Clone, Debug, Default)]
pub(super) struct Damage {
    flips: Vec<BitFlip>,
    /// The partitions that have a damaged or lost object.
    pub(crate) with_bad_objects: BTreeSet<TopicIdPartition>,
    /// A fault that awaits the next upload, and the objects that existed before it.
    next_upload: Option<(Fault, BTreeSet<Uuid>)>,
}

/// A flipped bit in a segment file.
#[derive(Clone, Debug)]
struct BitFlip {
    node: i32,
    place: RecordLocation,
    path: String,
    position: usize,
    batch_position: usize,
    damaged_batch: Vec<u8>,
}

impl BitFlip {
    /// Tells whether `disk` still holds the batch that this injected bit flip has damaged.
    fn is_on(&self, disk: &SimDisk) -> bool {
        let content = disk.readable().read(&self.path).unwrap_or_default();
        content
            .get(self.batch_position..)
            .is_some_and(|rest| rest.starts_with(&self.damaged_batch))
    }

    /// Flips the bit on the disk, which causes the damage or undoes it.
    fn toggle(&self, disk: &mut SimDisk) {
        if let Ok(file) = disk.readable().open(&self.path) {
            disk.flip(&file, self.position as u64, 0);
        }
    }
}

impl Scenario {
    /// Flips a bit in the records of a random committed batch, often in the leader's active
    /// segment. Returns `None` if the attempt found no batch that is safe to damage.
    pub(super) fn damage_segment(&mut self, rng: &mut Rng) -> Option<()> {
        // The node that is switched off for good may have the only sound copy.
        if self.growth.will_lose_replicas() {
            return None;
        }

        let histories: Vec<_> = self.model.partitions().collect();
        let history = *pick(rng, &histories)?;
        let id = history.id;
        let registration = self.registration(id)?;
        let node = if rng.chance(1, 2) {
            registration.leader
        } else {
            *pick(rng, &registration.replicas)?
        };
        let log = self.replica(node, id)?.log();
        let segment = if rng.chance(1, 2) {
            log.segments().last()?
        } else {
            pick(rng, log.segments())?
        };
        let file = file_names::with_offset(segment.base_offset, file_names::LOG_SUFFIX);
        let path = format!("{}/{file}", log.dir());
        let content = self.host(node)?.store.readable().read(&path).ok()?;

        let all: Vec<_> = batches(&Bytes::from(content))
            .map_while(Result::ok)
            .collect();
        let index = rng.below(all.len() as u64) as usize;
        let batch = all.get(index).filter(|batch| batch.records_count > 0)?;
        let place = (id, batch.base_offset);
        if history.damaged.contains(&place.1) || !self.is_on_all_replicas(place) {
            return None;
        }

        let batch_position: usize = all[..index].iter().map(|batch| batch.bytes().len()).sum();
        let within = BATCH_HEADER_SIZE + rng.below(batch.body().len() as u64) as usize;
        let mut damaged_batch = batch.bytes().to_vec();
        damaged_batch[within] ^= 1;

        self.log_event(format_args!(
            "offset {} is damaged in {path} of node {node}",
            place.1
        ));
        let flip = BitFlip {
            node,
            place,
            path,
            position: batch_position + within,
            batch_position,
            damaged_batch,
        };
        flip.toggle(&mut self.world.host_mut(node)?.store);
        self.damage.flips.push(flip);
        self.model
            .histories
            .get_mut(&id)?
            .damaged
            .extend(batch.base_offset..batch.next_offset());
        Some(())
    }

    /// Tells whether a record is replicated well enough for the simulation to destroy one copy.
    /// Every replica must have it locally below the high watermark, the ISR must have several
    /// members, and no disk may be faulty.
    fn is_on_all_replicas(&self, (id, offset): RecordLocation) -> bool {
        let Some(registration) = self.registration(id) else {
            return false;
        };
        let has_record = |node: &i32| {
            let log = self.replica(*node, id).map(|replica| replica.log());
            log.is_some_and(|log| {
                (log.local_log_start_offset()..log.high_watermark()).contains(&offset)
            })
        };
        let are_disks_sound = self.weak.is_empty() && self.bad_disks.is_empty();
        are_disks_sound
            && registration.isr.len() > 1
            && registration.replicas.iter().all(has_record)
    }

    /// Tells whether a node has a damaged batch, at which a recovery would cut its log.
    pub(super) fn has_damage(&self, node: i32) -> bool {
        let mut flips = self.damage.flips.iter().filter(|flip| flip.node == node);
        self.host(node)
            .is_some_and(|host| flips.any(|flip| flip.is_on(&host.store)))
    }

    /// Undoes the injected bit flips in segment files that no broker has detected, as an operator
    /// would after consumers have failed. A broker might never detect them, since a fetch sends
    /// file bytes unchecked. A flip in a segment that awaits upload to remote storage is left in
    /// place.
    pub(super) fn undo_undetected_corruption(&mut self) {
        if self.damage.flips.is_empty() {
            return;
        }

        let remote = self.remote_records();
        for flip in std::mem::take(&mut self.damage.flips) {
            let (id, offset) = flip.place;
            let is_uploaded = remote.range(flip.place..(id, i64::MAX)).next().is_some();
            let leader = self
                .replica(flip.node, id)
                .filter(|replica| replica.is_leader());
            let tiered = leader
                .map(|leader| leader.log())
                .filter(|log| log.is_tiered());
            let is_closed = tiered.is_some_and(|log| {
                log.closed_segments()
                    .any(|(range, _)| range.contains(&offset))
            });

            let is_found = self
                .replica(flip.node, id)
                .is_some_and(|replica| replica.log().needs_repair());
            if is_found || is_closed && !is_uploaded {
                self.damage.flips.push(flip);
            } else if let Some(host) = self
                .world
                .host_mut(flip.node)
                .filter(|host| flip.is_on(&host.store))
            {
                flip.toggle(&mut host.store);
                self.log_event(format_args!(
                    "offset {offset} is restored in {} of node {}",
                    flip.path, flip.node
                ));
            }
        }
    }

    /// Corrupts or deletes a random segment in tiered storage. The fault is deferred to the next
    /// upload if there is no segment, or if local retention applies to the chosen one. In that case
    /// the broker may already have verified the remote copy, and would delete its local copy
    /// without noticing the damage.
    pub(super) fn damage_remote_segment(&mut self, rng: &mut Rng, fault: Fault) {
        let objects: Vec<Uuid> = self.remote_segment_ids().collect();
        let stays_local = |object: &Uuid| {
            let places = self.records_in_remote_segment(*object);
            places
                .iter()
                .all(|(id, _)| !self.model.histories[id].policy.has_local_retention)
        };
        match pick(rng, &objects).copied().filter(stays_local) {
            Some(object) => self.damage_object(object, fault),
            None => self.damage.next_upload = Some((fault, objects.into_iter().into_set())),
        }
    }

    /// Corrupts or deletes a newly uploaded remote segment, if such a fault is scheduled for the
    /// next upload.
    pub(super) fn damage_upload(&mut self) {
        let Some((fault, older)) = &self.damage.next_upload else {
            return;
        };
        let Some(object) = self
            .remote_segment_ids()
            .find(|object| !older.contains(object))
        else {
            return;
        };
        self.damage_object(object, *fault);
        self.damage.next_upload = None;
    }

    /// Returns the ids of the segments whose files are in the simulated tiered storage.
    fn remote_segment_ids(&self) -> impl Iterator<Item = Uuid> {
        self.world
            .remote
            .segments
            .iter()
            .filter(|(_, files)| files.is_some())
            .map(|(id, _)| *id)
    }

    /// Returns the partition and offset of each record in the remote segment whose id is `object`.
    fn records_in_remote_segment(&self, object: Uuid) -> Vec<RecordLocation> {
        let files = self.world.remote.segments[&object].as_ref();
        files
            .map(|files| record_locations(&self.model, &files.records))
            .unwrap_or_default()
    }

    /// Corrupts or removes a remote segment, but only if all replicas still have its records.
    fn damage_object(&mut self, object: Uuid, fault: Fault) {
        let places = self.records_in_remote_segment(object);
        let Some((id, offset)) = places.first().copied() else {
            return;
        };
        if !places.iter().all(|place| self.is_on_all_replicas(*place)) {
            return;
        }
        let Some(Some(mut files)) = self.world.remote.segments.remove(&object) else {
            return;
        };

        if fault == Fault::ObjectDamaged {
            let mut records = files.records.to_vec();
            *records.last_mut().expect("an object with records") ^= 1 << self.rng.below(8);
            files.records = records.into();
            self.world.remote.segments.insert(object, Some(files));
        }

        self.damage.with_bad_objects.insert(id);
        let name = self.model.histories[&id].name.clone();
        self.log_event(format_args!(
            "{fault:?}: {object}, from offset {offset} of {name}"
        ));
        self.count_fault(fault);
    }
}
