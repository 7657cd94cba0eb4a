//! [`Merge`]: the records of several partitions in the order of their times.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, BinaryHeap, VecDeque};

use ottla_kafka::{ConsumerRecord, OpenBatch};

use super::{Ranges, Result};

/// A merge that holds a few batches of each partition, and says which partitions need more.
pub(super) struct Merge {
    queues: BTreeMap<i32, Queue>,
    /// The time and the partition of the first record of each queue that has one.
    heads: BinaryHeap<Reverse<(i64, i32)>>,
    /// The partitions without a record that may yet bring one, which may be the oldest.
    awaited: BTreeSet<i32>,
    since_ms: Option<i64>,
    share_bytes: usize,
}

#[derive(Default)]
struct Queue {
    /// The rest of the first batch. The others stay encoded, which takes less memory.
    records: VecDeque<ConsumerRecord>,
    batches: VecDeque<OpenBatch>,
    batch_bytes: usize,
    end: i64,
    is_fetched: bool,
    is_paused: bool,
}

impl Merge {
    /// Starts the merge of the records in `ranges` that are not older than `since_ms`.
    pub(super) fn new(ranges: &Ranges, since_ms: Option<i64>, share_bytes: usize) -> Self {
        let mut queues = BTreeMap::<i32, Queue>::new();
        let mut awaited = BTreeSet::new();
        for (index, range) in ranges {
            queues.entry(*index).or_default().end = range.end;
            awaited.insert(*index);
        }
        Self {
            queues,
            heads: BinaryHeap::new(),
            awaited,
            since_ms,
            share_bytes,
        }
    }

    pub(super) fn is_done(&self) -> bool {
        self.heads.is_empty() && self.awaited.is_empty()
    }

    /// Returns the partitions that hold the merge up.
    pub(super) fn awaited(&self) -> Vec<i32> {
        self.awaited.iter().copied().collect()
    }

    pub(super) fn push(&mut self, batch: OpenBatch) -> Result<()> {
        let index = batch.partition.partition;
        let Some(queue) = self.queues.get_mut(&index).filter(|it| !it.is_fetched) else {
            return Ok(());
        };
        queue.is_fetched = batch.offsets.end >= queue.end;
        queue.batch_bytes += batch.body_bytes();
        queue.batches.push_back(batch);
        if self.awaited.remove(&index) {
            self.find_head(index)?;
        }
        Ok(())
    }

    /// Notes that an awaited partition has no records before `position`.
    pub(super) fn advance(&mut self, index: i32, position: i64) {
        if let Some(queue) = self.queues.get_mut(&index).filter(|it| position >= it.end) {
            queue.is_fetched = true;
            self.awaited.remove(&index);
        }
    }

    /// Takes the oldest record, unless a partition is awaited.
    pub(super) fn pop(&mut self) -> Result<Option<ConsumerRecord>> {
        if !self.awaited.is_empty() {
            return Ok(None);
        }
        let Some(Reverse((_, index))) = self.heads.pop() else {
            return Ok(None);
        };
        let record = self
            .queues
            .get_mut(&index)
            .and_then(|it| it.records.pop_front());
        self.find_head(index).map(|()| record)
    }

    /// Enters a partition into the heap by its first record, or awaits it.
    fn find_head(&mut self, index: i32) -> Result<()> {
        let Some(queue) = self.queues.get_mut(&index) else {
            return Ok(());
        };
        while queue.records.is_empty()
            && let Some(batch) = queue.batches.pop_front()
        {
            queue.batch_bytes -= batch.body_bytes();
            for view in batch.views() {
                let view =
                    view.map_err(|error| format!("{} cannot be read: {error}", batch.partition))?;
                let record = batch.record(&view);
                if (batch.offsets.start..queue.end).contains(&record.offset)
                    && self.since_ms.is_none_or(|since| record.timestamp >= since)
                {
                    queue.records.push_back(record);
                }
            }
        }

        match queue.records.front() {
            Some(first) => self.heads.push(Reverse((first.timestamp, index))),
            None if queue.is_fetched => {}
            None => _ = self.awaited.insert(index),
        }
        Ok(())
    }

    /// Returns the partitions that are now to be paused, and those to be resumed.
    pub(super) fn take_changes(&mut self) -> [Vec<i32>; 2] {
        let mut changes = [Vec::new(), Vec::new()];
        for (index, queue) in &mut self.queues {
            let is_full = queue.is_fetched || queue.batch_bytes > self.share_bytes;
            if std::mem::replace(&mut queue.is_paused, is_full) != is_full {
                changes[usize::from(!is_full)].push(*index);
            }
        }
        changes
    }
}
