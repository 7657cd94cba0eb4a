//! Reads a topic's committed records without a group.

mod merge;

use std::collections::BTreeMap;
use std::ops::{Range, RangeInclusive};
use std::time::{Duration, Instant};

use ottla_kafka::admin::{OffsetSpec, TopicDescription};
use ottla_kafka::{Admin, Config, Consumer, ConsumerRecord, ErrorCode, Offset, TopicPartition};
use tokio::time::timeout;

use self::merge::Merge;
use super::{Result, message};

/// A range may end in markers and aborted records, which no poll returns. So the positions are
/// checked this often.
const POSITION_POLL: Duration = Duration::from_millis(5);
/// The bytes that all partitions together fetch ahead, and the bounds of the share of one.
const FETCHED_BYTES: usize = 16 << 20;
const SHARE_BYTES: RangeInclusive<usize> = 16 << 10..=1 << 20;
/// A waiting record keeps its whole fetch in memory.
const FETCH_BYTES: usize = 4 << 20;
/// The factor by which a search for the last records widens when it has found too few.
const WIDENING: i64 = 8;
const METADATA_INTERVAL: Duration = Duration::from_secs(5);

/// A range of offsets for each partition index.
pub(super) type Ranges = BTreeMap<i32, Range<i64>>;

/// The records of one topic that have a timestamp of `since_ms` or later.
pub(super) struct Records<'a> {
    pub topic: &'a TopicDescription,
    pub(crate) since_ms: Option<i64>,
    pub config: Config,
}

/// Returns the settings of the clients that read: committed records only, and no topic is created.
pub(super) fn reader_config(config: Config) -> Config {
    config
        .set("isolation.level", "read_committed")
        .set("allow.auto.create.topics", "false")
        .set("auto.offset.reset", "earliest")
}

impl Records<'_> {
    /// Looks up the offsets that the partitions have now, up to the first open transaction.
    pub(super) async fn ranges(&self, admin: &Admin, partitions: &[i32]) -> Result<Ranges> {
        let list = async |spec| {
            let wanted: Vec<_> = partitions
                .iter()
                .map(|index| (self.partition(*index), spec))
                .collect();
            admin.list_offsets(&wanted).await.map_err(message)
        };
        let ends = list(OffsetSpec::Latest).await?;
        let starts = list(
            self.since_ms
                .map_or(OffsetSpec::Earliest, OffsetSpec::Timestamp),
        )
        .await?;

        let mut ranges = Ranges::new();
        for (partition, end) in ends {
            let start = starts
                .get(&partition)
                .map_or(end.offset, |start| start.offset.min(end.offset));
            ranges.insert(partition.partition, start..end.offset);
        }
        Ok(ranges)
    }

    /// Narrows the ranges to the last `count` records of all partitions, by their timestamps. It
    /// reads backwards from the ends, so its time does not depend on the topic's size.
    pub(super) async fn last(&self, ranges: &Ranges, count: usize) -> Result<Ranges> {
        // The timestamps and offsets of each partition's last records, the oldest first.
        let mut found = BTreeMap::<i32, Vec<(i64, i64)>>::new();
        let mut unread = ranges.clone();
        let mut width = i64::try_from(count).unwrap_or(i64::MAX);
        loop {
            let mut windows = Ranges::new();
            for (index, range) in &mut unread {
                if !range.is_empty() && found.get(index).map_or(0, Vec::len) < count {
                    let start = range.end.saturating_sub(width).max(range.start);
                    windows.insert(*index, start..range.end);
                    range.end = start;
                }
            }

            if windows.is_empty() {
                break;
            }

            let mut note = |record: &ConsumerRecord| {
                found
                    .entry(record.partition)
                    .or_default()
                    .push((record.timestamp, record.offset));
                Ok(())
            };
            self.read(&windows, &mut note).await?;
            for records in found.values_mut() {
                records.sort_unstable_by_key(|(_, offset)| *offset);
            }
            width = width.saturating_mul(WIDENING);
        }

        let mut last = ranges.clone();
        last.values_mut().for_each(|range| range.start = range.end);
        for _ in 0..count {
            let tails = found.iter_mut().filter(|(_, records)| !records.is_empty());
            let Some((index, records)) =
                tails.max_by_key(|(_, records)| records.last().map(|last| last.0))
            else {
                break;
            };
            if let Some(((_, offset), range)) = records.pop().zip(last.get_mut(index)) {
                range.start = offset;
            }
        }
        Ok(last)
    }

    /// Passes the first `count` records of the only partition's range to `each`. Offsets may have
    /// gaps, so it reads ever wider windows.
    pub(super) async fn read_first(
        &self,
        ranges: &Ranges,
        mut count: usize,
        each: &mut dyn FnMut(&ConsumerRecord) -> Result<()>,
    ) -> Result<()> {
        let Some((&index, range)) = ranges.first_key_value() else {
            return Ok(());
        };
        let mut start = range.start;
        let mut width = i64::try_from(count).unwrap_or(i64::MAX);
        while count > 0 && start < range.end {
            let end = start.saturating_add(width).min(range.end);
            let mut counted = |record: &ConsumerRecord| match count.checked_sub(1) {
                Some(left) => {
                    count = left;
                    each(record)
                }
                None => Ok(()),
            };
            self.read(&[(index, start..end)].into(), &mut counted)
                .await?;
            start = end;
            width = width.saturating_mul(WIDENING);
        }
        Ok(())
    }

    /// Passes the records of the ranges to `each`: those of one partition in their order, and the
    /// partitions merged by time.
    pub(super) async fn read(
        &self,
        ranges: &Ranges,
        each: &mut dyn FnMut(&ConsumerRecord) -> Result<()>,
    ) -> Result<()> {
        let mut unfinished = ranges.clone();
        unfinished.retain(|_, range| !range.is_empty());
        if unfinished.is_empty() {
            return Ok(());
        }

        let share =
            (FETCHED_BYTES / unfinished.len()).clamp(*SHARE_BYTES.start(), *SHARE_BYTES.end());
        let config = (self.config.clone())
            .set("max.partition.fetch.bytes", &share.to_string())
            .set("fetch.max.bytes", &FETCH_BYTES.to_string())
            // A fetch that waits would hold up the partitions that are resumed meanwhile.
            .set("fetch.max.wait.ms", "10")
            .set("max.poll.records", &i32::MAX.to_string());
        let starts = unfinished
            .iter()
            .map(|(index, range)| (*index, range.start));
        let mut consumer = self.consumer(&config, starts)?;
        let mut merge = Merge::new(&unfinished, self.since_ms, share);
        let mut checked = Instant::now();

        while !merge.is_done() {
            match timeout(POSITION_POLL, consumer.poll_batches()).await {
                Ok(batches) => {
                    checked = Instant::now();
                    batches
                        .map_err(message)?
                        .into_iter()
                        .try_for_each(|batch| merge.push(batch))?;
                }
                Err(_) if checked.elapsed() >= METADATA_INTERVAL => {
                    self.partition_count(&Admin::new(&self.config).map_err(message)?)
                        .await?;
                    checked = Instant::now();
                }
                Err(_) => {}
            }
            for index in merge.awaited() {
                let position = consumer.position(&self.partition(index)).await;
                merge.advance(index, position.map_err(message)?);
            }

            // The next fetch travels while the records are printed.
            self.pause_full(&mut consumer, &mut merge)?;
            while let Some(record) = merge.pop()? {
                each(&record)?;
            }
            self.pause_full(&mut consumer, &mut merge)?;
        }
        Ok(())
    }

    /// Pauses the partitions that are ahead or finished, and resumes those that have room again.
    fn pause_full(&self, consumer: &mut Consumer, merge: &mut Merge) -> Result<()> {
        let [full, open] = merge
            .take_changes()
            .map(|indexes| Vec::from_iter(indexes.into_iter().map(|index| self.partition(index))));
        if !full.is_empty() {
            consumer.pause(&full).map_err(message)?;
        }
        if !open.is_empty() {
            consumer.resume(&open).map_err(message)?;
        }
        Ok(())
    }

    /// Passes each poll's records after the ranges to `each`, until the topic is deleted. With
    /// `adds_partitions`, it also reads the partitions that are created meanwhile.
    pub(super) async fn follow(
        &self,
        admin: &Admin,
        ranges: &Ranges,
        adds_partitions: bool,
        each: &mut dyn FnMut(&[ConsumerRecord]) -> Result<()>,
    ) -> Result<()> {
        let mut positions = BTreeMap::new();
        positions.extend(ranges.iter().map(|(index, range)| (*index, range.end)));
        loop {
            let starts = positions.iter().map(|(index, offset)| (*index, *offset));
            let mut consumer = self.consumer(&self.config, starts)?;
            let known = if adds_partitions {
                positions.len()
            } else {
                usize::MAX
            };
            let read = async {
                loop {
                    let records = consumer.poll().await.map_err(message)?;
                    positions.extend(
                        records
                            .iter()
                            .map(|record| (record.partition, record.offset + 1)),
                    );
                    each(&records)?;
                }
            };

            let count = tokio::select! {
                failed = read => return failed,
                count = self.await_more_partitions(admin, known) => count?,
            };
            for index in (0..).take(count) {
                positions.entry(index).or_insert(0);
            }
        }
    }

    /// Waits until the topic has more than `known` partitions, and returns their number.
    async fn await_more_partitions(&self, admin: &Admin, known: usize) -> Result<usize> {
        loop {
            tokio::time::sleep(METADATA_INTERVAL).await;
            if let Some(count) = self
                .partition_count(admin)
                .await?
                .filter(|count| *count > known)
            {
                return Ok(count);
            }
        }
    }

    /// Returns the topic's number of partitions, or `None` if the cluster does not say. Fails if
    /// the topic is gone, since a consumer would wait for it without end.
    async fn partition_count(&self, admin: &Admin) -> Result<Option<usize>> {
        match admin.describe_topic(&self.topic.name).await {
            Ok(topic) if topic.id == self.topic.id => Ok(Some(topic.partitions.len())),
            Err(error) if error.code() != Some(ErrorCode::UnknownTopicOrPartition) => Ok(None),
            _ => Err(format!("the topic {} was deleted", self.topic.name)),
        }
    }

    /// Starts a consumer of the partitions with these indexes, each at its offset.
    fn consumer(
        &self,
        config: &Config,
        starts: impl Iterator<Item = (i32, i64)>,
    ) -> Result<Consumer> {
        let starts: Vec<_> = starts
            .map(|(index, offset)| (self.partition(index), Offset::At(offset)))
            .collect();
        let mut consumer = Consumer::new(config).map_err(message)?;
        consumer.assign(&starts).map_err(message)?;
        Ok(consumer)
    }

    fn partition(&self, index: i32) -> TopicPartition {
        TopicPartition::new(&self.topic.name, index)
    }
}
