//! Reads a topic's committed records without a group.

use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;
use std::time::{Duration, Instant};

use ottla_kafka::admin::{OffsetSpec, TopicDescription};
use ottla_kafka::{Admin, Config, Consumer, ConsumerRecord, ErrorCode, Offset, TopicPartition};
use tokio::time::timeout;

use super::{Result, message};

/// A range may end in markers and aborted records, which no poll returns. So the positions are
/// checked this often.
const POSITION_POLL: Duration = Duration::from_millis(5);
/// Beyond this many bytes of waiting records, the order by time across partitions is given up.
const HELD_BYTES_MAX: usize = 64 << 20;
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

        let mut consumer = self.consumer(
            unfinished
                .iter()
                .map(|(index, range)| (*index, range.start)),
        )?;
        let mut held = BTreeMap::<i32, VecDeque<ConsumerRecord>>::new();
        let mut held_bytes = 0;
        let mut checked = Instant::now();

        while !unfinished.is_empty() {
            let polled = timeout(POSITION_POLL, consumer.poll())
                .await
                .unwrap_or(Ok(Vec::new()));
            for record in polled.map_err(message)? {
                checked = Instant::now();
                let is_in_range = unfinished
                    .get(&record.partition)
                    .is_some_and(|range| record.offset < range.end);
                if is_in_range && self.since_ms.is_none_or(|since| record.timestamp >= since) {
                    held_bytes += size(&record);
                    held.entry(record.partition).or_default().push_back(record);
                }
            }

            for (index, range) in unfinished.clone() {
                let partition = self.partition(index);
                if consumer.position(&partition).await.map_err(message)? >= range.end {
                    consumer.pause(&[partition]).map_err(message)?;
                    unfinished.remove(&index);
                }
            }

            // A partition that has no record waiting may yet bring an older one.
            while held_bytes > HELD_BYTES_MAX
                || unfinished
                    .keys()
                    .all(|index| held.get(index).is_some_and(|queue| !queue.is_empty()))
            {
                let heads = held.values_mut().filter(|queue| !queue.is_empty());
                let oldest = heads.min_by_key(|queue| queue.front().map(|record| record.timestamp));
                let Some(record) = oldest.and_then(VecDeque::pop_front) else {
                    break;
                };
                held_bytes -= size(&record);
                each(&record)?;
            }

            if checked.elapsed() >= METADATA_INTERVAL {
                self.partition_count(&Admin::new(&self.config).map_err(message)?)
                    .await?;
                checked = Instant::now();
            }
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
            let mut consumer =
                self.consumer(positions.iter().map(|(index, offset)| (*index, *offset)))?;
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
    fn consumer(&self, starts: impl Iterator<Item = (i32, i64)>) -> Result<Consumer> {
        let starts: Vec<_> = starts
            .map(|(index, offset)| (self.partition(index), Offset::At(offset)))
            .collect();
        let mut consumer = Consumer::new(&self.config).map_err(message)?;
        consumer.assign(&starts).map_err(message)?;
        Ok(consumer)
    }

    fn partition(&self, index: i32) -> TopicPartition {
        TopicPartition::new(&self.topic.name, index)
    }
}

/// Estimates the memory of a record.
fn size(record: &ConsumerRecord) -> usize {
    size_of::<ConsumerRecord>()
        + record
            .key
            .iter()
            .chain(&record.value)
            .map(|bytes| bytes.len())
            .sum::<usize>()
}
