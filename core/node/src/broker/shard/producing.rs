//! Produce requests that have waited together share one write for each partition.

use ottla_log::LogStore;

use super::Shard;
use super::requests::{ProduceResult, ShardProduce};
use crate::coordinator::Token;
use crate::machine::Cx;
use crate::partition::api::{Acks, DataRequest, ProducePart};

/// The largest batch that shares a write. Larger ones gain nothing, and would make segments roll
/// early.
pub const SHARED_BYTES_MAX: usize = 16 << 10;

/// One partition's batch among several Produce requests.
struct QueuedBatch<'a> {
    /// The batch's place among the batches of all requests.
    place: usize,
    version: i16,
    part: &'a ProducePart,
}

impl<S: LogStore> Shard<S> {
    /// Handles several Produce requests, combining their small batches for one partition into one
    /// write.
    pub(super) fn produce_all(&mut self, cx: &mut Cx<'_, S>, requests: Vec<(Token, DataRequest)>) {
        let mut written = self.write_shared_batches(cx, &requests).into_iter();
        for (token, request) in requests {
            match request {
                DataRequest::Produce {
                    version,
                    acks,
                    timeout_ms,
                    may_pass_on,
                    parts,
                } => {
                    let acks = Acks {
                        required: acks,
                        timeout_ms,
                        may_pass_on,
                    };
                    let produce = ShardProduce {
                        token,
                        version,
                        acks,
                        parts,
                        refused: Vec::new(),
                    };
                    self.produce(cx, produce, &mut written);
                }
                other => self.handle_data_request(cx, token, other),
            }
        }
    }

    /// Appends the batches that can share a write. Returns one item for each batch of the requests,
    /// in their order: its result, or `None` if it has yet to be appended.
    fn write_shared_batches(
        &mut self,
        cx: &mut Cx<'_, S>,
        requests: &[(Token, DataRequest)],
    ) -> Vec<Option<ProduceResult>> {
        let mut queued = Vec::new();
        for (_, request) in requests {
            if !self.openings.is_empty() {
                self.prioritize_opening(cx, &request.partitions());
            }
            if let DataRequest::Produce { version, parts, .. } = request {
                let placed = parts.iter().zip(queued.len()..);
                queued.extend(placed.map(|(part, place)| QueuedBatch {
                    place,
                    version: *version,
                    part,
                }));
            }
        }

        // The sort is stable, so a partition's batches stay in the order of their requests.
        queued.sort_by_key(|batch| batch.part.partition);
        let mut written = vec![None; queued.len()];
        for batches in queued.chunk_by(|a, b| a.part.partition == b.part.partition) {
            let is_small = |batch: &QueuedBatch<'_>| batch.part.records.len() <= SHARED_BYTES_MAX;
            let parts = batches.iter().map(|batch| (batch.version, batch.part));
            if let [first, _, ..] = batches
                && batches.iter().all(is_small)
                && let Some(partition) = self.partitions.get_mut(&first.part.partition)
                && let Some(answers) = partition.produce_together(cx, parts)
            {
                for (batch, answer) in batches.iter().zip(answers) {
                    if let Some(result) = written.get_mut(batch.place) {
                        *result = Some(answer);
                    }
                }
            }
        }
        written
    }
}

#[cfg(test)]
mod tests {
    use ottla_base::rng::Rng;
    use ottla_record::{BatchBuilder, BatchOptions, Compressors};

    use super::super::fixture::{PARTITION, token, with_shard};
    use super::*;
    use crate::broker::ShardEvent;
    use crate::machine::Machine as _;
    use crate::partition::api::ProducePart;

    /// With retries, gaps in the sequence and timestamps that are refused.
    #[test]
    fn requests_get_the_same_answers_together_as_one_by_one() {
        for seed in 0..200 {
            let mut rng = Rng::from_seed(seed);
            let mut next = 0;
            let requests = Vec::from_iter((0..9).map(|request| {
                let base_sequence = if rng.chance(1, 10) {
                    2 * rng.below(9) as i32
                } else {
                    next
                };
                next += 2 * i32::from(base_sequence == next);

                let mut batch = BatchBuilder::new(BatchOptions {
                    producer_id: 1,
                    producer_epoch: 0,
                    base_sequence,
                    ..BatchOptions::default()
                });
                for _ in 0..2 {
                    batch.append(if rng.chance(1, 60) { 1 << 40 } else { 0 }, None, None, &[]);
                }

                let parts = vec![ProducePart {
                    index: 0,
                    partition: PARTITION,
                    records: batch.build(&Compressors::default()),
                    walk: None,
                }];
                (
                    Token { request, ..token() },
                    DataRequest::Produce {
                        version: 9,
                        acks: -1,
                        timeout_ms: 9,
                        may_pass_on: false,
                        parts,
                    },
                )
            }));

            let [alone, together] = [1, 3].map(|count| {
                let mut answers = String::new();
                with_shard(&[1], |shard, cx| {
                    cx.effects.drain().for_each(drop);
                    requests
                        .chunks(count)
                        .for_each(|it| shard.handle(cx, ShardEvent::Produces(it.to_vec())));
                    answers = format!("{:?}", cx.effects.as_slice());
                });
                answers
            });
            assert!(
                alone.contains("Produced") && alone == together,
                "{alone}\n{together}"
            );
        }
    }
}
