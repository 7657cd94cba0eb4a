//! [`Model`]: the records that each topic id must hold.
//!
//! The model reads a record from its leader in the event that commits it, before retention or
//! compaction can touch it. It forgets the record only if a single broker may have lost it, and
//! has. Acknowledgements, replicas, remote objects and consumers are all compared with that one
//! history.

mod history;

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use ottla_base::ids::{TopicIdPartition, TopicPartition};
use ottla_base::time::Timestamp;
use ottla_base::tree::{BTreeMap, BTreeSet, IntoTree as _};
use ottla_log::file_names::LOG_SUFFIX;
use ottla_log::{FetchIsolation, LogStore as _};
use ottla_node::broker::internal_topics::SHARE_STATE_TOPIC;
use ottla_node::metadata::{MetadataImage, Published};
use ottla_node::partition::Partition;
use ottla_protocol::Uuid;
use ottla_record::{Batch, batches};

pub(super) use self::history::{Entry, Fate, History, Kind, entries};
use super::promises::{InvariantChecks, Promise};
use crate::checks::Checker;
use crate::{ProcessId, SimDisk};

/// The topics of the workloads.
pub(super) const TOPICS: [&str; 3] = ["orders", "invoices", "events"];
/// Bytes per log read. It is small, so that reads begin in the middle of segments.
const READ_BYTES: u64 = 2_000;

/// A record's partition and offset.
pub(super) type RecordLocation = (TopicIdPartition, i64);

/// The expected contents of the cluster, against which the simulation's checks compare.
#[derive(Clone, Debug, Default)]
pub(super) struct Model {
    /// The newest metadata that any node has ever published.
    pub metadata: Option<Arc<Published>>,
    /// The histories of all partitions, deleted ones included.
    pub histories: BTreeMap<TopicIdPartition, History>,
    /// All records of the workloads. A record carries its index here as its number.
    pub records: Vec<SentRecord>,
    /// DeleteRecords requests without a response, which may yet reach any topic of their name.
    pub(crate) unanswered_deletions: Vec<(TopicPartition, i64)>,
    /// The topics whose deletion was requested.
    pub(crate) deleted_topics: BTreeSet<Uuid>,
    /// The true time plus the largest errors of the nodes' clocks in both directions. Expiries are
    /// judged by it, since one clock may stamp a record and others begin and end its period.
    pub latest_time: Timestamp,
    /// The most that any node's wall clock has been behind.
    clock_lag_ms: i64,
    /// The most that any node's wall clock has been ahead.
    clock_lead_ms: i64,
    pub(crate) producer_expiry_ms: Option<i64>,
    /// Some node has lost power in this run.
    pub(crate) has_lost_power: bool,
    producers: BTreeMap<i64, ProcessId>,
}

/// The simulator's note of a produced record: who sent it, and the offsets at which it was
/// committed.
#[derive(Clone, Debug)]
pub(super) struct SentRecord {
    pub producer: ProcessId,
    pub is_idempotent: bool,
    /// The places at which the record was committed. A retry may have added another.
    pub places: Vec<RecordLocation>,
}

impl Model {
    /// Returns the cluster metadata that the model last observed, if any.
    pub(crate) fn image(&self) -> Option<&MetadataImage> {
        self.metadata.as_ref().map(|published| &published.image)
    }

    /// Iterates over the model's history of each partition of the topic `name`. An earlier, deleted
    /// topic of that name does not count.
    pub(crate) fn partitions_of(&self, name: &str) -> impl Iterator<Item = &History> + use<'_> {
        let topic_id = self
            .image()
            .and_then(|image| image.topic(name))
            .map(|topic| topic.id);
        self.histories
            .values()
            .filter(move |history| Some(history.id.topic_id) == topic_id)
    }

    /// Returns the recorded history of each current partition of the topics that the simulated
    /// clients use.
    pub(crate) fn partitions(&self) -> impl Iterator<Item = &History> {
        TOPICS.iter().flat_map(|name| self.partitions_of(name))
    }

    /// Counts the records that were ever committed to the topic `name`.
    pub(crate) fn length_of(&self, name: &str) -> i64 {
        self.partitions_of(name).map(History::end).sum()
    }

    /// Tells whether any topic of this name was ever deleted. Many requests carry no topic id, and
    /// so cannot tell it from a recreated one.
    pub(crate) fn was_deleted(&self, name: &str) -> bool {
        let mut named = self
            .histories
            .values()
            .filter(|history| history.name.topic == name);
        named.any(|history| self.deleted_topics.contains(&history.id.topic_id))
    }

    /// Tells whether a topic of this name has ever lost committed records.
    pub(crate) fn has_lost_records(&self, name: &str) -> bool {
        self.histories
            .values()
            .any(|history| history.name.topic == name && !history.lost.is_empty())
    }

    /// Forgets a partition's records from `end` on, which the only broker has lost. Its log now
    /// begins at `start`.
    pub(crate) fn forget_from(&mut self, id: TopicIdPartition, end: i64, start: i64) {
        for record in &mut self.records {
            record
                .places
                .retain(|(partition, offset)| *partition != id || *offset < end);
        }
        if let Some(history) = self.histories.get_mut(&id) {
            history.truncate(end);
            // The lost records may have made the log large enough for retention.
            history.removable_below = history.removable_below.clamp(start.min(end), end);
        }
    }

    /// Forgets the records among the offsets `unsynced` that the only broker's compacted log lacks
    /// after a power loss. Its recovery cannot tell such a hole from compaction, so it keeps the
    /// records behind it, as Apache Kafka's does.
    pub(crate) fn forget_holes(
        &mut self,
        replica: &Partition<SimDisk>,
        disk: &SimDisk,
        unsynced: Range<i64>,
        promises: &mut InvariantChecks,
    ) {
        let id = replica.id();
        let batches = read_batches(replica, disk, unsynced.start);
        let mut held = batches
            .iter()
            .flat_map(entries)
            .map(|entry| (entry.offset, entry))
            .into_map();

        for offset in unsynced {
            let history = self.histories.get_mut(&id).expect("a known partition");
            match held.remove(&offset) {
                Some(entry) if offset == history.end() => self.commit(id, entry, promises),
                Some(_) => {}
                None => {
                    history.add_hole(offset);
                    if let Some(number) = history.entries[offset as usize].number {
                        let places = &mut self.records[number].places;
                        places.retain(|place| *place != (id, offset));
                    }
                }
            }
        }
    }

    /// Tells whether the record `number` may have been at this offset when a power loss left a hole
    /// there.
    pub(crate) fn is_in_hole(&self, number: usize, partition: i32, offset: i64) -> bool {
        self.histories.values().any(|history| {
            history.id.partition == partition
                && history.holes.contains(&offset)
                && history.entries[offset as usize]
                    .number
                    .is_none_or(|known| known == number)
        })
    }

    /// Returns the highest position that a consumer could have carried over from a deleted topic of
    /// the same name. That is the partition's highest end offset in any such topic, or 0.
    pub(crate) fn inherited_position_max(&self, history: &History) -> i64 {
        let earlier = self
            .histories
            .values()
            .filter(|other| other.name == history.name && other.id != history.id);
        earlier.map(History::end).max().unwrap_or(0)
    }

    /// Returns the model's entry for the record at this partition and offset. Panics if there is
    /// none.
    pub(crate) fn entry(&self, (id, offset): RecordLocation) -> &Entry {
        &self.histories[&id].entries[offset as usize]
    }

    /// Resolves a consumed record to its topic id, partition and offset in the simulation's model.
    /// `number` is the record's serial number. Returns `None` if it was not committed at this
    /// `partition` and `offset`. If it matches in several topics, the newest wins.
    pub(crate) fn place_of(
        &self,
        number: usize,
        partition: i32,
        offset: i64,
    ) -> Option<RecordLocation> {
        let places = &self.records.get(number)?.places;
        places
            .iter()
            .rfind(|place| place.0.partition == partition && place.1 == offset)
            .copied()
    }

    /// Records that a node's wall clock is `off_ms` ahead of the true time `now`, or behind if
    /// negative. The model's upper bound on the current time then allows for the full spread
    /// between the fastest and slowest clocks seen.
    pub(crate) fn learn_clock(&mut self, now: Timestamp, off_ms: i64) {
        self.clock_lag_ms = self.clock_lag_ms.max(-off_ms);
        self.clock_lead_ms = self.clock_lead_ms.max(off_ms);
        self.latest_time = self
            .latest_time
            .max(now + self.clock_lead_ms + self.clock_lag_ms);
    }

    /// Updates the simulation's model with the topics and settings in the published metadata.
    /// Checks that no partition has vanished unless its topic was deleted.
    pub(crate) fn learn_metadata(
        &mut self,
        published: &Arc<Published>,
        promises: &mut InvariantChecks,
    ) {
        for topic in published.image.topics_by_name() {
            let settings = published.image.topic_configs(&topic.name);
            for partition in topic.partitions.keys().copied() {
                let id = TopicIdPartition {
                    topic_id: topic.id,
                    partition,
                };
                let name = TopicPartition {
                    topic: topic.name.clone(),
                    partition,
                };
                self.histories
                    .entry(id)
                    .or_insert_with(|| History::new(id, name))
                    .policy
                    .widen(&settings);
            }
        }

        if self
            .metadata
            .as_ref()
            .is_some_and(|known| known.offset >= published.offset)
        {
            return;
        }

        for History {
            id,
            name,
            deleted_below,
            ..
        } in self.histories.values_mut()
        {
            let known = published.image.partition(id.topic_id, id.partition);
            deleted_below
                .retain(|node, _| known.is_some_and(|known| known.replicas.contains(node)));
            let exists = known.is_some();
            promises.check(
                Checker::MetadataKept,
                exists || self.deleted_topics.contains(&id.topic_id),
                || {
                    format!(
                        "{name} is gone at the metadata's offset {}",
                        published.offset
                    )
                },
            );
        }
        self.metadata = Some(published.clone());
    }

    /// Adds a replica's newly committed records to the simulation's reference model. Returns false
    /// if the replica has committed nothing new, or the model does not track the partition.
    pub(crate) fn learn_commits(
        &mut self,
        replica: &Partition<SimDisk>,
        disk: &SimDisk,
        promises: &mut InvariantChecks,
    ) -> bool {
        let id = replica.id();
        let high_watermark = replica.high_watermark();
        let known_end = self.histories.get(&id).map(History::end);
        let Some(mut next) = known_end.filter(|end| *end < high_watermark) else {
            return false;
        };
        let is_deleted_already = next < replica.log().local_log_start_offset();
        let found = if is_deleted_already {
            read_files(replica, disk)
        } else {
            read_batches(replica, disk, next)
        };
        for entry in found.iter().flat_map(entries) {
            next = self.skip_hole(replica, next..entry.offset.min(high_watermark));
            if entry.offset == next && next < high_watermark {
                self.commit(id, entry, promises);
                next += 1;
            }
        }
        next = self.skip_hole(replica, next..high_watermark);

        promises.check(Checker::LogsAreSound, next == high_watermark, || {
            format!(
                "{} is committed up to {high_watermark}, and has no record at {next}",
                replica.name()
            )
        });
        true
    }

    /// Returns the offset after `missing` if a power loss may have taken these uncommitted records
    /// from the end of a compacted log's segment, and else its start. A leader keeps such a hole.
    fn skip_hole(&mut self, replica: &Partition<SimDisk>, missing: Range<i64>) -> i64 {
        let mut segments = replica.log().segments().iter();
        if self.has_lost_power
            && !missing.is_empty()
            && segments.any(|segment| segment.base_offset == missing.end)
            && let Some(history) = self.histories.get_mut(&replica.id())
            && history.policy.compacts
        {
            missing.clone().for_each(|offset| history.add_hole(offset));
            return missing.end;
        }
        missing.start
    }

    /// Tells the simulation's reference model which transactions committed or aborted, by reading
    /// the markers in a replica's log. Skips the read unless a transaction of unknown outcome lies
    /// below the last stable offset.
    pub(crate) fn learn_verdicts(&mut self, replica: &Partition<SimDisk>, disk: &SimDisk) {
        let Some(history) = self.histories.get_mut(&replica.id()) else {
            return;
        };
        if let Some(first) = history
            .first_undecided()
            .filter(|first| *first < replica.log().last_stable_offset())
        {
            history.learn_verdicts(read_batches(replica, disk, first).iter().flat_map(entries));
        }
    }

    /// Adds a newly committed record to its partition's history, checking idempotence where it
    /// applies.
    fn commit(&mut self, id: TopicIdPartition, entry: Entry, promises: &mut InvariantChecks) {
        let is_of_workload = TOPICS.contains(&&*self.histories[&id].name.topic);
        if is_of_workload && let Some(number) = entry.number {
            if self.records[number].is_idempotent {
                self.check_idempotence(id, number, &entry, promises);
            }
            self.records[number].places.push((id, entry.offset));
        }
        self.histories
            .get_mut(&id)
            .expect("a known partition")
            .push(entry);
    }

    /// Checks that an idempotent producer's record is not committed twice, and that no two
    /// non-transactional producers share a producer id.
    fn check_idempotence(
        &mut self,
        id: TopicIdPartition,
        number: usize,
        entry: &Entry,
        promises: &mut InvariantChecks,
    ) {
        let sent = &self.records[number];
        let name = &self.histories[&id].name;
        let earlier = sent
            .places
            .iter()
            .find(|place| place.0 == id && !self.may_forget_producer(**place));
        promises.check(Checker::NoDuplicate, earlier.is_none(), || {
            format!("{name}: {entry:?} repeats {earlier:?}")
        });

        // The producers of one transactional id share their producer id.
        if entry.fate != Fate::Open {
            let owner = *self
                .producers
                .entry(entry.producer_id)
                .or_insert(sent.producer);
            promises.check(Checker::ProducerIdsUnique, owner == sent.producer, || {
                format!(
                    "{} is the id of {owner:?} and of {:?}",
                    entry.producer_id, sent.producer
                )
            });
        }
    }

    /// Tells whether a leader may have dropped the producer state that deduplicates retries of the
    /// record at `place`. As in Apache Kafka, that can happen once the record is deleted or its
    /// producer id has expired.
    pub(crate) fn may_forget_producer(&self, place: RecordLocation) -> bool {
        let age_ms = self.latest_time - self.entry(place).timestamp;
        place.1 < self.histories[&place.0].removable_below
            || self
                .producer_expiry_ms
                .is_some_and(|expiry_ms| age_ms >= expiry_ms)
    }

    /// Checks that any advance of a replica's log start offset is justified, for example by
    /// retention or by a requested deletion.
    pub(crate) fn check_start(
        &mut self,
        node: i32,
        replica: &Partition<SimDisk>,
        disk: &SimDisk,
        promises: &mut InvariantChecks,
    ) {
        let start = replica.log_start_offset();
        let is_topic_gone = self
            .image()
            .is_some_and(|image| image.topic_by_id(replica.id().topic_id).is_none());
        let Some(history) = self.histories.get_mut(&replica.id()) else {
            return;
        };
        if start <= history.removable_below {
            return;
        }

        // The share coordinator deletes its own old records. The workload checks what remains.
        let is_requested = is_topic_gone
            || history.name.topic == SHARE_STATE_TOPIC
            || self
                .unanswered_deletions
                .contains(&(history.name.clone(), start));

        // A deposed leader may have larger batches at offsets that its successor has committed.
        let committed = history.end().min(replica.log().high_watermark());
        let tail = read_batches(replica, disk, committed);
        let tail_bytes: u64 = tail.iter().map(|batch| batch.bytes().len() as u64).sum();
        let uncommitted_bytes = tail_bytes.saturating_sub(history.bytes_from(committed));
        let retained = history.first_retained(self.latest_time, uncommitted_bytes, replica.size());
        promises.check(Promise::RemovedForAReason, is_requested || start <= retained, || {
            let History { name, policy, .. } = &history;
            format!("{name} starts at {start} on node {node}, and nothing took {retained}: {policy:?}")
        });
        history.removable_below = start;
    }
}

/// Reads a replica's local batches from an offset on, without any effect on the node or its disk.
pub(super) fn read_batches(replica: &Partition<SimDisk>, disk: &SimDisk, from: i64) -> Vec<Batch> {
    let mut log = replica.log().clone();
    let mut disk = disk.readable();
    let mut next = from
        .max(log.local_log_start_offset())
        .max(log.log_start_offset());
    let mut found: Vec<Batch> = Vec::new();

    while next < log.log_end_offset() {
        if let Some(damage) = log.damage().find(|damage| damage.offsets.contains(&next)) {
            next = damage.offsets.end;
            continue;
        }

        let read = log.read(
            &mut disk,
            next,
            READ_BYTES,
            FetchIsolation::LogEnd,
            true,
            None,
        );
        let slice = read.ok().and_then(|read| read.records);
        let bytes: Bytes = slice
            .and_then(|slice| disk.read_slice(&slice).ok())
            .unwrap_or_default();
        found.extend(batches(&bytes).map_while(Result::ok));
        match found.last().map(|batch| batch.next_offset()) {
            Some(end) if end > next => next = end,
            // A read at an offset that compaction has removed leads to the damage after it.
            _ => match log.damage().find(|damage| damage.offsets.end > next) {
                Some(damage) => next = damage.offsets.end,
                None => break,
            },
        }
    }
    found
}

/// Reads the batches of all a replica's segment files, in offset order and with the later leader
/// epoch first on a tie. Files that await deletion are included, since one simulation event may
/// both commit a record and delete it.
fn read_files(replica: &Partition<SimDisk>, disk: &SimDisk) -> Vec<Batch> {
    let mut disk = disk.readable();
    let dir = replica.log().dir();
    let mut found = Vec::new();
    for file in disk
        .list(dir)
        .unwrap_or_default()
        .iter()
        .filter(|file| file.name.contains(LOG_SUFFIX))
    {
        let bytes = disk
            .read(&format!("{dir}/{}", file.name))
            .unwrap_or_default();
        found.extend(batches(&bytes.into()).map_while(Result::ok));
    }
    found.sort_by_key(|batch| (batch.base_offset, -batch.partition_leader_epoch));
    found
}

/// Reads the unique number that the workload put into a record's value, or into the first header of
/// a tombstone.
pub(super) fn number_of(value: Option<&Bytes>, header: Option<&Bytes>) -> Option<usize> {
    let bytes = value.or(header)?.strip_prefix(b"#")?;
    Some(u32::from_be_bytes(*bytes.first_chunk()?) as usize)
}

/// Builds a record value that holds the record's unique number in the workload, followed by
/// `padding` filler bytes.
pub(super) fn numbered_value(number: usize, padding: usize) -> Bytes {
    [
        b"#",
        &(number as u32).to_be_bytes()[..],
        &vec![b'x'; padding],
    ]
    .concat()
    .into()
}
