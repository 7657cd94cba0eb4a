//! Copies records, each exactly once and without transactions.
//!
//! A record's sequence number follows from its offset in the target, and the producer id is stored.
//! So the target itself refuses a batch that would repeat or skip a record, whichever run sends it.
//! The gaps before a record are stored before the record is sent. The end of the copy then tells a
//! new run where to continue in the source.

use std::collections::{BTreeMap, VecDeque};

use ottla_base::tree::IntoTree as _;
use ottla_kafka::protocol::messages::produce_response::PartitionProduceResponse;
use ottla_kafka::{ErrorCode, TopicPartition};
use roaring::RoaringTreemap;

use crate::batches::{BatchConverter, TargetBatch};
use crate::error::{Error, RequestResult, Result};
use crate::fetch::{TopicIdPartition, fetch};
use crate::migration::Migration;
use crate::offset_map::OffsetPair;
use crate::plan::{Plan, Status};
use crate::produce::produce;
use crate::settings::{Restriction, Settings};
use crate::state::Event;

/// Nothing is fetched while more than this many bytes wait to be written to the target.
const QUEUED_BYTES_MAX: usize = 128 << 20;
const REQUEST_BYTES: usize = 16 << 20;

/// The state of copying records from the source cluster to the target: each partition's progress,
/// and the totals.
#[derive(Default)]
pub(crate) struct Copier {
    cursors: BTreeMap<TopicPartition, Cursor>,
    round: u64,
    pub(crate) copied_records: i64,
    pub(crate) copied_bytes: usize,
    /// The count of offsets that the source deleted before this run had read them.
    pub(crate) missed_offsets: i64,
    /// The last error that held up a partition, until it is logged.
    pub(crate) obstacle: Option<String>,
    /// The topics that a cluster has refused since the last plan, each with the reason.
    pub(crate) refusals: BTreeMap<String, String>,
}

/// The progress of copying one partition.
struct Cursor {
    source: TopicIdPartition,
    target: TopicIdPartition,
    /// The offsets after the last acknowledged record.
    copied: OffsetPair,
    fetch_offset: i64,
    /// The round in which the partition last got records. Partitions that have waited longest are
    /// fetched first.
    served_round: u64,
    queue: VecDeque<TargetBatch>,
    /// The gaps that the batches in `queue` add to the offset map.
    new_gaps: RoaringTreemap,
    are_gaps_stored: bool,
}

impl Copier {
    /// Tells whether this run's copy of the partition currently ends exactly at offset `end` in the
    /// target cluster.
    pub(crate) fn has_copied_up_to(&self, partition: &TopicPartition, end: i64) -> bool {
        self.cursors
            .get(partition)
            .is_some_and(|cursor| cursor.copied.target == end)
    }

    /// Sets the partitions to copy, and the offsets to resume from, according to `plan`. A batch
    /// that was produced but not acknowledged stays queued, and is sent again.
    pub(crate) fn assign(&mut self, migration: &Migration, plan: &Plan) {
        let mut earlier = std::mem::take(&mut self.cursors);
        for (partition, planned) in plan.with_status(Status::Copying) {
            let Some(map) = migration.offset_map(partition) else {
                continue;
            };
            let source = TopicIdPartition::resolve(&migration.source, partition);
            let target = TopicIdPartition::resolve(&migration.target, partition);
            let end = planned.target.end;
            let kept = earlier.remove(partition).filter(|cursor| {
                let sent_end = cursor.queue.front().map(|batch| batch.ends.target);
                (&cursor.source, &cursor.target) == (&source, &target)
                    && (cursor.copied.target == end || sent_end == Some(end))
            });
            let mut cursor = kept.unwrap_or_else(|| {
                let copied = OffsetPair {
                    source: map.current.source_offset(end),
                    target: end,
                };
                let queue = VecDeque::new();
                let new_gaps = RoaringTreemap::new();
                let fetch_offset = copied.source;
                Cursor {
                    source,
                    target,
                    copied,
                    fetch_offset,
                    served_round: 0,
                    queue,
                    new_gaps,
                    are_gaps_stored: true,
                }
            });

            if cursor.fetch_offset < planned.source.start {
                let first = cursor.fetch_offset;
                let last = planned.source.start - 1;
                let source = &migration.source;
                tracing::warn!(
                    "{source} has deleted the offsets {first} to {last} of {partition} before they were read"
                );
                self.missed_offsets += planned.source.start - first;
                cursor.fetch_offset = planned.source.start;
            }
            self.cursors.insert(partition.clone(), cursor);
        }
    }

    /// Returns the number of source offsets left to copy for each partition of the migration
    /// `plan`. Partitions that have caught up or have been switched over are left out.
    pub(crate) fn lags(&self, plan: &Plan) -> Vec<i64> {
        let lags = plan
            .partitions
            .iter()
            .filter(|(_, partition)| partition.status != Status::Switched)
            .map(|(at, planned)| {
                let position = |cursor: &Cursor| {
                    if cursor.queue.is_empty() {
                        cursor.fetch_offset
                    } else {
                        cursor.copied.source
                    }
                };
                planned.source.end - self.cursors.get(at).map_or(planned.source.start, position)
            });
        lags.filter(|lag| *lag > 0).collect()
    }

    /// Does one round of the migration: fetches records from the source cluster, and produces them
    /// to the target. Returns whether the source has more.
    pub(crate) async fn copy_round(
        &mut self,
        migration: &mut Migration,
        settings: &mut Settings,
    ) -> Result<bool> {
        let has_more = self.fetch(migration, settings).await;
        let queued = self
            .cursors
            .iter()
            .filter(|(_, cursor)| !cursor.queue.is_empty());
        let mut pending = VecDeque::from_iter(queued.map(|(partition, _)| partition.clone()));
        if pending.is_empty() {
            return Ok(has_more);
        }

        // This also proves that no run in the other direction has written what was just fetched.
        let unstored = self
            .cursors
            .iter()
            .filter(|(_, cursor)| !cursor.are_gaps_stored);
        migration
            .store(
                unstored
                    .map(|(at, cursor)| Event::gaps(at, &cursor.new_gaps, false))
                    .collect(),
            )
            .await?;
        for cursor in self.cursors.values_mut() {
            cursor.are_gaps_stored = true;
        }
        self.prepare_write(migration, settings, &mut pending)
            .await?;

        while !pending.is_empty() {
            let mut batches = Vec::new();
            let mut bytes = 0;
            while bytes < REQUEST_BYTES
                && let Some(cursor) = pending
                    .pop_front()
                    .map(|partition| &self.cursors[&partition])
            {
                bytes += cursor.queue[0].bytes.len();
                batches.push((cursor.target.clone(), cursor.queue[0].bytes.clone()));
            }

            for (partition, outcome) in produce(&migration.target, &batches).await {
                if self
                    .handle_produce_response(migration, settings, &partition, outcome)
                    .await?
                {
                    pending.push_back(partition);
                }
            }
        }
        Ok(has_more)
    }

    /// Gives the topics of `pending` the settings that their records need, and takes the partitions
    /// out whose settings the target refuses.
    async fn prepare_write(
        &mut self,
        Migration { target, .. }: &Migration,
        settings: &mut Settings,
        pending: &mut VecDeque<TopicPartition>,
    ) -> Result<()> {
        let topics = pending.iter().map(|partition| &*partition.topic).into_set();
        let outcome = settings.prepare_write(target, topics).await;
        if !matches!(outcome, Err(Error::Fatal(_))) {
            return outcome;
        }

        for partition in std::mem::take(pending) {
            match settings
                .prepare_write(target, [&*partition.topic].into())
                .await
            {
                Ok(()) => pending.push_back(partition),
                Err(error) => self.handle_error(&partition, error),
            }
        }
        Ok(())
    }

    /// Fetches batches from the source cluster for each partition that has none queued for copying.
    /// Returns true only if it has made progress and the source still has unread records.
    async fn fetch(&mut self, migration: &Migration, settings: &Settings) -> bool {
        let queued = self
            .cursors
            .values()
            .flat_map(|cursor| &cursor.queue)
            .map(|batch| batch.bytes.len());
        if queued.sum::<usize>() > QUEUED_BYTES_MAX {
            return false;
        }

        self.round += 1;
        let mut idle = Vec::from_iter(
            self.cursors
                .values()
                .filter(|cursor| cursor.queue.is_empty()),
        );
        idle.sort_by_key(|cursor| cursor.served_round);

        let positions = Vec::from_iter(
            idle.iter()
                .map(|cursor| (cursor.source.clone(), cursor.fetch_offset)),
        );
        let mut has_advanced = false;
        let mut is_behind = false;

        for (partition, fetched) in fetch(&migration.source, &positions).await {
            let cannot = migration.source.error_context(format!("read {partition}"));
            let fetched = match fetched {
                Ok(fetched) => fetched,
                // The next plan finds out whether the log was truncated at its start or at its end.
                Err(error) if error.code() == Some(ErrorCode::OffsetOutOfRange) => continue,
                Err(error) => {
                    self.handle_error(&partition, cannot(error));
                    continue;
                }
            };
            let (Some(cursor), Some(map)) = (
                self.cursors.get_mut(&partition),
                migration.offset_map(&partition),
            ) else {
                continue;
            };

            is_behind |= fetched.next_offset < fetched.last_stable_offset;
            if fetched.next_offset > cursor.fetch_offset {
                let bytes_max = settings.batch_bytes(&partition.topic);
                let converted = BatchConverter::convert(
                    &map.current,
                    cursor.copied,
                    &fetched.batches,
                    cursor.fetch_offset,
                    bytes_max,
                );
                let (batches, gaps) = match converted {
                    Ok(converted) => converted,
                    Err(error) => {
                        self.handle_error(&partition, cannot(error));
                        continue;
                    }
                };
                cursor.queue = batches.into();
                cursor.new_gaps = gaps - &map.current.gaps;
                cursor.are_gaps_stored = cursor.new_gaps.is_empty();
                cursor.fetch_offset = fetched.next_offset;
                cursor.served_round = self.round;
                has_advanced = true;
            }
        }
        has_advanced && is_behind
    }

    /// Handles the target's produce response for a partition's first queued batch. Returns whether
    /// to send its next one now.
    async fn handle_produce_response(
        &mut self,
        migration: &mut Migration,
        settings: &mut Settings,
        partition: &TopicPartition,
        outcome: RequestResult<PartitionProduceResponse>,
    ) -> Result<bool> {
        let cursor = self.cursors.get_mut(partition).expect("it was sent");
        let target = &migration.target;
        match outcome {
            Ok(response) if response.base_offset != cursor.copied.target => {
                let sentence = format!(
                    "another producer writes to {partition} in {target} while it is copied. Switch producers only \
                     after --verify has passed."
                );
                self.handle_error(partition, Error::Fatal(sentence));
                Ok(false)
            }
            Ok(response) => {
                let batch = cursor.queue.pop_front().expect("it was sent");
                self.copied_records += batch.ends.target - cursor.copied.target;
                self.copied_bytes += batch.bytes.len();
                cursor.copied = batch.ends;
                // The target may have restamped the batch. Kafka also returns a time for a
                // duplicate, so the next plan reads the batch to find out.
                if response.log_append_time_ms >= 0 {
                    self.cursors.remove(partition);
                    return Ok(false);
                }
                Ok(!cursor.queue.is_empty())
            }
            // A batch of a killed run has arrived late. It may hold records that the source has
            // compacted away since, so our gaps do not count. The next plan finds the new end.
            Err(error) if error.code() == Some(ErrorCode::OutOfOrderSequenceNumber) => {
                cursor.new_gaps.remove_range(..cursor.copied.source as u64);
                self.obstacle = Some(format!("{partition} has changed in {target}: {error}"));
                migration
                    .store(vec![Event::gaps(partition, &cursor.new_gaps, true)])
                    .await?;
                self.cursors.remove(partition);
                Ok(false)
            }
            Err(error) => {
                if !error
                    .code()
                    .and_then(Restriction::from_error_code)
                    .is_some_and(|rule| settings.suspend_restriction(&partition.topic, rule))
                {
                    let what = format!(
                        "take the records of {partition} from offset {} on",
                        cursor.copied.source
                    );
                    self.handle_error(partition, target.error_context(what)(error));
                }
                Ok(false)
            }
        }
    }

    /// Records one partition's error, which stops no other partition. After an error that a retry
    /// cannot cure, the partition waits for the next plan.
    fn handle_error(&mut self, partition: &TopicPartition, error: Error) {
        match error {
            Error::Transient(sentence) => self.obstacle = Some(sentence),
            Error::Fatal(sentence) => {
                self.cursors.remove(partition);
                self.refusals
                    .entry(partition.topic.to_string())
                    .or_insert(sentence);
            }
        }
    }
}
