//! Follows partitions without an end, and gives their records in the order of their timestamps.
//!
//! A partition whose broker has more records is waited for, as Kafka Streams does. Joins and
//! windows would otherwise depend on the order of fetches.

use std::cmp::Reverse;
use std::collections::{BinaryHeap, VecDeque};
use std::time::{Duration, Instant};

use ottla_kafka::{Config, Consumer, ConsumerRecord, TopicPartition};
use tokio::time::timeout;

use super::{POSITION_INTERVAL, Spans, assign};
use crate::error::Result;

/// A partition is not polled while more of its records wait for another partition.
const QUEUED_MAX: usize = 500;
/// The others go on after so long without a partition that is behind.
const WAIT_MAX: Duration = Duration::from_secs(10);

#[derive(Debug)]
pub(crate) struct Merge {
    consumer: Consumer,
    /// In the order of their partitions.
    queues: Vec<Queue>,
}

#[derive(Debug)]
struct Queue {
    partition: TopicPartition,
    records: VecDeque<ConsumerRecord>,
    /// It had records at the start, which matters until its first fetch.
    had_backlog: bool,
    is_paused: bool,
    awaited_since: Option<Instant>,
}

impl Merge {
    /// Begins at the starts of the spans.
    pub(crate) fn start(config: &Config, spans: Spans) -> Result<Self> {
        let mut consumer = Consumer::new(config)?;
        assign(&mut consumer, &spans)?;
        let queue = |(partition, span): (_, std::ops::Range<i64>)| Queue {
            partition,
            records: VecDeque::new(),
            had_backlog: !span.is_empty(),
            is_paused: false,
            awaited_since: None,
        };
        Ok(Self { consumer, queues: spans.into_iter().map(queue).collect() })
    }

    /// Waits for at least one record. Dropping the future loses none.
    pub(crate) async fn next(&mut self) -> Result<Vec<ConsumerRecord>> {
        loop {
            let ready = self.take_ready();
            if !ready.is_empty() {
                return Ok(ready);
            }
            self.pause_full_queues()?;
            let polled = match self.queues.iter().all(|queue| queue.records.is_empty()) {
                true => self.consumer.poll().await,
                false => timeout(POSITION_INTERVAL, self.consumer.poll()).await.unwrap_or(Ok(Vec::new())),
            };
            for record in polled? {
                let place = (&record.topic, record.partition);
                let of = |queue: &Queue| (&queue.partition.topic, queue.partition.partition).cmp(&place);
                if let Ok(index) = self.queues.binary_search_by(of) {
                    self.queues[index].awaited_since = None;
                    self.queues[index].records.push_back(record);
                }
            }
        }
    }

    fn take_ready(&mut self) -> Vec<ConsumerRecord> {
        let (mut heads, mut ready) = (BinaryHeap::new(), Vec::new());
        for (index, queue) in self.queues.iter_mut().enumerate() {
            match queue.records.front().map(|head| head.timestamp) {
                Some(timestamp) => heads.push(Reverse((timestamp, index))),
                None if queue.is_awaited(&self.consumer) => return ready,
                None => {}
            }
        }
        while let Some(Reverse((_, index))) = heads.pop().filter(|_| ready.len() < QUEUED_MAX) {
            let queue = &mut self.queues[index];
            ready.extend(queue.records.pop_front());
            match queue.records.front().map(|head| head.timestamp) {
                Some(timestamp) => heads.push(Reverse((timestamp, index))),
                None if queue.is_awaited(&self.consumer) => break,
                None => {}
            }
        }
        ready
    }

    fn pause_full_queues(&mut self) -> Result {
        for queue in &mut self.queues {
            let is_full = queue.records.len() >= QUEUED_MAX;
            match (std::mem::replace(&mut queue.is_paused, is_full), is_full) {
                (false, true) => self.consumer.pause(std::slice::from_ref(&queue.partition))?,
                (true, false) => self.consumer.resume(std::slice::from_ref(&queue.partition))?,
                _ => {}
            }
        }
        Ok(())
    }
}

impl Queue {
    fn is_awaited(&mut self, consumer: &Consumer) -> bool {
        let is_behind = consumer.lag(&self.partition).map_or(self.had_backlog, |lag| lag > 0);
        self.awaited_since.take_if(|_| !is_behind);
        is_behind && self.awaited_since.get_or_insert_with(Instant::now).elapsed() < WAIT_MAX
    }
}
