//! [`TopologyTest`]: a topology without a cluster, for unit tests.

use std::collections::BTreeMap;
use std::ops::Bound::Unbounded;
use std::sync::Arc;
use std::time::Duration;

use ottla_base::time::Instant;
use ottla_client::{ConsumerRecord, ProducerRecord};
use ottla_protocol::Str;

use crate::runtime::update_global;
use crate::state::{MemoryBackend, ReadDepth, Store, Stores};
use crate::task::{FutureWindows, ObservedTime, Task};
use crate::topology::Plan;
use crate::{
    Error, ErrorKind, PunctuationType, Record, Result, Serde, StreamsConfig, TaskId, TaskMetrics,
    Topology, millis,
};

/// A test driver that runs a topology like Java's `TopologyTestDriver`. Every topic has one
/// partition, and every record is processed completely and committed. The wall clock begins at 0
/// and moves only when the test advances it.
pub struct TopologyTest {
    task: Task,
    next_offsets: BTreeMap<Str, i64>,
    unread: BTreeMap<Str, Vec<ProducerRecord>>,
    live: LiveInput,
    /// The next time up to which windows may close, if the input is out of order.
    settling: Option<ObservedTime>,
    future: FutureWindows,
}

/// How a [`TopologyTest`] treats the records of real topics, which a push query feeds it.
#[derive(Clone, Copy, Debug, Default)]
pub struct LiveInput {
    /// Whether a record may trail a newer one. A time then closes windows only once
    /// `ottla.watermarks.idle.ms` have passed since it came, and all input is read.
    pub is_out_of_order: bool,
    /// Whether the caches are flushed only when they are full, or when all input is read.
    pub keeps_caches: bool,
}

impl TopologyTest {
    /// Starts a topology with default settings and the `application.id` "test".
    pub fn new(topology: Topology) -> Result<Self> {
        Self::with_config(topology, &StreamsConfig::new("test", "unused:9092"))
    }

    /// Creates a test driver that runs `topology` with `config`, using in-memory stores and no
    /// broker.
    pub fn with_config(topology: Topology, config: &StreamsConfig) -> Result<Self> {
        let plan = Plan::new(topology, config)?;
        let mut nodes: Vec<_> = plan
            .subtopologies
            .values()
            .flat_map(|subtopology| subtopology.nodes.clone())
            .collect();
        nodes.sort_unstable();

        let whole = plan.subtopology(nodes);
        let stores = whole
            .stores
            .iter()
            .chain(plan.globals.iter().map(|global| &global.store));
        let open = |&id: &usize| {
            Ok((
                id,
                Store::open(
                    plan.topology.stores[id].layout,
                    Arc::new(MemoryBackend::default()),
                )?,
            ))
        };
        let mut task = Task::new(
            &plan,
            TaskId::default(),
            &whole,
            stores.map(open).collect::<Result<_>>()?,
        );

        task.start(&whole.nodes, 0)?;
        let mut test = Self {
            task,
            next_offsets: BTreeMap::new(),
            unread: BTreeMap::new(),
            live: LiveInput::default(),
            settling: None,
            future: FutureWindows::default(),
        };
        test.settle()?;
        Ok(test)
    }

    /// Feeds one record from `topic` through the topology. Its timestamp is the test's simulated
    /// wall-clock time.
    pub fn pipe(&mut self, topic: &str, key: impl Serde, value: impl Serde) -> Result {
        self.pipe_record(topic, Record::new(key, value, self.task.wall_clock))
    }

    /// Feeds a record with its timestamp and headers into `topic`, and processes it. Fails if the
    /// topology does not read that topic.
    pub fn pipe_record(&mut self, topic: &str, record: Record<impl Serde, impl Serde>) -> Result {
        let record = ProducerRecord {
            topic: topic.into(),
            partition: None,
            timestamp: Some(record.timestamp),
            key: record.key.serialize()?,
            value: record.value.serialize()?,
            headers: record.headers,
        };
        if !self.append(record)? {
            return Err(ErrorKind::Topology.because(format!("the topology does not read {topic}")));
        }
        self.settle()
    }

    /// Feeds a record into the topology under test, with its original partition and offset. Returns
    /// false if the topology does not read its topic. After an [`ErrorKind::Unavailable`] error the
    /// record stays queued, and [`Self::settle`] retries it.
    #[doc(hidden)]
    pub fn pipe_consumed(&mut self, record: ConsumerRecord) -> Result<bool> {
        let is_read = self.task.enqueue(record);
        self.settle().map(|()| is_read)
    }

    /// Feeds the topology a record with the event time `timestamp`, without letting it advance
    /// stream time past `place`. `place` is the time by which the record was ordered among the
    /// inputs. It can be earlier than `timestamp` if the producer's clock runs fast.
    #[doc(hidden)]
    pub fn pipe_placed(&mut self, record: ConsumerRecord, timestamp: i64, place: i64) -> Result {
        self.task.enter_place(place, timestamp);
        let outcome = self.pipe_consumed(record);
        self.task.leave_place();
        outcome.map(drop)
    }

    /// Makes joined tables keep their rows' earlier versions, so that a late stream record can join
    /// the row as of its own timestamp. This lasts until [`Self::end_backlog`] simulates catching
    /// up with the input.
    #[doc(hidden)]
    pub fn keep_table_history(&mut self) {
        self.task.bounds.held_time.get_or_insert(-1);
    }

    /// Sets how the records of real topics are treated. Call it before the first of them, and
    /// [`Self::end_backlog`] whenever they are read to their ends.
    #[doc(hidden)]
    pub fn follow(&mut self, input: LiveInput) {
        self.live = input;
        if input.is_out_of_order {
            self.task.bounds.input_time = -1;
        }
    }

    /// Simulates the task catching up with its input. While it reads a backlog, timestamps far
    /// ahead of stream time do not advance that time (see `pipe_placed`). This call advances stream
    /// time to the highest such timestamp, and closes the windows that become due.
    #[doc(hidden)]
    pub fn end_backlog(&mut self) -> Result {
        let live = self.live;
        self.live.keeps_caches = false;
        let outcome = self.settle().and_then(|()| self.close_windows());
        self.live = live;
        outcome
    }

    /// Closes the windows that are due once all input is read.
    fn close_windows(&mut self) -> Result {
        let now = Instant(0).plus_ms(self.task.wall_clock);
        let idle_ms = self.task.plan.settings.watermark_idle_ms;
        let time = self.task.punctual_time();
        let mut is_due = time > self.stream_time();
        if self.live.is_out_of_order {
            if let Some(settled) = self
                .settling
                .take_if(|settling| now.ms_since(settling.since) >= idle_ms)
            {
                self.task.bounds.input_time = settled.time;
                is_due = true;
            }
            if time > self.task.bounds.input_time {
                self.settling
                    .get_or_insert(ObservedTime { time, since: now });
            }
        }

        let read_time = self.stream_time().min(self.task.bounds.input_time);
        self.task.bounds.held_time = self.task.bounds.held_time.map(|_| read_time);
        // Released records must pass their repartitions before the next node closes.
        if is_due {
            self.task.inputs.advance(time);
            for node in 0..self.task.plan.topology.nodes.len() {
                self.task.close_windows_of(node, time)?;
                self.settle()?;
            }
        }

        self.future.observe(&self.task, now);
        if let Some(time) = self
            .future
            .take_time(now, |since| now.ms_since(since) >= idle_ms)
        {
            for node in 0..self.task.plan.topology.nodes.len() {
                self.task.close_future_windows_of(node, time)?;
                self.settle()?;
            }
        }
        Ok(())
    }

    /// Takes the topology's output records that the test has not read yet, grouped by topic.
    #[doc(hidden)]
    pub fn take_unread(&mut self) -> BTreeMap<Str, Vec<ProducerRecord>> {
        std::mem::take(&mut self.unread)
    }

    /// Returns the size of all keys and values in the stores, in bytes. It reads them all.
    #[doc(hidden)]
    pub fn stored_bytes(&self) -> usize {
        let stores = self.task.stores.values();
        let entries =
            stores.flat_map(|store| store.range((Unbounded, Unbounded), ReadDepth::Cache));
        entries
            .flatten()
            .map(|(key, value)| key.len() + value.0.len())
            .sum()
    }

    /// Takes the errors that say why records were skipped since the last call, whether they arrived
    /// too late or failed.
    #[doc(hidden)]
    pub fn take_skipped(&mut self) -> Vec<Error> {
        std::mem::take(&mut self.task.skipped)
    }

    /// Returns the metrics of the whole topology, as one task.
    pub fn metrics(&self) -> TaskMetrics {
        self.task.metrics(0)
    }

    /// Returns the highest timestamp so far; −1 before the first record.
    pub fn stream_time(&self) -> i64 {
        self.task.inputs.stream_time()
    }

    /// Sets the wall clock, without running punctuations.
    #[doc(hidden)]
    pub fn set_wall_clock(&mut self, now_ms: i64) {
        self.task.wall_clock = now_ms;
    }

    /// Moves the wall clock, and runs the punctuations that become due.
    pub fn advance_wall_clock(&mut self, by: Duration) -> Result {
        self.task.wall_clock = self.task.wall_clock.saturating_add(millis(by));
        self.task.punctuate(PunctuationType::WallClockTime)?;
        self.settle()
    }

    /// Returns the keys and values written to a topic since it was last read.
    pub fn read<K: Serde, V: Serde>(&mut self, topic: &str) -> Result<Vec<(K, V)>> {
        Ok(self
            .read_records(topic)?
            .into_iter()
            .map(|record| (record.key, record.value))
            .collect())
    }

    /// Returns the records written to a topic since it was last read, with timestamps and headers.
    pub fn read_records<K: Serde, V: Serde>(&mut self, topic: &str) -> Result<Vec<Record<K, V>>> {
        let records = self
            .unread
            .remove(topic)
            .unwrap_or_default()
            .into_iter()
            .map(|record| {
                let key = K::deserialize(record.key.as_deref())?;
                let value = V::deserialize(record.value.as_deref())?;
                Ok(Record {
                    key,
                    value,
                    timestamp: record.timestamp.unwrap_or(-1),
                    headers: record.headers,
                })
            });
        records.collect()
    }

    /// Returns the topics with unread records, internal ones too.
    pub fn unread_topics(&self) -> Vec<String> {
        self.unread.keys().map(Str::to_string).collect()
    }

    /// Returns a handle for querying the state stores of the topology under test.
    pub fn stores(&self) -> Stores<'_> {
        Stores::new(&self.task.plan, &self.task)
    }

    /// Feeds a record to the topology under test. A record for a global table updates that table at
    /// once; any other is queued for processing. Returns false if the topology does not read the
    /// record's topic.
    fn append(
        &mut self,
        ProducerRecord {
            topic,
            timestamp,
            key,
            value,
            headers,
            ..
        }: ProducerRecord,
    ) -> Result<bool> {
        let offset = *self
            .next_offsets
            .entry(topic.clone())
            .and_modify(|offset| *offset += 1)
            .or_default();
        let timestamp = timestamp.unwrap_or(self.task.wall_clock);
        let record = ConsumerRecord {
            topic,
            partition: 0,
            offset,
            timestamp,
            log_append_time: false,
            key,
            value,
            headers,
            leader_epoch: -1,
        };

        let plan = self.task.plan.clone();
        match plan
            .globals
            .iter()
            .find(|global| global.topic == record.topic)
        {
            Some(global) => {
                update_global(&plan, global, self.task.store(global.store), record).map(|_| true)
            }
            None => Ok(self.task.enqueue(record)),
        }
    }

    /// Runs the topology until no queued record is left, including the records that it writes to
    /// its own input topics.
    #[doc(hidden)]
    pub fn settle(&mut self) -> Result {
        loop {
            let cached: usize = self.task.stores.values().map(Store::cache_bytes).sum();
            if !self.live.keeps_caches || cached > self.task.plan.settings.cache_bytes_max {
                self.task.flush_caches()?;
            }
            self.task.stores.values_mut().try_for_each(Store::commit)?;

            let output = self.task.output.take();
            for record in output
                .records()
                .iter()
                .map(|record| output.borrowed(record).to_record())
            {
                self.unread
                    .entry(record.topic.clone())
                    .or_default()
                    .push(record.clone());
                self.append(record)?;
            }

            if !self.task.process_next()? {
                return match self.task.obstacle.take() {
                    Some(obstacle) => Err(obstacle.cause),
                    None => Ok(()),
                };
            }
        }
    }
}
