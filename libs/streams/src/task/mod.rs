//! [`Task`]: a subtopology at work on one partition of each of its topics.
//!
//! Its owner enqueues records, calls [`Task::process_next`] and takes the output. Before a commit
//! it calls [`Task::flush`], and after it commits the stores.

pub(crate) mod carried_time;
mod errors;
mod fork;
mod future;
mod history;
mod inputs;
mod lanes;
mod lookahead;
mod metrics;
mod output;
mod raised;
mod reload;
mod replay;
mod schedule;
mod time;
mod writes;

use std::any::{Any, TypeId};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use ottla_client::ConsumerRecord;

pub(crate) use self::errors::dead_letter;
use self::fork::SharedStoreState;
pub(crate) use self::future::FutureWindows;
pub(crate) use self::inputs::{Inputs, Queue};
pub(crate) use self::lanes::{
    Disorder, Lane, Lanes, ObservedTime, Progress, Watermark, writer_header,
};
pub use self::lookahead::Lookahead;
pub use self::metrics::TaskMetrics;
pub(crate) use self::output::{OutgoingRecord, Output, Route};
pub use self::raised::{catch, raise};
pub(crate) use self::reload::TableLoad;
pub(crate) use self::replay::ReplayState;
use self::schedule::Schedule;
pub use self::schedule::{Punctuation, PunctuationType};
use self::time::StreamTimeBounds;
pub use self::time::is_ahead;
use crate::processor::{BoxedProcessor, Call};
use crate::state::{ReadDepth, Store};
use crate::topology::{NodeId, NodeKind, Plan, StoreId, Subtopology};
use crate::{Error, ErrorKind, RecordMetadata, Result};

/// The identifier of a Streams task: the numbers of its subtopology and of its input partition.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct TaskId {
    /// The number of the sub-topology that the task runs.
    pub subtopology: u32,
    /// The partition that it reads of each input.
    pub partition: i32,
}

impl std::fmt::Display for TaskId {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}_{}", self.subtopology, self.partition)
    }
}

/// A subtopology running on one partition of each of its input topics, with its processors, stores
/// and queued records.
pub(crate) struct Task {
    pub id: TaskId,
    pub plan: Arc<Plan>,
    /// The processor of each node. It is taken out while it runs.
    instances: Vec<Option<BoxedProcessor>>,
    /// The task's own stores, and the global ones.
    pub stores: BTreeMap<StoreId, Store>,
    flush_order: Vec<StoreId>,
    /// The processors that hold records back until the next flush.
    pub holding: BTreeSet<NodeId>,
    pub inputs: Inputs,
    pub schedule: Schedule,
    /// The highest timestamp that a node has seen. These are committed with the offsets, so that a
    /// closed window stays closed when the task moves.
    pub node_times: BTreeMap<NodeId, i64>,
    pub bounds: StreamTimeBounds,
    /// The in-memory state that the processors of each store share.
    notes: BTreeMap<(StoreId, TypeId), Box<dyn SharedStoreState>>,
    pub wall_clock: i64,
    /// The input record that is being processed.
    pub input: Option<ConsumerRecord>,
    pub metadata: Option<RecordMetadata>,
    pub timestamp: i64,
    pub output: Output,
    /// With at least once, the changelog records that wait for the next commit.
    pub deferred: Option<Output>,
    /// A reused buffer for the key and value of a write to a store.
    buffer: Vec<u8>,
    /// The errors that a rule has skipped, and late records.
    pub skipped: Vec<Error>,
    pub counts: TaskMetrics,
    /// The topics of lookup tables from which the task has yet to process its first record.
    loads: Vec<TableLoad>,
    /// Whether the metadata of its offsets has to be committed, even if no offset has moved.
    pub has_new_metadata: bool,
    pub wants_commit: bool,
    pub replay: ReplayState,
    /// Whether the caches may hold the changes of several input records.
    pub batches_changes: bool,
    /// The writes that a read of a table sees.
    pub table_depth: ReadDepth,
    pub obstacle: Option<Obstacle>,
}

/// The error that keeps a task's next input from being read, and the time of the last attempt.
#[derive(Clone)]
pub(crate) struct Obstacle {
    pub cause: Error,
    pub wall_clock: i64,
}

impl Task {
    /// Creates the stream task that runs `subtopology` for one partition, with these state stores.
    /// Its processors are not instantiated yet.
    pub(crate) fn new(
        plan: &Arc<Plan>,
        id: TaskId,
        subtopology: &Subtopology,
        mut stores: BTreeMap<StoreId, Store>,
    ) -> Self {
        for store in stores.values_mut() {
            store.stream_time = -1;
        }
        Self {
            id,
            plan: plan.clone(),
            instances: plan.topology.nodes.iter().map(|_| None).collect(),
            stores,
            flush_order: subtopology.stores.clone(),
            holding: BTreeSet::new(),
            inputs: Inputs::new(&subtopology.sources, id.partition),
            schedule: Schedule::default(),
            node_times: BTreeMap::new(),
            bounds: StreamTimeBounds::new(plan, subtopology),
            notes: BTreeMap::new(),
            wall_clock: 0,
            input: None,
            metadata: None,
            timestamp: 0,
            output: Output::default(),
            deferred: None,
            buffer: Vec::new(),
            skipped: Vec::new(),
            counts: TaskMetrics::default(),
            loads: Vec::new(),
            has_new_metadata: false,
            wants_commit: false,
            replay: ReplayState::Untracked,
            batches_changes: false,
            table_depth: ReadDepth::Cache,
            obstacle: None,
        }
    }

    /// Creates and initialises the task's processors for `nodes`. Call it once the state stores are
    /// restored.
    pub(crate) fn start(&mut self, nodes: &[NodeId], wall_clock: i64) -> Result {
        self.wall_clock = wall_clock;
        self.timestamp = wall_clock;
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
    pub(crate) fn enqueue(&mut self, mut record: ConsumerRecord) -> bool {
        let mut queues = self.inputs.queues.iter();
        let Some(queue) = queues.position(|queue| queue.partition.topic == record.topic) else {
            return false;
        };
        let node = self.inputs.queues[queue].source;
        let Some(source) = self.plan.topology.nodes[node].source() else {
            return false;
        };

        if !record.headers.is_empty() && self.plan.repartition_topics.contains_key(&record.topic) {
            carried_time::restore(&mut record);
        }

        let mut has_time = true;
        if source.has_extractor {
            match source.reader.timestamp(&record) {
                // A record with a negative timestamp is dropped.
                Ok(..0) => return true,
                Ok(timestamp) => record.timestamp = timestamp,
                // The error recurs when the record is processed, and is handled then.
                Err(_) => has_time = false,
            }
        }

        let is_future = has_time && self.is_future(record.timestamp);
        match &mut self.inputs.queues[queue].lanes {
            // A row without a time comes before every event that waits for its table.
            Some(lanes)
                if lanes.timing.is_read_ahead(&self.plan.settings)
                    || lanes.timing.is_of_backlog(record.timestamp) =>
            {
                lanes.push(record, None, false);
            }
            Some(lanes) => {
                let time = has_time.then_some(record.timestamp);
                lanes.push(record, time, is_future);
            }
            None => self.inputs.push(queue, record),
        }
        true
    }

    /// Processes the queued record with the lowest timestamp. Returns false if there is none, or if
    /// its deserialisation has to be retried later.
    pub(crate) fn process_next(&mut self) -> Result<bool> {
        let Some((node, record)) = self.inputs.pop() else {
            return Ok(false);
        };
        self.process(node, record)
    }

    /// Processes a record at the source node `node`. If it cannot be deserialised yet, queues it
    /// for a retry and returns false.
    pub(crate) fn process(&mut self, node: NodeId, record: ConsumerRecord) -> Result<bool> {
        self.obstacle = None;
        if !self.loads.is_empty() {
            self.begin_load(node, record.timestamp)?;
        }
        if record.key.is_none() && self.take_load_marker(node, &record)? {
            return Ok(true);
        }

        let plan = self.plan.clone();
        let has_key = record.key.is_some();
        let timestamp = record.timestamp;
        self.metadata = Some(RecordMetadata::from_record(&record));
        self.timestamp = timestamp;
        self.input = Some(record);

        let outcome = match plan.topology.nodes[node].source() {
            _ if timestamp < 0 => Err(ErrorKind::Deserialization.because("it has no timestamp")),
            Some(source) if has_key || !source.skips_null_keys => source.reader.forward(self, node),
            _ => {
                self.observe_input(node, timestamp);
                Ok(())
            }
        };
        self.apply_error_handler(outcome)
            .map_err(|error| self.with_record_position(error))?;
        self.input = None;
        self.metadata = None;
        self.punctuate(PunctuationType::StreamTime)?;

        let is_processed = self.obstacle.is_none();
        if is_processed {
            self.counts.processed_records += 1;
            // One lane's offset may have moved, while the committed offset stays with another.
            self.has_new_metadata = true;
        }
        Ok(is_processed)
    }

    /// Marks the task as blocked by `cause`, and puts the current input record back to be retried
    /// later.
    pub(crate) fn wait(&mut self, cause: Error) {
        self.obstacle = Some(Obstacle {
            cause: self.with_record_position(cause),
            wall_clock: self.wall_clock,
        });
        if let Some(record) = self.input.take() {
            self.inputs.put_back(record);
        }
    }

    /// Runs the punctuations that are due.
    pub(crate) fn punctuate(&mut self, clock: PunctuationType) -> Result {
        let now = match clock {
            PunctuationType::StreamTime => self.inputs.stream_time(),
            PunctuationType::WallClockTime => self.wall_clock,
        };
        while let Some((node, which)) = self.schedule.take_due(clock, now) {
            self.timestamp = now;
            let outcome = self.call(node, Call::Punctuate(which, now));
            self.apply_error_handler(outcome)?;
        }
        Ok(())
    }

    /// Passes a record to a topology node's processor, and applies the exception handler to any
    /// error. If the handler skips the error, the parent's other child nodes still get the record.
    pub(crate) fn deliver(&mut self, node: NodeId, timestamp: i64, record: &mut dyn Any) -> Result {
        if timestamp < 0 {
            return Err(Error::processing(format!(
                "a record was forwarded with the timestamp {timestamp}"
            )));
        }
        let before = std::mem::replace(&mut self.timestamp, timestamp);
        let outcome = self.call(node, Call::Process(record));
        self.timestamp = before;
        self.apply_error_handler(outcome)
    }

    /// Invokes a node's processor to initialise it, process a record or punctuate.
    fn call(&mut self, node: NodeId, call: Call<'_>) -> Result {
        let mut instance = self.instances[node]
            .take()
            .expect("a topology has no cycle");
        let outcome = catch(|| instance.call(self, node, call));
        self.instances[node] = Some(instance);
        outcome
    }

    /// Returns the auxiliary in-memory state that the processors using `store` share, creating it
    /// on first use.
    pub(crate) fn notes<T: Clone + Default + Send + 'static>(&mut self, store: StoreId) -> &mut T {
        let entry = self.notes.entry((store, TypeId::of::<T>()));
        let notes: &mut dyn Any = &mut **entry.or_insert_with(|| Box::new(T::default()));
        notes.downcast_mut().expect("its key has its type")
    }
}

impl RecordMetadata {
    /// Copies the topic, partition and offset of a consumed record.
    pub(crate) fn from_record(record: &ConsumerRecord) -> Self {
        Self {
            topic: record.topic.clone(),
            partition: record.partition,
            offset: record.offset,
        }
    }
}
