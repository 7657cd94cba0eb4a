//! Reads changelogs into stores: for tasks that start, for standbys and for global tables.
//!
//! A store's checkpoint holds its changelog's topic id and the offset to read next, and is
//! committed together with the store's contents. Restoration resumes at that offset. If the topic
//! was created again, if the offset is no longer in the log, or if tombstones after it may have
//! been removed, the store is cleared and restored from the start.
//!
//! An active task first fetches its committed offsets, which waits for the last owner's transaction
//! to end. Only then does it ask for each changelog's high watermark, so all committed writes lie
//! before that end. The task starts once every store has reached it.

use std::collections::BTreeMap;

use ottla_base::ids::TopicPartition;
use ottla_base::time::{Instant, Now};
use ottla_client::{Consumer, ConsumerEvent, ConsumerRecord};
use ottla_record::Compressors;

use super::admin::{Admin, Call};
use super::commit::PENDING_BYTES_MAX;
use super::freshness::{FreshnessCheck, Verdict};
use super::{Event, refused_request_error};
use crate::config::Settings;
use crate::state::{Layout, Store};
use crate::{ErrorKind, Result};

pub(super) const EARLIEST: i64 = -2;
pub(super) const LATEST: i64 = -1;
/// A changelog that stays shorter than its last commit for this long has lost records.
const SHORT_CHANGELOG_MS: i64 = 120_000;
/// The longest time for which a store that is behind its changelog batches writes before a commit.
const GATHER_MS_MAX: i64 = 1_000;

/// The consumer that reads changelogs into state stores, for starting tasks, standbys and global
/// tables.
#[derive(Clone)]
pub(super) struct Restorer {
    pub consumer: Consumer,
    changelogs: BTreeMap<TopicPartition, Changelog>,
    /// The number of offsets that follow a commit's last record: with exactly once, its marker.
    marker_count: i64,
}

/// The restoration state of one changelog partition.
#[derive(Clone, Default)]
struct Changelog {
    fetched: Vec<ConsumerRecord>,
    is_out_of_range: bool,
    /// The store's offset when reading began.
    start: i64,
    /// The store's current offset.
    offset: Option<i64>,
    /// The offset in the last event.
    reported: Option<i64>,
    end: Option<i64>,
    call: Call,
    short_since: Option<Instant>,
    next_commit: Option<Instant>,
    freshness: FreshnessCheck,
}

/// The restore consumer's state in one changelog partition, which is compared to notice progress.
#[derive(PartialEq)]
struct FetchState {
    position: Option<i64>,
    lag: Option<i64>,
    is_out_of_range: bool,
}

impl Restorer {
    /// Creates the restorer of state stores, with a consumer that is not assigned any changelog
    /// yet.
    pub(crate) fn new(settings: &Settings) -> Self {
        Self {
            consumer: super::consumer_of(&settings.restore_consumer),
            changelogs: BTreeMap::new(),
            marker_count: settings.is_exactly_once.into(),
        }
    }

    /// Fetches and buffers changelog records. Returns true if there is new progress, which
    /// `Self::follow` then applies to the state stores.
    pub(crate) fn tick(&mut self, now: Now, compressors: &Compressors) -> Result<bool> {
        let before = self.fetch_states();
        self.consumer.tick(now, compressors);
        for partition in out_of_range(&mut self.consumer)? {
            if let Some(changelog) = self.changelogs.get_mut(&partition) {
                changelog.is_out_of_range = true;
            }
        }

        by_partition(self.consumer.poll(usize::MAX), |partition, records| {
            if let Some(changelog) = self.changelogs.get_mut(&partition) {
                changelog.fetched.extend(records);
            }
        });
        self.consumer.tick(now, compressors);
        Ok(self.fetch_states() != before)
    }

    fn fetch_states(&self) -> Vec<FetchState> {
        let states = self
            .changelogs
            .iter()
            .map(|(partition, changelog)| FetchState {
                position: self.consumer.position(partition),
                lag: self.consumer.lag(partition),
                is_out_of_range: changelog.is_out_of_range,
            });
        states.collect()
    }

    /// Applies the records that have come for a store. The first call begins to read. Returns true
    /// if the store was too old, and has been cleared.
    ///
    /// While more are known to follow it commits only now and then, since a backend takes many
    /// sorted writes faster than few.
    pub(crate) fn follow(
        &mut self,
        admin: &mut Admin,
        partition: &TopicPartition,
        store: &mut Store,
        mut apply: impl FnMut(&mut Store, ConsumerRecord) -> Result,
    ) -> Result<bool> {
        let TopicPartition {
            topic,
            partition: index,
        } = partition;
        if admin.partitions(topic)? == 0 {
            return Ok(false);
        }

        let verdict = self.evaluate_checkpoint(admin, partition, store)?;
        let is_stale = verdict == Verdict::Stale;
        let topic_id = admin.cluster().topics[topic].id.as_u128();
        let changelog = self.changelogs.get(partition);
        let is_out_of_range = changelog.is_some_and(|changelog| changelog.is_out_of_range);
        if is_stale || store.checkpoint.topic_id != topic_id || is_out_of_range {
            store.clear()?;
            store.checkpoint.topic_id = topic_id;
            self.stop(partition);
        }

        let offset = store.checkpoint.offsets.get(index).copied();
        let pending_bytes_max = PENDING_BYTES_MAX / self.changelogs.len().max(1);
        // The offsets differ if another partition of a global table has cleared the store.
        let changelog = match self.changelogs.get_mut(partition) {
            Some(changelog) if changelog.offset == offset => changelog,
            _ => {
                self.begin_reading(admin.now, partition, offset);
                return Ok(is_stale);
            }
        };

        self.consumer.pause(partition, verdict == Verdict::Unknown);
        if verdict == Verdict::Unknown {
            return Ok(false);
        }

        for record in std::mem::take(&mut changelog.fetched) {
            apply(store, record)?;
        }
        changelog.offset = self.consumer.position(partition);
        if let Some(offset) = changelog.offset {
            store.checkpoint.offsets.insert(*index, offset);
        }

        let latest = admin.now.plus_ms(GATHER_MS_MAX);
        let is_due = *changelog.next_commit.get_or_insert(latest) <= admin.now;
        let is_at_end = self.consumer.lag(partition) == Some(0);
        if is_due || is_at_end || store.pending_bytes() > pending_bytes_max {
            changelog.next_commit = None;
            store.commit()?;
        }
        Ok(false)
    }

    /// Starts to read a changelog at `offset`, or else at its start.
    fn begin_reading(&mut self, now: Instant, partition: &TopicPartition, offset: Option<i64>) {
        let from = offset.unwrap_or(EARLIEST);
        self.consumer.add_partition(now, partition.clone(), from);
        let changelog = Changelog {
            start: offset.unwrap_or(0),
            offset,
            ..Changelog::default()
        };
        self.changelogs.insert(partition.clone(), changelog);
    }

    /// Decides whether a store can resume from its checkpoint, or may have missed tombstones in its
    /// changelog. A window store always can, since windows expire without tombstones.
    fn evaluate_checkpoint(
        &mut self,
        admin: &mut Admin,
        partition: &TopicPartition,
        store: &mut Store,
    ) -> Result<Verdict> {
        if matches!(store.layout, Layout::Window { .. }) {
            return Ok(Verdict::Fresh);
        }
        let Some(changelog) = self.changelogs.get_mut(partition) else {
            return Ok(Verdict::Fresh);
        };

        let TopicPartition {
            partition: index, ..
        } = *partition;
        let checkpoint = &mut store.checkpoint;
        let offset = checkpoint
            .offsets
            .get(&index)
            .map(|offset| offset + self.marker_count);
        let current_at = checkpoint.current_at.entry(index).or_default();
        changelog
            .freshness
            .judge(admin, partition, offset, current_at)
    }

    /// Discards the cached end offset of a changelog partition, so that [`Self::has_caught_up`]
    /// requests it again.
    pub(crate) fn forget_end(&mut self, partition: &TopicPartition) {
        if let Some(changelog) = self.changelogs.get_mut(partition) {
            changelog.end = None;
            changelog.call = Call::default();
        }
    }

    /// Tells whether a store has everything that its changelog held at the first call.
    ///
    /// A leader that is cut off may not know that it was replaced, and would name an old end.
    /// So an end below `committed_end` is asked for again.
    pub(crate) fn has_caught_up(
        &mut self,
        admin: &mut Admin,
        partition: &TopicPartition,
        committed_end: i64,
        events: &mut Vec<Event>,
    ) -> Result<bool> {
        let Some(changelog) = self.changelogs.get_mut(partition) else {
            return Ok(false);
        };
        let TopicPartition {
            topic,
            partition: index,
        } = partition;
        if changelog.end.is_none() {
            changelog.end = admin.high_watermark(&mut changelog.call, partition)?;
            if changelog.end.is_some_and(|end| end < committed_end) {
                if changelog.short_since.is_none() {
                    let reason = format!("{topic}-{index} ends before its last commit");
                    events.push(Event::Waiting(reason));
                }
                let since = *changelog.short_since.get_or_insert(admin.now);
                if admin.now.ms_since(since) < SHORT_CHANGELOG_MS {
                    changelog.end = None;
                }
                admin.refresh_after_backoff();
            }
        }

        let (Some(offset), Some(end)) = (changelog.offset, changelog.end) else {
            return Ok(false);
        };
        let reached = offset.min(end);
        if changelog.start < end && changelog.reported != Some(reached) {
            changelog.reported = Some(reached);
            events.push(Event::Restoring {
                topic: topic.clone(),
                partition: *index,
                start: changelog.start,
                offset: reached,
                end,
            });
        }

        // Only a fetch shows whether an offset beyond the end is in the log.
        Ok(offset == end || (offset > end && self.consumer.lag(partition).is_some()))
    }

    /// Returns the end offset of a changelog that is being read, as of the last fetch.
    pub(crate) fn end(&self, partition: &TopicPartition) -> Option<i64> {
        Some(self.consumer.position(partition)? + self.consumer.lag(partition)?)
    }

    /// Stops reading a changelog partition, and discards its restoration state.
    pub(crate) fn stop(&mut self, partition: &TopicPartition) {
        self.changelogs.remove(partition);
        self.consumer.remove_partition(partition);
    }
}

/// Returns the partitions whose offsets are out of range. The consumer's other errors are fatal.
pub(super) fn out_of_range(consumer: &mut Consumer) -> Result<Vec<TopicPartition>> {
    let mut partitions = Vec::new();
    for event in consumer.take_events() {
        match event {
            ConsumerEvent::NoOffset(partition) => partitions.push(partition),
            ConsumerEvent::TopicError(topic, error) => {
                return Err(refused_request_error(topic, error));
            }
            ConsumerEvent::Corrupt(
                TopicPartition {
                    topic,
                    partition: index,
                },
                reason,
            ) => {
                let sentence = format!("{topic}-{index} has a corrupt batch: {reason}");
                return Err(ErrorKind::Cluster.because(sentence));
            }
            _ => {}
        }
    }
    Ok(partitions)
}

/// Calls `take` with each run of consecutive records of one partition.
pub(super) fn by_partition(
    records: Vec<ConsumerRecord>,
    mut take: impl FnMut(TopicPartition, &mut dyn Iterator<Item = ConsumerRecord>),
) {
    let mut records = records.into_iter().peekable();
    while let Some(first) = records.peek() {
        let topic = first.topic.clone();
        let index = first.partition;
        let mut run = std::iter::from_fn(|| {
            records.next_if(|record| record.partition == index && record.topic == topic)
        });
        take(
            TopicPartition {
                topic: topic.clone(),
                partition: index,
            },
            &mut run,
        );
        // Skip what `take` has left of the run.
        run.for_each(drop);
    }
}
