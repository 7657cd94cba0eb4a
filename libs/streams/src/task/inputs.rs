//! A task's queued records, taken in the order of their timestamps.

use std::collections::{BTreeMap, VecDeque};

use ottla_base::ids::TopicPartition;
use ottla_client::ConsumerRecord;
use ottla_protocol::{Str, Uuid};

use super::Lanes;
use crate::topology::NodeId;

/// A task's input queues, one for each partition, with its stream time. It yields the queues' first
/// records in timestamp order.
#[derive(Clone)]
pub(crate) struct Inputs {
    pub queues: Vec<Queue>,
    /// A heap of the queues that hold records, by their first timestamps. It is kept by hand so
    /// that equal timestamps are taken in Java's order.
    heap: Vec<HeapEntry>,
    stream_time: i64,
}

/// A queue's index, with the timestamp of its first record.
#[derive(Clone, Copy)]
struct HeapEntry {
    timestamp: i64,
    queue: usize,
}

/// The buffered records and offset state of one input partition.
#[derive(Clone)]
pub(crate) struct Queue {
    pub partition: TopicPartition,
    pub source: NodeId,
    pub records: VecDeque<ConsumerRecord>,
    /// The offset that is committed in the group.
    pub committed: Option<i64>,
    /// Whether any record has been fetched since the task started.
    pub has_fetched: bool,
    /// After a crash, the offset before which records may have been processed already.
    pub replay_end: Option<i64>,
    /// The leader epoch that the group's offset had when the task began, or −1.
    pub first_epoch: i32,
    /// The id of the topic that the offsets belong to.
    pub topic_id: Uuid,
    /// The wall-clock time up to which all written records have been processed.
    pub read_at: Option<i64>,
    /// The queues that hold the records instead of `records` when watermarks apply.
    pub lanes: Option<Lanes>,
    /// The number of keys seen that murmur2 maps to this partition, or `None` after one that it
    /// does not.
    pub hashed_keys: Option<u64>,
}

impl Queue {
    /// Returns the offset of the next record to process, given the consumer's position.
    pub(crate) fn position(&self, fetched: Option<i64>) -> Option<i64> {
        match &self.lanes {
            Some(lanes) => fetched.and(lanes.offsets().min()),
            None => self.records.front().map(|record| record.offset).or(fetched),
        }
    }

    /// Forgets the offsets of the lanes, if there are any, since the log no longer has them.
    pub(crate) fn restart_lanes(&mut self) {
        if let Some(lanes) = &mut self.lanes {
            lanes.restart();
        }
    }

    pub(crate) fn len(&self) -> usize {
        self.records.len() + self.lanes.as_ref().map_or(0, |lanes| lanes.count)
    }
}

impl Inputs {
    /// Creates a task's empty input queues, one for `partition` of each topic. `sources` maps each
    /// topic to the source node that reads it.
    pub(crate) fn new(sources: &BTreeMap<Str, NodeId>, partition: i32) -> Self {
        let queues = sources.iter().map(|(topic, &source)| Queue {
            partition: TopicPartition {
                topic: topic.clone(),
                partition,
            },
            source,
            records: VecDeque::new(),
            committed: None,
            has_fetched: false,
            replay_end: None,
            first_epoch: -1,
            topic_id: Uuid::default(),
            read_at: None,
            lanes: None,
            hashed_keys: Some(0),
        });
        Self {
            queues: queues.collect(),
            heap: Vec::new(),
            stream_time: -1,
        }
    }

    /// Returns the lanes of each input that is merged by time.
    pub(crate) fn lanes(&self) -> impl Iterator<Item = &Lanes> {
        self.queues.iter().filter_map(|queue| queue.lanes.as_ref())
    }

    pub(crate) fn lanes_mut(&mut self) -> impl Iterator<Item = &mut Lanes> {
        self.queues
            .iter_mut()
            .filter_map(|queue| queue.lanes.as_mut())
    }

    pub(crate) fn stream_time(&self) -> i64 {
        self.stream_time
    }

    /// Moves the stream time forward, never back.
    pub(crate) fn advance(&mut self, timestamp: i64) {
        self.stream_time = self.stream_time.max(timestamp);
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.heap.is_empty()
    }

    /// Appends a record to the input queue at index `queue`.
    pub(crate) fn push(&mut self, queue: usize, record: ConsumerRecord) {
        self.queues[queue].records.push_back(record);
        if self.queues[queue].records.len() == 1 {
            self.push_to_heap(queue);
        }
    }

    /// Takes the record with the lowest timestamp among the heads of the queues, with its source
    /// node.
    pub(crate) fn pop(&mut self) -> Option<(NodeId, ConsumerRecord)> {
        let queue = self.heap.first()?.queue;
        self.remove_heap_top();
        let record = self.queues[queue].records.pop_front()?;
        self.push_to_heap(queue);
        Some((self.queues[queue].source, record))
    }

    /// Undoes the last [`Self::pop`].
    pub(crate) fn put_back(&mut self, record: ConsumerRecord) {
        let mut queues = self.queues.iter_mut();
        if let Some(queue) = queues.find(|queue| queue.partition.topic == record.topic) {
            queue.records.push_front(record);
        }

        self.heap.clear();
        for queue in 0..self.queues.len() {
            self.push_to_heap(queue);
        }
    }

    /// Replaces the heap's top by its last entry, and sifts that down.
    fn remove_heap_top(&mut self) {
        let heap = &mut self.heap;
        heap.swap_remove(0);
        let mut at = 0;
        loop {
            let children = (2 * at + 1..heap.len()).take(2);
            match children.min_by_key(|child| heap[*child].timestamp) {
                Some(child) if heap[child].timestamp < heap[at].timestamp => {
                    heap.swap(at, child);
                    at = child;
                }
                _ => return,
            }
        }
    }

    /// Adds the input queue with this index to the heap that orders the queues by their first
    /// record's timestamp. Does nothing if the queue is empty.
    fn push_to_heap(&mut self, queue: usize) {
        let Some(first) = self.queues[queue].records.front() else {
            return;
        };
        let timestamp = first.timestamp;
        let mut at = self.heap.len();
        self.heap.push(HeapEntry { timestamp, queue });
        while at > 0 && timestamp < self.heap[(at - 1) / 2].timestamp {
            self.heap.swap(at, (at - 1) / 2);
            at = (at - 1) / 2;
        }
    }
}
