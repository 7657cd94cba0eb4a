//! [`History`]: every record that one partition has committed, and the reasons that allow its
//! removal.

use std::ops::Range;

use ottla_base::ids::{TopicIdPartition, TopicPartition};
use ottla_base::time::Timestamp;
use ottla_base::tree::{BTreeMap, BTreeSet};
use ottla_protocol::Str;
use ottla_record::{Batch, Compressors, EndTxnMarker, Record};

use super::number_of;
use crate::agenda::Digest;

/// The simulator's account of all records that one partition has committed. It also tracks why a
/// replica may rightly lack some, such as retention, DeleteRecords or compaction.
#[derive(Clone, Debug)]
pub(crate) struct History {
    pub id: TopicIdPartition,
    pub name: TopicPartition,
    pub policy: Policy,
    /// The records, indexed by offset.
    pub entries: Vec<Entry>,
    /// Retention or DeleteRecords explains the absence of each record below this offset.
    pub(crate) removable_below: i64,
    /// By node: the offset of the last DeleteRecords that was acknowledged while it was electable.
    pub(crate) deleted_below: BTreeMap<i32, i64>,
    /// The offsets of the batches that were damaged on one replica.
    pub damaged: BTreeSet<i64>,
    /// The offsets whose records were lost, or deleted before the model saw them. Later records
    /// may have taken them.
    pub lost: Vec<Range<i64>>,
    /// The offsets of lost records that later records have outlived.
    pub(crate) holes: BTreeSet<i64>,
    /// By key: the offset of its newest committed record.
    newest: BTreeMap<u64, i64>,
    /// By producer id: the offsets of its open transaction.
    open: BTreeMap<i64, Vec<i64>>,
    /// By producer id: whether its open transaction commits, once a marker was seen on a replica.
    verdicts: BTreeMap<i64, bool>,
}

/// One record in the simulator's model of a partition's log, with its offset, a digest of its
/// contents and its transaction's outcome.
#[derive(Clone, Debug)]
pub(crate) struct Entry {
    pub offset: i64,
    pub kind: Kind,
    pub fate: Fate,
    /// The offset of the marker that has ended its transaction.
    pub marker: Option<i64>,
    /// Its number, if a workload has sent it.
    pub number: Option<usize>,
    pub producer_id: i64,
    pub timestamp: Timestamp,
    /// A digest of its key, value and leader epoch.
    pub digest: u64,
    /// A digest of its key.
    key: u64,
    /// The size of the batch if this is its last record, and else 0.
    batch_bytes: u64,
}

/// The kind of a log record: a value, a tombstone or a transaction marker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    Value,
    Tombstone,
    Marker { is_commit: bool },
}

/// The state of a record's transaction. A record outside of transactions counts as committed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Fate {
    Open,
    Committed,
    Aborted,
}

/// The most aggressive retention and compaction settings that a topic has ever had. The
/// simulation's checks use these rather than the current settings, since a node may learn of a
/// change late.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Policy {
    pub(crate) compacts: bool,
    pub(crate) has_local_retention: bool,
    retention_ms: Option<u64>,
    retention_bytes: Option<u64>,
    delete_retention_ms: Option<u64>,
}

impl Policy {
    /// Updates the simulation's model of which records cleanup is allowed to have removed, given a
    /// topic's new `settings`. The model keeps the lowest retention limits ever set, and whether
    /// compaction was ever on. Default limits are ignored, since no simulation runs long enough to
    /// reach them.
    pub(crate) fn widen(&mut self, settings: &BTreeMap<Str, Str>) {
        let number = |key: &str| {
            settings
                .get(key)
                .and_then(|value| value.parse::<u64>().ok())
        };
        let lower =
            |limit: &mut Option<u64>, key| *limit = number(key).into_iter().chain(*limit).min();
        let cleanup = settings
            .get("cleanup.policy")
            .map_or("delete", |policy| policy);
        self.compacts |= cleanup.contains("compact");
        self.has_local_retention |= number("local.retention.bytes").is_some();
        lower(&mut self.delete_retention_ms, "delete.retention.ms");
        if cleanup.contains("delete") {
            lower(&mut self.retention_ms, "retention.ms");
            lower(&mut self.retention_bytes, "retention.bytes");
        }
    }
}

impl History {
    /// Creates the simulator's empty history of the records that one partition has committed.
    pub(crate) fn new(id: TopicIdPartition, name: TopicPartition) -> Self {
        Self {
            id,
            name,
            policy: Policy::default(),
            entries: Vec::new(),
            removable_below: 0,
            deleted_below: BTreeMap::new(),
            damaged: BTreeSet::new(),
            lost: Vec::new(),
            holes: BTreeSet::new(),
            newest: BTreeMap::new(),
            open: BTreeMap::new(),
            verdicts: BTreeMap::new(),
        }
    }

    /// Returns the offset after the last committed record.
    pub(crate) fn end(&self) -> i64 {
        self.entries.len() as i64
    }

    /// Returns the committed records in this range of offsets.
    pub(crate) fn between(&self, offsets: Range<i64>) -> &[Entry] {
        let end = offsets.end.clamp(0, self.end());
        &self.entries[offsets.start.clamp(0, end) as usize..end as usize]
    }

    /// Returns the total size of the committed batches from `offset` on.
    pub(crate) fn bytes_from(&self, offset: i64) -> u64 {
        self.between(offset..self.end())
            .iter()
            .map(|entry| entry.batch_bytes)
            .sum()
    }

    /// Returns the lowest offset of a record in an open transaction, ignoring records that may have
    /// been deleted from the log.
    pub(crate) fn first_open(&self) -> Option<i64> {
        self.open
            .values()
            .flatten()
            .copied()
            .filter(|offset| *offset >= self.removable_below)
            .min()
    }

    /// Returns the first offset of an open transaction whose commit or abort marker has not been
    /// seen on any replica. Records that may have been removed are ignored.
    pub(crate) fn first_undecided(&self) -> Option<i64> {
        let undecided = self
            .open
            .iter()
            .filter(|(producer_id, _)| !self.verdicts.contains_key(producer_id));
        undecided
            .flat_map(|(_, offsets)| offsets)
            .copied()
            .filter(|offset| *offset >= self.removable_below)
            .min()
    }

    /// Notes the outcome of each open transaction whose commit or abort marker is among `records`.
    /// A marker above the high watermark counts, since a reopened log applies it, as in Apache
    /// Kafka. Even if that marker is truncated later, the outcome stands: the coordinator stored it
    /// first.
    pub(crate) fn learn_verdicts(&mut self, records: impl Iterator<Item = Entry>) {
        for entry in records {
            let first = self
                .open
                .get(&entry.producer_id)
                .and_then(|offsets| offsets.first());
            if let Kind::Marker { is_commit } = entry.kind
                && first.is_some_and(|first| *first < entry.offset)
            {
                self.verdicts.entry(entry.producer_id).or_insert(is_commit);
            }
        }
    }

    /// Returns the state of a record's transaction: open, committed or aborted. A commit or abort
    /// marker counts as soon as it is written, even before the high watermark passes it.
    pub(crate) fn decided_fate(&self, entry: &Entry) -> Fate {
        match (entry.fate, self.verdicts.get(&entry.producer_id)) {
            (Fate::Open, Some(true)) => Fate::Committed,
            (Fate::Open, Some(false)) => Fate::Aborted,
            (fate, _) => fate,
        }
    }

    /// Appends a record or transaction marker to the history, and updates the open transactions and
    /// each key's newest offset.
    pub(crate) fn push(&mut self, entry: Entry) {
        match (entry.kind, entry.fate) {
            _ if self.holes.contains(&entry.offset) => {}
            (Kind::Marker { is_commit }, _) => self.end_transaction(&entry, is_commit),
            (_, Fate::Open) => self
                .open
                .entry(entry.producer_id)
                .or_default()
                .push(entry.offset),
            _ => {
                self.newest.insert(entry.key, entry.offset);
            }
        }
        self.entries.push(entry);
    }

    /// Forgets the records from `end` on. The history must have no transactions.
    pub(crate) fn truncate(&mut self, end: i64) {
        self.lost.push(end..self.end());
        self.holes.retain(|offset| *offset < end);
        self.entries.truncate(end as usize);
        self.index_keys();
    }

    /// Forgets the record at `offset`, which may be the next one, and keeps those after it. Unless
    /// it is the next one, the history must have no transactions.
    pub(crate) fn add_hole(&mut self, offset: i64) {
        if !self.holes.insert(offset) {
            return;
        }

        self.lost.push(offset..offset + 1);
        if offset == self.end() {
            self.entries.push(Entry::unseen(offset));
        } else {
            self.index_keys();
        }
    }

    fn index_keys(&mut self) {
        self.newest.clear();
        for entry in std::mem::take(&mut self.entries) {
            self.push(entry);
        }
    }

    /// Tells whether a record at this offset was lost. A consumer that has read it may pass the
    /// record that has taken its place, or be reset.
    pub(crate) fn was_lost(&self, offset: i64) -> bool {
        self.lost.iter().any(|lost| lost.contains(&offset))
    }

    /// Applies a transaction's end marker: the records of that producer's open transaction become
    /// committed or aborted.
    fn end_transaction(&mut self, marker: &Entry, is_commit: bool) {
        self.verdicts.remove(&marker.producer_id);
        for offset in self.open.remove(&marker.producer_id).unwrap_or_default() {
            let entry = &mut self.entries[offset as usize];
            entry.marker = Some(marker.offset);
            entry.fate = if is_commit {
                Fate::Committed
            } else {
                Fate::Aborted
            };
            if is_commit {
                let newest = self.newest.entry(entry.key).or_default();
                *newest = offset.max(*newest);
            }
        }
    }

    /// Returns the offset of the tombstone that deletes the committed record `entry`. Returns
    /// `None` if the key's newest record is not a tombstone, or `entry` is not a committed value.
    pub(crate) fn tombstone_of(&self, entry: &Entry) -> Option<i64> {
        let newest = &self.entries[*self.newest.get(&entry.key)? as usize];
        let is_visible = entry.kind == Kind::Value && entry.fate == Fate::Committed;
        (is_visible && newest.kind == Kind::Tombstone).then_some(newest.offset)
    }

    /// Tells whether the record `entry` may rightly be missing from the log, through retention, a
    /// deletion or compaction.
    pub(crate) fn may_lack(&self, entry: &Entry, now: Timestamp) -> bool {
        let has_expired =
            entry.kind != Kind::Value && entry.is_older(self.policy.delete_retention_ms, now);
        let is_obsolete = || match self.decided_fate(entry) {
            Fate::Open => false,
            Fate::Aborted => true,
            Fate::Committed => has_expired || self.is_replaced(entry),
        };
        entry.offset < self.removable_below
            || self.holes.contains(&entry.offset)
            || self.policy.compacts && is_obsolete()
    }

    /// Returns whether a later committed record has the same key.
    fn is_replaced(&self, entry: &Entry) -> bool {
        let candidates = self
            .newest
            .get(&entry.key)
            .into_iter()
            .chain(self.open.values().flatten());
        candidates
            .map(|offset| &self.entries[*offset as usize])
            .any(|later| {
                later.offset > entry.offset
                    && later.key == entry.key
                    && self.decided_fate(later) == Fate::Committed
            })
    }

    /// Lists the records in `offsets` that every consumer must receive. It leaves out transaction
    /// markers, aborted records, successors of lost records, and records that may have been removed
    /// by `now`.
    pub(crate) fn owed(&self, offsets: Range<i64>, now: Timestamp) -> impl Iterator<Item = &Entry> {
        let is_data = |entry: &Entry| {
            self.decided_fate(entry) != Fate::Aborted && !matches!(entry.kind, Kind::Marker { .. })
        };
        self.between(offsets).iter().filter(move |entry| {
            is_data(entry) && !self.was_lost(entry.offset) && !self.may_lack(entry, now)
        })
    }

    /// Returns the first offset that a replica must still hold under the retention policy,
    /// according to the simulation's model. The size compared with `retention.bytes` is the
    /// modelled size plus `uncommitted_bytes`, or the replica's actual `local_bytes` if larger.
    /// Compaction can enlarge a batch beyond the model.
    pub(crate) fn first_retained(
        &self,
        now: Timestamp,
        uncommitted_bytes: u64,
        local_bytes: u64,
    ) -> i64 {
        let mut bytes_after = self.bytes_from(self.removable_below) + uncommitted_bytes;
        for entry in self.between(self.removable_below..self.end()) {
            bytes_after -= entry.batch_bytes;
            let is_surplus = self
                .policy
                .retention_bytes
                .is_some_and(|limit| bytes_after.max(local_bytes) >= limit);
            if !is_surplus
                && !entry.is_older(self.policy.retention_ms, now)
                && !self.may_lack(entry, now)
            {
                return entry.offset;
            }
        }
        self.end()
    }
}

impl Entry {
    /// Summarises a record of `batch` for the simulator's model of the log, with digests in place
    /// of its key and value.
    fn new(batch: &Batch, record: &Record) -> Self {
        let key = record.key.as_deref().unwrap_or_default();
        let value = record.value.as_deref().unwrap_or_default();
        let kind = match EndTxnMarker::read(key, value) {
            Some(marker) if batch.is_control() => Kind::Marker {
                is_commit: marker.is_commit,
            },
            _ if record.value.is_none() => Kind::Tombstone,
            _ => Kind::Value,
        };
        let mut digest = Digest(Digest::of(key));
        digest.add(&batch.partition_leader_epoch.to_be_bytes());
        digest.add(value);

        let header = record
            .headers
            .first()
            .and_then(|header| header.value.as_ref());
        Self {
            offset: record.offset,
            kind,
            fate: if batch.is_transactional() && !batch.is_control() {
                Fate::Open
            } else {
                Fate::Committed
            },
            marker: None,
            number: number_of(record.value.as_ref(), header),
            producer_id: batch.producer_id,
            timestamp: record.timestamp,
            digest: digest.0,
            key: Digest::of(key),
            batch_bytes: if record.offset == batch.last_offset() {
                batch.bytes().len() as u64
            } else {
                0
            },
        }
    }

    /// Stands for a record that was lost before the model could read it.
    fn unseen(offset: i64) -> Self {
        Self {
            offset,
            kind: Kind::Value,
            fate: Fate::Committed,
            marker: None,
            number: None,
            producer_id: -1,
            timestamp: 0,
            digest: 0,
            key: 0,
            batch_bytes: 0,
        }
    }

    /// Tells whether the entry is at least `limit_ms` old at `now`. Returns `false` if there is no
    /// limit.
    fn is_older(&self, limit_ms: Option<u64>, now: Timestamp) -> bool {
        limit_ms.is_some_and(|limit_ms| now - self.timestamp >= limit_ms.cast_signed())
    }
}

/// Decodes the records of a batch. A damaged batch has none.
pub(crate) fn entries(batch: &Batch) -> Vec<Entry> {
    let records = batch
        .check_crc()
        .ok()
        .and_then(|()| batch.records(&Compressors::default()).ok());
    records
        .into_iter()
        .flatten()
        .flatten()
        .map(|record| Entry::new(batch, &record))
        .collect()
}
