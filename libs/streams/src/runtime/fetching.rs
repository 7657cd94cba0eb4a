//! Records go from the consumer into the queues of the running tasks.

use ottla_base::ids::TopicPartition;
use ottla_client::consumer::{Gap, GapCause};
use ottla_client::partitioner::partition_for_key;
use ottla_client::{Consumer, ConsumerRecord};
use ottla_record::Compressors;

use super::assigned::{AssignedTask, reset_offset};
use super::deletions::{expect_load, report_recreated, was_read};
use super::restorer::{EARLIEST, by_partition, out_of_range};
use super::watermarks::writer_count;
use super::{Event, StreamThread};
use crate::task::Queue;
use crate::{Error, ErrorKind, Result};

/// A partition is paused while more than this many of its records wait for another partition.
const QUEUED_MAX: usize = 1_000;
/// A timestamp this close to the wall clock is taken for right without waiting for more records.
const RECENT_MS: i64 = 10_000;
/// The number of keys in murmur2's partition that is taken as proof that murmur2 placed them.
const HASHED_KEYS_MIN: u64 = 16;

impl StreamThread {
    /// Moves fetched records from the consumer into the tasks' queues, and pauses the partitions
    /// whose queues are full.
    pub(super) fn fetch(&mut self, compressors: &Compressors) -> Result {
        self.pause_full_queues();
        self.consumer.tick(self.now, compressors);
        let records = self.consumer.poll(usize::MAX);
        self.prepare_lanes();
        by_partition(records, |partition, records| {
            self.enqueue(&partition, records);
        });
        self.reset_invalid_positions()?;

        // The next fetch travels while these records are processed.
        self.consumer.tick(self.now, compressors);
        self.reset_invalid_positions()
    }

    /// Pauses the partitions whose queues are full, unless a merge waits for them, and resumes the
    /// others.
    fn pause_full_queues(&mut self) {
        for assigned in self.tasks.values_mut() {
            let awaited = assigned.stall().map(|stall| stall.input);
            for (input, queue) in assigned.task.inputs.queues.iter_mut().enumerate() {
                sync_consumer_position(&mut self.consumer, queue);
                let is_paused = queue.len() > QUEUED_MAX && awaited != Some(input);
                self.consumer.pause(&queue.partition, is_paused);
            }
        }
    }

    /// Gives each input that is merged by time its share of the memory, the timestamps that it may
    /// trust, and its end offset. They apply to the records of the fetch that has just come.
    fn prepare_lanes(&mut self) {
        let settings = &self.plan.settings;
        let tasks = self.tasks.values();
        let merged_count = tasks
            .flat_map(|assigned| assigned.task.inputs.lanes())
            .count();

        for assigned in self.tasks.values_mut() {
            let has_caught_up = assigned
                .merge
                .is_some_and(|merge| merge.backlog.has_caught_up());
            let may_wait = settings.task_idle_ms_max >= 0 && !has_caught_up;
            let trusted_from = if may_wait {
                self.now.wall - RECENT_MS
            } else {
                i64::MIN
            };

            for queue in &mut assigned.task.inputs.queues {
                if let Some(end) = end_offset(&self.consumer, queue)
                    && let Some(lanes) = &mut queue.lanes
                {
                    lanes.bytes_max = settings.held_bytes_max / merged_count;
                    lanes.trusted_from = trusted_from;
                    lanes.note_end(end, self.now.monotonic);
                }
            }
        }
    }

    /// Queues a partition's fetched records in the task that reads it.
    fn enqueue(
        &mut self,
        partition: &TopicPartition,
        records: impl Iterator<Item = ConsumerRecord>,
    ) {
        let reader = self.tasks.values_mut().find_map(|assigned| {
            let mut queues = assigned.task.inputs.queues.iter();
            let input = queues.position(|queue| queue.partition == *partition)?;
            Some((assigned, input))
        });
        let Some((assigned, input)) = reader else {
            return;
        };
        let queue = &mut assigned.task.inputs.queues[input];
        queue.has_fetched = true;

        let TopicPartition {
            topic,
            partition: index,
        } = partition;
        let partition_count = self.admin.cluster().partition_count(topic);
        let source = self.plan.topology.nodes[queue.source].source();
        let checks_keys = partition_count > 1
            && !assigned.has_reported_partitioner
            && source.is_some_and(|source| source.is_joined_in_place);

        for record in records {
            let queue = &mut assigned.task.inputs.queues[input];
            if checks_keys
                && let Some(key) = &record.key
                && let Some(count) = queue.hashed_keys
            {
                let is_hashed = partition_for_key(key, partition_count) == *index;
                queue.hashed_keys = is_hashed.then_some(count + 1);
            }
            assigned.task.enqueue(record);
        }
        if checks_keys && let Some(event) = assigned.check_partitioner() {
            self.events.push(event);
        }
    }

    /// Handles inputs whose topic was recreated or whose offset is out of range, by resetting their
    /// positions and reporting the possible loss of records.
    fn reset_invalid_positions(&mut self) -> Result {
        let gaps = self.consumer.take_gaps();
        let lost = out_of_range(&mut self.consumer)?;
        let now = self.now.monotonic;
        for AssignedTask { task, .. } in self.tasks.values_mut() {
            for input in 0..task.inputs.queues.len() {
                let queue = &mut task.inputs.queues[input];
                let partition = &queue.partition.clone();
                let gap = gaps.iter().find(|gap| gap.partition == *partition);
                let recreated_id = match gap {
                    Some(Gap {
                        cause: GapCause::Recreated(id),
                        ..
                    }) => Some(*id),
                    _ => None,
                };

                if recreated_id == Some(queue.topic_id) {
                    // The consumer's metadata was older than the task's, and it has read nothing.
                    let from = queue.committed.unwrap_or(EARLIEST);
                    self.consumer.add_partition(now, partition.clone(), from);
                } else if let Some(id) = recreated_id {
                    if self.plan.lookup_store(queue.source).is_none() {
                        let report = report_recreated(&self.plan, queue, was_read(queue));
                        self.events.push(report);
                    }
                    queue.topic_id = id;
                    queue.committed = None;
                    queue.restart_lanes();
                    expect_load(task, input, true);
                    self.admin.refresh();
                } else if lost.contains(partition) {
                    let offset = self.consumer.position(partition).unwrap_or(0);
                    let from = reset_offset(&self.plan, partition)?;
                    self.consumer.add_partition(now, partition.clone(), from);
                    queue.restart_lanes();
                    self.events.push(report_out_of_range(partition, offset));
                }

                let queue = &mut task.inputs.queues[input];
                if let Some(lanes) = &mut queue.lanes {
                    lanes.add_writers(writer_count(&self.plan, &self.admin, &partition.topic));
                }
                sync_consumer_position(&mut self.consumer, queue);
            }
        }
        Ok(())
    }
}

impl AssignedTask {
    /// Returns an error event if a join's inputs are not co-partitioned, because some use the
    /// murmur2 partitioner and others do not. Nothing is reported if none uses murmur2, since
    /// inputs that share another partitioner join correctly.
    fn check_partitioner(&mut self) -> Option<Event> {
        let queues = &self.task.inputs.queues;
        let internal = &self.task.plan.repartition_topics;
        let misplaced = queues.iter().find(|queue| queue.hashed_keys.is_none())?;
        let uses_murmur2 = |queue: &Queue| {
            queue.hashed_keys >= Some(HASHED_KEYS_MIN)
                || internal.contains_key(&queue.partition.topic)
        };
        if !queues.iter().any(uses_murmur2) {
            return None;
        }

        let TopicPartition {
            topic,
            partition: index,
        } = &misplaced.partition;
        self.has_reported_partitioner = true;
        Some(Event::Skipped(Error::partition_mismatch(format!(
            "{topic}-{index} has keys that the partitioner murmur2 puts elsewhere, so the join misses rows"
        ))))
    }
}

/// Builds the report on an input whose log no longer has `offset`.
fn report_out_of_range(partition: &TopicPartition, offset: i64) -> Event {
    let TopicPartition {
        topic,
        partition: index,
    } = partition;
    Event::Skipped(ErrorKind::Cluster.because(format!(
        "{topic}-{index} may have lost unread records: offset {offset} is no longer in the log"
    )))
}

/// Keeps the consumer at the offset that an input queue needs next, seeking if necessary. Only a
/// queue that merges several upstream tasks' records needs this, since it refetches records that
/// did not fit in memory.
pub(super) fn sync_consumer_position(consumer: &mut Consumer, queue: &mut Queue) {
    if let Some(lanes) = &mut queue.lanes
        && let Some(position) = consumer.position(&queue.partition)
        && let Some(offset) = lanes.note_position(position)
    {
        consumer.seek(&queue.partition, offset);
    }
}

/// Returns the end offset of an input, as of the last fetch.
pub(super) fn end_offset(consumer: &Consumer, queue: &Queue) -> Option<i64> {
    Some(consumer.position(&queue.partition)? + consumer.lag(&queue.partition)?)
}
