//! Changes of ISRs and unclean elections, counted from the metadata.

use super::increment;
use crate::metadata::Published;

/// Counters of ISR changes and unclean elections. Exactly one node counts each, so they can be
/// summed over the cluster.
#[derive(Clone, Copy, Debug, Default)]
pub struct PartitionChanges {
    pub(super) isr_shrinks: u64,
    pub(super) isr_expands: u64,
    pub(super) unclean_elections: u64,
}

impl PartitionChanges {
    /// Counts the ISR shrinks, ISR expansions and unclean elections between two metadata images.
    /// Only a partition's leader counts its ISR changes, and only the active controller counts
    /// elections. `is_serving` is false while a broker replays changes from before its start; it
    /// then counts no ISR changes.
    pub fn count(&mut self, node_id: i32, is_serving: bool, before: &Published, after: &Published) {
        for (topic_id, indexes) in &after.delta.partitions_changed {
            for index in indexes {
                let both =
                    [before, after].map(|published| published.image.partition(*topic_id, *index));
                let [Some(old), Some(new)] = both else {
                    continue;
                };
                if is_serving && new.leader == node_id {
                    increment(
                        &mut self.isr_shrinks,
                        old.isr.iter().any(|id| !new.isr.contains(id)).into(),
                    );
                    increment(
                        &mut self.isr_expands,
                        new.isr.iter().any(|id| !old.isr.contains(id)).into(),
                    );
                }

                if after.leader_id == node_id {
                    increment(
                        &mut self.unclean_elections,
                        new.is_uncleanly_elected_after(old).into(),
                    );
                }
            }
        }
    }
}
