//! Follows topics without an end, and gives their records in the order of their times.
//!
//! A partition whose broker has more records is waited for, as Kafka Streams does. Joins and
//! windows would otherwise depend on the order of fetches. For windows, a partition that is far
//! behind is also waited for until it is idle, as with the watermarks of a persistent query.

use std::cmp::Reverse;
use std::collections::{BTreeSet, BinaryHeap, VecDeque};
use std::ops::Range;
use std::sync::Arc;
use std::time::{Duration, Instant};

use ottla_base::tree::IntoTree as _;
use ottla_kafka::{Config, Consumer, ConsumerRecord, GapCause, TopicPartition};
use ottla_process::now_ms;
use ottla_sql::run::Clock;
use ottla_streams::{Lookahead, is_ahead};
use tokio::task::block_in_place;
use tokio::time::timeout;

use super::{Gate, POSITION_INTERVAL, Spans, assign};
use crate::error::Result;

/// A partition is not polled while more of its records wait for another partition.
const QUEUED_MAX: usize = 500;
/// The longest wait for a lagging partition, after which the others proceed.
const WAIT_MAX: Duration = Duration::from_secs(10);
/// The interval between checks for added partitions.
const GROWTH_INTERVAL: Duration = Duration::from_secs(5);
/// The timeout of the check for added partitions, and the most time between checks for recreated
/// topics.
const LOOK_MAX: Duration = Duration::from_millis(500);
/// As in Streams: the default of `ottla.watermarks.idle.ms`, and the share of the grace by which a
/// record may lead a partition that is not idle.
const IDLE_MS: u64 = 2_000;
const LEAD_DIVISOR: i64 = 10;

/// A consumer that merges the records of several partitions in the order of their times.
#[derive(Debug)]
pub(crate) struct Merge {
    consumer: Consumer,
    /// One queue for each partition, sorted by topic and partition.
    queues: Vec<PartitionQueue>,
    clock: Option<Arc<Clock>>,
    gate: Option<Gate>,
    idle: Duration,
    looked_at: Instant,
    /// The notices about recreated topics, and about records that were deleted unread.
    notices: BTreeSet<String>,
}

/// A record with the sort time by which it is merged with other partitions' records. That is
/// normally its timestamp, but is earlier if the timestamp is too far ahead of the wall clock or of
/// the following records.
#[derive(Debug)]
pub(crate) struct TimedRecord {
    pub record: ConsumerRecord,
    pub time: i64,
    pub place: i64,
    is_future: bool,
}

/// One partition's fetched records, waiting to be merged with other partitions' records in
/// timestamp order.
#[derive(Debug)]
struct PartitionQueue {
    partition: TopicPartition,
    is_table: bool,
    records: VecDeque<TimedRecord>,
    /// The highest time at which one of its records has been merged.
    placed_time: i64,
    /// From the next offset to poll to the end that the partition had at the start.
    backlog: Range<i64>,
    is_paused: bool,
    awaited_since: Option<Instant>,
    /// The partition's highest time. Unless that rises, the partition is idle from `idle_from` on.
    time: i64,
    idle_from: Instant,
    /// The time that the others had reached when all were last idle.
    passed_time: i64,
}

impl Merge {
    /// Starts consuming each partition from the start of its span, merging the records by their
    /// Kafka timestamps.
    pub(crate) fn start(config: &Config, spans: Spans) -> Result<Self> {
        let mut consumer = Consumer::new(config)?;
        consumer.take_gaps();
        assign(&mut consumer, &spans)?;
        let queues = spans
            .into_iter()
            .map(|(partition, span)| PartitionQueue::new(partition, span, false))
            .collect();
        Ok(Self {
            consumer,
            queues,
            clock: None,
            gate: None,
            idle: Duration::ZERO,
            looked_at: Instant::now(),
            notices: BTreeSet::new(),
        })
    }

    /// Makes the merge order records by the query's `ROWTIME`, which `clock` extracts, instead of
    /// by Kafka timestamps. A partition whose time has not advanced for `idle_ms` counts as idle.
    pub(crate) fn by(mut self, clock: Arc<Clock>, idle_ms: Option<u64>) -> Self {
        self.queues
            .iter_mut()
            .for_each(|queue| queue.is_table = clock.is_table(&queue.partition.topic));
        Self {
            clock: Some(clock),
            idle: Duration::from_millis(idle_ms.unwrap_or(IDLE_MS)),
            ..self
        }
    }

    /// Sets the gate that holds back stream records until the joined tables have caught up.
    pub(crate) fn with_gate(self, gate: Option<Gate>) -> Self {
        Self { gate, ..self }
    }

    /// Takes the messages for the user that the scan has collected since the last call.
    pub(crate) fn take_notices(&mut self) -> BTreeSet<String> {
        std::mem::take(&mut self.notices)
    }

    /// Tells whether every record that the brokers are known to have has been returned.
    pub(crate) fn has_caught_up(&self) -> bool {
        self.queues
            .iter()
            .all(|queue| queue.records.is_empty() && !queue.is_behind(&self.consumer))
    }

    /// Waits until at least one record is ready, and returns the ready records in time order. It is
    /// cancel-safe: dropping the future loses no record.
    pub(crate) async fn next(&mut self) -> Result<Vec<TimedRecord>> {
        loop {
            if let Some(gate) = &mut self.gate {
                gate.advance(&mut self.consumer, &mut self.notices)?;
            }

            let ready = self.take_ready();
            if !ready.is_empty() {
                return Ok(ready);
            }
            self.follow_topics().await?;
            self.pause_full_queues()?;

            let is_empty = self.queues.iter().all(|queue| queue.records.is_empty());
            let patience = if is_empty {
                LOOK_MAX
            } else {
                POSITION_INTERVAL
            };
            if let Ok(polled) = timeout(patience, self.consumer.poll()).await {
                block_in_place(|| polled.map(|records| self.enqueue(records)))?;
            }
        }
    }

    /// Adds fetched records to their partitions' queues for merging by time, and updates the
    /// partitions' latest times and idle timers.
    fn enqueue(&mut self, records: Vec<ConsumerRecord>) {
        let now = Instant::now();
        let mut are_idle = self.queues.iter().all(|queue| queue.idle_from <= now);
        if are_idle {
            let time = self
                .queues
                .iter()
                .filter(|queue| !queue.is_table)
                .fold(-1, |time, queue| queue.time.max(time));
            self.queues
                .iter_mut()
                .for_each(|queue| queue.passed_time = time);
        }

        let wall_clock = now_ms();
        for record in records {
            let Ok(index) = self.find(&record.topic, record.partition) else {
                continue;
            };
            let time = self
                .clock
                .as_ref()
                .map_or(record.timestamp, |clock| clock.time_of(&record));
            let queue = &mut self.queues[index];
            let is_future = self.clock.is_some() && is_ahead(time, wall_clock);
            let reached = if is_future { -1 } else { time };
            let advances_live_time =
                reached > queue.time && record.offset >= queue.backlog.end && !queue.is_table;
            queue.awaited_since = None;
            queue.backlog.start = record.offset + 1;
            queue.time = queue.time.max(reached);
            queue.records.push_back(TimedRecord {
                record,
                time,
                place: time,
                is_future,
            });

            if advances_live_time {
                // After a silence, the first partition to get records must not run ahead.
                let woken = if std::mem::take(&mut are_idle) {
                    0..self.queues.len()
                } else {
                    index..index + 1
                };
                self.queues[woken]
                    .iter_mut()
                    .filter(|queue| !queue.is_table)
                    .for_each(|queue| queue.idle_from = now + self.idle);
            }
        }
    }

    /// Returns the index of the partition's queue, or as `Err` the index at which it would be
    /// inserted.
    fn find(&self, topic: &str, partition: i32) -> std::result::Result<usize, usize> {
        self.queues
            .binary_search_by_key(&(topic, partition), |queue| {
                (&queue.partition.topic, queue.partition.partition)
            })
    }

    /// Looks for new partitions and recreated topics, and reads them from their start.
    async fn follow_topics(&mut self) -> Result {
        let mut known = Vec::new();
        if self.looked_at.elapsed() >= GROWTH_INTERVAL {
            self.looked_at = Instant::now();
            let topics = self
                .queues
                .iter()
                .map(|queue| (queue.partition.topic.clone(), queue.is_table))
                .into_set();
            for (topic, is_table) in topics {
                if let Ok(Ok(all)) = timeout(LOOK_MAX, self.consumer.partitions_for(&topic)).await {
                    known.extend(all.into_iter().map(|partition| (partition, is_table)));
                }
            }
        }

        for gap in self.consumer.take_gaps() {
            if let (GapCause::Recreated(_), Ok(index)) = (
                &gap.cause,
                self.find(&gap.partition.topic, gap.partition.partition),
            ) {
                // The offsets for which the gate waits are those of the old topic.
                self.gate = None;
                self.queues[index].backlog = 0..0;
            }
            if self.notices.len() < self.queues.len() {
                self.notices.insert(gap.to_string());
            }
        }

        let before = self.queues.len();
        for (partition, is_table) in known {
            if let Err(index) = self.find(&partition.topic, partition.partition) {
                // It is taken to have records until its first fetch.
                self.queues
                    .insert(index, PartitionQueue::new(partition, 0..1, is_table));
            }
        }

        if self.queues.len() > before {
            self.queues
                .iter_mut()
                .for_each(|queue| queue.is_paused = false);
            let spans = self
                .queues
                .iter()
                .map(|queue| (queue.partition.clone(), queue.backlog.clone()))
                .into_map();
            assign(&mut self.consumer, &spans)?;
        }
        Ok(())
    }

    /// Takes the queued records that can be emitted now, in time order. Records stay queued while
    /// another partition may still deliver earlier ones, or while the tables that they join are
    /// catching up.
    fn take_ready(&mut self) -> Vec<TimedRecord> {
        let lookahead = self.clock.as_ref().and_then(|clock| clock.lookahead());
        let lead_ms = self
            .clock
            .as_ref()
            .and_then(|clock| clock.grace_ms())
            .map(|ms| ms / LEAD_DIVISOR);
        let mut heads = BinaryHeap::new();
        let mut ready = Vec::new();
        let mut limit = i64::MAX;
        let mut changed = 0..self.queues.len();

        loop {
            for index in changed {
                let queue = &mut self.queues[index];
                if let Some((gate, first)) = self.gate.as_ref().zip(queue.records.front())
                    && !queue.is_table
                    && !gate.is_open_for(&queue.partition, first.record.offset)
                {
                    // The rows of the awaited tables have the time −1, and still pass.
                    limit = limit.min(-1);
                    continue;
                }

                match queue.next_merge_time(&self.consumer, lookahead) {
                    // A row of a table comes before an event of the same time.
                    Some(time) => heads.push(Reverse((time, !queue.is_table, index))),
                    None => limit = limit.min(queue.limit(&self.consumer, lead_ms)),
                }
            }

            let next = heads
                .pop()
                .filter(|Reverse((time, ..))| *time <= limit && ready.len() < QUEUED_MAX);
            let Some(Reverse((.., index))) = next else {
                return ready;
            };
            ready.extend(self.queues[index].records.pop_front());
            changed = index..index + 1;
        }
    }

    /// Pauses fetching for the partitions whose record queues are full, and resumes it for those
    /// that have room again.
    fn pause_full_queues(&mut self) -> Result {
        for queue in &mut self.queues {
            let is_full = queue.records.len() >= QUEUED_MAX && queue.awaited_since.is_none();
            match (std::mem::replace(&mut queue.is_paused, is_full), is_full) {
                (false, true) => self
                    .consumer
                    .pause(std::slice::from_ref(&queue.partition))?,
                (true, false) => self
                    .consumer
                    .resume(std::slice::from_ref(&queue.partition))?,
                _ => {}
            }
        }
        Ok(())
    }
}

impl PartitionQueue {
    /// Creates an empty queue of one partition's records, to be merged with others in time order.
    /// `backlog` is the offset range of the existing records to read.
    fn new(partition: TopicPartition, backlog: Range<i64>, is_table: bool) -> Self {
        Self {
            partition,
            is_table,
            records: VecDeque::new(),
            placed_time: -1,
            backlog,
            is_paused: false,
            awaited_since: None,
            time: -1,
            passed_time: -1,
            idle_from: Instant::now(),
        }
    }

    /// Returns the sort time of this partition's next record, for merging partitions in time order.
    /// A record stamped far ahead of those behind it may sort earlier, so as not to hold them up.
    /// Returns `None` if the queue is empty, or if more records must be fetched to decide.
    fn next_merge_time(
        &mut self,
        consumer: &Consumer,
        lookahead: Option<Lookahead>,
    ) -> Option<i64> {
        let mut place = self.records.front()?.place;
        if self.records[0].is_future && lookahead.is_some() {
            // It would hold up the records behind it, so it takes the place of the next of them.
            match self
                .records
                .iter()
                .take(QUEUED_MAX)
                .find(|next| !next.is_future)
                .map(|next| next.time)
            {
                Some(time) => place = time,
                None if self.records.len() >= QUEUED_MAX => place = self.placed_time,
                None => return (!self.should_wait(consumer)).then_some(place),
            }
        }

        while let Some(lookahead) = lookahead {
            let followers = self.records.iter().skip(1).map(|follower| follower.time);
            match lookahead.place(self.placed_time, place, followers) {
                Some(earlier) if earlier < place => place = earlier,
                None if self.should_wait(consumer) => return None,
                _ => break,
            }
        }

        self.records[0].place = place;
        self.placed_time = self.placed_time.max(place);
        Some(place)
    }

    /// Returns whether the partition has records that the consumer has not polled yet.
    fn is_behind(&self, consumer: &Consumer) -> bool {
        consumer
            .lag(&self.partition)
            .map_or(!self.backlog.is_empty(), |lag| lag > 0)
    }

    /// Tells whether the merge should wait for this partition's next records. It should while the
    /// broker has more, for at most `WAIT_MAX`.
    fn should_wait(&mut self, consumer: &Consumer) -> bool {
        let is_behind = self.is_behind(consumer);
        self.awaited_since.take_if(|_| !is_behind);
        is_behind
            && self
                .awaited_since
                .get_or_insert_with(Instant::now)
                .elapsed()
                < WAIT_MAX
    }

    /// Returns how far in time the merge may proceed with other partitions while this one has no
    /// record queued. They may run `lead_ms` ahead of this partition's latest timestamp. There is
    /// no limit (`i64::MAX`) if `lead_ms` is `None` or this partition is idle. While its records
    /// are being awaited, the result is always `i64::MIN`.
    fn limit(&mut self, consumer: &Consumer, lead_ms: Option<i64>) -> i64 {
        if self.should_wait(consumer) {
            return i64::MIN;
        }
        match lead_ms {
            Some(ms) if Instant::now() < self.idle_from => {
                self.time.max(self.passed_time).saturating_add(ms)
            }
            _ => i64::MAX,
        }
    }
}
