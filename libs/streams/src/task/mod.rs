//! [`Task`]: a subtopology at work on one partition of each of its topics.
//!
//! Its owner enqueues records, calls [`Task::process_next`] and takes the output. Before a commit
//! it calls [`Task::flush`], and after it commits the stores.

mod errors;
mod fork;
mod inputs;
mod lanes;
mod metrics;
mod output;
mod schedule;
mod writes;

use std::any::Any;
use std::collections::BTreeMap;
use std::sync::Arc;

use ottla_client::ConsumerRecord;

pub(crate) use self::errors::dead_letter;
use self::fork::Notes;
pub(crate) use self::inputs::{Inputs, Queue};
pub(crate) use self::lanes::{Lanes, Moment, Watermark, tag};
pub use self::metrics::TaskMetrics;
pub(crate) use self::output::{Outgoing, Output, Route};
use self::schedule::Schedule;
pub use self::schedule::{Punctuation, PunctuationType};
use crate::processor::{Call, Instance};
use crate::state::Store;
use crate::topology::{NodeId, NodeKind, Plan, StoreId, Subtopology};
use crate::{Error, ErrorKind, RecordMetadata, Result};

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct TaskId {
    pub subtopology: u32,
    pub partition: i32,
}

impl std::fmt::Display for TaskId {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}_{}", self.subtopology, self.partition)
    }
}

pub(crate) struct Task {
    pub id: TaskId,
    pub plan: Arc<Plan>,
    /// The processor of each node. It is taken out while it runs.
    instances: Vec<Option<Instance>>,
    /// The task's own stores, and the global ones.
    pub stores: BTreeMap<StoreId, Store>,
    flush_order: Vec<StoreId>,
    pub inputs: Inputs,
    pub schedule: Schedule,
    /// The highest timestamp that a node has seen. These are committed with the offsets, so that a
    /// closed window stays closed when the task moves.
    pub node_times: BTreeMap<NodeId, i64>,
    /// The in-memory state that the processors of each store share.
    notes: BTreeMap<StoreId, Box<dyn Notes>>,
    pub wall_clock: i64,
    /// The input record that is being processed.
    pub input: Option<ConsumerRecord>,
    pub metadata: Option<RecordMetadata>,
    pub timestamp: i64,
    pub output: Output,
    /// A reused buffer for the key and value of a write to a store.
    buffer: Vec<u8>,
    /// The errors that a rule has skipped, and late records.
    pub skipped: Vec<Error>,
    pub counts: TaskMetrics,
    /// Whether a late record was counted since the last commit.
    pub has_new_count: bool,
    pub wants_commit: bool,
    /// The error that keeps the next input from being read, and its wall-clock time.
    pub obstacle: Option<(Error, i64)>,
}

impl Task {
    pub fn new(
        plan: &Arc<Plan>,
        id: TaskId,
        subtopology: &Subtopology,
        stores: BTreeMap<StoreId, Store>,
    ) -> Self {
        Self {
            id,
            plan: plan.clone(),
            instances: plan.topology.nodes.iter().map(|_| None).collect(),
            stores,
            flush_order: subtopology.stores.clone(),
            inputs: Inputs::new(&subtopology.sources, id.partition),
            schedule: Schedule::default(),
            node_times: BTreeMap::new(),
            notes: BTreeMap::new(),
            wall_clock: 0,
            input: None,
            metadata: None,
            timestamp: 0,
            output: Output::default(),
            buffer: Vec::new(),
            skipped: Vec::new(),
            counts: TaskMetrics::default(),
            has_new_count: false,
            wants_commit: false,
            obstacle: None,
        }
    }

    /// Makes the processors, once the stores are restored.
    pub fn start(&mut self, nodes: &[NodeId], wall_clock: i64) -> Result {
        (self.wall_clock, self.timestamp) = (wall_clock, wall_clock);
        // Children come first, since a processor may forward from its `init`.
        for &node in nodes.iter().rev() {
            if let NodeKind::Processor(supplier) | NodeKind::Sink(supplier, _) =
                &self.plan.topology.nodes[node].kind
            {
                self.instances[node] = Some(supplier());
                self.call(node, Call::Init)?;
            }
        }
        Ok(())
    }

    /// Queues a record; false if the task does not read its topic.
    pub fn enqueue(&mut self, mut record: ConsumerRecord) -> bool {
        let Some(queue) = self.inputs.queues.iter().position(|it| it.partition.0 == record.topic) else {
            return false;
        };
        let Some(source) = self.plan.topology.nodes[self.inputs.queues[queue].source].source() else {
            return false;
        };
        let mut has_time = true;
        if source.has_extractor {
            match source.reader.timestamp(&record) {
                Ok(..0) => return true,
                Ok(timestamp) => record.timestamp = timestamp,
                // The error recurs when the record is processed, and is handled then.
                Err(_) => has_time = false,
            }
        }
        match &mut self.inputs.queues[queue].lanes {
            Some(lanes) => lanes.push(record, has_time),
            None => self.inputs.push(queue, record),
        }
        true
    }

    /// Processes the queued record with the lowest timestamp; false if there is none, or if it
    /// cannot be read yet.
    pub fn process_next(&mut self) -> Result<bool> {
        let Some((node, record)) = self.inputs.pop() else { return Ok(false) };
        self.process(node, record)
    }

    /// Processes a record of a source; false if it cannot be read yet, and has been queued.
    pub fn process(&mut self, node: NodeId, record: ConsumerRecord) -> Result<bool> {
        self.obstacle = None;
        let plan = self.plan.clone();
        let (has_key, timestamp) = (record.key.is_some(), record.timestamp);
        self.metadata = Some(RecordMetadata::of(&record));
        (self.timestamp, self.input) = (timestamp, Some(record));
        let outcome = match plan.topology.nodes[node].source() {
            _ if timestamp < 0 => Err(ErrorKind::Deserialization.because("it has no timestamp")),
            Some(source) if has_key || !source.skips_null_keys => source.reader.forward(self, node),
            _ => {
                self.inputs.advance(timestamp);
                Ok(())
            }
        };
        self.apply_rule(outcome).map_err(|error| self.located(error))?;
        (self.input, self.metadata) = (None, None);
        self.punctuate(PunctuationType::StreamTime)?;
        self.counts.processed_records += u64::from(self.obstacle.is_none());
        Ok(self.obstacle.is_none())
    }

    /// Puts the current input back, to be read again.
    pub fn wait(&mut self, cause: Error) {
        self.obstacle = Some((self.located(cause), self.wall_clock));
        if let Some(record) = self.input.take() {
            self.inputs.put_back(record);
        }
    }

    /// Runs the punctuations that are due.
    pub fn punctuate(&mut self, clock: PunctuationType) -> Result {
        let now = match clock {
            PunctuationType::StreamTime => self.inputs.stream_time(),
            PunctuationType::WallClockTime => self.wall_clock,
        };
        while let Some((node, which)) = self.schedule.take_due(clock, now) {
            self.timestamp = now;
            let outcome = self.call(node, Call::Punctuate(which, now));
            self.apply_rule(outcome)?;
        }
        Ok(())
    }

    /// Closes the windows that a record of this time would close.
    pub fn close_windows(&mut self, time: i64) -> Result {
        let plan = self.plan.clone();
        for &node in &plan.subtopologies[&self.id.subtopology].nodes {
            let timing = plan.topology.nodes[node].timing;
            if timing.emits_on_close {
                // The last change of a window may still be in a cache.
                self.flush(|_| Result::<()>::Ok(()))?;
                self.timestamp = time;
                self.call(node, Call::Punctuate(Punctuation::WATERMARK, time))?;
            } else if timing.grace_ms.is_some()
                || plan.order.is_feeding[node] && plan.order.sources.contains_key(&node)
            {
                self.observe(node, time);
            }
        }
        Ok(())
    }

    /// Hands a record to a node. An error that is skipped there does not reach the node's siblings.
    pub fn deliver(&mut self, node: NodeId, timestamp: i64, record: &mut dyn Any) -> Result {
        if timestamp < 0 {
            return Err(Error::processing(format!("a record was forwarded with the timestamp {timestamp}")));
        }
        let before = std::mem::replace(&mut self.timestamp, timestamp);
        let outcome = self.call(node, Call::Process(record));
        self.timestamp = before;
        self.apply_rule(outcome)
    }

    fn call(&mut self, node: NodeId, call: Call<'_>) -> Result {
        let mut instance = self.instances[node].take().expect("a topology has no cycle");
        let outcome = instance.call(self, node, call);
        self.instances[node] = Some(instance);
        outcome
    }

    /// Advances a node's own stream time, and returns it.
    pub fn observe(&mut self, node: NodeId, timestamp: i64) -> i64 {
        *self.node_times.entry(node).and_modify(|time| *time = timestamp.max(*time)).or_insert(timestamp)
    }

    pub fn notes<T: Clone + Default + Send + 'static>(&mut self, store: StoreId) -> &mut T {
        let notes: &mut dyn Any = &mut **self.notes.entry(store).or_insert_with(|| Box::new(T::default()));
        notes.downcast_mut().expect("the users of a store agree on its notes")
    }
}

impl RecordMetadata {
    pub(crate) fn of(record: &ConsumerRecord) -> Self {
        Self { topic: record.topic.clone(), partition: record.partition, offset: record.offset }
    }
}
