//! Splits a batch that is too large for its topic into smaller ones.

use std::collections::VecDeque;

use ottla_base::time::Instant;
use ottla_log::record::{BatchBuilder, BatchOptions, Compressors, batches, increment_sequence};

use super::{Batch, Producer};

impl Producer {
    /// Puts halves in the place of a partition's first batch, without taking a retry for that. A
    /// single record cannot be split.
    pub(super) fn split_first(
        &mut self,
        place: &(super::Str, i32),
        now: Instant,
        compressors: &Compressors,
    ) -> bool {
        let Some(queue) = self.queues.get_mut(place) else { return false };
        let Some(batch) = queue.batches.front() else { return false };
        let parts = split(batch, compressors, now);
        if parts.len() < 2 {
            return false;
        }
        queue.batches.pop_front();
        parts.into_iter().rev().for_each(|part| queue.batches.push_front(part));
        queue.in_flight = false;
        true
    }
}

/// The records of a batch in batches of half its size; their sequences go on where they were.
fn split(batch: &Batch, compressors: &Compressors, now: Instant) -> VecDeque<Batch> {
    let size_max = batch.builder.estimated_size_in_bytes() / 2;
    let options = BatchOptions { compression: batch.builder.compression(), ..BatchOptions::default() };
    let built = batch.builder.build(compressors);
    let read = batches(&built).filter_map(Result::ok).filter_map(|batch| batch.records(compressors).ok());
    let mut parts: VecDeque<Batch> = VecDeque::new();
    let mut sequence = batch.sequence;
    for (record, id) in read.flatten().filter_map(Result::ok).zip(&batch.ids) {
        let headers: Vec<_> =
            record.headers.iter().map(|header| (header.key.as_ref(), header.value.as_deref())).collect();
        let (key, value) = (record.key.as_deref(), record.value.as_deref());
        let fits =
            |part: &&mut Batch| part.builder.has_room_for(size_max, record.timestamp, key, value, &headers);
        if parts.back_mut().filter(fits).is_none() {
            parts.push_back(Batch {
                builder: BatchBuilder::new(options),
                ids: Vec::new(),
                created: batch.created,
                sequence,
                not_before: now,
                retries_left: batch.retries_left,
            });
        }
        if let Some(part) = parts.back_mut() {
            part.builder.append(record.timestamp, key, value, &headers);
            part.ids.push(*id);
        }
        if let Some((_, _, next)) = sequence.as_mut().filter(|(_, _, next)| *next >= 0) {
            *next = increment_sequence(*next, 1);
        }
    }
    let count: usize = parts.iter().map(|part| part.ids.len()).sum();
    // Every record has to be there again, or none of it counts.
    if count == batch.ids.len() { parts } else { VecDeque::new() }
}
