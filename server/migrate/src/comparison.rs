//! Compares the records of a partition with those of its copy.
//!
//! Each cluster cleans its logs by itself. So a record may be missing on one side if retention
//! allows it, or if compaction has replaced it by a later record of its key.

use std::cell::Cell;
use std::cmp::Ordering;
use std::collections::HashMap;
use std::ops::Range;

use ottla_kafka::TopicPartition;
use ottla_kafka::admin::OffsetSpec;
use ottla_process::now_ms;
use ottla_record::Record;

use crate::cluster::Cluster;
use crate::configs::Configs;
use crate::error::Result;
use crate::fetch::Reader;
use crate::migration::Migration;
use crate::offset_map::{Checkpoint, OffsetMap, OffsetPair};
use crate::plan::Partition;
use crate::settings::{has_value, number, retention, retention_cutoff_ms};
use crate::state::Event;

/// The comparison of one partition with its copy. It continues from the stored checkpoint.
///
/// [`Self::compare_records`] reads the range that both logs have, and may run under traffic.
/// [`Self::compare_log_starts`] then judges the older records that only one of them has.
pub(crate) struct Comparison<'a> {
    migration: &'a Migration,
    pub(crate) partition: &'a TopicPartition,
    planned: &'a Partition,
    map: &'a OffsetMap,
    /// The topic's settings in the source.
    configs: &'a Configs,
    /// Whether all of the source's records were copied when the plan was made.
    is_complete: bool,
    pub(crate) checkpoint: Cell<Checkpoint>,
    stored: Cell<Option<Checkpoint>>,
}

impl<'a> Comparison<'a> {
    pub(crate) fn new(
        migration: &'a Migration,
        partition: &'a TopicPartition,
        planned: &'a Partition,
        configs: &'a Configs,
        is_complete: bool,
    ) -> Self {
        let map = &migration.state.maps[partition];
        let checkpoint = Cell::new(Checkpoint {
            began_at_ms: now_ms(),
            ..Checkpoint::default()
        });
        let stored = Cell::new(map.checkpoint);
        let comparison = Self {
            migration,
            partition,
            planned,
            map,
            configs,
            is_complete,
            checkpoint,
            stored,
        };

        if let Some(checkpoint) = map.checkpoint
            && comparison.can_resume(&checkpoint)
        {
            comparison.checkpoint.set(checkpoint);
        }
        comparison
    }

    /// Tells whether the records before `checkpoint` need not be read again.
    fn can_resume(&self, checkpoint: &Checkpoint) -> bool {
        let from = self.by_direction(checkpoint.ends);
        let to = self.ends();
        // A gap may be a tombstone that the source removed before it was copied. Only the older
        // records of its key can show that.
        let has_gaps = to.source - from.source > to.target - from.target;
        let age_ms = now_ms() - checkpoint.began_at_ms;
        let may_lack_tombstones = self.has_policy("compact")
            && has_gaps
            && Some(age_ms) >= number(self.configs, "delete.retention.ms");
        !self.migration.options.full && from.target <= to.target && !may_lack_tombstones
    }

    /// Returns the event that stores the checkpoint, if it has moved since the last call.
    pub(crate) fn take_event(&self) -> Option<Event> {
        let checkpoint = self.checkpoint.get();
        if self.stored.replace(Some(checkpoint)) == Some(checkpoint) {
            return None;
        }
        let topic_ids = self.planned.topic_ids.map(|id| id.to_string());
        Some(Event::Compared {
            partition: self.partition.clone(),
            topic_ids,
            checkpoint,
        })
    }

    /// Counts the offsets of the copy that are still to be compared.
    pub(crate) fn remaining_offsets(&self) -> i64 {
        let compared = self.by_direction(self.checkpoint.get().ends).target;
        self.planned.target.end - compared.max(self.planned.target.start)
    }

    /// Compares the copied records with their originals, and describes the first difference.
    pub(crate) async fn compare_records(&self) -> Result<Option<String>> {
        let Self {
            migration: Migration { source, target, .. },
            partition,
            planned,
            map,
            ..
        } = *self;
        let is_compacted = self.has_policy("compact");

        // A cleaner may move the log start, and the other log may still have keys from before it.
        let has_retention = !is_compacted || self.has_policy("delete");
        let resumed = self.checkpoint.get();
        let from = self.by_direction(resumed.ends);
        let to = self.ends();
        // The last compared record is read again, which shows a log that was truncated and
        // refilled.
        let mut originals = Reader::new(
            source,
            partition,
            planned.source.start.max(from.source - 1)..to.source,
        );
        let mut copies = Reader::new(
            target,
            partition,
            planned.target.start.max(from.target - 1)..to.target,
        );

        let mut missing = Unmatched::new(is_compacted);
        let mut surplus = Unmatched::new(is_compacted);
        let mut reached = resumed;
        let mut common_starts = None;
        loop {
            originals.fill().await?;
            copies.fill().await?;
            if has_retention
                && common_starts != Some([originals.offsets.start, copies.offsets.start])
            {
                copies.skip_to(map.translate(source.side, originals.offsets.start));
                originals.skip_to(map.translate(target.side, copies.offsets.start));
                common_starts = Some([originals.offsets.start, copies.offsets.start]);
                missing = Unmatched::new(is_compacted);
                surplus = Unmatched::new(is_compacted);
                continue;
            }

            let order = match (originals.peek(), copies.peek()) {
                (None, None) => break,
                (Some(_), None) => Ordering::Less,
                (None, Some(_)) => Ordering::Greater,
                (Some(original), Some(copy)) if !is_compacted && is_same(original, copy) => {
                    Ordering::Equal
                }
                (Some(original), Some(copy)) => {
                    let order = map
                        .translate(source.side, original.offset)
                        .cmp(&copy.offset);
                    if order.is_eq() && !is_same(original, copy) {
                        return Ok(Some(format!(
                            "The record at offset {} of {partition} differs from its copy at {}.",
                            original.offset, copy.offset
                        )));
                    }
                    order
                }
            };

            let original = if order.is_le() { originals.pop() } else { None };
            let copy = if order.is_ge() { copies.pop() } else { None };
            if let Some(record) = &original {
                missing.pass(record, copy.is_none());
            }
            if let Some(record) = &copy {
                surplus.pass(record, original.is_none());
            }

            if let (Some(original), Some(copy)) = (original, copy)
                && copy.offset >= from.target
            {
                let bytes = self.by_direction(resumed.bytes);
                reached = Checkpoint {
                    ends: self.migration.by_side(original.offset + 1, copy.offset + 1),
                    bytes: self
                        .migration
                        .by_side(bytes.source + originals.bytes, bytes.target + copies.bytes),
                    records: reached.records + 1,
                    ..resumed
                };
                if missing.is_empty() && surplus.is_empty() {
                    self.checkpoint.set(reached);
                }
            }
        }
        self.judge_unmatched(missing, surplus, reached).await
    }

    /// Describes the first record that only the source has (`missing`) or only the copy
    /// (`surplus`). If there is none, moves the checkpoint to `reached`.
    async fn judge_unmatched(
        &self,
        mut missing: Unmatched,
        mut surplus: Unmatched,
        reached: Checkpoint,
    ) -> Result<Option<String>> {
        let Self {
            migration: Migration { source, target, .. },
            partition,
            ..
        } = *self;
        // A cleaner may have replaced them by records that came after the comparison began.
        let mut later = Reader::new(target, partition, self.planned.target.end..i64::MAX);
        while !(missing.by_key.is_empty() && surplus.by_key.is_empty())
            && let Some(record) = later.next().await?
        {
            missing.pass(&record, false);
            surplus.pass(&record, false);
        }

        Ok(match (missing.first(), surplus.first()) {
            (Some(offset), _) => Some(self.describe_missing(offset)),
            // Its replacement may not be copied yet, and the next comparison will tell.
            (None, Some(_)) if surplus.is_compacted && !self.is_complete => None,
            (None, Some(offset)) => Some(format!(
                "{source} has deleted the record that {target} has at offset {offset} of {partition}. {}",
                self.advice()
            )),
            (None, None) => {
                self.checkpoint.set(reached);
                None
            }
        })
    }

    /// Describes the records that one side has deleted from the start of its log, unless retention
    /// explains that. `now` has the offsets after the comparison.
    pub(crate) async fn compare_log_starts(&self, now: &Partition) -> Result<Option<String>> {
        let Self {
            migration: Migration { source, target, .. },
            partition,
            map,
            ..
        } = *self;
        if self.has_policy("compact") && !self.has_policy("delete") {
            return Ok(None);
        }

        let bytes = self.by_direction(self.checkpoint.get().bytes);
        let bytes_max = retention(self.configs, "retention.bytes").unwrap_or(i64::MAX);

        let first_kept = map.translate(target.side, now.target.start);
        if bytes.target < bytes_max
            && let Some(offset) = self
                .first_unexpired(source, &now.source, first_kept)
                .await?
        {
            return Ok(Some(self.describe_missing(offset)));
        }

        let first_wanted = map
            .translate(source.side, now.source.start)
            .min(now.target.end);
        if bytes.source < bytes_max
            && self
                .first_unexpired(target, &now.target, first_wanted)
                .await?
                .is_some()
        {
            return Ok(Some(format!(
                "{source} has deleted the records that {target} has before offset {first_wanted}. If that was \
                 intended, delete them from {partition} by kafka-delete-records."
            )));
        }
        Ok(None)
    }

    /// Returns the first offset of `log` below `end` whose record neither `retention.ms` nor
    /// compaction may remove.
    async fn first_unexpired(
        &self,
        cluster: &Cluster,
        log: &Range<i64>,
        end: i64,
    ) -> Result<Option<i64>> {
        if end <= log.start {
            return Ok(None);
        }

        let mut reader = Reader::new(cluster, self.partition, log.clone());
        let expiry = retention_cutoff_ms(self.configs);
        if let Some(ms @ 0..) = expiry {
            let first = cluster
                .offset(self.partition, OffsetSpec::Timestamp(ms))
                .await;
            let cannot = cluster.error_context(format!("list the offsets of {}", self.partition));
            reader.skip_to(first.map_err(cannot)?.unwrap_or(log.end));
        }

        let mut unexpired = Unmatched::new(self.has_policy("compact"));
        while unexpired.first.is_none()
            && let Some(record) = reader.next().await?
            && (record.offset < end || !unexpired.is_empty())
        {
            unexpired.pass(
                &record,
                record.offset < end && Some(record.timestamp) >= expiry,
            );
        }
        Ok(unexpired.first())
    }

    /// Returns the offsets at which the comparison ends.
    fn ends(&self) -> OffsetPair {
        let target = self.planned.target.end;
        let source = if self.is_complete {
            self.planned.source.end
        } else {
            self.map.current.source_offset(target)
        };
        OffsetPair { source, target }
    }

    /// Sorts the values for OLD and NEW into source and target.
    fn by_direction(&self, [old, new]: [i64; 2]) -> OffsetPair {
        let [source, target] = self.migration.by_side(old, new);
        OffsetPair { source, target }
    }

    fn has_policy(&self, policy: &str) -> bool {
        has_value(self.configs, "cleanup.policy", policy)
    }

    fn describe_missing(&self, offset: i64) -> String {
        let target = &self.migration.target;
        format!(
            "{target} lacks the record at offset {offset} of {}. {}",
            self.partition,
            self.advice()
        )
    }

    fn advice(&self) -> String {
        let Migration { source, target, .. } = self.migration;
        format!("If {source} is right, delete the topic in {target} to copy it again.")
    }
}

/// Returns whether two records have the same timestamp, key, value and headers.
fn is_same(one: &Record, other: &Record) -> bool {
    (one.timestamp, &one.key, &one.value, &one.headers)
        == (other.timestamp, &other.key, &other.value, &other.headers)
}

/// The offsets of records found in one cluster but missing from the other, while a partition is
/// compared with its copy.
struct Unmatched {
    is_compacted: bool,
    /// In a compacted topic, the unmatched offset of each key, until a later record has that key.
    by_key: HashMap<Vec<u8>, i64>,
    /// In a topic that is not compacted, the first unmatched offset.
    first: Option<i64>,
}

impl Unmatched {
    fn new(is_compacted: bool) -> Self {
        Self {
            is_compacted,
            by_key: HashMap::new(),
            first: None,
        }
    }

    fn is_empty(&self) -> bool {
        self.first.is_none() && self.by_key.is_empty()
    }

    /// Updates the tracker of records that are missing from the other cluster. Call it for every
    /// record in offset order, with `is_unmatched` set if that record is missing. In a compacted
    /// topic, only each key's latest record counts.
    fn pass(&mut self, record: &Record, is_unmatched: bool) {
        match &record.key {
            _ if !self.is_compacted => {
                self.first = self.first.or(is_unmatched.then_some(record.offset));
            }
            Some(key) if is_unmatched && record.value.is_some() => {
                self.by_key.insert(key.to_vec(), record.offset);
            }
            Some(key) => {
                self.by_key.remove(&**key);
            }
            // A cleaner drops records without a key.
            None => {}
        }
    }

    /// Returns the lowest offset of a record that the other cluster lacks.
    fn first(&self) -> Option<i64> {
        self.first.or(self.by_key.values().copied().min())
    }
}
