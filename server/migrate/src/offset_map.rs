//! Translates the offsets of a partition between the two clusters, exactly.
//!
//! A copy has consecutive offsets. Its source has gaps where markers, aborted records and compacted
//! records were. So a record's offset in the copy follows from the number of gaps before it.

use ottla_kafka::protocol::Uuid;
use roaring::RoaringTreemap;
use serde::{Deserialize, Serialize};

use crate::cluster::Side;

/// An offset in the source cluster's partition, and the corresponding offset in the target's.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct OffsetPair {
    pub(crate) source: i64,
    pub(crate) target: i64,
}

/// One period of copying a partition in one direction between the clusters. It holds the start
/// offsets and the skipped source offsets, which are needed to translate offsets.
#[derive(Debug)]
pub(crate) struct CopyPeriod {
    pub(crate) source: Side,
    /// The producer id of all the leg's batches in the target.
    pub(crate) producer_id: i64,
    pub(crate) starts: OffsetPair,
    /// The offsets of the source, from its start on, that have no record to copy.
    pub(crate) gaps: RoaringTreemap,
    /// The ends at the last `--verify` that passed.
    pub(crate) verified: Option<OffsetPair>,
}

impl CopyPeriod {
    /// Creates the offset mapping for one period of copying a partition from the cluster `source`
    /// to the other cluster. `starts` holds the period's first offset in each cluster. Copied
    /// batches carry `producer_id`.
    pub(crate) fn new(source: Side, producer_id: i64, starts: OffsetPair) -> Self {
        Self {
            source,
            producer_id,
            starts,
            gaps: RoaringTreemap::new(),
            verified: None,
        }
    }

    /// Translates an offset in the source cluster to the offset of the copy in the target. An
    /// offset without a record maps to the copy of the next record. The caller must cap the result
    /// at the target's end offset, since gaps beyond the last copied record are not known yet.
    pub(crate) fn target_offset(&self, source_offset: i64) -> i64 {
        if source_offset <= self.starts.source {
            return self.starts.target;
        }
        let records =
            source_offset - self.starts.source - self.gaps.rank(source_offset as u64 - 1) as i64;
        self.starts.target.saturating_add(records)
    }

    /// Translates an offset in the target cluster back to the source cluster. A source offset with
    /// no copied record maps to the same target offset as the next, so there may be several
    /// candidates. The lowest is returned.
    pub(crate) fn source_offset(&self, target_offset: i64) -> i64 {
        let mut low = self.starts.source + (target_offset - self.starts.target).max(0);
        let mut high = low + self.gaps.len() as i64;
        while low < high {
            let middle = low.midpoint(high);
            if self.target_offset(middle) < target_offset {
                low = middle + 1;
            } else {
                high = middle;
            }
        }
        low
    }

    /// Returns the idempotent producer's sequence number for the record that is copied to
    /// `target_offset` in the target cluster. Numbering starts at 0 with the first record of this
    /// period of copying.
    pub(crate) fn sequence(&self, target_offset: i64) -> i32 {
        (target_offset - self.starts.target) as i32 & i32::MAX
    }

    /// Returns the offset at which this copied range begins in the cluster `side`.
    fn start(&self, side: Side) -> i64 {
        if side == self.source {
            self.starts.source
        } else {
            self.starts.target
        }
    }
}

/// The translation of one partition's offsets between a migration's old and new cluster. Each
/// reversal of the copy direction starts a new range of the mapping, at the verified end offsets of
/// the previous range.
#[derive(Debug)]
pub(crate) struct OffsetMap {
    /// The topic's ids in OLD and in NEW.
    pub(crate) topic_ids: [Uuid; 2],
    pub(crate) earlier: Vec<CopyPeriod>,
    pub(crate) current: CopyPeriod,
    pub(crate) checkpoint: Option<Checkpoint>,
}

/// The point up to which a partition was found equal in both clusters. Its pairs are indexed by
/// [`Side`], so it also holds for the way back.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Checkpoint {
    /// The offsets after the last record that was compared.
    pub(crate) ends: [i64; 2],
    /// The stored size of the compared batches.
    pub(crate) bytes: [i64; 2],
    pub(crate) records: u64,
    /// When the comparison began at the start of the logs.
    pub(crate) began_at_ms: i64,
}

impl OffsetMap {
    /// Translates an offset from the cluster `from` to the other cluster, so that a consumer would
    /// read the same record next.
    pub(crate) fn translate(&self, from: Side, offset: i64) -> i64 {
        let mut legs = self.earlier.iter().chain([&self.current]).rev();
        let leg = legs
            .find(|leg| leg.start(from) <= offset)
            .or(self.earlier.first())
            .unwrap_or(&self.current);
        if leg.source != from {
            return leg.source_offset(offset);
        }
        let ends = leg.verified.filter(|ends| offset <= ends.source);
        leg.target_offset(offset)
            .min(ends.map_or(i64::MAX, |ends| ends.target))
    }
}

#[cfg(test)]
mod tests {
    use ottla_base::rng::Rng;

    use super::*;

    /// Each log has a record's number at its offset, or `None` for a gap.
    #[test]
    fn a_translated_position_has_the_same_next_record_after_any_number_of_switches() {
        for seed in 0..200 {
            let mut rng = Rng::from_seed(seed);
            let mut logs = [(); 2].map(|()| vec![None; rng.next_u64() as usize % 4]);
            let mut legs = Vec::new();
            let mut numbers = 0..;
            for side in [Side::Old, Side::New, Side::Old]
                .into_iter()
                .take(1 + seed as usize % 3)
            {
                let [source, target] = logs
                    .get_disjoint_mut([side as usize, 1 - side as usize])
                    .unwrap();
                let ends = |source: &[_], target: &[_]| OffsetPair {
                    source: source.len() as i64,
                    target: target.len() as i64,
                };
                let mut leg = CopyPeriod::new(side, 0, ends(source, target));
                let mut copied = source.len() as u64;

                for _ in 0..rng.next_u64() % 12 {
                    let number = numbers.next();
                    let record = if rng.next_u64().is_multiple_of(2) {
                        number
                    } else {
                        None
                    };
                    if record.is_some() {
                        leg.gaps.insert_range(copied..source.len() as u64);
                        copied = source.len() as u64 + 1;
                        target.push(record);
                    }
                    source.push(record);
                }

                assert_eq!(
                    leg.source_offset(target.len() as i64),
                    copied as i64,
                    "seed {seed}"
                );

                legs.push(CopyPeriod {
                    verified: Some(ends(source, target)),
                    ..leg
                });
            }

            let map = OffsetMap {
                topic_ids: Default::default(),
                current: legs.pop().unwrap(),
                earlier: legs,
                checkpoint: None,
            };

            for side in [Side::Old, Side::New] {
                let here = &logs[side as usize];
                let there = &logs[1 - side as usize];
                for offset in 0..=here.len() {
                    let translated = map.translate(side, offset as i64) as usize;
                    let next = [&here[offset..], &there[translated..]]
                        .map(|log| log.iter().flatten().next());
                    assert_eq!(next[0], next[1], "seed {seed}: offset {offset} of {side}");
                }
            }
        }
    }

    #[test]
    fn sequences_wrap_as_a_producers_do() {
        let leg = CopyPeriod::new(
            Side::Old,
            0,
            OffsetPair {
                source: 0,
                target: 1,
            },
        );
        assert_eq!(
            [1, 1 << 31, (1 << 31) + 1].map(|offset| leg.sequence(offset)),
            [0, i32::MAX, 0]
        );
    }
}
