//! Compares the files of all replicas, and the remote objects, with the model.

use std::ops::Range;

use bytes::Bytes;
use ottla_base::tree::{BTreeSet, IntoTree as _};
use ottla_node::partition::Partition;
use ottla_record::{Batch, Compressors, batches};

use super::checkers::partitions;
use super::model::{Entry, History, Model, RecordLocation, entries, read_batches};
use super::promises::{InvariantChecks, Promise};
use super::scenario::Scenario;
use crate::SimDisk;
use crate::checks::Checker;

impl Scenario {
    /// Checks the simulated cluster against its expected state: the metadata, the workloads'
    /// results, and every replica's local and remote records.
    pub(super) fn inspect(&mut self) {
        if self.promises.is_broken() {
            return;
        }

        self.observe_cluster();
        self.check_images();
        self.check_ledger();
        self.with_workloads(|workloads, run| workloads.inspect(run));
        let remote = self.remote_records();
        for (node, host) in self.world.hosts() {
            for replica in host.node().into_iter().flat_map(partitions) {
                let Some(history) = self.model.histories.get(&replica.id()) else {
                    continue;
                };
                let mut inspection = Inspection {
                    name: format!("{} on node {node}", history.name),
                    replica,
                    disk: &host.store,
                    history,
                    model: &self.model,
                    promises: &mut self.promises,
                };
                inspection.check_local_log();
                inspection.check_remote_part(&remote);
            }
        }
    }

    /// Lists the records of which the remote store has a sound copy.
    pub(super) fn remote_records(&self) -> BTreeSet<RecordLocation> {
        let objects = self.world.remote.segments.values().flatten();
        objects
            .flat_map(|files| record_locations(&self.model, &files.records))
            .into_set()
    }
}

/// Returns the partition and offset of each committed workload record in a segment's undamaged
/// batches.
pub(super) fn record_locations(model: &Model, segment: &Bytes) -> Vec<RecordLocation> {
    let mut places = Vec::new();
    for entry in batches(segment)
        .map_while(Result::ok)
        .flat_map(|batch| entries(&batch))
    {
        let known = entry
            .number
            .iter()
            .flat_map(|number| &model.records[*number].places);
        places.extend(known.filter(|place| place.1 == entry.offset));
    }
    places
}

/// A check of one replica's log files against the simulation's record of what was written to its
/// partition.
struct Inspection<'a> {
    name: String,
    replica: &'a Partition<SimDisk>,
    disk: &'a SimDisk,
    history: &'a History,
    model: &'a Model,
    promises: &'a mut InvariantChecks,
}

impl Inspection<'_> {
    /// Checks the replica's local batches, records and time index against the partition's committed
    /// history.
    fn check_local_log(&mut self) {
        let log = self.replica.log();
        let start = log.local_log_start_offset().max(log.log_start_offset());
        let mut held: BTreeSet<i64> = log
            .damage()
            .flat_map(|damage| damage.offsets.clone())
            .into_set();
        let mut records = Vec::new();
        let mut next = 0;

        for batch in read_batches(self.replica, self.disk, start) {
            self.check_batch(&batch, next);
            next = batch.next_offset();
            if batch.check_crc().is_err() {
                held.extend(batch.base_offset..next);
            }
            records.extend(
                entries(&batch)
                    .into_iter()
                    .filter(|record| record.offset >= start),
            );
        }

        if held.is_empty() {
            self.check_time_index(&records);
        }
        held.extend(records.iter().map(|record| record.offset));
        let committed = start..log.high_watermark().min(self.history.end());
        for record in records
            .iter()
            .filter(|record| committed.contains(&record.offset))
        {
            self.check_record(record, |offset| {
                committed.contains(&offset) && !held.contains(&offset)
            });
        }
        self.check_gaps(committed, &held);
    }

    /// Checks a batch's CRC, that it does not begin before `previous_end`, and that its leader
    /// epoch matches the log's epoch cache.
    fn check_batch(&mut self, batch: &Batch, previous_end: i64) {
        let name = &self.name;
        let offset = batch.base_offset;
        let is_sound = batch.check_crc().is_ok() || self.history.damaged.contains(&offset);
        self.promises.check(
            Checker::LogsAreSound,
            is_sound && offset >= previous_end,
            || format!("{name}: the batch at {offset} is damaged, or begins before {previous_end}"),
        );

        let log = self.replica.log();
        let noted = log
            .leader_epochs()
            .epoch_for_offset(offset.max(log.log_start_offset()));
        self.promises.check(
            Checker::LeaderEpochsRise,
            noted == Some(batch.partition_leader_epoch),
            || {
                format!(
                    "{name}: {offset} is of epoch {}, and the log says {noted:?}",
                    batch.partition_leader_epoch
                )
            },
        );
    }

    /// Checks that a replica's record equals the record committed at its offset. While the replica
    /// keeps the record, it must also keep any later tombstone for its key, and the marker that
    /// ends its transaction. `is_dropped` tells whether the replica has removed an offset.
    fn check_record(&mut self, record: &Entry, is_dropped: impl Fn(i64) -> bool) {
        let name = &self.name;
        let known = &self.history.entries[record.offset as usize];
        let is_same = known.digest == record.digest && known.number == record.number;
        self.promises.check(Promise::ReplicasAgree, is_same, || {
            format!("{name} has {record:?} for {known:?}")
        });

        if let Some(tombstone) = self.history.tombstone_of(known) {
            self.promises
                .check(Checker::DeletedStaysDeleted, !is_dropped(tombstone), || {
                    format!(
                        "{name} has the record at {}, without its tombstone at {tombstone}",
                        known.offset
                    )
                });
        }

        if let Some(marker) = known.marker {
            self.promises
                .check(Promise::MarkersKept, !is_dropped(marker), || {
                    format!("{name} has {known:?}, without its marker")
                });
        }
    }

    /// Checks that the replica has not lost committed data. `held` is the set of offsets that the
    /// replica has. Retention, deletion or compaction must explain every record in `committed` that
    /// is missing.
    fn check_gaps(&mut self, committed: Range<i64>, held: &BTreeSet<i64>) {
        let history = self.history;
        for missing in history
            .between(committed)
            .iter()
            .filter(|entry| !held.contains(&entry.offset))
        {
            let has_reason = history.may_lack(missing, self.model.latest_time);
            self.promises
                .check(Promise::RemovedForAReason, has_reason, || {
                    format!("{} lacks {missing:?}: {:?}", self.name, history.policy)
                });
        }
    }

    /// Checks that looking up the middle record's timestamp in the replica's log finds the first
    /// record at or after that time.
    fn check_time_index(&mut self, records: &[Entry]) {
        let Some(time) = records
            .get(records.len() / 2)
            .map(|record| record.timestamp)
        else {
            return;
        };
        let expected = records
            .iter()
            .find(|record| record.timestamp >= time)
            .map(|record| record.offset);
        let mut disk = self.disk.readable();
        let found =
            self.replica
                .log()
                .fetch_offset_by_timestamp(&mut disk, &Compressors::default(), time);
        let is_found = found
            .as_ref()
            .is_ok_and(|found| found.map(|found| found.offset) == expected);
        self.promises.check(Checker::TimesAreFound, is_found, || {
            format!(
                "{}: {time} is first at {expected:?}, found {found:?}",
                self.name
            )
        });
    }

    /// Checks that remote storage has each record whose local segment the replica has deleted.
    fn check_remote_part(&mut self, remote: &BTreeSet<RecordLocation>) {
        if self
            .model
            .deleted_topics
            .contains(&self.history.id.topic_id)
        {
            return;
        }

        let offsets = self.replica.log_start_offset()..self.replica.log().local_log_start_offset();
        for entry in self.history.owed(offsets, self.model.latest_time) {
            self.promises.check(
                Promise::ObjectsWhole,
                remote.contains(&(self.history.id, entry.offset)),
                || {
                    format!(
                        "{} has deleted offset {}, of which the store has no sound copy",
                        self.name, entry.offset
                    )
                },
            );
        }
    }
}
