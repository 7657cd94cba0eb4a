//! Reads committed records between offsets, without a group.

mod gate;
mod merge;
mod newest;
mod parallel;

use std::collections::BTreeMap;
use std::ops::{Range, RangeInclusive};
use std::time::{Duration, Instant};

use ottla_base::tree::IntoTree as _;
use ottla_kafka::admin::{ConfigResource, OffsetSpec};
use ottla_kafka::{Admin, Config, Consumer, ConsumerRecord, Offset, OpenBatch, TopicPartition};
use tokio::time::timeout;

pub(crate) use self::gate::{Gate, Offsets, look_up};
pub(crate) use self::merge::{Merge, TimedRecord};
pub(crate) use self::newest::narrow_to_newest;
pub(crate) use self::parallel::ParallelScan;
use crate::context::Clients;
use crate::error::{Code, Result};

/// A scan that gets no further for so long fails, since a consumer would wait for ever.
const STALL_MAX: Duration = Duration::from_secs(60);
/// Markers and aborted records move a position without ending a poll.
const POSITION_INTERVAL: Duration = Duration::from_millis(10);

/// The offsets of one partition that are to be read.
pub(crate) type Spans = BTreeMap<TopicPartition, Range<i64>>;

/// Fills in the consumer defaults for SQL reads, keeping the user's values. Three settings are
/// always overridden: offsets reset to `earliest`, and automatic commits and topic creation are
/// off.
pub(crate) fn with_consumer_settings(config: Config) -> Config {
    let defaults = [
        ("client.id", "ottla-sql"),
        ("isolation.level", "read_committed"),
        // These bound the memory of a scan.
        ("fetch.max.bytes", "8388608"),
        ("max.partition.fetch.bytes", "2097152"),
    ];
    let config = defaults
        .into_iter()
        .fold(config, |config, (key, value)| match config.get(key) {
            Some(_) => config,
            None => config.set(key, value),
        });

    // Retention may overtake a scan, which then goes on with the oldest record.
    config
        .set("auto.offset.reset", "earliest")
        .set("allow.auto.create.topics", "false")
        .set("enable.auto.commit", "false")
}

/// Returns the current offset range of each partition of a topic.
pub(crate) async fn spans_of(admin: &Admin, topic: &str) -> Result<Spans> {
    let partitions = admin.describe_topic(topic).await?.partitions;
    let each = |spec| -> Vec<_> {
        partitions
            .iter()
            .map(|partition| (TopicPartition::new(topic, partition.partition), spec))
            .collect()
    };
    let starts = each(OffsetSpec::Earliest);
    let ends = each(OffsetSpec::Latest);
    let (starts, ends) = tokio::try_join!(admin.list_offsets(&starts), admin.list_offsets(&ends))?;
    let span = |(partition, start): (TopicPartition, ottla_kafka::admin::ListedOffset)| {
        let end = ends.get(&partition).map_or(start.offset, |end| end.offset);
        (partition, start.offset..end.max(start.offset))
    };
    Ok(starts.into_iter().map(span).into_map())
}

/// Returns the offsets of those partitions of a topic that have lost records at their start. A
/// topic that is only compacted keeps the last row of each key, wherever it begins.
pub(crate) async fn spans_without_history(clients: &Clients, topic: &str) -> Result<Spans> {
    let admin = clients.admin()?;
    let mut spans = spans_of(&admin, topic).await?;
    spans.retain(|_, span| span.start > 0);
    if !spans.is_empty()
        && let Ok(configs) = admin.describe_configs(ConfigResource::Topic(topic)).await
        && let Some(policy) = configs.get("cleanup.policy")
        && policy.value.as_deref() == Some("compact")
    {
        spans.clear();
    }
    Ok(spans)
}

/// Restricts `spans`, the offset range to scan in each partition, to `partitions` and `offsets`.
/// With `from_ms`, also moves each range's start up to the first record at or after that timestamp.
pub(crate) async fn narrow(
    admin: &Admin,
    mut spans: Spans,
    partitions: &RangeInclusive<i32>,
    offsets: &RangeInclusive<i64>,
    from_ms: Option<i64>,
) -> Result<Spans> {
    spans.retain(|partition, _| partitions.contains(&partition.partition));
    for span in spans.values_mut() {
        *span = span.start.max(*offsets.start())..span.end.min(offsets.end().saturating_add(1));
    }
    if let Some(ms @ 1..) = from_ms {
        let times: Vec<_> = spans
            .keys()
            .map(|partition| (partition.clone(), OffsetSpec::Timestamp(ms)))
            .collect();
        let found = admin.list_offsets(&times).await?;
        for (partition, span) in &mut spans {
            span.start = found
                .get(partition)
                .map_or(span.end, |first| first.offset.max(span.start));
        }
    }
    Ok(spans)
}

/// Returns the total length of the partitions' offset ranges in `spans`.
pub(crate) fn offset_count(spans: &Spans) -> u64 {
    spans
        .values()
        .map(|span| u64::try_from(span.end.saturating_sub(span.start)).unwrap_or(0))
        .sum()
}

/// Returns the total size of the records' values.
pub(crate) fn value_bytes(records: &[ConsumerRecord]) -> usize {
    records
        .iter()
        .map(|record| record.value.as_ref().map_or(0, |value| value.len()))
        .sum()
}

/// A reader of a fixed range of offsets in each of some partitions.
#[derive(Debug)]
pub(crate) struct Scan {
    consumer: Consumer,
    /// The offsets that are still to be read, without empty spans.
    left: Spans,
}

impl Scan {
    /// Starts a consumer that reads each partition's offset range in `spans`. Empty ranges are
    /// skipped.
    pub(crate) fn start(config: &Config, mut spans: Spans) -> Result<Self> {
        spans.retain(|_, span| !span.is_empty());
        // A fetch that finds nothing is for a partition at its end, and holds up the others.
        let mut consumer = Consumer::new(&config.clone().set("fetch.max.wait.ms", "10"))?;
        assign(&mut consumer, &spans)?;
        Ok(Self {
            consumer,
            left: spans,
        })
    }

    /// Returns the number of offsets that are still to be read.
    pub(crate) fn remaining_offsets(&self) -> u64 {
        offset_count(&self.left)
    }

    /// Ends the scan, and returns each partition's range of offsets that is still unread.
    pub(crate) fn into_remaining(self) -> Spans {
        self.left
    }

    /// Returns the next records, or `None` at the end of the scan. Each partition's records come in
    /// offset order.
    pub(crate) async fn next(&mut self) -> Result<Option<Vec<ConsumerRecord>>> {
        let mut moved = Instant::now();
        while !self.left.is_empty() {
            let Ok(records) = timeout(POSITION_INTERVAL, self.consumer.poll()).await else {
                self.check_progress(&mut moved)?;
                continue;
            };
            let records = self.trim_to_ranges(records?)?;
            if !records.is_empty() {
                return Ok(Some(records));
            }
        }
        Ok(None)
    }

    /// Does the same as [`Scan::next`], but leaves the records in their batches.
    async fn next_batches(&mut self) -> Result<Option<Vec<OpenBatch>>> {
        let mut moved = Instant::now();
        while !self.left.is_empty() {
            let Ok(batches) = timeout(POSITION_INTERVAL, self.consumer.poll_batches()).await else {
                self.check_progress(&mut moved)?;
                continue;
            };
            let mut batches = batches?;

            for batch in &mut batches {
                let partition = TopicPartition {
                    topic: batch.partition.topic.clone(),
                    partition: batch.partition.partition,
                };
                let end = self.left.get(&partition).map_or(0, |span| span.end);
                batch.offsets.end = batch.offsets.end.min(end);
                self.advance(partition, batch.offsets.end)?;
            }
            return Ok(Some(batches));
        }
        Ok(None)
    }

    /// Fails if a scan whose poll has found nothing has not `moved` for too long.
    fn check_progress(&mut self, moved: &mut Instant) -> Result {
        if self.skip_markers()? {
            *moved = Instant::now();
        }
        match self.left.first_key_value() {
            Some((stalled, _)) if moved.elapsed() > STALL_MAX => Err(Code::Unavailable.because(
                format!("{stalled} has given no record for {STALL_MAX:?}: is its broker running?"),
            )),
            _ => Ok(()),
        }
    }

    /// Drops the polled records that lie past the end of their partition's range to scan, and
    /// returns the rest. Records the scan's progress in each range.
    fn trim_to_ranges(&mut self, mut records: Vec<ConsumerRecord>) -> Result<Vec<ConsumerRecord>> {
        let lasts = records
            .chunk_by(|one, next| one.partition == next.partition)
            .filter_map(<[_]>::last);
        let lasts: Vec<_> = lasts
            .map(|record| {
                (
                    TopicPartition {
                        topic: record.topic.clone(),
                        partition: record.partition,
                    },
                    record.offset,
                )
            })
            .collect();

        for (partition, last) in &lasts {
            let end = self.left.get(partition).map_or(0, |span| span.end);
            if *last >= end {
                records.retain(|record| {
                    record.partition != partition.partition || record.offset < end
                });
            }
        }

        lasts
            .into_iter()
            .try_for_each(|(partition, last)| self.advance(partition, last + 1))?;
        Ok(records)
    }

    /// Moves the scan past offsets that yield no record, such as transaction markers, by adopting
    /// the consumer's position in each partition. Returns whether any partition advanced.
    fn skip_markers(&mut self) -> Result<bool> {
        use futures_util::FutureExt as _;
        let before = self.remaining_offsets();
        for partition in self.left.keys().cloned().collect::<Vec<_>>() {
            if let Some(position) = self.consumer.position(&partition).now_or_never() {
                self.advance(partition, position?)?;
            }
        }
        Ok(self.remaining_offsets() < before)
    }

    /// Moves the start of a partition's unread range up to `position`, and pauses the partition
    /// once nothing is left.
    pub(crate) fn advance(&mut self, partition: TopicPartition, position: i64) -> Result {
        let Some(span) = self.left.get_mut(&partition) else {
            return Ok(());
        };
        span.start = span.start.max(position);
        if span.is_empty() {
            self.left.remove(&partition);
            self.consumer.pause(&[partition])?;
        }
        Ok(())
    }
}

/// Assigns the partitions in `spans` to the consumer, each at the start of its offset range.
fn assign(consumer: &mut Consumer, spans: &Spans) -> Result {
    let starts: Vec<_> = spans
        .iter()
        .map(|(partition, span)| (partition.clone(), Offset::At(span.start)))
        .collect();
    Ok(consumer.assign(&starts)?)
}
