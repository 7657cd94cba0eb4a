//! Compares the records of a partition with those of its copy.
//!
//! Each cluster cleans its logs by itself. So a record may be missing on one side if retention
//! allows it, or if compaction has replaced it by a later record of its key.

use std::cell::Cell;
use std::collections::HashMap;

use ottla_kafka::TopicPartition;
use ottla_log::record::Record;

use crate::configs::Configs;
use crate::error::Result;
use crate::fetch::Reader;
use crate::migration::Migration;
use crate::offset_map::OffsetMap;
use crate::plan::Partition;
use crate::settings::{has_value, retention, retention_cutoff_ms};

/// The inputs for comparing one partition's records with their copies.
pub(crate) struct Comparison<'a> {
    pub(crate) migration: &'a Migration,
    pub(crate) partition: &'a TopicPartition,
    pub(crate) planned: &'a Partition,
    pub(crate) map: &'a OffsetMap,
    /// The topic's settings in the source.
    pub(crate) configs: &'a Configs,
    /// Counts the records that both sides have.
    pub(crate) compared: &'a Cell<u64>,
}

impl Comparison<'_> {
    /// Compares the partition with its copy, and describes the first difference if there is one.
    pub(crate) async fn run(self) -> Result<Option<String>> {
        let Self { migration: Migration { source, target, .. }, partition, planned, map, .. } = self;
        let translate = |offset| map.translate(source.side, offset);
        let is_compacted = has_value(self.configs, "cleanup.policy", "compact");
        // A cleaner may move the log start, and the copy may still have keys from before it.
        let is_cleaned_only = is_compacted && !has_value(self.configs, "cleanup.policy", "delete");
        let first_wanted = if is_cleaned_only { 0 } else { translate(planned.source.start) };
        let first_kept = if is_cleaned_only { 0 } else { map.translate(target.side, planned.target.start) };
        let mut originals = Reader::new(source, partition, planned.source.clone());
        let mut copies = Reader::new(target, partition, planned.target.clone());
        let [in_source, in_target] =
            [source, target].map(|cluster| cluster.error_context(format!("read {partition}")));
        let (mut original, mut copy) =
            (originals.next().await.map_err(&in_source)?, copies.next().await.map_err(&in_target)?);
        let [mut missing, mut surplus, mut deleted, mut undeleted]: [Unmatched; 4] = Default::default();
        let expiry = retention_cutoff_ms(self.configs);
        loop {
            let (takes_original, takes_copy) = match (&original, &copy) {
                (None, None) => break,
                (Some(one), _) if one.offset < first_kept => (true, false),
                (_, Some(other)) if other.offset < first_wanted => (false, true),
                (Some(one), Some(other)) if !is_compacted && is_same(one, other) => (true, true),
                (Some(one), Some(other)) => {
                    let offset = translate(one.offset);
                    if offset == other.offset && !is_same(one, other) {
                        let at = one.offset;
                        return Ok(Some(format!(
                            "The record at offset {at} of {partition} differs from its copy at {offset}."
                        )));
                    }
                    (offset <= other.offset, offset >= other.offset)
                }
                (one, other) => (one.is_some(), other.is_some()),
            };
            self.compared.update(|count| count + u64::from(takes_original && takes_copy));
            if let Some(record) = original.take_if(|_| takes_original) {
                let is_deleted = record.offset < first_kept;
                deleted.pass(&record, is_deleted && Some(record.timestamp) >= expiry, is_compacted);
                missing.pass(&record, !is_deleted && !takes_copy, is_compacted);
                original = originals.next().await.map_err(&in_source)?;
            }
            if let Some(record) = copy.take_if(|_| takes_copy) {
                let is_deleted = record.offset < first_wanted;
                undeleted.pass(&record, is_deleted && Some(record.timestamp) >= expiry, is_compacted);
                surplus.pass(&record, !is_deleted && !takes_original, is_compacted);
                copy = copies.next().await.map_err(&in_target)?;
            }
        }
        let has_room = |log: &Reader<'_>| {
            retention(self.configs, "retention.bytes").is_none_or(|bytes| log.bytes < bytes)
        };
        let again = format!("If {source} is right, delete the topic in {target} to copy it again.");
        Ok(if let Some(offset) = deleted.first().filter(|_| has_room(&copies)).or(missing.first()) {
            Some(format!("{target} lacks the record at offset {offset} of {partition}. {again}"))
        } else if undeleted.first().is_some() && has_room(&originals) {
            Some(format!(
                "{source} has deleted the records that {target} has before offset {}. If that was intended, delete \
                 them from {partition} by kafka-delete-records.",
                first_wanted.min(planned.target.end)
            ))
        } else {
            let describe = |offset| {
                format!(
                    "{source} has deleted the record that {target} has at offset {offset} of {partition}. {again}"
                )
            };
            surplus.first().map(describe)
        })
    }
}

/// Returns whether two records have the same timestamp, key, value and headers.
fn is_same(one: &Record, other: &Record) -> bool {
    (one.timestamp, &one.key, &one.value, &one.headers)
        == (other.timestamp, &other.key, &other.value, &other.headers)
}

/// The offsets of records found in one cluster but missing from the other, while a partition is
/// compared with its copy.
#[derive(Default)]
struct Unmatched {
    /// In a compacted topic, the unmatched offset of each key, until a later record has that key.
    by_key: HashMap<Vec<u8>, i64>,
    /// In a topic that is not compacted, the first unmatched offset.
    first: Option<i64>,
}

impl Unmatched {
    /// Updates the tracker of records that are missing from the other cluster. Call it for every
    /// record in offset order, with `is_unmatched` set if that record is missing. In a compacted
    /// topic, only each key's latest record counts.
    fn pass(&mut self, record: &Record, is_unmatched: bool, is_compacted: bool) {
        match &record.key {
            _ if !is_compacted => self.first = self.first.or(is_unmatched.then_some(record.offset)),
            Some(key) if is_unmatched && record.value.is_some() => {
                self.by_key.insert(key.to_vec(), record.offset);
            }
            Some(key) => _ = self.by_key.remove(&**key),
            // A cleaner drops records without a key.
            None => {}
        }
    }

    /// Returns the lowest offset of a record that the other cluster lacks.
    fn first(&self) -> Option<i64> {
        self.first.or(self.by_key.values().copied().min())
    }
}
