//! Splits a batch that is too large for its topic into smaller ones.

use ottla_record::{
    BatchBuilder, BatchOptions, Compressors, HeaderRef, batches, increment_sequence,
};

use super::queue::{Batch, PartitionQueue};

/// The timestamp, key, value and headers of a record.
type Fields<'a> = (i64, Option<&'a [u8]>, Option<&'a [u8]>, &'a [HeaderRef<'a>]);

impl PartitionQueue {
    /// Replaces a batch by parts of at most half its size, without using up a retry. Returns false
    /// if it cannot be split, as with a single record.
    pub(super) fn split(&mut self, index: usize, compressors: &Compressors) -> bool {
        let Some(batch) = self.batches.get(index) else {
            return false;
        };
        let size_max = batch.builder.estimated_size_in_bytes() / 2;
        let fits = |part: &Batch, (timestamp, key, value, headers): Fields<'_>| {
            part.builder
                .has_room_for(size_max, timestamp, key, value, headers)
        };
        let parts = rebatch(batch, compressors, |_| true, fits).unwrap_or_default();
        if parts.len() < 2 {
            return false;
        }

        // One oversized record among small ones says nothing of how large a batch may be.
        if parts
            .iter()
            .all(|part| part.builder.estimated_size_in_bytes() <= size_max)
        {
            self.batch_bytes_max = self.batch_bytes_max.min(size_max);
        }

        self.batches.remove(index);
        parts
            .into_iter()
            .rev()
            .for_each(|part| self.batches.insert(index, part));
        true
    }
}

/// Rebuilds a producer batch as new batches, to split it or to drop records. `is_kept` selects
/// records by index. `fits` tells whether a new batch has room for the next record. Sequence
/// numbers count up from the original's base sequence. Returns `None` if `batch` cannot be read.
pub(super) fn rebatch(
    batch: &Batch,
    compressors: &Compressors,
    is_kept: impl Fn(usize) -> bool,
    fits: impl Fn(&Batch, Fields<'_>) -> bool,
) -> Option<Vec<Batch>> {
    let options = BatchOptions {
        compression: batch.builder.compression(),
        ..BatchOptions::default()
    };
    let built = batch.builder.build(compressors);
    let read = batches(&built)
        .filter_map(Result::ok)
        .filter_map(|batch| batch.records(compressors).ok());
    let mut parts: Vec<Batch> = Vec::new();
    let mut sequence = batch.sequence;
    let records = read
        .flatten()
        .filter_map(Result::ok)
        .zip(&batch.ids)
        .enumerate();

    for (_, (record, id)) in records.filter(|(index, _)| is_kept(*index)) {
        let headers: Vec<_> = record
            .headers
            .iter()
            .map(|header| (header.key.as_ref(), header.value.as_deref()))
            .collect();
        let key = record.key.as_deref();
        let value = record.value.as_deref();

        if !parts
            .last()
            .is_some_and(|part| fits(part, (record.timestamp, key, value, &headers)))
        {
            parts.push(Batch {
                sequence,
                failed_attempts: 1,
                // A broker that has the whole batch does not recognise a part as its duplicate.
                is_in_doubt: batch.is_in_doubt,
                is_refusal_ambiguous: batch.is_in_doubt || batch.is_refusal_ambiguous,
                ..Batch::new(
                    BatchBuilder::new(options),
                    batch.created,
                    batch.retries_left,
                )
            });
        }

        if let Some(part) = parts.last_mut() {
            part.builder.append(record.timestamp, key, value, &headers);
            part.ids.push(*id);
        }
        if let Some(sequence) = &mut sequence {
            sequence.first = increment_sequence(sequence.first, 1);
        }
    }

    // The memory is freed with the last part.
    if let Some(last) = parts.last_mut() {
        last.memory = batch.memory;
    }

    let count: usize = parts.iter().map(|part| part.ids.len()).sum();
    // Every record has to be there again, or none of it counts.
    (count == (0..batch.ids.len()).filter(|index| is_kept(*index)).count()).then_some(parts)
}
