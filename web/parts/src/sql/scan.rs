//! [`Scan`]: reads topics up to the ends that they have at its start. A tab's topics are small, so
//! a query begins once it has all their records.

use std::collections::BTreeMap;

use ottla_base::ids::TopicPartition;
use ottla_base::time::Instant;
use ottla_client::consumer::Offset;
use ottla_client::{Cluster, Consumer, ConsumerRecord};
use ottla_sql::{Error, ErrorKind, Result};

const RECORDS_MAX: usize = 100_000;

pub(super) type Offsets = BTreeMap<TopicPartition, i64>;

/// A read of topics from their beginning up to the end offsets that they had when it started.
#[derive(Clone, Debug, Default)]
pub(super) struct Scan {
    pub(super) topics: Vec<String>,
    partitions: Vec<TopicPartition>,
    /// The end offsets at the start of the scan. Complete once [`Self::resolve_end_offsets`] is
    /// true.
    pub(super) ends: Offsets,
    is_reading: bool,
    /// The records before those ends. Sorted by time once [`Self::has_records`] is true.
    pub(super) records: Vec<ConsumerRecord>,
    /// The records that were written after the scan began.
    pub(super) later: Vec<ConsumerRecord>,
}

impl Scan {
    /// Begins a scan of all partitions of `topics`. It first positions the consumer at each
    /// partition's end, to learn the offset at which the scan stops.
    pub(super) fn start(
        now: Instant,
        consumer: &mut Consumer,
        cluster: &Cluster,
        topics: Vec<String>,
    ) -> Self {
        let partitions = topics
            .iter()
            .flat_map(|topic| {
                (0..cluster.partition_count(topic))
                    .map(move |index| TopicPartition::new(topic, index))
            })
            .collect();
        let scan = Self {
            partitions,
            topics,
            ..Self::default()
        };
        scan.assign(now, consumer, Offset::End);
        scan
    }

    /// Records the end offsets that the consumer has resolved, and tells whether all are known.
    pub(super) fn resolve_end_offsets(&mut self, consumer: &Consumer) -> bool {
        for partition in &self.partitions {
            if let Some(end) = consumer.position(partition) {
                self.ends.entry(partition.clone()).or_insert(end);
            }
        }
        self.partitions
            .iter()
            .all(|partition| self.ends.contains_key(partition))
    }

    /// Buffers the consumer's new records for the query, and returns whether every partition is now
    /// read to its end offset. Fails if there are more than `RECORDS_MAX` records.
    pub(super) fn has_records(&mut self, now: Instant, consumer: &mut Consumer) -> Result<bool> {
        if !self.is_reading {
            self.is_reading = self.resolve_end_offsets(consumer);
            if !self.is_reading {
                return Ok(false);
            }
            self.assign(now, consumer, Offset::Beginning);
        }

        for record in consumer.poll(usize::MAX) {
            let is_later = self
                .ends
                .get(&TopicPartition::new(record.topic.clone(), record.partition))
                .is_some_and(|end| record.offset >= *end);
            (if is_later {
                &mut self.later
            } else {
                &mut self.records
            })
            .push(record);
        }

        if self.records.len() + self.later.len() > RECORDS_MAX {
            return Err(Error::new(
                ErrorKind::Limit,
                format!("A query in the tab reads at most {RECORDS_MAX} records."),
            ));
        }

        let is_done = self
            .ends
            .iter()
            .all(|(partition, end)| consumer.position(partition) >= Some(*end));
        if is_done {
            self.records = merge_by_time(std::mem::take(&mut self.records));
        }
        Ok(is_done)
    }

    /// Returns the scanned records of one topic.
    pub(super) fn records_of<'a>(
        &'a self,
        topic: &'a str,
    ) -> impl Iterator<Item = &'a ConsumerRecord> {
        self.records
            .iter()
            .filter(move |record| record.topic == topic)
    }

    /// Assigns all of the scan's partitions to the consumer, each starting at `offset`.
    fn assign(&self, now: Instant, consumer: &mut Consumer, offset: Offset) {
        consumer.reassign(
            now,
            &Vec::from_iter(
                self.partitions
                    .iter()
                    .map(|partition| (partition.clone(), offset)),
            ),
        );
    }
}

/// Merges records by time. Each partition keeps its own order.
pub(super) fn merge_by_time(records: Vec<ConsumerRecord>) -> Vec<ConsumerRecord> {
    let mut times = Offsets::new();
    let timed = records.into_iter().map(|record| {
        let time = times
            .entry(TopicPartition::new(record.topic.clone(), record.partition))
            .or_default();
        *time = record.timestamp.max(*time);
        (*time, record)
    });
    let mut timed: Vec<_> = timed.collect();
    timed.sort_by_key(|(time, _)| *time);
    timed.into_iter().map(|(_, record)| record).collect()
}
