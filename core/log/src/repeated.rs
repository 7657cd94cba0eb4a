//! Recognises a repeated batch that producer state has forgotten.
//!
//! A producer has up to five batches in flight, and a snapshot keeps only its last. After a restart
//! or a truncation Apache Kafka refuses the other four as out of order, so the producer writes them
//! again in a new epoch. The log still has them, usually a few batches back.

use super::error::LogError;
use super::log::Log;
use super::producer_state::{BATCHES_MAX, BatchMetadata};
use super::store::LogStore;
use ottla_record::{BatchHeader, decrement_sequence};

/// The most batches that one search reads, so that an unknown sequence cannot stall the shard.
const SEARCHED_MAX: usize = 4_096;

impl<S: LogStore> Log<S> {
    /// Searches the log for the first copy of a batch that a producer has sent again. This is
    /// needed when that copy is older than the batches that the producer state remembers. Returns
    /// `None` if it is not found.
    pub(super) fn find_original_batch(
        &self,
        store: &mut S,
        header: &BatchHeader,
    ) -> Result<Option<BatchMetadata>, LogError> {
        let oldest = self
            .producers
            .producer(header.producer_id)
            .filter(|known| known.producer_epoch == header.producer_epoch)
            .filter(|known| known.batches.len() < BATCHES_MAX)
            .and_then(|known| known.batches.front());
        let Some(oldest) = oldest else {
            return Ok(None);
        };

        // The producer's own records lie between the two, and maybe those of others.
        let between = decrement_sequence(oldest.first_sequence(), header.base_sequence);
        let mut offset = oldest.first_offset().saturating_sub(between.into());
        for _ in 0..SEARCHED_MAX {
            let Some(segment) = self
                .segment_index(offset)
                .and_then(|index| self.segments.get(index))
            else {
                break;
            };
            if let Some(found) = segment
                .find(store, offset)
                .map_err(|error| error.in_dir(&self.dir))?
            {
                if sequences(&found.header) == sequences(header) {
                    return Ok(Some(BatchMetadata::from_header(&found.header)));
                }
                offset = offset.min(found.header.base_offset);
            }
            offset = offset.saturating_sub(1);
        }
        Ok(None)
    }
}

/// Returns the batch's producer id, producer epoch, and first and last sequence numbers.
fn sequences(header: &BatchHeader) -> (i64, i16, i32, i32) {
    (
        header.producer_id,
        header.producer_epoch,
        header.base_sequence,
        header.last_sequence(),
    )
}
